//! The erasure entries themselves. One person's events are erased by a *run* of entries that differ only in their
//! version, so a run keeps one whole entry, and one number for each further one.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::OnceLock;

use scribe_proof::erasure::{Action, Erasure, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};

/// An erasure entry, with what its leaf says besides.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Logged {
    /// Its leaf index.
    pub index: LeafIndex,
    /// Its time, in milliseconds since 1970.
    pub timestamp_ms: u64,
    /// Its author; empty for the ledger.
    pub author: Box<[u8]>,
    /// The first leaf of its transaction.
    pub transaction: LeafIndex,
    /// What it says.
    pub erasure: Erasure,
    /// The leaves among which it covers puts that no earlier entry covers. Empty if it erases nothing.
    pub newly: Range<u64>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Entries {
    /// The first entry of each run, and the entries that are in none.
    heads: Vec<Logged>,
    /// What follows a head, by its index.
    runs: BTreeMap<LeafIndex, Run>,
    /// Each entry in full. Only a caller that borrows them all pays for it, which no node does.
    whole: OnceLock<Vec<Logged>>,
}

/// The entries behind a head, at the next indexes.
#[derive(Debug, Clone, Default)]
struct Run {
    belows: Vec<TreeSize>,
    /// Each key that differs from the one before, with the place in `belows` from which it counts.
    keys: Vec<(usize, Box<[u8]>)>,
}

/// An entry of a run, but for its index, version, key and basis.
pub(super) struct Found<'a> {
    pub(super) head: &'a Logged,
    /// The run, and the entry's place in it; `None` for the head itself.
    within: Option<(&'a Run, usize)>,
}

impl<'a> Found<'a> {
    pub(super) fn has(&self, key: &[u8]) -> bool {
        self.own_key().map_or_else(|| self.head.erasure.keys.has(key), |own| own == key)
    }

    fn own_key(&self) -> Option<&'a [u8]> {
        let (run, place) = self.within?;
        let changes = run.keys.partition_point(|(from, _)| *from <= place);
        run.keys[..changes].last().map(|(_, key)| &**key)
    }

    pub(super) fn logged(&self) -> Cow<'a, Logged> {
        let Some((run, place)) = self.within else { return Cow::Borrowed(self.head) };
        let keys = self.own_key().map_or_else(|| self.head.erasure.keys.clone(), Keys::one);
        Cow::Owned(follower(self.head, place, run.belows[place], keys))
    }
}

fn follower(head: &Logged, place: usize, below: TreeSize, keys: Keys) -> Logged {
    let behind = |index: LeafIndex| LeafIndex::new(index.get().saturating_add(place as u64 + 1));
    let mut erasure = Erasure::new(head.erasure.action, keys);
    if let Action::Erase { below: own, .. } = &mut erasure.action {
        *own = below;
    }
    erasure.reference.clone_from(&head.erasure.reference);
    // One transaction confirms the requests of another, in their order.
    (erasure.requested, erasure.basis) = (head.erasure.requested, head.erasure.basis.map(behind));
    Logged {
        index: behind(head.index),
        author: head.author.clone(),
        newly: if erasure.requested { 0..0 } else { below.get() - 1..below.get() },
        erasure,
        ..*head
    }
}

impl Entries {
    /// Adds an entry behind all others.
    pub(super) fn push(&mut self, logged: Logged) {
        if let Some(whole) = self.whole.get_mut() {
            whole.push(logged.clone());
        }
        if self.join_run(&logged).is_none() {
            self.heads.push(logged);
        }
    }

    fn join_run(&mut self, logged: &Logged) -> Option<()> {
        let Action::Erase { below, only_last: true, .. } = logged.erasure.action else {
            return None;
        };
        let (head, key) = (self.heads.last()?, logged.erasure.keys.as_one()?);
        let place = self.runs.get(&head.index).map_or(0, |run| run.belows.len());
        let first_key = head.erasure.keys.as_one()?;
        (follower(head, place, below, logged.erasure.keys.clone()) == *logged).then_some(())?;
        let run = self.runs.entry(head.index).or_default();
        run.belows.push(below);
        if run.keys.last().map_or(first_key, |(_, last)| last) != key {
            run.keys.push((place, key.into()));
        }
        Some(())
    }

    pub(super) fn last_index(&self) -> Option<LeafIndex> {
        self.heads.last().map(|head| LeafIndex::new(head.index.get() + self.more(head) as u64))
    }

    /// How many entries follow a head in its run.
    fn more(&self, head: &Logged) -> usize {
        self.runs.get(&head.index).map_or(0, |run| run.belows.len())
    }

    pub(super) fn find(&self, index: LeafIndex) -> Option<Found<'_>> {
        let head = self.heads[..self.heads.partition_point(|head| head.index <= index)].last()?;
        let Some(place) = (index.get() - head.index.get()).checked_sub(1) else {
            return Some(Found { head, within: None });
        };
        let run = self.runs.get(&head.index).filter(|run| place < run.belows.len() as u64)?;
        Some(Found { head, within: Some((run, place as usize)) })
    }

    /// The heads of the entries from this index on. The first may lie before it.
    pub(super) fn heads_from(&self, index: LeafIndex) -> &[Logged] {
        let index = self.find(index).map_or(index, |found| found.head.index);
        &self.heads[self.heads.partition_point(|head| head.index < index)..]
    }

    pub(super) fn iter_from(&self, index: LeafIndex) -> impl Iterator<Item = Found<'_>> {
        self.heads_from(index).iter().flat_map(move |head| {
            let (run, passed) =
                (self.runs.get(&head.index), index.get().saturating_sub(head.index.get()));
            (passed as usize..=self.more(head))
                .map(move |step| Found { head, within: run.zip(step.checked_sub(1)) })
        })
    }

    /// Whether a head, or an entry of its run, has this key.
    pub(super) fn run_has(&self, head: &Logged, key: &[u8]) -> bool {
        let has = |run: &Run| run.keys.iter().any(|(_, own)| **own == *key);
        head.erasure.keys.has(key) || self.runs.get(&head.index).is_some_and(has)
    }

    pub(super) fn whole(&self) -> &[Logged] {
        if self.runs.is_empty() {
            return &self.heads;
        }
        let each = || self.iter_from(LeafIndex::FIRST).map(|found| found.logged().into_owned());
        self.whole.get_or_init(|| each().collect())
    }
}
