//! Finds the chain CRC of a frame, by which a leader and a follower tell two histories with the same log ids apart.

use scribe_store::internal::{chain_of, is_within_sealed, read_chain, without_archive};

use crate::store::log::Log;
use crate::store::segment::frame::LogId;
use crate::world::blocking;

/// Reads the frame if memory lacks its chain CRC. `None` if the log lacks the frame, or if it is damaged or evicted.
pub(crate) async fn find_chain(log: &Log, id: LogId) -> Option<u32> {
    let in_memory = chain_of(log, id);
    if in_memory.is_some() || !is_within_sealed(log, id.index) {
        return in_memory;
    }
    let log = log.clone();
    blocking::run(move || without_archive(|| read_chain(&log, id).ok()?)?).await.ok()?
}
