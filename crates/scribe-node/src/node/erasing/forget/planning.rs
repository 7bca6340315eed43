//! Searches the places of a request, and plans its order.

use std::collections::BTreeSet;
use std::ops::Range;

use futures::future::BoxFuture;
use scribe_client::schema::connectors::Connectors;
use scribe_client::wire::{
    ERASURE_INDEXES_MAX, ForgetPlan, ForgetRequest, HeldPart, ORDER_ENTRIES_MAX, OrderPart,
    RemainingValues,
};
use scribe_proof::erasure::{Action, Keys};
use scribe_proof::filter::{Content, Version};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;
use scribe_proof::query::{Outcome, Query, Report, grouped};
use scribe_proof::readable::show_key;

use super::caller::OrderCaller;
use super::doubts::{check_names, check_requests, check_search, is_stream, note_pending};
use super::row_history::RowReader;
use super::rows::RowSearch;
use super::selection::{Selection, overrides_filter, whole_entry};
use super::split_lines::{SOURCES, split_lines};
use super::status::{order_entries, view_of};
use super::tables::{check_prefixes, check_renames, check_scanned_columns, check_spellings};
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::limits;
use crate::node::ReadError;
use crate::node::erasing::Erasing;
use crate::node::erasing::matching::{FilterEvaluator, Found, Matches};
use crate::node::erasing::order::{OrderError, invalid};
use crate::node::erasing::pause::{is_stop, without_pauses};
use crate::node::erasing::plan::{HoldsAround, Plan, holds_since, plan_order};
use crate::node::erasing::view::{RequestedPuts, WithRequests};
use crate::node::reading::Reading;
use crate::node::reading::query::{ListedVersions, Page, PageWanted, QueryError, Start, page};
use crate::node::reading::tables::read_connectors;
use crate::store::Store;

/// Most results of a request's searches. Each takes 8 to 32 bytes of memory.
const RESULTS_MAX: u64 = 10_000_000;
const UNDECIDED_NAMED: usize = 20;

/// What the searches of a request have found together.
#[derive(Default)]
struct SearchResults {
    found: Found,
    results: u64,
    undecided: BTreeSet<u64>,
    notes: Vec<String>,
}

/// Why the places are searched.
#[derive(Clone, Copy)]
enum SearchPurpose {
    /// The results are erased, so the filter is checked.
    Plan,
    /// The results from this leaf on are only counted.
    Count { since: u64 },
}

fn too_many(what: &str, allowed: u64) -> OrderError {
    let rule = format!(
        "nothing was erased: one run takes at most {} {what}, found more",
        grouped(allowed)
    );
    invalid(
        rule,
        Some(
            "narrow the prefix or the period, and repeat the request for the rest under the same reference",
        ),
    )
}

