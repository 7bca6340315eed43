//! The wire between nodes: frames over long-lived connections, with TLS 1.3 and certificates on both sides.
//!
//! ```text
//! caller ─ ConnectionPool ─ one connection per (target, lane) ═══════ Server ─ Handler
//!                  handshake, multiplexed requests, back-off         admission, limits, order of a lane
//! ```
//!
//! It knows bytes, connections and certificates. What a request means is up to the [`Handler`] and the caller. Frames
//! are in docs/format-wire.md. Invariants:
//!
//! - the handler gets no request before certificate, cluster, target and lane are checked;
//! - a length that is only declared takes no memory;
//! - every wait for the other side has an end;
//! - an error says whether the request may have been received.

pub mod certificates;
mod connection;
mod frame;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod greeting;
mod hello;
mod join;
mod outbox;
mod pool;
pub(crate) mod registry;
mod server;
mod session;
mod slot;
mod socket;
pub(crate) mod tls;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::backoff::Backoff;
use crate::ledger::system::NodeId;
use crate::limits;

pub use self::certificates::{ClusterCa, NodeKey, PkiError};
pub(crate) use self::hello::{Floor, FloorExchange};
pub use self::join::{join_call, join_call_plain};
pub(crate) use self::pool::LONG_FORWARD_LENGTH;
pub use self::pool::{ConnectionPool, PeerStats};
pub use self::registry::ServerStats;
pub use self::server::Server;
pub use self::session::ProgressHandle;
pub use self::tls::{TlsError, TlsIdentity};
pub use super::token::{JoinToken, Redeem, TokenBook, TokenError};

/// What a connection is for. A large transfer on one lane does not delay a heartbeat on another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Lane {
    /// Log entries. Handled in the order they were sent.
    Replication = 0,
    /// Heartbeats, votes, read indexes: small and urgent.
    Control = 1,
    /// Segments and other large transfers.
    Bulk = 2,
    /// Writes of clients, forwarded to the leader.
    Forward = 3,
    /// Nodes that join. The only lane that needs no certificate.
    Join = 4,
}

impl Lane {
    pub(crate) fn from_byte(byte: u8) -> Option<Lane> {
        Some(match byte {
            0 => Lane::Replication,
            1 => Lane::Control,
            2 => Lane::Bulk,
            3 => Lane::Forward,
            4 => Lane::Join,
            _ => return None,
        })
    }
}

/// This node's identity, and how it connects.
#[derive(Debug, Clone)]
pub struct PeerOptions {
    /// The cluster. Nodes of other clusters are refused.
    pub cluster_id: [u8; 16],
    /// This node.
    pub node_id: NodeId,
    /// Whether connections are encrypted and certificates checked.
    pub security: Security,
    /// Timeouts.
    pub timeouts: PeerTimeouts,
    /// Connections per target on the forward lane; every other lane has one.
    pub forward_connections: usize,
}

/// How connections are protected.
#[derive(Debug, Clone)]
pub enum Security {
    /// Not at all: every client that reaches the port is trusted. For tests, or by an explicit setting.
    Plain,
    /// TLS 1.3; both sides show a certificate of the cluster's CA.
    Tls(Arc<TlsIdentity>),
}

/// Timeouts of connections and calls, in milliseconds.
#[derive(Debug, Clone)]
pub struct PeerTimeouts {
    /// To open a TCP connection, for each address of a name.
    pub connect_ms: u64,
    /// For TLS and hello together.
    pub handshake_ms: u64,
    /// How long a connection may take none of the bytes queued for it. Also how long an append or a part of a segment
    /// may stand still.
    pub progress_ms: u64,
    /// How long the answer to a small request may take, such as a follower's for a read.
    pub request_ms: u64,
    /// Pause after the first failed connection; doubles with each further one.
    pub backoff_first_ms: u64,
    /// Longest pause.
    pub backoff_max_ms: u64,
    /// A ping is sent after this long without sending. After three times as long without receiving, the connection is
    /// closed.
    pub ping_ms: u64,
}

impl Default for PeerTimeouts {
    fn default() -> Self {
        Self {
            connect_ms: limits::PEER_CONNECT_MS,
            handshake_ms: 5_000,
            progress_ms: limits::PEER_PROGRESS_MS,
            request_ms: limits::PEER_REQUEST_MS,
            backoff_first_ms: 100,
            backoff_max_ms: 5_000,
            ping_ms: 15_000,
        }
    }
}

impl PeerTimeouts {
    pub(crate) fn backoff(&self) -> Backoff {
        let longest = Duration::from_millis(self.backoff_max_ms);
        Backoff::new(Duration::from_millis(self.backoff_first_ms).min(longest), longest)
    }

    pub(crate) fn connect(&self) -> Duration {
        Duration::from_millis(self.connect_ms)
    }

    pub(crate) fn handshake(&self) -> Duration {
        Duration::from_millis(self.handshake_ms)
    }

    /// How long a call with a large body may stand still.
    pub fn progress(&self) -> Duration {
        Duration::from_millis(self.progress_ms)
    }

    /// How long a small request may take in all.
    pub fn request(&self) -> Duration {
        Duration::from_millis(self.request_ms)
    }

    pub(crate) fn ping(&self) -> Duration {
        Duration::from_millis(self.ping_ms)
    }
}

/// How long a call waits for its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// This long in all, connecting included.
    Deadline(Duration),
    /// As long as something moves. The call fails after this long in which the socket took none of its bytes, no byte
    /// came back (pings aside), and the other side reported no progress.
    Progress(Duration),
}

