//! Decides for each version whether it is a result.

pub(crate) mod columns;
mod person;
pub(crate) mod seen;

use alloc::vec::Vec;

use self::seen::{Seen, SeenTimes, Slot, members};
use super::conditions::Query;
use super::coverage::LogCounts;
use super::layout::{Layout, Subject};
use super::names::AskedNames;
use super::records::{is_gap_key, is_record, stream_with_gap};
use super::tally::{FieldCount, Tally, Undecided};
use crate::erasure::Keys;
use crate::filter::paths::{Found, PathSet, is_blank};
use crate::filter::term::{Term, TermSet, all};
use crate::filter::{Content, DAY_MS, Field, Role, Rules, Version};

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
    /// Whether it is an event of a log that is known to lie inside the period, and so belongs into that log's calendar.
    pub is_covered: bool,
    /// Whether it opens a session that the query should follow; see [`Evaluator::opener`].
    pub is_opener: bool,
}

const IGNORED: EvaluatedVersion = EvaluatedVersion {
    outcome: Outcome::LeftOut,
    event_ms: None,
    lacking: None,
    is_covered: false,
    is_opener: false,
};

/// Applies one query to many versions, and counts them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Evaluator {
    query: Query,
    /// The filter's fields, then those of `time` and `count_by`, each once, and then what `@who` depends on.
    slots: Vec<Slot>,
    sets: SlotSets,
    /// For keys without a description, and then for each description. Each is built when it is first needed.
    layouts: Vec<Option<Layout>>,
    /// The terms that are words.
    words: TermSet,
    names: AskedNames,
    /// The filter's terms as they apply to a line of text. Empty if no log has lines.
    line_terms: Vec<Term>,
    early_before_ms: u64,
    tally: Tally,
}

/// The slots with a particular meaning. A set is empty if the query does not need its subject.
#[derive(Clone, Copy, Debug)]
struct SlotSets {
    time: PathSet,
    roles: PathSet,
    /// See [`Subject::is_like_role`].
    like_roles: PathSet,
    who: PathSet,
    conditional: PathSet,
    session: PathSet,
    opened: PathSet,
}

/// What a verdict needs of a version besides its texts.
#[derive(Clone, Copy)]
struct VersionProperties<'a> {
    /// The position of its description.
    stream: Option<usize>,
    content: Content<'a>,
    /// Whether it has a value that is not a piece.
    is_whole: bool,
    ledger_ms: u64,
}

#[inline]
fn layout_of<'a>(
    layouts: &'a mut Vec<Option<Layout>>,
    query: &Query,
    slots: &[Slot],
    stream: Option<usize>,
) -> &'a mut Layout {
    let position = stream.map_or(0, |at| at + 1);
    if layouts.len() <= position {
        layouts.resize(position + 1, None);
    }
    layouts[position].get_or_insert_with(|| {
        Layout::new(
            slots.iter().map(|slot| &slot.subject),
            stream.map(|at| &query.streams[at]),
            query.is_described(),
        )
    })
}

impl SlotSets {
    fn of(query: &Query, slots: &[Slot]) -> SlotSets {
        let set = |is_in: &dyn Fn(&Subject) -> bool| {
            slots
                .iter()
                .enumerate()
                .fold(0, |set, (at, it)| set | PathSet::from(is_in(&it.subject)) << at)
        };
        SlotSets {
            time: set(
                &|it| matches!(it, Subject::Field(field) if Some(field) == query.time.as_ref()),
            ),
            roles: set(&|it| matches!(it, Subject::Field(Field::Role(_)))),
            like_roles: set(&Subject::is_like_role),
            who: set(&|it| *it == Subject::Field(Field::Role(Role::Who))),
            conditional: set(&|it| *it == Subject::ConditionalActor),
            session: set(&|it| *it == Subject::Session),
            opened: set(&|it| *it == Subject::OpenedSession),
        }
    }

    /// Adds what a scalar of the slots `at` shows about conditional actors and sessions.
    #[inline]
    fn look_at_actor(
        &self,
        query: &Query,
        slots: &[Slot],
        at: PathSet,
        text: &[u8],
        seen: &mut Seen,
    ) {
        seen.is_in_session |= at & self.session != 0 && query.sessions.position_of(text).is_some();
        for who in members(if at & self.conditional != 0 { self.who } else { 0 }) {
            let mut alone = Seen::default();
            alone.text(&query.filter.terms, slots[who].terms, text, false);
            seen.conditional_terms |= alone.true_terms | alone.unknown_terms;
        }
    }
}

