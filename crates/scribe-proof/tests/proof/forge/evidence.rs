//! Forged search answers and evidence files: a prover that has every true proof of two forks, and states whose signers lied.
//!
//! It changes the pages, adds the entries that they name, changes those, adds the checkpoints that they need, and changes
//! any line. So a forgery is right in all but one place. What the plain checker accepts must be what a scan finds.
//!
//! With `SCRIBE_FORGE_EXPORT=FILE`, each case is also appended to that file, for `tests/interop/differ --forged FILE`.

use std::fs::File;
use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use scribe_proof::{LeafIndex, Question};

use crate::events::*;
use crate::forge::Forger;
use crate::forge::evidence_checker::Checker;
use crate::forge::flaws::EvidenceFlaw;
use crate::forge::rng::Rng;

const PREFIXES: [&[u8]; 7] = [b"", b"log", b"log/", b"log/1", b"log/\xff", b"\xff", b"none"];

pub struct Evidence {
    world: World,
    trust: Remembered,
    export: Option<File>,
}

fn period(rng: &mut Rng) -> std::ops::Range<u64> {
    let from = MARCH + rng.below(70) * 1_000;
    let until = if rng.one_in(3) { TIME_END } else { from + (1 + rng.below(40)) * 1_000 };
    (if rng.one_in(3) { 0 } else { from })..until
}

fn user(rng: &mut Rng) -> &'static str {
    if rng.one_in(12) { "nobody" } else { USERS[rng.place(6).saturating_sub(2)] }
}

/// One of the lines that `is_wanted`, if there is one.
fn any<'a>(
    rng: &mut Rng,
    lines: &'a mut [Line],
    is_wanted: fn(&Line) -> bool,
) -> Option<&'a mut Line> {
    let count = lines.iter().filter(|line| is_wanted(line)).count();
    lines.iter_mut().filter(|line| is_wanted(line)).nth(rng.place(count.max(1)))
}

/// Removes, repeats or moves a line.
pub fn shuffle<T: Clone>(rng: &mut Rng, lines: &mut Vec<T>) -> Option<&'static str> {
    let last = lines.len().checked_sub(1)?;
    let (one, other) =
        (if rng.one_in(6) { last } else { rng.place(last + 1) }, rng.place(last + 1));
    match rng.below(6) {
        0 | 1 => drop(lines.remove(one)),
        2 => lines.insert(*rng.pick(&[one, other]), lines[one].clone()),
        3 => lines.swap(one, *rng.pick(&[last.min(one + 1), other])),
        4 => lines.truncate(one),
        _ => drop(lines.drain(one.min(other)..one.max(other))),
    }
    Some("lines removed, repeated or moved")
}

impl Evidence {
    /// A head that ends with a state entry which covers `at`.
    fn key_state(&self, rng: &mut Rng, ledger: usize, at: u64) -> Head {
        let states: Vec<&u64> =
            self.world.ledgers[ledger].key_states.range(at..).map(|state| state.0).collect();
        Head { ledger, size: *rng.pick(&states) + 1 }
    }

    fn search(&self, rng: &mut Rng, ledger: usize) -> (Asked, Vec<Line>) {
        let states = &self.world.ledgers[ledger].index_states;
        let is_wanted =
            |lies: bool| move |(_, state): &(&u64, &IndexState)| state.lie.is_some() == lies;
        let choice: Vec<_> = states.iter().filter(is_wanted(rng.one_in(5))).collect();
        let (first, state) = *rng.pick(&choice);
        let sought = Sought {
            prefix: state.rule.prefix,
            field: "user",
            value: if state.lie.is_some() { "ann" } else { user(rng) },
            period: period(rng),
        };
        let whole = place_at(sought.period.start)..place_at(sought.period.end);
        let places = state.runs.iter().flat_map(|run| &run.records).map(|record| record.1);
        let mut cuts: Vec<Place> = places.filter(|place| whole.contains(place)).collect();
        let among = 1 + cuts.len() as u64 / (1 + rng.below(3));
        cuts.retain(|_| rng.one_in(among));
        cuts.extend([whole.start, whole.end]);
        cuts.sort_unstable();
        cuts.dedup();
        // Another node may serve a later page, under a newer state.
        let fits =
            |(_, later): &(&u64, &IndexState)| later.rule == state.rule && later.lie.is_none();
        let later: Vec<u64> =
            states.range(first..).filter(fits).map(|(index, _)| *index).chain([*first]).collect();
        let page = |(number, cut): (usize, &[Place])| {
            let head =
                Head { ledger, size: 1 + if number == 0 { *first } else { *rng.pick(&later) } };
            Line::Search(self.world.page(head, &sought, cut[0]..cut[1], state.covered))
        };
        let pages = cuts.windows(2).enumerate().map(page).collect();
        (Asked::Find(sought, rng.one_in(2)), pages)
    }

