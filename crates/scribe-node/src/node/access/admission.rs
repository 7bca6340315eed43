//! Decides who sends a request, by rules of access that are current. If this node cannot know them, it says so.
//!
//! The applied entries give the rules, and they can be old: an empty log means "open". A read barrier confirms them for
//! [`LEASE`]. A change of access returns when each member has applied it, or when that time has passed. So after a change
//! has returned, no member admits a [`Purpose::Read`] by the rules before it, and none refuses by them.

use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Release};
use std::time::Duration;

use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_proof::leaf::Leaf;
use scribe_protocol::wire::Public;
use tokio::time::Instant;

use super::Access;
use crate::access::changes::changes_rules;
use crate::access::rules::{Credential, NotAllowed, Rules};
use crate::ledger::batch::Batch;
use crate::limits;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::node::base::lease::LEASE;
use crate::node::base::{Base, REQUEST_TIMEOUT};
use crate::store::Store;
use crate::store::segment::frame::FrameKind;
use crate::world::task::spawn;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What a request is for. That decides how current the rules must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Purpose {
    /// It reads keys or values. The rules must be current.
    Read,
    /// It reads keys or values, and accepts old ones. A node that was current and is cut off uses its last rules.
    StaleRead,
    /// It reads checkpoints, hashes or proofs: as `StaleRead` on a ledger without authentication, else as `Read`.
    Hashes,
    /// The last rules are enough: the leader checks a write again, and monitoring must see a node that is cut off.
    Other,
}

/// Who sends a request. The caller checks the permissions to keys.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Admitted {
    /// The rules for this request.
    pub rules: Arc<Rules>,
    /// `None` without a token. A ledger with authentication then shows only what is public, which is never a value.
    pub credential: Option<Credential>,
    /// Whether the rules are current. If not, call `Node::confirm_access` before a refusal.
    pub is_current: bool,
}

/// Why a request is not admitted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AdmitError {
    /// Current rules refuse it. Another node would say the same.
    #[error(transparent)]
    Refused(#[from] NotAllowed),
    /// This node does not know the current rules. Another node may.
    #[error("this node does not know the current access rules: {0}")]
    NotKnown(String),
}

impl Access {
    /// Rules that are current enough for the purpose, and whether a refusal by them is final.
    pub async fn rules_for(&self, purpose: Purpose) -> Result<(Arc<Rules>, bool), AdmitError> {
        // Boxed, because almost no request waits, and its future must stay small.
        let is_current = self.has_current_rules()
            || (purpose != Purpose::Other && Box::pin(self.wait_for_rules(purpose)).await?);
        match self.base.rules.in_memory() {
            Some(rules) => Ok((rules, is_current)),
            None => Ok((Box::pin(self.applied_rules()).await?, is_current)),
        }
    }

    /// Finds out who sends a request. `token` is the hash of its token. Operators need no admission.
    ///
    /// # Errors
    /// The token is not valid, a read of a ledger with authentication has no token, or this node cannot tell.
    pub async fn admit(
        &self,
        token: Option<&Hash>,
        purpose: Purpose,
    ) -> Result<Admitted, AdmitError> {
        let (rules, is_current) = self.rules_for(purpose).await?;
        match self.identify(&rules, token, purpose) {
            Ok(credential) => Ok(Admitted { rules, credential, is_current }),
            Err(refusal) if is_current && token.is_none() => Err(refusal.into()),
            // The token may be younger than the lease.
            Err(_) => {
                let rules = Box::pin(self.confirm_access()).await?;
                let credential = self.identify(&rules, token, purpose)?;
                Ok(Admitted { rules, credential, is_current: true })
            }
        }
    }

    /// The rules after every change that was acknowledged before this call. On a read replica: that it has read.
    ///
    /// # Errors
    /// [`AdmitError::NotKnown`], at once if this node is cut off.
    pub async fn confirm_access(&self) -> Result<Arc<Rules>, AdmitError> {
        let cut_off = async {
            loop {
                match self.base.connected() {
                    Ok(()) => tokio::time::sleep(POLL_INTERVAL).await,
                    Err(reason) => return reason,
                }
            }
        };
        tokio::select! {
            biased;
            reason = cut_off => return Err(AdmitError::NotKnown(reason)),
            confirmed = self.confirm() => confirmed?,
        }
        self.applied_rules().await
    }

    fn identify(
        &self,
        rules: &Rules,
        token: Option<&Hash>,
        purpose: Purpose,
    ) -> Result<Option<Credential>, NotAllowed> {
        let reads = matches!(purpose, Purpose::Read | Purpose::StaleRead);
        match token {
            Some(token) => rules.identify(token, self.base.later_time_ms()).map(Some),
            None if reads && rules.public() == Public::Nothing => Err(NotAllowed::no_token()),
            None => Ok(None),
        }
    }

