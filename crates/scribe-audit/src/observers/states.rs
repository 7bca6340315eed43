//! Computes state entries again for the monitor, by a plain sort in memory of the entries before them. Pure.
//!
//! A monitor begins anywhere and may go back. An audit has all entries in order, and sorts them on disk.

use std::ops::Range;

use scribe_proof::leaf::{Leaf, SystemKind};
use scribe_proof::order::{Record, State, runs};
use scribe_proof::tree::Frontier;
use scribe_proof::{Hash, LeafIndex, leaf_hash};

/// What the sort needs of each entry. Entries come in order.
#[derive(Debug)]
pub(crate) struct States {
    bytes_max: usize,
    /// Leaf index of the first record.
    first: u64,
    /// The records in the ledger's order, one behind the other, and where each ends.
    records: Vec<u8>,
    ends: Vec<u32>,
    /// The runs of the last state, oldest first.
    runs: Vec<Run>,
}

#[derive(Debug)]
struct Run {
    leaves: Range<u64>,
    root: Hash,
    /// Its leaf indexes, sorted by record. Empty if only the state entry said what the root hash is.
    sorted: Vec<u64>,
}

impl States {
    /// Keeps at most `bytes_max` bytes of records, up to 2 GiB. If there are more, it forgets them and begins again.
    pub(crate) fn new(bytes_max: usize) -> States {
        let bytes_max = bytes_max.min(u32::MAX as usize >> 1);
        let (records, ends, runs) = (Vec::new(), Vec::new(), Vec::new());
        States { bytes_max, first: 0, records, ends, runs }
    }

    /// Takes the next entry, or an earlier one again. The error says in words what is wrong with a state entry.
    pub(crate) fn follow(&mut self, index: LeafIndex, leaf: &Leaf<'_>) -> Result<(), String> {
        let count = index.get().checked_sub(self.first).map_or(usize::MAX, |count| count as usize);
        if count > self.ends.len() || self.records.len() > self.bytes_max {
            (self.first, self.records, self.ends) = (index.get(), Vec::new(), Vec::new());
            self.runs.iter_mut().for_each(|run| run.sorted = Vec::new());
        } else if count < self.ends.len() {
            self.ends.truncate(count);
            self.records.truncate(self.ends.last().map_or(0, |end| *end as usize));
            self.runs.retain(|run| run.leaves.end <= index.get());
        }
        let compared = match leaf.system_kind() {
            Some(SystemKind::State) => self.compare(index, leaf.body),
            _ => Ok(()),
        };
        // A false state is an entry, too: without its record, those after it would not follow.
        Record::of_leaf(leaf, index).encode_into(&mut self.records);
        self.ends.push(self.records.len() as u32);
        compared
    }

    fn compare(&mut self, index: LeafIndex, body: &[u8]) -> Result<(), String> {
        let state = State::parse(body, index).map_err(|error| error.to_string())?;
        let mut found = Vec::new();
        for (leaves, said) in runs(state.covered).into_iter().zip(&state.roots) {
            let known = self.runs.iter().find(|run| run.leaves == leaves).map(|run| run.root);
            let run = match known {
                Some(root) => Run { leaves, root, sorted: Vec::new() },
                None if leaves.start >= self.first => self.sort(leaves),
                None => Run { leaves, root: *said, sorted: Vec::new() },
            };
            if run.root != *said {
                return Err(false_root(&run.leaves, said, &run.root));
            }
            found.push(run);
        }
        for run in &mut found {
            if let Some(last) = self.runs.iter_mut().find(|last| last.leaves == run.leaves) {
                run.sorted = std::mem::take(&mut last.sorted);
            }
        }
        self.runs = found;
        Ok(())
    }

    /// Sorts entries. The runs of the last state are sorted already, which a stable sort notices.
    fn sort(&self, leaves: Range<u64>) -> Run {
        let mut sorted = Vec::with_capacity((leaves.end - leaves.start) as usize);
        let mut next = leaves.start;
        for run in self.runs.iter().filter(|run| !run.sorted.is_empty()) {
            sorted.extend(next..run.leaves.start.min(leaves.end));
            sorted.extend(run.sorted.iter().filter(|index| leaves.contains(index)));
            next = next.max(run.leaves.end);
        }
        sorted.extend(next..leaves.end);
        let record = |index: &u64| Record::parse(self.record(*index)).ok();
        sorted.sort_by(|one, next| record(one).cmp(&record(next)));
        let mut tree = Frontier::new();
        sorted.iter().for_each(|index| tree.append(leaf_hash(self.record(*index))));
        Run { leaves, root: tree.root(), sorted }
    }

