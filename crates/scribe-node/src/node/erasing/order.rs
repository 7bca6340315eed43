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
        /// Whether a key is deleted first if its current value is erased.
        tombstones: bool,
    },
    /// Sets a hold, a rule of retention, the guard or a right. A new rule of retention runs at once.
    Rule(Action, Keys),
    /// Ends a hold, a rule of retention or a right. Or cancels a request, and the others of its transaction.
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
    /// Only counts and judges.
    pub dry_run: bool,
    /// A repetition with the same key gets the first entries, and writes nothing.
    pub idempotency_key: Option<String>,
    /// An operator or a principal.
    pub writer: Writer,
}

impl ErasureOrder {
    /// An order without reference and idempotency key.
    pub fn new(what: Order, writer: Writer) -> Self {
        Self { what, reference: String::new(), dry_run: false, idempotency_key: None, writer }
    }

    pub(super) fn fingerprint(&self) -> [u8; 16] {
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
    /// Keys that it has deleted.
    pub deleted: u64,
    /// The values are among so many entries.
    pub below: TreeSize,
    /// Its entries. If it has written none: earlier ones that say the same, at most 1,024.
    pub entries: Vec<LeafIndex>,
    /// Whether they are only requests, because of a guard.
    pub requested: bool,
    /// Whether this call has written them.
    pub written: bool,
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
}
