//! Time marks: frames without leaves that say "each later entry has this time or a later one" (decision 35).
//!
//! An entry gets its time before it commits, and the next leader has another clock. So a clock alone cannot tell that all
//! entries up to some time are there. A committed mark can: it follows each frame that has its time already, and each
//! leader reads the newest mark before it stamps an entry.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use scribe_proof::index::{LeafIndex, TreeSize};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep, sleep_until};

use super::clock::LedgerTime;
use crate::consensus::{ConsensusNode, Proposal, ProposalResult};
use crate::ledger::EntriesFrame;
use crate::limits;
use crate::store::Store;
use crate::store::segment::frame::{Frame, FrameKind};
use crate::world::blocking;

/// The sequencing term of a mark. No leader has it, so every release takes the frame for void.
const MARK_TERM: u64 = u64::MAX;
/// Shortest time between two marks, so that readers cannot fill the log.
const MARK_INTERVAL: Duration = Duration::from_millis(200);
/// A read may name a time this far ahead of the ledger's clock, and then waits for it: clocks differ.
pub(crate) const AHEAD_MAX_MS: u64 = 1_000;
/// Most frames in one step of the search for the newest mark.
const SEARCH_FRAMES_MAX: u64 = 256;

/// The earliest time that the leader may give an entry.
#[derive(Debug, Default)]
pub(super) struct TimeFloor {
    pub(super) earliest_ms: u64,
    /// The term in which the log was last searched for the marks of other leaders.
    term: u64,
}

#[derive(Debug)]
pub(crate) struct TimeMarks {
    consensus: ConsensusNode,
    store: Store,
    time: LedgerTime,
    floor: Mutex<TimeFloor>,
    /// The time of the newest mark that is known to be committed.
    committed_ms: AtomicU64,
    /// When the next mark may be made. Locked meanwhile, so that one mark serves all waiting readers.
    next_mark: Mutex<Instant>,
}

impl TimeMarks {
    pub(super) fn new(consensus: ConsensusNode, store: Store, time: LedgerTime) -> Self {
        let (floor, committed_ms) = Default::default();
        Self { consensus, store, time, floor, committed_ms, next_mark: Mutex::new(Instant::now()) }
    }

    /// The floor for the leader of `term`. Hold it until the stamped frame is proposed, so that no mark overtakes the frame.
    pub(super) async fn floor(&self, term: u64) -> MutexGuard<'_, TimeFloor> {
        let mut floor = self.floor.lock().await;
        if floor.term < term {
            let store = self.store.clone();
            match blocking::io(move || newest_mark(&store)).await {
                Ok(marked_ms) => {
                    floor.earliest_ms = floor.earliest_ms.max(marked_ms);
                    self.committed_ms.fetch_max(marked_ms, Ordering::AcqRel);
                }
                // Damage must not stop all writes.
                Err(error) => tracing::warn!(
                    %error,
                    "the end of the log cannot be read: if this leader's clock is behind, a read at a recent time may change"
                ),
            }
            floor.term = term;
        }
        floor
    }

    /// As the leader of `term`, waits until a mark later than `time_ms` is committed.
    ///
    /// # Errors
    /// Why there is no such mark. Another attempt does no harm.
    pub(crate) async fn mark_after(&self, time_ms: u64, term: u64) -> Result<(), String> {
        let is_marked = || self.committed_ms.load(Ordering::Acquire) > time_ms;
        drop(self.floor(term).await);
        if is_marked() {
            return Ok(());
        }
        if let Some(ahead_ms) = time_ms.checked_sub(self.now_ms()?) {
            if ahead_ms > AHEAD_MAX_MS {
                return Err(format!("the leader's clock is {ahead_ms} ms behind that time"));
            }
            sleep(Duration::from_millis(ahead_ms + 1)).await;
        }
        let mut next_mark = self.next_mark.lock().await;
        if is_marked() {
            return Ok(());
        }
        sleep_until(*next_mark).await;
        *next_mark = Instant::now() + MARK_INTERVAL;
        let mut floor = self.floor(term).await;
        let marked_ms = floor.earliest_ms.max(self.now_ms()?).max(time_ms + 1);
        floor.earliest_ms = marked_ms;
        // Crash here: the mark may be lost. No reader has relied on it.
        let mut pending = self.consensus.propose(Proposal::Entries(mark(marked_ms)), term).await;
        drop(floor);
        match pending.result().await {
            ProposalResult::Applied(_) => {
                self.committed_ms.fetch_max(marked_ms, Ordering::AcqRel);
                Ok(())
            }
            _ => Err(match self.consensus.may_append() {
                Ok(()) => "the leader has no majority".to_owned(),
                Err(restriction) => restriction.to_string(),
            }),
        }
    }

    fn now_ms(&self) -> Result<u64, String> {
        self.time.now_ms().ok_or_else(|| {
            self.time.unsure().as_deref().unwrap_or("the ledger's time is not known yet").to_owned()
        })
    }
}

