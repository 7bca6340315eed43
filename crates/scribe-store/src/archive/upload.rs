//! Appends the committed log to the archive, piece after piece.
//!
//! After a refusal, a time-out or any doubt there is one rule: read the object and compare it with the own log. Equal: go
//! on behind it. Other bytes: stop. Absent: create it again. So a new leader needs no hand-over, and two uploaders at once
//! do no harm.

use std::collections::VecDeque;
use std::io;

use bytes::{Bytes, BytesMut};
use futures::future::join;

use super::bucket::{Bucket, BucketError};
use super::cursor::{Cursor, LOG_PREFIX, Misfit, Place};
use super::source::ArchivableLog;
use crate::limits;
use crate::world::blocking;

/// Pieces that may wait to be read back while the next one is created. Bounds memory.
const UNCHECKED_MAX: usize = 2;

/// Why the archive does not go on.
#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    /// The store refused or did not answer. Try again.
    #[error(transparent)]
    Bucket(#[from] BucketError),
    /// The own log cannot be read. Try again after its repair.
    #[error("the log cannot be read for the archive: {0}")]
    Local(#[from] io::Error),
    /// A divergent history has the next name.
    #[error(
        "the archive goes on with entries of another copy of this ledger: `{name}` is not from this log"
    )]
    Taken {
        /// The object.
        name: String,
    },
    /// The archive holds more than this log.
    #[error("the archive holds more than this log: `{name}` ends behind it")]
    Ahead {
        /// The object.
        name: String,
    },
    /// The store had taken an object, and has lost or changed it. A lost object is created again; a changed one stays.
    #[error("the store has lost or changed `{name}`, which it had accepted")]
    Lost {
        /// The object.
        name: String,
    },
}

/// A piece that the store has taken.
#[derive(Debug, Clone)]
struct Piece {
    from: Cursor,
    to: Cursor,
    bytes: Bytes,
}

/// Appends one log to one archive.
#[derive(Debug)]
pub struct Uploader<S> {
    source: S,
    bucket: Bucket,
    /// Where the next piece begins.
    next: Cursor,
    /// End of the pieces that were read back.
    archived: Cursor,
    /// Where the last of them begins.
    last_archived: Option<Place>,
    /// Pieces that were not read back yet, oldest first.
    unchecked: VecDeque<Piece>,
    /// While a gap is filled: where the piece behind it begins. No new piece may overlap that one.
    until: Option<Place>,
    /// The memory of an earlier piece, for the next one: getting new pages takes longer than filling them.
    spare: BytesMut,
}

impl<S: ArchivableLog> Uploader<S> {
    /// Finds the end of the archive, and compares its last two pieces with the log. The last one tells whose history the
    /// archive is. An earlier uploader has read back all but these two, see `UNCHECKED_MAX`.
    ///
    /// # Errors
    /// The archive is of a divergent history, or holds more; the store does not answer.
    pub async fn find(source: S, bucket: Bucket) -> Result<Self, UploadError> {
        let own = source.sealed().len() as u32;
        let (before, last) = last_two_pieces(&bucket, own).await?;
        if let Some(last) = last.filter(|last| last.segment as usize > source.sealed().len()) {
            return Err(UploadError::Ahead { name: last.name() });
        }
        let uploader = Self::behind(last, source.clone(), bucket.clone()).await?;
        // Only now: no gap is filled in the archive of a divergent history.
        if let Some(last) = last {
            Self::fill(before, last, source, bucket).await?;
        }
        Ok(uploader)
    }

    /// Compares the piece at `before` with the log, and creates the pieces between it and `until`.
    async fn fill(
        before: Option<Place>,
        until: Place,
        source: S,
        bucket: Bucket,
    ) -> Result<(), UploadError> {
        let mut uploader = Self::behind(before, source, bucket).await?;
        uploader.until = Some(until);
        if uploader.next.place < until {
            let name = uploader.next.place.name();
            tracing::warn!(name, "the archive lacks an object: it is created again");
        }
        // Crash here: a shorter gap, which the next leader fills.
        while uploader.step(true).await? {}
        (uploader.next.place >= until).ok_or_else(|| UploadError::Ahead { name: until.name() })
    }

    /// Compares the piece at `last` with the log, and goes on behind it; `None`: at the start of the ledger.
    async fn behind(last: Option<Place>, source: S, bucket: Bucket) -> Result<Self, UploadError> {
        let sealed = source.sealed();
        let previous = last.and_then(|last| sealed.get(last.segment.checked_sub(1)? as usize));
        let start = Cursor::behind(previous, source.cluster_id());
        let unchecked = VecDeque::new();
        let mut uploader = Self {
            source,
            bucket,
            next: start,
            archived: start,
            last_archived: last,
            unchecked,
            until: None,
            spare: BytesMut::new(),
        };
        if let Some(last) = last {
            uploader.walk_to(last).await?;
            uploader.compare().await?;
            uploader.unchecked.clear();
            uploader.archived = uploader.next;
        }
        Ok(uploader)
    }

