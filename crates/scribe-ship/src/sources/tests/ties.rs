//! Files with equal times, and files that have several names.

use std::fs::{self, File};
use std::path::Path;

use super::memory::MemoryLedger;
use super::{append, lines, sender};

/// Writes a file that has the modification time of `other`.
fn write_with_time_of(other: &Path, path: &Path, text: &str) {
    append(path, text);
    let time = other.metadata().unwrap().modified().unwrap();
    File::open(path).unwrap().set_modified(time).unwrap();
}

/// Sends a log, erases the events that contain `erased`, and adds a file with the log's time.
/// Returns the number of events that this file adds, and the number of files that are held back.
fn send_tied_file(erased: &str, name: &str, text: &str) -> (usize, u64) {
    let (directory, ledger) = (tempfile::tempdir().unwrap(), MemoryLedger::default());
    let log = directory.path().join("audit.log");
    append(&log, &format!("about bob\n{}by bob\n{}", lines(0..30), lines(30..60)));
    let mut sender = sender(&ledger, directory.path());
    sender.catch_up().unwrap();
    ledger.erase(|event| event.contains(erased));
    write_with_time_of(&log, &directory.path().join(name), text);
    sender.catch_up().unwrap();
    (ledger.events().len() - 62, sender.held_files())
}

#[test]
fn file_made_from_a_log_is_held_back_although_it_has_the_logs_time() {
    assert_eq!(send_tied_file("by bob", "audit.log.tmp", &lines(0..30)), (0, 1));
    assert_eq!(send_tied_file("by bob", "audit.log.removed", "by bob\n"), (0, 1));
    assert_eq!(send_tied_file("nobody", "audit.log.extract", &lines(40..43)), (0, 1));
}

#[test]
fn unrelated_or_rotated_file_with_the_logs_time_is_sent() {
    assert_eq!(send_tied_file("nobody", "audit.log.old", &lines(100..105)), (5, 0));
    assert_eq!(send_tied_file("by bob", "audit.log.1", &lines(100..105)), (5, 0));
}

#[test]
fn neighbour_with_the_same_time_hides_no_gap_of_a_file_that_was_held_back() {
    let (directory, ledger) = (tempfile::tempdir().unwrap(), MemoryLedger::default());
    let [log, held, moved] =
        ["audit.log-a", "audit.log-b", "audit.log-c"].map(|name| directory.path().join(name));
    let binary = "\u{7f}ELF\0\0\0\u{1}\u{2}\n".repeat(100);
    append(&log, &lines(0..5));
    let mut sender = sender(&ledger, directory.path());
    sender.catch_up().unwrap();
    write_with_time_of(&log, &held, &binary);
    sender.catch_up().unwrap();
    assert_eq!(sender.held_files(), 1);
    // A file that is copied with its time and then removed is not lost.
    write_with_time_of(&log, &moved, &binary);
    sender.catch_up().unwrap();
    fs::remove_file(&held).unwrap();
    sender.catch_up().unwrap();
    assert_eq!(ledger.gaps().len(), 0);
    fs::remove_file(&moved).unwrap();
    sender.catch_up().unwrap();
    assert_eq!(ledger.gaps().len(), 1);
}

#[test]
fn name_of_a_file_with_hard_links_does_not_depend_on_the_directorys_order() {
    for first in 0..8 {
        let (directory, ledger) = (tempfile::tempdir().unwrap(), MemoryLedger::default());
        let logs = directory.path().join("audit.logs");
        let name = |number: u32| logs.join(format!("{}-{first}", number % 8));
        fs::create_dir(&logs).unwrap();
        append(&name(first), &lines(0..1));
        (1..8).for_each(|step| fs::hard_link(name(first), name(first + step)).unwrap());
        sender(&ledger, directory.path()).catch_up().unwrap();
        assert_eq!(Path::new(&ledger.positions()[0].1.file), name(7));
    }
}