impl Evaluator {
    /// Has counted nothing yet.
    pub fn new(query: &Query) -> Evaluator {
        let terms_where = |is_in: &dyn Fn(&Term) -> bool| {
            let terms = query.filter.terms.iter().enumerate();
            terms.fold(0, |set, (at, term)| set | TermSet::from(is_in(term)) << at)
        };
        let (mut slots, mut tally) = (Vec::<Slot>::new(), Tally::default());
        let others = [&query.time, &query.count_by];
        for field in query.filter.fields().iter().chain(others.into_iter().flatten()) {
            let subject = Subject::Field(field.clone());
            if slots.iter().any(|slot| slot.subject == subject) {
                continue;
            }
            let own = terms_where(&|term| term.field == Some(slots.len()));
            let is_role = matches!(field, Field::Role(_));
            let looking_below = own & terms_where(&|term| term.looks_below() && !is_role);
            let may_be_object =
                own == looking_below && others.iter().all(|other| other.as_ref() != Some(field));
            let counted = (!matches!(field, Field::Key | Field::Kind)).then(|| {
                tally.fields.push(FieldCount::new(query.name_of(field), 0, 0));
                tally.fields.len() - 1
            });
            slots.push(Slot { subject, terms: own, looking_below, may_be_object, counted });
        }
        let has_who =
            slots.iter().any(|slot| slot.subject == Subject::Field(Field::Role(Role::Who)));
        let follows_sessions = query.follows_sessions();
        for (subject, is_needed) in [
            (Subject::ConditionalActor, has_who),
            (Subject::Session, !query.sessions.is_empty()),
            (Subject::OpenedSession, follows_sessions),
        ] {
            let slot =
                Slot { subject, terms: 0, looking_below: 0, may_be_object: false, counted: None };
            slots.extend(is_needed.then_some(slot));
        }
        let for_lines = |term: &Term| match term.field.map(|at| &query.filter.fields()[at]) {
            Some(Field::Role(Role::Who | Role::Object)) => term.for_lines(),
            _ => term.clone(),
        };
        let has_lines = query.streams.iter().any(|it| it.is_text());
        Evaluator {
            query: query.clone(),
            sets: SlotSets::of(query, &slots),
            layouts: Vec::new(),
            words: terms_where(&|term| term.field.is_none()),
            names: AskedNames::of(&query.filter),
            line_terms: query.filter.terms.iter().filter(|_| has_lines).map(for_lines).collect(),
            early_before_ms: query.early_before_ms(),
            slots,
            tally,
        }
    }

    /// The counts of all versions that it has evaluated.
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Returns the counts so far, and begins anew.
    pub fn take_tally(&mut self) -> Tally {
        let fields = self.tally.fields.iter().map(|it| FieldCount::new(it.name.clone(), 0, 0));
        let fresh = Tally { fields: fields.collect(), ..Tally::default() };
        core::mem::replace(&mut self.tally, fresh)
    }

    /// Evaluates a version, and counts it.
    pub fn evaluate(&mut self, version: &Version<'_>) -> EvaluatedVersion {
        let query = &self.query;
        let stream = query.is_described().then(|| query.streams.position_of(version.key)).flatten();
        if stream.is_some_and(|at| query.streams[at].is_ignored())
            || query.omits_records && (query.ignores(version.key) || is_record(version))
        {
            return IGNORED;
        }
        let (mut seen, mut found) = self.look(version, stream);
        let period = self.period_of(&seen.times, version.timestamp_ms);
        let has_value = matches!(version.content, Content::Value(..));
        match stream.filter(|_| has_value) {
            Some(at) if self.query.streams[at].is_text() => {
                self.look_at_line(at, version, &mut seen, &mut found)
            }
            Some(at) if period != Some(false) && self.depends_on_conditions(at, &seen, found) => {
                self.apply_conditions(at, version, &mut seen, &mut found)
            }
            _ => {}
        }
        let properties = VersionProperties {
            stream,
            content: version.content,
            is_whole: version.whole_value().is_some(),
            ledger_ms: version.timestamp_ms,
        };
        let in_raw_text = |query: &Query, words| {
            let (mut raw, terms) = (Seen::default(), &query.filter.terms);
            if let Content::Value(value, metadata) = version.content {
                raw.text(terms, words & !seen.absent_words, value, true);
                metadata
                    .pairs
                    .iter()
                    .for_each(|(_, text)| raw.text(terms, words, text.as_bytes(), true));
            }
            raw.true_terms
        };
        let mut evaluated = self.conclude(&seen, found, properties, 1, in_raw_text);
        let Some(stream) = stream.filter(|_| has_value) else { return evaluated };
        if let Some(ms) = evaluated.event_ms.filter(|_| evaluated.is_covered) {
            self.tally.coverage.add_time(stream, ms);
        }
        match evaluated.outcome {
            _ if self.names.all.is_empty() => {}
            Outcome::Result => self.count_match(stream, version, &seen),
            Outcome::LeftOut if period != Some(false) => {
                self.count_mentions(stream, version, &seen)
            }
            _ => {}
        }
        evaluated.is_opener = found.at & self.sets.opened != 0
            && seen.times.may_be_near()
            && self.count_opened(version);
        evaluated
    }

