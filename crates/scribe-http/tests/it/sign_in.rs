//! JWTs as credentials. `tests/interop/sign-in` has real providers, a browser and the four clients.

mod customers;
mod fetched_keys;
mod recorded_reads;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use scribe_client::wire::{AccessChange, Principal};
use scribe_node::node::Node;
use scribe_rig::jwt::Signer;
use serde_json::{Value, json};

use crate::access_support::{APP, AUDIENCE, app, try_apply, with};
use crate::access_support::{change, named};
use crate::clocks::{MINUTE, Off, world};
use crate::support::{Reply, TestServer, chunk, request};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::TestLedger;

/// The change that gives a principal one identity, by default of `app`.
fn identity(principal: &str, more: &Value) -> Value {
    json!({ "identities": { "principal": principal, "identities": [with(json!({ "issuer": "app" }), more)] } })
}

async fn apply(node: &Node, principals: Value, changes: Value) -> u64 {
    try_apply(node, principals, changes).await.unwrap()
}

/// Of a token of `app` for `sub` ann, which lives ten minutes.
fn claims(node: &Node, more: &Value) -> Value {
    let now = node.base().later_time_ms() / 1_000;
    with(json!({ "iss": APP, "aud": AUDIENCE, "sub": "ann", "iat": now, "exp": now + 600 }), more)
}

fn token(node: &Node, more: &Value) -> String {
    Signer::new(1).sign(&claims(node, more))
}

/// Waits while the address sends too many wrong tokens. `line` is like `GET /v1/keys`.
async fn ask(server: &TestServer, token: &str, line: &str, body: Option<&Value>) -> Reply {
    let (method, target) = line.split_once(' ').unwrap();
    let (bearer, body) = (format!("Bearer {token}"), body.map(Value::to_string));
    let headers = [("authorization", bearer.as_str()), ("content-type", "application/json")];
    let mut last = None;
    eventually("the request is within the limit", async || {
        last.insert(server.send(method, target, &headers, body.as_deref().map(str::as_bytes)).await)
            .status
            != 429
    })
    .await;
    last.unwrap()
}

