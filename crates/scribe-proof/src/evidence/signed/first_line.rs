//! The first line of a signed result, or of the file of one value.

use alloc::boxed::Box;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use crate::description::{Descriptions, Zone};
use crate::evidence::error::Reason;
use crate::evidence::line::{
    Fields, Unreadable, VERSION_FIELD, end_line, push_text, push_word, without_mark,
};
use crate::filter::{Field, Filter, Rules};
use crate::leaf::KEY_LENGTH_MAX;
use crate::query::{Query, Question, Sessions};

pub(super) const VERSION: u64 = 2;

impl Question {
    /// Reads a first line.
    ///
    /// # Errors
    /// It is malformed, is of another kind of file, or has other rules.
    pub fn parse(line: &[u8]) -> Result<Question, Reason> {
        match FirstLine::parse(line)? {
            FirstLine::Query(asked) => Ok(*asked),
            FirstLine::Entry { .. } => Err(Unreadable::Fields.into()),
        }
    }

    /// The first line, without its end.
    pub fn to_line(&self) -> String {
        let mut line = String::from("{");
        let out = &mut line;
        push_word(out, VERSION_FIELD, VERSION);
        push_text(out, "proves", "query");
        let rules = self.query.filter.rules();
        push_word(out, "rules", rules as u64);
        push_text(out, "prefix", &self.prefix);
        push_text(out, "filter", self.query.filter.as_str());
        match &self.query.time {
            Some(time) => push_text(out, "time", &time.to_string()),
            None => push_word(out, "time", "null"),
        }
        for (name, number) in [
            ("from_ms", self.query.from_ms),
            ("until_ms", self.query.until_ms),
            ("since", self.since),
            ("appended_since_ms", self.appended_since_ms),
            ("at", Some(self.at)),
            ("as_of_ms", Some(self.as_of_ms)),
            ("limit", self.limit),
        ] {
            push_word(out, name, number.map_or_else(|| "null".into(), |number| number.to_string()));
        }
        push_word(out, "oldest_first", self.oldest_first);
        push_word(out, "undecided", self.undecided);
        if self.query.is_described() {
            push_word(out, "streams", self.query.streams.to_json_by(rules));
        }
        match self.query.is_described() {
            _ if rules < Rules::V3 => {}
            true => push_word(out, "sessions", self.query.sessions.to_json()),
            false => push_word(
                out,
                "zone",
                self.query.zone.as_ref().map_or("null".into(), Zone::to_json),
            ),
        }
        end_line(out);
        line.pop();
        line
    }

    fn of(fields: &mut Fields<'_>, rules: Rules) -> Option<Question> {
        let (filter, time) = (fields.text("filter")?, fields.nullable("time", Fields::text)?);
        let is_described = rules == Rules::V2 || rules >= Rules::V3 && fields.has("streams");
        let mut query = Query::new(Filter::parse_by(&filter, rules, is_described).ok()?);
        if is_described {
            time.filter(|time| time == "@time")?;
            query.streams =
                Descriptions::parse_by(fields.json("streams")?.as_bytes(), rules).ok()?;
        } else {
            query.time = time.as_deref().map(Field::parse).transpose().ok()?;
        }
        if rules >= Rules::V3 && is_described {
            query.sessions = Sessions::parse(fields.json("sessions")?)?;
        } else if rules >= Rules::V3
            && let Some(zone) = fields.nullable("zone", Fields::json)?
        {
            query.zone = Some(Zone::parse(zone).ok().filter(|_| query.time.is_some())?);
        }
        query.from_ms = fields.nullable("from_ms", Fields::number)?;
        query.until_ms = fields.nullable("until_ms", Fields::number)?;
        if query.until_ms.is_some_and(|until_ms| until_ms <= query.from_ms.unwrap_or(0)) {
            return None;
        }
        let prefix = fields.text("prefix").filter(|prefix| prefix.len() <= KEY_LENGTH_MAX)?;
        query.set_prefix(&prefix);
        let asked = Question {
            prefix: prefix.into(),
            query,
            since: fields.nullable("since", Fields::number)?,
            appended_since_ms: fields.nullable("appended_since_ms", Fields::number)?,
            at: fields.number("at")?,
            as_of_ms: fields.number("as_of_ms")?,
            limit: fields
                .nullable("limit", Fields::number)
                .filter(|limit| *limit != Some(0) || rules >= Rules::V3)?,
            oldest_first: fields.flag("oldest_first")?,
            undecided: fields.flag("undecided")?,
        };
        let sessions = &asked.query.sessions;
        let has_own_sessions = sessions.count_in(&asked.leaves()) == sessions.len() as u64;
        (sessions.is_empty() || has_own_sessions && asked.query.follows_sessions()).then_some(asked)
    }
}

pub(super) enum FirstLine {
    Query(Box<Question>),
    Entry { key: Vec<u8>, index: u64 },
}

impl FirstLine {
    pub(super) fn parse(line: &[u8]) -> Result<FirstLine, Reason> {
        let mut fields = Fields::of(line)?;
        let first = match (fields.number(VERSION_FIELD), fields.text("proves").as_deref()) {
            (Some(VERSION), Some("query")) => match fields.number("rules") {
                Some(number @ 1..=3) => {
                    let rules = [Rules::V1, Rules::V2, Rules::V3][number as usize - 1];
                    Question::of(&mut fields, rules).map(Box::new).map(FirstLine::Query)
                }
                Some(later @ 4..) => return Err(Reason::Rules(later)),
                _ => None,
            },
            (Some(VERSION), Some("entry")) => fields
                .bytes("key")
                .zip(fields.number("index"))
                .map(|(key, index)| FirstLine::Entry { key, index }),
            (Some(later), _) if later > VERSION => return Err(Reason::Version(later)),
            _ => return Err(Reason::Line("the first line, with the question, is missing")),
        };
        Ok(first.filter(|_| fields.is_empty()).ok_or(Unreadable::Fields)?)
    }
}

/// Whether a file with this first line is for [this module's verifier](super::Verifier), and not for
/// [that of the older files](crate::evidence::Verifier).
pub fn begins_signed_file(first_line: &[u8]) -> bool {
    Fields::of(without_mark(first_line)).is_ok_and(|mut fields| {
        fields.number(VERSION_FIELD) == Some(VERSION)
            && matches!(fields.text("proves").as_deref(), Some("query" | "entry"))
    })
}
