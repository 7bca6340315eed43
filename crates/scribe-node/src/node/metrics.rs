//! All metrics of a node.
//!
//! Values are read on request, so they cost a write nothing. Names end in their unit; counters in `_total`.

use std::sync::atomic::{AtomicU64, Ordering};

use scribe_protocol::metrics::Scrape;

use super::health::Ability;
use super::{ExternalWitnessStats, Node};
use crate::cluster::peer::{PeerStats, ServerStats};

/// Reads every metric of a node.
pub fn scrape(node: &Node) -> Scrape {
    let mut scrape = Scrape::default();
    let out = &mut scrape;
    let health = node.health();
    let published = node.checkpoint().map_or(0, |published| published.size.get());
    let last_log_index = health.last_log_index.map_or(0, |index| index.0);
    let last_applied = health.last_applied.map_or(0, |index| index.0);
    out.add(
        "scribe_tree_size_leaves Leaves applied on this node",
        node.base().applied_size().get(),
    );
    out.add("scribe_published_size_leaves Leaves covered by the newest checkpoint", published);
    out.add("scribe_format_level Format level of the ledger", node.base().format_level().get());
    let known = super::FormatLevel::KNOWN.get();
    out.add("scribe_format_level_max Highest format level that this node knows", known);
    out.add("scribe_raft_term Current Raft term", health.current_term);
    out.add("scribe_raft_is_leader 1 if this node believes it leads", health.is_leader);
    out.add("scribe_raft_last_log_index Last Raft log index in the log", last_log_index);
    out.add("scribe_raft_last_applied_log_index Last Raft log index applied", last_applied);
    let assessment = node.assessment();
    out.add("scribe_ready 1 if the node should be sent traffic", assessment.not_ready().is_none());
    let abilities = Ability::ALL.into_iter().filter(|(ability, _)| match ability {
        Ability::Serve => true,
        Ability::Commit | Ability::Sign => !node.base().is_read_replica(),
        Ability::Archive => node.inner.archiving.has_archive() && !node.base().is_read_replica(),
    });
    let can = abilities.map(|(ability, name)| (name, assessment.cannot(ability).is_none()));
    out.add_each(
        "scribe_can 1 if the node knows of nothing that keeps it from this work",
        "what",
        can,
    );
    let log = node.log_stats();
    out.add("scribe_log_written_bytes_total Bytes written to the log", log.bytes_written);
    out.add("scribe_log_frames_total Frames written to the log", log.frames_written);
    out.add("scribe_log_syncs_total Syncs of the log", log.syncs);
    out.add("scribe_log_sync_microseconds_total Time spent in syncs of the log", log.sync_us_total);
    let sequencer = node.sequencer_stats();
    for (head, counter) in [
        ("scribe_sequencer_frames_total Frames proposed", &sequencer.frames),
        ("scribe_sequencer_leaves_total Leaves proposed", &sequencer.leaves),
        (
            "scribe_sequencer_rewinds_total Times the sequencer proposed its frames again",
            &sequencer.rewinds,
        ),
        ("scribe_sequencer_overloaded_total Writes not admitted", &sequencer.overloaded),
        ("scribe_sequencer_refusals_total Writes whose condition failed", &sequencer.refusals),
        ("scribe_sequencer_replays_total Outcomes replayed by idempotency key", &sequencer.replays),
    ] {
        out.add(head, load(counter));
    }
    out.add(
        "scribe_sequencer_waiting_bytes Bytes of writes admitted and not answered",
        node.admitted_bytes() as u64,
    );
    out.add("scribe_sealed_segments Sealed segments", node.sealed_segments() as u64);
    out.add("scribe_result_disagreements_total Pages of signed results for which another voter found something else",
        node.inner.proofs.result_disagreements(),
    );
    sealed_bytes(out, node);
    repairs(out, node);
    let head = "scribe_duty_failures_total Steps of a background task that failed, and are retried";
    out.add_each(head, "duty", node.base().tasks.failures());
    out.add(
        "scribe_restoring 1 while this node resyncs the lost end of its log, and does not vote",
        node.consensus().restoring().is_some(),
    );
    out.add(
        "scribe_votes_withheld_total Votes and leadership that this node refused meanwhile",
        load(node.consensus().votes_withheld()),
    );
    out.add(
        "scribe_disk_free_bytes Free bytes on the data directory's file system",
        node.free_bytes(),
    );
    out.add("scribe_disk_full 1 while writes are refused for lack of space", node.disk_full());
    let columns = node.base().store.column_stats();
    out.add(
        "scribe_column_segments Sealed segments that have columns for queries",
        columns.segments,
    );
    out.add("scribe_column_bytes Size of those columns", columns.bytes);
    out.add("scribe_column_missing_segments Sealed segments that have no columns yet, so that queries scan them",
        columns.missing,
    );
    out.add("scribe_column_unsuited_segments Sealed segments whose values do not suit columns, so that queries scan them", columns.unsuited);
    out.add("scribe_column_overflowed_rows Events with more members than their segment's columns hold, so that queries read them", columns.overflowed_rows);
    out.add(
        "scribe_column_open_bytes Size of the columns that are in memory for the open segment",
        columns.open_bytes,
    );
    out.add("scribe_column_evicted_bytes Size of the evicted segments that building columns may have to read from the archive",
        node.base().store.evicted_bytes_for_columns(),
    );
    archive(out, node);
    erasures(out, node);
    out.add(
        "scribe_clock_ahead_seconds This machine's clock minus the ledger's time",
        node.clock_ahead_ms() / 1_000,
    );
    out.add("scribe_entries_ahead_seconds Time of the newest entry minus the ledger's time, if it is later: a clock was wrong \
         once",
        node.entries_ahead_ms() / 1_000,
    );
    out.add(
        "scribe_signer_list_outdated 1 if the signer list names other keys than the ledger's and its voters'",
        node.base().publisher.is_list_outdated(),
    );
    cluster(out, node);
    external_witnesses(out, node);
    scrape
}

