//! What a command says if its change is in force, but has not reached the archive.

use crate::cli::output::Failure;

/// The problem with a change such as "the revocation".
pub(crate) fn unarchived(what: &str) -> String {
    format!(
        "{what} is in force, but is not archived yet, so a total loss of the nodes would undo it"
    )
}

/// Fails with exit code 2 if `archived`, from the node's response, is false.
pub(crate) fn expect_archived(archived: Option<bool>, what: &str) -> Result<(), Failure> {
    expect_archived_with(archived, what, "scribe archive status")
}

/// As [`expect_archived`], for a command whose node `scribe archive status` only reaches with further flags.
pub(crate) fn expect_archived_with(
    archived: Option<bool>,
    what: &str,
    status_command: &str,
) -> Result<(), Failure> {
    if archived != Some(false) {
        return Ok(());
    }
    Err(Failure::unexpected(unarchived(what))
        .hint(format!("`{status_command}` shows why"))
        .hint("to wait again, rerun this command; it changes nothing"))
}
