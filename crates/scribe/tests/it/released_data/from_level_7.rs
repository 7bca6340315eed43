//! Released ledgers with sign-in, sources, signed results, and the other files that came with 0.1.3.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::sync::mpsc;

use scribe_node::node::Node;
use serde_json::{Value, json};

use super::from_level_4::{Opened, assert_keeps, check_files, run, stored};
use super::from_level_6::compare_outputs;
use super::{
    RELEASE_0_1_6, bucket, compare_entries, is_before, level, magic, make_private, options, text,
    unpack, with_archive,
};
use crate::erasure_support::files_with;
use crate::processes::{command, outcome};
use crate::test_cluster::{eventually, free_address};
use crate::test_ledger::start_again;

pub fn count_versions(node: &Node, key: &str) -> usize {
    node.history(key.as_bytes(), node.base().applied_size(), 1_000).unwrap().len()
}

fn assert_same_verdict(home: &Path, name: &str) {
    let today = run(
        home,
        &format!("verify {name}.evidence --policy policy --output json --conclusive=false"),
    );
    let released = stored(home, &format!("{name}.verified"));
    assert_keeps(&released, &serde_json::from_str(&today).unwrap(), name);
}

pub async fn sign_in(commit: &str) {
    let top = unpack(commit, &["signed_in"]);
    let home = &top.path().join("signed_in");
    assert_eq!(magic(home), "SCRMANI7");
    for source in ["data --key-dir keys", "tiles"] {
        run(home, &format!("audit {source} --vkey ledger.vkey --checkpoint last.checkpoint"));
    }
    make_private(&home.join("archive"));
    run(home, &format!("archive check {} --expect-entries", bucket(home).url()));
    run(home, "import export --data-dir imported/data --key-dir imported/keys");

    for options in [with_archive(home), options(&home.join("imported"))] {
        let ledger = Opened::start(home, &options).await;
        compare_entries(&ledger.node, home).await;
        assert_eq!(count_versions(&ledger.node, "reads/staff"), 1);
        for (token, method, customer, status) in [
            ("staff", "GET", "c2", 200),
            ("staff", "PUT", "c3", 403),
            ("customer", "GET", "c1", 200),
            ("customer", "GET", "c2", 403),
            ("workload", "PUT", "c3", 201),
            ("removed_identity", "GET", "c1", 401),
            ("removed_issuer", "GET", "c1", 401),
        ] {
            let bearer = format!("Bearer {}", text(home, &format!("{token}.jwt")));
            let path = format!("/v1/keys/t%2F{customer}%2Fa");
            let body = (method == "PUT").then_some(&b"today"[..]);
            let reply =
                ledger.server.send(method, &path, &[("authorization", &bearer)], body).await;
            assert_eq!(reply.status, status, "{token} {method} {path}: {}", reply.text());
        }
        assert_eq!(count_versions(&ledger.node, "reads/staff"), 2, "reads are still recorded");
        ledger.stop().await;
    }
}

