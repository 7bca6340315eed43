//! `scribe erase --filter`: it erases what it has counted and no more, and says what stays.

use std::fs;

use serde_json::json;

use crate::cli_erase::{json, run, says};
use crate::cli_files::{expect, versions};
use crate::cli_node::Served;
use crate::cli_query::{append, numbers, query};

/// The `n` of each event that still has its value, oldest first.
fn left(node: &Served, prefix: &str) -> Vec<u64> {
    numbers(node, &[prefix, "--oldest-first"])
}

fn of_users(users: &[&str]) -> Vec<serde_json::Value> {
    users.iter().enumerate().map(|(n, user)| json!({"n": n, "u": user})).collect()
}

#[test]
fn filter_that_may_mean_more_than_it_says_erases_nothing() {
    let node = Served::start();
    append(&node, "t/log", of_users(&["ann", "Ann", "bob", "ANN"]));
    append(&node, "t/log", [json!({"n": 4, "who": {"id": "ann"}})]);
    for (flags, expected) in [
        ("--prefix t/ --filter=", "an empty filter"),
        ("--prefix= --filter u=ann", "an empty prefix"),
        ("--prefix t/ --filter --except-held", "is the filter missing?"),
        ("--prefix t/ --filter u!=ann", "write -a:x"),
        ("--prefix t/ --filter -u:\"b*\"", "* is only a star"),
        ("--prefix t/ --filter u=bob\tOR\tann", "For a list, write a:(x OR y)"),
        ("--prefix t/ --filter -u:Delete\tann", "For a value with a space"),
        ("--prefix t/ --filter -usr:bob", "found none with “usr”"),
        ("--prefix t/ --filter -who:bob", "it is an object"),
        ("--prefix t/ --filter u=ann --time at --from 2026-03-01", "found none with “at”"),
        ("--prefix t/lo --filter u=ann", "Nothing was written to t/lo."),
        (
            "--prefix t/ --filter u:ann",
            "matches 2 results in a different case\nhint: the other spellings: u=ANN  u=Ann\n",
        ),
        ("--prefix t/ --filter u:B*", "the other spellings: u=bob\n"),
        ("--prefix t/ --filter BOB", "the other spellings: u=bob\n"),
        ("--prefix t/ --filter u=ann --below 5 --until 1s", "an age such as 24h has moved"),
        // Each of these would ignore a flag, and erase more.
        ("--prefix t/ --until 2020-01-01", "narrow a --filter"),
        ("--prefix t/ --where u=ann --at 3", "narrow a --filter"),
        ("--prefix t/ --filter u=ann --all-versions", "cannot be used with"),
        ("t/log --filter u=ann --index 3", "cannot be used with"),
    ] {
        says(&node, 1, &format!("erase {flags} --yes"), expected);
    }
    says(
        &node,
        0,
        "erase --prefix t/ --filter -u=bob",
        "warning: “u” is missing in 1 of the results",
    );
    says(
        &node,
        0,
        "erase --prefix t/ --filter u:*\t\"bob\"",
        "a bare word matches any string that contains it",
    );
    says(
        &node,
        0,
        "erase --prefix t/ --filter u=eve --yes",
        "no version that is not erased matches",
    );
    assert_eq!(left(&node, "t/"), [0, 1, 2, 3, 4]);
    node.ok(&["erase", "t/log", "--filter", "u=(ann OR Ann)", "--yes"]);
    assert_eq!(left(&node, "t/"), [2, 3, 4]);
}

#[test]
fn printed_command_erases_exactly_what_was_counted() {
    let node = Served::start();
    let user = "it's $(touch x) `y`\u{202e}";
    append(&node, "-t $/log", of_users(&[user, "bob", user]));
    append(&node, "-t $/own", [json!({"n": 3, "u": user})]);
    append(&node, "-t $2/log", of_users(&[user]));
    let filter = format!("-u=bob u={}", json!(user));
    let flags = ["--from", "24h", "--reference=T-17", "--server", &node.url];
    let (code, stdout, said) =
        node.run(&[&["erase", "--prefix=-t $/", "--filter", &filter], &flags[..]].concat());
    assert!(code == 0 && stdout.contains("would erase 3 values of 2 keys"), "{stdout}{said}");
    assert!(said.contains("these keys keep other versions: -t $/log\n"), "{said}");
    let printed = |verb| said.lines().find(|line| line.starts_with(verb)).unwrap().to_owned();
    let (list, erase) = (printed("  scribe query"), printed("  scribe erase"));
    assert!(erase.contains("--from 20") && !erase.contains("24h"), "{erase}");

    append(&node, "-t $/log", [json!({"n": 4, "u": user})]);
    // The variable names no node, so the command must.
    let elsewhere = "SCRIBE_SERVER=unix:none.sock";
    expect(&node, 0, "3 events under", &format!("{elsewhere} {list}"));
    let erase = format!("{elsewhere} {erase} --wait 5m --out-dir T");
    expect(&node, 0, "3 values erased, 0 keys deleted", &erase);
    assert_eq!((left(&node, "\"-t $/\""), left(&node, "\"-t $2/\"")), (vec![1, 4], vec![0]));
    assert_eq!((versions(&node, "\"-t $/own\""), node.path("x").exists()), (1, false));
    assert_eq!(json(&node, "erasure status")["reference"], "T-17");
    // Erased versions could match, but need no erasing.
    expect(&node, 0, "entries: 1 version that could match", &erase);
    assert_eq!(fs::read_to_string(node.path("T/erasures.jsonl")).unwrap().lines().count(), 3);
}

