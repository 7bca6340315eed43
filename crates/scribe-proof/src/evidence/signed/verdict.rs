//! What a valid signed result says, and what it leaves open. The command and the web page both print these sentences.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::note::ErasedCounts;
use super::signers::SignerCount;
use crate::checkpoint::SignedCheckpoint;
use crate::field::show_time;
use crate::filter::{Field, Role, Rules};
use crate::query::reasons::Findings;
use crate::query::{
    FieldCount, Gap, Lack, Question, Report, Summary, Tally, counted, grouped, moment,
};
use crate::readable::show_key;
use crate::signer_list::Recovery;

/// What the signers of a whole file state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SignedResult {
    /// The question that the file answers. The caller must compare it with its own question.
    pub asked: Question,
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
    /// The latest recovery, as the owner's list in that checkpoint states it.
    pub recovery: Option<Recovery>,
    /// For the reader to set: fields that are spelled right, although no event of the period may have them, and roles that
    /// some events may lack. Read their names with [`Query::parse_field`](crate::query::Query::parse_field).
    pub may_lack: Vec<Field>,
    /// For the reader to set: what the log with these keys may lack, or without keys, any log.
    pub may_lack_in: Vec<(Lack, Option<String>)>,
    /// For the reader to set: the maximum number of [acceptable erasures](Self::acceptable_erasures) that leave no gap.
    pub accepted_erasures: u64,
}

impl SignedResult {
    /// What the file leaves open. Only if this is empty does the verdict say "No others".
    pub fn gaps(&self) -> Vec<Gap> {
        self.findings().reasons().into_iter().map(|(gap, _)| gap).collect()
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
        self.findings().acceptable_fields()
    }

    /// Likewise for [`Self::may_lack_in`]: each log that lacks a role or has recorded gaps. Gaps outside all logs have no keys.
    pub fn acceptable_lacks(&self) -> Vec<(Lack, Option<String>)> {
        let logs =
            |lack| self.findings().logs_with(lack).map(move |(keys, _)| (lack, Some(keys.into())));
        let mut all = Vec::from_iter(Lack::ALL.into_iter().flat_map(logs));
        let in_logs = self
            .findings()
            .logs_with(Lack::Events)
            .fold(0, |sum: u64, it| sum.saturating_add(it.1));
        all.extend((self.tally.gaps > in_logs).then_some((Lack::Events, None)));
        all
    }

    /// The [verdict](Self::summary), line by line.
    pub fn sentences(&self) -> Vec<String> {
        self.summary().lines()
    }

    /// The verdict: the results, whose statement it is and what is open, then each log's coverage, and then the further sentences.
    pub fn summary(&self) -> Summary {
        let SignedResult { asked, tally, .. } = self;
        let lister = if asked.undecided && asked.limit != Some(0) {
            "This file"
        } else {
            "A query with --undecided"
        };
        let mut summary = self.report().summary(lister);
        summary.head[0] += match tally.results {
            _ if asked.limit == Some(0) => " The file has only the counts, and none of the events.",
            _ if asked.undecided => "",
            0 => "",
            1 => " It is recorded in the ledger.",
            _ => " Each is recorded in the ledger.",
        };
        let reasons = self.findings().reasons();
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
        let gaps = reasons.into_iter().map(|(_, reason)| format!("Inconclusive: {reason}."));
        let claim = core::iter::once(format!("{claim}, {}.", self.signers.state()));
        summary.head.splice(
            1..1,
            claim.chain(gaps).chain(self.accepted_gaps()).chain(self.possible_loss()),
        );
        summary.tail.extend(self.descriptions(summary.table.is_empty()));
        summary.tail.extend(self.remarks());
        summary
    }

    /// "No others" must not hide that its reader has accepted missing events.
    fn accepted_gaps(&self) -> Option<String> {
        (self.tally.gaps > 0 && !self.gaps().contains(&Gap::RecordedGap)).then(|| {
            format!(
                "You have accepted {}, in which events may be missing.",
                counted(self.tally.gaps, "recorded gap")
            )
        })
    }

    /// "No others" covers only the entries that survived.
    fn possible_loss(&self) -> Option<String> {
        let Recovery { serial, size } = self.recovery?;
        Some(format!(
            "The ledger's owner states that it was last recovered on {}, from a copy with {} entries. Events that were appended \
             after that copy are missing, unless they were sent again.",
            moment(serial.saturating_mul(1_000)),
            grouped(size.get())
        ))
    }

    fn remarks(&self) -> Vec<String> {
        let SignedResult { asked, tally, .. } = self;
        let mut all = Vec::from_iter(self.grounds());
        all.extend(
            asked
                .query
                .filter
                .doubt_of_no_result()
                .filter(|_| tally.results == 0)
                .map(String::from),
        );
        let unconfirmed =
            (asked.query.sessions.len() as u64).saturating_sub(tally.names.confirmed_sessions);
        if unconfirmed > 0 {
            all.push(format!(
                "The file ends before the events that opened {} of its sessions, so the signers have not confirmed whose they are.",
                grouped(unconfirmed)
            ));
        }
        if self.exceptions().is_some() && asked.query.follows_sessions() {
            all.push(
                "If an erased event opened a session, the events of that session are missing too."
                    .into(),
            );
        }
        if asked.query.filter.rules() == Rules::V2 {
            all.push("This file has the older rules 2, which match only whole actors, follow no sessions and show no coverage.".into());
        }
        if asked.query.omits_records {
            all.push("The ledger's list of descriptions and the records of its sources are not searched.".into());
        }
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
                Some(Field::Role(Role::Who)) if filter.rules() >= Rules::V3 => {
                    "A name must match a whole actor or its last part; a query with --described --count-by @who lists the actors."
                }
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
    fn descriptions(&self, with_counts: bool) -> Vec<String> {
        let Question { query, undecided, .. } = &self.asked;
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
            let count = if it.is_ignored() || !with_counts {
                String::new()
            } else {
                counted(*listed, noun) + "; "
            };
            let keys = show_key(it.keys().as_bytes());
            format!("- {keys}: {count}{}.", it.in_words(query.from_ms, query.until_ms))
        });
        core::iter::once(heading.into()).chain(each).collect()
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

    /// The counts with their question, for [each log's coverage](Report::logs).
    pub fn report(&self) -> Report {
        Report {
            is_empty: self.is_empty && !self.asked.ends_by_ledger_time(),
            is_partial: self.is_partial,
            ..Report::of(&self.asked, self.tally.clone())
        }
    }

    fn findings(&self) -> Findings<'_> {
        Findings {
            asked: &self.asked,
            tally: &self.tally,
            is_empty: self.is_empty,
            is_partial: self.is_partial,
            erased_results: self.erased_results,
            may_lack: &self.may_lack,
            may_lack_in: &self.may_lack_in,
            accepts_erasures: self.exceptions().is_some(),
        }
    }

    /// The entries that the claim covers. With them, "No others" stays true if it is quoted alone.
    fn scope(&self, from_ms: Option<u64>) -> String {
        let Question { since, appended_since_ms, as_of_ms, .. } = self.asked;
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
}
