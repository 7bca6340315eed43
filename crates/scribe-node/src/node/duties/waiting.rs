//! Logs what a node waits for, and repeats it while the node waits.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use crate::consensus::NodeId;
use crate::node::Node;
use crate::node::base::duty::{Duty, Step, Wake};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A shorter wait is a normal start or election.
const QUIET: Duration = Duration::from_secs(10);
const REPEAT: Duration = Duration::from_secs(60);

#[derive(Debug, PartialEq, Eq)]
enum Line {
    None,
    Waits,
    Over,
}

#[derive(Debug, Default)]
struct Pace {
    since: Option<Instant>,
    logged: Option<Instant>,
}

impl Pace {
    fn line(&mut self, waits: bool, now: Instant) -> Line {
        if !waits {
            self.since = None;
            return match self.logged.take() {
                Some(_) => Line::Over,
                None => Line::None,
            };
        }
        let since = *self.since.get_or_insert(now);
        let due = match self.logged {
            Some(logged) => now >= logged + REPEAT,
            None => now >= since + QUIET,
        };
        if !due {
            return Line::None;
        }
        self.logged = Some(now);
        Line::Waits
    }
}

#[derive(Default)]
pub(crate) struct Report {
    pace: Pace,
    silent: BTreeMap<NodeId, Instant>,
}

impl Duty<Node> for Report {
    const NAME: &'static str = "report waiting";

    fn first(&self, _: &Node) -> Wake {
        Wake::after(POLL_INTERVAL)
    }

    async fn step(&mut self, node: &Node) -> Step {
        let Report { pace, silent } = self;
        let reason = node.waits_for();
        match &reason {
            Some(_) => node.find_silent_voters(silent).await,
            None => silent.clear(),
        }
        match (pace.line(reason.is_some(), Instant::now()), reason) {
            (Line::Waits, Some(reason)) => {
                let missing = node.describe(silent);
                // A new node knows its leader, but no members, while it fetches the segments.
                let consensus = &node.base().consensus;
                let has_leader = consensus.health_check().current_leader.is_some();
                let hint = hint(silent, consensus.members().is_empty() && !has_leader);
                let own = node.raft_addr();
                tracing::warn!(missing, own_raft_addr = own, hint, "this node waits: {reason}");
            }
            (Line::Over, _) => tracing::info!("this node waits no longer"),
            _ => {}
        }
        Ok(Wake::after(POLL_INTERVAL))
    }
}

fn hint(silent: &BTreeMap<NodeId, Instant>, is_unreached: bool) -> &'static str {
    if silent.is_empty() && is_unreached {
        return "no member has contacted this node yet; check that they can reach its `raft_addr`. If it joined with a \
                wrong one, run `scribe cluster remove`, empty its directories, and join again with a new token";
    }
    if silent.is_empty() {
        return "every other voter answers; `scribe cluster status` shows more";
    }
    "start the missing voters; if they have other addresses now, restart this node with `--peer ID=HOST:PORT` for each"
}

impl Node {
    async fn find_silent_voters(&self, silent: &mut BTreeMap<NodeId, Instant>) {
        let began = Instant::now();
        let voters = self.base().consensus.voters();
        let asked = self
            .inner
            .members
            .other_members()
            .into_iter()
            .filter(|id| voters.is_empty() || voters.contains(id))
            .map(|id| async move { (id, self.inner.members.ask_status(id).await.is_ok()) });
        let answers = join_all(asked).await;
        silent.retain(|id, _| answers.contains(&(*id, false)));
        for (id, _) in answers.into_iter().filter(|(_, answered)| !answered) {
            silent.entry(id).or_insert(began);
        }
    }

    /// For each silent voter: `node 2 at 10.0.0.2:9001 for 35 s`.
    fn describe(&self, silent: &BTreeMap<NodeId, Instant>) -> String {
        let each = silent.iter().map(|(id, since)| {
            let address = self.base().consensus.peer_address(*id).unwrap_or_default();
            let seconds = since.elapsed().as_secs();
            format!("node {id} at {} for {seconds} s", address.raft_addr)
        });
        each.collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_is_logged_after_10_s_then_each_minute_and_at_its_end() {
        let (mut pace, began) = (Pace::default(), Instant::now());
        let mut line = |waits, seconds| pace.line(waits, began + Duration::from_secs(seconds));
        assert_eq!(line(true, 0), Line::None);
        assert_eq!(line(true, 9), Line::None);
        assert_eq!(line(true, 10), Line::Waits);
        assert_eq!(line(true, 69), Line::None);
        assert_eq!(line(true, 70), Line::Waits);
        assert_eq!(line(false, 71), Line::Over);
        // A short wait is not logged.
        assert_eq!(line(true, 80), Line::None);
        assert_eq!(line(false, 85), Line::None);
        assert_eq!(line(true, 90), Line::None);
        assert_eq!(line(true, 100), Line::Waits);
    }
}