impl Erasing {
    /// Finds what an order would erase and what would remain. The caller must be allowed to read each search's prefix.
    pub fn plan_forget<'a>(
        &'a self,
        request: &'a ForgetRequest,
        caller: &'a OrderCaller,
    ) -> BoxFuture<'a, Result<ForgetPlan, OrderError>> {
        Box::pin(async move {
            let mut shown = ForgetPlan::default();
            let selection = self.allowed_selection(request, caller).await?;
            shown.earlier = self.order_status(&request.reference, caller).await?;
            shown.tree_size = shown.earlier.tree_size;
            let size = TreeSize::new(shown.tree_size);
            let (own, visibility) = (selection.clone(), caller.visibility.clone());
            shown.notes = self
                .read_store(move |store| check_names(store, &own, size, &*visibility))
                .await??;
            let searched = self
                .search(&request.reference, &selection, (SearchPurpose::Plan, size), caller)
                .await?;
            let (own, reference) = (selection.clone(), request.reference.clone());
            let author = caller.writer.author();
            let checked = self.read_store(move |store| {
                Ok(check_requests(store, (&reference, &author), &own, &searched.found)?
                    .map(|warning| (searched, warning)))
            });
            let (searched, warning) = checked.await??;
            shown.notes.extend(warning);
            // A request may be cancelled, so the file's search must meet its versions again.
            let requested =
                searched.found.values().filter_map(|indexes| indexes.first().copied()).min();
            let requested = requested.filter(|_| !shown.earlier.waiting.is_empty());
            let places = selection.places();
            let (plan, oldest_held) = self
                .plan_around_holds(Some(request.reference.clone()), selection, searched.found, size)
                .await?;
            if plan.entry_count() > ORDER_ENTRIES_MAX {
                return Err(too_many("single versions", ORDER_ENTRIES_MAX as u64));
            }
            let staying = [oldest_held, searched.undecided.first().copied(), requested];
            shown.since = staying.into_iter().flatten().fold(size.get(), u64::min);
            shown.held = self.held_parts(&plan).await?;
            shown.notes.extend(searched.notes);
            if plan.found.values == 0 {
                shown.notes.extend(
                    self.base
                        .with_erasures(|all| note_pending(all, &places, shown.earlier.newest))?,
                );
            }
            shown.notes.extend(shown.held.iter().filter(|held| is_stop(&held.reference)).map(|held| {
            format!("warning: hold {} only pauses retention since a recovery, so the order is not complete until an operator ends it with `scribe hold end`", held.hold)
        }));
            let positions = Keys::prefix(SOURCES);
            if plan.ranges.iter().any(|part| part.keys.overlaps(&positions))
                || plan.versions.keys().any(|key| positions.has(key))
            {
                shown.notes.push("warning: `scribe append --source` keeps its positions below sources/; a source stops when one is erased".to_owned());
            }
            let counts = plan.found.shown();
            shown.values = counts.values;
            shown.keys = counts.keys;
            shown.would_delete = plan.found.deletable;
            let named = counts.first_keys.iter().filter(|key| caller.visibility.sees_key(key));
            shown.first_keys = named.map(|key| show_key(key)).collect();
            shown.undecided = searched.undecided.len() as u64;
            shown.first_undecided = searched.undecided.into_iter().take(UNDECIDED_NAMED).collect();
            shown.guarded = self.base.with_erasures(|all| all.guard().is_some())?;
            shown.parts = self.read_store(move |_| Ok(parts_of(plan))).await?;
            Ok(shown)
        })
    }

    /// What the places of a request have now. Its searches begin at the leaf `since`.
    pub(super) async fn remaining_values(
        &self,
        request: &ForgetRequest,
        since: u64,
        caller: &OrderCaller,
    ) -> Result<RemainingValues, OrderError> {
        let selection = self.allowed_selection(request, caller).await?;
        let size = self.base.applied_size();
        let searched = self
            .search(&request.reference, &selection, (SearchPurpose::Count { since }, size), caller)
            .await?;
        let (plan, _) = self.plan_around_holds(None, selection, searched.found, size).await?;
        let mut remains = RemainingValues::default();
        remains.held = self.held_parts(&plan).await?;
        remains.undecided = searched.undecided.len() as u64;
        remains.left = plan.found.values;
        Ok(remains)
    }

    /// Without the permission to erase, a principal may not learn how many values there are.
    pub(super) async fn allowed_selection(
        &self,
        request: &ForgetRequest,
        caller: &OrderCaller,
    ) -> Result<Selection, OrderError> {
        let selection = Selection::of(request)?;
        self.begin(&request.reference).await?;
        for keys in selection.places() {
            self.expect_allowed(&whole_entry(&request.reference, keys), &caller.writer)?;
        }
        Ok(selection)
    }

    /// With a reference, the plan leaves out what that order has requested. Without one, it counts what remains, and a
    /// pause of retention is not a reason for a value to remain.
    async fn plan_around_holds(
        &self,
        reference: Option<String>,
        selection: Selection,
        found: Found,
        size: TreeSize,
    ) -> Result<(Plan, Option<u64>), OrderError> {
        let holds = self.base.with_erasures(|all| holds_since(all, &Keys::default(), None))?;
        let around = HoldsAround {
            holds: if reference.is_some() { holds } else { without_pauses(&holds) },
            now_ms: self.base.ledger_time_ms(),
            borders: self.permission_borders().await?,
        };
        self.read_store(move |store| {
            let view = match reference {
                Some(reference) => view_of(store, &reference)?,
                None => WithRequests(store.clone(), RequestedPuts::default()),
            };
            plan_order(&view, &around, &selection.ranges, found, size)
        })
        .await
    }

    async fn held_parts(&self, plan: &Plan) -> Result<Vec<HeldPart>, ReadError> {
        let mut parts = Vec::new();
        for (index, kept) in &plan.held {
            let mut part = HeldPart::default();
            part.hold = index.get();
            part.values = kept.values;
            if let Some(hold) =
                self.base.with_erasures(|all| Some(all.entry(*index)?.erasure.clone()))?
            {
                if let (Action::Hold { age_ms: age_ms @ 1.. }, Some((_, newest))) =
                    (hold.action, kept.span)
                {
                    part.until_ms = Some(self.time_of(newest).await?.saturating_add(age_ms));
                }
                part.place = hold.keys.to_string();
                part.reference = hold.reference;
            }
            parts.push(part);
        }
        Ok(parts)
    }

    async fn search(
        &self,
        reference: &str,
        selection: &Selection,
        (purpose, size): (SearchPurpose, TreeSize),
        caller: &OrderCaller,
    ) -> Result<SearchResults, OrderError> {
        let mut all = SearchResults::default();
        let since =
            if let SearchPurpose::Count { since } = purpose { since.min(size.get()) } else { 0 };
        let length = size.get() - since;
        let places = selection.places();
        let read = self.read_store(move |store| {
            let connectors = read_connectors(store, &places, size)?;
            Ok((check_prefixes(&connectors, store, &places, size)?, connectors))
        });
        let (has_all_prefixes, connectors) = read.await?;
        let mut may_lack = selection.may_lack.clone();
        if let SearchPurpose::Plan = purpose {
            has_all_prefixes?;
            may_lack.extend(check_renames(&connectors, selection)?);
        }
        for (number, (prefix, query)) in (1..).zip(&selection.searches) {
            if let SearchPurpose::Plan = purpose {
                all.notes.extend(check_spellings(&connectors, prefix, query)?);
            }
            let _turn = self.state.searching.lock().await;
            let progress = |left| {
                caller.report(number * length - left, selection.searches.len() as u64 * length)
            };
            let (mut matches, report) =
                scan(&self.reading, reference, prefix, query, since..size.get(), &all, &progress)
                    .await?;
            all.results += report.tally.results;
            if let SearchPurpose::Plan = purpose {
                all.notes.extend(check_scanned_columns(
                    &connectors,
                    selection,
                    prefix,
                    query,
                    &report.tally,
                )?);
                let is_rerun = self.has_erased(reference, Keys::of_name(prefix)).await?;
                all.notes.extend(check_search(&mut matches, report, &may_lack, is_rerun)?);
                self.check_named_parts(selection, &connectors, query, &matches, size).await?;
                let is_plain = |key: &&Vec<u8>| {
                    prefix.ends_with('/')
                        && connectors.table_prefix(key).is_none()
                        && !selection.ranges.iter().any(|keys| keys.has(key))
                };
                if let Some(key) = matches.found.keys().find(is_plain).cloned()
                    && !self.is_stream(&key, size).await?
                {
                    all.notes.push(format!("note: a filter erases only the versions that match. If all versions of `{}` belong to this person, also specify it as a key", show_key(&key)));
                }
            }
            let Matches { found, undecided, .. } = matches;
            let stays = |key: &[u8]| !selection.ranges.iter().any(|keys| keys.has(key));
            all.undecided.extend(
                undecided.into_iter().filter(|(_, key)| stays(key)).map(|(index, _)| index),
            );
            all = self.read_store(move |_| Ok(all.with(found))).await?;
        }
        let (selection, own_reference) = (selection.clone(), reference.to_owned());
        let read = self.read_store(move |store| {
            let reader = RowReader { store, size };
            let search = RowSearch {
                reader,
                connectors: &connectors,
                selection: &selection,
                reference: &own_reference,
                results: &all.found,
            };
            let rows = search.run()?;
            let places = selection.places();
            let beyond = Vec::from_iter(
                rows.found
                    .keys()
                    .filter(|key| !places.iter().any(|keys| keys.has(key)))
                    .map(|key| Keys::one(key)),
            );
            all.notes.extend(rows.notes());
            all.undecided.extend(rows.undecided.into_values().flatten());
            Ok((all.with(rows.found), beyond, rows.refusal))
        });
        let (all, other_keys, refusal) = read.await?;
        for keys in other_keys {
            self.expect_allowed(&whole_entry(reference, keys), &caller.writer)?;
        }
        match (purpose, refusal) {
            (SearchPurpose::Plan, Some(refusal)) => Err(refusal),
            _ => Ok(all),
        }
    }

    /// Rejects a prefix or a stream that the order erases whole, although the filter finds the person there among others.
    /// A row is exempt, because its key is the way to erase its versions with former values.
    async fn check_named_parts(
        &self,
        selection: &Selection,
        connectors: &Connectors,
        query: &Query,
        matches: &Matches,
        size: TreeSize,
    ) -> Result<(), OrderError> {
        for keys in &selection.ranges {
            let Ok(name) = str::from_utf8(&keys.start) else { continue };
            if matches.found.range(keys.start.clone()..).next().is_none_or(|it| !keys.has(it.0))
                || connectors.table_prefix(&keys.start).is_some_and(|table| table != name)
                || keys.as_one().is_some() && !self.is_stream(&keys.start, size).await?
            {
                continue;
            }
            let none = SearchResults::default();
            let (_, Report { tally, .. }) =
                scan(&self.reading, "", name, query, 0..size.get(), &none, &|_| {}).await?;
            // An event without the filter's fields does not belong to another person.
            let fields = tally.fields.iter().map(|field| field.events);
            if fields.max().unwrap_or(tally.events) > tally.results {
                return Err(overrides_filter(keys));
            }
        }
        Ok(())
    }

    async fn is_stream(&self, key: &[u8], size: TreeSize) -> Result<bool, OrderError> {
        let key = key.to_vec();
        self.read_store(move |store| is_stream(store, &key, size)).await
    }

    /// Whether an order has erased versions of these keys.
    async fn has_erased(&self, reference: &str, keys: Keys) -> Result<bool, OrderError> {
        let reference = reference.to_owned();
        self.read_store(move |store| {
            order_entries(store, &reference, LeafIndex::FIRST)?.try_fold(false, |has, entry| {
                let erasure = entry?.logged.erasure;
                Ok(has || erasure.erases() && erasure.keys.overlaps(&keys))
            })
        })
        .await
    }
}

