//! Reads the ledger's list of erasures, holds and rules, and finds the entries that belong to one order.

pub mod deleted;

use crate::client::ListErasures;
use crate::limits::PAGE_LIMIT_MAX;
use crate::wire::{
    ERASURE_INDEXES_MAX, ErasureAction, ErasureGround, ErasureList, ErasureState, ErasureView,
};
use crate::{Client, Error, Keys};

/// Longest pause between two transactions that count as one command's.
const ORDER_GAP_MAX_MS: u64 = 30_000;

/// The entries that the caller may see, and why retention has stopped.
pub async fn entries(
    client: &Client,
    action: Option<ErasureAction>,
) -> Result<(Vec<ErasureView>, Option<String>), Error> {
    list_from(client, action, 0).await.map(|list| (list.erasures, list.retention_problem))
}

/// The erase entries or requests that were written in one transaction with this one.
pub async fn transaction_of(
    client: &Client,
    view: &ErasureView,
) -> Result<Vec<ErasureView>, Error> {
    let from = view.index.saturating_sub(ERASURE_INDEXES_MAX as u64);
    let near = list_from(client, Some(ErasureAction::Erase), from).await?.erasures;
    let own = near.chunk_by(are_together).find(|some| some.iter().any(|it| it.index == view.index));
    Ok(own.unwrap_or_default().to_vec())
}

/// Whether two consecutive entries were written in one transaction.
pub fn are_together(one: &ErasureView, next: &ErasureView) -> bool {
    (one.index + 1, one.timestamp_ms) == (next.index, next.timestamp_ms) && are_alike(one, next)
}

fn are_alike(one: &ErasureView, other: &ErasureView) -> bool {
    (&one.author, &one.ground, &one.reference) == (&other.author, &other.ground, &other.reference)
}

/// The erase entries of this one's order. Without a reference, no entry names its command, so this errs towards too many.
pub async fn order_of(client: &Client, view: &ErasureView) -> Result<Vec<u64>, Error> {
    let (mut all, _) = entries(client, Some(ErasureAction::Erase)).await?;
    if view.reference.is_some() {
        all.retain(|it| {
            erases(it) && (&it.ground, &it.reference) == (&view.ground, &view.reference)
        });
        return Ok(all.iter().map(|it| it.index).collect());
    }
    all.retain(|it| erases(it) && are_alike(it, view));
    let transactions: Vec<_> = all.chunk_by(are_together).collect();
    let is_of_many = !view.author.is_empty()
        && matches!(view.ground, Some(ErasureGround::Retention | ErasureGround::Again));
    let orders = transactions.chunk_by(|one, next| {
        let is_search = one[0].key.is_some() && next[0].only_index.is_some();
        (is_of_many || is_search || one.len() == ERASURE_INDEXES_MAX)
            && next[0].timestamp_ms.saturating_sub(one[0].timestamp_ms) <= ORDER_GAP_MAX_MS
    });
    let mut orders =
        orders.map(|order| order.iter().copied().flatten().map(|it| it.index).collect::<Vec<_>>());
    Ok(orders.find(|order| order.contains(&view.index)).unwrap_or_else(|| vec![view.index]))
}

/// Whether an entry erases values, and is no request.
pub fn erases(view: &ErasureView) -> bool {
    view.action == ErasureAction::Erase
        && matches!(view.state, ErasureState::InForce | ErasureState::Done)
}

/// Whether an entry is about any of these keys.
pub fn overlaps(view: &ErasureView, keys: &Keys) -> bool {
    view.keys().ok().flatten().is_some_and(|its| its.overlaps(keys))
}

/// All pages from the index `from` on, as one.
pub async fn list_from(
    client: &Client,
    action: Option<ErasureAction>,
    mut from: u64,
) -> Result<ErasureList, Error> {
    let (mut all, mut partial) = (Vec::new(), false);
    loop {
        let request = client.erasures(from).limit(PAGE_LIMIT_MAX as u64);
        let page = action.iter().cloned().fold(request, ListErasures::action).send();
        let mut page = page.await?;
        all.append(&mut page.erasures);
        partial |= page.partial;
        match page.next.filter(|next| *next > from) {
            Some(next) => from = next,
            None => {
                (page.erasures, page.partial) = (all, partial);
                return Ok(page);
            }
        }
    }
}

/// Whether a rule holds, or waits for its confirmation.
pub fn is_open(view: &ErasureView) -> bool {
    matches!(view.state, ErasureState::InForce | ErasureState::Requested)
}
