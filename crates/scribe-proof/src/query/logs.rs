//! The part of a described query's summary that shows what it rests on: each log's coverage, and how the names were found.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::ops::Range;

use super::coverage::{CalendarUnit, LogCounts};
use super::names::{AskedNames, NameCounts, SHOWN_LENGTH_MAX, SHOWN_NAMES_MAX};
use super::report::{MONTHS, Report, counted, grouped};
use super::sessions::SESSION_LEAD_MS;
use crate::field::date_of;
use crate::filter::{DAY_MS, Role, Rules, version};
use crate::readable::{line, show_key};

/// One log of a described query.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogSummary {
    /// The keys of its description.
    pub keys: String,
    /// Its counts.
    pub counts: LogCounts,
    /// The days or months with events, in the [unit](super::Coverage::unit) of the tally's coverage.
    pub runs: Vec<Range<u32>>,
    /// The first of the longest runs of whole days or months without any event.
    pub silence: Option<Range<u32>>,
    /// That silence in words, such as "7 days: 10 to 16 August 2026".
    pub silence_in_words: String,
}

/// The first of the longest parts of `all` that no run touches.
fn longest_silence(all: &Range<u32>, runs: &[Range<u32>]) -> Option<Range<u32>> {
    let starts = core::iter::once(0).chain(runs.iter().map(|run| run.end));
    let ends = runs.iter().map(|run| run.start).chain([u32::MAX]);
    let silences = starts.zip(ends).map(|(start, end)| start.max(all.start)..end.min(all.end));
    silences.filter(|it| !it.is_empty()).min_by_key(|it| core::cmp::Reverse(it.len()))
}

fn span_in_words(unit: CalendarUnit, span: &Range<u32>) -> String {
    let parts = |number| {
        let (year, month, day) = date_of(unit.start_ms(number) / DAY_MS);
        let all = [day.to_string(), MONTHS[month as usize - 1].into(), year.to_string()];
        all[usize::from(unit != CalendarUnit::Day)..].to_vec()
    };
    let (first, last) = (parts(span.start), parts(span.end - 1));
    let shared = first.iter().rev().zip(last.iter().rev()).take_while(|(one, other)| one == other);
    let from = match &first[..first.len() - shared.count()] {
        [] => String::new(),
        own => format!("{} to ", own.join(" ")),
    };
    format!("{}: {from}{}", counted(span.len() as u64, unit.name()), last.join(" "))
}

/// `a`, `a and b`, or `a, b and c`.
fn listed(mut items: Vec<String>, conjunction: &str) -> String {
    match items.pop() {
        Some(last) if !items.is_empty() => format!("{} {conjunction} {last}", items.join(", ")),
        last => last.unwrap_or_default(),
    }
}

impl Report {
    /// Whether the counts are those of all pages.
    pub fn is_whole(&self) -> bool {
        !self.is_partial && !self.is_continued && self.as_of_ms.is_some()
    }

    /// The whole days or months of the time range that the query covers. Without a beginning, they begin with the first event.
    pub fn calendar_range(&self) -> Range<u32> {
        let (query, coverage) = (&self.query, &self.tally.coverage);
        let number = |ms| coverage.unit().number_of(ms).unwrap_or(0);
        let firsts = coverage.logs().filter_map(|(at, _)| Some(coverage.runs(at).first()?.start));
        let end_ms = self.as_of_ms.map_or(0, |ms| ms.saturating_add(1));
        let end = number(end_ms.min(query.until_ms.unwrap_or(u64::MAX)));
        let start = match query.from_ms {
            Some(ms) => number(ms) + u32::from(coverage.unit().start_ms(number(ms)) < ms),
            None => firsts.min().unwrap_or(end),
        };
        start.min(end)..end
    }