impl SearchResults {
    /// Adds the results of a search. A version that one search finds is not undecided.
    fn with(mut self, found: Found) -> SearchResults {
        for (key, more) in found {
            let indexes = self.found.entry(key).or_default();
            indexes.extend(more);
            indexes.sort_unstable();
            indexes.dedup();
        }
        for index in self.found.values().flatten() {
            self.undecided.remove(index);
        }
        self
    }
}

/// Reads all pages of one search. `progress` gets the number of leaves that are left.
async fn scan(
    reading: &Reading,
    reference: &str,
    prefix: &str,
    query: &Query,
    leaves: Range<u64>,
    before: &SearchResults,
    progress: &(dyn Fn(u64) + Sync),
) -> Result<(Matches, Report), OrderError> {
    let mut report = Report::new(prefix.to_owned(), query.clone());
    let mut evaluator = FilterEvaluator::new(query);
    let mut start = Start::First { leaves: leaves.clone(), appended_since_ms: None };
    loop {
        let wanted = PageWanted {
            prefix: prefix.to_owned(),
            query: query.clone(),
            limit: limits::PAGE_LIMIT_MAX,
            listing: ListedVersions::Erasable,
            has_chart: false,
            newest_first: false,
            may_read_all: false,
        };
        let read = reading.giving_way(Box::new(()), 1, move |store| {
            evaluate_page(store, &wanted, start, evaluator)
        });
        let page;
        (page, evaluator) = read.await??;
        report.tally.add(&page.tally);
        report.is_empty |= page.is_empty;
        if before.found.len() + before.undecided.len() + evaluator.items() > ORDER_ENTRIES_MAX {
            return Err(too_many(
                "keys with results and unreadable versions",
                ORDER_ENTRIES_MAX as u64,
            ));
        }
        if before.results + report.tally.results > RESULTS_MAX {
            return Err(too_many("results", RESULTS_MAX));
        }
        if page.left.is_empty() {
            break;
        }
        progress(page.left.end - page.left.start);
        start = Start::Later(page.left);
    }
    let keys = Keys::of_name(prefix);
    let reference = reference.to_owned();
    let finish = move |store: &Store| {
        evaluator.join(true);
        for line in split_lines(store, &keys, leaves.start, TreeSize::new(leaves.end))? {
            line.evaluate(store, &reference, &mut evaluator)?;
        }
        Ok::<_, ReadError>((evaluator.finish(&mut report), report))
    };
    Ok(reading.giving_way(Box::new(()), 0, finish).await??)
}

