//! The connections of a server, and their limits.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::frame::Totals;
use super::{FloorExchange, Handler, NodeId, PeerOptions, RefusalCode};
use crate::limits;
use crate::world::descriptors::Descriptors;

/// Counters since the server started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerStats {
    /// Connections accepted.
    pub accepted: u64,
    /// Connections open now, after their handshake.
    pub open: u64,
    /// Connections in their handshake now.
    pub handshaking: u64,
    /// Requests answered.
    pub requests: u64,
    /// Connections closed because their node had too many. The oldest goes first.
    pub displaced: u64,
    /// Bytes received, after decryption.
    pub bytes_received: u64,
    /// Bytes sent, before encryption.
    pub bytes_sent: u64,
    /// Connections refused, by reason: in the handshake, or later for bytes that are no frame.
    pub refused: BTreeMap<RefusalCode, u64>,
}

impl ServerStats {
    /// Connections refused for this reason.
    pub fn refused(&self, code: RefusalCode) -> u64 {
        self.refused.get(&code).copied().unwrap_or(0)
    }
}

pub(crate) struct Shared {
    pub options: PeerOptions,
    pub handler: Arc<dyn Handler>,
    pub floors: Option<Arc<dyn FloorExchange>>,
    /// Closes every connection at once.
    pub(crate) closed: CancellationToken,
    /// Takes no more connections and requests.
    pub(crate) stopping: CancellationToken,
    pub(crate) tasks: TaskTracker,
    pub(crate) registry: Mutex<Registry>,
    pub(crate) accepted: AtomicU64,
    pub(crate) displaced: AtomicU64,
    pub(crate) requests: Arc<AtomicU64>,
    pub(crate) totals: Arc<Totals>,
    pub(crate) refused: [AtomicU64; RefusalCode::ALL.len()],
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Registry {
    pub(crate) next: u64,
    pub(crate) handshaking: VecDeque<(u64, Ends)>,
    pub(crate) open: BTreeMap<u64, (Option<NodeId>, Ends)>,
}

#[derive(Debug, Clone)]
pub(crate) struct Ends {
    pub(crate) closed: CancellationToken,
    /// After the requests at work are answered.
    pub(crate) stopping: CancellationToken,
}

impl Shared {
    pub(crate) fn count(&self, code: RefusalCode) {
        self.refused[code as usize].fetch_add(1, Relaxed);
    }

    /// Adds a new connection. If too many are in their handshake, the oldest of those is closed.
    pub(crate) fn register(&self) -> (u64, Ends) {
        let mut registry = self.registry.lock();
        let id = registry.next;
        registry.next += 1;
        let ends =
            Ends { closed: self.closed.child_token(), stopping: self.stopping.child_token() };
        registry.handshaking.push_back((id, ends.clone()));
        if registry.handshaking.len() > limits::PEER_HANDSHAKES_MAX
            && let Some((_, oldest)) = registry.handshaking.pop_front()
        {
            oldest.closed.cancel();
        }
        (id, ends)
    }

    /// Adds a connection whose client is known, or refuses it if there are too many in all. If its node has too many,
    /// the oldest of those is closed: the other end has most likely lost it.
    pub(crate) fn admit(
        &self,
        id: u64,
        sender: Option<NodeId>,
    ) -> Result<(), (RefusalCode, String)> {
        let mut registry = self.registry.lock();
        let Some(position) = registry.handshaking.iter().position(|(other, _)| *other == id) else {
            return Err((RefusalCode::Busy, "too many connections at once".to_owned()));
        };
        let mut same =
            registry.open.iter().filter(|(_, (other, _))| *other == sender).map(|(id, _)| *id);
        let oldest = same.next();
        let count = same.count() + usize::from(oldest.is_some());
        let displaced = match sender {
            Some(_) if count >= limits::PEER_CONNECTIONS_PER_SENDER_MAX => oldest,
            None if count >= limits::PEER_JOINS_MAX => {
                return Err((
                    RefusalCode::Busy,
                    format!("{count} nodes are joining, allowed are {}", limits::PEER_JOINS_MAX),
                ));
            }
            _ => None,
        };
        let allowed = Descriptors::of_process().peers;
        if displaced.is_none() && registry.open.len() >= allowed {
            return Err((
                RefusalCode::Busy,
                format!("there are {} connections, allowed are {allowed}", registry.open.len()),
            ));
        }
        if let Some((_, oldest)) = displaced.and_then(|oldest| registry.open.remove(&oldest)) {
            self.displaced.fetch_add(1, Relaxed);
            oldest.closed.cancel();
        }
        if let Some((id, ends)) = registry.handshaking.remove(position) {
            registry.open.insert(id, (sender, ends));
        }
        Ok(())
    }

    pub(crate) fn unregister(&self, id: u64) {
        let mut registry = self.registry.lock();
        registry.open.remove(&id);
        registry.handshaking.retain(|(other, _)| *other != id);
    }
}
