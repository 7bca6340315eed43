//! Frames: how one message is laid out in the byte stream between two nodes. docs/format-wire.md has all of it.
//!
//! ```text
//! u32 length of what follows | u8 protocol | u8 kind | u16 flags | u64 request id | body
//! ```
//!
//! `kind` belongs to the caller, except in frames without a request. A length is checked before it takes memory, and
//! a body takes memory only as its bytes arrive: a declared gigabyte costs nothing.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::Instant;

use super::PeerTimeouts;
use super::hello::HELLO_PROTOCOL;

/// The protocol of this version. A change that an older node cannot read raises it.
pub(crate) const PROTOCOL: u8 = 2;
/// The oldest protocol that this version still speaks. 0.1.6 was the first release to offer it.
pub(crate) const PROTOCOL_MIN: u8 = 2;
/// What an operator does about a member that offers only older protocols.
pub(crate) const UPGRADE_STEP: &str = "if a member is older than 0.1.6, upgrade every member to 0.1.6 first, or stop all \
    members and upgrade them together (docs/upgrading.md)";
/// The protocol byte of each frame after the hellos. Protocol 2 has kept the frames of protocol 1.
const FRAME_PROTOCOL: u8 = 1;

pub(crate) const HEADER_LENGTH: usize = 16;
/// Bytes of the header that the length field includes.
const COUNTED_HEADER: usize = HEADER_LENGTH - 4;
/// Bytes that the reader asks of the socket at once, while bodies are small.
const READ_BUFFER: usize = 64 * 1_024;
/// Longest body that is copied out of the read buffer: cheaper than keeping the whole buffer alive.
const COPIED_BODY_MAX: usize = 16 * 1_024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Request = 0,
    Response = 1,
    /// An error as the answer: u16 code and text.
    Error = 2,
    Progress = 3,
    /// Keeps the connection alive; each side sends its own. A ping with a request id wants one back.
    Ping = 4,
    Hello = 5,
    /// First and last frame of a server that refuses: u16 code and text.
    Refusal = 6,
}

