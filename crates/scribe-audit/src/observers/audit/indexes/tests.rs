//! Ledgers with true and false index states, followed with buffers so small that everything is in files.

use std::cell::Cell;

use scribe_proof::field_index::{FieldRecord, UNREADABLE};
use scribe_proof::order::{MemoryRun, runs};
use scribe_proof::tree::Frontier;
use scribe_proof::{Leaf, LeafKind, commitment, leaf_hash};

use super::*;
use crate::ledger::batch::Opening;
use crate::observers::audit::values::Beside;

const SMALL: Sizes = Sizes { piece_entries: 64, memory_bytes: 400, buffer_bytes: 1_000 };

fn rule(number: u8) -> Rule {
    Rule::new([number; 16], "log/", &format!("f{number}"), Some("t")).unwrap()
}

fn salt(index: u64) -> [u8; 16] {
    u128::from(index).to_be_bytes()
}

/// Leaves and values, and each erased put with its erase entry. The time of a leaf is its leaf index.
#[derive(Clone, Default)]
struct Ledger(Vec<(Vec<u8>, Vec<u8>)>, BTreeMap<u64, u64>);

impl Ledger {
    fn size(&self) -> u64 {
        self.0.len() as u64
    }

    /// Puts and deletes inside and outside of the prefix. Some values are not readable.
    fn grow(&mut self, size: u64, keys: &[&str]) {
        for index in self.size()..size {
            let kind = if index % 11 == 0 { LeafKind::Delete } else { LeafKind::Put };
            let event = format!(
                r#"{{"f1":{},"f2":"{}","t":"2026-03-01T00:00:{:02}Z"}}"#,
                index % 5,
                index % 3,
                index % 59
            );
            let value = if index % 11 < 2 { Vec::new() } else { event.into_bytes() };
            let (key, commitment) = (
                keys[index as usize % keys.len()].as_bytes(),
                commitment(&salt(index), &[0, 0], &value),
            );
            self.0.push((
                Leaf { kind, key, commitment, timestamp_ms: index, ..Leaf::PUT }.encode().unwrap(),
                value,
            ));
        }
    }

    fn system(&mut self, subtype: u16, body: &[u8]) {
        let leaf =
            Leaf { kind: LeafKind::System, subtype, body, timestamp_ms: self.size(), ..Leaf::PUT };
        self.0.push((leaf.encode().unwrap(), Vec::new()));
    }

    /// Any entry stands for the erase entry: the source has checked that it covers the put.
    fn erase(&mut self, index: u64) {
        self.1.insert(index, self.size());
        self.grow(self.size() + 1, &["other"]);
    }

    fn declare(&mut self, declaration: Declaration) {
        self.system(INDEX_SUBTYPE, &declaration.to_body());
    }

    /// A state by the library's own sort, after `change` has had the records of its oldest run.
    fn state(&self, rule: &Rule, covered: u64, change: fn(&mut Vec<FieldRecord>)) -> IndexState {
        let record = |index: u64| {
            let (leaf, value) = &self.0[index as usize];
            let record = || match self.1.get(&index) {
                Some(by) if *by < covered => FieldRecord::erased(LeafIndex::new(index), index),
                _ => rule.record(
                    LeafIndex::new(index),
                    index,
                    &salt(index),
                    rule.read(value).as_ref(),
                ),
            };
            rule.has(&Leaf::parse(leaf).unwrap()).then(record)
        };
        let run = |leaves: Range<u64>| {
            let mut records: Vec<FieldRecord> = leaves.clone().filter_map(record).collect();
            if leaves.start == 0 {
                change(&mut records);
            }
            let bytes: Vec<_> = records.iter().map(FieldRecord::to_bytes).collect();
            let run =
                MemoryRun::of(bytes.iter().map(|bytes| Record::parse(bytes).unwrap()).collect());
            (records.len() as u64, run.root())
        };
        let covered = TreeSize::new(covered);
        IndexState::new(
            rule.clone(),
            covered,
            covered.get() - 1,
            runs(covered).into_iter().map(run).collect(),
        )
    }

    fn add_state(&mut self, rule: &Rule, covered: u64) {
        self.system(INDEX_STATE_SUBTYPE, &self.state(rule, covered, |_| ()).to_body());
    }

