//! Shows the members of a cluster, and says what is wrong with them.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use scribe_client::wire::{Cluster, Format, Member, MemberLink, MemberRole, RaftRole};

const CLOCK_DIFFERS_MS: i64 = 10_000;
const ROOT_DIGITS: usize = 16;

/// Why no write is possible, if so.
pub(crate) fn unserved(cluster: &Cluster) -> Option<String> {
    let voters = || cluster.members.iter().filter(|member| member.role == MemberRole::Voter);
    let (all, up) = (voters().count(), voters().filter(|member| member.reachable).count());
    if all == 0 {
        return Some("this node knows of no voter".to_owned());
    }
    if up * 2 <= all {
        let needed = all / 2 + 1;
        return Some(format!(
            "nothing can be written: {up} of {all} voters answer, a majority is {needed}"
        ));
    }
    if cluster.failures_tolerated == 0
        && let Some(leader) = voters().find(|member| Some(member.node_id) == cluster.leader)
        && let Some(reason) = &leader.not_ready
    {
        return Some(format!("writes may fail, because the leader is not ready: {reason}"));
    }
    // A node that was removed lists only itself, and an older copy follows no leader even if it sees one.
    let is_apart = match (&cluster.members[..], cluster.leader) {
        ([only], Some(leader)) => leader != only.node_id,
        (members, None) => members.iter().any(|member| member.state == Some(RaftRole::Leader)),
        _ => false,
    };
    if is_apart && let Some(reason) = &cluster.node.reason {
        return Some(format!("nothing can be written at this node: {reason}"));
    }
    let no_leader = cluster.leader.is_none();
    no_leader.then(|| "nothing can be written: no leader is known".to_owned())
}

/// The highest log index that a member has applied, and that is therefore committed.
pub(crate) fn committed(cluster: &Cluster) -> u64 {
    cluster.members.iter().filter_map(|member| member.last_applied).max().unwrap_or(0)
}

/// Why the next node must not be stopped yet. Each member must have applied the log up to `committed`.
pub(crate) fn unsettled(cluster: &Cluster, committed: u64) -> Vec<String> {
    let members = cluster.members.iter().filter_map(|member| {
        let id = member.node_id;
        match &member.not_ready {
            _ if !member.reachable => Some(format!("node {id} is not responding")),
            Some(reason) => Some(format!("node {id} is not ready: {reason}")),
            None => (member.last_applied.unwrap_or(0) < committed)
                .then(|| format!("node {id} has not caught up")),
        }
    });
    unserved(cluster).into_iter().chain(members).collect()
}

/// The table of members without their addresses, so that it fits 80 columns, and everything that is wrong with them.
pub(crate) fn show_with_remarks(cluster: &Cluster) -> String {
    let differ = diverged(&cluster.members).map(|(left, right)| {
        format!("error: nodes {left} and {right} have the same tree size and different roots")
    });
    let remarks = remarks(cluster).into_iter().chain(unserved(cluster)).chain(differ);
    remarks.fold(table(cluster, 9), |text, remark| text + &remark + "\n")
}

pub(crate) fn show(cluster: &Cluster) -> String {
    table(cluster, 10)
}

/// A line for each member that answered: its lag, and its round trip from the node that was asked.
pub(crate) fn links(cluster: &Cluster, links: &[MemberLink]) -> String {
    let (mut text, asked) = (String::new(), cluster.node.node_id);
    for link in links.iter().filter(|_| cluster.members.len() > 1) {
        let lag = link
            .lag_bytes
            .map_or_else(|| "unknown".to_owned(), |lag| indicatif::HumanBytes(lag).to_string());
        let _ = write!(text, "node {}: lag {lag}", link.node_id);
        if let Some(us) = link.round_trip_us {
            let _ =
                write!(text, ", round trip from node {asked}: {}.{} ms", us / 1_000, us / 100 % 10);
        }
        text.push('\n');
    }
    text
}

/// A line for each member that says what it can do.
pub(crate) fn abilities(links: &[MemberLink]) -> String {
    let line = |link: &MemberLink| {
        let can = link.can?;
        let all = [
            ("commit", Some(can.commit)),
            ("sign", Some(can.sign)),
            ("serve", Some(can.serve)),
            ("archive", can.archive),
        ];
        let part = |(verb, is_able): (&str, bool)| {
            let names = all.iter().filter(|(_, has)| *has == Some(is_able)).map(|(name, _)| *name);
            Some(format!(
                "{verb} {}",
                Some(Vec::from_iter(names)).filter(|names| !names.is_empty())?.join(", ")
            ))
        };
        let parts = Vec::from_iter([("can", true), ("cannot", false)].into_iter().filter_map(part));
        let hint = if can.archive == Some(false) {
            " (ask `scribe archive status` at the leader)"
        } else {
            ""
        };
        Some(format!("node {} {}{hint}\n", link.node_id, parts.join("; ")))
    };
    links.iter().filter_map(line).collect()
}

