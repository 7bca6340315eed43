//! The name of a run without `--source`. With it, a repetition appends only what is missing, while the ledger remembers
//! idempotency keys. A later repetition would double the events, so it is refused.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use scribe_client::wire::{MEDIA_JSON, RECEIPTS_MAX};
use scribe_client::{Client, Error, ErrorCode};
use scribe_proof::query::records::RunRecord;
use scribe_ship::sources::ledger::Commitment;
use scribe_ship::sources::position::PREFIX;
use sha2::{Digest as _, Sha256};

use crate::cli::output::{Failure, say, show_time};
use crate::codec::Hex;

/// Leaves space for the number of a batch.
const NAME_LENGTH_MAX: usize = 200;
/// The ledger's 24 hours, less a margin for clocks and for the way to the first batch.
const REPEATABLE_FOR: Duration = Duration::from_secs(24 * 60 * 60 - 5 * 60);

pub(super) struct RunName {
    text: Option<String>,
    is_proved: bool,
    /// The first event of the run that is recorded under this name.
    recorded_index: Option<u64>,
    /// A batch was sent.
    pub(super) has_begun: bool,
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

impl RunName {
    pub(super) fn new(given: Option<&str>, is_proved: bool) -> Result<RunName, Failure> {
        if let Some(name) = given
            && !((1..=NAME_LENGTH_MAX).contains(&name.len())
                && name.bytes().all(|byte| byte.is_ascii_graphic()))
        {
            return Err(Failure::user(format!(
                "--idempotency-key has 1 to {NAME_LENGTH_MAX} visible ASCII characters, found `{name}`"
            )));
        }
        let text = given.map(str::to_owned);
        Ok(RunName { text, is_proved, recorded_index: None, has_begun: false })
    }

    pub(super) fn is_given(&self) -> bool {
        self.text.is_some()
    }

    /// Each batch costs a round trip. But a user's name must repeat the batches of earlier versions.
    pub(super) fn events_max(&self) -> usize {
        let is_short = self.is_given() || self.is_proved;
        if is_short { RECEIPTS_MAX } else { 4 * RECEIPTS_MAX }
    }

    /// The idempotency key of a batch.
    pub(super) fn of_batch(&self, number: u64) -> Option<String> {
        self.text.as_ref().map(|name| format!("{name}/{number}"))
    }

    /// The key of the record, if the run has a name.
    fn record_key(&self, stream: &[u8]) -> Option<String> {
        let name = self.text.as_ref()?;
        let hash = Sha256::new_with_prefix(name).chain_update(" ").chain_update(stream).finalize();
        Some(format!("{PREFIX}.runs/{}", Hex(&hash[..16])))
    }

    /// # Errors
    /// A run of this name has begun with the same event, and the ledger may have forgotten its batches.
    pub(super) async fn expect_in_time(
        &mut self,
        client: &Client,
        stream: &[u8],
        first_event: &[u8],
    ) -> Result<(), Failure> {
        let Some(key) = self.record_key(stream) else { return Ok(()) };
        let found = match client.get(key).send().await {
            Ok(found) => found,
            Err(error) if error.code() == Some(ErrorCode::Erased) => None,
            Err(error) if error.code() == Some(ErrorCode::Forbidden) => return Ok(()),
            Err(error) => return Err(Failure::from(error).hint("nothing was written")),
        };
        let Some(found) = found else { return Ok(()) };
        self.recorded_index =
            serde_json::from_slice(&found.bytes).ok().map(|record: RunRecord| record.first_index);
        let began = Duration::from_millis(found.head.timestamp_ms);
        let is_late = now().saturating_sub(began) > REPEATABLE_FOR;
        let Some(index) = self.recorded_index.filter(|_| is_late) else { return Ok(()) };
        // A name may serve for another input each day.
        let receipt = client.receipt(stream).index(index).send().await?;
        if Commitment::of(receipt).is_some_and(|first| !first.is_of(first_event)) {
            return Ok(());
        }
        Err(Failure::user(format!(
            "--idempotency-key lasts 24 hours, found that the run `{self}` began at {}; it would append its events again, so nothing was written",
            show_time(began.as_millis() as u64)
        ))
        .hint("`scribe get KEY` shows the newest event: append only those after it, under a new name")
        .hint("with --source NAME, a load can be resumed at any time"))
    }

    /// Notes in the ledger that the run has begun, or says that a late repetition would not be noticed.
    pub(super) async fn record(&self, client: &Client, stream: &[u8], first_index: Option<u64>) {
        let Some((key, first_index)) = self.record_key(stream).zip(first_index) else { return };
        if self.recorded_index == Some(first_index) {
            return;
        }
        let value = serde_json::to_vec(&RunRecord { version: 1, first_index }).unwrap_or_default();
        let may_record = |error: &Error| error.code() != Some(ErrorCode::Forbidden);
        if let Err(error) =
            client.put(key, value).content_type(MEDIA_JSON).no_idempotency_key().send().await
        {
            let cause = if may_record(&error) {
                error.to_string()
            } else {
                format!("this token may not write {PREFIX}.runs/")
            };
            say(format_args!(
                "warning: the run is not recorded, so a repetition after 24 hours would append its events again: {cause}"
            ));
            say("hint: with --source NAME, a load can be resumed at any time");
        }
    }

    /// The next step after a failure.
    pub(super) fn how_to_go_on(&self) -> Option<&'static str> {
        (self.has_begun && self.is_given()).then_some(
            "run the same command again within 24 hours of its first start: it appends only what is missing",
        )
    }
}

impl fmt::Display for RunName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text.as_deref().unwrap_or_default())
    }
}
