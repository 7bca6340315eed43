//! Fetches a damaged sealed segment from the other members, one after the other, and from the damaged file itself.
//!
//! Every node has the same sealed segments, byte for byte, and no source is trusted: the store checks the bytes
//! against its own record ([`crate::store::incoming::replace`]). A member that sent other bytes is asked to check its
//! copy. Good frames are kept between sources, so that several damaged copies can make one good segment.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use tokio::time::Instant;

use super::fetch::{PIECES_IN_FLIGHT, blocking};
use super::messages::{self, SegmentRequest, kind};
use super::validator::{AnswerError, failed};
use crate::cluster::peer::Lane;
use crate::consensus::{ConsensusNode, NodeId};
use crate::limits;
use crate::store::{Finished, Repair};

/// Rounds through all sources, as long as each round brings frames.
const ROUNDS_MAX: usize = 8;

/// A source of a segment's bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SegmentHolder {
    Peer(NodeId),
    /// The damaged file.
    Own,
}

impl std::fmt::Display for SegmentHolder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Peer(id) => write!(f, "node {id}"),
            Self::Own => f.write_str("the damaged file"),
        }
    }
}

#[doc(hidden)]
impl ConsensusNode {
    /// Repairs a damaged segment; `fetched` gets the bytes fetched so far. Returns the length of its file.
    ///
    /// # Errors
    /// The answer of each source, if they do not have the segment together. Good frames are kept for the next attempt.
    pub(crate) async fn repair_segment(
        &self,
        repair: Repair,
        mut fetched: impl FnMut(u64) + Send,
    ) -> Result<u64, String> {
        let sources = self.sources();
        let mut reasons: Vec<String> = Vec::new();
        for _ in 0..ROUNDS_MAX {
            let before = repair.have();
            reasons.clear();
            for source in &sources {
                let began = repair.have();
                let mut outcome = self.repair_from(*source, &repair, &mut fetched).await;
                if let Ok(Finished::Wrong(_)) = &outcome
                    && began > 0
                    && repair.have() <= began
                {
                    // The frames kept from other sources may be the wrong ones.
                    repair.clear();
                    outcome = self.repair_from(*source, &repair, &mut fetched).await;
                }
                match outcome {
                    Ok(Finished::Repaired(bytes)) => return Ok(bytes),
                    Ok(Finished::Wrong(reason)) => {
                        reasons.push(format!("{source} has other bytes: {reason}"));
                        if let SegmentHolder::Peer(id) = *source {
                            self.report_damaged(id, repair.segment().number).await;
                        }
                    }
                    Err(error) => reasons.push(format!("{source}: {error}")),
                }
            }
            if repair.have() <= before {
                break;
            }
        }
        Err(reasons.join("; "))
    }

    /// The sources in order: members, the leader last because it has the most to do, then the damaged file. Each node
    /// begins with another member.
    fn sources(&self) -> Vec<SegmentHolder> {
        let leader = self.core_metrics().current_leader;
        let mut peers = self.other_members();
        peers.sort_unstable_by_key(|id| (Some(*id) == leader, *id < self.node_id, *id));
        let peers = peers.into_iter().map(SegmentHolder::Peer);
        peers.chain([SegmentHolder::Own]).collect()
    }

    /// Fetches the rest of the segment from one source, and checks all of it.
    async fn repair_from(
        &self,
        source: SegmentHolder,
        repair: &Repair,
        fetched: &mut (impl FnMut(u64) + Send),
    ) -> Result<Finished, AnswerError> {
        let address = match source {
            SegmentHolder::Own => String::new(),
            SegmentHolder::Peer(id) => {
                self.peer_address(id).ok_or_else(|| failed("its address is not known"))?.raft_addr
            }
        };
        let started = Instant::now();
        let mut done = 0;
        let offsets = (repair.have()..repair.wanted()).step_by(limits::SEGMENT_PIECE_LENGTH);
        let mut pieces = stream::iter(offsets)
            .map(|offset| self.piece_of(source, &address, repair, offset))
            .buffered(PIECES_IN_FLIGHT);
        while let Some(piece) = pieces.next().await {
            let (offset, bytes) = piece?;
            let length = bytes.len() as u64;
            let writing = repair.clone();
            blocking(move || writing.append(offset, &bytes)).await?;
            done += length;
            fetched(repair.have());
            if source != SegmentHolder::Own {
                self.pace(started, done).await;
            }
        }
        drop(pieces);
        let finishing = repair.clone();
        blocking(move || finishing.finish()).await
    }

    async fn piece_of(
        &self,
        source: SegmentHolder,
        address: &str,
        repair: &Repair,
        offset: u64,
    ) -> Result<(u64, Bytes), AnswerError> {
        match source {
            SegmentHolder::Peer(id) => {
                let number = repair.segment().number;
                self.fetch_piece(id, address, number, offset, true).await
            }
            SegmentHolder::Own => {
                let (store, number) = (self.store.clone(), repair.segment().number);
                let read =
                    move || store.damaged_bytes(number, offset, limits::SEGMENT_PIECE_LENGTH);
                let bytes = blocking(read).await?;
                if bytes.is_empty() {
                    return Err(failed(format!("it ends before byte {offset}")));
                }
                Ok((offset, bytes))
            }
        }
    }

    /// Asks a peer to check a segment that it sent with other bytes. The request may get lost.
    pub(crate) async fn report_damaged(&self, peer: NodeId, number: u32) {
        let request =
            SegmentRequest { number, offset: 0, length_max: 0, doubted: true, any_copy: true };
        let wait = self.transport.request();
        let parts = messages::parts(&request);
        let told = self.call(peer, Lane::Bulk, kind::SEGMENT, parts, wait).await;
        tracing::warn!(
            peer,
            segment = number,
            heard = told.is_ok(),
            "a peer sent a damaged segment and is asked to check its copy"
        );
    }

    /// Queues a segment for a check that this node sent to `sender`, and that `sender` found damaged.
    pub(crate) fn check_doubted(&self, sender: NodeId, number: u32) {
        if self.doubts.take_turn() {
            tracing::warn!(
                sender,
                segment = number,
                "a peer got this segment damaged from this node; it is checked"
            );
            self.store.suspect(number);
        }
    }
}
