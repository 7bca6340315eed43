//! A hold or a retention rule covers what its author meant, and an order opens again when its hold is over.

use std::fs;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::cli_erase::{json, run, says};
use crate::cli_files::expect;
use crate::cli_node::Served;
use crate::cli_query::{append, numbers};
use crate::processes::{Processes, metric};

const FORGET: &str = "forget T-17 --prefix c/1/ --in audit/app --filter user=ann --yes";

fn with_keys(keys: &[&str]) -> Served {
    let node = Served::start();
    keys.iter().for_each(|key| drop(node.ok(&["put", "--", key, "value"])));
    node
}

fn has_value(node: &Served, key: &str) -> bool {
    node.run(&["get", "--", key]).0 == 0
}

/// Runs a command that must be rejected without a trace, and then each command of its hint. Returns their number.
#[track_caller]
fn follow_hint(node: &Served, line: &str) -> usize {
    let entries = || run(node, 0, "erasure list --key-dir scribe-keys");
    let (before, said) = (entries(), run(node, 1, line));
    assert_eq!(entries(), before, "{said}");
    let commands =
        said.split("run `").chain([""]).skip(1).flat_map(|rest| rest.split("and then `"));
    let commands = Vec::from_iter(commands.filter_map(|rest| Some(rest.split_once('`')?.0)));
    commands.iter().for_each(|command| expect(node, 0, "", command));
    commands.len()
}

/// Erases all values under `audit/` that nothing protects.
fn run_short_retention(node: &Served) {
    run(node, 0, "retention set audit/ --after 1ms --yes");
    until("retention has run", || {
        run(node, 0, "retention run --yes");
        !has_value(node, "audit/other")
    });
}

#[track_caller]
fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < Duration::from_secs(45), "timed out until {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn hint_for_a_rule_on_a_near_name_protects_the_values() {
    let kept = [
        "audit/okta",
        "audit/aws/prod",
        "audit/both",
        "audit/both/1",
        "audit/bank",
        "audit/card",
        "audit/tax/1",
        "audit/two",
        "audit/two/1",
        "audit/it's;x",
    ];
    let node = with_keys(&[&kept[..], &["-x", "audit/other"]].concat());
    // A deleted key still has its earlier values.
    run(&node, 0, "put audit/deleted value");
    run(&node, 0, "delete audit/deleted");
    for (line, commands) in [
        ("hold add --prefix audit/okta/ --reference CASE-9", 1),
        ("hold add audit/aws --younger-than 18mo", 1),
        ("hold add audit/both --reference CASE-9", 2),
        ("hold add --prefix audit/deleted/", 1),
        ("hold add --prefix audit/it's;x/", 1),
        ("hold add --prefix=-x/", 1),
        ("retention set audit/bank --after 7y --yes", 1),
        ("retention set audit/card/ --after 7y --yes", 1),
        ("retention set --key audit/tax --after 7y --yes", 1),
        ("retention set audit/two --after 7y --yes", 2),
    ] {
        assert_eq!(follow_hint(&node, line), commands, "{line}");
    }
    says(&node, 0, "hold list", "hold the keys below `audit/aws/` while younger than 18 months");
    says(&node, 0, "hold list", "hold the key `audit/okta` (CASE-9)");
    says(&node, 0, "hold list", "hold the key `-x`");
    run_short_retention(&node);
    assert_eq!(kept.map(|key| has_value(&node, key)), [true; 10]);
    assert!(!run(&node, 0, "history audit/deleted").contains("erased"));
}

#[test]
fn near_name_is_accepted_only_if_it_is_covered_or_meant() {
    let node = with_keys(&["audit/okta", "audit/bank", "audit/both", "audit/both/1"]);
    // The hint of a dry run changes nothing either.
    follow_hint(&node, "hold add --prefix audit/okta/ --dry-run");
    follow_hint(&node, "retention set audit/bank/ --after 7y");
    says(&node, 0, "erasure list", "there are no erasures");
    for (code, line) in [
        (0, "hold add --prefix audit/ --reference CASE-1"),
        (1, "hold add --prefix audit/okta/ --reference CASE-2"),
        (0, "hold add --prefix audit/okta/ --reference CASE-1"),
        (0, "hold add audit/okta --reference rule-3-needs-review"),
        (1, "hold add --prefix audit/okta/ --reference CASE-2"),
        (0, "hold add audit/okta --younger-than 1d"),
        (1, "hold add --prefix audit/okta/ --reference CASE-2"),
        (0, "hold add --prefix audit/okta/ --reference CASE-2 --exact"),
        (0, "retention set audit/ --after 7y --yes"),
        (0, "retention set --key audit/bank --after 1y --yes"),
        (1, "retention set audit/bank/ --after 7y --yes"),
        (0, "retention set audit/bank/ --after 1y --yes"),
        (0, "retention set --key audit/both --after 1y --yes --exact"),
        (0, "retention set audit/both/ --after 7y --yes"),
        // The flag does not make an unfinished prefix safe.
        (1, "retention set audit/b --after 1y --yes --exact"),
    ] {
        run(&node, code, line);
    }
    says(&node, 0, "hold add --prefix audit/later/", "warning: there is no value");
}

