//! Finds the keys of an import that have erased versions in the ledger.
//!
//! An erased value leaves nothing to compare a line with, so the key must tell. The list of erasures comes first: only
//! a key in the range of one costs a request.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use scribe_client::erasure_list::erases;
use scribe_client::limits::{IDEMPOTENCY_WINDOW_MS, PAGE_LIMIT_MAX};
use scribe_client::wire::{ErasureAction, ErasureView};
use scribe_client::{Client, Error};
use scribe_convert::KeyTable;
use scribe_proof::erasure::Keys;

use super::ImportError;

/// How often a running import asks for new erasures.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Keys whose versions up to a time may be erased.
struct ErasedRange {
    keys: Keys,
    newest_ms: u64,
}

pub struct ErasedKeys<'a> {
    client: &'a Client,
    /// Versions that were written before this time do not count.
    since_ms: u64,
    /// The leaf index at which the list of erasures continues.
    next: u64,
    polled: Option<Instant>,
    /// By what all keys of the range begin with.
    ranges: HashMap<Vec<u8>, Vec<ErasedRange>>,
    prefix_lengths: BTreeSet<usize>,
    /// The age of each rule of retention, by its leaf index.
    ages_ms: HashMap<u64, u64>,
    /// By key: the result of [`Self::written_ms`], or 0.
    results: KeyTable<1>,
}

impl<'a> ErasedKeys<'a> {
    /// Counts versions of any age.
    pub(super) fn all(client: &'a Client) -> Self {
        Self {
            client,
            since_ms: 0,
            next: 0,
            polled: None,
            ranges: HashMap::new(),
            prefix_lengths: BTreeSet::new(),
            ages_ms: HashMap::new(),
            results: KeyTable::default(),
        }
    }

    /// Counts the versions that an earlier run of a named import may have written.
    pub async fn recent(client: &'a Client) -> Result<Self, ImportError> {
        // Not this machine's clock: the idempotency keys of the other lines expire by the ledger's time.
        let now_ms = client.ledger().await?.published_ms.unwrap_or_default();
        Ok(Self { since_ms: now_ms.saturating_sub(IDEMPOTENCY_WINDOW_MS), ..Self::all(client) })
    }

    /// When the newest erased version of the key was written. Without the permission to read it: when it may have been.
    pub async fn written_ms(&mut self, key: &[u8]) -> Result<Option<u64>, ImportError> {
        if self.polled.is_none_or(|polled| polled.elapsed() >= POLL_INTERVAL) {
            self.poll().await?;
            self.polled = Some(Instant::now());
        }
        let prefixes = self.prefix_lengths.range(..=key.len()).map(|length| &key[..*length]);
        let ranges = prefixes.filter_map(|prefix| self.ranges.get(prefix)).flatten();
        let times = ranges.filter(|range| range.keys.has(key)).map(|range| range.newest_ms);
        let Some(newest_ms) = times.max() else { return Ok(None) };
        if let Some([found]) = self.results.get(key).map_err(ImportError::Temporary)? {
            return Ok((found > 0).then_some(found));
        }
        let found = match self.search_history(key).await {
            Err(Error::Server(problem)) if problem.status == 403 => Some(newest_ms),
            // The key is new. Or it is no valid key, which the upload reports.
            Err(Error::Server(problem)) if matches!(problem.status, 400 | 404 | 414) => None,
            Err(Error::InvalidArgument(_)) => None,
            found => found?,
        };
        self.results
            .update(key, |_| [found.unwrap_or_default()])
            .map_err(ImportError::Temporary)?;
        Ok(found)
    }

    async fn poll(&mut self) -> Result<(), ImportError> {
        loop {
            let page = self.client.erasures(self.next).limit(PAGE_LIMIT_MAX as u64).send().await?;
            page.erasures.iter().try_for_each(|entry| self.add(entry))?;
            self.next = page.next.unwrap_or(page.tree_size);
            if page.next.is_none() {
                return Ok(());
            }
        }
    }

    fn add(&mut self, entry: &ErasureView) -> Result<(), ImportError> {
        if entry.action == ErasureAction::Retain {
            self.ages_ms.insert(entry.index, entry.age_ms.unwrap_or_default());
        }
        // Retention erases in its whole prefix each day, but only old versions.
        let age_ms = entry.basis.and_then(|rule| self.ages_ms.get(&rule).copied());
        let newest_ms = entry.timestamp_ms.saturating_sub(age_ms.unwrap_or_default());
        if !erases(entry) || newest_ms < self.since_ms {
            return Ok(());
        }
        let keys =
            entry.keys().map_err(ImportError::unexpected)?.unwrap_or_else(|| Keys::prefix(b""));
        let prefix = keys.as_one().or(keys.as_prefix()).unwrap_or_default().to_vec();
        self.prefix_lengths.insert(prefix.len());
        let ranges = self.ranges.entry(prefix).or_default();
        match ranges.iter_mut().find(|range| range.keys == keys) {
            Some(range) => range.newest_ms = range.newest_ms.max(newest_ms),
            None => ranges.push(ErasedRange { keys, newest_ms }),
        }
        if self.polled.is_some() {
            self.results = KeyTable::default();
        }
        Ok(())
    }

    async fn search_history(&self, key: &[u8]) -> Result<Option<u64>, Error> {
        let history = || self.client.history(key).limit(PAGE_LIMIT_MAX as u64);
        let mut request = Some(history());
        while let Some(next) = request {
            let page = next.send().await?;
            for found in page.versions {
                if found.timestamp_ms < self.since_ms {
                    return Ok(None);
                }
                if found.erased_by.is_some() {
                    return Ok(Some(found.timestamp_ms));
                }
            }
            request = page.next.map(|cursor| history().cursor(cursor));
        }
        Ok(None)
    }
}
