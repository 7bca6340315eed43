//! `result.json`: signed results and files of one value.
//!
//! A valid case has `entries`, and for a query `counts` and `open`. The reader accepts the missing field or role `may_lack`.
//! A refused case has its `line`. With `needs_filter`, only a verifier that has the filter sees the fault, or the doubt.

use scribe_proof::Policy;
use scribe_proof::evidence::Reason;
use scribe_proof::evidence::signed::Statement;
use scribe_proof::query::Lack;
use serde_json::{Value, json};

use super::{hex, merge, valid, wrong};
use crate::results::*;

const TOO_FEW: &str = "too few of the policy's nodes";
const NEWER: &str = "needs a newer version";
pub const FIELDS: &str = "its fields are not those";
pub const OTHER_QUESTION: &str = "answers another question";
const OTHER_TREE: &str = "not of the checkpoint before it";
pub const BAD_SIGNATURE: &str = "a signature does not fit";
const BAD_RANGE: &str = "its range does not join";
pub const BAD_COUNTS: &str = "the counts of its note do not fit";
const BAD_LIST: &str = "not those that their note lists";
const BAD_PLACE: &str = "outside its note's range";
pub const NOT_ASKED: &str = "the question does not list this entry";
const NOT_NAMED: &str = "not the one entry";
const NOT_REDACTED: &str = "must be a put, and be redacted";
pub const MISSING: &str = "results are missing";

const FORK: Head = Head { is_fork: true, ..HEAD };
const FOREIGN: Head = Head { origin: "example.com/other", ..HEAD };
const TIMED: Question =
    Question { time: Some("t"), from_ms: Some(day(5)), until_ms: Some(day(14)), ..ANN };
/// It lists 11, 10, 9 and 8, with the codes 1, 2, 4 and 3.
const UNDECIDED: Question = Question { prefix: "", since: Some(8), undecided: true, ..TIMED };

pub fn with(mut case: Value, members: Value) -> Value {
    merge(&mut case, members);
    case
}

fn file(lines: &[Line]) -> Value {
    json!({ "evidence": text_of(lines), "policy": policy_of(2, 3) })
}

fn entry_json((index, code, value): ListedEntry) -> Value {
    json!({ "index": index, "code": code, "value": value.as_deref().map(hex) })
}

pub fn accepted(name: &str, lines: &[Line], open: &[&str]) -> Value {
    let mut entries = Vec::new();
    let mut counts = [0; 10];
    for line in lines {
        match line {
            Line::Entry(it) => entries.push(entry_json((it.index, it.code, it.value.clone()))),
            Line::Page(page) => {
                counts = std::array::from_fn(|at| counts[at] + page.note.counts[at])
            }
            _ => (),
        }
    }
    let mut case = with(valid(name, file(lines)), json!({ "entries": entries }));
    if matches!(lines[0], Line::Query(_)) {
        merge(
            &mut case,
            json!({ "open": open, "counts": Value::from_iter(COUNTS.into_iter().zip(counts)) }),
        );
    }
    case
}

pub fn refused(name: &str, line: u64, error: &str, lines: &[Line]) -> Value {
    let members = json!({ "line": line, "needs_newer_version": error == NEWER, "too_few_signers": error == TOO_FEW });
    wrong(name, name, error, &file(lines), members)
}

pub fn needs_filter(case: Value) -> Value {
    with(case, json!({ "needs_filter": true }))
}

fn under_policy(needed: usize, witnesses: usize, case: Value) -> Value {
    with(case, json!({ "policy": policy_of(needed, witnesses) }))
}

pub fn replaced(old: &str, new: &str, mut case: Value) -> Value {
    let text = case["evidence"].as_str().unwrap();
    assert!(text.contains(old), "{old}");
    case["evidence"] = text.replace(old, new).into();
    case
}

pub fn changed<T>(mut it: T, change: impl FnOnce(&mut T)) -> T {
    change(&mut it);
    it
}

/// One page, in line 3. A majority signs it after the change.
pub fn lying(question: Question, change: fn(&mut PlainNote)) -> Vec<Line> {
    result_lines(&[changed(question.scan(question.head(), question.leaves()), change)])
}

