//! Opens the object store that the settings name.

use scribe_proof::TreeSize;
use tokio::signal::unix::Signal;

use crate::archive::fetch::FetchError;
use crate::archive::keyring::{Keyring, show_ids};
use crate::archive::progress::ArchiveOptions;
use crate::archive::{Bucket, BucketError};
use crate::cli::common::gaps::PAST_GAPS_HINT;
use crate::cli::output::{Exit, Failure, say};
use crate::cli::settings::Config;
use crate::keys;
use crate::world::{World, blocking};

/// Warns if an archive of `size` entries has the note of `archive copy --move`. Returns whether it has.
pub(crate) async fn warn_if_moved(bucket: &Bucket, size: TreeSize) -> Result<bool, Failure> {
    let moved = bucket.moved_to(size).await?;
    if let Some(url) = &moved {
        say(format_args!(
            "warning: a note says that the archive has moved to {}. Then {} lacks all later entries, and has the values of later erasures",
            scribe_proof::readable::line(url),
            bucket.url()
        ));
    }
    Ok(moved.is_some())
}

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
    let bucket = bucket.map_err(|error| Failure { exit: Exit::User, ..error.into() })?;
    let keys =
        config.archive_key_file.as_deref().map(|path| keys::archive::read(path, &World::real()));
    let keys = keys.transpose().map_err(|error| {
        Failure { exit: Exit::User, ..error.into() }
            .hint("`archive_key_file` has one key a line; for a new archive, `scribe archive keygen FILE` makes it")
    })?;
    Ok(bucket.with_keys(keys).with_compression(config.archive_pack))
}

/// Reads the archive's keys again at each SIGHUP. Never resolves.
pub(crate) async fn keep_keys(config: &Config, keyring: Option<Keyring>, mut hangup: Signal) {
    if let Some((path, keyring)) = config.archive_key_file.clone().zip(keyring) {
        while hangup.recv().await.is_some() {
            let (path, moved) = (path.clone(), keyring.clone());
            let read = move || keys::archive::reload(&path, &moved).map_err(std::io::Error::other);
            match blocking::io(read).await {
                Ok(()) => tracing::info!(
                    keys = show_ids(keyring.ids()),
                    "SIGHUP: the archive's keys were read again"
                ),
                Err(error) => tracing::error!(%error, "SIGHUP: the archive's old keys stay in use"),
            }
        }
    }
    std::future::pending().await
}

/// As [`open`], for a command that needs the place now: a directory must exist.
pub(crate) async fn open_existing(url: &str, config: &Config) -> Result<Bucket, Failure> {
    let bucket = open(url, config)?;
    let found = bucket.expect_directory().await;
    found.map_err(|error| Failure { exit: Exit::User, ..error.into() })?;
    Ok(bucket)
}

impl From<BucketError> for Failure {
    fn from(error: BucketError) -> Self {
        let failure = match &error {
            error if error.is_damage() => Failure::verification(&error.message),
            error if error.lacks_key() => Failure::user(&error.message),
            error => Failure::unexpected(&error.message),
        };
        failure.maybe_hint(error.hint)
    }
}

impl From<FetchError> for Failure {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::Bucket(error) => error.into(),
            _ => Failure::verification(error.to_string())
                .hint("a node that has the segment can put the object again: docs/archive.md")
                .hint(format!("{PAST_GAPS_HINT}; without a node, add --archive URL")),
        }
    }
}
