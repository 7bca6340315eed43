//! The leader's part of an erasure: the roll before the passes, the done entry after them, and a day later a sweep.

use std::io;
use std::time::Duration;

use scribe_proof::erasure::{Action, Erasure, InArchive, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};

use super::Erasing;
use super::erase::{BACKOFF, IDLE_PAUSE, first_erasure, text};
use super::progress::{LEADER_LACKS_ARCHIVE, has_archive};
use crate::backoff::Backoff;
use crate::consensus::Proposal;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::ledger::level::FormatLevel;
use crate::node::base::duty::{Duty, Step, Wake};

pub(crate) struct FinishErasures;

impl Duty<Erasing> for FinishErasures {
    const NAME: &'static str = "finish erasures";
    const BACKOFF: Backoff = BACKOFF;

    fn first(&self, erasing: &Erasing) -> Wake {
        first_erasure(erasing)
    }

    async fn step(&mut self, erasing: &Erasing) -> Step {
        if let Some(term) = erasing.base.leading_term() {
            erasing.lead_erasures(term).await?;
        }
        Ok(Wake::after(IDLE_PAUSE))
    }

    fn log(problem: &str) {
        tracing::debug!(problem, "an erasure is not done yet");
    }
}

impl Erasing {
    async fn lead_erasures(&self, term: u64) -> io::Result<()> {
        let store = &self.base.store;
        let (done, pending, sweep) = store.with_erasures(|all| {
            (all.done(), all.oldest_pending().map(|it| it.index), all.newest_sweep())
        })?;
        let is_pending = pending.is_some();
        let is_open = |sweep: LeafIndex| !store.open_segment_start().contains(sweep);
        let has_sweep =
            self.base.format_level() >= FormatLevel::SWEEPS && sweep.is_some_and(is_open);
        if has_sweep || self.roll_wait()? == Some(Duration::ZERO) {
            // A second roll, after an unknown outcome, only costs a short segment.
            self.base.consensus.propose(Proposal::Roll, term).await.result().await;
        }
        let is_time_sure = self.base.time.unsure().is_none();
        if !(is_pending || is_time_sure && store.is_sweep_due(self.base.ledger_time_ms())?) {
            return Ok(());
        }
        let own = match self.archiving.has_archive() {
            true => self.erased_in_archive(),
            false => Some((TreeSize::new(u64::MAX), InArchive::NoArchive)),
        };
        let (files, index) = store.carried_out();
        let own = own.map(|(size, archive)| (size.min(files).min(index), archive));
        // The pass of a sweep gets further than `done`, too, and that alone needs no entry.
        let is_far_enough =
            |size: TreeSize| pending.map_or(size >= done, |index| size.contains(index));
        let Some((mut below, archive)) = own.filter(|(size, _)| is_far_enough(*size)) else {
            return Ok(());
        };
        // After the archive: a member that has rebuilt its index from old objects says so now.
        for member in self.members.cluster_status().await {
            let id = member.member.node_id;
            let unreached = |error| io::Error::other(format!("node {id} did not respond: {error}"));
            let status = member.status.map_err(unreached)?;
            // A leader that lacks the setting cannot erase in the archive, and may lead for a moment before it hands over.
            if !self.archiving.has_archive() && has_archive(&status) {
                return Err(io::Error::other(LEADER_LACKS_ARCHIVE));
            }
            below = below.min(TreeSize::new(status.erased));
        }
        if !is_far_enough(below) || !self.is_archive_as_left().await? {
            return Ok(());
        }
        // A done entry that reaches no further than the one before is a sweep.
        let below = if is_pending { below } else { done };
        let entry = Erasure::new(Action::Done { below, archive }, Keys::default());
        self.append_as_ledger(vec![entry]).await.map_err(|error| io::Error::other(text(error)))?;
        match is_pending {
            true => tracing::info!(%below, "erasures are done"),
            false => tracing::info!("a sweep removes the idempotency keys of erased writes"),
        }
        Ok(())
    }
}
