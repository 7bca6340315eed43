//! The limits on the names of new ledgers and witnesses.
//!
//! C2SP's tlog-cosignature limits origins and cosigner names to 255 bytes. A ledger can never change its name, and
//! older ones may have longer names, so these limits apply only where a ledger or a witness is created.

use std::path::Path;

use scribe_proof::index::TreeSize;
use scribe_proof::key::KeyType;

use super::error::KeyError;
use super::files::read_key;
use super::last_signed::LastSigned;
use super::names::LEDGER_KEY_FILE;

const COSIGNER_NAME_LENGTH_MAX: usize = 255;
/// Leaves room for the longest name that is derived from an origin, which is that of the node with the highest ID.
const ORIGIN_LENGTH_MAX: usize = COSIGNER_NAME_LENGTH_MAX - "/node/18446744073709551615".len();

fn check_length(what: &'static str, name: &str, allowed: usize) -> Result<(), KeyError> {
    match name.len() {
        found if found > allowed => Err(KeyError::NameTooLong { what, found, allowed }),
        _ => Ok(()),
    }
}

/// Checks the origin of a ledger that is about to be created.
///
/// # Errors
/// [`KeyError::NameTooLong`].
pub fn check_new_origin(origin: &str) -> Result<(), KeyError> {
    check_length("the origin of a new ledger", origin, ORIGIN_LENGTH_MAX)
}

/// Checks the name of a cosigning key that is about to be created.
///
/// # Errors
/// [`KeyError::NameTooLong`].
pub fn check_new_cosigner(name: &str) -> Result<(), KeyError> {
    check_length("the name of a new cosigner", name, COSIGNER_NAME_LENGTH_MAX)
}

/// Checks the name that a ledger without data would get: that of the ledger key in `key_dir`, or else `origin`. Keys
/// that have signed belong to an existing ledger, which keeps its name. Writes nothing.
///
/// # Errors
/// [`KeyError::NameTooLong`]. Unreadable keys are reported when they are opened.
pub fn check_new_ledger(key_dir: &Path, origin: Option<&str>) -> Result<(), KeyError> {
    if matches!(LastSigned::load(key_dir), Ok(Some(last)) if last.size > TreeSize::EMPTY) {
        return Ok(());
    }
    match read_key(&key_dir.join(LEDGER_KEY_FILE), KeyType::Ed25519) {
        Ok(Some(key)) => check_new_origin(key.name()),
        Ok(None) => origin.map_or(Ok(()), check_new_origin),
        Err(_) => Ok(()),
    }
}
