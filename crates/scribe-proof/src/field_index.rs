//! A field index: sorted runs over one field of the values under a prefix. `docs/format-search.md` has the byte maps.
//!
//! A [`Declaration`] adds a [`Rule`]. Each put that the rule covers has one [`FieldRecord`]. An [`IndexState`] lists the
//! root hashes of the sorted records. A reader of the values can compute it again.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use sha2::{Digest as _, Sha256};

use crate::commitment::SALT_LENGTH;
use crate::erasure::Keys;
use crate::field::{self, FieldPath, Fields, PathError};
use crate::hash::{Hash, empty_root};
use crate::index::{LeafIndex, TreeSize};
use crate::leaf::{Cursor, KEY_LENGTH_MAX, Leaf, LeafError, LeafKind, push_prefixed};
use crate::order::runs;

/// Most indexes of a ledger.
pub const INDEXES_MAX: usize = 16;
/// The time after all times of records, in milliseconds since 1970.
pub const TIME_END: u64 = 1 << 48;
/// Length of a record, in bytes.
pub const RECORD_LENGTH: usize = 54;

const VERSION: u8 = 1;
const RECORD_HEAD: [u8; 5] = [2, 0, 0, 0, 40];

/// What a field's text hashes to.
pub type Tag = [u8; 16];
/// The tag of a version that is not readable.
pub const UNREADABLE: Tag = [0; 16];
/// The tag of an erased version.
pub const ERASED: Tag = [0xff; 16];

/// Why a rule, a declaration or an index state is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum IndexError {
    /// Cut short, or bytes follow.
    #[error("index entry is malformed: {0}")]
    Cut(#[from] LeafError),
    /// It breaks a rule of the format.
    #[error("index entry is malformed: {0}")]
    Malformed(&'static str),
    /// A later version of the format.
    #[error(
        "index entry has version {0}, this software knows version 1; it needs a newer version of scribe"
    )]
    UnknownVersion(u8),
    /// The prefix is empty or too long.
    #[error("the prefix of an index has 1 to {KEY_LENGTH_MAX} bytes, found {0}")]
    Prefix(usize),
    /// A field is no path.
    #[error(transparent)]
    Path(#[from] PathError),
}

/// What a field index holds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rule {
    /// Random. It identifies the index, and keeps its tags from being those of another one.
    pub salt: [u8; SALT_LENGTH],
    /// All keys under it if it ends in `/`, else one key.
    pub prefix: String,
    /// The field that is searched.
    pub field: FieldPath,
    /// The field with the event's time.
    pub time_field: Option<FieldPath>,
}

/// Whether a prefix covers a key: see [`Rule::prefix`].
pub fn covers(prefix: &str, key: &[u8]) -> bool {
    if prefix.ends_with('/') {
        key.starts_with(prefix.as_bytes())
    } else {
        key == prefix.as_bytes()
    }
}

fn cut_hash(parts: &[&[u8]]) -> [u8; 16] {
    let hash = parts.iter().fold(Sha256::new(), Sha256::chain_update).finalize();
    core::array::from_fn(|at| hash[at])
}

pub(crate) fn read_text<'a>(
    cursor: &mut Cursor<'a>,
    name: &'static str,
) -> Result<&'a str, IndexError> {
    let length = cursor.u16(name)?;
    str::from_utf8(cursor.take(name, length.into())?)
        .map_err(|_| IndexError::Malformed("a string is not UTF-8"))
}

fn read_version(body: &[u8]) -> Result<Cursor<'_>, IndexError> {
    let mut cursor = Cursor { bytes: body };
    match cursor.u8("version")? {
        VERSION => Ok(cursor),
        other => Err(IndexError::UnknownVersion(other)),
    }
}

impl Rule {
    /// A rule.
    ///
    /// # Errors
    /// The prefix or a path breaks a rule of the format.
    pub fn new(
        salt: [u8; SALT_LENGTH],
        prefix: &str,
        field: &str,
        time_field: Option<&str>,
    ) -> Result<Rule, IndexError> {
        (1..=KEY_LENGTH_MAX).contains(&prefix.len()).ok_or(IndexError::Prefix(prefix.len()))?;
        let (field, time_field) =
            (FieldPath::parse(field)?, time_field.map(FieldPath::parse).transpose()?);
        Ok(Rule { salt, prefix: prefix.into(), field, time_field })
    }

    /// Whether this is the index of that prefix and field.
    pub fn is_of(&self, prefix: &str, field: &str) -> bool {
        self.prefix == prefix && self.field.as_str() == field
    }

    /// Whether the index has a record of this leaf.
    pub fn has(&self, leaf: &Leaf<'_>) -> bool {
        leaf.kind == LeafKind::Put && covers(&self.prefix, leaf.key)
    }

