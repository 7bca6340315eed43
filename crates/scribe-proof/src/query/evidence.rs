//! Applies a query to the results of an [evidence file](crate::evidence), and decides whether there are no others.
//! `scribe verify` and the web page both use this.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::judge::{Judge, Judged, Outcome};
use super::question::Query;
use super::report::{Open, Report, counted, grouped, moment, period};
use crate::evidence::{Asked, Erased, Hit, Proved};
use crate::field_index::TIME_END;
use crate::filter::{Content, Field, Version};
use crate::leaf::LeafKind;
use crate::readable::{line, show_key};
use crate::search::Search;
use crate::summary::{self, Summary};

/// An evidence file that only names its versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a filter needs an evidence file with values, and this one has none")]
#[non_exhaustive]
pub struct NoValues;

/// Judges the results of one file as they are verified. Nothing is proved before [`Narrowing::finish`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Narrowing {
    query: Query,
    judge: Judge,
    /// Without the period. A field that any version of the file has is not mistyped.
    whole_file: Judge,
    erased_results: u64,
    oldest_ms: Option<u64>,
    newest_ms: Option<u64>,
}

impl Narrowing {
    /// Has judged nothing yet.
    pub fn new(query: &Query) -> Narrowing {
        Narrowing {
            query: query.clone(),
            judge: Judge::new(query),
            whole_file: Judge::new(&Query { from_ms: None, until_ms: None, ..query.clone() }),
            erased_results: 0,
            oldest_ms: None,
            newest_ms: None,
        }
    }

    /// The question.
    pub const fn query(&self) -> &Query {
        &self.query
    }

    /// Judges and counts one result of the file. `erased` is what the verifier [says of its line](crate::evidence::Verifier::erased).
    ///
    /// # Errors
    /// The file has no values.
    pub fn judge<'a>(
        &mut self,
        hit: &'a Hit,
        erased: Option<&'a Erased>,
    ) -> Result<(Version<'a>, Judged), NoValues> {
        let (entry, content) = match (&hit.opened, erased) {
            (Some(opened), _) if hit.version.kind == LeafKind::Delete => {
                (opened.entry.get(), Content::Delete)
            }
            (Some(opened), _) => {
                let entry = opened.entry.get();
                // The verifier has checked the value, so this spares a second hash of it.
                let metadata = entry.check_commitment(entry.commitment).map_err(|_| NoValues)?;
                (entry, Content::Value(&opened.value, metadata))
            }
            (None, Some(erased)) if erased.is_lost() => (erased.entry.get(), Content::Lost),
            (None, Some(erased)) => (erased.entry.get(), Content::Erased),
            (None, None) => return Err(NoValues),
        };
        let version = Version::new(&entry.key, &entry.author, entry.timestamp_ms, content);
        let judged = self.judge.judge(&version);
        if self.whole_file.tally().missing_fields().next().is_some() {
            self.whole_file.judge(&version);
        }
        self.erased_results += u64::from(hit.opened.is_none() && judged.outcome == Outcome::Result);
        self.oldest_ms = self.oldest_ms.into_iter().chain([entry.timestamp_ms]).min();
        self.newest_ms = self.newest_ms.max(Some(entry.timestamp_ms));
        Ok((version, judged))
    }

    /// What the query has found in a file that is valid, and whose every result was judged.
    ///
    /// # Errors
    /// The file has no values.
    pub fn finish(self, proved: &Proved) -> Result<Narrowed, NoValues> {
        if let Asked::List { values: false, .. } | Asked::History { values: false, .. } =
            proved.asked
        {
            return Err(NoValues);
        }
        // A later state entry says nothing about the time of an earlier size. A version does: ledger time never decreases.
        let state_ms =
            proved.reach.contains(proved.state.index()).then_some(proved.state.timestamp_ms);
        let searched_ms = proved.searched.as_ref().map(|searched| searched.until_ms);
        let mut report = Report::new(None, self.query);
        report.tally = self.judge.tally().clone();
        Ok(Narrowed {
            report,
            erased_results: self.erased_results,
            covered_until_ms: searched_ms.or(state_ms).or(self.newest_ms),
            oldest_ms: self.oldest_ms,
            lacks_field: self.whole_file.tally().missing_fields().next().is_some(),
            asked: proved.asked.clone(),
            summary: proved.summary(),
            at: proved.at.get(),
        })
    }
}

