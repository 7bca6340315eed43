//! What a node adds to a described query: the sessions that it collects, the gaps of sources, and the last page's verdict.

use scribe_client::wire::{Principal, QueryPage};
use scribe_node::node::Node;
use scribe_proof::description::LIST_KEY;
use scribe_proof::field::show_time;
use scribe_proof::query::{Gap, Lack, SESSIONS_MAX};
use serde_json::{Value, json};

use crate::access::send;
use crate::access_support::{admit, named};
use crate::erasure_support::erase;
use crate::signed_results::{Download, all_announced, disagreements, signed};
use crate::support::TestServer;
use crate::test_cluster::TestCluster;
use crate::test_ledger::{append_all, policy, put};

const MARCH_MS: u64 = 1_772_323_200_000;
const HOUR_MS: u64 = 3_600_000;
const ANN: &str = "prefix=a/&described=true&filter=@who:ann&from=2026-03-01&until=2026-04-01";

async fn describe(node: &Node) {
    let log = |keys| json!({ "keys": keys, "time": "at", "who": ["by"], "session": ["in"], "opens_session": ["opens"] });
    let list = json!([log("a/"), log("a/other"), log("b/")]);
    append_all(node, [put(LIST_KEY, &list.to_string())].into_iter()).await;
}

/// An event so many hours after March began. An empty session is none.
fn event(hour: i64, by: &str, session: &str, opens: &str) -> String {
    let at = show_time(MARCH_MS.strict_add_signed(hour * HOUR_MS as i64));
    json!({ "at": at, "by": by, "in": session, "opens": opens }).to_string()
}

