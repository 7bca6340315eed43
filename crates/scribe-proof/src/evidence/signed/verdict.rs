//! What a valid signed result says, and what it leaves open. The command and the web page both print these sentences.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::note::ErasedCounts;
use super::question::SignedQuery;
use super::signers::SignerCount;
use crate::checkpoint::SignedCheckpoint;
use crate::field::show_time;
use crate::filter::{Field, Role, unmatchable};
use crate::query::{FieldCount, Gap, Open, Report, Tally, counted, grouped, moment};
use crate::readable::{line, show_key};

/// What the signers of a whole file state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SignedResult {
    /// The question that the file answers. The caller must compare it with its own question.
    pub asked: SignedQuery,
    /// The counts of all pages.
    pub tally: Tally,
    /// Why versions are erased.
    pub erased: ErasedCounts,
    /// As [`super::ResultNote::is_empty`].
    pub is_empty: bool,
    /// Whether the file stops at its limit, before it has covered all leaves.
    pub is_partial: bool,
    /// Results that are erased or lost. A filter can match their key or author.
    pub erased_results: u64,
    /// For each description of the question, the number of versions that the file lists.
    pub listed_by_stream: Vec<u64>,
    /// Of the page with the fewest signers.
    pub signers: SignerCount,
    /// The largest checkpoint. All others are consistent with it.
    pub checkpoint: SignedCheckpoint,
    /// For the reader to set: fields that are spelled right, although no event of the period may have them, and roles that
    /// some events may lack. Read their names with [`Query::parse_field`](crate::query::Query::parse_field).
    pub may_lack: Vec<Field>,
    /// For the reader to set: the maximum number of [acceptable erasures](Self::acceptable_erasures) that leave no gap.
    pub accepted_erasures: u64,
}

impl SignedResult {
    /// What the file leaves open. Only if this is empty does the verdict say "No others".
    pub fn gaps(&self) -> Vec<Gap> {
        self.reasons().into_iter().map(|(gap, _)| gap).collect()
    }

    /// The number of erased versions that may be results, if erasures on request can account for them and for all other
    /// undecided versions. Early versions are not counted, because the claim then leaves them out.
    pub fn acceptable_erasures(&self) -> Option<u64> {
        let SignedResult { tally, erased, .. } = self;
        let all = tally.undecided().saturating_add(self.erased_results);
        let count = all.saturating_sub(if tally.ahead == 0 { tally.early } else { 0 });
        let are_all_erased = all == erased.by_order.saturating_add(erased.by_retention);
        Some(count).filter(|count| are_all_erased && (1..=erased.by_order).contains(count))
    }

    /// The number of erased versions that the reader has accepted as exceptions to "No others".
    pub fn exceptions(&self) -> Option<u64> {
        self.acceptable_erasures().filter(|count| *count <= self.accepted_erasures)
    }

    /// The fields and roles that the reader can accept through [`Self::may_lack`], whether or not they are accepted already.
    pub fn acceptable_fields(&self) -> impl Iterator<Item = &FieldCount> {
        let query = &self.asked.query;
        // If all versions lie outside the period, no name in the filter can change the answer.
        query.missing_fields(&self.tally).filter(move |field| {
            self.tally.events > 0 && (field.objects == 0 || query.role_of(field).is_some())
        })
    }

