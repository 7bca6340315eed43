//! Which versions an erasure by a filter takes. Pure.

use std::collections::{BTreeMap, BTreeSet};

use scribe_proof::Metadata;
use scribe_proof::filter::{Content, Version};
use scribe_proof::query::{Evaluator, Outcome, Query, Report, counted};
use scribe_protocol::names::PIECE;

use super::pieces::Pieces;
use super::strictness::{FilterRefusal, Spellings, matched_by_empty_string};

/// The indexes of each key.
pub(super) type Found = BTreeMap<Vec<u8>, Vec<u64>>;
/// By index: the key of each put that could match, and still has its value.
pub(super) type Undecided = BTreeMap<u64, Vec<u8>>;

/// The scan has listed an entry that the filter does not match when it is evaluated again.
#[derive(Debug, thiserror::Error)]
#[error("two evaluations of the filter disagree about entry {0}")]
pub(super) struct EvaluationMismatch(u64);

/// Evaluates each version that a query lists once more: an erasure cannot be taken back.
#[derive(Debug)]
pub(super) struct FilterEvaluator {
    evaluator: Evaluator,
    /// Neither folds nor trims, and evaluates only results.
    exact: Evaluator,
    /// The same with whole words, if the filter has words.
    of_words: Option<Evaluator>,
    /// The results that have a word only within a longer one.
    within_word: BTreeSet<u64>,
    /// Evaluates the filter without its blank alternatives, if it has any.
    without_blanks: Option<Evaluator>,
    /// The first result that only such an alternative matches.
    only_blank: Option<u64>,
    /// Evaluates the events that were joined from pieces.
    joined: Evaluator,
    found: Found,
    /// Parts that may be among `found`, though their whole event does not match.
    ruled_out: BTreeSet<u64>,
    undecided: Undecided,
    pieces: Pieces,
    spellings: Spellings,
    /// Author, time and metadata of each piece that waits for the others.
    facts: BTreeMap<u64, (Vec<u8>, u64, Metadata)>,
}

/// What a filter takes.
#[derive(Debug)]
pub(super) struct Matches {
    /// The versions to erase, ascending.
    pub found: Found,
    /// Those that stay, though they could match.
    pub undecided: Undecided,
    /// Results that fit only after folding. The caller must then erase nothing: `Ann` may be another person than `ann`.
    pub other_case: Option<FilterRefusal>,
    /// Set if a result matches only through an empty string in an OR or a list. The caller must then erase nothing.
    pub only_blank: Option<FilterRefusal>,
    /// A result that has a word of the filter only as a part of a longer one.
    pub within_word: Option<u64>,
    /// Warnings and notes for the user.
    pub notes: Vec<String>,
}

impl FilterEvaluator {
    /// Has seen no version yet.
    pub(super) fn new(query: &Query) -> FilterEvaluator {
        let mut exact = query.clone();
        exact.filter = query.filter.respecting_case();
        let mut of_words = query.clone();
        of_words.filter = exact.filter.with_whole_words();
        let mut without_blanks = query.clone();
        without_blanks.filter = query.filter.without_blank_alternatives();
        FilterEvaluator {
            without_blanks: (without_blanks != *query).then(|| Evaluator::new(&without_blanks)),
            only_blank: None,
            of_words: (of_words.filter != exact.filter).then(|| Evaluator::new(&of_words)),
            within_word: BTreeSet::new(),
            evaluator: Evaluator::new(query),
            exact: Evaluator::new(&exact),
            joined: Evaluator::new(query),
            found: Found::new(),
            ruled_out: BTreeSet::new(),
            undecided: Undecided::new(),
            pieces: Pieces::default(),
            spellings: Spellings::new(query),
            facts: BTreeMap::new(),
        }
    }

    /// Takes an entry that the scan lists as a result, or as undecided. It has a leaf index, and a position in its transaction.
    ///
    /// # Errors
    /// It is neither what the scan says, nor without a value.
    pub(super) fn take(
        &mut self,
        (index, position): (u64, u64),
        version: &Version<'_>,
        is_undecided: bool,
    ) -> Result<(), EvaluationMismatch> {
        // A delete has no value, and an erased or lost version has none left.
        let Content::Value(value, metadata) = version.content else { return Ok(()) };
        match (self.evaluator.evaluate(version).outcome, is_undecided) {
            (Outcome::Result, false) => self.add(version, &[index]),
            (Outcome::Undecided(_), true) => {
                self.undecided.insert(index, version.key.to_vec());
            }
            _ => return Err(EvaluationMismatch(index)),
        }
        if let Some((_, label)) = metadata.pairs.iter().find(|(name, _)| name == PIECE)
            && self.pieces.take((version.key.to_vec(), index), position, label, value.to_vec())
        {
            let mut metadata = metadata.clone();
            metadata.pairs.retain(|(name, _)| name != PIECE);
            self.facts.insert(index, (version.author.to_vec(), version.timestamp_ms, metadata));
        }
        Ok(())
    }

