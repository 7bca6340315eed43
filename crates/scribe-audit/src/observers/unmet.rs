//! The words for a checkpoint that does not satisfy a policy.

use scribe_proof::PolicyError;

/// An honest ledger can lack cosignatures or have a new key, so that must not read like a forgery.
pub(super) fn words(error: &PolicyError) -> String {
    match error {
        PolicyError::QuorumNotMet { .. } => format!(
            "a cosignature is missing: {error}. That alone proves no change: a witness or a node may be away, or the \
             policy is out of date. But a witness also refuses a second history, so find out why"
        ),
        PolicyError::TooFewListed { .. } => format!(
            "{error}. That alone proves no change: a recovery lists one node until the cluster has grown again"
        ),
        PolicyError::NotSigned { .. } => format!(
            "{error}. If the ledger has replaced its key, ask its owner to run `scribe policy sign`, or for the new key"
        ),
        _ => error.to_string(),
    }
}
