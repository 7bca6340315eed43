//! The calling end of one connection: many calls at once, each with its own id. A writer ([`super::outbox`]) sends
//! them, and a reader gives the answers to their callers.

use std::collections::HashMap;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::certificates::PeerName;
use super::frame::{
    Activity, ERROR_BODY_MAX, FrameError, FrameReader, Header, PROTOCOL, PROTOCOL_MIN, Role,
    Totals, UPGRADE_STEP, handshake_frame, parse_error,
};
use super::hello::{FloorExchange, HELLO_LENGTH_MAX, Hello};
use super::outbox::{self, CallState, Outbox, Outgoing};
use super::{CallError, Lane, NodeId, PeerTimeouts, RefusalCode, remote_code, socket, tls};
use crate::limits;
use crate::world::net::TcpStream;
use crate::world::task::spawn;

pub(crate) type Receiving = Box<dyn AsyncRead + Send + Unpin>;
pub(crate) type Sending = Box<dyn AsyncWrite + Send + Unpin>;

#[derive(Debug, Clone)]
pub(crate) struct Dial {
    pub address: String,
    pub tls: Option<(Arc<ClientConfig>, String)>,
    pub lane: Lane,
    pub cluster_id: [u8; 16],
    pub sender: NodeId,
    /// `None` when joining: any node may answer.
    pub target: Option<NodeId>,
    pub timeouts: PeerTimeouts,
    pub floors: Option<Arc<dyn FloorExchange>>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Patience {
    Until(Instant),
    Progress(Duration),
}

impl Patience {
    /// Waits for something without progress to watch: only a deadline ends the wait.
    pub(crate) async fn wait<F: Future>(self, future: F) -> Option<F::Output> {
        match self {
            Patience::Until(deadline) => tokio::time::timeout_at(deadline, future).await.ok(),
            Patience::Progress(_) => Some(future.await),
        }
    }
}

type Answer = Result<Bytes, CallError>;

#[derive(Debug)]
struct Pending {
    answer: oneshot::Sender<Answer>,
    state: Arc<CallState>,
}

#[derive(Debug)]
struct Shared {
    /// Calls that wait for an answer; `None` once the connection is over.
    pending: Mutex<Option<HashMap<u64, Pending>>>,
    ended: Mutex<String>,
    activity: Arc<Activity>,
    pub(crate) closed: CancellationToken,
    /// Whether a frame came after the handshake: the other side does more than accept.
    proved: AtomicBool,
    /// Whether the other side will close: no further call is sent here.
    retired: AtomicBool,
    /// Whether a ping waits for a sign of life.
    asking: AtomicBool,
}

#[derive(Debug)]
pub(crate) struct Connection {
    shared: Arc<Shared>,
    outbox: Outbox,
    in_flight: Semaphore,
    next_id: AtomicU64,
    opened: Instant,
    silent_max_ms: u64,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.closed.cancel();
    }
}

struct Entry<'a> {
    shared: &'a Shared,
    id: u64,
    state: Arc<CallState>,
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        self.state.cancel();
        if let Some(pending) = self.shared.pending.lock().as_mut() {
            pending.remove(&self.id);
        }
    }
}

impl Connection {
    pub(crate) async fn dial(
        dial: &Dial,
        totals: &Arc<Totals>,
        open: Arc<AtomicU64>,
    ) -> Result<Connection, CallError> {
        let stream = socket::connect(&dial.address, dial.timeouts.connect())
            .await
            .map_err(|why| CallError::unreachable(format!("{}: {why}", dial.address)))?;
        socket::prepare(&stream, dial.timeouts.progress());
        let activity = Arc::new(Activity::new(Arc::clone(totals)));
        let (reader, writer) =
            timeout(dial.timeouts.handshake(), handshake(stream, dial, Arc::clone(&activity)))
                .await
                .map_err(|_| {
                    let ms = dial.timeouts.handshake_ms;
                    let address = &dial.address;
                    CallError::unreachable(format!("{address} did not shake hands within {ms} ms"))
                })??;
        Ok(Self::start(reader, writer, activity, &dial.timeouts, open))
    }

