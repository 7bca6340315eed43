//! The calling side: long-lived connections, one per node and lane (a few on the forward lane), made when needed,
//! with growing pauses after failures. A call is never repeated: only the caller knows whether that is safe.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::certificates::PeerName;
use super::connection::{Connection, Dial, Patience};
use super::slot::{Slot, Target};
use super::{CallError, FloorExchange, Lane, NodeId, PeerOptions, PeerTimeouts, Security, Wait};

/// Forwarded messages of this length share a further connection, so that short ones do not wait behind them.
pub(crate) const LONG_FORWARD_LENGTH: usize = 256 * 1_024;
const LONG_FORWARD_SLOT: usize = usize::MAX;

/// Connections to other nodes. Cheap to clone.
#[derive(Debug, Clone)]
pub struct ConnectionPool {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    options: PeerOptions,
    targets: Mutex<BTreeMap<NodeId, Arc<Target>>>,
    next_forward: AtomicUsize,
    floors: OnceLock<Arc<dyn FloorExchange>>,
}

/// Counters of one node, since the pool was made or the node was forgotten.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerStats {
    /// The node.
    pub target: NodeId,
    /// Connections ever made.
    pub connections_opened: u64,
    /// Connections open now.
    pub connections_open: u64,
    /// Calls begun.
    pub calls: u64,
    /// Calls that got no answer. An error from the other node's handler is an answer.
    pub failures: u64,
    /// Bytes sent, before encryption.
    pub bytes_sent: u64,
    /// Bytes received, after decryption.
    pub bytes_received: u64,
    /// How long the last answered call took, in microseconds. Zero before the first.
    pub last_rtt_us: u64,
}

impl ConnectionPool {
    /// Makes a pool without connections: each is made when first needed.
    pub fn new(options: PeerOptions) -> ConnectionPool {
        ConnectionPool {
            inner: Arc::new(Inner {
                options,
                targets: Mutex::default(),
                next_forward: AtomicUsize::new(0),
                floors: OnceLock::new(),
            }),
        }
    }

    /// Has each later connection exchange floors in its hellos.
    pub(crate) fn exchange_floors(&self, floors: Arc<dyn FloorExchange>) {
        self.inner.floors.get_or_init(|| floors);
    }

    pub(crate) fn floors(&self) -> Option<Arc<dyn FloorExchange>> {
        self.inner.floors.get().cloned()
    }

    /// The timeouts of its calls.
    pub fn timeouts(&self) -> &PeerTimeouts {
        &self.inner.options.timeouts
    }

    /// Sends a request and waits for its answer. Long parts are not copied. Dropping the future gives up the call,
    /// but not the bytes already sent. On an open connection with capacity, calls leave in the order their futures are
    /// first polled.
    pub async fn call(
        &self,
        target: NodeId,
        address: &str,
        lane: Lane,
        kind: u8,
        parts: Vec<Bytes>,
        wait: Wait,
    ) -> Result<Bytes, CallError> {
        let started = Instant::now();
        let patience = Patience::from(wait);
        let node = Arc::clone(self.inner.targets.lock().entry(target).or_default());
        node.calls.fetch_add(1, Relaxed);
        let number = self.slot_number(lane, parts.iter().map(Bytes::len).sum());
        let slot = slot(&node, address, lane, number);
        let dial = || self.dial(target, address, lane);
        // A firewall or a wrong MTU may stop new connections while the open ones work.
        let other = || self.open_forward_connection(&node, address, lane);
        let at_once =
            slot.open(&node, &dial).or_else(|| other().filter(|_| number != LONG_FORWARD_SLOT));
        let connection = match at_once {
            Some(connection) => Ok(connection),
            None => {
                slot.connection(&node, dial, patience).await.or_else(|error| other().ok_or(error))
            }
        };
        let answer = match connection {
            Ok(connection) => connection.call(kind, parts, patience).await,
            Err(error) => Err(error),
        };
        match &answer {
            Ok(_) | Err(CallError::Remote { .. }) => {
                let us = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
                node.last_rtt_us.store(us.max(1), Relaxed);
            }
            Err(_) => {
                node.failures.fetch_add(1, Relaxed);
            }
        }
        answer
    }

