//! Names the streams that make a page of a described query inconclusive. Pure.

use std::collections::BTreeSet;

use scribe_proof::description::Descriptions;
use scribe_proof::filter::Role;
use scribe_proof::query::{EvaluatedVersion, Outcome, Undecided};
use scribe_proof::readable::show_key;
use scribe_protocol::wire::QueryNote;

/// The maximum number of streams that a page names.
const GAPS_MAX: usize = 64;
/// Of the keys without a description, a page names only so many from one directory, because a table has a key for each row.
const KEYS_PER_DIRECTORY_MAX: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum StreamGap {
    /// A key without a description, after its directory.
    Undescribed(Vec<u8>, Vec<u8>),
    /// A directory with more such keys than are named.
    MoreUndescribed(Vec<u8>),
    /// This and the following have the position of a description.
    LacksRole(usize, Role),
    Unreadable(usize),
    Untimed(usize),
}

/// The causes that a page has met. The sentences have no counts, so that a client can merge those of several pages.
#[derive(Debug, Default)]
pub(crate) struct StreamGaps {
    gaps: BTreeSet<StreamGap>,
}

impl StreamGaps {
    pub(super) fn add(&mut self, streams: &Descriptions, key: &[u8], evaluated: &EvaluatedVersion) {
        let cause = match evaluated.outcome {
            Outcome::Undecided(Undecided::Unreadable) => Some(StreamGap::Unreadable as fn(_) -> _),
            Outcome::Undecided(Undecided::Untimed) => Some(StreamGap::Untimed as fn(_) -> _),
            _ if evaluated.lacking.is_some() => None,
            _ => return,
        };
        let Some(stream) = streams.position_of(key) else {
            let directory = key.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1);
            return self.insert(StreamGap::Undescribed(key[..directory].to_vec(), key.to_vec()));
        };
        let lack = evaluated.lacking.map(|role| StreamGap::LacksRole(stream, role));
        cause.map(|gap| gap(stream)).into_iter().chain(lack).for_each(|gap| self.insert(gap));
    }

    pub(super) fn add_all(&mut self, other: StreamGaps) {
        other.gaps.into_iter().for_each(|gap| self.insert(gap));
    }

    fn insert(&mut self, mut gap: StreamGap) {
        if self.gaps.len() == GAPS_MAX || self.gaps.contains(&gap) {
            return;
        }
        if let StreamGap::Undescribed(directory, _) = &gap {
            let is_sibling = |known: &&StreamGap| matches!(known, StreamGap::Undescribed(own, _) if own == directory);
            if self.gaps.iter().filter(is_sibling).count() == KEYS_PER_DIRECTORY_MAX {
                gap = StreamGap::MoreUndescribed(directory.clone());
            }
        }
        self.gaps.insert(gap);
    }

    pub(crate) fn notes(&self, streams: &Descriptions) -> Vec<QueryNote> {
        let mut all = Vec::from_iter(self.gaps.iter().map(|gap| gap.note(streams)));
        if matches!(self.gaps.first(), Some(StreamGap::Undescribed(..))) {
            let text = "To describe a stream or prefix, run `scribe describe NAME`. If it holds no events, add --ignore.";
            all.push(QueryNote::new("how_to_describe", text));
        }
        if self.gaps.len() == GAPS_MAX {
            all.push(QueryNote::new("more_streams", "More streams may be affected."));
        }
        all
    }
}

impl StreamGap {
    fn note(&self, streams: &Descriptions) -> QueryNote {
        let key = show_key(match self {
            StreamGap::Undescribed(_, key) | StreamGap::MoreUndescribed(key) => key,
            StreamGap::LacksRole(at, _) | StreamGap::Unreadable(at) | StreamGap::Untimed(at) => {
                streams[*at].keys().as_bytes()
            }
        });
        let (code, text) = match self {
            StreamGap::Undescribed(..) => ("undescribed", format!("{key} has no description.")),
            StreamGap::MoreUndescribed(_) if key.is_empty() => {
                ("more_undescribed", "More keys have no description.".to_owned())
            }
            StreamGap::MoreUndescribed(_) => {
                ("more_undescribed", format!("More keys under {key} have no description."))
            }
            StreamGap::LacksRole(_, role) => {
                let role = role.name();
                (
                    "lacks_role",
                    format!(
                        "{key} has events without @{role}. To list them, use the filter -@{role}:*"
                    ),
                )
            }
            StreamGap::Unreadable(_) => {
                ("unreadable", format!("{key} has events that the filter cannot read."))
            }
            StreamGap::Untimed(_) => (
                "untimed",
                format!(
                    "{key} has matching events whose time is unreadable, or too imprecise for the time range."
                ),
            ),
        };
        let mut note = QueryNote::new(code, text);
        note.key = Some(key);
        note
    }
}
