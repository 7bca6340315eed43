//! Checks before the hand-over that an auditor's policy will accept a proof's checkpoints.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use scribe_client::Client;
use scribe_proof::evidence::{EvidenceError, Reason};
use scribe_proof::{Policy, PolicyError, PolicyReport, SignedCheckpoint, Trust, VerifierKey};

use crate::cli::output::{Failure, say};

const AGAIN: &str =
    "`scribe policy check POLICY` shows who cosigns now; run the command again when they are back";

/// Demands `--policy`. Without it, demands the key that the node names, and notes who else has not signed.
pub(crate) struct Signers {
    demanded: Policy,
    is_by_node: bool,
    /// The ledger's own policy, and its external witnesses.
    nodes: Option<Policy>,
    witnesses: Vec<VerifierKey>,
    missing: Mutex<BTreeSet<String>>,
}

impl Signers {
    pub(crate) async fn of(client: &Client, policy: Option<Policy>) -> Result<Signers, Failure> {
        let missing = Mutex::default();
        if let Some(demanded) = policy {
            return Ok(Signers {
                demanded,
                is_by_node: false,
                nodes: None,
                witnesses: Vec::new(),
                missing,
            });
        }
        let (ledger, external) = tokio::try_join!(client.ledger(), client.witnesses())?;
        crate::cli::common::owners::warn_of_outdated_list(&ledger);
        let key = ledger.verifier_keys.first().and_then(|key| VerifierKey::parse(key).ok());
        let demanded = key.and_then(|key| Policy::from_key(key).ok());
        let witnesses =
            external.witnesses.iter().filter_map(|witness| VerifierKey::parse(&witness.key).ok());
        Ok(Signers {
            demanded: demanded
                .ok_or_else(|| Failure::unexpected("the node names no key of its ledger"))?,
            is_by_node: true,
            nodes: Policy::parse(&ledger.policy).ok(),
            witnesses: witnesses.collect(),
            missing,
        })
    }

    /// The user's policy, or else the ledger's own.
    pub(crate) fn policy(&self) -> &Policy {
        self.nodes.as_ref().unwrap_or(&self.demanded)
    }

    pub(crate) fn is_by_node(&self) -> bool {
        self.is_by_node
    }

    /// Checks the checkpoint of an answer.
    pub(crate) fn check(&self, note: &str) -> Result<(), Failure> {
        let wrong = |error: &dyn std::fmt::Display| {
            Failure::verification(format!(
                "the node's answer is not valid, and was not written: {error}"
            ))
        };
        match self.evaluate(&SignedCheckpoint::parse(note).map_err(|error| wrong(&error))?) {
            Ok(_) => Ok(()),
            Err(quorum) if quorum.is_unmet_quorum() => Err(unmet(&quorum)),
            Err(error) => Err(wrong(&error)),
        }
    }

    pub(crate) fn warn(&self) {
        for who in self.missing.lock().iter() {
            say(format_args!(
                "warning: {who} has not cosigned this file, so a policy that requires that cosignature will reject it\nhint: {AGAIN}"
            ));
        }
    }
}

impl Trust for Signers {
    fn evaluate(&self, checkpoint: &SignedCheckpoint) -> Result<PolicyReport, PolicyError> {
        let mut missing = self.missing.lock();
        if self.nodes.as_ref().is_some_and(|nodes| nodes.evaluate(checkpoint).is_err()) {
            missing.insert("a majority of the ledger's nodes".to_owned());
        }
        let lacking = self.witnesses.iter().filter(|key| checkpoint.note().verify(key) != Ok(true));
        missing.extend(lacking.map(|key| format!("the witness {}", key.name())));
        self.demanded.evaluate(checkpoint)
    }
}

fn unmet(quorum: &PolicyError) -> Failure {
    match quorum {
        // No attempt succeeds until the owner signs another list.
        PolicyError::TooFewListed { .. } => Failure::missing_cosignature(quorum),
        _ => not_written(quorum),
    }
}

/// A later attempt may succeed, so the exit code is not that of a forgery.
fn not_written(quorum: &dyn std::fmt::Display) -> Failure {
    Failure::unexpected(format!("a cosignature is missing, so nothing was written: {quorum}"))
        .hint(AGAIN)
}

/// The failure of a file that a node has just sent.
pub(crate) fn wrong(error: EvidenceError) -> Failure {
    if let Some(quorum) = error.missing_cosignature() {
        return unmet(quorum);
    }
    if let Reason::TooFewSigners(_) = error.reason {
        return not_written(&error.reason);
    }
    if error.reason == Reason::OtherLedgerKey {
        return Failure::verification(format!("not verified, and not written: {}", error.reason))
            .hint("if the ledger has replaced its key, ask its owner to run `scribe policy sign`, or for the new key");
    }
    match error.needs_newer_version() {
        true => Failure::needs_newer(error),
        false => Failure::verification(format!(
            "the node's evidence is not valid, and was not written: {error}"
        )),
    }
}
