//! Requests of web pages in a browser on the node's machine. With a real browser: tests/interop/browser/pages.py.

use scribe_http::http::options::HttpOptions;

use crate::support::TestServer;

const OPEN: [&str; 4] = ["/checkpoint", "/tile/{level}/{place}", "/health/live", "/health/ready"];

/// Sends every documented operation with these header lines. Returns its name, whether pages may use it, and the
/// status.
async fn ask_all(server: &TestServer, lines: &str) -> Vec<(String, bool, u16)> {
    let document = server.get("/openapi.json").await.json();
    let mut answers = Vec::new();
    for (path, operations) in document["paths"].as_object().unwrap() {
        let target = path.replace("{level}", "0").replace("{place}", "000.p/1");
        let target = target.replace("{key}", "a").replace("{index}", "0");
        let target = target.replace("{id}", "1").replace("/v1/watch", "/v1/watch?from=x");
        for method in operations.as_object().unwrap().keys() {
            let method = method.to_uppercase();
            let mut connection = server.connect().await;
            let head = format!("{method} {target} HTTP/1.1\r\n{lines}content-length: 0\r\n\r\n");
            connection.write(head.as_bytes()).await;
            let status = connection.reply(false).await.status;
            let open = OPEN.contains(&path.as_str());
            answers.push((format!("{method} {path}"), open, status));
        }
    }
    assert!(answers.len() > 30);
    answers
}

#[tokio::test(flavor = "multi_thread")]
async fn console_is_served_with_its_policy_unless_turned_off() {
    let server = TestServer::start().await;
    let browser = [("accept", "text/html"), ("sec-fetch-site", "cross-site")];
    let reply = server.send("GET", "/", &browser, None).await;
    assert_eq!((reply.status, reply.header("location")), (303, Some("/ui/")));
    let reply = server.send("GET", "/ui/", &browser, None).await;
    assert_eq!(reply.status, 200);
    let policy = reply.header("content-security-policy").unwrap();
    assert!(policy.starts_with("default-src 'none'; script-src 'self';"), "{policy}");
    let tag = reply.header("etag").unwrap().to_owned();
    let known = server.send("GET", "/ui/index.html", &[("if-none-match", &tag)], None).await;
    assert_eq!(known.status, 304);
    server.get("/").await.problem(404, "no_such_path");
    server.get("/ui/../secret").await.problem(404, "no_such_path");
    server.post("/ui/", &serde_json::json!({})).await.problem(405, "method_not_allowed");

    let options = HttpOptions { console: false, ..HttpOptions::default() };
    let server = TestServer::start_with(options).await;
    let refused = server.send("GET", "/ui/", &browser, None).await.problem(404, "no_such_path");
    assert!(refused["hint"].as_str().unwrap().contains("http_console"));
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_web_pages_may_read_only_hashes_and_probes() {
    let server = TestServer::start().await;
    server.put("/v1/keys/a?wait=published", b"v").await;
    for lines in [
        "host: 127.0.0.1:8001\r\norigin: https://page.example\r\n",
        "host: 127.0.0.1:8001\r\nsec-fetch-site: cross-site\r\n",
        // DNS rebinding: the page has the node's own origin.
        "host: page.example\r\norigin: http://page.example\r\n",
        "host: page.example\r\n",
    ] {
        for (operation, open, status) in ask_all(&server, lines).await {
            assert_eq!(status == 403, !open, "{operation} is {status} for {lines}");
        }
    }
    let size = server.get("/v1/ledger").await.json()["tree_size"].clone();
    for lines in ["host: localhost\r\n", "host: [::1]:8001\r\nsec-fetch-site: none\r\n"] {
        for (operation, _, status) in ask_all(&server, lines).await {
            // Access is changed through the operator's socket alone.
            let refused = operation.starts_with("POST /v1/access");
            assert_eq!(status == 403, refused, "{operation} is {status} for {lines}");
        }
    }
    let (text, form) = (("content-type", "text/plain"), ("origin", "null"));
    let line = br#"{"key":"a","value":"1"}"#;
    let refused = server.send("POST", "/v1/entries", &[text, form], Some(line)).await;
    let problem = refused.problem(403, "forbidden");
    assert!(problem["hint"].as_str().is_some_and(|hint| !hint.is_empty()));
    assert!(size.is_u64(), "{size}");
}

#[tokio::test(flavor = "multi_thread")]
async fn configured_host_names_are_accepted() {
    let named =
        HttpOptions { http_addr: "ledger.example:443".to_owned(), ..HttpOptions::default() };
    let anywhere = HttpOptions { any_host: true, ..HttpOptions::default() };
    for (options, proxied) in [(named, 401), (anywhere, 404)] {
        let server = TestServer::start_with(options).await;
        for (lines, status) in [
            ("host: ledger.example\r\n", 404),
            ("host: ledger.example\r\nvia: 1.1 proxy\r\n", proxied),
            ("host: ledger.example\r\norigin: https://ledger.example\r\n", 404),
            ("host: ledger.example\r\norigin: https://page.example\r\n", 403),
            // A proxy sets `Host` to the node's address. The page has the proxy's name.
            (
                "host: 127.0.0.1\r\nsec-fetch-site: same-origin\r\norigin: https://a.example\r\n",
                404,
            ),
        ] {
            let mut connection = server.connect().await;
            let head = format!("GET /v1/keys/a HTTP/1.1\r\n{lines}\r\n");
            connection.write(head.as_bytes()).await;
            assert_eq!(connection.reply(false).await.status, status, "{lines}");
        }
    }
}
