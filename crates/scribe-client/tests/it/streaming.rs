//! Bulk uploads and watches.

use futures::StreamExt as _;
use scribe_client::wire::{
    Appended, BulkDone, BulkLine, BulkReply, BulkResult, HexHash, Problem, WatchEvent,
    WatchProgress,
};
use scribe_client::{Client, Error, ErrorCode, Wait};

use crate::server::{Response, Server};

fn result(line: u64) -> BulkReply {
    let leaf_hash = HexHash([1; 32]);
    let (index, tree_size) = (line + 9, line + 10);
    let appended = Appended { index, timestamp_ms: 1, leaf_hash, tree_size, replayed: false };
    BulkReply::Result(BulkResult { line, outcome: Ok(appended) })
}

fn text(reply: &BulkReply) -> Vec<u8> {
    let mut line = Vec::new();
    reply.write_line(&mut line);
    line
}

/// A server that answers each line with a result, after the request's body.
async fn answering() -> Server {
    Server::start(|request| {
        assert_eq!(request.target, "/v1/entries");
        let lines = request.body.iter().filter(|byte| **byte == b'\n').count() as u64;
        let mut answer: Vec<u8> = (1..=lines).flat_map(|line| text(&result(line))).collect();
        answer.extend(text(&done(lines, 0)));
        Response::text(String::from_utf8(answer).unwrap())
    })
    .await
}

/// Uploads so many puts of values of this length.
async fn upload(client: &Client, lines: usize, length: usize) -> Vec<Result<BulkReply, Error>> {
    let value = "v".repeat(length);
    let lines = vec![BulkLine::put(b"k", value.as_bytes()).into_owned(); lines];
    let replies = client.bulk(futures::stream::iter(lines), Wait::Appended).await;
    replies.unwrap().collect().await
}

fn done(lines: u64, failed: u64) -> BulkReply {
    BulkReply::Done(BulkDone { done: true, lines, failed })
}

#[tokio::test]
async fn ready_lines_are_sent_without_waiting_for_more() {
    let server = answering().await;
    let client = Client::new(&server.url).unwrap();
    let (lines, receiver) = futures::channel::mpsc::unbounded::<BulkLine<'static>>();
    let mut replies = client.bulk(receiver, Wait::Appended).await.unwrap();
    for line in 1..=3 {
        // The next line is sent only after the last one's result.
        lines.unbounded_send(BulkLine::put(b"k", b"v")).unwrap();
        let BulkReply::Result(reply) = replies.next().await.unwrap().unwrap() else {
            panic!("line {line} has no result");
        };
        assert_eq!(reply.line, line);
    }
    drop(lines);
    assert_eq!(replies.next().await.unwrap().unwrap(), done(3, 0));
    assert!(replies.next().await.is_none());
}

