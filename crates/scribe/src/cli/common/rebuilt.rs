//! A table of PostgreSQL that was rebuilt has its rows under several prefixes. A command that names one must tell of the others.

use std::collections::BTreeSet;

use scribe_client::names::SCHEMA;
use scribe_client::schema::{Schema, Table};
use scribe_client::wire::ErasureRequest;
use scribe_client::{Client, Keys};

use crate::access::reach::keys_of;
use crate::cli::common::erasure::covers::count;
use crate::cli::output::{say, show_key};

/// The same key or prefix in each other table that may have had this table's name, and whether the schema says so. Warns
/// of keys that cannot be named. `None` if the key is no connector's.
async fn elsewhere(client: &Client, key: &[u8]) -> Option<Vec<(String, bool)>> {
    let (name, rest) = std::str::from_utf8(key).ok()?.split_once('/')?;
    let (directory, row) = rest.split_once('/').filter(|(directory, _)| directory.contains('.'))?;
    let schema = match client.get(format!("{name}/{SCHEMA}")).send().await {
        Ok(value) => Schema::parse(&value?.bytes)?,
        // The token may only erase. The numbered directories can still be asked.
        Err(_) => Schema::default(),
    };
    let (mut known, mut was_rekeyed) = (BTreeSet::new(), false);
    for Table { directory: own, mut lineage, .. } in schema.tables {
        lineage.replaces.push(own);
        if lineage.replaces.iter().any(|one| one == directory) {
            known.extend(lineage.replaces);
            was_rekeyed |= lineage.was_rekeyed;
        }
    }
    if was_rekeyed && !row.is_empty() {
        say(
            "warning: this table has had another primary key, so the row may have versions under another key, too",
        );
    }
    // The schema forgets a table that was dropped.
    let numbered = directory
        .rsplit_once('~')
        .and_then(|(plain, number)| Some((plain, number.parse::<u8>().ok()?)));
    let (plain, number) = numbered.unwrap_or((directory, 1));
    let mut all = known.clone();
    all.extend((2..=number.saturating_add(2)).map(|number| format!("{plain}~{number}")));
    all.insert(plain.to_owned());
    all.remove(directory);
    Some(all.iter().map(|other| (format!("{name}/{other}/{row}"), known.contains(other))).collect())
}

/// Names the values of the same rows that an erasure of these keys leaves.
pub(crate) async fn warn_of_unerased(client: &Client, keys: Option<&Keys>) {
    let Some(keys) = keys else { return };
    for (other, is_known) in elsewhere(client, &keys.start).await.unwrap_or_default() {
        let counted = count(client, &ErasureRequest::erase(&keys_of(&other))).await;
        if counted.map_or(is_known, |counted| counted.values > 0) {
            say(format_args!(
                "warning: not erased: {}, of another table that has had the same name\n\
                 hint: if the table was rebuilt, run this command for that, too",
                show_key(other.as_bytes())
            ));
        }
    }
}

/// Names the other keys that have a part of this row's history.
pub(crate) async fn tell_of_history(client: &Client, key: &[u8]) {
    for (other, is_known) in elsewhere(client, key).await.unwrap_or_default() {
        let found = client.history(&other).limit(1).send().await;
        if found.map_or_else(
            |error| is_known && !error.is_not_found(),
            |page| !page.versions.is_empty(),
        ) {
            say(format_args!(
                "warning: another table has had the same name; its versions of this row are at {}",
                show_key(other.as_bytes())
            ));
        }
    }
}
