//! Searches whose results are verified, and proved complete on request.

use std::collections::BTreeSet;

use bytes::Bytes;
use scribe_proof::evidence::{Asked, Opened, Proved, Verifier};
use scribe_proof::field::{self, FieldPath};
use scribe_proof::field_index::covers;
use scribe_proof::summary::Summary;
use scribe_proof::{AnswerError, LeafKind, Search};

use super::reads::{not_asked, open};
use super::{IncludedValue, VerifyingClient, not_missing};
use crate::error::{Error, VerificationError};
use crate::wire::{FindPage, RECEIPTS_MAX};

/// One result of a search: it is in the ledger, and its field has the text.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Match {
    /// The version.
    pub version: IncludedValue,
    /// The time in the index's time field, or else the entry's.
    pub event_ms: u64,
}

/// The results of a search.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Matches {
    /// By the event's time, oldest first. Equal times are in the ledger's order.
    pub results: Vec<Match>,
    /// Of a [complete](FindRequest::complete) search: as of how many entries there are no others, and how many versions
    /// were not searched.
    pub proved: Option<Proved>,
    /// Of a complete search: the evidence file, which `scribe verify` takes. Else empty.
    pub evidence: Vec<u8>,
    summary: Summary,
}

impl Matches {
    /// What was found, what was not searched, and [what is open](Summary::open). Without a
    /// [complete](FindRequest::complete) search, the counts are unverified.
    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    /// Counts the results, and sorts those of one millisecond: an index has them in random order.
    fn new(results: Vec<Match>, mut summary: Summary) -> Matches {
        let time = summary.time_field.as_deref().and_then(|field| FieldPath::parse(field).ok());
        let finer = |found: &Match| {
            time.as_ref().map_or(Some(0), |time| time.nanoseconds_in(&found.version.value))
        };
        let mut timed: Vec<_> = results.into_iter().map(|found| (finer(&found), found)).collect();
        timed.sort_by_key(|(finer, found)| {
            (found.event_ms, finer.unwrap_or(0), found.version.index())
        });
        summary.results = timed.len() as u64;
        summary.untimed = timed.iter().filter(|(finer, _)| finer.is_none()).count() as u64;
        let results = timed.into_iter().map(|(_, found)| found).collect();
        Matches { results, proved: None, evidence: Vec::new(), summary }
    }
}

/// A search to be verified; see [`VerifyingClient::find`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `send`"]
#[non_exhaustive]
pub struct FindRequest<'a> {
    verifying: &'a VerifyingClient,
    search: Search,
    all: bool,
    complete: bool,
}

impl VerifyingClient {
    /// The current versions whose field has a text. Each result is verified. That none is missing or replaced, and which
    /// field has the time, is unverified unless the search is [complete](FindRequest::complete).
    pub fn find(&self, search: Search) -> FindRequest<'_> {
        FindRequest { verifying: self, search, all: false, complete: false }
    }
}

