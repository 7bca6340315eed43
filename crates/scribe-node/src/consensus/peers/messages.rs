//! The Raft messages between nodes, as bytes (docs/format-wire.md).
//!
//! No type of openraft is serialized, because its layouts may change. Control fields are protobuf. The frames of an
//! append follow as they are, so that values are not copied on the way to a socket.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{LogIdOf, VoteOf};
use prost::Message;
use scribe_proof::index::LeafIndex;

pub(crate) use crate::cluster::messages::parts;
use crate::cluster::messages::{MalformedMessage, check_count, malformed};
use crate::consensus::raft::log_store::{entry_of, frame_of, to_raft_id, to_store_id};
use crate::consensus::raft::type_config::TypeConfig;
use crate::limits;
use crate::store::segment::format::SealedSegment;
use crate::store::segment::frame::{self, Frame, FrameKind, LogIndex};

/// Kinds of Raft messages on the wire. The numbers never change.
pub mod kind {
    /// Append entries, or a heartbeat.
    pub(crate) const APPEND: u8 = 0x01;
    /// Ask for a vote.
    pub const VOTE: u8 = 0x02;
    /// Ask whether a vote would be given.
    pub(crate) const PRE_VOTE: u8 = 0x03;
    /// Hand over leadership.
    pub(crate) const TRANSFER: u8 = 0x04;
    /// Offer a snapshot: the list of sealed segments.
    pub(crate) const SNAPSHOT: u8 = 0x05;
    /// Read bytes of a sealed segment.
    pub const SEGMENT: u8 = 0x06;
    /// Ask the leader for the log id that a linearizable read must wait for.
    pub(crate) const READ_INDEX: u8 = 0x07;
    /// Ask the leader how far this node must resync.
    pub(crate) const RESTORE: u8 = 0x08;
    /// Offer a snapshot by the last page of its list.
    pub(crate) const SNAPSHOT_END: u8 = 0x09;
    /// Read an earlier page of that list.
    pub(crate) const SNAPSHOT_PAGE: u8 = 0x0a;
}

/// Segments in one page of a snapshot's list: about 30 kB. The simulated ledgers are short, and must have pages, too.
pub(crate) const SNAPSHOT_PAGE_SEGMENTS: usize = if cfg!(feature = "simulation") { 2 } else { 64 };

#[derive(Clone, PartialEq, Message)]
pub(crate) struct VoteMessage {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub node_id: u64,
    #[prost(bool, tag = "3")]
    pub committed: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct LogIdMessage {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

#[derive(Clone, PartialEq, Message)]
struct VoteRequestMessage {
    #[prost(message, required, tag = "1")]
    vote: VoteMessage,
    #[prost(message, optional, tag = "2")]
    last_log_id: Option<LogIdMessage>,
    #[prost(bool, tag = "3")]
    leadership_transfer: bool,
}

#[derive(Clone, PartialEq, Message)]
struct VoteResponseMessage {
    #[prost(message, required, tag = "1")]
    vote: VoteMessage,
    #[prost(bool, tag = "2")]
    granted: bool,
    #[prost(message, optional, tag = "3")]
    last_log_id: Option<LogIdMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct TransferRequestMessage {
    #[prost(message, required, tag = "1")]
    from: VoteMessage,
    #[prost(uint64, tag = "2")]
    to: u64,
    #[prost(message, optional, tag = "3")]
    last_log_id: Option<LogIdMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct TransferResponseMessage {
    /// 0 accepted, 1 the vote changed, 2 the log is not flushed.
    #[prost(uint32, tag = "1")]
    outcome: u32,
    #[prost(message, optional, tag = "2")]
    expected_vote: Option<VoteMessage>,
    #[prost(message, optional, tag = "3")]
    actual_vote: Option<VoteMessage>,
    #[prost(message, optional, tag = "4")]
    expected_log_id: Option<LogIdMessage>,
    #[prost(message, optional, tag = "5")]
    actual_log_id: Option<LogIdMessage>,
}

/// The head of an append. The parts of its frames follow.
#[derive(Clone, PartialEq, Message)]
struct AppendHead {
    #[prost(message, required, tag = "1")]
    vote: VoteMessage,
    #[prost(message, optional, tag = "2")]
    prev_log_id: Option<LogIdMessage>,
    #[prost(message, optional, tag = "3")]
    commit: Option<LogIdMessage>,
    #[prost(message, repeated, tag = "4")]
    frames: Vec<FrameHead>,
    #[prost(fixed32, optional, tag = "5")]
    prev_chain: Option<u32>,
    #[prost(bool, tag = "6")]
    is_halted: bool,
}

/// The fields of an append that the Raft core does not know.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct AppendExtras {
    /// The chain CRC of the previous frame, if the leader has it at hand.
    pub prev_chain: Option<u32>,
    /// Whether the leader has proof that it is an older copy.
    pub is_halted: bool,
}

#[derive(Clone, PartialEq, Message)]
struct FrameHead {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint32, tag = "3")]
    kind: u32,
    #[prost(uint64, tag = "4")]
    sequencing_term: u64,
    #[prost(uint64, tag = "5")]
    first_leaf: u64,
    #[prost(uint32, tag = "6")]
    count: u32,
    #[prost(uint32, tag = "7")]
    public_length: u32,
    #[prost(uint32, tag = "8")]
    private_length: u32,
}

#[derive(Clone, PartialEq, Message)]
struct AppendResponseMessage {
    /// 0 success, 1 partial, 2 conflict, 3 a higher vote is known.
    #[prost(uint32, tag = "1")]
    outcome: u32,
    #[prost(message, optional, tag = "2")]
    partial: Option<LogIdMessage>,
    #[prost(message, optional, tag = "3")]
    vote: Option<VoteMessage>,
}

/// A follower's response to an append. Unlike openraft's result, it does not repeat the log IDs of the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AppendResponse {
    Success,
    /// The follower has accepted the entries up to this one.
    PartialSuccess(Option<LogIdOf<TypeConfig>>),
    /// The follower does not have the entry that precedes those of the request.
    Conflict,
    HigherVote(VoteOf<TypeConfig>),
}

