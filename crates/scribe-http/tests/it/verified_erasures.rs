//! The Rust client across an erasure: it proves "erased", and does not rely on a node's unverified statement.

use std::net::SocketAddr;

use axum::Router;
use axum::http::{Method, StatusCode, Uri};
use futures::TryStreamExt as _;
use scribe_client::verify::Watched;
use scribe_client::wire::{ErasureRequest, WatchEvent};
use scribe_client::{Client, Error, ErrorCode, Keys, MemoryPin, VerifyingClient};
use serde_json::json;

use crate::order_support::order;
use crate::support::TestServer;
use crate::test_ledger::policy;

fn verifying(server: &TestServer, addr: SocketAddr) -> VerifyingClient {
    let client = Client::new(format!("http://{addr}")).unwrap();
    VerifyingClient::new(client, policy(&server.node), MemoryPin::default()).unwrap()
}

/// A proxy that answers requests for `path` by itself: writes if `status` is 201, else reads.
async fn liar(server: &TestServer, path: &str, status: u16, body: String) -> VerifyingClient {
    let (real, path) = (server.addr, path.to_owned());
    let proxy = Router::new().fallback(async move |method: Method, uri: Uri| {
        if uri.path() == path && (method == Method::PUT) == (status == 201) {
            return (StatusCode::from_u16(status).unwrap(), body.into());
        }
        let client = scribe_client::http_builder(false, None).unwrap().no_proxy().build().unwrap();
        let response = client.get(format!("http://{real}{uri}")).send().await.unwrap();
        (response.status(), response.bytes().await.unwrap())
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, proxy).into_future());
    verifying(server, addr)
}

#[track_caller]
fn erased_by<T: std::fmt::Debug>(result: Result<T, Error>) -> u64 {
    match result {
        Err(Error::Erased(erased)) => erased.erased_by(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_read_proves_the_erasure_and_watches_cross_it() {
    let server = TestServer::start().await;
    let ledger = verifying(&server, server.addr);
    let client = ledger.client();
    let index = client.put("a/1", "secret").send().await.unwrap().index;
    let kept = client.put("a/2", "kept").send().await.unwrap().index;
    let erase = client.erase(&Keys::one(b"a/1")).tombstones(false);
    let shown = erase.clone().dry_run().send().await.unwrap();
    assert_eq!((shown.values, shown.written), (1, false));
    let by = erase.below(shown.below).send().await.unwrap().entries[0];
    client.order_erasure(&ErasureRequest::hold(&Keys::prefix(b"a/"), None)).send().await.unwrap();

    assert_eq!(client.get("a/1").send().await.unwrap_err().code(), Some(ErrorCode::Erased));
    assert_eq!(erased_by(ledger.get_verified("a/1").await), by);
    assert_eq!(erased_by(ledger.get_version_verified("a/1", index).await), by);
    assert_eq!(erased_by(ledger.latest("a/1", None).await), by);
    let history: Vec<_> = ledger.history_verified("a/1").try_collect().await.unwrap();
    assert_eq!(ledger.erasure_of(&history[0]).await.unwrap().unwrap().erased_by(), by);
    let keys = ledger.keys("a/", None).await.unwrap();
    let entries = ledger.entries_verified(&keys).await.unwrap();
    assert!(ledger.erasure_of(&entries[0]).await.unwrap().is_some());
    assert!(ledger.erasure_of(&entries[1]).await.unwrap().is_none());
    let many = client.get_many(["a/1"]).send().await.unwrap();
    assert_eq!(many.entries[0].entry.as_ref().unwrap().erased_by, Some(by));

    for prefix in ["", "a/"] {
        let watch = ledger.watch_verified().prefix(prefix).until_now();
        let values = watch.clone().open().await.unwrap().map_ok(|version| version.value);
        assert_eq!(values.try_collect::<Vec<_>>().await.unwrap(), ["kept"]);
        let all = watch.open_with_erasures().await.unwrap().map_ok(|watched| match watched {
            Watched::Erased(erased) => ("erased", erased.index().get()),
            Watched::Version(version) => ("version", version.index().get()),
            Watched::Erasure(erasure) => ("erasure", erasure.entry.index().get()),
            other => panic!("{other:?}"),
        });
        let all: Vec<_> = all.try_collect().await.unwrap();
        assert_eq!(all, [("erased", index), ("version", kept), ("erasure", by)]);
    }
    let mut plain = client.watch().from(index).open().await.unwrap();
    assert!(matches!(plain.try_next().await, Ok(Some(WatchEvent::Erased(_)))));
}

#[tokio::test(flavor = "multi_thread")]
async fn erased_without_a_covering_erasure_is_a_failed_verification() {
    let server = TestServer::start().await;
    let old = server.must_put("a", b"erased").await;
    server.must_put("b", b"erased").await;
    let earlier =
        order(&server, json!({ "action": "erase", "key": "a", "tombstones": false })).await;
    let index = server.must_put("a", b"withheld").await;
    let of_other_key = order(&server, json!({ "action": "erase", "key": "b" })).await;
    order(&server, json!({ "action": "guard", "age_ms": 3_600_000 })).await;
    let request = order(&server, json!({ "action": "erase", "key": "a" })).await;
    let hold = order(&server, json!({ "action": "hold", "key": "a" })).await;
    let honest = server.get(&format!("/v1/keys/a?index={old}")).await.json();
    let entry = server.get(&format!("/v1/entries/{index}")).await.json();

    let passed_on = liar(&server, "/v1/keys/a", 410, honest.to_string()).await;
    assert_eq!(erased_by(passed_on.get_verified("a").await), earlier);
    for by in
        [Some(earlier), Some(of_other_key), Some(request), Some(hold), Some(0), Some(999), None]
    {
        let (mut problem, mut event) = (honest.clone(), entry.clone());
        (problem["index"], problem["erased_by"], event["erased_by"]) =
            (json!(index), json!(by), json!(by));
        let reader = liar(&server, "/v1/keys/a", 410, problem.to_string()).await;
        let watcher =
            liar(&server, "/v1/watch", 200, format!("event: erased\ndata: {event}\n\n")).await;
        let mut watch = watcher.watch_verified().from(index).open().await.unwrap();
        for error in [
            reader.get_verified("a").await.unwrap_err(),
            reader.latest("a", None).await.unwrap_err(),
            watch.try_next().await.unwrap_err(),
        ] {
            assert!(
                matches!(&error, Error::Verification(why) if why.step() == "erasure"),
                "{by:?}: {error}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn write_is_erased_only_if_its_entry_can_be_that_write() {
    let server = TestServer::start().await;
    let told = server.put("/v1/keys/a", b"value").await.text();
    let by = order(&server, json!({ "action": "erase", "key": "a" })).await;
    let ledger = liar(&server, "/v1/keys/a", 201, told).await;
    let put = || ledger.client().put("a", "value");
    assert_eq!(erased_by(ledger.put_verified(put().idempotency_key("earlier")).await), by);
    let error = ledger.put_verified(put()).await.unwrap_err();
    assert!(matches!(&error, Error::Verification(why) if why.step() == "sent"), "{error}");
}
