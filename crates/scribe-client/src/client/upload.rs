//! Bulk uploads. While the node appends one part, the client writes the next and reads the results of the one before.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream, Fuse};
use futures::{Stream, StreamExt as _};
use reqwest::Method;
use tokio_util::task::AbortOnDropHandle;

use super::ndjson::Lines;
use super::{Call, Client, Wait};
use crate::code::ErrorCode;
use crate::error::{Error, TransportError};
use crate::retry::Safety;
use crate::transport::with_causes;
use crate::wire::{BulkDone, BulkLine, BulkReply, BulkResult, MEDIA_NDJSON};

/// An upload's parts are shorter than this, in bytes: nginx's default limit for a request body.
const PART_LENGTH_MAX: usize = 1_024 * 1_024;
/// A node appends the lines of a part in groups of this many, and waits for each group as the request asks.
const GROUP_LINES: u64 = 1_024;
/// How long the end of a response may take after its last line.
const END_WAIT: Duration = Duration::from_millis(10);
/// Bytes of results that are received before the caller reads them.
const RESULTS_AHEAD_MAX: usize = 4 * PART_LENGTH_MAX;

impl Client {
    /// Uploads many operations, in parts that are answered one after the other. A part holds the lines that are ready,
    /// so results arrive while lines are still made. Lines are read only while results are read, up to two
    /// parts ahead. A part is sent when the node has answered the one before; after a refusal, only when the caller has
    /// read those results.
    ///
    /// Yields one [`BulkReply::Result`] per line, then [`BulkReply::Done`], or ends with an error. After
    /// [`Error::OutcomeUnknown`], repeat lines without a result only under idempotency keys.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`]; other errors are in the stream.
    pub async fn bulk<S>(
        &self,
        lines: S,
        wait: Wait,
    ) -> Result<BoxStream<'static, Result<BulkReply, Error>>, Error>
    where
        S: Stream<Item = BulkLine<'static>> + Send + 'static,
    {
        let mut call = Call::new(Method::POST, "/v1/entries");
        wait.ask(&mut call);
        call.header("content-type", MEDIA_NDJSON)?;
        // Asks for status 200 also if the node refuses each line.
        call.header("accept", MEDIA_NDJSON)?;
        let upload = Upload {
            sender: Arc::new(Sender { client: self.clone(), call, wait }),
            lines: Box::pin(lines.fuse()),
            next: Body::default(),
            sent: None,
            part: None,
            taken: 0,
            total: BulkDone { done: true, lines: 0, failed: 0 },
            ended: false,
        };
        Ok(stream::unfold(upload, |mut upload| async move {
            if upload.ended {
                return None;
            }
            let reply = upload.next().await;
            if let Ok(BulkReply::Result(BulkResult { outcome: Ok(appended), .. })) = &reply {
                upload.sender.client.acknowledge(appended.index);
            }
            upload.ended = !matches!(reply, Ok(BulkReply::Result(_)));
            Some((reply, upload))
        })
        .boxed())
    }
}

fn unknown(last: Error) -> Error {
    Error::OutcomeUnknown { idempotency_key: None, last: Box::new(last) }
}

struct Upload<S> {
    sender: Arc<Sender>,
    lines: Pin<Box<Fuse<S>>>,
    next: Body,
    /// The part that the node has.
    sent: Option<AbortOnDropHandle<Result<Part, Error>>>,
    /// The part whose results the caller reads.
    part: Option<Part>,
    /// Lines in all parts up to that one.
    taken: u64,
    total: BulkDone,
    ended: bool,
}

/// The lines of the next part.
#[derive(Default)]
struct Body {
    text: Vec<u8>,
    lines: u64,
    /// A line that did not fit.
    beyond: Option<Vec<u8>>,
    /// Why the line after these cannot be written.
    failed: Option<serde_json::Error>,
}

impl Body {
    fn is_full(&self) -> bool {
        self.beyond.is_some() || self.failed.is_some()
    }

    fn push(&mut self, line: &BulkLine<'_>) {
        let start = self.text.len();
        if let Err(error) = serde_json::to_writer(&mut self.text, line) {
            self.text.truncate(start);
            self.failed = Some(error);
            return;
        }
        self.text.push(b'\n');
        match self.lines > 0 && self.text.len() >= PART_LENGTH_MAX {
            true => self.beyond = Some(self.text.split_off(start)),
            false => self.lines += 1,
        }
    }

    /// Takes the part, and begins the next one.
    fn take(&mut self) -> (Bytes, u64) {
        let mut text = Vec::with_capacity(self.text.len().min(PART_LENGTH_MAX) * 9 / 8);
        let lines = u64::from(self.beyond.is_some());
        text.extend_from_slice(&self.beyond.take().unwrap_or_default());
        (std::mem::replace(&mut self.text, text).into(), std::mem::replace(&mut self.lines, lines))
    }
}

struct Sender {
    client: Client,
    call: Call,
    wait: Wait,
}

struct Part {
    response: reqwest::Response,
    /// How long the node may be silent.
    timeout: Duration,
    replies: Lines,
    /// Why no replies follow these.
    broken: Option<Error>,
    lines: u64,
    /// The node refused a line with a code that ends the upload.
    stopped: bool,
}

