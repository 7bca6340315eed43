//! The members of the cluster, and changes to them. Any node takes a request and forwards it to the leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use prost::Message as _;
use scribe_store::internal::spawn;
use tokio::time::Instant;

use super::status::status;
use super::{Node, REQUEST_TIMEOUT};
use crate::cluster::address::is_unspecified;
use crate::cluster::files::{CERTIFICATE_VALIDITY, ClusterFiles, FilesError};
use crate::cluster::messages::{
    AdminAnswer, AdminRequest, JoinAnswer, JoinRequest, StatusAnswer, admin, kind, parts,
};
use crate::cluster::peer::{
    CallError, JoinToken, Lane, Redeem, Server, ServerStats, TokenBook, TokenError, Wait,
};
use crate::codec::hex;
use crate::consensus::{ConsensusError, Leadership, Member, NodeId, PeerAddress};
use crate::keys::LastSigned;

const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest time for a change of the cluster. It may wait for an election and for replication.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest time for a majority to confirm the leader before a change.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(3);
const ADMIN_PAUSE: Duration = Duration::from_millis(200);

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

/// A change that an operator asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// Make a learner a voter.
    Promote(NodeId),
    /// Remove a member for good.
    Remove(NodeId),
    /// Replace a voter by a learner.
    Replace {
        /// The voter that leaves.
        old: NodeId,
        /// The learner that takes its place.
        by: NodeId,
    },
    /// Hand leadership to a voter.
    Transfer(NodeId),
}

/// A member and its status.
#[derive(Debug, Clone)]
pub struct MemberStatus {
    /// The member, by the membership.
    pub member: Member,
    /// Its own report, or why it did not answer.
    pub status: Result<StatusAnswer, String>,
}

impl Node {
    /// Whether this node runs alone: it has no peers, and no node can join it.
    pub fn is_alone(&self) -> bool {
        self.inner.files.is_none()
    }

    /// The cluster this node is a member of, in hexadecimal; `None` on a node that runs alone.
    pub fn cluster_id(&self) -> Option<String> {
        let files = self.inner.files.as_ref()?;
        Some(hex(&files.cluster_id))
    }

    /// This node's address for other nodes, with the port that the system chose.
    pub fn raft_addr(&self) -> &str {
        &self.inner.options.raft_addr
    }

    /// Every member that this node knows. Empty before a new node has heard from its cluster.
    pub fn members(&self) -> Vec<Member> {
        self.inner.consensus.members()
    }

    /// Counters of the connections from other nodes; `None` on a node that runs alone.
    pub fn peer_server_stats(&self) -> Option<ServerStats> {
        self.inner.raft_server.lock().as_ref().map(Server::stats)
    }

    /// Every member with its status. A member that does not answer within a second has an error.
    pub async fn cluster_status(&self) -> Vec<MemberStatus> {
        let asked = self.inner.consensus.members().into_iter().map(|member| async move {
            MemberStatus { status: self.status_of(member.node_id).await, member }
        });
        join_all(asked).await
    }

    pub(super) async fn status_of(&self, id: NodeId) -> Result<StatusAnswer, String> {
        match id == self.inner.consensus.node_id() {
            true => Ok(status(self).await),
            false => self.ask_status(id).await,
        }
    }

