//! Cobblestone-256, the chunked encryption of <https://c2sp.org/chunked-encryption> with SHA-512 and AES-256-GCM. Pure.
//!
//! A message is `salt ‖ commitment ‖ chunks`. Each chunk but the last has 16 KiB of plain text, so a reader can decrypt a
//! range, and notices a message that was cut.

use std::ops::Range;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf;

/// Bytes of an input key.
pub(super) const KEY_LENGTH: usize = 32;
pub(super) const SALT_LENGTH: usize = 24;
pub(super) const COMMITMENT_LENGTH: usize = 32;
/// Plain text in each chunk but the last, which has less.
pub(super) const CHUNK_LENGTH: usize = 16 * 1_024;
const TAG_LENGTH: usize = 16;
pub(super) const SEALED_CHUNK_LENGTH: usize = CHUNK_LENGTH + TAG_LENGTH;

const LABEL: &[u8] = b"c2sp.org/chunked-encryption@v1+AEAD_AES_256_GCM\0";
const DERIVED_LENGTH: usize = KEY_LENGTH + NONCE_LEN + COMMITMENT_LENGTH;

/// The bytes are not what this key has encrypted in this context.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NotAuthentic;

/// The key of one message.
#[derive(Debug)]
pub(super) struct MessageKey {
    key: LessSafeKey,
    base_nonce: [u8; NONCE_LEN],
    /// Public: it follows the salt in the message.
    pub(super) commitment: [u8; COMMITMENT_LENGTH],
}

struct Derived;

impl hkdf::KeyType for Derived {
    fn len(&self) -> usize {
        DERIVED_LENGTH
    }
}

impl MessageKey {
    /// The key for a message with this salt. To encrypt, the salt must be new.
    #[expect(clippy::expect_used, reason = "all lengths are constants")]
    pub(super) fn derive(
        input: &[u8; KEY_LENGTH],
        salt: &[u8; SALT_LENGTH],
        context: &[u8],
    ) -> Self {
        let (mut derived, mut base_nonce) = ([0; DERIVED_LENGTH], [0; NONCE_LEN]);
        hkdf::Prk::new_less_safe(hkdf::HKDF_SHA512, input)
            .expand(&[LABEL, salt, context], Derived)
            .and_then(|output| output.fill(&mut derived))
            .expect("HKDF gives 76 bytes");
        let key = UnboundKey::new(&AES_256_GCM, &derived[..KEY_LENGTH]).expect("a key of 32 bytes");
        let mut commitment = [0; COMMITMENT_LENGTH];
        base_nonce.copy_from_slice(&derived[KEY_LENGTH..][..NONCE_LEN]);
        commitment.copy_from_slice(&derived[KEY_LENGTH + NONCE_LEN..]);
        Self { key: LessSafeKey::new(key), base_nonce, commitment }
    }

    /// The key of a message that begins with this salt and commitment.
    pub(super) fn of_message(
        input: &[u8; KEY_LENGTH],
        salt: &[u8; SALT_LENGTH],
        commitment: &[u8; COMMITMENT_LENGTH],
        context: &[u8],
    ) -> Result<Self, NotAuthentic> {
        let key = Self::derive(input, salt, context);
        // Without an early end: the time must not tell how many bytes are right.
        let differs = key.commitment.iter().zip(commitment).fold(0, |all, (a, b)| all | (a ^ b));
        if std::hint::black_box(differs) == 0 { Ok(key) } else { Err(NotAuthentic) }
    }

    fn nonce(&self, chunk: u64) -> Nonce {
        let mut nonce = self.base_nonce;
        for (byte, count) in nonce.iter_mut().rev().zip(chunk.to_le_bytes()) {
            *byte ^= count;
        }
        Nonce::assume_unique_for_key(nonce)
    }

    /// Appends the chunks of a whole message. Takes the key, because it must encrypt no second one.
    #[expect(clippy::expect_used, reason = "AES-GCM refuses only more than 64 GiB at once")]
    pub(super) fn encrypt(self, plain: &[u8], out: &mut Vec<u8>) {
        out.reserve(sealed_length(plain.len() as u64) as usize);
        let (full, last) = plain.as_chunks::<CHUNK_LENGTH>();
        for (number, chunk) in (0..).zip(full.iter().map(|chunk| &chunk[..]).chain([last])) {
            let start = out.len();
            out.extend_from_slice(chunk);
            let (nonce, chunk) = (self.nonce(number), &mut out[start..]);
            let tag = self.key.seal_in_place_separate_tag(nonce, Aad::empty(), chunk);
            out.extend_from_slice(tag.expect("a chunk of 16 KiB").as_ref());
        }
    }

