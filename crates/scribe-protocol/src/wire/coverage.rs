//! What a page of a described query says about its logs, its names and its sessions.

use std::ops::Range;

use scribe_proof::description::Descriptions;
use scribe_proof::filter::Role;
use scribe_proof::query::{
    CalendarUnit, Coverage, LogCounts, NameCounts, Query, Report, Session, Sessions,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One value of a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QueryGroup {
    /// Its text.
    pub value: String,
    /// The results that have it.
    pub count: u64,
}

/// What each log holds in the time range, whatever the filter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QueryCoverage {
    /// What `runs` count: `day`, or `month` if all logs together have events on over 100,000 days, or else `none`.
    pub unit: String,
    /// In a summary that is not partial: the first and the number of the whole days or months that the query covers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<u32>>)]
    pub period: Option<(u32, u32)>,
    /// The logs, sorted by their keys. Outside a summary, only those with a count above 0.
    pub logs: Vec<LogCoverage>,
}

/// The counts of one description that is not ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct LogCoverage {
    /// The keys of its description.
    pub keys: String,
    /// Its results.
    pub results: u64,
    /// Its events whose time is known to lie inside the time range.
    pub events: u64,
    /// Its events whose time is unknown, or crosses an edge of the range.
    pub untimed: u64,
    /// Its erased or lost versions, except those that were appended long before the range.
    pub erased: u64,
    /// The gaps that a source has recorded for it. Only the first page counts them.
    pub gaps: u64,
    /// Its events that are left out, but have an asked name in another field.
    pub others: u64,
    /// Its events that lack a role, and could otherwise match.
    pub lacking: LackingRoles,
    /// When it has `events`: ascending pairs of a first UTC day or month, counted from 0 in January 1970, and a length.
    #[schema(value_type = Vec<Vec<u32>>)]
    pub runs: Vec<(u32, u32)>,
    /// In a summary that is not partial: the first of the longest runs of whole days or months without an event, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<u32>>)]
    pub silence: Option<(u32, u32)>,
}

/// The number of events without each role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct LackingRoles {
    /// Without an actor.
    pub who: u64,
    /// Without an action.
    pub what: u64,
    /// Without an object.
    pub object: u64,
}

/// How the events have the names of `@who:` and `@object:`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QueryNames {
    /// Results in which an actor or object equals a name.
    pub whole: u64,
    /// Other results in which one has a name as its last part.
    pub last_part: u64,
    /// Other results that happened in one of the page's `sessions`.
    pub session: u64,
    /// Results that are lines of text with a name.
    pub text: u64,
    /// Sessions that were opened under a name, and that the query does not follow.
    pub unlisted_sessions: u64,
    /// The actors or objects of `whole` and `last_part`: the first 101 by their bytes, so 101 means that there are over 100.
    pub actors: Vec<QueryGroup>,
    /// The fields in which events that are left out have a name; likewise the first 101.
    pub mentions: Vec<NameMention>,
}

/// A field of one log in which other events have an asked name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct NameMention {
    /// The keys of the log's description.
    pub keys: String,
    /// The field, as a filter has it.
    pub field: String,
    /// The number of those events.
    pub count: u64,
}

/// A session that was opened under an asked name, such as that of an AWS role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QuerySession {
    /// Its name, such as an access key ID.
    pub name: String,
    /// The index of the event that opened it.
    pub index: u64,
}

fn keys_at(streams: &Descriptions, position: usize) -> String {
    streams.get(position).map_or("", |it| it.keys()).to_owned()
}

fn first_and_length(run: &Range<u32>) -> (u32, u32) {
    (run.start, run.end - run.start)
}

fn position_of(streams: &Descriptions, keys: &str) -> Option<usize> {
    streams.position_of(keys.as_bytes()).filter(|at| streams[*at].keys() == keys)
}

impl LogCoverage {
    /// A log from its parts.
    pub fn new(keys: String, counts: LogCounts, runs: &[Range<u32>]) -> LogCoverage {
        let LogCounts {
            results,
            events,
            untimed,
            erased,
            gaps,
            others,
            lacking: [who, what, object],
            ..
        } = counts;
        let runs = runs.iter().map(first_and_length).collect();
        let lacking = LackingRoles { who, what, object };
        LogCoverage {
            keys,
            results,
            events,
            untimed,
            erased,
            gaps,
            others,
            lacking,
            runs,
            silence: None,
        }
    }
}

