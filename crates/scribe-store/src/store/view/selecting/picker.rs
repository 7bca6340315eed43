//! Finds the versions of some keys in the order of the ledger, from either end, at a cost that follows these keys.
//!
//! The key index is sorted by key. It answers quickly for few keys, however many versions they have. Many keys usually
//! fill much of the log, and then the log itself is the shorter way. The picker tries both, each with a growing patience.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use bytes::Bytes;
use scribe_proof::erasure::Keys;
use scribe_proof::index::LeafIndex;

use super::summary::PathTag;
use super::time_tags::TimeTags;
use crate::store::view::Store;
use crate::store::view::index::ScanRange;
use crate::store::view::types::Version;

/// Steps that the first search of the index may take in vain.
const FIRST_PATIENCE: u64 = if cfg!(any(test, feature = "simulation")) { 32 } else { 4_096 };
/// Most versions that one search keeps.
const FOUND_MAX: u64 = 1 << 17;
/// The log is the shorter way while one of so many entries is wanted.
const DENSE: u64 = 8;
/// Keys of a segment in memory that are read under one lock.
const KEYS_AT_ONCE: usize = 512;

/// Leaves that are used up from one end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stretch {
    /// What is left.
    pub leaves: Range<u64>,
    /// Whether the newest leaves come first.
    pub newest_first: bool,
}

impl Stretch {
    pub(in crate::store::view) fn front(&self) -> Option<u64> {
        if self.newest_first { self.leaves.clone().next_back() } else { self.leaves.clone().next() }
    }

    /// The next leaves, at most `count`.
    fn nearest(&self, count: u64) -> Range<u64> {
        let Range { start, end } = self.leaves;
        match self.newest_first {
            true => end.saturating_sub(count).max(start)..end,
            false => start..start.saturating_add(count).min(end),
        }
    }

    /// Uses up these leaves, and all that come before them.
    pub(in crate::store::view) fn pass(&mut self, passed: Range<u64>) {
        let Range { start, end } = &mut self.leaves;
        match self.newest_first {
            true => *end = passed.start.clamp(*start, *end),
            false => *start = passed.end.clamp(*start, *end),
        }
    }
}

/// A leaf that may be a version of the keys.
#[derive(Debug, Clone, Copy)]
pub(in crate::store::view) struct Picked {
    pub(in crate::store::view) index: LeafIndex,
    /// Known if the index has named the leaf. Then it is a version of the keys.
    pub(in crate::store::view) version: Option<Version>,
    pub(in crate::store::view) erased_by: Option<LeafIndex>,
    /// The position of its description, if it is erased and has one.
    pub(super) stream: Option<usize>,
    /// The field with its event time, if that is known and summaries can serve it.
    pub(super) time_tag: Option<PathTag>,
    /// Whether its key is known, and the query ignores it.
    pub(super) is_ignored: bool,
}

#[derive(Debug)]
pub(in crate::store::view) struct Picker<'a> {
    store: &'a Store,
    range: ScanRange,
    time_tags: &'a TimeTags<'a>,
    /// The leaves that no search has covered yet.
    pub(in crate::store::view) unsearched: Stretch,
    pub(in crate::store::view) found: VecDeque<Picked>,
    /// Leaves that the next search of the index covers.
    width: u64,
    /// Set after a search has found too many. Its leaves are then halved until the versions among them are reached, because a
    /// search that has grown across a gap would otherwise pass them again and again.
    is_bisecting: bool,
    patience: u64,
    /// Entries of other keys that the log may still yield.
    credit: u64,
}

enum Searched {
    Found(Vec<Picked>),
    TooMany,
    InVain,
}

