//! `POST /v1/entries`: appends many entries, one JSON line each, and answers each line.
//!
//! A task reads lines into groups and hands up to `GROUPS_IN_FLIGHT_MAX` groups at once to the node.
//!
//! - **The answer begins after the upload has ended**: proxies stop sending a request once its answer begins. Until
//!   then the results wait in memory, in the order of the lines. Long runs of successes shrink to their first line
//!   and leaf index; their result lines are made again from the ledger. `results=early` is for clients that wait for
//!   results before they send more.
//! - **A malformed line ends the upload**, because the bytes after it may be no lines. The lines before it are
//!   appended. A well-formed line that is refused (a key too long, say) fails alone. With `Scribe-In-Order: 1`, all
//!   later lines fail with it.
//! - **An upload that wrote nothing has the status of its first refusal**, because shippers read only the status. A
//!   client that is known to read the results gets 200.
//! - **The last line is `done`.** Without it the answer was cut off (the client went away, the node stopped), and
//!   lines without a result have an unknown outcome.

mod lines;
mod order;
mod results;

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::extract::{Request, State};
use bytes::Bytes;
use futures::Stream;
use futures::stream::{FuturesOrdered, StreamExt as _};
use http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, Response};
use scribe_client::code::ErrorCode;
use scribe_client::wire::{
    BulkChange, BulkDone, BulkLine, BulkOperation, BulkReply, HEADER_IDEMPOTENCY_KEY, MEDIA_NDJSON,
};
use scribe_proof::leaf::Metadata;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;

use self::lines::LineReader;
use self::order::Order;
use self::results::{Outcomes, ResultReader, Results};
use super::keys::{check_wait, late, reach};
use crate::access::rules::Writer;
use crate::access::sign_in::SignedIn;
use crate::http::app::App;
use crate::http::patience::Watch;
use crate::http::reply::body::ReplyBody;
use crate::http::reply::error::{ApiError, Reply};
use crate::http::reply::headers;
use crate::http::request::caller::Caller;
use crate::http::request::jwt::is_key_withdrawn;
use crate::http::request::key_path;
use crate::http::request::query::{self, Query, Wait};
use crate::limits;
use crate::node::base::budget::{Account, Permits};
use crate::sequencer::{Condition, Write, WriteKind};
use crate::world::task::spawn;

/// Unanswered groups of one upload on a node that runs alone. A cluster takes one group at a time: a group that is
/// retried with another leader must not be overtaken by the next.
const GROUPS_IN_FLIGHT_MAX: usize = 4;
/// To save round trips, the groups in a cluster double up to so many frames, while each is answered within [`QUICK_GROUP`].
const GROUP_FRAMES_MAX: usize = 16;
const QUICK_GROUP: Duration = Duration::from_millis(700);
/// How long the rest of a stopped upload is read and discarded.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn upload(State(app): State<App>, caller: Caller, request: Request) -> Reply {
    query::refuse_encoding(request.headers())?;
    if request.headers().contains_key(HEADER_IDEMPOTENCY_KEY) {
        return Err(ApiError::invalid_argument(
            "Idempotency-Key is given for a whole upload, allowed is `idempotency_key` on each line",
        )
        .leaving_request_unread());
    }
    let (wait, early) = Query::of(&request)
        .and_then(|query| Ok((check_wait(&app, query.wait()?)?, query.early_results()?)))
        .map_err(ApiError::leaving_request_unread)?;
    let order = Order::of(request.headers()).map_err(ApiError::leaving_request_unread)?;
    let Some(stream_permit) = app.bulk_streams.take(caller.claimant()) else {
        return Err(ApiError::overloaded(
            format!(
                "{} bulk uploads may run, half of them for one principal",
                limits::BULK_STREAMS_MAX
            ),
            1_000,
        )
        .leaving_request_unread());
    };
    let (parts, body) = request.into_parts();
    let connection = parts.extensions.get::<Arc<Watch>>().cloned();
    let results = Arc::new(Results::new(Arc::clone(&app.bulk_results)));
    let node = app.node.clone();
    let (begin, begun) = oneshot::channel();
    let is_whole = !early && body.size_hint().exact().is_some();
    let lines = LineReader::new(body, app.budget.clone(), caller.id());
    let upload = Upload {
        writer: caller.writer(&app),
        principal: caller.id(),
        signed_in: caller.signed_in().cloned(),
        app,
        wait,
        order,
        is_whole,
        lines,
        begin: (!early).then_some(begin),
        results: Arc::clone(&results),
        lines_read: 0,
        failed: 0,
        stopped: false,
        is_ok: reads_results(&parts.headers),
        first_refusal: None,
    };
    spawn(async move {
        upload.run(connection).await;
        drop(stream_permit);
    });
    let reader = ResultReader::new(results, node);
    // Also resolves when the sender is dropped.
    let mut reply =
        begun.await.map_or_else(|_| Response::new(ReplyBody::empty()), ApiError::into_reply);
    // With any status, the body is the results.
    reply.extensions_mut().clear();
    let stream = futures::stream::unfold(reader, ResultReader::next);
    *reply.body_mut() = ReplyBody::streamed(Body::from_stream(stream));
    let fields = reply.headers_mut();
    fields.insert(CONTENT_TYPE, headers::NDJSON);
    fields.insert(CACHE_CONTROL, headers::NO_STORE);
    fields.insert(headers::X_CONTENT_TYPE_OPTIONS, headers::NOSNIFF);
    Ok(reply)
}

