//! `scribe erase --filter`: the puts among the results of a query. It refuses a filter that may mean more than it says.

use std::collections::BTreeSet;

use scribe_client::internal::OTHER_SPELLING;
use scribe_client::wire::{At, ERASURE_INDEXES_MAX, ErasureOutcome, ErasureRequest};
use scribe_client::{Client, Keys, QueryRequest};
use scribe_node::internal::rows::{
    FilterJudge, FilterRefusal, Found, Matches, Undecided, expect_clear, expect_names, in_requests,
};
use scribe_proof::query::Report;
use scribe_proof::readable;

use super::Arguments;
use super::commands::{erase_command, query_command};
use crate::access::reach::keys_of;
use crate::cli::common::erasure::ages::warn_of_short_age;
use crate::cli::common::erasure::covers::{count, show_keys};
use crate::cli::common::searching::filter::{Decoded, ScanBar, note_rounded_size, parse_filter};
use crate::cli::common::searching::search::{counted, grouped};
use crate::cli::output::{Failure, say, show_key};
use crate::limits::PAGE_LIMIT_MAX;

/// Fewer results in a row keep an entry each.
const RUN_MIN: usize = 100;
/// Keys that a message names.
const KEYS_NAMED: usize = 5;
/// Undecided versions that a message names.
const UNDECIDED_NAMED: usize = 20;

/// The question of the command. Nothing is sent.
pub(super) fn question(
    arguments: &Arguments,
    keys: &Keys,
    filter: &str,
) -> Result<QueryRequest, Failure> {
    let prefix = str::from_utf8(&keys.start)
        .map_err(|_| Failure::user("the prefix of a query is UTF-8, found other bytes"))?;
    let filter = parse_filter(filter)?;
    expect_clear(&filter).map_err(refused)?;
    if arguments.below.is_some() && arguments.yes && arguments.scope.has_age() {
        return Err(Failure::user(
            "--below --yes erases what a dry run has counted, but an age such as 24h has moved since",
        )
        .hint("copy the command that the dry run prints: it has times instead of ages"));
    }
    arguments.scope.moments().for_each(|moment| warn_of_short_age(moment.age_ms));
    let mut request = arguments.scope.request(prefix, filter)?;
    request.at = arguments.below.map(At::Size).or(request.at);
    Ok(request)
}

/// What a query has found to erase, and what it could not decide.
pub(super) struct Filtered {
    /// The question, as of the size that it has seen.
    request: QueryRequest,
    /// Whether the user has named that size.
    is_bounded: bool,
    pub(super) size: u64,
    found: Found,
    undecided: Undecided,
}

impl Filtered {
    /// Reads all results. Refuses a name that may be mistyped, and a result in another letter case.
    pub(super) async fn read(client: &Client, mut request: QueryRequest) -> Result<Self, Failure> {
        let (is_bounded, mut matching) = (request.at.is_some(), FilterJudge::new(&request.query));
        let (mut report, size) = read_pages(client, &request, &mut matching).await?;
        if let Some(note) = report.notes.iter().find(|note| note.starts_with(OTHER_SPELLING)) {
            return Err(Failure::user(
                "nothing was erased: the filter spells a value differently than the table",
            )
            .hint(readable::line(note)));
        }
        note_rounded_size(&request, size);
        request.at = Some(At::Size(size));
        if report.tally.unreadable + report.tally.untimed > 0 {
            let mut others = request.clone();
            others.undecided = true;
            read_pages(client, &others, &mut matching).await?;
        }
        let Matches { found, undecided, other_case, only_blank, notes, .. } =
            matching.finish(&mut report);
        if let Some(refusal) = expect_names(&report).err().or(only_blank).or(other_case) {
            return Err(refused(refusal));
        }
        report.sentences("`scribe query` with --undecided").into_iter().chain(notes).for_each(say);
        if request.query.filter.has_words() {
            say(
                "warning: a bare word matches any string that contains it, in any field of the value: ann also finds joanna",
            );
        }
        Ok(Filtered { request, is_bounded, size, found, undecided })
    }

    /// No request deletes a key: nothing tells a stream from a row.
    pub(super) async fn requests(
        &self,
        client: &Client,
        arguments: &Arguments,
    ) -> Result<Vec<ErasureRequest>, Failure> {
        let request = |keys: &Keys, below| {
            let mut request = arguments.request(keys);
            (request.below, request.tombstones) = (below, Some(false));
            request
        };
        let mut singles = self.found.clone();
        let mut requests = Vec::new();
        for (key, indexes) in &mut singles {
            // A range must take the place of a whole request: under a guard, each needs its confirmation.
            let least = if self.found.len() == 1 {
                indexes.len().clamp(RUN_MIN, ERASURE_INDEXES_MAX)
            } else {
                ERASURE_INDEXES_MAX
            };
            let length = leading_run(client, key, indexes, least).await?;
            requests.extend(
                indexes
                    .drain(..length)
                    .next_back()
                    .map(|last| request(&Keys::one(key), Some(last + 1))),
            );
        }
        let template =
            request(&keys_of(&self.request.prefix), self.is_bounded.then_some(self.size));
        Ok([requests, in_requests(&template, &singles)].concat())
    }

    /// The command that erases what this one has counted.
    pub(super) fn command(&self, arguments: &Arguments) -> String {
        erase_command(arguments, &self.request, self.size)
    }