    /// Counts a version of a source's gaps, if it concerns these keys and the period. Any other version is passed over.
    pub fn count_gap(&mut self, keys: &Keys, version: &Version<'_>) {
        let Evaluator { query, tally, early_before_ms, .. } = self;
        if query.filter.rules() < Rules::V3
            || !is_gap_key(version.key)
            || version.timestamp_ms < *early_before_ms
        {
            return;
        }
        let logs = match (version.content, stream_with_gap(version)) {
            // It may have been about any stream.
            (Content::Erased | Content::Lost, _) => Vec::from_iter(0..query.streams.len()),
            (_, Some(key)) if keys.has(&key) && !query.ignores(&key) => {
                Vec::from_iter(query.streams.position_of(&key))
            }
            _ => return,
        };
        tally.gaps += 1;
        for at in logs.into_iter().filter(|at| !query.streams[*at].is_ignored()) {
            tally.coverage.count(at, LogCounts { gaps: 1, ..LogCounts::default() });
        }
    }

    /// All terms on `@who`.
    fn who_terms(&self) -> TermSet {
        members(self.sets.who).fold(0, |terms, at| terms | self.slots[at].terms)
    }

    /// Whether a version lies inside the period.
    #[inline]
    fn period_of(&self, times: &SeenTimes, ledger_ms: u64) -> Option<bool> {
        match self.query.time {
            _ if self.query.seeks_only_openers => Some(false),
            _ if !self.query.has_period() => Some(true),
            None => self.query.period_has(ledger_ms, ledger_ms),
            Some(_) if times.no_time || times.event_ms.is_none() => None,
            Some(_) => (times.inside != times.outside).then_some(times.inside),
        }
    }

