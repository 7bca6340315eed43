//! `scribe put`: appends a version of a key.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Read as _;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use super::args::{ClientArgs, KeyArgs};
use super::common::verifying::proved::ProofArgs;
use super::common::writes::{WaitArgs, print_written, show_appended, unproved};
use super::output::Failure;
use crate::limits;

/// Store a value as the newest version of a key
///
/// Earlier versions are kept, and can be read with `scribe get --index`. The command returns once the entry is on disk
/// (in a cluster, on a majority of the voting nodes) or, with --wait published, once a signed checkpoint covers it. If
/// the connection fails, the command retries without storing the value twice.
///
/// With --proved, the command waits for a signed checkpoint, then verifies that the ledger recorded the key, value,
/// metadata and condition that were sent. With --pin, it also verifies that the entry is new.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: replace a value only if its newest version still has index 41
  $ scribe put config/limits --file limits.json --content-type application/json --if-index 41

Example: write a value and verify the write
  $ scribe put door locked --vkey ledger.vkey --pin ledger.pin")]
#[command(group(clap::ArgGroup::new("input").args(["value", "file"])))]
pub(crate) struct Arguments {
    #[command(flatten)]
    key: KeyArgs,
    /// The value, stored byte for byte; use `-` to read it from stdin
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Read the value from this file
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Media type of the value, such as application/json
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Metadata to store with the value, such as author=ann; can be repeated
    #[arg(long, alias = "metadata", value_name = "NAME=VALUE")]
    meta: Vec<String>,
    /// Write only if the key has no value
    #[arg(long, conflicts_with = "if_index")]
    if_absent: bool,
    /// Write only if the key's newest version has this index (its position in the ledger)
    #[arg(long, value_name = "INDEX")]
    if_index: Option<u64>,
    /// Unique ID for this write, such as import-17. Rerunning the command with the same ID within 24 hours does not write again
    #[arg(long, value_name = "TEXT")]
    idempotency_key: Option<String>,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    proof: ProofArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// # Errors
/// A key or value out of bounds, a condition that does not hold, a node that cannot be reached.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let key = arguments.key.bytes()?;
    let value = match (arguments.value, arguments.file) {
        (Some(value), _) if value == "-" => read_value(std::io::stdin().lock(), Path::new("-"))?,
        (Some(value), _) => value.into_vec(),
        (None, Some(path)) => {
            let file = std::fs::File::open(&path)
                .map_err(|error| Failure::file("read value", &path, &error))?;
            read_value(file, &path)?
        }
        (None, None) => {
            return Err(Failure::user("a value is required: VALUE, `-` for stdin, or --file"));
        }
    };
    let client = arguments.client.connect()?;
    let mut put = client.put(&key, value).wait(arguments.wait.wait());
    if let Some(content_type) = arguments.content_type {
        put = put.content_type(content_type);
    }
    let mut given = BTreeMap::new();
    for pair in &arguments.meta {
        let (name, value) = pair.split_once('=').ok_or_else(|| {
            Failure::user(format!("--meta must be a name, `=` and a value, found `{pair}`"))
        })?;
        if let Some(first) =
            given.insert(name.to_ascii_lowercase(), value).filter(|first| *first != value)
        {
            let rule = format!("--meta `{name}` has two values: `{first}` and `{value}`");
            return Err(Failure::user(rule));
        }
        put = put.metadata(name, value);
    }
    if arguments.if_absent {
        put = put.if_absent();
    }
    if let Some(index) = arguments.if_index {
        put = put.if_index(index);
    }
    if let Some(key) = arguments.idempotency_key {
        put = put.idempotency_key(key);
    }
    if let Some(verifying) = arguments.proof.verifying(&client)? {
        let written = verifying.put_or_replay_verified(put).await;
        let written = written.map_err(|error| unproved(&verifying, error))?;
        return print_written(arguments.client.output(), &[written]);
    }
    let appended = put.send().await?;
    arguments.client.output().print(show_appended(&appended), &appended)
}

/// Reads a value. Refuses one that is longer than any node accepts.
fn read_value(reader: impl std::io::Read, path: &Path) -> Result<Vec<u8>, Failure> {
    let allowed = limits::VALUE_LENGTH_CEILING;
    let mut value = Vec::new();
    reader
        .take(allowed as u64 + 1)
        .read_to_end(&mut value)
        .map_err(|error| Failure::file("read value", path, &error))?;
    if value.len() > allowed {
        return Err(Failure::user(format!(
            "`{}` is too large: values are limited to {allowed} bytes",
            path.display()
        )));
    }
    Ok(value)
}
