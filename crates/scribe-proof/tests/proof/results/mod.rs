//! Signed results and files of one value, for the forger and the vectors.
//!
//! Notes and lines are written from `docs/format-results.md`, without the crate's writer or filter.

mod ledger;
mod lines;
mod people;

pub use ledger::*;
pub use lines::*;
pub use people::*;
use scribe_proof::Policy;
use scribe_proof::evidence::EvidenceError;
use scribe_proof::evidence::signed::{Statement, Verifier};
use scribe_proof::query::{LogCounts, Query, Tally};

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
pub const fn counts_of(it: &Tally) -> [u64; 10] {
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

/// What the crate under test has counted, in the model's terms.
pub fn additions_of(query: &Query, tally: &Tally) -> Additions {
    let names = &tally.names;
    let logs = tally.coverage.logs().map(|(position, counts)| {
        let LogCounts { results, events, untimed, erased, gaps, others, lacking, .. } = counts;
        let days = tally.coverage.runs(position).into_iter().flatten().map(u64::from).collect();
        (position, PlainLog { results, events, untimed, erased, gaps, others, lacking, days })
    });
    let details = PlainDetails {
        logs: logs.collect(),
        actors: names.actors.iter().map(|(actor, count)| (actor.clone(), count)).collect(),
        mentions: names.mentions.iter().map(|(field, count)| (field.clone(), count)).collect(),
        edit: None,
    };
    assert!(query.is_described() || details == PlainDetails::default(), "{details:?}");
    Additions {
        erased_results: tally.erased_results,
        gaps: tally.gaps,
        names: [
            names.whole,
            names.last_part,
            names.session,
            names.text,
            names.confirmed_sessions,
            names.unlisted_sessions,
        ],
        details: query.is_described().then_some(details),
    }
}
