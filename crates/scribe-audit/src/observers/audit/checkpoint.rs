//! Checks the signatures of a checkpoint.
//!
//! A signature by a key of the user's policy, or by a key that the ledger announces in its entries, must be valid.
//! A signature by an unknown key is reported and proves nothing.
//!
//! The *kept* checkpoint is the user's own record of the past. It may be older than the key, the nodes or the witnesses
//! of today's policy. That is no fault if a checkpoint which satisfies the policy covers the same entries.

use scribe_proof::field::show_time;
use scribe_proof::key::{KeyType, VerifierKey};
use scribe_proof::policy::{Policy, PolicyError};
use scribe_proof::signer_list::{LedgerSigners, SignerEntry, SignerList};
use scribe_proof::{Checkpoint, SignedCheckpoint, cosignature};
use serde::Serialize;

use super::{AuditOptions, AuditReport, Expected, Finding};
use crate::export::announced::Announced;
use crate::observers::{replaced_key, unmet};

const KEPT: &str = "the checkpoint given";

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
    policy.evaluate(signed).map(drop).map_err(|error| {
        Finding::new(place, unmet::words(&error)).hint(match error {
            PolicyError::QuorumNotMet { .. } => {
                "`scribe policy check POLICY` shows who cosigns now"
            }
            PolicyError::TooFewListed { .. } => {
                "ask again once the cluster has grown and its owner has signed"
            }
            _ => "is --vkey (or --policy) the one of this ledger?",
        })
    })
}

/// The entries must give the root hash of the kept checkpoint. `newest` satisfies the policy; a data directory has none.
pub(crate) fn expect_kept(
    options: &AuditOptions,
    newest: Option<&Checkpoint>,
    expected: &mut Expected,
    report: &mut AuditReport,
) -> Result<(), Finding> {
    let Some(signed) = &options.pinned else { return Ok(()) };
    let kept = signed.checkpoint();
    if newest.is_none_or(|newest| newest.size < kept.size) {
        evaluate(signed, options.policy.as_ref(), KEPT).map_err(|finding| match newest {
            Some(newest) => Finding::new(
                KEPT,
                format!(
                    "it has {} entries, and the ledger's newest checkpoint only {}. This policy does not verify it",
                    kept.size, newest.size
                ),
            )
            .hint("if you saved it from this ledger, signed entries are missing: a restore, a node that lags, or a loss"),
            None => finding.hint(
                "a data directory has no newer checkpoint, so this one must satisfy the policy: pass the --policy (or \
                 --vkey) that you had when you saved it",
            ),
        })?;
    }
    // A restore with new keys can give a ledger another name.
    let who = match newest.filter(|newest| newest.origin != kept.origin) {
        Some(newest) => {
            format!("{KEPT} (of {:?}, but this ledger is {:?})", kept.origin, newest.origin)
        }
        None => KEPT.to_owned(),
    };
    expected.add(kept.size, kept.root, who);
    report.pinned_size = Some(kept.size.get());
    Ok(())
}

/// After all entries: notes each restore and a replaced key, and checks who signed the kept checkpoint. Returns these
/// signatures.
pub(crate) fn conclude(
    options: &AuditOptions,
    announced: &Announced,
    report: &mut AuditReport,
) -> Result<Option<Signatures>, Finding> {
    report.notes.extend(announced.restores_ms.iter().map(|ms| {
        format!(
            "the ledger was restored from a copy at {}, with new keys. Entries that came after that copy are not here, \
             and only an earlier checkpoint or receipt shows that they are missing",
            show_time(*ms)
        )
    }));
    for (time_ms, entry) in &announced.lists {
        let place = format!("the signer list of {}", show_time(*time_ms));
        let entry = entry.as_ref().ok_or_else(|| Finding::new(&place, "it is not valid"))?;
        report.notes.push(format!("{place} {}", describe_list(entry, options.policy.as_ref())));
    }
    let newest = announced.lists.last().and_then(|(_, entry)| entry.as_ref());
    if let Some(policy) = &options.policy
        && !newest.is_some_and(|entry| replaced_key::follows(policy, entry.list()))
        && let Some(rotation) = replaced_key::find(policy, &announced.rotations)
    {
        let timestamp_ms = announced.rotations_ms.get(&rotation.index()).copied();
        report.notes.push(replaced_key::describe(rotation, timestamp_ms));
    }
    let Some(kept) = &options.pinned else { return Ok(None) };
    let found = sorted(kept, options.policy.as_ref(), announced, KEPT)?;
    if let Some(Err(error)) = options.policy.as_ref().map(|policy| policy.evaluate(kept)) {
        if !announced.has_signed(kept) {
            let reason = format!("{error}, and no key that the ledger announces has signed it");
            return Err(Finding::new(KEPT, reason).hint("is this the file that you saved?"));
        }
        report.notes.push(format!(
            "{KEPT} does not satisfy this policy, as when it is older than the policy's key or witnesses. A key of this \
             ledger has signed it, and the newest checkpoint extends it"
        ));
    }
    Ok(Some(found))
}

fn describe_list(entry: &SignerEntry, policy: Option<&Policy>) -> String {
    let LedgerSigners { serial, log, nodes, recovery } = entry.signers();
    let nodes = Vec::from_iter(nodes.iter().map(|(id, _)| id.to_string())).join(", ");
    let owners = Vec::from_iter(entry.owners().iter().map(|key| format!("{:08x}", key.key_id())));
    let mut text = format!(
        "names the ledger key {:08x} and the nodes {nodes}, signed by {}",
        log.key_id(),
        owners.join(" and ")
    );
    if let Some(recovery) = recovery.filter(|recovery| recovery.serial == *serial) {
        text += &format!(", after a recovery at {} entries", recovery.size);
    }
    if policy.is_some_and(|policy| !replaced_key::follows(policy, entry.list())) {
        text += ". No owner that you trust has signed it";
    }
    text
}

/// Sorts the signatures of a checkpoint that must satisfy the policy.
pub(crate) fn signatures(
    signed: &SignedCheckpoint,
    policy: Option<&Policy>,
    announced: &Announced,
    place: &str,
) -> Result<Signatures, Finding> {
    evaluate(signed, policy, place)?;
    sorted(signed, policy, announced, place)
}

/// Sorts the signatures of a checkpoint by who made them. Fails if one by a known key is invalid.
fn sorted(
    signed: &SignedCheckpoint,
    policy: Option<&Policy>,
    announced: &Announced,
    place: &str,
) -> Result<Signatures, Finding> {
    let mut found = Signatures { trusted: policy.is_some(), ..Signatures::default() };
    let trusted: Vec<VerifierKey> = policy.map_or_else(Vec::new, |policy| {
        let policy = policy.applied_to(signed);
        let witnesses = policy.witness_keys().map(|(_, key)| key);
        policy.log_keys().chain(witnesses).cloned().collect()
    });
    let announced = announced.keys(&signed.checkpoint().origin);
    let note = signed.note();
    let carrier = SignerList::carried_by(signed).ok().flatten().map(|list| list.carrier_line());
    for signature in note.signatures.iter().filter(|line| Some(*line) != carrier.as_ref()) {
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
        fits.map_err(|error| Finding::new(place, format!("{shown}: {error}")))?;
        match by_policy {
            Some(_) => found.by_policy.push(shown),
            None => found.by_announced.push(shown),
        }
    }
    Ok(found)
}
