//! `status`, `confirm` and `cancel` with a reference, which names all transactions of an order.

use scribe_client::wire::{OrderRequest, OrderState, OrderStatus};
use scribe_client::{Client, ErrorCode};

use crate::cli::common::erasure::erasing::{FollowArgs, show_progress};
use crate::cli::common::erasure::erasures::NodeArgs;
use crate::cli::common::erasure::orders::{call_failed, progress_bar, show_order};
use crate::cli::common::erasure::rules::DryRunArgs;
use crate::cli::output::{Failure, say};

async fn find(client: &Client, reference: &str) -> Result<OrderStatus, Failure> {
    let status = client.order_status(reference).await.map_err(call_failed)?;
    if status.began_ms.is_none() {
        return Err(Failure::user(format!("there is no order {reference} that you may see"))
            .hint("`scribe erasure status` lists what waits. A rule, or an erasure on another ground, goes by its index."));
    }
    Ok(status)
}

/// Whether cancelling the order would give up values that holds have kept.
fn has_record(status: &OrderStatus) -> bool {
    status.state == OrderState::Open || status.held_values + status.released_values > 0
}

/// Prints the status of an order. Fails if none of its requests waits, unless it passes the test.
async fn show_requests(
    client: &Client,
    reference: &str,
    test: fn(&OrderStatus) -> bool,
) -> Result<OrderStatus, Failure> {
    let status = find(client, reference).await?;
    say(show_order(&status));
    if status.waiting.is_empty() && !test(&status) {
        return Err(Failure::user(format!(
            "nothing was changed: order {reference} has no request that waits"
        )));
    }
    Ok(status)
}

fn confirm_command(status: &OrderStatus) -> String {
    format!("scribe erasure confirm {} --below {}", status.reference, status.tree_size)
}

pub(super) async fn status(
    reference: &str,
    follow: &FollowArgs,
    node: &NodeArgs,
) -> Result<(), Failure> {
    let client = node.connect()?;
    follow.prepare()?;
    let status = report(&client, find(&client, reference).await?, follow, node).await?;
    if follow.is_given() { expect_whole(&status) } else { Ok(()) }
}

async fn report(
    client: &Client,
    mut status: OrderStatus,
    follow: &FollowArgs,
    node: &NodeArgs,
) -> Result<OrderStatus, Failure> {
    if let Some(newest) = status.newest.filter(|_| follow.is_given()) {
        follow.follow_order(client, client.erasure(newest).await?).await?;
        status = find(client, &status.reference).await?;
    }
    node.output().print(show_order(&status), &status)?;
    match (&status.state, status.newest) {
        (OrderState::Requested, _) => {
            say(format_args!("hint: `{}` confirms exactly this", confirm_command(&status)))
        }
        (OrderState::InForce, Some(newest)) => {
            say(show_progress(client, &client.erasure(newest).await?).await?)
        }
        _ => {}
    }
    Ok(status)
}

fn expect_whole(status: &OrderStatus) -> Result<(), Failure> {
    match &status.state {
        OrderState::InForce | OrderState::Done => Ok(()),
        state => Err(Failure::unexpected(format!(
            "order {} is not done: its state is `{state}`",
            status.reference
        ))),
    }
}

pub(super) async fn confirm(
    reference: &str,
    below: Option<u64>,
    dry: &DryRunArgs,
    follow: &FollowArgs,
    node: &NodeArgs,
) -> Result<(), Failure> {
    let client = node.connect()?;
    let shown = show_requests(&client, reference, |_| false).await?;
    // Anyone who may erase can write a request under any reference.
    if shown.waiting.len() > 1 && below.is_none() {
        return Err(Failure::user(format!(
            "nothing was confirmed: order {reference} has requests of several authors"
        ))
        .hint(format!("if all of them belong to it: {}", confirm_command(&shown))));
    }
    follow.prepare()?;
    let mut request =
        OrderRequest::confirm(reference, below.unwrap_or(u64::MAX).min(shown.tree_size));
    request.dry_run = dry.dry_run;
    let status = client.send_order(&request, &progress_bar()).await.map_err(|error| {
        let is_held = error.code() == Some(ErrorCode::Held);
        call_failed(error).maybe_hint(is_held.then(|| format!("run `scribe erasure cancel {reference}`, and repeat `scribe forget`, which goes around the hold")))
    })?;
    if dry.dry_run {
        return node.output().print("it can be confirmed; nothing was changed", &status);
    }
    let status = report(&client, status, follow, node).await?;
    say(
        "hint: now repeat the order's `scribe forget`. It looks for newer values, and writes the file",
    );
    if status.waiting.is_empty() { Ok(()) } else { expect_whole(&status) }
}

pub(super) async fn cancel(
    reference: &str,
    dry: &DryRunArgs,
    node: &NodeArgs,
) -> Result<(), Failure> {
    let client = node.connect()?;
    let mut request = OrderRequest::cancel(
        reference,
        show_requests(&client, reference, has_record).await?.tree_size,
    );
    request.dry_run = dry.dry_run;
    let status = client.send_order(&request, &progress_bar()).await.map_err(call_failed)?;
    if dry.dry_run {
        return node.output().print("it can be cancelled; nothing was changed", &status);
    }
    node.output().print(show_order(&status), &status)?;
    if status.waiting.is_empty() { Ok(()) } else { expect_whole(&status) }
}
