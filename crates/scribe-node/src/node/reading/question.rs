//! Resolves a request and its cursor into the [`Question`] that all pages answer, in a query and in a signed result alike.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use scribe_proof::description::Zone;
use scribe_proof::filter::{Field, Filter};
use scribe_proof::hash::sha256;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::query::{Query, Question, moment};
use scribe_protocol::zones::{self, UnknownZone};

use super::cursor::Cursor;
use super::descriptions::DescriptionsError;
use super::sessions::SessionsError;
use super::{At, Consistency, Reading};
use crate::limits;
use crate::node::ReadError;
use crate::node::error::unavailable;
use crate::world::blocking;

/// A query as its request states it. The fields are those of [`Question`] and [`Query`].
#[derive(Debug, Clone)]
#[expect(missing_docs, reason = "the question documents them")]
pub struct QueryParameters {
    pub prefix: String,
    pub filter: Filter,
    pub time: Option<Field>,
    pub count_by: Option<Field>,
    /// The name of the zone.
    pub zone: Option<String>,
    /// This and the next two count only on the first page, because an age would mean another time on each.
    pub from_ms: Option<u64>,
    pub until_ms: Option<u64>,
    pub appended_since_ms: Option<u64>,
    pub since: Option<u64>,
    pub at: Option<At>,
    pub oldest_first: bool,
    pub undecided: bool,
    pub assurance: Assurance,
    /// Differs for each other question. A cursor is good only with the same bytes.
    pub fingerprint: Vec<u8>,
}

/// Who vouches for the results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assurance {
    /// This node.
    Node(Consistency),
    /// A majority of the voters, in a signed result.
    Voters {
        /// As [`Question::limit`].
        limit: Option<u64>,
    },
}

/// A question, and where its next page begins.
#[derive(Debug, Clone)]
pub struct ResolvedQuery {
    /// The same for all pages.
    pub question: Arc<Question>,
    /// The cursor of the request, or a new one at the first leaf.
    pub cursor: Cursor,
    /// Whether the request had no cursor.
    pub is_first_page: bool,
    /// Whether the request named the size or time that it covers.
    pub(super) names_its_end: bool,
}

