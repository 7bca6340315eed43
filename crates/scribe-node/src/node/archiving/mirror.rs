//! Keeps the public half of the archive: tiles and checkpoint as files of a static log (c2sp.org/tlog-tiles), which any web
//! server or bucket can show.
//!
//! Full tiles follow the archived entries at an even pace: a burst of them would slow down writers. Partial tiles go with
//! a checkpoint, and the checkpoint comes last. A tile has one possible content, so it is only created. What is there
//! depends on what the ledger makes public: see `scribe access public`.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use scribe_proof::SignedCheckpoint;
use scribe_proof::index::TreeSize;
use scribe_proof::tile::{Tile, TilePath};
use scribe_protocol::wire::Public;
use tokio::time::{Instant, sleep_until};

use super::Archiving;
use crate::archive::bucket::{CHECKPOINT, PublicFile};
use crate::archive::progress::Archive;
use crate::backoff::Backoff;
use crate::consensus::Leadership;
use crate::node::Published;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::world::blocking;

/// The checkpoint is replaced once in so many intervals of the archive: each one costs a few partial tiles.
const INTERVALS: u32 = 10;
/// Files created at once.
const FILES_AT_ONCE: usize = 8;
/// Longest pause between two files.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// What the public half has, as tree sizes.
#[derive(Debug, Clone, Copy)]
struct Sent {
    /// Its checkpoint.
    shown: TreeSize,
    /// All full tiles.
    tiles: TreeSize,
    /// All full entry bundles.
    bundles: TreeSize,
}

pub(crate) struct SendTiles {
    archive: Arc<Archive>,
    interval: Duration,
    /// The size of the last checkpoint that this node has sent.
    shown: TreeSize,
    sent: Option<Sent>,
    /// A checkpoint that was due before its entries were archived. A newer one might never be, while the upload lags.
    waiting: Option<Arc<Published>>,
    round_began: Instant,
    checkpoint_due: Instant,
}

impl SendTiles {
    pub(crate) fn new(archive: Arc<Archive>) -> SendTiles {
        SendTiles {
            interval: Duration::from_millis(archive.options.interval_ms),
            archive,
            shown: TreeSize::EMPTY,
            sent: None,
            waiting: None,
            round_began: Instant::now(),
            // The first checkpoint comes soon: an operator who sets up an archive wants to see it.
            checkpoint_due: Instant::now(),
        }
    }

    fn next_round(&self) -> Wake {
        Wake::when(sleep_until(self.round_began + self.interval))
    }

    async fn round(&mut self, archiving: &Archiving, published: &Arc<Published>) -> Step {
        // After a failure, the next round looks again what the archive has.
        let known = self.sent.take();
        let Some(mirror) = Mirror::of(archiving, published, self.interval).await? else {
            return Ok(self.next_round());
        };
        let mut sent = match known {
            Some(sent) => sent,
            None => mirror.find_sent().await?,
        };
        let is_due = self.round_began >= self.checkpoint_due;
        // Entries that are still on their way are no fault of the tiles. The upload reports its own faults, and its lag.
        if is_due && archiving.wait_archived(published.size).await.is_ok() {
            mirror.show(&mut sent).await?;
            self.shown = published.size;
            self.checkpoint_due = self.round_began + self.interval * INTERVALS;
        } else {
            mirror.send_full(&mut sent, published.size.min(self.archive.size())).await?;
            self.waiting = is_due.then(|| Arc::clone(published));
        }
        self.sent = Some(sent);
        Ok(self.next_round())
    }
}

impl Duty<Archiving> for SendTiles {
    const NAME: &'static str = "tiles";
    /// A round may send many requests again, so the next one seldom comes before its usual time.
    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(60), Duration::from_secs(60 * 60));

    fn first(&self, _: &Archiving) -> Wake {
        self.next_round()
    }

    async fn step(&mut self, archiving: &Archiving) -> Step {
        self.round_began = Instant::now();
        let published = self.waiting.take().or_else(|| archiving.base.publisher.newest());
        if !matches!(*archiving.base.leadership.borrow(), Leadership::Leading { .. }) {
            self.sent = None;
            *self.archive.public_problem.lock() = None;
        } else if let Some(published) = published.filter(|it| it.size > self.shown) {
            let round = self.round(archiving, &published).await;
            let round =
                round.map_err(|error| format!("cannot upload tiles or checkpoint: {error}"));
            *self.archive.public_problem.lock() = round.as_ref().err().cloned();
            return Ok(round?);
        }
        Ok(self.next_round())
    }

    fn retry(&self, _: &Archiving) -> Wake {
        self.next_round()
    }

    fn log(problem: &str) {
        tracing::error!("{problem}");
    }
}

