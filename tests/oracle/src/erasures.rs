//! Checks erasures: what is covered is served no more and leaves the files, and nothing else does.

use std::collections::BTreeMap;

use scribe_proof::LeafKind;
use scribe_proof::erasure::{Action, Erasure};
use scribe_proof::leaf::Leaf;

use crate::segment::{self, Batch};

/// What a node has served of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Served {
    /// Its value, although the node had applied so many entries before it was asked.
    Value {
        /// The node's tree size.
        applied: u64,
    },
    /// No value, and the entry that is said to have erased it.
    Erased {
        /// That entry.
        by: u64,
    },
    /// No value, from a restored copy that may lack the entry that erased it.
    Gone,
    /// No value, and no reason. A node that lags may get erased segments before it applies the erasure. Its routes then
    /// wait at a read barrier, and read again.
    Nothing {
        /// The node's tree size before it was asked.
        applied: u64,
    },
}

#[derive(Debug)]
struct Put {
    key: Vec<u8>,
    /// The read with a value by the node that had applied most, and each kind of read without one.
    with_value: Option<(u64, String)>,
    without: BTreeMap<Served, String>,
}

/// The erasure entries of one history, and what nodes have served of its puts. Errors say which promise is broken.
#[derive(Debug, Default)]
pub struct Erasures {
    entries: BTreeMap<u64, Erasure>,
    done: u64,
    puts: BTreeMap<u64, Put>,
}

impl Erasures {
    /// The ledger has this erasure entry. Entries may come in any order, and more than once.
    pub fn entry(&mut self, index: u64, erasure: &Erasure) {
        if let Action::Done { below, .. } = erasure.action {
            self.done = self.done.max(below.get());
        } else if erasure.erases() {
            self.entries.entry(index).or_insert_with(|| erasure.clone());
        }
    }

    /// The entries that erase, by their indexes.
    pub fn entries(&self) -> &BTreeMap<u64, Erasure> {
        &self.entries
    }

    /// Each erasure below this index is reported done.
    pub fn done(&self) -> u64 {
        self.done
    }

    /// The first entry that covers a put. It does not ask `Erasure::covers`, which the nodes use.
    pub fn erased_by(&self, key: &[u8], index: u64) -> Option<u64> {
        let covers = |erasure: &Erasure| {
            let Action::Erase { below, only_last, .. } = erasure.action else { return false };
            let is_reached = if only_last { index + 1 == below.get() } else { index < below.get() };
            let (start, end) = (&erasure.keys.start[..], erasure.keys.end.as_deref());
            is_reached && start <= key && end.is_none_or(|end| key < end)
        };
        self.entries.range(index..).find(|(_, erasure)| covers(erasure)).map(|(by, _)| *by)
    }

    /// Whether the erasure of a put is reported done.
    pub fn is_done(&self, key: &[u8], index: u64) -> bool {
        self.erased_by(key, index).is_some_and(|by| by < self.done)
    }

    /// A node has served a put. [`Self::finish`] checks it, when all erasures are known.
    pub fn served(&mut self, node: &str, key: &[u8], index: u64, served: Served) {
        let new = || Put { key: key.to_vec(), with_value: None, without: BTreeMap::new() };
        let put = self.puts.entry(index).or_insert_with(new);
        match served {
            Served::Value { applied } => {
                if put.with_value.as_ref().is_none_or(|(most, _)| *most < applied) {
                    put.with_value = Some((applied, node.to_owned()));
                }
            }
            _ => drop(put.without.entry(served).or_insert_with(|| node.to_owned())),
        }
    }

    /// Checks all reads. Returns the number of puts that were served as erased.
    pub fn finish(&self) -> Result<u64, String> {
        for (index, put) in &self.puts {
            let first = self.erased_by(&put.key, *index);
            if let (Some(by), Some((applied, node))) = (first, &put.with_value)
                && by < *applied
            {
                return Err(format!(
                    "{node} has applied {applied} entries, and serves the value of entry {index}, which entry {by} erases"
                ));
            }
            for (served, node) in &put.without {
                let is_right = first.is_some_and(|by| match *served {
                    Served::Nothing { applied } => applied <= by,
                    other => [Served::Erased { by }, Served::Gone].contains(&other),
                });
                if !is_right {
                    return Err(format!(
                        "{node} serves entry {index} without its value ({served:?}); the first entry that covers it: {first:?}"
                    ));
                }
            }
        }
        Ok(self.puts.values().filter(|put| !put.without.is_empty()).count() as u64)
    }

    /// Checks a sealed segment of a member or of the archive. Returns the number of its marks; 0 for any other file.
    pub fn sealed_file(&self, file: &[u8]) -> Result<u64, String> {
        let Some((_, mut size)) = segment::sealed(file) else { return Ok(0) };
        let newest_done = self.entries.range(..self.done).next_back().map_or(0, |(by, _)| *by);
        let mut marks = 0;
        for batch in segment::batches(file) {
            if batch.is_of_its_term && batch.first_leaf == size && !batch.entries.is_empty() {
                marks += self.batch(&batch)?;
                size += batch.entries.len() as u64;
            } else if size <= newest_done && newest_done > 0 {
                let has_value = batch.entries.iter().any(|(_, record)| !segment::is_mark(record));
                if has_value || batch.digests.iter().any(|digest| digest.fingerprint != [0; 16]) {
                    return Err(format!(
                        "a void frame or a refusal at tree size {size} has a value or a fingerprint, although erasure {newest_done} is done"
                    ));
                }
            }
        }
        Ok(marks)
    }

