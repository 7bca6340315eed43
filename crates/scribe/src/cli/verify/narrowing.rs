//! Passes on the results of an evidence file that a filter chooses. Nothing appears before the whole file is verified.

use std::path::Path;

use scribe_proof::evidence::{Hit, Proved, Verifier};
use scribe_proof::filter::{Field, Version};
use scribe_proof::policy::Trust;
use scribe_proof::query::{Groups, Narrowed, Narrowing, Outcome, Query, TooManyValues};

use super::Arguments;
use super::filter::no_values;
use super::lines::{Chosen, Lines};
use super::results::Results;
use crate::cli::common::searching::rows::Rows;
use crate::cli::common::searching::search::counted;
use crate::cli::output::{Failure, Output, say};

pub(super) struct Choosing {
    narrowing: Narrowing,
    lists_undecided: bool,
    is_json: bool,
    listing: Listing,
}

/// What goes to stdout in place of the verdict.
pub(super) enum Listing {
    /// The results go to `--csv` or `--out-dir`.
    Nothing,
    Lines(Box<Lines>),
    Counts(Box<Counts>),
}

/// The results by their values of one field.
pub(super) struct Counts {
    field: Field,
    groups: Groups,
    rows: Rows<'static>,
    takes_stdout: bool,
}

impl Choosing {
    pub(super) fn new(
        query: &Query,
        arguments: &Arguments,
        output: Output,
    ) -> Result<Self, Failure> {
        let listing = if let Some(field) = query.count_by.clone() {
            Listing::Counts(Box::new(Counts::create(field, arguments, output)?))
        } else if arguments.csv.is_some() || arguments.out_dir.is_some() {
            Listing::Nothing
        } else {
            Listing::Lines(Box::new(Lines::create(Path::new("-"), "")?))
        };
        Ok(Choosing {
            narrowing: Narrowing::new(query),
            lists_undecided: arguments.narrowing.undecided,
            is_json: output.is_json(),
            listing,
        })
    }

    pub(super) fn add(
        &mut self,
        hit: &Hit,
        verifier: &Verifier<&dyn Trust>,
        results: &mut Results<'_>,
    ) -> Result<(), Failure> {
        let judged = self.narrowing.judge(hit, verifier.erased());
        let (version, judged) = judged.map_err(|error| no_values(error, verifier.asked()))?;
        let undecided = match (judged.outcome, self.lists_undecided) {
            (Outcome::Result, false) => None,
            (Outcome::Undecided(reason), true) => Some(reason),
            _ => return Ok(()),
        };
        let has_time_field = self.narrowing.query().time.is_some();
        let chosen = Chosen { version, event_ms: judged.event_ms, has_time_field, undecided };
        match &mut self.listing {
            Listing::Nothing => results.add(hit, Some(&chosen), verifier),
            Listing::Lines(lines) if self.is_json => {
                lines.add(&chosen.to_json(hit, verifier)?, hit, verifier)
            }
            Listing::Lines(lines) => lines.add(&chosen.to_text(hit, verifier), hit, verifier),
            Listing::Counts(counts) => counts.add(&version, self.narrowing.query()),
        }
    }

    pub(super) fn finish(self, proved: &Proved) -> Result<(Narrowed, Listing), Failure> {
        let narrowed = self.narrowing.finish(proved);
        Ok((narrowed.map_err(|error| no_values(error, Some(&proved.asked)))?, self.listing))
    }
}

impl Listing {
    /// Returns whether it has taken stdout.
    pub(super) fn print(self) -> Result<bool, Failure> {
        match self {
            Listing::Nothing => Ok(false),
            Listing::Lines(lines) => lines.finish().map(|()| true),
            Listing::Counts(counts) => counts.print(),
        }
    }
}

impl Counts {
    pub(super) fn create(
        field: Field,
        arguments: &Arguments,
        output: Output,
    ) -> Result<Counts, Failure> {
        let rows = Rows::new(output, arguments.csv.as_deref(), &[], Some(&field), false, false)?;
        Ok(Counts { field, groups: Groups::default(), rows, takes_stdout: arguments.csv.is_none() })
    }

    pub(super) fn add(&mut self, version: &Version<'_>, query: &Query) -> Result<(), Failure> {
        let counted = self.groups.count(query.texts(&self.field, version));
        counted.map_err(|error| Failure::user(error.to_string()).hint(TooManyValues::HINT))
    }

    pub(super) fn print(mut self) -> Result<bool, Failure> {
        for (value, count) in self.groups.sorted() {
            self.rows.group(value, count)?;
        }
        self.rows.finish()?;
        if self.groups.without > 0 {
            let name = self.field.to_string();
            say(format_args!("“{name}” is missing in {}.", counted(self.groups.without, "result")));
        }
        Ok(self.takes_stdout)
    }
}