    fn keys(&self, rng: &mut Rng, ledger: usize) -> (Asked, Vec<Line>) {
        let covered = self.key_state(rng, ledger, 0).size - 1;
        let at = if rng.one_in(3) { 1 + rng.below(covered) } else { covered };
        let (values, mut questions) = (rng.one_in(2), Vec::new());
        let asked = if rng.one_in(2) {
            let prefix = *rng.pick(&PREFIXES);
            let mut start = prefix;
            for key in KEYS {
                if key > start && key.starts_with(prefix) && rng.one_in(3) {
                    questions.push((Question::list(start, Some(key)), at));
                    start = key;
                }
            }
            questions.push((Question::list(start, Question::prefix(prefix).end()), at));
            Asked::List(prefix.into(), values)
        } else {
            let (key, mut before) = (if rng.one_in(10) { b"none" } else { *rng.pick(&KEYS) }, at);
            while before > 0 {
                let since = if rng.one_in(2) { 0 } else { rng.below(before.min(120)) };
                questions.push((Question::history(key, LeafIndex::new(since)), before));
                before = since;
            }
            Asked::History(key.into(), values)
        };
        let page = |(question, at)| {
            let head = self.key_state(rng, ledger, at);
            Line::Keys(Keys { head, state: head.size - 1, question, at, is_opened: false })
        };
        (asked, questions.into_iter().map(page).collect())
    }

    fn honest(&self, rng: &mut Rng) -> (Asked, Vec<Line>) {
        let ledger = *rng.pick(&[MAIN, MAIN, FORK, OTHER]);
        if rng.one_in(3) { self.keys(rng, ledger) } else { self.search(rng, ledger) }
    }

    /// Another ledger that is large enough.
    fn elsewhere(&self, rng: &mut Rng, head: Head) -> Option<Head> {
        let ledger = (head.ledger + 1 + rng.place(2)) % 3;
        (head.size <= self.world.ledgers[ledger].facts.len() as u64)
            .then_some(Head { ledger, ..head })
    }

