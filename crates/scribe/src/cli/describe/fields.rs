//! Lists the fields of a stream that has no description.

use scribe_proof::description::TimeFormat;
use scribe_proof::filter::{EventTime, Field, Filter};
use scribe_proof::query::{Query, counted, grouped};
use scribe_ship::kinds::KINDS;

use super::formats::{CommonFormats, as_flags};
use super::sample::{Sample, SampledField, name_of, shown};
use super::times::expect_year;
use crate::cli::output::{Failure, Output, say, shell_word, show_key};

const FIELDS_SHOWN_MAX: usize = 100;
/// A longer name does not widen the column of the others.
const NAME_WIDTH_MAX: usize = 40;

/// A described query without descriptions, which reads paths as every described query does.
pub(super) fn path_reader() -> Query {
    Query::new(Filter::parse_described("").unwrap_or_default())
}

/// The flags that a field needs besides `--time`.
#[derive(Default)]
struct TimeFlags<'a> {
    /// The formats that fit equally well; empty if the time needs none.
    formats: Vec<&'a TimeFormat>,
    needs_zone: bool,
}

impl<'a> TimeFlags<'a> {
    /// `None` unless the formats read the example.
    fn of(formats: Vec<&'a TimeFormat>, example: &str) -> Option<TimeFlags<'a>> {
        let needs_zone = formats.first()?.read(example)?.is_zoneless;
        Some(TimeFlags { formats, needs_zone })
    }

    /// Where two formats fit, only the user knows which is meant.
    fn for_command(&self) -> String {
        match self.formats.len() > 1 {
            true => format!(" --format FORMAT{}", self.zone()),
            false => self.in_words(),
        }
    }

    fn zone(&self) -> &'static str {
        if self.needs_zone { " --zone ZONE" } else { "" }
    }

    /// Each flag after a space, with all formats as alternatives.
    fn in_words(&self) -> String {
        match self.formats.is_empty() {
            true => self.zone().to_owned(),
            false => format!(" {}{}", as_flags(&self.formats), self.zone()),
        }
    }
}

/// `None` if the field's example is not a time.
fn time_flags<'a>(
    field: &SampledField,
    sample: &Sample,
    formats: &'a CommonFormats,
) -> Option<TimeFlags<'a>> {
    if let Some(time) = EventTime::parse(&field.example) {
        return Some(TimeFlags { formats: Vec::new(), needs_zone: time.is_zoneless });
    }
    formats.best(&field.example, &[]).first()?;
    let reader = path_reader();
    let best = formats
        .best(&field.example, &sample.map(|event| reader.texts(&field.field, event)).concat());
    TimeFlags::of(best, &field.example)
}

pub(super) fn show(keys: &str, sample: &Sample, output: Output) -> Result<(), Failure> {
    let (mut fields, formats) = (sample.fields(), CommonFormats::new());
    let (name, events) = (show_key(keys.as_bytes()), counted(sample.len(), "event"));
    let command = format!("scribe describe {}", shell_word(&name));
    let values = sample.values();
    // Only a connector's kind fits any event.
    let mut kinds = KINDS.iter().filter(|kind| !kind.is_connector());
    let kind = kinds.find(|kind| kind.expect_events(values.first().map(Vec::as_slice)).is_ok());
    let of_kind = kind.map(|kind| format!("hint: {command} --kind {}", kind.name));
    if fields.iter().all(|it| matches!(it.field, Field::Metadata(_))) {
        let newest = values.first().map_or(&[][..], Vec::as_slice);
        let found = formats.best_in_lines(&values);
        if found.as_ref().is_none_or(|(time, _)| !newest.starts_with(time.as_bytes())) {
            expect_year(newest)?;
        }
        output.print(shown(&String::from_utf8_lossy(newest)), &())?;
        say(format_args!(
            "{name} has no description. Its newest {events} are text, like this one."
        ));
        let flags = found.and_then(|(time, best)| TimeFlags::of(best, &time));
        let flags = flags.map_or(" --format FORMAT".to_owned(), |flags| flags.for_command());
        say(of_kind.unwrap_or_else(|| {
            format!("hint: {command} --text{flags}\nhint: if they are the rows of a table, send it again with `scribe append --csv`")
        }));
        return Ok(());
    }
    // The sort is stable, so equally common fields keep the order of the events.
    fields.sort_by_key(|field| std::cmp::Reverse(field.events));
    let omitted = fields.split_off(fields.len().min(FIELDS_SHOWN_MAX));
    let names =
        Vec::from_iter(fields.iter().map(|it| scribe_proof::readable::line(&name_of(&it.field))));
    let width = names
        .iter()
        .map(|name| name.chars().count())
        .filter(|width| *width <= NAME_WIDTH_MAX)
        .max()
        .unwrap_or(0);
    let mut first_time = None;
    for (field, name) in fields.iter().zip(&names) {
        let flags = time_flags(field, sample, &formats);
        let mut remarks =
            Vec::from_iter(flags.iter().map(TimeFlags::in_words).map(
                |flags| match flags.is_empty() {
                    true => "time".to_owned(),
                    false => format!("time, needs{flags}"),
                },
            ));
        remarks.extend(
            (field.events < sample.len()).then(|| format!("in {}", counted(field.events, "event"))),
        );
        let remarks =
            if remarks.is_empty() { String::new() } else { format!("  ({})", remarks.join("; ")) };
        output.print(format_args!("{name:width$}  {}{remarks}", shown(&field.example)), &())?;
        first_time = first_time.or(flags.map(|flags| (shell_word(name), flags)));
    }
    say(format_args!("{name} has no description. These are the fields of its newest {events}."));
    if !omitted.is_empty() {
        say(format_args!("{} rarer fields are not shown.", grouped(omitted.len() as u64)));
    }
    if sample.keys().len() > 1 {
        say(format_args!(
            "If these keys hold different logs, describe each separately: {}",
            sample.keys_in_words()
        ));
    }
    let (time, flags) = first_time.unwrap_or(("FIELD".to_owned(), TimeFlags::default()));
    let flags = flags.for_command();
    say(of_kind.unwrap_or_else(|| {
        format!("hint: {command} --time {time}{flags} --who FIELD --what FIELD --object FIELD")
    }));
    Ok(())
}