/// Ann has two held invoices, and the events 0 and 2, which another hold keeps. Returns the two holds.
fn fill(node: &Served) -> [Value; 2] {
    for key in ["c/1/name", "c/1/invoices/1", "c/1/invoices/2"] {
        run(node, 0, &format!("put {key} value"));
    }
    let users = ["ann", "bob", "ann"].iter().enumerate();
    append(node, "audit/app", users.map(|(n, user)| json!({"n": n, "user": user})));
    ["hold add --prefix c/1/invoices/ --reference TAX", "hold add audit/app --reference CASE-9"]
        .map(|line| json(node, line)["index"].clone())
}

/// The state of T-17, and its held and released values.
fn status(node: &Served) -> Value {
    let status = json(node, "erasure status T-17 --key-dir scribe-keys");
    json!([status["state"], status["held_values"], status["released_values"]])
}

#[track_caller]
fn await_open_orders(url: &str, count: u64) {
    until("the metric follows", || metric(url, "scribe_erasure_open_orders") == count);
}

fn record_key(node: &Served) -> String {
    node.ok(&["list", "--prefix", "sources/.ledger/"]).split('\t').nth(1).unwrap().trim().to_owned()
}

#[test]
fn end_of_a_hold_opens_the_order_and_its_reference_finishes_it() {
    let node = Served::start();
    let [tax, case] = fill(&node);
    says(&node, 1, "forget T-17 --yes", "has no record of held values");
    says(&node, 0, FORGET, "done, except 4 held values: wrote");
    says(&node, 0, "erasure status T-17", "is done, except 4 held values");
    let record = record_key(&node);
    assert!(!node.ok(&["get", &record]).contains("ann"));
    assert!(!node.ok(&["query", "", "T-17"]).contains(&record));
    // Neither a rerun nor one with mistyped places changes the record.
    run(&node, 0, FORGET);
    run(&node, 0, "forget T-17 --prefix c/7/ --in audit/app --filter user=anne --yes");
    assert_eq!(node.ok(&["history", &record]).lines().count(), 1);

    // The customer returns, and her new values are not part of the order.
    run(&node, 0, "put c/1/invoices/3 value");
    append(&node, "audit/app", [json!({"n": 3, "user": "ann"})]);
    says(
        &node,
        0,
        &format!("hold end {case} --dry-run"),
        "open once the hold has ended: order T-17",
    );
    assert_eq!(status(&node), json!(["done", 4, 0]));
    let said = run(&node, 0, &format!("hold end {case}"));
    assert_eq!(status(&node), json!(["open", 2, 2]));
    says(&node, 0, "erasure status", "open: order T-17");
    says(&node, 2, "erasure status T-17 --wait 1m", "its state is `open`");
    await_open_orders(&node.url, 1);
    let command = said.split_once("run `").unwrap().1.split('`').next().unwrap();
    let typed = format!("echo T-17 | script -qec '{command}' /dev/null");
    expect(&node, 0, "except 2 held values: wrote", &typed);
    assert_eq!(numbers(&node, &["audit/app", "--oldest-first"]), [1, 3]);
    assert_eq!(status(&node), json!(["done", 2, 0]));
    await_open_orders(&node.url, 0);

    // Another hold takes the values over, and its end opens the order.
    let other = json(&node, "hold add --prefix c/ --reference CASE-10")["index"].clone();
    assert!(!run(&node, 0, &format!("hold end {tax}")).contains("T-17"));
    assert_eq!(status(&node), json!(["done", 2, 0]));
    says(&node, 0, &format!("hold end {other}"), "open: order T-17");
    let file = json(&node, "forget T-17 --yes")["file"].as_str().unwrap().to_owned();
    says(&node, 0, &format!("verify {file} --vkey {}", node.vkey), "erased 5 values");
    assert_eq!(node.ok(&["list"]).lines().count(), 2, "the stream and the new invoice");
    assert_eq!((status(&node), has_value(&node, "c/1/invoices/3")), (json!(["done", 0, 0]), true));
    run(&node, 0, "forget T-17 --yes");
    // The record of a finished order is not needed.
    run(&node, 0, "erase --prefix sources/ --yes");
    assert_eq!(status(&node)[0], "done");
}

