//! Messages between nodes that are not Raft's (docs/format-wire.md). Fields may be added, and never change their
//! meaning. Lists are counted before they are decoded: an element may take two bytes on the wire and a hundred in
//! memory.

use bytes::Bytes;
use prost::Message;

use crate::limits;

/// Keys of the ledger in one message: the first one, and those beside it.
const LEDGER_KEYS_MAX: usize = 1 + limits::LEDGER_KEYS_MAX;

/// Kinds of these messages on the wire. The numbers never change.
pub mod kind {
    /// Writes for the leader.
    pub const FORWARD: u8 = 0x20;
    /// A tree head to recompute and cosign.
    pub(crate) const COSIGN: u8 = 0x21;
    /// Asks the leader for a checkpoint that covers a tree size.
    pub(crate) const PUBLISH: u8 = 0x22;
    /// A new checkpoint, from the leader.
    pub const CHECKPOINT: u8 = 0x23;
    /// Asks a node for its status.
    pub const STATUS: u8 = 0x24;
    /// A change of membership or leadership, for the leader.
    pub(crate) const ADMIN: u8 = 0x25;
    /// Signing keys of the ledger: to keep, or asked for.
    pub(crate) const LEDGER_KEYS: u8 = 0x26;
    /// Asks the leader how far the archive is.
    pub(crate) const ARCHIVE: u8 = 0x27;
    /// Asks a node which voters it cannot reach.
    pub(crate) const LINKS: u8 = 0x28;
    /// Asks a node to prove that its disk finishes a write.
    pub(crate) const DISK: u8 = 0x29;
    /// Asks a voter to scan a page of a query, and to sign what it finds.
    pub(crate) const RESULT: u8 = 0x2a;
    /// A new node asks to join.
    pub const JOIN: u8 = 0x30;
}

/// Error codes of answers to requests that were not begun. The numbers never change.
pub mod code {
    /// The message cannot be understood.
    pub const MALFORMED: u16 = 1;
    /// Not possible now.
    pub(crate) const UNAVAILABLE: u16 = 2;
    /// Not allowed. The text says why.
    pub const REFUSED: u16 = 3;

    /// Whether an error with this code says that nothing was done.
    pub(crate) fn nothing_was_done(code: u16) -> bool {
        matches!(code, MALFORMED | UNAVAILABLE | REFUSED)
    }
}

/// One page of a signed result.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ResultRequest {
    /// The file's first line, without its end.
    #[prost(string, tag = "1")]
    pub(crate) first_line: String,
    /// The tree whose erase entries count.
    #[prost(uint64, tag = "2")]
    pub(crate) size: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) start: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) end: u64,
}

/// What a voter has found. Its range is shorter than the asked one if its budget has ended first.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ResultAnswer {
    #[prost(string, tag = "1")]
    pub(crate) note: String,
    /// The line of its signature.
    #[prost(string, tag = "2")]
    pub(crate) signature: String,
    /// In place of both: an erase entry after the tree may concern the page.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) erased_by: Option<u64>,
}

/// A tree head to recompute and cosign, or a state to compute.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct CosignRequest {
    /// Tree size.
    #[prost(uint64, tag = "1")]
    pub size: u64,
    /// Asks for the hash of the state of these leaves, and for no signature.
    #[prost(bool, tag = "2")]
    pub state: bool,
    /// With `state`: the leaf index that declared the field index. 0 for the state of the keys.
    #[prost(uint64, tag = "3")]
    pub subject: u64,
}

/// What a voter found at that size.
#[derive(Clone, PartialEq, Message)]
pub struct CosignAnswer {
    /// Root hash by its own tree, 32 bytes; or SHA-256 of the state entry's body.
    #[prost(bytes = "bytes", tag = "1")]
    pub root: Bytes,
    /// A note signature line over the checkpoint of that size and root.
    #[prost(string, tag = "2")]
    pub signature: String,
}

/// Asks the leader for a checkpoint of at least `size` leaves.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct PublishRequest {
    /// Tree size.
    #[prost(uint64, tag = "1")]
    pub size: u64,
    /// The checkpoint must end with a state entry that covers so many leaves.
    #[prost(bool, tag = "2")]
    pub state: bool,
    /// As [`CosignRequest::subject`].
    #[prost(uint64, tag = "3")]
    pub subject: u64,
}

/// A published checkpoint; empty if there is none.
#[derive(Clone, PartialEq, Message)]
pub struct CheckpointMessage {
    /// The signed note.
    #[prost(string, tag = "1")]
    pub note: String,
}

