//! Finds the chain CRC of a frame, by which a leader and a follower tell two histories with the same log ids apart.

use crate::archive::local_reads::without_archive;
use crate::store::log::Log;
use crate::store::segment::frame::LogId;
use crate::world::blocking;

/// Reads the frame if memory lacks its chain CRC. `None` if the log lacks the frame, or if it is damaged or evicted.
pub(crate) async fn find_chain(log: &Log, id: LogId) -> Option<u32> {
    let in_memory = log.chain_of(id);
    if in_memory.is_some() || !log.is_within_sealed(id.index) {
        return in_memory;
    }
    let log = log.clone();
    blocking::run(move || without_archive(|| log.read_chain(id).ok()?)?).await.ok()?
}