/// A reason why the answer of a file and a query is not conclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Gap {
    /// The file's own search leaves this open.
    File(summary::Open),
    /// The query leaves this open.
    Query(Open),
    /// The query may match what the file's own question leaves out: another period, or another text of its field.
    Outside,
    /// The query's period ends after the time up to which the file covers the ledger.
    Later,
    /// A result is erased or lost.
    ErasedResult,
    /// The filter has a [doubt](crate::filter::Filter::doubts), or some events have its word only in a name.
    Doubt,
    /// The file has no version, so its key may be mistyped.
    NoVersion,
    /// The period goes by the ledger's time, and ends before the file's first version was appended.
    Earlier,
}

impl Gap {
    /// Its name in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Gap::File(open) => open.name(),
            Gap::Query(open) => open.name(),
            Gap::Outside => "outside",
            Gap::Later => "later",
            Gap::ErasedResult => "erased_result",
            Gap::Doubt => "doubt",
            Gap::NoVersion => "no_version",
            Gap::Earlier => "earlier",
        }
    }
}

/// What a query has found in a valid evidence file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Narrowed {
    /// The query and its counts.
    pub report: Report,
    /// Results that are erased or lost. A filter can match their key or author.
    pub erased_results: u64,
    /// Up to this time the file covers the ledger, if it shows one.
    pub covered_until_ms: Option<u64>,
    /// The ledger time of the file's oldest version.
    oldest_ms: Option<u64>,
    /// Whether one of the query's fields is in no version of the file.
    lacks_field: bool,
    asked: Asked,
    summary: Option<Summary>,
    at: u64,
}

impl Narrowed {
    /// What the file and the query leave open. Only if this is empty are there no others, and only within the file's
    /// question.
    pub fn gaps(&self) -> Vec<Gap> {
        let of_file = self.summary.iter().flat_map(Summary::open).map(Gap::File);
        let is_later = self.report.query.until_ms.max(self.report.query.from_ms)
            > Some(self.covered_until_ms.unwrap_or(0));
        let Report { query, tally, .. } = &self.report;
        let is_earlier =
            query.time.is_none() && query.until_ms.is_some_and(|ms| Some(ms) <= self.oldest_ms);
        // If all versions lie outside the period, no name in the filter can change the answer.
        let matters =
            |open: &Open| *open != Open::MissingField || tally.events > 0 && self.lacks_field;
        let of_both = [
            (Gap::Outside, self.reaches_outside() || self.narrower_search().is_some()),
            (Gap::Later, is_later),
            (Gap::ErasedResult, self.erased_results > 0),
            (Gap::Doubt, self.report.is_in_doubt()),
            (Gap::NoVersion, self.oldest_ms.is_none() && self.summary.is_none()),
            (Gap::Earlier, is_earlier),
        ];
        of_file
            .chain(self.report.open().into_iter().filter(matters).map(Gap::Query))
            .chain(of_both.into_iter().filter_map(|(gap, applies)| applies.then_some(gap)))
            .collect()
    }

    /// The time field of the file's index, if the query's period goes by the ledger's time in its place. The reader may
    /// have forgotten to name it.
    pub fn unused_time_field(&self) -> Option<Field> {
        let query = &self.report.query;
        let field = self.summary.as_ref()?.time_field.as_ref()?;
        (query.has_period() && query.time.is_none()).then(|| field_of_index(field))
    }

    /// The query's sentences, and then the verdict. `lister` is what lists the undecided versions.
    pub fn sentences(&self, lister: &str) -> Vec<String> {
        let mut all = self.report.sentences(lister);
        if let Some(field) = self.unused_time_field() {
            let field = line(&format!("{field}"));
            all.push(format!("The time range uses the ledger's time, not “{field}”."));
        }
        let gaps = self.gaps();
        if gaps.is_empty() {
            let (scope, at) = (self.scope(), grouped(self.at));
            all.push(format!("No others match among {scope}, as of the first {at} entries."));
        }
        all.extend(gaps.into_iter().map(|gap| format!("Inconclusive: {}.", self.reason(gap))));
        if let Asked::List { .. } | Asked::Find { all: false, .. } = self.asked {
            all.push("Versions that were replaced or deleted are not in this file.".into());
        }
        all
    }

    fn search(&self) -> Option<&Search> {
        self.summary.as_ref().map(|summary| &summary.search)
    }

    /// The file's own period in words.
    fn file_period(&self) -> Option<String> {
        let Search { from_ms, until_ms, .. } = *self.search()?;
        period((from_ms > 0).then_some(from_ms), (until_ms < TIME_END).then_some(until_ms))
    }

