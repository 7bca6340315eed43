//! Updates a user's policy when its ledger has new nodes or a new ledger key.
//!
//! An update follows five rules:
//!
//! 1. The checkpoint satisfies the **old** policy.
//! 2. The system leaf that announces a node's key or a rotation of the ledger's key is proved *included* under that
//!    checkpoint, at its index. One leaf without that proof is a server's lie, and the whole update is refused.
//! 3. Only the user removes nodes. A server could otherwise shrink the majority to the nodes it controls.
//! 4. New nodes alone are not a majority. Keys of removed nodes stay announced, and a server may have stolen them.
//! 5. The checkpoint satisfies the **new** policy, too.
//!
//! A replaced key stops signing after 30 days. [`follow_rotations`] then takes the new key, so that rule 1 can be met.
//!
//! An included announcement shows that the ledger's members wrote it, not that the node is honest: the user must
//! accept the changes. The text is edited in place: comments, external witnesses, other ledgers and other groups stay.
//! Only the group `node-majority` is understood, as [`Policy::majority`](crate::Policy::majority) writes it.

use alloc::borrow::ToOwned as _;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use crate::checkpoint::SignedCheckpoint;
use crate::error::ProofError;
use crate::hash::{Hash, leaf_hash};
use crate::inclusion;
use crate::index::LeafIndex;
use crate::key::{KeyType, VerifierKey};
use crate::leaf::{Leaf, LeafError, SystemKind};
use crate::policy::{Policy, PolicyError};
use crate::rotation::{Rotation, RotationError};

/// The group that an update changes.
pub const NODE_GROUP: &str = "node-majority";
/// Length of the body of a node's announcement: `u64 node id ‖ u8 key type ‖ 32-byte public key`.
pub const NODE_KEY_BODY_LENGTH: usize = 41;

/// A system leaf with its inclusion proof under the checkpoint of an update, not yet checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Announced {
    /// The leaf's canonical bytes.
    pub leaf: Vec<u8>,
    /// The leaf index it claims.
    pub index: LeafIndex,
    /// The inclusion proof, nearest the leaf first.
    pub proof: Vec<Hash>,
}

/// What an update changes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PolicyChange {
    /// The ledger signs with another key.
    LedgerKey {
        /// The key in the old policy.
        old: VerifierKey,
        /// The newest key.
        new: VerifierKey,
        /// Leaf index of the last rotation between them.
        index: LeafIndex,
    },
    /// A node joins the group.
    NodeAdded {
        /// Its name in the policy.
        name: String,
        /// Its key.
        key: VerifierKey,
        /// Leaf index of its announcement.
        index: LeafIndex,
        /// When it was announced, by the ledger's clock.
        timestamp_ms: u64,
    },
    /// A node leaves the group.
    NodeRemoved {
        /// Its name in the policy.
        name: String,
    },
    /// Another number of nodes must cosign.
    Threshold {
        /// Before the update.
        old: usize,
        /// After the update.
        new: usize,
        /// Nodes in the group after the update.
        of: usize,
    },
}

/// The result of an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyUpdate {
    /// The new policy's text.
    pub text: String,
    /// What changed; may be empty.
    pub changes: Vec<PolicyChange>,
    /// Announced keys that were not added, each with the reason.
    pub left_out: Vec<(VerifierKey, &'static str)>,
}

/// Why a policy is not updated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PolicyUpdateError {
    /// The old policy breaks a rule.
    #[error("the old policy is refused: {0}")]
    Old(PolicyError),
    /// The checkpoint does not satisfy the old policy.
    #[error("the checkpoint does not satisfy the old policy: {0}")]
    OldNotSatisfied(PolicyError),
    /// An announcement is not proved to be in the ledger.
    #[error("leaf {index} is not included under the checkpoint: {error}")]
    NotIncluded {
        /// Its index.
        index: LeafIndex,
        /// Why the proof is refused.
        error: ProofError,
    },
    /// An announcement is not a valid leaf.
    #[error("leaf {index} is refused: {error}")]
    Leaf {
        /// Its index.
        index: LeafIndex,
        /// The rule.
        error: LeafError,
    },
    /// A leaf announces no key.
    #[error("leaf {index} announces neither a node's key nor a rotation of the ledger's")]
    NoAnnouncement {
        /// Its index.
        index: LeafIndex,
    },
    /// A leaf announces a rotation that is refused.
    #[error("the rotation in leaf {index} is refused: {error}")]
    Rotation {
        /// Its index.
        index: LeafIndex,
        /// The rule.
        error: RotationError,
    },
    /// The group `node-majority` is not a majority of this ledger's nodes.
    #[error("group node-majority must ask for a majority of nodes of this ledger, found {problem}")]
    Shape {
        /// What was found instead.
        problem: &'static str,
    },
    /// A node to be removed is not in the group.
    #[error("node {name:?} is not a member of the group node-majority")]
    UnknownNode {
        /// The name given.
        name: String,
    },
    /// The new nodes could meet the quorum without any old node.
    #[error("the new nodes alone must not form a majority: {added} are new, {threshold} suffice")]
    NewMajority {
        /// Nodes the policy did not have.
        added: usize,
        /// Cosignatures the new policy would ask for.
        threshold: usize,
    },
    /// No node would be left.
    #[error("at least one node must be left in the group node-majority")]
    NoNodeLeft,
    /// The new policy breaks a rule.
    #[error("the new policy would be refused: {0}")]
    New(PolicyError),
    /// The checkpoint does not satisfy the new policy.
    #[error("the checkpoint does not satisfy the new policy: {0}")]
    NewNotSatisfied(PolicyError),
}

