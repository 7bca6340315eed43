//! What an auditor can compute from the evidence file of an index or a history, and the advice where it does not suffice.

use std::fs;

use serde_json::{Value, json};

use crate::cli_node::Served;

const MARCH: &str = "--time at --from 2024-03-01 --until 2024-04-01";
const SEARCH: &str = "prove --prefix log --where user=ada --all --out search";
const HISTORY: &str = "prove log --history --values --out history";

/// A ledger whose stream `log` has these events from leaf index 3 on, and an index of `user` by `at`.
fn ledger(events: &[impl ToString]) -> Served {
    let served = Served::start();
    let lines: Vec<String> = events.iter().map(ToString::to_string).collect();
    fs::write(served.path("vkey"), out(&served, "checkpoint --print vkey")).unwrap();
    fs::write(served.path("events"), lines.join("\n")).unwrap();
    served.append_from("log", "events");
    out(&served, "index add log user --time at");
    served
}

fn run(served: &Served, command: &str) -> (i32, String, String) {
    served.run(&command.split(' ').collect::<Vec<_>>())
}

fn out(served: &Served, command: &str) -> String {
    served.ok(&command.split(' ').collect::<Vec<_>>())
}

/// Stdout and stderr of `scribe verify`.
#[track_caller]
fn verify(served: &Served, arguments: &str, exit: i32) -> (String, String) {
    let (code, stdout, stderr) = run(served, &format!("verify --vkey vkey {arguments}"));
    assert_eq!(code, exit, "{arguments}: {stdout}{stderr}");
    (stdout, stderr)
}

#[track_caller]
fn has(text: &str, words: &str) {
    assert!(text.contains(words), "{words}\nis not in\n{text}");
}

fn column(text: &str, at: usize) -> Vec<&str> {
    text.lines().map(|line| line.split('\t').nth(at).unwrap()).collect()
}

fn indexes(json_lines: &str) -> Vec<u64> {
    let index = |line| serde_json::from_str::<Value>(line).unwrap()["index"].as_u64().unwrap();
    let mut all: Vec<u64> = json_lines.lines().map(index).collect();
    all.sort_unstable();
    all
}

/// The command in backticks that begins with these words, without `scribe`.
fn advised<'a>(said: &'a str, words: &str) -> &'a str {
    let mut commands = said.split('`').filter_map(|part| part.strip_prefix("scribe "));
    commands.rfind(|command| command.starts_with(words)).unwrap_or_else(|| panic!("{said}"))
}

