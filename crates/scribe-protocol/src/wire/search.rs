//! Field indexes and searches.

use scribe_proof::Search;
use scribe_proof::summary::Summary;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::EntryView;

/// Response header: the cursor of the next part of an evidence file, or of the next page of a search answer.
pub const HEADER_NEXT: &str = "scribe-next";

/// Body of `POST /v1/indexes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct IndexRequest {
    /// All keys below it if it ends in `/`, else one key.
    pub prefix: String,
    /// The field of the values: `a.b`, or a JSON Pointer.
    pub field: String,
    /// The field with the event's time. Without it, the ledger's time counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_field: Option<String>,
}

/// A field index, and how far the node has built it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct IndexView {
    /// All keys below it if it ends in `/`, else one key.
    pub prefix: String,
    /// The field of the values.
    pub field: String,
    /// The field with the event's time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_field: Option<String>,
    /// Leaf index of its declaration.
    pub index: u64,
    /// How many entries this node has read for it. A search reads the rest.
    pub indexed_size: u64,
    /// Whether this node reads or sorts for it now.
    #[serde(default)]
    pub building: bool,
    /// Why this node's last attempt failed, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// Response to `GET /v1/indexes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct IndexList {
    /// The indexes whose prefix the caller may read, oldest first.
    pub indexes: Vec<IndexView>,
    /// The number of entries.
    pub tree_size: u64,
}

/// Response to `GET /v1/find`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FindPage {
    /// The results of this page, by the event's time, oldest first.
    pub entries: Vec<FoundEntry>,
    /// The next page's `cursor`; `null` at the end. A page may be empty and still have one.
    pub next: Option<String>,
    /// All pages speak of so many entries.
    pub tree_size: u64,
    /// The time field of the index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_field: Option<String>,
    /// Versions of the whole period that ever matched.
    pub matches: u64,
    /// Versions that were not searched because the field is not readable, from the period's beginning on.
    pub unreadable: u64,
    /// Likewise, because they are erased.
    pub erased: u64,
    /// When the matches were, if `buckets` asks for it and there are some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chart: Option<FindChart>,
    /// How many of `erased` are lost. On the first page, if some are erased and the node could count in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lost: Option<u64>,
}

impl FindPage {
    /// Adds how many of the erased versions are lost.
    #[must_use]
    pub fn with_lost(self, lost: Option<u64>) -> FindPage {
        FindPage { lost, ..self }
    }

    /// Takes the node's counts into the summary of the pages before, or begins one. The caller counts the results.
    pub fn summary(&self, search: &Search, before: Option<Summary>) -> Summary {
        let mut summary = before.unwrap_or_else(|| Summary::new(search.clone()));
        // Values may be erased between two pages.
        if self.erased > summary.erased || summary.erased == 0 {
            summary.erased = self.erased;
            summary.lost = if self.erased == 0 { Some(0) } else { self.lost };
        }
        summary.unreadable = summary.unreadable.max(self.unreadable);
        summary.time_field.clone_from(&self.time_field);
        summary
    }
}

/// Why a version was not searched: the parameter `unsearched` of `GET /v1/find`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unsearched {
    /// Its value has no readable field.
    Unreadable,
    /// Its value was erased on purpose.
    Erased,
    /// Its value is recorded as lost.
    Lost,
}

impl Unsearched {
    /// All reasons.
    pub const ALL: &'static [Unsearched] = &[Self::Unreadable, Self::Erased, Self::Lost];

    /// Its name in a URL.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unreadable => "unreadable",
            Self::Erased => "erased",
            Self::Lost => "lost",
        }
    }
}

/// One result of a search.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FoundEntry {
    /// All other fields.
    #[serde(flatten)]
    pub entry: EntryView,
    /// The time in the index's time field, or else the entry's.
    pub event_ms: u64,
}

impl FoundEntry {
    /// An entry with its event's time.
    pub fn new(entry: EntryView, event_ms: u64) -> Self {
        Self { entry, event_ms }
    }
}

/// Numbers of matches over time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FindChart {
    /// Where the first bar begins.
    pub from_ms: u64,
    /// The length of each bar.
    pub step_ms: u64,
    /// The matches in each.
    pub counts: Vec<u64>,
}

impl FindChart {
    /// A chart.
    pub fn new(from_ms: u64, step_ms: u64, counts: Vec<u64>) -> Self {
        Self { from_ms, step_ms, counts }
    }
}
