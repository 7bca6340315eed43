//! No principal takes more than its share: of memory, of the log, of the node's work.

use std::time::{Duration, Instant};

use scribe_client::Token;
use scribe_client::wire::{AccessChange, AccessToken, Principal};
use scribe_store::limits::{HTTP_BODIES_BYTES_MAX, MIB};

use crate::access::send;
use crate::access_support::{admit, below_orders, change};
use crate::support::{Connection, TestServer, request};
use crate::test_ledger::{append_all, put};

/// Begins a request of 16 MiB. The node says `100 Continue` when it has reserved the memory.
async fn begin_large(server: &TestServer, token: &Token) -> Connection {
    let (bearer, length) = (format!("Bearer {}", token.reveal()), (16 * MIB).to_string());
    let headers = [
        ("authorization", bearer.as_str()),
        ("content-length", length.as_str()),
        ("expect", "100-continue"),
    ];
    let mut connection = server.connect().await;
    connection.write(&request("POST", "/v1/keys:get", &headers, None)).await;
    connection
}

async fn take_half(server: &TestServer, token: &Token) -> Vec<Connection> {
    let mut held = Vec::new();
    for _ in 0..HTTP_BODIES_BYTES_MAX / 2 / (16 * MIB) {
        let mut connection = begin_large(server, token).await;
        connection.read_until(b"100 Continue\r\n\r\n").await.unwrap();
        held.push(connection);
    }
    held
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_bodies_do_not_keep_others_from_writing() {
    let server = TestServer::start().await;
    let (_, one) = admit(&server.node, 1, below_orders("one")).await;
    let (_, two) = admit(&server.node, 2, below_orders("two")).await;
    let (_, writer) = admit(&server.node, 3, below_orders("writer")).await;
    let mut held = take_half(&server, &one).await;
    let _waits = begin_large(&server, &one).await;
    // The request that waits has left the other half whole.
    held.extend(take_half(&server, &two).await);
    let value = "v".repeat(200_000);
    let written = send(&server, Some(&writer), "PUT", "/v1/keys/orders%2F1", Some(&value)).await;
    assert_eq!(written.status, 201, "{}", written.text());
    let ends = held.iter_mut().map(|slow| Box::pin(slow.read_until(b"bytes a second")));
    assert!(futures::future::select_all(ends).await.0.is_some(), "closed without the reason");
}

#[tokio::test(flavor = "multi_thread")]
async fn limit_of_writes_counts_refusals_and_a_new_limit_counts_at_once() {
    let server = TestServer::start().await;
    let limited = |bytes| Principal { write_bytes_per_day: Some(bytes), ..below_orders("shop") };
    let (id, shop) = admit(&server.node, 1, limited(2_000)).await;
    let path = "/v1/keys/orders%2F1";
    let write =
        async |length| send(&server, Some(&shop), "PUT", path, Some(&"v".repeat(length))).await;
    write(3_000).await.problem(403, "forbidden");
    assert_eq!(write(1_000).await.status, 201);
    let bearer = format!("Bearer {}", shop.reveal());
    let mut statuses = Vec::new();
    for key in ["1", "2", "3", "4"] {
        let headers =
            [("authorization", bearer.as_str()), ("if-none-match", "*"), ("idempotency-key", key)];
        statuses.push(server.send("PUT", path, &headers, Some(b"x")).await.status);
    }
    assert_eq!(statuses, [412, 412, 429, 429]);

    let tokens = vec![AccessToken { sha256: shop.hash().into(), expires_ms: None }];
    let principal = Principal { tokens, ..limited(100_000) };
    change(&server.node, vec![AccessChange::Set { id, principal }]).await;
    assert_eq!(write(90_000).await.status, 201);
}

#[tokio::test(flavor = "multi_thread")]
async fn questions_alone_append_three_state_entries_at_most() {
    let server = TestServer::start().await;
    server.must_put("a", b"1").await;
    let written = server.node.base().applied_size().get();
    let ask = async |at: &str| server.get(&format!("/v1/answer?proves=latest&key=a{at}")).await;
    let mut statuses = Vec::new();
    for _ in 0..5 {
        statuses.push(ask(&format!("&at={}", server.node.base().applied_size())).await.status);
    }
    assert_eq!(statuses, [200, 200, 200, 429, 429]);
    let now = jiff::Timestamp::now();
    for at in [String::new(), format!("&at={}", written + 2), format!("&at={now}")] {
        let reply = ask(&at).await;
        assert_eq!(reply.status, 200, "{at}: {}", reply.text());
    }
    assert_eq!(server.node.base().applied_size().get(), written + 3);
    server.must_put("a", b"2").await;
    assert_eq!(ask(&format!("&at={}", written + 4)).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_pays_a_request_for_each_page_of_old_entries() {
    let server = TestServer::start().await;
    append_all(&server.node, (0..3_600).map(|n| put(&format!("orders/{n}"), ""))).await;
    server.must_put("orders%2F1", b"last").await;
    let slow = Principal { requests_per_second: Some(1), ..below_orders("slow") };
    let (_, slow) = admit(&server.node, 1, slow).await;
    let bearer = format!("Bearer {}", slow.reveal());
    let headers = [("authorization", bearer.as_str())];
    let (mut watch, began) = (server.connect().await, Instant::now());
    watch.write(&request("GET", "/v1/watch?from=0&prefix=orders%2F", &headers, None)).await;
    watch.read_until(b"\"last\"").await.unwrap();
    // Four requests, of which two pass at once. A busy machine can only make it longer.
    assert!(began.elapsed() > Duration::from_millis(1_900));
}
