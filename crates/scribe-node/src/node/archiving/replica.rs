//! A read replica, which follows an archive: it has no vote, no keys of the ledger and no peers, and takes each piece
//! as a follower takes entries from its leader.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::Archiving;
use crate::archive::bucket::{BucketError, CHECKPOINT};
use crate::archive::cursor::{LOG_PREFIX, Place, Unit};
use crate::archive::fetch::FetchError;
use crate::node::base::FOLLOW;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::node::options::FollowOptions;
use crate::store::segment::format::SEGMENT_HEADER_LENGTH;
use crate::store::segment::frame::Frame;

/// How long a reader waits for a look at the archive.
const LOOK_WAIT: Duration = Duration::from_secs(5);

pub(crate) struct Replicate(FollowOptions, Option<LastPiece>);

impl Replicate {
    pub(crate) fn new(options: FollowOptions) -> Replicate {
        Replicate(options, None)
    }
}

/// The place of the last piece that the replica has taken, and its [`head`].
type LastPiece = (Place, Bytes);

/// The bytes that tell a piece from one of a divergent history: up to the private CRC of its first frame, which an
/// erasure changes.
fn head(place: Place) -> usize {
    56 + if place.offset == 0 { SEGMENT_HEADER_LENGTH } else { 0 }
}

/// Whether the archive still has the last piece that the replica has taken. If not, the ledger may go on before it.
async fn has_last_piece(Replicate(follow, last): &mut Replicate) -> Result<bool, BucketError> {
    let (bucket, end) = (&follow.bucket, follow.cursor.place);
    if let Some((place, taken)) = last {
        let found = bucket.read_range(&place.name(), 0..taken.len() as u64).await?;
        return Ok(found.as_ref() == Some(taken));
    }
    // The start has read the archive up to here.
    let Some(segment) = end.segment.checked_sub(u32::from(end.offset == 0)) else {
        return Ok(true);
    };
    let pieces = bucket.places(&Place::directory(segment), None).await?;
    let Some(place) = pieces.into_iter().rfind(|place| *place < end) else {
        return Ok(false);
    };
    let found = bucket.read_range(&place.name(), 0..head(place) as u64).await?;
    *last = found.map(|bytes| (place, bytes));
    Ok(last.is_some())
}

impl Duty<Archiving> for Replicate {
    const NAME: &'static str = FOLLOW;

    async fn step(&mut self, archiving: &Archiving) -> Step {
        // In one step: the last problem counts until the replica has all of the archive.
        let (mut took, asked) = (Ok(true), *archiving.state.looks_asked.borrow());
        while took == Ok(true) {
            took = archiving.take_next(self).await;
        }
        if took.is_ok() {
            *archiving.state.followed_at.lock() = Instant::now();
        }
        // A new problem is reported first: this request may hang, too.
        if (took.is_ok() || archiving.base.follow_problem().is_some())
            && let Ok(Some(note)) = self.0.bucket.read(CHECKPOINT).await
            && let Err(reason) =
                archiving.base.publisher.take(&String::from_utf8_lossy(&note)).await
        {
            tracing::debug!(reason = reason.to_string(), "the archive's checkpoint is not shown");
        }
        took?;
        archiving.state.looks_done.send_replace(asked);
        let wishes = archiving.state.looks_asked.subscribe();
        Ok(self.retry(archiving).or(Wake::once(wishes, move |now| *now > asked)))
    }

    fn retry(&self, _: &Archiving) -> Wake {
        Wake::after(Duration::from_millis(self.0.interval_ms))
    }

    fn log(problem: &str) {
        tracing::warn!(problem, "the archive cannot be followed now");
    }
}

/// What shows that the archive is gone, has moved, or has had more than this copy has read; `None` if nothing does.
async fn sign_of_loss(
    follow: &FollowOptions,
    has_later_piece: bool,
) -> Result<Option<String>, BucketError> {
    let (bucket, cursor) = (&follow.bucket, &follow.cursor);
    if bucket.owner().await?.is_none() {
        return Ok(Some(format!("{} holds no archive", bucket.url())));
    }
    if let Some(url) = bucket.moved_to(cursor.tree_size).await? {
        return Ok(Some(format!(
            "the archive has moved to {url}, so this read replica misses later entries and erasures: start it with that URL for `follow`"
        )));
    }
    let shown = bucket.checkpoint().await?.and_then(Result::ok);
    let had_more =
        shown.is_some_and(|shown| shown.checkpoint().size > cursor.tree_size) || has_later_piece;
    Ok(had_more.then(|| FetchError::missing(cursor.place).to_string()))
}

