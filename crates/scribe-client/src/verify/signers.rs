//! Checks the signatures of a checkpoint once.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use scribe_proof::{Policy, PolicyError, PolicyReport, SignedCheckpoint, Trust};

/// How many checkpoints are kept. The nodes of a cluster, and concurrent calls, show several in turn.
const KEPT_MAX: usize = 16;

type Kept = VecDeque<(SignedCheckpoint, PolicyReport)>;

/// A policy, and the last checkpoints that satisfied it, each with all of its signatures.
#[derive(Debug)]
pub(super) struct Signers {
    pub policy: Policy,
    kept: Mutex<Kept>,
}

impl Signers {
    pub(super) fn new(policy: Policy) -> Signers {
        Signers { policy, kept: Mutex::default() }
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Trust for Signers {
    fn evaluate(&self, checkpoint: &SignedCheckpoint) -> Result<PolicyReport, PolicyError> {
        if let Some((_, report)) = self.kept().iter().find(|(signed, _)| signed == checkpoint) {
            return Ok(report.clone());
        }
        let report = self.policy.evaluate(checkpoint)?;
        let mut kept = self.kept();
        kept.truncate(KEPT_MAX - 1);
        kept.push_front((checkpoint.clone(), report.clone()));
        Ok(report)
    }
}