/// Why a call has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// Nothing was sent.
    #[error("node unreachable: {text}")]
    Unreachable {
        /// What went wrong.
        text: String,
    },
    /// The connection ended after at least a part was sent. The request may have been carried out.
    #[error("connection lost: {text}")]
    Lost {
        /// What went wrong.
        text: String,
    },
    /// No answer in time. The request may have been carried out.
    #[error("no answer in time")]
    TimedOut,
    /// The nodes do not belong together. Nothing was sent. A retry fails until an operator changes something.
    #[error("refused: {text}")]
    Refused {
        /// The reason, as a number.
        code: RefusalCode,
        /// The reason, as text for people.
        text: String,
    },
    /// The other side answered with an error.
    #[error("error {code} from the other node: {text}")]
    Remote {
        /// The handler's number, or one of [`remote_code`].
        code: u16,
        /// The handler's text.
        text: String,
    },
}

impl CallError {
    pub(crate) fn unreachable(text: impl Into<String>) -> Self {
        Self::Unreachable { text: text.into() }
    }
}

/// Error codes of the server itself. Handlers use codes below 0xff00.
pub mod remote_code {
    /// The handler panicked. The request may have been carried out in part.
    pub const PANICKED: u16 = 0xff00;
    /// The body is longer than its kind allows. Nothing was done, and the connection closes.
    pub const TOO_LONG: u16 = 0xff01;
    /// The answer is too long for a frame. The request was carried out.
    pub(crate) const ANSWER_TOO_LONG: u16 = 0xff02;
}

/// Why a handshake was refused. The number is on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u16)]
#[non_exhaustive]
pub enum RefusalCode {
    /// A reason that this version does not know.
    Unknown = 0,
    /// Not a scribe node.
    WrongMagic = 1,
    /// No protocol version in common.
    Protocol = 2,
    /// Another cluster.
    WrongCluster = 3,
    /// Another node than the one meant: addresses were mixed up.
    WrongTarget = 4,
    /// No certificate, one of another CA, an expired one, or one of another node.
    Certificate = 5,
    /// The sender was removed from the cluster.
    Removed = 6,
    /// Too many connections.
    Busy = 7,
    /// Not on this lane, or not by this sender.
    NotAllowed = 8,
    /// The bytes are no hello.
    Malformed = 9,
    /// The handshake took too long.
    TooSlow = 10,
    /// No TLS, or not TLS 1.3.
    Tls = 11,
}

impl RefusalCode {
    /// All codes; the position is the number.
    pub const ALL: [RefusalCode; 12] = [
        RefusalCode::Unknown,
        RefusalCode::WrongMagic,
        RefusalCode::Protocol,
        RefusalCode::WrongCluster,
        RefusalCode::WrongTarget,
        RefusalCode::Certificate,
        RefusalCode::Removed,
        RefusalCode::Busy,
        RefusalCode::NotAllowed,
        RefusalCode::Malformed,
        RefusalCode::TooSlow,
        RefusalCode::Tls,
    ];

    pub(crate) fn from_number(number: u16) -> RefusalCode {
        Self::ALL.get(usize::from(number)).copied().unwrap_or(RefusalCode::Unknown)
    }

    /// Its name in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            RefusalCode::Unknown => "unknown",
            RefusalCode::WrongMagic => "wrong_magic",
            RefusalCode::Protocol => "protocol",
            RefusalCode::WrongCluster => "wrong_cluster",
            RefusalCode::WrongTarget => "wrong_target",
            RefusalCode::Certificate => "certificate",
            RefusalCode::Removed => "removed",
            RefusalCode::Busy => "busy",
            RefusalCode::NotAllowed => "not_allowed",
            RefusalCode::Malformed => "malformed",
            RefusalCode::TooSlow => "too_slow",
            RefusalCode::Tls => "tls",
        }
    }
}

/// A request as the handler gets it.
#[derive(Debug)]
pub struct Request {
    /// The node that asks, by its certificate; without TLS by its hello. `None` on the join lane for a node without
    /// certificate.
    pub sender: Option<NodeId>,
    /// The lane of the connection.
    pub lane: Lane,
    /// What it asks for, as the caller's number.
    pub kind: u8,
    /// The body.
    pub body: Bytes,
    /// Tells the caller that work goes on.
    pub progress: ProgressHandle,
}

/// An answer. Its parts are sent one after another, without being joined in memory first.
#[derive(Debug, Clone, Default)]
pub struct Response {
    /// The bytes.
    pub parts: Vec<Bytes>,
}

impl From<Bytes> for Response {
    fn from(body: Bytes) -> Self {
        Self { parts: vec![body] }
    }
}

/// An error as answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteError {
    /// The handler's number, below `remote_code::RESERVED`.
    pub code: u16,
    /// For people. Cut at 4,096 bytes.
    pub text: String,
}

/// Answers requests.
pub trait Handler: Send + Sync + 'static {
    /// Whether this node may connect. Called in the handshake, after certificate and hello were checked.
    fn admit(&self, sender: NodeId) -> Result<(), (RefusalCode, String)>;

    /// Answers one request. On the replication lane, a connection's requests are answered one after another; on all
    /// other lanes, side by side.
    fn handle(&self, request: Request) -> BoxFuture<'static, Result<Response, RemoteError>>;

    /// A connection of this node has ended.
    fn closed(&self, _sender: NodeId) {}

    /// Longest body of a kind. [`crate::limits::PEER_BODY_LENGTH_MAX`] is the limit for all.
    fn body_length_max(&self, lane: Lane, kind: u8) -> usize;
}