    fn add(&mut self, version: &Version<'_>, indexes: &[u64]) {
        if self.exact.evaluate(version).outcome != Outcome::Result {
            self.spellings.add(version);
        }
        let misses =
            |evaluator: &mut Evaluator| evaluator.evaluate(version).outcome != Outcome::Result;
        if self.of_words.as_mut().is_some_and(misses) {
            self.within_word.extend(indexes.first());
        }
        if self.without_blanks.as_mut().is_some_and(misses) {
            self.only_blank = self.only_blank.or(indexes.first().copied());
        }
        self.add_indexes(version.key, indexes);
    }

    /// Takes these versions, whatever the filter has made of each.
    pub(super) fn add_indexes(&mut self, key: &[u8], indexes: &[u64]) {
        self.found.entry(key.to_vec()).or_default().extend(indexes);
        for index in indexes {
            self.undecided.remove(index);
            self.ruled_out.remove(index);
        }
    }

    pub(super) fn takes_any(&self, key: &[u8], indexes: &[u64]) -> bool {
        let found = self.found.get(key).map_or(&[][..], Vec::as_slice);
        indexes.iter().any(|index| !self.ruled_out.contains(index) && found.contains(index))
    }

    /// Counts those of these versions as undecided that it does not take.
    pub(super) fn leave_undecided(&mut self, key: &[u8], indexes: &[u64]) {
        for index in indexes {
            if !self.takes_any(key, &[*index]) {
                self.undecided.insert(*index, key.to_vec());
            }
        }
    }

    /// Evaluates an event that is stored in these versions. A clear outcome replaces what each of them had alone.
    pub(super) fn take_joined(&mut self, version: &Version<'_>, indexes: &[u64]) {
        let outcome = self.joined.evaluate(version).outcome;
        if let Outcome::Undecided(_) = outcome {
            return self.leave_undecided(version.key, indexes);
        }
        for index in indexes {
            self.within_word.remove(index);
            self.undecided.remove(index);
        }
        if outcome == Outcome::Result {
            self.add(version, indexes);
        } else {
            self.ruled_out.extend(indexes);
        }
    }

    /// Evaluates each event whose pieces are all there. If that decides it, its pieces are no longer undecided.
    pub(super) fn join(&mut self, is_end: bool) {
        for (pieces, value) in self.pieces.join(is_end) {
            let indexes: Vec<u64> = pieces.iter().map(|(_, index)| *index).collect();
            let facts: Vec<_> =
                indexes.iter().filter_map(|index| self.facts.remove(index)).collect();
            let Some(((key, _), (author, time_ms, metadata))) = pieces.first().zip(facts.first())
            else {
                continue;
            };
            let version = Version::new(key, author, *time_ms, Content::Value(&value, metadata));
            self.take_joined(&version, &indexes);
        }
    }

    /// The keys and undecided versions that it keeps in memory.
    pub(super) fn items(&self) -> usize {
        self.found.len() + self.undecided.len()
    }

    /// Call this after the last page, with the query's report. It adds the fields of the joined events to that.
    pub(super) fn finish(mut self, report: &mut Report) -> Matches {
        self.join(true);
        for indexes in self.found.values_mut() {
            indexes.sort_unstable();
            indexes.dedup();
            indexes.retain(|index| !self.ruled_out.contains(index));
        }
        self.found.retain(|_, indexes| !indexes.is_empty());
        let joined = self.joined.tally();
        for (field, more) in report.tally.fields.iter_mut().zip(&joined.fields) {
            field.events += more.events;
        }
        let mut notes = Vec::from_iter((joined.events > 0).then(|| {
            format!(
                "note: joined and read, though a query cannot: {} stored in pieces, with {} among them",
                counted(joined.events, "event"),
                counted(joined.results, "result")
            )
        }));
        notes.extend(self.spellings.warnings(self.exact.tally()));
        Matches {
            found: self.found,
            undecided: self.undecided,
            other_case: self.spellings.expect_none().err(),
            only_blank: self.only_blank.map(matched_by_empty_string),
            within_word: self.within_word.first().copied(),
            notes,
        }
    }
}
