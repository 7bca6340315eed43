//! Between a table and its bytes. `docs/format-index.md` has the byte map.
//!
//! A directory names each column, and the lengths and CRCs of its sections, so that a query reads only the columns that it needs.
//! The decoder checks every length and number before it is used, and returns `None` for anything else: the file is only a cache.

use std::sync::Arc;

use scribe_proof::filter::Field;
use scribe_proof::query::{ByteSet, TokenKind};

use super::grams::GramFilter;
use super::parts::{self, PARTS, Part};
use super::probe::ColumnProbe;
use super::table::{
    COLUMNS_MAX, Column, ColumnOrigin, Dictionary, Mark, NAME_LENGTH_MAX, Status, TOKENS_MAX,
    Table, UNKNOWN_HASH, Values,
};
use crate::limits::{MIB, SEGMENT_LEAVES_MAX};

const MAGIC: &[u8; 8] = b"SCRCOL1\n";
/// The magic, and the length of the directory's entries.
const START_LENGTH: usize = 8 + 4;
/// A section's stored length, plain length and CRC.
const SECTION_LENGTH: usize = 3 * 4;
const ENTRIES_LENGTH_MAX: usize =
    (COLUMNS_MAX + 4) * (NAME_LENGTH_MAX + 36 + (2 + 2 * PARTS) * SECTION_LENGTH);
/// In the place of a column's kind, if its tokens have several.
const MIXED_KINDS: u8 = 0xff;
/// The most that one section decompresses to. A segment whose tokens would need more gets no columns.
const PLAIN_LENGTH_MAX: usize = 128 * MIB;
const ZSTD_LEVEL: i32 = 3;

/// Fills a buffer from an offset within the columns' part of a file.
pub(crate) type ReadAt<'a> = &'a dyn Fn(&mut [u8], u64) -> Option<()>;

/// Reads columns that are in memory.
pub(crate) fn read_from(bytes: &[u8]) -> impl Fn(&mut [u8], u64) -> Option<()> {
    |buffer, offset| {
        bytes.get(offset as usize..)?.get(..buffer.len()).map(|part| buffer.copy_from_slice(part))
    }
}

fn push_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    let first = *bytes.split_off_first()?;
    let mut number = u64::from(first & 0x7f);
    if first >= 0x80 {
        for shift in (7..64).step_by(7) {
            let byte = *bytes.split_off_first()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        return None;
    }
    Some(number)
}

/// Each number as its difference from the one before.
fn differences(numbers: impl Iterator<Item = u64>) -> Vec<u8> {
    let (mut out, mut before) = (Vec::new(), 0);
    numbers.for_each(|number| {
        push_number(&mut out, number.wrapping_sub(std::mem::replace(&mut before, number)))
    });
    out
}

/// The sections of a dictionary and of its codes.
fn plain_part(dictionary: &Dictionary, codes: &[u32]) -> [Vec<u8>; 2] {
    let (mut tokens, mut values) = (Vec::new(), Vec::new());
    push_number(&mut tokens, dictionary.len() as u64);
    dictionary.iter().for_each(|token| push_number(&mut tokens, token.len() as u64));
    tokens.extend_from_slice(&dictionary.bytes);
    // A token's first occurrence is written as 0, so a column of distinct tokens needs almost no codes.
    let mut next = 0;
    for code in codes {
        push_number(&mut values, if *code == next { 0 } else { u64::from(*code) + 1 });
        next += u32::from(*code == next);
    }
    [tokens, values]
}

