//! The members of the cluster: their status, requests to the leader, and changes. Any node takes a request and forwards it.

pub(super) mod caught_up;
pub(super) mod changes;
pub(super) mod dependable;
mod disk;
mod joining;
mod level;

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use prost::Message as _;
use tokio::time::Instant;

use super::base::Base;
use crate::cluster::admin::Admin;
use crate::cluster::files::{ClusterFiles, FilesError};
use crate::cluster::messages::{AdminAnswer, StatusAnswer, admin, kind};
use crate::cluster::peer::{CallError, Lane, TlsIdentity, TokenError, Wait};
use crate::consensus::raft::acknowledged::lost_entry;
use crate::consensus::{ConsensusError, Leadership, Member, NodeId, Restriction};
use crate::world::task::spawn;

const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest time for a change of the cluster. It may wait for an election and for replication.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(30);
const ADMIN_PAUSE: Duration = Duration::from_millis(200);
const STOPPED: &str = "the node has stopped";

/// Why the cluster was not changed.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The change breaks a rule.
    #[error("{rule}")]
    Refused {
        /// The rule and what was found.
        rule: String,
        /// What to do.
        hint: Option<String>,
    },
    /// The change is not possible now. It may have been begun.
    #[error("{0}")]
    Unavailable(String),
    /// The system refused to make or store a token.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The files of this member cannot be used.
    #[error(transparent)]
    Files(#[from] FilesError),
}

impl AdminError {
    pub(crate) fn unavailable(reason: impl std::fmt::Display) -> Self {
        Self::Unavailable(reason.to_string())
    }

    /// The next step for the operator, if there is one.
    pub fn hint(&self) -> Option<&str> {
        match self {
            Self::Refused { hint, .. } => hint.as_deref(),
            Self::Token(error) => error.hint(),
            _ => None,
        }
    }
}

impl From<ConsensusError> for AdminError {
    fn from(error: ConsensusError) -> Self {
        match error {
            ConsensusError::Refused(rule) => Self::Refused { rule, hint: None },
            other => Self::Unavailable(other.to_string()),
        }
    }
}

/// A member and its status.
#[derive(Debug, Clone)]
pub struct MemberStatus {
    /// The member, by the membership.
    pub member: Member,
    /// Its own report, or why it did not answer.
    pub status: Result<StatusAnswer, String>,
}

/// This node, asked as any other member is. Its responses need every component, so this component knows no more of it.
pub(crate) trait OwnMember: Send + Sync {
    fn is_ready(self: Arc<Self>) -> bool;
    fn status(self: Arc<Self>) -> BoxFuture<'static, StatusAnswer>;
    fn administer(self: Arc<Self>, request: Admin) -> BoxFuture<'static, AdminAnswer>;
}

#[derive(Debug, Clone)]
pub struct Members {
    base: Arc<Base>,
    state: Arc<State>,
}

#[derive(Debug)]
struct State {
    own: Weak<dyn OwnMember>,
    /// Makes this node a member of a cluster; `None` on a node that runs alone.
    files: Option<ClusterFiles>,
    tls: Option<Arc<TlsIdentity>>,
    /// Held by the leader while it raises the level or admits a node.
    changing_level: tokio::sync::Mutex<()>,
    /// When the last test write began, and how long it took. Its thread holds the lock, so a disk that hangs costs one thread.
    probed: Arc<tokio::sync::Mutex<Option<(Instant, Duration)>>>,
    failures_tolerated: parking_lot::Mutex<Option<u64>>,
}

impl Members {
    pub(crate) fn new(
        base: Arc<Base>,
        own: Weak<dyn OwnMember>,
        files: Option<ClusterFiles>,
        tls: Option<Arc<TlsIdentity>>,
    ) -> Self {
        let state = State {
            own,
            files,
            tls,
            changing_level: Default::default(),
            probed: Arc::default(),
            failures_tolerated: Default::default(),
        };
        Self { base, state: Arc::new(state) }
    }

    /// Whether this node should get traffic.
    pub(crate) fn is_ready(&self) -> bool {
        self.state.own.upgrade().is_some_and(OwnMember::is_ready)
    }

