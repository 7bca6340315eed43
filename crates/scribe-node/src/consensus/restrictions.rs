//! Whether this node may join Raft, append, sign or serve. Callers ask here instead of combining these states themselves.
//!
//! | Restriction | join Raft | append | sign | sign a result | serve | read the latest |
//! |---|---|---|---|---|---|---|
//! | [`Restriction::LostEntries`] | no | no | no | no | no | no |
//! | [`Restriction::LongerHistory`] | | no | no | no | | no |
//! | [`Restriction::OutdatedLeader`] | | | | | | no |
//! | [`Restriction::KeysWithheld`] | | | no | no | | |
//! | [`Restriction::Resync`] | | | | no | | |
//! | [`Restriction::Removed`], [`Restriction::DivergentLeader`] | | | | | no | |
//!
//! A node that was removed or rejects its leader still takes part in Raft, because a later leader can end either state.

use super::ConsensusNode;
use super::peers::resync::RESYNCING;
use super::standing::{MANUAL, OlderCopyState};
use crate::keys::Keys;

/// Why a node must not do something. Each text names the evidence and the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Restriction {
    /// A peer has shown that this node is an older copy. It lasts until the node stops.
    #[error("{0}")]
    LostEntries(String),
    /// The archive or a witness has entries that this leader does not. It ends when that source agrees.
    #[error("{0}")]
    LongerHistory(String),
    /// This node's leader may not append, and this node has the same old log.
    #[error(
        "its leader was started from an older copy of its directories, and this node has no later entries either; \
         `scribe cluster status` shows the leader's advice; see {MANUAL}"
    )]
    OutdatedLeader,
    /// A signature with this node's keys could contradict an earlier one.
    #[error("{0}")]
    KeysWithheld(String),
    /// This node is still receiving the damaged end of its log again.
    #[error("{RESYNCING}")]
    Resync,
    /// A leader has said that this node is no longer a member.
    #[error("{0}")]
    Removed(String),
    /// The only leader that this node hears contradicts what it has committed.
    #[error("{0}")]
    DivergentLeader(String),
}

/// The connections exist before the [`ConsensusNode`] does, so they ask these two questions of the state itself.
impl OlderCopyState {
    pub(super) fn may_join_raft(&self) -> Result<(), Restriction> {
        self.lost_entries().map(Restriction::LostEntries).map_or(Ok(()), Err)
    }

    pub(super) fn may_append(&self) -> Result<(), Restriction> {
        self.may_join_raft()?;
        self.longer_history().map(Restriction::LongerHistory).map_or(Ok(()), Err)
    }
}

#[doc(hidden)]
impl ConsensusNode {
    /// Whether this node may lead, vote, and send or accept entries.
    pub fn may_join_raft(&self) -> Result<(), Restriction> {
        self.standing().may_join_raft()
    }

    /// Whether this node, as the leader, may extend the history.
    pub(crate) fn may_append(&self) -> Result<(), Restriction> {
        self.standing().may_append()
    }

    /// Whether this node may sign or cosign a tree head, and announce, rotate or share its keys.
    pub(crate) fn may_sign(&self, keys: &Keys) -> Result<(), Restriction> {
        match keys.withheld() {
            Some(reason) => Err(Restriction::KeysWithheld(reason.to_owned())),
            None => self.may_append(),
        }
    }

    /// Whether this node may sign or cosign a page of a signed result.
    pub(crate) fn may_sign_result(&self, keys: &Keys) -> Result<(), Restriction> {
        self.may_sign(keys)?;
        if self.resync.blocks() { Err(Restriction::Resync) } else { Ok(()) }
    }

    /// Whether this node may serve requests that depend on its cluster, such as writes that it forwards.
    pub(crate) fn may_serve(&self) -> Result<(), Restriction> {
        self.may_join_raft()?;
        if let Some(reason) = self.removed() {
            return Err(Restriction::Removed(reason));
        }
        self.divergence().map(Restriction::DivergentLeader).map_or(Ok(()), Err)
    }

    /// Whether a read barrier shows that this node has every acknowledged write. A majority of older copies would confirm
    /// values that the ledger has replaced.
    pub(crate) fn may_read_latest(&self) -> Result<(), Restriction> {
        self.may_append()?;
        if self.standing().is_leader_halted() && !self.is_leader() {
            return Err(Restriction::OutdatedLeader);
        }
        Ok(())
    }
}
