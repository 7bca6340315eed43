//! The object store of a run: its objects, its faults, and what it knows about the nodes. [`super::link`] is the way to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use object_store::PutMode;
use parking_lot::{Mutex, MutexGuard};
use scribe_oracle::compressed;
use scribe_oracle::segment::differ_only_in_private;
use scribe_proof::index::TreeSize;
use scribe_proof::{Checkpoint, SignedCheckpoint};
use scribe_store::archive::Bucket;
use scribe_store::archive::bucket::CHECKPOINT;
use scribe_store::archive::cursor::Place;
use scribe_store::archive::progress::ArchiveOptions;
use scribe_store::store::segment::format::SegmentHeader;

use super::accepted::Accepted;
use super::link::Link;
use crate::chance::Chance;
use crate::cluster::Counts;
use crate::court::Court;
use crate::options::ArchiveShape;
use crate::trace::Trace;

/// The object that says whose archive it is.
const OWNER: &str = "ledger";

/// Why requests fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trouble {
    /// So many of 100 requests get 5xx or 429, also when they are repeated.
    Refuses {
        percent: u64,
    },
    Silent,
    /// Puts happen, and half of their answers are lost.
    LosesAnswers,
    /// The credentials of this machine have expired.
    Expired {
        of: u64,
    },
}

#[derive(Debug, Clone)]
pub struct Store {
    state: Arc<Mutex<State>>,
    seed: u64,
    pub(super) shape: ArchiveShape,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) chance: Chance,
    pub(super) trouble: Option<Trouble>,
    /// Creates that arrive when the silence ends: machine, name, bytes.
    pub(super) late: Vec<(u64, String, Bytes)>,
    /// Their plain bytes.
    pieces: BTreeMap<Place, Bytes>,
    /// What the store has in place of these, if the last put was compressed.
    compressed: BTreeMap<Place, Bytes>,
    /// All other objects.
    others: BTreeMap<String, Bytes>,
    accepted: Accepted,
    /// Pieces with a flipped bit.
    changed: BTreeSet<Place>,
    /// Pieces that came from an old copy or from an ended process, after erasures began. No node can know of them.
    stale: BTreeSet<Place>,
    /// The machines that have read such a piece.
    readers_of_stale: BTreeSet<u64>,
    /// How often each object was written.
    versions: BTreeMap<String, u64>,
    /// Whether an object was lost or changed since the operator last looked.
    unmended: bool,
    /// By machine and segment: where the bytes begin and end that the machine has read back unchanged, in any order.
    read_back: BTreeMap<(u64, u32), BTreeSet<(u64, u64)>>,
    /// Largest size that a node has called archived.
    called: TreeSize,
    /// Checkpoints of the restored node. They may cover its own write, which the lost ledger never had.
    pub(super) heads_after_loss: Vec<Checkpoint>,
    counts: Counts,
    trace: Trace,
    court: Court,
}

impl State {
    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub(super) fn e_tag(&self, name: &str) -> Option<String> {
        self.object(name).and(self.versions.get(name)).map(u64::to_string)
    }

    fn new_version(&mut self, name: &str) {
        *self.versions.entry(name.to_owned()).or_default() += 1;
    }

    /// Stores an object. `false` if the condition of `mode` does not hold.
    pub(super) fn put(&mut self, by: u64, name: &str, bytes: Bytes, mode: &PutMode) -> bool {
        if by == super::restore::DRILL {
            self.court.violated(format!("archive: a restore for practice writes `{name}`"));
        }
        match mode {
            PutMode::Create if self.object(name).is_some() => return false,
            PutMode::Update(seen)
                if self.object(name).is_none() || seen.e_tag != self.e_tag(name) =>
            {
                return false;
            }
            _ => self.new_version(name),
        }
        self.trace.line(format_args!("store: n{by} puts `{name}`, {} bytes", bytes.len()));
        let Some(place) = Place::parse(name) else {
            if name == CHECKPOINT {
                self.check_checkpoint(by, &bytes);
            }
            self.others.insert(name.to_owned(), bytes);
            return true;
        };
        let Some(plain) = compressed::plain(&bytes).map(|plain| plain.into_owned()) else {
            self.court.violated(format!("archive: n{by} puts `{name}`, which does not unpack"));
            return true;
        };
        self.compressed.remove(&place);
        if compressed::is_compressed(&bytes) {
            self.compressed.insert(place, bytes);
            self.count("pieces_packed");
        }
        let bytes = Bytes::from(plain);
        let erases = self.court.erasing().has_begun();
        if *mode != PutMode::Create {
            let is_erased = |old: &Bytes| {
                differ_only_in_private((old, &bytes), place.offset, |byte| {
                    [0, 0xff].contains(&byte)
                })
            };
            if *mode == PutMode::Overwrite
                || !erases
                || !self.pieces.get(&place).is_some_and(is_erased)
            {
                self.court
                    .violated(format!("archive: n{by} replaces `{name}`, and not only to erase"));
            }
            self.changed.remove(&place);
            self.count("pieces_replaced");
        }
        self.stale.remove(&place);
        if let Err(reason) = self.accepted.add(place, &bytes, erases) {
            self.court.violated(format!("archive: n{by} creates `{name}`, but {reason}"));
        }
        self.pieces.insert(place, bytes);
        self.count("pieces_stored");
        true
    }

