//! Erasure entries: system leaves of subtype 5. `docs/format-erasure.md` has the byte map.
//!
//! An entry orders an erasure, sets a rule for erasures, or reports them done. Two leaves decide whether an erasure
//! [covers](Erasure::covers) a put, so an outsider can tell erasure from loss.

use alloc::borrow::ToOwned as _;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::index::{LeafIndex, TreeSize};
use crate::leaf::{Cursor, KEY_LENGTH_MAX, Leaf, LeafError, LeafKind, SystemKind, push_prefixed};
use crate::readable::show_key;

/// Longest reference, in bytes.
pub const REFERENCE_LENGTH_MAX: usize = 64;

const VERSION: u8 = 1;

/// Why a leaf is no erasure entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ErasureError {
    /// A leaf of another kind.
    #[error("the entry is not an erasure entry")]
    OtherKind,
    /// Cut short, or bytes follow.
    #[error("erasure entry is malformed: {0}")]
    Cut(#[from] LeafError),
    /// It breaks a rule of the format.
    #[error("{0}")]
    Malformed(&'static str),
    /// A later version of the format.
    #[error(
        "erasure entry has version {0}, this software knows version 1; it needs a newer version of scribe"
    )]
    UnknownVersion(u8),
}

/// A range of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Keys {
    /// The first key.
    pub start: Vec<u8>,
    /// The first key after the range; `None` if it has no end.
    pub end: Option<Vec<u8>>,
}

impl Keys {
    /// The keys from `start` up to but not including `end`.
    pub fn between(start: &[u8], end: Option<&[u8]>) -> Keys {
        Keys { start: start.to_vec(), end: end.map(<[u8]>::to_vec) }
    }

    /// Exactly this key.
    pub fn one(key: &[u8]) -> Keys {
        Keys { start: key.to_vec(), end: Some([key, &[0]].concat()) }
    }

    /// All keys that begin with `prefix`.
    pub fn prefix(prefix: &[u8]) -> Keys {
        let end = prefix.iter().rposition(|byte| *byte != 0xff).map(|last| {
            let mut end = prefix[..=last].to_vec();
            end[last] += 1;
            end
        });
        Keys { start: prefix.to_vec(), end }
    }

    /// The keys of a query's prefix: one key, all below a name that ends in `/`, or all keys if it is empty.
    pub fn of_name(name: &str) -> Keys {
        if name.is_empty() || name.ends_with('/') {
            Keys::prefix(name.as_bytes())
        } else {
            Keys::one(name.as_bytes())
        }
    }

    /// The key, if the range has exactly one.
    pub fn as_one(&self) -> Option<&[u8]> {
        (*self == Keys::one(&self.start)).then_some(&self.start)
    }

    /// The prefix, if the range has all keys that begin with it.
    pub fn as_prefix(&self) -> Option<&[u8]> {
        (*self == Keys::prefix(&self.start)).then_some(&self.start)
    }

    /// Whether the range has this key.
    pub fn has(&self, key: &[u8]) -> bool {
        &self.start[..] <= key && self.ends_after(key)
    }

    /// Whether the range has each key of `other`.
    pub fn contains(&self, other: &Keys) -> bool {
        let ends_within = |end: &Vec<u8>| other.end.as_ref().is_some_and(|other| other <= end);
        self.start <= other.start && self.end.as_ref().is_none_or(ends_within)
    }

    /// Whether both ranges share a key.
    pub fn overlaps(&self, other: &Keys) -> bool {
        self.ends_after(&other.start) && other.ends_after(&self.start)
    }

    fn ends_after(&self, key: &[u8]) -> bool {
        self.end.as_deref().is_none_or(|end| key < end)
    }
}

impl fmt::Display for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = show_key(&self.start);
        match &self.end {
            None if self.start.is_empty() => f.write_str("all keys"),
            _ if self.as_one().is_some() => write!(f, "the key `{start}`"),
            _ if self.as_prefix().is_some() => write!(f, "the keys below `{start}`"),
            Some(end) => write!(f, "the keys from `{start}` before `{}`", show_key(end)),
            None => write!(f, "the keys from `{start}` on"),
        }
    }
}

/// Why values are erased. The numbers are the bytes in the leaf.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[repr(u8)]
pub enum Ground {
    /// A person has asked for it.
    Request = 1,
    /// The value was written by mistake.
    Mistake = 2,
    /// A rule of retention is due.
    Retention = 3,
    /// The value is lost for good.
    Lost = 4,
    /// A newer copy of the ledger has erased it.
    Again = 5,
}

impl Ground {
    /// All grounds.
    pub const ALL: &'static [Ground] =
        &[Ground::Request, Ground::Mistake, Ground::Retention, Ground::Lost, Ground::Again];

    /// Its name in commands and JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Ground::Request => "request",
            Ground::Mistake => "mistake",
            Ground::Retention => "retention",
            Ground::Lost => "lost",
            Ground::Again => "again",
        }
    }
}

