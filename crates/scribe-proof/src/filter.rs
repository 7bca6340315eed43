//! The filter of a [query](crate::query), such as `action:team.* -country:(DE OR US)`. `docs/queries.md` has the rules,
//! and `testdata/vectors/filter.json` has examples.
//!
//! It uses no library, floats or Unicode tables, so a filter means the same in every build.

mod error;
mod number;
pub(crate) mod paths;
mod pattern;
mod syntax;
pub(crate) mod term;
mod time;
mod version;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

pub use error::FilterError;
pub use syntax::{FILTER_LENGTH_MAX, LEVELS_MAX, TERMS_MAX};
use term::{Logic, Term, Test};
pub use time::{DAY_MS, EventTime, MomentError, parse_moment};
pub use version::{Content, Field, Version, quoted};

/// A condition on a version. The default is the empty filter, which is true.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Filter {
    text: String,
    pub(crate) logic: Logic,
    pub(crate) terms: Vec<Term>,
    fields: Vec<Field>,
}

impl Filter {
    /// Reads a filter.
    ///
    /// # Errors
    /// The first mistake.
    pub fn parse(text: &str) -> Result<Filter, FilterError> {
        let (logic, parsed) = syntax::Parser::parse(text)?;
        Ok(Filter {
            text: text.trim_ascii().into(),
            logic,
            terms: parsed.terms,
            fields: parsed.fields,
        })
    }

    /// The filter as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether it has no term.
    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }

    /// The fields that it names, each once.
    pub fn fields(&self) -> &[Field] {
        &self.fields
    }

    pub(crate) fn has_other_letters(&self) -> bool {
        let mut tests = self.terms.iter().flat_map(|term| &term.tests);
        tests.any(|test| matches!(test, Test::Like(pattern) if pattern.has_other_letters()))
    }

    /// The same filter, but `a:x` and words respect letter case. Its text stays the same, so do not send it to a node.
    #[must_use]
    pub fn respecting_case(&self) -> Filter {
        let mut filter = self.clone();
        for test in filter.terms.iter_mut().flat_map(|term| &mut term.tests) {
            if let Test::Like(pattern) = test {
                *pattern = pattern.respecting_case();
            }
        }
        filter
    }
}

impl Default for Filter {
    fn default() -> Filter {
        let logic = Logic::All(Vec::new());
        Filter { text: String::new(), logic, terms: Vec::new(), fields: Vec::new() }
    }
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
