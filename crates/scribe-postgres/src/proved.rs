//! The ledger as of exactly one LSN, with a proof of each key and value, and that no key is missing.
//!
//! One transaction of the ledger has many commits of the database. So the state at an LSN is the ledger before the first
//! transaction that reaches it, and the entries of that transaction from earlier commits.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use scribe_client::verify::question_answered;
use scribe_client::wire::At;
use scribe_client::wire::NotReadyCause;
use scribe_client::{VerificationError, VerifyingClient};
use scribe_proof::answer::Version;
use scribe_proof::erasure::Erasure;
use scribe_proof::{
    Answer, Checkpoint, Entry, Hash, Included, LeafIndex, LeafKind, Prev, Question, ReceiptError,
    SignedCheckpoint, TreeSize, consistency,
};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::digests::{Digest, Digests, Secret};
use crate::error::{Error, ErrorKind, Result};
use crate::ledger::{Erased, Value, Values, parse};
use crate::lsn::Lsn;
use crate::name::Name;
use crate::position::{POSITION, Position};
use crate::progress::{INTERVAL, Say};

/// Pages whose receipts are on their way at once. The node takes as long to make them as the client to verify them.
const PAGES_AHEAD_MAX: usize = 3;

/// A key, and its value. That is empty if it is unread.
pub(crate) type Stored = (Vec<u8>, Value, Option<Unread>);

/// A proved value of which only the digest is at hand. That is enough for a row with the same bytes.
#[derive(Clone, Copy)]
pub(crate) struct Unread {
    index: LeafIndex,
    digest: Digest,
}

fn wrong(what: &str) -> Error {
    Error::new(ErrorKind::Verification, format!("verification failed: {what}"))
}

/// Asks for answers, which a node can give only when it has sorted its entries by key.
#[derive(Clone, Copy)]
pub(crate) struct Asker<'a> {
    pub verifying: &'a VerifyingClient,
    /// For a node that is unavailable for another reason.
    pub patience: Duration,
    pub say: Say<'a>,
}

impl Asker<'_> {
    /// Repeats a question for as long as the node sorts without a failure.
    pub(crate) async fn ask<T>(
        &self,
        question: impl AsyncFn() -> Result<T, scribe_client::Error>,
    ) -> Result<T> {
        const PAUSE: Duration = Duration::from_millis(500);
        let began = Instant::now();
        let (mut seen, mut said) = (began, None::<Instant>);
        loop {
            let error = match question().await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let Some(problem) = error.problem().filter(|problem| problem.status == 503) else {
                return Err(error.into());
            };
            let working = problem.not_ready.as_ref().filter(|work| work.failure.is_none());
            if working.is_some_and(|work| work.cause == NotReadyCause::SortingKeys) {
                seen = Instant::now();
            } else if seen.elapsed() > self.patience {
                return Err(error.into());
            }
            if said.is_none_or(|said| said.elapsed() >= INTERVAL) {
                said = Some(Instant::now());
                let seconds = began.elapsed().as_secs();
                (self.say)(&format!(
                    "waiting for the ledger, {seconds} s so far: {}",
                    problem.detail
                ));
            }
            sleep(PAUSE).await;
        }
    }
}

/// Where the ledger reaches an LSN.
pub(crate) struct Cut<'a> {
    asker: Asker<'a>,
    /// The tree size before the transaction that reaches the LSN.
    before: u64,
    /// That transaction's position, and the tree size after it.
    pub position: Position,
    pub after: u64,
    /// Its entries from earlier commits.
    earlier: BTreeMap<Vec<u8>, Value>,
    /// The erase entries whose receipts are verified, by leaf index.
    erasures: RefCell<HashMap<u64, Erasure>>,
    secret: Secret,
    /// The node has refused a block to this token, so the next table does not ask.
    are_blocks_forbidden: Cell<bool>,
}