/// The unpacked files have other paths and inodes than their positions name, as on another machine.
pub async fn sources(commit: &str) {
    let top = unpack(commit, &["sourced"]);
    let home = &top.path().join("sourced");
    // 0.1.6 holds a changed file back, and finds overlaps only in logs.
    let (own_field, absent_source) = match is_before(commit, RELEASE_0_1_6) {
        true => (Some("repeats"), "shared"),
        false => (None, "changed"),
    };
    for field in
        ["pieces", "skipped", "skipped_events", "known", "shares_with"].into_iter().chain(own_field)
    {
        let wanted = format!("\"{field}\":").into_bytes();
        assert!(!files_with(&home.join("data/log"), &[wanted]).is_empty(), "{field}");
    }
    let ledger = Opened::start(home, &options(home)).await;
    compare_entries(&ledger.node, home).await;
    let server = format!("--server=http://{}", ledger.server.addr);
    let attempt = |line: &str| outcome(command(home, &[]).args(line.split(' ')).arg(&server));

    let (code, _, refusal) = attempt("append audit/tables logs/tables/ --source tables --csv");
    assert!(
        code == 1 && refusal.contains("--csv --server") && refusal.contains("--row-key id"),
        "{refusal}"
    );

    // Each addition has exactly one new event.
    for (name, flags, file, addition, gap) in [
        ("rotated", "--lines", "log", "today\n", None),
        ("late", "--from-end", "log", "today\n", None),
        ("changed", "--lines", "log", "today\n", Some("cut")),
        ("shared", "--lines", "1.txt", "today\n", None),
        ("cut", "--lines", "log", "today\n", Some("cut")),
        ("split", "--lines", "log", "today\n", Some("split_line")),
        ("missing", "--lines", "log", "today\n", Some("missing")),
        (
            "tables",
            "--csv --row-key id",
            "3.csv",
            "id,user\n77,u77\n78,u78\n79,u79\n80,today\n",
            None,
        ),
        ("lists", "--row-key none", "1.json", r#"{"Records":[{"id":"today"}]}"#, None),
    ] {
        if name == absent_source {
            continue;
        }
        let stream = format!("audit/{name}");
        let send = format!("append {stream} logs/{name}/ --source {name} {flags}");
        let released = count_versions(&ledger.node, &stream);
        ledger.run(&send);
        assert_eq!(count_versions(&ledger.node, &stream), released, "{name}");

        let path = home.join("logs").join(name).join(file);
        let mut file = fs::File::options().append(true).create(true).open(path).unwrap();
        file.write_all(addition.as_bytes()).unwrap();
        ledger.run(&send);
        assert_eq!(count_versions(&ledger.node, &stream), released + 1, "{name}");
        assert!(ledger.run(&format!("get {stream}")).contains("today"), "{name}");

        // The release has sent the changed file again, and its position says so.
        let doubled = if name == "changed" { 19 } else { 0 };
        let gaps = Vec::from_iter(gap.map(|kind| json!({"kind": kind})));
        let expected = json!({"missing": 0, "differing": 0, "doubled": doubled, "gaps": gaps});
        let (_, checked, _) = attempt(&format!("{send} --check --output json"));
        assert_keeps(&expected, &serde_json::from_str(&checked).unwrap(), name);
    }

    // The record of the named run is more than a day old, so a repetition could double its events.
    let mut named =
        command(home, &["append", "audit/named", "--lines", "--idempotency-key=load-1", &server]);
    let (code, _, refusal) = outcome(named.stdin(fs::File::open(home.join("logs/named")).unwrap()));
    assert!(code == 1 && refusal.contains("24 hours"), "{code}: {refusal}");
    assert_eq!(count_versions(&ledger.node, "audit/named"), 20);
    ledger.stop().await;
}

pub async fn forwarder(commit: &str) {
    let top = unpack(commit, &["forwarded"]);
    let home = &top.path().join("forwarded");
    let (sender, bodies) = mpsc::channel();
    let accept = move |body: String| async move { sender.send(body).unwrap() };
    let routes = axum::Router::new().route("/in", axum::routing::post(accept));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let receiver = tokio::spawn(async move { axum::serve(listener, routes).await });

    let ledger = Opened::start(home, &options(home)).await;
    let forward = |state: &str| -> Value {
        ledger.run(&format!("forward t/ {url}/in --until-now --state {state}"));
        let lines: String = bodies.try_iter().collect();
        lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()).collect()
    };
    for (state, expected) in [
        ("accepted.json", json!([{"key": "t/before"}, {"key": "t/after"}])),
        ("from.json", json!([{"key": "t/after"}])),
    ] {
        // The file names the port that the release's receiver had. All its other bytes stay.
        let former = stored::<Value>(home, state)["receiver"].take();
        fs::write(home.join(state), text(home, state).replace(former.as_str().unwrap(), &url))
            .unwrap();
        assert_keeps(&expected, &forward(state), state);
        assert_eq!(forward(state), json!([]), "{state}");
    }
    assert_keeps(&stored(home, "received"), &forward("new.json")[0], "the first record");
    receiver.abort();
    ledger.stop().await;
}