pub fn one_page(question: Question) -> Vec<Line> {
    lying(question, |_| ())
}

pub fn paged(question: Question, cuts: &[u64]) -> Vec<Line> {
    result_lines(&question.notes(cuts))
}

/// The pages are the lines 3, 5 and 6. The entries are the lines 4, 7, 8 and 9.
fn three_pages() -> Vec<Line> {
    paged(ANN, &[16, 12, 8, 0])
}

fn with_line(lines: Vec<Line>, number: usize, line: Line) -> Vec<Line> {
    changed(lines, |lines| lines[number - 1] = line)
}

fn signed_by(of_checkpoint: &[usize], of_note: &[usize]) -> Vec<Line> {
    let lines = with_line(one_page(ANN), 2, Line::Checkpoint(HEAD, of_checkpoint.into()));
    with_line(lines, 3, Line::Page(Page::signed(ANN.scan(HEAD, 0..16), of_note)))
}

fn valid_files() -> Vec<Value> {
    let asking = |name, question, open: &[&str]| accepted(name, &one_page(question), open);
    let growing = [(17, 12..16), (18, 6..12), (16, 0..6)]
        .map(|(size, range)| ANN.scan(Head { size, ..HEAD }, range));
    let mistyped = Question { filter: "usr:ann", ..ANN };
    let edited = accepted("CRLF, a byte order mark and an empty last line", &one_page(ANN), &[]);
    let edited_text = format!("\u{feff}{}\n", text_of(&one_page(ANN))).replace('\n', "\r\n");
    let erased =
        Question { prefix: "bad/", from_ms: Some(day(10)), until_ms: Some(day(11)), ..ANN };
    let acceptable = |case| with(case, json!({ "acceptable_erasures": 1 }));
    vec![
        accepted("several pages", &three_pages(), &[]),
        accepted("oldest first", &paged(Question { oldest_first: true, ..ANN }, &[0, 6, 16]), &[]),
        accepted("larger and smaller checkpoints", &result_lines(&growing), &[]),
        with(edited, json!({ "evidence": edited_text })),
        asking("a period", TIMED, &[]),
        asking("no result", Question { filter: "user:cy", ..ANN }, &[]),
        asking("markup in the filter", Question { filter: "user:\"<b>é</b>\"", ..ANN }, &[]),
        asking("one key, with a delete", Question { prefix: "log/2", filter: "", ..ANN }, &[]),
        asking("since", Question { since: Some(5), ..ANN }, &[]),
        asking("since beyond at", Question { since: Some(99), ..ANN }, &["empty"]),
        asking("appended since", Question { appended_since_ms: Some(day(7)), ..ANN }, &[]),
        asking("a limit that cuts nothing", Question { limit: Some(4), ..ANN }, &[]),
        accepted("a limit", &paged(Question { limit: Some(2), ..ANN }, &[16, 12, 7]), &["partial"]),
        asking("undecided versions", Question { undecided: false, ..UNDECIDED }, &["undecided"]),
        asking("the list of undecided versions", UNDECIDED, &["partial", "undecided"]),
        asking("erased results", Question { prefix: "", filter: "", ..ANN }, &["erased_result"]),
        acceptable(asking("a version that is erased on request", erased, &["undecided"])),
        acceptable(asking(
            "a result that is erased on request",
            Question { filter: "", ..erased },
            &["erased_result"],
        )),
        asking("only early versions", Question { prefix: "old/", ..TIMED }, &[]),
        asking("early and other versions", Question { prefix: "", ..TIMED }, &["undecided"]),
        asking(
            "early versions and an event ahead",
            Question { prefix: "old/", until_ms: None, ..TIMED },
            &["undecided"],
        ),
        asking("an empty prefix", Question { prefix: "log", ..ANN }, &["empty"]),
        asking(
            "a period before the first version",
            Question { until_ms: Some(day(3)), ..ANN },
            &["empty"],
        ),
        asking("a missing field", mistyped, &["missing_field"]),
        with(asking("an accepted field", mistyped, &[]), json!({ "may_lack": "usr" })),
        with(
            asking(
                "an object cannot be accepted",
                Question { filter: "org:1", ..ANN },
                &["missing_field"],
            ),
            json!({ "may_lack": "org" }),
        ),
        asking(
            "a period that has just ended",
            Question { until_ms: Some(day(15) + 1), ..ANN },
            &[],
        ),
        asking(
            "a period that ends later",
            Question { until_ms: Some(day(15) + 2), ..ANN },
            &["later"],
        ),
        asking(
            "a period that begins later",
            Question { from_ms: Some(day(15) + 1), ..ANN },
            &["later"],
        ),
        asking("a word that is only a name", Question { filter: "user", ..ANN }, &["doubt"]),
        needs_filter(asking(
            "a doubtful filter",
            Question { filter: "user:1..9", ..ANN },
            &["doubt"],
        )),
        under_policy(
            0,
            0,
            accepted("the ledger's key alone", &signed_by(&[LEDGER], &[LEDGER]), &[]),
        ),
        under_policy(
            4,
            5,
            accepted(
                "outside witnesses sign only the checkpoint",
                &signed_by(&[LEDGER, 1, 2, 4, 5], &MAJORITY),
                &[],
            ),
        ),
        accepted("one value", &value_lines(HEAD, 8), &[]),
        accepted("one delete", &value_lines(HEAD, 12), &[]),
    ]
}