/// A ledger whose principal `shop` reads and writes `t/`, with the identity `sub` = ann.
async fn shop() -> (TestLedger, TestServer, Arc<Off>) {
    let clock = Arc::new(Off::default());
    let ledger = TestLedger::start_with(|options| options.world = world(&clock)).await;
    ledger.put("t/a", "secret value").await;
    let shop = json!([{ "name": "shop", "read": ["t/"], "write": ["t/"] }]);
    apply(
        &ledger.node,
        shop,
        json!([app(&json!({})), identity("shop", &json!({ "claims": { "/sub": "ann" } }))]),
    )
    .await;
    let server = TestServer::over(&ledger.node).await;
    (ledger, server, clock)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_that_is_wrong_in_any_way_gets_401_and_is_not_repeated() {
    let (ledger, server, _) = shop().await;
    let (node, own, other) = (&ledger.node, Signer::new(1), Signer::new(2));
    let second =
        app(&json!({ "name": "second", "url": "https://second.example", "keys": [other.jwk()] }));
    apply(
        node,
        json!([{ "name": "customers", "read": ["t/"] }]),
        json!([second, identity("customers", &json!({ "narrow": "/org" }))]),
    )
    .await;
    let (good, now) = (claims(node, &json!({})), node.base().later_time_ms() / 1_000);
    for more in
        [json!({}), json!({ "aud": ["other", AUDIENCE] }), json!({ "iat": null, "nbf": now + 30 })]
    {
        assert_eq!(
            ask(&server, &token(node, &more), "GET /v1/keys/t%2Fa", None).await.text(),
            "secret value"
        );
    }

    let headed = |more: Value| own.sign_with(&with(json!({ "alg": "EdDSA" }), &more), &good);
    let claiming = |more: Value| token(node, &more);
    let customer = |org: Value| token(node, &json!({ "sub": "bob", "org": org }));
    let unsigned = headed(json!({ "alg": "none" }));
    let parts = |token: &str| Vec::from_iter(token.split('.').map(str::to_owned));
    let (of_ann, of_bob) = (parts(&own.sign(&good)), parts(&claiming(json!({ "sub": "bob" }))));
    for (wrong, words) in [
        (unsigned[..=unsigned.rfind('.').unwrap()].to_owned(), "`alg` is \"none\""),
        (headed(json!({ "alg": "HS256" })), "`alg` is \"HS256\""),
        (headed(json!({ "alg": "ES256" })), "no key of the issuer"),
        (other.sign(&good), "no key of the issuer `app`"),
        (format!("{}.{}.{}", of_ann[0], of_ann[1], of_bob[2]), "no key of the issuer `app`"),
        (other.sign_with(&json!({ "alg": "EdDSA", "jwk": other.jwk() }), &good), "has `jwk`"),
        (headed(json!({ "jku": "https://app.example/keys" })), "has `jku`"),
        (headed(json!({ "crit": ["x"], "x": 1 })), "has `crit`"),
        (headed(json!({ "typ": "logout+jwt" })), "`typ` is"),
        (claiming(json!({ "iss": format!("{APP}/") })), "no such issuer"),
        (claiming(json!({ "aud": "other" })), "`aud` is \"other\""),
        (claiming(json!({ "aud": null })), "`aud` must be"),
        (claiming(json!({ "exp": null })), "`exp` must be"),
        (claiming(json!({ "exp": (now + 600).to_string() })), "`exp` must be"),
        (claiming(json!({ "exp": now - 61 })), "has expired"),
        (claiming(json!({ "exp": now + 3_600 })), "allows 900"),
        (claiming(json!({ "iat": now - 3_600 })), "allows 900"),
        (claiming(json!({ "nbf": now + 300 })), "ahead of the node's clock"),
        (claiming(json!({ "sub": "Ann" })), "its claim /sub is \"Ann\""),
        (claiming(json!({ "sub": ["ann"] })), "`sub` must be a text"),
        (claiming(json!({ "filler": "x".repeat(10_700) })), "at most 14336 bytes"),
        (claiming(json!({ "sub": "bob" })), "it has no claim /org"),
        (customer(json!("")), "the claim /org must be"),
        (customer(json!("c1/../c2")), "the claim /org must be"),
        (customer(json!("c".repeat(65))), "the claim /org must be"),
        (customer(json!(["c1"])), "the claim /org must be"),
        (customer(json!(1)), "the claim /org must be"),
        ("an-opaque.access-token-of-a-provider".to_owned(), "a JWT is two JSON objects"),
    ] {
        let reply = ask(&server, &wrong, "GET /v1/keys/t%2Fa", None).await;
        let problem = reply.problem(401, "unauthorized");
        assert!(problem["detail"].as_str().unwrap().contains(words), "{words}: {problem}");
        assert!(
            wrong.split('.').all(|part| part.is_empty() || !reply.text().contains(part)),
            "{problem}"
        );
    }
    let many_groups = claiming(json!({ "sub": "bob", "_claim_names": { "groups": "src1" } }));
    let problem = ask(&server, &many_groups, "GET /v1/keys/t%2Fa", None).await.json();
    assert!(problem["hint"].as_str().unwrap().contains("left the groups out"), "{problem}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_expires_on_an_open_connection_in_a_watch_and_in_an_upload() {
    let (ledger, server, clock) = shop().await;
    let bearer = format!("Bearer {}", token(&ledger.node, &json!({})));
    let signed = ("authorization", bearer.as_str());
    let read = request("GET", "/v1/keys/t%2Fa", &[signed], None);
    let (mut connection, mut watch, mut upload) =
        (server.connect().await, server.connect().await, server.connect().await);
    connection.write(&read).await;
    assert_eq!(connection.reply(false).await.status, 200);
    watch.write(&request("GET", "/v1/watch?prefix=t/", &[signed], None)).await;
    assert_eq!(watch.head().await.status, 200);
    let streamed =
        [signed, ("content-type", "application/x-ndjson"), ("transfer-encoding", "chunked")];
    upload.write(&request("POST", "/v1/entries", &streamed, None)).await;
    upload.write(&chunk(b"{\"key\":\"t/early\",\"value\":\"1\"}\n")).await;
    eventually("the first line is written", async || ledger.value("t/early").is_some()).await;

    clock.set(12 * MINUTE);
    connection.write(&read).await;
    connection.reply(false).await.problem(401, "unauthorized");
    upload.write(&[chunk(b"{\"key\":\"t/late\",\"value\":\"1\"}\n"), chunk(b"")].concat()).await;
    assert!(upload.reply(false).await.text().contains("the token has expired"));
    assert_eq!(ledger.value("t/late"), None);
    ledger.node.append(operator_put("t/after")).await.unwrap();
    let mut events = Vec::new();
    while let Ok(Some(piece)) = watch.chunk().await {
        events.extend(piece);
    }
    let events = String::from_utf8(events).unwrap();
    assert!(events.contains("the token has expired") && !events.contains("t/after"), "{events}");
}

fn operator_put(key: &str) -> scribe_node::node::Write {
    scribe_node::node::Write {
        writer: scribe_node::node::Writer::Operator(1),
        ..crate::test_ledger::put(key, "v")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_exact_sub_writes_and_permissions_are_never_added_up() {
    let (ledger, server, _) = shop().await;
    let node = &ledger.node;
    let staff = json!([{ "name": "staff", "read": ["u/"] }]);
    apply(node, staff, json!([identity("staff", &json!({ "claims": { "/groups": "security" } }))]))
        .await;
    let id = *node.base().access().await.unwrap().principals().keys().last().unwrap();
    // As `scribe access change` of a release that knows no identities.
    let all = Principal { read: vec!["u/".to_owned()], write_all: true, ..named("staff") };
    change(node, vec![AccessChange::Set { id, principal: all }]).await;
    let eraser = scribe_proof::erasure::Action::Allow { principal: id };
    crate::erasure_support::set_rule(node, eraser, "u/").await;

    let bob = token(node, &json!({ "sub": "bob", "groups": ["sales", "security"] }));
    assert_eq!(ask(&server, &bob, "GET /v1/keys?prefix=u/", None).await.status, 200);
    let size = node.base().applied_size();
    for (line, body) in [
        ("PUT /v1/keys/u%2Fa", json!(1)),
        ("DELETE /v1/keys/u%2Fa", Value::Null),
        ("POST /v1/streams/u%2Fa", json!({})),
        (
            "POST /v1/transactions",
            json!({ "operations": [{ "put": { "key": "u/a", "value": "1" } }] }),
        ),
        ("POST /v1/entries", json!({ "key": "u/a", "value": "1" })),
        ("POST /v1/erasures", json!({ "prefix": "u/" })),
        ("POST /v1/erasures/orders", json!({})),
    ] {
        let reply = ask(&server, &bob, line, Some(&body).filter(|body| !body.is_null())).await;
        assert!(reply.problem(403, "forbidden").to_string().contains("only reads"), "{line}");
    }
    assert_eq!(node.base().applied_size(), size);

    let ann = token(node, &json!({ "groups": "security" }));
    let several = ask(&server, &ann, "GET /v1/keys/t%2Fa", None).await;
    assert_eq!((several.status, several.header("scribe-principal")), (401, Some("shop, staff")));
    let bearer = format!("Bearer {ann}");
    let mut connection = server.connect().await;
    for (principal, method, status) in
        [("shop", "PUT", 201), ("staff", "GET", 403), ("shop", "GET", 200), ("other", "GET", 401)]
    {
        let headers = [("authorization", bearer.as_str()), ("scribe-principal", principal)];
        connection
            .write(&request(method, "/v1/keys/t%2Fa", &headers, (method == "PUT").then_some(b"1")))
            .await;
        assert_eq!(connection.reply(false).await.status, status, "{principal}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_entry_follows_the_removal_of_its_identity_or_of_its_key() {
    let cluster = TestCluster::new(3).await;
    let leader = cluster.node(cluster.leader().await);
    let server = TestServer::over(cluster.node(cluster.follower().await)).await;
    let admitting =
        json!([app(&json!({})), identity("shop", &json!({ "claims": { "/sub": "ann" } }))]);
    apply(leader, json!([{ "name": "shop", "write": ["t/"] }]), admitting.clone()).await;
    let without_identity = json!({ "identities": { "principal": "shop", "identities": [] } });
    for removal in [without_identity, app(&json!({ "keys": [Signer::new(2).jwk()] }))] {
        apply(leader, json!([]), admitting.clone()).await;
        let (ann, written, is_removed) =
            (token(leader, &json!({})), AtomicU64::new(0), AtomicBool::new(false));
        let write = || async {
            loop {
                let was_removed = is_removed.load(Relaxed);
                let reply = ask(&server, &ann, "PUT /v1/keys/t%2Fa", Some(&json!(1))).await;
                written.fetch_add(u64::from(reply.status == 201), Relaxed);
                if was_removed {
                    return assert_eq!(reply.status, 401);
                }
            }
        };
        let remove = async {
            eventually("the writers run", async || written.load(Relaxed) > 20).await;
            let index = apply(leader, json!([]), json!([removal])).await;
            is_removed.store(true, Relaxed);
            index
        };
        let (_, removed_at) =
            tokio::join!(futures::future::join_all((0..8).map(|_| write())), remove);
        assert!(leader.get("t/a").await.unwrap().unwrap().index.get() < removed_at);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_links_leave_the_allowance_of_wrong_tokens_to_others() {
    let (ledger, server, _) = shop().await;
    let now = ledger.node.base().later_time_ms() / 1_000;
    let mut connection = server.connect().await;
    let mut statuses = async |token: String| {
        let read = request(
            "GET",
            "/v1/keys/t%2Fa",
            &[("authorization", &format!("Bearer {token}"))],
            None,
        );
        let mut found = std::collections::BTreeSet::new();
        for _ in 0..50 * scribe_store::limits::WRONG_TOKENS_PER_SECOND {
            connection.write(&read).await;
            if found.insert(connection.reply(false).await.status) && found.contains(&429) {
                break;
            }
        }
        Vec::from_iter(found)
    };
    assert_eq!(statuses(token(&ledger.node, &json!({ "exp": now - 100 }))).await, [401]);
    assert_eq!(statuses(token(&ledger.node, &json!({ "sub": "bob" }))).await, [401, 429]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_change_is_refused_whole_and_raises_no_level() {
    let server = TestServer::start().await;
    let (level, size) = (server.node.base().format_level(), server.node.base().applied_size());
    let fetching = |url: &str| app(&json!({ "url": url, "keys": null }));
    let by_group = identity("shop", &json!({ "claims": { "/groups": "a" } }));
    for (changes, words) in [
        (json!([app(&json!({})), identity("shop", &json!({}))]), "names only its issuer"),
        (
            json!([app(&json!({})), identity("shop", &json!({ "claims": { "/aud": AUDIENCE } }))]),
            "names only its issuer",
        ),
        (
            json!([app(&json!({})), identity("shop", &json!({ "claims": { "groups": "a" } }))]),
            "JSON Pointer",
        ),
        (
            json!([app(&json!({})), identity("shop", &json!({ "narrow": "/org" }))]),
            "reads no prefix",
        ),
        (json!([by_group]), "but there is none"),
        (
            json!([app(&json!({})), by_group, { "remove_issuer": { "name": "app" } }]),
            "but there is none",
        ),
        (json!([app(&json!({})), app(&json!({ "name": "twin" }))]), "the same url and audience"),
        (
            json!([app(
                &json!({ "keys": [with(Signer::new(1).jwk(), &json!({ "d": "c2VjcmV0" }))] })
            )]),
            "public keys",
        ),
        (json!([fetching("http://login.example")]), "must be https://"),
        (json!([fetching("https://ann:password@login.example")]), "must be https://"),
    ] {
        let refused =
            try_apply(&server.node, json!([{ "name": "shop", "read": ["config"] }]), changes).await;
        assert!(refused.as_ref().unwrap_err().to_string().contains(words), "{words}: {refused:?}");
    }
    assert_eq!(
        (server.node.base().format_level(), server.node.base().applied_size()),
        (level, size)
    );
    // A proxy before a ledger without authentication may have users of its own.
    assert_eq!(
        ask(&server, &token(&server.node, &json!({})), "PUT /v1/keys/a", Some(&json!(1)))
            .await
            .status,
        201
    );
}
