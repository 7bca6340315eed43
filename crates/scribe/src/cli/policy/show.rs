//! `scribe policy show`: the policy a node proposes.

use crate::cli::args::ClientArgs;
use crate::cli::common::verifying::trust::with_all_voters;
use crate::cli::output::{Failure, print_document, say};

/// Print the policy a node proposes: the ledger's key and a majority of its nodes
///
/// The policy is the node's own word: ask over a connection you trust, or compare the output with another user's.
/// Later, `scribe policy update` accepts only changes that the ledger proves.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe policy show --server https://ledger.example > ledger.policy")]
pub struct Arguments {
    #[command(flatten)]
    client: ClientArgs,
}

/// # Errors
/// The node cannot be reached.
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let output = arguments.client.output();
    let ledger = with_all_voters(&arguments.client.connect()?).await?;
    if output.is_json() {
        return output.print("", &serde_json::json!({ "policy": ledger.policy }));
    }
    print_document(&ledger.policy)?;
    say("this is the node's own word: compare it with what others see before you trust it");
    Ok(())
}