    fn start(
        reader: FrameReader<Receiving>,
        writer: Sending,
        activity: Arc<Activity>,
        timeouts: &PeerTimeouts,
        open: Arc<AtomicU64>,
    ) -> Connection {
        let closed = CancellationToken::new();
        let (outbox, queue) = Outbox::new();
        let shared = Arc::new(Shared {
            pending: Mutex::new(Some(HashMap::new())),
            ended: Mutex::new(String::new()),
            activity: Arc::clone(&activity),
            closed: closed.clone(),
            proved: AtomicBool::new(false),
            retired: AtomicBool::new(false),
            asking: AtomicBool::new(false),
        });
        let writing = outbox::write(writer, queue, activity, timeouts.clone(), closed);
        let over = Arc::clone(&shared);
        spawn(async move {
            if let Err(error) = writing.await {
                over.end(format!("cannot write: {error}"));
            }
        });
        open.fetch_add(1, Relaxed);
        let receiving = Arc::clone(&shared);
        spawn(async move {
            let reason = receiving.read(reader).await;
            receiving.end(reason);
            open.fetch_sub(1, Relaxed);
        });
        Connection {
            shared,
            outbox,
            in_flight: Semaphore::new(limits::PEER_REQUESTS_IN_FLIGHT_MAX),
            next_id: AtomicU64::new(1),
            opened: Instant::now(),
            silent_max_ms: timeouts.connect_ms,
        }
    }

    pub(crate) fn stands(&self) -> bool {
        !self.shared.closed.is_cancelled() && !self.shared.retired.load(Relaxed)
    }

    /// Whether the other side ever answered, or kept the connection open for a while. Otherwise it counts as a
    /// failure, so that a node which accepts and hangs up is not called in a tight loop.
    pub(crate) fn proved(&self, long_enough: Duration) -> bool {
        self.shared.proved.load(Relaxed) || self.opened.elapsed() > long_enough
    }

    pub(crate) fn reason(&self) -> String {
        self.shared.ended.lock().clone()
    }

    pub(crate) fn close(&self, reason: &str) {
        self.shared.end(reason.to_owned());
    }

    pub(crate) async fn call(&self, kind: u8, parts: Vec<Bytes>, patience: Patience) -> Answer {
        let body_length = parts.iter().map(Bytes::len).sum::<usize>();
        if body_length > limits::PEER_BODY_LENGTH_MAX {
            return Err(CallError::unreachable(format!(
                "a request has {body_length} bytes, allowed are {}",
                limits::PEER_BODY_LENGTH_MAX
            )));
        }
        let entry = Entry {
            shared: &self.shared,
            id: self.next_id.fetch_add(1, Relaxed),
            state: Arc::default(),
        };
        let (answer, answered) = oneshot::channel();
        let mut unsent = Some((parts, answer));
        // Send at once if there is capacity, before any await: calls then leave in the order they are first polled.
        let mut place = self.in_flight.try_acquire().ok();
        if place.is_some()
            && let Some(permit) = self.outbox.try_reserve(body_length)
        {
            self.send(&entry, kind, body_length, &mut unsent, permit)?;
        }
        let exchange = async {
            if unsent.is_some() {
                if place.is_none() {
                    place = self.in_flight.acquire().await.ok();
                }
                let Some(permit) = self.outbox.reserve(body_length).await else {
                    return Err(CallError::unreachable(self.reason()));
                };
                self.send(&entry, kind, body_length, &mut unsent, permit)?;
            }
            let answer = answered.await.unwrap_or_else(|_| {
                let text = self.reason();
                if entry.state.cancel() {
                    Err(CallError::Unreachable { text })
                } else {
                    Err(CallError::Lost { text })
                }
            });
            drop(place);
            answer
        };
        // The end of the connection also ends the wait for a place or for capacity.
        let exchange = async {
            let mut exchange = pin!(exchange);
            tokio::select! {
                biased;
                answer = &mut exchange => answer,
                () = self.shared.closed.cancelled() => {
                    // The answer may have come in the same instant.
                    match futures::poll!(&mut exchange) {
                        std::task::Poll::Ready(answer) => answer,
                        std::task::Poll::Pending if entry.state.cancel() => {
                            Err(CallError::unreachable(self.reason()))
                        }
                        std::task::Poll::Pending => Err(CallError::Lost { text: self.reason() }),
                    }
                }
            }
        };
        let answer = match patience {
            Patience::Until(deadline) => tokio::time::timeout_at(deadline, exchange).await.ok(),
            Patience::Progress(patience) => {
                self.while_moving(exchange, &entry.state, patience).await
            }
        };
        match answer {
            Some(answer) => answer,
            None if entry.state.cancel() => Err(CallError::unreachable(
                "not sent in time: earlier requests are still being sent",
            )),
            None => {
                self.suspect();
                Err(CallError::TimedOut)
            }
        }
    }

