//! Receipts from end to end: valid ones, and the error for each mismatch.

use proptest::prelude::*;
use scribe_proof::{
    LeafIndex, LeafKind, Opening, Policy, Prev, Receipt, ReceiptError, SigningKey, TreeSize,
};

use crate::common::{
    KEY, ORIGIN, VALUE, bare_leaf, ledger_key, metadata, policy_text, receipt, receipt_for,
};

#[test]
fn valid_receipt_proves_entry_and_value() {
    let text = receipt().to_text();
    let parsed = Receipt::parse(&text).unwrap();
    assert_eq!(parsed, receipt());
    assert_eq!(parsed.to_text(), text);

    let entry = parsed.verify(&Policy::parse(&policy_text()).unwrap()).unwrap();
    entry.check_key(KEY).unwrap();
    assert_eq!(entry.check_value(VALUE).unwrap(), &metadata());
    assert_eq!((entry.index(), entry.tree_size()), (LeafIndex::new(137), TreeSize::new(300)));
    assert_eq!(
        (entry.kind, entry.prev, &*entry.author),
        (LeafKind::Put, Prev::None, &b"alice"[..])
    );
    assert_eq!(entry.origin(), ORIGIN);
    assert_eq!(entry.cosigners().len(), 2);

    let entry = parsed.verify(ledger_key().verifier_key()).unwrap();
    assert_eq!(entry.cosigners(), []);
    let mut hasher = entry.value_hasher(VALUE.len() as u64).unwrap();
    VALUE.iter().for_each(|byte| {
        hasher.update(&[*byte]);
    });
    entry.check_commitment(hasher.finish().unwrap()).unwrap();
}

#[test]
fn a_redacted_receipt_proves_existence_only() {
    let redacted = Receipt::parse(&receipt().redacted().to_text()).unwrap();
    let entry = redacted.verify(ledger_key().verifier_key()).unwrap();
    entry.check_key(KEY).unwrap();
    assert!(entry.is_redacted());
    assert_eq!(entry.check_value(VALUE), Err(ReceiptError::Redacted));
}

#[test]
fn each_mismatch_is_named() {
    let key = ledger_key().verifier_key().clone();
    let verify = |receipt: &Receipt| receipt.verify(&key).unwrap_err();
    let entry = receipt().verify(&key).unwrap();
    assert_eq!(entry.check_key(b"greetinG"), Err(ReceiptError::EntryKey));
    assert!(matches!(entry.check_value(b"hellO"), Err(ReceiptError::Value { .. })));

    let mut other = receipt();
    other.leaf[60] ^= 1;
    assert!(matches!(verify(&other), ReceiptError::Inclusion(_)));
    let other = Receipt { index: LeafIndex::new(138), ..receipt() };
    assert!(matches!(verify(&other), ReceiptError::Inclusion(_)));
    let mut other = receipt();
    other.proof.pop();
    assert!(matches!(verify(&other), ReceiptError::Inclusion(_)));
    let mut other = receipt();
    other.leaf.push(0);
    assert!(matches!(verify(&other), ReceiptError::Leaf(_)));

    // Salt and metadata are checked with the value, not before.
    let opening = Opening { salt: [0; 16], metadata: metadata().encode().unwrap() };
    let entry = Receipt { opening: Some(opening), ..receipt() }.verify(&key).unwrap();
    assert!(matches!(entry.check_value(VALUE), Err(ReceiptError::Value { .. })));
    let opening = Opening { salt: crate::common::SALT, metadata: vec![0, 0] };
    let entry = Receipt { opening: Some(opening), ..receipt() }.verify(&key).unwrap();
    assert!(matches!(entry.check_value(VALUE), Err(ReceiptError::Value { .. })));
    let opening = Opening { salt: crate::common::SALT, metadata: vec![0] };
    assert!(matches!(
        verify(&Receipt { opening: Some(opening), ..receipt() }),
        ReceiptError::Metadata(_)
    ));

    // A checkpoint of the same size with another root, properly signed.
    let root = crate::common::number_tree(300).0.root();
    let checkpoint_note = crate::common::signed(TreeSize::new(300), root, &[]).to_text();
    assert!(matches!(
        verify(&Receipt { checkpoint_note, ..receipt() }),
        ReceiptError::Inclusion(_)
    ));
    let checkpoint_note =
        receipt().checkpoint_note.replacen("\u{2014} example", "\u{2014} fxample", 1);
    assert!(matches!(
        verify(&Receipt { checkpoint_note, ..receipt() }),
        ReceiptError::Signature(_)
    ));
    let checkpoint_note = receipt().checkpoint_note.replacen('\n', "\n0", 1);
    assert!(matches!(
        verify(&Receipt { checkpoint_note, ..receipt() }),
        ReceiptError::Checkpoint(_)
    ));
    let other = SigningKey::from_seed("example.com/other", &[1; 32]).unwrap();
    let error = receipt().verify(other.verifier_key()).unwrap_err();
    assert!(matches!(error, ReceiptError::Origin(_)), "{error}");

    // Enough signatures for the ledger key, too few for the policy.
    let mut note = scribe_proof::Note::parse(&receipt().checkpoint_note).unwrap();
    note.signatures.pop();
    let alone = Receipt { checkpoint_note: note.to_text(), ..receipt() };
    alone.verify(&key).unwrap();
    let error = alone.verify(&Policy::parse(&policy_text()).unwrap()).unwrap_err();
    assert!(matches!(error, ReceiptError::Signature(_)), "{error}");
}

