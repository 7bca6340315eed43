//! Computes the note of one page. The asked node and each other voter run this same code.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use scribe_proof::Checkpoint;
use scribe_proof::erasure::Keys;
use scribe_proof::evidence::signed::{ListHasher, ResultNote};
use scribe_proof::filter::Rules;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::query::Question;
use scribe_protocol::names::SOURCES;

use crate::cluster::messages::ResultRequest;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::limits;
use crate::node::error::unavailable;
use crate::node::proving::Proofs;
use crate::node::reading::query::{PageWanted, QueryError, Start, page};
use crate::node::reading::sources::count_gaps;
use crate::node::reading::stream_gaps::StreamGaps;
use crate::node::reading::summary::is_empty;
use crate::node::{At, Consistency, Entry, ReadError};
use crate::store::Store;

/// How long the asked node waits for a voter. Clients give up after 12 s.
pub(super) const VOTER_WAIT: Duration = Duration::from_secs(8);
/// A voter without the asked node's summaries needs several pages of its own for one range. It begins no further one
/// after so many, or so long.
const VOTER_PAGES_MAX: usize = 4;
const VOTER_SCAN_TIME: Duration = Duration::from_secs(1);
/// All voters scan, so writers have no undisturbed majority. A scan therefore rests longer than that of a plain query.
const REST_FACTOR: u32 = 2;

/// When a scan stops before the end of its leaves.
#[derive(Debug, Clone, Copy)]
pub(super) enum ScanBudget {
    /// After one page of a query with this limit. It keeps the listed entries.
    Rows(usize),
    /// See [`VOTER_PAGES_MAX`].
    Voter,
}

pub(super) struct PageScan {
    pub(super) note: ResultNote,
    /// The listed entries, with their codes.
    pub(super) rows: Vec<(Entry, u8)>,
    /// As in a page of a query. Only a scan with [`ScanBudget::Rows`] uses these two, and it reads one page.
    pub(super) stream_gaps: StreamGaps,
    pub(super) connector_names: BTreeSet<String>,
}

/// Why a page is not signed as it was scanned.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Setback {
    #[error("entry {by} may erase some of its values")]
    Erased { by: LeafIndex },
    #[error("a voter has read only the leaves {0:?}")]
    Shorter(Range<u64>),
    #[error(transparent)]
    Failed(#[from] ReadError),
}

/// Older rules can miss a person's events. Files that have them still verify, but no node signs another one.
fn parse_question(first_line: &str) -> Result<Question, ReadError> {
    let refused = |reason| ReadError::Invalid(format!("the question is refused: {reason}"));
    let asked =
        Question::parse(first_line.as_bytes()).map_err(|reason| refused(reason.to_string()))?;
    if asked.query.filter.rules() < Rules::V3 {
        return Err(refused("it has older rules".to_owned()));
    }
    Ok(asked)
}

impl Proofs {
    /// Checks each claim of the first line, and scans the request's leaves from their front.
    pub(super) async fn scan_page(
        &self,
        request: &ResultRequest,
        budget: ScanBudget,
    ) -> Result<PageScan, Setback> {
        let ResultRequest { first_line, size, start, end } = request.clone();
        let asked = parse_question(&first_line)?;
        // This is a read barrier, too: the node now has the tree, and each erasure that was acknowledged.
        let as_of = Some(At::Time { timestamp_ms: asked.as_of_ms });
        let size_as_of = self.reading.read_size(as_of, Consistency::Linearizable).await?;
        if ![asked.leaves().start, start, end, asked.at, size].is_sorted()
            || size_as_of.get() > asked.at
        {
            return Err(ReadError::Invalid(
                "the page's leaves, tree and time do not fit its question".to_owned(),
            )
            .into());
        }
        let size = TreeSize::new(size);
        let (base, own) = (Arc::clone(&self.base), asked.clone());
        let scanned = self.in_turn(move |store| {
            let tree = Checkpoint::new(base.keys.origin.clone(), size, base.root_at(size)?);
            scan(store, &own, ResultNote::new(tree, &first_line, start..end), budget)
        });
        let scanned = scanned.await??;
        self.expect_no_later_erasure(&asked, &scanned.note.range, size)?;
        Ok(scanned)
    }

