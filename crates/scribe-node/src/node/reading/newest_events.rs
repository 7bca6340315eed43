//! Finds when each described log last received an event, for the metric that reveals a silent log.
//!
//! A log that is one key needs one lookup. A prefix may have millions of keys, and the key index is not ordered by time, so
//! each call continues a pass over those keys for a bounded number of steps. Writes do no work for this.

use std::io;

use scribe_proof::description::Descriptions;
use scribe_proof::index::LeafIndex;

use super::Reading;
use crate::store::{ScanRange, Store};
use crate::world::blocking;

/// The keys that one call looks at, shared equally among the logs that are prefixes.
const STEPS_PER_CALL: usize = 20_000;

/// When a described log last received an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewestEvent {
    /// The key or prefix of the description.
    pub keys: String,
    /// The ledger's time of its newest version, or 0 if it has none.
    pub appended_ms: u64,
}

/// What the calls so far have found.
#[derive(Debug, Default)]
pub(super) struct NewestEvents {
    list: Descriptions,
    /// One for each description of `list`.
    searches: Vec<LogSearch>,
}

#[derive(Debug, Default, Clone)]
struct LogSearch {
    /// The key at which the current pass continues. `None` between passes.
    next: Option<Vec<u8>>,
    /// Until a first pass has ended, `newest` may be far too old.
    has_seen_all: bool,
    /// `None` if no version was found.
    newest: Option<LeafIndex>,
    appended_ms: u64,
}

impl Reading {
    /// The newest event of each description that is not ignored. It never reads the archive.
    /// A log is omitted while its first pass is unfinished, and all are omitted if the list or the key index is unreadable.
    pub async fn newest_events(&self) -> Vec<NewestEvent> {
        let Ok(Some(version)) = self.newest_list().await else { return Vec::new() };
        let is_cached = self.descriptions.lock().as_ref().is_some_and(|it| it.0 == version);
        if !is_cached && self.base.store.is_evicted(version) {
            return Vec::new();
        }
        let Ok((_, list)) = self.descriptions("", Some(version)).await else { return Vec::new() };
        let mut known = self.newest_events.clone().lock_owned().await;
        let store = self.base.store.clone();
        blocking::io(move || known.advance(&store, list)).await.unwrap_or_default()
    }
}

impl NewestEvents {
    /// Blocks.
    fn advance(&mut self, store: &Store, list: Descriptions) -> io::Result<Vec<NewestEvent>> {
        if list != self.list {
            *self = NewestEvents { searches: vec![LogSearch::default(); list.len()], list };
        }
        let logs = || self.list.iter().enumerate().filter(|(_, it)| !it.is_ignored());
        let prefixes = logs().filter(|(_, it)| it.keys().ends_with('/')).count();
        let steps = STEPS_PER_CALL.div_ceil(prefixes.max(1));
        let (size, mut all) = (store.applied_size(), Vec::new());
        for (position, log) in logs() {
            let (search, keys) = (&mut self.searches[position], log.keys().as_bytes());
            let found = if keys.ends_with(b"/") {
                let mut range = ScanRange::prefix(keys);
                range.start = search.next.take().unwrap_or(range.start);
                let scanned = store.scan_steps(&range, size, steps, steps)?;
                search.next = scanned.next;
                let own =
                    scanned.keys.iter().filter(|it| self.list.position_of(&it.0) == Some(position));
                own.map(|(_, version)| version.index).max()
            } else {
                store.latest(keys, size)?.map(|version| version.index)
            };
            if let Some(index) = found.filter(|_| found > search.newest) {
                search.appended_ms = appended_ms(store, index)?;
                search.newest = found;
            }
            search.has_seen_all |= search.next.is_none();
            if search.has_seen_all {
                all.push(NewestEvent {
                    keys: log.keys().to_owned(),
                    appended_ms: search.appended_ms,
                });
            }
        }
        Ok(all)
    }
}

/// For an evicted entry, this is the time of its segment's last entry, which is known without the archive.
fn appended_ms(store: &Store, index: LeafIndex) -> io::Result<u64> {
    if store.is_evicted(index) {
        let sealed = store.log().sealed_records();
        let at = sealed.partition_point(|segment| !segment.footer.end_size.contains(index));
        return Ok(sealed.get(at).map_or(0, |segment| segment.footer.last_timestamp_ms));
    }
    store.entry(index)?.map_or(Ok(0), |entry| Ok(entry.parsed()?.timestamp_ms))
}
