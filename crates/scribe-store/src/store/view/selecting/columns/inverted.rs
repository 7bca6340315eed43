//! A column in the form that queries use: the rows of each token, instead of the token of each row. Pure.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::OnceLock;

use memchr::memmem;
use scribe_proof::filter::DAY_MS;
use scribe_proof::query::{Token, TokenKind, TokenTime};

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
    pub(super) fn new(column: &Column, rows: usize) -> InvertedColumn {
        let mut all = InvertedColumn {
            dictionary: None,
            strings: column.source().strings(),
            marks: OnceLock::new(),
            odd_codes: Vec::new(),
            ends: Vec::new(),
            listed: Vec::new(),
            dense: Vec::new(),
        };
        match &column.values {
            Values::Thinned { marks, .. } => {
                (all.marks, all.listed) = (marks.clone().into(), column.rows.clone())
            }
            Values::Whole { dictionary, codes } => {
                all.sort_rows(&column.rows, codes, dictionary.len(), rows);
                if !Token::is_plain(&dictionary.bytes) {
                    all.odd_codes.extend(
                        (0..)
                            .zip(dictionary.iter())
                            .filter(|it| !Token::is_plain(it.1))
                            .map(|it| it.0),
                    );
                }
                all.dictionary = Some(dictionary.clone());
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

    /// Adds the rows that have a token with such a mark.
    pub(super) fn add_rows_with(&self, is_wanted: impl Fn(&Mark) -> bool, rows: &mut RowBits) {
        for (code, _) in (0..).zip(self.marks()).filter(|(_, mark)| is_wanted(mark)) {
            self.rows_of(code).add_to(rows);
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
        of_dictionary + 4 * numbers + size_of::<Mark>() * self.codes().len() + of_dense
    }
}

impl KindRows {
    pub(super) fn of(column: &Column, rows: usize) -> KindRows {
        let kinds = match &column.values {
            Values::Thinned { marks, .. } => Vec::from_iter(marks.iter().map(|mark| mark.kind)),
            Values::Whole { dictionary, codes } => {
                let tokens = dictionary.iter().map(column.source().token_reader());
                let by_code = Vec::from_iter(tokens.map(|token| token.kind));
                codes.iter().map(|code| by_code[*code as usize]).collect()
            }
        };
        let present = kinds.iter().fold(0_u8, |set, kind| set | 1 << *kind as u8);
        let rows_of = |kind: TokenKind| {
            let own = column.rows.iter().zip(&kinds).filter(|it| *it.1 == kind);
            (kind, RowBits::of_ascending(rows, own.map(|it| *it.0)))
        };
        let present = TokenKind::ALL.into_iter().filter(|it| present >> *it as u8 & 1 == 1);
        KindRows::new(present.map(rows_of).collect(), &column.rows, rows)
    }

    /// Of a column whose tokens are all of one kind, and in these rows.
    pub(super) fn of_one(kind: TokenKind, token_rows: &[u32], rows: usize) -> KindRows {
        let own = RowBits::of_ascending(rows, token_rows.iter().copied());
        KindRows::new(vec![(kind, own)], token_rows, rows)
    }

    fn new(by_kind: Vec<(TokenKind, RowBits)>, token_rows: &[u32], rows: usize) -> KindRows {
        let repeated = token_rows.array_windows().filter(|[row, next]| row == next);
        KindRows { by_kind, repeated: RowBits::of_ascending(rows, repeated.map(|[row, _]| *row)) }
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
    /// The groups of a whole column, in the order of their days. `is_ahead` tells that of a time in a row.
    pub(super) fn all_of(
        column: &Column,
        read: impl Fn(&Token<'_>) -> Option<TokenTime>,
        mut is_ahead: impl FnMut(&TokenTime, u32) -> Option<bool>,
    ) -> Option<Vec<TimeGroup>> {
        let Values::Whole { dictionary, codes } = &column.values else { return None };
        let half_day = |ms: u64| ms / (DAY_MS / 2);
        // Each half day has two groups: one for the rows that are ahead.
        let (mut positions, mut groups) = (BTreeMap::new(), Vec::<[TimeGroup; 2]>::new());
        let tokens = dictionary.iter().map(column.source().token_reader());
        let by_code = Vec::from_iter(tokens.map(|token| {
            let time = (token.kind != TokenKind::Nothing).then(|| read(&token))?;
            let ends = time.map_or([0; 2], |it| [it.span.first_ms, it.span.last_ms]);
            let key =
                time.map(|it| (half_day(it.shown_ms), ends.map(half_day), it.span.is_zoneless));
            let at = *positions.entry(key).or_insert_with(|| {
                groups.push([false, true].map(|is_ahead| TimeGroup {
                    sample: time,
                    extents: ends.map(|ms| ms..=ms),
                    is_ahead,
                    rows: RowSet::default(),
                }));
                groups.len() - 1
            });
            for (extent, ms) in groups[at].iter_mut().flat_map(|it| it.extents.iter_mut().zip(ends))
            {
                *extent = ms.min(*extent.start())..=ms.max(*extent.end());
            }
            Some((at, time))
        }));
        for (row, code) in column.rows.iter().zip(codes) {
            if let Some((at, time)) = &by_code[*code as usize] {
                let is_ahead = time.as_ref().map_or(Some(false), |it| is_ahead(it, *row))?;
                groups[*at][usize::from(is_ahead)].rows.push(*row);
            }
        }
        let mut groups = Vec::from_iter(groups.into_iter().map(Some));
        let sorted = positions.into_values().filter_map(|at| groups[at].take()).flatten();
        Some(sorted.filter(|group| !group.rows.is_empty()).collect())
    }
}