/// Changes that need no key.
fn changed_files() -> Vec<Value> {
    let edit = |name, line, error, old, new| {
        replaced(old, new, refused(name, line, error, &three_pages()))
    };
    let lines = |change: fn(&mut Vec<Line>)| changed(three_pages(), change);
    let entry = |entry| with_line(three_pages(), 4, Line::Entry(entry));
    let lost = |entry| with_line(one_page(UNDECIDED), 4, Line::Entry(entry));
    let larger = Line::Checkpoint(Head { size: 17, ..HEAD }, MAJORITY.into());
    vec![
        edit("a changed filter", 3, OTHER_QUESTION, "user:ann", "user:a*"),
        edit("a changed prefix", 3, OTHER_QUESTION, "\"log/\"", "\"\""),
        edit("a space in the first line", 3, OTHER_QUESTION, "\"at\":", "\"at\": "),
        edit("a changed count", 3, BAD_SIGNATURE, "counts 1 2", "counts 1 3"),
        edit("a leading zero", 3, "its note is malformed", "counts 1", "counts 01"),
        edit("a changed value", 4, "value does not match", "id\\\":0", "id\\\":7"),
        edit("no code", 4, FIELDS, "\"code\":0,", ""),
        edit("code 256", 4, FIELDS, "\"code\":0", "\"code\":256"),
        edit("another field in a page", 3, FIELDS, "{\"result\"", "{\"code\":0,\"result\""),
        edit(
            "a newer version in the last line",
            10,
            FIELDS,
            "\"end\":true",
            "\"scribe_evidence\":3",
        ),
        refused("a result passes for erased", 4, NOT_ASKED, &entry(EntryLine::new(HEAD, 13, 2))),
        refused("a changed code", 7, BAD_LIST, &lost(EntryLine::new(HEAD, 11, 2))),
        refused(
            "a lost version with a value",
            4,
            NOT_REDACTED,
            &lost(EntryLine { value: Some(b"x".into()), ..EntryLine::new(HEAD, 11, 1) }),
        ),
        refused(
            "a lost version with its salt",
            4,
            NOT_REDACTED,
            &lost(EntryLine { is_redacted: false, ..EntryLine::new(HEAD, 11, 1) }),
        ),
        refused(
            "a result without its value",
            4,
            "redacted",
            &entry(EntryLine { code: 0, ..EntryLine::new(HEAD, 13, 2) }),
        ),
        refused("an entry of a fork", 4, "inclusion", &entry(EntryLine::new(FORK, 13, 0))),
        refused("a dropped checkpoint", 2, "no checkpoint", &lines(|it| drop(it.remove(1)))),
        refused("a dropped entry", 4, BAD_LIST, &lines(|it| drop(it.remove(3)))),
        refused("a dropped last entry", 9, MISSING, &lines(|it| drop(it.remove(8)))),
        refused("a dropped first page", 3, BAD_RANGE, &lines(|it| drop(it.drain(2..4)))),
        refused("a dropped page without results", 5, BAD_RANGE, &lines(|it| drop(it.remove(4)))),
        refused("a dropped last page", 6, MISSING, &lines(|it| drop(it.drain(5..9)))),
        refused(
            "no page",
            2,
            MISSING,
            &[Line::Query(Question { since: Some(16), ..ANN }), Line::End],
        ),
        refused("a dropped last line", 10, "cut off", &lines(|it| it.truncate(9))),
        refused("a repeated entry", 8, BAD_PLACE, &lines(|it| it.insert(6, it[6].clone()))),
        refused(
            "a repeated last entry",
            10,
            "no note lists",
            &lines(|it| it.insert(8, it[8].clone())),
        ),
        refused("a repeated page", 6, BAD_RANGE, &lines(|it| it.insert(4, it[4].clone()))),
        refused(
            "a repeated checkpoint",
            5,
            "the same size",
            &lines(|it| it.insert(4, it[1].clone())),
        ),
        refused(
            "a repeated last line",
            11,
            "follows the last line",
            &lines(|it| it.push(Line::End)),
        ),
        refused("a moved entry", 8, BAD_PLACE, &lines(|it| it.swap(6, 7))),
        refused("a moved page", 3, BAD_RANGE, &lines(|it| it[2..5].rotate_right(1))),
        refused(
            "a checkpoint inside a page",
            4,
            BAD_LIST,
            &changed(three_pages(), |it| it.insert(3, larger)),
        ),
    ]
}