    fn check_checkpoint(&mut self, by: u64, note: &[u8]) {
        let Ok(signed) = SignedCheckpoint::parse(&String::from_utf8_lossy(note)) else {
            return self.court.violated("archive: its checkpoint is none");
        };
        let head = signed.checkpoint();
        if by == super::restore::HEIR {
            self.heads_after_loss.push(head.clone());
        } else {
            self.court.tell(|checker, at| {
                checker.checkpoint_held(at, "the archive", head.size, head.root)
            });
        }
        self.expect_accepted("its checkpoint covers", head.size);
    }

    fn expect_accepted(&self, claim: &str, size: TreeSize) {
        let held = self.accepted.size();
        if size > held {
            self.court.violated(format!("archive: {claim} {size} entries, the store got {held}"));
        }
    }

    pub(super) fn object(&self, name: &str) -> Option<&Bytes> {
        Place::parse(name).map_or_else(|| self.others.get(name), |place| self.stored(&place))
    }

    fn stored(&self, place: &Place) -> Option<&Bytes> {
        self.pieces.get(place).map(|plain| self.compressed.get(place).unwrap_or(plain))
    }

    /// Notes that a machine has got any bytes of an object.
    pub(super) fn note_reader(&mut self, by: u64, name: &str) {
        if Place::parse(name).is_some_and(|place| self.stale.contains(&place)) {
            self.readers_of_stale.insert(by);
        }
    }

    /// Notes that a machine has got a whole object.
    pub(super) fn note_read(&mut self, by: u64, name: &str) {
        let Some(place) = Place::parse(name).filter(|place| !self.changed.contains(place)) else {
            return;
        };
        let end = place.offset + self.pieces.get(&place).map_or(0, Bytes::len) as u64;
        self.read_back.entry((by, place.segment)).or_default().insert((place.offset, end));
    }

    /// Names, lengths and ETags of the objects below a directory, in order.
    pub(super) fn list(&self, directory: &str) -> Vec<(String, u64, Option<String>)> {
        let pieces =
            self.pieces.keys().filter_map(|place| Some((place.name(), self.stored(place)?)));
        let all = pieces.chain(self.others.iter().map(|(name, bytes)| (name.clone(), bytes)));
        let below = all.filter(|(name, _)| name.starts_with(directory));
        below.map(|(name, bytes)| (name.clone(), bytes.len() as u64, self.e_tag(&name))).collect()
    }
}

