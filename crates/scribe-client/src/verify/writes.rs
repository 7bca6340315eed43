//! Puts, deletes and transactions: each entry in the ledger is compared with what was sent.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use scribe_proof::{Entry, LeafKind, Prev, ReceiptError};

use super::reads::{Proved, open};
use super::{IncludedValue, VerifyingClient};
use crate::client::{Condition, Delete, Put, Transact};
use crate::error::{Error, VerificationError};
use crate::wire::{
    Appended, BytesError, HexHash, Operation, Proof, TransactionResponse, WithProof,
};

/// A write that is in the ledger. A delete has the empty value.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Written {
    /// Its entry, value and receipt.
    pub version: IncludedValue,
    /// An earlier call with the same idempotency key appended it.
    pub replayed: bool,
}

impl Deref for Written {
    type Target = IncludedValue;

    fn deref(&self) -> &IncludedValue {
        &self.version
    }
}

impl VerifyingClient {
    /// Sends a put (made by [`Client::put`](crate::Client::put)) and waits until a checkpoint covers it. Verifies that the
    /// ledger has the key, value, content type, metadata and condition that were sent, and that the entry is newer than
    /// all that this client knew of. With your own idempotency key, or with none, an older entry is right.
    ///
    /// # Errors
    /// [`Error::Verification`], or why a call failed. [`Error::OutcomeUnknown`] also if the proof did not come.
    /// [`Error::Erased`] if the write is in the ledger, and was erased before its receipt was made.
    pub async fn put_verified(&self, put: Put<'_>) -> Result<IncludedValue, Error> {
        Ok(self.put_or_replay_verified(put).await?.version)
    }

    /// As [`VerifyingClient::put_verified`], and says whether an earlier call appended the write.
    ///
    /// # Errors
    /// As [`VerifyingClient::put_verified`].
    pub async fn put_or_replay_verified(&self, mut put: Put<'_>) -> Result<Written, Error> {
        let mut texts = put.metadata.values().chain(&put.content_type);
        if let Some(text) = texts.find(|text| text.trim_matches([' ', '\t']) != text.as_str()) {
            return Err(Error::InvalidArgument(format!(
                "a put sends metadata as headers, which lose spaces at their ends, found {text:?}; a transaction keeps them"
            )));
        }
        // Headers have no capitals.
        let pairs =
            put.metadata.iter().map(|(name, text)| (name.to_ascii_lowercase(), text.clone()));
        let sent = Sent {
            key: put.key.clone(),
            value: Some(put.value.clone()),
            content_type: put.content_type.clone().unwrap_or_default(),
            pairs: pairs.collect(),
            condition: put.condition,
        };
        let known = self.meet().await?;
        let (key, is_new) = put.how.for_proof(self.proof_wanted(1).await);
        self.confirm_one(sent, put.transmit().await?, is_new, known, key).await
    }

    /// As [`VerifyingClient::put_or_replay_verified`], for a delete (made by [`Client::delete`](crate::Client::delete)).
    ///
    /// # Errors
    /// As [`VerifyingClient::put_verified`].
    pub async fn delete_verified(&self, mut delete: Delete<'_>) -> Result<Written, Error> {
        let sent = Sent { key: delete.key.clone(), condition: delete.condition, ..Sent::default() };
        let known = self.meet().await?;
        let (key, is_new) = delete.how.for_proof(self.proof_wanted(1).await);
        self.confirm_one(sent, delete.transmit().await?, is_new, known, key).await
    }

