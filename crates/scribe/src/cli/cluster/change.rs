//! `scribe cluster promote`, `remove`, `replace` and `transfer`: changes of the members and the leader.

use crate::cli::args::ClientArgs;
use crate::cli::output::{Failure, Output, say};

#[derive(Debug, clap::Subcommand)]
pub enum Change {
    /// Make a learner a voter
    ///
    /// A node that joined becomes a voter by itself once it has caught up, unless it was started with --learner.
    /// Refused while the node lags, because the other voters would wait for it. A cluster with one voter waits for a
    /// second new node and makes both voters at once. With this command it can have two voters, but then it takes no
    /// writes while either is down.
    #[command(after_help = "Example:
  $ scribe cluster promote 10")]
    Promote {
        /// Id of the learner
        id: u64,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Remove a member for good
    ///
    /// The cluster goes on without the member, and never uses its id again. The member's data stays on its machine;
    /// you can delete it. To replace a voter, use `scribe cluster replace`, so that the cluster never has fewer
    /// voters. A leader hands over its leadership before it is removed.
    #[command(after_help = "Example:
  $ scribe cluster remove 2")]
    Remove {
        /// Id of the member, as `scribe cluster status` shows it
        id: u64,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Replace a voter with a learner, in one step
    ///
    /// The old voter is removed for good; it may be dead already. First start the new node with --join and --learner,
    /// and wait until it has caught up (`scribe cluster status`).
    #[command(after_help = "Example: node 2 is lost, and node 10 replaces it
  $ scribe cluster replace 2 --by 10")]
    Replace {
        /// Id of the voter to remove
        old: u64,
        /// Id of the learner that takes its place
        #[arg(long, value_name = "ID")]
        by: u64,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Hand leadership to a voter
    ///
    /// Writes wait for a few milliseconds, and none is lost. A leader that is stopped does this by itself: use the
    /// command to choose a leader that is nearer or faster.
    #[command(after_help = "Example:
  $ scribe cluster transfer 2")]
    Transfer {
        /// Id of the new leader, a voter
        id: u64,
        #[command(flatten)]
        client: ClientArgs,
    },
}

/// # Errors
/// The cluster refuses (exit 1), or has no leader.
pub async fn run(change: Change) -> Result<(), Failure> {
    match change {
        Change::Promote { id, client } => {
            client.connect()?.promote(id).await?;
            changed(&client, format!("node {id} is a voter now"), None).await
        }
        Change::Remove { id, client } => {
            client.connect()?.remove(id).await?;
            let rest = "stop it; the cluster does not need its directories";
            changed(&client, format!("node {id} is no member any more: {rest}"), Some(id)).await
        }
        Change::Replace { old, by, client } => {
            client.connect()?.replace(old, by).await?;
            let gone = format!("node {old}, which is no member any more");
            changed(&client, format!("node {by} is a voter in place of {gone}"), Some(old)).await
        }
        Change::Transfer { id, client } => {
            client.connect()?.transfer(id).await?;
            done(client.output(), format!("leadership was handed over to node {id}"))
        }
    }
}

/// Reports a change as [`done`] does, then prints the cluster's warning about its members.
async fn changed(
    client: &ClientArgs,
    sentence: String,
    removed: Option<u64>,
) -> Result<(), Failure> {
    done(client.output(), sentence)?;
    let remove = removed.map(|id| format!(" --remove node-{id}")).unwrap_or_default();
    say(format_args!(
        "note: if the voters have changed, run `scribe policy update --policy FILE --out FILE{remove}` for each policy this week: an older policy may stop verifying",
    ));
    // The change is made, even if this request fails.
    if let Ok(cluster) = client.connect()?.cluster().await
        && let Some(warning) = cluster.warning
    {
        say(format_args!("warning: {warning}"));
    }
    Ok(())
}

/// Reports a change: a sentence for people, `{"done": true}` for programs.
fn done(output: Output, sentence: String) -> Result<(), Failure> {
    if output.is_json() {
        return output.print("", &serde_json::json!({ "done": true }));
    }
    say(sentence);
    Ok(())
}
