//! Finds all versions of a row that `scribe postgres` has stored, under each key that the row has had.
//!
//! A *stay* is the versions of one key up to a tombstone. The next stay of that key may be another row. When a row moves, the
//! last version of one stay and the first of the next name each other's keys (docs/from-postgresql.md).

use std::collections::VecDeque;
use std::io;

use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;
use scribe_protocol::names::operation::{DELETE, INSERT};
pub(super) use scribe_protocol::names::{FORMER_KEY, LSN, MIGRATION, NEXT_KEY, OPERATION};

use crate::limits::PAGE_LIMIT_MAX;
use crate::store::Store;

/// The two versions of a move are neighbours, unless the connector's position comes between them.
const MOVE_DISTANCE_MAX: u64 = 4;

#[derive(Clone, PartialEq)]
pub(super) struct Stay {
    pub(super) key: Vec<u8>,
    /// Ascending, and not empty.
    pub(super) puts: Vec<u64>,
    pub(super) has_ended: bool,
}

impl Stay {
    /// The version that would have this link.
    pub(super) fn end_with(&self, link: &str) -> u64 {
        self.puts[if link == FORMER_KEY { 0 } else { self.puts.len() - 1 }]
    }
}

/// Each call blocks.
pub(super) struct RowReader<'a> {
    pub(super) store: &'a Store,
    pub(super) size: TreeSize,
}

