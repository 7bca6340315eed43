//! Keeps the archive: the leader appends to it, followers ask the leader how far it is.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message as _;
use scribe_proof::index::TreeSize;
use tokio::time::Instant;

use super::Archiving;
use super::reach::StoreProbes;
use crate::archive::bucket::{Bucket, Owner};
use crate::archive::cursor::Place;
use crate::archive::progress::Archive;
use crate::archive::settings::Settings;
use crate::archive::upload::{UploadError, Uploader};
use crate::backoff::Backoff;
use crate::cluster::messages::{ArchiveMessage, kind, parts};
use crate::cluster::peer::{Lane, Wait};
use crate::consensus::{ConsensusNode, Leadership, NodeId};
use crate::ledger::level::FormatLevel;
use crate::limits;
use crate::node::archiving::{evicted_to, table};
use crate::node::base::duty::{Duty, Step, Wake};
use crate::node::base::tasks::resume_panic;
use crate::store::Store;
use crate::store::view::types::Applied;

/// Pause after a first failure.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// Longest pause after a failure.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How often the leader looks whether a piece is full or has waited long enough.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Clients that wait get one piece in this time, because each costs money. They can save up for so many.
const HURRY_INTERVAL: Duration = Duration::from_secs(1);
const HURRY_BURST: u32 = 60;
/// How often a node notes its tree size, for the age of the entries that wait.
const NOTE_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a gap could not be filled. Each attempt lists the whole archive. After a failed read of the own log, the
/// pauses begin shorter: a repair or another leader may soon end that failure.
const GAP_PAUSE: Duration = Duration::from_secs(10 * 60);
/// How often the leader lists the whole archive, also after a failed upload. It calls new entries archived until it notices a
/// lost object, although a restore ends there.
const LIST_INTERVAL: Duration = Duration::from_secs(60 * 60);
/// With a short archive interval, the leader lists the newest segments sooner: once in this many intervals.
const INTERVALS_PER_LIST: u32 = 360;
/// How long a new ledger may take to record its archive.
const RECORD_WAIT: Duration = Duration::from_secs(3);
/// How often a follower asks the leader.
const ASK_INTERVAL: Duration = Duration::from_secs(5);
/// How often each node checks that it could write to the archive. So a failover is not what finds out.
const CLAIM_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// Notes since when entries wait for the archive. That must show also while a request of [`Upload`] hangs.
pub(crate) struct NoteWaits(pub(crate) Arc<Archive>);

impl Duty<Archiving> for NoteWaits {
    const NAME: &'static str = "archive lag";

    async fn step(&mut self, archiving: &Archiving) -> Step {
        self.0.note_applied(archiving.base.applied_size(), Instant::now());
        Ok(Wake::after(NOTE_INTERVAL))
    }
}

/// Failures in a row to read from the log what the archive needs next. Members repair only sealed segments.
#[derive(Debug, Default)]
pub(super) struct Unreadable {
    failures: u32,
    /// The archive's size then. The fault is over when any leader has archived more.
    archived: TreeSize,
}

impl Unreadable {
    fn failures_at(&self, archived: TreeSize) -> u32 {
        if archived == self.archived { self.failures } else { 0 }
    }
}

impl Archiving {
    pub(crate) fn failures_to_upload(&self) -> u32 {
        let unreadable = self.state.unreadable.lock();
        self.archived_size().map_or(0, |archived| unreadable.failures_at(archived))
    }
}

/// Acts on a failed read of the log, for a new piece or for a gap. This node fetches the evicted segments that the store
/// has lost. Any other cause is a fault of its own disk, for which a leader steps down. Returns whether it is such a fault.
async fn note_unreadable(archive: &Archive, store: &Store, unreadable: &Mutex<Unreadable>) -> bool {
    find_lacking(archive, store).await;
    if !archive.lacking.lock().is_empty() {
        return false;
    }
    let (mut unreadable, archived) = (unreadable.lock(), archive.size());
    *unreadable = Unreadable { failures: unreadable.failures_at(archived) + 1, archived };
    true
}

pub(crate) struct Upload {
    archive: Arc<Archive>,
    owner: Owner,
    /// This node's role in the last step.
    before: Option<Leadership>,
    /// [`Archiving::damage_reports`] at the last look.
    damage_reports: usize,
}

impl Upload {
    pub(crate) fn new(archive: Arc<Archive>, owner: Owner) -> Upload {
        Upload { archive, owner, before: None, damage_reports: 0 }
    }
}