fn mark(time_ms: u64) -> EntriesFrame {
    EntriesFrame {
        sequencing_term: MARK_TERM,
        first_leaf: LeafIndex::FIRST,
        count: 0,
        public: Bytes::copy_from_slice(&time_ms.to_be_bytes()),
        private: Bytes::new(),
    }
}

fn time_of(frame: &Frame) -> Option<u64> {
    let is_mark = frame.kind == FrameKind::Entries && frame.sequencing_term == MARK_TERM;
    frame.public[..].try_into().ok().filter(|_| is_mark).map(u64::from_be_bytes)
}

/// The time of the newest applied mark, or 0. The search ends at the last leaf, whose time covers each mark before it.
fn newest_mark(store: &Store) -> io::Result<u64> {
    let (log, applied) = (store.log(), store.applied());
    let has_last_leaf = |frame: &Frame| {
        let before = applied.tree_size.get().saturating_sub(frame.count.into());
        frame.count > 0 && frame.takes_leaves(TreeSize::new(before))
    };
    // Writes must not wait for the archive.
    let sealed = log.sealed_records();
    let evicted = sealed.iter().rfind(|segment| log.is_evicted(segment.number));
    let first = evicted.map_or(0, |segment| segment.last_log_id.index.0 + 1);
    let (mut end, mut step) = (applied.last_log_id.map_or(0, |id| id.index.0 + 1), 1);
    while end > first {
        let start = end.saturating_sub(step).max(first);
        let (mut next, mut found) = (start, None);
        while next < end {
            let frames = log.read(next..end, limits::PAGE_BYTES_MAX)?;
            let missing = || io::Error::other(format!("log index {next} is missing"));
            next = frames.last().ok_or_else(missing)?.log_id.index.0 + 1;
            let times =
                frames.iter().map(|frame| time_of(frame).or(has_last_leaf(frame).then_some(0)));
            found = times.fold(found, Option::max);
        }
        if let Some(marked_ms) = found {
            return Ok(marked_ms);
        }
        (end, step) = (start, SEARCH_FRAMES_MAX.min(step * 2));
    }
    match evicted {
        Some(segment) => Err(io::Error::other(format!("segment {} is evicted", segment.number))),
        None => Ok(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::rules::{takes_leaves, takes_refusals};

    #[test]
    fn mark_has_the_documented_bytes_and_is_void_at_each_size() {
        let frame = mark(1_767_225_600_000);
        assert_eq!(frame.public[..], [0, 0, 0x01, 0x9b, 0x76, 0xda, 0xa8, 0]);
        assert!(frame.private.is_empty());
        for size in [0, 7].map(TreeSize::new) {
            assert!(!takes_leaves(1, frame.sequencing_term, frame.first_leaf, size));
            assert!(!takes_refusals(frame.count, frame.sequencing_term, frame.first_leaf, size));
        }
    }
}
