//! Forged signed results and files of one value.
//!
//! The forger holds the keys of the ledger, of node 1 and of both external witnesses, which sign anything. Nodes 2 and 3 sign each
//! true note and checkpoint that it asks for, and it may copy their signatures. `result.json` has false notes that a majority signed.

use scribe_proof::Policy;
use scribe_proof::evidence::signed::Statement;

use crate::forge::Forger;
use crate::forge::evidence::shuffle;
use crate::forge::flaws::ResultFlaw;
use crate::forge::results_checker::{Claim, check};
use crate::forge::rng::Rng;
use crate::results::*;

const STOLEN: [usize; 4] = [LEDGER, 1, 4, 5];

pub struct Results {
    /// Two of three nodes. Then three of these nodes and two external witnesses, which the stolen keys alone meet.
    policies: [Policy; 2],
}

#[derive(Clone, PartialEq)]
pub struct Case {
    pub has_outsiders: bool,
    pub lines: Vec<Line>,
}

fn change_question(rng: &mut Rng, it: &mut Question) {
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

fn any_head(rng: &mut Rng) -> Head {
    Head { size: 16 + rng.below(3), ..HEAD }
}

fn true_notes(rng: &mut Rng) -> Vec<PlainNote> {
    let mut question = if rng.one_in(3) { WHO_ANN } else { ANN };
    for _ in 0..rng.below(10) {
        change_question(rng, &mut question);
    }
    let mut rest = question.leaves();
    let mut capacity = question.limit.unwrap_or(u64::MAX);
    let mut notes = Vec::new();
    while notes.is_empty() || !rest.is_empty() && capacity > 0 {
        let length = (1 + rng.below(16)).min(rest.end - rest.start);
        let (range, after) = if question.oldest_first {
            (rest.start..rest.start + length, rest.start + length..rest.end)
        } else {
            (rest.end - length..rest.end, rest.start..rest.end - length)
        };
        let note = question.scan(if rng.one_in(4) { any_head(rng) } else { HEAD }, range);
        if let Some(left) = capacity.checked_sub(note.listed.len() as u64) {
            capacity = left;
            rest = after;
            notes.push(note);
        }
    }
    notes
}

/// The lines are made after this, so the entries fit the changed notes.
fn change_notes(rng: &mut Rng, notes: &mut Vec<PlainNote>) -> Option<&'static str> {
    let at = rng.place(notes.len());
    let has_several = notes.len() > 1;
    let note = &mut notes[at];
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
            head.size = any_head(rng).size;
            "another checkpoint"
        }
        Line::Page(page) => {
            let signer = rng.place(4);
            page.signatures.retain(|(other, _)| *other != signer);
            "a signature left out"
        }
        Line::Entry(entry) => {
            match rng.below(7) {
                0 => *entry = EntryLine::new(entry.head, 1 + rng.below(15), entry.code),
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

impl Forger for Results {
    const KIND: &'static str = "results";
    const SHARE: u64 = 1;
    type Case = Case;
    type Claim = Claim;
    type Flaw = ResultFlaw;
    const FLAWS: &'static [ResultFlaw] = ResultFlaw::ALL;

    fn new() -> Results {
        Results {
            policies: [policy_of(2, 3), policy_of(3, 5)].map(|text| Policy::parse(&text).unwrap()),
        }
    }

    fn forge(&self, rng: &mut Rng, changes: &mut Vec<&'static str>) -> Case {
        let count = rng.changes() as usize;
        let is_query = !rng.one_in(5);
        let mut lines = if is_query {
            let mut notes = true_notes(rng);
            for _ in 0..rng.place(count + 1) {
                changes.extend(change_notes(rng, &mut notes));
            }
            result_lines(&notes)
        } else {
            let is_fork = count > 0 && rng.one_in(6);
            changes.extend(is_fork.then_some("a fork"));
            value_lines(Head { is_fork, ..any_head(rng) }, 1 + rng.below(15))
        };
        lines.iter_mut().for_each(|line| sign(rng, line));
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
