//! Bulk uploads and watches.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use reqwest::Method;

use super::ndjson::Lines;
use super::sse::{Event, Events};
use super::{Call, Client, Wait};
use crate::code::ErrorCode;
use crate::error::{Error, TransportError, with_causes};
use crate::retry::{self, Failure, Safety};
use crate::wire::{
    BulkDone, BulkLine, BulkReply, BulkResult, EVENT_ENTRY, EVENT_ERROR, EVENT_PROGRESS,
    MEDIA_NDJSON, WatchEvent,
};

/// An upload's parts are shorter than this, in bytes: nginx's default limit for a request body.
const PART_LENGTH_MAX: usize = 1_024 * 1_024;
/// A node appends the lines of a part in groups of this many, and waits for each group as the request asks.
const GROUP_LINES: u64 = 1_024;
/// A watch reconnects when nothing arrives for this long, not even a comment.
const WATCH_IDLE_TIMEOUT: Duration = Duration::from_secs(60);

impl Client {
    /// Uploads many operations, in parts that are answered one after the other. A part holds the lines that are ready,
    /// so results arrive while lines are still made. Lines are read only while results are read.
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
        let upload = Upload {
            client: self.clone(),
            call,
            wait,
            lines: Box::pin(lines),
            next_line: None,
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
                upload.client.acknowledge(appended.index);
            }
            upload.ended = !matches!(reply, Ok(BulkReply::Result(_)));
            Some((reply, upload))
        })
        .boxed())
    }

    /// Follows the ledger: past entries from an index on, then new ones.
    pub fn watch(&self) -> Watch<'_> {
        Watch { client: self, from: None, prefix: None, is_patient: false }
    }
}

fn unknown(last: Error) -> Error {
    Error::OutcomeUnknown { idempotency_key: None, last: Box::new(last) }
}

struct Upload<S> {
    client: Client,
    call: Call,
    wait: Wait,
    lines: Pin<Box<S>>,
    /// A line that did not fit into the last part.
    next_line: Option<Vec<u8>>,
    /// The part that is being answered.
    part: Option<Part>,
    /// Lines in all parts so far.
    taken: u64,
    total: BulkDone,
    ended: bool,
}

struct Part {
    response: reqwest::Response,
    /// How long the node may be silent.
    timeout: Duration,
    replies: Lines,
    lines: u64,
    /// The node refused a line with a code that ends the upload.
    stopped: bool,
}

impl<S: Stream<Item = BulkLine<'static>> + Send> Upload<S> {
    async fn next(&mut self) -> Result<BulkReply, Error> {
        loop {
            let Some(part) = &mut self.part else {
                let (body, lines) = self.collect().await?;
                if lines == 0 && self.taken > 0 {
                    return Ok(BulkReply::Done(self.total));
                }
                self.part = Some(self.send(body, lines).await?);
                self.taken += lines;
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
                    if part.stopped || done.lines < part.lines || part.lines == 0 {
                        return Ok(BulkReply::Done(self.total));
                    }
                    self.part = None;
                }
            }
        }
    }

    /// Waits for a line and takes all lines that are ready. Returns no line at the end of the upload.
    async fn collect(&mut self) -> Result<(Vec<u8>, u64), Error> {
        let mut body = self.next_line.take().unwrap_or_default();
        let mut count = u64::from(!body.is_empty());
        std::future::poll_fn(|context| {
            loop {
                let line = match self.lines.as_mut().poll_next(context) {
                    Poll::Ready(Some(line)) => line,
                    // With lines in the part, do not wait for more.
                    Poll::Pending if count == 0 => return Poll::Pending,
                    Poll::Pending | Poll::Ready(None) => return Poll::Ready(Ok(())),
                };
                let mut text = match serde_json::to_vec(&line) {
                    Ok(text) => text,
                    Err(error) => return Poll::Ready(Err(error)),
                };
                text.push(b'\n');
                if count > 0 && body.len() + text.len() >= PART_LENGTH_MAX {
                    self.next_line = Some(text);
                    return Poll::Ready(Ok(()));
                }
                body.append(&mut text);
                count += 1;
            }
        })
        .await
        .map_err(|error| Error::InvalidArgument(format!("a line cannot be written: {error}")))?;
        Ok((body, count))
    }

    /// Sends a part. Repeats it only if the node certainly took nothing of it.
    async fn send(&mut self, body: Vec<u8>, lines: u64) -> Result<Part, Error> {
        let (client, body) = (&self.client, Bytes::from(body));
        let nodes = client.inner.servers.len();
        // The answer begins when the node has taken all lines, so each further group adds time.
        let policy = &client.inner.retry;
        let per_group = match self.wait {
            Wait::Appended => policy.attempt_timeout / 12,
            _ => policy.attempt_timeout,
        };
        let further = u32::try_from(lines.saturating_sub(1) / GROUP_LINES).unwrap_or(u32::MAX);
        let timeout =
            policy.attempt_timeout(body.len()).saturating_add(per_group.saturating_mul(further));
        let response = retry::run(policy, nodes, Safety::Write(None), || async {
            let (request, server) = client.request(&self.call);
            let request = request.body(body.clone());
            client.open(request, server, timeout).await
        });
        Ok(Part {
            response: response.await?,
            timeout,
            replies: Lines::default(),
            lines,
            stopped: false,
        })
    }
}

