//! Compares what entries say about other entries with those: states, and the previous version of a key.
//!
//! Both follow from the entries sorted by key. A state is compared when it comes. Previous versions are compared at the
//! end, in one pass over all sorted entries, where the versions of a key are neighbours. The entries of field indexes
//! are only noted here: their states need the values.
//!
//! An erasure comes after the puts that it covers. So the same last pass compares each put with the erasures.

use std::io;
use std::path::Path;
use std::sync::Arc;

use scribe_proof::leaf::{INDEX_STATE_SUBTYPE, INDEX_SUBTYPE, Leaf, LeafKind, Prev, SystemKind};
use scribe_proof::order::{Record, State};
use scribe_proof::{LeafIndex, TreeSize};

use super::erasures::{Obeyed, wrong_put};
use super::indexes::Declared;
use super::roots::Roots;
use super::scratch::Scratch;
use super::sorter::{Item, Sizes, Sorter};
use super::{AuditError, Finding};
use crate::export::missing::is_loss;
use crate::ledger::erasures::Erasures;

/// What [`Lineage`] needs of consecutive entries. Any thread can gather it.
#[derive(Debug, Default)]
pub(crate) struct Gathered {
    items: Vec<u8>,
    /// Leaf index, offset and body of each state entry, declaration and index state.
    states: Vec<(LeafIndex, Option<u64>, Vec<u8>)>,
    /// The same with the whole leaf, of each access entry and erasure entry.
    rules: Vec<(LeafIndex, Option<u64>, Vec<u8>)>,
    times: Vec<u64>,
}

impl Gathered {
    /// Takes the next entry. `offset` is where its leaf is, if it is in a file. A put `is_missing` if the source
    /// should have its value, and has none.
    pub(crate) fn push(
        &mut self,
        index: LeafIndex,
        leaf: &Leaf<'_>,
        offset: Option<u64>,
        is_missing: bool,
    ) {
        // An entry with a claim has it attached: 0 for no previous version or its leaf index + 1, then the offset.
        // A missing value adds one byte.
        let claim = match leaf.prev {
            _ if leaf.kind == LeafKind::System => None,
            Prev::NotAsserted => None,
            Prev::None => Some(0),
            Prev::Version(version) => Some(version.get().saturating_add(1)),
        };
        let words = [claim, offset, None].map(|word| word.unwrap_or(0).to_be_bytes());
        let used = claim.map_or(0, |_| 1 + usize::from(offset.is_some()));
        let attached = 8 * used + usize::from(is_missing && leaf.kind == LeafKind::Put);
        let attachment = &words.as_flattened()[..attached];
        Item::encode(&Record::of_leaf(leaf, index), attachment, &mut self.items);
        self.times.push(leaf.timestamp_ms);
        if Obeyed::needs(leaf) {
            // The leaf was parsed, so it can be encoded.
            self.rules.push((index, offset, leaf.encode().unwrap_or_default()));
        }
        if [SystemKind::State as u16, INDEX_SUBTYPE, INDEX_STATE_SUBTYPE].contains(&leaf.subtype) {
            self.states.push((index, offset, leaf.body.to_vec()));
        }
    }

    pub(crate) fn clear(&mut self) {
        self.items.clear();
        self.states.clear();
        self.rules.clear();
        self.times.clear();
    }
}

/// The claim and the offset that [`Gathered::push`] has attached.
fn claim_of(item: Item<'_>) -> (Prev, Option<u64>) {
    let (words, _) = item.attachment().as_chunks::<8>();
    let mut words = words.iter().map(|word| u64::from_be_bytes(*word));
    let prev = match words.next() {
        None => Prev::NotAsserted,
        Some(0) => Prev::None,
        Some(after) => Prev::Version(LeafIndex::new(after - 1)),
    };
    (prev, words.next())
}

/// All entries so far. They come in order, from the first on. Its methods wait for a disk, and so does dropping it.
pub(crate) struct Lineage {
    sorter: Sorter,
    roots: Roots,
    declared: Declared,
    obeyed: Obeyed,
    /// See [`Lineage::storing_values`].
    carried_out: Option<TreeSize>,
    /// Tree size after the last entry with a claim about its previous version, or with a missing value.
    claims_end: u64,
    /// A buffer, used again.
    one: Gathered,
}

