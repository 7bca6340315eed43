//! Watches.

use std::collections::VecDeque;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};

use super::sse::{Event, Events};
use super::{Call, Client, WatchedKeys};
use crate::code::ErrorCode;
use crate::error::Error;
use crate::retry::{self, Failure, Safety};
use crate::wire::{
    EVENT_ENTRY, EVENT_ERASED, EVENT_ERASURE, EVENT_ERROR, EVENT_PROGRESS, WatchEvent,
};

/// A watch reconnects when nothing arrives for this long, not even a comment.
const WATCH_IDLE_TIMEOUT: Duration = Duration::from_secs(60);

impl Client {
    /// Follows the ledger: past entries from an index on, then new ones.
    pub fn watch(&self) -> Watch<'_> {
        Watch {
            client: self,
            from: None,
            keys: WatchedKeys::All,
            outage: OutagePolicy::Wait,
            has_begun: false,
        }
    }
}

/// A watch to be opened; see [`Client::watch`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `open`"]
pub struct Watch<'a> {
    client: &'a Client,
    from: Option<u64>,
    pub(crate) keys: WatchedKeys,
    pub(crate) outage: OutagePolicy,
    /// Whether a node has responded for this watch. Before that, silence may mean a wrong address.
    pub(crate) has_begun: bool,
}

/// What a watch that has begun does when no node responds for as long as calls are repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutagePolicy {
    Wait,
    ReportAndWait,
    End,
}

impl Watch<'_> {
    /// Begins with the entry at this index; unless set, with the first entry that is appended after `open`.
    pub fn from_index(self, index: u64) -> Self {
        self.from(index)
    }

    /// The same as [`from_index`](Self::from_index).
    pub fn from(mut self, index: u64) -> Self {
        self.from = Some(index);
        self
    }

    /// Only entries whose key begins with this, and progress events in between.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.keys = WatchedKeys::prefix(prefix.as_ref());
        self
    }

    /// Only the entries of this one key, such as a stream, in place of a prefix. The permission to read the key is enough.
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        self.keys = WatchedKeys::One(key.as_ref().to_vec());
        self
    }

    /// Reports an outage while it waits for a node. `open` connects. From then on the stream yields each error that
    /// [is retryable](Error::is_retryable), and continues.
    pub fn patient(mut self) -> Self {
        self.outage = OutagePolicy::ReportAndWait;
        self
    }

    /// Ends with an error if no node responds for as long as calls are repeated.
    pub fn end_at_outage(mut self) -> Self {
        self.outage = OutagePolicy::End;
        self
    }

    /// Opens the watch. Events come in order and without gaps: after a broken connection the client resumes after the
    /// last index seen. Once a node has responded, the watch outlasts any outage, and ends only with a final
    /// refusal. `condition_failed` means that the ledger is an older copy, without the last entry seen.
    ///
    /// # Errors
    /// See [`Error`]. Without [`from`](Watch::from) the client first asks for the ledger's size.
    pub async fn open(self) -> Result<BoxStream<'static, Result<WatchEvent, Error>>, Error> {
        let next = match self.from {
            Some(from) => from,
            None => self.client.size_now(&self.keys, 0).await?,
        };
        let is_patient = self.outage == OutagePolicy::ReportAndWait;
        let waits = self.outage == OutagePolicy::Wait;
        let mut watching = Watching {
            client: self.client.clone(),
            keys: self.keys,
            has_begun: self.has_begun || self.from.is_none(),
            next,
            last_id: None,
            response: None,
            events: Events::default(),
            ready: VecDeque::new(),
            failures: 0,
            ended: false,
        };
        if is_patient {
            watching.response = Some(connect(self.client, next, &watching.keys, None).await?);
        }
        Ok(stream::unfold(watching, move |mut watching| async move {
            if watching.ended {
                return None;
            }
            let mut event = watching.next().await;
            while waits && watching.has_begun && event.as_ref().is_err_and(Error::is_retryable) {
                watching.reconnect().await;
                event = watching.next().await;
            }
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
    keys: WatchedKeys,
    has_begun: bool,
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
                    let last_id = self.last_id.as_deref();
                    none.insert(connect(&self.client, self.next, &self.keys, last_id).await?)
                }
            };
            self.has_begun = true;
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
            let read = match read_event(&event) {
                // The token has expired. The next connection brings a newer one, or is refused for good.
                Err(error)
                    if error.code() == Some(ErrorCode::Unauthorized)
                        && self.client.inner.renewal.is_some() =>
                {
                    None
                }
                read => read?,
            };
            match read {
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
    keys: &WatchedKeys,
    last_id: Option<&str>,
) -> Result<reqwest::Response, Error> {
    let mut call = Call::get("/v1/watch");
    call.query("from", from.to_string());
    match keys {
        WatchedKeys::All => {}
        WatchedKeys::Prefix(prefix) => call.query("prefix", prefix),
        WatchedKeys::One(key) => call.query("key", key),
    }
    call.header("accept", "text/event-stream")?;
    if let Some(id) = last_id {
        call.header("last-event-id", id)?;
    }
    let timeout = client.inner.retry.attempt_timeout(0);
    let (response, _) =
        client.repeat(&call, Safety::Read, || client.open(&call, None, timeout)).await?;
    Ok(response)
}

fn too_long() -> Error {
    Error::UnexpectedAnswer("a watch event is too long".to_owned())
}

/// Returns `None` for events of unknown kinds, and for errors that end with a reconnect.
fn read_event(event: &Event) -> Result<Option<WatchEvent>, Error> {
    let unreadable = |error: serde_json::Error| {
        super::unreadable(format_args!("a {} event", event.name), &error)
    };
    let read = match event.name.as_str() {
        EVENT_ENTRY => serde_json::from_str(&event.data).map(WatchEvent::Entry),
        EVENT_PROGRESS => serde_json::from_str(&event.data).map(WatchEvent::Progress),
        EVENT_ERASED => serde_json::from_str(&event.data).map(WatchEvent::Erased),
        EVENT_ERASURE => serde_json::from_str(&event.data).map(WatchEvent::Erasure),
        EVENT_ERROR => {
            let failure =
                Failure::refused(serde_json::from_str(&event.data).map_err(unreadable)?, None);
            // A node that stops says so and closes: the reconnect finds another node.
            return if failure.retryable { Ok(None) } else { Err(failure.error) };
        }
        _ => return Ok(None),
    };
    read.map(Some).map_err(unreadable)
}
