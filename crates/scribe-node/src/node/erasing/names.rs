//! Rejects a hold or a retention rule whose name misses the values that its author probably meant.
//!
//! The stream `audit/okta` and the keys under `audit/okta/` have nothing in common, and a rule on the wrong one of the two
//! would be listed as in force while a wider retention rule erases the values.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use scribe_convert::shell_word;
use scribe_proof::age::show_age;
use scribe_proof::erasure::{Action, Erasure, Keys};
use scribe_proof::index::TreeSize;
use scribe_proof::readable::show_key;

use super::order::{OrderError, invalid, unfinished_prefix};
use super::pause::is_stop;
use super::survey::has_other_value;
use crate::ledger::erasures::Erasures;
use crate::limits::PAGE_LIMIT_MAX;
use crate::store::{ScanRange, Store};

/// Checks a rule whose keys were named by a key or a prefix. Blocks.
pub(super) fn check_rule_name(
    store: &Store,
    rule: &Erasure,
    dry_run: bool,
) -> io::Result<Result<(), OrderError>> {
    let noun = match rule.action {
        Action::Hold { .. } => "hold",
        Action::Retain { .. } => "retention rule",
        _ => return Ok(Ok(())),
    };
    let command = |keys: &Keys, is_exact| command(rule, keys, is_exact, dry_run);
    let both = |first: &Keys, second: &Keys| {
        format!(
            "to cover both, run `{}`, and then `{}`",
            command(first, true),
            command(second, false)
        )
    };
    if let (Action::Retain { .. }, Some(name)) = (rule.action, unfinished_prefix(&rule.keys)) {
        let (key, under) = (Keys::one(name), Keys::prefix(&[name, b"/"].concat()));
        let hint = match (has_values(store, &key)?, has_values(store, &under)?) {
            (true, true) => both(&key, &under),
            (true, false) => format!("for {key}, run `{}`", command(&key, false)),
            (false, true) => format!("for {under}, run `{}`", command(&under, false)),
            (false, false) => format!(
                "for one key or stream, run `{}`; for the keys under it, run `{}`",
                command(&key, false),
                command(&under, false)
            ),
        };
        let problem = format!(
            "the {noun} was not set: the prefix `{}` ends within a name, so it also matches a key like `{}`",
            show_key(name),
            show_key(&[name, b"0"].concat())
        );
        return Ok(Err(invalid(problem, Some(&hint))));
    }
    let Some(near) = near_name(&rule.keys) else { return Ok(Ok(())) };
    if !has_values(store, &near)? {
        return Ok(Ok(()));
    }
    let has_own_values = has_values(store, &rule.keys)?;
    if store.with_erasures(|all| is_covered(all, rule, &near, has_own_values))? {
        return Ok(Ok(()));
    }
    let problem = format!(
        "the {noun} was not set: it would cover {}, and omit the values in {near}",
        rule.keys
    );
    let hint = match has_own_values {
        true => both(&rule.keys, &near),
        false => format!("run `{}`", command(&near, false)),
    };
    let hint =
        format!("{hint}. If you mean only {}, add --exact, or `exact` in a client", rule.keys);
    Ok(Err(invalid(problem, Some(&hint))))
}

/// `KEY/` for `KEY`, and `KEY` for `KEY/`.
pub(super) fn near_name(keys: &Keys) -> Option<Keys> {
    match keys.as_one() {
        Some(key) => Some(Keys::prefix(&[key, b"/"].concat())),
        None => keys.as_prefix()?.strip_suffix(b"/").filter(|key| !key.is_empty()).map(Keys::one),
    }
}

/// Whether a rule in force shows that the author has taken care of the near name.
///
/// A wider retention rule does not, because it is what would erase the values. Nor does a wider hold for another matter,
/// which may end first. A rule on the near name with another age counts only if the new rule has values to apply to:
/// otherwise the author probably meant to change that age.
fn is_covered(all: &Erasures, rule: &Erasure, near: &Keys, has_own_values: bool) -> bool {
    all.rules().map(|logged| &logged.erasure).any(|other| {
        let is_named = other.keys == *near;
        match (other.action, rule.action) {
            (Action::Hold { .. }, _) if is_stop(&other.reference) => false,
            (Action::Hold { age_ms: kept_ms }, Action::Hold { age_ms }) => {
                let lasts = kept_ms == 0 || (1..=kept_ms).contains(&age_ms);
                let is_same_matter = other.keys.contains(near) && other.reference == rule.reference;
                is_named && has_own_values || lasts && (is_named || is_same_matter)
            }
            (Action::Retain { .. }, Action::Retain { .. }) => {
                is_named && (has_own_values || other.action == rule.action)
            }
            _ => false,
        }
    })
}

/// Stops at the first value, because counting a large prefix must not delay a hold. Blocks.
fn has_values(store: &Store, keys: &Keys) -> io::Result<bool> {
    let mut range = ScanRange { start: keys.start.clone(), end: keys.end.clone() };
    loop {
        let page = store.scan(&range, store.applied_size(), PAGE_LIMIT_MAX)?;
        for (key, _) in &page {
            if has_other_value(store, key, TreeSize::EMPTY, &[])? {
                return Ok(true);
            }
        }
        let Some((last, _)) = page.get(PAGE_LIMIT_MAX - 1) else { return Ok(false) };
        range.start = [last, &[0][..]].concat();
    }
}

/// The command that sets this rule for a key or a prefix.
fn command(rule: &Erasure, keys: &Keys, is_exact: bool, dry_run: bool) -> String {
    let is_key = keys.as_one().is_some();
    // The commands take these two forms for a flag and for a prefix.
    let is_ambiguous = keys.start.starts_with(b"-") || is_key && keys.start.ends_with(b"/");
    let name = shell_word(match is_ambiguous {
        true => format!("base64:{}", STANDARD.encode(&keys.start)),
        false => show_key(&keys.start),
    });
    let age = |flag, age_ms| format!("{flag} {}", shell_word(show_age(age_ms)));
    let mut words = Vec::new();
    if let Action::Retain { age_ms } = rule.action {
        let flag = if is_key { "--key " } else { "" };
        words.extend([format!("scribe retention set {flag}{name}"), age("--after", age_ms)]);
        words.extend((!dry_run).then(|| "--yes".to_owned()));
    } else {
        words.push(format!("scribe hold add {}{name}", if is_key { "" } else { "--prefix " }));
        if let Action::Hold { age_ms: age_ms @ 1.. } = rule.action {
            words.push(age("--younger-than", age_ms));
        }
        words.extend(dry_run.then(|| "--dry-run".to_owned()));
    }
    words.extend((!rule.reference.is_empty()).then(|| format!("--reference={}", rule.reference)));
    words.extend(is_exact.then(|| "--exact".to_owned()));
    words.join(" ")
}
