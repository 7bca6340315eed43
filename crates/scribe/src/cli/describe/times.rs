//! Checks that a new description reads the times of the newest events.

use scribe_proof::description::Description;
use scribe_proof::filter::EventTime;
use scribe_proof::query::{counted, grouped};
use scribe_proof::readable::line;
use scribe_ship::kinds::{Kind, Mismatch};

use super::formats::{
    CommonFormats, as_flags, count_read, text_log, time_in, with_day_and_month_swapped,
};
use super::sample::{Sample, shown};
use crate::cli::output::Failure;

/// Rejects a line that begins with syslog's traditional time. A date in its message would pass for its time.
pub(super) fn expect_year(line: &[u8]) -> Result<(), Failure> {
    match Kind::named("syslog").map(|syslog| syslog.expect_events([line])) {
        Ok(Err(yearless @ Mismatch::Yearless { .. })) => Err(yearless.into()),
        _ => Ok(()),
    }
}

/// As [`check`], for a text log with at least one line.
pub(super) fn check_lines(
    description: &Description,
    sample: &Sample,
) -> Result<Vec<String>, Failure> {
    let lines = sample.values();
    let newest = lines.first().map_or(&[][..], Vec::as_slice);
    // A format may begin as that time does, and have the year after it.
    if description.time_in_line(newest).is_none_or(|(_, at)| at.start > 0) {
        expect_year(newest)?;
    }
    let by_line = Vec::from_iter(lines.iter().map(|it| Vec::from_iter(time_in(description, it))));
    let formats = CommonFormats::new();
    let best = formats.best_in_lines(&lines);
    if by_line.iter().all(Vec::is_empty) {
        let failure = Failure::user(format!(
            "--format fits none of the newest {}, such as “{}”",
            counted(sample.len(), "line"),
            shown(&String::from_utf8_lossy(newest))
        ));
        return Err(failure.hint(match best {
            Some((_, best)) => format!("use {}", as_flags(&best)),
            None => "`scribe describe --help` lists the directives".to_owned(),
        }));
    }
    // A line in which the format finds no time may still show that day and month are confused.
    let swapped = description.formats().iter().filter_map(with_day_and_month_swapped);
    let swapped = Vec::from_iter(swapped.filter_map(|format| text_log(&format)));
    let with_swapped =
        by_line.into_iter().zip(&lines).map(|(found, line)| match found.is_empty() {
            true => Vec::from_iter(swapped.iter().find_map(|other| time_in(other, line))),
            false => found,
        });
    check(description, &Vec::from_iter(with_swapped))
}

/// `by_event` has each event's scalars in the time fields. Returns what to tell the user.
pub(super) fn check(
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
    if let [format] = description.formats()
        && let Some(swapped) = with_day_and_month_swapped(format)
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
    for format in description.formats().iter().filter(|it| count_read(it, &texts) == 0) {
        notes.push(format!(
            "warning: --format “{}” fits none of these events",
            line(format.as_str())
        ));
    }
    let is_timed = |texts: &&Vec<String>| {
        !texts.is_empty() && texts.iter().all(|text| description.read_time(text).is_some())
    };
    let untimed = (by_event.len() - by_event.iter().filter(is_timed).count()) as u64;
    if untimed > 0 {
        let example = unreadable.map(|text| match is_ambiguous(description, text) {
            true => format!(", such as “{}”, which the formats read differently", shown(text)),
            false => format!(", such as “{}”", shown(text)),
        });
        let example = example.unwrap_or_default();
        notes.push(format!(
            "warning: the time is missing or unreadable in {} of these events{example}. If one of them matches a query with a time range, the result is inconclusive",
            grouped(untimed)
        ));
    }
    Ok(notes)
}

/// Of a time that the description cannot read: whether that is because several formats fit.
fn is_ambiguous(description: &Description, text: &str) -> bool {
    description.formats().iter().any(|format| format.read(text).is_some())
}

fn unreadable_time(description: &Description, example: &str, texts: &[String]) -> Failure {
    let expected = match description.formats() {
        [] => "is not RFC 3339, a date such as 2026-03-01, or a Unix time".to_owned(),
        [format] => format!("does not match --format “{}”", line(format.as_str())),
        _ if is_ambiguous(description, example) => "is read differently by two formats".to_owned(),
        _ => "does not match any --format".to_owned(),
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
