//! A watch that verifies each entry. Without a prefix it also proves that no entry is missing.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::stream::{self, BoxStream, ReadyChunks, StreamExt as _, TryStreamExt as _};
use scribe_proof::{LeafKind, SystemKind};

use super::leaves::Leaves;
use super::reads::{Proved, not_asked, open};
use super::{IncludedValue, VerifyingClient, not_missing};
use crate::client::{OutagePolicy, WatchedKeys};
use crate::erased::{ErasedVersion, IncludedErasure};
use crate::error::{Error, VerificationError};
use crate::retry::backoff;
use crate::wire::{EntryView, Kind, RECEIPTS_MAX, WatchEvent};

/// How a leaf of the ledger's own begins, whatever its subtype: version and kind.
const OWN_LEAF: [u8; 2] = [1, 3];

/// What [`VerifiedWatch::open_with_erasures`] yields.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Watched {
    /// A put or a delete.
    Version(Box<IncludedValue>),
    /// A put whose value is erased.
    Erased(Box<ErasedVersion>),
    /// An entry that erases values of watched keys. A program that keeps copies erases them now.
    Erasure(Box<IncludedErasure>),
}

/// A watch to be opened; see [`VerifyingClient::watch_verified`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `open`"]
#[non_exhaustive]
pub struct VerifiedWatch<'a> {
    verifying: &'a VerifyingClient,
    from: Option<u64>,
    keys: WatchedKeys,
    until_now: bool,
    is_patient: bool,
}

impl VerifyingClient {
    /// Follows the ledger's puts and deletes, in order. A delete has the empty value.
    pub fn watch_verified(&self) -> VerifiedWatch<'_> {
        let keys = WatchedKeys::All;
        VerifiedWatch { verifying: self, from: None, keys, until_now: false, is_patient: false }
    }
}

impl VerifiedWatch<'_> {
    /// Begins with the entry at this index; unless set, with the first entry that is appended after `open`.
    pub fn from_index(self, index: u64) -> Self {
        self.from(index)
    }

    /// The same as [`from_index`](Self::from_index).
    pub fn from(mut self, index: u64) -> Self {
        self.from = Some(index);
        self
    }

    /// Only entries whose key begins with this. That none of them is missing is then unverified.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.keys = WatchedKeys::prefix(prefix.as_ref());
        self
    }

    /// Only the entries of this one key, such as a stream, in place of a prefix. The permission to read the key is enough.
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        self.keys = WatchedKeys::One(key.as_ref().to_vec());
        self
    }

    /// Ends at the size that the ledger has when the watch opens. Begins with the first entry, unless
    /// [`from`](Self::from) is set.
    pub fn until_now(mut self) -> Self {
        self.until_now = true;
        self
    }

    /// As [`Watch::patient`](crate::client::Watch::patient).
    pub fn patient(mut self) -> Self {
        self.is_patient = true;
        self
    }

    /// Opens the watch. After a broken connection the client resumes without a gap. Once a node has responded, the
    /// watch outlasts any outage, unless it is [`until_now`](Self::until_now). The stream ends after an error.
    ///
    /// It passes over a put once it has proved its erasure: [`open_with_erasures`](Self::open_with_erasures) shows those.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn open(self) -> Result<BoxStream<'static, Result<IncludedValue, Error>>, Error> {
        let versions = self.follow(false).await?.try_filter_map(|watched| {
            std::future::ready(Ok(match watched {
                Watched::Version(version) => Some(*version),
                Watched::Erased(_) | Watched::Erasure(_) => None,
            }))
        });
        Ok(versions.boxed())
    }

    /// As [`open`](Self::open), with the erased puts, and with each erasure of the watched keys. That no erasure is
    /// missing is unverified.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn open_with_erasures(
        self,
    ) -> Result<BoxStream<'static, Result<Watched, Error>>, Error> {
        self.follow(true).await
    }

    async fn follow(
        self,
        with_erasures: bool,
    ) -> Result<BoxStream<'static, Result<Watched, Error>>, Error> {
        let VerifiedWatch { verifying, from, keys, until_now, is_patient } = self;
        let (client, known) = (&verifying.client, verifying.known().await);
        let (first, end) = match from {
            Some(from) if !until_now => (from, u64::MAX),
            _ => match client.size_now(&keys, known).await.map_err(not_missing)? {
                now if until_now => (from.unwrap_or(0), now),
                now => (now, u64::MAX),
            },
        };
        if first >= end {
            return Ok(stream::empty().boxed());
        }
        let mut watch = client.watch().from(first);
        watch.keys = keys.clone();
        watch.has_begun = from.is_none();
        if is_patient {
            watch = watch.patient();
        } else if until_now {
            watch = watch.end_at_outage();
        }
        let waits = watch.outage == OutagePolicy::Wait;
        let events = watch.open().await.map_err(not_missing)?;
        let following = Following {
            verifying: verifying.clone(),
            events: events.ready_chunks(RECEIPTS_MAX),
            keys,
            with_erasures,
            erasures: VecDeque::new(),
            end,
            known,
            seen: first,
            accounted: first,
            told: VecDeque::new(),
            proved: VecDeque::new(),
            failure: None,
            leaves: Leaves::default(),
        };
        let entries = stream::unfold(Some(following), move |following| async move {
            let mut following = following?;
            let mut next = following.next().await;
            // The outage may come between an event and its receipt.
            while waits && following.seen > first && next.as_ref().is_err_and(Error::is_retryable) {
                tokio::time::sleep(backoff(1)).await;
                next = following.next().await;
            }
            match next.map_err(not_missing).transpose()? {
                Err(error) if is_patient && error.is_retryable() => {
                    tokio::time::sleep(backoff(1)).await;
                    Some((Err(error), Some(following)))
                }
                Err(error) => Some((Err(error), None)),
                entry => Some((entry, Some(following))),
            }
        });
        Ok(entries.boxed())
    }
}

