//! The columns of one segment in memory. A *row* is a leaf, counted from the segment's first.

use scribe_proof::filter::Field;
use scribe_proof::query::{ByteSet, ColumnName, Token, TokenKind, hashed_forms};

use super::grams::GramFilter;

/// Beyond these three limits, a row overflows. Some logs use IDs as member names.
pub(super) const COLUMNS_MAX: usize = 4_096;
pub(super) const NAME_LENGTH_MAX: usize = 1_024;
pub(super) const TOKENS_MAX: usize = 8 << 20;

/// What a row holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    /// The ledger's own entry, which no query reads.
    System,
    Delete,
    /// A JSON value, all of whose tokens are in the columns.
    Json,
    /// Any other value, or a piece. Only its metadata is in the columns.
    Opaque,
    /// A put without a value. Only the erasure mask says why.
    NoValue,
    /// A row that the columns describe incompletely, so it must be read.
    Overflow,
}

impl Status {
    /// In the order of their numbers in a file.
    pub(super) const ALL: [Status; 6] = [
        Status::System,
        Status::Delete,
        Status::Json,
        Status::Opaque,
        Status::NoValue,
        Status::Overflow,
    ];
}

/// Where the tokens of a column come from. It is stored as one byte before the rest of the name.
#[derive(Debug, Clone, Copy)]
pub(super) enum ColumnOrigin<'a> {
    Key,
    Author,
    Metadata(&'a [u8]),
    Value(ColumnName<'a>),
}

impl<'a> ColumnOrigin<'a> {
    pub(super) fn of(name: &'a [u8]) -> Option<ColumnOrigin<'a>> {
        Some(match name {
            b"k" => ColumnOrigin::Key,
            b"a" => ColumnOrigin::Author,
            [b'm', name @ ..] => ColumnOrigin::Metadata(name),
            [b'v', steps @ ..] => ColumnOrigin::Value(ColumnName(steps)),
            _ => return None,
        })
    }

    pub(super) fn write(self, name: &mut Vec<u8>) {
        let (first, rest) = match self {
            ColumnOrigin::Key => (b'k', &[][..]),
            ColumnOrigin::Author => (b'a', &[][..]),
            ColumnOrigin::Metadata(rest) => (b'm', rest),
            ColumnOrigin::Value(steps) => (b'v', steps.0),
        };
        name.push(first);
        name.extend_from_slice(rest);
    }

    /// Whether it is part of the leaf, which an erasure keeps.
    pub(super) fn is_of_leaf(self) -> bool {
        matches!(self, ColumnOrigin::Key | ColumnOrigin::Author)
    }

    /// The field that names it in a filter, without array positions.
    pub(super) fn field(self) -> Option<Field> {
        Some(match self {
            ColumnOrigin::Key => Field::Key,
            ColumnOrigin::Author => Field::Author,
            ColumnOrigin::Metadata(name) => {
                Field::Metadata(String::from_utf8_lossy(name).into_owned())
            }
            ColumnOrigin::Value(steps) => Field::Path(steps.path()?),
        })
    }

    /// The number of strings around its tokens, or `None` if they are not JSON.
    pub(super) fn strings(self) -> Option<usize> {
        if let ColumnOrigin::Value(steps) = self { Some(steps.strings()) } else { None }
    }

    /// Returns a function that decodes an entry of the column's dictionary.
    pub(super) fn token_reader(self) -> impl for<'b> Fn(&'b [u8]) -> Token<'b> + use<> {
        let strings = self.strings();
        move |written| read_token(written, strings)
    }
}

/// `strings` is [that of its column](ColumnOrigin::strings).
#[inline]
pub(super) fn read_token(written: &[u8], strings: Option<usize>) -> Token<'_> {
    strings.map_or_else(|| Token::of_entry(written), |strings| Token::of_json(written, strings))
}

/// Distinct tokens, numbered in the order in which they first occur.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Dictionary {
    pub(super) bytes: Vec<u8>,
    pub(super) ends: Vec<u32>,
}

impl Dictionary {
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn get(&self, code: u32) -> &[u8] {
        let start = (code as usize).checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.bytes[start as usize..self.ends[code as usize] as usize]
    }

