//! The answering side: accepts connections, does the handshake, refuses unknown nodes. If too many connections are in
//! their handshake, the oldest is closed. The [`Handler`] decides what a request means.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::frame::Activity;
use super::greeting::{Greeted, Refused, greet};
use super::registry::{Ends, ServerStats, Shared};
use super::session::{Ended, Session};
use super::{FloorExchange, Handler, NodeId, PeerOptions, RefusalCode, socket};
use crate::limits;
use crate::world::net::{TcpListener, TcpStream};

/// Pause after `accept` failed: without free descriptors it would fail in a tight loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Answers other nodes. Dropping it closes every connection; [`Server::shutdown`] lets requests at work finish.
#[derive(Debug)]
pub struct Server {
    shared: Arc<Shared>,
    local_address: SocketAddr,
}

impl Server {
    /// Starts to accept connections. With `floors`, each connection of a known node exchanges floors in its hellos.
    pub fn start(
        listener: TcpListener,
        options: PeerOptions,
        handler: Arc<dyn Handler>,
        floors: Option<Arc<dyn FloorExchange>>,
    ) -> io::Result<Server> {
        let local_address = listener.local_addr()?;
        let shared = Arc::new(Shared {
            options,
            handler,
            floors,
            closed: CancellationToken::new(),
            stopping: CancellationToken::new(),
            tasks: TaskTracker::new(),
            registry: Mutex::default(),
            accepted: AtomicU64::new(0),
            displaced: AtomicU64::new(0),
            requests: Arc::default(),
            totals: Arc::default(),
            refused: Default::default(),
        });
        shared.tasks.spawn(accept(listener, Arc::clone(&shared)));
        Ok(Server { shared, local_address })
    }

    /// The address it listens on.
    pub fn local_address(&self) -> SocketAddr {
        self.local_address
    }

    /// Takes no more requests, lets those at work finish for [`limits::PEER_DRAIN_MS`], then closes everything.
    pub async fn shutdown(self) {
        self.shared.stopping.cancel();
        self.shared.tasks.close();
        let patience = Duration::from_millis(limits::PEER_DRAIN_MS);
        if timeout(patience, self.shared.tasks.wait()).await.is_err() {
            tracing::debug!("peer requests cut off at shutdown");
        }
        self.shared.closed.cancel();
        self.shared.tasks.wait().await;
    }

    /// Takes no more requests from a node, and closes its connections once the requests at work are answered: one may
    /// be the request to remove that node. [`Handler::admit`] must refuse the node before this is called.
    pub(crate) fn let_go(&self, sender: NodeId) {
        let registry = self.shared.registry.lock();
        for (other, ends) in registry.open.values() {
            if *other == Some(sender) {
                ends.stopping.cancel();
            }
        }
    }

    /// Counters.
    pub fn stats(&self) -> ServerStats {
        let shared = &self.shared;
        let (open, handshaking) = {
            let registry = shared.registry.lock();
            (registry.open.len(), registry.handshaking.len())
        };
        let refused = RefusalCode::ALL
            .into_iter()
            .zip(&shared.refused)
            .map(|(code, count)| (code, count.load(Relaxed)))
            .filter(|(_, count)| *count > 0)
            .collect();
        ServerStats {
            accepted: shared.accepted.load(Relaxed),
            open: open as u64,
            handshaking: handshaking as u64,
            requests: shared.requests.load(Relaxed),
            displaced: shared.displaced.load(Relaxed),
            bytes_received: shared.totals.received.load(Relaxed),
            bytes_sent: shared.totals.sent.load(Relaxed),
            refused,
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.shared.closed.cancel();
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    loop {
        let accepted = tokio::select! {
            biased;
            () = shared.closed.cancelled() => return,
            () = shared.stopping.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, address)) => {
                shared.accepted.fetch_add(1, Relaxed);
                let (id, ends) = shared.register();
                let connection = drive(stream, address, id, ends, Arc::clone(&shared));
                shared.tasks.spawn(connection);
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer's connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn drive(
    stream: TcpStream,
    address: SocketAddr,
    id: u64,
    Ends { closed, stopping }: Ends,
    shared: Arc<Shared>,
) {
    let timeouts = &shared.options.timeouts;
    socket::prepare(&stream, timeouts.progress());
    let activity = Arc::new(Activity::new(Arc::clone(&shared.totals)));
    let greeting = greet(stream, Arc::clone(&activity), &shared, id);
    let greeted = tokio::select! {
        biased;
        () = closed.cancelled() => Err(Refused::silently(RefusalCode::Busy)),
        greeted = timeout(timeouts.handshake(), greeting) => {
            greeted.unwrap_or(Err(Refused::silently(RefusalCode::TooSlow)))
        }
    };
    match greeted {
        Ok(Greeted { reader, writer, sender, lane }) => {
            tracing::debug!(%address, ?sender, ?lane, "peer connected");
            let session = Session {
                reader,
                writer,
                activity,
                sender,
                lane,
                handler: Arc::clone(&shared.handler),
                timeouts: timeouts.clone(),
                closed: closed.clone(),
                stopping,
                requests: Arc::clone(&shared.requests),
            };
            let serving = session.serve();
            let ended = match sender {
                Some(_) => serving.await,
                // A node without certificate sends one request, and has limited time for it.
                None => {
                    let lifetime = Duration::from_millis(limits::PEER_JOIN_LIFETIME_MS);
                    timeout(lifetime, serving).await.unwrap_or(Ended::Closed)
                }
            };
            if let Some(sender) = sender.filter(|_| !shared.stopping.is_cancelled()) {
                shared.handler.closed(sender);
            }
            if ended == Ended::Malformed {
                shared.count(RefusalCode::Malformed);
            }
        }
        Err(refused) => {
            // Connections closed at shutdown were not refused.
            if !shared.closed.is_cancelled() {
                shared.count(refused.code);
                tracing::debug!(%address, code = refused.code.name(), text = refused.text, "peer refused");
            }
            refused.say_goodbye(&closed).await;
        }
    }
    shared.unregister(id);
    closed.cancel();
}