/// An entry as the node states it, unverified. An event leaves a large value out.
struct Told {
    key: Vec<u8>,
    index: u64,
    value: Option<Bytes>,
    /// Set for an erased put: the entry that the node names for it, if any.
    erased_by: Option<Option<u64>>,
}

impl Told {
    fn new(view: &EntryView, erased_by: Option<Option<u64>>) -> Told {
        let (key, value) = (view.key_bytes().unwrap_or_default(), view.value_bytes().ok());
        Told { key, index: view.index, value: value.map(Bytes::from), erased_by }
    }
}

struct Following {
    verifying: VerifyingClient,
    events: ReadyChunks<BoxStream<'static, Result<WatchEvent, Error>>>,
    keys: WatchedKeys,
    with_erasures: bool,
    /// Indexes of erasure entries that were not yielded yet.
    erasures: VecDeque<u64>,
    /// The index before which the watch ends.
    end: u64,
    /// How many entries the client knew of at the beginning.
    known: u64,
    /// The index after the last event.
    seen: u64,
    /// Each index before this one was yielded, or is proved to be one of the ledger's own entries.
    accounted: u64,
    /// Entries that were not yielded yet, and their proofs once those are fetched.
    told: VecDeque<Told>,
    proved: VecDeque<Proved>,
    /// What comes after them.
    failure: Option<Error>,
    leaves: Leaves,
}

impl Following {
    /// After an error another call goes on at the same place.
    async fn next(&mut self) -> Result<Option<Watched>, Error> {
        loop {
            if let Some(&index) = self.erasures.front()
                && self.told.front().is_none_or(|told| index < told.index)
            {
                let erasure = self.verifying.erasure_verified(index).await?;
                self.erasures.pop_front();
                let says = &erasure.erasure;
                if says.erases() && says.keys.overlaps(&self.keys.range()) {
                    return Ok(Some(Watched::Erasure(Box::new(erasure))));
                }
                // Without a prefix, holds and the like come by, too.
                if self.keys == WatchedKeys::All {
                    continue;
                }
                return Err(not_asked(index, "it erases no watched key"));
            }
            if self.proved.is_empty() {
                let wanted = self.told.iter().map(|told| (&told.key[..], told.index)).collect();
                self.proved = self.verifying.prove(wanted).await?.into();
            }
            if let Some(proved) = self.proved.front().cloned() {
                return self.hand_over(proved).await.map(Some);
            }
            if self.seen >= self.end {
                if self.keys == WatchedKeys::All && self.accounted < self.end {
                    // Beyond all that is signed or known, even the size was unverified.
                    let signed = self.verifying.checkpoint_verified().await?.size.get();
                    self.account(self.end.min(signed.max(self.known))).await?;
                }
                return Ok(None);
            }
            if let Some(error) = self.failure.take() {
                return Err(error);
            }
            let ended = || Error::UnexpectedAnswer("the node ended the watch".to_owned());
            for event in self.events.next().await.ok_or_else(ended)? {
                match event {
                    Ok(event) => self.take(event),
                    Err(error) => self.failure = Some(error),
                }
            }
        }
    }

    fn take(&mut self, event: WatchEvent) {
        let index = event.index();
        self.seen = index.saturating_add(1);
        let is_erasure = match event {
            _ if index >= self.end => false,
            WatchEvent::Entry(view) if view.kind != Kind::System => {
                return self.told.push_back(Told::new(&view, None));
            }
            WatchEvent::Erased(view) => {
                return self.told.push_back(Told::new(&view, Some(view.erased_by)));
            }
            WatchEvent::Entry(view) => view.subtype == Some(SystemKind::Erasure as u16),
            WatchEvent::Erasure(_) => true,
            _ => false,
        };
        if is_erasure && self.with_erasures {
            self.erasures.push_back(index);
        }
    }

    async fn hand_over(&mut self, proved: Proved) -> Result<Watched, Error> {
        let (entry, index) = (&proved.0, proved.0.index().get());
        self.keys.contains(&entry.key).ok_or_else(|| not_asked(index, "its key is not watched"))?;
        if self.keys == WatchedKeys::All {
            self.account(index).await?;
        }
        let told = self.told.front().map(|told| (told.value.clone(), told.erased_by));
        let value = match told.unwrap_or_default() {
            (_, Some(erased_by)) => Err(self.verifying.erased(entry, erased_by).await),
            _ if entry.kind == LeafKind::Delete => Ok(Bytes::new()),
            (Some(value), _) => self.verifying.expect_opening(entry).await.map(|()| value),
            (None, _) => self.verifying.value_of(entry).await,
        };
        let watched = match value {
            Ok(value) => Watched::Version(Box::new(open(proved, value)?)),
            Err(Error::Erased(erased)) => Watched::Erased(erased),
            Err(error) => return Err(error),
        };
        self.told.pop_front();
        self.proved.pop_front();
        self.accounted = index + 1;
        Ok(watched)
    }

    /// Proves that the watch passed over only the ledger's own entries before `end`.
    async fn account(&mut self, end: u64) -> Result<(), Error> {
        for index in self.accounted..end {
            if !self.leaves.bytes(&self.verifying, index).await?.starts_with(&OWN_LEAF) {
                // A leaf of a later format has its own error.
                self.leaves.leaf(&self.verifying, index).await?;
                return Err(VerificationError::LeftOut { index }.into());
            }
        }
        Ok(())
    }
}