    /// Both readings, of which the second gets `again`. Returns the report and the number of further readings.
    fn audit(&self, again: &Ledger, has_values: bool) -> Result<(AuditReport, u32), String> {
        let (mut declared, mut tree) =
            (Declared::new(SMALL, Scratch::of_system(None)), Frontier::new());
        for (bytes, _) in &self.0 {
            let leaf = Leaf::parse(bytes).unwrap();
            if leaf.kind == LeafKind::System {
                declared.follow(tree.size().next_index(), leaf.subtype, leaf.body)?;
            }
            tree.append(leaf_hash(bytes));
        }
        let (mut report, readings) = (AuditReport::default(), Cell::new(0));
        let read = |values: &mut Values<'_>| {
            readings.set(readings.get() + 1);
            (0..).zip(&again.0).try_for_each(|(index, (leaf, value))| {
                let opening = Opening { salt: &salt(index), metadata: &[0, 0], value };
                let beside = match again.1.get(&index) {
                    _ if !has_values => Beside::Nothing,
                    Some(by) => Beside::Erased(LeafIndex::new(*by)),
                    None => Beside::Stored(Some(opening)),
                };
                values.take(leaf, beside, "file")
            })
        };
        let compared =
            declared.compare((tree.size(), tree.root()), has_values, &mut report, &|_, _| (), read);
        compared.map(|()| (report, readings.get())).map_err(|error| error.to_string())
    }
}

/// Two indexes that come after their entries. Their states lag and go back, and have runs without a record.
fn honest() -> Ledger {
    let mut ledger = Ledger::default();
    ledger.grow(4_000, &["log/a", "other", "log/b"]);
    ledger.declare(Declaration::Add(rule(1)));
    ledger.add_state(&rule(1), 4_001);
    ledger.grow(4_096, &["log/a"]);
    ledger.grow(5_200, &["other"]);
    ledger.declare(Declaration::Add(rule(2)));
    for (number, covered) in [(2, 5_200), (1, 5_119), (1, 5_150), (2, 1), (2, 700)] {
        ledger.add_state(&rule(number), covered);
    }
    ledger.grow(5_300, &["log/a", "log"]);
    ledger.declare(Declaration::Drop(rule(1)));
    ledger.add_state(&rule(1), 5_300);
    ledger
}

#[test]
fn true_states_are_computed_with_values_and_counted_without() {
    let ledger = honest();
    let (report, readings) = ledger.audit(&ledger, true).unwrap();
    assert_eq!(
        (report.index_states_computed, report.index_states_counted, report.notes.len(), readings),
        (7, 0, 0, 1)
    );
    let (report, _) = ledger.audit(&ledger, false).unwrap();
    assert_eq!((report.index_states_computed, report.index_states_counted), (0, 7));
    assert!(report.notes[0].contains("tags and times were not checked"), "{report:?}");
}

#[test]
fn each_lie_of_a_state_is_found_as_far_as_the_source_shows_it() {
    let ledger = honest();
    let state = |change| ledger.state(&rule(2), 5_302, change);
    let mut late = state(|_| ());
    late.last_ms += 1;
    for (state, says, needs_values) in [
        (
            state(|records| records[9].tag = rule(2).tag("another")),
            "entries 0 to 4096 have root hash",
            true,
        ),
        (state(|records| records[9].tag = UNREADABLE), "their values give", true),
        (state(|records| records[9].place.time_ms += 1), "their values give", true),
        (state(|records| records[9] = records[8]), "their values give", true),
        (
            state(|records| records.truncate(records.len() - 1)),
            "records for entries 0 to 4096, found",
            false,
        ),
        (late, "entry 5301 has the time 5302 ms, found 5301 ms", false),
    ] {
        let mut ledger = ledger.clone();
        ledger.system(INDEX_STATE_SUBTYPE, &state.to_body());
        let found = ledger.audit(&ledger, true).unwrap_err();
        assert!(
            found.starts_with("file, entry 5302: the index state of f2 in log/ ")
                && found.contains(says),
            "{found}"
        );
        assert_eq!(ledger.audit(&ledger, false).err(), (!needs_values).then_some(found));
    }
}

