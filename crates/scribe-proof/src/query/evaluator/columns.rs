//! Evaluates versions from their tokens, without their values.
//!
//! Each token contributes [`Clues`], which depend only on its column and its text, and a version's clues are the union of those
//! of its tokens. A store can therefore test each distinct token once, and conclude once for all versions with equal clues.
//! Whatever the clues cannot decide exactly as [`Evaluator::evaluate`] would, the store must read.

use alloc::format;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::seen::{Seen, SeenTimes, TokenTime, members};
use super::{EvaluatedVersion, Evaluator, VersionProperties, layout_of};
use crate::commitment::Metadata;
use crate::description::{Description, Zone};
use crate::filter::number::Number;
use crate::filter::paths::{Found, PathSet};
use crate::filter::term::{TermSet, Test};
use crate::filter::{Content, DAY_MS, Field};
use crate::hash::{Hash, sha256};
use crate::query::column_name::{ColumnName, SHARED_POSITION, TokenKind};
use crate::query::conditions::Query;
use crate::query::layout::Subject;
use crate::query::sessions::SESSION_LEAD_MS;
use crate::query::tally::Tally;
use crate::query::token::Token;

/// What a query wants of one column, in the versions of one stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Reach {
    /// The fields that end at the column, that end above it, and that would continue into its strings.
    at: PathSet,
    below: PathSet,
    unfinished: PathSet,
    /// The words that test its decoded texts, those that test them as written, and those that its name contains.
    words: TermSet,
    raw_words: TermSet,
    in_name: TermSet,
    /// Whether its texts are compared with the query's names.
    has_names: bool,
    is_embedded: bool,
    /// The column mixes array positions that a path tells apart.
    is_ambiguous: bool,
    /// The first description that reads its times as its own does, if it holds the time field.
    time_stream: Option<usize>,
}

/// What some tokens of a version show. The default shows nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Clues {
    true_terms: TermSet,
    unknown_terms: TermSet,
    /// Words that occur in the metadata or the undecoded JSON.
    raw_words: TermSet,
    /// Terms that a token of a thinned column may make true or unknown.
    possible_terms: TermSet,
    conditional_terms: TermSet,
    /// Whether a token may match one of the names, or be a session that the query follows.
    concerns_name: bool,
    at: PathSet,
    below: PathSet,
    in_string: PathSet,
    /// Without the time itself, so that versions with different times can have equal clues.
    times: SeenTimes,
    has_embedded_time: bool,
    /// Whether one of its times is not [ahead](TokenTime::is_ahead_of).
    has_past_time: bool,
    must_read: bool,
}

/// What can make a token of a column show more than [any other of its kind](ColumnEvaluator::clues_of_other).
#[derive(Clone, Debug, Default)]
pub struct Sought {
    /// Its having the [hashed form](super::super::hashed_forms) of one of these strings, or with `true`, that as its last part.
    pub literals: Vec<(Vec<u8>, bool)>,
    /// One of [its forms](Token::each_form) containing all parts of one of these patterns, ignoring the case of A to Z.
    pub patterns: Vec<Vec<Vec<u8>>>,
    /// Its being a number, which also equals its other spellings.
    pub has_number: bool,
    /// Anything.
    pub has_comparison: bool,
}

impl Clues {
    const NONE: Clues = Clues {
        true_terms: 0,
        unknown_terms: 0,
        raw_words: 0,
        possible_terms: 0,
        conditional_terms: 0,
        concerns_name: false,
        at: 0,
        below: 0,
        in_string: 0,
        times: SeenTimes::NONE,
        has_embedded_time: false,
        has_past_time: false,
        must_read: false,
    };
    /// Those of a version that must be read.
    pub const UNDECIDABLE: Clues = Clues { must_read: true, ..Clues::NONE };
    /// Those of a time that is not [ahead](TokenTime::is_ahead_of) of its version's ledger time.
    pub const PAST_TIME: Clues = Clues { has_past_time: true, ..Clues::NONE };

