//! `scribe erase --again`: repeats the erasures, holds and rules of a newer copy of the ledger.

mod rules;

use std::ops::Range;
use std::path::Path;

use scribe_client::wire::{At, ErasureGround, ErasureOutcome, ErasureRequest};
use scribe_client::{Client, ErrorCode};
use scribe_proof::erasure::{Action, Erasure, Ground};
use scribe_proof::{Leaf, LeafIndex};

use super::Arguments;
use crate::cli::common::erasure::covers::count;
use crate::cli::common::erasure::later;
use crate::cli::output::{Failure, say, show_key, show_time};
use crate::node::restore::again::{Listed, add_erasure};
use crate::node::restore::listed::too_small;

/// What the list does beside the requests that are counted and sent.
#[derive(Default)]
pub(super) struct Beside {
    pub(super) changes_rules: bool,
    /// What is erased already, by a rule or before a hold.
    pub(super) erased: ErasureOutcome,
}

/// With `--yes`, repeats the later holds and rules. Returns the erasures that are left to count and send.
pub(super) async fn requests(
    client: &Client,
    arguments: &Arguments,
    path: &Path,
    beside: &mut Beside,
) -> Result<Vec<ErasureRequest>, Failure> {
    let ((list, partial, deletes), origin) =
        (later::read_any(path)?, client.ledger().await?.origin);
    if let Some(partial) = partial {
        say(format_args!(
            "warning: {partial}. The others are not repeated, so retention may erase values that were held"
        ));
    }
    later::expect_of(&list, arguments.of.as_ref().unwrap_or(&origin), later::NAME_IT)?;
    let read = |(index, leaf): &(LeafIndex, bytes::Bytes)| {
        let leaf = Leaf::parse(leaf).ok()?;
        Some((Erasure::of_leaf(&leaf, *index).ok()?, *index, leaf.timestamp_ms))
    };
    let listed: Vec<Listed> = list.leaves.iter().filter_map(read).collect();
    let requests = erasures(client, arguments, &listed, &deletes).await?;
    let plan = rules::Plan::of(client, arguments, &listed, &list.leaves).await?;
    beside.changes_rules = plan.changes_rules();
    match arguments.yes {
        true => plan.carry_out(client, requests, &mut beside.erased).await,
        false => plan.show(client, requests).await,
    }
}

async fn erasures(
    client: &Client,
    arguments: &Arguments,
    listed: &[Listed],
    deletes: &later::Deletes,
) -> Result<Vec<ErasureRequest>, Failure> {
    let (mut requests, mut size_then, mut spared) = (Vec::<ErasureRequest>::new(), None, 0);
    let mut is_guessed = false;
    for (erasure, index, timestamp_ms) in listed.iter().filter(|(erasure, ..)| erasure.erases()) {
        let Action::Erase { ground, below, .. } = erasure.action else { continue };
        if ground == Ground::Lost {
            let key = show_key(&erasure.keys.start);
            say(format_args!(
                "note: the loss of `{key}` is not repeated: this copy may have the value"
            ));
            continue;
        }
        let size = match size_then {
            Some((then_ms, size)) if then_ms == *timestamp_ms => size,
            _ => size_at(client, &erasure.keys.start, *timestamp_ms).await?,
        };
        size_then = Some((*timestamp_ms, size));
        let (reached, size) =
            (below.get().min(size), size.min(arguments.below.unwrap_or(u64::MAX)));
        if reached > size {
            spared += behind(client, erasure, size..reached).await;
        }
        let (request, deletes) = (arguments.request(&erasure.keys), deletes.get(index).copied());
        is_guessed |= add_erasure(&mut requests, request, (erasure, *index), size, deletes);
    }
    if is_guessed {
        say(
            "warning: the list does not say of each erasure whether it deleted its keys. Then that of a key or a prefix \
             deletes them, and that of single versions does not\nhint: --no-delete deletes no key",
        );
    }
    if let Some(size) = arguments.below.filter(|_| spared > 0) {
        say(format_args!("warning: {}", too_small(size, spared)));
    }
    Ok(requests)
}

/// How many values among these entries of the copy an erasure would cover. Only a warning depends on it.
async fn behind(client: &Client, erasure: &Erasure, entries: Range<u64>) -> u64 {
    let values = async |below, index| {
        let mut request = ErasureRequest::erase(&erasure.keys);
        (request.below, request.index, request.except_held) = (Some(below), index, true);
        request.ground = Some(ErasureGround::Again);
        count(client, &request).await.map_or(0, |found| found.values)
    };
    match erasure.action {
        Action::Erase { below, only_last: true, .. } => {
            values(entries.end, Some(below.get() - 1)).await
        }
        _ => values(entries.end, None).await.saturating_sub(values(entries.start, None).await),
    }
}

/// How many entries of this copy are not newer than an erasure. It limits the harm of a `--below` that is too large.
async fn size_at(client: &Client, key: &[u8], timestamp_ms: u64) -> Result<u64, Failure> {
    let list = client.list().start(key).end([key, &[0]].concat()).limit(1);
    let size = match list.clone().at(At::Time(show_time(timestamp_ms))).send().await {
        Err(error) if error.code() == Some(ErrorCode::Future) => list.send().await?.tree_size,
        page => page?.tree_size,
    };
    if size == 0 {
        return Err(Failure::user("this ledger began after the erasure, so it is no older copy")
            .hint("nothing was erased; `import --server` gives new indexes, so erase by key, or search with `scribe forget`"));
    }
    Ok(size)
}
