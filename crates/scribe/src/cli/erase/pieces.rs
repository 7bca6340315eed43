//! Events that a node has stored in pieces. No index or query can read them, so `scribe erase` joins and reads them.

use std::collections::BTreeMap;

use scribe_client::wire::EntryView;

/// A version, by key and index.
pub(super) type Version = (Vec<u8>, u64);

#[derive(Debug)]
struct Piece {
    /// From 1.
    number: usize,
    all: usize,
    bytes: Vec<u8>,
}

/// The pieces of events that are not whole yet.
#[derive(Debug, Default)]
pub(super) struct Pieces(BTreeMap<Version, Piece>);

impl Pieces {
    /// Keeps the entry if it is a piece, and says so.
    pub(super) fn take(&mut self, key: &[u8], entry: &EntryView) -> bool {
        let piece = || {
            let (number, all) = entry.metadata.get("piece")?.split_once('/')?;
            Some(Piece {
                number: number.parse().ok()?,
                all: all.parse().ok()?,
                bytes: entry.value_bytes().ok()?,
            })
        };
        piece().map(|piece| self.0.insert((key.to_vec(), entry.index), piece)).is_some()
    }

    /// Removes each whole event, and returns its versions with its value. Pieces come in any
    /// order, so until `is_end` only neighbouring entries are sure to belong together.
    pub(super) fn join(&mut self, is_end: bool) -> Vec<(Vec<Version>, Vec<u8>)> {
        let all: Vec<_> = self.0.iter().collect();
        let events = all.chunk_by(|((key, index), one), ((next_key, next_index), next)| {
            key == next_key
                && (Some(next.number), next.all) == (one.number.checked_add(1), one.all)
                && (is_end || *next_index == index + 1)
        });
        let read = |event: &[(&Version, &Piece)]| {
            let value =
                event.iter().map(|(_, piece)| &piece.bytes[..]).collect::<Vec<_>>().concat();
            (event.iter().map(|(version, _)| (*version).clone()).collect::<Vec<_>>(), value)
        };
        let whole: Vec<_> =
            events.filter(|event| event.len() == event[0].1.all).map(read).collect();
        whole
            .iter()
            .flat_map(|(versions, _)| versions)
            .for_each(|version| drop(self.0.remove(version)));
        whole
    }

    /// The pieces of events that never became whole.
    pub(super) fn left(self) -> impl Iterator<Item = Version> {
        self.0.into_keys()
    }
}
