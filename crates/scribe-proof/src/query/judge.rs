//! Decides for each version whether it is a result.

use alloc::string::ToString as _;
use alloc::vec::Vec;

use super::tally::{FieldCount, Tally, Undecided};
use crate::filter::paths::{Found, PathSet, Paths};
use crate::filter::term::{TermSet, all};
use crate::filter::{Content, DAY_MS, EventTime, Field, Filter, Version};

/// A filter and a period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Query {
    /// What a result must match.
    pub filter: Filter,
    /// The field with the event's time. Without it, the ledger's time counts.
    pub time: Option<Field>,
    /// The first millisecond of the period.
    pub from_ms: Option<u64>,
    /// The first millisecond after it.
    pub until_ms: Option<u64>,
    /// The field by which the caller counts the results. The tally says how many events have it.
    pub count_by: Option<Field>,
}

impl Query {
    /// A query without a period.
    pub fn new(filter: Filter) -> Query {
        Query { filter, ..Query::default() }
    }

    /// Whether the period has a beginning or an end.
    pub fn has_period(&self) -> bool {
        self.from_ms.is_some() || self.until_ms.is_some()
    }

    /// An undecided version is [early](Tally::early) if it was appended before this time.
    pub fn early_before_ms(&self) -> u64 {
        self.from_ms.unwrap_or(0).saturating_sub(DAY_MS)
    }

    /// Whether the time from `first_ms` to `last_ms` lies inside the period. `None` if only a part of it does.
    pub fn period_has(&self, first_ms: u64, last_ms: u64) -> Option<bool> {
        let (from, until) = (self.from_ms.unwrap_or(0), self.until_ms.unwrap_or(u64::MAX));
        if last_ms < from || until <= first_ms {
            return Some(false);
        }
        (from <= first_ms && last_ms < until).then_some(true)
    }
}

/// What a query makes of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// It matches, inside the period.
    Result,
    /// It does not match, or lies outside the period.
    LeftOut,
    /// It could be a result.
    Undecided(Undecided),
}

/// The outcome of a version, and its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Judged {
    /// What the query makes of it.
    pub outcome: Outcome,
    /// The earliest time in the time field, if all its texts are times. Without a time field, the ledger's time.
    pub event_ms: Option<u64>,
}

/// Applies one query to many versions, and counts them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Judge {
    query: Query,
    /// The filter's fields, then those of `time` and `count_by`; each once.
    fields: Vec<Slot>,
    paths: Paths,
    /// The terms that are words.
    words: TermSet,
    time: PathSet,
    tally: Tally,
}

/// A field, and what the query wants of it.
#[derive(Clone, Debug)]
struct Slot {
    field: Field,
    terms: TermSet,
    /// Those of `terms` that a text below the field makes true.
    looking_below: TermSet,
    /// Whether only such terms name it. Then an object is no mistake of the user.
    may_be_object: bool,
    /// Its place in the tally.
    counted: Option<usize>,
}

/// What the texts of one version have shown so far.
#[derive(Clone, Copy, Default)]
struct Seen {
    true_terms: TermSet,
    unknown_terms: TermSet,
    /// The earliest time.
    event_ms: Option<u64>,
    /// Whether a text of the time field is no time, lies inside the period, outside, or in both.
    no_time: bool,
    inside: bool,
    outside: bool,
    is_zoneless: bool,
}

/// The numbers in a set.
fn members(mut set: u128) -> impl Iterator<Item = usize> {
    core::iter::from_fn(move || {
        let first = (set != 0).then(|| set.trailing_zeros() as usize)?;
        set &= set - 1;
        Some(first)
    })
}

impl Seen {
    fn text(&mut self, query: &Query, terms: TermSet, text: &[u8], is_bare: bool) {
        for term in members((terms & !self.true_terms).into()) {
            match query.filter.terms[term].of_text(text, is_bare) {
                Some(is_true) => self.true_terms |= TermSet::from(is_true) << term,
                None => self.unknown_terms |= 1 << term,
            }
        }
    }

    fn time(&mut self, query: &Query, text: &str) {
        let Some(time) = EventTime::parse(text) else {
            self.no_time = true;
            return;
        };
        let is_inside = query.period_has(time.first_ms, time.last_ms);
        self.inside |= is_inside != Some(false);
        self.outside |= is_inside != Some(true);
        self.is_zoneless |= time.is_zoneless;
        self.event_ms = Some(self.event_ms.map_or(time.first_ms, |ms| ms.min(time.first_ms)));
    }
}

impl Judge {
    /// Has counted nothing yet.
    pub fn new(query: &Query) -> Judge {
        let terms_where = |is_in: &dyn Fn(&crate::filter::term::Term) -> bool| {
            let terms = query.filter.terms.iter().enumerate();
            terms.fold(0, |set, (at, term)| set | TermSet::from(is_in(term)) << at)
        };
        let (mut fields, mut tally) = (Vec::<Slot>::new(), Tally::default());
        let others = [&query.time, &query.count_by];
        for field in query.filter.fields().iter().chain(others.into_iter().flatten()) {
            if fields.iter().any(|slot| slot.field == *field) {
                continue;
            }
            let own = terms_where(&|term| term.field == Some(fields.len()));
            let looking_below = own & terms_where(&|term| term.looks_below());
            let may_be_object =
                own == looking_below && others.iter().all(|other| other.as_ref() != Some(field));
            let counted = (!matches!(field, Field::Key | Field::Kind)).then(|| {
                tally.fields.push(FieldCount::new(field.to_string(), 0, 0));
                tally.fields.len() - 1
            });
            fields.push(Slot {
                field: field.clone(),
                terms: own,
                looking_below,
                may_be_object,
                counted,
            });
        }
        let time = fields.iter().position(|slot| Some(&slot.field) == query.time.as_ref());
        Judge {
            query: query.clone(),
            paths: Paths::new(fields.iter().map(|slot| slot.field.path())),
            words: terms_where(&|term| term.field.is_none()),
            time: time.map_or(0, |at| 1 << at),
            fields,
            tally,
        }
    }

