//! What a search found, and what it leaves open. Commands, clients and the web page all report this.

use alloc::string::String;
use alloc::vec::Vec;

use crate::field_index::TIME_END;
use crate::search::Search;

/// The counts of one search.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The question.
    pub search: Search,
    /// The number of results.
    pub results: u64,
    /// Matches that are no results because only current versions were asked for.
    pub replaced: u64,
    /// Versions that were not searched because the field is not readable, from the period's beginning on.
    pub unreadable: u64,
    /// Likewise, because their value is erased or lost.
    pub erased: u64,
    /// How many of `erased` are lost, if that is known. An evidence file does not tell the two apart.
    pub lost: Option<u64>,
    /// The field whose time counted. Without one, the ledger's time did.
    pub time_field: Option<String>,
    /// Results whose time field has no readable time. The ledger's time counted for them.
    pub untimed: u64,
    /// Up to this time a proof covers the ledger. `None` if the counts are unverified.
    pub covered_until_ms: Option<u64>,
    /// The number of versions in the whole index, if a proof shows it.
    pub indexed: Option<u64>,
}

/// A reason why a search may lack an event that its reader wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Open {
    /// That no result is missing is unverified.
    Unproved,
    /// The index has no version at all. Its prefix may be mistyped.
    Empty,
    /// Some versions have no readable field.
    Unreadable,
    /// Some versions are erased or lost.
    Erased,
    /// A period goes by a time field. The index cannot count events of the period that have no readable time, and were
    /// appended outside of it.
    Time,
    /// The period ends after the proof was made.
    Period,
}

impl Open {
    /// Its name in JSON, and in all clients.
    pub const fn name(self) -> &'static str {
        match self {
            Open::Unproved => "unproved",
            Open::Empty => "empty",
            Open::Unreadable => "unreadable",
            Open::Erased => "erased",
            Open::Time => "time",
            Open::Period => "period",
        }
    }
}

impl Summary {
    /// Of a search that has found and proved nothing yet.
    pub const fn new(search: Search) -> Summary {
        Summary {
            search,
            results: 0,
            replaced: 0,
            unreadable: 0,
            erased: 0,
            lost: None,
            time_field: None,
            untimed: 0,
            covered_until_ms: None,
            indexed: None,
        }
    }

    /// What the search leaves open. Only if this is empty is "there are no others" true without a condition.
    pub fn open(&self) -> Vec<Open> {
        let Search { from_ms, until_ms, .. } = self.search;
        let has_end = until_ms < TIME_END;
        [
            (Open::Unproved, self.covered_until_ms.is_none()),
            (Open::Empty, self.indexed == Some(0)),
            (Open::Unreadable, self.unreadable > 0),
            (Open::Erased, self.erased > 0),
            (Open::Time, self.time_field.is_some() && (from_ms > 0 || has_end)),
            (Open::Period, has_end && self.covered_until_ms.is_some_and(|ms| ms < until_ms)),
        ]
        .into_iter()
        .filter_map(|(open, applies)| applies.then_some(open))
        .collect()
    }
}
