//! One connection's life: events become entries, round by round.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

use scribe_client::wire::KEYS_GET_MAX;
use scribe_client::{Wait, names};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::batch::{Entry, Metadata};
use super::changes::{BAD_BYTES, Known, Origin, RowChange, Step, bad_bytes_warning};
use super::confirming::Confirmations;
use super::erased_rows::ErasedRows;
use super::metrics::now_us;
use super::options::Connector;
use super::start::{Started, broken, with_slot_hint};
use super::tables::Tables;
use super::writer::Writer;
use crate::database::pgoutput::{Change, Event};
use crate::database::server::pulse;
use crate::database::snapshot::Snapshot;
use crate::database::stream::{Held, Stream};
use crate::error::{Error, ErrorKind, Result};
use crate::ledger::{self, Erased, Keys, Value, Values};
use crate::lsn::Lsn;
use crate::position::{COMPARED, Commit, Compared, POSITION, Place, Position, REPAIR, SCHEMA};
use crate::row::Layout;

/// Commits that arrive within this time share one transaction of the ledger.
const ROUND: Duration = Duration::from_millis(25);
/// How often the connector looks for a `compare` that waits: while the WAL moves, and else.
const PULSE_BUSY: Duration = Duration::from_millis(200);
const PULSE_QUIET: Duration = Duration::from_secs(1);
/// How often it reads the catalog, and writes the position for quiet tables.
const MINUTE: Duration = Duration::from_secs(60);
/// At this age it writes the schema again, and the position with it, so that retention takes only older versions.
const RENEWAL_MS: u64 = 24 * 3_600 * 1_000;
/// A rewritten column makes a finding of each row that changes. The ledger gets all, the log only so many a minute.
const FINDINGS_SAID_MAX: u32 = 10;

/// How long all changes wait for the first try of a snapshot. Each failure doubles that, up to 64 times.
const SNAPSHOT_PATIENCE: Duration = Duration::from_secs(10);

/// The transaction that the stream is in.
struct Open {
    commit: Commit,
    origin: Origin,
    /// The steps that the stream has sent, and those that the ledger had before.
    steps: u64,
    done: u64,
}

pub(super) struct Session<'a> {
    connector: &'a Connector<'a>,
    stream: Stream,
    queue: VecDeque<Held>,
    writer: Writer,
    tables: Tables<'a>,
    known: Known,
    /// For keys without a value in `known`: whether their row was erased.
    were_erased: HashMap<Vec<u8>, bool>,
    values: Values,
    open: Option<Open>,
    expected: Option<Commit>,
    /// The ledger's LSN at the start, until the stream has reached it. Meanwhile nothing is confirmed.
    repeats_until: Option<Lsn>,
    confirmations: Confirmations,
    /// Tables are copied when the stream reaches its LSN.
    snapshot: Option<Snapshot>,
    snapshot_due: Instant,
    snapshots_failed: u32,
    pulse_due: Instant,
    minute_due: Instant,
    /// Where the WAL ended at some time.
    sample: Option<(Lsn, i64)>,
    findings_said: u32,
    is_converted: bool,
    /// The leaf index of the comparison whose time the metrics have.
    compared_index: Option<u64>,
}

