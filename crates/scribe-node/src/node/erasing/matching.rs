//! Which versions an erasure by a filter takes. Pure.

use std::collections::BTreeMap;

use scribe_client::wire::{ERASURE_INDEXES_MAX, EntryView, ErasureRequest};
use scribe_proof::Metadata;
use scribe_proof::filter::{Content, Version};
use scribe_proof::query::{Judge, Outcome, Query, Tally};

use super::pieces::Pieces;

/// The indexes of each key.
pub type Found = BTreeMap<Vec<u8>, Vec<u64>>;
/// By index: the key and the reason of each put that could match, and still has its value.
pub type Undecided = BTreeMap<u64, (Vec<u8>, &'static str)>;

/// A node has listed an entry that the filter does not take, as when the two are of different releases.
#[derive(Debug, thiserror::Error)]
#[error("the node and this program judge entry {0} differently")]
pub struct JudgedDifferently(u64);

/// Judges each version that a query lists once more: an erasure cannot be taken back.
///
/// Each result that fits only by ignoring case goes to `inexact`. The caller must then erase nothing: `Ann` may be another
/// person than `ann`.
#[derive(Debug)]
pub struct FilterJudge {
    judge: Judge,
    /// Respects case, and judges only results.
    exact: Judge,
    /// Judges the events that were joined from pieces.
    joined: Judge,
    found: Found,
    undecided: Undecided,
    pieces: Pieces,
    /// Author, time and metadata of each piece that waits for the others.
    facts: BTreeMap<u64, (Vec<u8>, u64, Metadata)>,
}

/// What a filter takes.
#[derive(Debug)]
pub struct Matches {
    /// The versions to erase, ascending.
    pub found: Found,
    /// Those that stay, though they could match.
    pub undecided: Undecided,
    /// Says how many results have each field.
    pub exact: Tally,
    /// Counts the events that were joined from pieces.
    pub joined: Tally,
}

impl FilterJudge {
    /// Has seen no version yet.
    pub fn new(query: &Query) -> FilterJudge {
        let mut exact = query.clone();
        exact.filter = query.filter.respecting_case();
        FilterJudge {
            judge: Judge::new(query),
            exact: Judge::new(&exact),
            joined: Judge::new(query),
            found: Found::new(),
            undecided: Undecided::new(),
            pieces: Pieces::default(),
            facts: BTreeMap::new(),
        }
    }

    /// Takes an entry that the node lists as a result, or as undecided. `version` is that entry, decoded.
    ///
    /// # Errors
    /// It is neither what the node says, nor without a value.
    pub fn take(
        &mut self,
        entry: &EntryView,
        version: &Version<'_>,
        is_undecided: bool,
        inexact: &mut dyn FnMut(&Version<'_>),
    ) -> Result<(), JudgedDifferently> {
        // A delete has no value, and an erased or lost version has none left.
        let Content::Value(_, metadata) = version.content else { return Ok(()) };
        match (self.judge.judge(version).outcome, is_undecided) {
            (Outcome::Result, false) => self.add(version, &[entry.index], inexact),
            (Outcome::Undecided(reason), true) => {
                self.undecided.insert(entry.index, (version.key.to_vec(), reason.name()));
            }
            _ => return Err(JudgedDifferently(entry.index)),
        }
        if self.pieces.take(version.key, entry) {
            let mut metadata = metadata.clone();
            metadata.pairs.retain(|(name, _)| name != "piece");
            self.facts
                .insert(entry.index, (version.author.to_vec(), version.timestamp_ms, metadata));
        }
        Ok(())
    }

    fn add(
        &mut self,
        version: &Version<'_>,
        indexes: &[u64],
        inexact: &mut dyn FnMut(&Version<'_>),
    ) {
        if self.exact.judge(version).outcome != Outcome::Result {
            inexact(version);
        }
        self.found.entry(version.key.to_vec()).or_default().extend(indexes);
    }

    /// Judges each event whose pieces are all there. If that decides it, its pieces are no longer undecided.
    pub fn join(&mut self, is_end: bool, inexact: &mut dyn FnMut(&Version<'_>)) {
        for (pieces, value) in self.pieces.join(is_end) {
            let indexes: Vec<u64> = pieces.iter().map(|(_, index)| *index).collect();
            let facts: Vec<_> =
                indexes.iter().filter_map(|index| self.facts.remove(index)).collect();
            let Some(((key, _), (author, time_ms, metadata))) = pieces.first().zip(facts.first())
            else {
                continue;
            };
            let version = Version::new(key, author, *time_ms, Content::Value(&value, metadata));
            match self.joined.judge(&version).outcome {
                Outcome::Result => self.add(&version, &indexes, inexact),
                // The node has found a word in the bytes of a piece, but it is in no value.
                Outcome::LeftOut => {
                    let found = self.found.entry(key.clone()).or_default();
                    found.retain(|index| !indexes.contains(index));
                    self.found.retain(|_, indexes| !indexes.is_empty());
                }
                _ => continue,
            }
            indexes.iter().for_each(|index| drop(self.undecided.remove(index)));
        }
    }

    /// Call this after the last page.
    pub fn finish(mut self, inexact: &mut dyn FnMut(&Version<'_>)) -> Matches {
        self.join(true, inexact);
        for indexes in self.found.values_mut() {
            indexes.sort_unstable();
            indexes.dedup();
        }
        let (exact, joined) = (self.exact.tally().clone(), self.joined.tally().clone());
        Matches { found: self.found, undecided: self.undecided, exact, joined }
    }
}

/// As few requests as hold all indexes. Those of one key stay together if they fit.
pub fn in_requests(template: &ErasureRequest, found: &Found) -> Vec<ErasureRequest> {
    let mut groups = Vec::<Vec<u64>>::new();
    for indexes in found.values().flat_map(|indexes| indexes.chunks(ERASURE_INDEXES_MAX)) {
        match groups.last_mut().filter(|last| last.len() + indexes.len() <= ERASURE_INDEXES_MAX) {
            Some(last) => last.extend(indexes),
            None => groups.push(indexes.to_vec()),
        }
    }
    let request = |indexes| {
        let mut request = template.clone();
        request.indexes = Some(indexes);
        request
    };
    groups.into_iter().map(request).collect()
}