    /// Sends a transaction (made by [`Client::transaction`](crate::Client::transaction)). Verifies each put and delete as
    /// [`VerifyingClient::put_verified`] does, and that their entries are one transaction. A check leaves no entry, so it
    /// stays unverified.
    ///
    /// # Errors
    /// As [`VerifyingClient::put_verified`].
    pub async fn transaction_verified(
        &self,
        mut transaction: Transact<'_>,
    ) -> Result<Vec<Written>, Error> {
        let sent =
            transaction.request.operations.iter().filter_map(|one| Sent::of(one).transpose());
        let sent = sent.collect::<Result<Vec<_>, _>>();
        let sent = sent.map_err(|error| Error::InvalidArgument(error.to_string()))?;
        let known = self.meet().await?;
        let (key, is_new) = transaction.how.for_proof(self.proof_wanted(sent.len()).await);
        let WithProof::<TransactionResponse> { response: told, proof } =
            transaction.transmit().await?;
        let (length, replayed) = (sent.len(), told.replayed);
        if told.entries.len() != length {
            let text = format!("{length} writes have {} results", told.entries.len());
            return Err(unproved(Error::UnexpectedAnswer(text), key));
        }
        let told = told.entries.iter();
        let told = told.map(|one| Told {
            index: one.index,
            leaf_hash: Some(one.leaf_hash),
            replayed,
            is_new,
        });
        let written = self.confirm(sent.into_iter().zip(told).collect(), proof, known, key).await?;
        for (position, one) in written.iter().enumerate() {
            let place =
                (usize::from(one.transaction_position), usize::from(one.transaction_length));
            let is_next = one.index().get() == written[0].index().get() + position as u64;
            if place != (position, length) || !is_next {
                return Err(
                    VerificationError::NotAsSent { what: "place in its transaction" }.into()
                );
            }
        }
        Ok(written)
    }

    /// The index of the last write that this client or a clone has begun to verify. It is unverified.
    ///
    /// [`Error::Verification`] can come before a put, delete or transaction is sent, or after it is appended. Only then
    /// does this index name it.
    #[must_use]
    pub fn last_acknowledged(&self) -> Option<u64> {
        self.inner.acknowledged.load(Ordering::Relaxed).checked_sub(1)
    }

    async fn confirm_one(
        &self,
        sent: Sent,
        WithProof { response, proof }: WithProof<Appended>,
        is_new: bool,
        known: u64,
        idempotency_key: Option<String>,
    ) -> Result<Written, Error> {
        let Appended { index, leaf_hash, replayed, .. } = response;
        let told = Told { index, leaf_hash: Some(leaf_hash), replayed, is_new };
        Ok(self.confirm(vec![(sent, told)], proof, known, idempotency_key).await?.swap_remove(0))
    }

    /// Verifies writes that the node acknowledged, and returns one result for each. `known` is how many entries the
    /// client knew of before the first attempt.
    pub(super) async fn confirm(
        &self,
        writes: Vec<(Sent, Told)>,
        proof: Option<Proof>,
        known: u64,
        idempotency_key: Option<String>,
    ) -> Result<Vec<Written>, Error> {
        if let Some((_, told)) = writes.last() {
            self.inner.acknowledged.store(told.index.saturating_add(1), Ordering::Relaxed);
        }
        let wanted = writes.iter().map(|(sent, told)| (&sent.key[..], told.index)).collect();
        let proved = self.prove_with(wanted, proof, known).await.map_err(|error| match &error {
            // A witness is unreachable. The write stands, and its repetition fetches the proof.
            Error::Verification(why)
                if why.missing_cosignature().is_some() && self.client.wants_witnesses() =>
            {
                Error::OutcomeUnknown {
                    idempotency_key: idempotency_key.clone(),
                    last: Box::new(error),
                }
            }
            _ => unproved(error, idempotency_key.clone()),
        })?;
        // For each key, the size up to its newest write so far.
        let mut after = BTreeMap::<&[u8], u64>::new();
        let mut written = Vec::with_capacity(writes.len());
        let mut first_erased = None;
        for ((sent, told), proved) in writes.iter().zip(proved) {
            // An erasure may have come between the write and its receipt. Then only the leaf can be compared.
            let erased = self.erasure_of(&proved.0).await;
            let version = match erased.map_err(|error| unproved(error, idempotency_key.clone()))? {
                None => Some(sent.compare(proved, told.leaf_hash)?),
                Some(erased) => {
                    sent.compare_leaf(&erased, told.leaf_hash)?;
                    first_erased.get_or_insert(erased);
                    None
                }
            };
            let least = after.entry(&sent.key).or_insert(known);
            if told.is_new && told.index < *least {
                return Err(VerificationError::NotNew { index: told.index, known: *least }.into());
            }
            *least = (*least).max(told.index + 1);
            let replayed = !told.is_new && (told.replayed || told.index < known);
            written.extend(version.map(|version| Written { version, replayed }));
        }
        first_erased.map_or(Ok(written), |erased| Err(Error::Erased(Box::new(erased))))
    }
}