/// Asked of the leader: wait until the archive holds this many leaves, 0 for no wait. Answered: how many it holds.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct ArchiveMessage {
    /// Tree size.
    #[prost(uint64, tag = "1")]
    pub size: u64,
    /// In the leader's answer: another copy of the ledger writes to the archive, so no segment may be evicted.
    #[prost(bool, tag = "2")]
    pub taken: bool,
    /// In the leader's answer: the archive lacks objects, so no segment may be evicted.
    #[prost(bool, tag = "3")]
    pub gap: bool,
    /// The first 8 bytes of the SHA-256 of the sender's setting `archive`; 0 without one.
    #[prost(fixed64, optional, tag = "4")]
    pub place: Option<u64>,
    /// The sender's setting `archive_first`.
    #[prost(bool, tag = "5")]
    pub first: bool,
    /// In the leader's answer: it does not reach the store, so the others should try.
    #[prost(bool, tag = "6")]
    pub unreached: bool,
}

/// A node's status, as the node sees it.
#[derive(Clone, PartialEq, Message)]
pub struct StatusAnswer {
    /// Raft role.
    #[prost(string, tag = "1")]
    pub state: String,
    /// Current term.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// Last log index in its log.
    #[prost(uint64, optional, tag = "3")]
    pub last_log_index: Option<u64>,
    /// Last log index applied.
    #[prost(uint64, optional, tag = "4")]
    pub last_applied: Option<u64>,
    /// Leaves applied.
    #[prost(uint64, tag = "5")]
    pub tree_size: u64,
    /// Root hash at that size, 32 bytes.
    #[prost(bytes = "bytes", tag = "6")]
    pub root: Bytes,
    /// Why it is not ready, if so.
    #[prost(string, optional, tag = "7")]
    pub not_ready: Option<String>,
    /// Version of the program.
    #[prost(string, tag = "8")]
    pub version: String,
    /// Bytes of segments fetched so far while catching up.
    #[prost(uint64, tag = "9")]
    pub catch_up_done: u64,
    /// Bytes of segments to fetch in all.
    #[prost(uint64, tag = "10")]
    pub catch_up_total: u64,
    /// Whether it is stopping: it would hand leadership on at once.
    #[prost(bool, tag = "11")]
    pub leaving: bool,
    /// Bytes of damaged segments repaired so far.
    #[prost(uint64, tag = "12")]
    pub mending_done: u64,
    /// Bytes of segments that are damaged now.
    #[prost(uint64, tag = "13")]
    pub mending_total: u64,
    /// Whether it is a learner that asks to become a voter.
    #[prost(bool, tag = "14")]
    pub wants_vote: bool,
    /// Its wall clock, in milliseconds since 1970.
    #[prost(uint64, optional, tag = "15")]
    pub clock_ms: Option<u64>,
    /// The highest format level that it knows. Tag 16 is retired.
    #[prost(uint32, tag = "17")]
    pub level_max: u32,
    /// Its setting `archive`, as in [`ArchiveMessage::place`].
    #[prost(fixed64, optional, tag = "18")]
    pub archive_place: Option<u64>,
    /// Its setting `archive_first`.
    #[prost(bool, tag = "19")]
    pub archive_first: bool,
    /// The erasures among so many leaves are carried out on this node.
    #[prost(uint64, tag = "20")]
    pub erased: u64,
    /// What keeps the node from the next ones.
    #[prost(string, optional, tag = "21")]
    pub erase_problem: Option<String>,
    /// As `erased`, for the archive. Only the leader knows it.
    #[prost(uint64, tag = "22")]
    pub archive_erased: u64,
    /// As `erase_problem`, for the archive.
    #[prost(string, optional, tag = "23")]
    pub archive_erase_problem: Option<String>,
    /// The ids of the keys in its `archive_key_file`.
    #[prost(fixed32, repeated, tag = "24")]
    pub archive_keys: Vec<u32>,
    /// Whether its disk has less free space than the reserve.
    #[prost(bool, tag = "25")]
    pub disk_full: bool,
    /// What makes it a worse leader: a bit for each fault.
    #[prost(uint32, optional, tag = "26")]
    pub faults: Option<u32>,
    /// Bytes of the log that it has applied.
    #[prost(uint64, optional, tag = "27")]
    pub applied_bytes: Option<u64>,
    /// From the leader: why retention has stopped; empty if it has not.
    #[prost(string, optional, tag = "28")]
    pub retention_problem: Option<String>,
    /// Why it cannot take writes, if so.
    #[prost(string, optional, tag = "29")]
    pub cannot_commit: Option<String>,
    /// Why it cannot sign, if so.
    #[prost(string, optional, tag = "30")]
    pub cannot_sign: Option<String>,
    /// Whether it has reached the archive's store for some seconds, while the leader does not.
    #[prost(bool, tag = "31")]
    pub reaches_archive: bool,
    /// Whether it can serve reads and watches.
    #[prost(bool, optional, tag = "32")]
    pub can_serve: Option<bool>,
    /// Whether its archive goes on. `None` without an archive.
    #[prost(bool, optional, tag = "33")]
    pub can_archive: Option<bool>,
}

