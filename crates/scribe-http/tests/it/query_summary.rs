//! The summary of a query does not depend on where its pages end, nor on whether the node counts from columns.

use scribe_client::wire::{At, CARRY_LENGTH_MAX, QueryPage, QuerySummary};
use scribe_client::{Client, QueryRequest};
use scribe_node::node::Node;
use scribe_proof::description::LIST_KEY;
use serde_json::json;

use crate::erasure_support::erase;
use crate::support::{Reply, TestServer};
use crate::test_cluster::eventually;
use crate::test_ledger::{TestLedger, append_all, put};

/// `at` lies before the last entry, which fixes the time that the query covers.
const QUESTIONS: [&str; 4] = [
    "prefix=e/&at=900&described=true&filter=@who:ann&from=2026-03-01&until=2026-03-21",
    "prefix=e/&at=900&described=true&filter=@who:ann&undecided=true",
    "prefix=e/&at=900&filter=by:*+-mistyped:1&time=at&from=2026-03-05",
    "at=900&filter=n%3C3&count_by=by",
];

/// Two logs with a silence, a session and over 101 spellings of a name; a log without events; and keys without a description, of
/// which the ledger has the last ones first.
async fn fill(node: &Node) {
    let log = |keys| json!({ "keys": keys, "time": "at", "who": ["by"], "session": ["in"], "opens_session": ["opens"] });
    let list =
        json!([log("e/a"), log("e/b"), log("e/silent"), { "keys": "e/noise", "ignore": true }]);
    node.append(put(LIST_KEY, &list.to_string())).await.unwrap();
    let event = |n: u64| {
        let at = format!("2026-03-{:02}T10:00:00Z", [1, 2, 3, 9, 10, 17][n as usize / 7 % 6]);
        let event = |by: &str| json!({ "at": at, "by": by, "n": n % 10 });
        let (key, value) = match n {
            10 => ("e/a".to_owned(), json!({ "at": at, "by": "ann", "opens": "S" })),
            20 => ("e/b".to_owned(), json!({ "at": "soon", "by": "ann" })),
            30 => ("e/a".to_owned(), json!({ "at": at })),
            40 => ("e/gone".to_owned(), event("ann")),
            _ if n % 50 == 1 => (format!("e/rows/{}", 1_000 - n), event("ann")),
            _ if n % 6 == 2 => ("e/b".to_owned(), event(&format!("{}/ann", 1_000 - n))),
            _ if n % 40 == 3 => ("e/b".to_owned(), json!({ "at": at, "by": "role", "in": "S" })),
            _ if n % 40 == 5 => ("e/a".to_owned(), json!({ "at": at, "by": "bob", "to": "ann" })),
            _ => (["e/a", "e/noise"][n as usize % 2].to_owned(), event("bob")),
        };
        put(&key, &value.to_string())
    };
    for hundred in 0..10 {
        append_all(node, (100 * hundred..100 * hundred + 100).map(event)).await;
    }
    erase(node, "e/gone").await;
}

async fn post(server: &TestServer, question: &str, before: &QueryPage, carry: &str) -> Reply {
    let target = format!("/v1/query?{question}&cursor={}", before.next.as_ref().unwrap());
    server.send("POST", &target, &[], Some(carry.as_bytes())).await
}

fn page_of(reply: &Reply) -> QueryPage {
    assert_eq!(reply.status, 200, "{}", reply.text());
    serde_json::from_slice(&reply.body).unwrap()
}

/// The last page, and the number of pages after this one.
async fn read_on(server: &TestServer, question: &str, mut page: QueryPage) -> (QueryPage, usize) {
    let mut count = 0;
    while let Some(carry) = &page.carry {
        assert!(page.summary.as_ref().unwrap().partial);
        page = page_of(&post(server, question, &page, carry).await);
        count += 1;
    }
    assert_eq!(page.next, None);
    (page, count)
}

