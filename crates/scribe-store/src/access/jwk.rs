//! Public keys as JWKs (RFC 7517), and the signatures that they verify (RFC 7518, RFC 8037).

use std::collections::BTreeMap;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;

/// Longest key set, in bytes. A provider's has up to 30 KB, mostly certificates.
pub const KEY_SET_LENGTH_MAX: usize = 256 * 1_024;
/// Most usable keys in a set. A token without `kid` is tried with each of them.
const KEYS_MAX: usize = 64;
/// The members of a JWK that a verifier needs. None of them is secret.
const MEMBERS: [&str; 8] = ["kty", "kid", "alg", "crv", "n", "e", "x", "y"];

/// The text members of a public key that this program can use.
pub type Jwk = BTreeMap<String, String>;

/// An algorithm of signatures. All have a public key: the ledger keeps no secret of an issuer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Algorithm {
    Rs256,
    Ps256,
    Es256,
    Ed25519,
}

impl Algorithm {
    pub(super) const NAMES: &str = "RS256, PS256, ES256 and EdDSA";

    pub(super) fn named(name: &str) -> Option<Self> {
        match name {
            "RS256" => Some(Self::Rs256),
            "PS256" => Some(Self::Ps256),
            "ES256" => Some(Self::Es256),
            // RFC 9864 has given it the second name.
            "EdDSA" | "Ed25519" => Some(Self::Ed25519),
            _ => None,
        }
    }
}

/// Why a text is no key set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeySetError {
    /// It was not parsed.
    #[error("a key set has at most {KEY_SET_LENGTH_MAX} bytes, found more")]
    TooLong,
    /// It is no JSON, or has another shape.
    #[error("a key set is a JSON object with the list `keys` (RFC 7517), found something else")]
    Malformed,
    /// It has too many keys.
    #[error("a key set has at most {KEYS_MAX} keys for signatures, found {0}")]
    TooManyKeys(usize),
    /// Each reader of the set could sign.
    #[error("a key set has only public keys, found a private one")]
    PrivateKey,
}

enum Material {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// The uncompressed point.
    P256(Vec<u8>),
    Ed25519(Vec<u8>),
}

/// The keys of a set that verify signatures. It skips all others, so that a provider may publish more kinds.
///
/// # Errors
/// See [`KeySetError`].
pub fn parse_key_set(text: &[u8]) -> Result<Vec<Jwk>, KeySetError> {
    if text.len() > KEY_SET_LENGTH_MAX {
        return Err(KeySetError::TooLong);
    }
    let set: Value = serde_json::from_slice(text).map_err(|_| KeySetError::Malformed)?;
    let all = set["keys"].as_array().ok_or(KeySetError::Malformed)?;
    if all.iter().any(|key| key.get("d").is_some()) {
        return Err(KeySetError::PrivateKey);
    }
    let is_for_signatures = |key: &&Value| {
        let verifies = |operations: &Vec<Value>| operations.iter().any(|name| name == "verify");
        key.get("use").is_none_or(|purpose| purpose == "sig")
            && key.get("key_ops").is_none_or(|all| all.as_array().is_some_and(verifies))
    };
    let public_members = |key: &Value| {
        let given = MEMBERS.iter().filter_map(|name| Some((*name, key.get(*name)?)));
        given.map(|(name, value)| Some((name.to_owned(), value.as_str()?.to_owned()))).collect()
    };
    let keys: Vec<Jwk> =
        all.iter().filter(is_for_signatures).filter_map(public_members).filter(is_usable).collect();
    if keys.len() > KEYS_MAX {
        return Err(KeySetError::TooManyKeys(keys.len()));
    }
    Ok(keys)
}

/// Whether the key has only public members, and verifies signatures of some algorithm.
pub(super) fn is_usable(key: &Jwk) -> bool {
    let algorithms = [Algorithm::Rs256, Algorithm::Ps256, Algorithm::Es256, Algorithm::Ed25519];
    key.keys().all(|name| MEMBERS.contains(&name.as_str()))
        && algorithms.into_iter().any(|algorithm| material(key, algorithm).is_some())
}

/// The key's numbers, if it is one for this algorithm. A key that names an algorithm serves no other.
fn material(key: &Jwk, algorithm: Algorithm) -> Option<Material> {
    if key.get("alg").is_some_and(|name| Algorithm::named(name) != Some(algorithm)) {
        return None;
    }
    // Some providers pad their base64, or put a zero before a number.
    let bytes =
        |name: &str| BASE64_URL_SAFE_NO_PAD.decode(key.get(name)?.trim_end_matches('=')).ok();
    let number =
        |name| Some(Vec::from_iter(bytes(name)?.into_iter().skip_while(|byte| *byte == 0)));
    let coordinate = |name| bytes(name).filter(|bytes| bytes.len() == 32);
    match (algorithm, key.get("kty")?.as_str(), key.get("crv").map(String::as_str)) {
        (Algorithm::Rs256 | Algorithm::Ps256, "RSA", _) => Some(Material::Rsa {
            modulus: number("n").filter(|bytes| (2_048..=8_192).contains(&(bytes.len() * 8)))?,
            exponent: number("e")?,
        }),
        (Algorithm::Es256, "EC", Some("P-256")) => {
            Some(Material::P256([vec![4], coordinate("x")?, coordinate("y")?].concat()))
        }
        (Algorithm::Ed25519, "OKP", Some("Ed25519")) => coordinate("x").map(Material::Ed25519),
        _ => None,
    }
}

/// Whether this key has signed the message with this algorithm.
pub(super) fn verifies(key: &Jwk, algorithm: Algorithm, message: &[u8], signed: &[u8]) -> bool {
    let verdict = match material(key, algorithm) {
        None => return false,
        Some(Material::Rsa { modulus, exponent }) => {
            let padding = if algorithm == Algorithm::Ps256 {
                &signature::RSA_PSS_2048_8192_SHA256
            } else {
                &signature::RSA_PKCS1_2048_8192_SHA256
            };
            RsaPublicKeyComponents { n: modulus, e: exponent }.verify(padding, message, signed)
        }
        Some(Material::P256(point)) => {
            UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point)
                .verify(message, signed)
        }
        Some(Material::Ed25519(point)) => {
            UnparsedPublicKey::new(&signature::ED25519, point).verify(message, signed)
        }
    };
    verdict.is_ok()
}
