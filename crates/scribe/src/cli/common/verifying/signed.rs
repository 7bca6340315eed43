//! The verdict of a signed result, for `scribe query --out` and `scribe verify`.

use scribe_client::wire::{QueryCounts, StreamDescription};
use scribe_proof::evidence::signed::SignedResult;
use scribe_proof::query::{FieldCount, Gap, Open};
use serde_json::{Value, json};

use crate::cli::output::{say, shell_word};

pub(crate) fn to_json(result: &SignedResult) -> Value {
    let (asked, tree, gaps) = (&result.asked, result.checkpoint.checkpoint(), result.gaps());
    let mut verdict = json!({
        "valid": true,
        "proves": "query",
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
    verdict
}

/// Names the flags that would close a gap.
pub(crate) fn say_hints(result: &SignedResult) {
    let query = &result.asked.query;
    let flags = String::from_iter(
        result.acceptable_fields().map(|field| format!(" --may-lack {}", shell_word(&field.name))),
    );
    if !flags.is_empty() && result.gaps().contains(&Gap::Query(Open::MissingField)) {
        match result.acceptable_fields().find(|field| query.role_of(field).is_some()) {
            Some(FieldCount { name, .. }) => say(format_args!(
                "hint: a query with --described and the filter -{name}:* lists the events without {name}. If they have it in another field, add that field to the description; if they need none, `scribe verify FILE{flags}` accepts them"
            )),
            None => say(format_args!(
                "hint: if the name is right, `scribe verify FILE{flags}` accepts that no event has it"
            )),
        }
    }
    if let Some(count) = result.acceptable_erasures().filter(|_| result.exceptions().is_none()) {
        say(format_args!(
            "hint: if the files of known orders account for the erased versions, `scribe verify FILE --accept-erasures {count}` accepts them"
        ));
    }
}
