//! Forwards writes from this node to the leader, several in one message.
//!
//! The leader never forwards a forwarded write, so there are no loops. If a message certainly was not sent, the error
//! says that nothing was written. If the answer is lost, the outcome is unknown.
//!
//! A message expires soon. Otherwise one that a stalled link delivers late could undo the writes that its client has made
//! since. An expired write is sent again only if its client still waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use super::UnitOutcome;
use super::error::AppendError;
use super::job::{Attempt, ForwardAnswer, ForwardRequest, JOBS_MAX, OutcomeMessage};
use super::order::{Order, stopped};
use crate::cluster::messages::{code, kind};
use crate::cluster::peer::{CallError, LONG_FORWARD_LENGTH, Lane, Wait};
use crate::consensus::{ConsensusNode, NodeId};
use crate::limits;
use crate::world::task::spawn;

/// Lifetime of a short message. It doubles with each further attempt, so that a slow link still works.
const LIFETIME_MS: u64 = 1_000;
/// A long message lives as much longer as a link of this speed needs for it.
const SLOW_LINK_BYTES_PER_MS: u64 = 256;
/// A message gets no further job beyond this length.
const MESSAGE_BYTES: usize = 12 * limits::MIB;
/// On a long link, all places for messages stay taken. Then one more message leaves after each such gap, up to a limit.
const DISTANT_GAP: Duration = Duration::from_millis(4);
const DISTANT_MESSAGES_MAX: usize = 40;
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than a jumbo frame: a link with a wrong MTU passes short messages, so their answers prove nothing.
const PROBE_LENGTH: usize = 10_000;

/// An estimate of the leader's steady clock, from its last response. No wall clock has a part in it. After a change of
/// leader the estimate is wrong, the first message expires, and that response corrects it.
#[derive(Debug)]
struct LeaderClock {
    started: Instant,
    /// The leader's clock at `started`, modulo 2⁶⁴.
    offset_ms: AtomicU64,
}

impl LeaderClock {
    fn now_ms(&self) -> u64 {
        self.offset_ms.load(Ordering::Relaxed).wrapping_add(self.elapsed_ms())
    }

    fn hear(&self, steady_ms: u64) {
        self.offset_ms.store(steady_ms.wrapping_sub(self.elapsed_ms()), Ordering::Relaxed);
    }

    fn elapsed_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }
}

struct Item {
    leader: NodeId,
    attempt: Attempt,
    reply: oneshot::Sender<UnitOutcome>,
}

impl Item {
    fn is_long(&self) -> bool {
        self.attempt.job.byte_length() >= LONG_FORWARD_LENGTH
    }
}

/// The queue of the forwarding task. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Forwarder {
    sender: mpsc::Sender<Item>,
    link: Arc<Link>,
}

#[derive(Debug)]
struct Link {
    consensus: ConsensusNode,
    clock: LeaderClock,
    /// Each [`CheckpointWish`] holds a reference.
    wishes: Arc<()>,
    path: Mutex<PathToLeader>,
}

/// What this node knows about the path that its writes take.
#[derive(Debug, Clone, Copy, Default)]
struct PathToLeader {
    leader: Option<NodeId>,
    /// A message of [`PROBE_LENGTH`] was answered, and so was each message since.
    is_open: bool,
    failed_probes: u32,
}

/// While one exists, the leader begins a checkpoint after each forwarded message. To ask later costs a round trip.
#[derive(Debug)]
pub(crate) struct CheckpointWish {
    _counted: Arc<()>,
}