    fn change_search(&self, rng: &mut Rng, page: &mut Page) -> Option<&'static str> {
        let (state, part) = (self.world.index_state(page), rng.place(page.shown.len().max(1)));
        let mut other = page.clone();
        let name = match rng.below(14) {
            0 | 1 => {
                let matches = page.matches(&state.rule);
                let hidden = *matches.get(rng.place(matches.len().max(1)))?;
                page.shown
                    .iter_mut()
                    .for_each(|shown| shown.records.retain(|(_, record)| *record != hidden));
                return Some("match left out");
            }
            2 => {
                let records = &mut page.shown.get_mut(part)?.records;
                let from = rng.place(records.len().max(1));
                records.drain(from..records.len().min(from + 1 + rng.place(2)));
                return Some("records left out");
            }
            3 => {
                return (part < page.shown.len())
                    .then(|| page.shown.remove(part))
                    .map(|_| "run left out");
            }
            4 => {
                let records = &mut page.shown.get_mut(part)?.records;
                let number = rng.place(records.len().max(1));
                records.get_mut(number)?.1.0[15] ^= 1;
                return Some("record filed elsewhere");
            }
            5 => {
                let shown = page.shown.get_mut(part)?;
                let records = &state.runs[shown.run].records;
                let position = rng.place(records.len());
                let at = shown
                    .records
                    .binary_search_by_key(&(position as u64), |shown| shown.0)
                    .err()?;
                shown.records.insert(at, (position as u64, records[position]));
                return Some("record added");
            }
            6 => {
                other.value = user(rng);
                "another user"
            }
            7 => {
                other.places.end = place_at(page.places.start.0.max(MARCH) + rng.below(20) * 1_000);
                other.places.end = other.places.end.max(page.places.start).min(page.places.end);
                "shortened answer"
            }
            8 => {
                other.places.start =
                    place_at(page.places.start.0.max(MARCH) + 5_000).min(page.places.end);
                "late start"
            }
            9 | 10 => {
                other.at = 1 + rng.below(state.covered + 1);
                "another size"
            }
            11 => {
                other.head = self.elsewhere(rng, page.head)?;
                "page of another ledger"
            }
            _ => {
                let states = self.world.ledgers[page.head.ledger].index_states.keys();
                other.state = **rng.pick(&states.collect::<Vec<_>>());
                other.head.size = other.state + 1;
                "another state"
            }
        };
        // Either the true answer to the other question, or only its records.
        let is_relabelled = other.head == page.head && rng.one_in(3);
        let shown = self.world.shown(&other);
        *page = Page { shown, ..if is_relabelled { page.clone() } else { other } };
        Some(name)
    }

    fn change_keys(&self, rng: &mut Rng, keys: &mut Keys) -> Option<&'static str> {
        let key = *rng.pick(&KEYS);
        match rng.below(6) {
            0 | 1 => {
                let earlier = rng.below(keys.at).min(rng.below(20));
                keys.at = (keys.at - earlier).max(keys.question.since().get());
            }
            2 => keys.head = self.elsewhere(rng, keys.head)?,
            3 => keys.is_opened = keys.question.claim() == scribe_proof::Claim::Latest,
            _ => {
                keys.question = match (keys.question.claim() as u64 + u64::from(rng.one_in(8))) % 3
                {
                    1 => Question::latest(key),
                    2 => Question::history(key, keys.question.since()),
                    _ if key > keys.question.key() => {
                        Question::list(keys.question.key(), Some(key))
                    }
                    _ => Question::prefix(key),
                }
            }
        }
        Some("another answer about keys")
    }

    fn change_pages(&self, rng: &mut Rng, pages: &mut Vec<Line>) -> Option<&'static str> {
        if rng.one_in(6) {
            return shuffle(rng, pages).map(|_| "pages removed, repeated or moved");
        }
        let page = any(rng, pages, |_| true)?;
        if rng.one_in(12) {
            page.head()?.size += 1;
            return Some("state before the last leaf");
        }
        match page {
            Line::Search(page) => self.change_search(rng, page),
            Line::Keys(keys) => self.change_keys(rng, keys),
            _ => None,
        }
    }

    fn change_question(&self, rng: &mut Rng, asked: &mut Asked) -> &'static str {
        match (&mut *asked, rng.below(8)) {
            (_, 0) => *asked = self.honest(rng).0,
            (Asked::Find(_, flag) | Asked::List(_, flag) | Asked::History(_, flag), 1 | 2) => {
                *flag ^= true
            }
            (Asked::Find(sought, _), 3) => sought.value = user(rng),
            (Asked::Find(sought, _), 4) => sought.period.end = TIME_END,
            (Asked::Find(sought, _), 5) => sought.period = period(rng),
            (Asked::Find(sought, _), 6) => sought.field = "/user",
            (Asked::Find(sought, _), _) => sought.prefix = rng.word(&["log/", "log/1", "log"]),
            (Asked::List(prefix, _), _) => *prefix = rng.pick(&PREFIXES).to_vec(),
            (Asked::History(key, _), _) => *key = rng.pick(&KEYS).to_vec(),
        }
        "another question"
    }

    fn change_entries(&self, rng: &mut Rng, lines: &mut Vec<Line>) -> Option<&'static str> {
        match (rng.below(12), lines.first_mut()) {
            (10 | 11, _) => {
                let (Line::Search(Page { head, at, .. }) | Line::Keys(Keys { head, at, .. })) =
                    lines.get(1)?
                else {
                    return None;
                };
                let index = at + rng.pick(&[0, 1, 1, 1, 2]);
                let line = Line::State(Head { size: index + 1 + rng.below(2), ..*head }, index);
                let before =
                    if rng.one_in(3) { 1 + rng.place(lines.len()) } else { lines.len() - 1 };
                lines.insert(before, line);
                return Some("state line added");
            }
            (0 | 1, Some(Line::First(asked))) => return Some(self.change_question(rng, asked)),
            (2, _) => return shuffle(rng, lines),
            (3 | 4, _) => {
                let Line::Latest(keys) = any(rng, lines, |line| matches!(line, Line::Latest(_)))?
                else {
                    return None;
                };
                return self.change_keys(rng, keys);
            }
            _ => (),
        }
        let Line::Entry(entry) = any(rng, lines, |line| matches!(line, Line::Entry(_)))? else {
            return None;
        };
        let events = &self.world.ledgers[entry.head.ledger].events;
        let other =
            rng.pick(&events[..events.partition_point(|fact| fact.index < entry.head.size)]);
        match rng.below(7) {
            0 => entry.value = Some(other.value.clone()),
            1 => entry.value.as_mut()?.push(b' '),
            2 => (entry.value, entry.is_opened) = (None, rng.one_in(3)),
            3 => entry.is_opened ^= true,
            4 => entry.head = self.elsewhere(rng, entry.head)?,
            _ => {
                (entry.index, entry.value) =
                    (other.index, entry.value.as_ref().map(|_| other.value.clone()))
            }
        }
        Some("another entry or value")
    }

    fn change_lines(&self, rng: &mut Rng, lines: &mut Vec<Line>) -> Option<&'static str> {
        if !rng.one_in(3) {
            return shuffle(rng, lines);
        }
        let line = any(rng, lines, |line| matches!(line, Line::Checkpoint { .. }))?;
        let Line::Checkpoint { head, consistency, is_cosigned } = line else { return None };
        match rng.below(5) {
            0 => *is_cosigned = false,
            1 => *head = self.elsewhere(rng, *head)?,
            2 => head.size -= 1,
            3 => consistency.push(self.world.root(*head)),
            _ => consistency.last_mut()?.0[0] ^= 1,
        }
        Some("another checkpoint")
    }

    /// Makes a file, with so many changes of pages, of entries, and of any line.
    fn file(
        &self,
        mut rng: [Rng; 2],
        counts: [usize; 3],
        changes: &mut Vec<&'static str>,
    ) -> Vec<Line> {
        let [honest, rng] = &mut rng;
        let (asked, mut pages) = self.honest(honest);
        changes.extend((0..counts[0]).filter_map(|_| self.change_pages(rng, &mut pages)));
        let mut lines = self.world.fill(&asked, pages);
        for line in &mut lines {
            // A receipt may be under any checkpoint that has its entry.
            if let (Line::Entry(entry), true) = (line, honest.one_in(8)) {
                let size = self.world.ledgers[entry.head.ledger].facts.len() as u64;
                entry.head.size = *honest.pick(&[entry.index + 1, size]);
            }
        }
        changes.extend((0..counts[1]).filter_map(|_| self.change_entries(rng, &mut lines)));
        let mut lines = self.world.weave(lines);
        changes.extend((0..counts[2]).filter_map(|_| self.change_lines(rng, &mut lines)));
        lines
    }
}

