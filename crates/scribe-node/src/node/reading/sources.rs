//! Finds the sources that keep records in the ledger, and counts the gaps that they have recorded for the keys of a query.

use std::io;
use std::ops::Range;

use scribe_proof::erasure::Keys;
use scribe_proof::filter::{Content, Version};
use scribe_proof::index::TreeSize;
use scribe_proof::leaf::LeafKind;
use scribe_proof::query::{Evaluator, Query, Question, Tally};
use scribe_protocol::names::{GAPS, SOURCES};

use super::query::{PageWanted, QueryError, Start, page};
use crate::limits;
use crate::node::ReadError;
use crate::store::{ScanRange, Store};

/// Each `sources/NAME/`. Blocks.
pub(crate) fn source_directories(store: &Store, size: TreeSize) -> io::Result<Vec<Vec<u8>>> {
    let Keys { start, end, .. } = Keys::prefix(SOURCES.as_bytes());
    let mut range = ScanRange { start, end };
    let mut directories = Vec::new();
    while let Some((key, _)) = store.scan(&range, size, 1)?.pop() {
        let Some(length) = key[SOURCES.len()..].iter().position(|byte| *byte == b'/') else {
            range.start = [&key[..], b"\0"].concat();
            continue;
        };
        let name = &key[..SOURCES.len() + length];
        directories.push([name, b"/"].concat());
        // `0` is the byte after `/`.
        range.start = [name, b"0"].concat();
    }
    Ok(directories)
}

/// The gaps among these leaves, for any principal: the counts name no source and no file. Blocks.
pub(crate) fn count_gaps(
    store: &Store,
    Question { prefix, query, appended_since_ms, .. }: &Question,
    leaves: &Range<u64>,
) -> Result<Tally, QueryError> {
    let (mut evaluator, keys, size) =
        (Evaluator::new(query), Keys::of_name(prefix), TreeSize::new(leaves.end));
    let size = if leaves.is_empty() { TreeSize::EMPTY } else { size };
    for directory in source_directories(store, size).map_err(ReadError::from)? {
        let Ok(key) = String::from_utf8(directory).map(|directory| directory + GAPS) else {
            continue;
        };
        if store.latest(key.as_bytes(), size).map_err(ReadError::from)?.is_none() {
            continue;
        }
        let mut records = Question::new(key, Query::default());
        records.appended_since_ms = (*appended_since_ms).max(Some(query.early_before_ms()));
        let wanted = PageWanted::new(records, limits::PAGE_LIMIT_MAX);
        let mut next = Some(Start::First(leaves.clone()));
        while let Some(start) = next {
            let found = page(store, &wanted, start)?;
            for (entry, ..) in &found.listed {
                let leaf = entry.parsed().map_err(ReadError::from)?;
                let (value, metadata) = (entry.value(), entry.metadata().unwrap_or_default());
                let content = match leaf.kind {
                    _ if entry.erased_by.is_some() => Content::Erased,
                    LeafKind::Put => Content::Value(&value, &metadata),
                    _ => Content::Delete,
                };
                evaluator.count_gap(&keys, &Version::of(&leaf, content));
            }
            next = (!found.left.is_empty()).then_some(Start::Later(found.left));
        }
    }
    Ok(evaluator.take_tally())
}