    fn reaches_outside(&self) -> bool {
        let query = &self.report.query;
        let Some(Summary { search, time_field, .. }) = &self.summary else { return false };
        // Periods that go by different times say nothing about each other.
        let is_inside = query.time == time_field.as_deref().map(field_of_index)
            && search.from_ms <= query.from_ms.unwrap_or(0)
            && query.until_ms.unwrap_or(TIME_END).min(TIME_END) <= search.until_ms;
        query.has_period() && self.file_period().is_some() && !is_inside
    }

    /// The file's search, if the filter also takes other texts of its field.
    fn narrower_search(&self) -> Option<&Search> {
        let filter = &self.report.query.filter;
        self.search()
            .filter(|search| !filter.asks_only_for(&field_of_index(&search.field), &search.value))
    }

    /// The versions that the file has. With it, "No others" stays true if it is quoted alone.
    fn scope(&self) -> String {
        match &self.asked {
            Asked::History { key, .. } => format!("the versions of {}", word(key)),
            Asked::List { prefix, .. } if prefix.is_empty() => {
                "the current versions of all keys".into()
            }
            Asked::List { prefix, .. } => {
                format!("the current versions of the keys that begin with {}", word(prefix))
            }
            Asked::Find { search, all } => {
                let [prefix, field, value] = [&search.prefix, &search.field, &search.value]
                    .map(|text| word(text.as_bytes()));
                let current = if *all { "" } else { "current " };
                let of = if search.prefix.ends_with('/') { "below" } else { "of" };
                // A period by a time field is never conclusive.
                let when = self.file_period().map(|period| format!(" and a ledger time {period}"));
                let when = when.unwrap_or_default();
                format!("the {current}versions {of} {prefix} that have {field} = {value}{when}")
            }
        }
    }

    fn reason(&self, gap: Gap) -> String {
        let covered = match self.covered_until_ms {
            Some(ms) => format!("the file covers the ledger only up to {}", moment(ms)),
            None => "the file does not show up to which time it covers the ledger".into(),
        };
        match gap {
            Gap::File(summary::Open::Empty) => "the file's index contains no versions".into(),
            Gap::File(summary::Open::Unreadable) => {
                "the file's search could not read some versions".into()
            }
            Gap::File(summary::Open::Erased) => {
                "the file's search could not examine erased or lost versions".into()
            }
            Gap::File(summary::Open::Time) => "the file's own time range may omit events whose timestamp the index cannot read. Evidence without a time range includes them"
                .into(),
            Gap::File(summary::Open::Period) => format!("{covered}, but its time range ends later"),
            Gap::Query(Open::MissingField) => "a field appears in no event; check its name".into(),
            Gap::Query(Open::Undecided) => "undecided versions might also match".into(),
            Gap::Outside => match self.narrower_search() {
                Some(Search { field, value, .. }) => format!(
                    "the file covers only the exact value {} of {}, but the filter also matches other values or spellings. Write that term with =",
                    word(value.as_bytes()),
                    word(field.as_bytes())
                ),
                None => format!(
                    "the file covers only its own time range, {}, and the filter's time range may extend beyond it",
                    self.file_period().unwrap_or_default()
                ),
            },
            Gap::Later => format!("{covered}, and the filter's range may end later"),
            Gap::Doubt => "the filter may not do what you intended".into(),
            Gap::NoVersion => "the file contains no versions; its key may be mistyped".into(),
            Gap::Earlier => {
                "the time range ends before the first version was appended. If the events have a timestamp field, specify it"
                    .into()
            }
            Gap::ErasedResult => {
                format!("the value of {} is erased or lost", counted(self.erased_results, "result"))
            }
            Gap::File(summary::Open::Unproved)
            | Gap::Query(Open::Unproved | Open::Partial | Open::Empty) => {
                "not all versions were verified".into()
            }
        }
    }
}

/// The field of an index, as a filter names it. A filter knows no JSON Pointers.
pub fn field_of_index(path: &str) -> Field {
    Field::Path(match path.strip_prefix('/') {
        Some(pointer) => pointer.replace('/', ".").replace("~1", "/").replace("~0", "~"),
        None => path.into(),
    })
}

/// Users' text inside a sentence. In quotes, it cannot pass for the sentence's own words.
fn word(bytes: &[u8]) -> String {
    let shown = show_key(bytes);
    let is_plain =
        !shown.is_empty() && (shown.starts_with('"') || !shown.contains(char::is_whitespace));
    if is_plain { shown } else { format!("{shown:?}") }
}