impl Duty<Archiving> for Upload {
    const NAME: &'static str = "archive";
    const BACKOFF: Backoff = Backoff::new(FIRST_PAUSE, PAUSE_MAX);

    async fn step(&mut self, archiving: &Archiving) -> Step {
        let Upload { archive, owner, before, damage_reports } = self;
        let (store, consensus) = (&archiving.base.store, &archiving.base.consensus);
        let unreadable = &archiving.state.unreadable;
        let mut leadership = consensus.leadership();
        let now = *leadership.borrow_and_update();
        if before.replace(now) != Some(now) {
            // A known gap stays until the next leader has looked.
            *archive.list_problem.lock() = None;
            *archive.listed.lock() = None;
            // A step that succeeds ends the backoff of the former role.
            return Ok(Wake::now());
        }
        let work = async {
            if let Leadership::Leading { .. } = now {
                // Entries in another place than the recorded one would not be archived. The store keeps the sender.
                let url = archive.options.bucket.url();
                let is_recorded = |applied: &Applied| {
                    applied.archive.as_ref().is_none_or(|record| record.url == url)
                };
                let _ = store.watch_applied().wait_for(is_recorded).await;
            }
            if archiving.state.began_ledger {
                // A new archive names the level, which precedes the first entry. Its place is recorded, unless the settings differ.
                let mut applied = store.watch_applied();
                let _ = applied.wait_for(|applied| applied.tree_size > TreeSize::EMPTY).await;
                let recorded = applied.wait_for(|applied| applied.archive.is_some());
                let _ = tokio::time::timeout(RECORD_WAIT, recorded).await;
            }
            archive.options.bucket.claim(owner, store.applied().level).await?;
            match now {
                Leadership::Leading { .. } => {
                    if let Some(keys) = archive.options.bucket.keys() {
                        // The duty `ChooseKey` picks a key that every member has.
                        keys.wait_for_choice().await;
                    }
                    let lead = lead(Arc::clone(archive), store.clone(), Arc::clone(unreadable));
                    let led = archive.background.run(lead).await.map_err(resume_panic);
                    led.map_err(std::io::Error::other)?
                }
                Leadership::Waiting { leader: Some(leader) } => {
                    follow(archive, store, consensus, &archiving.state.probes, leader).await
                }
                Leadership::Waiting { leader: None } | Leadership::Stopped => {
                    std::future::pending().await
                }
            }
        };
        let error = tokio::select! {
            // The timeout ends a quiet day's work, which then begins anew with the claim.
            done = tokio::time::timeout(CLAIM_INTERVAL, work) => match done {
                Ok(Err(error)) => error,
                _ => return Ok(Wake::now()),
            },
            () = more_damage(archiving, damage_reports), if matches!(now, Leadership::Leading { .. }) => {
                // The damage may be a lost object, after which no entry counts as archived. Only a list shows that.
                *archive.listed.lock() = None;
                return Ok(Wake::now());
            }
            changed = leadership.changed() => return Ok(changed.map_or(Wake::never(), |()| Wake::now())),
        };
        if matches!(error, UploadError::Taken { .. } | UploadError::Ahead { .. }) {
            // A leader that is cut off or was paused finds its successor's objects. Those are not another ledger's.
            let is_confirmed = archiving.base.barrier.wait().await.is_ok();
            if !is_confirmed || *leadership.borrow() != now {
                return Ok(archiving.base.new_leadership().or(Wake::after(FIRST_PAUSE)));
            }
        }
        archive.fails(&error);
        if !matches!(error, UploadError::Bucket(_)) {
            // The store may have lost more, so the next attempt lists it at once.
            *archive.listed.lock() = None;
        }
        if let UploadError::Local(_) = error {
            note_unreadable(archive, store, unreadable).await;
        }
        Err(error.into())
    }

    fn retry(&self, archiving: &Archiving) -> Wake {
        archiving.base.new_leadership()
    }

    /// [`Archive::fails`] has logged it, with its hint.
    fn log(_: &str) {}
}

/// Resolves when this node has found more damage in the archive than `known`, which follows the count.
async fn more_damage(archiving: &Archiving, known: &mut usize) {
    loop {
        tokio::time::sleep(NOTE_INTERVAL).await;
        let found = archiving.damage_reports();
        if std::mem::replace(known, found) < found {
            return;
        }
    }
}

