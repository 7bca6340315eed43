//! `scribe erasure`: lists erasures, says how far they are, and guards them.

use std::path::PathBuf;

use scribe_client::Client;
use scribe_client::wire::{ErasureList, ErasureRequest, ErasureView};

use super::common::erasure::covers::{tell_entry, tell_keys, warn_of_hold, warn_of_later};
use super::common::erasure::erasing::{FollowArgs, show_progress, write_list};
use super::common::erasure::erasures::{
    NodeArgs, ReferenceArgs, author, entries, erases, expect_in_force, in_words, parse_age, print,
    send, show_age, show_state, whole_list,
};
use super::common::erasure::rules::{DryRunArgs, dry_run, end_rule, write_rule};
use super::common::searching::search::counted;
use super::output::{Failure, say, show_time};

/// The GDPR gives a month to act on a request.
const USUAL_DELAY_MAX_MS: u64 = 30 * 24 * 60 * 60 * 1_000;

/// List erasures, see who still has their bytes, or guard them
///
/// Each erasure, hold, rule of retention and guard is an entry of the ledger, so `scribe audit` checks that each erasure
/// obeyed the rules. `scribe erase` erases.
#[derive(Debug, clap::Args)]
#[command(
    disable_help_subcommand = true,
    after_help = "Example: is erasure 4711 done?
  $ scribe erasure status 4711

