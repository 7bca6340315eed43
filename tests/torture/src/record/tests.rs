//! A ledger that kept all promises passes. Each way to break one is found.

use scribe_client::wire::HexHash;
use scribe_oracle::{Read, Write};
use scribe_proof::hash::leaf_hash;
use scribe_proof::{Checkpoint, Hash, SignedCheckpoint, SigningKey, TreeSize};

use super::*;

const WRITERS: u32 = 3;
const ENTRIES: u64 = 30;
const NODE: &str = "node 1";

/// The writers take turns.
fn operation(index: u64) -> Operation {
    Operation { writer: (index % u64::from(WRITERS)) as u32, n: index / u64::from(WRITERS) }
}

fn entry(index: u64) -> EntryView {
    let operation = operation(index);
    let hash = HexHash::from(leaf_hash(&index.to_be_bytes()));
    let mut entry = EntryView::new(index, Kind::Put, hash);
    entry.key = Some(operation.key());
    entry.timestamp_ms = 1_000 + index;
    entry.value = Some(operation.value(operation.filler()));
    entry
}

fn promise(record: &Record, index: u64, at: u64) {
    let operation = operation(index);
    let write = Write::put(operation.key(), operation.value(operation.filler()).as_bytes());
    let id = record.invoked(operation.writer, Request::Write(write));
    let appended = wire::Appended {
        index: at,
        timestamp_ms: 1_000 + at,
        leaf_hash: entry(index).leaf_hash,
        tree_size: at + 1,
        replayed: false,
    };
    record.promised(id, operation, &appended);
}

fn record() -> Record {
    let record = Record::new(WRITERS);
    for index in 0..ENTRIES {
        promise(&record, index, index);
    }
    record
}

/// Compares this ledger with the record.
fn hold(record: &Record, ledger: &[EntryView]) -> Result<()> {
    record.check()?;
    let mut progress = Progress::default();
    for entry in ledger {
        record.hold(&mut progress, 1, entry)?;
    }
    record.all_held(&progress, 1)
}

fn ledger() -> Vec<EntryView> {
    (0..ENTRIES).map(entry).collect()
}

/// The same entries with contiguous indexes.
fn numbered(mut ledger: Vec<EntryView>) -> Vec<EntryView> {
    for (index, entry) in ledger.iter_mut().enumerate() {
        entry.index = index as u64;
    }
    ledger
}

#[track_caller]
fn is_found(record: &Record, ledger: &[EntryView], words: &str) {
    match hold(record, ledger) {
        Err(Trouble::Violation(text) | Trouble::LostWrite(text)) => {
            assert!(text.contains(words), "{text}")
        }
        other => panic!("{other:?}, expected a violation with {words:?}"),
    }
}

#[test]
fn ledger_with_all_promises_passes() {
    assert_eq!(hold(&record(), &ledger()), Ok(()));
}

#[test]
fn entry_that_differs_from_the_watch_is_found() {
    let record = record();
    ledger().iter().for_each(|entry| record.watched(entry));
    assert_eq!(hold(&record, &ledger()), Ok(()));
    let value = "the value of the entry at index 7 differs";
    let breaks: [(fn(&mut EntryView), _); 4] = [
        (|entry| entry.value = Some(operation(8).value(operation(8).filler())), value),
        (|entry| entry.value = None, value),
        (|entry| entry.timestamp_ms += 1, "the entry at index 7 had time 1007 ms"),
        (|entry| entry.leaf_hash = HexHash([7; 32]), "the leaf hash of the entry at index 7"),
    ];
    for (change, words) in breaks {
        let record = self::record();
        let mut watched = ledger();
        change(&mut watched[7]);
        watched.iter().for_each(|entry| record.watched(entry));
        is_found(&record, &ledger(), words);
    }
}

#[test]
fn lost_end_is_found() {
    is_found(&record(), &ledger()[..20], "ends at 20, so acknowledged writes are lost");
}

#[test]
fn missing_entry_is_found() {
    let mut missing = ledger();
    missing.remove(9);
    is_found(&record(), &missing, "where 9 is due");
    is_found(&record(), &numbered(missing), "the key of the entry at index 9 differs");
}

#[test]
fn changed_value_is_found() {
    let mut changed = ledger();
    let value = changed[11].value.as_mut().unwrap();
    let last = value.pop().unwrap();
    value.push(if last == 'x' { 'y' } else { 'x' });
    is_found(&record(), &changed, "the value of the entry at index 11 differs");
    changed[11].value = None;
    is_found(&record(), &changed, "the value of the entry at index 11 differs");
}