impl Store {
    pub fn new(seed: u64, shape: ArchiveShape, trace: &Trace, court: &Court) -> Self {
        let state = State {
            chance: Chance::new(seed, "store"),
            trouble: None,
            late: Vec::new(),
            pieces: BTreeMap::new(),
            compressed: BTreeMap::new(),
            others: BTreeMap::new(),
            accepted: Accepted::default(),
            changed: BTreeSet::new(),
            stale: BTreeSet::new(),
            readers_of_stale: BTreeSet::new(),
            versions: BTreeMap::new(),
            unmended: false,
            read_back: BTreeMap::new(),
            called: TreeSize::EMPTY,
            heads_after_loss: Vec::new(),
            counts: Counts::from([("archives", 1)]),
            trace: trace.clone(),
            court: court.clone(),
        };
        Self { state: Arc::new(Mutex::new(state)), seed, shape }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// The archive settings of a machine.
    pub fn options_of(&self, machine: u64) -> ArchiveOptions {
        let ArchiveShape { interval_ms, keep_bytes, keep_all_percent, tiles, first, .. } =
            self.shape;
        let keeps_all =
            Chance::new(self.seed, &format!("keep {machine}")).percent(keep_all_percent);
        let bucket = Bucket::in_store(Arc::new(Link { store: self.clone(), machine }));
        let keep_bytes = (!keeps_all).then_some(keep_bytes);
        ArchiveOptions { bucket, interval_ms, keep_bytes, tiles: Some(tiles), first }
    }

    pub fn count(&self, what: &'static str) {
        self.lock().count(what);
    }

    pub fn add(&self, what: &'static str, count: u64) {
        *self.lock().counts.entry(what).or_default() += count;
    }

    pub fn counted(&self, what: &str) -> u64 {
        self.lock().counts.get(what).copied().unwrap_or_default()
    }

    pub fn counts(&self) -> Counts {
        self.lock().counts.clone()
    }

    /// Begins a trouble. `false` if there is one already.
    pub fn trouble(&self, trouble: Trouble) -> bool {
        let mut state = self.lock();
        let begins = state.trouble.is_none();
        if begins {
            state.trouble = Some(trouble);
            state.count("store_troubles");
            state.trace.line(format_args!("store: {trouble:?}"));
        }
        begins
    }

    pub fn heal(&self) {
        let mut state = self.lock();
        state.trouble = None;
        for (by, name, bytes) in std::mem::take(&mut state.late) {
            state.count("late_puts");
            if state.put(by, &name, bytes, &PutMode::Create) && state.court.erasing().has_begun() {
                // A first upload is not stale: the leader finds it, and must filter it.
                let place = Place::parse(&name).filter(|_| state.versions[&name] > 1);
                state.stale.extend(place);
            }
        }
    }

    pub fn answers(&self) -> bool {
        self.lock().trouble.is_none()
    }

    /// Loses an object, or flips a bit of a piece. Often it is one of the newest, which the leader still works with.
    pub fn damage(&self, change: bool) {
        let state = &mut *self.lock();
        let places: Vec<Place> = state.pieces.keys().rev().copied().collect();
        let reach = if state.chance.percent(40) { places.len().min(3) } else { places.len() };
        let Some(place) = places.get(state.chance.below(reach as u64) as usize) else { return };
        let name = if change {
            let stored = match state.compressed.contains_key(place) {
                true => &mut state.compressed,
                false => &mut state.pieces,
            };
            let mut bytes = stored[place].to_vec();
            let at = state.chance.below(bytes.len() as u64) as usize;
            bytes[at] ^= 1 << state.chance.below(8);
            stored.insert(*place, bytes.into());
            state.changed.insert(*place);
            state.new_version(&place.name());
            place.name()
        } else if state.chance.percent(10) {
            state.others.remove(OWNER);
            OWNER.to_owned()
        } else {
            state.pieces.remove(place);
            state.changed.remove(place);
            place.name()
        };
        state.unmended = true;
        state.count(if change { "objects_changed" } else { "objects_lost" });
        let what = if change { "changes" } else { "loses" };
        state.trace.line(format_args!("store: {what} `{name}`"));
    }

    /// Moves changed objects out. Puts lost bytes back from a copy, if `needed` says so for their segment. Returns whether
    /// the leader must look at the archive again.
    pub fn mend(&self, needed: impl Fn(&SegmentHeader) -> bool) -> bool {
        let state = &mut *self.lock();
        for place in std::mem::take(&mut state.changed) {
            state.trace.line(format_args!("operator: moves `{}` out", place.name()));
            state.pieces.remove(&place);
        }
        for (place, length) in state.accepted.holes(&state.pieces) {
            if state.accepted.header(place.segment).is_some_and(|header| needed(&header)) {
                let bytes = Bytes::copy_from_slice(state.accepted.bytes(place, length));
                state.trace.line(format_args!("operator: puts `{}` back", place.name()));
                state.pieces.insert(place, bytes);
                state.compressed.remove(&place);
                state.new_version(&place.name());
                if state.court.erasing().has_begun() {
                    state.stale.insert(place);
                }
                state.count("objects_put_back");
                state.unmended = true;
            }
        }
        std::mem::take(&mut state.unmended)
    }

    /// By segment: the pieces that the nodes answer for, joined, and whether none is left out or changed.
    pub fn segments(&self) -> BTreeMap<u32, (Vec<u8>, bool)> {
        let (state, mut segments) = (self.lock(), BTreeMap::new());
        for (place, bytes) in state.pieces.iter().filter(|(place, _)| !state.stale.contains(place))
        {
            let (file, is_whole) = segments.entry(place.segment).or_insert((Vec::new(), true));
            *is_whole &= file.len() as u64 == place.offset && !state.changed.contains(place);
            file.extend_from_slice(bytes);
        }
        segments
    }

    /// The first object that is lost or changed.
    pub fn first_damaged(&self) -> Option<String> {
        let state = self.lock();
        let hole = state.accepted.holes(&state.pieces).first().map(|(place, _)| *place);
        let owner_is_lost = !state.pieces.is_empty() && !state.others.contains_key(OWNER);
        let piece = hole.or(state.changed.first().copied()).map(|place| place.name());
        piece.or(owner_is_lost.then(|| OWNER.to_owned()))
    }

    /// Whether it answers, and has all that it has accepted.
    pub fn is_well(&self) -> bool {
        self.answers() && self.first_damaged().is_none()
    }

    /// Checks a claim that needs so many entries in the store.
    pub fn expect_accepted(&self, claim: &str, size: TreeSize) {
        self.lock().expect_accepted(claim, size);
    }

    /// A node says that the archive holds so many entries.
    pub fn called_archived(&self, node: &str, size: TreeSize) {
        let mut state = self.lock();
        state.expect_accepted(&format!("{node} calls archived"), size);
        state.called = state.called.max(size);
    }

    /// The most entries that a node has called archived.
    pub fn called(&self) -> TreeSize {
        self.lock().called
    }

    /// Whether a machine has read a piece that may have erased values again.
    pub fn has_served_stale(&self, machine: u64) -> bool {
        self.lock().readers_of_stale.contains(&machine)
    }

    /// Bytes from the start of a segment on that a machine has read back unchanged.
    pub fn read_back(&self, machine: u64, segment: u32) -> u64 {
        let state = self.lock();
        let ranges = state.read_back.get(&(machine, segment)).into_iter().flatten();
        ranges.fold(0, |read, (start, end)| if *start <= read { read.max(*end) } else { read })
    }
}