    pub(super) async fn ask_status(&self, id: NodeId) -> Result<StatusAnswer, String> {
        let wait = Wait::Deadline(STATUS_TIMEOUT);
        let body = self.inner.consensus.call(id, Lane::Control, kind::STATUS, Vec::new(), wait);
        let status = match body.await {
            Ok(body) => StatusAnswer::decode(body).map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        self.inner.gate.hear(id, status.as_ref().ok());
        status
    }

    /// Has the leader change the cluster.
    ///
    /// # Errors
    /// The change breaks a rule, or no leader answered in time.
    pub async fn administer(&self, change: Change) -> Result<(), AdminError> {
        let (action, node_id, by) = match change {
            Change::Promote(id) => (admin::PROMOTE, id, 0),
            Change::Remove(id) => (admin::REMOVE, id, 0),
            Change::Replace { old, by } => (admin::REPLACE, old, by),
            Change::Transfer(id) => (admin::TRANSFER, id, 0),
        };
        let request = AdminRequest { action, node_id, by, ..AdminRequest::default() };
        self.ask_leader(request).await.map(drop)
    }

    /// Has the leader carry out a request. Repeats it while there is no leader.
    pub(super) async fn ask_leader(
        &self,
        request: AdminRequest,
    ) -> Result<AdminAnswer, AdminError> {
        let consensus = &self.inner.consensus;
        let deadline = Instant::now() + ADMIN_TIMEOUT;
        let mut asking = Asking::default();
        while Instant::now() < deadline {
            let leadership = *self.inner.leadership.borrow();
            let answer = match leadership {
                Leadership::Leading { .. } => {
                    let (node, request) = (self.clone(), request.clone());
                    // A task of its own finishes the change even if this caller gives up.
                    let here = spawn(async move {
                        let own = node.inner.consensus.node_id();
                        node.administer_here(own, request).await
                    });
                    match tokio::time::timeout_at(deadline, here).await {
                        Ok(Ok(answer)) => answer,
                        Ok(Err(error)) => return Err(AdminError::Unavailable(error.to_string())),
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
                        .call(leader, Lane::Forward, kind::ADMIN, parts(&request), wait)
                        .await;
                    match asked.map(AdminAnswer::decode) {
                        Ok(Ok(answer)) => answer,
                        Ok(Err(error)) => return Err(AdminError::Unavailable(error.to_string())),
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

    /// Carries out a request if this node leads.
    pub(super) async fn administer_here(
        &self,
        sender: NodeId,
        request: AdminRequest,
    ) -> AdminAnswer {
        let consensus = &self.inner.consensus;
        let own = consensus.node_id();
        let id = request.node_id;
        if request.action == admin::SET_ADDRESS {
            // First: this node may need the moved node for its majority, or to have a leader.
            match self.update_address(sender, id, request.address()).await {
                Ok(()) if sender == id => {}
                Ok(()) => return AdminAnswer::default(),
                Err(text) => return AdminAnswer::refused(text),
            }
        }
        let deposed = || AdminAnswer::unavailable("this node does not lead".to_owned());
        let Leadership::Leading { term } = *self.inner.leadership.borrow() else {
            return deposed();
        };
        if request.action == admin::MARK_TIME {
            return self.mark_time_here(request.time_ms, term).await;
        }
        // Without a majority, a change could be neither finished nor undone.
        let confirmed =
            tokio::time::timeout(MAJORITY_TIMEOUT, consensus.leader_barrier(term)).await;
        if !consensus.is_leader() || self.health().current_term != term {
            return deposed();
        }
        if !matches!(confirmed, Ok(Ok(()))) {
            let silent: Vec<NodeId> = consensus
                .members()
                .into_iter()
                .filter(|member| member.voter)
                .filter(|member| member.last_seen.is_none_or(|seen| seen > MAJORITY_TIMEOUT))
                .map(|member| member.node_id)
                .collect();
            return AdminAnswer {
                outcome: admin::REFUSED,
                text: format!(
                    "a majority of the voters must be reachable to change the cluster; not reachable: {silent:?}"
                ),
                hint: Some(
                    "start them again; if they are lost for good, see docs/cluster.md, A majority is lost".to_owned(),
                ),
                ..AdminAnswer::default()
            };
        }
        let done = match request.action {
            admin::PROMOTE => self.promote(id, request.by_itself).await,
            // A leader cannot remove itself: the next leader does it.
            admin::REMOVE | admin::REPLACE if id == own && consensus.voters().len() > 1 => {
                self.hand_over().await;
                return AdminAnswer::unavailable("leadership is being handed over".to_owned());
            }
            admin::REPLACE if id == own => {
                let by = request.by;
                return AdminAnswer {
                    hint: Some(format!(
                        "`scribe cluster promote {by}`, then `scribe cluster remove {id}`"
                    )),
                    ..AdminAnswer::refused(
                        "the only voter cannot be replaced in one step: no other node can lead"
                            .to_owned(),
                    )
                };
            }
            admin::REMOVE => consensus.remove(id, &self.caught_up_members().await.1).await,
            admin::REPLACE => {
                let answering = self.caught_up_members().await.1;
                consensus.replace(id, request.by, &answering).await
            }
            admin::TRANSFER if id == own => Ok(()),
            admin::TRANSFER => self.transfer(id).await,
            admin::SET_ADDRESS => consensus.set_address(id, request.address()).await,
            admin::ADMIT => match self.admit_member(request.address(), request.level).await {
                Ok(node_id) => {
                    return AdminAnswer { node_id, ..AdminAnswer::default() };
                }
                Err(error) => Err(error),
            },
            admin::ROTATE_KEY => return self.rotate_here().await,
            admin::RECORD_ARCHIVE => return self.record_archive_here().await,
            admin::DECLARE_INDEX => return self.declare_here(sender, &request).await,
            admin::RAISE_LEVEL => return self.raise_here(&request).await,
            other => Err(ConsensusError::Refused(format!("unknown request {other}"))),
        };
        match done {
            Ok(()) => {
                let change = admin::name(request.action);
                tracing::info!(change, node = id, "cluster changed");
                AdminAnswer::default()
            }
            Err(ConsensusError::Refused(text)) => AdminAnswer::refused(text),
            Err(error) => {
                AdminAnswer { begun: true, ..AdminAnswer::unavailable(error.to_string()) }
            }
        }
    }

    pub(super) fn wants_vote(&self) -> bool {
        let own = self.inner.consensus.node_id();
        let mut members = self.members().into_iter();
        !self.inner.options.stay_learner
            && members.any(|member| member.node_id == own && !member.voter)
    }

    /// Makes a learner a voter. If it asked by itself and there is one voter, a second learner must come along.
    async fn promote(&self, id: NodeId, by_itself: bool) -> Result<(), ConsensusError> {
        let consensus = &self.inner.consensus;
        let (statuses, caught_up) = self.caught_up_members().await;
        let mut ids = BTreeSet::from([id]);
        if by_itself && consensus.voters().len() == 1 {
            let second = statuses.iter().find(|other| {
                other.member.node_id != id
                    && other.status.as_ref().is_ok_and(|said| said.wants_vote)
                    && caught_up.contains(&other.member.node_id)
            });
            ids.extend(second.map(|other| other.member.node_id));
        }
        consensus.promote(&ids, &caught_up, by_itself).await
    }

    /// Notes a new address of node `id`. The node itself may say so, because its certificate proves who it is. The
    /// word of another node counts only if `id` answers there.
    pub(super) async fn update_address(
        &self,
        sender: NodeId,
        id: NodeId,
        address: PeerAddress,
    ) -> Result<(), String> {
        let consensus = &self.inner.consensus;
        check_address(&address).map_err(|error| error.to_string())?;
        if id == consensus.node_id() || !consensus.knows(id) {
            return Err(format!("node {sender} cannot set the address of node {id}"));
        }
        let known = consensus.peer_address(id);
        if known.as_ref().map(|known| &known.raft_addr) == Some(&address.raft_addr) {
            return Ok(());
        }
        // A node that still answers at its old address has not moved.
        if known.is_some() && self.ask_status(id).await.is_ok() {
            return Err(format!(
                "node {id} still answers at its old address: a copy of its directories is not a new node"
            ));
        }
        consensus.learn_address(id, address.clone());
        if sender != id && self.ask_status(id).await.is_err() {
            if let Some(known) = known {
                consensus.learn_address(id, known);
            }
            return Err(format!("node {id} does not answer at {}", address.raft_addr));
        }
        let (from, to) = (known.unwrap_or_default().raft_addr, address.raft_addr);
        tracing::info!(node = id, from, to, "a node has moved to another address");
        Ok(())
    }

    /// Hands leadership to `id` and waits for the next leader.
    async fn transfer(&self, id: NodeId) -> Result<(), ConsensusError> {
        // The leader takes no write once it has named its successor.
        let is_voter = self.inner.consensus.voters().contains(&id);
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        while is_voter && !self.caught_up_members().await.1.contains(&id) {
            if Instant::now() >= deadline {
                return Err(ConsensusError::Refused(format!(
                    "node {id} did not take leadership over: it does not answer, or has not caught up"
                )));
            }
            tokio::time::sleep(ADMIN_PAUSE).await;
        }
        let mut leadership = self.inner.consensus.leadership();
        self.inner.consensus.transfer_leader(id).await?;
        let taken =
            leadership.wait_for(|now| matches!(now, Leadership::Waiting { leader: Some(_) }));
        let taken = tokio::time::timeout(REQUEST_TIMEOUT / 2, taken).await;
        match taken.ok().and_then(Result::ok).map(|now| *now) {
            Some(Leadership::Waiting { leader: Some(leader) }) if leader == id => Ok(()),
            Some(Leadership::Waiting { leader: Some(leader) }) => Err(ConsensusError::Refused(
                format!("node {id} did not take leadership over, node {leader} leads now"),
            )),
            _ => Err(ConsensusError::Refused(format!(
                "node {id} did not take leadership over in time: it may be unreachable or lag"
            ))),
        }
    }

    async fn admit_member(
        &self,
        address: PeerAddress,
        level_max: u32,
    ) -> Result<NodeId, ConsensusError> {
        check_address(&address).map_err(|error| ConsensusError::Refused(error.to_string()))?;
        let _changing = self.inner.gate.changing.lock().await;
        let node_id = self.inner.consensus.allocate_node_id().await?;
        // Only now: each frame that raises the level and was proposed before is applied.
        self.expect_may_join(level_max)?;
        self.inner.consensus.add_learner(node_id, address).await?;
        tracing::info!(node = node_id, "new node admitted");
        Ok(node_id)
    }

    /// This member's files, if it may admit nodes. A member without a record of what was signed must not hand out the
    /// ledger's key: the new node could sign a second history.
    fn may_admit(&self) -> Result<&ClusterFiles, AdminError> {
        if let Some(reason) = self.inner.keys.withheld() {
            return Err(AdminError::Unavailable(reason.to_owned()));
        }
        self.inner.files.as_ref().ok_or_else(alone)
    }

    /// Makes a token with which one new node can join through this member until it expires.
    ///
    /// # Errors
    /// This node runs alone, its keys are withheld, or the system refused.
    pub fn join_token(&self, validity: Duration) -> Result<JoinToken, AdminError> {
        let files = self.may_admit()?;
        let fingerprint = match &self.inner.tls {
            Some(_) => files.ca()?.fingerprint(),
            None => [0; 32],
        };
        let token = TokenBook::new(files.dir()).issue(
            vec![self.inner.options.raft_addr.clone()],
            fingerprint,
            validity.as_millis() as u64,
            &self.inner.options.world,
        )?;
        Ok(token)
    }

    /// Admits a node with a valid token: gives it an id, a certificate and the keys of a member.
    ///
    /// # Errors
    /// The token is unknown, used or expired, or there is no leader.
    pub(super) async fn answer_join(&self, request: JoinRequest) -> Result<JoinAnswer, AdminError> {
        let files = self.may_admit()?;
        // Checked before the token is used up.
        if self.inner.consensus.current_leader().await.is_none() {
            return Err(AdminError::Unavailable(
                "a node cannot join without a leader; the token stays good, try again".to_owned(),
            ));
        }
        check_address(&PeerAddress {
            raft_addr: request.raft_addr.clone(),
            http_addr: request.http_addr.clone(),
        })?;
        // A leader that lost its majority does not know it yet.
        if let Err(error) = self.barrier().await {
            return Err(AdminError::Unavailable(format!(
                "a node cannot join now: {error}; the token stays good, try again"
            )));
        }
        self.expect_may_join(request.level_max)?;
        let secret = request.secret.as_ref().try_into().map_err(|_| {
            token_refused(&format!("a secret is 32 bytes, found {}", request.secret.len()))
        })?;
        let (book, now_ms) = (TokenBook::new(files.dir()), self.inner.options.world.now_ms());
        // Crash here: the token is used up, and the node may not have joined. It needs a new token.
        let redeemed = crate::world::blocking::run(move || book.redeem(&secret, now_ms))
            .await
            .map_err(|error| AdminError::Unavailable(error.to_string()))??;
        match redeemed {
            Redeem::Ok => {}
            Redeem::Expired => return Err(token_refused("the token has expired")),
            Redeem::Used => {
                return Err(token_refused("the token was used before: each lets one node in"));
            }
            Redeem::Unknown => {
                return Err(token_refused("the token was not given out by this member"));
            }
        }
        let admitted = self
            .ask_leader(AdminRequest {
                action: admin::ADMIT,
                level: request.level_max,
                raft_addr: request.raft_addr.clone(),
                http_addr: request.http_addr.clone(),
                ..AdminRequest::default()
            })
            .await
            .map_err(|error| token_refused(&format!("{error}; the token is used up")))?;
        let certificate = files
            .ca()?
            .issue(
                admitted.node_id,
                &request.certificate_request,
                // The other members would refuse a certificate that a fast clock has dated.
                &self.inner.options.world.with_clock(Arc::new(self.inner.time.clone())),
                CERTIFICATE_VALIDITY,
            )
            .map_err(FilesError::from)?;
        let (ca_certificate, ca_key) = files.ca_texts()?;
        let mut ledger_keys = self.signing_texts().into_iter();
        let recorded = LastSigned::load(files.dir()).map_err(FilesError::from)?;
        Ok(JoinAnswer {
            cluster_id: Bytes::copy_from_slice(&files.cluster_id),
            node_id: admitted.node_id,
            certificate,
            ca_certificate,
            ca_key,
            ledger_key: ledger_keys.next().unwrap_or_default(),
            more_ledger_keys: ledger_keys.collect(),
            recorded: recorded.map_or_else(String::new, |last| last.to_text()),
        })
    }

    /// Uses the new certificates in the key directory. Closes no connection.
    ///
    /// # Errors
    /// The new files do not belong together or to this node. The old ones stay in use.
    pub fn reload_certificates(&self) -> Result<(), FilesError> {
        match (&self.inner.files, &self.inner.tls) {
            (Some(files), Some(identity)) => files.reload(identity),
            _ => Ok(()),
        }
    }
}

fn token_refused(rule: &str) -> AdminError {
    AdminError::Refused {
        rule: rule.to_owned(),
        hint: Some("make a new one with `scribe cluster token`".to_owned()),
    }
}

fn alone() -> AdminError {
    AdminError::Refused {
        rule: "this node runs alone: no other node can join it".to_owned(),
        hint: Some(
            "stop it, run `scribe cluster init` with the same --data-dir and --key-dir, and start it again".to_owned(),
        ),
    }
}

/// Checks that both addresses are `host:port`. They get replicated, so the leader checks them first.
fn check_address(address: &PeerAddress) -> Result<(), AdminError> {
    for text in [&address.raft_addr, &address.http_addr] {
        let port = text.rsplit_once(':').and_then(|(host, port)| {
            let port: u16 = port.parse().ok()?;
            (!host.is_empty() && port > 0).then_some(port)
        });
        let plain = text.chars().all(|c| c.is_ascii_graphic());
        if is_unspecified(text) {
            return Err(AdminError::Refused {
                rule: format!("an address must be reachable for other nodes, found `{text}`"),
                hint: None,
            });
        }
        if port.is_none() || !plain || text.len() > crate::limits::ADDRESS_LENGTH_MAX {
            let shown: String = text.chars().take(200).collect();
            return Err(AdminError::Refused {
                rule: format!(
                    "an address is `host:port` of at most {} visible ASCII characters, found `{}`",
                    crate::limits::ADDRESS_LENGTH_MAX,
                    shown.escape_debug()
                ),
                hint: None,
            });
        }
    }
    Ok(())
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
