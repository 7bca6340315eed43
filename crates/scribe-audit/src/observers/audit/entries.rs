//! The rules that entries must keep in order, whatever their source. Pure.

use scribe_proof::leaf::{Leaf, LeafKind};

use super::authors::Authors;
use crate::export::announced::Announced;
use crate::ledger::batch::Opening;
use crate::ledger::opening::Opened;
use crate::observers::later::unknown_body;

#[derive(Debug, Default, Clone)]
pub(crate) struct EntryRules {
    pub(crate) first_timestamp_ms: Option<u64>,
    pub(crate) last_timestamp_ms: u64,
    /// Operation that the next leaf must be, and how many its transaction has. `None` between transactions.
    transaction: Option<(u16, u16)>,
    pub(crate) values: u64,
    /// Puts without an opening. [`super::lineage::Lineage`] checks that they are erased.
    pub(crate) missing: u64,
    pub(crate) system_entries: u64,
    /// Whether an entry says that those before it are from another copy of the ledger.
    pub(crate) has_restore: bool,
    pub(crate) announced: Announced,
    pub(crate) authors: Authors,
}

/// A broken rule; the caller adds the place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Broken {
    pub(crate) key: Vec<u8>,
    pub(crate) reason: String,
}

impl EntryRules {
    pub(crate) fn after(last_timestamp_ms: u64) -> EntryRules {
        EntryRules { last_timestamp_ms, ..EntryRules::default() }
    }

    /// Parses a leaf, and checks it against the leaf before it.
    pub(crate) fn leaf<'a>(&mut self, bytes: &'a [u8]) -> Result<Leaf<'a>, Broken> {
        let leaf = Leaf::parse(bytes).map_err(|error| Broken {
            key: Vec::new(),
            reason: format!("the leaf is malformed: {error}"),
        })?;
        let broken = |reason: String| Broken { key: leaf.key.to_vec(), reason };
        if let Some(reason) = unknown_body(&leaf) {
            return Err(broken(reason));
        }
        if leaf.timestamp_ms < self.last_timestamp_ms {
            return Err(broken(format!(
                "timestamps never decrease: found {} ms, the entry before has {} ms",
                leaf.timestamp_ms, self.last_timestamp_ms
            )));
        }
        self.last_timestamp_ms = leaf.timestamp_ms;
        self.first_timestamp_ms.get_or_insert(leaf.timestamp_ms);
        let place = (leaf.transaction_position, leaf.transaction_length);
        let expected = self.transaction.unwrap_or((0, place.1));
        if place != expected {
            return Err(broken(format!(
                "a transaction is contiguous: found operation {} of {}, expected {} of {}",
                place.0, place.1, expected.0, expected.1
            )));
        }
        self.transaction = (place.0 + 1 < place.1).then_some((place.0 + 1, place.1));
        self.has_restore |= leaf.system_kind() == Some(scribe_proof::SystemKind::Restore);
        self.announced.take(&leaf);
        self.authors.follow(&leaf).map_err(broken)?;
        Ok(leaf)
    }

    /// Checks the leaf's commitment against salt, metadata and value.
    pub(crate) fn opening(
        &mut self,
        leaf: &Leaf<'_>,
        private: Option<Opening<'_>>,
    ) -> Result<(), Broken> {
        let broken = |reason: String| Broken { key: leaf.key.to_vec(), reason };
        match Opened::of_borrowed(leaf, private) {
            Opened::System => self.system_entries += 1,
            Opened::Value => self.values += 1,
            Opened::Unexpected => {
                return Err(broken("a system entry has no value, found one".into()));
            }
            Opened::Missing if leaf.kind == LeafKind::Put => self.missing += 1,
            Opened::Missing => return Err(broken("salt, metadata and value are missing".into())),
            Opened::Wrong { found, committed } => {
                return Err(broken(format!(
                    "salt, metadata and value hash to {found}, the leaf commits to {committed}"
                )));
            }
        }
        Ok(())
    }

    /// As [`EntryRules::opening`], for a record as a batch stores it: empty, or an opening.
    pub(crate) fn record(&mut self, leaf: &Leaf<'_>, record: &[u8]) -> Result<(), Broken> {
        let private = Opening::parse(record);
        if private.is_none() && !record.is_empty() {
            return Err(Broken {
                key: leaf.key.to_vec(),
                reason: format!("an opening of {} bytes is too short", record.len()),
            });
        }
        self.opening(leaf, private)
    }

    /// Says what is missing if the last transaction is not complete.
    pub(crate) fn open_transaction(&self) -> Option<String> {
        let (position, length) = self.transaction?;
        Some(format!(
            "a transaction is never split: {position} of its {length} operations are here"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use scribe_proof::Hash;
    use scribe_proof::hash::leaf_hash;

    impl EntryRules {
        fn entry(&mut self, bytes: &[u8], record: &[u8]) -> Result<Hash, Broken> {
            let leaf = self.leaf(bytes)?;
            self.record(&leaf, record)?;
            Ok(leaf_hash(bytes))
        }
    }

    fn leaf(timestamp_ms: u64, position: u16, length: u16, value: &[u8]) -> (Vec<u8>, Vec<u8>) {
        let salt = [7; 16];
        let leaf = Leaf {
            timestamp_ms,
            transaction_position: position,
            transaction_length: length,
            commitment: scribe_proof::commitment(&salt, &[0, 0], value),
            key: b"k",
            ..Leaf::PUT
        };
        let bytes = leaf.encode().unwrap();
        let record = [&salt[..], &[0, 2], &[0, 0], value].concat();
        (bytes, record)
    }

    #[test]
    fn changed_salt_metadata_or_value_is_refused() {
        let (bytes, record) = leaf(5, 0, 1, b"value");
        assert_eq!(EntryRules::default().entry(&bytes, &record).unwrap(), leaf_hash(&bytes));
        for at in 0..record.len() {
            let mut changed = record.clone();
            changed[at] ^= 1;
            let broken = EntryRules::default().entry(&bytes, &changed);
            assert!(broken.is_err(), "byte {at}");
        }
        for cut in 1..record.len() {
            let broken = EntryRules::default().entry(&bytes, &record[..cut]);
            assert!(broken.is_err(), "cut at {cut}");
        }
        let mut rules = EntryRules::default();
        rules.entry(&bytes, &[]).unwrap();
        assert_eq!((rules.values, rules.missing), (0, 1));
    }

    #[test]
    fn entries_out_of_order_are_refused() {
        let mut rules = EntryRules::after(6);
        let (bytes, record) = leaf(5, 0, 1, b"");
        let broken = rules.entry(&bytes, &record).unwrap_err();
        assert!(broken.reason.contains("never decrease") && broken.key == b"k");

        for (places, good) in [
            (vec![(0, 2), (1, 2), (0, 1)], true),
            (vec![(1, 2)], false),
            (vec![(0, 2), (0, 1)], false),
            (vec![(0, 3), (2, 3)], false),
            (vec![(0, 2), (1, 3)], false),
        ] {
            let mut rules = EntryRules::default();
            let outcome = places.iter().try_for_each(|(position, length)| {
                let (bytes, record) = leaf(5, *position, *length, b"");
                rules.entry(&bytes, &record).map(|_| ())
            });
            assert_eq!(outcome.is_ok(), good, "{places:?}");
        }
        let mut rules = EntryRules::default();
        let (bytes, record) = leaf(5, 0, 2, b"");
        rules.entry(&bytes, &record).unwrap();
        assert!(rules.open_transaction().is_some());
    }
}
