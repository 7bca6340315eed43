//! Send, find and hand over, from the command line.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

use scribe_scale::variants;

use crate::cli_node::Served;
use crate::processes::{binary, command, ok, signal};

const MARCH: [&str; 9] = [
    "--prefix",
    "log",
    "--where",
    "user=ada",
    "--all",
    "--from",
    "2026-03-01",
    "--until",
    "2026-04-01",
];

/// A ledger with `march.evidence`, which has two results.
fn with_evidence() -> Served {
    let served = Served::start();
    fs::write(served.path("vkey"), served.ok(&["checkpoint", "--print", "vkey"])).unwrap();
    let events = [
        r#"{"user":"ada","time":"2026-03-01T00:30:00+01:00"}"#,
        r#"{"user":"ada","time":"2026-03-31T12:00:00Z","note":"=cmd()"}"#,
        r#"{"user":"bob","user":"ada","time":"2026-03-02T00:00:00Z"}"#,
        r#"{"user":"bob","time":"2026-03-02T00:00:00Z"}"#,
        r#"{"user":"ada","time":"2026-04-01T00:30:00+01:00","note":"a,\"b\""}"#,
        "no JSON",
    ];
    fs::write(served.path("events"), events.join("\n")).unwrap();
    served.append_from("log", "events");
    served.ok(&["index", "add", "log", "user", "--time", "time"]);
    served.ok(&[&["prove", "--out", "march.evidence"], &MARCH[..]].concat());
    served
}

fn verify(served: &Served, file: &str, more: &[&str]) -> (i32, String, String) {
    served.run(&[&["verify", file, "--vkey", "vkey"], more].concat())
}

