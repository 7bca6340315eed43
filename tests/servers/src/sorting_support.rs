//! Waits for the sorted runs from which a node answers searches and questions.

use std::error::Error;
use std::time::{Duration, Instant};

use scribe_client::wire::NotReady;
use scribe_client::wire::NotReadyCause::{SortingKeys, VotersSortKeys};

/// How long a sort may take.
const PATIENCE: Duration = Duration::from_secs(120);

tokio::task_local! {
    static IS_SORTED: ();
}

/// Runs reads that must not be refused. Within them, [`when_sorted`] fails the test instead of waiting.
pub async fn already_sorted<T>(reads: impl Future<Output = T>) -> T {
    IS_SORTED.scope((), reads).await
}

/// The result of a read, once the node has sorted what the read needs.
///
/// A node sorts at a low priority, and after some seconds it answers with its progress instead of a result. Any other
/// refusal fails the test at once, and so does a sort that has failed.
pub async fn when_sorted<T, E: Error, F>(read: impl Fn() -> F) -> T
where
    F: Future<Output = Result<T, E>>,
{
    let may_wait = IS_SORTED.try_get().is_err();
    let began = Instant::now();
    loop {
        let reason = match read().await {
            Ok(found) => return found,
            Err(error) => error.to_string(),
        };
        let waited = began.elapsed();
        assert!(may_wait && is_sorting(&reason) && waited < PATIENCE, "after {waited:?}: {reason}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn is_sorting(reason: &str) -> bool {
    NotReady::in_reason(reason).is_some_and(|work| {
        let sorts_keys = matches!(work.cause, SortingKeys | VotersSortKeys);
        (sorts_keys || work.is_field_index()) && work.failure.is_none()
    })
}