impl Archiving {
    /// Applies what explains the marks that this node has just read: the archive has them before a node that lags has
    /// their erase entry. Returns whether that worked.
    pub async fn learn_erasures(&self) -> bool {
        if !self.base.is_read_replica() {
            return self.base.barrier().await.is_ok();
        }
        let archiving = &self.state;
        let before = *archiving.looks_asked.borrow();
        archiving.looks_asked.send_modify(|asked| *asked += 1);
        let mut done = archiving.looks_done.subscribe();
        let is_applied = async {
            let has_looked = done.wait_for(|done| *done > before).await.is_ok();
            let (last, mut applied) =
                (self.base.store.log().last(), self.base.store.watch_applied());
            has_looked && applied.wait_for(|applied| applied.last_log_id >= last).await.is_ok()
        };
        tokio::time::timeout(LOOK_WAIT, is_applied).await.unwrap_or(false)
    }

    /// As [`Self::take_piece`], but a piece that the store has lost is an error.
    async fn take_next(&self, follow: &mut Replicate) -> Result<bool, String> {
        let end = follow.0.cursor.place;
        if self.take_piece(follow, end).await? {
            return Ok(true);
        }
        let last = follow.1.as_ref().map(|(place, _)| *place);
        let later = follow
            .0
            .bucket
            .places(LOG_PREFIX, last.or(Some(end)))
            .await
            .map_err(|error| error.message)?;
        let loss = sign_of_loss(&follow.0, later.last() > Some(&end))
            .await
            .map_err(|error| error.message)?;
        // After the store has lost objects, the next bytes may be in the middle of a piece with other boundaries.
        if last.is_none() || loss.is_some() || !later.is_empty() {
            let pieces = follow
                .0
                .bucket
                .pieces(&Place::directory(end.segment))
                .await
                .map_err(|error| error.message)?;
            let around = pieces
                .iter()
                .rfind(|(place, length)| *place < end && place.offset + length > end.offset);
            if let Some((place, _)) = around
                && self.take_piece(follow, *place).await == Ok(true)
            {
                return Ok(true);
            }
        }
        match loss {
            // The leader may have created the piece meanwhile.
            Some(loss) => self.take_piece(follow, end).await?.then_some(true).ok_or(loss),
            None if has_last_piece(follow).await.map_err(|error| error.message)? => Ok(false),
            None => Err(
                "the archive has gone back behind this read replica, which may miss later entries and erasures; if that \
                 lasts, start the replica with an empty data directory".to_owned(),
            ),
        }
    }

    /// Takes the new bytes of the piece that begins at `place`. `false` if there is none yet.
    async fn take_piece(
        &self,
        Replicate(follow, last): &mut Replicate,
        place: Place,
    ) -> Result<bool, String> {
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let consensus = &self.base.consensus;
        let known = (follow.cursor.place.offset - place.offset) as usize;
        let piece = follow.bucket.read(&place.name()).await.map_err(|error| text(&error))?;
        let Some(piece) = piece.filter(|piece| piece.len() > known) else {
            // Applies what the start has fetched.
            consensus.take_committed(&[]).await.map_err(|error| text(&error))?;
            return Ok(false);
        };
        let mut frames: Vec<Frame> = Vec::new();
        let mut cursor = follow.cursor;
        let read = cursor.advance(&piece.slice(known..), false, |_, _, unit| {
            if let Unit::Frame(found) = unit {
                frames.push(found.frame.clone());
            }
            Ok(())
        });
        read.map_err(|error| text(&FetchError::from(error)))?;
        consensus.take_committed(&frames).await.map_err(|error| text(&error))?;
        *last = Some((place, Bytes::copy_from_slice(&piece[..piece.len().min(head(place))])));
        follow.cursor = cursor;
        Ok(true)
    }

    /// How long ago a read replica last had all of its archive; `None` on other nodes.
    pub(crate) fn follow_age(&self) -> Option<Duration> {
        self.base.is_read_replica().then(|| self.state.followed_at.lock().elapsed())
    }
}