impl<S: Stream<Item = BulkLine<'static>> + Send> Upload<S> {
    async fn next(&mut self) -> Result<BulkReply, Error> {
        loop {
            let Some(part) = &mut self.part else {
                let Some(part) = self.next_part().await? else {
                    return Ok(BulkReply::Done(self.total));
                };
                self.taken += part.lines;
                self.part = Some(part);
                continue;
            };
            match part.read().await? {
                BulkReply::Result(mut result) => {
                    result.line += self.taken - part.lines;
                    if let Err(problem) = &result.outcome {
                        part.stopped |= problem.error_code().is_some_and(ErrorCode::ends_upload);
                    }
                    return Ok(BulkReply::Result(result));
                }
                BulkReply::Done(done) => {
                    self.total.lines += done.lines;
                    self.total.failed += done.failed;
                    let is_last = part.stopped || done.lines < part.lines || part.lines == 0;
                    if is_last && self.sent.is_none() {
                        return Ok(BulkReply::Done(self.total));
                    }
                    self.part = None;
                }
            }
        }
    }

    /// Waits for the answer to the next part. `None` at the end of the upload.
    async fn next_part(&mut self) -> Result<Option<Part>, Error> {
        let sent = match self.sent.take() {
            Some(sent) => sent,
            None => {
                self.collect(true).await;
                if let Some(error) = self.next.failed.as_ref().filter(|_| self.next.lines == 0) {
                    return Err(Error::InvalidArgument(format!(
                        "a line cannot be written: {error}"
                    )));
                }
                if self.next.lines == 0 && self.taken > 0 {
                    return Ok(None);
                }
                self.send()
            }
        };
        self.collect(false).await;
        let broken = |error: tokio::task::JoinError| TransportError::Broken(error.to_string());
        let part = sent.await.map_err(|error| unknown(broken(error).into()))??;
        if part.is_all_appended() {
            self.collect(false).await;
            self.sent = (self.next.lines > 0).then(|| self.send());
        }
        Ok(Some(part))
    }

    /// Takes all lines that are ready into the next part. If `patient`, waits for its first line.
    async fn collect(&mut self, patient: bool) {
        let collect = std::future::poll_fn(|context| {
            while !self.next.is_full() {
                match self.lines.as_mut().poll_next(context) {
                    Poll::Ready(Some(line)) => self.next.push(&line),
                    Poll::Pending if patient && self.next.lines == 0 => return Poll::Pending,
                    Poll::Pending | Poll::Ready(None) => break,
                }
            }
            Poll::Ready(())
        });
        // Else a channel says after 128 lines that none is ready, to let other tasks run.
        tokio::task::unconstrained(collect).await;
    }

    fn send(&mut self) -> AbortOnDropHandle<Result<Part, Error>> {
        let (sender, (body, lines)) = (Arc::clone(&self.sender), self.next.take());
        AbortOnDropHandle::new(tokio::spawn(async move { sender.send(body, lines).await }))
    }
}

impl Sender {
    /// Sends a part and receives its results. Repeats it only if the node certainly took nothing of it.
    async fn send(&self, body: Bytes, lines: u64) -> Result<Part, Error> {
        let client = &self.client;
        // The answer begins when the node has taken all lines, so each further group adds time.
        let policy = &client.inner.retry;
        let per_group = match self.wait {
            Wait::Appended => policy.attempt_timeout / 12,
            _ => policy.attempt_timeout,
        };
        let further = u32::try_from(lines.saturating_sub(1) / GROUP_LINES).unwrap_or(u32::MAX);
        let timeout =
            policy.attempt_timeout(body.len()).saturating_add(per_group.saturating_mul(further));
        let attempt = || client.open(&self.call, Some(body.clone()), timeout);
        let (response, _) = client.repeat(&self.call, Safety::Write(None), attempt).await?;
        let replies = Lines::default();
        let mut part = Part { response, timeout, replies, broken: None, lines, stopped: false };
        while part.broken.is_none()
            && part.done().is_none()
            && part.replies.length() < RESULTS_AHEAD_MAX
        {
            part.broken = part.receive().await.err();
        }
        if part.done().is_some() {
            // Reads the end of the body, so that the next part gets the same connection.
            let _ = tokio::time::timeout(END_WAIT, part.response.chunk()).await;
        }
        Ok(part)
    }
}

impl Part {
    /// The last reply, if it has been received.
    fn done(&self) -> Option<BulkDone> {
        match serde_json::from_slice(self.replies.last()?).ok()? {
            BulkReply::Done(done) => Some(done),
            BulkReply::Result(_) => None,
        }
    }

    fn is_all_appended(&self) -> bool {
        self.done().is_some_and(|done| done.failed == 0 && done.lines == self.lines)
    }

    async fn read(&mut self) -> Result<BulkReply, Error> {
        loop {
            let line = self.replies.next().map_err(|_| {
                unknown(Error::UnexpectedAnswer("a result line is too long".to_owned()))
            })?;
            if let Some(line) = line {
                return serde_json::from_slice(&line).map_err(|error| {
                    let text = format!("a result line cannot be read: {error}");
                    unknown(Error::UnexpectedAnswer(text))
                });
            }
            if let Some(error) = self.broken.take() {
                return Err(error);
            }
            self.receive().await?;
        }
    }

    async fn receive(&mut self) -> Result<(), Error> {
        let piece = tokio::time::timeout(self.timeout, self.response.chunk()).await;
        let broken = match piece.map_err(|_| unknown(super::timed_out(self.timeout).into()))? {
            Ok(Some(piece)) => {
                self.replies.push(&piece);
                return Ok(());
            }
            Ok(None) => "the answer ended before its last line".to_owned(),
            Err(error) => with_causes(&error),
        };
        Err(unknown(TransportError::Broken(broken).into()))
    }
}
