//! Names the streams that make a page of a described query inconclusive, and the actors that nearly match it. Pure.

use std::collections::BTreeSet;

use scribe_proof::description::Descriptions;
use scribe_proof::filter::{Role, Version};
use scribe_proof::query::{EvaluatedVersion, Outcome, Query, Undecided};
use scribe_proof::readable::{line, show_key};

/// The maximum number of streams that a page names.
const GAPS_MAX: usize = 64;
/// Of the keys without a description, a page names only so many from one directory, because a table has a key for each row.
const KEYS_PER_DIRECTORY_MAX: usize = 8;
/// The maximum number of nearly matching actors that a page names, and of the characters that it shows of one.
const ACTORS_MAX: usize = 8;
const ACTOR_LENGTH_MAX: usize = 256;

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
    /// Actors that contain a name of the filter, each after the position of its description.
    longer_actors: BTreeSet<(usize, String)>,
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

    /// Notes the actor of a version that was found to have a longer one.
    pub(super) fn add_longer_actor(&mut self, query: &Query, version: &Version<'_>) {
        if self.longer_actors.len() < ACTORS_MAX {
            let actor = query
                .longer_actor(version)
                .map(|actor| actor.chars().take(ACTOR_LENGTH_MAX).collect());
            self.longer_actors.extend(query.streams.position_of(version.key).zip(actor));
        }
    }

    pub(super) fn add_all(&mut self, other: StreamGaps) {
        let capacity = ACTORS_MAX - self.longer_actors.len();
        self.longer_actors.extend(other.longer_actors.into_iter().take(capacity));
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

    pub(crate) fn sentences(&self, streams: &Descriptions) -> Vec<String> {
        let name = |stream: &usize| show_key(streams[*stream].keys().as_bytes());
        let mut all = Vec::from_iter(self.gaps.iter().map(|gap| match gap {
            StreamGap::Undescribed(_, key) => format!("{} has no description.", show_key(key)),
            StreamGap::MoreUndescribed(directory) if directory.is_empty() => "More keys have no description.".to_owned(),
            StreamGap::MoreUndescribed(directory) => format!("More keys under {} have no description.", show_key(directory)),
            StreamGap::LacksRole(stream, role) => {
                let role = role.name();
                format!("{} has events without @{role}. To list them, use the filter -@{role}:*", name(stream))
            }
            StreamGap::Unreadable(stream) => format!("{} has events that the filter cannot read.", name(stream)),
            StreamGap::Untimed(stream) => format!(
                "{} has matching events whose time is unreadable, or too imprecise for the time range.",
                name(stream)
            ),
        }));
        if matches!(self.gaps.first(), Some(StreamGap::Undescribed(..))) {
            all.push("To describe a stream or prefix, run `scribe describe NAME`. If it holds no events, add --ignore.".to_owned());
        }
        if self.gaps.len() == GAPS_MAX {
            all.push("More streams may be affected.".to_owned());
        }
        all.extend(self.longer_actors.iter().map(|(stream, actor)| {
            format!(
                "{} has events by “{}” that are left out, because a name must match the whole actor. If this is the same person, ask for that name too.",
                name(stream),
                line(actor)
            )
        }));
        all
    }
}
