//! Reads where a person's data is, and refuses what could take another person's. Pure.

use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::filter::{Field, Filter, FilterError};
use scribe_proof::index::TreeSize;
use scribe_proof::query::Query;
use scribe_proof::readable::show_key;
use scribe_protocol::wire::bytes::from_base64;
use scribe_protocol::wire::{FORGET_PLACES_MAX, ForgetRequest, ForgetSearch};
use scribe_protocol::zones;

use crate::node::erasing::order::{OrderError, invalid};
use crate::node::erasing::strictness::{FilterRefusal, expect_clear};

const UNSET: &str = "is a variable unset?";

#[derive(Debug, Clone)]
pub(super) struct Selection {
    /// Keys and prefixes of which all versions go.
    pub(super) ranges: Vec<Keys>,
    /// Each with its prefix.
    pub(super) searches: Vec<(String, Query)>,
    pub(super) may_lack: Vec<String>,
}

pub(super) fn refused(FilterRefusal { rule, hints }: FilterRefusal) -> OrderError {
    invalid(rule, Some(&hints.join("; ").replace(".; ", ". ")))
}

/// The entry by which an order would erase all of these keys.
pub(super) fn whole_entry(reference: &str, keys: Keys) -> Erasure {
    let below = TreeSize::new(u64::MAX);
    let mut entry =
        Erasure::new(Action::Erase { ground: Ground::Request, below, only_last: false }, keys);
    reference.clone_into(&mut entry.reference);
    entry
}

/// Whether a reference can name an order. It must not pass for an index, a flag or a path.
pub fn names_order(reference: &str) -> bool {
    reference.starts_with(|first: char| first.is_ascii_alphanumeric())
        && !reference.bytes().all(|byte| byte.is_ascii_digit())
        && whole_entry(reference, Keys::one(b"-")).check().is_ok()
}

pub(super) fn expect_reference(reference: &str) -> Result<(), OrderError> {
    if names_order(reference) {
        return Ok(());
    }
    let found: String = reference.chars().take(80).collect();
    let rule = format!(
        "a reference has 1 to 64 of A-Z a-z 0-9 - _ . begins with a letter or digit, and is no plain number; found {found:?}"
    );
    Err(invalid(
        rule,
        Some(
            "name the ticket, such as T-17. A plain number means an entry. A reference cannot be erased, so put no person's name into it",
        ),
    ))
}

impl Selection {
    pub(super) fn of(request: &ForgetRequest) -> Result<Selection, OrderError> {
        let ForgetRequest { reference, keys, keys_base64, prefixes, searches, .. } = request;
        expect_reference(reference)?;
        let places = keys.len() + keys_base64.len() + prefixes.len() + searches.len();
        if places > FORGET_PLACES_MAX {
            let rule = format!(
                "a request is limited to {FORGET_PLACES_MAX} keys, prefixes and searches, found more"
            );
            return Err(invalid(
                rule,
                Some("a second request under the same reference can name more"),
            ));
        }
        let mut ranges = Vec::new();
        for key in keys {
            ranges.push(one_key(key.as_bytes())?);
        }
        for key in keys_base64 {
            ranges.push(one_key(&from_base64("key", key).map_err(|error| invalid(error, None))?)?);
        }
        for prefix in prefixes {
            expect_prefix(prefix)?;
            ranges.push(Keys::prefix(prefix.as_bytes()));
        }
        let searches = searches.iter().map(|search| Ok((search.prefix.clone(), query_of(search)?)));
        let selection = Selection {
            ranges,
            may_lack: request.may_lack.clone(),
            searches: searches.collect::<Result<_, OrderError>>()?,
        };
        for keys in selection.places() {
            let hint = keys.start.is_empty().then_some(UNSET);
            whole_entry(reference, keys).check().map_err(|rule| invalid(rule, hint))?;
        }
        for searched in selection.searches.iter().map(|(prefix, _)| Keys::of_name(prefix)) {
            if let Some(keys) = selection.ranges.iter().find(|keys| keys.contains(&searched)) {
                return Err(overrides_filter(keys));
            }
        }
        Ok(selection)
    }

    pub(super) fn places(&self) -> Vec<Keys> {
        let searched = self.searches.iter().map(|(prefix, _)| Keys::of_name(prefix));
        self.ranges.iter().cloned().chain(searched).collect()
    }
}

/// Rejects a key or prefix that would erase the versions which a filter of the same order rules out.
pub(super) fn overrides_filter(keys: &Keys) -> OrderError {
    let rule = format!(
        "nothing was erased: the order would erase all versions of {keys}, including those that its filter does not match"
    );
    let hint = "a filter does not narrow a key or prefix, so specify only the search (--in). If you mean both, run two commands with the same reference";
    invalid(rule, Some(hint))
}

/// Refuses a prefix in place of a key: the order would leave all values below it.
fn one_key(key: &[u8]) -> Result<Keys, OrderError> {
    if key.ends_with(b"/") {
        let rule = format!("the key `{}` ends in /, but names only one key", show_key(key));
        return Err(invalid(rule, Some("specify it as a prefix, which selects all keys under it")));
    }
    Ok(Keys::one(key))
}

fn expect_prefix(prefix: &str) -> Result<(), OrderError> {
    if prefix.is_empty() || prefix.ends_with('/') {
        return Ok(());
    }
    let shown = |end: &str| show_key([prefix, end].concat().as_bytes());
    let hint = format!("it would also take a key like `{}`; write `{}`", shown("0"), shown("/"));
    Err(invalid(format!("a prefix must end in /, found `{}`", shown("")), Some(&hint)))
}

fn query_of(search: &ForgetSearch) -> Result<Query, OrderError> {
    let wrong = |error: FilterError| invalid(format!("invalid filter: {error}"), Some(&error.hint));
    let mut query = Query::new(Filter::parse(&search.filter).map_err(wrong)?);
    expect_clear(&query.filter).map_err(refused)?;
    // The search then finds `Ann` for `ann`, and the plan makes the user choose.
    query.filter = query.filter.ignoring_case();
    query.time = search.time.as_deref().map(Field::parse).transpose().map_err(wrong)?;
    if let Some(zone) = &search.zone {
        if search.time.is_none() {
            let hint = "specify the field with the event's time, or omit the zone";
            return Err(invalid("a zone has no effect without a time field", Some(hint)));
        }
        query.zone = Some(zones::expand(zone).map_err(|error| invalid(&error, Some(&error.hint)))?);
    }
    query.from_ms = search.from_ms;
    query.until_ms = search.until_ms;
    if search.time.is_some() && !query.has_period() {
        return Err(invalid(
            "a field of time narrows nothing without a period",
            Some("add its beginning or its end, or leave the field out"),
        ));
    }
    if search.until_ms.is_some_and(|until_ms| until_ms <= search.from_ms.unwrap_or(0)) {
        return Err(invalid("the period is empty: its end must be after its beginning", None));
    }
    Ok(query)
}