#[test]
fn order_opens_when_its_values_outgrow_the_hold() {
    let node = Served::start();
    run(&node, 0, "hold add --prefix c/1/ --younger-than 8s");
    run(&node, 0, "put c/1/invoice value");
    says(&node, 0, "forget T-17 --prefix c/1/ --yes", "holds cover every value");
    await_open_orders(&node.url, 1);
    assert_eq!(status(&node), json!(["open", 0, 1]));
    run(&node, 0, "forget T-17 --yes");
    assert_eq!((status(&node)[0].as_str(), has_value(&node, "c/1/invoice")), (Some("done"), false));
}

#[test]
fn confirmation_opens_the_order_under_a_guard_and_cancelling_gives_its_values_up() {
    let node = Served::start();
    let [tax, case] = fill(&node);
    run(&node, 0, FORGET);
    run(&node, 0, "erasure guard --delay 1ms");
    let confirm_end = |hold: &Value| {
        let said = run(&node, 2, &format!("hold end {hold}"));
        assert!(said.contains("open once the hold has ended: order T-17"), "{said}");
        assert_eq!(status(&node)[0], "done");
        let request = said.split('\t').next().unwrap();
        says(&node, 0, &format!("erasure confirm {request}"), "open: order T-17");
    };
    confirm_end(&case);
    for _ in 0..2 {
        run(&node, 2, "forget T-17 --in audit/app --filter user=anne --yes");
    }
    assert_eq!(status(&node), json!(["requested", 2, 0]));
    run(&node, 0, "erasure confirm T-17");
    run(&node, 0, "forget T-17 --yes");
    assert_eq!(numbers(&node, &["audit/app"]), [1]);

    confirm_end(&tax);
    run(&node, 0, "erasure cancel T-17 --dry-run");
    assert_eq!(status(&node), json!(["open", 0, 2]));
    await_open_orders(&node.url, 1);
    says(&node, 0, "erasure cancel T-17", "cancelled, and still there: 2 values");
    assert_eq!(status(&node), json!(["cancelled", 0, 0]));
    await_open_orders(&node.url, 0);
    says(&node, 1, "forget T-17 --yes", "has no record of held values");
    assert!(has_value(&node, "c/1/invoices/1"));
}

#[test]
fn order_whose_record_is_erased_is_open() {
    let node = Served::start();
    fill(&node);
    run(&node, 0, FORGET);
    run(&node, 0, "forget T-18 --key c/1/invoices/1 --yes");
    run(&node, 0, "erase --prefix sources/ --yes");
    says(&node, 0, "erasure status T-17", "is open: its record of held values was erased");
    await_open_orders(&node.url, 2);
    says(&node, 1, "forget T-17 --yes", "specify where the data is");
    says(&node, 0, "forget T-17 --prefix c/11/ --yes", "otherwise the order stays open");
    says(&node, 0, "erasure status T-17", "is open: its record of held values was erased");
    says(&node, 0, FORGET, "it replaces the record");
    assert_eq!(status(&node), json!(["done", 4, 0]));
    // Nothing in the ledger names T-18 any longer.
    let said = run(&node, 0, "erasure status");
    let nameless = said.split_once("open: order ").unwrap().1.split(';').next().unwrap();
    run(&node, 0, &format!("erasure cancel {nameless}"));
    await_open_orders(&node.url, 0);
}

