//! Decides whether a result is conclusive. Every verifier calls this, and so does a node for the summary of an unsigned query.
//! Clients only pass on the codes and the words, so a new reason needs no change in them.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::coverage::LogCounts;
use super::question::Question;
use super::report::{Report, counted};
use super::tally::{FieldCount, Tally};
use crate::filter::{Field, Role};
use crate::readable::{line, show_key};

/// A reason why a [signed result](crate::evidence::signed) is not conclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Gap {
    /// The file has stopped at its limit, or lists the undecided versions.
    Partial,
    /// Nothing was written under the prefix. It may be mistyped.
    Empty,
    /// No event of the period has one of the fields, which may be mistyped, or some event lacks a role.
    MissingField,
    /// Some versions could be results, too.
    Undecided,
    /// The query's period ends after the time up to which the file covers the ledger.
    Later,
    /// A result is erased or lost.
    ErasedResult,
    /// The filter has a [doubt](crate::filter::Filter::doubts), or some events have its word only in a name.
    Doubt,
    /// A source has recorded that lines of a stream may be lost.
    RecordedGap,
    /// A session was opened under an asked name, and the query does not follow it.
    UnlistedSession,
}

impl Gap {
    /// Its code in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Gap::Partial => "partial",
            Gap::Empty => "empty",
            Gap::MissingField => "missing_field",
            Gap::Undecided => "undecided",
            Gap::Later => "later",
            Gap::ErasedResult => "erased_result",
            Gap::Doubt => "doubt",
            Gap::RecordedGap => "recorded_gap",
            Gap::UnlistedSession => "unlisted_session",
        }
    }
}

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

/// Why a signed result of this question, with these counts, is inconclusive to a reader who accepts nothing. Each reason comes
/// with a clause. `is_empty` is that of [its notes](crate::evidence::signed::ResultNote::is_empty), and `is_partial` says that the
/// counts leave out some pages.
pub fn reasons_of(
    asked: &Question,
    tally: &Tally,
    is_empty: bool,
    is_partial: bool,
) -> Vec<(Gap, String)> {
    let findings = Findings {
        asked,
        tally,
        is_empty,
        is_partial,
        erased_results: tally.erased_results,
        may_lack: &[],
        may_lack_in: &[],
        accepts_erasures: false,
    };
    findings.reasons()
}

/// The codes of all that may hide a result from an unsigned query with this report and these reasons. Unlike the reasons, they
/// excuse no missing field and no undecided version.
pub fn open_codes(report: &Report, reasons: &[(Gap, String)]) -> Vec<&'static str> {
    let counted = [
        (Gap::Partial, !report.is_whole()),
        (Gap::Empty, report.is_empty),
        (Gap::MissingField, report.query.missing_fields(&report.tally).next().is_some()),
        (Gap::Undecided, report.tally.undecided() > 0),
    ];
    // These three hide no version that the ledger has and the filter matches.
    let others = reasons.iter().map(|(gap, _)| *gap).filter(|gap| {
        counted.iter().all(|it| it.0 != *gap)
            && !matches!(gap, Gap::Later | Gap::ErasedResult | Gap::Doubt)
    });
    let all = counted.iter().filter(|it| it.1).map(|it| it.0).chain(others);
    core::iter::once("unproved").chain(all.map(Gap::name)).collect()
}

impl Tally {
    /// The counts on which it depends whether a result is conclusive. Undecided versions are `untimed` or `early` here.
    fn deciding_counts(&mut self) -> impl Iterator<Item = &mut u64> {
        let Tally {
            results, events, untimed, early, ahead, in_names, erased_results, gaps, ..
        } = self;
        let own = [results, events, untimed, early, ahead, in_names, erased_results, gaps];
        let of_fields = self.fields.iter_mut().flat_map(|it| [&mut it.events, &mut it.objects]);
        own.into_iter().chain([&mut self.names.unlisted_sessions]).chain(of_fields)
    }

    /// Which of the counts that decide a verdict are above 0, one byte each. A cursor carries this from page to page.
    #[doc(hidden)]
    pub fn outline(&self) -> Vec<u8> {
        let mut tally =
            Tally { untimed: self.undecided().saturating_sub(self.early), ..self.clone() };
        tally.deciding_counts().map(|count| u8::from(*count > 0)).collect()
    }

    /// Adds the [outline](Self::outline) of earlier pages. The sum has the verdict of all pages, but not their counts.
    #[doc(hidden)]
    pub fn add_outline(&mut self, outline: &[u8]) {
        let early = self.early;
        self.deciding_counts()
            .zip(outline)
            .for_each(|(count, is_set)| *count += u64::from(*is_set > 0));
        self.untimed += self.early - early;
    }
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
            (Gap::Partial, partial.map(String::from)),
            (Gap::Empty, empty.map(String::from)),
            (Gap::MissingField, self.missing_field_reason()),
            (Gap::Undecided, undecided.map(String::from)),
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
