//! Draws the daily exports of a table: overlapping windows with shuffled, changed, late and erased rows, files that are
//! read while they are half written, and senders that are killed.
//!
//! `SOURCE_SEEDS` is how many seeds run, and `SOURCE_SEED` the first one. `tests/releases/exports` replays the same
//! seeds with a release.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use scribe_scale::scaled;
use serde::Serialize;

use super::directory::SeededDirectory;
use super::outcome::{Command, Outcome, csv};
use super::seeds;
use crate::sources::error::Error;

const COLUMNS: [&str; 4] = ["id", "time", "user", "state"];

#[derive(Clone)]
struct Row {
    day: usize,
    /// In the order of [`COLUMNS`].
    cells: [String; 4],
}

#[derive(Serialize)]
#[serde(tag = "step", rename_all = "snake_case")]
enum Step {
    /// Empties the file, if it exists.
    Truncate {
        file: String,
    },
    Remove {
        file: String,
    },
    Append {
        file: String,
        text: String,
    },
    Erase {
        user: String,
    },
    /// A run that is killed at this commit, or directly after it.
    Kill {
        commit: u32,
        is_appended: bool,
    },
    /// A run, after which the ledger must have the rows with these IDs.
    Run {
        ids: Vec<String>,
    },
}

#[derive(Serialize)]
struct Story {
    is_csv: bool,
    steps: Vec<Step>,
}

impl Story {
    fn draw(seed: u64) -> Story {
        let random = &mut StdRng::seed_from_u64(seed);
        let is_csv = random.random_bool(0.7);
        let rows_per_day = [6, 6, 40, 40, 40, 300][random.random_range(0..6)];
        let window_days = [1, 2, 3, 99][random.random_range(0..4)];
        let [is_newest_first, overwrites, removes_old] =
            [0.5, 0.25, 0.3].map(|p| random.random_bool(p));
        let [swaps, shuffles, changes, has_late_rows, erases, drops_erased, has_halves] =
            [0.25, 0.1, 0.3, 0.3, 0.4, 0.5, 0.3].map(|p| random.random_bool(p));
        let (mut table, mut steps) = (Vec::<Row>::new(), Vec::new());
        let (mut next_id, mut exported) = (0, BTreeSet::new());
        for day in 0..random.random_range(2..7) {
            for number in 0..random.random_range(rows_per_day / 2..=rows_per_day) {
                let is_late = has_late_rows && day > 0 && random.random_bool(0.05);
                let day = day - usize::from(is_late);
                let time = format!("d{day}-{:04}", number / 2);
                let user = format!("u-{}", random.random_range(0..25));
                next_id += random.random_range(1..9);
                table
                    .push(Row { day, cells: [next_id.to_string(), time, user, "open".to_owned()] });
            }
            for row in table.iter_mut().filter(|_| changes) {
                if random.random_bool(0.03) {
                    row.cells[3] = format!("closed-{day}");
                }
            }
            let mut rows = Vec::from_iter(table.iter().filter(|row| row.day + window_days > day));
            if swaps {
                rows.shuffle(random);
            }
            rows.sort_by_key(|row| &row.cells[1]);
            if is_newest_first {
                rows.reverse();
            }
            if shuffles {
                rows.shuffle(random);
            }
            let file = if overwrites { "export".to_owned() } else { format!("day-{day}") };
            let mut text = text_of(&rows, is_csv);
            steps.push(Step::Truncate { file: file.clone() });
            if has_halves && random.random() {
                let mut cut = random.random_range(text.len() / 4..text.len());
                if random.random_bool(0.7) {
                    cut += text[cut..].find('\n').unwrap() + 1;
                }
                steps.push(Step::Append { file: file.clone(), text: text.drain(..cut).collect() });
                steps.push(Step::Run { ids: exported.iter().cloned().collect() });
            }
            steps.push(Step::Append { file, text });
            if random.random_bool(0.3) {
                steps.push(Step::Kill {
                    commit: random.random_range(0..3),
                    is_appended: random.random(),
                });
            }
            exported.extend(rows.iter().map(|row| row.cells[0].clone()));
            steps.push(Step::Run { ids: exported.iter().cloned().collect() });
            if removes_old && !overwrites {
                steps.push(Step::Remove { file: format!("day-{day}") });
            }
            if erases && random.random() {
                let user = format!("u-{}", random.random_range(0..25));
                table.retain(|row| !drops_erased || row.cells[2] != user);
                steps.push(Step::Erase { user });
            }
        }
        Story { is_csv, steps }
    }

