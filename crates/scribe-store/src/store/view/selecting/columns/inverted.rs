//! A column in the form that queries use: the rows of each token, instead of the token of each row. Pure.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::OnceLock;

use memchr::memmem;
use scribe_proof::filter::DAY_MS;
use scribe_proof::query::{Token, TokenKind, TokenTime};

use super::grams::GramFilter;
use super::rows::{RowBits, RowSet};
use super::table::{Column, Dictionary, Mark, Values};

/// A token in one of so many rows has bits instead of a list, which would be longer.
const DENSE: usize = 32;

/// Which rows have a token of each kind.
#[derive(Debug, Default)]
pub(super) struct KindRows {
    pub(super) by_kind: Vec<(TokenKind, RowBits)>,
    /// The rows with several tokens.
    pub(super) repeated: RowBits,
}

/// The tokens of a column are numbered by *codes*: in a whole column each distinct one, and in a thinned column each one.
#[derive(Debug)]
pub(super) struct InvertedColumn {
    /// `None` if the column is thinned.
    dictionary: Option<Dictionary>,
    /// The number of strings around its tokens, or `None` if they are not JSON.
    strings: Option<usize>,
    pub(super) grams: GramFilter,
    /// Those of a dictionary are computed for the first query that needs them.
    marks: OnceLock<Vec<Mark>>,
    /// The codes whose tokens are not [plain](Token::is_plain).
    odd_codes: Vec<u32>,
    /// Where the rows of each code end in `listed`. Empty in a thinned column, where each has one.
    ends: Vec<u32>,
    listed: Vec<u32>,
    /// The codes that have no list, ascending.
    dense: Vec<(u32, RowBits)>,
}

/// The rows of one code.
pub(super) enum CodeRows<'a> {
    Listed(&'a [u32]),
    Dense(&'a RowBits),
}

impl CodeRows<'_> {
    #[inline]
    pub(super) fn add_to(&self, bits: &mut RowBits) {
        match self {
            CodeRows::Listed(rows) => rows.iter().for_each(|row| bits.insert(*row)),
            CodeRows::Dense(rows) => bits.add(rows),
        }
    }

    #[inline]
    pub(super) fn count_in(&self, bits: &RowBits) -> u64 {
        match self {
            CodeRows::Listed(rows) => rows.iter().filter(|row| bits.contains(**row)).count() as u64,
            CodeRows::Dense(rows) => rows.count_in(bits),
        }
    }

    /// Their number, if no row has the token twice.
    pub(super) fn count(&self) -> u64 {
        match self {
            CodeRows::Listed(rows) => rows.len() as u64,
            CodeRows::Dense(rows) => rows.count(),
        }
    }

    #[inline]
    pub(super) fn has_any_in(&self, bits: &RowBits) -> bool {
        match self {
            CodeRows::Listed(rows) => rows.iter().any(|row| bits.contains(*row)),
            CodeRows::Dense(rows) => rows.count_in(bits) > 0,
        }
    }

    #[inline]
    pub(super) fn each(&self, mut visit: impl FnMut(u32)) {
        match self {
            CodeRows::Listed(rows) => rows.iter().for_each(|row| visit(*row)),
            CodeRows::Dense(rows) => rows.iter().for_each(visit),
        }
    }
}

impl InvertedColumn {
    /// Inverts a column of a table with so many rows.
    pub(super) fn new(column: Column, rows: usize) -> InvertedColumn {
        let mut all = InvertedColumn {
            dictionary: None,
            strings: column.source().strings(),
            grams: GramFilter::default(),
            marks: OnceLock::new(),
            odd_codes: Vec::new(),
            ends: Vec::new(),
            listed: Vec::new(),
            dense: Vec::new(),
        };
        match column.values {
            Values::Thinned { marks, grams, .. } => {
                (all.marks, all.grams, all.listed) = (marks.into(), grams, column.rows)
            }
            Values::Whole { dictionary, codes } => {
                all.sort_rows(&column.rows, &codes, dictionary.len(), rows);
                if !Token::is_plain(&dictionary.bytes) {
                    all.odd_codes.extend(
                        (0..)
                            .zip(dictionary.iter())
                            .filter(|it| !Token::is_plain(it.1))
                            .map(|it| it.0),
                    );
                }
                all.dictionary = Some(dictionary);
            }
        }
        all
    }