/// The voters that a node has just failed to reach.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LinksAnswer {
    #[prost(fixed64, repeated, tag = "1")]
    pub(crate) unreachable: Vec<u64>,
}

/// The encoding of an [`Admin`](super::admin::Admin), which the rest of the node uses.
#[derive(Clone, PartialEq, Message)]
pub(super) struct AdminRequest {
    /// The number of the change.
    #[prost(uint32, tag = "1")]
    pub(super) action: u32,
    /// The node to change.
    #[prost(uint64, tag = "2")]
    pub(super) node_id: u64,
    /// With replace: the node that takes its place.
    #[prost(uint64, tag = "3")]
    pub(super) by: u64,
    /// A new Raft address.
    #[prost(string, tag = "4")]
    pub(super) raft_addr: String,
    /// A new HTTP address.
    #[prost(string, tag = "5")]
    pub(super) http_addr: String,
    /// With promote: the learner asks by itself, not an operator. With a signer list: no operator has sent it.
    #[prost(bool, tag = "6")]
    pub(super) by_itself: bool,
    /// With raise: the new format level. With admit: the highest one that the new node knows.
    #[prost(uint32, tag = "7")]
    pub(super) level: u32,
    /// With raise: the feature that needs the level.
    #[prost(string, tag = "8")]
    pub(super) feature: String,
    /// With declare or a signer list: the body of the entry.
    #[prost(bytes = "bytes", tag = "9")]
    pub(super) declaration: Bytes,
    /// With a time mark: the time that must become final, in milliseconds since 1970.
    #[prost(uint64, tag = "10")]
    pub(super) time_ms: u64,
}

/// The outcome of a change.
#[derive(Clone, PartialEq, Message)]
pub struct AdminAnswer {
    /// One of [`admin`].
    #[prost(uint32, tag = "1")]
    pub outcome: u32,
    /// Why the change was not made.
    #[prost(string, tag = "2")]
    pub text: String,
    /// A next step for the operator.
    #[prost(string, optional, tag = "3")]
    pub hint: Option<String>,
    /// With admit: the id given.
    #[prost(uint64, tag = "4")]
    pub node_id: u64,
    /// With unavailable: the change was begun, and may have been made.
    #[prost(bool, tag = "5")]
    pub begun: bool,
    /// With a rotation that is done: the new verifier key.
    #[prost(string, tag = "6")]
    pub verifier_key: String,
    /// With a rotation that is done: leaf index of the entry. With a declaration: the tree size after it.
    #[prost(uint64, tag = "7")]
    pub index: u64,
}

/// Signing keys of the ledger, to keep or asked for. `Debug` hides them. Sent without TLS only if a setting says so.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub struct LedgerKeysMessage {
    /// Keys to keep, each as in its file.
    #[prost(string, repeated, tag = "1")]
    pub keys: Vec<String>,
    /// Verifier keys whose signing keys are asked for.
    #[prost(string, repeated, tag = "2")]
    pub wanted: Vec<String>,
}

impl std::fmt::Debug for LedgerKeysMessage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LedgerKeysMessage")
            .field("keys", &format_args!("({} secrets)", self.keys.len()))
            .field("wanted", &self.wanted)
            .finish()
    }
}

/// A new node asks to join. `Debug` hides the secret.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub struct JoinRequest {
    /// Secret of the token.
    #[prost(bytes = "bytes", tag = "1")]
    pub secret: Bytes,
    /// Its Raft address.
    #[prost(string, tag = "2")]
    pub raft_addr: String,
    /// Its HTTP address.
    #[prost(string, tag = "3")]
    pub http_addr: String,
    /// Certificate request for its key, PEM.
    #[prost(string, tag = "4")]
    pub certificate_request: String,
    /// The highest format level that it knows.
    #[prost(uint32, tag = "5")]
    pub level_max: u32,
}

