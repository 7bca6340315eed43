//! Evaluates versions from their tokens, without their values.
//!
//! Each token contributes [`Clues`], which depend only on its column and its text, and a version's clues are the union of those
//! of its tokens. A store can therefore test each distinct token once, and conclude once for all versions with equal clues.
//! Whatever the clues cannot decide exactly as [`Evaluator::evaluate`] would, the store must read.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;

use super::seen::{Seen, SeenTimes, members};
use super::{EvaluatedVersion, Evaluator, VersionProperties, layout_of};
use crate::commitment::Metadata;
use crate::filter::fold::{folded, fully_folded, last_part, trimmed};
use crate::filter::number::Number;
use crate::filter::paths::{Found, PathSet, is_blank};
use crate::filter::pattern::WRAPPINGS_MAX;
use crate::filter::term::{TermSet, Test};
use crate::filter::words::unescaped;
use crate::filter::{Content, DAY_MS, Field};
use crate::json::decode;
use crate::query::column_name::{ColumnName, SHARED_POSITION, TokenKind};
use crate::query::layout::Subject;
use crate::query::question::Query;
use crate::query::tally::Tally;

/// One entry of a column.
#[derive(Clone, Debug)]
pub struct Token<'a> {
    /// Its kind.
    pub kind: TokenKind,
    /// What terms are tested against.
    pub text: Cow<'a, [u8]>,
    written: &'a [u8],
}

impl<'a> Token<'a> {
    /// A token of a JSON value, as it is written, with so many strings around it.
    pub fn of_json(written: &'a [u8], strings: usize) -> Token<'a> {
        let (kind, text) = TokenKind::of(str::from_utf8(written).unwrap_or_default(), strings);
        let text = match text {
            Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
            Cow::Owned(text) => Cow::Owned(text.into_bytes()),
        };
        Token { kind, text, written }
    }

    /// A key, an author, a kind, or a value of the metadata.
    pub fn of_entry(text: &'a [u8]) -> Token<'a> {
        let kind = if is_blank(text) { TokenKind::Blank } else { TokenKind::String };
        Token { kind, text: text.into(), written: text }
    }
}

/// The texts whose hashes a thinned column keeps of a token: the folded text, and its last part if it has one. Two texts that a
/// term finds equal have the same forms.
pub fn hashed_forms(text: &[u8]) -> (Vec<u8>, Option<Vec<u8>>) {
    let whole = trimmed(&fully_folded(text)).to_vec();
    let part = last_part(&whole).map(Vec::from);
    (whole, part)
}

/// The byte values that occur in some tokens, with letters in lower case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ByteSet(pub [u8; 32]);

impl ByteSet {
    /// Stands for bytes that are not known. No tokens give this set, because it has capitals.
    pub const UNKNOWN: ByteSet = ByteSet([u8::MAX; 32]);

    /// Adds every byte that a pattern could match in this token: as it is written, after each decoding of escapes, and folded.
    pub fn add(&mut self, token: &Token<'_>) {
        self.add_bytes(token.written);
        if token.written.contains(&b'\\') {
            let mut text = String::from_utf8_lossy(&token.text).into_owned();
            for _ in 0..=WRAPPINGS_MAX {
                self.add_bytes(text.as_bytes());
                text = decode(&text).into_owned();
            }
            for text in [token.written, &token.text] {
                let decodings = core::iter::successors(unescaped(text), |text| unescaped(text));
                decodings.take(WRAPPINGS_MAX).for_each(|text| self.add_bytes(&text));
            }
        }
    }

    fn add_bytes(&mut self, bytes: &[u8]) {
        let other = if bytes.is_ascii() { Cow::default() } else { folded(bytes) };
        for byte in bytes.iter().chain(&*other).map(u8::to_ascii_lowercase) {
            self.0[usize::from(byte / 8)] |= 1 << (byte % 8);
        }
    }

    fn has_all(&self, bytes: &[u8]) -> bool {
        bytes
            .iter()
            .map(u8::to_ascii_lowercase)
            .all(|byte| self.0[usize::from(byte / 8)] >> (byte % 8) & 1 == 1)
    }
}

/// What a query wants of one column, in the versions of one stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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
    /// The description that reads its times, if it holds the time field.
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
    must_read: bool,
}

impl Clues {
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

/// The times of a version.
#[derive(Clone, Copy, Debug)]
pub struct RowTimes {
    /// When it was appended.
    pub ledger_ms: u64,
    /// The earliest time that one of its tokens has returned.
    pub event_ms: Option<u64>,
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
    /// The number of values that [`Self::time_class`] returns.
    pub const TIME_CLASSES: usize = 8;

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
        is_wanted.then_some(Reach {
            time_stream: stream.filter(|_| reach.at & self.evaluator.sets.time != 0),
            ..reach
        })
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