pub async fn signed_results_and_order(commit: &str) {
    let top = unpack(commit, &["forgotten", "cluster/node-3"]);
    let home = &top.path().join("forgotten");
    check_files(home, level(commit, 5), &[("search", 2), ("conclusive", 2), ("erased", 0)]).await;
    run(home, "verify conclusive.evidence --policy policy --conclusive");
    assert_same_verdict(home, "value");
    assert_same_verdict(home, "order");
    assert_same_verdict(&top.path().join("cluster/node-3"), "voters");

    // Today's command finishes the release's order, once its hold has ended.
    let ledger = Opened::compared(home, &options(home), level(commit, 5)).await;
    compare_outputs(&ledger, home);
    ledger.order(json!({"action": "end", "basis": stored::<u64>(home, "hold")})).await;
    ledger.run("forget T-17 --prefix customers/1/ --yes");
    let status = serde_json::from_str(&ledger.run("erasure status T-17 --output json")).unwrap();
    assert_keeps(&json!({"state": "done", "values": 5}), &status, "the order");
    ledger.stop().await;
}

/// The pause is a file until the first start after an import, and a hold from then on.
pub async fn paused_retention(commit: &str) {
    for (name, has_file) in [("forgotten/paused", true), ("forgotten/held", false)] {
        let top = unpack(commit, &[name]);
        let home = &top.path().join(name);
        let file = home.join("data/PAUSE-RETENTION");
        assert_eq!(file.exists(), has_file, "{name}");
        let ledger = Opened::start(home, &options(home)).await;
        eventually("the pause is a hold", async || !file.exists()).await;
        let holds = ledger.server.get("/v1/erasures?action=hold").await.json()["erasures"].take();
        assert_keeps(&json!([{"reference": "TAX"}, {"prefix": "logs/"}]), &holds, name);
        let erase = json!({"action": "erase", "key": "logs/1"});
        ledger.order(erase.clone()).await.problem(409, "held");
        ledger.order(json!({"action": "end", "basis": holds[1]["index"]})).await;
        assert_eq!(ledger.order(erase).await.json()["values"], 1, "{name}");
        ledger.stop().await;
    }
}

pub async fn scrub_copy_and_gaps(commit: &str) {
    let top = unpack(commit, &["scrubbed"]);
    let home = &top.path().join("scrubbed");
    // The note names the URL of its source, which has changed. So this run reads all objects, and writes none.
    assert!(fs::read(home.join("copy/copied")).unwrap().starts_with(b"SCRCOPY1"));
    let places = format!("{} file://{}/copy", bucket(home).url(), home.display());
    let copied = run(home, &format!("archive copy {places} --output json"));
    assert_eq!(serde_json::from_str::<Value>(&copied).unwrap()["objects_written"], 0, "{copied}");

    let node = start_again(&with_archive(home)).await;
    assert_eq!(node.store().scrub_position(), 1);
    node.shutdown().await;

    let new = Opened::start(home, &options(&home.join("new"))).await;
    new.run("import gaps.export --partial");
    assert_eq!(["first", "lost", "last"].map(|key| count_versions(&new.node, key)), [1, 0, 1]);
    new.stop().await;
}

/// A member that runs alone hears from no peer, so its floors are those of the file.
pub async fn floors(commit: &str) {
    let top = unpack(commit, &["cluster/node-1"]);
    let home = &top.path().join("cluster/node-1");
    let bytes = fs::read(home.join("data/floors")).unwrap();
    let released =
        Vec::from_iter(bytes[16..].as_chunks().0.iter().copied().map(u64::from_be_bytes));
    assert!(bytes.starts_with(b"SCRFLOR1") && !released.is_empty());

    run(home, "cluster renew --key-dir keys");
    let mut options = options(home);
    options.peers = (1..=3).map(|id| (id, free_address())).collect();
    options.raft_addr.clone_from(&options.peers[&1]);
    let node = start_again(&options).await;
    let floors = node.store().load_floors();
    let today = floors.iter().flat_map(|(id, floor)| [*id, floor.term, floor.index.0]);
    assert_eq!(Vec::from_iter(today), released);
    node.shutdown().await;
}

pub async fn moved_rows(commit: &str) {
    let top = unpack(commit, &["rekeyed"]);
    let home = &top.path().join("rekeyed");
    assert!(text(home, "outputs").contains("source-former-key"));
    let ledger = Opened::start(home, &options(home)).await;
    compare_entries(&ledger.node, home).await;
    compare_outputs(&ledger, home);
    ledger.stop().await;
}
