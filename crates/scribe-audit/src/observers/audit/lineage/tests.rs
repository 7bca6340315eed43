//! Seeded ledgers with true and false claims, followed with buffers so small that everything is in files.

use std::collections::HashMap;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use scribe_proof::order::{MemoryRun, runs};
use scribe_proof::{Hash, TreeSize};

use super::*;
use crate::observers::states::States;

/// Pieces that do not end where runs end, and a buffer that is shorter than some items.
const TINY: Sizes = Sizes { piece_entries: 7, memory_bytes: 300, buffer_bytes: 200 };
const SMALL: Sizes = Sizes { piece_entries: 64, memory_bytes: 0, buffer_bytes: 1_000 };

struct Seeded(u64);

impl Seeded {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) % end
    }

    /// Keys repeat, begin with each other, end with zeros, and share long beginnings.
    fn key(&mut self) -> Vec<u8> {
        let shared = match self.below(200) {
            0 => 1_000,
            other => [0, 0, 11, 20][other as usize % 4],
        };
        let mut key = vec![b'k'; shared];
        key.extend((0..=self.below(6)).map(|_| [0, 1, b'k', 255][self.below(4) as usize]));
        key
    }
}

#[derive(Clone)]
struct Entry {
    kind: LeafKind,
    subtype: u16,
    key: Vec<u8>,
    prev: Prev,
    body: Vec<u8>,
}

impl Entry {
    fn leaf(&self) -> Leaf<'_> {
        let Entry { kind, subtype, key, prev, body } = self;
        Leaf { kind: *kind, subtype: *subtype, key, prev: *prev, body, ..Leaf::PUT }
    }
}

/// An honest ledger. `covered` says of each leaf index whether it is a state, and what that covers. The states are by
/// the library's own sort.
fn ledger(seed: u64, length: u64, covered: impl Fn(u64) -> Option<u64>) -> Vec<Entry> {
    let (mut seeded, mut entries) = (Seeded(seed), Vec::<Entry>::new());
    let mut newest = HashMap::new();
    let mut roots: HashMap<Range<u64>, Hash> = HashMap::new();
    for index in 0..length {
        let (key, prev) = (seeded.key(), Prev::NotAsserted);
        let system = Entry { kind: LeafKind::System, subtype: 2, key, prev, body: Vec::new() };
        let entry = if let Some(covered) = covered(index).map(TreeSize::new) {
            let record =
                |at: u64| Record::of_leaf(&entries[at as usize].leaf(), LeafIndex::new(at));
            let root = |run: &Range<u64>| MemoryRun::of(run.clone().map(record).collect()).root();
            let all =
                runs(covered).into_iter().map(|run| *roots.entry(run).or_insert_with_key(root));
            let body = State { covered, roots: all.collect() }.to_body();
            Entry { subtype: SystemKind::State as u16, key: Vec::new(), body, ..system }
        } else if seeded.below(50) == 0 {
            system
        } else {
            let before = newest.insert(system.key.clone(), LeafIndex::new(index));
            let prev = [prev, before.map_or(Prev::None, Prev::Version)][seeded.below(2) as usize];
            let kind = [LeafKind::Put, LeafKind::Delete][seeded.below(2) as usize];
            Entry { kind, subtype: 0, prev, ..system }
        };
        entries.push(entry);
    }
    entries
}

fn lineage(sizes: Sizes) -> Lineage {
    Lineage::with(sizes, Scratch::of_system(None))
}

fn follow(lineage: &mut Lineage, entries: &[Entry]) -> Result<(), AuditError> {
    entries.iter().try_for_each(|entry| {
        let offset = 10 * lineage.sorter.length();
        lineage.follow(&entry.leaf(), "file", Some(offset))
    })
}

/// Leaf index and reason of the first fault.
fn on_disk(sizes: Sizes, entries: &[Entry]) -> Option<(u64, String)> {
    let mut lineage = lineage(sizes);
    let followed = follow(&mut lineage, entries);
    match lineage.conclude(followed, |_| "file".to_owned()) {
        Ok(_) => None,
        Err(AuditError::Finding(found)) => {
            let index = found.index.unwrap();
            assert_eq!((found.place.as_str(), found.offset), ("file", Some(10 * index)));
            assert_eq!(found.key, Finding::default().key(&entries[index as usize].key).key);
            Some((index, found.reason))
        }
        Err(other) => panic!("{other}"),
    }
}

/// The same by the monitor's sort and a map of all keys.
fn in_memory(entries: &[Entry]) -> Option<(u64, String)> {
    let (mut states, mut newest) = (States::new(usize::MAX), HashMap::new());
    (0..).map(LeafIndex::new).zip(entries).find_map(|(index, entry)| {
        let reason = match states.follow(index, &entry.leaf()) {
            Err(reason) => reason,
            Ok(()) if entry.kind == LeafKind::System => return None,
            Ok(()) => disagreement(entry.prev, newest.insert(&entry.key, index))?,
        };
        Some((index.get(), reason))
    })
}

