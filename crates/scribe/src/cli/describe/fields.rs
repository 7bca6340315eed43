//! Lists the fields of a stream that has no description.

use scribe_proof::description::TimeFormat;
use scribe_proof::filter::{EventTime, Filter};
use scribe_proof::query::{Query, counted, grouped};

use super::formats::{CommonFormats, as_flags};
use super::sample::{Sample, SampledField, name_of, shown};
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

impl TimeFlags<'_> {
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
    let needs_zone = best.first()?.read(&field.example)?.is_zoneless;
    Some(TimeFlags { formats: best, needs_zone })
}

pub(super) fn show(keys: &str, sample: &Sample, output: Output) -> Result<(), Failure> {
    let (mut fields, formats) = (sample.fields(), CommonFormats::new());
    let (name, events) = (show_key(keys.as_bytes()), counted(sample.len(), "event"));
    if fields.is_empty() {
        return Err(Failure::user(format!("the newest {events} of {name} have no JSON fields"))
            .hint("a description needs JSON events; `scribe append --csv` converts the rows of a table"));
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
    // Where two formats fit, only the user knows which is meant.
    let flags = match flags.formats.len() > 1 {
        true => format!(" --format FORMAT{}", flags.zone()),
        false => flags.in_words(),
    };
    say(format_args!(
        "hint: scribe describe {} --time {time}{flags} --who FIELD --what FIELD --object FIELD",
        shell_word(name)
    ));
    Ok(())
}
