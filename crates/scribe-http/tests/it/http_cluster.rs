//! `/v1/cluster…`, and the other routes on a follower.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use scribe_client::wire::MemberRole;
use scribe_client::{Client, Wait};
use serde_json::{Value, json};

use crate::support::{Reply, TestServer, request};
use crate::test_cluster::{TestCluster, eventually};

async fn serve_all(cluster: &TestCluster) -> BTreeMap<u64, TestServer> {
    let mut servers = BTreeMap::new();
    for id in cluster.ids() {
        let server = TestServer::over(cluster.node(id)).await;
        servers.insert(id, server);
    }
    servers
}

fn member(cluster: &Value, id: u64) -> &Value {
    let members = cluster["members"].as_array().unwrap();
    members
        .iter()
        .find(|member| member["node_id"] == id)
        .unwrap_or_else(|| panic!("no member {id}: {cluster}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn lone_node_reports_itself_and_refuses_changes() {
    let server = TestServer::start().await;
    let reply = server.get("/v1/cluster").await;
    assert_eq!(reply.header("cache-control"), Some("no-store"));
    let cluster = reply.json();
    let id = cluster["node"]["node_id"].as_u64().unwrap();
    assert_eq!(cluster["leader"], id);
    assert_eq!(cluster["failures_tolerated"], 0);
    assert_eq!(cluster["warning"], Value::Null);
    let only = member(&cluster, id);
    assert_eq!(only["role"], "voter");
    assert_eq!(only["reachable"], true);
    assert_eq!(only["state"], "leader");
    assert_eq!(only["not_ready"], Value::Null);
    assert_eq!(only["catch_up"], Value::Null);
    assert_eq!(only["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(only["root"].as_str().unwrap().len(), 64);
    assert_eq!(only["http_addr"], server.addr.to_string());
    let members = server.get("/v1/cluster/members").await.json();
    assert_eq!(members["members"].as_array().unwrap().len(), 1);
    let leader = server.get("/v1/cluster/leader").await.json();
    let expected =
        json!({"node_id": id, "is_this_node": true, "http_addr": server.addr.to_string()});
    assert_eq!(leader, expected);

    let token = server.post("/v1/cluster/tokens", &json!({})).await;
    let problem = token.problem(409, "cluster_refused");
    assert!(problem["hint"].as_str().unwrap().contains("cluster init"), "{problem}");
    let unknown = "/v1/cluster/members/77";
    let promoted = server.post(&format!("{unknown}/promote"), &json!({})).await;
    let problem = promoted.problem(409, "cluster_refused");
    assert!(problem["detail"].as_str().unwrap().contains("77"));
    let removed = server.send("DELETE", &format!("/v1/cluster/members/{id}"), &[], None).await;
    removed.problem(409, "cluster_refused");

    let metrics = server.get("/metrics").await.text();
    for line in ["scribe_cluster_members 1", "scribe_cluster_voters 1", "scribe_cluster_is_voter 1"]
    {
        assert!(metrics.lines().any(|found| found == line), "{line}");
    }
    assert!(!metrics.contains("{peer="), "there are no peers");
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_cluster_change_is_refused() {
    let server = TestServer::start().await;
    let tokens = "/v1/cluster/tokens";
    for seconds in [0, 7 * 24 * 60 * 60 + 1] {
        let reply = server.post(tokens, &json!({"expires_in_s": seconds})).await;
        reply.problem(400, "invalid_argument");
    }
    for (target, body) in [
        (tokens, json!({"expires": 1})),
        ("/v1/cluster/members/1/promote", json!({"force": true})),
        ("/v1/cluster/members/1/replace", json!({})),
        ("/v1/cluster/leader", json!({"node_id": "1"})),
        // An array is no object, even with values in the right order.
        ("/v1/cluster/leader", json!([1])),
    ] {
        server.post(target, &body).await.problem(400, "bad_request");
    }
    let long = json!({"node_id": 1, "x": "y".repeat(8_192)});
    let reply = server.post("/v1/cluster/leader", &long).await;
    reply.problem(413, "body_too_large");
    let named = server.post("/v1/cluster/members/one/promote", &json!({})).await;
    named.problem(400, "invalid_argument");
    for (method, target, allow) in [
        ("PUT", "/v1/cluster/leader", "GET, HEAD, POST"),
        ("GET", "/v1/cluster/tokens", "POST"),
        ("GET", "/v1/cluster/members/1", "DELETE"),
        ("POST", "/v1/cluster/members", "GET, HEAD"),
    ] {
        let reply = server.send(method, target, &[], Some(b"{}")).await;
        reply.problem(405, "method_not_allowed");
        assert_eq!(reply.header("allow"), Some(allow), "{method} {target}");
    }
}

/// All routes that change a cluster or create a token.
const CHANGES: [(&str, &str); 5] = [
    ("POST", "/v1/cluster/tokens"),
    ("POST", "/v1/cluster/leader"),
    ("POST", "/v1/cluster/members/1/promote"),
    ("POST", "/v1/cluster/members/1/replace"),
    ("DELETE", "/v1/cluster/members/1"),
];

#[tokio::test(flavor = "multi_thread")]
async fn web_pages_cannot_change_the_cluster() {
    let server = TestServer::start().await;
    let json = ("content-type", "application/json");
    for (method, target) in CHANGES {
        let page = [json, ("origin", "https://page.example")];
        let reply = server.send(method, target, &page, Some(b"{}")).await;
        reply.problem(403, "forbidden");
        // The node's own page may read, but not change the cluster.
        let own = [json, ("origin", "http://localhost")];
        let reply = server.send(method, target, &own, Some(b"{}")).await;
        let problem = reply.problem(403, "forbidden");
        assert!(problem["hint"].as_str().unwrap().contains("loopback"), "{problem}");
        let mut rebound = server.connect().await;
        let request = format!(
            "{method} {target} HTTP/1.1\r\nhost: rebound.example\r\ncontent-type: application/json\r\n\
             content-length: 2\r\n\r\n{{}}"
        );
        rebound.write(request.as_bytes()).await;
        rebound.reply(false).await.problem(403, "forbidden");
        if method == "POST" {
            // Requests that a form can send without a preflight.
            for fields in [&[][..], &[("content-type", "text/plain")]] {
                let reply = server.send(method, target, fields, Some(b"{}")).await;
                reply.problem(415, "unsupported_media_type");
            }
        }
    }
    let page = [("origin", "http://localhost")];
    for target in ["/v1/cluster", "/v1/cluster/members", "/v1/cluster/leader"] {
        assert_eq!(server.send("GET", target, &page, None).await.status, 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ledger_without_authentication_serves_a_proxy_only_its_health() {
    let server = TestServer::start().await;
    server.must_put("a", b"secret").await;
    for field in [("x-forwarded-for", "203.0.113.9"), ("via", "1.1 proxy")] {
        for (method, target) in [("GET", "/v1/keys/a"), ("PUT", "/v1/keys/a"), ("GET", "/metrics")]
        {
            let reply = server.send(method, target, &[field], Some(b"")).await;
            assert!(reply.problem(401, "unauthorized")["detail"].to_string().contains(field.0));
        }
        assert_eq!(server.send("GET", "/health/ready", &[field], None).await.status, 200);
    }
    assert_eq!(server.get("/v1/keys/a").await.text(), "secret");
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_through_a_proxy_cannot_change_the_cluster() {
    let insecure = scribe_http::http::HttpOptions { any_host: true, ..Default::default() };
    let server = TestServer::start_with(insecure).await;
    for (method, target) in CHANGES {
        let fields = [("content-type", "application/json"), ("x-forwarded-for", "203.0.113.9")];
        let reply = server.send(method, target, &fields, Some(b"{}")).await;
        let problem = reply.problem(403, "forbidden");
        assert!(problem["detail"].as_str().unwrap().contains("proxy"));
    }
    let fields = [("x-forwarded-for", "203.0.113.9"), ("via", "1.1 proxy")];
    let read = server.send("GET", "/v1/cluster", &fields, None).await;
    assert_eq!(read.status, 200);
    let put = server.send("PUT", "/v1/keys/a", &fields, Some(b"v")).await;
    assert_eq!(put.status, 201);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_machines_cannot_change_the_cluster() {
    // The machine's own address. No packet is sent.
    let outside = std::net::UdpSocket::bind("0.0.0.0:0").unwrap();
    let address = outside.connect("192.0.2.1:9").and_then(|()| outside.local_addr());
    let Some(address) = address.ok().filter(|address| !address.ip().is_loopback()) else {
        eprintln!(
            "this machine has no address but loopback: only the unit tests of http/operator.rs say something"
        );
        return;
    };
    let local = TestServer::start().await;
    let everywhere = SocketAddr::from(([0, 0, 0, 0], 0));
    let mut server = TestServer::over_at(&local.node, everywhere).await;
    server.addr.set_ip(address.ip());
    let json = [("content-type", "application/json"), ("x-forwarded-for", "127.0.0.1")];
    for (method, target) in CHANGES {
        let reply = server.send(method, target, &json, Some(b"{}")).await;
        let problem = reply.problem(403, "forbidden");
        assert!(
            problem["detail"].as_str().unwrap().contains(&address.ip().to_string()),
            "{problem}"
        );
    }
    assert_eq!(server.get("/v1/cluster").await.status, 200);
    server.must_put("k", b"v").await;
    server.addr.set_ip(std::net::Ipv4Addr::LOCALHOST.into());
    let token = server.post("/v1/cluster/tokens", &json!({})).await;
    token.problem(409, "cluster_refused");
}

#[tokio::test(flavor = "multi_thread")]
async fn read_waits_for_its_min_index_up_to_a_limit() {
    let server = TestServer::start().await;
    let index = server.must_put("k", b"v").await;
    let next = (index + 1).to_string();
    let min = [("Scribe-Min-Index", next.as_str())];
    let (started, target) = (Instant::now(), "/v1/keys/k?consistency=stale");
    let problem = server.send("GET", target, &min, None).await;
    let problem = problem.problem(503, "not_applied");
    assert!(started.elapsed() >= Duration::from_secs(5));
    assert!(problem["hint"].is_string());
    assert_eq!(problem["tree_size"], index + 1);
    // An entry that arrives during the wait ends it.
    let (reply, _) =
        tokio::join!(server.send("GET", target, &min, None), server.must_put("k", b"w"));
    assert_eq!(reply.text(), "w");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_serves_every_route() {
    let cluster = TestCluster::new(3).await;
    let id = cluster.follower().await;
    let server = TestServer::over(cluster.node(id)).await;
    let mut watch = server.connect().await;
    watch.write(&request("GET", "/v1/watch?prefix=a", &[], None)).await;
    assert_eq!(watch.head().await.status, 200);

    let put = server.put("/v1/keys/a?wait=published", b"1").await;
    assert_eq!(put.status, 201, "{}", put.text());
    let index = put.json()["index"].as_u64().unwrap();
    let event = watch.read_until(b"event: entry").await.unwrap();
    assert!(String::from_utf8_lossy(&event).contains(&format!("id: {index}")));
    let check = |reply: Reply, status: u16| {
        assert_eq!(reply.status, status, "{}", reply.text());
        reply
    };
    assert_eq!(check(server.get("/v1/keys/a").await, 200).text(), "1");
    let min_index = index.to_string();
    let headers = [("Scribe-Min-Index", min_index.as_str())];
    let stale = server.send("GET", "/v1/keys/a?consistency=stale", &headers, None).await;
    assert_eq!(check(stale, 200).text(), "1");
    let receipt = check(server.get("/v1/keys/a/receipt").await, 200);
    assert!(receipt.text().contains("tlog-proof"), "{}", receipt.text());
    let size: u64 = check(server.get("/checkpoint").await, 200)
        .header("scribe-tree-size")
        .unwrap()
        .parse()
        .unwrap();
    assert!(size > index);
    for target in [
        format!("/v1/proofs/inclusion?index={index}"),
        format!("/v1/proofs/consistency?old=1&new={size}"),
        "/v1/keys/a/history".to_owned(),
        "/v1/keys".to_owned(),
        "/v1/entries".to_owned(),
        "/v1/ledger".to_owned(),
        "/health/ready".to_owned(),
    ] {
        check(server.get(&target).await, 200);
    }
    let operations =
        json!({"operations": [{"put": {"key": "b", "value": "2"}}, {"delete": {"key": "a"}}]});
    check(server.post("/v1/transactions", &operations).await, 201);
    let lines = b"{\"key\":\"c\",\"value\":\"3\"}\n{\"key\":\"d\",\"value\":\"4\"}\n";
    let uploaded = check(server.send("POST", "/v1/entries", &[], Some(lines)).await, 200);
    let done = uploaded.lines().pop().unwrap();
    assert_eq!(done, json!({"done": true, "lines": 2, "failed": 0}));
    let deleted = server.send("DELETE", "/v1/keys/b", &[], None).await;
    check(deleted, 201);
    let keys = json!({"keys": ["a", "b", "c"]});
    let many = check(server.post("/v1/keys:get", &keys).await, 200).json();
    assert_eq!(many["entries"][0]["entry"]["kind"], "delete");
    assert_eq!(many["entries"][2]["entry"]["value"], "3");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_reports_and_changes_the_members() {
    let mut cluster = TestCluster::new(3).await;
    let servers = serve_all(&cluster).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    cluster.same_everywhere().await;
    let seen = servers[&follower].get("/v1/cluster").await.json();
    assert_eq!(seen["leader"], leader);
    assert_eq!(seen["node"]["node_id"], follower);
    assert_eq!(seen["failures_tolerated"], 1);
    assert_eq!(seen["warning"], Value::Null);
    for id in cluster.ids() {
        let member = member(&seen, id);
        assert_eq!(member["role"], "voter", "{member}");
        assert_eq!(member["reachable"], true, "{member}");
        assert_eq!(member["state"] == "leader", id == leader, "{member}");
        assert!(member["raft_addr"].as_str().unwrap().contains(':'));
    }
    // Only the leader knows how far the followers are.
    let other = cluster.ids().into_iter().find(|id| *id != leader && *id != follower);
    let other = other.unwrap();
    assert_eq!(member(&seen, other)["matched_log_index"], Value::Null);
    let told = servers[&leader].get("/v1/cluster").await.json();
    assert!(member(&told, other)["matched_log_index"].is_u64(), "{told}");
    let said = servers[&follower].get("/v1/cluster/leader").await.json();
    assert_eq!((&said["node_id"], &said["is_this_node"]), (&json!(leader), &json!(false)));

    let metrics = servers[&leader].get("/metrics").await.text();
    for line in [
        format!("scribe_peer_connections_opened_total{{peer=\"{follower}\"}} "),
        format!("scribe_peer_matched_log_index{{peer=\"{follower}\"}} "),
        "scribe_cluster_voters 3".to_owned(),
        "scribe_peer_server_requests_total ".to_owned(),
    ] {
        assert!(metrics.lines().any(|found| found.starts_with(&line)), "{line}");
    }

    // Through a follower: create a token, promote a learner, move the leadership, remove a voter.
    let client = Client::new(format!("http://{}", servers[&follower].addr)).unwrap();
    let token = client.cluster_token(Duration::from_secs(60)).await.unwrap();
    assert!(!token.token.is_empty());
    let joined = cluster.join(follower).await;
    let members = client.members().await.unwrap();
    let learner = members.iter().find(|member| member.node_id == joined);
    assert_eq!(learner.unwrap().role, MemberRole::Learner);
    eventually("the learner is close enough to vote", async || {
        client.promote(joined).await.is_ok()
    })
    .await;
    let voters = client.cluster().await.unwrap();
    assert_eq!((voters.members.len(), voters.failures_tolerated), (4, 1));
    client.transfer(follower).await.unwrap();
    assert_eq!(cluster.leader().await, follower);
    client.remove(other).await.unwrap();
    let left = client.members().await.unwrap();
    assert!(left.iter().all(|member| member.node_id != other));
    let error = client.remove(other).await.unwrap_err();
    let refused = Some(scribe_client::ErrorCode::ClusterRefused);
    assert_eq!(error.code(), refused, "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_a_majority_answers_stale_reads() {
    let mut cluster = TestCluster::new(3).await;
    let left = cluster.follower().await;
    let server = TestServer::over(cluster.node(left)).await;
    server.must_put("k", b"v").await;
    cluster.same_everywhere().await;
    for id in cluster.ids().into_iter().filter(|id| *id != left) {
        cluster.stop(id).await;
    }
    eventually("the node is not ready", async || server.get("/health/ready").await.status == 503)
        .await;
    let started = Instant::now();
    let stale = server.get("/v1/keys/k?consistency=stale").await;
    assert_eq!((stale.status, stale.text().as_str()), (200, "v"));
    let seen = server.get("/v1/cluster").await.json();
    assert!(started.elapsed() < Duration::from_secs(5), "no wait for unreachable nodes");
    for member in seen["members"].as_array().unwrap() {
        assert_eq!(member["reachable"], member["node_id"] == left, "{member}");
        assert_eq!(member["error"].is_null(), member["node_id"] == left, "{member}");
    }
    assert!(seen["warning"].as_str().unwrap().contains("1 of 3 voters"), "{seen}");
    assert_eq!(seen["failures_tolerated"], 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_of_all_nodes_notices_no_rolling_restart() {
    let mut cluster = TestCluster::new(3).await;
    let mut servers = serve_all(&cluster).await;
    let urls = servers.values().map(|server| format!("http://{}", server.addr));
    let client = Client::builder_for(urls).build().unwrap();
    let (stop, mut stopped) = tokio::sync::oneshot::channel::<()>();
    let writer = tokio::spawn(async move {
        let mut writes = 0_u64;
        while stopped.try_recv().is_err() {
            let value = writes.to_string();
            let appended = client.put("k", value.clone()).wait(Wait::Appended).send();
            let appended = appended.await.unwrap();
            let read = client.get("k").send().await.unwrap().unwrap();
            assert_eq!(read.head.index, appended.index);
            assert_eq!(read.bytes, value);
            writes += 1;
        }
        (client, writes)
    });
    for id in cluster.ids() {
        let addr = servers[&id].addr;
        drop(servers.remove(&id));
        cluster.stop(id).await;
        cluster.start(id).await;
        servers.insert(id, TestServer::over_at(cluster.node(id), addr).await);
        eventually("the node is ready again", async || {
            servers[&id].get("/health/ready").await.status == 200
        })
        .await;
    }
    stop.send(()).unwrap();
    let (client, writes) = writer.await.unwrap();
    assert!(writes > 0);
    // Each write is in the ledger once, although some were sent to several nodes.
    let (mut versions, mut request) = (0, client.history("k").limit(1_000));
    loop {
        let page = request.clone().send().await.unwrap();
        versions += page.versions.len() as u64;
        let Some(next) = page.next else { break };
        request = request.cursor(next);
    }
    assert_eq!(versions, writes);
}