#[test]
fn changed_leaf_hash_is_found() {
    let mut changed = ledger();
    changed[4].leaf_hash = HexHash([7; 32]);
    is_found(&record(), &changed, "the leaf hash of the entry at index 4 differs");
}

#[test]
fn doubled_entry_is_found() {
    let mut doubled = ledger();
    doubled.push(entry(ENTRIES - 1));
    is_found(&record(), &numbered(doubled), "are there 2 times");
}

#[test]
fn entry_without_a_write_is_found() {
    let mut strange = ledger();
    strange.push_mut(entry(ENTRIES)).key = Some("other".into());
    is_found(&record(), &strange, "no client wrote");
}

#[test]
fn index_acknowledged_twice_is_found() {
    let record = record();
    promise(&record, ENTRIES, 5);
    is_found(&record, &ledger(), "index 5 was given to two writes");
}

#[test]
fn lost_write_is_told_from_other_violations() {
    assert!(matches!(hold(&record(), &ledger()[..20]), Err(Trouble::LostWrite(_))));
    let mut doubled = ledger();
    doubled.push(entry(ENTRIES - 1));
    assert!(matches!(hold(&record(), &numbered(doubled)), Err(Trouble::Violation(_))));

    let record = record();
    (0..2 * VIOLATIONS_SHOWN).for_each(|_| record.violated("a node is slow".to_owned()));
    assert_eq!(record.lost_write(), None);
    promise(&record, ENTRIES, 5);
    assert!(record.lost_write().is_some());
}

#[test]
fn swapped_operations_are_found() {
    let record = Record::new(WRITERS);
    promise(&record, 0, 3);
    promise(&record, 3, 0);
    is_found(&record, &numbered(vec![entry(3)]), "is before it in the ledger");
}

#[test]
fn read_that_is_stale_or_changed_is_found() {
    let later = u64::from(WRITERS) * SLOTS;
    let seen = |index: u64, of: u64| Some(Seen::value(index, entry(of).value.unwrap().as_bytes()));
    let read = |saw: Option<Seen>| {
        let record = Record::new(WRITERS);
        (0..=later).for_each(|index| promise(&record, index, index));
        let id = record.invoked(0, Request::Read(Read::of(operation(0).key())));
        record.answered(id, NODE, vec![saw]);
        record.violations().concat()
    };
    assert_eq!(read(seen(later, later)), "");
    assert!(read(seen(0, 0)).contains("is before it in the ledger"));
    assert!(read(None).contains("is before it in the ledger"));
    assert!(read(seen(later, 0)).contains("the value of the entry at index 150 differs"));
}

#[test]
fn timestamp_that_goes_back_is_found() {
    let mut back = ledger();
    back[8].timestamp_ms = 1;
    is_found(&record(), &back, "the entry at index 8 had time");
    let mut back = ledger();
    let last = back.push_mut(entry(ENTRIES));
    (last.kind, last.timestamp_ms) = (Kind::System, 1);
    is_found(&record(), &back, "time decreases");
}

#[test]
fn checkpoint_of_a_divergent_history_is_found() {
    let key = SigningKey::from_seed("torture.example/ledger", &[1; 32]).unwrap();
    let note = |size: u64, root: Hash| {
        let checkpoint = Checkpoint::new(key.name(), TreeSize::new(size), root);
        SignedCheckpoint::sign(checkpoint, &[&key]).unwrap().to_text()
    };
    let mut frontier = Frontier::default();
    ledger()[..10].iter().for_each(|entry| frontier.append(entry.leaf_hash.into()));
    let verifier = key.verifier_key().clone();

    let record = self::record();
    assert!(record.checkpoint(NODE, &note(10, frontier.root()), &verifier));
    assert!(!record.checkpoint(NODE, &note(10, frontier.root()), &verifier));
    assert_eq!(hold(&record, &ledger()), Ok(()));
    assert!(record.checkpoint(NODE, &note(12, Hash([9; 32])), &verifier));
    is_found(&record, &ledger(), "at tree size 12; but the entries told of have root");

    let record = Record::new(WRITERS);
    record.checkpoint(NODE, &note(10, frontier.root()), &verifier);
    record.checkpoint("node 2", &note(10, Hash([9; 32])), &verifier);
    is_found(&record, &ledger(), "at tree size 10; but the checkpoint of node 1");

    let record = self::record();
    let forged = note(10, frontier.root()).replace("\n10\n", "\n11\n");
    record.checkpoint(NODE, &forged, &verifier);
    is_found(&record, &ledger(), "does not hold");
}
