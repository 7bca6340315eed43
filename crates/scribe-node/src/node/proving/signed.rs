//! Makes [signed results](scribe_proof::evidence::signed), a page at a time (decision 45).
//!
//! Where a page of a query ends depends on the node's summaries, but the tally of a fixed range of leaves does not. So
//! the asked node reads a page, and each other voter scans that range. A voter signs only the note that it has computed.
//!
//! Only an erasure can change what a range gives. A note counts the erase entries of its tree. A node that finds a later
//! one after its scan discards the scan, and the page is made again under a newer checkpoint.

mod scan;
pub(super) mod state;
mod voters;

use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use scribe_proof::evidence::Line;
use scribe_proof::evidence::signed::{write_note, write_row};
use scribe_proof::index::TreeSize;
use scribe_proof::note::Note;
use scribe_proof::query::Question;

use self::scan::{PageScan, ScanBudget, Setback};
use super::Proofs;
use crate::cluster::messages::ResultRequest;
use crate::ledger::erasures::Erasures;
use crate::limits;
use crate::node::base::REQUEST_TIMEOUT;
use crate::node::error::unavailable;
use crate::node::reading::tables::table_notes;
use crate::node::{Published, ReadError};
use crate::world::blocking;

/// How often a page is begun, because of erasures or of voters that did not reach its end.
const ATTEMPTS_MAX: usize = 8;

const UNARCHIVED: &str = "The archive is unreachable, and lacks the newest entries of this result. If all machines are lost before it has them, the restored ledger will not match this file.";

/// What the parts so far have written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FilePosition {
    /// The leaves that no page has covered.
    pub leaves: Range<u64>,
    /// The versions that they list.
    pub rows: u64,
    /// The size of the last checkpoint; 0 before the first.
    pub tree_size: TreeSize,
}

/// One page of a signed result.
#[derive(Debug)]
pub struct FilePart {
    /// Its lines.
    pub text: String,
    /// Where the next part begins, unless this is the last.
    pub next: Option<FilePosition>,
    /// Remarks for the user, which the file has no place for.
    pub notes: Vec<String>,
}

