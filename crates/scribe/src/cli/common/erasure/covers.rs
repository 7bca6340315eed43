//! What a command that destroys, protects or lifts protection covers: a count and the first keys. It goes to stderr, so
//! that scripts can read stdout.

use std::collections::BTreeMap;

use scribe_client::erasure_list::transaction_of;
use scribe_client::wire::{
    ErasureAction, ErasureOutcome, ErasureRequest, ErasureState, ErasureView,
};
use scribe_client::{Client, ErrorCode, Keys};
use scribe_ship::sources;

use super::erasures::{in_words, send, show_counts};
use crate::cli::common::searching::search::counted;
use crate::cli::output::{Failure, say, shell_word, show_key};

/// Counts and validates a request, and writes nothing.
pub(crate) async fn count(
    client: &Client,
    request: &ErasureRequest,
) -> Result<ErasureOutcome, Failure> {
    let mut request = request.clone();
    request.dry_run = true;
    send(client, &request).await
}

/// `a/1, a/2 and 7 more`; `None` if the caller may see no key.
pub(crate) fn show_keys(first: &[String], all: u64) -> Option<String> {
    let more = all.saturating_sub(first.len() as u64);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    let first: Vec<_> = first.iter().map(|key| scribe_proof::readable::line(key)).collect();
    (!first.is_empty()).then(|| first.join(", ") + &more)
}

pub(crate) fn tell_keys(outcome: &ErasureOutcome) {
    if let Some(keys) = show_keys(&outcome.first_keys, outcome.keys) {
        say(format_args!("keys: {keys}"));
    }
}

/// `lead` is a verb with its subject, such as "the hold keeps".
pub(crate) fn tell(lead: &str, outcome: &ErasureOutcome) {
    say(format_args!("{lead} {}", show_counts(outcome)));
    tell_keys(outcome);
}

/// Says what an entry that waits or is in force covers. Only who may end it can ask.
pub(crate) async fn tell_entry(client: &Client, lead: &str, view: &ErasureView) {
    if view.action == ErasureAction::Guard {
        return;
    }
    match count(client, &ErasureRequest::end(view.index)).await {
        Ok(outcome) => tell(lead, &outcome),
        Err(failure) => say(format_args!(
            "note: what entry {} covers is not counted: {}",
            view.index, failure.message
        )),
    }
}

/// Says what a requested or confirmed erasure leaves out because it came after the request.
pub(crate) async fn warn_of_later(client: &Client, view: &ErasureView) {
    if view.action != ErasureAction::Erase {
        return;
    }
    // Only the messages depend on these requests.
    let parts = transaction_of(client, view).await.unwrap_or_else(|_| vec![view.clone()]);
    // A range that is followed by a later version of its key stands for a run of single versions.
    let newest_single: BTreeMap<_, _> =
        parts.iter().filter_map(|part| Some((part.keys().ok()?, part.only_index?))).collect();
    let is_run = |part: &ErasureView| {
        let single = part.keys().ok().and_then(|keys| newest_single.get(&keys));
        single.is_some_and(|index| part.below.is_some_and(|below| below <= *index))
    };
    let is_of_versions = parts.iter().all(|part| part.only_index.is_some() || is_run(part));
    let mut ranges = BTreeMap::new();
    for part in parts.iter().filter(|part| is_of_versions || part.only_index.is_none()) {
        let below = if is_of_versions { part.basis.or(Some(part.index)) } else { part.below };
        ranges.extend(part.keys().ok().flatten().map(|keys| (keys, below)));
    }
    for (keys, below) in &ranges {
        let values = async |below, except_held| {
            let mut request = ErasureRequest::erase(keys).with_range();
            (request.below, request.except_held) = (below, except_held);
            count(client, &request).await.map(|found| found.values)
        };
        let before = match values(*below, false).await {
            Ok(before) => before,
            Err(_) => values(*below, true).await.unwrap_or(0),
        };
        let later = values(None, true).await.unwrap_or(0).saturating_sub(before);
        if later > 0 {
            say(format_args!(
                "warning: {keys} got {} after the request, which this erasure leaves; those need a separate request",
                counted(later, "value")
            ));
        }
    }
    if ranges.keys().all(|keys| keys.as_one().is_some()) {
        say(
            "note: a request does not record a search. If a search chose its versions, later results stay: repeat that search after the confirmation",
        );
    }
    if view.state == ErasureState::Requested {
        say(match parts.iter().any(|part| part.only_index.is_some()) {
            true => "its confirmation deletes no key",
            false => {
                "its confirmation deletes each key whose newest version it erases, unless it has --no-delete"
            }
        });
    }
}

