//! The owners of a policy, and the policy that results from their [signer list](crate::signer_list).

use alloc::borrow::Cow;
use alloc::vec::Vec;
use alloc::{format, vec};

use super::{
    Group, Log, Member, NODE_GROUP, Owner, Policy, PolicyError, PolicyReport, Threshold, Trust,
    Witness,
};
use crate::checkpoint::SignedCheckpoint;
use crate::key::{KeyType, VerifierKey};
use crate::signer_list::{LedgerSigners, SignerList, node_id_of};

/// The list of a checkpoint, if one of these owners vouches for it.
fn accepted_list(
    owners: &[Owner],
    signed: &SignedCheckpoint,
) -> Result<Option<SignerList>, PolicyError> {
    if owners.iter().all(|owner| owner.key.name() != signed.checkpoint().origin) {
        return Ok(None);
    }
    let vouches = |owner: &Owner, list: &SignerList| {
        list.signers().serial >= owner.serial_min && list.is_signed_by(&owner.key)
    };
    Ok(SignerList::carried_by(signed)?.filter(|list| owners.iter().any(|it| vouches(it, list))))
}

/// The verdict under a checkpoint's list, with that list's serial, or else the one `as_written`.
fn either(
    listed: Option<(&LedgerSigners, Result<PolicyReport, PolicyError>)>,
    as_written: impl FnOnce() -> Result<PolicyReport, PolicyError>,
) -> Result<PolicyReport, PolicyError> {
    match listed {
        Some((list, Ok(report))) => {
            Ok(PolicyReport { serial: list.serial, recovery: list.recovery, ..report })
        }
        // The list names today's signers, so its error says what is missing.
        Some((_, Err(error))) => as_written().or(Err(error)),
        None => as_written(),
    }
}

impl Policy {
    /// Checks a checkpoint: the signature of a log of this policy, then the quorum. The keys are those of the checkpoint's
    /// signer list if an owner has signed that, or else those of the policy as it is written. A list never lowers a threshold.
    ///
    /// # Errors
    /// [`PolicyError::UnknownOrigin`], [`PolicyError::NotSigned`], [`PolicyError::QuorumNotMet`],
    /// [`PolicyError::TooFewListed`], or [`PolicyError::Checkpoint`] if the signature of *any* key of the policy does not fit.
    pub fn evaluate(&self, checkpoint: &SignedCheckpoint) -> Result<PolicyReport, PolicyError> {
        let list = accepted_list(&self.owners, checkpoint)?;
        let listed = list.as_ref().map(|list| list.signers()).and_then(|signers| {
            Some((signers, self.with_signers(signers)?.evaluate_as_written(checkpoint)))
        });
        either(listed, || self.evaluate_as_written(checkpoint))
    }

    /// The policy that adopts a checkpoint's list together with that list's majority, even a lower one, and the list's
    /// serial. If the checkpoint satisfies only the policy as written, this is the same policy, and 0.
    ///
    /// # Errors
    /// As [`Self::evaluate`], if the checkpoint satisfies neither.
    #[doc(hidden)]
    pub fn updated_by(&self, checkpoint: &SignedCheckpoint) -> Result<(Policy, u64), PolicyError> {
        let list = accepted_list(&self.owners, checkpoint)?;
        let signers = list.as_ref().map(SignerList::signers);
        let updated = signers.and_then(|signers| self.with_majority_of(signers));
        let listed = signers.zip(updated.as_ref().map(|it| it.evaluate_as_written(checkpoint)));
        let serial = either(listed, || self.evaluate_as_written(checkpoint))?.serial;
        Ok((updated.filter(|_| serial > 0).unwrap_or_else(|| self.clone()), serial))
    }

    /// How many members of the group `node-majority` must cosign; `None` without that group.
    #[doc(hidden)]
    pub fn node_threshold(&self) -> Option<usize> {
        self.groups.iter().find(|group| group.name == NODE_GROUP).map(Group::required)
    }

    /// This policy under a list. The written threshold remains if it is the larger one: a recovery lists a single node,
    /// and that list stays valid, so a copy of that node could otherwise satisfy the policy permanently.
    fn with_signers(&self, signers: &LedgerSigners) -> Option<Policy> {
        let mut new = self.with_majority_of(signers)?;
        new.listed_group = self.node_majority(signers.log.name());
        if let Some(at) = new.listed_group {
            let required = self.groups[at].required().max(new.groups[at].required());
            new.groups[at].threshold = Threshold::AtLeast(required);
        }
        Some(new)
    }

    /// How many of the listed nodes must sign; 0 unless a list has replaced the policy's nodes.
    pub(crate) fn listed_nodes_required(&self) -> usize {
        self.listed_group.map_or(0, |at| self.groups[at].required())
    }