    /// Says what stays, beside what holds keep.
    pub(super) async fn tell(
        &self,
        client: &Client,
        shown: &ErasureOutcome,
    ) -> Result<(), Failure> {
        match self.found.is_empty() {
            true => say("warning: no version that is not erased matches; is the filter right?"),
            false => self.tell_others(client, shown).await?,
        }
        for (index, (key, reason)) in self.undecided.iter().take(UNDECIDED_NAMED) {
            say(format_args!("undecided, and stays: entry {index} of {}, {reason}", show_key(key)));
        }
        if self.is_bounded {
            let mut later = self.request.clone();
            (later.since, later.at) = (later.since.max(Some(self.size)), None);
            let mut pages = client.query(&later);
            while pages.next(0).await?.is_some() {}
            let tally = &pages.report().tally;
            let count = tally.results + tally.unreadable + tally.untimed;
            if count > 0 {
                say(format_args!(
                    "warning: not erased, because they came after the first {} entries: {} that could match; is a program still writing?",
                    grouped(self.size),
                    counted(count, "version")
                ));
            }
        }
        Ok(())
    }

    async fn tell_others(&self, client: &Client, shown: &ErasureOutcome) -> Result<(), Failure> {
        let mut partly: BTreeSet<_> = shown.partly.iter().cloned().collect();
        // The results of such a key are a range, or are in several requests. Neither says whether other values stay.
        for (key, indexes) in self.found.iter().filter(|(_, all)| all.len() >= RUN_MIN) {
            let mut all = ErasureRequest::erase(&Keys::one(key));
            all.except_held = true;
            let all = count(client, &all).await?;
            if all.held.is_empty() && all.values <= indexes.len() as u64 {
                partly.remove(&show_key(key));
            } else if all.values > indexes.len() as u64 {
                partly.insert(show_key(key));
            }
        }
        let first: Vec<_> = partly.iter().take(KEYS_NAMED).cloned().collect();
        match show_keys(&first, partly.len() as u64) {
            Some(keys) => say(format_args!(
                "note: these keys keep other versions: {keys}\n\
                 hint: if a key is one person's row, and no stream, `scribe erase KEY` erases those, too"
            )),
            None if shown.held.is_empty() => say("note: these keys keep no other value"),
            None => {}
        }
        Ok(())
    }

    /// The command that lists the results.
    pub(super) fn lister(&self) -> String {
        query_command(&self.request, self.size)
    }

    /// Fails if a value stays that could match.
    pub(super) fn expect_complete(&self) -> Result<(), Failure> {
        if self.undecided.is_empty() {
            return Ok(());
        }
        let versions = counted(self.undecided.len() as u64, "version");
        Err(Failure::user(format!(
            "not complete: {versions} could match, too. A filter never erases what is unreadable or untimed"
        ))
        .hint(format!("look at them: {} --undecided", self.lister()))
        .hint("`scribe erase KEY --index N --no-delete` erases one"))
    }
}

fn refused(FilterRefusal { rule, hints }: FilterRefusal) -> Failure {
    Failure { hints, ..Failure::user(rule) }
}

/// How many of these versions are the oldest values of their key, without another between them; 0 if fewer than `least`. It
/// asks only for counts, which each release gives.
async fn leading_run(
    client: &Client,
    key: &[u8],
    indexes: &[u64],
    least: usize,
) -> Result<usize, Failure> {
    let (mut known, mut too_long, mut length) = (0, indexes.len() + 1, least);
    while (least.max(known + 1)..too_long).contains(&length) {
        let mut request = ErasureRequest::erase(&Keys::one(key));
        request.below = Some(indexes[length - 1] + 1);
        request.except_held = true;
        let found = count(client, &request).await?;
        if found.values == length as u64 && found.held.is_empty() {
            known = length
        } else {
            too_long = length
        }
        length = known.midpoint(too_long);
    }
    // If a result was erased meanwhile, another value has taken its place in the count.
    for request in in_requests(
        &ErasureRequest::erase(&Keys::one(key)),
        &Found::from([(key.to_vec(), indexes[..known].to_vec())]),
    ) {
        if Some(count(client, &request).await?.values)
            != request.indexes.map(|some| some.len() as u64)
        {
            return Ok(0);
        }
    }
    Ok(known)
}

/// Gives the versions that a query lists to `matching`. Returns the query's report, and its tree size.
async fn read_pages(
    client: &Client,
    request: &QueryRequest,
    matching: &mut FilterJudge,
) -> Result<(Report, u64), Failure> {
    let (mut pages, mut bar) = (client.query(request), ScanBar::new());
    while let Some(page) = pages.next(PAGE_LIMIT_MAX as u64).await? {
        for told in &page.entries {
            let decoded = Decoded::new(told)?;
            let position = told.entry.transaction.map_or(0, |it| it.position.into());
            matching
                .take((told.entry.index, position), &decoded.version(), request.undecided)
                .map_err(|error| {
                    Failure::unexpected(format!("nothing was erased: {error}"))
                        .hint("use the `scribe` of the node's release")
                })?;
        }
        matching.join(false);
        bar.show(page.progress);
    }
    Ok((pages.report().clone(), pages.tree_size().unwrap_or_default()))
}
