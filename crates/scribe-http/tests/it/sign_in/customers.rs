//! A customer's token shows nothing of another customer.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};
use scribe_node::node::{Write, Writer};
use scribe_proof::erasure::Keys;
use scribe_scale::scaled;
use serde_json::{Value, json};

use super::{app, apply, ask, identity, token};
use crate::erasure_support::{erasure_of, order};
use crate::support::{Reply, TestServer, request};
use crate::test_cluster::eventually;
use crate::test_ledger::{TestLedger, append_all, put};

const KEY_MARK: &str = "keyof";
const VALUE_MARK: &str = "valueof";

fn key_of(customer: u64) -> String {
    format!("t/c{customer}/{KEY_MARK}{customer}.")
}

/// The customers whose mark is in these bytes: as text, or in base64 of any alignment and depth.
fn marked(bytes: &[u8], mark: &str, found: &mut BTreeSet<u64>) {
    for at in memchr::memmem::find_iter(bytes, mark) {
        let rest =
            String::from_utf8_lossy(&bytes[at + mark.len()..bytes.len().min(at + 20)]).into_owned();
        found.extend(rest.split_once('.').and_then(|(number, _)| number.parse::<u64>().ok()));
    }
    for run in bytes
        .split(|byte| !byte.is_ascii_alphanumeric() && !b"+/-_".contains(byte))
        .filter(|run| run.len() >= 12)
    {
        let standard = String::from_utf8_lossy(run).replace('-', "+").replace('_', "/");
        for skipped in 0..4 {
            let mut text = standard[skipped..].to_owned();
            text.push_str(&"A".repeat(text.len().next_multiple_of(4) - text.len()));
            marked(&BASE64_STANDARD_NO_PAD.decode(text).unwrap(), mark, found);
        }
    }
}

fn customers_in(reply: &Reply, marks: &[&str]) -> Vec<u64> {
    let mut found = BTreeSet::new();
    let headers = reply.headers.iter().map(|(_, value)| value.as_bytes());
    for bytes in headers.chain([&reply.body[..]]) {
        marks.iter().for_each(|mark| marked(bytes, mark, &mut found));
    }
    found.into_iter().collect()
}

/// Each route that reads, with the keys of one customer. No request has a mark.
fn routes(customer: u64, index: u64) -> Vec<(String, Option<Value>)> {
    let prefix = format!("t/c{customer}/");
    let unmarked = format!("{prefix}a");
    let mut lines = vec![
        format!("GET /v1/keys/t%2Fc{customer}%2Fa"),
        format!("GET /v1/keys/t%2Fc{customer}%2Fa/receipt?index={index}"),
        format!("GET /v1/entries/{index}?raw=true"),
        format!("GET /v1/entries?from={index}&raw=true&limit=20"),
        format!("GET /v1/entries?from={index}&raw=true&limit=20&values_below={prefix}"),
        format!("GET /v1/answer?proves=latest&key={unmarked}"),
        format!("GET /v1/answer?proves=history&key={unmarked}"),
        format!("GET /v1/evidence?proves=history&key={unmarked}"),
        format!("GET /v1/keys?start={prefix}&limit=20"),
        format!("GET /tile/entries/{:03}.p/{}", index / 256, index % 256 + 1),
    ];
    for prefix in [&prefix, prefix.trim_end_matches('/'), "t/", ""] {
        lines.extend([
            format!("GET /v1/keys?prefix={prefix}&limit=1&details=true"),
            format!("GET /v1/keys?prefix={prefix}&delimiter=/"),
            format!("GET /v1/query?prefix={prefix}&count_by=own"),
            format!("GET /v1/query?prefix={prefix}&undecided=true&filter=user:ann"),
            format!("GET /v1/evidence?proves=query&prefix={prefix}"),
            format!("GET /v1/evidence?proves=list&prefix={prefix}"),
            format!("GET /v1/answer?proves=list&prefix={prefix}"),
            format!("GET /v1/find?prefix={prefix}&field=user&value=ann&all=true"),
            format!("GET /v1/evidence?proves=find&prefix={prefix}&field=user&value=ann&all=true"),
        ]);
    }
    let mut routes = Vec::from_iter(lines.into_iter().map(|line| (line, None)));
    routes.push((
        "POST /v1/receipts".to_owned(),
        Some(json!({ "entries": [{ "key": unmarked, "index": index }] })),
    ));
    routes.push((
        "POST /v1/erasures/plans".to_owned(),
        Some(json!({ "reference": "r", "searches": [{ "prefix": prefix, "filter": "user:ann" }] })),
    ));
    routes
}