impl<'a> Cut<'a> {
    /// The position at the leaf index `low` is before `lsn`. The one at `high` has reached it.
    pub(crate) async fn find(
        asker: Asker<'a>,
        name: &Name,
        lsn: Lsn,
        (mut low, mut high): (u64, u64),
    ) -> Result<Cut<'a>> {
        let verifying = asker.verifying;
        let (key, client) = (name.key(POSITION), verifying.client());
        let missing = || wrong("the node has no position where it had one");
        // The search takes the node's unverified statement. Its result is proved below.
        while low + 1 < high {
            let size = low + 1 + (high - low) / 2;
            let found = client.get(&key).at(At::Size(size)).send().await?;
            let found =
                found.ok_or_else(|| Error::passing(format!("`{key}` was deleted meanwhile")))?;
            match parse::<Position>(&key, &found.bytes)?.place.lsn >= lsn {
                true => high = found.head.index.min(size - 1),
                false => low = size - 1,
            }
        }
        let reaching = verifying.get_version_verified(&key, high).await?.ok_or_else(missing)?;
        let position: Position = parse(&key, &reaching.value)?;
        let count = u64::from(reaching.transaction_position);
        let before = high.saturating_sub(count);
        let mut cut = Cut {
            asker,
            before,
            position,
            after: high + 1,
            earlier: BTreeMap::new(),
            erasures: RefCell::default(),
            secret: Secret::random(),
            are_blocks_forbidden: Cell::new(false),
        };
        let previous: Position = cut.read(&key, before).await?.ok_or_else(missing)?;
        let parts = &cut.position.parts;
        if previous.place.lsn >= lsn
            || cut.position.place.lsn < lsn
            || parts.iter().map(|part| part.1).sum::<u64>() != count
        {
            return Err(wrong(
                "the node names another position than the first that reaches the snapshot",
            ));
        }
        let earlier: u64 =
            parts.iter().take_while(|(commit, _)| *commit < lsn).map(|part| part.1).sum();
        let (mut versions, mut values) = (Vec::new(), Vec::new());
        for index in before..before + earlier {
            let entry = client.entry(index).send().await?;
            let key = entry.key_bytes().map_err(Error::other)?;
            let value = Value::of(entry)?;
            let kind = if value == Value::Absent { LeafKind::Delete } else { LeafKind::Put };
            versions.push(Version { key, index: LeafIndex::new(index), kind });
            values.push(value);
        }
        let entries = verifying.entries_verified(&versions).await?;
        cut.verify(&versions, &entries, &mut values).await?;
        cut.earlier = versions.into_iter().map(|version| version.key).zip(values).collect();
        Ok(cut)
    }

    /// The latest value of one of the connector's own keys, among the first `size` entries.
    pub(crate) async fn read<T: DeserializeOwned>(
        &self,
        key: &str,
        size: u64,
    ) -> Result<Option<T>> {
        let latest =
            self.asker.ask(async || self.asker.verifying.latest(key, Some(size)).await).await?;
        latest.into_inner().value.map(|value| parse(key, &value)).transpose()
    }

    pub(crate) fn is_value(&self, key: &[u8], unread: Unread, value: &[u8]) -> bool {
        self.secret.digest(key, value) == unread.digest
    }

    /// The proved values of the first keys: at least one, unless there is no key.
    pub(crate) async fn first_values(
        &self,
        unread: &[(&[u8], Unread)],
        values: &mut Values,
    ) -> Result<Vec<Value>> {
        let verifying = self.asker.verifying;
        let keys: Vec<&[u8]> = unread.iter().map(|one| one.0).collect();
        let mut values = values.first(verifying.client(), &keys, Some(self.before)).await?;
        let asked = &unread[..values.len()];
        let is_same = |(&(key, unread), value): (&(&[u8], Unread), &Value)| matches!(value, Value::Present(value) if self.is_value(key, unread, value));
        // An erasure has come between, or the node lies.
        if !asked.iter().zip(&values).all(is_same) {
            let versions: Vec<Version> = asked
                .iter()
                .map(|(key, unread)| Version {
                    key: key.to_vec(),
                    index: unread.index,
                    kind: LeafKind::Put,
                })
                .collect();
            let entries = verifying.entries_verified(&versions).await?;
            self.verify(&versions, &entries, &mut values).await?;
        }
        Ok(values)
    }

    /// `entries` are those of the verified receipts of `versions`.
    async fn verify(
        &self,
        versions: &[Version],
        entries: &[Included<Entry>],
        values: &mut [Value],
    ) -> Result<()> {
        let verifying = self.asker.verifying;
        for ((entry, version), value) in entries.iter().zip(versions).zip(values) {
            if let Value::Present(bytes) = value
                && entry.kind == LeafKind::Put
            {
                match entry.check_value(bytes) {
                    Ok(_) => continue,
                    // An erasure may have come between the value and its receipt.
                    Err(ReceiptError::Redacted) => {
                        let again = verifying.client().entry(version.index.get());
                        *value = Value::of(again.send().await?)?;
                    }
                    Err(_) => {}
                }
            }
            match value {
                Value::Erased(erased) => {
                    let last_put = match entry.kind {
                        LeafKind::Put => Prev::Version(version.index),
                        _ => entry.prev,
                    };
                    if last_put != Prev::Version(LeafIndex::new(erased.index))
                        || erased.is_deleted != (entry.kind == LeafKind::Delete)
                    {
                        return Err(wrong(
                            "the node names another version as erased than the last",
                        ));
                    }
                    self.verify_erased(&version.key, erased).await?;
                }
                Value::Present(value) if entry.kind == LeafKind::Put => {
                    entry.check_value(value).map_err(VerificationError::Receipt)?;
                }
                Value::Absent if entry.kind == LeafKind::Delete => {}
                _ => return Err(wrong("the node mistakes a value for a tombstone")),
            }
        }
        Ok(())
    }

    async fn verify_erased(&self, key: &[u8], erased: &Erased) -> Result<()> {
        let by = erased.by.ok_or_else(|| wrong("the node names no erase entry"))?;
        if !self.erasures.borrow().contains_key(&by) {
            let erasure = self.asker.verifying.erasure_verified(by).await?.erasure;
            self.erasures.borrow_mut().insert(by, erasure);
        }
        match self.erasures.borrow()[&by].covers_put(key, LeafIndex::new(erased.index)) {
            true => Ok(()),
            false => Err(wrong(&format!("entry {by} does not erase entry {}", erased.index))),
        }
    }

    async fn pinned(&self) -> Result<SignedCheckpoint> {
        self.asker.verifying.pinned().await.ok_or_else(|| wrong("no checkpoint is known"))
    }

    /// An answer must be of the history that the receipts are of.
    async fn check_history(&self, answer: &Answer) -> Result<()> {
        let found = SignedCheckpoint::parse(answer.checkpoint_note())
            .map_err(|_| wrong("a checkpoint cannot be read"))?;
        let pinned = self.pinned().await?;
        let mut both: [&Checkpoint; 2] = [pinned.checkpoint(), found.checkpoint()];
        both.sort_by_key(|checkpoint| checkpoint.size);
        let [old, new] = both;
        let mut proof = Vec::new();
        if old.size < new.size {
            let hashes =
                self.asker.verifying.client().consistency(old.size, new.size).await?.hashes;
            proof.extend(hashes.into_iter().map(Hash::from));
        }
        consistency::verify(old.size, &old.root, new.size, &new.root, &proof).map_err(|source| {
            let (pinned_note, found_note) = (pinned.to_text(), found.to_text());
            VerificationError::Inconsistent { pinned_note, found_note, source }.into()
        })
    }

    pub(crate) fn rows(&self, prefix: &str, may_have_erasures: bool) -> ProvedRows<'_> {
        let earlier = self.earlier.iter().filter(|(key, _)| key.starts_with(prefix.as_bytes()));
        ProvedRows {
            cut: self,
            may_have_erasures,
            question: Some(Question::prefix(prefix.as_bytes())),
            versions: Vec::new(),
            unread: VecDeque::new(),
            digests: Digests::new(prefix, self.secret, self.are_blocks_forbidden.get()),
            values: Values::new(),
            ahead: VecDeque::new(),
            earlier: earlier
                .filter(|(_, value)| **value != Value::Absent)
                .map(|(key, value)| (key.clone(), value.clone(), None))
                .collect(),
        }
    }
}

