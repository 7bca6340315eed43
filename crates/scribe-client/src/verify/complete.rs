//! Lists of keys and histories from which nothing is missing, over as many answers as they take.

use scribe_proof::answer::Version;
use scribe_proof::{Answer, AnswerError, AsOf, Claim, LeafIndex, LeafKind, Question};

use super::VerifyingClient;
use super::leaves::Leaves;
use crate::error::{Error, VerificationError};
use crate::wire::At;

/// These versions and no others, as of a number of entries.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Complete {
    /// The latest version of each key in byte order, or the versions of one key, newest first.
    pub versions: Vec<Version>,
    /// Keep them: `scribe verify` checks each offline. A long list has several.
    pub answers: Vec<Answer>,
    /// The [limit](CompleteRequest::limit) left versions out at the end.
    pub has_more: bool,
}

/// A list or a history to be proved; see [`VerifyingClient::keys_with_value`] and [`VerifyingClient::complete_history`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `send`"]
#[non_exhaustive]
pub struct CompleteRequest<'a> {
    verifying: &'a VerifyingClient,
    question: Question,
    at: Option<At>,
    limit: usize,
    with_deleted: bool,
}

impl VerifyingClient {
    /// The keys that begin with `prefix` and have a value, proved complete.
    pub fn keys_with_value(&self, prefix: impl AsRef<[u8]>) -> CompleteRequest<'_> {
        self.complete(Question::prefix(prefix.as_ref()), false)
    }

    /// The keys with a value from `start` on and before `end`, proved complete.
    pub fn keys_between(&self, start: &[u8], end: Option<&[u8]>) -> CompleteRequest<'_> {
        self.complete(Question::list(start, end), false)
    }

    /// All versions of `key`, proved complete. [`VerifyingClient::entries_verified`] has their times and authors.
    pub fn complete_history(&self, key: impl AsRef<[u8]>) -> CompleteRequest<'_> {
        self.complete(Question::history(key.as_ref(), LeafIndex::FIRST), true)
    }

    pub(super) fn complete(&self, question: Question, with_deleted: bool) -> CompleteRequest<'_> {
        CompleteRequest { verifying: self, question, at: None, limit: usize::MAX, with_deleted }
    }
}

impl CompleteRequest<'_> {
    /// As of this size or time. Unless set, as of at least all entries that this client knows of.
    pub fn at(mut self, at: At) -> Self {
        self.at = Some(at);
        self
    }

    /// Only the first so many. Unless set, all of them are held in memory.
    pub fn limit(mut self, limit: u64) -> Self {
        self.limit = usize::try_from(limit).unwrap_or(usize::MAX);
        self
    }

    /// Asks for the answers and verifies them.
    ///
    /// # Errors
    /// [`Error::Verification`], or why a call failed.
    pub async fn send(self) -> Result<AsOf<Complete>, Error> {
        let CompleteRequest { verifying, question: wanted, at, limit, with_deleted } = self;
        let (mut answer, first) = verifying.ask(&wanted, at).await?;
        let (mut page, mut versions, mut answers) =
            (first.versions.clone(), Vec::new(), Vec::new());
        loop {
            if wanted.claim() == Claim::History {
                page.reverse();
            }
            versions
                .extend(page.into_iter().filter(|one| with_deleted || one.kind == LeafKind::Put));
            let (since, end) =
                (answer.question().since(), answer.question().end().map(<[u8]>::to_vec));
            answers.push(answer);
            if versions.len() > limit || (since, end.as_deref()) == (wanted.since(), wanted.end()) {
                let has_more = versions.len() > limit;
                versions.truncate(limit);
                return Ok(first.map(|_| Complete { versions, answers, has_more }));
            }
            (answer, page) = match end {
                // All pages of a list speak of the same entries.
                Some(end) => {
                    let rest = Question::list(&end, wanted.end());
                    let (answer, found) =
                        verifying.ask(&rest, Some(At::Size(first.at().get()))).await?;
                    // One page inside a transaction and one before it would leave out its keys.
                    if found.at() != first.at() {
                        let other =
                            AnswerError::OtherSize { found: found.at(), expected: first.at() };
                        return Err(VerificationError::Answer(other).into());
                    }
                    (answer, found.into_inner().versions)
                }
                None => older(verifying, &wanted, since.get()).await?,
            };
        }
    }
}

/// The next page of a history: versions before the index `since`, oldest first.
async fn older(
    verifying: &VerifyingClient,
    wanted: &Question,
    since: u64,
) -> Result<(Answer, Vec<Version>), Error> {
    let (answer, found) = verifying.ask(wanted, Some(At::Size(since))).await?;
    let (as_of, mut versions) = (found.at().get(), found.into_inner().versions);
    // If `since` is inside a transaction, no answer speaks of that transaction's first entries.
    let mut leaves = Leaves::default();
    for index in as_of..since {
        let leaf = leaves.leaf(verifying, index).await?;
        if leaf.kind != LeafKind::System && leaf.key == wanted.key() {
            let (key, index) = (leaf.key.to_vec(), LeafIndex::new(index));
            versions.push(Version { key, index, kind: leaf.kind });
        }
    }
    Ok((answer, versions))
}
