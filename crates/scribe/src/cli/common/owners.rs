//! The owner keys of `policy sign` and `repair`, and the question before they sign.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use scribe_proof::{KeyType, SigningKey};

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
    match is_accepted(question, io::stdin().lock()) {
        true => Ok(()),
        false => Err(Failure::user("nothing was changed")),
    }
}
