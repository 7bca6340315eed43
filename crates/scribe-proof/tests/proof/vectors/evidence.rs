//! Cases for evidence files. The expected results come from a plain scan, and the expected steps from the format's description.

use std::ops::Range;

use scribe_proof::Question;

use super::*;
use crate::events::{self, *};

/// Ann has a few versions in this period, one of them without a time.
const PERIOD: Range<u64> = MARCH + 10_000..MARCH + 40_000;
const ALWAYS: Range<u64> = 0..TIME_END;

const fn sought(value: &'static str, period: Range<u64>) -> Sought {
    Sought { prefix: "log/", field: "user", value, period }
}

/// A question with its pages.
#[derive(Clone)]
struct Plan(Asked, Vec<Line>);

impl Plan {
    fn page(&mut self, number: usize) -> &mut Page {
        let Line::Search(page) = &mut self.1[number] else { panic!("it is no search") };
        page
    }
}

struct Cases {
    world: World,
    policy: String,
    made: Vec<Value>,
}

impl Cases {
    /// A search with one page under each of these index states. Each page but the last has ten seconds.
    fn find(&self, sought: Sought, all: bool, states: &[u64]) -> Plan {
        let at = self.world.ledgers[MAIN].index_states[&states[0]].covered;
        let cut = |number: usize| match number {
            0 => sought.period.start,
            _ if number == states.len() => sought.period.end,
            _ => sought.period.start.max(MARCH) + 10_000 * number as u64,
        };
        let page = |(number, state): (usize, &u64)| {
            let places = place_at(cut(number))..place_at(cut(number + 1));
            Line::Search(self.world.page(Head::ending_with(*state), &sought, places, at))
        };
        let pages = states.iter().enumerate().map(page).collect();
        Plan(Asked::Find(sought, all), pages)
    }

    fn lines(&self, Plan(asked, pages): &Plan) -> Vec<Line> {
        self.world.weave(self.world.fill(asked, pages.clone()))
    }

    fn text(&self, plan: &Plan) -> String {
        self.world.text(&self.lines(plan))
    }

    fn valid(&mut self, name: &str, plan: &Plan, reach: u64) {
        self.valid_as(name, plan, reach, self.text(plan));
    }

    fn valid_as(&mut self, name: &str, plan: &Plan, reach: u64, text: String) {
        self.valid_lines(name, plan, reach, &self.lines(plan), text);
    }

    fn valid_lines(&mut self, name: &str, plan: &Plan, reach: u64, lines: &[Line], text: String) {
        let (at, page) = match &plan.1[0] {
            Line::Search(page) => (page.at, Some(page)),
            Line::Keys(keys) => (keys.at, None),
            _ => panic!("it is no page"),
        };
        let mut rows =
            self.world.scan(MAIN, &plan.0, page.map(|page| self.world.index_state(page).rule), at);
        for line in lines {
            let Line::Erased(entry, by) = line else { continue };
            let at = rows.iter().position(|row| row.index == entry.index).unwrap();
            match page {
                Some(_) => drop(rows.remove(at)),
                None => (rows[at].opened, rows[at].erased_by) = (None, Some(*by)),
            }
        }
        let sizes = lines.iter().filter_map(|line| Some(line.clone().head()?.size));
        let (tree_size, counts) = (sizes.max().unwrap(), self.world.counts(lines, &rows));
        let mut members = told(&Told { rows, at, reach, tree_size, counts });
        merge(
            &mut members,
            json!({ "asked": plan.0.to_json(), "evidence": text, "policy": self.policy }),
        );
        self.made.push(valid(name, members));
    }

    /// `refusal` is the step, a colon, and the reason.
    fn forged_as(&mut self, name: &str, refusal: &str, asked: &Asked, text: String) {
        let (step, reason) = refusal.split_once(": ").unwrap();
        let error = verify_evidence(text.as_bytes(), Policy::parse(&self.policy).unwrap());
        let error = error.expect_err(name);
        assert_eq!(error.step(), step, "{name}: {error}");
        let members = json!({
            "asked": asked.to_json(), "evidence": text, "policy": self.policy,
            "step": step, "line": error.line, "needs_newer_version": reason.contains("newer software"),
        });
        self.made.push(wrong(name, reason, &error.to_string(), &json!({}), members));
    }

    /// The file of changed pages, with the entries that they name.
    fn pages(
        &mut self,
        name: &str,
        refusal: &str,
        plan: &Plan,
        change: impl FnOnce(&World, &mut Plan),
    ) {
        let mut plan = plan.clone();
        change(&self.world, &mut plan);
        self.forged_as(name, refusal, &plan.0, self.text(&plan));
    }

