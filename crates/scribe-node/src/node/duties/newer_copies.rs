//! Asks the members, the archive and the witnesses whether the ledger has grown beyond this node's log. If it has, this node
//! was started from an older copy: see [`crate::consensus::standing`].
//!
//! A source that has agreed once since the start is never asked again. If it runs ahead later, another node is the copy.

use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use tokio_util::sync::CancellationToken;

use crate::archive::bucket::Owner;
use crate::archive::past_gaps::ArchiveEnd;
use crate::backoff::Backoff;
use crate::cluster::messages::kind;
use crate::cluster::peer::{Lane, Wait};
use crate::consensus::standing::{FirstLook, MANUAL};
use crate::node::Node;
use crate::node::archiving::reach::PROBE_TIMEOUT;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::world::blocking;

/// How often the node looks whether a source has begun to agree or to disagree.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The pauses between attempts at a source that disagrees. An attempt may read 16 MiB.
const RETRY_PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HistoryHolder {
    Archive,
    /// By its position in the settings.
    Witness(usize),
}

/// Where the history that a source holds ends.
#[derive(Clone, Copy)]
enum SourceEnd {
    Frame(ArchiveEnd),
    TreeHead(TreeSize, Hash),
}

impl SourceEnd {
    fn size(self) -> TreeSize {
        match self {
            SourceEnd::Frame(end) => end.size,
            SourceEnd::TreeHead(size, _) => size,
        }
    }

    /// Whether this node's log contains that history. `None` if its own frame or root cannot be read.
    async fn is_in_log(self, node: &Node) -> Option<bool> {
        let store = node.base().store.clone();
        match self {
            SourceEnd::Frame(end) => {
                blocking::io(move || store.log().has_frame(end.last, end.chain)).await.ok()
            }
            SourceEnd::TreeHead(size, _) if size > store.applied_size() => Some(false),
            SourceEnd::TreeHead(size, root) => {
                Some(blocking::run(move || store.root_at(size)).await.ok()?.ok()? == root)
            }
        }
    }
}

impl HistoryHolder {
    fn name(self, node: &Node) -> String {
        match self {
            HistoryHolder::Archive => "the archive".to_owned(),
            HistoryHolder::Witness(position) => {
                let key = node.external_witnesses().nth(position).map(|(key, _)| key.name());
                format!("the witness {}", key.unwrap_or_default())
            }
        }
    }

    /// What the uploads or the submissions have shown: `Some(true)` after one has succeeded, on this node or on its leader,
    /// and `Some(false)` while they fail in a way that a newer copy would cause.
    fn has_agreed(self, node: &Node) -> Option<bool> {
        let (agrees, disagrees) = match self {
            HistoryHolder::Archive => {
                let archive = node.inner.archiving.archive()?;
                (!archive.size().is_empty(), archive.is_taken())
            }
            HistoryHolder::Witness(position) => {
                let (_, stats) = node.external_witnesses().nth(position)?;
                (
                    stats.cosigned_size.load(Ordering::Acquire) > 0,
                    stats.failing.load(Ordering::Relaxed),
                )
            }
        };
        (agrees || disagrees).then_some(agrees)
    }

    /// `None` if the source is not responding, is empty, or has nothing that can be trusted.
    async fn read(self, node: &Node) -> Option<SourceEnd> {
        let (base, log) = (node.base(), node.base().store.log());
        match self {
            HistoryHolder::Archive => {
                let bucket = &node.inner.archiving.archive()?.options.bucket;
                let cluster_id = log.identity().cluster_id;
                let owner = Owner { origin: base.keys.origin.clone(), cluster_id };
                let open_segment = log.sealed_records().len() as u32;
                bucket.archive_end(&owner, open_segment).await.ok()?.map(SourceEnd::Frame)
            }
            HistoryHolder::Witness(position) => {
                let checkpoint = base.publisher.witnessed_checkpoint(position).await?;
                Some(SourceEnd::TreeHead(checkpoint.size, checkpoint.root))
            }
        }
    }
}

pub(crate) struct CompareWithSources {
    /// The sources that have not agreed yet.
    sources: Vec<HistoryHolder>,
    /// Cancelled when the first attempt at each member has ended.
    members_greeted: CancellationToken,
    pauses: Backoff,
    /// The last agreed tree head when this node first served. A copy signs on while its sources are silent, and may outgrow them.
    signed_at_start: OnceLock<TreeSize>,
}