impl Forwarder {
    /// Starts the task; it ends when every handle is dropped.
    pub(crate) fn start(consensus: ConsensusNode) -> Self {
        let (sender, mut receiver) = mpsc::channel::<Item>(limits::FORWARD_WAITING_MAX);
        let clock = LeaderClock { started: Instant::now(), offset_ms: AtomicU64::new(0) };
        let link =
            Arc::new(Link { consensus, clock, wishes: Arc::default(), path: Mutex::default() });
        let caller = Arc::clone(&link);
        spawn(async move {
            let permits = Arc::new(Semaphore::new(limits::FORWARDS_IN_FLIGHT_MAX));
            let distant_permits = Arc::new(Semaphore::new(DISTANT_MESSAGES_MAX));
            let mut taken: Vec<Item> = Vec::new();
            let mut left_over: Option<Item> = None;
            loop {
                let after_gap = async {
                    tokio::time::sleep(DISTANT_GAP).await;
                    Arc::clone(&distant_permits).acquire_owned().await
                };
                let permit = tokio::select! {
                    biased;
                    permit = Arc::clone(&permits).acquire_owned() => permit,
                    permit = after_gap => permit,
                };
                taken.extend(left_over.take());
                if taken.is_empty() {
                    let Some(item) = receiver.recv().await else { return };
                    taken.push(item);
                }
                let mut bytes: usize =
                    taken.iter().map(|item| item.attempt.job.byte_length()).sum();
                // Waiting jobs share a message, without a timer: while one message travels, the next one fills.
                while taken.len() < limits::FORWARD_JOBS_MAX && bytes < limits::FRAME_BYTES_TARGET {
                    let Ok(item) = receiver.try_recv() else { break };
                    if item.leader != taken[0].leader || item.is_long() != taken[0].is_long() {
                        left_over = Some(item);
                        break;
                    }
                    bytes += item.attempt.job.byte_length();
                    taken.push(item);
                }
                let batch = std::mem::take(&mut taken);
                let link = Arc::clone(&caller);
                spawn(async move {
                    link.send(batch, Order::Each).await;
                    drop(permit);
                });
            }
        });
        Self { sender, link }
    }

    pub(crate) fn wish_checkpoint(&self) -> CheckpointWish {
        CheckpointWish { _counted: Arc::clone(&self.link.wishes) }
    }

    /// For a caller that has given up a message to this leader.
    pub(crate) fn note_no_answer(&self, leader: NodeId) {
        self.link.note(leader, |path| path.is_open = false);
    }

    /// How many probes in a row this leader has not answered.
    pub(crate) fn failed_probes(&self, leader: NodeId) -> u32 {
        let path = self.link.path.lock();
        if path.leader == Some(leader) { path.failed_probes } else { 0 }
    }

    /// Probes the leader after an election, or after an unanswered message. A balancer sends no write to a node
    /// that is not ready, so writes cannot show that the path is open again.
    pub(crate) async fn probe(&self, leader: Option<NodeId>) {
        let link = &self.link;
        let is_open = {
            let mut path = link.path.lock();
            if path.leader != leader {
                *path = PathToLeader { leader, ..PathToLeader::default() };
            }
            path.is_open
        };
        let Some(leader) = leader.filter(|_| !is_open) else { return };
        let padding = vec![Bytes::from_static(&[0; PROBE_LENGTH])];
        let wait = Wait::Deadline(PROBE_TIMEOUT);
        let answer = link.consensus.call(leader, Lane::Forward, kind::STATUS, padding, wait).await;
        link.note_answer(leader, PROBE_LENGTH, &answer);
        link.note(leader, |path| path.failed_probes += u32::from(!path.is_open));
    }

    /// Appends jobs in order, in as many messages as the leader's limit demands.
    pub(crate) async fn append_all(
        &self,
        leader: NodeId,
        jobs: Vec<Attempt>,
        order: Order,
    ) -> Vec<UnitOutcome> {
        let mut outcomes = Vec::with_capacity(jobs.len());
        let mut batch = Vec::with_capacity(jobs.len());
        for attempt in jobs {
            let (reply, outcome) = oneshot::channel();
            batch.push(Item { leader, attempt, reply });
            outcomes.push(outcome);
        }
        self.link.send(batch, order).await;
        let mut results = Vec::with_capacity(outcomes.len());
        for outcome in outcomes {
            results.push(outcome.await.unwrap_or(Err(AppendError::UnknownOutcome)));
        }
        results
    }

    pub(crate) async fn append(&self, leader: NodeId, attempt: Attempt) -> UnitOutcome {
        let (reply, outcome) = oneshot::channel();
        let item = Item { leader, attempt, reply };
        if self.sender.try_send(item).is_err() {
            return Err(AppendError::Overloaded { retry_after_ms: 50 });
        }
        outcome.await.unwrap_or(Err(AppendError::UnknownOutcome))
    }
}

impl Link {
    fn note(&self, leader: NodeId, change: impl FnOnce(&mut PathToLeader)) {
        let mut path = self.path.lock();
        if path.leader == Some(leader) {
            change(&mut path);
        }
    }

    fn note_answer(&self, leader: NodeId, sent_length: usize, answer: &Result<Bytes, CallError>) {
        if !matches!(answer, Ok(_) | Err(CallError::Remote { .. })) {
            self.note(leader, |path| path.is_open = false);
        } else if sent_length >= PROBE_LENGTH {
            self.note(leader, |path| {
                *path = PathToLeader { is_open: true, failed_probes: 0, ..*path }
            });
        }
    }

