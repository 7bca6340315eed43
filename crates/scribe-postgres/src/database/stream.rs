//! The replication stream: one task reads ahead, and one tells the server how far the ledger is.
//!
//! The second task also keeps the connection alive while the connector does not read, as during a copy.

use std::sync::Arc;
use std::time::Duration;

use postgres_protocol::message::frontend;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio_util::task::AbortOnDropHandle;

use super::charset::Charset;
use super::connection::Connection;
use super::frame::Body;
use super::login::send;
use super::pgoutput::{EPOCH_US, Event, decode};
use crate::error::{Error, Result};
use crate::lsn::Lsn;
use crate::name::Name;

/// Bytes of events that wait. A larger event waits alone.
const AHEAD_MAX: usize = 4 << 20;
/// Well below any useful `wal_sender_timeout`.
const STATUS_INTERVAL: Duration = Duration::from_millis(500);

/// An event, and its share of [`AHEAD_MAX`].
pub(crate) type Held = (Event, OwnedSemaphorePermit);

pub(crate) struct Stream {
    /// The first field, so that the task is aborted before its channels close.
    _task: AbortOnDropHandle<()>,
    events: mpsc::UnboundedReceiver<Result<Held>>,
    confirmed: watch::Sender<Lsn>,
}

impl Stream {
    /// Takes the slot, and asks for the transactions that commit at `from` or later.
    pub(crate) async fn start(
        mut connection: Connection,
        name: &Name,
        from: Lsn,
    ) -> Result<Stream> {
        let (slot, charset) = (name.slot(), connection.charset.clone());
        if charset.is_some() {
            connection.query("SET client_encoding = SQL_ASCII").await?;
        }
        let options = format!("proto_version '1', publication_names '{slot}', messages 'true'");
        connection
            .query(&format!("START_REPLICATION SLOT {slot} LOGICAL {from} ({options})"))
            .await?;
        let (sender, events) = mpsc::unbounded_channel();
        let (confirmed, to_confirm) = watch::channel(Lsn::default());
        let task = tokio::spawn(async move {
            let (reader, writer) = tokio::io::split(&mut connection.wire);
            // A failed write ends only the reports: the reader may still find the server's reason.
            let reports = async {
                let _ = report(writer, to_confirm).await;
                std::future::pending().await
            };
            let outcome = tokio::select! {
                outcome = read(BufReader::new(reader), charset.as_deref(), &sender) => outcome,
                outcome = reports => outcome,
            };
            if let Err(error) = outcome {
                let _ = sender.send(Err(error));
            }
        });
        Ok(Stream { _task: AbortOnDropHandle::new(task), events, confirmed })
    }

    /// Safe to cancel.
    pub(crate) async fn next(&mut self) -> Result<Held> {
        self.events.recv().await.unwrap_or_else(|| Err(ended()))
    }

    /// An event that has arrived already.
    pub(crate) fn ready(&mut self) -> Result<Option<Held>> {
        self.events.try_recv().ok().transpose()
    }

    /// Lets PostgreSQL forget each transaction that committed before `lsn`.
    pub(crate) fn confirm(&self, lsn: Lsn) {
        self.confirmed.send_if_modified(|confirmed| std::mem::replace(confirmed, lsn) != lsn);
    }
}

fn ended() -> Error {
    Error::passing("the database ended the stream")
}

async fn read(
    mut reader: impl AsyncRead + Unpin,
    charset: Option<&Charset>,
    events: &mpsc::UnboundedSender<Result<Held>>,
) -> Result<()> {
    let permits = Arc::new(Semaphore::new(AHEAD_MAX));
    loop {
        match Body::next(&mut reader).await? {
            (b'd', body) => {
                let mut body = body.in_charset(charset);
                // Capacity comes first, so that only one large row is in memory.
                let wait =
                    |bytes: usize| permits.clone().acquire_many_owned(bytes.min(AHEAD_MAX) as u32);
                if body.left() > AHEAD_MAX / 4 {
                    drop(wait(body.left()).await);
                }
                let event = decode(&mut body).await?;
                let share = wait(event.weight()).await.map_err(|_| ended())?;
                events.send(Ok((event, share))).map_err(|_| ended())?;
            }
            (b'E', mut body) => return Err(body.refusal().await?),
            (b'N' | b'S', mut body) => body.skip().await?,
            _ => return Err(ended()),
        }
    }
}

/// Sends "Standby status update" messages. The LSN zero confirms nothing.
async fn report(
    mut writer: impl AsyncWrite + Unpin,
    mut confirmed: watch::Receiver<Lsn>,
) -> Result<()> {
    loop {
        // As written, as flushed and as applied.
        let lsn = confirmed.borrow_and_update().0.to_be_bytes();
        let clock = (jiff::Timestamp::now().as_microsecond() - EPOCH_US).to_be_bytes();
        let status = [&b"r"[..], &lsn, &lsn, &lsn, &clock, &[0]].concat();
        send(&mut writer, |out| frontend::CopyData::new(&status[..]).map(|data| data.write(out)))
            .await?;
        if let Ok(Err(_)) = tokio::time::timeout(STATUS_INTERVAL, confirmed.changed()).await {
            return Ok(());
        }
    }
}
