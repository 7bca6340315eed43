//! `scribe vkey`: prints the ledger's public key.

use super::args::ClientArgs;
use super::output::Failure;

/// Print the ledger's public key, which is used to verify its proofs
///
/// The vkey (verifier key) is a single line of text and is not secret. Save it once, and give it to verifiers
/// separately from the proofs: a key fetched from a node cannot protect you against that node.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: save the key and use it for all later commands
  $ scribe vkey > ledger.vkey
  $ export SCRIBE_VKEY=$PWD/ledger.vkey
  $ scribe verify 7.proof")]
pub(crate) struct Arguments {
    /// Print the key that signs checkpoints now, instead of its owner's, for programs that do not follow signer lists
    #[arg(long)]
    signing: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// # Errors
/// The node cannot be reached, or does not know the key yet.
pub(crate) async fn run(Arguments { signing, client }: Arguments) -> Result<(), Failure> {
    let ledger = client.connect()?.ledger().await?;
    let vkey = if signing { ledger.verifier_keys.first() } else { ledger.vkey() };
    let vkey = vkey.ok_or_else(|| {
        Failure::unexpected("the node does not know the ledger's key yet")
            .hint("`scribe cluster status --wait 1m` waits until it is ready")
    })?;
    client.output().print(vkey, &serde_json::json!({ "vkey": vkey }))
}
