//! Answers the requests of other nodes.
//!
//! Raft messages go to the consensus module. A forwarded write is appended if this node leads, else refused.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message as _;
use scribe_proof::index::TreeSize;
use scribe_proof::leaf::SystemKind;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::base::REQUEST_TIMEOUT;
use super::members::OwnMember;
use super::status::status;
use super::{Inner, Node};
use crate::cluster::admin::Admin;
use crate::cluster::messages::{
    AdminAnswer, ArchiveMessage, CheckpointMessage, CosignAnswer, CosignRequest, JoinRequest,
    LedgerKeysMessage, LinksAnswer, MalformedMessage, PublishRequest, ResultRequest, StatusAnswer,
    code, kind, parts,
};
use crate::cluster::peer::{Handler, Lane, RefusalCode, RemoteError, Request, Response};
use crate::consensus::{ConsensusNode, Leadership, NodeId};
use crate::ledger::system::parse_node_key;
use crate::limits;
use crate::sequencer::UnitAppended;
use crate::sequencer::error::AppendError;
use crate::sequencer::job::{Attempt, ForwardAnswer, ForwardRequest, Job, OutcomeMessage};
use crate::sequencer::order::Order;

/// A leader does not wait for a slow voter. Without a limit, its tree heads would fill the lane that heartbeats need.
const TREE_HEADS_WAITING_MAX: usize = 128;

pub(super) struct Service {
    node: Weak<Inner>,
    consensus: ConsensusNode,
    /// Limits the join requests that are answered at once.
    joining: Arc<Semaphore>,
    tree_heads: Arc<Semaphore>,
}

impl Service {
    pub(super) fn new(node: &Node) -> Self {
        Self {
            node: Arc::downgrade(&node.inner),
            consensus: node.base().consensus.clone(),
            joining: Arc::new(Semaphore::new(limits::JOINS_AT_ONCE_MAX)),
            tree_heads: Arc::new(Semaphore::new(TREE_HEADS_WAITING_MAX)),
        }
    }
}

impl Handler for Service {
    fn admit(&self, sender: NodeId) -> Result<(), (RefusalCode, String)> {
        self.consensus.admit(sender)
    }

    fn closed(&self, sender: NodeId) {
        self.consensus.closed(sender);
    }

    fn body_length_max(&self, lane: Lane, kind: u8) -> usize {
        match (lane, kind) {
            (Lane::Forward, kind::FORWARD) => limits::FORWARD_LENGTH_MAX,
            _ => Handler::body_length_max(&self.consensus, lane, kind),
        }
    }

    fn handle(&self, request: Request) -> BoxFuture<'static, Result<Response, RemoteError>> {
        let node = self.node.clone();
        let consensus = self.consensus.clone();
        let joining = Arc::clone(&self.joining);
        let is_tree_head = matches!(request.kind, kind::COSIGN | kind::CHECKPOINT);
        let tree_heads = is_tree_head.then(|| Arc::clone(&self.tree_heads));
        Box::pin(async move {
            let (Some(sender), false) = (request.sender, request.lane == Lane::Join) else {
                // A node without a certificate may only join.
                let Ok(_place) = joining.try_acquire() else {
                    return Err(unavailable("too many nodes are joining now, try again"));
                };
                return match (request.kind, node.upgrade()) {
                    (kind::JOIN, Some(inner)) => join(&Node { inner }, request.body).await,
                    _ => Err(refused("only a join request is allowed on this lane")),
                };
            };
            consensus.expect_known(sender, request.kind)?;
            if ConsensusNode::answers(request.kind) {
                return consensus.respond(sender, request).await;
            }
            let node = Node::of(&node).ok_or_else(|| unavailable("the node is stopping"))?;
            let Ok(_place) = tree_heads.map(Semaphore::try_acquire_owned).transpose() else {
                return Err(unavailable("earlier tree heads wait for this node's disk"));
            };
            answer(&node, sender, request).await
        })
    }
}