fn sealed_bytes(out: &mut Scrape, node: &Node) {
    let log = node.base().store.log();
    let plain = log.plain_bytes_here();
    let stored = log.sealed_bytes_here();
    out.add("scribe_sealed_stored_bytes Bytes that sealed segments take on this disk", stored);
    out.add("scribe_sealed_plain_bytes Bytes of the same segments without packing", plain);
}

fn erasures(out: &mut Scrape, node: &Node) {
    let stats = node.inner.erasing.erasure_stats();
    for (head, value) in [
        (
            "scribe_erasure_pending_seconds Age of the oldest erasure that is not done; 0 without one",
            node.inner.erasing.erasure_pending().as_secs(),
        ),
        (
            "scribe_erasure_request_waiting_seconds For how long the oldest request that waits could have been confirmed; 0 without one",
            node.inner.erasing.request_waiting().as_secs(),
        ),
        (
            "scribe_erasure_open_orders Orders with values that a hold has kept, and no longer keeps",
            load(&stats.open_orders),
        ),
        (
            "scribe_erasure_interval_seconds The setting `erase_interval`",
            node.base().options.erase_interval_ms / 1_000,
        ),
        (
            "scribe_erasure_rewritten_bytes_total Bytes of segments that erasures rewrote on this node",
            load(&stats.rewritten_bytes),
        ),
        (
            "scribe_erasure_archive_rewritten_bytes_total Bytes of the archive that this node rewrote for erasures",
            load(&stats.archive_rewritten_bytes),
        ),
        (
            "scribe_retention_stopped 1 while retention waits for `scribe retention run`",
            node.inner.erasing.retention_problem().is_some().into(),
        ),
    ] {
        out.add(head, value);
    }
}

/// Damage found, and what became of it.
fn repairs(out: &mut Scrape, node: &Node) {
    let (scrub, repaired) = (node.scrub_stats(), node.repair_stats());
    for (head, counter) in [
        ("scribe_scrub_bytes_total Bytes of sealed segments checked by the scrubber", &scrub.bytes),
        ("scribe_scrub_damaged_total Times a sealed segment was found damaged", &scrub.damaged),
        (
            "scribe_scrub_unreadable_total Times a sealed segment could not be read",
            &scrub.unreadable,
        ),
        (
            "scribe_damaged_segments_total Sealed segments found damaged or missing",
            &repaired.segments_damaged,
        ),
        ("scribe_mended_segments_total Sealed segments repaired", &repaired.segments_repaired),
        ("scribe_mended_bytes_total Bytes of repaired segments", &repaired.repaired_bytes),
        (
            "scribe_mended_tree_segments_total Segments whose tree hashes were rebuilt",
            &repaired.tree_segments_rebuilt,
        ),
        ("scribe_mend_failures_total Failed attempts at a repair", &repaired.failures),
        (
            "scribe_mended_indexes_total Times the key index was completed or rebuilt",
            &repaired.indexes_repaired,
        ),
    ] {
        out.add(head, load(counter));
    }
    out.add("scribe_index_damaged 1 while the key index is damaged or lacks segments, and is being repaired",
        node.index_is_damaged(),
    );
    let (done, total) = repaired.progress();
    out.add("scribe_mending_done_bytes Bytes repaired of the segments that are damaged now", done);
    out.add("scribe_mending_bytes Bytes of the segments that are damaged now", total);
}