impl RowReader<'_> {
    /// The oldest first.
    pub(super) fn stays(&self, key: &[u8]) -> io::Result<Vec<Stay>> {
        let mut versions = Vec::<(u64, bool)>::new();
        loop {
            let below = versions.last().map_or(self.size, |oldest| TreeSize::new(oldest.0));
            let page = self.store.history(key, below, PAGE_LIMIT_MAX)?;
            if page.is_empty() {
                break;
            }
            versions.extend(
                page.iter().map(|version| (version.index.get(), version.kind == LeafKind::Delete)),
            );
        }
        versions.reverse();
        let stay = |versions: &[(u64, bool)]| {
            let puts = Vec::from_iter(
                versions.iter().filter(|version| !version.1).map(|version| version.0),
            );
            (!puts.is_empty()).then(|| Stay {
                key: key.to_vec(),
                has_ended: puts.len() < versions.len(),
                puts,
            })
        };
        Ok(versions.split_inclusive(|version| version.1).filter_map(stay).collect())
    }

    /// One pair of a version's metadata. `None` also if the version is erased.
    pub(super) fn pair(&self, index: u64, name: &str) -> io::Result<Option<String>> {
        match self.store.entry(LeafIndex::new(index))? {
            Some(entry) if entry.private.is_some() => {
                Ok(entry.metadata()?.get(name).map(str::to_owned))
            }
            _ => Ok(None),
        }
    }

    fn is_erased(&self, index: u64) -> io::Result<bool> {
        Ok(self.store.entry(LeafIndex::new(index))?.is_some_and(|entry| entry.erased_by.is_some()))
    }

    /// The stay at the other half of a DELETE and an INSERT that follow each other in one commit, at two keys under `prefix`.
    /// PostgreSQL sends a row's move to another partition so. An erased version may have been either half.
    pub(super) fn partition_move(
        &self,
        stay: &Stay,
        link: &str,
        prefix: &str,
    ) -> io::Result<Option<Stay>> {
        let own = stay.end_with(link);
        let (operations, near) = if link == FORMER_KEY {
            ([INSERT, DELETE], own.saturating_sub(MOVE_DISTANCE_MAX)..=own)
        } else {
            ([DELETE, INSERT], own..=own + MOVE_DISTANCE_MAX)
        };
        if self.pair(own, OPERATION)?.is_some_and(|found| found != operations[0])
            || link == NEXT_KEY && !stay.has_ended
        {
            return Ok(None);
        }
        for index in near {
            let Some(entry) = self.store.entry(LeafIndex::new(index))? else { break };
            let key = entry.parsed()?.key;
            if key != stay.key
                && key.starts_with(prefix.as_bytes())
                && self.pair(index, OPERATION)?.as_deref() == Some(operations[1])
                && self.commit_of(index)? == self.commit_of(own)?
            {
                return Ok(self.stays(key)?.into_iter().find(|other| other.puts.contains(&index)));
            }
        }
        Ok(None)
    }

    /// The LSN of a version's commit. For an erased version, the position that ends its transaction still has that.
    fn commit_of(&self, index: u64) -> io::Result<Option<String>> {
        #[derive(Default, serde::Deserialize)]
        struct Position {
            parts: Vec<(String, usize)>,
        }
        let entry = self.store.entry(LeafIndex::new(index))?;
        let Some(entry) = entry.filter(|it| it.private.is_none()) else {
            return self.pair(index, LSN);
        };
        let leaf = entry.parsed()?;
        let last = index + u64::from(leaf.transaction_length - 1 - leaf.transaction_position);
        let value =
            self.store.entry(LeafIndex::new(last))?.map(|it| it.value()).unwrap_or_default();
        let Position { parts } = serde_json::from_slice(&value).unwrap_or_default();
        let mut commits = parts.iter().flat_map(|(lsn, count)| std::iter::repeat_n(lsn, *count));
        Ok(commits.nth(leaf.transaction_position.into()).cloned())
    }

    /// Whether the database may still have the row of this stay, also in a detached partition.
    pub(super) fn may_exist(&self, stay: &Stay) -> io::Result<bool> {
        Ok(!stay.has_ended
            || self.pair(stay.end_with(NEXT_KEY), OPERATION)?.as_deref() == Some("detach"))
    }

    /// The stays of this one's row, the oldest first. All are under `prefix`.
    pub(super) fn row(&self, stay: Stay, prefix: &str) -> io::Result<VecDeque<Stay>> {
        let mut row = VecDeque::from([stay]);
        let is_new = |row: &VecDeque<Stay>, other: &Stay| {
            other.key.starts_with(prefix.as_bytes()) && !row.contains(other)
        };
        while let Some(former) =
            self.linked(&row[0], FORMER_KEY, NEXT_KEY)?.filter(|other| is_new(&row, other))
        {
            row.push_front(former);
        }
        while let Some(next) = self
            .linked(&row[row.len() - 1], NEXT_KEY, FORMER_KEY)?
            .filter(|other| is_new(&row, other))
        {
            row.push_back(next);
        }
        Ok(row)
    }

    /// The stay that `link` leads to, and that leads back. An erasure takes a link with its version. Then one link is enough, if
    /// the two versions are neighbours.
    fn linked(&self, stay: &Stay, link: &str, back: &str) -> io::Result<Option<Stay>> {
        let own = stay.end_with(link);
        let leads_back = |index| {
            Ok::<_, io::Error>(
                self.pair(index, back)?.is_some_and(|key| key.as_bytes() == stay.key),
            )
        };
        // The version at the new key comes first.
        let near = if link == FORMER_KEY {
            own + 1..=own + MOVE_DISTANCE_MAX
        } else {
            own.saturating_sub(MOVE_DISTANCE_MAX)..=own
        };
        let mut key = self.pair(own, link)?.map(String::into_bytes);
        if key.is_none() && self.is_erased(own)? {
            for index in near.clone() {
                if leads_back(index)?
                    && let Some(entry) = self.store.entry(LeafIndex::new(index))?
                {
                    key = Some(entry.parsed()?.key.to_vec());
                }
            }
        }
        let mut others = key.map(|key| self.stays(&key)).transpose()?.unwrap_or_default();
        others.sort_by_key(|other| other.end_with(back).abs_diff(own));
        for other in others {
            let end = other.end_with(back);
            if leads_back(end)? || (near.contains(&end) && self.is_erased(end)?) {
                return Ok(Some(other));
            }
        }
        Ok(None)
    }
}
