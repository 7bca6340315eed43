//! `scribe cluster raise-level`: lets a ledger use the formats of a higher level.

use crate::cli::args::ClientArgs;
use crate::cli::output::{Failure, say};

/// Permanently raise the ledger's format level
///
/// At level 6 and above, an erasure rewrites only the affected streams, and the hash of an erased write's idempotency
/// key is removed after a day or two. Adding the first JWT issuer automatically raises the level to 7. An upgrade never
/// raises the level, so that you can still downgrade.
///
/// Versions of scribe that do not support the new level will reject the ledger, its archive and its exports. Therefore,
/// upgrade read replicas and auditors first, then all members. Every member must be reachable.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: check, then raise
  $ scribe cluster raise-level 6
  $ scribe cluster raise-level 6 --yes")]
pub(crate) struct Arguments {
    /// The new level; `scribe cluster status` shows the current one
    level: u32,
    /// Raise the level; without this option, the command only checks whether it can be raised
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// # Errors
/// A member does not know the level or does not answer (exit 1), or there is no leader.
pub(crate) async fn run(Arguments { level, yes, client }: Arguments) -> Result<(), Failure> {
    let (output, client) = (client.output(), client.connect()?);
    let format = client.raise_level(level, !yes).await?;
    output.print(format_args!("the ledger has format level {}", format.level), &format)?;
    if format.level < level {
        say(format_args!("each member knows level {level}; read replicas were not asked"));
        say("nothing was changed: --yes raises the level, and there is no way back");
    }
    Ok(())
}
