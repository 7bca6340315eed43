//! What a caller orders, and what it gets back.

use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::hash::sha256;
use scribe_proof::index::{LeafIndex, TreeSize};

use crate::access::rules::Writer;
use crate::node::error::ReadError;
use crate::node::members::AdminError;
use crate::sequencer::error::AppendError;

/// An erasure, or a change of its rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    /// Erases the values of some keys.
    Erase {
        /// The keys.
        keys: Keys,
        /// Only these versions, at most 1,024. Each must be a put of one of the keys.
        indexes: Option<Vec<LeafIndex>>,
        /// Why.
        ground: Ground,
        /// Only versions among so many entries, such as [`Ordered::below`] of a dry run.
        below: Option<TreeSize>,
        /// Whether a key is deleted if its current value is erased.
        tombstones: bool,
    },
    /// Sets a hold, a rule of retention, the guard or a permission. A new rule of retention runs at once.
    Rule(Action, Keys),
    /// Ends a hold, a rule of retention or a permission. Or cancels a request, and the others of its transaction.
    End(LeafIndex),
    /// Confirms a request, and the others of its transaction.
    Confirm {
        /// Its entry.
        request: LeafIndex,
        /// As for [`Order::Erase`].
        tombstones: bool,
    },
    /// Erases what the rules of retention make due, also if it is overdue.
    RunRetention,
}

/// An [`Order`], and who gives it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErasureOrder {
    /// What to do.
    pub what: Order,
    /// A ticket or a case number. It stays in the ledger for ever.
    pub reference: String,
    /// Only counts and validates.
    pub dry_run: bool,
    /// A repetition with the same key gets the first entries, and writes nothing.
    pub idempotency_key: Option<String>,
    /// An operator or a principal.
    pub writer: Writer,
}

/// What widens or narrows an order, and how its keys were given.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scope {
    /// Erases what no hold covers. Without it, a hold refuses the whole order.
    pub except_held: bool,
    /// With indexes: erases all versions of their keys.
    pub all_versions: bool,
    /// With indexes: also erases these versions, and all older versions of their keys.
    pub through: Vec<LeafIndex>,
    /// The keys of a rule were given as a key or a prefix, which may be mistaken, and not as an exact range.
    pub is_named: bool,
}

impl ErasureOrder {
    /// An order without reference and idempotency key.
    pub fn new(what: Order, writer: Writer) -> Self {
        Self { what, reference: String::new(), dry_run: false, idempotency_key: None, writer }
    }

    pub(super) fn fingerprint(&self, scope: &Scope) -> [u8; 16] {
        let none = Keys::default();
        let (kind, action, keys, indexes) = match &self.what {
            Order::Erase { keys, indexes, ground, below, .. } => {
                let (below, only_last) = (below.unwrap_or_default(), indexes.is_some());
                (1, Action::Erase { ground: *ground, below, only_last }, keys, indexes.as_deref())
            }
            Order::Rule(action, keys) => (2, *action, keys, None),
            Order::End(of) => (3, Action::End { of: *of }, &none, None),
            Order::Confirm { request, .. } => (4, Action::End { of: *request }, &none, None),
            Order::RunRetention => (5, Action::End { of: LeafIndex::FIRST }, &none, None),
        };
        let mut erasure = Erasure::new(action, keys.clone());
        erasure.reference.clone_from(&self.reference);
        let mut bytes =
            [&[0xe0 + kind][..], &erasure.to_body(), sha256(&keys.start).as_bytes()].concat();
        bytes.extend(indexes.into_iter().flatten().flat_map(|index| index.get().to_be_bytes()));
        // Only if set, so that a retry across an upgrade is the same request.
        let flags = u8::from(scope.except_held) | u8::from(scope.all_versions) << 1;
        bytes.extend(Some(flags).filter(|flags| *flags != 0));
        if !scope.through.is_empty() {
            bytes.extend(scope.through.iter().flat_map(|index| index.get().to_be_bytes()));
            bytes.extend((scope.through.len() as u32).to_be_bytes());
        }
        sha256(&bytes).as_bytes().first_chunk().copied().unwrap_or_default()
    }
}

