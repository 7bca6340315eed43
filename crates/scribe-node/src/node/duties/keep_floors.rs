//! Keeps the floor of each other member: see [`crate::consensus::raft::acknowledged`].

use std::time::Duration;

use crate::archive::local_reads::without_archive;
use crate::node::Node;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::store::floors_file::Floors;
use crate::world::blocking;

const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// Has the floors that were saved last.
#[derive(Default)]
pub(crate) struct KeepFloors(Floors);

impl Duty<Node> for KeepFloors {
    const NAME: &'static str = "keep floors";

    async fn step(&mut self, node: &Node) -> Step {
        // A leader that has just gone may return as an older copy, and its floor must be ready for the first hello.
        let new_leadership = node.base().new_leadership();
        let floors = node.floors().await;
        if floors != self.0 {
            node.save_floors(floors.clone(), false).await?;
            self.0 = floors;
        }
        Ok(new_leadership.or(Wake::after(SAVE_INTERVAL)))
    }
}

impl Node {
    /// Saves the floors durably, before the node stops.
    pub(in crate::node) async fn sync_floors(&self) {
        let floors = self.floors().await;
        if !floors.is_empty()
            && !self.disk_stalled()
            && let Err(error) = self.save_floors(floors, true).await
        {
            tracing::warn!(%error, "cannot save how far the other members' logs reach");
        }
    }

    async fn save_floors(&self, floors: Floors, syncs: bool) -> std::io::Result<()> {
        let saving = self.inner.saving_floors.clone().lock_owned().await;
        let store = self.base().store.clone();
        blocking::io(move || store.save_floors(&floors, syncs).map(|()| drop(saving))).await
    }

    /// A member cosigns only entries that are on its disk. That is how a follower learns of the others' logs.
    async fn floors(&self) -> Floors {
        let base = self.base();
        let members = base.consensus.other_members();
        for (id, size) in base.publisher.cosigned_sizes() {
            let store = base.store.clone();
            if let Some(index) = size.last_index().filter(|_| members.contains(&id)) {
                let read = blocking::run(move || without_archive(|| store.log_id_of(index))?);
                let Ok(Some(floor)) = read.await else { continue };
                base.consensus.acknowledged().raise_floor(id, floor);
            }
            // The size is forgotten last, so that the next call retries a read that failed or was cancelled.
            base.publisher.forget_cosigned_size(id, size);
        }
        base.consensus.acknowledged().floors()
    }
}
