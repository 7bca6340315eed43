//! `Scribe-Prove`: a write or a read brings its receipts, and the consistency proof from the client's checkpoint.
//!
//! The proof only saves requests. Whatever keeps the node from making it, the response is the one without it: a write
//! is durable by then, and must be told so. The client then asks the routes of receipts, which say what is wrong.
//!
//! The proof is in the body, because proxies limit a response's head (nginx: 4 KB) and a receipt can be longer.

use std::sync::Arc;
use std::time::Duration;

use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, VARY};
use http::{HeaderMap, HeaderValue, Response};
use scribe_client::wire::{Proof, ProofConsistency, ProofWanted};
use scribe_proof::index::TreeSize;

use super::convert::hexes;
use crate::http::app::App;
use crate::http::reply::body::ReplyBody;
use crate::http::reply::error::ApiError;
use crate::http::reply::headers;
use crate::http::request::caller::{Caller, Needs};
use crate::http::request::query::Wait;
use crate::node::base::budget::Portion;
use crate::node::{Entry, Node, Published, Purpose};
use crate::sequencer::Appended;

/// How long a response waits for its proof. A client gives an attempt 12 s, and the write may have used most of them.
const WAIT: Duration = Duration::from_secs(2);
/// A longer value comes without a proof: to copy it behind one costs more than another request.
const VALUE_LENGTH_MAX: usize = 1 << 20;
/// Memory reserved for each receipt; most are shorter.
const RECEIPT_LENGTH: usize = 2_048;

/// What the request asks for. A value that this version does not understand asks for nothing, as on older nodes.
pub(super) fn wanted(fields: &HeaderMap) -> Option<ProofWanted> {
    ProofWanted::parse(crate::http::request::rare(fields, &headers::SCRIBE_PROVE)?.to_str().ok()?)
        // A witness may take longer than a write's response can wait.
        .filter(|_| !wants_witnesses(fields))
}

fn wants_witnesses(fields: &HeaderMap) -> bool {
    fields.get("scribe-witnessed").is_some_and(|value| value == "1")
}

/// For `Scribe-Witnessed: 1`: a checkpoint of at least `size` leaves, after a wait for the archive and the witnesses.
pub(super) async fn witnessed(
    app: &App,
    fields: &HeaderMap,
    size: TreeSize,
) -> Result<Option<Arc<Published>>, ApiError> {
    if !wants_witnesses(fields) {
        return Ok(None);
    }
    let found = Box::pin(app.node.components().proofs.witnessed_covering(size)).await;
    found.map_err(|error| ApiError::not_published(error.to_string(), None))
}

/// To be kept while the write is appended: it tells the leader early that a checkpoint is needed.
pub(super) fn announce(
    app: &App,
    wait: Wait,
    proof: Option<ProofWanted>,
) -> Option<impl Send + Sync + use<>> {
    (wait == Wait::Published || proof.is_some())
        .then(|| app.node.components().writing.wish_checkpoint())
}

/// Adds the member `proof` to the JSON object that acknowledges these entries. Returns its share of the memory.
pub(super) async fn add_to_write(
    app: &App,
    caller: &Caller,
    wanted: ProofWanted,
    entries: &[Appended],
    json: &mut Vec<u8>,
) -> Portion {
    let proved = tokio::time::timeout(WAIT, of_write(app, caller, wanted, entries));
    let (proof, share) = proved.await.ok()??;
    let proof = serde_json::to_vec(&proof).ok()?;
    json.pop();
    json.extend_from_slice(b",\"proof\":");
    json.extend_from_slice(&proof);
    json.push(b'}');
    share
}

async fn of_write(
    app: &App,
    caller: &Caller,
    wanted: ProofWanted,
    entries: &[Appended],
) -> Option<(Proof, Portion)> {
    let published = covering(app, wanted, entries.last()?.index.tree_size()).await?;
    let share = app.answers.of(caller.id()).reserve(entries.len() * RECEIPT_LENGTH).await.ok()?;
    let sizes = sizes_to_link(app, caller, wanted, &published);
    let indexes: Vec<_> = entries.iter().map(|entry| entry.index).collect();
    let (node, writer) = (app.node.clone(), caller.clone());
    let prove = move || {
        let receipt = |index| {
            let entry = node.entry(index).ok()??.with_value().ok()?;
            // A repeated PUT may name the entry of another author.
            writer.wrote(entry.parsed().ok()?.key, Some(&entry)).ok()?;
            Some(node.components().reading.receipt(&entry, &published).ok()?.to_text())
        };
        let receipts = indexes.into_iter().map(receipt).collect::<Option<_>>()?;
        Some(Proof::new(receipts, sizes.and_then(|sizes| link(&node, sizes))))
    };
    // Each entry is read with its value.
    let proof = app.read_page(move || Ok::<_, ApiError>(prove())).await.ok()??;
    // A proof is a read: nothing is told after a revocation was answered.
    caller.check_again(app, Purpose::Read).await.ok()?;
    Some((proof, share))
}

