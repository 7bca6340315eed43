//! Computes the states of field indexes again.
//!
//! An index may be declared after its entries. So the first reading only notes which indexes have a state, and a second
//! reading sorts their records. A ledger without an index state is read once.
//!
//! The sorter has the erased record of each put that is erased now. So it gives a run of a state only if no erase entry
//! after that state covers one of the run's puts. Of any other run, only the number of records can be checked.

pub(super) mod times;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use scribe_proof::field_index::{Declaration, FieldRecord, IndexState, Indexes, Rule};
use scribe_proof::leaf::{INDEX_STATE_SUBTYPE, INDEX_SUBTYPE};
use scribe_proof::order::Record;
use scribe_proof::readable::show_key;
use scribe_proof::{Hash, LeafIndex, TreeSize};

use self::times::Times;
use super::roots::Roots;
use super::scratch::Scratch;
use super::sorter::{Item, Sizes, Sorter};
use super::values::{Entry, Values};
use super::{AuditError, AuditReport, Progress};
use crate::ledger::batch::Opening;

/// Indexes that one reading sorts. Each takes memory and open files.
const SORTED_AT_ONCE: usize = 8;
/// Each run begins at a multiple of this.
const RUN_GRAIN: u64 = 4_096;

/// What the first reading finds out about field indexes.
#[derive(Debug)]
pub(crate) struct Declared {
    current: Indexes,
    /// Each rule that the ledger ever had, by the body of its declaration, and its states.
    rules: BTreeMap<Vec<u8>, (Rule, Stated)>,
    sizes: Sizes,
    scratch: Scratch,
    /// Beside that: the missing values that the ledger records as lost.
    pub(crate) lost: u64,
}

/// The states of one index.
#[derive(Debug, Default, Clone, Copy)]
struct Stated {
    count: u64,
    /// The largest covered size.
    covered: TreeSize,
}

impl Declared {
    pub(super) fn new(sizes: Sizes, scratch: Scratch) -> Declared {
        Declared { current: Indexes::default(), rules: BTreeMap::new(), sizes, scratch, lost: 0 }
    }

    /// Takes the next declaration or index state. The error says in words what is wrong with it.
    pub(super) fn follow(
        &mut self,
        index: LeafIndex,
        subtype: u16,
        body: &[u8],
    ) -> Result<(), String> {
        if subtype == INDEX_SUBTYPE {
            self.current.apply(index, Declaration::parse(body).map_err(|error| error.to_string())?);
            if let Some((_, rule)) = self.current.iter().find(|(added, _)| *added == index) {
                self.rules
                    .entry(body.to_vec())
                    .or_insert_with(|| (rule.clone(), Stated::default()));
            }
            return Ok(());
        }
        let state = IndexState::parse(body, index).map_err(|error| error.to_string())?;
        // Also a dropped index: the nodes may have agreed on its state just before.
        let Some((_, stated)) = self.rules.get_mut(&Declaration::Add(state.rule.clone()).to_body())
        else {
            return Err(format!("{} has a rule that no earlier entry declares", name(&state.rule)));
        };
        *stated = Stated { count: stated.count + 1, covered: stated.covered.max(state.covered) };
        Ok(())
    }

    pub(super) fn has_states(&self) -> bool {
        self.rules.values().any(|(_, stated)| stated.count > 0)
    }

