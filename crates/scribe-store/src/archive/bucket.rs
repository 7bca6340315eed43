//! The object store that holds an archive. Only this module and `service` name the library.

mod compressed;
mod directory;
mod encrypted;
mod environment;
pub(crate) mod listing;
mod owner;
mod permissions;
mod ranges;

use std::collections::BTreeSet;
use std::error::Error as _;
use std::future::Future;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    Attribute, BackoffConfig, Error, GetOptions, GetRange, GetResult, ObjectMeta, ObjectStore,
    PutMode, PutOptions, PutPayload, PutResult, RetryConfig, UpdateVersion,
};
use parking_lot::Mutex;
use scribe_proof::SignedCheckpoint;

use super::cipher::MessageKey;
use super::cursor::Place;
use super::keyring::{KeyId, Keyring};
use super::service::{Connector, time_to_send};
use super::table::{Stored, Table};
use crate::compress::format::{Compression, Head};
use crate::limits;
use crate::world::{World, blocking};

pub use self::owner::Occupant;
pub use super::service::{BucketStats, Lock};

/// Name of the object that says whose archive this is.
pub const OWNER_NAME: &str = "ledger";
/// Name of the note that a copy leaves for its next run. It is encrypted as the pieces are.
pub(super) const COPIED_NAME: &str = "copied";
/// Pieces whose [`Layout`] stays in memory, up to about 4 KiB each. Another one costs a read of its head.
const HEADS_KEPT: usize = 4_096;

/// An encrypted piece that is compressed has a multiple of this length before the cipher.
const PADDING: u64 = 4_096;

const KEY_HINT: &str = "`archive_key_file` must name a file with every key that `scribe archive check` lists; if a key is \
                        lost, `scribe export --past-gaps --archive URL` saves the entries that do not need it (docs/archive.md)";
const DAMAGED_HINT: &str = "a node that has the segment can put the object again: docs/archive.md";

/// A place in an object store: a bucket and a directory in it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Bucket {
    pub(super) store: Arc<dyn ObjectStore>,
    prefix: Path,
    /// With `file://`: the directory, which must exist.
    pub(super) directory: Option<PathBuf>,
    url: Arc<str>,
    /// Whether the endpoint's host name selects the bucket, so that the bucket in the URL has no effect.
    pub(super) ignores_bucket_name: bool,
    stats: Arc<BucketStats>,
    /// For an encrypted archive.
    keys: Option<Keyring>,
    /// The setting `archive_pack`; `None`: unless the archive is encrypted.
    pub(crate) compress: Option<bool>,
    pub(super) compression: Compression,
    known: Arc<Known>,
}

/// What it takes to read a range of one version of a piece.
struct Layout {
    e_tag: Option<String>,
    stored_length: u64,
    key: Option<Arc<MessageKey>>,
    /// `None` for a plain piece.
    head: Option<Head>,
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
    /// Whether `ledger` has named a level with compressed pieces. Older programs refuse the archive then.
    may_compress: AtomicBool,
    table: Mutex<Table>,
    /// Of the pieces of which a range was read, by name.
    heads: quick_cache::sync::Cache<String, Arc<Layout>>,
    keys_used: Mutex<BTreeSet<KeyId>>,
    /// The object that was encrypted last. The next one takes its memory.
    last_sent: Mutex<Bytes>,
}

impl Default for Known {
    fn default() -> Self {
        let heads = quick_cache::sync::Cache::new(HEADS_KEPT);
        Self {
            form: Mutex::default(),
            may_compress: AtomicBool::new(false),
            table: Mutex::default(),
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
    stored_length: u64,
    is_compressed: bool,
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
    kind: BucketErrorKind,
}

/// The causes of a [`BucketError`] that callers distinguish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BucketErrorKind {
    /// An encrypted or compressed object is damaged. The store itself works.
    Damaged,
    /// A key that is needed to read an encrypted archive is missing.
    MissingKey,
    /// The store did not accept the credentials, or none were found.
    Credentials,
    /// Any other cause.
    Other,
}

impl BucketError {
    /// An error of no particular kind, without a hint.
    pub fn new(message: String) -> BucketError {
        BucketError { message, hint: None, kind: BucketErrorKind::Other }
    }

    fn damaged(message: String) -> BucketError {
        BucketError::new(message).with_hint(DAMAGED_HINT).of_kind(BucketErrorKind::Damaged)
    }