/// Why a request makes no question.
#[derive(Debug, thiserror::Error)]
pub enum QuestionError {
    /// The period is empty.
    #[error("until must be after from, found {} to {}", moment(*.0), moment(*.1))]
    EmptyPeriod(u64, u64),
    /// The zone has no table.
    #[error(transparent)]
    Zone(#[from] UnknownZone),
    /// The cursor is malformed, or belongs to another question.
    #[error("the cursor belongs to another question")]
    Cursor,
    /// The ledger has not reached `at`, or no majority has confirmed how far it is.
    #[error(transparent)]
    Extent(ReadError),
    /// The cursor is from a node that is further.
    #[error("this node has {size} entries, and lacks entry {index}")]
    Behind {
        /// The last entry that the cursor needs.
        index: LeafIndex,
        /// What this node has applied.
        size: TreeSize,
    },
    /// The question would not be that of the first page.
    #[error("the query cannot continue: {0}")]
    Changed(&'static str),
    /// A described query has no descriptions.
    #[error(transparent)]
    Descriptions(#[from] DescriptionsError),
    /// It has no sessions.
    #[error(transparent)]
    Sessions(#[from] SessionsError),
    /// Other queries have all turns.
    #[error("too many queries wait for this node")]
    Busy,
    /// An entry cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl QueryParameters {
    fn limit(&self) -> Option<u64> {
        match self.assurance {
            Assurance::Node(_) => None,
            Assurance::Voters { limit } => limit,
        }
    }

    fn consistency(&self) -> Consistency {
        match self.assurance {
            Assurance::Node(consistency) => consistency,
            Assurance::Voters { .. } => Consistency::Linearizable,
        }
    }

    fn hash(&self) -> u64 {
        short_hash(&self.fingerprint) ^ !self.limit().unwrap_or(u64::MAX)
    }
}

fn short_hash(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(sha256(bytes).0.first_chunk().copied().unwrap_or_default())
}

impl Reading {
    /// The question of a request. The first page fixes its period, its size and its descriptions, and a later one takes them from
    /// its cursor. `turn` is awaited only if sessions must be collected, and gives `None` if the node is busy.
    pub fn resolve<'a>(
        &'a self,
        asked: &'a QueryParameters,
        cursor: Option<&'a [u8]>,
        turn: BoxFuture<'a, Option<Arc<dyn Send + Sync>>>,
    ) -> BoxFuture<'a, Result<ResolvedQuery, QuestionError>> {
        Box::pin(async move {
            let is_first_page = cursor.is_none();
            let mut cursor = match cursor {
                Some(bytes) => self.later_cursor(asked, bytes).await?,
                None => self.first_cursor(asked).await?,
            };
            let mut query = Query::new(asked.filter.clone());
            query.time = query.time.take().or(asked.time.clone());
            (query.from_ms, query.until_ms) = (cursor.from_ms, cursor.until_ms);
            query.count_by.clone_from(&asked.count_by);
            query.set_prefix(&asked.prefix);
            if let Some(name) = asked.zone.clone() {
                let zone = blocking::run(move || zones::expand(&name)).await;
                query.zone = Some(zone.map_err(unavailable)??);
            }
            if query.is_described() {
                let (list, streams) = match self.descriptions(&asked.prefix, cursor.list).await {
                    Ok(found) => found,
                    Err(DescriptionsError::Read(error)) => return Err(error.into()),
                    // A forged cursor must learn nothing about the entry that it names.
                    Err(error) if is_first_page || matches!(error, DescriptionsError::Erased) => {
                        return Err(error.into());
                    }
                    Err(_) => return Err(QuestionError::Cursor),
                };
                (cursor.list, query.streams) = (Some(list), streams);
            }
            let mut question = Question::new(asked.prefix.clone(), query);
            (question.since, question.limit) = (asked.since, asked.limit());
            (question.oldest_first, question.undecided) = (asked.oldest_first, asked.undecided);
            (question.at, question.as_of_ms) = (cursor.at.get(), cursor.as_of_ms);
            question.appended_since_ms = cursor.appended_since_ms;
            if question.query.follows_sessions() {
                let turn = turn.await.ok_or(QuestionError::Busy)?;
                question.query.sessions = self.sessions(&question, turn).await?;
            }
            let Query { sessions, zone, .. } = &question.query;
            let table = zone.as_ref().map(Zone::to_json).unwrap_or_default();
            let context = short_hash((sessions.to_json() + &table).as_bytes());
            if is_first_page {
                (cursor.context, cursor.left) = (context, question.leaves());
            } else if cursor.context != context {
                return Err(QuestionError::Changed(match zone {
                    Some(_) => {
                        "this node has other rules for the zone than the node of the first page"
                    }
                    None => {
                        "an event that opened one of its sessions has been erased since the first page"
                    }
                }));
            }
            let (question, names_its_end) = (Arc::new(question), asked.at.is_some());
            Ok(ResolvedQuery { question, cursor, is_first_page, names_its_end })
        })
    }

    async fn first_cursor(&self, asked: &QueryParameters) -> Result<Cursor, QuestionError> {
        let QueryParameters { from_ms, until_ms, appended_since_ms, .. } = *asked;
        if let Some(until_ms) = until_ms.filter(|until_ms| *until_ms <= from_ms.unwrap_or(0)) {
            return Err(QuestionError::EmptyPeriod(from_ms.unwrap_or(0), until_ms));
        }
        let consistency = asked.consistency();
        let size = self.read_size(asked.at, consistency).await.map_err(QuestionError::Extent)?;
        if asked.at.is_some() && asked.filter.is_described() {
            // The current descriptions apply, even to an earlier `at`.
            self.read_size(None, consistency).await?;
        }
        let (at, as_of_ms) = match (asked.at, asked.assurance) {
            (Some(At::Time { timestamp_ms }), _) => (size, timestamp_ms),
            (at, Assurance::Voters { .. }) => self.horizon(at.map(|_| size)).await?,
            (Some(At::Size(_)), _) => {
                (size, self.covered_until_ms(size, self.base.ledger_time_ms()).await?)
            }
            (None, _) => (size, self.base.ledger_time_ms()),
        };
        let (question, total, unset) = (asked.hash(), at.get(), Cursor::default());
        Ok(Cursor { question, at, as_of_ms, from_ms, until_ms, appended_since_ms, total, ..unset })
    }

    async fn later_cursor(
        &self,
        asked: &QueryParameters,
        bytes: &[u8],
    ) -> Result<Cursor, QuestionError> {
        let cursor = Cursor::from_bytes(bytes, asked.hash(), asked.filter.is_described());
        let cursor = cursor.ok_or(QuestionError::Cursor)?;
        let Cursor { at, rows, checkpoint_size, list, .. } = cursor;
        match asked.assurance {
            // Each page must know the erasures before it. In a signed result, the voters see to that.
            Assurance::Node(consistency) => drop(self.read_size(None, consistency).await?),
            Assurance::Voters { limit }
                if at.get() <= checkpoint_size && rows < limit.unwrap_or(at.get()).max(1) => {}
            Assurance::Voters { .. } => return Err(QuestionError::Cursor),
        }
        let index =
            at.max(TreeSize::new(checkpoint_size)).last_index().max(list).unwrap_or_default();
        let wait = Duration::from_millis(limits::MIN_INDEX_WAIT_MS);
        match self.base.wait_size(index.tree_size(), wait).await {
            Ok(()) => Ok(cursor),
            Err(ReadError::BeyondTree { size, .. }) => Err(QuestionError::Behind { index, size }),
            Err(error) => Err(error.into()),
        }
    }

    /// The `at` and `as_of_ms` of a signed result that begins now. `at` is the size that the user has named, if any.
    pub async fn horizon(&self, at: Option<TreeSize>) -> Result<(TreeSize, u64), ReadError> {
        let now_ms = self.base.ledger_time_ms();
        self.read_size(Some(At::Time { timestamp_ms: now_ms }), Consistency::Linearizable).await?;
        // Not the size at that time: after a wrong clock, acknowledged entries may have a later time.
        let Some(at) = at else { return Ok((self.base.applied_size(), now_ms)) };
        Ok((at, self.covered_until_ms(at, now_ms).await?))
    }

    /// The last millisecond up to `now_ms` whose entries all lie below `size`.
    async fn covered_until_ms(&self, size: TreeSize, now_ms: u64) -> Result<u64, ReadError> {
        Ok(match self.base.store.read_entry(size.next_index()).await? {
            Some(next) => now_ms.min(next.parsed()?.timestamp_ms.saturating_sub(1)),
            None => now_ms,
        })
    }
}
