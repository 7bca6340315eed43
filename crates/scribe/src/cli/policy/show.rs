//! `scribe policy show`: the policy a node proposes.

use scribe_proof::{Policy, Rotation};

use crate::cli::args::ClientArgs;
use crate::cli::common::verifying::trust::with_all_voters;
use crate::cli::output::{Failure, print_raw, say};

/// Print the policy that a node proposes: the ledger's key and a majority of its nodes
///
/// This policy is unverified, so fetch it over a connection that you trust, or compare it with another user's copy.
/// It follows the lists of the owner that its first line names. That line is missing if cluster members hold the owner key.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe policy show --server https://ledger.example > ledger.policy")]
pub(crate) struct Arguments {
    /// Also trust ledger keys that have been rotated out, in order to verify older files. Those files must still be
    /// cosigned by a majority of the current nodes. If a key was stolen, delete its line from the policy
    #[arg(long)]
    former_keys: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// # Errors
/// The node cannot be reached.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let output = arguments.client.output();
    let mut ledger = with_all_voters(&arguments.client.connect()?).await?;
    if arguments.former_keys {
        let policy = Policy::parse(&ledger.policy);
        let policy = policy.map_err(Failure::caused("the node's policy is malformed"))?;
        let owners = policy.owner_keys().cloned().collect();
        ledger.policy = policy.owned_by(owners, 0).to_text();
    }
    for note in ledger.rotations.iter().rev().filter(|_| arguments.former_keys) {
        let rotation = Rotation::parse(note).map_err(|error| {
            Failure::verification(format!("a rotation the node shows is refused: {error}"))
        })?;
        let (index, key) = (rotation.index(), rotation.old());
        ledger
            .policy
            .insert_str(0, &format!("# Entry {index} has replaced this key.\nlog {key}\n"));
    }
    if !arguments.former_keys && !ledger.rotations.is_empty() {
        say("note: files from before the ledger's key was replaced need --former-keys");
    }
    if output.is_json() {
        return output.print("", &serde_json::json!({ "policy": ledger.policy }));
    }
    print_raw(&ledger.policy)?;
    say("this is the node's own word: compare it with what others see before you trust it");
    Ok(())
}
