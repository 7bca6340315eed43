//! Values, histories, lists, entries, proofs.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use scribe_proof::{Claim, LeafIndex, Question, Receipt, SignedCheckpoint, TilePath, TreeSize};
use serde::de::DeserializeOwned;

use super::{Answer, Call, Client, not_understood};
use crate::code::ErrorCode;
use crate::error::Error;
use crate::retry::Safety;
use crate::wire::{
    ArchiveState, At, ConsistencyProof, EntryPage, EntryView, HEADER_INDEX, HEADER_LEAF_HASH,
    HEADER_META_PREFIX, HEADER_MIN_INDEX, HEADER_PROOF_LENGTH, HEADER_PROVE, HEADER_TIMESTAMP,
    HEADER_TREE_SIZE, Health, HexHash, History, InclusionProof, KeyList, KeysGetRequest,
    KeysGetResponse, LedgerInfo, Problem, Proof, ProofWanted, bytes::to_members,
};

/// How long the client waits for a node's health. The node itself waits at most two seconds for others.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(6);

/// The methods that set parameters of a read, which has a `call`.
macro_rules! parameters {
    ($($name:ident)+) => { $(parameters!(@$name);)+ };
    (@index) => {
        /// The version at this index, which must be one of the key's.
        pub fn index(mut self, index: u64) -> Self {
            self.call.query("index", index.to_string());
            self
        }
    };
    (@at) => {
        /// The state at this point: a tree size or a time.
        pub fn at(mut self, at: At) -> Self {
            self.call.query("at", at.to_string());
            self
        }
    };
    (@limit) => {
        /// At most this many, up to 1,000.
        pub fn limit(mut self, limit: u64) -> Self {
            self.call.query("limit", limit.to_string());
            self
        }
    };
    (@cursor) => {
        /// Continues after a page: its `next`.
        pub fn cursor(mut self, cursor: impl AsRef<str>) -> Self {
            self.call.query("cursor", cursor.as_ref());
            self
        }
    };
    (@raw) => {
        /// With leaf and salt, so that [`crate::verify::check_entry`] can check an entry.
        pub fn raw(mut self) -> Self {
            self.call.query("raw", "true");
            self
        }
    };
    (@stale) => {
        /// Reads what the node has applied, without asking the leader for the ledger's size.
        pub fn stale(mut self) -> Self {
            self.call.query("consistency", "stale");
            self
        }
    };
    (@min_index) => {
        /// Waits until the node has applied the entry at this index: with [`stale`](Self::stale), read your own writes
        /// from any node.
        pub fn min_index(mut self, index: u64) -> Self {
            self.call.headers.insert(HEADER_MIN_INDEX, index.into());
            self
        }
    };
}