    /// Creates the pieces again that the store has lost before `end`, which [`Uploader::find`] found. Lists the whole
    /// archive: one request for 1,000 pieces, and one for each compressed piece that the bucket does not know.
    ///
    /// # Errors
    /// See [`UploadError`]. The piece before a gap must be from this log.
    pub async fn fill_gaps(source: S, bucket: Bucket, end: Place) -> Result<(), UploadError> {
        let (runs, sealed) = (bucket.runs().await?, source.sealed());
        let (mut last, mut next) = (None, Place { segment: 0, offset: 0 });
        let mut outcome = Ok(());
        for run in runs.into_iter().filter(|run| run.first < end) {
            let place = run.first;
            if next != place {
                // Also behind a gap that stays: this disk may still have the later segments.
                outcome =
                    outcome.and(Self::fill(last, place, source.clone(), bucket.clone()).await);
            }
            (last, next) = (Some(run.last), run.end);
            let segment = sealed.get(place.segment as usize);
            if segment.is_some_and(|segment| segment.file_length == next.offset) {
                next = Place { segment: place.segment + 1, offset: 0 };
            }
        }
        outcome
    }

    /// The end of what the archive holds. All of it was read back.
    pub fn archived(&self) -> &Cursor {
        &self.archived
    }

    /// The end of what the store has taken.
    pub fn taken(&self) -> &Cursor {
        &self.next
    }

    /// Creates the next piece if it is due, and reads an earlier one back at the same time. A piece is due when it is
    /// full, when its segment is sealed, or `now`. Returns whether there was anything to do.
    ///
    /// # Errors
    /// See [`UploadError`]. The next call goes on; [`Uploader::find`] also creates an earlier piece again.
    pub async fn step(&mut self, now: bool) -> Result<bool, UploadError> {
        let piece = match self.unchecked.len() < UNCHECKED_MAX {
            true => self.next_piece(now).await?,
            false => None,
        };
        let oldest = self.unchecked.front().cloned();
        let create = async {
            let piece = piece.as_ref()?;
            Some(self.bucket.create(&piece.from.place.name(), piece.bytes.clone()).await)
        };
        let read_back = async {
            let oldest = oldest.as_ref()?;
            Some(self.first_lost(oldest).await)
        };
        let (created, read_back) = join(create, read_back).await;
        let mut outcome = Ok(piece.is_some() || oldest.is_some());
        match (piece, created) {
            (Some(piece), Some(Ok(true))) => {
                self.next = piece.to;
                self.unchecked.push_back(piece);
            }
            (Some(piece), Some(refused)) => {
                let absent = refused.err().unwrap_or_else(|| {
                    BucketError::new(format!(
                        "the store says that `{}` exists, and does not have it",
                        piece.from.place.name()
                    ))
                });
                match self.compare().await {
                    Ok(true) => {}
                    Ok(false) => outcome = Err(absent.into()),
                    Err(error) => outcome = Err(error),
                }
            }
            _ => {}
        }
        match (oldest, read_back) {
            (Some(piece), Some(Ok(None))) => {
                self.archived = piece.to;
                self.last_archived = Some(piece.from.place);
                self.unchecked.pop_front();
                let spare = piece.bytes.try_into_mut().unwrap_or_default();
                if spare.capacity() as u64 <= limits::ARCHIVE_PIECE_LENGTH {
                    self.spare = spare;
                }
            }
            (Some(piece), Some(Ok(Some(lost)))) => {
                self.next = piece.from;
                self.unchecked.clear();
                return Err(UploadError::Lost { name: lost.name() });
            }
            (_, Some(Err(error))) => return Err(error.into()),
            _ => {}
        }
        outcome
    }

    /// Reads a piece back, and looks for the one before: in a store that was emptied, a new piece restores nothing.
    async fn first_lost(&self, piece: &Piece) -> Result<Option<Place>, BucketError> {
        let place = piece.from.place;
        if !self.bucket.holds(&place.name(), piece.bytes.clone()).await? {
            return Ok(Some(place));
        }
        match self.last_archived {
            Some(before) if !self.bucket.has(&before.name()).await? => Ok(Some(before)),
            _ => Ok(None),
        }
    }

