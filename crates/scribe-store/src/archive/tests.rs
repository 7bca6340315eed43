//! Several uploaders, two histories of one ledger, and a store that loses answers: what was called archived is there, and
//! the archive is one history.

mod compressed;
mod end;
mod many;
mod overlaps;

use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt as _, PutMode, PutMultipartOptions, PutOptions, PutPayload,
    PutResult, Result,
};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use scribe_proof::hash::{Hash, empty_root};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_scale::scaled;

use super::bucket::{Bucket, CHECKPOINT, PublicFile};
use super::cursor::{Cursor, LOG_PREFIX, Place};
use super::source::{ArchivableLog, Committed};
use super::upload::{UploadError, Uploader};
use crate::ledger::batch::BatchBuilder;
use crate::ledger::level::FormatLevel;
use crate::store::segment::format::{FooterState, SealedSegment, SegmentHeader, SparseBuilder};
use crate::store::segment::frame::{Frame, FrameKind, LogId, LogIndex, encode_header};
use crate::world::World;

const CLUSTER: [u8; 16] = [7; 16];
const SEGMENT_LENGTH: usize = 1_500;

/// A store that sometimes fails, before or after it has done what was asked.
#[derive(Debug)]
struct Faulty {
    inner: Arc<dyn ObjectStore>,
    chance: Mutex<SmallRng>,
    /// Faults in 100 requests.
    faults: AtomicU64,
    /// Whether it replaces an object when it is asked to create it.
    ignores_conditions: AtomicBool,
    /// How it sorts a list, if not by name.
    list_order: Mutex<Option<ListOrder>>,
    /// An object that it lists, but does not find.
    only_listed: Mutex<Option<Path>>,
    /// How many objects a list from the beginning has, as if the others were created after it.
    listed_max: Mutex<Option<usize>>,
}

type ListOrder = fn(&Path, &Path) -> std::cmp::Ordering;

impl fmt::Display for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("faulty")
    }
}

/// A store in memory; or a directory of its own in the one that `SCRIBE_ARCHIVE_STORE` names, such as `s3://bucket`.
fn store_of(seed: u64) -> Arc<dyn ObjectStore> {
    let Ok(url) = std::env::var("SCRIBE_ARCHIVE_STORE") else {
        return Arc::new(InMemory::new());
    };
    let endpoint = std::env::var("SCRIBE_ARCHIVE_ENDPOINT").ok();
    let bucket = Bucket::open(&url, endpoint.as_deref(), &World::real()).unwrap();
    let directory = format!("{}/{seed}", std::process::id());
    Arc::new(PrefixStore::new(Arc::clone(&bucket.store), directory))
}

impl Faulty {
    fn new(seed: u64) -> Self {
        Self {
            inner: store_of(seed),
            chance: Mutex::new(SmallRng::seed_from_u64(seed)),
            faults: AtomicU64::new(15),
            ignores_conditions: AtomicBool::new(false),
            list_order: Mutex::default(),
            only_listed: Mutex::default(),
            listed_max: Mutex::default(),
        }
    }

    fn fails(&self) -> Result<()> {
        let faults = self.faults.load(Ordering::Relaxed);
        match self.chance.lock().random_range(0..100) < faults {
            true => Err(Error::Generic { store: "faulty", source: "no answer".into() }),
            false => Ok(()),
        }
    }
}

