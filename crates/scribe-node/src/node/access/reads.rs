//! Records a read as an event of the ledger, before its reader gets anything.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use scribe_proof::hash::{Hash, sha256};
use scribe_proof::leaf::Metadata;
use scribe_store::internal::sign_in::SignedIn;
use serde::Serialize;
use serde_json::{Map, Value};
use tokio::time::Instant;

use crate::access::rules::Writer;
use crate::node::writing::Writing;
use crate::sequencer::error::AppendError;
use crate::sequencer::job::Job;
use crate::sequencer::{Condition, Write, WriteKind};

/// The same reader and question are recorded once in this time.
const REPEAT_AFTER: Duration = Duration::from_secs(5 * 60);
/// With more records in that time, the node forgets them all. That only causes more records.
const REMEMBERED_MAX: usize = 50_000;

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
    principal: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    customer: Option<&'a str>,
    #[serde(flatten)]
    request: &'a ReadRequest,
}

/// When this node has recorded each read lately, by the hash of key and event.
#[derive(Debug, Default)]
pub(super) struct RecordedReads(Mutex<HashMap<Hash, Instant>>);

impl RecordedReads {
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
            principal: &reader.principal.name,
            customer: reader.customer.as_deref(),
            request,
        };
        let value = serde_json::to_vec(&event).unwrap_or_default();
        let hash = sha256(&[key.as_bytes(), b"\n", &value].concat());
        if self.0.lock().get(&hash).is_some_and(|at| at.elapsed() < REPEAT_AFTER) {
            return Ok(());
        }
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
        let mut recorded = self.0.lock();
        if recorded.len() >= REMEMBERED_MAX {
            recorded.clear();
        }
        recorded.insert(hash, began);
        Ok(())
    }
}