    /// The logs of a described query. There are none unless all its pages are counted: the others could fill any silence.
    pub fn logs(&self) -> Vec<LogSummary> {
        let (query, coverage) = (&self.query, &self.tally.coverage);
        if !self.is_whole() || query.filter.rules() < Rules::V3 {
            return Vec::new();
        }
        let all = self.calendar_range();
        let logs = query.streams.iter().enumerate().filter(|(_, it)| !it.is_ignored());
        Vec::from_iter(logs.map(|(at, description)| {
            let (counts, runs) = (coverage.counts(at), coverage.runs(at));
            let first = runs.first().map_or(all.end, |run| run.start);
            let start = if query.from_ms.is_some() { all.start } else { first };
            let silence = longest_silence(&(start..all.end), &runs);
            let silence_in_words = match (&silence, coverage.unit()) {
                _ if counts.events == 0 => "the whole time".into(),
                (_, CalendarUnit::None) => "unknown".into(),
                (Some(silence), unit) => span_in_words(unit, silence),
                (None, CalendarUnit::Day) => "none".into(),
                (None, _) => "no whole month".into(),
            };
            LogSummary { keys: description.keys().into(), counts, runs, silence, silence_in_words }
        }))
    }

    /// Names the logs without any event, which a reader must not take for logs in which the person did nothing.
    pub(crate) fn silent_logs(&self) -> Option<String> {
        let silent = self.logs().into_iter().filter(|log| log.counts.events == 0);
        let names = Vec::from_iter(silent.map(|log| show_key(log.keys.as_bytes())));
        let has = if names.len() == 1 { "has" } else { "have" };
        let when =
            if self.query.has_period() { "in this time range" } else { "with a readable time" };
        (!names.is_empty())
            .then(|| format!("{} {has} no event at all {when}.", listed(names, "and")))
    }

