//! Any number of writes, verified a part at a time.

use std::collections::{BTreeMap, VecDeque};

use futures::stream::{self, BoxStream, Fuse, StreamExt as _};
use futures::{FutureExt as _, Stream};

use super::writes::{Sent, Told};
use super::{VerifyingClient, Written};
use crate::client::{Line, random_key};
use crate::code::ErrorCode;
use crate::error::Error;
use crate::wire::{BulkChange, BulkLine, Problem, RECEIPTS_MAX};

/// A part is shorter than this, in bytes, unless it has one line: nginx's default limit for a request body.
const PART_LENGTH_MAX: usize = 1_024 * 1_024;

/// What became of one line of [`VerifyingClient::bulk_verified`]: its entry, or why the node refused it.
pub type LineOutcome = Result<Written, Box<Problem>>;

impl VerifyingClient {
    /// Appends puts and deletes in their order, and yields an outcome for each line. The lines are no transaction: a
    /// refused one does not stop the others. Each entry is verified as [`VerifyingClient::put_verified`] does it.
    ///
    /// The client sends a line again if that is needed, and the ledger appends it once. The stream ends after an error.
    /// After [`Error::OutcomeUnknown`], repeat lines without an outcome only if you gave them idempotency keys.
    pub fn bulk_verified(
        &self,
        lines: impl Stream<Item = BulkLine<'static>> + Send + 'static,
    ) -> BoxStream<'static, Result<LineOutcome, Error>> {
        self.upload_verified(lines, false)
    }

    /// As [`Self::bulk_verified`], but faster: while it verifies a part of up to 1,000 lines, it sends the next part if
    /// lines are ready. So after an error, or if you stop reading, lines of two parts may be appended without an outcome.
    pub fn bulk_verified_ahead(
        &self,
        lines: impl Stream<Item = BulkLine<'static>> + Send + 'static,
    ) -> BoxStream<'static, Result<LineOutcome, Error>> {
        self.upload_verified(lines, true)
    }

    fn upload_verified(
        &self,
        lines: impl Stream<Item = BulkLine<'static>> + Send + 'static,
        sends_ahead: bool,
    ) -> BoxStream<'static, Result<LineOutcome, Error>> {
        let upload = Upload {
            verifying: self.clone(),
            lines: lines.boxed().fuse(),
            waiting: None,
            ahead: None,
            sends_ahead,
            ready: VecDeque::new(),
            has_failed: false,
        };
        let outcomes = stream::unfold(upload, |mut upload| async move {
            if upload.ready.is_empty()
                && !upload.has_failed
                && let Err(error) = upload.next_part().await
            {
                upload.has_failed = true;
                upload.ready.push_back(Err(error));
            }
            upload.ready.pop_front().map(|outcome| (outcome, upload))
        });
        outcomes.boxed()
    }
}

struct Upload {
    verifying: VerifyingClient,
    lines: Fuse<BoxStream<'static, BulkLine<'static>>>,
    /// A line that did not fit into the last part.
    waiting: Option<(Write, Line)>,
    /// The part that was uploaded while the last one was verified.
    ahead: Option<Part>,
    sends_ahead: bool,
    ready: VecDeque<Result<LineOutcome, Error>>,
    has_failed: bool,
}

/// A line as the caller gave it.
struct Write {
    given: BulkLine<'static>,
    sent: Sent,
}

impl Write {
    fn new(given: BulkLine<'static>) -> (Write, Line) {
        let sent = given.clone().operation().map(|operation| {
            let key = operation.key.into_owned();
            match operation.change {
                BulkChange::Delete => Sent { key, ..Sent::default() },
                BulkChange::Put { value, content_type, metadata } => Sent {
                    key,
                    value: Some(value.into_owned().into()),
                    content_type: content_type.unwrap_or_default().into_owned(),
                    pairs: metadata.iter().map(|(name, text)| (name.into(), text.into())).collect(),
                    ..Sent::default()
                },
            }
        });
        let refusal = sent.as_ref().err().map(ToString::to_string);
        let write = Write { given, sent: sent.unwrap_or_default() };
        let line = refusal.map_or_else(|| write.line(), refused);
        (write, line)
    }

    /// The client makes the idempotency key.
    fn is_new(&self) -> bool {
        self.given.idempotency_key.is_none()
    }

    fn line(&self) -> Line {
        let mut keyed = self.given.clone();
        keyed.idempotency_key.get_or_insert_with(|| random_key().into());
        match serde_json::to_vec(&keyed) {
            Ok(mut text) => {
                text.push(b'\n');
                Line::new(self.sent.key.clone(), text)
            }
            Err(error) => refused(error.to_string()),
        }
    }
}

/// A line that is not sent: it would end the upload.
fn refused(why: String) -> Line {
    let mut line = Line::default();
    line.outcome = Some(Err(Box::new(Problem::new(ErrorCode::InvalidArgument, why))));
    line
}

/// A part after its upload. Nothing of it is verified yet.
struct Part {
    writes: Vec<Write>,
    lines: Vec<Line>,
    /// How many entries come before its new ones at least.
    known: u64,
    uploaded: Result<(), Error>,
}

