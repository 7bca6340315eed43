//! `scribe watch`: entries as they are appended.

use std::ffi::OsString;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use scribe_client::verify::Watched;
use scribe_client::wire::{At, EntryView, ErasureView, Kind, WatchEvent};
use scribe_client::{Client, Error, ErrorCode};

use super::args::{ClientArgs, read_key};
use super::common::erasure::erasures::in_words;
use super::common::searching::filter::parse_moment_or_age;
use super::common::searching::summary::show_gone;
use super::common::verifying::proved::{ProofArgs, ProvedEntry};
use super::output::{Failure, say, show_key, show_kind, show_time};

/// Print entries as they are appended
///
/// Prints entries in ledger order until you stop it, starting at --from or with the next new entry. If the node becomes
/// unreachable, the command keeps reconnecting and misses no entries. To resume later, set --from to the last printed
/// index plus one. With --output json, each line includes the value, unless it is larger than 64 KiB.
///
/// For an erased or lost value, the length column reads `erased by INDEX` or `lost, recorded by INDEX`; in JSON, `erased_by`
/// is set, and for a lost value also `lost`. With a prefix or --proved, erasures of the watched keys are reported on stderr.
///
/// With --proved, the command verifies each put and delete, including the entire value, before printing it, and omits
/// system entries. If no prefix is given, it also verifies that no entry is missing.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: print all existing and new entries under config/
  $ scribe watch config/ --from 0 --output json

Example: print every write so far and verify that none is missing
  $ scribe watch --until-now --vkey ledger.vkey --pin ledger.pin")]
pub(crate) struct Arguments {
    /// Key to watch. If it ends in /, all keys that start with it are watched [default: all keys]
    #[arg(value_name = "PREFIX", conflicts_with = "prefix")]
    name: Option<OsString>,
    /// Start with the entry at this index; 0 is the first entry
    #[arg(long, value_name = "INDEX")]
    from: Option<u64>,
    /// Start with the entries appended since this date, time or age, such as 2026-03-01 or 1h
    #[arg(long, value_name = "TIME", value_parser = parse_moment_or_age, conflicts_with = "from")]
    since: Option<u64>,
    /// Print only entries whose key starts with this prefix
    #[arg(long, value_name = "TEXT")]
    prefix: Option<OsString>,
    /// Stop after this many entries
    #[arg(long, value_name = "N")]
    limit: Option<u64>,
    /// Print existing entries and exit, instead of waiting for new ones; use --from or --since to skip older entries
    #[arg(long)]
    until_now: bool,
    #[command(flatten)]
    proof: ProofArgs,
    #[command(flatten)]
    client: ClientArgs,
}

enum WatchedKeys {
    One(Vec<u8>),
    /// Empty for all entries.
    Prefix(Vec<u8>),
}

impl WatchedKeys {
    fn of(arguments: &Arguments) -> Result<WatchedKeys, Failure> {
        let given = arguments.name.as_deref().or(arguments.prefix.as_deref());
        let bytes = given.map(read_key).transpose()?.unwrap_or_default();
        let is_one = arguments.name.is_some() && bytes.last().is_some_and(|last| *last != b'/');
        Ok(if is_one { WatchedKeys::One(bytes) } else { WatchedKeys::Prefix(bytes) })
    }

    /// An index after their versions up to that point, and not after a later one. It needs only the permission to read them.
    async fn end(&self, client: &Client, at: Option<At>) -> Result<u64, Error> {
        match self {
            WatchedKeys::One(key) => {
                let mut history = client.history(key).limit(1);
                if let Some(at) = at {
                    history = history.at(at);
                }
                match history.send().await {
                    Err(error) if error.code() == Some(ErrorCode::NotFound) => Ok(0),
                    page => Ok(page?.versions.first().map_or(0, |newest| newest.index + 1)),
                }
            }
            WatchedKeys::Prefix(prefix) => {
                let mut list = client.list().limit(1);
                if !prefix.is_empty() {
                    list = list.prefix(prefix);
                }
                if let Some(at) = at {
                    list = list.at(at);
                }
                Ok(list.send().await?.tree_size)
            }
        }
    }
}

