//! The answering end of one connection after its handshake. Requests over a limit stay unread in the socket, which
//! slows the sender down. Only a body too long for its kind ends the connection.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::connection::{Receiving, Sending};
use super::frame::{Activity, FrameError, FrameReader, Header, Role, put_error};
use super::outbox::{self, Outbox, Outgoing};
use super::{Handler, Lane, NodeId, PeerTimeouts, RemoteError, Request, Response, remote_code};
use crate::limits;
use crate::world::task::spawn;

/// Shortest pause between two progress frames of a request.
const PROGRESS_INTERVAL_MS: u64 = 100;

/// Tells the calling node that its request is being worked on, which renews a [`super::Wait::Progress`].
#[derive(Debug, Clone)]
pub struct ProgressHandle {
    outbox: Outbox,
    request_id: u64,
    started: Instant,
    /// Nothing is sent until this many milliseconds after `started`.
    quiet_until_ms: Arc<AtomicU64>,
    next_may_begin: Arc<Notify>,
}

impl ProgressHandle {
    fn new(outbox: &Outbox, request_id: u64) -> ProgressHandle {
        ProgressHandle {
            outbox: outbox.clone(),
            request_id,
            started: Instant::now(),
            quiet_until_ms: Arc::default(),
            next_may_begin: Arc::default(),
        }
    }

    /// On the replication lane: the next request begins as soon as this one waits, and not when it is answered.
    pub(crate) fn let_next_begin(&self) {
        self.next_may_begin.notify_one();
    }

    /// Reports that work goes on. Cheap enough for every step: most calls send nothing.
    pub fn tick(&self) {
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let quiet = self.quiet_until_ms.load(Relaxed);
        let due = now_ms >= quiet
            && self
                .quiet_until_ms
                .compare_exchange(quiet, now_ms + PROGRESS_INTERVAL_MS, Relaxed, Relaxed)
                .is_ok();
        if due {
            self.outbox.push(Outgoing::bare(Role::Progress, self.request_id));
        }
    }
}

pub(crate) struct Session {
    pub reader: FrameReader<Receiving>,
    pub writer: Sending,
    pub activity: Arc<Activity>,
    pub sender: Option<NodeId>,
    pub lane: Lane,
    pub handler: Arc<dyn Handler>,
    pub timeouts: PeerTimeouts,
    /// Close at once.
    pub closed: CancellationToken,
    /// Take no more requests.
    pub stopping: CancellationToken,
    /// Requests answered.
    pub requests: Arc<AtomicU64>,
}

