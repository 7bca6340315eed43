//! The ledger's later entries, which only questions with rules 3 reach, and what an honest voter finds in them.

use std::collections::{BTreeMap, BTreeSet};

use scribe_proof::field::show_time;
use serde_json::{Value, json};

use super::ledger::*;
use crate::common::ORIGIN;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// An event in JSON. An empty text stands for a missing field.
#[derive(Clone, Copy, PartialEq)]
pub struct Action {
    time_ms: Option<u64>,
    user: &'static str,
    session: &'static str,
    opens: &'static str,
    target: &'static str,
}

const fn by(user: &'static str, days: u64, hours: u64) -> Action {
    Action { time_ms: Some(day(days) + hours * HOUR_MS), user, session: "", opens: "", target: "" }
}

#[derive(Clone, Copy, PartialEq)]
enum Content {
    Action(Action),
    /// A line of text about this user, on the day of its leaf index.
    Line(&'static str),
    /// A gap in `org/hr`.
    Gap,
    Erased,
}

pub const FIRST_PERSON: u64 = 18;
pub const LEDGER_SIZE: u64 = FIRST_PERSON + ENTRIES.len() as u64;
const ENTRIES: [(&str, Content); 21] = [
    ("org/aws", Content::Erased),
    // 37 and 36 hours before the period.
    ("org/aws", Content::Action(Action { opens: "K0", ..by("ann", 19, 11) })),
    ("org/aws", Content::Action(Action { opens: "K1", ..by("Ann", 19, 12) })),
    // Index 21 precedes the event that opens its session.
    ("org/aws", Content::Action(Action { session: "K2", ..by("role/x", 21, 2) })),
    ("org/aws", Content::Action(Action { session: "K1", opens: "K2", ..by("role/x", 21, 0) })),
    ("org/aws", Content::Action(Action { opens: "K3", ..by("bob", 23, 0) })),
    ("org/aws", Content::Action(Action { session: "K3", ..by("role/x", 23, 1) })),
    ("org/aws", Content::Action(by("role/ann", 25, 0))),
    ("org/hr", Content::Action(Action { target: "ann", ..by("bob", 26, 0) })),
    ("org/auth", Content::Line("ann")),
    ("org/auth", Content::Line("anna")),
    ("org/hr", Content::Action(by(" ＡＮＮ", 29, 0))),
    ("org/aws", Content::Action(Action { session: "K0", ..by("role/x", 20, 22) })),
    ("org/hr", Content::Action(by("ann", 31, 0))),
    // From index 32, each entry makes a result inconclusive in another way.
    ("org/hr", Content::Action(by("", 30, 0))),
    ("sources/hr/gaps", Content::Gap),
    ("org/hr", Content::Action(Action { time_ms: None, ..by("ann", 0, 0) })),
    ("org/hr", Content::Erased),
    ("sources/aws/gaps", Content::Erased),
    ("org/hr", Content::Action(by("bob", 37, 0))),
    ("org/hr", Content::Action(by("bob", 38, 0))),
];

pub const LOGS: [&str; 3] = ["org/auth", "org/aws", "org/hr"];
pub const PEOPLE_STREAMS: &str = concat!(
    r#"[{"keys":"org/auth","format":"%Y-%m-%dT%H:%M:%S%z","text":true},"#,
    r#"{"keys":"org/aws","time":"t","zone":{"name":"UTC","offsets":[[0,0]]},"who":["user"],"session":["session"],"opens_session":["opens"]},"#,
    r#"{"keys":"org/hr","time":"t","zone":"UTC","who":["user"]}]"#
);
pub const PEOPLE_HEAD: Head = Head { origin: ORIGIN, size: 37, is_fork: false };

/// Names, and the leaf indexes of their openers. An array keeps the question `Copy`.
pub type Sessions = [Option<(&'static str, u64)>; 4];

pub const fn sessions(listed: &[(&'static str, u64)]) -> Sessions {
    let (mut all, mut at) = ([None; 4], 0);
    while at < listed.len() {
        all[at] = Some(listed[at]);
        at += 1;
    }
    all
}

/// Its results are 29 by the whole name, 27 in a line, 25 by a last part, and 22 and 21 in sessions.
pub const PERSON: Question = Question {
    rules: 3,
    prefix: "org/",
    from_ms: Some(day(21)),
    until_ms: Some(day(31)),
    at: 32,
    as_of_ms: day(31),
    streams: Some(Streams::People),
    sessions: sessions(&[("K1", 20), ("K2", 22)]),
    ..WHO_ANN
};

/// Positions in a note's line `names`.
pub const WHOLE: usize = 0;
pub const LAST_PART: usize = 1;
pub const SESSION: usize = 2;
pub const TEXT: usize = 3;
pub const CONFIRMED: usize = 4;
pub const UNLISTED: usize = 5;

/// A line `log` of the details.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PlainLog {
    pub results: u64,
    pub events: u64,
    pub untimed: u64,
    pub erased: u64,
    pub gaps: u64,
    pub others: u64,
    /// For `who`, `what` and `object`.
    pub lacking: [u64; 3],
    pub days: BTreeSet<u64>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct PlainDetails {
    pub logs: BTreeMap<usize, PlainLog>,
    pub actors: BTreeMap<String, u64>,
    pub mentions: BTreeMap<(usize, String), u64>,
    /// A replacement in the text, for forms that no honest voter writes.
    pub edit: Option<(&'static str, &'static str)>,
}

impl PlainDetails {
    pub fn log(&mut self, position: usize) -> &mut PlainLog {
        self.logs.entry(position).or_default()
    }

    pub fn add(&mut self, page: &PlainDetails) {
        for (position, more) in &page.logs {
            let log = self.log(*position);
            log.results += more.results;
            log.events += more.events;
            log.untimed += more.untimed;
            log.erased += more.erased;
            log.gaps += more.gaps;
            log.others += more.others;
            log.lacking = std::array::from_fn(|role| log.lacking[role] + more.lacking[role]);
            log.days.extend(&more.days);
        }
        for (actor, count) in &page.actors {
            *self.actors.entry(actor.clone()).or_default() += count;
        }
        for (field, count) in &page.mentions {
            *self.mentions.entry(field.clone()).or_default() += count;
        }
    }

    pub fn to_text(&self) -> String {
        let mut text = String::from("unit day\n");
        for (position, log) in self.logs.iter().filter(|(_, log)| **log != PlainLog::default()) {
            let PlainLog { results, events, untimed, erased, gaps, others, lacking, days } = log;
            let [no_who, no_what, no_object] = lacking;
            let calendar = calendar(days);
            text += &format!(
                "log {position} {results} {events} {untimed} {erased} {gaps} {others} {no_who} {no_what} {no_object} {calendar}\n"
            );
        }
        for (actor, count) in &self.actors {
            text += &format!("actor {count} {}\n", json!(actor));
        }
        for ((position, field), count) in &self.mentions {
            text += &format!("mention {count} {position} {}\n", json!(field));
        }
        let Some((old, new)) = self.edit else { return text };
        assert!(text.contains(old), "{old} is not in {text}");
        text.replacen(old, new, 1)
    }
}

fn calendar(days: &BTreeSet<u64>) -> String {
    let (Some(first), Some(last)) = (days.first(), days.last()) else { return "-".into() };
    let has_events = Vec::from_iter((*first..=*last).map(|day| days.contains(&day)));
    let runs = has_events.chunk_by(|one, next| one == next);
    runs.fold(first.to_string(), |text, run| format!("{text},{}", run.len()))
}

/// What rules 3 add to a note.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Additions {
    pub erased_results: u64,
    pub gaps: u64,
    pub names: [u64; 6],
    /// `None` in a plain query.
    pub details: Option<PlainDetails>,
}

impl Additions {
    pub fn details_text(&self) -> String {
        self.details.as_ref().map(PlainDetails::to_text).unwrap_or_default()
    }

    /// The members that a vector has for them.
    pub fn to_json(&self) -> Value {
        json!({ "details": self.details_text(), "names": self.names, "totals": [self.erased_results, self.gaps] })
    }

    pub fn add(&mut self, page: &Additions) {
        self.erased_results += page.erased_results;
        self.gaps += page.gaps;
        self.names = std::array::from_fn(|at| self.names[at] + page.names[at]);
        if let Some(details) = &page.details {
            self.details.get_or_insert_default().add(details);
        }
    }
}

const fn entry(index: u64) -> (&'static str, Content) {
    ENTRIES[(index - FIRST_PERSON) as usize]
}

pub(super) const fn key(index: u64) -> &'static str {
    entry(index).0
}

pub(super) fn value(index: u64, is_fork: bool) -> String {
    let fork = u8::from(is_fork);
    match entry(index).1 {
        Content::Action(Action { time_ms, user, session, opens, target }) => {
            let time = time_ms.map(show_time).unwrap_or_default();
            let fields = [
                ("t", &*time),
                ("user", user),
                ("session", session),
                ("opens", opens),
                ("target", target),
            ];
            let members = fields.iter().filter(|(_, text)| !text.is_empty());
            let members =
                String::from_iter(members.map(|(name, text)| format!(r#""{name}":"{text}","#)));
            format!(r#"{{{members}"id":{fork}}}"#)
        }
        Content::Line(user) => format!("{} sshd[{fork}]: accepted {user}", show_time(day(index))),
        Content::Gap => {
            r#"{"version":1,"stream":"org/hr","splitting":"--lines","kind":"cut"}"#.into()
        }
        Content::Erased => "gone".into(),
    }
}

impl Question {
    fn name(&self) -> Option<&'static str> {
        self.filter.strip_prefix("@who:")
    }

    pub fn listed_sessions(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.sessions.into_iter().flatten()
    }

    /// How an actor matches the asked name.
    fn way(&self, user: &str) -> Option<usize> {
        match (self.name()?, user) {
            ("ann", "ann" | "Ann" | " ＡＮＮ") | ("bob", "bob") => Some(WHOLE),
            ("ann", "role/ann") => Some(LAST_PART),
            _ => None,
        }
    }

    fn position_of(&self, session: &str) -> Option<usize> {
        self.listed_sessions().position(|(name, _)| name == session)
    }

    fn is_within(&self, time_ms: u64, earlier_ms: u64) -> bool {
        Some(time_ms + earlier_ms) >= self.from_ms && time_ms < self.until_ms.unwrap_or(u64::MAX)
    }

    fn reads(&self, index: u64) -> bool {
        index >= FIRST_PERSON && Some(day(index)) >= self.appended_since_ms
    }

    /// The event at this index, if it opens a session for the asked person.
    fn opener(&self, index: u64) -> Option<Action> {
        let Content::Action(action) = entry(index).1 else { return None };
        let is_own = self.way(action.user).is_some() || self.position_of(action.session).is_some();
        let is_in_time = action.time_ms.is_none_or(|ms| self.is_within(ms, 36 * HOUR_MS));
        (self.covers(index) && is_own && is_in_time && !action.opens.is_empty()).then_some(action)
    }

    /// The same question with the sessions that an honest node collects.
    pub fn with_true_sessions(mut self) -> Question {
        self.sessions = sessions(&[]);
        for at in 0..self.sessions.len() {
            self.sessions[at] = self
                .leaves()
                .filter(|index| self.reads(*index))
                .filter_map(|index| Some((self.opener(index)?.opens, index)))
                .find(|(name, _)| self.position_of(name).is_none());
        }
        self
    }

    pub(super) fn count_people(&self, note: &mut PlainNote) {
        let mut details = PlainDetails::default();
        for index in note.range.clone().filter(|index| self.reads(*index)) {
            let (key, content) = entry(index);
            let Some(position) = LOGS.iter().position(|log| *log == key) else {
                let logs = if content == Content::Erased { 0..3 } else { 2..3 };
                if content == Content::Erased || self.has_key("org/hr") {
                    note.more.gaps += 1;
                    logs.for_each(|position| details.log(position).gaps += 1);
                }
                continue;
            };
            if self.covers(index) {
                self.count_opener(index, &mut note.more.names);
                self.count_version(index, position, note, &mut details);
            }
        }
        note.more.details = Some(details);
    }

    fn count_opener(&self, index: u64, names: &mut [u64; 6]) {
        let Some(opener) = self.opener(index) else { return };
        let Some(position) = self.position_of(opener.opens) else { return names[UNLISTED] += 1 };
        let is_founded = self.way(opener.user).is_some()
            || self.position_of(opener.session).is_some_and(|parent| parent < position);
        let has_index = self.listed_sessions().any(|listed| listed == (opener.opens, index));
        names[CONFIRMED] += u64::from(is_founded && has_index);
    }

    fn count_version(
        &self,
        index: u64,
        position: usize,
        note: &mut PlainNote,
        details: &mut PlainDetails,
    ) {
        let has_period = self.from_ms.or(self.until_ms).is_some();
        let early_ms = if self.name().is_some() { 60 * HOUR_MS } else { DAY_MS };
        let is_early = Some(day(index) + early_ms) < self.from_ms;
        let (action, way) = match entry(index).1 {
            Content::Action(it) => {
                (it, self.way(it.user).or(self.position_of(it.session).map(|_| SESSION)))
            }
            Content::Line(user) => {
                (by(user, index, 0), (self.name() == Some(user)).then_some(TEXT))
            }
            _ => {
                let is_result = self.name().is_none() && !has_period;
                details.log(position).erased += u64::from(!is_early);
                details.log(position).results += u64::from(is_result);
                note.erased[1] += 1;
                return self.list(index, 2, is_result, is_early, note);
            }
        };
        if action.time_ms.is_some_and(|ms| !self.is_within(ms, 0)) {
            return;
        }
        note.counts[EVENTS] += 1;
        note.counts[AHEAD] += u64::from(action.time_ms > Some(day(index + 1)));
        let log = details.logs.entry(position).or_default();
        log.events += u64::from(action.time_ms.is_some());
        log.untimed += u64::from(action.time_ms.is_none());
        log.days.extend(action.time_ms.map(|ms| ms / DAY_MS));
        for (events, lacking, name) in &mut note.fields {
            let is_role = *name == "@who";
            *events +=
                u64::from(if is_role { !action.user.is_empty() } else { action.time_ms.is_some() });
            *lacking += u64::from(is_role && action.user.is_empty());
            log.lacking[0] += u64::from(is_role && action.user.is_empty());
        }
        if self.name().is_some() && way.is_none() {
            if self.name() == Some(action.target) {
                log.others += 1;
                *details.mentions.entry((position, "target".into())).or_default() += 1;
            }
            return;
        }
        if has_period && action.time_ms.is_none() {
            return self.list(index, 4, false, is_early, note);
        }
        log.results += 1;
        if let Some(way) = way {
            note.more.names[way] += 1;
        }
        if matches!(way, Some(WHOLE | LAST_PART)) {
            *details.actors.entry(action.user.into()).or_default() += 1;
        }
        self.list(index, 0, true, is_early, note);
    }
}
