//! The frames that begin a new group on an existing log: one new node is its only member.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use openraft::entry::RaftEntry;
use openraft::{EntryPayload, LogId, Membership};

use super::log_store::frame_of;
use super::type_config::{TypeConfig, leader_of};
use crate::cluster::address::PeerAddress;
use crate::ledger::system::NodeId;
use crate::limits;
use crate::store::segment::frame::{self, Frame};

/// Frames for the end of a log whose last one is `last`, in `term`. Returns the new node's id, too: the log index of its
/// membership, as for nodes that join, so no other node ever had it.
///
/// # Errors
/// Kind `InvalidData` if openraft refuses the membership.
pub fn only_member(
    last: Option<frame::LogId>,
    term: u64,
    address: PeerAddress,
) -> io::Result<(NodeId, Vec<Frame>)> {
    let entry = |index, payload| {
        let id = LogId::new(leader_of(term), index);
        frame_of(&openraft::type_config::alias::EntryOf::<TypeConfig>::new(id, payload))
    };
    let next = last.map_or(0, |last| last.index.0 + 1);
    // The first nodes of a cluster have small ids that no log index may repeat.
    let node_id = next.max(limits::BOOTSTRAP_MEMBERS_MAX as u64 + 1);
    let mut frames: Vec<Frame> =
        (next..node_id).map(|index| entry(index, EntryPayload::Blank)).collect();
    let members =
        Membership::new(vec![BTreeSet::from([node_id])], BTreeMap::from([(node_id, address)]));
    let members =
        members.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))?;
    frames.push(entry(node_id, EntryPayload::Membership(members)));
    Ok((node_id, frames))
}
