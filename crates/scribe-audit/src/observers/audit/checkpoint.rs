//! Checks the signatures of a checkpoint.
//!
//! A signature by a key of the user's policy, or by a key that the ledger announces in its entries, must be valid.
//! A signature by an unknown key is reported and proves nothing.

use scribe_proof::key::{KeyType, VerifierKey};
use scribe_proof::policy::{Policy, PolicyError};
use scribe_proof::{SignedCheckpoint, cosignature};
use serde::Serialize;

use super::Finding;
use crate::export::announced::Announced;
use crate::observers::unmet;

/// Who signed a checkpoint.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Signatures {
    /// Whether they were checked against the user's key or policy.
    pub trusted: bool,
    /// Keys of the user's policy that signed.
    pub by_policy: Vec<String>,
    /// Keys announced by the ledger's own entries that signed: information, no proof.
    pub by_announced: Vec<String>,
    /// Unknown keys: their signatures were not checked.
    pub by_unknown: Vec<String>,
}

/// Fails if the checkpoint does not satisfy the user's policy, or a key of the policy has an invalid signature.
pub(crate) fn evaluate(
    signed: &SignedCheckpoint,
    policy: Option<&Policy>,
    place: &str,
) -> Result<(), Finding> {
    let Some(policy) = policy else { return Ok(()) };
    match policy.evaluate(signed) {
        Ok(_) => Ok(()),
        Err(error @ PolicyError::QuorumNotMet { .. }) => {
            Err(Finding::new(place, unmet::words(&error))
                .hint("`scribe policy check POLICY` shows who cosigns now"))
        }
        Err(error) => Err(Finding::new(place, error.to_string())
            .hint("is --vkey (or --policy) the one of this ledger?")),
    }
}

/// Sorts the signatures of a checkpoint by who made them. Fails if one by a known key is invalid.
pub(crate) fn signatures(
    signed: &SignedCheckpoint,
    policy: Option<&Policy>,
    announced: &Announced,
    place: &str,
) -> Result<Signatures, Finding> {
    evaluate(signed, policy, place)?;
    let mut found = Signatures { trusted: policy.is_some(), ..Signatures::default() };
    let trusted: Vec<VerifierKey> = policy.map_or_else(Vec::new, |policy| {
        let witnesses = policy.witness_keys().map(|(_, key)| key);
        policy.log_keys().chain(witnesses).cloned().collect()
    });
    let announced = announced.keys(&signed.checkpoint().origin);
    let note = signed.note();
    for signature in &note.signatures {
        let shown = format!("{}+{:08x}", signature.name, signature.key_id);
        let known = |keys: &[VerifierKey]| keys.iter().find(|key| signature.is_by(key)).cloned();
        let by_policy = known(&trusted);
        let Some(key) = by_policy.clone().or_else(|| known(&announced)) else {
            found.by_unknown.push(shown);
            continue;
        };
        let fits = match key.key_type() {
            KeyType::Cosignature => cosignature::verify(&note.text, &key, signature).map(|_| ()),
            _ => {
                signed.verify(&key).map(|_| ()).map_err(|_| scribe_proof::NoteError::BadSignature {
                    name: key.name().to_owned(),
                    key_id: key.key_id(),
                })
            }
        };
        if let Err(error) = fits {
            return Err(Finding::new(place, format!("{shown}: {error}")));
        }
        match by_policy {
            Some(_) => found.by_policy.push(shown),
            None => found.by_announced.push(shown),
        }
    }
    Ok(found)
}