/// Whether a client says that it reads the result lines, or is one of this project, whose releases expect 200.
fn reads_results(fields: &HeaderMap) -> bool {
    let text = |name| fields.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    text(ACCEPT).contains(MEDIA_NDJSON) || text(USER_AGENT).starts_with("scribe-client/")
}

struct Upload {
    app: App,
    /// In whose name the lines are written. The leader checks each line.
    writer: Writer,
    principal: Option<u64>,
    /// The upload's JWT. The leader knows only its identity.
    signed_in: Option<Arc<SignedIn>>,
    wait: Wait,
    order: Order,
    /// The client has all its lines ready, so a group can wait for them.
    is_whole: bool,
    lines: LineReader,
    /// Begins the answer with the status of a refusal, or with 200 if it is dropped.
    begin: Option<oneshot::Sender<ApiError>>,
    results: Arc<Results>,
    lines_read: u64,
    failed: u64,
    /// No more lines are read.
    stopped: bool,
    /// The status is 200: a line was written, or the client reads the results.
    is_ok: bool,
    first_refusal: Option<ApiError>,
}

enum End {
    /// All lines have a result.
    Complete,
    /// The client went away, or the node stops.
    CutOff,
}

impl Upload {
    async fn run(mut self, connection: Option<Arc<Watch>>) {
        let end = self.pump(connection.as_deref()).await;
        if self.stopped
            && let Some(connection) = connection
        {
            connection.linger();
        }
        if self.stopped && self.begin.is_some() && matches!(end, End::Complete) {
            self.discard().await;
        }
        let refusal = self.first_refusal.take().or_else(|| {
            matches!(end, End::CutOff).then(|| ApiError::unavailable("the upload was cut off"))
        });
        match end {
            End::Complete => {
                let done = BulkDone { done: true, lines: self.lines_read, failed: self.failed };
                let mut text = Vec::new();
                BulkReply::Done(done).write_line(&mut text);
                self.results.push_done(text);
                self.results.close(false);
            }
            End::CutOff => self.results.close(true),
        }
        match (self.begin.take(), refusal) {
            (Some(begin), Some(refusal)) if !self.is_ok => drop(begin.send(refusal)),
            (None, _) if self.stopped => self.discard().await,
            _ => {}
        }
    }

    /// Reads the rest of the request, so that the client gets to read the answer.
    async fn discard(&mut self) {
        let _ = tokio::time::timeout(DISCARD_TIMEOUT, self.lines.discard()).await;
    }