    /// One aligned line for each log, under a heading.
    pub(super) fn table(&self) -> Vec<String> {
        let mut rows =
            Vec::from([["Log", "Results", "Events", "Longest silence"].map(String::from)]);
        for LogSummary { keys, counts, mut silence_in_words, .. } in self.logs() {
            let remarks = [
                (counts.erased, format!("{} erased", grouped(counts.erased))),
                (counts.untimed, format!("{} untimed", grouped(counts.untimed))),
                (counts.gaps, counted(counts.gaps, "recorded gap")),
            ];
            let remarks = Vec::from_iter(remarks.into_iter().filter(|it| it.0 > 0).map(|it| it.1));
            if !remarks.is_empty() {
                silence_in_words += &format!(" ({})", remarks.join(", "));
            }
            rows.push([
                show_key(keys.as_bytes()),
                grouped(counts.results),
                grouped(counts.events),
                silence_in_words,
            ]);
        }
        let described = self.logs().iter().map(|log| log.counts.results).sum();
        if let rest @ 1.. = self.tally.results.saturating_sub(described)
            && rows.len() > 1
        {
            rows.push(
                ["other keys", &grouped(rest), "", "unknown: no description"].map(String::from),
            );
        }
        let [log_width, results_width, events_width] =
            [0, 1, 2].map(|at| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0));
        let lines = rows.iter().map(|[log, results, events, silence]| {
            format!(
                "{log:log_width$}   {results:>results_width$}   {events:>events_width$}   {silence}"
            )
        });
        if rows.len() > 1 { lines.collect() } else { Vec::new() }
    }

    /// The names, if the filter asks for nothing but a person.
    pub(super) fn person(&self) -> Option<String> {
        let (terms, names) = (&self.query.filter.terms, self.query.names(Role::Who));
        let is_only_names = matches!(&terms[..], [term] if term.tests.len() == names.len());
        is_only_names
            .then(|| listed(names.iter().map(|it| format!("“{}”", line(it))).collect(), "or"))
    }

    /// How the results have the names, unless each has one whole.
    pub(super) fn ways(&self) -> Option<String> {
        let NameCounts { whole, last_part, session, text, .. } = self.tally.names;
        let sessions = counted(self.query.sessions.len() as u64, "session");
        let ways = [
            (whole, "by the whole name".into()),
            (last_part, "by the last part of a longer name".into()),
            (session, format!("in the {sessions} opened under the name")),
            (text, "in lines of text".into()),
        ];
        let ways = ways
            .into_iter()
            .filter(|it| it.0 > 0)
            .map(|(count, way): (_, String)| format!("{} {way}", grouped(count)));
        ([last_part, session, text] != [0; 3]).then(|| listed(ways.collect(), "and"))
    }

    /// A described filter that lists the other events with a name, and perhaps a few more.
    pub fn filter_for_others(&self) -> Option<String> {
        let fields = self.tally.names.mentions.iter().map(|((_, field), _)| field);
        let [who, object] = [Role::Who, Role::Object].map(|role| self.query.names(role));
        let words = version::listed(&[who, object].concat()).filter(|_| fields.len() > 0)?;
        // Words do not search the metadata.
        let mut places =
            Vec::from_iter(fields.map(|it| if it.starts_with("@meta.") { &it[..] } else { "" }));
        places.sort_unstable();
        places.dedup();
        let terms = Vec::from_iter(places.iter().map(|place| format!("{place}~{words}")));
        let found =
            if terms.len() > 1 { format!("({})", terms.join(" OR ")) } else { terms.concat() };
        Some(format!("{found} -({})", self.query.filter))
    }

    /// Points out a mistyped name among several, which the results of the others would hide.
    fn unused_names(&self) -> Option<String> {
        let NameCounts { actors, session, text, .. } = &self.tally.names;
        let is_whole =
            |(actor, _): (&String, u64)| actor.len() + char::MAX_LEN_UTF8 < SHOWN_LENGTH_MAX;
        let has_all_actors = self.is_whole() && !actors.has_more() && actors.iter().all(is_whole);
        self.person().filter(|_| has_all_actors && actors.iter().len() > 0)?;
        let asked = AskedNames::of(&self.query.filter).all.into_iter();
        let unused = asked.filter(|name| !actors.iter().any(|it| name.matches(it.0.as_bytes())));
        let unused = Vec::from_iter(unused.map(|name| format!("“{}”", line(&name.written()))));
        let (adds, its) = if unused.len() == 1 { ("adds", "its") } else { ("add", "their") };
        let except =
            if session | text > 0 { ", except perhaps in sessions or lines of text" } else { "" };
        (!unused.is_empty()).then(|| {
            format!("{} {adds} no result{except}; check {its} spelling.", listed(unused, "and"))
        })
    }

    /// What a reader must know to trust the names: whom they found, which sessions were followed, and where else they occur.
    pub(super) fn name_sentences(&self) -> Vec<String> {
        let (query, names) = (&self.query, &self.tally.names);
        let more = |has_more| if has_more { ", and more" } else { "" };
        let mut all = Vec::new();
        let asked = [query.names(Role::Who), query.names(Role::Object)].concat();
        if names.actors.iter().any(|(actor, _)| !asked.contains(actor)) {
            let each = names.actors.iter().take(SHOWN_NAMES_MAX);
            let each = Vec::from_iter(
                each.map(|(actor, count)| format!("“{}” ({})", line(actor), grouped(count))),
            );
            all.push(format!(
                "The names that match are {}{}.",
                each.join(", "),
                more(names.actors.has_more())
            ));
        }
        all.extend(self.unused_names());
        if names.last_part > 0 {
            all.push("A caller can choose the last part of a name, such as that of an AWS role session, so check these for namesakes.".into());
        }
        if names.text > 0 {
            all.push("A line of text matches if it has the name anywhere as a whole word, even if someone else acted.".into());
        }
        if query.follows_sessions() {
            let bound = query.from_ms.map(|_| {
                format!(" over {} hours before the time range, or", SESSION_LEAD_MS / 3_600_000)
            });
            all.push(format!("Sessions are followed unless they were opened{} in an account whose log is not here.", bound.unwrap_or_default()));
        }
        let others =
            self.tally.coverage.logs().fold(0, |sum: u64, (_, log)| sum.saturating_add(log.others));
        if let Some(filter) = self.filter_for_others() {
            let each = Vec::from_iter(names.mentions.iter().take(SHOWN_NAMES_MAX).map(
                |((at, field), count)| {
                    let keys = query.streams.get(*at).map_or("", |it| it.keys());
                    format!("{} ({} in {})", line(field), grouped(count), show_key(keys.as_bytes()))
                },
            ));
            let (has, them) = if others == 1 { ("has", "it") } else { ("have", "them") };
            all.push(format!(
                "{} {has} the name in another field: {}{}. A query with --described and the filter “{}” lists {them}.",
                counted(others, "other event"),
                each.join(", "),
                more(names.mentions.has_more()),
                line(&filter)
            ));
        }
        all
    }
}
