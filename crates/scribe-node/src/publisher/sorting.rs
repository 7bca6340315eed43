//! Computes states on this node, beside the async workers: those of the keys, and those of each field index.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use scribe_proof::index::TreeSize;
use scribe_proof::leaf::{INDEX_STATE_SUBTYPE, SystemKind};
use scribe_protocol::wire::{NotReady, NotReadyCause};
use tokio::time::Instant;

use super::error::StateEntryError;
use crate::limits;
use crate::not_ready::cause_of;
use crate::store::Store;
use crate::store::fields::{Declared, FieldIndex, FieldIndexes};
use crate::store::order::{Leaves, Sorted, Sorter, Superseded};
use crate::world::background::Background;
use crate::world::blocking;
use crate::world::task::spawn;

/// What a state is of: the keys, or a field index. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Subject {
    /// `None` for the keys.
    pub(crate) field: Option<Arc<FieldIndex>>,
    work: Arc<Work>,
}

#[derive(Debug, Default)]
struct Work {
    /// Held while a state is sorted, also after its caller has given up: waiting callers must not take a thread each.
    sorting: Arc<tokio::sync::Mutex<()>>,
    /// When a caller last got a state.
    used: Mutex<Option<Instant>>,
    /// Why the last sort failed, if it did. Its caller may have given up before.
    problem: Mutex<Option<String>>,
    /// Sorts that have failed in a row.
    failures: AtomicU32,
    /// The size and the body of the newest index state that was computed. After an erasure, that cannot be done again.
    newest: Mutex<(TreeSize, Vec<u8>)>,
}

/// A state as this node has computed it.
#[derive(Debug, Clone)]
pub(crate) struct Computed {
    pub(crate) sorted: Sorted,
    /// The body of its entry.
    pub(crate) body: Vec<u8>,
}

impl Subject {
    /// Its name among nodes: the leaf index of the declaration, or 0 for the keys.
    pub(crate) fn id(&self) -> u64 {
        self.field.as_ref().map_or(0, |index| index.declared.get())
    }

    /// The subtype of its state entries.
    pub(crate) fn subtype(&self) -> u16 {
        if self.field.is_some() { INDEX_STATE_SUBTYPE } else { SystemKind::State as u16 }
    }

    pub(crate) fn sorter<'a>(&'a self, store: &'a Store) -> &'a Sorter {
        self.field.as_ref().map_or(store.sorter(), |index| &index.sorter)
    }

    /// Passes the source of its records to `work`.
    pub(crate) fn with_source<T>(&self, store: &Store, work: impl FnOnce(&dyn Leaves) -> T) -> T {
        match &self.field {
            Some(index) => work(&index.records(store)),
            None => work(store),
        }
    }

    pub(crate) fn is_dropped(&self) -> bool {
        self.field.as_ref().is_some_and(|index| index.is_dropped())
    }

    pub(crate) fn is_sorting(&self) -> bool {
        self.work.sorting.try_lock().is_err()
    }

    pub(crate) fn problem(&self) -> Option<String> {
        self.work.problem.lock().clone()
    }

    /// Whether this is the body of the newest index state that this node has computed.
    pub(crate) fn has_computed(&self, body: &[u8]) -> bool {
        self.work.newest.lock().1 == body
    }

    /// Forgets the runs and what came of them, because one was wrong. Waits for the disk.
    pub(crate) fn forget(&self, store: &Store) {
        self.sorter(store).forget();
        *self.work.newest.lock() = Default::default();
    }

    /// At least `size`, and so much that a state of it has no record of a value that is erased now.
    pub(crate) fn after_erasures(&self, store: &Store, size: TreeSize) -> io::Result<TreeSize> {
        let Some(index) = &self.field else { return Ok(size) };
        Ok(size.max(index.edition(store, store.applied_size())?))
    }

    /// The time since a caller last got a state, here or on the leader. `None` if none has since this node started.
    pub(crate) fn unused_for(&self) -> Option<Duration> {
        self.work.used.lock().map(|used| used.elapsed())
    }

    fn was_used(&self) {
        *self.work.used.lock() = Some(Instant::now());
    }