impl Part {
    async fn upload(
        verifying: &VerifyingClient,
        writes: Vec<Write>,
        mut lines: Vec<Line>,
        known: u64,
    ) -> Part {
        let mut uploaded = verifying.client.upload_part(&mut lines).await;
        if lines.iter().any(|line| line.attempts > 1) && reopen_overtaken(&writes, &mut lines) {
            if uploaded.is_ok() {
                uploaded = verifying.client.upload_part(&mut lines).await;
            }
            // A line that was opened again is in the ledger, whatever this error says.
            uploaded = uploaded.map_err(|error| match error {
                Error::OutcomeUnknown { .. } => error,
                _ => Error::OutcomeUnknown { idempotency_key: None, last: Box::new(error) },
            });
        }
        Part { writes, lines, known, uploaded }
    }

    /// The size up to its newest entry, as the node states it, unverified. `None` unless each line was appended.
    fn end(&self) -> Option<u64> {
        self.uploaded.as_ref().ok()?;
        self.lines.iter().try_fold(0_u64, |end, line| {
            Some(end.max(line.outcome.as_ref()?.as_ref().ok()?.index.saturating_add(1)))
        })
    }

    /// Adds the outcomes of its lines to `ready`.
    async fn verify(
        self,
        verifying: &VerifyingClient,
        ready: &mut VecDeque<Result<LineOutcome, Error>>,
    ) -> Result<(), Error> {
        let (mut appended, mut refusals) = (Vec::new(), Vec::new());
        for (write, line) in self.writes.into_iter().zip(self.lines) {
            let Some(outcome) = line.outcome else { break };
            if let Ok(told) = &outcome {
                let (index, leaf_hash, replayed) =
                    (told.index, Some(told.leaf_hash), told.replayed);
                let told = Told { index, leaf_hash, replayed, is_new: write.is_new() };
                appended.push((write.sent, told));
            }
            refusals.push(outcome.err());
        }
        let mut written = verifying.confirm(appended, None, self.known, None).await?.into_iter();
        let outcome = |refusal: Option<_>| refusal.map(Err).or_else(|| written.next().map(Ok));
        ready.extend(refusals.into_iter().filter_map(outcome).map(Ok));
        self.uploaded
    }
}

impl Upload {
    /// Takes the lines that are ready. With `wait` it waits for the first, and returns none only at the upload's end.
    async fn collect(&mut self, wait: bool) -> (Vec<Write>, Vec<Line>) {
        let (mut writes, mut lines, mut length) = (Vec::new(), Vec::new(), 0);
        while lines.len() < RECEIPTS_MAX {
            let next = match self.waiting.take() {
                None if wait && lines.is_empty() => self.lines.next().await.map(Write::new),
                None => self.lines.next().now_or_never().flatten().map(Write::new),
                waiting => waiting,
            };
            let Some((write, line)) = next else { break };
            length += line.text.len();
            if !lines.is_empty() && length >= PART_LENGTH_MAX {
                self.waiting = Some((write, line));
                break;
            }
            writes.push(write);
            lines.push(line);
        }
        (writes, lines)
    }

    /// Verifies one part, and uploads the next meanwhile. Only one upload runs at a time, so the order is kept.
    async fn next_part(&mut self) -> Result<(), Error> {
        let part = match self.ahead.take() {
            Some(part) => part,
            None => {
                let (writes, lines) = self.collect(true).await;
                if lines.is_empty() {
                    return Ok(());
                }
                let known = self.verifying.meet().await?;
                Part::upload(&self.verifying, writes, lines, known).await
            }
        };
        // A caller may stop at a refusal, so nothing is sent ahead of one.
        let Some(end) = part.end().filter(|_| self.sends_ahead) else {
            return part.verify(&self.verifying, &mut self.ready).await;
        };
        let (writes, lines) = self.collect(false).await;
        // The next part is looked at only after `end` is proved.
        let (verifying, known) = (&self.verifying, self.verifying.known().await.max(end));
        let upload = async {
            match lines.is_empty() {
                true => None,
                false => Some(Part::upload(verifying, writes, lines, known).await),
            }
        };
        let (ahead, verified) =
            futures::future::join(upload, part.verify(verifying, &mut self.ready)).await;
        self.ahead = ahead;
        verified
    }
}

/// A node may refuse a line, append later ones, and lose its response. The next attempt then appends the refused line
/// after them. So the later versions of its key are appended once more: the last one must stay the latest.
/// Returns whether there was such a line.
fn reopen_overtaken(writes: &[Write], lines: &mut [Line]) -> bool {
    let mut newest = BTreeMap::<&[u8], u64>::new();
    for (write, line) in writes.iter().zip(lines).filter(|(write, _)| write.is_new()) {
        let Some(Ok(told)) = &line.outcome else { continue };
        let newest = newest.entry(&write.sent.key).or_default();
        if told.index < *newest {
            (*line, *newest) = (write.line(), u64::MAX);
        } else {
            *newest = told.index;
        }
    }
    newest.values().any(|newest| *newest == u64::MAX)
}