#[async_trait]
impl ObjectStore for Faulty {
    async fn put_opts(
        &self,
        location: &Path,
        payload: PutPayload,
        mut options: PutOptions,
    ) -> Result<PutResult> {
        self.fails()?;
        let conflict = self.fails().is_err()
            && self.inner.get_opts(location, GetOptions::default()).await.is_err();
        if conflict {
            // S3 may answer so while another request creates the object, which may then fail.
            let (path, source) = (location.to_string(), "409".into());
            return Err(Error::AlreadyExists { path, source });
        }
        if self.ignores_conditions.load(Ordering::Relaxed) {
            options.mode = PutMode::Overwrite;
        }
        let done = self.inner.put_opts(location, payload, options).await;
        self.fails()?;
        done
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.fails()?;
        if self.only_listed.lock().as_ref() == Some(location) {
            return Err(Error::NotFound { path: location.to_string(), source: "404".into() });
        }
        self.inner.get_opts(location, options).await
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let listed =
            self.inner.list(prefix).take(self.listed_max.lock().unwrap_or(usize::MAX)).boxed();
        let Some(order) = *self.list_order.lock() else { return listed };
        let sorted = async move {
            let mut all: Vec<_> = listed.map(Result::unwrap).collect().await;
            all.sort_by(|one, other| order(&one.location, &other.location));
            futures::stream::iter(all).map(Ok)
        };
        futures::stream::once(sorted).flatten().boxed()
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.inner.list_with_offset(prefix, offset)
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.inner.put_multipart_opts(location, options).await
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.inner.delete_stream(locations)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.inner.copy_opts(from, to, options).await
    }
}

/// A committed log in short segments.
#[derive(Debug, Clone)]
struct History {
    files: Vec<Vec<u8>>,
    sealed: Arc<Vec<SealedSegment>>,
    last: Option<(LogId, u32)>,
    size: TreeSize,
    sparse: usize,
}

impl History {
    fn new() -> Self {
        let mut history = Self {
            files: Vec::new(),
            sealed: Arc::default(),
            last: None,
            size: TreeSize::EMPTY,
            sparse: 0,
        };
        history.begin_segment();
        history
    }

    fn begin_segment(&mut self) {
        let header = SegmentHeader {
            number: self.files.len() as u32,
            first_log_index: self.last.map_or(LogIndex(0), |(last, _)| last.index.next()),
            cluster_id: CLUSTER,
            previous_chain: self.last.map_or(0, |(_, chain)| chain),
        };
        self.files.push(header.encode().to_vec());
        self.sparse = 0;
    }

    /// Appends a frame with one leaf. The first frame that does not fit seals the segment.
    fn append(&mut self, term: u64, value: &[u8]) {
        if self.files.last().is_some_and(|file| file.len() >= SEGMENT_LENGTH) {
            self.seal();
        }
        let mut batch = BatchBuilder::new();
        batch.push(b"leaf", Some((&[0; 16], b"", value)));
        let (public, private) = batch.finish();
        let frame = Frame {
            log_id: LogId {
                term,
                index: self.last.map_or(LogIndex(0), |(last, _)| last.index.next()),
            },
            kind: FrameKind::Entries,
            sequencing_term: term,
            first_leaf: LeafIndex::new(self.size.get()),
            count: 1,
            public,
            private,
        };
        let (header, chain) = encode_header(&frame, self.last.map_or(0, |(_, chain)| chain));
        let file = self.files.last_mut().unwrap();
        let start = file.len();
        file.extend_from_slice(&header);
        file.extend_from_slice(&frame.public);
        file.extend_from_slice(&frame.private);
        file.resize(start + frame.length(), 0);
        self.last = Some((frame.log_id, chain));
        self.size = self.size.grown_by(1);
        self.sparse += 1;
    }

    fn seal(&mut self) {
        let (last_log_id, last_chain) = self.last.unwrap();
        let previous = self.sealed.last();
        let start_size = previous.map_or(TreeSize::EMPTY, |before| before.footer.end_size);
        let file = self.files.last_mut().unwrap();
        let mut sealed = SealedSegment {
            number: self.sealed.len() as u32,
            generation: 0,
            first_log_index: previous.map_or(LogIndex(0), |before| before.last_log_id.index.next()),
            last_log_id,
            last_chain,
            frame_count: self.sparse as u32,
            body_length: file.len() as u64,
            file_length: file.len() as u64,
            body_sha256: Hash(scribe_proof::hash::sha256(file).0),
            cluster_id: CLUSTER,
            footer: FooterState {
                start_size,
                start_root: empty_root(),
                end_size: self.size,
                end_root: empty_root(),
                last_log_id,
                membership: Bytes::new(),
                level: FormatLevel::BASE,
                archive: None,
                last_timestamp_ms: 0,
                published: (TreeSize::EMPTY, empty_root()),
            },
            sparse: SparseBuilder::new(start_size).finish().1,
        };
        let footer = sealed.encode_footer();
        sealed.file_length += footer.len() as u64;
        file.extend_from_slice(&footer);
        Arc::make_mut(&mut self.sealed).push(sealed);
        self.begin_segment();
    }

