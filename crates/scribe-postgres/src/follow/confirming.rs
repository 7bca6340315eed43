//! Decides how much WAL the database may forget. If the ledger has an archive, that is only what the archive holds, so the
//! database can send again whatever a loss of all the ledger's machines destroys. Pure.

use std::collections::VecDeque;

use crate::lsn::Lsn;

/// While the store is unreachable, a further position replaces the newest.
const WAITING_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// `false` until the ledger has said so.
    lacks_archive: bool,
    /// Saved positions that the archive may lack, each after the tree size that ends with it. Ascending.
    waiting: VecDeque<(u64, Lsn)>,
    archived: Lsn,
}

impl Confirmations {
    /// The LSN to confirm, if the ledger has the position `saved`.
    pub(super) fn allowed(&self, saved: Lsn) -> Lsn {
        if self.lacks_archive { saved } else { self.archived }
    }

    /// Notes the newest saved position, and the size of the ledger's archive, if it has one.
    pub(super) fn note(&mut self, (tree_size, saved): (u64, Lsn), archived_size: Option<u64>) {
        self.lacks_archive = archived_size.is_none();
        if self.waiting.back().map_or(self.archived, |last| last.1) < saved {
            self.waiting.truncate(WAITING_MAX - 1);
            self.waiting.push_back((tree_size, saved));
        }
        let is_safe = |(size, _): &mut (u64, Lsn)| archived_size.is_none_or(|held| held >= *size);
        while let Some((_, lsn)) = self.waiting.pop_front_if(is_safe) {
            self.archived = lsn;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_archived_position_is_confirmed_unless_the_ledger_has_no_archive() {
        let mut all = Confirmations::default();
        assert_eq!(all.allowed(Lsn(7)), Lsn(0));
        let mut after = |tree_size, lsn, archived_size| {
            all.note((tree_size, Lsn(lsn)), archived_size);
            all.allowed(Lsn(lsn + 1)).0
        };
        assert_eq!(
            [after(10, 7, Some(9)), after(20, 8, Some(10)), after(30, 9, Some(19))],
            [0, 7, 7]
        );
        assert_eq!(
            [after(40, 10, Some(35)), after(50, 11, None), after(60, 12, Some(0))],
            [9, 12, 11]
        );
    }

    #[test]
    fn a_long_outage_takes_bounded_memory_and_ends_at_the_newest_position() {
        let mut all = Confirmations::default();
        (1..5_000).for_each(|step| all.note((step, Lsn(step)), Some(0)));
        assert_eq!((all.waiting.len(), all.allowed(Lsn(5_000))), (WAITING_MAX, Lsn(0)));
        all.note((4_999, Lsn(4_999)), Some(4_999));
        assert_eq!(all.allowed(Lsn(5_000)), Lsn(4_999));
    }
}
