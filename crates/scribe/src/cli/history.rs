//! `scribe history`: the versions of a key.

mod entries;

use std::collections::BTreeMap;
use std::io::IsTerminal as _;

use futures::TryStreamExt as _;
use scribe_client::VerifyingClient;
use scribe_client::wire::bytes::{from_members, to_members};
use scribe_client::wire::{At, Kind};
use scribe_proof::readable::value_on_one_line;
use scribe_proof::{Entry, Included, LeafKind};
use serde::Serialize;

use self::entries::VersionEntries;
use super::args::{ClientArgs, KeyArgs, parse_at};
use super::common::searching::summary::show_gone;
use super::common::verifying::proved::{
    ProofArgs, ProvedEntry, show_as_of, show_author, show_hash,
};
use super::output::{Failure, Output, say, show_key, show_kind, show_time};
use crate::limits::PAGE_LIMIT_MAX;

const MORE: &str = "there are older versions: --all lists them";

/// List the versions of a key, newest first
///
/// Each line shows a version's index, time, kind, length and leaf hash, and its author if it was written with a token
/// (`scribe access list` shows the authors' names). Deletes are listed as versions, too. For an erased or lost value,
/// the length column reads `erased by INDEX` or `lost, recorded by INDEX`.
///
/// With --proved, the command verifies each version and that none is missing, and prints the tree size at which that
/// was true. The length column then shows `-`, because a length cannot be verified without the value.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: read the previous version
  $ scribe history config/limits --limit 2
  $ scribe get config/limits --index 41

Example: list all versions and verify that none is missing
  $ scribe history config/limits --all --vkey ledger.vkey --pin ledger.pin")]
pub(crate) struct Arguments {
    #[command(flatten)]
    key: KeyArgs,
    /// Show each version's value in an additional column
    #[arg(long)]
    values: bool,
    /// List at most this many versions
    #[arg(long, value_name = "N", default_value_t = 100, conflicts_with = "all")]
    limit: u64,
    /// List every version
    #[arg(long)]
    all: bool,
    /// Show the author even if the output is redirected. It is always shown on a terminal, with --proved, and in JSON
    #[arg(long)]
    author: bool,
    /// Add a column for this metadata field, such as source-author; can be repeated. This fetches every value
    #[arg(long, alias = "meta", value_name = "NAME")]
    metadata: Vec<String>,
    #[command(flatten)]
    proof: ProofArgs,
    /// With --proved, verify only that each version is in the ledger. This requires read permission for this key only
    #[arg(long, requires = "verified")]
    included: bool,
    /// List the versions as of this tree size (number of entries) or time, such as 1000 or 2030-01-31T12:00:00Z
    #[arg(long, value_name = "SIZE|TIME", value_parser = parse_at, conflicts_with = "included")]
    at: Option<At>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
struct VersionWithContent<'a, T> {
    #[serde(flatten)]
    version: &'a T,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

#[derive(Default)]
struct VersionContent {
    metadata: BTreeMap<String, String>,
    /// `None` for a delete, and for a value that is erased or that the token may not read.
    value: Option<Vec<u8>>,
}

/// Prints versions, with the metadata and the values that were asked for.
#[derive(Clone, Copy)]
struct Printer<'a> {
    output: Output,
    names: &'a [String],
    has_values: bool,
}

