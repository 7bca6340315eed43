//! `scribe checkpoint`: prints the newest signed checkpoint, or a public fact of the ledger.

use std::path::PathBuf;
use std::time::Duration;

use scribe_client::Client;
use serde::Serialize;

use super::args::ClientArgs;
use super::common::verifying::trust::{trust, with_all_voters};
use super::output::{Failure, print_raw, say};

/// How long the command waits for a checkpoint of all entries. By default, a node signs each second.
const SIGNING_WAIT: Duration = Duration::from_secs(3);
const SIGNING_POLL: Duration = Duration::from_millis(50);

/// Print the newest signed checkpoint
///
/// A checkpoint is the ledger's signed statement of its number of entries and their root hash. Keep one in a safe
/// place: you can later use `scribe verify --old` to check that a newer checkpoint extends it, which proves that no
/// entry was rewritten. The command waits up to 3 seconds for a checkpoint that covers all of the node's entries.
///
/// Use --print to show other information about the ledger. A key fetched from a node cannot protect you against that
/// node, so obtain the key independently when it matters.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: verify today's checkpoint with a trusted key, and save it
  $ scribe checkpoint --vkey ledger.vkey > checkpoint-$(date +%F).txt")]
pub(crate) struct Arguments {
    /// Before printing the checkpoint, verify it with this public key, given as text or as a file
    #[arg(long, value_name = "VKEY", conflicts_with = "policy")]
    vkey: Option<String>,
    /// Before printing the checkpoint, verify it against this trust policy file
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// What to print
    #[arg(long, value_name = "WHAT", default_value = "checkpoint")]
    print: What,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum What {
    /// The newest signed checkpoint.
    Checkpoint,
    /// The ledger's name.
    Origin,
    /// The ledger's public key.
    Vkey,
    /// A trust policy that requires signatures from the ledger and a majority of its nodes.
    Policy,
}

#[derive(Serialize)]
struct Shown {
    origin: String,
    tree_size: u64,
    root_hash: String,
    note: String,
    verified: bool,
}

/// # Errors
/// No checkpoint yet, or an invalid one (exit 3).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let client = arguments.client.connect()?;
    let output = arguments.client.output();
    if arguments.print != What::Checkpoint {
        let ledger = match arguments.print {
            What::Policy => with_all_voters(&client).await?,
            _ => client.ledger().await?,
        };
        let text = match arguments.print {
            What::Vkey => ledger.vkey().cloned().unwrap_or_default(),
            What::Policy => ledger.policy.clone(),
            _ => ledger.origin.clone(),
        };
        return output.print(text, &ledger);
    }
    let trust = trust(arguments.vkey.as_deref(), arguments.policy.as_deref())?;
    let entries = wait_for_signing(&client).await;
    // People keep it, and verify it later under a policy that is not known here.
    client.want_witnesses();
    let signed = client.checkpoint().await?;
    if let Some(trust) = &trust {
        trust.evaluate(&signed).map_err(|error| match error {
            _ if error.is_unmet_quorum() => Failure::missing_cosignature(&error),
            _ => Failure::verification(format!("checkpoint does not match: {error}")),
        })?;
        say("the signatures are valid");
    }
    let checkpoint = signed.checkpoint();
    if checkpoint.size.get() < entries {
        say(format_args!(
            "note: only {} of the node's {entries} entries are signed yet",
            checkpoint.size
        ));
    }
    let shown = Shown {
        origin: checkpoint.origin.clone(),
        tree_size: checkpoint.size.get(),
        root_hash: checkpoint.root.to_hex(),
        note: signed.to_text(),
        verified: trust.is_some(),
    };
    match output.is_json() {
        true => output.print("", &shown),
        false => print_raw(&shown.note),
    }
}

/// Returns how many entries the node had at the call, or 0 for a server that has only checkpoints and tiles.
async fn wait_for_signing(client: &Client) -> u64 {
    let mut entries = None;
    let signed = async {
        while let Ok(ledger) = client.ledger().await
            && ledger.published_size < *entries.get_or_insert(ledger.tree_size)
        {
            tokio::time::sleep(SIGNING_POLL).await;
        }
    };
    // A ledger that cannot sign still has its last checkpoint.
    let _ = tokio::time::timeout(SIGNING_WAIT, signed).await;
    entries.unwrap_or(0)
}
