//! Splits the body of an upload into lines.

use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use http_body::Body as _;
use scribe_client::code::ErrorCode;

use crate::http::reply::error::ApiError;
use crate::http::request::body::{Pace, next_data};
use crate::limits;
use crate::node::base::budget::Budget;
use crate::node::base::budget::Portion;

/// Bytes discarded at most after an upload was stopped, so that its client gets to read the reason.
const DISCARD_BYTES_MAX: usize = 256 * limits::MIB;

pub(crate) struct LineReader {
    body: Body,
    buffer: BytesMut,
    /// Bytes of the buffer known to have no newline.
    searched: usize,
    budget: Budget,
    principal: Option<u64>,
    pace: Pace,
    /// Memory reserved for a long line.
    permit: Portion,
    /// Number of the last line taken, counted from 1.
    pub(crate) number: u64,
}

impl LineReader {
    pub(crate) fn new(body: Body, budget: Budget, principal: Option<u64>) -> LineReader {
        LineReader {
            body,
            buffer: BytesMut::new(),
            searched: 0,
            budget,
            principal,
            pace: Pace::default(),
            permit: None,
            number: 0,
        }
    }

    /// The next line without its newline, and its memory. The last line needs no newline once the body has `ended`.
    pub(crate) fn take(&mut self, ended: bool) -> Option<(Bytes, Portion)> {
        let found = memchr::memchr(b'\n', &self.buffer[self.searched..]);
        let line = match found {
            Some(place) => {
                let mut line = self.buffer.split_to(self.searched + place + 1);
                line.truncate(line.len() - 1);
                line
            }
            None if ended && !self.buffer.is_empty() => self.buffer.split(),
            None => {
                self.searched = self.buffer.len();
                return None;
            }
        };
        self.searched = 0;
        self.number += 1;
        let permit = self.permit.take();
        if permit.is_some() {
            // The next line must not keep the memory of this long line.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Some((line.freeze(), permit))
    }

    /// Reads more; `false` at the end of the body. Cancel-safe.
    pub(crate) async fn more(&mut self) -> Result<bool, ApiError> {
        if self.buffer.len() > limits::BULK_LINE_LENGTH_MAX {
            return Err(ApiError::new(
                ErrorCode::MalformedLine,
                format!(
                    "line {} is longer than the {} bytes allowed",
                    self.number + 1,
                    limits::BULK_LINE_LENGTH_MAX
                ),
            ));
        }
        if self.permit.is_none() && self.buffer.len() > limits::BULK_LINE_FREE_LENGTH {
            // Reserves the longest possible line at once: two half-read lines could block each other.
            let rest = self.body.size_hint().upper().unwrap_or(u64::MAX);
            let rest = usize::try_from(rest).unwrap_or(usize::MAX);
            let most = limits::BULK_LINE_LENGTH_MAX.min(rest.saturating_add(self.buffer.len()));
            self.permit = self.budget.of(self.principal).reserve(most).await?;
            self.pace = Pace::default();
            self.buffer.reserve(most - self.buffer.len());
        }
        // A long line holds memory that others wait for, and so has less time.
        let idle_ms = match &self.permit {
            Some(_) => limits::HTTP_BODY_STALL_MS,
            None => limits::BULK_IDLE_TIMEOUT_MS,
        };
        let wait = Duration::from_millis(idle_ms);
        let next = self.pace.next_data(&mut self.body, self.budget.of(None), &self.permit);
        match tokio::time::timeout(wait, next).await {
            Ok(Ok(Some(data))) => {
                self.buffer.extend_from_slice(&data);
                Ok(true)
            }
            Ok(Ok(None)) => Ok(false),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(ApiError::new(
                ErrorCode::RequestTimeout,
                format!("no byte of the next line arrived for {idle_ms} ms"),
            )),
        }
    }

    pub(crate) async fn discard(&mut self) {
        self.buffer = BytesMut::new();
        self.permit = None;
        let mut discarded = 0;
        while let Ok(Some(data)) = next_data(&mut self.body).await {
            discarded += data.len();
            if discarded > DISCARD_BYTES_MAX {
                break;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lines_do_not_depend_on_the_pieces_of_the_body() {
        let pieces: Vec<Result<&'static str, std::io::Error>> =
            vec![Ok("a"), Ok("b\n\nc"), Ok("\n"), Ok("\nlast")];
        let mut lines = LineReader::new(
            Body::from_stream(futures::stream::iter(pieces)),
            Budget::new(crate::limits::HTTP_BODIES_BYTES_MAX, "request bodies"),
            None,
        );
        let mut found = Vec::new();
        let mut ended = false;
        loop {
            while let Some((line, _)) = lines.take(ended) {
                found.push((lines.number, line));
            }
            if ended {
                break;
            }
            ended = !lines.more().await.unwrap();
        }
        let expected = [(1, "ab"), (2, ""), (3, "c"), (4, ""), (5, "last")];
        assert_eq!(found, expected.map(|(number, line)| (number, Bytes::from(line))));
    }
}