/// The rows are the second section in each form.
fn plain_sections(column: &Column) -> Vec<Vec<u8>> {
    let rows = differences(column.rows.iter().map(|row| u64::from(*row)));
    match &column.values {
        Values::Whole { dictionary, codes } if column.is_split => {
            let (numbers, parts) = parts::split(column, dictionary, codes);
            let parts = parts.iter().flat_map(|(dictionary, codes)| plain_part(dictionary, codes));
            [numbers, rows].into_iter().chain(parts).collect()
        }
        Values::Whole { dictionary, codes } => {
            let [tokens, values] = plain_part(dictionary, codes);
            vec![tokens, rows, values]
        }
        Values::Thinned { marks, grams, .. } => {
            let mut tokens = Vec::from_iter(marks.iter().map(|mark| mark.kind as u8));
            grams.write(&mut tokens);
            let hashes = marks.iter().map(|mark| mark.hash);
            let hashes = hashes.chain(marks.iter().map(|mark| mark.last_part_hash));
            vec![tokens, rows, hashes.flat_map(u16::to_be_bytes).collect()]
        }
    }
}

/// The bytes that a column's sections would take, or an upper bound if that is small.
pub(super) fn stored_length(column: &Column) -> usize {
    let compressed = |plain: &Vec<u8>| {
        zstd::bulk::compress(plain, ZSTD_LEVEL).map_or(plain.len(), |compressed| compressed.len())
    };
    plain_sections(column)
        .iter()
        .map(|plain| if plain.len() < 64 { plain.len() } else { compressed(plain) })
        .sum()
}

fn with_entries(segment: &[u8], entries: &[u8]) -> Vec<u8> {
    let mut out = [&MAGIC[..], &(entries.len() as u32).to_be_bytes(), entries].concat();
    out.extend(crc32c::crc32c_append(crc32c::crc32c(segment), &out).to_be_bytes());
    out
}

/// Puts a directory with valid lengths and CRCs before any sections, so that a fuzzer reaches the decoders behind those checks.
#[cfg(any(test, feature = "fuzzing"))]
pub(super) fn with_any_sections(segment: &[u8], head_of_column: &[u8], plain: &[&[u8]]) -> Vec<u8> {
    let (mut entries, mut sections) = (Vec::new(), Vec::new());
    for (at, plain) in plain.iter().enumerate() {
        let stored = zstd::bulk::compress(plain, 1).unwrap_or_default();
        if at == 2 {
            entries.extend_from_slice(head_of_column);
        }
        entries.extend(
            [stored.len() as u32, plain.len() as u32, crc32c::crc32c(&stored)]
                .map(u32::to_be_bytes)
                .concat(),
        );
        sections.extend(stored);
    }
    [with_entries(segment, &entries), sections].concat()
}

/// Records that a segment gets no columns. `segment` identifies it, and is part of the directory's CRC.
pub(crate) fn encode_none(segment: &[u8]) -> Vec<u8> {
    with_entries(segment, &[])
}

/// Returns `None` if the columns of the values and the metadata would take more than `values_length_max` bytes.
pub(crate) fn encode(table: &Table, segment: &[u8], values_length_max: u64) -> Option<Vec<u8>> {
    let mut compressor = zstd::bulk::Compressor::new(ZSTD_LEVEL).ok()?;
    let (mut entries, mut sections, mut values_length) = (Vec::new(), Vec::new(), 0);
    let mut add = |entries: &mut Vec<u8>, plain: &[u8]| {
        let stored = compressor.compress(plain).ok().filter(|_| plain.len() <= PLAIN_LENGTH_MAX)?;
        entries.extend(
            [stored.len() as u32, plain.len() as u32, crc32c::crc32c(&stored)]
                .map(u32::to_be_bytes)
                .concat(),
        );
        sections.extend_from_slice(&stored);
        Some(stored.len())
    };
    add(&mut entries, &Vec::from_iter(table.statuses.iter().map(|status| *status as u8)))?;
    add(&mut entries, &differences(table.ledger_ms.iter().copied()))?;
    for column in &table.columns {
        let start = entries.len();
        entries.extend((column.name.len() as u16).to_be_bytes());
        entries.extend_from_slice(&column.name);
        entries.push(match column.values {
            Values::Thinned { .. } => 2,
            Values::Whole { .. } => 3 + u8::from(column.is_split),
        });
        let (bytes, kind) = column.outline();
        entries.extend(bytes.0);
        entries.push(kind.map_or(MIXED_KINDS, |kind| kind as u8));
        let stored: usize = plain_sections(column)
            .iter()
            .map(|plain| add(&mut entries, plain))
            .sum::<Option<_>>()?;
        values_length +=
            if column.source().is_of_leaf() { 0 } else { stored + entries.len() - start };
    }
    (values_length as u64 <= values_length_max)
        .then(|| [with_entries(segment, &entries), sections].concat())
}

