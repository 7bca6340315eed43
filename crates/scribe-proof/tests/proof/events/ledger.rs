//! Three ledgers, with what was written into them, and the answers that a plain scan gives.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::rc::Rc;

use scribe_proof::field::show_time;
use scribe_proof::order::{self, MemoryRun};
use scribe_proof::{
    Hash, Leaf, LeafIndex, LeafKind, Metadata, TreeSize, commitment, leaf_hash, sha256,
};

use super::Row;
use super::tree::Tree;

pub const MAIN: usize = 0;
/// The same keys signed it. It has other entries from [`FORKED`] on.
pub const FORK: usize = 1;
/// The main ledger's first entries under another origin, which the policy also trusts.
pub const OTHER: usize = 2;
pub const FORKED: u64 = 45;
/// 2026-03-01T00:00:00Z. A leaf's time is as many seconds later as its leaf index says.
pub const MARCH: u64 = 1_772_323_200_000;
pub const TIME_END: u64 = 1 << 48;
pub const USERS: [&str; 4] = ["ann", "bob", "17", "\u{e9}\n\""];
pub const KEYS: [&[u8]; 9] =
    [b"log", b"log/1", b"log/1", b"log/1/a", b"log/2", b"log/3", b"log/\xff", b"log0", b"\xff\xff"];

/// The index of the field `user` under a prefix.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PlainRule {
    pub salt: u8,
    pub prefix: &'static str,
    /// It has the time field `t`.
    pub is_timed: bool,
}

const RULE: PlainRule = PlainRule { salt: 1, prefix: "log/", is_timed: true };

/// What the signers of an index state got wrong.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Lie {
    /// Bob's versions are also filed under Ann.
    Tag,
    /// Ann's versions are also filed a millisecond later.
    Time,
    /// Deletes are filed under Ann.
    Delete,
    /// Ann's versions outside of the prefix are filed.
    Key,
    /// No lie: the body is of a later version.
    Later,
}

/// Leaf index, rule, covered size and lie of each index state. At 41,000 there are three runs, and the second is empty.
pub const INDEX_STATES: [(u64, PlainRule, u64, Option<Lie>); 14] = [
    (5, RULE, 5, None),
    (40, RULE, 40, None),
    (62, RULE, 60, None),
    (70, PlainRule { salt: 2, is_timed: false, ..RULE }, 70, None),
    (71, PlainRule { salt: 3, prefix: "log/1", ..RULE }, 71, None),
    (5_300, RULE, 5_300, None),
    (41_000, RULE, 41_000, None),
    (41_010, RULE, 41_005, None),
    (100, RULE, 100, None),
    (80, RULE, 40, Some(Lie::Tag)),
    (81, RULE, 40, Some(Lie::Time)),
    (82, RULE, 40, Some(Lie::Delete)),
    (83, RULE, 40, Some(Lie::Key)),
    (84, RULE, 40, Some(Lie::Later)),
];
/// The leaf indexes of the state entries. Each covers all leaves before it.
pub const KEY_STATES: [u64; 6] = [41, 63, 101, 5_301, 41_001, 41_011];

/// The erasure entry that covers each put below `log/` among the first 110 entries. No index state follows it.
pub const ERASURE: u64 = 41_020;
/// Name, range, action with detail and `requested`, `from`, and `below`.
type ErasureRow = (&'static str, [&'static str; 2], [u8; 3], u64, u64);
/// The erasure entries from [`ERASURE`] on.
pub const ERASURES: [ErasureRow; 6] = [
    ("a prefix", ["log/", "log0"], [1, 1, 0], 0, 110),
    ("an erasure of other keys", ["log0", "log1"], [1, 1, 0], 0, 110),
    ("an erasure of earlier versions", ["log/", "log0"], [1, 1, 0], 0, 6),
    ("an erasure of another version", ["log/", "log0"], [1, 1, 0], 109, 110),
    ("a request", ["log/", "log0"], [1, 1, 1], 0, 110),
    ("a hold", ["log/", "log0"], [2, 0, 0], 0, 0),
];

