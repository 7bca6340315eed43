//! The commands for erasures, against real processes.

use std::fs;

use serde_json::Value;

use crate::cli_node::Served;
use crate::processes::{Processes, metric};

/// Runs a command line without quotes. It must end with this code; returns stdout and stderr.
#[track_caller]
pub fn run(node: &Served, code: i32, line: &str) -> String {
    let (found, stdout, stderr) = node.run(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(found, code, "{line}: {stdout}{stderr}");
    stdout + &stderr
}

#[track_caller]
pub fn says(node: &Served, code: i32, line: &str, expected: &str) {
    let said = run(node, code, line);
    assert!(said.contains(expected), "{line}: {said}");
}

/// Writes the results of a query to the file `name`, for `--indexes-from`.
pub fn list_results(node: &Served, name: &str, prefix: &str, filter: &str) {
    fs::write(node.path(name), node.ok(&["query", prefix, filter])).unwrap();
}

pub fn json(node: &Served, line: &str) -> Value {
    node.json(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn erasure_has_a_receipt_that_an_outsider_verifies() {
    let node = Served::start();
    fs::write(node.path("vkey"), node.ok(&["checkpoint", "--print", "vkey"])).unwrap();
    let old = json(&node, "put c/1/name Ann")["index"].clone();
    for line in ["put c/1/name Anne", "put c/1/city Oslo", "put c/10 kept"] {
        run(&node, 0, line);
    }
    run(&node, 0, &format!("prove c/1/name --index {old} --out old.proof"));
    run(&node, 0, "prove c/10 --out kept.proof");

    says(&node, 1, "erase --prefix= --yes", "empty prefix");
    says(&node, 1, "erase --prefix c/1 --yes", "also matches a key like `c/10`");
    says(&node, 0, "erase --prefix c/1/", "would erase 3 values of 2 keys, 2 of them current");
    assert_eq!(node.ok(&["get", "c/1/name"]), "Anne");
    let below = json(&node, "erase --prefix c/1/")["below"].clone();
    run(&node, 0, "put c/1/city Rome");
    let erase = format!(
        "erase --prefix c/1/ --below {below} --reference T-17 --yes --wait 60s --out-dir T"
    );
    let said = run(&node, 0, &erase);
    for part in
        ["3 values erased, 1 key deleted", "gone from 1 node", "1 value came after the dry run"]
    {
        assert!(said.contains(part), "{said}");
    }
    assert_eq!([node.ok(&["get", "c/1/city"]), node.ok(&["get", "c/10"])], ["Rome", "kept"]);
    let status = json(&node, "erasure status");
    assert_eq!((&status["state"], &status["nodes"][0]["done"]), (&"done".into(), &true.into()));
    assert!(metric(&node.url, "scribe_erasure_rewritten_bytes_total") > 0);
    assert_eq!(metric(&node.url, "scribe_erasure_pending_seconds"), 0);
    // The same command again finds the erasure, and keeps its receipt once.
    says(&node, 0, &erase, "nothing is left to erase");
    assert_eq!(fs::read_to_string(node.path("T/erasures.jsonl")).unwrap().lines().count(), 1);

    let by = &status["index"];
    let valid =
        format!("valid: entry {old} was erased by entry {by} (request, T-17), ordered by n1");
    let verify = |code, line: &str, expected: &str| {
        says(&node, code, &format!("verify {line} --vkey vkey"), expected);
    };
    let done = format!("{valid}; the ledger reported it done");
    verify(0, "old.proof --erasure T/erasure.proof --done T/done.proof", &done);
    verify(0, "old.proof --erasure T/erasures.jsonl", "whether it is done was not checked");
    verify(0, "T/erasure.proof --done T/done.proof", "erase the keys below `c/1/`");
    verify(3, "kept.proof --erasure T/erasure.proof", "no erasure in");
    verify(3, "old.proof --erasure kept.proof", "not an erasure entry");
    verify(3, "old.proof --erasure T/erasure.proof --done T/erasure.proof", "does not report");
    verify(1, "old.proof --done T/done.proof", "--done goes with");

    let (erased, proved) = (format!("erased by {by}"), "--proved --vkey vkey");
    says(&node, 1, &format!("get c/1/name --index {old}"), &format!("erased by entry {by}"));
    says(&node, 1, &format!("get c/1/name --index {old} {proved}"), "that is proved");
    for line in ["history c/1/name", "watch --until-now", "watch --until-now --prefix c/1/"] {
        says(&node, 0, line, &erased);
        says(&node, 0, &format!("{line} {proved}"), &erased);
    }
    says(&node, 0, &format!("prove c/1/name --index {old} --out new.proof"), "has no salt");
    verify(0, "new.proof --erasure T/erasure.proof", &valid);
    // A done entry says nothing about a later erasure.
    run(&node, 0, "erase c/10 --ground mistake --yes --out-dir U");
    verify(3, "kept.proof --erasure U/erasure.proof --done T/done.proof", "does not report");
}

#[test]
fn results_of_a_search_are_erased_and_the_stream_goes_on() {
    let node = Served::start();
    fs::write(
        node.path("events"),
        "{\"u\":\"ann\"}\n{\"u\":\"bob\"}\n{\"x\":1}\n{\"u\":\"ann\"}\n",
    )
    .unwrap();
    node.append_from("log", "events");
    list_results(&node, "ann", "log", "u=ann");
    says(&node, 0, "erase log --indexes-from ann", "would erase 2 values of 1 key");
    says(
        &node,
        0,
        "erase log --indexes-from ann --yes --out-dir T",
        "2 values erased, 0 keys deleted",
    );
    let history = run(&node, 0, "history log");
    let erased: Vec<bool> = history.lines().map(|line| line.contains("erased by")).collect();
    assert_eq!(erased, [true, false, false, true], "{history}");
    says(&node, 0, "erase log --indexes-from ann --yes --out-dir T", "nothing is left to erase");
    assert_eq!(fs::read_to_string(node.path("T/erasures.jsonl")).unwrap().lines().count(), 2);
}

#[test]
fn holds_guard_and_retention_decide_what_is_erased() {
    let node = Served::start();
    for line in ["put a/1 held", "put logs/1 old", "put b guarded"] {
        run(&node, 0, line);
    }
    says(&node, 1, "hold add a/", "--prefix selects all keys under it");
    let hold = json(&node, "hold add --prefix a/ --younger-than 10y")["index"].clone();
    says(&node, 0, "hold list", "hold the keys below `a/` while younger than 10 years");
    says(&node, 1, "erase a/1 --yes", "(held)");
    says(&node, 1, &format!("retention end {hold}"), "is not a retention rule");
    says(&node, 1, &format!("erasure cancel {hold}"), "is not a request");
    assert_eq!(node.ok(&["get", "a/1"]), "held");
    run(&node, 0, &format!("hold end {hold}"));
    says(&node, 0, "erase a/1 --yes", "1 value erased");

    says(&node, 1, "retention set  --after 1ms --yes", "empty prefix");
    says(
        &node,
        1,
        "retention set logs --after 1ms --yes",
        "run `scribe retention set logs/ --after",
    );
    says(&node, 0, "retention set logs/ --after 1ms", "would erase now: 1 value of 1 key");
    assert_eq!(node.ok(&["get", "logs/1"]), "old");
    run(&node, 0, "retention set logs/ --after 1ms --yes");
    says(&node, 1, "get logs/1", "error code: (erased)\n");
    says(&node, 0, "retention run --yes", "nothing to erase");
    run(&node, 0, &format!("retention end {}", json(&node, "retention list")["index"]));

    run(&node, 0, "erasure guard --delay 1ms");
    let request = || {
        let (code, stdout, stderr) = node.run(&["erase", "b", "--yes", "--json"]);
        assert!(code == 2 && stderr.contains("only a request"), "{code}: {stderr}");
        serde_json::from_str::<Value>(&stdout).unwrap()["entries"][0].clone()
    };
    let cancelled = request();
    run(&node, 0, &format!("erasure cancel {cancelled}"));
    says(&node, 1, &format!("erasure confirm {cancelled}"), "no request that waits");
    let waiting = request();
    says(&node, 1, &format!("erasure status {waiting} --wait 1s"), "requested");
    assert_eq!(node.ok(&["get", "b"]), "guarded");
    says(&node, 0, &format!("erasure confirm {waiting}"), "1 value erased, 1 key deleted");
    says(&node, 0, "erasure list", "confirmed at");

    // The newest event of a stream is erased, and the stream stays.
    let event = json(&node, "put s event")["index"].clone();
    let (_, stdout, _) = node.run(&["erase", "s", &format!("--index={event}"), "--yes", "--json"]);
    let waiting = serde_json::from_str::<Value>(&stdout).unwrap()["entries"][0].clone();
    says(&node, 0, &format!("erasure confirm {waiting}"), "1 value erased, 0 keys deleted");
}

#[test]
fn permission_to_erase_is_given_shown_and_taken() {
    let node = Served::start();
    for line in ["put c/1 a", "put c/2 b"] {
        run(&node, 0, line);
    }
    let token = node.ok(&["access", "add", "privacy", "--erase", "c/"]);
    fs::write(node.path("token"), token).unwrap();
    says(&node, 0, "access list", "erases the keys below `c/`");
    assert_eq!(json(&node, "access list")["erase"]["privacy"][0], "c/");
    run(&node, 0, "access can privacy erase c/1");
    says(&node, 0, "erase c/1 --yes --token-file token", "1 value erased, 1 key deleted");
    says(&node, 1, "hold add c/2 --token-file token", "only an operator");
    says(&node, 0, "access change privacy --read c/", "no longer erases");
    says(&node, 1, "erase c/2 --yes --token-file token", "may not erase");
    says(&node, 0, "get c/2 --token-file token", "b");
}

#[test]
fn erasures_are_repeated_on_an_older_copy_and_spare_its_own_entries() {
    let node = Served::start();
    run(&node, 0, "put c/1 old");
    run(&node, 0, "put s first");
    run(&node, 0, "put gone recovered");
    let dir = node.stop();
    let copied = tempfile::tempdir().unwrap();
    let mut copy = std::process::Command::new("cp");
    assert!(
        copy.arg("-a").arg(dir.path().join(".")).arg(copied.path()).status().unwrap().success()
    );
    let serve = ["serve", "--http-addr", "127.0.0.1:0"];
    let newer = Served::start_with(dir, ".", &serve);
    let older = Served::start_with(copied, ".", &serve);
    let second = json(&newer, "put s second")["index"].clone();
    assert_eq!(json(&older, "put s own")["index"], second, "the copy has another entry there");
    run(&older, 0, "put c/2 own");
    for line in
        ["put c/2 newer", "erase --prefix c/ --yes", &format!("erase s --index {second} --yes")]
    {
        run(&newer, 0, line);
    }
    run(&newer, 0, "erase gone --ground lost --yes");
    let list = older.path("list");
    newer.ok(&["erasure", "list", "--out", list.to_str().unwrap()]);
    drop(newer);

    says(&older, 1, "erase --again list --yes", "--below");
    let again = |file: &str| format!("erase --again {file} --below {second} --yes");
    fs::write(older.path("bad"), fs::read_to_string(&list).unwrap() + "{}\n").unwrap();
    says(&older, 1, &again("bad"), "nothing was erased");
    says(&older, 0, &again("list"), "1 value erased");
    says(&older, 0, "history c/1", "erased by");
    says(&older, 0, &again("list"), "loss of `gone` is not repeated");
    assert_eq!(older.ok(&["get", "gone"]), "recovered");
    assert_eq!([older.ok(&["get", "s"]), older.ok(&["get", "c/2"])], ["own", "own"]);

    let other = Served::start();
    fs::copy(&list, other.path("list")).unwrap();
    says(&other, 1, &again("list"), "is of the ledger");
    let origin = json(&older, "checkpoint")["origin"].clone();
    let of = format!("{} --of {}", again("list"), origin.as_str().unwrap());
    says(&other, 1, &of, "no older copy");
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_is_down_is_named_and_holds_the_erasure_up() {
    let mut cluster = Processes::start().await;
    let leader = cluster.leader().await;
    let [asked, down] = cluster.all_but(leader)[..] else { panic!("three nodes") };
    let url = cluster.node(asked).url();
    let run = |cluster: &Processes, code, line: &str, expected: &str| {
        let (found, stdout, stderr) =
            cluster.run(&line.split(' ').chain(["--server", &url]).collect::<Vec<_>>());
        let said = stdout + &stderr;
        assert!(found == code && said.contains(expected), "{line}: {found}: {said}");
    };
    run(&cluster, 0, "put a secret", "");
    run(&cluster, 0, "hold add b", "");
    run(&cluster, 0, "put log {\"u\":\"ann\"}", "");
    cluster.node_mut(down).kill();
    run(&cluster, 0, "erase a --yes", "in force on 2 of 3 nodes");
    // The second run finds nothing, and still waits.
    for _ in 0..2 {
        run(&cluster, 2, "erase log --no-delete --yes --wait 100ms", "not done");
    }
    run(&cluster, 2, "erasure status --wait 100ms", &format!("node {down} (it is not responding"));
    // Nothing is due, but the member still has the bytes.
    run(&cluster, 0, "erasure guard --delay 1ms", "");
    let (_, rule, _) = cluster.run(&[
        "retention",
        "set",
        "--key=log",
        "--after",
        "1ms",
        "--yes",
        "--json",
        "--server",
        &url,
    ]);
    let request = serde_json::from_str::<serde_json::Value>(&rule).unwrap()["index"].take();
    run(&cluster, 2, &format!("erasure confirm {request} --wait 100ms"), "not done");
    cluster.node_mut(down).start(&[]);
    run(&cluster, 0, "erasure status --wait 60s", "gone from 3 nodes");
}

#[test]
fn no_part_of_a_large_batch_keeps_a_hash_of_an_erased_event() {
    let node = Served::start();
    let body: String = (0..1_500).map(|number| format!("{{\"n\":{number}}}\n")).collect();
    fs::write(node.path("batch"), &body).unwrap();
    let send = |stream: &str, options: &str, said: &str| {
        let curl =
            "curl -sS --noproxy '*' -H Content-Type:application/x-ndjson --data-binary @batch";
        let line =
            format!("{curl} {options} $SCRIBE_SERVER/v1/streams/{stream}?keep_repeats=false");
        crate::cli_files::expect(&node, 0, said, &line);
    };
    send("s", "", "\"events\":1500");
    send("s", "", "\"replayed\":1500");
    let last = json(&node, "put next x")["index"].as_u64().unwrap() - 1;
    send("named", "-H Idempotency-Key:7", "\"events\":1500");

    let name = scribe_proof::sha256(format!("l\0\0\0\0\0\0\0\x01s{body}").as_bytes());
    let first_part = format!("\0stream {} at 0", scribe_client::wire::HexHash::from(name));
    let hash = [scribe_proof::sha256(first_part.as_bytes()).as_bytes()[..16].to_vec()];
    let files = || crate::erasure_support::files_with(&node.path("scribe-data"), &hash).len();
    assert_eq!(files(), 1);
    run(&node, 0, &format!("erase s --index {last} --no-delete --yes --wait 5m"));
    assert_eq!(files(), 0);
    send("named", "-H Idempotency-Key:7", "\"replayed\":1500");

    let home = node.stop();
    let mut audit = crate::processes::command(home.path(), &["audit", "scribe-data"]);
    let (code, _, said) = crate::processes::outcome(&mut audit);
    assert_eq!(code, 0, "{said}");
}
