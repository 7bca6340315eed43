//! The lines of an evidence file as plain fields: what an honest prover writes, and the text of any line.

use std::cell::RefCell;
use std::collections::HashMap;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use scribe_proof::{
    Checkpoint, Hash, LeafIndex, Metadata, Opening, Question, Receipt, SignedCheckpoint,
    SigningKey, TreeSize, answer, cosignature,
};
use serde_json::{Value, json};

use super::ledger::*;
use super::{Counts, Row};
use crate::common::{ORIGIN, ledger_key, node_key, policy_text};

const OTHER_ORIGIN: &str = "example.com/other";

/// A ledger at a size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Head {
    pub ledger: usize,
    pub size: u64,
}

impl Head {
    /// The main ledger, up to and including a leaf.
    pub const fn ending_with(index: u64) -> Head {
        Head { ledger: MAIN, size: index + 1 }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Sought {
    pub prefix: &'static str,
    pub field: &'static str,
    pub value: &'static str,
    pub period: Range<u64>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Asked {
    /// With `all`.
    Find(Sought, bool),
    /// With `values`.
    List(Vec<u8>, bool),
    /// Likewise.
    History(Vec<u8>, bool),
}

/// What is shown of one run.
#[derive(Clone, Debug, PartialEq)]
pub struct Shown {
    pub run: usize,
    pub records: Vec<(u64, Record)>,
}

/// A search answer.
#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    pub head: Head,
    /// The index state's leaf index.
    pub state: u64,
    pub at: u64,
    pub value: &'static str,
    pub period: Range<u64>,
    pub places: Range<Place>,
    pub shown: Vec<Shown>,
}

/// A true answer about keys.
#[derive(Clone, Debug, PartialEq)]
pub struct Keys {
    pub head: Head,
    /// The state entry's leaf index.
    pub state: u64,
    pub question: Question,
    pub at: u64,
    /// It shows the salt of the latest version.
    pub is_opened: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub head: Head,
    pub index: u64,
    pub is_opened: bool,
    pub value: Option<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Line {
    First(Asked),
    Checkpoint {
        head: Head,
        consistency: Vec<Hash>,
        is_cosigned: bool,
    },
    Search(Page),
    Keys(Keys),
    Latest(Keys),
    Entry(Entry),
    /// With the leaf index of the erasure.
    Erased(Entry, u64),
    /// With its leaf index.
    State(Head, u64),
    End,
}

impl Line {
    /// The checkpoint that its proof leads to.
    pub fn head(&mut self) -> Option<&mut Head> {
        match self {
            Line::Search(Page { head, .. })
            | Line::Keys(Keys { head, .. })
            | Line::Latest(Keys { head, .. })
            | Line::State(head, _)
            | Line::Erased(Entry { head, .. }, _)
            | Line::Entry(Entry { head, .. }) => Some(head),
            _ => None,
        }
    }
}

impl Asked {
    pub fn to_json(&self) -> Value {
        let mut line = json!({ "scribe_evidence": 1 });
        let (proves, name, bytes, values) = match self {
            Asked::Find(Sought { prefix, field, value, period }, all) => {
                return json!({
                    "scribe_evidence": 1, "proves": "find", "prefix": prefix, "field": field, "value": value,
                    "all": all, "from_ms": period.start, "until_ms": period.end,
                });
            }
            Asked::List(prefix, values) => ("list", "prefix", prefix, values),
            Asked::History(key, values) => ("history", "key", key, values),
        };
        (line["proves"], line["values"]) = (proves.into(), (*values).into());
        with_bytes(line, name, bytes)
    }
}

fn with_bytes(mut line: Value, name: &str, bytes: &[u8]) -> Value {
    match str::from_utf8(bytes) {
        Ok(text) => line[name] = text.into(),
        Err(_) => line[format!("{name}_base64")] = STANDARD.encode(bytes).into(),
    }
    line
}

impl Page {
    pub fn bounds(&self, rule: &PlainRule) -> [Record; 6] {
        let (tag, from, end) =
            (rule.tag(self.value), place_at(self.period.start), place_at(TIME_END));
        let Range { start: first, end: last } = self.places;
        let (unreadable, erased) = ([0; 16], [0xff; 16]);
        [
            (tag, first),
            (tag, last),
            (unreadable, from),
            (unreadable, end),
            (erased, from),
            (erased, end),
        ]
    }

    /// The matches among the shown records, in order.
    pub fn matches(&self, rule: &PlainRule) -> Vec<Record> {
        let [start, end, ..] = self.bounds(rule);
        let records = self.shown.iter().flat_map(|shown| &shown.records).map(|(_, record)| *record);
        let mut matches: Vec<Record> = records
            .filter(|record| (start..end).contains(record) && record.1.2 < self.at)
            .collect();
        matches.sort_unstable();
        matches
    }
}

pub struct World {
    pub ledgers: [Ledger; 3],
    notes: RefCell<HashMap<(Head, bool), String>>,
}

fn other_key() -> SigningKey {
    SigningKey::from_seed(OTHER_ORIGIN, &[2; 32]).unwrap()
}

impl World {
    pub fn new() -> World {
        World { ledgers: [MAIN, FORK, OTHER].map(Ledger::new), notes: RefCell::default() }
    }

    /// Trusts both origins, if two of three nodes have cosigned.
    pub fn policy_text() -> String {
        format!("log {}\n{}", other_key().verifier_key(), policy_text())
    }

    pub fn root(&self, head: Head) -> Hash {
        self.ledgers[head.ledger].tree.hash(0, head.size)
    }

    pub fn index_state(&self, page: &Page) -> &IndexState {
        &self.ledgers[page.head.ledger].index_states[&page.state]
    }

    /// What an honest prover shows of the runs for this page.
    pub fn shown(&self, page: &Page) -> Vec<Shown> {
        let state = self.index_state(page);
        let bounds = page.bounds(&state.rule);
        let runs = state.runs.iter().enumerate().rev();
        let runs = runs.filter(|(_, run)| !run.records.is_empty() && run.leaves.start < page.at);
        let show = |(number, run): (usize, &Run)| {
            let ranks =
                bounds.map(|bound| run.records.partition_point(|record| *record < bound) as u64);
            let is_shown = |(at, _): &(u64, Record)| {
                (ranks[0]..ranks[1]).contains(at) || ranks.contains(at) || ranks.contains(&(at + 1))
            };
            let records = (0..).zip(run.records.iter().copied());
            Shown { run: number, records: records.filter(is_shown).collect() }
        };
        runs.map(show).collect()
    }

    /// An honest page under the index state that `head` ends with.
    pub fn page(&self, head: Head, sought: &Sought, places: Range<Place>, at: u64) -> Page {
        let (value, period) = (sought.value, sought.period.clone());
        let page =
            Page { head, state: head.size - 1, at, value, period, places, shown: Vec::new() };
        Page { shown: self.shown(&page), ..page }
    }

    /// The versions that a list or a history names.
    pub fn named(&self, keys: &Keys) -> Vec<&Fact> {
        let (ledger, question) = (&self.ledgers[keys.head.ledger], &keys.question);
        let is_listed =
            |key: &[u8]| key >= question.key() && question.end().is_none_or(|end| key < end);
        match question.claim() {
            answer::Claim::List => ledger.list(is_listed, keys.at),
            _ => ledger.versions(question.key(), question.since().get()..keys.at),
        }
    }

    /// A file of these pages with the entries that they name, still without checkpoints.
    pub fn fill(&self, asked: &Asked, pages: Vec<Line>) -> Vec<Line> {
        let mut lines = vec![Line::First(asked.clone())];
        let entry = |head, fact: &Fact, is_opened: bool| {
            let value = is_opened.then(|| fact.value.clone());
            Line::Entry(Entry { head, index: fact.index, is_opened, value })
        };
        for page in pages {
            lines.push(page.clone());
            match (asked, &page) {
                (Asked::Find(_, all), Line::Search(page)) => {
                    let ledger = &self.ledgers[page.head.ledger];
                    for (_, (_, _, index)) in page.matches(&self.index_state(page).rule) {
                        let fact = &ledger.facts[index as usize];
                        if *all {
                            lines.push(entry(page.head, fact, true));
                            continue;
                        }
                        let state = *ledger.key_states.range(page.at..).next().unwrap().0;
                        let (head, question) =
                            (Head { size: state + 1, ..page.head }, Question::latest(&fact.key));
                        lines.push(Line::Latest(Keys {
                            head,
                            state,
                            question,
                            at: page.at,
                            is_opened: false,
                        }));
                        let latest = ledger.latest(&fact.key, page.at);
                        lines.push(entry(
                            head,
                            fact,
                            latest.is_some_and(|latest| latest.index == index),
                        ));
                    }
                }
                (Asked::List(_, true) | Asked::History(_, true), Line::Keys(keys)) => {
                    lines.extend(
                        self.named(keys).into_iter().map(|fact| entry(keys.head, fact, true)),
                    );
                }
                _ => (),
            }
        }
        lines.push(Line::End);
        lines
    }

    /// The proof between two heads, as the larger one's ledger has it.
    pub fn consistency(&self, one: Head, other: Head) -> Vec<Hash> {
        let (small, large) = if one.size < other.size { (one, other) } else { (other, one) };
        self.ledgers[large.ledger].tree.consistency(small.size, large.size)
    }

    /// Puts its checkpoint before each proof that needs another one than the proof before.
    pub fn weave(&self, lines: Vec<Line>) -> Vec<Line> {
        let (mut woven, mut under, mut largest) = (Vec::new(), None, None::<Head>);
        for mut line in lines {
            if let Some(head) = line.head().copied().filter(|head| Some(*head) != under) {
                let consistency = self.consistency(head, largest.unwrap_or(head));
                woven.push(Line::Checkpoint { head, consistency, is_cosigned: true });
                under = Some(head);
                largest = largest.filter(|largest| largest.size >= head.size).or(under);
            }
            woven.push(line);
        }
        woven
    }

    /// The results of a question by a plain scan. A search needs its rule.
    pub fn scan(&self, ledger: usize, asked: &Asked, rule: Option<PlainRule>, at: u64) -> Vec<Row> {
        let ledger = &self.ledgers[ledger];
        let (facts, values) = match asked {
            Asked::List(prefix, values) => (ledger.list(|key| key.starts_with(prefix), at), values),
            Asked::History(key, values) => (ledger.versions(key, 0..at), values),
            Asked::Find(sought, all) => {
                let rule = rule.unwrap();
                let is_result = |fact: &&Fact| {
                    (fact.index < at && rule.has(fact) && fact.user == Some(sought.value))
                        && sought.period.contains(&rule.record(fact).1.0)
                        && (*all || ledger.latest(&fact.key, at).unwrap().index == fact.index)
                };
                let mut facts: Vec<&Fact> = ledger.events.iter().filter(is_result).collect();
                facts.sort_by_cached_key(|fact| rule.record(fact));
                return facts.iter().map(|fact| fact.row(Some(rule.record(fact).1.0))).collect();
            }
        };
        facts.iter().map(|fact| fact.row(values.then_some(fact.leaf_ms()))).collect()
    }

    /// What a search with these lines and results says besides them, by a plain scan. `None` for another question.
    pub fn counts(&self, lines: &[Line], rows: &[Row]) -> Option<Counts> {
        let mut counts: Option<Counts> = None;
        for line in lines {
            match (line, &mut counts) {
                (Line::Search(page), None) => counts = Some(self.page_counts(page, rows)),
                (Line::Search(page), Some(counts)) => {
                    counts.erased = counts.erased.max(self.page_counts(page, &[]).erased);
                }
                (Line::Erased(..), Some(counts)) => counts.erased += 1,
                _ => (),
            }
        }
        counts
    }

    fn page_counts(&self, page: &Page, rows: &[Row]) -> Counts {
        let (ledger, IndexState { rule, covered, .. }) =
            (&self.ledgers[page.head.ledger], self.index_state(page));
        // A page shows only the runs that have a leaf below its size.
        let runs = self.index_state(page).runs.iter().filter(|run| run.leaves.start < page.at);
        let end = runs.map(|run| run.leaves.end).max().unwrap_or(0);
        let unsearched = ledger.events.iter().filter(|fact| {
            fact.index < end
                && rule.has(fact)
                && fact.user.is_none()
                && fact.leaf_ms() >= page.period.start
        });
        let is_untimed =
            |row: &&Row| rule.is_timed && ledger.facts[row.index as usize].event_ms.is_none();
        let last = if page.state == *covered { page.state } else { covered - 1 };
        Counts {
            is_timed: rule.is_timed,
            time_ms: ledger.facts[last as usize].leaf_ms(),
            unreadable: unsearched.clone().filter(|fact| !fact.is_erased).count() as u64,
            erased: unsearched.filter(|fact| fact.is_erased).count() as u64,
            untimed: rows.iter().filter(is_untimed).count() as u64,
        }
    }

    pub fn note(&self, head: Head, is_cosigned: bool) -> String {
        let sign = || {
            let (origin, key) = if head.ledger == OTHER {
                (OTHER_ORIGIN, other_key())
            } else {
                (ORIGIN, ledger_key())
            };
            let checkpoint = Checkpoint::new(origin, TreeSize::new(head.size), self.root(head));
            let mut signed = SignedCheckpoint::sign(checkpoint, &[&key]).unwrap();
            for node in 1..=1 + u8::from(is_cosigned) {
                let signature =
                    cosignature::sign(&signed.note().text, &node_key(node), 1_790_000_000);
                signed.add_signature(signature.unwrap()).unwrap();
            }
            signed.to_text()
        };
        self.notes.borrow_mut().entry((head, is_cosigned)).or_insert_with(sign).clone()
    }

    /// A receipt without its checkpoint.
    fn receipt(&self, head: Head, index: u64, is_opened: bool) -> Receipt {
        let ledger = &self.ledgers[head.ledger];
        let fact = &ledger.facts[index as usize];
        let opening = Opening { salt: fact.salt, metadata: Metadata::EMPTY_ENCODING.to_vec() };
        Receipt {
            leaf: fact.leaf.clone(),
            opening: is_opened.then_some(opening),
            index: LeafIndex::new(index),
            proof: ledger.tree.inclusion(index, head.size),
            checkpoint_note: String::new(),
        }
    }

    pub fn search_proof(&self, page: &Page) -> String {
        let state = self.receipt(page.head, page.state, false);
        let mut extra = [
            vec![3],
            sized(&state.leaf),
            page.at.to_be_bytes().into(),
            sized(page.value.as_bytes()),
        ]
        .concat();
        extra.extend([page.period.start, page.period.end].map(u64::to_be_bytes).concat());
        extra.extend([&page.places.start, &page.places.end].map(place_bytes).concat());
        for shown in &page.shown {
            let positions: Vec<u64> = shown.records.iter().map(|(position, _)| *position).collect();
            let stretches: Vec<&[u64]> = positions.chunk_by(|one, next| one + 1 == *next).collect();
            extra.extend((stretches.len() as u16).to_be_bytes());
            for stretch in stretches {
                extra.extend(stretch[0].to_be_bytes());
                extra.extend((stretch.len() as u32).to_be_bytes());
            }
            extra.extend(shown.records.iter().flat_map(|(_, record)| record_bytes(record)));
            let tree = &self.index_state(page).runs[shown.run].tree;
            extra.extend(
                tree.beside(0, tree.leaves.len() as u64, &positions).iter().flat_map(|hash| hash.0),
            );
        }
        let hashes: String =
            state.proof.iter().map(|hash| STANDARD.encode(hash.0) + "\n").collect();
        format!(
            "c2sp.org/tlog-proof@v1\nextra {}\nindex {}\n{hashes}\n",
            STANDARD.encode(extra),
            page.state
        )
    }

    fn keys_proof(&self, keys: &Keys) -> String {
        let (at, mut shown, mut latest) = (TreeSize::new(keys.at), Vec::new(), None);
        for (leaves, run) in self.ledgers[keys.head.ledger].key_states[&keys.state].iter().rev() {
            if latest.is_none() && keys.question.concerns(leaves, at) {
                latest = keys.question.show(at, &**run, &mut shown).unwrap();
            }
        }
        let version = latest.map(|index| self.receipt(keys.head, index.get(), keys.is_opened));
        let state = self.receipt(keys.head, keys.state, false);
        answer::to_text(&keys.question, at, &state, &shown, version.as_ref())
    }

    pub fn text(&self, lines: &[Line]) -> String {
        let json = |line: &Line| match line {
            Line::First(asked) => asked.to_json(),
            Line::Checkpoint { head, consistency, is_cosigned } => {
                let hashes: Vec<u8> = consistency.iter().flat_map(|hash| hash.0).collect();
                json!({ "checkpoint": self.note(*head, *is_cosigned), "consistency": STANDARD.encode(hashes) })
            }
            Line::Search(page) => json!({ "answer": self.search_proof(page) }),
            Line::Keys(keys) => json!({ "answer": self.keys_proof(keys) }),
            Line::Latest(keys) => json!({ "latest": self.keys_proof(keys) }),
            Line::Entry(Entry { head, index, is_opened, value }) => {
                let line = json!({ "entry": self.receipt(*head, *index, *is_opened).to_text() });
                value.iter().fold(line, |line, value| with_bytes(line, "value", value))
            }
            Line::Erased(Entry { head, index, is_opened, .. }, erasure) => json!({
                "erased": self.receipt(*head, *index, *is_opened).to_text(),
                "erasure": self.receipt(*head, *erasure, false).to_text(),
            }),
            Line::State(head, index) => {
                json!({ "state": self.receipt(*head, *index, false).to_text() })
            }
            Line::End => json!({ "end": true }),
        };
        lines.iter().map(|line| json(line).to_string() + "\n").collect()
    }
}
