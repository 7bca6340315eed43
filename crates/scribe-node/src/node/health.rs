//! The one assessment of a node: whether it can commit, sign, serve and archive, and why not. Pure.
//!
//! Readiness, the cluster's status, stepping down and the metrics all read it. `status.rs` gathers the inputs.

use std::time::Duration;

use crate::limits;

/// After so many failures in a row, a fault is no accident.
pub(crate) const FAILURES_MAX: u32 = 3;
/// A leader that has committed nothing for so long, while entries wait, is stuck.
const COMMIT_STALL_MAX: Duration = Duration::from_secs(5);
/// A follower that has applied nothing for so long, while it knows of entries, ends its watches. A write has 10 s.
const APPLY_STALL_MAX: Duration = Duration::from_secs(15);
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(limits::READY_BARRIER_MS);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ability {
    Commit,
    Sign,
    Serve,
    Archive,
}

impl Ability {
    /// Each with its name in `scribe_can`.
    pub(crate) const ALL: [(Ability, &str); 4] = [
        (Ability::Commit, "commit"),
        (Ability::Sign, "sign"),
        (Ability::Serve, "serve"),
        (Ability::Archive, "archive"),
    ];
}

/// What makes a node a worse leader. Each fault weighs more than all with a lower number together.
///
/// The number is the bit in a member's status (docs/format-wire.md). The gaps are for later faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Receipts wait for its syncs.
    SlowDisk = 1,
    /// No node could answer with proofs of latest, absent or complete.
    CannotSort = 2,
    /// It cannot read from its log what the archive needs next, or does not reach the store.
    CannotUpload = 5,
    /// It lacks the key of the archive's newest objects.
    LacksArchiveKey = 8,
    /// Its archive is not the ledger's.
    OtherArchive = 11,
    /// It cannot read its tree, or record a tree head: no receipts.
    CannotSign = 14,
    /// Entries wait in its log, and no majority takes them.
    CannotCommit = 16,
    /// Its disk is nearly full. A successor also has this fault if it is not ready.
    NotReady = 17,
    /// Conditions and idempotency keys need the key index.
    NoKeyIndex = 20,
    /// It has no record of what it signed last, so it takes no writes.
    KeysWithheld = 23,
    /// It stops, its disk hangs, it resyncs its log, or a majority has another tree. It never takes over.
    MustNotLead = 26,
}

/// What a node knows about itself. The default is a healthy follower. A text is the reason of a fault.
#[derive(Debug, Clone, Default)]
pub(crate) struct HealthInputs {
    pub(crate) leads: bool,
    pub(crate) is_leaving: bool,
    /// A task has panicked, the Raft core has stopped, or a sync has failed.
    pub(crate) failure: Option<String>,
    pub(crate) keys_withheld: Option<String>,
    /// It, or its leader, has proof that it is an older copy. That is no fault to step down for: every voter has the same log, and the next
    /// leader might not reach the source of the proof.
    pub(crate) halted: Option<String>,
    pub(crate) unsure_of_time: Option<String>,
    pub(crate) is_disk_stalled: bool,
    pub(crate) is_disk_full: bool,
    pub(crate) removed: Option<String>,
    pub(crate) resyncs: Option<String>,
    pub(crate) lacks_key_index: bool,
    pub(crate) lacks_leader: bool,
    /// It hears no leader or no majority. A read replica cannot read its archive.
    pub(crate) cut_off: Option<String>,
    /// For how long entries have waited without progress: on a leader for their commit, on a follower to be applied.
    pub(crate) stalled_for: Duration,
    pub(crate) unapplied_entries: u64,
    pub(crate) unapplied_entries_max: u64,
    /// Why it has not had all entries once since its start.
    pub(crate) catches_up: Option<String>,
    /// For how long it has waited for one committed entry.
    pub(crate) behind_for: Duration,
    pub(crate) is_outvoted: bool,
    pub(crate) lacks_signing_keys: Option<String>,
    /// Each of the following numbers counts failures in a row.
    pub(crate) failures_to_sign: u32,
    pub(crate) failures_to_forward: u32,
    /// Each was for a checkpoint that a majority has signed.
    pub(crate) failures_to_show: u32,
    /// It asked for cosignatures as the leader. It tries its own record only after a majority has answered.
    pub(crate) rounds_without_majority: u32,
    pub(crate) slow_records: u32,
    pub(crate) failures_to_sort: u32,
    pub(crate) failures_to_upload: u32,
    pub(crate) has_other_archive: bool,
    pub(crate) lacks_archive_key: bool,
    pub(crate) archive_problem: Option<String>,
}

