//! Fuzz target: the body of an access entry.

use scribe_proof::hash::Hash;
use scribe_proof::index::LeafIndex;

use super::rules::{Rules, encode, parse};

/// Any body folds into the rules. A record that is read encodes to a record that means the same, and a change that
/// passes the checks gives its tokens to one principal.
pub fn access_record(data: &[u8]) {
    let mut rules = Rules::default();
    rules.fold(LeafIndex::new(7), data);
    let Some(record) = parse(data) else {
        assert!(
            rules.is_closed() && rules.principals().is_empty(),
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
    use scribe_client::wire::{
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
    vec![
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