    async fn pump(&mut self, connection: Option<&Watch>) -> End {
        let app = self.app.clone();
        let mut group = Group::default();
        let mut in_flight = FuturesOrdered::new();
        let overlaps = app.node.is_alone() && matches!(self.order, Order::Each);
        let in_flight_max = if overlaps { GROUPS_IN_FLIGHT_MAX } else { 1 };
        let mut ended = false;
        let gathers = self.is_whole && !overlaps;
        let mut frames = if gathers { GROUP_FRAMES_MAX / 4 } else { 1 };
        let (mut sent, mut was_full) = (Instant::now(), false);
        loop {
            while !self.stopped && !group.is_full(frames) {
                let Some((line, memory)) = self.lines.take(ended) else {
                    break;
                };
                group.has_long_line |= memory.is_some();
                group.memory.extend(memory);
                self.take_line(line, &mut group);
                group.widen(frames, app.budget.of(self.principal));
            }
            if ended && self.is_ok {
                self.begin = None;
            }
            let no_more = ended || self.stopped;
            // While other groups are with the node, an unfinished group waits for more lines.
            let ready = group.is_full(frames) || no_more || (in_flight.is_empty() && !gathers);
            if !group.is_empty() && ready && in_flight.len() < in_flight_max {
                if let Some(wait) = connection.and_then(|watch| watch.clock.wait_after_pause()) {
                    tokio::time::sleep(wait).await;
                    if self.begin.as_ref().is_some_and(oneshot::Sender::is_closed) {
                        return End::CutOff;
                    }
                }
                // Here and not in `submit`: a group that waits there would be overtaken.
                app.node.components().proofs.let_sorter_keep_up().await;
                let permit = match admit(&app, group.admission_units(), in_flight.is_empty()).await
                {
                    Some(permit) => Some(permit),
                    None if in_flight.is_empty() => return End::CutOff,
                    None => None,
                };
                if let Some(permit) = permit {
                    was_full = group.is_full(frames);
                    let (group, order) = (std::mem::take(&mut group), self.order.clone());
                    in_flight.push_back(submit(app.clone(), self.wait, order, group, permit));
                    sent = Instant::now();
                    continue;
                }
            }
            if group.is_empty() && in_flight.is_empty() && no_more {
                return End::Complete;
            }
            // Only a client that reads results makes space for more.
            let full = !no_more && self.begin.is_none() && self.results.are_full();
            let reading = !no_more && !full && !group.is_full(frames);
            tokio::select! {
                biased;
                Some(outcomes) = in_flight.next(), if !in_flight.is_empty() => {
                    frames = match !overlaps && sent.elapsed() < QUICK_GROUP {
                        true => (frames << u8::from(was_full)).min(GROUP_FRAMES_MAX),
                        false => frames.div_ceil(2),
                    };
                    if !self.report(outcomes).await {
                        return End::CutOff;
                    }
                }
                () = app.stopping.cancelled(), if reading || full => {
                    self.stopped = true;
                    // Groups that the node has are still answered, then the answer is cut off.
                    return self.cut_off_after(&mut in_flight).await;
                }
                has_capacity = self.results.wait_for_capacity(), if full => if !has_capacity {
                    return End::CutOff;
                },
                more = self.lines.more(), if reading => match more {
                    Ok(true) => {}
                    Ok(false) => {
                        ended = true;
                        self.begin.take_if(|_| self.is_ok);
                    }
                    Err(error) => {
                        if error.code() == ErrorCode::BadRequest {
                            // The connection is lost. Groups that the node has are appended all the same.
                            return self.cut_off_after(&mut in_flight).await;
                        }
                        self.refuse_line(error, &mut group);
                    }
                },
            }
        }
    }