    /// The verdict: the results, whose statement it is, what is open, and then the query's further sentences.
    pub fn sentences(&self) -> Vec<String> {
        let SignedResult { asked, tally, .. } = self;
        let lister = if asked.undecided { "This file" } else { "A query with --undecided" };
        let mut of_query = self.report().sentences(lister).into_iter();
        let mut first = of_query.next().unwrap_or_default();
        first += match tally.results {
            _ if asked.undecided => "",
            0 => "",
            1 => " It is recorded in the ledger.",
            _ => " Each is recorded in the ledger.",
        };
        let reasons = self.reasons();
        // The signed counts do not say which erasures are those of the early versions.
        let ground = if self.erased.by_retention == 0 { " on request" } else { "" };
        let except = self.exceptions().map_or(String::new(), |count| {
            format!(", except at most {} erased{ground},", counted(count, "version"))
        });
        let claim = match reasons.is_empty() {
            true => {
                let skips_early = tally.early > 0 && tally.ahead == 0;
                let scope = self.scope(skips_early.then(|| asked.query.early_before_ms()));
                format!("No others match{except} among {scope}")
            }
            false if self.is_partial => {
                format!("Up to its limit, the file omits no matches among {}", self.scope(None))
            }
            false => format!("These counts cover {}", self.scope(None)),
        };
        let mut all = alloc::vec![first, format!("{claim}, {}.", self.signers.state())];
        all.extend(reasons.into_iter().map(|(_, reason)| format!("Inconclusive: {reason}.")));
        all.extend(of_query);
        all.extend(self.descriptions());
        all.extend(self.grounds());
        all.extend(self.doubt_of_no_result().map(String::from));
        if tally.ahead == 0 && (1..tally.undecided()).contains(&tally.early) {
            all.push(format!(
                "Of the undecided versions, {} arrived over a day before the time range and {} later.",
                grouped(tally.early),
                grouped(tally.undecided() - tally.early)
            ));
        }
        let filter = &asked.query.filter;
        let whole = filter.terms.iter().find(|term| term.names_whole_texts());
        if let Some(term) = whole.filter(|_| tally.results == 0 && tally.events > 0) {
            all.push(String::from(match term.field.and_then(|at| filter.fields().get(at)) {
                Some(Field::Role(Role::Who)) => {
                    "A name must match a whole actor; a query with --described --count-by @who lists the actors."
                }
                _ => "A term like a:x matches whole values; use a:*x* for substrings.",
            }));
        }
        if asked.query.filter.has_exact_term_with(u8::is_ascii_alphabetic) {
            all.push("A filter term with = is case-sensitive; one with : ignores case.".into());
        }
        let size = self.checkpoint.checkpoint().size.get();
        if size > asked.at {
            all.push(format!(
                "The file covers the first {} of the {} entries that the ledger had when it was signed.",
                grouped(asked.at),
                grouped(size)
            ));
        }
        all
    }

    /// A wrong description gives a conclusive answer to the wrong question, so every verdict shows them all.
    fn descriptions(&self) -> Vec<String> {
        let SignedQuery { query, undecided, .. } = &self.asked;
        if !query.is_described() {
            return Vec::new();
        }
        let heading = match query.streams.is_empty() {
            true => "No description covers these keys.",
            false => {
                "These descriptions are part of the question; the signers do not vouch that they are right:"
            }
        };
        let noun = if *undecided { "undecided version" } else { "result" };
        let each = query.streams.iter().zip(&self.listed_by_stream).map(|(it, listed)| {
            let count = if it.is_ignored() { String::new() } else { counted(*listed, noun) + "; " };
            let keys = show_key(it.keys().as_bytes());
            format!("- {keys}: {count}{}.", it.in_words(query.from_ms, query.until_ms))
        });
        core::iter::once(heading.into()).chain(each).collect()
    }

    /// Why fields or roles that the reader has not accepted make the result inconclusive.
    fn missing_field_reason(&self) -> Option<String> {
        let query = &self.asked.query;
        let is_accepted = |field: &FieldCount| {
            self.acceptable_fields().any(|it| it == field)
                && self.may_lack.iter().any(|it| query.name_of(it) == field.name)
        };
        let (roles, others): (Vec<_>, Vec<_>) = (query.missing_fields(&self.tally))
            .filter(|field| self.tally.events > 0 && !is_accepted(field))
            .partition(|field| query.role_of(field).is_some());
        let mut reasons = Vec::from_iter(roles.iter().map(|role| {
            format!("{} without “{}” might also match", counted(role.objects, "event"), role.name)
        }));
        if !others.is_empty() {
            let names = Vec::from_iter(others.iter().map(|field| line(&field.name))).join("” or “");
            reasons
                .push(format!("no event has a scalar value for “{names}”; check the field name"));
        }
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    fn grounds(&self) -> Option<String> {
        Some(match (self.erased.by_retention, self.erased.by_order) {
            (0, 0) => return None,
            (_, 0) => "All erasures were made by retention rules.".into(),
            (0, _) => "All erasures were made on request, not by retention rules.".into(),
            (by_retention, by_order) => format!(
                "{} {} erased by retention rules and {} on request.",
                counted(by_retention, "version"),
                if by_retention == 1 { "was" } else { "were" },
                grouped(by_order)
            ),
        })
    }

    fn doubt_of_no_result(&self) -> Option<&'static str> {
        unmatchable::of_no_result(&self.asked.query.filter).filter(|_| self.tally.results == 0)
    }

