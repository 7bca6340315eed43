//! Every way to a state gives the same state: at once, step by step, after a restart, after a power cut.

use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use scribe_proof::Question;
use scribe_proof::hash::Hash;
use scribe_proof::leaf::{KEY_LENGTH_MAX, LeafKind, Prev};
use scribe_proof::order::MemoryRun;
use scribe_scale::scaled;

use super::*;
use crate::compress::format::{decompress, is_compressed};
use crate::world::disk::simulated::SimDisk;

struct Made(Vec<Bytes>);

impl Made {
    fn new(count: u64) -> Made {
        Made::with_keys(count, 0)
    }

    /// Keys have at least `length` bytes.
    fn with_keys(count: u64, length: usize) -> Made {
        let mut chance = SmallRng::seed_from_u64(1);
        let leaf = |index: u64| {
            let (kind, subtype) = match index % 50 {
                0 => (LeafKind::System, 1),
                1..9 => (LeafKind::Delete, 0),
                _ => (LeafKind::Put, 0),
            };
            let mut bytes = Vec::new();
            Leaf {
                kind,
                subtype,
                timestamp_ms: 1,
                transaction_position: 0,
                transaction_length: 1,
                prev: Prev::NotAsserted,
                commitment: Hash::default(),
                key: format!("{:length$}", chance.random_range(0..count)).as_bytes(),
                author: b"",
                body: b"",
            }
            .encode_into(&mut bytes)
            .unwrap();
            bytes.into()
        };
        Made((0..count).map(leaf).collect())
    }

    /// The run by a plain sort.
    fn run(&self, leaves: Range<u64>) -> MemoryRun {
        let record = |index: u64| {
            let leaf = Leaf::parse(&self.0[index as usize]).unwrap();
            Record::of_leaf(&leaf, LeafIndex::new(index))
        };
        MemoryRun::of(leaves.map(record).collect())
    }

    fn state(&self, covered: TreeSize) -> State {
        let roots = runs(covered).into_iter().map(|leaves| self.run(leaves).root());
        State { covered, roots: roots.collect() }
    }
}

impl Leaves for Made {
    fn scan_leaves(&self, mut leaves: Range<u64>, take: TakeLeaf<'_>) -> io::Result<()> {
        leaves.try_for_each(|index| {
            take(LeafIndex::new(index), self.0.get(index as usize).ok_or(io::ErrorKind::NotFound)?)
        })
    }
}

/// Keeps only small runs in memory.
fn open(disk: &SimDisk) -> Sorter {
    let order = Sorter::open(Arc::new(disk.clone()), Path::new("/data"));
    Sorter { in_memory_bytes: 40_000, durable_min: 4_000, ahead_min: 4_096, ..order }
}

#[test]
fn state_is_the_same_on_every_way() {
    let count = scaled(20_000, 50_000);
    let made = Made::new(count);
    let disk = SimDisk::new();
    let mut order = open(&disk);
    let mut chance = SmallRng::seed_from_u64(2);
    let mut covered = 0;
    while covered < count {
        covered = (covered + chance.random_range(1..9_000)).min(count);
        let size = TreeSize::new(covered);
        let sorted = order.at(size, &made).unwrap();
        assert_eq!(sorted.state, made.state(size), "{covered}");
        if chance.random_ratio(1, 3) {
            order = open(&disk);
        }
        if chance.random_ratio(1, 2) {
            for merge in order.catch_up(size, &made).unwrap() {
                if chance.random_ratio(2, 3) {
                    order.merge_ahead(&merge, &made).unwrap();
                }
            }
        }
        let older = TreeSize::new(chance.random_range(1..=covered));
        assert_eq!(order.at(older, &made).unwrap().state, made.state(older));
    }
    let size = TreeSize::new(covered);
    assert_eq!(open(&SimDisk::new()).at(size, &made).unwrap().state, made.state(size));
}

#[test]
fn state_after_each_leaf_equals_a_plain_sort_across_the_border_of_a_run() {
    let made = Made::new(5_123);
    let order = Sorter::open(Arc::new(SimDisk::new()), Path::new("/data"));
    for size in (1..70).chain(5_117..5_123).map(TreeSize::new) {
        assert_eq!(order.at(size, &made).unwrap().state, made.state(size));
    }
}

