//! Each way through erasures gives the state that a plain sort gives, and leaves no old record in a file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use scribe_proof::field_index::{Place, RECORD_LENGTH};
use scribe_proof::hash::Hash;
use scribe_proof::order::{MemoryRun, Record, runs};
use scribe_scale::scaled;

use super::*;
use crate::compress::format::{decompress, is_compressed};
use crate::store::order::TakeLeaf;
use crate::world::disk::simulated::SimDisk;

/// A ledger in which two of three leaves have a record. Three leaves share a time.
#[derive(Default)]
struct Events {
    /// Each erased leaf with its erase entry.
    erased: Mutex<BTreeMap<u64, u64>>,
    scanned_edition: AtomicU64,
    values_read: AtomicU64,
    leaves_read: AtomicU64,
    /// Is called at the next look whether to go on.
    on_look: Mutex<Option<Box<dyn FnOnce() + Send>>>,
}

fn old_record(index: u64) -> FieldRecord {
    let mut place = Place::at(index * 7_919 % 1_000);
    (place.blind, place.index) = ([0xb1; 16], LeafIndex::new(index));
    FieldRecord::new([(index % 5) as u8; 16], place)
}

impl Events {
    fn erase(&self, by: u64, indexes: impl IntoIterator<Item = u64>) {
        for index in indexes {
            self.erased.lock().entry(index).or_insert(by);
        }
    }

    fn record(&self, index: u64, size: u64) -> Option<[u8; RECORD_LENGTH]> {
        let record = match self.erased.lock().get(&index) {
            Some(by) if *by < size => FieldRecord::erased(LeafIndex::new(index), index / 3),
            _ => old_record(index),
        };
        (!index.is_multiple_of(3)).then(|| record.to_bytes())
    }

    fn roots(&self, size: u64) -> Vec<Hash> {
        let root = |leaves: Range<u64>| {
            let bytes: Vec<_> = leaves.filter_map(|index| self.record(index, size)).collect();
            MemoryRun::of(bytes.iter().map(|bytes| Record::parse(bytes).unwrap()).collect()).root()
        };
        runs(TreeSize::new(size)).into_iter().map(root).collect()
    }

    fn sorted(&self, sorter: &Sorter, size: u64) -> io::Result<Vec<Hash>> {
        Ok(sorter.at(TreeSize::new(size), self)?.state.roots)
    }

    /// The erased leaves whose old record is in a file.
    fn left_on(&self, disk: &SimDisk) -> BTreeSet<u64> {
        let (erased, mut left) = (self.erased.lock(), BTreeSet::new());
        for bytes in disk.files().iter().map(|path| disk.bytes(path).unwrap()) {
            let bytes =
                if is_compressed(&bytes) { decompress(&bytes, u64::MAX).unwrap() } else { bytes };
            let records = bytes.windows(RECORD_LENGTH).filter_map(FieldRecord::parse);
            left.extend(
                records
                    .filter(|record| record.tag != ERASED)
                    .map(|record| record.place.index.get()),
            );
        }
        left.retain(|index| erased.contains_key(index));
        left
    }
}

impl Leaves for Events {
    fn scan_leaves(&self, mut leaves: Range<u64>, take: TakeLeaf<'_>) -> io::Result<()> {
        leaves.try_for_each(|index| {
            self.leaves_read.fetch_add(1, Ordering::Relaxed);
            let leaf = Leaf { key: b"k", timestamp_ms: index / 3, ..Leaf::PUT };
            take(LeafIndex::new(index), &leaf.encode().unwrap())
        })
    }

    fn go_on(&self) -> io::Result<()> {
        let on_look = self.on_look.lock().take();
        on_look.into_iter().for_each(|call| call());
        Ok(())
    }

    fn scan_records(&self, leaves: Range<u64>, out: &mut Vec<u8>) -> io::Result<u64> {
        for index in leaves.clone() {
            self.values_read.fetch_add(1, Ordering::Relaxed);
            let Some(record) = self.record(index, u64::MAX) else { continue };
            out.extend(record);
            let edition = self.erased.lock().get(&index).map_or(0, |by| by + 1);
            self.scanned_edition.fetch_max(edition, Ordering::Relaxed);
        }
        Ok(leaves.end)
    }

    fn erasing(&self) -> Option<&dyn Erasing> {
        Some(self)
    }
}

impl Erasing for Events {
    fn edition(&self, size: TreeSize) -> io::Result<TreeSize> {
        let erased = self.erased.lock();
        let editions = erased.values().map(|by| TreeSize::new(by + 1));
        Ok(editions.filter(|edition| *edition <= size).max().unwrap_or_default())
    }

    fn scanned_edition(&self) -> TreeSize {
        TreeSize::new(self.scanned_edition.load(Ordering::Relaxed))
    }