impl Forger for Evidence {
    const KIND: &'static str = "evidence";
    const SHARE: u64 = 2;
    type Case = Vec<Line>;
    type Claim = Told;
    type Flaw = EvidenceFlaw;
    const FLAWS: &'static [EvidenceFlaw] = EvidenceFlaw::ALL;

    fn new() -> Evidence {
        let trust = Remembered::new();
        let open = |path| File::options().create(true).append(true).open(path).unwrap();
        Evidence {
            world: World::new(),
            trust,
            export: crate::forge::variable("SCRIBE_FORGE_EXPORT").map(open),
        }
    }

    fn forge(&self, rng: &mut Rng, changes: &mut Vec<&'static str>) -> Vec<Line> {
        let (seed, mut counts) = (rng.next(), [0; 3]);
        (0..rng.changes()).for_each(|_| counts[*rng.pick(&[0, 0, 1, 1, 2])] += 1);
        let streams = || [0, 1].map(|stream| Rng::of_case(seed, Self::KIND, stream));
        let honest = self.file(streams(), [0; 3], changes);
        let is_lie = |line: &Line| matches!(line, Line::Search(page) if self.world.index_state(page).lie.is_some());
        if honest.iter().any(is_lie) {
            changes.push("signers lied");
        } else {
            assert!(self.plain(&honest, None).is_some(), "the plain judge refuses {honest:?}");
        }
        let case = self.file(streams(), counts, changes);
        if case == honest {
            changes.retain(|change| *change == "signers lied");
        }
        case
    }

    fn verify(&self, case: &Vec<Line>) -> Option<Told> {
        let text = self.world.text(case);
        if let Some(mut file) = self.export.as_ref() {
            let [evidence, trust] =
                [&text, &World::policy_text()].map(|text| STANDARD.encode(text));
            writeln!(file, r#"{{"evidence":"{evidence}","trust":"{trust}"}}"#).unwrap();
        }
        verify_evidence(text.as_bytes(), &self.trust).ok()
    }

    fn plain(&self, case: &Vec<Line>, flaw: Option<EvidenceFlaw>) -> Option<Told> {
        Checker::verify(&self.world, case, flaw)
    }

    fn show(&self, case: &Vec<Line>) -> String {
        case.iter().map(|line| format!("{line:?}\n")).collect()
    }
}
