//! Starts and stops the workers of the log: the writer, and the allocator of the next segment.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::queue::Item;
use super::shared::Shared;
use super::writer::Writer;
use crate::store::error::{IoContext as _, StoreError};
use crate::world::worker::{Step, Worker};

/// How long the writer polls an empty queue for a single client. Waking a thread costs that client about half a
/// sync; if it writes again at once, it finds the writer awake.
const POLL_TIME: Duration = Duration::from_micros(300);

/// Stops the workers when the last handle to the log is dropped.
#[derive(Debug)]
pub(crate) struct Threads {
    shared: Arc<Shared>,
    /// The writer first.
    workers: Mutex<Vec<Worker>>,
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Shared {
    fn make_next(&self) -> Step {
        let Some(next) = &self.next else {
            return Step::Ended;
        };
        let length = self.options.segment_bytes_max;
        next.step(&*self.disk, &self.log_dir, length, |error| {
            self.poison(&format!("allocate next.seg: {error}"));
        })
    }
}

impl Threads {
    pub(crate) fn start(shared: Arc<Shared>, mut writer: Writer) -> Result<Self, StoreError> {
        let threads = Self { shared: Arc::clone(&shared), workers: Mutex::default() };
        let (disk, bell) = (&shared.disk, &shared.queue.bell);
        let writer = Worker::start("scribe-log", disk, bell, POLL_TIME, move || writer.step())
            .context("start a thread for", &shared.log_dir)?;
        writer.brings_about(&shared.flushed_changed);
        threads.workers.lock().push(writer);
        if let Some(next) = &shared.next {
            let weak = Arc::downgrade(&shared);
            let step = move || weak.upgrade().map_or(Step::Ended, |shared| shared.make_next());
            let maker = Worker::start("scribe-log-next", disk, &next.bell, Duration::ZERO, step)
                .context("start a thread for", &shared.log_dir)?;
            maker.brings_about(&next.changed);
            threads.workers.lock().push(maker);
        }
        Ok(threads)
    }

    /// Writes what is queued, stops the workers and unlocks the directory.
    pub(crate) fn stop(&self) {
        // An error says that the store has stopped already.
        let _ = self.shared.queue.push(Item::Stop);
        for worker in std::mem::take(&mut *self.workers.lock()) {
            let ended = worker.join();
            // The writer, which is first, may have waited for a file from the allocator. It needs none any more.
            if let Some(next) = &self.shared.next {
                next.stop();
            }
            // The last handle was dropped in a callback, on the writer's thread. The writer unlocks the directory.
            if !ended {
                return;
            }
        }
        let Shared { disk, log_dir, manifest, lock, .. } = &*self.shared;
        if lock.lock().is_some() && manifest.lock().level().is_recorded() {
            // A version without levels removes this empty file before it refuses the directory. Each start removes it, too.
            let _ = disk.remove(&log_dir.join(crate::store::paths::NEXT_NAME));
        }
        *lock.lock() = None;
    }
}
