//! Carries erasures out in a node's files and in the archive.
//!
//! ```text
//! erase entry -> the leader rolls: its segment is sealed -> each node's pass, and the leader's over the archive -> done entry
//! ```
//!
//! Each step only looks at what is recorded, so a restart or a new leader goes on by itself.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use scribe_proof::erasure::InArchive;
use scribe_proof::index::TreeSize;
use tokio::time::Instant;

use super::Erasing;
use super::progress::{IN_ARCHIVE, IN_FILES};
use super::{ArchiveState, Finished};
use crate::archive::BucketError;
use crate::archive::cursor::Cursor;
use crate::archive::erase::{Eraser, erase_segment};
use crate::archive::fetch::FetchError;
use crate::archive::note_text::ErasedNote;
use crate::archive::progress::Archive;
use crate::archive::source::ArchivableLog as _;
use crate::backoff::Backoff;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::progress_log::ProgressLog;
use crate::store::pass::Pass;
use crate::store::segment::format::SealedSegment;

/// How often a duty looks while it has nothing to do.
pub(super) const IDLE_PAUSE: Duration = Duration::from_millis(250);
pub(super) const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(500), Duration::from_secs(15));
/// So many segments may fail before an attempt ends: then the disk or the store is the cause.
const FAILURES_MAX: usize = 8;
/// How often an idle leader looks whether the archive has gone back to an earlier state.
const NOTE_INTERVAL: Duration = Duration::from_secs(10 * 60);

pub(super) fn text(error: impl ToString) -> String {
    error.to_string()
}

pub(super) fn first_erasure(erasing: &Erasing) -> Wake {
    let store = erasing.base.store.clone();
    Wake::when(async move {
        let mut changes = store.watch_erasures();
        while store.with_erasures(|all| all.newest_erase().is_none()).unwrap_or(false) {
            // The store keeps the sender.
            let _ = changes.changed().await;
        }
    })
}

/// The pass over this node's files.
pub(crate) struct EraseInFiles;

impl Duty<Erasing> for EraseInFiles {
    const NAME: &'static str = IN_FILES;
    const BACKOFF: Backoff = BACKOFF;

    fn first(&self, erasing: &Erasing) -> Wake {
        first_erasure(erasing)
    }

    async fn step(&mut self, erasing: &Erasing) -> Step {
        erasing.erase_in_files().await?;
        Ok(Wake::after(IDLE_PAUSE))
    }

    fn log(problem: &str) {
        tracing::warn!(problem, "cannot erase in this node's files now, will retry");
    }
}

/// The leader's pass over the archive.
pub(crate) struct EraseInArchive;

impl Duty<Erasing> for EraseInArchive {
    const NAME: &'static str = IN_ARCHIVE;
    const BACKOFF: Backoff = BACKOFF;

    fn first(&self, erasing: &Erasing) -> Wake {
        first_erasure(erasing)
    }

    async fn step(&mut self, erasing: &Erasing) -> Step {
        erasing.erase_in_archive().await?;
        Ok(Wake::after(IDLE_PAUSE))
    }

    fn log(problem: &str) {
        tracing::warn!(problem, "cannot erase in the archive now, will retry");
    }
}

impl Erasing {
    async fn erase_in_files(&self) -> io::Result<()> {
        let (store, finished) = (&self.base.store, &self.state.in_files);
        let (below, (from, in_index)) = (store.sealed_erasures()?, store.carried_out());
        if from < below {
            if self.rest_after(finished).is_some() {
                return Ok(());
            }
            let rewritten = || self.state.stats.rewritten_bytes.load(Ordering::Relaxed);
            let before = rewritten();
            let _copying = self.compression.pause().await;
            let pass = self.base.slowly(|store| Ok(Pass::of_files(store))).await?;
            let erase = |number| self.erase_on_disk(number, below);
            let note = |pass: Pass, _| async move {
                // Without the record, a restart only reads more.
                let _ = self.base.slowly(move |store| pass.save(store)).await;
                true
            };
            self.each_segment("this node", finished, pass, below, erase, note)
                .await
                .map_err(io::Error::other)?;
            self.proofs.erase_in_indexes(below).await?;
            self.base.slowly(move |store| store.files_erased(below)).await?;
            // No done entry waits for a read replica, so it must not rest.
            let ended = (rewritten() > before && !self.base.is_read_replica()).then(Instant::now);
            *finished.lock() = Finished { ended, ..Finished::default() };
        }
        if in_index < below {
            self.base.slowly(move |store| store.erase_in_key_index(below)).await?;
            tracing::info!(%below, "this node has completed all erasures below this index");
        }
        Ok(())
    }