/// Time, blind and leaf index.
pub type Place = (u64, [u8; 16], u64);
/// Tag and place.
pub type Record = ([u8; 16], Place);

pub const fn place_at(time_ms: u64) -> Place {
    (time_ms, [0; 16], 0)
}

pub fn place_bytes((time_ms, blind, index): &Place) -> Vec<u8> {
    [&time_ms.to_be_bytes()[..], blind, &index.to_be_bytes()].concat()
}

pub fn record_bytes((tag, place): &Record) -> Vec<u8> {
    [&[2, 0, 0, 0, 40], &tag[..], &place_bytes(place), &[1]].concat()
}

pub fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u16).to_be_bytes()[..], bytes].concat()
}

fn cut(parts: &[&[u8]]) -> [u8; 16] {
    *sha256(&parts.concat()).0.first_chunk().unwrap()
}

/// An entry as it was written.
#[derive(Clone, Default)]
pub struct Fact {
    pub leaf: Vec<u8>,
    pub index: u64,
    pub kind: u8,
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    pub salt: [u8; 16],
    /// `None` if the value is not readable.
    pub user: Option<&'static str>,
    pub event_ms: Option<u64>,
    pub is_erased: bool,
}

impl Fact {
    pub const fn leaf_ms(&self) -> u64 {
        MARCH + self.index * 1_000
    }

    pub fn row(&self, event_ms: Option<u64>) -> Row {
        let opened = event_ms.map(|event_ms| (self.value.clone(), event_ms));
        Row { key: self.key.clone(), index: self.index, kind: self.kind, opened, erased_by: None }
    }

    fn erasure(index: u64) -> Fact {
        let (_, [start, end], action, from, below) = ERASURES[(index - ERASURE) as usize];
        let numbers = [from, below, 0, 0].map(u64::to_be_bytes);
        let body = [&[1], &action[..], numbers.as_flattened(), &sized(end.as_bytes()), &[0]];
        Fact::keyed_system(index, 5, start.as_bytes(), &body.concat())
    }

    fn system(index: u64, subtype: u16, body: &[u8]) -> Fact {
        Fact::keyed_system(index, subtype, b"", body)
    }

    fn keyed_system(index: u64, subtype: u16, key: &[u8], body: &[u8]) -> Fact {
        let fact = Fact { index, kind: 3, ..Fact::default() };
        let (kind, timestamp_ms) = (LeafKind::System, fact.leaf_ms());
        let leaf = Leaf { kind, subtype, timestamp_ms, key, body, ..Leaf::PUT };
        Fact { leaf: leaf.encode().unwrap(), ..fact }
    }

