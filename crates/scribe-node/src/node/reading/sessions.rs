//! Collects the sessions that a described query follows.
//!
//! Logs do not arrive in the order of their events, and a session can open another. So the node passes over the query's leaves
//! until a whole pass finds no new session. The list depends only on the openers, and not on where pages end, so any node can
//! continue a query. The signers do not trust it: they count the openers again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use scribe_proof::index::LeafIndex;
use scribe_proof::query::{
    Opener, Query, Question, SESSION_LENGTH_MAX, SESSIONS_MAX, Session, Sessions,
};
use tokio::time::Instant;

use super::Reading;
use super::query::{ListedVersions, PageWanted, QueryError, Start, page, size_before};
use crate::ledger::erasures::Erasures;
use crate::node::ReadError;
use crate::world::blocking;

/// How long one request collects before it asks its client to retry. Clients give up on a request after 12 s.
const WORK_TIME: Duration = Duration::from_secs(4);
/// The number of queries whose sessions a node remembers between their pages.
const COLLECTIONS_MAX: usize = 16;

/// Why a query has no list of sessions.
#[derive(Debug, thiserror::Error)]
pub enum SessionsError {
    /// The same request continues the work.
    #[error(
        "the node is still collecting the sessions that were opened under the name; it has found {0}"
    )]
    Unfinished(usize),
    /// The list would exceed its limit.
    #[error("too many sessions were opened under the name: a query follows at most {SESSIONS_MAX}")]
    TooMany,
    /// An entry or the key index cannot be read.
    #[error(transparent)]
    Query(#[from] QueryError),
}

impl From<ReadError> for SessionsError {
    fn from(error: ReadError) -> Self {
        SessionsError::Query(error.into())
    }
}

/// All that determines a list.
#[derive(Debug, PartialEq)]
struct CollectionKey {
    prefix: String,
    query: Query,
    leaves: Range<u64>,
    newest_erase: Option<LeafIndex>,
}

/// The latest collections, oldest first.
#[derive(Debug, Default)]
pub(super) struct Collections(VecDeque<(CollectionKey, Arc<tokio::sync::Mutex<Collection>>)>);

impl Collections {
    fn get(&mut self, key: CollectionKey) -> Arc<tokio::sync::Mutex<Collection>> {
        self.0.retain(|(known, _)| known.newest_erase >= key.newest_erase);
        let known =
            self.0.iter().position(|(known, _)| *known == key).and_then(|at| self.0.remove(at));
        let collection =
            known.map_or_else(|| Arc::new(Collection::new(key.leaves.clone()).into()), |it| it.1);
        self.0.push_back((key, Arc::clone(&collection)));
        self.0.drain(..self.0.len().saturating_sub(COLLECTIONS_MAX));
        collection
    }
}

/// How far the search has come. Pure.
#[derive(Debug)]
struct Collection {
    leaves: Range<u64>,
    /// The leaves that this pass has yet to search. Empty at the end.
    left: Range<u64>,
    has_found_in_pass: bool,
    /// By the session in which they happened, or `None` for a name: the sessions that events open, each with the first index.
    opened: BTreeMap<Option<String>, BTreeMap<String, u64>>,
    /// `None` if there are too many.
    sessions: Option<Sessions>,
}

impl Collection {
    fn new(leaves: Range<u64>) -> Collection {
        let (left, sessions) = (leaves.clone(), Some(Sessions::default()));
        Collection { leaves, left, has_found_in_pass: false, opened: BTreeMap::new(), sessions }
    }

    /// Takes the openers of a page that followed `known` sessions, and the leaves after that page.
    fn add(&mut self, known: &Sessions, openers: Vec<(u64, Opener)>, left: Range<u64>) {
        let is_chained = openers.iter().any(|(_, opener)| !opener.is_named);
        let has_openers = !openers.is_empty();
        for (index, Opener { opened, is_named, within, .. }) in openers {
            let parents = within.into_iter().map(|at| Some(known[at].name.clone()));
            for parent in parents.chain(is_named.then_some(None)) {
                let children = self.opened.entry(parent).or_default();
                for name in opened.iter().filter(|name| name.len() <= SESSION_LENGTH_MAX) {
                    children
                        .entry(name.clone())
                        .and_modify(|first| *first = index.min(*first))
                        .or_insert(index);
                }
            }
        }
        if has_openers {
            self.sessions = Sessions::new(self.list());
        }
        let has_found = self.sessions.as_ref().is_none_or(|now| now.len() > known.len());
        self.has_found_in_pass |= has_found;
        // The next link of a chain is probably on the same page, and searching that again saves a whole pass.
        if !(has_found && is_chained) {
            self.left = left;
        }
        if self.left.is_empty() && std::mem::take(&mut self.has_found_in_pass) {
            self.left = self.leaves.clone();
        }
    }

    /// Breadth first, so that each session follows the one in which it was opened.
    fn list(&self) -> Vec<Session> {
        let (mut all, mut listed) = (Vec::<Session>::new(), BTreeSet::new());
        let mut parent = None;
        for next in 0.. {
            let children = self.opened.get(&parent).into_iter().flatten();
            let new = children.filter(|(name, _)| listed.insert(*name));
            all.extend(new.map(|(name, index)| Session::new(name.clone(), *index)));
            let Some(session) = all.get(next) else { break };
            parent = Some(session.name.clone());
        }
        all
    }
}

impl Reading {
    /// The sessions that were opened under the names of a question, among its leaves. `turn` is kept as in [`Self::query`].
    pub(super) fn sessions<'a>(
        &'a self,
        question: &'a Question,
        turn: Arc<dyn Send + Sync>,
    ) -> BoxFuture<'a, Result<Sessions, SessionsError>> {
        Box::pin(async move {
            let Question { prefix, query, appended_since_ms, .. } = question;
            let (mut leaves, appended_since_ms) = (question.leaves(), *appended_since_ms);
            let (began, store) = (Instant::now(), self.base.store.clone());
            let start = blocking::io(move || size_before(&store, appended_since_ms.unwrap_or(0)));
            leaves.start = leaves.start.max(start.await.map_err(ReadError::from)?).min(leaves.end);
            let newest_erase = self.base.with_erasures(Erasures::newest_erase)?;
            let query = query.for_openers();
            let key = CollectionKey {
                prefix: prefix.to_owned(),
                query: query.clone(),
                leaves,
                newest_erase,
            };
            let collection = self.collections.lock().get(key);
            let mut collection = collection.lock().await;
            loop {
                let known = collection.sessions.clone().ok_or(SessionsError::TooMany)?;
                if collection.left.is_empty() {
                    return Ok(known);
                } else if began.elapsed() > WORK_TIME {
                    return Err(SessionsError::Unfinished(known.len()));
                }
                let mut pass = Question::new(prefix.clone(), query.clone());
                pass.query.sessions = known.clone();
                let wanted =
                    PageWanted { listing: ListedVersions::Openers, ..PageWanted::new(pass, 0) };
                let start = Start::Later(collection.left.clone());
                let search = move |store: &_| page(store, &wanted, start);
                let found = self.in_plain_turn(Arc::clone(&turn), search).await??;
                collection.add(&known, found.openers, found.left);
            }
        })
    }
}
