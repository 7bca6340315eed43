//! The description of one stream, or of all keys under a prefix.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::ops::Range;

use super::error::{
    DescriptionError, Parsed, each_element, json_string, members, pair, require, string,
};
use super::format::TimeFormat;
use super::zone::{Zone, to_utc};
use crate::filter::{EventTime, Field, Filter, Role, Rules};
use crate::leaf::KEY_LENGTH_MAX;
use crate::readable::line;

/// The maximum number of fields for a role, or for sessions.
pub const ROLE_FIELDS_MAX: usize = 8;
const RULES_2_ROLE_FIELDS_MAX: usize = 4;
/// The maximum number of time fields, and of time formats.
pub const TIMES_MAX: usize = 8;

/// Those from `other_times` on require rules 3.
const MEMBERS: [&str; 15] = [
    "keys",
    "ignore",
    "time",
    "format",
    "zone",
    "who",
    "what",
    "object",
    "other_times",
    "other_formats",
    "text",
    "who_if",
    "no_actor",
    "session",
    "opens_session",
];

/// Where the events of some keys have their time and their roles, or that these keys hold no events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Description {
    keys: String,
    /// Empty if the events are lines of text. If they are not, the keys are then ignored, and all other fields are empty.
    times: Vec<Field>,
    is_text: bool,
    formats: Vec<TimeFormat>,
    zone: Option<Zone>,
    /// In the order of [`Role::ALL`].
    roles: [Vec<Field>; 3],
    conditional_actors: Vec<(Field, Filter)>,
    no_actor: Option<Filter>,
    session_fields: Vec<Field>,
    opening_fields: Vec<Field>,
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

fn parse_format(json: &str) -> Parsed<TimeFormat> {
    TimeFormat::parse(&string(json).ok_or(DescriptionError("a format must be a string"))?)
}

fn parse_filter(json: &str) -> Parsed<Filter> {
    let filter = string(json).and_then(|text| Filter::parse(&text).ok());
    filter.ok_or(DescriptionError("who_if and no_actor need a valid filter, as a string"))
}

