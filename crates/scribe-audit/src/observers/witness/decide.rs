//! Decides what a witness does with an `add-checkpoint` request (<https://c2sp.org/tlog-witness>). Pure.
//!
//! The specification gives the order of the checks: unknown log (404), no signature of the log (403), sizes in the
//! wrong order (400), another old size than the last cosigned one (409 with that size), another root at the same size
//! (422), a proof that does not hold (422).

use scribe_proof::ProofError;
use scribe_proof::checkpoint::{CheckpointError, SignedCheckpoint};
use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_proof::note::{Note, Signature};
use scribe_proof::signer_list::SignerList;
use scribe_proof::witness::{AddCheckpoint, WitnessError};
use scribe_proof::{PolicyReport, Trust as _, consistency, empty_root};

use super::logs::FollowedLog;

/// The last tree head of a log that this witness cosigned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Remembered {
    /// Tree size.
    pub size: TreeSize,
    /// Root hash.
    pub root: Hash,
    /// When it was cosigned, in seconds since 1970.
    pub timestamp_s: u64,
}

/// What to cosign, and how.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cosign {
    /// Time of the cosignature: now, or that of the last one if the clock went back.
    pub timestamp_s: u64,
    /// Whether the tree head is new: it must be on disk before the cosignature leaves.
    pub is_new: bool,
}

/// Why a request is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// 400: the request is no `add-checkpoint` request.
    #[error("{0}")]
    Malformed(String),
    /// 400: the checkpoint is smaller than the old size in the request.
    #[error("old size must be at most the size of the checkpoint, which is {size}, found {old}")]
    OldBeyond {
        /// Old size in the request.
        old: TreeSize,
        /// Size of the checkpoint.
        size: TreeSize,
    },
    /// 403: no trusted key signed, or the signature of one is invalid.
    #[error("{0}")]
    NotSigned(String),
    /// 404: the witness does not follow this log.
    #[error("this witness does not follow a log of origin {origin:?}")]
    UnknownOrigin {
        /// Origin in the checkpoint.
        origin: String,
    },
    /// 409 with the size: the request extends another checkpoint than the last cosigned one.
    #[error("the checkpoint cosigned last has size {size}, the request extends {old}")]
    Conflict {
        /// Old size in the request.
        old: TreeSize,
        /// Last cosigned size.
        size: TreeSize,
    },
    /// 422: the checkpoint has no entries, but another root hash than the empty tree. Its signature was not checked.
    #[error("{0}")]
    EmptyRoot(CheckpointError),
    /// 422: another root hash was cosigned at this size.
    #[error("root hash {root} was cosigned at size {size}, the checkpoint has {found}")]
    OtherRoot {
        /// Size of both.
        size: TreeSize,
        /// The cosigned root hash.
        root: Hash,
        /// The root hash of the checkpoint.
        found: Hash,
    },
    /// 422: the proof does not hold.
    #[error("consistency with the checkpoint of size {old} is not proved: {problem}")]
    Inconsistent {
        /// Last cosigned size.
        old: TreeSize,
        /// What is wrong with the proof.
        problem: ProofError,
    },
}

impl Refused {
    /// HTTP status of the answer.
    pub fn status(&self) -> u16 {
        match self {
            Self::Malformed(_) | Self::OldBeyond { .. } => 400,
            Self::NotSigned(_) => 403,
            Self::UnknownOrigin { .. } => 404,
            Self::Conflict { .. } => 409,
            Self::EmptyRoot(_) | Self::OtherRoot { .. } | Self::Inconsistent { .. } => 422,
        }
    }

    /// Whether the log signed a divergent history than the one cosigned before.
    pub fn is_fork(&self) -> bool {
        matches!(self, Self::OtherRoot { .. } | Self::Inconsistent { .. })
    }
}

/// The serial of the list under which a key of the log, as its owner, vouches for a checkpoint, and the listed key.
pub(crate) fn listed(log: &FollowedLog, signed: &SignedCheckpoint) -> Option<PolicyReport> {
    SignerList::carried_by(signed).ok()??;
    log.keys.iter().filter_map(|key| key.evaluate(signed).ok()).find(|report| report.serial > 0)
}

/// The signatures of a log's own keys on its checkpoint, without those of other keys. A list counts as one of them.
///
/// # Errors
/// [`Refused::UnknownOrigin`] if the checkpoint is of another log; [`Refused::NotSigned`] if no key of the log signed
/// it, or the signature of one is invalid.
pub(crate) fn signed_by(
    log: &FollowedLog,
    checkpoint: &SignedCheckpoint,
) -> Result<Vec<Signature>, Refused> {
    let origin = &checkpoint.checkpoint().origin;
    if *origin != log.origin {
        return Err(Refused::UnknownOrigin { origin: origin.clone() });
    }
    let Note { signatures, .. } = checkpoint.note();
    let mut own = Vec::new();
    for key in &log.keys {
        let signed =
            checkpoint.note().verify(key).map_err(|error| Refused::NotSigned(error.to_string()))?;
        if signed {
            // One signature per key is enough.
            own.extend(signatures.iter().find(|line| line.is_by(key)).cloned());
        }
    }
    if let Some(report) = listed(log, checkpoint) {
        let by_listed = signatures.iter().find(|line| line.is_by(&report.log));
        own.extend(by_listed.filter(|_| !log.keys.contains(&report.log)).cloned());
        own.extend(SignerList::carried_by(checkpoint).ok().flatten().map(|it| it.carrier_line()));
    }
    if own.is_empty() {
        let names: Vec<String> =
            log.keys.iter().map(|key| format!("{}+{:08x}", key.name(), key.key_id())).collect();
        return Err(Refused::NotSigned(format!(
            "the checkpoint is not signed by a key trusted for this log: {}",
            names.join(", ")
        )));
    }
    Ok(own)
}

/// Decides about a checkpoint that the log signed.
///
/// # Errors
/// Why it is not cosigned.
pub(crate) fn decide(
    last: Option<&Remembered>,
    request: &AddCheckpoint,
    now_s: u64,
) -> Result<Cosign, Refused> {
    let AddCheckpoint { old, proof, checkpoint } = request;
    let new = checkpoint.checkpoint();
    if *old > new.size {
        return Err(Refused::OldBeyond { old: *old, size: new.size });
    }
    let known = last.map_or((TreeSize::EMPTY, empty_root()), |last| (last.size, last.root));
    if *old != known.0 {
        return Err(Refused::Conflict { old: *old, size: known.0 });
    }
    if new.size == known.0 && new.root != known.1 {
        return Err(Refused::OtherRoot { size: new.size, root: known.1, found: new.root });
    }
    // From the empty tree, or to the same size, the only valid proof is an empty one.
    consistency::verify(known.0, &known.1, new.size, &new.root, proof)
        .map_err(|problem| Refused::Inconsistent { old: known.0, problem })?;
    Ok(Cosign {
        // A cosignature means "the largest tree I had seen by this second": times must not go back.
        timestamp_s: last.map_or(now_s, |last| now_s.max(last.timestamp_s)),
        is_new: last.is_none_or(|last| last.size != new.size),
    })
}

/// Reads a request.
///
/// # Errors
/// [`Refused::Malformed`] or [`Refused::EmptyRoot`].
pub(crate) fn read(body: &[u8]) -> Result<AddCheckpoint, Refused> {
    AddCheckpoint::parse(body).map_err(|error| match error {
        WitnessError::Checkpoint(error @ CheckpointError::EmptyRoot { .. }) => {
            Refused::EmptyRoot(error)
        }
        _ => Refused::Malformed(error.to_string()),
    })
}

#[cfg(test)]
mod tests;
