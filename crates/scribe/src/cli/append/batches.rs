//! Reads the input on a thread of its own, and hands its events over in batches.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use indicatif::ProgressBar;
use parking_lot::{Condvar, Mutex, MutexGuard};
use scribe_events::input::{is_element, is_line};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::inputs::{Inputs, Warnings};
use super::stoppable::Stop;
use crate::cli::output::Failure;

/// A batch of several events stays below nginx's default limit for a request body.
const BATCH_LENGTH_MAX: usize = 1_000_000;
/// How long a stopped reader gets to hand over what it has read.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// The one batch between the reader and the sender. It fills while the batch before it is sent.
#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    /// Rings for the sender.
    changed: Notify,
    /// Rings for the reader.
    taken: Condvar,
    ended: CancellationToken,
    events_max: usize,
}

#[derive(Default)]
struct State {
    open: Batch,
    /// At most one, until the reader is stopped.
    closed: VecDeque<Vec<Bytes>>,
    is_stopped: bool,
    /// All events so far.
    read: u64,
    end: Option<Result<(), Failure>>,
}

#[derive(Default)]
struct Batch {
    events: Vec<Bytes>,
    length: usize,
    /// An event has several lines, so the request is a JSON array.
    is_array: bool,
}

impl Batch {
    fn takes(&self, event: &[u8], length: usize) -> bool {
        let is_of_its_kind = match self.is_array {
            true => is_element(event),
            false => is_line(event) || self.events.iter().all(|earlier| is_element(earlier)),
        };
        is_of_its_kind && self.length + length <= BATCH_LENGTH_MAX
    }
}

impl Queue {
    fn push(&self, event: Bytes) {
        let length = event.len() + "\r\n".len();
        let mut state = self.state.lock();
        state.read += 1;
        if state.open.events.len() >= self.events_max || !state.open.takes(&event, length) {
            self.close_batch(&mut state);
        }
        state.open.length += length;
        state.open.is_array |= !is_line(&event);
        state.open.events.push(event);
        if state.open.events.len() == 1 {
            self.changed.notify_one();
        }
        // The reader must not fetch further long events while it holds this one.
        if length > BATCH_LENGTH_MAX {
            self.close_batch(&mut state);
        }
    }

    /// Waits until the sender has taken the events so far.
    fn close_batch(&self, state: &mut MutexGuard<'_, State>) {
        let events = std::mem::take(&mut state.open).events;
        if !events.is_empty() {
            state.closed.push_back(events);
            self.changed.notify_one();
        }
        self.taken.wait_while(state, |state| !state.closed.is_empty() && !state.is_stopped);
    }
}

pub(super) struct Batches {
    queue: Arc<Queue>,
    stop: Stop,
    /// The same input must give the same batches, however fast it comes.
    only_full: bool,
}

impl Batches {
    /// # Errors
    /// No thread can be started.
    pub(super) fn start(
        inputs: Inputs,
        bar: ProgressBar,
        events_max: usize,
        is_named: bool,
    ) -> Result<Batches, Failure> {
        let queue = Arc::new(Queue { events_max, ..Queue::default() });
        let stop = inputs.stop.clone();
        let shared = Arc::clone(&queue);
        // Not of the runtime's pool: after an error, the program must not wait for a quiet pipe.
        let reader = std::thread::Builder::new().spawn(move || {
            let warnings = &mut Warnings::new(&bar);
            let end = inputs.check(&bar, warnings).and_then(|()| {
                let end_of_file = &mut || shared.close_batch(&mut shared.state.lock());
                inputs.read_all(&bar, warnings, &mut |event| shared.push(event), end_of_file)
            });
            shared.state.lock().end = Some(end);
            shared.changed.notify_one();
            shared.ended.cancel();
        });
        reader.map_err(Failure::caused("cannot start a thread"))?;
        Ok(Batches { queue, stop, only_full: is_named })
    }

    /// Resolves when the reader has ended.
    pub(super) async fn ended(&self) {
        self.queue.ended.cancelled().await;
    }

    /// Stops the reader. Returns how many events it has read in all.
    pub(super) async fn stop(&self) -> u64 {
        self.stop.any.cancel();
        self.queue.state.lock().is_stopped = true;
        self.queue.taken.notify_one();
        // The reader can block for ever while it opens a named pipe. It holds no event then.
        let _ = tokio::time::timeout(STOP_TIMEOUT, self.queue.ended.cancelled()).await;
        self.queue.state.lock().read
    }

    /// The events that are ready, at least one. `None` at the end of the input.
    ///
    /// # Errors
    /// The input cannot be read further.
    pub(super) async fn next(&self) -> Result<Option<Vec<Bytes>>, Failure> {
        loop {
            {
                let mut state = self.queue.state.lock();
                if let Some(events) = state.closed.pop_front() {
                    self.queue.taken.notify_one();
                    return Ok(Some(events));
                }
                // A batch that a fault has cut short would use up its name, and the mended input could not go on.
                if !state.open.events.is_empty() && !self.only_full {
                    return Ok(Some(std::mem::take(&mut state.open).events));
                }
                if let Some(end) = state.end.take() {
                    return end.map(|()| None);
                }
            }
            self.queue.changed.notified().await;
        }
    }
}
