//! The verified calls of the Rust client and of the command line, against a real node. `tests/clients/liar` has the lies.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use scribe_client::wire::{At, BulkLine, Operation};
use scribe_client::{Client, MemoryPin, Policy, VerifyingClient};
use serde_json::Value;

use crate::cli_node::Served;
use crate::processes::{command, outcome};
use crate::support::TestServer;

fn verifying(server: &TestServer) -> VerifyingClient {
    let policy = Policy::parse(&server.node.ledger().policy).unwrap();
    let client = Client::new(format!("http://{}", server.addr)).unwrap();
    VerifyingClient::new(client, policy, MemoryPin::default()).unwrap()
}

// [READ-3] [READ-12] [WRITE-6]
#[tokio::test(flavor = "multi_thread")]
async fn history_is_complete_where_a_page_ends_inside_a_transaction() {
    let server = TestServer::start().await;
    let ledger = verifying(&server);
    let mut indexes = Vec::new();
    for _ in 0..2 {
        let mut operations = vec![Operation::put("k", "v"); 600];
        operations.insert(3, Operation::put("other", "v"));
        let transaction = ledger.client().transaction(operations);
        let written = ledger.transaction_verified(transaction).await.unwrap();
        indexes.extend(written.iter().filter(|one| one.key == b"k").map(|one| one.index()));
    }
    indexes.reverse();
    let all = ledger.complete_history("k").send().await.unwrap();
    assert_eq!(all.versions.iter().map(|one| one.index).collect::<Vec<_>>(), indexes);
    assert_eq!((all.answers.len(), all.has_more), (2, false));
    let some = ledger.complete_history("k").limit(5).send().await.unwrap();
    assert_eq!(
        (&some.versions[..], some.answers.len(), some.has_more),
        (&all.versions[..5], 1, true)
    );
    let listed = ledger.history_verified("k").map_ok(|entry| entry.index());
    assert_eq!(listed.try_collect::<Vec<_>>().await.unwrap(), indexes);
}

// [WRITE-4] [READ-4] [READ-7] [READ-8] [READ-10]
#[tokio::test(flavor = "multi_thread")]
async fn many_writes_come_back_from_a_watch() {
    let server = TestServer::start().await;
    let ledger = verifying(&server);
    let large = vec![0xff; 1_000_000];
    let lines = [
        BulkLine::put(b"..", b"first"),
        BulkLine::put(b"", b"refused by the node"),
        BulkLine { delete: true, ..BulkLine::put(b"k", b"refused by the client") },
        BulkLine::put(b"\xff", &large),
        BulkLine::delete(b".."),
    ];
    let lines = stream::iter(lines.map(BulkLine::into_owned));
    let outcomes: Vec<_> = ledger.bulk_verified(lines).map(Result::unwrap).collect().await;
    let taken: Vec<_> = outcomes.iter().map(Result::is_ok).collect();
    assert_eq!(taken, [true, false, false, true, true]);
    let watched = ledger.watch_verified().until_now().open().await.unwrap();
    let watched: Vec<_> = watched.map(|entry| entry.unwrap().value).collect().await;
    assert!(watched == [&b"first"[..], &large[..], &b""[..]]);
    let keys = ledger.keys_with_value("").send().await.unwrap();
    assert_eq!(keys.versions.iter().map(|one| &one.key[..]).collect::<Vec<_>>(), [b"\xff"]);
    assert_eq!(ledger.keys("", None).await.unwrap().len(), 2);
}

// [WRITE-1] [WRITE-3] [WRITE-5] [READ-1] [READ-9]
#[tokio::test(flavor = "multi_thread")]
async fn write_is_sent_as_the_caller_asked() {
    let server = TestServer::start().await;
    let ledger = verifying(&server);
    let put = ledger.client().put("k", "v").metadata("By", "ann");
    let appended = put.clone().send().await.unwrap();
    let proved = ledger.put_or_replay_verified(put).await.unwrap();
    assert_eq!((proved.index().get(), proved.replayed), (appended.index, true));

    let archived = ledger.client().put("k", "w").wait(scribe_client::Wait::Archived);
    let refused = ledger.put_verified(archived).await.unwrap_err();
    assert_eq!(refused.code(), Some(scribe_client::ErrorCode::NotSupported));
    let refused =
        ledger.delete_verified(ledger.client().delete("k").if_index(0)).await.unwrap_err();
    assert_eq!(refused.problem().unwrap().current_index, Some(appended.index));

    ledger.delete_verified(ledger.client().delete("k")).await.unwrap();
    let before = At::Size(appended.index + 1);
    assert_eq!(ledger.get_at_verified("k", before.clone()).await.unwrap().unwrap().value, "v");
    assert_eq!(ledger.latest_at("k", before).await.unwrap().value.as_deref(), Some(&b"v"[..]));
    let now = ledger.latest("k", None).await.unwrap();
    assert_eq!(now.value, None);
    // The ledger ends with the state entry, and no entry is after its time.
    let time = jiff::Timestamp::from_millisecond(now.state().timestamp_ms as i64).unwrap();
    let then = ledger.latest_at("k", At::Time(time.to_string())).await.unwrap();
    assert_eq!((then.at(), &then.value), (now.at(), &None));
}

fn with_key() -> Served {
    let served = Served::start();
    fs::write(served.path("vkey"), served.ok(&["checkpoint", "--print", "vkey"])).unwrap();
    served
}

const PROVED: [&str; 5] = ["--proved", "--vkey", "vkey", "--pin", "pin"];

