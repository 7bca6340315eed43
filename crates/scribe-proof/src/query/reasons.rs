//! Decides whether a result is conclusive. Every verifier, and the last page of an unsigned query, calls this.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::coverage::LogCounts;
use super::question::Question;
use super::report::{Gap, Open, counted};
use super::tally::{FieldCount, Tally};
use crate::filter::{Field, Role};
use crate::readable::{line, show_key};

/// What a log may lack, if the reader of a verdict accepts that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Lack {
    /// A role, in some of its events.
    Role(Role),
    /// The events of the gaps that a source has recorded.
    Events,
}

impl Lack {
    /// All of them.
    pub const ALL: [Lack; 4] =
        [Lack::Role(Role::Who), Lack::Role(Role::What), Lack::Role(Role::Object), Lack::Events];

    /// Its name, without `@`.
    pub const fn name(self) -> &'static str {
        match self {
            Lack::Role(role) => role.name(),
            Lack::Events => "events",
        }
    }

    /// The events without the role, or the gaps, of one log.
    pub fn count_in(self, log: &LogCounts) -> u64 {
        match self {
            Lack::Role(role) => log.lacking[role as usize],
            Lack::Events => log.gaps,
        }
    }
}

/// What the pages of a query have found, and what their reader accepts.
#[derive(Clone, Copy)]
pub(crate) struct Findings<'a> {
    pub(crate) asked: &'a Question,
    pub(crate) tally: &'a Tally,
    pub(crate) is_empty: bool,
    pub(crate) is_partial: bool,
    pub(crate) erased_results: u64,
    pub(crate) may_lack: &'a [Field],
    pub(crate) may_lack_in: &'a [(Lack, Option<String>)],
    pub(crate) accepts_erasures: bool,
}

/// Why a signed result of this question, with these counts of all its pages, is inconclusive to a reader who accepts nothing.
/// `is_empty` is that of [its notes](crate::evidence::signed::ResultNote::is_empty).
pub fn gaps_of(asked: &Question, tally: &Tally, is_empty: bool) -> Vec<Gap> {
    let findings = Findings {
        asked,
        tally,
        is_empty,
        is_partial: false,
        erased_results: tally.erased_results,
        may_lack: &[],
        may_lack_in: &[],
        accepts_erasures: false,
    };
    findings.reasons().into_iter().map(|(gap, _)| gap).collect()
}

