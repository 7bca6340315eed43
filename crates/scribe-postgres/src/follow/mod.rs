//! The connector, the only writer of rows under `NAME/`.
//!
//! No change is lost or doubled, because:
//!
//! 1. Each transaction of the ledger ends with `NAME/position`, on condition that it is the one written last
//!    (`writer.rs`). It says which commits the ledger has, and how many steps of an unfinished one.
//! 2. The slot is told only of positions that the ledger has acknowledged (`Session::confirm`). So PostgreSQL keeps the
//!    rest, and a slot that is ahead of the position is a gap (`start.rs`).
//! 3. After any failure, all state is dropped, and read again from the ledger.
//! 4. A table is copied from a snapshot when the stream is at exactly that snapshot's LSN (`tables.rs`). Its earlier
//!    changes are in the copy, and its later ones in the stream.
//!
//! An erasure may take position and schema. The next start reads them from keys (`spelled.rs`), and writes them again.

mod batch;
mod changes;
mod confirming;
mod copy;
mod erased_rows;
pub(crate) mod metrics;
mod moves;
pub(crate) mod options;
mod partitions;
mod session;
mod start;
mod tables;
mod unlisted;
mod writer;

use std::time::Duration;

use scribe_client::Client;
use tokio::time::Instant;

use self::options::{Connector, FollowOptions};
use self::session::Session;
use self::start::{BROKEN, start};
use crate::database::address::Address;
use crate::error::Error;
use crate::name::Name;
use crate::progress::Say;

/// The server needs a moment to notice that the last connector has ended.
const SLOT_PATIENCE: Duration = Duration::from_secs(3);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The same failure is said again after this time.
const REMINDER: Duration = Duration::from_secs(60);

/// Appends each committed change of the published tables to the ledger, exactly once and in commit order. Once it has
/// started, it waits for a database or a ledger that is unreachable. It is safe to drop at any time.
///
/// Returns the failure that does not pass.
pub async fn follow(
    address: &Address,
    client: &Client,
    name: &Name,
    options: &FollowOptions,
    say: Say<'_>,
) -> Error {
    let id = format!("{:016x}", rand::random::<u64>());
    let connector = Connector { address, client, name, options, say, id, starts: 0.into() };
    let (began, mut pause, mut said) = (Instant::now(), PAUSE_MIN, None::<(String, Instant)>);
    let (mut may_start_again, mut failure) = (options.start_again, None);
    loop {
        let error = match start(&connector, may_start_again, failure.clone()).await {
            Ok(started) => {
                connector.starts.set(connector.starts.get() + 1);
                may_start_again &= failure.take().is_none();
                say(&format!("following {} from {}", name.slot(), started.writer.saved.place.lsn));
                options.metrics.counts().is_following = true;
                let since = Instant::now();
                let Err(error) = Session::new(&connector, started).run().await;
                options.metrics.counts().is_following = false;
                if since.elapsed() > PAUSE_MAX / 5 {
                    (pause, said) = (PAUSE_MIN, None);
                }
                // `--start-again` is for the failure that its user has seen, not for one that comes later.
                may_start_again &= error.state == BROKEN && options.metrics.counts().changes == 0;
                error
            }
            Err(error) => error,
        };
        if error.state == BROKEN && may_start_again && failure.is_none() {
            failure = Some(error.message);
            continue;
        }
        let is_race = error.state == "55006"
            || error.ledger_code() == Some(scribe_client::ErrorCode::ConditionFailed);
        // At the start, a wrong address must not look like patience.
        if !error.may_pass()
            || (connector.starts.get() == 0 && !(is_race && began.elapsed() < SLOT_PATIENCE))
        {
            return error;
        }
        let is_news = said
            .as_ref()
            .is_none_or(|(message, at)| *message != error.message || at.elapsed() > REMINDER);
        if is_news && connector.starts.get() > 0 {
            say(&format!("warning: {error}; nothing is lost, the follower tries again"));
            said = Some((error.message, Instant::now()));
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 3 / 2).min(PAUSE_MAX);
    }
}
