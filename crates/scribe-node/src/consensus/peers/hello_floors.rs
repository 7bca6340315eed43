//! The floors in the hellos. Each node tells its peer the last committed frame that the peer has had, and the peer checks its
//! own log for that frame. A node thus stands aside only because of a fact about itself.

use crate::cluster::peer::{Floor, FloorExchange, RefusalCode};
use crate::consensus::raft::acknowledged::{Acknowledged, WAYS_OUT};
use crate::consensus::remembered::Resync;
use crate::consensus::standing::{MANUAL, OlderCopyState};
use crate::ledger::system::NodeId;
use crate::store::log::Log;
use crate::store::log::history::FrameMatch;

#[derive(Debug)]
pub(crate) struct HelloFloors {
    pub(crate) log: Log,
    pub(crate) acknowledged: Acknowledged,
    pub(crate) resync: Resync,
    pub(crate) standing: OlderCopyState,
}

impl FloorExchange for HelloFloors {
    fn floor_for(&self, peer: NodeId) -> Option<Floor> {
        let id = self.acknowledged.floor(peer).filter(|_| self.standing.may_join_raft().is_ok())?;
        Some(Floor { id, chain: self.log.chain_of(id) })
    }

    fn check(&self, peer: NodeId, floor: Floor) -> Result<(), (RefusalCode, String)> {
        // Both states are read before and after the log, because either may begin or end meanwhile.
        let is_refilling = || self.resync.blocks() || self.log.awaits_install();
        let was_refilling = is_refilling();
        let found = self.log.compare_frame(floor.id, floor.chain);
        if found == FrameMatch::Same
            || was_refilling
            || is_refilling()
            || self.standing.may_join_raft().is_err()
        {
            return Ok(());
        }
        let (own, index) = (self.log.identity().node_id, floor.id.index);
        if found == FrameMatch::Different && self.log.has_new_leaves() {
            let text = format!(
                "nodes {own} and {peer} have divergent histories: node {own} has replaced log entry {index}, which it had \
                 acknowledged, so one of them was started from an older copy of its directories; see {MANUAL}"
            );
            self.standing.alarm(&format!("node {peer}"), &text);
            return Err((RefusalCode::NotAllowed, text));
        }
        let fork = match self.log.has_new_leaves() {
            true => {
                ", and has accepted other writes since, so there are divergent histories: keep the directories of all nodes"
            }
            false => "",
        };
        self.standing.note_lost_entries(format!(
            "this node was started from an older copy of its directories, and appends and signs nothing: according to node \
             {peer}, it has lost log entry {index}{fork}; {WAYS_OUT}"
        ));
        // The connection remains, so that the peer can ask for this node's status.
        Ok(())
    }
}
