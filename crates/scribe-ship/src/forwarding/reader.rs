//! Reads the next versions, and notices when the ledger no longer has the last one.
//!
//! Each query begins at the last version that was read, and compares its leaf hash. A cursor would not do: after a restore, it
//! would continue in a divergent history.

use std::time::{Duration, Instant};

use scribe_client::limits::PAGE_LIMIT_MAX;
use scribe_client::wire::{At, QueryEntry, QueryPage};
use scribe_client::{Client, ErrorCode, QueryRequest};
use scribe_proof::readable::show_key;

use super::error::Error;
use super::options::Options;
use super::outage::Outage;
use super::record::Record;
use super::state::Position;
use crate::sources::remote::may_pass;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A ledger that seems unchanged is queried after this time: a restore may have left it with the same size.
const QUERY_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Page {
    pub(super) records: Vec<Record>,
    pub(super) tree_size: u64,
    /// The page ends with the last version that the ledger had at this time.
    pub(super) complete_at: Option<Instant>,
}

pub(super) struct Reader<'a> {
    client: &'a Client,
    options: &'a Options,
    /// The ledger's size at the first page.
    first_size: Option<u64>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(client: &'a Client, options: &'a Options) -> Self {
        Self { client, options, first_size: None }
    }

    /// The newest version whose index is below `from`.
    pub(super) async fn find_last_before(&self, from: u64) -> Result<Option<Position>, Error> {
        self.patiently(|| self.query_last_before(from)).await
    }

    async fn query_last_before(&self, from: u64) -> Result<Option<Position>, Error> {
        let position = |found: &QueryEntry| Position {
            index: found.entry.index,
            leaf_hash: found.entry.leaf_hash,
        };
        let mut request = QueryRequest::new(&self.options.prefix, "")?;
        let size = self
            .client
            .query(&request)
            .without_summary()
            .next(1)
            .await?
            .map_or(0, |page| page.tree_size);
        if from > size {
            return Err(Error::FromBeyondEnd { from, size });
        }
        request.at = Some(At::Size(from));
        let (mut pages, mut last) = (self.client.query(&request).without_summary(), None);
        while last.is_none()
            && let Some(page) = pages.next(1).await?
        {
            last = page.entries.first().map(position);
        }
        // A node rounds `at` down to the end of a transaction, and `from` may lie within the next transaction.
        request.since = last.map(|last| last.index);
        (request.at, request.oldest_first) = (None, true);
        let mut pages = self.client.query(&request).without_summary();
        while let Some(page) = pages.next(PAGE_LIMIT_MAX as u64).await? {
            let earlier = page.entries.partition_point(|found| found.entry.index < from);
            last = page.entries[..earlier].last().map(position).or(last);
            if earlier < page.entries.len() {
                break;
            }
        }
        Ok(last)
    }

    /// The index at which forwarding ends.
    pub(super) fn end(&self) -> u64 {
        self.first_size.filter(|_| self.options.until_now).unwrap_or(u64::MAX)
    }

    /// The next versions after the position `last`.
    pub(super) async fn next_page(&mut self, last: Option<Position>) -> Result<Page, Error> {
        let began = Instant::now();
        let page = loop {
            match self.patiently(|| self.query(last)).await? {
                Some(page) => break page,
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        };
        if self.first_size.is_none() {
            self.say_notes(&page);
            self.first_size = Some(page.tree_size);
        }
        let wanted = page.entries.iter().take_while(|found| found.entry.index < self.end());
        let records = Vec::from_iter(wanted.map(|found| self.options.format.record(found)));
        let is_complete = page.next.is_none() || records.len() < page.entries.len();
        Ok(Page { records, tree_size: page.tree_size, complete_at: is_complete.then_some(began) })
    }

    fn say_notes(&self, page: &QueryPage) {
        let Options { prefix, say, .. } = self.options;
        let name = show_key(prefix.as_bytes());
        if page.empty && prefix.ends_with('/') {
            say(&format!("note: nothing was written below `{name}` yet"));
        } else if page.empty && !prefix.is_empty() {
            say(&format!(
                "note: the key `{name}` has no version yet; `{name}/` names the keys below it"
            ));
        }
        page.notes.iter().for_each(|note| say(&format!("note: {note}")));
    }

    /// Also returns after an error, which the next query meets again.
    pub(super) async fn wait_for_other_size(&self, size: u64) {
        let began = Instant::now();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let is_same = self.client.ledger().await.is_ok_and(|ledger| ledger.tree_size == size);
            if !is_same || began.elapsed() >= QUERY_INTERVAL {
                return;
            }
        }
    }

    /// Repeats the request while the ledger is unreachable.
    async fn patiently<T, F>(&self, request: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        // A token that was wrong from the start is a mistake, and no rotation.
        let waits_for_token = self.options.has_token_file && self.first_size.is_some();
        let mut outage = Outage::new(self.options);
        loop {
            match request().await {
                Ok(found) => {
                    outage.end("the ledger takes requests again");
                    return Ok(found);
                }
                Err(Error::Ledger(error))
                    if may_pass(&error, waits_for_token)
                        || error.code() == Some(ErrorCode::Future) =>
                {
                    outage.pause(error.into(), Duration::ZERO).await?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// The first page with versions after the last one, or else the query's last page. `None`: ask again.
    async fn query(&self, last: Option<Position>) -> Result<Option<QueryPage>, Error> {
        let mut request = QueryRequest::new(&self.options.prefix, "")?;
        request.since = last.map(|last| last.index);
        request.oldest_first = true;
        let mut pages = self.client.query(&request).without_summary();
        let mut unconfirmed = last;
        while let Some(mut page) = pages.next(PAGE_LIMIT_MAX as u64).await? {
            if let Some(last) = unconfirmed {
                if page.tree_size <= last.index {
                    return self.expect_lag(last, page.tree_size).await.map(|()| None);
                }
                if page.entries.is_empty() && page.next.is_some() {
                    continue;
                }
                expect_same(last, page.entries.first())?;
                page.entries.remove(0);
                unconfirmed = None;
            }
            if !page.entries.is_empty() || page.next.is_none() {
                return Ok(Some(page));
            }
        }
        Ok(None)
    }

    /// A read replica may have fewer entries than were forwarded. It never says that an entry does not exist.
    async fn expect_lag(&self, last: Position, size: u64) -> Result<(), Error> {
        match self.client.entry(last.index).send().await {
            Err(error) if error.code() == Some(ErrorCode::NotFound) => {
                Err(divergent_history(last, format!("the ledger has only {size} entries")))
            }
            Err(error) if error.code() != Some(ErrorCode::Forbidden) => Err(error.into()),
            // The ledger has such an entry now, and the next query compares it.
            _ => Ok(()),
        }
    }
}

fn expect_same(last: Position, first: Option<&QueryEntry>) -> Result<(), Error> {
    match first.map(|found| &found.entry).filter(|entry| entry.index == last.index) {
        Some(entry) if entry.leaf_hash == last.leaf_hash => Ok(()),
        Some(entry) => {
            Err(divergent_history(last, format!("in the ledger it has {}", entry.leaf_hash)))
        }
        None => {
            Err(divergent_history(last, "in the ledger, that entry is of another key".to_owned()))
        }
    }
}

fn divergent_history(Position { index, leaf_hash }: Position, found: String) -> Error {
    Error::DivergentHistory { index, leaf_hash, found }
}
