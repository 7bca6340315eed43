use scribe_proof::index::LeafIndex;
use scribe_protocol::wire::Public;
use serde_json::json;

use super::*;
use crate::access::changes::{check_changes, fold_entry, subtype_of};
use crate::access::jwk::{KEY_SET_LENGTH_MAX, KeySetError, parse_key_set};

const ISSUED_MS: u64 = 1_800_000_000_000;

/// Keys and tokens of another implementation.
fn vectors() -> Vec<(Value, Jwt)> {
    let file: Value = serde_json::from_str(include_str!("vectors.json")).unwrap();
    let token = |vector: &Value| Jwt::parse(vector["token"].as_str().unwrap().as_bytes()).unwrap();
    file["vectors"]
        .as_array()
        .unwrap()
        .iter()
        .map(|vector| (vector["key"].clone(), token(vector)))
        .collect()
}

fn body(member: &str, change: Value) -> Vec<u8> {
    json!({ "version": 1, "node": 1, "uid": 0, member: change }).to_string().into_bytes()
}

fn rules_with(key: &Value, read: &[&str], identity: Value) -> Rules {
    let issuer =
        json!({ "name": "app", "url": "https://app.example", "audience": "audit", "keys": [key] });
    let bodies = [
        body(
            "change",
            json!({ "add": { "name": "shop", "read": read, "write": ["t/"], "audit": true } }),
        ),
        body("sign_in", json!({ "issuer": issuer })),
        body("sign_in", json!({ "identities": { "principal": "shop", "identities": [identity] } })),
    ];
    let mut rules = Rules::default();
    check_changes(&rules, bodies.iter().map(Vec::as_slice)).unwrap();
    (1..).zip(&bodies).for_each(|(index, body)| {
        fold_entry(&mut rules, LeafIndex::new(index), subtype_of(body), body)
    });
    rules
}

fn verify(rules: &Rules, jwt: &Jwt, now_ms: u64) -> Result<SignedIn, JwtRefusal> {
    sign_in(rules, jwt, None, now_ms, |_| Arc::default())
}

fn of_ann() -> Value {
    json!({ "issuer": "app", "claims": { "/sub": "ann", "/kubernetes.io/namespace": "shop" } })
}

#[test]
fn each_algorithm_verifies_only_with_its_own_key() {
    for (own, (key, _)) in vectors().iter().enumerate() {
        let rules = rules_with(key, &["t/"], of_ann());
        for (other, (_, jwt)) in vectors().iter().enumerate() {
            assert_eq!(
                verify(&rules, jwt, ISSUED_MS).is_ok(),
                own == other,
                "key {own}, token {other}"
            );
        }
    }
    let (mut key, jwt) = vectors().remove(0);
    key["alg"] = json!("PS256");
    assert!(verify(&rules_with(&key, &["t/"], of_ann()), &jwt, ISSUED_MS).is_err());
}

#[test]
fn clocks_may_differ_by_a_minute() {
    let (key, jwt) = vectors().remove(3);
    let rules = rules_with(&key, &["t/"], of_ann());
    let times = [ISSUED_MS - 60_001, ISSUED_MS - 60_000, ISSUED_MS + 659_999, ISSUED_MS + 660_000];
    assert_eq!(
        times.map(|now_ms| verify(&rules, &jwt, now_ms).is_ok()),
        [false, true, true, false]
    );
}

#[test]
fn customer_gets_only_its_part_of_each_prefix_and_cannot_write_at_the_leader() {
    let (key, jwt) = vectors().remove(3);
    let narrow = json!({ "issuer": "app", "claims": { "/sub": "ann" }, "narrow": "/org" });
    let mut rules = rules_with(&key, &["t/", "config", "u/v/"], narrow.clone());
    let signed_in = verify(&rules, &jwt, ISSUED_MS).unwrap();
    let read = vec!["t/c1/".to_owned(), "u/v/c1/".to_owned()];
    assert_eq!(
        *signed_in.principal,
        Principal { name: "shop".to_owned(), read, ..Principal::default() }
    );
    assert!(rules.identify(&signed_in.credential.token, ISSUED_MS).is_err());

    let public = body("change", json!({ "ledger": { "closed": true, "public": Public::Names } }));
    assert!(check_changes(&rules, [&public[..]].into_iter()).is_err());
    assert!(verify(&rules_with(&key, &["t/", "t/c1/"], narrow), &jwt, ISSUED_MS).is_err());

    fold_entry(
        &mut rules,
        LeafIndex::new(9),
        scribe_proof::leaf::SIGN_IN_SUBTYPE,
        br#"{"version":2}"#,
    );
    assert!(
        signed_in.check_again(&rules, ISSUED_MS).is_err(),
        "a later version may have taken rights away"
    );
}

#[test]
fn key_set_has_limits_and_no_private_key() {
    let key = vectors().remove(3).0;
    let parse = |keys: Value| parse_key_set(json!({ "keys": keys }).to_string().as_bytes());
    let weak = json!({ "kty": "RSA", "n": "_".repeat(171) + "w", "e": "AQAB" });
    assert_eq!(parse(json!([weak, { "kty": "oct", "k": "AA" }, key])).unwrap().len(), 1);
    assert_eq!(parse(json!([{ "kty": "OKP", "d": "AA" }])), Err(KeySetError::PrivateKey));
    assert_eq!(parse(json!(vec![key; 65])), Err(KeySetError::TooManyKeys(65)));
    assert_eq!(parse_key_set(&vec![b' '; KEY_SET_LENGTH_MAX + 1]), Err(KeySetError::TooLong));
}
