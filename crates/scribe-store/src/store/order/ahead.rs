//! Large runs that are merged before a state needs them.
//!
//! The format makes a run due some time after its last leaf: see [`runs`]. That is the time to merge it.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use scribe_proof::index::TreeSize;
use scribe_proof::order::runs;

use super::Run;

/// A run that a later state has, and whose leaves all exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Coming {
    pub(super) leaves: Range<u64>,
    /// The first size whose state has it.
    due: u64,
}

impl Coming {
    /// The size that the ledger may have when so many records are merged. Up to there, the merge ends in time.
    pub(super) fn size_allowed(&self, merged: u64) -> u64 {
        let (count, lead) = (self.leaves.end - self.leaves.start, self.due - self.leaves.end);
        if merged >= count {
            return u64::MAX;
        }
        // The first eighth is for the start of the merge, the last one for writes that are on their way.
        let earned = u128::from(lead / 4 * 3) * u128::from(merged) / u128::from(count);
        self.leaves.end + lead / 8 + earned as u64
    }
}

/// The coming runs of at least `width_min` leaves, which is a power of eight. The most urgent one is first.
pub(super) fn coming(size: u64, width_min: u64) -> Vec<Coming> {
    let widths = std::iter::successors(Some(width_min), |width| width.checked_mul(8));
    let next_due = |width: u64| ((size - width / 4) / width + 1) * width + width / 4;
    let mut dues: Vec<u64> = widths.take_while(|width| *width <= size).map(next_due).collect();
    dues.sort_unstable();
    let (mut known, mut found) = (runs(TreeSize::new(size)), Vec::new());
    for due in dues {
        for leaves in runs(TreeSize::new(due)) {
            let is_large = leaves.end - leaves.start >= width_min;
            if is_large && leaves.end <= size && !known.contains(&leaves) {
                known.push(leaves.clone());
                found.push(Coming { leaves, due });
            }
        }
    }
    found
}

/// The place of a coming run. The first thread that needs the run merges it, and all others wait for that.
#[derive(Debug)]
pub(super) struct Ahead {
    pub(super) leaves: Range<u64>,
    /// That of the runs that it is merged from.
    pub(super) edition: u64,
    /// The name of its file until it is complete.
    pub(super) temporary: String,
    /// Records so far; `u64::MAX` once the merge has ended, also after an error.
    merged: AtomicU64,
    is_given_up: AtomicBool,
    /// Locked while the run is merged.
    run: Mutex<Option<Arc<Run>>>,
}

impl Ahead {
    /// `number` is new each time: a merge that was given up may still have its file.
    pub(super) fn new(
        leaves: Range<u64>,
        edition: u64,
        number: u64,
        run: Option<Arc<Run>>,
    ) -> Arc<Ahead> {
        Arc::new(Ahead {
            leaves,
            edition,
            temporary: format!("new-{number}"),
            merged: AtomicU64::new(if run.is_some() { u64::MAX } else { 0 }),
            is_given_up: AtomicBool::new(false),
            run: Mutex::new(run),
        })
    }

    pub(super) fn run_or(&self, merge: impl FnOnce() -> io::Result<Run>) -> io::Result<Arc<Run>> {
        let mut run = self.run.lock();
        if let Some(run) = &*run {
            return Ok(Arc::clone(run));
        }
        let merged = merge();
        self.merged.store(u64::MAX, Ordering::Relaxed);
        Ok(Arc::clone(run.insert(Arc::new(merged?))))
    }

    pub(super) fn merged(&self) -> u64 {
        self.merged.load(Ordering::Relaxed)
    }

    /// Notes the progress of the merge. Fails if no state will need the run.
    pub(super) fn reached(&self, merged: u64) -> io::Result<()> {
        self.merged.store(merged, Ordering::Relaxed);
        match self.is_given_up.load(Ordering::Relaxed) {
            true => Err(io::Error::new(io::ErrorKind::Interrupted, "the run is not needed")),
            false => Ok(()),
        }
    }

    pub(super) fn give_up(&self) {
        self.is_given_up.store(true, Ordering::Relaxed);
    }
}

/// A merge that [`Sorter::catch_up`](super::Sorter::catch_up) leaves to its caller.
#[derive(Debug)]
pub struct Merge {
    pub(super) ahead: Arc<Ahead>,
    pub(super) from: Vec<Arc<Run>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const WIDTH: u64 = 4_096;

    #[test]
    fn each_large_run_is_coming_from_its_last_leaf_until_it_is_due() {
        let mut before = runs(TreeSize::new(WIDTH));
        for size in (WIDTH..3_000_000).step_by(WIDTH as usize / 4) {
            let now = runs(TreeSize::new(size));
            let is_large =
                |run: &&Range<u64>| run.end < size && run.end - run.start >= WIDTH && size > WIDTH;
            for run in now.iter().filter(is_large).filter(|run| !before.contains(run)) {
                let expected = Coming { leaves: run.clone(), due: size };
                assert!(coming(size - 1, WIDTH).contains(&expected), "{expected:?}");
                // A run may be due twice, so its first due size may be an earlier one.
                let is_early = coming(run.end, WIDTH).iter().any(|early| early.leaves == *run);
                assert!(is_early || runs(TreeSize::new(run.end)).contains(run), "{expected:?}");
            }
            before = now;
        }
    }

    #[test]
    fn ledger_stays_before_the_due_size_until_the_run_is_merged() {
        let run = &coming(70_000, 32_768)[0];
        assert_eq!((run.leaves.clone(), run.due), (0..65_536, 73_728));
        let allowed = [0, 32_768, 65_535, 65_536].map(|merged| run.size_allowed(merged));
        assert_eq!(allowed, [66_560, 69_632, 72_703, u64::MAX]);
    }
}
