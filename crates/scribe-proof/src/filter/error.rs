//! A mistake in a filter.

use alloc::string::String;
use core::ops::Range;

use crate::readable;

/// Characters that [`FilterError::pointer`] shows before the mistake, of it, and after it.
const SHOWN: usize = 40;

/// Why a text is no filter, or no name of a field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{rule}")]
#[non_exhaustive]
pub struct FilterError {
    /// The bytes of the mistake. Empty where something is missing.
    pub at: Range<usize>,
    /// The rule, and what was found.
    pub rule: String,
    /// What to write.
    pub hint: String,
}

impl FilterError {
    pub(crate) fn new(at: Range<usize>, rule: impl Into<String>, hint: impl Into<String>) -> Self {
        FilterError { at, rule: rule.into(), hint: hint.into() }
    }

    /// Two lines for a terminal: the text around the mistake, and carets below it.
    pub fn pointer(&self, text: &str) -> String {
        let part = |bytes: Range<usize>| text.get(bytes).unwrap_or_default();
        let (before, wrong, after) =
            (part(0..self.at.start), part(self.at.clone()), part(self.at.end..text.len()));
        let head = |text: &str| match text.char_indices().nth(SHOWN) {
            Some((end, _)) => readable::line(&text[..end]) + "…",
            None => readable::line(text),
        };
        let before = match before.char_indices().nth_back(SHOWN) {
            Some((start, _)) => alloc::format!("…{}", readable::line(&before[start..])),
            None => readable::line(before),
        };
        let (wrong, after) = (head(wrong), head(after));
        let (indent, carets) = (before.chars().count(), wrong.chars().count().max(1));
        alloc::format!("{before}{wrong}{after}\n{}{}", " ".repeat(indent), "^".repeat(carets))
    }
}
