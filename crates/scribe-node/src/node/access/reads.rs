//! Records a read as an event of the ledger, before its reader gets anything.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use parking_lot::Mutex;
use scribe_proof::erasure::Keys;
use scribe_proof::hash::{Hash, sha256};
use scribe_proof::leaf::Metadata;
use scribe_protocol::wire::ForgetRequest;
use serde::Serialize;
use serde_json::{Map, Value};
use tokio::time::Instant;

use crate::access::changes::issuers_of;
use crate::access::rules::{Rules, Writer};
use crate::access::sign_in::SignedIn;
use crate::node::writing::Writing;
use crate::sequencer::error::AppendError;
use crate::sequencer::job::Job;
use crate::sequencer::{Condition, Write, WriteKind};

/// The same reader and question are recorded once in this time.
const REPEAT_AFTER: Duration = Duration::from_secs(5 * 60);
/// With more records in that time, the node forgets them all. That only causes more records.
const REMEMBERED_MAX: usize = 50_000;
/// Most bytes of records for one reader in that time. A token that only reads must not fill the disk.
const READER_BYTES_MAX: usize = 16 << 20;

/// What a request has read, and where it came from.
#[derive(Debug, Clone, Serialize)]
pub struct ReadRequest {
    /// Method and path, as in `GET /v1/keys/{key}`.
    pub route: String,
    /// The parameters of path and query, and the body.
    pub question: Map<String, Value>,
    /// The other end of the connection.
    pub address: String,
    /// The header `X-Forwarded-For`, which a client can invent unless a proxy replaces it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forwarded_for: Option<String>,
}

#[derive(Serialize)]
struct ReadEvent<'a> {
    iss: &'a str,
    sub: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    oid: Option<&'a str>,
    principal: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    customer: Option<&'a str>,
    #[serde(flatten)]
    request: &'a ReadRequest,
}

#[derive(Debug, Default)]
pub(super) struct RecordedReads {
    /// When this node has recorded each read lately, by the hash of key and event.
    recorded: Mutex<HashMap<Hash, Instant>>,
    /// By the hash of a reader: since when its bytes are counted, and how many they are.
    spent: Mutex<HashMap<Hash, (Instant, usize)>>,
}

impl RecordedReads {
    /// Counts a record against the reader's limit.
    ///
    /// # Errors
    /// How long the reader must wait.
    fn spend(&self, reader: Hash, bytes: usize) -> Result<(), Duration> {
        let mut all = self.spent.lock();
        // Before the table grows, so that the time for this is spread over many calls.
        if all.len() == all.capacity() {
            all.retain(|_, (since, _)| since.elapsed() < REPEAT_AFTER);
        }
        let (since, spent) = all.entry(reader).or_insert((Instant::now(), 0));
        if since.elapsed() >= REPEAT_AFTER {
            (*since, *spent) = (Instant::now(), 0);
        }
        if *spent + bytes > READER_BYTES_MAX {
            return Err(REPEAT_AFTER.saturating_sub(since.elapsed()));
        }
        *spent += bytes;
        Ok(())
    }

    /// Returns when the ledger has the record, if the reader's issuer wants one.
    pub(super) async fn record(
        &self,
        writing: &Writing,
        author: Writer,
        reader: &SignedIn,
        request: &ReadRequest,
    ) -> Result<(), AppendError> {
        let Some(key) = &reader.issuer.record_reads else { return Ok(()) };
        let event = ReadEvent {
            iss: &reader.issuer.url,
            sub: reader.subject.as_deref(),
            oid: reader.object_id.as_deref(),
            principal: &reader.principal.name,
            customer: reader.customer.as_deref(),
            request,
        };
        let value = serde_json::to_vec(&event).unwrap_or_default();
        let hash = sha256(&[key.as_bytes(), b"\n", &value].concat());
        if self.recorded.lock().get(&hash).is_some_and(|at| at.elapsed() < REPEAT_AFTER) {
            return Ok(());
        }
        // A customer's application may give each link another `sub`.
        let name = event.customer.or(event.sub).unwrap_or_default();
        self.spend(sha256(format!("{}\n{name}", event.iss).as_bytes()), value.len()).map_err(
            |wait| AppendError::RateLimited {
                name: name.to_owned(),
                retry_after_ms: wait.as_millis() as u64,
            },
        )?;
        let began = Instant::now();
        let metadata = Metadata { content_type: "application/json".to_owned(), pairs: Vec::new() };
        let write = Write {
            key: key.clone().into(),
            kind: WriteKind::Put { metadata, value: value.into() },
            condition: Condition::None,
            idempotency_key: None,
            writer: author,
        };
        // Crash after this: the ledger records a read whose reader got nothing.
        writing.append_job(Job::Write(write)).await?;
        let mut recorded = self.recorded.lock();
        if recorded.len() >= REMEMBERED_MAX {
            recorded.clear();
        }
        recorded.insert(hash, began);
        Ok(())
    }
}

/// Names each key with records of reads that an order to forget does not reach. A search for the person is recorded there.
pub fn notes_for_forgetting(rules: &Rules, order: &ForgetRequest) -> Vec<String> {
    let names = || {
        order.searches.iter().map(|search| &search.prefix).chain(&order.keys).chain(&order.prefixes)
    };
    let keys =
        BTreeSet::from_iter(issuers_of(rules).filter_map(|issuer| issuer.record_reads.as_ref()));
    let unreached =
        keys.into_iter().filter(|key| !names().any(|name| Keys::of_name(name).has(key.as_bytes())));
    let note = |key| {
        format!(
            "`{key}` records what was searched for, so it may name this person. This order does not look there."
        )
    };
    unreached.map(note).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_reader_has_a_limit_of_bytes_that_returns() {
        let (reads, ann, bob) = (RecordedReads::default(), sha256(b"ann"), sha256(b"bob"));
        assert_eq!(reads.spend(ann, READER_BYTES_MAX), Ok(()));
        assert_eq!((reads.spend(ann, 1), reads.spend(bob, 1)), (Err(REPEAT_AFTER), Ok(())));
        tokio::time::advance(REPEAT_AFTER).await;
        assert_eq!(reads.spend(ann, 1), Ok(()));
    }
}