    /// Decrypts the chunks in `bytes[start..]`, from number `first` on, to the start of `bytes`. Returns the length of
    /// the plain text. Only the end of a message is a short chunk: see [`plain_length`].
    pub(super) fn decrypt(
        &self,
        first: u64,
        bytes: &mut [u8],
        start: usize,
    ) -> Result<usize, NotAuthentic> {
        let mut plain = 0;
        for (number, at) in (first..).zip((start..bytes.len()).step_by(SEALED_CHUNK_LENGTH)) {
            let end = bytes.len().min(at + SEALED_CHUNK_LENGTH);
            let (nonce, within) = (self.nonce(number), &mut bytes[plain..end]);
            let opened = self.key.open_within(nonce, Aad::empty(), within, at - plain..);
            plain += opened.map_err(|_| NotAuthentic)?.len();
        }
        Ok(plain)
    }

    /// As [`Self::decrypt`], for all chunks of a message.
    pub(super) fn decrypt_all(
        &self,
        bytes: &mut [u8],
        start: usize,
    ) -> Result<usize, NotAuthentic> {
        plain_length(bytes.len().saturating_sub(start) as u64).ok_or(NotAuthentic)?;
        self.decrypt(0, bytes, start)
    }
}

/// Bytes of all chunks of a message with so much plain text.
pub(super) fn sealed_length(plain: u64) -> u64 {
    plain + (plain / CHUNK_LENGTH as u64 + 1) * TAG_LENGTH as u64
}

/// The reverse of [`sealed_length`]; `None` if no message has chunks of this length.
pub(super) fn plain_length(sealed: u64) -> Option<u64> {
    let (full, last) = (sealed / SEALED_CHUNK_LENGTH as u64, sealed % SEALED_CHUNK_LENGTH as u64);
    Some(full * CHUNK_LENGTH as u64 + last.checked_sub(TAG_LENGTH as u64)?)
}

/// The numbers of the chunks that have a range of the plain text.
pub(super) fn chunks_of(plain: &Range<u64>) -> Range<u64> {
    plain.start / CHUNK_LENGTH as u64..plain.end.div_ceil(CHUNK_LENGTH as u64)
}

#[cfg(test)]
mod tests {
    use scribe_proof::hash::sha256;

    use super::*;

    fn key() -> MessageKey {
        MessageKey::derive(&[1; KEY_LENGTH], &[2; SALT_LENGTH], b"context")
    }

    fn encrypted(length: usize) -> (Vec<u8>, Vec<u8>) {
        let (plain, mut sealed) = ((0..length).map(|at| at as u8).collect::<Vec<_>>(), Vec::new());
        key().encrypt(&plain, &mut sealed);
        (plain, sealed)
    }

    /// Python's `cryptography` decrypts this message.
    #[test]
    fn message_has_the_bytes_of_the_specification() {
        let message = [&[2; SALT_LENGTH][..], &key().commitment, &encrypted(40_000).1].concat();
        assert_eq!(
            sha256(&message).to_hex(),
            "957d578fc0e7b6d0b761af0b35044c0802afeedec518d51497cbf50af931fedf"
        );
    }

    #[test]
    fn each_length_comes_back_and_no_cut_message_does() {
        for length in [0, 1, CHUNK_LENGTH - 1, CHUNK_LENGTH, CHUNK_LENGTH + 1, 2 * CHUNK_LENGTH] {
            let (plain, sealed) = encrypted(length);
            assert_eq!(sealed.len() as u64, sealed_length(length as u64));
            assert_eq!(plain_length(sealed.len() as u64), Some(length as u64));
            let mut whole = [&[9; 5], &sealed[..]].concat();
            assert_eq!(key().decrypt_all(&mut whole, 5), Ok(length));
            assert_eq!(whole[..length], plain);
            let last = sealed.len() % SEALED_CHUNK_LENGTH;
            for cut in [1, TAG_LENGTH, last, sealed.len()] {
                let mut short = sealed[..sealed.len() - cut].to_vec();
                assert_eq!(key().decrypt_all(&mut short, 0), Err(NotAuthentic), "{length} {cut}");
            }
        }
    }

    #[test]
    fn chunk_is_bound_to_its_number_and_key_to_its_context() {
        let (plain, sealed) = encrypted(3 * CHUNK_LENGTH);
        let second = &sealed[SEALED_CHUNK_LENGTH..][..SEALED_CHUNK_LENGTH];
        assert_eq!(key().decrypt(0, &mut second.to_vec(), 0), Err(NotAuthentic));
        let mut opened = second.to_vec();
        assert_eq!(key().decrypt(1, &mut opened, 0), Ok(CHUNK_LENGTH));
        assert_eq!(opened[..CHUNK_LENGTH], plain[CHUNK_LENGTH..][..CHUNK_LENGTH]);
        let open = |context| MessageKey::of_message(&[1; 32], &[2; 24], &key().commitment, context);
        open(b"context").unwrap();
        open(b"another").unwrap_err();
    }
}
