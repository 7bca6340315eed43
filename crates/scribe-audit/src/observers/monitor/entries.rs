//! Reads the new entries between two checkpoints, checks each, and compares the root of their tree with the signed one.

use std::collections::BTreeSet;

use scribe_client::Client;
use scribe_client::wire::Kind as EntryKind;
use scribe_proof::erasure::Erasure;
use scribe_proof::leaf::SystemKind;
use scribe_proof::tree::Frontier;
use scribe_proof::{
    Checkpoint, Leaf, Policy, Receipt, SignedCheckpoint, TreeSize, inclusion, leaf_hash,
};

use super::event::Kind;
use super::proof::{Consistency, TileReader, consistent};
use crate::export::erasures::Later;
use crate::export::missing::MissingValues;
use crate::ledger::erasures::Erasures;
use crate::limits;
use crate::observers::later;
use crate::observers::source::{Hashed, Page, SourceError, has_no_api, leaves, shows_no_values};
use crate::observers::states::States;
use crate::world::blocking;

/// Entries read to find a user's entry among the system entries after a checkpoint.
const LOOK_AHEAD: u64 = 32;
/// Most receipts that one round fetches, of erasures after its checkpoint. With more, a later round is cheaper.
const LATER_ERASURES_MAX: usize = 1_024;

/// What is kept of the entries up to the accepted checkpoint.
#[derive(Debug, Default)]
pub(crate) struct Followed {
    /// The tree's right edge.
    edge: Option<Frontier>,
    /// The sorted entries, from the first state entry on.
    states: Option<States>,
    /// What the erasure entries of the last reading do, until it is reported.
    pub(crate) erasures: Vec<String>,
}

/// Why a checkpoint is not accepted.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) kind: Kind,
    pub(crate) message: String,
    /// The state entry, if it is false.
    pub(crate) state: Option<Box<Receipt>>,
}

impl From<(Kind, String)> for Refused {
    fn from((kind, message): (Kind, String)) -> Refused {
        Refused { kind, message, state: None }
    }
}

/// Computes the tree from the accepted checkpoint to a newer one, and each state entry on the way.
///
/// # Errors
/// [`Kind::Entries`] if an entry or the root is wrong; [`Kind::State`] for a false state entry; [`Kind::Unproved`] if the
/// node did not answer; [`Kind::NewerVersion`] for entries of a later format.
pub(crate) async fn read(
    client: &Client,
    policy: Option<&Policy>,
    accepted: &SignedCheckpoint,
    followed: &mut Followed,
    signed: &SignedCheckpoint,
) -> Result<(), Refused> {
    let (old, new) = (accepted.checkpoint(), signed.checkpoint());
    let frontier = match followed.edge.take().filter(|edge| edge.size() == old.size) {
        Some(frontier) => frontier,
        // After a start, the edge comes from tiles. It must have the accepted root.
        None => edge(client, old.size, new.size).await?,
    };
    if frontier.root() != old.root {
        let message =
            format!("its tiles do not give the root hash accepted at tree size {}", old.size);
        return Err((Kind::Entries, message).into());
    }
    let Err(refused) = read_after(client, policy, frontier.clone(), followed, signed).await else {
        return Ok(());
    };
    if matches!(refused.kind, Kind::Unproved | Kind::NewerVersion) {
        return Err(refused);
    }
    match later::ask(client, frontier, &[new]).await {
        Some(later) if later.is_signed => Err((Kind::NewerVersion, later.to_string()).into()),
        // One node's unverified statement must not end the checks of the others.
        Some(later) => Err((Kind::Unproved, later.after(&refused.message).to_string()).into()),
        None => Err(refused),
    }
}

