//! The versions that a search could not look at. An index has them under two reserved tags, by the ledger's time.

use std::collections::BTreeSet;

use scribe_proof::Search;
use scribe_proof::erasure::{Action, Ground};
use scribe_proof::field_index::{ERASED, Place, TIME_END, UNREADABLE};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_protocol::wire::Unsearched;

use super::Proofs;
use super::answers::twice;
use super::search::{Found, Loaded, Paging, SearchError, Searching};
use crate::ledger::erasures::Logged;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::limits;
use crate::node::{Entry, ReadError};
use crate::store::order::Sorted;

/// After this time, a search says that it does not know how many versions are lost.
const COUNT_TIME_MS: u64 = 1_000;

/// The erase entries that record a loss among the keys of an index.
#[derive(Debug, Default)]
struct Losses {
    entries: BTreeSet<LeafIndex>,
    /// The puts that they name one by one.
    named: BTreeSet<LeafIndex>,
    /// The others are among so many entries.
    below: TreeSize,
}

impl Losses {
    fn cover(&self, entry: &Entry) -> bool {
        entry.erased_by.is_some_and(|by| self.entries.contains(&by))
    }
}

impl Proofs {
    /// As `Self::find`, with the versions that were not searched for `reason` in place of the results.
    pub async fn unsearched(
        &self,
        search: &Search,
        reason: Unsearched,
        paging: Paging,
        size: TreeSize,
    ) -> Result<Found, SearchError> {
        let (start, at) = paging.after.unzip();
        let counts = Paging { limit: 0, after: at.map(|at| (search.places().start, at)), ..paging };
        let found = self.find(search, counts, size).await?;
        let (searching, at) = (self.searching_for(search, reason, start).await?, found.at);
        let losses = self.losses(&searching)?;
        let Loaded { matches, page } = twice(async || {
            let sorted = self.field_runs(&searching.subject, at).await?;
            let (proofs, searching) = (self.clone(), searching.clone());
            self.on_disk(move || proofs.load_matches(&searching, &sorted, at, paging.limit))
                .await
                .map_err(SearchError::Read)
        })
        .await?;
        let entries = matches
            .into_iter()
            .filter(|(_, entry)| losses.cover(entry) == (reason == Unsearched::Lost))
            .map(|(record, entry)| (entry, record.place.time_ms))
            .collect();
        Ok(Found {
            entries,
            next: Some(page.end).filter(|end| *end < searching.places.end),
            ..found
        })
    }

    /// How many of a search's erased versions are lost. `None` if counting takes too long.
    pub async fn lost_versions(
        &self,
        search: &Search,
        at: TreeSize,
    ) -> Result<Option<u64>, SearchError> {
        let searching = self.searching_for(search, Unsearched::Lost, None).await?;
        let losses = self.losses(&searching)?;
        if losses.entries.is_empty() {
            return Ok(Some(0));
        }
        let (proofs, sorted) = (self.clone(), self.field_runs(&searching.subject, at).await?);
        Ok(self.on_disk(move || proofs.count_lost(searching, &sorted, &losses, at)).await?)
    }

    async fn searching_for(
        &self,
        search: &Search,
        reason: Unsearched,
        start: Option<Place>,
    ) -> Result<Searching, SearchError> {
        // An event of the period can be appended at any later time.
        let since = search.clone().between(Some(search.from_ms), Some(TIME_END));
        let mut searching = self.searching(&since, start).await?;
        searching.tag = if reason == Unsearched::Unreadable { UNREADABLE } else { ERASED };
        Ok(searching)
    }

    fn losses(&self, searching: &Searching) -> Result<Losses, ReadError> {
        let keys = searching.index.rule.keys();
        self.base.with_erasures(|erasures| {
            let mut losses = Losses::default();
            let is_loss = |order: &&Logged| {
                matches!(order.erasure.action, Action::Erase { ground: Ground::Lost, .. })
            };
            let orders = erasures.orders_from(LeafIndex::FIRST).iter().filter(is_loss);
            let transactions: BTreeSet<_> = orders.map(|order| order.transaction).collect();
            let of =
                |first| erasures.entries_from(first).take_while(move |it| it.transaction == first);
            for logged in transactions.into_iter().flat_map(of) {
                if let Action::Erase { ground: Ground::Lost, below, only_last } =
                    logged.erasure.action
                    && logged.erasure.erases()
                    && logged.erasure.keys.overlaps(&keys)
                {
                    losses.entries.insert(logged.index);
                    match only_last {
                        true => losses.named.extend(below.last_index()),
                        false => losses.below = losses.below.max(below),
                    }
                }
            }
            losses
        })
    }

    fn count_lost(
        &self,
        mut searching: Searching,
        sorted: &Sorted,
        losses: &Losses,
        at: TreeSize,
    ) -> Result<Option<u64>, ReadError> {
        let world = &self.base.options.world;
        let (ends_ms, mut lost) = (world.steady_ms() + COUNT_TIME_MS, 0);
        while !searching.places.is_empty() {
            let (records, page) =
                self.next_records(&searching, sorted, at, limits::PAGE_LIMIT_MAX)?;
            for index in records.iter().map(|record| record.place.index) {
                if world.steady_ms() >= ends_ms {
                    return Ok(None);
                }
                if losses.below.contains(index) || losses.named.contains(&index) {
                    lost += u64::from(
                        self.base.store.entry(index)?.is_some_and(|entry| losses.cover(&entry)),
                    );
                }
            }
            searching.places.start = page.end;
        }
        Ok(Some(lost))
    }
}