    /// The file of changed proofs, with the checkpoints that they need.
    fn proofs(
        &mut self,
        name: &str,
        refusal: &str,
        plan: &Plan,
        change: impl FnOnce(&mut Vec<Line>),
    ) {
        let mut lines = self.world.fill(&plan.0, plan.1.clone());
        change(&mut lines);
        let asked = if let Line::First(asked) = &lines[0] { asked.clone() } else { plan.0.clone() };
        self.forged_as(name, refusal, &asked, self.world.text(&self.world.weave(lines)));
    }

    fn changed(
        &mut self,
        name: &str,
        refusal: &str,
        plan: &Plan,
        change: impl FnOnce(&mut Vec<Line>),
    ) {
        let mut lines = self.lines(plan);
        change(&mut lines);
        self.forged_as(name, refusal, &plan.0, self.world.text(&lines));
    }

    fn replaced(&mut self, name: &str, refusal: &str, plan: &Plan, old: &str, new: &str) {
        self.forged_as(name, refusal, &plan.0, self.text(plan).replacen(old, new, 1));
    }
}

fn told(told: &Told) -> Value {
    let row = |row: &Row| {
        let (value, event_ms) = row.opened.as_ref().map(|(value, ms)| (hex(value), *ms)).unzip();
        let mut members = json!({ "key": hex(&row.key), "index": row.index, "kind": row.kind, "value": value, "event_ms": event_ms });
        if let Some(by) = row.erased_by {
            members["erased_by"] = by.into();
        }
        members
    };
    let results: Vec<Value> = told.rows.iter().map(row).collect();
    let mut members = json!({ "results": results, "at": told.at, "reach": told.reach, "tree_size": told.tree_size });
    if let Some(Counts { is_timed, time_ms, unreadable, erased, untimed }) = told.counts {
        let time_field = is_timed.then_some("t");
        merge(
            &mut members,
            json!({ "time_field": time_field, "time_ms": time_ms, "unreadable": unreadable, "erased": erased, "untimed": untimed }),
        );
    }
    members
}

fn keys(state: u64, question: Question, at: u64) -> Line {
    Line::Keys(Keys { head: Head::ending_with(state), state, question, at, is_opened: false })
}

fn list(prefix: &[u8], values: bool, state: u64) -> Plan {
    Plan(Asked::List(prefix.into(), values), vec![keys(state, Question::prefix(prefix), state)])
}

fn paged_list(values: bool) -> Plan {
    let page = |state, start: &[u8], end: &[u8]| keys(state, Question::list(start, Some(end)), 41);
    let pages = vec![
        page(41, b"log/", b"log/2"),
        page(63, b"log/2", b"log/3"),
        page(41, b"log/3", b"log0"),
    ];
    Plan(Asked::List(b"log/".into(), values), pages)
}

fn history(key: &[u8], values: bool, state: u64, cuts: &[u64]) -> Plan {
    let page = |cut: &[u64]| keys(state, Question::history(key, LeafIndex::new(cut[1])), cut[0]);
    Plan(Asked::History(key.into(), values), cuts.windows(2).map(page).collect())
}

/// The first entry that has a value, or the first that has none.
fn entry(lines: &mut [Line], is_opened: bool) -> &mut events::Entry {
    let mut entries = lines
        .iter_mut()
        .filter_map(|line| if let Line::Entry(entry) = line { Some(entry) } else { None });
    entries.find(|entry| entry.is_opened == is_opened).unwrap()
}

fn latest(lines: &mut [Line]) -> &mut Keys {
    lines
        .iter_mut()
        .find_map(|line| if let Line::Latest(keys) = line { Some(keys) } else { None })
        .unwrap()
}