Example: each erasure waits three days, and needs two people
  $ scribe erasure guard --delay 72h --second-author"
)]
pub struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// List the entries about erasures, oldest first: index, time, author, state, and what each says
    #[command(after_help = "Example: keep the list beside a backup, for `scribe erase --again`
  $ scribe erasure list --out erasures.jsonl")]
    List {
        /// Write their receipts to this file instead
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Say how far an erasure is, and who still has its bytes
    #[command(after_help = "Example: wait until it is done, and keep the receipts
  $ scribe erasure status 4711 --wait 1h --out-dir T-17")]
    Status {
        /// Index of its entry [default: the newest erasure]
        #[arg(value_name = "INDEX")]
        index: Option<u64>,
        #[command(flatten)]
        follow: FollowArgs,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Demand a request before each erasure, rule of retention and end of a hold
    ///
    /// Such a command then writes only a request, which `scribe monitor --entries` reports. `scribe erasure confirm` carries
    /// it out after the delay. A change of the guard needs a request, too. Only operators set it.
    #[command(after_help = "Example: set the guard, and ask for its end
  $ scribe erasure guard --delay 72h --second-author
  $ scribe erasure guard --delay 0")]
    Guard {
        /// How long a request waits, such as 72h
        #[arg(long, value_name = "DURATION", value_parser = parse_age)]
        delay: u64,
        /// Another principal, or the operator of another node, must confirm each request
        #[arg(long)]
        second_author: bool,
        #[command(flatten)]
        reference: ReferenceArgs,
        #[command(flatten)]
        dry: DryRunArgs,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Carry out a request that has waited long enough
    #[command(after_help = "Example: read the request, then confirm it
  $ scribe erasure status 4711
  $ scribe erasure confirm 4711 --wait 10m")]
    Confirm {
        /// Index of the request
        #[arg(value_name = "INDEX")]
        index: u64,
        /// Do not delete a key whose newest version is erased: for streams
        #[arg(long)]
        no_delete: bool,
        #[command(flatten)]
        dry: DryRunArgs,
        #[command(flatten)]
        follow: FollowArgs,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Cancel a request
    #[command(after_help = "Example:
  $ scribe erasure cancel 4711")]
    Cancel {
        /// Index of the request
        #[arg(value_name = "INDEX")]
        index: u64,
        #[command(flatten)]
        reference: ReferenceArgs,
        #[command(flatten)]
        dry: DryRunArgs,
        #[command(flatten)]
        node: NodeArgs,
    },
}

/// # Errors
/// No right or no such entry (exit 1). Only a request was written, or the erasure is not done in time (exit 2).
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.verb {
        Verb::List { out, node } => {
            let client = node.connect()?;
            let ErasureList { erasures: all, partial, .. } = whole_list(&client, None).await?;
            if partial {
                say(
                    "warning: this list is not whole: it leaves out erasures and rules of keys outside your rights. Do not \
                     keep it for a recovery; an operator, or a principal with the right `audit`, gets the whole list",
                );
            }
            if let Some(path) = out {
                let indexes: Vec<u64> = all.iter().map(|view| view.index).collect();
                write_list(&client, &path, "", &indexes, partial).await?;
                let receipts = counted(indexes.len() as u64, "receipt");
                say(format_args!("{receipts} written to {}", path.display()));
                return Ok(());
            }
            if all.is_empty() {
                say("there is no erasure that you may see");
            }
            all.iter().try_for_each(|view| print(node.output(), view))
        }
        Verb::Status { index, follow, node } => status(index, &follow, &node).await,
        Verb::Guard { delay, second_author, reference, dry, node } => {
            let (client, request) =
                (node.connect()?, reference.add_to(ErasureRequest::guard(delay, second_author)));
            let outcome = match dry.dry_run {
                true => dry_run(&client, &node, &request, "").await.map(|_| None)?,
                false => Some(write_rule(&client, &node, &request).await?),
            };
            warn_of_guard(&client, delay, second_author).await;
            outcome.map_or(Ok(()), |outcome| expect_in_force(&outcome, ""))
        }
        Verb::Confirm { index, no_delete, dry, follow, node } => {
            let (client, mut request) = (node.connect()?, ErasureRequest::confirm(index));
            request.tombstones = no_delete.then_some(false);
            if dry.dry_run {
                if let Ok(view) = client.erasure(index).await {
                    warn_of_later(&client, &view).await;
                }
                return dry_run(&client, &node, &request, "the request covers").await.map(drop);
            }
            follow.prepare()?;
            // The node counts an erasure by itself.
            let is_rule = |view: &ErasureView| view.state == "requested" && view.action != "erase";
            if let Some(view) = client.erasure(index).await.ok().filter(is_rule) {
                tell_entry(&client, "the request covers", &view).await;
            }
            let outcome = send(&client, &request).await?;
            tell_keys(&outcome);
            if let Some(first) = outcome.entries.first()
                && let Ok(view) = client.erasure(*first).await
            {
                warn_of_later(&client, &view).await;
            }
            follow.report(&client, node.output(), &outcome, "").await
        }
        Verb::Cancel { index, reference, dry, node } => {
            end_rule(&node, (&reference, &dry), index, "request that waits", |view| {
                view.state == "requested"
            })
            .await
        }
    }
}

/// The guard also guards its own end, so a mistake in it lasts.
async fn warn_of_guard(client: &Client, delay_ms: u64, second_author: bool) {
    if second_author && client.members().await.is_ok_and(|members| members.len() < 2) {
        say(
            "warning: this ledger has one node. Only the operator of a second node can confirm the end of a hold, a rule \
             of retention, or the end of this guard; `scribe cluster --help` shows how a node joins",
        );
    }
    if delay_ms > USUAL_DELAY_MAX_MS {
        say(format_args!(
            "warning: each erasure waits {}, and so does each change of this guard",
            show_age(delay_ms)
        ));
    }
}

async fn status(index: Option<u64>, follow: &FollowArgs, node: &NodeArgs) -> Result<(), Failure> {
    let client = node.connect()?;
    let index = match index {
        Some(index) => index,
        None => {
            let (all, _) = entries(&client, Some("erase")).await?;
            let newest = all.iter().rev().find(|view| erases(view));
            newest.ok_or_else(|| Failure::user("there is no erasure that you may see"))?.index
        }
    };
    let mut view = client.erasure(index).await?;
    let is_erasure = erases(&view);
    if is_erasure {
        follow.prepare()?;
        view = follow.follow_order(&client, view).await?;
    }
    let (time, state) = (show_time(view.timestamp_ms), show_state(&view));
    let mut text = format!("entry {index}, by {} at {time}: {}\n", author(&view), in_words(&view));
    text += &if is_erasure { show_progress(&client, &view).await? } else { state.clone() };
    if let Some(together) = view.together.filter(|together| *together > 1) {
        text +=
            &format!(", as one of {together} requests that are confirmed or cancelled together");
    }
    node.output().print(text, &view)?;
    if view.state == "requested" {
        tell_entry(&client, "the request covers", &view).await;
        warn_of_later(&client, &view).await;
        warn_of_hold(&client, index).await;
    }
    match !is_erasure && follow.is_given() {
        true => Err(Failure::user(format!(
            "--wait and --out-dir go with an erasure that is in force, and entry {index} is none"
        ))),
        false => Ok(()),
    }
}
