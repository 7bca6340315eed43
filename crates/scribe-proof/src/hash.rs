//! SHA-256 hashes, and the two of RFC 6962: of a leaf and of a node.
//!
//! A leaf is hashed after the byte `0x00`, a node after `0x01`, so no leaf can pass for a node. Commitments and key
//! ids are plain SHA-256 over layouts of their own. `sha2` uses the processor's SHA extensions, also without `std`.

use alloc::string::String;
use core::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use data_encoding::HEXLOWER;
use sha2::block_api::compress256;
use sha2::{Digest as _, Sha256};

/// One block of SHA-256, 64 bytes.
type Block = [u8; 64];

/// The initial hash value of SHA-256 (FIPS 180-4, 5.3.3).
const INITIAL_STATE: [u32; 8] = [
    0x6a09_e667,
    0xbb67_ae85,
    0x3c6e_f372,
    0xa54f_f53a,
    0x510e_527f,
    0x9b05_688c,
    0x1f83_d9ab,
    0x5be0_cd19,
];

/// A SHA-256 hash: a leaf hash, a node hash, a root hash or a commitment.
///
/// Displayed as 64 lowercase hexadecimal digits; checkpoints and receipts use [`Hash::to_base64`]. The default, 32
/// zero bytes, stands for "no hash".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Hash(pub [u8; 32]);

/// Why text or bytes are not a [`struct@Hash`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HashError {
    /// The decoded bytes have another length than [`Hash::LENGTH`].
    #[error("a hash is {found} bytes long, it must be 32")]
    Length {
        /// Bytes found.
        found: usize,
    },
    /// Not canonical standard base64 with padding.
    #[error("a hash is not canonical base64 of 32 bytes (44 characters, standard alphabet)")]
    Base64,
    /// Not 64 lowercase hexadecimal digits.
    #[error("a hash is not 64 lowercase hexadecimal digits")]
    Hex,
}

impl Hash {
    /// Length of a hash in bytes.
    pub const LENGTH: usize = 32;

    /// The 32 bytes.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// 64 lowercase hexadecimal digits.
    pub fn to_hex(&self) -> String {
        HEXLOWER.encode(&self.0)
    }

    /// Standard base64 with padding, 44 characters, as in checkpoints and receipts.
    pub fn to_base64(&self) -> String {
        STANDARD.encode(self.0)
    }

    /// Reads what [`Hash::to_base64`] writes, and only that.
    ///
    /// # Errors
    /// [`HashError::Base64`], or [`HashError::Length`] if the text decodes to another length.
    pub fn from_base64(text: &str) -> Result<Hash, HashError> {
        // 44 characters decode to at most 33 bytes.
        if text.len() != 44 {
            return Err(HashError::Base64);
        }
        let mut bytes = [0_u8; 33];
        let length = STANDARD.decode_slice(text, &mut bytes).map_err(|_| HashError::Base64)?;
        Hash::try_from(&bytes[..length])
    }

    /// Reads what [`Hash::to_hex`] writes, and only that: no uppercase.
    ///
    /// # Errors
    /// [`HashError::Hex`] for any other text.
    pub fn from_hex(text: &str) -> Result<Hash, HashError> {
        decode_hex(text).map(Hash).ok_or(HashError::Hex)
    }
}

impl TryFrom<&[u8]> for Hash {
    type Error = HashError;

    fn try_from(bytes: &[u8]) -> Result<Hash, HashError> {
        match <[u8; 32]>::try_from(bytes) {
            Ok(array) => Ok(Hash(array)),
            Err(_) => Err(HashError::Length { found: bytes.len() }),
        }
    }
}

impl From<[u8; 32]> for Hash {
    fn from(bytes: [u8; 32]) -> Hash {
        Hash(bytes)
    }
}

impl AsRef<[u8]> for Hash {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, f)
    }
}

impl fmt::Debug for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Hash of a leaf: SHA-256 of `0x00` and the leaf's canonical bytes (RFC 6962, 2.1).
pub fn leaf_hash(leaf: &[u8]) -> Hash {
    let mut hasher = Sha256::new();
    hasher.update([0x00]);
    hasher.update(leaf);
    Hash(hasher.finalize().into())
}

/// Hash of an interior node: SHA-256 of `0x01`, the left and the right child (RFC 6962, 2.1).
pub fn node_hash(left: &Hash, right: &Hash) -> Hash {
    // A node is always 65 bytes. Filling its two padded blocks by hand skips the hasher's buffer: this runs about
    // once per leaf on the write path.
    let (mut state, mut blocks) = (INITIAL_STATE, [[0; 64]; 2]);
    fill_node(&mut blocks, left, right);
    compress256(&mut state, &blocks);
    hash_of(&state)
}

/// The second block must have zeros, or the end of another node.
#[inline]
fn fill_node(blocks: &mut [Block; 2], left: &Hash, right: &Hash) {
    blocks[0][0] = 0x01;
    blocks[0][1..33].copy_from_slice(&left.0);
    blocks[0][33..].copy_from_slice(&right.0[..31]);
    blocks[1][0] = right.0[31];
    blocks[1][1] = 0x80;
    // The length in bits, big-endian, in the last eight bytes: 65 * 8 = 0x0208.
    blocks[1][62] = 0x02;
    blocks[1][63] = 0x08;
}

#[inline]
fn hash_of(state: &[u32; 8]) -> Hash {
    let mut hash = [0; 32];
    for (bytes, word) in hash.as_chunks_mut().0.iter_mut().zip(state) {
        *bytes = word.to_be_bytes();
    }
    Hash(hash)
}