    /// The keys that its prefix covers.
    pub fn keys(&self) -> Keys {
        let prefix = self.prefix.as_bytes();
        if self.prefix.ends_with('/') { Keys::prefix(prefix) } else { Keys::one(prefix) }
    }

    /// The tag of a field's text.
    pub fn tag(&self, text: &str) -> Tag {
        cut_hash(&[b"scribe/index/v1\n", &self.salt, text.as_bytes()])
    }

    /// Reads field and time field of a value. `None` if it is not readable.
    pub fn read<'a>(&self, value: &'a [u8]) -> Option<Fields<'a>> {
        field::read(value, &self.field, self.time_field.as_ref())
    }

    /// The record of a put that the index [has](Rule::has). `fields` is what [`Rule::read`] gave for its value.
    pub fn record(
        &self,
        index: LeafIndex,
        leaf_ms: u64,
        salt: &[u8; SALT_LENGTH],
        fields: Option<&Fields<'_>>,
    ) -> FieldRecord {
        let time_ms = fields.and_then(|fields| fields.time_ms).unwrap_or(leaf_ms.min(TIME_END - 1));
        let place = Place { time_ms, blind: cut_hash(&[b"scribe/blind/v1\n", salt]), index };
        FieldRecord { tag: fields.map_or(UNREADABLE, |fields| self.tag(&fields.text)), place }
    }

    fn encode_into(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.salt);
        let time_field = self.time_field.as_ref().map_or("", FieldPath::as_str);
        for text in [&self.prefix, self.field.as_str(), time_field] {
            push_prefixed(out, text.as_bytes());
        }
    }

    fn read_from(cursor: &mut Cursor<'_>) -> Result<Rule, IndexError> {
        let salt = cursor.array("index salt")?;
        let (prefix, field) = (read_text(cursor, "prefix")?, read_text(cursor, "field")?);
        Rule::new(
            salt,
            prefix,
            field,
            Some(read_text(cursor, "time field")?).filter(|text| !text.is_empty()),
        )
    }
}

/// Where a record is among those of its tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Place {
    /// The event's time, in milliseconds since 1970.
    pub time_ms: u64,
    /// A hash of the entry's salt.
    pub blind: [u8; 16],
    /// The entry's leaf index.
    pub index: LeafIndex,
}

impl Place {
    /// The first place of a time.
    pub const fn at(time_ms: u64) -> Place {
        Place { time_ms, blind: [0; 16], index: LeafIndex::FIRST }
    }

    /// Its bytes, which have the same order.
    pub fn to_bytes(&self) -> [u8; 32] {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&self.time_ms.to_be_bytes());
        bytes[8..24].copy_from_slice(&self.blind);
        bytes[24..].copy_from_slice(&self.index.get().to_be_bytes());
        bytes
    }

    /// The reverse of [`Place::to_bytes`].
    pub fn from_bytes(bytes: &[u8; 32]) -> Place {
        let number =
            |start: usize| u64::from_be_bytes(core::array::from_fn(|at| bytes[start + at]));
        let blind = core::array::from_fn(|at| bytes[8 + at]);
        Place { time_ms: number(0), blind, index: LeafIndex::new(number(24)) }
    }
}

/// What a field index says about a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct FieldRecord {
    /// Of the field's text.
    pub tag: Tag,
    /// Its place among the records of that tag.
    pub place: Place,
}

impl FieldRecord {
    /// A record, or a bound between records.
    pub const fn new(tag: Tag, place: Place) -> FieldRecord {
        FieldRecord { tag, place }
    }

    /// The record of an erased put. It says nothing that the leaf does not.
    pub fn erased(index: LeafIndex, leaf_ms: u64) -> FieldRecord {
        FieldRecord::new(ERASED, Place { index, ..Place::at(leaf_ms.min(TIME_END - 1)) })
    }

    /// Its bytes, which have the same order. They are a [`Record`](crate::order::Record), too.
    pub fn to_bytes(&self) -> [u8; RECORD_LENGTH] {
        let mut bytes = [LeafKind::Put as u8; RECORD_LENGTH];
        bytes[..5].copy_from_slice(&RECORD_HEAD);
        bytes[5..21].copy_from_slice(&self.tag);
        bytes[21..53].copy_from_slice(&self.place.to_bytes());
        bytes
    }

    /// The reverse of [`FieldRecord::to_bytes`]. `None` for other bytes.
    pub fn parse(bytes: &[u8]) -> Option<FieldRecord> {
        let fields = bytes.strip_prefix(&RECORD_HEAD)?.strip_suffix(&[LeafKind::Put as u8])?;
        let (tag, place) = fields.split_first_chunk()?;
        let place = Place::from_bytes(place.try_into().ok()?);
        (place.time_ms < TIME_END).then_some(FieldRecord { tag: *tag, place })
    }
}

/// The body of a system entry of subtype [`INDEX_SUBTYPE`](crate::leaf::INDEX_SUBTYPE).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Declaration {
    /// The ledger gets this index.
    Add(Rule),
    /// It loses it.
    Drop(Rule),
}