    /// Compares the object at the next place with the log, and moves behind it. `false` if there is none.
    async fn compare(&mut self) -> Result<bool, UploadError> {
        let from = self.next;
        let name = from.place.name();
        let Some(found) = self.bucket.read(&name).await? else {
            return Ok(false);
        };
        let length = found.len() as u64;
        let (source, theirs) = (self.source.clone(), found.clone());
        let own = blocking::io(move || {
            let committed = source.committed(from.place.segment).length;
            let left = committed.saturating_sub(from.place.offset);
            let own = source.read(from.place.segment, from.place.offset, left.min(length))?;
            let is_same = source.is_same(&from, &own, &theirs.slice(..own.len()))?;
            if !is_same {
                // Damage on this disk says nothing about the archive, so the own frames must pass their checksums.
                read_piece(&source, from, committed, length, BytesMut::new())?;
            }
            Ok((own.len(), is_same))
        });
        let (own_length, is_same) = own.await?;
        let mut to = from;
        if !is_same {
            return Err(UploadError::Taken { name });
        }
        if own_length < found.len() {
            return Err(UploadError::Ahead { name });
        }
        if to.advance(&found, false, |_, _, _| Ok(())).is_err() {
            return Err(UploadError::Taken { name });
        }
        self.next = to;
        self.unchecked.push_back(Piece { from, to, bytes: found });
        Ok(true)
    }

    async fn next_piece(&mut self, now: bool) -> Result<Option<Piece>, UploadError> {
        let (source, from, until) = (self.source.clone(), self.next, self.until);
        if until.is_some_and(|until| until <= from.place) {
            return Ok(None);
        }
        let spare = std::mem::take(&mut self.spare);
        let read = blocking::io(move || {
            let mut committed = source.committed(from.place.segment);
            if let Some(until) = until.filter(|until| until.segment == from.place.segment) {
                committed.length = committed.length.min(until.offset);
            }
            let left = committed.length.saturating_sub(from.place.offset);
            let full = left >= limits::ARCHIVE_PIECE_LENGTH;
            if left == 0 || !(now || full || committed.whole) {
                return Ok((None, spare));
            }
            let piece =
                read_piece(&source, from, committed.length, limits::ARCHIVE_PIECE_LENGTH, spare)?;
            Ok((Some(piece), BytesMut::new()))
        });
        let (piece, spare) = read.await?;
        self.spare = spare;
        Ok(piece)
    }

    /// Moves over the log to a place in the same segment where an object begins.
    async fn walk_to(&mut self, place: Place) -> Result<(), UploadError> {
        while self.next.place < place {
            let (source, from) = (self.source.clone(), self.next);
            let committed = source.committed(place.segment).length;
            if committed < place.offset {
                return Err(UploadError::Ahead { name: place.name() });
            }
            let length = (place.offset - from.place.offset).min(limits::ARCHIVE_PIECE_LENGTH);
            let piece =
                blocking::io(move || read_piece(&source, from, committed, length, BytesMut::new()));
            self.next = piece.await?.to;
        }
        match self.next.place == place {
            true => Ok(()),
            // In this log, a frame begins before the place and ends behind it.
            false => Err(UploadError::Taken { name: place.name() }),
        }
    }
}

/// Whole committed units from a place on: at most `length_max` bytes, but at least one unit. The committed part of the
/// file ends at byte `end`.
fn read_piece(
    source: &impl ArchivableLog,
    from: Cursor,
    end: u64,
    length_max: u64,
    mut memory: BytesMut,
) -> io::Result<Piece> {
    let damaged = |error: Misfit| io::Error::new(io::ErrorKind::InvalidData, error);
    let left = end - from.place.offset;
    let mut length = left.min(length_max);
    loop {
        memory.clear();
        memory.reserve((length as usize).next_power_of_two());
        for at in (0..length).step_by(limits::ARCHIVE_STEP_LENGTH) {
            let step = (length - at).min(limits::ARCHIVE_STEP_LENGTH as u64);
            memory.extend_from_slice(&source.read(
                from.place.segment,
                from.place.offset + at,
                step,
            )?);
        }
        let bytes = std::mem::take(&mut memory).freeze();
        let mut to = from;
        let read = to.advance(&bytes, length < left, |_, _, _| Ok(())).map_err(damaged)?;
        if read > 0 {
            let bytes = bytes.slice(..read);
            // This node's own pass may not have reached the file yet.
            return Ok(Piece { from, to, bytes: source.filter(&from, &bytes)?.unwrap_or(bytes) });
        }
        length = (length * 2).min(left);
    }
}

/// Where the archive's last two pieces begin; `own` is the number of this log's newest segment. Lists ever more of the
/// archive's end. A bisection would take a lost segment for the end.
async fn last_two_pieces(
    bucket: &Bucket,
    own: u32,
) -> Result<(Option<Place>, Option<Place>), BucketError> {
    let mut back = 1_u32;
    loop {
        let mut places =
            bucket.places(LOG_PREFIX, Place::before(own.saturating_sub(back))).await?.into_iter();
        let (last, before) = (places.next_back(), places.next_back());
        if before.is_some() || back >= own {
            return Ok((before, last));
        }
        back = back.saturating_mul(4);
    }
}