    /// Responds to each item. A further message leaves when the one before it is answered.
    async fn send(&self, mut batch: Vec<Item>, order: Order) {
        let bytes: usize = batch.iter().map(|item| item.attempt.job.byte_length()).sum();
        let mut lifetime_ms = LIFETIME_MS + bytes as u64 / SLOW_LINK_BYTES_PER_MS;
        loop {
            batch.retain(|item| !item.reply.is_closed());
            let Some(leader) = batch.first().map(|item| item.leader) else { return };
            lifetime_ms = lifetime_ms.min(limits::REQUEST_TIMEOUT_MS);
            let mut outcomes = match self.request(&batch, order, lifetime_ms) {
                Ok(request) => self.call(leader, request).await,
                Err(error) => vec![Err(error)],
            };
            if outcomes.is_empty() {
                lifetime_ms *= 2;
            }
            if outcomes.iter().any(|one| one.as_ref().is_err_and(|error| order.stops_at(error))) {
                outcomes.resize(batch.len(), Err(stopped()));
            }
            for (item, outcome) in batch.drain(..outcomes.len()).zip(outcomes) {
                let _ = item.reply.send(outcome);
            }
        }
    }

    /// A message with the first items, or the error of the very first.
    fn request(
        &self,
        batch: &[Item],
        order: Order,
        lifetime_ms: u64,
    ) -> Result<ForwardRequest, AppendError> {
        let (mut jobs, mut bytes) = (Vec::with_capacity(batch.len().min(JOBS_MAX)), 0);
        for item in batch.iter().take(JOBS_MAX) {
            match item.attempt.to_message() {
                Ok(message) if bytes < MESSAGE_BYTES => jobs.push(message),
                Err(error) if jobs.is_empty() => return Err(error),
                _ => break,
            }
            bytes += item.attempt.job.byte_length();
        }
        Ok(ForwardRequest {
            more: jobs.split_off(limits::FRAME_OPERATIONS_MAX.min(jobs.len())),
            jobs,
            sent_ms: self.clock.now_ms(),
            lifetime_ms,
            order: order.code(),
            publish: Arc::strong_count(&self.wishes) > 1,
        })
    }

    /// The outcomes of the jobs; none if the message has expired, and the leader has not begun them.
    async fn call(&self, leader: NodeId, request: ForwardRequest) -> Vec<UnitOutcome> {
        let all = request.jobs.len() + request.more.len();
        let body: Bytes = request.encode_to_vec().into();
        drop(request);
        let length = body.len();
        let wait = Wait::Deadline(Duration::from_millis(limits::REQUEST_TIMEOUT_MS));
        let call = self.consensus.call(leader, Lane::Forward, kind::FORWARD, vec![body], wait);
        let grace = Duration::from_millis(limits::FORMER_LEADER_GRACE_MS);
        let answer = tokio::select! {
            answer = call => answer,
            () = self.consensus.superseded(leader, grace) => Err(CallError::TimedOut),
        };
        self.note_answer(leader, length, &answer);
        let hear = |answer: &ForwardAnswer| self.clock.hear(answer.steady_ms);
        let failed = match answer {
            Ok(body) => match ForwardAnswer::read(body, all).inspect(hear) {
                Ok(answer) if answer.expired => return Vec::new(),
                Ok(answer) if answer.outcomes.len() == all => {
                    return answer.outcomes.into_iter().map(OutcomeMessage::outcome).collect();
                }
                _ => AppendError::UnknownOutcome,
            },
            Err(error @ (CallError::Unreachable { .. } | CallError::Refused { .. })) => {
                AppendError::Unavailable(format!("leader {leader} was not reached: {error}"))
            }
            Err(CallError::Remote { code, text }) if code::nothing_was_done(code) => {
                AppendError::Unavailable(format!("leader {leader} did not take the write: {text}"))
            }
            // An error of the leader's wire, or of a later version: a part may have been written.
            Err(error @ CallError::Remote { .. }) => {
                tracing::warn!(leader, %error, "forwarded writes have an unknown outcome");
                AppendError::UnknownOutcome
            }
            Err(CallError::Lost { .. } | CallError::TimedOut) => AppendError::UnknownOutcome,
        };
        vec![Err(failed); all]
    }
}
