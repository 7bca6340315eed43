//! An error says what became of its write.

use std::time::Duration;

use scribe_client::wire::Problem;
use scribe_client::{Client, ErrorCode, RetryPolicy};

use crate::server::{Response, Server};

#[tokio::test]
async fn error_tells_outcome_index_and_key() {
    let at_7 = |code: ErrorCode| {
        let mut problem = Problem::new(code, "");
        problem.current_index = Some(7);
        Response::json(code.status(), &problem)
    };
    for (response, outcome, index, has_key) in [
        (at_7(ErrorCode::NotPublished), "written", Some(7), true),
        (Response::problem(ErrorCode::Erased), "written", None, false),
        (at_7(ErrorCode::ConditionFailed), "not_written", None, false),
        (Response::problem(ErrorCode::Forbidden), "not_written", None, false),
        (Response::problem(ErrorCode::Unavailable), "unknown", None, false),
        (Response::HangUp, "unknown", None, true),
        (Response::text("no JSON"), "unknown", None, true),
        (Response::problem(ErrorCode::Internal), "unknown", None, true),
        (Response::problem(ErrorCode::IdempotencyMismatch), "not_written", None, false),
        // From a stream whose first events are in the ledger.
        (at_7(ErrorCode::IdempotencyMismatch), "unknown", None, false),
    ] {
        let server = Server::start(move |_| response.clone()).await;
        let once = RetryPolicy { deadline: Duration::ZERO, ..RetryPolicy::default() };
        let client = Client::builder(&server.url).retry(once).build().unwrap();
        let error = client.put("k", "v").send().await.unwrap_err();
        let sent = server.requests.lock().unwrap()[0].headers["idempotency-key"].clone();
        assert_eq!((error.outcome().as_str(), error.index()), (outcome, index), "{error}");
        assert_eq!(error.idempotency_key(), has_key.then_some(sent.as_str()), "{error}");
    }
}
