//! A temporary directory in which a seed decides the file times and inode numbers.
//!
//! A real file system takes these from the clock and from the activity of other processes, so the same seed would give
//! different runs. Modification times are set on the files. Inode numbers and creation times cannot be set, so
//! `stamp_of` takes them from this module.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::sources::files::listing::nanoseconds;
use crate::sources::position::Stamp;

thread_local! {
    /// The drawn inode number and creation time of each file, by its real inode number.
    static IDENTITIES: RefCell<BTreeMap<u64, (u64, Option<i64>)>> = RefCell::default();
}

/// Replaces the inode number and creation time, if the file is in this thread's [`SeededDirectory`].
pub(in crate::sources) fn with_drawn_identity(real: Stamp) -> Stamp {
    let drawn = IDENTITIES.with_borrow(|all| all.get(&real.inode).copied());
    drawn.map_or(real, |(inode, born_ns)| Stamp { inode, born_ns, ..real })
}

#[derive(Debug, Clone, Copy)]
pub(super) struct FileSystem {
    /// The probability that a change gets the same time as the previous one.
    tie_probability: f64,
    has_creation_times: bool,
    reuses_inodes: bool,
}

impl FileSystem {
    /// Whether a new file can have the identity of a deleted one, so that a rotation looks exactly like `copytruncate`.
    pub(super) fn repeats_identities(self) -> bool {
        self.reuses_inodes && !self.has_creation_times
    }
}

pub(super) struct SeededDirectory {
    pub(super) file_system: FileSystem,
    directory: tempfile::TempDir,
    random: StdRng,
    clock: SystemTime,
    free_inodes: Vec<u64>,
}

impl SeededDirectory {
    pub(super) fn new(seed: u64) -> SeededDirectory {
        // The model draws from `seed` itself, and its choices must not correlate with these.
        let mut random = StdRng::seed_from_u64(!seed);
        let minute_ago = Duration::from_secs(UNIX_EPOCH.elapsed().unwrap().as_secs() - 60);
        SeededDirectory {
            file_system: FileSystem {
                tie_probability: [0.0, 0.5, 1.0][random.random_range(0..3)],
                has_creation_times: random.random_bool(0.75),
                reuses_inodes: random.random(),
            },
            directory: tempfile::tempdir().unwrap(),
            random,
            clock: UNIX_EPOCH + minute_ago,
            free_inodes: Vec::new(),
        }
    }

    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn tick(&mut self) {
        self.clock += Duration::from_millis(1);
    }

    /// Records that a file was created or changed.
    pub(super) fn touch(&mut self, file: &File) {
        if !self.random.random_bool(self.file_system.tie_probability) {
            self.tick();
        }
        file.set_modified(self.clock).unwrap();
        let born_ns = self.file_system.has_creation_times.then(|| nanoseconds(self.clock));
        let draw = || (self.free_inodes.pop().unwrap_or_else(|| self.random.random()), born_ns);
        IDENTITIES.with_borrow_mut(|all| {
            all.entry(file.metadata().unwrap().ino()).or_insert_with(draw);
        });
    }

    pub(super) fn append(&mut self, path: &Path, bytes: &[u8]) -> File {
        let mut file = File::options().append(true).create(true).open(path).unwrap();
        file.write_all(bytes).unwrap();
        self.touch(&file);
        file
    }

    /// Empties a file. The clock advances: a source does not reread a file whose inode, time and size are all unchanged.
    pub(super) fn truncate(&mut self, path: &Path) {
        self.tick();
        self.touch(&File::create(path).unwrap());
    }

    /// Removes a file, if it exists.
    pub(super) fn remove(&mut self, path: &Path) {
        let Ok(real) = path.metadata() else { return };
        let (inode, _) = IDENTITIES.with_borrow_mut(|all| all.remove(&real.ino())).unwrap();
        fs::remove_file(path).unwrap();
        if self.file_system.reuses_inodes {
            // The inode gets other content, as after a truncation.
            self.tick();
            self.free_inodes.push(inode);
        }
    }
}

impl Drop for SeededDirectory {
    fn drop(&mut self) {
        IDENTITIES.take();
    }
}