    fn missing_key(message: String) -> BucketError {
        BucketError::new(message).with_hint(KEY_HINT).of_kind(BucketErrorKind::MissingKey)
    }

    /// The same error with this hint.
    #[must_use]
    pub fn with_hint(self, hint: &'static str) -> BucketError {
        BucketError { hint: Some(hint), ..self }
    }

    fn of_kind(self, kind: BucketErrorKind) -> BucketError {
        BucketError { kind, ..self }
    }

    /// Whether an encrypted or compressed object is damaged. The store itself works then.
    pub fn is_damage(&self) -> bool {
        self.kind == BucketErrorKind::Damaged
    }

    /// Whether a key of an encrypted archive is missing.
    pub fn lacks_key(&self) -> bool {
        self.kind == BucketErrorKind::MissingKey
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

impl Bucket {
    /// The place that a URL names: `s3://BUCKET/FOLDER`, `gs://…`, `az://…` or `file:///FOLDER`. Asks the store nothing.
    ///
    /// `endpoint` is the address of a store that speaks S3 and is not Amazon's. Credentials come from the variables that
    /// the provider's own tools read, or from the machine's role.
    ///
    /// # Errors
    /// A URL of another form, or settings that do not fit together.
    pub fn open(url: &str, endpoint: Option<&str>, world: &World) -> Result<Self, BucketError> {
        let wrong = |reason: &str| {
            BucketError::new(format!("an archive is a URL, found `{url}`: {reason}"))
                .with_hint("such as s3://BUCKET/FOLDER, gs://…, az://… or file:///FOLDER")
        };
        if url.len() > limits::ARCHIVE_URL_LENGTH_MAX {
            let (found, allowed) = (url.len(), limits::ARCHIVE_URL_LENGTH_MAX);
            return Err(wrong(&format!("it has {found} bytes, allowed {allowed}")));
        }
        let (scheme, rest) = url.split_once("://").ok_or_else(|| wrong("it has no scheme"))?;
        let (bucket, directory) = rest.split_once('/').unwrap_or((rest, ""));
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
        if !bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:".contains(&byte)) {
            return Err(wrong("a bucket's name has letters, digits, `-`, `.` and `_`"));
        }
        let refused = |error: Error| {
            BucketError::new(format!("the archive `{url}` cannot be used: {}", reason_of(&error)))
        };
        let mut prefix =
            Path::parse(directory.trim_matches('/')).map_err(|error| wrong(&error.to_string()))?;
        let mut ignores_bucket_name = false;
        let store: Arc<dyn ObjectStore> = match scheme {
            "s3" => {
                let mut builder = environment::settings("AWS_", environment::variables())?
                    .into_iter()
                    .fold(AmazonS3Builder::from_env(), |builder, (key, value)| {
                        builder.with_config(key, value)
                    })
                    .with_bucket_name(bucket)
                    .with_checksum_algorithm(Checksum::SHA256)
                    .with_retry(retry)
                    .with_http_connector(connector);
                if let Some(endpoint) = endpoint {
                    // This key comes first. So the setting also wins over AWS_ENDPOINT_URL_S3.
                    builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint.trim());
                }
                let endpoint = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint]
                    .iter()
                    .find_map(|key| builder.get_config_value(key));
                endpoint.as_deref().map(environment::expect_url).transpose()?;
                let is_hosted = builder
                    .get_config_value(&AmazonS3ConfigKey::VirtualHostedStyleRequest)
                    .is_some_and(|value| {
                        ["1", "true", "on", "yes", "y"].contains(&&*value.to_lowercase())
                    });
                ignores_bucket_name = is_hosted && endpoint.is_some();
                let plain = endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"));
                Arc::new(builder.with_allow_http(plain).build().map_err(refused)?)
            }
            "gs" => Arc::new(
                environment::settings("GOOGLE_", environment::variables())?
                    .into_iter()
                    .fold(GoogleCloudStorageBuilder::from_env(), |builder, (key, value)| {
                        builder.with_config(key, value)
                    })
                    .with_bucket_name(bucket)
                    .with_retry(retry)
                    .with_http_connector(connector)
                    .build()
                    .map_err(refused)?,
            ),
            "az" => Arc::new(
                environment::settings("AZURE_", environment::variables())?
                    .into_iter()
                    .fold(MicrosoftAzureBuilder::from_env(), |builder, (key, value)| {
                        builder.with_config(key, value)
                    })
                    .with_container_name(bucket)
                    .with_retry(retry)
                    .with_http_connector(connector)
                    .build()
                    .map_err(refused)?,
            ),
            "file" if bucket.is_empty() && !directory.is_empty() => {
                let files = LocalFileSystem::new().with_fsync(true);
                Arc::new(PrefixStore::new(files, std::mem::take(&mut prefix)))
            }
            "file" => return Err(wrong("a folder is absolute, with three slashes")),
            _ => return Err(wrong("its scheme is not known")),
        };
        let directory = (scheme == "file").then(|| format!("/{directory}").into());
        let url = url.trim_end_matches('/').into();
        Ok(Self { prefix, directory, url, ignores_bucket_name, stats, ..Self::in_store(store) })
    }