/// Names the hold that refuses the confirmation of a request.
pub(crate) async fn warn_of_hold(client: &Client, request: u64) {
    let validated = client.order_erasure(&ErasureRequest::confirm(request)).dry_run().send().await;
    if let Some(error) = validated.err().filter(|error| error.code() == Some(ErrorCode::Held)) {
        say(format_args!("warning: it cannot be confirmed now: {}", Failure::from(error).message));
    }
}

/// Says what stays because of holds, and why.
pub(crate) async fn tell_held(client: &Client, outcome: &ErasureOutcome) {
    for held in &outcome.held {
        let (values, keys) = (counted(held.values, "value"), counted(held.keys, "key"));
        let rule = client.erasure(held.hold).await.map(|view| format!(": {}", in_words(&view)));
        say(format_args!(
            "stays: {values} of {keys}, because of entry {}{}",
            held.hold,
            rule.unwrap_or_default()
        ));
        if let Some(keys) = show_keys(&held.first_keys, held.keys) {
            say(format_args!("  keys: {keys}"));
        }
    }
}

/// Holds and rules are often set before the first value, so such a name is not rejected.
pub(crate) fn warn_of_empty(keys: &Keys) {
    say(format_args!("warning: there is no value in {keys}; is the name right?"));
}

/// Counts all values of these keys. It needs an operator.
pub(crate) async fn count_all(client: &Client, keys: &Keys) -> Result<u64, Failure> {
    Ok(count(client, &ErasureRequest::hold(keys, None).with_range()).await?.values)
}

/// Warns of the erasure of one key that leaves out the keys under it.
pub(crate) async fn warn_of_keys_under(client: &Client, keys: &Keys) {
    let Some(below) = keys.as_one().map(|key| [key, b"/"].concat()) else { return };
    // Only the message depends on this request.
    let probe = ErasureRequest::erase(&Keys::prefix(&below));
    let left_out = count(client, &probe).await.map_or(0, |found| found.values);
    if left_out > 0 {
        let (values, prefix) = (counted(left_out, "value"), shell_word(show_key(&below)));
        say(format_args!(
            "warning: KEY names one key, and leaves out {values} below it: use --prefix {prefix} for those"
        ));
    }
}

/// Warns if these keys include the positions of a source that no hold keeps.
pub(crate) async fn warn_of_positions(client: &Client, keys: &Keys) {
    let all = Keys::prefix(sources::position::PREFIX.as_bytes());
    if !keys.overlaps(&all) {
        return;
    }
    let mut request = ErasureRequest::erase(if keys.contains(&all) { &all } else { keys });
    request.except_held = true;
    // Only the message depends on this request.
    if count(client, &request).await.is_ok_and(|found| found.values > 0) {
        say(
            "warning: these keys include positions of `scribe append --source`; a source stops when one is erased",
        );
        say(format_args!(
            "hint: keep them: scribe hold add --prefix {}",
            sources::position::PREFIX
        ));
    }
}

/// Says so if a prefix takes more keys than its name suggests.
pub(crate) fn note_wide_prefix(keys: &Keys) {
    let is_wide = |prefix: &&[u8]| !prefix.is_empty() && !prefix.ends_with(b"/");
    if let Some(prefix) = keys.as_prefix().filter(is_wide) {
        let wider = show_key(&[prefix, b"0"].concat());
        say(format_args!(
            "note: the prefix does not end in /, so it also takes a key like {wider}"
        ));
    }
}