async fn nothing_of_others(count: u64) {
    let ledger = TestLedger::start().await;
    let node = &ledger.node;
    let server = TestServer::over(node).await;
    assert_eq!(
        server.post("/v1/indexes", &json!({ "prefix": "t/", "field": "user" })).await.status,
        201
    );
    let event =
        |customer| json!({ "user": "ann", "own": format!("{VALUE_MARK}{customer}.") }).to_string();
    append_all(node, (1..=count).map(|customer| put(&key_of(customer), &event(customer)))).await;
    let mut erasures = Vec::new();
    for customer in [1, 10] {
        let gone = format!("{}old", key_of(customer));
        ledger.put(&gone, "old").await;
        order(node, erasure_of(Keys::one(gone.as_bytes()))).await.unwrap();
    }
    // A hold is a secret from its customer, too. With a foreign mark, each response that has it fails.
    let hold = json!({ "action": "hold", "prefix": format!("t/c1/{KEY_MARK}7./") });
    erasures.push(json!(crate::order_support::order(&server, hold).await));
    let customers = json!([{ "name": "customers", "read": ["t/"], "write": ["t/"], "audit": true, "status": true }]);
    apply(
        node,
        customers,
        json!([app(&json!({})), identity("customers", &json!({ "narrow": "/org" }))]),
    )
    .await;
    let token_of = |customer| token(node, &json!({ "org": format!("c{customer}") }));
    let index_of = async |customer| node.get(key_of(customer)).await.unwrap().unwrap().index.get();

    for customer in [1, 10] {
        let listed = ask(&server, &token_of(customer), "GET /v1/erasures", None).await;
        assert_eq!(customers_in(&listed, &[KEY_MARK]), [customer]);
        erasures.extend(
            listed.json()["erasures"].as_array().unwrap().iter().map(|one| one["index"].clone()),
        );
    }
    let signed = "GET /v1/evidence?proves=query&prefix=t/c1/";
    eventually("a result is signed", async || {
        ask(&server, &token_of(1), signed, None).await.status == 200
    })
    .await;
    assert_eq!(
        customers_in(&ask(&server, &token_of(1), signed, None).await, &[KEY_MARK]),
        [1],
        "the search finds marks"
    );

    let pairs = [(1, 10), (10, 1), (10, 100), (2, 1), (count, count - 1)];
    for (customer, other) in pairs.into_iter().take(scaled(2, 5)) {
        let own = token_of(customer);
        let mut all =
            [routes(customer, index_of(customer).await), routes(other, index_of(other).await)]
                .concat();
        for path in erasures.iter().flat_map(|index| {
            ["erasures/{}", "erasures/{}/receipt", "entries/{}?raw=true"]
                .map(|path| path.replace("{}", &index.to_string()))
        }) {
            all.push((format!("GET /v1/{path}"), None));
        }
        all.extend(
            ["/v1/erasures", "/v1/indexes", "/v1/access", "/v1/access/self", "/metrics"]
                .map(|path| (format!("GET {path}"), None)),
        );
        for (line, body) in all {
            let reply = ask(&server, &own, &line, body.as_ref()).await;
            assert!(reply.status != 400 || line.contains("prefix=&"), "{line}: {}", reply.text());
            let seen = customers_in(&reply, &[KEY_MARK, VALUE_MARK]);
            assert!(seen.iter().all(|one| *one == customer), "c{customer} sees {seen:?} in {line}");
        }
        let direct = format!("/v1/keys/{}", key_of(other).replace('/', "%2F"));
        ask(&server, &own, &format!("GET {direct}"), None).await.problem(403, "forbidden");
        ask(&server, &own, &format!("GET /v1/watch?prefix=t/c{other}/"), None)
            .await
            .problem(403, "forbidden");
        ask(&server, &own, &format!("GET /v1/watch?prefix=t/c{customer}"), None)
            .await
            .problem(403, "forbidden");
        ask(&server, &own, &format!("PUT /v1/keys/t%2Fc{customer}%2Fa"), Some(&json!(1)))
            .await
            .problem(403, "forbidden");
    }

    // On one connection, as through a proxy.
    let mut connection = server.connect().await;
    for customer in 1..=count {
        let bearer = format!("Bearer {}", token_of(customer));
        for (prefix, status) in
            [(format!("t/c{customer}/"), 200), (format!("t/c{customer}0/"), 403)]
        {
            let target = format!("/v1/query?prefix={prefix}");
            connection.write(&request("GET", &target, &[("authorization", &bearer)], None)).await;
            let reply = connection.reply(false).await;
            let expected = Vec::from_iter((status == 200).then_some(customer));
            assert_eq!(
                (reply.status, customers_in(&reply, &[KEY_MARK, VALUE_MARK])),
                (status, expected)
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_response_names_another_customers_key() {
    nothing_of_others(120).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: 10,000 customers"]
async fn no_response_names_another_of_ten_thousand_customers() {
    nothing_of_others(10_000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_customer_has_the_limit_of_requests_for_itself() {
    let server = TestServer::start().await;
    let customers = json!([{ "name": "customers", "read": ["t/"], "requests_per_second": 1 }]);
    apply(
        &server.node,
        customers,
        json!([app(&json!({})), identity("customers", &json!({ "narrow": "/org" }))]),
    )
    .await;
    let status_of = async |org: &str| {
        let bearer = format!("Bearer {}", token(&server.node, &json!({ "org": org })));
        server.send("GET", "/v1/access/self", &[("authorization", &bearer)], None).await.status
    };
    eventually("one customer is at its limit", async || status_of("c1").await == 429).await;
    assert_eq!(status_of("c2").await, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn customer_gets_an_erasure_that_covers_its_log_and_names_no_other_customer() {
    let ledger = TestLedger::start().await;
    let node = &ledger.node;
    let server = TestServer::over(node).await;
    let customers = json!([{ "name": "customers", "read": ["t/"] }]);
    let narrow = identity("customers", &json!({ "narrow": "/org" }));
    apply(node, customers, json!([app(&json!({})), narrow])).await;
    let own = token(node, &json!({ "org": "c2" }));
    for (keys, status) in [
        (Keys::prefix(b"t/"), 200),
        (Keys::between(b"t/", Some(b"t/c2/held")), 200),
        (Keys::between(b"t/", Some(b"t/c3/")), 403),
        (Keys::between(b"t/c1/", Some(b"t0")), 403),
        (Keys::prefix(b"t/c1/"), 403),
    ] {
        let writer = Writer::Operator(node.health().node_id);
        let write = |customer| Write { writer, ..put(&format!("t/c{customer}/a"), "1") };
        append_all(node, (1..=3).map(write)).await;
        order(node, erasure_of(keys.clone())).await.unwrap();
        let index = node.base().with_erasures(|all| all.newest_erase()).unwrap().unwrap();
        let receipt = ask(&server, &own, &format!("GET /v1/erasures/{index}/receipt"), None).await;
        assert_eq!(receipt.status, status, "{keys:?}");
    }
}
