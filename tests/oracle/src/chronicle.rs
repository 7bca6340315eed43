//! Checks the whole life of a ledger, in which disks are lost and the ledger is restored.
//!
//! A [`Checker`](crate::Checker) knows one history. A [`Chronicle`] lets a restore cut it, and remembers what each key
//! has signed across such cuts.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use scribe_proof::{Frontier, Hash};

/// The promises that hold for a ledger's whole life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Rule {
    /// Each acknowledged write is there, and each archived write survives all machines.
    Kept,
    /// No key signs two histories.
    OneHistory,
    /// No command ends with 0 with less than it promised, and no check passes what a restore refuses.
    Honest,
    /// A node that is ready serves, and the hint of a refusal leads out.
    Serves,
    /// A ledger with authentication gives no value to a request without a valid token.
    Closed,
    /// No node serves an erased value, and once the erasure is done no file has a trace of it.
    Erased,
}

impl Rule {
    /// A breach of this rule. `kind` is the same for each breach with the same cause, `evidence` has the figures.
    pub fn breach(self, kind: impl Into<String>, evidence: impl Into<String>) -> Breach {
        Breach { rule: self, kind: kind.into(), evidence: evidence.into() }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Rule::Kept => "kept",
            Rule::OneHistory => "one history",
            Rule::Honest => "honest",
            Rule::Serves => "serves",
            Rule::Closed => "closed",
            Rule::Erased => "erased",
        })
    }
}

/// A broken [`Rule`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{rule}: {kind}")]
#[non_exhaustive]
pub struct Breach {
    /// Which rule.
    pub rule: Rule,
    /// What happened, without figures.
    pub kind: String,
    /// The figures and messages.
    pub evidence: String,
}

type Check = Result<(), Breach>;

#[derive(Debug)]
struct Written {
    leaf: Hash,
    key: String,
    /// `None` for a value that is too long to be read after each step.
    value: Option<Vec<u8>>,
}

/// What a ledger has promised in its life so far. Each method that returns an error returns the rule that is broken.
#[derive(Debug, Default)]
pub struct Chronicle {
    /// The leaf hashes of the history that counts now, as far as a node has shown them.
    leaves: Vec<Hash>,
    writes: BTreeMap<u64, Written>,
    archived: u64,
    /// The tree size at which the store went away.
    store_away_at: Option<u64>,
    /// The longest history that each key has signed.
    signed: BTreeMap<String, Vec<Hash>>,
}

/// The root hash over these leaves.
pub fn root_of(leaves: &[Hash]) -> Hash {
    let mut tree = Frontier::new();
    tree.append_many(leaves);
    tree.root()
}

fn first_difference(one: &[Hash], other: &[Hash]) -> Option<usize> {
    one.iter().zip(other).position(|(one, other)| one != other)
}

impl Chronicle {
    /// The leaf hashes that are known.
    pub fn leaves(&self) -> &[Hash] {
        &self.leaves
    }

    /// The largest size that the ledger has called archived.
    pub fn archived_size(&self) -> u64 {
        self.archived
    }

    /// The smallest tree size with every acknowledged write.
    pub fn acknowledged_size(&self) -> u64 {
        self.writes.last_key_value().map_or(0, |(index, _)| index + 1)
    }

    /// Leaf index and key of each acknowledged write whose value is known, oldest first.
    pub fn readable(&self) -> Vec<(u64, String)> {
        let known = self.writes.iter().filter(|(_, written)| written.value.is_some());
        known.map(|(index, written)| (*index, written.key.clone())).collect()
    }

    /// The ledger has acknowledged a write.
    pub fn acknowledged(
        &mut self,
        index: u64,
        leaf: Hash,
        key: &str,
        value: Option<Vec<u8>>,
    ) -> Check {
        let shown = self.leaves.get(index as usize).is_some_and(|shown| *shown != leaf);
        let before = self.writes.insert(index, Written { leaf, key: key.to_owned(), value });
        if shown || before.is_some() {
            return Err(Rule::Kept.breach("two entries have one index", format!("index {index}")));
        }
        Ok(())
    }

