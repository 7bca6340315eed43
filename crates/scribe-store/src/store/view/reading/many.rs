//! Reads many scattered entries. On the disk, each takes a few short reads. Evicted ones come in rounds: the next spans
//! at once, with all wanted entries that they have.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use scribe_proof::index::{LeafIndex, TreeSize};

use super::cache::ENTRY_BYTES_MAX;
use super::entry::{check_commitment, compact, entry_from};
use super::spans::{REQUESTS_MAX, Span, leaves_of};
use crate::limits::{self, MIB};
use crate::store::damage::{corrupt, is_damage};
use crate::store::segment::frame::{self, Frame};
use crate::store::segment::reader::ReadMemory;
use crate::store::view::View;
use crate::store::view::types::{Entry, Version};

/// A round asks for no further span once it has so many plain bytes.
const ROUND_BYTES: u64 = 16 * MIB as u64;
/// Guesses that assume pieces of equal size. Later ones halve what is left.
const EVEN_GUESSES: usize = 3;

/// A scan reads whole spans on the disk where so many wanted entries lie within so many leaves.
const DENSE: (usize, u64) = (4, 32);

/// An entry to read. Its version saves the search for its frame on the disk.
pub(crate) type Wanted = (LeafIndex, Option<Version>);

/// Entries in the order in which they were asked for; `None` for one beyond the tree. Blocks.
#[derive(Debug)]
pub(crate) struct Many<'a> {
    view: &'a View,
    wanted: Vec<Wanted>,
    next: usize,
    /// Entries that were read before their turn, by their place in `wanted`.
    ready: BTreeMap<usize, Entry>,
    /// After damage: it must fail only the entries that it touches.
    one_by_one: bool,
    /// The frames that a scan has read last from the disk. `None` for other readers.
    scanned: Option<Vec<Frame>>,
    memory: ReadMemory,
}

impl Iterator for Many<'_> {
    type Item = io::Result<Option<Entry>>;

    fn next(&mut self) -> Option<Self::Item> {
        let read = self.read(*self.wanted.get(self.next)?);
        self.next += 1;
        Some(read.and_then(|entry| entry.map(|entry| self.view.masked(entry)).transpose()))
    }
}

impl Many<'_> {
    /// For a reader that wants many neighbours, each once. They come from whole frames, and stay out of the cache.
    pub(in crate::store::view) fn scanning(self) -> Self {
        Self { scanned: Some(Vec::new()), ..self }
    }

    /// `None` leaves the entry to a read of its own, which also reports damage.
    fn scan(&mut self, index: LeafIndex) -> Option<Entry> {
        let (view, frames) = (self.view, self.scanned.as_mut()?);
        let find = |frames: &[Frame]| {
            let frame =
                frames.get(frames.partition_point(|it| leaves_of(it).end <= index.get()))?;
            entry_in(Some(frame).filter(|it| it.first_leaf <= index)?, index).ok()
        };
        if let Some(entry) = find(frames) {
            return Some(entry);
        }
        let (later, _) = self.wanted.get(self.next + DENSE.0)?;
        if self.one_by_one || later.get().abs_diff(index.get()) > DENSE.1 {
            return None;
        }
        frames.clear();
        let read = match view.sealed_segment_of(index) {
            Some(segment) if view.log.is_evicted(segment.number) => return None,
            Some(segment) => {
                let span = Span::of(&view.log, &segment, index);
                view.local_frames(
                    &span,
                    LeafIndex::new(span.leaves.start),
                    frames,
                    &mut self.memory,
                )
            }
            None => view.log.frame_at(view.locate(index).ok()??.0).map(|frame| frames.push(frame)),
        };
        let found = read.ok().and_then(|()| find(frames));
        self.one_by_one = found.is_none();
        found
    }

    fn read(&mut self, (index, version): Wanted) -> io::Result<Option<Entry>> {
        let view = self.view;
        if let Some(entry) = self.ready.remove(&self.next).or_else(|| self.scan(index)) {
            return Ok(Some(entry));
        }
        if let Some(entry) = view.caches.entry(index) {
            return Ok(Some(entry));
        }
        if !self.one_by_one && self.wanted.len() > 1 && view.is_evicted(index) {
            match self.round() {
                Err(error) if is_damage(&error) => self.one_by_one = true,
                round => round?,
            }
        }
        match (self.ready.remove(&self.next), version) {
            (Some(entry), _) => Ok(Some(entry)),
            (None, Some(version)) => view.load(index, version.position, version.slot).map(Some),
            (None, None) => view.load_at(index),
        }
    }

    fn round(&mut self) -> io::Result<()> {
        let view = self.view;
        let rest = self.wanted.iter().map(|(index, _)| *index).enumerate().skip(self.next);
        let (places, indexes): (Vec<usize>, Vec<LeafIndex>) = rest
            .filter(|(at, index)| {
                !self.ready.contains_key(at) && view.caches.entry(*index).is_none()
            })
            .unzip();
        let found = view.read_evicted(&indexes, true)?;
        for (at, index) in places.into_iter().zip(indexes) {
            let Some(entry) = found.get(&index) else { continue };
            let entry = compact(view.masked(entry.clone())?);
            // Erased ones, too: each field index asks for them. A repair may bring a lost value back.
            if self.scanned.is_none()
                && entry.byte_length() <= ENTRY_BYTES_MAX
                && (entry.private.is_some() || entry.erased_by.is_some())
            {
                view.caches.insert_entry(&entry);
            }
            self.ready.insert(at, entry);
        }
        let mut bytes = 0;
        self.ready.retain(|_, entry| {
            let fits = bytes < 2 * limits::PAGE_BYTES_MAX;
            bytes += entry.byte_length();
            fits
        });
        Ok(())
    }
}

