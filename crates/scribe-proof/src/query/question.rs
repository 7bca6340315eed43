//! All that decides the results of a query. Each of its pages, signed or not, answers the same question.

use alloc::string::String;
use core::ops::Range;

use super::conditions::Query;
use crate::erasure::Keys;

/// The question of a query, and of a signed result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Question {
    /// One key, all keys under a name that ends in `/`, or all keys if it is empty.
    pub prefix: String,
    /// The filter and the period. `count_by` is not signed.
    pub query: Query,
    /// Only entries from this leaf index on.
    pub since: Option<u64>,
    /// Only entries that the ledger took from this millisecond on.
    pub appended_since_ms: Option<u64>,
    /// Only entries below this leaf index.
    pub at: u64,
    /// Each entry that the ledger will ever have with this time, or an earlier one, lies below `at`.
    pub as_of_ms: u64,
    /// The maximum number of versions that the file lists. With 0, it only counts, and covers all leaves.
    pub limit: Option<u64>,
    /// The order is the ledger's, and without this, newest first.
    pub oldest_first: bool,
    /// Whether it lists the undecided versions in place of the results.
    pub undecided: bool,
}

impl Question {
    /// Of all entries, oldest first, for a caller that chooses the leaves itself.
    pub fn new(prefix: String, query: Query) -> Question {
        Question { prefix, query, at: u64::MAX, oldest_first: true, ..Question::default() }
    }

    /// The keys of its prefix.
    pub fn keys(&self) -> Keys {
        Keys::of_name(&self.prefix)
    }

    /// The leaves that its notes must cover.
    pub fn leaves(&self) -> Range<u64> {
        self.since.unwrap_or(0).min(self.at)..self.at
    }

    /// Whether a file that lists so many versions ends there, even if leaves are left.
    pub fn is_at_limit(&self, rows: u64) -> bool {
        rows > 0 && self.limit == Some(rows)
    }

    pub(crate) fn ends_by_ledger_time(&self) -> bool {
        self.query.time.is_none() && self.query.until_ms.is_some()
    }

    /// What remains of `leaves` after `front`, in the file's order.
    pub fn after(&self, leaves: &Range<u64>, front: &Range<u64>) -> Range<u64> {
        if self.oldest_first { front.end..leaves.end } else { leaves.start..front.start }
    }

    /// What comes before `rest` among `leaves`, in the file's order.
    pub fn before(&self, leaves: &Range<u64>, rest: &Range<u64>) -> Range<u64> {
        match rest {
            _ if rest.is_empty() => leaves.clone(),
            _ if self.oldest_first => leaves.start..rest.start,
            _ => rest.end..leaves.end,
        }
    }

    /// Whether `leaves` begin with `front`, in the file's order. Only empty leaves begin with nothing.
    pub fn begins_with(&self, leaves: &Range<u64>, front: &Range<u64>) -> bool {
        let joins =
            if self.oldest_first { front.start == leaves.start } else { front.end == leaves.end };
        front == leaves
            || joins && !front.is_empty() && leaves.start <= front.start && front.end <= leaves.end
    }
}