    /// The counts of all versions that it has judged.
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Judges a version, and counts it.
    pub fn judge(&mut self, version: &Version<'_>) -> Judged {
        let (seen, found) = self.look(version);
        let (query, ledger_ms) = (&self.query, version.timestamp_ms);
        let mut filter = query.filter.logic.value(seen.true_terms, seen.unknown_terms);
        // In a piece, a word may be part of a name. That makes the piece a result, but never rules it out.
        if filter == Some(false) && self.words != 0 && version.whole_value().is_none() {
            let unknown_terms = seen.unknown_terms | self.words;
            filter = query.filter.logic.value(seen.true_terms & !self.words, unknown_terms);
        }
        let event_ms = match query.time {
            Some(_) => seen.event_ms.filter(|_| !seen.no_time),
            None => Some(ledger_ms),
        };
        let period = match query.time {
            _ if !query.has_period() => Some(true),
            None => query.period_has(ledger_ms, ledger_ms),
            Some(_) => event_ms.and((seen.inside != seen.outside).then_some(seen.inside)),
        };
        let outcome = match (all([filter, period].into_iter()), version.content) {
            (Some(true), _) => Outcome::Result,
            (Some(false), _) => Outcome::LeftOut,
            (None, Content::Delete) if filter.is_none() => Outcome::LeftOut,
            (None, Content::Lost) => Outcome::Undecided(Undecided::Lost),
            (None, Content::Erased) => Outcome::Undecided(Undecided::Erased),
            (None, _) if filter.is_none() => Outcome::Undecided(Undecided::Unreadable),
            (None, _) => Outcome::Undecided(Undecided::Untimed),
        };
        match outcome {
            Outcome::Result => self.tally.results += 1,
            Outcome::Undecided(reason) => {
                *self.tally.count_of(reason) += 1;
                self.tally.early += u64::from(ledger_ms < query.early_before_ms());
            }
            Outcome::LeftOut => {}
        }
        if let Content::Value(value, metadata) = version.content
            && period != Some(false)
        {
            if outcome == Outcome::LeftOut && self.words & !seen.true_terms != 0 {
                let mut raw = seen;
                raw.text(query, self.words, value, true);
                for (_, text) in &metadata.pairs {
                    raw.text(query, self.words, text.as_bytes(), true);
                }
                let matches = query.filter.logic.value(raw.true_terms, seen.unknown_terms);
                self.tally.in_names += u64::from(matches == Some(true));
            }
            self.tally.ahead += u64::from(event_ms > Some(ledger_ms.saturating_add(DAY_MS)));
            self.count_event(found, seen.is_zoneless);
        }
        Judged { outcome, event_ms }
    }

    fn look(&mut self, version: &Version<'_>) -> (Seen, Found) {
        let Judge { query, fields, paths, words, time, .. } = self;
        let mut seen = Seen::default();
        let read = version.whole_value().and_then(|value| {
            paths.read(value, *words != 0, &mut |at, text| {
                let terms = members(at).fold(*words, |terms, at| terms | fields[at].terms);
                seen.text(query, terms, text.text.as_bytes(), !text.is_string);
                if at & *time != 0 {
                    seen.time(query, text.text);
                }
            })
        });
        if read.is_none() {
            seen = Seen::default();
            if let Content::Value(value, _) = version.content {
                seen.text(query, *words, value, false);
            }
            // Only in plain text does the lack of a word's bytes show that it is not there.
            let is_text = |value: &[u8]| !value.contains(&0) && str::from_utf8(value).is_ok();
            if !version.whole_value().is_some_and(is_text) {
                seen.unknown_terms |= *words;
            }
        }
        let mut found = read.unwrap_or_default();
        for (at, slot) in fields.iter().enumerate() {
            let is_unknown = match slot.field {
                Field::Path(_) => read.is_none() || found.in_string >> at & 1 == 1,
                Field::Metadata(_) => !matches!(version.content, Content::Value(..)),
                _ => false,
            };
            seen.unknown_terms |= if is_unknown { slot.terms } else { 0 };
            seen.true_terms |= if found.below >> at & 1 == 1 { slot.looking_below } else { 0 };
            if let Some(text) = slot.field.of_entry(version) {
                found.at |= 1 << at;
                seen.text(query, slot.terms, text, false);
                if *time >> at & 1 == 1 {
                    seen.time(query, str::from_utf8(text).unwrap_or_default());
                }
            }
        }
        (seen, found)
    }

    fn count_event(&mut self, found: Found, is_zoneless: bool) {
        self.tally.events += 1;
        self.tally.zoneless += u64::from(is_zoneless);
        for at in members(found.at | found.below) {
            let Slot { counted: Some(counted), may_be_object, .. } = self.fields[at] else {
                continue;
            };
            match found.at >> at & 1 == 1 || may_be_object {
                true => self.tally.fields[counted].events += 1,
                false => self.tally.fields[counted].objects += 1,
            }
        }
    }
}