impl QueryCoverage {
    /// The coverage of a query with these descriptions.
    pub fn new(coverage: &Coverage, streams: &Descriptions) -> QueryCoverage {
        let log = |(at, counts)| LogCoverage::new(keys_at(streams, at), counts, &coverage.runs(at));
        let unit = coverage.unit().name().to_owned();
        QueryCoverage { unit, period: None, logs: coverage.logs().map(log).collect() }
    }

    pub(super) fn of_report(report: &Report) -> QueryCoverage {
        let coverage = &report.tally.coverage;
        // A report that is not whole has no logs, and so no silences.
        let mut silences = report.logs().into_iter().map(|log| log.silence);
        let logs = report.query.streams.iter().enumerate().filter(|(_, it)| !it.is_ignored());
        let logs = logs.map(|(at, it)| LogCoverage {
            silence: silences.next().flatten().as_ref().map(first_and_length),
            ..LogCoverage::new(it.keys().to_owned(), coverage.counts(at), &coverage.runs(at))
        });
        QueryCoverage {
            unit: coverage.unit().name().to_owned(),
            period: report.is_whole().then(|| first_and_length(&report.calendar_range())),
            logs: logs.collect(),
        }
    }

    pub(super) fn coverage(&self, streams: &Descriptions) -> Option<Coverage> {
        let mut coverage = Coverage::new(CalendarUnit::parse(&self.unit)?);
        for log in &self.logs {
            let mut counts = LogCounts::default();
            (counts.results, counts.events, counts.untimed) =
                (log.results, log.events, log.untimed);
            (counts.erased, counts.gaps, counts.others) = (log.erased, log.gaps, log.others);
            counts.lacking = [log.lacking.who, log.lacking.what, log.lacking.object];
            let runs = Vec::from_iter(
                log.runs.iter().map(|(first, length)| *first..first.saturating_add(*length)),
            );
            let position = position_of(streams, &log.keys)?;
            if counts != LogCounts::default() {
                coverage.insert(position, counts, &runs)?;
            }
        }
        Some(coverage)
    }
}

impl QueryNames {
    /// The counts of a query with these descriptions.
    pub fn new(names: &NameCounts, streams: &Descriptions) -> QueryNames {
        let NameCounts { whole, last_part, session, text, unlisted_sessions, .. } = *names;
        let actors =
            names.actors.iter().map(|(value, count)| QueryGroup { value: value.clone(), count });
        let mentions = (names.mentions.iter()).map(|((at, field), count)| NameMention {
            keys: keys_at(streams, *at),
            field: field.clone(),
            count,
        });
        let (actors, mentions) = (actors.collect(), mentions.collect());
        QueryNames { whole, last_part, session, text, unlisted_sessions, actors, mentions }
    }

    /// The counts of a query, if its filter has a name.
    pub fn if_asked(names: &NameCounts, query: &Query) -> Option<QueryNames> {
        let has_names = Role::ALL.iter().any(|role| !query.names(*role).is_empty());
        has_names.then(|| QueryNames::new(names, &query.streams))
    }

    pub(super) fn counts(&self, streams: &Descriptions) -> Option<NameCounts> {
        let mut names = NameCounts::default();
        (names.whole, names.last_part, names.session) = (self.whole, self.last_part, self.session);
        (names.text, names.unlisted_sessions) = (self.text, self.unlisted_sessions);
        self.actors.iter().for_each(|actor| names.actors.add(actor.value.clone(), actor.count));
        for NameMention { keys, field, count } in &self.mentions {
            names.mentions.add((position_of(streams, keys)?, field.clone()), *count);
        }
        Some(names)
    }
}

impl QuerySession {
    /// The members of a validated list.
    pub fn list_of(sessions: &Sessions) -> Vec<QuerySession> {
        sessions.iter().map(|it| QuerySession { name: it.name.clone(), index: it.index }).collect()
    }

    /// Validates a list, so that a query can be evaluated with it.
    pub fn validate(list: &[QuerySession]) -> Option<Sessions> {
        Sessions::new(list.iter().map(|it| Session::new(it.name.clone(), it.index)).collect())
    }
}
