//! The permissions of `log/` in a `file://` archive. Its objects contain every value, so other users must not enter it.
//!
//! The group keeps its permissions, for a read replica or a backup job. Everything outside `log/` follows the umask,
//! because a web server may publish the tiles.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;

use super::{Bucket, BucketError};
use crate::archive::cursor::LOG_PREFIX;
use crate::world::blocking;

/// The mode bits of users who are neither the owner nor in the group.
const OTHERS: u32 = 0o007;

impl Bucket {
    /// Creates `log/` if it is missing, before the library would create it with the umask alone. It can be lost at any
    /// time, so this precedes every new piece.
    pub(super) async fn create_log_directory(&self) -> Result<(), BucketError> {
        let Some(directory) = self.directory.clone() else { return Ok(()) };
        let created = blocking::io(move || {
            let log = directory.join(LOG_PREFIX);
            match DirBuilder::new().mode(0o777 & !OTHERS).create(&log) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(()),
                created => created?,
            }
            // Some network shares ignore the mode.
            restrict_or_warn(&log);
            // The library syncs only the parents of the directories that it creates itself.
            File::open(directory)?.sync_all()
        });
        created.await.map_err(|error| self.log_error("create", &error))
    }

    /// Corrects a `log/` that an earlier release or a copy has created. A failure is only logged: the ledger needs its
    /// backup either way.
    pub(super) async fn make_log_private(&self) {
        if let Some(directory) = self.directory.clone() {
            let _ = blocking::run(move || restrict_or_warn(&directory.join(LOG_PREFIX))).await;
        }
    }

    /// The path of `log/`, if it is not encrypted and has permissions for other users.
    ///
    /// # Errors
    /// Its permissions cannot be read.
    pub async fn exposed_log(&self) -> Result<Option<PathBuf>, BucketError> {
        let Some(directory) = self.directory.as_ref().filter(|_| self.keys.is_none()) else {
            return Ok(None);
        };
        let log = directory.join(LOG_PREFIX);
        let exposed = blocking::io(move || Ok(exposing_mode(&log)?.map(|_| log))).await;
        exposed.map_err(|error| self.log_error("read the permissions of", &error))
    }

    fn log_error(&self, action: &str, error: &io::Error) -> BucketError {
        self.stats.failures.fetch_add(1, Relaxed);
        BucketError::new(format!("cannot {action} `{LOG_PREFIX}/` in {}: {error}", self.url))
    }
}

/// The directory's mode, if it exists and has permissions for other users.
fn exposing_mode(log: &Path) -> io::Result<Option<u32>> {
    match fs::metadata(log) {
        Ok(found) => {
            Ok(Some(found.permissions().mode() & 0o7777).filter(|mode| mode & OTHERS != 0))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn restrict(log: &Path) -> io::Result<()> {
    let Some(mode) = exposing_mode(log)? else { return Ok(()) };
    fs::set_permissions(log, Permissions::from_mode(mode & !OTHERS))?;
    if exposing_mode(log)?.is_some() {
        return Err(io::Error::other("the file system ignores the new mode"));
    }
    tracing::info!(directory = %log.display(), "only its owner and group may now read the archive's log");
    Ok(())
}

fn restrict_or_warn(log: &Path) {
    if let Err(error) = restrict(log) {
        let hint = "run `chmod o= DIRECTORY` as its owner, change the share's mount options, or encrypt the archive";
        tracing::warn!(directory = %log.display(), %error, hint, "other users can read the archive's log");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::bucket::{Owner, PublicFile};
    use crate::ledger::level::FormatLevel;
    use crate::world::World;

    const PIECE: &str = "log/0000000000/0000000000";

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o7777
    }

    fn bucket_in(directory: &Path) -> Bucket {
        Bucket::open(&format!("file://{}", directory.display()), None, &World::real()).unwrap()
    }

    #[tokio::test]
    async fn only_the_log_is_created_private_also_after_its_loss() {
        let home = tempfile::tempdir().unwrap();
        let (bucket, [log, tiles, usual]) =
            (bucket_in(home.path()), ["log", "tile", "usual"].map(|name| home.path().join(name)));
        fs::create_dir(&usual).unwrap();
        bucket.publish("tile/0/000", "hashes".into(), PublicFile::Tile).await.unwrap();
        assert_eq!(mode(&tiles), mode(&usual));
        for _ in 0..2 {
            bucket.create(PIECE, "values".into()).await.unwrap();
            assert_eq!(mode(&log), mode(&usual) & !OTHERS);
            fs::remove_dir_all(&log).unwrap();
        }
    }

    #[tokio::test]
    async fn only_its_own_ledger_corrects_the_log_and_the_group_keeps_access() {
        let home = tempfile::tempdir().unwrap();
        let (bucket, log) = (bucket_in(home.path()), home.path().join("log"));
        let claim = async |id| {
            let owner = Owner { origin: "example.com/one".to_owned(), cluster_id: [id; 16] };
            bucket.claim(&owner, FormatLevel::BASE).await
        };
        claim(1).await.unwrap();
        bucket.create(PIECE, "values".into()).await.unwrap();
        fs::set_permissions(&log, Permissions::from_mode(0o2775)).unwrap();
        claim(2).await.unwrap_err();
        assert_eq!(bucket.exposed_log().await, Ok(Some(log.clone())));
        claim(1).await.unwrap();
        assert_eq!((mode(&log), bucket.exposed_log().await), (0o2770, Ok(None)));
    }
}
