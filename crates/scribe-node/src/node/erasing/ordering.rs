//! Orders erasures, and sets their rules. This node plans the entries; the leader validates them again, and writes them.

use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};

use super::Erasing;
use super::names::check_rule_name;
use super::order::{ErasureOrder, Order, OrderError, Ordered, Scope, invalid};
use super::pause::passes_pause;
use super::survey::{self, Survey};
use super::transaction::{Terms, TransactionPlan};
use crate::access::rules::NotAllowed;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::ledger::erasures::{Broken, EntryContext, Erasures, Logged, State};
use crate::limits;
use crate::node::base::REQUEST_TIMEOUT;
use crate::node::{AppendError, Feature, ReadError, Writer};
use crate::sequencer::derived::is_same_request;
use crate::sequencer::job::Job;
use crate::sequencer::{ErasureWrite, Planned, key_hash};
use crate::world::blocking;

impl Erasing {
    /// As [`crate::node::Node::order_erasure`], around holds or for all versions of some keys.
    pub async fn order_within(
        &self,
        order: ErasureOrder,
        scope: Scope,
    ) -> Result<Ordered, OrderError> {
        if order.writer == Writer::Anyone {
            let rule = "only an operator, or a principal with permission to erase, may do this";
            return Err(AppendError::from(Broken::Forbidden(rule.to_owned())).into());
        }
        let size = self.base.barrier().await?;
        let ending = self.hold_ended_by(&order.what)?;
        let changes_hold =
            ending.is_some() || matches!(order.what, Order::Rule(Action::Hold { .. }, _));
        // Before the end is written, so that a failure cannot leave it in force and its orders unnamed.
        let open_orders = match ending {
            Some((hold, keys)) if matches!(order.writer, Writer::Operator(_)) => {
                self.orders_opened_by(hold, &keys).await?.references
            }
            _ => Vec::new(),
        };
        let waits = changes_hold && !order.dry_run;
        let mut ordered = match self.earlier_outcome(&order, &scope).await? {
            Some(earlier) => earlier,
            None => self.plan_and_write(order, scope, size).await?,
        };
        if let Some(newest) = ordered.entries.last().filter(|_| waits) {
            ordered.archived = self.archiving.confirm_archived(newest.tree_size()).await;
        }
        Ok(Ordered { open_orders, ..ordered })
    }

    /// The hold that an order ends, requests to end, or ends by a confirmation.
    fn hold_ended_by(&self, order: &Order) -> Result<Option<(LeafIndex, Keys)>, ReadError> {
        self.base.with_erasures(|all| {
            let index = match *order {
                Order::End(index) => index,
                Order::Confirm { request, .. } => match all.entry(request)?.erasure.action {
                    Action::End { of } => of,
                    _ => return None,
                },
                _ => return None,
            };
            let hold = all.entry(index)?.into_owned().erasure;
            matches!(hold.action, Action::Hold { .. }).then_some((index, hold.keys))
        })
    }

