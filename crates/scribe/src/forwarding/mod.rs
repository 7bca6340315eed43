//! Sends the versions below a prefix to an HTTP receiver, such as a SIEM: in order, and each at least once.
//!
//! The reader asks the ledger for the next page while the receiver takes the one before. The position moves only after the
//! receiver has accepted a batch. So a crash repeats at most one batch, and loses nothing.

pub(crate) mod error;
pub(crate) mod options;
mod outage;
pub(crate) mod progress;
mod reader;
pub(crate) mod receiver;
pub(crate) mod record;
pub(crate) mod state;

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use scribe_client::Client;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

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

pub(crate) struct Forwarder<'a> {
    pub(crate) options: &'a Options,
    pub(crate) receiver: Receiver,
    pub(crate) state: StateFile,
    pub(crate) progress: Arc<Mutex<Progress>>,
    pub(crate) stop: CancellationToken,
}

impl Forwarder<'_> {
    /// Returns after the last event of `until_now`.
    ///
    /// # Errors
    /// [`Error::Stopped`] after a stop. The state file then has the position, as after each other error.
    pub(crate) async fn run(mut self, client: &Client) -> Result<(), Error> {
        let (pages, read) = mpsc::channel(1);
        let reader = Reader::new(client, self.options, self.state.position());
        let reading = async {
            reader.run(pages).await;
            std::future::pending().await
        };
        tokio::select! {
            delivered = self.deliver_all(read) => delivered,
            never = reading => never,
        }
    }

    async fn deliver_all(
        &mut self,
        mut pages: mpsc::Receiver<Result<Page, Error>>,
    ) -> Result<(), Error> {
        let mut batch_bytes = self.options.batch_bytes;
        let mut reported: Option<(u64, Instant)> = None;
        let began = Instant::now();
        while let Some(page) =
            self.stop.run_until_cancelled(pages.recv()).await.ok_or(Error::Stopped)?
        {
            let Page { records, complete_at } = page?;
            let mut left = &records[..];
            while !left.is_empty() {
                left = &left[self.deliver_batch(left, &mut batch_bytes).await?..];
            }
            let mut progress = self.progress.lock();
            progress.complete_at = complete_at.unwrap_or(progress.complete_at);
            let is_due = match reported {
                None => {
                    began.elapsed() >= REPORT_INTERVAL
                        || (complete_at.is_some() && !self.options.until_now)
                }
                Some((events, at)) => events < progress.events && at.elapsed() >= REPORT_INTERVAL,
            };
            if is_due {
                (self.options.say)(&progress.in_words());
                reported = Some((progress.events, Instant::now()));
            }
        }
        Ok(())
    }

    /// Posts the first records until the receiver accepts them, and returns their number.
    async fn deliver_batch(
        &mut self,
        records: &[Record],
        batch_bytes: &mut usize,
    ) -> Result<usize, Error> {
        let mut outage = Outage::new(self.options);
        let mut attempt_bytes = *batch_bytes;
        let batch = loop {
            let batch = first_batch(records, attempt_bytes.min(*batch_bytes));
            let body = batch.iter().map(|record| &record.line[..]).collect::<Vec<_>>().concat();
            let half = body.len() / 2;
            let (error, wait) = match self.post(body).await? {
                Ok(()) => break batch,
                // Smaller batches pass a limit of the receiver, or find the one event that it refuses.
                Err(Rejection::Content(_)) if batch.len() > 1 => {
                    *batch_bytes = half;
                    continue;
                }
                Err(Rejection::Content(response)) => {
                    return Err(Error::EventRefused { index: batch[0].position.index, response });
                }
                Err(Rejection::Request(response)) => {
                    return Err(Error::RequestRefused { index: batch[0].position.index, response });
                }
                Err(Rejection::Busy(response, wait)) => (response, wait),
                // Some servers close the connection in the place of a 413.
                Err(Rejection::Broken(cause)) => {
                    attempt_bytes = half;
                    (cause, Duration::ZERO)
                }
            };
            let paused = outage.pause(Error::ReceiverAway(error), wait);
            self.stop.run_until_cancelled(paused).await.ok_or(Error::Stopped)??;
        };
        outage.end("the receiver takes events again");
        let last = batch[batch.len() - 1].position;
        {
            let mut progress = self.progress.lock();
            progress.events += batch.len() as u64;
            progress.omitted_values +=
                batch.iter().filter(|record| record.is_value_omitted).count() as u64;
            progress.last_index = Some(last.index);
        }
        // Crash here: the next start sends this batch again.
        self.state.save(last).await?;
        Ok(batch.len())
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
