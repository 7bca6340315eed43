//! Results of an upload that wait for their client to read them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use scribe_client::wire::{BulkReply, BulkResult, Problem};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::Leaf;
use tokio::sync::Notify;

use crate::http::reply::error::ApiError;
use crate::http::routes::convert;
use crate::limits;
use crate::node::Node;
use crate::sequencer::Appended;
use crate::world::blocking;

/// Unread results up to here are kept as they are, further results as runs.
const PLAIN_BYTES_MAX: usize = limits::MIB / 2;
/// With more unread results, the upload waits until this node has applied its entries: then their results are runs.
const UNAPPLIED_BYTES_MAX: usize = limits::BULK_RESULTS_BYTES_MAX / 2;
/// Bytes counted for a success or a run.
const RUN_BYTES: usize = 64;
/// Bytes counted for a refusal, beside its texts.
const REFUSAL_BYTES: usize = 512;
/// Results written at once.
const STEP: u64 = 512;

/// The outcome of each line, with its number.
pub(crate) type Outcomes = Vec<(u64, Result<Appended, ApiError>)>;

/// The queue of results between an upload and its answer.
#[derive(Default)]
pub(crate) struct Results {
    state: Mutex<ResultState>,
    /// Bytes of the results of all uploads.
    all: Arc<AtomicUsize>,
    /// Rings when there is a result, or the end.
    readable: Notify,
    /// Rings when there is capacity, or the client is gone.
    writable: Notify,
}

#[derive(Default)]
struct ResultState {
    chunks: VecDeque<Chunk>,
    byte_length: usize,
    /// The last refusal: an equal one that follows shares its memory.
    refusal: Option<Arc<ApiError>>,
    closed: bool,
    cut_off: bool,
    reader_gone: bool,
}

/// Results of consecutive lines from `line` on.
struct Chunk {
    line: u64,
    count: u64,
    what: What,
    byte_length: usize,
}

enum What {
    /// A result for each line.
    Plain(Outcomes),
    /// Consecutive entries that this node has applied: their results are made again from the ledger.
    Appended { index: u64, replayed: bool },
    /// The same refusal for all lines.
    Refused(Arc<ApiError>),
    /// The last line of the answer.
    Done(Bytes),
}

impl Chunk {
    fn new(line: u64, count: u64, what: What) -> Chunk {
        let refusal = |error: &ApiError| REFUSAL_BYTES + error.text_length();
        let byte_length = match &what {
            What::Plain(outcomes) => outcomes
                .iter()
                .map(|(_, outcome)| outcome.as_ref().err().map_or(RUN_BYTES, refusal))
                .sum(),
            What::Appended { .. } | What::Done(_) => RUN_BYTES,
            What::Refused(error) => refusal(error),
        };
        Chunk { line, count, what, byte_length }
    }

    /// Merges the next chunk into this one, if both form one run.
    fn extend(&mut self, next: &Chunk) -> bool {
        let joins = self.line + self.count == next.line
            && match (&self.what, &next.what) {
                (
                    What::Appended { index, replayed },
                    What::Appended { index: next_index, replayed: next_replayed },
                ) => index + self.count == *next_index && replayed == next_replayed,
                (What::Refused(error), What::Refused(next)) => error.says_the_same(next),
                _ => false,
            };
        if joins {
            self.count += next.count;
        }
        joins
    }
}

impl Drop for Results {
    fn drop(&mut self) {
        self.all.fetch_sub(self.state.lock().byte_length, Relaxed);
    }
}

impl Results {
    /// `all` counts the bytes of all uploads.
    pub(crate) fn new(all: Arc<AtomicUsize>) -> Results {
        Results { state: Mutex::default(), all, readable: Notify::new(), writable: Notify::new() }
    }

    /// Whether the upload must wait until its client reads results, or stop if the client reads none before the end.
    pub(crate) fn are_full(&self) -> bool {
        let own = self.state.lock().byte_length;
        let crowded = self.all.load(Relaxed) >= limits::BULK_RESULTS_ALL_BYTES_MAX;
        own >= limits::BULK_RESULTS_BYTES_MAX || (crowded && own >= limits::MIB)
    }

    /// Waits for capacity. `false` if the client is gone.
    pub(crate) async fn wait_for_capacity(&self) -> bool {
        loop {
            let writable = self.writable.notified();
            if self.state.lock().reader_gone {
                return false;
            }
            if !self.are_full() {
                return true;
            }
            writable.await;
        }
    }

    /// Adds results. `false` if the client is gone.
    pub(crate) async fn push(&self, outcomes: Outcomes, node: &Node) -> bool {
        let waiting = self.state.lock().byte_length;
        if waiting < PLAIN_BYTES_MAX {
            return self.add(plain(outcomes));
        }
        let newest = outcomes
            .iter()
            .filter_map(|(_, outcome)| outcome.as_ref().ok())
            .map(|appended| appended.tree_size)
            .max()
            .unwrap_or_default();
        if waiting >= UNAPPLIED_BYTES_MAX {
            // This node lags behind the leader. After the deadline, the results take memory after all.
            let wait = Duration::from_millis(limits::REQUEST_TIMEOUT_MS);
            let _ = node.base().wait_size(newest, wait).await;
        }
        self.add(runs(outcomes, node.base().applied_size()))
    }