impl Printer<'_> {
    /// The content of a version. With `proved`, it is verified.
    async fn content(
        self,
        entries: &mut VersionEntries,
        index: u64,
        proved: Option<&Entry>,
    ) -> Result<VersionContent, Failure> {
        if self.names.is_empty() && !self.has_values || proved.is_some_and(Entry::is_redacted) {
            return Ok(VersionContent::default());
        }
        let told = entries.get(index).await?;
        let value = told.value_bytes().ok();
        let Some(entry) = proved else {
            let value = value.filter(|_| told.kind == Kind::Put);
            return Ok(VersionContent { metadata: told.metadata, value });
        };
        let value = value.unwrap_or_default();
        let metadata = entry.check_value(&value).map_err(Failure::invalid)?;
        Ok(VersionContent {
            metadata: metadata.pairs.iter().cloned().collect(),
            value: (entry.kind == LeafKind::Put).then_some(value),
        })
    }

    /// `author` is `None` if the lines have no such column.
    fn print(
        self,
        mut text: String,
        author: Option<&[u8]>,
        version: &impl Serialize,
        VersionContent { mut metadata, value }: VersionContent,
    ) -> Result<(), Failure> {
        if self.names.is_empty() && !self.has_values {
            return self.output.print(text + &show_author(author.unwrap_or_default()), version);
        }
        metadata.retain(|name, _| self.names.contains(name));
        let pairs =
            self.names.iter().map(|name| metadata.get(name).map_or(&[][..], String::as_bytes));
        text.extend(author.into_iter().chain(pairs).map(|cell| format!("\t{}", show_key(cell))));
        if self.has_values && !self.output.is_json() {
            text += &format!("\t{}", value.as_deref().map(value_on_one_line).unwrap_or_default());
        }
        let (value, value_base64) =
            value.as_deref().filter(|_| self.has_values).map(to_members).unwrap_or_default();
        let metadata = (!self.names.is_empty()).then_some(metadata);
        self.output.print(text, &VersionWithContent { version, metadata, value, value_base64 })
    }
}

/// # Errors
/// A key that never had a version, a node that cannot be reached.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let client = arguments.client.connect()?;
    let output = Printer {
        output: arguments.client.output(),
        names: &arguments.metadata,
        has_values: arguments.values,
    };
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
    let mut entries = VersionEntries::new(&client, &key, arguments.at.clone(), left);
    let mut request = client.history(key);
    if let Some(at) = arguments.at {
        request = request.at(at);
    }
    while left > 0 {
        request = request.limit(left.min(PAGE_LIMIT_MAX as u64));
        let page = request.clone().send().await?;
        left = left.saturating_sub(page.versions.len() as u64);
        for version in &page.versions {
            let author = version.author.as_deref();
            let author = from_members("author", author, version.author_base64.as_deref());
            // A script may take the last column for the leaf hash.
            let author = with_author.then(|| author.unwrap_or_default());
            let length = match (version.erased_by, version.redacted) {
                (Some(by), _) => show_gone(by, version.lost),
                (None, true) => "-".to_owned(),
                (None, false) => format!("{} bytes", version.value_length),
            };
            let text = format!(
                "{}\t{}\t{}\t{length}\t{}",
                version.index,
                show_time(version.timestamp_ms),
                show_kind(version.kind),
                show_hash(version.leaf_hash),
            );
            let content = match version.erased_by {
                // The value may have been fetched ahead, before it was erased.
                Some(_) => VersionContent::default(),
                None => output.content(&mut entries, version.index, None).await?,
            };
            output.print(text, author.as_deref(), version, content)?;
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
    let at = Some(At::Size(found.at().get()));
    let mut entries = VersionEntries::new(verifying.client(), key, at, limit);
    for versions in found.versions.chunks(PAGE_LIMIT_MAX) {
        for entry in verifying.entries_verified(versions).await? {
            print_proved(verifying, &entry, &mut entries, output).await?;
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
    let mut entries = VersionEntries::new(verifying.client(), key, None, limit);
    while let Some(entry) = versions.try_next().await? {
        if count == limit {
            say(MORE);
            return Ok(());
        }
        print_proved(verifying, &entry, &mut entries, output).await?;
        count += 1;
    }
    if count == 0 {
        let failure = Failure::user(format!("no such key: `{}`", show_key(key)));
        return Err(failure.hint("unverified: the node says so, without a proof"));
    }
    say("these versions are in the ledger; that none is missing is unverified");
    Ok(())
}

async fn print_proved(
    verifying: &VerifyingClient,
    entry: &Included<Entry>,
    entries: &mut VersionEntries,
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
        show_hash(entry.leaf_hash.into()),
    );
    let content = output.content(entries, entry.index().get(), Some(entry.get())).await?;
    output.print(text, Some(&entry.author), &json, content)
}
