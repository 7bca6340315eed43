//! The keys that a node fetches, from a mock issuer that counts requests.

use std::sync::Arc;

use axum::Router;
use axum::response::{IntoResponse as _, Redirect};
use axum::routing::get;
use parking_lot::Mutex;
use scribe_rig::jwt::Signer;
use serde_json::{Value, json};

use super::{app, apply, ask, claims, identity, operator_put};
use crate::clocks::{MINUTE, Off, world};
use crate::support::{TestServer, chunk, request};
use crate::test_cluster::eventually;
use crate::test_ledger::TestLedger;

#[derive(Default)]
struct IssuerDocuments {
    /// With `null`, the key set is a redirect.
    keys: Value,
    fetches: u64,
}

/// Returns its URL.
async fn start_issuer(published: &Arc<Mutex<IssuerDocuments>>) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let configuration = json!({
        "issuer": url, "jwks_uri": format!("{url}/keys"), "authorization_endpoint": "https://login.example/auth",
        "token_endpoint": "https://tokens.example:8443/a/token?b",
    });
    let published = Arc::clone(published);
    let keys = move || async move {
        let mut published = published.lock();
        published.fetches += 1;
        match &published.keys {
            Value::Null => Redirect::temporary("/moved").into_response(),
            keys => json!({ "keys": keys }).to_string().into_response(),
        }
    };
    let router = Router::new()
        .route(
            "/.well-known/openid-configuration",
            get(move || async move { configuration.to_string() }),
        )
        .route("/keys", get(keys))
        .route("/moved", get(|| async { json!({ "keys": [Signer::new(3).jwk()] }).to_string() }));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let router = router.clone();
            let service = hyper::service::service_fn(move |request| {
                tower::Service::call(&mut router.clone(), request)
            });
            tokio::spawn(
                hyper::server::conn::http1::Builder::new()
                    .serve_connection(hyper_util::rt::TokioIo::new(stream), service),
            );
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_are_fetched_sparingly_and_outlast_the_issuer_for_a_day() {
    let unknown = [
        json!({ "kty": "AKP", "alg": "ML-DSA-44", "pub": "AA" }),
        json!({ "kty": "RSA", "use": "enc" }),
        json!(7),
    ];
    let set_of = |seed| json!([&unknown[..], &[Signer::new(seed).jwk()]].concat());
    let published = Arc::new(Mutex::new(IssuerDocuments { keys: set_of(1), fetches: 0 }));
    let url = start_issuer(&published).await;
    let clock = Arc::new(Off::default());
    let mut ledger = TestLedger::start_with(|options| options.world = world(&clock)).await;
    let issuer = app(&json!({ "url": url, "keys": null, "console": true }));
    let by_sub = identity("shop", &json!({ "claims": { "/sub": "ann" } }));
    apply(&ledger.node, json!([{ "name": "shop", "read": ["t/"] }]), json!([issuer, by_sub])).await;
    let status_with = async |ledger: &TestLedger, seed| {
        let token = Signer::new(seed).sign(&claims(&ledger.node, &json!({ "iss": url })));
        ask(&TestServer::over(&ledger.node).await, &token, "GET /v1/keys?prefix=t/", None)
            .await
            .status
    };
    assert_eq!(status_with(&ledger, 1).await, 200);

    let server = TestServer::over(&ledger.node).await;
    for (target, sources) in
        [("/ui/", "'self'"), ("/ui/?state=a&code=b", "'self' https://tokens.example:8443")]
    {
        let (page, directive) = (server.get(target).await, format!("connect-src {sources};"));
        assert!(
            page.header("content-security-policy").unwrap().contains(&directive)
                && page.text().contains(&directive)
        );
    }
    drop(server);

    let began = std::time::Instant::now();
    *published.lock() = IssuerDocuments { keys: set_of(2), fetches: 0 };
    assert_eq!((status_with(&ledger, 2).await, status_with(&ledger, 1).await), (200, 401));
    for seed in 10..15 {
        assert_eq!(status_with(&ledger, seed).await, 401);
    }
    assert!((1..=1 + began.elapsed().as_secs() / 30).contains(&published.lock().fetches));

    published.lock().keys = Value::Null;
    clock.set(23 * 60 * MINUTE);
    ledger.restart().await;
    assert_eq!((status_with(&ledger, 2).await, status_with(&ledger, 3).await), (200, 503));
    let problems = ledger.node.components().access.sign_in_rules().await.unwrap().key_problems;
    assert!(problems["app"].contains("a node follows no redirect"), "{problems:?}");
    clock.set(25 * 60 * MINUTE);
    assert_eq!(status_with(&ledger, 2).await, 503);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn withdrawn_key_ends_a_watch_and_an_upload() {
    let keys = json!([Signer::new(1).jwk()]);
    let published = Arc::new(Mutex::new(IssuerDocuments { keys, fetches: 0 }));
    let url = start_issuer(&published).await;
    let clock = Arc::new(Off::default());
    let ledger = TestLedger::start_with(|options| options.world = world(&clock)).await;
    let shop = json!([{ "name": "shop", "read": ["t/"], "write": ["t/"] }]);
    let by_sub = identity("shop", &json!({ "claims": { "/sub": "ann" } }));
    apply(&ledger.node, shop, json!([app(&json!({ "url": url, "keys": null })), by_sub])).await;
    let server = TestServer::over(&ledger.node).await;
    let token_of = |seed| Signer::new(seed).sign(&claims(&ledger.node, &json!({ "iss": url })));
    let line = |key: &str| chunk(format!("{}\n", json!({ "key": key, "value": "1" })).as_bytes());

    let bearer = format!("Bearer {}", token_of(1));
    let signed = ("authorization", bearer.as_str());
    let (mut watch, mut upload) = (server.connect().await, server.connect().await);
    watch.write(&request("GET", "/v1/watch?prefix=t/", &[signed], None)).await;
    assert_eq!(watch.head().await.status, 200);
    let streamed =
        [signed, ("content-type", "application/x-ndjson"), ("transfer-encoding", "chunked")];
    upload.write(&request("POST", "/v1/entries", &streamed, None)).await;
    upload.write(&line("t/first")).await;
    eventually("the upload runs", async || ledger.value("t/first").is_some()).await;

    // Time alone ends neither request.
    clock.set(2 * MINUTE);
    upload.write(&line("t/early")).await;
    eventually("it goes on", async || ledger.value("t/early").is_some()).await;
    let mut events = String::new();
    while !events.contains("t/early") {
        events += str::from_utf8(&watch.chunk().await.unwrap().unwrap()).unwrap();
    }

    published.lock().keys = json!([Signer::new(2).jwk()]);
    assert_eq!(ask(&server, &token_of(2), "GET /v1/keys?prefix=t/", None).await.status, 200);
    upload.write(&[line("t/late"), chunk(b"")].concat()).await;
    let results = upload.reply(false).await;
    assert_eq!(ledger.value("t/late"), None);
    assert!(results.text().contains("the token's key was withdrawn"));
    ledger.node.append(operator_put("t/after")).await.unwrap();
    while let Ok(Some(piece)) = watch.chunk().await {
        assert!(!String::from_utf8_lossy(&piece).contains("t/after"));
    }
}