    fn why_jwt_has_ended(&self) -> Option<&'static str> {
        let (signed_in, now_ms) = (self.signed_in.as_ref()?, self.app.node.base().later_time_ms());
        if signed_in.expires_ms <= now_ms {
            return Some("the token has expired");
        }
        is_key_withdrawn(&self.app, signed_in, now_ms).then_some("the token's key was withdrawn")
    }

    fn take_line(&mut self, line: Bytes, group: &mut Group) {
        let number = self.lines.number;
        if line.iter().all(u8::is_ascii_whitespace) {
            return;
        }
        self.lines_read += 1;
        if let Some(why) = self.why_jwt_has_ended() {
            // Not 401, which clients take as final for a line. Their next request gets 401, and then a new token.
            let error = ApiError::unavailable(format!("{why} while the upload ran"));
            group.push(number, Err(error.hint("send this line and the rest with a new token")));
            self.stopped = true;
            return;
        }
        if self.begin.is_some() && self.results.are_full() {
            let error = ApiError::overloaded(
                "too many results wait for the end of the upload, because many lines were refused",
                1_000,
            );
            group.push(number, Err(error.hint("send this line and the rest in another upload")));
            self.stopped = true;
            return;
        }
        group.byte_length += line.len();
        match BulkLine::parse(&line) {
            Ok(operation) => {
                // Only a program that reads the results has a use for these keys.
                self.is_ok |= operation.idempotency_key.is_some();
                let value_length_max = self.app.options.value_length_max;
                group.push(number, write_of(&line, operation, value_length_max, self.writer));
            }
            Err(error) => {
                let error = ApiError::new(
                    ErrorCode::MalformedLine,
                    format!("line {number} is malformed: {error}"),
                )
                .hint(match self.lines_read {
                    1 => "no line was taken",
                    _ => "the lines before it were taken; no line after it was",
                });
                group.push(number, Err(error));
                self.stopped = true;
            }
        }
    }

    /// Ends the upload at a line that cannot be read.
    fn refuse_line(&mut self, error: ApiError, group: &mut Group) {
        self.lines_read += 1;
        self.stopped = true;
        group.push(self.lines.number + 1, Err(error));
    }

    /// Hands results to the client; `false` if the client is gone.
    async fn report(&mut self, mut outcomes: Outcomes) -> bool {
        for (line, outcome) in &mut outcomes {
            // After `not_published`, the line is in the ledger.
            self.is_ok |=
                outcome.as_ref().err().is_none_or(|e| e.code() == ErrorCode::NotPublished);
            if let Err(error) = outcome {
                self.order.note(*line, error);
                self.app.metrics.count_refused_line(error.code());
                self.first_refusal.get_or_insert_with(|| error.clone());
                self.failed += 1;
                self.stopped |= error.code().ends_upload();
            }
        }
        self.results.push(outcomes, &self.app.node).await
    }

    /// Reports the groups that the node already has, and then cuts the response off.
    async fn cut_off_after(&mut self, groups: &mut (impl Stream<Item = Outcomes> + Unpin)) -> End {
        while let Some(outcomes) = groups.next().await {
            if !self.report(outcomes).await {
                break;
            }
        }
        End::CutOff
    }
}

/// Reserves space for a group, so that uploads leave the sequencer capacity for single writes. Waits only if `patient`.
/// `None` if there is no capacity now, or the node stops.
async fn admit(app: &App, units: u32, patient: bool) -> Option<OwnedSemaphorePermit> {
    let permits = Arc::clone(&app.bulk_permits);
    if !patient {
        return permits.try_acquire_many_owned(units).ok();
    }
    tokio::select! {
        permit = permits.acquire_many_owned(units) => permit.ok(),
        () = app.stopping.cancelled() => None,
    }
}

/// Lines that are appended together.
#[derive(Default)]
struct Group {
    /// The number of each line, and the error of a refused line.
    lines: Vec<(u64, Option<ApiError>)>,
    writes: Vec<Write>,
    /// Length of the lines: a write keeps its whole line in memory.
    byte_length: usize,
    /// Memory reserved for long lines.
    memory: Vec<Permits>,
    /// Bytes of `memory` that are for more lines than one frame takes.
    reserved: usize,
    /// A long line ends its group. Else the next long line could wait for the memory that this group holds.
    has_long_line: bool,
}

impl Group {
    fn push(&mut self, line: u64, write: Result<Write, ApiError>) {
        match write {
            Ok(write) => {
                self.writes.push(write);
                self.lines.push((line, None));
            }
            Err(error) => self.lines.push((line, Some(error))),
        }
    }

    fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    fn is_full(&self, frames: usize) -> bool {
        self.lines.len() >= frames * limits::FRAME_OPERATIONS_MAX
            || self.byte_length >= limits::FRAME_BYTES_TARGET + self.reserved
            || self.has_long_line
    }

    /// Lets the group have more bytes than one frame, if the memory for that is free.
    fn widen(&mut self, frames: usize, account: Account<'_>) {
        let more = frames.saturating_sub(4) / 2 * limits::FRAME_BYTES_TARGET;
        if self.byte_length >= limits::FRAME_BYTES_TARGET
            && !self.has_long_line
            && self.reserved < more
            && let Some(memory) = account.reserve_now(more - self.reserved)
        {
            self.memory.extend(memory);
            self.reserved = more;
        }
    }

