//! `scribe erase --indexes-from`: it erases the listed versions and no others, or nothing at all.

use std::fs;

use serde_json::json;

use crate::cli_erase::{json, run, says};
use crate::cli_files::{expect, versions};
use crate::cli_node::Served;
use crate::cli_query::{append, numbers};

const ERASE: &str = "scribe erase --prefix t/ --indexes-from -";

/// The `n` of each event that still has its value, oldest first.
fn left(node: &Served) -> Vec<u64> {
    numbers(node, &["t/", "--oldest-first"])
}

fn with_users(users: &[&str]) -> Served {
    let node = Served::start();
    append(&node, "t/log", users.iter().enumerate().map(|(n, user)| json!({"n": n, "u": user})));
    node
}

fn put(node: &Served, key: &str, n: u64) -> u64 {
    json(node, &format!("put {key} {}", json!({"n": n, "u": "ann"})))["index"].as_u64().unwrap()
}

#[test]
fn results_of_a_query_are_counted_then_erased_and_no_key_is_deleted() {
    let node = with_users(&["ann", "bob", "ann"]);
    put(&node, "t/own", 3);
    let pipe = format!("scribe query t/ u=ann | {ERASE}");
    expect(&node, 0, "would erase 3 values of 2 keys, 2 of them current", &pipe);
    assert_eq!(left(&node), [0, 1, 2, 3]);

    let below = put(&node, "t/log", 4);
    let flags = "--ground mistake --reference T-17 --yes --wait 5m --out-dir T";
    let erase = format!("{pipe} --below {below} {flags}");
    expect(&node, 0, "3 values erased, 0 keys deleted", &erase);
    assert_eq!((left(&node), versions(&node, "t/own")), (vec![1, 4], 1));
    let status = json(&node, "erasure status");
    assert_eq!(json!([status["ground"], status["reference"]]), json!(["mistake", "T-17"]));
    let verify = format!("verify T/erasures.jsonl --done T/done.proof --vkey {}", node.vkey);
    run(&node, 0, &verify);
    expect(&node, 0, "--below excludes 1 listed version", &erase);
    assert_eq!(left(&node), [1, 4]);
    assert_eq!(fs::read_to_string(node.path("T/erasures.jsonl")).unwrap().lines().count(), 3);
}

#[test]
fn list_is_read_however_it_was_written() {
    let node = with_users(&["a", "b", "c", "d", "e", "f"]);
    run(&node, 0, "index add t/ u");
    for list in [
        "scribe query t/ u=a --output json",
        "scribe query t/ u=b --column none",
        &format!("scribe query t/ u=c --output json --vkey {}", node.vkey),
        "scribe find t/ u=d --all",
        "scribe query t/ u=e | cut -f2 | sed 's/$/\\r/' | iconv -t UTF-16",
    ] {
        expect(&node, 0, "1 value erased", &format!("{list} | {ERASE} --yes"));
    }
    let [first, second] = [6, 7].map(|n| put(&node, "t/log", n));
    fs::write(node.path("list"), format!("\u{feff}{second}\r\n\r\n {first} \n\n{second}")).unwrap();
    says(&node, 0, "erase t/log --indexes-from list --yes", "2 values erased");
    says(&node, 0, "erase t/log --indexes-from list --yes", "nothing is left to erase");
    assert_eq!(left(&node), [5]);
}

#[test]
fn invalid_or_empty_list_erases_nothing() {
    let node = with_users(&["ann"]);
    let (good, outside) = (put(&node, "t/row", 1), put(&node, "other", 2));
    let delete = json(&node, "delete t/row")["index"].as_u64().unwrap();
    let no_value = |index| format!("line 3 of `list` lists entry {index}, which is not a value of");
    for (line, expected) in [
        ("index".to_owned(), "line 3 of `list` has no index: `index`".to_owned()),
        (outside.to_string(), no_value(outside)),
        (delete.to_string(), no_value(delete)),
        ("0".to_owned(), no_value(0)),
        (u64::MAX.to_string(), no_value(u64::MAX)),
    ] {
        fs::write(node.path("list"), format!("{good}\n\n{line}\n")).unwrap();
        says(&node, 1, "erase --prefix t/ --indexes-from list --yes", &expected);
    }
    for (list, expected) in [
        ("scribe query t/ u=eve", "standard input lists no versions"),
        ("scribe query t/ 'u=('", "standard input lists no versions"),
        ("echo", "standard input lists no versions"),
        ("scribe query t/ --count-by n", "line 1 of standard input has no index"),
        ("scribe history t/log", "line 1 of standard input has no index"),
    ] {
        expect(&node, 1, expected, &format!("{list} >list; {ERASE} --yes --out-dir T <list"));
    }
    fs::write(node.path("list"), good.to_string()).unwrap();
    for (flags, expected) in [
        ("t/row --indexes-from none", "cannot read `none`"),
        ("t/row --indexes-from list --reference a/b", "reference"),
        ("t/row --indexes-from list --index 3", "cannot be used with"),
        ("--prefix= --indexes-from list", "an empty prefix"),
        ("--indexes-from list", "required"),
    ] {
        says(&node, 1, &format!("erase {flags} --yes"), expected);
    }
    assert_eq!((left(&node), node.path("T").exists()), (vec![0, 1], false));
}

