//! Decides for each version whether it is a result.

pub(crate) mod columns;

use alloc::vec::Vec;

use super::layout::Layout;
use super::question::Query;
use super::tally::{FieldCount, Tally, Undecided};
use crate::description::Description;
use crate::filter::paths::{Found, PathSet, is_blank};
use crate::filter::term::{TermSet, all};
use crate::filter::{Content, DAY_MS, EventTime, Field, Role, Version};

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
pub struct EvaluatedVersion {
    /// What the query makes of it.
    pub outcome: Outcome,
    /// The earliest time in the time field, if all its texts are times. Without a time field, the ledger's time.
    pub event_ms: Option<u64>,
    /// The first role that it was counted as lacking.
    pub lacking: Option<Role>,
    /// Whether it is left out only because a name that the filter asks for is a part of its actor, and not all of it.
    pub has_longer_actor: bool,
}

/// Applies one query to many versions, and counts them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Evaluator {
    query: Query,
    /// The filter's fields, then those of `time` and `count_by`; each once.
    fields: Vec<Slot>,
    /// For keys without a description, and then for each description. Each is built when it is first needed.
    layouts: Vec<Option<Layout>>,
    /// The terms that are words.
    words: TermSet,
    time: PathSet,
    roles: PathSet,
    who: PathSet,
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
    /// The fields that could not be read completely.
    unknown_fields: PathSet,
    /// The terms on `@who` whose name is a part of an actor.
    within_actor: TermSet,
    /// The words that the undecoded value does not contain.
    absent_words: TermSet,
    times: SeenTimes,
}

/// What a verdict needs of a version besides its texts.
#[derive(Clone, Copy)]
struct VersionProperties<'a> {
    content: Content<'a>,
    /// Whether it has a value that is not a piece.
    is_whole: bool,
    ledger_ms: u64,
}

/// What the texts of the time field have shown so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct SeenTimes {
    /// The earliest time.
    event_ms: Option<u64>,
    /// Whether a text is no time, lies inside the period, outside, or in both.
    no_time: bool,
    inside: bool,
    outside: bool,
    is_zoneless: bool,
    /// Whether a text was found outside of JSON in a string. Only such texts count then.
    has_outer: bool,
}

/// The numbers in a set.
fn members(mut set: u128) -> impl Iterator<Item = usize> {
    core::iter::from_fn(move || {
        let first = (set != 0).then(|| set.trailing_zeros() as usize)?;
        set &= set - 1;
        Some(first)
    })
}

#[inline]
fn layout_of<'a>(
    layouts: &'a mut Vec<Option<Layout>>,
    query: &Query,
    fields: &[Slot],
    stream: Option<usize>,
) -> &'a mut Layout {
    let position = stream.map_or(0, |at| at + 1);
    if layouts.len() <= position {
        layouts.resize(position + 1, None);
    }
    layouts[position].get_or_insert_with(|| {
        Layout::new(
            fields.iter().map(|slot| &slot.field),
            stream.map(|at| &query.streams[at]),
            query.is_described(),
        )
    })
}

impl Seen {
    /// Adds what follows from the fields that a value has or hides. `read` is `None` if the version has no readable JSON.
    #[inline]
    fn complete(
        &mut self,
        layout: &Layout,
        fields: &[Slot],
        time: PathSet,
        read: Option<Found>,
        has_value: bool,
    ) {
        let found = read.unwrap_or_default();
        self.unknown_fields = layout.undescribed
            | match read {
                Some(found) => found.in_string,
                None if has_value => layout.needing_json,
                None => layout.needing_value,
            };
        for at in members(self.unknown_fields) {
            self.unknown_terms |= fields[at].terms;
        }
        for at in members(found.below) {
            self.true_terms |= fields[at].looking_below;
        }
        // A string that could not be entered may hold a further time.
        self.times.no_time |= found.in_string & time != 0 && !self.times.has_outer;
    }

    fn actor(&mut self, query: &Query, terms: TermSet, actor: &[u8]) {
        for term in members((terms & !self.true_terms).into()) {
            self.within_actor |=
                TermSet::from(query.filter.terms[term].names_part_of(actor)) << term;
        }
    }

    fn text(&mut self, query: &Query, terms: TermSet, text: &[u8], is_bare: bool) {
        for term in members((terms & !self.true_terms).into()) {
            match query.filter.terms[term].of_text(text, is_bare) {
                Some(is_true) => self.true_terms |= TermSet::from(is_true) << term,
                None => self.unknown_terms |= 1 << term,
            }
        }
    }
}

