//! One machine's way to the [`Store`]: what the library returns to the node after it has repeated a request.

use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload,
    ObjectMeta, ObjectStore, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult,
    Result,
};
use scribe_store::limits::ARCHIVE_SILENCE_MS;
use scribe_store::world::is_blocked;
use tokio::time::{sleep, timeout};

use super::store::{Store, Trouble};

const REFUSALS: [&str; 3] = [
    "503 Service Unavailable: <Code>SlowDown</Code>",
    "500 Internal Server Error: <Code>InternalError</Code>",
    "429 Too Many Requests",
];

#[derive(Debug, Clone)]
pub struct Link {
    pub store: Store,
    pub machine: u64,
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the simulated store")
    }
}

fn error(reason: impl ToString) -> Error {
    Error::Generic { store: "simulation", source: reason.to_string().into() }
}

fn meta(name: &str, size: u64, e_tag: Option<String>) -> ObjectMeta {
    let last_modified = Default::default();
    ObjectMeta { location: Path::from(name), last_modified, size, e_tag, version: None }
}

impl Link {
    /// The way to the store, or back. It takes no time for a reader that blocks.
    async fn travel(&self) {
        if !is_blocked() {
            let pause = self.store.lock().chance.ms(1..=self.store.shape.store_ms_max);
            sleep(pause).await;
        }
    }

    fn is_silent(&self) -> bool {
        self.store.lock().trouble == Some(Trouble::Silent)
    }

    fn failed(&self, reason: &str) -> Error {
        self.store.count("store_requests_failed");
        error(reason)
    }

    /// Brings a request to the store. An error means that the store does nothing now.
    async fn arrive(&self) -> Result<()> {
        self.travel().await;
        if self.is_silent() {
            let silence = async {
                while self.is_silent() {
                    sleep(Duration::from_millis(100)).await;
                }
            };
            if !is_blocked() {
                let _ = timeout(Duration::from_millis(ARCHIVE_SILENCE_MS), silence).await;
            }
            return Err(self.failed("operation timed out"));
        }
        let refusal = {
            let state = &mut *self.store.lock();
            match state.trouble {
                Some(Trouble::Refuses { percent }) if state.chance.percent(percent) => {
                    *state.chance.pick(&REFUSALS)
                }
                Some(Trouble::Expired { of }) if of == self.machine => {
                    "400 Bad Request: <Code>ExpiredToken</Code>"
                }
                _ => return Ok(()),
            }
        };
        Err(self.failed(refusal))
    }

    fn find(&self, name: &str, options: &GetOptions) -> Result<GetResult> {
        let mut state = self.store.lock();
        let bytes = state.object(name).cloned();
        let bytes =
            bytes.ok_or_else(|| Error::NotFound { path: name.to_owned(), source: "404".into() })?;
        let size = bytes.len() as u64;
        let meta = meta(name, size, state.e_tag(name));
        options.check_preconditions(&meta)?;
        // Only a read of an evicted segment blocks.
        if is_blocked() {
            state.count("evicted_reads");
        }
        let range = match &options.range {
            Some(range) => range.as_range(size).map_err(error)?,
            None => 0..size,
        };
        if !options.head {
            state.note_reader(self.machine, name);
        }
        if options.range.is_none() && !options.head {
            state.note_read(self.machine, name);
        }
        let part = bytes.slice(range.start as usize..range.end as usize);
        Ok(GetResult {
            payload: GetResultPayload::Stream(stream::iter([Ok(part)]).boxed()),
            meta,
            range,
            attributes: Default::default(),
            extensions: Default::default(),
        })
    }
}

#[async_trait]
impl ObjectStore for Link {
    async fn put_opts(
        &self,
        location: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        let (name, create) = (location.as_ref(), options.mode == PutMode::Create);
        // A copy: the node uses its buffer again.
        let bytes = Bytes::copy_from_slice(&Bytes::from(payload));
        if create && self.is_silent() {
            let mut state = self.store.lock();
            if state.chance.percent(50) {
                state.late.push((self.machine, name.to_owned(), bytes.clone()));
            }
        }
        self.arrive().await?;
        let (stored, e_tag, lost, repeated) = {
            let mut state = self.store.lock();
            let stored = state.put(self.machine, name, bytes, &options.mode);
            let lost = state.trouble == Some(Trouble::LosesAnswers) && state.chance.percent(50);
            (stored, state.e_tag(name), lost, state.chance.percent(50))
        };
        self.travel().await;
        if lost {
            self.store.count("store_answers_lost");
            if !repeated {
                return Err(self.failed("connection reset by peer"));
            }
        }
        // A put with a condition that the library repeats finds its own object.
        match stored && (!lost || options.mode == PutMode::Overwrite) {
            true => Ok(PutResult { e_tag, version: None, extensions: Default::default() }),
            false if create => {
                Err(Error::AlreadyExists { path: name.to_owned(), source: "412".into() })
            }
            false => Err(Error::Precondition { path: name.to_owned(), source: "412".into() }),
        }
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.arrive().await?;
        let found = self.find(location.as_ref(), &options);
        self.travel().await;
        found
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (link, directory) = (self.clone(), prefix.map(|path| format!("{path}/")));
        let listed = async move {
            link.arrive().await?;
            let found = link.store.lock().list(&directory.unwrap_or_default());
            link.travel().await;
            Ok::<_, Error>(stream::iter(found).map(|(name, size, tag)| Ok(meta(&name, size, tag))))
        };
        stream::once(listed).try_flatten().boxed()
    }

    // A node asks for none of the rest.

    async fn put_multipart_opts(
        &self,
        _: &Path,
        _: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        unreachable!("a node uploads an object in parts")
    }

    fn delete_stream(
        &self,
        _: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        unreachable!("a node deletes an object")
    }

    async fn list_with_delimiter(&self, _: Option<&Path>) -> Result<ListResult> {
        unreachable!("a node lists folders")
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        unreachable!("a node copies an object")
    }
}
