//! Reads the input on a thread of its own, and hands its events over in batches.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};
use scribe_events::input::{is_element, is_line};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::stoppable::Stop;

/// A batch of several events stays below nginx's default limit for a request body.
const BATCH_LENGTH_MAX: usize = 1_000_000;
/// How long a stopped reader gets to hand over what it has read.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// The one batch between the reader and the sender. It fills while the batch before it is sent.
#[derive(Default)]
pub struct Queue {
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
    /// Adds an event. Waits for the sender if the batch is full.
    pub fn push(&self, event: Bytes) {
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

    /// Ends the batch at the end of a file, and waits until the sender has taken it.
    pub fn end_file(&self) {
        self.close_batch(&mut self.state.lock());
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

/// The sender's end of the queue. `E` is the reader's error.
pub struct Batches<E> {
    queue: Arc<Queue>,
    /// The reader's result. The sender looks at it while it holds the queue's lock, so it misses no event.
    end: Arc<Mutex<Option<Result<(), E>>>>,
    stop: Stop,
    /// The same input must give the same batches, however fast it comes.
    only_full: bool,
}

impl<E: Send + 'static> Batches<E> {
    /// Runs `read`, which pushes the events, on a dedicated thread.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn start(
        stop: Stop,
        events_max: usize,
        only_full: bool,
        read: impl FnOnce(&Queue) -> Result<(), E> + Send + 'static,
    ) -> io::Result<Batches<E>> {
        let queue = Arc::new(Queue { events_max, ..Queue::default() });
        let (shared, end) = (Arc::clone(&queue), Arc::new(Mutex::new(None)));
        let shared_end = Arc::clone(&end);
        // Not of the runtime's pool: after an error, the program must not wait for a quiet pipe.
        std::thread::Builder::new().spawn(move || {
            let end = read(&shared);
            *shared_end.lock() = Some(end);
            shared.changed.notify_one();
            shared.ended.cancel();
        })?;
        Ok(Batches { queue, end, stop, only_full })
    }

    /// Resolves when the reader has ended.
    pub async fn ended(&self) {
        self.queue.ended.cancelled().await;
    }

    /// Stops the reader. Returns how many events it has read in all.
    pub async fn stop(&self) -> u64 {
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
    pub async fn next(&self) -> Result<Option<Vec<Bytes>>, E> {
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
                if let Some(end) = self.end.lock().take() {
                    return end.map(|()| None);
                }
            }
            self.queue.changed.notified().await;
        }
    }
}
