//! `result3.json`: signed results with rules 3, in the format of `result.json`.
//!
//! A valid case also has the sums of the notes' lines `totals` and `names`, and the union of their `details`. The reader accepts
//! each pair in `may_lack_in`: a role or `@events`, and a log's keys or `null` for all logs.

use serde_json::{Value, json};

use super::results::*;
use crate::results::*;

const BAD_DETAILS: &str = "its note is malformed, or its details were changed";
const OTHER_ENTRIES: &str = "do not fit the counts and details of their note";
const BAD_SESSIONS: &str = "do not confirm that the question's sessions";

const COUNTS_ONLY: Question = Question { limit: Some(0), ..PERSON };
const PLAIN: Question = Question { rules: 3, ..ANN };

const fn up_to(at: u64) -> Question {
    Question { at, as_of_ms: day(at - 1), ..PERSON }
}

const fn following(listed: &[(&'static str, u64)]) -> Question {
    Question { sessions: sessions(listed), ..PERSON }
}

fn summed(name: &str, lines: &[Line], open: &[&str]) -> Value {
    let mut sum = Additions::default();
    for line in lines {
        if let Line::Page(page) = line {
            sum.add(&page.note.more);
        }
    }
    with(accepted(name, lines, open), sum.to_json())
}

fn details(note: &mut PlainNote) -> &mut PlainDetails {
    note.more.details.as_mut().unwrap()
}

fn valid_files() -> Vec<Value> {
    let asking = |name: &str, question, open: &[&str]| {
        summed(&format!("described: {name}"), &one_page(question), open)
    };
    let accepting = |lacks: Value, case| with(case, json!({ "may_lack_in": lacks }));
    let without_sessions = following(&[]);
    let gap = Question { since: Some(33), sessions: sessions(&[]), ..up_to(34) };
    let erased_gap = Question { since: Some(36), sessions: sessions(&[]), ..up_to(37) };
    let everything = Question { filter: "", from_ms: None, until_ms: None, ..without_sessions };
    let acceptable = |case| with(case, json!({ "acceptable_erasures": 1 }));
    vec![
        summed("a plain query", &paged(PLAIN, &[16, 12, 8, 0]), &[]),
        summed(
            "a plain query with a zone",
            &one_page(Question { time: Some("t"), has_zone: true, ..PLAIN }),
            &[],
        ),
        summed(
            "a plain query with only counts",
            &paged(Question { limit: Some(0), ..PLAIN }, &[16, 8, 0]),
            &[],
        ),
        summed(
            "only counts, with erased results",
            &one_page(Question { prefix: "", filter: "", limit: Some(0), ..PLAIN }),
            &["erased_result"],
        ),
        asking("a name in all four ways", PERSON, &[]),
        summed("described: several pages", &paged(PERSON, &[32, 27, 22, 21, 0]), &[]),
        summed(
            "described: oldest first",
            &paged(Question { oldest_first: true, ..PERSON }, &[0, 21, 32]),
            &[],
        ),
        summed("described: only counts", &paged(COUNTS_ONLY, &[32, 22, 0]), &[]),
        asking(
            "another person, and a log without results",
            Question { filter: "@who:bob", ..following(&[("K3", 23)]) },
            &[],
        ),
        asking("logs without events", Question { prefix: "org/hr", ..without_sessions }, &[]),
        summed(
            "described: a limit that ends before the openers",
            &paged(Question { limit: Some(1), ..PERSON }, &[32, 28]),
            &["partial"],
        ),
        asking("a hidden session", following(&[("K1", 20)]), &["unlisted_session"]),
        asking("all sessions hidden", without_sessions, &["unlisted_session"]),
        asking(
            "only counts, and a hidden session",
            Question { limit: Some(0), ..without_sessions },
            &["unlisted_session"],
        ),
        acceptable(asking(
            "an erased version that may have opened a session",
            Question { from_ms: Some(day(20)), ..PERSON }.with_true_sessions(),
            &["undecided"],
        )),
        asking(
            "without a name, 24 hours make it early",
            Question { filter: "", from_ms: Some(day(20)), ..without_sessions },
            &[],
        ),
        asking(
            "a result without a time",
            Question { since: Some(34), at: 35, as_of_ms: day(34), ..everything },
            &[],
        ),
        acceptable(asking("an erased result", everything, &["erased_result"])),
        asking("an event without an actor", up_to(33), &["missing_field"]),
        accepting(
            json!([["@who", "org/hr"]]),
            asking("a role accepted in its log", up_to(33), &[]),
        ),
        accepting(
            json!([["@who", "org/aws"]]),
            asking("a role accepted in another log", up_to(33), &["missing_field"]),
        ),
        asking("a gap", gap, &["recorded_gap"]),
        asking("a gap outside the prefix", Question { prefix: "org/aws", ..gap }, &[]),
        accepting(json!([["@events", null]]), asking("all gaps accepted", gap, &[])),
        accepting(json!([["@events", "org/hr"]]), asking("a gap accepted in its log", gap, &[])),
        accepting(
            json!([["@events", "org/aws"]]),
            asking("a gap accepted in another log", gap, &["recorded_gap"]),
        ),
        accepting(
            json!([["@who", "org/hr"]]),
            asking("a role does not accept a gap", up_to(34), &["recorded_gap"]),
        ),
        accepting(
            json!([["@events", "org/aws"]]),
            asking("an erased gap accepted in one log", erased_gap, &["recorded_gap"]),
        ),
        accepting(
            json!(LOGS.map(|log| ["@events", log])),
            asking("an erased gap accepted in each log", erased_gap, &[]),
        ),
        accepting(
            json!([["@events", "org/hr"]]),
            summed(
                "described: a gap that no log has",
                &lying(gap, |it| it.more.gaps += 1),
                &["recorded_gap"],
            ),
        ),
    ]
}

/// Changes that need no key, and questions for which honest voters sign a true note.
fn changed_files() -> Vec<Value> {
    let edit = |name, line, error, old, new| {
        replaced(old, new, refused(name, line, error, &one_page(PERSON)))
    };
    let asking = |name, line, error, question| refused(name, line, error, &one_page(question));
    let page_of = |question: Question, details: Option<String>| {
        changed(one_page(question), |lines| {
            let Line::Page(page) = &mut lines[2] else { unreachable!() };
            page.details = details;
        })
    };
    let with_entry = changed(one_page(COUNTS_ONLY), |lines| {
        lines.insert(3, Line::Entry(EntryLine::new(PEOPLE_HEAD, 29, 0)));
    });
    vec![
        edit("a changed calendar", 3, BAD_DETAILS, "20540,2", "20541,2"),
        edit("a dropped mention", 3, BAD_DETAILS, r#"mention 1 2 \"target\"\n"#, ""),
        edit("a changed count of names", 3, BAD_SIGNATURE, "names 1 1 2", "names 2 0 2"),
        edit("a dropped session", 3, OTHER_QUESTION, r#",["K2",22]"#, ""),
        edit("no sessions", 1, FIELDS, r#","sessions":[["K1",20],["K2",22]]"#, ""),
        edit(
            "a zone in a described query",
            1,
            FIELDS,
            r#""streams":"#,
            r#""zone":null,"streams":"#,
        ),
        edit("an empty session", 1, FIELDS, r#""K2",22"#, r#""",22"#),
        edit(
            "a zone that no earlier description has",
            1,
            FIELDS,
            r#""zone":"UTC""#,
            r#""zone":"CET""#,
        ),
        edit("older rules", 1, FIELDS, r#""rules":3"#, r#""rules":2"#),
        replaced(r#","zone":null"#, "", refused("no zone", 1, FIELDS, &one_page(PLAIN))),
        asking("a zone without a time field", 1, FIELDS, Question { has_zone: true, ..PLAIN }),
        refused("no details", 3, BAD_DETAILS, &page_of(PERSON, None)),
        refused("details with rules 1", 3, BAD_DETAILS, &page_of(ANN, Some(String::new()))),
        asking("a session twice", 1, FIELDS, following(&[("K1", 20), ("K1", 20)])),
        asking("a session after the last leaf", 1, FIELDS, following(&[("K1", 20), ("K3", 32)])),
        asking(
            "a session before the first leaf",
            1,
            FIELDS,
            Question { since: Some(21), ..PERSON },
        ),
        asking(
            "sessions without a name in the filter",
            1,
            FIELDS,
            Question { filter: "", ..PERSON },
        ),
        asking(
            "another person's session",
            3,
            BAD_SESSIONS,
            following(&[("K1", 20), ("K2", 22), ("K3", 23)]),
        ),
        asking(
            "another person's session at one's own event",
            3,
            BAD_SESSIONS,
            following(&[("K1", 20), ("K2", 22), ("K3", 25)]),
        ),
        asking(
            "a session of 37 hours before",
            3,
            BAD_SESSIONS,
            following(&[("K0", 19), ("K1", 20), ("K2", 22)]),
        ),
        asking(
            "a session before its parent",
            3,
            BAD_SESSIONS,
            following(&[("K2", 22), ("K1", 20)]),
        ),
        asking("a session without its parent", 3, BAD_SESSIONS, following(&[("K2", 22)])),
        refused("only counts, without the last page", 4, MISSING, &paged(COUNTS_ONLY, &[32, 22])),
        refused("only counts, with an entry", 4, "no note lists", &with_entry),
    ]
}

/// A majority has signed each of these.
fn wrong_notes() -> Vec<Value> {
    let form = |name: &str, old, new| {
        let note =
            changed(COUNTS_ONLY.scan(PEOPLE_HEAD, 0..32), |it| details(it).edit = Some((old, new)));
        refused(&format!("step 4: {name}"), 3, BAD_DETAILS, &result_lines(&[note]))
    };
    let counts = |name: &str, change| {
        refused(&format!("step 4: {name}"), 3, BAD_DETAILS, &lying(COUNTS_ONLY, change))
    };
    let misfit = |name: &str, change| {
        refused(&format!("step 4: {name}"), 3, BAD_COUNTS, &lying(COUNTS_ONLY, change))
    };
    let recount = |name: &str, change| {
        needs_filter(refused(&format!("step 6: {name}"), 8, OTHER_ENTRIES, &lying(PERSON, change)))
    };
    vec![
        form("no unit", "unit day\n", ""),
        form("an unknown unit", "unit day", "unit week"),
        form("calendars without a unit", "unit day", "unit none"),
        form("a leading zero", "log 0", "log 00"),
        form("a log twice", "log 1", "log 0"),
        form("a calendar that ends with a silence", "20540,2", "20540,2,1"),
        form("an empty run", "20540,2", "20540,1,0,1"),
        form("a needless escape", "role/ann", r"role\/ann"),
        form("actors out of order", "role/ann", " "),
        form("no last line end", "\"target\"\n", "\"target\""),
        form("an unknown line", "actor", "more 1\nactor"),
        counts("more days than events", |it| details(it).log(0).days.extend([20_534, 20_535])),
        counts("events without days", |it| details(it).log(0).days.clear()),
        misfit("a position without a log", |it| details(it).log(3).erased = 1),
        misfit("a mention in no log", |it| _ = details(it).mentions.insert((3, "to".into()), 1)),
        misfit("more results in the logs than in the note", |it| details(it).log(0).results += 1),
        refused(
            "step 4: only counts, with a list",
            3,
            BAD_COUNTS,
            &lying(PERSON, |it| it.question.limit = Some(0)),
        ),
        refused(
            "step 4: only counts, empty, with results",
            3,
            BAD_COUNTS,
            &lying(COUNTS_ONLY, |it| it.is_empty = true),
        ),
        refused(
            "step 4: details in a plain query",
            3,
            BAD_COUNTS,
            &lying(PLAIN, |it| it.more.details = Some(PlainDetails::default())),
        ),
        refused(
            "step 4: a session too many is confirmed",
            3,
            BAD_SESSIONS,
            &lying(PERSON, |it| it.more.names[CONFIRMED] += 1),
        ),
        recount("a session passes for the whole name", |it| it.more.names.swap(WHOLE, SESSION)),
        recount("a hidden actor", |it| drop(details(it).actors.pop_last())),
        recount("a result in another log", |it| {
            (details(it).log(0).results, details(it).log(2).results) = (0, 2)
        }),
        recount("a result on a silent day", |it| details(it).log(0).days = [20_541].into()),
        recount("an erased result too many", |it| it.more.erased_results += 1),
        needs_filter(refused(
            "step 6: an event of an unlisted session",
            6,
            NOT_ASKED,
            &lying(PERSON, |it| it.listed[2].0 = 24),
        )),
        needs_filter(refused(
            "step 6: a longer name in a line",
            5,
            NOT_ASKED,
            &lying(PERSON, |it| it.listed[1].0 = 28),
        )),
    ]
}

pub fn result_cases() -> Vec<Value> {
    [valid_files(), changed_files(), wrong_notes()].concat()
}
