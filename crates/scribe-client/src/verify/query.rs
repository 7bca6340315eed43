//! Queries whose results are verified: each is in the ledger, and answers the question.

use bytes::Bytes;
use scribe_proof::description::Roles;
use scribe_proof::field_index::covers;
use scribe_proof::filter::{Content, Version};
use scribe_proof::query::{EvaluatedVersion, Evaluator, Outcome, Report, Tally, Undecided};
use scribe_proof::{Entry, Included, LeafKind};

use super::reads::{Proved, milliseconds, not_asked, open};
use super::{IncludedValue, VerifyingClient, not_missing};
use crate::client::{QueryPages, QueryRequest};
use crate::erased::ErasedVersion;
use crate::error::Error;
use crate::wire::{At, BytesError, QueryEntry, QueryProgress};

/// One result of a query, or one undecided version. It is in the ledger, and this client has applied the filter and the
/// period to it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct QueryResult {
    /// The version.
    pub version: QueryVersion,
    /// The time in the query's time field, if it is readable. Without a time field, the entry's time.
    pub event_ms: Option<u64>,
    /// If the request asked for the undecided versions: why this is one.
    pub undecided: Option<Undecided>,
    /// In a described query: who did what to which object, according to the descriptions that the node has sent.
    pub roles: Option<Roles>,
}

/// A version that a query has found.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum QueryVersion {
    /// A put with its value, or a delete.
    Whole(Box<IncludedValue>),
    /// A put whose value is erased. It is a result only if the question needs no value.
    Erased(Box<ErasedVersion>),
}

impl QueryVersion {
    /// Its entry.
    pub fn entry(&self) -> &Included<Entry> {
        match self {
            QueryVersion::Whole(version) => version,
            QueryVersion::Erased(version) => version,
        }
    }

    /// What a filter looks at.
    pub fn as_version(&self) -> Version<'_> {
        let content = match self {
            QueryVersion::Whole(version) if version.kind == LeafKind::Delete => Content::Delete,
            QueryVersion::Whole(version) => Content::Value(&version.value, &version.metadata),
            QueryVersion::Erased(version) if version.is_lost() => Content::Lost,
            QueryVersion::Erased(_) => Content::Erased,
        };
        let entry = self.entry();
        Version::new(&entry.key, &entry.author, entry.timestamp_ms, content)
    }
}

impl VerifyingClient {
    /// The versions under a prefix that match a filter. Each result is verified, and so is that it matches. That none
    /// is missing, and all counts, are unverified.
    pub fn query(&self, request: &QueryRequest) -> VerifiedQuery {
        VerifiedQuery {
            verifying: self.clone(),
            pages: self.client.query(request),
            erased: Vec::new(),
        }
    }
}

/// A query whose results are verified; see [`VerifyingClient::query`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `next`"]
#[non_exhaustive]
pub struct VerifiedQuery {
    verifying: VerifyingClient,
    pages: QueryPages,
    /// The versions that were erased after their page: why the node called each undecided, if it did, and why it is now.
    erased: Vec<(Option<String>, Undecided)>,
}

impl VerifiedQuery {
    /// As [`QueryPages::cursor`]. [`Self::pages`] has the next cursor.
    pub fn cursor(self, cursor: &str) -> Self {
        Self { pages: self.pages.cursor(cursor), ..self }
    }

