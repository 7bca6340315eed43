//! Signs JWTs as an application would, without the product's code.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

/// An Ed25519 key. The same seed gives the same key, and the same `kid`.
#[derive(Debug)]
pub struct Signer {
    pair: Ed25519KeyPair,
    key_id: String,
}

impl Signer {
    pub fn new(seed: u8) -> Signer {
        let pair = Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).expect("a seed has 32 bytes");
        Signer { pair, key_id: format!("key-{seed}") }
    }

    /// The public key.
    pub fn jwk(&self) -> Value {
        let x = BASE64_URL_SAFE_NO_PAD.encode(self.pair.public_key());
        json!({ "kty": "OKP", "crv": "Ed25519", "kid": self.key_id, "x": x })
    }

    pub fn sign(&self, claims: &Value) -> String {
        self.sign_with(&json!({ "alg": "EdDSA", "kid": self.key_id }), claims)
    }

    /// The signature is Ed25519, whatever the header says.
    pub fn sign_with(&self, header: &Value, claims: &Value) -> String {
        let message =
            [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(self.pair.sign(message.as_bytes())))
    }
}