    fn report(&self) -> Report {
        let SignedQuery { prefix, query, since, appended_since_ms, .. } = self.asked.clone();
        Report {
            tally: self.tally.clone(),
            is_empty: self.is_empty && !self.ends_by_ledger_time(),
            is_partial: self.is_partial,
            since,
            appended_since_ms,
            ..Report::new(prefix, query)
        }
    }

    fn ends_by_ledger_time(&self) -> bool {
        self.asked.query.time.is_none() && self.asked.query.until_ms.is_some()
    }

    /// The entries that the claim covers. With them, "No others" stays true if it is quoted alone.
    fn scope(&self, from_ms: Option<u64>) -> String {
        let SignedQuery { since, appended_since_ms, as_of_ms, .. } = self.asked;
        let since = since.map(|index| format!(" since index {},", grouped(index)));
        let from = from_ms.max(appended_since_ms).map(|ms| format!(" from {}", moment(ms)));
        // A day alone would read as if that day were covered.
        let until = show_time(as_of_ms - as_of_ms % 1_000).replace('T', " ").replace('Z', " UTC");
        format!(
            "entries{} appended{} up to {until}",
            since.unwrap_or_default(),
            from.unwrap_or_default()
        )
    }

    fn reasons(&self) -> Vec<(Gap, String)> {
        let SignedResult { asked, tally, .. } = self;
        let missing = self.missing_field_reason();
        let is_in_doubt = self.report().is_in_doubt()
            || self.doubt_of_no_result().is_some()
            || asked.query.filter.may_mean_more() && tally.results == 0;
        let last_ms = asked.query.until_ms.map(|ms| ms.saturating_sub(1)).or(asked.query.from_ms);
        let covers_nothing =
            asked.since >= Some(asked.at) || asked.appended_since_ms > Some(asked.as_of_ms);
        let empty = if covers_nothing {
            "the query starts after the last entry this file covers"
        } else if self.ends_by_ledger_time() {
            "nothing was appended there before the time range ended; check the prefix, or specify the events' timestamp field"
        } else {
            "the prefix may be mistyped"
        };
        let partial = if asked.undecided {
            "the file lists undecided versions instead of matches"
        } else {
            "the file reached its limit"
        };
        let undecided = if tally.early == tally.undecided() {
            "older versions might also match, because some events are timestamped over a day after they were appended"
        } else {
            "undecided versions might also match"
        };
        [
            (self.is_partial || asked.undecided, Gap::Query(Open::Partial), partial.into()),
            (self.is_empty || covers_nothing, Gap::Query(Open::Empty), empty.into()),
            (missing.is_some(), Gap::Query(Open::MissingField), missing.unwrap_or_default()),
            (
                tally.undecided() > 0 && !tally.has_only_early() && self.exceptions().is_none(),
                Gap::Query(Open::Undecided),
                undecided.into(),
            ),
            (last_ms > Some(asked.as_of_ms), Gap::Later, "the time range had not yet ended".into()),
            (
                self.erased_results > 0 && self.exceptions().is_none(),
                Gap::ErasedResult,
                format!(
                    "the value of {} is erased or lost",
                    counted(self.erased_results, "result")
                ),
            ),
            (is_in_doubt, Gap::Doubt, "the filter may not do what you intended".into()),
        ]
        .into_iter()
        .filter_map(|(applies, gap, reason)| applies.then_some((gap, reason)))
        .collect()
    }
}
