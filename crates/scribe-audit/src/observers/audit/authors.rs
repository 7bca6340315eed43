//! Compares the authors of entries with the access entries. Pure.

use std::collections::BTreeSet;

use scribe_client::wire::AccessChange;
use scribe_proof::author::Author;
use scribe_proof::leaf::{Leaf, SystemKind};

use crate::access::rules::parse;

/// Who wrote, and who was removed, in a part of the ledger. Entries come in order.
#[derive(Debug, Clone, Default)]
pub(crate) struct Authors {
    wrote: BTreeSet<u64>,
    removed: BTreeSet<u64>,
}

impl Authors {
    /// Takes the next entry.
    ///
    /// # Errors
    /// Its author was removed before it.
    pub(crate) fn follow(&mut self, leaf: &Leaf<'_>) -> Result<(), String> {
        if leaf.system_kind() == Some(SystemKind::Access) {
            let change = parse(leaf.body).map(|record| record.change);
            if let Some(AccessChange::Remove { id }) = change {
                self.removed.insert(id);
            }
            return Ok(());
        }
        let Some(author) = Author::of(leaf.author).principal_id() else { return Ok(()) };
        if self.removed.contains(&author) {
            return Err(written_after_removal(author));
        }
        self.wrote.insert(author);
        Ok(())
    }

    /// Takes the part of the ledger behind this one.
    ///
    /// # Errors
    /// One of its authors was removed before it.
    pub(crate) fn append(&mut self, later: Authors) -> Result<(), String> {
        if let Some(author) = self.removed.intersection(&later.wrote).next() {
            return Err(written_after_removal(*author));
        }
        self.wrote.extend(later.wrote);
        self.removed.extend(later.removed);
        Ok(())
    }
}

fn written_after_removal(author: u64) -> String {
    format!("an entry is by p{author}, which an earlier entry removed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use scribe_client::wire::{ACCESS_VERSION, AccessRecord};
    use scribe_proof::Hash;
    use scribe_proof::leaf::LeafKind;

    #[test]
    fn entry_by_a_removed_principal_is_found_in_one_part_and_across_parts() {
        let change = AccessChange::Remove { id: 7 };
        let record = AccessRecord { version: ACCESS_VERSION, node: 1, uid: 0, change };
        let body = serde_json::to_vec(&record).unwrap();
        let entry = Leaf {
            timestamp_ms: 1,
            commitment: Hash([1; 32]),
            key: b"key",
            author: b"p7",
            ..Leaf::PUT
        };
        let kind = (LeafKind::System, SystemKind::Access as u16);
        let removal = Leaf { kind: kind.0, subtype: kind.1, author: b"n1", body: &body, ..entry };
        let part = |leaves: &[Leaf<'_>]| {
            let mut authors = Authors::default();
            leaves.iter().try_for_each(|leaf| authors.follow(leaf)).map(|()| authors)
        };
        let other = Leaf { author: b"p70", ..entry };
        assert!(part(&[entry, removal, other]).is_ok());
        assert!(part(&[entry, removal, entry]).unwrap_err().contains("p7,"));
        let mut first = part(&[entry, removal]).unwrap();
        first.append(part(&[other]).unwrap()).unwrap();
        assert!(first.append(part(&[entry]).unwrap()).is_err());
    }
}
