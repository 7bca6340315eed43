//! `scribe delete`: appends a tombstone.

use super::args::{ClientArgs, KeyArgs};
use super::common::verifying::proved::ProofArgs;
use super::common::writes::{WaitArgs, print_written, show_appended, unproved};
use super::output::Failure;

/// Delete a key, but keep its earlier versions
///
/// Appends a tombstone: the key has no value from then on. `scribe get --index` still reads earlier versions, and
/// `scribe prove --index` proves them.
///
/// With --proved, the command waits for a signed checkpoint, and verifies that the ledger has the tombstone.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe delete config/limits --if-index 41")]
pub struct Arguments {
    #[command(flatten)]
    key: KeyArgs,
    /// Delete only if the key's newest version has this index
    #[arg(long, value_name = "INDEX")]
    if_index: Option<u64>,
    /// Name of this write, such as cleanup-17: if you repeat the command with the same name within 24 hours, it
    /// appends nothing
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
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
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
