//! The names that a described query asks for, and the counts of how events have them.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use crate::filter::assigned::is_assigned;
use crate::filter::fold::{ends_with_name, folded, trimmed};
use crate::filter::pattern::Pattern;
use crate::filter::term::{TermSet, Test};
use crate::filter::{Field, Filter, Role};

/// The number of distinct actors, and of fields, that a verdict shows.
pub const SHOWN_NAMES_MAX: usize = 100;
/// An actor or a field is cut to so many bytes.
pub(crate) const SHOWN_LENGTH_MAX: usize = 256;

/// A value without a wildcard of a term `@who:…` or `@object:…` that is not negated.
#[derive(Clone, Debug)]
pub(crate) struct AskedName {
    pub(crate) role: Role,
    /// The number of its term.
    pub(crate) term: usize,
    pub(crate) pattern: Pattern,
}

impl AskedName {
    pub(crate) fn folded(&self) -> &[u8] {
        &self.pattern.parts()[0]
    }

    pub(crate) fn written(&self) -> String {
        String::from_utf8_lossy(self.pattern.written_literal().unwrap_or_default()).into()
    }

    /// Whether a scalar equals the name, or has it as its last part.
    pub(crate) fn matches(&self, text: &[u8]) -> bool {
        self.matches_folded(trimmed(&folded(text)))
    }

    fn matches_folded(&self, text: &[u8]) -> bool {
        self.folded().eq_ignore_ascii_case(text) || ends_with_name(text, self.folded())
    }

    /// The name as a line of text has it. `ann` is also a word of `ann.lee`, whose lines must not be shown as Ann's.
    pub(crate) fn as_in_line(&self, line: &[u8]) -> Option<String> {
        const JOINERS: [char; 4] = ['.', '-', '_', '@'];
        self.pattern.is_word_of(line).then_some(())?;
        let line = String::from_utf8_lossy(line);
        // A later compiler knows more letters, and its voter must still agree with the others.
        let is_letter = |it: char| it.is_alphanumeric() && is_assigned(it);
        let parts = line.split(|it: char| !is_letter(it) && !JOINERS.contains(&it));
        let parts = parts.map(|part| part.trim_matches(JOINERS));
        let all = Vec::from_iter(parts.filter(|part| self.pattern.is_word_of(part.as_bytes())));
        let is_longer = |part: &&str| part.contains(JOINERS) && !self.matches(part.as_bytes());
        let longer = all.first().filter(|_| all.iter().all(is_longer));
        Some(longer.map_or_else(|| self.written(), |part| (*part).into()))
    }
}

/// All names of a filter. Rules before 3 know none.
#[derive(Clone, Debug, Default)]
pub(crate) struct AskedNames {
    pub(crate) all: Vec<AskedName>,
    /// The terms with a name on `@who`.
    pub(crate) who_terms: TermSet,
    /// Whether JSON may write a character of a name with a short escape, such as `\/`.
    has_escapable: bool,
}

impl AskedNames {
    pub(crate) fn of(filter: &Filter) -> AskedNames {
        let mut names = AskedNames::default();
        for (term, it) in filter.terms.iter().enumerate() {
            let Some(Field::Role(role)) = it.field.map(|at| &filter.fields()[at]) else { continue };
            for test in it.tests.iter().filter(|_| !filter.logic.negates(term, false)) {
                if let Test::Like(pattern) = test
                    && let Some(name) = pattern.literal().filter(|name| !name.is_empty())
                    && pattern.matches_last_part
                {
                    names.who_terms |= TermSet::from(*role == Role::Who) << term;
                    names.has_escapable |=
                        name.iter().any(|it| matches!(it, b'/' | b'\\' | b'"' | ..b' '));
                    names.all.push(AskedName { role: *role, term, pattern: pattern.clone() });
                }
            }
        }
        names
    }

    pub(crate) fn of_role(&self, role: Role) -> impl Iterator<Item = &AskedName> {
        self.all.iter().filter(move |name| name.role == role)
    }

    /// The terms with a name that a scalar equals, or has as its last part.
    pub(crate) fn terms_matching(&self, text: &[u8]) -> TermSet {
        let text = folded(text);
        let text = trimmed(&text);
        let matching = self.all.iter().filter(|it| it.matches_folded(text));
        matching.fold(0, |set, name| set | 1 << name.term)
    }

    /// Whether a scalar of this JSON can match a name. That spares most events a look at all their scalars.
    pub(crate) fn may_be_within(&self, json: &[u8]) -> bool {
        let may_be_escaped = json.contains(&b'\\')
            && (self.has_escapable || !json.is_ascii() || json.windows(2).any(|it| it == b"\\u"));
        may_be_escaped || {
            let json = folded(json);
            self.all.iter().any(|name| name.pattern.begins_within(&json))
        }
    }
}

/// The counts of the first [`SHOWN_NAMES_MAX`] keys, and of one more, which shows that there are more. A key among the first
/// overall is among the first of every part, so its count is exact however the versions are split into pages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FirstCounts<K>(BTreeMap<K, u64>);

impl<K: Ord> FirstCounts<K> {
    /// Adds to the count of a key.
    pub fn add(&mut self, key: K, count: u64) {
        let sum = self.0.entry(key).or_default();
        *sum = sum.saturating_add(count);
        if self.0.len() > SHOWN_NAMES_MAX + 1 {
            self.0.pop_last();
        }
    }

    /// The keys with their counts, ascending.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&K, u64)> {
        self.0.iter().map(|(key, count)| (key, *count))
    }

    /// Whether there are more keys than a verdict shows.
    pub fn has_more(&self) -> bool {
        self.0.len() > SHOWN_NAMES_MAX
    }
}

/// How the events of a described query have its names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NameCounts {
    /// Results in which an actor or object equals a name.
    pub whole: u64,
    /// Other results in which one has a name as its last part.
    pub last_part: u64,
    /// Other results that happened in a session which the query follows.
    pub session: u64,
    /// Results that are lines of text with a name.
    pub text: u64,
    /// Sessions of the query that the event at their index has opened.
    pub confirmed_sessions: u64,
    /// Sessions that were opened under a name, and that the query does not follow.
    pub unlisted_sessions: u64,
    /// The actors or objects of `whole` and `last_part`.
    pub actors: FirstCounts<String>,
    /// The events that are left out, but have a name in another field: by the position of their description, and that field.
    pub mentions: FirstCounts<(usize, String)>,
}

impl NameCounts {
    /// The counts, in the order of a note.
    pub(crate) fn counts(&mut self) -> [&mut u64; 6] {
        let NameCounts {
            whole,
            last_part,
            session,
            text,
            confirmed_sessions,
            unlisted_sessions,
            ..
        } = self;
        [whole, last_part, session, text, confirmed_sessions, unlisted_sessions]
    }

    /// Adds the counts of another page.
    pub fn add(&mut self, page: &NameCounts) {
        let mut page = page.clone();
        for (sum, more) in self.counts().into_iter().zip(page.counts()) {
            *sum = sum.saturating_add(*more);
        }
        page.actors.0.into_iter().for_each(|(actor, count)| self.actors.add(actor, count));
        page.mentions.0.into_iter().for_each(|(field, count)| self.mentions.add(field, count));
    }
}

/// An actor or a field, as it is counted.
pub(crate) fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(SHOWN_LENGTH_MAX)].into()
}