/// # Errors
/// A node that cannot be reached at the start, or that ends the watch.
pub(crate) async fn run(mut arguments: Arguments) -> Result<(), Failure> {
    let client = arguments.client.connect()?;
    let output = arguments.client.output();
    let keys = WatchedKeys::of(&arguments)?;
    if let Some(ms) = arguments.since {
        let before = At::Time(show_time(ms.saturating_sub(1)));
        arguments.from = Some(keys.end(&client, Some(before)).await?);
    }
    if let WatchedKeys::One(key) = &keys
        && keys.end(&client, None).await? == 0
    {
        let key = show_key(key);
        say(format_args!(
            "note: the key `{key}` has no version yet; `{key}/` selects the keys under it"
        ));
    }
    let mut left = arguments.limit.unwrap_or(u64::MAX);
    if let Some(verifying) = arguments.proof.verifying(&client)? {
        let mut watch = match &keys {
            WatchedKeys::One(key) => verifying.watch_verified().key(key),
            WatchedKeys::Prefix(prefix) => verifying.watch_verified().prefix(prefix),
        };
        if let Some(from) = arguments.from {
            watch = watch.from(from);
        }
        let watch = if arguments.until_now { watch.until_now() } else { watch.patient() };
        let mut entries = watch.open_with_erasures().await?;
        while left > 0
            && let Some(watched) = next(&mut entries, &arguments).await?
        {
            let (entry, length, json) = match &watched {
                Watched::Version(version) => {
                    let length = format!("{} bytes", version.value.len());
                    (&version.entry, length, ProvedEntry::with_value(version))
                }
                Watched::Erased(erased) => {
                    let length = show_gone(erased.erased_by(), erased.is_lost());
                    (&erased.entry, length, ProvedEntry::erased(erased))
                }
                Watched::Erasure(found) => {
                    let (entry, index) = (&found.entry, found.entry.index().get());
                    note(&ErasureView::new(
                        index,
                        entry.timestamp_ms,
                        &entry.author,
                        &found.erasure,
                    ));
                    continue;
                }
                _ => continue,
            };
            let index = entry.index().get();
            let text = line(index, entry.timestamp_ms, entry.kind.into(), &length, &entry.key);
            output.print(text, &json)?;
            left -= 1;
        }
        return Ok(());
    }
    let mut watch = match &keys {
        WatchedKeys::One(key) => client.watch().key(key),
        WatchedKeys::Prefix(prefix) if prefix.is_empty() => client.watch(),
        WatchedKeys::Prefix(prefix) => client.watch().prefix(prefix),
    };
    if let Some(from) = arguments.from.or(arguments.until_now.then_some(0)) {
        watch = watch.from(from);
    }
    let (watch, end) = match arguments.until_now {
        true => (watch.end_at_outage(), keys.end(&client, None).await?),
        false => (watch.patient(), u64::MAX),
    };
    let (mut events, mut seen) = (watch.open().await?, arguments.from.unwrap_or(0));
    while left > 0 && seen < end {
        let event = next(&mut events, &arguments).await?;
        let event = event.ok_or_else(|| Failure::unexpected("the node ended the watch"))?;
        seen = event.index().saturating_add(1);
        match event {
            _ if seen > end => {}
            WatchEvent::Entry(entry) => {
                output.print(show_entry(&entry, None)?, &entry)?;
                left -= 1;
            }
            WatchEvent::Erased(entry) => {
                let gone = entry.erased_by.map(|by| show_gone(by, entry.lost));
                output.print(show_entry(&entry, gone)?, &entry)?;
                left -= 1;
            }
            WatchEvent::Erasure(erasure) => note(&erasure),
            _ => {}
        }
    }
    Ok(())
}

/// The next item. An endless watch outlasts a node that is unreachable, and says so once.
async fn next<T>(
    items: &mut BoxStream<'static, Result<T, Error>>,
    arguments: &Arguments,
) -> Result<Option<T>, Failure> {
    let mut is_away = false;
    loop {
        match items.next().await.transpose() {
            Err(error) if error.is_retryable() && !arguments.until_now => {
                if !std::mem::replace(&mut is_away, true) {
                    say(format_args!(
                        "warning: {error}; the watch continues when the node is back"
                    ));
                }
            }
            item => return Ok(item?),
        }
    }
}

/// Not on stdout: scripts take each line there for a version of a watched key.
fn note(erasure: &ErasureView) {
    say(format_args!("note: entry {} says: {}", erasure.index, in_words(erasure)));
}

fn show_entry(entry: &EntryView, gone: Option<String>) -> Result<String, Failure> {
    let key = match entry.kind {
        Kind::System => Vec::new(),
        _ => entry.key_bytes().map_err(Failure::caused("unexpected answer"))?,
    };
    let length = gone.unwrap_or_else(|| format!("{} bytes", entry.value_length));
    Ok(line(entry.index, entry.timestamp_ms, entry.kind, &length, &key))
}

fn line(index: u64, timestamp_ms: u64, kind: Kind, length: &str, key: &[u8]) -> String {
    let key = if kind == Kind::System { String::new() } else { show_key(key) };
    format!("{index}\t{}\t{}\t{length}\t{key}", show_time(timestamp_ms), show_kind(kind))
}
