//! Warns a verifier whose policy relies on a ledger key that has been replaced.
//!
//! The old key signs for 30 more days, so every check passes until then, and fails afterwards. Only a rotation that the
//! policy's own key has signed counts. Its date may be unverified, which is sufficient for a warning.

use std::time::Duration;

use scribe_client::Client;
use scribe_proof::field::show_time;
use scribe_proof::rotation::ROTATION_OVERLAP_MS;
use scribe_proof::signer_list::SignerList;
use scribe_proof::{Policy, Rotation, SignedCheckpoint, VerifierKey};

/// A node that is not responding must not delay the check that the warning accompanies.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The rotation that replaced the policy's latest key, unless the policy also has the ledger's newest key. `rotations`
/// are in the order of their entries.
pub(crate) fn find<'a>(policy: &Policy, rotations: &'a [Rotation]) -> Option<&'a Rotation> {
    let is_trusted = |key: &VerifierKey| policy.log_keys().any(|trusted| trusted == key);
    if is_trusted(rotations.last()?.new_key()) {
        return None;
    }
    rotations.iter().rfind(|rotation| is_trusted(rotation.old()))
}

/// Whether an owner of the policy has signed this list. Its key then signs until a later list names another.
pub(crate) fn follows(policy: &Policy, list: &SignerList) -> bool {
    policy.owner_keys().any(|key| list.is_signed_by(key))
}

/// `timestamp_ms` is the time of the rotation's entry, or `None` if that entry cannot be read.
pub(crate) fn describe(rotation: &Rotation, timestamp_ms: Option<u64>) -> String {
    let end = match timestamp_ms {
        Some(time_ms) => show_time(time_ms.saturating_add(ROTATION_OVERLAP_MS)),
        None => "30 days after that entry".to_owned(),
    };
    format!(
        "the trusted key {}+{:08x} was replaced in entry {}, and signs checkpoints only until {end}. Ask the \
         ledger's owner to run `scribe policy sign`, or for the new key",
        rotation.origin(),
        rotation.old().key_id(),
        rotation.index()
    )
}

/// Whether a ledger key that is not in the policy claims to have signed. A successor signs every checkpoint, so without
/// such a signature there is no need to ask the node.
pub(crate) fn may_have_successor(policy: &Policy, signed: &SignedCheckpoint) -> bool {
    let policy = policy.applied_to(signed);
    signed.note().signatures.iter().any(|signature| {
        signature.name == signed.checkpoint().origin
            && !policy.log_keys().any(|key| signature.is_by(key))
    })
}

/// Asks a node for its rotations, and returns a warning if one has replaced the policy's key. Also returns `None` if the
/// node does not respond, and for a mirror, which has no list of rotations.
pub async fn replaced_key_warning(client: &Client, policy: &Policy) -> Option<String> {
    let ledger = tokio::time::timeout(REQUEST_TIMEOUT, client.ledger()).await.ok()?.ok()?;
    let list = ledger.signer_list.as_deref().and_then(|note| SignerList::parse(note).ok());
    if list.is_some_and(|list| follows(policy, &list)) {
        return None;
    }
    let verified = ledger.rotations.iter().filter_map(|note| Rotation::parse(note).ok());
    let rotations: Vec<Rotation> = verified.collect();
    let rotation = find(policy, &rotations)?;
    let entry = tokio::time::timeout(REQUEST_TIMEOUT, client.entry(rotation.index().get()).send());
    let entry = entry.await.ok().and_then(Result::ok);
    Some(describe(rotation, entry.map(|entry| entry.timestamp_ms)))
}

#[cfg(test)]
mod tests {
    use scribe_proof::{LeafIndex, SigningKey};

    use super::*;

    #[test]
    fn policy_without_the_newest_key_is_told_of_its_own_latest_key() {
        let key = |seed: u8| SigningKey::from_seed("example.com/ledger", &[seed; 32]).unwrap();
        let rotate =
            |old: u8| Rotation::sign(&key(old), &key(old + 1), LeafIndex::new(old.into())).unwrap();
        let rotations = [rotate(1), rotate(2)];
        for (trusted, expected) in [
            (&[1][..], Some(1)),
            (&[2], Some(2)),
            (&[1, 2], Some(2)),
            (&[3], None),
            (&[1, 3], None),
            (&[1, 2, 3], None),
            (&[9], None),
        ] {
            let lines = trusted.iter().map(|seed| format!("log {}\n", key(*seed).verifier_key()));
            let policy = Policy::parse(&(String::from_iter(lines) + "quorum none\n")).unwrap();
            let found = find(&policy, &rotations).map(|rotation| rotation.index().get());
            assert_eq!(found, expected, "{trusted:?}");
        }
        assert!(describe(&rotations[0], Some(0)).contains("until 1970-01-31"));
        assert!(describe(&rotations[0], None).contains("until 30 days after"));
    }
}
