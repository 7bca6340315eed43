//! Applies a query to the columns of one segment.
//!
//! Each row belongs to a *class*: the rows with the same stream, shape and [`Clues`]. A column moves each of its rows to the class
//! that also has the clues of the row's token. Few classes arise, so the filter's logic runs a few times, not once for each row.
//! Only the tokens of rows that the query covers are tested, so response times reveal nothing of other keys' values.

use std::ops::Range;

use hashbrown::HashMap;
use scribe_proof::erasure::Keys;
use scribe_proof::filter::{DAY_MS, Field};
use scribe_proof::index::LeafIndex;
use scribe_proof::query::{Clues, ColumnEvaluator, Reach, RowShape, RowTimes, Token, TokenKind};
use scribe_proof::query::{EvaluatedVersion, Outcome, Query, Tally};

use super::format::{ColumnEntry, ColumnReader};
use super::table::{Column, ColumnOrigin, Dictionary, Mark, Status, UNKNOWN_HASH, Values};

/// The classes of rows that the query does not cover, that are erased, and that must be read. No column changes them.
const SKIPPED: u32 = 0;
const ERASED: u32 = 1;
const UNKNOWN: u32 = 2;
const FIRST_CLASS: u32 = 3;
/// The position among the verdicts that belongs to the class [`SKIPPED`], and so never has one.
const NOT_COUNTED: u32 = 0;
/// Stand for no time, for no value of the field `count_by`, and for several values or one that is not known.
const NO_TIME: u64 = u64::MAX;
const NO_GROUP: u32 = u32::MAX;
const UNKNOWN_GROUP: u32 = u32::MAX - 1;

/// What a query asks of one segment.
pub(crate) struct Question<'a> {
    pub(crate) keys: &'a Keys,
    pub(crate) query: &'a Query,
    /// The segment's first leaf, and the leaves that the query covers.
    pub(crate) first_leaf: u64,
    pub(crate) leaves: Range<u64>,
    /// Whether the days put this version outside the period. It gets a number from `days_of_key`.
    pub(crate) days_of_key: &'a dyn Fn(&[u8]) -> Option<usize>,
    pub(crate) is_outside: &'a dyn Fn(usize, u64) -> bool,
    /// The entry that erases a put, if any.
    pub(crate) erased_by: &'a dyn Fn(&[u8], LeafIndex) -> Option<LeafIndex>,
    /// Whether the file may still hold values that are erased. Otherwise, only rows without a value can be.
    pub(crate) is_stale: bool,
    /// Whether the caller needs the entries of versions with an outcome.
    pub(crate) lists: &'a dyn Fn(Outcome) -> bool,
    pub(crate) wants_times: bool,
    /// See [`ColumnCounts::keys_with_metadata`].
    pub(crate) noted_metadata: Option<&'a str>,
}

/// A version that the columns have not counted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UncountedVersion {
    pub(crate) index: LeafIndex,
    pub(crate) erased_by: Option<LeafIndex>,
    /// The position of its description, if it is erased.
    pub(crate) stream: Option<usize>,
    pub(crate) ledger_ms: u64,
    /// Set if it is uncounted only because the caller lists it.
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

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Class {
    stream: Option<usize>,
    shape: RowShape,
    clues: Clues,
}

/// Numbers distinct values from 0.
struct Interner<T> {
    all: Vec<T>,
    numbers: HashMap<T, u32, ahash::RandomState>,
    /// Neighbours mostly repeat a value, and comparing is cheaper than hashing.
    last: u32,
}

impl<T: Copy + Eq + std::hash::Hash> Interner<T> {
    fn new() -> Self {
        Interner { all: Vec::new(), numbers: HashMap::default(), last: 0 }
    }

    fn number(&mut self, value: T) -> u32 {
        if self.all.get(self.last as usize) != Some(&value) {
            self.last = *self.numbers.entry(value).or_insert_with(|| {
                self.all.push(value);
                self.all.len() as u32 - 1
            });
        }
        self.last
    }
}

struct Classes {
    classes: Interner<Class>,
    clues: Interner<Clues>,
    /// The class that a class becomes with some clues. It is a small cache, which may forget.
    moves: Vec<(u32, u32, u32)>,
}

impl Classes {
    const MOVES: usize = 1_024;

