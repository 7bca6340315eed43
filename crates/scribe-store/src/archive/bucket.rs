//! The object store that holds an archive. Only this module and `service` name the library.

mod encrypted;

use std::collections::BTreeSet;
use std::error::Error as _;
use std::future::Future;
use std::io::Read as _;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt as _;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    Attribute, BackoffConfig, Error, GetOptions, GetRange, GetResultPayload, ObjectMeta,
    ObjectStore, PutMode, PutOptions, PutPayload, PutResult, RetryConfig, UpdateVersion,
};
use parking_lot::Mutex;
use scribe_proof::SignedCheckpoint;

use super::cipher::MessageKey;
use super::cursor::{LOG_PREFIX, Place};
use super::keyring::{KeyId, Keyring};
use super::note_text::{ERASED_NAME, ErasedNote};
use super::service::{Connector, time_to_send};
use crate::codec::{hex, parse_hex};
use crate::ledger::level::{Feature, FormatLevel, NEWER_HINT};
use crate::limits;
use crate::world::{World, blocking};

pub use super::service::{BucketStats, Lock};

/// Name of the object that says whose archive this is.
pub const OWNER_NAME: &str = "ledger";
/// Name of the object with which an empty place is tried.
const PROBE_NAME: &str = "probe";
/// Begins the first line of that object. The version follows.
const OWNER_FORMAT: &str = "scribe-archive/v";
/// Its fourth line, in an encrypted archive.
const ENCRYPTION: &str = "encryption cobblestone-256";
/// Encrypted objects whose keys stay in memory, about 1 KiB each. Another one costs a read of its head.
const HEADS_KEPT: usize = 4_096;

const KEY_HINT: &str = "nothing is lost: `archive_key_file` must name a file with each key that `scribe archive check` \
                        lists (docs/archive.md)";
const DAMAGED_HINT: &str = "a node that has the segment can put the object again: docs/archive.md";

/// A place in an object store: a bucket and a folder in it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Bucket {
    pub(super) store: Arc<dyn ObjectStore>,
    prefix: Path,
    /// With `file://`: the folder, which must exist.
    pub(super) folder: Option<PathBuf>,
    url: Arc<str>,
    stats: Arc<BucketStats>,
    /// For an encrypted archive.
    keys: Option<Keyring>,
    known: Arc<Known>,
}

/// How the objects below `log/` are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    Plain,
    /// For the ledger with this id.
    Encrypted([u8; 16]),
}

/// What the clones of a bucket have learned.
struct Known {
    form: Mutex<Option<Form>>,
    /// The keys of objects of which a range was read, by name.
    heads: quick_cache::sync::Cache<String, Arc<MessageKey>>,
    keys_used: Mutex<BTreeSet<KeyId>>,
    /// The object that was encrypted last. The next one takes its memory.
    last_sent: Mutex<Bytes>,
}

impl Default for Known {
    fn default() -> Self {
        let heads = quick_cache::sync::Cache::new(HEADS_KEPT);
        Self {
            form: Mutex::default(),
            heads,
            keys_used: Mutex::default(),
            last_sent: Mutex::default(),
        }
    }
}

impl std::fmt::Debug for Known {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Known").field("form", &self.form).finish_non_exhaustive()
    }
}

/// An object, and what the store needs to replace exactly this one.
#[derive(Debug, Clone)]
pub struct Rewritable {
    /// Its bytes.
    pub bytes: Bytes,
    /// Whether the store may keep older versions of it.
    pub may_keep_versions: bool,
    version: UpdateVersion,
    /// The new object keeps it: each reader of the old one has that key.
    key_id: Option<KeyId>,
}

/// Why the object store did not do what was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct BucketError {
    /// What was asked, and the store's reason.
    pub message: String,
    /// The next step for the operator.
    pub hint: Option<&'static str>,
}

impl BucketError {
    /// Whether an encrypted object is damaged. The store itself works then.
    pub fn is_damage(&self) -> bool {
        self.hint == Some(DAMAGED_HINT)
    }

    /// Whether a key of an encrypted archive is missing.
    pub fn lacks_key(&self) -> bool {
        self.hint == Some(KEY_HINT)
    }
}

/// Name of the checkpoint in the archive's public half.
pub const CHECKPOINT: &str = "checkpoint";

