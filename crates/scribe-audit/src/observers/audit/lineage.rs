//! Compares what entries say about other entries with those: the previous version of a key, and states. Pure.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use scribe_proof::LeafIndex;
use scribe_proof::leaf::{Leaf, LeafKind, Prev};

use crate::limits;
use crate::observers::states::States;

/// The newest version of every key so far. Entries come in order, from the first on.
#[derive(Debug)]
pub(crate) struct Lineage {
    /// By the first half of the key's SHA-256.
    newest: HashMap<[u8; 16], LeafIndex>,
    keys_max: usize,
    /// Set at the first key beyond `keys_max`: from this entry on, nothing is compared.
    given_up: Option<LeafIndex>,
    states: States,
}

impl Default for Lineage {
    fn default() -> Lineage {
        Lineage::with_keys_max(limits::AUDIT_KEYS_MAX)
    }
}

impl Lineage {
    fn with_keys_max(keys_max: usize) -> Lineage {
        let states = States::new(limits::AUDIT_SORTED_BYTES_MAX);
        Lineage { newest: HashMap::new(), keys_max, given_up: None, states }
    }

    /// Takes the next entry. The error says in words how its claim differs from the entries before it.
    pub(crate) fn follow(&mut self, index: LeafIndex, leaf: &Leaf<'_>) -> Result<(), String> {
        self.states.follow(index, leaf)?;
        if leaf.kind == LeafKind::System || self.given_up.is_some() {
            return Ok(());
        }
        let mut key = [0; 16];
        key.copy_from_slice(&scribe_proof::sha256(leaf.key).0[..16]);
        let keys = self.newest.len();
        let before = match self.newest.entry(key) {
            Entry::Occupied(mut newest) => Some(newest.insert(index)),
            Entry::Vacant(_) if keys == self.keys_max => {
                self.given_up = Some(index);
                self.newest = HashMap::new();
                return Ok(());
            }
            Entry::Vacant(first) => {
                first.insert(index);
                None
            }
        };
        match disagreement(leaf.prev, before) {
            Some(reason) => Err(reason),
            None => Ok(()),
        }
    }

    /// Notes for the report, if something was not compared.
    pub(crate) fn notes(&self) -> impl Iterator<Item = String> {
        let keys = self.given_up.map(|index| {
            format!(
                "there are more than {} keys: from entry {index} on, the previous versions that entries name were not \
                 compared",
                self.keys_max
            )
        });
        keys.into_iter().chain(self.states.note())
    }
}

/// How a claim about the previous version of a key differs from the real one; `None` if it does not.
pub(crate) fn disagreement(prev: Prev, before: Option<LeafIndex>) -> Option<String> {
    let found = || before.map_or("none".to_owned(), |index| format!("entry {index}"));
    match (prev, before) {
        (Prev::NotAsserted, _) | (Prev::None, None) => None,
        (Prev::Version(said), Some(before)) if said == before => None,
        (Prev::None, _) => {
            Some(format!("it says that its key has no previous version, found {}", found()))
        }
        (Prev::Version(said), _) => Some(format!(
            "it says that the previous version of its key is entry {said}, found {}",
            found()
        )),
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn follow(lineage: &mut Lineage, index: u64, key: &[u8], prev: Prev) -> Result<(), String> {
        let leaf = Leaf { timestamp_ms: 1, prev, key, ..Leaf::PUT };
        lineage.follow(LeafIndex::new(index), &leaf)
    }

    #[test]
    fn previous_version_is_the_newest_of_the_same_key() {
        let version = |index| Prev::Version(LeafIndex::new(index));
        let mut lineage = Lineage::default();
        follow(&mut lineage, 1, b"a", Prev::None).unwrap();
        follow(&mut lineage, 2, b"b", Prev::None).unwrap();
        follow(&mut lineage, 3, b"a", Prev::NotAsserted).unwrap();
        follow(&mut lineage, 4, b"a", version(3)).unwrap();
        let error = follow(&mut lineage, 5, b"a", version(3)).unwrap_err();
        assert!(error.contains("is entry 3, found entry 4"), "{error}");
        let error = follow(&mut lineage, 6, b"b", Prev::None).unwrap_err();
        assert!(error.contains("found entry 2"), "{error}");
        let error = follow(&mut lineage, 7, b"c", version(2)).unwrap_err();
        assert!(error.contains("found none"), "{error}");
        assert_eq!(lineage.notes().next(), None);
    }

    #[test]
    fn one_key_too_many_is_a_note_and_no_error() {
        let mut lineage = Lineage::with_keys_max(1);
        follow(&mut lineage, 1, b"a", Prev::None).unwrap();
        follow(&mut lineage, 2, b"a", Prev::Version(LeafIndex::new(1))).unwrap();
        follow(&mut lineage, 3, b"b", Prev::None).unwrap();
        follow(&mut lineage, 4, b"a", Prev::Version(LeafIndex::new(2))).unwrap();
        assert!(lineage.notes().next().unwrap().contains("from entry 3 on"));
    }
}