#[test]
fn holds_and_the_guard_apply() {
    let node = with_users(&["bob", "ann", "eve"]);
    put(&node, "t/held", 3);
    run(&node, 0, "hold add t/held");
    let pipe = format!("scribe query t/ u=ann | {ERASE} --yes");
    expect(&node, 1, "(held)", &pipe);
    assert_eq!(left(&node), [0, 1, 2, 3]);
    expect(&node, 0, "stays: 1 value of 1 key", &format!("{pipe} --except-held"));
    run(&node, 0, "erasure guard --delay 1h");
    expect(&node, 2, "only a request", &format!("scribe query t/ u=eve | {ERASE} --yes"));
    assert_eq!(left(&node), [0, 2, 3]);
}

#[test]
fn long_list_is_checked_whole_before_its_first_batch_is_erased() {
    let node = with_users(&["ann"; 1_100]);
    let outside = put(&node, "other", 0);
    let with_mistake = format!("(scribe query t/; echo {outside}) | {ERASE} --yes");
    expect(&node, 1, "line 1101 of standard input", &with_mistake);
    assert_eq!(left(&node).len(), 1_100);
    let pipe = format!("scribe query t/ | {ERASE}");
    expect(&node, 0, "would erase 1,100 values of 1 key", &pipe);
    expect(&node, 0, "1,100 values erased, 0 keys deleted", &format!("{pipe} --yes"));
    assert!(left(&node).is_empty());
}

fn erase_entries(node: &Served) -> usize {
    node.ok(&["erasure", "list"]).lines().filter(|line| line.contains("\terase ")).count()
}

#[test]
fn run_of_oldest_versions_needs_two_entries_as_with_forget() {
    let node = with_users(&[&["ann"; 2_100][..], &["bob", "ann"]].concat());
    append(&node, "t/other", (0..6).map(|n| json!({"n": 3_000 + n, "u": "ann"})));
    append(
        &node,
        "t/third",
        (0..6).map(|n| json!({"n": 4_000 + n, "u": if n == 0 { "bob" } else { "ann" }})),
    );
    let pipe = format!("scribe query t/ u=ann | {ERASE} --yes");
    expect(&node, 0, "2,112 values erased, 0 keys deleted", &pipe);
    assert_eq!(left(&node), [2_100, 4_000]);
    // Two runs, the version after Bob's, and the five that no range can reach without erasing his.
    assert_eq!((erase_entries(&node), versions(&node, "t/other")), (2 + 2 + 1 + 5, 6));
}

#[test]
fn run_is_one_request_under_a_guard_and_goes_around_a_hold() {
    let node = with_users(&["ann"; 6]);
    append(&node, "t/other", (6..12).map(|n| json!({"n": n, "u": "ann"})));
    append(&node, "t/held", (12..18).map(|n| json!({"n": n, "u": "ann"})));
    run(&node, 0, "hold add t/held");
    run(&node, 0, "erasure guard --delay 1ms");
    let pipe = format!("scribe query t/ | {ERASE} --yes");
    expect(&node, 1, "(held)", &pipe);
    expect(&node, 2, "only a request", &format!("{pipe} --except-held --json >outcome"));
    let outcome: serde_json::Value =
        serde_json::from_slice(&fs::read(node.path("outcome")).unwrap()).unwrap();
    assert_eq!(
        json!([outcome["values"], outcome["keys"], outcome["held"][0]["values"]]),
        json!([12, 2, 6])
    );
    let confirm = format!("erasure confirm {}", outcome["entries"][0]);
    let said = run(&node, 0, &format!("{confirm} --dry-run"));
    assert!(said.contains("covers 12 values of 2 keys") && !said.contains("warning"), "{said}");
    says(&node, 0, &confirm, "12 values erased, 0 keys deleted");
    assert_eq!((left(&node), erase_entries(&node)), (Vec::from_iter(12..18), 2 * 4));
}
