//! What an order refuses or says about its names and results. A program reads no warning, so each doubt that could cost another
//! person's data is a refusal.

use std::io;

use scribe_proof::erasure::Keys;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::query::{Report, Tally, counted, grouped};
use scribe_proof::readable::{line, show_key};
use scribe_protocol::order_file::add_place;

use super::caller::Visibility;
use super::selection::{Selection, refused, whole_entry};
use super::status::{OrderEntry, fold_values, order_entries};
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::ledger::erasures::{Erasures, State};
use crate::limits::PAGE_LIMIT_MAX;
use crate::node::erasing::matching::Matches;
use crate::node::erasing::order::{OrderError, invalid};
use crate::node::erasing::strictness::expect_names;
use crate::node::erasing::survey::{Erased, Survey};
use crate::node::erasing::value_set::ValueSet;
use crate::node::reading::has_no_version;
use crate::store::Store;

/// Checks the results of one search, and returns its notes. `is_rerun`: the order has erased versions there. Pure.
pub(super) fn check_search(
    matches: &mut Matches,
    mut report: Report,
    may_lack: &[String],
    is_rerun: bool,
) -> Result<Vec<String>, OrderError> {
    let keys = Keys::of_name(&report.prefix);
    report.tally.fields.retain(|field| field.objects > 0 || !may_lack.contains(&field.name));
    let tally = &report.tally;
    // The order itself, or retention, may have erased the last event with a field. But inside a NOT, a mistyped field would
    // take other people's events.
    let is_explained = (is_rerun || tally.events == 0 && tally.erased > 0)
        && (matches.found.is_empty() || !report.query.filter.has_negation());
    if let Some(mut refusal) = expect_names(&report).err().filter(|_| !is_explained) {
        refusal.hints.extend((!report.is_empty).then(|| {
            "if the name is right, pass --may-lack FIELD, or `may_lack` in a client".to_owned()
        }));
        return Err(refused(refusal));
    }
    if let Some(refusal) = matches.only_blank.take() {
        return Err(refused(refusal));
    }
    if let Some(mut refusal) = matches.other_case.take() {
        refusal
            .hints
            .push("if that is another person, leave it out: user=ann -user=Ann".to_owned());
        return Err(refused(refusal));
    }
    if let Some(index) = matches.within_word {
        let rule = format!(
            "nothing was erased: a word must match a whole word, but entry {index} has it only within a longer one"
        );
        return Err(invalid(
            rule,
            Some(
                r#"ann also finds joanna. Name the field, as in user=ann, or the text around it, as in "user ann ". To take both, write ann OR joanna"#,
            ),
        ));
    }
    let mut notes = std::mem::take(&mut matches.notes);
    notes.extend(report.query.filter.notes().iter().map(|note| format!("warning: {note}")));
    let word = "warning: a word also finds another person's event that mentions it, in any field; name a field where you can";
    notes.extend(report.query.filter.has_words().then(|| word.to_owned()));
    notes.extend((tally.in_names > 0).then(|| format!("warning: not erased: {}", Tally::IN_NAMES)));
    let plain = r#"hint: a term with a field cannot rule out plain text; to do so, add its value as a word: user=u-1042 "u-1042""#;
    notes.extend((tally.unreadable > 0).then(|| plain.to_owned()));
    let zone = "hint: a time without a zone is undecided near an edge of the period; to decide it, pass --zone, or `zone` in a client";
    notes.extend((tally.zoneless > 0 && tally.untimed > 0).then(|| zone.to_owned()));
    // The ledger keeps no filter, so it cannot tell a rerun from a new filter with a mistake.
    let cause = if is_rerun {
        "unless an earlier run had this very filter, it may be mistyped"
    } else {
        "is the filter right?"
    };
    notes.extend(
        matches.found.is_empty().then(|| format!("warning: no value in {keys} matches; {cause}")),
    );
    notes.extend(tally.fields.iter().filter(|field| field.events < tally.events).map(|field| {
        match field.events {
            0 => format!("warning: no event in {keys} has “{}”; {cause}", line(&field.name)),
            some => format!(
                "note: “{}” is only in {} of the {} in {keys}",
                line(&field.name),
                grouped(some),
                counted(tally.events, "event")
            ),
        }
    }));
    Ok(notes)
}

