//! Each reader tells a lost value from an erased one.

use std::fs;

use serde_json::Value;

use crate::cli_node::Served;

/// Runs a command line without quotes. It must end with this code; returns stdout and stderr.
#[track_caller]
fn run(node: &Served, code: i32, line: &str) -> String {
    let (found, stdout, stderr) = node.run(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(found, code, "{line}: {stdout}{stderr}");
    stdout + &stderr
}

#[test]
fn loss_is_called_loss() {
    let node = Served::start();
    let trust = format!("--vkey {}", node.vkey);
    let monitor = format!("monitor {} --state state --entries --once", node.url);
    let [lost, erased, _] =
        ["a", "b", "c"].map(|value| node.json(&["put", "s", value])["index"].clone());
    run(&node, 0, &format!("prove s --index {lost} --out old.proof"));
    run(&node, 0, &monitor);
    run(&node, 0, &format!("erase s --index {lost} --ground lost --yes --out-dir T"));
    run(&node, 0, &format!("erase s --index {erased} --yes --wait 60s"));
    run(&node, 0, "prove s --history --values --out evidence");

    for (code, line, of_loss, of_erasure) in [
        (0, "history s", "lost, recorded by", "erased by"),
        (0, &format!("history s --proved {trust}"), "lost, recorded by", "erased by"),
        (0, "history s --output json", "\"lost\":true", ""),
        (
            0,
            &format!("history s --proved {trust} --output json"),
            "\"ground\":\"lost\"",
            "\"ground\":\"request\"",
        ),
        (0, "watch --until-now", "lost, recorded by", "erased by"),
        (
            0,
            &format!("watch --until-now --from 0 --proved {trust}"),
            "lost, recorded by",
            "erased by",
        ),
        (
            0,
            &format!("verify old.proof --erasure T/erasure.proof {trust}"),
            "is lost, and no one ordered",
            "",
        ),
        (
            0,
            &format!("verify evidence {trust}"),
            "1 of the values is lost",
            "1 of the values is erased",
        ),
        (0, &format!("verify evidence {trust} --csv table"), "--ground tells them apart", ""),
        (
            0,
            &format!("audit {} {trust}", node.url),
            "1 value: the ledger records a loss",
            "1 value, each under",
        ),
        (0, &monitor, "the record of a loss", "an erasure on the ground `request`"),
        (0, "export --out export", "1 of them are lost", "1 of them are erased"),
        (0, "export --tiles tiles --values", "1 of them are lost", ""),
        (0, &format!("audit tiles {trust} --output json"), "\"lost\":1", "\"erased\":2"),
        (0, "import export --dry-run", "1 entries as lost", "1 entries as erased"),
        (0, "import export --data-dir d --key-dir k", "1 of them are lost", "1 of them are erased"),
        (1, &format!("get s --index {lost}"), "is lost, as entry", ""),
        (1, &format!("get s --index {lost} --proved {trust}"), "is lost, as entry", ""),
    ] {
        let said = run(&node, code, line);
        assert!(said.matches(of_loss).count() == 1 && said.contains(of_erasure), "{line}: {said}");
    }
    assert!(run(&node, 1, &format!("get s --index {erased}")).contains("was erased by"));
    run(&node, 0, &format!("verify evidence {trust} --csv table --ground"));
    let table = fs::read_to_string(node.path("table")).unwrap();
    let grounds: Vec<_> = table.lines().filter_map(|row| row.rsplit(',').next()).collect();
    assert_eq!(grounds, ["ground", "", "request", "lost"]);
    let exported: Value = node.json(&["export", "--out", "second"]);
    assert_eq!((&exported["erased"], &exported["lost"]), (&2.into(), &1.into()));

    // The directory then has only the older values, and the audit says how that came.
    run(&node, 0, "put s d");
    // An export ends at the newest checkpoint.
    run(&node, 0, "prove s --out newest.proof");
    assert!(run(&node, 1, "export --tiles tiles").contains("`scribe audit` fails"));
    assert!(run(&node, 3, &format!("audit tiles {trust}")).contains("had no --values"));
}
