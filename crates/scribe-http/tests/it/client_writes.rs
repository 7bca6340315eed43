//! What an application can rely on when it uses the Rust client: arguments, outcomes, and the position of a watch.

use futures::StreamExt as _;
use scribe_client::wire::{CheckOperation, Operation, Principal, PutOperation, WatchEvent};
use scribe_client::{Client, ErrorCode, MemoryPin, Outcome, Token, VerifyingClient, Wait};
use serde_json::json;

use crate::access_support::{admit, below_orders, named};
use crate::support::TestServer;
use crate::test_cluster::TestCluster;

fn client_with(server: &TestServer, token: Token) -> Client {
    Client::builder(format!("http://{}", server.addr)).token(token).build().unwrap()
}

async fn verifying(server: &TestServer, client: &Client) -> VerifyingClient {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("{}\r\n", server.node.verifier_key().await.unwrap())).unwrap();
    VerifyingClient::with_key_file(client.clone(), &file, MemoryPin::default()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_arguments_write_nothing() {
    let server = TestServer::start().await;
    let client = Client::new(format!("http://{}", server.addr)).unwrap();
    let ledger = verifying(&server, &client).await;
    let long = "k".repeat(1_025);
    let mut errors = Vec::new();
    let put = || client.put("k", "v");
    for (name, put) in [
        ("empty key", client.put("", "v")),
        ("long key", client.put(&long, "v")),
        ("line end in the type", put().content_type("a\nb")),
        ("empty name", put().metadata("", "v")),
        ("space in a name", put().metadata("a b", "v")),
        ("one name in two cases", put().metadata("By", "ann").metadata("by", "bob")),
        ("space around metadata", put().metadata("by", " ann")),
        ("line end in metadata", put().metadata("by", "a\r\nb")),
        ("empty idempotency key", put().idempotency_key("")),
        ("long idempotency key", put().idempotency_key(&long)),
        ("idempotency key beyond ASCII", put().idempotency_key("é")),
        ("-1 as an index", put().if_index(u64::MAX)),
        ("no archive", put().wait(Wait::Archived)),
    ] {
        errors.push((name, put.clone().send().await.err()));
        errors.push((name, ledger.put_verified(put).await.err()));
    }
    for (name, delete) in [
        ("delete of the empty key", client.delete("")),
        ("delete at -1", client.delete("k").if_index(u64::MAX)),
    ] {
        errors.push((name, delete.clone().send().await.err()));
        errors.push((name, ledger.delete_verified(delete).await.err()));
    }
    let changed = |change: fn(&mut PutOperation)| {
        let Operation::Put(mut put) = Operation::put("k", "v") else { unreachable!() };
        change(&mut put);
        Operation::Put(put)
    };
    let check = CheckOperation {
        key: Some("k".into()),
        key_base64: None,
        if_absent: false,
        if_index: None,
    };
    for (name, operation) in [
        ("no key", changed(|put| put.key = None)),
        ("two keys", changed(|put| put.key_base64 = Some("eA==".into()))),
        ("no value", changed(|put| put.value = None)),
        ("two values", changed(|put| put.value_base64 = Some("eA==".into()))),
        ("no base64", changed(|put| put.value_base64 = put.value.take())),
        ("two conditions", changed(|put| (put.if_absent, put.if_index) = (true, Some(1)))),
        ("check without a condition", Operation::Check(check)),
    ] {
        let transaction = client.transaction(vec![Operation::put("good", "v"), operation]);
        errors.push((name, transaction.clone().send().await.err()));
        errors.push((name, ledger.transaction_verified(transaction).await.err()));
    }
    for (name, append) in [
        ("stream without a key", client.append("", ["a"])),
        ("blank event", client.append("k", ["a", " "])),
        ("event of two lines", client.append("k", ["a", "b\nc"])),
        ("events with an empty idempotency key", client.append("k", ["a"]).idempotency_key("")),
    ] {
        errors.push((name, append.clone().send().await.err()));
        errors.push((name, ledger.append_verified(append).await.err()));
    }
    for (name, error) in errors {
        let error = error.expect(name);
        assert_eq!(error.outcome(), Outcome::NotWritten, "{name}: {error}");
    }
    assert_eq!(ledger.watch_verified().until_now().open().await.unwrap().count().await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_tells_each_principal_what_its_own_first_request_did() {
    let cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let server = TestServer::over(cluster.node(cluster.all_but(leader)[0])).await;
    let ann = client_with(&server, admit(&server.node, 1, below_orders("ann")).await.1);
    let bob = client_with(&server, admit(&server.node, 2, below_orders("bob")).await.1);
    let both = vec![Operation::put("orders/1", "a"), Operation::put_json("orders/2", &json!(2))];
    let first = ann.transaction(both).idempotency_key("r").send().await.unwrap();
    let conflict = bob.put("orders/1", "b").if_absent().idempotency_key("r").send().await;
    assert_eq!(conflict.unwrap_err().code(), Some(ErrorCode::ConditionFailed));
    let written = (Outcome::NotWritten, Some(first.entries[1].index));
    let not_written = (Outcome::NotWritten, None);
    for (client, of_same_keys, of_other_keys) in
        [(ann, written, not_written), (bob, not_written, not_written)]
    {
        let same_keys = vec![Operation::put("orders/2", "c"), Operation::put("orders/1", "c")];
        let same_keys = client.transaction(same_keys).idempotency_key("r");
        let other_keys = client.transaction(vec![Operation::put("orders/3", "c")]);
        for (error, expected) in [
            (same_keys.send().await.unwrap_err(), of_same_keys),
            (
                client.put("orders/1", "c").idempotency_key("r").send().await.unwrap_err(),
                of_other_keys,
            ),
            (
                client.delete("orders/1").idempotency_key("r").send().await.unwrap_err(),
                of_other_keys,
            ),
            (other_keys.idempotency_key("r").send().await.unwrap_err(), of_other_keys),
        ] {
            assert_eq!(error.code(), Some(ErrorCode::IdempotencyMismatch));
            assert_eq!((error.outcome(), error.index()), expected, "{error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_of_one_key_needs_only_its_permission_and_begins_when_it_is_opened() {
    let server = TestServer::start().await;
    let permissions =
        Principal { read: vec!["audit/shop".to_owned()], write_all: true, ..named("shop") };
    let client = client_with(&server, admit(&server.node, 1, permissions).await.1);
    let ledger = verifying(&server, &client).await;
    client.put("audit/shop", "before").send().await.unwrap();
    let mut plain = client.watch().key("audit/shop").open().await.unwrap();
    let mut verified = ledger.watch_verified().key("audit/shop").open().await.unwrap();
    client.put("audit/shop2", "other").send().await.unwrap();
    let written = client.put_json("audit/shop", &json!({"n": 1})).send().await.unwrap();
    let found = verified.next().await.unwrap().unwrap();
    assert_eq!(found.value, r#"{"n":1}"#);
    assert_eq!(found.metadata.content_type, "application/json");
    loop {
        if let WatchEvent::Entry(entry) = plain.next().await.unwrap().unwrap() {
            assert_eq!(entry.index, written.index);
            break;
        }
    }
}