impl Client {
    /// Reads the current value of `key`, or an older version.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Get<'_> {
        let call = Call::for_key(Method::GET, key.as_ref(), "");
        Get { client: self, call, range: None }
    }

    /// As [`Client::get`], without the value.
    pub fn head(&self, key: impl AsRef<[u8]>) -> Head<'_> {
        Head { client: self, call: Call::for_key(Method::HEAD, key.as_ref(), "") }
    }

    fn read<T>(&self, call: Call) -> Read<'_, T> {
        Read { client: self, call, answer: PhantomData }
    }

    /// Reads the versions of `key`, newest first.
    pub fn history(&self, key: impl AsRef<[u8]>) -> Read<'_, History> {
        self.read(Call::for_key(Method::GET, key.as_ref(), "/history"))
    }

    /// Lists keys in byte order. The client cannot notice a key that the node leaves out.
    pub fn list(&self) -> Read<'_, KeyList> {
        self.read(Call::get("/v1/keys"))
    }

    /// Reads many keys in one state. The answer has the UTF-8 keys first, then the others.
    pub fn get_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> KeysGet<'_> {
        let mut request = KeysGetRequest::default();
        for key in keys {
            match to_members(key.as_ref()) {
                (Some(text), _) => request.keys.push(text),
                (_, Some(base64)) => request.keys_base64.push(base64),
                (None, None) => (),
            }
        }
        KeysGet { client: self, call: Call::new(Method::POST, "/v1/keys:get"), request }
    }

    /// Reads the entry at `index`, whatever its key.
    pub fn entry(&self, index: u64) -> Read<'_, EntryView> {
        self.read(Call::get(format!("/v1/entries/{index}")))
    }

    /// Reads a page of the ledger in order, beginning at index `from`.
    pub fn entries(&self, from: u64) -> Read<'_, EntryPage> {
        let mut call = Call::get("/v1/entries");
        call.query("from", from.to_string());
        self.read(call)
    }

    /// Fetches the receipt of `key`'s current version, or an older one. It is parsed, not verified.
    pub fn receipt(&self, key: impl AsRef<[u8]>) -> ReceiptRequest<'_> {
        ReceiptRequest { client: self, call: Call::for_key(Method::GET, key.as_ref(), "/receipt") }
    }

    /// Asks which version of a key is the latest, which versions it has, or which keys there are, with proof. The answer is
    /// parsed, not verified: [`scribe_proof::Answer::verify`] does that, and needs the same question.
    pub fn answer(&self, question: Question) -> AnswerRequest<'_> {
        let mut call = Call::get("/v1/answer");
        call.query("proves", question.claim().name());
        match question.claim() {
            Claim::Latest => call.query("key", question.key()),
            Claim::History => {
                call.query("key", question.key());
                call.query("since", question.since().to_string());
            }
            Claim::List => {
                call.query("start", question.key());
                if let Some(end) = question.end() {
                    call.query("end", end);
                }
            }
        }
        AnswerRequest { client: self, call }
    }

    /// The answer to a read of one version; `None` if the node has no such version, or a tombstone.
    async fn version(&self, call: &Call) -> Result<Option<Answer>, Error> {
        match self.call(call, Safety::Read).await {
            Err(error) if error.is_not_found() => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Fetches a raw inclusion proof, not verified.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn inclusion(
        &self,
        index: LeafIndex,
        tree_size: TreeSize,
    ) -> Result<InclusionProof, Error> {
        let mut call = Call::get("/v1/proofs/inclusion");
        call.query("index", index.to_string());
        call.query("tree_size", tree_size.to_string());
        self.call_json(&call, Safety::Read).await
    }

    /// Fetches a raw consistency proof between two tree sizes, not verified.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn consistency(
        &self,
        old: TreeSize,
        new: TreeSize,
    ) -> Result<ConsistencyProof, Error> {
        let mut call = Call::get("/v1/proofs/consistency");
        call.query("old", old.to_string());
        call.query("new", new.to_string());
        call.may_lag = true;
        self.call_json(&call, Safety::Read).await
    }

    /// Fetches the newest published checkpoint. It is parsed, not verified.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn checkpoint(&self) -> Result<SignedCheckpoint, Error> {
        let note = self.checkpoint_text().await?;
        let call = Call::get("/checkpoint");
        SignedCheckpoint::parse(&note).map_err(|error| not_understood(&call, &error))
    }

    /// Fetches the newest published checkpoint as a signed note, byte for byte, not parsed.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn checkpoint_text(&self) -> Result<String, Error> {
        let call = Call::get("/checkpoint");
        self.call(&call, Safety::Read).await?.text(&call)
    }

    /// Fetches a tile of hashes or a bundle of leaves (<https://c2sp.org/tlog-tiles>), not verified. The code is
    /// `not_found` beyond the node's newest checkpoint.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn tile(&self, path: &TilePath) -> Result<Bytes, Error> {
        let call = Call::get(format!("/{path}"));
        Ok(self.call(&call, Safety::Read).await?.body)
    }

    /// Asks for the ledger's name, keys and size. Trust none of it: pin a key or a policy that you got another way.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn ledger(&self) -> Result<LedgerInfo, Error> {
        self.call_json(&Call::get("/v1/ledger"), Safety::Read).await
    }

    /// As [`Client::ledger`]. A node without a majority answers by its last rules of access.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn stale_ledger(&self) -> Result<LedgerInfo, Error> {
        let mut call = Call::get("/v1/ledger");
        call.query("consistency", "stale");
        self.call_json(&call, Safety::Read).await
    }

    /// Lists the external witnesses that the node asks for cosignatures.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn witnesses(&self) -> Result<crate::wire::Witnesses, Error> {
        self.call_json(&Call::get("/v1/witnesses"), Safety::Read).await
    }

    /// Asks how far the ledger's archive is.
    ///
    /// # Errors
    /// See [`Error`]. The code is `not_supported` if the ledger has no archive.
    pub async fn archive(&self) -> Result<ArchiveState, Error> {
        self.call_json(&Call::get("/v1/archive"), Safety::Read).await
    }

    /// Asks once whether the node is ready. A node that is not ready answers too.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn health(&self) -> Result<Health, Error> {
        let call = Call::get("/health/ready");
        let timeout = HEALTH_TIMEOUT;
        let answer = tokio::time::timeout(timeout, async {
            let (request, _) = self.request(&call);
            let response = request.send().await;
            let response = response.map_err(|error| Error::Transport(super::transport(&error)))?;
            let status = response.status();
            let body = super::read_body(response, super::PROBLEM_LENGTH_MAX).await;
            Ok::<_, Error>((status, body.map_err(|failure| failure.error)?))
        });
        let (status, body) = answer.await.map_err(|_| super::timed_out(timeout))??;
        match crate::wire::json::from_slice(&body) {
            Ok(health) => Ok(health),
            Err(error) if status.is_success() => Err(not_understood(&call, &error)),
            Err(_) => Err(Error::Server(Box::new(super::read_problem(status, &body)))),
        }
    }
}

