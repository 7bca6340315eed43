//! Appends to the ledger, always on condition that no other writer has moved the position.

use scribe_client::wire::Operation;
use scribe_client::{Client, ErrorCode, Wait};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::batch::{Batch, Cutting, Entry};
use super::metrics::{Metrics, now_us};
use crate::error::{Error, Result};
use crate::name::Name;
use crate::position::{FINDINGS, Finding, POSITION, Place, Position};

/// Transactions of a copy that are on their way at once.
const COPIES_MAX: usize = 3;

pub(super) struct Writer {
    client: Client,
    name: Name,
    metrics: Metrics,
    /// The position in the ledger, its leaf index, and when it was written.
    pub saved: Position,
    index: Option<u64>,
    pub saved_at: Instant,
    pub batch: Batch,
    copies: JoinSet<Result<u64>>,
}

impl Writer {
    pub(super) fn new(
        client: &Client,
        name: &Name,
        metrics: &Metrics,
        saved: Position,
        index: Option<u64>,
    ) -> Writer {
        Writer {
            client: client.clone(),
            name: name.clone(),
            metrics: metrics.clone(),
            batch: Batch::new(saved.place),
            saved,
            index,
            saved_at: Instant::now(),
            copies: JoinSet::new(),
        }
    }

    /// The tree size after the position that was written last.
    pub(super) fn tree_size(&self) -> u64 {
        self.index.map_or(0, |index| index + 1)
    }

    /// Adds entries that go into the ledger together, with the findings about them. `place` is the place after them.
    pub(super) async fn add(
        &mut self,
        mut step: Vec<Entry>,
        findings: &[Finding],
        mut place: Place,
    ) -> Result<()> {
        step.extend(findings.iter().map(|finding| Entry::json(self.name.key(FINDINGS), finding)));
        place.findings += findings.len() as u64;
        for finding in findings {
            if finding.needs_decision {
                place.findings_to_decide += 1;
            } else {
                place.findings_to_decide = 0;
                self.metrics.counts().suspected_us = Some(now_us());
            }
        }
        while !self.batch.has_capacity(&step) {
            self.flush().await?;
        }
        self.batch.push(step, place);
        // A large row leaves at once, so that memory holds only one.
        while self.batch.is_full() {
            self.flush().await?;
        }
        Ok(())
    }

    /// Appends one cut of the batch, and the position after it.
    pub(super) async fn flush(&mut self) -> Result<()> {
        self.flush_until(Wait::Appended).await
    }

    /// As [`Self::flush`], and waits for more than the append.
    pub(super) async fn flush_until(&mut self, wait: Wait) -> Result<()> {
        let Cutting { entries, mut parts, place } = self.batch.cut();
        // The tombstone that spells the position.
        parts.push((place.lsn, 1));
        let position = Position { place, parts, ..self.saved.clone() };
        let entries = entries.into_iter().chain(Entry::spelled(&self.name, &position));
        let mut operations: Vec<Operation> = entries.map(Entry::into_operation).collect();
        if let Some(Operation::Put(put)) = operations.last_mut() {
            (put.if_index, put.if_absent) = (self.index, self.index.is_none());
        }
        // Crash here: the ledger has the entries and their position, or neither. A request that arrives after the next
        // connector's first write fails its condition.
        self.index = Some(send(self.client.clone(), operations, wait).await?);
        (self.saved, self.saved_at) = (position, Instant::now());
        let mut counts = self.metrics.counts();
        counts.findings = place.findings;
        counts.findings_to_decide = place.findings_to_decide;
        if let Some(last) = place.last {
            counts.complete_up_to(last.time_us);
        }
        Ok(())
    }

    /// Appends all of the batch, and the position even if it has not moved.
    pub(super) async fn flush_all(&mut self) -> Result<()> {
        loop {
            self.flush().await?;
            if self.batch.entries().next().is_none() && self.saved.place == self.batch.place {
                return Ok(());
            }
        }
    }

    /// Adds the entries of one key of a copy. A copy does not move the position, and the order of its keys is free.
    pub(super) async fn copy(&mut self, step: Vec<Entry>) -> Result<()> {
        if !self.batch.has_capacity(&step) {
            self.send_copies(COPIES_MAX - 1).await?;
        }
        self.batch.push(step, self.batch.place);
        match self.batch.is_full() {
            true => self.send_copies(0).await,
            false => Ok(()),
        }
    }

    /// Sends the batch of a copy, and waits until at most `left` transactions are on their way.
    pub(super) async fn send_copies(&mut self, left: usize) -> Result<()> {
        let mut operations: Vec<Operation> =
            self.batch.cut().entries.into_iter().map(Entry::into_operation).collect();
        if !operations.is_empty() {
            operations.push(Operation::check_index(
                self.name.key(POSITION),
                self.index.unwrap_or_default(),
            ));
            self.copies.spawn(send(self.client.clone(), operations, Wait::Appended));
        }
        while self.copies.len() > left
            && let Some(sent) = self.copies.join_next().await
        {
            sent.map_err(Error::other)??;
        }
        Ok(())
    }
}

/// Returns the leaf index of the last entry.
async fn send(client: Client, operations: Vec<Operation>, wait: Wait) -> Result<u64> {
    let response = client.transaction(operations).wait(wait).send().await.map_err(Error::from);
    let response = response.map_err(|error| match error.ledger_code() {
        Some(ErrorCode::ValueTooLarge) => {
            error.hint("--row-length-max says how long a value the ledger takes")
        }
        _ => error,
    })?;
    let last = response.entries.last().map(|entry| entry.index);
    last.ok_or_else(|| Error::other("the ledger names no entry of a transaction"))
}
