//! Applies a query to the columns of one table.
//!
//! Each row belongs to a [class](super::classes), and a column moves its rows to the classes that also have the clues of their
//! tokens. Most tokens show only what any token of their kind shows, so those rows move together, as words of bits. Only the tokens
//! that may have what the query seeks are tested, and the filter's logic runs once for each class. The work therefore follows the
//! distinct tokens and the matching rows.
//!
//! Response times must reveal nothing of values that the caller may not read. A token is therefore tested only if the query covers
//! one of its rows, and a column is probed only if the caller may read all of it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use hashbrown::HashMap;
use scribe_proof::erasure::Keys;
use scribe_proof::filter::Field;
use scribe_proof::index::LeafIndex;
use scribe_proof::query::{ByteSet, Clues, Outcome, Query, RowShape, Token, TokenKind};

use super::cache::{CachedColumn, CachedTable, StatusRows};
use super::classes::{Class, Classes};
use super::grams::{BUCKETS, BucketSet};
use super::inverted::{InvertedColumn, KindRows, TimeGroup};
use super::parts::PARTS;
use super::plan::{ColumnTest, Plan};
use super::rows::{RowBits, RowSet};
use super::table::{ColumnOrigin, Mark, Status};

/// What a query asks of one table.
pub(crate) struct Question<'a> {
    pub(crate) keys: &'a Keys,
    pub(crate) query: &'a Query,
    /// Whether the caller may read the other keys, too.
    pub(crate) may_read_all: bool,
    /// The table's first leaf, and the leaves that the query covers.
    pub(crate) first_leaf: u64,
    pub(crate) leaves: Range<u64>,
    /// Rows that the days put outside the period, and the position of those that apply to a key.
    pub(crate) outside: &'a [RowBits],
    pub(crate) outside_of_key: &'a dyn Fn(&[u8]) -> Option<usize>,
    /// The entry that erases a put, if any.
    pub(crate) erased_by: &'a dyn Fn(&[u8], LeafIndex) -> Option<LeafIndex>,
    /// Whether the table may still hold values that are erased. Otherwise, only rows without a value can be.
    pub(crate) is_stale: bool,
    /// Whether the caller needs the entries of versions with an outcome.
    pub(crate) lists: &'a dyn Fn(Outcome) -> bool,
    pub(crate) wants_times: bool,
    /// See [`ColumnCounts::keys_with_metadata`](super::decision::ColumnCounts::keys_with_metadata).
    pub(crate) noted_metadata: Option<&'a str>,
}

/// A row whose value is erased.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ErasedRow {
    pub(crate) by: LeafIndex,
    /// The position of its description.
    pub(crate) stream: Option<usize>,
    pub(crate) ledger_ms: u64,
}

/// A column that holds the time of some `rows`.
pub(super) struct TimeColumn {
    pub(super) position: usize,
    pub(super) test: Rc<ColumnTest>,
    pub(super) groups: Arc<Vec<TimeGroup>>,
    pub(super) rows: RowBits,
}

/// A whole column whose token is the only value that some `rows` may have in the field `count_by`.
pub(super) struct GroupColumn {
    pub(super) column: Arc<InvertedColumn>,
    pub(super) rows: RowBits,
    /// Whether the column has no other rows, and none of them twice.
    pub(super) is_all: bool,
}

/// The rows of a table, classified for one query.
pub(crate) struct Evaluation<'a> {
    pub(super) question: &'a Question<'a>,
    pub(super) plan: &'a mut Plan,
    pub(super) table: &'a CachedTable<'a>,
    pub(super) classes: Classes,
    /// The rows under the query's keys, among any leaves.
    own: RowBits,
    /// Whether the table has keys that the caller may not read.
    has_hidden_keys: bool,
    /// The rows in the classes, for each position of a description and together.
    pub(super) by_stream: BTreeMap<Option<usize>, RowSet>,
    classified: RowBits,
    /// The other rows that the query covers. They must be read, unless they are erased.
    pub(super) unknown: RowBits,
    pub(super) erased: BTreeMap<u32, ErasedRow>,
    pub(super) keys: Option<Arc<InvertedColumn>>,
    pub(super) times: Vec<TimeColumn>,
    pub(super) groups: Vec<GroupColumn>,
    /// The rows with a value of the field `count_by`, and those of them that must be read to learn their values.
    pub(super) grouped: RowBits,
    pub(super) ungroupable: RowBits,
    pub(super) noted: Option<Arc<KindRows>>,
    /// The number of rows under the query's keys, among its leaves.
    pub(crate) own_rows: u64,
}