    fn covered(&self, editions: Range<TreeSize>) -> io::Result<Covered> {
        let erased = self.erased.lock();
        let newly = erased.iter().filter(|(_, by)| editions.contains(&TreeSize::new(**by)));
        let mut covered = Covered::default();
        newly.for_each(|(index, _)| covered.insert(LeafIndex::new(*index)));
        Ok(covered)
    }
}

fn open(disk: &SimDisk) -> Sorter {
    let sorter = Sorter::open(Arc::new(disk.clone()), Path::new("/data"));
    Sorter {
        in_memory_bytes: 20_000,
        durable_min: 4_000,
        ahead_min: 4_096,
        sorted_at_once: 3_000,
        ..sorter
    }
}

#[test]
#[ignore = "large: `.ci/run large` runs it"]
fn state_is_the_same_on_every_way_or_superseded() {
    let (events, disk) = (Events::default(), SimDisk::new());
    let (mut sorter, mut chance) = (open(&disk), SmallRng::seed_from_u64(3));
    let (mut size, mut computed, mut superseded) = (100, 0, 0);
    while size < 43_000 {
        let before = size;
        size += chance.random_range(2..4_000);
        let first = chance.random_range(0..size - 1);
        events.erase(size - 1, (first..size - 1).step_by(chance.random_range(1..200)).take(100));
        match chance.random_range(0..5) {
            0 => sorter = open(&disk),
            1 => continue,
            2 => {
                sorter.erase(TreeSize::new(size), &events).unwrap();
                assert_eq!(events.left_on(&disk), BTreeSet::new(), "{size}");
            }
            _ => {}
        }
        match events.sorted(&sorter, before) {
            Ok(roots) => {
                assert_eq!(roots, events.roots(before), "{before}");
                computed += 1;
            }
            Err(error) => {
                assert!(Superseded::is(&error), "{error}");
                superseded += 1;
            }
        }
        assert_eq!(events.sorted(&sorter, size).unwrap(), events.roots(size), "{size}");
        for merge in sorter.catch_up(TreeSize::new(size), &events).unwrap() {
            sorter.merge_ahead(&merge, &events).unwrap();
        }
        sorter.compress_run(&events, 0).unwrap();
    }
    assert!(computed > 0 && superseded > 0, "{computed} {superseded}");
}

#[test]
fn erasure_reads_only_its_leaves_and_writes_only_its_runs() {
    let (events, disk) = (Events::default(), SimDisk::new());
    let sorter = open(&disk);
    let before = sorter.at(TreeSize::new(41_000), &events).unwrap().runs;
    assert!(sorter.compress_run(&events, 0).unwrap() > 0);
    // Leaf 33,000 has no record.
    events.erase(41_000, [1, 20_000, 33_000]);
    assert_eq!(events.left_on(&disk), [1, 20_000].into());
    sorter.erase(TreeSize::new(41_001), &events).unwrap();
    let kept = sorter.kept.lock().newest.clone();
    let is_same: Vec<bool> =
        before.iter().zip(&kept).map(|(old, new)| Arc::ptr_eq(old, new)).collect();
    assert_eq!(is_same, [false, true, true]);
    assert_eq!(events.left_on(&disk), BTreeSet::new());

    let sorter = open(&disk.kill());
    assert!(Superseded::is(&events.sorted(&sorter, 41_000).unwrap_err()));
    assert_eq!(sorter.kept_from().get(), 41_001);
    assert_eq!(events.sorted(&sorter, 41_001).unwrap(), events.roots(41_001));
    let read =
        [&events.values_read, &events.leaves_read].map(|count| count.load(Ordering::Relaxed));
    assert_eq!(read, [41_001, 2]);
}

#[test]
fn erasure_during_a_build_does_not_begin_it_again() {
    let (events, sorter) = (Events::default(), open(&SimDisk::new()));
    events.erase(20_000, [1, 10_000]);
    events.erase(20_001, [2]);
    assert!(Superseded::is(&events.sorted(&sorter, 20_000).unwrap_err()));
    events.erase(20_002, [4, 19_999]);
    assert_eq!(events.sorted(&sorter, 20_003).unwrap(), events.roots(20_003));
    assert_eq!(events.values_read.load(Ordering::Relaxed), 20_003);
}