fn valid_cases(cases: &mut Cases) {
    let ann = || sought("ann", PERIOD);
    let single = Sought { prefix: "log/1", ..sought("ann", ALWAYS) };
    for (name, sought, all, states, reach) in [
        ("all versions", sought("ann", ALWAYS), true, &[40][..], 41),
        ("all versions in a period", ann(), true, &[40], 41),
        ("current versions", sought("ann", ALWAYS), false, &[40], 42),
        ("no match", sought("nobody", ALWAYS), false, &[40], 41),
        ("an index without records", ann(), true, &[5], 6),
        ("a number", sought("17", ALWAYS), true, &[40], 41),
        ("a text with escapes", sought(USERS[3], ALWAYS), true, &[62], 60),
        ("entries between the covered ones and the state", ann(), false, &[62], 60),
        ("an index without a time field", sought("ann", MARCH + 50_000..TIME_END), true, &[70], 71),
        ("an index of one key", single, true, &[71], 72),
        ("pages under one state", ann(), true, &[40, 40, 40], 41),
        ("pages under larger and smaller checkpoints", ann(), false, &[40, 100, 62], 42),
        ("a later page in two runs", ann(), true, &[40, 5_300], 41),
        ("two runs", sought("bob", ALWAYS), true, &[5_300], 5_301),
        (
            "three runs, one of them empty",
            sought("ann", MARCH + 20_000..MARCH + 32_000),
            false,
            &[41_000, 41_010],
            41_002,
        ),
    ] {
        cases.valid(&format!("find: {name}"), &cases.find(sought, all, states), reach);
    }
    let early =
        Plan(Asked::List(b"log/".into(), false), vec![keys(63, Question::prefix(b"log/"), 20)]);
    for (name, plan, reach) in [
        ("list: keys", list(b"log/", false, 41), 42),
        ("list: all keys with values", list(b"", true, 63), 64),
        ("list: a prefix that is no text", list(b"\xff", true, 101), 102),
        ("list: no key", list(b"none", true, 41), 42),
        ("list: pages", paged_list(false), 42),
        ("list: pages with values", paged_list(true), 42),
        ("list: as of an earlier size", early, 20),
        ("list: three runs", list(b"log/1", true, 41_001), 41_002),
        ("history: versions", history(b"log/1", false, 101, &[101, 0]), 102),
        ("history: pages with values", history(b"log/1", true, 63, &[63, 50, 49, 20, 0]), 64),
        ("history: a key that is no text", history(b"log/\xff", true, 41, &[41, 0]), 42),
        ("history: no version", history(b"none", false, 5_301, &[5_301, 0]), 5_302),
    ] {
        cases.valid(name, &plan, reach);
    }
    let mut stated = cases.find(ann(), true, &[40, 40]);
    stated.1.insert(1, Line::State(Head::ending_with(41), 41));
    cases.valid("find: a state line between pages", &stated, 42);
    let mut stated = cases.find(sought("nobody", ALWAYS), true, &[70]);
    stated.1.push(Line::State(Head::ending_with(100), 71));
    cases.valid("find: an index state in a state line", &stated, 72);
    let stated = vec![
        keys(63, Question::prefix(b"log/"), 62),
        Line::State(Head::ending_with(63), 62),
        Line::State(Head::ending_with(63), 63),
    ];
    cases.valid("list: two state lines", &Plan(Asked::List(b"log/".into(), false), stated), 64);
    let plan = cases.find(ann(), true, &[40]);
    let text = cases.text(&plan);
    cases.valid_as(
        "find: saved on Windows",
        &plan,
        41,
        format!("\u{feff}{}\r\n\r\n", text.replace('\n', "\r\n")),
    );
    cases.valid_as("find: no line feed at the end", &plan, 41, text.trim_end().into());
    let spaced = text.replace("{\"end\":true}", " { \"\\u0065nd\" :\ttrue } ");
    cases.valid_as("find: white space and escapes", &plan, 41, spaced);
}