    fn event(index: u64, is_forked: bool) -> Fact {
        let salt = cut(&[b"salt", &index.to_be_bytes(), &[u8::from(is_forked)]]);
        let pick = |at: usize, among: usize| usize::from(salt[at]) % among;
        let key = KEYS[pick(0, KEYS.len())].to_vec();
        let mut fact = Fact { index, kind: 1, key, salt, ..Fact::default() };
        let (user, event_ms) =
            (USERS[pick(1, 6).saturating_sub(2)], MARCH + pick(2, 60) as u64 * 1_000);
        let name = if user == "17" { user.into() } else { serde_json::to_string(user).unwrap() };
        match pick(3, 16) {
            0 | 1 => fact.kind = 2,
            2 => fact.value = b"\xff is no JSON".into(),
            3 => fact.value = format!(r#"{{"user":"bob","user":{name}}}"#).into(),
            4 => (fact.value, fact.is_erased) = (b"erased".into(), true),
            5 | 6 => (fact.value, fact.user) = (format!(r#"{{"user":{name}}}"#).into(), Some(user)),
            _ => {
                fact.value = format!(r#"{{"t":"{}","user":{name}}}"#, show_time(event_ms)).into();
                (fact.user, fact.event_ms) = (Some(user), Some(event_ms));
            }
        }
        let leaf = Leaf {
            kind: LeafKind::from_byte(fact.kind).unwrap(),
            timestamp_ms: fact.leaf_ms(),
            commitment: commitment(&salt, Metadata::EMPTY_ENCODING, &fact.value),
            key: &fact.key,
            author: b"p1",
            ..Leaf::PUT
        };
        Fact { leaf: leaf.encode().unwrap(), ..fact }
    }
}

impl PlainRule {
    pub fn tag(&self, text: &str) -> [u8; 16] {
        cut(&[b"scribe/index/v1\n", &[self.salt; 16], text.as_bytes()])
    }

    pub fn covers(&self, key: &[u8]) -> bool {
        let prefix = self.prefix.as_bytes();
        key == prefix || prefix.ends_with(b"/") && key.starts_with(prefix)
    }

    pub fn has(&self, fact: &Fact) -> bool {
        fact.kind == 1 && self.covers(&fact.key)
    }

    pub fn record(&self, fact: &Fact) -> Record {
        if fact.is_erased {
            return ([0xff; 16], (fact.leaf_ms(), [0; 16], fact.index));
        }
        let time_ms = fact.event_ms.filter(|_| self.is_timed).unwrap_or(fact.leaf_ms());
        let blind = cut(&[b"scribe/blind/v1\n", &fact.salt]);
        (fact.user.map_or([0; 16], |user| self.tag(user)), (time_ms, blind, fact.index))
    }

    fn false_record(&self, fact: &Fact, lie: Lie) -> Option<Record> {
        let (_, (time_ms, blind, index)) = self.record(fact);
        let is_filed = match lie {
            Lie::Tag => self.has(fact) && fact.user == Some("bob"),
            Lie::Time => self.has(fact) && fact.user == Some("ann"),
            Lie::Delete => fact.kind == 2 && self.covers(&fact.key),
            Lie::Key => !self.has(fact) && fact.user == Some("ann"),
            Lie::Later => false,
        };
        is_filed.then(|| (self.tag("ann"), (time_ms + u64::from(lie == Lie::Time), blind, index)))
    }

    pub fn bytes(&self) -> Vec<u8> {
        let texts = [self.prefix, "user", if self.is_timed { "t" } else { "" }];
        [vec![self.salt; 16], texts.map(|text| sized(text.as_bytes())).concat()].concat()
    }
}

pub struct Run {
    pub leaves: Range<u64>,
    pub records: Vec<Record>,
    pub tree: Tree,
}

pub struct IndexState {
    pub rule: PlainRule,
    pub covered: u64,
    pub lie: Option<Lie>,
    pub runs: Vec<Run>,
}

/// Its leaves, and their sorted records.
type KeyRun = (Range<u64>, Rc<MemoryRun>);

#[derive(Default)]
pub struct Ledger {
    pub facts: Vec<Fact>,
    /// The puts and deletes among them.
    pub events: Vec<Fact>,
    pub tree: Tree,
    /// By leaf index.
    pub index_states: BTreeMap<u64, IndexState>,
    /// The runs of each state entry, by its leaf index.
    pub key_states: BTreeMap<u64, Vec<KeyRun>>,
}

impl Ledger {
    pub fn new(which: usize) -> Ledger {
        let (mut ledger, mut sorted) = (Ledger::default(), HashMap::new());
        for index in 0..if which == MAIN { ERASURE + ERASURES.len() as u64 } else { 110 } {
            let is_event = match index {
                6..110 | 40_995.. => true,
                ..5_400 => index % 450 == 0,
                32_768..36_864 => false,
                _ => index % 4_001 == 0,
            };
            let fact = match INDEX_STATES.iter().find(|planned| planned.0 == index) {
                Some(planned) => ledger.index_state(*planned),
                None if KEY_STATES.contains(&index) => ledger.key_state(index, &mut sorted),
                None if index >= ERASURE => Fact::erasure(index),
                None if index == 1 => Fact::system(1, 8, &[vec![1, 1], RULE.bytes()].concat()),
                None if index > 5 && is_event => {
                    ledger.events.push(Fact::event(index, which == FORK && index >= FORKED));
                    ledger.events.last().unwrap().clone()
                }
                None => Fact::system(index, if index == 0 { 1 } else { 3 }, b""),
            };
            ledger.tree.leaves.push(leaf_hash(&fact.leaf));
            ledger.facts.push(fact);
        }
        ledger
    }

    fn index_state(&mut self, planned: (u64, PlainRule, u64, Option<Lie>)) -> Fact {
        let (index, rule, covered, lie) = planned;
        let mut body = [vec![1 + u8::from(lie == Some(Lie::Later))], rule.bytes()].concat();
        body.extend(
            [covered, self.facts[covered as usize - 1].leaf_ms()].map(u64::to_be_bytes).concat(),
        );
        let mut runs = Vec::new();
        for leaves in order::runs(TreeSize::new(covered)) {
            let facts = self.events.iter().filter(|fact| leaves.contains(&fact.index));
            let mut records: Vec<Record> =
                facts.clone().filter(|fact| rule.has(fact)).map(|fact| rule.record(fact)).collect();
            records.extend(facts.filter_map(|fact| rule.false_record(fact, lie?)));
            records.sort_unstable();
            let hashes: Vec<Hash> =
                records.iter().map(|record| leaf_hash(&record_bytes(record))).collect();
            let (length, tree) = (hashes.len() as u64, Tree::of(hashes));
            body.extend(length.to_be_bytes());
            body.extend(tree.hash(0, length).0);
            runs.push(Run { leaves, records, tree });
        }
        self.index_states.insert(index, IndexState { rule, covered, lie, runs });
        Fact::system(index, 9, &body)
    }

    /// The crate under test sorts the keys: `forge/answers.rs` attacks that part.
    fn key_state(&mut self, index: u64, sorted: &mut HashMap<Range<u64>, Rc<MemoryRun>>) -> Fact {
        let record = |index: u64| {
            let leaf = Leaf::parse(&self.facts[index as usize].leaf).unwrap();
            order::Record::of_leaf(&leaf, LeafIndex::new(index))
        };
        let (covered, mut runs) = (TreeSize::new(index), Vec::new());
        for leaves in order::runs(covered) {
            let sort = || Rc::new(MemoryRun::of(leaves.clone().map(record).collect()));
            runs.push((leaves.clone(), sorted.entry(leaves.clone()).or_insert_with(sort).clone()));
        }
        let roots = runs.iter().map(|(_, run)| run.root()).collect();
        self.key_states.insert(index, runs);
        Fact::system(index, 4, &order::State { covered, roots }.to_body())
    }

    /// The versions of a key among these leaves, newest first.
    pub fn versions(&self, key: &[u8], leaves: Range<u64>) -> Vec<&Fact> {
        let facts = self.events.iter().rev();
        facts.filter(|fact| fact.key == key && leaves.contains(&fact.index)).collect()
    }

    pub fn latest(&self, key: &[u8], at: u64) -> Option<&Fact> {
        self.versions(key, 0..at).first().copied()
    }

    /// The latest version of each of these keys that has a value, in the keys' order.
    pub fn list(&self, is_wanted: impl Fn(&[u8]) -> bool, at: u64) -> Vec<&Fact> {
        let facts = self.events.iter().filter(|fact| fact.index < at && is_wanted(&fact.key));
        let latest: BTreeMap<&[u8], &Fact> = facts.map(|fact| (&fact.key[..], fact)).collect();
        latest.into_values().filter(|fact| fact.kind == 1).collect()
    }
}