#[derive(Debug, Clone, Copy)]
struct Section {
    offset: u64,
    stored_length: u32,
    plain_length: u32,
    crc: u32,
}

/// What the directory says of one column.
#[derive(Debug)]
pub(crate) struct ColumnEntry {
    pub(super) name: Vec<u8>,
    pub(super) is_thinned: bool,
    /// Those that occur in its tokens.
    pub(super) bytes: ByteSet,
    /// That of all its tokens, if they have the same.
    pub(super) kind: Option<TokenKind>,
    sections: Vec<Section>,
}

impl ColumnEntry {
    pub(super) fn is_split(&self) -> bool {
        self.sections.len() > 3
    }

    /// The sections of each dictionary and its codes, in a whole column.
    fn parts(&self) -> Vec<[Section; 2]> {
        match self.sections[..] {
            [dictionary, _, codes] => vec![[dictionary, codes]],
            _ => self.sections[2..].as_chunks().0.to_vec(),
        }
    }

    pub(super) fn source(&self) -> ColumnOrigin<'_> {
        // The decoder admits only valid names.
        ColumnOrigin::of(&self.name).unwrap_or(ColumnOrigin::Metadata(&[]))
    }
}

/// Where the columns of one file are.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(super) rows: usize,
    /// The statuses and the ledger times; `None` if the segment gets no columns.
    of_rows: Option<[Section; 2]>,
    pub(super) entries: Vec<ColumnEntry>,
}

/// The columns of one file, which are read on demand.
pub(crate) struct ColumnReader<'a> {
    pub(super) read_at: ReadAt<'a>,
    pub(super) directory: Arc<Directory>,
}

thread_local! {
    /// A context costs more to create than a small section does to decompress.
    static DECOMPRESSOR: std::cell::RefCell<Option<zstd::bulk::Decompressor<'static>>> = const { std::cell::RefCell::new(None) };
}

impl Directory {
    /// The CRC that a file states for its directory, which covers those of all its sections.
    pub(super) fn crc_in(read_at: ReadAt<'_>) -> Option<u32> {
        let read = |offset: usize| {
            let mut bytes = [0; 4];
            read_at(&mut bytes, offset as u64).map(|()| u32::from_be_bytes(bytes))
        };
        read(START_LENGTH + read(MAGIC.len())? as usize)
    }

    pub(super) fn byte_length(&self) -> usize {
        let length =
            |it: &ColumnEntry| size_of_val(it) + it.name.len() + size_of_val(&it.sections[..]);
        self.entries.iter().map(length).sum()
    }

