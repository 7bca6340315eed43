//! `scribe cluster status`: shows every member and its state.

use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use crate::cli::args::{ClientArgs, parse_duration};
use crate::cli::common::members::{
    abilities, committed, diverged, links, remarks, show, unserved, unsettled, versions,
};
use crate::cli::common::owners::warn_of_outdated_list;
use crate::cli::output::{Exit, Failure, clear_terminal, say};

const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Show the members of a cluster and their state
///
/// APPLIED is the last log index that a member has applied, and LAG is the number of log entries by which it trails the
/// leader. Members with the same SIZE must have the same ROOT; otherwise the command exits with code 3. Exit code 2
/// means that writes are impossible, because there is no leader or no majority of the voters is reachable and caught
/// up. A member is caught up once it has applied everything that was committed at the time of the request.
///
/// Below the table, the command shows whether each member can commit, sign, serve and archive, its lag in bytes, and
/// its round-trip time from the queried node. The last lines show the ledger's format level, and each member's version
/// and highest supported level.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: watch a node catch up
  $ scribe cluster status --watch

Example: restart this node, and wait until the next node can be restarted
  $ systemctl restart scribe && scribe cluster status --wait 5m

Example: print the id of the leader
  $ scribe cluster status --output json | jq .leader")]
pub(crate) struct Arguments {
    /// Print the state every second until you stop the command
    #[arg(long)]
    watch: bool,
    /// Wait until every member is reachable, ready and caught up; exit with code 2 if that takes longer than this, such as 5m
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, conflicts_with = "watch")]
    wait: Option<Duration>,
    #[command(flatten)]
    client: ClientArgs,
}

/// # Errors
/// The node cannot be reached, no write is possible (exit 2), or members hold different ledgers (exit 3).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let client = match arguments.wait {
        // The port of a node that has just been started is not open yet.
        Some(_) => arguments.client.trust.client(&arguments.client.server)?,
        None => arguments.client.connect()?,
    };
    let output = arguments.client.output();
    let clear = arguments.watch && !output.is_json() && std::io::stdout().is_terminal();
    let deadline = arguments.wait.map(|wait| Instant::now() + wait);
    let mut committed_before = None;
    loop {
        let asked = client.cluster().await;
        let waits_for = asked.as_ref().ok().map(|asked| {
            let now = committed(asked);
            // After an outage, an earlier response may say too little.
            let before = committed_before.take().unwrap_or(now);
            committed_before = unsettled(asked, 0).is_empty().then_some(now);
            unsettled(asked, before)
        });
        // A node that has just been started does not answer yet.
        let is_settled = waits_for.as_ref().is_some_and(Vec::is_empty);
        if !is_settled && deadline.is_some_and(|deadline| Instant::now() < deadline) {
            tokio::time::sleep(WATCH_INTERVAL).await;
            continue;
        }
        let asked = match asked.map_err(Failure::from) {
            // A watch outlives a restart of its node.
            Err(failure) if arguments.watch && failure.exit == Exit::Unexpected => {
                failure.report();
                tokio::time::sleep(WATCH_INTERVAL).await;
                continue;
            }
            asked => asked?,
        };
        let cluster = &asked;
        if clear {
            clear_terminal()?;
        }
        let table = show(cluster) + &abilities(&cluster.links) + &links(cluster, &cluster.links);
        output.print(table + &versions(cluster, &cluster.format), cluster)?;
        if !output.is_json() {
            for remark in remarks(cluster) {
                say(remark);
            }
        }
        if let Some((left, right)) = diverged(&cluster.members) {
            return Err(Failure::verification(format!(
                "nodes {left} and {right} have the same tree size and different roots: one of them is damaged"
            ))
            .hint("stop the one whose `scribe repair --check` fails, and replace it"));
        }
        if !arguments.watch {
            let unsettled = waits_for.unwrap_or_default();
            return match unserved(cluster) {
                Some(reason) => Err(Failure::unexpected(reason)),
                None if deadline.is_some() && !unsettled.is_empty() => {
                    Err(Failure::unexpected(unsettled.join("; ")))
                }
                None => {
                    // Not every token may read this.
                    client.ledger().await.iter().for_each(warn_of_outdated_list);
                    Ok(())
                }
            };
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}