fn wrong_signers() -> Vec<Value> {
    let by = |signers: &[usize]| signed_by(&[LEDGER, 1, 2, 3, 4, 5], signers);
    let mut copied = Page::signed(ANN.scan(HEAD, 0..16), &MAJORITY);
    copied.signatures.push((3, ANN.scan(HEAD, 1..16)));
    let second = Line::Page(Page::signed(ANN.scan(HEAD, 8..12), &[LEDGER, 1]));
    vec![
        refused("one node of three", 3, TOO_FEW, &by(&[LEDGER, 1])),
        refused("one node twice", 3, TOO_FEW, &by(&[LEDGER, 1, 1])),
        refused("one node on the second page", 5, TOO_FEW, &with_line(three_pages(), 5, second)),
        under_policy(
            3,
            5,
            refused("one node beside outside witnesses", 3, TOO_FEW, &by(&[LEDGER, 1])),
        ),
        under_policy(
            3,
            5,
            refused(
                "outside witnesses sign in place of a node",
                3,
                TOO_FEW,
                &by(&[LEDGER, 1, 4, 5]),
            ),
        ),
        under_policy(
            0,
            3,
            refused("one node, and no quorum is demanded", 3, TOO_FEW, &by(&[LEDGER, 1])),
        ),
        under_policy(1, 2, refused("one node of two", 3, TOO_FEW, &by(&[LEDGER, 1]))),
        under_policy(3, 3, refused("a majority below the quorum", 3, TOO_FEW, &by(&MAJORITY))),
        under_policy(
            3,
            5,
            refused(
                "an outside witness signs only the note",
                3,
                TOO_FEW,
                &signed_by(&[LEDGER, 1, 2, 3], &[LEDGER, 1, 2, 4]),
            ),
        ),
        refused("no ledger key", 3, "no ledger key", &by(&[STRANGER, 1, 2, 3])),
        refused(
            "a third signature of another note",
            3,
            BAD_SIGNATURE,
            &with_line(one_page(ANN), 3, Line::Page(copied)),
        ),
        refused("a checkpoint of one node", 2, "is not met", &signed_by(&[LEDGER, 1], &MAJORITY)),
        refused("a foreign ledger", 2, "example.com/other", &lying(ANN, |it| it.head = FOREIGN)),
        refused(
            "a foreign key",
            2,
            "no signature of a ledger key",
            &signed_by(&[STRANGER, 1], &[STRANGER, 1]),
        ),
        refused(
            "a ledger key of another time",
            2,
            "no signature of a ledger key",
            &signed_by(&[STRANGER, 1, 2], &[STRANGER, 1, 2]),
        ),
    ]
}