/// Reads `first`, if there is one, and then the elements of `others`.
fn parse_list<T>(
    first: Option<&str>,
    others: Option<&str>,
    (length_max, rule): (usize, &'static str),
    parse: fn(&str) -> Parsed<T>,
) -> Parsed<Vec<T>> {
    let mut all = Vec::from_iter(first.map(parse).transpose()?);
    each_element(others.unwrap_or("[]"), rule, |element| {
        require(all.len() < length_max, rule)?;
        parse(element).map(|one| all.push(one))
    })?;
    Ok(all)
}

/// A field's name, with quotes only if it would otherwise be read as another field.
fn name_of(field: &Field) -> String {
    match field.path() {
        Some(path) if Field::parse(path).as_ref() == Ok(field) => path.into(),
        _ => field.to_string(),
    }
}

impl Description {
    /// Reads one description, which must have its zone's whole table.
    ///
    /// # Errors
    /// The first mistake.
    pub fn parse(json: &str) -> Parsed<Description> {
        Description::parse_by(json, Rules::V3, &mut Zone::parse)
    }

    pub(super) fn parse_by(
        json: &str,
        rules: Rules,
        read_zone: &mut dyn FnMut(&str) -> Parsed<Zone>,
    ) -> Parsed<Description> {
        const UNKNOWN: &str = "a description must be an object with only the members that its rules know, each at most once";
        const TIMES: (usize, &str) =
            (TIMES_MAX, "a description is limited to 8 time fields and 8 formats");
        const FIELDS: &str =
            "a role must be a list of at most 8 fields, and with rules 2 at most 4";
        let all = members(json, MEMBERS, UNKNOWN)?;
        let [keys, ignore, time, format, zone, who, what, object, newer @ ..] = all;
        let [other_times, other_formats, text, who_if, no_actor, session, opens_session] = newer;
        require(rules >= Rules::V3 || newer.iter().all(Option::is_none), UNKNOWN)?;
        let keys = keys.and_then(string).filter(|keys| (1..=KEY_LENGTH_MAX).contains(&keys.len()));
        let keys = keys
            .ok_or(DescriptionError("a description needs a key or prefix of 1 to 1,024 bytes"))?;
        let count = all.iter().flatten().count();
        let of_text = [text, format, other_formats, zone].iter().flatten().count();
        require(
            match (ignore, text, time) {
                (Some("true"), ..) => count == 2,
                (None, Some("true"), _) => format.is_some() && count == 1 + of_text,
                (None, None, Some(_)) => format.is_some() || other_formats.is_none(),
                _ => false,
            },
            "a description needs either a time field, or \"text\":true with only formats and a zone, or \"ignore\":true and nothing else",
        )?;
        let fields_max = if rules < Rules::V3 { RULES_2_ROLE_FIELDS_MAX } else { ROLE_FIELDS_MAX };
        let fields = |list| parse_list(None, list, (fields_max, FIELDS), parse_field);
        let roles = [fields(who)?, fields(what)?, fields(object)?];
        let conditional = |json: &str| {
            let [field, filter] = pair(json, "who_if must list pairs of a field and a filter")?;
            Ok((parse_field(field)?, parse_filter(filter)?))
        };
        Ok(Description {
            keys: keys.into(),
            times: parse_list(time, other_times, TIMES, parse_field)?,
            is_text: text.is_some(),
            formats: parse_list(format, other_formats, TIMES, parse_format)?,
            zone: zone.map(read_zone).transpose()?,
            conditional_actors: parse_list(
                None,
                who_if,
                (fields_max - roles[0].len(), FIELDS),
                conditional,
            )?,
            roles,
            no_actor: no_actor.map(parse_filter).transpose()?,
            session_fields: fields(session)?,
            opening_fields: fields(opens_session)?,
        })
    }

    pub(super) fn ignoring(keys: &str) -> Description {
        Description { keys: keys.into(), ..Description::default() }
    }

    /// The JSON that [`Self::parse`] reads.
    pub fn to_json(&self) -> String {
        self.to_json_with(self.zone.as_ref().map(Zone::to_json))
    }

    pub(super) fn to_json_with(&self, zone: Option<String>) -> String {
        let field = |field: &Field| json_string(&name_of(field));
        let fields = |fields: &[Field]| Vec::from_iter(fields.iter().map(field));
        let list = |items: &[String]| (!items.is_empty()).then(|| format!("[{}]", items.join(",")));
        let others = |items: &[String]| list(items.get(1..)?);
        let times = fields(&self.times);
        let formats = Vec::from_iter(self.formats.iter().map(|it| json_string(it.as_str())));
        let conditional = (self.conditional_actors.iter())
            .map(|(actor, filter)| format!("[{},{}]", field(actor), json_string(filter.as_str())));
        let values = [
            Some(json_string(&self.keys)),
            self.is_ignored().then(|| "true".into()),
            times.first().cloned(),
            formats.first().cloned(),
            zone,
            list(&fields(&self.roles[0])),
            list(&fields(&self.roles[1])),
            list(&fields(&self.roles[2])),
            others(&times),
            others(&formats),
            self.is_text.then(|| "true".into()),
            list(&Vec::from_iter(conditional)),
            self.no_actor.as_ref().map(|filter| json_string(filter.as_str())),
            list(&fields(&self.session_fields)),
            list(&fields(&self.opening_fields)),
        ];
        let all = MEMBERS
            .iter()
            .zip(values)
            .filter_map(|(name, it)| Some(format!(r#""{name}":{}"#, it?)));
        format!("{{{}}}", Vec::from_iter(all).join(","))
    }

    /// One key, or a prefix that ends in `/`.
    pub fn keys(&self) -> &str {
        &self.keys
    }

    /// Whether the keys hold no events, so that their versions never match.
    pub fn is_ignored(&self) -> bool {
        self.times.is_empty() && !self.is_text
    }

    /// Whether the events are lines of text, which have no fields.
    pub fn is_text(&self) -> bool {
        self.is_text
    }

    /// The fields with the event's time.
    pub fn times(&self) -> &[Field] {
        &self.times
    }

    /// The formats that replace the built-in ones.
    pub fn formats(&self) -> &[TimeFormat] {
        &self.formats
    }

    /// The zone of times that do not have their own.
    pub fn zone(&self) -> Option<&Zone> {
        self.zone.as_ref()
    }

    /// The fields of a role, without the [conditional ones](Self::conditional_actors).
    pub fn fields(&self, role: Role) -> &[Field] {
        &self.roles[role as usize]
    }

    /// Fields that say who acted, unless their filter is false for the event.
    pub fn conditional_actors(&self) -> &[(Field, Filter)] {
        &self.conditional_actors
    }

    /// The filter for the events that have no actor by their nature.
    pub fn no_actor(&self) -> Option<&Filter> {
        self.no_actor.as_ref()
    }

    /// The fields that say in which session an event happened.
    pub fn session_fields(&self) -> &[Field] {
        &self.session_fields
    }

    /// The fields that name the session which an event opened.
    pub fn opening_fields(&self) -> &[Field] {
        &self.opening_fields
    }

    /// Reads a scalar of a time field. The result is marked as zoneless if no offset is known for it, and then spans all
    /// offsets.
    pub fn read_time(&self, text: &str) -> Option<EventTime> {
        if self.formats.is_empty() {
            return EventTime::parse(text).map(|time| self.in_utc(time));
        }
        let mut readings = self.formats.iter().filter_map(|it| Some(self.in_utc(it.read(text)?)));
        let first = readings.next()?;
        readings.all(|other| other == first).then_some(first)
    }

    /// The time of a line of text, and where the line has it.
    pub fn time_in_line(&self, line: &[u8]) -> Option<(EventTime, Range<usize>)> {
        let is_digit = |at: usize| line.get(at).is_some_and(u8::is_ascii_digit);
        let mut starts = (0..line.len()).filter(|at| *at == 0 || !is_digit(at - 1));
        let place = starts.find_map(|start| {
            let ends =
                self.formats.iter().filter_map(|it| Some(start + it.read_front(&line[start..])?.1));
            Some(start..ends.filter(|end| !is_digit(*end)).max()?)
        })?;
        Some((self.read_time(str::from_utf8(&line[place.clone()]).ok()?)?, place))
    }

    fn in_utc(&self, time: EventTime) -> EventTime {
        if time.is_zoneless { to_utc(time, self.zone.as_ref()) } else { time }
    }

    /// The description in words, without its keys. It names the zone's offsets that apply in this period.
    pub fn in_words(&self, from_ms: Option<u64>, until_ms: Option<u64>) -> String {
        if self.is_ignored() {
            return "ignored, so its events are not searched".into();
        }
        let quoted = |text: &str| format!("“{}”", line(text));
        let shown = |fields: &[Field]| Vec::from_iter(fields.iter().map(|it| quoted(&name_of(it))));
        let mut text = String::from(if self.is_text { "lines of text, time" } else { "time" });
        let mut add = |label: &str, items: Vec<String>| {
            if !items.is_empty() {
                text += &format!("{label} {}", items.join(" or "));
            }
        };
        add("", shown(&self.times));
        add(" as", self.formats.iter().map(|it| quoted(it.as_str())).collect());
        add(" in", self.zone.iter().map(|it| it.in_words(from_ms, until_ms)).collect());
        let conditional = (self.conditional_actors.iter()).map(|(field, filter)| {
            format!("{} if {}", quoted(&name_of(field)), quoted(filter.as_str()))
        });
        add(", who", shown(&self.roles[0]).into_iter().chain(conditional).collect());
        add(", what", shown(&self.roles[1]));
        add(", object", shown(&self.roles[2]));
        add(", session", shown(&self.session_fields));
        add(", opens session", shown(&self.opening_fields));
        let excused = self.no_actor.iter().map(|filter| match filter.is_empty() {
            true => "in any event".into(),
            false => format!("if {}", quoted(filter.as_str())),
        });
        add(", no actor required", excused.collect());
        text
    }
}