/// The log IDs before and at the end of an append. They are equal if it has no entries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AppendRange {
    previous: Option<LogIdOf<TypeConfig>>,
    pub last: Option<LogIdOf<TypeConfig>>,
}

impl AppendRange {
    pub(crate) fn of(request: &AppendEntriesRequest<TypeConfig>) -> Self {
        let previous = request.prev_log_id;
        Self { previous, last: request.entries.last().map(|entry| entry.log_id).or(previous) }
    }
}

impl AppendResponse {
    /// The protocol has no field for openraft's hint about a conflict.
    pub(crate) fn from_result(result: AppendResult<TypeConfig>, range: AppendRange) -> Self {
        match result {
            Ok(matching) if matching == range.last => Self::Success,
            Ok(matching) => Self::PartialSuccess(matching),
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }

    /// # Errors
    /// The response reports a conflict before the first log entry, where no two logs can differ.
    pub(crate) fn into_result(
        self,
        range: AppendRange,
    ) -> Result<AppendResult<TypeConfig>, MalformedMessage> {
        Ok(match (self, range.previous) {
            (Self::Success, _) => Ok(range.last),
            (Self::PartialSuccess(matching), _) => Ok(matching),
            (Self::Conflict, Some(log_id)) => Err(AppendError::Conflict { log_id, hint: None }),
            (Self::Conflict, None) => {
                return Err(malformed("a conflict before the first log entry"));
            }
            (Self::HigherVote(vote), _) => Err(AppendError::HigherVote(vote)),
        })
    }
}

/// A request for a vote, as it arrives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Candidacy {
    /// Never overrides the lease. The receiver decides that.
    pub request: VoteRequest<TypeConfig>,
    /// Whether the sender says that the leader has handed over to it.
    pub claims_hand_over: bool,
}

/// A further field of the response to an append, which the Raft core does not know.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AppendAbilities {
    /// The follower takes further appends while it syncs one.
    #[prost(bool, tag = "4")]
    pub pipelines: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SnapshotOffer {
    #[prost(message, required, tag = "1")]
    pub vote: VoteMessage,
    /// The address to fetch the segments from.
    #[prost(string, tag = "2")]
    pub raft_addr: String,
    /// Summaries of the sealed segments, oldest first.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub segments: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SnapshotPageRequest {
    /// The number of the page's first segment.
    #[prost(uint32, tag = "1")]
    pub first: u32,
}

