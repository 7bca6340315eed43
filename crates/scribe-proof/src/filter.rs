//! The filter of a [query](crate::query), such as `action:team.* -country:(DE OR US)`. `docs/queries.md` has the rules,
//! and `testdata/vectors/filter.json` has examples.
//!
//! It uses no floats, and only pinned Unicode tables, so a filter means the same in every build.

pub(crate) mod assigned;
mod doubts;
mod error;
pub(crate) mod fold;
pub(crate) mod number;
pub(crate) mod paths;
pub(crate) mod pattern;
mod syntax;
pub(crate) mod term;
mod time;
mod unmatchable;
pub(crate) mod version;
pub(crate) mod words;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

pub use error::FilterError;
pub use fold::fold;
pub use pattern::Rules;
pub use syntax::{FILTER_LENGTH_MAX, LEVELS_MAX, TERMS_MAX};
use term::{Logic, Term, Test};
pub use time::{DAY_MS, EventTime, MomentError, parse_moment};
pub use version::{Content, Field, Role, Version, quoted};

const NOTES_MAX: usize = 3;

/// A condition on a version. The default is the empty filter, which is true.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Filter {
    text: String,
    rules: Rules,
    is_described: bool,
    pub(crate) logic: Logic,
    pub(crate) terms: Vec<Term>,
    fields: Vec<Field>,
    doubts: Vec<String>,
    remarks: Vec<String>,
    pub(crate) other_meaning: Option<String>,
}

impl Filter {
    /// Reads a filter.
    ///
    /// # Errors
    /// The first mistake.
    pub fn parse(text: &str) -> Result<Filter, FilterError> {
        Filter::parse_by(text, Rules::V3, false)
    }

    /// Reads the filter of a described query, which may name [roles](Role).
    ///
    /// # Errors
    /// The first mistake.
    pub fn parse_described(text: &str) -> Result<Filter, FilterError> {
        Filter::parse_by(text, Rules::V3, true)
    }

    /// Reads a filter by the rules that a signed result names.
    ///
    /// # Errors
    /// The first mistake.
    pub fn parse_by(text: &str, rules: Rules, is_described: bool) -> Result<Filter, FilterError> {
        let (logic, parsed) = syntax::Parser::parse(text, rules, is_described)?;
        Ok(Filter {
            text: text.trim_ascii().into(),
            rules,
            is_described,
            logic,
            terms: parsed.terms,
            fields: parsed.fields,
            doubts: parsed.doubts,
            remarks: parsed.remarks,
            other_meaning: parsed.other_meaning,
        })
    }

    /// The described filter that also requires one of the names `who` as the actor, and one of `objects` as the object. Each
    /// list may be empty. Every client builds the same text, so that a verifier can compare it.
    ///
    /// # Errors
    /// A name is empty or has a star, or the filter becomes too long.
    pub fn with_names(
        &self,
        who: &[impl AsRef<str>],
        objects: &[impl AsRef<str>],
    ) -> Result<Filter, FilterError> {
        let mut terms = Vec::from_iter(syntax::names_term(Role::Who, who)?);
        terms.extend(syntax::names_term(Role::Object, objects)?);
        if terms.is_empty() {
            return Filter::parse_described(&self.text);
        }
        terms.extend((!self.is_empty()).then(|| alloc::format!("({self})")));
        Filter::parse_described(&terms.join(" "))
    }

    /// The filter as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The rules by which it was read.
    pub fn rules(&self) -> Rules {
        self.rules
    }

    /// Whether it was read by [`Self::parse_described`].
    pub fn is_described(&self) -> bool {
        self.is_described
    }