/// The error for a write that was acknowledged but not proved. Other errors would say that nothing was written.
fn unproved(error: Error, idempotency_key: Option<String>) -> Error {
    match error {
        Error::Verification(error) => match *error {
            VerificationError::Receipt(ReceiptError::EntryKey) => {
                VerificationError::NotAsSent { what: "key" }.into()
            }
            error => error.into(),
        },
        _ => Error::OutcomeUnknown { idempotency_key, last: Box::new(error) },
    }
}

/// What the node said about a write.
pub(super) struct Told {
    pub index: u64,
    /// A stream does not tell it.
    pub leaf_hash: Option<HexHash>,
    pub replayed: bool,
    /// No earlier call had the write's idempotency key.
    pub is_new: bool,
}

/// What a write sent.
#[derive(Default)]
pub(super) struct Sent {
    pub key: Vec<u8>,
    /// `None` for a delete.
    pub value: Option<Bytes>,
    pub content_type: String,
    pub pairs: BTreeMap<String, String>,
    pub condition: Condition,
}

impl Sent {
    /// `None` for a check.
    fn of(operation: &Operation) -> Result<Option<Sent>, BytesError> {
        let on = |index: Option<u64>| index.map_or(Condition::None, Condition::Index);
        Ok(match operation {
            Operation::Put(put) => Some(Sent {
                key: put.key_bytes()?,
                value: Some(put.value_bytes()?.into()),
                content_type: put.content_type.clone().unwrap_or_default(),
                pairs: put.metadata.clone(),
                condition: if put.if_absent { Condition::Absent } else { on(put.if_index) },
            }),
            Operation::Delete(delete) => Some(Sent {
                key: delete.key_bytes()?,
                condition: on(delete.if_index),
                ..Sent::default()
            }),
            Operation::Check(_) => None,
        })
    }

    /// Compares all but the key, which the receipt was checked for.
    fn compare(
        &self,
        proved: Proved,
        leaf_hash: Option<HexHash>,
    ) -> Result<IncludedValue, VerificationError> {
        let found =
            open(proved, self.value.clone().unwrap_or_default()).map_err(|error| match error {
                VerificationError::Receipt(ReceiptError::Value { .. }) => {
                    VerificationError::NotAsSent { what: "value" }
                }
                error => error,
            })?;
        let content_type = found.metadata.content_type.as_str();
        // A node may fill in HTTP's default type.
        let is_default = self.content_type.is_empty() && content_type == "application/octet-stream";
        let pairs = found.metadata.pairs.iter().map(|(name, text)| (name, text));
        self.compare_leaf(&found, leaf_hash)?;
        expect_sent([
            ("content type", content_type == self.content_type || is_default),
            ("metadata", pairs.eq(&self.pairs)),
        ])?;
        Ok(found)
    }

    fn compare_leaf(&self, found: &Entry, told: Option<HexHash>) -> Result<(), VerificationError> {
        let prev_holds = match (self.condition, found.prev) {
            (Condition::None, _) => true,
            // `Version` must be a tombstone; that it is one is not proved.
            (Condition::Absent, prev) => prev != Prev::NotAsserted,
            (Condition::Index(index), prev) => {
                matches!(prev, Prev::Version(found) if found.get() == index)
            }
        };
        expect_sent([
            ("kind", (found.kind == LeafKind::Put) == self.value.is_some()),
            ("leaf hash", told.is_none_or(|told| found.leaf_hash.0 == told.0)),
            ("previous version", prev_holds),
        ])
    }
}

fn expect_sent<const N: usize>(parts: [(&'static str, bool); N]) -> Result<(), VerificationError> {
    match parts.into_iter().find(|(_, holds)| !holds) {
        Some((what, _)) => Err(VerificationError::NotAsSent { what }),
        None => Ok(()),
    }
}