    fn new() -> Classes {
        Classes {
            classes: Interner::new(),
            clues: Interner::new(),
            moves: vec![(SKIPPED, 0, 0); Self::MOVES],
        }
    }

    fn number(&mut self, class: Class) -> u32 {
        FIRST_CLASS + self.classes.number(class)
    }

    fn get(&self, class: u32) -> &Class {
        &self.classes.all[(class - FIRST_CLASS) as usize]
    }

    #[inline]
    fn with(&mut self, class: u32, clues: u32) -> u32 {
        let slot = (class as usize * 37 + clues as usize) % Self::MOVES;
        match self.moves[slot] {
            (from, by, to) if (from, by) == (class, clues) => to,
            _ => self.find_move(slot, class, clues),
        }
    }

    #[cold]
    fn find_move(&mut self, slot: usize, class: u32, clues: u32) -> u32 {
        let before = *self.get(class);
        let to = self
            .number(Class { clues: before.clues.with(&self.clues.all[clues as usize]), ..before });
        self.moves[slot] = (class, clues, to);
        to
    }
}

/// The hashes of the strings that a thinned column is compared with, ascending.
struct SoughtHashes {
    whole: Vec<u16>,
    last_parts: Vec<u16>,
}

impl SoughtHashes {
    /// Takes each string with whether it also matches as a last part.
    fn of(literals: Vec<(&[u8], bool)>) -> SoughtHashes {
        let (mut whole, mut last_parts) = (vec![UNKNOWN_HASH], Vec::new());
        for (text, is_name) in literals {
            let Mark { hash, last_part_hash, .. } = Mark::new(TokenKind::String, text);
            whole.push(hash);
            last_parts.extend(is_name.then_some(if last_part_hash == 0 {
                hash
            } else {
                last_part_hash
            }));
        }
        whole.sort_unstable();
        last_parts.sort_unstable();
        SoughtHashes { whole, last_parts }
    }

    #[inline]
    fn has(&self, mark: Mark) -> bool {
        self.whole.binary_search(&mark.hash).is_ok()
            || self.last_parts.binary_search(&mark.last_part_hash).is_ok()
    }
}

/// What one entry of a dictionary has shown.
#[derive(Clone, Copy)]
struct TokenResult {
    /// The position of the reach that it was tested for.
    reach: u32,
    clues: u32,
    event_ms: u64,
    group: u32,
}

/// How the rows of one class and one time class are counted.
#[derive(Clone, Copy)]
struct ClassOutcome {
    /// Those of any such row.
    times: RowTimes,
    /// `None` if they must be read.
    evaluated: Option<EvaluatedVersion>,
    is_counted: bool,
}

/// The rows of a segment, classified for one query. The vectors have an entry for each row, unless the query does not need them.
pub(crate) struct Evaluation<'a> {
    question: &'a Question<'a>,
    evaluator: &'a mut ColumnEvaluator,
    rows: Range<usize>,
    classes: Classes,
    class_of: Vec<u32>,
    /// The distinct descriptions of the covered rows, and a position among them for each row.
    streams: Interner<Option<usize>>,
    stream_of: Vec<u16>,
    keys: Dictionary,
    key_of: Vec<u32>,
    times: SegmentTimes,
    groups: Vec<String>,
    group_of: Vec<u32>,
    noted_rows: Vec<u32>,
    /// The number of rows under the query's keys.
    pub(crate) own_rows: u64,
}

/// The times of each row.
struct SegmentTimes {
    ledger_ms: Vec<u64>,
    /// Empty if the query has no time field.
    event_ms: Vec<u64>,
}

impl SegmentTimes {
    #[inline]
    fn of(&self, row: usize) -> RowTimes {
        RowTimes {
            ledger_ms: self.ledger_ms[row],
            event_ms: self.event_ms.get(row).copied().filter(|ms| *ms != NO_TIME),
        }
    }
}

/// The rows of a segment, divided by who counts them.
pub(crate) struct Decision<'a> {
    /// The versions that the caller must visit itself, ascending.
    pub(crate) uncounted: Vec<UncountedVersion>,
    pub(crate) countable: CountableRows<'a>,
}

