//! The sending half of a connection, on both sides: a queue bounded in bytes, and a task that writes it.
//!
//! Small frames that wait together leave in one write. Large parts go to the socket (or TLS) without a copy. A
//! connection whose other end takes nothing for too long is closed. An idle connection sends pings.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64};

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::PeerTimeouts;
use super::frame::{Activity, HEADER_LENGTH, Header, Role};
use crate::limits;

/// Longest part that is copied next to its header.
const COPIED_PART_MAX: usize = 4 * 1_024;
/// A write with this many bytes takes no further frame.
const BATCH_BYTES: usize = 256 * 1_024;
const SLICES_MAX: usize = 32;

const QUEUED: u8 = 0;
const WRITING: u8 = 1;
const WRITTEN: u8 = 2;
const CANCELLED: u8 = 3;

#[derive(Debug, Default)]
pub(crate) struct CallState {
    sending: AtomicU8,
    progress_ms: AtomicU64,
}

impl CallState {
    /// Cancels the call if none of it was sent. `true` means that none of it ever will be.
    pub(crate) fn cancel(&self) -> bool {
        match self.sending.compare_exchange(QUEUED, CANCELLED, Relaxed, Relaxed) {
            Ok(_) => true,
            Err(state) => state == CANCELLED,
        }
    }

    pub(crate) fn written(&self) -> bool {
        self.sending.load(Relaxed) == WRITTEN
    }

    pub(crate) fn progressed(&self, now_ms: u64) {
        self.progress_ms.store(now_ms, Relaxed);
    }

    pub(crate) fn progress_ms(&self) -> u64 {
        self.progress_ms.load(Relaxed)
    }

    fn begin(&self) -> bool {
        self.sending.compare_exchange(QUEUED, WRITING, Relaxed, Relaxed).is_ok()
    }
}

#[derive(Debug)]
pub(crate) struct Outgoing {
    pub header: Header,
    pub parts: Vec<Bytes>,
    pub state: Option<Arc<CallState>>,
    /// Its share of the queue, released once it is written.
    pub permit: Option<OwnedSemaphorePermit>,
}

impl Outgoing {
    pub(crate) fn bare(role: Role, request_id: u64) -> Outgoing {
        Outgoing {
            header: Header::new(role, 0, request_id, 0),
            parts: Vec::new(),
            state: None,
            permit: None,
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Outbox {
    sender: mpsc::UnboundedSender<Outgoing>,
    capacity: Arc<Semaphore>,
}

impl Outbox {
    pub(crate) fn new() -> (Outbox, mpsc::UnboundedReceiver<Outgoing>) {
        // The number of frames has no limit: frames with a body need capacity in bytes, the others are few.
        let (sender, receiver) = mpsc::unbounded_channel();
        let capacity = Arc::new(Semaphore::new(limits::PEER_QUEUE_BYTES_MAX));
        (Outbox { sender, capacity }, receiver)
    }

    /// Waits until the queue has capacity for a body. A body longer than the queue waits until the queue is empty.
    pub(crate) async fn reserve(&self, body_length: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.capacity).acquire_many_owned(share(body_length)).await.ok()
    }

    pub(crate) fn try_reserve(&self, body_length: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.capacity).try_acquire_many_owned(share(body_length)).ok()
    }

    /// Queues a frame. Does nothing once the connection is over, which the reader reports.
    pub(crate) fn push(&self, frame: Outgoing) {
        let _ = self.sender.send(frame);
    }
}

fn share(body_length: usize) -> u32 {
    let wanted = (body_length + HEADER_LENGTH).min(limits::PEER_QUEUE_BYTES_MAX);
    u32::try_from(wanted).unwrap_or(u32::MAX)
}

#[derive(Default)]
struct Batch {
    chunks: Vec<Bytes>,
    small: BytesMut,
    length: usize,
    states: Vec<Arc<CallState>>,
    permits: Vec<OwnedSemaphorePermit>,
    asks: bool,
}

impl Batch {
    fn add(&mut self, frame: Outgoing) {
        if let Some(state) = frame.state {
            if !state.begin() {
                return;
            }
            self.states.push(state);
        }
        self.permits.extend(frame.permit);
        self.asks |= frame.header.role == Role::Request;
        self.length += HEADER_LENGTH + frame.header.body_length;
        frame.header.put(&mut self.small);
        for part in frame.parts {
            if part.len() <= COPIED_PART_MAX {
                self.small.extend_from_slice(&part);
            } else {
                self.close_small();
                self.chunks.push(part);
            }
        }
    }

    fn close_small(&mut self) {
        if !self.small.is_empty() {
            self.chunks.push(self.small.split().freeze());
        }
    }
}

/// Writes until the last sender is dropped (then it closes the socket in order), `closed` is cancelled, or the socket
/// fails.
pub(crate) async fn write<W: AsyncWrite + Unpin>(
    mut io: W,
    mut queue: mpsc::UnboundedReceiver<Outgoing>,
    activity: Arc<Activity>,
    timeouts: PeerTimeouts,
    closed: CancellationToken,
) -> io::Result<()> {
    let mut batch = Batch::default();
    loop {
        let first = tokio::select! {
            biased;
            () = closed.cancelled() => return Ok(()),
            frame = queue.recv() => frame,
            () = sleep(timeouts.ping()) => Some(Outgoing::bare(Role::Ping, 0)),
        };
        let Some(first) = first else {
            return timeout(timeouts.progress(), io.shutdown()).await?;
        };
        batch.add(first);
        while batch.length < BATCH_BYTES
            && let Ok(next) = queue.try_recv()
        {
            batch.add(next);
        }
        batch.close_small();
        tokio::select! {
            biased;
            written = write_all(&mut io, &mut batch.chunks, &activity, &timeouts) => written?,
            () = closed.cancelled() => return Ok(()),
        }
        if std::mem::take(&mut batch.asks) {
            activity.asked();
        }
        for state in batch.states.drain(..) {
            state.sending.store(WRITTEN, Relaxed);
        }
        batch.permits.clear();
        batch.length = 0;
    }
}

async fn write_all<W: AsyncWrite + Unpin>(
    io: &mut W,
    chunks: &mut Vec<Bytes>,
    activity: &Activity,
    timeouts: &PeerTimeouts,
) -> io::Result<()> {
    let mut next = 0;
    while next < chunks.len() {
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let waiting = &chunks[next..];
        for (slice, chunk) in slices.iter_mut().zip(waiting) {
            *slice = IoSlice::new(chunk);
        }
        let used = waiting.len().min(SLICES_MAX);
        let mut count = timeout(timeouts.progress(), io.write_vectored(&slices[..used])).await??;
        if count == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        activity.wrote(count);
        while count > 0 {
            let step = count.min(chunks[next].len());
            chunks[next].advance(step);
            count -= step;
            if chunks[next].is_empty() {
                next += 1;
            }
        }
    }
    chunks.clear();
    timeout(timeouts.progress(), io.flush()).await?
}
