//! The directory of an export of tiles. A file under its own name is complete.
//!
//! Files are written as `<name>.partial`, then synced and renamed in batches, so that their syncs overlap. The
//! checkpoint comes last, once all that it covers is durable.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use scribe_proof::Hash;
use scribe_proof::index::TreeSize;
use scribe_proof::tile::Tile;
use scribe_proof::tree::HashReader;

use super::ExportError;

/// Files in a batch. Each stays open until it is renamed.
const BATCH_FILES_MAX: usize = 128;
/// Longest checkpoint in bytes. Many cosignatures take some thousand.
const CHECKPOINT_LENGTH_MAX: u64 = 1 << 20;
const CHECKPOINT: &str = "checkpoint";

/// A directory of tiles, locked by this process.
#[derive(Debug)]
pub struct Directory {
    root: PathBuf,
    /// Holds the lock while it is open.
    _lock: File,
    batch: Vec<Written>,
    /// Directories with new files, not synced yet.
    touched: BTreeSet<PathBuf>,
}

#[derive(Debug)]
struct Written {
    partial: PathBuf,
    path: PathBuf,
    file: File,
}

impl Directory {
    /// Creates the directory if necessary, and locks it.
    ///
    /// # Errors
    /// A directory that cannot be created, that another export uses, or that holds a ledger's data.
    pub fn open(root: &Path) -> Result<Directory, ExportError> {
        fs::create_dir_all(root).map_err(|error| ExportError::file("create", root, error))?;
        if root.join("MANIFEST").exists() {
            return Err(ExportError::DataDirectory(root.to_owned()));
        }
        let lock = File::open(root).map_err(|error| ExportError::file("open", root, error))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => {
                return Err(ExportError::Locked(root.to_owned()));
            }
            Err(fs::TryLockError::Error(error)) => {
                return Err(ExportError::file("lock", root, error));
            }
        }
        Ok(Directory {
            root: root.to_owned(),
            _lock: lock,
            batch: Vec::new(),
            touched: BTreeSet::new(),
        })
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    pub(super) fn checkpoint(&self) -> Result<Option<String>, ExportError> {
        let path = self.root.join(CHECKPOINT);
        let length = match fs::metadata(&path) {
            Ok(found) => found.len(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(ExportError::file("read", &path, error)),
        };
        if length > CHECKPOINT_LENGTH_MAX {
            return Err(ExportError::Mismatch(format!(
                "`{}` is {length} bytes long, a checkpoint has at most {CHECKPOINT_LENGTH_MAX}",
                path.display()
            )));
        }
        fs::read_to_string(&path).map(Some).map_err(|error| ExportError::file("read", &path, error))
    }

    pub(super) fn has(&self, path: &str) -> bool {
        self.root.join(path).is_file()
    }

    /// Whether an earlier export has written values.
    pub fn has_openings(&self) -> bool {
        self.root.join("openings").is_dir()
    }

    /// A file of at most `length_max` bytes; `None` if it is missing or longer.
    pub(super) fn read(&self, path: &str, length_max: u64) -> io::Result<Option<Vec<u8>>> {
        read(&self.root.join(path), length_max)
    }

    pub(super) fn open_file(&self, path: &str) -> io::Result<Option<File>> {
        match File::open(self.root.join(path)) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) fn hashes(&self, size: TreeSize) -> TileReader<'_> {
        TileReader { root: &self.root, size }
    }

    /// Writes a file. It gets its name with its batch.
    pub(super) fn write(&mut self, path: &str, bytes: &[u8]) -> Result<(), ExportError> {
        let (mut file, partial, path) = self.begin(path)?;
        if let Err(error) = file.write_all(bytes) {
            // A leftover only takes space: the next export overwrites it.
            let _ = fs::remove_file(&partial);
            return Err(ExportError::file("write", &path, error));
        }
        self.end(file, partial, path)
    }

