//! A node that follows an archive: it has no vote, no keys of the ledger and no peers, and takes each piece as a follower
//! takes entries from its leader.

use std::sync::Weak;
use std::time::Duration;

use tokio::time::Instant;

use crate::archive::bucket::{BucketError, CHECKPOINT};
use crate::archive::cursor::Unit;
use crate::archive::fetch::FetchError;
use crate::node::options::FollowOptions;
use crate::node::{Inner, Node};
use crate::store::segment::frame::Frame;

pub(crate) async fn run(inner: Weak<Inner>, mut follow: FollowOptions) {
    let interval = Duration::from_millis(follow.interval_ms);
    loop {
        let Some(node) = Node::of(&inner) else { return };
        let took = node.take_next(&mut follow).await;
        if let Ok(true) = took {
            continue;
        }
        let problem = took.err();
        if problem.is_none() {
            *node.inner.followed_at.lock() = Instant::now();
        }
        if let Some(problem) = &problem {
            tracing::warn!(problem, "the archive cannot be followed now");
        }
        *node.inner.follow_problem.lock() = problem;
        if let Ok(Some(note)) = follow.bucket.read(CHECKPOINT).await
            && let Err(reason) = node.inner.publisher.take(&String::from_utf8_lossy(&note)).await
        {
            tracing::debug!(reason, "the archive's checkpoint is not shown");
        }
        drop(node);
        tokio::time::sleep(interval).await;
    }
}

/// What shows that the archive is gone, or has had more than this copy has read; `None` if nothing does.
async fn sign_of_loss(follow: &FollowOptions) -> Result<Option<String>, BucketError> {
    let (bucket, cursor) = (&follow.bucket, &follow.cursor);
    if bucket.owner().await?.is_none() {
        return Ok(Some(format!("{} holds no archive", bucket.url())));
    }
    let shown = bucket.checkpoint().await?.and_then(Result::ok);
    let had_more = shown.is_some_and(|shown| shown.checkpoint().size > cursor.tree_size)
        || !bucket.pieces_after(cursor.place).await?.is_empty();
    Ok(had_more.then(|| FetchError::missing(cursor.place).to_string()))
}

impl Node {
    /// As [`Self::take_piece`], but a piece that the store has lost is an error.
    async fn take_next(&self, follow: &mut FollowOptions) -> Result<bool, String> {
        if self.take_piece(follow).await? {
            return Ok(true);
        }
        match sign_of_loss(follow).await.map_err(|error| error.message)? {
            // The leader may have created the piece meanwhile.
            Some(loss) => self.take_piece(follow).await?.then_some(true).ok_or(loss),
            None => Ok(false),
        }
    }

    /// Takes the next piece. `false` if there is none yet.
    async fn take_piece(&self, follow: &mut FollowOptions) -> Result<bool, String> {
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let consensus = &self.inner.consensus;
        let name = follow.cursor.place.name();
        let Some(piece) = follow.bucket.read(&name).await.map_err(|error| text(&error))? else {
            // Applies what the start has fetched.
            consensus.take_committed(&[]).await.map_err(|error| text(&error))?;
            return Ok(false);
        };
        let mut frames: Vec<Frame> = Vec::new();
        let mut cursor = follow.cursor;
        let read = cursor.advance(&piece, false, |_, _, unit| {
            if let Unit::Frame(found) = unit {
                frames.push(found.frame.clone());
            }
            Ok(())
        });
        read.map_err(|error| text(&FetchError::from(error)))?;
        consensus.take_committed(&frames).await.map_err(|error| text(&error))?;
        follow.cursor = cursor;
        Ok(true)
    }

    /// How long ago a copy for reading last had all of its archive; `None` on other nodes.
    pub fn follow_age(&self) -> Option<Duration> {
        self.follows_archive().then(|| self.inner.followed_at.lock().elapsed())
    }

    /// Whether this node follows an archive: it takes no writes, and answers each read as of what it has.
    pub fn follows_archive(&self) -> bool {
        self.inner.options.follow.is_some()
    }
}
