//! `scribe describe`: shows a stream's fields, or records which of them hold its time and its roles.

mod checks;
mod fields;
mod formats;
mod sample;
mod stored;

use std::ffi::OsString;

use scribe_client::Client;
use scribe_client::description_list::StoredList;
use scribe_client::wire::{StreamDescription, StreamZone};
use scribe_proof::description::{Description, TimeFormat};
use scribe_proof::filter::Field;
use scribe_proof::readable;

use self::sample::Sample;
use super::args::{OperatorArgs, read_key};
use super::common::searching::described::descriptions_for;
use super::output::{Failure, Output, say, shell_word, show_key};

const ROLE_FIELDS_MAX: usize = 4;

/// Record where a log has its time and its actor, so that one query can search all logs
///
/// Without flags, the command prints the stream's description. If there is none, it lists the fields of the newest 1,000
/// events, and stores nothing. With --output json, it prints the descriptions that a query of STREAM uses, which is the file
/// for `scribe verify --descriptions`.
///
/// With --time, it checks the fields against those events and stores the description, replacing the stream's previous one.
/// A description applies to existing events too, and changes none of them. `scribe query --who` and `--described` use it.
///
/// A field is a JSON path such as actor.email, or @meta.NAME. A path continues into JSON inside a string. If a role can be in
/// several fields, repeat its flag up to four times.
///
/// Only operators can change descriptions.
#[derive(Debug, clap::Args)]
#[command(after_help = "Time formats:
  Without --format, a time is RFC 3339, a date such as 2026-03-01, or a Unix time.
  %Y year   %m month   %b month as Jan   %d day   %z offset, such as +01:00 or Z
  %H hour   %I hour from 1 to 12, with %p for AM or PM   %M minute   %S second and fraction

Example: see the fields of a log, describe it, and ask what a person did
  $ scribe describe audit/okta
  $ scribe describe audit/okta --time published --who actor.alternateId --what eventType
  $ scribe query audit/ --who ann@example.com --from 2026-03-01 --until 2026-04-01

Example: a spreadsheet with local times such as 3/4/2026 4:05 PM
  $ scribe describe audit/bank --time Posted --format '%m/%d/%Y %I:%M %p' \\
      --zone America/New_York --who User --what Type

Example: keys that hold no events
  $ scribe describe sources/ --ignore")]
#[command(group(clap::ArgGroup::new("change").args(["time", "ignore", "remove"])))]
#[command(group(clap::ArgGroup::new("details").multiple(true).requires("time").conflicts_with_all(["ignore", "remove"])))]
pub(crate) struct Arguments {
    /// A stream or other key, or a prefix ending in / for all keys under it
    #[arg(value_name = "STREAM")]
    stream: OsString,
    /// Field that holds the event's time
    #[arg(long, value_name = "FIELD", value_parser = parse_field)]
    time: Option<String>,
    /// Format of that time, such as '%d.%m.%Y %H:%M'
    #[arg(long, value_name = "FORMAT", group = "details")]
    format: Option<String>,
    /// Zone of times that do not have their own: a name such as Europe/Berlin, UTC, or an offset such as +05:30
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true, group = "details")]
    zone: Option<String>,
    /// Field that says who acted; can be repeated
    #[arg(long, value_name = "FIELD", value_parser = parse_field, group = "details")]
    who: Vec<String>,
    /// Field that says what was done; can be repeated
    #[arg(long, value_name = "FIELD", value_parser = parse_field, group = "details")]
    what: Vec<String>,
    /// Field that says to which object; can be repeated
    #[arg(long, value_name = "FIELD", value_parser = parse_field, group = "details")]
    object: Vec<String>,
    /// Record that these keys hold no events, so that described queries skip them. Every verdict lists such keys
    #[arg(long)]
    ignore: bool,
    /// Remove the description
    #[arg(long)]
    remove: bool,
    #[command(flatten)]
    node: OperatorArgs,
}

fn parse_field(text: &str) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
    match Field::parse(text)? {
        Field::Path(_) | Field::Metadata(_) => Ok(text.to_owned()),
        _ => Err("a field is a JSON path such as actor.email, or @meta.NAME".into()),
    }
}