    async fn erase_on_disk(&self, number: u32, below: TreeSize) -> Result<InArchive, String> {
        let began = Instant::now();
        let erased = self.base.slowly(move |store| store.erase_in_segment(number, below));
        let (bytes, is_new) = erased.await.map_err(text)?;
        if is_new {
            self.state.stats.rewritten_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        self.base.keep_pace(began, bytes).await;
        Ok(InArchive::NoArchive)
    }

    /// Erases in each segment that the pass has not finished. One that is damaged does not keep the values of the others.
    /// `note` gets each step up to the first such segment, and the outcome so far. If it returns `false`, the attempt ends.
    async fn each_segment<
        F: Future<Output = Result<InArchive, String>>,
        N: Future<Output = bool>,
    >(
        &self,
        location: &str,
        finished: &Mutex<Finished>,
        pass: Pass,
        below: TreeSize,
        erase: impl Fn(u32) -> F,
        note: impl Fn(Pass, InArchive) -> N,
    ) -> Result<InArchive, String> {
        if finished.lock().erasures != (pass.from, below) {
            *finished.lock() = Finished { erasures: (pass.from, below), ..Finished::default() };
        }
        let left = self.base.slowly(move |store| pass.left(store, below)).await.map_err(text)?;
        let mut outcome =
            finished.lock().segments.values().copied().max().unwrap_or(InArchive::NoArchive);
        let mut problems = Vec::new();
        let (mut done, mut log) = (0, ProgressLog::begin());
        for (place, number) in left.iter().copied().enumerate() {
            if problems.len() == FAILURES_MAX || finished.lock().segments.contains_key(&number) {
                continue;
            }
            finished.lock().left = left.len() - place;
            let total = done + (left.len() - place) as u64;
            if let Some(seconds_left) = log.due(done, total) {
                tracing::info!(done, total, seconds_left, "erasing in the segments of {location}");
            }
            done += 1;
            match erase(number).await {
                Ok(own) => {
                    finished.lock().segments.insert(number, own);
                    outcome = outcome.max(own);
                }
                Err(problem) => problems.push(problem),
            }
            if let Some(next) = left.get(place + 1).filter(|_| problems.is_empty())
                && !note(Pass { below, next: *next, ..pass }, outcome).await
            {
                return Err(
                    "the archive has changed during the pass, which begins again".to_owned()
                );
            }
        }
        finished.lock().left = 0;
        problems.into_iter().next().map_or(Ok(outcome), Err)
    }

    async fn erase_in_archive(&self) -> Result<(), String> {
        let (store, state) = (&self.base.store, &self.state.archive);
        let Some(term) = self.base.leading_term().filter(|_| self.archiving.has_archive()) else {
            *state.lock() = None;
            return Ok(());
        };
        let (below, sealed) =
            (store.sealed_erasures().map_err(text)?, store.log().sealed_records());
        let known = state.lock().filter(|known| known.term == term);
        // The upload lists the archive again when it finds that the store has lost something.
        let listed = self.archiving.archive().and_then(|archive| *archive.listed.lock());
        let is_fresh = |known: ArchiveState| {
            known.read_at.elapsed() < NOTE_INTERVAL && listed <= Some(known.read_at)
        };
        if below.is_empty()
            || (known.is_some() && self.rest_after(&self.state.in_archive).is_some())
            || known.is_some_and(|known| known.note.pass.from >= below && is_fresh(known))
        {
            return Ok(());
        }
        let archive = self.archiving.archive().ok_or("this node does not keep the archive")?;
        let needed = sealed.partition_point(|segment| segment.footer.start_size < below);
        if (archive.whole_segments.load(Ordering::Acquire) as usize) < needed {
            // A sweep, unlike an erasure, does not keep the upload awake.
            archive.asked.notify_waiters();
            return archive.problem().map_or(Ok(()), Err);
        }
        let ErasedNote { pass, may_keep_versions } =
            self.read_note(archive, term).await.map_err(text)?.note;
        if pass.from >= below {
            return Ok(());
        }
        // What the store may keep counts until a done entry has said it.
        let done = store.with_erasures(|all| all.done()).map_err(text)?;
        let kept_before = may_keep_versions && pass.below > done;
        let erase = |number: u32| {
            self.erase_archived(archive, sealed[number as usize].before(&sealed).cloned(), term)
        };
        let note = |pass, outcome| {
            let may_keep_versions = kept_before || outcome == InArchive::MayKeepVersions;
            self.write_note(archive, term, ErasedNote { pass, may_keep_versions })
        };
        let rewritten = || self.state.stats.archive_rewritten_bytes.load(Ordering::Relaxed);
        let before = rewritten();
        let outcome = self
            .each_segment("the archive", &self.state.in_archive, pass, below, erase, note)
            .await?;
        if note(Pass::behind(below), outcome).await {
            // The first look at a new copy of the archive replaces nothing, and earns no rest.
            self.state.in_archive.lock().ended = (rewritten() > before).then(Instant::now);
            tracing::info!(%below, "the archive has completed all erasures below this index");
        }
        Ok(())
    }

    /// Reads how far the archive says it is. If that is not what this leader has left there, the archive's word counts.
    async fn read_note(&self, archive: &Archive, term: u64) -> Result<ArchiveState, BucketError> {
        let stored = ErasedNote::read(&archive.options.bucket).await?;
        let (erasing, size) = (&self.state, self.base.applied_size());
        let mut state = erasing.archive.lock();
        let known = state.filter(|known| known.term == term);
        let note = match known {
            Some(known) if stored == known.stored || stored == known.note => known.note,
            _ => {
                if known.is_some_and(|known| stored.pass.from < known.stored.pass.from) {
                    tracing::warn!(
                        erased_below = %stored.pass.from,
                        "the archive has gone back to an earlier state: its later erasures are carried out again"
                    );
                }
                *erasing.in_archive.lock() = Finished::default();
                // A note beyond this ledger says nothing about it.
                Some(stored).filter(|note| note.pass.below <= size).unwrap_or_default()
            }
        };
        Ok(*state.insert(ArchiveState { term, note, stored, read_at: Instant::now() }))
    }

    /// Records a step of the pass in the archive. Returns `false` if the archive has changed under the pass.
    async fn write_note(&self, archive: &Archive, term: u64, note: ErasedNote) -> bool {
        let before = self.state.archive.lock().map(|known| known.note);
        // If it cannot be read now, the check before the done entry decides.
        if self.read_note(archive, term).await.is_ok_and(|found| Some(found.note) != before) {
            return false;
        }
        let written = note.write(&archive.options.bucket).await;
        if let Some(known) = self.state.archive.lock().as_mut() {
            known.note = note;
            match written {
                Ok(()) => known.stored = note,
                Err(error) => {
                    tracing::warn!(%error, "the archive has no note of this erasure, so the next leader checks it again")
                }
            }
        }
        true
    }

    /// As leader: how far erasures are carried out in the archive, and what the store does with old objects.
    pub(super) fn erased_in_archive(&self) -> Option<(TreeSize, InArchive)> {
        let known =
            self.state.archive.lock().filter(|it| Some(it.term) == self.base.leading_term())?;
        Some((known.note.pass.from, known.note.outcome()))
    }

    /// Whether the archive, if there is one, still says what this leader has left there.
    pub(super) async fn is_archive_as_left(&self) -> io::Result<bool> {
        let known = *self.state.archive.lock();
        let (Some(archive), Some(known)) = (self.archiving.archive(), known) else {
            return Ok(!self.archiving.has_archive());
        };
        let stored = ErasedNote::read(&archive.options.bucket).await.map_err(io::Error::other)?;
        let is_as_left = stored.pass.from >= known.stored.pass.from;
        if !is_as_left {
            // The pass reads the note again.
            *self.state.archive.lock() = None;
        }
        Ok(is_as_left)
    }

    async fn erase_archived(
        &self,
        archive: &Archive,
        previous: Option<SealedSegment>,
        term: u64,
    ) -> Result<InArchive, String> {
        let (bucket, cluster_id) = (archive.options.bucket.clone(), self.base.store.cluster_id());
        let leader =
            Leader { erasing: self.clone(), term, began: Arc::new(Mutex::new(Instant::now())) };
        let erase =
            async move { erase_segment(&bucket, previous.as_ref(), cluster_id, &leader).await };
        archive.background.run(erase).await.map_err(text)?.map_err(|error| match error {
            FetchError::Bucket(BucketError { message, hint: Some(hint), .. }) => {
                format!("{message}; {hint}")
            }
            error => error.to_string(),
        })
    }
}

/// The leader of one term, as it replaces pieces.
#[derive(Clone)]
struct Leader {
    erasing: Erasing,
    term: u64,
    /// When it began with the current piece.
    began: Arc<Mutex<Instant>>,
}

impl Eraser for Leader {
    fn filter(&self, from: &Cursor, piece: &Bytes) -> io::Result<Option<Bytes>> {
        self.erasing.base.store.filter(from, piece)
    }

    async fn may_replace(&self) -> Result<(), String> {
        self.erasing.base.consensus.leader_barrier(self.term).await.map_err(text)
    }

    async fn passed(&self, length: u64, replaced: bool) {
        if replaced {
            self.erasing.state.stats.archive_rewritten_bytes.fetch_add(length, Ordering::Relaxed);
        }
        let began = *self.began.lock();
        self.erasing.base.keep_pace(began, length).await;
        *self.began.lock() = Instant::now();
    }
}
