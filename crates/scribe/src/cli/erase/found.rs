//! `scribe erase --where`: the versions that a search finds.

use std::collections::BTreeSet;

use scribe_client::wire::{EntryView, ErasureRequest, Kind, Unsearched};
use scribe_client::{Client, Keys};
use scribe_node::internal::rows::{Found, Owner, Pieces, Version, divide, in_requests};
use scribe_proof::Search;
use scribe_proof::field::{self, FieldPath};

use super::Arguments;
use crate::access::reach::keys_of;
use crate::cli::common::erasure::covers::{count, show_keys};
use crate::cli::common::searching::advice::unsearched_command;
use crate::cli::common::searching::search::{Condition, Waiting, counted, search_of};
use crate::cli::output::{Failure, say, show_key};
use crate::limits::PAGE_LIMIT_MAX;

/// Keys or entries that a message names.
const NAMED_MAX: usize = 5;

pub(super) async fn requests(
    client: &Client,
    arguments: &Arguments,
    keys: &Keys,
    condition: &Condition,
) -> Result<Vec<ErasureRequest>, Failure> {
    let prefix = std::str::from_utf8(&keys.start)
        .map_err(|_| Failure::user("the prefix of an index is UTF-8, found other bytes"))?;
    // An index covers the keys that a right of the same name does.
    let keys = keys_of(prefix);
    if arguments.all_versions && keys.as_one().is_some() {
        return Err(Failure::user(format!(
            "--all-versions needs an index of many keys, found one of {keys}"
        ))
        .hint(
            "it would erase the events of everyone in that stream; `scribe erase KEY` does that",
        ));
    }
    let search = search_of(prefix, condition, None, None)?;
    let mut versions = BTreeSet::new();
    let unreadable =
        each_page(client, &search, None, |page| versions.extend(page.iter().map(version_of)))
            .await?;
    let path = FieldPath::parse(&search.field).map_err(Failure::user)?;
    let mut left = Left::default();
    if unreadable > 0 {
        versions.extend(in_pieces(client, &search, &path, &mut left).await?);
    }
    let (mut found, mut newer) = (Found::new(), 0);
    for (key, index) in versions {
        match index < arguments.below.unwrap_or(u64::MAX) {
            true => found.entry(key).or_default().push(index),
            false => newer += 1,
        }
    }
    if newer > 0 {
        let results = counted(newer, "result");
        say(format_args!("warning: not erased, because --below leaves them out: {results}"));
    }
    let request = arguments.request(&keys);
    if arguments.all_versions {
        let results = counted(found.values().map(|indexes| indexes.len() as u64).sum(), "version");
        say(format_args!("the search finds {results} of {}", counted(found.len() as u64, "key")));
        return whole_rows(client, request, &search, &path, found, left).await;
    }
    tell_left(&search, left);
    // A key that keeps values may be a stream with other people's events, so it is not deleted.
    let partly = match keys.as_one() {
        Some(_) => std::mem::take(&mut found),
        None => take_partly(client, &request, &mut found, arguments.yes).await?,
    };
    let mut keeping = request.clone();
    keeping.tombstones = Some(false);
    Ok([in_requests(&request, &found), in_requests(&keeping, &partly)].concat())
}

/// The versions that the search could not read, and those among them with the text that is sought.
#[derive(Default)]
struct Left {
    unsearched: BTreeSet<u64>,
    alike: BTreeSet<u64>,
}

/// The versions of a key, the oldest first. `found` are those that match, ascending.
async fn owners(
    client: &Client,
    key: &[u8],
    found: &[u64],
    search: &Search,
    path: &FieldPath,
) -> Result<Vec<(u64, Owner)>, Failure> {
    let (mut request, mut owners) = (client.history(key), Vec::new());
    loop {
        let page = request.send().await?;
        for version in &page.versions {
            let owner = if version.kind == Kind::Delete {
                Owner::Nobody
            } else if found.binary_search(&version.index).is_ok() {
                Owner::Sought
            } else {
                let entry = client.entry(version.index).with_erasures().send().await?;
                let value = entry.version.value_bytes().unwrap_or_default();
                entry
                    .erased_by
                    .map_or_else(|| Owner::of(&value, path, &search.value), |_| Owner::Erased)
            };
            owners.push((version.index, owner));
        }
        let Some(cursor) = page.next else { break };
        request = client.history(key).cursor(cursor);
    }
    owners.reverse();
    Ok(owners)
}

/// `--all-versions`. A row can pass from one person to another, and an erasure cannot be taken back.
async fn whole_rows(
    client: &Client,
    mut request: ErasureRequest,
    search: &Search,
    path: &FieldPath,
    found: Found,
    mut left: Left,
) -> Result<Vec<ErasureRequest>, Failure> {
    let (mut whole, mut shared, mut staying) = (Found::new(), Found::new(), 0);
    let mut unnamed = BTreeSet::<u64>::new();
    for (key, mut indexes) in found {
        let mut owners = owners(client, &key, &indexes, search, path).await?;
        // Later versions must not change what a dry run has counted.
        owners.retain(|(index, _)| *index < request.below.unwrap_or(u64::MAX));
        let (taken, kept) = divide(&owners);
        unnamed.extend(taken.iter().filter(|index| indexes.binary_search(index).is_err()));
        for index in &taken {
            left.unsearched.remove(index);
            left.alike.remove(index);
        }
        staying += kept.len() as u64;
        indexes.truncate(1);
        match kept.is_empty() {
            true => whole.insert(key, indexes),
            false => shared.insert(key, taken),
        };
    }
    tell_left(search, left);
    if let Some(entries) = name(&unnamed) {
        let (versions, field) = (counted(unnamed.len() as u64, "version"), &search.field);
        say(format_args!(
            "warning: this also covers {versions} of these rows without {field}, which may be about another person: entries {entries}"
        ));
    }
    let first: Vec<_> = shared.keys().take(NAMED_MAX).map(|key| show_key(key)).collect();
    if let Some(keys) = show_keys(&first, shared.len() as u64) {
        let (versions, field) = (counted(staying, "version"), &search.field);
        say(format_args!(
            "warning: not erased: {versions} with another {field} or none, of {keys}"
        ));
        say("hint: if they are about the same person, `scribe erase KEY` erases them");
    }
    let requests = in_requests(&request, &whole);
    request.all_versions = false;
    Ok([requests, in_requests(&request, &shared)].concat())
}