    fn record(&self, index: u64) -> &[u8] {
        let place = (index - self.first) as usize;
        let start = place.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.records[start as usize..self.ends[place] as usize]
    }
}

/// Says that a state entry has another root hash for a run than its entries give.
pub(crate) fn false_root(leaves: &Range<u64>, said: &Hash, found: &Hash) -> String {
    format!(
        "the state entry says that entries {} to {} have root hash {said} when sorted by key, found {found}",
        leaves.start, leaves.end
    )
}

#[cfg(test)]
mod tests {
    use scribe_proof::TreeSize;
    use scribe_proof::leaf::LeafKind;
    use scribe_proof::order::MemoryRun;

    use super::*;

    fn leaf<'a>(kind: LeafKind, subtype: u16, key: &'a [u8], body: &'a [u8]) -> Leaf<'a> {
        Leaf { kind, subtype, key, body, ..Leaf::PUT }
    }

    /// The state of these keys, by the library's own sort.
    fn state(keys: &[Vec<u8>], covered: u64) -> Vec<u8> {
        let roots = runs(TreeSize::new(covered)).into_iter().map(|run| {
            let records = run.map(|index| {
                let kind =
                    if keys[index as usize].is_empty() { LeafKind::System } else { LeafKind::Put };
                let subtype = if kind == LeafKind::System { 4 } else { 0 };
                let index = LeafIndex::new(index);
                Record { subtype, key: &keys[index.get() as usize], index, kind }
            });
            MemoryRun::of(records.collect()).root()
        });
        State { covered: TreeSize::new(covered), roots: roots.collect() }.to_body()
    }

    /// Follows 12,000 entries with a state after every 977. Returns the first error.
    fn follow(first: u64, bytes_max: usize, forged_at: Option<u64>) -> Option<u64> {
        let mut states = States::new(bytes_max);
        let mut keys = Vec::new();
        for index in 0..12_000 {
            let is_state = index % 977 == 976;
            let key = if is_state { String::new() } else { format!("{}", index * 7_919 % 5_003) };
            let mut body = if is_state { state(&keys, index) } else { Vec::new() };
            if forged_at == Some(index) {
                // The newest run has another root hash.
                *body.last_mut().unwrap() ^= 1;
            }
            keys.push(key.into_bytes());
            let key = &keys[index as usize];
            let leaf = match is_state {
                true => leaf(LeafKind::System, 4, key, &body),
                false => leaf(LeafKind::Put, 0, key, b""),
            };
            if index >= first && states.follow(LeafIndex::new(index), &leaf).is_err() {
                return Some(index);
            }
        }
        None
    }

    #[test]
    fn every_false_state_is_found() {
        assert_eq!(follow(0, 1 << 20, None), None);
        for forged in [976, 5_861, 11_723] {
            assert_eq!(follow(0, 1 << 20, Some(forged)), Some(forged));
        }
    }

    #[test]
    fn without_the_oldest_entries_newer_runs_are_computed() {
        assert_eq!(follow(1_000, 1 << 20, Some(11_723)), Some(11_723));
        // Records of 4,000 entries fit.
        assert_eq!(follow(0, 80_000, None), None);
    }

    #[test]
    fn entries_may_be_followed_again() {
        let mut states = States::new(1 << 20);
        let keys: Vec<Vec<u8>> = vec![b"b".to_vec(), b"a".to_vec(), b"c".to_vec()];
        let (good, mut forged) = (state(&keys, 3), state(&keys, 3));
        forged[10] ^= 1;
        for from in [0, 1, 3] {
            for (index, key) in keys.iter().enumerate().skip(from) {
                let leaf = leaf(LeafKind::Put, 0, key, b"");
                states.follow(LeafIndex::new(index as u64), &leaf).unwrap();
            }
            let entry = |body| leaf(LeafKind::System, 4, b"", body);
            assert!(states.follow(LeafIndex::new(3), &entry(&forged)).is_err());
            states.follow(LeafIndex::new(3), &entry(&good)).unwrap();
        }
    }
}
