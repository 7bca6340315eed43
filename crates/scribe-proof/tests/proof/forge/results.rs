//! Forged signed results and files of one value.
//!
//! The forger holds the keys of the ledger, of node 1 and of both external witnesses, which sign anything. Nodes 2 and 3 sign each
//! true note and checkpoint that it asks for, and it may copy their signatures. `result.json` has false notes that a majority signed.

use scribe_proof::Policy;
use scribe_proof::evidence::signed::Statement;

use crate::forge::Forger;
use crate::forge::evidence::shuffle;
use crate::forge::flaws::ResultFlaw;
use crate::forge::results_checker::{Claim, NEW_REASONS, check};
use crate::forge::rng::Rng;
use crate::results::*;

const STOLEN: [usize; 4] = [LEDGER, 1, 4, 5];

/// With `PEOPLE`, the files are described results with rules 3.
pub struct Results<const PEOPLE: bool> {
    /// Two of three nodes. Then three of these nodes and two external witnesses, which the stolen keys alone meet.
    policies: [Policy; 2],
}

#[derive(Clone, PartialEq)]
pub struct Case {
    pub has_outsiders: bool,
    pub lines: Vec<Line>,
}

/// Hides, plants or moves a session.
fn change_sessions(rng: &mut Rng, it: &mut Question) -> &'static str {
    let mut listed = Vec::from_iter(it.listed_sessions());
    let at = rng.place(listed.len().max(1));
    let change = match rng.below(4) {
        0 if !listed.is_empty() => {
            listed.remove(at);
            "a hidden session"
        }
        1 if listed.len() > 1 => {
            listed.reverse();
            "sessions in another order"
        }
        _ => {
            let (name, index) = *rng.pick(&[("K0", 19), ("K1", 20), ("K2", 22), ("K3", 23)]);
            listed.retain(|session| session.0 != name);
            listed.push((name, *rng.pick(&[index, index, 25, it.at])));
            "a planted session"
        }
    };
    it.sessions = sessions(&listed);
    change
}

fn change_person(rng: &mut Rng, it: &mut Question) {
    match rng.below(12) {
        0 => it.prefix = rng.word(&["org/", "org/aws", "org/hr"]),
        1 => it.filter = rng.word(&["", "@who:ann", "@who:bob"]),
        2 => it.from_ms = it.from_ms.xor(Some(day(19 + rng.below(6)))),
        3 => it.until_ms = it.until_ms.xor(Some(day(25 + rng.below(12)))),
        4 => it.since = it.since.xor(Some(FIRST_PERSON + rng.below(8))),
        5 => it.appended_since_ms = it.appended_since_ms.xor(Some(day(19 + rng.below(6)))),
        6 | 7 => {
            it.at = 30 + rng.below(8);
            it.as_of_ms = day(it.at - 1);
        }
        8 | 9 => it.limit = it.limit.xor(Some(*rng.pick(&[0, 0, 1, 3]))),
        10 => it.oldest_first ^= true,
        _ => it.undecided ^= true,
    }
    *it = it.with_true_sessions();
}

fn change_question(rng: &mut Rng, it: &mut Question) {
    if it.rules == 3 && rng.one_in(2) {
        change_sessions(rng, it);
        return;
    } else if it.rules == 3 {
        return change_person(rng, it);
    }
    match rng.below(16) {
        0 | 1 => it.prefix = rng.word(&["", "log/", "log/1", "old/", "bad/", "log"]),
        2 | 3 => {
            it.filter = rng.word(&["", "user:ann", "user:bob", "usr:ann", "@who:ann", "@who:bob"])
        }
        4 if it.streams.is_none() => it.time = it.time.xor(Some("t")),
        5 => it.from_ms = it.from_ms.xor(Some(day(rng.below(8)))),
        6 => it.until_ms = it.until_ms.xor(Some(day(8 + rng.below(12)))),
        7 => it.since = it.since.xor(Some(rng.below(18))),
        8 => it.appended_since_ms = it.appended_since_ms.xor(Some(day(rng.below(16)))),
        9 => {
            it.at = 8 + rng.below(9);
            it.as_of_ms = day(it.at - 1);
        }
        10 => it.limit = it.limit.xor(Some(1 + rng.below(4))),
        11 => it.oldest_first ^= true,
        12 => it.undecided ^= true,
        _ => {
            it.streams = [None, Some(Streams::Right), Some(Streams::Mixed)][rng.place(3)];
            (it.rules, it.time) = if it.streams.is_some() { (2, Some("@time")) } else { (1, None) };
        }
    }
}

/// A tree that suits the same questions as this one.
fn any_head(rng: &mut Rng, like: Head) -> Head {
    let smallest = if like.size > FIRST_PERSON { PEOPLE_HEAD } else { HEAD };
    Head { size: smallest.size + rng.below(3), ..smallest }
}

