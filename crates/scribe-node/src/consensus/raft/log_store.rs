//! openraft's log on top of the ledger's [`Log`].
//!
//! Entries become frames and back. The writer thread of the [`Log`] makes appends, cuts and votes durable, in the
//! order of the calls here.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds, RangeInclusive};
use std::sync::Arc;

use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::alias::{LogIdOf, VoteOf};
use openraft::{EntryPayload, LogId, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use scribe_proof::hash::Hash;
use scribe_proof::index::{LeafIndex, TreeSize};
use tokio::sync::oneshot;

use super::membership;
use super::type_config::{Proposal, TypeConfig, leader_of};
use crate::ledger::EntriesFrame;
use crate::ledger::archive::ArchiveRecord;
use crate::limits;
use crate::store::damage::corrupt;
use crate::store::log::{Flushed, Log};
use crate::store::segment::format::SealedSegment;
use crate::store::segment::frame::{self, Frame, FrameKind, LogIndex};
use crate::world::blocking;

type RaftEntryOf = openraft::type_config::alias::EntryOf<TypeConfig>;

/// openraft's log store and log reader. Cheap to clone.
#[derive(Debug, Clone)]
pub struct LogStore {
    log: Log,
    /// The last entry that openraft purged. The log keeps its bytes.
    purged: Arc<Mutex<Option<LogIdOf<TypeConfig>>>>,
    /// The last vote that openraft saved. Its mark "committed" may not be on disk yet.
    vote: Arc<Mutex<Option<frame::Vote>>>,
    /// The last log id of each term in the readable sealed segments, which openraft asks for at start.
    sealed_terms: Arc<[frame::LogId]>,
}

impl LogStore {
    /// Over an open log.
    pub fn new(log: Log) -> Self {
        let sealed = log.sealed_records().last().map(|segment| segment.last_log_id);
        // Sealed entries are applied, so a start need not read them, and damage there must not stop it. But the
        // newest sealed segments stay readable as entries, for followers a little behind, and openraft asks where
        // their terms change. If they cannot be read, everything sealed counts as purged and is sent as files.
        let kept = log.purge_due().max(log.purged());
        // openraft never purges this part again, but eviction waits for the log's own watermark. A log that refuses it
        // is poisoned, and openraft hears that at its first append.
        if let Some(kept) = kept {
            let _ = log.purge(kept);
        }
        let from = kept.map_or_else(|| log.first(), |kept| Some(kept.index.next()));
        let readable = match (from, sealed) {
            (Some(from), Some(sealed)) if from <= sealed.index => {
                last_ids_of_terms(&log, from, sealed)
            }
            _ => Ok(Vec::new()),
        };
        let (purged, sealed_terms) = match readable {
            Ok(terms) => (kept, terms),
            Err(error) => {
                tracing::error!(%error, "cannot read sealed log entries; followers get them as files");
                let unpurged = |segment: &&SealedSegment| kept < Some(segment.last_log_id);
                for segment in log.sealed_records().iter().filter(unpurged) {
                    log.suspect_at(segment.first_log_index);
                }
                (kept.max(sealed), Vec::new())
            }
        };
        Self {
            vote: Arc::new(Mutex::new(log.vote())),
            log,
            purged: Arc::new(Mutex::new(purged.map(to_raft_id))),
            sealed_terms: sealed_terms.into(),
        }
    }

    /// Reads frames from the start of a range, at most 4 MiB. If some are in memory, returns only those, at once.
    async fn read(&self, range: Range<u64>) -> io::Result<Vec<Frame>> {
        let cached = self.log.read_cached(range.clone(), limits::REPLICATION_BYTES_MAX);
        if !cached.is_empty() {
            return Ok(cached);
        }
        let log = self.log.clone();
        blocking::io(move || log.read(range, limits::REPLICATION_BYTES_MAX)).await
    }

    /// The frames up to the first one that an erasure has changed: the follower gets that segment as a file.
    fn for_follower(&self, frames: &[Frame]) -> io::Result<Vec<RaftEntryOf>> {
        frames.iter().take_while(|frame| !self.log.travels_as_file(frame)).map(entry_of).collect()
    }

    /// Handles a range with damaged entries: returns those before the first damaged one. If that is the first and is
    /// sealed, returns none and marks its segment, which followers then get as a file ([`Log::purge_due`]).
    fn unreadable(&self, start: u64, error: io::Error) -> io::Result<Vec<RaftEntryOf>> {
        if let Ok(frames) = self.log.read(start..start + 1, 1) {
            return self.for_follower(&frames);
        }
        if self.log.poisoned().is_none() && self.log.mark_unreadable(LogIndex(start)) {
            tracing::error!(index = start, %error, "cannot read a sealed log entry for a follower");
            return Ok(Vec::new());
        }
        Err(error)
    }

    /// The first log index that openraft may read at or after `start`.
    fn readable_from(&self, start: u64) -> u64 {
        let first = self.log.first().map_or(0, |index| index.0);
        let unpurged = self.purged.lock().map_or(0, |id| id.index + 1);
        start.max(first).max(unpurged)
    }
}

/// The last log id of each term from `first` to `last`. Reads frames by bisection.
fn last_ids_of_terms(
    log: &Log,
    first: LogIndex,
    last: frame::LogId,
) -> io::Result<Vec<frame::LogId>> {
    let id_at = |index: u64| -> io::Result<frame::LogId> {
        let frames = log.read(index..index + 1, 1)?;
        let id = frames.first().map(|frame| frame.log_id);
        id.filter(|id| id.index.0 == index).ok_or_else(|| {
            io::Error::new(io::ErrorKind::NotFound, format!("log index {index} is not in the log"))
        })
    };
    let mut found: Vec<frame::LogId> = Vec::new();
    // Terms never fall along a log, so entries between two of the same term have this term, too.
    let mut stretches = vec![(id_at(first.0)?, last)];
    while let Some((low, high)) = stretches.pop() {
        if low.term != high.term && high.index.0 - low.index.0 > 1 {
            let middle = id_at(low.index.0 + (high.index.0 - low.index.0) / 2)?;
            stretches.push((middle, high));
            stretches.push((low, middle));
            continue;
        }
        for id in [low, high] {
            match found.last_mut() {
                Some(newest) if newest.term == id.term => *newest = id,
                _ => found.push(id),
            }
        }
    }
    Ok(found)
}

pub(crate) fn frame_of(entry: &RaftEntryOf) -> Frame {
    let log_id = to_store_id(&entry.log_id);
    let empty = Frame {
        log_id,
        kind: FrameKind::Blank,
        sequencing_term: 0,
        first_leaf: LeafIndex::new(0),
        count: 0,
        public: bytes::Bytes::new(),
        private: bytes::Bytes::new(),
    };
    match &entry.payload {
        EntryPayload::Blank => empty,
        EntryPayload::Normal(Proposal::Roll) => Frame { kind: FrameKind::Roll, ..empty },
        EntryPayload::Membership(members) => {
            Frame { kind: FrameKind::Membership, public: membership::encode(members), ..empty }
        }
        EntryPayload::Normal(Proposal::Entries(entries)) => Frame {
            kind: FrameKind::Entries,
            sequencing_term: entries.sequencing_term,
            first_leaf: entries.first_leaf,
            count: entries.count,
            public: entries.public.clone(),
            private: entries.private.clone(),
            ..empty
        },
        EntryPayload::Normal(Proposal::Publish { size, root }) => {
            let mut public = bytes::BytesMut::with_capacity(40);
            public.extend_from_slice(&size.get().to_be_bytes());
            public.extend_from_slice(root.as_bytes());
            Frame { kind: FrameKind::Publish, public: public.freeze(), ..empty }
        }
        EntryPayload::Normal(Proposal::Level(level)) => {
            let public = bytes::Bytes::copy_from_slice(&level.get().to_be_bytes());
            Frame { kind: FrameKind::Level, public, ..empty }
        }
        EntryPayload::Normal(Proposal::Archive(record)) => Frame {
            kind: FrameKind::Archive,
            public: ArchiveRecord::encode(record.as_ref()),
            ..empty
        },
    }
}

/// The log entry of a frame. Fails if the frame's checksum is right but no version of this program wrote its content.
pub(crate) fn entry_of(frame: &Frame) -> io::Result<RaftEntryOf> {
    let payload = match frame.kind {
        FrameKind::Blank => EntryPayload::Blank,
        FrameKind::Roll => EntryPayload::Normal(Proposal::Roll),
        FrameKind::Membership => EntryPayload::Membership(
            membership::decode(&frame.public)
                .map_err(|error| invalid(frame, &error.to_string()))?,
        ),
        FrameKind::Entries => EntryPayload::Normal(Proposal::Entries(EntriesFrame {
            sequencing_term: frame.sequencing_term,
            first_leaf: frame.first_leaf,
            count: frame.count,
            public: frame.public.clone(),
            private: frame.private.clone(),
        })),
        FrameKind::Publish => {
            let (size, root) = parse_publish(frame)?;
            EntryPayload::Normal(Proposal::Publish { size, root })
        }
        FrameKind::Level => {
            let level = frame.level().ok_or_else(|| invalid(frame, "no format level"))?;
            EntryPayload::Normal(Proposal::Level(level))
        }
        FrameKind::Archive => {
            let record =
                ArchiveRecord::parse(&frame.public).map_err(|rule| invalid(frame, &rule))?;
            EntryPayload::Normal(Proposal::Archive(record))
        }
    };
    let entry = RaftEntryOf::new(to_raft_id(frame.log_id), payload);
    // openraft's entry would drop other fields, and the frame would break the checksum chain when written again.
    if frame.kind != FrameKind::Entries && frame_of(&entry) != *frame {
        return Err(invalid(frame, "a frame without entries must have no other fields"));
    }
    Ok(entry)
}

pub(crate) fn parse_publish(frame: &Frame) -> io::Result<(TreeSize, Hash)> {
    if frame.public.len() != 40 {
        return Err(invalid(
            frame,
            &format!("a publish frame has {} bytes, allowed 40", frame.public.len()),
        ));
    }
    let (size, root) = frame.public.split_at(8);
    let size = size.try_into().map_err(|_| invalid(frame, "no tree size"))?;
    let root: [u8; 32] = root.try_into().map_err(|_| invalid(frame, "no root hash"))?;
    Ok((TreeSize::new(u64::from_be_bytes(size)), Hash(root)))
}

fn invalid(frame: &Frame, what: &str) -> io::Error {
    corrupt(format!("frame at log index {}: {what}", frame.log_id.index))
}

pub(crate) fn to_store_id(id: &LogIdOf<TypeConfig>) -> frame::LogId {
    frame::LogId { term: id.leader_id.term, index: LogIndex(id.index) }
}

pub(crate) fn to_raft_id(id: frame::LogId) -> LogIdOf<TypeConfig> {
    LogId::new(leader_of(id.term), id.index.0)
}

fn half_open(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<RaftEntryOf>, io::Error> {
        let (start, end) = half_open(&range);
        let mut start = self.readable_from(start);
        let mut entries = Vec::new();
        while start < end {
            let frames = self.read(start..end).await?;
            let Some(last) = frames.last() else { break };
            start = last.log_id.index.0 + 1;
            for frame in &frames {
                entries.push(entry_of(frame)?);
            }
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<TypeConfig>>, io::Error> {
        Ok(self.vote.lock().map(|vote| {
            if vote.committed {
                VoteOf::<TypeConfig>::new_committed(vote.term, vote.node_id)
            } else {
                VoteOf::<TypeConfig>::new(vote.term, vote.node_id)
            }
        }))
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<RaftEntryOf>, io::Error> {
        // openraft would take the first returned entry for the one at `start`.
        if start >= end || self.readable_from(start) != start {
            return Ok(Vec::new());
        }
        match self.read(start..end).await {
            Ok(frames) => self.for_follower(&frames),
            Err(error) => {
                let this = self.clone();
                blocking::io(move || this.unreadable(start, error)).await
            }
        }
    }

    async fn get_key_log_ids(
        &mut self,
        range: RangeInclusive<LogIdOf<TypeConfig>>,
    ) -> Result<Vec<LogIdOf<TypeConfig>>, io::Error> {
        let (first, last) = (to_store_id(range.start()), to_store_id(range.end()));
        let log = self.log.clone();
        let Some(sealed) = self.sealed_terms.last().copied() else {
            let found = blocking::io(move || last_ids_of_terms(&log, first.index, last)).await?;
            return Ok(found.into_iter().map(to_raft_id).collect());
        };
        // The terms of the sealed part are known; only the rest is read.
        let mut found: Vec<_> = self.sealed_terms.to_vec();
        if last.index > sealed.index {
            let from = sealed.index.next();
            for id in blocking::io(move || last_ids_of_terms(&log, from, last)).await? {
                if found.last().is_some_and(|newest| newest.term == id.term) {
                    found.pop();
                }
                found.push(id);
            }
        }
        found.retain(|id| first.index <= id.index);
        Ok(found.into_iter().map(to_raft_id).collect())
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let last_purged_log_id = *self.purged.lock();
        let last_log_id = self.log.last().map(to_raft_id).max(last_purged_log_id);
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<TypeConfig>) -> Result<(), io::Error> {
        let vote = frame::Vote {
            term: vote.leader_id.term,
            node_id: vote.leader_id.voted_for,
            committed: vote.committed,
        };
        // Learning that its candidate has won adds no promise to a vote that is on disk, and the writer still saves the mark
        // before any entry of that leader. To wait would delay the first heartbeat by two syncs on each side. On slow disks,
        // the new leader's lease would then end before it had begun.
        if vote.committed && self.log.vote() == Some(frame::Vote { committed: false, ..vote }) {
            // Crash here: this node has only voted for that leader, which is how a restarted leader treats its own vote.
            self.log.save_vote(vote, Flushed::ignore())?;
        } else {
            // Crash here: the old vote is on disk. No other node has been answered.
            let (done, synced) = oneshot::channel();
            self.log.save_vote(vote, Flushed::new(move |result| drop(done.send(result))))?;
            synced.await.unwrap_or_else(|_| {
                Err(io::Error::other("the writer stopped before the vote was synced"))
            })?;
        }
        *self.vote.lock() = Some(vote);
        Ok(())
    }

    async fn save_committed(
        &mut self,
        committed: Option<LogIdOf<TypeConfig>>,
    ) -> Result<(), io::Error> {
        // A hint: without it, the next start applies later.
        self.log.save_committed(committed.as_ref().map(to_store_id));
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogIdOf<TypeConfig>>, io::Error> {
        Ok(self.log.committed().map(to_raft_id))
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = RaftEntryOf> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let frames = entries.into_iter().map(|entry| frame_of(&entry)).collect();
        // Crash here: a torn end of the log at most. This node acknowledges the frames only after the sync.
        self.log.append(frames, Flushed::new(move |result| callback.io_completed(result)))
    }

    async fn truncate_after(&mut self, keep: Option<LogIdOf<TypeConfig>>) -> Result<(), io::Error> {
        let keep = keep.as_ref().map(to_store_id);
        if keep.is_some_and(|keep| self.log.last().is_none_or(|last| last.index <= keep.index)) {
            return Ok(());
        }
        let (done, synced) = oneshot::channel();
        self.log.truncate_after(keep, Flushed::new(move |result| drop(done.send(result))))?;
        synced.await.unwrap_or_else(|_| {
            Err(io::Error::other("the writer stopped before the cut was synced"))
        })
    }

    async fn purge(&mut self, id: LogIdOf<TypeConfig>) -> Result<(), io::Error> {
        {
            let mut purged = self.purged.lock();
            *purged = (*purged).max(Some(id));
        }
        // On disk, the watermark never passes the sealed segments. Losing it costs nothing.
        let sealed = self.log.sealed_records().last().map(|segment| segment.last_log_id);
        match sealed {
            Some(sealed) => self.log.purge(sealed.min(to_store_id(&id))),
            None => Ok(()),
        }
    }
}