impl Node {
    /// Holds the first new leaf, and begins the comparisons that release it.
    pub(in crate::node) fn start_first_look(&self) {
        let archive = self.inner.archiving.archive().map(|_| HistoryHolder::Archive);
        let witnesses = (0..self.external_witnesses().count()).map(HistoryHolder::Witness);
        let members_greeted = CancellationToken::new();
        let (greeted, consensus) = (members_greeted.clone(), self.base().consensus.clone());
        let members = self.inner.members.other_members();
        if consensus.standing().first_look() == FirstLook::Expected {
            let has_start_entries = self.base().store.log().has_new_leaves();
            consensus.standing().set_first_look(FirstLook::Running { has_start_entries });
        }
        // Only the hellos matter. They are exchanged at the start, so that a silent member does not delay a later election.
        self.spawn("greet members", |_| async move {
            let greet = |id| {
                consensus.call(
                    id,
                    Lane::Control,
                    kind::STATUS,
                    Vec::new(),
                    Wait::Deadline(PROBE_TIMEOUT),
                )
            };
            join_all(members.into_iter().map(greet)).await;
            greeted.cancel();
        });
        let sources = archive.into_iter().chain(witnesses).collect();
        self.start_duty(CompareWithSources {
            sources,
            members_greeted,
            pauses: RETRY_PAUSES,
            signed_at_start: OnceLock::new(),
        });
    }

    /// As the leader of `term`, compares the log with one source. Returns whether that source agrees.
    async fn compare_with(
        &self,
        source: HistoryHolder,
        term: u64,
        signed_at_start: &OnceLock<TreeSize>,
    ) -> bool {
        let Some(end) = source.read(self).await else { return false };
        if end.is_in_log(self).await == Some(true) {
            return true;
        }
        // A deposed leader is behind, too, and no majority confirms it. A confirmed one has applied all that its cluster had
        // committed before the source was read.
        let (base, name) = (self.base(), source.name(self));
        while base.consensus.leader_barrier(term).await.is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let (applied, size) = (base.store.applied(), end.size());
        // A copy may end with writes that its ledger never committed, and its election has just committed them. They can
        // outnumber the entries that it lacks, so the source is measured against the last agreed tree head.
        let signed = signed_at_start.get().copied().unwrap_or(applied.published.0);
        let is_newer = size > signed && end.is_in_log(self).await == Some(false);
        if is_newer && source.has_agreed(self) != Some(true) {
            let own = applied.tree_size;
            let difference = if size > own { "" } else { ", which end differently" };
            let way_out = match self.inner.archiving.has_archive() {
                true => "stop every node, and recover the entries with `scribe restore`",
                false => {
                    "start from the newest copy instead, or give up the missing entries with `scribe repair --new-keys`"
                }
            };
            let reason = format!(
                "this node was started from an older copy of its directories, and appends and signs nothing: it has {own} \
                 entries, but {name} has {size}{difference}; if the ledger has other nodes that were not restored, start them, and replace \
                 this node (`scribe cluster replace`); otherwise {way_out}; see {MANUAL}"
            );
            base.consensus.standing().note_longer_history(&name, reason);
        }
        false
    }

    fn end_first_look(&self) {
        let base = self.base();
        if base.consensus.standing().first_look() != FirstLook::Ended {
            base.consensus.standing().set_first_look(FirstLook::Ended);
            // Entries from before the start may wait for their checkpoint.
            base.publisher.want(TreeSize::EMPTY);
        }
    }
}

impl Duty<Node> for CompareWithSources {
    const NAME: &'static str = "compare with sources";

    async fn step(&mut self, node: &Node) -> Step {
        let (base, standing) = (node.base(), node.base().consensus.standing());
        let keeps = |source: &HistoryHolder, agrees: bool| {
            if agrees {
                standing.note_agreement(&source.name(node));
            }
            !agrees
        };
        self.sources.retain(|source| keeps(source, source.has_agreed(node) == Some(true)));
        let is_first = standing.first_look() != FirstLook::Ended;
        let note_signed = || *self.signed_at_start.get_or_init(|| base.store.applied().published.0);
        if self.sources.is_empty() && !is_first {
            return Ok(Wake::never());
        }
        let new_leadership = base.new_leadership();
        let is_due = |source: &HistoryHolder| {
            is_first || base.consensus.may_append().is_err() || source.has_agreed(node).is_some()
        };
        let due = Vec::from_iter(self.sources.iter().copied().filter(is_due));
        let Some(term) = base.leading_term().filter(|_| is_first || !due.is_empty()) else {
            if node.inner.members.is_ready() {
                note_signed();
            }
            return Ok(new_leadership.or(Wake::after(POLL_INTERVAL)));
        };
        let attempts = async {
            let agreements = join_all(
                due.iter().map(|source| node.compare_with(*source, term, &self.signed_at_start)),
            )
            .await;
            self.members_greeted.cancelled().await;
            agreements
        };
        let impatience = async {
            tokio::time::sleep(PROBE_TIMEOUT).await;
            note_signed();
            node.end_first_look();
            std::future::pending().await
        };
        let agreements = tokio::select! {
            biased;
            // A first look that a new leadership interrupts begins again when this node next leads.
            () = new_leadership.0 => return Ok(Wake::now()),
            agreements = attempts => agreements,
            never = impatience => never,
        };
        note_signed();
        node.end_first_look();
        let has_agreed = |source: &HistoryHolder| {
            due.iter().zip(&agreements).any(|(asked, agrees)| asked == source && *agrees)
        };
        self.sources.retain(|source| keeps(source, has_agreed(source)));
        Ok(base.new_leadership().or(Wake::after(self.pauses.next_pause())))
    }
}