    /// The results of the next page, as [`QueryPages::next`] reads it. A version whose value is erased between the page
    /// and its receipt is evaluated as an erased one: it may become undecided, and the [report](Self::report) then counts it so.
    ///
    /// # Errors
    /// [`Error::Verification`], or as [`QueryPages::next`].
    pub async fn next(&mut self, limit: u64) -> Result<Option<Vec<QueryResult>>, Error> {
        let is_described = self.pages.request.query.is_described();
        // A described query is refused with "not found" if the ledger has no descriptions. That denies no entry.
        let refusal = |error: Error| if is_described { error } else { not_missing(error) };
        let Some(page) = self.pages.fetch(limit).await.map_err(refusal)? else {
            return Ok(None);
        };
        let keys = page.entries.iter().map(|told| told.entry.key_bytes().map_err(unexpected));
        let keys: Vec<_> = keys.collect::<Result<_, _>>()?;
        let wanted = keys.iter().zip(&page.entries).map(|(key, told)| (&key[..], told.entry.index));
        let proved = self.verifying.prove(wanted.collect()).await?;
        let (request, query) =
            (&self.pages.request, self.pages.query_of(&page).unwrap_or_default());
        let (mut evaluator, mut last, mut results) =
            (Evaluator::new(&query), self.pages.last, Vec::new());
        let mut erased = Vec::new();
        for (proved, told) in proved.into_iter().zip(&page.entries) {
            let index = told.entry.index;
            expect_asked(request, &proved.0, last, page.tree_size)?;
            last = Some(index);
            let version = self.opened(proved, told).await?;
            let EvaluatedVersion { outcome, event_ms, .. } =
                evaluator.evaluate(&version.as_version());
            let undecided = match outcome {
                Outcome::Result => None,
                Outcome::Undecided(reason) => Some(reason),
                _ => return Err(not_asked(index, "it does not match the filter and the period")),
            };
            let is_erased_since =
                matches!(version, QueryVersion::Erased(_)) && told.entry.erased_by.is_none();
            if let Some(reason) = undecided.filter(|_| is_erased_since) {
                erased.push((told.undecided.clone(), reason));
                if !request.undecided {
                    continue;
                }
            }
            match (request.undecided, undecided) {
                (false, Some(_)) => return Err(not_asked(index, "it is not known to match")),
                (true, None) => return Err(not_asked(index, "it is not undecided")),
                _ => {
                    let roles = query.roles(&version.as_version());
                    results.push(QueryResult { version, event_ms, undecided, roles });
                }
            }
        }
        self.pages.add(&page)?;
        self.erased.append(&mut erased);
        for (told, reason) in &self.erased {
            recount(&mut self.pages.report.tally, told.as_deref(), *reason);
        }
        Ok(Some(results))
    }

    /// As [`QueryPages::report`].
    pub fn report(&self) -> &Report {
        self.pages.report()
    }

    /// As [`QueryPages::progress`].
    pub fn progress(&self) -> QueryProgress {
        self.pages.progress()
    }

    /// The pages underneath, for the groups and the tree size. They are unverified.
    pub fn pages(&self) -> &QueryPages {
        &self.pages
    }

    /// Proves the value that the page has, or that it is erased.
    async fn opened(&self, proved: Proved, told: &QueryEntry) -> Result<QueryVersion, Error> {
        let has_value = match told.entry.erased_by {
            Some(_) => Err(self.verifying.erased(&proved.0, told.entry.erased_by).await),
            None => self.verifying.expect_opening(&proved.0).await,
        };
        let value = match has_value {
            Err(Error::Erased(version)) => return Ok(QueryVersion::Erased(version)),
            Err(error) => return Err(error),
            Ok(()) if proved.0.kind == LeafKind::Delete => Bytes::new(),
            Ok(()) => told.entry.value_bytes().map_err(unexpected)?.into(),
        };
        Ok(QueryVersion::Whole(Box::new(open(proved, value)?)))
    }
}

fn unexpected(error: BytesError) -> Error {
    Error::UnexpectedAnswer(error.to_string())
}

/// Checks all of the question but its filter and period. `last` is the index of the entry before.
fn expect_asked(
    request: &QueryRequest,
    entry: &Included<Entry>,
    last: Option<u64>,
    tree_size: u64,
) -> Result<(), Error> {
    let (index, time_ms) = (entry.index().get(), entry.timestamp_ms);
    // The size of the page is at most that of the request.
    let is_before = index < tree_size
        && match &request.at {
            Some(At::Time(time)) => i128::from(time_ms) <= milliseconds(time)?,
            _ => true,
        };
    let is_after =
        index >= request.since.unwrap_or(0) && time_ms >= request.appended_since_ms.unwrap_or(0);
    let is_next =
        last.is_none_or(|last| if request.oldest_first { index > last } else { index < last });
    let rules = [
        (request.prefix.is_empty() || covers(&request.prefix, &entry.key), "its key is another"),
        (is_next, "it is out of order, or repeats an earlier result"),
        (is_before, "it is after the size or time of the query"),
        (is_after, "it is before the beginning of the query"),
    ];
    rules
        .into_iter()
        .find(|(holds, _)| !holds)
        .map_or(Ok(()), |(_, why)| Err(not_asked(index, why)))
}

/// Moves a version from the count that its page gave it to that of the erased or the lost ones.
fn recount(counts: &mut Tally, told: Option<&str>, reason: Undecided) {
    let before = match told {
        None => &mut counts.results,
        Some(name) if name == Undecided::Untimed.name() => &mut counts.untimed,
        Some(_) => &mut counts.unreadable,
    };
    *before = before.saturating_sub(1);
    let now = if reason == Undecided::Lost { &mut counts.lost } else { &mut counts.erased };
    *now = now.saturating_add(1);
}