impl SeenTimes {
    fn add(
        &mut self,
        query: &Query,
        description: Option<&Description>,
        text: &str,
        is_embedded: bool,
    ) {
        match (is_embedded, self.has_outer) {
            (true, true) => return,
            (false, false) => *self = SeenTimes { has_outer: true, ..SeenTimes::default() },
            _ => {}
        }
        let time = description.map_or_else(|| EventTime::parse(text), |it| it.read_time(text));
        let Some(time) = time else {
            self.no_time = true;
            return;
        };
        let is_inside = query.period_has(time.first_ms, time.last_ms);
        self.inside |= is_inside != Some(false);
        self.outside |= is_inside != Some(true);
        self.is_zoneless |= time.is_zoneless && description.is_none();
        self.event_ms = Some(self.event_ms.map_or(time.first_ms, |ms| ms.min(time.first_ms)));
    }
}

impl Evaluator {
    /// Has counted nothing yet.
    pub fn new(query: &Query) -> Evaluator {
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
            let is_role = matches!(field, Field::Role(_));
            let looking_below = own & terms_where(&|term| term.looks_below() && !is_role);
            let may_be_object =
                own == looking_below && others.iter().all(|other| other.as_ref() != Some(field));
            let counted = (!matches!(field, Field::Key | Field::Kind)).then(|| {
                tally.fields.push(FieldCount::new(query.name_of(field), 0, 0));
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
        let who = fields.iter().position(|slot| slot.field == Field::Role(Role::Who));
        let roles =
            fields.iter().enumerate().filter(|(_, slot)| matches!(slot.field, Field::Role(_)));
        Evaluator {
            query: query.clone(),
            layouts: Vec::new(),
            roles: roles.fold(0, |set, (at, _)| set | 1 << at),
            who: who.map_or(0, |at| 1 << at),
            words: terms_where(&|term| term.field.is_none()),
            time: time.map_or(0, |at| 1 << at),
            fields,
            tally,
        }
    }

    /// The counts of all versions that it has evaluated.
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Evaluates a version, and counts it.
    pub fn evaluate(&mut self, version: &Version<'_>) -> EvaluatedVersion {
        let streams = &self.query.streams;
        let stream = self.query.is_described().then(|| streams.position_of(version.key)).flatten();
        if stream.is_some_and(|at| streams[at].is_ignored()) {
            return EvaluatedVersion {
                outcome: Outcome::LeftOut,
                event_ms: None,
                lacking: None,
                has_longer_actor: false,
            };
        }
        let (seen, found) = self.look(version, stream);
        let properties = VersionProperties {
            content: version.content,
            is_whole: version.whole_value().is_some(),
            ledger_ms: version.timestamp_ms,
        };
        let in_raw_text = |query: &Query, words| {
            let mut raw = Seen::default();
            if let Content::Value(value, metadata) = version.content {
                raw.text(query, words & !seen.absent_words, value, true);
                metadata
                    .pairs
                    .iter()
                    .for_each(|(_, text)| raw.text(query, words, text.as_bytes(), true));
            }
            raw.true_terms
        };
        self.conclude(&seen, found, properties, 1, in_raw_text)
    }

    /// Decides a version from what its texts have shown, and counts it `count` times. `in_raw_text` returns those of some words
    /// that occur in its metadata or its undecoded JSON.
    #[inline]
    fn conclude(
        &mut self,
        seen: &Seen,
        found: Found,
        VersionProperties { content, is_whole, ledger_ms }: VersionProperties<'_>,
        count: u64,
        in_raw_text: impl FnOnce(&Query, TermSet) -> TermSet,
    ) -> EvaluatedVersion {
        let (query, times) = (&self.query, seen.times);
        let mut filter = query.filter.logic.value(seen.true_terms, seen.unknown_terms);
        // In a piece, a word may be part of a name. That makes the piece a result, but never rules it out.
        if filter == Some(false) && self.words != 0 && !is_whole {
            let unknown_terms = seen.unknown_terms | self.words;
            filter = query.filter.logic.value(seen.true_terms & !self.words, unknown_terms);
        }
        let event_ms = match query.time {
            Some(_) => times.event_ms.filter(|_| !times.no_time),
            None => Some(ledger_ms),
        };
        let period = match query.time {
            _ if !query.has_period() => Some(true),
            None => query.period_has(ledger_ms, ledger_ms),
            Some(_) => event_ms.and((times.inside != times.outside).then_some(times.inside)),
        };
        let outcome = match (all([filter, period].into_iter()), content) {
            (Some(true), _) => Outcome::Result,
            (Some(false), _) => Outcome::LeftOut,
            (None, Content::Delete) if filter.is_none() => Outcome::LeftOut,
            (None, Content::Lost) => Outcome::Undecided(Undecided::Lost),
            (None, Content::Erased) => Outcome::Undecided(Undecided::Erased),
            (None, _) if filter.is_none() => Outcome::Undecided(Undecided::Unreadable),
            (None, _) => Outcome::Undecided(Undecided::Untimed),
        };
        let count_if = |holds: bool| if holds { count } else { 0 };
        match outcome {
            Outcome::Result => self.tally.results += count,
            Outcome::Undecided(reason) => {
                *self.tally.count_of(reason) += count;
                self.tally.early += count_if(ledger_ms < query.early_before_ms());
            }
            Outcome::LeftOut => {}
        }
        let has_longer_actor = seen.within_actor != 0
            && outcome == Outcome::LeftOut
            && period != Some(false)
            && query.filter.logic.value(seen.true_terms | seen.within_actor, seen.unknown_terms)
                == Some(true);
        let mut lacking = None;
        if matches!(content, Content::Value(..)) && period != Some(false) {
            let false_words = self.words & !seen.true_terms;
            if outcome == Outcome::LeftOut && false_words != 0 {
                let true_terms = seen.true_terms | in_raw_text(query, false_words);
                self.tally.in_names += count_if(
                    query.filter.logic.value(true_terms, seen.unknown_terms) == Some(true),
                );
            }
            self.tally.ahead += count_if(event_ms > Some(ledger_ms.saturating_add(DAY_MS)));
            self.tally.zoneless += count_if(times.is_zoneless);
            self.count_event(found, count);
            lacking =
                self.count_lacking(self.roles & !found.at & !seen.unknown_fields, seen, count);
        }
        EvaluatedVersion { outcome, event_ms, lacking, has_longer_actor }
    }

    /// `stream` is the position of the version's description.
    fn look(&mut self, version: &Version<'_>, stream: Option<usize>) -> (Seen, Found) {
        let Evaluator { query, fields, layouts, words, time, roles, who, .. } = self;
        let description = stream.map(|at| &query.streams[at]);
        let layout = layout_of(layouts, query, fields, stream);
        let mut seen = Seen::default();
        let read = version.whole_value().and_then(|value| {
            // Most events do not contain a word at all, and then their scalars need no test for it.
            if *words != 0 && !value.contains(&b'\\') {
                let is_absent = |word: &usize| !query.filter.terms[*word].may_be_within(value);
                seen.absent_words =
                    members((*words).into()).filter(is_absent).fold(0, |set, word| set | 1 << word);
            }
            let words = *words & !seen.absent_words;
            layout.paths.read(value, words != 0, &mut |at, text| {
                let words = if text.is_embedded { 0 } else { words };
                let terms = members(at).fold(words, |terms, at| terms | fields[at].terms);
                seen.text(query, terms, text.text.as_bytes(), !text.is_string);
                for at in members(at & *who) {
                    seen.actor(query, fields[at].terms, text.text.as_bytes());
                }
                if at & *time != 0 {
                    seen.times.add(query, description, text.text, text.is_embedded);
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
        seen.complete(layout, fields, *time, read, matches!(version.content, Content::Value(..)));
        let mut found = read.unwrap_or_default();
        for (at, field) in &layout.of_entry {
            let Some(text) = field.of_entry(version) else { continue };
            if *roles >> at & 1 == 1 && is_blank(text) {
                continue;
            }
            found.at |= 1 << at;
            if *who >> at & 1 == 1 {
                seen.actor(query, fields[*at].terms, text);
            }
            seen.text(query, fields[*at].terms, text, false);
            if *time >> at & 1 == 1 {
                seen.times.add(query, description, str::from_utf8(text).unwrap_or_default(), false);
            }
        }
        (seen, found)
    }

    /// Counts an event as lacking these roles, unless the filter would exclude it whatever they were. Returns the first.
    fn count_lacking(&mut self, roles: PathSet, seen: &Seen, count: u64) -> Option<Role> {
        let Field::Role(first) = self.fields[members(roles).next()?].field else { return None };
        let unknown =
            members(roles).fold(seen.unknown_terms, |terms, at| terms | self.fields[at].terms);
        if self.query.filter.logic.value(seen.true_terms, unknown) == Some(false) {
            return None;
        }
        for counted in members(roles).filter_map(|at| self.fields[at].counted) {
            self.tally.fields[counted].objects += count;
        }
        Some(first)
    }

    fn count_event(&mut self, found: Found, count: u64) {
        self.tally.events += count;
        for at in members(found.at | found.below & !self.roles) {
            let Slot { counted: Some(counted), may_be_object, .. } = self.fields[at] else {
                continue;
            };
            match found.at >> at & 1 == 1 || may_be_object {
                true => self.tally.fields[counted].events += count,
                false => self.tally.fields[counted].objects += count,
            }
        }
    }
}