#[test]
fn flipped_bit_in_a_run_in_memory_reaches_no_state() {
    let made = Made::new(101);
    let size = TreeSize::new(101);
    for height in [None, Some(0), Some(1)] {
        let order = open(&SimDisk::new());
        order.at(TreeSize::new(100), &made).unwrap();
        *order.last_asked.lock() = None;
        {
            let mut kept = order.kept.lock();
            let (records, roots) =
                Arc::get_mut(&mut kept.newest[0]).unwrap().memory_mut().parts_mut();
            match height {
                // The first byte of the first record's subtype, which then sorts last.
                None => records[1] ^= 0x40,
                Some(height) => roots.flip(height, 0),
            }
        }
        assert_eq!(order.at(size, &made).unwrap().state, made.state(size), "{height:?}");
    }
}

/// Counts the looks that merges take, and lets each wait for a permit.
struct Gated<'a> {
    made: &'a Made,
    looks: AtomicU64,
    gate: Mutex<()>,
}

impl<'a> Gated<'a> {
    fn new(made: &'a Made) -> Self {
        Gated { made, looks: AtomicU64::new(0), gate: Mutex::new(()) }
    }
}

impl Leaves for Gated<'_> {
    fn scan_leaves(&self, leaves: Range<u64>, take: TakeLeaf<'_>) -> io::Result<()> {
        self.made.scan_leaves(leaves, take)
    }

    fn go_on(&self) -> io::Result<()> {
        self.looks.fetch_add(1, Ordering::Relaxed);
        drop(self.gate.lock());
        Ok(())
    }
}

#[test]
fn state_does_not_merge_a_run_that_was_merged_ahead_also_after_a_restart() {
    let (made, disk) = (Made::new(75_000), SimDisk::new());
    let [first, whole, due] = [60_000, 73_000, 73_728].map(TreeSize::new);
    let order = open(&disk);
    assert!(!order.is_behind(first), "nothing is sorted before the first state");
    order.at(first, &made).unwrap();
    assert!(order.is_behind(whole) && order.is_outrun(whole));
    for merge in order.catch_up(whole, &made).unwrap() {
        order.merge_ahead(&merge, &made).unwrap();
    }
    assert!(!order.is_behind(whole) && !order.is_outrun(whole));

    let (order, source) = (open(&disk), Gated::new(&made));
    assert_eq!(order.at(due, &source).unwrap().state, made.state(due));
    // The large run would take 17 looks.
    assert!(source.looks.into_inner() <= 4);
    let mut files = disk.list(&order.location.directory).unwrap();
    files.sort();
    assert_eq!(files, ["0-65536.run", "65536-69632.run", "69632-73728.run"]);
}

#[test]
fn states_go_on_beside_a_merge_and_outlive_it_when_it_is_given_up() {
    let (made, disk) = (Made::new(75_000), SimDisk::new());
    let [whole, later, due] = [66_000, 72_000, 73_728].map(TreeSize::new);
    let (order, source) = (open(&disk), Gated::new(&made));
    let large = order.catch_up(whole, &made).unwrap().pop().unwrap();
    assert_eq!(large.ahead.leaves, 0..65_536);
    std::thread::scope(|threads| {
        let gate = source.gate.lock();
        let merging = threads.spawn(|| order.merge_ahead(&large, &source));
        while source.looks.load(Ordering::Relaxed) == 0 {
            std::thread::yield_now();
        }
        assert_eq!(order.at(later, &made).unwrap().state, made.state(later));
        order.forget();
        drop(gate);
        assert_eq!(merging.join().unwrap().unwrap_err().kind(), io::ErrorKind::Interrupted);
    });
    assert_eq!(disk.list(&order.location.directory).unwrap(), [""; 0]);
    assert_eq!(order.at(due, &made).unwrap().state, made.state(due));
}

#[test]
fn state_that_was_just_overtaken_finds_its_large_runs() {
    let made = Made::new(75_000);
    let [first, overtaken, due] = [73_000, 73_700, 73_728].map(TreeSize::new);
    let (order, source) = (open(&SimDisk::new()), Gated::new(&made));
    order.at(first, &made).unwrap();
    order.catch_up(due, &made).unwrap();
    assert_eq!(order.at(overtaken, &source).unwrap().state, made.state(overtaken));
    assert_eq!(source.looks.into_inner(), 1);
    assert_eq!(order.kept_from(), first);
}

