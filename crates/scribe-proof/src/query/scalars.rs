//! The scalars that one version has in a query's fields and roles, for the few versions that are looked at closely.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use super::conditions::Query;
use super::evaluator::{Evaluator, Outcome};
use super::names::AskedNames;
use crate::description::{Description, Roles};
use crate::filter::{Content, Field, Filter, Role, Rules, Version};

impl Filter {
    /// What a filter of a description makes of a version.
    pub(crate) fn outcome_of(&self, version: &Version<'_>) -> Outcome {
        Evaluator::new(&Query::new(self.clone())).evaluate(version).outcome
    }
}

/// The distinct scalars of some fields, read as those of a role are.
pub(super) fn distinct_scalars(fields: &[Field], version: &Version<'_>) -> Vec<String> {
    distinct(fields.iter().flat_map(|field| field.scalars(version, true, true))).collect()
}

fn distinct(all: impl Iterator<Item = String>) -> impl Iterator<Item = String> {
    let mut known = BTreeSet::new();
    all.filter(move |scalar| known.insert(scalar.clone()))
}

impl Description {
    /// The distinct scalars that a version has in a role's fields. Each field is read only when it is reached.
    pub(crate) fn scalars<'a>(
        &'a self,
        role: Role,
        version: &'a Version<'_>,
    ) -> impl Iterator<Item = String> + 'a {
        let own = self.fields(role).iter().flat_map(|field| field.scalars(version, true, true));
        let conditional = self.conditional_actors().iter().filter(move |_| role == Role::Who);
        distinct(own.chain(conditional.flat_map(|(field, filter)| {
            let scalars = field.scalars(version, true, true);
            let applies = !scalars.is_empty() && filter.outcome_of(version) != Outcome::LeftOut;
            if applies { scalars } else { Vec::new() }
        })))
    }
}

impl Query {
    /// The scalars of a field in a version, by this query's rules. In a line of text, the actors are the asked names that it has.
    pub fn texts(&self, field: &Field, version: &Version<'_>) -> Vec<String> {
        if !matches!(field, Field::Role(_) | Field::Time) {
            return field.scalars(version, self.is_described(), false);
        }
        match (self.streams.of(version.key), field, version.content) {
            (Some(it), _, Content::Value(line, _)) if it.is_text() => {
                self.texts_of_line(it, field, line)
            }
            (Some(it), Field::Role(role), _) => it.scalars(*role, version).collect(),
            (Some(it), ..) => {
                it.times().iter().flat_map(|it| it.scalars(version, true, false)).collect()
            }
            (None, ..) => Vec::new(),
        }
    }

    fn texts_of_line(&self, description: &Description, field: &Field, line: &[u8]) -> Vec<String> {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        match field {
            Field::Role(Role::What) => Vec::from([text(line)]),
            Field::Role(role) => {
                let names = AskedNames::of(&self.filter);
                distinct(names.of_role(*role).filter_map(|name| name.as_in_line(line))).collect()
            }
            _ => {
                Vec::from_iter(description.time_in_line(line).map(|(_, place)| text(&line[place])))
            }
        }
    }

    /// The values under which a result is counted by a field. An event has one actor with several names, so only the first counts.
    pub fn group_texts(&self, field: &Field, version: &Version<'_>) -> Vec<String> {
        if *field != Field::Role(Role::Who) || self.filter.rules() < Rules::V3 {
            return self.texts(field, version);
        }
        match self.streams.of(version.key).filter(|it| !it.is_text()) {
            Some(description) => description.scalars(Role::Who, version).take(1).collect(),
            None => self.texts(field, version).into_iter().take(1).collect(),
        }
    }

    /// The roles of a version, or `None` in a plain query.
    pub fn roles(&self, version: &Version<'_>) -> Option<Roles> {
        let of = |role| self.texts(&Field::Role(role), version);
        self.is_described().then(|| Roles {
            who: of(Role::Who),
            what: of(Role::What),
            object: of(Role::Object),
        })
    }
}
