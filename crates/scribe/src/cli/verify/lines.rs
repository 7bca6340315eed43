//! Lines for the results of an evidence file, in the order in which people see them.

use std::path::Path;

use scribe_proof::evidence::{Asked, Hit, Verifier};
use scribe_proof::policy::Trust;

use crate::cli::common::draft::Draft;
use crate::cli::common::searching::in_order::{Happened, InOrder};
use crate::cli::output::Failure;

/// A file that appears only when it is whole. The results of a search stand in the order in which they happened.
pub(super) struct Lines {
    file: Draft,
    waiting: InOrder,
}

impl Lines {
    /// `-` is stdout.
    pub(super) fn create(path: &Path, head: &str) -> Result<Lines, Failure> {
        let mut file = Draft::create_table(path)?;
        file.write(head.as_bytes())?;
        Ok(Lines { file, waiting: InOrder::new() })
    }

    pub(super) fn add(
        &mut self,
        line: &str,
        hit: &Hit,
        verifier: &Verifier<&dyn Trust>,
    ) -> Result<(), Failure> {
        let (Some(Asked::Find { .. }), Some(opened)) = (verifier.asked(), &hit.opened) else {
            return self.file.write(line.as_bytes());
        };
        let finer_ns =
            verifier.time_field().and_then(|time| time.nanoseconds_in(&opened.value)).unwrap_or(0);
        let (event_ms, index) = (opened.event_ms, hit.version.index.get());
        self.waiting.push(Happened { event_ms, finer_ns, index }, line.as_bytes(), |line| {
            self.file.write(line)
        })
    }

    pub(super) fn finish(mut self) -> Result<(), Failure> {
        self.waiting.flush(|line| self.file.write(line))?;
        self.file.finish()
    }
}