/// The search for one leaf in a span of many small pieces. Each frame names its first leaf, so a piece shows on which side
/// the search goes on.
struct Guess<'a> {
    index: LeafIndex,
    /// What is left of the span.
    span: Span<'a>,
    starts: Arc<[u64]>,
}

impl<'a> Guess<'a> {
    fn piece(&self, round: usize) -> Span<'a> {
        let (cuts, Span { bytes, leaves, .. }) = (self.span.cuts(&self.starts), &self.span);
        let even = (self.index.get() - leaves.start) * (cuts.len() as u64 + 1)
            / (leaves.end - leaves.start);
        let (before, after) =
            cuts.split_at(if round < EVEN_GUESSES { even as usize } else { cuts.len() / 2 });
        let bytes = *before.last().unwrap_or(&bytes.start)..*after.first().unwrap_or(&bytes.end);
        Span { bytes, ..self.span.clone() }
    }

    /// Leaves out a piece with these frames, and all on the wrong side of it. `None` if that leads nowhere.
    fn without(mut self, piece: &Range<u64>, frames: &[Frame]) -> Option<Self> {
        let (first, end) = (leaves_of(frames.first()?).start, leaves_of(frames.last()?).end);
        let Span { bytes, leaves, .. } = &mut self.span;
        match self.index.get() < first {
            true => (bytes.end, leaves.end) = (piece.start, first),
            false => (bytes.start, leaves.start) = (piece.end, end.max(leaves.start)),
        }
        (!bytes.is_empty() && leaves.contains(&self.index.get())).then_some(self)
    }
}

/// The frames of a piece that have leaves. Some may be void: that depends on the frames before.
fn frames_with_leaves(mut bytes: Bytes) -> Vec<Frame> {
    let all = std::iter::from_fn(|| {
        let found = frame::parse(&bytes).ok()?;
        bytes = bytes.slice(found.length..);
        Some(found.frame)
    });
    all.filter(|frame| frame.count > 0 && frame.takes_leaves(TreeSize::new(frame.first_leaf.get())))
        .collect()
}

fn entry_in(frame: &Frame, index: LeafIndex) -> io::Result<Entry> {
    entry_from(frame, index, (index.get() - frame.first_leaf.get()) as u16)
}

fn among(wanted: &BTreeSet<LeafIndex>, leaves: Range<u64>) -> impl Iterator<Item = LeafIndex> {
    wanted.range(LeafIndex::new(leaves.start)..LeafIndex::new(leaves.end)).copied()
}