    /// Why a caller has no state of `size` leaves yet.
    pub(crate) fn progress(&self, size: TreeSize) -> StateEntryError {
        let not_ready = |cause, done: TreeSize| {
            NotReady::new(cause).at(done.get(), size.get()).after_failure(self.problem())
        };
        let Some(index) = &self.field else {
            let work = not_ready(NotReadyCause::SortingKeys, TreeSize::EMPTY);
            return StateEntryError::NotReady { message: work.to_string(), work };
        };
        let work = not_ready(NotReadyCause::BuildingIndex, index.read_size().min(size));
        let message =
            format!("the index of {} below {} {work}", index.rule.field, index.rule.prefix);
        StateEntryError::NotReady { work, message }
    }
}

/// The subjects of a ledger, and the place where they are sorted.
#[derive(Debug)]
pub(crate) struct Sorting {
    store: Store,
    pub(crate) background: Arc<Background>,
    pub(crate) keys: Subject,
    declarations: Arc<FieldIndexes>,
    fields: Mutex<Vec<Subject>>,
}

impl Sorting {
    pub(crate) fn new(store: Store, background: Arc<Background>, reserve_bytes: u64) -> Sorting {
        Sorting {
            store,
            background,
            keys: Subject::default(),
            declarations: Arc::new(FieldIndexes::new(reserve_bytes)),
            fields: Mutex::default(),
        }
    }

    /// The most sorts of one subject that have failed in a row.
    pub(crate) fn failures(&self) -> u32 {
        let fields = self.fields.lock();
        let subjects = fields.iter().filter(|field| !field.is_dropped()).chain([&self.keys]);
        subjects.map(|subject| subject.work.failures.load(Relaxed)).max().unwrap_or(0)
    }

    /// The field indexes after every entry that was applied before this call, oldest first.
    pub(crate) async fn fields(&self) -> io::Result<Vec<Subject>> {
        if let Some(fields) = self.fields_in_memory() {
            return Ok(fields);
        }
        let (declarations, store) = (Arc::clone(&self.declarations), self.store.clone());
        Ok(self.subjects(&blocking::io(move || declarations.read(&store)).await?))
    }

    /// As [`Self::fields`], if no entry must be read for them.
    pub(crate) fn fields_in_memory(&self) -> Option<Vec<Subject>> {
        Some(self.subjects(&self.declarations.in_memory(&self.store)?))
    }

    fn subjects(&self, declared: &Declared) -> Vec<Subject> {
        let mut known = self.fields.lock();
        for index in declared.iter() {
            if known.iter().all(|subject| subject.id() != index.declared.get()) {
                known.push(Subject { field: Some(Arc::clone(index)), work: Arc::default() });
            }
        }
        known.retain(|subject| !subject.is_dropped());
        known.clone()
    }

    /// The subject with this [id](Subject::id).
    pub(crate) async fn subject(&self, id: u64) -> Result<Subject, StateEntryError> {
        if id == 0 {
            return Ok(self.keys.clone());
        }
        let found = self
            .fields()
            .await
            .map_err(StateEntryError::failed)?
            .into_iter()
            .find(|subject| subject.id() == id);
        found.ok_or(StateEntryError::IndexDropped { declared: id })
    }

    /// The runs of exactly `covered` leaves. The sort goes on if the caller gives up.
    pub(crate) async fn sorted_at(
        &self,
        subject: &Subject,
        covered: TreeSize,
    ) -> Result<Sorted, StateEntryError> {
        if let Some(sorted) = subject.sorter(&self.store).kept_at(covered) {
            return Ok(sorted);
        }
        let sorting = Arc::clone(&subject.work.sorting).lock_owned().await;
        self.sort(subject, Some(covered), sorting).await.inspect(|_| subject.was_used())
    }

    /// The runs of at least `size` leaves. Callers that wait together share one sort.
    pub(crate) async fn sorted_covering(
        &self,
        subject: &Subject,
        size: TreeSize,
    ) -> Result<Sorted, StateEntryError> {
        let kept = || subject.sorter(&self.store).kept_covering(size);
        subject.was_used();
        if let Some(sorted) = kept() {
            return Ok(sorted);
        }
        let sorting = Arc::clone(&subject.work.sorting).lock_owned().await;
        match kept() {
            Some(sorted) => Ok(sorted),
            None => self.sort(subject, None, sorting).await,
        }
    }

