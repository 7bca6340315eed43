//! The targets for signed results and files of one value. They are part of `proof.rs`.

use scribe_proof::evidence::signed::{ResultNote, Statement, Verifier, begins_signed_file};
use scribe_proof::query::Question;
use scribe_proof::{Checkpoint, Policy, sha256};

use super::{LEDGER, key};

/// Bytes as the text that voters sign. With rules 3, an empty line and the details follow it. Their hash takes the place of
/// `HASH`, which a fuzzer could not guess.
pub fn result_note(data: &[u8]) {
    let Ok(data) = str::from_utf8(data) else { return };
    let (text, details) = match data.split_once("\n\n") {
        Some((text, details)) => {
            (text.replace("HASH", &sha256(details.as_bytes()).to_base64()) + "\n", Some(details))
        }
        None => (data.to_owned(), None),
    };
    let Some(note) = ResultNote::parse(&text, details) else { return };
    assert_eq!((&note.to_text(), note.details().as_deref()), (&text, details), "a second form");
    assert!(Checkpoint::parse(&text).is_err(), "it passes for a checkpoint");
    assert_eq!(ResultNote::parse(&(text + "\n"), details), None, "something follows it");
    note.tally.clone().add(&note.tally);
}

/// Bytes as a signed result, or as the file of one value.
pub fn signed_result(data: &[u8]) {
    let lines = data.split_inclusive(|byte| *byte == b'\n');
    let first = lines.clone().next().unwrap_or_default();
    if let Ok(asked) = Question::parse(first) {
        assert_eq!(Question::parse(asked.to_line().as_bytes()), Ok(asked));
    }
    let mut verifier = Verifier::new(Policy::from_key(key(LEDGER)).expect("a ledger's key"));
    let mut rows = Vec::new();
    let mut refusal = None;
    for line in lines {
        match (verifier.line(line), &refusal) {
            (Ok(row), None) => rows.extend(row),
            (Err(error), None) => refusal = Some(error),
            (found, Some(first)) => {
                assert_eq!(found.as_ref(), Err(first), "a refusal was forgotten")
            }
        }
    }
    let Ok(statement) = verifier.finish() else {
        return;
    };
    assert!(refusal.is_none() && begins_signed_file(first));
    for row in &rows {
        let entry = row.receipt.verify(&key(LEDGER)).expect("a receipt is valid by itself");
        assert!(
            row.value
                .as_ref()
                .map_or(matches!(row.code, 1 | 2), |value| entry.check_value(value).is_ok())
        );
    }
    let Statement::Query(result) = statement else {
        return assert!(matches!(&rows[..], [row] if row.code == 0));
    };
    let asked = &result.asked;
    let listed = if asked.undecided { result.tally.undecided() } else { result.tally.results };
    assert_eq!(if asked.limit == Some(0) { 0 } else { listed }, rows.len() as u64);
    assert!(!result.is_partial || asked.limit == Some(listed));
    assert!(
        rows.iter().all(|row| asked.keys().has(&row.entry.key)
            && asked.leaves().contains(&row.entry.index().get()))
    );
    if !asked.oldest_first {
        rows.reverse();
    }
    assert!(rows.is_sorted_by(|one, next| one.entry.index() < next.entry.index()));
    let claims_all = result.sentences().iter().any(|line| line.starts_with("No others"));
    assert_eq!(claims_all, result.gaps().is_empty());
}