    /// Whether this node hears its leader, or as the leader a majority.
    pub fn is_in_touch(&self) -> bool {
        self.base.connected().is_ok()
    }

    /// Why this node is no longer a member, if so.
    pub fn removed(&self) -> Option<String> {
        self.base.consensus.removed()
    }

    /// Whether this node takes part in its cluster. If not, its view of the members is out of date.
    pub fn may_join_raft(&self) -> Result<(), Restriction> {
        self.base.consensus.may_join_raft()
    }

    /// The address at which a member accepts clients.
    pub fn http_addr(&self, id: NodeId) -> Option<String> {
        self.base.consensus.peer_address(id).map(|address| address.http_addr)
    }

    pub(crate) fn files(&self) -> Option<&ClusterFiles> {
        self.state.files.as_ref()
    }

    /// The other members. Before the first membership: those in the cluster's files.
    pub(crate) fn other_members(&self) -> Vec<NodeId> {
        let members = self.base.consensus.other_members();
        match &self.state.files {
            Some(files) if self.base.consensus.members().is_empty() => {
                let own = self.base.consensus.node_id();
                let voters = files.members.keys().copied();
                voters.filter(|id| *id != own).collect()
            }
            _ => members,
        }
    }

    /// Every member with its status. A member that does not answer within a second has an error.
    pub async fn cluster_status(&self) -> Vec<MemberStatus> {
        let asked = self.base.consensus.members().into_iter().map(|member| async move {
            MemberStatus { status: self.status_of(member.node_id).await, member }
        });
        join_all(asked).await
    }

    pub(crate) async fn status_of(&self, id: NodeId) -> Result<StatusAnswer, String> {
        match id == self.base.consensus.node_id() {
            true => Ok(self.state.own.upgrade().ok_or(STOPPED)?.status().await),
            false => self.ask_status(id).await,
        }
    }

