//! A ledger in memory.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::Range;

use scribe_client::wire::TRANSACTION_OPERATIONS_MAX;
use scribe_proof::{Opening, commitment};

use super::header;
use crate::sources::error::Error;
use crate::sources::ledger::{Commit, Commitment, Ledger, Order, Part, Transaction, Version};
use crate::sources::position::{Gap, Position};

const STREAM: &str = "audit/app";

type Hook = Box<dyn FnMut(bool) -> Result<(), Error>>;

#[derive(Default)]
pub(super) struct MemoryLedger {
    /// Key and value.
    entries: RefCell<Vec<(String, Vec<u8>)>>,
    /// The size after each transaction.
    pub(super) boundaries: RefCell<Vec<usize>>,
    /// The indexes of erased events.
    pub(super) erased: RefCell<BTreeSet<u64>>,
    /// How many receipts were asked for.
    pub(super) receipts: Cell<usize>,
    pub(super) requests: Cell<usize>,
    /// The token may not read the stream's values.
    pub(super) hides_events: Cell<bool>,
    /// The limits of a node's values, and of a proxy's requests.
    pub(super) value_length_max: Cell<Option<usize>>,
    pub(super) request_length_max: Cell<Option<usize>>,
    /// The next commit is appended, and its sender gets this error.
    pub(super) after_commit: RefCell<Option<Error>>,
    hook: RefCell<Option<Hook>>,
}

impl MemoryLedger {
    /// The hook is told whether the request is a commit.
    pub(super) fn before_each_request(
        &self,
        hook: impl FnMut(bool) -> Result<(), Error> + 'static,
    ) {
        *self.hook.borrow_mut() = Some(Box::new(hook));
    }

    /// Stops the sender at this commit, from 0, or at its next request if the commit `is_appended`.
    pub(super) fn kill_at(&self, commit: u32, is_appended: bool) {
        let mut commits = 0;
        self.before_each_request(move |is_commit| {
            let is_dead = commits > commit || commits == commit && is_commit && !is_appended;
            commits += u32::from(is_commit);
            if is_dead { Err(Error::Stopped) } else { Ok(()) }
        });
    }

    fn call_hook(&self, is_commit: bool) -> Result<(), Error> {
        self.requests.set(self.requests.get() + 1);
        self.hook.borrow_mut().as_mut().map_or(Ok(()), |hook| hook(is_commit))
    }

    pub(super) fn size(&self) -> usize {
        self.entries.borrow().len()
    }

    /// Goes back to the end of a transaction. Other writers then take the next indexes.
    pub(super) fn restore(&self, transactions: usize, others: usize) {
        self.boundaries.borrow_mut().truncate(transactions);
        let mut entries = self.entries.borrow_mut();
        entries.truncate(self.boundaries.borrow().last().copied().unwrap_or(0));
        entries.extend(vec![("other".to_owned(), Vec::new()); others]);
    }

    pub(super) fn erase(&self, is_matched: impl Fn(&str) -> bool) {
        for ((key, value), index) in self.entries.borrow().iter().zip(0..) {
            if key == STREAM && is_matched(&String::from_utf8_lossy(value)) {
                self.erased.borrow_mut().insert(index);
            }
        }
    }

    /// Changes the records of all sources, as to what an earlier release wrote.
    pub(super) fn rewrite_records(&self, old: &str, new: &str) {
        for (_, value) in self.entries.borrow_mut().iter_mut().filter(|entry| entry.0 != STREAM) {
            *value = str::from_utf8(value).unwrap().replace(old, new).into_bytes();
        }
    }

    pub(super) fn values(&self, key: &str) -> Vec<Vec<u8>> {
        self.entries
            .borrow()
            .iter()
            .filter(|entry| entry.0 == key)
            .map(|entry| entry.1.clone())
            .collect()
    }

    pub(super) fn events(&self) -> Vec<String> {
        self.values(STREAM)
            .iter()
            .map(|value| String::from_utf8_lossy(value).into_owned())
            .collect()
    }

    pub(super) fn gaps(&self) -> Vec<Gap> {
        let decode = |value: &Vec<u8>| serde_json::from_slice(value).unwrap();
        self.values(&header().gaps_key()).iter().map(decode).collect()
    }

    /// Each version of each position: its number, itself, and the events of its transaction.
    pub(super) fn positions(&self) -> Vec<(usize, Position, Vec<String>)> {
        let entries = self.entries.borrow();
        let version = |(index, (key, value)): (usize, &(String, Vec<u8>))| {
            let number = key.strip_prefix(&header().prefix())?.parse().ok()?;
            let position = header().decode_position(key, index as u64, Some(value)).unwrap();
            let events = &entries[index - position.batch.entries() as usize..index];
            Some((
                number,
                position,
                events.iter().map(|entry| String::from_utf8(entry.1.clone()).unwrap()).collect(),
            ))
        };
        entries.iter().enumerate().filter_map(version).collect()
    }