    /// Works on one page at a time. The turn includes the rest that writers get.
    pub(super) async fn in_turn<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        let turn = tokio::time::timeout(VOTER_WAIT, self.reading.turns().signed()).await;
        let turn =
            Arc::new(turn.map_err(|_| unavailable("too many signed results wait for this node"))?);
        self.reading.giving_way(Box::new(Arc::clone(&turn)), REST_FACTOR, work).await
    }

    pub(super) fn expect_no_later_erasure(
        &self,
        asked: &Question,
        leaves: &Range<u64>,
        size: TreeSize,
    ) -> Result<(), Setback> {
        // A note also counts the gaps that sources have recorded.
        let places = [asked.keys(), Keys::of_name(SOURCES)];
        let later = self.base.with_erasures(|all| {
            let mut later = all.erases_between(size, TreeSize::new(u64::MAX)).iter().copied();
            later.rfind(|by| {
                all.entry(*by).is_none_or(|entry| {
                    places.iter().any(|keys| entry.erasure.may_cover(keys, leaves))
                })
            })
        })?;
        later.map_or(Ok(()), |by| Err(Setback::Erased { by }))
    }
}

fn read_error(error: QueryError) -> ReadError {
    match error {
        QueryError::Read(error) => error,
        other => ReadError::Invalid(other.to_string()),
    }
}

/// Fills in a note, and cuts its range to what was read. Blocks.
fn scan(
    store: &Store,
    asked: &Question,
    mut note: ResultNote,
    budget: ScanBudget,
) -> Result<PageScan, ReadError> {
    let (limit, pages_max) = match budget {
        ScanBudget::Rows(limit) => (limit, 1),
        ScanBudget::Voter if asked.limit == Some(0) => (0, VOTER_PAGES_MAX),
        ScanBudget::Voter => (limits::PAGE_LIMIT_MAX, VOTER_PAGES_MAX),
    };
    let wanted = PageWanted::new(asked.clone(), limit);
    note.is_empty = is_empty(store, asked)?;
    let began = Instant::now();
    let mut start = Start::First(note.range.clone());
    let mut listed = ListHasher::default();
    let mut rows = Vec::new();
    let (mut stream_gaps, mut connector_names) = Default::default();
    for pages in 1.. {
        let found = page(store, &wanted, start).map_err(read_error)?;
        note.tally.add(&found.tally);
        note.erased.add(found.erased);
        for (entry, _, code) in found.listed {
            listed.add(entry.index.get(), code);
            rows.extend(matches!(budget, ScanBudget::Rows(_)).then_some((entry, code)));
        }
        if found.left.is_empty() || pages == pages_max || began.elapsed() > VOTER_SCAN_TIME {
            note.range = asked.before(&note.range, &found.left);
            (stream_gaps, connector_names) = (found.stream_gaps, found.connector_names);
            break;
        }
        start = Start::Later(found.left);
    }
    note.tally.add(&count_gaps(store, asked, &note.range).map_err(read_error)?);
    note.listed = listed.listed();
    Ok(PageScan { note, rows, stream_gaps, connector_names })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voter_signs_no_question_with_older_rules() {
        let line = r#"{"scribe_evidence":2,"proves":"query","rules":1,"prefix":"log/","filter":"user:ann","time":null,"from_ms":null,"until_ms":null,"since":null,"appended_since_ms":null,"at":16,"as_of_ms":1773619200000,"limit":2,"oldest_first":false,"undecided":false}"#;
        assert!(Question::parse(line.as_bytes()).is_ok());
        assert!(parse_question(line).unwrap_err().to_string().ends_with("it has older rules"));
    }
}
