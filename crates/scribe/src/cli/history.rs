//! `scribe history`: the versions of a key.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;

use futures::TryStreamExt as _;
use scribe_client::wire::At;
use scribe_client::wire::bytes::from_members;
use scribe_client::{Client, VerifyingClient};
use scribe_proof::{Entry, Included};
use serde::Serialize;

use super::args::{ClientArgs, KeyArgs, parse_at};
use super::common::searching::summary::show_gone;
use super::common::verifying::proved::{ProofArgs, ProvedEntry, show_as_of, show_author};
use super::output::{Failure, Output, say, show_key, show_kind, show_time};
use crate::limits::PAGE_LIMIT_MAX;

const MORE: &str = "there are older versions: --all lists them";

/// List the versions of a key, newest first
///
/// Each line has the version's index, time, kind, length and leaf hash, and its author if it was written with a
/// token: `scribe access list` has the principals' names. A deletion is a version too. With --output json, each line is a
/// JSON object. An erased version has `erased by INDEX` in the place of its length, a lost one `lost, recorded by INDEX`.
///
/// With --proved, the command verifies each version and that none is missing. It prints as of how many entries that is
/// true. Only a value proves its length, so that column is `-`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: read the previous version
  $ scribe history config/limits --limit 2
  $ scribe get config/limits --index 41

Example: all versions, proved complete
  $ scribe history config/limits --all --proved --vkey \"$VKEY\" --pin ledger.pin")]
pub struct Arguments {
    #[command(flatten)]
    key: KeyArgs,
    /// List at most this many versions
    #[arg(long, value_name = "N", default_value_t = 100, conflicts_with = "all")]
    limit: u64,
    /// List every version
    #[arg(long)]
    all: bool,
    /// Print the author also into a pipe or a file; a terminal, --proved and JSON always get it
    #[arg(long)]
    author: bool,
    /// Add a column with this pair of each version's metadata, such as source-author; can be repeated. It reads each value
    #[arg(long, value_name = "NAME")]
    metadata: Vec<String>,
    #[command(flatten)]
    proof: ProofArgs,
    /// With --proved: verify only that each version is in the ledger. That needs only the right to read this key
    #[arg(long, requires = "proved")]
    included: bool,
    /// With --proved: the versions as of this tree size or time, such as 1000 or 2030-01-31T12:00:00Z
    #[arg(long, value_name = "SIZE|TIME", value_parser = parse_at, requires = "proved", conflicts_with = "included")]
    at: Option<At>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
struct WithMetadata<'a, T> {
    #[serde(flatten)]
    version: &'a T,
    metadata: BTreeMap<String, String>,
}

/// Prints versions, with the metadata that was asked for.
#[derive(Clone, Copy)]
struct Printer<'a> {
    output: Output,
    names: &'a [String],
}

impl Printer<'_> {
    /// The metadata of a version. With `proved`, it is verified.
    async fn metadata(
        self,
        client: &Client,
        index: u64,
        proved: Option<&Entry>,
    ) -> Result<BTreeMap<String, String>, Failure> {
        if self.names.is_empty() || proved.is_some_and(Entry::is_redacted) {
            return Ok(BTreeMap::new());
        }
        let told = client.entry(index).send().await?;
        let Some(entry) = proved else { return Ok(told.metadata) };
        match entry.check_value(&told.value_bytes().unwrap_or_default()) {
            Ok(metadata) => Ok(metadata.pairs.iter().cloned().collect()),
            Err(error) => Err(Failure::verification(format!("verification failed: {error}"))),
        }
    }

    /// `author` is `None` if the lines have no such column.
    fn print(
        self,
        mut text: String,
        author: Option<&[u8]>,
        version: &impl Serialize,
        mut metadata: BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        if self.names.is_empty() {
            return self.output.print(text + &show_author(author.unwrap_or_default()), version);
        }
        metadata.retain(|name, _| self.names.contains(name));
        let pairs =
            self.names.iter().map(|name| metadata.get(name).map_or(&[][..], String::as_bytes));
        text.extend(author.into_iter().chain(pairs).map(|cell| format!("\t{}", show_key(cell))));
        self.output.print(text, &WithMetadata { version, metadata })
    }
}

