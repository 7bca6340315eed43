//! Cases for Ed25519. Most languages' libraries accept some of the wrong ones.

use curve25519_dalek::EdwardsPoint;
use curve25519_dalek::constants::{ED25519_BASEPOINT_POINT, EIGHT_TORSION};
use curve25519_dalek::scalar::{Scalar, clamp_integer};
use curve25519_dalek::traits::IsIdentity as _;
use sha2::{Digest as _, Sha512};

use super::*;

const TEXT: &str = "some text\n";

/// The group order, little-endian.
const ORDER: [u8; 32] = [
    0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde, 0x14,
    0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10,
];

fn members(public_key: &[u8; 32], text: &str, signature: &[u8]) -> Value {
    json!({ "public_key": hex(public_key), "text": text, "signature": hex(signature) })
}

fn encode(point: &EdwardsPoint) -> [u8; 32] {
    point.compress().to_bytes()
}

/// SHA-512 over nonce point, key and text, by which the key is multiplied.
fn challenge(nonce: &EdwardsPoint, key: &[u8; 32], text: &str) -> Scalar {
    let hash = Sha512::new().chain_update(encode(nonce)).chain_update(key).chain_update(text);
    Scalar::from_bytes_mod_order_wide(&hash.finalize().into())
}

fn join(nonce: &EdwardsPoint, scalar: &Scalar) -> Vec<u8> {
    [encode(nonce), scalar.to_bytes()].concat()
}

/// A signature that fits by the bare equation `s B = R + k A`, made without a private key.
fn forged(key: &EdwardsPoint) -> (String, Vec<u8>) {
    let scalar = Scalar::from(7_u8);
    let nonce = ED25519_BASEPOINT_POINT * scalar;
    let mut texts = (0..).map(|number| format!("text {number}\n"));
    let fits = |text: &String| (key * challenge(&nonce, &encode(key), text)).is_identity();
    (texts.find(fits).unwrap(), join(&nonce, &scalar))
}

pub(super) fn signature_cases() -> Vec<Value> {
    let seed = [1; 32];
    let key = SigningKey::from_seed(ORIGIN, &seed).unwrap();
    let public = key.verifier_key().public_key();
    let signed = sign_note(TEXT, &[&key]).unwrap().signatures.remove(0).bytes;
    let base = valid("a signature", members(&public, TEXT, &signed));
    let refuse = |name: &str, reason: &str, error: &str, changed: Value| {
        wrong(name, reason, error, &base, changed)
    };
    let (key_error, signature_error) = ("not a usable", "does not fit");
    let mut cases = vec![base.clone()];
    for (at, point) in EIGHT_TORSION.iter().enumerate() {
        let (text, signature) = forged(point);
        cases.push(refuse(
            &format!("public key of small order, {at}"),
            "anybody can make signatures for it",
            key_error,
            members(&encode(point), &text, &signature),
        ));
    }
    // The second encodings of the points with y = 1 and y = 3.
    for (name, low) in [("of small order", 0xee), ("of large order", 0xf0)] {
        let mut second = [0xff; 32];
        (second[0], second[31]) = (low, 0x7f);
        cases.push(refuse(
            &format!("second encoding of a public key {name}"),
            "y is not below the prime",
            key_error,
            members(&second, TEXT, &signed),
        ));
    }
    let private =
        Scalar::from_bytes_mod_order(clamp_integer(Sha512::digest(seed)[..32].try_into().unwrap()));
    let point = ED25519_BASEPOINT_POINT * private;
    for (at, nonce) in EIGHT_TORSION.iter().enumerate().step_by(4) {
        let scalar = challenge(nonce, &public, TEXT) * private;
        cases.push(refuse(
            &format!("signature with a nonce of small order, {at}"),
            "by the bare equation it fits",
            signature_error,
            members(&public, TEXT, &join(nonce, &scalar)),
        ));
    }
    let mixed = point + EIGHT_TORSION[1];
    let nonce = ED25519_BASEPOINT_POINT * Scalar::from(7_u8);
    let scalar = Scalar::from(7_u8) + challenge(&nonce, &encode(&mixed), TEXT) * private;
    let mut beyond = signed.clone();
    let mut carry = 0;
    for (byte, order) in beyond[32..].iter_mut().zip(ORDER) {
        let sum = u16::from(*byte) + u16::from(order) + carry;
        (*byte, carry) = (sum as u8, sum >> 8);
    }
    cases.extend([
        refuse(
            "signature that fits up to a point of small order",
            "verifiers that multiply by 8 accept it",
            signature_error,
            members(&encode(&mixed), TEXT, &join(&nonce, &scalar)),
        ),
        refuse(
            "scalar plus the group order",
            "one signature must not have two forms",
            signature_error,
            members(&public, TEXT, &beyond),
        ),
        refuse(
            "another text",
            "the signature is over another text",
            signature_error,
            members(&public, "some tex\n", &signed),
        ),
        refuse(
            "signature cut short",
            "it has 64 bytes",
            signature_error,
            members(&public, TEXT, &signed[..63]),
        ),
    ]);
    cases
}

pub(super) fn check_signature(case: &Value) -> Result<(), String> {
    let public = unhex(&case["public_key"]).try_into().unwrap();
    let key = VerifierKey::new(ORIGIN, scribe_proof::KeyType::Ed25519, &public)
        .map_err(|error| error.to_string())?;
    let signature = scribe_proof::note::Signature {
        name: ORIGIN.to_owned(),
        key_id: key.key_id(),
        bytes: unhex(&case["signature"]),
    };
    let text = case["text"].as_str().unwrap().to_owned();
    let note = Note { text, signatures: vec![signature] };
    check(note.verify(&key).map(drop))
}
