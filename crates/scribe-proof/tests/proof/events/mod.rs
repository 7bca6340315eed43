//! Ledgers of events, and evidence files about them, for the forger and the vectors.
//!
//! Records, index states, search answers and lines are written from `docs/format-search.md`, without the crate under
//! test. The model knows each event's user and time, so it reads no JSON.

mod ledger;
mod lines;
mod tree;

use std::cell::RefCell;
use std::collections::HashMap;

pub use ledger::*;
pub use lines::*;
use scribe_proof::evidence::{EvidenceError, Hit, Proved, Verifier};
use scribe_proof::{Policy, PolicyError, PolicyReport, SignedCheckpoint, Trust};

/// A result.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    pub key: Vec<u8>,
    pub index: u64,
    pub kind: u8,
    /// The value and the event's time.
    pub opened: Option<(Vec<u8>, u64)>,
    pub erased_by: Option<u64>,
}

/// What only a search says.
#[derive(Clone, Debug, PartialEq)]
pub struct Counts {
    pub is_timed: bool,
    pub time_ms: u64,
    pub unreadable: u64,
    pub erased: u64,
    pub untimed: u64,
}

/// What a valid file says.
#[derive(Clone, Debug, PartialEq)]
pub struct Told {
    pub rows: Vec<Row>,
    pub at: u64,
    pub reach: u64,
    pub tree_size: u64,
    pub counts: Option<Counts>,
}

/// The world's policy. It checks the signatures of each checkpoint once.
pub struct Remembered(Policy, RefCell<HashMap<String, Result<PolicyReport, PolicyError>>>);

impl Trust for Remembered {
    fn evaluate(&self, checkpoint: &SignedCheckpoint) -> Result<PolicyReport, PolicyError> {
        let mut known = self.1.borrow_mut();
        known.entry(checkpoint.to_text()).or_insert_with(|| self.0.evaluate(checkpoint)).clone()
    }
}

impl Remembered {
    pub fn new() -> Remembered {
        Remembered(Policy::parse(&World::policy_text()).unwrap(), RefCell::default())
    }
}

/// What the crate under test reads out of a file.
pub fn verify_evidence(file: &[u8], trust: impl Trust) -> Result<Told, EvidenceError> {
    let (mut verifier, mut hits) = (Verifier::new(trust), Vec::new());
    for line in file.split_inclusive(|byte| *byte == b'\n') {
        // An error must come again at the end, for callers that pass over it.
        let found = verifier.line(line).unwrap_or_default();
        let erased_by = verifier.erased().map(|erased| erased.erasure_receipt.index.get());
        hits.extend(found.into_iter().map(|hit| (hit, erased_by)));
    }
    let Proved { results, at, reach, searched, checkpoint, .. } = verifier.finish()?;
    assert_eq!(results, hits.len() as u64);
    let row = |(Hit { version, opened, .. }, erased_by)| Row {
        erased_by,
        key: version.key,
        index: version.index.get(),
        kind: version.kind as u8,
        opened: opened.map(|opened| (opened.value, opened.event_ms)),
    };
    Ok(Told {
        rows: hits.into_iter().map(row).collect(),
        at: at.get(),
        reach: reach.get(),
        tree_size: checkpoint.checkpoint().size.get(),
        counts: searched.map(|searched| Counts {
            is_timed: searched.rule.time_field.is_some(),
            time_ms: searched.until_ms,
            unreadable: searched.unreadable,
            erased: searched.erased,
            untimed: searched.untimed,
        }),
    })
}