/// Has the field of a [`SnapshotOffer`], and the same decoder.
#[derive(Clone, PartialEq, Message)]
struct SnapshotPage {
    #[prost(bytes = "bytes", repeated, tag = "3")]
    segments: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SnapshotAnswer {
    #[prost(message, required, tag = "1")]
    pub vote: VoteMessage,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SegmentRequest {
    #[prost(uint32, tag = "1")]
    pub number: u32,
    #[prost(uint64, tag = "2")]
    pub offset: u64,
    #[prost(uint64, tag = "3")]
    pub length_max: u64,
    /// This segment came damaged: the asked node should check its copy.
    #[prost(bool, tag = "4")]
    pub doubted: bool,
    /// A damaged copy will do, because each frame is checked.
    #[prost(bool, tag = "5")]
    pub any_copy: bool,
}

/// The log that a node must reach to end its resync.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RestoreAnswer {
    /// The leader's term.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// Its last log index plus one.
    #[prost(uint64, tag = "2")]
    pub end: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReadIndexAnswer {
    #[prost(message, optional, tag = "1")]
    pub log_id: Option<LogIdMessage>,
    /// Set when the asked node does not lead: the leader, or 0 if not known.
    #[prost(uint64, optional, tag = "2")]
    pub other_leader: Option<u64>,
    /// Set when a majority cannot be reached.
    #[prost(bool, tag = "3")]
    pub no_quorum: bool,
}

pub(crate) fn vote_message(vote: &VoteOf<TypeConfig>) -> VoteMessage {
    VoteMessage {
        term: vote.leader_id.term,
        node_id: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

pub(crate) fn to_vote(message: &VoteMessage) -> VoteOf<TypeConfig> {
    if message.committed {
        VoteOf::<TypeConfig>::new_committed(message.term, message.node_id)
    } else {
        VoteOf::<TypeConfig>::new(message.term, message.node_id)
    }
}

pub(crate) fn log_id_message(id: &LogIdOf<TypeConfig>) -> LogIdMessage {
    let id = to_store_id(id);
    LogIdMessage { term: id.term, index: id.index.0 }
}

pub(crate) fn to_log_id(message: LogIdMessage) -> LogIdOf<TypeConfig> {
    to_raft_id(frame::LogId::new(message.term, message.index))
}

fn log_ids(id: &Option<LogIdOf<TypeConfig>>) -> Option<LogIdMessage> {
    id.as_ref().map(log_id_message)
}

pub(crate) fn encode_vote_request(request: &VoteRequest<TypeConfig>) -> Vec<Bytes> {
    parts(&VoteRequestMessage {
        vote: vote_message(&request.vote),
        last_log_id: log_ids(&request.last_log_id),
        leadership_transfer: request.leadership_transfer_from.is_some(),
    })
}

pub(crate) fn decode_vote_request(body: &[u8]) -> Result<Candidacy, MalformedMessage> {
    let message = VoteRequestMessage::decode(body)?;
    let request = VoteRequest::new(to_vote(&message.vote), message.last_log_id.map(to_log_id));
    Ok(Candidacy { request, claims_hand_over: message.leadership_transfer })
}

pub(crate) fn encode_vote_response(response: &VoteResponse<TypeConfig>) -> Vec<Bytes> {
    parts(&VoteResponseMessage {
        vote: vote_message(&response.vote),
        granted: response.vote_granted,
        last_log_id: log_ids(&response.last_log_id),
    })
}

pub(crate) fn decode_vote_response(
    body: &[u8],
) -> Result<VoteResponse<TypeConfig>, MalformedMessage> {
    let message = VoteResponseMessage::decode(body)?;
    Ok(VoteResponse::new(
        to_vote(&message.vote),
        message.last_log_id.map(to_log_id),
        message.granted,
    ))
}

pub(crate) fn encode_transfer_request(request: &TransferLeaderRequest<TypeConfig>) -> Vec<Bytes> {
    parts(&TransferRequestMessage {
        from: vote_message(request.from_leader()),
        to: *request.to_node_id(),
        last_log_id: request.last_log_id().map(log_id_message),
    })
}

pub(crate) fn decode_transfer_request(
    body: &[u8],
) -> Result<TransferLeaderRequest<TypeConfig>, MalformedMessage> {
    let message = TransferRequestMessage::decode(body)?;
    Ok(TransferLeaderRequest::new(
        to_vote(&message.from),
        message.to,
        message.last_log_id.map(to_log_id),
    ))
}

pub(crate) fn encode_transfer_response(
    response: &TransferLeaderResponse<TypeConfig>,
) -> Vec<Bytes> {
    let mut message = TransferResponseMessage::default();
    match response {
        Ok(()) => {}
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            message.outcome = 1;
            message.expected_vote = Some(vote_message(expected));
            message.actual_vote = Some(vote_message(actual));
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            message.outcome = 2;
            message.expected_log_id = log_ids(expected);
            message.actual_log_id = log_ids(actual);
        }
    }
    parts(&message)
}

pub(crate) fn decode_transfer_response(
    body: &[u8],
) -> Result<TransferLeaderResponse<TypeConfig>, MalformedMessage> {
    let message = TransferResponseMessage::decode(body)?;
    match (message.outcome, message.expected_vote, message.actual_vote) {
        (0, _, _) => Ok(Ok(())),
        (1, Some(expected), Some(actual)) => Ok(Err(TransferLeaderError::VoteChanged {
            expected: to_vote(&expected),
            actual: to_vote(&actual),
        })),
        (2, _, _) => Ok(Err(TransferLeaderError::LogNotFlushed {
            expected: message.expected_log_id.map(to_log_id),
            actual: message.actual_log_id.map(to_log_id),
        })),
        (other, _, _) => Err(malformed(format!("transfer outcome {other}"))),
    }
}

/// Encodes `u32 head length ‖ head ‖ for each frame its public and private part`. The parts share the frames' memory.
pub(crate) fn encode_append(
    request: &AppendEntriesRequest<TypeConfig>,
    extras: AppendExtras,
) -> Vec<Bytes> {
    let frames: Vec<Frame> = request.entries.iter().map(frame_of).collect();
    let head = AppendHead {
        vote: vote_message(&request.vote),
        prev_log_id: log_ids(&request.prev_log_id),
        commit: log_ids(&request.leader_commit),
        frames: frames
            .iter()
            .map(|frame| FrameHead {
                term: frame.log_id.term,
                index: frame.log_id.index.0,
                kind: u32::from(frame.kind as u8),
                sequencing_term: frame.sequencing_term,
                first_leaf: frame.first_leaf.get(),
                count: frame.count,
                public_length: frame.public.len() as u32,
                private_length: frame.private.len() as u32,
            })
            .collect(),
        prev_chain: extras.prev_chain,
        is_halted: extras.is_halted,
    };
    let length = head.encoded_len();
    let mut first = BytesMut::with_capacity(4 + length);
    first.put_u32(length as u32);
    first.extend_from_slice(&head.encode_to_vec());
    let mut parts = Vec::with_capacity(1 + 2 * frames.len());
    parts.push(first.freeze());
    for frame in frames {
        parts.extend([frame.public, frame.private].into_iter().filter(|part| !part.is_empty()));
    }
    parts
}

/// Decodes an append. The frames share the body's memory.
pub(crate) fn decode_append(
    mut body: Bytes,
) -> Result<(AppendEntriesRequest<TypeConfig>, AppendExtras), MalformedMessage> {
    if body.len() < 4 {
        return Err(malformed("an append has no head"));
    }
    let length = body.get_u32() as usize;
    if length > body.len() || length > limits::PEER_CONTROL_LENGTH_MAX {
        return Err(malformed(format!(
            "the head of an append is {length} bytes, {} follow, allowed {}",
            body.len(),
            limits::PEER_CONTROL_LENGTH_MAX
        )));
    }
    let head = body.split_to(length);
    check_count(&head, 4, limits::APPEND_FRAMES_MAX)?;
    let head = AppendHead::decode(head)?;
    let mut entries = Vec::with_capacity(head.frames.len());
    for frame in head.frames {
        let (public, private) = (frame.public_length as usize, frame.private_length as usize);
        if public > limits::FRAME_PART_LENGTH_MAX || private > limits::FRAME_PART_LENGTH_MAX {
            return Err(malformed(format!(
                "a frame part is {} bytes, allowed {}",
                public.max(private),
                limits::FRAME_PART_LENGTH_MAX
            )));
        }
        if public + private > body.len() {
            return Err(malformed(format!(
                "frame {} needs {} bytes, {} follow",
                frame.index,
                public + private,
                body.len()
            )));
        }
        let kind = u8::try_from(frame.kind)
            .ok()
            .and_then(FrameKind::from_u8)
            .ok_or_else(|| malformed(format!("frame kind {}", frame.kind)))?;
        let frame = Frame {
            log_id: frame::LogId { term: frame.term, index: LogIndex(frame.index) },
            kind,
            sequencing_term: frame.sequencing_term,
            first_leaf: LeafIndex::new(frame.first_leaf),
            count: frame.count,
            public: body.split_to(public),
            private: body.split_to(private),
        };
        frame.check().map_err(|error| malformed(error.to_string()))?;
        entries.push(entry_of(&frame).map_err(|error| malformed(error.to_string()))?);
    }
    if !body.is_empty() {
        return Err(malformed(format!("{} bytes follow the last frame of an append", body.len())));
    }
    let request = AppendEntriesRequest {
        vote: to_vote(&head.vote),
        prev_log_id: head.prev_log_id.map(to_log_id),
        entries,
        leader_commit: head.commit.map(to_log_id),
    };
    Ok((request, AppendExtras { prev_chain: head.prev_chain, is_halted: head.is_halted }))
}

pub(crate) fn encode_append_response(response: &AppendResponse) -> Vec<Bytes> {
    let mut message = AppendResponseMessage::default();
    match response {
        AppendResponse::Success => {}
        AppendResponse::PartialSuccess(id) => {
            message.outcome = 1;
            message.partial = log_ids(id);
        }
        AppendResponse::Conflict => message.outcome = 2,
        AppendResponse::HigherVote(vote) => {
            message.outcome = 3;
            message.vote = Some(vote_message(vote));
        }
    }
    parts(&message)
}

pub(crate) fn decode_append_response(body: &[u8]) -> Result<AppendResponse, MalformedMessage> {
    let message = AppendResponseMessage::decode(body)?;
    Ok(match (message.outcome, message.vote) {
        (0, _) => AppendResponse::Success,
        (1, _) => AppendResponse::PartialSuccess(message.partial.map(to_log_id)),
        (2, _) => AppendResponse::Conflict,
        (3, Some(vote)) => AppendResponse::HigherVote(to_vote(&vote)),
        (other, _) => return Err(malformed(format!("append outcome {other}"))),
    })
}

pub(crate) fn encode_snapshot_offer(
    vote: &VoteOf<TypeConfig>,
    raft_addr: &str,
    segments: &[SealedSegment],
) -> Vec<Bytes> {
    parts(&SnapshotOffer {
        vote: vote_message(vote),
        raft_addr: raft_addr.to_owned(),
        segments: segments.iter().map(SealedSegment::encode_summary).collect(),
    })
}

pub(crate) fn encode_snapshot_page(segments: &[SealedSegment]) -> Vec<Bytes> {
    parts(&SnapshotPage { segments: segments.iter().map(SealedSegment::encode_summary).collect() })
}

pub(crate) fn decode_snapshot_page(body: Bytes) -> Result<Vec<SealedSegment>, MalformedMessage> {
    decode_snapshot_offer(body).map(|(_, _, segments)| segments)
}

pub(crate) fn decode_snapshot_offer(
    body: Bytes,
) -> Result<(VoteOf<TypeConfig>, String, Vec<SealedSegment>), MalformedMessage> {
    check_count(&body, 3, limits::SNAPSHOT_SEGMENTS_MAX)?;
    let offer = SnapshotOffer::decode(body)?;
    let segments = offer
        .segments
        .iter()
        .map(|summary| {
            SealedSegment::parse_summary(summary).map_err(|error| malformed(error.to_string()))
        })
        .collect::<Result<_, _>>()?;
    Ok((to_vote(&offer.vote), offer.raft_addr, segments))
}

pub(crate) fn encode_snapshot_answer(vote: &VoteOf<TypeConfig>) -> Vec<Bytes> {
    parts(&SnapshotAnswer { vote: vote_message(vote) })
}

pub(crate) fn decode_snapshot_answer(
    body: &[u8],
) -> Result<SnapshotResponse<TypeConfig>, MalformedMessage> {
    let answer = SnapshotAnswer::decode(body)?;
    Ok(SnapshotResponse::new(to_vote(&answer.vote)))
}
