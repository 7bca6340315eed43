//! What a query asks.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use super::tally::{FieldCount, Tally};
use crate::description::{Descriptions, Roles};
use crate::filter::{DAY_MS, Field, Filter, FilterError, Role, Version};

/// A filter and a period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Query {
    /// What a result must match.
    pub filter: Filter,
    /// The field with the event's time. Without it, the ledger's time counts.
    pub time: Option<Field>,
    /// The first millisecond of the period.
    pub from_ms: Option<u64>,
    /// The first millisecond after it.
    pub until_ms: Option<u64>,
    /// The field by which the caller counts the results. The tally says how many events have it.
    pub count_by: Option<Field>,
    /// The descriptions of a [described](Self::is_described) query. The node chooses them, so a request has none.
    pub streams: Descriptions,
}

impl Query {
    /// A query without a period. A described filter makes it a described query, whose time field is [`Field::Time`].
    pub fn new(filter: Filter) -> Query {
        Query { time: filter.is_described().then_some(Field::Time), filter, ..Query::default() }
    }

    /// Whether it takes each event's time and roles from [`Self::streams`].
    pub fn is_described(&self) -> bool {
        self.filter.is_described()
    }

    /// Reads the name of a field as this query's filter would.
    ///
    /// # Errors
    /// As [`Field::parse`].
    pub fn parse_field(&self, name: &str) -> Result<Field, FilterError> {
        if self.is_described() { Field::parse_described(name) } else { Field::parse(name) }
    }

    /// The name that [`Self::parse_field`] reads as this field, and that a tally has for it.
    pub fn name_of(&self, field: &Field) -> String {
        match field.path() {
            Some(path) if self.is_described() && Field::of_description(path).is_some() => {
                format!("\"{path}\"")
            }
            _ => field.to_string(),
        }
    }

    /// The scalars of a field in a version, by this query's rules.
    pub fn texts(&self, field: &Field, version: &Version<'_>) -> Vec<String> {
        let description = || self.streams.of(version.key);
        match field {
            Field::Role(role) => description().map(|it| it.scalars(*role, version)),
            Field::Time => {
                description().and_then(|it| Some(it.time()?.scalars(version, true, false)))
            }
            field => Some(field.scalars(version, self.is_described(), false)),
        }
        .unwrap_or_default()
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

    /// The first actor of a version that contains a name of the filter as a part; see
    /// [`EvaluatedVersion`](super::EvaluatedVersion).
    pub fn longer_actor(&self, version: &Version<'_>) -> Option<String> {
        let who = Field::Role(Role::Who);
        let has_name = |actor: &String| {
            self.filter.terms_on(&who).any(|term| term.names_part_of(actor.as_bytes()))
        };
        self.texts(&who, version).into_iter().find(has_name)
    }

    /// The role that a count of this query is about, if any.
    pub fn role_of(&self, count: &FieldCount) -> Option<Role> {
        match self.parse_field(&count.name) {
            Ok(Field::Role(role)) => Some(role),
            _ => None,
        }
    }

    /// The fields that may hide a result: those that no event has, and the roles that some event lacks. A described event
    /// without a time hides nothing, because it is undecided if it matches.
    pub fn missing_fields<'a>(&'a self, tally: &'a Tally) -> impl Iterator<Item = &'a FieldCount> {
        tally.fields.iter().filter(|count| match self.parse_field(&count.name) {
            Ok(Field::Role(_)) => count.objects > 0,
            Ok(Field::Time) => false,
            _ => count.events == 0,
        })
    }

    /// Whether the period has a beginning or an end.
    pub fn has_period(&self) -> bool {
        self.from_ms.is_some() || self.until_ms.is_some()
    }

    /// An undecided version is [early](Tally::early) if it was appended before this time.
    pub fn early_before_ms(&self) -> u64 {
        self.from_ms.unwrap_or(0).saturating_sub(DAY_MS)
    }

    /// Whether the time from `first_ms` to `last_ms` lies inside the period. `None` if only a part of it does.
    pub fn period_has(&self, first_ms: u64, last_ms: u64) -> Option<bool> {
        let (from, until) = (self.from_ms.unwrap_or(0), self.until_ms.unwrap_or(u64::MAX));
        if last_ms < from || until <= first_ms {
            return Some(false);
        }
        (from <= first_ms && last_ms < until).then_some(true)
    }
}

/// The field of an index, as a filter names it. A filter knows no JSON Pointers.
pub fn field_of_index(path: &str) -> Field {
    Field::Path(match path.strip_prefix('/') {
        Some(pointer) => pointer.replace('/', ".").replace("~1", "/").replace("~0", "~"),
        None => path.into(),
    })
}
