//! A node that lost the end of its log, and gets it back from the others: the mark that keeps it from voting.

use std::io;
use std::path::Path;

use scribe_proof::index::TreeSize;

use crate::store::log::lost_end::{is_marked, marked_size};
use crate::store::paths::{DAMAGED_DIR, RESTORING_NAME};
use crate::store::view::Store;
use crate::world::disk::Disk;

impl Store {
    /// Whether this node's log lost what it had acknowledged, and does not have it back: it may not vote.
    ///
    /// # Errors
    /// When the disk does not say.
    pub fn is_restoring(&self) -> io::Result<bool> {
        Ok(is_marked(self.0.log.disk(), &self.0.directory)?)
    }

    /// The largest tree this node had signed for when the end of its log was cut, while that is not back. `None` also for a
    /// mark that says nothing.
    ///
    /// # Errors
    /// When the disk does not say.
    pub fn signed_before_loss(&self) -> io::Result<Option<TreeSize>> {
        Ok(marked_size(self.0.log.disk(), &self.0.directory)?)
    }

    /// The log has everything again that it ever acknowledged: removes the mark, then what was kept aside.
    ///
    /// # Errors
    /// When the disk refuses to remove the mark, or the store is closed: the mark is another process's business then.
    pub fn restored(&self) -> io::Result<()> {
        let _held = self.0.working()?;
        let (disk, dir) = (self.0.log.disk(), &self.0.directory);
        let mark = dir.join(RESTORING_NAME);
        if disk.exists(&mark)? {
            disk.remove(&mark)?;
            // A crash here leaves the mark or not: with it, the node asks the leader once more how far it has to be.
            disk.sync_dir(dir)?;
        }
        if let Err(error) = remove_aside(disk, dir) {
            tracing::warn!(%error, "what was kept in `{DAMAGED_DIR}` cannot be removed; it counts for nothing");
        }
        Ok(())
    }
}

/// Removes what was kept aside. A crash in between leaves some of it, for a person to remove: it counts for nothing.
fn remove_aside(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let aside = dir.join(DAMAGED_DIR);
    if disk.exists(&aside)? {
        for name in disk.list(&aside)? {
            disk.remove(&aside.join(name))?;
        }
        disk.sync_dir(&aside)?;
    }
    Ok(())
}