impl<'a> Findings<'a> {
    pub(crate) fn acceptable_fields(self) -> impl Iterator<Item = &'a FieldCount> {
        let query = &self.asked.query;
        // If all versions lie outside the period, no name in the filter can change the answer.
        query.missing_fields(self.tally).filter(move |field| {
            self.tally.events > 0 && (field.objects == 0 || query.role_of(field).is_some())
        })
    }

    /// The logs with such a lack, each with its count.
    pub(crate) fn logs_with(self, lack: Lack) -> impl Iterator<Item = (&'a str, u64)> {
        let logs = self.tally.coverage.logs().map(move |(at, log)| (at, lack.count_in(&log)));
        logs.filter_map(move |(at, count)| Some((self.asked.query.streams.get(at)?.keys(), count)))
            .filter(|(_, count)| *count > 0)
    }

    fn accepts(self, lack: Lack, keys: &str) -> bool {
        self.may_lack_in
            .iter()
            .any(|(it, log)| *it == lack && log.as_ref().is_none_or(|log| log == keys))
    }

    /// Of the `total` events or gaps with such a lack: how many the reader has not accepted, and where they are. `None` if all are.
    fn unaccepted(self, lack: Lack, total: u64) -> Option<(u64, String)> {
        let (accepted, open): (Vec<_>, Vec<_>) =
            self.logs_with(lack).partition(|(keys, _)| self.accepts(lack, keys));
        let sum =
            |logs: &[(&str, u64)]| logs.iter().fold(0, |sum: u64, it| sum.saturating_add(it.1));
        // An erased gap counts once in the total, and once for each log.
        let count = total.saturating_sub(sum(&accepted)).max(sum(&open).min(total));
        let names = Vec::from_iter(open.iter().map(|(keys, _)| show_key(keys.as_bytes())));
        let place =
            if names.is_empty() { String::new() } else { format!(" in {}", names.join(", ")) };
        // A plain query has no logs but its prefix.
        let whole = if self.asked.query.is_described() { "" } else { &self.asked.prefix };
        (count > 0 && !self.accepts(lack, whole)).then_some((count, place))
    }

    /// Why fields or roles that the reader has not accepted make the result inconclusive.
    fn missing_field_reason(self) -> Option<String> {
        let query = &self.asked.query;
        let is_accepted = |field: &FieldCount| {
            self.acceptable_fields().any(|it| it == field)
                && self.may_lack.iter().any(|it| query.name_of(it) == field.name)
        };
        let (roles, others): (Vec<_>, Vec<_>) = (query.missing_fields(self.tally))
            .filter(|field| self.tally.events > 0 && !is_accepted(field))
            .partition(|field| query.role_of(field).is_some());
        let mut reasons = Vec::from_iter(roles.iter().filter_map(|field| {
            let (count, place) =
                self.unaccepted(Lack::Role(query.role_of(field)?), field.objects)?;
            Some(format!(
                "{} without “{}”{place} might also match",
                counted(count, "event"),
                field.name
            ))
        }));
        if !others.is_empty() {
            let names = Vec::from_iter(others.iter().map(|field| line(&field.name))).join("” or “");
            reasons
                .push(format!("no event has a scalar value for “{names}”; check the field name"));
        }
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    /// Whether the filter may not mean what its writer thinks.
    fn is_in_doubt(self) -> bool {
        let filter = &self.asked.query.filter;
        !filter.doubts().is_empty()
            || self.tally.in_names > 0
            || self.tally.results == 0
                && (filter.other_meaning.is_some()
                    || filter.may_mean_more()
                    || filter.doubt_of_no_result().is_some())
    }

    pub(crate) fn reasons(self) -> Vec<(Gap, String)> {
        let Findings { asked, tally, erased_results, accepts_erasures, .. } = self;
        let last_ms = asked.query.until_ms.map(|ms| ms.saturating_sub(1)).or(asked.query.from_ms);
        let partial = match (asked.undecided, self.is_partial) {
            (true, _) => Some("the file lists undecided versions instead of matches"),
            (_, is_partial) => is_partial.then_some("the file reached its limit"),
        };
        let empty = if asked.since >= Some(asked.at)
            || asked.appended_since_ms > Some(asked.as_of_ms)
        {
            Some("the query starts after the last entry this file covers")
        } else if asked.ends_by_ledger_time() {
            self.is_empty.then_some("nothing was appended there before the time range ended; check the prefix, or specify the events' timestamp field")
        } else {
            self.is_empty.then_some("the prefix may be mistyped")
        };
        let undecided = match tally.undecided() {
            count if count == 0 || tally.has_only_early() || accepts_erasures => None,
            count if count == tally.early => Some(
                "older versions might also match, because some events are timestamped over a day after they were appended",
            ),
            _ => Some("undecided versions might also match"),
        };
        let erased = (erased_results > 0 && !accepts_erasures).then(|| {
            format!("the value of {} is erased or lost", counted(erased_results, "result"))
        });
        let gaps = self.unaccepted(Lack::Events, tally.gaps).map(|(count, place)| {
            format!(
                "a source has recorded {}{place}, so events may be missing",
                counted(count, "gap")
            )
        });
        let unlisted =
            Some(tally.names.unlisted_sessions).filter(|count| *count > 0).map(|count| {
                format!(
                    "the question omits sessions that were opened under the name, according to {}",
                    counted(count, "event")
                )
            });
        let when = |applies: bool, reason: &str| applies.then(|| reason.into());
        [
            (Gap::Query(Open::Partial), partial.map(String::from)),
            (Gap::Query(Open::Empty), empty.map(String::from)),
            (Gap::Query(Open::MissingField), self.missing_field_reason()),
            (Gap::Query(Open::Undecided), undecided.map(String::from)),
            (Gap::Later, when(last_ms > Some(asked.as_of_ms), "the time range had not yet ended")),
            (Gap::ErasedResult, erased),
            (Gap::Doubt, when(self.is_in_doubt(), "the filter may not do what you intended")),
            (Gap::RecordedGap, gaps),
            (Gap::UnlistedSession, unlisted),
        ]
        .into_iter()
        .filter_map(|(gap, reason)| Some((gap, reason?)))
        .collect()
    }
}