    /// The error for a list under which not even all cosigners together meet the quorum.
    pub(super) fn too_few_listed(&self) -> Option<PolicyError> {
        let group = &self.groups[self.listed_group?];
        let (listed, required) = (group.members.len(), group.required());
        let can_be_met = self.quorum_met(&vec![true; self.witnesses.len()]);
        (!can_be_met).then_some(PolicyError::TooFewListed { listed, required })
    }

    /// This policy with the listed keys and their majority. `None` if it has no such ledger, or if a listed node has a
    /// witness's key or name.
    fn with_majority_of(&self, signers: &LedgerSigners) -> Option<Policy> {
        let (origin, mut new) = (signers.log.name(), self.clone());
        new.logs.retain(|log| log.key.name() != origin);
        (new.logs.len() < self.logs.len()).then_some(())?;
        new.logs.push(Log { key: signers.log.clone(), url: None });
        if let Some(group) = self.node_majority(origin) {
            new.replace_members(group, &signers.nodes)?;
        }
        // The parser checks every rule, as for a policy from a file.
        Policy::parse(&new.to_text()).ok()
    }

    /// The group that a list replaces. One that its user has changed stays as it is, so that no list drops a witness.
    fn node_majority(&self, origin: &str) -> Option<usize> {
        let is_node = |member: &Member| match member {
            Member::Witness(at) => node_id_of(&self.witnesses[*at].key, origin).is_some(),
            Member::Group(_) => false,
        };
        self.groups.iter().position(|group| {
            group.name == NODE_GROUP
                && group.threshold == Threshold::majority_of(group.members.len())
                && group.members.iter().all(is_node)
        })
    }

    /// `None` if the quorum is one of the former members.
    fn replace_members(&mut self, group: usize, nodes: &[(u64, VerifierKey)]) -> Option<()> {
        let former = core::mem::take(&mut self.groups[group].members);
        let kept = (0..self.witnesses.len()).filter(|at| !former.contains(&Member::Witness(*at)));
        let kept = Vec::from_iter(kept);
        let members = self.groups.iter_mut().flat_map(|it| &mut it.members);
        for member in members.chain(&mut self.quorum) {
            if let Member::Witness(at) = member {
                *at = nodes.len() + kept.binary_search(at).ok()?;
            }
        }
        let listed = (nodes.iter()).map(|(id, key)| Witness {
            name: format!("node-{id}"),
            key: key.clone(),
            url: None,
        });
        self.witnesses = listed.chain(kept.iter().map(|at| self.witnesses[*at].clone())).collect();
        self.groups[group].threshold = Threshold::majority_of(nodes.len());
        self.groups[group].members = (0..nodes.len()).map(Member::Witness).collect();
        Some(())
    }

    /// The policy that a checkpoint has satisfied, as its `report` says: this one, or the result of the checkpoint's list.
    /// That result can require more nodes than it has, and then its text is not a valid policy.
    pub fn in_force(&self, signed: &SignedCheckpoint, report: &PolicyReport) -> Cow<'_, Policy> {
        let list = accepted_list(&self.owners, signed).ok().flatten();
        self.with_list(list.filter(|list| list.signers().serial == report.serial))
    }

    /// As [`Self::in_force`], also for a checkpoint that satisfies neither: then its list says who should have signed.
    pub fn applied_to(&self, signed: &SignedCheckpoint) -> Cow<'_, Policy> {
        match self.evaluate(signed) {
            Ok(report) => self.in_force(signed, &report),
            Err(_) => self.with_list(accepted_list(&self.owners, signed).ok().flatten()),
        }
    }

    fn with_list(&self, list: Option<SignerList>) -> Cow<'_, Policy> {
        list.and_then(|list| self.with_signers(list.signers()))
            .map_or(Cow::Borrowed(self), Cow::Owned)
    }

    /// The keys whose lists it follows.
    pub fn owner_keys(&self) -> impl Iterator<Item = &VerifierKey> {
        self.owners.iter().map(|owner| &owner.key)
    }

    /// This policy with these owners instead of its own. It ignores their lists below `serial_min`.
    #[must_use]
    pub fn owned_by(self, keys: Vec<VerifierKey>, serial_min: u64) -> Policy {
        let keys = keys.into_iter().filter(|key| key.key_type() == KeyType::Ed25519);
        Policy { owners: keys.map(|key| Owner { key, serial_min }).collect(), ..self }
    }
}

impl Trust for VerifierKey {
    fn evaluate(&self, checkpoint: &SignedCheckpoint) -> Result<PolicyReport, PolicyError> {
        let signed_by = |key: &VerifierKey| {
            checkpoint.verify(key)?;
            Ok(PolicyReport { log: key.clone(), cosigners: Vec::new(), serial: 0, recovery: None })
        };
        let list = accepted_list(&[Owner { key: self.clone(), serial_min: 0 }], checkpoint)?;
        either(list.as_ref().map(|it| (it.signers(), signed_by(&it.signers().log))), || {
            signed_by(self)
        })
    }
}