#[expect(clippy::too_many_lines, reason = "one table of test vectors")]
fn forged_pages(cases: &mut Cases) {
    let ann = || sought("ann", PERIOD);
    let (one, paged) = (cases.find(ann(), true, &[40]), cases.find(ann(), true, &[40, 62, 40]));
    let reshow = |world: &World, page: &mut Page| page.shown = world.shown(page);
    let hide = |world: &World, plan: &mut Plan, pick: fn(&[Record]) -> Record| {
        let page = plan.page(0);
        let hidden = pick(&page.matches(&world.index_state(page).rule));
        page.shown[0].records.retain(|(_, record)| *record != hidden);
    };
    let missing = "complete: a record is missing";
    cases.pages("find: the first match left out", missing, &one, |world, plan| {
        hide(world, plan, |all| all[0])
    });
    cases.pages("find: a match in between left out", missing, &one, |world, plan| {
        hide(world, plan, |all| all[1])
    });
    cases.pages("find: the last match left out", missing, &one, |world, plan| {
        hide(world, plan, |all| all[all.len() - 1])
    });
    cases.pages("find: the unreadable versions not shown", missing, &one, |_, plan| {
        plan.page(0).shown[0].records.retain(|(_, (tag, _))| *tag != [0; 16]);
    });
    cases.pages("find: the erased versions not shown", missing, &one, |_, plan| {
        plan.page(0).shown[0].records.retain(|(_, (tag, _))| *tag != [0xff; 16]);
    });
    cases.pages("find: nothing shown", missing, &one, |_, plan| {
        plan.page(0).shown[0].records.clear()
    });
    cases.pages(
        "find: all records shown",
        "complete: there is one encoding",
        &one,
        |world, plan| {
            let records = &world.index_state(plan.page(0)).runs[0].records;
            plan.page(0).shown[0].records = (0..).zip(records.iter().copied()).collect();
        },
    );
    cases.pages(
        "find: a record changed",
        "complete: it leads to another root hash",
        &one,
        |_, plan| {
            plan.page(0).shown[0].records.last_mut().unwrap().1.1.1[0] ^= 1;
        },
    );
    cases.pages("find: the records of another user", missing, &one, |world, plan| {
        plan.page(0).shown = world.shown(&Page { value: "bob", ..plan.page(0).clone() });
    });
    cases.pages("find: the records of a shorter period", missing, &one, |world, plan| {
        let places = place_at(PERIOD.start)..place_at(PERIOD.start + 10_000);
        plan.page(0).shown = world.shown(&Page { places, ..plan.page(0).clone() });
    });
    let two_runs = cases.find(sought("nobody", ALWAYS), true, &[5_300]);
    cases.pages(
        "find: the oldest run left out",
        "receipt: the answer ends early",
        &two_runs,
        |_, plan| {
            plan.page(0).shown.pop();
        },
    );
    let other = "question: the page answers another question";
    for (name, sought) in [
        ("another user", sought("bob", PERIOD)),
        ("a longer period", sought("ann", PERIOD.start..TIME_END)),
        ("an earlier beginning", sought("ann", 0..PERIOD.end)),
        ("another field", Sought { field: "/user", ..ann() }),
        ("another prefix", Sought { prefix: "log", ..ann() }),
    ] {
        cases.pages(&format!("find: {name}"), other, &one, |_, plan| {
            plan.0 = Asked::Find(sought, true)
        });
    }
    cases.pages("find: the first page left out", other, &paged, |_, plan| drop(plan.1.remove(0)));
    cases
        .pages("find: a page in between left out", other, &paged, |_, plan| drop(plan.1.remove(1)));
    cases.pages(
        "find: the last page left out",
        "evidence: the period is not covered",
        &paged,
        |_, plan| drop(plan.1.pop()),
    );
    cases.pages("find: no page", "evidence: the period is not covered", &one, |_, plan| {
        plan.1.clear()
    });
    cases.pages("find: pages swapped", other, &paged, |_, plan| plan.1.swap(1, 2));
    cases.pages("find: the only page twice", "evidence: the period is covered", &one, |_, plan| {
        plan.1.push(plan.1[0].clone())
    });
    cases.pages("find: as of fewer entries than the state covers", other, &one, |_, plan| {
        plan.page(0).at = 20
    });
    cases.pages("find: pages as of two sizes", other, &paged, |_, plan| plan.page(1).at = 60);
    let newer = cases.find(ann(), true, &[62, 40]);
    cases.pages("find: a page whose state covers too few entries", other, &newer, |_, _| ());
    cases.pages(
        "find: pages of two indexes",
        other,
        &cases.find(ann(), true, &[40, 70]),
        |_, _| (),
    );
    cases.pages(
        "find: a page outside of its period",
        "receipt: the page must be inside",
        &one,
        |world, plan| {
            plan.page(0).places.end.2 = 1;
            reshow(world, plan.page(0));
        },
    );
    cases.pages(
        "find: a state that is not the last leaf",
        "state: a newer one may follow",
        &one,
        |_, plan| plan.page(0).head.size = 63,
    );
    let forked = cases.find(ann(), true, &[62, 100]);
    for (name, ledger) in [("two forks", FORK), ("two origins", OTHER)] {
        cases.pages(
            &format!("find: pages of {name}"),
            "consistency: they are not of one ledger",
            &forked,
            |world, plan| {
                plan.page(1).head.ledger = ledger;
                reshow(world, plan.page(1));
            },
        );
    }
    for (name, state) in
        [("a tag", 80), ("a time", 81), ("a delete", 82), ("a key outside of the prefix", 83)]
    {
        let plan = cases.find(sought("ann", ALWAYS), true, &[state]);
        cases.pages(
            &format!("find: the signers lied about {name}"),
            "evidence: the entry does not give the record",
            &plan,
            |_, _| (),
        );
    }
    cases.pages(
        "find: a later index state",
        "state: newer software reads it",
        &cases.find(ann(), true, &[84]),
        |_, _| (),
    );
    cases.pages("find: a list as its page", "receipt: it is no search answer", &one, |_, plan| {
        plan.1 = paged_list(false).1
    });

    let (listed, versions) = (paged_list(false), history(b"log/1", false, 63, &[63, 50, 20, 0]));
    for (kind, plan) in [("list", &listed), ("history", &versions)] {
        cases.pages(&format!("{kind}: a page in between left out"), other, plan, |_, plan| {
            drop(plan.1.remove(1))
        });
        cases.pages(
            &format!("{kind}: the last page left out"),
            "evidence: the question is not covered",
            plan,
            |_, plan| drop(plan.1.pop()),
        );
        cases.pages(&format!("{kind}: a page twice"), other, plan, |_, plan| {
            plan.1.insert(0, plan.1[0].clone())
        });
    }
    cases.pages("list: a shorter prefix", other, &listed, |_, plan| {
        plan.0 = Asked::List(b"log".into(), false)
    });
    cases.pages("list: beyond the prefix", other, &listed, |_, plan| {
        plan.1[2] = keys(41, Question::list(b"log/3", None), 41)
    });
    cases.pages("list: pages as of two sizes", other, &listed, |_, plan| {
        plan.1[1] = keys(63, Question::list(b"log/2", Some(b"log/3")), 63)
    });
    cases.pages(
        "list: a search as its page",
        "receipt: it is no answer about keys",
        &listed,
        |_, plan| plan.1 = one.1.clone(),
    );
    cases.pages("history: another key", other, &versions, |_, plan| {
        plan.0 = Asked::History(b"log/2".into(), false)
    });
    cases.pages(
        "history: a page without entries",
        "evidence: it could be repeated",
        &history(b"log/1", false, 63, &[63, 63, 0]),
        |_, _| (),
    );
}