impl FindRequest<'_> {
    /// With `true`, also versions that a later one has replaced: all events of a stream.
    pub fn all(self, all: bool) -> Self {
        Self { all, ..self }
    }

    /// Proves that there are no other results, as of at least all entries that this client knows of.
    pub fn complete(self) -> Self {
        Self { complete: true, ..self }
    }

    /// Fetches and verifies all results, and holds them in memory. [`Client::evidence`](crate::Client::evidence) is for
    /// results of any size.
    ///
    /// # Errors
    /// [`Error::Verification`], or why a call failed. The code is `no_index` if the node says that there is none.
    pub async fn send(&self) -> Result<Matches, Error> {
        if self.complete { self.proved().await } else { self.included().await }
    }

    async fn proved(&self) -> Result<Matches, Error> {
        let FindRequest { verifying, search, all, .. } = self;
        let (asked, known) =
            (Asked::Find { search: search.clone(), all: *all }, verifying.known().await);
        let mut parts = verifying.client.evidence(&asked).known(known);
        let mut verifier = Verifier::new(&verifying.inner.signers);
        let (mut results, mut evidence) = (Vec::new(), Vec::new());
        while let Some(part) = parts.next().await.map_err(not_missing)? {
            for line in part.split_inclusive(|byte| *byte == b'\n') {
                let hits = verifier.line(line).map_err(VerificationError::Evidence)?;
                if verifier.asked() != Some(&asked) {
                    return Err(VerificationError::Answer(AnswerError::OtherQuestion).into());
                }
                for Opened { entry, value, receipt, event_ms, .. } in
                    hits.into_iter().filter_map(|hit| hit.opened)
                {
                    results
                        .push(Match { version: open((entry, receipt), value.into())?, event_ms });
                }
            }
            evidence.extend_from_slice(&part);
        }
        let proved = verifier.finish().map_err(VerificationError::Evidence)?;
        verifying.accept(proved.checkpoint.clone(), known).await?;
        if proved.reach.get() < known {
            return Err(VerificationError::Stale { as_of: proved.at.get(), known }.into());
        }
        let summary =
            proved.summary().ok_or(VerificationError::Answer(AnswerError::OtherQuestion))?;
        Ok(Matches { proved: Some(proved), evidence, ..Matches::new(results, summary) })
    }

    async fn included(&self) -> Result<Matches, Error> {
        let mut request =
            self.verifying.client.find(&self.search).all(self.all).limit(RECEIPTS_MAX as u64);
        let (mut results, mut cursors) = (Vec::<Match>::new(), BTreeSet::new());
        let (mut indexes, mut keys) = (BTreeSet::new(), BTreeSet::new());
        let (mut time_field, mut before) = (None, None);
        loop {
            let page = request.send().await.map_err(not_missing)?;
            if *time_field.get_or_insert_with(|| page.time_field.clone()) != page.time_field {
                let index = page.entries.first().map_or(0, |found| found.entry.index);
                return Err(not_asked(index, "all pages of a search name one time field"));
            }
            for found in self.verify_page(&page).await? {
                let index = found.version.index().get();
                if !indexes.insert(index) || (!self.all && !keys.insert(found.version.key.clone()))
                {
                    return Err(not_asked(index, "a search has each result once"));
                }
                if results.last().is_some_and(|last| last.event_ms > found.event_ms) {
                    return Err(not_asked(index, "a search is oldest first"));
                }
                results.push(found);
            }
            let mut summary = page.summary(&self.search, before);
            if !self.all {
                summary.replaced = page.matches.saturating_sub(results.len() as u64);
            }
            request = match page.next {
                None => return Ok(Matches::new(results, summary)),
                Some(next) if cursors.insert(next.clone()) => request.cursor(next),
                Some(_) => {
                    return Err(Error::UnexpectedAnswer(
                        "the node repeats a page of the search".to_owned(),
                    ));
                }
            };
            before = Some(summary);
        }
    }

    async fn verify_page(&self, page: &FindPage) -> Result<Vec<Match>, Error> {
        let unexpected = |error: &dyn std::fmt::Display| Error::UnexpectedAnswer(error.to_string());
        let Search { prefix, value, from_ms, until_ms, .. } = &self.search;
        let path = FieldPath::parse(&self.search.field)
            .map_err(|error| Error::InvalidArgument(error.to_string()))?;
        let time = page
            .time_field
            .as_deref()
            .map(FieldPath::parse)
            .transpose()
            .map_err(|error| unexpected(&error))?;
        let told = page.entries.iter().map(|found| {
            Ok((found.entry.key_bytes()?, found.entry.index, found.entry.value_bytes()?))
        });
        let told: Vec<_> = told
            .collect::<Result<_, crate::wire::BytesError>>()
            .map_err(|error| unexpected(&error))?;
        let proved = self
            .verifying
            .prove(told.iter().map(|(key, index, _)| (&key[..], *index)).collect())
            .await?;
        let mut left = Vec::new();
        for (proved, told) in proved.into_iter().zip(told) {
            // A version that was erased between the page and its receipt is no longer a result.
            if self.verifying.erasure_of(&proved.0).await?.is_none() {
                left.push((proved, told));
            }
        }
        let checked = left.into_iter().map(|(proved, (_, index, told))| {
            let version = open(proved, Bytes::from(told))?;
            let fields = field::read(&version.value, &path, time.as_ref())
                .filter(|fields| fields.text == *value);
            let event_ms = fields.map(|fields| fields.time_ms.unwrap_or(version.timestamp_ms));
            match event_ms.filter(|time| (from_ms..until_ms).contains(&time)) {
                Some(event_ms) if version.kind == LeafKind::Put && covers(prefix, &version.key) => {
                    Ok(Match { version, event_ms })
                }
                _ => Err(not_asked(index, "its key, field or time is not that of the search")),
            }
        });
        checked.collect()
    }
}