    /// Compares each index state with the entries that `read` gives. They must be the `size` entries of the first reading,
    /// with its `root`. Without values it only counts.
    pub(super) fn compare(
        self,
        (size, root): (TreeSize, Hash),
        has_values: bool,
        report: &mut AuditReport,
        progress: Progress<'_>,
        read: impl Fn(&mut Values<'_>) -> Result<(), AuditError>,
    ) -> Result<(), AuditError> {
        let stated: Vec<_> = self.rules.values().filter(|(_, stated)| stated.count > 0).collect();
        let mut superseded = 0;
        for group in stated.chunks(SORTED_AT_ONCE) {
            let sorted = |(rule, stated): &&(Rule, Stated)| Sorted {
                rule: rule.clone(),
                end: stated.covered,
                has_values,
                sorter: Sorter::new(self.sizes, self.scratch.clone()),
                roots: Roots::default(),
                erased: Vec::new(),
                superseded: 0,
                item: Vec::new(),
            };
            let mut group: Vec<Sorted> = group.iter().map(sorted).collect();
            let mut times = Times::new(self.sizes, self.scratch.clone());
            Values::visit((size, root, "the first reading"), progress, &read, |entry| {
                times.push(entry.leaf.timestamp_ms).map_err(|error| self.scratch.failed(&error))?;
                group.iter_mut().try_for_each(|sorted| sorted.take(entry))?;
                if entry.leaf.subtype != INDEX_STATE_SUBTYPE {
                    return Ok(());
                }
                let state = IndexState::parse(entry.leaf.body, entry.index);
                let state = state.map_err(|error| entry.finding(error.to_string()))?;
                // A state beyond the end was not in the first reading: the root hash will differ.
                let is_its =
                    |sorted: &&mut Sorted| sorted.rule == state.rule && state.covered <= sorted.end;
                let Some(sorted) = group.iter_mut().find(is_its) else { return Ok(()) };
                match sorted.compare(&state, &times).map_err(|error| self.scratch.failed(&error))? {
                    None => Ok(()),
                    Some(difference) => {
                        let hint = "searches may hide entries: keep the ledger, and check each evidence file with --evidence";
                        Err(entry
                            .finding(format!("{} {difference}", name(&state.rule)))
                            .hint(hint)
                            .into())
                    }
                }
            })?;
            superseded += group.iter().map(|sorted| sorted.superseded).sum::<u64>();
        }
        let count: u64 = stated.iter().map(|(_, stated)| stated.count).sum();
        if has_values {
            (report.index_states_computed, report.index_states_erased) =
                (count - superseded, superseded);
            if superseded > 0 {
                report.notes.push(format!(
                    "{superseded} of {count} index states, on which proofs of `scribe find` rest, were checked only in part, \
                     because values were erased later. To compare such a proof with the remaining values, pass --evidence FILE"
                ));
            }
        } else if count > 0 {
            report.index_states_counted = count;
            report.notes.push(
                "without values, only the number of records in each index state was checked. Their tags and times \
                 were not checked, so a search may still hide an entry"
                    .to_owned(),
            );
        }
        Ok(())
    }
}

fn name(rule: &Rule) -> String {
    let [field, prefix] = [rule.field.as_str(), &rule.prefix].map(|text| show_key(text.as_bytes()));
    format!("the index state of {field} in {prefix}")
}

/// The records of one index.
struct Sorted {
    rule: Rule,
    /// No state covers more entries.
    end: TreeSize,
    has_values: bool,
    sorter: Sorter,
    roots: Roots,
    /// Erased puts with their erase entries, ascending. One is left out if an earlier put of its [`RUN_GRAIN`] has the
    /// same or a later erase entry: each run with it has that put, too.
    erased: Vec<(u64, LeafIndex)>,
    /// States that could not be computed whole.
    superseded: u64,
    /// A buffer, used again.
    item: Vec<u8>,
}

impl Sorted {
    fn take(&mut self, entry: &Entry<'_>) -> Result<(), AuditError> {
        if !self.end.contains(entry.index) {
            return Ok(());
        }
        let pushed = if self.rule.has(&entry.leaf) {
            let bytes = self
                .has_values
                .then(|| self.record(entry))
                .transpose()?
                .map(|record| record.to_bytes());
            // A record without its value can only be counted.
            let bare = Record { key: b"", ..Record::of_leaf(&entry.leaf, entry.index) };
            let record = bytes.as_ref().and_then(|bytes| Record::parse(bytes).ok()).unwrap_or(bare);
            self.item.clear();
            Item::encode(&record, &[], &mut self.item);
            Item::all(&self.item).try_for_each(|item| self.sorter.push(item))
        } else {
            self.sorter.skip()
        };
        pushed.map_err(|error| self.sorter.scratch.failed(&error))
    }

    fn record(&mut self, entry: &Entry<'_>) -> Result<FieldRecord, AuditError> {
        let (index, leaf_ms) = (entry.index, entry.leaf.timestamp_ms);
        let Some(by) = entry.erased_by else {
            let Opening { salt, value, .. } = entry.opening()?;
            return Ok(self.rule.record(index, leaf_ms, salt, self.rule.read(value).as_ref()));
        };
        let grain = index.get() / RUN_GRAIN;
        if self.erased.last().is_none_or(|(put, later)| put / RUN_GRAIN < grain || *later < by) {
            self.erased.push((index.get(), by));
        }
        Ok(FieldRecord::erased(index, leaf_ms))
    }

    /// Whether a value among the leaves of a run was erased after its state.
    fn is_superseded(&self, run: &Range<u64>, covered: TreeSize) -> bool {
        let [first, end] =
            [run.start, run.end].map(|cut| self.erased.partition_point(|(put, _)| *put < cut));
        self.erased[first..end].iter().any(|(_, by)| !covered.contains(*by))
    }

    /// How a state differs from the entries; `None` if it does not.
    fn compare(&mut self, state: &IndexState, times: &Times) -> io::Result<Option<String>> {
        let last = state.covered.get() - 1;
        let last_ms = times.of(last)?;
        if last_ms != state.last_ms {
            return Ok(Some(format!(
                "says that entry {last} has the time {} ms, found {last_ms} ms",
                state.last_ms
            )));
        }
        let superseded: Vec<bool> =
            state.runs().map(|(run, ..)| self.is_superseded(&run, state.covered)).collect();
        self.superseded += u64::from(superseded.contains(&true));
        let mut runs =
            self.roots.of(state.covered, &self.sorter)?.iter().zip(&state.runs).zip(superseded);
        Ok(runs.find_map(|((run, (length, root)), is_superseded)| {
            let Range { start, end } = run.leaves;
            if run.length != *length {
                return Some(format!("has {length} records for entries {start} to {end}, found {} puts", run.length));
            }
            (self.has_values && !is_superseded && run.root != *root).then(|| {
                format!("says that the records of entries {start} to {end} have root hash {root}, their values give {}", run.root)
            })
        }))
    }
}

#[cfg(test)]
mod tests;
