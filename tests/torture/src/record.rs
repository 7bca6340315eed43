//! Tells the oracle's [`Checker`] what clients were promised, and what the nodes give.
//!
//! Each writer settles every unknown outcome before its next write. So the checker knows the index of each write. It
//! compares each entry that a node shows with that write.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use scribe_client::wire::{self, EntryView, Kind};
use scribe_oracle::{
    Answer, Appended, Checker, ClientId, Entry, Filter, Invariant, Moment, NodeId, OperationId,
    Outcome, Request, Seen, Violation, WatchId,
};
use scribe_proof::tree::Frontier;
use scribe_proof::{LeafIndex, LeafKind, SignedCheckpoint, VerifierKey, sha256};

use crate::trouble::{Result, Trouble, violation};

/// Prefix of all keys that writers use.
const PREFIX: &str = "w/";
/// Number of keys of each writer.
pub const SLOTS: u64 = 50;
/// One in this many values is long.
const LONG_EVERY: u64 = 128;
/// Most violations kept and printed. One is enough to end a run.
const VIOLATIONS_SHOWN: usize = 10;
/// Longest value that a watch includes, bytes.
const WATCHED_VALUE_MAX: u64 = 64 << 10;
/// Length of a long value, bytes.
const LONG: usize = 8 * 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    pub writer: u32,
    pub n: u64,
}

impl Operation {
    pub fn key(self) -> String {
        format!("{PREFIX}{}/{}", self.writer, self.n % SLOTS)
    }

    /// Length of its value without the beginning, unless the load is heavy.
    pub fn filler(self) -> usize {
        match self.n % LONG_EVERY == LONG_EVERY - 1 {
            true => LONG,
            false => (self.n * 37 % 200) as usize,
        }
    }

    /// Its value: writer and number, then a filler of this length.
    pub fn value(self, length: usize) -> String {
        let Operation { writer, n } = self;
        let mut value = format!("{writer} {n} ");
        // The filler changes, so that mixed-up bytes of two values are noticed.
        let filler = (b'a' + (n % 26) as u8) as char;
        value.extend(std::iter::repeat_n(filler, length));
        value
    }
}

/// The longest time without an acknowledgement.
#[derive(Debug)]
struct Silence {
    last: Instant,
    longest: Duration,
}

#[derive(Debug)]
pub struct Record {
    /// The checker, and the number of events so far. That number is the checker's clock.
    checker: Mutex<(Checker, u64)>,
    watch: WatchId,
    /// Leaf indexes of the acknowledged versions, oldest first; by writer and slot.
    versions: Vec<Mutex<Vec<Vec<u64>>>>,
    acknowledged: AtomicU64,
    reached: AtomicU64,
    silence: Mutex<Silence>,
    /// The sizes of all checkpoints seen, and the text of the largest one.
    notes: Mutex<(BTreeSet<u64>, String)>,
    violations: Mutex<Vec<Trouble>>,
    /// The first lost write. It is kept separately, because many other violations may come before it.
    lost_write: Mutex<Option<String>>,
}

pub fn kind_of(entry: &EntryView) -> LeafKind {
    match entry.kind {
        Kind::Put => LeafKind::Put,
        Kind::Delete => LeafKind::Delete,
        _ => LeafKind::System,
    }
}

/// Torture erases nothing, so a value up to `value_max` bytes that is missing counts as a wrong one.
fn told(entry: &EntryView, value_max: u64) -> Entry {
    let has_value = entry.value_length <= value_max;
    Entry {
        index: LeafIndex::new(entry.index),
        kind: kind_of(entry),
        key: entry.key_bytes().unwrap_or_default(),
        value: has_value.then(|| sha256(&entry.value_bytes().unwrap_or_default())),
        timestamp_ms: Some(entry.timestamp_ms),
        leaf_hash: Some(entry.leaf_hash.into()),
    }
}

