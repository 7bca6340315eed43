//! The body of a reply, and its share of the memory for answers.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::BoxError;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};

use crate::http::patience::BusyGuard;
use crate::node::base::budget::{Permits, Portion};

/// The body of a reply: bytes or a stream.
///
/// Bytes need no allocation of their own; the routes of keys and tiles always answer with them.
#[derive(Debug)]
pub(crate) struct ReplyBody {
    content: Content,
    /// Moves to the bytes when they are sent.
    share: Portion,
}

#[derive(Debug)]
enum Content {
    Full(Bytes),
    Streamed(axum::body::Body, Option<BusyGuard>),
}

/// Marks a reply that refuses a request without reading its whole body.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestUnread;

impl ReplyBody {
    fn new(content: Content) -> ReplyBody {
        ReplyBody { content, share: None }
    }

    /// No bytes.
    pub(crate) fn empty() -> ReplyBody {
        ReplyBody::full(Bytes::new())
    }

    /// These bytes.
    pub(crate) fn full(bytes: impl Into<Bytes>) -> ReplyBody {
        ReplyBody::new(Content::Full(bytes.into()))
    }

    /// A stream from the router.
    pub(crate) fn streamed(body: axum::body::Body) -> ReplyBody {
        ReplyBody::new(Content::Streamed(body, None))
    }

    pub(crate) fn is_streamed(&self) -> bool {
        matches!(self.content, Content::Streamed(..))
    }

    /// Length if known, otherwise 0.
    pub(crate) fn length(&self) -> usize {
        usize::try_from(self.size_hint().exact().unwrap_or_default()).unwrap_or(usize::MAX)
    }

    /// Holds a share of the memory for answers until the client has read the bytes.
    pub(crate) fn hold(&mut self, share: Portion) {
        self.share = share;
    }

    /// Keeps the connection busy until the stream ends.
    pub(crate) fn keep_busy(&mut self, guard: BusyGuard) {
        if let Content::Streamed(_, held) = &mut self.content {
            *held = Some(guard);
        }
    }
}

impl Body for ReplyBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let ReplyBody { content, share } = &mut *self;
        match content {
            Content::Full(bytes) if bytes.is_empty() => Poll::Ready(None),
            Content::Full(bytes) => {
                let bytes = hold(std::mem::take(bytes), share.take());
                Poll::Ready(Some(Ok(Frame::data(bytes))))
            }
            Content::Streamed(body, _) => Pin::new(body).poll_frame(cx).map(|frame| {
                let frame = frame?.map_err(BoxError::from);
                Some(frame.map(|frame| frame.map_data(|bytes| hold(bytes, share.take()))))
            }),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            Content::Full(bytes) => bytes.is_empty(),
            Content::Streamed(body, _) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Full(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Content::Streamed(body, _) => body.size_hint(),
        }
    }
}

/// Bytes of an answer; their share returns to the budget with the last of them.
struct Held {
    bytes: Bytes,
    _share: Permits,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Ties a share of the memory for answers to the bytes.
pub(crate) fn hold(bytes: Bytes, share: Portion) -> Bytes {
    match share {
        None => bytes,
        Some(_share) => Bytes::from_owner(Held { bytes, _share }),
    }
}