fn any_index(rng: &mut Rng, head: Head) -> u64 {
    rng.below(15) + if head.size > FIRST_PERSON { FIRST_PERSON } else { 1 }
}

fn any_question(rng: &mut Rng) -> Question {
    let mut question = if rng.one_in(3) { WHO_ANN } else { ANN };
    (0..rng.below(10)).for_each(|_| change_question(rng, &mut question));
    question
}

fn any_person(rng: &mut Rng) -> Question {
    let mut question = PERSON;
    (0..rng.below(8)).for_each(|_| change_person(rng, &mut question));
    question
}

fn true_notes(rng: &mut Rng, question: Question) -> Vec<PlainNote> {
    let (mut rest, head) = (question.leaves(), question.head());
    let mut capacity = question.limit.filter(|limit| *limit > 0).unwrap_or(u64::MAX);
    let mut notes = Vec::new();
    while notes.is_empty() || !rest.is_empty() && capacity > 0 {
        let length = (1 + rng.below(16)).min(rest.end - rest.start);
        let (range, after) = if question.oldest_first {
            (rest.start..rest.start + length, rest.start + length..rest.end)
        } else {
            (rest.end - length..rest.end, rest.start..rest.end - length)
        };
        let note = question.scan(if rng.one_in(4) { any_head(rng, head) } else { head }, range);
        if let Some(left) = capacity.checked_sub(note.listed.len() as u64) {
            capacity = left;
            rest = after;
            notes.push(note);
        }
    }
    notes
}

fn change_additions(rng: &mut Rng, it: &mut Additions) -> &'static str {
    let details = it.details.get_or_insert_default();
    match rng.below(5) {
        0 | 1 => {
            let log = details.log(rng.place(3));
            log.events += 1;
            log.days.insert(day(24) / 86_400_000);
            "a silence filled"
        }
        2 => {
            it.gaps = 0;
            details.logs.values_mut().for_each(|log| (log.gaps, log.others) = (0, 0));
            details.mentions.clear();
            "gaps and mentions hidden"
        }
        _ => {
            it.names[*rng.pick(&[CONFIRMED, UNLISTED])] ^= 1;
            "a count of sessions"
        }
    }
}

/// The lines are made after this, so the entries fit the changed notes.
fn change_notes(rng: &mut Rng, notes: &mut Vec<PlainNote>) -> Option<&'static str> {
    let at = rng.place(notes.len());
    let has_several = notes.len() > 1;
    if has_several && notes[at].question.has_only_counts() && rng.one_in(2) {
        notes.pop();
        return Some("the last counts left out");
    }
    let note = &mut notes[at];
    if note.question.rules == 3 && rng.one_in(3) {
        return Some(change_additions(rng, &mut note.more));
    }
    Some(match rng.below(9) {
        0 | 1 if has_several => {
            notes.remove(at);
            "a page left out"
        }
        0..=3 => {
            let (_, code) = note.listed.pop()?;
            let count = &mut note.counts
                [if note.question.undecided { EVENTS + usize::from(code) } else { RESULTS }];
            *count = count.saturating_sub(1);
            "a version hidden"
        }
        4 => {
            note.counts[rng.place(10)] ^= 1;
            "a count"
        }
        5 => {
            note.listed.first_mut()?.1 = 1 + rng.below(2) as u8;
            "a value withheld"
        }
        6 => {
            change_question(rng, &mut note.question);
            *note = note.question.scan(note.head, note.range.clone());
            "a true page of another question"
        }
        7 => {
            *note = note.question.scan(
                note.head,
                note.range.start + rng.below(2)..note.range.end.saturating_sub(rng.below(2)),
            );
            "a true page of a shorter range"
        }
        _ => {
            notes.iter_mut().for_each(|note| note.head.is_fork = true);
            "a fork"
        }
    })
}

/// Replaces the signatures by those that the forger can get.
fn sign(rng: &mut Rng, line: &mut Line) {
    let honest = 2 + rng.place(2);
    match line {
        Line::Checkpoint(head, signers) => {
            *signers = STOLEN.into();
            signers.extend((!head.is_fork).then_some(honest));
        }
        Line::Page(page) => {
            let note = page.note.clone();
            let truth =
                note.question.scan(Head { is_fork: false, ..note.head }, note.range.clone());
            let ways: [&[usize]; 3] = [&[LEDGER, 1], &[LEDGER, 1, 1], &STOLEN];
            *page = Page::signed(note, ways[rng.place(3)]);
            if truth == page.note || rng.one_in(4) {
                page.signatures.push((honest, truth));
            }
        }
        _ => (),
    }
}