    async fn plan_and_write(
        &self,
        order: ErasureOrder,
        scope: Scope,
        size: TreeSize,
    ) -> Result<Ordered, OrderError> {
        let template = |action, keys| {
            let mut erasure = Erasure::new(action, keys);
            erasure.reference.clone_from(&order.reference);
            erasure
        };
        let (plan, tombstones) = match order.what.clone() {
            Order::Erase { keys, indexes, ground, below, tombstones } => {
                // A repeated erasure has its `below` from another ledger, and not from a dry run.
                let is_counted = below.is_some() && ground != Ground::Again;
                let below = below.unwrap_or(size);
                if below > size {
                    return Err(ReadError::BeyondTree { asked: below, size }.into());
                }
                let whole =
                    Action::Erase { ground, below: size.max(TreeSize::new(2)), only_last: false };
                let whole = template(whole, keys);
                // First: without the permission, a principal may not learn how many values there are.
                self.expect_allowed(&whole, &order.writer)?;
                let terms = Terms { scope: scope.clone(), below, is_counted, tombstones };
                (self.plan_erasure(terms, whole, indexes).await?, tombstones)
            }
            Order::Rule(action, keys) => {
                let rule = template(action, keys);
                if !matches!(
                    action,
                    Action::Hold { .. }
                        | Action::Retain { .. }
                        | Action::Guard { .. }
                        | Action::Allow { .. }
                ) {
                    return Err(invalid("a rule is a hold, retention, a guard or a right", None));
                }
                self.expect_allowed(&rule, &order.writer)?;
                if let Action::Allow { principal } = action
                    && !self.base.access().await?.principals().contains_key(&principal)
                {
                    return Err(invalid(format!("there is no principal p{principal}"), None));
                }
                if scope.is_named {
                    let (store, rule, dry_run) =
                        (self.base.store.clone(), rule.clone(), order.dry_run);
                    let checked = blocking::io(move || check_rule_name(&store, &rule, dry_run));
                    checked.await.map_err(ReadError::from)??;
                }
                let counts = order.dry_run || matches!(action, Action::Retain { .. });
                (self.plan_rules(vec![rule], counts).await?, false)
            }
            Order::End(index) => {
                let end = |of| template(Action::End { of }, Keys::default());
                let mut entries: Vec<_> =
                    self.requests_with(index)?.iter().map(|request| end(request.index)).collect();
                if entries.is_empty() {
                    entries.push(end(index));
                }
                entries.iter().try_for_each(|end| self.expect_allowed(end, &order.writer))?;
                (self.plan_rules(entries, order.dry_run).await?, false)
            }
            Order::Confirm { request, tombstones } => {
                let plan = self.plan_confirmation(request, &order).await?;
                let tombstones = tombstones && !plan.entries.iter().any(is_of_one_version);
                (plan, tombstones)
            }
            Order::RunRetention => {
                let _running = self.state.retaining.lock().await;
                return self.run_retention(&order, None).await;
            }
        };
        // The duty would run a new rule at the same time.
        let is_retention =
            matches!(order.what, Order::Rule(Action::Retain { .. }, _)) && !order.dry_run;
        let _running = if is_retention { Some(self.state.retaining.lock().await) } else { None };
        let mut ordered = self.write_order(&order, &scope, plan, tombstones).await?;
        let is_rule = |all: &Erasures, index: &LeafIndex| {
            all.retentions().any(|(rule, _)| rule.index == *index)
        };
        let rule = self.base.with_erasures(|all| {
            ordered.entries.iter().copied().find(|index| is_rule(all, index))
        })?;
        if rule.is_some() && ordered.written && matches!(order.what, Order::Rule(..)) {
            // The operator has seen what is due, so it does not count as overdue. Who confirms or repeats a rule has not.
            let run = ErasureOrder { idempotency_key: None, ..order };
            ordered.entries.extend(self.run_retention(&run, rule).await?.entries);
        }
        Ok(ordered)
    }

    /// Writes entries with the ledger as their author: holds and erasures that a restore or an import has to repeat.
    /// Returns their leaf indexes.
    ///
    /// # Errors
    /// As [`crate::node::Node::order_erasure`]. The entries before the failed one are written.
    pub async fn append_as_ledger(
        &self,
        entries: Vec<Erasure>,
    ) -> Result<Vec<LeafIndex>, OrderError> {
        let mut written = Vec::new();
        let together = entries.chunk_by(|one, next| one.erases() && next.erases());
        for some in together.flat_map(|all| all.chunks(limits::ERASURES_AT_ONCE_MAX)) {
            // No rule for the ledger's own entries asks for the age of values, but that of retention.
            let planned =
                some.iter().map(|erasure| Planned { erasure: erasure.clone(), newest_ms: 0 });
            written.extend(self.append_erasures(planned.collect(), Writer::Ledger, None).await?);
        }
        Ok(written)
    }

    /// Erases what the rules of retention make due: all rules, or `only` one.
    async fn run_retention(
        &self,
        order: &ErasureOrder,
        only: Option<LeafIndex>,
    ) -> Result<Ordered, OrderError> {
        let probe = Erasure::new(Action::Retain { age_ms: 1 }, Keys::one(b"-"));
        self.expect_allowed(&probe, &order.writer)?;
        let (mut ordered, mut total) = (Vec::new(), Survey::default());
        for (rule, keys, age_ms) in self.retention_rules()? {
            if only.is_none_or(|only| only == rule) {
                let (due, found) = self.due(&keys, age_ms).await?;
                total.add(found);
                if !order.dry_run {
                    ordered
                        .extend(self.erase_due(rule, due, order.writer, &order.reference).await?);
                }
            }
        }
        Ok(Ordered { written: !ordered.is_empty(), entries: ordered, ..total.shown() })
    }