/// What a done entry says about the archive. The numbers are the bytes in the leaf.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
#[repr(u8)]
pub enum InArchive {
    /// The ledger has no archive.
    NoArchive = 0,
    /// The objects are replaced.
    Replaced = 1,
    /// The objects are replaced, but the store may keep their older versions.
    MayKeepVersions = 2,
}

/// What an erasure entry does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Erases the puts of the keys below a leaf index.
    Erase {
        /// Why.
        ground: Ground,
        /// The covered puts are among so many entries.
        below: TreeSize,
        /// Whether only the last of these entries is covered.
        only_last: bool,
    },
    /// Forbids erasures of the keys.
    Hold {
        /// Only entries younger than this are held; 0 holds all.
        age_ms: u64,
    },
    /// Has the ledger erase values of the keys at an age.
    Retain {
        /// That age.
        age_ms: u64,
    },
    /// Demands a request before each erasure. The newest guard counts. Without delay and second author there is none.
    Guard {
        /// How long a request waits.
        delay_ms: u64,
        /// Whether another author must confirm it.
        second_author: bool,
    },
    /// Ends a request, a hold, a rule of retention or a permission.
    End {
        /// Its entry.
        of: LeafIndex,
    },
    /// Reports that each erasure among the first entries is carried out.
    Done {
        /// The number of these entries.
        below: TreeSize,
        /// What became of the archive.
        archive: InArchive,
    },
    /// Gives a principal the permission to erase and delete the keys.
    Allow {
        /// The principal's id.
        principal: u64,
    },
}

/// An erasure entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erasure {
    /// What it does.
    pub action: Action,
    /// The keys that it is about; all keys for a guard, an end and a done entry.
    pub keys: Keys,
    /// Whether it is only a request, which has no effect.
    pub requested: bool,
    /// The request that it confirms, or the rule of retention that it follows.
    pub basis: Option<LeafIndex>,
    /// A ticket or a case number; may be empty.
    pub reference: String,
}

impl Erasure {
    /// An entry that is no request, and has neither basis nor reference.
    pub fn new(action: Action, keys: Keys) -> Erasure {
        Erasure { action, keys, requested: false, basis: None, reference: String::new() }
    }

    /// Reads the leaf at `index`.
    ///
    /// # Errors
    /// The leaf is of another kind, or breaks a rule of the format.
    pub fn of_leaf(leaf: &Leaf<'_>, index: LeafIndex) -> Result<Erasure, ErasureError> {
        if leaf.system_kind() != Some(SystemKind::Erasure) {
            return Err(ErasureError::OtherKind);
        }
        let erasure = Erasure::parse(leaf.key, leaf.body)?;
        erasure.check_at(index)?;
        Ok(erasure)
    }

    /// Reads key and body of a leaf whose index is not known yet. See [`Erasure::check_at`].
    ///
    /// # Errors
    /// They break a rule of the format.
    pub fn parse(key: &[u8], body: &[u8]) -> Result<Erasure, ErasureError> {
        let mut cursor = Cursor { bytes: body };
        let version = cursor.u8("version")?;
        if version != VERSION {
            return Err(ErasureError::UnknownVersion(version));
        }
        let [action, detail, requested] = cursor.array("action")?;
        let (from, below) = (cursor.u64("from")?, TreeSize::new(cursor.u64("below")?));
        let (basis, age_ms) = (cursor.u64("basis")?, cursor.u64("age")?);
        let length = cursor.u16("length of the end key")?;
        let end = cursor.take("end key", length.into())?;
        let length = cursor.u8("length of the reference")?;
        let reference = core::str::from_utf8(cursor.take("reference", length.into())?);
        cursor.end()?;
        let unknown = ErasureError::Malformed("an erasure entry has an unknown action or detail");
        let action = match action {
            1 => {
                let ground = Ground::ALL.iter().find(|ground| **ground as u8 == detail);
                Action::Erase { ground: *ground.ok_or(unknown)?, below, only_last: from != 0 }
            }
            2 => Action::Hold { age_ms },
            3 => Action::Retain { age_ms },
            4 => Action::Guard { delay_ms: age_ms, second_author: detail == 1 },
            5 => Action::End { of: LeafIndex::new(from) },
            6 => {
                let all = [InArchive::NoArchive, InArchive::Replaced, InArchive::MayKeepVersions];
                Action::Done { below, archive: *all.get(usize::from(detail)).ok_or(unknown)? }
            }
            7 => Action::Allow { principal: from },
            _ => return Err(unknown),
        };
        let erasure = Erasure {
            action,
            keys: Keys::between(key, Some(end).filter(|end| !end.is_empty())),
            requested: requested == 1,
            basis: (basis != 0).then_some(LeafIndex::new(basis)),
            reference: reference.map_err(|_| BAD_REFERENCE)?.to_owned(),
        };
        erasure.check()?;
        if erasure.to_body() != body {
            return Err(ErasureError::Malformed(
                "an erasure entry has a field that its action does not allow",
            ));
        }
        Ok(erasure)
    }

