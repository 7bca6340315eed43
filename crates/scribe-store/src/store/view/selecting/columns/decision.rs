//! Decides each class of an evaluation, and counts the rows that the caller need not read.

use std::collections::BTreeMap;
use std::ops::Range;

use scribe_proof::index::LeafIndex;
use scribe_proof::query::{EvaluatedVersion, Outcome, Tally};

use super::classes::Class;
use super::evaluate::{ErasedRow, Evaluation, GroupColumn};
use super::rows::{RowBits, RowSet};
use crate::limits::groups_fill_page;

/// A version that the columns have not counted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UncountedVersion {
    pub(crate) index: LeafIndex,
    pub(crate) erased: Option<ErasedRow>,
    /// Set if it is uncounted only because the caller lists it, or needs its values of the field `count_by`.
    pub(crate) outcome: Option<Outcome>,
}

/// What the columns have counted without reading a version.
#[derive(Debug, Default)]
pub struct ColumnCounts {
    /// The counts.
    pub tally: Tally,
    /// With `count_by`: the results by their value, and the number of those without one.
    pub groups: Vec<(String, u64)>,
    /// See `groups`.
    pub without_group: u64,
    /// If the caller wants them: the time of each result that has one.
    pub result_times: Vec<u64>,
    /// In a described query: each key with a version that is undecided or lacks a role, and that verdict.
    pub gaps: Vec<(Vec<u8>, EvaluatedVersion)>,
    /// The keys of versions that have the metadata that the caller has named.
    pub keys_with_metadata: Vec<Vec<u8>>,
}

/// The rows of a table, divided by who counts them.
pub(crate) struct Decision<'a> {
    evaluation: Evaluation<'a>,
    /// The rows that the caller must visit itself, and those of them whose outcome is known.
    uncounted: RowBits,
    by_outcome: Vec<(Outcome, RowBits)>,
    /// The other rows.
    counted: Vec<(Class, EvaluatedVersion, RowSet)>,
    /// If the caller wants them: the counted results that have a time, each with that time.
    result_times: Vec<(u32, u64)>,
}

impl<'a> Evaluation<'a> {
    /// `None` if the file is damaged. Nothing is read from it afterwards.
    pub(crate) fn decide(mut self) -> Option<Decision<'a>> {
        let (length, mut uncounted) = (self.table.rows(), std::mem::take(&mut self.unknown));
        let (mut by_outcome, mut counted) = (Vec::<(Outcome, RowBits)>::new(), Vec::new());
        for (class, mut rows) in
            std::mem::take(&mut self.classes.all).into_iter().filter(|it| !it.1.is_empty())
        {
            let Some(evaluated) = self.conclude(&class, 0) else {
                rows.add_to(&mut uncounted);
                continue;
            };
            let outcome = evaluated.outcome;
            let read = match (self.question.lists)(outcome) {
                true => std::mem::take(&mut rows),
                false if outcome == Outcome::Result => rows.split_off(&self.ungroupable),
                false => RowSet::default(),
            };
            if !read.is_empty() {
                let at = by_outcome.iter().position(|(known, _)| *known == outcome).unwrap_or_else(
                    || {
                        by_outcome.push((outcome, RowBits::none(length)));
                        by_outcome.len() - 1
                    },
                );
                read.add_to(&mut by_outcome[at].1);
                read.add_to(&mut uncounted);
            }
            counted.push((class, evaluated, rows));
        }
        let mut decision =
            Decision { evaluation: self, uncounted, by_outcome, counted, result_times: Vec::new() };
        if decision.evaluation.question.wants_times {
            decision.result_times = decision.read_result_times()?;
        }
        Some(decision)
    }

    fn conclude(&mut self, class: &Class, count: u64) -> Option<EvaluatedVersion> {
        self.plan.evaluator.conclude(
            class.stream,
            class.shape,
            &class.clues,
            class.ledger_ms,
            count,
        )
    }
}