    /// A node shows these leaves as its ledger. It may lag.
    pub fn shown(&mut self, leaves: &[Hash]) -> Check {
        let written = self.writes.range(..leaves.len() as u64);
        let mut altered =
            written.filter(|(index, written)| leaves[**index as usize] != written.leaf);
        let altered = altered.next().map(|(index, _)| *index as usize);
        if let Some(index) = first_difference(&self.leaves, leaves).or(altered) {
            return Err(Rule::Kept.breach("a node has another entry", format!("index {index}")));
        }
        self.leaves.extend(leaves.iter().skip(self.leaves.len()));
        Ok(())
    }

    /// A linearizable read has seen this tree size.
    pub fn current(&self, size: u64) -> Check {
        let wanted = self.acknowledged_size();
        if size < wanted {
            let evidence = format!("it has {size} entries, {wanted} were acknowledged");
            return Err(Rule::Kept.breach("a node lacks acknowledged writes", evidence));
        }
        Ok(())
    }

    /// A node has answered a read of an acknowledged write. `None` says that there is no such entry.
    pub fn read(&self, index: u64, found: Option<&[u8]>) -> Check {
        let wanted = self.writes.get(&index).and_then(|written| written.value.as_deref());
        if found.is_none() || found != wanted {
            let evidence = format!("index {index}: {:?}", found.map(String::from_utf8_lossy));
            return Err(Rule::Kept.breach("a read gives another value", evidence));
        }
        Ok(())
    }

    /// `key` has signed a checkpoint with this root hash. The node that shows it has these leaves below it.
    pub fn signed(&mut self, key: &str, root: Hash, leaves: &[Hash]) -> Check {
        let size = leaves.len();
        if root_of(leaves) != root {
            let evidence = format!("{key}, at size {size}");
            return Err(Rule::OneHistory.breach("a checkpoint is not of the node's tree", evidence));
        }
        let before = self.signed.entry(key.to_owned()).or_default();
        if let Some(index) = first_difference(before, leaves) {
            let evidence = format!(
                "{key} signed sizes {} and {size}, which differ at index {index}",
                before.len()
            );
            return Err(Rule::OneHistory.breach("a key signs a second history", evidence));
        }
        before.extend(leaves.iter().skip(before.len()));
        Ok(())
    }

    /// The store takes nothing since the ledger had at most this size; `None`: it is back.
    pub fn store_away_at(&mut self, size: Option<u64>) {
        self.store_away_at = size;
    }

    /// A node says that this many entries are archived.
    pub fn archived(&mut self, size: u64) -> Check {
        if let Some(at) = self.store_away_at.filter(|at| size > *at) {
            let evidence = format!("{size} entries, but the store is away since size {at}");
            return Err(Rule::Kept.breach("a node says archived while the store is away", evidence));
        }
        self.archived = self.archived.max(size);
        Ok(())
    }

    /// The ledger has moved to an empty archive.
    pub fn new_archive(&mut self) {
        self.archived = 0;
    }

    /// A restore or an import has made a ledger with these leaves. It must have the first `promised` entries of the old
    /// one. Returns how many it has.
    pub fn continued(&mut self, leaves: &[Hash], promised: u64) -> Result<u64, Breach> {
        let known = self.leaves.len();
        let kept = first_difference(&self.leaves, leaves).unwrap_or(known.min(leaves.len())) as u64;
        if kept < promised.min(known as u64) {
            let evidence = format!("{kept} entries are left of {promised}");
            return Err(Rule::Kept.breach("entries do not survive the loss of all disks", evidence));
        }
        self.leaves = leaves.to_vec();
        self.writes.retain(|index, _| *index < kept);
        self.archived = self.archived.min(kept);
        Ok(kept)
    }

