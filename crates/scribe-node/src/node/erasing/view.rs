//! What a plan reads of the ledger. A table can stand in for the store.

use std::io;
use std::ops::Range;

use scribe_proof::erasure::{Erasure, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{Leaf, LeafKind, SystemKind};

use crate::ledger::erasures::{Erasures, Logged};
use crate::node::reading::has_no_version;
use crate::store::{Put, Store};

/// Keys, versions and erasure entries, without values. Each call may block.
pub(super) trait LedgerView {
    /// As [`fold_puts`].
    fn fold_puts<T: Default>(
        &self,
        keys: &Keys,
        leaves: Range<u64>,
        all_current: bool,
        add: impl FnMut(&mut T, Put<'_>) -> io::Result<()>,
    ) -> io::Result<T>;

    /// The newest version of a key.
    fn newest(&self, key: &[u8]) -> io::Result<Option<LeafIndex>>;

    /// Whether any of these keys has a version.
    fn has_versions(&self, keys: &Keys) -> io::Result<bool>;

    /// How many entries are not newer than a time.
    fn size_at_time(&self, time_ms: u64) -> io::Result<TreeSize>;

    fn with_erasures<T>(&self, read: impl FnOnce(&Erasures) -> T) -> io::Result<T>;

    /// Whether a plan must leave a put out, because a request of its order covers it.
    fn is_requested(&self, _key: &[u8], _index: LeafIndex) -> bool {
        false
    }
}

impl LedgerView for Store {
    fn fold_puts<T: Default>(
        &self,
        keys: &Keys,
        leaves: Range<u64>,
        all_current: bool,
        add: impl FnMut(&mut T, Put<'_>) -> io::Result<()>,
    ) -> io::Result<T> {
        self.fold_puts(keys, leaves, all_current, add)
    }

    fn newest(&self, key: &[u8]) -> io::Result<Option<LeafIndex>> {
        Ok(self.latest(key, self.applied_size())?.map(|newest| newest.index))
    }

    fn has_versions(&self, keys: &Keys) -> io::Result<bool> {
        Ok(!has_no_version(self, keys.clone(), self.applied_size())?)
    }

    fn size_at_time(&self, time_ms: u64) -> io::Result<TreeSize> {
        Store::size_at_time(self, time_ms)
    }

    fn with_erasures<T>(&self, read: impl FnOnce(&Erasures) -> T) -> io::Result<T> {
        Store::with_erasures(self, read)
    }
}

/// The puts that some requests would erase.
#[derive(Debug, Default)]
pub(super) struct RequestedPuts(Erasures);

impl RequestedPuts {
    /// Requests must come in the ledger's order.
    pub(super) fn add(&mut self, request: &Logged) {
        let erasure = Erasure::new(request.erasure.action, request.erasure.keys.clone());
        fold_entry(&mut self.0, request.transaction, request.index, &erasure);
    }

    pub(super) fn has(&self, key: &[u8], index: LeafIndex) -> bool {
        self.0.erased_by(key, index).is_some()
    }
}

/// A ledger, as one order sees it under a guard.
pub(super) struct WithRequests<V>(pub(super) V, pub(super) RequestedPuts);

impl<V: LedgerView> LedgerView for WithRequests<V> {
    fn fold_puts<T: Default>(
        &self,
        keys: &Keys,
        leaves: Range<u64>,
        all_current: bool,
        add: impl FnMut(&mut T, Put<'_>) -> io::Result<()>,
    ) -> io::Result<T> {
        self.0.fold_puts(keys, leaves, all_current, add)
    }

    fn newest(&self, key: &[u8]) -> io::Result<Option<LeafIndex>> {
        self.0.newest(key)
    }

    fn has_versions(&self, keys: &Keys) -> io::Result<bool> {
        self.0.has_versions(keys)
    }

    fn size_at_time(&self, time_ms: u64) -> io::Result<TreeSize> {
        self.0.size_at_time(time_ms)
    }

    fn with_erasures<T>(&self, read: impl FnOnce(&Erasures) -> T) -> io::Result<T> {
        self.0.with_erasures(read)
    }

    fn is_requested(&self, key: &[u8], index: LeafIndex) -> bool {
        self.1.has(key, index)
    }
}

/// Adds an entry without author and time to a fold of the caller's own.
pub(super) fn fold_entry(
    fold: &mut Erasures,
    transaction: LeafIndex,
    index: LeafIndex,
    entry: &Erasure,
) {
    let leaf = Leaf {
        kind: LeafKind::System,
        subtype: SystemKind::Erasure as u16,
        transaction_position: (index.get() - transaction.get()).try_into().unwrap_or(0),
        key: &entry.keys.start,
        body: &entry.to_body(),
        ..Leaf::PUT
    };
    fold.fold(index, &leaf);
}
