//! Applies events to the rows so far, and refuses an event that contradicts them.
//!
//! With a deferrable primary key, two rows may share a key inside a transaction: `SET id = id + 1` moves row 1 onto
//! row 2 before it moves row 2. So a row that lands on a taken key waits until the other has left.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};

use super::options::Options;
use super::record::{Record, difference, parse_record, to_json};
use super::tables::{Name, Tables};
use crate::conversion::{Conversion, Entry, JSON};
use crate::error::{Error, Result};
use crate::key_table::KeyTable;
use crate::scratch::{Chain, Link};
use crate::text::{json_string, shown};

/// Memory for the rows that wait for their key.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// Memory in which the keys of a TRUNCATE are sorted.
const SORTED_BYTES_MAX: usize = 64 << 20;
/// What a row or a text costs in memory, beside its bytes.
const OVERHEAD: usize = 64;
const GAPS_HINT: &str =
    "if some changes have no event, as after ALTER TABLE or in a filtered export: --gaps";

pub(super) struct Event<'a> {
    pub(super) line: u64,
    /// The same for the events of one transaction.
    pub(super) transaction: &'a str,
    /// The same for the events of one statement; empty if the audit table does not say.
    pub(super) statement: &'a str,
    pub(super) metadata: &'a [(&'a str, &'a str)],
}

/// What the file has shown of a key.
#[derive(Clone, Copy, Default)]
struct Slot {
    /// The row in [`Replay::rows`]; empty after its deletion.
    row: Link,
    /// Of the last event.
    line: u64,
    /// Not zero if an update in this transaction moved the row here, and the file knew nothing of the key before.
    /// A row from before the file may still have to leave.
    moved_in: u64,
    /// A hash of the last event's statement.
    statement: u64,
}

impl Slot {
    fn from_numbers([offset, length, line, moved_in, statement]: [u64; 5]) -> Slot {
        Slot { row: Link { offset, length }, line, moved_in, statement }
    }

    fn is_live(&self) -> bool {
        self.row.length > 0
    }
}

/// A row and where it goes.
struct Version {
    table: usize,
    /// The key without the table's name.
    key: String,
    identity: String,
    value: String,
}

struct Waiting {
    version: Version,
    line: u64,
    transaction: String,
    metadata: Vec<(String, String)>,
}

impl Waiting {
    fn bytes(&self) -> usize {
        self.version.value.len() + 3 * self.version.key.len() + 3 * OVERHEAD * self.metadata.len()
    }
}

pub(super) struct Replay<'a> {
    gaps: bool,
    conversion: &'a mut Conversion,
    tables: Tables<'a>,
    slots: KeyTable<5>,
    /// Key, identity and value of each version, chained by table.
    rows: Chain,
    /// By identity. A third row on one key is refused.
    waiting: BTreeMap<String, Waiting>,
    waiting_bytes: usize,
    transactions: RandomState,
    contradictions: u64,
    /// Versions that stopped waiting because their row changed again.
    left_out: u64,
}