    /// A counting sort by code.
    fn sort_rows(&mut self, rows: &[u32], codes: &[u32], code_count: usize, table_rows: usize) {
        const DENSE_MARK: u32 = 1 << 31;
        // For each code: its count, and then its next place in `listed`, or its marked position in `dense`.
        let (mut places, mut end) = (vec![0_u32; code_count], 0);
        codes.iter().for_each(|code| places[*code as usize] += 1);
        self.ends = Vec::from_iter((0..).zip(&mut places).map(|(code, place)| {
            if *place as usize * DENSE > table_rows {
                *place = DENSE_MARK | self.dense.len() as u32;
                self.dense.push((code, RowBits::none(table_rows)));
            } else {
                (*place, end) = (end, end + *place);
            }
            end
        }));
        self.listed = vec![0; end as usize];
        for (row, code) in rows.iter().zip(codes) {
            match &mut places[*code as usize] {
                place if *place >= DENSE_MARK => {
                    self.dense[(*place - DENSE_MARK) as usize].1.insert(*row)
                }
                place => {
                    self.listed[*place as usize] = *row;
                    *place += 1;
                }
            }
        }
    }

    pub(super) fn codes(&self) -> std::ops::Range<u32> {
        0..self.dictionary.as_ref().map_or(self.listed.len(), Dictionary::len) as u32
    }

    /// A token of a whole column, as it is written.
    #[inline]
    pub(super) fn written(&self, code: u32) -> &[u8] {
        self.dictionary.as_ref().map_or(&[], |dictionary| dictionary.get(code))
    }

    #[inline]
    pub(super) fn token(&self, code: u32) -> Token<'_> {
        super::table::read_token(self.written(code), self.strings)
    }

    /// One for each code.
    pub(super) fn marks(&self) -> &[Mark] {
        self.marks.get_or_init(|| {
            let mut scratch = Vec::new();
            self.codes().map(|code| Mark::of(&self.token(code), &mut scratch)).collect()
        })
    }

    #[inline]
    pub(super) fn rows_of(&self, code: u32) -> CodeRows<'_> {
        let at = code as usize;
        let Some(end) = self.ends.get(at) else { return CodeRows::Listed(&self.listed[at..=at]) };
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        match (start == *end).then(|| self.dense.binary_search_by_key(&code, |it| it.0)) {
            Some(Ok(position)) => CodeRows::Dense(&self.dense[position].1),
            _ => CodeRows::Listed(&self.listed[start as usize..*end as usize]),
        }
    }

    /// Adds the codes of a whole column whose tokens may contain one of these texts, which have no capitals and are not empty.
    pub(super) fn add_codes_with<'a>(
        &self,
        texts: impl Iterator<Item = &'a [u8]>,
        codes: &mut RowBits,
    ) {
        let Some(dictionary) = &self.dictionary else { return };
        self.odd_codes.iter().for_each(|code| codes.insert(*code));
        let all = dictionary.bytes.to_ascii_lowercase();
        for text in texts {
            let (finder, mut start) = (memmem::Finder::new(text), 0);
            while let Some(at) = finder.find(&all[start..]) {
                let code = dictionary.ends.partition_point(|end| *end as usize <= start + at);
                codes.insert(code as u32);
                start = dictionary.ends[code] as usize;
            }
        }
    }

    pub(super) fn byte_length(&self) -> usize {
        let of_dictionary =
            self.dictionary.as_ref().map_or(0, |it| it.bytes.capacity() + 4 * it.len());
        let numbers = self.odd_codes.len() + self.ends.len() + self.listed.len();
        let of_dense: usize = self.dense.iter().map(|(_, rows)| rows.byte_length()).sum();
        of_dictionary
            + 4 * numbers
            + size_of::<Mark>() * self.codes().len()
            + of_dense
            + self.grams.0.len()
    }
}

