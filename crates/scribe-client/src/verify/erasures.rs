//! Erased versions. "Erased" is unverified until the receipt of an entry that covers the version is verified:
//! else a node could pass a loss off as an erasure, or hide a value.

use std::sync::PoisonError;

use bytes::Bytes;
use scribe_proof::erasure::ErasureError;
use scribe_proof::{Entry, Included, LeafKind, ReceiptError};

use super::{VerifyingClient, not_missing, signed};
use crate::client::Told;
use crate::code::ErrorCode;
use crate::erased::{ErasedVersion, IncludedErasure};
use crate::error::{Error, VerificationError};

impl VerifyingClient {
    /// Fetches and verifies the erasure entry at `index`: an erasure, a rule, or the report that erasures are done.
    ///
    /// # Errors
    /// [`Error::Verification`], or why a call failed.
    pub async fn erasure_verified(&self, index: u64) -> Result<IncludedErasure, Error> {
        self.erasure_at(index).await.map_err(not_missing)?.map_err(|error| match error {
            ErasureError::OtherKind => {
                VerificationError::NotAskedFor { index, why: "it is not an erasure entry" }.into()
            }
            error => Error::UnexpectedAnswer(format!("entry {index}: {error}")),
        })
    }

    /// The proof that the value of an entry is erased, such as one of [`VerifyingClient::history_verified`] or
    /// [`VerifyingClient::entries_verified`]. `None`, without a request, for a delete and for a put whose receipt had
    /// its salt.
    ///
    /// # Errors
    /// [`Error::Verification`] if the node withholds the salt and proves no erasure, or why a call failed.
    pub async fn erasure_of(
        &self,
        entry: &Included<Entry>,
    ) -> Result<Option<ErasedVersion>, Error> {
        match self.expect_opening(entry).await {
            Ok(()) => Ok(None),
            Err(Error::Erased(erased)) => Ok(Some(*erased)),
            Err(error) => Err(error),
        }
    }

    /// Fails for a put whose receipt is redacted. An erasure may come between a value and its receipt.
    pub(super) async fn expect_opening(&self, entry: &Included<Entry>) -> Result<(), Error> {
        if entry.kind != LeafKind::Put || !entry.is_redacted() {
            return Ok(());
        }
        self.value_of(entry).await?;
        Err(VerificationError::Receipt(ReceiptError::Redacted).into())
    }

    /// The node's unverified statement of the value of a put that a proof names, or [`Error::Erased`].
    pub(super) async fn value_of(&self, entry: &Included<Entry>) -> Result<Bytes, Error> {
        let index = entry.index().get();
        let mut get = self.client.get(&entry.key).index(index);
        if entry.is_redacted() {
            // Another node than that of the receipt may lag behind the erasure. With this header, it catches up first.
            get = get.min_index(index);
        }
        match get.send_for_proof(None).await? {
            Some(Told::Value { value, .. }) => Ok(value),
            Some(Told::Erased { erased_by, .. }) => Err(self.erased(entry, erased_by).await),
            None => Err(Error::UnexpectedAnswer(format!("the node has no value of entry {index}"))),
        }
    }

    /// [`Error::Erased`] if the entry that the node names covers `entry`. Else why that is not proved.
    pub(super) async fn erased(&self, entry: &Included<Entry>, erased_by: Option<u64>) -> Error {
        let index = entry.index().get();
        let refused = |why| Error::from(VerificationError::NotErased { index, why });
        let Some(erased_by) = erased_by else { return refused("it names no erasure") };
        let by = match self.erasure_at(erased_by).await {
            Ok(Ok(by)) => by,
            Ok(Err(error @ ErasureError::UnknownVersion(_))) => {
                return Error::UnexpectedAnswer(format!("entry {erased_by}: {error}"));
            }
            Ok(Err(_)) => return refused("the entry that it names is not an erasure"),
            Err(error) if withholds(&error) => return refused("it has no receipt of the erasure"),
            Err(error) => return error,
        };
        match by.covers(entry) {
            true => Error::Erased(Box::new(ErasedVersion { entry: entry.clone(), by })),
            false => refused("the erasure that it names does not cover the entry"),
        }
    }

    /// The outer error is that of the receipt, the inner one that of its leaf.
    async fn erasure_at(&self, index: u64) -> Result<Result<IncludedErasure, ErasureError>, Error> {
        let last = || self.inner.last_erasure.lock().unwrap_or_else(PoisonError::into_inner);
        // One erasure often covers many versions in a row.
        let known = last().as_ref().filter(|last| last.entry.index().get() == index).cloned();
        if let Some(known) = known {
            return Ok(Ok(known));
        }
        let known = self.known().await;
        let receipt = self.client.erasure_receipt(index).await?;
        let found = receipt.index.get();
        if found != index {
            return Err(VerificationError::OtherIndex { found, expected: index }.into());
        }
        let entry = receipt.verify(&self.inner.signers).map_err(VerificationError::Receipt)?;
        self.accept(signed(&receipt.checkpoint_note)?, known).await?;
        Ok(IncludedErasure::new(entry, receipt).inspect(|read| *last() = Some(read.clone())))
    }
}

fn withholds(error: &Error) -> bool {
    use ErrorCode::{Deleted, Erased, Future, NoSuchPath, NotFound};
    matches!(error.code(), Some(Deleted | Erased | Future | NoSuchPath | NotFound))
}