/// What an order has done, or would do.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ordered {
    /// Values that it erases, and that were not erased before.
    pub values: u64,
    /// Their keys.
    pub keys: u64,
    /// How many of the values are the newest version of their key.
    pub current: u64,
    /// The first few of their keys.
    pub first_keys: Vec<Vec<u8>>,
    /// Keys that it has deleted.
    pub deleted: u64,
    /// Of a dry run: keys that it would delete.
    pub would_delete: u64,
    /// Of an order by indexes: the keys that keep other values.
    pub partly: Vec<Vec<u8>>,
    /// Of an order that goes around holds: what stays.
    pub held: Vec<Kept>,
    /// The values are among so many entries.
    pub below: TreeSize,
    /// Its entries. If it has written none: earlier ones that say the same, at most 1,024.
    pub entries: Vec<LeafIndex>,
    /// Whether they are only requests, because of a guard.
    pub requested: bool,
    /// Whether this call has written them.
    pub written: bool,
    /// After a hold is set or ended, if the ledger has an archive: whether the archive has the change.
    pub archived: Option<bool>,
    /// Of the end of a hold: the references of the orders that it leaves open.
    pub open_orders: Vec<String>,
}

/// Values that an order leaves out because of one hold. Several holds may keep the same value.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Kept {
    /// The hold's entry.
    pub hold: LeafIndex,
    /// How many there are.
    pub values: u64,
    /// Their keys.
    pub keys: u64,
    /// The first few of those.
    pub first_keys: Vec<Vec<u8>>,
}

impl Kept {
    pub(super) fn of(hold: LeafIndex, Ordered { values, keys, first_keys, .. }: Ordered) -> Kept {
        Kept { hold, values, keys, first_keys }
    }
}

/// Why an order failed.
#[derive(Debug, thiserror::Error)]
pub enum OrderError {
    /// It breaks a rule, or was not written.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The ledger cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The ledger cannot get the format level of erasure.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// The erasure is in force, but some of its keys are not deleted. The same order deletes the rest.
    #[error("erasure {entry} is in force, but only {deleted} of its keys are deleted: {cause}")]
    Unfinished {
        /// Its last entry.
        entry: LeafIndex,
        /// The keys that this call is sure to have deleted.
        deleted: u64,
        /// What has stopped it.
        cause: Box<OrderError>,
    },
}

pub(super) fn invalid(rule: impl ToString, hint: Option<&str>) -> OrderError {
    AppendError::Invalid { rule: rule.to_string(), hint: hint.map(str::to_owned) }.into()
}

/// The prefix of these keys, if it ends within a name.
pub(super) fn unfinished_prefix(keys: &Keys) -> Option<&[u8]> {
    // A byte outside ASCII is part of a letter.
    let is_in_name = |byte: &u8| byte.is_ascii_alphanumeric() || !byte.is_ascii();
    keys.as_prefix().filter(|prefix| prefix.last().is_some_and(is_in_name))
}

impl Order {
    /// Checks an erasure whose keys were named by a prefix: `customers/104` would also erase `customers/1042`.
    ///
    /// # Errors
    /// The order erases all values under a prefix that ends within a name.
    pub fn expect_whole_prefix(&self) -> Result<(), OrderError> {
        // A repeated erasure was accepted once, perhaps by an earlier release.
        let prefix = match self {
            Order::Erase { ground: Ground::Again, .. } => None,
            Order::Erase { keys, indexes: None, .. } => unfinished_prefix(keys),
            _ => None,
        };
        let Some(prefix) = prefix else { return Ok(()) };
        let shown = |end: &[u8]| scribe_proof::readable::show_key(&[prefix, end].concat());
        let rule = format!(
            "nothing was erased: the prefix `{}` ends within a name, so it also matches a key like `{}`",
            shown(b""),
            shown(b"0")
        );
        let hint = format!(
            "end it with the separator, as in `{}`, or name one key. The HTTP API also accepts any range from `start` to `end`",
            shown(b"/")
        );
        Err(invalid(rule, Some(&hint)))
    }
}
