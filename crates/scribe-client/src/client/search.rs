//! Field indexes, searches and evidence files. Nothing here is verified.

use bytes::Bytes;
use percent_encoding::percent_decode_str;
use reqwest::Method;
use scribe_proof::Search;
use scribe_proof::evidence::Asked;
use scribe_proof::field::show_time;
use scribe_proof::field_index::TIME_END;

use super::{Call, Client, not_understood};
use crate::error::Error;
use crate::retry::Safety;
use crate::wire::{
    At, FindPage, HEADER_NEXT, HEADER_NOTE, IndexList, IndexRequest, IndexView, Unsearched,
};

const INDEXES: &str = "/v1/indexes";

impl Client {
    /// Lists the field indexes whose prefix this client may read.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn indexes(&self) -> Result<IndexList, Error> {
        self.call_json(&Call::get(INDEXES), Safety::Read).await
    }

    /// Adds an index of `field` in the values below `prefix`, as an operator. If it exists, the node goes on to build it.
    ///
    /// # Errors
    /// See [`Error`]. The code is `cluster_refused` if the index breaks a rule, or a member is too old for indexes.
    pub async fn add_index(
        &self,
        prefix: &str,
        field: &str,
        time_field: Option<&str>,
    ) -> Result<IndexView, Error> {
        let mut request = IndexRequest::default();
        (request.prefix, request.field) = (prefix.into(), field.into());
        request.time_field = time_field.map(Into::into);
        let call = Call::post(INDEXES, &request)?;
        // A second request changes nothing.
        self.call_json(&call, Safety::Read).await
    }

    /// Drops an index, as an operator.
    ///
    /// # Errors
    /// See [`Error`]. The code is `no_index` if there is none.
    pub async fn drop_index(&self, prefix: &str, field: &str) -> Result<IndexView, Error> {
        let mut call = Call::new(Method::DELETE, INDEXES);
        call.query("prefix", prefix);
        call.query("field", field);
        self.call_json(&call, Safety::Write(None)).await
    }

    /// Asks for one page of the current versions whose field has a text.
    pub fn find(&self, search: &Search) -> Find<'_> {
        Find { client: self, call: search_call("/v1/find", search), cursor: None }
    }

    /// Fetches an evidence file, part by part. [`scribe_proof::evidence::Verifier`] verifies it.
    pub fn evidence(&self, asked: &Asked) -> EvidenceParts<'_> {
        let path = "/v1/evidence";
        let of_keys = |name, bytes: &[u8], values: &bool| {
            let mut call = Call::get(path);
            call.query(name, bytes);
            call.query("values", values.to_string());
            call
        };
        let (proves, mut call) = match asked {
            Asked::Find { search, all } => {
                let mut call = search_call(path, search);
                call.query("all", all.to_string());
                ("find", call)
            }
            Asked::List { prefix, values } => ("list", of_keys("prefix", prefix, values)),
            Asked::History { key, values } => ("history", of_keys("key", key, values)),
            // The node refuses it.
            _ => ("", Call::get(path)),
        };
        call.query("proves", proves);
        EvidenceParts::of(self, call)
    }
}

fn search_call(path: &str, search: &Search) -> Call {
    let mut call = Call::get(path);
    call.query("prefix", &search.prefix);
    call.query("field", &search.field);
    call.query("value", &search.value);
    if search.from_ms > 0 {
        call.query("from", show_time(search.from_ms));
    }
    if search.until_ms != TIME_END {
        call.query("until", show_time(search.until_ms));
    }
    call
}

fn with_cursor(call: &Call, cursor: Option<&str>) -> Call {
    let mut call = call.clone();
    if let Some(cursor) = cursor {
        call.query("cursor", cursor);
    }
    call
}

/// A page of a search to be fetched; see [`Client::find`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `send`"]
#[non_exhaustive]
pub struct Find<'a> {
    client: &'a Client,
    call: Call,
    cursor: Option<String>,
}

impl Find<'_> {
    /// With `true`, also versions that a later one has replaced: all events of a stream.
    pub fn all(mut self, all: bool) -> Self {
        self.call.query("all", all.to_string());
        self
    }

    /// In place of the results, the versions that the search could not look at for this reason.
    pub fn unsearched(mut self, reason: Unsearched) -> Self {
        self.call.query("unsearched", reason.name());
        self
    }

    /// At most this many, up to 1,000.
    pub fn limit(mut self, limit: u64) -> Self {
        self.call.query("limit", limit.to_string());
        self
    }

    /// The page after the one with this `next`.
    pub fn cursor(self, cursor: impl Into<String>) -> Self {
        Self { cursor: Some(cursor.into()), ..self }
    }

    /// Sends the request, and again if a retry is safe.
    ///
    /// # Errors
    /// See [`Error`]. The code is `no_index` without an index, and `unavailable` while the node builds it.
    pub async fn send(&self) -> Result<FindPage, Error> {
        self.client.call_json(&with_cursor(&self.call, self.cursor.as_deref()), Safety::Read).await
    }
}

/// An evidence file that is being fetched; see [`Client::evidence`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `next`"]
#[non_exhaustive]
pub struct EvidenceParts<'a> {
    client: &'a Client,
    call: Call,
    cursor: Option<String>,
    has_ended: bool,
    notes: Vec<String>,
}

/// Adds the notes of a page to those of the earlier pages, each once.
fn add_notes<'a>(all: &mut Vec<String>, notes: impl Iterator<Item = &'a str>) {
    const NOTES_MAX: usize = 100;
    for note in notes {
        if all.len() < NOTES_MAX && !all.iter().any(|known| known == note) {
            all.push(note.to_owned());
        }
    }
}

impl<'a> EvidenceParts<'a> {
    pub(super) fn of(client: &'a Client, call: Call) -> Self {
        EvidenceParts { client, call, cursor: None, has_ended: false, notes: Vec::new() }
    }

    /// A list or a history as of this size or time.
    pub fn at(mut self, at: &At) -> Self {
        self.call.query("at", at.to_string());
        self
    }

    /// Asks that the file reaches this number of entries.
    pub fn known(mut self, size: u64) -> Self {
        self.call.query("known", size.to_string());
        self
    }

    /// The node's remarks on the parts of a signed result so far, such as which streams make it inconclusive. They are not
    /// signed, and not part of the file.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// The next whole lines; `None` after the last. After an error, call it again to go on.
    ///
    /// # Errors
    /// As [`Find::send`].
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if self.has_ended {
            return Ok(None);
        }
        let call = with_cursor(&self.call, self.cursor.as_deref());
        let part = self.client.call(&call, Safety::Read).await?;
        // Else a node could send empty parts for ever.
        if !part.body.ends_with(b"\n") || part.body.trim_ascii().is_empty() {
            return Err(not_understood(&call, &"it does not end with a whole line"));
        }
        if let Some(notes) = part.header(HEADER_NOTE) {
            add_notes(&mut self.notes, percent_decode_str(&notes).decode_utf8_lossy().lines());
        }
        self.cursor = part.header(HEADER_NEXT).map(Into::into);
        self.has_ended = self.cursor.is_none();
        Ok(Some(part.body))
    }
}
