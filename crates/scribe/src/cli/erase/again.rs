//! `scribe erase --again`: repeats the erasures of a newer copy of the ledger.

use std::path::Path;

use scribe_client::wire::bytes::from_base64;
use scribe_client::wire::{At, ERASURE_INDEXES_MAX, ErasureRequest};
use scribe_client::{Client, ErrorCode};
use scribe_proof::erasure::{Action, Erasure, Ground};
use scribe_proof::{Leaf, LeafIndex, Receipt, SignedCheckpoint};

use super::Arguments;
use crate::cli::common::erasing::{Line, parse_lines, read_list};
use crate::cli::output::{Failure, say, show_key, show_time};

/// An entry of the file, and its time.
type Listed = (Erasure, u64);

pub(super) async fn requests(
    client: &Client,
    arguments: &Arguments,
    path: &Path,
) -> Result<Vec<ErasureRequest>, Failure> {
    let (text, origin) = (read_list(path)?, client.ledger().await?.origin);
    let origin = arguments.of.as_ref().unwrap_or(&origin);
    let listed = parse_lines(&text).map(|(number, line)| {
        line.and_then(|line| read(&line, origin)).map_err(|error| {
            Failure::user(format!("`{}` line {number}: {error}", path.display()))
                .hint("nothing was erased; `scribe erasure list --out FILE` writes such a file")
        })
    });
    let listed = listed.collect::<Result<Vec<Listed>, Failure>>()?;
    let (mut requests, mut size_then) = (Vec::<ErasureRequest>::new(), None);
    for (erasure, timestamp_ms) in listed.iter().filter(|(erasure, _)| erasure.erases()) {
        let Action::Erase { ground, below, only_last } = erasure.action else { continue };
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
        if size == 0 {
            return Err(Failure::user("this ledger began after the erasure, so it is no older copy")
                .hint("nothing was erased; `import --server` gives new indexes, so erase by key or with --where"));
        }
        size_then = Some((*timestamp_ms, size));
        let size = size.min(arguments.below.unwrap_or(u64::MAX));
        let mut request = arguments.request(&erasure.keys);
        request.ground = Some(Ground::Again.name().to_owned());
        request.reference.get_or_insert_with(|| erasure.reference.clone());
        if only_last || ground == Ground::Retention {
            request.tombstones = Some(false);
        }
        if !only_last {
            request.below = Some(below.get().min(size));
            requests.push(request);
            continue;
        }
        if below.get() > size {
            continue;
        }
        // The results of one search go into one transaction again.
        let goes_on = |last: &&mut ErasureRequest| {
            last.indexes.as_ref().is_some_and(|indexes| indexes.len() < ERASURE_INDEXES_MAX)
                && (last.keys(), &last.reference) == (request.keys(), &request.reference)
        };
        match requests.last_mut().filter(goes_on) {
            Some(last) => last.indexes.get_or_insert_default().push(below.get() - 1),
            None => {
                request.indexes = Some(vec![below.get() - 1]);
                requests.push(request);
            }
        }
    }
    Ok(requests)
}

fn read(line: &Line, origin: &str) -> Result<Listed, String> {
    let (leaf, index) = match line {
        Line { erasure: Some(text), .. } => {
            let receipt = Receipt::parse(text).map_err(|error| error.to_string())?;
            let signed = SignedCheckpoint::parse(&receipt.checkpoint_note);
            let found = signed.map_err(|error| error.to_string())?.checkpoint().origin.clone();
            if found != origin {
                return Err(format!(
                    "the erasure is of the ledger {found:?}, not of {origin:?}; if this is a copy of that ledger, name it with --of"
                ));
            }
            (receipt.leaf, receipt.index)
        }
        Line { index: Some(index), leaf_base64: Some(leaf), .. } => {
            (from_base64("leaf", leaf).map_err(|error| error.to_string())?, LeafIndex::new(*index))
        }
        _ => return Err("a line has `erasure`, or `index` and `leaf_base64`".to_owned()),
    };
    let leaf = Leaf::parse(&leaf).map_err(|error| error.to_string())?;
    Ok((Erasure::of_leaf(&leaf, index).map_err(|error| error.to_string())?, leaf.timestamp_ms))
}

/// How many entries of this copy are not newer than an erasure. It limits the harm of a `--below` that is too large.
async fn size_at(client: &Client, key: &[u8], timestamp_ms: u64) -> Result<u64, Failure> {
    let list = client.list().start(key).end([key, &[0]].concat()).limit(1);
    match list.clone().at(At::Time(show_time(timestamp_ms))).send().await {
        Err(error) if error.code() == Some(ErrorCode::Future) => Ok(list.send().await?.tree_size),
        page => Ok(page?.tree_size),
    }
}