    /// The clues of both.
    #[must_use]
    pub fn with(&self, other: &Clues) -> Clues {
        let (own, more) = (self.times, other.times);
        Clues {
            true_terms: self.true_terms | other.true_terms,
            unknown_terms: self.unknown_terms | other.unknown_terms,
            raw_words: self.raw_words | other.raw_words,
            possible_terms: self.possible_terms | other.possible_terms,
            conditional_terms: self.conditional_terms | other.conditional_terms,
            concerns_name: self.concerns_name | other.concerns_name,
            at: self.at | other.at,
            below: self.below | other.below,
            in_string: self.in_string | other.in_string,
            times: SeenTimes {
                event_ms: None,
                no_time: own.no_time | more.no_time,
                inside: own.inside | more.inside,
                outside: own.outside | more.outside,
                is_near: own.is_near | more.is_near,
                is_zoneless: own.is_zoneless | more.is_zoneless,
                has_outer: own.has_outer | more.has_outer,
            },
            has_embedded_time: self.has_embedded_time | other.has_embedded_time,
            has_past_time: self.has_past_time | other.has_past_time,
            must_read: self.must_read | other.must_read,
        }
    }
}

/// What a version that is not erased holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RowShape {
    /// A JSON value.
    Json,
    /// Any other value, or a piece.
    Opaque,
    /// Nothing.
    Delete,
}

/// Applies one query to tokens, and counts versions by their clues.
#[derive(Clone, Debug)]
pub struct ColumnEvaluator {
    evaluator: Evaluator,
    counted_by: PathSet,
    no_metadata: Metadata,
}

/// Whether a word could match across the boundary of a token, as `a":` or `1,2` could.
fn may_span_tokens(word: &[u8]) -> bool {
    const STRUCTURE: &[u8] = b"{}[],: \t\n\r";
    let is_outside_strings = |byte: &u8| {
        STRUCTURE.contains(byte) || b"0123456789+-.truefalsn".contains(&byte.to_ascii_lowercase())
    };
    word.contains(&b'"')
        || word.iter().all(is_outside_strings) && word.iter().any(|byte| STRUCTURE.contains(byte))
}

impl ColumnEvaluator {
    /// `None` if tokens cannot decide this query.
    pub fn new(query: &Query) -> Option<ColumnEvaluator> {
        let evaluator = Evaluator::new(query);
        let mut tests =
            members(evaluator.words.into()).flat_map(|word| &query.filter.terms[word].tests);
        if tests.any(|test| !matches!(test, Test::Like(it) | Test::Word(it) if !it.is_whole_word && !it.parts().iter().any(|part| may_span_tokens(part)))) {
            return None;
        }
        let counted_by =
            evaluator.slots.iter().position(|slot| matches!(&slot.subject, Subject::Field(it) if Some(it) == query.count_by.as_ref()));
        Some(ColumnEvaluator {
            counted_by: counted_by.map_or(0, |at| 1 << at),
            evaluator,
            no_metadata: Metadata::default(),
        })
    }

    /// Returns the counts so far, and begins anew.
    pub fn take_tally(&mut self) -> Tally {
        self.evaluator.take_tally()
    }

    /// Notes the time of a version that [`Self::conclude`] has found to be covered.
    pub fn add_time(&mut self, stream: usize, event_ms: u64) {
        self.evaluator.tally.coverage.add_time(stream, event_ms);
    }

    fn words_in(&self, words: TermSet, raw: &[u8]) -> TermSet {
        let mut seen = Seen::default();
        seen.text(&self.evaluator.query.filter.terms, words, raw, true);
        seen.true_terms
    }

