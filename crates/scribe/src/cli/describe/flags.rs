//! The flags that state a description, and how they override a kind's.

use scribe_client::wire::StreamDescription;
use scribe_client::zones;
use scribe_proof::description::TimeFormat;
use scribe_proof::filter::Field;
use scribe_proof::readable::line;
use scribe_ship::kinds::{Kind, Mismatch};

use super::checks::named_fields;
use crate::cli::common::searching::filter::parse_filter;
use crate::cli::output::Failure;

const VALUES_MAX: usize = 8;

#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("events").args(["kind", "time", "text"]).multiple(true)))]
#[command(group(clap::ArgGroup::new("details").multiple(true).requires("events")))]
pub(super) struct DescriptionArgs {
    /// Use the description of this kind of log; see the list below. Each other flag replaces that part of it
    #[arg(long, value_name = "KIND", value_parser = Kind::named)]
    pub(super) kind: Option<&'static Kind>,
    /// Field that holds the event's time; can be repeated
    #[arg(long, value_name = "FIELD", value_parser = parse_field)]
    time: Vec<String>,
    /// The events are lines of text. A line's time is at the first place where --format fits, and `scribe query --who`
    /// finds a name as a whole word anywhere in it
    #[arg(long)]
    text: bool,
    /// Format of the time, such as '%d.%m.%Y %H:%M'; can be repeated
    #[arg(long, value_name = "FORMAT", group = "details")]
    format: Vec<String>,
    /// Zone of times that do not have their own: a name such as Europe/Berlin, UTC, or an offset such as +05:30
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true, group = "details")]
    zone: Option<String>,
    /// Field that says who acted; can be repeated
    #[arg(long, value_name = "FIELD", value_parser = parse_field, group = "details")]
    who: Vec<String>,
    /// Field that says who acted only in the events that match FILTER; can be repeated
    #[arg(long, num_args = 2, value_names = ["FIELD", "FILTER"], allow_hyphen_values = true, group = "details")]
    who_if: Vec<String>,
    /// The events that match FILTER, or all events, need no actor, so they do not make a result inconclusive
    #[arg(long, value_name = "FILTER", num_args = 0..=1, default_missing_value = "", group = "details")]
    no_actor: Option<String>,
    /// Field that says what was done; can be repeated
    #[arg(long, value_name = "FIELD", value_parser = parse_field, group = "details")]
    what: Vec<String>,
    /// Field that says to which object; can be repeated
    #[arg(long, value_name = "FIELD", value_parser = parse_field, group = "details")]
    object: Vec<String>,
    /// Field that names the session in which the event happened; can be repeated
    #[arg(long, value_name = "FIELD", value_parser = parse_field, group = "details")]
    session: Vec<String>,
    /// Field that names a session which the event's actor opened; can be repeated
    #[arg(long, value_name = "FIELD", value_parser = parse_field, group = "details")]
    opens_session: Vec<String>,
}

fn parse_field(text: &str) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
    match Field::parse(text)? {
        Field::Path(_) | Field::Metadata(_) => Ok(text.to_owned()),
        _ => Err("a field is a JSON path such as actor.email, or @meta.NAME".into()),
    }
}

impl From<Mismatch> for Failure {
    fn from(mismatch: Mismatch) -> Failure {
        Failure::user(&mismatch).hint(mismatch.hint())
    }
}

impl DescriptionArgs {
    /// The log's description, followed by any others that its kind needs. Empty if the flags state none.
    pub(super) fn descriptions(&self, keys: &str) -> Result<Vec<StreamDescription>, Failure> {
        let mut all = match self.kind {
            Some(kind) => kind.descriptions(keys),
            None if self.time.is_empty() && !self.text => return Ok(Vec::new()),
            None => {
                let mut own = StreamDescription::default();
                keys.clone_into(&mut own.keys);
                vec![own]
            }
        };
        self.apply_to(&mut all[0])?;
        expect_valid(&all[0])?;
        Ok(all)
    }

