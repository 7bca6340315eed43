//! Opens the object store that the settings name.

use crate::archive::fetch::FetchError;
use crate::archive::progress::ArchiveOptions;
use crate::archive::{Bucket, BucketError};
use crate::cli::output::{Exit, Failure};
use crate::cli::settings::Config;
use crate::world::World;

/// The archive that the settings name, if any. Asks the store nothing.
pub(crate) fn archive_options(config: &Config) -> Result<Option<ArchiveOptions>, Failure> {
    let Some(url) = &config.archive else {
        return Ok(None);
    };
    let bucket = open(url, config)?;
    Ok(Some(ArchiveOptions {
        bucket,
        interval_ms: config.archive_interval_ms,
        keep_bytes: config.archive_keep_bytes,
        tiles: config.archive_tiles,
        first: config.archive_first,
    }))
}

/// A place in an object store.
pub(crate) fn open(url: &str, config: &Config) -> Result<Bucket, Failure> {
    let bucket = Bucket::open(url, config.archive_endpoint.as_deref(), &World::real());
    bucket.map_err(|error| Failure { exit: Exit::User, ..error.into() })
}

/// As [`open`], for a command that needs the place now: a folder must exist.
pub(crate) async fn open_existing(url: &str, config: &Config) -> Result<Bucket, Failure> {
    let bucket = open(url, config)?;
    let found = bucket.expect_folder().await;
    found.map_err(|error| Failure { exit: Exit::User, ..error.into() })?;
    Ok(bucket)
}

impl From<BucketError> for Failure {
    fn from(error: BucketError) -> Self {
        let failure = Failure::unexpected(error.message);
        match error.hint {
            Some(hint) => failure.hint(hint),
            None => failure,
        }
    }
}

impl From<FetchError> for Failure {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::Bucket(error) => error.into(),
            _ => Failure::verification(error.to_string())
                .hint("a node that has the segment can put the object again: docs/archive.md"),
        }
    }
}