fn forged_entries(cases: &mut Cases) {
    let ann = || sought("ann", PERIOD);
    let (all, current) =
        (cases.find(ann(), true, &[40]), cases.find(sought("ann", ALWAYS), false, &[40]));
    let misplaced = "evidence: the page names another entry here";
    for (kind, plan) in [
        ("find", &all),
        ("list", &list(b"log/", true, 41)),
        ("history", &history(b"log/1", true, 41, &[41, 0])),
    ] {
        cases.proofs(&format!("{kind}: an entry left out"), misplaced, plan, |lines| {
            drop(lines.remove(2))
        });
        cases.proofs(&format!("{kind}: the last entry left out"), misplaced, plan, |lines| {
            drop(lines.remove(lines.len() - 2))
        });
        cases.proofs(&format!("{kind}: an entry twice"), misplaced, plan, |lines| {
            lines.insert(2, lines[2].clone())
        });
        cases
            .proofs(&format!("{kind}: entries swapped"), misplaced, plan, |lines| lines.swap(2, 3));
        cases.proofs(
            &format!("{kind}: another value"),
            "value: the leaf commits to another one",
            plan,
            |lines| {
                entry(lines, true).value.as_mut().unwrap().push(b' ');
            },
        );
        cases.proofs(
            &format!("{kind}: a result redacted"),
            "value: a result has its value",
            plan,
            |lines| {
                let entry = entry(lines, true);
                (entry.value, entry.is_opened) = (None, false);
            },
        );
    }
    cases.proofs(
        "find: a salt without its value",
        "value: a result has its value",
        &all,
        |lines| entry(lines, true).value = None,
    );
    let (unasked, lacking) =
        ("evidence: the question has no such line", "evidence: a match needs its latest line");
    cases.proofs("find: all versions as the current ones", lacking, &all, |lines| {
        lines[0] = Line::First(Asked::Find(ann(), false))
    });
    cases.proofs("find: current versions as all", unasked, &current, |lines| {
        lines[0] = Line::First(Asked::Find(sought("ann", ALWAYS), true))
    });
    cases.proofs("find: a latest line left out", lacking, &current, |lines| drop(lines.remove(2)));
    cases.proofs("find: a latest line twice", unasked, &current, |lines| {
        lines.insert(2, lines[2].clone())
    });
    cases.proofs("find: the latest version of another key", misplaced, &current, |lines| {
        latest(lines).question = Question::latest(b"log0")
    });
    cases.proofs("find: the latest version of an absent key", misplaced, &current, |lines| {
        latest(lines).question = Question::latest(b"none")
    });
    cases.proofs(
        "find: a latest line as of another size",
        "question: it hides or invents a later version",
        &current,
        |lines| latest(lines).at = 41,
    );
    cases.proofs(
        "find: a latest line with a salt",
        "evidence: it must be redacted",
        &current,
        |lines| latest(lines).is_opened = true,
    );
    cases.proofs(
        "find: a replaced version with a salt",
        "evidence: it must be redacted",
        &current,
        |lines| entry(lines, false).is_opened = true,
    );
    cases.proofs(
        "find: a replaced version with a value",
        "evidence: nothing proves it",
        &current,
        |lines| entry(lines, false).value = Some(b"{}".into()),
    );
    cases.proofs(
        "find: a current version as replaced",
        "value: a result has its value",
        &current,
        |lines| {
            let entry = entry(lines, true);
            (entry.value, entry.is_opened) = (None, false);
        },
    );
    cases.proofs(
        "list: entries without values asked",
        unasked,
        &list(b"log/", true, 41),
        |lines| lines[0] = Line::First(Asked::List(b"log/".into(), false)),
    );
}

