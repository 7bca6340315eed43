//! The states that a ledger can be in. Several are true at once.

use std::collections::BTreeSet;

use self::State::*;
use crate::life::Life;
use crate::node::Role;
use crate::store::Outage;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    One,
    Three,
    /// A voter is stopped.
    Lagging,
    /// A voter's disks are lost.
    DiskLost,
    /// All disks are lost.
    AllLost,
    /// A read replica runs.
    ReadCopy,
    Open,
    Closed,
    Revoked,
    NoArchive,
    Archived,
    ArchiveFirst,
    Encrypted,
    Evicted,
    /// One voter has other archive settings than the others.
    OddSettings,
    Folder,
    S3,
    StoreFlaky,
    StoreAway,
    StoreDamaged,
    Restored,
    /// Restored without its last entries.
    Cut,
    Imported,
    Rotated,
    /// The ledger has a field index.
    Indexed,
    /// Some values are erased.
    Erased,
    /// A voter runs the release.
    Release,
    /// Voters run two versions.
    Mixed,
    Upgraded,
}

/// Each state, and those that are true whenever it is.
pub const STATES: [(State, &[State]); 29] = [
    (One, &[]),
    (Three, &[]),
    (Lagging, &[Three]),
    (DiskLost, &[Three]),
    (AllLost, &[Archived]),
    (ReadCopy, &[Archived]),
    (Open, &[]),
    (Closed, &[]),
    (Revoked, &[Closed]),
    (NoArchive, &[]),
    (Archived, &[]),
    (ArchiveFirst, &[Archived]),
    (Encrypted, &[Archived]),
    (Evicted, &[Archived]),
    (OddSettings, &[Three, Archived]),
    (Folder, &[]),
    (S3, &[]),
    (StoreFlaky, &[Archived, S3]),
    (StoreAway, &[Archived]),
    (StoreDamaged, &[Archived]),
    (Restored, &[Archived]),
    (Cut, &[Restored, Archived]),
    (Imported, &[]),
    (Rotated, &[]),
    (Indexed, &[]),
    (Erased, &[]),
    (Release, &[]),
    (Mixed, &[Release, Three]),
    (Upgraded, &[]),
];

/// A state, and those that are never true with it. Those of `Release` follow from the steps that it bars.
const CONFLICTS: [(State, &[State]); 9] = [
    (One, &[Three]),
    (AllLost, &[One, Three, Evicted, Release]),
    (Lagging, &[DiskLost]),
    (Open, &[Closed]),
    (NoArchive, &[Archived]),
    (Folder, &[S3]),
    (StoreFlaky, &[StoreAway]),
    (
        Release,
        &[
            Evicted,
            OddSettings,
            StoreFlaky,
            StoreAway,
            StoreDamaged,
            Restored,
            Imported,
            Upgraded,
            Indexed,
            Erased,
            Encrypted,
        ],
    ),
    (Upgraded, &[Encrypted]),
];

/// Whether all of `wanted` can be true while none of `barred` is.
pub fn can_be(wanted: &[State], barred: &[State]) -> bool {
    let implied =
        STATES.iter().filter(|(state, _)| wanted.contains(state)).flat_map(|(_, implied)| *implied);
    let all: BTreeSet<State> = wanted.iter().chain(implied).copied().collect();
    let any = |states: &[State]| states.iter().any(|state| all.contains(state));
    !any(barred) && !CONFLICTS.iter().any(|(state, others)| all.contains(state) && any(others))
}

impl Life<'_> {
    pub fn is(&self, state: State) -> bool {
        let voters = || self.nodes.iter().filter(|node| node.role == Role::Voter);
        let has = |role| self.nodes.iter().any(|node| node.role == role);
        match state {
            One => voters().count() == 1,
            Three => voters().count() > 1,
            Lagging => voters().any(|node| !node.runs()),
            DiskLost => has(Role::Dead),
            AllLost => !has(Role::Voter),
            ReadCopy => has(Role::Copy),
            Open => !self.is(Closed),
            Closed => self.closed_at.is_some(),
            Revoked => !self.revoked.is_empty(),
            NoArchive => !self.is(Archived),
            Archived => self.settings.contains_key("archive"),
            ArchiveFirst => self.settings.contains_key("archive_first"),
            Evicted => voters().any(|node| node.has_evicted()),
            OddSettings => voters().any(|node| node.settings != self.settings),
            Folder => !self.is(S3),
            S3 => self.store.endpoint().is_some(),
            StoreFlaky => self.store.outage() == Some(Outage::Flaky),
            StoreAway => self.store.is_away(),
            StoreDamaged => self.store.damage.is_some(),
            Indexed => self.is_indexed,
            Erased => self.secrets.any_erased(),
            Encrypted => self.settings.contains_key("archive_key_file"),
            Release => voters().any(|node| node.program != self.setup.program),
            Mixed => self.is(Release) && voters().any(|node| node.program == self.setup.program),
            Upgraded => self.past.contains(&Upgraded) && !self.is(Release),
            Restored | Cut | Imported | Rotated => self.past.contains(&state),
        }
    }

    pub fn states(&self) -> Vec<State> {
        STATES.iter().map(|(state, _)| *state).filter(|state| self.is(*state)).collect()
    }
}