/// The rows under one prefix, in the order of their keys. The client's own lists would hold all keys in memory.
pub(crate) struct ProvedRows<'a> {
    cut: &'a Cut<'a>,
    /// The node's unverified statement. If it is false, an erased row counts as a difference.
    may_have_erasures: bool,
    /// The keys that are not yet listed.
    question: Option<Question>,
    /// Listed, and in no page yet: those that need a receipt, and the others.
    versions: Vec<Version>,
    unread: VecDeque<Stored>,
    digests: Digests,
    values: Values,
    ahead: VecDeque<Unverified>,
    earlier: VecDeque<Stored>,
}

/// A page whose values are not yet compared with their receipts.
struct Unverified {
    versions: Vec<Version>,
    values: Vec<Value>,
    unread: Vec<Stored>,
    entries: AbortOnDropHandle<Result<Vec<Included<Entry>>, scribe_client::Error>>,
}

impl ProvedRows<'_> {
    /// Empty only at the end.
    pub(crate) async fn next_page(&mut self) -> Result<Vec<Stored>> {
        let mut page = Vec::new();
        while page.is_empty() {
            while self.ahead.len() < PAGES_AHEAD_MAX
                && let Some(unverified) = self.read_some().await?
            {
                self.ahead.push_back(unverified);
            }
            let Some(Unverified { versions, mut values, unread, entries }) = self.ahead.pop_front()
            else {
                return Ok(std::mem::take(&mut self.earlier).into());
            };
            let entries = entries.await.map_err(Error::other)??;
            self.cut.verify(&versions, &entries, &mut values).await?;
            page = unread;
            page.extend(
                versions.into_iter().zip(values).map(|(one, value)| (one.key, value, None)),
            );
            let last = page.iter().map(|one| &one.0).max();
            let earlier = self.earlier.partition_point(|one| Some(&one.0) < last);
            page.extend(self.earlier.drain(..earlier));
            page.sort_by(|one, other| one.0.cmp(&other.0));
        }
        Ok(page)
    }

    /// Takes those of the listed versions that a block proves.
    async fn take_digests(&mut self) -> Result<()> {
        let puts = self.versions.iter().filter(|version| version.kind == LeafKind::Put);
        let indexes: Vec<LeafIndex> = puts.map(|version| version.index).collect();
        let (client, pinned) = (self.cut.asker.verifying.client(), self.cut.pinned().await?);
        self.digests.want(client, pinned.checkpoint(), &indexes).await?;
        self.cut.are_blocks_forbidden.set(self.digests.is_forbidden);
        for version in std::mem::take(&mut self.versions) {
            match self.digests.serve(version.index) {
                Some(digest) => {
                    let unread = Unread { index: version.index, digest };
                    self.unread.push_back((version.key, Value::Present(Vec::new()), Some(unread)));
                }
                None => self.versions.push(version),
            }
        }
        Ok(())
    }

    /// `None` after the last key.
    async fn read_some(&mut self) -> Result<Option<Unverified>> {
        let Cut { asker, before, earlier, .. } = self.cut;
        let verifying = asker.verifying;
        while self.versions.is_empty() && self.unread.is_empty() {
            let Some(asked) = self.question.take() else { return Ok(None) };
            let request = || verifying.client().answer(asked.clone()).at(At::Size(*before));
            let answer = asker.ask(async || request().send().await).await?;
            let answered = question_answered(&asked, &answer);
            let found = answer.verify(verifying.policy(), &answered, Some(TreeSize::new(*before)));
            self.versions = found.map_err(VerificationError::Answer)?.into_inner().versions;
            self.cut.check_history(&answer).await?;
            // A tombstone may be that of an erasure.
            self.versions.retain(|version| {
                (version.kind == LeafKind::Put || self.may_have_erasures)
                    && !earlier.contains_key(&version.key)
            });
            self.take_digests().await?;
            if let Some(end) = answered.end().filter(|end| Some(*end) != asked.end()) {
                if end <= asked.key() {
                    return Err(wrong("a page of a list is empty"));
                }
                self.question = Some(Question::list(end, asked.end()));
            }
        }
        let keys: Vec<&[u8]> = self.versions.iter().map(|version| &version.key[..]).collect();
        let values = self.values.first(verifying.client(), &keys, Some(*before)).await?;
        // The answer has proved the other tombstones. One without its erase entry must not hide a row.
        let is_deleted =
            |value: &Value| matches!(value, Value::Absent | Value::Erased(Erased { by: None, .. }));
        let (versions, values): (Vec<_>, Vec<_>) =
            (self.versions.drain(..values.len()).zip(values))
                .filter(|(version, value)| version.kind == LeafKind::Put || !is_deleted(value))
                .unzip();
        let next = self.versions.first();
        let count = self.unread.partition_point(|one| next.is_none_or(|next| one.0 < next.key));
        let unread = self.unread.drain(..count).collect();
        let (verifying, wanted) = (verifying.clone(), versions.clone());
        let entries = tokio::spawn(async move { verifying.entries_verified(&wanted).await });
        Ok(Some(Unverified { versions, values, unread, entries: AbortOnDropHandle::new(entries) }))
    }
}
