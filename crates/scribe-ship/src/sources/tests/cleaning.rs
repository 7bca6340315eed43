//! Draws a log, erases one person's events, and cleans the file in one of the ways that people have.
//!
//! No event may then be in the ledger twice. New lines are sent, unless the file is held back.
//! `SOURCE_SEEDS` is how many seeds run, and `SOURCE_SEED` the first one.

use std::collections::HashSet;
use std::fs;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::directory::SeededDirectory;
use super::memory::MemoryLedger;
use super::{lines, seeds, sender};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Line {
    Other,
    Erased,
    /// It names the person, but the order did not match it.
    Mention,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    SameInode,
    SameName,
    OtherName,
    /// The sender sees it half written beside the original, then whole, and then without the original.
    Temporary,
}

#[derive(Debug)]
struct CleaningCase {
    log: Vec<Line>,
    /// `None` removes the person's lines.
    mask: Option<&'static str>,
    has_mentions_cleaned: bool,
    place: Place,
    new_lines: u32,
    has_restart: bool,
}

impl CleaningCase {
    fn draw(seed: u64) -> CleaningCase {
        let mut random = StdRng::seed_from_u64(seed);
        // Half of the shortest log still has the ten events that the manual asks for.
        let length = [60, 150, 400][random.random_range(0..3)];
        let share = [0.02, 0.1, 0.25][random.random_range(0..3)];
        let draw_line = |number: usize| {
            // The ends decide most.
            let is_end = number == 0 || number == length - 1;
            match random.random_bool(if is_end { 0.5 } else { share }) {
                _ if number == length / 2 => Line::Erased,
                true if random.random_bool(0.3) => Line::Mention,
                true => Line::Erased,
                false => Line::Other,
            }
        };
        CleaningCase {
            log: (0..length).map(draw_line).collect(),
            mask: [None, None, Some("XXX"), Some("[REDACTED]")][random.random_range(0..4)],
            has_mentions_cleaned: random.random(),
            place: [Place::SameInode, Place::SameName, Place::OtherName, Place::Temporary]
                [random.random_range(0..4)],
            new_lines: [0, 0, 5][random.random_range(0..3)],
            has_restart: random.random(),
        }
    }

    fn text(&self, is_cleaned: bool) -> Vec<String> {
        let text = |(number, line): (usize, &Line)| {
            let is_kept = !is_cleaned || *line == Line::Mention && !self.has_mentions_cleaned;
            let name = match line {
                Line::Other => "ann",
                _ if is_kept => "bob",
                _ => self.mask?,
            };
            Some(format!("{number} {line:?} {name}\n"))
        };
        self.log.iter().enumerate().filter_map(text).collect()
    }

    /// Whether the manual says that the file may be sent whole: nothing leads to its original.
    fn has_unknown_start(&self) -> bool {
        self.place == Place::OtherName && self.has_mentions_cleaned && self.log[0] == Line::Mention
    }

    /// Returns whether the file is held back.
    fn run(&self, mut directory: SeededDirectory) -> Result<bool, String> {
        let ledger = MemoryLedger::default();
        let [log, other] = ["audit.log", "audit.log.tmp"].map(|name| directory.path().join(name));
        directory.append(&log, self.text(false).concat().as_bytes());
        let mut running = sender(&ledger, directory.path());
        running.catch_up().unwrap();
        ledger.erase(|event| event.contains("Erased"));
        if self.has_restart {
            running = sender(&ledger, directory.path());
        }
        let mut cleaned = self.text(true);
        cleaned.push(lines(0..self.new_lines));
        let (head, rest) = cleaned.split_at(cleaned.len() / 2);
        for part in [head, rest] {
            directory.append(&other, part.concat().as_bytes());
            if self.place == Place::Temporary {
                running.catch_up().unwrap();
            }
        }
        match self.place {
            Place::SameInode => {
                directory.truncate(&log);
                directory.append(&log, cleaned.concat().as_bytes());
                directory.remove(&other);
            }
            Place::SameName | Place::Temporary => {
                directory.remove(&log);
                fs::rename(&other, &log).unwrap();
            }
            Place::OtherName => directory.remove(&log),
        }
        running.catch_up().unwrap();
        let (events, is_held) = (ledger.events(), running.held_files() > 0);
        let mut seen = HashSet::new();
        let is_wrong = |event: &&String| {
            // A masked mention at the very end cannot be told from a new line.
            let number = event.split(' ').next().filter(|_| !event.contains("Mention"));
            !event.starts_with("line") && number.is_some_and(|it| !seen.insert(it.to_owned()))
        };
        if let Some(event) = events.iter().find(is_wrong) {
            return Err(format!("twice: {event}"));
        }
        let sent = events.iter().filter(|event| event.starts_with("line")).count();
        if sent != self.new_lines as usize && !is_held {
            return Err(format!("{sent} new lines are sent"));
        }
        Ok(is_held)
    }
}

#[test]
fn cleaned_log_doubles_nothing_and_loses_no_new_line() {
    let (mut held, mut failed) = (0, Vec::new());
    for seed in seeds(200) {
        let mut cleaning = CleaningCase::draw(seed);
        if cleaning.has_unknown_start() {
            continue;
        }
        let directory = SeededDirectory::new(seed);
        let file_system = directory.file_system;
        let outcome = cleaning.run(directory);
        held += u32::from(outcome == Ok(true));
        let is_plain = cleaning.mask.is_none() && !cleaning.has_mentions_cleaned;
        let fault =
            outcome.map_or_else(Some, |is_held| (is_held && is_plain).then(|| "held".into()));
        let length = cleaning.log.len();
        cleaning.log.drain(2..length - 2);
        failed.extend(fault.map(|fault| {
            format!("seed {seed}: {fault}; {length} lines, {cleaning:?}, {file_system:?}")
        }));
    }
    println!("{held} files are held back");
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}
