//! Counts what an erasure would cover, from the key index.

use std::collections::BTreeSet;
use std::io;

use scribe_proof::erasure::{Action, Erasure, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;

use super::order::{OrderError, Ordered};
use crate::limits;
use crate::node::Node;
use crate::node::error::ReadError;
use crate::sequencer::error::AppendError;
use crate::store::Store;
use crate::world::blocking;

/// Puts, each with its key.
type Versions = Vec<(Vec<u8>, LeafIndex)>;

/// The values of some keys that are not erased yet.
#[derive(Debug, Default)]
pub(in crate::node) struct Survey {
    values: u64,
    keys: u64,
    pub(super) current: u64,
    /// The oldest and the newest one.
    span: Option<(LeafIndex, LeafIndex)>,
    /// Some entries that have erased other values there.
    pub(super) earlier: BTreeSet<LeafIndex>,
    /// How many entries were looked at.
    below: TreeSize,
    /// The key of the last value that was counted.
    last_key: Vec<u8>,
}

/// A part of a rule's range with values that are due.
#[derive(Debug)]
pub(in crate::node) struct Due {
    pub(super) keys: Keys,
    pub(super) below: TreeSize,
    pub(in crate::node) oldest: LeafIndex,
    pub(in crate::node) age_ms: u64,
}

impl Survey {
    fn of_range(store: &Store, keys: &Keys, below: TreeSize) -> io::Result<Survey> {
        let (mut survey, mut seen) = (Survey { below, ..Survey::default() }, Vec::new());
        store.visit_versions(keys, &mut |key, version| {
            let is_current = seen != key;
            if is_current {
                key.clone_into(&mut seen);
            }
            if version.kind == LeafKind::Put && below.contains(version.index) {
                survey.count(store, key, version.index, is_current)?;
            }
            Ok(())
        })?;
        Ok(survey)
    }

    /// The versions must be sorted by key. Returns those that are not erased yet.
    fn of_versions(store: &Store, versions: Versions) -> io::Result<(Survey, Versions)> {
        let (mut survey, size) = (Survey::default(), store.applied_size());
        let mut left = Vec::new();
        for (key, index) in versions {
            let is_current = store.latest(&key, size)?.is_some_and(|newest| newest.index == index);
            survey.below = survey.below.max(index.tree_size());
            if survey.count(store, &key, index, is_current)? {
                left.push((key, index));
            }
        }
        Ok((survey, left))
    }

    fn count(
        &mut self,
        store: &Store,
        key: &[u8],
        index: LeafIndex,
        is_current: bool,
    ) -> io::Result<bool> {
        if let Some(by) = store.with_erasures(|all| all.erased_by(key, index))? {
            self.earlier.insert(by);
            if self.earlier.len() > limits::ERASURES_AT_ONCE_MAX {
                self.earlier.pop_first();
            }
            return Ok(false);
        }
        if self.last_key != key {
            key.clone_into(&mut self.last_key);
            self.keys += 1;
        }
        self.values += 1;
        self.current += u64::from(is_current);
        let (oldest, newest) = self.span.unwrap_or((index, index));
        self.span = Some((oldest.min(index), newest.max(index)));
        Ok(true)
    }

    /// Adds the counts of other keys.
    pub(super) fn add(&mut self, other: Survey) {
        self.values += other.values;
        self.keys += other.keys;
        self.current += other.current;
        self.below = self.below.max(other.below);
    }

    pub(super) fn shown(&self) -> Ordered {
        let Survey { values, keys, current, below, .. } = *self;
        Ordered { values, keys, current, below, ..Ordered::default() }
    }
}

fn refused(rule: String) -> OrderError {
    AppendError::Invalid { rule, hint: None }.into()
}

impl Node {
    /// The entries that erase what is left of `whole` among the first `below` entries, or of some of its versions.
    pub(super) async fn plan_erasure(
        &self,
        whole: Erasure,
        indexes: Option<Vec<LeafIndex>>,
        below: TreeSize,
    ) -> Result<(Vec<Erasure>, Survey), OrderError> {
        let (store, keys) = (self.inner.store.clone(), whole.keys.clone());
        let Action::Erase { ground, .. } = whole.action else { return Ok(Default::default()) };
        let entry = |keys, last: LeafIndex, only_last| {
            let mut erasure = whole.clone();
            (erasure.action, erasure.keys) =
                (Action::Erase { ground, below: last.tree_size(), only_last }, keys);
            erasure
        };
        let Some(indexes) = indexes else {
            let found = blocking::io(move || Survey::of_range(&store, &keys, below));
            let found = found.await.map_err(ReadError::from)?;
            // No further than needed: a hold with an age looks at the last leaf.
            let needed = found.span.map(|(_, newest)| entry(whole.keys.clone(), newest, false));
            return Ok((needed.into_iter().collect(), found));
        };
        if !(1..=limits::ERASURES_AT_ONCE_MAX).contains(&indexes.len()) {
            let (most, found) = (limits::ERASURES_AT_ONCE_MAX, indexes.len());
            return Err(refused(format!("1 to {most} versions are erased at once, found {found}")));
        }
        let found = blocking::io(move || {
            let mut versions = Vec::new();
            for index in indexes.into_iter().collect::<BTreeSet<_>>() {
                match key_of_put(&store, &keys, index)?.filter(|_| below.contains(index)) {
                    Some(key) => versions.push((key, index)),
                    None => {
                        return Ok(Err(format!(
                            "entry {index} is no value of {keys} below entry {below}"
                        )));
                    }
                }
            }
            versions.sort();
            Survey::of_versions(&store, versions).map(Ok)
        });
        let (mut found, left) = found.await.map_err(ReadError::from)?.map_err(refused)?;
        found.below = below;
        Ok((left.iter().map(|(key, index)| entry(Keys::one(key), *index, true)).collect(), found))
    }

    /// What the entries of one order cover.
    pub(super) async fn survey_entries(&self, entries: Vec<Erasure>) -> Result<Survey, ReadError> {
        let store = self.inner.store.clone();
        let found = blocking::io(move || {
            let (mut total, mut versions) = (Survey::default(), Vec::new());
            for Erasure { action, keys, .. } in entries {
                match action {
                    Action::Erase { below, only_last: true, .. } => {
                        versions.extend(below.last_index().map(|index| (keys.start, index)));
                    }
                    Action::Erase { below, .. } => {
                        total.add(Survey::of_range(&store, &keys, below)?)
                    }
                    _ => {}
                }
            }
            total.add(Survey::of_versions(&store, versions)?.0);
            Ok(total)
        });
        Ok(found.await?)
    }

    /// What a rule of retention for these keys makes due now.
    pub(in crate::node) async fn due(
        &self,
        keys: &Keys,
        age_ms: u64,
    ) -> Result<(Vec<Due>, Survey), ReadError> {
        let ranges = self.with_erasures(|all| all.retention_ranges(keys, age_ms))?;
        let (store, now_ms) = (self.inner.store.clone(), self.ledger_time_ms());
        let found = blocking::io(move || {
            let (mut due, mut total) = (Vec::new(), Survey::default());
            for (keys, age_ms) in ranges {
                let Some(until_ms) = now_ms.checked_sub(age_ms) else { continue };
                let found = Survey::of_range(&store, &keys, store.size_at_time(until_ms)?)?;
                due.extend(found.span.map(|(oldest, newest)| Due {
                    keys,
                    below: newest.tree_size(),
                    oldest,
                    age_ms,
                }));
                total.add(found);
            }
            Ok((due, total))
        });
        Ok(found.await?)
    }
}

/// The key of the entry at `index`, if it is a put of one of these keys.
fn key_of_put(store: &Store, keys: &Keys, index: LeafIndex) -> io::Result<Option<Vec<u8>>> {
    // The key index saves a request to the archive for each event of a stream.
    if let Some(key) = keys.as_one() {
        let version = store.is_version(key, index)?;
        return Ok(version.filter(|version| version.kind == LeafKind::Put).map(|_| key.to_vec()));
    }
    let Some(entry) = store.entry(index)? else { return Ok(None) };
    let leaf = entry.parsed()?;
    Ok((leaf.kind == LeafKind::Put && keys.has(leaf.key)).then(|| leaf.key.to_vec()))
}