#[test]
fn runs_of_a_state_long_ago_are_not_kept() {
    let (made, disk, size) = (Made::new(20_000), SimDisk::new(), TreeSize::new(20_000));
    let order = open(&disk);
    order.at(TreeSize::new(6_000), &made).unwrap();
    order.catch_up(size, &made).unwrap();
    assert_eq!(order.kept_from(), size);
    assert!(!disk.list(&order.location.directory).unwrap().contains(&name(&(0..4_096), 0)));
}

/// Whatever a power cut leaves of the files, the next state is right.
#[test]
fn state_is_right_after_a_power_cut() {
    let made = Made::new(9_216);
    let [first, then, due] = [5_000, 9_000, 9_216].map(TreeSize::new);
    let (expected, expected_then) = (made.state(then), made.state(due));
    for operation in (0..200).step_by(scaled(9, 1)) {
        let disk = SimDisk::new();
        let order = open(&disk);
        disk.crash_at(operation);
        let merges = order.at(first, &made).and_then(|_| order.catch_up(then, &made));
        let cut = merges.and_then(|merges| order.merge_ahead(&merges[0], &made)).is_err();
        let disk = disk.crash(operation);
        let order = open(&disk);
        assert_eq!(order.at(then, &made).unwrap().state, expected, "cut at {operation}");
        assert_eq!(order.at(due, &made).unwrap().state, expected_then, "cut at {operation}");
        if !cut {
            return;
        }
    }
    panic!("no run was written without a power cut");
}

/// A changed byte is found where it matters, and the run is made again.
#[test]
fn state_is_right_beside_a_damaged_run() {
    let made = Made::new(9_000);
    let (first, then) = (TreeSize::new(5_000), TreeSize::new(9_000));
    let expected = made.state(then);
    let disk = SimDisk::new();
    open(&disk).at(first, &made).unwrap();
    let path = disk.files().into_iter().find(|path| path.starts_with("/data/order")).unwrap();
    let length = disk.bytes(&path).unwrap().len() as u64;
    for offset in (0..length).step_by(scaled(49_999, 9_973)) {
        let disk = SimDisk::new();
        let order = open(&disk);
        order.at(first, &made).unwrap();
        assert!(disk.flip(&path, offset, 1));
        assert_eq!(order.at(then, &made).unwrap().state, expected, "byte {offset}");
        assert_eq!(open(&disk).at(then, &made).unwrap().state, expected, "byte {offset}");
    }
}

#[test]
fn long_keys_are_sorted_in_smaller_parts_and_stay_on_the_disk() {
    let (made, size) = (Made::with_keys(9_000, KEY_LENGTH_MAX), TreeSize::new(9_000));
    let order = Sorter::open(Arc::new(SimDisk::new()), Path::new("/data"));
    assert_eq!(order.sort(0..9_000, 0, &made).unwrap().leaves, 0..PAGE_LEAVES);
    let sorted = order.at(size, &made).unwrap();
    assert_eq!(sorted.state, made.state(size));
    assert!(sorted.runs.iter().all(|run| run.is_file()));
}

#[test]
fn only_synced_runs_count_after_a_restart() {
    let disk = SimDisk::new();
    let sorted = open(&disk).at(TreeSize::new(7_000), &Made::new(7_000)).unwrap();
    assert_eq!(sorted.runs.iter().filter(|run| run.is_file()).count(), 2);
    let ends: Vec<_> = open(&disk).kept.lock().newest.iter().map(|run| run.leaves.end).collect();
    assert_eq!(ends, [4_096]);
}

#[test]
fn run_in_a_file_shows_the_same_and_then_from_memory() {
    let (made, size) = (Made::new(5_000), TreeSize::new(5_000));
    let (sorted, plain) = (open(&SimDisk::new()).at(size, &made).unwrap(), made.run(0..5_000));
    let cold = sorted.runs[0].show(&Question::latest(b"1"), size, true, &mut Vec::new());
    assert_eq!(cold.unwrap_err().kind(), io::ErrorKind::WouldBlock);
    for key in (0..1_000).step_by(9).map(|number| number.to_string()) {
        for question in [Question::latest(key.as_bytes()), Question::prefix(key.as_bytes())] {
            let mut expected = Vec::new();
            question.show(size, &plain, &mut expected).unwrap();
            for memory_only in [false, true] {
                let mut shown = Vec::new();
                sorted.runs[0].show(&question, size, memory_only, &mut shown).unwrap();
                assert!(shown == expected, "{question:?}");
            }
        }
    }
}