#[derive(Debug)]
struct Inability {
    lacks: Ability,
    reason: String,
    /// Clients are better off at another node, or no node can help them.
    stops_traffic: bool,
}

/// What is wrong with a node, the gravest first.
#[derive(Debug)]
pub(crate) struct Assessment {
    inabilities: Vec<Inability>,
    /// Each with its failures in a row.
    faults: Vec<(Fault, u32)>,
}

impl Assessment {
    pub(crate) fn cannot(&self, ability: Ability) -> Option<&str> {
        self.inabilities.iter().find(|found| found.lacks == ability).map(|found| &*found.reason)
    }

    pub(crate) fn not_ready(&self) -> Option<&str> {
        self.inabilities.iter().find(|found| found.stops_traffic).map(|found| &*found.reason)
    }

    /// A failure counts as a fault if it has happened so many times in a row.
    pub(crate) fn faults(&self, failures: u32) -> Vec<Fault> {
        self.faults
            .iter()
            .filter(|(_, count)| *count >= failures)
            .map(|(fault, _)| *fault)
            .collect()
    }
}

fn reason_if(is_there: bool, reason: &str) -> Option<String> {
    is_there.then(|| reason.to_owned())
}

impl HealthInputs {
    /// Why a watch at this node would miss entries.
    pub(crate) fn misses_entries(&self) -> Option<String> {
        let is_stalled = !self.leads && self.stalled_for >= APPLY_STALL_MAX;
        let stalled = reason_if(
            is_stalled,
            "it hears the leader, but gets no entries: check links and their MTU",
        );
        self.removed.clone().or(self.cut_off.clone()).or(stalled)
    }

    fn is_stuck_leader(&self) -> bool {
        self.leads && self.stalled_for >= COMMIT_STALL_MAX
    }
}

