//! Where the ledger's list of keys at a size is not the table of that time.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use scribe_client::Client;
use scribe_client::wire::{ErasureAction, ErasureGround};

use crate::error::{Error, Result};
use crate::ledger::{self, Keys, Value, Values};
use crate::name::Name;
use crate::position::{COMPARED, Compared, FINDINGS, Finding, REPAIR};
use crate::progress::Say;
use crate::schema::Table;

/// The most findings that are read for one warning.
const FINDINGS_READ_MAX: usize = 1_000;

/// A finding is about the time since the comparison before it. So only those between the comparisons around `time` count.
pub(super) async fn warn_of_findings(
    client: &Client,
    name: &Name,
    table: &Table,
    time: Timestamp,
    say: Say<'_>,
) -> Result<()> {
    let mut start = 0;
    let is_later = |index, ms: u64| {
        let is_later = ms.cast_signed() > time.as_millisecond();
        start = if is_later { 0 } else { index };
        is_later
    };
    let later = ledger::puts(client, &name.key(COMPARED), is_later).await?;
    // The first later one may have taken its snapshot before that time.
    let end = later.iter().rev().nth(1).copied().unwrap_or(u64::MAX);
    let key = name.key(FINDINGS);
    let indexes = ledger::puts(client, &key, |index, _| index > start).await?;
    for (number, index) in indexes.into_iter().rev().take_while(|index| *index < end).enumerate() {
        let is_about_table = |finding: &Finding| {
            finding.about == name.slot()
                || format!("{}/", finding.about).starts_with(&table.prefix(name))
        };
        if number >= FINDINGS_READ_MAX
            || ledger::read_at::<Finding>(client, &key, index)
                .await?
                .as_ref()
                .is_none_or(is_about_table)
        {
            say(&format!(
                "warning: the follower has a finding near that time, so changes may be missing\nhint: `scribe get {key} --index {index}` shows it"
            ));
            break;
        }
    }
    Ok(())
}

/// A change that passed the stream by has no time. It lies somewhere before the comparison that found it.
/// `repaired` is the last request that was done at `time`.
pub(super) async fn warn_of_differences(
    client: &Client,
    name: &Name,
    table: &Table,
    time: Timestamp,
    repaired: u64,
    say: Say<'_>,
) -> Result<()> {
    let (key, mut passed, mut differing) = (name.key(COMPARED), Vec::new(), None);
    let later =
        ledger::puts(client, &key, |_, ms| ms.cast_signed() > time.as_millisecond()).await?;
    // The first one may have taken its snapshot before that time.
    for &index in later.iter().rev().take(2) {
        match ledger::read_at::<Compared>(client, &key, index).await? {
            Some(compared) if compared.differing == 0 => passed.push(index),
            Some(_) => differing = differing.or(Some(index)),
            None => {}
        }
    }
    let (key, end) = (name.key(REPAIR), passed.get(1).copied().unwrap_or(u64::MAX));
    let requests = ledger::puts(client, &key, |index, _| index > repaired).await?;
    for index in requests.into_iter().rev().filter(|index| *index < end) {
        let directories = ledger::read_at::<Vec<String>>(client, &key, index).await?;
        if directories.is_none_or(|directories| directories.contains(&table.directory)) {
            say(&format!(
                "warning: rows differed from the database until a later repair (entry {index}); since when is unknown, so these may be wrong\n\
                 hint: `scribe postgres history KEY` shows whether a row was repaired"
            ));
            return Ok(());
        }
    }
    if let Some(index) = differing {
        say(&format!(
            "warning: a later comparison (entry {index}) found rows that differ, in this table or another; these may be wrong"
        ));
    } else if passed.is_empty() {
        say(
            "warning: the ledger has no comparison after that time, so a change that PostgreSQL did not send may be missing",
        );
    }
    Ok(())
}

/// The rows whose keys an erasure had deleted at `size`, and the database had not. `end` is where the commits of that
/// time end.
pub(super) async fn deleted_by_erasures(
    client: &Client,
    prefix: &str,
    size: u64,
    end: u64,
) -> Result<BTreeMap<Vec<u8>, Value>> {
    let (mut rows, mut values, mut keys) = (BTreeMap::new(), Values::new(), BTreeSet::new());
    let mut from = ledger::may_have_erasures(client).await?.then_some(0);
    while let Some(first) = from {
        let page = client.erasures(first).action(ErasureAction::Erase).send().await?;
        from = page.next;
        // Retention deletes no key.
        for erasure in
            page.erasures.iter().filter(|one| one.ground != Some(ErasureGround::Retention))
        {
            let Some(range) = erasure.keys().map_err(Error::other)? else { continue };
            let below = erasure.below.unwrap_or(erasure.index);
            if let Some(key) = range.as_one() {
                keys.extend(key.starts_with(prefix.as_bytes()).then(|| key.to_vec()));
            } else if below <= size
                && range.overlaps(&scribe_client::Keys::prefix(prefix.as_bytes()))
            {
                let mut listed = Keys::at(prefix, below);
                loop {
                    let page = listed.next_page(client).await?;
                    if page.is_empty() {
                        break;
                    }
                    keys.extend(page.into_iter().filter(|key| range.has(key)));
                }
            }
        }
    }
    if keys.is_empty() {
        return Ok(rows);
    }
    // `TRUNCATE` gives a deleted key no second tombstone.
    let truncates = ledger::puts(client, prefix.trim_end_matches('/'), |_, _| true).await?;
    let truncated = truncates.into_iter().find(|index| *index < end).unwrap_or(0);
    let mut keys: Vec<Vec<u8>> = keys.into_iter().collect();
    while !keys.is_empty() {
        let found = values.first(client, &keys, Some(size)).await?;
        let is_row = |value: &Value| matches!(value, Value::Erased(one) if one.is_deleted && one.index > truncated);
        rows.extend(keys.drain(..found.len()).zip(found).filter(|(_, value)| is_row(value)));
    }
    Ok(rows)
}
