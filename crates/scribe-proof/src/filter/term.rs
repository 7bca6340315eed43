//! The parts of a filter, and their logic with three values. `None` is *unknown*.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Ordering;

use super::number::Number;
use super::pattern::Pattern;

/// A set of terms, by their numbers.
pub(crate) type TermSet = u64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Term {
    /// The number of its field; `None` for a word.
    pub(crate) field: Option<usize>,
    /// One of them must be true.
    pub(crate) tests: Vec<Test>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Test {
    /// `a:x`, and a word.
    Like(Pattern),
    /// `a=x`
    Equal(Vec<u8>),
    /// `a:*`
    Exists,
    /// `a>10`, and with `or_equal`, `a>=10`.
    Compare { side: Ordering, or_equal: bool, number: Vec<u8> },
}

impl Term {
    /// What one text says. `is_bare`: it is no string.
    pub(crate) fn of_text(&self, text: &[u8], is_bare: bool) -> Option<bool> {
        let compare = |other: &[u8]| Some(Number::parse(text)?.compare(&Number::parse(other)?));
        any(self.tests.iter().map(|test| match test {
            Test::Like(pattern) => Some(
                pattern.fits(text)
                    || (is_bare && pattern.literal().and_then(compare) == Some(Ordering::Equal)),
            ),
            Test::Equal(wanted) => Some(wanted == text),
            Test::Exists => Some(true),
            Test::Compare { side, or_equal, number } => {
                compare(number).map(|found| found == *side || (*or_equal && found.is_eq()))
            }
        }))
    }

    /// Whether a text below its field makes it true.
    pub(crate) fn looks_below(&self) -> bool {
        self.tests.contains(&Test::Exists)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Logic {
    Term(usize),
    Not(Box<Logic>),
    All(Vec<Logic>),
    Any(Vec<Logic>),
}

impl Logic {
    /// A term in both sets is true.
    pub(crate) fn value(&self, true_terms: TermSet, unknown_terms: TermSet) -> Option<bool> {
        let of = |part: &Logic| part.value(true_terms, unknown_terms);
        match self {
            Logic::Term(term) if true_terms >> term & 1 == 1 => Some(true),
            Logic::Term(term) => (unknown_terms >> term & 1 == 0).then_some(false),
            Logic::Not(part) => of(part).map(|value| !value),
            Logic::All(parts) => all(parts.iter().map(of)),
            Logic::Any(parts) => any(parts.iter().map(of)),
        }
    }
}

fn any(values: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let mut result = Some(false);
    for value in values {
        match value {
            Some(true) => return value,
            Some(false) => {}
            None => result = None,
        }
    }
    result
}

pub(crate) fn all(values: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    any(values.map(|value| value.map(|value| !value))).map(|value| !value)
}