    fn newest(&self, key: &str) -> Option<Version> {
        let entries = self.entries.borrow();
        let index = entries.iter().rposition(|entry| entry.0 == key)?;
        Some(Version { index: index as u64, value: Some(entries[index].1.clone()) })
    }
}

fn refusal() -> scribe_client::Error {
    let problem = r#"{"type":"","title":"","status":403,"code":"forbidden","detail":""}"#;
    scribe_client::Error::Server(serde_json::from_str(problem).unwrap())
}

impl Ledger for MemoryLedger {
    fn source_names(&self) -> Result<Vec<String>, Error> {
        Ok(vec![header().name])
    }

    fn latest(&self, keys: &[String]) -> Result<Vec<Option<Version>>, Error> {
        self.call_hook(false)?;
        // Positions have no holes, so no key after an absent one has a version.
        let found = keys.iter().map_while(|key| self.newest(key)).map(Some);
        Ok(found.chain(std::iter::repeat(None)).take(keys.len()).collect())
    }

    fn history(
        &self,
        key: &str,
        indexes: Range<u64>,
        order: Order,
        limit: u64,
    ) -> Result<Vec<Version>, Error> {
        self.call_hook(false)?;
        if key == STREAM && self.hides_events.get() {
            return Err(Error::Ledger(refusal()));
        }
        let entries = self.entries.borrow();
        if indexes.end > entries.len() as u64 {
            return Err(Error::Outdated);
        }
        let boundaries = self.boundaries.borrow();
        let end = boundaries.iter().rfind(|size| **size as u64 <= indexes.end).unwrap_or(&0);
        let own = (indexes.start..*end as u64).filter(|index| entries[*index as usize].0 == key);
        let is_visible = |index: &u64| !self.erased.borrow().contains(index);
        let value = |index: u64| is_visible(&index).then(|| entries[index as usize].1.clone());
        let mut versions: Vec<_> =
            own.map(|index| Version { index, value: value(index) }).collect();
        if order == Order::NewestFirst {
            versions.reverse();
        }
        versions.truncate(limit as usize);
        Ok(versions)
    }

    fn commitments(&self, indexes: &[u64]) -> Result<Vec<Option<Commitment>>, Error> {
        if indexes.is_empty() {
            return Ok(Vec::new());
        }
        self.call_hook(false)?;
        self.receipts.set(self.receipts.get() + indexes.len());
        let entries = self.entries.borrow();
        let of = |index: &u64| {
            let (_, value) = entries
                .get(*index as usize)
                .filter(|entry| entry.0 == STREAM)
                .ok_or(Error::Outdated)?;
            if self.erased.borrow().contains(index) {
                return Ok(None);
            }
            let opening = Opening { salt: u128::from(*index).to_be_bytes(), metadata: Vec::new() };
            Ok(Some(Commitment::Stored {
                hash: commitment(&opening.salt, &opening.metadata, value),
                opening,
            }))
        };
        indexes.iter().map(of).collect()
    }

    fn commit(
        &self,
        transaction: &Transaction<'_>,
        meanwhile: &mut dyn FnMut(),
    ) -> Result<Commit, Error> {
        self.call_hook(true)?;
        meanwhile();
        let mut added = Vec::new();
        for Part { gap, keys, entries, record } in &transaction.parts {
            added.extend(gap.clone());
            added.extend(keys.iter().map(|put| (put.key.clone(), put.value.clone())));
            added.extend(entries.iter().map(|entry| (STREAM.to_owned(), entry.value.to_vec())));
            added.push((record.key.clone(), record.value.clone()));
        }
        assert!(added.len() < TRANSACTION_OPERATIONS_MAX);
        let lengths = || added.iter().map(|(_, value)| value.len());
        if self.request_length_max.get().is_some_and(|most| lengths().sum::<usize>() > most) {
            return Ok(Commit::TooLarge(refusal()));
        }
        if self.value_length_max.get().is_some_and(|most| lengths().any(|length| length > most)) {
            return Ok(Commit::ValueTooLong(refusal()));
        }
        let index_of = |key: &str| self.newest(key).map(|version| version.index);
        let mut puts = transaction.parts.iter().flat_map(|it| it.keys.iter().chain([&it.record]));
        if puts.any(|put| index_of(&put.key) != put.if_index)
            || transaction.check.as_ref().is_some_and(|(key, index)| index_of(key) != Some(*index))
        {
            return Err(Error::Outdated);
        }
        let mut entries = self.entries.borrow_mut();
        entries.extend(added);
        self.boundaries.borrow_mut().push(entries.len());
        self.after_commit.take().map_or(Ok(Commit::Appended(entries.len() as u64 - 1)), Err)
    }
}
