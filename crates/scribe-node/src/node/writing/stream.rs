//! Appends the events of one request, once and in order.
//!
//! The events go to the sequencer in *parts*. A part is a transaction, so it is appended whole or not at all, and needs one
//! idempotency key: the request's name and the position of its first version. A key for each event would cost a search
//! and a record in the key index each. Several parts travel together, and the leader appends none behind one that
//! failed. So a request that fails has appended its first events and no others, and its repetition appends the rest.
//!
//! The repetition of a [unique](RequestNameSource::Unique) request would begin again, so the leader admits all of it with the first part.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use scribe_proof::leaf::{LeafError, Metadata};
pub use scribe_protocol::event_list::EventList;
use scribe_protocol::names::PIECE;
use scribe_protocol::wire::{MEDIA_JSON, StreamAppended, event_content_type};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Writing;
use crate::access::rules::Writer;
use crate::limits;
use crate::node::base::REQUEST_TIMEOUT;
use crate::node::base::budget::{Account, NoMemory};
use crate::sequencer::Admission;
use crate::sequencer::derived;
use crate::sequencer::error::AppendError;
use crate::sequencer::job::Job;
use crate::sequencer::order::Order;
use crate::sequencer::{
    Condition, Operation, Transaction, TransactionAppended, UnitAppended, WriteKind,
};

/// More than an entry takes beside key and value, also by the count of a principal's limit.
const ENTRY_LENGTH: usize = 320;
/// A longer value does not fit into a transaction with its key and metadata.
const PIECE_LENGTH_MAX: usize = limits::TRANSACTION_BYTES_MAX - 16 * 1_024;
/// Bytes of the parts that travel together in a cluster. They grow while each step is quick.
const WINDOW_MAX: usize = 8 * limits::FRAME_BYTES_TARGET;
const QUICK_STEP: Duration = Duration::from_millis(700);

/// An event, or a piece of one that is longer than a value may be.
struct Version {
    value: Bytes,
    /// Which piece of how many, from 1.
    piece: Option<(usize, usize)>,
}

/// The length at which a part ends. The pieces of an event stay together, so that no other writer comes between them.
fn part_length(part: &[Version]) -> usize {
    match part.last().and_then(|last| last.piece) {
        Some((number, all)) if number < all => PIECE_LENGTH_MAX,
        _ => limits::FRAME_BYTES_TARGET,
    }
}

/// Where the name of a request comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestNameSource {
    /// The sender's idempotency key.
    Given,
    /// A hash of all events.
    ByBody,
    /// Chance, so that no other request counts as its retry.
    Unique,
}

/// Events to append as new versions of one key.
#[derive(Debug)]
pub struct StreamRequest<'a> {
    /// The key.
    pub key: Bytes,
    /// The events.
    pub events: &'a EventList,
    /// What makes two requests the same one.
    pub name: [u8; 32],
    /// Where the name comes from.
    pub naming: RequestNameSource,
    /// A longer event is stored in pieces.
    pub value_length_max: usize,
    /// Refuses the request where an event would be stored in pieces.
    pub whole: bool,
    /// Who sends it.
    pub writer: Writer,
    /// The principal's limit, in bytes a day.
    pub limit: Option<u64>,
    /// Has the memory for the parts that travel.
    pub memory: Account<'a>,
    /// No further part is sent once this is cancelled.
    pub stopping: &'a CancellationToken,
}