impl<'a> Picker<'a> {
    pub(super) fn new(
        store: &'a Store,
        keys: &Keys,
        time_tags: &'a TimeTags<'a>,
        unsearched: Stretch,
    ) -> Picker<'a> {
        let credit = if keys.start.is_empty() && keys.end.is_none() { u64::MAX } else { 0 };
        // The empty key has the system entries.
        let start = if keys.start.is_empty() { vec![0] } else { keys.start.clone() };
        let (range, found) = (ScanRange { start, end: keys.end.clone() }, VecDeque::new());
        Picker {
            store,
            range,
            time_tags,
            unsearched,
            found,
            width: 1,
            is_bisecting: false,
            patience: FIRST_PATIENCE,
            credit,
        }
    }

    /// Drops these leaves, and all that come before them.
    pub(super) fn pass(&mut self, leaves: Range<u64>) {
        let is_passed = |picked: &Picked| match self.unsearched.newest_first {
            true => picked.index.get() >= leaves.start,
            false => picked.index.get() < leaves.end,
        };
        self.found.drain(..self.found.partition_point(is_passed));
        self.unsearched.pass(leaves);
    }

    /// Learns whether an entry from the log was wanted.
    pub(in crate::store::view) fn has_read(&mut self, was_wanted: bool) {
        self.credit = match was_wanted {
            true => self.credit.max(self.patience.min(self.credit.saturating_add(DENSE))),
            false => self.credit.saturating_sub(1),
        };
    }

    /// Searches once, for about `count` versions. It may find none.
    pub(in crate::store::view) fn search(&mut self, count: u64) -> io::Result<()> {
        self.is_bisecting &= self.width > count;
        self.width = self.width.max(count);
        let window = self.unsearched.nearest(if self.credit > 0 { count } else { self.width });
        let unknown = |index| Picked {
            index: LeafIndex::new(index),
            version: None,
            erased_by: None,
            stream: None,
            time_tag: self.time_tags.shared,
            is_ignored: false,
        };
        let searched = match self.credit {
            0 => self.search_index(&window, count)?,
            _ => Searched::Found(window.clone().map(unknown).collect()),
        };
        match searched {
            Searched::Found(mut found) => {
                match ((found.len() as u64) < count / 2, self.is_bisecting) {
                    (true, true) => self.width /= 2,
                    (true, false) => self.width = self.width.saturating_mul(4),
                    (false, _) => self.is_bisecting = false,
                }
                found.sort_unstable_by_key(|picked| picked.index);
                if self.unsearched.newest_first {
                    found.reverse();
                }
                self.found.extend(found);
                self.unsearched.pass(window);
            }
            Searched::TooMany => {
                (self.width, self.is_bisecting) = ((window.end - window.start) / 2, true)
            }
            Searched::InVain => {
                self.credit = self.patience / 4;
                self.patience = self.patience.saturating_mul(4);
                // A search passes all keys, however few leaves it covers.
                self.width = self.width.max(self.patience.saturating_mul(DENSE));
            }
        }
        Ok(())
    }

    fn search_index(&self, leaves: &Range<u64>, count: u64) -> io::Result<Searched> {
        let (view, mut found, mut in_vain) = (&*self.store.0, Vec::new(), 0);
        // A search that has passed many keys in vain is costly to repeat, so it keeps more.
        let found_max = |in_vain: u64| (4 * count + 4 * DENSE * in_vain).min(FOUND_MAX) as usize;
        let mut add = |key: &[u8], version: Option<Version>| {
            match version {
                Some(Version { index, kind, .. }) => {
                    let erased_by =
                        match kind == scribe_proof::LeafKind::Put && !view.mask.is_idle() {
                            true => view.mask.read(|all| all.erased_by(key, index))?,
                            false => None,
                        };
                    found.push(Picked {
                        index,
                        version,
                        erased_by,
                        stream: erased_by
                            .and_then(|_| self.time_tags.query.streams.position_of(key)),
                        time_tag: self.time_tags.of_key(key),
                        is_ignored: self.time_tags.query.ignores(key),
                    });
                }
                None => in_vain += 1,
            }
            Ok(in_vain <= self.patience && found.len() <= found_max(in_vain))
        };
        // What is not in memory here is in the index: a segment leaves memory only after that.
        let (mut unread, mut goes_on) = (leaves.clone(), true);
        while goes_on && let Some(start) = self.search_memory(&unread, &mut add, &mut goes_on)? {
            unread.end = start;
        }
        if goes_on && !unread.is_empty() {
            view.index()?.visit_among(&self.range, &unread, &mut |key, version| {
                goes_on =
                    goes_on && add(key, unread.contains(&version.index.get()).then_some(version))?;
                Ok(goes_on)
            })?;
        }
        // A segment that was sealed during its search is searched twice.
        found.sort_unstable_by_key(|picked| picked.index);
        let is_too_many = found.len() > found_max(in_vain);
        found.dedup_by_key(|picked| picked.index);
        Ok(match goes_on {
            true => Searched::Found(found),
            false if is_too_many => Searched::TooMany,
            false => Searched::InVain,
        })
    }

    /// Searches the segment with the last of these leaves, and returns its first leaf. `None` if it is not in memory.
    fn search_memory(
        &self,
        leaves: &Range<u64>,
        add: &mut impl FnMut(&[u8], Option<Version>) -> io::Result<bool>,
        goes_on: &mut bool,
    ) -> io::Result<Option<u64>> {
        let (view, mut range) = (&*self.store.0, self.range.clone());
        if leaves.is_empty() || leaves.end <= view.view.read().sealed_size().get() {
            return Ok(None);
        }
        view.sort_open();
        loop {
            let mut step: Vec<(Bytes, Option<Version>)> = Vec::new();
            let recent = view.view.read();
            let open = recent.newest_first().find(|open| open.start_size().get() < leaves.end);
            let Some(open) = open else { return Ok(None) };
            let (start, next) = (
                open.start_size().get(),
                open.some_versions(&range, leaves, KEYS_AT_ONCE, &mut step),
            );
            drop(recent);
            for (key, version) in step {
                *goes_on = *goes_on && add(&key, version)?;
            }
            match next.filter(|_| *goes_on) {
                Some(next) => range.start = next,
                None => return Ok(Some(start.max(leaves.start))),
            }
        }
    }
}