impl Decision<'_> {
    /// The versions that the caller must visit itself, ascending.
    pub(crate) fn uncounted(&self) -> impl DoubleEndedIterator<Item = UncountedVersion> {
        self.uncounted.iter().map(|row| UncountedVersion {
            index: LeafIndex::new(self.evaluation.question.first_leaf + u64::from(row)),
            erased: self.evaluation.erased.get(&row).copied(),
            outcome: self.by_outcome.iter().find(|(_, rows)| rows.contains(row)).map(|it| it.0),
        })
    }

    /// Cuts these leaves after the result with which the counted values of `count_by` fill a page, and drops the versions to
    /// visit beyond it. A table can have several pages of values. The page may already have some, so it can reach twice
    /// its limit.
    pub(crate) fn cut_at_full_page(
        &mut self,
        leaves: Range<u64>,
        newest_first: bool,
    ) -> Range<u64> {
        let Evaluation { question, groups, .. } = &self.evaluation;
        // Unlike the bytes of the tokens, these upper bounds need no pass over the dictionaries.
        let codes = groups.iter().map(|it| it.column.codes().len()).sum();
        if !groups_fill_page(codes, groups.iter().map(|it| it.column.byte_length()).sum()) {
            return leaves;
        }
        let results = self.rows_where(|_, it| it.outcome == Outcome::Result);
        // Turns a row into its position in the order of the page, and back.
        let turned = |row: u32| if newest_first { !row } else { row };
        // For each value: the position of its first result, and its length.
        let mut values = Vec::new();
        for GroupColumn { column, rows, .. } in groups {
            let rows = rows.and(&results);
            for code in if rows.is_empty() { 0..0 } else { column.codes() } {
                let mut first = None::<u32>;
                column.rows_of(code).each(|row| {
                    if rows.contains(row) && first.is_none_or(|first| turned(row) < first) {
                        first = Some(turned(row));
                    }
                });
                values.extend(first.map(|first| (first, column.written(code).len())));
            }
        }
        values.sort_unstable();
        let mut bytes = 0;
        let filling = (1..).zip(values).find_map(|(count, (position, length))| {
            bytes += length;
            groups_fill_page(count, bytes).then_some(position)
        });
        let part = match filling.map(|position| question.first_leaf + u64::from(turned(position))) {
            None => return leaves,
            Some(last) if newest_first => last..leaves.end,
            Some(last) => leaves.start..last + 1,
        };
        self.uncounted = self.uncounted.and(&self.evaluation.rows_among(&part));
        part
    }

    /// The counted rows of some classes.
    fn rows_where(&self, is_wanted: impl Fn(&Class, &EvaluatedVersion) -> bool) -> RowBits {
        let mut all = RowBits::none(self.evaluation.table.rows());
        self.counted
            .iter()
            .filter(|it| is_wanted(&it.0, &it.1))
            .for_each(|it| it.2.add_to(&mut all));
        all
    }

    fn read_result_times(&self) -> Option<Vec<(u32, u64)>> {
        let Evaluation { question, plan, table, times, .. } = &self.evaluation;
        let results =
            self.rows_where(|_, it| it.outcome == Outcome::Result && it.event_ms.is_some());
        if results.is_empty() {
            return Some(Vec::new());
        } else if question.query.time.is_none() {
            let ledger_ms = table.ledger_ms()?;
            return Some(results.iter().map(|row| (row, ledger_ms[row as usize])).collect());
        }
        let mut earliest = vec![u64::MAX; table.rows()];
        for time in times {
            let (column, rows) = (table.column(time.position).inverted()?, results.and(&time.rows));
            for code in column.codes().filter(|code| column.rows_of(*code).has_any_in(&rows)) {
                let Some(read) = plan.evaluator.read_time(&time.test.reach, &column.token(code))
                else {
                    continue;
                };
                column.rows_of(code).each(|row| {
                    if rows.contains(row) {
                        earliest[row as usize] = read.shown_ms.min(earliest[row as usize]);
                    }
                });
            }
        }
        Some(results.iter().map(|row| (row, earliest[row as usize])).collect())
    }

    /// Counts the rows among these leaves that the caller need not visit.
    pub(crate) fn count(mut self, leaves: Range<u64>) -> ColumnCounts {
        let (passed, mut all) = (self.evaluation.rows_among(&leaves), ColumnCounts::default());
        for (class, _, rows) in &self.counted {
            self.evaluation.conclude(class, rows.count_in(&passed));
        }
        self.fill_calendars(&passed);
        all.tally = self.evaluation.plan.evaluator.take_tally();
        all.result_times =
            self.result_times.iter().filter(|it| passed.contains(it.0)).map(|it| it.1).collect();
        let Evaluation { question, groups, grouped, noted, .. } = &self.evaluation;
        if question.query.count_by.is_some() {
            let results = self.rows_where(|_, it| it.outcome == Outcome::Result).and(&passed);
            all.without_group = results.count() - results.count_in(grouped);
            groups.iter().for_each(|group| count_groups(group, &results, &mut all.groups));
        }
        let is_gap = |it: &EvaluatedVersion| {
            it.lacking.is_some() || matches!(it.outcome, Outcome::Undecided(_))
        };
        let mut gaps = Vec::<EvaluatedVersion>::new();
        for (_, gap, _) in
            self.counted.iter().filter(|it| question.query.is_described() && is_gap(&it.1))
        {
            let is_same = |other: &EvaluatedVersion| {
                (other.outcome, other.lacking) == (gap.outcome, gap.lacking)
            };
            if !gaps.iter().any(is_same) {
                let rows = self.rows_where(|_, it| is_same(it)).and(&passed);
                all.gaps.extend(self.keys_of(&rows).into_iter().map(|key| (key, *gap)));
                gaps.push(*gap);
            }
        }
        for (_, rows) in noted.iter().flat_map(|kinds| &kinds.by_kind) {
            all.keys_with_metadata
                .extend(self.keys_of(&self.rows_where(|_, _| true).and(&passed).and(rows)));
        }
        all
    }

    fn keys_of(&self, rows: &RowBits) -> Vec<Vec<u8>> {
        let Some(keys) = self.evaluation.keys.as_ref().filter(|_| !rows.is_empty()) else {
            return Vec::new();
        };
        let codes = keys.codes().filter(|code| keys.rows_of(*code).has_any_in(rows));
        codes.map(|code| keys.written(code).to_vec()).collect()
    }

    /// A row belongs to the day of its earliest time, so the groups take their rows in the order of their days.
    fn fill_calendars(&mut self, passed: &RowBits) {
        let mut by_stream = BTreeMap::<usize, Vec<&RowSet>>::new();
        for (class, _, rows) in self.counted.iter().filter(|it| it.1.is_covered) {
            class
                .stream
                .into_iter()
                .for_each(|stream| by_stream.entry(stream).or_default().push(rows));
        }
        let Evaluation { plan, times, table, .. } = &mut self.evaluation;
        for (stream, sets) in by_stream {
            let mut left = RowBits::none(table.rows());
            sets.iter().for_each(|rows| rows.add_to(&mut left));
            let mut left = left.and(passed);
            let own = times
                .iter()
                .filter(|time| time.rows.count_in(&left) > 0)
                .flat_map(|time| time.groups.iter());
            let mut groups =
                Vec::from_iter(own.filter_map(|group| Some((group.sample?.shown_ms, &group.rows))));
            groups.sort_by_key(|(ms, _)| *ms);
            for (ms, _) in groups.into_iter().filter(|(_, rows)| rows.remove_from(&mut left)) {
                plan.evaluator.add_time(stream, ms);
            }
        }
    }
}

fn count_groups(
    GroupColumn { column, rows, is_all }: &GroupColumn,
    results: &RowBits,
    counts: &mut Vec<(String, u64)>,
) {
    let (counts_all, rows) = (*is_all && results.has_all(rows), rows.and(results));
    for code in if rows.is_empty() { 0..0 } else { column.codes() } {
        let count = if counts_all {
            column.rows_of(code).count()
        } else {
            column.rows_of(code).count_in(&rows)
        };
        if count > 0 {
            counts.push((String::from_utf8_lossy(&column.token(code).text).into_owned(), count));
        }
    }
}