    /// What a token shows, and its time if it is in the time field.
    pub fn clues_of(&self, reach: &Reach, token: &Token<'_>) -> (Clues, Option<u64>) {
        let (mut clues, terms) = self.clues_of_kind(reach, token.kind);
        let (query, mut seen) = (&self.evaluator.query, Seen::default());
        seen.text(&query.filter.terms, terms, &token.text, token.kind == TokenKind::Bare);
        if clues.at & self.evaluator.sets.time != 0 {
            let description = reach.time_stream.map(|at| &query.streams[at]);
            seen.times.add(
                query,
                description,
                str::from_utf8(&token.text).unwrap_or_default(),
                reach.is_embedded,
            );
            clues.has_embedded_time = reach.is_embedded;
        }
        let Evaluator { slots, sets, names, .. } = &self.evaluator;
        sets.look_at_actor(query, slots, clues.at, &token.text, &mut seen);
        clues.conditional_terms = seen.conditional_terms;
        clues.concerns_name =
            seen.is_in_session || reach.has_names && names.terms_matching(&token.text) != 0;
        (clues.true_terms, clues.unknown_terms) = (seen.true_terms, seen.unknown_terms);
        clues.raw_words |= self.words_in(reach.raw_words & !seen.true_terms, token.written);
        let event_ms = seen.times.event_ms.take();
        (Clues { times: seen.times, ..clues }, event_ms)
    }

    /// The whole strings that this column is compared with, each with whether it also matches as a last part.
    pub fn literals(&self, reach: &Reach) -> Vec<(&[u8], bool)> {
        let Evaluator { query, slots, sets, names, .. } = &self.evaluator;
        let terms = members(reach.at).fold(0, |terms, at| terms | slots[at].terms);
        let tests = members(terms.into()).flat_map(|term| &query.filter.terms[term].tests);
        let of_terms = tests.filter_map(|test| match test {
            Test::Like(pattern) => Some((pattern.written_literal()?, pattern.matches_last_part)),
            Test::Equal(text) => Some((&text[..], false)),
            _ => None,
        });
        let of_names =
            names.all.iter().filter(|_| reach.has_names).map(|name| (name.folded(), true));
        let sessions = if reach.at & sets.session != 0 { &query.sessions[..] } else { &[] };
        of_terms
            .chain(of_names)
            .chain(sessions.iter().map(|it| (it.name.as_bytes(), false)))
            .collect()
    }

    /// What a token shows whose text is not known. It consists of `bytes`. Unless it `may_be_literal`, it has the
    /// [hashed forms](hashed_forms) of none of [`Self::literals`].
    pub fn clues_of_thinned(
        &self,
        reach: &Reach,
        kind: TokenKind,
        bytes: &ByteSet,
        may_be_literal: bool,
    ) -> Clues {
        let (mut clues, terms) = self.clues_of_kind(reach, kind);
        clues.must_read |= clues.at & (self.evaluator.sets.time | self.evaluator.sets.who) != 0;
        clues.concerns_name =
            may_be_literal && (reach.has_names || clues.at & self.evaluator.sets.session != 0);
        if clues.at & self.evaluator.sets.conditional != 0 {
            clues.conditional_terms = self.evaluator.who_terms();
        }
        for term in members((terms | reach.raw_words).into()) {
            for test in &self.evaluator.query.filter.terms[term].tests {
                let is_possible = match test {
                    Test::Exists => {
                        clues.true_terms |= 1 << term;
                        false
                    }
                    Test::Equal(_) => may_be_literal,
                    Test::Like(pattern) => match pattern.literal() {
                        // A number also equals its other spellings.
                        Some(text) => {
                            may_be_literal
                                || kind == TokenKind::Bare && Number::parse(text).is_some()
                        }
                        None => pattern.parts().iter().all(|part| bytes.has_all(part)),
                    },
                    Test::Word(word) => bytes.has_all(&word.parts()[0]),
                    Test::Compare { .. } => true,
                };
                clues.possible_terms |= TermSet::from(is_possible) << term;
            }
        }
        clues
    }

    /// Whether a token with these clues is a value of the field `count_by`.
    pub fn is_counted_by(&self, clues: &Clues) -> bool {
        clues.at & self.counted_by != 0
    }

    /// Versions with equal clues, shapes, streams and time classes are counted alike.
    #[inline]
    pub fn time_class(&self, RowTimes { ledger_ms, event_ms }: RowTimes) -> usize {
        let query = &self.evaluator.query;
        let is_early = ledger_ms < self.evaluator.early_before_ms;
        let is_ahead = event_ms > Some(ledger_ms.saturating_add(DAY_MS));
        let is_outside = query.period_has(ledger_ms, ledger_ms) == Some(false);
        usize::from(is_early) | usize::from(is_ahead) << 1 | usize::from(is_outside) << 2
    }

    /// Decides a version, and counts it `count` times. `None` if it must be read; learn that with a `count` of 0.
    pub fn conclude(
        &mut self,
        stream: Option<usize>,
        shape: RowShape,
        clues: &Clues,
        times: RowTimes,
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
        seen.times = SeenTimes { event_ms: times.event_ms, ..clues.times };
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
        let is_outside = evaluator.period_of(&seen.times, times.ledger_ms) == Some(false);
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
        let properties = VersionProperties {
            stream,
            content,
            is_whole: shape == RowShape::Json,
            ledger_ms: times.ledger_ms,
        };
        let in_raw_text = |_: &Query, words| words & clues.raw_words;
        Some(self.evaluator.conclude(&seen, found, properties, count, in_raw_text))
    }
}