/// Why the rest of a request is not appended.
#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    /// With [`StreamRequest::whole`].
    #[error("an event has at most {allowed} bytes, found {found} in event {number} of the request")]
    TooLong {
        /// Its place, from 1.
        number: usize,
        /// Its length.
        found: usize,
        /// The longest value.
        allowed: usize,
    },
    /// One event, or a unique request, is above the principal's whole limit.
    #[error("{0}")]
    AboveLimit(String),
    /// This node has checked the part, so the leader has other rules.
    #[error("the leader refuses the events: {0}")]
    LeaderDiffers(AppendError),
    /// See [`StreamRequest::stopping`].
    #[error("it is stopping")]
    Stopping,
    /// See [`StreamRequest::memory`].
    #[error(transparent)]
    NoMemory(#[from] NoMemory),
    /// An event cannot have its metadata.
    #[error(transparent)]
    Metadata(#[from] LeafError),
    /// As for any write.
    #[error(transparent)]
    Append(#[from] AppendError),
}

impl Writing {
    /// Appends the events of a request, once and in order. Returns what is in the ledger, even with an error.
    pub fn append_stream<'a>(
        &'a self,
        request: &'a StreamRequest<'a>,
    ) -> BoxFuture<'a, (StreamAppended, Result<(), StreamError>)> {
        Box::pin(async move {
            let piece_length = request.value_length_max.clamp(1, PIECE_LENGTH_MAX);
            let too_long = request.events.lengths().zip(1..).find(|one| one.0 > piece_length);
            let stream =
                Stream { writing: self, request, piece_length, has_pieces: too_long.is_some() };
            let mut told = StreamAppended::default();
            let outcome = match too_long.filter(|_| request.whole) {
                Some((found, number)) => {
                    Err(StreamError::TooLong { number, found, allowed: piece_length })
                }
                None => stream.append(&mut told).await,
            };
            (told, outcome)
        })
    }
}

struct Stream<'a> {
    writing: &'a Writing,
    request: &'a StreamRequest<'a>,
    piece_length: usize,
    has_pieces: bool,
}