    /// The rules of retention in force: entry, keys and age.
    pub(super) fn retention_rules(&self) -> Result<Vec<(LeafIndex, Keys, u64)>, ReadError> {
        let brief =
            |(rule, age_ms): (&Logged, u64)| (rule.index, rule.erasure.keys.clone(), age_ms);
        self.base.with_erasures(|all| all.retentions().map(brief).collect())
    }

    /// Writes the erasures that [`Self::due`] has found for a rule.
    pub(super) async fn erase_due(
        &self,
        rule: LeafIndex,
        due: Vec<survey::Due>,
        writer: Writer,
        reference: &str,
    ) -> Result<Vec<LeafIndex>, OrderError> {
        let mut written = Vec::new();
        for some in due.chunks(limits::ERASURES_AT_ONCE_MAX) {
            let entry = |due: &survey::Due| {
                let action =
                    Action::Erase { ground: Ground::Retention, below: due.below, only_last: false };
                let mut erasure = Erasure::new(action, due.keys.clone());
                (erasure.basis, erasure.reference) = (Some(rule), reference.to_owned());
                erasure
            };
            let planned = self.with_times(some.iter().map(entry).collect()).await?;
            written.extend(self.append_erasures(planned, writer, None).await?);
        }
        Ok(written)
    }

    pub(super) fn expect_allowed(
        &self,
        erasure: &Erasure,
        writer: &Writer,
    ) -> Result<(), OrderError> {
        erasure.check().map_err(|rule| invalid(rule, None))?;
        let validated =
            self.base.with_erasures(|all| all.validate_author(erasure, &writer.author()))?;
        Ok(validated.map_err(AppendError::from)?)
    }

    /// Whether the erase entry `by` records a loss rather than an order to erase.
    ///
    /// # Errors
    /// The key index is being rebuilt.
    pub fn is_loss(&self, by: LeafIndex) -> Result<bool, ReadError> {
        let action =
            self.base.with_erasures(|all| all.entry(by).map(|entry| entry.erasure.action))?;
        Ok(matches!(action, Some(Action::Erase { ground: Ground::Lost, .. })))
    }

    /// The request at `index`, and the others of its transaction, as far as they wait.
    pub fn requests_with(&self, index: LeafIndex) -> Result<Vec<Logged>, ReadError> {
        self.base.with_erasures(|all| {
            let Some(first) = all.entry(index).map(|entry| entry.transaction) else {
                return Vec::new();
            };
            let together = all.entries_from(first).take_while(|entry| entry.transaction == first);
            let waiting =
                together.filter(|entry| all.state(entry.index) == Some((State::Requested, None)));
            waiting.map(|entry| entry.into_owned()).collect()
        })
    }

    /// A count of all values of a ledger takes long, and must not hold up a hold. So only some orders count.
    async fn plan_rules(
        &self,
        entries: Vec<Erasure>,
        counts: bool,
    ) -> Result<TransactionPlan, ReadError> {
        let found =
            if counts { self.survey_entries(entries.clone()).await? } else { Survey::default() };
        Ok(TransactionPlan::of(entries, found))
    }

    async fn plan_confirmation(
        &self,
        index: LeafIndex,
        order: &ErasureOrder,
    ) -> Result<TransactionPlan, OrderError> {
        let confirm = |Logged { index, mut erasure, .. }| {
            (erasure.requested, erasure.basis) = (false, Some(index));
            erasure
        };
        let entries: Vec<Erasure> = self.requests_with(index)?.into_iter().map(confirm).collect();
        if entries.is_empty() {
            let hint = "`scribe erasure list` shows the requests";
            return Err(invalid(format!("entry {index} is no request that waits"), Some(hint)));
        }
        entries.iter().try_for_each(|erasure| self.expect_allowed(erasure, &order.writer))?;
        let counts = order.dry_run || entries.iter().any(Erasure::erases);
        Ok(self.plan_rules(entries, counts).await?)
    }

