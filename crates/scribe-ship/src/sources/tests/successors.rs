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
    fn write(self, folder: &mut SeededDirectory, day: usize, text: &str) {
        let base = folder.path().to_owned();
        let path = |end: &str| base.join(format!("error.log{end}"));
        if let Rotation::DatedNames = self {
            folder.remove(&base.join(format!("error-{}.log", 20_260_298 + day)));
            return write(folder, &format!("error-{}.log", 20_260_301 + day), text);
        }
        folder.remove(&path(".2"));
        let _ = fs::rename(path(".1"), path(".2"));
        match (self, fs::read(path(""))) {
            (Rotation::Copy, Ok(old)) => write(folder, "error.log.1", old),
            _ => _ = fs::rename(path(""), path(".1")),
        }
        write(folder, "error.log", text);
    }
}

#[test]
fn new_log_with_the_same_stack_trace_is_sent_whole() {
    let days: [&[&str]; 6] =
        [&["u-gone", "u-1", "u-2"], &["u-3"], &["u-4", "u-5"], &["u-gone"], &["u-6"], &["u-7"]];
    for rotation in [Rotation::Rename, Rotation::Copy, Rotation::DatedNames] {
        for (frames, erased) in [(12, "nobody"), (12, "u-gone"), (120, "u-gone")] {
            println!("{rotation:?}, {frames} frames, {erased} is erased");
            let (mut folder, command) = start(InputFormat::default());
            let mut written = String::new();
            for (day, users) in days.iter().enumerate() {
                // Each log begins at another time.
                let text = format!("{}: {}", "*".repeat(day), errors(users, frames));
                rotation.write(&mut folder, day, &text);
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
    let (mut folder, command) = start(InputFormat::default());
    Rotation::Rename.write(&mut folder, 0, &errors(&["u-1", "u-2"], 120));
    command.run();
    command.ledger.erase(|event| event.contains("u-1"));
    Rotation::Rename.write(&mut folder, 1, "no error today\n");
    command.run();
    Rotation::Rename.write(&mut folder, 2, &errors(&["u-3"], 120));
    assert_eq!(command.run().counts.incomplete_files, 1);
    fs::File::open(folder.path().join("error.log"))
        .unwrap()
        .set_modified(std::time::UNIX_EPOCH)
        .unwrap();
    assert_eq!(command.run().sent_and_held(), (121, 0));
}

#[test]
fn shorter_log_in_the_place_of_an_erased_one_is_held_back_and_may_be_moved_away() {
    let (mut folder, command) = start(InputFormat::default());
    write(&mut folder, "monday", lines(0..40));
    fs::File::open(folder.path().join("monday"))
        .unwrap()
        .set_modified(std::time::UNIX_EPOCH)
        .unwrap();
    write(&mut folder, "sunday", "today\n");
    command.run();
    command.ledger.erase(|event| event.starts_with("line"));
    folder.remove(&folder.path().join("monday"));
    write(&mut folder, "monday", lines(30..40));
    assert_eq!(command.run().sent_and_held(), (0, 1));
    let mut follower = Sender::start(command.source(), false, None).unwrap();
    follower.catch_up().unwrap();
    folder.remove(&folder.path().join("monday"));
    follower.catch_up().unwrap();
    assert_eq!(command.ledger.gaps(), []);
}

#[test]
fn only_an_idle_log_disappears_without_an_alert() {
    for (idle_passes, last_bytes, is_cut, alerts) in
        [(1, "", false, 0), (0, "", false, 1), (1, "half a li", false, 1), (1, "", true, 1)]
    {
        let (mut folder, command) = start(InputFormat::default());
        let log = folder.path().join("audit.log");
        write(&mut folder, "audit.log", lines(0..5));
        let mut follower = sender(&command.ledger, folder.path());
        (0..=idle_passes).for_each(|_| follower.catch_up().unwrap());
        if !last_bytes.is_empty() {
            folder.append(&log, last_bytes.as_bytes());
            follower.catch_up().unwrap();
        }
        if is_cut {
            folder.truncate(&log)
        } else {
            folder.remove(&log)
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
    let (mut folder, command) = start(InputFormat::default());
    let [log, held] = ["audit.log-1", "audit.log-2"].map(|name| folder.path().join(name));
    let mut follower = sender(&command.ledger, folder.path());
    folder.append(&log, lines(0..5).as_bytes());
    follower.catch_up().unwrap();
    folder.append(&held, b"[\n {\"a\": 1}\n]\n");
    follower.catch_up().unwrap();
    assert_eq!(follower.held_files(), 1);
    write(&mut folder, "edited", "{\"a\": 1}\n");
    folder.remove(&held);
    fs::rename(folder.path().join("edited"), held).unwrap();
    follower.catch_up().unwrap();
    assert_eq!((command.ledger.events().len(), command.ledger.gaps().len()), (6, 0));
}