    fn finished(&self, mut reach: Reach, stream: Option<usize>) -> Option<Reach> {
        let Evaluator { query, sets, names, .. } = &self.evaluator;
        reach.has_names &= stream.is_some()
            && !names.all.is_empty()
            && (!query.seeks_only_openers || reach.at & (sets.who | sets.conditional) != 0);
        let is_wanted = reach.at | reach.below | reach.unfinished != 0
            || reach.has_names
            || reach.raw_words != 0
            || reach.is_ambiguous;
        let first_alike = |own: usize| {
            let way = |it: &'_ Description| {
                (it.formats() == query.streams[own].formats())
                    && it.zone() == query.streams[own].zone()
            };
            query.streams.iter().position(way)
        };
        let time_stream = stream.filter(|_| reach.at & sets.time != 0).and_then(first_alike);
        is_wanted.then_some(Reach { time_stream, ..reach })
    }

    /// What the query wants of a column of the value, if anything. `stream` is the position of a description.
    pub fn reach_of_value(&mut self, stream: Option<usize>, name: ColumnName<'_>) -> Option<Reach> {
        let Evaluator { query, slots, layouts, words, .. } = &mut self.evaluator;
        let is_embedded = name.strings() > 0;
        if is_embedded && !query.is_described() {
            return None;
        }
        let layout = layout_of(layouts, query, slots, stream);
        // No path can enter this string, so `in_string` names those that would.
        let mut at = 0;
        let found =
            layout.paths.read(name.around("\"{\"").as_bytes(), false, &mut |paths, text| {
                at |= if text.text == "{" { paths } else { 0 };
            });
        let is_ambiguous = found.is_none()
            || name.shares_positions() && layout.paths.names_position_from(SHARED_POSITION.into());
        let (found, words) = (found.unwrap_or_default(), if is_embedded { 0 } else { *words });
        let in_name = name.members().fold(0, |set, raw| set | self.words_in(words, raw.as_bytes()));
        let (below, unfinished) = (found.below, found.in_string);
        self.finished(
            Reach {
                at,
                below,
                unfinished,
                words,
                raw_words: words,
                in_name,
                has_names: true,
                is_embedded,
                is_ambiguous,
                time_stream: None,
            },
            stream,
        )
    }

    /// As [`Self::reach_of_value`], for `@key`, `@author`, `@kind` or a name of the metadata.
    pub fn reach_of_entry(&mut self, stream: Option<usize>, field: &Field) -> Option<Reach> {
        let Evaluator { query, slots, layouts, words, .. } = &mut self.evaluator;
        let named =
            layout_of(layouts, query, slots, stream).of_entry.iter().filter(|(_, it)| it == field);
        let at = named.fold(0, |set, (at, _)| set | 1 << at);
        let is_metadata = matches!(field, Field::Metadata(_));
        let raw_words = if is_metadata { *words } else { 0 };
        self.finished(Reach { at, raw_words, has_names: is_metadata, ..Reach::default() }, stream)
    }

    /// What any token of this kind shows, and the terms that test its text.
    fn clues_of_kind(&self, reach: &Reach, kind: TokenKind) -> (Clues, TermSet) {
        let mut clues =
            Clues { raw_words: reach.in_name, must_read: reach.is_ambiguous, ..Clues::default() };
        if kind == TokenKind::Nothing {
            return (clues, 0);
        }
        (clues.at, clues.below) = (reach.at, reach.below);
        match kind {
            TokenKind::Entered if self.evaluator.query.is_described() => {
                clues.at &= !self.evaluator.sets.like_roles
            }
            TokenKind::Blank => clues.at &= !self.evaluator.sets.like_roles,
            TokenKind::Entered | TokenKind::Unentered => clues.in_string = reach.unfinished,
            _ => {}
        }
        (
            clues,
            members(clues.at).fold(reach.words, |terms, at| terms | self.evaluator.slots[at].terms),
        )
    }

    /// What a token shows, apart from its time.
    pub fn clues_of(&self, reach: &Reach, token: &Token<'_>) -> Clues {
        let (mut clues, terms) = self.clues_of_kind(reach, token.kind);
        let (Evaluator { query, slots, sets, names, .. }, mut seen) =
            (&self.evaluator, Seen::default());
        seen.text(&query.filter.terms, terms, &token.text, token.kind == TokenKind::Bare);
        sets.look_at_actor(query, slots, clues.at, &token.text, &mut seen);
        clues.conditional_terms = seen.conditional_terms;
        clues.concerns_name =
            seen.is_in_session || reach.has_names && names.terms_matching(&token.text) != 0;
        (clues.true_terms, clues.unknown_terms) = (seen.true_terms, seen.unknown_terms);
        clues.raw_words |= self.words_in(reach.raw_words & !seen.true_terms, token.written);
        clues
    }

    /// The terms on `@who`, if these slots have a conditional actor.
    fn conditional_terms(&self, at: PathSet) -> TermSet {
        if at & self.evaluator.sets.conditional != 0 { self.evaluator.who_terms() } else { 0 }
    }

    /// Those of these terms that have such a test.
    fn terms_with(&self, terms: TermSet, is_wanted: impl Fn(&Test) -> bool) -> TermSet {
        let has_test =
            |term: &usize| self.evaluator.query.filter.terms[*term].tests.iter().any(&is_wanted);
        members(terms.into()).filter(has_test).fold(0, |set, term| set | 1 << term)
    }

    /// What the query seeks in a column.
    pub fn sought(&self, reach: &Reach) -> Sought {
        let (Evaluator { query, slots, sets, names, .. }, mut all) =
            (&self.evaluator, Sought::default());
        let words = reach.words | reach.raw_words | self.conditional_terms(reach.at);
        let terms = members(reach.at).fold(words, |terms, at| terms | slots[at].terms);
        for test in members(terms.into()).flat_map(|term| &query.filter.terms[term].tests) {
            match test {
                Test::Like(pattern) if let Some(text) = pattern.written_literal() => {
                    all.literals.push((text.into(), pattern.matches_last_part));
                    all.has_number |= pattern.literal().and_then(Number::parse).is_some();
                }
                Test::Like(pattern) | Test::Word(pattern) => all
                    .patterns
                    .push(pattern.parts().iter().map(|it| it.to_ascii_lowercase()).collect()),
                Test::Equal(text) => all.literals.push((text.clone(), false)),
                Test::Compare { .. } => all.has_comparison = true,
                Test::Exists => {}
            }
        }
        all.literals.extend(
            names.all.iter().filter(|_| reach.has_names).map(|it| (it.folded().into(), true)),
        );
        let sessions = if reach.at & sets.session != 0 { &query.sessions[..] } else { &[] };
        all.literals.extend(sessions.iter().map(|it| (it.name.as_bytes().into(), false)));
        all
    }

    /// What a token shows, apart from its time, if it has nothing that is [sought](Self::sought). Any other shows at least that.
    pub fn clues_of_other(&self, reach: &Reach, kind: TokenKind) -> Clues {
        let (mut clues, terms) = self.clues_of_kind(reach, kind);
        let true_of_any = |terms| self.terms_with(terms, |test| *test == Test::Exists);
        clues.true_terms = true_of_any(terms);
        clues.conditional_terms = true_of_any(self.conditional_terms(clues.at));
        clues
    }

    /// What a token shows whose text is not known. It contains only texts that it `may_have`, and is one of the
    /// [sought strings](Sought::literals) only if it `may_be_literal`.
    pub fn clues_of_thinned(
        &self,
        reach: &Reach,
        kind: TokenKind,
        may_have: &dyn Fn(&[u8]) -> bool,
        may_be_literal: bool,
    ) -> Clues {
        let (mut clues, terms) = self.clues_of_kind(reach, kind);
        let is_possible = |test: &Test| match test {
            Test::Exists => false,
            Test::Equal(_) => may_be_literal,
            Test::Like(pattern) if let Some(text) = pattern.literal() => {
                may_be_literal || kind == TokenKind::Bare && Number::parse(text).is_some()
            }
            Test::Like(pattern) | Test::Word(pattern) => {
                pattern.parts().iter().all(|part| may_have(part))
            }
            Test::Compare { .. } => true,
        };
        clues.must_read |= clues.at & self.evaluator.sets.time != 0;
        clues.concerns_name =
            may_be_literal && (reach.has_names || clues.at & self.evaluator.sets.session != 0);
        clues.possible_terms = self.terms_with(terms | reach.raw_words, is_possible);
        clues.conditional_terms = self.terms_with(self.conditional_terms(clues.at), is_possible);
        clues
    }

    /// If a column holds the time: a hash of all that [`Self::read_time`] depends on besides the token.
    pub fn time_reader(&self, reach: &Reach) -> Option<Hash> {
        let query = &self.evaluator.query;
        (reach.at & self.evaluator.sets.time != 0).then(|| {
            let description = reach.time_stream.map(|at| &query.streams[at]);
            let formats =
                description.map(|it| Vec::from_iter(it.formats().iter().map(|it| it.as_str())));
            let zone =
                description.map_or(query.zone.as_ref(), Description::zone).map(Zone::to_json);
            sha256(format!("{:?} {formats:?} {zone:?}", query.filter.rules()).as_bytes())
        })
    }

    /// The time in a token of such a column.
    pub fn read_time(&self, reach: &Reach, token: &Token<'_>) -> Option<TokenTime> {
        let query = &self.evaluator.query;
        TokenTime::read(
            query,
            reach.time_stream.map(|at| &query.streams[at]),
            str::from_utf8(&token.text).ok()?,
        )
    }

    /// What a scalar of such a column shows by its time, or by being none.
    pub fn clues_of_time(&self, reach: &Reach, time: Option<TokenTime>) -> Clues {
        let mut times = SeenTimes::NONE;
        times.add_time(&self.evaluator.query, time, reach.is_embedded);
        Clues {
            times: SeenTimes { event_ms: None, ..times },
            has_embedded_time: reach.is_embedded,
            ..Clues::NONE
        }
    }

    /// The times at which something changes for the query, if some of these times are before them and some are not.
    pub fn edges_within(&self, times: &RangeInclusive<u64>) -> impl Iterator<Item = u64> + use<> {
        let Query { from_ms, until_ms, .. } = self.evaluator.query;
        let (first, last) = times.clone().into_inner();
        let lead_ms = from_ms.map(|ms| ms.saturating_sub(SESSION_LEAD_MS));
        let edges = [Some(self.evaluator.early_before_ms), lead_ms, from_ms, until_ms];
        edges.into_iter().flatten().filter(move |edge| first < *edge && *edge <= last)
    }

    /// Whether a token with these clues is a value of the field `count_by`.
    pub fn is_counted_by(&self, clues: &Clues) -> bool {
        clues.at & self.counted_by != 0
    }

    /// Decides a version, and counts it `count` times. `None` if it must be read; learn that with a `count` of 0. The time in the
    /// result only stands for the real one.
    pub fn conclude(
        &mut self,
        stream: Option<usize>,
        shape: RowShape,
        clues: &Clues,
        ledger_ms: u64,
        count: u64,
    ) -> Option<EvaluatedVersion> {
        let Evaluator { query, slots, layouts, words, sets, .. } = &mut self.evaluator;
        // Only outer times count then, and the caller has not told them apart.
        let has_both_times = clues.has_embedded_time && clues.times.has_outer;
        if clues.must_read || has_both_times || shape == RowShape::Opaque && *words != 0 {
            return None;
        }
        let found = Found { at: clues.at, below: clues.below, in_string: clues.in_string };
        let mut seen = Seen {
            true_terms: clues.true_terms,
            unknown_terms: clues.unknown_terms,
            conditional_terms: clues.conditional_terms,
            ..Seen::default()
        };
        // Of its time, the counts need only whether there is one, and whether that is ahead.
        let event_ms = ledger_ms.saturating_add(if clues.has_past_time { 0 } else { DAY_MS + 1 });
        seen.times = SeenTimes {
            event_ms: (clues.times.inside || clues.times.outside).then_some(event_ms),
            ..clues.times
        };
        if shape == RowShape::Delete {
            seen.unknown_terms |= *words;
        }
        let layout = layout_of(layouts, query, slots, stream);
        seen.complete(
            layout,
            slots,
            sets.time,
            (shape == RowShape::Json).then_some(found),
            shape != RowShape::Delete,
        );
        let possible = clues.possible_terms & !seen.true_terms;
        if possible != 0 {
            // If the filter is false even with all of these unknown, no count depends on them.
            let of_lacking =
                members(sets.roles & !found.at).fold(0, |terms, at| terms | slots[at].terms);
            let open = seen.unknown_terms | possible | of_lacking | clues.raw_words;
            (query.filter.logic.value(seen.true_terms, open) == Some(false)).then_some(())?;
        }
        let evaluator = &self.evaluator;
        let is_outside = evaluator.period_of(&seen.times, ledger_ms) == Some(false);
        let may_open = found.at & evaluator.sets.opened != 0 && seen.times.may_be_near();
        // Only the version itself shows how it has a name, and what the filters of its description make of it.
        if clues.concerns_name && (may_open || !is_outside)
            || !is_outside
                && shape != RowShape::Delete
                && stream.is_some_and(|at| evaluator.depends_on_conditions(at, &seen, found))
        {
            return None;
        }
        let content = if shape == RowShape::Delete {
            Content::Delete
        } else {
            Content::Value(&[], &self.no_metadata)
        };
        let properties =
            VersionProperties { stream, content, is_whole: shape == RowShape::Json, ledger_ms };
        let in_raw_text = |_: &Query, words| words & clues.raw_words;
        Some(self.evaluator.conclude(&seen, found, properties, count, in_raw_text))
    }
}