#[test]
fn leaf_of_a_later_format_is_not_understood() {
    let key = ledger_key().verifier_key().clone();
    let receipt = receipt_for(b"\x02a later format".to_vec()).redacted();
    let receipt = Receipt::parse(&receipt.to_text()).unwrap();
    assert!(matches!(receipt.verify(&key), Err(ReceiptError::NotUnderstood(_))));
    // A leaf that is not included is reported first.
    let moved = Receipt { index: LeafIndex::new(0), ..receipt };
    assert!(matches!(moved.verify(&key), Err(ReceiptError::Inclusion(_))));
}

#[test]
fn system_leaves_have_receipts_without_opening() {
    let opened = receipt_for(bare_leaf(LeafKind::System, 1, b"", b"genesis"));
    let key = ledger_key().verifier_key().clone();
    assert_eq!(opened.verify(&key), Err(ReceiptError::OpeningNotAllowed));
    let entry = opened.redacted().verify(&key).unwrap();
    assert_eq!(entry.system_kind, Some(scribe_proof::SystemKind::Genesis));
    assert_eq!(entry.body, b"genesis");
}

// [PROOF-11]
#[test]
fn receipt_survives_mail_forms_and_jq() {
    let good = receipt().to_text();
    let windows = good.replace('\n', "\r\n");
    for text in
        [good.trim_end(), windows.trim_end(), &windows, &format!("\u{feff}\n\t {good}\n \r")]
    {
        assert_eq!(Receipt::parse(text), Ok(receipt()), "{text:?}");
    }
    for text in [good.replace('\n', "\r"), good.replace('\n', " \n"), format!("{good}\u{a0}")] {
        assert!(Receipt::parse(&text).is_err(), "{text:?}");
    }
}

#[test]
fn malformed_text() {
    let good = receipt().to_text();
    let check = |text: &str, expected: &str| {
        let error = Receipt::parse(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    };
    check("", "followed by an empty line");
    check(&good.replacen("@v1", "@v2", 1), "line 1 must be c2sp.org/tlog-proof@v1");
    check(&good.replacen("@v1", "@v10", 1), "line 1 must be c2sp.org/tlog-proof@v1");
    check(&good.replacen("extra ", "Extra ", 1), "line 2 must be extra");
    check(&good.replacen("index 137", "index 0137", 1), "line 3 must be index");
    check(&good.replacen("index 137\n", "", 1), "line 3 must be index");
    check(&good.replacen("\n", "\r\r\n", 1), "line 1 must be");
    let proof = receipt().proof;
    let first = proof[0].to_base64();
    check(&good.replacen(&first, first.trim_end_matches('='), 1), "line 4 must be canonical");
    let (head, note) = good.split_once("\n\n").unwrap();
    let many = format!("{head}{}\n\n{note}", format!("\n{first}").repeat(64));
    check(&many, "empty after 64 proof hashes");
    check(head, "followed by an empty line");
    check(&format!("{head}\n\nx\n"), "checkpoint does not match the format");
    check(&"x".repeat(196_609), "at most 196608");
    // The extra line: empty, with another version, cut, without padding.
    let line = good.lines().nth(1).unwrap();
    check(&good.replacen(line, "extra ", 1), "extra data is malformed");
    check(&good.replacen(line, "extra AgAA", 1), "version 2");
    check(&good.replacen(line, "extra AQAB", 1), "ends early");
    check(&good.replacen(line, "extra AQ", 1), "line 2 must be extra");
    let cut = Receipt { opening: Some(Opening { salt: [0; 16], metadata: vec![] }), ..receipt() };
    check(&cut.to_text(), "metadata does not match");
}

#[test]
fn the_largest_receipt_fits() {
    let body = vec![7; scribe_proof::LEAF_LENGTH_MAX - scribe_proof::leaf::LEAF_LENGTH_MIN];
    let text = receipt_for(bare_leaf(LeafKind::System, 4, b"", &body)).redacted().to_text();
    Receipt::parse(&text).unwrap().verify(ledger_key().verifier_key()).unwrap();
}

proptest! {
    /// A receipt with one changed character is refused.
    #[test]
    fn changed_receipts_fail(at in any::<prop::sample::Index>(), to in 10..127_u8) {
        let text = crate::common::receipt_for(crate::common::put_leaf()).to_text();
        let mut bytes = text.clone().into_bytes();
        let at = at.index(bytes.len());
        if bytes[at] < 0x80 {
            bytes[at] = to;
        }
        let changed = String::from_utf8(bytes).unwrap();
        if scribe_proof::restore_proof_text(&changed) != text {
            let policy = Policy::parse(&policy_text()).unwrap();
            let result = Receipt::parse(&changed)
                .and_then(|receipt| receipt.verify(&policy))
                .and_then(|entry| entry.check_key(KEY).and_then(|()| entry.check_value(VALUE).cloned()));
            prop_assert!(result.is_err(), "byte {at} to {to}");
        }
    }
}

#[test]
fn truncated_text_is_refused_at_the_missing_line() {
    for (text, line) in [
        ("c2sp.org/tlog-proof@v1", 1),
        ("c2sp.org/tlog-proof@v1\nextra AA==\nindex 5", 3),
        ("c2sp.org/tlog-proof@v1\n\nnote", 2),
        ("c2sp.org/tlog-proof@v1\nextra AA==\n\nnote", 3),
    ] {
        match Receipt::parse(text) {
            Err(ReceiptError::Line { line: found, .. }) => assert_eq!(found, line, "{text:?}"),
            other => panic!("{text:?} gives {other:?}"),
        }
    }
}
