//! Sets and ends holds, rules of retention, requests and the guard.

use scribe_client::erasure_list::{entries, is_open};
use scribe_client::wire::{
    ErasureAction, ErasureOutcome, ErasureRequest, ErasureState, ErasureView, RequestAction,
};
use scribe_client::{Client, Error, Keys};

use super::covers::{count, tell, tell_entry};
use super::erasures::{
    NodeArgs, ReferenceArgs, expect_in_force, in_words, print, send, show_state,
};
use super::orders::tell_opened;
use crate::cli::common::searching::search::counted;
use crate::cli::output::{Failure, say};

#[derive(Debug, clap::Args)]
pub(crate) struct DryRunArgs {
    /// Show what the command would affect, without changing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ExactArgs {
    /// Accept KEY although there are values under KEY/, or the prefix KEY/ although KEY has values
    #[arg(long)]
    exact: bool,
}

impl ExactArgs {
    pub(crate) fn apply_to(&self, request: ErasureRequest) -> ErasureRequest {
        if self.exact { request.exact() } else { request }
    }
}

// The flags of each command that sets or ends a rule.
#[derive(Debug, clap::Args)]
pub(crate) struct RuleArgs {
    #[command(flatten)]
    pub(crate) reference: ReferenceArgs,
    #[command(flatten)]
    pub(crate) dry: DryRunArgs,
    #[command(flatten)]
    pub(crate) node: NodeArgs,
}

/// Sends a request that sets or ends a rule, and prints its entry. [`expect_in_force`] must follow.
pub(crate) async fn write_rule(
    client: &Client,
    node: &NodeArgs,
    request: &ErasureRequest,
) -> Result<ErasureOutcome, Failure> {
    let outcome = send(client, request).await.map_err(|failure| node.complete_hints(failure))?;
    for index in &outcome.entries {
        let view = client.erasure(*index).await;
        let done = |error: Error| Failure::from(error).after(format!("entry {index} is appended"));
        print(node.output(), &view.map_err(done)?)?;
    }
    if let Some(same) = outcome
        .entries
        .first()
        .filter(|_| !outcome.written && request.action == RequestAction::Hold)
    {
        say(format_args!(
            "note: hold {same} is identical, so nothing was written, and ending it once is enough; a different --reference creates a separate hold"
        ));
    }
    Ok(outcome)
}

/// Names the rules of retention that a hold or a narrower rule keeps from its keys.
async fn warn_of_retention(client: &Client, ending: &ErasureView) {
    let keys = ending.keys().ok().flatten().filter(|_| ending.state == ErasureState::InForce);
    let Some(keys) = keys else { return };
    // Only the message depends on this request.
    let rules = entries(client, Some(ErasureAction::Retain))
        .await
        .map(|(rules, _)| rules)
        .unwrap_or_default();
    for rule in rules
        .iter()
        .filter(|rule| rule.state == ErasureState::InForce && rule.index != ending.index)
    {
        let takes_over = |its: Keys| {
            if ending.action == ErasureAction::Hold {
                its.overlaps(&keys)
            } else {
                its.contains(&keys)
            }
        };
        if rule.keys().ok().flatten().is_some_and(takes_over) {
            say(format_args!(
                "warning: after this end, rule {} ({}) can take these values, and those that are due go within a day",
                rule.index,
                in_words(rule)
            ));
        }
    }
}

/// Validates a request, and says what it covers. `lead` is as for [`tell`].
pub(crate) async fn dry_run(
    client: &Client,
    node: &NodeArgs,
    request: &ErasureRequest,
    lead: &str,
) -> Result<ErasureOutcome, Failure> {
    let outcome = count(client, request).await.map_err(|failure| node.complete_hints(failure))?;
    if node.output().is_json() {
        node.output().print("", &outcome)?;
    }
    if !lead.is_empty() {
        tell(lead, &outcome);
    }
    tell_opened(node, &outcome, false);
    if outcome.would_delete > 0 {
        say(format_args!("it would delete {}", counted(outcome.would_delete, "key")));
    }
    let guarded =
        if outcome.requested { "; under the guard, the command writes only a request" } else { "" };
    say(format_args!("nothing was changed{guarded}"));
    Ok(outcome)
}

/// Ends an entry of one kind. A mistyped index must not end a hold in the place of a request.
pub(crate) async fn end_rule(
    RuleArgs { reference, dry, node }: &RuleArgs,
    index: u64,
    what: &str,
    is_such: fn(&ErasureView) -> bool,
) -> Result<(), Failure> {
    let client = node.connect()?;
    let found = client.erasure(index).await?;
    if !is_such(&found) {
        let (says, state) = (in_words(&found), show_state(&found));
        return Err(Failure::user(format!(
            "entry {index} is not a {what}; it says: {says} ({state})"
        )));
    }
    let request = reference.add_to(ErasureRequest::end(index));
    let lead = format!("entry {index} ({}) covers", in_words(&found));
    warn_of_retention(&client, &found).await;
    if dry.dry_run {
        return dry_run(&client, node, &request, &lead).await.map(drop);
    }
    if is_open(&found) {
        tell_entry(&client, &lead, &found).await;
    }
    let outcome = write_rule(&client, node, &request).await?;
    tell_opened(node, &outcome, !outcome.requested);
    expect_in_force(&outcome, "")
}