    /// Decides a version from what its texts have shown, and counts it `count` times. `in_raw_text` returns those of some words
    /// that occur in its metadata or its undecoded JSON.
    #[inline]
    fn conclude(
        &mut self,
        seen: &Seen,
        found: Found,
        VersionProperties { stream, content, is_whole, ledger_ms }: VersionProperties<'_>,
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
        let period = self.period_of(&times, ledger_ms);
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
        let is_early = ledger_ms < self.early_before_ms;
        match outcome {
            Outcome::Result => self.tally.results += count,
            Outcome::Undecided(reason) => {
                *self.tally.count_of(reason) += count;
                self.tally.early += count_if(is_early);
            }
            Outcome::LeftOut => {}
        }
        let (mut log, mut lacking) = (LogCounts::default(), None);
        let mut is_covered = false;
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
            is_covered = period == Some(true) && event_ms.is_some();
            (log.events, log.untimed) = (count_if(is_covered), count_if(!is_covered));
            self.count_event(found, count);
            for (role, counted) in self.lacking_roles(stream, seen, found) {
                self.tally.fields[counted].objects += count;
                log.lacking[role as usize] = count;
                lacking = lacking.or(Some(role));
            }
        }
        let has_rules_3 = self.query.filter.rules() >= Rules::V3;
        let is_gone = has_rules_3 && matches!(content, Content::Erased | Content::Lost);
        self.tally.erased_results += count_if(is_gone && outcome == Outcome::Result);
        let stream = stream.filter(|_| has_rules_3);
        if let Some(stream) = stream {
            log.results = count_if(outcome == Outcome::Result);
            log.erased = count_if(is_gone && !is_early);
            self.tally.coverage.count(stream, log);
        }
        let is_covered = is_covered && stream.is_some();
        EvaluatedVersion { outcome, event_ms, lacking, is_covered, is_opener: false }
    }

    /// `stream` is the position of the version's description.
    fn look(&mut self, version: &Version<'_>, stream: Option<usize>) -> (Seen, Found) {
        let Evaluator { query, slots, sets, layouts, words, names, .. } = self;
        let (description, all) = (stream.map(|at| &query.streams[at]), &query.filter.terms);
        let layout = layout_of(layouts, query, slots, stream);
        let mut seen = Seen::default();
        let mut read = version.whole_value().and_then(|value| {
            // Most events do not contain a word at all, and then their scalars need no test for it.
            if *words != 0 && !value.contains(&b'\\') {
                let is_absent = |word: &usize| !all[*word].may_be_within(value);
                seen.absent_words =
                    members((*words).into()).filter(is_absent).fold(0, |set, word| set | 1 << word);
            }
            let words = *words & !seen.absent_words;
            layout.paths.read(value, words != 0, &mut |at, text| {
                let words = if text.is_embedded { 0 } else { words };
                let terms = members(at).fold(words, |terms, at| terms | slots[at].terms);
                seen.text(all, terms, text.text.as_bytes(), !text.is_string);
                sets.look_at_actor(query, slots, at, text.text.as_bytes(), &mut seen);
                if at & sets.time != 0 {
                    seen.times.add(query, description, text.text, text.is_embedded);
                }
            })
        });
        if read.is_none() {
            seen = Seen::default();
            if let Content::Value(value, _) = version.content {
                seen.text(all, *words, value, false);
            }
            // Only in plain text does the lack of a word's bytes show that it is not there.
            let is_text = |value: &[u8]| !value.contains(&0) && str::from_utf8(value).is_ok();
            if !version.whole_value().is_some_and(is_text) {
                seen.unknown_terms |= *words;
            }
            // A line of a text log is not unreadable: it has no fields.
            read = version
                .whole_value()
                .and(description)
                .filter(|it| it.is_text())
                .map(|_| Found::default());
        }
        seen.complete(
            layout,
            slots,
            sets.time,
            read,
            matches!(version.content, Content::Value(..)),
        );
        let mut found = read.unwrap_or_default();
        for (at, field) in &layout.of_entry {
            let Some(text) = field.of_entry(version) else { continue };
            if sets.like_roles >> at & 1 == 1 && is_blank(text) {
                continue;
            }
            found.at |= 1 << at;
            seen.text(all, slots[*at].terms, text, false);
            sets.look_at_actor(query, slots, 1 << at, text, &mut seen);
            if sets.time >> at & 1 == 1 {
                seen.times.add(query, description, str::from_utf8(text).unwrap_or_default(), false);
            }
        }
        if seen.is_in_session {
            seen.true_terms |= names.who_terms;
        }
        (seen, found)
    }

    /// The roles that an event lacks, each with its place in the tally, unless the filter would exclude it whatever they were.
    fn lacking_roles(
        &self,
        stream: Option<usize>,
        seen: &Seen,
        found: Found,
    ) -> Vec<(Role, usize)> {
        let mut roles = self.sets.roles & !found.at & !seen.unknown_fields;
        if roles == 0 {
            return Vec::new();
        }
        let no_actor = stream.and_then(|at| self.query.streams[at].no_actor());
        if seen.needs_no_actor || seen.is_in_session || no_actor.is_some_and(|it| it.is_empty()) {
            roles &= !self.sets.who;
        }
        let unknown =
            members(roles).fold(seen.unknown_terms, |terms, at| terms | self.slots[at].terms);
        if self.query.filter.logic.value(seen.true_terms, unknown) == Some(false) {
            return Vec::new();
        }
        Vec::from_iter(members(roles).filter_map(|at| match self.slots[at] {
            Slot { subject: Subject::Field(Field::Role(role)), counted, .. } => {
                Some((role, counted?))
            }
            _ => None,
        }))
    }

    fn count_event(&mut self, found: Found, count: u64) {
        self.tally.events += count;
        for at in members(found.at | found.below & !self.sets.roles) {
            let Slot { counted: Some(counted), may_be_object, .. } = self.slots[at] else {
                continue;
            };
            match found.at >> at & 1 == 1 || may_be_object {
                true => self.tally.fields[counted].events += count,
                false => self.tally.fields[counted].objects += count,
            }
        }
    }
}
