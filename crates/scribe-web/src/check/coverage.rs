//! Tells the page what a described result relies on, in the form that the console's `coverage-view.js` draws.

use std::ops::Range;

use scribe_proof::query::{LogSummary, Report};
use scribe_proof::readable::show_key;

use crate::json::Json;

fn describe_run(run: &Range<u32>) -> Json {
    Json::List(vec![Json::Count(run.start.into()), Json::Count(run.len() as u64)])
}

fn describe_log(log: &LogSummary) -> Json {
    Json::Object(vec![
        ("keys", Json::text(show_key(log.keys.as_bytes()))),
        ("results", Json::Count(log.counts.results)),
        ("events", Json::Count(log.counts.events)),
        ("untimed", Json::Count(log.counts.untimed)),
        ("erased", Json::Count(log.counts.erased)),
        ("gaps", Json::Count(log.counts.gaps)),
        ("runs", Json::List(log.runs.iter().map(describe_run).collect())),
        ("silence", log.silence.as_ref().map_or(Json::Null, describe_run)),
    ])
}

/// It has no logs if the query is plain, has older rules, or stops at its limit.
pub(super) fn describe_coverage(report: &Report) -> Json {
    Json::Object(vec![
        ("unit", Json::text(report.tally.coverage.unit().name())),
        ("period", describe_run(&report.calendar_range())),
        ("logs", Json::List(report.logs().iter().map(describe_log).collect())),
    ])
}

/// All counts are 0 unless the query has a name and rules 3.
pub(super) fn describe_names(report: &Report) -> Json {
    let (query, names) = (&report.query, &report.tally.names);
    let actors = names.actors.iter().map(|(actor, count)| {
        Json::Object(vec![("value", Json::text(actor)), ("count", Json::Count(count))])
    });
    let mentions = names.mentions.iter().map(|((position, field), count)| {
        let keys = query.streams.get(*position).map_or("", |log| log.keys());
        Json::Object(vec![
            ("keys", Json::text(show_key(keys.as_bytes()))),
            ("field", Json::text(field)),
            ("count", Json::Count(count)),
        ])
    });
    let sessions = query.sessions.iter().map(|session| {
        let (name, index) = (Json::text(&session.name), Json::Count(session.index));
        Json::Object(vec![("name", name), ("index", index)])
    });
    let others = report.tally.coverage.logs().map(|(_, log)| log.others);
    Json::Object(vec![
        ("whole", Json::Count(names.whole)),
        ("last_part", Json::Count(names.last_part)),
        ("session", Json::Count(names.session)),
        ("text", Json::Count(names.text)),
        ("others", Json::Count(others.fold(0, u64::saturating_add))),
        ("actors", Json::List(actors.collect())),
        ("mentions", Json::List(mentions.collect())),
        ("sessions", Json::List(sessions.collect())),
    ])
}
