//! When this node stands for election, and when it lets an election finish. The timer is pure: each call gets the time.
//!
//! None of this is needed for safety. The Raft core alone decides who gets a vote for its term and its log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::ledger::system::NodeId;

/// The voters notice a closed connection within moments of each other, so a refused pre-vote is soon repeated.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// The last messages of a dead leader may arrive after its connection has closed. So many calls may find it gone.
const PROBES_MAX: u32 = 3;
/// A failed election doubles the wait for the next one so often.
const DOUBLINGS_MAX: u32 = 2;

/// The timer, as the clones of a node share it.
#[derive(Debug, Clone)]
pub(super) struct Elections(Arc<SharedTimer>);

#[derive(Debug)]
struct SharedTimer {
    timer: Mutex<ElectionTimer>,
    news: Notify,
    may_stand: AtomicBool,
}

impl Elections {
    pub(super) fn new(timeout: Duration, lease: Duration) -> Self {
        let timer = Mutex::new(ElectionTimer::new(timeout, lease, Instant::now()));
        Self(Arc::new(SharedTimer { timer, news: Notify::new(), may_stand: AtomicBool::new(true) }))
    }

    pub(super) fn timer(&self) -> MutexGuard<'_, ElectionTimer> {
        self.0.timer.lock()
    }

    pub(super) fn wake(&self) {
        self.0.news.notify_one();
    }

    pub(super) fn woken(&self) -> impl Future<Output = ()> + Send + use<> {
        let shared = Arc::clone(&self.0);
        async move { shared.news.notified().await }
    }

    pub(super) fn may_stand(&self) -> bool {
        self.0.may_stand.load(Ordering::Relaxed)
    }

    pub(super) fn set_may_stand(&self, may_stand: bool) {
        self.0.may_stand.store(may_stand, Ordering::Relaxed);
    }
}

#[derive(Debug)]
pub(super) struct ElectionTimer {
    /// `election_timeout_min`.
    timeout: Duration,
    /// `election_timeout_max`.
    lease: Duration,
    leader: Option<NodeId>,
    /// How many messages of leaders have arrived.
    messages: u64,
    /// When the leader has been silent for too long.
    silent_at: Instant,
    probes_left: u32,
    /// Since when the leader's process is known to be gone.
    gone_since: Option<Instant>,
    /// Until then, an election that this node takes part in may still succeed.
    election_ends: Instant,
    candidacies: u32,
    candidate_term: u64,
    /// This node has let another voter go first in this term, and waits until then.
    yielded: (u64, Instant),
    /// This node has handed leadership over, and does not stand again until then.
    resumes_at: Instant,
    is_asking: bool,
    pause: Duration,
}

impl ElectionTimer {
    pub(super) fn new(timeout: Duration, lease: Duration, now: Instant) -> Self {
        Self {
            timeout,
            lease,
            leader: None,
            messages: 0,
            silent_at: now + timeout,
            probes_left: 0,
            gone_since: None,
            election_ends: now,
            candidacies: 0,
            candidate_term: 0,
            yielded: (0, now),
            resumes_at: now,
            is_asking: false,
            pause: FIRST_PAUSE,
        }
    }

    pub(super) fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(super) fn messages(&self) -> u64 {
        self.messages
    }

    pub(super) fn is_leader_gone(&self) -> bool {
        self.gone_since.is_some()
    }

    /// A message of the leader has arrived. Returns whether that leader is to be called again.
    pub(super) fn hear(&mut self, leader: NodeId, now: Instant) -> bool {
        if self.leader.replace(leader) != Some(leader) {
            self.probes_left = 0;
        }
        self.election_ends = now;
        self.lead(now);
        self.probes_left > 0
    }

    /// This node leads. Until a majority has answered it, it still lets its own election finish.
    pub(super) fn lead(&mut self, now: Instant) {
        self.messages += 1;
        self.silent_at = now + self.lease;
        self.yielded = (0, now);
        (self.gone_since, self.candidacies, self.pause) = (None, 0, FIRST_PAUSE);
    }

    /// A connection from this node has closed. Returns whether it was the leader's.
    pub(super) fn lose_connection(&mut self, sender: NodeId) -> bool {
        let is_leader = self.leader == Some(sender);
        if is_leader {
            self.probes_left = PROBES_MAX;
        }
        is_leader
    }

    /// The leader, if a call must show whether it is still there.
    pub(super) fn take_probe(&mut self) -> Option<NodeId> {
        let leader = self.leader.filter(|_| self.probes_left > 0 && !self.is_leader_gone())?;
        self.probes_left -= 1;
        Some(leader)
    }

    /// A call, which began after so many messages, has found the leader gone.
    pub(super) fn find_gone(&mut self, messages: u64, now: Instant) {
        if messages == self.messages {
            self.gone_since = Some(now);
        }
    }

