//! What a connector counts, as Prometheus text.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use scribe_client::metrics::Scrape;

use crate::name::Name;

#[derive(Clone, Debug, Default)]
pub(super) struct Counts {
    pub is_following: bool,
    /// The ledger has each commit up to this time, in microseconds since 1970.
    pub complete_us: Option<i64>,
    pub lag_bytes: u64,
    pub kept_bytes: u64,
    pub changes: u64,
    pub migrated: u64,
    pub unfollowed: u64,
    /// When the last comparison was recorded, in microseconds since 1970.
    pub compared_us: Option<i64>,
    pub copied: u64,
    pub uncopied_tables: u64,
    pub findings: u64,
    /// The findings that the last comparison has shown. `None` until that is read.
    pub findings_compared: Option<u64>,
    /// See `Place::findings_to_decide`.
    pub findings_to_decide: u64,
    /// When this process last made a finding that needs more than a decision.
    pub suspected_us: Option<i64>,
    pub differing: u64,
    pub dropped: u64,
}

impl Counts {
    pub(super) fn complete_up_to(&mut self, time_us: i64) {
        self.complete_us = self.complete_us.max(Some(time_us));
    }
}

/// The numbers of one connector. Clones share them.
#[derive(Clone, Debug)]
pub struct Metrics {
    counts: Arc<Mutex<Counts>>,
    started_us: i64,
}

pub(super) fn now_us() -> i64 {
    jiff::Timestamp::now().as_microsecond()
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics { counts: Arc::default(), started_us: now_us() }
    }
}

impl Metrics {
    pub(super) fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The body of `/metrics`.
    #[must_use]
    pub fn render(&self, name: &Name) -> String {
        let counts = self.counts().clone();
        let age = |time_us: Option<i64>| {
            now_us().saturating_sub(time_us.unwrap_or(self.started_us)).max(0) as f64 / 1e6
        };
        let lag = age(counts.complete_us);
        let new_findings =
            counts.findings_compared.map_or(0, |shown| counts.findings.saturating_sub(shown));
        // A comparison from a timer must not end the alert before a person has seen it.
        let is_suspected = new_findings > counts.findings_to_decide
            || (counts.suspected_us.is_some() && age(counts.suspected_us) < 3_600.0);
        let mut scrape = Scrape::with_label("name", name);
        scrape.add(
            "scribe_postgres_following 1 while the follower has the slot and the ledger.",
            counts.is_following,
        );
        scrape.add(
            "scribe_postgres_lag_seconds The ledger has each commit that is older than this.",
            lag,
        );
        scrape
            .add("scribe_postgres_lag_bytes WAL that the follower has not read.", counts.lag_bytes);
        scrape.add(
            "scribe_postgres_kept_bytes WAL that the slot keeps on the database's disk.",
            counts.kept_bytes,
        );
        scrape.add(
            "scribe_postgres_migrated_rows_total Rows that were written again after a migration.",
            counts.migrated,
        );
        scrape.add("scribe_postgres_unfollowed_names Tables and columns that are expected, and not followed.", counts.unfollowed);
        scrape.add("scribe_postgres_compared_age_seconds Time since the last comparison in the ledger, or without one since the start.", age(counts.compared_us));
        scrape.add(
            "scribe_postgres_changes_total Inserts, updates and deletes that were read.",
            counts.changes,
        );
        scrape.add(
            "scribe_postgres_copied_rows_total Rows that a copy or a repair has read.",
            counts.copied,
        );
        scrape.add(
            "scribe_postgres_uncopied_tables Published tables that wait for their copy.",
            counts.uncopied_tables,
        );
        scrape.add("scribe_postgres_findings_total Findings in the ledger.", counts.findings);
        scrape.add(
            "scribe_postgres_new_findings Findings since the last comparison in the ledger.",
            new_findings,
        );
        scrape.add(
            "scribe_postgres_differing_rows Rows that differed in that comparison.",
            counts.differing,
        );
        scrape.add(
            "scribe_postgres_dropped_rows Those of them whose table was dropped.",
            counts.dropped,
        );
        scrape.add("scribe_postgres_hidden_change 1 if a finding that is new, or of the last hour, points to a hidden change.", is_suspected);
        scrape.into_text()
    }
}