async fn answer(node: &Node, sender: NodeId, request: Request) -> Result<Response, RemoteError> {
    let body = request.body;
    match request.kind {
        kind::FORWARD => forward(node, sender, body).await,
        kind::COSIGN => {
            let request = CosignRequest::decode(body).map_err(|error| malformed(&error))?;
            let size = TreeSize::new(request.size);
            if request.state {
                let hash = node
                    .base()
                    .publisher
                    .state_hash(request.subject, size)
                    .await
                    .map_err(unavailable)?;
                let root = Bytes::copy_from_slice(hash.as_bytes());
                return Ok(reply(&CosignAnswer { root, signature: String::new() }));
            }
            let cosigned = async {
                node.inner.archiving.expect_archived_first(sender, size).await?;
                node.base().publisher.cosign(size).await.map_err(|error| error.to_string())
            };
            let (root, signature) = cosigned.await.map_err(|reason| {
                tracing::warn!(
                    size = request.size,
                    reason,
                    "this node does not cosign a tree head"
                );
                unavailable(reason)
            })?;
            Ok(reply(&CosignAnswer {
                root: Bytes::copy_from_slice(root.as_bytes()),
                signature: signature.to_line(),
            }))
        }
        kind::PUBLISH => {
            let request = PublishRequest::decode(body).map_err(|error| malformed(&error))?;
            if !matches!(*node.base().leadership.borrow(), Leadership::Leading { .. }) {
                return Err(unavailable("this node does not lead"));
            }
            if request.state {
                let subject =
                    node.base().sorting().subject(request.subject).await.map_err(unavailable)?;
                let made =
                    node.inner.proofs.make_state(&subject, TreeSize::new(request.size)).await;
                let note = made.map_err(unavailable)?.note.clone();
                return Ok(reply(&CheckpointMessage { note }));
            }
            let wait = Duration::from_millis(limits::PUBLISH_WAIT_MS);
            let published = node
                .base()
                .publisher
                .wait(TreeSize::new(request.size), wait)
                .await
                .map_err(unavailable)?;
            Ok(reply(&CheckpointMessage { note: published.note.clone() }))
        }
        kind::ARCHIVE => {
            let request = ArchiveMessage::decode(body).map_err(|error| malformed(&error))?;
            Ok(reply(
                &node.inner.archiving.answer_archive(sender, request).await.map_err(unavailable)?,
            ))
        }
        kind::CHECKPOINT => {
            let message = CheckpointMessage::decode(body).map_err(|error| malformed(&error))?;
            let taken = node.base().publisher.take(&message.note).await;
            taken.map_err(unavailable)?;
            Ok(Response::default())
        }
        kind::LEDGER_KEYS => {
            let message = LedgerKeysMessage::read(body).map_err(|error| malformed(&error))?;
            let answer = node.inner.rotation.ledger_keys_message(message).await;
            Ok(reply(&answer.map_err(|reason| refused(&reason))?))
        }
        kind::RESULT => {
            let request = ResultRequest::decode(body).map_err(|error| malformed(&error))?;
            let answer = node.inner.proofs.answer_result(request).await;
            Ok(reply(&answer.map_err(unavailable)?))
        }
        kind::STATUS => Ok(reply(&status(node).await)),
        kind::LINKS => {
            Ok(reply(&LinksAnswer { unreachable: node.inner.members.unreachable_voters().await }))
        }
        kind::DISK => match node.inner.members.disk_problem().await {
            Some(problem) => Err(unavailable(problem)),
            None => Ok(reply(&())),
        },
        kind::ADMIN => {
            let request = Admin::decode(body).map_err(|error| malformed(&error))?;
            Ok(reply(&node.administer_here(sender, request).await))
        }
        other => Err(malformed(&format_args!("message kind 0x{other:02x} is not known"))),
    }
}

/// Checks the jobs of a member. It may announce only its own key, so that no member names keys for others.
///
/// Access rules are no exception: a member is believed on who asked, see SECURITY.md.
fn may_forward(sender: NodeId, job: &Job) -> Result<(), MalformedMessage> {
    let Job::System { subtype, body } = job else {
        return Ok(());
    };
    let own = *subtype == SystemKind::NodeKey as u16
        && parse_node_key(body).is_some_and(|(id, _)| id == sender);
    if own {
        return Ok(());
    }
    Err(MalformedMessage(format!(
        "a system entry of subtype {subtype}: a member announces its own key and nothing else"
    )))
}

/// Appends the writes of another node's clients, if this node leads.
async fn forward(node: &Node, sender: NodeId, body: Bytes) -> Result<Response, RemoteError> {
    let request = ForwardRequest::read(body).map_err(|error| malformed(&error))?;
    let steady_ms = || node.base().options.world.steady_ms();
    if request.has_expired(steady_ms()) {
        return Ok(reply(&ForwardAnswer {
            outcomes: Vec::new(),
            steady_ms: steady_ms(),
            expired: true,
        }));
    }
    let jobs = request
        .jobs
        .into_iter()
        .chain(request.more)
        .map(|message| {
            let attempt = Attempt::from_message(message, sender)?;
            may_forward(sender, &attempt.job).map(|()| attempt)
        })
        .collect::<Result<Vec<_>, MalformedMessage>>()
        .map_err(|error| malformed(&error))?;
    let leads = matches!(*node.base().leadership.borrow(), Leadership::Leading { .. });
    let outcomes = if leads {
        node.inner
            .writing
            .append_here(jobs, Order::from_code(request.order), Instant::now() + REQUEST_TIMEOUT)
            .await
    } else {
        // Forwarded once only: the sender looks for the leader again.
        vec![Err(AppendError::NotLeader { leader: None }); jobs.len()]
    };
    if request.publish
        && let Some(size) = outcomes.iter().flatten().map(UnitAppended::tree_size).max()
    {
        node.base().publisher.want(size);
    }
    let outcomes = outcomes.iter().map(OutcomeMessage::new).collect();
    Ok(reply(&ForwardAnswer { outcomes, steady_ms: steady_ms(), expired: false }))
}

async fn join(node: &Node, body: Bytes) -> Result<Response, RemoteError> {
    let request = JoinRequest::decode(body).map_err(|error| malformed(&error))?;
    Ok(reply(&node.inner.members.answer_join(request).await?))
}

fn reply(message: &impl prost::Message) -> Response {
    Response { parts: parts(message) }
}

fn malformed(error: &dyn std::fmt::Display) -> RemoteError {
    RemoteError { code: code::MALFORMED, text: error.to_string() }
}

fn unavailable(reason: impl std::fmt::Display) -> RemoteError {
    RemoteError { code: code::UNAVAILABLE, text: reason.to_string() }
}

fn refused(text: &str) -> RemoteError {
    RemoteError { code: code::REFUSED, text: text.to_owned() }
}

impl OwnMember for Inner {
    fn is_ready(self: Arc<Self>) -> bool {
        Node { inner: self }.ready().is_ok()
    }

    fn status(self: Arc<Self>) -> BoxFuture<'static, StatusAnswer> {
        Box::pin(async { status(&Node { inner: self }).await })
    }

    fn administer(self: Arc<Self>, request: Admin) -> BoxFuture<'static, AdminAnswer> {
        let own = self.base.consensus.node_id();
        Box::pin(async move { Node { inner: self }.administer_here(own, request).await })
    }
}
