//! Reads the leaves that a query has selected, and passes them to its visitor until the page ends. Idle cores help with that.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use scribe_proof::erasure::Keys;
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::LeafKind;
use scribe_proof::query::{Outcome, Query};

use super::columns::decision::ColumnCounts;
use super::picker::Picked;
use crate::limits::MIB;
use crate::store::damage::corrupt;
use crate::store::view::Store;
use crate::store::view::types::Entry;

/// A page ends after so many versions of its keys, or so many of their bytes. Other keys do not count, so the end of a
/// page tells nothing of them.
const PAGE_VERSIONS: u64 = if cfg!(any(test, feature = "simulation")) { 24 } else { 32_768 };
const PAGE_BYTES: u64 = 32 * MIB as u64;
/// So many versions that are not read count as one.
const UNREAD_AS_ONE: u64 = 16;
/// Most entries that are asked for at once.
pub(super) const BATCH_MAX: usize = 8_192;
/// Fewest leaves for one core: about two milliseconds of work.
const CHUNK_MIN: usize = 512;

/// What a page asks for.
#[derive(Clone)]
pub struct Selection<'a> {
    /// The keys.
    pub keys: &'a Keys,
    /// Versions that lie outside its period, by its time field, may be left out.
    pub query: &'a Query,
    /// How many versions the caller probably takes.
    pub expected: usize,
    /// Whether the caller needs the leaf of an erased version.
    pub reads_erased: bool,
    /// Whether versions may be counted from columns, without being read. The remaining fields matter only then.
    pub uses_columns: bool,
    /// Whether the caller may read all keys. If so, the time that a page takes may depend on their values.
    pub may_read_all: bool,
    /// Whether the caller needs the entries of versions with an outcome.
    pub lists: &'a (dyn Fn(Outcome) -> bool + Sync),
    /// Whether it needs the time of each result.
    pub wants_times: bool,
    /// It needs the keys of the versions that have this metadata.
    pub noted_metadata: Option<&'a str>,
}

/// The error of a visitor that evaluates a version differently than the columns have. The page must be read again without columns.
#[derive(Debug, thiserror::Error)]
#[error("entry {0} is judged differently than its columns say")]
pub struct ColumnsDisagree(pub LeafIndex);

impl ColumnsDisagree {
    /// Whether an error is this one.
    pub fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<ColumnsDisagree>())
    }
}

/// A version of the keys.
#[derive(Debug)]
pub enum Selected {
    /// It was read. The columns may have given it an outcome, which the visitor must check unless it is erased by now.
    Entry(Entry, Option<Outcome>),
    /// It is erased, and was not read.
    Erased {
        /// The version.
        index: LeafIndex,
        /// The entry that erases it.
        by: LeafIndex,
        /// The position of its description, if it has one.
        stream: Option<usize>,
        /// When it was appended, if the columns have told that.
        ledger_ms: Option<u64>,
    },
}

/// Takes the versions of a page, in their order.
pub trait Visitor: Send + Sized {
    /// Returns `false` if the page ends with this version.
    ///
    /// # Errors
    /// They end the page.
    fn visit(&mut self, selected: Selected) -> io::Result<bool>;

    /// Takes the counts of versions that were not read. Returns `false` if the page ends with them.
    fn add_counts(&mut self, counted: ColumnCounts) -> bool;

    /// A visitor that has seen nothing, for later versions on another core.
    fn fork(&self) -> Self;

    /// Takes over what a fork has seen, as if it had visited those versions itself. If the page would have ended among them, it
    /// changes nothing, and returns `false`.
    fn join(&mut self, fork: Self) -> bool;
}

/// What a page has used of its budget.
#[derive(Default, Clone, Copy)]
pub(super) struct Used {
    unread: u64,
    versions: u64,
    bytes: u64,
}

impl Used {
    pub(super) fn with_unread(self, versions: u64) -> Used {
        Used { unread: self.unread + versions, ..self }
    }

    pub(super) fn is_all(&self) -> bool {
        self.versions + self.unread / UNREAD_AS_ONE >= PAGE_VERSIONS || self.bytes >= PAGE_BYTES
    }

    fn plus(self, more: Used) -> Used {
        Used {
            unread: self.unread + more.unread,
            versions: self.versions + more.versions,
            bytes: self.bytes + more.bytes,
        }
    }

    /// How many more versions probably fit, if they are a little longer than those so far.
    fn versions_left(&self) -> usize {
        let length = self.bytes / self.versions.max(1);
        let by_bytes = PAGE_BYTES.saturating_sub(self.bytes) / (length + length / 32).max(1);
        by_bytes
            .min((PAGE_VERSIONS - 1).saturating_sub(self.versions + self.unread / UNREAD_AS_ONE))
            as usize
    }
}

/// A leaf that the picker has named.
#[derive(Clone, Copy)]
pub(super) struct Candidate {
    pub(super) picked: Picked,
    /// A summary puts it outside the period, or its description ignores it.
    pub(super) is_ruled_out: bool,
    /// What the columns have made of it.
    pub(super) outcome: Option<Outcome>,
    pub(super) ledger_ms: Option<u64>,
}

/// How far a visitor has come in some candidates.
pub(super) struct VisitProgress {
    pub(super) count: usize,
    pub(super) used: Used,
    /// For each entry that the log has named: whether it is a version of the keys.
    pub(super) were_wanted: Vec<bool>,
    pub(super) has_ended_page: bool,
}