    /// The body of its leaf. The leaf's key is the first of [`Erasure::keys`].
    pub fn to_body(&self) -> Vec<u8> {
        let (action, detail, from, below, age_ms) = match self.action {
            Action::Erase { ground, below, only_last } => {
                let from = if only_last { below.get().saturating_sub(1) } else { 0 };
                (1, ground as u8, from, below.get(), 0)
            }
            Action::Hold { age_ms } => (2, 0, 0, 0, age_ms),
            Action::Retain { age_ms } => (3, 0, 0, 0, age_ms),
            Action::Guard { delay_ms, second_author } => (4, second_author.into(), 0, 0, delay_ms),
            Action::End { of } => (5, 0, of.get(), 0, 0),
            Action::Done { below, archive } => (6, archive as u8, 0, below.get(), 0),
            Action::Allow { principal } => (7, 0, principal, 0, 0),
        };
        let mut body = alloc::vec![VERSION, action, detail, self.requested.into()];
        for number in [from, below, self.basis.map_or(0, LeafIndex::get), age_ms] {
            body.extend_from_slice(&number.to_be_bytes());
        }
        push_prefixed(&mut body, self.keys.end.as_deref().unwrap_or_default());
        body.push(u8::try_from(self.reference.len()).unwrap_or(u8::MAX));
        body.extend_from_slice(self.reference.as_bytes());
        body
    }

    /// Checks the rules of the format that need no leaf index.
    ///
    /// # Errors
    /// The rule that is broken.
    pub fn check(&self) -> Result<(), ErasureError> {
        let Erasure { action, keys, requested, basis, reference } = self;
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if reference.len() > REFERENCE_LENGTH_MAX || !reference.bytes().all(allowed) {
            return Err(BAD_REFERENCE);
        }
        let end_length = keys.end.as_ref().map_or(0, Vec::len);
        let rule = match *action {
            _ if keys.start.len() > KEY_LENGTH_MAX || end_length > KEY_LENGTH_MAX + 1 => {
                "a key or prefix has at most 1024 bytes"
            }
            _ if !keys.ends_after(&keys.start) => "a range of keys ends after its start",
            _ if *requested && basis.is_some() => "a request has no basis",
            Action::Erase { .. } | Action::Retain { .. } if keys.start.is_empty() => {
                "an empty key or prefix would erase the whole ledger"
            }
            Action::Erase { below, .. } if below.get() < 2 => "an erasure reaches entry 1 at least",
            Action::Retain { age_ms: 0 } => "the age of a retention rule must be above 0",
            Action::Guard { .. } | Action::End { .. } | Action::Done { .. }
                if *keys != Keys::default() =>
            {
                "a guard, an end and a done entry name no keys"
            }
            Action::Hold { .. } | Action::Done { .. } | Action::Allow { .. }
                if *requested || basis.is_some() =>
            {
                "a hold, a right and a done entry need no request"
            }
            _ => return Ok(()),
        };
        Err(ErasureError::Malformed(rule))
    }

    /// Checks that the entry at `index` names only earlier entries.
    ///
    /// # Errors
    /// It names a later one.
    pub fn check_at(&self, index: LeafIndex) -> Result<(), ErasureError> {
        let is_earlier = match self.action {
            Action::Erase { below, .. } | Action::Done { below, .. } => !below.contains(index),
            Action::End { of } => of < index,
            Action::Allow { principal } => principal < index.get(),
            Action::Hold { .. } | Action::Retain { .. } | Action::Guard { .. } => true,
        };
        match is_earlier && self.basis.is_none_or(|basis| basis < index) {
            true => Ok(()),
            false => Err(ErasureError::Malformed("an erasure entry names only earlier entries")),
        }
    }

    /// Whether it erases the value of the leaf at `index`. Only puts are ever covered.
    pub fn covers(&self, leaf: &Leaf<'_>, index: LeafIndex) -> bool {
        leaf.kind == LeafKind::Put && self.covers_put(leaf.key, index)
    }

    /// As [`Erasure::covers`], for a put of this key.
    pub fn covers_put(&self, key: &[u8], index: LeafIndex) -> bool {
        let Action::Erase { below, only_last, .. } = self.action else { return false };
        let is_reached =
            if only_last { below.last_index() == Some(index) } else { below.contains(index) };
        !self.requested && is_reached && self.keys.has(key)
    }

    /// Whether it would cover a put of one of these keys among these leaves.
    pub fn may_cover(&self, keys: &Keys, leaves: &core::ops::Range<u64>) -> bool {
        let Action::Erase { below, only_last, .. } = self.action else { return false };
        let first = if only_last { below.get().saturating_sub(1) } else { 0 };
        !self.requested
            && first.max(leaves.start) < below.get().min(leaves.end)
            && self.keys.overlaps(keys)
    }

    /// Whether it erases values.
    pub fn erases(&self) -> bool {
        !self.requested && matches!(self.action, Action::Erase { .. })
    }

    /// Whether it reports the erasure at `index` as carried out.
    pub fn reports_done(&self, index: LeafIndex) -> bool {
        matches!(self.action, Action::Done { below, .. } if below.contains(index))
    }
}

const BAD_REFERENCE: ErasureError =
    ErasureError::Malformed("a reference has at most 64 of A-Z a-z 0-9 - _ .");