/// Finds where the archive goes on with this log.
pub(in crate::node) async fn find_end(
    store: &Store,
    bucket: Bucket,
) -> Result<Uploader<Store>, UploadError> {
    // The former leader may have archived the footer of a segment that is not sealed here yet.
    store.all_sealed().await;
    Uploader::find(store.clone(), bucket).await
}

/// Appends to the archive, and creates again what the store has lost. Returns only errors.
async fn lead(
    archive: Arc<Archive>,
    store: Store,
    unreadable: Arc<Mutex<Unreadable>>,
) -> Result<(), UploadError> {
    let bucket = &archive.options.bucket;
    let uploader = find_end(&store, bucket.clone()).await?;
    let end = Mutex::new(uploader.archived().place);
    let keep_whole = async {
        let listed = *archive.listed.lock();
        if let Some(listed) = listed {
            tokio::time::sleep_until(listed + LIST_INTERVAL).await;
        } else {
            table::load(&store, bucket).await;
        }
        loop {
            let began = Instant::now();
            fill_gaps(&archive, &store, &unreadable, &end).await;
            *archive.listed.lock() = Some(began);
            let _ =
                tokio::time::timeout_at(began + LIST_INTERVAL, table::keep(&store, bucket)).await;
        }
    };
    tokio::select! {
        biased;
        appended = append(&archive, &store, uploader, &end) => appended,
        never = keep_whole => never,
    }
}

/// Lists the archive up to `end`, until it has no gap.
async fn fill_gaps(
    archive: &Archive,
    store: &Store,
    unreadable: &Mutex<Unreadable>,
    end: &Mutex<Place>,
) {
    let bucket = &archive.options.bucket;
    let (mut backoff, mut was_unreadable) = (Backoff::new(FIRST_PAUSE, GAP_PAUSE), false);
    let fill = || Uploader::fill_gaps(store.clone(), bucket.clone(), *end.lock());
    while let Err(error) = fill().await {
        let problem = format!("older objects cannot be listed or created again: {error}");
        tracing::error!(hint = "`scribe archive check` names a missing object", "{problem}");
        let mut pause = GAP_PAUSE;
        if matches!(&error, UploadError::Bucket(error) if !error.is_damage()) {
            *archive.list_problem.lock() = Some(problem);
            // The outage may be short, and an erasure may wait for a lost object.
            pause = backoff.next_pause();
        } else {
            archive.set_gap(Some(problem));
            if !matches!(error, UploadError::Local(_)) {
                find_lacking(archive, store).await;
            } else if note_unreadable(archive, store, unreadable).await {
                (pause, was_unreadable) = (backoff.next_pause(), true);
            }
        }
        let _ = tokio::time::timeout(pause, archive.fetched.notified()).await;
    }
    if was_unreadable {
        *unreadable.lock() = Unreadable::default();
    }
    archive.set_gap(None);
    let lacking = lacking_key(bucket).await;
    *archive.list_problem.lock() = lacking;
}

/// Says so if the key file has lost the key of the oldest object. No upload needs that key, and each restore does.
async fn lacking_key(bucket: &Bucket) -> Option<String> {
    bucket.keys()?;
    let error = bucket.read_range(&Place { segment: 0, offset: 0 }.name(), 0..1).await.err()?;
    error.lacks_key().then_some(error.message)
}

/// Notes the evicted segments that the store has lost, so that [`super::evict`] fetches them from other members.
async fn find_lacking(archive: &Archive, store: &Store) {
    // The next attempt reports a store that does not answer.
    let lacking = evicted_to::lacking(store, &archive.options.bucket).await.unwrap_or_default();
    if let Some(first) = lacking.first() {
        let count = lacking.len();
        archive.set_gap(Some(format!(
            "the store has lost objects of {count} evicted segments, first of segment {first}"
        )));
    }
    *archive.lacking.lock() = lacking;
}

/// Fails unless the store lists every byte from the start of segment `first` up to `end`.
async fn expect_listed(
    archive: &Archive,
    store: &Store,
    first: u32,
    end: Place,
) -> Result<(), UploadError> {
    for segment in first..=end.segment {
        let length = store.log().sealed_records().get(segment as usize).map(|it| it.file_length);
        let offset = archive.options.bucket.listed_length(segment).await?;
        if offset < length.filter(|_| segment < end.segment).unwrap_or(end.offset) {
            let error = UploadError::Lost { name: Place { segment, offset }.name() };
            archive.set_gap(Some(error.to_string()));
            return Err(error);
        }
    }
    Ok(())
}

