//! The targets for signed results and files of one value. They are part of `proof.rs`.

use scribe_proof::evidence::signed::{
    ResultNote, SignedQuery, Statement, Verifier, begins_signed_file,
};
use scribe_proof::{Checkpoint, Policy};

use super::{LEDGER, key};

/// Bytes as the text that voters sign.
pub fn result_note(data: &[u8]) {
    let Some(note) = str::from_utf8(data).ok().and_then(ResultNote::parse) else {
        return;
    };
    let text = note.to_text();
    assert_eq!(text.as_bytes(), data, "a second form");
    assert!(Checkpoint::parse(&text).is_err(), "it passes for a checkpoint");
    assert_eq!(ResultNote::parse(&(text + "\n")), None, "something follows it");
}

/// Bytes as a signed result, or as the file of one value.
pub fn signed_result(data: &[u8]) {
    let lines = data.split_inclusive(|byte| *byte == b'\n');
    let first = lines.clone().next().unwrap_or_default();
    if let Ok(asked) = SignedQuery::parse(first) {
        assert_eq!(SignedQuery::parse(asked.to_line().as_bytes()), Ok(asked));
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
    assert_eq!(listed, rows.len() as u64);
    assert!(!result.is_partial || asked.limit == Some(listed));
    assert!(
        rows.iter().all(|row| asked.keys().has(&row.entry.key)
            && asked.leaves().contains(&row.entry.index().get()))
    );
    if !asked.oldest_first {
        rows.reverse();
    }
    assert!(rows.is_sorted_by(|one, next| one.entry.index() < next.entry.index()));
    assert_eq!(result.sentences()[1].starts_with("No others"), result.gaps().is_empty());
}
