//! SHA-256 of values, subtrees and whole segments. `scribe-proof` hashes in plain Rust, which a browser can run. `ring`
//! has assembly, which is nearly twice as fast on a processor without the SHA extensions of x86.

use ring::digest::{Context, SHA256};
use scribe_proof::hash::Hash;
use scribe_proof::leaf::{METADATA_LENGTH_MAX, SALT_LENGTH};

/// The hash of bytes that come in parts.
#[derive(Clone)]
pub(crate) struct BulkHasher(Context);

impl Default for BulkHasher {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl std::fmt::Debug for BulkHasher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("BulkHasher")
    }
}

impl BulkHasher {
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(crate) fn finish(self) -> Hash {
        let mut hash = Hash::default();
        hash.0.copy_from_slice(self.0.finish().as_ref());
        hash
    }
}

/// The same result as [`scribe_proof::hash::sha256`].
pub fn bulk_sha256(bytes: &[u8]) -> Hash {
    bulk_sha256_of(&[bytes])
}

/// The hash of the concatenation of these parts.
pub fn bulk_sha256_of(parts: &[&[u8]]) -> Hash {
    let mut hasher = BulkHasher::default();
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finish()
}

/// The same result as [`scribe_proof::leaf::commitment`], with which each read checks it.
///
/// # Panics
/// If `metadata` is longer than valid metadata can be.
pub fn bulk_commitment(salt: &[u8; SALT_LENGTH], metadata: &[u8], value: &[u8]) -> Hash {
    assert!(metadata.len() <= METADATA_LENGTH_MAX, "metadata is too long");
    let metadata_length = (metadata.len() as u16).to_be_bytes();
    let value_length = (value.len() as u64).to_be_bytes();
    bulk_sha256_of(&[b"scribe/entry/v1\n", salt, &metadata_length, metadata, &value_length, value])
}

/// The same result as [`scribe_proof::hash::node_hash`].
pub(crate) fn bulk_node_hash(children: &[[u8; Hash::LENGTH]; 2]) -> Hash {
    let mut node = [1; 1 + 2 * Hash::LENGTH];
    node[1..].copy_from_slice(children.as_flattened());
    bulk_sha256(&node)
}

#[cfg(test)]
mod tests {
    #[test]
    fn equals_the_hash_of_the_verifier() {
        for length in [0, 1, 55, 56, 64, 1_000, 70_000] {
            let bytes = Vec::from_iter((0..length).map(|at: u32| at.wrapping_mul(31) as u8));
            assert_eq!(super::bulk_sha256(&bytes), scribe_proof::hash::sha256(&bytes));
            let salt = [9; super::SALT_LENGTH];
            for metadata in [&[][..], &[1; 300]] {
                let expected = scribe_proof::commitment(&salt, metadata, &bytes);
                assert_eq!(super::bulk_commitment(&salt, metadata, &bytes), expected);
            }
        }
    }
}
