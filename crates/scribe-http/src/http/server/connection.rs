//! Accepts connections, serves them, and closes those that stall.
//!
//! hyper parses; this module sets the deadlines. A connection is in one of four phases:
//! - *idle*: between requests;
//! - *head*: from the first byte of a request to the end of its head (against slow-loris attacks);
//! - *body*: a handler waits for the request's body; each byte extends the deadline;
//! - *busy*: a handler or a streamed reply is at work, with deadlines of its own.
//!
//! In every phase, a client that reads nothing has [`limits::HTTP_WRITE_STALL_MS`], and less while other answers wait
//! for its memory. A TLS handshake has [`limits::HTTP_TLS_HANDSHAKE_TIMEOUT_MS`].
//!
//! Phases are atomics, and one task checks them all a few times a second: at 100,000 requests a second, a timer for
//! each would cost more than the rest of the head.

#[cfg(feature = "simulation")]
pub(crate) mod simulated;

use std::collections::HashMap;
use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::io;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use http::{Request, Response};
use http_body::Body as _;
use hyper::body::Incoming;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use super::counters::HttpMetrics;
use super::operators::Operators;
use super::tls::HttpTls;
use crate::http::patience::{
    BUSY, BusyGuard, CoarseClock, HEAD, IDLE, NEVER, Peer, SWEEP_INTERVAL_MS, Watch,
};
use crate::http::reply::body::{ReplyBody, RequestUnread};
use crate::limits;
use crate::node::base::budget::BUDGET_UNIT;
use crate::world::descriptors::Descriptors;
use crate::world::task::spawn;

/// How long a refused body is still read: closing a socket with unread bytes may reset it before the answer is read.
const LINGER_MS: u64 = 2_000;
/// Read buffer of a connection: more than the largest head, and enough to stream a large body.
const READ_BUFFER_MAX: usize = 64 * 1_024;
/// Longest answer whose head and body are copied together.
const JOINED_LENGTH_MAX: usize = 1_024;

/// A server behind the connections: the ledger's API, or a witness.
pub(crate) trait Site: Clone + Send + Sync + 'static {
    /// The request is boxed, because each future on its way would keep a copy.
    fn answer(
        &self,
        request: Box<Request<Incoming>>,
        watch: &Arc<Watch>,
    ) -> impl Future<Output = Response<ReplyBody>> + Send;
    fn metrics(&self) -> &HttpMetrics;
    /// The server's certificate; plain HTTP without one.
    fn tls(&self) -> Option<&Arc<HttpTls>>;
    /// Whether answers wait for memory that other answers hold.
    fn waits_for_memory(&self) -> bool {
        false
    }
    /// Cancelled when the server stops.
    fn stopping(&self) -> &CancellationToken;
}

/// The socket, or TLS over it. Reports to its [`Watch`] when the client sends or reads plain bytes.
struct WatchedStream<S> {
    io: TokioIo<S>,
    watch: Arc<Watch>,
    lingering: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Read for WatchedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.io).poll_read(cx, buf))?;
        self.watch.bytes_read();
        Poll::Ready(Ok(()))
    }
}

