//! Changes of who may do what. The leader checks them; this module makes the entries, and tells who follows them.

pub(super) mod admission;
mod discovery;
mod issuer_keys;
pub mod reads;
pub mod sign_in;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::future::BoxFuture;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_protocol::wire::{
    ACCESS_VERSION, AccessChange, AccessChanged, AccessLogEntry, AccessRecord, AccessRequest,
    SignInChange, SignInRecord, SignInRequest,
};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use self::issuer_keys::IssuerKeys;
use self::reads::{ReadRequest, RecordedReads};
use super::archiving::Archiving;
use super::base::Base;
use super::base::lease::LEASE;
use super::members::Members;
use super::writing::Writing;
use super::{AppendError, Feature, ReadError};
use crate::access::changes::{changes_rules, check_changes, encode_sign_in, parse_sign_in};
use crate::access::rules::{Writer, encode, parse};
use crate::access::sign_in::SignedIn;
use crate::ledger::erasures::Erasures;
use crate::limits;
use crate::sequencer::job::Job;
use crate::sequencer::permissions::invalid_change;
use crate::store::system_entries::system_entries;

/// How long an answered change waits for the other members to follow it. Longer than their lease on the old rules.
const IN_FORCE_TIMEOUT: Duration = LEASE.saturating_add(Duration::from_secs(1));
const IN_FORCE_POLL: Duration = Duration::from_millis(50);

/// Why the access rules were not changed.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// A member's version would stop at an access entry.
    #[error("{0}")]
    OldMember(String),
    /// The change was not appended.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The rules cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// Authenticates requests, and changes the access rules.
#[derive(Debug, Clone)]
pub struct Access {
    base: Arc<Base>,
    members: Members,
    writing: Writing,
    archiving: Archiving,
    state: Arc<State>,
}

#[derive(Debug)]
struct State {
    /// Whether a task renews the lease now.
    is_renewing: AtomicBool,
    /// Whether the frames that the start left unapplied have no access entry.
    tail_is_plain: OnceCell<bool>,
    keys: Arc<IssuerKeys>,
    reads: RecordedReads,
}

impl Access {
    pub(crate) fn new(
        base: Arc<Base>,
        members: Members,
        writing: Writing,
        archiving: Archiving,
    ) -> Self {
        let state = State {
            is_renewing: AtomicBool::new(false),
            tail_is_plain: OnceCell::new(),
            keys: Arc::new(IssuerKeys::new(base.options.world.clone(), &base.options.key_dir)),
            reads: RecordedReads::default(),
        };
        Self { base, members, writing, archiving, state: Arc::new(state) }
    }