/// The reply to a read of this entry: its proof, then its value. The caller may read the key, and so have the receipt.
/// `fields` are the headers that describe the entry.
pub(super) async fn read_reply(
    app: &App,
    caller: &Caller,
    wanted: ProofWanted,
    entry: &Entry,
    mut fields: HeaderMap,
) -> Option<Response<ReplyBody>> {
    let value = entry.value();
    if value.len() > VALUE_LENGTH_MAX {
        return None;
    }
    let proof = tokio::time::timeout(WAIT, of_read(app, caller, wanted, entry)).await.ok()??;
    let mut body = serde_json::to_vec(&proof).ok()?;
    let share = app.answers.of(caller.id()).reserve_now(body.len() + value.len())?;
    fields.insert(headers::SCRIBE_PROOF_LENGTH, HeaderValue::from(body.len()));
    // This body is not the value: no cache may give it to a client that did not ask for it.
    fields.remove(ETAG);
    fields.insert(CACHE_CONTROL, headers::NO_STORE);
    fields.insert(VARY, HeaderValue::from(headers::SCRIBE_PROVE));
    fields.insert(CONTENT_TYPE, headers::OCTET_STREAM);
    body.reserve_exact(value.len());
    body.extend_from_slice(&value[..]);
    let mut reply = Response::new(ReplyBody::full(body));
    reply.body_mut().hold(share);
    *reply.headers_mut() = fields;
    Some(reply)
}

async fn of_read(app: &App, caller: &Caller, wanted: ProofWanted, entry: &Entry) -> Option<Proof> {
    let published = covering(app, wanted, entry.index.tree_size()).await?;
    let sizes = sizes_to_link(app, caller, wanted, &published);
    // While the checkpoint stays, most reads need no disk, and so no other thread.
    if sizes.is_none()
        && let Some(receipt) =
            app.node.components().reading.receipt_in_memory(entry, &published).ok()?
    {
        return Some(Proof::new(vec![receipt.to_text()], None));
    }
    let (node, entry) = (app.node.clone(), entry.clone());
    let prove = move || {
        let receipt = node.components().reading.receipt(&entry, &published).ok()?.to_text();
        Some(Proof::new(vec![receipt], sizes.and_then(|sizes| link(&node, sizes))))
    };
    app.read_tiles(prove).await.ok()?
}

/// A checkpoint of at least `size` leaves: the newest as for `POST /v1/receipts`, or as for a single receipt.
async fn covering(app: &App, wanted: ProofWanted, size: TreeSize) -> Option<Arc<Published>> {
    let published = match wanted.witnessed {
        true => app.node.checkpoint_covering(size),
        false => app.node.checkpoint().filter(|newest| newest.size >= size),
    };
    match published {
        Some(published) => Some(published),
        None => app.node.base().publish(size).await.ok(),
    }
}

/// The smaller and the larger tree size, if the client needs a consistency proof and may have it.
fn sizes_to_link(
    app: &App,
    caller: &Caller,
    wanted: ProofWanted,
    published: &Published,
) -> Option<(TreeSize, TreeSize)> {
    let pinned = TreeSize::new(wanted.pinned);
    let (old, new) = (pinned.min(published.size), pinned.max(published.size));
    let is_needed = !old.is_empty() && old != new;
    (is_needed && new <= app.node.base().applied_size() && caller.check(Needs::Hashes).is_ok())
        .then_some((old, new))
}

/// May wait for the disk.
fn link(node: &Node, (old, new): (TreeSize, TreeSize)) -> Option<ProofConsistency> {
    let hashes = node.components().reading.consistency(old, new).ok()?;
    Some(ProofConsistency::new(old.get(), new.get(), hexes(&hashes)))
}