/// Reads a node's announcement: its id, and its cosigning key named after origin and id.
fn node_key(origin: &str, body: &[u8]) -> Option<(u64, VerifierKey)> {
    if body.len() != NODE_KEY_BODY_LENGTH || body.get(8) != Some(&(KeyType::Cosignature as u8)) {
        return None;
    }
    let id = u64::from_be_bytes(body.get(..8)?.try_into().ok()?);
    let public_key = body.get(9..)?.try_into().ok()?;
    let key = VerifierKey::new(&format!("{origin}/node/{id}"), KeyType::Cosignature, public_key);
    Some((id, key.ok()?))
}

/// The announcements that are proved to be in the ledger.
#[derive(Default)]
struct Proved {
    /// The newest announcement by node id: key, leaf index and time.
    nodes: BTreeMap<u64, (VerifierKey, LeafIndex, u64)>,
    rotations: Vec<Rotation>,
}

impl Proved {
    fn new(
        checkpoint: &SignedCheckpoint,
        announced: &[Announced],
    ) -> Result<Proved, PolicyUpdateError> {
        let head = checkpoint.checkpoint();
        let mut proved = Proved::default();
        for Announced { leaf, index, proof } in announced {
            let index = *index;
            inclusion::verify(&leaf_hash(leaf), index, head.size, proof, &head.root)
                .map_err(|error| PolicyUpdateError::NotIncluded { index, error })?;
            let leaf =
                Leaf::parse(leaf).map_err(|error| PolicyUpdateError::Leaf { index, error })?;
            let nothing = PolicyUpdateError::NoAnnouncement { index };
            if !leaf.key.is_empty() {
                return Err(nothing);
            }
            match leaf.system_kind() {
                Some(SystemKind::NodeKey) => {
                    let (id, key) = node_key(&head.origin, leaf.body).ok_or(nothing)?;
                    let newer = proved.nodes.get(&id).is_none_or(|(_, at, _)| *at < index);
                    if newer {
                        proved.nodes.insert(id, (key, index, leaf.timestamp_ms));
                    }
                }
                Some(SystemKind::LedgerKey) => {
                    let note = core::str::from_utf8(leaf.body).map_err(|_| nothing)?;
                    let refused = |error| PolicyUpdateError::Rotation { index, error };
                    let rotation = Rotation::parse(note).map_err(refused)?;
                    if rotation.index() != index {
                        return Err(refused(RotationError::Index {
                            expected: rotation.index(),
                            found: index,
                        }));
                    }
                    if rotation.origin() != head.origin {
                        return Err(refused(RotationError::KeyName {
                            origin: head.origin.clone(),
                            found: rotation.origin().to_owned(),
                        }));
                    }
                    proved.rotations.push(rotation);
                }
                _ => return Err(nothing),
            }
        }
        proved.rotations.sort_by_key(Rotation::index);
        Ok(proved)
    }

    /// The newest key that rotations lead to from `key`, and the leaf index of the last rotation.
    fn successor(&self, key: &VerifierKey) -> Option<(&VerifierKey, LeafIndex)> {
        let mut newest = None;
        // Sorted by leaf index, so one pass follows the whole chain.
        for rotation in &self.rotations {
            let current = newest.map_or(key, |(current, _)| current);
            if rotation.old() == current {
                newest = Some((rotation.new_key(), rotation.index()));
            }
        }
        newest
    }
}