    fn add(&self, chunks: impl IntoIterator<Item = Chunk>) -> bool {
        let mut state = self.state.lock();
        let before = state.byte_length;
        for chunk in chunks {
            state.add(chunk);
        }
        self.all.fetch_add(state.byte_length - before, Relaxed);
        let read = !state.reader_gone;
        drop(state);
        self.readable.notify_one();
        read
    }

    pub(crate) fn push_done(&self, text: Vec<u8>) {
        self.add([Chunk::new(0, 0, What::Done(text.into()))]);
    }

    pub(crate) fn close(&self, cut_off: bool) {
        let mut state = self.state.lock();
        state.closed = true;
        state.cut_off = cut_off;
        drop(state);
        self.readable.notify_one();
    }
}

impl ResultState {
    fn add(&mut self, mut chunk: Chunk) {
        if let What::Refused(error) = &mut chunk.what {
            match &self.refusal {
                Some(known) if known.says_the_same(error) => {
                    *error = Arc::clone(known);
                    chunk.byte_length = RUN_BYTES;
                }
                _ => self.refusal = Some(Arc::clone(error)),
            }
        }
        if let Some(last) = self.chunks.back_mut()
            && last.extend(&chunk)
        {
            return;
        }
        self.byte_length += chunk.byte_length;
        self.chunks.push_back(chunk);
    }
}

fn plain(outcomes: Outcomes) -> Option<Chunk> {
    let line = outcomes.first()?.0;
    Some(Chunk::new(line, outcomes.len() as u64, What::Plain(outcomes)))
}

/// Shortens results to runs. A success that this node has not applied stays as it is.
fn runs(outcomes: Outcomes, applied: TreeSize) -> Vec<Chunk> {
    let mut chunks: Vec<Chunk> = Vec::new();
    for (line, outcome) in outcomes {
        let what = match outcome {
            Ok(appended)
                if applied >= appended.tree_size
                    && appended.tree_size == appended.index.tree_size() =>
            {
                What::Appended { index: appended.index.get(), replayed: appended.replayed }
            }
            Ok(appended) => match chunks.last_mut() {
                Some(Chunk { count, what: What::Plain(before), byte_length, .. }) => {
                    before.push((line, Ok(appended)));
                    *count += 1;
                    *byte_length += RUN_BYTES;
                    continue;
                }
                _ => What::Plain(vec![(line, Ok(appended))]),
            },
            Err(error) => What::Refused(error.into()),
        };
        let chunk = Chunk::new(line, 1, what);
        if !chunks.last_mut().is_some_and(|last| last.extend(&chunk)) {
            chunks.push(chunk);
        }
    }
    chunks
}

fn write_success(out: &mut Vec<u8>, line: u64, appended: &Appended) {
    out.extend_from_slice(b"{\"line\":");
    convert::write_number(out, line);
    out.push(b',');
    convert::write_appended_members(out, appended);
    out.extend_from_slice(b"}\n");
}

fn write_refusal(out: &mut Vec<u8>, line: u64, problem: Box<Problem>) {
    BulkReply::Result(BulkResult { line, outcome: Err(problem) }).write_line(out);
}

/// Reads the results for the answer.
pub(crate) struct ResultReader {
    results: Arc<Results>,
    node: Node,
}

impl Drop for ResultReader {
    fn drop(&mut self) {
        self.results.state.lock().reader_gone = true;
        self.results.writable.notify_one();
    }
}

impl ResultReader {
    pub(crate) fn new(results: Arc<Results>, node: Node) -> ResultReader {
        ResultReader { results, node }
    }

    /// The next piece of the answer; `None` at its end, an error if the upload was cut off.
    pub(crate) async fn next(self) -> Option<(Result<Bytes, std::io::Error>, ResultReader)> {
        loop {
            let results = Arc::clone(&self.results);
            let readable = results.readable.notified();
            let chunk = {
                let mut state = self.results.state.lock();
                match state.chunks.pop_front() {
                    Some(chunk) => {
                        state.byte_length -= chunk.byte_length;
                        results.all.fetch_sub(chunk.byte_length, Relaxed);
                        Some(chunk)
                    }
                    None if state.closed && !state.cut_off => return None,
                    None if state.closed => {
                        // An error, so that the client does not take the answer for complete.
                        state.cut_off = false;
                        drop(state);
                        let error = std::io::Error::other("the upload was cut off");
                        return Some((Err(error), self));
                    }
                    None => None,
                }
            };
            let Some(chunk) = chunk else {
                readable.await;
                continue;
            };
            self.results.writable.notify_one();
            let text = self.text(chunk).await;
            return Some((text, self));
        }
    }

