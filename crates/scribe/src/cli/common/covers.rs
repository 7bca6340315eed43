//! What a command that destroys, protects or lifts protection covers: a count and the first keys. It goes to stderr, so
//! that scripts can read stdout.

use scribe_client::wire::{ErasureOutcome, ErasureRequest, ErasureView};
use scribe_client::{Client, Keys};

use super::erasures::{in_words, send, show_counts};
use super::search::counted;
use crate::cli::output::{Failure, say, shell_word, show_key};

/// Counts and judges a request, and writes nothing.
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
    if view.action == "guard" {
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

/// Warns if the keys of a requested or confirmed erasure have values that came after its request.
pub(crate) async fn warn_of_later(client: &Client, view: &ErasureView) {
    let keys =
        view.keys().ok().flatten().filter(|_| view.action == "erase" && view.only_index.is_none());
    let Some(keys) = keys else { return };
    // Only the message depends on these requests.
    let values = async |below| {
        let mut request = ErasureRequest::erase(&keys);
        (request.below, request.except_held) = (below, true);
        count(client, &request).await.map_or(0, |found| found.values)
    };
    let later = values(None).await.saturating_sub(values(view.below).await);
    if later > 0 {
        say(format_args!(
            "warning: {keys} got {} after the request, which this erasure leaves; those need a request of their own",
            counted(later, "value")
        ));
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

/// Warns of a name that covers nothing, or leaves out the keys below it. `probe` makes a request that counts a range.
pub(crate) async fn check_name(
    client: &Client,
    keys: &Keys,
    is_empty: bool,
    probe: fn(&Keys) -> ErasureRequest,
) {
    if is_empty {
        say(format_args!("warning: there is no value in {keys}; is the name right?"));
    }
    let Some(below) = keys.as_one().map(|key| [key, b"/"].concat()) else { return };
    // Only the message depends on this request.
    let left_out =
        count(client, &probe(&Keys::prefix(&below))).await.map_or(0, |found| found.values);
    if left_out > 0 {
        let (values, prefix) = (counted(left_out, "value"), shell_word(show_key(&below)));
        say(format_args!(
            "warning: KEY names one key, and leaves out {values} below it: use --prefix {prefix} for those"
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