#[test]
fn unreadable_and_untimed_versions_stay_and_the_command_fails() {
    let node = Served::start();
    let events = [
        r#"{"n":0,"u":"ann","at":"2026-03-02T00:00:00Z"}"#,
        r#"{"n":1,"u":"ann","at":"2026-04-02T00:00:00Z"}"#,
        r#"{"n":2,"u":"ann","at":"yesterday"}"#,
        "u=ann",
    ];
    append(&node, "t/log", events);
    run(&node, 0, "delete t/log");
    let (all, _) = query(&node, &["t/log", "--oldest-first"]);
    let erase = "erase --prefix t/ --filter u=ann --time at --from 2026-03-01 --until 2026-04-01";
    for (flags, expected) in
        [("", "would erase 1 value"), (" --yes", "1 value erased"), (" --yes", "nothing to erase")]
    {
        let said = run(&node, 1, &format!("{erase}{flags}"));
        let untimed = format!("entry {} of t/log, untimed", all[2]["index"]);
        let unreadable = format!("entry {} of t/log, unreadable", all[3]["index"]);
        let parts = [expected, "not complete: 2 versions", &untimed, &unreadable];
        assert!(parts.iter().all(|part| said.contains(part)), "{said}");
    }
    assert_eq!(left(&node, "t/"), [1, 2]);
    assert!(node.ok(&["query", "t/"]).contains("\tu=ann\n"));
    for version in &all[2..4] {
        run(&node, 0, &format!("erase t/log --index {} --no-delete --yes", version["index"]));
    }
    says(&node, 0, "erase --prefix t/ --filter u=ann --yes", "these keys keep no other value");
    says(&node, 0, "erase --prefix t/ --filter @key=t/log --yes", "nothing to erase");
}

#[test]
fn holds_and_the_guard_apply() {
    let node = Served::start();
    append(&node, "t/held", of_users(&["ann"]));
    append(&node, "t/log", of_users(&["bob", "ann", "eve"]));
    run(&node, 0, "hold add t/held");
    says(&node, 1, "erase --prefix t/ --filter u=ann --yes", "(held)");
    assert_eq!(left(&node, "t/"), [0, 0, 1, 2]);
    says(&node, 0, "erase --prefix t/ --filter u=ann --except-held", " --except-held --below ");
    says(
        &node,
        0,
        "erase --prefix t/ --filter u=ann --except-held --yes",
        "stays: 1 value of 1 key",
    );
    run(&node, 0, "erasure guard --delay 1h");
    says(&node, 2, "erase --prefix t/ --filter u=eve --yes", "only a request");
    assert_eq!(left(&node, "t/"), [0, 0, 2]);
}

#[test]
fn events_in_pieces_are_joined_and_many_results_take_several_requests() {
    let arguments = ["serve", "--http-addr", "127.0.0.1:0", "--value-length-max", "64KiB"];
    let node = Served::start_with(tempfile::tempdir().unwrap(), ".", &arguments);
    let large = |user| format!("{}\n", json!({"body": "x".repeat(100_000), "u": user}));
    fs::write(node.path("large"), large("ann") + &large("bob")).unwrap();
    let curl = "curl -sS --noproxy '*' -H Content-Type:application/x-ndjson --data-binary @large";
    expect(&node, 0, "\"split\":2", &format!("{curl} $SCRIBE_SERVER/v1/streams/large"));
    says(&node, 1, "erase large --filter u:ANN --yes", "the other spellings: u=ann");
    // `body` is only a name, though the bytes of two pieces have it.
    says(&node, 0, "erase large --filter body --yes", "nothing to erase");
    says(&node, 0, "erase large --filter u=ann\t-body --yes", "2 values erased");
    let (pieces, _) = query(&node, &["large", "--oldest-first"]);
    let erased: Vec<_> = pieces.iter().map(|piece| piece["erased_by"].is_u64()).collect();
    assert_eq!(erased, [true, true, false, false]);

    append(&node, "many", of_users(&["ann"; 1_100]));
    let said = run(&node, 0, "erase many --filter u=ann --yes");
    assert!(said.contains("1,100 values erased, 0 keys deleted"), "{said}");
    assert!(said.contains("keep no other value") && left(&node, "many").is_empty(), "{said}");
}
