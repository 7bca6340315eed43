//! `scribe delete`: appends a tombstone.

use super::args::{ClientArgs, KeyArgs};
use super::common::verifying::proved::ProofArgs;
use super::common::writes::{WaitArgs, print_written, show_appended, unproved};
use super::output::Failure;

/// Delete a key, but keep its earlier versions
///
/// Appends a tombstone, after which the key has no value. You can still read earlier versions with `scribe get
/// --index`, and prove them with `scribe prove --index`.
///
/// With --proved, the command waits for a signed checkpoint and verifies that the tombstone is in the ledger.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe delete config/limits --if-index 41")]
pub(crate) struct Arguments {
    #[command(flatten)]
    key: KeyArgs,
    /// Delete only if the key's newest version has this index
    #[arg(long, value_name = "INDEX")]
    if_index: Option<u64>,
    /// Unique ID for this delete, such as cleanup-17. Rerunning the command with the same ID within 24 hours has no effect
    #[arg(long, value_name = "TEXT")]
    idempotency_key: Option<String>,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    proof: ProofArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// # Errors
/// A condition that does not hold, a node that cannot be reached.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let key = arguments.key.bytes()?;
    let client = arguments.client.connect()?;
    let mut delete = client.delete(&key).wait(arguments.wait.wait());
    if let Some(index) = arguments.if_index {
        delete = delete.if_index(index);
    }
    if let Some(key) = arguments.idempotency_key {
        delete = delete.idempotency_key(key);
    }
    if let Some(verifying) = arguments.proof.verifying(&client)? {
        let written = verifying.delete_verified(delete).await;
        let written = written.map_err(|error| unproved(&verifying, error))?;
        return print_written(arguments.client.output(), &[written]);
    }
    let appended = delete.send().await?;
    arguments.client.output().print(show_appended(&appended), &appended)
}
