//! Tiles and entry bundles below the newest published checkpoint.

use scribe_proof::tile::TilePath;

use super::{Node, Published, ReadError, StoredTile};

impl Node {
    /// A tile or entry bundle from memory. It was published once, so it never changes.
    pub fn tile_in_memory(&self, path: &TilePath) -> Option<StoredTile> {
        self.inner.store.tile_in_memory(path)
    }

    /// A tile or entry bundle in the tree of a checkpoint. May wait for the disk: never call it from an async task.
    ///
    /// # Errors
    /// [`ReadError::Invalid`] if the checkpoint does not cover all of it, [`ReadError::Damaged`] if the stored bytes
    /// do not hash to the checkpoint's root.
    pub fn tile(&self, path: &TilePath, published: &Published) -> Result<StoredTile, ReadError> {
        if !path.tile().exists_at(published.size) {
            return Err(ReadError::Invalid(format!(
                "{path} is not in the published tree of {} leaves",
                published.size
            )));
        }
        Ok(self.inner.store.tile(path, published.size, &published.root)?)
    }
}
