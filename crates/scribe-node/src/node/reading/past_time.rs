//! A read at a time waits until that time is *final*: a later entry or a later time mark is committed.

use std::time::Duration;

use scribe_proof::index::TreeSize;
use tokio::time::{sleep, timeout};

use super::Reading;
use crate::cluster::admin::Admin;
use crate::cluster::messages::AdminAnswer;
use crate::node::ReadError;
use crate::node::base::REQUEST_TIMEOUT;
use crate::sequencer::time_marks::AHEAD_MAX_MS;

const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl Reading {
    /// Waits until this node has all entries with a time up to `time_ms`, and no further one can be added.
    ///
    /// # Errors
    /// The time is in the future: by how many milliseconds. 0 if this node cannot tell; [`Self::read_size`] says why.
    pub async fn wait_time(&self, time_ms: u64) -> Result<(), u64> {
        match self.too_far_ahead_ms(time_ms) {
            Some(ahead_ms) => Err(ahead_ms),
            None if self.has_entry_after(time_ms) => Ok(()),
            None => self.size_after_time(time_ms).await.map(drop).map_err(|_| 0),
        }
    }

    /// How far a time lies in the future, if a read cannot wait for it.
    pub(super) fn too_far_ahead_ms(&self, time_ms: u64) -> Option<u64> {
        let ahead_ms = time_ms.saturating_sub(self.base.ledger_time_ms());
        (ahead_ms > AHEAD_MAX_MS && !self.has_entry_after(time_ms)).then_some(ahead_ms)
    }

    /// A tree size that holds each entry up to `time_ms` that the ledger will ever have.
    pub(super) async fn size_after_time(&self, time_ms: u64) -> Result<TreeSize, ReadError> {
        if self.has_entry_after(time_ms) {
            return self.base.barrier().await;
        }
        if self.base.is_read_replica() {
            return Err(ReadError::Invalid(format!(
                "at is {time_ms} ms after 1970; without consistency=stale that needs a later entry, and there is none"
            )));
        }
        let mut applied = self.base.store.watch_applied();
        let confirmed = async {
            tokio::select! {
                Ok(_) = applied.wait_for(|applied| applied.last_timestamp_ms > time_ms) => {}
                () = self.ask_for_mark(time_ms) => {}
            }
            self.base.barrier().await
        };
        timeout(REQUEST_TIMEOUT, confirmed).await.unwrap_or_else(|_| {
            let unsure = self.base.time.unsure();
            let reason = unsure.as_deref().unwrap_or("no leader has confirmed that it is over");
            Err(ReadError::Unavailable(format!("entries of that time may still come: {reason}")))
        })
    }

    /// For a stale read, which takes what this node has. It waits only while the time is very recent.
    pub(super) async fn stale_size_after_time(&self, time_ms: u64) -> TreeSize {
        let wait = self.until_past_on_all_clocks(time_ms);
        if !wait.is_zero() {
            let _ = timeout(wait, self.wait_time(time_ms)).await;
        }
        self.base.applied_size()
    }

    fn has_entry_after(&self, time_ms: u64) -> bool {
        self.base.store.applied().last_timestamp_ms > time_ms
    }

    fn until_past_on_all_clocks(&self, time_ms: u64) -> Duration {
        let past_ms = time_ms.saturating_add(AHEAD_MAX_MS);
        Duration::from_millis(past_ms.saturating_sub(self.base.ledger_time_ms()))
    }

    /// Asks one leader after the other, until one has committed a mark after `time_ms`.
    async fn ask_for_mark(&self, time_ms: u64) {
        let mut leadership = self.base.leadership.clone();
        loop {
            leadership.borrow_and_update();
            let request = Admin::MarkTime { time_ms };
            tokio::select! {
                marked = self.members.ask_leader(request) => if marked.is_ok() { return },
                Ok(()) = leadership.changed() => {}
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// As the leader of `term`, commits a mark after `time_ms`.
    pub(crate) async fn mark_time_here(&self, time_ms: u64, term: u64) -> AdminAnswer {
        let marked = self.base.sequencer.time_marks().mark_after(time_ms, term);
        match timeout(REQUEST_TIMEOUT, marked).await {
            Ok(Ok(())) => AdminAnswer::default(),
            Ok(Err(reason)) => AdminAnswer::unavailable(reason),
            Err(_) => AdminAnswer::unavailable("a majority did not respond in time".to_owned()),
        }
    }
}
