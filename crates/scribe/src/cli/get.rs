//! `scribe get`: a value, byte for byte.

use std::path::PathBuf;

use scribe_client::client::{Value, ValueHead};
use scribe_client::wire::{At, Kind};
use scribe_client::{Client, MemoryPin, VerifyingClient};
use serde::Serialize;

use super::args::{ClientArgs, KeyArgs, parse_at};
use super::output::{Failure, print_raw, say, shell_word, show_key, show_time};
use super::verify::{nothing_trusted, trusted_policy};

/// Read a value
///
/// The value goes to stdout byte for byte, or to the file of --out; a terminal gets control characters as escapes. With --output json, stdout gets a line about the
/// version instead: use --out for the value.
///
/// With --proved, the command believes the node nothing: it verifies that this is the value, and that the key has no newer
/// version, or none at all. It prints as of how many entries that is true. Newer ones may follow at any time. Exit 3 means
/// that the verification failed.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: the value as it was a year ago
  $ scribe get config/limits --at 2025-06-01T00:00:00Z --out limits.json

Example: the latest value, proved
  $ scribe get config/limits --proved --vkey \"$VKEY\"")]
pub struct Arguments {
    #[command(flatten)]
    key: KeyArgs,
    /// Read the version with this index; `scribe history` lists them
    #[arg(long, value_name = "INDEX", conflicts_with = "at")]
    index: Option<u64>,
    /// Read the version that was current at this tree size or time, such as 1000 or 2030-01-31T12:00:00Z
    #[arg(long, value_name = "SIZE|TIME", value_parser = parse_at)]
    at: Option<At>,
    /// Verify that this is the latest version, with --vkey or --policy
    #[arg(long, conflicts_with = "index")]
    proved: bool,
    /// Public key of the ledger, or a file that holds it
    #[arg(long, value_name = "VKEY", requires = "proved", conflicts_with = "policy")]
    vkey: Option<String>,
    /// Policy file that says whose signatures are required (c2sp.org/tlog-policy)
    #[arg(long, value_name = "FILE", requires = "proved")]
    policy: Option<PathBuf>,
    /// Write the value to this file
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
struct Got {
    index: u64,
    timestamp_ms: u64,
    leaf_hash: String,
    content_type: Option<String>,
    metadata: std::collections::BTreeMap<String, String>,
    value_length: usize,
    /// With `--proved`: the number of entries of which it is the latest version.
    #[serde(skip_serializing_if = "Option::is_none")]
    as_of: Option<u64>,
}

/// # Errors
/// A key without that version (exit 1), a node that cannot be reached.
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let key = arguments.key.bytes()?;
    let client = arguments.client.connect()?;
    let (value, as_of) = match arguments.proved {
        true => {
            let (value, as_of) = proved(client, &key, &arguments).await?;
            (value, Some(as_of))
        }
        false => (read(&client, &key, &arguments).await?, None),
    };
    if let Some(path) = &arguments.out {
        std::fs::write(path, &value.bytes).map_err(|error| Failure::file("write", path, &error))?;
        say(format_args!("{} bytes written to {}", value.bytes.len(), path.display()));
    }
    let output = arguments.client.output();
    if output.is_json() {
        let got = Got {
            index: value.head.index,
            timestamp_ms: value.head.timestamp_ms,
            leaf_hash: value.head.leaf_hash.to_string(),
            content_type: value.head.content_type,
            metadata: value.head.metadata,
            value_length: value.bytes.len(),
            as_of,
        };
        return output.print("", &got);
    }
    match arguments.out {
        Some(_) => Ok(()),
        None => print_raw(&value.bytes),
    }
}

async fn read(client: &Client, key: &[u8], arguments: &Arguments) -> Result<Value, Failure> {
    let mut get = client.get(key);
    if let Some(index) = arguments.index {
        get = get.index(index);
    }
    if let Some(at) = arguments.at.clone() {
        get = get.at(at);
    }
    let Some(mut value) = get.send().await? else {
        return Err(missing(client, key, arguments).await);
    };
    // A header has lost the spaces around its value.
    if arguments.client.output().is_json() && !value.head.metadata.is_empty() {
        value.head.metadata = client.entry(value.head.index).send().await?.metadata;
    }
    Ok(value)
}

/// The latest version, verified, and the number of entries of which it is the latest.
async fn proved(
    client: Client,
    key: &[u8],
    arguments: &Arguments,
) -> Result<(Value, u64), Failure> {
    let at = match &arguments.at {
        None => None,
        Some(At::Size(size)) => Some(*size),
        Some(_) => {
            return Err(Failure::user("with --proved, --at takes a tree size")
                .hint("no proof says at which size the ledger was at a time"));
        }
    };
    let policy = trusted_policy(arguments.vkey.as_deref(), arguments.policy.as_deref())?;
    let policy = policy.ok_or_else(|| nothing_trusted("a proof"))?;
    let verifying = VerifyingClient::new(client, policy, MemoryPin::default())?;
    let latest = verifying.latest(key, at).await?;
    let as_of = latest.at().get();
    let key_text = show_key(key);
    let Some(entry) = &latest.entry else {
        return Err(Failure::user(format!(
            "no such key: `{key_text}`; that is proved as of the first {as_of} entries"
        )));
    };
    let index = entry.index();
    let Some(bytes) = latest.value.clone() else {
        return Err(Failure::user(format!(
            "key `{key_text}` was deleted at index {index}, {}; that is proved as of the first {as_of} entries",
            show_time(entry.timestamp_ms)
        )));
    };
    let metadata =
        entry.check_value(&bytes).map_err(|error| Failure::verification(error.to_string()))?;
    let cosigners = match latest.state().cosigners() {
        [] => String::new(),
        cosigners => format!(", cosigned by {}", cosigners.len()),
    };
    say(format_args!(
        "entry {index} is the latest version as of the first {as_of} entries (checkpoint of {}{cosigners})",
        latest.state().tree_size()
    ));
    let head = ValueHead {
        index: index.get(),
        timestamp_ms: entry.timestamp_ms,
        leaf_hash: entry.leaf_hash.into(),
        content_type: Some(metadata.content_type.clone()).filter(|found| !found.is_empty()),
        metadata: metadata.pairs.iter().cloned().collect(),
        length: Some(bytes.len() as u64),
        tree_size: Some(as_of),
    };
    Ok((Value { head, bytes }, as_of))
}

/// The reason why there is no value: no such key, no such version, or deleted.
async fn missing(client: &Client, key: &[u8], arguments: &Arguments) -> Failure {
    let key_text = show_key(key);
    let dashes = if key_text.starts_with('-') { "-- " } else { "" };
    let history = format!("scribe history {dashes}{}", shell_word(&key_text));
    if arguments.index.is_some() || arguments.at.is_some() {
        return Failure::user(format!("key `{key_text}` has no such version"))
            .hint(format!("`{history}` lists its versions"));
    }
    // Only the message depends on this request.
    let newest = client.history(key).limit(1).send().await.ok();
    match newest.and_then(|history| history.versions.into_iter().next()) {
        Some(version) if version.kind == Kind::Delete => Failure::user(format!(
            "key `{key_text}` was deleted at index {}, {}",
            version.index,
            show_time(version.timestamp_ms)
        ))
        .hint(format!("`{history}` lists its earlier versions")),
        _ => Failure::user(format!("no such key: `{key_text}`")),
    }
}
