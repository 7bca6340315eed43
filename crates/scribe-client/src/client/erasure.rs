//! Erasures and their rules. Nothing here is verified.

use std::time::Duration;

use scribe_proof::Receipt;
use scribe_proof::erasure::Keys;

use super::{Call, Client, not_understood, random_key};
use crate::error::Error;
use crate::retry::Safety;
use crate::wire::{
    ErasureAction, ErasureList, ErasureOutcome, ErasureRequest, ErasureView, HEADER_IDEMPOTENCY_KEY,
};

const ERASURES: &str = "/v1/erasures";

impl Client {
    /// Erases value, metadata and salt of all versions that these keys have so far, for good. Needs an operator, or the
    /// permission to erase them.
    ///
    /// ```no_run
    /// use scribe_client::{Client, Keys};
    ///
    /// # async fn run(client: Client) -> Result<(), scribe_client::Error> {
    /// let erase = client.erase(&Keys::prefix(b"customers/1042/")).reference("T-17");
    /// let shown = erase.clone().dry_run().send().await?;
    /// println!("{} values of {} keys", shown.values, shown.keys);
    /// erase.below(shown.below).send().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn erase(&self, keys: &Keys) -> OrderErasure<'_> {
        self.order_erasure(&ErasureRequest::erase(keys))
    }

    /// Sends any request about erasures: also a hold, a rule of retention, a guard or a permission.
    pub fn order_erasure(&self, request: &ErasureRequest) -> OrderErasure<'_> {
        OrderErasure {
            client: self,
            request: request.clone(),
            idempotency_key: None,
            timeout: None,
        }
    }

    /// Reads a page of the erasure entries that this client may see, beginning at index `from`.
    pub fn erasures(&self, from: u64) -> ListErasures<'_> {
        let mut call = Call::get(ERASURES);
        call.query("from", from.to_string());
        ListErasures { client: self, call }
    }

    /// Reads the erasure entry at `index`. For an erasure, the node asks each member how far it is.
    ///
    /// # Errors
    /// See [`Error`]. The code is `not_found` for an entry of another kind.
    pub async fn erasure(&self, index: u64) -> Result<ErasureView, Error> {
        self.call_json(&Call::get(format!("{ERASURES}/{index}")), Safety::Read).await
    }

    /// Fetches the receipt of the erasure entry at `index`. It is parsed, not verified.
    ///
    /// # Errors
    /// As [`Client::erasure`].
    pub async fn erasure_receipt(&self, index: u64) -> Result<Receipt, Error> {
        let call = Call::get(format!("{ERASURES}/{index}/receipt"));
        let text = self.call(&call, Safety::Read).await?.text(&call)?;
        Receipt::parse(&text).map_err(|error| not_understood(&call, &error))
    }
}

/// A request to be sent; see [`Client::erase`] and [`Client::order_erasure`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `send`"]
#[non_exhaustive]
pub struct OrderErasure<'a> {
    client: &'a Client,
    request: ErasureRequest,
    idempotency_key: Option<String>,
    timeout: Option<Duration>,
}

impl OrderErasure<'_> {
    /// Only the versions at these leaf indexes, at most 1,024. Each must be a put of one of the keys.
    pub fn indexes(mut self, indexes: impl IntoIterator<Item = u64>) -> Self {
        self.request.indexes = Some(indexes.into_iter().collect());
        self
    }

    /// Why; [`Ground::Request`](scribe_proof::erasure::Ground::Request) unless set.
    pub fn ground(mut self, ground: scribe_proof::erasure::Ground) -> Self {
        self.request.ground = Some(ground.into());
        self
    }

    /// A ticket or a case number, which stays for ever: at most 64 of `A-Z a-z 0-9 - _ .`
    pub fn reference(mut self, reference: impl Into<String>) -> Self {
        self.request.reference = Some(reference.into());
        self
    }

    /// Only versions among so many entries. With the `below` of a dry run, no more is erased than it counted.
    pub fn below(mut self, size: u64) -> Self {
        self.request.below = Some(size);
        self
    }

    /// With `false`, a key whose newest version is erased gets no tombstone. That is right for a stream.
    pub fn tombstones(mut self, tombstones: bool) -> Self {
        self.request.tombstones = Some(tombstones);
        self
    }

    /// Erases what no hold covers; [`ErasureOutcome::held`] names the rest. Without it, a hold refuses the whole request.
    pub fn except_held(mut self) -> Self {
        self.request.except_held = true;
        self
    }

    /// Erases all versions of the keys of [`Self::indexes`].
    pub fn all_versions(mut self) -> Self {
        self.request.all_versions = true;
        self
    }

    /// Counts, and writes nothing.
    pub fn dry_run(mut self) -> Self {
        self.request.dry_run = true;
        self
    }

    /// Waits this long for the response. The node counts each value and deletes each key first.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Uses this idempotency key, in the place of a random one.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }

    /// Sends the request, and again if a retry is safe. Under a guard the node writes only a request: see
    /// [`ErasureOutcome::requested`].
    ///
    /// # Errors
    /// See [`Error`]. The code is `held` under a hold, and `cluster_refused` if a member is too old for erasures.
    pub async fn send(self) -> Result<ErasureOutcome, Error> {
        let mut call = Call::post(ERASURES, &self.request)?;
        call.timeout = self.timeout;
        if self.request.dry_run {
            return self.client.call_json(&call, Safety::Read).await;
        }
        let key = self.idempotency_key.unwrap_or_else(random_key);
        call.header(HEADER_IDEMPOTENCY_KEY, &key)?;
        let outcome: ErasureOutcome =
            self.client.call_json(&call, Safety::Write(Some(&key))).await?;
        outcome.entries.iter().for_each(|index| self.client.acknowledge(*index));
        Ok(outcome)
    }
}

/// A page to be fetched; see [`Client::erasures`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `send`"]
#[non_exhaustive]
pub struct ListErasures<'a> {
    client: &'a Client,
    call: Call,
}

impl ListErasures<'_> {
    /// Only entries with this action, such as [`ErasureAction::Hold`] or `"hold"`.
    pub fn action(mut self, action: impl Into<ErasureAction>) -> Self {
        self.call.query("action", action.into().as_str());
        self
    }

    /// At most this many, up to 1,000.
    pub fn limit(mut self, limit: u64) -> Self {
        self.call.query("limit", limit.to_string());
        self
    }

    /// Sends the request, and again if a retry is safe.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn send(self) -> Result<ErasureList, Error> {
        self.client.call_json(&self.call, Safety::Read).await
    }
}