/// One round of work on the public half.
struct Mirror<'a> {
    archiving: &'a Archiving,
    archive: &'a Archive,
    published: &'a Arc<Published>,
    /// What the ledger made public when the round began.
    public: Public,
    /// Time over which a series of files is spread.
    spread: Duration,
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

async fn public_of(archiving: &Archiving) -> Result<Public, String> {
    let rules = archiving.base.access().await.map_err(text)?;
    let hides_names = archiving
        .state
        .archive
        .as_ref()
        .is_some_and(|archive| archive.options.bucket.hides_names(archive.options.tiles));
    Ok(match if rules.requires_authentication() { rules.public() } else { Public::Names } {
        Public::Names if hides_names => Public::Proofs,
        public => public,
    })
}

impl<'a> Mirror<'a> {
    /// `None` if the ledger makes nothing public.
    async fn of(
        archiving: &'a Archiving,
        published: &'a Arc<Published>,
        spread: Duration,
    ) -> Result<Option<Self>, String> {
        let archive = archiving.state.archive.as_ref().ok_or("there is no archive")?;
        let public = public_of(archiving).await?;
        Ok((public != Public::Nothing).then_some(Self {
            archiving,
            archive,
            published,
            public,
            spread,
        }))
    }

    fn with_bundles(&self) -> bool {
        self.public == Public::Names
    }

    /// `false` for no path.
    async fn lacks(&self, path: Option<TilePath>) -> Result<bool, String> {
        let Some(path) = path else { return Ok(false) };
        Ok(!self.archive.options.bucket.has(&path.to_string()).await.map_err(text)?)
    }

    /// The size of the archive's checkpoint.
    async fn shown(&self) -> Result<TreeSize, String> {
        let note = self.archive.options.bucket.read(CHECKPOINT).await.map_err(text)?;
        let (Some(note), archiving) = (note, self.archiving.clone()) else {
            return Ok(TreeSize::EMPTY);
        };
        blocking::run(move || archiving.extends(&note)).await.map_err(text)?
    }

    /// What earlier leaders have sent. The archive's checkpoint has all its tiles. It has all its bundles if it has the
    /// last one: leaves may not have been public then.
    async fn find_sent(&self) -> Result<Sent, String> {
        let shown = self.shown().await?;
        let bundles = if self.lacks(last_bundle(shown)).await? { TreeSize::EMPTY } else { shown };
        Ok(Sent { shown, tiles: shown, bundles })
    }

    /// Creates the full tiles and bundles of the first `size` leaves, which are archived.
    async fn send_full(&self, sent: &mut Sent, size: TreeSize) -> Result<(), String> {
        if size < sent.tiles {
            return Ok(());
        }
        if self.with_bundles() && sent.bundles < sent.shown {
            // Leaves have become public. `find_sent` looks for the checkpoint's last bundle, so that one goes last.
            let mut older: Vec<_> = bundles(Tile::new_since(sent.bundles, sent.shown)).collect();
            let last = older.pop();
            self.send(older).await?;
            // Crash here: the next leader sends these bundles again.
            self.send(last.into_iter().collect()).await?;
            sent.bundles = sent.shown;
        }
        let full = |since, size| Tile::new_since(since, size).filter(Tile::is_full);
        let bundled = if self.with_bundles() { size } else { sent.bundles };
        let tiles = full(sent.tiles, size).map(TilePath::Hashes);
        self.send(tiles.chain(bundles(full(sent.bundles, bundled))).collect()).await?;
        // A store that goes back to an earlier state loses the newest tiles first.
        let earlier = full(sent.shown, sent.tiles).take_while(|tile| tile.level() == 0).last();
        if self.lacks(earlier.map(TilePath::Hashes)).await? {
            return Err("the store has lost tiles: they are sent again".to_owned());
        }
        (sent.tiles, sent.bundles) = (size, bundled);
        Ok(())
    }