impl Proofs {
    /// The next page of a file, or without a position its first. Any node can write it.
    pub fn signed_part<'a>(
        &'a self,
        asked: &'a Question,
        position: Option<FilePosition>,
    ) -> BoxFuture<'a, Result<FilePart, ReadError>> {
        Box::pin(async move {
            // A file begins under a checkpoint of today, which today's keys have signed.
            let mut size = position
                .as_ref()
                .map_or_else(|| self.base.applied_size(), |position| position.tree_size);
            let position = position.unwrap_or(FilePosition {
                leaves: asked.leaves(),
                rows: 0,
                tree_size: TreeSize::EMPTY,
            });
            let mut leaves = position.leaves.clone();
            for _ in 0..ATTEMPTS_MAX {
                let under = self.checkpoint_with_erasures(size).await?;
                match self.attempt_page(asked, &position, leaves.clone(), under).await {
                    Ok(part) => return Ok(part),
                    Err(Setback::Failed(error)) => return Err(error),
                    Err(Setback::Erased { by }) => size = size.max(by.tree_size()),
                    Err(Setback::Shorter(range)) => leaves = range,
                }
            }
            Err(unavailable(
                "the voters agree on no page: its values are being erased, or a voter reads too slowly",
            ))
        })
    }

    /// The notes on a page. Rejects one whose filter misreads a followed table, because the file's format cannot say so.
    async fn notes_of(&self, asked: &Question, scan: &PageScan) -> Result<Vec<String>, ReadError> {
        let (store, Question { prefix, query, .. }) = (self.base.store.clone(), asked.clone());
        let (tally, connectors) = (scan.note.tally.clone(), scan.connector_names.clone());
        let of_tables =
            blocking::io(move || table_notes(&store, &prefix, &query, &tally, &connectors)).await?;
        if let Some(defect) = of_tables.defect.filter(|_| !asked.undecided) {
            return Err(ReadError::Invalid(format!(
                "the signed result could be incomplete. {defect}"
            )));
        }
        Ok(of_tables
            .advice
            .into_iter()
            .chain(scan.stream_gaps.notes(&asked.query.streams).into_iter().map(|it| it.text))
            .collect())
    }

    /// A checkpoint of at least `size` leaves that has each erase entry that this node knows.
    async fn checkpoint_with_erasures(&self, size: TreeSize) -> Result<Arc<Published>, ReadError> {
        let size = self
            .base
            .with_erasures(Erasures::newest_erase)?
            .map_or(size, |by| size.max(by.tree_size()));
        self.base.wait_size(size, REQUEST_TIMEOUT).await.map_err(unavailable)?;
        match Box::pin(self.witnessed_covering(size)).await.map_err(unavailable)? {
            Some(witnessed) => Ok(witnessed),
            None => self.base.publish(size).await.map_err(unavailable),
        }
    }

    async fn attempt_page(
        &self,
        asked: &Question,
        position: &FilePosition,
        leaves: Range<u64>,
        under: Arc<Published>,
    ) -> Result<FilePart, Setback> {
        let request = ResultRequest {
            first_line: asked.to_line(),
            size: under.size.get(),
            start: leaves.start,
            end: leaves.end,
        };
        let rows = asked.limit.map_or(u64::MAX, |limit| limit.saturating_sub(position.rows));
        let scan = self
            .scan_page(&request, ScanBudget::Rows(rows.min(limits::PAGE_LIMIT_MAX as u64) as usize))
            .await?;
        let mut notes = self.notes_of(asked, &scan).await?;
        notes.extend(self.base.publisher.is_unarchived(under.size).then(|| UNARCHIVED.to_owned()));
        let range = scan.note.range.clone();
        if scan.note.tally.names.confirmed_sessions != asked.query.sessions.count_in(&range) {
            return Err(unavailable(
                "an event that opened one of the sessions has just been erased",
            )
            .into());
        }
        let request = ResultRequest { start: range.start, end: range.end, ..request };
        let signed = self.signed_by_voters(asked, &request, &scan.note).await?;
        let (proofs, own, position) = (self.clone(), asked.clone(), position.clone());
        let part = self
            .in_turn(move |_| proofs.write_page(&own, &position, &under, &signed, &scan))
            .await??;
        // The voters may have taken seconds. A value that was erased meanwhile must not leave.
        self.expect_no_later_erasure(asked, &range, TreeSize::new(request.size))?;
        Ok(FilePart { notes, ..part })
    }

    /// Blocks.
    fn write_page(
        &self,
        asked: &Question,
        before: &FilePosition,
        under: &Published,
        signed: &Note,
        scan: &PageScan,
    ) -> Result<FilePart, ReadError> {
        let mut text = String::new();
        let checkpoint = |proof| Line::Checkpoint(under.note.as_str().into(), proof);
        if before.tree_size.is_empty() {
            text = asked.to_line() + "\n";
            checkpoint(Vec::new()).write(&mut text);
        } else if before.tree_size != under.size {
            checkpoint(self.reading.consistency(before.tree_size, under.size)?).write(&mut text);
        }
        write_note(&signed.to_text(), scan.note.details().as_deref(), &mut text);
        for (entry, code) in &scan.rows {
            write_row(&self.reading.receipt(entry, under)?, &entry.value(), *code, &mut text);
        }
        let leaves = asked.after(&before.leaves, &scan.note.range);
        let rows = before.rows + scan.note.listed.0;
        let is_last = leaves.is_empty() || asked.is_at_limit(rows);
        if is_last {
            Line::End.write(&mut text);
        }
        Ok(FilePart {
            text,
            notes: Vec::new(),
            next: (!is_last).then_some(FilePosition { leaves, rows, tree_size: under.size }),
        })
    }
}
