//! The permission to erase. It is an erasure entry, and no part of the principal's own entry.

use scribe_client::erasure_list::entries;
use scribe_client::wire::{ErasureAction, ErasureRequest, ErasureState, ErasureView};
use scribe_client::{Client, Keys};

use crate::access::reach::keys_of;
use crate::cli::common::erasure::erasures::send;
use crate::cli::output::{Failure, say};

/// The permissions that are in force.
pub(super) struct Erasers(Vec<ErasureView>);

impl Erasers {
    pub(super) async fn read(client: &Client) -> Result<Erasers, Failure> {
        let (all, _) = entries(client, Some(ErasureAction::Allow)).await?;
        Ok(Erasers(all.into_iter().filter(|one| one.state == ErasureState::InForce).collect()))
    }

    /// The permissions of a principal, each with the index of its entry.
    pub(super) fn of(&self, id: u64) -> impl Iterator<Item = (u64, Keys)> {
        let own = self.0.iter().filter(move |view| view.principal == Some(id));
        own.filter_map(|view| Some((view.index, view.keys().ok()??)))
    }

    /// The same as the names that `--erase` takes.
    pub(super) fn names(&self, id: u64) -> Vec<String> {
        self.of(id).map(|(_, keys)| String::from_utf8_lossy(&keys.start).into_owned()).collect()
    }

    /// The end of a principal's sentence.
    pub(super) fn in_words(&self, id: u64) -> String {
        self.of(id).map(|(_, keys)| format!(", erases {keys}")).collect()
    }
}

/// Makes these the principal's permissions to erase, and no others. Returns whether that changed any.
pub(super) async fn give(client: &Client, id: u64, names: &[String]) -> Result<bool, Failure> {
    let held: Vec<(u64, Keys)> = Erasers::read(client).await?.of(id).collect();
    let mut wanted: Vec<Keys> = names.iter().map(|name| keys_of(name)).collect();
    wanted.sort();
    wanted.dedup();
    let mut has_changed = false;
    // Permissions end first: after a failure the principal may do less, and never more.
    for (index, keys) in held.iter().filter(|(_, keys)| !wanted.contains(keys)) {
        send(client, &ErasureRequest::end(*index)).await?;
        has_changed = true;
        say(format_args!("p{id} no longer erases {keys}"));
    }
    for keys in &wanted {
        if held.iter().all(|(_, held)| held != keys) {
            send(client, &ErasureRequest::allow(keys, id)).await?;
            has_changed = true;
        }
        say(format_args!("p{id} erases {keys}"));
    }
    Ok(has_changed)
}