    /// Reads the directory of a part with `length` bytes, for a segment with so many `rows`.
    pub(super) fn read(
        read_at: ReadAt<'_>,
        length: u64,
        segment: &[u8],
        rows: u64,
    ) -> Option<Directory> {
        let mut head = vec![0; START_LENGTH];
        read_at(&mut head, 0)?;
        let entries_length = u32::from_be_bytes(*head.strip_prefix(MAGIC)?.first_chunk()?) as usize;
        let mut offset = (START_LENGTH + entries_length + 4) as u64;
        (entries_length <= ENTRIES_LENGTH_MAX && offset <= length && rows <= SEGMENT_LEAVES_MAX)
            .then_some(())?;
        head.resize(offset as usize, 0);
        read_at(&mut head[START_LENGTH..], START_LENGTH as u64)?;
        let mut rest = &head[START_LENGTH..][..entries_length];
        (with_entries(segment, rest) == head).then_some(())?;
        let mut section = |rest: &mut &[u8]| {
            let numbers = rest.split_off(..SECTION_LENGTH)?.as_chunks().0;
            let [stored_length, plain_length, crc] =
                [0, 1, 2].map(|at| u32::from_be_bytes(numbers[at]));
            let section = Section { offset, stored_length, plain_length, crc };
            offset += u64::from(stored_length);
            (plain_length as usize <= PLAIN_LENGTH_MAX).then_some(section)
        };
        let of_rows =
            if rest.is_empty() { None } else { Some([section(&mut rest)?, section(&mut rest)?]) };
        let mut entries = Vec::<ColumnEntry>::new();
        while !rest.is_empty() {
            let name_length = u16::from_be_bytes(*rest.split_off(..2)?.first_chunk()?);
            let name = rest.split_off(..usize::from(name_length))?.to_vec();
            let form = *rest.split_off_first()?;
            let stated =
                if form == 0 { None } else { Some(ByteSet(*rest.split_off(..32)?.first_chunk()?)) };
            // Earlier releases wrote the forms 0 and 1. The latter has the bytes and hashes of texts that were not folded.
            let (is_thinned, bytes) =
                (matches!(form, 1 | 2), stated.filter(|_| form > 1).unwrap_or(ByteSet::UNKNOWN));
            let kind = match if form > 1 { *rest.split_off_first()? } else { MIXED_KINDS } {
                MIXED_KINDS => None,
                number => Some(*TokenKind::ALL.get(usize::from(number))?),
            };
            (form <= 4 && !(is_thinned && ColumnOrigin::of(&name)?.is_of_leaf())).then_some(())?;
            let is_valid = match ColumnOrigin::of(&name)? {
                ColumnOrigin::Value(steps) => name.len() <= NAME_LENGTH_MAX && steps.strings() <= 3,
                _ => true,
            };
            (is_valid && entries.last().is_none_or(|last| last.name < name)).then_some(())?;
            let count = if form == 4 { 2 + 2 * PARTS } else { 3 };
            let sections = (0..count).map(|_| section(&mut rest)).collect::<Option<_>>()?;
            entries.push(ColumnEntry { name, is_thinned, bytes, kind, sections });
        }
        (offset == length).then_some(Directory { rows: rows as usize, of_rows, entries })
    }
}