/// A version without its value. Not verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueHead {
    /// Leaf index.
    pub index: u64,
    /// When it was appended.
    pub timestamp_ms: u64,
    /// SHA-256 of the leaf.
    pub leaf_hash: HexHash,
    /// Media type.
    pub content_type: Option<String>,
    /// User metadata.
    pub metadata: BTreeMap<String, String>,
    /// Bytes of the answer's body: of the value, unless a range was asked for.
    pub length: Option<u64>,
    /// The tree size the read saw.
    pub tree_size: Option<u64>,
}

/// A version with its value. Not verified; see [`crate::VerifyingClient::get_verified`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// Everything but the value.
    pub head: ValueHead,
    /// The value, or the range of it that was asked for.
    pub bytes: Bytes,
}

impl ValueHead {
    fn read(answer: &Answer) -> Result<ValueHead, Error> {
        let mut metadata = BTreeMap::new();
        for (name, value) in &answer.headers {
            if let Some(name) = name.as_str().strip_prefix(HEADER_META_PREFIX) {
                let value = String::from_utf8_lossy(value.as_bytes()).into_owned();
                metadata.insert(name.to_owned(), value);
            }
        }
        Ok(ValueHead {
            index: answer.parsed(HEADER_INDEX)?,
            timestamp_ms: answer.parsed(HEADER_TIMESTAMP)?,
            leaf_hash: answer.parsed(HEADER_LEAF_HASH)?,
            content_type: answer.header("content-type").map(std::borrow::Cow::into_owned),
            metadata,
            length: answer.parsed("content-length").ok(),
            tree_size: answer.parsed(HEADER_TREE_SIZE).ok(),
        })
    }
}

/// A read without the value, to be sent; see [`Client::head`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `send`"]
pub struct Head<'a> {
    client: &'a Client,
    call: Call,
}

impl Head<'_> {
    parameters!(index at stale min_index);

    /// Sends the request, and again if a retry is safe. `None` if the node has no such version, or a tombstone.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn send(self) -> Result<Option<ValueHead>, Error> {
        let answer = self.client.version(&self.call).await?;
        answer.map(|answer| ValueHead::read(&answer)).transpose()
    }
}

/// What the node says of a version.
pub(crate) enum Told {
    Value { index: u64, value: Bytes, proof: Option<Proof> },
    Erased { index: Option<u64>, erased_by: Option<u64> },
}

/// A read to be sent; see [`Client::get`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `send`"]
pub struct Get<'a> {
    client: &'a Client,
    call: Call,
    range: Option<std::ops::Range<u64>>,
}