async fn append(
    archive: &Archive,
    store: &Store,
    mut uploader: Uploader<Store>,
    archived_end: &Mutex<Place>,
) -> Result<(), UploadError> {
    // After a failure, entries do not wait a whole interval again.
    let mut since = archive.waits_since();
    let interval = Duration::from_millis(archive.options.interval_ms);
    let mut applied = store.watch_applied();
    // When the budget for pieces that clients wait for is whole again.
    let mut refilled_at = Instant::now();
    let (mut marked, mut mark_from) = (FormatLevel::BASE, Instant::now());
    let list_interval =
        interval.max(HURRY_INTERVAL).saturating_mul(INTERVALS_PER_LIST).min(LIST_INTERVAL);
    let mut listed_at = Instant::now();
    let mut listed_segment = uploader.archived().place.segment;
    loop {
        if listed_at.elapsed() >= list_interval {
            // Otherwise `fill_gaps` is still at work, and lists these segments itself.
            if archive.listed.lock().is_some() && !archive.has_gap() {
                let end = uploader.archived().place;
                expect_listed(archive, store, listed_segment, end).await?;
                listed_segment = end.segment;
            }
            listed_at = Instant::now();
        }
        let level = applied.borrow().level;
        // The pieces matter more than the mark: an older program also stops at the frame that raises the level.
        // Without the mark, the bucket compresses no piece.
        if marked < level && Instant::now() >= mark_from {
            match archive.options.bucket.raise(level).await {
                Ok(()) => marked = level,
                Err(error) => {
                    tracing::warn!(%error, "cannot write the format level into the archive");
                    mark_from = Instant::now() + PAUSE_MAX;
                }
            }
        }
        // A restore ends at a gap, so the pieces after it do not count.
        if !archive.has_gap() {
            archive.reached(uploader.archived().tree_size);
        }
        *archived_end.lock() = uploader.archived().place;
        archive.whole_segments.store(uploader.archived().place.segment, Ordering::Release);
        let taken = *uploader.taken();
        // An erasure waits for the footer of its segment, and a read replica for the roll after it.
        let is_erasing = store.with_erasures(|all| all.oldest_pending().is_some()).unwrap_or(false);
        let is_roll_next = is_erasing && taken.place.offset == 0;
        // Frames without leaves wait for the next entry: an idle ledger uploads nothing.
        let waits = applied.borrow_and_update().tree_size > taken.tree_size;
        since = waits.then(|| since.unwrap_or_else(Instant::now));
        let hurry = archive.wanted() > taken.tree_size
            && refilled_at <= Instant::now() + HURRY_INTERVAL * (HURRY_BURST - 1);
        let due = since.is_some_and(|since| hurry || since.elapsed() >= interval) || is_roll_next;
        if uploader.step(due).await? {
            archive.works();
            if uploader.taken().place != taken.place {
                since = None;
                refilled_at = refilled_at.max(Instant::now()) + HURRY_INTERVAL * u32::from(hurry);
            }
            continue;
        }
        if !waits {
            archive.works();
        }
        tokio::select! {
            () = tokio::time::sleep(POLL_INTERVAL), if waits || is_erasing => {}
            () = tokio::time::sleep(list_interval.saturating_sub(listed_at.elapsed())) => {}
            // The store keeps the sender.
            _ = applied.changed(), if !waits => {}
            () = archive.asked.notified() => {}
        }
    }
}

/// With an archive record, only the place counts: a member may be stricter, or lag behind the record.
fn differs(theirs: Settings, own: Settings, is_recorded: bool) -> bool {
    theirs.place != own.place || (!is_recorded && theirs.first != own.first)
}