fn version_of(entry: &EntryView) -> Version {
    (entry.key_bytes().unwrap_or_default(), entry.index)
}

/// Passes all results of a search to `take`, or the versions that it has left out for a reason. Returns how many are
/// not readable.
async fn each_page(
    client: &Client,
    search: &Search,
    reason: Option<Unsearched>,
    mut take: impl FnMut(&[EntryView]),
) -> Result<u64, Failure> {
    let find = client.find(search).all(true).limit(PAGE_LIMIT_MAX as u64);
    let (mut find, mut waiting) =
        (reason.into_iter().fold(find, |find, reason| find.unsearched(reason)), Waiting::default());
    loop {
        let page = waiting.page(client, search, &find).await?;
        take(&page.entries.into_iter().map(|found| found.entry).collect::<Vec<_>>());
        match page.next {
            Some(next) => find = find.cursor(next),
            None => return Ok(page.unreadable),
        }
    }
}

/// The pieces of the events that the search would find if they were whole. Notes what stays unsearched.
async fn in_pieces(
    client: &Client,
    search: &Search,
    path: &FieldPath,
    left: &mut Left,
) -> Result<Vec<Version>, Failure> {
    let (mut pieces, mut events) = (Pieces::default(), Vec::new());
    let Left { unsearched, alike } = left;
    let read = |(versions, value): (Vec<Version>, Vec<u8>)| {
        (versions, field::read(&value, path, None).map(|found| found.text.into_owned()))
    };
    let take = |page: &[EntryView]| {
        for entry in page.iter().filter(|entry| !pieces.take(&version_of(entry).0, entry)) {
            unsearched.insert(entry.index);
            if String::from_utf8_lossy(&entry.value_bytes().unwrap_or_default())
                .contains(&search.value)
            {
                alike.insert(entry.index);
            }
        }
        events.extend(pieces.join(false).into_iter().map(read));
    };
    each_page(client, search, Some(Unsearched::Unreadable), take).await?;
    events.extend(pieces.join(true).into_iter().map(read));
    let (mut found, mut count) = (Vec::new(), 0);
    for (versions, text) in events {
        match text {
            Some(text) if text == search.value => {
                count += 1;
                found.extend(versions);
            }
            Some(_) => {}
            None => unsearched.extend(versions.into_iter().map(|(_, index)| index)),
        }
    }
    unsearched.extend(pieces.left().map(|(_, index)| index));
    if count > 0 {
        let (events, versions) = (counted(count, "event"), counted(found.len() as u64, "piece"));
        say(format_args!(
            "note: among the results: {events} that the node has stored in {versions}"
        ));
    }
    Ok(found)
}

fn name(indexes: &BTreeSet<u64>) -> Option<String> {
    let first: Vec<_> = indexes.iter().take(NAMED_MAX).map(u64::to_string).collect();
    show_keys(&first, indexes.len() as u64)
}

fn tell_left(search: &Search, Left { unsearched, alike }: Left) {
    if let Some(entries) = name(&unsearched) {
        let (versions, field) = (counted(unsearched.len() as u64, "version"), &search.field);
        say(format_args!(
            "note: not searched, and not erased: {versions} without a readable {field}; entries {entries}"
        ));
        if let Some(entries) = name(&alike) {
            say(format_args!(
                "warning: these of them have the text that you search, and stay: entries {entries}"
            ));
        }
        let command = unsearched_command(search, true);
        say(format_args!("hint: `{command}` lists them, and --index erases one"));
    }
}

/// Moves out the keys that have values beside those that were found, and names them.
async fn take_partly(
    client: &Client,
    request: &ErasureRequest,
    found: &mut Found,
    erases_now: bool,
) -> Result<Found, Failure> {
    let mut names = BTreeSet::new();
    for request in in_requests(request, found) {
        names.extend(count(client, &request).await?.partly);
    }
    let partly: Found;
    (partly, *found) =
        std::mem::take(found).into_iter().partition(|(key, _)| names.contains(&show_key(key)));
    let first: Vec<_> = partly.keys().take(NAMED_MAX).map(|key| show_key(key)).collect();
    if let Some(keys) = show_keys(&first, partly.len() as u64) {
        say(format_args!("note: these keys keep other versions, and are not deleted: {keys}"));
        // Afterwards no search finds these keys.
        let way = if erases_now { "`scribe erase KEY`" } else { "--all-versions" };
        say(format_args!(
            "hint: if each key is one person's row, and no stream, {way} erases those versions, too"
        ));
    }
    Ok(partly)
}
