//! Whether an order has deleted its keys. Its erase entry does not say so: only the keys' next versions do.

use scribe_proof::erasure::{Action, Erasure, Ground};
use scribe_proof::{Leaf, Receipt};

use crate::wire::{At, KeyList};
use crate::{Client, Keys};

/// An order deletes all keys of an entry or none, so the first ones stand for all.
const KEYS_ASKED: u64 = 100;

/// Remembers keys, time and result of the last entry: a transaction may name many events of one stream.
#[derive(Default)]
pub struct DeletionCheck(Option<((Keys, u64), Option<bool>)>);

impl DeletionCheck {
    /// `None` for an entry that is never repeated with deletes, and if the keys cannot be listed.
    pub async fn by(&mut self, client: &Client, receipt: &Receipt) -> Option<bool> {
        let leaf = Leaf::parse(&receipt.leaf).ok()?;
        let erasure = Erasure::of_leaf(&leaf, receipt.index).ok().filter(Erasure::erases)?;
        let Action::Erase { ground, below, .. } = erasure.action else { return None };
        if matches!(ground, Ground::Retention | Ground::Lost) {
            return None;
        }
        let asked = (erasure.keys, leaf.timestamp_ms);
        if self.0.as_ref().is_none_or(|(last, _)| *last != asked) {
            let found =
                are_deleted(client, &asked.0, below.get(), receipt.index.get(), leaf.author).await;
            self.0 = Some((asked, found));
        }
        self.0.as_ref()?.1
    }
}

/// Whether each of the keys that existed at `size` is gone, or had a tombstone of the erasure's author as its next version.
async fn are_deleted(
    client: &Client,
    keys: &Keys,
    below: u64,
    size: u64,
    author: &[u8],
) -> Option<bool> {
    let now = list(client, keys, None).await?;
    if now.keys.is_empty() {
        return Some(true);
    }
    let mut then = list(client, keys, Some(size)).await?.keys;
    // A key that was written after the count stays in any case.
    if then.iter().any(|key| key.index < below) {
        then.retain(|key| key.index < below);
    }
    for version in then {
        let key = Keys::one(&version.key_bytes().ok()?);
        let newest =
            async |at| Some(list(client, &key, Some(at)).await?.keys.pop().map(|it| it.index));
        let (mut same, mut changed) = (size, now.tree_size);
        let mut next = newest(changed).await?;
        if next.is_none() {
            continue;
        }
        while next != Some(version.index) && same + 1 < changed {
            let middle = same.midpoint(changed);
            match newest(middle).await? {
                Some(index) if index == version.index => same = middle,
                other => (changed, next) = (middle, other),
            }
        }
        if next.is_some() {
            return Some(false);
        }
        // A program may have deleted the key, and begun it anew.
        let tombstone = client.entry(same).send().await;
        if tombstone.is_ok_and(|entry| entry.author.unwrap_or_default().as_bytes() != author) {
            return Some(false);
        }
    }
    Some(true)
}

/// The first page that has keys, or the last one.
async fn list(client: &Client, keys: &Keys, size: Option<u64>) -> Option<KeyList> {
    let list = client.list().start(&keys.start).limit(KEYS_ASKED);
    let list = keys.end.iter().fold(list, |list, end| list.end(end));
    let list = size.into_iter().fold(list, |list, size| list.at(At::Size(size)));
    let mut page = list.clone().send().await.ok()?;
    while let Some(next) = page.next.take().filter(|_| page.keys.is_empty()) {
        page = list.clone().cursor(next).send().await.ok()?;
    }
    Some(page)
}