/// Reads the candidates of one page.
pub(super) struct PageReader<'a> {
    store: &'a Store,
    selection: &'a Selection<'a>,
    /// Set when the work of other cores is no longer needed.
    has_ended: AtomicBool,
}

impl<'a> PageReader<'a> {
    pub(super) fn new(store: &'a Store, selection: &'a Selection<'a>) -> Self {
        Self { store, selection, has_ended: AtomicBool::new(false) }
    }

    pub(super) fn first_batch_length(&self) -> usize {
        self.selection.expected.clamp(128, BATCH_MAX)
    }

    /// Visits candidates until the page ends. It has `used` so much before them.
    fn visit(
        &self,
        candidates: &[Candidate],
        used: Used,
        visitor: &mut impl Visitor,
    ) -> io::Result<VisitProgress> {
        let Selection { keys, reads_erased, .. } = *self.selection;
        let is_read =
            |it: &Candidate| !it.is_ruled_out && (reads_erased || it.picked.erased_by.is_none());
        let wanted = candidates.iter().filter(|it| is_read(it));
        let mut entries =
            self.store.0.many(wanted.map(|it| (it.picked.index, it.picked.version))).scanning();
        let mut visited =
            VisitProgress { count: 0, used, were_wanted: Vec::new(), has_ended_page: false };
        for candidate @ Candidate { picked, is_ruled_out, outcome, ledger_ms } in candidates {
            let selected = if is_read(candidate) {
                let entry = entries.next().transpose()?.flatten();
                let entry =
                    entry.ok_or_else(|| corrupt(format!("leaf {} is gone", picked.index)))?;
                let leaf = entry.parsed()?;
                let is_own = leaf.kind != LeafKind::System && keys.has(leaf.key);
                visited.were_wanted.extend(picked.version.is_none().then_some(is_own));
                visited.used.versions += u64::from(is_own);
                visited.used.bytes += if is_own { entry.byte_length() as u64 } else { 0 };
                is_own.then_some(Selected::Entry(entry, *outcome))
            } else {
                visited.used.unread += u64::from(picked.version.is_some());
                let by = picked.erased_by.filter(|_| !is_ruled_out);
                by.map(|by| Selected::Erased {
                    index: picked.index,
                    by,
                    stream: picked.stream,
                    ledger_ms: *ledger_ms,
                })
            };
            visited.count += 1;
            let goes_on = selected.map_or(Ok(true), |selected| visitor.visit(selected))?;
            if !goes_on || visited.used.is_all() || self.has_ended.load(Ordering::Relaxed) {
                visited.has_ended_page = true;
                break;
            }
        }
        Ok(visited)
    }

    /// As [`Self::visit`], with the same result, but idle cores visit the later candidates meanwhile.
    ///
    /// Each core gets one chunk and a fork of the visitor. A fork counts only if its whole chunk lies inside the page. The chunk
    /// in which the page ends, or a read fails, is visited again by the caller's visitor.
    pub(super) fn visit_in_parallel<V: Visitor>(
        &self,
        batch: &[Candidate],
        used: Used,
        visitor: &mut V,
    ) -> io::Result<VisitProgress> {
        let view = &self.store.0;
        let shared = &batch[..batch.len().min(used.versions_left())];
        // A fork may read in vain, and a read of the archive costs money. So a batch with an evicted leaf gets no fork.
        let is_local = || {
            let indexes = || shared.iter().map(|it| it.picked.index);
            indexes()
                .min()
                .zip(indexes().max())
                .is_some_and(|(low, high)| !view.has_evicted(low..=high))
        };
        let wanted = (shared.len() / CHUNK_MIN).saturating_sub(1);
        let wanted = if wanted > 0 && is_local() { wanted } else { 0 };
        let helpers = view.scan_cores.take_idle(wanted, self.store.applied_size());
        if helpers.count == 0 {
            return self.visit(batch, used, visitor);
        }
        let (first, later) = shared.split_at(shared.len() / (helpers.count + 1));
        let mut all = std::thread::scope(|scope| {
            let forks = later.chunks(later.len().div_ceil(helpers.count)).map(|chunk| {
                let mut fork = visitor.fork();
                let work =
                    move || Some((self.visit(chunk, Used::default(), &mut fork).ok()?, fork));
                std::thread::Builder::new().name("scan".to_owned()).spawn_scoped(scope, work)
            });
            let forks = Vec::from_iter(forks);
            let mut all = self.visit(first, used, visitor).inspect_err(|_| self.end())?;
            if all.has_ended_page {
                self.end();
                return Ok(all);
            }
            for fork in forks {
                let Some((chunk, fork)) = fork.ok().and_then(|fork| fork.join().ok()?) else {
                    break;
                };
                let used = all.used.plus(chunk.used);
                if chunk.has_ended_page || used.is_all() || !visitor.join(fork) {
                    break;
                }
                all.append(VisitProgress { used, ..chunk });
            }
            io::Result::Ok(all)
        })?;
        drop(helpers);
        if !all.has_ended_page {
            all.append(self.visit(&batch[all.count..], all.used, visitor)?);
        }
        Ok(all)
    }

    fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
    }
}

impl VisitProgress {
    pub(super) fn append(&mut self, later: VisitProgress) {
        self.count += later.count;
        self.used = later.used;
        self.were_wanted.extend(later.were_wanted);
        self.has_ended_page = later.has_ended_page;
    }
}