/// A majority has signed each of these.
fn wrong_notes() -> Vec<Value> {
    let of_tree = |head| {
        with_line(one_page(ANN), 3, Line::Page(Page::signed(ANN.scan(head, 0..16), &MAJORITY)))
    };
    let limited = Question { limit: Some(1), ..ANN };
    let ascending = Question { oldest_first: true, ..ANN };
    let recent = Question { since: Some(4), ..ANN };
    let everything = Question { filter: "", ..ANN };
    let forked = [ANN.scan(HEAD, 8..16), ANN.scan(Head { size: 17, ..FORK }, 0..8)];
    vec![
        refused("a newer version", 1, NEWER, &one_page(Question { version: 3, ..ANN })),
        refused("newer rules", 1, NEWER, &one_page(Question { rules: 4, ..ANN })),
        refused("rules 0", 1, FIELDS, &one_page(Question { rules: 0, ..ANN })),
        refused("limit 0", 1, FIELDS, &one_page(Question { limit: Some(0), ..ANN })),
        refused(
            "an empty period",
            1,
            FIELDS,
            &one_page(Question { until_ms: TIMED.from_ms, ..TIMED }),
        ),
        refused("step 1: another origin", 3, OTHER_TREE, &of_tree(FOREIGN)),
        refused("step 1: another size", 3, OTHER_TREE, &of_tree(Head { size: 17, ..HEAD })),
        refused("step 1: another root", 3, OTHER_TREE, &of_tree(FORK)),
        refused("step 1: a tree below at", 3, OTHER_TREE, &lying(ANN, |it| it.head.size = 15)),
        refused("step 1: two forks", 5, "not consistent", &result_lines(&forked)),
        refused("step 3: the newest leaf is left out", 3, BAD_RANGE, &paged(ANN, &[15, 0])),
        refused("step 3: the oldest leaf is left out", 3, BAD_RANGE, &paged(ascending, &[1, 16])),
        refused("step 3: beyond at", 3, BAD_RANGE, &lying(ascending, |it| it.range.end = 17)),
        refused("step 3: below since", 3, BAD_RANGE, &paged(recent, &[16, 3])),
        refused("step 3: an empty range", 3, BAD_RANGE, &paged(ANN, &[16, 16, 0])),
        refused("step 3: an end before the limit", 4, MISSING, &paged(limited, &[16, 14])),
        refused(
            "step 3: a page after the limit",
            5,
            "cover the whole question",
            &paged(limited, &[16, 12, 8]),
        ),
        refused("step 3: more than the limit", 3, BAD_COUNTS, &one_page(limited)),
        refused(
            "step 4: more results than listed",
            3,
            BAD_COUNTS,
            &lying(ANN, |it| it.counts[RESULTS] += 1),
        ),
        refused(
            "step 4: more undecided than listed",
            3,
            BAD_COUNTS,
            &lying(UNDECIDED, |it| it.counts[ERASED] += 1),
        ),
        refused(
            "step 4: more early than undecided",
            3,
            BAD_COUNTS,
            &lying(ANN, |it| it.counts[EARLY] = 1),
        ),
        refused("step 4: empty, with results", 3, BAD_COUNTS, &lying(ANN, |it| it.is_empty = true)),
        refused(
            "step 4: only one page is empty",
            8,
            BAD_COUNTS,
            &result_lines(&changed(ANN.notes(&[16, 2, 0]), |it| it[1].is_empty = true)),
        ),
        refused("step 5: another prefix", 4, NOT_ASKED, &lying(ANN, |it| it.listed[0].0 = 14)),
        refused(
            "step 5: a longer key",
            4,
            NOT_ASKED,
            &lying(Question { prefix: "log/1", ..everything }, |it| it.listed[0].0 = 15),
        ),
        refused(
            "step 5: appended too early",
            7,
            NOT_ASKED,
            &lying(ANN, |it| it.question.appended_since_ms = Some(day(3) + 1)),
        ),
        refused("step 5: outside the range", 6, BAD_PLACE, &lying(recent, |it| it.listed[2].0 = 3)),
        refused(
            "step 5: the wrong order",
            5,
            BAD_PLACE,
            &lying(ascending, |it| it.listed.reverse()),
        ),
        refused("step 5: an entry twice", 5, BAD_PLACE, &lying(ANN, |it| it.listed[1].0 = 13)),
        refused(
            "codes: an erased delete",
            6,
            NOT_REDACTED,
            &lying(everything, |it| it.listed[2].1 = 2),
        ),
        refused("codes: an unknown one", 4, NOT_ASKED, &lying(ANN, |it| it.listed[0].1 = 5)),
        refused("codes: an unreadable result", 4, NOT_ASKED, &lying(ANN, |it| it.listed[0].1 = 3)),
        refused(
            "codes: a result among the undecided",
            4,
            NOT_ASKED,
            &lying(UNDECIDED, |it| it.listed[0] = (13, 0)),
        ),
        needs_filter(refused(
            "step 6: another user",
            4,
            NOT_ASKED,
            &lying(ANN, |it| it.listed[0].0 = 15),
        )),
        needs_filter(refused(
            "step 6: outside the period",
            4,
            NOT_ASKED,
            &lying(TIMED, |it| it.listed[0].0 = 7),
        )),
        needs_filter(refused(
            "step 6: another code",
            6,
            NOT_ASKED,
            &lying(UNDECIDED, |it| it.listed[2].1 = 3),
        )),
        needs_filter(refused(
            "step 6: no fields",
            3,
            BAD_COUNTS,
            &lying(ANN, |it| it.fields.clear()),
        )),
    ]
}

