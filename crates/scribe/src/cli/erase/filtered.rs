//! `scribe erase --filter`: the puts among the results of a query. It refuses a filter that may mean more than it says.

use std::collections::BTreeSet;

use scribe_client::wire::{At, ERASURE_INDEXES_MAX, ErasureOutcome, ErasureRequest};
use scribe_client::{Client, Keys, QueryRequest};
use scribe_node::internal::rows::{FilterJudge, Found, Matches, Undecided, in_requests};
use scribe_proof::filter::Version;
use scribe_proof::query::Report;
use scribe_proof::readable;

use super::Arguments;
use super::commands::{erase_command, query_command};
use super::spellings::Spellings;
use crate::access::reach::keys_of;
use crate::cli::common::erasure::covers::{count, show_keys};
use crate::cli::common::searching::filter::{Decoded, ScanBar, note_rounded_size, parse_filter};
use crate::cli::common::searching::search::{counted, grouped};
use crate::cli::output::{Failure, say, show_key};
use crate::limits::PAGE_LIMIT_MAX;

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
    if filter.is_empty() {
        return Err(Failure::user("an empty filter would erase every version")
            .hint("is a variable of the shell unset? To erase all versions, leave --filter out"));
    }
    if filter.may_mean_more() {
        let mut failure = Failure::user("nothing was erased: the filter may not mean what it says");
        failure.hints.extend(filter.notes());
        return Err(failure);
    }
    if arguments.below.is_some() && arguments.yes && arguments.scope.has_age() {
        return Err(Failure::user(
            "--below --yes erases what a dry run has counted, but an age such as 24h has moved since",
        )
        .hint("copy the command that the dry run prints: it has times in place of ages"));
    }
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
        let mut spellings = Spellings::new(&request.query);
        let inexact = &mut |version: &Version<'_>| spellings.add(version);
        let (mut report, size) = read_pages(client, &request, &mut matching, inexact).await?;
        note_rounded_size(&request, size);
        request.at = Some(At::Size(size));
        if report.tally.unreadable + report.tally.untimed > 0 {
            let mut others = request.clone();
            others.undecided = true;
            read_pages(client, &others, &mut matching, inexact).await?;
        }
        let Matches { found, undecided, exact, joined } = matching.finish(inexact);
        for (field, more) in report.tally.fields.iter_mut().zip(&joined.fields) {
            field.events += more.events;
        }
        expect_names(&report)?;
        spellings.expect_none()?;
        report.sentences("`scribe query` with --undecided").into_iter().for_each(say);
        if joined.events > 0 {
            say(format_args!(
                "note: joined and read, though a query cannot: {} stored in pieces, with {} among them",
                counted(joined.events, "event"),
                counted(joined.results, "result")
            ));
        }
        spellings.warn_of_absent(&exact);
        Ok(Filtered { request, is_bounded, size, found, undecided })
    }

    /// No request deletes a key: nothing tells a stream from a row.
    pub(super) fn requests(&self, arguments: &Arguments) -> Vec<ErasureRequest> {
        let mut request = arguments.request(&keys_of(&self.request.prefix));
        (request.below, request.tombstones) = (self.is_bounded.then_some(self.size), Some(false));
        in_requests(&request, &self.found)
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
        // The results of such a key are in several requests, and each has taken the others for values that stay.
        for (key, indexes) in self.found.iter().filter(|(_, all)| all.len() > ERASURE_INDEXES_MAX) {
            let mut all = ErasureRequest::erase(&Keys::one(key));
            all.except_held = true;
            let all = count(client, &all).await?;
            if all.held.is_empty() && all.values <= indexes.len() as u64 {
                partly.remove(&show_key(key));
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

/// `-usr:x` is true for every event, and `usr:x` for none.
fn expect_names(report: &Report) -> Result<(), Failure> {
    let missing = report.tally.missing_fields().map(|field| readable::line(&field.name));
    let missing: Vec<_> = missing.map(|name| format!("«{name}»")).collect();
    let rule = match (report.is_empty, missing.is_empty()) {
        (true, _) => "the prefix must have a version, found none".to_owned(),
        (_, false) => {
            format!("an event must have each field, found none with {}", missing.join(", "))
        }
        _ => return Ok(()),
    };
    let mut failure = Failure::user(format!("nothing was erased: {rule}"));
    let sentences = report.sentences("`scribe query` with --undecided");
    // The first one would present the results of a mistake.
    failure.hints.extend(sentences.into_iter().skip(usize::from(!report.is_empty)));
    Err(failure.maybe_hint((report.tally.erased > 0).then(|| {
        "if an earlier command has erased all such events, `scribe erasure status` says whether it is done".to_owned()
    })))
}

/// Gives the versions that a query lists to `matching`. Returns the query's report, and its tree size.
async fn read_pages(
    client: &Client,
    request: &QueryRequest,
    matching: &mut FilterJudge,
    inexact: &mut impl FnMut(&Version<'_>),
) -> Result<(Report, u64), Failure> {
    let (mut pages, mut bar) = (client.query(request), ScanBar::new());
    while let Some(page) = pages.next(PAGE_LIMIT_MAX as u64).await? {
        for told in &page.entries {
            let decoded = Decoded::new(told)?;
            matching.take(&told.entry, &decoded.version(), request.undecided, inexact).map_err(
                |error| {
                    Failure::unexpected(format!("nothing was erased: {error}"))
                        .hint("use the `scribe` of the node's release")
                },
            )?;
        }
        matching.join(false, inexact);
        bar.show(page.progress);
    }
    Ok((pages.report().clone(), pages.tree_size().unwrap_or_default()))
}
