//! Descriptions of streams, and the roles of an event, as described queries return them.

use scribe_proof::description::{Description, DescriptionError, Descriptions, Roles, Zone};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Where the events of some keys have their time and their roles. A field is a JSON path or `@meta.NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StreamDescription {
    /// One key, or a prefix that ends in `/`. A version uses the description with the longest match.
    pub keys: String,
    /// The keys hold no events, so their versions never match. The description then has no other member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore: bool,
    /// The field with the event's time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// The format of that time, such as `%m/%d/%Y %H:%M`, instead of the built-in formats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// The zone of times that do not have their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<StreamZone>,
    /// Up to eight fields that say who acted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub who: Vec<String>,
    /// Up to eight fields that say what was done.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub what: Vec<String>,
    /// Up to eight fields that say to which object.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub object: Vec<String>,
    /// Up to seven further fields with the event's time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_times: Vec<String>,
    /// Up to seven further formats.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_formats: Vec<String>,
    /// The events are lines of text. The description then has only formats and a zone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub text: bool,
    /// Pairs of a field and a filter. The field says who acted, unless the filter is false for the event.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Vec<String>>)]
    pub who_if: Vec<(String, String)>,
    /// A filter for the events that have no actor by their nature. The empty one stands for all events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_actor: Option<String>,
    /// Up to eight fields that say in which session the event happened.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub session: Vec<String>,
    /// Up to eight fields that name the session which the event opened.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub opens_session: Vec<String>,
}

/// A time zone as a table of offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StreamZone {
    /// A label, such as `Europe/Berlin`. Only the offsets count.
    pub name: String,
    /// Ascending pairs of a Unix time in seconds, and the offset in seconds that applies from then on, or `null` if none does.
    #[schema(value_type = Vec<Vec<Option<i64>>>)]
    pub offsets: Vec<(u64, Option<i32>)>,
}

impl StreamDescription {
    /// The members of a validated list.
    pub fn list_of(descriptions: &Descriptions) -> Vec<StreamDescription> {
        descriptions.iter().map(|it| from_own_json(&it.to_json())).collect()
    }

    /// Validates a list, so that a query can be evaluated with it.
    ///
    /// # Errors
    /// The first mistake.
    pub fn validate(list: &[StreamDescription]) -> Result<Descriptions, DescriptionError> {
        let parse = |it| Description::parse(&serde_json::to_string(it).unwrap_or_default());
        Descriptions::new(list.iter().map(parse).collect::<Result<_, _>>()?)
    }
}

impl From<&Zone> for StreamZone {
    fn from(zone: &Zone) -> Self {
        from_own_json(&zone.to_json())
    }
}

impl StreamZone {
    /// Validates the table, so that a query can be evaluated with it.
    ///
    /// # Errors
    /// The first mistake.
    pub fn validate(&self) -> Result<Zone, DescriptionError> {
        Zone::parse(&serde_json::to_string(self).unwrap_or_default())
    }
}

fn from_own_json<T: Default + serde::de::DeserializeOwned>(json: &str) -> T {
    let parsed = serde_json::from_str(json);
    debug_assert!(parsed.is_ok(), "both types have the same JSON");
    parsed.unwrap_or_default()
}

/// The scalars that an event has in the fields of each role. A list is empty if the role is missing or unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct EventRoles {
    /// Who acted.
    pub who: Vec<String>,
    /// What was done.
    pub what: Vec<String>,
    /// To which object.
    pub object: Vec<String>,
}

impl From<Roles> for EventRoles {
    fn from(Roles { who, what, object, .. }: Roles) -> Self {
        Self { who, what, object }
    }
}