/// Classifies a violation that the checker has found. `context` precedes its description.
fn trouble_of(found: &Violation, context: &str) -> Trouble {
    let text = format!("{context}{found}");
    match found.invariant {
        Invariant::Acknowledged => Trouble::LostWrite(text),
        _ => Trouble::Violation(text),
    }
}

/// After a panic in another task the record is still valid.
pub fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

impl Record {
    pub fn new(writers: u32) -> Record {
        let mut checker = Checker::new();
        Record {
            watch: checker.watch_began(Moment(0), Filter::All, LeafIndex::new(0)),
            checker: Mutex::new((checker, 0)),
            versions: (0..writers).map(|_| Mutex::new(vec![Vec::new(); SLOTS as usize])).collect(),
            acknowledged: AtomicU64::new(0),
            reached: AtomicU64::new(0),
            silence: Mutex::new(Silence { last: Instant::now(), longest: Duration::ZERO }),
            notes: Mutex::default(),
            violations: Mutex::default(),
            lost_write: Mutex::default(),
        }
    }

    pub fn writers(&self) -> u32 {
        self.versions.len() as u32
    }

    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// The least tree size with all acknowledged writes.
    pub fn reached(&self) -> u64 {
        self.reached.load(Ordering::Relaxed)
    }

    pub fn violated(&self, text: String) {
        self.keep(Trouble::Violation(text));
    }

    fn keep(&self, found: Trouble) {
        if let Trouble::LostWrite(text) = &found {
            lock(&self.lost_write).get_or_insert_with(|| text.clone());
        }
        let mut violations = lock(&self.violations);
        match violations.len() {
            0..VIOLATIONS_SHOWN => eprintln!("!!! {found}"),
            VIOLATIONS_SHOWN => eprintln!("!!! and more; not shown"),
            _ => return,
        }
        violations.push(found);
    }

    pub fn violations(&self) -> Vec<String> {
        lock(&self.violations).iter().filter_map(Trouble::evidence).map(str::to_owned).collect()
    }

    /// The evidence of the first lost write that a client has noticed.
    pub fn lost_write(&self) -> Option<String> {
        lock(&self.lost_write).clone()
    }

    /// Fails if a promise was broken.
    pub fn check(&self) -> Result<()> {
        lock(&self.violations).first().cloned().map_or(Ok(()), Err)
    }

    fn with_checker<T>(&self, event: impl FnOnce(&mut Checker, Moment) -> T) -> T {
        let (checker, events) = &mut *lock(&self.checker);
        *events += 1;
        event(checker, Moment(*events))
    }

    /// Tells the checker of an event, and keeps the violation that it finds.
    fn tell(&self, event: impl FnOnce(&mut Checker, Moment) -> std::result::Result<(), Violation>) {
        if let Err(found) = self.with_checker(event) {
            self.keep(trouble_of(&found, ""));
        }
    }

    /// Call this before a request leaves. All attempts of a write are one operation.
    pub fn invoked(&self, client: u32, request: Request) -> OperationId {
        self.with_checker(|checker, at| checker.invoked(at, ClientId(client.into()), None, request))
    }

    /// Takes the versions that a read through a node saw, one for each of its keys.
    pub fn answered(&self, id: OperationId, through: &str, saw: Vec<Option<Seen>>) {
        let answer = Outcome::Answered(Answer { tree_size: None, saw });
        if let Err(found) = self.with_checker(|checker, at| checker.returned(at, id, answer)) {
            self.keep(trouble_of(&found, &format!("a read through {through}: ")));
        }
    }