#[test]
fn no_part_stays_on_the_disk_after_many_parts_or_an_error() {
    let (made, disk, size) = (Made::new(4_000), SimDisk::new(), TreeSize::new(2_000));
    let order = Sorter { sorted_at_once: 10, in_memory_bytes: 0, ..open(&disk) };
    assert_eq!(order.at(size, &made).unwrap().state, made.state(size));
    assert_eq!(disk.list(&order.location.directory).unwrap(), ["0-2000.run"]);
    order.at(TreeSize::new(4_001), &made).unwrap_err();
    assert_eq!(disk.list(&order.location.directory).unwrap(), ["0-2000.run"]);
}

/// Has a record for every 3,000th leaf, and counts the leaves that it reads.
struct Sparse(Made, AtomicU64);

impl Leaves for Sparse {
    fn scan_leaves(&self, leaves: Range<u64>, take: TakeLeaf<'_>) -> io::Result<()> {
        self.1.fetch_add(leaves.end - leaves.start, Ordering::Relaxed);
        self.0.scan_leaves(leaves, &mut |index, leaf| match index.get() % 3_000 {
            2_999 if index.get() < 16_384 => take(index, leaf),
            _ => Ok(()),
        })
    }
}

#[test]
fn runs_with_few_records_or_none_are_kept_over_a_restart() {
    let (sparse, disk) = (Sparse(Made::new(24_576), AtomicU64::new(0)), SimDisk::new());
    let size = TreeSize::new(24_576);
    let sorted = open(&disk).at(size, &sparse).unwrap();
    assert_eq!(sorted.runs.iter().map(|run| run.length()).sum::<u64>(), 5);
    assert!(sorted.runs.iter().any(|run| run.length() == 0 && run.is_file()));
    let small: u64 =
        runs(size).iter().map(|run| run.end - run.start).filter(|length| *length < 4_000).sum();
    sparse.1.store(0, Ordering::Relaxed);
    assert_eq!(open(&disk).at(size, &sparse).unwrap().state, sorted.state);
    assert_eq!(sparse.1.load(Ordering::Relaxed), small);
}

#[test]
fn sorter_of_a_field_leaves_the_reserve_to_the_log() {
    let (made, disk, size) = (Made::new(20_000), SimDisk::new(), TreeSize::new(20_000));
    let order = open(&disk).beside("/data/fields".into(), "7-".into(), 50 << 20);
    let order = Sorter { in_memory_bytes: 40_000, ..order };
    disk.set_capacity(Some(50 << 20));
    assert_eq!(order.at(size, &made).unwrap_err().kind(), io::ErrorKind::StorageFull);
    disk.set_capacity(Some(60 << 20));
    assert_eq!(order.at(size, &made).unwrap().state, made.state(size));
}

const FIRST_RUN: &str = "/data/order/0-4096.run";

/// A disk with one durable run, which is plain.
fn disk_with_a_run(made: &Made) -> (SimDisk, Vec<u8>) {
    let disk = SimDisk::new();
    open(&disk).at(TreeSize::new(5_200), made).unwrap();
    for parent in ["/", "/data"] {
        disk.sync_dir(Path::new(parent)).unwrap();
    }
    let plain = disk.bytes(Path::new(FIRST_RUN)).unwrap();
    (disk, plain)
}

#[test]
fn compressed_runs_serve_the_state_before_a_restart_and_a_merge() {
    let (made, disk) = (Made::new(9_300), SimDisk::new());
    let (order, [size, then]) = (open(&disk), [7_000, 9_300].map(TreeSize::new));
    let (sorted, plain) = (order.at(size, &made).unwrap(), disk.used_bytes());
    while order.compress_run(&made, 0).unwrap() > 0 {}
    assert!(disk.files().iter().all(|path| is_compressed(&disk.bytes(path).unwrap())));
    assert!(2 * disk.used_bytes() < plain, "{} {plain}", disk.used_bytes());
    for run in &sorted.runs {
        let (question, mut shown, mut expected) = (Question::prefix(b"12"), Vec::new(), Vec::new());
        question.show(size, &made.run(run.leaves.clone()), &mut expected).unwrap();
        run.show(&question, size, false, &mut shown).unwrap();
        assert!(shown == expected);
    }
    let order = open(&disk);
    assert_eq!((order.sorted_size().get(), order.has_run_to_compress()), (4_096, false));
    assert_eq!(order.at(then, &made).unwrap().state, made.state(then));
}