struct Job {
    request: Request,
    request_id: u64,
    shares: [OwnedSemaphorePermit; 2],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ended {
    /// By either side, between two frames, or because the network broke.
    Closed,
    /// The other side sent half a frame, one too long, or no frame.
    Malformed,
}

impl Session {
    /// Serves until either side closes.
    pub(crate) async fn serve(self) -> Ended {
        let Session {
            mut reader,
            writer,
            activity,
            sender,
            lane,
            handler,
            timeouts,
            closed,
            stopping,
            requests,
        } = self;
        let (outbox, queue) = Outbox::new();
        let write = outbox::write(writer, queue, activity, timeouts.clone(), closed.clone());
        let writing = spawn({
            let closed = closed.clone();
            async move {
                if let Err(error) = write.await {
                    tracing::debug!(%error, "cannot write to a peer");
                    closed.cancel();
                }
            }
        });
        let answerer = Answerer { handler, outbox, requests };
        // A node without certificate gets one request at a time.
        let places_max = match lane {
            Lane::Join => 1,
            _ => limits::PEER_REQUESTS_IN_FLIGHT_MAX,
        };
        let places = Arc::new(Semaphore::new(places_max));
        let bytes = Arc::new(Semaphore::new(limits::PEER_REQUEST_BYTES_MAX));
        let in_order =
            (lane == Lane::Replication).then(|| answerer.clone().one_by_one(closed.clone()));

        let reading = async {
            loop {
                let header = reader.header().await?;
                match header.role {
                    Role::Request => {}
                    Role::Ping => {
                        reader.skip(&header, 0).await?;
                        if header.request_id != 0 {
                            answerer.outbox.push(Outgoing::bare(Role::Ping, 0));
                        }
                        continue;
                    }
                    _ => return Err(FrameError::Malformed("a client does not send such a frame")),
                }
                let allowed = allowed(&*answerer.handler, lane, sender, header.kind);
                if header.body_length > allowed {
                    return Err(FrameError::TooLong { header, allowed });
                }
                let weight = header.body_length.min(limits::PEER_REQUEST_BYTES_MAX);
                let weight = u32::try_from(weight).unwrap_or(u32::MAX);
                let (Ok(place), Ok(weight)) = (
                    Arc::clone(&places).acquire_owned().await,
                    Arc::clone(&bytes).acquire_many_owned(weight).await,
                ) else {
                    return Err(FrameError::Closed);
                };
                let progress = ProgressHandle::new(&answerer.outbox, header.request_id);
                // On a slow link the sender's kernel has taken the whole body: only this side sees the progress.
                let body = reader.body(&header, allowed, || progress.tick()).await?;
                let job = Job {
                    request: Request { sender, lane, kind: header.kind, body, progress },
                    request_id: header.request_id,
                    shares: [place, weight],
                };
                match &in_order {
                    // The shares of the jobs bound the queue.
                    Some(jobs) => drop(jobs.send(job)),
                    None => {
                        spawn(answerer.clone().answer(job));
                    }
                }
            }
        };
        let ended: Result<(), FrameError> = tokio::select! {
            biased;
            () = closed.cancelled() => Ok(()),
            () = stopping.cancelled() => Ok(()),
            ended = reading => ended,
        };
        let outcome = match &ended {
            Err(FrameError::Malformed(_) | FrameError::TooLong { .. } | FrameError::Half) => {
                Ended::Malformed
            }
            _ => Ended::Closed,
        };
        if let Err(error) = &ended {
            tracing::debug!(?sender, ?lane, %error, "peer connection ended");
        }
        if let Err(FrameError::TooLong { header, .. }) = &ended {
            let text = ended.as_ref().err().map(ToString::to_string).unwrap_or_default();
            answerer.refuse(header.request_id, remote_code::TOO_LONG, &text);
        }
        if matches!(ended, Ok(()) | Err(FrameError::TooLong { .. })) && !closed.is_cancelled() {
            // In order: requests at work finish, answers get out, and the other side closes first.
            let drain = Duration::from_millis(limits::PEER_DRAIN_MS);
            let all = u32::try_from(places_max).unwrap_or(u32::MAX);
            let _ = timeout(drain, places.acquire_many(all)).await;
            drop(in_order);
            drop(answerer);
            let _ = timeout(drain, writing).await;
            let _ = timeout(drain, reader.linger()).await;
        }
        closed.cancel();
        outcome
    }
}

/// Longest body of a request, which is short for a node without certificate.
fn allowed(handler: &dyn Handler, lane: Lane, sender: Option<NodeId>, kind: u8) -> usize {
    let most = match sender {
        Some(_) => limits::PEER_BODY_LENGTH_MAX,
        None => limits::PEER_JOIN_BODY_LENGTH_MAX,
    };
    handler.body_length_max(lane, kind).min(most)
}

#[derive(Clone)]
struct Answerer {
    handler: Arc<dyn Handler>,
    outbox: Outbox,
    requests: Arc<AtomicU64>,
}

impl Answerer {
    /// Answers jobs in order. Jobs that wait when the connection closes are dropped: the sender asks again on its
    /// next one.
    fn one_by_one(self, closed: CancellationToken) -> mpsc::UnboundedSender<Job> {
        let (sender, mut jobs) = mpsc::unbounded_channel::<Job>();
        spawn(async move {
            while let Some(job) = jobs.recv().await {
                if closed.is_cancelled() {
                    return;
                }
                let next_may_begin = Arc::clone(&job.request.progress.next_may_begin);
                let mut answer = Box::pin(self.clone().answer(job));
                tokio::select! {
                    biased;
                    () = &mut answer => {}
                    () = next_may_begin.notified() => drop(spawn(answer)),
                }
            }
        });
        sender
    }

    async fn answer(self, job: Job) {
        let Job { request, request_id, shares } = job;
        let kind = request.kind;
        let handled =
            AssertUnwindSafe(async { self.handler.handle(request).await }).catch_unwind().await;
        self.requests.fetch_add(1, Relaxed);
        match handled {
            Ok(Ok(response)) => self.respond(request_id, kind, response).await,
            Ok(Err(RemoteError { code, text })) => self.refuse(request_id, code, &text),
            Err(_) => {
                tracing::error!(kind, "the handler of a peer's request panicked");
                self.refuse(request_id, remote_code::PANICKED, "the handler panicked");
            }
        }
        drop(shares);
    }

    async fn respond(&self, request_id: u64, kind: u8, response: Response) {
        let length = response.parts.iter().map(Bytes::len).sum::<usize>();
        if length > limits::PEER_BODY_LENGTH_MAX {
            let text = format!(
                "the answer has {length} bytes, allowed are {}",
                limits::PEER_BODY_LENGTH_MAX
            );
            self.refuse(request_id, remote_code::ANSWER_TOO_LONG, &text);
            return;
        }
        let permit = self.outbox.reserve(length).await;
        self.outbox.push(Outgoing {
            header: Header::new(Role::Response, kind, request_id, length),
            parts: response.parts,
            state: None,
            permit,
        });
    }

    fn refuse(&self, request_id: u64, code: u16, text: &str) {
        let body = put_error(code, text);
        self.outbox.push(Outgoing {
            header: Header::new(Role::Error, 0, request_id, body.len()),
            parts: vec![body],
            state: None,
            permit: None,
        });
    }
}