    /// Writes the first results of a chunk; the others go back to the queue.
    async fn text(&self, chunk: Chunk) -> Result<Bytes, std::io::Error> {
        let Chunk { line, count, what, .. } = chunk;
        let step = count.min(STEP);
        let mut text = Vec::new();
        let (taken, rest) = match what {
            What::Done(text) => return Ok(text),
            What::Plain(outcomes) => {
                for (line, outcome) in outcomes {
                    match outcome {
                        Ok(appended) => write_success(&mut text, line, &appended),
                        Err(error) => write_refusal(&mut text, line, error.into_problem().into()),
                    }
                }
                return Ok(text.into());
            }
            What::Refused(error) => {
                let problem = Box::new(ApiError::clone(&error).into_problem());
                for line in line..line + step {
                    write_refusal(&mut text, line, problem.clone());
                }
                (step, What::Refused(error))
            }
            What::Appended { index, replayed } => {
                let entries = self.entries(index, step, replayed).await?;
                let taken = entries.len() as u64;
                for (line, appended) in (line..).zip(entries) {
                    write_success(&mut text, line, &appended);
                }
                let index = index + taken;
                (taken, What::Appended { index, replayed })
            }
        };
        if taken < count {
            let rest = Chunk::new(line + taken, count - taken, rest);
            let mut state = self.results.state.lock();
            state.byte_length += rest.byte_length;
            self.results.all.fetch_add(rest.byte_length, Relaxed);
            state.chunks.push_front(rest);
        }
        Ok(text.into())
    }

    /// Reads from the ledger what was answered for entries from `index` on: at least one, at most `count`.
    async fn entries(
        &self,
        index: u64,
        count: u64,
        replayed: bool,
    ) -> Result<Vec<Appended>, std::io::Error> {
        let node = self.node.clone();
        let wanted = usize::try_from(count).unwrap_or(usize::MAX);
        let read = move || -> Result<Vec<Appended>, std::io::Error> {
            let entries = node
                .entries(LeafIndex::new(index), wanted, limits::FRAME_BYTES_TARGET)
                .map_err(std::io::Error::other)?;
            let appended = entries.iter().take(wanted).map_while(|entry| {
                Some(Appended {
                    index: entry.index,
                    timestamp_ms: Leaf::parse(&entry.leaf).ok()?.timestamp_ms,
                    leaf_hash: entry.leaf_hash(),
                    tree_size: entry.index.tree_size(),
                    replayed,
                })
            });
            Ok(appended.collect())
        };
        let entries = blocking::run(read).await.map_err(std::io::Error::other)??;
        match entries.is_empty() {
            true => Err(std::io::Error::other("an appended entry cannot be read")),
            false => Ok(entries),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use scribe_proof::hash::Hash;

    fn success(line: u64, index: u64) -> (u64, Result<Appended, ApiError>) {
        let appended = Appended {
            index: LeafIndex::new(index),
            timestamp_ms: 5,
            leaf_hash: Hash([1; 32]),
            tree_size: TreeSize::new(index + 1),
            replayed: false,
        };
        (line, Ok(appended))
    }

    fn refusal(line: u64, text: &str) -> (u64, Result<Appended, ApiError>) {
        (line, Err(ApiError::not_found(text)))
    }

    #[test]
    fn unread_results_shrink_to_runs() {
        let results = Results::default();
        let all = TreeSize::new(u64::MAX);
        let mut line = 1;
        for _ in 0..1_000 {
            let outcomes = (line..line + 1_000).map(|n| success(n, n + 10)).collect();
            results.add(runs(outcomes, all));
            line += 1_000;
        }
        assert_eq!(results.state.lock().chunks.len(), 1);
        assert_eq!(results.state.lock().byte_length, RUN_BYTES);
        // A gap in the indexes begins a new run; equal refusals form one run.
        results.add(runs(vec![success(line, line + 500)], all));
        let same = (line + 1..line + 9_000).map(|n| refusal(n, "x")).collect();
        results.add(runs(same, all));
        results.add(runs(vec![refusal(line + 9_000, "y")], all));
        let chunks: Vec<u64> = results.state.lock().chunks.iter().map(|c| c.count).collect();
        assert_eq!(chunks, [1_000_000, 1, 8_999, 1]);
        // A repeated refusal takes memory once.
        let before = results.state.lock().byte_length;
        for n in 0..100 {
            results.add(runs(vec![refusal(10_000_000 + 2 * n, "y")], all));
        }
        assert_eq!(results.state.lock().byte_length, before + 100 * RUN_BYTES);
    }

    #[test]
    fn results_not_applied_here_stay_whole() {
        let chunks = runs((1..=9).map(|n| success(n, n)).collect(), TreeSize::new(5));
        let counts: Vec<u64> = chunks.iter().map(|chunk| chunk.count).collect();
        assert_eq!(counts, [4, 5]);
        assert!(matches!(&chunks[1].what, What::Plain(plain) if plain.len() == 5));
    }
}