async fn read_after(
    client: &Client,
    policy: Option<&Policy>,
    mut frontier: Frontier,
    followed: &mut Followed,
    signed: &SignedCheckpoint,
) -> Result<(), Refused> {
    let (old_size, new) = (frontier.size(), signed.checkpoint());
    let mut false_state = None;
    // An erasure comes after its puts, so no earlier one matters.
    let (mut erasures, mut missing) = (Erasures::default(), MissingValues::default());
    let mut erased_later = BTreeSet::new();
    while frontier.size() < new.size {
        let takes_leaves = |error: &_| has_no_api(error) || shows_no_values(error);
        let page = Page::read(client, frontier.size(), new.size, takes_leaves).await;
        for entry in page.map_err(unread)?.hashed() {
            let Hashed { leaf: bytes, hash, is_missing, erased_by, .. } =
                entry.map_err(|wrong| (Kind::Entries, wrong.reason))?;
            let index = frontier.size().next_index();
            let leaf = Leaf::parse(&bytes)
                .map_err(|error| (Kind::Entries, format!("entry {index} is malformed: {error}")))?;
            if let Some(reason) = later::unknown_body(&leaf) {
                return Err((Kind::Entries, format!("entry {index}: {reason}")).into());
            }
            if is_missing {
                missing.note(index, &leaf);
                if erased_later.len() <= LATER_ERASURES_MAX {
                    erased_later.extend(erased_by.filter(|by| *by >= new.size.get()));
                }
            } else if leaf.system_kind() == Some(SystemKind::Erasure) {
                Erasure::of_leaf(&leaf, index)
                    .map_err(|error| (Kind::Entries, format!("entry {index}: {error}")))?;
                erasures.fold(index, &leaf);
            }
            if followed.states.is_none() && leaf.system_kind() == Some(SystemKind::State) {
                followed.states = Some(sort_earlier(client, &frontier, new.size).await?);
            }
            if let Some(states) = &mut followed.states
                && let Err(reason) = states.follow(index, &leaf)
            {
                false_state.get_or_insert((index, bytes.clone(), reason));
            }
            frontier.append(hash);
        }
    }
    if frontier.root() != new.root {
        let message = format!(
            "entries {} to {} do not give the signed root hash {}",
            old_size, new.size, new.root
        );
        return Err((Kind::Entries, message).into());
    }
    // Only now it is certain that the ledger has this entry.
    if let Some((index, leaf, reason)) = false_state {
        let (reader, size) = (TileReader::new(client, new.size), new.size);
        let proof = blocking::run(move || inclusion::prove(&reader, index, size)).await;
        let failed = |error: &dyn std::fmt::Display| (Kind::Unproved, error.to_string());
        let proof = proof.map_err(|error| failed(&error))?.map_err(|error| failed(&error))?;
        let checkpoint_note = signed.to_text();
        let receipt = Receipt { leaf, opening: None, index, proof, checkpoint_note };
        let message = format!("state entry {index} is false: {reason}");
        return Err(Refused { kind: Kind::State, message, state: Some(Box::new(receipt)) });
    }
    // Later erasures are reported by the round that reaches them.
    let messages = super::erasures::messages(erasures.since(old_size.next_index()));
    let mut proved = None;
    for by in erased_later.iter().copied() {
        let is_few = erased_later.len() <= LATER_ERASURES_MAX;
        if !is_few
            || fold_later(client, policy, signed, by, &mut proved, &mut erasures).await.is_none()
        {
            // The next round reads these entries again. A node that lies gets no more than one that does not answer.
            let message =
                format!("a value is said to be erased by entry {by}, which no checkpoint has yet");
            return Err((Kind::Unproved, message).into());
        }
    }
    let lost = missing.lost(&erasures, |_, _| ());
    let lost =
        lost.map_err(|error| (Kind::Unproved, format!("cannot use a temporary file: {error}")))?;
    lost.expect_none().map_err(|rule| (Kind::Entries, rule))?;
    followed.erasures = messages;
    followed.edge = Some(frontier);
    Ok(())
}

/// Adds an erasure that came after `signed`, if its receipt is valid and of the same history. `proved` is the last
/// checkpoint for which that is known.
async fn fold_later(
    client: &Client,
    policy: Option<&Policy>,
    signed: &SignedCheckpoint,
    by: u64,
    proved: &mut Option<Checkpoint>,
    erasures: &mut Erasures,
) -> Option<()> {
    let receipt = client.erasure_receipt(by).await.ok().filter(|it| it.index.get() == by)?;
    let later = Later::of(&receipt).ok()?.signed;
    if proved.as_ref() != Some(later.checkpoint()) {
        policy.map(|policy| policy.evaluate(&later)).transpose().ok()?;
        let is_same = later.checkpoint().origin == signed.checkpoint().origin
            && matches!(consistent(&[client], signed, &later).await, Consistency::Proved);
        *proved = Some(is_same.then(|| later.checkpoint().clone())?);
    }
    erasures.fold(receipt.index, &Leaf::parse(&receipt.leaf).ok()?);
    Some(())
}

/// Sorts the entries before the first state entry that the monitor sees, unless there are too many.
async fn sort_earlier(
    client: &Client,
    edge: &Frontier,
    size: TreeSize,
) -> Result<States, (Kind, String)> {
    let mut states = States::new(limits::MONITOR_SORTED_BYTES_MAX);
    if edge.size().get() > limits::MONITOR_SORTED_MAX {
        return Ok(states);
    }
    let (mut tree, mut unknown) = (Frontier::new(), None);
    while tree.size() < edge.size() {
        for bytes in leaves(client, tree.size(), size).await.map_err(unread)? {
            let index = tree.size().next_index();
            if tree.size() == edge.size() {
                break;
            }
            unknown = unknown.or_else(|| later::unknown(index, &bytes));
            if let Ok(leaf) = Leaf::parse(&bytes) {
                // A state entry from before the monitor began is for an audit.
                let _ = states.follow(index, &leaf);
            }
            tree.append(leaf_hash(&bytes));
        }
    }
    match tree.root() == edge.root() {
        true => unknown.map_or(Ok(states), |later| Err((Kind::NewerVersion, later.to_string()))),
        false => Err((Kind::Entries, "its earlier entries do not give their root hash".to_owned())),
    }
}

fn unread(error: SourceError) -> (Kind, String) {
    match error {
        SourceError::Wrong { reason, .. } => (Kind::Entries, reason),
        SourceError::Unanswered(_) | SourceError::Empty { .. } => {
            (Kind::Unproved, error.to_string())
        }
    }
}

async fn edge(client: &Client, old: TreeSize, new: TreeSize) -> Result<Frontier, (Kind, String)> {
    let reader = TileReader::new(client, new);
    let read = blocking::io(move || Frontier::from_reader(&reader, old)).await;
    read.map_err(|error| (Kind::Unproved, error.to_string()))
}

/// Whether a node says that it has user entries after its checkpoint. Its word is enough for a warning.
pub(crate) async fn user_entries_behind(client: &Client, published: TreeSize) -> bool {
    let page = client.entries(published.get()).limit(LOOK_AHEAD).stale();
    page.send().await.is_ok_and(|page| {
        let mut entries = page.entries.iter();
        entries.any(|entry| entry.kind != EntryKind::System)
    })
}