impl View {
    /// Reads entries as the caller takes them.
    pub(crate) fn many(&self, wanted: impl IntoIterator<Item = Wanted>) -> Many<'_> {
        let wanted = wanted.into_iter().collect();
        let ready = BTreeMap::new();
        Many {
            view: self,
            wanted,
            next: 0,
            ready,
            one_by_one: false,
            scanned: None,
            memory: ReadMemory::default(),
        }
    }

    pub(in crate::store::view) fn is_evicted(&self, index: LeafIndex) -> bool {
        self.has_evicted(index..=index)
    }

    /// Whether one of these leaves lies in an evicted segment.
    pub(in crate::store::view) fn has_evicted(&self, leaves: RangeInclusive<LeafIndex>) -> bool {
        self.log.evicted_segments() > 0 && {
            let sealed = self.log.sealed_records();
            let number_of =
                |index| sealed.partition_point(|it| !it.footer.end_size.contains(index));
            (number_of(*leaves.start())..=number_of(*leaves.end()))
                .any(|number| self.log.is_evicted(number as u32))
        }
    }

    /// Reads one entry, and caches it; `None` at or beyond the tree size.
    pub(in crate::store::view) fn load_at(&self, index: LeafIndex) -> io::Result<Option<Entry>> {
        match self.load_evicted(index)? {
            Some(entry) => Ok(Some(self.cache_entry(entry))),
            None => self
                .locate(index)?
                .map(|(position, slot)| self.load(index, position, slot))
                .transpose(),
        }
    }

    /// One entry from the archive; `None` if it is not evicted.
    pub(in crate::store::view) fn load_evicted(
        &self,
        index: LeafIndex,
    ) -> io::Result<Option<Entry>> {
        if !self.is_evicted(index) {
            return Ok(None);
        }
        let found = self.read_evicted(&[index], false);
        if found.as_ref().is_err_and(is_damage) {
            self.suspect_leaf(index);
        }
        Ok(found?.remove(&index))
    }

    /// One round: the first of these entries that are evicted, and the later ones that lie in the same spans.
    fn read_evicted(
        &self,
        indexes: &[LeafIndex],
        is_scan: bool,
    ) -> io::Result<BTreeMap<LeafIndex, Entry>> {
        let (sealed, mut wanted) =
            (self.log.sealed_records(), BTreeSet::from_iter(indexes.iter().copied()));
        let (mut spans, mut seen, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        for index in indexes {
            let segment =
                sealed.get(sealed.partition_point(|one| !one.footer.end_size.contains(*index)));
            let span = segment
                .filter(|one| self.log.is_evicted(one.number))
                .map(|one| Span::of(&self.log, one, *index));
            if let Some(span) = span.filter(|span| seen.insert(span.leaves.start)) {
                bytes += span.length();
                spans.push(span);
            }
            if bytes >= ROUND_BYTES || spans.len() >= REQUESTS_MAX {
                break;
            }
        }
        let numbers: Vec<u32> = spans.iter().map(|span| span.segment.number).collect();
        let Some(first) = numbers.first() else { return Ok(BTreeMap::new()) };
        let (mut taken, mut guesses, mut requests) = (Vec::new(), Vec::new(), 0);
        for (span, starts) in
            spans.into_iter().zip(self.log.elsewhere(*first)?.piece_starts(&numbers)?)
        {
            let own = || among(&wanted, span.leaves.clone());
            let (whole, guessed) = (span.cuts(&starts).len() + 1, own().count() * EVEN_GUESSES);
            if guessed < whole {
                guesses.extend(own().map(|index| Guess {
                    index,
                    span: span.clone(),
                    starts: Arc::clone(&starts),
                }));
            }
            requests += whole.min(guessed);
            taken.push(span);
            if requests >= REQUESTS_MAX {
                break;
            }
        }
        let mut found = self.guess(guesses, is_scan)?;
        wanted.retain(|index| !found.contains_key(index));
        let is_wanted = |leaves| among(&wanted, leaves).next().is_some();
        taken.retain(|span| is_wanted(span.leaves.clone()));
        let mut frames = Vec::new();
        for (span, bytes) in taken.iter().zip(self.read_spans(&taken, is_scan)?) {
            span.frames(bytes, is_wanted, &mut frames)?;
        }
        for frame in &frames {
            for index in among(&wanted, leaves_of(frame)) {
                found.insert(index, entry_in(frame, index)?);
            }
        }
        match found.is_empty() {
            true => Err(corrupt(format!("a leaf is not in its segment, {first}"))),
            false => Ok(found),
        }
    }

    /// The entries that guesses find. The others need their whole spans.
    fn guess(
        &self,
        mut guesses: Vec<Guess<'_>>,
        is_scan: bool,
    ) -> io::Result<BTreeMap<LeafIndex, Entry>> {
        // A void frame may claim the same index, so the tree decides.
        let is_right = |entry: &Entry| {
            let is_erased =
                || self.masked(entry.clone()).is_ok_and(|entry| entry.erased_by.is_some());
            self.check_leaf(entry.index, &entry.leaf).is_ok()
                && (check_commitment(entry).is_ok() || is_erased())
        };
        let (mut found, mut round) = (BTreeMap::new(), 0);
        while !guesses.is_empty() {
            let pieces: Vec<_> = guesses.iter().map(|guess| guess.piece(round)).collect();
            let read = pieces.iter().zip(self.read_spans(&pieces, is_scan || round > 0)?);
            for (guess, (piece, bytes)) in std::mem::take(&mut guesses).into_iter().zip(read) {
                let (index, frames) = (guess.index, frames_with_leaves(bytes));
                let claims = frames.iter().filter(|frame| leaves_of(frame).contains(&index.get()));
                match claims.filter_map(|frame| entry_in(frame, index).ok()).find(is_right) {
                    Some(entry) => drop(found.insert(index, entry)),
                    None => guesses.extend(guess.without(&piece.bytes, &frames)),
                }
            }
            round += 1;
        }
        Ok(found)
    }
}