async fn pages(server: &TestServer, question: &str) -> Vec<QueryPage> {
    let (mut all, mut cursor) = (Vec::<QueryPage>::new(), Some(String::new()));
    while let Some(next) = cursor {
        let reply = server.get(&format!("/v1/query?{question}{next}")).await;
        assert_eq!(reply.status, 200, "{question}: {}", reply.text());
        all.push(serde_json::from_slice(&reply.body).unwrap());
        cursor = all.last().unwrap().next.as_ref().map(|next| format!("&cursor={next}"));
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chain_of_sessions_is_followed_in_any_order_and_every_node_continues_its_file() {
    let cluster = TestCluster::with(3, |_| {}).await;
    let policy = all_announced(&cluster).await;
    let leader = cluster.node(cluster.leader().await);
    describe(leader).await;
    // Each link is appended before the one that it descends from.
    let chain = (0..30).rev().map(|n| event(n, "role", &format!("S{n}"), &format!("S{}", n + 1)));
    let work = (0..1_100).map(|n| event(40, "role", ["S30", "OLD", "BOB", "S3"][n % 4], ""));
    let openers =
        [event(-35, "x/Ann", "", "S0"), event(-37, "ann", "", "OLD"), event(1, "bob", "", "BOB")];
    let all = Vec::from_iter(chain.chain(work.clone()).chain(work).chain(openers));
    append_all(leader, all.iter().map(|it| put("a/aws", it))).await;
    append_all(
        leader,
        [put("a/other", &event(2, "ann", "", "bob")), put("b/x", &event(2, "ann", "", "BOB"))]
            .into_iter(),
    )
    .await;

    let servers =
        [TestServer::over(cluster.node(1)).await, TestServer::over(cluster.node(2)).await];
    let mut file = Download::of(ANN);
    file.part(&servers[0]).await;
    let result = file.finish(&servers[1], &policy).await.1;
    let names = &result.tally.names;
    assert_eq!((names.whole, names.session, names.confirmed_sessions), (1, 30 + 1_100, 32));
    assert_eq!((result.gaps(), result.signers.signed), (vec![], 3));
    let counts = signed(&servers[0], &format!("{ANN}&limit=0"), &policy).await;
    assert_eq!((&counts.tally, counts.gaps()), (&result.tally, vec![]));
    assert_eq!(disagreements(&servers[0]).await + disagreements(&servers[1]).await, 0);
    let exact = signed(&servers[0], &ANN.replace("@who:", "@who%3D"), &policy).await;
    assert_eq!((exact.tally.results, exact.asked.query.sessions.len()), (1, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erased_opener_ends_a_running_query_and_leaves_no_session_behind() {
    let server = TestServer::start().await;
    describe(&server.node).await;
    let (opener, work) = (event(1, "ann", "", "SECRET"), event(2, "role", "SECRET", ""));
    append_all(
        &server.node,
        [put("a/other", &opener), put("a/aws", &work), put("a/aws", &work)].into_iter(),
    )
    .await;
    let first: Value = server.get(&format!("/v1/query?{ANN}&limit=1")).await.json();
    assert_eq!(first["sessions"][0]["name"], "SECRET");
    erase(&server.node, "a/other").await;
    let later =
        server.get(&format!("/v1/query?{ANN}&cursor={}", first["next"].as_str().unwrap())).await;
    assert!(later.status == 400 && later.text().contains("erased"), "{}", later.text());
    // On a busy machine, a page ends early.
    let (mut cursor, mut erased) = (String::new(), 0);
    let last = loop {
        let page: Value = server.get(&format!("/v1/query?{ANN}{cursor}")).await.json();
        assert!(!page.to_string().contains("SECRET"));
        let logs = page["coverage"]["logs"].as_array().unwrap().iter();
        erased += logs.filter_map(|log| log["erased"].as_u64()).sum::<u64>();
        let Some(next) = page["next"].as_str() else { break page };
        cursor = format!("&cursor={next}");
    };
    assert_eq!((&last["reasons"], erased), (&json!(["undecided"]), 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_are_followed_up_to_their_limit() {
    let server = TestServer::start().await;
    describe(&server.node).await;
    let opening = |numbers: std::ops::Range<usize>| {
        let opens = Vec::from_iter(numbers.map(|n| format!("S{n}")));
        put(
            "a/aws",
            &json!({ "at": "2026-03-02T00:00:00Z", "by": "ann", "opens": opens }).to_string(),
        )
    };
    append_all(&server.node, [opening(0..SESSIONS_MAX)].into_iter()).await;
    let result = signed(&server, ANN, &policy(&server.node)).await;
    assert_eq!((result.asked.query.sessions.len(), result.gaps()), (SESSIONS_MAX, vec![]));
    append_all(&server.node, [put("a/aws", &event(1, "ann", "", &"x".repeat(129)))].into_iter())
        .await;
    assert_eq!(signed(&server, ANN, &policy(&server.node)).await.gaps(), [Gap::UnlistedSession]);
    append_all(&server.node, [opening(SESSIONS_MAX..SESSIONS_MAX + 1)].into_iter()).await;
    server.get(&format!("/v1/query?{ANN}")).await.problem(400, "invalid_argument");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gap_counts_for_its_own_log_whoever_asks_and_names_no_source() {
    let server = TestServer::start().await;
    let node = &server.node;
    describe(node).await;
    let gap = |stream: &str, kind: &str| {
        json!({ "version": 1, "stream": stream, "splitting": "--lines", "kind": kind, "file": "/secret.log" }).to_string()
    };
    let writes = [
        put("a/aws", &event(1, "ann", "", "")),
        put("sources/secret1/gaps", &gap("a/other", "cut")),
        put("sources/secret1/gaps", &gap("a/other", "split_line")),
        put("sources/secret2/gaps", &gap("b/x", "missing")),
        put("sources/mine/7", r#"{"by":"ann"}"#),
    ];
    append_all(node, writes.into_iter()).await;
    let mut result = signed(&server, ANN, &policy(node)).await;
    assert_eq!((result.tally.gaps, result.gaps()), (1, vec![Gap::RecordedGap]));
    for (log, is_accepted) in [("a/aws", false), ("a/other", true), ("a/", false)] {
        result.may_lack_in = vec![(Lack::Events, Some(log.to_owned()))];
        assert_eq!(result.gaps().is_empty(), is_accepted, "{log}");
    }
    assert_eq!(signed(&server, "prefix=a/aws", &policy(node)).await.gaps(), []);
    assert_eq!(signed(&server, "prefix=a/", &policy(node)).await.gaps(), [Gap::RecordedGap]);
    // The whole ledger has two events besides its own records.
    assert_eq!(signed(&server, "prefix=", &policy(node)).await.tally.events, 2);
    assert_eq!(signed(&server, "prefix=sources/", &policy(node)).await.tally.events, 4);
    erase(node, "sources/secret2/gaps").await;
    let coverage = signed(&server, ANN, &policy(node)).await.tally.coverage;
    assert_eq!([0, 1].map(|at| coverage.counts(at).gaps), [1, 2]);

    let (_, token) =
        admit(node, 1, Principal { read: vec!["a/".into()], ..named("customer") }).await;
    let reply = send(&server, Some(&token), "GET", &format!("/v1/query?{ANN}"), None).await;
    assert!(
        !reply.text().contains("secret") && reply.json()["reasons"] == json!(["recorded_gap"]),
        "{}",
        reply.text()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_page_has_the_reasons_of_the_signed_result_whichever_page_has_their_cause() {
    let server = TestServer::start().await;
    describe(&server.node).await;
    let good = event(1, "ann", "", "");
    let local = r#"{"at":"2026-04-01 00:30:00","by":"ann","only_here":1}"#;
    let values =
        [&good[..], "no JSON", &good, r#"{"at":"2026-03-02T00:00:00Z"}"#, &good, local, &good];
    append_all(&server.node, values.into_iter().map(|it| put("a/aws", it))).await;
    let since = server.node.base().applied_size().get() - 5;
    let march = format!("prefix=a/&time=at&from=2026-03-01&until=2026-04-01&since={since}");
    let mut seen = Vec::new();
    for question in [
        ANN.to_owned(),
        format!("{ANN}&undecided=true"),
        format!("{march}&filter=by:ann"),
        format!("{march}&filter=by:ann&zone=Europe/Berlin"),
        format!("{march}&filter=by:ann+OR+only_here:2&zone=Europe/Berlin"),
        format!("{march}&filter=by:ann+OR+typo:2&zone=UTC"),
        "prefix=a/&filter=@key:nothing".to_owned(),
        "prefix=typo/&until=2099-01-01".to_owned(),
    ] {
        let gaps = signed(&server, &question, &policy(&server.node)).await.gaps();
        let expected = Vec::from_iter(gaps.iter().map(|gap| gap.name().to_owned()));
        for order in ["&limit=1", "&limit=1&oldest_first=true"] {
            let mut all = pages(&server, &format!("{question}{order}")).await;
            assert_eq!(all.pop().unwrap().reasons.as_ref(), Some(&expected), "{question}{order}");
            assert!(all.iter().all(|page| page.reasons.is_none()));
        }
        seen.push(expected.join(" "));
    }
    let expected = [
        "missing_field undecided",
        "partial missing_field undecided",
        "undecided",
        "",
        "",
        "missing_field",
        "doubt",
        "empty later",
    ];
    assert_eq!(seen, expected);
}
