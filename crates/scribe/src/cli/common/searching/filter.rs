//! What the commands with a filter share: its errors, the flags of a period, and the entries of a query.

use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use scribe_client::QueryRequest;
use scribe_client::wire::{At, Kind, QueryEntry, QueryProgress};
use scribe_proof::Metadata;
use scribe_proof::field::show_time;
use scribe_proof::filter::{self, Content, Field, Filter, FilterError, MomentError, Version};
use scribe_proof::query::{Query, Undecided};

use crate::cli::args::parse_at;
use crate::cli::output::{Failure, ProgressUnit, progress, say};

/// A query that takes longer shows its progress.
const BAR_DELAY: Duration = Duration::from_millis(500);

/// Reads a filter. The error points at the mistake.
pub(crate) fn parse_filter(text: &str) -> Result<Filter, Failure> {
    parse_filter_with(text, Filter::parse)
}

pub(super) fn parse_filter_with(
    text: &str,
    parse: fn(&str) -> Result<Filter, FilterError>,
) -> Result<Filter, Failure> {
    // A filter may begin with `-`, so a mistyped flag comes here too. It would be a word, negated twice.
    if text.starts_with("--") {
        let found = scribe_proof::readable::line(text);
        return Err(Failure::user(format!("a filter cannot begin with `--`, found `{found}`"))
            .hint("is it a mistyped flag, or is the filter missing? --help lists the flags"));
    }
    parse(text).map_err(|error| {
        let pointer = error.pointer(text).replace('\n', "\n  ");
        Failure::user(format!("invalid filter: {error}\n  {pointer}")).hint(error.hint)
    })
}

/// For clap: a day, a time, or an age by this machine's clock.
pub(crate) fn parse_moment_or_age(text: &str) -> Result<u64, MomentError> {
    let now_ms = jiff::Timestamp::now().as_millisecond();
    filter::parse_moment(text, now_ms.try_into().unwrap_or(0))
}

/// Refuses an empty period.
fn expect_period(query: &Query) -> Result<(), Failure> {
    let from_ms = query.from_ms.unwrap_or(0);
    let Some(until_ms) = query.until_ms.filter(|until_ms| *until_ms <= from_ms) else {
        return Ok(());
    };
    let (begins, ends) = (show_time(from_ms), show_time(until_ms));
    Err(Failure::user(format!(
        "the period is empty: --until must be after --from, found {begins} to {ends}"
    ))
    .hint("--until is not included: 1 March is --from 2026-03-01 --until 2026-03-02")
    .hint("an age counts back: last week without its last day is --from 7d --until 24h"))
}

/// The flags that narrow a query.
#[derive(Debug, clap::Args)]
pub(crate) struct ScopeArgs {
    /// Field that holds the event's timestamp, such as @timestamp [default: the time the event was appended]
    #[arg(long, value_name = "FIELD", value_parser = Field::parse)]
    time: Option<Field>,
    /// Zone of the timestamps in --time that do not have their own: a name such as Europe/Berlin, UTC, or an offset such as +05:30 [default: any zone, so times near --from or --until are undecided]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true, requires = "time")]
    zone: Option<String>,
    /// Only events at or after this time: a date such as 2026-03-01, a time such as 2026-03-01T09:00:00+01:00 (UTC if
    /// no zone is given), or an age such as 15m (minutes), 24h, 7d, 18mo or 2y
    #[arg(long, value_name = "TIME", value_parser = parse_moment_or_age)]
    from: Option<u64>,
    /// Only events before this date, time or age
    #[arg(long, value_name = "TIME", value_parser = parse_moment_or_age)]
    until: Option<u64>,
    /// Only entries at or after this index; given a time or an age, the same as --from
    #[arg(long, value_name = "INDEX|TIME", value_parser = parse_since)]
    since: Option<IndexOrMoment>,
    /// Only entries appended since this date, time or age, regardless of --time
    #[arg(long, value_name = "TIME", value_parser = parse_moment_or_age)]
    appended_since: Option<u64>,
    /// Search the ledger as of this tree size or time, such as 2026-03-01T12:00:00Z [default: now]
    #[arg(long, value_name = "SIZE|TIME", value_parser = parse_at)]
    at: Option<At>,
}

/// What `--since` names. Other programs take a time or an age there.
#[derive(Clone, Copy, Debug)]
enum IndexOrMoment {
    Index(u64),
    Moment(u64),
}

