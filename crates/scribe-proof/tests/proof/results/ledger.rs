//! A small ledger, and what an honest voter finds in it. The model knows each event's user and time, so it reads no JSON.

use std::ops::Range;

use scribe_proof::field::show_time;
use scribe_proof::{Hash, Leaf, LeafKind, Metadata, commitment, leaf_hash};

use super::people::{
    self, Additions, FIRST_PERSON, LEDGER_SIZE, PEOPLE_HEAD, PEOPLE_STREAMS, Sessions,
};
use crate::common::{ORIGIN, bare_leaf, encode};
use crate::events::MARCH;

#[derive(Clone, Copy, PartialEq)]
enum Content {
    System,
    /// Its field `user`, and the day in its field `t`.
    Event(&'static str, Option<u64>),
    Unreadable,
    Delete,
    Lost,
    Erased,
}

/// Each entry was appended on the [`day`] of its leaf index. The later ones are in [`people`].
const ENTRIES: [(&str, Content); FIRST_PERSON as usize] = [
    ("", Content::System),
    ("old/1", Content::Erased),
    ("old/1", Content::Lost),
    ("log/1", Content::Event("ann", Some(3))),
    ("log/2", Content::Event("bob", Some(4))),
    ("log/1", Content::Event("ann", Some(5))),
    ("old/1", Content::Event("ann", Some(6))),
    ("log/2", Content::Event("ann", Some(2))),
    ("bad/1", Content::Unreadable),
    ("bad/1", Content::Event("ann", None)),
    ("bad/2", Content::Erased),
    ("bad/2", Content::Lost),
    ("log/2", Content::Delete),
    ("log/1", Content::Event("ann", Some(13))),
    ("old/1", Content::Event("ann", Some(20))),
    ("log/10", Content::Event("bob", Some(15))),
    ("log/1", Content::Event("ann", Some(16))),
    ("log/1", Content::Event("bob", Some(17))),
];

/// The numbers of a note's line `counts`.
pub const COUNTS: [&str; 10] = [
    "results",
    "events",
    "lost",
    "erased",
    "unreadable",
    "untimed",
    "zoneless",
    "in_names",
    "early",
    "ahead",
];
pub const RESULTS: usize = 0;
pub const EVENTS: usize = 1;
pub const ERASED: usize = 3;
const IN_NAMES: usize = 7;
pub const EARLY: usize = 8;
pub const AHEAD: usize = 9;

pub const fn day(number: u64) -> u64 {
    MARCH + number * 86_400_000
}

pub const fn key_of(index: u64) -> &'static str {
    if index < FIRST_PERSON { ENTRIES[index as usize].0 } else { people::key(index) }
}

/// The first entries of the ledger, or of a fork in which each event has another value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Head {
    pub origin: &'static str,
    pub size: u64,
    pub is_fork: bool,
}

pub const HEAD: Head = Head { origin: ORIGIN, size: 16, is_fork: false };

impl Head {
    pub fn value(self, index: u64) -> Vec<u8> {
        if index >= FIRST_PERSON {
            return people::value(index, self.is_fork).into();
        }
        match ENTRIES[index as usize].1 {
            Content::Event(user, time) => {
                let time = time.map_or("null".into(), |time| format!("{:?}", show_time(day(time))));
                format!(
                    r#"{{"t":{time},"user":"{user}","org":{{"id":{}}}}}"#,
                    u8::from(self.is_fork)
                )
                .into()
            }
            Content::Unreadable => b"\xff\0<b>".into(),
            Content::Lost | Content::Erased => b"gone".into(),
            Content::System | Content::Delete => Vec::new(),
        }
    }

    pub fn leaf(self, index: u64) -> Vec<u8> {
        let kind = match ENTRIES.get(index as usize).map(|entry| entry.1) {
            Some(Content::System) => return bare_leaf(LeafKind::System, 1, b"", b""),
            Some(Content::Delete) => LeafKind::Delete,
            _ => LeafKind::Put,
        };
        encode(&Leaf {
            kind,
            timestamp_ms: day(index),
            commitment: commitment(
                &[index as u8; 16],
                Metadata::EMPTY_ENCODING,
                &self.value(index),
            ),
            key: key_of(index).as_bytes(),
            author: b"p1",
            ..Leaf::PUT
        })
    }