impl Stream<'_> {
    async fn append(&self, told: &mut StreamAppended) -> Result<(), StreamError> {
        let mut versions =
            self.request.events.iter().flat_map(|event| pieces(event, self.piece_length));
        let mut position = 0;
        let (mut waiting, mut types) = (Vec::<Version>::new(), Vec::new());
        let may_overlap = !self.writing.base.is_alone;
        // A forwarded message arrives whole or not at all. On a slow link, a long first one would never get through.
        let mut window = if self.writing.base.consensus.is_leader() { WINDOW_MAX / 2 } else { 0 };
        loop {
            let (mut counts, mut taken, mut length) = (Vec::new(), 0, 0);
            while counts.is_empty() || (may_overlap && length < window) {
                let count = self.longest_part(&mut waiting, taken, &mut versions);
                let part = &waiting[taken..taken + count];
                if count == 0 || (taken > 0 && !self.fits(&waiting[..taken + count])) {
                    break;
                }
                counts.push(count);
                (taken, length) = (taken + count, length + self.cost(part));
            }
            if counts.is_empty() {
                return Ok(());
            }
            types.extend(waiting[types.len()..].iter().map(Version::content_type));
            let began = Instant::now();
            for appended in self.append_parts(position, &counts, &waiting, &types).await {
                let appended = appended?;
                let count = appended.entries.len();
                let (Some(first), Some(last)) = (appended.entries.first(), appended.entries.last())
                else {
                    return Err(AppendError::UnknownOutcome.into());
                };
                told.extend(first.index.get(), last.index.get());
                for (version, content_type) in waiting.drain(..count).zip(types.drain(..count)) {
                    if version.piece.is_none_or(|(number, all)| number == all) {
                        told.events += 1;
                        told.replayed += u64::from(appended.replayed);
                        told.split += u64::from(version.piece.is_some());
                        told.not_json +=
                            u64::from(version.piece.is_none() && content_type != MEDIA_JSON);
                    }
                }
                position += count;
            }
            window =
                if began.elapsed() < QUICK_STEP { WINDOW_MAX.min(4 * length) } else { window / 2 };
        }
    }

    /// The number of versions in the part that begins at `waiting[start]`. It depends on body and position alone.
    fn longest_part(
        &self,
        waiting: &mut Vec<Version>,
        start: usize,
        versions: &mut impl Iterator<Item = Version>,
    ) -> usize {
        let (mut end, mut length) = (start, 0);
        while end - start < limits::TRANSACTION_OPERATIONS_MAX
            && length < part_length(&waiting[start..end])
        {
            if end == waiting.len() {
                let Some(version) = versions.next() else { break };
                waiting.push(version);
            }
            length += self.cost(&waiting[end..=end]);
            end += 1;
        }
        end - start - usize::from(end - start > 1 && length > PIECE_LENGTH_MAX)
    }

    /// A part of nearly the whole limit would wait until the principal has written nothing for a day.
    fn fits(&self, versions: &[Version]) -> bool {
        self.request.naming == RequestNameSource::Unique
            || self.request.limit.is_none_or(|limit| self.cost(versions) as u64 <= limit / 4)
    }

    /// The cost of all versions.
    fn whole_cost(&self) -> usize {
        let beside_value = self.request.key.len() + ENTRY_LENGTH;
        let of_event = |length: usize| length + length.div_ceil(self.piece_length) * beside_value;
        self.request.events.lengths().map(of_event).sum()
    }

    fn admission(&self, position: usize, part: &[Version]) -> Admission {
        match (self.request.naming, position) {
            (RequestNameSource::Unique, 0) => {
                Admission::With((self.whole_cost() - self.cost(part)) as u64)
            }
            (RequestNameSource::Unique, _) => Admission::Granted,
            _ => Admission::With(0),
        }
    }

    /// Appends parts of these numbers of versions. Returns the outcomes of some of the first, at least one.
    async fn append_parts(
        &self,
        position: usize,
        counts: &[usize],
        versions: &[Version],
        types: &[&str],
    ) -> Vec<Result<TransactionAppended, StreamError>> {
        let mut told = Vec::new();
        if counts.len() > 1 {
            let outcomes = match self.submit(position, counts, versions, types).await {
                Ok(outcomes) => outcomes,
                Err(error) => return vec![Err(error)],
            };
            for (outcome, count) in outcomes.into_iter().zip(counts) {
                match outcome {
                    Ok(appended) if appended.entries.len() == *count => told.push(Ok(appended)),
                    Ok(_) | Err(AppendError::IdempotencyMismatch) => break,
                    // Each of these parts is within the principal's limit.
                    Err(error) => told.push(Err(self.refusal(error, &[]))),
                }
            }
        }
        if told.is_empty() {
            told.push(self.append_part(position, &versions[..counts[0]], types).await);
        }
        told
    }

    /// Appends some of the first `versions`, at least one.
    ///
    /// The leader refuses a write above a principal's whole limit, so a small limit needs short parts. The limit may
    /// have been another one at an earlier attempt. So a part has the full length, or a half, a quarter and so on of it,
    /// and if its idempotency key was used for another length, each length is tried: that writes nothing. A request that
    /// its sender has named may also have grown since then, so the length that the key has appended is tried last.
    async fn append_part(
        &self,
        position: usize,
        versions: &[Version],
        types: &[&str],
    ) -> Result<TransactionAppended, StreamError> {
        let halves = || std::iter::successors(Some(versions.len()), |&n| (n > 1).then_some(n / 2));
        let wanted = halves().find(|count| self.fits(&versions[..*count])).unwrap_or(1);
        for count in std::iter::once(wanted).chain(halves().filter(|count| *count != wanted)) {
            if let Some(appended) = self.append_exactly(position, &versions[..count], types).await?
            {
                return Ok(appended);
            }
        }
        if self.request.naming == RequestNameSource::Given {
            let key = self.part_key(position, false);
            let earlier = self.writing.appended_length(&key, &self.request.writer).await;
            if let Some(part) = earlier.and_then(|count| versions.get(..count))
                && let Some(appended) = self.append_exactly(position, part, types).await?
            {
                return Ok(appended);
            }
        }
        Err(AppendError::IdempotencyMismatch.into())
    }

    /// `None` if the part's idempotency key was used for other versions.
    async fn append_exactly(
        &self,
        position: usize,
        part: &[Version],
        types: &[&str],
    ) -> Result<Option<TransactionAppended>, StreamError> {
        let outcome = self.submit(position, &[part.len()], part, types).await?.pop();
        match outcome.unwrap_or(Err(AppendError::UnknownOutcome)) {
            Ok(appended) if appended.entries.len() == part.len() => Ok(Some(appended)),
            Ok(_) | Err(AppendError::IdempotencyMismatch) => Ok(None),
            Err(error) => Err(self.refusal(error, part)),
        }
    }

    fn part_key(&self, position: usize, is_shared: bool) -> String {
        // A node with another limit makes other pieces. It must append them again, and not refuse them.
        let pieces = self.has_pieces.then_some(self.piece_length);
        derived::stream_part(&self.request.name, pieces, position, is_shared)
    }

    /// Returns the outcomes of the first parts, of which only the last can be an error.
    async fn submit(
        &self,
        position: usize,
        counts: &[usize],
        versions: &[Version],
        types: &[&str],
    ) -> Result<Vec<Result<TransactionAppended, AppendError>>, StreamError> {
        let Stream { writing, request, .. } = self;
        if request.stopping.is_cancelled() {
            return Err(StreamError::Stopping);
        }
        writing.proofs.let_sorter_keep_up().await;
        let start = |place: usize| counts[..place].iter().sum::<usize>();
        let _reservation =
            request.memory.reserve(self.cost(&versions[..start(counts.len())])).await?;
        let operation = |(version, content_type): (&Version, &&str)| {
            let piece = version.piece.map(|(n, all)| (PIECE.to_owned(), format!("{n}/{all}")));
            let metadata = Metadata::new((*content_type).to_owned(), piece.into_iter().collect())?;
            let kind = WriteKind::Put { metadata, value: version.value.clone() };
            Ok(Operation::Write { key: self.request.key.clone(), kind, condition: Condition::None })
        };
        let transaction = |place: usize| {
            let (part, types) = (&versions[start(place)..start(place + 1)], &types[start(place)..]);
            let position = position + start(place);
            let is_all = part.len() == self.request.events.spans.len()
                && part.iter().all(|one| one.piece.is_none());
            let is_shared = request.naming == RequestNameSource::ByBody && !is_all;
            Ok::<_, LeafError>(Transaction {
                operations: part
                    .iter()
                    .zip(types)
                    .map(operation)
                    .collect::<Result<_, LeafError>>()?,
                idempotency_key: Some(self.part_key(position, is_shared)),
                writer: request.writer,
            })
        };
        let is_named = request.naming != RequestNameSource::ByBody;
        let job = |place| {
            let part = &versions[start(place)..start(place + 1)];
            let admission = self.admission(position + start(place), part);
            Ok(Job::StreamPart { transaction: transaction(place)?, is_named, admission })
        };
        let jobs = (0..counts.len()).map(job).collect::<Result<_, LeafError>>()?;
        let mut outcomes = writing.append_jobs(jobs, Order::Parts).await;
        if let Some(failed) = outcomes.iter().position(Result::is_err) {
            outcomes.truncate(failed + 1);
            if outcomes[failed] == Err(AppendError::Erased) {
                // The part is built again, so other requests pay for no copy.
                let compared = writing.replay_erased(transaction(failed)?);
                let compared = tokio::time::timeout(REQUEST_TIMEOUT, compared).await;
                outcomes[failed] = compared.unwrap_or(Err(AppendError::UnknownOutcome));
            }
        }
        Ok(outcomes.into_iter().map(|one| one.map(UnitAppended::into_transaction)).collect())
    }

    fn cost(&self, versions: &[Version]) -> usize {
        versions.iter().map(|one| self.request.key.len() + one.value.len() + ENTRY_LENGTH).sum()
    }

    /// Tells apart what an operator can put right.
    fn refusal(&self, error: AppendError, part: &[Version]) -> StreamError {
        let is_unique = self.request.naming == RequestNameSource::Unique;
        let cost = if is_unique { self.whole_cost() } else { self.cost(part) };
        let is_above_limit = self.request.limit.is_some_and(|limit| cost as u64 > limit);
        match error {
            AppendError::NotAllowed(refusal) if is_above_limit && !refusal.unknown_client => {
                StreamError::AboveLimit(refusal.rule)
            }
            AppendError::Invalid { .. } | AppendError::TooLarge { .. } => {
                StreamError::LeaderDiffers(error)
            }
            error => error.into(),
        }
    }
}

impl Version {
    fn content_type(&self) -> &'static str {
        if self.piece.is_some() { "" } else { event_content_type(&self.value) }
    }
}

fn pieces(event: Bytes, length: usize) -> impl Iterator<Item = Version> {
    let all = event.len().div_ceil(length);
    (0..all).map(move |place| {
        let range = place * length..event.len().min((place + 1) * length);
        Version { value: event.slice(range), piece: (all > 1).then_some((place + 1, all)) }
    })
}
