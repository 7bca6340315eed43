//! Names the streams that make a described query inconclusive. Pure.

use std::collections::BTreeSet;

use scribe_proof::description::Descriptions;
use scribe_proof::filter::Role;
use scribe_proof::leaf::KEY_LENGTH_MAX;
use scribe_proof::query::{EvaluatedVersion, Outcome, Undecided};
use scribe_proof::readable::show_key;
use scribe_protocol::wire::QueryNote;
use serde::{Deserialize, Serialize};

/// The maximum number of streams that a query names.
const GAPS_MAX: usize = 64;
/// Of the keys without a description, a query names only so many from one directory, because a table has a key for each row.
const KEYS_PER_DIRECTORY_MAX: usize = 8;

/// The first three have the position of a description.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum StreamGap {
    /// Also has a position in [`Role::ALL`].
    LacksRole(usize, usize),
    Unreadable(usize),
    Untimed(usize),
    /// The directory of a key without a description, and the rest of the key.
    Undescribed(Vec<u8>, Vec<u8>),
}

/// The first causes in their own order, with one more key of a directory to show that it has others. A cause among the first
/// overall is among the first of every part, so the set does not depend on where pages end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StreamGaps {
    gaps: BTreeSet<StreamGap>,
}

impl StreamGaps {
    /// `None` if no query with these descriptions has these causes.
    pub(super) fn of(gaps: Vec<StreamGap>, streams: &Descriptions) -> Option<StreamGaps> {
        let is_valid = |gap: &StreamGap| match gap {
            StreamGap::LacksRole(at, role) => *at < streams.len() && *role < Role::ALL.len(),
            StreamGap::Unreadable(at) | StreamGap::Untimed(at) => *at < streams.len(),
            StreamGap::Undescribed(directory, name) => {
                directory.len() + name.len() <= KEY_LENGTH_MAX
            }
        };
        (gaps.len() <= GAPS_MAX && gaps.iter().all(is_valid)).then_some(())?;
        let mut all = StreamGaps::default();
        gaps.into_iter().for_each(|gap| all.insert(gap));
        Some(all)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &StreamGap> {
        self.gaps.iter()
    }

    pub(super) fn add(&mut self, streams: &Descriptions, key: &[u8], evaluated: &EvaluatedVersion) {
        let cause = match evaluated.outcome {
            Outcome::Undecided(Undecided::Unreadable) => Some(StreamGap::Unreadable as fn(_) -> _),
            Outcome::Undecided(Undecided::Untimed) => Some(StreamGap::Untimed as fn(_) -> _),
            _ if evaluated.lacking.is_some() => None,
            _ => return,
        };
        let Some(stream) = streams.position_of(key) else {
            let directory = key.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1);
            return self.insert(StreamGap::Undescribed(
                key[..directory].to_vec(),
                key[directory..].to_vec(),
            ));
        };
        let lack = evaluated.lacking.map(|role| StreamGap::LacksRole(stream, role as usize));
        cause.map(|gap| gap(stream)).into_iter().chain(lack).for_each(|gap| self.insert(gap));
    }

    pub(super) fn add_all(&mut self, other: StreamGaps) {
        other.gaps.into_iter().for_each(|gap| self.insert(gap));
    }

    fn insert(&mut self, gap: StreamGap) {
        let surplus = match &gap {
            _ if self.gaps.contains(&gap) => return,
            StreamGap::Undescribed(directory, _) => {
                self.siblings(directory).nth(KEYS_PER_DIRECTORY_MAX)
            }
            _ => None,
        };
        match surplus.cloned() {
            Some(last) if last < gap => return,
            Some(last) => drop(self.gaps.remove(&last)),
            None => {}
        }
        self.gaps.insert(gap);
        if self.gaps.len() > GAPS_MAX {
            self.gaps.pop_last();
        }
    }

    fn siblings<'a>(&'a self, directory: &'a [u8]) -> impl Iterator<Item = &'a StreamGap> {
        let from = self.gaps.range(StreamGap::Undescribed(directory.to_vec(), Vec::new())..);
        from.take_while(
            move |gap| matches!(gap, StreamGap::Undescribed(own, _) if own == directory),
        )
    }

    pub(crate) fn notes(&self, streams: &Descriptions) -> Vec<QueryNote> {
        let mut all = Vec::from_iter(self.gaps.iter().map(|gap| self.note(gap, streams)));
        if matches!(self.gaps.last(), Some(StreamGap::Undescribed(..))) {
            let text = "To describe a stream or prefix, run `scribe describe NAME`. If it holds no events, add --ignore.";
            all.push(QueryNote::new("how_to_describe", text));
        }
        if self.gaps.len() == GAPS_MAX {
            all.push(QueryNote::new("more_streams", "More streams may be affected."));
        }
        all
    }

    fn note(&self, gap: &StreamGap, streams: &Descriptions) -> QueryNote {
        let is_surplus =
            |directory| self.siblings(directory).nth(KEYS_PER_DIRECTORY_MAX) == Some(gap);
        let key = match gap {
            StreamGap::Undescribed(directory, _) if is_surplus(directory) => show_key(directory),
            StreamGap::Undescribed(directory, name) => show_key(&[&directory[..], name].concat()),
            StreamGap::LacksRole(at, _) | StreamGap::Unreadable(at) | StreamGap::Untimed(at) => {
                show_key(streams[*at].keys().as_bytes())
            }
        };
        let (code, text) = match gap {
            StreamGap::Undescribed(directory, _) if is_surplus(directory) => {
                let place = if key.is_empty() { String::new() } else { format!(" under {key}") };
                ("more_undescribed", format!("More keys{place} have no description."))
            }
            StreamGap::Undescribed(..) => ("undescribed", format!("{key} has no description.")),
            StreamGap::LacksRole(_, role) => {
                let role = Role::ALL[*role].name();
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
