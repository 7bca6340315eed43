//! The conditional replacement that a directory lacks. Without it, a former leader that was paused could put back a
//! piece with values that its successor has erased since.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use object_store::{Error, GetOptions, PutMode, PutResult, UpdateVersion};

use super::{Bucket, within};
use crate::world::blocking;

/// No list shows a name that ends so.
const LOCK_NAME: &str = "lock#0";

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Generic { store: "folder", source: Box::new(error) }
}

impl Bucket {
    /// Replaces a file if it is still the `old` one. A lock keeps others from doing so in between.
    pub(super) async fn update_file(
        &self,
        directory: &Path,
        name: &str,
        bytes: Bytes,
        old: &UpdateVersion,
    ) -> Result<PutResult, Error> {
        let (store, path, length) = (self.store.clone(), self.path(name), bytes.len() as u64);
        let (lock_path, if_match) = (directory.join(LOCK_NAME), old.e_tag.clone());
        self.stats.puts.fetch_add(1, Relaxed);
        // A task of its own, because the lock must last as long as the write, also if the caller gives up.
        let update = crate::world::task::spawn(async move {
            let _lock = blocking::io(move || lock(&lock_path)).await.map_err(failed)?;
            store
                .get_opts(&path, GetOptions { head: true, if_match, ..GetOptions::default() })
                .await?;
            store.put_opts(&path, bytes.into(), PutMode::Overwrite.into()).await
        });
        let put = within(length, async { update.await.map_err(failed)? }).await?;
        self.stats.sent_bytes.fetch_add(length, Relaxed);
        Ok(put)
    }
}

fn lock(path: &Path) -> std::io::Result<File> {
    let file = File::options().write(true).create(true).truncate(false).open(path)?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(std::io::Error::other(format!(
            "another process replaces an object, and has locked `{LOCK_NAME}`"
        ))),
        // Earlier releases erase on a share without locks, so this must, too. The comparison still applies.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::World;

    #[tokio::test]
    async fn paused_writer_does_not_undo_a_later_replacement() {
        let (directory, name) = (tempfile::tempdir().unwrap(), "log/0000000000/0000000000");
        let url = format!("file://{}", directory.path().display());
        let bucket = Bucket::open(&url, None, &World::real()).unwrap();
        bucket.create(name, "ann bob".into()).await.unwrap();
        let old = bucket.read_to_rewrite(name).await.unwrap().unwrap();
        let held = lock(&directory.path().join(LOCK_NAME)).unwrap();
        let refused = bucket.rewrite(name, &old, "--- ---".into()).await.unwrap_err();
        assert!(refused.message.contains("another process"), "{refused}");
        drop(held);
        bucket.rewrite(name, &old, "--- ---".into()).await.unwrap();
        bucket.rewrite(name, &old, "--- bob".into()).await.unwrap_err();
        assert_eq!(bucket.read(name).await.unwrap().unwrap(), "--- ---");
    }
}
