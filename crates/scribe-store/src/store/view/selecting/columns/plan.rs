//! What one query wants of each column. A page works that out once, for all the tables that it passes.

use std::collections::BTreeSet;
use std::rc::Rc;

use hashbrown::HashMap;
use scribe_proof::Hash;
use scribe_proof::filter::Field;
use scribe_proof::query::{Clues, ColumnEvaluator, Query, Reach, Sought, TokenKind, hashed_forms};

use super::parts::part_of;
use super::rows::RowBits;
use super::table::{ColumnOrigin, Mark, UNKNOWN_HASH};

/// How a column is tested, in the streams that have this [`Reach`] into it.
pub(super) struct ColumnTest {
    pub(super) reach: Reach,
    /// What a token of each kind shows if it has nothing that is sought, in the order of [`TokenKind::ALL`].
    pub(super) by_kind: [Clues; 6],
    pub(super) sought: Sought,
    /// The [hashed form](hashed_forms) of each sought string.
    literals: Vec<Vec<u8>>,
    /// One bit for each hash of those, and one for each hash of a last part that is sought.
    hashes: [RowBits; 2],
    /// The [parts](super::parts) that can have those strings.
    pub(super) parts: BTreeSet<u8>,
    /// Set if the column holds the time. It identifies the way in which that is read.
    pub(super) time_reader: Option<Hash>,
}

impl ColumnTest {
    fn new(evaluator: &ColumnEvaluator, reach: Reach) -> ColumnTest {
        let (sought, mut scratch) = (evaluator.sought(&reach), Vec::new());
        let mut hashes =
            [(); 2].map(|()| RowBits::none(if sought.literals.is_empty() { 0 } else { 1 << 16 }));
        let (mut literals, mut parts) = (Vec::new(), BTreeSet::new());
        for (text, matches_last_part) in &sought.literals {
            let mark = Mark::new(TokenKind::String, text, &mut scratch);
            parts.insert(part_of(&mark));
            hashes[0].insert(UNKNOWN_HASH.into());
            hashes[0].insert(mark.hash.into());
            if *matches_last_part {
                hashes[1].insert(mark.ending_hash().into());
            }
            literals.push(hashed_forms(text, &mut scratch).0.to_vec());
        }
        let by_kind = TokenKind::ALL.map(|kind| evaluator.clues_of_other(&reach, kind));
        ColumnTest {
            time_reader: evaluator.time_reader(&reach),
            reach,
            by_kind,
            sought,
            literals,
            hashes,
            parts,
        }
    }

    /// Whether one of the sought strings may be in a column whose tokens contain only texts that it `may_have`.
    pub(super) fn may_find_literal(&self, may_have: &dyn Fn(&[u8]) -> bool) -> bool {
        self.literals.iter().any(|text| may_have(text))
    }

    /// Likewise one of the sought patterns.
    pub(super) fn may_find_pattern(&self, may_have: &dyn Fn(&[u8]) -> bool) -> bool {
        self.sought.patterns.iter().any(|parts| parts.iter().all(|part| may_have(part)))
    }

    /// Likewise either.
    pub(super) fn may_find_text(&self, may_have: &dyn Fn(&[u8]) -> bool) -> bool {
        self.may_find_literal(may_have) || self.may_find_pattern(may_have)
    }

    /// Whether this token may be a sought string, or end with one. Only if there are such strings.
    #[inline]
    pub(super) fn may_be_literal(&self, mark: &Mark) -> bool {
        self.hashes[0].contains(mark.hash.into())
            | self.hashes[1].contains(mark.last_part_hash.into())
    }
}

/// A query, with the tests that it has needed so far.
pub(crate) struct Plan {
    pub(super) evaluator: ColumnEvaluator,
    by_reach: HashMap<Reach, Rc<ColumnTest>, ahash::RandomState>,
    /// For each position of a description, plus one: the test of each column's name, if the query wants anything of it.
    by_name: Vec<HashMap<Vec<u8>, Option<Rc<ColumnTest>>, ahash::RandomState>>,
}

impl Plan {
    /// `None` if columns cannot decide this query.
    pub(crate) fn new(query: &Query) -> Option<Plan> {
        let by_name = vec![HashMap::default(); query.streams.len() + 1];
        Some(Plan {
            evaluator: ColumnEvaluator::new(query)?,
            by_reach: HashMap::default(),
            by_name,
        })
    }

    /// `name` is as a file has it.
    pub(super) fn test_of_column(
        &mut self,
        stream: Option<usize>,
        name: &[u8],
    ) -> Option<Rc<ColumnTest>> {
        let position = stream.map_or(0, |at| at + 1);
        if let Some(known) = self.by_name[position].get(name) {
            return known.clone();
        }
        let test = match ColumnOrigin::of(name)? {
            ColumnOrigin::Value(steps) => {
                self.evaluator.reach_of_value(stream, steps).map(|it| self.test_of(it))
            }
            origin => self.test_of_entry(stream, &origin.field()?),
        };
        self.by_name[position].insert(name.to_vec(), test.clone());
        test
    }

    pub(super) fn test_of_entry(
        &mut self,
        stream: Option<usize>,
        field: &Field,
    ) -> Option<Rc<ColumnTest>> {
        self.evaluator.reach_of_entry(stream, field).map(|reach| self.test_of(reach))
    }

    fn test_of(&mut self, reach: Reach) -> Rc<ColumnTest> {
        Rc::clone(
            self.by_reach
                .entry(reach)
                .or_insert_with(|| Rc::new(ColumnTest::new(&self.evaluator, reach))),
        )
    }
}