impl Default for Lineage {
    fn default() -> Lineage {
        Lineage::new(None)
    }
}

impl Lineage {
    /// No temporary file will be in the `audited` directory.
    pub(crate) fn new(audited: Option<&Path>) -> Lineage {
        let mut scratch = Scratch::of_system(audited);
        let sizes = if scratch.is_read_only() { Sizes::WITHOUT_DISK } else { Sizes::DEFAULT };
        Lineage::with(sizes, scratch)
    }

    /// `Some` says that the source is files with values. They must not have a value whose erasure is done, or is among
    /// the entries that the files themselves call `carried_out`.
    pub(crate) fn storing_values(self, carried_out: Option<TreeSize>) -> Lineage {
        Lineage { carried_out, ..self }
    }

    /// The erasure entries so far.
    pub(crate) fn erasures(&self) -> Arc<Erasures> {
        Arc::clone(&self.obeyed.erasures)
    }

    fn with(sizes: Sizes, scratch: Scratch) -> Lineage {
        let obeyed = Obeyed::new(sizes, scratch.clone());
        let (declared, sorter) =
            (Declared::new(sizes, scratch.clone()), Sorter::new(sizes, scratch));
        Lineage {
            sorter,
            declared,
            obeyed,
            carried_out: None,
            roots: Roots::default(),
            claims_end: 0,
            one: Gathered::default(),
        }
    }

    #[cfg(test)]
    pub(crate) fn follow(
        &mut self,
        leaf: &Leaf<'_>,
        place: &str,
        offset: Option<u64>,
    ) -> Result<(), AuditError> {
        self.follow_one(leaf, place, offset, false)
    }

    /// Takes the next entry, as [`Gathered::push`] and [`Lineage::follow_all`] do.
    pub(crate) fn follow_one(
        &mut self,
        leaf: &Leaf<'_>,
        place: &str,
        offset: Option<u64>,
        is_missing: bool,
    ) -> Result<(), AuditError> {
        let mut one = std::mem::take(&mut self.one);
        one.clear();
        one.push(LeafIndex::new(self.sorter.length()), leaf, offset, is_missing);
        let followed = self.follow_all(&one, place);
        self.one = one;
        followed
    }

    /// Takes the next entries, which are in the file or at the route `place`.
    ///
    /// # Errors
    /// A false state, an erasure entry that breaks a rule, or a temporary file that failed.
    pub(crate) fn follow_all(&mut self, entries: &Gathered, place: &str) -> Result<(), AuditError> {
        let mut states = entries.states.iter().peekable();
        let mut rules = entries.rules.iter().peekable();
        for (item, time_ms) in Item::all(&entries.items).zip(&entries.times) {
            self.obeyed.times.push(*time_ms).map_err(|error| self.failed(&error))?;
            let is_here = |(index, ..): &&(LeafIndex, _, _)| index.get() == item.index();
            if let Some((index, offset, body)) = states.next_if(is_here) {
                let difference = if item.subtype() == SystemKind::State as u16 {
                    match State::parse(body, *index) {
                        Ok(state) => self.roots.compare(&state, &self.sorter),
                        Err(error) => Ok(Some(error.to_string())),
                    }
                } else {
                    Ok(self.declared.follow(*index, item.subtype(), body).err())
                };
                if let Some(reason) = difference.map_err(|error| self.failed(&error))? {
                    return Err(finding(place, reason, item, *offset).into());
                }
            }
            if let Some((index, offset, bytes)) = rules.next_if(is_here) {
                let broken = match Leaf::parse(bytes) {
                    Ok(leaf) => self.obeyed.follow(*index, &leaf),
                    Err(error) => Ok(Some(error.to_string())),
                };
                if let Some(reason) = broken.map_err(|error| self.failed(&error))? {
                    return Err(finding(place, reason, item, *offset).into());
                }
            }
            self.sorter.push(item).map_err(|error| self.failed(&error))?;
            if !item.attachment().is_empty() {
                self.claims_end = self.sorter.length();
            }
        }
        Ok(())
    }

