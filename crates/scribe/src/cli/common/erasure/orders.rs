//! A whole order in words, and the requests that wait.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use scribe_client::Error;
use scribe_client::erasure_list::are_together;
use scribe_client::order_file::day_of;
use scribe_client::wire::{
    ErasureGround, ErasureOutcome, ErasureState, ErasureView, OrderState, OrderStatus,
    QueryProgress,
};
use scribe_proof::readable;

use super::erasures::{NodeArgs, author, in_words};
use crate::cli::common::searching::filter::ScanBar;
use crate::cli::common::searching::search::counted;
use crate::cli::output::{Failure, say, show_time};
use crate::limits::PAGE_LIMIT_MAX;
use crate::node::erasing::forget::selection::names_order;

pub(crate) fn progress_bar() -> impl Fn(QueryProgress) + Sync {
    let bar = Mutex::new(ScanBar::new());
    move |progress| bar.lock().show(progress)
}

/// Asks the user to type `word`.
pub(crate) fn is_confirmed(word: &str, effect: &str) -> bool {
    eprint!("Type {word} to {effect}: ");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).is_ok() && answer.trim() == word
}

pub(crate) fn call_failed(error: Error) -> Failure {
    match error {
        Error::OutcomeUnknown { last, .. } => {
            Failure::unexpected(format!("the order may be written in part: {last}"))
        }
        _ => error.into(),
    }
}

/// `except 3 held values`, after a comma. Nothing if no value is held.
pub(crate) fn show_exception(held_values: u64) -> String {
    match held_values {
        0 => String::new(),
        _ => format!(", except {}", counted(held_values, "held value")),
    }
}

/// An order that is open, and the command that finishes it.
pub(crate) fn show_open(node: &NodeArgs, reference: &str) -> String {
    let (reference, flags) = (readable::line(reference), node.as_flags());
    format!(
        "order {reference}; to erase the values that a hold kept, run `scribe forget {reference}{flags}`"
    )
}

/// Names the orders that the end of a hold leaves open, or will once it is in force.
pub(crate) fn tell_opened(node: &NodeArgs, outcome: &ErasureOutcome, is_in_force: bool) {
    let lead = if is_in_force { "open" } else { "open once the hold has ended" };
    outcome
        .open_orders
        .iter()
        .for_each(|order| say(format_args!("{lead}: {}", show_open(node, order))));
    if outcome.open_orders.len() == PAGE_LIMIT_MAX {
        say("note: there may be more; after these are done, `scribe erasure status` lists them");
    }
}

pub(crate) fn show_order(status: &OrderStatus) -> String {
    let OrderStatus { reference, held_values, released_values, .. } = status;
    let released = counted(*released_values, "value");
    let state = match status.state {
        OrderState::Requested => "waits for its confirmation",
        OrderState::Unfinished => "is not finished: repeat its `scribe forget`",
        OrderState::Open if *released_values == 0 => {
            "is open: its record of held values was erased, so rerun `scribe forget` with all its keys and filters"
        }
        OrderState::Open => {
            &format!("is open: holds no longer keep {released}, so run `scribe forget {reference}`")
        }
        OrderState::Cancelled if status.newest.is_some() => "is cancelled in part",
        OrderState::Cancelled => "is cancelled",
        OrderState::InForce => "is in force, but its bytes are not gone yet",
        OrderState::Done if held_values + released_values > 0 => {
            &format!("is done{}", show_exception(held_values + released_values))
        }
        OrderState::Done => "is done, as far as it was planned",
        _ => "has erased nothing",
    };
    let since = status.began_ms.map(|ms| format!(" of {}", day_of(ms))).unwrap_or_default();
    let partial =
        if status.partial { " (partial: it has entries outside your permissions)" } else { "" };
    let mut lines = vec![format!("order {}{since}{partial} {state}", status.reference)];
    lines.extend(status.newest.map(|_| {
        format!("erased: {} in {}", counted(status.values, "value"), status.places.join(", "))
    }));
    lines.extend(status.waiting.iter().filter(|_| status.state == OrderState::Requested).map(
        |it| {
            let (values, places, ready) =
                (counted(it.values, "value"), it.places.join(", "), show_time(it.ready_ms));
            format!(
                "requested by {}: {values} in {places}; it can be confirmed at {ready} or later",
                it.author
            )
        },
    ));
    // The ledger does not record which run has made a request.
    let has_several = status.waiting.iter().any(|it| it.places.len() > 1);
    lines.extend((status.state == OrderState::Requested && has_several).then(|| {
        format!("these are the requests of all runs; if one was a mistake, run `scribe erasure cancel {}`", status.reference)
    }));
    lines.extend(
        (status.state != OrderState::Done && *held_values > 0)
            .then(|| format!("held: {}", counted(*held_values, "value"))),
    );
    lines.extend((status.state == OrderState::Done && *released_values > 0).then(|| {
        format!("no longer held: {released} of those. The order opens when a hold has no values left to keep; to erase them sooner, run `scribe forget {reference}`")
    }));
    lines.extend((status.cancelled_values > 0).then(|| {
        format!("cancelled, and still there: {}", counted(status.cancelled_values, "value"))
    }));
    Vec::from_iter(lines.iter().map(|line| readable::line(line))).join("\n  ")
}

/// The reference by which `status`, `confirm` and `cancel` find this entry.
pub(crate) fn order_name(view: &ErasureView) -> Option<&str> {
    view.reference
        .as_deref()
        .filter(|name| view.ground == Some(ErasureGround::Request) && names_order(name))
}

/// One line for each order among these entries that has a waiting request, and for each other transaction of requests.
pub(crate) fn show_waiting(all: &[ErasureView]) -> Vec<String> {
    let mut firsts = BTreeMap::new();
    for first in all
        .chunk_by(are_together)
        .filter_map(|some| some.iter().find(|it| it.state == ErasureState::Requested))
    {
        firsts.entry(order_name(first).ok_or(first.index)).or_insert(first);
    }
    let mut firsts = Vec::from_iter(firsts.into_values());
    firsts.sort_by_key(|first| first.index);
    let line = |first: &ErasureView| {
        let what = order_name(first).map_or_else(
            || in_words(first),
            |name| format!("order {name}; see `scribe erasure status {name}`"),
        );
        format!(
            "request {}, by {} on {}: {what}",
            first.index,
            author(first),
            day_of(first.timestamp_ms)
        )
    };
    firsts.into_iter().map(line).collect()
}