impl Part {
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
            let piece = tokio::time::timeout(self.timeout, self.response.chunk()).await;
            match piece.map_err(|_| unknown(super::timed_out(self.timeout).into()))? {
                Ok(Some(piece)) => self.replies.push(&piece),
                Ok(None) => {
                    let text = "the answer ended before its last line".to_owned();
                    return Err(unknown(TransportError::Broken(text).into()));
                }
                Err(error) => {
                    return Err(unknown(TransportError::Broken(with_causes(&error)).into()));
                }
            }
        }
    }
}

/// A watch to be opened; see [`Client::watch`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `open`"]
pub struct Watch<'a> {
    client: &'a Client,
    from: Option<u64>,
    prefix: Option<Vec<u8>>,
    is_patient: bool,
}

impl Watch<'_> {
    /// Begins with the entry at this index; unless set, with the next new entry.
    pub fn from(mut self, index: u64) -> Self {
        self.from = Some(index);
        self
    }

    /// Only entries whose key begins with this, and progress events in between.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.prefix = Some(prefix.as_ref().to_vec());
        self
    }

    /// Outlasts a time without any node. `open` connects. From then on the stream yields each error that
    /// [is retryable](Error::is_retryable), and continues.
    pub fn patient(mut self) -> Self {
        self.is_patient = true;
        self
    }

    /// Opens the watch. Events come in order and without gaps: after a broken connection the client resumes after the
    /// last index seen. The stream ends only with an error: a final refusal, or no connection for as long as calls are
    /// repeated. `condition_failed` means that the ledger is an older copy, without the last entry seen.
    ///
    /// # Errors
    /// See [`Error`]. Without [`from`](Watch::from) the client first asks for the ledger's size.
    pub async fn open(self) -> Result<BoxStream<'static, Result<WatchEvent, Error>>, Error> {
        let next = match self.from {
            Some(from) => from,
            None => self.client.ledger().await?.tree_size,
        };
        let is_patient = self.is_patient;
        let mut watching = Watching {
            client: self.client.clone(),
            prefix: self.prefix,
            next,
            last_id: None,
            response: None,
            events: Events::default(),
            ready: VecDeque::new(),
            failures: 0,
            ended: false,
        };
        if is_patient {
            let prefix = watching.prefix.as_deref();
            watching.response = Some(connect(self.client, next, prefix, None).await?);
        }
        Ok(stream::unfold(watching, move |mut watching| async move {
            if watching.ended {
                return None;
            }
            let event = watching.next().await;
            match &event {
                Err(error) if is_patient && error.is_retryable() => watching.reconnect().await,
                event => watching.ended = event.is_err(),
            }
            Some((event, watching))
        })
        .boxed())
    }
}

