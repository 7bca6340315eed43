//! What a described query does only for the few versions that concern its names: conditional actors, the ways in which a result
//! matches, other events with a name, and the sessions that an event opens. It also reads lines of text.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use super::super::coverage::LogCounts;
use super::super::names::shortened;
use super::super::scalars::distinct_scalars;
use super::super::sessions::Opener;
use super::seen::{Seen, members};
use super::{Evaluator, Outcome};
use crate::filter::fold::{folded, trimmed};
use crate::filter::paths::Found;
use crate::filter::{Content, Field, Role, Version};

impl Evaluator {
    /// Whether the filters of a version's description can change what its fields have shown.
    pub(super) fn depends_on_conditions(&self, stream: usize, seen: &Seen, found: Found) -> bool {
        let has_filter = self.query.streams[stream].no_actor().is_some_and(|it| !it.is_empty());
        seen.conditional_terms & !seen.true_terms != 0
            || self.sets.who & !found.at != 0
                && (has_filter || found.at & self.sets.conditional != 0)
    }

    pub(super) fn apply_conditions(
        &self,
        stream: usize,
        version: &Version<'_>,
        seen: &mut Seen,
        found: &mut Found,
    ) {
        let description = &self.query.streams[stream];
        for actor in description.scalars(Role::Who, version) {
            found.at |= self.sets.who;
            seen.text(&self.query.filter.terms, self.who_terms(), actor.as_bytes(), false);
        }
        seen.needs_no_actor =
            description.no_actor().is_some_and(|it| it.outcome_of(version) == Outcome::Result);
    }

    /// Adds what a line of a text log, or a piece of one, shows about the roles and the time.
    pub(super) fn look_at_line(
        &self,
        stream: usize,
        version: &Version<'_>,
        seen: &mut Seen,
        found: &mut Found,
    ) {
        let Content::Value(line, _) = version.content else { return };
        let (query, description) = (&self.query, &self.query.streams[stream]);
        let terms_of = |set| members(set).fold(0, |terms, at| terms | self.slots[at].terms);
        seen.text(&self.line_terms, terms_of(self.sets.roles), line, false);
        found.at |= self.sets.roles;
        if version.whole_value().is_none() {
            seen.unknown_terms |= terms_of(self.sets.roles | self.sets.time);
        } else if let Some((_, place)) = description.time_in_line(line) {
            let text = str::from_utf8(&line[place]).unwrap_or_default();
            seen.text(&query.filter.terms, terms_of(self.sets.time), text.as_bytes(), false);
            seen.times.add(query, Some(description), text, false);
            found.at |= self.sets.time;
        }
    }

    /// Counts the first way in which a result has one of the names.
    pub(super) fn count_match(&mut self, stream: usize, version: &Version<'_>, seen: &Seen) {
        let (description, names) = (&self.query.streams[stream], &self.names);
        let counts = &mut self.tally.names;
        if let (true, Content::Value(line, _)) = (description.is_text(), version.content) {
            counts.text += u64::from(names.all.iter().any(|name| name.pattern.is_word_of(line)));
            return;
        }
        let mut longer = None;
        for role in
            [Role::Who, Role::Object].into_iter().filter(|it| names.of_role(*it).next().is_some())
        {
            for actor in description.scalars(role, version) {
                let text = folded(actor.as_bytes());
                if names
                    .of_role(role)
                    .any(|name| name.folded().eq_ignore_ascii_case(trimmed(&text)))
                {
                    counts.whole += 1;
                    return counts.actors.add(shortened(&actor), 1);
                }
                if longer.is_none() && names.of_role(role).any(|name| name.pattern.fits(&text)) {
                    longer = Some(shortened(&actor));
                }
            }
        }
        counts.last_part += u64::from(longer.is_some());
        counts.session += u64::from(longer.is_none() && seen.is_in_session);
        longer.into_iter().for_each(|actor| counts.actors.add(actor, 1));
    }

    /// Counts an event that is left out under each field in which it has a name, if that name could make it a result.
    pub(super) fn count_mentions(&mut self, stream: usize, version: &Version<'_>, seen: &Seen) {
        let Content::Value(value, metadata) = version.content else { return };
        let (query, names) = (&self.query, &self.names);
        let mut in_metadata =
            metadata.pairs.iter().map(|(_, text)| names.terms_matching(text.as_bytes()));
        if query.streams[stream].is_text()
            || !names.may_be_within(value) && in_metadata.all(|terms| terms == 0)
        {
            return;
        }
        let mut matches = Vec::new();
        let is_readable =
            version.each_text_within(&mut String::new(), true, &mut |is_metadata, name, text| {
                let terms = names.terms_matching(text.as_bytes()) & !seen.true_terms;
                if terms != 0 {
                    let field = if is_metadata { Field::Metadata } else { Field::Path };
                    matches.push((terms, field(shortened(name))));
                }
            });
        matches.retain(|(_, field)| is_readable || field.path().is_none());
        let terms = matches.iter().fold(seen.true_terms, |all, (terms, _)| all | terms);
        if matches.is_empty() || query.filter.logic.value(terms, seen.unknown_terms) == Some(false)
        {
            return;
        }
        for field in
            BTreeSet::from_iter(matches.iter().map(|(_, field)| shortened(&query.name_of(field))))
        {
            self.tally.names.mentions.add((stream, field), 1);
        }
        self.tally.coverage.count(stream, LogCounts { others: 1, ..LogCounts::default() });
    }

    /// The sessions that a version opens, and in whose name. It does not look at the version's time.
    pub fn opener(&self, version: &Version<'_>) -> Option<Opener> {
        let description = self.query.streams.of(version.key)?;
        let is_named = description
            .scalars(Role::Who, version)
            .any(|actor| self.names.terms_matching(actor.as_bytes()) & self.names.who_terms != 0);
        let sessions = distinct_scalars(description.session_fields(), version);
        let within = Vec::from_iter(
            sessions.iter().filter_map(|it| self.query.sessions.position_of(it.as_bytes())),
        );
        let opened = || distinct_scalars(description.opening_fields(), version);
        (is_named || !within.is_empty()).then(|| Opener { opened: opened(), is_named, within })
    }

    /// Counts the sessions that a version opens. Returns whether it is an opener.
    pub(super) fn count_opened(&mut self, version: &Version<'_>) -> bool {
        let Some(Opener { opened, is_named, within }) = self.opener(version) else { return false };
        let (sessions, counts) = (&self.query.sessions, &mut self.tally.names);
        for position in opened.iter().map(|name| sessions.position_of(name.as_bytes())) {
            let is_confirmed = |at: usize| {
                Some(sessions[at].index) == version.index
                    && (is_named || within.iter().any(|it| *it < at))
            };
            counts.unlisted_sessions += u64::from(position.is_none());
            counts.confirmed_sessions += u64::from(position.is_some_and(is_confirmed));
        }
        true
    }
}