    pub(crate) async fn ask_status(&self, id: NodeId) -> Result<StatusAnswer, String> {
        let wait = Wait::Deadline(STATUS_TIMEOUT);
        let floor = self.base.consensus.acknowledged().floor(id);
        let body = self.base.consensus.call(id, Lane::Control, kind::STATUS, Vec::new(), wait);
        let mut status = match body.await {
            Ok(body) => StatusAnswer::decode(body).map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        // A rolled-back member cannot know of its loss, so this node reports it. A member that resyncs sets `leaving`.
        if let Ok(said) = &mut status
            && let Some(floor) =
                floor.filter(|floor| !said.leaving && said.last_log_index < Some(floor.index.0))
        {
            said.cannot_commit = Some(format!("it {}", lost_entry(floor.index.0)));
            said.not_ready.clone_from(&said.cannot_commit);
        }
        status
    }

    /// Has the leader carry out a request. Repeats it while there is no leader.
    pub(crate) async fn ask_leader(&self, request: Admin) -> Result<AdminAnswer, AdminError> {
        let consensus = &self.base.consensus;
        let deadline = Instant::now() + ADMIN_TIMEOUT;
        let mut asking = Asking::default();
        while Instant::now() < deadline {
            if let Err(restriction) = consensus.may_join_raft() {
                return Err(AdminError::Refused {
                    rule: restriction.to_string(),
                    hint: Some("run this command on another member".to_owned()),
                });
            }
            let leadership = *self.base.leadership.borrow();
            let answer = match leadership {
                Leadership::Leading { .. } => {
                    let stopped = || AdminError::Unavailable(STOPPED.to_owned());
                    let own = self.state.own.upgrade().ok_or_else(stopped)?;
                    // A task of its own finishes the change even if this caller gives up.
                    let here = spawn(own.administer(request.clone()));
                    match tokio::time::timeout_at(deadline, here).await {
                        Ok(Ok(answer)) => answer,
                        Ok(Err(error)) => return Err(AdminError::unavailable(error)),
                        Err(_) => {
                            return Err(AdminError::Unavailable(format!(
                                "the change is not done after {} s and may still be made: look at \
                                 `scribe cluster status`",
                                ADMIN_TIMEOUT.as_secs()
                            )));
                        }
                    }
                }
                Leadership::Waiting { leader: Some(leader) } => {
                    let wait = Wait::Deadline(deadline - Instant::now());
                    let asked = consensus
                        .call(leader, Lane::Forward, kind::ADMIN, request.encode(), wait)
                        .await;
                    match asked.map(AdminAnswer::decode) {
                        Ok(Ok(answer)) => answer,
                        Ok(Err(error)) => return Err(AdminError::unavailable(error)),
                        Err(
                            error @ (CallError::Unreachable { .. } | CallError::Refused { .. }),
                        ) => AdminAnswer::unavailable(error.to_string()),
                        // The leader may have made the change. A second request would fail because of the first.
                        Err(error) => {
                            return Err(AdminError::Unavailable(format!(
                                "the answer of the leader was lost ({error}): the change may have been made, look at \
                                 `scribe cluster status`"
                            )));
                        }
                    }
                }
                Leadership::Waiting { leader: None } | Leadership::Stopped => {
                    AdminAnswer::unavailable("no leader is known".to_owned())
                }
            };
            if let Some(settled) = asking.settle(answer) {
                return settled;
            }
            tokio::time::sleep(ADMIN_PAUSE).await;
        }
        Err(AdminError::Unavailable(asking.last))
    }
}

/// The answers to a request so far. The leader may change in between.
#[derive(Debug)]
struct Asking {
    /// Whether a leader began the change and did not know the outcome.
    begun: bool,
    /// The last reason why the change is not made.
    last: String,
}

impl Default for Asking {
    fn default() -> Self {
        Self { begun: false, last: "no leader is known".to_owned() }
    }
}

impl Asking {
    /// Adds an answer. Returns the result for the caller if the answer settles it.
    fn settle(&mut self, answer: AdminAnswer) -> Option<Result<AdminAnswer, AdminError>> {
        match answer.outcome {
            admin::DONE => Some(Ok(answer)),
            // An earlier leader may have made the change, and this one refuses it for that reason.
            admin::REFUSED if self.begun => Some(Err(AdminError::Unavailable(format!(
                "leadership moved while the change was asked for, and the next leader says: {}; the change may have \
                 been made, look at `scribe cluster status`",
                answer.text
            )))),
            admin::REFUSED => {
                Some(Err(AdminError::Refused { rule: answer.text, hint: answer.hint }))
            }
            _ => {
                self.begun |= answer.begun;
                self.last = answer.text;
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused() -> AdminAnswer {
        AdminAnswer {
            outcome: admin::REFUSED,
            text: "node 3 is no member".to_owned(),
            ..AdminAnswer::default()
        }
    }

    fn begun() -> AdminAnswer {
        AdminAnswer { begun: true, ..AdminAnswer::unavailable("leadership was lost".to_owned()) }
    }

    #[test]
    fn change_that_was_not_begun_is_refused_by_the_first_refusal() {
        let mut asking = Asking::default();
        let nobody = AdminAnswer::unavailable("no leader".to_owned());
        assert!(asking.settle(nobody).is_none());
        assert!(matches!(asking.settle(refused()), Some(Err(AdminError::Refused { .. }))));
        assert!(matches!(asking.settle(AdminAnswer::default()), Some(Ok(_))));
    }

    #[test]
    fn begun_change_stays_unknown_when_the_next_leader_refuses_it() {
        let mut asking = Asking::default();
        assert!(asking.settle(begun()).is_none());
        // The next leaders do not know of it.
        let nobody = AdminAnswer::unavailable("no leader".to_owned());
        assert!(asking.settle(nobody).is_none());
        assert_eq!(asking.last, "no leader");
        match asking.settle(refused()) {
            Some(Err(AdminError::Unavailable(text))) => {
                assert!(text.contains("may have been made"), "{text}");
                assert!(text.contains("node 3 is no member"), "{text}");
            }
            other => panic!("{other:?}"),
        }
    }
}
