//! The one rule for "caught up": a member has applied all that was committed when the question began.
//!
//! A count of log entries cannot say that, because one log entry may have a few bytes or many megabytes. Status, readiness
//! and changes of the membership all ask here.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{MemberStatus, Members};
use crate::consensus::NodeId;
use crate::limits;

/// How long the question waits for a member. In a busy cluster each follower is a moment behind.
pub(crate) const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(limits::READY_BARRIER_MS);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Members {
    /// Why this node has not caught up, if so. For one node, the question is a read barrier.
    pub async fn why_behind(&self) -> Option<String> {
        match timeout(CATCH_UP_TIMEOUT, self.base.barrier()).await {
            Ok(confirmed) => confirmed.err().map(|error| error.to_string()),
            Err(_) => Some(format!(
                "a majority did not respond within {} ms, or this node has not caught up with it",
                CATCH_UP_TIMEOUT.as_millis()
            )),
        }
    }

    /// As [`Self::cluster_status`], with the ids of the members that have caught up. No other member counts as ready.
    pub(crate) async fn caught_up_members(&self) -> (Vec<MemberStatus>, BTreeSet<NodeId>) {
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        let (committed, mut members) =
            tokio::join!(self.committed_index(deadline), self.cluster_status());
        let lags = |member: &MemberStatus| {
            let applied = member.status.as_ref().map(|said| said.last_applied.unwrap_or(0));
            matches!((applied, &committed), (Ok(applied), Some(committed)) if applied < *committed)
        };
        while members.iter().any(lags) && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            let mut asked = Vec::new();
            for member in &mut members {
                if lags(member) {
                    asked.push(async {
                        member.status = self.status_of(member.member.node_id).await
                    });
                }
            }
            let _ = timeout_at(deadline, join_all(asked)).await;
        }
        let mut caught_up = BTreeSet::new();
        for member in &mut members {
            let is_behind = lags(member);
            let Ok(said) = &mut member.status else { continue };
            let reason = match &committed {
                None => format!(
                    "it may lack entries: no majority tells node {} what is committed",
                    self.base.consensus.node_id()
                ),
                Some(committed) if is_behind => format!(
                    "it has not caught up: it has applied log index {}, and {committed} is committed",
                    said.last_applied.unwrap_or(0)
                ),
                Some(_) => {
                    caught_up.insert(member.member.node_id);
                    continue;
                }
            };
            said.not_ready.get_or_insert(reason);
        }
        (members, caught_up)
    }

    /// The log index up to which all is committed now, as a majority confirms.
    async fn committed_index(&self, deadline: Instant) -> Option<u64> {
        if self.base.is_alone || self.base.is_read_replica() {
            // No other member can be ahead.
            return Some(0);
        }
        let asked = async {
            // A node that knows that it is cut off must still show its status at once.
            while self.base.connected().is_ok() {
                match self.base.consensus.committed_now().await {
                    Ok(committed) => return Some(committed.index.0),
                    Err(_) => sleep(POLL_INTERVAL).await,
                }
            }
            None
        };
        timeout_at(deadline, asked).await.ok().flatten()
    }
}