#[test]
fn states_before_an_erasure_are_computed_as_far_as_their_values_are_left() {
    let mut ledger = honest();
    // No index has the first. The second is in all states but that of 1 entry.
    ledger.erase(4);
    assert_eq!(ledger.audit(&ledger, true).unwrap().0.index_states_computed, 7);
    ledger.erase(3);
    ledger.add_state(&rule(2), 5_304);
    ledger.add_state(&rule(2), 5_303);
    let (report, _) = ledger.audit(&ledger, true).unwrap();
    assert_eq!((report.index_states_computed, report.index_states_erased), (2, 7));
    assert!(report.notes[0].starts_with("7 of 9 index states"), "{report:?}");
    assert_eq!(ledger.audit(&ledger, false).unwrap().0.index_states_counted, 9);
}

#[test]
fn erasure_excuses_only_the_root_hash_of_its_own_run_in_earlier_states() {
    let mut start = honest();
    start.erase(3);
    type Change = fn(&mut Vec<FieldRecord>);
    let wrong_tag: Change = |records| records[9].tag = rule(2).tag("another");
    let hidden: Change = |records| {
        let index = records[9].place.index;
        records[9] = FieldRecord::erased(index, index.get());
    };
    let kept: Change =
        |records| records.iter_mut().for_each(|record| record.tag = record.tag.min([0xfe; 16]));
    let short: Change = |records| records.truncate(9);
    // The lie is in the first run, and 5,210 in the second.
    for (change, erased_later, is_found) in [
        (wrong_tag, 5_210, true),
        (hidden, 5_210, true),
        (kept, 5_210, true),
        (short, 5, true),
        (wrong_tag, 5, false),
    ] {
        let mut ledger = start.clone();
        ledger.system(INDEX_STATE_SUBTYPE, &ledger.state(&rule(2), 5_303, change).to_body());
        ledger.erase(erased_later);
        let found = ledger.audit(&ledger, true).err();
        assert_eq!(
            found.is_some_and(|found| found.starts_with("file, entry 5303: the index state")),
            is_found
        );
    }
}

#[test]
fn a_state_needs_an_earlier_declaration_that_had_an_effect() {
    let mut start = Ledger::default();
    start.grow(20, &["log/a"]);
    let twin = Rule::new([9; 16], "log/", "f1", None).unwrap();
    for declarations in [
        vec![],
        vec![Declaration::Drop(rule(1))],
        vec![Declaration::Add(twin), Declaration::Add(rule(1))],
    ] {
        let mut ledger = start.clone();
        declarations.into_iter().for_each(|declaration| ledger.declare(declaration));
        ledger.add_state(&rule(1), 20);
        ledger.declare(Declaration::Add(rule(1)));
        assert!(ledger.audit(&ledger, true).unwrap_err().contains("no earlier entry declares"));
    }
}

#[test]
fn only_indexes_with_a_state_cost_a_reading() {
    let mut ledger = Ledger::default();
    ledger.grow(100, &["log/a"]);
    (1..=9).for_each(|number| ledger.declare(Declaration::Add(rule(number))));
    assert_eq!(ledger.audit(&ledger, true).unwrap(), (AuditReport::default(), 0));
    (1..=9).for_each(|number| ledger.add_state(&rule(number), 100));
    let (report, readings) = ledger.audit(&ledger, true).unwrap();
    assert_eq!((report.index_states_computed, readings), (9, 2));
    let lie = ledger.state(&rule(9), 100, Vec::clear);
    ledger.system(INDEX_STATE_SUBTYPE, &lie.to_body());
    assert!(ledger.audit(&ledger, true).unwrap_err().contains("has 0 records"));
}

/// A node that shows a false state the first time, and a true one or other values the second time.
#[test]
fn the_second_reading_must_show_the_same_ledger() {
    let mut start = Ledger::default();
    start.grow(20, &["log/a"]);
    start.declare(Declaration::Add(rule(1)));
    let (mut shown, mut again) = (start.clone(), start.clone());
    shown.system(INDEX_STATE_SUBTYPE, &start.state(&rule(1), 20, Vec::clear).to_body());
    again.add_state(&rule(1), 21);
    assert!(
        shown.audit(&again, true).unwrap_err().starts_with("the first reading: it has root hash")
    );
    assert!(shown.audit(&start, true).unwrap_err().contains("the ledger ends at tree size 21"));
    let mut changed = again.clone();
    changed.0[5].1.push(b' ');
    assert!(again.audit(&changed, true).unwrap_err().starts_with("file, entry 5"));
}