/// Root hash of the first `N` of these leaves, or of all if they are fewer.
///
/// Faster than one hash after the other: it fills all blocks of a row first, so the processor works on several at once.
#[doc(hidden)]
pub fn root_of_few<'a, const N: usize>(leaves: impl Iterator<Item = &'a [u8]>) -> Hash {
    let (mut blocks, mut states) = ([[[0; 64]; 2]; N], [INITIAL_STATE; N]);
    // The hashes of leaves that are too long for one block.
    let mut long = [None; N];
    let mut width = 0;
    for leaf in leaves.take(N) {
        let (block, length) = (&mut blocks[width][0], 1 + leaf.len());
        // The padding takes nine bytes.
        if length + 9 <= block.len() {
            block[1..length].copy_from_slice(leaf);
            block[length] = 0x80;
            block[56..].copy_from_slice(&(8 * length as u64).to_be_bytes());
        } else {
            long[width] = Some(leaf_hash(leaf));
        }
        width += 1;
    }
    for at in (0..width).filter(|at| long[*at].is_none()) {
        compress256(&mut states[at], &blocks[at][..1]);
    }
    let mut row: [Hash; N] =
        core::array::from_fn(|at| long[at].unwrap_or_else(|| hash_of(&states[at])));
    while width > 1 {
        let pairs = width / 2;
        for at in 0..pairs {
            fill_node(&mut blocks[at], &row[2 * at], &row[2 * at + 1]);
            states[at] = INITIAL_STATE;
        }
        for half in 0..2 {
            (0..pairs).for_each(|at| compress256(&mut states[at], &blocks[at][half..=half]));
        }
        (0..pairs).for_each(|at| row[at] = hash_of(&states[at]));
        // A last hash without a neighbour moves up.
        row[pairs] = row[width - 1];
        width -= pairs;
    }
    if width == 0 { empty_root() } else { row[0] }
}

/// Root hash of a tree without leaves: SHA-256 of nothing (RFC 6962, 2.1).
pub fn empty_root() -> Hash {
    sha256(&[])
}

/// Plain SHA-256.
pub fn sha256(bytes: &[u8]) -> Hash {
    Hash(Sha256::digest(bytes).into())
}

/// Decodes exactly `N` bytes from lowercase hexadecimal digits.
pub(crate) fn decode_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    // `decode_mut` panics if the lengths do not correspond.
    if text.len() != HEXLOWER.encode_len(N) {
        return None;
    }
    let mut bytes = [0; N];
    HEXLOWER.decode_mut(text.as_bytes(), &mut bytes).ok()?;
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString as _;

    #[test]
    fn root_of_few_is_that_of_the_rfc_for_each_count_and_length() {
        fn root(leaves: &[&[u8]]) -> Hash {
            match leaves {
                [] => empty_root(),
                [leaf] => leaf_hash(leaf),
                _ => {
                    let (left, right) = leaves.split_at(leaves.len().next_power_of_two() / 2);
                    node_hash(&root(left), &root(right))
                }
            }
        }
        let bytes: [u8; 256] = core::array::from_fn(|at| !at as u8);
        for length in 0..130 {
            let leaves: [&[u8]; 34] = core::array::from_fn(|at| &bytes[at..][..length + at % 3]);
            for count in 0..=leaves.len() {
                let found = root_of_few::<32>(leaves[..count].iter().copied());
                assert_eq!(found, root(&leaves[..count.min(32)]), "{count} of {length} bytes");
            }
        }
    }

    #[test]
    fn known_hashes() {
        let empty = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(empty_root().to_hex(), empty);
        // RFC 6962 test vector: the hash of the empty leaf.
        let leaf = "6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d";
        assert_eq!(leaf_hash(b"").to_hex(), leaf);
        assert_eq!(leaf_hash(b"").to_string(), leaf);
    }

    #[test]
    fn node_hash_is_sha256_of_the_concatenation() {
        let (mut left, mut right) = (leaf_hash(b"left"), leaf_hash(b"right"));
        for _ in 0..1000 {
            let mut bytes = alloc::vec![0x01];
            bytes.extend_from_slice(&left.0);
            bytes.extend_from_slice(&right.0);
            let node = node_hash(&left, &right);
            assert_eq!(node, sha256(&bytes));
            (left, right) = (right, node);
        }
    }

    #[test]
    fn text_forms_are_strict() {
        let hash = leaf_hash(b"x");
        assert_eq!(Hash::from_base64(&hash.to_base64()), Ok(hash));
        assert_eq!(Hash::from_hex(&hash.to_hex()), Ok(hash));
        assert_eq!(Hash::from_hex(&hash.to_hex().to_uppercase()), Err(HashError::Hex));
        assert_eq!(Hash::from_hex("00"), Err(HashError::Hex));
        assert_eq!(Hash::from_base64(""), Err(HashError::Base64));
        assert_eq!(
            Hash::from_base64(hash.to_base64().trim_end_matches('=')),
            Err(HashError::Base64)
        );
        // 44 characters without padding are 33 bytes.
        assert_eq!(Hash::from_base64(&"A".repeat(44)), Err(HashError::Length { found: 33 }));
        // The last character carries two bits that must be zero.
        let zero = Hash::default().to_base64();
        assert!(Hash::from_base64(&zero.replace("A=", "B=")).is_err());
    }
}