    /// Validates the planned entries as the leader will, writes them, and deletes the keys whose current values they erase.
    async fn write_order(
        &self,
        order: &ErasureOrder,
        scope: &Scope,
        plan: TransactionPlan,
        tombstones: bool,
    ) -> Result<Ordered, OrderError> {
        let TransactionPlan { mut entries, found, covers, partly, held } = plan;
        let mut ordered = Ordered { partly, held, ..found.shown() };
        let same = self.base.with_erasures(|all| {
            for erasure in entries.iter_mut().filter(|erasure| erasure.basis.is_none()) {
                erasure.requested = all.needs_request(erasure);
            }
            same_entries(all, &entries)
        })?;
        ordered.requested = entries.first().is_some_and(|erasure| erasure.requested);
        // The confirmation of single versions deletes no key.
        let deletes = tombstones && !(ordered.requested && entries.iter().any(is_of_one_version));
        if order.dry_run && deletes {
            ordered.would_delete = found.deletable;
        }
        match same {
            Some(_) if entries.is_empty() => ordered.entries = found.earlier.into_iter().collect(),
            Some(same) => ordered.entries = same,
            None => {
                let passes = self.base.with_erasures(|all| passes_pause(all, &entries))?;
                let writer = if passes { Writer::Ledger } else { order.writer };
                let planned = self.with_times(entries).await?;
                self.validate_planned(&writer, &planned)?;
                if !order.dry_run {
                    let idempotency =
                        order.idempotency_key.clone().map(|key| (key, order.fingerprint(scope)));
                    ordered.entries = self.append_erasures(planned, writer, idempotency).await?;
                    ordered.written = true;
                }
            }
        }
        let deletes = deletes && found.deletable > 0 && !order.dry_run && !ordered.requested;
        if let Some(last) = ordered.entries.last().filter(|_| deletes) {
            ordered.deleted = self.delete_erased(covers, *last, order.writer).await?;
        }
        Ok(ordered)
    }

    pub(super) fn validate_planned(
        &self,
        writer: &Writer,
        planned: &[Planned],
    ) -> Result<(), OrderError> {
        let (author, now_ms) = (writer.author(), self.base.ledger_time_ms());
        let validate = |all: &Erasures, Planned { erasure, newest_ms }: &Planned| {
            all.validate(erasure, &EntryContext { author: &author, now_ms, newest_ms: *newest_ms })
        };
        let validated =
            self.base.with_erasures(|all| planned.iter().try_for_each(|one| validate(all, one)))?;
        Ok(validated.map_err(|broken| match broken {
            // The permission to confirm is checked by now, so the author is the request's own.
            Broken::Forbidden(rule) if planned.iter().any(|one| one.erasure.basis.is_some()) => {
                let hint = match planned.iter().all(|one| one.erasure.erases()) {
                    true => "another principal with permission to erase these keys confirms it, or the operator of another node",
                    false => "only the operator of another node confirms a rule; if this node is alone, \
                              add a second node first (`scribe cluster --help`)",
                };
                NotAllowed { hint: Some(hint.to_owned()), ..NotAllowed::forbidden(rule) }.into()
            }
            broken => AppendError::from(broken),
        })?)
    }

    /// Adds the time of the newest leaf that each erasure reaches.
    pub(super) async fn with_times(
        &self,
        entries: Vec<Erasure>,
    ) -> Result<Vec<Planned>, ReadError> {
        // Only holds with an age and retention ask for it, and the leaf may be in an archive that is unreachable. A
        // hold that comes meanwhile then finds the youngest age.
        let mut planned = Vec::with_capacity(entries.len());
        for erasure in entries {
            let has_ages = self.base.with_erasures(|all| {
                all.holds()
                    .any(|(hold, age_ms)| age_ms > 0 && hold.erasure.keys.overlaps(&erasure.keys))
            })?;
            let newest_ms = match erasure.action {
                Action::Erase { below, ground, .. } if has_ages || ground == Ground::Retention => {
                    self.time_of(below.last_index().unwrap_or_default()).await?
                }
                _ => u64::MAX,
            };
            planned.push(Planned { erasure, newest_ms });
        }
        Ok(planned)
    }

    pub(super) async fn time_of(&self, index: LeafIndex) -> Result<u64, ReadError> {
        let entry = self.base.store.read_entry(index).await?;
        let beyond =
            || ReadError::BeyondTree { asked: index.tree_size(), size: self.base.applied_size() };
        Ok(entry.ok_or_else(beyond)?.parsed()?.timestamp_ms)
    }