impl<S> WatchedStream<S> {
    fn wrote<T>(&self, result: Poll<T>) -> Poll<T> {
        match &result {
            Poll::Pending => self.watch.write_stalled(),
            Poll::Ready(_) => self.watch.bytes_written(),
        }
        result
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Write for WatchedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write(cx, buf);
        self.wrote(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // Most answers are short. The kernel takes one buffer faster than a list.
        let mut joined = [0; JOINED_LENGTH_MAX];
        let mut rest = &mut joined[..];
        let result = match bufs.iter().try_for_each(|buf| io::Write::write_all(&mut rest, buf)) {
            Ok(()) => {
                let length = JOINED_LENGTH_MAX - rest.len();
                Pin::new(&mut self.io).poll_write(cx, &joined[..length])
            }
            Err(_) => Pin::new(&mut self.io).poll_write_vectored(cx, bufs),
        };
        self.wrote(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.io).poll_flush(cx);
        // A plain socket has nothing to flush. TLS buffers: only here it shows that the client reads nothing.
        self.wrote(result)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.lingering {
            ready!(AsyncWrite::poll_shutdown(Pin::new(self.io.inner_mut()), cx))?;
            // hyper refused the head, and the client may still be sending it.
            let refused_head = self.watch.phase.load(Relaxed) == HEAD;
            if !refused_head && !self.watch.linger.load(Relaxed) {
                return Poll::Ready(Ok(()));
            }
            self.lingering = true;
            self.watch.phase.store(BUSY, Relaxed);
            self.watch.deadline_ms.store(self.watch.clock.now() + LINGER_MS, Relaxed);
        }
        let mut discarded = [0_u8; 8_192];
        loop {
            let mut buffer = ReadBuf::new(&mut discarded);
            ready!(Pin::new(self.io.inner_mut()).poll_read(cx, &mut buffer))?;
            if buffer.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

#[derive(Default)]
struct Connections {
    clock: Arc<CoarseClock>,
    stopping: AtomicBool,
    open: Mutex<Vec<Arc<Watch>>>,
    /// Open connections of each other machine.
    by_address: Mutex<HashMap<IpAddr, usize>>,
}

/// Counts a connection of its address until it is dropped.
struct Counted {
    connections: Arc<Connections>,
    address: IpAddr,
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut open = self.connections.by_address.lock();
        if let Some(own) = open.get_mut(&self.address) {
            *own -= 1;
            if *own == 0 {
                open.remove(&self.address);
            }
        }
    }
}

impl Connections {
    /// Counts a connection; `None` if its address has `most` already. A proxy on this machine brings all its clients.
    fn count(self: &Arc<Self>, address: IpAddr, most: usize) -> Option<Counted> {
        let address = address.to_canonical();
        let mut open = self.by_address.lock();
        let own = open.entry(address).or_default();
        if *own >= most && !address.is_loopback() {
            return None;
        }
        *own += 1;
        Some(Counted { connections: Arc::clone(self), address })
    }

    /// Notes a new connection.
    fn watch(&self, peer: Peer) -> Arc<Watch> {
        let watch = Arc::new(Watch::new(peer, Arc::clone(&self.clock)));
        self.open.lock().push(Arc::clone(&watch));
        watch
    }

    fn sweep(&self, now: u64, server: &impl Site) {
        let metrics = server.metrics();
        let wanted = server.waits_for_memory();
        self.clock.advance(now);
        let mut open = self.open.lock();
        open.retain(|watch| {
            watch.count_sweep();
            let overdue = watch.overdue(now) || (wanted && watch.keeps_others_waiting(now));
            if overdue && !watch.expired.load(Relaxed) {
                metrics.stalled.fetch_add(u64::from(watch.phase.load(Relaxed) != IDLE), Relaxed);
                watch.expire();
            }
            // Only this list still has the watch: the connection is closed.
            Arc::strong_count(watch) > 1
        });
        metrics.connections.store(open.len() as u64, Relaxed);
    }
}

/// Serves until `shutdown` resolves, then gives requests [`limits::HTTP_DRAIN_TIMEOUT_MS`] to finish.
pub(crate) async fn serve(
    listener: TcpListener,
    operators: Option<Operators>,
    server: impl Site,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    let started = Instant::now();
    let connections = Arc::new(Connections::default());
    let clients_max = Descriptors::of_process().clients;
    let permits = Arc::new(Semaphore::new(clients_max));
    // Each connection holds a sender: the channel closes with the last connection.
    let (alive, mut all_gone) = mpsc::channel::<()>(1);
    let mut sweep = tokio::time::interval(Duration::from_millis(SWEEP_INTERVAL_MS));
    sweep.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut shutdown = pin!(shutdown);
    loop {
        let accept = async {
            // At the connection limit, new clients wait in the listen backlog.
            let permit = Arc::clone(&permits).acquire_owned().await;
            (listener.accept().await, permit)
        };
        let operator = async {
            match &operators {
                Some(operators) => operators.accept().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = &mut shutdown => break,
            _ = sweep.tick() => connections.sweep(elapsed_ms(started), &server),
            accepted = operator => match accepted {
                // Without a permit: an operator must get in when clients have taken all.
                Ok((stream, uid)) => {
                    let watch = connections.watch(Peer::Operator { uid });
                    let connection = drive(stream, server.clone(), watch, Arc::clone(&connections));
                    let alive = alive.clone();
                    spawn(async move {
                        connection.await;
                        drop(alive);
                    });
                }
                Err(error) => {
                    tracing::warn!(target: "scribe::http::server::connection", %error, "an operator's connection could not be accepted");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            },
            (accepted, permit) = accept => match accepted {
                Ok((stream, peer)) => {
                    // So one machine cannot take all connections.
                    let Some(counted) = connections.count(peer.ip(), (clients_max / 4).max(1)) else {
                        continue;
                    };
                    let watch = connections.watch(Peer::Address(peer.ip()));
                    let shared = Arc::clone(&connections);
                    let connection = serve_client(stream, server.clone(), watch, shared);
                    let alive = alive.clone();
                    spawn(async move {
                        connection.await;
                        drop((alive, permit, counted));
                    });
                }
                Err(error) => {
                    // No descriptor is left, or the client is gone. The pause avoids a busy loop.
                    tracing::warn!(target: "scribe::http::server::connection", %error, "a connection could not be accepted");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            },
        }
    }
    drop((listener, operators));
    drop(alive);
    server.stopping().cancel();
    connections.stopping.store(true, Relaxed);
    for watch in connections.open.lock().iter() {
        watch.wake();
    }
    let drain_until = started.elapsed() + Duration::from_millis(limits::HTTP_DRAIN_TIMEOUT_MS);
    loop {
        tokio::select! {
            _ = all_gone.recv() => return Ok(()),
            _ = sweep.tick() => {
                connections.sweep(elapsed_ms(started), &server);
                if started.elapsed() > drain_until {
                    for watch in connections.open.lock().iter() {
                        watch.expire();
                    }
                    tracing::warn!(target: "scribe::http::server::connection", "requests still running at the end of the drain time were cut off");
                    return Ok(());
                }
            }
        }
    }
}

fn elapsed_ms(started: Instant) -> u64 {
    u64::try_from(started.elapsed().as_millis()).unwrap_or(NEVER - 1)
}

/// Serves a new connection, after a TLS handshake if there is a certificate.
async fn serve_client(
    stream: TcpStream,
    server: impl Site,
    watch: Arc<Watch>,
    connections: Arc<Connections>,
) {
    // Answers are written whole: Nagle's algorithm would only delay their end by 40 ms.
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(target: "scribe::http::server::connection", %error, "TCP_NODELAY could not be set");
    }
    match server.tls().cloned() {
        None => drive(stream, server, watch, connections).await,
        // Boxed, because TLS state is large, and plain connections must stay small.
        Some(tls) => Box::pin(serve_tls(tls, stream, server, watch, connections)).await,
    }
}

async fn serve_tls(
    tls: Arc<HttpTls>,
    stream: TcpStream,
    server: impl Site,
    watch: Arc<Watch>,
    connections: Arc<Connections>,
) {
    let accepted = tokio::select! {
        accepted = tls.accept(stream) => accepted,
        // No request was read that would need an answer.
        () = server.stopping().cancelled() => return,
    };
    match accepted {
        Ok(stream) => {
            watch.idle();
            drive(stream, server, watch, connections).await;
        }
        Err(error) => {
            server.metrics().handshakes_failed.fetch_add(1, Relaxed);
            tracing::debug!(target: "scribe::http::server::connection", %error, "a TLS handshake failed");
        }
    }
}

/// Serves one connection until it closes, stalls, or the server stops.
async fn drive<S>(stream: S, server: impl Site, watch: Arc<Watch>, connections: Arc<Connections>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let io =
        WatchedStream { io: TokioIo::new(stream), watch: Arc::clone(&watch), lingering: false };
    let per_request = Arc::new((server, Arc::clone(&watch)));
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        let (shared, request) = (Arc::clone(&per_request), Box::new(request));
        async move {
            let (server, watch) = &*shared;
            watch.busy();
            let has_body = !request.body().is_end_stream();
            let mut reply = server.answer(request, watch).await;
            if has_body && reply.extensions().get::<RequestUnread>().is_some() {
                watch.linger();
            }
            watch.sends_large(reply.body().length() > BUDGET_UNIT);
            if reply.body().is_streamed() {
                reply.body_mut().keep_busy(BusyGuard(Arc::clone(watch)));
            } else {
                watch.idle();
            }
            Ok::<_, Infallible>(reply)
        }
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .max_buf_size(READ_BUFFER_MAX)
        .header_read_timeout(None)
        // `pipeline_flush` stays off: it holds an answer back while a further request is incomplete. That loses the
        // answer to a malformed head.
        .serve_connection(io, service);
    let mut connection = pin!(connection);
    let mut armed = false;
    let mut graceful = false;
    let ended = poll_fn(|cx| {
        if !armed {
            // Once is enough, since a task keeps its waker. Before the flags are read, so that no wake-up is lost.
            watch.waker.lock().clone_from(cx.waker());
            armed = true;
        }
        if watch.expired.load(Relaxed) {
            return Poll::Ready(Ok(()));
        }
        if !graceful && connections.stopping.load(Relaxed) {
            connection.as_mut().graceful_shutdown();
            graceful = true;
        }
        connection.as_mut().poll(cx)
    })
    .await;
    if let Err(error) = ended {
        // Often the client's doing: a reset, a malformed head, or a body cut off.
        tracing::debug!(target: "scribe::http::server::connection", %error, "connection ended");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn sleeping_handler_is_woken_each_time_and_never_early() {
        let watch = Arc::new(Watch::new(Peer::Operator { uid: 0 }, Arc::default()));
        let (own, (slept, mut wakes)) = (Arc::clone(&watch), mpsc::unbounded_channel());
        tokio::spawn(async move {
            *own.waker.lock() = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
            while slept.send(own.clock.now()).is_ok() {
                own.sleep(1_000).await;
            }
        });
        for now in (0..3_000).step_by(SWEEP_INTERVAL_MS as usize) {
            watch.clock.0.store(now, Relaxed);
            watch.count_sweep();
            tokio::task::yield_now().await;
        }
        let woken: Vec<u64> = std::iter::from_fn(|| wakes.try_recv().ok()).collect();
        assert_eq!(woken, [0, 1_250, 2_500]);
    }

    #[test]
    fn stalled_client_closes_early_if_others_need_its_memory() {
        let watch = Watch::new(Peer::Operator { uid: 0 }, Arc::default());
        watch.busy();
        watch.write_stalled();
        let soon = limits::HTTP_WRITE_STALL_WANTED_MS + 1;
        assert!(!watch.keeps_others_waiting(soon));
        watch.sends_large(true);
        assert!(!watch.keeps_others_waiting(soon - 1) && watch.keeps_others_waiting(soon));
        assert!(!watch.overdue(soon));
        watch.bytes_written();
        assert!(!watch.keeps_others_waiting(soon));
    }
}
