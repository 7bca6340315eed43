//! `scribe erasure`: lists erasures, says how far they are, and guards them.

mod order;

use std::convert::Infallible;
use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use scribe_client::Client;
use scribe_client::erasure_list::{erases, list_from, transaction_of};
use scribe_client::wire::{
    ErasureAction, ErasureList, ErasureRequest, ErasureState, ErasureView, OpenOrders,
};

use super::common::erasure::ages::{parse_age, show_age};
use super::common::erasure::covers::{tell_entry, tell_keys, warn_of_hold, warn_of_later};
use super::common::erasure::erasing::{FollowArgs, show_progress, write_list};
use super::common::erasure::erasures::{
    NodeArgs, author, expect_in_force, in_words, print, send, show_state,
};
use super::common::erasure::orders::{is_confirmed, show_open, show_waiting, tell_opened};
use super::common::erasure::rules::{DryRunArgs, RuleArgs, dry_run, end_rule, write_rule};
use super::common::searching::search::counted;
use super::output::{Failure, say, show_time};

/// The GDPR gives a month to act on a request.
const USUAL_DELAY_MAX_MS: u64 = 30 * 24 * 60 * 60 * 1_000;

/// List erasures, track their progress, or require confirmation for them
///
/// Every erasure, legal hold, retention rule and erasure guard is recorded in the ledger, so `scribe audit` can check
/// that each erasure followed the rules. To erase data, use `scribe forget`.
#[derive(Debug, clap::Args)]
#[command(
    disable_help_subcommand = true,
    after_help = "Example: show pending requests, then check whether order T-17 is complete
  $ scribe erasure status
  $ scribe erasure status T-17

Example: require a three-day delay and a second person for each erasure
  $ scribe erasure guard --delay 72h --second-author"
)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Clone)]
enum Target {
    Entry(u64),
    Order(String),
}

