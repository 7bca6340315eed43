//! The tree files: one file of 32-byte hashes per tile level, for the sealed part of the tree.
//!
//! `tree/L0` has the leaf hashes, `tree/L1` the root of every 256 of them, and so on: a C2SP tile is a byte range of
//! one file. The hashes of open segments are in memory. After a crash the files are cut to the length that the last
//! sealed segment needs.
//!
//! The offset of a hash follows from its number, so writing it again writes the same bytes. There are no checksums:
//! [`TreeFiles::root_at`] is compared with the roots in the footers.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::RwLock;
use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_proof::tree::{HashReader, LEVEL_MAX, level_length, root_at};

use crate::store::damage::{corrupt, is_damage};
use crate::store::error::{IoContext, StoreError};
use crate::store::segment::format::SealedSegment;
use crate::world::disk::{Disk, DiskFile, Open, PAGE_LENGTH, Unreadable};
use scribe_proof::tree::TreeBuilder;

/// Bytes of one hash.
pub const HASH_LENGTH: u64 = 32;

/// Consecutive hashes of one level, from one segment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LevelRun {
    /// Number of the first one within its level.
    pub start: u64,
    /// The hashes.
    pub hashes: Vec<Hash>,
}

/// The files under `tree/`.
#[derive(Debug)]
pub struct TreeFiles {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    /// By level. A file is created with its first hash.
    files: RwLock<Vec<Arc<dyn DiskFile>>>,
}

impl TreeFiles {
    /// The right edge of the tree before a segment; `None` if the files do not give the root that it begins with.
    pub(crate) fn edge_of(&self, segment: &SealedSegment) -> Option<TreeBuilder> {
        let edge = TreeBuilder::from_reader(self, segment.footer.start_size).ok();
        edge.filter(|edge| edge.root() == segment.footer.start_root)
    }