#[test]
fn power_cut_at_any_step_gives_no_wrong_state_and_keeps_no_record() {
    let events = Events::default();
    events.erase(9_300, [1, 4_000, 9_001]);
    let (before, after) = (events.roots(9_300), events.roots(9_301));
    for operation in (0..200).step_by(scaled(3, 1)) {
        let (events, disk) = (Events::default(), SimDisk::new());
        let sorter = open(&disk);
        events.sorted(&sorter, 9_300).unwrap();
        events.erase(9_300, [1, 4_000, 9_001]);
        disk.crash_at(disk.operations() + operation);
        let is_done = sorter.erase(TreeSize::new(9_301), &events).is_ok();
        let disk = disk.crash(operation);
        assert!(!is_done || events.left_on(&disk).is_empty(), "cut at {operation}");
        let sorter = open(&disk);
        match events.sorted(&sorter, 9_300) {
            Ok(roots) => assert_eq!(roots, before, "cut at {operation}"),
            Err(error) => assert!(Superseded::is(&error), "cut at {operation}: {error}"),
        }
        sorter.erase(TreeSize::new(9_301), &events).unwrap();
        assert_eq!(events.left_on(&disk), BTreeSet::new(), "cut at {operation}");
        assert_eq!(events.sorted(&sorter, 9_301).unwrap(), after, "cut at {operation}");
        if is_done {
            return assert!(operation > 5);
        }
    }
    panic!("no erasure ended without a power cut");
}

#[test]
fn merge_ahead_writes_no_old_record_after_the_erasure() {
    for has_begun in [false, true] {
        let (events, disk) = (Events::default(), SimDisk::new());
        let sorter = open(&disk);
        let merge = sorter.catch_up(TreeSize::new(9_000), &events).unwrap().remove(0);
        events.erase(9_000, [1]);
        let erase = || sorter.erase(TreeSize::new(9_001), &events).unwrap();
        let (looks, looked) = std::sync::mpsc::channel();
        let (go, gone) = std::sync::mpsc::channel::<()>();
        *events.on_look.lock() =
            has_begun.then(|| Box::new(move || (_, _) = (looks.send(()), gone.recv())) as _);
        std::thread::scope(|scope| {
            if !has_begun {
                erase();
                return assert!(sorter.merge_ahead(&merge, &events).is_err());
            }
            scope.spawn(|| sorter.merge_ahead(&merge, &events));
            looked.recv().unwrap();
            let erasing = scope.spawn(erase);
            // A writer that waits shuts new readers out.
            while sorter.merging.try_read().is_some() && !erasing.is_finished() {
                std::thread::yield_now();
            }
            assert!(!erasing.is_finished(), "it did not wait for the merge");
            drop(go);
        });
        assert_eq!(events.left_on(&disk), BTreeSet::new());
    }
}

#[test]
fn damaged_run_or_full_disk_does_not_hold_an_erasure_up() {
    for is_full in [false, true] {
        let (events, disk) = (Events::default(), SimDisk::new());
        events.sorted(&open(&disk), 5_200).unwrap();
        let sorter = Sorter { reserve_bytes: if is_full { u64::MAX } else { 0 }, ..open(&disk) };
        if !is_full {
            let path = disk.files().into_iter().find(|path| path.ends_with("0-4096.run")).unwrap();
            assert!(disk.flip(&path, disk.bytes(&path).unwrap().len() as u64 - 50_000, 1));
        }
        events.erase(5_200, [1]);
        sorter.erase(TreeSize::new(5_201), &events).unwrap();
        assert_eq!(events.left_on(&disk), BTreeSet::new());
        assert_eq!(events.sorted(&open(&disk), 5_201).unwrap(), events.roots(5_201));
    }
}

#[test]
fn erasure_during_compression_leaves_no_copy_of_an_old_record() {
    // Leaf 5,000 is in another run, so the compressed one is only renamed.
    for (erased, is_kept) in [(1, false), (5_000, true)] {
        let (events, disk) = (Arc::new(Events::default()), SimDisk::new());
        let sorter = Arc::new(open(&disk));
        events.sorted(&sorter, 5_200).unwrap();
        events.erase(5_200, [erased]);
        let has_copy = |disk: &SimDisk| disk.files().iter().any(|path| path.ends_with("packing"));
        let erase = {
            let (events, sorter, disk) = (Arc::clone(&events), Arc::clone(&sorter), disk.clone());
            move || {
                assert!(has_copy(&disk));
                sorter.erase(TreeSize::new(5_201), &*events).unwrap();
                assert_eq!(has_copy(&disk), is_kept);
            }
        };
        // The first look comes before the copy exists.
        let later = Arc::clone(&events);
        *events.on_look.lock() =
            Some(Box::new(move || *later.on_look.lock() = Some(Box::new(erase))));
        assert_eq!(sorter.compress_run(&*events, 0).unwrap() > 0, is_kept);
        assert!(disk.files().iter().all(|path| path.to_str().unwrap().ends_with("-5201.run")));
        assert_eq!(events.left_on(&disk), BTreeSet::new());
        assert_eq!(events.sorted(&open(&disk), 5_201).unwrap(), events.roots(5_201));
    }
}