    /// Whether it has no term.
    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }

    /// The fields that it names, each once.
    pub fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// Whether a term is a word, which looks at all fields.
    pub fn has_words(&self) -> bool {
        self.terms.iter().any(|term| term.field.is_none())
    }

    /// Whether a term stands inside a NOT. Only then can a mistyped field widen the filter.
    pub fn has_negation(&self) -> bool {
        (0..self.terms.len()).any(|term| self.logic.negates(term, false))
    }

    /// A sentence for each part that probably means something else than it says, such as a star in quotes. Such a filter
    /// erases nothing, and proves no "No others".
    pub fn doubts(&self) -> &[String] {
        &self.doubts
    }

    /// Why it may be unable to find anything. That is a doubt if it has found nothing.
    pub fn doubt_of_no_result(&self) -> Option<&'static str> {
        unmatchable::of_no_result(&self.fields, &self.terms)
    }

    /// Whether it has a doubt, or a word without quotes behind a term. That may be the rest of a text with a space.
    pub fn may_mean_more(&self) -> bool {
        !self.doubts.is_empty() || !self.remarks.is_empty()
    }

    /// The first of its [doubts](Self::doubts), and what else its writer should know.
    pub fn notes(&self) -> Vec<String> {
        let mut tests = self.terms.iter().flat_map(|term| &term.tests);
        let has_other = tests.any(|test| matches!(test, Test::Like(it) if it.has_other_letters()));
        let of_case =
            has_other.then(|| "Only the letters A to Z ignore case: Ö and ö differ.".into());
        let has_star = self.text.contains('*') && self.has_exact_term_with(|byte| *byte == b'*');
        self.doubts
            .iter()
            .chain(&self.other_meaning)
            .chain(&self.remarks)
            .take(NOTES_MAX)
            .cloned()
            .chain(of_case)
            .chain(has_star.then(|| doubts::LITERAL_STAR.into()))
            .collect()
    }

    /// Whether a term with `=` has such a byte in its string.
    pub(crate) fn has_exact_term_with(&self, is_wanted: fn(&u8) -> bool) -> bool {
        let mut tests = self.terms.iter().flat_map(|term| &term.tests);
        tests.any(|test| matches!(test, Test::Equal(text) if text.iter().any(is_wanted)))
    }

    /// Whether it matches only empty strings, as `phone=""` does.
    pub fn is_blank(&self) -> bool {
        !self.is_empty() && self.logic.is_blank(&self.terms)
    }

    /// The same filter without the alternatives of an OR or a list that require an empty string. Its text stays the same,
    /// so do not send it to a node.
    #[must_use]
    pub fn without_blank_alternatives(&self) -> Filter {
        let mut filter = self.clone();
        filter.logic.remove_blank_alternatives(&mut filter.terms);
        filter
    }

    /// Whether a term on `field` would match `default`, and the filter has no `-field:*` for the events that omit the field.
    pub fn overlooks_default(&self, field: &Field, default: &str) -> bool {
        let is_own =
            |(_, term): &(usize, &Term)| term.field.is_some_and(|at| self.fields[at] == *field);
        let terms = || self.terms.iter().enumerate().filter(is_own);
        terms().any(|(_, term)| term.of_text(default.as_bytes(), false) != Some(false))
            && !terms().any(|(at, term)| term.looks_below() && self.logic.negates(at, false))
    }

    pub(crate) fn terms_on<'a>(&'a self, field: &'a Field) -> impl Iterator<Item = &'a Term> {
        self.terms.iter().filter(|term| term.field.is_some_and(|at| self.fields[at] == *field))
    }

    /// The whole strings that its terms compare `field` with, as in `a=x`, or `a:x` without a star.
    pub fn literals<'a>(&'a self, field: &'a Field) -> impl Iterator<Item = &'a str> {
        self.terms_on(field).flat_map(|term| &term.tests).filter_map(|test| match test {
            Test::Like(pattern) => str::from_utf8(pattern.written_literal()?).ok(),
            Test::Equal(text) => str::from_utf8(text).ok(),
            _ => None,
        })
    }

    /// Whether a term on `field` other than `field:*` is true for this string.
    pub fn has_term_for(&self, field: &Field, text: &str) -> bool {
        self.terms_on(field)
            .any(|term| !term.looks_below() && term.of_text(text.as_bytes(), false) == Some(true))
    }

    /// The same filter, but `ann`, `~ann` and `a:*ann*` find neither `joanna` nor `ann.lee`. Its text stays the same, so do not send it to a node.
    #[must_use]
    pub fn with_whole_words(&self) -> Filter {
        let mut filter = self.clone();
        for test in filter.terms.iter_mut().flat_map(|term| &mut term.tests) {
            if let Test::Word(word) = test {
                *test = Test::Like(word.anywhere());
            }
            if let Test::Like(pattern) = test {
                pattern.is_whole_word = matches!(pattern.parts(), [first, _, last] if first.is_empty() && last.is_empty());
            }
        }
        filter
    }

    /// The same filter, but `a=x` ignores letter case, except inside a NOT. [`Self::respecting_case`] undoes that. Its text stays
    /// the same, so do not send it to a node.
    #[must_use]
    pub fn ignoring_case(&self) -> Filter {
        let mut filter = self.clone();
        let terms = filter
            .terms
            .iter_mut()
            .enumerate()
            .filter(|(number, _)| !self.logic.negates(*number, false));
        for test in terms.flat_map(|(_, term)| &mut term.tests) {
            // A pattern would also find an equal number, such as 1e3 for 1000.
            if let Test::Equal(text) = test
                && number::Number::parse(text).is_none()
            {
                let parts = alloc::vec![core::mem::take(text)];
                *test = Test::Like(pattern::Pattern::new(parts, self.rules.into()));
            }
        }
        filter
    }

    /// The same filter, but `a:x` and words respect letter case. Its text stays the same, so do not send it to a node.
    #[must_use]
    pub fn respecting_case(&self) -> Filter {
        let mut filter = self.clone();
        for test in filter.terms.iter_mut().flat_map(|term| &mut term.tests) {
            if let Test::Like(pattern) | Test::Word(pattern) = test {
                *pattern = pattern.respecting_case();
            }
        }
        filter
    }
}

impl Default for Filter {
    fn default() -> Filter {
        Filter {
            text: String::new(),
            rules: Rules::V3,
            is_described: false,
            logic: Logic::All(Vec::new()),
            terms: Vec::new(),
            fields: Vec::new(),
            doubts: Vec::new(),
            remarks: Vec::new(),
            other_meaning: None,
        }
    }
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
