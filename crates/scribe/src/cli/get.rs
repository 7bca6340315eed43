//! `scribe get`: a value, byte for byte.

use std::path::PathBuf;

use bytes::Bytes;
use scribe_client::wire::{At, Kind};
use scribe_client::{Client, VerifyingClient};
use scribe_proof::{Entry, Included};
use serde::Serialize;

use super::args::{ClientArgs, KeyArgs, parse_at};
use super::common::verifying::proved::{ProofArgs, show_as_of, show_checkpoint};
use super::output::{Failure, print_raw, say, shell_word, show_key, show_time};

/// Read the value of a key
///
/// Writes the value byte for byte to stdout, or to the file given by --out. On a terminal, control characters are
/// escaped. With --output json, the command prints a description of the version instead; use --out to get the value.
///
/// With --proved, the command verifies that this is the key's latest value, or that the key has none, and prints the
/// tree size (number of entries) at which that was true. The node chooses this size; use --pin to prevent it from
/// choosing an outdated one. With --index or --included, the command verifies only that the version is in the ledger.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: read the value as of an earlier date
  $ scribe get config/limits --at 2025-06-01T00:00:00Z --out limits.json

Example: read and verify the latest value
  $ scribe get config/limits --vkey ledger.vkey --pin ledger.pin")]
pub(crate) struct Arguments {
    #[command(flatten)]
    key: KeyArgs,
    /// Read the version with this index, as shown by `scribe history`
    #[arg(long, value_name = "INDEX", conflicts_with = "at")]
    index: Option<u64>,
    /// Read the value as of this tree size (number of entries) or time, such as 1000 or 2030-01-31T12:00:00Z
    #[arg(long, value_name = "SIZE|TIME", value_parser = parse_at)]
    at: Option<At>,
    #[command(flatten)]
    proof: ProofArgs,
    /// With --proved, verify only that the version is in the ledger. This requires read permission for this key only
    #[arg(long, requires = "verified")]
    included: bool,
    /// Write the value to this file
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Default, Serialize)]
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
    /// With `--proved`: who wrote it, if the leaf says so.
    #[serde(skip_serializing_if = "Option::is_none")]
    author: Option<String>,
    /// With `--proved`: the size of the checkpoint that it was verified against.
    #[serde(skip_serializing_if = "Option::is_none")]
    checkpoint_size: Option<u64>,
}

impl Got {
    fn proved(entry: &Included<Entry>, value: &[u8]) -> Result<Got, Failure> {
        let metadata = entry.check_value(value).map_err(Failure::verification)?;
        Ok(Got {
            index: entry.index().get(),
            timestamp_ms: entry.timestamp_ms,
            leaf_hash: entry.leaf_hash.to_hex(),
            content_type: Some(metadata.content_type.clone()).filter(|found| !found.is_empty()),
            metadata: metadata.pairs.iter().cloned().collect(),
            value_length: value.len(),
            as_of: None,
            author: (!entry.author.is_empty()).then(|| show_key(&entry.author)),
            checkpoint_size: Some(entry.tree_size().get()),
        })
    }
}

/// # Errors
/// A key without that version (exit 1), a node that cannot be reached.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let key = arguments.key.bytes()?;
    let client = arguments.client.connect()?;
    let (value, got) = match arguments.proof.verifying(&client)? {
        None => read(&client, &key, &arguments).await?,
        Some(verifying) if arguments.included || arguments.index.is_some() => {
            included(&verifying, &key, &arguments).await?
        }
        Some(verifying) => latest(&verifying, &key, arguments.at.clone()).await?,
    };
    if let Some(path) = &arguments.out {
        std::fs::write(path, &value).map_err(|error| Failure::file("write", path, &error))?;
        say(format_args!("{} bytes written to {}", value.len(), path.display()));
    }
    let output = arguments.client.output();
    if output.is_json() {
        return output.print("", &got);
    }
    match arguments.out {
        Some(_) => Ok(()),
        None => print_raw(&value),
    }
}

async fn read(client: &Client, key: &[u8], arguments: &Arguments) -> Result<(Bytes, Got), Failure> {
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
    let got = Got {
        index: value.head.index,
        timestamp_ms: value.head.timestamp_ms,
        leaf_hash: value.head.leaf_hash.to_string(),
        content_type: value.head.content_type,
        metadata: value.head.metadata,
        value_length: value.bytes.len(),
        ..Got::default()
    };
    Ok((value.bytes, got))
}

/// The latest version, verified.
async fn latest(
    verifying: &VerifyingClient,
    key: &[u8],
    at: Option<At>,
) -> Result<(Bytes, Got), Failure> {
    let latest = match at {
        Some(at) => verifying.latest_at(key, at).await?,
        None => verifying.latest(key, None).await?,
    };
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
    let got = Got { as_of: Some(as_of), ..Got::proved(entry, &bytes)? };
    say(format_args!("entry {index} is the latest version {}", show_as_of(&latest)));
    Ok((bytes, got))
}

/// A version that is verified to be in the ledger.
async fn included(
    verifying: &VerifyingClient,
    key: &[u8],
    arguments: &Arguments,
) -> Result<(Bytes, Got), Failure> {
    let found = match (arguments.index, arguments.at.clone()) {
        (Some(index), _) => verifying.get_version_verified(key, index).await?,
        (_, Some(at)) => verifying.get_at_verified(key, at).await?,
        (None, None) => verifying.get_verified(key).await?,
    };
    let Some(found) = found else {
        let failure = missing(verifying.client(), key, arguments).await;
        return Err(failure.hint("unverified: the node says so, without a proof"));
    };
    say(format_args!("entry {} is in the ledger ({})", found.index(), show_checkpoint(&found)));
    Ok((found.value.clone(), Got::proved(&found, &found.value)?))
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