    /// Creates what the checkpoint still lacks, then shows it, unless the archive shows a larger one.
    async fn show(&self, sent: &mut Sent) -> Result<(), String> {
        let size = self.published.size;
        self.archiving.wait_archived(size).await.map_err(text)?;
        let shown = self.shown().await?;
        if shown >= size {
            return Ok(());
        }
        if shown < sent.shown {
            // The store is back at an earlier state.
            *sent = self.find_sent().await?;
        }
        self.send_full(sent, size).await?;
        let partial = || Tile::new_since(shown, size).filter(|tile| !tile.is_full());
        let bundles = bundles(partial()).filter(|_| self.with_bundles());
        self.send(partial().map(TilePath::Hashes).chain(bundles).collect()).await?;
        // Sending takes a while, and a newer leader may have shown more.
        if self.shown().await? < size {
            // Crash here: tiles without a checkpoint, which the next one needs, too.
            let (bucket, note) = (&self.archive.options.bucket, self.published.note.clone());
            bucket.publish(CHECKPOINT, note.into(), PublicFile::Checkpoint).await.map_err(text)?;
        }
        sent.shown = size;
        Ok(())
    }

    async fn send(&self, paths: Vec<TilePath>) -> Result<(), String> {
        let pause = PAUSE_MAX.min(self.spread.div_f64(paths.len().max(1) as f64));
        let began = Instant::now();
        let uploads =
            stream::iter(paths.into_iter().zip(0_u32..)).map(|(path, number)| async move {
                sleep_until(began + pause * number).await;
                self.send_file(path).await
            });
        uploads.buffer_unordered(FILES_AT_ONCE).try_collect().await
    }

    async fn send_file(&self, path: TilePath) -> Result<(), String> {
        // The first round of a large ledger takes hours.
        if public_of(self.archiving).await? != self.public {
            return Err(
                "the ledger has changed what is public: the next round follows that".to_owned()
            );
        }
        let (store, size, root) =
            (self.archiving.base.store.clone(), self.published.size, self.published.root);
        let tile = blocking::io(move || store.read_tile(&path, size, &root)).await.map_err(text)?;
        let bucket = &self.archive.options.bucket;
        bucket.publish(&path.to_string(), tile.bytes, PublicFile::Tile).await.map_err(text)
    }
}

fn bundles(tiles: impl Iterator<Item = Tile>) -> impl Iterator<Item = TilePath> {
    tiles.filter(|tile| tile.level() == 0).map(TilePath::Entries)
}

fn last_bundle(size: TreeSize) -> Option<TilePath> {
    bundles(Tile::new_since(TreeSize::new(size.last_index()?.get()), size)).next()
}

impl Archiving {
    /// Makes the public half of the archive show this checkpoint now. Does nothing if it shows a larger one, or if the
    /// ledger makes nothing public.
    ///
    /// # Errors
    /// There is no archive, it does not hold the entries yet or does not answer, or it shows a checkpoint that this ledger
    /// does not extend.
    pub async fn mirror(&self, published: &Arc<Published>) -> Result<(), String> {
        match Mirror::of(self, published, Duration::ZERO).await? {
            Some(mirror) => mirror.show(&mut mirror.find_sent().await?).await,
            None => Ok(()),
        }
    }

    /// The size of a checkpoint that the archive shows, if this ledger extends it.
    fn extends(&self, note: &[u8]) -> Result<TreeSize, String> {
        let note = std::str::from_utf8(note).map_err(text)?;
        let signed = SignedCheckpoint::parse(note).map_err(text)?;
        let shown = signed.checkpoint();
        match self.base.root_at(shown.size) {
            Ok(root) if root != shown.root => Err(format!(
                "its checkpoint has root hash {} at tree size {}, this ledger has {root}: keep both as evidence",
                shown.root, shown.size
            )),
            // A newer leader showed more, and this node has not applied it yet.
            _ => Ok(shown.size),
        }
    }
}