    /// Begins to connect, so that a later call need not wait for the handshake.
    pub(crate) fn connect_ahead(&self, target: NodeId, address: &str, lane: Lane) {
        let node = Arc::clone(self.inner.targets.lock().entry(target).or_default());
        slot(&node, address, lane, 0).open(&node, &|| self.dial(target, address, lane));
    }

    /// Closes the connections to a node that was removed or has moved. Its calls end as lost.
    pub fn forget(&self, target: NodeId) {
        let node = self.inner.targets.lock().remove(&target);
        if let Some(node) = node {
            for (_, slot) in node.slots.lock().drain() {
                slot.close("the node was removed");
            }
        }
    }

    /// Ends the pause after failed attempts: the node has just connected to this one.
    pub fn retry_now(&self, target: NodeId) {
        let node = self.inner.targets.lock().get(&target).cloned();
        if let Some(node) = node {
            for slot in node.slots.lock().values() {
                slot.retry_now();
            }
        }
    }

    /// Counters of each node.
    pub fn stats(&self) -> Vec<PeerStats> {
        let targets = self.inner.targets.lock();
        targets
            .iter()
            .map(|(target, node)| PeerStats {
                target: *target,
                connections_opened: node.opened.load(Relaxed),
                connections_open: node.open.load(Relaxed),
                calls: node.calls.load(Relaxed),
                failures: node.failures.load(Relaxed),
                bytes_sent: node.totals.sent.load(Relaxed),
                bytes_received: node.totals.received.load(Relaxed),
                last_rtt_us: node.last_rtt_us.load(Relaxed),
            })
            .collect()
    }

    fn slot_number(&self, lane: Lane, length: usize) -> usize {
        match lane {
            Lane::Forward if length >= LONG_FORWARD_LENGTH => LONG_FORWARD_SLOT,
            Lane::Forward => {
                self.inner.next_forward.fetch_add(1, Relaxed)
                    % self.inner.options.forward_connections.max(1)
            }
            _ => 0,
        }
    }

    /// Any open connection for short messages, if this is the forward lane.
    fn open_forward_connection(
        &self,
        node: &Target,
        address: &str,
        lane: Lane,
    ) -> Option<Arc<Connection>> {
        if lane != Lane::Forward {
            return None;
        }
        (0..self.inner.options.forward_connections)
            .find_map(|number| slot(node, address, lane, number).standing())
    }

    fn dial(&self, target: NodeId, address: &str, lane: Lane) -> Dial {
        let options = &self.inner.options;
        let tls = match &options.security {
            Security::Plain => None,
            Security::Tls(identity) => {
                let name = PeerName { cluster_id: options.cluster_id, node_id: target };
                Some((identity.client(), name.dns()))
            }
        };
        Dial {
            address: address.to_owned(),
            tls,
            lane,
            cluster_id: options.cluster_id,
            sender: options.node_id,
            target: Some(target),
            timeouts: options.timeouts.clone(),
            floors: self.floors(),
        }
    }
}

fn slot(node: &Target, address: &str, lane: Lane, number: usize) -> Arc<Slot> {
    let mut slots = node.slots.lock();
    let slot = slots.entry((lane, number)).or_insert_with(|| Arc::new(Slot::new(address)));
    if slot.address() != address {
        slot.close("the node has another address now");
        *slot = Arc::new(Slot::new(address));
    }
    Arc::clone(slot)
}

impl From<Wait> for Patience {
    fn from(wait: Wait) -> Self {
        match wait {
            Wait::Deadline(deadline) => Patience::Until(Instant::now() + deadline),
            Wait::Progress(patience) => Patience::Progress(patience),
        }
    }
}