    pub fn hashes(self) -> &'static [Hash] {
        static BOTH: std::sync::LazyLock<[[Hash; LEDGER_SIZE as usize]; 2]> =
            std::sync::LazyLock::new(|| {
                [false, true].map(|is_fork| {
                    std::array::from_fn(|index| {
                        leaf_hash(&Head { is_fork, ..HEAD }.leaf(index as u64))
                    })
                })
            });
        &BOTH[usize::from(self.is_fork)][..self.size as usize]
    }
}

/// The descriptions of a question.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Streams {
    /// All keys have their actor in `user`.
    Right,
    /// `log/2` names another field as the actor, `old/` is ignored, and `bad/` has no description.
    Mixed,
    /// The logs under `org/`, which need rules 3.
    People,
}

impl Streams {
    pub fn to_json(self) -> &'static str {
        match self {
            Streams::Right => {
                r#"[{"keys":"bad/","time":"t","who":["user"]},{"keys":"log/","time":"t","zone":{"name":"UTC","offsets":[[0,0]]},"who":["user"]},{"keys":"old/","time":"t","who":["user"]}]"#
            }
            Streams::Mixed => {
                r#"[{"keys":"log/","time":"t","who":["user"]},{"keys":"log/2","time":"t","who":["usr"]},{"keys":"old/","ignore":true}]"#
            }
            Streams::People => PEOPLE_STREAMS,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Question {
    pub version: u64,
    pub rules: u64,
    pub prefix: &'static str,
    /// Empty, one `field:text`, or the word `user`.
    pub filter: &'static str,
    pub time: Option<&'static str>,
    pub from_ms: Option<u64>,
    pub until_ms: Option<u64>,
    pub since: Option<u64>,
    pub appended_since_ms: Option<u64>,
    pub at: u64,
    pub as_of_ms: u64,
    pub limit: Option<u64>,
    pub oldest_first: bool,
    pub undecided: bool,
    /// Whether it has the zone UTC.
    pub has_zone: bool,
    pub streams: Option<Streams>,
    pub sessions: Sessions,
}

/// Its results are 13, 7, 5 and 3.
pub const ANN: Question = Question {
    version: 2,
    rules: 1,
    prefix: "log/",
    filter: "user:ann",
    time: None,
    from_ms: None,
    until_ms: None,
    since: None,
    appended_since_ms: None,
    at: 16,
    as_of_ms: day(15),
    limit: None,
    oldest_first: false,
    undecided: false,
    has_zone: false,
    streams: None,
    sessions: people::sessions(&[]),
};

/// It has the same results.
pub const WHO_ANN: Question = Question {
    rules: 2,
    filter: "@who:ann",
    time: Some("@time"),
    streams: Some(Streams::Right),
    ..ANN
};

/// The text that voters sign.
#[derive(Clone, Debug, PartialEq)]
pub struct PlainNote {
    pub head: Head,
    pub question: Question,
    pub range: Range<u64>,
    /// Leaf indexes and codes.
    pub listed: Vec<(u64, u8)>,
    pub counts: [u64; 10],
    /// By retention, which has erased the keys under `old/`, and by order.
    pub erased: [u64; 2],
    pub is_empty: bool,
    /// Events, objects and name.
    pub fields: Vec<(u64, u64, &'static str)>,
    /// Only a note with rules 3 has these.
    pub more: Additions,
}

impl Question {
    pub fn leaves(&self) -> Range<u64> {
        self.since.unwrap_or(0).min(self.at)..self.at
    }

    /// The smallest tree that suits all questions like this one.
    pub fn head(&self) -> Head {
        if self.streams == Some(Streams::People) { PEOPLE_HEAD } else { HEAD }
    }

    pub fn has_only_counts(&self) -> bool {
        self.rules == 3 && self.limit == Some(0)
    }

    pub(super) fn has_key(&self, key: &str) -> bool {
        let is_directory = self.prefix.is_empty() || self.prefix.ends_with('/');
        key == self.prefix || is_directory && key.starts_with(self.prefix)
    }

    pub(super) fn covers(&self, index: u64) -> bool {
        index > 0 && self.has_key(key_of(index))
    }

    /// The true note about these leaves.
    pub fn scan(self, head: Head, range: Range<u64>) -> PlainNote {
        let names = self.filter.split_once(':').map(|(name, _)| name).into_iter().chain(self.time);
        let end_ms = self.until_ms.filter(|_| self.time.is_none()).unwrap_or(u64::MAX);
        let mut note = PlainNote {
            head,
            question: self,
            range: range.clone(),
            listed: Vec::new(),
            counts: [0; 10],
            erased: [0; 2],
            is_empty: !(0..self.at).any(|index| self.covers(index) && day(index) < end_ms),
            fields: names.map(|name| (0, 0, name)).collect(),
            more: Additions::default(),
        };
        if self.streams == Some(Streams::People) {
            self.count_people(&mut note);
        } else {
            range
                .filter(|index| self.covers(*index) && Some(day(*index)) >= self.appended_since_ms)
                .for_each(|index| self.count(index, &mut note));
        }
        if !self.oldest_first {
            note.listed.reverse();
        }
        note
    }

    fn count(&self, index: u64, note: &mut PlainNote) {
        let content = ENTRIES[index as usize].1;
        let (user, time) = match content {
            Content::Event(user, time) => (Some(user), time.map(day)),
            _ => (None, None),
        };
        let is_mixed =
            |start| self.streams == Some(Streams::Mixed) && key_of(index).starts_with(start);
        if is_mixed("old/") {
            return;
        }
        let time = time.filter(|_| !is_mixed("bad/"));
        // The outer `None`: unknown. The inner one: the event lacks the role.
        let who =
            user.filter(|_| !is_mixed("bad/")).map(|user| (!is_mixed("log/2")).then_some(user));
        let actor = self.filter.strip_prefix("@who:").filter(|_| self.streams.is_some());
        let event_ms = if self.time.is_some() { time } else { Some(day(index)) };
        let in_period = match (self.from_ms, self.until_ms) {
            (None, None) => Some(true),
            (from, until) => {
                event_ms.map(|ms| (from.unwrap_or(0)..until.unwrap_or(u64::MAX)).contains(&ms))
            }
        };
        if in_period == Some(false) {
            return;
        }
        if matches!(content, Content::Event(..) | Content::Unreadable) {
            note.counts[EVENTS] += 1;
            note.counts[AHEAD] += u64::from(event_ms > Some(day(index + 1)));
            note.counts[IN_NAMES] += u64::from(self.filter == "user" && user.is_some());
            for (events, objects, name) in &mut note.fields {
                let is_role = *name == "@who" && actor.is_some();
                *events += u64::from(
                    *name == "user" && user.is_some()
                        || matches!(*name, "t" | "@time") && time.is_some()
                        || is_role && who.flatten().is_some(),
                );
                *objects +=
                    u64::from(*name == "org" && user.is_some() || is_role && who == Some(None));
            }
        }
        let matches = match content {
            _ if self.filter.is_empty() => Some(true),
            Content::Delete => Some(false),
            _ if actor.is_some() => who.map(|who| who == actor),
            _ => user.map(|user| self.filter.strip_prefix("user:") == Some(user)),
        };
        let code = match (content, matches, in_period) {
            (_, Some(false), _) => return,
            (Content::Lost, ..) => 1,
            (Content::Erased, ..) => 2,
            (_, None, _) => 3,
            (_, _, None) => 4,
            _ => 0,
        };
        note.erased[usize::from(!key_of(index).starts_with("old/"))] += u64::from(code == 2);
        let is_early = Some(day(index + 1)) < self.from_ms;
        self.list(index, code, matches.and(in_period).is_some(), is_early, note);
    }

    /// Counts a result or an undecided version, and lists it if the question asks for those.
    pub(super) fn list(
        &self,
        index: u64,
        code: u8,
        is_result: bool,
        is_early: bool,
        note: &mut PlainNote,
    ) {
        note.counts[if is_result { RESULTS } else { EVENTS + usize::from(code) }] += 1;
        note.counts[EARLY] += u64::from(!is_result && is_early);
        note.more.erased_results += u64::from(self.rules == 3 && is_result && code > 0);
        if is_result != self.undecided && !self.has_only_counts() {
            note.listed.push((index, code));
        }
    }
}
