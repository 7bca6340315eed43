//! Fuzz targets: the bodies of access entries and sign-in entries, JWTs, and key sets.

use std::sync::{Arc, LazyLock};

use scribe_proof::hash::Hash;
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::SIGN_IN_SUBTYPE;
use serde_json::{Value, json};

use super::changes::{
    check_changes, encode_sign_in, fold_entry, parse_sign_in, sign_in_rules, subtype_of,
};
use super::jwk::{is_usable, parse_key_set};
use super::jwt::Jwt;
use super::rules::{Rules, encode, parse};
use super::sign_in::sign_in;

/// The `iat` of the vectors.
const NOW_MS: u64 = 1_800_000_000_000;

/// Each has `alg`, a `key`, and a `token` that this key has signed.
static VECTORS: LazyLock<Vec<Value>> = LazyLock::new(|| {
    let file: Value = serde_json::from_str(include_str!("sign_in/vectors.json")).expect("JSON");
    file["vectors"].as_array().expect("a list").clone()
});

/// They admit the tokens of [`VECTORS`].
static RULES: LazyLock<Rules> = LazyLock::new(|| {
    let mut rules = Rules::default();
    let principal = json!({ "version": 1, "node": 1, "uid": 0, "change": { "add": { "name": "shop", "read": ["t/"] } } });
    for (index, body) in
        (1..).zip([principal.to_string().into_bytes()].into_iter().chain(sign_in_bodies()))
    {
        fold_entry(&mut rules, LeafIndex::new(index), subtype_of(&body), &body);
    }
    rules
});

fn vector_keys() -> Vec<&'static Value> {
    VECTORS.iter().map(|vector| &vector["key"]).collect()
}

fn sign_in_bodies() -> [Vec<u8>; 2] {
    let issuer = json!({ "name": "app", "url": "https://app.example", "audience": "audit", "keys": vector_keys() });
    let identities =
        json!({ "principal": "shop", "identities": [{ "issuer": "app", "narrow": "/org" }] });
    [json!({ "issuer": issuer }), json!({ "identities": identities })].map(|change| {
        json!({ "version": 1, "node": 3, "uid": 1_000, "sign_in": change }).to_string().into_bytes()
    })
}

/// No text is admitted but one whose header and claims a key has signed.
pub fn jwt(data: &[u8]) {
    let verified = Jwt::parse(data)
        .ok()
        .and_then(|jwt| sign_in(&RULES, &jwt, None, NOW_MS, |_| Arc::default()).ok());
    let tokens = || VECTORS.iter().filter_map(|vector| vector["token"].as_str());
    let is_signed = tokens().any(|token| {
        token.rfind('.').is_some_and(|end| data.starts_with(&token.as_bytes()[..=end]))
    });
    assert!(verified.is_none() || is_signed, "a forged token is admitted");
    assert!(
        verified.is_some() || tokens().all(|token| token.as_bytes() != data),
        "a good token is refused"
    );
}

/// The keys of any set are usable, survive being written, and can be tried on any token.
pub fn key_set(data: &[u8]) {
    let Ok(keys) = parse_key_set(data) else { return };
    assert!(keys.iter().all(is_usable));
    assert_eq!(parse_key_set(json!({ "keys": keys }).to_string().as_bytes()).as_ref(), Ok(&keys));
    for token in VECTORS.iter().filter_map(|vector| vector["token"].as_str()) {
        Jwt::parse(token.as_bytes()).expect("a vector").signed_by(&keys);
    }
}

/// Any body folds into the rules. A body that is not understood ends all identities.
pub fn sign_in_record(data: &[u8]) {
    let mut rules = RULES.clone();
    let _ = check_changes(&rules, [data].into_iter());
    fold_entry(&mut rules, LeafIndex::new(7), SIGN_IN_SUBTYPE, data);
    let Some(record) = parse_sign_in(data) else {
        return assert!(
            sign_in_rules(&rules).identities.is_empty(),
            "an unknown change leaves rights"
        );
    };
    if let Ok(body) = encode_sign_in(&record) {
        assert_eq!(parse_sign_in(&body), Some(record));
    }
}

/// Any body folds into the rules. A record that is read encodes to a record that means the same, and a change that
/// passes the checks gives its tokens to one principal.
pub fn access_record(data: &[u8]) {
    let mut rules = Rules::default();
    rules.fold(LeafIndex::new(7), data);
    let Some(record) = parse(data) else {
        assert!(
            rules.requires_authentication() && rules.principals().is_empty(),
            "an unknown change gives rights"
        );
        return;
    };
    if let Ok(body) = encode(&record) {
        assert_eq!(parse(&body).as_ref(), Some(&record));
        let mut again = Rules::default();
        again.fold(LeafIndex::new(7), &body);
        assert_eq!(again, rules);
    }
    if Rules::default().check(&record.change).is_ok() {
        for (id, principal) in rules.principals() {
            for token in &principal.tokens {
                let credential = rules.identify(&Hash(token.sha256.0), 0);
                assert!(
                    credential.is_ok_and(|found| found.principal == *id)
                        || token.expires_ms == Some(0)
                );
            }
        }
    }
}

/// Inputs as this program writes them: target, name, bytes.
pub fn seeds() -> Vec<(&'static str, &'static str, Vec<u8>)> {
    use scribe_protocol::wire::{
        ACCESS_VERSION, AccessChange, AccessRecord, AccessToken, HexHash, Principal, Public,
    };

    let body = |change| {
        let record = AccessRecord { version: ACCESS_VERSION, node: 3, uid: 1_000, change };
        encode(&record).expect("a short record").to_vec()
    };
    let principal = Principal {
        name: "shop".to_owned(),
        read: vec!["orders/".to_owned(), "config".to_owned()],
        write: vec!["orders/".to_owned()],
        requests_per_second: Some(500),
        write_bytes_per_day: Some(10 << 30),
        tokens: vec![AccessToken { sha256: HexHash([7; 32]), expires_ms: Some(1_800_000_000_000) }],
        ..Principal::default()
    };
    let all = Principal {
        name: "all".to_owned(),
        read_all: true,
        write_all: true,
        audit: true,
        status: true,
        ..Principal::default()
    };
    let [issuer, identities] = sign_in_bodies();
    let token = |place: usize| VECTORS[place]["token"].as_str().unwrap_or_default().into();
    vec![
        ("sign_in_record", "issuer", issuer),
        ("sign_in_record", "identities", identities),
        ("key_set", "four-kinds", json!({ "keys": vector_keys() }).to_string().into_bytes()),
        ("jwt", "rs256", token(0)),
        ("jwt", "ps256", token(1)),
        ("jwt", "es256", token(2)),
        ("jwt", "eddsa", token(3)),
        ("access_record", "add", body(AccessChange::Add(principal.clone()))),
        ("access_record", "add-all", body(AccessChange::Add(all))),
        ("access_record", "set", body(AccessChange::Set { id: 7, principal })),
        ("access_record", "remove", body(AccessChange::Remove { id: 7 })),
        (
            "access_record",
            "ledger",
            body(AccessChange::Ledger { closed: true, public: Public::Proofs }),
        ),
        ("access_record", "later-version", br#"{"version":2,"change":"?"}"#.to_vec()),
    ]
}
