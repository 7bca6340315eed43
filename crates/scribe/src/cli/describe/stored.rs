//! The checks, warnings and hints around a change of the ledger's list of descriptions.

use scribe_client::description_list::{DescriptionListError, ListDefect};
use scribe_client::erasure_list::{entries, is_open, overlaps};
use scribe_client::metric_values::column_evicted_bytes;
use scribe_client::{Client, Keys};
use scribe_proof::description::LIST_KEY;

use crate::cli::output::{Failure, say};

/// A list that a principal writes would stop all described queries.
pub(super) async fn expect_operator(client: &Client) -> Result<(), Failure> {
    let caller = client.access_self().await?;
    if caller.operator || caller.principal.is_none() && !caller.closed {
        return Ok(());
    }
    Err(Failure::user("only operators can change descriptions")
        .hint("run the command on a member's machine, with --key-dir DIR or --server unix:KEY_DIR/operator.sock"))
}

/// Prints what is wrong with the stored list.
pub(super) fn warn_of(defect: ListDefect) {
    match defect {
        ListDefect::WrittenByPrincipal => say(format_args!(
            "warning: a principal wrote the newest version of {LIST_KEY}; continuing from the last version that no principal wrote"
        )),
        ListDefect::Erased => say(
            "warning: the earlier descriptions were erased, so every stream must be described again",
        ),
    }
}

impl From<DescriptionListError> for Failure {
    fn from(error: DescriptionListError) -> Failure {
        match error {
            DescriptionListError::Client(error) => error.into(),
            DescriptionListError::Invalid(_) => Failure::user(error).hint(
                "one description of a prefix ending in / covers all streams under it; --remove removes a description",
            ),
            DescriptionListError::NotDescribed(_) => Failure::user(error).hint("`scribe describe ''` prints all descriptions"),
            DescriptionListError::Contended => Failure::unexpected(error).hint(format!("`scribe history {LIST_KEY}` shows who writes it")),
            DescriptionListError::Malformed(_) => Failure::user(error).hint(format!(
                "to start a new list, run `scribe delete {LIST_KEY}` as an operator; its history keeps the earlier ones"
            )),
        }
    }
}

/// Retention erases current values too.
pub(super) async fn warn_of_retention(client: &Client) {
    let covering = async |action| {
        let (mut all, _) = entries(client, Some(action)).await.ok()?;
        all.retain(|rule| is_open(rule) && overlaps(rule, &Keys::one(LIST_KEY.as_bytes())));
        Some(all)
    };
    if covering("retain").await.is_some_and(|rules| !rules.is_empty())
        && !covering("hold")
            .await
            .is_some_and(|holds| holds.iter().any(|hold| hold.age_ms.is_none()))
    {
        say(format_args!(
            "warning: a retention rule covers {LIST_KEY}, so it will erase the descriptions\n\
             hint: to keep them, run `scribe hold add {LIST_KEY}`"
        ));
    }
}

/// Says what the nodes may fetch for a new description, because reading an archive can cost money.
pub(super) async fn note_archive_reads(client: &Client) {
    let evicted = column_evicted_bytes(client).await;
    if let Some(bytes) = evicted.filter(|bytes| *bytes > 0) {
        say(format_args!(
            "note: each node will read the evicted segments that lack columns for this description from the archive, \
             once: at most {} before compression",
            indicatif::HumanBytes(bytes)
        ));
    }
}
