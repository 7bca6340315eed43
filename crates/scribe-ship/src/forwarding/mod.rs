//! Sends the versions under a prefix to an HTTP receiver, such as a SIEM: in order, and each at least once.
//!
//! One loop queries a page, posts it in batches, and saves the position. The position moves only after the receiver has
//! accepted a batch. So a crash repeats at most one batch, and loses nothing.
//!
//! A page that has waited is dropped, and read again: its values may have been erased meanwhile.

mod batch_size;
pub mod error;
pub mod options;
mod outage;
pub mod progress;
mod reader;
pub mod receiver;
pub mod record;
pub mod state;

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use scribe_client::Client;
use tokio_util::sync::CancellationToken;

use self::batch_size::BatchSize;
use self::error::Error;
use self::options::Options;
use self::outage::Outage;
use self::progress::Progress;
use self::reader::{Page, Reader};
use self::receiver::{Receiver, Rejection};
use self::record::Record;
use self::state::StateFile;

/// How long a request that runs may take after a stop. If it ends in time, the next start does not repeat its batch.
const STOP_GRACE: Duration = Duration::from_secs(10);
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// No request begins with values that were read longer ago.
const PAGE_AGE_MAX: Duration = Duration::from_secs(1);

pub struct Forwarder<'a> {
    options: &'a Options,
    receiver: Receiver,
    state: StateFile,
    progress: Arc<Mutex<Progress>>,
    stop: CancellationToken,
    batch_size: BatchSize,
    /// While the receiver is unreachable.
    outage: Option<Outage<'a>>,
    began: Instant,
    /// How many events the last report has named, and when.
    reported: Option<(u64, Instant)>,
}

impl<'a> Forwarder<'a> {
    pub fn new(
        options: &'a Options,
        receiver: Receiver,
        state: StateFile,
        progress: Arc<Mutex<Progress>>,
        stop: CancellationToken,
    ) -> Self {
        let (batch_size, began) = (BatchSize::new(options.batch_bytes), Instant::now());
        Self {
            options,
            receiver,
            state,
            progress,
            stop,
            batch_size,
            outage: None,
            began,
            reported: None,
        }
    }

    /// Returns after the last event of `until_now`.
    ///
    /// # Errors
    /// [`Error::Stopped`] after a stop. The state file then has the position, as after each other error.
    pub async fn run(mut self, client: &Client) -> Result<(), Error> {
        let mut reader = Reader::new(client, self.options);
        if let Some(from) = self.options.from.filter(|_| self.state.is_new()) {
            let found = self.stop.run_until_cancelled(reader.find_last_before(from)).await;
            self.state.save(found.ok_or(Error::Stopped)??, Some(from)).await?;
        } else if let Some(next) = self.state.unexpected_start(self.options.from) {
            (self.options.say)(&format!(
                "note: the state file continues at index {next}; for another start, name a new one"
            ));
        }
        loop {
            let page = self.stop.run_until_cancelled(reader.next_page(self.state.position())).await;
            let Page { records, tree_size, complete_at } = page.ok_or(Error::Stopped)??;
            let read_at = Instant::now();
            let mut left = &records[..];
            while !left.is_empty() && read_at.elapsed() <= PAGE_AGE_MAX {
                left = &left[self.attempt(left).await?..];
                self.report(false);
            }
            let Some(at) = complete_at.filter(|_| left.is_empty()) else { continue };
            self.progress.lock().complete_at = at;
            self.report(!self.options.until_now);
            if tree_size >= reader.end() {
                return Ok(());
            }
            let changed = self.stop.run_until_cancelled(reader.wait_for_other_size(tree_size));
            changed.await.ok_or(Error::Stopped)?;
        }
    }

    /// Says how far it is: when it has first caught up, and at most once a minute.
    fn report(&mut self, has_caught_up: bool) {
        let progress = *self.progress.lock();
        let is_due = match self.reported {
            None => has_caught_up || self.began.elapsed() >= REPORT_INTERVAL,
            Some((events, at)) => events < progress.events && at.elapsed() >= REPORT_INTERVAL,
        };
        if is_due {
            (self.options.say)(&progress.in_words());
            self.reported = Some((progress.events, Instant::now()));
        }
    }

    /// Posts the first records once. Returns how many the receiver has accepted. After a failure that may pass, it pauses.
    async fn attempt(&mut self, records: &[Record]) -> Result<usize, Error> {
        let batch = first_batch(records, self.batch_size.bytes());
        let body = batch.iter().map(|record| &record.line[..]).collect::<Vec<_>>().concat();
        let (length, index) = (body.len(), batch[0].position.index);
        let (cause, wait) = match self.post(body).await? {
            Ok(()) => return self.note_accepted(batch).await.map(|()| batch.len()),
            Err(Rejection::Content(_)) if batch.len() > 1 => {
                self.batch_size.note_refused(length);
                return Ok(0);
            }
            Err(Rejection::Content(response)) => {
                return Err(Error::EventRefused { index, response });
            }
            Err(Rejection::Request(response)) => {
                return Err(Error::RequestRefused { index, response });
            }
            Err(Rejection::Busy(response, wait)) => (response, wait),
            Err(Rejection::Unanswered(cause, wait)) => {
                self.batch_size.note_unanswered(length);
                (format!("{cause}. If it has stored this batch, it gets those events again"), wait)
            }
        };
        let outage = self.outage.get_or_insert_with(|| Outage::new(self.options));
        let paused = outage.pause(Error::ReceiverAway(cause), wait);
        self.stop.run_until_cancelled(paused).await.ok_or(Error::Stopped)?.map(|()| 0)
    }

    async fn note_accepted(&mut self, batch: &[Record]) -> Result<(), Error> {
        self.batch_size.note_accepted();
        if let Some(outage) = self.outage.take() {
            outage.end("the receiver takes events again");
        }
        let last = batch[batch.len() - 1].position;
        {
            let mut progress = self.progress.lock();
            progress.events += batch.len() as u64;
            progress.omitted_values +=
                batch.iter().filter(|record| record.is_value_omitted).count() as u64;
            progress.last_index = Some(last.index);
        }
        // Crash here: the next start sends this batch again.
        self.state.save(Some(last), None).await
    }

    async fn post(&self, body: Vec<u8>) -> Result<Result<(), Rejection>, Error> {
        if self.stop.is_cancelled() {
            return Err(Error::Stopped);
        }
        let too_late = async {
            self.stop.cancelled().await;
            tokio::time::sleep(STOP_GRACE).await;
        };
        tokio::select! {
            posted = self.receiver.post(body) => Ok(posted),
            () = too_late => Err(Error::Stopped),
        }
    }
}

/// As many records as fit into `bytes`, and at least one.
fn first_batch(records: &[Record], bytes: usize) -> &[Record] {
    let mut sum = 0;
    let fitting = records.iter().take_while(|record| {
        sum += record.line.len();
        sum <= bytes
    });
    &records[..fitting.count().max(1)]
}
