//! Completes a query with what its verdict needs beside the counts of its own versions: gaps, notes, and the time that it covers.

use std::io;

use futures::future::BoxFuture;
use scribe_proof::index::TreeSize;
use scribe_proof::query::{Gap, Question, Tally, gaps_of};
use scribe_protocol::wire::QueryNote;

use super::query::{Page, PageWanted, QueryError, Start, page, size_before};
use super::sources::count_gaps;
use super::{At, Reading, has_no_version};
use crate::node::ReadError;
use crate::store::Store;
use crate::world::blocking;

impl Reading {
    /// Reads one page. `turn` is kept as long as the work lasts, even if the caller has gone. Damage is an error, never a
    /// count.
    pub fn query(
        &self,
        wanted: PageWanted,
        start: Start,
        turn: Box<dyn Send>,
    ) -> BoxFuture<'_, Result<Page, QueryError>> {
        Box::pin(async move {
            let (prefix, query) = (wanted.prefix.clone(), wanted.query.clone());
            let read = move |store: &Store| {
                let mut found = page(store, &wanted, start.clone())?;
                if let Start::First { leaves, appended_since_ms } = start {
                    let asked = (&wanted.prefix[..], &wanted.query);
                    found.tally.add(&count_gaps(store, asked, &leaves, appended_since_ms)?);
                }
                Ok::<_, QueryError>(found)
            };
            let mut page = self.in_plain_turn(turn, read).await??;
            let of_tables =
                self.table_notes(&prefix, &query, &page.tally, &page.connector_names).await?;
            let of_tables = of_tables.defect.into_iter().chain(of_tables.advice);
            page.notes.extend(of_tables.map(|text| QueryNote::new("table", text)));
            page.notes.extend(page.stream_gaps.notes(&query.streams));
            Ok(page)
        })
    }

    /// The ledger's time up to which a query of the first `size` entries covers it. `at` is what the user has named, if anything.
    pub async fn as_of_ms(&self, at: Option<At>, size: TreeSize) -> Result<u64, ReadError> {
        let now_ms = self.base.ledger_time_ms();
        Ok(match at {
            None => now_ms,
            Some(At::Time { timestamp_ms }) => timestamp_ms,
            Some(At::Size(_)) => self.covered_until_ms(size, now_ms).await?,
        })
    }

    /// The last millisecond up to `now_ms` whose entries all lie below `size`.
    pub(crate) async fn covered_until_ms(
        &self,
        size: TreeSize,
        now_ms: u64,
    ) -> Result<u64, ReadError> {
        Ok(match self.base.store.read_entry(size.next_index()).await? {
            Some(next) => now_ms.min(next.parsed()?.timestamp_ms.saturating_sub(1)),
            None => now_ms,
        })
    }

    /// Why a signed result of this question, with these counts, would be inconclusive.
    pub async fn gaps(&self, asked: Question, tally: Tally) -> Result<Vec<Gap>, ReadError> {
        let store = self.base.store.clone();
        Ok(blocking::io(move || Ok(gaps_of(&asked, &tally, Self::is_empty(&store, &asked)?)))
            .await?)
    }

    /// Whether the prefix has no version that the question could cover. Blocks.
    pub(crate) fn is_empty(store: &Store, asked: &Question) -> io::Result<bool> {
        let end = match asked.query.until_ms.filter(|_| asked.query.time.is_none()) {
            Some(until_ms) => asked.at.min(size_before(store, until_ms)?),
            None => asked.at,
        };
        has_no_version(store, asked.keys(), TreeSize::new(end))
    }
}