    fn batch(&self, batch: &Batch<'_>) -> Result<u64, String> {
        let (mut marks, mut covered) = (0, Vec::new());
        for (index, (leaf, record)) in (batch.first_leaf..).zip(&batch.entries) {
            let leaf = Leaf::parse(leaf).map_err(|error| format!("leaf {index}: {error}"))?;
            let by = self.erased_by(leaf.key, index).filter(|_| leaf.kind == LeafKind::Put);
            let is_marked = leaf.kind != LeafKind::System && segment::is_mark(record);
            let is_empty =
                || record.iter().enumerate().all(|(at, byte)| *byte == 0 || (16..18).contains(&at));
            match by {
                None if is_marked => {
                    return Err(format!(
                        "entry {index} has lost its value, and no erasure covers it"
                    ));
                }
                Some(by) if by < self.done && !(is_marked && is_empty()) => {
                    return Err(format!(
                        "entry {index} has its record, although erasure {by} is done"
                    ));
                }
                _ => marks += u64::from(is_marked),
            }
            covered.push(by);
        }
        for digest in &batch.digests {
            let by = covered.get(digest.slots.clone()).into_iter().flatten().flatten().min();
            let index = batch.first_leaf + digest.slots.start as u64;
            match (by, digest.fingerprint == [0; 16]) {
                (None, true) => {
                    return Err(format!(
                        "the write at {index} has lost its fingerprint, and no erasure covers it"
                    ));
                }
                (Some(by), false) if *by < self.done => {
                    return Err(format!(
                        "the write at {index} has its fingerprint, although erasure {by} is done"
                    ));
                }
                _ => {}
            }
        }
        Ok(marks)
    }
}

#[cfg(test)]
mod tests {
    use scribe_proof::TreeSize;
    use scribe_proof::erasure::{Ground, InArchive, Keys};

    use super::*;

    /// Entry 9 erases `a` below index 5.
    fn erasures() -> Erasures {
        let erase =
            Action::Erase { ground: Ground::Request, below: TreeSize::new(5), only_last: false };
        let mut erasures = Erasures::default();
        erasures.entry(9, &Erasure::new(erase, Keys::one(b"a")));
        erasures
    }

    fn checked(key: &str, index: u64, served: Served) -> Result<u64, String> {
        let mut erasures = erasures();
        erasures.served("n1", key.as_bytes(), index, served);
        erasures.finish()
    }

    #[test]
    fn only_covered_values_go_and_only_once_the_node_knows() {
        assert_eq!(checked("a", 4, Served::Value { applied: 9 }), Ok(0));
        assert!(checked("a", 4, Served::Value { applied: 10 }).is_err());
        assert_eq!(checked("a", 4, Served::Erased { by: 9 }), Ok(1));
        assert!(checked("a", 4, Served::Erased { by: 8 }).is_err());
        assert_eq!(checked("a", 4, Served::Nothing { applied: 9 }), Ok(1));
        assert!(checked("a", 4, Served::Nothing { applied: 10 }).is_err());
        for (key, index) in [("a", 5), ("ab", 4)] {
            assert_eq!(checked(key, index, Served::Value { applied: 10 }), Ok(0));
            assert!(checked(key, index, Served::Erased { by: 9 }).is_err());
            assert!(checked(key, index, Served::Gone).is_err());
            assert!(checked(key, index, Served::Nothing { applied: 9 }).is_err());
        }
    }

    /// A sealed segment with one refusal, whose fingerprint has this byte.
    fn with_refusal(fingerprint: u8) -> Vec<u8> {
        let mut file = vec![0; 64 + 64 + 40 + 96];
        file[..6].copy_from_slice(b"SCRSEG");
        // Version, kind, term, length of the private part, number of digests.
        for (at, byte) in [(4, 1), (5, 0x12), (15, 1), (63, 40), (67, 1)] {
            file[64 + at] = byte;
        }
        file[152..168].fill(fingerprint);
        [&file[..], &[0, 0, 0, 112, 0, 0, 0, 0], b"SCRFEND1"].concat()
    }

    #[test]
    fn fingerprint_of_a_refusal_is_gone_when_done() {
        let (mut erasures, before, after) = (erasures(), with_refusal(7), with_refusal(0));
        assert!(erasures.sealed_file(&before).is_ok());
        let done = Action::Done { below: TreeSize::new(10), archive: InArchive::NoArchive };
        erasures.entry(10, &Erasure::new(done, Keys::default()));
        assert!(erasures.sealed_file(&before).is_err() && erasures.sealed_file(&after).is_ok());
        let differ = |old: &[u8], new: &[u8]| {
            segment::differ_only_in_private((old, new), 0, |byte| byte == 0)
        };
        assert!(differ(&before, &after) && !differ(&after, &before));
        let mut other_term = after;
        other_term[64 + 15] = 0;
        assert!(!differ(&before, &other_term));
    }
}