impl<'a> Replay<'a> {
    pub(super) fn new(options: &'a Options, conversion: &'a mut Conversion) -> Replay<'a> {
        Replay {
            gaps: options.gaps,
            conversion,
            tables: Tables::new(options),
            slots: KeyTable::default(),
            rows: Chain::new(),
            waiting: BTreeMap::new(),
            waiting_bytes: 0,
            transactions: RandomState::new(),
            contradictions: 0,
            left_out: 0,
        }
    }

    /// The event's table. If the event shows that a name has changed, the rows move first.
    pub(super) fn table(
        &mut self,
        event: &Event<'_>,
        (schema, table): (&str, &str),
        oid: &str,
    ) -> Result<usize> {
        let name = Name { schema: schema.to_owned(), table: table.to_owned() };
        let found = self.tables.find(&name, oid)?;
        // The audit table has no event for these changes, so it has no author either.
        let metadata = |operation| {
            let kept = event.metadata.iter().filter(|(name, _)| matches!(*name, "event" | "time"));
            kept.copied().chain([("operation", operation)]).collect::<Vec<_>>()
        };
        if let Some(other) = found.displaces {
            self.write_all(other, &metadata("drop"), true)?;
            self.tables.all[other].displaced = Some(event.line);
        }
        if found.renamed {
            let old = self.tables.all[found.table].name.full();
            if self.tables.all[found.table].displaced.is_none() {
                self.write_all(found.table, &metadata("rename"), true)?;
            }
            self.tables.rename(found.table, &name)?;
            self.write_all(found.table, &metadata("rename"), false)?;
            self.conversion.note(format!(
                "warning: {} became {} before line {}; the rows that this file knows have moved",
                shown(&old),
                shown(&name.full()),
                event.line
            ));
        }
        Ok(found.table)
    }

    /// An event without a row.
    pub(super) fn statement(
        &mut self,
        event: &Event<'_>,
        table: usize,
        text: &str,
        truncates: bool,
    ) -> Result<()> {
        let value = to_json(&Record::from([("statement".to_owned(), json_string(text))]));
        self.write(table, "", &value, event.metadata, false)?;
        if !truncates {
            return Ok(());
        }
        for table in self.tables.truncated(table, event.line) {
            self.settle_all(Some(table))?;
            self.each_row(table, &mut |replay, version| {
                replay.write(table, &version.key, "null", event.metadata, true)?;
                replay.clear(&version, event.line)
            })?;
            self.tables.all[table].last_row = Link::default();
        }
        Ok(())
    }

    /// An insert has no `old` row, a delete no `new` one.
    pub(super) fn change(
        &mut self,
        event: &Event<'_>,
        table: usize,
        old: Option<&Record>,
        new: Option<&Record>,
    ) -> Result<()> {
        let mut version = |row| {
            let (key, identity) = self.tables.key(table, row)?;
            Ok(Version { table, key, identity, value: to_json(row) })
        };
        let new = new.map(&mut version).transpose()?;
        let old = old.map(|row| version(row).map(|version| (version, row))).transpose()?;
        for version in old.iter().map(|(version, _)| version).chain(&new) {
            if self
                .waiting
                .get(&version.identity)
                .is_some_and(|other| other.transaction != event.transaction)
            {
                self.settle(&version.identity)?;
            }
        }
        let is_update = old.is_some();
        let new = match old {
            Some((old, row)) => self.leave(event, old, row, new)?,
            None => new,
        };
        new.map_or(Ok(()), |new| self.land(event, new, is_update))
    }

    /// Takes the old row from its key. Returns the new row, unless that has taken its place.
    fn leave(
        &mut self,
        event: &Event<'_>,
        mut old: Version,
        row: &Record,
        new: Option<Version>,
    ) -> Result<Option<Version>> {
        let is_this_row = |version: &Version| -> Result<bool> {
            Ok(difference(row, &parse_record(&version.value)?).is_none())
        };
        let slot = self.slot(&old.identity)?;
        if let Some((waiting, slot)) = self.waiting.get(&old.identity).zip(slot)
            && is_this_row(&waiting.version)?
            // Of two equal rows the first leaves, so that both get their versions.
            && !is_this_row(&self.stored(old.table, slot.row)?.1)?
        {
            // The key was never this row's in the ledger.
            self.stop_waiting(&old.identity);
            self.left_out += 1;
            return Ok(new);
        }
        match slot {
            None => self.tables.all[old.table].has_older_rows = true,
            Some(slot) if !slot.is_live() => {
                let found = format!("a row that line {} deleted", slot.line);
                self.contradiction(old.table, &old.key, found)?;
            }
            Some(slot) => {
                let (_, held) = self.stored(old.table, slot.row)?;
                // A time in the key keeps the zone in which the file showed it first.
                old.key.clone_from(&held.key);
                let column = match held.value == old.value {
                    true => None,
                    false => difference(row, &parse_record(&held.value)?),
                };
                if column.is_some() && slot.moved_in == self.mark(event) {
                    self.write(old.table, &old.key, &old.value, event.metadata, true)?;
                    self.put(&held, event, 0)?;
                    return Ok(new);
                }
                // After `SET id = id + 1`, "1 to 2, 2 to 3" is two equal rows. After two updates it is one row.
                if slot.moved_in == self.mark(event)
                    && slot.statement == self.transactions.hash_one(event.statement)
                    && self.tables.all[old.table].has_older_rows
                    && new.as_ref().is_some_and(|new| new.identity != old.identity)
                    && !self.gaps
                {
                    return Err(Error::input(format!(
                        "an update must show which row it moves, found the row of line {}, or an equal one that is older than this file",
                        slot.line
                    ))
                    .hint("export the table's events starting with its first row; if one row moved twice: --gaps"));
                }
                if let Some(column) = column {
                    let (column, line) = (shown(column), slot.line);
                    let found = format!("a row whose {column} is not what line {line} wrote");
                    self.contradiction(old.table, &old.key, found)?;
                }
            }
        }
        if let Some(new) = new.as_ref().filter(|new| new.identity == old.identity) {
            return self.put(&Version { value: new.value.clone(), ..old }, event, 0).map(|()| None);
        }
        self.write(old.table, &old.key, &old.value, event.metadata, true)?;
        self.clear(&old, event.line)?;
        self.admit(&old.identity)?;
        Ok(new)
    }

    fn land(&mut self, event: &Event<'_>, new: Version, moved: bool) -> Result<()> {
        match self.slot(&new.identity)? {
            None if moved => return self.put(&new, event, self.mark(event)),
            Some(slot) if slot.is_live() => self.settle(&new.identity)?,
            _ => return self.put(&new, event, 0),
        }
        let metadata =
            event.metadata.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let transaction = event.transaction.to_owned();
        let waiting =
            Waiting { version: new, line: event.line, transaction, metadata: metadata.collect() };
        self.waiting_bytes += waiting.bytes();
        self.waiting.insert(waiting.version.identity.clone(), waiting);
        match self.waiting_bytes > WAITING_BYTES_MAX {
            true => self.settle_all(None),
            false => Ok(()),
        }
    }

    fn stop_waiting(&mut self, identity: &str) -> Option<Waiting> {
        self.waiting.remove(identity).inspect(|waiting| self.waiting_bytes -= waiting.bytes())
    }

    /// Gives the key to the row that waits for it.
    fn admit(&mut self, identity: &str) -> Result<()> {
        let Some(mut waiting) = self.stop_waiting(identity) else {
            return Ok(());
        };
        if let Some(slot) = self.slot(identity)?.filter(Slot::is_live) {
            waiting.version.key = self.stored(waiting.version.table, slot.row)?.1.key;
        }
        let metadata: Vec<_> =
            waiting.metadata.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        self.put(
            &waiting.version,
            &Event { line: waiting.line, transaction: "", statement: "", metadata: &metadata },
            0,
        )
    }

    /// Ends the wait for a key that did not become free.
    fn settle(&mut self, identity: &str) -> Result<()> {
        let Some(Waiting { version, line, .. }) = self.waiting.get(identity) else {
            return Ok(());
        };
        let (line, table, key) = (*line, version.table, version.key.clone());
        let first = self.slot(identity)?.unwrap_or_default().line;
        let found = format!("a second row in line {line}, besides that of line {first}");
        self.contradiction(table, &key, found)?;
        self.admit(identity)
    }

    fn settle_all(&mut self, table: Option<usize>) -> Result<()> {
        let mut waiting: Vec<_> = (self.waiting.values())
            .filter(|waiting| table.is_none_or(|table| table == waiting.version.table))
            .map(|waiting| (waiting.line, waiting.version.identity.clone()))
            .collect();
        waiting.sort();
        waiting.iter().try_for_each(|(_, identity)| self.settle(identity))
    }

    fn contradiction(&mut self, table: usize, key: &str, found: String) -> Result<()> {
        self.contradictions += 1;
        if self.gaps {
            return Ok(());
        }
        let key = shown(&(self.tables.all[table].name.full() + key));
        Err(Error::input(format!("the key {key} must stand for one row, found {found}"))
            .hint(format!("{}; {GAPS_HINT}", self.tables.primary_key_hint(table))))
    }

    pub(super) fn finish(mut self) -> Result<()> {
        self.settle_all(None)?;
        if self.contradictions > 0 {
            self.conversion.record("contradictions", self.contradictions);
            self.conversion.note(format!(
                "warning: {} events contradict the rows before them; the later event counts",
                self.contradictions
            ));
        }
        if self.left_out > 0 {
            self.conversion.record("left_out", self.left_out);
            self.conversion.note(format!(
                "warning: {} versions were left out: inside their transaction, another row had the same key",
                self.left_out
            ));
        }
        self.tables.finish()?.into_iter().for_each(|warning| self.conversion.note(warning));
        Ok(())
    }

    fn mark(&self, event: &Event<'_>) -> u64 {
        self.transactions.hash_one(event.transaction) | 1
    }

    fn slot(&mut self, identity: &str) -> Result<Option<Slot>> {
        Ok(self.slots.get(identity.as_bytes()).map_err(Error::scratch)?.map(Slot::from_numbers))
    }

    fn set_slot(&mut self, version: &Version, slot: Slot) -> Result<()> {
        let numbers = [slot.row.offset, slot.row.length, slot.line, slot.moved_in, slot.statement];
        let earlier =
            self.slots.update(version.identity.as_bytes(), |_| numbers).map_err(Error::scratch)?;
        let rows = &mut self.tables.all[version.table].rows;
        *rows += u64::from(slot.is_live());
        *rows -= u64::from(earlier.is_some_and(|numbers| Slot::from_numbers(numbers).is_live()));
        Ok(())
    }

    fn stored(&mut self, table: usize, link: Link) -> Result<(Link, Version)> {
        let (previous, [key, identity, value]) = self.rows.get(link).map_err(Error::scratch)?;
        Ok((previous, Version { table, key, identity, value }))
    }

    fn put(&mut self, version: &Version, event: &Event<'_>, moved_in: u64) -> Result<()> {
        self.write(version.table, &version.key, &version.value, event.metadata, false)?;
        let last = &mut self.tables.all[version.table].last_row;
        *last = self
            .rows
            .push(*last, &[&version.key, &version.identity, &version.value])
            .map_err(Error::scratch)?;
        let row = *last;
        let statement = self.transactions.hash_one(event.statement);
        self.set_slot(version, Slot { row, line: event.line, moved_in, statement })
    }

    fn clear(&mut self, version: &Version, line: u64) -> Result<()> {
        self.set_slot(version, Slot { line, ..Slot::default() })
    }

    /// Writes or deletes all rows of a table under its present name.
    fn write_all(&mut self, table: usize, metadata: &[(&str, &str)], deleted: bool) -> Result<()> {
        self.settle_all(Some(table))?;
        self.each_row(table, &mut |replay, row| {
            replay.write(table, &row.key, &row.value, metadata, deleted)
        })
    }

    /// Visits the rows that exist, sorted by key as far as memory allows.
    fn each_row(
        &mut self,
        table: usize,
        visit: &mut dyn FnMut(&mut Self, Version) -> Result<()>,
    ) -> Result<()> {
        let mut link = self.tables.all[table].last_row;
        while link.length > 0 {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            while link.length > 0 && bytes < SORTED_BYTES_MAX {
                let (previous, version) = self.stored(table, link)?;
                if self.slot(&version.identity)?.is_some_and(|slot| slot.row == link) {
                    bytes += version.key.len() + OVERHEAD;
                    batch.push((version.key, link));
                }
                link = previous;
            }
            batch.sort_unstable_by(|one, other| one.0.cmp(&other.0));
            for (_, link) in batch {
                let (_, version) = self.stored(table, link)?;
                visit(self, version)?;
            }
        }
        Ok(())
    }

    fn write(
        &mut self,
        table: usize,
        key: &str,
        value: &str,
        metadata: &[(&str, &str)],
        deleted: bool,
    ) -> Result<()> {
        let name = &self.tables.all[table].name;
        self.conversion.add(&Entry {
            key: (name.full() + key).as_bytes(),
            origin: &[&name.schema, &name.table],
            value: value.as_bytes(),
            content_type: JSON,
            metadata,
            deleted,
        })
    }
}