#[test]
fn each_form_of_time_gives_a_complete_march() {
    // Just before March, its beginning, its end, and just after it.
    let forms = [
        r#""2024-03-01T00:59:59+01:00","2024-03-01T01:00:00+01:00","2024-03-31T23:59:59.999Z","2024-04-01T00:00:00Z""#,
        r#""2024-02-29 23:59:59+00","2024-03-01 00:00:00+00","2024-04-01 01:59:59+02","2024-04-01 02:00:00+02""#,
        r#""2024-02-29T23:59:59","2024-03-01T00:00:00","2024-03-31 23:59:59.999999","2024-04-01 00:00:00""#,
        r#""2024-02-29","2024-03-01","2024-03-31","2024-04-01""#,
        "1709251199,1709251200,1711929599,1711929600",
        r#""1709251199","1709251200","1711929599","1711929600""#,
        "1709251199.9999,1709251200.0,1711929599.9999,1711929600.0",
        "1.709251199e9,1.7092512e9,1.711929599E9,1.7119296e+9",
        "1709251199999,1709251200000,1711929599999,1711929600000",
        "1709251199999999,1709251200000000,1711929599999999,1711929600000000",
        "1709251199999999999,1709251200000000000,1711929599999999999,1711929600000000000",
    ];
    let times = forms.iter().flat_map(|times| times.split(','));
    let mut events: Vec<_> = times.map(|at| format!(r#"{{"user":"ada","at":{at}}}"#)).collect();
    events.push(r#"{"user":"bob","at":1709251200}"#.to_owned());
    let served = ledger(&events);
    let march: Vec<u64> = (0..11).flat_map(|form| [4 + 4 * form, 5 + 4 * form]).collect();

    // The index reads only two of the forms. Its warning names the way to the others.
    let warned = run(&served, &format!("{SEARCH} --from 2024-03-01 --until 2024-04-01")).2;
    let query = advised(&warned, "query");
    assert!(query.ends_with(MARCH), "{query}");
    has(&run(&served, query).2, "--zone says in which they are");
    let query = format!("{query} --zone UTC");
    assert_eq!(indexes(&out(&served, &format!("{query} --output json"))), march);
    has(&verify(&served, "search", 4).0, "`scribe query --time at --out FILE`");
    verify(&served, "search --conclusive=false", 0);

    out(&served, &format!("{query} --out signed"));
    let said = verify(&served, "signed --conclusive", 0).0;
    has(&said, "22 events in log match");
    has(&said, "Times without a zone are read in UTC");
}

#[test]
fn counts_are_written_as_text_and_only_from_a_valid_file() {
    let served = ledger(&[
        json!({"user": "ada", "note": "=cmd()"}),
        json!({"user": "ada", "note": "other"}),
        json!({"user": "bob", "note": "=\u{1b}[2J\u{202e}"}),
        json!({"user": "eve"}),
    ]);
    out(&served, "erase log --index 6 --no-delete --yes");
    out(&served, HISTORY);
    let (counts, said) = verify(&served, "history --count-by user", 0);
    assert_eq!(counts, "2\tada\n1\tbob\n");
    has(&said, "“user” is missing in 1 result.");
    has(&said, "1 of the values is erased");
    has(&verify(&served, "history --count-by note --csv -", 0).0, "\r\n'=cmd(),1\r\n");
    let shown = verify(&served, "history --count-by note", 0).0;
    assert!(shown.lines().count() == 3 && !shown.contains(['\u{1b}', '\u{202e}']), "{shown}");

    // A result comes before each of these changes.
    let text = fs::read_to_string(served.path("history")).unwrap();
    let cut = text[..text.trim_end().rfind('\n').unwrap()].to_owned();
    for changed in [cut, text.replace("other", "ather")] {
        fs::write(served.path("changed"), changed).unwrap();
        for flags in
            ["--count-by note", "--count-by note --csv u", "--csv -", "--csv u --out-dir e"]
        {
            assert_eq!(verify(&served, &format!("changed {flags}"), 3).0, "");
        }
        assert!(!served.path("u").exists());
        assert_eq!(fs::read_dir(served.path("e")).unwrap().count(), 0);
    }
}

#[test]
fn mistakes_get_the_command_or_the_flag_that_works() {
    let served = ledger(&[json!({"user": "ada", "verb": "get"})]);
    for wrong in ["log --history", "log", "--prefix log"] {
        out(&served, &format!("prove {wrong} --out wrong"));
        has(&verify(&served, "wrong --count-by verb", 1).1, "--values");
    }
    let vectors = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testdata/vectors/evidence.json");
    let vectors: Value = serde_json::from_slice(&fs::read(vectors).unwrap()).unwrap();
    let cases = vectors["cases"].as_array().unwrap();
    let case = cases.iter().find(|case| case["name"] == "history: versions").unwrap();
    for part in ["evidence", "policy"] {
        fs::write(served.path(part), case[part].as_str().unwrap()).unwrap();
    }
    let (code, _, said) = run(&served, "verify evidence --policy policy --count-by a");
    assert_eq!((code, advised(&said, "prove")), (1, "prove --values"));

    out(&served, SEARCH);
    for flags in ["--from 2024-03-01", "--time when"] {
        has(&verify(&served, &format!("search {flags}"), 3).1, "only check which question");
    }
    let said = run(&served, "find log verb=get").2;
    assert_eq!(column(&out(&served, advised(&said, "query")), 1), ["3"]);
    for condition in ["user=a*", "user!=ada", "verb=g*", "user=ada OR bob"] {
        has(&served.run(&["find", "log", condition]).2, "`scribe query` has patterns");
    }
}
