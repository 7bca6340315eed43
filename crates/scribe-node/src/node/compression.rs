//! Compresses sealed segments and sorted runs. It copies a segment as an erasure does, and takes turns with it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::archiving::Archiving;
use super::base::Base;
use crate::consensus::DiskBound;
use crate::ledger::level::FormatLevel;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::store::segment::format::SealedSegment;
use crate::store::{Missing, Store};
use crate::world::blocking;

const IDLE_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct CompressSegments {
    /// The catch-up has only a weak handle.
    _ahead: Option<Arc<CompressAhead>>,
}

impl CompressSegments {
    /// Also bounds each catch-up, unless the eviction does that already.
    pub(crate) fn new(compression: &Compression) -> Self {
        let (store, copying) = (compression.base.store.clone(), Arc::clone(&compression.copying));
        let free_min = compression.base.options.compresses_ahead_below();
        let ahead = free_min.map(|free_min| Arc::new(CompressAhead { store, copying, free_min }));
        if let Some(ahead) = &ahead {
            compression.base.consensus.catch_up().bound_by(Arc::<CompressAhead>::downgrade(ahead));
        }
        Self { _ahead: ahead }
    }
}

/// Lets a node catch up on a disk that has space only for compressed segments.
struct CompressAhead {
    store: Store,
    copying: Arc<Mutex<()>>,
    free_min: u64,
}

#[async_trait::async_trait]
impl DiskBound for CompressAhead {
    fn applies(&self, bytes: u64, last: &SealedSegment) -> bool {
        last.footer.level >= FormatLevel::COMPRESSION && self.store.is_tight(bytes, self.free_min)
    }

    async fn fetch(&self, _: &Missing) -> bool {
        false
    }

    async fn free_space(&self) {
        let (store, copying) = (self.store.clone(), Arc::clone(&self.copying).lock_owned().await);
        let compressed = blocking::io(move || {
            // The copy goes on if the leader hangs up, so it keeps the lock itself.
            let _copying = copying;
            store.compress_ahead()
        });
        if let Err(error) = compressed.await {
            CompressSegments::log(&error.to_string());
        }
    }
}

impl Duty<Compression> for CompressSegments {
    const NAME: &'static str = "pack";

    async fn step(&mut self, compression: &Compression) -> Step {
        let copying = compression.copying.lock().await;
        let Some(number) =
            compression.base.store.next_to_compress(compression.compressible_segments())
        else {
            return Ok(Wake::after(IDLE_PAUSE));
        };
        let began = Instant::now();
        let read = compression.base.slowly(move |store| store.compress_segment(number)).await?;
        drop(copying);
        compression.base.keep_pace(began, read).await;
        Ok(Wake::now())
    }

    fn log(problem: &str) {
        tracing::warn!(problem, "cannot pack a segment now, will retry; its file stays as it is");
    }
}

/// Runs are derived, so they need no second copy.
pub(crate) struct CompressRuns;

impl Duty<Compression> for CompressRuns {
    const NAME: &'static str = "pack runs";

    async fn step(&mut self, compression: &Compression) -> Step {
        let (store, options) = (&compression.base.store, &compression.base.options);
        if options.pack_files == Some(false) || store.applied().level < FormatLevel::COMPRESSION {
            return Ok(Wake::after(IDLE_PAUSE));
        }
        // More than the reserve, where writes are refused.
        let free_min = options.disk_reserve_bytes.saturating_mul(2);
        let mut subjects = compression.base.sorting().fields_in_memory().unwrap_or_default();
        subjects.push(compression.base.sorting().keys.clone());
        subjects.retain(|subject| subject.sorter(store).has_run_to_compress());
        for subject in subjects {
            let began = Instant::now();
            let read = compression.base.slowly(move |store| {
                subject
                    .with_source(store, |from| subject.sorter(store).compress_run(from, free_min))
            });
            compression.base.keep_pace(began, read.await?).await;
        }
        Ok(Wake::after(IDLE_PAUSE))
    }

    fn log(problem: &str) {
        tracing::warn!(problem, "cannot pack a sorted run now, will retry; it stays as it is");
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Compression {
    base: Arc<Base>,
    archiving: Archiving,
    /// Held while a segment is compressed, and for a whole pass of an erasure: a copy from before an erasure must not
    /// replace the erased file.
    copying: Arc<Mutex<()>>,
}

impl Compression {
    pub(crate) fn new(base: Arc<Base>, archiving: Archiving) -> Self {
        Self { base, archiving, copying: Arc::default() }
    }

    /// No segment is compressed until the guard is dropped.
    pub(crate) async fn pause(&self) -> MutexGuard<'_, ()> {
        self.copying.lock().await
    }

    /// How many of the first segments may be compressed. One bad bit ruins a whole block, so by default only those that
    /// have a second copy.
    fn compressible_segments(&self) -> usize {
        let has_others = || self.base.consensus.members().len() > 1 || self.base.is_read_replica();
        match (self.base.options.pack_files, self.archiving.archive()) {
            (Some(false), _) => 0,
            (Some(true), _) => usize::MAX,
            (None, _) if has_others() => usize::MAX,
            (None, Some(archive)) if !archive.has_gap() && !archive.is_taken() => {
                archive.whole_segments.load(Ordering::Acquire) as usize
            }
            (None, _) => 0,
        }
    }
}