    /// Compares the previous versions that entries name, after a reading that ended with `outcome`. A false one comes
    /// before a finding of the reading. `place` names the file or route of a leaf index. Also returns what is
    /// left for a second reading.
    pub(crate) fn conclude<T>(
        mut self,
        outcome: Result<T, AuditError>,
        place: impl FnOnce(u64) -> String,
    ) -> Result<(T, Declared), AuditError> {
        if !matches!(outcome, Ok(_) | Err(AuditError::Finding(_))) {
            return outcome.map(|read| (read, self.declared));
        }
        let mut lost = 0;
        let false_claim = self.first_false_claim(outcome.is_ok(), &mut lost);
        self.declared.lost = lost;
        let outcome = match false_claim {
            Ok(None) => outcome,
            Ok(Some((index, found))) => Err(Finding { place: place(index), ..found }.into()),
            // A finding holds without the temporary files.
            Err(error) => outcome.and_then(|_| Err(self.failed(&error))),
        };
        outcome.map(|read| (read, self.declared))
    }

    /// The false claim with the lowest leaf index. If the reading `is_whole`, all erasures are known, and a put with a
    /// value too few or too many counts as one. Counts the missing values that are recorded as `lost`.
    fn first_false_claim(
        &self,
        is_whole: bool,
        lost: &mut u64,
    ) -> io::Result<Option<(u64, Finding)>> {
        let erasures = &*self.obeyed.erasures;
        let gone = self.carried_out.map_or(TreeSize::EMPTY, |own| own.max(erasures.done()));
        let mut first: Option<(u64, Finding)> = None;
        let (mut last_key, mut last) = (Vec::new(), None);
        self.sorter.visit(
            &(0..self.claims_end.max(gone.get().min(self.sorter.length()))),
            |item| {
                // A system entry is no version of a key.
                if item.subtype() != 0 {
                    return;
                }
                let before = last.replace(LeafIndex::new(item.index()));
                let before = before.filter(|_| last_key == item.key());
                item.key().clone_into(&mut last_key);
                let (prev, offset) = claim_of(item);
                if first.as_ref().is_some_and(|(index, _)| *index <= item.index()) {
                    return;
                }
                let put = (item.key(), LeafIndex::new(item.index()));
                let is_missing = item.attachment().len() % 8 == 1;
                let by = is_missing.then(|| erasures.erased_by(put.0, put.1)).flatten();
                *lost += u64::from(by.is_some_and(|by| is_loss(erasures, by)));
                if let Some(reason) = disagreement(prev, before) {
                    first = Some((item.index(), finding("", reason, item, offset)));
                } else if is_whole
                    && item.is_put()
                    && let Some((reason, hint)) = wrong_put(erasures, put, is_missing, gone)
                {
                    let found = finding("", reason, item, offset).hint(hint);
                    first = Some((item.index(), Finding { is_missing_value: is_missing, ..found }));
                }
            },
        )?;
        Ok(first)
    }

    fn failed(&self, error: &io::Error) -> AuditError {
        self.sorter.scratch.failed(error)
    }
}

fn finding(place: &str, reason: String, item: Item<'_>, offset: Option<u64>) -> Finding {
    Finding { offset, ..Finding::new(place, reason).entry(item.index()).key(item.key()) }
}

/// How a claim about the previous version of a key differs from the real one; `None` if it does not.
fn disagreement(prev: Prev, before: Option<LeafIndex>) -> Option<String> {
    let found = || before.map_or("none".to_owned(), |index| format!("entry {index}"));
    match (prev, before) {
        (Prev::NotAsserted, _) | (Prev::None, None) => None,
        (Prev::Version(said), Some(before)) if said == before => None,
        (Prev::None, _) => {
            Some(format!("it says that its key has no previous version, found {}", found()))
        }
        (Prev::Version(said), _) => Some(format!(
            "it says that the previous version of its key is entry {said}, found {}",
            found()
        )),
    }
}

#[cfg(test)]
mod tests;