pub(crate) fn assess(inputs: &HealthInputs) -> Assessment {
    use Ability::{Archive, Commit, Serve, Sign};
    let HealthInputs { unapplied_entries: unapplied, unapplied_entries_max: allowed, .. } = *inputs;
    let lags = (unapplied > allowed).then(|| {
        format!("{unapplied} log entries are not applied yet, at most {allowed} are allowed")
    });
    let is_behind = !inputs.leads && inputs.behind_for > CATCH_UP_TIMEOUT;
    let lacks_cosigners = inputs.leads && inputs.rounds_without_majority >= FAILURES_MAX;
    let stuck =
        "entries wait in its log, and no majority takes them: check disks, links and their MTU";
    let unheard =
        "it hears the leader, but its writes do not arrive there: check links and their MTU";
    let unrecorded = "it cannot record what it signs, or read its tree: look at its log, and at the free space of its key directory";
    let stops_traffic = [
        (Serve, reason_if(inputs.is_leaving, "the node is stopping")),
        (Serve, inputs.failure.clone()),
        (Commit, inputs.halted.clone().or(inputs.keys_withheld.clone())),
        (Commit, inputs.unsure_of_time.clone()),
        (Commit, reason_if(inputs.is_disk_stalled, "the disk finishes no write")),
        (Serve, inputs.removed.clone()),
        (Commit, inputs.resyncs.clone()),
        (
            Serve,
            reason_if(
                inputs.lacks_key_index,
                "the key index lacks segments and is being completed",
            ),
        ),
        (Commit, reason_if(inputs.lacks_leader, "no leader is known")),
        (Serve, inputs.misses_entries()),
        (Sign, inputs.lacks_signing_keys.clone()),
        (Commit, reason_if(inputs.is_stuck_leader(), stuck)),
        (Commit, reason_if(inputs.failures_to_forward >= FAILURES_MAX, unheard)),
        (Serve, lags),
        (Serve, inputs.catches_up.clone().filter(|_| !inputs.leads)),
        (Serve, reason_if(is_behind, "it has not caught up with the leader")),
        (Sign, reason_if(!inputs.leads && inputs.failures_to_show >= FAILURES_MAX, unrecorded)),
    ];
    // All nodes may share these. Reads must go on then, and so must writes that need no receipt.
    let keeps_traffic = [
        (Commit, inputs.failure.clone().or(inputs.removed.clone()).or(inputs.cut_off.clone())),
        (Commit, reason_if(inputs.leads && inputs.is_disk_full, "its disk is nearly full")),
        (Sign, inputs.halted.clone().or(inputs.keys_withheld.clone())),
        (Sign, reason_if(inputs.failures_to_sign > 0, unrecorded)),
        (Sign, reason_if(lacks_cosigners, "no majority of the voters cosigns")),
        (Archive, inputs.archive_problem.clone()),
    ];
    let all = (stops_traffic.into_iter().map(|found| (found, true)))
        .chain(keeps_traffic.into_iter().map(|found| (found, false)));
    let inability = |((lacks, reason), stops_traffic): ((Ability, Option<String>), bool)| {
        Some(Inability { lacks, reason: reason?, stops_traffic })
    };
    let lasting = |is_there: bool| if is_there { u32::MAX } else { 0 };
    let faults = vec![
        (Fault::MustNotLead, lasting(inputs.is_disk_stalled || inputs.is_outvoted)),
        (Fault::KeysWithheld, lasting(inputs.keys_withheld.is_some())),
        (Fault::NoKeyIndex, lasting(inputs.lacks_key_index)),
        (Fault::NotReady, lasting(inputs.is_disk_full)),
        (Fault::CannotCommit, lasting(inputs.is_stuck_leader())),
        (Fault::CannotSign, inputs.failures_to_sign),
        (Fault::OtherArchive, lasting(inputs.has_other_archive)),
        (Fault::LacksArchiveKey, lasting(inputs.lacks_archive_key)),
        (Fault::CannotUpload, inputs.failures_to_upload),
        (Fault::CannotSort, inputs.failures_to_sort),
        (Fault::SlowDisk, inputs.slow_records),
    ];
    Assessment { inabilities: all.filter_map(inability).collect(), faults }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the node cannot do, and whether it is ready.
    fn verdict(inputs: HealthInputs) -> (Vec<&'static str>, bool) {
        let found = assess(&inputs);
        let lacking =
            Ability::ALL.into_iter().filter(|(ability, _)| found.cannot(*ability).is_some());
        (lacking.map(|(_, name)| name).collect(), found.not_ready().is_none())
    }

    #[test]
    fn fault_that_all_nodes_may_share_makes_none_unready() {
        assert_eq!(verdict(HealthInputs::default()), (vec![], true));
        for leads in [false, true] {
            let archive_problem = Some("the store is away".to_owned());
            let shared = HealthInputs {
                leads,
                failures_to_sign: 9,
                archive_problem,
                ..HealthInputs::default()
            };
            assert_eq!(verdict(shared), (vec!["sign", "archive"], true));
        }
        let full = HealthInputs { leads: true, is_disk_full: true, ..HealthInputs::default() };
        assert_eq!(assess(&full).faults(FAILURES_MAX), [Fault::NotReady]);
        assert_eq!(verdict(full), (vec!["commit"], true));
    }

    #[test]
    fn leader_without_cosigners_cannot_sign_and_keeps_leading() {
        let inputs = |leads| HealthInputs {
            leads,
            rounds_without_majority: FAILURES_MAX,
            ..HealthInputs::default()
        };
        assert_eq!(verdict(inputs(true)), (vec!["sign"], true));
        assert_eq!(assess(&inputs(true)).faults(FAILURES_MAX), []);
        assert_eq!(verdict(inputs(false)), (vec![], true));
    }

    #[test]
    fn follower_that_cannot_record_what_the_others_sign_is_not_ready() {
        let inputs = HealthInputs { failures_to_show: FAILURES_MAX, ..HealthInputs::default() };
        assert_eq!(verdict(inputs), (vec!["sign"], false));
    }

    #[test]
    fn heartbeats_without_entries_are_no_health() {
        let stalled = |leads, seconds| HealthInputs {
            leads,
            stalled_for: Duration::from_secs(seconds),
            ..HealthInputs::default()
        };
        assert_eq!(verdict(stalled(true, 4)), (vec![], true));
        assert_eq!(verdict(stalled(true, 5)), (vec!["commit"], false));
        assert_eq!(assess(&stalled(true, 5)).faults(FAILURES_MAX), [Fault::CannotCommit]);
        assert!(stalled(false, 14).misses_entries().is_none());
        assert!(stalled(false, 15).misses_entries().is_some());
    }
}