fn forged_lines(cases: &mut Cases) {
    let few = || sought("ann", PERIOD.start..PERIOD.start + 11_000);
    let (one, two) = (cases.find(few(), true, &[40]), cases.find(few(), true, &[40, 62]));
    let second = |lines: &[Line]| {
        lines.iter().rposition(|line| matches!(line, Line::Checkpoint { .. })).unwrap()
    };
    let (cut, misplaced) = ("evidence: the file is cut off", "evidence: the line is out of place");
    cases.changed("find: an empty file", cut, &one, Vec::clear);
    cases.changed("find: the last line left out", cut, &one, |lines| drop(lines.pop()));
    cases.changed("find: the last line twice", misplaced, &one, |lines| lines.push(Line::End));
    cases.changed("find: the first line left out", misplaced, &one, |lines| drop(lines.remove(0)));
    cases.changed("find: the first line twice", misplaced, &one, |lines| {
        lines.insert(0, lines[0].clone())
    });
    cases.changed("find: the checkpoint left out", misplaced, &one, |lines| drop(lines.remove(1)));
    cases.changed("find: the checkpoint twice", misplaced, &one, |lines| {
        lines.insert(1, lines[1].clone())
    });
    cases.changed("find: the checkpoint again after its proof", misplaced, &one, |lines| {
        lines.insert(3, lines[1].clone())
    });
    cases.changed("find: a checkpoint without a proof", misplaced, &two, |lines| {
        drop(lines.remove(second(lines) + 1))
    });
    cases.changed(
        "find: the second checkpoint left out",
        "inclusion: the page leads to another root hash",
        &two,
        |lines| drop(lines.remove(second(lines))),
    );
    let mut checkpoint = |name: &str, refusal: &str, change: fn(&mut Vec<Hash>, &mut bool)| {
        cases.changed(name, refusal, &two, |lines| {
            let at = second(lines);
            let Line::Checkpoint { consistency, is_cosigned, .. } = &mut lines[at] else {
                panic!()
            };
            change(consistency, is_cosigned);
        });
    };
    checkpoint(
        "find: too few cosigners",
        "signature: each checkpoint satisfies the policy",
        |_, is_cosigned| *is_cosigned = false,
    );
    checkpoint("find: no consistency proof", "consistency: it may be a fork", |proof, _| {
        proof.clear()
    });
    checkpoint("find: a consistency proof changed", "consistency: it may be a fork", |proof, _| {
        proof[0].0[0] ^= 1
    });
    let (state, behind) = (
        |index| Line::State(Head::ending_with(index), index),
        "evidence: it is not the state entry at the reach",
    );
    cases.proofs("find: a state line before the first page", misplaced, &one, |lines| {
        lines.insert(1, state(40))
    });
    cases.proofs("find: a state line before an entry", misplaced, &one, |lines| {
        lines.insert(2, state(41))
    });
    cases.pages("find: a state line twice", behind, &one, |_, plan| {
        plan.1.extend([state(41), state(41)])
    });
    cases.pages("find: a state line after other entries", behind, &one, |_, plan| {
        plan.1.push(state(62))
    });
    cases.pages("find: a put in a state line", behind, &one, |_, plan| {
        plan.1.extend([state(41), state(42)])
    });
    let text = cases.text(&one);
    cases.forged_as("find: cut inside a line", cut, &one.0, text[..text.len() - 40].into());
    cases.forged_as("find: text after the last line", misplaced, &one.0, text + "\n \n");
    let malformed = "evidence: the line is malformed";
    for (name, refusal, old, new) in [
        (
            "a later file",
            "evidence: newer software reads it",
            "\"scribe_evidence\":1",
            "\"w\":[],\"x\":{},\"scribe_evidence\":2",
        ),
        ("a later version in the last line", malformed, "\"end\":true", "\"scribe_evidence\":2"),
        ("version 0", malformed, "\"scribe_evidence\":1", "\"scribe_evidence\":0"),
        ("a number with a fraction", malformed, "\"scribe_evidence\":1", "\"scribe_evidence\":1.0"),
        ("a number as a flag", malformed, "\"all\":true", "\"all\":1"),
        ("a field twice", malformed, "\"value\":\"ann\"", "\"value\":\"bob\",\"value\":\"ann\""),
        ("a field more", malformed, "{\"entry\":", "{\"note\":\"approved\",\"entry\":"),
        ("a value in both forms", malformed, "{\"entry\":", "{\"value_base64\":\"\",\"entry\":"),
        ("an end that is false", malformed, "\"end\":true", "\"end\":false"),
        ("an empty line in between", malformed, "}\n{", "}\n\n{"),
        ("two lines in one", malformed, "}\n{", "}{"),
        ("a byte order mark further down", malformed, "}\n{", "}\n\u{feff}{"),
        (
            "a proof without its empty line",
            malformed,
            "\\n\\n\"}\n{\"entry\"",
            "\\n\"}\n{\"entry\"",
        ),
        (
            "a proof with more after its empty line",
            malformed,
            "\\n\\n\"}\n{\"entry\"",
            "\\n\\nx\\n\\n\"}\n{\"entry\"",
        ),
        ("half a hash", malformed, "\"consistency\":\"\"", "\"consistency\":\"AAAA\""),
        ("a checkpoint of another size", "signature: nobody signed it", "\\n41\\n", "\\n42\\n"),
    ] {
        cases.replaced(&format!("find: {name}"), refusal, &one, old, new);
    }
    cases.policy = policy_text();
    cases.pages(
        "find: an unknown ledger",
        "origin: the policy does not name it",
        &one,
        |_, plan| plan.page(0).head.ledger = OTHER,
    );
}

