//! `GET /v1/watch`: server-sent events that can be resumed.

use scribe_node::node::Change;
use scribe_scale::scaled;
use serde_json::Value;

use crate::support::{Connection, TestServer, request};
use crate::test_cluster::TestCluster;

struct Watch {
    connection: Connection,
    pending: String,
    /// Id of the last event.
    id: String,
    start_id: Option<String>,
}

/// Leaf index from the id, name, data.
type Event = (Option<u64>, String, Value);

impl Watch {
    async fn open(server: &TestServer, query: &str, headers: &[(&str, &str)]) -> Watch {
        let mut connection = server.connect().await;
        connection.write(&request("GET", &format!("/v1/watch?{query}"), headers, None)).await;
        let head = connection.head().await;
        assert_eq!(head.status, 200);
        assert_eq!(head.header("content-type"), Some("text/event-stream"));
        assert_eq!(head.header("cache-control"), Some("no-store"));
        Watch { connection, pending: String::new(), id: String::new(), start_id: None }
    }

    /// The next event, without comments and reconnection times. `None` at the end of the stream.
    async fn next(&mut self) -> Option<Event> {
        loop {
            while let Some(end) = self.pending.find("\n\n") {
                let block: String = self.pending.drain(..end + 2).collect();
                let field = |name: &str| {
                    block.lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned)
                };
                if field("event: ").as_deref() == Some("start") {
                    self.start_id = field("id: ");
                }
                if let Some(data) = field("data: ") {
                    self.id = field("id: ").unwrap_or_default();
                    let id = self.id.split('-').next().unwrap().parse().ok();
                    let data = serde_json::from_str(&data).unwrap();
                    return Some((id, field("event: ").unwrap(), data));
                }
            }
            let data = self.connection.chunk().await.ok()??;
            self.pending.push_str(std::str::from_utf8(&data).unwrap());
        }
    }

    async fn entry(&mut self) -> Value {
        let (id, name, data) = self.next().await.expect("an event");
        assert_eq!(name, "entry");
        assert_eq!(id, data["index"].as_u64());
        data
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn resumed_watch_misses_no_entry() {
    let server = TestServer::start().await;
    let first = server.must_put("a", b"1").await;
    let mut old = Watch::open(&server, &format!("from={first}"), &[]).await;
    assert_eq!(old.entry().await["value"], "1");
    let last = old.id.clone();
    let second = server.must_put("a", b"\xff").await;
    server.send("DELETE", "/v1/keys/a", &[], None).await;
    let entry = old.entry().await;
    assert_eq!((&entry["index"], &entry["value_base64"]), (&second.into(), &"/w==".into()));
    assert_eq!(old.entry().await["kind"], "delete");
    drop(old);

    // A browser repeats the URL and sends the last id.
    let headers = [("Last-Event-ID", last.as_str())];
    let mut resumed = Watch::open(&server, &format!("from={first}"), &headers).await;
    assert_eq!(resumed.entry().await["index"], second);

    // `from=0` includes the ledger's own entries.
    let mut all = Watch::open(&server, "from=0", &[]).await;
    for index in 0..=second {
        assert_eq!(all.entry().await["index"], index);
    }
    // Without `from`, the watch shows new entries only.
    let mut new = Watch::open(&server, "", &[]).await;
    let third = server.must_put("b", b"3").await;
    assert_eq!(new.entry().await["index"], third);
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_does_not_resume_in_another_ledger() {
    let (lost, restored) = (TestServer::start().await, TestServer::start().await);
    let last = lost.must_put("k", b"v1").await;
    let mut watch = Watch::open(&lost, &format!("from={last}"), &[]).await;
    watch.entry().await;
    // A repeated value would be no new version.
    let mut version = 2;
    while restored.must_put("k", format!("v{version}").as_bytes()).await <= last {
        version += 1;
    }
    let resume = [("Last-Event-ID", watch.id.as_str())];
    restored.send("GET", "/v1/watch", &resume, None).await.problem(412, "condition_failed");
    // An id of the older format has only the index.
    let index = last.to_string();
    let resume = [("Last-Event-ID", index.as_str())];
    let mut resumed = Watch::open(&restored, "", &resume).await;
    assert_eq!(resumed.entry().await["index"], last + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn filtered_watch_reports_its_progress() {
    let server = TestServer::start().await;
    let mut watch = Watch::open(&server, "from=0&prefix=a/", &[]).await;
    server.must_put("b%2F1", b"x").await;
    let match_index = server.must_put("a%2F1", b"x").await;
    let mut last = None;
    loop {
        let (id, name, data) = watch.next().await.unwrap();
        assert!(last < id);
        last = id;
        if name == "entry" {
            assert_eq!(data["index"], match_index);
            break;
        }
        assert_eq!(name, "progress");
        assert_eq!(data["index"], id.unwrap());
    }
    let skipped = server.must_put("b%2F2", b"x").await;
    loop {
        let (id, name, _) = watch.next().await.unwrap();
        assert_eq!(name, "progress");
        if id.unwrap() >= skipped {
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn filtered_watch_reports_the_end_of_its_backlog_before_any_new_entry() {
    let server = TestServer::start().await;
    server.must_put("a%2F1", b"x").await;
    let skipped = server.must_put("b%2F1", b"x").await;
    let mut watch = Watch::open(&server, "from=0&prefix=a/", &[]).await;
    watch.entry().await;
    server.must_put("a%2F2", b"x").await;
    let (id, name, _) = watch.next().await.unwrap();
    assert_eq!(name, "progress");
    assert!(id.unwrap() >= skipped);
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_leaves_out_large_values() {
    let server = TestServer::start().await;
    let mut watch = Watch::open(&server, "", &[]).await;
    server.must_put("k", &[b'v'; 64 * 1024]).await;
    server.must_put("k", &[b'v'; 64 * 1024 + 1]).await;
    assert_eq!(watch.entry().await["value"].as_str().unwrap().len(), 64 * 1024);
    let large = watch.entry().await;
    assert!(large.get("value").is_none());
    assert_eq!(large["value_length"], 64 * 1024 + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_delivers_many_entries_in_order() {
    let server = TestServer::start().await;
    let mut watch = Watch::open(&server, "prefix=k", &[]).await;
    // More than a page.
    let count = scaled(1_100, 3_000);
    let body: String =
        (0..count).map(|n| format!("{{\"key\":\"k{n}\",\"value\":\"v\"}}\n")).collect();
    server.send("POST", "/v1/entries", &[], Some(body.as_bytes())).await;
    for n in 0..count {
        let event = loop {
            let (_, name, data) = watch.next().await.unwrap();
            if name == "entry" {
                break data;
            }
        };
        assert_eq!(event["key"], format!("k{n}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_server_ends_its_watches() {
    let mut server = TestServer::start().await;
    let mut watch = Watch::open(&server, "", &[]).await;
    server.must_put("k", b"v").await;
    watch.entry().await;
    server.begin_stop();
    assert!(watch.next().await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_on_a_removed_node_ends_with_the_reason() {
    let cluster = TestCluster::new(3).await;
    let (leader, removed) = (cluster.leader().await, cluster.follower().await);
    let server = TestServer::over(cluster.node(removed)).await;
    let mut watch = Watch::open(&server, "from=0", &[]).await;
    watch.entry().await;
    let change = cluster.node(leader).components().members.administer(Change::Remove(removed));
    change.await.unwrap();
    let problem = loop {
        let (_, name, data) = watch.next().await.expect("a reason before the end");
        if name == "error" {
            break data;
        }
    };
    assert_eq!(problem["code"], "unavailable");
    assert!(watch.next().await.is_none());
    let refused = server.get("/v1/watch?from=0").await;
    refused.problem(503, "unavailable");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_watch_is_refused() {
    let server = TestServer::start().await;
    server.get("/v1/watch?from=1000000").await.problem(400, "future");
    server.get("/v1/watch?from=x").await.problem(400, "invalid_argument");
    server.get("/v1/watch?to=5").await.problem(400, "unknown_parameter");
    server
        .send("GET", "/v1/watch", &[("Last-Event-ID", "abc")], None)
        .await
        .problem(400, "invalid_argument");
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_from_now_can_resume_before_its_first_entry() {
    let server = TestServer::start().await;
    server.must_put("old", b"1").await;
    let mut watch = Watch::open(&server, "", &[]).await;
    let new = server.must_put("new", b"2").await;
    assert_eq!(watch.entry().await["index"], new);
    let mut resumed =
        Watch::open(&server, "", &[("Last-Event-ID", &watch.start_id.unwrap())]).await;
    assert_eq!(resumed.entry().await["index"], new);
}
