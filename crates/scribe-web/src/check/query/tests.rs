//! Filters over the evidence files of `testdata/vectors`, asked for as the page does.

use serde_json::{Value, json};

use super::super::tests::{answer, put, read_cases};
use super::*;

const HISTORY: &str = "history: pages with values";
const ERASED: &str = "history: two values are erased";
const NOW_MS: u64 = 1_772_323_260_000;

/// Filter, time field, beginning and end.
type Asked<'a> = [&'a str; 4];

fn asking(asked: Asked<'_>) -> Session {
    let mut session = Session::default();
    let inputs = [Input::Filter, Input::TimeField, Input::From, Input::Until];
    for (input, text) in inputs.into_iter().zip(asked) {
        put(&mut session, input, text.as_bytes());
    }
    session.read_query(NOW_MS);
    session
}

/// The last answer, and the table.
fn read(name: &str, asked: Asked<'_>, lists_undecided: bool) -> (Value, String) {
    let [(found, _), (_, table)] =
        [false, true].map(|saves| read_once(name, asked, lists_undecided, saves));
    (found, table)
}

fn read_once(name: &str, asked: Asked<'_>, lists_undecided: bool, saves: bool) -> (Value, String) {
    let cases = read_cases("evidence.json");
    let case = cases.iter().find(|case| case["name"] == name).unwrap();
    let (mut session, mut table) = (asking(asked), String::new());
    put(&mut session, Input::Trust, case["policy"].as_str().unwrap().as_bytes());
    session.read_trust();
    session.narrowed_begin(true, lists_undecided, saves);
    for piece in case["evidence"].as_str().unwrap().as_bytes().chunks(5_000) {
        put(&mut session, Input::Piece, piece);
        session.evidence_piece();
        let found = answer(&session);
        if found["ok"] == false {
            return (found, table);
        }
        table += found["csv"].as_str().unwrap_or_default();
    }
    session.evidence_end(false);
    let found = answer(&session);
    table += found["csv"].as_str().unwrap_or_default();
    (found, table)
}

fn indexes(found: &Value) -> Vec<&str> {
    found["rows"].as_array().unwrap().iter().map(|row| row["index"].as_str().unwrap()).collect()
}

#[test]
fn filter_and_period_choose_the_rows_and_the_table() {
    let asked = ["user:ANN t:*", "t", "2026-03-01T00:00:14Z", "35s"];
    let (found, table) = read(HISTORY, asked, false);
    assert_eq!(indexes(&found), ["57", "20"]);
    assert_eq!(found["rows"][0]["time_ms"], "1772323215000");
    assert_eq!(found["narrowed"]["open"], json!([]));
    let last = found["narrowed"]["sentences"].as_array().unwrap().last().unwrap();
    assert_eq!(last, "No others match among the versions of log/1, as of the first 63 entries.");
    let rows: Vec<&str> = table.lines().collect();
    assert_eq!(rows[0], "index,key,kind,event_time,ledger_time,author,value");
    assert!(rows[1].starts_with("57,log/1,put,2026-03-01T00:00:15.000Z,2026-03-01T00:00:57.000Z,"));
    assert_eq!(rows.len(), 3);
}

#[test]
fn undecided_versions_are_listed_without_a_time_that_they_do_not_have() {
    let (found, table) = read(ERASED, ["user:ann", "t", "2026-03-01", ""], true);
    assert_eq!(indexes(&found), ["88", "85", "54"]);
    let untimed = &found["rows"][2];
    assert_eq!(json!([untimed["undecided"], untimed["time_ms"]]), json!(["untimed", null]));
    let last = table.lines().last().unwrap();
    assert!(last.starts_with("54,log/1,put,,") && last.ends_with(",untimed"), "{table}");
}

#[test]
fn each_gap_keeps_no_others_out_of_the_verdict() {
    let (early, late) = ("2026-03-01T00:00:30Z", "2026-03-01T00:00:55Z");
    let by_ledger_time = "find: an index without a time field";
    let cases: [(&str, Asked<'_>, &[&str]); 12] = [
        (HISTORY, ["user:ann", "", "", ""], &[]),
        (HISTORY, ["usr:ann", "", "", ""], &["missing_field"]),
        (HISTORY, ["user:ann", "t", "", early], &["undecided"]),
        (HISTORY, ["user:ann", "", "", "2026-03-02"], &["later"]),
        (ERASED, ["user:ann", "", "", ""], &["undecided"]),
        // Both erased versions were appended after this period.
        (ERASED, ["user:ann", "", "", early], &[]),
        (ERASED, ["@kind:put", "", "", ""], &["erased_result"]),
        ("find: all versions", ["t:*", "", "", ""], &["unreadable", "erased"]),
        ("find: all versions in a period", ["t:*", "", "", ""], &["unreadable", "erased", "time"]),
        (by_ledger_time, ["", "", late, ""], &["unreadable", "erased"]),
        (by_ledger_time, ["", "", early, ""], &["unreadable", "erased", "outside"]),
        ("list: pages with values", ["user:*", "", "", ""], &[]),
    ];
    for (name, asked, open) in cases {
        let narrowed = read(name, asked, false).0["narrowed"].take();
        assert_eq!(narrowed["open"], json!(open), "{name}: {asked:?}");
        let said = narrowed["sentences"].to_string();
        assert_eq!(said.contains("No others"), open.is_empty(), "{name}: {said}");
        assert_eq!(said.contains("were replaced"), name.starts_with("list"), "{name}: {said}");
    }
}

#[test]
fn file_that_is_changed_or_has_no_values_gives_no_row() {
    for (name, step) in [
        ("history: versions", "values"),
        ("history: no version", "values"),
        ("find: the last entry left out", "evidence"),
    ] {
        let (found, _) = read(name, ["user:ann", "", "", ""], false);
        assert_eq!(json!([found["step"], found["rows"]]), json!([step, null]), "{name}");
    }
}

#[test]
fn mistake_is_marked_in_its_input_and_starts_no_file() {
    for (asked, input, wrong) in [
        (["\"é\" a!=b", "", "", ""], "4", "!"),
        (["", "@meta.", "", ""], "5", "@meta."),
        (["", "", "March", ""], "6", "March"),
        (["", "", "2026-03-01", "2026-03-01"], "7", "2026-03-01"),
    ] {
        let mut session = asking(asked);
        let found = answer(&session);
        assert_eq!(json!([found["input"], found["marked"][1]]), json!([input, wrong]), "{found}");
        let policy = read_cases("evidence.json")[0]["policy"].take();
        put(&mut session, Input::Trust, policy.as_str().unwrap().as_bytes());
        session.read_trust();
        session.narrowed_begin(true, false, false);
        assert_eq!(answer(&session)["step"], "filter");
    }
}