    pub(super) fn push(&mut self, token: &[u8]) -> u32 {
        self.bytes.extend_from_slice(token);
        self.ends.push(self.bytes.len() as u32);
        self.ends.len() as u32 - 1
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len() as u32).map(|code| self.get(code))
    }

    /// The dictionary of just these codes, which it changes to fit.
    pub(super) fn renumbered(&self, codes: &mut [u32]) -> Dictionary {
        let (mut used, mut new_codes) = (Dictionary::default(), vec![None; self.len()]);
        for code in codes {
            *code = *new_codes[*code as usize].get_or_insert_with(|| used.push(self.get(*code)));
        }
        used
    }
}

/// All that a thinned column keeps of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) kind: TokenKind,
    /// Of its [folded text](hashed_forms).
    pub(super) hash: u16,
    /// Likewise of its last part; 0 if it has none.
    pub(super) last_part_hash: u16,
}

/// The hash of a token in a column that an earlier release has thinned. It could be any token.
pub(super) const UNKNOWN_HASH: u16 = 0;

impl Mark {
    pub(super) fn of(token: &Token<'_>, scratch: &mut Vec<u8>) -> Mark {
        Mark::new(token.kind, &token.text, scratch)
    }

    pub(super) fn new(kind: TokenKind, text: &[u8], scratch: &mut Vec<u8>) -> Mark {
        let hash_of = |text: &[u8]| (xxhash_rust::xxh3::xxh3_64(text) as u16).max(1);
        let (whole, last_part) = hashed_forms(text, scratch);
        Mark { kind, hash: hash_of(whole), last_part_hash: last_part.map_or(0, hash_of) }
    }

    /// The hash of its last part, which is all of it unless it has a separator.
    pub(super) fn ending_hash(&self) -> u16 {
        if self.last_part_hash == 0 { self.hash } else { self.last_part_hash }
    }
}

/// One token or mark for each of a column's rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Values {
    Whole {
        dictionary: Dictionary,
        codes: Vec<u32>,
    },
    /// Random IDs and tokens would make the columns a second copy of the log.
    Thinned {
        bytes: ByteSet,
        grams: GramFilter,
        marks: Vec<Mark>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Column {
    /// See [`ColumnOrigin`].
    pub(super) name: Vec<u8>,
    /// Ascending. A row occurs once for each of its tokens.
    pub(super) rows: Vec<u32>,
    pub(super) values: Values,
    /// Whether a file has its dictionary and codes in [parts](super::parts). Never set if it is thinned.
    pub(super) is_split: bool,
}

impl Column {
    pub(super) fn source(&self) -> ColumnOrigin<'_> {
        // Both the builder and the decoder admit only valid names.
        ColumnOrigin::of(&self.name).unwrap_or(ColumnOrigin::Metadata(&[]))
    }

    /// The mark of each entry of its dictionary.
    pub(super) fn marks_of(&self, dictionary: &Dictionary) -> Vec<Mark> {
        let (read, mut scratch) = (self.source().token_reader(), Vec::new());
        dictionary.iter().map(|it| Mark::of(&read(it), &mut scratch)).collect()
    }

    /// Replaces the tokens by their marks.
    pub(super) fn thin(&mut self) {
        let Values::Whole { dictionary, codes } = &self.values else { return };
        let (by_code, (bytes, _)) = (self.marks_of(dictionary), self.outline());
        let tokens = dictionary.iter().map(self.source().token_reader());
        let hashes = by_code.iter().map(|mark| mark.hash);
        self.is_split = false;
        self.values = Values::Thinned {
            bytes,
            grams: GramFilter::of(tokens.zip(hashes), codes.len(), bytes.has_all(b" ")),
            marks: codes.iter().map(|code| by_code[*code as usize]).collect(),
        };
    }

    /// The bytes that occur in its tokens, and their kind if all have the same.
    pub(super) fn outline(&self) -> (ByteSet, Option<TokenKind>) {
        let mut kinds = 0_u8;
        let mut note = |kind: TokenKind| kinds |= 1 << kind as u8;
        let bytes = match &self.values {
            Values::Whole { dictionary, .. } => {
                let tokens = dictionary.iter().map(self.source().token_reader());
                ByteSet::of(tokens.inspect(|token| note(token.kind)))
            }
            Values::Thinned { bytes, marks, .. } => {
                marks.iter().for_each(|mark| note(mark.kind));
                *bytes
            }
        };
        (bytes, TokenKind::ALL.into_iter().find(|kind| kinds == 1 << *kind as u8))
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Table {
    pub(super) statuses: Vec<Status>,
    pub(super) ledger_ms: Vec<u64>,
    /// Sorted by name. None is empty.
    pub(super) columns: Vec<Column>,
}