/// The rows that the columns can count, each with its verdict. The other fields are those of [`Evaluation`].
pub(crate) struct CountableRows<'a> {
    /// By class and time class.
    class_outcomes: Vec<Option<ClassOutcome>>,
    /// For each row, a position in `class_outcomes`, or [`NOT_COUNTED`].
    class_outcome_of: Vec<u32>,
    question: &'a Question<'a>,
    evaluator: &'a mut ColumnEvaluator,
    classes: Classes,
    keys: Dictionary,
    key_of: Vec<u32>,
    times: SegmentTimes,
    groups: Vec<String>,
    group_of: Vec<u32>,
    noted_rows: Vec<u32>,
}

impl<'a> Evaluation<'a> {
    /// `None` if the file is damaged.
    pub(crate) fn new(
        file: &ColumnReader<'_>,
        question: &'a Question<'a>,
        evaluator: &'a mut ColumnEvaluator,
    ) -> Option<Evaluation<'a>> {
        let statuses = file.statuses()?;
        let (query, length) = (question.query, statuses.len());
        let row_of = |leaf: u64| (leaf - question.first_leaf) as usize;
        let mut all = Evaluation {
            question,
            evaluator,
            rows: row_of(question.leaves.start)..row_of(question.leaves.end),
            classes: Classes::new(),
            class_of: vec![SKIPPED; length],
            streams: Interner::new(),
            stream_of: vec![0; length],
            keys: Dictionary::default(),
            key_of: vec![0; length],
            times: SegmentTimes {
                ledger_ms: Vec::new(),
                event_ms: if query.time.is_some() { vec![NO_TIME; length] } else { Vec::new() },
            },
            groups: Vec::new(),
            group_of: if query.count_by.is_some() { vec![NO_GROUP; length] } else { Vec::new() },
            noted_rows: Vec::new(),
            own_rows: 0,
        };
        if let Some(entry) =
            file.entries.iter().find(|entry| matches!(entry.source(), ColumnOrigin::Key))
        {
            all.select_rows(file.column(entry)?, &statuses)?;
        }
        if all.own_rows > 0 {
            all.times.ledger_ms = file.ledger_ms()?;
            all.apply_kinds(&statuses);
            file.entries.iter().try_for_each(|entry| all.apply_entry(file, entry))?;
        }
        Some(all)
    }

    /// Gives each row under the query's keys its first class.
    fn select_rows(&mut self, keys: Column, statuses: &[Status]) -> Option<()> {
        let Values::Whole { dictionary, codes } = keys.values else { return None };
        let Question { query, first_leaf, erased_by, is_stale, is_outside, .. } = *self.question;
        // For each key of the query: its description, the number of its days, and whether its values must be read.
        let by_code = Vec::from_iter(dictionary.iter().map(|key| {
            (self.question.keys.has(key) && !query.ignores(key)).then(|| {
                (
                    query.streams.position_of(key),
                    (self.question.days_of_key)(key),
                    query.needs_values(key),
                )
            })
        }));
        // By the position of a stream, plus one: its number, and its first class for each status.
        let mut first_classes = vec![None; query.streams.len() + 1];
        for (row, code) in keys.rows.iter().map(|row| *row as usize).zip(codes) {
            let Some((stream, days, needs_value)) =
                by_code[code as usize].filter(|_| self.rows.contains(&row))
            else {
                continue;
            };
            let (index, status) = (first_leaf + row as u64, statuses[row]);
            self.own_rows += 1;
            self.key_of[row] = code;
            let may_be_erased = status == Status::NoValue || is_stale && status != Status::Delete;
            if may_be_erased && erased_by(dictionary.get(code), LeafIndex::new(index)).is_some() {
                self.class_of[row] = ERASED;
            } else if needs_value {
                self.class_of[row] = UNKNOWN;
            } else if days.is_none_or(|days| !is_outside(days, index)) {
                let (number, by_status) = first_classes[stream.map_or(0, |at| at + 1)]
                    .get_or_insert_with(|| {
                        let mut class = |shape| {
                            self.classes.number(Class { stream, shape, clues: Clues::default() })
                        };
                        let by_status = Status::ALL.map(|status| match status {
                            Status::Json => class(RowShape::Json),
                            Status::Opaque => class(RowShape::Opaque),
                            Status::Delete => class(RowShape::Delete),
                            _ => UNKNOWN,
                        });
                        (self.streams.number(stream) as u16, by_status)
                    });
                (self.stream_of[row], self.class_of[row]) = (*number, by_status[status as usize]);
            }
        }
        self.keys = dictionary;
        Some(())
    }

    /// The distinct reaches of a column, and a position among them for each stream. `None` if the query wants nothing of it.
    fn reaches(
        &mut self,
        mut reach_of: impl FnMut(&mut ColumnEvaluator, Option<usize>) -> Option<Reach>,
    ) -> Option<(Vec<Reach>, Vec<Option<u32>>)> {
        let mut distinct = Vec::new();
        let by_stream = Vec::from_iter(self.streams.all.iter().map(|stream| {
            let reach = reach_of(self.evaluator, *stream)?;
            if distinct.last() != Some(&reach) {
                distinct.push(reach);
            }
            Some(distinct.len() as u32 - 1)
        }));
        (!distinct.is_empty()).then_some((distinct, by_stream))
    }

    /// `@kind` has no column, because the statuses contain it.
    fn apply_kinds(&mut self, statuses: &[Status]) {
        let Some(reaches) =
            self.reaches(|evaluator, stream| evaluator.reach_of_entry(stream, &Field::Kind))
        else {
            return;
        };
        let mut dictionary = Dictionary::default();
        let (put, delete) = (dictionary.push(b"put"), dictionary.push(b"delete"));
        let codes = statuses
            .iter()
            .map(|status| if *status == Status::Delete { delete } else { put })
            .collect();
        let rows = (0..statuses.len() as u32).collect();
        self.apply(
            &Column { name: b"m".into(), rows, values: Values::Whole { dictionary, codes } },
            reaches,
        );
    }

    fn apply_entry(&mut self, file: &ColumnReader<'_>, entry: &ColumnEntry) -> Option<()> {
        let reaches = match entry.source() {
            ColumnOrigin::Value(name) => {
                self.reaches(|evaluator, stream| evaluator.reach_of_value(stream, name))
            }
            source => {
                let field = source.field()?;
                if matches!(&field, Field::Metadata(name) if Some(&name[..]) == self.question.noted_metadata)
                {
                    self.noted_rows = file.column(entry)?.rows;
                }
                self.reaches(|evaluator, stream| evaluator.reach_of_entry(stream, &field))
            }
        };
        if let Some(reaches) = reaches {
            self.apply(&file.column(entry)?, reaches);
        }
        Some(())
    }

    /// Adds the clues of a column's tokens to their rows.
    fn apply(&mut self, column: &Column, (reaches, by_stream): (Vec<Reach>, Vec<Option<u32>>)) {
        let untested =
            TokenResult { reach: u32::MAX, clues: 0, event_ms: NO_TIME, group: NO_GROUP };
        match &column.values {
            Values::Whole { dictionary, codes } => {
                let read = column.source().token_reader();
                self.move_rows(
                    &column.rows,
                    &by_stream,
                    vec![untested; dictionary.len()],
                    |at, _| codes[at] as usize,
                    |all, code, reach| {
                        all.test(
                            &reaches[reach as usize],
                            reach,
                            &read(dictionary.get(code as u32)),
                        )
                    },
                );
            }
            Values::Thinned { bytes, marks } => {
                let sought = Vec::from_iter(
                    reaches.iter().map(|it| SoughtHashes::of(self.evaluator.literals(it))),
                );
                // A mark shows only its kind, and whether its hash is among those that are sought.
                let code_of = |at: usize, reach: u32| {
                    2 * marks[at].kind as usize + usize::from(sought[reach as usize].has(marks[at]))
                };
                self.move_rows(
                    &column.rows,
                    &by_stream,
                    vec![untested; 2 * TokenKind::ALL.len()],
                    code_of,
                    |all, code, reach| {
                        let clues = all.evaluator.clues_of_thinned(
                            &reaches[reach as usize],
                            TokenKind::ALL[code / 2],
                            bytes,
                            code % 2 == 1,
                        );
                        let group = if all.evaluator.is_counted_by(&clues) {
                            UNKNOWN_GROUP
                        } else {
                            NO_GROUP
                        };
                        TokenResult {
                            reach,
                            clues: all.classes.clues.number(clues),
                            event_ms: NO_TIME,
                            group,
                        }
                    },
                );
            }
        }
    }

    fn test(&mut self, reach: &Reach, number: u32, token: &Token<'_>) -> TokenResult {
        let (clues, event_ms) = self.evaluator.clues_of(reach, token);
        let mut group = NO_GROUP;
        if self.evaluator.is_counted_by(&clues) {
            group = self.groups.len() as u32;
            self.groups.push(String::from_utf8_lossy(&token.text).into_owned());
        }
        TokenResult {
            reach: number,
            clues: self.classes.clues.number(clues),
            event_ms: event_ms.unwrap_or(NO_TIME),
            group,
        }
    }

    /// `code_of` gives the position in `tested` of a column's entry, and `test` fills that position for a reach.
    #[inline]
    fn move_rows(
        &mut self,
        rows: &[u32],
        by_stream: &[Option<u32>],
        mut tested: Vec<TokenResult>,
        code_of: impl Fn(usize, u32) -> usize,
        mut test: impl FnMut(&mut Self, usize, u32) -> TokenResult,
    ) {
        let [first, end] = [self.rows.start, self.rows.end]
            .map(|bound| rows.partition_point(|row| (*row as usize) < bound));
        for (at, row) in (first..end).zip(rows[first..end].iter().map(|row| *row as usize)) {
            let class = self.class_of[row];
            let Some(reach) =
                by_stream[usize::from(self.stream_of[row])].filter(|_| class >= FIRST_CLASS)
            else {
                continue;
            };
            let code = code_of(at, reach);
            if tested[code].reach != reach {
                tested[code] = test(self, code, reach);
            }
            let TokenResult { clues, event_ms, group, .. } = tested[code];
            self.class_of[row] = self.classes.with(class, clues);
            if event_ms != NO_TIME {
                self.times.event_ms[row] = self.times.event_ms[row].min(event_ms);
            }
            if group != NO_GROUP {
                self.group_of[row] =
                    if self.group_of[row] == NO_GROUP { group } else { UNKNOWN_GROUP };
            }
        }
    }

    /// Decides each class, and with it each row.
    pub(crate) fn decide(mut self) -> Decision<'a> {
        let class_count = FIRST_CLASS as usize + self.classes.classes.all.len();
        let mut class_outcomes = vec![None; class_count * ColumnEvaluator::TIME_CLASSES];
        let mut uncounted = Vec::new();
        // `collect` reuses the memory of the classes.
        let classes = std::mem::take(&mut self.class_of).into_iter().enumerate();
        let class_outcome_of = classes.map(|(row, class)| {
            let index = LeafIndex::new(self.question.first_leaf + row as u64);
            let (erased_by, outcome) = match class {
                SKIPPED => return NOT_COUNTED,
                ERASED => ((self.question.erased_by)(self.keys.get(self.key_of[row]), index), None),
                UNKNOWN => (None, None),
                _ => {
                    let times = self.times.of(row);
                    let at = class as usize * ColumnEvaluator::TIME_CLASSES
                        + self.evaluator.time_class(times);
                    let ClassOutcome { evaluated, is_counted, .. } =
                        class_outcomes[at].get_or_insert_with(|| self.conclude(class, times));
                    let outcome = evaluated.map(|evaluated| evaluated.outcome);
                    if *is_counted
                        && !(self.group_of.get(row) == Some(&UNKNOWN_GROUP)
                            && outcome == Some(Outcome::Result))
                    {
                        return at as u32;
                    }
                    (None, outcome)
                }
            };
            let ledger_ms = self.times.ledger_ms[row];
            let stream = erased_by.and_then(|_| {
                self.question.query.streams.position_of(self.keys.get(self.key_of[row]))
            });
            uncounted.push(UncountedVersion { index, erased_by, stream, ledger_ms, outcome });
            NOT_COUNTED
        });
        let countable = CountableRows {
            class_outcome_of: class_outcome_of.collect(),
            class_outcomes,
            question: self.question,
            evaluator: self.evaluator,
            classes: self.classes,
            keys: self.keys,
            key_of: self.key_of,
            times: self.times,
            groups: self.groups,
            group_of: self.group_of,
            noted_rows: self.noted_rows,
        };
        Decision { uncounted, countable }
    }

    #[cold]
    fn conclude(&mut self, class: u32, times: RowTimes) -> ClassOutcome {
        let Class { stream, shape, clues } = self.classes.get(class);
        let evaluated = self.evaluator.conclude(*stream, *shape, clues, times, 0);
        ClassOutcome {
            times,
            evaluated,
            is_counted: evaluated
                .is_some_and(|evaluated| !(self.question.lists)(evaluated.outcome)),
        }
    }
}

