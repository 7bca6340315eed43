//! `scribe verify --count-by`. Nothing is printed before the whole file is verified.

use scribe_proof::filter::{Field, Version};
use scribe_proof::query::{Groups, Query, TooManyValues};

use super::Arguments;
use crate::cli::common::searching::rows::Rows;
use crate::cli::common::searching::search::counted;
use crate::cli::output::{Failure, Output, say};

/// The results by their values of one field.
pub(super) struct Counts {
    field: Field,
    groups: Groups,
    rows: Rows<'static>,
    takes_stdout: bool,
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
        let counted = self.groups.count(query.group_texts(&self.field, version));
        counted.map_err(|error| Failure::user(error.to_string()).hint(TooManyValues::HINT))
    }

    /// Returns whether it has written to stdout.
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
