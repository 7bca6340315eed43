//! Signed results over HTTP: each voter finds the same, and files complete on bad days.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use scribe_client::wire::Principal;
use scribe_node::node::{Change, Order};
use scribe_proof::Policy;
use scribe_proof::erasure::{Action, Keys};
use scribe_proof::evidence::signed::{Row, SignedResult, Statement, Verifier};
use scribe_proof::field::show_time;
use scribe_scale::scaled;
use scribe_store::archive::progress::ArchiveOptions;
use serde_json::{Value, json};

use crate::access::send;
use crate::access_support::{admit, named};
use crate::archive_erasure_support::archive_all;
use crate::archive_support::{archive, store};
use crate::clocks::{DAY_MS, move_clock, with_clock};
use crate::erasure_support::{erase, erasure_of, files_in, order, set_rule};
use crate::http_query::ask;
use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{append_all, delete, policy, put};

/// A file that is being fetched.
pub struct Download {
    question: String,
    text: String,
    cursor: Option<String>,
}

impl Download {
    pub fn of(question: &str) -> Download {
        Download { question: question.to_owned(), text: String::new(), cursor: Some(String::new()) }
    }

    /// Fetches the next part. As a client does, it asks again after a 503.
    pub async fn part(&mut self, server: &TestServer) {
        let target =
            format!("/v1/evidence?proves=query&{}{}", self.question, self.cursor.take().unwrap());
        eventually(&target, async || {
            let reply = server.get(&target).await;
            assert!(matches!(reply.status, 200 | 503), "{target}: {}", reply.text());
            if reply.status == 200 {
                self.text += &reply.text();
                self.cursor = reply.header("scribe-next").map(|next| format!("&cursor={next}"));
            }
            reply.status == 200
        })
        .await;
    }

    pub async fn finish(
        &mut self,
        server: &TestServer,
        policy: &Policy,
    ) -> (Vec<Row>, SignedResult) {
        while self.cursor.is_some() {
            self.part(server).await;
        }
        let mut verifier = Verifier::new(policy.clone());
        let rows =
            self.text.lines().filter_map(|line| verifier.line(line.as_bytes()).unwrap()).collect();
        let Statement::Query(result) = verifier.finish().unwrap() else { panic!("no query") };
        (rows, *result)
    }
}

pub async fn signed(server: &TestServer, question: &str, policy: &Policy) -> SignedResult {
    Download::of(question).finish(server, policy).await.1
}

fn open(result: &SignedResult) -> Vec<&'static str> {
    result.gaps().iter().map(|gap| gap.name()).collect()
}