fn change_line(rng: &mut Rng, lines: &mut [Line]) -> Option<&'static str> {
    Some(match lines.get_mut(rng.place(lines.len().saturating_sub(1).max(1)))? {
        Line::Query(question) => {
            change_question(rng, question);
            "the question"
        }
        Line::OneValue(key, index) => {
            let other = 1 + rng.below(15);
            if rng.one_in(2) {
                *key = key_of(other)
            } else {
                *index = other
            }
            "the named entry"
        }
        Line::Checkpoint(head, _) => {
            head.size = any_head(rng, *head).size;
            "another checkpoint"
        }
        Line::Page(page) if page.details.is_some() && !rng.one_in(4) => {
            let mut more = page.note.more.clone();
            change_additions(rng, &mut more);
            page.details = (!rng.one_in(4)).then(|| more.details_text());
            "the details"
        }
        Line::Page(page) => {
            let signer = rng.place(4);
            page.signatures.retain(|(other, _)| *other != signer);
            "a signature left out"
        }
        Line::Entry(entry) => {
            match rng.below(7) {
                0 => *entry = EntryLine::new(entry.head, any_index(rng, entry.head), entry.code),
                1 | 2 => *entry = EntryLine::new(entry.head, entry.index, rng.below(6) as u8),
                3 => {
                    *entry = EntryLine::new(
                        Head { is_fork: true, ..entry.head },
                        entry.index,
                        entry.code,
                    )
                }
                4 => entry.value.get_or_insert_default().push(b' '),
                5 => entry.value = None,
                _ => entry.is_redacted ^= true,
            }
            "an entry"
        }
        Line::End => return None,
    })
}

impl<const PEOPLE: bool> Forger for Results<PEOPLE> {
    const KIND: &'static str = if PEOPLE { "people" } else { "results" };
    const SHARE: u64 = 1;
    type Case = Case;
    type Claim = Claim;
    type Flaw = ResultFlaw;
    const FLAWS: &'static [ResultFlaw] = {
        let (older, of_rules_3) = ResultFlaw::ALL.split_at(ResultFlaw::DetailsUnbound as usize);
        if PEOPLE { of_rules_3 } else { older }
    };

    fn new() -> Self {
        Results {
            policies: [policy_of(2, 3), policy_of(3, 5)].map(|text| Policy::parse(&text).unwrap()),
        }
    }

    fn forge(&self, rng: &mut Rng, changes: &mut Vec<&'static str>) -> Case {
        let count = rng.changes() as usize;
        let is_query = PEOPLE || !rng.one_in(5);
        let mut lines = if is_query {
            let mut question = if PEOPLE { any_person(rng) } else { any_question(rng) };
            // The node that was asked chooses the sessions, and honest voters count for any choice.
            if PEOPLE && count > 0 && rng.one_in(4) {
                changes.push(change_sessions(rng, &mut question));
            }
            let mut notes = true_notes(rng, question);
            for _ in changes.len()..rng.place(count + 1) {
                changes.extend(change_notes(rng, &mut notes));
            }
            result_lines(&notes)
        } else {
            let is_fork = count > 0 && rng.one_in(6);
            changes.extend(is_fork.then_some("a fork"));
            value_lines(Head { is_fork, ..any_head(rng, HEAD) }, 1 + rng.below(15))
        };
        lines.iter_mut().for_each(|line| sign(rng, line));
        if PEOPLE && changes.len() < count && rng.one_in(8) {
            let entry = EntryLine::new(PEOPLE_HEAD, any_index(rng, PEOPLE_HEAD), 0);
            lines.insert(lines.len() - 1, Line::Entry(entry));
            changes.push("an entry added");
        }
        for _ in changes.len()..count {
            changes.extend(if rng.one_in(3) {
                shuffle(rng, &mut lines)
            } else {
                change_line(rng, &mut lines)
            });
        }
        // Only the checkpoint protects the file of one value. So the stolen keys must not satisfy its policy.
        Case { has_outsiders: is_query && rng.one_in(2), lines }
    }

    fn verify(&self, case: &Case) -> Option<Claim> {
        let policy = self.policies[usize::from(case.has_outsiders)].clone();
        Some(match verify_result(&text_of(&case.lines), policy).ok()? {
            (Statement::Query(result), entries) => Claim::Query {
                question: result.asked.to_line(),
                entries,
                counts: counts_of(&result.tally),
                is_partial: result.is_partial,
                says_unconfirmed: result.sentences().concat().contains("have not confirmed"),
                additions: PEOPLE.then(|| {
                    additions_of(&result.asked.query, &result.tally).to_json().to_string()
                }),
                reasons: (result.gaps().iter().map(|gap| gap.name()))
                    .filter(|name| NEW_REASONS.contains(name))
                    .collect(),
            },
            (Statement::Entry(row), _) => {
                Claim::OneValue(row.entry.key.clone(), row.entry.index().get(), row.value)
            }
            (other, _) => panic!("{other:?}"),
        })
    }

    fn plain(&self, case: &Case, flaw: Option<ResultFlaw>) -> Option<Claim> {
        check(case, flaw)
    }

    fn show(&self, case: &Case) -> String {
        self.policies[usize::from(case.has_outsiders)].to_text() + &text_of(&case.lines)
    }
}
