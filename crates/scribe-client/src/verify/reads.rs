//! Versions that are in the ledger, each proved by its receipt.

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use scribe_proof::answer::Version;
use scribe_proof::{Entry, Included, LeafKind, Receipt};

use super::{IncludedValue, VerifyingClient, not_missing, signed};
use crate::client::Told;
use crate::error::{Error, VerificationError};
use crate::wire::{At, Proof, ProofConsistency, RECEIPTS_MAX};

/// A verified entry and its receipt.
pub(super) type Proved = (Included<Entry>, Receipt);

impl VerifyingClient {
    /// Reads the version of `key` that the node calls current, and verifies that `key` has it. `None` is not proved.
    ///
    /// # Errors
    /// [`Error::Erased`], [`Error::Verification`], or why the call failed.
    pub async fn get_verified(
        &self,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<IncludedValue>, Error> {
        self.get_inner(key.as_ref(), None, None).await
    }

    /// Reads and verifies the version of `key` at `index`. `None` is not proved.
    ///
    /// # Errors
    /// [`Error::Erased`], [`Error::Verification`], or why the call failed.
    pub async fn get_version_verified(
        &self,
        key: impl AsRef<[u8]>,
        index: u64,
    ) -> Result<Option<IncludedValue>, Error> {
        self.get_inner(key.as_ref(), Some(index), None).await
    }

    /// Reads the version of `key` that the node calls current at a size or time, and verifies that the ledger had it then.
    /// `None` is not proved, nor that it was the newest: [`VerifyingClient::latest_at`] proves both.
    ///
    /// # Errors
    /// [`Error::Verification`], or why the call failed.
    pub async fn get_at_verified(
        &self,
        key: impl AsRef<[u8]>,
        at: At,
    ) -> Result<Option<IncludedValue>, Error> {
        self.get_inner(key.as_ref(), None, Some(at)).await
    }

    async fn get_inner(
        &self,
        key: &[u8],
        index: Option<u64>,
        at: Option<At>,
    ) -> Result<Option<IncludedValue>, Error> {
        let mut get = self.client.get(key);
        if let Some(index) = index {
            get = get.index(index);
        }
        if let Some(at) = at.clone() {
            get = get.at(at);
        }
        let known = self.known().await;
        let (told, value, proof) =
            match get.send_for_proof(Some(self.proof_wanted(1).await)).await? {
                None => return Ok(None),
                Some(Told::Value { index, value, proof }) => (Some(index), Ok(value), proof),
                Some(Told::Erased { index, erased_by }) => (index, Err(erased_by), None),
            };
        let index = index.or(told).ok_or_else(|| {
            Error::UnexpectedAnswer("the node calls a version erased, and does not name it".into())
        })?;
        let (entry, receipt) =
            self.prove_with(vec![(key, index)], proof, known).await?.swap_remove(0);
        if entry.kind != LeafKind::Put {
            return Err(VerificationError::NotAPut { index, kind: entry.kind }.into());
        }
        let is_before = match &at {
            None => true,
            Some(At::Size(size)) => index < *size,
            Some(At::Time(time)) => i128::from(entry.timestamp_ms) <= milliseconds(time)?,
        };
        is_before.ok_or_else(|| not_asked(index, "it is after the size or time of the read"))?;
        let value = match value {
            Ok(value) => value,
            Err(erased_by) => return Err(self.erased(&entry, erased_by).await),
        };
        self.expect_opening(&entry).await?;
        Ok(Some(open((entry, receipt), value)?))
    }

    /// The versions of `key`, newest first, without their values. Each is proved to be in the ledger. That none is
    /// missing is unverified: [`VerifyingClient::complete_history`] proves it. The stream ends after an error.
    /// [`VerifyingClient::erasure_of`] proves which of them are erased.
    pub fn history_verified(
        &self,
        key: impl AsRef<[u8]>,
    ) -> BoxStream<'static, Result<Included<Entry>, Error>> {
        let first = History {
            verifying: self.clone(),
            key: key.as_ref().to_vec(),
            cursor: None,
            before: None,
        };
        let pages = stream::try_unfold(Some(first), |history| async move {
            let Some(history) = history else { return Ok(None) };
            history.page().await.map(Some)
        });
        pages.map_ok(|page| stream::iter(page).map(Ok)).try_flatten().boxed()
    }

    /// The entries of versions that an answer names, in the same order.
    ///
    /// # Errors
    /// [`Error::Verification`], or why a call failed.
    pub async fn entries_verified(
        &self,
        versions: &[Version],
    ) -> Result<Vec<Included<Entry>>, Error> {
        let wanted = versions.iter().map(|version| (&version.key[..], version.index.get()));
        let proved = self.prove(wanted.collect()).await?;
        Ok(proved.into_iter().map(|(entry, _)| entry).collect())
    }

    async fn prove_one(&self, key: &[u8], index: u64) -> Result<Proved, Error> {
        let known = self.known().await;
        let receipt = self.client.receipt(key).index(index).send().await.map_err(not_missing)?;
        let mut proved = Vec::new();
        self.add_proved(&mut proved, (key, index), receipt, known, None).await?;
        Ok(proved.swap_remove(0))
    }