    /// A call timed out. If no byte has come back since requests went out, pings the other side, and closes the
    /// connection if it stays silent: after a partition it would stay dead long after the network has healed. A slow
    /// handler does not end the connection for other calls.
    fn suspect(&self) {
        let shared = &self.shared;
        let silent_max_ms = self.silent_max_ms;
        if shared.activity.silent_for_ms() < silent_max_ms || shared.asking.swap(true, Relaxed) {
            return;
        }
        self.outbox.push(Outgoing::bare(Role::Ping, 1));
        let shared = Arc::clone(shared);
        spawn(async move {
            sleep(Duration::from_millis(silent_max_ms)).await;
            if shared.activity.silent_for_ms() >= 2 * silent_max_ms {
                shared.end("the other node no longer answers".to_owned());
            }
            shared.asking.store(false, Relaxed);
        });
    }

    fn send(
        &self,
        entry: &Entry<'_>,
        kind: u8,
        body_length: usize,
        unsent: &mut Option<(Vec<Bytes>, oneshot::Sender<Answer>)>,
        permit: OwnedSemaphorePermit,
    ) -> Result<(), CallError> {
        let mut pending = self.shared.pending.lock();
        let pending = pending.as_mut().ok_or_else(|| CallError::unreachable(self.reason()))?;
        if let Some((parts, answer)) = unsent.take() {
            let state = Arc::clone(&entry.state);
            pending.insert(entry.id, Pending { answer, state });
            self.outbox.push(Outgoing {
                header: Header::new(Role::Request, kind, entry.id, body_length),
                parts,
                state: Some(Arc::clone(&entry.state)),
                permit: Some(permit),
            });
        }
        Ok(())
    }

    async fn while_moving(
        &self,
        exchange: impl Future<Output = Answer>,
        state: &CallState,
        patience: Duration,
    ) -> Option<Answer> {
        let activity = &self.shared.activity;
        let began_ms = activity.now_ms();
        let mut exchange = pin!(exchange);
        loop {
            let mut moved_ms = began_ms.max(activity.content_ms()).max(state.progress_ms());
            if !state.written() {
                // Bytes of this call, or of the frames queued before it.
                moved_ms = moved_ms.max(activity.written_ms());
            }
            let idle_ms = activity.now_ms().saturating_sub(moved_ms);
            let left = patience.saturating_sub(Duration::from_millis(idle_ms));
            if left.is_zero() {
                return None;
            }
            tokio::select! {
                biased;
                answer = &mut exchange => return Some(answer),
                () = sleep_until(Instant::now() + left) => {}
            }
        }
    }
}

impl Shared {
    fn end(&self, reason: String) {
        {
            let mut ended = self.ended.lock();
            if ended.is_empty() {
                *ended = reason;
            }
        }
        // Before the callers are told: no new call may be sent here.
        self.closed.cancel();
        // Dropping the senders tells the callers.
        drop(self.pending.lock().take());
    }

    async fn read(&self, mut reader: FrameReader<Receiving>) -> String {
        loop {
            let next = tokio::select! {
                biased;
                () = self.closed.cancelled() => return "closed on this side".to_owned(),
                next = self.read_one(&mut reader) => next,
            };
            if let Err(error) = next {
                return error.to_string();
            }
        }
    }

    async fn read_one(&self, reader: &mut FrameReader<Receiving>) -> Result<(), FrameError> {
        let header = reader.header().await?;
        let allowed = match header.role {
            Role::Response => limits::PEER_BODY_LENGTH_MAX,
            Role::Error => ERROR_BODY_MAX,
            Role::Progress | Role::Ping => 0,
            Role::Request | Role::Hello | Role::Refusal => {
                return Err(FrameError::Malformed("a server does not send such a frame"));
            }
        };
        // Before a caller can act on the answer.
        self.proved.store(true, Relaxed);
        let waiting = {
            let pending = self.pending.lock();
            pending
                .as_ref()
                .and_then(|pending| pending.get(&header.request_id))
                .map(|pending| Arc::clone(&pending.state))
        };
        let Some(state) = waiting else {
            return reader.skip(&header, allowed).await;
        };
        let body = reader.body(&header, allowed, || ()).await?;
        let answer = match header.role {
            Role::Response => Ok(body),
            Role::Error => {
                let (code, text) = parse_error(&body);
                if code == remote_code::TOO_LONG {
                    self.retired.store(true, Relaxed);
                }
                Err(CallError::Remote { code, text })
            }
            _ => {
                state.progressed(self.activity.now_ms());
                return Ok(());
            }
        };
        let pending =
            self.pending.lock().as_mut().and_then(|pending| pending.remove(&header.request_id));
        if let Some(pending) = pending {
            let _ = pending.answer.send(answer);
        }
        Ok(())
    }
}