/// Of each question, once all splits have given the same.
async fn summaries(node: &Node) -> Vec<QuerySummary> {
    let (server, mut all) = (TestServer::over(node).await, Vec::new());
    for question in QUESTIONS {
        let (mut found, mut most_pages) = (Vec::new(), 0);
        for split in ["limit=0", "limit=1000", "limit=13", "limit=29&oldest_first=true"] {
            let question = format!("{question}&{split}");
            let first = page_of(&server.get(&format!("/v1/query?{question}")).await);
            let (last, count) = read_on(&server, &question, first).await;
            let summary = last.summary.unwrap();
            assert!(summary.reasons.iter().map(|it| &it.code).eq(&last.reasons.unwrap()));
            assert_eq!(found.first().unwrap_or(&summary), &summary, "{question}");
            found.push(summary);
            most_pages = most_pages.max(count);
        }
        assert!(most_pages > 0, "{question}");
        all.extend(found.pop());
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_split_into_pages_gives_the_same_summary_also_from_columns() {
    let mut ledger = TestLedger::start_with(|options| {
        (options.segment_leaves_max, options.segment_bytes_max) = (300, 1 << 20);
        options.query_columns = Some(false);
    })
    .await;
    fill(&ledger.node).await;
    let scanned = summaries(&ledger.node).await;

    let QuerySummary { partial, open, notes, coverage, names, .. } = scanned[0].clone();
    assert_eq!((partial, open.join(" ").as_str()), (false, "unproved missing_field undecided"));
    let codes = Vec::from_iter(notes.iter().map(|note| note.code.as_str()));
    let end = ["more_undescribed", "how_to_describe"];
    assert_eq!(codes, [&["lacks_role", "untimed"][..], &["undescribed"; 8], &end].concat());
    let (coverage, names) = (coverage.unwrap(), names.unwrap());
    let silences = Vec::from_iter(coverage.logs.iter().map(|log| (log.keys.as_str(), log.silence)));
    let (most_of_march, week) = (Some((20_513, 20)), Some((20_523, 6)));
    assert_eq!(silences, [("e/a", week), ("e/b", week), ("e/silent", most_of_march)]);
    assert_eq!(
        (coverage.period, names.actors.len(), names.mentions.len()),
        (most_of_march, 101, 1)
    );
    assert!(names.session > 0);
    assert_eq!(scanned[2].missing_fields, ["mistyped"]);
    assert!(matches!(&scanned[2].warnings[..], [one] if one.contains("has “mistyped”")));

    ledger.options.query_columns = None;
    ledger.restart().await;
    let node = &ledger.node;
    eventually("the columns are built", async || node.store().column_stats().segments >= 2).await;
    assert_eq!(summaries(node).await, scanned);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn carry_is_valid_only_with_its_cursor_and_a_summary_without_one_stays_partial() {
    let server = TestServer::start().await;
    let values = [r#"{"a":1}"#, r#"{"a":1}"#, r#"{"a":1}"#, r#"{"a":1,"b":1}"#, "no JSON"];
    append_all(&server.node, values.into_iter().map(|value| put("t", value))).await;
    let question = "prefix=t&filter=a:1+OR+b:1&limit=1";
    let first = page_of(&server.get(&format!("/v1/query?{question}")).await);
    let (carry, summary) = (first.carry.as_ref().unwrap(), first.summary.as_ref().unwrap());
    assert!(summary.sentences[0].ends_with("It kept the entries that were appended last."));

    let (last, _) =
        read_on(&server, question, page_of(&post(&server, question, &first, "").await)).await;
    let summary = last.summary.unwrap();
    assert_eq!((summary.partial, summary.counts.results, summary.warnings), (true, 3, vec![]));
    assert!(summary.sentences[0].contains("after the cursor"), "{:?}", summary.sentences);
    assert_eq!(last.reasons.unwrap(), ["undecided"], "from the page before the cursor");

    let second = page_of(&post(&server, question, &first, carry).await);
    assert_eq!((second.counts.results, second.summary.as_ref().unwrap().counts.results), (1, 2));
    for (question, before, rule) in [
        (question, &second, "belongs to another cursor"),
        (&format!("{question}&count_by=c"), &first, "another count_by"),
    ] {
        let reply = post(&server, question, before, carry).await;
        reply.problem(400, "invalid_argument");
        assert!(reply.text().contains(rule), "{}", reply.text());
    }
    let target = format!("/v1/query?{question}");
    server
        .send("POST", &target, &[], Some(carry.as_bytes()))
        .await
        .problem(400, "invalid_argument");
    let length = (CARRY_LENGTH_MAX + 1).to_string();
    server
        .send("POST", &target, &[("Content-Length", &length)], None)
        .await
        .problem(413, "body_too_large");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rust_client_reports_the_same_for_any_split() {
    let server = TestServer::start().await;
    fill(&server.node).await;
    let client = Client::new(format!("http://{}", server.addr)).unwrap();
    let mut request = QueryRequest::who("e/", &["ann"]).unwrap();
    request.at = Some(At::Size(900));
    let mut found = Vec::new();
    for limit in [0, 17, 100] {
        let mut pages = client.query(&request);
        while pages.next(limit).await.unwrap().is_some() {}
        let summary = pages.summary().unwrap().clone();
        assert_eq!(pages.report().sentences("--undecided"), summary.sentences);
        found.push((pages.report().clone(), summary));
    }
    assert!(found[0].0.logs().len() == 3 && found.iter().all(|it| *it == found[0]), "{found:?}");
}
