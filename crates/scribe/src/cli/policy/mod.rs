//! `scribe policy`: the file that says whose signatures a checkpoint needs.

mod check;
mod show;
mod sign;
mod update;

use super::output::Failure;

/// Show, check or update a trust policy, or sign the list of keys that policies follow
///
/// A trust policy (c2sp.org/tlog-policy) lists the ledger's key, its nodes and any external witnesses, and specifies
/// how many of them must cosign a checkpoint before you trust it. An attacker who controls one node can sign as the
/// ledger, but cannot cosign for a majority.
#[derive(Debug, clap::Args)]
#[command(
    disable_help_subcommand = true,
    after_help = "Example: trust a ledger, and follow its changes
  $ scribe policy show > ledger.policy                 (compare it with another user's)
  $ scribe checkpoint --policy ledger.policy > pinned.txt
  $ scribe policy check ledger.policy --checkpoint pinned.txt
  later, when nodes were replaced or the ledger's key was rotated, its owner runs:
  $ scribe policy sign --owner-key owner.key"
)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    Show(show::Arguments),
    Check(check::Arguments),
    Sign(sign::Arguments),
    Update(update::Arguments),
}

/// # Errors
/// Those of its verbs.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.verb {
        Verb::Show(arguments) => show::run(arguments).await,
        Verb::Check(arguments) => check::run(arguments).await,
        Verb::Sign(arguments) => sign::run(arguments).await,
        Verb::Update(arguments) => update::run(arguments).await,
    }
}