impl Arguments {
    /// The description that the flags state, if any. It is checked against the events later.
    fn description(&self, keys: &str) -> Result<Option<StreamDescription>, Failure> {
        if self.time.is_none() && !self.ignore {
            return Ok(None);
        }
        if keys.is_empty() {
            return Err(Failure::user("the stream's name is empty")
                .hint("name a key, or a prefix ending in /"));
        }
        for (flag, fields) in [("who", &self.who), ("what", &self.what), ("object", &self.object)] {
            if fields.len() > ROLE_FIELDS_MAX {
                return Err(Failure::user(format!("too many fields for --{flag}: found {}, limit {ROLE_FIELDS_MAX}", fields.len()))
                    .hint("if the stream mixes several kinds of event, append each kind to a separate stream"));
            }
        }
        if let Some((format, Err(error))) =
            self.format.as_deref().map(|it| (it, TimeFormat::parse(it)))
        {
            return Err(Failure::user(format!("invalid --format “{}”: {error}", readable::line(format)))
                .hint("for 3/4/2026 4:05 PM, write '%m/%d/%Y %I:%M %p'; %S also reads a fraction. `scribe describe --help` lists the directives"));
        }
        let zone: Option<StreamZone> = self
            .zone
            .as_deref()
            .map(scribe_client::zones::expand)
            .transpose()
            .map_err(|error| Failure::user(&error).hint(error.hint))?
            .as_ref()
            .map(Into::into);
        let mut it = StreamDescription::default();
        (it.keys, it.ignore) = (keys.to_owned(), self.ignore);
        (it.time, it.format, it.zone) = (self.time.clone(), self.format.clone(), zone);
        (it.who, it.what, it.object) = (self.who.clone(), self.what.clone(), self.object.clone());
        Ok(Some(it))
    }
}

/// # Errors
/// The caller is not an operator, or a field, format or zone does not fit the events (exit 1).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let keys = String::from_utf8(read_key(&arguments.stream)?)
        .map_err(|_| Failure::user("the stream's name is not valid UTF-8"))?;
    let mut new = arguments.description(&keys)?;
    let (client, output) = (arguments.node.connect()?, arguments.node.client.output());
    if new.is_none() && !arguments.remove {
        return show(&client, &keys, output).await;
    }
    stored::expect_operator(&client).await?;
    let stored = StoredList::read(&client, stored::warn_of).await?;
    let mut notes = Vec::new();
    if let Some(new) = new.as_mut().filter(|it| !it.ignore) {
        let list = stored.with(&keys, Some(new))?;
        let is_described = |key: &[u8]| list.of(key).is_some_and(|it| it.keys() == keys);
        let sample = Sample::read(&client, &keys, is_described).await?;
        checks::respell(&client, new, &sample).await?;
        notes = checks::check(&client, &keys, &stored.with(&keys, Some(new))?, &sample).await?;
        stored::note_archive_reads(&client).await;
    }
    let (former, list) = stored.replace(&client, &keys, new.as_ref(), stored::warn_of).await?;
    let own = list.iter().find(|it| it.keys() == keys);
    if output.is_json() {
        output.print("", &StreamDescription::list_of(&list.for_prefix(&keys)))?;
    } else if let Some(own) = own {
        output.print(line_of(own), &())?;
    }
    notes.into_iter().for_each(say);
    match (former, own) {
        (Some(former), None) => say(format_args!("Removed {}", line_of(&former))),
        (Some(former), Some(own)) if former != *own => {
            say(format_args!("It replaces {}", line_of(&former)))
        }
        _ => {}
    }
    stored::warn_of_retention(&client).await;
    if own.is_some_and(|it| !it.is_ignored()) {
        let logs = keys
            .trim_end_matches('/')
            .rsplit_once('/')
            .map_or(keys.clone(), |(parent, _)| format!("{parent}/"));
        let flag = if arguments.who.is_empty() { "--described" } else { "--who NAME" };
        say(format_args!("Stored. Try: scribe query {} {flag}", shell_word(logs)));
    }
    Ok(())
}

fn line_of(description: &Description) -> String {
    format!("{}: {}", show_key(description.keys().as_bytes()), description.in_words(None, None))
}

/// Prints the descriptions that a query of `keys` uses, or else the fields of its events.
async fn show(client: &Client, keys: &str, output: Output) -> Result<(), Failure> {
    let all = descriptions_for(client, keys).await?;
    if output.is_json() {
        return output.print("", &StreamDescription::list_of(&all));
    }
    all.iter().try_for_each(|it| output.print(line_of(it), &()))?;
    if all.of(keys.as_bytes()).is_some() {
        return Ok(());
    }
    let sample = Sample::read(client, keys, |key| all.of(key).is_none()).await?;
    match (all.is_empty(), sample.is_empty()) {
        (true, true) => Err(Failure::user(sample::no_events(keys)).hint(sample::slash_hint(keys))),
        (true, false) => fields::show(keys, &sample, output),
        (false, true) => Ok(()),
        (false, false) => {
            say(format_args!(
                "Without a description, among the newest events: {}",
                sample.keys_in_words()
            ));
            Ok(())
        }
    }
}
