//! The conditions that a version must meet to be a result.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use super::names::{AskedName, AskedNames};
use super::records::record_fields;
use super::sessions::{SESSION_LEAD_MS, Sessions};
use super::tally::{FieldCount, Tally};
use crate::description::{Description, Descriptions, LIST_KEY, Zone};
use crate::filter::{DAY_MS, Field, Filter, FilterError, Role, Rules};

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
    /// The sessions that a described query follows. The node collects them, so a request has none.
    pub sessions: Sessions,
    /// In a plain query: the zone of times that do not have their own. Without it, such a time could be in any zone.
    pub zone: Option<Zone>,
    /// Whether it leaves out the ledger's list of descriptions and the records of sources, as a query of all keys does.
    pub omits_records: bool,
    /// See [`Self::for_openers`].
    pub(crate) seeks_only_openers: bool,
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

    /// Whether it asks for a name, and a description says how a name opens sessions.
    pub fn follows_sessions(&self) -> bool {
        self.streams.iter().any(|it| !it.opening_fields().is_empty())
            && AskedNames::of(&self.filter).who_terms != 0
    }

    /// The query that finds only the [openers](super::Opener) of this one, and leaves out every version.
    #[doc(hidden)]
    #[must_use]
    pub fn for_openers(&self) -> Query {
        let streams = self.streams.only_opening();
        Query { streams, count_by: None, seeks_only_openers: true, ..self.clone() }
    }

    /// The names that it asks for in a role, as they are written.
    pub fn names(&self, role: Role) -> Vec<String> {
        AskedNames::of(&self.filter).of_role(role).map(AskedName::written).collect()
    }

    /// Sets [`Self::omits_records`] as a query of this prefix has it.
    pub fn set_prefix(&mut self, prefix: &str) {
        self.omits_records = prefix.is_empty() && self.filter.rules() >= Rules::V3;
    }

    /// Whether every version of this key is left out, and counted nowhere.
    pub fn ignores(&self, key: &[u8]) -> bool {
        self.omits_records && key == LIST_KEY.as_bytes()
            || !self.streams.is_empty() && self.streams.of(key).is_some_and(Description::is_ignored)
    }

    /// Whether the versions of this key can be evaluated only from their whole values.
    #[doc(hidden)]
    pub fn needs_values(&self, key: &[u8]) -> bool {
        self.omits_records && record_fields(key).is_some()
            || self.streams.of(key).is_some_and(Description::is_text)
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

    /// An undecided version is [early](Tally::early) if it was appended before this time, and a gap recorded then is not counted.
    pub fn early_before_ms(&self) -> u64 {
        self.from_ms.unwrap_or(0).saturating_sub(DAY_MS + self.lead_ms())
    }

    /// How long before the period an event can matter.
    pub fn lead_ms(&self) -> u64 {
        if self.follows_sessions() { SESSION_LEAD_MS } else { 0 }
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