impl Declaration {
    /// The body of the system leaf.
    pub fn to_body(&self) -> Vec<u8> {
        let (mut body, rule) = match self {
            Declaration::Add(rule) => (alloc::vec![VERSION, 1], rule),
            Declaration::Drop(rule) => (alloc::vec![VERSION, 2], rule),
        };
        rule.encode_into(&mut body);
        body
    }

    /// Reads a body.
    ///
    /// # Errors
    /// The first rule that it breaks.
    pub fn parse(body: &[u8]) -> Result<Declaration, IndexError> {
        let mut cursor = read_version(body)?;
        let (action, rule) = (cursor.u8("action")?, Rule::read_from(&mut cursor)?);
        cursor.end()?;
        match action {
            1 => Ok(Declaration::Add(rule)),
            2 => Ok(Declaration::Drop(rule)),
            _ => Err(IndexError::Malformed("the action must be 1 or 2")),
        }
    }
}

/// The indexes of a ledger, oldest first, each with the leaf index of its declaration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Indexes(Vec<(LeafIndex, Rule)>);

impl Indexes {
    /// Applies the next declaration. One that lost a race with another has no effect.
    pub fn apply(&mut self, index: LeafIndex, declaration: Declaration) {
        match declaration {
            Declaration::Add(new) => {
                let is_taken = self.find(&new.prefix, new.field.as_str()).is_some()
                    || self.iter().any(|(_, rule)| rule.salt == new.salt);
                if !is_taken && self.0.len() < INDEXES_MAX {
                    self.0.push((index, new));
                }
            }
            Declaration::Drop(old) => self.0.retain(|(_, rule)| *rule != old),
        }
    }

    /// The index of a prefix and field.
    pub fn find(&self, prefix: &str, field: &str) -> Option<(LeafIndex, &Rule)> {
        self.iter().find(|(_, rule)| rule.is_of(prefix, field))
    }

    /// All indexes.
    pub fn iter(&self) -> impl Iterator<Item = (LeafIndex, &Rule)> {
        self.0.iter().map(|(index, rule)| (*index, rule))
    }
}

/// The body of a system entry of subtype [`INDEX_STATE_SUBTYPE`](crate::leaf::INDEX_STATE_SUBTYPE).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IndexState {
    /// The index.
    pub rule: Rule,
    /// The state is of the leaves below this size.
    pub covered: TreeSize,
    /// The time of the last of these leaves.
    pub last_ms: u64,
    /// The number of records and the root hash of each of the [`runs`], oldest first.
    pub runs: Vec<(u64, Hash)>,
}

impl IndexState {
    /// An index state.
    pub const fn new(
        rule: Rule,
        covered: TreeSize,
        last_ms: u64,
        runs: Vec<(u64, Hash)>,
    ) -> IndexState {
        IndexState { rule, covered, last_ms, runs }
    }

    /// The leaves, number of records and root hash of each run, oldest first.
    pub fn runs(&self) -> impl DoubleEndedIterator<Item = (Range<u64>, u64, &Hash)> {
        runs(self.covered)
            .into_iter()
            .zip(&self.runs)
            .map(|(leaves, (length, root))| (leaves, *length, root))
    }

    /// The body of the system leaf.
    pub fn to_body(&self) -> Vec<u8> {
        let mut body = alloc::vec![VERSION];
        self.rule.encode_into(&mut body);
        body.extend_from_slice(&self.covered.get().to_be_bytes());
        body.extend_from_slice(&self.last_ms.to_be_bytes());
        for (length, root) in &self.runs {
            body.extend_from_slice(&length.to_be_bytes());
            body.extend_from_slice(&root.0);
        }
        body
    }

    /// Reads the body of the index state at `index`.
    ///
    /// # Errors
    /// The first rule that it breaks.
    pub fn parse(body: &[u8], index: LeafIndex) -> Result<IndexState, IndexError> {
        let mut cursor = read_version(body)?;
        let rule = Rule::read_from(&mut cursor)?;
        let (covered, last_ms) =
            (TreeSize::new(cursor.u64("covered size")?), cursor.u64("last time")?);
        if covered.is_empty() || covered.get() > index.get() {
            return Err(IndexError::Malformed("it covers no leaf, or itself"));
        }
        let mut state = IndexState { rule, covered, last_ms, runs: Vec::new() };
        for leaves in runs(covered) {
            let (length, root) =
                (cursor.u64("number of records")?, Hash(cursor.array("root hash")?));
            if length > leaves.end - leaves.start || (length == 0 && root != empty_root()) {
                return Err(IndexError::Malformed(
                    "a run has more records than leaves, or a root hash without records",
                ));
            }
            state.runs.push((length, root));
        }
        cursor.end()?;
        Ok(state)
    }
}