impl<'a> Evaluation<'a> {
    /// `None` if the file is damaged.
    pub(crate) fn new(
        table: &'a CachedTable<'a>,
        question: &'a Question<'a>,
        plan: &'a mut Plan,
    ) -> Option<Evaluation<'a>> {
        let (statuses, none) = (table.statuses()?, RowBits::none(table.rows()));
        let entries = &table.reader.directory.entries;
        let mut all = Evaluation {
            question,
            plan,
            table,
            classes: Classes::default(),
            own: none.clone(),
            has_hidden_keys: false,
            by_stream: BTreeMap::new(),
            classified: none.clone(),
            unknown: none.clone(),
            erased: BTreeMap::new(),
            keys: None,
            times: Vec::new(),
            groups: Vec::new(),
            grouped: none.clone(),
            ungroupable: none,
            noted: None,
            own_rows: 0,
        };
        if let Some(position) =
            entries.iter().position(|it| matches!(it.source(), ColumnOrigin::Key))
        {
            all.select_rows(table.column(position).inverted()?, &statuses)?;
        }
        if !all.by_stream.is_empty() {
            all.split_by_ledger_time(&statuses)?;
            all.apply_kinds(&statuses);
            (0..entries.len()).try_for_each(|position| all.apply_column(position))?;
        }
        Some(all)
    }

    /// The rows of these leaves.
    pub(super) fn rows_among(&self, leaves: &Range<u64>) -> RowBits {
        let row_of = |leaf: u64| (leaf - self.question.first_leaf) as usize;
        RowBits::of_range(self.table.rows(), row_of(leaves.start)..row_of(leaves.end))
    }

    /// Gives each row under the query's keys its first class.
    fn select_rows(&mut self, keys: Arc<InvertedColumn>, statuses: &StatusRows) -> Option<()> {
        let Question { query, outside, outside_of_key, .. } = *self.question;
        // By the description of a key, the position of its days, and whether its values must be read.
        let mut codes = BTreeMap::<_, Vec<u32>>::new();
        for (code, key) in keys.codes().map(|code| (code, keys.written(code))) {
            let is_asked = self.question.keys.has(key);
            self.has_hidden_keys |= !is_asked && !self.question.may_read_all;
            if is_asked && !query.ignores(key) {
                let place =
                    (query.streams.position_of(key), outside_of_key(key), query.needs_values(key));
                codes.entry(place).or_default().push(code);
            }
        }
        let covered = self.rows_among(&self.question.leaves);
        let mut may_be_erased = if self.question.is_stale {
            covered.clone()
        } else {
            statuses.with(Status::NoValue).clone()
        };
        may_be_erased.remove(statuses.with(Status::Delete));
        for ((stream, days, needs_values), codes) in codes {
            let mut rows = RowBits::none(self.table.rows());
            codes.iter().for_each(|code| keys.rows_of(*code).add_to(&mut rows));
            self.own.add(&rows);
            let mut rows = rows.and(&covered);
            self.own_rows += rows.count();
            let erased = self.find_erased(&keys, (stream, &codes), &rows.and(&may_be_erased))?;
            days.into_iter().for_each(|at| rows.remove(&outside[at]));
            rows.remove(&erased);
            self.unknown.add(&erased);
            let mut left = RowSet::of(&rows);
            let shapes = [
                (Status::Json, RowShape::Json),
                (Status::Opaque, RowShape::Opaque),
                (Status::Delete, RowShape::Delete),
            ];
            for (status, shape) in shapes.into_iter().filter(|_| !needs_values) {
                let own = left.split_off(statuses.with(status));
                if !own.is_empty() {
                    own.add_to(&mut self.classified);
                    self.by_stream.entry(stream).or_default().append(own.clone());
                    let ledger_ms = *statuses.ledger_ms.start();
                    self.classes
                        .insert(Class { stream, shape, ledger_ms, clues: Clues::default() }, own);
                }
            }
            left.add_to(&mut self.unknown);
        }
        self.keys = Some(keys);
        Some(())
    }

    /// Asks the erasure mask about these rows, which have keys with these codes and this description.
    fn find_erased(
        &mut self,
        keys: &InvertedColumn,
        (stream, codes): (Option<usize>, &[u32]),
        rows: &RowBits,
    ) -> Option<RowBits> {
        let (Question { first_leaf, erased_by, .. }, mut found) =
            (self.question, RowBits::none(self.table.rows()));
        if rows.is_empty() {
            return Some(found);
        }
        let ledger_ms = self.table.ledger_ms()?;
        for code in codes {
            keys.rows_of(*code).each(|row| {
                let index = LeafIndex::new(first_leaf + u64::from(row));
                if let Some(by) =
                    rows.contains(row).then(|| erased_by(keys.written(*code), index)).flatten()
                {
                    self.erased
                        .insert(row, ErasedRow { by, stream, ledger_ms: ledger_ms[row as usize] });
                    found.insert(row);
                }
            });
        }
        Some(found)
    }

    fn split_by_ledger_time(&mut self, statuses: &StatusRows) -> Option<()> {
        for edge_ms in self.plan.evaluator.edges_within(&statuses.ledger_ms) {
            let all = self.table.ledger_ms()?;
            let later = RowBits::of(
                all.len(),
                (0..).zip(&*all).filter(|it| *it.1 >= edge_ms).map(|it| it.0),
            );
            self.classes
                .split(&later, |class| Class { ledger_ms: class.ledger_ms.max(edge_ms), ..*class });
        }
        Some(())
    }

    /// The distinct tests of a column, each with the rows to which it applies.
    fn tests(
        &mut self,
        mut test_of: impl FnMut(&mut Plan, Option<usize>) -> Option<Rc<ColumnTest>>,
    ) -> Vec<(Rc<ColumnTest>, RowBits)> {
        let mut all = Vec::<(Rc<ColumnTest>, RowBits)>::new();
        for (stream, rows) in &self.by_stream {
            let Some(test) = test_of(self.plan, *stream) else { continue };
            if self.by_stream.len() == 1 {
                return vec![(test, self.classified.clone())];
            }
            let at =
                all.iter().position(|(known, _)| Rc::ptr_eq(known, &test)).unwrap_or_else(|| {
                    all.push((test, RowBits::none(self.table.rows())));
                    all.len() - 1
                });
            rows.add_to(&mut all[at].1);
        }
        all
    }

    /// `@kind` has no column, because the statuses contain it. Rows that are counted by it are read.
    fn apply_kinds(&mut self, statuses: &StatusRows) {
        for (test, mut rows) in self.tests(|plan, stream| plan.test_of_entry(stream, &Field::Kind))
        {
            let clues_of =
                |kind: &[u8]| self.plan.evaluator.clues_of(&test.reach, &Token::of_entry(kind));
            let (put, delete) = (clues_of(b"put"), clues_of(b"delete"));
            if self.plan.evaluator.is_counted_by(&put) || test.time_reader.is_some() {
                self.classes.add_clues(&rows, &Clues::UNDECIDABLE);
            }
            self.classes.add_clues(&rows.and(statuses.with(Status::Delete)), &delete);
            rows.remove(statuses.with(Status::Delete));
            self.classes.add_clues(&rows, &put);
        }
    }

    fn apply_column(&mut self, position: usize) -> Option<()> {
        let (entry, column) =
            (&self.table.reader.directory.entries[position], self.table.column(position));
        let noted = self.question.noted_metadata.map(str::as_bytes);
        if matches!(entry.source(), ColumnOrigin::Metadata(name) if Some(name) == noted) {
            self.noted = Some(column.kinds()?);
        }
        for (test, rows) in self.tests(|plan, stream| plan.test_of_column(stream, &entry.name)) {
            if test.by_kind.iter().any(|clues| *clues != Clues::default()) {
                self.apply_presence(&column, entry.is_thinned, &test, &rows)?;
            }
            if entry.is_thinned {
                self.test_marks(&column, &test, &rows)?;
                continue;
            }
            self.test_whole(&column, &test, &rows)?;
            if let Some(reader) = test.time_reader {
                let groups = column
                    .times(reader, |token| self.plan.evaluator.read_time(&test.reach, token))?;
                let time = TimeColumn { position, test, groups, rows };
                self.apply_times(&column, &time)?;
                self.times.push(time);
            }
        }
        Some(())
    }

    /// Adds what each of these rows shows by having a token in the column at all.
    fn apply_presence(
        &mut self,
        column: &CachedColumn<'_>,
        is_thinned: bool,
        test: &ColumnTest,
        rows: &RowBits,
    ) -> Option<()> {
        let (kinds, mut counted) = (column.kinds()?, RowBits::none(self.table.rows()));
        for (kind, own) in &kinds.by_kind {
            let (own, clues) = (own.and(rows), &test.by_kind[*kind as usize]);
            self.classes.add_clues(&own, clues);
            if self.plan.evaluator.is_counted_by(clues) {
                counted.add(&own);
            }
        }
        if counted.is_empty() {
            return Some(());
        }
        self.ungroupable.add(&counted.and(&self.grouped));
        self.ungroupable.add(&counted.and(if is_thinned { &counted } else { &kinds.repeated }));
        self.grouped.add(&counted);
        if !is_thinned {
            let is_all = kinds.repeated.is_empty()
                && kinds.by_kind.iter().all(|(_, own)| counted.has_all(own));
            self.groups.push(GroupColumn { column: column.inverted()?, rows: counted, is_all });
        }
        Some(())
    }

    fn may_probe(&self, column: &CachedColumn<'_>) -> Option<bool> {
        let is_own = |(_, rows): &(TokenKind, RowBits)| self.own.has_all(rows);
        Some(!self.has_hidden_keys || column.kinds()?.by_kind.iter().all(is_own))
    }

    /// Decodes as little of a whole column as may have something that is sought, and tests that.
    fn test_whole(
        &mut self,
        column: &CachedColumn<'_>,
        test: &ColumnTest,
        rows: &RowBits,
    ) -> Option<()> {
        let (sought, bytes) = (&test.sought, &column.entry().bytes);
        let seeks_only_texts = !sought.has_number && !sought.has_comparison;
        if seeks_only_texts && !test.may_find_text(&|text| bytes.has_all(text)) {
            return Some(());
        }
        if seeks_only_texts && !column.is_inverted() {
            // Each part costs a pass over all rows, so many parts cost more than the whole.
            if column.entry().is_split()
                && test.parts.len() <= PARTS / 4
                && !test.may_find_pattern(&|text| bytes.has_all(text))
            {
                for number in &test.parts {
                    self.test_tokens(&*column.inverted_part(*number)?, bytes, test, rows);
                }
                return Some(());
            }
            if self.may_probe(column)? {
                let probe = column.probe()?;
                if !test.may_find_text(&|text| probe.buckets_with(text) != 0) {
                    return Some(());
                }
            }
        }
        self.test_tokens(&*column.inverted()?, bytes, test, rows);
        Some(())
    }

    /// Tests the tokens that may have something that is sought. They have only these `bytes`.
    fn test_tokens(
        &mut self,
        column: &InvertedColumn,
        bytes: &ByteSet,
        test: &ColumnTest,
        rows: &RowBits,
    ) {
        let sought = &test.sought;
        let has_literal = test.may_find_literal(&|text| bytes.has_all(text));
        let patterns =
            sought.patterns.iter().filter(|parts| parts.iter().all(|part| bytes.has_all(part)));
        let texts =
            Vec::from_iter(patterns.filter_map(|parts| parts.iter().max_by_key(|part| part.len())));
        let count = column.codes().len();
        let tests_all = sought.has_comparison || texts.iter().any(|text| text.is_empty());
        let mut codes = RowBits::of_range(count, 0..if tests_all { count } else { 0 });
        if !tests_all && !texts.is_empty() {
            column.add_codes_with(texts.iter().map(|text| &text[..]), &mut codes);
        }
        if !tests_all && (has_literal || sought.has_number) {
            for (code, mark) in (0..).zip(column.marks()) {
                if has_literal && test.may_be_literal(mark)
                    || sought.has_number && mark.kind == TokenKind::Bare
                {
                    codes.insert(code);
                }
            }
        }
        let mut by_clues = HashMap::<Clues, Vec<u32>, ahash::RandomState>::default();
        for code in codes.iter().filter(|code| column.rows_of(*code).has_any_in(rows)) {
            let token = column.token(code);
            let clues = self.plan.evaluator.clues_of(&test.reach, &token);
            if clues != test.by_kind[token.kind as usize] {
                by_clues.entry(clues).or_default().push(code);
            }
        }
        for (clues, codes) in by_clues {
            let mut own = RowBits::none(self.table.rows());
            codes.iter().for_each(|code| column.rows_of(*code).add_to(&mut own));
            self.classes.add_clues(&own.and(rows), &clues);
        }
    }

    /// Adds what the tokens of a thinned column may show. The rows for which that matters are read.
    fn test_marks(
        &mut self,
        column: &CachedColumn<'_>,
        test: &ColumnTest,
        rows: &RowBits,
    ) -> Option<()> {
        let (sought, bytes) = (&test.sought, &column.entry().bytes);
        let has_literal = test.may_find_literal(&|text| bytes.has_all(text));
        let has_pattern = test.may_find_pattern(&|text| bytes.has_all(text));
        let probe =
            if has_pattern && self.may_probe(column)? { Some(column.probe()?) } else { None };
        let buckets_with = |text: &[u8]| match bytes.has_all(text) {
            true => probe.as_ref().map_or(BucketSet::MAX, |it| it.buckets_with(text)),
            false => 0,
        };
        let has_any = sought.has_number || sought.has_comparison || test.time_reader.is_some();
        if !has_literal && !has_any && !test.may_find_pattern(&|text| buckets_with(text) != 0) {
            return Some(());
        }
        // The buckets in which a pattern is possible, although it is not in all.
        let some_buckets = (sought.patterns.iter())
            .map(|parts| parts.iter().fold(BucketSet::MAX, |left, part| left & buckets_with(part)))
            .filter(|buckets| *buckets != BucketSet::MAX)
            .fold(0, |all, buckets| all | buckets);
        let length = self.table.rows();
        let (mut literals, mut in_buckets) = (RowBits::none(length), RowBits::none(length));
        if has_literal {
            column.inverted()?.add_rows_with(|mark| test.may_be_literal(mark), &mut literals);
        }
        if some_buckets != 0 {
            let is_inside = |mark: &Mark| some_buckets >> (mark.hash % BUCKETS) & 1 == 1;
            column.inverted()?.add_rows_with(is_inside, &mut in_buckets);
        }
        let in_all = |text: &[u8]| buckets_with(text) == BucketSet::MAX;
        let in_any = |text: &[u8]| buckets_with(text) != 0;
        for (kind, own) in &column.kinds()?.by_kind {
            let own = own.and(rows);
            let clues = |may_have: &dyn Fn(&[u8]) -> bool, may_be_literal| {
                self.plan.evaluator.clues_of_thinned(&test.reach, *kind, may_have, may_be_literal)
            };
            self.classes.add_clues(&own, &clues(&in_all, false));
            self.classes.add_clues(&own.and(&in_buckets), &clues(&in_any, false));
            self.classes.add_clues(&own.and(&literals), &clues(&in_all, true));
        }
        Some(())
    }

    /// Adds what the times of a whole column show. Only a group that an edge of the period divides has its tokens read.
    fn apply_times(&mut self, column: &CachedColumn<'_>, time: &TimeColumn) -> Option<()> {
        let (evaluator, reach, length) =
            (&self.plan.evaluator, &time.test.reach, self.table.rows());
        let mut by_clues = Vec::<(Clues, RowBits)>::new();
        let mut divided = RowBits::none(length);
        for group in time.groups.iter() {
            if group.sample.is_some() && !group.is_ahead {
                group.rows.add_to(rows_with(&mut by_clues, Clues::PAST_TIME, length));
            }
            match group.extents.iter().all(|extent| evaluator.edges_within(extent).next().is_none())
            {
                true => group.rows.add_to(rows_with(
                    &mut by_clues,
                    evaluator.clues_of_time(reach, group.sample),
                    length,
                )),
                false => group.rows.add_to(&mut divided),
            }
        }
        let divided = divided.and(&time.rows);
        if !divided.is_empty() {
            let column = column.inverted()?;
            for code in column.codes().filter(|code| column.rows_of(*code).has_any_in(&divided)) {
                let token = column.token(code);
                if token.kind != TokenKind::Nothing {
                    let clues = evaluator.clues_of_time(reach, evaluator.read_time(reach, &token));
                    column.rows_of(code).add_to(rows_with(&mut by_clues, clues, length));
                }
            }
        }
        by_clues
            .iter()
            .for_each(|(clues, rows)| self.classes.add_clues(&rows.and(&time.rows), clues));
        Some(())
    }
}

/// The set for these clues, among the few that times can have.
fn rows_with(all: &mut Vec<(Clues, RowBits)>, clues: Clues, length: usize) -> &mut RowBits {
    let at = all.iter().position(|(known, _)| *known == clues).unwrap_or_else(|| {
        all.push((clues, RowBits::none(length)));
        all.len() - 1
    });
    &mut all[at].1
}
