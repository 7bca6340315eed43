//! Events that a node has stored in pieces. No index or query can read them, so an erasure by content joins and reads them.

use std::collections::{BTreeMap, BTreeSet};

/// A version, by key and index.
pub(super) type Version = (Vec<u8>, u64);

#[derive(Debug)]
struct Piece {
    /// From 1.
    number: usize,
    all: usize,
    /// The first leaf of its transaction.
    transaction: u64,
    bytes: Vec<u8>,
}

/// The pieces of events that are not whole yet.
#[derive(Debug, Default)]
pub(super) struct Pieces(BTreeMap<Version, Piece>);

impl Pieces {
    /// Keeps a version if `label`, the text of its metadata `piece`, marks it as a piece, and says so. `position` is its
    /// position in its transaction.
    pub(super) fn take(
        &mut self,
        version: Version,
        position: u64,
        label: &str,
        bytes: Vec<u8>,
    ) -> bool {
        let piece = || {
            let (number, all) = label.split_once('/')?;
            Some(Piece {
                number: number.parse().ok()?,
                all: all.parse().ok()?,
                transaction: version.1.checked_sub(position)?,
                bytes,
            })
        };
        piece().map(|piece| self.0.insert(version, piece)).is_some()
    }

    /// Removes each whole event, and returns its versions with its value.
    ///
    /// A piece does not name its event, and the transactions of two senders may alternate. So pieces of several
    /// transactions are joined only at the end, and only if no stray piece could belong to them.
    pub(super) fn join(&mut self, is_end: bool) -> Vec<(Vec<Version>, Vec<u8>)> {
        let mut whole = self.join_runs(false);
        if is_end {
            whole.append(&mut self.join_runs(true));
        }
        whole
    }

    fn join_runs(&mut self, spans_transactions: bool) -> Vec<(Vec<Version>, Vec<u8>)> {
        let all: Vec<_> = self.0.iter().collect();
        let runs = all.chunk_by(|((key, _), one), ((next_key, _), next)| {
            key == next_key
                && (Some(next.number), next.all) == (one.number.checked_add(1), one.all)
                && (spans_transactions || next.transaction == one.transaction)
        });
        let kind = |run: &[(&Version, &Piece)]| (run[0].0.0.clone(), run[0].1.all);
        let (events, strays): (Vec<_>, Vec<_>) = runs.partition(|run| run.len() == run[0].1.all);
        let strays: BTreeSet<_> = strays.into_iter().map(kind).collect();
        let read = |event: &[(&Version, &Piece)]| {
            let value =
                event.iter().map(|(_, piece)| &piece.bytes[..]).collect::<Vec<_>>().concat();
            (event.iter().map(|(version, _)| (*version).clone()).collect::<Vec<_>>(), value)
        };
        let is_sure = |event: &&[_]| !spans_transactions || !strays.contains(&kind(event));
        let whole: Vec<_> = events.into_iter().filter(is_sure).map(read).collect();
        whole
            .iter()
            .flat_map(|(versions, _)| versions)
            .for_each(|version| drop(self.0.remove(version)));
        whole
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values that halves give. Each has its number, its transaction and one byte.
    fn joined(halves: &[(usize, u64, u8)]) -> Vec<Vec<u8>> {
        let piece = |(index, (number, transaction, byte)): (u64, &(usize, u64, u8))| {
            let piece =
                Piece { number: *number, all: 2, transaction: *transaction, bytes: vec![*byte] };
            ((b"k".to_vec(), index), piece)
        };
        let mut pieces = Pieces((0..).zip(halves).map(piece).collect());
        let all = [pieces.join(false), pieces.join(true)].concat();
        all.into_iter().map(|(_, value)| value).collect()
    }

    #[test]
    fn pieces_of_two_senders_are_never_mixed() {
        assert_eq!(
            joined(&[(1, 0, b'a'), (2, 1, b'a'), (1, 2, b'b'), (2, 3, b'b')]),
            [b"aa", b"bb"]
        );
        assert!(joined(&[(1, 0, b'a'), (1, 1, b'b'), (2, 2, b'a'), (2, 3, b'b')]).is_empty());
        assert_eq!(
            joined(&[(1, 0, b'a'), (1, 1, b'b'), (2, 1, b'b'), (2, 3, b'a')]),
            [b"bb", b"aa"]
        );
    }
}