    /// Creates `<path>.partial`, to be written and handed to [`Directory::end`].
    pub(super) fn begin(&mut self, path: &str) -> Result<(File, PathBuf, PathBuf), ExportError> {
        let path = self.root.join(path);
        let partial = partial_name(&path);
        let parent = path.parent().unwrap_or(&self.root).to_owned();
        if !self.touched.contains(&parent) {
            fs::create_dir_all(&parent)
                .map_err(|error| ExportError::file("create", &parent, error))?;
            // Each parent directory may be new, too.
            let above = parent.ancestors().take_while(|above| above.starts_with(&self.root));
            self.touched.extend(above.map(Path::to_owned));
        }
        let file =
            File::create(&partial).map_err(|error| ExportError::file("create", &partial, error))?;
        Ok((file, partial, path))
    }

    /// Adds a complete file to the batch.
    pub(super) fn end(
        &mut self,
        file: File,
        partial: PathBuf,
        path: PathBuf,
    ) -> Result<(), ExportError> {
        self.batch.push(Written { partial, path, file });
        match self.batch.len() < BATCH_FILES_MAX {
            true => Ok(()),
            false => self.name_batch(),
        }
    }

    /// Syncs and renames the batch. Crash before a rename: a `.partial` file is left, which the next export
    /// overwrites. Crash after it: a complete file that no checkpoint covers yet.
    pub(super) fn name_batch(&mut self) -> Result<(), ExportError> {
        for written in &self.batch {
            written
                .file
                .sync_all()
                .map_err(|error| ExportError::file("sync", &written.partial, error))?;
        }
        for written in self.batch.drain(..) {
            fs::rename(&written.partial, &written.path)
                .map_err(|error| ExportError::file("write", &written.path, error))?;
        }
        Ok(())
    }

    /// Makes all files durable, then writes the checkpoint that covers them. Crash before its rename: the old
    /// checkpoint is left, beside more files than it covers.
    pub(super) fn finish(mut self, note: &str) -> Result<(), ExportError> {
        self.name_batch()?;
        for directory in &self.touched {
            sync_directory(directory)?;
        }
        if self.checkpoint()?.as_deref() == Some(note) {
            return Ok(());
        }
        self.write(CHECKPOINT, note.as_bytes())?;
        self.name_batch()?;
        sync_directory(&self.root)
    }
}

/// The name under which a file is written until it is complete.
pub fn partial_name(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".partial");
    PathBuf::from(name)
}

fn sync_directory(path: &Path) -> Result<(), ExportError> {
    File::open(path)
        .and_then(|directory| directory.sync_all())
        .map_err(|error| ExportError::file("sync", path, error))
}

fn read(path: &Path, length_max: u64) -> io::Result<Option<Vec<u8>>> {
    match fs::metadata(path) {
        Ok(found) if found.is_file() && found.len() <= length_max => fs::read(path).map(Some),
        Ok(_) => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[derive(Debug)]
pub(super) struct TileReader<'a> {
    root: &'a Path,
    size: TreeSize,
}

impl HashReader for TileReader<'_> {
    type Error = io::Error;

    fn read(&self, level: u8, start: u64, count: usize, out: &mut Vec<Hash>) -> io::Result<()> {
        let broken = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
        let tile = Tile::at(level, start / 256, self.size)
            .ok_or_else(|| broken(format!("the tree has no hash {start} of level {level}")))?;
        let path = self.root.join(tile.path());
        let length = usize::from(tile.width()) * Hash::LENGTH;
        let bytes = read(&path, length as u64)?.unwrap_or_default();
        let from = (start - tile.start()) as usize;
        let hashes = bytes.as_chunks::<{ Hash::LENGTH }>().0.get(from..from + count);
        match hashes {
            Some(hashes) if bytes.len() == length => {
                out.extend(hashes.iter().map(|hash| Hash(*hash)));
                Ok(())
            }
            _ => Err(broken(format!(
                "`{}` must be {length} bytes long, found {}",
                path.display(),
                bytes.len()
            ))),
        }
    }
}
