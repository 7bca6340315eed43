//! `scribe retention`: rules by which the ledger erases old values.

use std::ffi::OsString;

use crate::node::erasing::pause::is_stop;
use scribe_client::erasure_list::{entries, is_open};
use scribe_client::wire::{ErasureAction, ErasureOutcome, ErasureRequest, ErasureView};
use scribe_client::{Client, Keys};

use super::args::read_key;
use super::common::erasure::ages::{parse_age, show_age};
use super::common::erasure::covers::{
    count, count_all, tell, tell_keys, warn_of_empty, warn_of_positions,
};
use super::common::erasure::erasing::{FollowArgs, RUN_RETENTION};
use super::common::erasure::erasures::{
    NodeArgs, ReferenceArgs, expect_in_force, expect_start, print, send, show_counts,
};
use super::common::erasure::rules::{ExactArgs, RuleArgs, end_rule, write_rule};
use super::output::{Failure, say};

/// Erase values automatically once they reach a given age
///
/// Once a day, the ledger erases the values that are due, including current ones, but deletes no keys. If several rules
/// match, the longest prefix wins. Values under a legal hold are kept. If a value is more than 7 days overdue, a clock
/// may be wrong, so retention pauses until you run `scribe retention run --yes`. Only operators can change the rules.
#[derive(Debug, clap::Args)]
#[command(
    disable_help_subcommand = true,
    after_help = "Example: see what is due, then set the rule
  $ scribe retention set logs/ --after 90d
  $ scribe retention set logs/ --after 90d --yes"
)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Set the retention rule for a prefix and erase what is due; without --yes, only count
    #[command(after_help = "Example:
  $ scribe retention set logs/ --after 90d --yes
  $ scribe retention set --key audit/app --after 18mo --yes")]
    #[command(group(clap::ArgGroup::new("keys").required(true).args(["prefix", "key"])))]
    Set {
        /// Apply the rule to all keys that start with this prefix, which must end with a separator such as /
        #[arg(value_name = "PREFIX")]
        prefix: Option<OsString>,
        /// Apply the rule to this key or stream only
        #[arg(long, value_name = "KEY")]
        key: Option<OsString>,
        /// Erase each value at this age, such as 90d, 18mo or 7y
        #[arg(long, value_name = "DURATION", value_parser = parse_age)]
        after: u64,
        #[command(flatten)]
        exact: ExactArgs,
        #[command(flatten)]
        reference: ReferenceArgs,
        /// Set the rule; without this option, the command only counts the values that are due
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// End a retention rule
    #[command(after_help = "Example:
  $ scribe retention end 4711")]
    End {
        /// Index of the rule, as shown by `scribe retention list`
        #[arg(value_name = "INDEX")]
        index: u64,
        #[command(flatten)]
        rule: RuleArgs,
    },
    /// Erase everything that is due now, even if retention has paused; without --yes, only count
    #[command(after_help = "Example: check the clocks and the count, then resume retention
  $ scribe retention run
  $ scribe retention run --yes")]
    Run {
        /// Perform the erasure; without this option, the command only counts the affected values
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        follow: FollowArgs,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// List the retention rules, and show whether retention has paused
    #[command(after_help = "Example:
  $ scribe retention list")]
    List {
        #[command(flatten)]
        node: NodeArgs,
    },
}

/// # Errors
/// The caller is no operator (exit 1), or only a request was written (exit 2).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.verb {
        Verb::Set { prefix, key, after, exact, reference, yes, node } => {
            let keys = match key {
                Some(key) => Keys::one(&read_key(&key)?),
                None => expect_start(Keys::prefix(&read_key(&prefix.unwrap_or_default())?))?,
            };
            let request = exact.apply_to(reference.add_to(ErasureRequest::retain(&keys, after)));
            let client = node.connect()?;
            let due = match yes {
                true => write_rule(&client, &node, &request).await?,
                false => dry_run(&node, request).await?,
            };
            warn_of_stops(&client).await;
            warn_of_positions(&client, &keys).await;
            if due.values == 0 && count_all(&client, &keys).await.is_ok_and(|all| all == 0) {
                warn_of_empty(&keys);
            }
            if yes {
                tell("due now:", &due);
                if due.values > 0 && !due.written && !due.requested {
                    say(format_args!(
                        "warning: the rule was in force already, so this command has erased nothing; {RUN_RETENTION}"
                    ));
                }
                return expect_in_force(&due, "");
            }
            let age = show_age(after);
            say(format_args!(
                "nothing was changed: with --yes, {keys} lose each value after {age}"
            ));
            Ok(())
        }
        Verb::End { index, rule } => {
            end_rule(&rule, index, "retention rule", |view| view.action == ErasureAction::Retain)
                .await
        }
        Verb::Run { yes: false, node, .. } => {
            dry_run(&node, ErasureRequest::run()).await?;
            warn_of_stops(&node.connect()?).await;
            say("nothing was erased: --yes does it");
            Ok(())
        }
        Verb::Run { follow, node, .. } => {
            let client = node.connect()?;
            follow.prepare()?;
            let outcome = send(&client, &ErasureRequest::run()).await?;
            tell_keys(&outcome);
            warn_of_stops(&client).await;
            if outcome.entries.is_empty() {
                // Also an erasure on another ground may have taken what is due.
                let (rules, _) = entries(&client, Some(ErasureAction::Retain)).await?;
                let keys = |view: &ErasureView| view.keys().ok().flatten().unwrap_or_default();
                let is_ruled =
                    |view: &ErasureView| rules.iter().any(|rule| keys(rule).overlaps(&keys(view)));
                follow.follow_earlier(&client, is_ruled).await?;
            }
            follow.report(&client, node.output(), &outcome, "").await
        }
        Verb::List { node } => {
            let (mut rules, problem) =
                entries(&node.connect()?, Some(ErasureAction::Retain)).await?;
            rules.retain(is_open);
            warn_of_stops(&node.connect()?).await;
            if rules.is_empty() {
                say("there are no rules visible to you: values are kept permanently");
            }
            if let Some(problem) = problem {
                say(format_args!("warning: retention has stopped: {problem}"));
            }
            rules.iter().try_for_each(|view| print(node.output(), view))
        }
    }
}

async fn dry_run(node: &NodeArgs, request: ErasureRequest) -> Result<ErasureOutcome, Failure> {
    let due =
        count(&node.connect()?, &request).await.map_err(|failure| node.complete_hints(failure))?;
    node.output().print(format_args!("would erase now: {}", show_counts(&due)), &due)?;
    tell_keys(&due);
    Ok(due)
}

/// Names the holds by which a way back has stopped rules.
async fn warn_of_stops(client: &Client) {
    // Only the message depends on this request.
    let holds =
        entries(client, Some(ErasureAction::Hold)).await.map(|(all, _)| all).unwrap_or_default();
    for hold in
        holds.iter().filter(|it| is_open(it) && it.reference.as_deref().is_some_and(is_stop))
    {
        let (index, keys) = (hold.index, hold.keys().ok().flatten().unwrap_or_default());
        say(format_args!(
            "warning: since a recovery, retention is stopped for {keys}; when holds and rules are right, run `scribe hold end {index}`"
        ));
    }
}
