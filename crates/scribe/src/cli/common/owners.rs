//! The owner keys of `policy sign` and `repair`, and what commands say about the owner's list.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use scribe_client::Client;
use scribe_client::wire::LedgerInfo;
use scribe_proof::signer_list::SignerList;
use scribe_proof::{KeyType, Policy, SignedCheckpoint, SigningKey, Trust as _, VerifierKey};

use crate::cli::common::files::{SMALL_FILE_LENGTH_MAX, read_input};
use crate::cli::output::{Failure, is_accepted, say};

/// Reads private keys of one ledger. `-` is standard input.
pub(crate) fn read_owner_keys(paths: &[PathBuf]) -> Result<Vec<SigningKey>, Failure> {
    let mut keys = Vec::<SigningKey>::new();
    for path in paths {
        let refused = |rule: &dyn std::fmt::Display| {
            Failure::user(format!("cannot use --owner-key `{}`: {rule}", path.display())).hint(
                "it is the private key in `owner.key`. A ledger that never had that file is owned by its `ledger.key`",
            )
        };
        let bytes = read_input(path, SMALL_FILE_LENGTH_MAX)?;
        let text = String::from_utf8_lossy(&bytes);
        let key = SigningKey::parse(text.trim_start_matches('\u{feff}').trim());
        let key = key.map_err(|error| refused(&error))?;
        if key.verifier_key().key_type() != KeyType::Ed25519 {
            return Err(refused(&"it is the key of a node or a witness"));
        }
        if let Some(other) = keys.first().filter(|other| other.name() != key.name()) {
            let (name, other) = (key.name(), other.name());
            return Err(refused(&format!("it is of {name}, but the first key is of {other}")));
        }
        if keys.iter().all(|other| other.verifier_key() != key.verifier_key()) {
            keys.push(key);
        }
    }
    Ok(keys)
}

/// Says which of the `current` owners would not sign the next list. Returns whether there are any.
pub(crate) fn warn_of_dropped(current: &[String], keys: &[SigningKey]) -> bool {
    let signs = |owner: &&String| keys.iter().any(|key| key.verifier_key().to_text() == **owner);
    let dropped = Vec::from_iter(current.iter().filter(|owner| !signs(owner)));
    for owner in &dropped {
        say(format_args!(
            "warning: the owner {} does not sign, so verifiers with that key may reject the ledger",
            scribe_proof::readable::line(owner)
        ));
    }
    !dropped.is_empty()
}

pub(crate) fn confirm(question: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::user("nothing was changed: stdin is no terminal to ask on")
            .hint("if the above is what you want, add --yes"));
    }
    is_accepted(question, io::stdin().lock()).ok_or_else(|| Failure::user("nothing was changed"))
}

/// The ledger's newest key, and those of its voters by ID.
pub(crate) fn keys_of(ledger: &LedgerInfo) -> Option<(VerifierKey, Vec<(u64, VerifierKey)>)> {
    let nodes = ledger.announcements.iter().map(|announced| {
        let key = VerifierKey::parse(&announced.verifier_key).ok()?;
        Some((key.name().rsplit_once("/node/")?.1.parse().ok()?, key))
    });
    Some((VerifierKey::parse(ledger.verifier_keys.first()?).ok()?, nodes.collect::<Option<_>>()?))
}

pub(crate) fn warn_of_outdated_list(ledger: &LedgerInfo) {
    let list = ledger.signer_list.as_deref().and_then(|note| SignerList::parse(note).ok());
    let Some((list, (_, nodes))) = list.zip(keys_of(ledger)) else { return };
    if nodes.iter().any(|node| !list.signers().nodes.contains(node)) {
        say(
            "warning: the owner's list lacks some of today's nodes, so verifiers' policies may reject what is signed now\n\
             hint: run `scribe policy sign --owner-key owner.key`",
        );
    }
}

/// Tells a recovery from a rewrite, as far as the owner's word can, if the ledger does not extend a kept checkpoint.
pub(crate) async fn with_recovery(
    failure: Failure,
    client: &Client,
    policy: &Policy,
    kept: &SignedCheckpoint,
) -> Failure {
    let newest = client.checkpoint_for(policy).await.ok();
    match newest.and_then(|newest| policy.loss_since(kept, &newest)) {
        None => failure,
        Some(recovery) => Failure { hints: Vec::new(), ..failure }.hint(format!(
            "the owner states that the ledger was recovered at {} entries, and your checkpoint has {}. Keep it. A checkpoint \
             from before the loss, such as a pin's file `.archived`, shows whether the rest is unchanged",
            recovery.size,
            kept.checkpoint().size
        )),
    }
}