impl KindRows {
    pub(super) fn of(column: &InvertedColumn, rows: usize) -> KindRows {
        let (mut all, mut seen) = (
            KindRows { repeated: RowBits::none(rows), ..KindRows::default() },
            RowBits::none(rows),
        );
        for code in column.codes() {
            let kind = column
                .marks
                .get()
                .map_or_else(|| column.token(code).kind, |it| it[code as usize].kind);
            let at =
                all.by_kind.iter().position(|(known, _)| *known == kind).unwrap_or_else(|| {
                    all.by_kind.push((kind, RowBits::none(rows)));
                    all.by_kind.len() - 1
                });
            let own = column.rows_of(code);
            own.add_to(&mut all.by_kind[at].1);
            match own {
                CodeRows::Dense(own) => all.repeated.add(&seen.and(own)),
                CodeRows::Listed(own) => {
                    for row in own {
                        if seen.contains(*row) {
                            all.repeated.insert(*row);
                        }
                        seen.insert(*row);
                    }
                    continue;
                }
            }
            own.add_to(&mut seen);
        }
        all
    }

    pub(super) fn byte_length(&self) -> usize {
        (self.by_kind.len() + 1) * self.repeated.byte_length()
    }
}

/// The rows whose tokens are times within the same half of a day. A time range usually begins and ends at midnight, and sessions
/// are followed from a noon, so a query then needs to test only one of these times.
#[derive(Debug)]
pub(super) struct TimeGroup {
    /// One of the times; `None` for the tokens that are no times.
    pub(super) sample: Option<TokenTime>,
    /// The first milliseconds of all, and their last ones.
    pub(super) extents: [RangeInclusive<u64>; 2],
    /// Whether they are over a day after their row was appended.
    pub(super) is_ahead: bool,
    pub(super) rows: RowSet,
}

impl TimeGroup {
    /// The groups of a whole column, in the order of their days.
    pub(super) fn all_of(
        column: &InvertedColumn,
        ledger_ms: &[u64],
        read: impl Fn(&Token<'_>) -> Option<TokenTime>,
    ) -> Vec<TimeGroup> {
        let half_day = |ms: u64| ms / (DAY_MS / 2);
        let mut groups = BTreeMap::<_, (TimeGroup, Vec<u32>)>::new();
        for code in column.codes() {
            let token = column.token(code);
            if token.kind == TokenKind::Nothing {
                continue;
            }
            let time = read(&token);
            let ends = time.map_or([0; 2], |it| [it.span.first_ms, it.span.last_ms]);
            let key =
                time.map(|it| (half_day(it.shown_ms), ends.map(half_day), it.span.is_zoneless));
            column.rows_of(code).each(|row| {
                let is_ahead = time.is_some_and(|it| it.is_ahead_of(ledger_ms[row as usize]));
                let (group, rows) = groups.entry((key, is_ahead)).or_insert_with(|| {
                    let extents = ends.map(|ms| ms..=ms);
                    (
                        TimeGroup { sample: time, extents, is_ahead, rows: RowSet::default() },
                        Vec::new(),
                    )
                });
                for (extent, ms) in group.extents.iter_mut().zip(ends) {
                    *extent = ms.min(*extent.start())..=ms.max(*extent.end());
                }
                rows.push(row);
            });
        }
        Vec::from_iter(groups.into_values().map(|(mut group, mut rows)| {
            rows.sort_unstable();
            rows.into_iter().for_each(|row| group.rows.push(row));
            group
        }))
    }
}