/// Splits a line of a policy as [`Policy::parse`] does, which has accepted the text.
fn items(line: &str) -> Vec<&str> {
    line.split([' ', '\t']).filter(|item| !item.is_empty()).collect()
}

/// The group `node-majority`: its line, its threshold, and its members with their keys.
struct Nodes {
    line: usize,
    threshold: usize,
    members: Vec<(String, VerifierKey)>,
}

impl Nodes {
    fn find(
        lines: &[&str],
        policy: &Policy,
        origin: &str,
    ) -> Result<Option<Nodes>, PolicyUpdateError> {
        let shape = |problem| PolicyUpdateError::Shape { problem };
        for (line, text) in lines.iter().enumerate() {
            let parts = items(text);
            let ["group", NODE_GROUP, threshold, names @ ..] = parts.as_slice() else {
                continue;
            };
            let mut members = Vec::with_capacity(names.len());
            for name in names {
                let key = policy.witness_keys().find(|(known, _)| known == name);
                let (_, key) = key.ok_or(shape("a group among its members"))?;
                if !is_node_of(origin, key) {
                    return Err(shape(
                        "a witness among its members that is no node of this ledger",
                    ));
                }
                members.push(((*name).to_owned(), key.clone()));
            }
            let majority = members.len() / 2 + 1;
            if **threshold != majority.to_string() {
                return Err(shape("another threshold than a majority"));
            }
            return Ok(Some(Nodes { line, threshold: majority, members }));
        }
        Ok(None)
    }
}

fn is_node_of(origin: &str, key: &VerifierKey) -> bool {
    let id = key.name().strip_prefix(origin).and_then(|rest| rest.strip_prefix("/node/"));
    id.is_some_and(|id| crate::index::parse_decimal(id).is_some())
}

/// Updates a policy by the rules of [the module](self). `remove` names nodes as the policy does.
///
/// # Errors
/// See [`PolicyUpdateError`]. An update succeeds as a whole or not at all.
pub fn update(
    old: &str,
    checkpoint: &SignedCheckpoint,
    announced: &[Announced],
    remove: &[&str],
) -> Result<PolicyUpdate, PolicyUpdateError> {
    let policy = Policy::parse(old).map_err(PolicyUpdateError::Old)?;
    policy.evaluate(checkpoint).map_err(PolicyUpdateError::OldNotSatisfied)?;
    let origin = checkpoint.checkpoint().origin.as_str();
    let proved = Proved::new(checkpoint, announced)?;
    let lines: Vec<&str> = old.split('\n').collect();
    let nodes = Nodes::find(&lines, &policy, origin)?;
    let mut edit = Edit::new(old);
    edit.ledger_keys(&policy, &proved, origin);
    match &nodes {
        Some(nodes) => edit.nodes(&policy, nodes, &proved, remove)?,
        None => {
            if let Some(name) = remove.first() {
                return Err(PolicyUpdateError::UnknownNode { name: (*name).to_owned() });
            }
            let without = "the policy has no group node-majority";
            edit.leave_out(&proved, without);
        }
    }
    edit.finish(checkpoint)
}

/// Replaces the policy's ledger key by its newest successor, and changes nothing else. The old key need not sign the
/// checkpoint: it has signed the rotation, and the policy's own quorum must cosign.
///
/// # Errors
/// A rotation is not proved, or the checkpoint does not satisfy the policy with the new key.
pub fn follow_rotations(
    old: &str,
    checkpoint: &SignedCheckpoint,
    announced: &[Announced],
) -> Result<PolicyUpdate, PolicyUpdateError> {
    let policy = Policy::parse(old).map_err(PolicyUpdateError::Old)?;
    let mut edit = Edit::new(old);
    edit.ledger_keys(
        &policy,
        &Proved::new(checkpoint, announced)?,
        &checkpoint.checkpoint().origin,
    );
    edit.finish(checkpoint)
}

struct Edit {
    /// The lines of the policy; `None` for a removed line.
    lines: Vec<Option<String>>,
    changes: Vec<PolicyChange>,
    left_out: Vec<(VerifierKey, &'static str)>,
}

impl Edit {
    fn new(text: &str) -> Edit {
        let lines = text.split('\n').map(|line| Some(line.to_owned())).collect();
        Edit { lines, changes: Vec::new(), left_out: Vec::new() }
    }

