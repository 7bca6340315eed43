//! Lets lives mix plain and compressed files, and counts both, so that a run shows its mix.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use scribe_oracle::compressed;

use crate::life::Life;
use crate::node::{Role, Settings};
use crate::store::objects::files_below;
use crate::traces::Trace;

const SEGMENTS: [&str; 2] = ["plain segments", "packed segments"];
const RUNS: [&str; 2] = ["plain sorted runs", "packed sorted runs"];
const PIECES: [&str; 2] = ["plain pieces", "packed pieces"];
const ERASED: &str = "values in a packed segment before their erasure";

/// The names that a life has seen, by their kind.
#[derive(Default)]
pub struct Seen(BTreeMap<&'static str, BTreeSet<String>>);

impl Seen {
    fn add(&mut self, kind: &'static str, name: impl ToString) {
        self.0.entry(kind).or_default().insert(name.to_string());
    }

    pub fn summary<'a>(lives: impl Iterator<Item = &'a Self> + Clone) -> String {
        let sum = |kind: &str| {
            let names = lives.clone().filter_map(|seen| seen.0.get(kind));
            format!("{} {kind}", names.map(BTreeSet::len).sum::<usize>())
        };
        let kinds = [SEGMENTS, RUNS, PIECES].into_iter().flatten().chain([ERASED]);
        format!("seen: {}", kinds.map(sum).collect::<Vec<_>>().join(", "))
    }
}

fn is_compressed(path: &Path) -> io::Result<bool> {
    let mut start = [0; 16];
    File::open(path)?.read_exact(&mut start)?;
    Ok(compressed::is_compressed(&start))
}

impl Life<'_> {
    /// Draws how a node compresses until its next start. A ledger begins with the defaults.
    pub fn draw_compression(&mut self, n: usize) {
        self.starts += 1;
        // With dice of its own: a step's other choices must not depend on the number of starts.
        let mut dice = StdRng::seed_from_u64(self.step_seed.rotate_left(32) ^ self.starts);
        let draw = |name| (name, ["auto", "true", "true", "false"][dice.random_range(0..4)].into());
        if self.starts > 1 {
            self.nodes[n].compression = Settings::from(["pack_files", "archive_pack"].map(draw));
        }
    }

    pub fn count_files(&mut self) {
        for node in &self.nodes {
            for (directory, kinds) in [("log", SEGMENTS), ("order", RUNS), ("fields", RUNS)] {
                for (path, _) in files_below(&node.dir.join("data").join(directory)) {
                    let name = path.display().to_string();
                    let is_segment = name.ends_with(".seg") && !name.ends_with("next.seg");
                    if (kinds == RUNS || is_segment)
                        && let Ok(is_compressed) = is_compressed(&path)
                    {
                        self.seen.add(kinds[usize::from(is_compressed)], name);
                    }
                }
            }
        }
    }

    pub fn count_pieces(&mut self) {
        for (name, bytes) in self.objects("log/").unwrap_or_default() {
            self.seen.add(PIECES[usize::from(self.store.is_compressed(&bytes))], name);
        }
    }

    /// Counts the markers that the search finds in a compressed segment. So it is not blind when it finds none later.
    pub fn count_compressed_secrets(&mut self, markers: &[String]) {
        for n in self.with_role(Role::Voter) {
            let mut files = files_below(&self.nodes[n].dir.join("data/log"));
            files.retain(|(path, _)| is_compressed(path).unwrap_or(false));
            for stored in files.iter().filter_map(|(path, _)| fs::read(path).ok()) {
                let file = compressed::searchable(&stored);
                let found = markers.iter().filter(|it| Trace::new("", it.as_bytes()).is_in(&file));
                found.for_each(|marker| self.seen.add(ERASED, marker));
            }
        }
    }
}