    /// Returns when the ledger has a record of this read.
    pub fn record_read<'a>(
        &'a self,
        reader: &'a SignedIn,
        request: &'a ReadRequest,
    ) -> BoxFuture<'a, Result<(), AppendError>> {
        Box::pin(async move {
            let author = Writer::Operator(self.base.consensus.node_id());
            self.state.reads.record(&self.writing, author, reader, request).await
        })
    }

    /// As [`crate::node::Node::change_access`], with changes of issuers and identities.
    pub fn change_sign_in(
        &self,
        request: SignInRequest,
        uid: u32,
    ) -> BoxFuture<'_, Result<AccessChanged, AccessError>> {
        let SignInRequest { if_epoch, changes, sign_in, .. } = request;
        let request = AccessRequest { if_epoch, changes, keep_open: false };
        Box::pin(self.change_access(request, sign_in, uid))
    }

    /// Appends the changes, and waits for the other members and the archive.
    pub(crate) async fn change_access(
        &self,
        request: AccessRequest,
        sign_in: Vec<SignInChange>,
        uid: u32,
    ) -> Result<AccessChanged, AccessError> {
        let asked = request.changes.len() + sign_in.len();
        let entries = self.append_changes(request, sign_in, uid).await?;
        let epoch = TreeSize::new(entries.end);
        // Concurrently, because the two waits together could outlast a client's timeout.
        let ((in_force, unsure), archived) =
            tokio::join!(self.followers_of(epoch), self.archiving.confirm_archived(epoch));
        // A removed member is not asked, and may still have its lease on the old rules.
        if let Some(departure) = self.base.consensus.last_departure() {
            tokio::time::sleep_until(departure + IN_FORCE_TIMEOUT).await;
        }
        let indexes = entries.take(asked).collect();
        Ok(AccessChanged { indexes, epoch: epoch.get(), in_force, unsure, archived })
    }

    /// Waits until the archive holds every applied change of access, sign-in and erase permissions, and returns whether it
    /// does. `None` if the ledger has no archive.
    pub fn confirm_archived(&self) -> BoxFuture<'_, Result<Option<bool>, ReadError>> {
        Box::pin(async move {
            let epoch = self.base.access().await?.epoch();
            let erase = self.base.with_erasures(Erasures::newest_permission_change)?;
            let size = erase.map_or(epoch, |index| epoch.max(index.tree_size()));
            Ok(self.archiving.confirm_archived(size).await)
        })
    }

    /// Returns the indexes of the new entries. The last one may enable authentication without having been requested.
    pub(crate) async fn append_changes(
        &self,
        request: AccessRequest,
        sign_in: Vec<SignInChange>,
        uid: u32,
    ) -> Result<Range<u64>, AccessError> {
        let invalid = |rule: String| AppendError::Invalid { rule, hint: None };
        let AccessRequest { if_epoch, changes, keep_open } = request;
        let asked = changes.len() + sign_in.len();
        // One place is left for the change that enables authentication.
        let most = limits::ACCESS_CHANGES_MAX - 1;
        if asked == 0 || asked > most {
            let rule = format!("1 to {most} changes are made at once, found {asked}");
            return Err(invalid(rule).into());
        }
        self.base.barrier().await?;
        let rules = self.base.access().await?;
        let adds = changes.iter().any(|change| matches!(change, AccessChange::Add(_)));
        let says = changes.iter().any(|change| matches!(change, AccessChange::Ledger { .. }));
        let public = rules.to_wire().public;
        let closing = (adds && !says && !keep_open && !rules.requires_authentication())
            .then_some(AccessChange::Ledger { closed: true, public });
        let node = self.base.consensus.health_check().node_id;
        let record_of =
            |change| encode(&AccessRecord { version: ACCESS_VERSION, node, uid, change });
        let mut records = changes
            .into_iter()
            .map(record_of)
            .collect::<Result<Vec<_>, String>>()
            .map_err(invalid)?;
        let has_sign_in = !sign_in.is_empty();
        for change in sign_in {
            records.push(
                encode_sign_in(&SignInRecord::new(node, uid, change)).map_err(invalid_change)?,
            );
        }
        records.extend(closing.map(record_of).transpose().map_err(invalid)?);
        if has_sign_in {
            // The leader checks them again. But a level never falls, so a mistake must not raise it.
            if if_epoch == rules.epoch().get() {
                check_changes(&rules, records.iter().map(|body| &body[..]))
                    .map_err(invalid_change)?;
            }
            let known = self.members.require_level(Feature::SIGN_IN).await;
            known.map_err(|error| AccessError::OldMember(error.to_string()))?;
        }
        let if_epoch = TreeSize::new(if_epoch);
        let job = Job::Access { records, if_epoch, writer: Writer::Operator(node) };
        let appended = self.writing.append_job(job).await?;
        let epoch = appended.tree_size();
        // An auditor sees the change only below a checkpoint.
        self.base.publish_soon(epoch);
        // Read replicas learn of the change only from the archive.
        self.archiving.ask_for(epoch);
        Ok(appended.first.get()..epoch.get())
    }

    /// The members that have applied `size` entries, and those that have not within [`IN_FORCE_TIMEOUT`].
    async fn followers_of(&self, size: TreeSize) -> (Vec<u64>, Vec<u64>) {
        let deadline = Instant::now() + IN_FORCE_TIMEOUT;
        loop {
            let statuses = self.members.cluster_status().await;
            let (there, missing): (Vec<_>, Vec<_>) = statuses.iter().partition(|member| {
                member.status.as_ref().is_ok_and(|said| said.tree_size >= size.get())
            });
            if missing.is_empty() || Instant::now() + IN_FORCE_POLL > deadline {
                let ids = |members: Vec<&super::MemberStatus>| {
                    members.into_iter().map(|member| member.member.node_id).collect()
                };
                return (ids(there), ids(missing));
            }
            tokio::time::sleep(IN_FORCE_POLL).await;
        }
    }

    /// Every change of principals, issuers and identities, newest first.
    pub async fn access_log(&self) -> Result<Vec<AccessLogEntry>, ReadError> {
        let store = self.base.store.clone();
        let read = crate::world::blocking::io(move || {
            let mut changes = Vec::new();
            system_entries(&store, LeafIndex::FIRST, |entry| {
                if changes_rules(entry.subtype) {
                    changes.push(AccessLogEntry {
                        index: entry.index.get(),
                        timestamp_ms: entry.timestamp_ms,
                        record: parse(entry.body),
                        sign_in: parse_sign_in(entry.body),
                    });
                }
                false
            })?;
            Ok(changes)
        });
        Ok(read.await?)
    }
}