impl Get<'_> {
    parameters!(index at stale min_index);

    /// Reads the whole value and its index, with the proof if it is wanted and the node sends one.
    pub(crate) async fn send_for_proof(
        mut self,
        wanted: Option<ProofWanted>,
    ) -> Result<Option<Told>, Error> {
        if let Some(wanted) = wanted {
            self.call.header(HEADER_PROVE, &wanted.to_string())?;
        }
        let mut answer = match self.client.version(&self.call).await {
            Ok(Some(answer)) => answer,
            Ok(None) => return Ok(None),
            Err(Error::Server(problem)) if problem.error_code() == Some(ErrorCode::Erased) => {
                let Problem { index, erased_by, .. } = *problem;
                return Ok(Some(Told::Erased { index, erased_by }));
            }
            Err(error) => return Err(error),
        };
        let mut proof = None;
        if answer.headers.contains_key(HEADER_PROOF_LENGTH) {
            let length = answer.parsed::<usize>(HEADER_PROOF_LENGTH)?.min(answer.body.len());
            let read = crate::wire::json::from_slice(&answer.body.split_to(length));
            proof = Some(read.map_err(|error| not_understood(&self.call, &error))?);
        }
        Ok(Some(Told::Value { index: ValueHead::read(&answer)?.index, value: answer.body, proof }))
    }

    /// Only these bytes of the value.
    pub fn range(mut self, bytes: std::ops::Range<u64>) -> Self {
        self.range = Some(bytes);
        self
    }

    /// Sends the request, and again if a retry is safe. `None` if the node has no such version, or a tombstone.
    ///
    /// # Errors
    /// See [`Error`]. The code is `erased` if the node says so.
    pub async fn send(mut self) -> Result<Option<Value>, Error> {
        if let Some(range) = &self.range {
            let Some(last) = range.end.checked_sub(1).filter(|last| *last >= range.start) else {
                return Err(Error::InvalidArgument("a range must not be empty".to_owned()));
            };
            self.call.header("range", &format!("bytes={}-{last}", range.start))?;
        }
        let Some(answer) = self.client.version(&self.call).await? else {
            return Ok(None);
        };
        let head = ValueHead::read(&answer)?;
        if self.range.is_some() != (answer.status == reqwest::StatusCode::PARTIAL_CONTENT) {
            let status = answer.status;
            return Err(Error::UnexpectedAnswer(format!(
                "a range is answered with 206 and a whole value with 200, found {status}"
            )));
        }
        Ok(Some(Value { head, bytes: answer.body }))
    }
}

/// A read to be sent, with `T` as its answer.
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `send`"]
pub struct Read<'a, T> {
    client: &'a Client,
    call: Call,
    answer: PhantomData<T>,
}

impl<T: DeserializeOwned> Read<'_, T> {
    parameters!(stale min_index);

    /// Sends the request, and again if a retry is safe.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn send(self) -> Result<T, Error> {
        self.client.call_json(&self.call, Safety::Read).await
    }
}

impl Read<'_, History> {
    parameters!(limit cursor at);
}

impl Read<'_, EntryView> {
    parameters!(raw);
}

impl Read<'_, EntryPage> {
    parameters!(limit raw);

    /// Only the entries of this key, or below this name that ends in `/`, have their value, salt and metadata. Then the token
    /// needs only the permissions to read those, and to audit.
    pub fn values_below(mut self, name: &str) -> Self {
        self.call.query("values_below", name);
        self
    }
}

impl Read<'_, KeyList> {
    parameters!(at limit cursor);

    /// Only keys that begin with this.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.call.query("prefix", prefix);
        self
    }

    /// Only keys from this one on.
    pub fn start(mut self, start: impl AsRef<[u8]>) -> Self {
        self.call.query("start", start);
        self
    }

    /// Only keys before this one.
    pub fn end(mut self, end: impl AsRef<[u8]>) -> Self {
        self.call.query("end", end);
        self
    }
}

/// A read of many keys, to be sent; see [`Client::get_many`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `send`"]
pub struct KeysGet<'a> {
    client: &'a Client,
    call: Call,
    request: KeysGetRequest,
}

impl KeysGet<'_> {
    parameters!(stale min_index);

    /// The state at this point.
    pub fn at(mut self, at: At) -> Self {
        self.request.at = Some(at);
        self
    }

    /// Sends the request, and again if a retry is safe.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn send(mut self) -> Result<KeysGetResponse, Error> {
        self.call.json(&self.request)?;
        self.client.call_json(&self.call, Safety::Read).await
    }
}

/// An answer to be fetched; see [`Client::answer`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `send`"]
pub struct AnswerRequest<'a> {
    client: &'a Client,
    call: Call,
}

impl AnswerRequest<'_> {
    parameters!(at);

    /// Sends the request, and again if a retry is safe. The node waits some seconds until a state covers the answer.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn send(self) -> Result<scribe_proof::Answer, Error> {
        let text = self.client.call(&self.call, Safety::Read).await?.text(&self.call)?;
        scribe_proof::Answer::parse(&text).map_err(|error| not_understood(&self.call, &error))
    }
}

/// A receipt to be fetched; see [`Client::receipt`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `send`"]
pub struct ReceiptRequest<'a> {
    client: &'a Client,
    call: Call,
}

impl ReceiptRequest<'_> {
    parameters!(index);

    /// Sends the request, and again if a retry is safe. The node waits some seconds until the version is published.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn send(self) -> Result<Receipt, Error> {
        let text = self.client.call(&self.call, Safety::Read).await?.text(&self.call)?;
        Receipt::parse(&text).map_err(|error| not_understood(&self.call, &error))
    }
}
