//! Logs that share lines with earlier ones, and logs that disappear.

use std::fs;

use scribe_events::input::InputFormat;

use super::directory::SeededDirectory;
use super::row_keys::{start, write};
use super::{lines, sender};
use crate::sources::sender::Sender;

fn errors(users: &[&str], frames: u32) -> String {
    users.iter().map(|user| format!("order of {user} failed\n{}", lines(0..frames))).collect()
}

#[derive(Debug, Clone, Copy)]
enum Rotation {
    Rename,
    Copy,
    DatedNames,
}

impl Rotation {
    /// Begins the log of this day, and keeps those of the two days before.
    fn write(self, directory: &mut SeededDirectory, day: usize, text: &str) {
        let base = directory.path().to_owned();
        let path = |end: &str| base.join(format!("error.log{end}"));
        if let Rotation::DatedNames = self {
            directory.remove(&base.join(format!("error-{}.log", 20_260_298 + day)));
            return write(directory, &format!("error-{}.log", 20_260_301 + day), text);
        }
        directory.remove(&path(".2"));
        let _ = fs::rename(path(".1"), path(".2"));
        match (self, fs::read(path(""))) {
            (Rotation::Copy, Ok(old)) => write(directory, "error.log.1", old),
            _ => _ = fs::rename(path(""), path(".1")),
        }
        write(directory, "error.log", text);
    }
}

#[test]
fn new_log_with_the_same_stack_trace_is_sent_whole() {
    let days: [&[&str]; 6] =
        [&["u-gone", "u-1", "u-2"], &["u-3"], &["u-4", "u-5"], &["u-gone"], &["u-6"], &["u-7"]];
    for rotation in [Rotation::Rename, Rotation::Copy, Rotation::DatedNames] {
        for (frames, erased) in [(12, "nobody"), (12, "u-gone"), (120, "u-gone")] {
            println!("{rotation:?}, {frames} frames, {erased} is erased");
            let (mut directory, command) = start(InputFormat::default());
            let mut written = String::new();
            for (day, users) in days.iter().enumerate() {
                // Each log begins at another time.
                let text = format!("{}: {}", "*".repeat(day), errors(users, frames));
                rotation.write(&mut directory, day, &text);
                written += &text;
                let outcome = command.run();
                assert_eq!(outcome.counts.held_files, 0, "day {day}: {outcome:?}");
                assert_eq!(command.check().doubled, 0);
                command.ledger.erase(|event| event.contains(erased));
            }
            assert!(command.ledger.events() == Vec::from_iter(written.lines()));
        }
    }
}

#[test]
fn new_log_that_looks_like_a_partial_copy_waits_until_it_is_quiet() {
    let (mut directory, command) = start(InputFormat::default());
    Rotation::Rename.write(&mut directory, 0, &errors(&["u-1", "u-2"], 120));
    command.run();
    command.ledger.erase(|event| event.contains("u-1"));
    Rotation::Rename.write(&mut directory, 1, "no error today\n");
    command.run();
    Rotation::Rename.write(&mut directory, 2, &errors(&["u-3"], 120));
    assert_eq!(command.run().counts.incomplete_files, 1);
    fs::File::open(directory.path().join("error.log"))
        .unwrap()
        .set_modified(std::time::UNIX_EPOCH)
        .unwrap();
    assert_eq!(command.run().sent_and_held(), (121, 0));
}

#[test]
fn shorter_log_in_the_place_of_an_erased_one_is_held_back_and_may_be_moved_away() {
    let (mut directory, command) = start(InputFormat::default());
    write(&mut directory, "monday", lines(0..40));
    fs::File::open(directory.path().join("monday"))
        .unwrap()
        .set_modified(std::time::UNIX_EPOCH)
        .unwrap();
    write(&mut directory, "sunday", "today\n");
    command.run();
    command.ledger.erase(|event| event.starts_with("line"));
    directory.remove(&directory.path().join("monday"));
    write(&mut directory, "monday", lines(30..40));
    assert_eq!(command.run().sent_and_held(), (0, 1));
    let mut follower = Sender::start(command.source(), false, None).unwrap();
    follower.catch_up().unwrap();
    directory.remove(&directory.path().join("monday"));
    follower.catch_up().unwrap();
    assert_eq!(command.ledger.gaps(), []);
}

#[test]
fn only_an_idle_log_disappears_without_an_alert() {
    for (idle_passes, last_bytes, is_cut, alerts) in
        [(1, "", false, 0), (0, "", false, 1), (1, "half a li", false, 1), (1, "", true, 1)]
    {
        let (mut directory, command) = start(InputFormat::default());
        let log = directory.path().join("audit.log");
        write(&mut directory, "audit.log", lines(0..5));
        let mut follower = sender(&command.ledger, directory.path());
        (0..=idle_passes).for_each(|_| follower.catch_up().unwrap());
        if !last_bytes.is_empty() {
            directory.append(&log, last_bytes.as_bytes());
            follower.catch_up().unwrap();
        }
        if is_cut {
            directory.truncate(&log)
        } else {
            directory.remove(&log)
        }
        follower.catch_up().unwrap();
        let metric = format!("scribe_source_gaps_total{{source=\"web1\"}} {alerts}\n");
        assert!(
            follower.source.status.metrics("web1").contains(&metric),
            "{idle_passes} {last_bytes} {is_cut}"
        );
        assert_eq!(command.ledger.gaps().len(), 1);
    }
}

#[test]
fn log_that_is_edited_as_its_hint_says_leaves_no_gap() {
    let (mut directory, command) = start(InputFormat::default());
    let [log, held] = ["audit.log-1", "audit.log-2"].map(|name| directory.path().join(name));
    let mut follower = sender(&command.ledger, directory.path());
    directory.append(&log, lines(0..5).as_bytes());
    follower.catch_up().unwrap();
    directory.append(&held, b"[\n {\"a\": 1}\n]\n");
    follower.catch_up().unwrap();
    assert_eq!(follower.held_files(), 1);
    write(&mut directory, "edited", "{\"a\": 1}\n");
    directory.remove(&held);
    fs::rename(directory.path().join("edited"), held).unwrap();
    follower.catch_up().unwrap();
    assert_eq!((command.ledger.events().len(), command.ledger.gaps().len()), (6, 0));
}
