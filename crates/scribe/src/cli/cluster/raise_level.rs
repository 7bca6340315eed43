//! `scribe cluster raise-level`: lets a ledger use the formats of a higher level.

use crate::cli::args::ClientArgs;
use crate::cli::output::{Failure, say};

/// Raise the ledger's format level, for good
///
/// From level 6 on, an erasure rewrites only the streams that it concerns, and the hash of an erased write's idempotency
/// key goes after a day or two. The first issuer of JWTs raises the level to 7 by itself. An upgrade never raises the
/// level, so that you can go back.
///
/// Afterwards, versions of scribe that do not know the level refuse the ledger, its archive and its exports. So upgrade
/// read replicas and auditors first, then all members. Each member must answer. Without --yes the command only checks.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: check, then raise
  $ scribe cluster raise-level 6
  $ scribe cluster raise-level 6 --yes")]
pub struct Arguments {
    /// The new level; `scribe cluster status` shows the current one
    level: u32,
    /// Raise it; without this, the command only checks
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// # Errors
/// A member does not know the level or does not answer (exit 1), or there is no leader.
pub async fn run(Arguments { level, yes, client }: Arguments) -> Result<(), Failure> {
    let (output, client) = (client.output(), client.connect()?);
    let format = client.raise_level(level, !yes).await.map_err(|error| match error.code() {
        Some(scribe_client::ErrorCode::NoSuchPath) => {
            Failure::from(error).hint("upgrade each member first: docs/upgrading.md")
        }
        _ => error.into(),
    })?;
    output.print(format_args!("the ledger has format level {}", format.level), &format)?;
    if format.level < level {
        say(format_args!("each member knows level {level}; read replicas were not asked"));
        say("nothing was changed: --yes raises the level, and there is no way back");
    }
    Ok(())
}
