//! The words for a checkpoint that does not satisfy a policy.

use scribe_proof::PolicyError;

/// An honest ledger can lack cosignatures, so that must not read like a forgery.
pub(super) fn words(error: &PolicyError) -> String {
    match error {
        PolicyError::QuorumNotMet { .. } => format!(
            "a cosignature is missing: {error}. That alone proves no change: a witness or a node may be away, or the \
             policy is out of date. But a witness also refuses a second history, so find out why"
        ),
        _ => error.to_string(),
    }
}