/// Asks the leader how far the archive is, and passes on what clients of this node wait for. Never returns.
async fn follow(
    archive: &Archive,
    store: &Store,
    consensus: &ConsensusNode,
    probes: &StoreProbes,
    leader: NodeId,
) -> Result<(), UploadError> {
    loop {
        let record = store.applied().archive;
        let own = Settings::of(&archive.options).in_force(record.as_deref());
        let wanted = archive.wanted();
        let unmet = wanted > archive.size();
        let request = ArchiveMessage {
            size: if unmet { wanted.get() } else { 0 },
            place: Some(own.place),
            first: own.first,
            ..ArchiveMessage::default()
        };
        let wait = Wait::Deadline(Duration::from_millis(limits::ARCHIVE_WAIT_MS));
        let answer = consensus.call(leader, Lane::Control, kind::ARCHIVE, parts(&request), wait);
        match answer.await.map(ArchiveMessage::decode) {
            Ok(Ok(answer)) => {
                probes.is_asked.store(answer.unreached, Ordering::Relaxed);
                if answer.place() == own.place {
                    archive.reached(TreeSize::new(answer.size));
                }
                // A leader that says 0 has just started, and has not listed the archive yet.
                if answer.gap || answer.size > 0 {
                    let gap = "the leader has found that objects are lost: its log names them";
                    archive.set_gap(answer.gap.then(|| gap.to_owned()));
                }
                let theirs = Settings { place: answer.place(), first: answer.first };
                if answer.taken {
                    archive.taken_from_leader();
                } else if differs(theirs, own, record.is_some()) {
                    archive.differs_from_leader(format!(
                        "node {leader} leads, and has other archive settings than this node"
                    ));
                } else if answer.size > 0 || !archive.is_taken() {
                    // A leader that says 0 has just started, and has not compared the archive yet.
                    archive.works();
                }
            }
            Ok(Err(error)) => tracing::debug!(%error, "the leader's answer cannot be read"),
            Err(error) => tracing::debug!(%error, "the leader does not say how far the archive is"),
        }
        let again = if archive.wanted() > archive.size() { HURRY_INTERVAL } else { ASK_INTERVAL };
        tokio::select! {
            () = tokio::time::sleep(again) => {}
            () = archive.asked.notified() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::progress::ArchiveOptions;
    use crate::node::{Node, NodeOptions};
    use crate::world::World;
    use crate::world::background::Background;

    /// The node has its own runtime, so that only the uploader sees the hours pass.
    #[test]
    fn lost_object_is_noticed_within_an_hour_at_any_interval() {
        let (home, runtime) =
            (tempfile::tempdir().unwrap(), tokio::runtime::Runtime::new().unwrap());
        let options = NodeOptions {
            disk_reserve_bytes: 0,
            segment_leaves_max: 16,
            ..NodeOptions::in_directory(&home)
        };
        let node = runtime.block_on(Node::start(options)).unwrap();
        for number in 0..40 {
            runtime.block_on(node.put(format!("key/{number}"), "value")).unwrap();
        }
        runtime.block_on(node.base().store.all_sealed());
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let paused = builder.enable_time().start_paused(true).build().unwrap();
        for (interval_ms, segment) in [(60_000, 2), (86_400_000, 2), (10_000, 0)] {
            let noticed =
                paused.block_on(time_to_notice_a_loss(&node.base().store, interval_ms, segment));
            assert!(
                noticed <= Duration::from_secs(60 * 60),
                "segment {segment}, {interval_ms} ms: {noticed:?}"
            );
        }
        runtime.block_on(node.shutdown());
    }

    async fn time_to_notice_a_loss(store: &Store, interval_ms: u64, segment: u32) -> Duration {
        let directory = tempfile::tempdir().unwrap();
        let url = format!("file://{}", directory.path().display());
        let bucket = Bucket::open(&url, None, &World::real()).unwrap();
        let options =
            ArchiveOptions { bucket, interval_ms, keep_bytes: None, tiles: None, first: false };
        let archive = Arc::new(Archive::new(options, Arc::new(Background::start().unwrap())));
        let lose = async {
            archive.wait(store.applied_size(), Duration::from_secs(60)).await.unwrap();
            // By now, the leader has seen the sealed segments whole.
            tokio::time::sleep(Duration::from_secs(150 * 60)).await;
            let object = directory.path().join(Place { segment, offset: 0 }.name());
            std::fs::remove_file(&object).unwrap();
            let lost_at = Instant::now();
            while !object.exists() && !archive.has_gap() && lost_at.elapsed() < CLAIM_INTERVAL {
                tokio::time::sleep(Duration::from_secs(60)).await;
            }
            lost_at.elapsed()
        };
        let lead = async {
            let led = lead(Arc::clone(&archive), store.clone(), Arc::default()).await;
            assert!(matches!(led, Err(UploadError::Lost { .. })), "{led:?}");
            std::future::pending().await
        };
        tokio::select! {
            noticed = lose => noticed,
            never = lead => never,
        }
    }
}
