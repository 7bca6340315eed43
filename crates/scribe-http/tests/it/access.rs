//! Who may do what: every route for every kind of client, and attacks that hurt other systems.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use scribe_client::wire::{AccessChange, AccessRequest, AccessToken, Principal, Public};
use scribe_client::{Client, Token};
use scribe_http::http::options::HttpOptions;
use scribe_node::node::{AppendError, Write, Writer};
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::Leaf;
use scribe_scale::{scaled, variants};
use scribe_store::world::{Clock, SystemClock};
use serde_json::json;

use crate::access_support::{admit, below_orders, change, named};
use crate::clocks::{MINUTE, Off, world};
use crate::support::{Reply, TestServer, request};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, put};

pub async fn send(
    server: &TestServer,
    token: Option<&Token>,
    method: &str,
    target: &str,
    body: Option<&str>,
) -> Reply {
    let bearer = token.map(|token| format!("Bearer {}", token.reveal()));
    let mut headers = vec![("content-type", "application/json")];
    headers.extend(bearer.as_ref().map(|bearer| ("authorization", bearer.as_str())));
    server.send(method, target, &headers, body.map(str::as_bytes)).await
}

/// As [`send`], but waits while the address sends too many wrong tokens.
async fn patiently(
    server: &TestServer,
    token: Option<&Token>,
    method: &str,
    target: &str,
    body: Option<&str>,
) -> Reply {
    loop {
        let reply = send(server, token, method, target, body).await;
        if reply.status != 429 {
            return reply;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

struct Caller {
    name: &'static str,
    token: Option<Token>,
    /// What it may read and write, and its other permissions.
    may: Principal,
}

/// The rule, written once more and without the product's code.
fn covers(all: bool, names: &[String], key: &str) -> bool {
    let one = |name: &String| match name.strip_suffix('/') {
        Some(directory) => key.split_once('/').is_some_and(|(first, _)| first == directory),
        None => key == name,
    };
    all || names.iter().any(one)
}

/// Whether the ledger cannot authenticate the client with this name.
fn is_unknown(name: &str) -> bool {
    name == "no token" || name == "removed"
}

/// Checks the permission of each route that is not about a key. Returns the number of routes.
async fn check_other_routes(server: &TestServer, client: &Caller) -> usize {
    let (token, mut cells) = (client.token.as_ref(), 0);
    let any = !is_unknown(client.name);
    let may = &client.may;
    let names = may.audit || may.read_all;
    for (method, target, allowed) in [
        ("GET", "/checkpoint", any),
        ("GET", "/tile/0/000.p/1", any),
        ("GET", "/tile/entries/000.p/1", names),
        ("GET", "/v1/proofs/inclusion?index=0", any),
        ("GET", "/v1/proofs/consistency?old=1", any),
        ("GET", "/v1/ledger", any),
        ("GET", "/v1/entries/0", any),
        ("GET", "/v1/entries", may.read_all),
        ("GET", "/v1/erasures", any),
        ("GET", "/v1/cluster", may.status),
        ("GET", "/v1/cluster/members", may.status),
        ("GET", "/v1/cluster/leader", may.status),
        ("GET", "/metrics", may.status),
        ("POST", "/v1/cluster/leader", false),
        ("POST", "/v1/cluster/tokens", false),
        ("POST", "/v1/cluster/ledger-key", false),
        ("POST", "/v1/cluster/level", false),
        ("POST", "/v1/archive/record", false),
        ("POST", "/v1/cluster/members/1/promote", false),
        ("POST", "/v1/cluster/members/1/replace", false),
        ("DELETE", "/v1/cluster/members/1", false),
        ("GET", "/v1/access", false),
        ("POST", "/v1/access", false),
        ("GET", "/v1/access/log", false),
        ("GET", "/v1/access/self", any),
        ("GET", "/health/live", true),
        ("GET", "/openapi.json", true),
    ] {
        let reply = patiently(server, token, method, target, None).await;
        let found = matches!(reply.status, 401 | 403);
        let what = format!("{} {method} {target}: {}", client.name, reply.text());
        // A token that does not count is refused, where tokens matter: its holder must learn that.
        let wrong = client.name == "removed" && !target.starts_with("/health/");
        assert_eq!(found, !allowed || wrong, "{what}");
        if found {
            assert_eq!(reply.status == 401, is_unknown(client.name), "{what}");
        }
        cells += 1;
    }
    cells
}

/// Every operation on keys, for every kind of client and key, through a leader and a follower; then all other routes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_client_may_do_exactly_what_its_permissions_say() {
    let cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader);
    let names = || vec!["orders/".to_owned(), "config".to_owned()];
    let wanted = [
        ("reader", Principal { read: names(), ..Principal::default() }),
        ("writer", Principal { write: names(), ..Principal::default() }),
        ("both", Principal { read: names(), write: names(), ..Principal::default() }),
        ("reads-all", Principal { read_all: true, ..Principal::default() }),
        ("writes-all", Principal { write_all: true, ..Principal::default() }),
        ("auditor", Principal { audit: true, ..Principal::default() }),
        ("watcher", Principal { status: true, ..Principal::default() }),
        ("nothing", Principal::default()),
    ];
    let mut clients = vec![Caller { name: "no token", token: None, may: Principal::default() }];
    for (seed, (name, may)) in (1_u8..).zip(wanted) {
        let principal = Principal { name: name.to_owned(), ..may.clone() };
        let (_, token) = admit(node, seed, principal).await;
        clients.push(Caller { name, token: Some(token), may });
    }
    let (id, token) =
        admit(node, 99, Principal { read_all: true, write_all: true, ..named("gone") }).await;
    change(node, vec![AccessChange::Remove { id }]).await;
    clients.push(Caller { name: "removed", token: Some(token), may: Principal::default() });

    let keys = [
        "orders/7",
        "orders/",
        "orders/a/b",
        "ordersx/1",
        "orders",
        "config",
        "config/a",
        "Orders/7",
        "orders%2F7",
        "stock/7",
    ];
    // The store tests which keys a name covers. For the routes, a key below a prefix, one beside it and a single one suffice.
    let is_chosen = |(_, key): &(usize, &str)| {
        scaled(matches!(*key, "orders/7" | "ordersx/1" | "config"), true)
    };
    let follower = cluster.all_but(leader)[0];
    let mut cells = 0;
    for through in variants(1, [leader, follower]) {
        let server = TestServer::over(cluster.node(through)).await;
        for client in &clients {
            let token = client.token.as_ref();
            for (place, key) in keys.into_iter().enumerate().filter(is_chosen) {
                let reads = covers(client.may.read_all, &client.may.read, key);
                let writes = covers(client.may.write_all, &client.may.write, key);
                let audits = client.may.audit;
                // Both encodings of a key in a path.
                let path = match place % 2 {
                    0 => format!("/v1/keys/{}", key.replace('%', "%25").replace('/', "%2F")),
                    _ => format!("/v1/keys/{}", URL_SAFE_NO_PAD.encode(key)),
                };
                let query = if place % 2 == 0 { "" } else { "?key_encoding=base64url" };
                // All keys that begin with a key under `orders/` are below it, too.
                let lists = client.may.read_all || (reads && key.starts_with("orders/"));
                let encoded = key.replace('%', "%25").replace('/', "%2F");
                let one = json!({ "keys": [key] }).to_string();
                let receipts = json!({ "entries": [{ "key": key }] }).to_string();
                let puts = json!({ "operations": [{ "put": { "key": key, "value": "1" } }] });
                let checks = json!({ "operations": [
                    { "put": { "key": "orders/checked", "value": "1" } },
                    { "check": { "key": key, "if_index": 1 } },
                ] });
                let checks_allowed =
                    covers(client.may.write_all, &client.may.write, "orders/checked")
                        && (reads || writes);
                let line = json!({ "key": key, "value": "1" }).to_string();
                for (method, target, body, allowed) in [
                    ("GET", format!("{path}{query}"), None, reads),
                    ("HEAD", format!("{path}{query}"), None, reads),
                    ("PUT", format!("{path}{query}"), Some("1".to_owned()), writes),
                    ("DELETE", format!("{path}{query}"), None, writes),
                    ("GET", format!("{path}/history{query}"), None, reads || audits),
                    ("GET", format!("{path}/receipt{query}"), None, reads),
                    ("GET", format!("/v1/keys?prefix={encoded}"), None, lists || audits),
                    ("GET", format!("/v1/watch?from=999999999&prefix={encoded}"), None, lists),
                    ("POST", "/v1/keys:get".to_owned(), Some(one), reads),
                    ("POST", "/v1/receipts".to_owned(), Some(receipts), reads),
                    ("POST", "/v1/transactions".to_owned(), Some(puts.to_string()), writes),
                    (
                        "POST",
                        "/v1/transactions".to_owned(),
                        Some(checks.to_string()),
                        checks_allowed,
                    ),
                    ("POST", "/v1/entries".to_owned(), Some(line), writes),
                ] {
                    let reply = patiently(&server, token, method, &target, body.as_deref()).await;
                    // A line of an upload fails alone, if the client may write at all.
                    let status = match reply.text() {
                        text if text.contains("\"forbidden\"") => 403,
                        text if text.contains("\"unauthorized\"") => 401,
                        _ => reply.status,
                    };
                    let expected = match (allowed, is_unknown(client.name)) {
                        (true, _) => None,
                        (false, true) => Some(401),
                        (false, false) => Some(403),
                    };
                    let found = Some(status).filter(|status| matches!(status, 401 | 403));
                    assert_eq!(
                        found,
                        expected,
                        "{} {method} {target} for {key} through {through}: {}",
                        client.name,
                        reply.text()
                    );
                    cells += 1;
                }
            }
            cells += check_other_routes(&server, client).await;
        }
    }
    assert!(cells > scaled(600, 2_500), "{cells} cells");
}

/// Writers go on through a follower and the leader while their principal is removed, and leadership moves.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_entry_of_a_principal_follows_its_removal() {
    let cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    for seed in 1..=scaled(1, 3_u8) {
        let (id, token) =
            admit(cluster.node(leader), seed, below_orders(&format!("p{seed}"))).await;
        let gone = Arc::new(AtomicBool::new(false));
        let credential =
            cluster.node(leader).base().access().await.unwrap().identify(&token.hash(), 0).unwrap();
        let writers: Vec<_> = cluster
            .ids()
            .into_iter()
            .map(|through| {
                let (node, gone) = (cluster.node(through).clone(), Arc::clone(&gone));
                tokio::spawn(async move {
                    let mut written = 0;
                    loop {
                        // Read first: a write that begins behind the answer to the removal must fail.
                        let begun_after = gone.load(Ordering::SeqCst);
                        let writer = Writer::Principal(credential);
                        match node.append(Write { writer, ..put("orders/1", "v") }).await {
                            Ok(_) => {
                                assert!(!begun_after, "a write of a removed principal was taken");
                                written += 1;
                            }
                            Err(AppendError::NotAllowed(_)) => return written,
                            Err(_) => {}
                        }
                    }
                })
            })
            .collect();
        eventually("the writers write", async || {
            let node = cluster.node(leader);
            node.base().applied_size().get() > id + 50
        })
        .await;
        let removed = change(cluster.node(leader), vec![AccessChange::Remove { id }]).await[0];
        gone.store(true, Ordering::SeqCst);
        for writer in writers {
            assert!(writer.await.unwrap() > 0);
        }
        let (size, _) = cluster.same_everywhere().await;
        let author = format!("p{id}");
        for index in removed..size.get() {
            let entry = cluster.node(leader).entry(LeafIndex::new(index)).unwrap().unwrap();
            assert_ne!(
                Leaf::parse(&entry.leaf).unwrap().author,
                author.as_bytes(),
                "entry {index}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_token_that_counts_opens_the_ledger() {
    let server = TestServer::start().await;
    let (id, token) = admit(&server.node, 1, below_orders("shop")).await;
    let header = format!("Bearer {}", token.reveal());
    let get = "/v1/keys/orders%2F1";
    for (headers, status) in [
        (vec![("authorization", header.as_str())], 404),
        (vec![("authorization", header.as_str()), ("authorization", header.as_str())], 400),
        (vec![("authorization", "Bearer scribe_x")], 401),
        (vec![("authorization", "Basic c2hvcDpzaG9w")], 401),
        // Names that a client or a proxy claims.
        (vec![("x-forwarded-user", "shop"), ("x-forwarded-for", "127.0.0.1")], 401),
        (vec![("cookie", header.as_str())], 401),
    ] {
        let reply = server.send("GET", get, &headers, None).await;
        assert_eq!(reply.status, status, "{headers:?} {}", reply.text());
        assert_eq!(reply.header("www-authenticate").is_some(), status == 401);
        assert!(!reply.text().contains(&token.reveal()[10..]), "an answer repeats a token");
    }
    let url = format!("{get}?token={}", token.reveal());
    assert!(matches!(server.get(&url).await.status, 400 | 401));

    // An end in the past counts at once, whatever the clocks did.
    let ended = AccessToken { sha256: token.hash().into(), expires_ms: Some(1) };
    let principal = Principal { tokens: vec![ended], ..below_orders("shop") };
    change(&server.node, vec![AccessChange::Set { id, principal }]).await;
    let refused = send(&server, Some(&token), "GET", get, None).await;
    assert!(
        refused.problem(401, "unauthorized")["detail"]
            .as_str()
            .unwrap()
            .contains("`shop` has expired")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn authentication_stays_enabled_without_principals_and_after_a_restart() {
    let mut ledger = TestLedger::start().await;
    ledger.put("orders/1", "before").await;
    let (id, _) = admit(&ledger.node, 1, below_orders("shop")).await;
    change(&ledger.node, vec![AccessChange::Remove { id }]).await;
    ledger.restart().await;
    let server = TestServer::over(&ledger.node).await;
    server.get("/v1/keys/orders%2F1").await.problem(401, "unauthorized");
    server.put("/v1/keys/orders%2F1", b"x").await.problem(401, "unauthorized");
    let refused = ledger.node.append(put("orders/1", "x")).await;
    assert!(matches!(refused, Err(AppendError::NotAllowed(_))), "{refused:?}");
}

/// An answer under an idempotency key belongs to the client that wrote, and only while that client may write.
#[tokio::test(flavor = "multi_thread")]
async fn replayed_answers_are_for_the_writer_alone() {
    let server = TestServer::start().await;
    let with_key = |token: Option<&Token>| {
        let bearer = token.map(|token| format!("Bearer {}", token.reveal()));
        let server = &server;
        async move {
            let mut headers = vec![("idempotency-key", "k")];
            headers.extend(bearer.as_ref().map(|bearer| ("authorization", bearer.as_str())));
            server.send("PUT", "/v1/keys/orders%2F1", &headers, Some(b"1")).await
        }
    };
    let first = with_key(None).await.json()["index"].clone();
    let (id, shop) = admit(&server.node, 1, below_orders("shop")).await;
    // A retry of a client that got its token meanwhile.
    let retried = with_key(Some(&shop)).await.json();
    assert_eq!((&retried["index"], &retried["replayed"]), (&first, &json!(true)));
    let (_, other) = admit(&server.node, 2, below_orders("other")).await;
    let headers = |token: &Token| format!("Bearer {}", token.reveal());
    let send_as = async |token: &Token, value: &[u8]| {
        let bearer = headers(token);
        let headers = [("idempotency-key", "same"), ("authorization", bearer.as_str())];
        server.send("PUT", "/v1/keys/orders%2F2", &headers, Some(value)).await
    };
    let one = send_as(&shop, b"1").await.json()["index"].clone();
    let two = send_as(&other, b"2").await;
    assert_eq!(two.status, 201, "another client's key is another key: {}", two.text());
    assert_eq!(send_as(&shop, b"1").await.json()["index"], one);
    let without = Principal { write: Vec::new(), ..below_orders("shop") };
    let tokens = vec![AccessToken { sha256: shop.hash().into(), expires_ms: None }];
    change(
        &server.node,
        vec![AccessChange::Set { id, principal: Principal { tokens, ..without } }],
    )
    .await;
    send_as(&shop, b"1").await.problem(403, "forbidden");
    // The leader, too: another node may not know the change yet.
    let credential = server.node.base().access().await.unwrap().identify(&shop.hash(), 0).unwrap();
    let writer = Writer::Principal(credential);
    let again = Write { writer, idempotency_key: Some("same".to_owned()), ..put("orders/2", "1") };
    let refused = server.node.append(again).await;
    assert!(matches!(refused, Err(AppendError::NotAllowed(_))), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cursor_of_another_client_leads_nowhere_else() {
    let server = TestServer::start().await;
    for key in ["a", "orders%2F1", "orders%2F2", "z"] {
        server.must_put(key, b"1").await;
    }
    let (_, all) = admit(&server.node, 1, Principal { read_all: true, ..named("all") }).await;
    let (_, shop) = admit(&server.node, 2, below_orders("shop")).await;
    let page = send(&server, Some(&all), "GET", "/v1/keys?limit=1", None).await.json();
    let cursor = page["next"].as_str().unwrap();
    let target = format!("/v1/keys?cursor={cursor}");
    send(&server, Some(&shop), "GET", &target, None).await.problem(403, "forbidden");
    let own = format!("/v1/keys?prefix=orders%2F&cursor={cursor}");
    send(&server, Some(&shop), "GET", &own, None).await.problem(400, "invalid_argument");
    for outside in
        ["start=orders%2F", "prefix=orders", "prefix=orders%2F&start=a&end=z", "end=orders0"]
    {
        let reply = send(&server, Some(&shop), "GET", &format!("/v1/keys?{outside}"), None).await;
        assert_eq!(reply.status == 200, outside.starts_with("prefix=orders%2F"), "{outside}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_ends_before_anything_behind_the_removal() {
    let server = TestServer::start().await;
    let (id, shop) = admit(&server.node, 1, below_orders("shop")).await;
    let bearer = format!("Bearer {}", shop.reveal());
    let headers = [("authorization", bearer.as_str())];
    let mut connection = server.connect().await;
    connection.write(&request("GET", "/v1/watch?from=0&prefix=orders%2F", &headers, None)).await;
    assert_eq!(connection.head().await.status, 200);
    let operator = Writer::Operator(1);
    server.node.append(Write { writer: operator, ..put("orders/1", "seen") }).await.unwrap();
    assert!(connection.read_until(b"\"orders/1\"").await.is_some());
    change(&server.node, vec![AccessChange::Remove { id }]).await;
    server.node.append(Write { writer: operator, ..put("orders/2", "hidden") }).await.unwrap();
    let end = connection.read_until(b"\"unauthorized\"");
    let end = tokio::time::timeout(Duration::from_secs(30), end).await.expect("the watch goes on");
    let rest = end.expect("the reason of the end");
    assert!(!String::from_utf8_lossy(&rest).contains("hidden"));
}

#[tokio::test(flavor = "multi_thread")]
async fn public_level_says_what_needs_no_token_and_what_caches_may_share() {
    let server = TestServer::start().await;
    server.put("/v1/keys/a?wait=published", b"v").await;
    let (_, auditor) = admit(&server.node, 1, Principal { audit: true, ..named("auditor") }).await;
    let files = ["/checkpoint", "/tile/0/000.p/1", "/tile/entries/000.p/1"];
    for (public, open) in [(Public::Nothing, 0), (Public::Proofs, 2), (Public::Names, 3)] {
        change(&server.node, vec![AccessChange::Ledger { closed: true, public }]).await;
        for (place, file) in files.into_iter().enumerate() {
            let stranger = server.get(file).await;
            assert_eq!(stranger.status, if place < open { 200 } else { 401 }, "{public:?} {file}");
            let known = send(&server, Some(&auditor), "GET", file, None).await;
            let cache = known.header("cache-control").unwrap();
            let expected = if place < open { "public" } else { "private" };
            assert!(cache.starts_with(expected), "{public:?} {file}: {cache}");
        }
        server.get("/v1/keys/a").await.problem(401, "unauthorized");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_hold_for_one_client_and_not_for_others() {
    let server = TestServer::start().await;
    let slow = Principal { requests_per_second: Some(1), ..below_orders("slow") };
    let (_, slow) = admit(&server.node, 1, slow).await;
    let small = Principal { write_bytes_per_day: Some(1_000), ..below_orders("small") };
    let (_, small) = admit(&server.node, 2, small).await;
    let get = "/v1/keys/orders%2F1";
    let statuses = async |token: Option<&Token>, count: usize| {
        let mut found = Vec::new();
        for _ in 0..count {
            found.push(send(&server, token, "GET", get, None).await);
        }
        found
    };
    let replies = statuses(Some(&slow), 4).await;
    let limited = replies.iter().find(|reply| reply.status == 429).expect("a limit");
    assert!(limited.header("retry-after").is_some(), "{}", limited.text());
    assert_eq!(send(&server, Some(&small), "GET", get, None).await.status, 404);

    let value = "v".repeat(600);
    let put = async || send(&server, Some(&small), "PUT", get, Some(&value)).await;
    assert_eq!(put().await.status, 201);
    let value = "w".repeat(600);
    let refused = send(&server, Some(&small), "PUT", get, Some(&value)).await;
    assert!(refused.problem(429, "rate_limited")["retry_after_ms"].as_u64().unwrap() > 1_000);

    // A flood of wrong tokens is slowed, writes nothing, and locks out no good token.
    let size = server.node.base().applied_size();
    let wrong = Token::from_random(&[77; 64]).unwrap();
    // All at once: one after another, a busy machine stays below the limit.
    let flood = futures::future::join_all((0..50).map(|_| statuses(Some(&wrong), 6))).await;
    let replies = Vec::from_iter(flood.into_iter().flatten());
    assert!(replies.iter().any(|reply| reply.status == 429));
    assert!(replies.iter().all(|reply| matches!(reply.status, 401 | 429)));
    assert_eq!(send(&server, Some(&small), "GET", get, None).await.status, 200);
    assert_eq!(server.node.base().applied_size(), size);
}

/// A request whose body comes slowly is checked by the rules at its end, too.
#[tokio::test(flavor = "multi_thread")]
async fn slow_request_learns_nothing_after_the_rules_changed() {
    let server = TestServer::start().await;
    server.must_put("orders%2F1", b"old").await;
    let begin = async |head: String| {
        let mut connection = server.connect().await;
        let head = format!("{head}host: localhost\r\ncontent-type: application/json\r\n");
        connection.write(head.as_bytes()).await;
        connection
    };
    // While authentication is disabled, this machine may ask for a join token.
    let mut joins = begin("POST /v1/cluster/tokens HTTP/1.1\r\n".to_owned()).await;
    joins.write(b"content-length: 2\r\n\r\n{").await;
    let watch = "GET /v1/watch HTTP/1.1\r\n".to_owned();
    let mut watch = begin(watch).await;
    watch.write(b"\r\n").await;
    assert_eq!(watch.head().await.status, 200);
    let names = AccessChange::Ledger { closed: false, public: Public::Names };
    change(&server.node, vec![names]).await;
    let (id, shop) = admit(&server.node, 1, below_orders("shop")).await;

    let bearer = shop.reveal();
    let head = format!("POST /v1/keys:get HTTP/1.1\r\nauthorization: Bearer {bearer}\r\n");
    let mut reads = begin(head).await;
    let body = r#"{"keys":["orders/1"]}"#;
    reads.write(format!("content-length: {}\r\n\r\n{{", body.len()).as_bytes()).await;
    eventually("the request has begun", async || server.node.access_in_memory().is_some()).await;
    change(&server.node, vec![AccessChange::Remove { id }]).await;
    let operator = Writer::Operator(1);
    server.node.append(Write { writer: operator, ..put("orders/1", "new") }).await.unwrap();
    reads.write(&body.as_bytes()[1..]).await;
    reads.reply(false).await.problem(401, "unauthorized");
    joins.write(b"}").await;
    joins.reply(false).await.problem(401, "unauthorized");
    let rest = watch.read_until(b"\"unauthorized\"").await.expect("the reason of the end");
    assert!(!String::from_utf8_lossy(&rest).contains("new"));
}

/// A write that repeats the newest value is answered with that version, but only to its author: to others, the answer
/// would tell the value.
#[tokio::test(flavor = "multi_thread")]
async fn writer_without_the_permission_to_read_cannot_guess_values() {
    let server = TestServer::start().await;
    let (_, one) = admit(&server.node, 1, below_orders("one")).await;
    let only_writes = Principal { read: Vec::new(), ..below_orders("two") };
    let (_, two) = admit(&server.node, 2, only_writes).await;
    let pin = async |token: &Token| {
        send(&server, Some(token), "PUT", "/v1/keys/orders%2Fpin", Some("1234")).await.json()
    };
    let first = pin(&one).await["index"].clone();
    assert_eq!(pin(&one).await["index"], first, "a proxy that repeats a request");
    let guessed = pin(&two).await;
    assert!(guessed["replayed"].is_null() && guessed["index"] != first, "{guessed}");
    let guess = json!({ "operations": [
        { "put": { "key": "orders/1", "value": "1" } },
        { "check": { "key": "stock/1", "if_index": 7 } },
    ] });
    let guess = guess.to_string();
    let refused = send(&server, Some(&two), "POST", "/v1/transactions", Some(&guess)).await;
    refused.problem(403, "forbidden");
}

/// An entry is checked by its own key, also where the request names only an index, and when the key is deleted.
#[tokio::test(flavor = "multi_thread")]
async fn entry_asked_for_by_index_needs_the_permission_to_its_key() {
    let server = TestServer::start().await;
    let stock = server.must_put("stock%2F1", b"secret").await;
    let order = server.must_put("orders%2F1", b"1").await;
    server.send("DELETE", "/v1/keys/stock%2F1", &[], None).await;
    let (_, shop) = admit(&server.node, 1, below_orders("shop")).await;
    for (target, status) in [
        (format!("/v1/entries/{order}"), 200),
        (format!("/v1/entries/{stock}"), 403),
        (format!("/v1/entries/{}", order + 1), 403),
        (format!("/v1/keys/orders%2F1?index={stock}"), 404),
        ("/v1/keys/stock%2F1/history".to_owned(), 403),
        // The answer does not tell whether a key was deleted, or never was.
        ("/v1/keys/stock%2F1".to_owned(), 403),
        ("/v1/keys/stock%2F2".to_owned(), 403),
    ] {
        let reply = send(&server, Some(&shop), "GET", &target, None).await;
        assert_eq!(reply.status, status, "{target}: {}", reply.text());
        assert!(!reply.text().contains("stock") || target.contains("stock"), "{}", reply.text());
    }
}

/// A node that is cut off cannot know what was revoked meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_a_majority_answers_only_reads_that_may_be_stale() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let (_, auditor) = admit(
        cluster.node(leader),
        1,
        Principal { read_all: true, status: true, ..named("auditor") },
    )
    .await;
    cluster.same_everywhere().await;
    let alone = cluster.all_but(leader)[0];
    let server = TestServer::over(cluster.node(alone)).await;
    assert_eq!(send(&server, Some(&auditor), "GET", "/v1/entries/0", None).await.status, 200);
    for other in cluster.all_but(alone) {
        cluster.stop(other).await;
    }
    eventually("the node knows that it is cut off", async || {
        send(&server, Some(&auditor), "GET", "/v1/entries/0", None).await.status == 503
    })
    .await;
    for stale in ["/v1/entries/0?consistency=stale", "/metrics", "/v1/cluster"] {
        assert_eq!(send(&server, Some(&auditor), "GET", stale, None).await.status, 200, "{stale}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn token_does_not_live_longer_on_a_clock_that_was_set_back() {
    let clock = Arc::new(Off::default());
    let ledger = TestLedger::start_with(|options| options.world = world(&clock)).await;
    let server = TestServer::over(&ledger.node).await;
    let (id, token) = admit(&ledger.node, 1, below_orders("shop")).await;
    clock.set(-60 * MINUTE);
    let ended = SystemClock.now_ms() - 10_000;
    let tokens = vec![AccessToken { sha256: token.hash().into(), expires_ms: Some(ended) }];
    let principal = Principal { tokens, ..below_orders("shop") };
    change(&ledger.node, vec![AccessChange::Set { id, principal }]).await;
    let get = send(&server, Some(&token), "GET", "/v1/keys/orders%2F1", None).await;
    get.problem(401, "unauthorized");
}

#[tokio::test(flavor = "multi_thread")]
async fn access_is_taken_away_also_while_the_disk_is_full() {
    let mut ledger = TestLedger::start().await;
    let (id, token) = admit(&ledger.node, 1, below_orders("shop")).await;
    ledger.options.disk_reserve_bytes = u64::MAX;
    ledger.restart().await;
    let server = TestServer::over(&ledger.node).await;
    let write = async || send(&server, Some(&token), "PUT", "/v1/keys/orders%2F1", Some("1")).await;
    eventually("the disk counts as full", async || write().await.status == 507).await;
    change(&ledger.node, vec![AccessChange::Remove { id }]).await;
    write().await.problem(401, "unauthorized");
}

/// The operator's socket: the only way to change access, and open to the node's user alone.
#[tokio::test(flavor = "multi_thread")]
async fn access_is_changed_through_the_socket_beside_the_keys() {
    let ledger = TestLedger::start().await;
    let key_dir = ledger.options.key_dir.clone();
    let options = HttpOptions { key_dir: Some(key_dir.clone()), ..HttpOptions::default() };
    let server = TestServer::over_with(&ledger.node, options).await;
    let socket = key_dir.join("operator.sock");
    let operator = Client::builder("http://localhost").socket(&socket).build().unwrap();
    eventually("the socket answers", async || operator.access().await.is_ok()).await;
    let mode =
        std::os::unix::fs::PermissionsExt::mode(&std::fs::metadata(&socket).unwrap().permissions());
    assert_eq!(mode & 0o777, 0o600);
    let add = AccessRequest {
        if_epoch: 0,
        changes: vec![AccessChange::Add(below_orders("shop"))],
        keep_open: false,
    };
    let body = serde_json::to_string(&add).unwrap();
    // Even from this machine, and while authentication is disabled.
    send(&server, None, "POST", "/v1/access", Some(&body)).await.problem(403, "forbidden");
    let changed = operator.change_access(&add).await.unwrap();
    assert_eq!(changed.in_force, [1]);
    // Another operator was faster.
    let error = operator.change_access(&add).await.unwrap_err();
    assert_eq!(error.code(), Some(scribe_client::ErrorCode::ConditionFailed));
    operator.put("stock/1", "by the operator").send().await.unwrap();
    let size = ledger.node.base().applied_size();
    let entry = ledger.node.latest(b"stock/1", size).unwrap().unwrap();
    assert_eq!(Leaf::parse(&entry.leaf).unwrap().author, b"n1");
    let log = operator.access_log().await.unwrap();
    assert_eq!(log.changes.len(), 2, "the principal, and that the ledger was closed");
    drop(server);
    assert!(!socket.exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_access_entry_names_the_member_that_is_down() {
    let mut cluster = TestCluster::new(3).await;
    let gone = cluster.follower().await;
    cluster.stop(gone).await;
    let request = AccessRequest {
        if_epoch: 0,
        changes: vec![AccessChange::Add(below_orders("shop"))],
        keep_open: false,
    };
    let changed = cluster.node(cluster.leader().await).change_access(request, 0).await.unwrap();
    assert_eq!((changed.in_force.len(), changed.unsure), (2, vec![gone]));
}

/// Where a token stands in a file or below a directory.
fn tokens_in(path: &Path) -> Vec<String> {
    if path.is_dir() {
        let entries = std::fs::read_dir(path).unwrap().flatten();
        return entries.flat_map(|entry| tokens_in(&entry.path())).collect();
    }
    let bytes = std::fs::read(path).unwrap_or_default();
    let tokens = memchr::memmem::find_iter(&bytes, b"scribe_")
        .filter_map(|at| bytes.get(at..at + 45))
        .filter(|found| std::str::from_utf8(found).is_ok_and(|text| text.parse::<Token>().is_ok()));
    tokens.map(|_| path.display().to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_file_of_a_node_holds_a_token() {
    let ledger = TestLedger::start().await;
    let server = TestServer::over(&ledger.node).await;
    let (_, token) = admit(&ledger.node, 1, below_orders("shop")).await;
    for target in ["/v1/keys/orders%2F1", "/v1/keys/stock%2F1"] {
        send(&server, Some(&token), "PUT", target, Some("1")).await;
    }
    drop(server);
    ledger.node.shutdown().await;
    assert_eq!(tokens_in(ledger.directory.path()), Vec::<String>::new());
    // The search finds a token that is there.
    std::fs::write(ledger.directory.path().join("planted"), format!("x{} ", token.reveal()))
        .unwrap();
    assert_eq!(tokens_in(ledger.directory.path()).len(), 1);
}