fn described_files() -> Vec<Value> {
    let asking = |name, question, open: &[&str]| accepted(name, &one_page(question), open);
    let timed = Question { from_ms: Some(day(5)), until_ms: Some(day(14)), ..WHO_ANN };
    let mixed = Question { streams: Some(Streams::Mixed), ..WHO_ANN };
    let edit = |name, line, error, old, new| {
        replaced(old, new, refused(name, line, error, &one_page(WHO_ANN)))
    };
    vec![
        accepted("described: several pages", &paged(WHO_ANN, &[16, 12, 8, 0]), &[]),
        asking("described: a period", timed, &[]),
        asking("described: an event lacks the role", mixed, &["missing_field"]),
        with(asking("described: an accepted role", mixed, &[]), json!({ "may_lack": "@who" })),
        asking(
            "described: a stream without a description",
            Question { prefix: "bad/1", ..mixed },
            &["undecided"],
        ),
        asking("described: ignored keys", Question { prefix: "old/", ..mixed }, &[]),
        edit(
            "described: a changed description",
            3,
            OTHER_QUESTION,
            r#""who":["user"]"#,
            r#""who":["user","org.id"]"#,
        ),
        edit("described: a changed offset", 3, OTHER_QUESTION, "[[0,0]]", "[[0,3600]]"),
        edit("described: a second list", 1, FIELDS, "}]}\n", "}],\"streams\":[]}\n"),
        edit("described: another last member", 1, FIELDS, "}]}\n", "}],\"more\":1}\n"),
        edit(
            "described: an unknown member in a description",
            1,
            FIELDS,
            r#"{"keys":"old/""#,
            r#"{"may_lack":true,"keys":"old/""#,
        ),
        refused(
            "described: no descriptions",
            1,
            FIELDS,
            &one_page(Question { streams: None, ..WHO_ANN }),
        ),
        refused(
            "described: descriptions with rules 1",
            1,
            FIELDS,
            &one_page(Question { rules: 1, ..WHO_ANN }),
        ),
        refused(
            "described: another time field",
            1,
            FIELDS,
            &one_page(Question { time: Some("t"), ..WHO_ANN }),
        ),
        needs_filter(refused(
            "described: step 6: another actor",
            4,
            NOT_ASKED,
            &lying(WHO_ANN, |it| it.listed[0].0 = 15),
        )),
        refused(
            "described: step 5: an ignored key",
            4,
            NOT_ASKED,
            &lying(Question { prefix: "", ..mixed }, |it| it.listed[0].0 = 14),
        ),
    ]
}

