//! The file of an order, page by page. `docs/format-erasure.md` has the format.

use std::io;

use futures::future::BoxFuture;
use scribe_proof::Receipt;
use scribe_proof::erasure::{Action, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_protocol::order_file::add_place;
use scribe_protocol::wire::{
    OrderFileEnd, OrderFilePage, OrderFileRequest, OrderLine, OrderNote, RemainingValues,
};

use super::caller::{OrderCaller, Visibility};
use super::status::{OrderEntry, fold_values, order_entries};
use crate::ledger::erasures::State;
use crate::node::erasing::Erasing;
use crate::node::erasing::order::{OrderError, invalid};
use crate::node::reading::tables::read_connectors;
use crate::node::{Published, ReadError};
use crate::store::Store;

const PAGE_LINES: usize = 1_000;
/// Most receipts of versions in one file. A larger count is only stated.
const VERSIONS_MAX: u64 = 10_000;

/// What the pages so far have had. It needs no signature: a forged one only spoils its sender's file.
#[derive(Debug, Default)]
struct FileCursor {
    next: u64,
    lines: u64,
    versions: u64,
    is_partial: bool,
    has_other_places: bool,
}

impl FileCursor {
    fn parse(text: &str) -> Option<FileCursor> {
        let number = |part: &str| part.parse().ok().filter(|number| *number < u64::MAX / 2);
        let [next, lines, versions, partial, other] =
            text.splitn(5, '.').map(number).collect::<Option<Vec<u64>>>()?[..]
        else {
            return None;
        };
        Some(FileCursor {
            next,
            lines,
            versions,
            is_partial: partial > 0,
            has_other_places: other > 0,
        })
    }

    fn to_text(&self) -> String {
        let [partial, other] = [self.is_partial, self.has_other_places].map(u8::from);
        format!("{}.{}.{}.{partial}.{other}", self.next, self.lines, self.versions)
    }
}

/// A line without its receipts.
#[derive(Debug)]
struct LineDraft {
    entry: LeafIndex,
    versions: Vec<LeafIndex>,
    note: OrderNote,
}

/// A page that needs only a checkpoint.
#[derive(Debug, Default)]
pub struct PageDraft {
    reference: String,
    /// Those of the request.
    places: Vec<Keys>,
    lines: Vec<LineDraft>,
    cursor: FileCursor,
    has_next: bool,
    /// The done entry of the newest erase entry.
    done: Option<LeafIndex>,
    remains: Option<RemainingValues>,
}

impl PageDraft {
    /// The checkpoint must cover so many entries.
    pub fn size(&self) -> TreeSize {
        self.lines.iter().map(|line| line.entry).max().unwrap_or_default().tree_size()
    }

    fn push(
        &mut self,
        entry: LeafIndex,
        versions: Vec<LeafIndex>,
        values: u64,
        until_ms: Option<u64>,
    ) {
        let mut note = OrderNote::default();
        note.format = OrderNote::FORMAT;
        note.reference.clone_from(&self.reference);
        note.values = values;
        note.until_ms = until_ms;
        self.cursor.lines += 1;
        self.cursor.versions += versions.len() as u64;
        self.lines.push(LineDraft { entry, versions, note });
    }

    /// Adds the next erase entries. Blocks.
    fn with_erasures(
        mut self,
        store: &Store,
        visibility: &dyn Visibility,
    ) -> io::Result<Result<PageDraft, OrderError>> {
        // The other keys of a database's row belong to the place that names the row.
        let connectors = read_connectors(store, &self.places, store.applied_size())?;
        let tables = Vec::from_iter(
            self.places
                .iter()
                .filter_map(|keys| connectors.table_prefix(&keys.start))
                .map(Keys::of_name),
        );
        for entry in order_entries(store, &self.reference, LeafIndex::new(self.cursor.next))? {
            let OrderEntry { logged, state, closed_by } = entry?;
            if !store.with_erasures(|all| visibility.sees_entry(all, &logged.erasure))? {
                self.cursor.is_partial = true;
                continue;
            }
            let is_elsewhere =
                !self.places.iter().chain(&tables).any(|keys| keys.contains(&logged.erasure.keys));
            self.cursor.has_other_places |= is_elsewhere && state != State::Ended;
            match state {
                State::Requested | State::Confirmed | State::Ended => continue,
                State::InForce => {
                    let rule = format!(
                        "order {} has no file yet: entry {} is not done",
                        self.reference, logged.index
                    );
                    return Ok(Err(invalid(
                        rule,
                        Some("repeat the order's `scribe forget`, which waits for it"),
                    )));
                }
                State::Done if self.lines.len() == PAGE_LINES => {
                    self.cursor.next = logged.index.get();
                    self.has_next = true;
                    break;
                }
                State::Done => self.done = closed_by,
            }
            let capacity = VERSIONS_MAX.saturating_sub(self.cursor.versions) as usize;
            let add = |(listed, others): &mut (Vec<LeafIndex>, u64), key: &[u8], index| {
                if listed.len() < capacity && visibility.sees_key(key) {
                    listed.push(index)
                } else {
                    *others += 1
                }
            };
            let (mut listed, others) = match logged.erasure.action {
                Action::Erase { only_last: false, .. } => fold_values(store, &logged, add)?,
                _ => Default::default(),
            };
            listed.sort_unstable();
            self.push(logged.index, listed, others, None);
        }
        Ok(Ok(self))
    }

    fn end(&mut self, mut remains: RemainingValues) {
        remains.other_places |= self.cursor.has_other_places;
        for held in &remains.held {
            self.push(LeafIndex::new(held.hold), Vec::new(), held.values, held.until_ms);
        }
        if let Some(done) = self.done {
            self.push(done, Vec::new(), 0, None);
        }
        let mut end = OrderFileEnd::default();
        end.lines = self.cursor.lines;
        end.partial = self.cursor.is_partial;
        end.undecided = remains.undecided;
        end.left = remains.left;
        end.other_places = remains.other_places;
        self.places.iter().for_each(|keys| add_place(&mut end.places, keys));
        end.places
            .extend(self.places.is_empty().then(|| "the order's record of held values".to_owned()));
        if let Some(last) = self.lines.last_mut() {
            last.note.end = Some(end);
        }
        self.remains = Some(remains);
    }
}

impl Erasing {
    /// Chooses the lines of the next page of an order's file, and with the last page records what holds keep. It needs
    /// the permissions of [`Self::plan_forget`].
    pub fn draft_page<'a>(
        &'a self,
        asked: &'a OrderFileRequest,
        caller: &'a OrderCaller,
    ) -> BoxFuture<'a, Result<PageDraft, OrderError>> {
        Box::pin(async move {
            let (selection, record) = self.allowed_selection(&asked.request, caller).await?;
            let places = selection.places();
            let cursor =
                asked.cursor.as_deref().map_or(Some(FileCursor::default()), FileCursor::parse);
            let cursor =
                cursor.ok_or_else(|| invalid("the cursor is not the `next` of a page", None))?;
            let draft = PageDraft {
                reference: asked.request.reference.clone(),
                places,
                cursor,
                ..PageDraft::default()
            };
            let visibility = caller.visibility.clone();
            let mut draft =
                self.read_store(move |store| draft.with_erasures(store, &*visibility)).await??;
            if !draft.has_next {
                let (remains, kept) =
                    self.remaining_values(&asked.request, asked.since, caller).await?;
                // Otherwise nothing was ordered, and the record would make the order look done.
                if draft.done.is_some() || remains.left == 0 {
                    self.record_held(&draft.reference, record, (kept, &remains.held)).await?;
                }
                draft.end(remains);
            }
            Ok(draft)
        })
    }

    /// Adds the receipts to a drafted page. Blocks.
    ///
    /// # Errors
    /// An entry or the tree cannot be read.
    pub fn finish_page(
        &self,
        draft: PageDraft,
        published: &Published,
    ) -> Result<OrderFilePage, ReadError> {
        let wanted =
            draft.lines.iter().flat_map(|line| line.versions.iter().copied().chain([line.entry]));
        let mut entries = self.base.store.read_many(wanted.collect());
        let mut next_receipt = || {
            let missing =
                || ReadError::Unavailable("an entry of the order is not applied here".to_owned());
            self.reading
                .receipt(&entries.next().transpose()?.flatten().ok_or_else(missing)?, published)
        };
        let mut page = OrderFilePage::default();
        for LineDraft { versions, note, .. } in draft.lines {
            let mut line = OrderLine::default();
            line.order = note;
            line.partial = true;
            for _ in versions {
                let redacted =
                    Receipt { opening: None, checkpoint_note: String::new(), ..next_receipt()? };
                line.order.versions.push(redacted.to_text());
            }
            line.erasure = next_receipt()?.to_text();
            page.text += &serde_json::to_string(&line).map_err(io::Error::other)?;
            page.text.push('\n');
        }
        page.next = draft.has_next.then(|| draft.cursor.to_text());
        page.remains = draft.remains;
        Ok(page)
    }
}