impl Role {
    fn from_flags(flags: u16) -> Option<Role> {
        Some(match flags {
            0 => Role::Request,
            1 => Role::Response,
            2 => Role::Error,
            3 => Role::Progress,
            4 => Role::Ping,
            5 => Role::Hello,
            6 => Role::Refusal,
            _ => return None,
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Header {
    pub body_length: usize,
    pub protocol: u8,
    pub kind: u8,
    pub role: Role,
    pub request_id: u64,
}

impl Header {
    pub(crate) fn new(role: Role, kind: u8, request_id: u64, body_length: usize) -> Header {
        Header { body_length, protocol: FRAME_PROTOCOL, kind, role, request_id }
    }

    /// Appends the 16 bytes. Bodies are far shorter than 4 GiB.
    pub(crate) fn put(&self, out: &mut BytesMut) {
        let length = u32::try_from(self.body_length + COUNTED_HEADER).unwrap_or(u32::MAX);
        out.put_u32(length);
        out.put_u8(self.protocol);
        out.put_u8(self.kind);
        out.put_u16(self.role as u16);
        out.put_u64(self.request_id);
    }

    fn parse(mut bytes: &[u8]) -> Result<Header, FrameError> {
        let length = bytes.get_u32() as usize;
        let protocol = bytes.get_u8();
        let kind = bytes.get_u8();
        let flags = bytes.get_u16();
        let request_id = bytes.get_u64();
        let Some(body_length) = length.checked_sub(COUNTED_HEADER) else {
            return Err(FrameError::Malformed("length shorter than the header"));
        };
        let role = Role::from_flags(flags).ok_or(FrameError::Malformed("unknown flags"))?;
        let expected = match role {
            Role::Hello | Role::Refusal => protocol == HELLO_PROTOCOL,
            _ => protocol == FRAME_PROTOCOL,
        };
        if !expected {
            return Err(FrameError::Malformed("another protocol than agreed on"));
        }
        Ok(Header { body_length, protocol, kind, role, request_id })
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("the connection was closed")]
    Closed,
    #[error("the connection was closed in the middle of a frame")]
    Half,
    #[error("not a frame: {0}")]
    Malformed(&'static str),
    #[error("nothing was received for {} ms", .0.as_millis())]
    Stalled(Duration),
    #[error("frame of kind {} has a body of {} bytes, allowed {allowed}", header.kind, header.body_length)]
    TooLong { header: Header, allowed: usize },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// When bytes last moved on a connection, and how many. Plain atomics, so that a small message pays nothing for it.
#[derive(Debug)]
pub(crate) struct Activity {
    started: Instant,
    content_ms: AtomicU64,
    written_ms: AtomicU64,
    /// When the oldest request was written since the last byte came in, plus one; 0 for none.
    unanswered_ms: AtomicU64,
    totals: Arc<Totals>,
}

#[derive(Debug, Default)]
pub(crate) struct Totals {
    pub sent: AtomicU64,
    pub received: AtomicU64,
}

impl Activity {
    pub(crate) fn new(totals: Arc<Totals>) -> Activity {
        Activity {
            started: Instant::now(),
            content_ms: AtomicU64::new(0),
            written_ms: AtomicU64::new(0),
            unanswered_ms: AtomicU64::new(0),
            totals,
        }
    }

    pub(crate) fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.unanswered_ms.store(0, Relaxed);
        self.totals.received.fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn content(&self) {
        self.content_ms.store(self.now_ms(), Relaxed);
    }

    pub(crate) fn wrote(&self, bytes: usize) {
        self.written_ms.store(self.now_ms(), Relaxed);
        self.totals.sent.fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn asked(&self) {
        // Only the first request after the last received byte counts.
        let _ = self.unanswered_ms.compare_exchange(0, self.now_ms() + 1, Relaxed, Relaxed);
    }

    /// When the last bytes came in that were not a ping's.
    pub(crate) fn content_ms(&self) -> u64 {
        self.content_ms.load(Relaxed)
    }

    pub(crate) fn written_ms(&self) -> u64 {
        self.written_ms.load(Relaxed)
    }

    /// For how long requests have been out without a single byte coming back.
    pub(crate) fn silent_for_ms(&self) -> u64 {
        match self.unanswered_ms.load(Relaxed) {
            0 => 0,
            since => (self.now_ms() + 1).saturating_sub(since),
        }
    }
}

pub(crate) struct FrameReader<R> {
    io: R,
    buffer: BytesMut,
    activity: Arc<Activity>,
    /// How long to wait for a frame.
    idle: Duration,
    /// How long a frame that has begun may stand still.
    stall: Duration,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) fn new(io: R, activity: Arc<Activity>, timeouts: &PeerTimeouts) -> Self {
        Self {
            io,
            buffer: BytesMut::new(),
            activity,
            idle: timeouts.ping().saturating_mul(3),
            stall: timeouts.progress(),
        }
    }

    async fn read(
        io: &mut R,
        into: &mut BytesMut,
        most: usize,
        patience: Duration,
        activity: &Activity,
    ) -> Result<usize, FrameError> {
        let mut limited = io.take(most as u64);
        let count = tokio::time::timeout(patience, limited.read_buf(into))
            .await
            .map_err(|_| FrameError::Stalled(patience))??;
        activity.received(count);
        Ok(count)
    }

    /// Reads the next header. Cancel-safe: what has arrived stays in the buffer.
    pub(crate) async fn header(&mut self) -> Result<Header, FrameError> {
        while self.buffer.len() < HEADER_LENGTH {
            let started = !self.buffer.is_empty();
            let patience = if started { self.stall } else { self.idle };
            self.buffer.reserve(READ_BUFFER);
            let (io, activity) = (&mut self.io, &self.activity);
            let count = Self::read(io, &mut self.buffer, READ_BUFFER, patience, activity).await?;
            if count == 0 {
                return Err(if started { FrameError::Half } else { FrameError::Closed });
            }
        }
        let header = Header::parse(&self.buffer)?;
        if header.role != Role::Ping {
            self.activity.content();
        }
        self.buffer.advance(HEADER_LENGTH);
        Ok(header)
    }

    /// Reads the body of the last header, at most `allowed` bytes. Calls `moved` after each read.
    pub(crate) async fn body(
        &mut self,
        header: &Header,
        allowed: usize,
        mut moved: impl FnMut(),
    ) -> Result<Bytes, FrameError> {
        let length = header.body_length;
        if length > allowed {
            return Err(FrameError::TooLong { header: *header, allowed });
        }
        if length <= self.buffer.len() && length <= COPIED_BODY_MAX {
            let body = Bytes::copy_from_slice(&self.buffer[..length]);
            self.buffer.advance(length);
            return Ok(body);
        }
        // Memory follows the bytes received: the capacity at most doubles.
        let here = length.min(self.buffer.len());
        let mut body = BytesMut::with_capacity(length.min(here.max(READ_BUFFER)));
        body.extend_from_slice(&self.buffer[..here]);
        self.buffer.advance(here);
        while body.len() < length {
            let missing = length - body.len();
            if body.capacity() == body.len() {
                body.reserve(missing.min(body.len().max(READ_BUFFER)));
            }
            // Never past this body: what follows belongs to the next frame.
            let (io, activity) = (&mut self.io, &self.activity);
            if Self::read(io, &mut body, missing, self.stall, activity).await? == 0 {
                return Err(FrameError::Half);
            }
            self.activity.content();
            moved();
        }
        Ok(body.freeze())
    }

    pub(crate) async fn skip(&mut self, header: &Header, allowed: usize) -> Result<(), FrameError> {
        let mut left = header.body_length;
        if left > allowed {
            return Err(FrameError::TooLong { header: *header, allowed });
        }
        loop {
            let here = left.min(self.buffer.len());
            self.buffer.advance(here);
            left -= here;
            if left == 0 {
                return Ok(());
            }
            self.buffer.reserve(READ_BUFFER);
            let (io, activity) = (&mut self.io, &self.activity);
            if Self::read(io, &mut self.buffer, READ_BUFFER, self.stall, activity).await? == 0 {
                return Err(FrameError::Half);
            }
            self.activity.content();
        }
    }

    /// Discards bytes until the other side closes: closing earlier could reset the connection before it reads the
    /// last frame.
    pub(crate) async fn linger(&mut self) {
        let mut discarded = [0_u8; 4_096];
        while matches!(self.io.read(&mut discarded).await, Ok(count) if count > 0) {}
    }
}

pub(crate) fn handshake_frame(role: Role, body: &[u8]) -> Bytes {
    let mut out = BytesMut::new();
    let mut header = Header::new(role, 0, 0, body.len());
    header.protocol = HELLO_PROTOCOL;
    header.put(&mut out);
    out.extend_from_slice(body);
    out.freeze()
}

pub(crate) fn put_error(code: u16, text: &str) -> Bytes {
    let end = text.floor_char_boundary(ERROR_TEXT_MAX);
    let mut out = BytesMut::with_capacity(2 + end);
    out.put_u16(code);
    out.put_slice(&text.as_bytes()[..end]);
    out.freeze()
}

pub(crate) fn parse_error(mut body: &[u8]) -> (u16, String) {
    if body.len() < 2 {
        return (0, "no reason given".to_owned());
    }
    let code = body.get_u16();
    // The text goes to logs: another node must not put control characters there.
    let text = String::from_utf8_lossy(body)
        .chars()
        .map(|character| if character.is_control() { ' ' } else { character })
        .collect();
    (code, text)
}

const ERROR_TEXT_MAX: usize = 4_096;
pub(crate) const ERROR_BODY_MAX: usize = 2 + ERROR_TEXT_MAX;
