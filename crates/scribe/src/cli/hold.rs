//! `scribe hold`: legal holds, which forbid erasures.

use scribe_client::erasure_list::{entries, is_open};
use scribe_client::wire::{ErasureAction, ErasureRequest};

use super::common::archived::expect_archived;
use super::common::erasure::ages::parse_age;
use super::common::erasure::covers::{count, count_all, note_wide_prefix, tell, warn_of_empty};
use super::common::erasure::erasures::{NodeArgs, RangeArgs, print};
use super::common::erasure::rules::{ExactArgs, RuleArgs, dry_run, end_rule, write_rule};
use super::output::{Failure, say};

/// Protect keys from erasure, for a legal hold or a mandatory retention period
///
/// The ledger rejects any erasure that overlaps a hold; `scribe forget` and retention rules skip the held values.
/// Writes and deletes are not affected. Only operators can add or end holds. An operator can end any hold, but not
/// secretly, because both actions are recorded in the ledger.
#[derive(Debug, clap::Args)]
#[command(
    disable_help_subcommand = true,
    after_help = "Example: a lawsuit, and invoices that must be kept for ten years
  $ scribe hold add --prefix customers/1042/ --reference case-88
  $ scribe hold add --prefix invoices/ --younger-than 10y"
)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Place a hold on a key or on all keys with a prefix, including future versions
    ///
    /// A stream is one key, so specify it without --prefix. If the ledger has an archive, the command waits until the
    /// archive has the hold, and exits with code 2 if it does not. The hold is in force in either case.
    #[command(after_help = "Example: hold a stream, or the whole ledger
  $ scribe hold add audit/okta --reference case-88
  $ scribe hold add --prefix \"\" --reference case-88")]
    Add {
        #[command(flatten)]
        range: RangeArgs,
        /// Hold only entries younger than this, such as 6mo or 10y
        #[arg(long, value_name = "DURATION", value_parser = parse_age)]
        younger_than: Option<u64>,
        #[command(flatten)]
        exact: ExactArgs,
        #[command(flatten)]
        rule: RuleArgs,
    },
    /// End a hold, and list the erasure orders that it leaves open; retention rules then erase any values that are due
    #[command(after_help = "Example:
  $ scribe hold end 4711")]
    End {
        /// Index of the hold, as shown by `scribe hold list`
        #[arg(value_name = "INDEX")]
        index: u64,
        #[command(flatten)]
        rule: RuleArgs,
    },
    /// List the holds that are in force
    #[command(after_help = "Example:
  $ scribe hold list")]
    List {
        #[command(flatten)]
        node: NodeArgs,
    },
}

/// # Errors
/// The caller is not an operator, or the name misses its values (exit 1). Only a request was written, or a new hold is not
/// archived (exit 2).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.verb {
        Verb::Add { younger_than: Some(0), .. } => {
            Err(Failure::user("--younger-than must be above 0").hint("leave it out to hold all"))
        }
        Verb::Add { range, younger_than, exact, rule: RuleArgs { reference, dry, node } } => {
            let (keys, client) = (range.keys()?, node.connect()?);
            let request =
                exact.apply_to(reference.add_to(ErasureRequest::hold(&keys, younger_than)));
            let mut archived = None;
            let found = match dry.dry_run {
                true => Ok(dry_run(&client, &node, &request, "the hold would keep").await?),
                false => {
                    // First: the count of a large prefix must not delay the hold.
                    archived = write_rule(&client, &node, &request).await?.archived;
                    count(&client, &request.with_range())
                        .await
                        .inspect(|found| tell("the hold keeps", found))
                }
            };
            let is_empty = match found {
                Ok(found) if younger_than.is_none() || found.values > 0 => found.values == 0,
                Ok(_) => {
                    let all = count_all(&client, &keys).await.ok();
                    if all.is_some_and(|all| all > 0) {
                        say(format_args!("warning: each value in {keys} is too old for this hold"));
                    }
                    all == Some(0)
                }
                Err(failure) => {
                    say(format_args!(
                        "note: the hold is in force, but its values are not counted: {}",
                        failure.message
                    ));
                    false
                }
            };
            note_wide_prefix(&keys);
            if is_empty {
                warn_of_empty(&keys);
            }
            expect_archived(archived, "the hold")
        }
        Verb::End { index, rule } => {
            end_rule(&rule, index, "hold", |view| view.action == ErasureAction::Hold).await
        }
        Verb::List { node } => {
            let (mut holds, _) = entries(&node.connect()?, Some(ErasureAction::Hold)).await?;
            holds.retain(is_open);
            if holds.is_empty() {
                say("there is no hold that you may see");
            }
            holds.iter().try_for_each(|view| print(node.output(), view))
        }
    }
}