    /// One unit for each full frame; at least one, at most all there are.
    fn admission_units(&self) -> u32 {
        let units = 1 + self.byte_length / limits::FRAME_BYTES_TARGET;
        let units = units.max(self.lines.len().div_ceil(limits::FRAME_OPERATIONS_MAX));
        u32::try_from(units.min(limits::BULK_CAPACITY_FRAMES)).unwrap_or(1)
    }
}

/// Appends a group and waits for its checkpoint if asked to.
async fn submit(
    app: App,
    wait: Wait,
    order: Order,
    group: Group,
    permit: OwnedSemaphorePermit,
) -> Outcomes {
    let Group { lines, mut writes, memory, .. } = group;
    let outcomes = match order {
        Order::Each => app.node.append_many(writes).await,
        Order::Kept => {
            writes.truncate(lines.iter().take_while(|(_, refused)| refused.is_none()).count());
            app.node.components().writing.append_in_order(writes).await
        }
        Order::Stopped(_) => Vec::new(),
    };
    let mut outcomes: Vec<_> = outcomes
        .into_iter()
        .map(|outcome| outcome.map_err(|error| ApiError::from_append(error, false)))
        .collect();
    drop(memory);
    let newest = outcomes.iter().flatten().map(|appended| appended.tree_size).max();
    if let Some(size) = newest
        && let Err(error) = reach(&app, wait, size).await
    {
        for outcome in &mut outcomes {
            if let Ok(appended) = outcome {
                *outcome = Err(late(appended.index, &error));
            }
        }
    }
    drop(permit);
    let mut outcomes = outcomes.into_iter();
    lines
        .into_iter()
        .map(|(line, refused)| match refused {
            Some(error) => (line, Err(error)),
            None => (
                line,
                outcomes
                    .next()
                    .unwrap_or_else(|| Err(ApiError::unavailable("the line was not tried"))),
            ),
        })
        .collect()
}

/// Checks a line as far as possible without the ledger.
///
/// # Errors
/// The rule that the line breaks.
pub fn check_line(line: &Bytes) -> Result<(), String> {
    let operation = BulkLine::parse(line).map_err(|error| error.to_string())?;
    let write = write_of(line, operation, limits::VALUE_LENGTH_DEFAULT_MAX, Writer::Anyone);
    write.map(drop).map_err(|error| error.into_problem().detail)
}

/// Reads the write from a line. Key and value share the line's bytes if they are literal.
pub(crate) fn write_of(
    line: &Bytes,
    operation: BulkOperation<'_>,
    value_length_max: usize,
    writer: Writer,
) -> Result<Write, ApiError> {
    let shared = |bytes: std::borrow::Cow<'_, [u8]>| match bytes {
        std::borrow::Cow::Borrowed(bytes) => line.slice_ref(bytes),
        std::borrow::Cow::Owned(bytes) => Bytes::from(bytes),
    };
    key_path::check_length(&operation.key)?;
    let idempotency_key = operation.idempotency_key.map(std::borrow::Cow::into_owned);
    if let Some(key) = &idempotency_key {
        query::check_idempotency_key(key)?;
    }
    let kind = match operation.change {
        BulkChange::Delete => WriteKind::Delete,
        BulkChange::Put { value, content_type, metadata } => {
            if value.len() > value_length_max {
                return Err(ApiError::value_too_large(Some(value.len() as u64), value_length_max));
            }
            let metadata = if content_type.is_none() && metadata.is_empty() {
                Metadata::default()
            } else {
                let pairs = metadata
                    .iter()
                    .map(|(name, value)| (name.to_owned(), value.to_owned()))
                    .collect();
                let content_type = content_type.map(std::borrow::Cow::into_owned);
                Metadata::new(content_type.unwrap_or_default(), pairs)?
            };
            WriteKind::Put { metadata, value: shared(value) }
        }
    };
    Ok(Write {
        key: shared(operation.key),
        kind,
        condition: Condition::None,
        idempotency_key,
        writer,
    })
}
