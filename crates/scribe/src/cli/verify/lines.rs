//! Lines for the results of an evidence file, in the order in which people see them.

use std::path::Path;

use scribe_proof::evidence::{Asked, Hit, Verifier};
use scribe_proof::filter::{Content, Version};
use scribe_proof::policy::Trust;
use scribe_proof::query::Undecided;

use crate::cli::common::draft::Draft;
use crate::cli::common::searching::in_order::{Happened, InOrder};
use crate::cli::common::searching::rows::ProvedRow;
use crate::cli::common::searching::search::value_on_one_line;
use crate::cli::common::searching::summary::show_gone;
use crate::cli::common::verifying::proved::ProvedEntry;
use crate::cli::output::{Failure, no_json, show_key, show_time};

/// A version that a filter has chosen.
pub(super) struct Chosen<'a> {
    pub(super) version: Version<'a>,
    /// As [`scribe_proof::query::Judged::event_ms`].
    pub(super) event_ms: Option<u64>,
    /// Whether `event_ms` comes from a field of the event.
    pub(super) has_time_field: bool,
    pub(super) undecided: Option<Undecided>,
}

impl Chosen<'_> {
    /// Its line for people, with the line's end.
    pub(super) fn to_text(&self, hit: &Hit, verifier: &Verifier<&dyn Trust>) -> String {
        let (value, remark) = match (self.version.content, verifier.erased()) {
            (Content::Value(value, _), _) => (value, None),
            (_, Some(gone)) => {
                (&[][..], Some(show_gone(gone.erasure_receipt.index.get(), gone.is_lost())))
            }
            _ => (&[][..], Some("deleted".to_owned())),
        };
        // In a column of its own, no value can pass for a remark.
        let remark = self.undecided.map(|reason| reason.name().to_owned()).or(remark);
        let remark = remark.map(|remark| format!("\t{remark}")).unwrap_or_default();
        let time = self.event_ms.map_or_else(|| "-".to_owned(), show_time);
        let (index, key) = (hit.version.index, show_key(self.version.key));
        format!("{time}\t{index}\t{key}\t{}{remark}\n", value_on_one_line(value))
    }

    /// Its line for programs.
    pub(super) fn to_json(
        &self,
        hit: &Hit,
        verifier: &Verifier<&dyn Trust>,
    ) -> Result<String, Failure> {
        let listed = ProvedRow {
            entry: ProvedEntry::in_evidence(hit, verifier.erased(), &self.version),
            event_ms: self.event_ms,
            undecided: self.undecided.map(Undecided::name),
            roles: None,
        };
        Ok(serde_json::to_string(&listed).map_err(no_json)? + "\n")
    }
}

/// A file that appears only when it is whole. The results of a search stand in the order in which they happened.
pub(super) struct Lines {
    file: Draft,
    waiting: InOrder,
}

impl Lines {
    /// `-` is stdout.
    pub(super) fn create(path: &Path, head: &str) -> Result<Lines, Failure> {
        let mut file = Draft::create(path)?;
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
