//! `Scribe-Prove`: the proof that comes with a write or a read.

use scribe_client::wire::{Principal, Proof};
use scribe_proof::{Hash, Receipt, SignedCheckpoint, TreeSize, consistency};
use serde_json::json;

use crate::access_support::{admit, below_orders};
use crate::support::{Reply, TestServer, VALUE_LENGTH_MAX};
use crate::test_ledger::policy;

async fn ask(server: &TestServer, method: &str, target: &str, pinned: &str, body: &str) -> Reply {
    let body = (!body.is_empty()).then_some(body.as_bytes());
    server.send(method, target, &[("scribe-prove", pinned)], body).await
}

fn of_write(reply: &Reply) -> Proof {
    assert_eq!(reply.status, 201, "{}", reply.text());
    serde_json::from_value(reply.json()["proof"].clone()).unwrap()
}

fn of_read(reply: &Reply) -> (Proof, &[u8]) {
    let length = reply.header("scribe-proof-length").unwrap().parse().unwrap();
    let (proof, value) = reply.body.split_at(length);
    (serde_json::from_slice(proof).unwrap(), value)
}

/// Verifies all receipts, and the link to a tree of `pinned` leaves. Returns their indexes and their tree size.
fn verified(server: &TestServer, proof: &Proof, pinned: u64) -> (Vec<u64>, u64) {
    let receipts: Vec<_> =
        proof.receipts.iter().map(|text| Receipt::parse(text).unwrap()).collect();
    for receipt in &receipts {
        receipt.verify(&policy(&server.node)).unwrap();
    }
    let signed = SignedCheckpoint::parse(&receipts[0].checkpoint_note).unwrap();
    let (old, new) = (TreeSize::new(pinned), signed.checkpoint());
    assert_eq!(proof.consistency.is_some(), !old.is_empty() && old != new.size);
    if let Some(link) = &proof.consistency {
        assert_eq!((link.old_size, link.new_size), (pinned, new.size.get()));
        let hashes: Vec<_> = link.hashes.iter().copied().map(Hash::from).collect();
        let root = server.node.base().root_at(old).unwrap();
        consistency::verify(old, &root, new.size, &new.root, &hashes).unwrap();
    }
    (receipts.iter().map(|receipt| receipt.index.get()).collect(), new.size.get())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_write_brings_its_receipts_and_the_link_to_the_last_checkpoint() {
    let server = TestServer::start().await;
    let operations =
        json!({"operations": [{"put": {"key": "a", "value": "2"}}, {"delete": {"key": "b"}}]});
    let operations = operations.to_string();
    let mut pinned = 0;
    for (method, target, body, count) in [
        ("PUT", "/v1/keys/a", "1", 1),
        ("PUT", "/v1/keys/b?wait=published", "1", 1),
        ("DELETE", "/v1/keys/a", "", 1),
        ("POST", "/v1/transactions", operations.as_str(), 2),
    ] {
        let reply = ask(&server, method, target, &pinned.to_string(), body).await;
        let (indexes, size) = verified(&server, &of_write(&reply), pinned);
        let end = reply.json()["tree_size"].as_u64().unwrap();
        assert_eq!(indexes, (end - count..end).collect::<Vec<_>>(), "{target}");
        pinned = size;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn read_has_the_proof_before_the_value_and_is_kept_by_no_cache() {
    let server = TestServer::start().await;
    // Its receipt is longer than the head that a proxy takes.
    let long = "m".repeat(6_000);
    let put = server.send("PUT", "/v1/keys/a", &[("scribe-meta-long", &long)], Some(b"1")).await;
    let index = put.json()["index"].as_u64().unwrap();
    for (wanted, pinned) in [("0", 0), ("1", 1), ("1; witnessed", 1)] {
        let reply = ask(&server, "GET", "/v1/keys/a", wanted, "").await;
        let (proof, value) = of_read(&reply);
        assert_eq!((verified(&server, &proof, pinned).0, value), (vec![index], &b"1"[..]));
        let caching = ["cache-control", "vary", "etag"].map(|name| reply.header(name));
        assert_eq!(caching, [Some("no-store"), Some("scribe-prove"), None]);
        assert!(
            reply.headers.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>() < 1_000
        );
    }
    // Only the route of consistency proofs says that a node is behind.
    let (ahead, _) = of_read(&ask(&server, "GET", "/v1/keys/a", "999999", "").await);
    assert_eq!((ahead.receipts.len(), ahead.consistency), (1, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn response_without_a_proof_is_the_plain_one() {
    let server = TestServer::start().await;
    let reply = ask(&server, "PUT", "/v1/keys/a", "of a later version", "12").await;
    assert_eq!((reply.status, &reply.json()["proof"]), (201, &json!(null)));
    let range = [("scribe-prove", "0"), ("range", "bytes=1-")];
    let part = server.send("GET", "/v1/keys/a", &range, None).await;
    assert_eq!((part.status, part.text().as_str()), (206, "2"));
    assert_eq!(server.get("/v1/keys/a").await.text(), "12");
    ask(&server, "GET", "/v1/keys/never", "0", "").await.problem(404, "not_found");
    // The longest value that has a proof.
    server.must_put("long", &vec![7; VALUE_LENGTH_MAX]).await;
    assert_eq!(of_read(&ask(&server, "GET", "/v1/keys/long", "0", "").await).1.len(), 1 << 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn proof_needs_the_permission_that_a_receipt_needs() {
    let server = TestServer::start().await;
    let (_, shop) = admit(&server.node, 1, below_orders("shop")).await;
    let writes = Principal { read: Vec::new(), ..below_orders("sensor") };
    let (_, sensor) = admit(&server.node, 2, writes).await;
    let send = async |token: &scribe_client::Token, method: &str, body: Option<&[u8]>| {
        let bearer = format!("Bearer {}", token.reveal());
        let headers = [("scribe-prove", "1"), ("authorization", bearer.as_str())];
        server.send(method, "/v1/keys/orders%2F1", &headers, body).await
    };
    verified(&server, &of_write(&send(&sensor, "PUT", Some(b"1")).await), 1);
    send(&sensor, "GET", None).await.problem(403, "forbidden");
    verified(&server, &of_read(&send(&shop, "GET", None).await).0, 1);
    ask(&server, "GET", "/v1/keys/orders%2F1", "1", "").await.problem(401, "unauthorized");
    // The same value again: whichever entry the node names, a writer gets only the receipt of its own.
    let others = send(&shop, "PUT", Some(b"2")).await.json()["index"].clone();
    let again = send(&sensor, "PUT", Some(b"2")).await;
    assert_eq!(again.status, 201);
    assert_eq!(again.json()["proof"].is_null(), again.json()["index"] == others);
}
