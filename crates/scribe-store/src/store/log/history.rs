//! Compares this log with a frame of another log, to tell whether both have the same history.
//!
//! In one history, a log id identifies a frame. A node that starts from an older copy has forgotten its votes, so it can use
//! a term a second time, for other frames. The chain CRC tells those apart, because it covers every earlier frame.

use std::io;

use super::Log;
use crate::store::damage::corrupt;
use crate::store::segment::frame::{self, Frame, LogId, LogIndex};

/// What a log has at the index of a given frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameMatch {
    /// That frame, as far as memory can tell.
    Same,
    /// Another frame.
    Different,
    /// Nothing: the log ends earlier.
    Missing,
}

/// The cause of an error about a fetched segment that has another frame in the place of this committed one.
#[derive(Debug, thiserror::Error)]
#[error("a fetched segment has another frame in the place of {0}, which is committed")]
pub struct DivergentSegment(pub LogId);

/// Whether one log can contain both frames. Terms never fall along a log.
pub fn can_share_log(one: LogId, other: LogId) -> bool {
    match one.index.cmp(&other.index) {
        std::cmp::Ordering::Less => one.term <= other.term,
        std::cmp::Ordering::Equal => one.term == other.term,
        std::cmp::Ordering::Greater => one.term >= other.term,
    }
}

impl Log {
    /// Compares the log with the frame `id`, and with its chain CRC if that is known. Within a sealed segment, memory has only
    /// the last frame.
    pub fn compare_frame(&self, id: LogId, chain: Option<u32>) -> FrameMatch {
        let state = self.inner.state.lock();
        let is_same = match (state.frame_mark(id.index), state.sealed_segment_of(id.index)) {
            (Some((own, own_chain)), _) => {
                own == id && chain.is_none_or(|chain| chain == own_chain)
            }
            (None, Some(sealed)) => can_share_log(id, sealed.last_log_id),
            (None, None) => return FrameMatch::Missing,
        };
        if is_same { FrameMatch::Same } else { FrameMatch::Different }
    }

    /// Whether the log has the frame `id` with this chain CRC. Unlike [`Self::compare_frame`], it is also exact within a sealed
    /// segment, where it reads the frame. Blocks.
    ///
    /// # Errors
    /// The frame cannot be read.
    pub fn has_frame(&self, id: LogId, chain: u32) -> io::Result<bool> {
        if self.is_within_sealed(id.index) {
            return Ok(self.read_chain(id)? == Some(chain));
        }
        Ok(self.compare_frame(id, Some(chain)) == FrameMatch::Same)
    }

    /// Reads the chain CRC of the frame `id` from its segment. `None` if the log has another frame there, or none. Blocks.
    ///
    /// # Errors
    /// The frame cannot be read.
    pub fn read_chain(&self, id: LogId) -> io::Result<Option<u32>> {
        let Some(at) = self.inner.sealed_position(id.index)? else { return Ok(None) };
        let found = frame::parse(&self.read_raw(at.segment, at.offset, at.length)?)
            .map_err(|error| corrupt(format!("frame at {at:?}: {error}")))?;
        Ok((found.frame.log_id == id).then_some(found.chain))
    }

    /// Whether this index lies within a sealed segment, so that only [`Self::read_chain`] can find the chain CRC of its frame.
    pub fn is_within_sealed(&self, index: LogIndex) -> bool {
        let state = self.inner.state.lock();
        state.sealed.last().is_some_and(|last| index < last.last_log_id.index)
    }

    /// Whether the log has other content under the log id of one of these consecutive frames. Raft would take such a frame for
    /// one that the log already has. `chain` is the chain CRC of the frame before them, if that is known.
    pub fn has_other_content(
        &self,
        mut chain: Option<u32>,
        frames: impl Iterator<Item = Frame>,
    ) -> bool {
        let last = self.last().map(|last| last.index);
        frames.take_while(|frame| Some(frame.log_id.index) <= last).any(|frame| {
            // The chain does not cover the private CRC.
            let offered = chain.map(|previous| frame::encode_header_with(&frame, previous, 0).1);
            let own = self.chain_of(frame.log_id);
            chain = offered.or(own);
            own.is_some() && own != chain
        })
    }

    /// The chain CRC of the frame `id`, if the log has that frame unsealed or as its last sealed one.
    pub fn chain_of(&self, id: LogId) -> Option<u32> {
        let (own, chain) = self.inner.state.lock().frame_mark(id.index)?;
        (own == id).then_some(chain)
    }

    /// Whether checked segments wait to replace the unsealed frames. The log may be cut in memory meanwhile.
    pub fn awaits_install(&self) -> bool {
        self.inner.state.lock().awaits_install
    }

    /// Whether the log has received leaves since it was opened, from the leader that sequenced them. Leaves that it only caught
    /// up on do not count, because an older copy can supply those.
    pub fn has_new_leaves(&self) -> bool {
        self.inner.state.lock().has_new_leaves
    }

    /// Lets the caller cut unsealed frames even though they are committed. A restore does so before it fetches them again.
    pub fn forget_commit(&self) {
        let mut state = self.inner.state.lock();
        let sealed = state.sealed.last().map(|sealed| sealed.last_log_id);
        state.committed = super::state::at_most(state.committed, sealed);
    }

    /// The log id and chain CRC of the last committed frame at or before `limit`, if memory has them.
    pub(crate) fn committed_mark(&self, limit: LogIndex) -> Option<(LogId, u32)> {
        let state = self.inner.state.lock();
        state.frame_mark(state.committed?.index.min(limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_share_a_log_unless_a_term_would_fall_or_differ() {
        let shares = |term, index| can_share_log(LogId::new(term, index), LogId::new(5, 9));
        assert!(shares(5, 9) && shares(5, 8) && shares(4, 8) && shares(5, 10) && shares(6, 10));
        assert!(!shares(4, 9) && !shares(6, 9) && !shares(6, 8) && !shares(4, 10));
    }
}