    /// Opens the files in `directory`, and creates the directory if it is missing.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn open(disk: Arc<dyn Disk>, directory: &Path) -> Result<Self, StoreError> {
        disk.create_dir_all(directory).context("create directory", directory)?;
        // Even if they exist: a killed process may not have synced their names.
        for directory in directory.parent().into_iter().chain([directory]) {
            disk.sync_dir(directory).context("sync directory", directory)?;
        }
        let mut files = Vec::new();
        for level in 0..=LEVEL_MAX {
            let path = directory.join(format!("L{level}"));
            if !disk.exists(&path).context("look for", &path)? {
                break;
            }
            files.push(disk.open(&path, Open::READ_WRITE).context("open", &path)?);
        }
        Ok(Self { disk, directory: directory.to_owned(), files: RwLock::new(files) })
    }

    /// Path of a level's file.
    pub fn path(&self, level: u8) -> PathBuf {
        self.directory.join(format!("L{level}"))
    }

    /// Cuts every file to a tree of `size` leaves. A crash while sealing leaves longer files.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn cut(&self, size: TreeSize) -> Result<(), StoreError> {
        for (level, file) in self.files.read().iter().enumerate() {
            let path = self.path(level as u8);
            let needed = level_length(level as u8, size) * HASH_LENGTH;
            if file.len().context("measure", &path)? > needed {
                file.set_len(needed).context("cut", &path)?;
                file.sync_all().context("sync", &path)?;
            }
        }
        Ok(())
    }

    /// Whether the files have the tree of `size` leaves with this root. Compares only its right edge.
    ///
    /// # Errors
    /// When the disk refuses. Short, unreadable and different files are `Ok(false)`.
    pub fn agrees(&self, size: TreeSize, root: &Hash) -> io::Result<bool> {
        for level in 0..=LEVEL_MAX {
            let needed = level_length(level, size) * HASH_LENGTH;
            let length =
                self.files.read().get(usize::from(level)).map_or(Ok(0), |file| file.len())?;
            if length < needed {
                return Ok(false);
            }
        }
        match self.root_at(size) {
            Err(error) if is_damage(&error) => Ok(false),
            found => Ok(found? == *root),
        }
    }

    /// Writes the hashes of a segment, one run for each level. Durable after [`TreeFiles::sync`].
    ///
    /// # Errors
    /// When the disk refuses.
    pub(crate) fn write_levels(&self, levels: &[LevelRun]) -> io::Result<()> {
        levels.iter().enumerate().try_for_each(|(level, run)| self.write(level as u8, run))
    }

    /// Writes a run into its level's file. Durable after [`TreeFiles::sync`].
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn write(&self, level: u8, run: &LevelRun) -> io::Result<()> {
        if run.hashes.is_empty() {
            return Ok(());
        }
        let file = self.file_for_writing(level)?;
        let mut bytes = Vec::with_capacity(run.hashes.len() * HASH_LENGTH as usize);
        for hash in &run.hashes {
            bytes.extend_from_slice(hash.as_bytes());
        }
        let start = run.start * HASH_LENGTH;
        if file.write_all_at(&bytes, start).is_ok() {
            return Ok(());
        }
        // The system first reads a page to write part of it. An unreadable one is zeroed: its other hashes are lost.
        for edge in [start, start + bytes.len() as u64 - 1] {
            let page = edge - edge % PAGE_LENGTH as u64;
            match file.read_at(&mut [0; PAGE_LENGTH], page) {
                Err(error) if Unreadable::of(&error).is_some() => {}
                _ => continue,
            }
            let length = file.len()?;
            if page + PAGE_LENGTH as u64 <= length {
                file.zero_range(page, PAGE_LENGTH as u64)?;
            } else {
                file.set_len(page)?;
                file.set_len(length)?;
            }
        }
        file.write_all_at(&bytes, start)
    }

    /// Makes everything written durable.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn sync(&self) -> io::Result<()> {
        let files = self.files.read().clone();
        files.iter().try_for_each(|file| file.sync_data())
    }

    /// The root over the first `size` leaves.
    ///
    /// # Errors
    /// When the disk refuses or the files are too short.
    pub fn root_at(&self, size: TreeSize) -> io::Result<Hash> {
        root_at(self, size)
    }

    /// Reads `count` hashes of `level` from number `start` on. `count` may be any number.
    ///
    /// # Errors
    /// When the disk refuses or the file is too short.
    pub(crate) fn read_run(
        &self,
        level: u8,
        start: u64,
        count: usize,
        out: &mut Vec<Hash>,
    ) -> io::Result<()> {
        let file = self.files.read().get(usize::from(level)).cloned();
        let file = file.ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::UnexpectedEof,
                format!("{} does not exist", self.path(level).display()),
            )
        })?;
        let mut bytes = vec![0; count * HASH_LENGTH as usize];
        file.read_exact_at(&mut bytes, start * HASH_LENGTH).map_err(
            |error| match Unreadable::of(&error) {
                // The error names the file already.
                Some(_) => error,
                None => {
                    let path = self.path(level);
                    io::Error::new(error.kind(), format!("read {}: {error}", path.display()))
                }
            },
        )?;
        let (hashes, _) = bytes.as_chunks::<{ HASH_LENGTH as usize }>();
        if let Some(at) = hashes.iter().position(|hash| *hash == [0; 32]) {
            // A zero hash was never written, or its page was zeroed because it was unreadable.
            let (number, path) = (start + at as u64, self.path(level));
            return Err(corrupt(format!("{} lacks hash {number}", path.display())));
        }
        out.extend(hashes.iter().map(|hash| Hash(*hash)));
        Ok(())
    }

    fn file_for_writing(&self, level: u8) -> io::Result<Arc<dyn DiskFile>> {
        let wanted = usize::from(level);
        if let Some(file) = self.files.read().get(wanted) {
            return Ok(file.clone());
        }
        let mut files = self.files.write();
        while files.len() <= wanted {
            let path = self.path(files.len() as u8);
            let file = self.disk.open(&path, Open::CREATE)?;
            // The name before the hashes. Crash here: an empty file, like that of a new level.
            self.disk.sync_dir(&self.directory)?;
            files.push(file);
        }
        Ok(files[wanted].clone())
    }
}

impl HashReader for TreeFiles {
    type Error = io::Error;

    fn read(&self, level: u8, start: u64, count: usize, out: &mut Vec<Hash>) -> io::Result<()> {
        self.read_run(level, start, count, out)
    }
}
