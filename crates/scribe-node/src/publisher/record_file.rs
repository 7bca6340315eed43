//! Writes the file `last-signed` of a running node, with one sync where that is safe.
//!
//! Each receipt waits for this file. To replace it takes two syncs, and both write metadata of the file system. But the
//! next record mostly has the length of the last one, and fits into the file's first sector. After a crash a sector is
//! old or new, never mixed: the log relies on that, too. So such a record overwrites the last one.
//!
//! Only a file that this process has made durable, with its name, is overwritten. After any failure the next record is
//! a new file, because a second sync could report success for data that the system has dropped.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use parking_lot::RwLock;

use crate::keys::{KeyError, LAST_SIGNED_FILE, LastSigned};
use crate::world::disk::SECTOR_LENGTH;

/// A read beside a write could see parts of both records. The lock is not held during the sync.
static CONTENT: RwLock<()> = RwLock::new(());

/// Reads the record while the node runs.
pub(crate) fn load(key_dir: &Path) -> Result<Option<LastSigned>, KeyError> {
    let _reading = CONTENT.read();
    LastSigned::load(key_dir)
}

#[derive(Debug, Default)]
pub(super) struct RecordWriter {
    /// What the last call stored, if it succeeded.
    durable: Option<DurableRecord>,
}

#[derive(Debug)]
struct DurableRecord {
    head: LastSigned,
    inode: u64,
}

impl RecordWriter {
    /// As [`LastSigned::store`], which also makes each refusal.
    pub(super) fn store(&mut self, head: LastSigned, key_dir: &Path) -> Result<(), KeyError> {
        let path = key_dir.join(LAST_SIGNED_FILE);
        let inode = if let Some(last) = self.durable.take()
            && let Some(file) = last.open_for(&head, &path)
        {
            overwrite(&file, &head).map_err(|error| KeyError::Io { what: "write", path, error })?;
            Some(last.inode)
        } else {
            head.store(key_dir)?;
            fs::metadata(&path).ok().map(|found| found.ino())
        };
        self.durable = inode.map(|inode| DurableRecord { head, inode });
        Ok(())
    }
}

impl DurableRecord {
    /// Opens the file, if it still holds this record and `next` may overwrite it.
    fn open_for(&self, next: &LastSigned, path: &Path) -> Option<File> {
        let text = self.head.to_text();
        let follows = next.origin == self.head.origin && next.size > self.head.size;
        if !follows || next.to_text().len() != text.len() || text.len() > SECTOR_LENGTH {
            return None;
        }
        let file = File::options().read(true).write(true).open(path).ok()?;
        let found = file.metadata().ok()?;
        let mut bytes = [0; SECTOR_LENGTH + 1];
        let length = file.read_at(&mut bytes, 0).ok()?;
        // A second name belongs to a copy of the directory, which must not change.
        (found.ino() == self.inode && found.nlink() == 1 && bytes[..length] == *text.as_bytes())
            .then_some(file)
    }
}

fn overwrite(file: &File, head: &LastSigned) -> io::Result<()> {
    {
        let _writing = CONTENT.write();
        file.write_all_at(head.to_text().as_bytes(), 0)?;
    }
    // Crash here: the old or the new head. The new one is not signed yet, and may still be signed later.
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use scribe_proof::{Hash, TreeSize};

    use super::*;

    fn head(origin: &str, size: u64) -> LastSigned {
        LastSigned { origin: origin.to_owned(), size: TreeSize::new(size), root: Hash([1; 32]) }
    }

    /// Stores a head, and returns whether the file is still the same one.
    fn overwrites(writer: &mut RecordWriter, head: LastSigned, dir: &Path) -> bool {
        let inode = || fs::metadata(dir.join(LAST_SIGNED_FILE)).ok().map(|found| found.ino());
        let before = inode();
        writer.store(head.clone(), dir).unwrap();
        assert_eq!(load(dir).unwrap(), Some(head));
        inode() == before
    }

    #[test]
    fn only_an_own_record_of_the_same_length_is_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = RecordWriter::default();
        let mut store = |size| overwrites(&mut writer, head("a", size), dir.path());
        head("a", 7).store(dir.path()).unwrap();
        assert_eq!([8, 9, 10, 11, 11].map(&mut store), [false, true, false, true, false]);
        head("a", 11).store(dir.path()).unwrap();
        assert_eq!([12, 13].map(&mut store), [false, true]);
        fs::hard_link(dir.path().join(LAST_SIGNED_FILE), dir.path().join("copy")).unwrap();
        assert_eq!([14, 15].map(&mut store), [false, true]);
    }

    #[test]
    fn record_of_two_sectors_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = RecordWriter::default();
        for size in 1..=2 {
            assert!(!overwrites(&mut writer, head(&"a".repeat(450), size), dir.path()));
        }
    }

    #[test]
    fn second_history_is_refused_and_the_next_record_is_a_new_file() {
        let other_root = LastSigned { root: Hash([2; 32]), ..head("a", 5) };
        for (in_file, refused) in
            [(5, head("a", 4)), (5, other_root), (5, head("b", 6)), (7, head("a", 6))]
        {
            let dir = tempfile::tempdir().unwrap();
            let mut writer = RecordWriter::default();
            writer.store(head("a", 5), dir.path()).unwrap();
            fs::write(dir.path().join(LAST_SIGNED_FILE), head("a", in_file).to_text()).unwrap();
            assert!(matches!(writer.store(refused, dir.path()), Err(KeyError::WouldFork { .. })));
            assert!(!overwrites(&mut writer, head("a", 8), dir.path()));
        }
    }
}