impl<'a> ColumnReader<'a> {
    /// As [`Directory::read`].
    pub(crate) fn open(
        read_at: ReadAt<'a>,
        length: u64,
        segment: &[u8],
        rows: u64,
    ) -> Option<ColumnReader<'a>> {
        Some(ColumnReader {
            read_at,
            directory: Arc::new(Directory::read(read_at, length, segment, rows)?),
        })
    }

    pub(crate) fn has_columns(&self) -> bool {
        self.directory.of_rows.is_some()
    }

    /// Whether an earlier release has thinned a column, which can then rule out no row.
    pub(crate) fn is_outdated(&self) -> bool {
        self.directory
            .entries
            .iter()
            .any(|entry| entry.is_thinned && entry.bytes == ByteSet::UNKNOWN)
    }

    pub(crate) fn thinned_fields(&self) -> impl Iterator<Item = Field> {
        self.directory
            .entries
            .iter()
            .filter(|entry| entry.is_thinned)
            .filter_map(|entry| entry.source().field())
    }

    fn section(&self, section: Section) -> Option<Vec<u8>> {
        let mut stored = vec![0; section.stored_length as usize];
        (self.read_at)(&mut stored, section.offset)?;
        (crc32c::crc32c(&stored) == section.crc).then_some(())?;
        let plain = DECOMPRESSOR.with_borrow_mut(|decompressor| {
            if decompressor.is_none() {
                *decompressor = zstd::bulk::Decompressor::new().ok();
            }
            decompressor.as_mut()?.decompress(&stored, section.plain_length as usize).ok()
        });
        plain.filter(|plain| plain.len() == section.plain_length as usize)
    }

    pub(crate) fn statuses(&self) -> Option<Vec<Status>> {
        let numbers = self.section(self.directory.of_rows?[0])?;
        let is_valid = numbers.len() == self.directory.rows
            && numbers.iter().max().is_none_or(|most| usize::from(*most) < Status::ALL.len());
        is_valid
            .then(|| numbers.into_iter().map(|number| Status::ALL[usize::from(number)]).collect())
    }

    pub(super) fn ledger_ms(&self) -> Option<Vec<u64>> {
        let plain = self.section(self.directory.of_rows?[1])?;
        let (mut rest, mut all, mut ms) = (&plain[..], vec![0; self.directory.rows], 0_u64);
        for slot in &mut all {
            ms = ms.wrapping_add(take_number(&mut rest)?);
            *slot = ms;
        }
        rest.is_empty().then_some(all)
    }

    /// The row of each token.
    pub(super) fn rows_of(&self, entry: &ColumnEntry) -> Option<Vec<u32>> {
        // The key and the author are added even to a full table.
        let plain =
            self.section(entry.sections[1]).filter(|plain| plain.len() <= 3 * TOKENS_MAX)?;
        let (mut rest, mut rows, mut row) = (&plain[..], Vec::with_capacity(plain.len()), 0_u64);
        while !rest.is_empty() {
            // Most differences take one byte, and a run of those needs no branch.
            let run = rest.as_chunks::<32>().0.iter().take_while(|it| it.is_ascii()).count();
            rows.extend(rest.split_off(..32 * run)?.iter().map(|difference| {
                row += u64::from(*difference);
                row as u32
            }));
            for _ in 0..32 {
                if rest.is_empty() {
                    break;
                }
                row += take_number(&mut rest).filter(|it| *it < SEGMENT_LEAVES_MAX)?;
                rows.push(row as u32);
            }
        }
        (row < self.directory.rows as u64).then_some(rows)
    }

    pub(super) fn column(&self, entry: &ColumnEntry) -> Option<Column> {
        let rows = self.rows_of(entry)?;
        let values = match entry.is_thinned.then_some(entry.bytes) {
            Some(bytes) => {
                let (tokens, values) =
                    (self.section(entry.sections[0])?, self.section(entry.sections[2])?);
                let (tokens, filter) = tokens.split_at_checked(rows.len())?;
                let (hashes, []) = values.as_chunks() else { return None };
                let is_known = bytes != ByteSet::UNKNOWN;
                (hashes.len() == 2 * rows.len() || !is_known).then_some(())?;
                let hash = |at: usize| {
                    if is_known { u16::from_be_bytes(hashes[at]) } else { UNKNOWN_HASH }
                };
                tokens
                    .iter()
                    .max()
                    .is_none_or(|most| usize::from(*most) < TokenKind::ALL.len())
                    .then_some(())?;
                let mark = |(at, kind): (usize, &u8)| Mark {
                    kind: TokenKind::ALL[usize::from(*kind)],
                    hash: hash(at),
                    last_part_hash: hash(rows.len() + at),
                };
                Values::Thinned {
                    bytes,
                    grams: GramFilter::read(filter)?,
                    marks: tokens.iter().enumerate().map(mark).collect(),
                }
            }
            None => {
                let (dictionary, codes) = match entry.parts()[..] {
                    [only] => self.part(only, rows.len()).filter(|it| it.1.len() == rows.len())?,
                    ref all => {
                        let (numbers, mut left) = (self.part_numbers(entry, &rows)?, rows.len());
                        let parts = all.iter().map(|sections| {
                            self.part(*sections, left).inspect(|(_, codes)| left -= codes.len())
                        });
                        parts::join(&numbers, &parts.collect::<Option<Vec<_>>>()?)?
                    }
                };
                Values::Whole { dictionary, codes }
            }
        };
        Some(Column { name: entry.name.clone(), rows, values, is_split: entry.is_split() })
    }

    /// A dictionary and at most so many codes.
    fn part(&self, [dictionary, codes]: [Section; 2], count_max: usize) -> Option<Part> {
        let dictionary = decode_dictionary(self.section(dictionary)?, count_max)?;
        let codes = decode_codes(&self.section(codes)?, count_max, dictionary.len())?;
        Some((dictionary, codes))
    }

    fn part_numbers(&self, entry: &ColumnEntry, rows: &[u32]) -> Option<Vec<u8>> {
        self.section(entry.sections[0]).filter(|numbers| numbers.len() == rows.len())
    }

    /// One part of a split column, as if the column had no other tokens.
    pub(super) fn column_part(&self, entry: &ColumnEntry, number: u8) -> Option<Column> {
        let all = self.rows_of(entry)?;
        let numbers = self.part_numbers(entry, &all)?;
        let rows = Vec::from_iter(memchr::memchr_iter(number, &numbers).map(|at| all[at]));
        let (dictionary, codes) =
            self.part(*entry.parts().get(usize::from(number))?, rows.len())?;
        (codes.len() == rows.len()).then_some(())?;
        let values = Values::Whole { dictionary, codes };
        Some(Column { name: entry.name.clone(), rows, values, is_split: false })
    }

    /// Reads no rows of a whole column, and no hashes of a thinned one.
    pub(super) fn probe(&self, entry: &ColumnEntry) -> Option<ColumnProbe> {
        if !entry.is_thinned {
            let mut bytes = Vec::new();
            for [dictionary, codes] in entry.parts() {
                let count_max = codes.plain_length as usize;
                bytes.append(&mut decode_dictionary(self.section(dictionary)?, count_max)?.bytes);
                (bytes.len() <= PLAIN_LENGTH_MAX).then_some(())?;
            }
            bytes.shrink_to_fit();
            return Some(ColumnProbe::of_dictionary(bytes));
        }
        let tokens = self.section(entry.sections[0])?;
        // A token has one byte here, and two hashes there. Earlier releases wrote no filter.
        let count = match entry.bytes {
            ByteSet::UNKNOWN => tokens.len(),
            _ => entry.sections[2].plain_length as usize / 4,
        };
        GramFilter::read(tokens.get(count..)?).map(ColumnProbe::Grams)
    }

    /// All of it, for a rewrite.
    pub(crate) fn table(&self) -> Option<Table> {
        let mut tokens = 0;
        let columns = self.directory.entries.iter().map(|entry| {
            let column = self.column(entry)?;
            tokens += column.rows.len();
            (tokens <= 2 * TOKENS_MAX).then_some(column)
        });
        Some(Table {
            columns: columns.collect::<Option<_>>()?,
            statuses: self.statuses()?,
            ledger_ms: self.ledger_ms()?,
        })
    }
}

fn decode_dictionary(mut plain: Vec<u8>, count_max: usize) -> Option<Dictionary> {
    let mut rest = &plain[..];
    let count = take_number(&mut rest).filter(|count| *count <= count_max as u64)?;
    let (mut ends, mut end) = (vec![0; count as usize], 0_u64);
    for slot in &mut ends {
        end = end.saturating_add(take_number(&mut rest)?);
        *slot = end as u32;
    }
    (end == rest.len() as u64).then_some(())?;
    plain.drain(..plain.len() - end as usize);
    Some(Dictionary { bytes: plain, ends })
}

fn decode_codes(mut plain: &[u8], count_max: usize, dictionary_length: usize) -> Option<Vec<u32>> {
    let (mut codes, mut next) = (Vec::with_capacity(count_max.min(plain.len())), 0);
    while !plain.is_empty() && codes.len() < count_max {
        let number = take_number(&mut plain).filter(|number| *number <= next)?;
        codes.push(if number == 0 { next } else { number - 1 } as u32);
        next += u64::from(number == 0);
    }
    (plain.is_empty() && next == dictionary_length as u64).then_some(codes)
}
