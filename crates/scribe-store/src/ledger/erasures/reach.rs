//! How far erasures of ranges reach, for each key.

use std::collections::BTreeMap;
use std::ops::Bound;

use scribe_proof::erasure::Keys;
use scribe_proof::index::{LeafIndex, TreeSize};

/// The erasures that reached further than all before them: `below` and entry, both ascending.
type Steps = Vec<(TreeSize, LeafIndex)>;

/// Each key of the map begins a range, which ends at the next one.
#[derive(Debug, Clone, Default)]
pub(super) struct Reach(BTreeMap<Vec<u8>, Steps>);

impl Reach {
    /// Adds an erasure. Returns the least that earlier ones reached in its range.
    pub(super) fn raise(&mut self, keys: &Keys, below: TreeSize, by: LeafIndex) -> TreeSize {
        for cut in [Some(&keys.start), keys.end.as_ref()].into_iter().flatten() {
            let steps = self.steps(cut).to_vec();
            self.0.insert(cut.clone(), steps);
        }
        let end = keys.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut least = below;
        for (_, steps) in self.0.range_mut::<[u8], _>((Bound::Included(&keys.start[..]), end)) {
            let reached = steps.last().map_or(TreeSize::EMPTY, |(reached, _)| *reached);
            least = least.min(reached);
            if reached < below {
                steps.push((below, by));
            }
        }
        least
    }

    /// The least that erasures reach in a range.
    pub(super) fn least(&self, keys: &Keys) -> TreeSize {
        let end = keys.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let within = self.0.range::<[u8], _>((Bound::Included(&keys.start[..]), end));
        let all = within.map(|(_, steps)| &steps[..]).chain([self.steps(&keys.start)]);
        let reached = |steps: &[(TreeSize, LeafIndex)]| steps.last().map(|(below, _)| *below);
        all.map(reached).min().flatten().unwrap_or_default()
    }

    /// The first erasure that covers this version.
    pub(super) fn by(&self, key: &[u8], index: LeafIndex) -> Option<LeafIndex> {
        let steps = self.steps(key);
        steps.get(steps.partition_point(|(below, _)| !below.contains(index))).map(|(_, by)| *by)
    }

    fn steps(&self, key: &[u8]) -> &[(TreeSize, LeafIndex)] {
        let mut before = self.0.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        before.next_back().map_or(&[], |(_, steps)| steps)
    }
}