#[test]
fn transaction_writes_all_or_nothing() {
    let served = with_key();
    let first = served.json(&["put", "order", "open"])["index"].to_string();
    let steps = [
        "transaction",
        "--delete",
        "cart",
        "--put",
        "order",
        "-1",
        "--if-index",
        "order",
        &first,
        "--delete",
        "draft",
        "--if-absent",
        "refund",
        "--output",
        "json",
    ];
    let lines = served.ok(&[&steps[..], &PROVED].concat());
    let entries: Vec<Value> =
        lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(
        entries.iter().map(|entry| &entry["key"]).collect::<Vec<_>>(),
        ["cart", "order", "draft"]
    );
    assert_eq!(entries[1]["prev"].to_string(), first);
    let (status, printed, said) = served.run(&steps);
    assert!(status == 1 && printed.is_empty() && said.contains("because of `order`"), "{said}");
    assert_eq!(served.ok(&["history", "cart"]).lines().count(), 1);

    // As PowerShell saves it.
    let text = "\u{feff}{\"operations\": [{\"put\": {\"key\": \"a\", \"value\": \"1\"}},\r\n{\"put\": {\"key\": \"a\", \"value\": \"2\"}}]}";
    fs::write(
        served.path("file"),
        text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(),
    )
    .unwrap();
    assert_eq!(served.ok(&["transaction", "--file", "file"]).lines().count(), 2);
    assert_eq!(served.ok(&["get", "a"]), "2");
    for (wrong, expected) in [
        (&["--if-absent", "a"][..], "needs a put or a delete"),
        (&["--put", "a", "3", "--if-index", "a", "x"], "a key and a number"),
        (&["--delete", "a", "--if-absent", "a"], "one condition"),
        (&["--file", "vkey"], "is no transaction"),
    ] {
        let (status, _, said) = served.run(&[&["transaction"], wrong].concat());
        assert!(status == 1 && said.contains(expected), "{said}");
    }
    served.stop();
}

#[test]
fn proved_commands_print_what_the_others_print() {
    let served = with_key();
    let proved = |arguments: &[&str]| served.ok(&[arguments, &PROVED].concat());
    fs::write(served.path("lines"), "a/1\tx\na/2\ty\na/3\tz\nb\tz\n").unwrap();
    proved(&["import", "lines", "--format", "lines", "--yes"]);
    proved(&["delete", "a/2"]);
    let put = ["put", "a/1", "new", "--idempotency-key", "once"];
    assert!(!proved(&put).contains("appended earlier"));
    assert_eq!(proved(&put), served.ok(&put));
    for arguments in [
        &["get", "a/1"][..],
        &["list", "--prefix", "a/"],
        &["list", "--prefix", "a/", "--start", "a/2", "--end", "c", "--output", "json"],
        &["list", "--limit", "2"],
        &["watch", "--prefix", "a/", "--until-now"],
    ] {
        assert_eq!(proved(arguments), served.ok(arguments), "{arguments:?}");
    }
    let history = served.ok(&["history", "a/1"]).replace("3 bytes", "-").replace("1 bytes", "-");
    assert_eq!(proved(&["history", "a/1"]), history);
    assert_eq!(proved(&["history", "a/1", "--included"]), history);

    // A pin of another ledger: it is found before the write.
    let other = with_key();
    fs::copy(served.path("pin"), other.path("pin")).unwrap();
    fs::copy(served.path("vkey"), other.path("vkey")).unwrap();
    assert_eq!(other.run(&[&["put", "k", "v"][..], &PROVED].concat()).0, 3);
    assert_eq!(other.run(&["get", "k"]).0, 1);
    other.stop();
    served.stop();
}

/// Runs a command against a server that has one reply to all requests.
fn against_canned(served: &Served, reply: String, arguments: &[&str]) -> (i32, String, String) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = BufReader::new(&stream).lines().map_while(Result::ok);
            head.take_while(|line| !line.is_empty()).for_each(drop);
            let _ = write!(stream, "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{reply}");
        }
    });
    outcome(command(&served.path("."), arguments).env("SCRIBE_SERVER", url))
}

#[test]
fn prove_compares_the_answer_with_the_question() {
    let served = Served::start();
    served.ok(&["put", "a", "v"]);
    let answer = served.ok(&["prove", "a", "--latest", "--out", "-"]);
    for (arguments, expected) in [
        (&["a", "--latest"][..], 0),
        (&["b", "--latest"], 3),
        (&["a", "--history"], 3),
        (&["--prefix", "a"], 3),
        (&["a", "--latest", "--at", "1"], 3),
        (&["a", "--latest", "--at", "200"], 3),
    ] {
        let arguments = [&["prove", "--out", "-"], arguments].concat();
        let (status, printed, said) = against_canned(&served, answer.clone(), &arguments);
        assert_eq!(
            (status, printed.is_empty()),
            (expected, expected != 0),
            "{arguments:?}: {said}"
        );
    }
    served.stop();
}

// [WRITE-4] [WRITE-7]
#[tokio::test(flavor = "multi_thread")]
async fn next_part_is_appended_in_order_while_one_is_verified() {
    let server = TestServer::start().await;
    let ledger = verifying(&server);
    let lines = (0..2_100).map(|at| BulkLine::put(b"k", at.to_string().as_bytes()).into_owned());
    let mut outcomes = ledger.bulk_verified_ahead(stream::iter(lines));
    let first = outcomes.next().await.unwrap().unwrap().unwrap().index().get();
    assert_eq!(server.node.applied_size().get(), first + 2_000);
    let indexes = outcomes.map_ok(|outcome| outcome.unwrap().index().get());
    let indexes: Vec<_> = indexes.try_collect().await.unwrap();
    assert_eq!(indexes, (first + 1..first + 2_100).collect::<Vec<_>>());
}