    /// The fields that a kind names, which an ordinary log of that kind may lack.
    pub(super) fn fields_of_kind(&self, keys: &str) -> Vec<Field> {
        let all = self.kind.map(|kind| kind.descriptions(keys)).unwrap_or_default();
        all.iter().flat_map(named_fields).map(|named| named.field).collect()
    }

    fn apply_to(&self, own: &mut StreamDescription) -> Result<(), Failure> {
        own.text |= self.text;
        for (typed, first, others) in [
            (&self.time, &mut own.time, &mut own.other_times),
            (&self.format, &mut own.format, &mut own.other_formats),
        ] {
            if let [head, rest @ ..] = &typed[..] {
                (*first, *others) = (Some(head.clone()), rest.to_vec());
            }
        }
        for (typed, fields) in [
            (&self.who, &mut own.who),
            (&self.what, &mut own.what),
            (&self.object, &mut own.object),
            (&self.session, &mut own.session),
            (&self.opens_session, &mut own.opens_session),
        ] {
            if !typed.is_empty() {
                fields.clone_from(typed);
            }
        }
        if !self.who_if.is_empty() {
            own.who_if.clear();
        }
        for [field, filter] in self.who_if.as_chunks().0 {
            let field = parse_field(field).map_err(|error| {
                Failure::user(format!("invalid field “{}” for --who-if: {error}", line(field)))
            })?;
            own.who_if.push((field, parse_filter(filter)?.to_string()));
        }
        if let Some(filter) = &self.no_actor {
            own.no_actor = Some(parse_filter(filter)?.to_string());
        }
        if let Some(name) = &self.zone {
            let zone =
                zones::expand(name).map_err(|error| Failure::user(&error).hint(error.hint))?;
            own.zone = Some((&zone).into());
        }
        Ok(())
    }
}

/// The list's own validation would reject these too, but without naming the flag.
fn expect_valid(own: &StreamDescription) -> Result<(), Failure> {
    let formats = Vec::from_iter(own.format.iter().chain(&own.other_formats));
    let fields = [
        ("--time", own.time.iter().len() + own.other_times.len()),
        ("--who and --who-if", own.who.len() + own.who_if.len()),
        ("--what", own.what.len()),
        ("--object", own.object.len()),
        ("--session", own.session.len()),
        ("--opens-session", own.opens_session.len()),
    ];
    let no_actor = ("--no-actor", own.no_actor.iter().len());
    if own.text
        && let Some((flag, _)) = fields.iter().chain([&no_actor]).find(|it| it.1 > 0)
    {
        return Err(Failure::user(format!("a text log has no fields, so {flag} cannot be used"))
            .hint("a text log accepts only --format and --zone; for JSON events, omit --text and any kind of text log"));
    }
    for (flag, count) in fields.into_iter().chain([("--format", formats.len())]) {
        if count > VALUES_MAX {
            return Err(Failure::user(format!(
                "too many values for {flag}: found {count}, limit {VALUES_MAX}"
            ))
            .hint(
                "if the stream mixes several kinds of event, append each kind to a separate stream",
            ));
        }
    }
    if own.text && formats.is_empty() {
        return Err(Failure::user("--text requires the --format of the lines' time")
            .hint("without flags, `scribe describe STREAM` suggests one"));
    }
    for format in formats {
        let Err(error) = TimeFormat::parse(format) else { continue };
        let hint = match own.text && !format.contains("%Y") {
            true => Mismatch::Yearless { start: format.clone() }.hint(),
            false => "for 3/4/2026 4:05 PM, write '%m/%d/%Y %I:%M %p'; %S also reads a fraction. `scribe describe --help` lists the directives".to_owned(),
        };
        return Err(
            Failure::user(format!("invalid --format “{}”: {error}", line(format))).hint(hint)
        );
    }
    Ok(())
}