#[tokio::test]
async fn all_lines_in_a_channel_go_into_one_part() {
    let server = answering().await;
    let (lines, mut receiver) = tokio::sync::mpsc::unbounded_channel();
    (0..1_000).for_each(|_| lines.send(BulkLine::put(b"k", b"v")).unwrap());
    drop(lines);
    let lines = futures::stream::poll_fn(move |context| receiver.poll_recv(context));
    let replies = Client::new(&server.url).unwrap().bulk(lines, Wait::Appended).await;
    assert_eq!(replies.unwrap().count().await, 1_001);
    assert_eq!(server.requests.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn next_part_is_sent_while_results_are_read_and_no_further_one() {
    let server = answering().await;
    let lines = vec![BulkLine::put(b"k", &[b'v'; 400_000]).into_owned(); 8];
    let client = Client::new(&server.url).unwrap();
    let mut replies = client.bulk(futures::stream::iter(lines), Wait::Appended).await.unwrap();
    replies.next().await.unwrap().unwrap();
    let sent = async {
        while server.requests.lock().unwrap().len() < 2 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), sent).await.unwrap();
    replies.next().await.unwrap().unwrap();
    assert_eq!(server.requests.lock().unwrap().len(), 2);
}

#[tokio::test]
async fn upload_parts_fit_through_a_proxy() {
    let server = answering().await;
    let client = Client::new(&server.url).unwrap();
    let replies = upload(&client, 8, 400_000).await;
    assert_eq!(replies.len(), 9);
    for (place, reply) in replies[..8].iter().enumerate() {
        let BulkReply::Result(reply) = reply.as_ref().unwrap() else {
            panic!("line {place} has no result");
        };
        assert_eq!(reply.line, place as u64 + 1);
    }
    assert_eq!(*replies[8].as_ref().unwrap(), done(8, 0));
    let requests = server.requests.lock().unwrap();
    assert_eq!(requests.len(), 4);
    // nginx refuses more than 1 MiB, and stops forwarding a request once its answer has begun.
    assert!(requests.iter().all(|part| part.body.len() <= 1 << 20));
}

#[tokio::test]
async fn full_disk_ends_the_upload() {
    let server = Server::start(|_| {
        let refused = BulkReply::Result(BulkResult {
            line: 1,
            outcome: Err(Box::new(Problem::new(ErrorCode::DiskFull, "full"))),
        });
        let answer = [text(&refused), text(&done(1, 1))].concat();
        Response::text(String::from_utf8(answer).unwrap())
    })
    .await;
    let client = Client::new(&server.url).unwrap();
    let replies = upload(&client, 3, 1_000_000).await;
    assert_eq!(*replies[1].as_ref().unwrap(), done(1, 1));
    assert_eq!(server.targets().len(), 1);
}

#[tokio::test]
async fn cut_off_answer_leaves_outcomes_unknown() {
    let server = Server::start(|_| Response::Open(text(&result(1)))).await;
    let client = Client::new(&server.url).unwrap();
    let lines = futures::stream::iter([BulkLine::put(b"a", b"1"), BulkLine::delete(b"b")]);
    let mut replies = client.bulk(lines, Wait::Appended).await.unwrap();
    assert_eq!(replies.next().await.unwrap().unwrap(), result(1));
    let error = replies.next().await.unwrap().unwrap_err();
    assert!(matches!(error, Error::OutcomeUnknown { .. }), "{error}");
    assert!(replies.next().await.is_none());
}

fn entry(index: u64) -> String {
    let leaf_hash = "00".repeat(32);
    format!(
        "id: {index}-leaf\nevent: entry\ndata: {{\"index\":{index},\"kind\":\"put\",\"key\":\"k\",\
         \"timestamp_ms\":1,\"value\":\"v\",\"value_length\":1,\"leaf_hash\":\"{leaf_hash}\"}}\n\n"
    )
}

#[tokio::test]
async fn watch_resumes_after_the_last_event() {
    let server = Server::start(|request| match request.target.as_str() {
        "/v1/watch?from=5&prefix=k" => {
            Response::Open(format!(": hello\n\n{}{}id: 7\nev", entry(5), entry(6)).into_bytes())
        }
        // Repeats an entry, skips some, and closes.
        "/v1/watch?from=7&prefix=k" => {
            let progress = "id: 9\nevent: progress\ndata: {\"index\":9}\n\n";
            Response::Open(format!("{}{progress}", entry(6)).into_bytes())
        }
        "/v1/watch?from=10&prefix=k" => Response::HangUp,
        target => panic!("{target}"),
    })
    .await;
    let client = Client::new(&server.url).unwrap();
    let mut events = client.watch().from(5).prefix("k").open().await.unwrap();
    let mut indexes = Vec::new();
    for _ in 0..3 {
        let event = events.next().await.unwrap().unwrap();
        indexes.push(event.index());
        if event.index() == 9 {
            assert_eq!(event, WatchEvent::Progress(WatchProgress { index: 9 }));
        }
    }
    assert_eq!(indexes, [5, 6, 9]);
    // The id tells the node which entry was seen last.
    let requests = server.requests.lock().unwrap();
    assert_eq!(requests[0].headers.get("last-event-id"), None);
    assert_eq!(requests[1].headers["last-event-id"], "6-leaf");
}

#[tokio::test]
async fn refused_watch_ends() {
    let server = Server::start(|_| Response::problem(ErrorCode::Future)).await;
    let client = Client::new(&server.url).unwrap();
    let mut events = client.watch().from(5).open().await.unwrap();
    let error = events.next().await.unwrap().unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::Future));
    assert!(events.next().await.is_none());
}
