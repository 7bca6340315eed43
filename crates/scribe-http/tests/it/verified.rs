//! The verified calls of the Rust client, against a real node. `tests/clients/liar` has the lies.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use scribe_client::wire::{At, BulkLine, Operation};
use scribe_client::{Client, MemoryPin, Policy, QueryRequest, VerifyingClient};

use crate::support::TestServer;

fn verifying(server: &TestServer) -> VerifyingClient {
    let policy = Policy::parse(&server.node.ledger().policy).unwrap();
    let client = Client::new(format!("http://{}", server.addr)).unwrap();
    VerifyingClient::new(client, policy, MemoryPin::default()).unwrap()
}

// [READ-3] [READ-12] [WRITE-6]
#[tokio::test(flavor = "multi_thread")]
async fn history_is_complete_where_a_page_ends_inside_a_transaction() {
    let server = TestServer::start().await;
    let ledger = verifying(&server);
    let mut indexes = Vec::new();
    for _ in 0..2 {
        let mut operations = vec![Operation::put("k", "v"); 600];
        operations.insert(3, Operation::put("other", "v"));
        let transaction = ledger.client().transaction(operations);
        let written = ledger.transaction_verified(transaction).await.unwrap();
        indexes.extend(written.iter().filter(|one| one.key == b"k").map(|one| one.index()));
    }
    indexes.reverse();
    let all = ledger.complete_history("k").send().await.unwrap();
    assert_eq!(all.versions.iter().map(|one| one.index).collect::<Vec<_>>(), indexes);
    assert_eq!((all.answers.len(), all.has_more), (2, false));
    let some = ledger.complete_history("k").limit(5).send().await.unwrap();
    assert_eq!(
        (&some.versions[..], some.answers.len(), some.has_more),
        (&all.versions[..5], 1, true)
    );
    let listed = ledger.history_verified("k").map_ok(|entry| entry.index());
    assert_eq!(listed.try_collect::<Vec<_>>().await.unwrap(), indexes);
}

// [WRITE-4] [READ-4] [READ-7] [READ-8] [READ-10]
#[tokio::test(flavor = "multi_thread")]
async fn many_writes_come_back_from_a_watch() {
    let server = TestServer::start().await;
    let ledger = verifying(&server);
    let large = vec![0xff; 1_000_000];
    let lines = [
        BulkLine::put(b"..", b"first"),
        BulkLine::put(b"", b"refused by the node"),
        BulkLine { delete: true, ..BulkLine::put(b"k", b"refused by the client") },
        BulkLine::put(b"\xff", &large),
        BulkLine::delete(b".."),
    ];
    let lines = stream::iter(lines.map(BulkLine::into_owned));
    let outcomes: Vec<_> = ledger.bulk_verified(lines).map(Result::unwrap).collect().await;
    let taken: Vec<_> = outcomes.iter().map(Result::is_ok).collect();
    assert_eq!(taken, [true, false, false, true, true]);
    let watched = ledger.watch_verified().until_now().open().await.unwrap();
    let watched: Vec<_> = watched.map(|entry| entry.unwrap().value).collect().await;
    assert!(watched == [&b"first"[..], &large[..], &b""[..]]);
    let keys = ledger.keys_with_value("").send().await.unwrap();
    assert_eq!(keys.versions.iter().map(|one| &one.key[..]).collect::<Vec<_>>(), [b"\xff"]);
    assert_eq!(ledger.keys("", None).await.unwrap().len(), 2);
}

