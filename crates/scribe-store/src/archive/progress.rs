//! How far the archive is, for all who wait for it. The node keeps it up to date.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use scribe_proof::index::TreeSize;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::Bucket;
use super::upload::UploadError;
use crate::world::background::Background;

/// Options of the archive.
#[derive(Debug, Clone)]
pub struct ArchiveOptions {
    /// Where it is.
    pub bucket: Bucket,
    /// How long an entry waits for others at most, until its piece is created.
    pub interval_ms: u64,
    /// Bytes of sealed segments that stay on the disk; `None`: all.
    pub keep_bytes: Option<u64>,
    /// Whether the archive also shows tiles and checkpoint. `None`: yes, but an encrypted archive gets no key names.
    pub tiles: Option<bool>,
    /// Whether no checkpoint is signed that the archive does not hold.
    pub first: bool,
}

/// Why an entry is not in the archive.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    /// The ledger has no archive.
    #[error("this ledger has no archive")]
    None,
    /// Not within the time allowed.
    #[error("the archive does not hold it yet{}", reason.as_ref().map_or(String::new(), |reason| format!(": {reason}")))]
    NotArchived {
        /// What keeps the archive from going on, if something does.
        reason: Option<String>,
    },
}

/// What this node knows about the archive.
#[derive(Debug)]
pub struct Archive {
    /// Its options.
    pub options: ArchiveOptions,
    /// Where uploads run: they must not slow down writers.
    pub background: Arc<Background>,
    /// Leaves in the archive. On a follower: what the leader said last.
    size: watch::Sender<TreeSize>,
    /// Largest size that a caller waits for.
    wanted: AtomicU64,
    /// Rung when a caller waits.
    pub asked: Notify,
    problem: Mutex<Option<String>>,
    taken: AtomicBool,
    /// Why a gap before the archive's end stays. New pieces are created all the same, but do not count as archived.
    gap: Mutex<Option<String>>,
    /// Evicted segments that the leader needs from other members to fill a gap.
    pub lacking: Mutex<BTreeSet<u32>>,
    /// Rung when one of them is on the disk again.
    pub fetched: Notify,
    /// Why the leader cannot list the archive.
    pub list_problem: Mutex<Option<String>>,
    /// Why the leader cannot upload tiles or checkpoint.
    pub public_problem: Mutex<Option<String>>,
    /// When this leader last listed the whole archive and left no gap.
    pub listed: Mutex<Option<Instant>>,
    /// On the leader: the archive holds all segments below this number, with their footers.
    pub whole_segments: AtomicU32,
    /// Sizes of the ledger that the archive does not hold yet, and when this node saw them. Ascending.
    waiting: Mutex<VecDeque<(TreeSize, Instant)>>,
}

impl Archive {
    /// An archive of which nothing is known yet.
    pub fn new(options: ArchiveOptions, background: Arc<Background>) -> Self {
        Self {
            options,
            background,
            size: watch::Sender::new(TreeSize::EMPTY),
            wanted: AtomicU64::new(0),
            asked: Notify::new(),
            problem: Mutex::default(),
            taken: AtomicBool::new(false),
            gap: Mutex::default(),
            lacking: Mutex::default(),
            fetched: Notify::new(),
            list_problem: Mutex::default(),
            public_problem: Mutex::default(),
            listed: Mutex::default(),
            whole_segments: AtomicU32::new(0),
            waiting: Mutex::default(),
        }
    }

    /// Leaves that the archive has.
    pub fn size(&self) -> TreeSize {
        *self.size.borrow()
    }

    /// Why the archive makes no progress, if it makes none.
    pub fn problem(&self) -> Option<String> {
        let worst_first = [&self.problem, &self.gap, &self.list_problem, &self.public_problem];
        worst_first.into_iter().find_map(|problem| problem.lock().clone())
    }

    /// Whether the archive is known to lack objects. No node evicts then.
    pub fn has_gap(&self) -> bool {
        self.gap.lock().is_some()
    }

    /// Whether new entries are known not to reach the archive now.
    pub fn is_stuck(&self) -> bool {
        self.has_gap() || self.problem.lock().is_some()
    }

    /// Notes a hole in the archive, or that it is filled.
    pub fn set_gap(&self, gap: Option<String>) {
        let closed = gap.is_none();
        let before = std::mem::replace(&mut *self.gap.lock(), gap);
        if closed && before.is_some() {
            // The uploader may have pieces that count now.
            self.asked.notify_one();
        }
    }

    /// On a follower: the leader says that it does not keep this archive as this node's settings demand.
    pub fn differs_from_leader(&self, problem: String) {
        let before = self.problem.lock().replace(problem.clone());
        if before.as_ref() != Some(&problem) {
            tracing::error!(
                hint = "give each member the same `archive` and `archive_first`",
                "{problem}"
            );
        }
    }

    /// Notes that the ledger has `size` leaves now.
    pub fn note_applied(&self, size: TreeSize, now: Instant) {
        let (held, mut waiting) = (self.size(), self.waiting.lock());
        waiting.retain(|(size, _)| *size > held);
        // Notes get rarer as the wait grows: a year without the store needs some 1,400.
        let is_news = waiting
            .front()
            .zip(waiting.back())
            .is_none_or(|(first, last)| size > last.0 && now - last.1 >= (now - first.1) / 100);
        if size > held && is_news {
            waiting.push_back((size, now));
        }
    }

