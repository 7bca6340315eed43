//! What a source has done so far, for its summary, its progress and its metrics.

use std::collections::HashSet;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use scribe_client::metrics::Scrape;
use serde::Serialize;

/// So many messages are remembered, so that a follower does not repeat them each second.
const SAID_MAX: usize = 100_000;

#[derive(Debug, Clone, Default, Serialize)]
pub struct Counts {
    pub events: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_index: Option<u64>,
    /// Events that `--from-end` has left out.
    pub skipped: u64,
    /// Gaps after which lines may be missing.
    pub gaps: u64,
    /// Those of them whose file a follower had seen unchanged and read to its end. They raise no alert.
    #[serde(skip)]
    pub idle_gaps: u64,
    /// Rows that were not sent because the ledger has equal ones.
    #[serde(skip_serializing_if = "is_zero")]
    pub known_rows: u64,
    /// Rows that repeat an earlier row of their file, with the same event ID.
    #[serde(skip_serializing_if = "is_zero")]
    pub duplicate_rows: u64,
    /// Rows that were not sent because a row with their key is erased.
    #[serde(skip_serializing_if = "is_zero")]
    pub erased_rows: u64,
    pub files: u64,
    /// Files that had nothing new. This and the next four are of the last whole pass.
    pub known_files: u64,
    pub unfinished_lines: u64,
    pub incomplete_files: u64,
    /// Files of a kind that have no events, such as digests and empty pages.
    #[serde(skip_serializing_if = "is_zero")]
    pub eventless_files: u64,
    /// Files and directories that are not sent before a person acts.
    pub held_files: u64,
    /// Bytes of files that this pass has to read, and those that are left.
    #[serde(skip)]
    pub bytes_to_read: u64,
    #[serde(skip)]
    pub unread_bytes: u64,
    /// Bytes of files that a new source has begun to read through, before it sends any.
    #[serde(skip)]
    pub surveyed_bytes: u64,
    /// When the last whole pass began.
    #[serde(skip)]
    pub complete_at: Option<Instant>,
    #[serde(skip)]
    pub is_ledger_away: bool,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Clones share it.
#[derive(Clone)]
pub struct Status {
    counts: Arc<Mutex<Counts>>,
    said: Arc<Mutex<HashSet<String>>>,
    print: Arc<dyn Fn(&str) + Send + Sync>,
    began: Instant,
}

impl Status {
    /// `print` gets each line for the user.
    pub fn new(print: impl Fn(&str) + Send + Sync + 'static) -> Status {
        Status {
            counts: Arc::default(),
            said: Arc::default(),
            print: Arc::new(print),
            began: Instant::now(),
        }
    }

    pub fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock()
    }

    pub fn say(&self, message: impl Display) {
        message.to_string().lines().for_each(&*self.print);
    }

    /// Says a message, unless one about the same subject was said.
    pub(super) fn say_once(&self, subject: impl Display, message: impl Display) {
        let mut said = self.said.lock();
        if said.len() == SAID_MAX {
            said.clear();
        }
        if said.insert(subject.to_string()) {
            self.say(message);
        }
    }

    /// Notes whether the last request has failed.
    pub(super) fn set_outage(&self, error: Option<&scribe_client::Error>) {
        let was_away = std::mem::replace(&mut self.counts().is_ledger_away, error.is_some());
        match error {
            Some(error) if !was_away => self.say(format_args!("warning: {error}; trying again")),
            None if was_away => self.say("the ledger accepts requests again"),
            _ => {}
        }
    }

    /// The body of `/metrics`.
    pub fn metrics(&self, source: &str) -> String {
        let counts = self.counts().clone();
        let lag = counts.complete_at.unwrap_or(self.began).elapsed().as_secs_f64();
        let mut scrape = Scrape::with_label("source", source);
        scrape.add("scribe_source_lag_seconds Each whole line that is older than this is in the ledger, unless its file is held or incomplete", lag);
        scrape.add(
            "scribe_source_lag_bytes Bytes of files that were seen and are not read yet",
            counts.unread_bytes,
        );
        scrape
            .add("scribe_source_events_total Events that this process has appended", counts.events);
        scrape.add("scribe_source_gaps_total Gaps that this process has recorded, except for idle files that were deleted", counts.gaps - counts.idle_gaps);
        scrape.add("scribe_source_files Files that the source reads", counts.files);
        scrape.add(
            "scribe_source_incomplete_files Files that wait until they are complete",
            counts.incomplete_files,
        );
        scrape.add(
            "scribe_source_held_files Files and folders that are not sent before a person acts",
            counts.held_files,
        );
        scrape.into_text()
    }
}

/// A number with its noun. Scripts read these numbers, so they have no separators.
pub fn count_of(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