    fn has_current_rules(&self) -> bool {
        let lease = &self.base.lease;
        if self.base.is_read_replica() {
            return lease.has_caught_up() && self.base.connected().is_ok();
        }
        if self.base.is_alone {
            return true;
        }
        let left = lease.left();
        // Renewed early, so that the requests of a busy node never wait.
        if left < LEASE / 2 && !left.is_zero() && !self.state.is_renewing.swap(true, AcqRel) {
            let access = self.clone();
            spawn(async move {
                let _ = tokio::time::timeout(LEASE, access.base.barrier()).await;
                access.state.is_renewing.store(false, Release);
            });
        }
        !left.is_zero()
    }

    /// Waits until the rules are current enough for the purpose. Returns whether they are current.
    async fn wait_for_rules(&self, purpose: Purpose) -> Result<bool, AdmitError> {
        let rules = self.applied_rules().await?;
        let has_caught_up = self.base.lease.has_caught_up();
        let may_be_stale = match purpose {
            Purpose::Other => return Ok(false),
            Purpose::StaleRead => true,
            // Each read of a copy is stale.
            Purpose::Read if self.base.is_read_replica() => !rules.requires_authentication(),
            Purpose::Read => false,
            Purpose::Hashes => !rules.requires_authentication(),
        };
        if may_be_stale && has_caught_up && !self.lags(&rules) {
            return Ok(false);
        }
        if !may_be_stale && !rules.requires_authentication() {
            // As long as a linearizable read waits for an election.
            return self.confirm().await.map(|()| true);
        }
        match self.confirm_access().await {
            Ok(_) => Ok(true),
            Err(_) if may_be_stale && !has_caught_up && self.never_had_rules().await => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Whether a leader has told this node of entries that it should have applied by now.
    fn lags(&self, rules: &Rules) -> bool {
        let (entries, time) = self.base.consensus.lag();
        // Where access was ever changed, a single entry may be a revocation.
        entries > self.base.options.ready_lag_max
            || (rules.epoch() > TreeSize::EMPTY && time > LEASE)
    }

    /// Whether this member was restarted, has heard no leader since, and has no access entry in its log. The first access
    /// entry needs an answer of every member, so the ledger was not closed while this one was unreachable.
    async fn never_had_rules(&self) -> bool {
        let Base { consensus, store, .. } = &*self.base;
        let is_member = self
            .base
            .consensus
            .members()
            .iter()
            .any(|member| member.node_id == consensus.node_id());
        if !is_member || consensus.has_heard_leader() || consensus.restoring().is_some() {
            return false;
        }
        let scan = async || {
            let store = store.clone();
            crate::world::blocking::io(move || tail_is_plain(&store)).await.unwrap_or(false)
        };
        *self.state.tail_is_plain.get_or_init(scan).await
            && self.applied_rules().await.is_ok_and(|rules| rules.epoch() == TreeSize::EMPTY)
    }

    /// Waits until this node has applied all that was committed, or all that its start has fetched from the archive.
    async fn confirm(&self) -> Result<(), AdmitError> {
        if !self.base.is_read_replica() {
            let confirmed = self.base.barrier().await;
            return confirmed.map(drop).map_err(|error| AdmitError::NotKnown(error.to_string()));
        }
        if self.base.lease.has_caught_up() {
            return Ok(());
        }
        let last = self.base.store.log().last().map(|id| id.index);
        let mut applied = self.base.store.watch_applied();
        let reached = applied.wait_for(|applied| applied.last_log_id.map(|id| id.index) >= last);
        if !matches!(tokio::time::timeout(REQUEST_TIMEOUT, reached).await, Ok(Ok(_))) {
            return Err(AdmitError::NotKnown("it still applies the archive's entries".to_owned()));
        }
        self.base.lease.confirm(Instant::now());
        Ok(())
    }

    async fn applied_rules(&self) -> Result<Arc<Rules>, AdmitError> {
        let rules = self.base.access().await;
        rules.map_err(|error| AdmitError::NotKnown(format!("they cannot be read: {error}")))
    }
}

/// Catches up once after the start, also if no request comes.
pub(crate) struct CatchUp;

impl Duty<Access> for CatchUp {
    const NAME: &'static str = "catch up";

    async fn step(&mut self, access: &Access) -> Step {
        Ok(if access.confirm().await.is_ok() { Wake::never() } else { Wake::after(POLL_INTERVAL) })
    }
}

/// Whether no frame after the applied ones has an access entry.
fn tail_is_plain(store: &Store) -> std::io::Result<bool> {
    let mut next = store.applied().last_log_id.map_or(0, |id| id.index.0 + 1);
    next = next.max(store.log().first().map_or(0, |first| first.0));
    let end = store.log().last().map_or(0, |id| id.index.0 + 1);
    while next < end {
        let frames = store.log().read(next..end, limits::PAGE_BYTES_MAX)?;
        let Some(last) = frames.last() else { return Ok(false) };
        next = last.log_id.index.0 + 1;
        for frame in frames.into_iter().filter(|f| f.kind == FrameKind::Entries && f.count > 0) {
            let batch = Batch::parse(frame.count as usize, frame.public, frame.private)
                .map_err(std::io::Error::other)?;
            let is_plain = |position| {
                Leaf::parse(batch.leaf_bytes(position).unwrap_or_default())
                    .is_ok_and(|leaf| !changes_rules(leaf.subtype))
            };
            if !(0..batch.count()).all(is_plain) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
