//! When one node's unverified statement is not enough: a node may lag, or be cut off from the others.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use scribe_proof::TilePath;

use super::{Call, Client, WatchedKeys, not_understood};
use crate::code::ErrorCode;
use crate::error::{Error, TransportError};
use crate::retry::{self, Effect, Failure, Safety};
use crate::wire::KeyList;

impl Client {
    /// Repeats `attempt` as the policy allows. After a refusal that may come from old knowledge, asks each other node once.
    pub(super) async fn repeat<T, F>(
        &self,
        call: &Call,
        safety: Safety<'_>,
        attempt: impl FnMut() -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let (policy, nodes) = (&self.inner.retry, self.inner.servers.len());
        let mut doubters = Vec::new();
        // The node that was asked last. Other calls may move on before its answer is here.
        let asked = AtomicUsize::new(0);
        let attempt = Mutex::new(attempt);
        let begin = || {
            asked.store(self.inner.current.load(Relaxed), Relaxed);
            attempt.lock().unwrap_or_else(PoisonError::into_inner)()
        };
        // Within one attempt, so that a write whose earlier outcome is unknown also goes on with the new token.
        let with_current_token = || async {
            self.refresh_token().await;
            let renewed = self.renewed_token();
            let failure = match begin().await {
                Ok(found) => return Ok(found),
                Err(failure) => failure,
            };
            let is_refused = failure.error.code() == Some(ErrorCode::Unauthorized);
            let may_repeat = failure.effect == Effect::None;
            if is_refused && may_repeat && self.renew_token(renewed.as_ref().or(self.token())).await
            {
                return begin().await;
            }
            Err(failure)
        };
        loop {
            let error = match retry::run(policy, nodes, safety, &with_current_token).await {
                Ok(found) => return Ok(found),
                Err(error) => error,
            };
            let lags = call.may_lag && error.code() == Some(ErrorCode::Future);
            let is_doubted = lags
                || matches!(error.code(), Some(ErrorCode::Unauthorized | ErrorCode::Forbidden));
            let server = asked.load(Relaxed);
            let is_first = !doubters.contains(&server);
            if is_first {
                doubters.push(server);
            }
            if !is_doubted || doubters.len() == nodes {
                return Err(error);
            }
            if !is_first || policy.deadline.is_zero() {
                let text = format!("one node is behind this client, and no other answers: {error}");
                return Err(if lags { TransportError::Connect(text).into() } else { error });
            }
            let _ =
                self.inner.current.compare_exchange(server, (server + 1) % nodes, Relaxed, Relaxed);
        }
    }

    /// The size up to the newest write that a node acknowledged to this client without a proof.
    pub(crate) fn acknowledged(&self) -> u64 {
        self.inner.acknowledged.load(Relaxed)
    }

    pub(super) fn acknowledge(&self, index: u64) {
        self.inner.acknowledged.fetch_max(index.saturating_add(1), Relaxed);
    }

    /// The ledger's size, from a node that has at least `known` entries.
    pub(crate) async fn size_now(&self, keys: &WatchedKeys, known: u64) -> Result<u64, Error> {
        // A list is linearizable, and needs the same permission as a watch. The size in `/v1/ledger` may lag.
        let mut call = Call::get("/v1/keys");
        call.query("limit", "1");
        match keys {
            WatchedKeys::All => {}
            WatchedKeys::Prefix(prefix) => call.query("prefix", prefix),
            // The permission to one key covers this empty range, and no prefix.
            WatchedKeys::One(key) => {
                call.query("start", key);
                call.query("end", key);
            }
        }
        let attempt = || async {
            let server = self.inner.current.load(Relaxed);
            let answer = self.attempt(&call).await?;
            let list = crate::wire::json::from_slice::<KeyList>(&answer.body);
            match list.map(|list| list.tree_size) {
                Ok(size) if size < known => {
                    let text = format!("it has {size} entries, and the ledger has {known} or more");
                    let behind = Failure::transport(TransportError::Connect(text));
                    Err(self.leave_server(server, Failure { effect: Effect::None, ..behind }))
                }
                size => Ok(size),
            }
        };
        let size = self.repeat(&call, Safety::Read, attempt).await?;
        size.map_err(|error| not_understood(&call, &error))
    }

    /// A tile that a checkpoint covers. A node that lacks it has not received that checkpoint yet.
    pub(crate) async fn covered_tile(&self, path: &TilePath) -> Result<Bytes, Error> {
        let call = Call::get(format!("/{path}"));
        let attempt = || async {
            self.attempt(&call).await.map_err(|mut failure| {
                failure.retryable |= failure.error.is_not_found();
                failure
            })
        };
        Ok(self.repeat(&call, Safety::Read, attempt).await?.body)
    }
}