    pub(crate) async fn append_erasures(
        &self,
        entries: Vec<Planned>,
        writer: Writer,
        idempotency: Option<(String, [u8; 16])>,
    ) -> Result<Vec<LeafIndex>, OrderError> {
        self.members.require_level(Feature::ERASURE).await?;
        let (idempotency_key, fingerprint) =
            idempotency.unwrap_or_else(|| (self.base.random_key(), [1; 16]));
        let write = ErasureWrite { entries, writer, idempotency_key, fingerprint };
        let appended = self.writing.append_job(Job::Erasure(write)).await?;
        let size = appended.tree_size();
        // An auditor sees the entries only below a checkpoint, and a read replica only in the archive.
        if !self.base.options.importing {
            self.base.publish_soon(size);
        }
        self.archiving.ask_for(size);
        // They are written, also if this node lags.
        let _ = self.base.wait_size(size, REQUEST_TIMEOUT).await;
        Ok(appended.entries().map(|entry| entry.index).collect())
    }

    /// The entries of an earlier order with the same idempotency key. Planning it again would find newer values. Deletes
    /// the keys that it has left.
    async fn earlier_outcome(
        &self,
        order: &ErasureOrder,
        scope: &Scope,
    ) -> Result<Option<Ordered>, OrderError> {
        let Some(key) = order.idempotency_key.as_deref().filter(|_| !order.dry_run) else {
            return Ok(None);
        };
        let (store, hash) = (self.base.store.clone(), key_hash(key, &order.writer)?);
        let Some(earlier) =
            blocking::io(move || store.idempotent(&hash)).await.map_err(ReadError::from)?
        else {
            return Ok(None);
        };
        if !is_same_request(&earlier.fingerprint, &order.fingerprint(scope)) {
            return Err(AppendError::IdempotencyMismatch.into());
        }
        let entries: Vec<_> =
            (earlier.first.get()..).take(earlier.count.into()).map(LeafIndex::new).collect();
        let written: Vec<Erasure> = self.base.with_erasures(|all| {
            all.entries_from(earlier.first)
                .take(entries.len())
                .map(|it| it.erasure.clone())
                .collect()
        })?;
        let requested = written.first().is_some_and(|erasure| erasure.requested);
        let deletes = match order.what {
            Order::Erase { tombstones, .. } => tombstones,
            Order::Confirm { tombstones, .. } => {
                tombstones && !written.iter().any(is_of_one_version)
            }
            _ => false,
        };
        let covers: Vec<_> = written.into_iter().filter(|it| deletes && it.erases()).collect();
        let deleted = match entries.last().filter(|_| !covers.is_empty()) {
            Some(last) => self.delete_erased(covers, *last, order.writer).await?,
            None => 0,
        };
        Ok(Some(Ordered { entries, requested, deleted, ..Ordered::default() }))
    }
}

/// A request for such an entry does not say whether its key is a stream, which must get no tombstone.
fn is_of_one_version(erasure: &Erasure) -> bool {
    matches!(erasure.action, Action::Erase { only_last: true, .. })
}

/// The entries that say all this already, as rules in force or as requests that wait.
fn same_entries(all: &Erasures, entries: &[Erasure]) -> Option<Vec<LeafIndex>> {
    let stands = |entry: &Logged| {
        !entry.erasure.erases()
            && !matches!(entry.erasure.action, Action::End { .. } if !entry.erasure.requested)
            && all
                .state(entry.index)
                .is_some_and(|(state, _)| matches!(state, State::Requested | State::InForce))
    };
    // A hold whose end is requested does not stand for a new one.
    let is_ending = |hold: &Logged| {
        let ends = |it: &Logged| it.erasure.action == Action::End { of: hold.index } && stands(it);
        matches!(hold.erasure.action, Action::Hold { .. })
            && all.orders_from(hold.index).iter().any(ends)
    };
    let Some(first) = entries.first() else { return Some(Vec::new()) };
    // A confirmation takes all requests of a transaction, so a part of them stands for nothing.
    let is_whole = |order: &&Logged| {
        let together = all.entries_from(order.transaction);
        !first.requested
            || together.take_while(|it| it.transaction == order.transaction).count()
                == entries.len()
    };
    let orders = all.orders_from(LeafIndex::FIRST).iter();
    orders.filter(|order| order.erasure == *first && !is_ending(order)).filter(is_whole).find_map(
        |order| {
            let following = all.entries_from(order.index).zip(entries);
            let same = following.take_while(|(one, other)| one.erasure == **other && stands(one));
            Some(same.map(|(one, _)| one.index).collect::<Vec<_>>())
                .filter(|same| same.len() == entries.len())
        },
    )
}