/// Lets the entry at `erasure` stand for the value of the first entry that `is_wanted`.
fn erase(
    lines: &mut [Line],
    erasure: u64,
    is_wanted: impl Fn(&events::Entry) -> bool,
) -> &mut Line {
    let line = lines.iter_mut().find(|line| matches!(line, Line::Entry(entry) if is_wanted(entry)));
    let Some(line @ &mut Line::Entry(events::Entry { index, .. })) = line else { panic!() };
    let head = Head::ending_with(erasure.max(ERASURE));
    *line = Line::Erased(events::Entry { head, index, is_opened: false, value: None }, erasure);
    line
}

fn erased_versions(cases: &mut Cases) {
    let has_value =
        |entry: &events::Entry| entry.value.as_ref().is_some_and(|value| !value.is_empty());
    let (all, current) = (
        cases.find(sought("ann", PERIOD), true, &[40]),
        cases.find(sought("ann", ALWAYS), false, &[40]),
    );
    let (listed, versions) = (list(b"log/", true, 41), history(b"log/1", true, 101, &[101, 0]));
    let paged = cases.find(sought("ann", PERIOD), true, &[40, 100]);
    for (name, plan, count, reach) in [
        ("find: two matches are erased", &all, 2, 41),
        ("find: a current version is erased", &current, 1, 42),
        ("find: an erased match, and a page under a newer state", &paged, 1, 41),
        ("list: a value is erased", &listed, 1, 42),
        ("history: two values are erased", &versions, 2, 102),
    ] {
        let mut lines = cases.world.fill(&plan.0, plan.1.clone());
        for _ in 0..count {
            erase(&mut lines, ERASURE, has_value);
        }
        let lines = cases.world.weave(lines);
        cases.valid_lines(name, plan, reach, &lines, cases.world.text(&lines));
    }
    let uncovered = "evidence: no erase entry covers the version";
    let wrong = (ERASURE..).zip(ERASURES).skip(1).map(|(index, (name, ..))| (index, name));
    for (index, name) in wrong.chain([(41, "a state entry"), (6, "a user's entry")]) {
        cases.proofs(&format!("find: erased by {name}"), uncovered, &all, |lines| {
            erase(lines, index, has_value);
        });
    }
    cases.proofs("list: erased by a request", uncovered, &listed, |lines| {
        erase(lines, ERASURE + 4, has_value);
    });
    cases.proofs("history: a delete as erased", uncovered, &versions, |lines| {
        erase(lines, ERASURE, |entry| !has_value(entry));
    });
    cases.proofs(
        "find: a replaced version as erased",
        "evidence: no value is due",
        &current,
        |lines| {
            erase(lines, ERASURE, |entry| !entry.is_opened);
        },
    );
    let mut changed = |name: &str, refusal: &str, change: fn(&mut events::Entry)| {
        cases.proofs(name, refusal, &all, |lines| {
            let Line::Erased(entry, _) = erase(lines, ERASURE, has_value) else { panic!() };
            change(entry);
        });
    };
    changed("find: an erased version with a salt", "evidence: it must be redacted", |entry| {
        entry.is_opened = true
    });
    changed(
        "find: another version as erased",
        "evidence: the page names another entry here",
        |entry| entry.index += 1,
    );
    let mut lines = cases.world.fill(&all.0, all.1.clone());
    erase(&mut lines, ERASURE, has_value);
    let (text, malformed) =
        (cases.world.text(&cases.world.weave(lines)), "evidence: the line is malformed");
    let (index, earlier) = (format!("index {ERASURE}"), format!("index {}", ERASURE - 1));
    let erasure = text.find(",\"erasure\":").unwrap();
    let erasure = &text[erasure..erasure + text[erasure..].find('}').unwrap()];
    for (name, refusal, old, new) in [
        (
            "an erasure that is not in the ledger",
            "inclusion: it leads to another root hash",
            &*index,
            &*earlier,
        ),
        ("an erased version without its erasure", malformed, erasure, ""),
        (
            "an erased version with a value",
            malformed,
            "{\"erased\":",
            "{\"value\":\"\",\"erased\":",
        ),
    ] {
        cases.forged_as(&format!("find: {name}"), refusal, &all.0, text.replacen(old, new, 1));
    }
}

