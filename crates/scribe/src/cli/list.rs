//! `scribe list`: keys in byte order.

use std::ffi::OsString;

use scribe_client::VerifyingClient;
use scribe_client::wire::bytes::to_members;
use scribe_client::wire::{At, KeyVersion};
use scribe_proof::Question;

use super::args::{ClientArgs, parse_at, read_key};
use super::common::verifying::proved::{ProofArgs, show_as_of};
use super::output::{Failure, say, show_key};
use crate::limits::PAGE_LIMIT_MAX;

const MORE: &str = "there are more keys: --all lists them";

/// List keys that have a value, in byte order
///
/// Each line shows the index of a key's newest version and the key, separated by a tab. The list is a consistent
/// snapshot. Keys with non-printable characters are quoted and escaped, and binary keys are printed as base64:…; every
/// command accepts these forms. A key whose value was erased is listed until the key is deleted.
///
/// With --proved, the command verifies the keys, their indexes and that no key is missing, and prints the tree size at
/// which that was true. To save such a proof to a file, use `scribe prove --prefix`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: list the keys under config/ when the ledger had 1000 entries
  $ scribe list config/ --at 1000 --all

Example: verify that the list is complete
  $ scribe list config/ --all --vkey ledger.vkey --pin ledger.pin")]
pub(crate) struct Arguments {
    /// List only keys that start with this prefix [default: all keys]
    #[arg(value_name = "PREFIX", conflicts_with = "prefix")]
    beginning: Option<OsString>,
    /// Same as the PREFIX argument
    #[arg(long, value_name = "TEXT")]
    prefix: Option<OsString>,
    /// Start the list at this key (inclusive)
    #[arg(long, value_name = "KEY")]
    start: Option<OsString>,
    /// End the list at this key (exclusive)
    #[arg(long, value_name = "KEY")]
    end: Option<OsString>,
    /// List the keys as of this tree size (number of entries) or time, such as 1000 or 2030-01-31T12:00:00Z
    #[arg(long, value_name = "SIZE|TIME", value_parser = parse_at)]
    at: Option<At>,
    /// List at most this many keys
    #[arg(long, value_name = "N", default_value_t = 100, conflicts_with = "all")]
    limit: u64,
    /// List every key
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    proof: ProofArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// # Errors
/// A node that cannot be reached or that refuses the range.
pub(crate) async fn run(mut arguments: Arguments) -> Result<(), Failure> {
    arguments.prefix = arguments.prefix.or(arguments.beginning.take());
    let client = arguments.client.connect()?;
    let output = arguments.client.output();
    let mut left = if arguments.all { u64::MAX } else { arguments.limit };
    if let Some(verifying) = arguments.proof.verifying(&client)? {
        return complete(&verifying, &arguments, left).await;
    }
    let mut request = client.list();
    if let Some(prefix) = &arguments.prefix {
        request = request.prefix(read_key(prefix)?);
    }
    if let Some(start) = &arguments.start {
        request = request.start(read_key(start)?);
    }
    if let Some(end) = &arguments.end {
        request = request.end(read_key(end)?);
    }
    if let Some(at) = arguments.at {
        request = request.at(at);
    }
    while left > 0 {
        request = request.limit(left.min(PAGE_LIMIT_MAX as u64));
        let page = request.clone().send().await?;
        left = left.saturating_sub(page.keys.len() as u64);
        for version in &page.keys {
            let key = version.key_bytes().map_err(Failure::caused("unexpected answer"))?;
            output.print(format_args!("{}\t{}", version.index, show_key(&key)), version)?;
        }
        // A page without keys may have had only tombstones.
        let Some(next) = page.next else { return Ok(()) };
        request = request.cursor(next);
    }
    say(MORE);
    Ok(())
}

async fn complete(
    verifying: &VerifyingClient,
    arguments: &Arguments,
    limit: u64,
) -> Result<(), Failure> {
    let given = |part: &Option<OsString>| part.as_deref().map(read_key).transpose();
    let prefix = Question::prefix(&given(&arguments.prefix)?.unwrap_or_default());
    let start = given(&arguments.start)?.unwrap_or_default().max(prefix.key().to_vec());
    let end = given(&arguments.end)?.filter(|end| !end.is_empty());
    let end = [end.as_deref(), prefix.end()].into_iter().flatten().min();
    if end.is_some_and(|end| *end <= *start) {
        say("no key can be in this range");
        return Ok(());
    }
    let mut request = verifying.keys_between(&start, end).limit(limit);
    if let Some(at) = arguments.at.clone() {
        request = request.at(at);
    }
    let found = request.send().await?;
    for version in &found.versions {
        let (index, (key, key_base64)) = (version.index.get(), to_members(&version.key));
        let mut json = KeyVersion::default();
        (json.key, json.key_base64, json.index) = (key, key_base64, index);
        arguments
            .client
            .output()
            .print(format_args!("{index}\t{}", show_key(&version.key)), &json)?;
    }
    let which = if found.has_more { "the first" } else { "all" };
    say(format_args!("these are {which} keys {}", show_as_of(&found)));
    if found.has_more {
        say(MORE);
    }
    Ok(())
}
