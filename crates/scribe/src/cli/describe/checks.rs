//! Checks a new description against the newest events of its stream.

use scribe_client::Client;
use scribe_proof::description::{Description, Descriptions};
use scribe_proof::filter::{EventTime, Field, Role};
use scribe_proof::query::{counted, grouped};
use scribe_proof::readable::line;

use super::fields::path_reader;
use super::formats::{CommonFormats, as_flags, count_read, with_day_and_month_swapped};
use super::sample::{Sample, name_of, no_events, shown, slash_hint};
use crate::cli::output::{Failure, shell_word};

const SIMILAR_FIELDS_MAX: usize = 3;

/// Rejects the description of `keys` in `list` if it does not fit the events. Otherwise returns what to tell the user.
pub(super) async fn check(
    client: &Client,
    keys: &str,
    list: &Descriptions,
) -> Result<Vec<String>, Failure> {
    let Some((description, time)) = list.of(keys.as_bytes()).and_then(|it| Some((it, it.time()?)))
    else {
        return Ok(Vec::new());
    };
    let sample =
        Sample::read(client, keys, |key| list.of(key).is_some_and(|it| it.keys() == keys)).await?;
    if sample.is_empty() {
        return Ok(vec![format!(
            "warning: {}, so the description was not checked\nhint: {}",
            no_events(keys),
            slash_hint(keys)
        )]);
    }
    let mut query = path_reader();
    query.streams = list.clone();
    let texts_of = |field: &Field| sample.map(|event| query.texts(field, event));
    let roles = Role::ALL
        .iter()
        .flat_map(|role| description.fields(*role).iter().map(|field| (role.name(), field)));
    let mut notes = Vec::new();
    for (flag, field) in std::iter::once(("time", time)).chain(roles) {
        let texts = texts_of(field);
        let count = texts.iter().filter(|texts| !texts.is_empty()).count() as u64;
        let Some(example) = texts.iter().flatten().next() else {
            return Err(unknown_field(flag, field, &sample));
        };
        notes.push(format!(
            "--{flag} {} is in {} of the newest {}, such as “{}”.",
            shell_word(line(&name_of(field))),
            grouped(count),
            counted(sample.len(), "event"),
            shown(example)
        ));
    }
    notes.extend(check_times(description, &texts_of(time))?);
    let lacking =
        texts_of(&Field::Role(Role::Who)).iter().filter(|names| names.is_empty()).count() as u64;
    if lacking > 0 && !description.fields(Role::Who).is_empty() {
        notes.push(format!(
            "warning: no actor was found in {} of these events, so a --who query that covers them is inconclusive\n\
             hint: `scribe query {} --described --filter=-@who:* --output json` shows them; if they name the actor in another field, repeat --who",
            grouped(lacking),
            shell_word(keys)
        ));
    } else if lacking > 0 {
        notes.push(
            "warning: without --who, every --who query that covers these events is inconclusive"
                .to_owned(),
        );
    }
    Ok(notes)
}

fn unknown_field(flag: &str, field: &Field, sample: &Sample) -> Failure {
    let wanted = name_of(field);
    let failure = Failure::user(format!(
        "--{flag}: none of the newest {} has a scalar value for “{}”",
        counted(sample.len(), "event"),
        line(&wanted)
    ));
    let distance = |name: &str| {
        let (name, wanted) = (name.to_lowercase(), wanted.to_lowercase());
        let is_part =
            name.starts_with(&format!("{wanted}.")) || name.ends_with(&format!(".{wanted}"));
        if is_part { 0 } else { strsim::levenshtein(&name, &wanted) }
    };
    let mut fields = sample.fields();
    fields.sort_by_cached_key(|it| distance(&name_of(&it.field)));
    let similar = fields
        .iter()
        .take(SIMILAR_FIELDS_MAX)
        .map(|it| format!("{} (“{}”)", line(&name_of(&it.field)), shown(&it.example)));
    match Vec::from_iter(similar).join(", ") {
        similar if similar.is_empty() => failure
            .hint("the events are not JSON; `scribe append --csv` converts the rows of a table"),
        similar => {
            failure.hint(format!("field names are case-sensitive; the closest are {similar}"))
        }
    }
}

