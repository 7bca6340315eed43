//! `POST /v1/streams/{key}`: what shippers send, what they send again, and what they should not send.

use scribe_client::wire::{AccessChange, AccessToken, Principal};
use scribe_client::{Client, Error, ErrorCode, MemoryPin, Policy, RetryPolicy, VerifyingClient};
use scribe_scale::scaled;
use scribe_store::limits::MIB;
use serde_json::json;

use crate::access_support::{admit, change, named};
use crate::stream_support::{Headers, PROTOBUF, field, gzip, ok, post, stored, stored_text};
use crate::support::{TestServer, VALUE_LENGTH_MAX, request};
use crate::test_cluster::TestCluster;
use crate::test_ledger::TestLedger;

const OTLP_JSON: &[u8] = include_bytes!("../../../../tests/fuzz/corpus/stream_body/otlp-json");
/// The same records, encoded by the Python package `opentelemetry-proto`.
const OTLP_PROTOBUF: &[u8] =
    include_bytes!("../../../../tests/fuzz/corpus/stream_body/otlp-protobuf");

const GZIP: Headers<'_> = &[("content-encoding", "gzip")];

fn numbered(count: usize) -> Vec<String> {
    (0..count).map(|n| format!("{{\"n\":{n}}}")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_kind_of_body_gives_its_events_byte_for_byte() {
    let server = TestServer::start().await;
    let deep = format!("{}{}", "[".repeat(20_000), "]".repeat(20_000));
    let deep_array = format!("[{deep},1]");
    let cases: &[(&str, &[&str])] = &[
        ("{\"a\": 1.0}\n {\"a\":\"\\u00e9\"} \n", &["{\"a\": 1.0}", " {\"a\":\"\\u00e9\"} "]),
        ("\u{feff}{}\r\n\r\n \t\n{}\r\n{}", &["{}", "{}", "{}"]),
        ("{\"a\":1}\n{\"a\":\n{\"a\":3}\n", &["{\"a\":1}", "{\"a\":", "{\"a\":3}"]),
        ("{\"a\":\n{\"a\":2}\n{\"a\":3}\n", &["{\"a\":", "{\"a\":2}", "{\"a\":3}"]),
        ("[INFO] one\ntwo\rthree\r\r\n", &["[INFO] one", "two\rthree\r"]),
        ("[ {\"a\" : 1},\n [2], \"x\", null ]\n", &["{\"a\" : 1}", "[2]", "\"x\"", "null"]),
        (r#"[{"a":[1,{"a":2},{"a":3}]"#, &[r#"{"a":[1"#, r#"{"a":2}"#, r#"{"a":3}"#]),
        ("[1,2]\n[3,4]\n", &["[1,2]", "[3,4]"]),
        ("[{\"a\":1},{\"a\"", &["{\"a\":1}", "{\"a\""]),
        ("\u{feff}{\r\n  \"a\": 1\r\n}\r\n", &["{\r\n  \"a\": 1\r\n}"]),
        ("{\n\"a\":1}\n{\n\"a\":2}{}", &["{\n\"a\":1}", "{\n\"a\":2}", "{}"]),
        (r#"{"items":[{"verb": "get"},{}],"kind":"EventList"}"#, &[r#"{"verb": "get"}"#, "{}"]),
        (r#"{"kind":"Order","items":[1,2]}"#, &[r#"{"kind":"Order","items":[1,2]}"#]),
        (r#"{"resourceLogs":[],"user":"u"}"#, &[r#"{"resourceLogs":[],"user":"u"}"#]),
        (r#"{"resourceLogs":[{"user":"u"}]}"#, &[r#"{"resourceLogs":[{"user":"u"}]}"#]),
        (&deep_array, &[&deep, "1"]),
        (r#"{"kind":"EventList","items":null}"#, &[]),
        ("[]", &[]),
        ("\n\n", &[]),
        ("", &[]),
    ];
    for (number, (body, events)) in cases.iter().enumerate() {
        let (key, before) = (format!("s{number}"), server.node.base().applied_size().get());
        let told = ok(post(&server, &format!("{key}?timeout=30s"), &[], body.as_bytes()).await);
        assert_eq!(stored_text(&server.node, &key), *events, "{body}");
        let count = events.len() as u64;
        assert_eq!(told["events"], count);
        assert_eq!(told.get("first_index"), (count > 0).then_some(&json!(before)));
        assert_eq!(told.get("last_index"), (count > 0).then_some(&json!(before + count - 1)));
    }

    let lines = [("content-type", "application/x-ndjson; charset=utf-8")];
    ok(post(&server, "lines", &lines, b"[1,2]").await);
    assert_eq!(stored_text(&server.node, "lines"), ["[1,2]"]);
    let told = ok(post(&server, "types", &[], b"{}\ntext\n\xff\n").await);
    assert_eq!(
        (&told["not_json"], &stored(&server.node, "types")[2][..]),
        (&json!(2), &b"\xff"[..])
    );
    let history = server.get("/v1/keys/types/history").await.json();
    let types = [2, 1, 0].map(|place| history["versions"][place]["content_type"].as_str());
    assert_eq!(types, [Some("application/json"), Some("text/plain; charset=utf-8"), None]);
}

#[tokio::test(flavor = "multi_thread")]
async fn otlp_records_are_the_same_objects_from_protobuf_and_json() {
    let server = TestServer::start().await;
    let reply = post(&server, "audit/app/v1/logs", PROTOBUF, OTLP_PROTOBUF).await;
    assert_eq!((reply.status, reply.text().as_str()), (200, ""));
    assert_eq!(reply.header("content-type"), Some("application/x-protobuf"));
    assert_eq!(ok(post(&server, "audit%2Fapp", &[], OTLP_JSON).await)["events"], 2);
    let origin = r#""resource":{"service.name":"shop"},"scope":{"name":"audit","version":"1"}}"#;
    let first = concat!(
        r#"{"time":"2026-03-01T12:00:00.123456789Z","observed_time":"2026-03-01T12:00:01Z","#,
        r#""severity":"Warning","severity_number":13,"event_name":"login","body":"Zoë said \"no\"","#,
        r#""attributes":{"user":"u-1","ok":false,"n":-7,"share":0.5,"tags":["a",null],"#,
        r#""from":{"port":443},"raw":"AP8="},"dropped_attributes":2,"#,
        r#""trace_id":"0102030405060708090a0b0c0d0e0f10","span_id":"a1a2a3a4a5a6a7a8","flags":1,"#
    );
    let second = concat!(
        r#"{"time":"2026-03-01T12:00:02Z","observed_time":"2026-03-01T12:00:02Z","#,
        r#""severity":"ERROR","severity_number":17,"#
    );
    let expected = [first, second, first, second].map(|record| format!("{record}{origin}"));
    assert_eq!(stored_text(&server.node, "audit/app"), expected);

    let refused = post(&server, "cut", PROTOBUF, &OTLP_PROTOBUF[..OTLP_PROTOBUF.len() - 3]).await;
    assert_eq!(refused.header("content-type"), Some("application/x-protobuf"));
    assert!(refused.status == 400 && refused.body[0] == 2 << 3 | 2);
    assert!(String::from_utf8_lossy(&refused.body).contains("bad_request: a body in protobuf"));
    assert!(stored(&server.node, "cut").is_empty());
    post(&server, "audit/v1/traces", &[], b"{}").await.problem(404, "no_such_path");
}

#[tokio::test(flavor = "multi_thread")]
async fn odd_otlp_records_are_kept_and_refuse_no_batch() {
    let server = TestServer::start().await;
    let deep = (0..2_000).fold(field(1, b"core"), |inner, _| field(5, &field(1, &inner)));
    let records = [field(5, &field(1, b"\xff")), field(5, &deep), b"\x0f".to_vec(), Vec::new()];
    let scope: Vec<u8> = records.iter().flat_map(|record| field(2, record)).collect();
    assert_eq!(post(&server, "p", PROTOBUF, &field(1, &field(2, &scope))).await.status, 200);
    let found = stored_text(&server.node, "p");
    assert_eq!(found[0], r#"{"body":{"protobuf_base64":"CgH/"}}"#);
    assert!(found[1].starts_with(&format!("{{\"body\":{}{{\"protobuf_base64\"", "[".repeat(20))));
    assert_eq!(found[2..], [r#"{"record":{"protobuf_base64":"Dw=="}}"#, "{}"]);

    let records = r#"{"timeUnixNano":"noon"},{"time_unix_nano":1,"severityNumber":"SEVERITY_NUMBER_WARN2","body":"x"}"#;
    let body = format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{records}]}}]}}]}}"#);
    ok(post(&server, "j", &[], body.as_bytes()).await);
    let expected = [
        r#"{"record":{"timeUnixNano":"noon"}}"#,
        r#"{"time":"1970-01-01T00:00:00.000000001Z","severity":"WARN","severity_number":14,"body":"x"}"#,
    ];
    assert_eq!(stored_text(&server.node, "j"), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn body_that_is_damaged_or_too_large_appends_nothing() {
    let server = TestServer::start().await;
    let before = server.node.base().applied_size();
    let compressed = gzip(numbered(3_000).join("\n").as_bytes(), 0);
    post(&server, "s", GZIP, &compressed[..compressed.len() - 4]).await.problem(400, "bad_request");
    post(&server, "s", GZIP, b"{}").await.problem(400, "bad_request");
    let bomb = [gzip(b"{}\n", 0), gzip(&vec![b' '; MIB], 0).repeat(64)].concat();
    let problem = post(&server, "s", GZIP, &bomb).await.problem(413, "body_too_large");
    assert!(problem["detail"].as_str().unwrap().contains("67108864"), "{problem}");
    post(&server, "s", &[], &b"x\n".repeat(1_000_001)).await.problem(413, "body_too_large");
    let brotli = [("content-encoding", "br")];
    post(&server, "s", &brotli, b"{}").await.problem(415, "unsupported_encoding");
    post(&server, "s", &[], b"\xff\xfe{\0}\0").await.problem(415, "unsupported_media_type");
    let msgpack = [("content-type", "application/msgpack")];
    post(&server, "s", &msgpack, b"\x80").await.problem(415, "unsupported_media_type");
    post(&server, "", &[], b"{}").await.problem(400, "invalid_key");
    post(&server, "s?tiemout=1", &[], b"{}").await.problem(400, "unknown_parameter");
    server.get("/v1/streams/s").await.problem(405, "method_not_allowed");
    // Each of these empty records would repeat the resource.
    let resource = field(1, &field(1, &[b'r'; 50_000]));
    let body = [field(1, &resource), field(2, &field(2, b"").repeat(50_000))].concat();
    assert_eq!(post(&server, "s", PROTOBUF, &field(1, &body)).await.status, 413);
    let mut connection = server.connect().await;
    let length = (64 * MIB + 1).to_string();
    connection.write(&request("POST", "/v1/streams/s", &[("content-length", &length)], None)).await;
    connection.reply(false).await.problem(413, "body_too_large");
    assert_eq!(server.node.base().applied_size(), before);

    let padding = gzip(&vec![b'\n'; MIB - 3], 0);
    let largest = [gzip(&vec![b' '; MIB], 0).repeat(15), padding, gzip(b"{}\n", 0)].concat();
    assert_eq!(ok(post(&server, "s", GZIP, &largest).await)["events"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_request_doubles_nothing_unless_it_has_another_name() {
    let server = TestServer::start().await;
    let events = numbered(2_500);
    let body = events.join("\n").into_bytes();
    let (compressed, later) = (gzip(&body, 1), gzip(&body, 2));
    let (one, other) = tokio::join!(
        post(&server, "s?keep_repeats=false", GZIP, &compressed),
        post(&server, "s?keep_repeats=false", &[], &body)
    );
    let (one, other) = (ok(one), ok(other));
    let again = ok(post(&server, "s?keep_repeats=false", &[], &later).await);
    assert_eq!(stored_text(&server.node, "s"), events);
    assert_eq!(
        (&one["last_index"], &other["last_index"]),
        (&again["last_index"], &again["last_index"])
    );
    assert_eq!((&again["events"], &again["replayed"]), (&json!(2_500), &json!(2_500)));
    let metrics = server.get("/metrics").await.text();
    for line in [
        "scribe_stream_events_total 2500",
        "scribe_stream_events_replayed_total 5000",
        "scribe_http_requests_total{route=\"stream\",status=\"2xx\"} 3",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line}");
    }

    for name in ["1", "2", "1"] {
        ok(post(&server, "t", &[("idempotency-key", name)], b"login").await);
    }
    let reused = post(&server, "t", &[("idempotency-key", "1")], b"logout\nlogin").await;
    reused.problem(422, "idempotency_mismatch");
    ok(post(&server, "u", &[("idempotency-key", "1")], b"login").await);
    assert_eq!((stored(&server.node, "t").len(), stored(&server.node, "u").len()), (2, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn event_above_the_value_limit_is_stored_in_pieces() {
    const MAX: usize = VALUE_LENGTH_MAX;
    let server = TestServer::start().await;
    let long = format!("{{\"a\":\"{}\"}}", "x".repeat(2 * MAX));
    let body = format!("before\n{long}\nafter\n");
    post(&server, "s?whole=true", &[], body.as_bytes()).await.problem(413, "value_too_large");
    for _ in 0..2 {
        let told = ok(post(&server, "s?keep_repeats=false", &[], body.as_bytes()).await);
        assert_eq!((&told["events"], &told["split"]), (&json!(3), &json!(1)));
        let second = server
            .get(&format!("/v1/keys/s?index={}", told["first_index"].as_u64().unwrap() + 2))
            .await;
        assert_eq!(second.header("scribe-meta-piece"), Some("2/3"));
    }
    let pieces = ["before", &long[..MAX], &long[MAX..2 * MAX], &long[2 * MAX..], "after"];
    assert_eq!(stored_text(&server.node, "s"), pieces);
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_is_a_refusal_that_shippers_repeat() {
    let mut ledger = TestLedger::start().await;
    ledger.options.disk_reserve_bytes = u64::MAX;
    ledger.restart().await;
    let server = TestServer::over(&ledger.node).await;
    let reply = post(&server, "s", &[], b"{}").await;
    reply.problem(503, "disk_full");
    assert_eq!(reply.header("retry-after"), Some("5"));
    server.put("/v1/keys/s", b"{}").await.problem(507, "disk_full");
}

#[tokio::test(flavor = "multi_thread")]
async fn body_above_the_limit_of_its_writer_passes_in_order_through_a_follower() {
    let cluster = TestCluster::new(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let server = TestServer::over(cluster.node(follower)).await;
    let only_writes = Principal { write: vec!["audit/".to_owned()], ..named("shipper") };
    let limited = |bytes| Principal { write_bytes_per_day: bytes, ..only_writes.clone() };
    let (id, token) = admit(cluster.node(leader), 1, limited(Some(100))).await;
    let set_limit = async |bytes| {
        let tokens = vec![AccessToken { sha256: token.hash().into(), expires_ms: None }];
        let principal = Principal { tokens, ..limited(bytes) };
        change(cluster.node(leader), vec![AccessChange::Set { id, principal }]).await;
        cluster.same_everywhere().await;
    };
    let bearer = format!("Bearer {}", token.reveal());
    let headers = [("authorization", bearer.as_str())];
    // More than a part, and more than the two limits below let through.
    let count = scaled(1_500, 3_000);
    let events = numbered(count);
    let body = events.join("\n").into_bytes();
    post(&server, "audit%2Fa?keep_repeats=false", &[], &body).await.problem(401, "unauthorized");
    post(&server, "other", &headers, &body).await.problem(403, "forbidden");

    // Not even one event fits.
    post(&server, "audit%2Fa?keep_repeats=false", &headers, &body)
        .await
        .problem(429, "rate_limited");
    let mut before = 0;
    // Each limit gives parts of another length.
    for limit in [20_000, 300_000] {
        set_limit(Some(limit)).await;
        let reply = post(&server, "audit%2Fa?keep_repeats=false", &headers, &body).await;
        let problem = reply.problem(429, "rate_limited");
        assert_eq!(reply.header("retry-after"), Some("5"));
        let found = stored_text(cluster.node(leader), "audit/a");
        assert!(found.len() > before && events.starts_with(&found), "{}", found.len());
        let said = format!("the first {} of {count} events", found.len());
        assert!(problem["detail"].as_str().unwrap().starts_with(&said), "{problem}");
        before = found.len();
    }
    set_limit(None).await;
    let told = ok(post(&server, "audit%2Fa?keep_repeats=false", &headers, &body).await);
    assert_eq!((&told["events"], &told["replayed"]), (&json!(count), &json!(before)));
    assert_eq!(told["gaps"].as_array().unwrap().len(), 2, "{told}");
    assert_eq!(stored_text(cluster.node(leader), "audit/a"), events);

    // A client must not say that nothing was written. Its retry verifies across the gap, without the permission to read.
    let (_, token) = admit(
        cluster.node(leader),
        2,
        Principal { name: "app".to_owned(), ..limited(Some(30_000)) },
    )
    .await;
    let once = RetryPolicy { deadline: std::time::Duration::ZERO, ..RetryPolicy::default() };
    let client =
        Client::builder(format!("http://{}", server.addr)).token(token.clone()).retry(once);
    let client = client.build().unwrap();
    cluster.same_everywhere().await;
    let append = client.append("audit/b", numbered(300));
    let error = append.clone().send().await.unwrap_err();
    assert!(
        matches!(&error, Error::OutcomeUnknown { last, .. } if last.code() == Some(ErrorCode::RateLimited))
    );
    let rules = cluster.node(leader).base().access().await.unwrap().to_wire();
    let app = rules.principals.into_iter().find(|known| known.principal.name == "app").unwrap();
    let principal = Principal { write_bytes_per_day: None, ..app.principal };
    change(cluster.node(leader), vec![AccessChange::Set { id: app.id, principal }]).await;
    let policy = Policy::parse(&server.node.ledger().policy).unwrap();
    let patient = Client::builder(client.url()).token(token).build().unwrap();
    let verifying = VerifyingClient::new(patient, policy, MemoryPin::default()).unwrap();
    let written = verifying.append_verified(append).await.unwrap();
    assert!(written[0].replayed && !written[299].replayed);
    assert_eq!(stored_text(cluster.node(leader), "audit/b"), numbered(300));
}

#[tokio::test(flavor = "multi_thread")]
async fn client_appends_exactly_the_events_that_it_was_given() {
    let server = TestServer::start().await;
    let client = Client::new(format!("http://{}", server.addr)).unwrap();
    let policy = Policy::parse(&server.node.ledger().policy).unwrap();
    let verifying = VerifyingClient::new(client.clone(), policy, MemoryPin::default()).unwrap();
    let many = vec![&b"same"[..]; 1_100];
    let cases: [&[&[u8]]; 6] = [
        &[b"[1,2]"],
        &[b"\xef\xbb\xbfmark", b"ends with\r", b" {} ", b"\xff"],
        &[b"\x1f\x8b\x08"],
        &[b"{\n}", b"1"],
        &[],
        &many,
    ];
    for (number, events) in cases.iter().enumerate() {
        let key = format!("s/{number}");
        let append = client.append(&key, events.iter().map(|event| event.to_vec()));
        let written = verifying.append_verified(append).await.unwrap();
        assert!(written.iter().map(|one| &one.value[..]).eq(events.iter().copied()));
        assert_eq!(stored(&server.node, &key), *events);
    }
    for _ in 0..2 {
        assert_eq!(client.append("..", ["x"]).send().await.unwrap().replayed, 0);
    }
    assert_eq!(stored_text(&server.node, ".."), ["x", "x"]);
    for event in ["two\nlines", " "] {
        let refused = client.append("s", ["{}", event]).send().await;
        assert!(matches!(refused, Err(Error::InvalidArgument(text)) if text.contains("event 2")));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn verifying_client_refuses_indexes_that_are_not_its_events() {
    use axum::routing::post;
    let server = TestServer::start().await;
    let honest = Client::new(format!("http://{}", server.addr)).unwrap();
    let first = honest.append("s", ["a", "a", "b"]).send().await.unwrap().first_index.unwrap();
    let policy = Policy::parse(&server.node.ledger().policy).unwrap();
    // What a node that appends nothing says, and the events that were sent.
    let lies = [
        (
            json!({"first_index": first, "last_index": first, "gaps": [{"start": first + 1, "end": first}]}),
            "order of events",
        ),
        (json!({"first_index": first, "last_index": first}), "order of events"),
        (json!({"first_index": first + 1, "last_index": first + 2}), "value"),
    ];
    for (mut lie, what) in lies {
        lie["events"] = json!(2);
        let liar = axum::Router::new().route("/v1/streams/s", post(async move || lie.to_string()));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let liar_client =
            Client::new(format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let serving = tokio::spawn(async move { axum::serve(listener, liar).await });
        let verifying = VerifyingClient::new(honest.clone(), policy.clone(), MemoryPin::default());
        // With its own name, a write may be an old one: only order and content can give the lie away.
        let append = liar_client.append("s", ["a", "a"]).idempotency_key("k");
        let error = verifying.unwrap().append_verified(append).await.unwrap_err();
        assert!(
            matches!(error, Error::Verification(_)) && error.to_string().contains(what),
            "{error}"
        );
        serving.abort();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_that_wrote_nothing_has_the_status_of_its_first_refusal() {
    let server = TestServer::start().await;
    let upload = async |headers: Headers<'_>, body: &str| {
        server.send("POST", "/v1/entries", headers, Some(body.as_bytes())).await
    };
    let refused = "{\"key\":\"\",\"value\":\"1\"}\n";
    for (body, code) in [("{\"user\":\"u1\"}\n", "malformed_line"), (refused, "invalid_key")] {
        let reply = upload(&[], body).await;
        assert_eq!((reply.status, reply.header("scribe-error")), (400, Some(code)));
        let lines = reply.lines();
        assert_eq!((&lines[0]["error"]["code"], &lines[1]["done"]), (&json!(code), &json!(true)));
    }
    let late_success = refused.repeat(3_000) + "{\"key\":\"k\",\"value\":\"1\"}";
    assert_eq!(upload(&[], &late_success).await.status, 200);
    // These read the results, and releases of them expect 200.
    assert_eq!(upload(&[("user-agent", "scribe-client/0.1.0")], refused).await.status, 200);
    assert_eq!(upload(&[("accept", "application/x-ndjson")], refused).await.status, 200);
    assert_eq!(upload(&[], r#"{"key":"","value":"1","idempotency_key":"i"}"#).await.status, 200);
    let metrics = server.get("/metrics").await.text();
    assert!(metrics.contains("scribe_bulk_lines_refused_total{code=\"invalid_key\"} 3004\n"));
}
