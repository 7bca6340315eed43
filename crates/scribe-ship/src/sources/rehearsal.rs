//! The ledger of a dry run: it reads from the real ledger, and keeps each write in memory.
//!
//! The sender itself runs on it, so a dry run cannot decide differently from the run. Of an event, only its private
//! hash is kept, and of a row with a key also its digest.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::ops::Range;

use super::equality::{RowDigest, digest_of};
use super::error::Error;
use super::ledger::{Commit, Commitment, Ledger, Order, Part, StoredEvent, Transaction, Version};
use super::private_hash::private_hash;

/// The index of the first entry in memory. No real ledger reaches it.
const FIRST_INDEX: u64 = 1 << 62;

pub(super) struct Rehearsal<'a> {
    ledger: &'a dyn Ledger,
    /// A size that the real ledger is known to have, and that covers each record that the sender has read.
    real_size: Cell<u64>,
    /// The private hash of each entry in memory.
    hashes: RefCell<Vec<u64>>,
    /// The digest of each row in memory that has a key, by its index.
    digests: RefCell<HashMap<u64, RowDigest>>,
    /// The versions in memory of each key under `sources/`, oldest first.
    pub(super) records: RefCell<HashMap<String, Vec<Version>>>,
}

impl Rehearsal<'_> {
    pub(super) fn new(ledger: &dyn Ledger) -> Rehearsal<'_> {
        Rehearsal {
            ledger,
            real_size: Cell::new(0),
            hashes: RefCell::default(),
            digests: RefCell::default(),
            records: RefCell::default(),
        }
    }

    fn append(&self, key: Option<&str>, value: &[u8]) -> u64 {
        let index = FIRST_INDEX + self.hashes.borrow().len() as u64;
        self.hashes.borrow_mut().push(private_hash(value));
        if let Some(key) = key {
            let version = Version { index, value: Some(value.to_vec()) };
            self.records.borrow_mut().entry(key.to_owned()).or_default().push(version);
        }
        index
    }
}

impl Ledger for Rehearsal<'_> {
    fn source_names(&self) -> Result<Vec<String>, Error> {
        self.ledger.source_names()
    }

    fn latest(&self, keys: &[String]) -> Result<Vec<Option<Version>>, Error> {
        let real = self.ledger.latest(keys)?;
        let sizes = real.iter().flatten().map(|version| version.index + 1);
        self.real_size.set(sizes.fold(self.real_size.get(), u64::max));
        let unsent = |key: &String| self.records.borrow().get(key)?.last().cloned();
        Ok(keys.iter().zip(real).map(|(key, real)| unsent(key).or(real)).collect())
    }

    fn history(
        &self,
        key: &str,
        indexes: Range<u64>,
        order: Order,
        limit: u64,
    ) -> Result<Vec<Version>, Error> {
        let records = self.records.borrow();
        let unsent = records.get(key).into_iter().flatten();
        let unsent = unsent.filter(|version| indexes.contains(&version.index)).cloned();
        let real = indexes.start..indexes.end.min(self.real_size.get());
        let real = match real.is_empty() {
            true => Vec::new(),
            false => self.ledger.history(key, real, order, limit)?,
        };
        // A page of real versions may be incomplete, so no version in memory can follow it.
        Ok(match order {
            Order::OldestFirst if !real.is_empty() => real,
            Order::OldestFirst => unsent.take(limit as usize).collect(),
            Order::NewestFirst => unsent.rev().chain(real).take(limit as usize).collect(),
        })
    }

    fn commitments(&self, indexes: &[u64]) -> Result<Vec<Option<Commitment>>, Error> {
        let real = Vec::from_iter(indexes.iter().copied().filter(|index| *index < FIRST_INDEX));
        let mut real = self.ledger.commitments(&real)?.into_iter();
        let commitment = |index: &u64| match index.checked_sub(FIRST_INDEX) {
            Some(place) => Some(Commitment::Unsent(self.hashes.borrow()[place as usize])),
            None => real.next().flatten(),
        };
        Ok(indexes.iter().map(commitment).collect())
    }

    fn digests(
        &self,
        stream: &str,
        rows: &[&StoredEvent],
        _: u64,
    ) -> Result<Vec<RowDigest>, Error> {
        let (real, unsent) = rows.split_at(rows.partition_point(|it| it.place.index < FIRST_INDEX));
        // The run would read the unsent rows, too, and be refused if it may not.
        self.ledger.history(stream, 0..self.real_size.get(), Order::OldestFirst, 1)?;
        let mut digests = self.ledger.digests(stream, real, self.real_size.get())?;
        digests.extend(unsent.iter().map(|row| self.digests.borrow()[&row.place.index]));
        Ok(digests)
    }

    fn commit(&self, transaction: &Transaction<'_>, _: &mut dyn FnMut()) -> Result<Commit, Error> {
        let mut last = 0;
        for Part { gap, keys, entries, record } in &transaction.parts {
            gap.iter().for_each(|(key, value)| _ = self.append(Some(key), value));
            keys.iter().for_each(|put| _ = self.append(Some(&put.key), &put.value));
            for entry in entries {
                let index = self.append(None, entry.value);
                self.digests
                    .borrow_mut()
                    .extend(keys.as_ref().map(|_| (index, digest_of(entry.value))));
            }
            last = self.append(Some(&record.key), &record.value);
        }
        Ok(Commit::Appended(last))
    }
}