    /// A command has ended with 0, and names a tree size and its root hash.
    pub fn reported(
        &self,
        command: &str,
        size: u64,
        root: Hash,
        promised: RangeInclusive<u64>,
    ) -> Check {
        if !promised.contains(&size) {
            let kind = format!("`{command}` ends with 0 and another size than it promised");
            return Err(Rule::Honest.breach(kind, format!("{size}, promised: {promised:?}")));
        }
        if self.leaves.get(..size as usize).is_some_and(|leaves| root_of(leaves) != root) {
            let kind = format!("`{command}` ends with 0 and another root hash");
            return Err(Rule::Honest.breach(kind, format!("{root} at size {size}")));
        }
        Ok(())
    }

    /// `archive check` has passed an archive of `checked` entries. Then a restore gave `restored`; `None`: it refused.
    pub fn checked_then_restored(checked: u64, restored: Option<u64>) -> Check {
        if restored.is_none_or(|restored| restored < checked) {
            let evidence = format!("checked: {checked} entries, restored: {restored:?}");
            return Err(
                Rule::Honest.breach("`archive check` passes what a restore refuses", evidence)
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaves(names: &str) -> Vec<Hash> {
        names.bytes().map(|name| Hash([name; 32])).collect()
    }

    /// Has `abcd`, with the write `c`; three entries are archived, and `old` has signed all.
    fn chronicle() -> Chronicle {
        let (mut chronicle, all) = (Chronicle::default(), leaves("abcd"));
        chronicle.acknowledged(2, all[2], "key", Some(b"value".to_vec())).unwrap();
        chronicle.shown(&all).unwrap();
        chronicle.archived(3).unwrap();
        chronicle.signed("old", root_of(&all), &all).unwrap();
        chronicle
    }

    #[test]
    fn write_must_stay() {
        let mut chronicle = chronicle();
        assert!(chronicle.shown(&leaves("ab")).is_ok() && chronicle.shown(&leaves("abx")).is_err());
        assert!(chronicle.current(3).is_ok() && chronicle.current(2).is_err());
        assert!(chronicle.read(2, Some(b"value")).is_ok());
        assert!(chronicle.read(2, Some(b"")).is_err() && chronicle.read(2, None).is_err());
        assert!(chronicle.acknowledged(3, Hash([0; 32]), "key", None).is_err());
        chronicle.store_away_at(Some(4));
        assert!(chronicle.archived(4).is_ok() && chronicle.archived(5).is_err());
        assert!(chronicle.continued(&leaves("abx"), 3).is_err());
    }

    #[test]
    fn only_a_new_key_signs_after_a_cut() {
        let (mut chronicle, new) = (chronicle(), leaves("abcxy"));
        assert_eq!(chronicle.continued(&new, 3), Ok(3));
        assert!(chronicle.signed("old", root_of(&new[..3]), &new[..3]).is_ok());
        assert!(chronicle.signed("new", root_of(&new), &new).is_ok());
        assert!(chronicle.signed("new", root_of(&new[..3]), &new).is_err());
        let fork = chronicle.signed("old", root_of(&new), &new).unwrap_err();
        assert_eq!(fork.rule, Rule::OneHistory);
    }

    #[test]
    fn command_must_tell_the_truth() {
        let (chronicle, root) = (chronicle(), root_of(&leaves("abc")));
        assert!(chronicle.reported("restore", 3, root, 3..=9).is_ok());
        assert!(chronicle.reported("restore", 3, root, 4..=9).is_err());
        assert!(chronicle.reported("restore", 4, root, 3..=9).is_err());
        assert!(Chronicle::checked_then_restored(3, Some(4)).is_ok());
        assert!(Chronicle::checked_then_restored(3, Some(2)).is_err());
        assert!(Chronicle::checked_then_restored(0, None).is_err());
    }
}