/// Metrics of the archive; none without one.
fn archive(out: &mut Scrape, node: &Node) {
    if node.inner.archiving.archive_record().is_some() {
        out.add("scribe_archive_setting_differs 1 while this node's `archive` is not the place that the ledger has recorded",
            u64::from(node.inner.archiving.differs_from_record().is_some()),
        );
    }
    if let Some((evicted, reads)) = node.inner.archiving.evicted() {
        let scrub = node.inner.archiving.scrub_findings();
        let damaged = scrub.damaged.lock().len() as u64;
        for (head, value) in [
            (
                "scribe_archive_scrubbed_segments_total Segments that the scrub has read from the archive, and found good",
                load(&scrub.good_segments),
            ),
            (
                "scribe_archive_damaged_segments Segments whose copy in the archive the scrub has found damaged",
                damaged,
            ),
            (
                "scribe_evicted_segments Sealed segments whose entries are read from the archive",
                evicted as u64,
            ),
            ("scribe_evicted_reads_total Reads of evicted segments", load(&reads.reads)),
            (
                "scribe_evicted_read_microseconds_total Time that reads of evicted segments took",
                load(&reads.reads_us),
            ),
        ] {
            out.add(head, value);
        }
    }
    if let Some(age) = node.inner.archiving.follow_age() {
        out.add(
            "scribe_copy_age_seconds How long ago this read replica last had all of the archive",
            age.as_secs(),
        );
    }
    let (Some(status), Some(stats)) =
        (node.inner.archiving.archive_status(), node.inner.archiving.archive_stats())
    else {
        return;
    };
    for (head, value) in [
        ("scribe_archive_size_leaves Leaves that the archive holds", status.size.get()),
        (
            "scribe_archive_behind_seconds How long the oldest entry has waited for the archive",
            status.behind_ms / 1_000,
        ),
        (
            "scribe_archive_failing 1 while archiving is stalled",
            u64::from(status.problem.is_some()),
        ),
        (
            "scribe_archive_taken 1 while another copy of the ledger has the archive's next name",
            u64::from(status.taken),
        ),
        (
            "scribe_archive_incomplete 1 while the archive lacks objects that no member can create again",
            u64::from(status.incomplete),
        ),
        (
            "scribe_archive_failures_total Requests to the object store that failed",
            load(&stats.failures),
        ),
        (
            "scribe_archive_sent_bytes_total Bytes of objects sent to the object store",
            load(&stats.sent_bytes),
        ),
        (
            "scribe_archive_received_bytes_total Bytes of objects received from the object store",
            load(&stats.received_bytes),
        ),
    ] {
        out.add(head, value);
    }
    if let Some((stored, plain)) = node.inner.archiving.archive_bytes() {
        out.add("scribe_archive_stored_bytes Bytes that the log takes in the archive", stored);
        out.add("scribe_archive_plain_bytes The same before packing and encryption", plain);
    }
    let requests = [("put", &stats.puts), ("get", &stats.gets), ("list", &stats.lists)];
    let requests = requests.map(|(kind, counter)| (kind, load(counter)));
    out.add_each("scribe_archive_requests_total Requests to the object store", "kind", requests);
}

/// Metrics of external witnesses. Only the leader submits checkpoints, so only it has all values.
fn external_witnesses(out: &mut Scrape, node: &Node) {
    let mut each = |head: &'static str, read: fn(&ExternalWitnessStats) -> u64| {
        let witnesses = node.external_witnesses();
        let values = witnesses.map(|(witness, stats)| (witness.name(), read(stats)));
        out.add_each(head, "witness", values);
    };
    each(
        "scribe_outside_witness_cosigned_size_leaves Largest tree size that a witness cosigned",
        |stats| load(&stats.cosigned_size),
    );
    each(
        "scribe_outside_witness_cosigned_timestamp_seconds When the witness cosigned it, by its own clock",
        |stats| load(&stats.cosigned_at_s),
    );
    each(
        "scribe_outside_witness_failures_total Submissions that brought no cosignature",
        |stats| load(&stats.failures),
    );
    each(
        "scribe_outside_witness_forks_total Submissions refused because the witness holds a divergent history of this ledger",
        |stats| load(&stats.forks),
    );
    each(
        "scribe_outside_witness_failing 1 if the last submission brought no cosignature",
        |stats| u64::from(stats.failing.load(Ordering::Relaxed)),
    );
}