struct Watching {
    client: Client,
    prefix: Option<Vec<u8>>,
    /// The index to begin with after a reconnect.
    next: u64,
    /// The last event's id: the node checks that its ledger still has this entry.
    last_id: Option<String>,
    response: Option<reqwest::Response>,
    events: Events,
    ready: VecDeque<Result<WatchEvent, Error>>,
    /// Connections in a row that broke without an event.
    failures: u32,
    ended: bool,
}

impl Watching {
    async fn next(&mut self) -> Result<WatchEvent, Error> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return event;
            }
            let response = match &mut self.response {
                Some(response) => response,
                none => {
                    let (prefix, last_id) = (self.prefix.as_deref(), self.last_id.as_deref());
                    none.insert(connect(&self.client, self.next, prefix, last_id).await?)
                }
            };
            let piece = tokio::time::timeout(WATCH_IDLE_TIMEOUT, response.chunk()).await;
            let Ok(Ok(Some(piece))) = piece else {
                // The connection ended, broke or is silent: resume after the last event.
                self.reconnect().await;
                continue;
            };
            self.events.push(&piece);
            if let Err(error) = self.read_events() {
                // After the events before it.
                self.ready.push_back(Err(error));
            }
        }
    }

    fn read_events(&mut self) -> Result<(), Error> {
        while let Some(mut event) = self.events.next().map_err(|_| too_long())? {
            let id = std::mem::take(&mut event.id);
            match read_event(&event)? {
                // After a reconnect a node may repeat events.
                Some(event) if event.index() >= self.next => {
                    self.next = event.index().saturating_add(1);
                    self.last_id = Some(id).filter(|id| !id.is_empty());
                    self.failures = 0;
                    self.ready.push_back(Ok(event));
                }
                _ => (),
            }
        }
        Ok(())
    }

    async fn reconnect(&mut self) {
        self.response = None;
        self.events = Events::default();
        self.failures = self.failures.saturating_add(1);
        tokio::time::sleep(retry::backoff(self.failures)).await;
    }
}

async fn connect(
    client: &Client,
    from: u64,
    prefix: Option<&[u8]>,
    last_id: Option<&str>,
) -> Result<reqwest::Response, Error> {
    let mut call = Call::get("/v1/watch");
    call.query("from", from.to_string());
    if let Some(prefix) = prefix {
        call.query("prefix", prefix);
    }
    call.header("accept", "text/event-stream")?;
    if let Some(id) = last_id {
        call.header("last-event-id", id)?;
    }
    let policy = &client.inner.retry;
    let timeout = policy.attempt_timeout(0);
    client
        .repeat(&call, Safety::Read, || async {
            let (request, server) = client.request(&call);
            client.open(request, server, timeout).await
        })
        .await
}

fn too_long() -> Error {
    Error::UnexpectedAnswer("a watch event is too long".to_owned())
}

/// Returns `None` for events of unknown kinds, and for errors that end with a reconnect.
fn read_event(event: &Event) -> Result<Option<WatchEvent>, Error> {
    let unreadable = |error: serde_json::Error| {
        super::unreadable(format_args!("a {} event", event.name), &error)
    };
    match event.name.as_str() {
        EVENT_ENTRY => serde_json::from_str(&event.data)
            .map(|entry| Some(WatchEvent::Entry(entry)))
            .map_err(unreadable),
        EVENT_PROGRESS => serde_json::from_str(&event.data)
            .map(|progress| Some(WatchEvent::Progress(progress)))
            .map_err(unreadable),
        EVENT_ERROR => {
            let failure =
                Failure::refused(serde_json::from_str(&event.data).map_err(unreadable)?, None);
            // A node that stops says so and closes: the reconnect finds another node.
            if failure.retryable { Ok(None) } else { Err(failure.error) }
        }
        _ => Ok(None),
    }
}
