//! What the receiver has accepted, for messages and metrics.

use std::time::Instant;

use scribe_client::metrics::Scrape;
use scribe_proof::query::{counted, grouped};
use serde::Serialize;

use super::state::StateFile;

#[derive(Debug, Clone, Copy, Serialize)]
pub struct Progress {
    /// From this process.
    pub events: u64,
    /// Those of `events` that went without their value, because of `--value-max` or `--skip-value`.
    pub(crate) omitted_values: u64,
    /// Also from earlier processes.
    pub last_index: Option<u64>,
    /// The receiver has all that the ledger had at this time. At first, the start of the process.
    #[serde(skip)]
    pub(super) complete_at: Instant,
}

impl Progress {
    pub fn new(state: &StateFile) -> Self {
        let last_index = state.last_accepted().map(|position| position.index);
        Self { events: 0, omitted_values: 0, last_index, complete_at: Instant::now() }
    }

    pub fn in_words(&self) -> String {
        let end = self.last_index.map(|index| format!(", up to index {}", grouped(index)));
        let omitted = (self.omitted_values > 0)
            .then(|| format!("; {} of them without their value", grouped(self.omitted_values)));
        let events = counted(self.events, "event");
        format!("forwarded {events}{}{}", end.unwrap_or_default(), omitted.unwrap_or_default())
    }

    /// The body of `/metrics`.
    pub fn metrics(&self) -> String {
        let mut scrape = Scrape::default();
        scrape.add(
            "scribe_forward_lag_seconds Time since the receiver last had all events, or since the start",
            self.complete_at.elapsed().as_secs_f64(),
        );
        scrape.add(
            "scribe_forward_events_total Events that the receiver has accepted from this process",
            self.events,
        );
        scrape.into_text()
    }
}
