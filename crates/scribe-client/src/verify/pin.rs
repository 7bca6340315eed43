//! Where the last verified checkpoint is remembered.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use scribe_proof::{SignedCheckpoint, TreeSize};

/// Longest note that is read from a file, in bytes.
const NOTE_LENGTH_MAX: u64 = scribe_proof::note::NOTE_LENGTH_MAX as u64;

/// Remembers one checkpoint, a signed note, across restarts. Protect it: with another note the user may accept a fork.
pub trait PinStore: Send + Sync + 'static {
    /// The remembered note, or `None` before the first.
    ///
    /// # Errors
    /// If a note may be there but cannot be read.
    fn load(&self) -> io::Result<Option<String>>;

    /// Replaces the remembered note. Called only with larger checkpoints, one call at a time. It may block.
    ///
    /// # Errors
    /// If the note may not be durable. The client then does not return what it verified.
    fn store(&self, note: &str) -> io::Result<()>;

    /// The place for a second checkpoint, which the ledger's archive holds. A ledger that has lost all its machines must
    /// still extend that one.
    fn archived(&self) -> Option<Box<dyn PinStore>> {
        None
    }
}

/// Chooses the checkpoints for [`PinStore::archived`]. A busy ledger's newest one is never archived yet, so an earlier
/// one waits until it is.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct ArchivedChoice {
    candidate: Option<SignedCheckpoint>,
    chosen_size: TreeSize,
}

impl ArchivedChoice {
    /// Begins with the pin of an earlier run.
    pub fn after(pinned: Option<SignedCheckpoint>) -> ArchivedChoice {
        ArchivedChoice { candidate: pinned, chosen_size: TreeSize::EMPTY }
    }

    /// The note to store, now that the archive holds so many entries of the ledger that has signed the pin.
    pub fn next(&mut self, pinned: &SignedCheckpoint, archived: TreeSize) -> Option<String> {
        let size = |signed: &SignedCheckpoint| signed.checkpoint().size;
        let candidate = self.candidate.get_or_insert_with(|| pinned.clone());
        let best = [pinned, candidate].into_iter().find(|signed| size(signed) <= archived)?;
        let note = (size(best) > self.chosen_size).then(|| best.to_text());
        self.chosen_size = self.chosen_size.max(size(best));
        pinned.clone_into(candidate);
        note
    }
}

/// Remembers the checkpoint in a file, which is replaced as a whole. Give each program its own: the last write wins.
#[derive(Clone, Debug)]
pub struct FilePin {
    path: PathBuf,
}

impl FilePin {
    /// Uses this file. It need not exist yet, its directory must.
    pub fn new(path: impl Into<PathBuf>) -> FilePin {
        FilePin { path: path.into() }
    }
}

impl PinStore for FilePin {
    fn archived(&self) -> Option<Box<dyn PinStore>> {
        let mut path = self.path.clone().into_os_string();
        path.push(".archived");
        Some(Box::new(FilePin::new(path)))
    }

    fn load(&self) -> io::Result<Option<String>> {
        let length = match fs::metadata(&self.path) {
            Ok(metadata) => metadata.len(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        if length > NOTE_LENGTH_MAX {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "{} has {length} bytes, a checkpoint at most {NOTE_LENGTH_MAX}",
                    self.path.display()
                ),
            ));
        }
        fs::read_to_string(&self.path).map(Some)
    }

    fn store(&self, note: &str) -> io::Result<()> {
        // A rename would replace a symbolic link, and leave the old checkpoint where it points.
        let path = behind_links(self.path.clone())?;
        let mut name = path.file_name().unwrap_or_default().to_owned();
        name.push(format!(".{:016x}.tmp", rand::random::<u64>()));
        let temporary = path.with_file_name(name);
        let replaced = write_synced(&temporary, note)
            // Crash here: the old file is in place. The next start uses its checkpoint.
            .and_then(|()| fs::rename(&temporary, &path));
        if replaced.is_err() {
            // The first error is the one to report.
            let _ = fs::remove_file(&temporary);
        }
        replaced?;
        // The rename is durable once the directory is synced.
        match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => File::open(parent)?.sync_all(),
            _ => File::open(".")?.sync_all(),
        }
    }
}

/// The file that a path names. It need not exist yet.
fn behind_links(mut path: PathBuf) -> io::Result<PathBuf> {
    const LINKS_MAX: usize = 40;
    for _ in 0..LINKS_MAX {
        let Ok(target) = fs::read_link(&path) else { return Ok(path) };
        path.pop();
        path.push(target);
    }
    Err(io::Error::other(format!("{} is in a loop of symbolic links", path.display())))
}

fn write_synced(path: &std::path::Path, text: &str) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// Remembers the checkpoint while the program runs. Each run trusts its first checkpoint as far as the policy goes.
#[derive(Debug, Default)]
pub struct MemoryPin {
    note: Mutex<Option<String>>,
}

impl MemoryPin {
    /// Remembers this note from the start.
    pub fn with_note(note: impl Into<String>) -> MemoryPin {
        MemoryPin { note: Mutex::new(Some(note.into())) }
    }
}

impl PinStore for MemoryPin {
    fn load(&self) -> io::Result<Option<String>> {
        Ok(self.note.lock().unwrap_or_else(PoisonError::into_inner).clone())
    }

    fn store(&self, note: &str) -> io::Result<()> {
        *self.note.lock().unwrap_or_else(PoisonError::into_inner) = Some(note.to_owned());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn symbolic_link_stays_and_its_file_gets_the_note() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("link");
        std::os::unix::fs::symlink("kept", &link).unwrap();
        for note in ["one\n", "two\n"] {
            FilePin::new(link.clone()).store(note).unwrap();
            assert_eq!(fs::read_to_string(directory.path().join("kept")).unwrap(), note);
        }
        assert!(link.is_symlink());
    }

    #[test]
    fn file_keeps_last_note_and_nothing_else() {
        let directory = tempfile::tempdir().unwrap();
        let pin = FilePin::new(directory.path().join("ledger.checkpoint"));
        assert_eq!(pin.load().unwrap(), None);
        for note in ["one\n", "two\n"] {
            pin.store(note).unwrap();
            assert_eq!(pin.load().unwrap().as_deref(), Some(note));
        }
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn file_that_is_no_note_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("ledger.checkpoint");
        fs::write(&path, vec![b'x'; NOTE_LENGTH_MAX as usize + 1]).unwrap();
        assert!(FilePin::new(&path).load().is_err());
        fs::write(&path, b"\xff").unwrap();
        assert!(FilePin::new(&path).load().is_err());
        assert!(FilePin::new(directory.path().join("no/such")).store("x").is_err());
    }
}