fn parse_since(text: &str) -> Result<IndexOrMoment, MomentError> {
    text.parse()
        .map(IndexOrMoment::Index)
        .or_else(|_| parse_moment_or_age(text).map(IndexOrMoment::Moment))
}

impl ScopeArgs {
    fn since_moment(&self) -> Option<u64> {
        if let Some(IndexOrMoment::Moment(moment)) = self.since { Some(moment) } else { None }
    }

    /// The question. Refuses an empty period.
    pub(crate) fn request(&self, prefix: &str, filter: Filter) -> Result<QueryRequest, Failure> {
        if self.from.and(self.since_moment()).is_some() {
            return Err(Failure::user("--from and --since cannot be used together")
                .hint("leave one of them out"));
        }
        let from = self.from.or(self.since_moment());
        let mut request = QueryRequest::of(prefix, Query::new(filter)).between(from, self.until);
        request.query.time = self.time.clone().or(request.query.time);
        if let Some(IndexOrMoment::Index(index)) = self.since {
            request.since = Some(index);
        }
        request.appended_since_ms = self.appended_since;
        request.zone.clone_from(&self.zone);
        request.at.clone_from(&self.at);
        expect_period(&request.query)?;
        Ok(request)
    }
}

/// Says so if the node has looked at fewer entries than `--at` names.
pub(crate) fn note_rounded_size(request: &QueryRequest, size: u64) {
    if let Some(At::Size(asked)) = request.at
        && size < asked
    {
        say(format_args!(
            "note: the size {asked} is inside a transaction, so only the first {size} entries count"
        ));
    }
}

/// The progress of a query. A quick one shows none.
pub(crate) struct ScanBar {
    began: Instant,
    bar: Option<ProgressBar>,
}

impl ScanBar {
    pub(crate) fn new() -> ScanBar {
        ScanBar { began: Instant::now(), bar: None }
    }

    pub(crate) fn show(&mut self, QueryProgress { done, total, .. }: QueryProgress) {
        if done < total && self.began.elapsed() >= BAR_DELAY {
            let new = || progress(Some(total), ProgressUnit::Entries);
            let is_new = self.bar.is_none();
            let bar = self.bar.get_or_insert_with(new);
            // The pages before the bar would count as done in no time.
            if is_new {
                bar.update(|state| state.set_pos(done));
                bar.reset_eta();
            }
            bar.set_position(done);
        }
    }

    /// Hides the bar while `print` runs.
    pub(crate) fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        match &self.bar {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }
}

/// An entry of a page, decoded. It is unverified.
pub(crate) struct Decoded<'a> {
    told: &'a QueryEntry,
    key: Vec<u8>,
    author: Vec<u8>,
    /// `None` for a delete, and for an erased version.
    opening: Option<(Vec<u8>, Metadata)>,
}

impl<'a> Decoded<'a> {
    pub(crate) fn new(told: &'a QueryEntry) -> Result<Decoded<'a>, Failure> {
        let entry = &told.entry;
        let unexpected = |error: &dyn std::fmt::Display| {
            Failure::unexpected(format!("unexpected answer: entry {}: {error}", entry.index))
        };
        let author = match &entry.author_base64 {
            Some(text) => scribe_client::wire::bytes::from_base64("author", text),
            None => Ok(entry.author.clone().unwrap_or_default().into_bytes()),
        };
        let mut opening = None;
        if entry.kind == Kind::Put && told.entry.erased_by.is_none() {
            let pairs = entry.metadata.clone().into_iter().collect();
            let metadata = Metadata::new(entry.content_type.clone().unwrap_or_default(), pairs);
            let value = entry.value_bytes().map_err(|error| unexpected(&error))?;
            opening = Some((value, metadata.map_err(|error| unexpected(&error))?));
        }
        let key = entry.key_bytes().map_err(|error| unexpected(&error))?;
        Ok(Decoded { told, key, author: author.map_err(|error| unexpected(&error))?, opening })
    }

    /// What a filter looks at.
    pub(crate) fn version(&self) -> Version<'_> {
        let QueryEntry { entry, undecided, .. } = self.told;
        let content = match &self.opening {
            Some((value, metadata)) => Content::Value(value, metadata),
            None if entry.kind != Kind::Put => Content::Delete,
            None if undecided.as_deref() == Some(Undecided::Lost.name()) => Content::Lost,
            None => Content::Erased,
        };
        Version::new(&self.key, &self.author, entry.timestamp_ms, content)
    }
}
