//! Messages for the person who waits.

use std::time::{Duration, Instant};

pub(crate) use scribe_proof::query::{counted, grouped};

pub(crate) const INTERVAL: Duration = Duration::from_secs(5);

/// Takes one line of progress or a warning.
pub type Say<'a> = &'a dyn Fn(&str);

/// Counts the rows of one table, and says so every few seconds.
pub(crate) struct Progress<'a> {
    say: Say<'a>,
    what: String,
    estimate: u64,
    said: Instant,
    pub rows: u64,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(say: Say<'a>, what: String, estimate: u64) -> Progress<'a> {
        Progress { say, what, estimate, said: Instant::now(), rows: 0 }
    }

    pub(crate) fn count(&mut self) {
        self.rows += 1;
        if self.rows.is_multiple_of(64) && self.said.elapsed() >= INTERVAL {
            self.said = Instant::now();
            let of = match self.estimate >= self.rows {
                true => format!(" of about {}", grouped(self.estimate)),
                false => String::new(),
            };
            (self.say)(&format!("{}: {}{of} rows", self.what, grouped(self.rows)));
        }
    }
}