#[test]
fn disk_and_memory_find_the_same_first_fault() {
    for seed in 0..4 {
        // States that cover all entries, that lag, and that go far back.
        let covered =
            |index: u64| [index, index - 30, index / 3][(index / 701 + seed) as usize % 3];
        let mut entries = ledger(seed, 6_500, |index| (index % 701 == 700).then(|| covered(index)));
        let sizes = [TINY, SMALL][seed as usize % 2];
        assert_eq!(on_disk(sizes, &entries), None, "seed {seed}");
        // Each fault comes before those that are there already.
        let mut seeded = Seeded(seed);
        for part in (0..4).rev() {
            let mut at = 1_500 * part + seeded.below(700) as usize;
            if (part + seed as usize).is_multiple_of(2) {
                at += 700 - at % 701;
                let byte = seeded.below(entries[at].body.len() as u64) as usize;
                entries[at].body[byte] ^= 1;
            } else {
                at += entries[at..].iter().position(|entry| entry.subtype == 0).unwrap();
                entries[at].prev = Prev::Version(LeafIndex::new(at as u64));
            }
            let found = on_disk(sizes, &entries);
            assert_eq!(found, in_memory(&entries), "seed {seed}");
            assert_eq!(found.unwrap().0, at as u64, "seed {seed}");
        }
    }
}

#[test]
fn many_states_with_few_entries_between_them_hold() {
    // The newest run begins anew at 5,120.
    let is_state = |index: u64| matches!(index, 1..200 | 5_105..5_135) && index % 5 < 2;
    let mut entries = ledger(5, 5_140, |index| is_state(index).then_some(index));
    assert_eq!(on_disk(SMALL, &entries), None);
    *entries[5_131].body.last_mut().unwrap() ^= 1;
    assert_eq!(on_disk(SMALL, &entries).unwrap().0, 5_131);
}

#[test]
fn false_claims_about_entries_that_left_memory_long_ago_are_found() {
    let honest = ledger(6, 50_010, |index| [41_000, 50_000].contains(&index).then_some(index));
    let sizes = Sizes { memory_bytes: 0, ..Sizes::DEFAULT };
    let mut followed = lineage(sizes);
    follow(&mut followed, &honest).unwrap();
    // One of 32,768 entries, and four of 4,096.
    assert_eq!(followed.sorter.files().count(), 5);
    followed.conclude(Ok(()), |_| String::new()).unwrap();

    // The root of the oldest run was true in the state before.
    let mut entries = honest.clone();
    entries[50_000].body[9] ^= 1;
    let (index, reason) = on_disk(sizes, &entries).unwrap();
    assert!(index == 50_000 && reason.contains("entries 0 to 32768"), "{index}: {reason}");

    let mut entries = honest;
    let first = entries.iter().find(|entry| entry.subtype == 0).unwrap().clone();
    entries.push(Entry { prev: Prev::None, ..first });
    let (index, reason) = on_disk(sizes, &entries).unwrap();
    assert!(index == 50_010 && reason.contains("no previous version"), "{index}: {reason}");
}

#[test]
fn failed_temporary_file_is_neither_a_finding_nor_success() {
    let is_failure = |outcome: Result<((), Declared), AuditError>| match outcome {
        Err(AuditError::Unfinished { hint, .. }) => assert!(hint.starts_with("set TMPDIR")),
        other => panic!("{other:?}"),
    };
    let entries = ledger(7, 1_001, |index| (index == 1_000).then_some(index));
    let home = tempfile::tempdir().unwrap();
    let missing = || Scratch::new(vec![home.path().join("missing")], None);
    let mut nowhere = Lineage::with(SMALL, missing());
    let followed = follow(&mut nowhere, &entries);
    is_failure(nowhere.conclude(followed, |_| String::new()));
    // A small ledger needs no file.
    follow(&mut Lineage::with(Sizes::DEFAULT, missing()), &entries).unwrap();

    // The disk loses what was written, before a state or before the end.
    for (is_cut, rest) in [(true, 1), (true, 0), (false, 1), (false, 0)] {
        let mut lineage = lineage(SMALL);
        follow(&mut lineage, &entries[..1_000]).unwrap();
        let file = lineage.sorter.files().next().unwrap();
        match is_cut {
            true => file.set_len(100).unwrap(),
            false => file.write_all_at(&[0; 4_096], 4_096).unwrap(),
        }
        let followed = follow(&mut lineage, &entries[1_000..1_000 + rest]);
        is_failure(lineage.conclude(followed, |_| String::new()));
    }
}
