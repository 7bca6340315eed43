//! Checks a new description against the newest events of its stream.

use scribe_client::wire::StreamDescription;
use scribe_client::{Client, QueryRequest};
use scribe_proof::description::{Description, Descriptions};
use scribe_proof::filter::{EventTime, Field, Role};
use scribe_proof::query::{Evaluator, counted, grouped};
use scribe_proof::readable::line;

use super::fields::path_reader;
use super::formats::{CommonFormats, as_flags, count_read, with_day_and_month_swapped};
use super::sample::{Sample, name_of, no_events, shown, slash_hint};
use crate::cli::common::searching::described::descriptions_for;
use crate::cli::common::searching::filter::ScanBar;
use crate::cli::output::{Failure, shell_word};

const SIMILAR_FIELDS_MAX: usize = 3;

/// Gives each field that no event has the spelling of the one field that differs from it only in case.
pub(super) async fn respell(
    client: &Client,
    new: &mut StreamDescription,
    sample: &Sample,
) -> Result<(), Failure> {
    let names = Vec::from_iter(sample.fields().iter().map(|it| name_of(&it.field)));
    let roles = new.who.iter_mut().chain(&mut new.what).chain(&mut new.object);
    for typed in new.time.iter_mut().chain(roles) {
        let Ok(field) = Field::parse(typed) else { continue };
        let wanted = name_of(&field);
        let similar = names.iter().filter(|name| name.to_lowercase() == wanted.to_lowercase());
        // The typed name may be the one that older events have.
        if let [only] = Vec::from_iter(similar)[..]
            && *only != wanted
            && !occurs_anywhere(client, &new.keys, &field).await?
        {
            typed.clone_from(only);
        }
    }
    Ok(())
}

/// Rejects the description of `keys` in `list` if it does not fit the events. Otherwise returns what to tell the user.
pub(super) async fn check(
    client: &Client,
    keys: &str,
    list: &Descriptions,
    sample: &Sample,
) -> Result<Vec<String>, Failure> {
    let Some((description, time)) =
        list.of(keys.as_bytes()).and_then(|it| Some((it, it.times().first()?)))
    else {
        return Ok(Vec::new());
    };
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
        let is_filled =
            |texts: &&Vec<String>| texts.iter().any(|text| !text.trim_ascii().is_empty());
        let count = texts.iter().filter(is_filled).count() as u64;
        let Some(example) = texts.iter().flatten().min_by_key(|text| text.is_empty()) else {
            // A role's former field, or a rare one, may occur only in older events.
            let has_other = Field::parse_described(&format!("@{flag}"))
                .is_ok_and(|role| texts_of(&role).iter().any(|it| !it.is_empty()));
            if !has_other || !occurs_anywhere(client, keys, field).await? {
                return Err(unknown_field(flag, field, sample));
            }
            notes.push(format!(
                "--{flag} {} is only in older events.",
                shell_word(line(&name_of(field)))
            ));
            continue;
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
    notes.extend(check_actors(description, list, sample)?);
    Ok(notes)
}

/// Searches the whole stream. Only a described query enters strings, but it needs a stored list.
async fn occurs_anywhere(client: &Client, keys: &str, field: &Field) -> Result<bool, Failure> {
    let request = match descriptions_for(client, keys).await {
        Ok(all) if !all.is_empty() => {
            QueryRequest::described(keys, &format!("{}:*", path_reader().name_of(field)))?
        }
        _ => QueryRequest::new(keys, &format!("{field}:*"))?,
    };
    let (mut pages, mut bar) = (client.query(&request), ScanBar::new());
    while pages.report().tally.results == 0 && pages.next(1).await?.is_some() {
        bar.show(pages.progress());
    }
    Ok(pages.report().tally.results > 0)
}

/// Warns of the sampled events that would make a `--who` query inconclusive.
fn check_actors(
    description: &Description,
    list: &Descriptions,
    sample: &Sample,
) -> Result<Vec<String>, Failure> {
    if description.fields(Role::Who).is_empty() {
        return Ok(vec![
            "warning: without --who, every --who query that covers these events is inconclusive"
                .to_owned(),
        ]);
    }
    let mut query = QueryRequest::described("", "-@who:*")?.query;
    query.streams = list.clone();
    let mut evaluator = Evaluator::new(&query);
    sample.map(|event| evaluator.evaluate(event));
    let command =
        format!("scribe query {} --described --filter=-@who:*", shell_word(description.keys()));
    let causes = [
        (
            evaluator.tally().results,
            "no actor was found",
            format!(
                "`{command} --output json` shows them; if they name the actor in another field, repeat --who"
            ),
        ),
        (
            evaluator.tally().unreadable,
            "the actor cannot be read",
            format!("`{command} --undecided` shows them"),
        ),
    ];
    let warning = |(count, cause, hint): (u64, &str, String)| {
        (count > 0).then(|| format!("warning: {cause} in {} of these events, so a --who query that covers them is inconclusive\nhint: {hint}", grouped(count)))
    };
    Ok(causes.into_iter().filter_map(warning).collect())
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
        similar => failure.hint(format!("the closest are {similar}")),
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
    if let Some(swapped) = description.formats().first().and_then(with_day_and_month_swapped)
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
        if description.zone().is_none() {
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
    let expected = match description.formats().first() {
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