pub(super) fn evidence_cases() -> Vec<Value> {
    let mut cases = Cases { world: World::new(), policy: World::policy_text(), made: Vec::new() };
    for make in [valid_cases, forged_pages, forged_entries, forged_lines, erased_versions] {
        make(&mut cases);
    }
    cases.made
}

pub(super) fn check_evidence(case: &Value) -> Result<(), String> {
    let policy = Policy::parse(case["policy"].as_str().unwrap()).unwrap();
    let found = verify_evidence(case["evidence"].as_str().unwrap().as_bytes(), policy).map_err(
        |error| {
            let refusal = json!([error.step(), error.line, error.needs_newer_version()]);
            let expected = json!([case["step"], case["line"], case["needs_newer_version"]]);
            assert_eq!(refusal, expected, "{}: {error}", case["name"]);
            error.to_string()
        },
    )?;
    for (name, found) in told(&found).as_object().unwrap() {
        assert_eq!(*found, case[name], "{name} of {}", case["name"]);
    }
    Ok(())
}

/// The valid files of the vectors.
fn valid_files() -> Vec<(String, Vec<u8>)> {
    let file: Value = serde_json::from_slice(&std::fs::read(path("evidence")).unwrap()).unwrap();
    let cases = file["cases"].as_array().unwrap().iter().filter(|case| case["valid"] == true);
    cases
        .map(|case| (case["name"].to_string(), case["evidence"].as_str().unwrap().into()))
        .collect()
}

#[test]
fn no_line_can_be_removed_repeated_or_swapped() {
    let trust = Remembered::new();
    for (name, file) in valid_files() {
        let lines: Vec<&[u8]> = file.trim_ascii_end().split(|byte| *byte == b'\n').collect();
        for at in 0..lines.len() {
            let mut changed = [(); 3].map(|()| lines.clone());
            changed[0].remove(at);
            changed[1].insert(at, lines[at]);
            changed[2].swap(at, (at + 1) % lines.len());
            // Without its last state line, a file only reaches less far.
            if lines[at].starts_with(b"{\"state\"") && lines[at + 1].starts_with(b"{\"end\"") {
                changed[0].pop();
            }
            for (how, changed) in ["removed", "repeated", "swapped"].into_iter().zip(changed) {
                let error = verify_evidence(&changed.join(&b'\n'), &trust).err();
                assert!(
                    error.is_some_and(|error| !error.needs_newer_version()),
                    "{name}: line {} {how}",
                    at + 1
                );
            }
        }
    }
}

/// The policy needs both cosigners of these files, so no byte is spare.
#[test]
fn no_byte_can_be_changed() {
    let trust = Remembered::new();
    let names = [
        "find: entries between",
        "list: a prefix that is no text",
        "history: a key that is no text",
    ];
    let files = valid_files();
    for name in names {
        let (_, file) = files.iter().find(|file| file.0.contains(name)).unwrap();
        // Thirteen divides no field's length.
        for at in (0..file.len()).step_by(13) {
            let mut changed = file.clone();
            changed[at] = if file[at] == b'1' { b'2' } else { b'1' };
            assert!(verify_evidence(&changed, &trust).is_err(), "{name}: byte {at}");
        }
    }
}

#[test]
fn white_space_counts_for_the_length_of_a_line() {
    use scribe_proof::evidence::{LINE_LENGTH_MAX, Verifier};
    let mut line = Asked::List(Vec::new(), false).to_json().to_string().into_bytes();
    line.resize(LINE_LENGTH_MAX + 1, b' ');
    let error = Verifier::new(Remembered::new()).line(&line).unwrap_err();
    assert_eq!(error.to_string(), "line 1: it is longer than 48 MiB");
}