/// Each day of March has so many events. Some cannot be evaluated.
async fn fill(node: &scribe_node::node::Node, daily: u64) {
    for day in 0..30 {
        let event = |n: u64| {
            let key = format!("e/{}/{}", n % 3, n % 2);
            match n % 97 {
                5 => put(&key, "no JSON"),
                25 => put(&key, r#"{"user":1,"at":"soon"}"#),
                45 => delete(&key),
                _ => put(&key, &json!({"user": n % 5, "n": n, "at": format!("2026-03-{:02} 10:00:00 UTC", day + 1)}).to_string()),
            }
        };
        append_all(node, (day * daily..(day + 1) * daily).map(event)).await;
    }
}

pub async fn all_announced(cluster: &TestCluster) -> Policy {
    let node = cluster.node(cluster.leader().await);
    eventually("each voter has a key", async || {
        node.ledger().announcements.len() >= cluster.ids().len()
    })
    .await;
    policy(node)
}

pub async fn disagreements(server: &TestServer) -> u64 {
    let metrics = server.get("/metrics").await.text();
    metrics
        .lines()
        .find_map(|line| line.strip_prefix("scribe_result_disagreements_total ")?.parse().ok())
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn file_and_query_agree_for_random_questions() {
    let server = TestServer::start().await;
    fill(&server.node, 8).await;
    erase(&server.node, "e/2/0").await;
    let middle = show_time(server.node.ledger_time_ms());
    fill(&server.node, 4).await;
    let by_ledger = ["from", "until", "appended_since"].map(|name| format!("&{name}={middle}"));
    let policy = policy(&server.node);
    let parts: [&[&str]; 7] = [
        &["prefix=", "prefix=e/", "prefix=e/2/", "prefix=e/1/1", "prefix=none/"],
        &[
            "",
            "&filter=user:1",
            "&filter=-user:(1+OR+2)+n%3E90",
            "&filter=@key:e/2/*",
            "&filter=JSON",
            "&filter=usr:1",
            "&filter=user",
        ],
        &[
            "",
            "&time=at",
            "&time=at&from=2026-03-07&until=2026-03-12",
            "&time=at&from=2099-01-01",
            &by_ledger[0],
            &by_ledger[1],
            &by_ledger[2],
        ],
        &["", "", "&since=200", "&since=9999"],
        &["", "", "&at=250", "&at=1"],
        &["", "&oldest_first=true"],
        &["", "", "&undecided=true"],
    ];
    let compare = async |number: u64| {
        let dice = scribe_proof::sha256(&number.to_be_bytes()).0.map(usize::from);
        let question: String =
            parts.iter().zip(dice).map(|(all, die)| all[die % all.len()]).collect();
        let (mut expected, tally) = ask(&server, &question).await;
        let limit = ["", "", "&limit=7"][dice[31] % 3];
        let (rows, result) =
            Download::of(&format!("{question}{limit}")).finish(&server, &policy).await;
        if result.is_partial {
            expected.truncate(7);
        } else {
            assert_eq!(result.tally, tally, "{question}");
        }
        assert_eq!(
            Vec::from_iter(rows.iter().map(|row| row.entry.index().get())),
            expected,
            "{question}"
        );
        rows.len()
    };
    let mut rows = 0;
    // Questions at the same time share a time mark.
    for first in (0..scaled(60, 1_000)).step_by(10) {
        rows +=
            futures::future::join_all((first..first + 10).map(compare)).await.iter().sum::<usize>();
    }
    assert!(rows > scaled(180, 3_000), "{rows}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_agree_with_and_without_summaries_compression_and_eviction() {
    let shared = store();
    let mut cluster = TestCluster::with(3, |options| options.archive = archive(&shared)).await;
    let policy = all_announced(&cluster).await;
    let leader = cluster.node(cluster.leader().await).clone();
    leader.components().members.raise_level(6, false).await.unwrap();
    fill(&leader, 100).await;
    archive_all(&leader).await;
    drop(leader);
    for (id, keep_bytes, compresses) in [(1, Some(1), true), (2, None, false), (3, None, true)] {
        cluster.stop_and_release(id).await;
        cluster.change(id, |options| {
            options.archive =
                archive(&Arc::clone(&shared)).map(|it| ArchiveOptions { keep_bytes, ..it });
            options.pack_files = Some(compresses);
        });
        cluster.start(id).await;
    }
    eventually("node 1 has evicted", async || {
        cluster.node(1).components().archiving.evicted().unwrap().0 >= 7
    })
    .await;
    cluster.same_everywhere().await;
    let summaries = |id| files_in(&cluster.data_dir(id).join("summaries"));
    assert!(summaries(1).len() >= 7 && summaries(2).is_empty());
    let question = "prefix=e/&filter=user:1&time=at&from=2026-03-07&until=2026-03-08";
    let mut tallies = Vec::new();
    // The first node skips what the others must read, so its pages shrink.
    for id in [1, 2, 3] {
        let server = TestServer::over(cluster.node(id)).await;
        let result = signed(&server, question, &policy).await;
        assert_eq!((result.signers.signed, disagreements(&server).await), (3, 0));
        tallies.push(result.tally);
    }
    assert!(
        tallies[0].results > 15 && tallies.iter().all(|tally| *tally == tallies[0]),
        "{tallies:?}"
    );

    // Node 3's summaries now say that all its events are of 1970.
    for path in summaries(3).iter().filter(|path| !path.ends_with("checked")) {
        let mut bytes = std::fs::read(path).unwrap();
        assert_eq!(bytes[59], 1);
        bytes[76..84].fill(0);
        let crc = crc32c::crc32c(&bytes[..88]);
        bytes[88..92].copy_from_slice(&crc.to_be_bytes());
        std::fs::write(path, bytes).unwrap();
    }
    let honest = TestServer::over(cluster.node(2)).await;
    let result = signed(&honest, question, &policy).await;
    assert_eq!(
        (&result.tally, result.signers.signed, disagreements(&honest).await),
        (&tallies[0], 2, 1)
    );
    let refused = TestServer::over(cluster.node(3))
        .await
        .get(&format!("/v1/evidence?proves=query&{question}"))
        .await;
    assert!(
        refused.status == 503 && refused.text().contains("finds another result"),
        "{}",
        refused.text()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn file_completes_across_a_lost_voter_a_replacement_and_a_rotation() {
    let mut cluster = TestCluster::new(3).await;
    let old_policy = all_announced(&cluster).await;
    fill(cluster.node(1), 110).await;
    let mut file = Download::of("prefix=e/");
    file.part(&TestServer::over(cluster.node(3)).await).await;
    cluster.stop(3).await;
    file.part(&TestServer::over(cluster.node(2)).await).await;
    let by = cluster.join_with(1, |options| options.stay_learner = true).await;
    eventually("node 3 is replaced", async || {
        cluster
            .node(1)
            .components()
            .members
            .administer(Change::Replace { old: 3, by })
            .await
            .is_ok()
    })
    .await;
    let newest = TestServer::over(cluster.node(by)).await;
    file.part(&newest).await;
    cluster.node(1).components().rotation.rotate_ledger_key().await.unwrap();
    let (rows, result) = file.finish(&newest, &old_policy).await;
    assert_eq!((rows.len(), result.signers.signed, open(&result)), (3_300, 2, vec![]));
    assert!(result.sentences()[1].ends_with("according to 2 of the 3 nodes in your policy."));
    assert_eq!(
        signed(&newest, "prefix=e/&limit=1", &policy(cluster.node(1))).await.tally.results,
        1
    );

    newest
        .get("/v1/evidence?proves=query&consistency=stale")
        .await
        .problem(400, "invalid_argument");
    cluster.stop(1).await;
    cluster.stop(2).await;
    assert_eq!(newest.get("/v1/evidence?proves=query").await.status, 503);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_page_counts_exactly_the_erasures_of_its_tree() {
    let cluster = TestCluster::new(3).await;
    let policy = all_announced(&cluster).await;
    let (node, server) = (cluster.node(1), TestServer::over(cluster.node(2)).await);
    let directories: u64 = scaled(6, 20);
    let write = |n| put(&format!("e/{:02}/{n}", n % directories), "{}");
    append_all(node, (0..30 * directories).map(write)).await;
    let is_erasing = std::cell::Cell::new(true);
    let erasing = async {
        for directory in 0..directories {
            erase(node, &format!("e/{directory:02}/")).await;
            tokio::time::sleep(std::time::Duration::from_millis(10 * directory)).await;
        }
        is_erasing.set(false);
    };
    let asking = async {
        while is_erasing.get() {
            for row in Download::of("prefix=e/&filter=@kind:put").finish(&server, &policy).await.0 {
                let by = server
                    .node
                    .base()
                    .with_erasures(|all| all.erased_by(&row.entry.key, row.entry.index()))
                    .unwrap();
                assert_eq!(
                    row.value.is_none(),
                    by.is_some_and(|by| row.entry.tree_size().contains(by))
                );
            }
        }
    };
    tokio::join!(erasing, asking);
    assert_eq!(disagreements(&server).await, 0);
    assert_eq!(signed(&server, "prefix=e/", &policy).await.erased_results, 30 * directories);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_month_is_conclusive_after_retention_unless_something_is_open() {
    let (mut ledger, clock) = with_clock().await;
    let mut from_ms = 0;
    for days in [60, 10] {
        from_ms = ledger.node.ledger_time_ms();
        for key in ["e/a", "e/b"] {
            ledger
                .put(
                    key,
                    &json!({"user": "ann", "at": from_ms, "due": from_ms + 3 * DAY_MS}).to_string(),
                )
                .await;
        }
        move_clock(&mut ledger, &clock, days).await;
    }
    set_rule(&ledger.node, Action::Retain { age_ms: 40 * DAY_MS }, "e/").await;
    let (server, policy) = (TestServer::over(&ledger.node).await, policy(&ledger.node));
    let period =
        format!("prefix=e/&from={}&until={}", show_time(from_ms), show_time(from_ms + 5 * DAY_MS));
    let ask =
        async |question: &str| signed(&server, &format!("{period}&{question}"), &policy).await;
    let result = ask("filter=user:ann&time=at").await;
    assert_eq!((result.tally.results, result.tally.early, open(&result)), (2, 2, vec![]));
    let said = result.sentences();
    let scope = format!(
        "No others match among entries appended from {}",
        &show_time(from_ms - DAY_MS)[..10]
    );
    assert!(
        said[1].starts_with(&scope) && said[2].starts_with("2 older versions are erased"),
        "{said:?}"
    );
    // With @key, the node reads each erased leaf.
    assert_eq!(ask("filter=user:ann+@key:e/*&time=at").await.tally, result.tally);
    assert_eq!(open(&ask("filter=user:ann&time=due").await), ["undecided"]);
    assert_eq!(open(&ask("filter=usr:ann&time=at").await), ["missing_field"]);
    let Order::Erase { keys, ground, .. } = erasure_of(Keys::one(b"e/b")) else { unreachable!() };
    order(
        &ledger.node,
        Order::Erase { keys, indexes: None, ground, below: None, tombstones: false },
    )
    .await
    .unwrap();
    assert_eq!(open(&ask("filter=user:ann&time=at").await), ["undecided"]);
}

/// A text, with each of its runs of base64 decoded.
fn with_decoded(text: &str) -> String {
    let words = text.split("\\n").flat_map(|line| line.split([' ', '\n', '"']));
    let decoded: Vec<u8> = words.filter_map(|word| STANDARD.decode(word).ok()).flatten().collect();
    format!("{text}{}", String::from_utf8_lossy(&decoded))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn customer_learns_no_other_name_after_retention_or_an_erasure_around_a_hold() {
    for by_retention in [false, true] {
        let server = TestServer::start().await;
        let node = &server.node;
        append_all(
            node,
            ["alder", "birch", "cedar", "elder"]
                .map(|name| put(&format!("t/{name}/e"), "{}"))
                .into_iter(),
        )
        .await;
        let (_, birch) =
            admit(node, 1, Principal { read: vec!["t/birch/".into()], ..named("birch") }).await;
        set_rule(node, Action::Hold { age_ms: 0 }, "t/cedar/").await;
        if by_retention {
            set_rule(node, Action::Retain { age_ms: 1 }, "t/").await;
        } else {
            let order = scribe_node::node::ErasureOrder::new(
                erasure_of(Keys::prefix(b"t/")),
                scribe_node::node::Writer::Operator(1),
            );
            let scope = scribe_node::node::erasing::order::Scope {
                except_held: true,
                ..Default::default()
            };
            node.components().erasing.order_within(order, scope).await.unwrap();
        }
        let get = async |token: &scribe_client::Token, target: &str| {
            let reply = send(&server, Some(token), "GET", target, None).await;
            let shown = with_decoded(&reply.text());
            assert!(
                reply.status == 200 && !shown.contains("alder") && !shown.contains("cedar"),
                "{target}: {shown}"
            );
            (reply, shown)
        };
        let (_, file) = get(&birch, "/v1/evidence?proves=query&prefix=t/birch/").await;
        assert!(file.contains("t/birch/e") && file.contains(r#""code":2"#), "{file}");
        let page: Value = get(&birch, "/v1/query?prefix=t/birch/&oldest_first=true").await.0.json();
        get(&birch, &format!("/v1/erasures/{}/receipt", page["entries"][0]["erased_by"])).await;
        get(&birch, "/v1/erasures").await;
        let (_, elder) =
            admit(node, 2, Principal { read: vec!["t/elder/".into()], ..named("elder") }).await;
        get(&elder, "/v1/erasures").await;
        get(&elder, "/v1/evidence?proves=query&prefix=t/elder/").await;
        send(&server, Some(&birch), "GET", "/v1/evidence?proves=query&prefix=t/", None)
            .await
            .problem(403, "forbidden");
    }
}