fn broken(error: std::io::Error) -> CallError {
    match tls::refusal(&error) {
        Some((code, text)) => CallError::Refused { code, text },
        None => CallError::unreachable(format!("the handshake failed: {error}")),
    }
}

async fn handshake(
    stream: TcpStream,
    dial: &Dial,
    activity: Arc<Activity>,
) -> Result<(FrameReader<Receiving>, Sending), CallError> {
    let (receiving, mut sending, certified): (Receiving, Sending, Option<PeerName>) =
        match &dial.tls {
            None => {
                let (receiving, sending) = stream.into_split();
                (Box::new(receiving), Box::new(sending), None)
            }
            Some((config, name)) => {
                let name = ServerName::try_from(name.clone())
                    .map_err(|error| CallError::unreachable(error.to_string()))?;
                let stream = tokio_rustls::TlsConnector::from(Arc::clone(config))
                    .connect(name, stream)
                    .await
                    .map_err(broken)?;
                let certified = stream
                    .get_ref()
                    .1
                    .peer_certificates()
                    .and_then(|chain| PeerName::of_certificate(chain.first()?).ok());
                if certified.is_none() {
                    return Err(refused(RefusalCode::Certificate, "its certificate names no node"));
                }
                let (receiving, sending) = tokio::io::split(stream);
                (Box::new(receiving), Box::new(sending), certified)
            }
        };
    let exchange = dial.floors.as_ref().zip(dial.target);
    let hello = Hello {
        protocol_min: PROTOCOL_MIN,
        protocol_max: PROTOCOL,
        lane: dial.lane,
        cluster_id: dial.cluster_id,
        sender: dial.sender,
        target: dial.target.unwrap_or(0),
        floor: exchange.and_then(|(floors, target)| floors.floor_for(target)),
    };
    let out = handshake_frame(Role::Hello, &hello.encode());
    sending.write_all(&out).await.map_err(broken)?;
    sending.flush().await.map_err(broken)?;
    activity.wrote(out.len());

    let mut reader = FrameReader::new(receiving, activity, &dial.timeouts);
    let broken_frame = |error| match error {
        FrameError::Io(error) => broken(error),
        other => CallError::unreachable(format!("the handshake failed: {other}")),
    };
    let header = reader.header().await.map_err(broken_frame)?;
    match header.role {
        Role::Hello => {
            let body = reader.body(&header, HELLO_LENGTH_MAX, || ()).await.map_err(broken_frame)?;
            let answer = Hello::parse(&body).map_err(|(code, text)| refused(code, text))?;
            check(&answer, &hello, dial, certified)?;
            if let Some(((floors, target), floor)) = exchange.zip(answer.floor) {
                floors.check(target, floor).map_err(|(code, text)| refused(code, text))?;
            }
            Ok((reader, sending))
        }
        Role::Refusal => {
            let body = reader.body(&header, ERROR_BODY_MAX, || ()).await.map_err(broken_frame)?;
            let (code, text) = parse_error(&body);
            Err(match RefusalCode::from_number(code) {
                // An older release cannot know the step.
                RefusalCode::Protocol => {
                    refused(RefusalCode::Protocol, format!("{text}; {UPGRADE_STEP}"))
                }
                code => refused(code, text),
            })
        }
        _ => Err(CallError::unreachable("the other node did not reply with a hello")),
    }
}

fn refused(code: RefusalCode, text: impl Into<String>) -> CallError {
    CallError::Refused { code, text: text.into() }
}

fn check(
    answer: &Hello,
    sent: &Hello,
    dial: &Dial,
    certified: Option<PeerName>,
) -> Result<(), CallError> {
    if answer.protocol_max < PROTOCOL_MIN || answer.protocol_max > PROTOCOL {
        return Err(refused(
            RefusalCode::Protocol,
            format!(
                "it chose protocol {}, allowed are {PROTOCOL_MIN} to {PROTOCOL}",
                answer.protocol_max
            ),
        ));
    }
    if let Some(name) = certified
        && (name.node_id, name.cluster_id) != (answer.sender, answer.cluster_id)
    {
        return Err(refused(
            RefusalCode::Certificate,
            format!("it says it is node {}, its certificate is for {}", answer.sender, name.uri()),
        ));
    }
    let Some(target) = dial.target else {
        return Ok(());
    };
    if answer.cluster_id != sent.cluster_id {
        return Err(refused(RefusalCode::WrongCluster, "it belongs to another cluster"));
    }
    if answer.sender != target {
        return Err(refused(
            RefusalCode::WrongTarget,
            format!("it is node {}, node {target} was meant", answer.sender),
        ));
    }
    Ok(())
}