    /// Begins to sort all applied leaves, unless a sort runs. No caller waits for it.
    pub(crate) fn begin(self: &Arc<Self>, subject: &Subject) {
        if let Ok(sorting) = Arc::clone(&subject.work.sorting).try_lock_owned() {
            let (this, subject) = (Arc::clone(self), subject.clone());
            spawn(async move { this.sort(&subject, None, sorting).await.map(drop) });
        }
    }

    /// Refuses to wait for a field index that this node must build first, and begins that build.
    pub(crate) fn expect_near(
        self: &Arc<Self>,
        subject: &Subject,
        size: TreeSize,
    ) -> Result<(), StateEntryError> {
        let sorted = subject.sorter(&self.store).sorted_size();
        if subject.field.is_none() || size <= sorted.grown_by(limits::RUN_AHEAD_MIN) {
            return Ok(());
        }
        subject.was_used();
        self.begin(subject);
        Err(subject.progress(size))
    }

    /// Carries out the erase entries among the first `size` entries in all field indexes.
    pub(crate) async fn erase(&self, size: TreeSize) -> io::Result<()> {
        let (declarations, store) = (Arc::clone(&self.declarations), self.store.clone());
        let erased = blocking::io(move || declarations.erase(&store, size));
        self.background.run(erased).await.map_err(|error| io::Error::other(error.to_string()))?
    }

    /// Sorts exactly `covered` leaves, or else all that are applied.
    async fn sort(
        &self,
        subject: &Subject,
        covered: Option<TreeSize>,
        sorting: tokio::sync::OwnedMutexGuard<()>,
    ) -> Result<Sorted, StateEntryError> {
        let (store, subject) = (self.store.clone(), subject.clone());
        let sort = blocking::run(move || {
            let _sorting = sorting;
            let sorted = loop {
                let size = covered.unwrap_or_else(|| store.applied_size());
                match subject.with_source(&store, |source| subject.sorter(&store).at(size, source))
                {
                    Err(error) if !Superseded::is(&error) => break Err(error),
                    Err(_) if covered.is_none() && size < store.applied_size() => {}
                    // Nothing is wrong with the index.
                    Err(superseded) => return Err(StateEntryError::failed(superseded)),
                    sorted => break sorted,
                }
            };
            let sorted = sorted.map_err(|error| {
                let what = match subject.field.as_ref().map(|index| &index.rule) {
                    None => "the ledger cannot be sorted by key".to_owned(),
                    Some(rule) => {
                        format!("the index of {} below {} cannot be built", rule.field, rule.prefix)
                    }
                };
                StateEntryError::new(cause_of(&error), format!("{what}: {error}"))
            });
            *subject.work.problem.lock() = sorted.as_ref().err().map(ToString::to_string);
            if sorted.is_ok() {
                subject.work.failures.store(0, Relaxed);
            } else if subject.work.failures.fetch_add(1, Relaxed) == 0 {
                tracing::warn!(problem = subject.problem(), "this node cannot make a state");
            }
            sorted
        });
        self.background
            .run(sort)
            .await
            .map_err(StateEntryError::failed)?
            .map_err(StateEntryError::failed)?
    }

    /// The state of exactly `covered` leaves.
    pub(crate) async fn state_at(
        &self,
        subject: &Subject,
        covered: TreeSize,
    ) -> Result<Computed, StateEntryError> {
        let sorted = self.sorted_at(subject, covered).await?;
        let Some(index) = subject.field.clone() else {
            return Ok(Computed { body: sorted.state.to_body(), sorted });
        };
        let store = self.store.clone();
        let computed = blocking::io(move || {
            Ok(Computed { body: index.state(&store, &sorted)?.to_body(), sorted })
        });
        let computed = computed.await.map_err(StateEntryError::failed)?;
        let mut newest = subject.work.newest.lock();
        if newest.0 <= covered {
            *newest = (covered, computed.body.clone());
        }
        Ok(computed)
    }
}
