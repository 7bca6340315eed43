//! Cosignatures: another party saw this checkpoint (<https://c2sp.org/tlog-cosignature>, v1).
//!
//! A cosignature says: at that second, this was the largest tree of the ledger that the cosigner had seen, and it
//! extends all earlier ones. The signed message does not name the cosigner: use a key under one name only.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::key::{KeyType, SigningKey, VerifierKey};
use crate::note::{Note, NoteError, Signature};

/// The time must be below this many seconds.
const TIMESTAMP_S_END: u64 = 1 << 63;

/// Cosigns the text of a checkpoint (with its final newline) at `timestamp_s`, seconds since 1970.
///
/// The caller must have checked that the checkpoint extends the one that `key` cosigned last.
///
/// # Errors
/// [`NoteError::WrongKeyType`], [`NoteError::Timestamp`].
pub fn sign(text: &str, key: &SigningKey, timestamp_s: u64) -> Result<Signature, NoteError> {
    key.expect_type(KeyType::Cosignature)?;
    let message = message(text, timestamp_s)?;
    let mut bytes = Vec::with_capacity(72);
    bytes.extend_from_slice(&timestamp_s.to_be_bytes());
    bytes.extend_from_slice(&key.sign(message.as_bytes()));
    Ok(key.signature(bytes))
}

/// Checks a cosignature over the text of a checkpoint and returns its time, in seconds since 1970.
///
/// The caller checks whether that time is plausible: this crate has no clock.
///
/// # Errors
/// [`NoteError::WrongKeyType`], [`NoteError::Timestamp`], or [`NoteError::BadSignature`], also if another key signed.
pub fn verify(text: &str, key: &VerifierKey, signature: &Signature) -> Result<u64, NoteError> {
    key.expect_type(KeyType::Cosignature)?;
    let bad = || NoteError::BadSignature { name: key.name().into(), key_id: key.key_id() };
    signature.is_by(key).ok_or_else(bad)?;
    let (timestamp, bytes) = signature.bytes.split_first_chunk::<8>().ok_or_else(bad)?;
    let timestamp_s = u64::from_be_bytes(*timestamp);
    key.check(message(text, timestamp_s)?.as_bytes(), bytes)?;
    Ok(timestamp_s)
}

/// Checks all cosignatures by `key` on a note. Returns the latest time, or `None` if there are none.
///
/// # Errors
/// As [`verify`], if one of them does not fit.
pub fn find(note: &Note, key: &VerifierKey) -> Result<Option<u64>, NoteError> {
    let mut latest = None;
    for signature in note.signatures.iter().filter(|signature| signature.is_by(key)) {
        latest = latest.max(Some(verify(&note.text, key, signature)?));
    }
    Ok(latest)
}

fn message(text: &str, timestamp_s: u64) -> Result<String, NoteError> {
    if timestamp_s >= TIMESTAMP_S_END {
        return Err(NoteError::Timestamp { found: timestamp_s });
    }
    Ok(format!("cosignature/v1\ntime {timestamp_s}\n{text}"))
}