    /// Since when the oldest entry waits for the archive, as far as this node has seen.
    pub fn waits_since(&self) -> Option<Instant> {
        let held = self.size();
        self.waiting.lock().iter().find(|(size, _)| *size > held).map(|(_, since)| *since)
    }

    /// Whether the archive has entries of another copy of the ledger.
    pub fn is_taken(&self) -> bool {
        self.taken.load(Ordering::Relaxed)
    }

    /// The largest size that a caller waits for.
    pub fn wanted(&self) -> TreeSize {
        TreeSize::new(self.wanted.load(Ordering::Acquire))
    }

    /// Has the next piece created soon, until the archive holds `size` leaves.
    pub fn ask(&self, size: TreeSize) {
        self.wanted.fetch_max(size.get(), Ordering::AcqRel);
        self.asked.notify_one();
    }

    /// The archive holds this many leaves.
    pub fn reached(&self, size: TreeSize) {
        self.size.send_if_modified(|known| {
            let more = size > *known;
            *known = size.max(*known);
            more
        });
    }

    /// Notes that the store answers.
    pub fn works(&self) {
        if self.problem.lock().take().is_some() {
            tracing::info!("the archive goes on");
        }
        self.taken.store(false, Ordering::Relaxed);
    }

    /// On a follower: the leader has found another copy's entries in the archive.
    pub fn taken_from_leader(&self) {
        self.taken.store(true, Ordering::Relaxed);
        let problem =
            "the leader has found entries of another copy of this ledger: its log names the object";
        *self.problem.lock() = Some(problem.to_owned());
    }

    /// Notes a failed upload.
    pub fn fails(&self, error: &UploadError) {
        let taken = matches!(error, UploadError::Taken { .. } | UploadError::Ahead { .. });
        // A store that does not answer is still taken.
        self.taken.fetch_or(taken, Ordering::Relaxed);
        let text = error.to_string();
        let hint = match error {
            UploadError::Bucket(error) => error.hint,
            _ if taken => Some(
                "an older copy of this ledger, or a restored one, writes to the same place; or the object is damaged \
                 (docs/archive.md)",
            ),
            _ => None,
        };
        let mut problem = self.problem.lock();
        if problem.as_ref() != Some(&text) {
            tracing::error!(hint, "the archive does not go on: {text}");
            *problem = Some(text);
        }
    }

    /// Waits until the archive holds `size` leaves. Has the next piece created at once.
    pub async fn wait(&self, size: TreeSize, timeout: Duration) -> Result<(), ArchiveError> {
        if self.size() >= size {
            return Ok(());
        }
        self.ask(size);
        let reached = tokio::time::timeout(timeout, self.reaches(size)).await;
        reached.map_err(|_| ArchiveError::NotArchived { reason: self.problem() })
    }

    /// Resolves once the archive holds `size` leaves, in its own time.
    pub async fn reaches(&self, size: TreeSize) {
        // This has the sender, so the wait cannot fail.
        let _ = self.size.subscribe().wait_for(|held| *held >= size).await;
    }
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;

    use super::*;

    fn archive() -> Archive {
        let bucket = Bucket::in_store(Arc::new(InMemory::new()));
        let options = ArchiveOptions {
            bucket,
            interval_ms: 1,
            keep_bytes: None,
            tiles: Some(false),
            first: false,
        };
        Archive::new(options, Arc::new(Background::start().unwrap()))
    }

    #[test]
    fn backlog_of_a_week_is_as_old_as_its_oldest_entry_while_it_drains() {
        const WEEK_MINUTES: u64 = 7 * 24 * 60;
        let (archive, start) = (archive(), Instant::now());
        let at = |minute: u64| start + Duration::from_secs(60 * minute);
        for minute in 1..=WEEK_MINUTES {
            archive.note_applied(TreeSize::new(minute), at(minute));
        }
        assert!(archive.waiting.lock().len() < 1_000);
        assert_eq!(archive.waits_since(), Some(at(1)));
        archive.reached(TreeSize::new(5_000));
        assert!((at(5_001)..at(5_060)).contains(&archive.waits_since().unwrap()));
        archive.reached(TreeSize::new(WEEK_MINUTES));
        assert_eq!(archive.waits_since(), None);
    }

    #[test]
    fn archive_stays_taken_until_an_upload_works() {
        let archive = archive();
        archive.fails(&UploadError::Taken { name: "log/1".to_owned() });
        archive.fails(&std::io::Error::other("no answer").into());
        assert!(archive.is_taken());
        archive.works();
        assert!(!archive.is_taken());
    }

    #[tokio::test]
    async fn caller_waits_for_its_size_and_is_told_what_is_wrong() {
        let archive = archive();
        let wait = |size| archive.wait(TreeSize::new(size), Duration::from_millis(1));
        assert_eq!(wait(5).await, Err(ArchiveError::NotArchived { reason: None }));
        assert_eq!(archive.wanted(), TreeSize::new(5));
        archive.fails(&UploadError::Taken { name: "log/1".to_owned() });
        let error = wait(4).await.unwrap_err().to_string();
        assert!(error.contains("log/1"), "{error}");
        archive.reached(TreeSize::new(5));
        // A later message may say less.
        archive.reached(TreeSize::new(3));
        assert_eq!((wait(5).await, wait(0).await), (Ok(()), Ok(())));
    }
}