    /// The place in any store of the library, for tests and simulations.
    pub fn in_store(store: Arc<dyn ObjectStore>) -> Self {
        let url = "memory:".into();
        let (stats, known) = (Arc::default(), Arc::default());
        Self {
            store,
            prefix: Path::default(),
            directory: None,
            url,
            ignores_bucket_name: false,
            stats,
            keys: None,
            compress: None,
            compression: Compression::LOG,
            known,
        }
    }

    /// Fails if the directory of a `file://` archive is missing. Each request asks this first: the library would take a
    /// share that is not mounted for an empty archive, and create its directories on the local disk.
    ///
    /// # Errors
    /// The directory is missing, or cannot be used.
    pub async fn expect_directory(&self) -> Result<(), BucketError> {
        let Some(directory) = self.directory.clone() else { return Ok(()) };
        let found = blocking::io(move || std::fs::metadata(directory.join("."))).await;
        found.map(drop).map_err(|error| {
            self.stats.failures.fetch_add(1, Relaxed);
            BucketError::new(format!(
                "the folder of the archive {} cannot be used: {error}",
                self.url
            ))
            .with_hint("mount the share, or create the folder")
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

    /// Creates an object. `false` if there is one of this name: it stays as it is. An empty piece counts as missing, and is
    /// replaced if the store allows that.
    ///
    /// # Errors
    /// The store refused, or did not answer: the object may exist.
    pub async fn create(&self, name: &str, bytes: Bytes) -> Result<bool, BucketError> {
        self.expect_directory().await?;
        if Place::parse(name).is_some() {
            self.create_log_directory().await?;
        }
        let bytes = self.encoded(name, bytes, None).await?;
        match self.put(name, bytes.clone(), PutMode::Create.into()).await {
            Err(Error::AlreadyExists { .. }) if Place::parse(name).is_none() => Ok(false),
            Err(Error::AlreadyExists { .. }) => match self.head(name).await {
                Ok(GetResult { meta, .. }) if meta.size == 0 => {
                    let empty = UpdateVersion { e_tag: meta.e_tag, version: meta.version };
                    let put = self.update(name, bytes, &empty).await;
                    put.map(|_| true)
                        .map_err(|error| self.failed("replace the empty object", name, &error))
                }
                _ => Ok(false),
            },
            Err(error) => Err(self.failed("create", name, &error)),
            Ok(_) => Ok(true),
        }
    }

    /// Replaces an object if it is still the version `old`.
    async fn update(
        &self,
        name: &str,
        bytes: Bytes,
        old: &UpdateVersion,
    ) -> Result<PutResult, Error> {
        match &self.directory {
            Some(directory) => self.update_file(directory, name, bytes, old).await,
            None => self.put(name, bytes, PutMode::Update(old.clone()).into()).await,
        }
    }

    /// An object that may be [rewritten](Bucket::rewrite); `None` if there is none of this name.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub(crate) async fn read_to_rewrite(
        &self,
        name: &str,
    ) -> Result<Option<Rewritable>, BucketError> {
        let Some((stored, meta)) = self.get_with_meta(name, None).await? else { return Ok(None) };
        let (bytes, key_id, is_compressed) = self.decoded(name, stored).await?;
        self.note_read(name, &meta, bytes.len());
        let may_keep_versions = self.may_keep(meta.version.as_deref());
        let version = UpdateVersion { e_tag: meta.e_tag, version: meta.version };
        Ok(Some(Rewritable {
            bytes,
            may_keep_versions,
            version,
            stored_length: meta.size,
            is_compressed,
            key_id,
        }))
    }

    /// Replaces an object of the log after an erasure. Fails if the object has changed since `old` was read.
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
        self.expect_directory().await?;
        let bytes = self.encoded(name, bytes, Some(old)).await?;
        let length = bytes.len() as u64;
        let before = Place::parse(name).map(|place| (place, self.table().row(place.segment)));
        let put = self.update(name, bytes, &old.version).await;
        let is_refused =
            matches!(put, Err(Error::PermissionDenied { .. } | Error::AlreadyExists { .. }));
        if let Some((place, row)) = before.filter(|_| !is_refused) {
            let old = Stored::new(place, old.stored_length, old.version.e_tag.as_deref());
            let new = put.as_ref().ok().map(|put| Stored::new(place, length, put.e_tag.as_deref()));
            self.table().replaced(row, old, new);
            self.known.heads.remove(name);
        }
        let put = put.map_err(|error| {
            let failed = self.failed("replace", name, &error);
            let hint = match error {
                Error::Precondition { .. } => "the object was replaced meanwhile: the next attempt reads it again",
                _ if self.directory.is_none() && (!is_refused || failed.kind == BucketErrorKind::Credentials) => return failed,
                _ => "an erasure needs the right to overwrite `log/`; or run `scribe archive erase URL` with other credentials",
            };
            failed.with_hint(hint)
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
        self.expect_directory().await?;
        let bytes = self.encoded(name, bytes, None).await?;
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
        // A directory has no place for them; the web server in front of it says this.
        if self.directory.is_none() {
            options.attributes.insert(Attribute::ContentType, media_type.into());
            options.attributes.insert(Attribute::CacheControl, cache.into());
        }
        self.expect_directory().await?;
        match (self.put(name, bytes, options).await, file) {
            (Ok(_), _) => Ok(()),
            // The library calls each 409 `AlreadyExists`, also S3's conflict with another request, which stores nothing.
            (Err(Error::AlreadyExists { .. }), PublicFile::Tile) if self.has(name).await? => Ok(()),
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
        Ok(self.read_to_rewrite(name).await?.map(|found| found.bytes))
    }

    pub(crate) fn table(&self) -> parking_lot::MutexGuard<'_, Table> {
        self.known.table.lock()
    }

    fn note_read(&self, name: &str, meta: &ObjectMeta, plain_length: usize) {
        if let Some(place) = Place::parse(name) {
            self.table()
                .read(Stored::new(place, meta.size, meta.e_tag.as_deref()), plain_length as u64);
        }
    }

    /// The table takes only the next piece of a segment, and responses arrive in any order. So their reader notes them again.
    pub(super) fn note_in_order(&self, place: Place, found: &Rewritable) {
        let stored = Stored::new(place, found.stored_length, found.version.e_tag.as_deref());
        self.table().read(stored, found.bytes.len() as u64);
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
        self.expect_directory().await?;
        match self.get(name, range, None).await {
            Err(Error::NotFound { .. }) => Ok(None),
            // Some stores leave an empty object when their quota is full.
            Ok((_, meta)) if meta.size == 0 && Place::parse(name).is_some() => Ok(None),
            got => got.map(Some).map_err(|error| self.failed("read", name, &error)),
        }
    }

    async fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        if_match: Option<String>,
    ) -> Result<(Bytes, ObjectMeta), Error> {
        self.stats.gets.fetch_add(1, Relaxed);
        let path = self.path(name);
        let options =
            GetOptions { range: range.map(GetRange::Bounded), if_match, ..GetOptions::default() };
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
        let (bytes, meta) = within(limits::ARCHIVE_OBJECT_LENGTH_MAX, got).await?;
        self.stats.received_bytes.fetch_add(bytes.len() as u64, Relaxed);
        Ok((bytes, meta))
    }

    /// Whether there is an object with exactly these plain bytes.
    ///
    /// # Errors
    /// The store refused or did not answer.
    pub async fn holds(&self, name: &str, bytes: Bytes) -> Result<bool, BucketError> {
        match self.read(name).await {
            Err(error) if error.is_damage() => Ok(false),
            found => Ok(found? == Some(bytes)),
        }
    }

    /// Whether there is an object of this name.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn has(&self, name: &str) -> Result<bool, BucketError> {
        self.expect_directory().await?;
        match self.head(name).await {
            Ok(_) => Ok(true),
            Err(Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(self.failed("look for", name, &error)),
        }
    }

    async fn head(&self, name: &str) -> Result<GetResult, Error> {
        self.stats.gets.fetch_add(1, Relaxed);
        let options = GetOptions { head: true, ..GetOptions::default() };
        within(0, self.store.get_opts(&self.path(name), options)).await
    }

    /// How an object is locked against deletion; `None` if it is not, or if the store cannot say.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn lock_of(&self, name: &str) -> Result<Option<Lock>, BucketError> {
        self.expect_directory().await?;
        let found = self.head(name).await.map_err(|error| self.failed("look for", name, &error))?;
        Ok(found.extensions.get::<Lock>().cloned())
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

    fn path(&self, name: &str) -> Path {
        name.split('/').filter(|part| !part.is_empty()).fold(self.prefix.clone(), Path::join)
    }

    fn failed(&self, what: &str, name: &str, error: &Error) -> BucketError {
        self.stats.failures.fetch_add(1, Relaxed);
        let reason = reason_of(error);
        let failed = BucketError::new(format!("cannot {what} `{name}` in {}: {reason}", self.url));
        match REASONS.iter().find(|(word, ..)| reason.contains(word)) {
            Some(&(_, kind, hint)) => failed.with_hint(hint).of_kind(kind),
            None => failed,
        }
    }

    /// The same place, with the setting `archive_pack`.
    pub fn with_compression(mut self, compress: Option<bool>) -> Bucket {
        self.compress = compress;
        self
    }

    /// Whether two URLs name different buckets, but the endpoint sends the requests for both to the same one.
    pub fn is_bucket_ignored(&self, other: &Bucket) -> bool {
        let [first, second] = [self, other].map(|bucket| bucket.url().split('/').nth(2));
        self.ignores_bucket_name && other.ignores_bucket_name && first != second
    }
}

/// Runs the cipher or zstd over so many bytes. More than a few would hold up an async worker.
async fn compute<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, BucketError> {
    // A simulated reader that blocks cannot wait for another task.
    if bytes <= limits::ARCHIVE_STEP_LENGTH || cfg!(feature = "simulation") {
        return Ok(work());
    }
    let stopped = |error| BucketError::new(format!("the work on an object stopped: {error}"));
    blocking::run(work).await.map_err(stopped)
}

/// The cause and what to do, by a word in the store's answer. The library passes on only the text of that answer.
const REASONS: [(&str, BucketErrorKind, &str); 12] = [
    (
        "InvalidObjectState",
        BucketErrorKind::Other,
        "the object is in cold storage: have the store bring it back, and turn off the lifecycle rule",
    ),
    (
        "RequestTimeTooSkewed",
        BucketErrorKind::Other,
        "set this machine's clock: the store allows 15 minutes of difference",
    ),
    ("InvalidAccessKeyId", BucketErrorKind::Credentials, CREDENTIALS),
    ("SignatureDoesNotMatch", BucketErrorKind::Credentials, CREDENTIALS),
    ("ExpiredToken", BucketErrorKind::Credentials, CREDENTIALS),
    // Where the library looks for a role when there are no credentials.
    ("169.254.169.254", BucketErrorKind::Credentials, CREDENTIALS),
    ("metadata.google.internal", BucketErrorKind::Credentials, CREDENTIALS),
    (
        "NoSuchBucket",
        BucketErrorKind::Other,
        "create the bucket: the first part of the URL names it",
    ),
    (
        "AccessDenied",
        BucketErrorKind::Other,
        "the archive needs the rights to read, list and put (docs/archive.md)",
    ),
    ("PermanentRedirect", BucketErrorKind::Other, REGION),
    ("AuthorizationHeaderMalformed", BucketErrorKind::Other, REGION),
    (
        "error sending request",
        BucketErrorKind::Other,
        "archive_endpoint names the address of a store that is not Amazon's",
    ),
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
    use crate::ledger::level::FormatLevel;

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
        let directory = tempfile::tempdir().unwrap();
        let url = format!("file://{}", directory.path().display());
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
            bucket.claim(&owner("example.com/one", 1), FormatLevel::BASE).await.unwrap();
        }
        // Under new keys the ledger has another name, and the same id.
        bucket.claim(&owner("example.com/next", 1), FormatLevel::BASE).await.unwrap();
        assert_eq!(bucket.owner().await.unwrap().unwrap().origin, "example.com/one");
        let error =
            bucket.claim(&owner("example.com/two", 2), FormatLevel::BASE).await.unwrap_err();
        assert!(error.message.contains("another ledger, `example.com/one`"), "{error}");
        bucket.replace(OWNER_NAME, Bytes::from_static(b"{}")).await.unwrap();
        bucket.owner().await.unwrap_err();
    }
}