    /// Fetches and verifies the receipts of versions: key and index.
    pub(super) async fn prove(&self, wanted: Vec<(&[u8], u64)>) -> Result<Vec<Proved>, Error> {
        if let [(key, index)] = wanted[..] {
            return Ok(vec![self.prove_one(key, index).await?]);
        }
        let mut proved: Vec<Proved> = Vec::with_capacity(wanted.len());
        for wanted in wanted.chunks(RECEIPTS_MAX) {
            let mut batch = self.client.receipts();
            for (key, index) in wanted {
                batch = batch.version(key, *index);
            }
            let known = self.known().await;
            let receipts = batch.send().await.map_err(not_missing)?;
            for (&version, receipt) in wanted.iter().zip(receipts) {
                let receipt =
                    receipt.map_err(|problem| not_missing(Error::Server(Box::new(problem))))?;
                self.add_proved(&mut proved, version, receipt, known, None).await?;
            }
        }
        Ok(proved)
    }

    /// As [`Self::prove`], with the proof that came with a write or a read. A node may send none. `known` is as for
    /// [`Self::accept`].
    pub(super) async fn prove_with(
        &self,
        wanted: Vec<(&[u8], u64)>,
        proof: Option<Proof>,
        known: u64,
    ) -> Result<Vec<Proved>, Error> {
        let Some(Proof { receipts, consistency, .. }) = proof else {
            return self.prove(wanted).await;
        };
        if receipts.len() != wanted.len() {
            let text = format!("{} entries have {} receipts", wanted.len(), receipts.len());
            return Err(Error::UnexpectedAnswer(text));
        }
        let mut proved = Vec::with_capacity(wanted.len());
        for (version, text) in wanted.into_iter().zip(receipts) {
            let receipt = Receipt::parse(&text).map_err(VerificationError::Receipt)?;
            self.add_proved(&mut proved, version, receipt, known, consistency.as_ref()).await?;
        }
        Ok(proved)
    }

    /// Verifies that a receipt proves this key and index, and adds it to those before it.
    async fn add_proved(
        &self,
        proved: &mut Vec<Proved>,
        (key, index): (&[u8], u64),
        receipt: Receipt,
        known: u64,
        link: Option<&ProofConsistency>,
    ) -> Result<(), Error> {
        check_index(&receipt, index)?;
        let entry = self.included(&receipt, key)?;
        // The receipts of a batch share a checkpoint: it is compared with the remembered one once.
        if proved.last().is_none_or(|(_, last)| last.checkpoint_note != receipt.checkpoint_note) {
            self.accept_with(signed(&receipt.checkpoint_note)?, known, link).await?;
        }
        proved.push((entry, receipt));
        Ok(())
    }
}

/// Where the reading of a history stands.
struct History {
    verifying: VerifyingClient,
    key: Vec<u8>,
    cursor: Option<String>,
    /// The index of the last version so far.
    before: Option<u64>,
}

impl History {
    async fn page(mut self) -> Result<(Vec<Included<Entry>>, Option<History>), Error> {
        let mut request = self.verifying.client.history(&self.key).limit(RECEIPTS_MAX as u64);
        if let Some(cursor) = &self.cursor {
            request = request.cursor(cursor);
        }
        let page = match request.send().await {
            Err(error) if error.is_not_found() => return Ok((Vec::new(), None)),
            page => page?,
        };
        let mut wanted = Vec::new();
        for version in &page.versions {
            if self.before.is_some_and(|before| version.index >= before) {
                return Err(not_asked(version.index, "a history is newest first"));
            }
            self.before = Some(version.index);
            wanted.push((&self.key[..], version.index));
        }
        let entries: Vec<_> =
            self.verifying.prove(wanted).await?.into_iter().map(|(entry, _)| entry).collect();
        self.cursor = page.next;
        let goes_on = self.cursor.is_some() && !entries.is_empty();
        Ok((entries, goes_on.then_some(self)))
    }
}

fn check_index(receipt: &Receipt, expected: u64) -> Result<(), VerificationError> {
    match receipt.index.get() {
        found if found == expected => Ok(()),
        found => Err(VerificationError::OtherIndex { found, expected }),
    }
}

/// Compares a value with an entry. A tombstone has the empty one.
pub(super) fn open(
    (entry, receipt): Proved,
    value: Bytes,
) -> Result<IncludedValue, VerificationError> {
    let metadata = entry.check_value(&value)?.clone();
    Ok(IncludedValue { entry, value, metadata, receipt })
}

pub(super) fn not_asked(index: u64, why: &'static str) -> Error {
    VerificationError::NotAskedFor { index, why }.into()
}

/// An RFC 3339 time as milliseconds since 1970, rounded as the node does.
pub(super) fn milliseconds(time: &str) -> Result<i128, Error> {
    let parsed = time.parse::<jiff::Timestamp>().map_err(|_| {
        Error::InvalidArgument(format!("a time is like 2030-01-31T12:00:00Z, found {time:?}"))
    })?;
    Ok(parsed.as_millisecond().into())
}