impl CountableRows<'_> {
    /// Counts those among these leaves.
    pub(crate) fn count(mut self, leaves: Range<u64>) -> ColumnCounts {
        let rows = (leaves.start - self.question.first_leaf) as usize
            ..(leaves.end - self.question.first_leaf) as usize;
        let mut counts = vec![0; self.class_outcomes.len()];
        self.class_outcome_of[rows.clone()].iter().for_each(|at| counts[*at as usize] += 1);
        let (mut counted, mut needs_rows) = (ColumnCounts::default(), vec![false; counts.len()]);
        // For each verdict whose rows belong into a calendar: their log, and the day of the last one.
        let mut covered = vec![None; counts.len()];
        for (at, (verdict, count)) in self.class_outcomes.iter().zip(counts).enumerate() {
            let Some(ClassOutcome { times, evaluated: Some(evaluated), .. }) =
                verdict.filter(|_| count > 0)
            else {
                continue;
            };
            let Class { stream, shape, clues } =
                self.classes.get((at / ColumnEvaluator::TIME_CLASSES) as u32);
            self.evaluator.conclude(*stream, *shape, clues, times, count);
            covered[at] = stream.filter(|_| evaluated.is_covered).map(|stream| (stream, u64::MAX));
            let wants_results = self.question.wants_times || !self.group_of.is_empty();
            needs_rows[at] =
                self.is_gap(&evaluated) || evaluated.outcome == Outcome::Result && wants_results;
        }
        if covered.iter().any(Option::is_some) {
            for row in rows.clone() {
                if let Some((stream, last_day)) = &mut covered[self.class_outcome_of[row] as usize]
                {
                    let event_ms = self.times.event_ms[row];
                    if std::mem::replace(last_day, event_ms / DAY_MS) != event_ms / DAY_MS {
                        self.evaluator.add_time(*stream, event_ms);
                    }
                }
            }
        }
        counted.tally = self.evaluator.take_tally();
        if needs_rows.contains(&true) {
            self.count_rows(rows.clone(), &needs_rows, &mut counted);
        }
        let noted = self
            .noted_rows
            .iter()
            .map(|row| *row as usize)
            .filter(|row| rows.contains(row) && self.class_outcome_of[*row] != NOT_COUNTED);
        let mut codes = Vec::from_iter(noted.map(|row| self.key_of[row]));
        codes.dedup();
        counted.keys_with_metadata =
            codes.into_iter().map(|code| self.keys.get(code).to_vec()).collect();
        counted
    }

    fn is_gap(&self, evaluated: &EvaluatedVersion) -> bool {
        self.question.query.is_described()
            && (evaluated.lacking.is_some() || matches!(evaluated.outcome, Outcome::Undecided(_)))
    }

    /// Adds what differs between the rows of one verdict: their groups, times and keys.
    fn count_rows(&mut self, rows: Range<usize>, needs_rows: &[bool], counted: &mut ColumnCounts) {
        let mut by_group = vec![0; self.groups.len()];
        let mut gaps = hashbrown::HashSet::<_, ahash::RandomState>::default();
        for row in rows {
            let at = self.class_outcome_of[row] as usize;
            let Some(ClassOutcome { evaluated: Some(evaluated), .. }) =
                self.class_outcomes[at].as_ref().filter(|_| needs_rows[at])
            else {
                continue;
            };
            if self.is_gap(evaluated) && gaps.insert((at, self.key_of[row])) {
                counted.gaps.push((self.keys.get(self.key_of[row]).to_vec(), *evaluated));
            }
            if evaluated.outcome != Outcome::Result {
                continue;
            }
            match self.group_of.get(row) {
                Some(&NO_GROUP) => counted.without_group += 1,
                Some(group) => by_group[*group as usize] += 1,
                None => {}
            }
            if self.question.wants_times && evaluated.event_ms.is_some() {
                let times = self.times.of(row);
                counted.result_times.push(times.event_ms.unwrap_or(times.ledger_ms));
            }
        }
        counted.groups = std::mem::take(&mut self.groups)
            .into_iter()
            .zip(by_group)
            .filter(|(_, count)| *count > 0)
            .collect();
    }
}