/// The ledger's format level, and the members grouped by version.
pub(crate) fn versions(cluster: &Cluster, format: &Format) -> String {
    let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for member in &cluster.members {
        let Some(version) = &member.version else { continue };
        let known = format.members.iter().find(|known| known.node_id == member.node_id);
        let group = groups.entry((version, known.map(|known| known.level_max))).or_default();
        group.push(member.node_id.to_string());
    }
    let mut text = format!("format level: {}\n", format.level);
    for ((version, known), ids) in groups {
        let nodes = if ids.len() == 1 { "node" } else { "nodes" };
        let known = match known {
            Some(known) if known < format.level => format!(" (up to level {known}: upgrade it)"),
            Some(known) => format!(" (up to level {known})"),
            None => String::new(),
        };
        let _ = writeln!(text, "version {version}{known}: {nodes} {}", ids.join(", "));
    }
    text
}

fn table(cluster: &Cluster, columns: usize) -> String {
    let heads =
        ["NODE", "ROLE", "STATE", "TERM", "APPLIED", "LAG", "SIZE", "ROOT", "REACHABLE", "ADDRESS"];
    let mut rows = vec![heads.map(str::to_owned)];
    rows.extend(cluster.members.iter().map(row));
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let widths: [usize; 10] = std::array::from_fn(width);
    let mut text = String::new();
    for row in &rows {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(widths).take(columns) {
            let _ = write!(line, "{cell:<width$}  ");
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    let _ = writeln!(text, "failures tolerated: {}", cluster.failures_tolerated);
    text
}

fn row(member: &Member) -> [String; 10] {
    let number =
        |value: Option<u64>| value.map_or_else(|| "-".to_owned(), |value| value.to_string());
    let root = member.root.as_ref().map(ToString::to_string);
    let root = root.map_or_else(|| "-".to_owned(), |root| root.chars().take(ROOT_DIGITS).collect());
    [
        member.node_id.to_string(),
        member.role.to_string(),
        member.state.as_ref().map_or("-", RaftRole::as_str).to_owned(),
        number(member.term),
        number(member.last_applied),
        number(member.lag),
        number(member.tree_size),
        root,
        if member.reachable { "yes" } else { "no" }.to_owned(),
        format!("http {} raft {}", member.http_addr, member.raft_addr),
    ]
}

pub(crate) fn remarks(cluster: &Cluster) -> Vec<String> {
    let mut remarks = Vec::new();
    if cluster.leader.is_none() {
        remarks.push(format!(
            "warning: node {} knows no leader: nothing can be written now",
            cluster.node.node_id
        ));
    }
    for member in &cluster.members {
        let id = member.node_id;
        if let Some(error) = &member.error {
            remarks.push(format!("node {id} is not responding: {error}"));
        }
        if let Some(reason) = &member.not_ready {
            remarks.push(format!("node {id} is not ready: {reason}"));
        }
        if let Some(ahead_ms) = member.clock_ahead_ms.filter(|ms| ms.abs() > CLOCK_DIFFERS_MS) {
            let way = if ahead_ms > 0 { "ahead of" } else { "behind" };
            remarks.push(format!(
                "warning: the clock of node {id} is {} s {way} the ledger's time; entries do not follow it, but set it right",
                ahead_ms.abs() / 1_000
            ));
        }
        if let Some(catch_up) = &member.catch_up {
            let percent = catch_up.done_bytes * 100 / catch_up.total_bytes.max(1);
            remarks.push(format!(
                "node {id} fetches sealed segments: {percent} % of {} bytes",
                catch_up.total_bytes
            ));
        }
        if let Some(mending) = &member.mending {
            let percent = mending.done_bytes * 100 / mending.total_bytes.max(1);
            remarks.push(format!(
                "node {id} repairs damaged segments: {percent} % of {} bytes",
                mending.total_bytes
            ));
        }
    }
    if let Some(warning) = &cluster.warning {
        remarks.push(format!("warning: {warning}"));
    }
    remarks
}

/// Two members that hold different ledgers.
pub(crate) fn diverged(members: &[Member]) -> Option<(u64, u64)> {
    members.iter().enumerate().find_map(|(at, left)| {
        let other = members[at + 1..].iter().find(|right| {
            left.tree_size.is_some()
                && left.tree_size == right.tree_size
                && left.root.is_some()
                && right.root.is_some()
                && left.root != right.root
        })?;
        Some((left.node_id, other.node_id))
    })
}

#[cfg(test)]
mod tests {
    use scribe_client::wire::Health;

    use super::*;

    fn member(node_id: u64, tree_size: Option<u64>, root: Option<&str>) -> Member {
        let json = serde_json::json!({
            "node_id": node_id, "role": "voter", "raft_addr": format!("10.0.0.{node_id}:9001"),
            "http_addr": format!("10.0.0.{node_id}:8001"), "reachable": tree_size.is_some(),
            "state": tree_size.map(|_| "follower"), "tree_size": tree_size, "root": root, "last_applied": tree_size,
            "lag": tree_size.map(|_| 0), "term": tree_size.map(|_| 3),
            "error": tree_size.is_none().then_some("connection refused"),
        });
        serde_json::from_value(json).unwrap()
    }

    fn cluster(members: Vec<Member>) -> Cluster {
        Cluster {
            node: Health {
                status: "ok".to_owned(),
                reason: None,
                node_id: 1,
                is_leader: false,
                current_leader: None,
                state: RaftRole::Follower,
                last_log_index: None,
                last_applied: None,
                current_term: 3,
            },
            leader: None,
            members,
            failures_tolerated: 1,
            format: Format::new(7, Vec::new()),
            links: Vec::new(),
            warning: None,
        }
    }

    #[test]
    fn removed_node_takes_no_writes() {
        let mut seen = cluster(vec![member(1, Some(12), None)]);
        (seen.leader, seen.node.reason) = (Some(2), Some("it was removed".to_owned()));
        assert!(unserved(&seen).unwrap().ends_with("it was removed"));
    }

    #[test]
    fn node_that_follows_no_leader_does_not_speak_for_the_cluster() {
        let mut seen = cluster(vec![member(1, Some(12), None), member(2, Some(12), None)]);
        seen.members[1].state = Some(RaftRole::Leader);
        (seen.leader, seen.node.reason) = (None, Some("an older copy".to_owned()));
        assert_eq!(unserved(&seen).unwrap(), "nothing can be written at this node: an older copy");
    }

    #[test]
    fn unreachable_member_is_a_row_of_dashes_and_a_remark() {
        let root = "ab".repeat(32);
        let seen = cluster(vec![member(1, Some(12), Some(&root)), member(2, None, None)]);
        assert_eq!(
            show(&seen),
            "\
NODE  ROLE   STATE     TERM  APPLIED  LAG  SIZE  ROOT              REACHABLE  ADDRESS
1     voter  follower  3     12       0    12    abababababababab  yes        http 10.0.0.1:8001 raft 10.0.0.1:9001
2     voter  -         -     -        -    -     -                 no         http 10.0.0.2:8001 raft 10.0.0.2:9001
failures tolerated: 1
"
        );
        assert_eq!(
            remarks(&seen),
            [
                "warning: node 1 knows no leader: nothing can be written now",
                "node 2 is not responding: connection refused"
            ]
        );
    }

    #[test]
    fn unsettled_and_unserved_clusters_are_told_apart() {
        let root = "ab".repeat(32);
        let up = |id| member(id, Some(12), Some(&root));
        let down = |id| member(id, None, None);
        let with = |members, leader| Cluster { leader, ..cluster(members) };
        let well = with(vec![up(1), up(2), up(3)], Some(1));
        assert_eq!((unserved(&well), unsettled(&well, 12)), (None, vec![]));
        let one_down = with(vec![up(1), up(2), down(3)], Some(1));
        assert_eq!(unserved(&one_down), None);
        assert_eq!(unsettled(&one_down, 12), ["node 3 is not responding"]);
        // The leader is still named, and can do nothing.
        let two_down = with(vec![up(1), down(2), down(3)], Some(1));
        let reason = unserved(&two_down).unwrap();
        assert!(reason.contains("1 of 3 voters answer"), "{reason}");
        assert!(unserved(&with(vec![up(1)], None)).is_some());
        let mut lags = with(vec![up(1), member(2, Some(11), Some(&root))], Some(1));
        assert_eq!(unsettled(&lags, committed(&lags)), ["node 2 has not caught up"]);
        assert_eq!(unsettled(&lags, 11), [""; 0]);
        lags.members[0].not_ready = Some("its disk is nearly full".to_owned());
        lags.failures_tolerated = 0;
        assert!(unserved(&lags).unwrap().contains("nearly full"));
    }

    #[test]
    fn different_roots_at_one_size_are_found() {
        let (one, other) = ("ab".repeat(32), "cd".repeat(32));
        let (one, other) = (one.as_str(), other.as_str());
        assert_eq!(
            diverged(&[member(1, Some(5), Some(one)), member(2, Some(6), Some(other))]),
            None
        );
        assert_eq!(diverged(&[member(1, None, None), member(2, None, None)]), None);
        let members =
            [member(1, Some(5), Some(one)), member(2, None, None), member(3, Some(5), Some(other))];
        assert_eq!(diverged(&members), Some((1, 3)));
    }
}
