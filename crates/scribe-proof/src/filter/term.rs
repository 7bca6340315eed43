//! The parts of a filter, and their logic with three values. `None` is *unknown*.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Ordering;

use super::number::Number;
use super::pattern::{Folding, Pattern, WRAPPINGS_MAX};
use crate::json::decode;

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
    /// `a~x` and `~x`. The pattern has one part.
    Word(Pattern),
    /// `a=x`
    Equal(Vec<u8>),
    /// `a:*`
    Exists,
    /// `a>10`, and with `or_equal`, `a>=10`.
    Compare { side: Ordering, or_equal: bool, number: Vec<u8> },
}

impl Test {
    fn is_blank(&self) -> bool {
        matches!(self, Test::Equal(text) if text.is_empty())
            || matches!(self, Test::Like(pattern) if pattern.literal() == Some(b""))
    }
}

impl Term {
    /// What one text says. `is_bare`: it is no string.
    pub(crate) fn of_text(&self, text: &[u8], is_bare: bool) -> Option<bool> {
        let compare = |other: &[u8]| Some(Number::parse(text)?.compare(&Number::parse(other)?));
        any(self.tests.iter().map(|test| match test {
            Test::Like(pattern) if pattern.fits(text) => Some(true),
            Test::Like(pattern) if is_bare => {
                Some(pattern.literal().and_then(compare) == Some(Ordering::Equal))
            }
            Test::Like(pattern) => (!may_be_escaped(pattern, text)).then_some(false),
            Test::Word(word) => Some(word.is_word_of(text)),
            Test::Equal(wanted) => Some(wanted == text),
            Test::Exists => Some(true),
            Test::Compare { side, or_equal, number } => {
                compare(number).map(|found| found == *side || (*or_equal && found.is_eq()))
            }
        }))
    }

    /// The term that stands for it in a line of text, which has no fields.
    pub(crate) fn for_lines(&self) -> Term {
        let tests = self.tests.iter().map(|test| match test {
            Test::Like(name) if name.literal().is_some() => Test::Word(name.clone()),
            Test::Like(pattern) => Test::Like(pattern.anywhere()),
            Test::Equal(name) => {
                Test::Word(Pattern::new(alloc::vec![name.clone()], Folding::Unicode))
            }
            other => other.clone(),
        });
        Term { field: self.field, tests: tests.collect() }
    }

    /// Whether a bare word can match a scalar of this JSON, which has no escapes.
    pub(crate) fn may_be_within(&self, json: &[u8]) -> bool {
        self.tests.iter().any(|test| match test {
            Test::Like(pattern) => pattern.is_whole_word || pattern.fits(json),
            Test::Word(word) => word.is_word_of(json),
            _ => true,
        })
    }

    /// Whether it is `a:x`, `a=x` or a list of these, without a star.
    pub(crate) fn names_whole_texts(&self) -> bool {
        self.tests.iter().all(|test| match test {
            Test::Like(pattern) => pattern.literal().is_some(),
            test => matches!(test, Test::Equal(_)),
        })
    }

    /// Whether it can match only the empty string.
    fn is_blank(&self) -> bool {
        self.tests.iter().all(Test::is_blank)
    }

    /// Whether a text below its field makes it true.
    pub(crate) fn looks_below(&self) -> bool {
        self.tests.contains(&Test::Exists)
    }
}

/// Whether the text has JSON in it, whose escapes hide what the pattern looks for.
fn may_be_escaped(pattern: &Pattern, text: &[u8]) -> bool {
    let has_json = |text: &[u8]| text.contains(&b'\\') && text.contains(&b'"');
    if pattern.literal().is_some() || !has_json(text) {
        return false;
    }
    let mut text = String::from_utf8_lossy(text).into_owned();
    (0..WRAPPINGS_MAX).any(|_| {
        text = decode(&text).into_owned();
        pattern.fits(text.as_bytes())
    })
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Logic {
    Term(usize),
    Not(Box<Logic>),
    All(Vec<Logic>),
    Any(Vec<Logic>),
}

impl Logic {
    /// Its term, if it is one term or the NOT of one.
    pub(crate) fn single_term(&self) -> Option<usize> {
        match self {
            Logic::Term(term) => Some(*term),
            Logic::Not(part) => part.single_term(),
            _ => None,
        }
    }

    /// Whether this term stands inside a NOT.
    pub(crate) fn negates(&self, term: usize, is_inside_not: bool) -> bool {
        match self {
            Logic::Term(own) => *own == term && is_inside_not,
            Logic::Not(part) => part.negates(term, true),
            Logic::All(parts) | Logic::Any(parts) => {
                parts.iter().any(|part| part.negates(term, is_inside_not))
            }
        }
    }

    /// Whether it has no NOT, and each of its terms can match only the empty string.
    pub(crate) fn is_blank(&self, terms: &[Term]) -> bool {
        match self {
            Logic::Term(term) => terms[*term].is_blank(),
            Logic::Not(_) => false,
            Logic::All(parts) | Logic::Any(parts) => parts.iter().all(|it| it.is_blank(terms)),
        }
    }

    /// Whether it is true only if some field is the empty string.
    fn requires_blank(&self, terms: &[Term]) -> bool {
        match self {
            Logic::All(parts) => parts.iter().any(|it| it.requires_blank(terms)),
            Logic::Any(parts) => parts.iter().all(|it| it.requires_blank(terms)),
            _ => self.is_blank(terms),
        }
    }

    /// Removes the alternatives that require an empty string from each OR and list that is not negated.
    pub(crate) fn remove_blank_alternatives(&mut self, terms: &mut [Term]) {
        if let Logic::Any(parts) = self {
            parts.retain(|part| !part.requires_blank(terms));
        }
        match self {
            Logic::Term(term) if terms[*term].tests.len() > 1 => {
                terms[*term].tests.retain(|test| !test.is_blank())
            }
            Logic::Term(_) | Logic::Not(_) => {}
            Logic::All(parts) | Logic::Any(parts) => {
                parts.iter_mut().for_each(|part| part.remove_blank_alternatives(terms))
            }
        }
    }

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