#[test]
fn principal_can_neither_forge_a_record_nor_exceed_its_permissions() {
    let node = Served::start();
    let [tax, case] = fill(&node);
    run(&node, 0, FORGET);
    let key = record_key(&node);
    let record = node.ok(&["get", &key]);
    for (name, flags) in [("writer", "--write-all"), ("shop", "--erase=c/"), ("other", "--read=x/")]
    {
        fs::write(node.path(name), node.ok(&["access", "add", name, flags])).unwrap();
    }
    let forged = record.replace("c/1/invoices/", "a").replace("c/1/invoices0", "z");
    node.ok(&["put", &key, &forged, "--token-file", "writer"]);
    run(&node, 0, &format!("delete {key} --token-file writer"));
    for hold in [tax, case] {
        let end = format!("hold end {hold} --key-dir scribe-keys");
        says(&node, 0, &end, "run `scribe forget T-17 --key-dir scribe-keys`");
    }
    // With authentication, the hint needs the operator's socket.
    assert_eq!(follow_hint(&node, "hold add c/1 --dry-run --key-dir scribe-keys"), 1);
    assert_eq!(status(&node), json!(["open", 0, 4]));
    assert!(!node.run(&["erasure", "status", "--token-file", "other"]).2.contains("T-17"));
    says(&node, 1, "erasure status T-17 --token-file other", "no order T-17 that you may see");
    says(&node, 1, "forget T-17 --yes --token-file shop", "partial for you");
    says(&node, 1, "erasure cancel T-17 --token-file shop", "partial for you");
    says(&node, 0, "forget T-17 --prefix c/1/ --yes --token-file shop", "done with your part");
    assert_eq!(status(&node), json!(["open", 0, 2]));
    says(&node, 0, "forget T-17 --yes --key-dir scribe-keys", "to erase: 2 values in 1 key");
    assert_eq!(status(&node), json!(["done", 0, 0]));
}

#[test]
fn hold_and_record_are_archived_before_they_are_reported_and_survive_a_restore() {
    let home = tempfile::tempdir().unwrap();
    let archive = format!("file://{}/archive", home.path().display());
    fs::create_dir(home.path().join("archive")).unwrap();
    // Without a request, nothing is uploaded during this test.
    let serve =
        ["serve", "--http-addr=127.0.0.1:0", "--archive", &archive, "--archive-interval=1h"];
    let node = Served::start_with(home, ".", &serve);
    let [tax, _] = fill(&node);
    run(&node, 0, FORGET);
    expect(&node, 0, "", "mv archive away && touch archive");
    says(&node, 2, "hold add c/2/name --reference CASE-10", "is in force, but is not archived");
    expect(&node, 0, "", "rm archive && mv away archive");
    until("the rerun is archived", || {
        node.run(&["hold", "add", "c/2/name", "--reference=CASE-10"]).0 == 0
    });
    run(&node, 0, "forget T-18 --key c/1/invoices/1 --yes");
    expect(
        &node,
        0,
        "",
        "cp -a archive copy && mkdir new && cp scribe-keys/ledger.key new/owner.key",
    );

    let directories = "--data-dir new/scribe-data --key-dir new/scribe-keys";
    let copy = format!("file://{}", node.path("copy").display());
    run(&node, 0, &format!("restore {copy} --data-dir new/scribe-data"));
    run(&node, 0, &format!("repair --new-keys --owner-key new/owner.key {directories}"));
    let serve = ["serve", "--http-addr=127.0.0.1:0", "--archive", &copy];
    let restored = Served::start_with(node.stop(), "new", &serve);
    assert_eq!(run(&restored, 0, "hold list").matches("CASE-10").count(), 1);
    let said = run(&restored, 0, &format!("hold end {tax}"));
    assert!(said.contains("open: order T-17") && said.contains("open: order T-18"), "{said}");
    says(&restored, 0, "forget T-17 --yes", "except 2 held values: wrote");
    assert!(!has_value(&restored, "c/1/invoices/2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_records_for_a_principal_and_another_member_finds_the_order() {
    let cluster = Processes::start().await;
    let [asked, other] = cluster.all_but(cluster.leader().await)[..] else { panic!("three nodes") };
    let operator = |id, line: &str| {
        let key_dir = cluster.node(id).key_dir();
        let (code, stdout, stderr) = cluster
            .run(&Vec::from_iter(line.split(' ').chain(["--key-dir", key_dir.to_str().unwrap()])));
        assert_eq!(code, 0, "{line}: {stderr}");
        (stdout, stderr)
    };
    cluster.ok(&["put", "c/1/invoice", "value", "--server", &cluster.node(asked).url()]);
    let (hold, _) = operator(asked, "hold add --prefix c/1/");
    let token = cluster.node(asked).key_dir().with_file_name("token");
    fs::write(&token, operator(asked, "access add shop --erase c/").0).unwrap();
    let (url, token) = (cluster.node(asked).url(), token.to_str().unwrap());
    cluster.ok(&[
        "forget",
        "T-17",
        "--prefix=c/1/",
        "--yes",
        "--server",
        &url,
        "--token-file",
        token,
    ]);
    let (_, said) = operator(other, &format!("hold end {}", hold.split('\t').next().unwrap()));
    assert!(said.contains("open: order T-17"), "{said}");
}