fn parse_target(text: &str) -> Result<Target, Infallible> {
    Ok(text.parse().map_or_else(|_| Target::Order(text.to_owned()), Target::Entry))
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// List erasure-related entries, oldest first, with index, time, author, state and description
    #[command(after_help = "Example: save the list alongside a backup, for `scribe erase --again`
  $ scribe erasure list --out erasures.jsonl")]
    List {
        /// Write their receipts to this file instead
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Show the progress of an order or erasure, and where its data is still stored
    #[command(after_help = "Example: wait until it is done
  $ scribe erasure status T-17 --wait 1h")]
    Status {
        /// The reference of an erasure order, or the index of an entry [default: the newest erasure, pending requests and open orders]
        #[arg(value_name = "REFERENCE|INDEX", value_parser = parse_target)]
        index: Option<Target>,
        #[command(flatten)]
        follow: FollowArgs,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Require a request before each erasure, new retention rule or release of a hold
    ///
    /// While a guard is set, these commands only record a request, which `scribe monitor --entries` reports. After the delay,
    /// `scribe erasure confirm` executes it. Changing the guard also requires a request. Only operators can set a guard.
    #[command(after_help = "Example: set the guard, then request its removal
  $ scribe erasure guard --delay 72h --second-author
  $ scribe erasure guard --delay 0")]
    Guard {
        /// How long a request must wait before it can be confirmed, such as 72h
        #[arg(long, value_name = "DURATION", value_parser = parse_age)]
        delay: u64,
        /// Require each request to be confirmed by another principal, or by the operator of another node
        #[arg(long)]
        second_author: bool,
        #[command(flatten)]
        rule: RuleArgs,
    },
    /// Execute an order or a request whose delay has passed
    #[command(after_help = "Example: read the request, then confirm it
  $ scribe erasure status T-17
  $ scribe erasure confirm T-17 --wait 10m")]
    Confirm {
        /// The reference of an erasure order, or the index of a single request
        #[arg(value_name = "REFERENCE|INDEX", value_parser = parse_target)]
        index: Target,
        /// With a reference, confirm only the requests with an index below SIZE, as shown by `scribe erasure status`
        #[arg(long, value_name = "SIZE")]
        below: Option<u64>,
        /// With an index, do not delete a key whose newest version is erased; intended for streams
        #[arg(long)]
        no_delete: bool,
        #[command(flatten)]
        dry: DryRunArgs,
        #[command(flatten)]
        follow: FollowArgs,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Cancel an order, or a single request
    ///
    /// Cancelling an order cancels its pending requests, and discards its record of the values that holds have kept.
    /// Those values remain, and the end of a hold no longer opens the order.
    #[command(after_help = "Example:
  $ scribe erasure cancel T-17")]
    Cancel {
        /// The reference of an erasure order, or the index of a single request
        #[arg(value_name = "REFERENCE|INDEX", value_parser = parse_target)]
        index: Target,
        #[command(flatten)]
        rule: RuleArgs,
    },
}

/// # Errors
/// No permission or no such entry (exit 1). Only a request was written, or the erasure is not done in time (exit 2).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.verb {
        Verb::List { out, node } => {
            let client = node.connect()?;
            let ErasureList { erasures: all, partial, .. } = list_from(&client, None, 0).await?;
            if partial {
                say(
                    "warning: this list is incomplete: it omits erasures and rules for keys outside your permissions. Do not \
                     keep it for a recovery; an operator, or a principal with the `audit` permission, gets the whole list",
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
                say("there are no erasures visible to you");
            }
            all.iter().try_for_each(|view| print(node.output(), view))
        }
        Verb::Status { index, follow, node } => match index {
            Some(Target::Order(reference)) => order::status(&reference, &follow, &node).await,
            Some(Target::Entry(index)) => status(index, &follow, &node).await,
            None => overview(&follow, &node).await,
        },
        Verb::Guard { delay, second_author, rule: RuleArgs { reference, dry, node } } => {
            let (client, request) =
                (node.connect()?, reference.add_to(ErasureRequest::guard(delay, second_author)));
            check_guard(&client, delay, second_author, dry.dry_run).await?;
            match dry.dry_run {
                true => dry_run(&client, &node, &request, "").await.map(drop),
                false => expect_in_force(&write_rule(&client, &node, &request).await?, ""),
            }
        }
        Verb::Confirm { index: Target::Order(_), no_delete: true, .. }
        | Verb::Confirm { index: Target::Entry(_), below: Some(_), .. } => {
            Err(Failure::user("--no-delete goes with an index, and --below with a reference")
                .hint("an order deletes only the keys that its plan has shown"))
        }
        Verb::Confirm { index: Target::Order(reference), below, dry, follow, node, .. } => {
            order::confirm(&reference, below, &dry, &follow, &node).await
        }
        Verb::Confirm { index: Target::Entry(index), no_delete, dry, follow, node, .. } => {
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
            let is_rule = |view: &ErasureView| {
                view.state == ErasureState::Requested && view.action != ErasureAction::Erase
            };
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
            let reported = follow.report(&client, node.output(), &outcome, "").await;
            tell_opened(&node, &outcome, true);
            warn_of_other_requests(&client, index).await;
            reported
        }
        Verb::Cancel { index: Target::Order(_), rule } if rule.reference.reference.is_some() => {
            Err(Failure::user(
                "--reference goes with an index: an order is cancelled under its own reference",
            ))
        }
        Verb::Cancel { index: Target::Order(reference), rule } => {
            order::cancel(&reference, &rule.dry, &rule.node).await
        }
        Verb::Cancel { index: Target::Entry(index), rule } => {
            end_rule(&rule, index, "request that waits", |view| {
                view.state == ErasureState::Requested
            })
            .await?;
            warn_of_other_requests(&rule.node.connect()?, index).await;
            Ok(())
        }
    }
}

/// Names the requests in other transactions that may be of the same command as this entry.
async fn warn_of_other_requests(client: &Client, index: u64) {
    // Only the message depends on these requests.
    let Some(own) =
        client.erasure(index).await.ok().filter(|own| own.action == ErasureAction::Erase)
    else {
        return;
    };
    let mut others =
        list_from(client, Some(ErasureAction::Erase), 0).await.unwrap_or_default().erasures;
    let together = transaction_of(client, &own).await.unwrap_or_default();
    others.retain(|it| {
        it.reference == own.reference
            && together.binary_search_by_key(&it.index, |own| own.index).is_err()
    });
    let lead = if own.reference.is_some() {
        "warning: the order is not complete. This still waits"
    } else {
        "note: this still waits"
    };
    show_waiting(&others).iter().for_each(|line| say(format_args!("{lead}: {line}")));
}

/// The guard also guards its own end, so a mistake in it lasts. At a terminal, one that cannot be satisfied needs consent.
async fn check_guard(
    client: &Client,
    delay_ms: u64,
    second_author: bool,
    is_dry_run: bool,
) -> Result<(), Failure> {
    if delay_ms > USUAL_DELAY_MAX_MS {
        say(format_args!(
            "warning: each erasure waits {}, and so does each change of this guard",
            show_age(delay_ms)
        ));
    }
    if !second_author || !client.members().await.is_ok_and(|members| members.len() < 2) {
        return Ok(());
    }
    say(
        "warning: this ledger has one node. Only the operator of a second node can confirm the end of a hold, a retention rule, or the end of this guard. A restore pauses retention with such a hold, which also stops `scribe forget` there; \
         `scribe cluster --help` shows how a node joins",
    );
    if is_dry_run || !io::stdin().is_terminal() || is_confirmed("yes", "set this guard anyway") {
        return Ok(());
    }
    Err(Failure::user("the guard was not set: the answer was not yes"))
}

/// Lists what waits and what is open, and says how far the newest erasure is.
async fn overview(follow: &FollowArgs, node: &NodeArgs) -> Result<(), Failure> {
    let client = node.connect()?;
    let all = list_from(&client, None, 0).await?.erasures;
    // The records of orders may be in an archive that is unreachable, which is when this command is needed most.
    let open = client.open_orders().await.unwrap_or_else(|error| {
        say(format_args!("warning: cannot tell whether any order is open: {error}"));
        OpenOrders::default()
    });
    open.references.iter().for_each(|order| say(format_args!("open: {}", show_open(node, order))));
    if let more @ 1.. = open.count.saturating_sub(open.references.len() as u64) {
        say(format_args!("open: {}", counted(more, "further order")));
    }
    let waiting = show_waiting(&all);
    // On stderr: scripts read the newest erasure from stdout.
    waiting.iter().for_each(|line| say(format_args!("waiting: {line}")));
    match all.iter().rfind(|view| erases(view)) {
        Some(newest) => status(newest.index, follow, node).await,
        None if waiting.is_empty() && open.count == 0
            || follow.is_given()
            || node.output().is_json() =>
        {
            Err(Failure::user("there are no erasures visible to you"))
        }
        None => Ok(()),
    }
}

async fn status(index: u64, follow: &FollowArgs, node: &NodeArgs) -> Result<(), Failure> {
    let client = node.connect()?;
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
    if view.state == ErasureState::Requested {
        tell_entry(&client, "the request covers", &view).await;
        warn_of_later(&client, &view).await;
        warn_of_hold(&client, index).await;
    }
    if view.reference.is_some() {
        warn_of_other_requests(&client, index).await;
    }
    match !is_erasure && follow.is_given() {
        true => Err(Failure::user(format!(
            "--wait and --out-dir go with an erasure that is in force, and entry {index} is none"
        ))),
        false => Ok(()),
    }
}