/// A file of the archive's public half.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PublicFile {
    /// Hashes or leaves. Caches may keep it for ever.
    Tile,
    /// The newest checkpoint.
    Checkpoint,
}

/// Whose archive it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    /// Name of the ledger.
    pub origin: String,
    /// Id in each of its segments.
    pub cluster_id: [u8; 16],
}

impl Owner {
    fn to_text(&self, level: FormatLevel, encrypted: bool) -> String {
        let (version, cluster) = (level.version(), hex(&self.cluster_id));
        let fourth = if encrypted { format!("{ENCRYPTION}\n") } else { String::new() };
        format!("{OWNER_FORMAT}{version}\norigin {}\ncluster {cluster}\n{fourth}", self.origin)
    }

    fn version(text: &[u8]) -> Option<u32> {
        let first = text.split(|byte| *byte == b'\n').next()?;
        std::str::from_utf8(first).ok()?.trim_end().strip_prefix(OWNER_FORMAT)?.parse().ok()
    }

    fn parse(text: &[u8]) -> Option<(Self, Form)> {
        Self::version(text)?;
        let mut lines = std::str::from_utf8(text).ok()?.lines().skip(1);
        let origin = lines.next()?.strip_prefix("origin ")?.to_owned();
        let cluster_id = parse_hex(lines.next()?.strip_prefix("cluster ")?)?;
        let encrypted = lines.next() == Some(ENCRYPTION);
        let form = if encrypted { Form::Encrypted(cluster_id) } else { Form::Plain };
        Some((Self { origin, cluster_id }, form))
    }
}