    /// The bytes before a place.
    fn bytes_before(&self, place: Place) -> Vec<u8> {
        let whole = self.files.iter().take(place.segment as usize).flatten().copied();
        let open =
            self.files.get(place.segment as usize).map(|file| &file[..place.offset as usize]);
        whole.chain(open.unwrap_or_default().iter().copied()).collect()
    }

    fn bytes(&self) -> Vec<u8> {
        self.files.concat()
    }
}

/// A node's copy of a history.
#[derive(Debug, Clone)]
struct Copy(Arc<Mutex<History>>);

impl ArchivableLog for Copy {
    fn cluster_id(&self) -> [u8; 16] {
        CLUSTER
    }

    fn sealed(&self) -> Arc<Vec<SealedSegment>> {
        Arc::clone(&self.0.lock().sealed)
    }

    fn committed(&self, segment: u32) -> Committed {
        let history = self.0.lock();
        let whole = history.sealed.len() > segment as usize;
        let length = history.files.get(segment as usize).map_or(0, |file| file.len() as u64);
        // Without a frame, nothing is committed.
        Committed { length: if length > 64 { length } else { 0 }, whole }
    }

    fn read(&self, segment: u32, offset: u64, length: u64) -> io::Result<Bytes> {
        let history = self.0.lock();
        let range = offset as usize..(offset + length) as usize;
        let bytes = history.files.get(segment as usize).and_then(|file| file.get(range));
        bytes.map(Bytes::copy_from_slice).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

/// All bytes of the archive, and the place behind them. Panics if a log cannot be so.
async fn contents(store: &Faulty) -> (Vec<u8>, Place) {
    store.faults.store(0, Ordering::Relaxed);
    let bucket = Bucket::in_store(Arc::clone(&store.inner));
    let mut cursor = Cursor::behind(None, CLUSTER);
    let mut all = Vec::new();
    for (place, _) in bucket.pieces(LOG_PREFIX).await.unwrap() {
        assert_eq!(cursor.place, place, "a piece is missing, or two overlap");
        let bytes = bucket.read(&place.name()).await.unwrap().unwrap();
        cursor.advance(&bytes, false, |_, _, _| Ok(())).unwrap();
        all.extend_from_slice(&bytes);
    }
    (all, cursor.place)
}

/// One world: nodes that take turns at leading, and a restored copy that goes on at a random moment. Returns what is
/// wrong.
async fn world(seed: u64, ignores_conditions: bool) -> Option<String> {
    let mut chance = SmallRng::seed_from_u64(seed);
    let store = Arc::new(Faulty::new(seed));
    store.ignores_conditions.store(ignores_conditions, Ordering::Relaxed);
    let bucket = Bucket::in_store(Arc::clone(&store) as Arc<dyn ObjectStore>);
    // Half of the worlds compress, each node in its own way.
    while seed % 2 == 1 && !ignores_conditions && compressed::begin(&bucket).await.is_err() {}
    let histories =
        [Copy(Arc::new(Mutex::new(History::new()))), Copy(Arc::new(Mutex::new(History::new())))];
    let restored_at = chance.random_range(0..80);
    let mut uploaders: [Option<Uploader<Copy>>; 4] = Default::default();
    let mut claims: Vec<(usize, Place)> = Vec::new();
    for round in 0..100 {
        if round == restored_at {
            let (_, end) = contents(&store).await;
            store.faults.store(15, Ordering::Relaxed);
            // What the archive holds, and no more: the frames behind it are lost.
            let wanted = histories[0].0.lock().bytes_before(end).len();
            let mut copy = History::new();
            while copy.bytes().len() < wanted {
                let mut next = copy.clone();
                next.append(1, &[copy.size.get() as u8; 40]);
                if next.bytes().len() > wanted {
                    copy.seal();
                    break;
                }
                copy = next;
            }
            *histories[1].0.lock() = copy;
        }
        let node = chance.random_range(0..4_usize);
        // Nodes 0 to 2 are the old cluster, node 3 is the restored one.
        let history = usize::from(node == 3);
        if history == 1 && round < restored_at {
            continue;
        }
        for _ in 0..chance.random_range(0..3) {
            let mut log = histories[history].0.lock();
            // The old cluster's frames are all alike, so that a restored log has the same.
            let (term, fill) = if history == 0 { (1, log.size.get() as u8) } else { (2, 0xbb) };
            log.append(term, &[fill; 40]);
        }
        if uploaders[node].is_none() || chance.random_ratio(1, 10) {
            let mut bucket = bucket.clone();
            (bucket.compress, bucket.compression.level) = (Some(node > 0), [3, -5, 3, 9][node]);
            let found = Uploader::find(histories[history].clone(), bucket).await;
            uploaders[node] = found.ok();
        }
        if let Some(uploader) = &mut uploaders[node] {
            match uploader.step(chance.random()).await {
                Err(UploadError::Local(error)) => return Some(format!("local: {error}")),
                // An operator would look. Here the node looks again later.
                Err(UploadError::Taken { .. } | UploadError::Ahead { .. }) => {
                    uploaders[node] = None
                }
                _ => claims.push((history, uploader.archived().place)),
            }
        }
    }
    let (archive, _) = contents(&store).await;
    let logs = histories.map(|history| history.0.lock().clone());
    if !logs.iter().any(|log| log.bytes().starts_with(&archive)) {
        return Some("the archive is of no single history".to_owned());
    }
    let lost = claims
        .iter()
        .find(|(history, place)| !archive.starts_with(&logs[*history].bytes_before(*place)));
    lost.map(|lost| format!("{lost:?} was called archived, and is not there"))
}

/// `SCRIBE_ARCHIVE_WORLDS` runs more.
#[tokio::test]
async fn archive_is_one_history_and_holds_what_was_called_archived() {
    let worlds = std::env::var("SCRIBE_ARCHIVE_WORLDS").ok().and_then(|text| text.parse().ok());
    let worlds = futures::stream::iter(0..worlds.unwrap_or(scaled(16, 300)));
    // A real store takes its time for each request.
    let checked = worlds.map(async |seed| (seed, world(seed, false).await)).buffer_unordered(8);
    let checked: Vec<_> = checked.collect().await;
    let wrong: Vec<_> = checked.iter().filter(|(_, wrong)| wrong.is_some()).collect();
    assert!(wrong.is_empty(), "{wrong:?}");
}

/// A log of several segments, with a piece for each frame.
async fn archived(direct: &Bucket) -> (Copy, Vec<(Place, u64)>) {
    let log = Copy(Arc::new(Mutex::new(History::new())));
    let mut uploader = Uploader::find(log.clone(), direct.clone()).await.unwrap();
    for _ in 0..40 {
        log.0.lock().append(1, &[7; 40]);
        while uploader.step(true).await.unwrap() {}
    }
    let pieces = direct.pieces(LOG_PREFIX).await.unwrap();
    (log, pieces)
}

/// A leader may stop after it has created a piece, and before it has read back the piece before.
#[tokio::test]
async fn piece_that_was_never_read_back_is_not_called_archived() {
    let bucket = Bucket::in_store(Arc::new(InMemory::new()));
    let (log, pieces) = archived(&bucket).await;
    let (place, length) = pieces[pieces.len() - 2];
    bucket.replace(&place.name(), vec![0; length as usize].into()).await.unwrap();
    let error = Uploader::find(log, bucket).await.unwrap_err();
    assert!(error.to_string().contains(&place.name()), "{error}");
}

#[tokio::test]
async fn lost_segment_is_not_taken_for_the_end() {
    for (lost, frames_behind) in (0..3).flat_map(|lost| (0..12).map(move |n| (lost, 8 * n))) {
        let bucket = Bucket::in_store(Arc::new(InMemory::new()));
        let (log, pieces) = archived(&bucket).await;
        let size = log.0.lock().size;
        for (place, _) in pieces.iter().filter(|(place, _)| place.segment == lost) {
            bucket.store.delete(&place.name().into()).await.unwrap();
        }
        (0..frames_behind).for_each(|_| log.0.lock().append(1, &[7; 40]));
        let found = Uploader::find(log, bucket).await.unwrap();
        assert_eq!(found.archived().tree_size, size, "segment {lost}, {frames_behind} behind");
    }
}

#[tokio::test]
async fn gaps_after_an_overlap_are_filled() {
    let bucket = Bucket::in_store(Arc::new(InMemory::new()));
    let (log, pieces) = archived(&bucket).await;
    let two_pieces = log.read(0, 0, pieces[2].0.offset).unwrap();
    bucket.replace(&pieces[0].0.name(), two_pieces).await.unwrap();
    let lost = pieces[20].0.name();
    bucket.store.delete(&lost.clone().into()).await.unwrap();
    Uploader::fill_gaps(log, bucket.clone(), pieces[30].0).await.unwrap();
    assert!(bucket.has(&lost).await.unwrap());
}

#[tokio::test]
async fn lost_pieces_are_created_again_without_overlap() {
    for seed in 0..scaled(10, 200) {
        let mut chance = SmallRng::seed_from_u64(seed);
        let store = Arc::new(Faulty::new(seed));
        let direct = Bucket::in_store(Arc::clone(&store.inner));
        let (log, pieces) = archived(&direct).await;
        let lost_of_ten = chance.random_range(1..10);
        for (place, _) in &pieces[..pieces.len() - 1] {
            if chance.random_ratio(lost_of_ten, 10) {
                store.inner.delete(&place.name().into()).await.unwrap();
            }
        }
        let end = Uploader::find(log.clone(), direct).await.unwrap().archived().place;
        let faulty = Bucket::in_store(Arc::clone(&store) as Arc<dyn ObjectStore>);
        while let Err(error) = Uploader::fill_gaps(log.clone(), faulty.clone(), end).await {
            assert!(matches!(error, UploadError::Bucket(_)), "seed {seed}: {error}");
        }
        assert!(contents(&store).await.0 == log.0.lock().bytes(), "seed {seed}");
    }
}

/// The library calls each answer 409 `AlreadyExists`.
#[tokio::test]
async fn checkpoint_that_the_store_refuses_is_not_taken_for_sent() {
    for seed in 0..100 {
        let store = Arc::new(Faulty::new(seed));
        let direct = Bucket::in_store(Arc::clone(&store.inner));
        let note = Bytes::from_static(b"note");
        if Bucket::in_store(store).publish(CHECKPOINT, note, PublicFile::Checkpoint).await.is_ok() {
            assert!(direct.has(CHECKPOINT).await.unwrap(), "seed {seed}");
        }
    }
}

/// The checker of the worlds would notice a store that replaces objects: the reason for [`Bucket::claim`].
#[tokio::test]
async fn store_that_ignores_conditions_mixes_histories() {
    let mut wrong = 0;
    for seed in 0..100 {
        // The checker may stop at the first piece that cannot be there.
        let checked = tokio::spawn(world(seed, true)).await;
        wrong += u32::from(!matches!(checked, Ok(None)));
        if wrong > 10 {
            break;
        }
    }
    assert!(wrong > 10, "{wrong} of 100 worlds are wrong");

    let store = Faulty::new(1);
    store.faults.store(0, Ordering::Relaxed);
    store.ignores_conditions.store(true, Ordering::Relaxed);
    let bucket = Bucket::in_store(Arc::new(store));
    let owner = super::bucket::Owner { origin: "example.com/log".to_owned(), cluster_id: CLUSTER };
    let error = bucket.claim(&owner, FormatLevel::BASE).await.unwrap_err();
    assert!(error.message.contains("If-None-Match"), "{error}");
}
