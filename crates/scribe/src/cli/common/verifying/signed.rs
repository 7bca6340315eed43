//! The verdict of a signed result, for `scribe query --out` and `scribe verify`.

use scribe_client::wire::{LogCoverage, QueryCounts, QueryNames, QuerySession, StreamDescription};
use scribe_proof::evidence::signed::SignedResult;
use scribe_proof::filter::Rules;
use scribe_proof::query::{FieldCount, Gap, Lack, LogSummary};
use serde_json::{Value, json};

use crate::cli::output::{say, shell_word, show_key};

pub(crate) fn to_json(result: &SignedResult) -> Value {
    let (asked, tree, gaps) = (&result.asked, result.checkpoint.checkpoint(), result.gaps());
    let mut verdict = json!({
        "valid": true,
        "proves": "query",
        "rules": asked.query.filter.rules() as u64,
        "conclusive": gaps.is_empty(),
        "erased_by_retention": result.erased.by_retention,
        "erased_by_order": result.erased.by_order,
        "accepted_erasures": result.exceptions().unwrap_or(0),
        "open": Vec::from_iter(gaps.iter().map(|gap| gap.name())),
        "results": result.tally.results,
        "counts": QueryCounts::from(&result.tally),
        "prefix": asked.prefix,
        "filter": asked.query.filter.as_str(),
        "time": asked.query.time.as_ref().map(ToString::to_string),
        "zone": asked.query.zone.as_ref().map(|zone| zone.name()),
        "from_ms": asked.query.from_ms,
        "until_ms": asked.query.until_ms,
        "since": asked.since,
        "appended_since_ms": asked.appended_since_ms,
        "at": asked.at,
        "as_of_ms": asked.as_of_ms,
        "limit": asked.limit,
        "undecided": asked.undecided,
        "signers": result.signers.signed,
        "nodes": result.signers.nodes,
        "origin": tree.origin,
        "tree_size": tree.size.get(),
        "root_hash": tree.root.to_hex(),
        "sentences": result.sentences(),
    });
    if asked.query.is_described() {
        verdict["streams"] = json!(StreamDescription::list_of(&asked.query.streams));
    }
    if asked.query.is_described() && asked.query.filter.rules() >= Rules::V3 {
        let logs = Vec::from_iter(result.report().logs().into_iter().map(log_to_json));
        verdict["coverage"] = json!({ "unit": result.tally.coverage.unit().name(), "logs": logs });
        verdict["names"] = json!(QueryNames::new(&result.tally.names, &asked.query.streams));
        verdict["sessions"] = json!(QuerySession::list_of(&asked.query.sessions));
    }
    verdict
}

fn log_to_json(LogSummary { keys, counts, runs, silence, .. }: LogSummary) -> Value {
    let mut log = json!(LogCoverage::new(keys, counts, &runs));
    log["silence"] = json!(silence.map(|it| json!({ "first": it.start, "length": it.len() })));
    log
}

/// A flag for each log, or one for all if the file does not name the logs.
fn lack_flags(result: &SignedResult, is_wanted: impl Fn(Lack) -> bool) -> String {
    let lacks = result.acceptable_lacks().into_iter().filter(|(lack, _)| is_wanted(*lack));
    String::from_iter(lacks.map(|(lack, log)| {
        let log = log.map(|keys| format!(":{}", show_key(keys.as_bytes()))).unwrap_or_default();
        format!(" --may-lack {}", shell_word(format!("@{}{log}", lack.name())))
    }))
}

/// Names the flags that would close a gap.
pub(crate) fn say_hints(result: &SignedResult) {
    let query = &result.asked.query;
    let by_log = lack_flags(result, |lack| lack != Lack::Events);
    let fields =
        result.acceptable_fields().filter(|it| by_log.is_empty() || query.role_of(it).is_none());
    let flags = String::from_iter(fields.map(|it| format!(" --may-lack {}", shell_word(&it.name))))
        + &by_log;
    if !flags.is_empty() && result.gaps().contains(&Gap::MissingField) {
        match result.acceptable_fields().find(|field| query.role_of(field).is_some()) {
            Some(FieldCount { name, .. }) => say(format_args!(
                "hint: a query with --described and the filter -{name}:* lists the events without {name}. If they have it in another field, add that field to the description; if they need none, `scribe verify FILE{flags}` accepts them"
            )),
            None => say(format_args!(
                "hint: if the name is right, `scribe verify FILE{flags}` accepts that no event has it"
            )),
        }
    }
    if result.gaps().contains(&Gap::RecordedGap) {
        say(format_args!(
            "hint: `scribe history sources/NAME/gaps` shows the gaps of a source. If you can explain them, `scribe verify FILE{}` accepts them",
            lack_flags(result, |lack| lack == Lack::Events)
        ));
    }
    if let Some(count) = result.acceptable_erasures().filter(|_| result.exceptions().is_none()) {
        say(format_args!(
            "hint: if the files of known orders account for the erased versions, `scribe verify FILE --accept-erasures {count}` accepts them"
        ));
    }
}
