//! The description of one stream, or of all keys under a prefix.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use super::error::{DescriptionError, Parsed, each_element, members, require, string};
use super::format::TimeFormat;
use super::zone::{Zone, to_utc};
use crate::filter::{EventTime, Field, Role, Version};
use crate::json::push_string;
use crate::leaf::KEY_LENGTH_MAX;
use crate::readable::line;

const ROLE_FIELDS_MAX: usize = 4;

/// Where the events of some keys have their time and their roles, or that these keys hold no events.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Description {
    keys: String,
    /// `None` if the keys are ignored. All other fields are then empty.
    time: Option<Field>,
    format: Option<TimeFormat>,
    zone: Option<Zone>,
    /// In the order of [`Role::ALL`].
    roles: [Vec<Field>; 3],
}

/// The scalars of an event's roles, each once, in the order of the description's fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Roles {
    /// Who acted.
    pub who: Vec<String>,
    /// What was done.
    pub what: Vec<String>,
    /// To which object.
    pub object: Vec<String>,
}

impl Roles {
    /// One table cell for each of [`Role::ALL`].
    pub fn cells(&self) -> Vec<String> {
        [&self.who, &self.what, &self.object].map(|scalars| scalars.join(" | ")).into()
    }
}

fn parse_field(json: &str) -> Parsed<Field> {
    match string(json).and_then(|name| Field::parse(&name).ok()) {
        Some(field @ (Field::Path(_) | Field::Metadata(_))) => Ok(field),
        _ => Err(DescriptionError("a field must be a JSON path or @meta.NAME, of 1 to 255 bytes")),
    }
}

/// A field's name, with quotes only if it would otherwise be read as another field.
fn name_of(field: &Field) -> String {
    match field.path() {
        Some(path) if Field::parse(path).as_ref() == Ok(field) => path.into(),
        _ => field.to_string(),
    }
}

fn json_string(text: &str) -> String {
    let mut out = String::new();
    push_string(&mut out, text);
    out
}

impl Description {
    pub(super) fn parse(json: &str) -> Parsed<Description> {
        let [keys, ignore, time, format, zone, role_lists @ ..] = members(
            json,
            ["keys", "ignore", "time", "format", "zone", "who", "what", "object"],
            "a description must be an object with only the members keys, ignore, time, format, zone, who, what and object, each at most once",
        )?;
        let keys = keys.and_then(string).filter(|keys| (1..=KEY_LENGTH_MAX).contains(&keys.len()));
        let keys = keys
            .ok_or(DescriptionError("a description needs a key or prefix of 1 to 1,024 bytes"))?;
        let has_details = format.or(zone).is_some() || role_lists.iter().any(Option::is_some);
        require(
            matches!((ignore, time, has_details), (Some("true"), None, false) | (None, Some(_), _)),
            "a description needs either a time field, or \"ignore\":true and nothing else",
        )?;
        let mut roles = [const { Vec::new() }; 3];
        for (fields, list) in roles.iter_mut().zip(role_lists) {
            const RULE: &str = "a role must be a list of at most 4 fields";
            each_element(list.unwrap_or("[]"), RULE, |field| {
                require(fields.len() < ROLE_FIELDS_MAX, RULE)?;
                parse_field(field).map(|field| fields.push(field))
            })?;
        }
        let parse_format = |json| {
            TimeFormat::parse(&string(json).ok_or(DescriptionError("a format must be a string"))?)
        };
        Ok(Description {
            keys: keys.into(),
            time: time.map(parse_field).transpose()?,
            format: format.map(parse_format).transpose()?,
            zone: zone.map(Zone::parse).transpose()?,
            roles,
        })
    }

    pub(super) fn to_json(&self) -> String {
        let field = |field: &Field| json_string(&name_of(field));
        let mut all = alloc::vec![format!(r#""keys":{}"#, json_string(&self.keys))];
        all.push(match &self.time {
            Some(time) => format!(r#""time":{}"#, field(time)),
            None => r#""ignore":true"#.into(),
        });
        all.extend(
            self.format.iter().map(|it| format!(r#""format":{}"#, json_string(it.as_str()))),
        );
        all.extend(self.zone.iter().map(|zone| format!(r#""zone":{}"#, zone.to_json())));
        for (role, fields) in Role::ALL.iter().zip(&self.roles).filter(|(_, it)| !it.is_empty()) {
            let fields = Vec::from_iter(fields.iter().map(field)).join(",");
            all.push(format!(r#""{}":[{fields}]"#, role.name()));
        }
        format!("{{{}}}", all.join(","))
    }

    /// One key, or a prefix that ends in `/`.
    pub fn keys(&self) -> &str {
        &self.keys
    }

    /// Whether the keys hold no events, so that their versions never match.
    pub fn is_ignored(&self) -> bool {
        self.time.is_none()
    }

    /// The field with the event's time, unless the keys are ignored.
    pub fn time(&self) -> Option<&Field> {
        self.time.as_ref()
    }

    /// The format that replaces the built-in ones.
    pub fn format(&self) -> Option<&TimeFormat> {
        self.format.as_ref()
    }

    /// Whether it states a zone for times that do not have their own.
    pub fn has_zone(&self) -> bool {
        self.zone.is_some()
    }

    /// The fields of a role.
    pub fn fields(&self, role: Role) -> &[Field] {
        &self.roles[role as usize]
    }

    /// Reads a scalar of the time field. The result is marked as zoneless if no offset is known for it, and then spans all
    /// offsets.
    pub fn read_time(&self, text: &str) -> Option<EventTime> {
        let time = match &self.format {
            Some(format) => format.read(text)?,
            None => EventTime::parse(text)?,
        };
        Some(if time.is_zoneless { to_utc(time, self.zone.as_ref()) } else { time })
    }

    /// The distinct scalars that a version has in a role's fields.
    pub(crate) fn scalars(&self, role: Role, version: &Version<'_>) -> Vec<String> {
        let mut known = alloc::collections::BTreeSet::new();
        let all = self.fields(role).iter().flat_map(|field| field.scalars(version, true, true));
        all.filter(|scalar| known.insert(scalar.clone())).collect()
    }

    /// The description in words, without its keys. It names the zone's offsets that apply in this period.
    pub fn in_words(&self, from_ms: Option<u64>, until_ms: Option<u64>) -> String {
        let shown = |field: &Field| format!("“{}”", line(&name_of(field)));
        let Some(time) = &self.time else {
            return "ignored, so its events are not searched".into();
        };
        let mut text = format!("time {}", shown(time));
        text.extend(self.format.iter().map(|it| format!(" as “{}”", line(it.as_str()))));
        text.extend(self.zone.iter().map(|it| format!(" in {}", it.in_words(from_ms, until_ms))));
        for (role, fields) in Role::ALL.iter().zip(&self.roles).filter(|(_, it)| !it.is_empty()) {
            text += &format!(
                ", {} {}",
                role.name(),
                Vec::from_iter(fields.iter().map(shown)).join(" or ")
            );
        }
        text
    }
}