    /// Plays the steps. The source has a row key from the run with the number `key_from` on.
    fn play(&self, seed: u64, key_from: usize, mut judge: impl FnMut(Verdict<'_>)) {
        let mut folder = SeededDirectory::new(seed);
        let mut command = Command::new(folder.path(), csv(&[]));
        if !self.is_csv {
            command.format.csv = None;
            command.format.layout.events_in = Some(".".to_owned());
        }
        let (mut runs, mut said, mut has_guessed) = (0, String::new(), false);
        let mut before = 0;
        for step in &self.steps {
            if runs >= key_from {
                command.format.row_key = vec!["id".to_owned()];
            }
            match step {
                Step::Truncate { file } => folder.truncate(&folder.path().join(file)),
                Step::Remove { file } => folder.remove(&folder.path().join(file)),
                Step::Append { file, text } => {
                    drop(folder.append(&folder.path().join(file), text.as_bytes()))
                }
                Step::Erase { user } => {
                    command.ledger.erase(|row| row.contains(&format!("\"{user}\"")))
                }
                Step::Kill { commit, is_appended } => {
                    command.ledger.kill_at(*commit, *is_appended);
                    let outcome = command.try_run(false);
                    command.ledger.before_each_request(|_| Ok(()));
                    command.ledger.after_commit.take();
                    assert!(
                        matches!(outcome, Ok(_) | Err(Error::Stopped | Error::Refused { .. })),
                        "seed {seed}: {outcome:?}"
                    );
                    // A killed run prints no summary and reports no success, so what it sent is not silent.
                    has_guessed |= command.ledger.events().len() > before;
                    said += &command.said();
                }
                Step::Run { ids } => {
                    runs += 1;
                    let preview = command.source().preview(false);
                    // A new source rejects the whole run for a malformed file, which its dry run lists as held back.
                    if matches!(preview, Err(Error::Refused { .. }))
                        || command.ledger.size() == 0 && preview.unwrap().held_files > 0
                    {
                        assert!(matches!(command.try_run(false), Err(Error::Refused { .. })));
                        continue;
                    }
                    let mut outcome = command.run();
                    outcome.said += &std::mem::take(&mut said);
                    outcome.counts.guessed_files += u64::from(std::mem::take(&mut has_guessed));
                    let events = command.ledger.events();
                    let has_key = !command.format.row_key.is_empty();
                    judge(Verdict {
                        outcome,
                        has_key,
                        ids,
                        old: &events[..before],
                        new: &events[before..],
                    });
                    before = events.len();
                }
            }
        }
    }
}

fn text_of(rows: &[&Row], is_csv: bool) -> String {
    let line = |row: &&Row| match is_csv {
        true => row.cells.join(",") + "\n",
        false => {
            let [id, time, user, state] = &row.cells;
            format!(
                "{{\"id\":{id},\"time\":\"{time}\",\"user\":\"{user}\",\"state\":\"{state}\"}}\n"
            )
        }
    };
    let header = is_csv.then(|| COLUMNS.join(",") + "\n");
    header.into_iter().chain(rows.iter().map(line)).collect()
}

/// One run, and the events of the ledger before and from it, erased ones included.
struct Verdict<'a> {
    outcome: Outcome,
    has_key: bool,
    ids: &'a [String],
    old: &'a [String],
    new: &'a [String],
}

fn id_of(event: &str) -> String {
    event.split([':', ',']).nth(1).unwrap_or_default().trim_matches('"').to_owned()
}

impl Verdict<'_> {
    /// The number of new events whose row was already in the ledger.
    fn doubled(&self) -> usize {
        let mut seen: BTreeSet<String> = self.old.iter().map(|event| id_of(event)).collect();
        self.new.iter().filter(|event| !seen.insert(id_of(event))).count()
    }

    fn missing(&self) -> usize {
        let stored: BTreeSet<String> =
            self.old.iter().chain(self.new).map(|event| id_of(event)).collect();
        self.ids.iter().filter(|id| !stored.contains(*id)).count()
    }
}

fn stories() -> impl Iterator<Item = (u64, Story)> {
    seeds(scaled(12, 100))
        .inspect(|seed| println!("seed {seed}"))
        .map(|seed| (seed, Story::draw(seed)))
}

#[test]
fn with_a_key_each_row_arrives_once_and_whole() {
    let mut rows = 0;
    for (seed, story) in stories() {
        story.play(seed, 0, |run| {
            assert_eq!(
                (run.doubled(), run.missing(), run.outcome.counts.gaps),
                (0, 0, 0),
                "{:?}",
                run.outcome
            );
            let is_whole = |row: &String| {
                row.contains("\"open\"}") || row.contains("\"closed-") && !row.ends_with("-\"}")
            };
            assert!(run.new.iter().all(is_whole), "{:?}", run.new);
            rows += run.new.len();
        });
    }
    println!("with a key: {rows} rows, each once");
}

#[test]
fn without_a_key_no_row_is_doubled_in_silence() {
    let mut tally = BTreeMap::<&str, u64>::new();
    for (seed, story) in stories() {
        story.play(seed, usize::MAX, |run| {
            let Outcome { counts, said } = &run.outcome;
            assert!(run.doubled() == 0 || counts.guessed_files > 0, "{:?}", run.outcome);
            assert!(
                counts.held_files == 0
                    || said.contains("--row-key")
                    || said.contains("--lines")
                    || said.contains("as many fields"),
                "{said}"
            );
            let kind = match run.new.iter().filter(|event| run.old.contains(event)).count() {
                _ if counts.held_files > 0 => "held back",
                0 => "no row twice",
                _ if said.contains("sent whole") || said.contains("from its first line") => {
                    "sent whole, with a warning"
                }
                _ => "some row twice, with the summary's note",
            };
            *tally.entry(kind).or_default() += 1;
        });
    }
    println!("runs without a key: {tally:?}");
}

#[test]
fn source_that_gets_a_key_doubles_only_rows_that_it_calls_unknown() {
    for (seed, story) in stories() {
        let mut unknown = 0;
        story.play(seed, 1 + seed as usize % 3, |run| {
            let said = run.outcome.said.split("cannot determine the key of ").nth(1);
            unknown += said.map_or(0, |rest| rest.split(' ').next().unwrap().parse().unwrap());
            if run.has_key {
                assert!(
                    run.doubled() <= unknown,
                    "{} of {unknown}: {:?}",
                    run.doubled(),
                    run.outcome
                );
                unknown -= run.doubled();
            }
        });
    }
}

#[test]
#[ignore = "`tests/releases/exports` runs it"]
fn save_steps() {
    let folder = std::env::var("SOURCE_STEPS").unwrap();
    for (seed, story) in stories() {
        assert!(story.steps.iter().any(|step| matches!(step, Step::Run { .. })));
        std::fs::write(format!("{folder}/{seed}.json"), serde_json::to_vec(&story).unwrap())
            .unwrap();
    }
}