    /// When this node may ask for pre-votes. With `delay`, it lets other voters go first.
    pub(super) fn stands_at(&self, delay: Duration) -> Instant {
        let lost = self.gone_since.unwrap_or(self.silent_at);
        lost.max(self.election_ends).max(self.yielded.1) + delay
    }

    /// Whether an election is under way. This node then begins no other, and grants no pre-vote.
    pub(super) fn is_electing(&self, now: Instant) -> bool {
        now < self.election_ends
    }

    /// This leader has named a successor. If the successor cannot take over, the other voters still get their turn first: they
    /// stand when the lease ends. This node may have the longest log, so it would win, with the fault that made it step down.
    pub(super) fn hand_over(&mut self, now: Instant) {
        self.resumes_at = now + self.lease + self.timeout;
    }

    /// Whether openraft's own timer may begin an election.
    pub(super) fn allows_fallback(&self, now: Instant) -> bool {
        !self.is_electing(now) && now >= self.resumes_at
    }

    pub(super) fn begin_asking(&mut self) {
        self.is_asking = true;
    }

    /// Returns the pause before the next round of pre-votes.
    pub(super) fn end_asking(&mut self) -> Duration {
        self.is_asking = false;
        let next = (2 * self.pause).min(self.timeout);
        std::mem::replace(&mut self.pause, next)
    }

    /// Of two voters that ask each other at once, only the one with precedence stands.
    pub(super) fn grant_pre_vote(&mut self, term: u64, has_precedence: bool, now: Instant) {
        // Only once in a term: the other voter may never hear the response.
        if (has_precedence || !self.is_asking) && self.yielded.0 < term {
            self.yielded = (term, now + self.lease);
        }
    }

    /// `took` is the time that this node needed to store the vote. The winner needs as long again before its first heartbeat.
    pub(super) fn grant_vote(&mut self, took: Duration, now: Instant) {
        self.election_ends = now + self.lease + 2 * took.min(self.lease);
    }

    /// This node is a candidate in this term.
    pub(super) fn stand(&mut self, term: u64, now: Instant) {
        if std::mem::replace(&mut self.candidate_term, term) != term {
            self.election_ends = now + self.timeout * (1 << self.candidacies.min(DOUBLINGS_MAX));
            self.candidacies += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn following() -> (ElectionTimer, Instant) {
        let now = Instant::now();
        let mut timer = ElectionTimer::new(SECOND, 2 * SECOND, now);
        timer.hear(1, now);
        (timer, now)
    }

    #[test]
    fn leader_is_lost_at_once_only_if_a_call_finds_it_gone_and_no_message_comes() {
        let (mut timer, now) = following();
        assert!(!timer.lose_connection(2) && timer.take_probe().is_none());
        assert!(timer.lose_connection(1));
        let (probed, messages) = (timer.take_probe(), timer.messages());
        assert!(probed == Some(1) && timer.hear(1, now));
        timer.find_gone(messages, now);
        assert_eq!(timer.stands_at(Duration::ZERO), now + 2 * SECOND);
        assert_eq!(timer.take_probe(), Some(1));
        timer.find_gone(timer.messages(), now);
        assert_eq!(timer.stands_at(Duration::ZERO), now);
        assert!(!timer.hear(3, now) && !timer.is_leader_gone());
    }

    #[test]
    fn voter_lets_another_go_first_once_in_a_term() {
        let (mut timer, now) = following();
        timer.find_gone(timer.messages(), now);
        timer.begin_asking();
        timer.grant_pre_vote(5, false, now);
        assert_eq!(timer.stands_at(Duration::ZERO), now);
        timer.grant_pre_vote(5, true, now);
        timer.grant_pre_vote(5, true, now + SECOND);
        assert_eq!(timer.stands_at(Duration::ZERO), now + 2 * SECOND);
    }

    #[test]
    fn leader_that_has_handed_over_stands_only_after_the_others() {
        let (mut timer, now) = following();
        let others_stand_at = timer.stands_at(Duration::ZERO);
        timer.hand_over(now);
        timer.lead(now);
        assert!(!timer.allows_fallback(others_stand_at) && !timer.is_electing(now));
        assert!(timer.allows_fallback(others_stand_at + SECOND));
    }

    #[test]
    fn failed_elections_and_slow_syncs_give_the_next_one_more_time() {
        let (mut timer, now) = following();
        let waits = [2, 2, 3, 4, 5].map(|term| {
            timer.stand(term, now);
            (timer.election_ends - now).as_secs()
        });
        assert_eq!(waits, [1, 1, 2, 4, 4]);
        timer.grant_vote(60 * SECOND, now);
        assert!(timer.is_electing(now + 5 * SECOND) && !timer.is_electing(now + 6 * SECOND));
    }
}