    pub fn promised(&self, id: OperationId, operation: Operation, appended: &wire::Appended) {
        let entry = Appended {
            index: LeafIndex::new(appended.index),
            timestamp_ms: Some(appended.timestamp_ms),
            leaf_hash: Some(appended.leaf_hash.into()),
        };
        self.tell(|checker, at| checker.returned(at, id, Outcome::Acknowledged(vec![entry])));
        let slot = (operation.n % SLOTS) as usize;
        lock(&self.versions[operation.writer as usize])[slot].push(appended.index);
        self.reached.fetch_max(appended.index + 1, Ordering::Relaxed);
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
        let mut silence = lock(&self.silence);
        silence.longest = silence.longest.max(silence.last.elapsed());
        silence.last = Instant::now();
    }

    /// Leaf indexes below `end` of a key's acknowledged versions, newest first.
    pub fn versions(&self, writer: u32, slot: u64, end: u64) -> Vec<u64> {
        let slots = lock(&self.versions[writer as usize]);
        slots[slot as usize].iter().rev().copied().filter(|index| *index < end).collect()
    }

    /// Starts a new measurement of the longest silence.
    pub fn listen(&self) {
        *lock(&self.silence) = Silence { last: Instant::now(), longest: Duration::ZERO };
    }

    /// The longest time without an acknowledgement since [`Record::listen`].
    pub fn longest_silence(&self) -> Duration {
        let silence = lock(&self.silence);
        silence.longest.max(silence.last.elapsed())
    }

    /// Checks and records the checkpoint of a node. Returns whether it is new.
    pub fn checkpoint(&self, from: &str, note: &str, key: &VerifierKey) -> bool {
        let verified = SignedCheckpoint::parse(note).and_then(|signed| signed.verify(key).cloned());
        let checkpoint = match verified {
            Ok(checkpoint) => checkpoint,
            Err(error) => {
                self.violated(format!(
                    "{from} shows a checkpoint that does not hold: {error}: {note:?}"
                ));
                return false;
            }
        };
        self.tell(|checker, at| {
            checker.checkpoint_held(at, from, checkpoint.size, checkpoint.root)
        });
        let (sizes, largest) = &mut *lock(&self.notes);
        if sizes.last().is_none_or(|size| *size < checkpoint.size.get()) {
            note.clone_into(largest);
        }
        sizes.insert(checkpoint.size.get())
    }

    /// Text of the largest checkpoint; empty before the first.
    pub fn newest_note(&self) -> String {
        lock(&self.notes).1.clone()
    }

    pub fn checkpoints(&self) -> usize {
        lock(&self.notes).0.len()
    }

    /// Takes the next entry of the watch.
    pub fn watched(&self, entry: &EntryView) {
        let entry = told(entry, WATCHED_VALUE_MAX);
        self.tell(|checker, at| checker.watch_event(at, self.watch, &entry));
    }

    pub fn watched_size(&self) -> u64 {
        self.with_checker(|checker, _| checker.watch_next(self.watch).get())
    }

    /// Compares the next entry that a node gives with all that is known of it.
    pub fn hold(&self, progress: &mut Progress, place: u64, entry: &EntryView) -> Result<()> {
        let (found, due) = (entry.index, progress.next);
        if found != due {
            return violation(format!("node {place} gives entry {found} where {due} is due"));
        }
        let seen = told(entry, u64::MAX);
        self.with_checker(|checker, at| checker.entry_seen(at, NodeId(place), &seen))
            .map_err(|found| trouble_of(&found, &format!("through node {place}: ")))?;
        progress.next += 1;
        progress.frontier.append(entry.leaf_hash.into());
        Ok(())
    }

    /// Checks that the compared entries include every acknowledged write. The load must be paused.
    pub fn all_held(&self, progress: &Progress, place: u64) -> Result<()> {
        let (end, reached) = (progress.next, self.reached());
        if end < reached {
            return Err(Trouble::LostWrite(format!(
                "the ledger of node {place} ends at {end}, so acknowledged writes are lost: they need {reached} entries"
            )));
        }
        Ok(())
    }
}

/// Progress of a comparison, entry by entry.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    pub next: u64,
    pub frontier: Frontier,
}

#[cfg(test)]
mod tests;