/// `by_event` has each event's scalars in the time field.
fn check_times(
    description: &Description,
    by_event: &[Vec<String>],
) -> Result<Vec<String>, Failure> {
    let texts = by_event.concat();
    let unreadable = texts
        .iter()
        .filter(|text| description.read_time(text).is_none())
        .max_by_key(|text| !text.is_empty());
    let times =
        Vec::from_iter(texts.iter().filter_map(|text| Some((text, description.read_time(text)?))));
    let Some((example, time)) = times.first() else {
        return Err(unreadable_time(description, unreadable.map_or("", String::as_str), &texts));
    };
    // With day and month confused, the first twelve days of each month would get wrong times without any error.
    if let Some(swapped) = description.format().and_then(with_day_and_month_swapped)
        && count_read(&swapped, &texts) > times.len()
    {
        let is_proof =
            |text: &&String| description.read_time(text).is_none() && swapped.read(text).is_some();
        let proof = texts.iter().find(is_proof).map_or("", String::as_str);
        return Err(Failure::user(format!(
            "the time “{}” has its day and month in the other order than --format",
            shown(proof)
        ))
        .hint(format!("use {}", as_flags(&[&swapped]))));
    }
    let mut notes = vec![format!("“{}” is read as {}.", shown(example), in_words(*time))];
    if let Some((text, _)) = times.iter().find(|(_, time)| time.is_zoneless) {
        if !description.has_zone() {
            return Err(Failure::user(format!("the time “{}” has no zone", shown(text))).hint(
                "say where the log was written, such as --zone UTC or --zone America/New_York",
            ));
        }
        notes.push(format!("warning: the zone's offsets cover 2000 to 2059, so “{}” is known only to within 26 hours", shown(text)));
    }
    let is_timed = |texts: &&Vec<String>| {
        !texts.is_empty() && texts.iter().all(|text| description.read_time(text).is_some())
    };
    let untimed = (by_event.len() - by_event.iter().filter(is_timed).count()) as u64;
    if untimed > 0 {
        let example =
            unreadable.map(|text| format!(", such as “{}”", shown(text))).unwrap_or_default();
        notes.push(format!(
            "warning: the time is missing or unreadable in {} of these events{example}. If one of them matches a query with a time range, the result is inconclusive",
            grouped(untimed)
        ));
    }
    Ok(notes)
}

fn unreadable_time(description: &Description, example: &str, texts: &[String]) -> Failure {
    let expected = match description.format() {
        Some(format) => format!("does not match --format “{}”", line(format.as_str())),
        None => "is not RFC 3339, a date such as 2026-03-01, or a Unix time".to_owned(),
    };
    let formats = CommonFormats::new();
    Failure::user(format!("the time “{}” {expected}", shown(example))).hint(match &formats.best(example, texts)[..] {
        _ if EventTime::parse(example).is_some() => "omit --format: this time needs none".to_owned(),
        [] => "if this is the right field, state its --format; `scribe describe --help` lists the directives".to_owned(),
        best => format!("use {}", as_flags(best)),
    })
}

/// With the month's name, so that the user sees whether day and month were confused.
fn in_words(time: EventTime) -> String {
    let shown = |ms: u64| {
        let pattern =
            if ms.is_multiple_of(60_000) { "%-d %B %Y, %H:%M" } else { "%-d %B %Y, %H:%M:%S" };
        jiff::Timestamp::from_millisecond(ms as i64)
            .map(|time| time.strftime(pattern).to_string())
            .unwrap_or_default()
    };
    match time.last_ms - time.first_ms {
        ..60_000 => format!("{} UTC", shown(time.first_ms)),
        _ => {
            format!("some time from {} until {} UTC", shown(time.first_ms), shown(time.last_ms + 1))
        }
    }
}
