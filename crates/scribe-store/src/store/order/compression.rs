//! Compresses the files of finished runs. A run serves from its plain file meanwhile, so no state and no writer waits for it.

use std::io;
use std::sync::Arc;

use super::file::{Purpose, Stored};
use super::{Kept, Leaves, Run, Sorter};
use crate::store::damage::is_damage;
use crate::world::disk::Open;

/// The copy that is being compressed.
const COPY_NAME: &str = "packing";
/// A run with less than this part of the leaves stays plain: it takes little space, and is soon merged again.
const SMALLEST_PART: u64 = 32;

fn waiting(kept: &Kept) -> impl Iterator<Item = &Arc<Run>> {
    kept.newest.iter().filter(|run| {
        run.purpose != Purpose::Part
            && run.leaves.end - run.leaves.start >= run.leaves.end / SMALLEST_PART
            && run.file().is_some_and(|file| !file.is_settled())
    })
}

impl Sorter {
    /// Whether [`Self::compress_run`] has work now. Does not block.
    pub fn has_run_to_compress(&self) -> bool {
        self.kept.try_lock().is_some_and(|kept| waiting(&kept).next().is_some())
    }

    /// Compresses one run whose copy leaves `free_min` bytes of the disk free. The ledger must have the level of
    /// compression. Returns the plain bytes that it has compressed.
    ///
    /// # Errors
    /// What the disk refuses. The run keeps its file.
    pub fn compress_run(&self, source: &dyn Leaves, free_min: u64) -> io::Result<u64> {
        let Some(run) = self.begin_compression(free_min)? else { return Ok(0) };
        match self.compress(&run, source, free_min) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(0),
            compressed => compressed,
        }
    }

    fn begin_compression(&self, free_min: u64) -> io::Result<Option<Arc<Run>>> {
        let kept = self.kept.lock();
        // An operator may delete the directory at any time.
        if self.compression.lock().is_some() || !self.disk.exists(&self.location.directory)? {
            return Ok(None);
        }
        let space = self.disk.free_bytes(&self.location.directory)?.saturating_sub(free_min);
        let run = waiting(&kept).find(|run| run.bytes <= space).cloned();
        self.compression.lock().clone_from(&run);
        Ok(run)
    }

    fn compress(&self, run: &Arc<Run>, source: &dyn Leaves, free_min: u64) -> io::Result<u64> {
        let Some(file) = run.file() else { return Ok(0) };
        let path = self.location.path(COPY_NAME);
        let go_on = || {
            source.go_on()?;
            let is_kept = self.compression.lock().as_ref().is_some_and(|own| Arc::ptr_eq(own, run));
            match is_kept && self.disk.free_bytes(&self.location.directory)? >= free_min {
                true => Ok(()),
                false => Err(io::Error::from(io::ErrorKind::Interrupted)),
            }
        };
        // Open until its name is gone: else the removal would free a large file at once.
        let mut copy = None;
        let mut work = || -> io::Result<u64> {
            if !file.is_worth_compressing()? {
                file.settle();
                return Ok(0);
            }
            // Names appear only under this lock, so none does after an erasure has removed the run.
            let kept = self.kept.lock();
            go_on()?;
            let raw = self.disk.open(&path, Open::CREATE_NEW)?;
            drop(kept);
            let stored = copy.insert(Stored::new(Arc::clone(&raw), file.count));
            file.compress_into(&*raw, &go_on)?;
            stored.decompress_reads(&self.location.path(&run.name()))?;
            let _kept = self.kept.lock();
            go_on()?;
            // Crash here: the run has the plain file or the compressed one. The next start removes a copy.
            self.disk.rename(&path, &self.location.path(&run.name()))?;
            file.swap(stored);
            Ok(run.bytes)
        };
        let compressed = work();
        if compressed.as_ref().is_err_and(is_damage) {
            // The reader that needs the damaged bytes makes the run again.
            file.settle();
        }
        let _kept = self.kept.lock();
        if self.compression.lock().take_if(|own| Arc::ptr_eq(own, run)).is_some()
            && compressed.is_err()
        {
            // If this fails, the next state removes it.
            let _ = self.disk.remove(&path);
        }
        compressed
    }

    /// The name of the copy, if its run is among these. Else its compression ends, and the caller removes the copy.
    pub(super) fn keep_compressed(&self, kept: &[Arc<Run>]) -> Option<String> {
        let mut compression = self.compression.lock();
        compression.take_if(|own| !kept.iter().any(|run| Arc::ptr_eq(own, run)));
        compression.as_ref().map(|_| COPY_NAME.to_owned())
    }
}