fn wrong_values() -> Vec<Value> {
    let one = |number, line| with_line(value_lines(HEAD, 5), number, line);
    let entry = EntryLine::new(HEAD, 5, 0);
    let system = Line::Entry(EntryLine { is_redacted: true, ..EntryLine::new(HEAD, 0, 0) });
    vec![
        refused("one value: another key", 3, NOT_NAMED, &one(1, Line::OneValue("log/2", 5))),
        refused("one value: another index", 3, NOT_NAMED, &one(1, Line::OneValue("log/1", 3))),
        refused(
            "one value: erased",
            3,
            NOT_NAMED,
            &one(3, Line::Entry(EntryLine::new(HEAD, 5, 2))),
        ),
        refused(
            "one value: twice",
            4,
            NOT_NAMED,
            &changed(value_lines(HEAD, 5), |it| it.insert(2, it[2].clone())),
        ),
        refused(
            "one value: changed",
            3,
            "value does not match",
            &one(3, Line::Entry(EntryLine { value: Some(FORK.value(5)), ..entry })),
        ),
        refused(
            "one value: a system entry",
            3,
            "value",
            &with_line(value_lines(HEAD, 0), 3, system),
        ),
        refused("one value: a page", 3, FIELDS, &one(3, one_page(ANN).remove(2))),
        refused(
            "one value: no entry",
            3,
            "has no proof",
            &changed(value_lines(HEAD, 5), |it| drop(it.remove(2))),
        ),
    ]
}

pub fn result_cases() -> Vec<Value> {
    [
        valid_files(),
        changed_files(),
        wrong_signers(),
        wrong_notes(),
        wrong_values(),
        described_files(),
    ]
    .concat()
}

pub fn check_result(case: &Value) -> Result<(), String> {
    let expect =
        |member: &str, found: Value| assert_eq!(found, case[member], "{}: {member}", case["name"]);
    let policy = Policy::parse(case["policy"].as_str().unwrap()).unwrap();
    let (statement, entries) =
        verify_result(case["evidence"].as_str().unwrap(), policy).map_err(|error| {
            assert_eq!(error.line, case["line"], "{}: {error}", case["name"]);
            expect("needs_newer_version", error.needs_newer_version().into());
            expect("too_few_signers", matches!(error.reason, Reason::TooFewSigners(_)).into());
            error.to_string()
        })?;
    expect("entries", entries.into_iter().map(entry_json).collect());
    if let Statement::Query(mut result) = statement {
        let may_lack =
            case["may_lack"].as_str().map(|name| result.asked.query.parse_field(name).unwrap());
        result.may_lack.extend(may_lack);
        for pair in case["may_lack_in"].as_array().into_iter().flatten() {
            let lack = Lack::ALL.into_iter().find(|lack| pair[0] == format!("@{}", lack.name()));
            result.may_lack_in.push((lack.unwrap(), pair[1].as_str().map(String::from)));
        }
        if case.get("details").is_some() {
            let found = additions_of(&result.asked.query, &result.tally).to_json();
            ["details", "names", "totals"].into_iter().for_each(|it| expect(it, found[it].clone()));
        }
        expect("counts", COUNTS.into_iter().zip(counts_of(&result.tally)).collect());
        expect("open", result.gaps().iter().map(|gap| gap.name()).collect());
        let text = result.sentences().join("\n");
        assert_eq!(text.contains("No others"), result.gaps().is_empty(), "{text}");
        expect("acceptable_erasures", result.acceptable_erasures().into());
        result.accepted_erasures = u64::MAX;
        let open_if_accepted =
            result.acceptable_erasures().map_or(case["open"].clone(), |_| json!([]));
        assert_eq!(Value::from_iter(result.gaps().iter().map(|gap| gap.name())), open_if_accepted);
    }
    Ok(())
}
