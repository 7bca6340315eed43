//! Signed results and files of one value, for the forger and the vectors.
//!
//! Notes and lines are written from `docs/format-results.md`, without the crate's writer or filter.

mod ledger;
mod lines;

pub use ledger::*;
pub use lines::*;
use scribe_proof::Policy;
use scribe_proof::evidence::EvidenceError;
use scribe_proof::evidence::signed::{Statement, Verifier};

/// Leaf index, code and value.
pub type ListedEntry = (u64, u8, Option<Vec<u8>>);

/// What the crate under test reads out of a file.
pub fn verify_result(
    file: &str,
    policy: Policy,
) -> Result<(Statement, Vec<ListedEntry>), EvidenceError> {
    let mut verifier = Verifier::new(policy);
    // An error must come again at the end, for callers that pass over it.
    let rows = file.split_inclusive('\n').filter_map(|line| verifier.line(line.as_bytes()).ok()?);
    let entries = rows.map(|row| (row.entry.index().get(), row.code, row.value)).collect();
    Ok((verifier.finish()?, entries))
}

/// In the order of a note's line `counts`.
pub const fn counts_of(it: &scribe_proof::query::Tally) -> [u64; 10] {
    [
        it.results,
        it.events,
        it.lost,
        it.erased,
        it.unreadable,
        it.untimed,
        it.zoneless,
        it.in_names,
        it.early,
        it.ahead,
    ]
}