fn cluster(out: &mut Scrape, node: &Node) {
    let consensus = node.consensus();
    let own = consensus.node_id();
    let members = consensus.members();
    let voters = members.iter().filter(|member| member.voter).count() as u64;
    let itself = members.iter().find(|member| member.node_id == own);
    let (fetched, to_fetch) = consensus.catch_up().bytes();
    out.add(
        "scribe_cluster_members Members this node knows of, itself among them",
        members.len() as u64,
    );
    out.add("scribe_cluster_voters Voters this node knows of, itself among them", voters);
    if let Some(tolerated) = node.inner.members.failures_tolerated() {
        out.add("scribe_cluster_failures_tolerated On the leader: voters that may still fail before writes stop", tolerated);
    }
    out.add("scribe_cluster_is_member 1 if this node is a member", itself.is_some());
    out.add(
        "scribe_cluster_is_voter 1 if this node is a voter",
        itself.is_some_and(|member| member.voter),
    );
    out.add(
        "scribe_catch_up_fetched_bytes Bytes of segments fetched in the current or last transfer",
        fetched,
    );
    out.add(
        "scribe_catch_up_bytes Bytes of segments to fetch in the current or last transfer",
        to_fetch,
    );
    let matched = members
        .iter()
        .filter(|member| member.node_id != own)
        .filter_map(|member| Some((member.node_id, member.matched?.0)));
    out.add_each(
        "scribe_peer_matched_log_index Last log index a peer is known to have; on the leader alone",
        "peer",
        matched,
    );
    calls(out, &consensus.peer_stats());
    if let Some(stats) = node.peer_server_stats() {
        answers(out, &stats);
    }
}

/// Connections from this node to its peers.
fn calls(out: &mut Scrape, peers: &[PeerStats]) {
    let mut each = |head: &'static str, read: fn(&PeerStats) -> u64| {
        out.add_each(head, "peer", peers.iter().map(|peer| (peer.target, read(peer))));
    };
    each("scribe_peer_connections_opened_total Connections ever opened to a peer", |peer| {
        peer.connections_opened
    });
    each("scribe_peer_connections_open Open connections to a peer", |peer| peer.connections_open);
    each("scribe_peer_calls_total Calls to a peer", |peer| peer.calls);
    each("scribe_peer_call_failures_total Calls to a peer that got no answer", |peer| {
        peer.failures
    });
    each("scribe_peer_sent_bytes_total Bytes sent to a peer, before encryption", |peer| {
        peer.bytes_sent
    });
    each("scribe_peer_received_bytes_total Bytes received from a peer, after decryption", |peer| {
        peer.bytes_received
    });
    each(
        "scribe_peer_last_call_microseconds How long the last answered call to a peer took",
        |peer| peer.last_rtt_us,
    );
}

/// Connections from other nodes to this one.
fn answers(out: &mut Scrape, stats: &ServerStats) {
    for (head, value) in [
        (
            "scribe_peer_server_connections_accepted_total Connections accepted from other nodes",
            stats.accepted,
        ),
        ("scribe_peer_server_connections_open Open connections from other nodes", stats.open),
        ("scribe_peer_server_handshaking Connections in their handshake", stats.handshaking),
        ("scribe_peer_server_requests_total Requests of other nodes", stats.requests),
        (
            "scribe_peer_server_displaced_total Connections closed to make room for newer ones",
            stats.displaced,
        ),
        (
            "scribe_peer_server_received_bytes_total Bytes received on connections from other nodes",
            stats.bytes_received,
        ),
        (
            "scribe_peer_server_sent_bytes_total Bytes sent on connections from other nodes",
            stats.bytes_sent,
        ),
    ] {
        out.add(head, value);
    }
    let refused = stats.refused.iter().map(|(code, count)| (code.name(), *count));
    out.add_each(
        "scribe_peer_server_refused_total Connections refused, by reason",
        "reason",
        refused,
    );
}

fn load(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_peer_has_a_line_under_one_head() {
        let peer = |target, calls| PeerStats {
            target,
            connections_opened: 1,
            connections_open: 1,
            calls,
            failures: 0,
            bytes_sent: 0,
            bytes_received: 0,
            last_rtt_us: 0,
        };
        let mut out = Scrape::default();
        calls(&mut out, &[peer(2, 7), peer(3, 9)]);
        assert!(out.into_text().contains(
            "# HELP scribe_peer_calls_total Calls to a peer\n# TYPE scribe_peer_calls_total counter\n\
             scribe_peer_calls_total{peer=\"2\"} 7\nscribe_peer_calls_total{peer=\"3\"} 9\n"
        ));
        let mut none = Scrape::default();
        calls(&mut none, &[]);
        assert_eq!(none.into_text(), "");
    }
}
