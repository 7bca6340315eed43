//! Waits for the sorted runs from which a node answers searches and questions.

use std::error::Error;
use std::time::Duration;

use scribe_client::wire::NotReady;
use scribe_client::wire::NotReadyCause::{SortingKeys, VotersSortKeys};
use scribe_nodes::test_cluster::eventually_within;

/// How long a sort may take.
const PATIENCE: Duration = Duration::from_secs(120);

/// The result of a read, once the node has sorted what the read needs.
///
/// A node sorts at a low priority, and after some seconds it answers with its progress instead of a result. Any other
/// refusal fails the test at once, and so does a sort that has failed.
pub async fn when_sorted<T, E: Error, F>(read: impl Fn() -> F) -> T
where
    F: Future<Output = Result<T, E>>,
{
    let mut result = None;
    eventually_within(PATIENCE, "the node has sorted", async || {
        match read().await {
            Ok(found) => result = Some(found),
            Err(error) => assert!(is_sorting(&error.to_string()), "{error}"),
        }
        result.is_some()
    })
    .await;
    result.unwrap()
}

fn is_sorting(reason: &str) -> bool {
    NotReady::in_reason(reason).is_some_and(|work| {
        let sorts_keys = matches!(work.cause, SortingKeys | VotersSortKeys);
        (sorts_keys || work.is_field_index()) && work.failure.is_none()
    })
}