    /// The checkpoint must satisfy the edited policy.
    fn finish(self, checkpoint: &SignedCheckpoint) -> Result<PolicyUpdate, PolicyUpdateError> {
        let text = Vec::from_iter(self.lines.into_iter().flatten()).join("\n");
        Policy::parse(&text)
            .map_err(PolicyUpdateError::New)?
            .evaluate(checkpoint)
            .map_err(PolicyUpdateError::NewNotSatisfied)?;
        Ok(PolicyUpdate { text, changes: self.changes, left_out: self.left_out })
    }

    fn leave_out(&mut self, proved: &Proved, why: &'static str) {
        for (key, ..) in proved.nodes.values() {
            self.left_out.push((key.clone(), why));
        }
    }

    /// Replaces each key of this ledger by its newest successor.
    fn ledger_keys(&mut self, policy: &Policy, proved: &Proved, origin: &str) {
        let mut placed: Vec<&VerifierKey> = Vec::new();
        for entry in &mut self.lines {
            let Some(line) = entry else { continue };
            let ["log", key, ..] = items(line)[..] else {
                continue;
            };
            let old =
                policy.log_keys().find(|known| known.name() == origin && known.to_text() == key);
            let Some((old, (new, index))) = old.and_then(|old| Some((old, proved.successor(old)?)))
            else {
                continue;
            };
            if policy.log_keys().any(|known| known == new) {
                continue;
            }
            if placed.contains(&new) {
                // The policy listed two keys with the same successor; a key stands in a policy once.
                *entry = None;
            } else {
                *line = line.replacen(&key.to_owned(), &new.to_text(), 1);
                placed.push(new);
            }
            self.changes.push(PolicyChange::LedgerKey {
                old: old.clone(),
                new: new.clone(),
                index,
            });
        }
    }

    fn nodes(
        &mut self,
        policy: &Policy,
        nodes: &Nodes,
        proved: &Proved,
        remove: &[&str],
    ) -> Result<(), PolicyUpdateError> {
        for name in remove {
            if !nodes.members.iter().any(|(known, _)| known == name) {
                return Err(PolicyUpdateError::UnknownNode { name: (*name).to_owned() });
            }
        }
        let (removed, stay): (Vec<_>, Vec<_>) =
            nodes.members.iter().partition(|(name, _)| remove.contains(&name.as_str()));
        let mut names: Vec<String> = stay.into_iter().map(|(name, _)| name.clone()).collect();
        let mut added = Vec::new();
        for (id, (key, index, timestamp_ms)) in &proved.nodes {
            let removed_here = removed.iter().any(|(_, old)| old == key);
            if removed_here {
                self.left_out.push((key.clone(), "it is being removed"));
                continue;
            }
            let known = |key: &VerifierKey, same: fn(&VerifierKey, &VerifierKey) -> bool| {
                policy
                    .witness_keys()
                    .filter(|(name, _)| !remove.contains(name))
                    .any(|(_, other)| same(other, key))
            };
            if known(key, |other, key| other.public_key() == key.public_key()) {
                continue;
            }
            if known(key, |other, key| other.name() == key.name()) {
                let why = "the policy has another key for this node; remove that one first";
                self.left_out.push((key.clone(), why));
                continue;
            }
            let name = format!("node-{id}");
            added.push(format!("witness {name} {key}"));
            names.push(name.clone());
            self.changes.push(PolicyChange::NodeAdded {
                name,
                key: key.clone(),
                index: *index,
                timestamp_ms: *timestamp_ms,
            });
        }
        if names.is_empty() {
            return Err(PolicyUpdateError::NoNodeLeft);
        }
        if added.is_empty() && removed.is_empty() {
            return Ok(());
        }
        for (name, _) in &removed {
            self.changes.push(PolicyChange::NodeRemoved { name: name.clone() });
        }
        for slot in &mut self.lines {
            let goes = slot.as_deref().is_some_and(
                |line| matches!(items(line)[..], ["witness", name, ..] if remove.contains(&name)),
            );
            if goes {
                *slot = None;
            }
        }
        let threshold = names.len() / 2 + 1;
        // Keys of removed nodes stay announced and may be stolen: they must not decide alone.
        if added.len() >= threshold {
            return Err(PolicyUpdateError::NewMajority { added: added.len(), threshold });
        }
        added.push(format!("group {NODE_GROUP} {threshold} {}", names.join(" ")));
        if let Some(slot) = self.lines.get_mut(nodes.line) {
            *slot = Some(added.join("\n"));
        }
        if threshold != nodes.threshold {
            self.changes.push(PolicyChange::Threshold {
                old: nodes.threshold,
                new: threshold,
                of: names.len(),
            });
        }
        Ok(())
    }
}