impl<'a> Session<'a> {
    pub(super) fn new(connector: &'a Connector<'a>, started: Started) -> Session<'a> {
        let (Started { stream, sql, writer, schema, expected, is_converted }, now) =
            (started, Instant::now());
        Session {
            connector,
            stream,
            queue: VecDeque::new(),
            repeats_until: Some(writer.saved.place.lsn),
            writer,
            tables: Tables::new(connector, sql, schema),
            known: Known::new(),
            were_erased: HashMap::new(),
            values: Values::new(),
            open: None,
            expected,
            confirmations: Confirmations::default(),
            snapshot: None,
            snapshot_due: now,
            snapshots_failed: 0,
            pulse_due: now,
            minute_due: now,
            sample: None,
            findings_said: 0,
            is_converted,
            compared_index: None,
        }
    }

    pub(super) async fn run(mut self) -> Result<Infallible> {
        let mut round = Instant::now();
        loop {
            if Instant::now() >= self.pulse_due {
                self.pulse().await?;
            }
            if self.writer.batch.has_whole_entries() {
                self.writer.flush().await?;
            }
            self.confirm();
            if self.snapshot.is_none()
                && self.open.is_none()
                && self.tables.wants_snapshot()
                && round >= self.snapshot_due
            {
                self.take_snapshot().await?;
            }
            if let Ok(first) = timeout_at(self.pulse_due, self.stream.next()).await {
                self.queue.push_back(first.map_err(with_slot_hint)?);
                sleep_until(round + ROUND).await;
                self.pulse_due = self.pulse_due.min(Instant::now() + PULSE_BUSY);
            }
            round = Instant::now();
            let failure = loop {
                match self.stream.ready() {
                    Ok(Some(held)) => self.queue.push_back(held),
                    outcome => break outcome.err(),
                }
            };
            while let Some((event, _share)) = self.queue.pop_front() {
                self.handle(event).await?;
                self.confirm();
            }
            self.known.clear();
            if let Some(error) = failure {
                self.save().await?;
                return Err(with_slot_hint(error));
            }
        }
    }

    /// No event is handled meanwhile, so the stream cannot pass the snapshot's LSN.
    async fn take_snapshot(&mut self) -> Result<()> {
        let Connector { address, name, say, .. } = *self.connector;
        let patience = SNAPSHOT_PATIENCE * (1 << self.snapshots_failed.min(6));
        match Snapshot::take(address, name, "copy", &self.tables.schema.watched(), patience, say)
            .await
        {
            Ok(snapshot)
                if snapshot.database != self.writer.saved.database
                    || snapshot.lsn < self.place().lsn =>
            {
                return Err(Error::passing("the address leads to another database than before"));
            }
            Ok(snapshot) => self.snapshot = Some(snapshot),
            // The server may have no free slot. The other tables must not wait for that.
            Err(error) if error.may_pass() => self.postpone_copy(&error.message),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn postpone_copy(&mut self, why: &str) {
        self.snapshots_failed += 1;
        self.snapshot_due = Instant::now() + ROUND * self.snapshots_failed.min(20).pow(2);
        if self.snapshots_failed % 10 == 3 {
            (self.connector.say)(&format!("warning: a copy must wait: {why}"));
        }
    }

    fn place(&self) -> Place {
        self.writer.batch.place
    }

    fn confirm(&self) {
        if self.repeats_until.is_none() {
            self.stream.confirm(self.confirmations.allowed(self.writer.saved.place.lsn));
        }
    }

    fn note_archive(&mut self, archived_size: Option<u64>) {
        let saved = (self.writer.tree_size(), self.writer.saved.place.lsn);
        self.confirmations.note(saved, archived_size);
    }

    /// Learns how far the ledger's archive is.
    async fn look_at_archive(&mut self) -> Result<()> {
        let Connector { client, name, .. } = *self.connector;
        let archived_size = client.ledger().await?.archived_size;
        // A ledger that was restored meanwhile has other entries at these indexes. The next start finds what it lacks.
        if archived_size.is_some() {
            let stored = ledger::read::<Position>(client, &name.key(POSITION)).await?;
            let own = (&self.writer.saved.writer, self.writer.tree_size());
            if stored.is_none_or(|(position, index)| (&position.writer, index + 1) != own) {
                return Err(Error::passing(
                    "the ledger no longer has the position that was saved last",
                ));
            }
        }
        self.note_archive(archived_size);
        Ok(())
    }

    /// A server that shuts down waits until all that it has sent is confirmed. If the store is unreachable, the error ends
    /// the connection, and with it that wait.
    async fn confirm_all(&mut self) -> Result<()> {
        self.save().await?;
        let saved = self.writer.saved.place.lsn;
        if self.confirmations.allowed(saved) < saved {
            self.writer.flush_until(Wait::Archived).await?;
            self.note_archive(Some(self.writer.tree_size()));
        }
        Ok(())
    }

    /// Writes the position, if it has moved and no transaction is half read.
    async fn save(&mut self) -> Result<()> {
        while self.writer.batch.has_whole_entries()
            || (self.open.is_none() && self.writer.saved.place != self.place())
        {
            self.writer.flush().await?;
        }
        Ok(())
    }

    async fn pulse(&mut self) -> Result<()> {
        let Connector { client, name, options, .. } = *self.connector;
        let (now, time_us) = (Instant::now(), now_us());
        let pulse = pulse(&mut self.tables.sql, name).await?;
        let is_minute = now >= self.minute_due;
        if is_minute {
            (self.minute_due, self.findings_said) = (now + MINUTE, 0);
        }
        // The next start writes an erased one again.
        let erased = |key| Error::passing(format!("`{}` was erased", name.key(key)));
        ledger::written_ms(client, &name.key(POSITION)).await?.ok_or_else(|| erased(POSITION))?;
        let schema_ms = ledger::written_ms(client, &name.key(SCHEMA)).await?;
        let due_ms = schema_ms.ok_or_else(|| erased(SCHEMA))?.saturating_add(RENEWAL_MS);
        if is_minute && u64::try_from(time_us / 1_000).is_ok_and(|now_ms| now_ms > due_ms) {
            self.writer.add(Entry::spelled(name, &self.tables.schema), &[], self.place()).await?;
        }
        if is_minute || pulse.awaited.is_some() {
            self.tables.refresh(&mut self.writer).await?;
            self.tables.look_for_strays().await?;
        }
        let is_awaited =
            pulse.awaited.is_some_and(|lsn| lsn == Lsn(0) || lsn > self.writer.saved.place.lsn);
        if is_awaited
            || now >= self.writer.saved_at + MINUTE
            || self.writer.batch.has_whole_entries()
        {
            self.save().await?;
        }
        self.look_at_archive().await?;
        let compared = ledger::read::<Compared>(client, &name.key(COMPARED)).await;
        let request = ledger::read::<Vec<String>>(client, &name.key(REPAIR)).await;
        // Other programs write these two keys. A wrong value must not stop the connector.
        let (compared, request) = (or_nothing(compared)?, or_nothing(request)?);
        // A snapshot from before the request could lack what `compare` saw.
        if self.snapshot.is_none() {
            self.tables.repair = request.filter(|(_, index)| *index > self.writer.saved.repaired);
        }
        let index = compared.as_ref().map(|found| found.1);
        if index.is_some() && std::mem::replace(&mut self.compared_index, index) != index {
            let written_ms = ledger::written_ms(client, &name.key(COMPARED)).await?;
            options.metrics.counts().compared_us =
                written_ms.map(|ms| ms.cast_signed().saturating_mul(1_000));
        }
        let (lsn, mut counts) = (self.place().lsn, options.metrics.counts());
        let compared = compared.map(|found| found.0).unwrap_or_default();
        (counts.findings_compared, counts.differing) =
            (Some(compared.findings), compared.differing);
        counts.dropped = compared.dropped;
        counts.kept_bytes = pulse.kept_bytes;
        counts.lag_bytes = pulse.flushed.0.saturating_sub(lsn.0);
        for (end, time_us) in self.sample.take().into_iter().chain([(pulse.flushed, time_us)]) {
            match lsn >= end {
                true => counts.complete_up_to(time_us),
                false => self.sample = self.sample.or(Some((end, time_us))),
            }
        }
        self.pulse_due = now + if pulse.awaited.is_some() { PULSE_BUSY } else { PULSE_QUIET };
        Ok(())
    }

    async fn handle(&mut self, event: Event) -> Result<()> {
        match (event, self.open.as_mut()) {
            (Event::Keepalive { sent, wants_reply }, None) => {
                self.reach(sent).await?;
                if wants_reply {
                    self.confirm_all().await?;
                }
            }
            (Event::Begin(commit), None) => {
                self.reach(commit.lsn).await?;
                self.begin(commit)?;
            }
            (Event::Commit { lsn, end }, Some(open)) if open.commit.lsn == lsn && lsn < end => {
                if open.done != u64::MAX && open.steps < open.done {
                    return Err(diverged(lsn));
                }
                self.open = None;
                let place = self.place();
                self.writer.batch.move_to(Place { lsn: end.max(place.lsn), done: None, ..place });
                self.reach(end).await?;
            }
            (Event::Relation(relation), open) => {
                let commit = open.map(|open| open.commit);
                self.tables.meet(relation, commit, &mut self.writer).await?;
            }
            (Event::Change(change), Some(_)) => while !self.change(&change).await? {},
            (Event::Truncate(oids), Some(_)) => {
                for oid in oids {
                    self.truncate(oid).await?;
                }
            }
            (Event::Author(author), Some(open))
                if self.tables.schema.publication.trusts_authors =>
            {
                open.origin.metadata.insert("source-author".to_owned(), author);
            }
            (Event::User(user), Some(open)) => {
                open.origin.metadata.remove("source-user");
                open.origin
                    .metadata
                    .extend((!user.is_empty()).then(|| ("source-user".to_owned(), user)));
            }
            (Event::Origin(origin), Some(open)) => {
                open.origin.metadata.insert("source-origin".to_owned(), origin);
            }
            (Event::Keepalive { .. } | Event::Author(_) | Event::Other, _) => {}
            _ => return Err(Error::protocol("the messages of a transaction are out of order")),
        }
        Ok(())
    }

    /// Between two transactions: the stream has sent each commit before `lsn`.
    async fn reach(&mut self, lsn: Lsn) -> Result<()> {
        if let Some(expected) = self.expected {
            return if lsn > expected.lsn { Err(diverged(expected.lsn)) } else { Ok(()) };
        }
        self.repeats_until.take_if(|until| lsn >= *until);
        if let Some(snapshot) = self.snapshot.take_if(|snapshot| lsn >= snapshot.lsn) {
            self.move_to(snapshot.lsn);
            self.writer.flush_all().await?;
            self.confirm();
            self.known.clear();
            match self.tables.copy(snapshot, &mut self.writer).await? {
                true => self.snapshots_failed = 0,
                false => self.postpone_copy("a table is locked, or altered again and again"),
            }
        }
        self.move_to(lsn);
        Ok(())
    }

    fn move_to(&mut self, lsn: Lsn) {
        self.writer.batch.move_to(Place { lsn: lsn.max(self.place().lsn), ..self.place() });
    }

    fn begin(&mut self, commit: Commit) -> Result<()> {
        let mut done = 0;
        if let Some(expected) = self.expected.take_if(|expected| expected.lsn == commit.lsn) {
            if expected != commit {
                return Err(diverged(commit.lsn));
            }
            done = self.place().done.unwrap_or(u64::MAX);
        }
        let time = jiff::Timestamp::from_microsecond(commit.time_us).map_err(Error::protocol)?;
        let metadata = Metadata::from([
            (names::LSN.to_owned(), commit.lsn.to_string()),
            ("source-transaction".to_owned(), commit.transaction.to_string()),
            ("source-time".to_owned(), format!("{time:.6}")),
        ]);
        let origin = Origin {
            commit: commit.lsn,
            metadata,
            row_length_max: self.connector.options.row_length_max,
            is_converted: self.is_converted,
        };
        self.open = Some(Open { commit, origin, steps: 0, done });
        Ok(())
    }

    /// Counts the next step. Returns false if the ledger has it already.
    fn next_step(&mut self) -> Result<bool> {
        let place = self.place();
        let open = self.open.as_mut().ok_or_else(no_transaction)?;
        open.steps += 1;
        if open.steps <= open.done {
            return Ok(false);
        }
        // The ledger has passed this LSN, and saw no such transaction.
        if open.commit.lsn < place.lsn {
            return Err(diverged(open.commit.lsn));
        }
        self.writer.batch.move_to(Place {
            last: Some(open.commit),
            done: Some(open.steps - 1),
            ..place
        });
        Ok(true)
    }

    fn origin(&self) -> Result<&Origin> {
        self.open.as_ref().map(|open| &open.origin).ok_or_else(no_transaction)
    }

    /// Adds entries of the current step. With `ends`, the ledger then has the step.
    async fn add(&mut self, step: Step, ends: bool) -> Result<()> {
        update_known(&mut self.known, &step.entries);
        let bad = step.entries.iter().filter(|entry| entry.metadata.contains_key(BAD_BYTES));
        for line in step.findings.iter().map(ToString::to_string).chain(bad.map(bad_bytes_warning))
        {
            self.findings_said = self.findings_said.saturating_add(1);
            if self.findings_said <= FINDINGS_SAID_MAX {
                (self.connector.say)(&line);
            }
        }
        let done = self.place().done.map(|done| done + u64::from(ends));
        self.writer.add(step.entries, &step.findings, Place { done, ..self.place() }).await
    }

    async fn delete(&mut self, key: Vec<u8>) -> Result<()> {
        self.add(Step { entries: vec![Entry::tombstone(key)], ..Step::default() }, false).await
    }

    /// Returns false if the change must be tried again, because the schema has changed.
    async fn change(&mut self, change: &Change) -> Result<bool> {
        let layout = self.tables.layout(change.oid);
        let Commit { transaction, lsn, .. } = self.open.as_ref().ok_or_else(no_transaction)?.commit;
        if let Some(layout) = &layout
            && self.tables.meet_labels(layout, change, transaction, &mut self.writer).await?
        {
            return Ok(false);
        }
        let mut row = layout.as_ref().and_then(|layout| RowChange::new(layout, change));
        for is_first in [true, false] {
            if !self.next_step()? {
                continue;
            }
            let mut step = Step::default();
            if let Some(row) = &mut row {
                self.fetch(row.keys()).await?;
                row.choose_keys(&self.known);
                if let Some((key, layout)) = row.attached_key(&self.known).zip(layout.as_deref()) {
                    self.recall_erasure(key.into(), change.oid, layout).await?;
                }
                step = if is_first {
                    let check = row.check(&self.known, self.origin()?);
                    let open = self.open.as_mut().ok_or_else(no_transaction)?;
                    // The stream says nothing of some migrations, such as a renamed value of an enum.
                    if !check.findings.is_empty()
                        && self.tables.catch_up(open.commit.transaction, &mut self.writer).await?
                    {
                        open.steps -= 1;
                        return Ok(false);
                    }
                    self.connector.options.metrics.counts().changes += 1;
                    if row.lacks_old_row() {
                        self.tables.meet_unchecked(change.oid, lsn, &mut self.writer).await?;
                    }
                    self.add(check, false).await?;
                    row.arrive(&self.known, self.origin()?)
                } else {
                    row.leave(&self.known, self.origin()?)
                };
            } else if self.tables.is_copied(change.oid) {
                self.tables
                    .give_up(change.oid, "a change lacks the columns of its key", &mut self.writer)
                    .await?;
            }
            if step.gives_up {
                (step, row) = (Step::default(), None);
                self.tables
                    .give_up(change.oid, "several rows share a key", &mut self.writer)
                    .await?;
            }
            if !step.unknown_columns.is_empty() {
                self.tables.read_again(change.oid, &step.unknown_columns, &mut self.writer).await?;
            }
            self.add(step, true).await?;
        }
        Ok(true)
    }

    /// Lets the key of a row that has come with a partition count as erased, if it was erased before its tombstone. Asks
    /// about the changes that wait, too.
    async fn recall_erasure(&mut self, key: Vec<u8>, oid: u32, layout: &Layout) -> Result<()> {
        let Connector { client, name, .. } = *self.connector;
        if !self.were_erased.contains_key(&key) {
            let waiting = self.queue.iter().filter_map(|(event, _)| match event {
                Event::Change(change) if change.oid == oid => {
                    RowChange::new(layout, change)?.attached_key(&self.known).map(Vec::from)
                }
                _ => None,
            });
            let keys = Vec::from_iter([key.clone()].into_iter().chain(waiting).take(KEYS_GET_MAX));
            let replaced =
                self.tables.schema.table(oid).map_or(&[][..], |table| &table.work.replaces);
            let erased = ErasedRows::new(layout, replaced, name).among(client, &keys).await?;
            self.were_erased.extend(keys.into_iter().zip(erased));
        }
        if self.were_erased.get(&key) == Some(&true) {
            self.known.insert(key, Value::Erased(Erased { index: 0, by: None, is_deleted: true }));
        }
        Ok(())
    }

    /// Reads the values of `keys`, and in the same request those for the changes that wait.
    async fn fetch(&mut self, mut keys: Vec<String>) -> Result<()> {
        if keys.iter().all(|key| self.known.contains_key(key.as_bytes())) {
            return Ok(());
        }
        let (needed, mut listed) = (keys.len(), keys.iter().cloned().collect::<HashSet<_>>());
        for (event, _) in &self.queue {
            let Event::Change(change) = event else { continue };
            let layout = self.tables.layout(change.oid);
            let row = layout.as_ref().and_then(|layout| RowChange::new(layout, change));
            keys.extend(
                row.iter().flat_map(RowChange::keys).filter(|key| listed.insert(key.clone())),
            );
            if keys.len() >= KEYS_GET_MAX {
                break;
            }
        }
        self.known.clear();
        self.were_erased.clear();
        while self.known.len() < needed {
            let rest = &keys[self.known.len()..];
            let values = self.values.first(self.connector.client, rest, None).await?;
            let values = values.into_iter().map(Value::into_text);
            self.known.extend(rest.iter().map(|key| key.clone().into_bytes()).zip(values));
        }
        update_known(&mut self.known, self.writer.batch.entries());
        Ok(())
    }

    /// Two steps: a version of the table's own key says when and by whom, and each row gets a tombstone.
    async fn truncate(&mut self, oid: u32) -> Result<()> {
        let Connector { client, name, .. } = *self.connector;
        let table = self.tables.schema.table(oid).filter(|table| table.is_copied).cloned();
        if self.next_step()? {
            let origin = self.origin()?;
            let note = |directory| origin.put(name.key(directory), "{}".to_owned(), "truncate");
            let entries = table.iter().map(|table| note(&table.directory)).collect();
            self.add(Step { entries, ..Step::default() }, true).await?;
        }
        if !self.next_step()? {
            return Ok(());
        }
        if let Some(prefix) = table.map(|table| table.prefix(name)) {
            // Keys that are not yet appended are missing in the ledger's list, or are deleted by now.
            let waiting = self
                .writer
                .batch
                .entries()
                .filter(|entry| entry.key.starts_with(prefix.as_bytes()));
            let waiting: BTreeMap<_, _> =
                waiting.map(|entry| (entry.key.clone(), entry.value.is_some())).collect();
            let mut keys = Keys::new(&prefix);
            let mut page = keys.next_page(client).await?;
            while !page.is_empty() {
                for key in page.into_iter().filter(|key| !waiting.contains_key(key)) {
                    // Crash here: the step is not done, and the next connector deletes the keys that are left.
                    self.delete(key).await?;
                }
                page = keys.next_page(client).await?;
            }
            for (key, _) in waiting.into_iter().filter(|(_, has_value)| *has_value) {
                self.delete(key).await?;
            }
        }
        self.add(Step::default(), true).await
    }
}

fn update_known<'a>(known: &mut Known, entries: impl IntoIterator<Item = &'a Entry>) {
    for entry in entries {
        if let Some(known) = known.get_mut(&entry.key) {
            *known = entry.value.clone().into();
        }
    }
}

fn or_nothing<T>(read: Result<Option<T>>) -> Result<Option<T>> {
    match read {
        Err(Error { kind: ErrorKind::Input, .. }) => Ok(None),
        read => read,
    }
}

fn no_transaction() -> Error {
    Error::protocol("a change comes outside a transaction")
}

fn diverged(lsn: Lsn) -> Error {
    broken(format!(
        "at {lsn} the database has another transaction than the ledger: it was restored"
    ))
}
