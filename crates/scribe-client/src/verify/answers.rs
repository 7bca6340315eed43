//! The latest version of a key, that it has none, and which keys there are: proved as of a number of entries.

use bytes::Bytes;
use scribe_proof::answer::{Found, Version};
use scribe_proof::{
    Answer, AnswerError, AsOf, Claim, Entry, Included, LeafKind, Question, TreeSize,
};

use super::leaves::Leaves;
use super::reads::{milliseconds, not_asked};
use super::{VerifyingClient, not_missing, signed};
use crate::error::{Error, VerificationError};
use crate::wire::At;

/// The latest version of a key.
#[derive(Clone, Debug)]
pub struct Latest {
    /// Its entry; `None` if the key never had a version.
    pub entry: Option<Included<Entry>>,
    /// Its value; `None` if there is no version, or the key was deleted.
    pub value: Option<Bytes>,
    /// Keep it: with the value it proves the same to anyone, offline.
    pub answer: Answer,
}

impl VerifyingClient {
    /// Reads the latest version of `key`, or that it has no value. Proved as of the first `at` entries; without `at`, as
    /// of those that [`AsOf::at`] names. The node chooses that number, but not below what this client has verified or
    /// written.
    ///
    /// # Errors
    /// [`Error::Verification`], or why a call failed.
    pub async fn latest(
        &self,
        key: impl AsRef<[u8]>,
        at: Option<u64>,
    ) -> Result<AsOf<Latest>, Error> {
        self.latest_inner(key.as_ref(), at.map(At::Size)).await
    }

    /// As [`VerifyingClient::latest`], at a size or a time.
    ///
    /// # Errors
    /// [`Error::Verification`], or why a call failed.
    pub async fn latest_at(&self, key: impl AsRef<[u8]>, at: At) -> Result<AsOf<Latest>, Error> {
        self.latest_inner(key.as_ref(), Some(at)).await
    }

    async fn latest_inner(&self, key: &[u8], at: Option<At>) -> Result<AsOf<Latest>, Error> {
        let (answer, found) = self.ask(&Question::latest(key), at).await?;
        let value = match &found.entry {
            Some(entry) if entry.kind == LeafKind::Put => {
                let told = self.value_of(entry).await?;
                entry.check_value(&told).map_err(VerificationError::Receipt)?;
                Some(told)
            }
            _ => None,
        };
        Ok(found.map(|found| Latest { entry: found.entry, value, answer }))
    }

    /// The latest version of each key that begins with `prefix`, deleted keys too: these and no others. Proved as
    /// [`VerifyingClient::latest`] is. [`VerifyingClient::keys_with_value`] leaves deleted keys out.
    ///
    /// # Errors
    /// [`Error::Verification`], or why a call failed.
    pub async fn keys(
        &self,
        prefix: impl AsRef<[u8]>,
        at: Option<u64>,
    ) -> Result<AsOf<Vec<Version>>, Error> {
        let mut request = self.complete(Question::prefix(prefix.as_ref()), true);
        if let Some(at) = at {
            request = request.at(At::Size(at));
        }
        Ok(request.send().await?.map(|complete| complete.versions))
    }

    /// Fetches and verifies one answer. It may be to the first part of the question.
    pub(super) async fn ask(
        &self,
        asked: &Question,
        at: Option<At>,
    ) -> Result<(Answer, AsOf<Found>), Error> {
        let mut request = self.client.answer(asked.clone());
        if let Some(at) = at.clone() {
            request = request.at(at);
        }
        let known = self.known().await;
        let answer = request.send().await.map_err(not_missing)?;
        let (question, size) =
            (question_answered(asked, &answer), at.as_ref().map(|_| answer.at()));
        let found = answer
            .verify(&self.inner.signers, &question, size)
            .map_err(VerificationError::Answer)?;
        self.accept(signed(answer.checkpoint_note())?, known).await?;
        let as_of = found.at().get();
        match at {
            None => {
                // The state entry itself may follow what it covers.
                let is_state_next = as_of + 1 == known && found.state().tree_size().get() == known;
                let is_fresh = as_of >= known || is_state_next;
                is_fresh.ok_or(VerificationError::Stale { as_of, known })?;
            }
            Some(At::Size(size)) => self.check_size(as_of, size).await?,
            Some(At::Time(time)) => {
                let signed = found.state().tree_size().get();
                // Without a later entry, it is an answer about now.
                if !self.check_time(as_of, signed, milliseconds(&time)?).await? && signed < known {
                    return Err(VerificationError::Stale { as_of, known }.into());
                }
            }
        }
        Ok((answer, found))
    }

    /// A size inside a transaction sees none of it: the node then answers as of the transaction's beginning.
    async fn check_size(&self, as_of: u64, size: u64) -> Result<(), Error> {
        let mut fits = as_of == size;
        if as_of < size {
            let mut leaves = Leaves::default();
            let next = leaves.leaf(self, as_of).await?;
            fits = next.transaction_position == 0 && size - as_of < next.transaction_length.into();
        }
        if !fits {
            let (found, expected) = (TreeSize::new(as_of), TreeSize::new(size));
            return Err(
                VerificationError::Answer(AnswerError::OtherSize { found, expected }).into()
            );
        }
        Ok(())
    }

    /// Times never decrease along the ledger. So the entries on both sides of a size prove when the ledger had it. The
    /// ledger's own entries change no key, and may follow. Returns whether an entry after the time is among the `signed`.
    async fn check_time(&self, as_of: u64, signed: u64, time_ms: i128) -> Result<bool, Error> {
        let mut leaves = Leaves::default();
        for index in as_of.saturating_sub(1)..signed {
            let leaf = leaves.leaf(self, index).await?;
            let is_later = i128::from(leaf.timestamp_ms) > time_ms;
            let is_wrong = match index < as_of {
                true => is_later,
                false => !is_later && leaf.kind != LeafKind::System,
            };
            if is_wrong {
                return Err(not_asked(index, "the answer is as of another time"));
            }
            if is_later {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The question to verify `answer` with: `asked`, or the part of it that the answer covers. A long list ends early, and a
/// long history begins late. If [`Answer::question`] is another one, the answer is about something else.
#[must_use]
pub fn question_answered(asked: &Question, answer: &Answer) -> Question {
    let told = answer.question();
    match (asked.claim(), told.end()) {
        (Claim::List, Some(end)) if asked.end().is_none_or(|wanted| end < wanted) => {
            Question::list(asked.key(), Some(end))
        }
        (Claim::History, _)
            if asked.since() < told.since() && answer.at().contains(told.since()) =>
        {
            Question::history(asked.key(), told.since())
        }
        _ => asked.clone(),
    }
}