/// Blocks.
fn evaluate_page(
    store: &Store,
    wanted: &PageWanted,
    start: Start,
    mut evaluator: FilterEvaluator,
) -> Result<(Page, FilterEvaluator), ReadError> {
    let mut page = page(store, wanted, start).map_err(|error| match error {
        QueryError::Read(error) => error,
        other => ReadError::Invalid(other.to_string()),
    })?;
    for (entry, evaluated, _) in std::mem::take(&mut page.listed) {
        let leaf = entry.parsed()?;
        let is_undecided = evaluated.outcome != Outcome::Result;
        let Some(private) = entry
            .private
            .as_ref()
            .filter(|_| leaf.kind == LeafKind::Put && entry.erased_by.is_none())
        else {
            // A result without a value has nothing to erase.
            page.tally.results -= u64::from(!is_undecided);
            continue;
        };
        let metadata = entry.metadata()?;
        let version = Version::of(&leaf, Content::Value(&private.value, &metadata));
        let place = (entry.index.get(), leaf.transaction_position.into());
        evaluator
            .take(place, &version, is_undecided)
            .map_err(|error| ReadError::Invalid(error.to_string()))?;
    }
    evaluator.join(false);
    Ok((page, evaluator))
}

fn parts_of(plan: Plan) -> Vec<OrderPart> {
    let mut parts = Vec::with_capacity(plan.ranges.len() + plan.versions.len());
    parts.extend(plan.ranges.iter().map(|part| OrderPart::range(&part.keys, part.below.get())));
    for (key, indexes) in plan.versions {
        parts.extend(
            indexes
                .chunks(ERASURE_INDEXES_MAX)
                .map(|some| OrderPart::versions(&key, some.to_vec())),
        );
    }
    parts
}
