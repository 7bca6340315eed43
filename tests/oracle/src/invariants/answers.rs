//! A proved answer is what a scan of the ledger at its size gives: the latest version of each key, and no other key.

use std::collections::BTreeMap;

use scribe_proof::{LeafIndex, LeafKind};

use crate::book::Book;
use crate::entries::Entries;
use crate::event::{Moment, NodeId, Proved};
use crate::violation::Invariant::Answers as Promise;

use super::{Check, broken};

/// The answers so far.
#[derive(Debug, Default)]
pub(crate) struct Answers(Vec<(Moment, NodeId, Proved)>);

impl Answers {
    pub(crate) fn told(&mut self, at: Moment, node: NodeId, answer: Proved) {
        self.0.push((at, node, answer));
    }

    pub(crate) fn finish(&self, at: Moment, book: &Book, entries: &Entries) -> Check {
        let mut ledger: BTreeMap<&[u8], Vec<(LeafIndex, LeafKind)>> = BTreeMap::new();
        for (index, known) in entries.iter().filter(|(_, known)| known.kind != LeafKind::System) {
            let versions = ledger.entry(book.keys.name(known.key)).or_default();
            versions.push((LeafIndex::new(index), known.kind));
        }
        ledger.values_mut().for_each(|versions| versions.sort_unstable());
        for (when, node, answer) in &self.0 {
            let is_before_end = |key: &[u8]| answer.end.as_ref().is_none_or(|end| key < &end[..]);
            let expected: Vec<(Vec<u8>, LeafIndex, LeafKind)> = ledger
                .range(&answer.start[..]..)
                .take_while(|(key, _)| is_before_end(key))
                .filter_map(|(key, versions)| {
                    let below =
                        versions.partition_point(|(index, _)| answer.tree_size.contains(*index));
                    let (index, kind) = versions[..below].last()?;
                    Some((key.to_vec(), *index, *kind))
                })
                .collect();
            if answer.versions != expected {
                let evidence = format!(
                    "{node} proved at moment {when} that the latest versions as of {} entries are {}; the ledger has {}",
                    answer.tree_size,
                    text(&answer.versions),
                    text(&expected)
                );
                return Err(broken(Promise, at, evidence));
            }
        }
        Ok(())
    }
}

fn text(versions: &[(Vec<u8>, LeafIndex, LeafKind)]) -> String {
    let versions = versions.iter();
    let texts =
        versions.map(|(key, index, kind)| format!("`{}` {kind:?} {index}", key.escape_ascii()));
    format!("[{}]", texts.collect::<Vec<_>>().join(", "))
}