/// # Errors
/// A key that never had a version, a node that cannot be reached.
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let client = arguments.client.connect()?;
    let output = Printer { output: arguments.client.output(), names: &arguments.metadata };
    let mut left = if arguments.all { u64::MAX } else { arguments.limit };
    let key = arguments.key.bytes()?;
    match arguments.proof.verifying(&client)? {
        Some(verifying) if arguments.included => {
            return included(&verifying, &key, left, output).await;
        }
        Some(verifying) => return complete(&verifying, &key, arguments.at, left, output).await,
        None => (),
    }
    let with_author = arguments.author || std::io::stdout().is_terminal();
    let mut request = client.history_with_authors(key);
    while left > 0 {
        request = request.limit(left.min(PAGE_LIMIT_MAX as u64));
        let page = request.clone().send().await?;
        left = left.saturating_sub(page.versions.len() as u64);
        for authored in &page.versions {
            let (version, author) = (&authored.version, authored.author.as_deref());
            let author = from_members("author", author, authored.author_base64.as_deref());
            // A script may take the last column for the leaf hash.
            let author = with_author.then(|| author.unwrap_or_default());
            let length = match (authored.erased_by, authored.redacted) {
                (Some(by), _) => show_gone(by, authored.lost),
                (None, true) => "-".to_owned(),
                (None, false) => format!("{} bytes", version.value_length),
            };
            let text = format!(
                "{}\t{}\t{}\t{length}\t{}",
                version.index,
                show_time(version.timestamp_ms),
                show_kind(version.kind),
                version.leaf_hash,
            );
            let metadata = output.metadata(&client, version.index, None).await?;
            output.print(text, author.as_deref(), authored, metadata)?;
        }
        request = match page.next {
            Some(next) if !page.versions.is_empty() => request.cursor(next),
            _ => return Ok(()),
        };
    }
    say(MORE);
    Ok(())
}

async fn complete(
    verifying: &VerifyingClient,
    key: &[u8],
    at: Option<At>,
    limit: u64,
    output: Printer<'_>,
) -> Result<(), Failure> {
    let mut request = verifying.complete_history(key).limit(limit);
    if let Some(at) = at {
        request = request.at(at);
    }
    let found = request.send().await?;
    if found.versions.is_empty() && !found.has_more {
        let (key, as_of) = (show_key(key), found.at());
        return Err(Failure::user(format!(
            "no such key: `{key}`; that is proved as of the first {as_of} entries"
        )));
    }
    for versions in found.versions.chunks(PAGE_LIMIT_MAX) {
        for entry in verifying.entries_verified(versions).await? {
            print_proved(verifying, &entry, output).await?;
        }
    }
    let which = if found.has_more { "the newest" } else { "all" };
    say(format_args!("these are {which} versions {}", show_as_of(&found)));
    if found.has_more {
        say(MORE);
    }
    Ok(())
}

async fn included(
    verifying: &VerifyingClient,
    key: &[u8],
    limit: u64,
    output: Printer<'_>,
) -> Result<(), Failure> {
    let (mut versions, mut count) = (verifying.history_verified(key), 0);
    while let Some(entry) = versions.try_next().await? {
        if count == limit {
            say(MORE);
            return Ok(());
        }
        print_proved(verifying, &entry, output).await?;
        count += 1;
    }
    if count == 0 {
        let failure = Failure::user(format!("no such key: `{}`", show_key(key)));
        return Err(failure.hint("that is the node's word, not proved"));
    }
    say("these versions are in the ledger; that none is missing is the node's word");
    Ok(())
}

async fn print_proved(
    verifying: &VerifyingClient,
    entry: &Included<Entry>,
    output: Printer<'_>,
) -> Result<(), Failure> {
    let (length, json) = match verifying.erasure_of(entry).await? {
        Some(erased) => {
            (show_gone(erased.erased_by(), erased.is_lost()), ProvedEntry::erased(&erased))
        }
        None => ("-".to_owned(), ProvedEntry::new(entry)),
    };
    let text = format!(
        "{}\t{}\t{}\t{length}\t{}",
        entry.index(),
        show_time(entry.timestamp_ms),
        show_kind(entry.kind.into()),
        entry.leaf_hash.to_hex(),
    );
    let metadata =
        output.metadata(verifying.client(), entry.index().get(), Some(entry.get())).await?;
    output.print(text, Some(&entry.author), &json, metadata)
}
