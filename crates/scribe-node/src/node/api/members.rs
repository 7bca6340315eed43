//! The members of the cluster, the format level that all of them know, and who may do what.

use std::sync::Arc;
use std::time::Duration;

use scribe_client::wire::{AccessChanged, AccessLogEntry, AccessRequest};
use scribe_proof::hash::Hash;

use crate::access::rules::Rules;
use crate::cluster::files::FilesError;
use crate::cluster::peer::{JoinToken, Server, ServerStats};
use crate::codec::hex;
use crate::consensus::Member;
use crate::node::{
    AccessError, AdminError, AdmitError, Admitted, Change, Feature, FormatLevel, MemberStatus,
    Node, Purpose, ReadError,
};

impl Node {
    /// Whether this node runs alone: it has no peers, and no node can join it.
    pub fn is_alone(&self) -> bool {
        self.base().is_alone
    }

    /// The cluster this node is a member of, in hexadecimal; `None` on a node that runs alone.
    pub fn cluster_id(&self) -> Option<String> {
        let files = self.inner.members.files()?;
        Some(hex(&files.cluster_id))
    }

    /// This node's address for other nodes, with the port that the system chose.
    pub fn raft_addr(&self) -> &str {
        &self.base().options.raft_addr
    }

    /// Every member that this node knows. Empty before a new node has heard from its cluster.
    pub fn members(&self) -> Vec<Member> {
        self.base().consensus.members()
    }

    /// Counters of the connections from other nodes; `None` on a node that runs alone.
    pub fn peer_server_stats(&self) -> Option<ServerStats> {
        self.inner.raft_server.lock().as_ref().map(Server::stats)
    }

    /// Every member with its status. A member that does not answer within a second has an error.
    pub async fn cluster_status(&self) -> Vec<MemberStatus> {
        self.inner.members.cluster_status().await
    }

    /// Has the leader change the cluster.
    ///
    /// # Errors
    /// The change breaks a rule, or no leader answered in time.
    pub async fn administer(&self, change: Change) -> Result<(), AdminError> {
        self.inner.members.administer(change).await
    }

    /// Makes a token with which one new node can join through this member until it expires.
    ///
    /// # Errors
    /// This node runs alone, its keys are withheld, or the system refused.
    pub fn join_token(&self, validity: Duration) -> Result<JoinToken, AdminError> {
        self.inner.members.join_token(validity)
    }

    /// Uses the new certificates in the key directory. Closes no connection.
    ///
    /// # Errors
    /// The new files do not belong together or to this node. The old ones stay in use.
    pub fn reload_certificates(&self) -> Result<(), FilesError> {
        self.inner.members.reload_certificates()
    }

    /// The ledger's format level, as of the last frame that this node has applied.
    pub fn format_level(&self) -> FormatLevel {
        self.base().format_level()
    }

    /// Makes sure that the ledger may use a feature. Raises the ledger's level if the feature needs that: from then on
    /// older programs refuse the ledger.
    ///
    /// # Errors
    /// A member does not know the feature's level or does not answer, or there is no leader.
    pub async fn require_level(&self, feature: Feature<'_>) -> Result<(), AdminError> {
        self.inner.members.require_level(feature).await
    }

    /// The time by which tokens expire: the later of this machine's and the ledger's, so that no clock that was set back
    /// prolongs them.
    pub fn later_time_ms(&self) -> u64 {
        self.base().later_time_ms()
    }

    /// The access rules after every entry applied before this call.
    ///
    /// # Errors
    /// An access entry cannot be read.
    pub async fn access(&self) -> Result<Arc<Rules>, ReadError> {
        self.base().access().await
    }

    /// As [`Self::access`], if no entry must be read for it.
    pub fn access_in_memory(&self) -> Option<Arc<Rules>> {
        self.base().rules.in_memory()
    }

    /// Changes who may do what, for the operator of this machine with the user id `uid`. The first principal closes the
    /// ledger, unless the request says otherwise.
    ///
    /// # Errors
    /// A change breaks a rule, another change came first, or a member's version does not know access entries.
    pub async fn change_access(
        &self,
        request: AccessRequest,
        uid: u32,
    ) -> Result<AccessChanged, AccessError> {
        self.inner.access.change_access(request, Vec::new(), uid).await
    }

    /// All changes of the access rules, newest first.
    ///
    /// # Errors
    /// An entry cannot be read.
    pub async fn access_log(&self) -> Result<Vec<AccessLogEntry>, ReadError> {
        self.inner.access.access_log().await
    }

    /// Finds out who sends a request. `token` is the hash of its token. Operators need no admission.
    ///
    /// # Errors
    /// The token is not valid, a read of a closed ledger has no token, or this node cannot tell.
    pub async fn admit(
        &self,
        token: Option<&Hash>,
        purpose: Purpose,
    ) -> Result<Admitted, AdmitError> {
        self.inner.access.admit(token, purpose).await
    }

    /// The rules after every change that was acknowledged before this call. On a copy for reading: that it has read.
    ///
    /// # Errors
    /// [`AdmitError::NotKnown`], at once if this node is cut off.
    pub async fn confirm_access(&self) -> Result<Arc<Rules>, AdmitError> {
        self.inner.access.confirm_access().await
    }
}