/// Checks for a key or prefix that may be mistyped, and returns the notes. Blocks.
pub(super) fn check_names(
    store: &Store,
    selection: &Selection,
    size: TreeSize,
    visibility: &dyn Visibility,
) -> io::Result<Result<Vec<String>, OrderError>> {
    let mut notes = Vec::new();
    let places = selection.places();
    for (keys, key) in places.iter().filter_map(|keys| Some((keys, keys.as_one()?))) {
        let below = whole_entry("", Keys::prefix(&[key, b"/"].concat()));
        if places.iter().any(|other| other.overlaps(&below.keys))
            || !store.with_erasures(|all| visibility.sees_entry(all, &below))?
        {
            continue;
        }
        if Survey::of_range(store, &below.keys, (TreeSize::EMPTY, size), Erased::Skip)?.values > 0 {
            let found = format!(
                "`{}` names one key, and leaves out the values in {}",
                show_key(key),
                below.keys
            );
            if selection.ranges.contains(keys) {
                let hint = "name that prefix, too; a hold keeps what must stay. `scribe erase KEY` takes only the one key";
                return Ok(Err(invalid(format!("nothing was erased: {found}"), Some(hint))));
            }
            notes.push(format!("warning: {found}"));
        }
    }
    for below in &selection.ranges {
        let Some(key) = below.start.strip_suffix(b"/") else { continue };
        let own = whole_entry("", Keys::one(key));
        if places.iter().any(|other| other.has(key))
            || !store.with_erasures(|all| visibility.sees_entry(all, &own))?
        {
            continue;
        }
        if Survey::of_range(store, &own.keys, (TreeSize::EMPTY, size), Erased::Skip)?.values > 0 {
            let rule = format!(
                "nothing was erased: `{}` selects the keys under it, which omits the values of the key `{}`",
                show_key(&below.start),
                show_key(key)
            );
            let hint = "name that key, too; a hold keeps what must stay. `scribe erase --prefix` takes only the prefix";
            return Ok(Err(invalid(rule, Some(hint))));
        }
    }
    for keys in &selection.ranges {
        if has_no_version(store, keys.clone(), size)? {
            notes.push(format!("warning: nothing was ever written to {keys}; is the name right?"));
        }
    }
    Ok(Ok(notes))
}

/// Under a guard, a run adds to the requests that wait, and the approver confirms all of them. If its author has requested
/// values that the run no longer finds, the earlier run may have been a mistake. In a searched place that is an error.
/// Elsewhere the run may be adding a place, so this returns a warning. Blocks.
pub(super) fn check_requests(
    store: &Store,
    (reference, author): (&str, &[u8]),
    selection: &Selection,
    planned: &ValueSet,
) -> io::Result<Result<Option<String>, OrderError>> {
    let searched =
        Vec::from_iter(selection.searches.iter().map(|(prefix, _)| Keys::of_name(prefix)));
    if store.with_erasures(|all| all.guard().is_none())? {
        return Ok(Ok(None));
    }
    let mut other_places = Vec::new();
    for entry in order_entries(store, reference, LeafIndex::FIRST)? {
        let OrderEntry { logged, state: State::Requested, .. } = entry? else { continue };
        if *logged.author != *author {
            continue;
        }
        let note_stray = |(any, first): &mut (bool, Option<LeafIndex>), key: &[u8], index| {
            if !planned.has(key, index) {
                *any = true;
                *first = first.or(searched.iter().any(|keys| keys.has(key)).then_some(index));
            }
        };
        let (has_stray, first_searched) = fold_values(store, &logged, note_stray)?;
        if has_stray {
            add_place(&mut other_places, &logged.erasure.keys);
        }
        if let Some(index) = first_searched {
            let rule = format!(
                "nothing was requested: order {reference} already requests entry {index}, which this request's filters do not find"
            );
            let hint = format!(
                "if the earlier filter was a mistake, first run `scribe erasure cancel {reference}`. Else name both filters in one request"
            );
            return Ok(Err(invalid(rule, Some(&hint))));
        }
    }
    Ok(Ok((!other_places.is_empty()).then(|| {
        format!(
            "warning: an earlier run of order {reference} has also requested {}, and a confirmation erases both. If that run was a mistake, run `scribe erasure cancel {reference}`, and then this command again",
            other_places.join(", ")
        )
    })))
}

/// Whether this key has consecutive versions in one transaction, as a batch of events does. Blocks.
pub(super) fn is_stream(store: &Store, key: &[u8], size: TreeSize) -> io::Result<bool> {
    for pair in store.history(key, size, PAGE_LIMIT_MAX)?.windows(2) {
        if pair[0].index.get() == pair[1].index.get() + 1
            && store.entry_of(&pair[0])?.parsed()?.transaction_position > 0
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// For a run that erases nothing: a later erasure may have taken the person's values, and the run does not wait for that.
pub(super) fn note_pending(
    all: &Erasures,
    places: &[Keys],
    own_newest: Option<u64>,
) -> Option<String> {
    let from = all.done().max(TreeSize::new(own_newest.map_or(0, |index| index + 1)));
    let pending = all.entries_from(from.next_index()).find(|it| {
        it.erasure.erases() && places.iter().any(|keys| keys.overlaps(&it.erasure.keys))
    })?;
    Some(format!(
        "warning: erasure {0} in these places is not done, and is no part of this order. If it has taken this person's values, their bytes stay until `scribe erasure status {0}` says done",
        pending.index
    ))
}