#[test]
fn index_that_cannot_read_the_newest_value_says_so() {
    let served = Served::start();
    served.ok(&["put", "log", r#"{"user":"ada","verb":"get","time":"2026-03-01 09:00:00"}"#]);
    let note = |more: &[&str]| served.run(&[&["index", "add", "log"], more].concat()).2;
    assert!(note(&["usr"]).contains("the newest value of log has no readable usr"));
    assert!(
        note(&["user", "--time", "time"])
            .contains("has no readable time. A time is a string with a zone")
    );
    assert_eq!(
        note(&["verb"]),
        "The index on verb for log is ready. Try: scribe find log verb=VALUE --all\n"
    );
}

#[test]
fn auditor_gets_a_sentence_a_table_and_receipts() {
    let served = with_evidence();
    let outputs = ["--csv", "march.csv", "--column", "note", "--out-dir", "receipts"];
    let (code, said, _) = verify(&served, "march.evidence", &[&MARCH[..], &outputs].concat());
    let expected = "2 versions of log have user = ada and a readable time, or else a ledger time, in March 2026 UTC. \
                    There may be others\n\
                    not searched, appended since 2026-03-01 UTC: 2 versions without a readable user, 0 erased\n";
    assert!(code == 4 && said.contains(expected), "{said}");
    let csv = fs::read_to_string(served.path("march.csv")).unwrap();
    let rows: Vec<&str> = csv.lines().collect();
    assert_eq!(rows[0], "\u{feff}index,key,kind,event_time,ledger_time,author,note,value");
    assert!(
        rows[1].starts_with("4,log,put,2026-03-31T12:00:00.000Z,") && rows[1].contains(",'=cmd(),"),
        "{csv}"
    );
    assert!(rows[2].starts_with("7,log,put,2026-03-31T23:30:00.000Z,") && rows.len() == 3, "{csv}");
    assert_eq!(verify(&served, "receipts/4.tlog-proof", &["--value", "receipts/4.value"]).0, 0);
    assert_eq!(fs::read_dir(served.path("receipts")).unwrap().count(), 4);

    for other in [
        &["--where", "user=bob"][..],
        &["--where", "user=ada", "--from", "2026-03-01"],
        &["--until", "2026-05-01"],
        &["--from", "2026-02-01"],
        &["--prefix", "log"],
        &["--at", "3"],
    ] {
        assert_eq!(verify(&served, "march.evidence", other).0, 3, "{other:?}");
    }
    assert_eq!(verify(&served, "receipts/4.tlog-proof", &["--where", "user=ada"]).0, 3);
    assert_eq!(verify(&served, "march.evidence", &["--csv", "march.evidence"]).0, 1);

    served.ok(&[
        "prove",
        "--prefix",
        "log",
        "--where",
        "user=ada",
        "--until",
        "2999-01-01",
        "--out",
        "open",
    ]);
    let (code, _, warned) = verify(&served, "open", &[]);
    assert!(code == 4 && warned.contains("warning: the period ends 2999-01-01 UTC"), "{warned}");
    assert_eq!(verify(&served, "open", &["--all"]).0, 3);
    assert_eq!(
        served.run(&["prove", "log", "--history", "--from", "2026-03-01", "--out", "x"]).0,
        1
    );

    let (code, lines, said) = served.run(&["find", "log", "user=ada"]);
    assert!(
        code == 0 && lines.is_empty() && said.contains("--all also finds 3 earlier versions"),
        "{said}"
    );
    let found = served.ok(&["find", "log", "user=ada", "--all"]);
    assert_eq!(
        (
            found.lines().count(),
            served.ok(&["find", "log", "user=ada", "--all", "--proved", "--vkey", "vkey"])
        ),
        (3, found)
    );
}

#[test]
fn file_that_was_saved_otherwise_is_valid_and_a_changed_one_writes_nothing() {
    let served = with_evidence();
    let text = fs::read_to_string(served.path("march.evidence")).unwrap();
    let mut compressed = flate2::write::GzEncoder::new(Vec::new(), Default::default());
    compressed.write_all(text.as_bytes()).unwrap();
    let wide = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let windows = format!("\u{feff}{}\r\n", text.replace('\n', "\r\n")).into_bytes();
    for saved in [windows, wide, compressed.finish().unwrap()] {
        fs::write(served.path("saved"), saved).unwrap();
        assert_eq!(verify(&served, "saved", &[]).0, 4);
    }
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let mut changed = vec![
        text[..text.len() / 2].to_owned(),
        text.replace("=cmd", "=cme"),
        text.replacen("ada", "bob", 1),
    ];
    for at in 0..lines.len() {
        let (mut swapped, next) = (lines.clone(), (at + 1) % lines.len());
        swapped.swap(at, next);
        changed.extend(variants(
            at as u64,
            [
                [&lines[..at], &lines[at + 1..]].concat().concat(),
                [&lines[..=at], &lines[at..]].concat().concat(),
                swapped.concat(),
            ],
        ));
    }
    fs::write(served.path("old.csv"), "old").unwrap();
    for changed in changed {
        fs::write(served.path("changed"), &changed).unwrap();
        assert_eq!(
            verify(&served, "changed", &["--csv", "old.csv", "--out-dir", "none"]).0,
            3,
            "{changed}"
        );
    }
    assert_eq!(fs::read_to_string(served.path("old.csv")).unwrap(), "old");
    assert_eq!(fs::read_dir(served.path("none")).unwrap().count(), 0);
    fs::write(served.path("later"), text.replacen(":1,", ":2,", 1)).unwrap();
    assert_eq!(verify(&served, "later", &[]).0, 2);
}

#[test]
fn list_and_history_of_any_length_are_one_file() {
    let served = with_evidence();
    let lines = (0..1_001).map(|number| format!("{{\"key\":\"k/{number}\",\"value\":\"v\"}}\n"));
    fs::write(served.path("keys"), lines.collect::<String>()).unwrap();
    served.ok(&["import", "keys", "--format", "bulk"]);
    fs::write(served.path("events"), "event\n".repeat(1_000)).unwrap();
    served.append_from("log", "events");
    served.ok(&["prove", "--prefix", "k/", "--out", "list"]);
    assert!(
        verify(&served, "list", &["--prefix", "k/"])
            .1
            .contains("1,001 keys begin with k/ and have a value. No others")
    );
    assert_eq!(verify(&served, "list", &["--prefix", "k"]).0, 3);
    served.ok(&["prove", "log", "--history", "--out", "history"]);
    assert!(
        verify(&served, "history", &["--entry-key", "log"])
            .1
            .contains("log has 1,006 versions. No others")
    );
    served.ok(&["prove", "log", "--history", "--values", "--at", "9", "--out", "early"]);
    assert_eq!(verify(&served, "early", &["--at", "9", "--csv", "-"]).1.lines().count(), 1 + 6);
    // One answer stays a file that other verifiers take.
    served.ok(&["prove", "--prefix", "k/1000", "--out", "short"]);
    assert!(
        fs::read_to_string(served.path("short")).unwrap().starts_with("c2sp.org/tlog-proof@v1\n")
    );
}

#[test]
fn demo_prints_commands_that_work_and_leaves_nothing() {
    let (home, temporary) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut demo = command(home.path(), &["demo", "--http-addr", "127.0.0.1:0"]);
    let mut demo = demo.env("TMPDIR", temporary.path()).stdout(Stdio::piped()).spawn().unwrap();
    let printed = BufReader::new(demo.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap)
        .take_while(|line| !line.starts_with("Ctrl-C"));
    let commands: Vec<String> = printed
        .filter(|line| line.starts_with("  scribe") || line.starts_with("  export"))
        .collect();
    let mut shell = Command::new("/bin/sh");
    shell
        .current_dir(home.path())
        .env_clear()
        .env("PATH", binary().parent().unwrap())
        .args(["-ec", &commands.join("\n")]);
    let said = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| ok(&mut shell)));
    signal(demo.id(), "INT");
    assert_eq!(demo.wait().unwrap().code(), Some(0));
    let said = said.unwrap();
    for shown in ["assumed-role/Admin/maintenance\tStopLogging", "7 days: 16 to 22 March 2026"] {
        assert!(said.contains(shown), "{shown}: {said}");
    }
    assert!(said.contains("439 events under audit/ are under the name “u-1042”"), "{said}");
    let verdict = "Each is recorded in the ledger.\nNo others match among entries appended up to ";
    let (_, rest) = said.split_once(verdict).expect(&said);
    let signers = rest.lines().next().unwrap().split_once(" UTC").unwrap().1;
    assert_eq!(signers, ", according to one node's signed statement, which you have to trust.");
    assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 0);
}