#[test]
fn power_cut_during_compression_keeps_the_run_and_no_copy() {
    let made = Made::new(5_200);
    let (before, plain) = disk_with_a_run(&made);
    for step in 0..50 {
        let disk = before.kill();
        let order = open(&disk);
        disk.crash_at(disk.operations() + step);
        let has_ended = order.compress_run(&made, 0).is_ok();
        for disk in (0..8).map(|seed| disk.crash(seed)).chain([disk.kill()]) {
            assert_eq!(open(&disk).sorted_size().get(), 4_096, "cut at {step}");
            assert_eq!(disk.files(), [Path::new(FIRST_RUN)]);
            let found = disk.bytes(Path::new(FIRST_RUN)).unwrap();
            assert!(found == plain || decompress(&found, u64::MAX).unwrap() == plain);
        }
        if has_ended {
            return assert!(step > 3);
        }
    }
    panic!("no run was packed without a power cut");
}

/// Fills the disk when the copy begins.
struct Filling<'a>(&'a SimDisk);

impl Leaves for Filling<'_> {
    fn scan_leaves(&self, _: Range<u64>, _: TakeLeaf<'_>) -> io::Result<()> {
        unreachable!("packing reads no leaf")
    }

    fn go_on(&self) -> io::Result<()> {
        self.0.set_capacity(Some(self.0.used_bytes() + 100));
        Ok(())
    }
}

#[test]
fn run_stays_plain_until_its_copy_has_space() {
    let made = Made::new(5_200);
    let (disk, plain) = disk_with_a_run(&made);
    let order = open(&disk);
    disk.set_capacity(Some(1 << 20));
    assert_eq!(order.compress_run(&made, 900 << 10).unwrap(), 0);
    order.compress_run(&Filling(&disk), 0).unwrap_err();
    assert_eq!(disk.files(), [Path::new(FIRST_RUN)]);
    assert!(disk.bytes(Path::new(FIRST_RUN)).unwrap() == plain);
    disk.set_capacity(None);
    assert!(order.compress_run(&made, 0).unwrap() > 0);
}

#[test]
fn damaged_compressed_run_is_made_again() {
    let (made, size) = (Made::new(9_300), TreeSize::new(9_300));
    let ((before, _), expected) = (disk_with_a_run(&made), made.state(size));
    assert!(open(&before).compress_run(&made, 0).unwrap() > 0);
    let length = before.bytes(Path::new(FIRST_RUN)).unwrap().len() as u64;
    for offset in [0, 20, 30, 200, length * 3 / 4, length - 1] {
        let disk = before.kill();
        assert!(disk.flip(Path::new(FIRST_RUN), offset, 1));
        assert_eq!(open(&disk).at(size, &made).unwrap().state, expected, "byte {offset}");
    }
}

#[test]
fn run_that_would_save_little_stays_plain() {
    let mut chance = SmallRng::seed_from_u64(4);
    let leaf = |_| {
        let mut key = [0_u8; 200];
        chance.fill(&mut key[..]);
        Bytes::from(Leaf { key: &key, ..Leaf::PUT }.encode().unwrap())
    };
    let random = Made((0..4_096).map(leaf).collect());
    let sparse = Sparse(Made::new(4_096), AtomicU64::new(0));
    for source in [&random as &dyn Leaves, &sparse] {
        let order = open(&SimDisk::new());
        order.at(TreeSize::new(4_096), source).unwrap();
        assert!(order.has_run_to_compress());
        assert_eq!(order.compress_run(source, 0).unwrap(), 0);
        assert!(!order.has_run_to_compress());
    }
}

#[test]
fn sort_that_cannot_fit_is_refused_before_it_reads() {
    struct Evicted(u64);
    impl Leaves for Evicted {
        fn scan_leaves(&self, _: Range<u64>, _: TakeLeaf<'_>) -> io::Result<()> {
            Err(io::Error::other("the archive is read"))
        }

        fn evicted_record_bytes(&self, _: Range<u64>) -> u64 {
            self.0
        }
    }
    let disk = Arc::new(SimDisk::new());
    disk.create_dir_all(Path::new("/data")).unwrap();
    let free = disk.free_bytes(Path::new("/data")).unwrap();
    let sorter = Sorter::open(disk, Path::new("/data"));
    let error = |bytes| sorter.at(TreeSize::new(1 << 20), &Evicted(bytes)).unwrap_err().to_string();
    assert!(error(free / 2).contains("the archive is read"));
    assert!(error(free / 2 + 1).contains(&format!("found {free}, so the archive was not read")));
}