// [WRITE-1] [WRITE-3] [WRITE-5] [READ-1] [READ-9]
#[tokio::test(flavor = "multi_thread")]
async fn write_is_sent_as_the_caller_asked() {
    let server = TestServer::start().await;
    let ledger = verifying(&server);
    let put = ledger.client().put("k", "v").metadata("By", "ann");
    let appended = put.clone().send().await.unwrap();
    let proved = ledger.put_or_replay_verified(put).await.unwrap();
    assert_eq!((proved.index().get(), proved.replayed), (appended.index, true));

    let archived = ledger.client().put("k", "w").wait(scribe_client::Wait::Archived);
    let refused = ledger.put_verified(archived).await.unwrap_err();
    assert_eq!(refused.code(), Some(scribe_client::ErrorCode::NotSupported));
    let refused =
        ledger.delete_verified(ledger.client().delete("k").if_index(0)).await.unwrap_err();
    assert_eq!(refused.problem().unwrap().current_index, Some(appended.index));

    ledger.delete_verified(ledger.client().delete("k")).await.unwrap();
    let before = At::Size(appended.index + 1);
    assert_eq!(ledger.get_at_verified("k", before.clone()).await.unwrap().unwrap().value, "v");
    assert_eq!(ledger.latest_at("k", before).await.unwrap().value.as_deref(), Some(&b"v"[..]));
    let now = ledger.latest("k", None).await.unwrap();
    assert_eq!(now.value, None);
    // The ledger ends with the state entry, and no entry is after its time.
    let time = jiff::Timestamp::from_millisecond(now.state().timestamp_ms as i64).unwrap();
    let then = ledger.latest_at("k", At::Time(time.to_string())).await.unwrap();
    assert_eq!((then.at(), &then.value), (now.at(), &None));
}

// [WRITE-4] [WRITE-7]
#[tokio::test(flavor = "multi_thread")]
async fn next_part_is_appended_in_order_while_one_is_verified() {
    let server = TestServer::start().await;
    let ledger = verifying(&server);
    let lines = (0..2_100).map(|at| BulkLine::put(b"k", at.to_string().as_bytes()).into_owned());
    let mut outcomes = ledger.bulk_verified_ahead(stream::iter(lines));
    let first = outcomes.next().await.unwrap().unwrap().unwrap().index().get();
    assert_eq!(server.node.base().applied_size().get(), first + 2_000);
    let indexes = outcomes.map_ok(|outcome| outcome.unwrap().index().get());
    let indexes: Vec<_> = indexes.try_collect().await.unwrap();
    assert_eq!(indexes, (first + 1..first + 2_100).collect::<Vec<_>>());
}

/// The number of consistency and inclusion proofs that the node has served.
async fn proof_requests(server: &TestServer) -> u64 {
    let metrics = String::from_utf8(server.get("/metrics").await.body.to_vec()).unwrap();
    let lines = metrics.lines().filter(|line| line.contains("requests_total{route=\"proof\""));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn checkpoint_that_was_accepted_needs_no_second_proof() {
    let server = TestServer::start().await;
    let ledger = verifying(&server);
    let old = ledger.put_verified(ledger.client().put("a", "1")).await.unwrap();
    ledger.put_verified(ledger.client().put("b", "2")).await.unwrap();
    let stranger = verifying(&server);
    stranger.checkpoint_verified().await.unwrap();
    let before = proof_requests(&server).await;
    ledger.verify_receipt(&old.receipt, b"a").await.unwrap();
    assert_eq!(proof_requests(&server).await, before);
    // A client that has not seen the receipt's checkpoint does need the proof, once.
    for _ in 0..2 {
        stranger.verify_receipt(&old.receipt, b"a").await.unwrap();
        assert_eq!(proof_requests(&server).await, before + 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cursor_gives_each_event_once_to_a_new_client_beside_a_writer() {
    let server = TestServer::start().await;
    let writer = verifying(&server);
    let count = scribe_scale::scaled(400, 10_000);
    let events = (0..count).map(|number: u64| format!("{{\"n\":{number}}}"));
    let sent = writer.client().append("t/c1/events", events).send().await.unwrap();
    let request = QueryRequest::new("t/c1/", "").unwrap();
    let (mut cursor, mut seen) = (None::<String>, Vec::new());
    loop {
        let mut query = verifying(&server).query(&request);
        if let Some(cursor) = cursor {
            query = query.cursor(&cursor);
        }
        let page = query.next(150).await.unwrap().unwrap();
        seen.extend(page.iter().map(|result| result.version.entry().index().get()));
        writer.client().put("t/c1/events", "later").send().await.unwrap();
        cursor = query.pages().next_cursor();
        if cursor.is_none() {
            break;
        }
    }
    assert_eq!(seen, Vec::from_iter(sent.indexes()).into_iter().rev().collect::<Vec<_>>());
}
