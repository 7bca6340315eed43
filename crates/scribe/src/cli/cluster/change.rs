//! `scribe cluster promote`, `remove`, `replace` and `transfer`: changes of the members and the leader.

use crate::cli::args::ClientArgs;
use crate::cli::output::{Failure, Output, say};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Change {
    /// Promote a learner to a voting node
    ///
    /// A new node is promoted automatically once it has caught up, unless it was started with --learner. A lagging node
    /// cannot be promoted, because the other voters would have to wait for it. A cluster with one voter waits for a
    /// second new node, then promotes both at once. You can use this command to get two voters instead, but the cluster
    /// then accepts no writes while either one is down.
    #[command(after_help = "Example:
  $ scribe cluster promote 10")]
    Promote {
        /// ID of the learner
        id: u64,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Permanently remove a member
    ///
    /// The cluster continues without the member and never reuses its ID. The member's data remains on its machine, and
    /// you can delete it. To replace a voter without reducing the number of voters, use `scribe cluster replace`
    /// instead. A leader transfers its leadership before it is removed.
    #[command(after_help = "Example:
  $ scribe cluster remove 2")]
    Remove {
        /// ID of the member, as shown by `scribe cluster status`
        id: u64,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Replace a voting node with a learner in one step
    ///
    /// The old voter is removed permanently, and does not need to be running. Before you run this command, start the
    /// new node with --join and --learner, and wait until `scribe cluster status` shows that it has caught up.
    #[command(after_help = "Example: node 2 is lost, and node 10 replaces it
  $ scribe cluster replace 2 --by 10")]
    Replace {
        /// ID of the voter to remove
        old: u64,
        /// ID of the learner that replaces it
        #[arg(long, value_name = "ID")]
        by: u64,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Transfer leadership to another voting node
    ///
    /// Writes pause during the transfer, for up to a few seconds if the node is distant, but none are lost. A leader
    /// does this automatically when it is shut down; use this command to choose a leader that is closer or faster.
    #[command(after_help = "Example:
  $ scribe cluster transfer 2")]
    Transfer {
        /// ID of the new leader, which must be a voter
        id: u64,
        #[command(flatten)]
        client: ClientArgs,
    },
}

/// # Errors
/// The cluster refuses (exit 1), or has no leader.
pub(crate) async fn run(change: Change) -> Result<(), Failure> {
    match change {
        Change::Promote { id, client } => {
            client.connect()?.promote(id).await?;
            changed(&client, format!("node {id} is a voter now")).await
        }
        Change::Remove { id, client } => {
            client.connect()?.remove(id).await?;
            let rest = "stop it; the cluster does not need its directories";
            changed(&client, format!("node {id} is no longer a member: {rest}")).await
        }
        Change::Replace { old, by, client } => {
            client.connect()?.replace(old, by).await?;
            let gone = format!("node {old}, which is no longer a member");
            changed(&client, format!("node {by} is a voter instead of {gone}")).await
        }
        Change::Transfer { id, client } => {
            client.connect()?.transfer(id).await?;
            done(client.output(), format!("leadership was handed over to node {id}"))
        }
    }
}

/// Reports a change as [`done`] does, then prints the cluster's warning about its members.
async fn changed(client: &ClientArgs, sentence: String) -> Result<(), Failure> {
    done(client.output(), sentence)?;
    // The change is made, even if these requests fail.
    let client = client.connect()?;
    say(
        "note: if the voters have changed, run `scribe policy sign --owner-key owner.key` now: policies fail without a majority of the listed nodes",
    );
    if let Ok(cluster) = client.cluster().await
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