/// What a new node gets when it joins. `Debug` hides the keys. Sent without TLS only if a setting says so.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub struct JoinAnswer {
    /// The ledger's cluster id, 16 bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub cluster_id: Bytes,
    /// The new node's id.
    #[prost(uint64, tag = "2")]
    pub node_id: u64,
    /// Its certificate, PEM.
    #[prost(string, tag = "3")]
    pub certificate: String,
    /// Certificate of the cluster CA, PEM.
    #[prost(string, tag = "4")]
    pub ca_certificate: String,
    /// Private key of the cluster CA, PEM.
    #[prost(string, tag = "5")]
    pub ca_key: String,
    /// The ledger's newest signing key, as in its file.
    #[prost(string, tag = "6")]
    pub ledger_key: String,
    /// Further keys that sign for the ledger, each as in its file.
    #[prost(string, repeated, tag = "7")]
    pub more_ledger_keys: Vec<String>,
    /// The member's `last-signed`: the new node signs nothing that contradicts it.
    #[prost(string, tag = "8")]
    pub recorded: String,
}

impl std::fmt::Debug for JoinRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinRequest")
            .field("secret", &"(secret)")
            .field("raft_addr", &self.raft_addr)
            .field("http_addr", &self.http_addr)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for JoinAnswer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinAnswer")
            .field("node_id", &self.node_id)
            .field("ca_key", &"(secret)")
            .field("ledger_key", &"(secret)")
            .finish_non_exhaustive()
    }
}

impl LedgerKeysMessage {
    /// Decodes the message.
    ///
    /// # Errors
    /// More keys than a key directory holds, or a malformed message.
    pub fn read(body: Bytes) -> Result<Self, MalformedMessage> {
        check_count(&body, 1, LEDGER_KEYS_MAX)?;
        check_count(&body, 2, LEDGER_KEYS_MAX)?;
        Ok(Self::decode(body)?)
    }
}

impl JoinAnswer {
    /// Decodes the answer.
    ///
    /// # Errors
    /// More keys than a key directory holds, or a malformed message.
    pub fn read(body: Bytes) -> Result<Self, MalformedMessage> {
        check_count(&body, 7, LEDGER_KEYS_MAX)?;
        Ok(Self::decode(body)?)
    }
}

/// Encodes a message as the parts of a body.
pub fn parts(message: &impl Message) -> Vec<Bytes> {
    vec![message.encode_to_vec().into()]
}

/// The outcomes of a change. The numbers never change.
pub mod admin {
    /// Outcome: done.
    pub(crate) const DONE: u32 = 0;
    /// Outcome: the change breaks a rule.
    pub const REFUSED: u32 = 1;
    /// Outcome: not possible now, or not on this node.
    pub(crate) const UNAVAILABLE: u32 = 2;
}

impl AdminAnswer {
    /// The change breaks the rule in `text`.
    pub fn refused(text: String) -> Self {
        Self { outcome: admin::REFUSED, text, ..Self::default() }
    }

    /// Adds a next step for the operator.
    pub fn with_hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    /// The change is not possible now, because of `text`.
    pub fn unavailable(text: String) -> Self {
        Self { outcome: admin::UNAVAILABLE, text, ..Self::default() }
    }
}

/// A message from a peer that cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a message from a peer is malformed: {0}")]
pub struct MalformedMessage(pub String);

impl From<prost::DecodeError> for MalformedMessage {
    fn from(error: prost::DecodeError) -> Self {
        Self(error.to_string())
    }
}

pub(crate) fn malformed(what: impl Into<String>) -> MalformedMessage {
    MalformedMessage(what.into())
}

/// Refuses a message with more than `max` elements in field `tag`, before they take memory.
pub(crate) fn check_count(body: &[u8], tag: u32, max: usize) -> Result<(), MalformedMessage> {
    let mut rest = body;
    let mut found = 0;
    while !rest.is_empty() {
        let (field, wire_type) = prost::encoding::decode_key(&mut rest)?;
        prost::encoding::skip_field(
            wire_type,
            field,
            &mut rest,
            prost::encoding::DecodeContext::default(),
        )?;
        found += usize::from(field == tag);
        if found > max {
            return Err(malformed(format!(
                "a message has more than {max} elements in field {tag}"
            )));
        }
    }
    Ok(())
}