impl Bucket {
    /// The place that a URL names: `s3://BUCKET/FOLDER`, `gs://…`, `az://…` or `file:///FOLDER`. Asks the store nothing.
    ///
    /// `endpoint` is the address of a store that speaks S3 and is not Amazon's. Credentials come from the variables that
    /// the provider's own tools read, or from the machine's role.
    ///
    /// # Errors
    /// A URL of another form, or settings that do not fit together.
    pub fn open(url: &str, endpoint: Option<&str>, world: &World) -> Result<Self, BucketError> {
        let wrong = |reason: &str| BucketError {
            message: format!("an archive is a URL, found `{url}`: {reason}"),
            hint: Some("such as s3://BUCKET/FOLDER, gs://…, az://… or file:///FOLDER"),
        };
        if url.len() > limits::ARCHIVE_URL_LENGTH_MAX {
            let (found, allowed) = (url.len(), limits::ARCHIVE_URL_LENGTH_MAX);
            return Err(wrong(&format!("it has {found} bytes, allowed {allowed}")));
        }
        let (scheme, rest) = url.split_once("://").ok_or_else(|| wrong("it has no scheme"))?;
        let (bucket, folder) = rest.split_once('/').unwrap_or((rest, ""));
        let stats = Arc::new(BucketStats::default());
        let connector = Connector { world: world.clone(), stats: Arc::clone(&stats) };
        // A repeated create may find its own object. Each caller then reads the object and compares it.
        let retry = RetryConfig {
            backoff: BackoffConfig {
                max_backoff: Duration::from_millis(limits::ARCHIVE_RETRY_PAUSE_MAX_MS),
                ..BackoffConfig::default()
            },
            max_retries: limits::ARCHIVE_RETRIES_MAX,
            retry_timeout: Duration::from_millis(limits::ARCHIVE_RETRY_MS),
        };
        if endpoint.is_some() && scheme != "s3" {
            return Err(wrong("only stores that speak S3 have an archive_endpoint"));
        }
        if bucket.is_empty() && scheme != "file" {
            return Err(wrong("it names no bucket"));
        }
        let refused = |error: Error| BucketError {
            message: format!("the archive `{url}` cannot be used: {}", reason_of(&error)),
            hint: None,
        };
        let mut prefix =
            Path::parse(folder.trim_matches('/')).map_err(|error| wrong(&error.to_string()))?;
        let store: Arc<dyn ObjectStore> = match scheme {
            "s3" => {
                let mut builder = AmazonS3Builder::from_env()
                    .with_bucket_name(bucket)
                    .with_checksum_algorithm(Checksum::SHA256)
                    .with_retry(retry)
                    .with_http_connector(connector);
                if let Some(endpoint) = endpoint {
                    // This key comes first. So the setting also wins over AWS_ENDPOINT_URL_S3.
                    builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint);
                }
                let endpoint = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint]
                    .iter()
                    .find_map(|key| builder.get_config_value(key));
                let plain = endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"));
                Arc::new(builder.with_allow_http(plain).build().map_err(refused)?)
            }
            "gs" => Arc::new(
                GoogleCloudStorageBuilder::from_env()
                    .with_bucket_name(bucket)
                    .with_retry(retry)
                    .with_http_connector(connector)
                    .build()
                    .map_err(refused)?,
            ),
            "az" => Arc::new(
                MicrosoftAzureBuilder::from_env()
                    .with_container_name(bucket)
                    .with_retry(retry)
                    .with_http_connector(connector)
                    .build()
                    .map_err(refused)?,
            ),
            "file" if bucket.is_empty() && !folder.is_empty() => {
                let files = LocalFileSystem::new().with_fsync(true);
                Arc::new(PrefixStore::new(files, std::mem::take(&mut prefix)))
            }
            "file" => return Err(wrong("a folder is absolute, with three slashes")),
            _ => return Err(wrong("its scheme is not known")),
        };
        let folder = (scheme == "file").then(|| format!("/{folder}").into());
        let url = url.trim_end_matches('/').into();
        Ok(Self { prefix, folder, url, stats, ..Self::in_store(store) })
    }

    /// The place in any store of the library, for tests and simulations.
    pub fn in_store(store: Arc<dyn ObjectStore>) -> Self {
        let url = "memory:".into();
        let (stats, known) = (Arc::default(), Arc::default());
        Self { store, prefix: Path::default(), folder: None, url, stats, keys: None, known }
    }

    /// Fails if the folder of a `file://` archive is missing. Each request asks this first: the library would take a
    /// share that is not mounted for an empty archive, and create its folders on the local disk.
    ///
    /// # Errors
    /// The folder is missing, or cannot be used.
    pub async fn expect_folder(&self) -> Result<(), BucketError> {
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        let found = blocking::io(move || std::fs::metadata(folder.join("."))).await;
        found.map(drop).map_err(|error| {
            self.stats.failures.fetch_add(1, Relaxed);
            BucketError {
                message: format!("the folder of the archive {} cannot be used: {error}", self.url),
                hint: Some("mount the share, or create the folder"),
            }
        })
    }

    /// The URL it was opened with.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Counters since it was opened.
    pub fn stats(&self) -> &BucketStats {
        &self.stats
    }

    /// Creates an object. `false` if there is one of this name: it stays as it is.
    ///
    /// # Errors
    /// The store refused, or did not answer: the object may exist.
    pub async fn create(&self, name: &str, bytes: Bytes) -> Result<bool, BucketError> {
        self.expect_folder().await?;
        let bytes = self.encrypted(name, bytes, None).await?;
        match self.put(name, bytes, PutMode::Create.into()).await {
            Err(Error::AlreadyExists { .. }) => Ok(false),
            Err(error) => Err(self.failed("create", name, &error)),
            Ok(_) => Ok(true),
        }
    }

    /// An object that may be [rewritten](Bucket::rewrite); `None` if there is none of this name.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn read_to_rewrite(&self, name: &str) -> Result<Option<Rewritable>, BucketError> {
        let Some((stored, meta)) = self.get_with_meta(name, None).await? else { return Ok(None) };
        let (bytes, key_id) = self.decrypted(name, stored).await?;
        let may_keep_versions = self.may_keep(meta.version.as_deref());
        let version = UpdateVersion { e_tag: meta.e_tag, version: meta.version };
        Ok(Some(Rewritable { bytes, may_keep_versions, version, key_id }))
    }

    /// Replaces an object of the log after an erasure, if it is still the one that was read. A folder cannot check that.
    /// Returns whether the store may keep the old one.
    ///
    /// # Errors
    /// As [`Bucket::replace`].
    pub async fn rewrite(
        &self,
        name: &str,
        old: &Rewritable,
        bytes: Bytes,
    ) -> Result<bool, BucketError> {
        self.expect_folder().await?;
        let mode = match self.folder {
            Some(_) => PutMode::Overwrite,
            None => PutMode::Update(old.version.clone()),
        };
        let bytes = self.encrypted(name, bytes, old.key_id).await?;
        let put = self.put(name, bytes, mode.into()).await.map_err(|error| {
            let failed = self.failed("replace", name, &error);
            let is_refused = matches!(error, Error::PermissionDenied { .. } | Error::AlreadyExists { .. });
            let hint = match error {
                Error::Precondition { .. } => "the object was replaced meanwhile: the next attempt reads it again",
                _ if self.folder.is_none() && (!is_refused || failed.hint == Some(CREDENTIALS)) => return failed,
                _ => "an erasure needs the right to overwrite `log/`; or run `scribe archive erase URL` with other credentials",
            };
            BucketError { hint: Some(hint), ..failed }
        })?;
        Ok(self.may_keep(put.version.as_deref()))
    }

    /// Only S3 shows that it keeps no older versions: it names none, not even `null`, as it does once versioning is
    /// suspended. Google and Azure keep deleted objects for a time.
    fn may_keep(&self, version: Option<&str>) -> bool {
        self.url.starts_with("gs://") || self.url.starts_with("az://") || version.is_some()
    }

    /// Creates or replaces an object that is not of the log.
    ///
    /// # Errors
    /// The store refused, or did not answer: the object may be the old or the new one.
    pub async fn replace(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        self.expect_folder().await?;
        let bytes = self.encrypted(name, bytes, None).await?;
        let put = self.put(name, bytes, PutMode::Overwrite.into()).await;
        put.map(drop).map_err(|error| self.failed("replace", name, &error))
    }

    /// Shows a file of the public half. A tile that exists stays: it has one possible content.
    ///
    /// # Errors
    /// As [`Bucket::replace`].
    pub async fn publish(
        &self,
        name: &str,
        bytes: Bytes,
        file: PublicFile,
    ) -> Result<(), BucketError> {
        let (mode, media_type, cache) = match file {
            PublicFile::Tile => {
                (PutMode::Create, "application/octet-stream", "public, max-age=31536000, immutable")
            }
            PublicFile::Checkpoint => {
                (PutMode::Overwrite, "text/plain; charset=utf-8", "public, max-age=5")
            }
        };
        let mut options = PutOptions { mode, ..PutOptions::default() };
        // A folder has no place for them; the web server in front of it says this.
        if self.folder.is_none() {
            options.attributes.insert(Attribute::ContentType, media_type.into());
            options.attributes.insert(Attribute::CacheControl, cache.into());
        }
        self.expect_folder().await?;
        match (self.put(name, bytes, options).await, file) {
            // The library calls each 409 `AlreadyExists`, also the refusal to replace an immutable object.
            (Ok(_), _) | (Err(Error::AlreadyExists { .. }), PublicFile::Tile) => Ok(()),
            (Err(error), PublicFile::Tile) => Err(self.failed("create", name, &error)),
            (Err(error), PublicFile::Checkpoint) => Err(self.failed("replace", name, &error)),
        }
    }

    async fn put(&self, name: &str, bytes: Bytes, options: PutOptions) -> Result<PutResult, Error> {
        let length = bytes.len() as u64;
        self.stats.puts.fetch_add(1, Relaxed);
        let path = self.path(name);
        let put = self.store.put_opts(&path, PutPayload::from_bytes(bytes), options);
        let result = within(length, put).await?;
        self.stats.sent_bytes.fetch_add(length, Relaxed);
        Ok(result)
    }

    /// A whole object; `None` if there is none of this name.
    ///
    /// # Errors
    /// The store refused or did not answer, or the object is longer than any of an archive.
    pub async fn read(&self, name: &str) -> Result<Option<Bytes>, BucketError> {
        let Some(stored) = self.get_stored(name, None).await? else { return Ok(None) };
        Ok(Some(self.decrypted(name, stored).await?.0))
    }

    /// A range of an object's bytes; `None` if there is none of this name.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn read_range(
        &self,
        name: &str,
        range: Range<u64>,
    ) -> Result<Option<Bytes>, BucketError> {
        match self.keys_for(name).await? {
            Some(_) => self.decrypt_range(name, range).await,
            None => self.get_stored(name, Some(range)).await,
        }
    }

    /// Bytes as the store has them.
    async fn get_stored(
        &self,
        name: &str,
        range: Option<Range<u64>>,
    ) -> Result<Option<Bytes>, BucketError> {
        Ok(self.get_with_meta(name, range).await?.map(|(bytes, _)| bytes))
    }

    async fn get_with_meta(
        &self,
        name: &str,
        range: Option<Range<u64>>,
    ) -> Result<Option<(Bytes, ObjectMeta)>, BucketError> {
        self.expect_folder().await?;
        self.stats.gets.fetch_add(1, Relaxed);
        let path = self.path(name);
        let options = GetOptions { range: range.map(GetRange::Bounded), ..GetOptions::default() };
        let got = async {
            let found = self.store.get_opts(&path, options).await?;
            let length = found.range.end - found.range.start;
            if length > limits::ARCHIVE_OBJECT_LENGTH_MAX {
                let allowed = limits::ARCHIVE_OBJECT_LENGTH_MAX;
                let source = format!("it has {length} bytes, allowed {allowed}").into();
                return Err(Error::Generic { store: "archive", source });
            }
            let meta = found.meta.clone();
            Ok((found.bytes().await?, meta))
        };
        match within(limits::ARCHIVE_OBJECT_LENGTH_MAX, got).await {
            Ok((bytes, meta)) => {
                self.stats.received_bytes.fetch_add(bytes.len() as u64, Relaxed);
                Ok(Some((bytes, meta)))
            }
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed("read", name, &error)),
        }
    }

    /// Whether there is an object with exactly these bytes. Compares them as they arrive, without a second copy in memory.
    ///
    /// # Errors
    /// The store refused or did not answer.
    pub async fn holds(&self, name: &str, mut bytes: Bytes) -> Result<bool, BucketError> {
        self.expect_folder().await?;
        if self.keys_for(name).await?.is_some() {
            return self.holds_encrypted(name, bytes).await;
        }
        self.stats.gets.fetch_add(1, Relaxed);
        let (path, length) = (self.path(name), bytes.len() as u64);
        let compared = async {
            let found = self.store.get_opts(&path, GetOptions::default()).await?;
            if found.range != (0..length) {
                return Ok(false);
            }
            self.stats.received_bytes.fetch_add(length, Relaxed);
            match found.payload {
                GetResultPayload::Stream(mut parts) => {
                    while let Some(part) = parts.try_next().await? {
                        if bytes.split_to(part.len().min(bytes.len())) != part {
                            return Ok(false);
                        }
                    }
                    Ok(bytes.is_empty())
                }
                // The library's stream of a file changes threads for each 8 KiB.
                GetResultPayload::File(file, _) => blocking::io(move || begins_with(file, &bytes))
                    .await
                    .map_err(|error| Error::Generic { store: "archive", source: error.into() }),
            }
        };
        match within(length, compared).await {
            Err(Error::NotFound { .. }) => Ok(false),
            compared => compared.map_err(|error| self.failed("read", name, &error)),
        }
    }

    /// Whether there is an object of this name.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn has(&self, name: &str) -> Result<bool, BucketError> {
        self.expect_folder().await?;
        self.stats.gets.fetch_add(1, Relaxed);
        let path = self.path(name);
        let options = GetOptions { head: true, ..GetOptions::default() };
        match within(0, self.store.get_opts(&path, options)).await {
            Ok(_) => Ok(true),
            Err(Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(self.failed("look for", name, &error)),
        }
    }

    /// How an object is locked against deletion; `None` if it is not, or if the store cannot say.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn lock_of(&self, name: &str) -> Result<Option<Lock>, BucketError> {
        self.expect_folder().await?;
        self.stats.gets.fetch_add(1, Relaxed);
        let path = self.path(name);
        let options = GetOptions { head: true, ..GetOptions::default() };
        let found = within(0, self.store.get_opts(&path, options)).await;
        let found = found.map_err(|error| self.failed("look for", name, &error))?;
        Ok(found.extensions.get::<Lock>().cloned())
    }

    /// All pieces whose names begin with `folder`, in order, with their lengths in bytes. Other objects are left out.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn pieces(&self, folder: &str) -> Result<Vec<(Place, u64)>, BucketError> {
        self.list(folder, None).await
    }

    /// As [`Bucket::pieces`]: those of this segment and of all later ones.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn pieces_from(&self, segment: u32) -> Result<Vec<(Place, u64)>, BucketError> {
        let after =
            segment.checked_sub(1).map(|segment| Place { segment, offset: u32::MAX.into() });
        self.list(LOG_PREFIX, after).await
    }

    /// As [`Bucket::pieces`]: those that begin after this place.
    pub async fn pieces_after(&self, place: Place) -> Result<Vec<(Place, u64)>, BucketError> {
        self.list(LOG_PREFIX, Some(place)).await
    }

    /// The checkpoint that the archive shows; `Some(Err)` has the reason why it is damaged. Its signatures are not
    /// verified. Read it before the list of pieces: a running ledger adds pieces first.
    pub async fn checkpoint(
        &self,
    ) -> Result<Option<Result<SignedCheckpoint, String>>, BucketError> {
        let note = self.read(CHECKPOINT).await?;
        let parse = |note: Bytes| SignedCheckpoint::parse(&String::from_utf8_lossy(&note));
        Ok(note.map(|note| parse(note).map_err(|error| error.to_string())))
    }

    async fn list(
        &self,
        folder: &str,
        after: Option<Place>,
    ) -> Result<Vec<(Place, u64)>, BucketError> {
        let mut pieces = self.list_stored(folder, after).await?;
        if !pieces.is_empty() {
            self.form().await?;
        }
        pieces.iter_mut().for_each(|(_, length)| *length = self.plain_length(*length));
        Ok(pieces)
    }

    async fn list_stored(
        &self,
        folder: &str,
        after: Option<Place>,
    ) -> Result<Vec<(Place, u64)>, BucketError> {
        let piece = |name: String, length| Some((Place::parse(&name)?, length));
        let mut pieces = self.objects(folder, after, piece).await?;
        pieces.sort_unstable();
        Ok(pieces)
    }

    /// What `keep` makes of the name and the stored length of each object in a folder.
    pub(super) async fn objects<T>(
        &self,
        folder: &str,
        after: Option<Place>,
        keep: impl Fn(String, u64) -> Option<T>,
    ) -> Result<Vec<T>, BucketError> {
        self.expect_folder().await?;
        self.stats.lists.fetch_add(1, Relaxed);
        let path = self.path(folder);
        let listed = match after {
            Some(after) => self.store.list_with_offset(Some(&path), &self.path(&after.name())),
            None => self.store.list(Some(&path)),
        };
        let listed = listed.map_ok(|found| {
            let name = found.location.prefix_match(&self.prefix).map(|parts| {
                parts.map(|part| part.as_ref().to_owned()).collect::<Vec<_>>().join("/")
            });
            keep(name?, found.size)
        });
        let kept = listed.try_collect::<Vec<_>>().await;
        Ok(kept
            .map_err(|error| self.failed("list", folder, &error))?
            .into_iter()
            .flatten()
            .collect())
    }

    /// Whose archive this is; `None` if there is none.
    ///
    /// # Errors
    /// The store does not answer, the place is used for something else, or the archive needs a newer version.
    pub async fn owner(&self) -> Result<Option<Owner>, BucketError> {
        Ok(self.owner_and_level().await?.map(|(owner, _)| owner))
    }

    /// Makes older programs refuse the archive. Call it before frames of this level are sent.
    ///
    /// # Errors
    /// As [`Bucket::owner`], or the store refuses to replace an object.
    pub async fn raise(&self, level: FormatLevel) -> Result<(), BucketError> {
        match self.owner_and_level().await? {
            Some((owner, found)) if found < level => {
                if level >= FormatLevel::SWEEPS {
                    // So each backup has a note, which replaces a later one if the backup is copied over the archive.
                    self.create(ERASED_NAME, ErasedNote::default().to_text().into()).await?;
                }
                self.replace(OWNER_NAME, owner.to_text(level, self.keys.is_some()).into()).await
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn owner_and_level(
        &self,
    ) -> Result<Option<(Owner, FormatLevel)>, BucketError> {
        let Some((owner, level, form)) = self.read_owner().await? else { return Ok(None) };
        self.accept(form)?;
        Ok(Some((owner, level)))
    }

    async fn read_owner(&self) -> Result<Option<(Owner, FormatLevel, Form)>, BucketError> {
        let Some(text) = self.get_stored(OWNER_NAME, None).await? else {
            return Ok(None);
        };
        let level = FormatLevel::of_version(Owner::version(&text).unwrap_or(1));
        let level = level.map_err(|newer| BucketError {
            message: format!("the archive {} {newer}", self.url),
            hint: Some(NEWER_HINT),
        })?;
        let (owner, form) = Owner::parse(&text).ok_or_else(|| BucketError {
            message: format!("`{OWNER_NAME}` in {} is not the archive of a ledger", self.url),
            hint: Some("choose a folder of its own"),
        })?;
        Ok(Some((owner, level, form)))
    }

    /// Claims the place for a ledger, and checks that the store can hold an archive: creating an object again must fail.
    ///
    /// # Errors
    /// The place is another ledger's, the store ignores the condition, refuses, or does not answer.
    pub async fn claim(&self, owner: &Owner) -> Result<(), BucketError> {
        let encrypted = self.keys.is_some();
        let level = if encrypted { Feature::ARCHIVE_ENCRYPTION.level } else { FormatLevel::BASE };
        let text = Bytes::from(owner.to_text(level, encrypted));
        let found = self.owner_and_level().await?;
        let described = match &found {
            Some((found, _)) if found.cluster_id != owner.cluster_id => {
                return Err(BucketError {
                    message: format!(
                        "{} is the archive of another ledger, `{}`",
                        self.url, found.origin
                    ),
                    hint: Some("each ledger has a folder of its own"),
                });
            }
            // The same bytes again: they change nothing if the store ignores the condition.
            Some((found, level)) => found.to_text(*level, encrypted).into(),
            None => {
                self.form_of_pieces().await?.map(|form| self.accept(form)).transpose()?;
                self.create(OWNER_NAME, text.clone()).await?;
                text
            }
        };
        // The place may have been another ledger's when this bucket first read it.
        self.take_form_of(owner);
        match self.create(OWNER_NAME, described).await? {
            false => Ok(()),
            true => Err(self.ignores_conditions()),
        }
    }

    /// Checks that the store can hold an archive, at an empty place. Leaves one small object there.
    ///
    /// # Errors
    /// As [`Bucket::claim`].
    pub async fn probe(&self) -> Result<(), BucketError> {
        let text = Bytes::from_static(b"scribe archive check\n");
        self.create(PROBE_NAME, text.clone()).await?;
        match self.create(PROBE_NAME, text).await? {
            false => Ok(()),
            true => Err(self.ignores_conditions()),
        }
    }

    fn ignores_conditions(&self) -> BucketError {
        BucketError {
            message: format!(
                "{} cannot hold an archive: the store replaces an object when it is asked to create it (it ignores \
                 If-None-Match), so two nodes could overwrite each other",
                self.url
            ),
            hint: Some(
                "docs/archive.md lists stores that work; Ceph ignores it in buckets with versions",
            ),
        }
    }

    fn path(&self, name: &str) -> Path {
        name.split('/').filter(|part| !part.is_empty()).fold(self.prefix.clone(), Path::join)
    }

    fn failed(&self, what: &str, name: &str, error: &Error) -> BucketError {
        self.stats.failures.fetch_add(1, Relaxed);
        let reason = reason_of(error);
        let hint = HINTS.iter().find(|(word, _)| reason.contains(word)).map(|(_, hint)| *hint);
        BucketError { message: format!("cannot {what} `{name}` in {}: {reason}", self.url), hint }
    }
}

fn begins_with(mut file: std::fs::File, bytes: &[u8]) -> std::io::Result<bool> {
    let mut found = vec![0; limits::ARCHIVE_STEP_LENGTH];
    for part in bytes.chunks(found.len()) {
        file.read_exact(&mut found[..part.len()])?;
        if !found.starts_with(part) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// What to do, by a word in the store's answer.
const HINTS: [(&str, &str); 12] = [
    (
        "InvalidObjectState",
        "the object is in cold storage: have the store bring it back, and turn off the lifecycle rule",
    ),
    ("RequestTimeTooSkewed", "set this machine's clock: the store allows 15 minutes of difference"),
    ("InvalidAccessKeyId", CREDENTIALS),
    ("SignatureDoesNotMatch", CREDENTIALS),
    ("ExpiredToken", CREDENTIALS),
    // Where the library looks for a role when there are no credentials.
    ("169.254.169.254", CREDENTIALS),
    ("metadata.google.internal", CREDENTIALS),
    ("NoSuchBucket", "create the bucket: the first part of the URL names it"),
    ("AccessDenied", "the archive needs the rights to read, list and put (docs/archive.md)"),
    ("PermanentRedirect", REGION),
    ("AuthorizationHeaderMalformed", REGION),
    ("error sending request", "archive_endpoint names the address of a store that is not Amazon's"),
];
const CREDENTIALS: &str = "credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (or those of the provider), \
                           or from the machine's role";
const REGION: &str = "AWS_REGION names the bucket's region";

/// Ends a request that takes longer than a slow link needs for this many bytes.
async fn within<T>(
    bytes: u64,
    request: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let wait = Duration::from_millis(limits::ARCHIVE_REQUEST_MS) + time_to_send(bytes);
    tokio::time::timeout(wait, request).await.unwrap_or_else(|_| {
        let source = format!("no answer within {} s", wait.as_secs()).into();
        Err(Error::Generic { store: "archive", source })
    })
}

/// The reason in the store's answer, or else the last cause.
fn reason_of(error: &Error) -> String {
    let text = error.to_string();
    let element = |name: &str| {
        let (_, rest) = text.split_once(&format!("<{name}>"))?;
        rest.split_once("</").map(|(inner, _)| inner.to_owned())
    };
    if let Some(code) = element("Code") {
        return match element("Message") {
            Some(message) => format!("{code}: {message}"),
            None => code,
        };
    }
    let mut causes = vec![text];
    let mut cause = error.source();
    while let Some(inner) = cause {
        let text = inner.to_string();
        // Most errors of the library repeat the text of their cause.
        if !causes.iter().any(|known| known.contains(&text)) {
            causes.push(text);
        }
        cause = inner.source();
    }
    causes.join(": ")
}

#[cfg(test)]
mod tests {
    use object_store::chunked::ChunkedStore;
    use object_store::memory::InMemory;

    use super::*;

    fn owner(origin: &str, id: u8) -> Owner {
        Owner { origin: origin.to_owned(), cluster_id: [id; 16] }
    }

    #[test]
    fn urls_are_checked_before_the_store_is_asked() {
        let open = |url: &str| Bucket::open(url, None, &World::real()).map(drop);
        for wrong in
            ["", "bucket", "s3://", "s3:///folder", "ftp://x", "file://relative", "file:///"]
        {
            assert!(open(wrong).unwrap_err().hint.is_some(), "{wrong}");
        }
        open("file:///no/such/folder").unwrap();
        open("s3://bucket/a/folder/").unwrap();
        let world = World::real();
        Bucket::open("gs://bucket", Some("http://127.0.0.1:1"), &world).unwrap_err();
    }

    #[tokio::test]
    async fn object_is_held_only_with_exactly_its_bytes() {
        let folder = tempfile::tempdir().unwrap();
        let url = format!("file://{}", folder.path().display());
        let in_parts = ChunkedStore::new(Arc::new(InMemory::new()), 1_000);
        let bytes = vec![7; limits::ARCHIVE_STEP_LENGTH + 9];
        for bucket in [
            Bucket::in_store(Arc::new(in_parts)),
            Bucket::open(&url, None, &World::real()).unwrap(),
        ] {
            let holds =
                async |parts: &[&[u8]]| bucket.holds("a", parts.concat().into()).await.unwrap();
            assert!(!holds(&[&bytes]).await);
            bucket.create("a", bytes.clone().into()).await.unwrap();
            assert!(holds(&[&bytes]).await);
            assert!(!holds(&[&bytes[1..]]).await);
            assert!(!holds(&[&bytes, &[7]]).await);
            assert!(!holds(&[&bytes[1..], &[8]]).await);
        }
    }

    #[tokio::test]
    async fn place_belongs_to_one_ledger() {
        let bucket = Bucket::in_store(Arc::new(InMemory::new()));
        assert_eq!(bucket.owner().await, Ok(None));
        for _ in 0..2 {
            bucket.claim(&owner("example.com/one", 1)).await.unwrap();
        }
        // Under new keys the ledger has another name, and the same id.
        bucket.claim(&owner("example.com/next", 1)).await.unwrap();
        assert_eq!(bucket.owner().await.unwrap().unwrap().origin, "example.com/one");
        let error = bucket.claim(&owner("example.com/two", 2)).await.unwrap_err();
        assert!(error.message.contains("another ledger, `example.com/one`"), "{error}");
        bucket.replace(OWNER_NAME, Bytes::from_static(b"{}")).await.unwrap();
        bucket.owner().await.unwrap_err();
    }
}
