//! Writes [evidence files](scribe_proof::evidence), part by part. Any node can write the next part.

use std::sync::Arc;

use bytes::Bytes;
use scribe_proof::answer::Version;
use scribe_proof::evidence::{Asked, Line, without_checkpoint, write_erased};
use scribe_proof::field_index::{IndexState, Place};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{INDEX_STATE_SUBTYPE, KEY_LENGTH_MAX, Leaf, LeafKind};
use scribe_proof::search::covered_until_ms;
use scribe_proof::{Question, Search};
use tokio::time::Instant;

use super::Proofs;
use super::answers::{ProvedState, Proving, twice};
use super::search::{Loaded, PageBudget, SearchError, Searching};
use crate::limits;
use crate::node::error::unavailable;
use crate::node::{Entry, Published, ReadError};
use crate::publisher::sorting::Subject;

/// Most state entries in a row that a file shows: several of each index.
const STATES_SHOWN_MAX: usize = 64;
/// No state is made for a size that ends with so many: more than two of each index.
const STATES_IN_A_ROW_MAX: usize = 40;
/// A state is made only for its time if the last one is older than this. Else readers alone would append for ever.
const STATE_AGE_MS: u64 = 60_000;
/// How often a part is written again because no checkpoint has the erasure of one of its values.
const ERASURE_WAITS_MAX: usize = 8;

/// A question for an evidence file.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct EvidenceRequest {
    /// The question.
    pub asked: Asked,
    /// The file speaks at least of all puts and deletes among so many entries, which this node has applied.
    pub size: TreeSize,
    /// It speaks of exactly `size` entries. Not for a search.
    pub is_exact: bool,
    /// The number of entries that the client knows of. The file reaches that far.
    pub known: TreeSize,
    /// Whether the client may see all state entries, or only those of the searched prefix.
    pub sees_names: bool,
    /// [`EvidencePart::next`] of the part before.
    pub cursor: Option<Vec<u8>>,
}

impl EvidenceRequest {
    /// The first part, for a client that may see everything.
    pub fn new(asked: Asked, size: TreeSize) -> Self {
        Self {
            asked,
            size,
            is_exact: false,
            known: TreeSize::EMPTY,
            sees_names: true,
            cursor: None,
        }
    }
}

/// Some lines of an evidence file.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct EvidencePart {
    /// The lines.
    pub text: String,
    /// The cursor of the next part, unless this one is the last.
    pub next: Option<Vec<u8>>,
}

/// What the parts so far have written.
#[derive(Debug, Clone, Default)]
struct Cursor {
    at: TreeSize,
    /// The sizes of the last checkpoint and of the largest one.
    current: TreeSize,
    largest: TreeSize,
    /// The [id](Subject::id) of what the pages rest on.
    subject: u64,
    /// A place, a key or a leaf index: where the next page begins.
    next: Vec<u8>,
}

impl Cursor {
    fn to_bytes(&self) -> Vec<u8> {
        let numbers = [self.at.get(), self.current.get(), self.largest.get(), self.subject];
        numbers.into_iter().flat_map(u64::to_be_bytes).chain(self.next.iter().copied()).collect()
    }

    fn parse(bytes: &[u8]) -> Option<Cursor> {
        let (numbers, next) =
            bytes.split_first_chunk::<32>().filter(|(_, next)| next.len() <= KEY_LENGTH_MAX)?;
        let [at, current, largest, subject] =
            std::array::from_fn(|at| u64::from_be_bytes(numbers.as_chunks().0[at]));
        let [at, current, largest] = [at, current, largest].map(TreeSize::new);
        (!at.is_empty() && at <= current && current <= largest).then(|| Cursor {
            at,
            current,
            largest,
            subject,
            next: next.to_vec(),
        })
    }
}

fn other_cursor() -> ReadError {
    ReadError::Invalid(
        "the cursor is of another question, or its index was dropped: begin again without it"
            .to_owned(),
    )
}

/// One part, as it is written.
struct Writer {
    proofs: Proofs,
    text: String,
    cursor: Cursor,
    /// As a verifier counts it. Only the first part knows it.
    reach: TreeSize,
    /// With external witnesses: a cosigned checkpoint for erase entries after the state.
    newer: Arc<Published>,
}

impl Writer {
    /// Writes a proof, after its checkpoint if that is another one than the last.
    fn write(&mut self, under: &Published, line: &Line<'_>) -> Result<(), ReadError> {
        self.go_under(under)?;
        line.write(&mut self.text);
        Ok(())
    }

    fn go_under(&mut self, under: &Published) -> Result<(), ReadError> {
        let Cursor { current, largest, .. } = &mut self.cursor;
        if under.size != *current {
            let proof = match largest.is_empty() {
                true => Vec::new(),
                false => self
                    .proofs
                    .reading
                    .consistency(under.size.min(*largest), under.size.max(*largest))?,
            };
            Line::Checkpoint(under.note.as_str().into(), proof).write(&mut self.text);
            (*current, *largest) = (under.size, under.size.max(*largest));
        }
        Ok(())
    }

    /// Writes an answer that rests on a state.
    fn answer(&mut self, state: &ProvedState, line: &Line<'_>) -> Result<(), ReadError> {
        if state.receipt.index == self.reach.next_index() {
            self.reach = state.receipt.index.tree_size();
        }
        self.write(&state.published, line)
    }

    fn entry(
        &mut self,
        under: &Published,
        entry: &Entry,
        with_value: bool,
    ) -> Result<(), ReadError> {
        if let Some(by) = entry.erased_by.filter(|_| with_value) {
            return self.erased(under, entry, by);
        }
        let (receipt, value) = (self.proofs.reading.receipt(entry, under)?, entry.value());
        let text = if with_value { receipt.to_text() } else { receipt.redacted().to_text() };
        self.write(
            under,
            &Line::Entry(without_checkpoint(&text).into(), with_value.then_some(value[..].into())),
        )
    }

    /// Fails with [`ReadError::Erased`] if no cosigned checkpoint has the erase entry yet.
    fn erased(&mut self, under: &Published, entry: &Entry, by: LeafIndex) -> Result<(), ReadError> {
        let newer;
        let under = if under.size.contains(by) {
            under
        } else {
            newer = match self.proofs.base.publisher.has_witnesses() {
                true => Some(Arc::clone(&self.newer)).filter(|newer| newer.size.contains(by)),
                false => self.proofs.base.publisher.covering(by.tree_size()),
            };
            newer.as_deref().ok_or(ReadError::Erased { index: entry.index, by })?
        };
        let erasure = self
            .proofs
            .base
            .store
            .entry(by)?
            .ok_or_else(|| ReadError::Damaged(format!("entry {by} is missing")))?;
        let put = self.proofs.reading.receipt(entry, under)?.redacted().to_text();
        let erasure = self.proofs.reading.receipt(&erasure, under)?.to_text();
        self.go_under(under)?;
        write_erased(without_checkpoint(&put), without_checkpoint(&erasure), &mut self.text);
        Ok(())
    }

    /// Writes a page of a search. `keys` is a state of the keys if only current versions are wanted.
    fn search_page(
        &mut self,
        searching: &Searching,
        state: &ProvedState,
        keys: Option<&ProvedState>,
        loaded: Loaded,
    ) -> Result<Option<Vec<u8>>, ReadError> {
        let at = self.cursor.at;
        let (text, proved) = self.proofs.prove_search(searching, state, loaded.page, at)?;
        self.answer(state, &Line::Answer(without_checkpoint(&text).into()))?;
        for (_, entry) in &loaded.matches {
            let Some(keys) = keys else {
                self.entry(&state.published, entry, true)?;
                continue;
            };
            let latest = self.proofs.prove_answer(
                keys,
                Question::latest(entry.parsed()?.key),
                Some(at),
                Proving::Redacted,
            )?;
            self.answer(keys, &Line::Latest(without_checkpoint(&latest.text).into()))?;
            let is_current =
                latest.found.versions.first().is_some_and(|latest| latest.index == entry.index);
            self.entry(&keys.published, entry, is_current)?;
        }
        Ok(proved.next.map(|place| place.to_bytes().to_vec()))
    }

    /// Writes a page of a list or a history: the answer to as much of `question` as fits.
    fn keys_page(
        &mut self,
        state: &ProvedState,
        mut question: Question,
        at: TreeSize,
        values: bool,
    ) -> Result<Question, ReadError> {
        let is_list = question.claim() == scribe_proof::Claim::List;
        // The part of a question before its result `first_left`.
        let narrowed = |question: &Question, first_left: &Version| match is_list {
            true => Question::list(question.key(), Some(&first_left.key)),
            false => Question::history(question.key(), first_left.index.next()),
        };
        let mut most = limits::PAGE_LIMIT_MAX;
        let mut answered = loop {
            match self.proofs.prove_answer(state, question.clone(), Some(at), Proving::AtMost(most))
            {
                // With long keys, an answer has capacity for fewer.
                Err(ReadError::Invalid(_)) if most > 1 => most = most.div_ceil(4),
                answered => break answered?,
            }
        };
        let mut versions = answered.found.versions.clone();
        if !is_list {
            versions.reverse();
        }
        let (mut entries, mut budget) = (Vec::new(), PageBudget::new(&self.proofs));
        versions.retain(|version| values && (!is_list || version.kind == LeafKind::Put));
        let store = self.proofs.base.store.clone();
        let mut read = store.read_many(versions.iter().map(|version| version.index).collect());
        for version in &versions {
            if budget.is_spent() {
                question = narrowed(&question, version);
                answered =
                    self.proofs.prove_answer(state, question, Some(at), Proving::AtMost(most))?;
                break;
            }
            let entry =
                read.next().transpose()?.flatten().ok_or_else(|| {
                    ReadError::Damaged(format!("entry {} is missing", version.index))
                })?;
            budget.spend(&entry);
            entries.push(entry.with_value()?);
        }
        self.answer(state, &Line::Answer(without_checkpoint(&answered.text).into()))?;
        entries.iter().try_for_each(|entry| self.entry(&state.published, entry, true))?;
        let answer = scribe_proof::Answer::parse(&answered.text)
            .map_err(|error| ReadError::Damaged(error.to_string()))?;
        Ok(answer.question().clone())
    }

    /// Writes the next page of a list or a history. Returns where the one after it begins.
    fn next_keys_page(
        &mut self,
        state: &ProvedState,
        asked: &Asked,
    ) -> Result<Option<Vec<u8>>, ReadError> {
        let Cursor { at, next, .. } = self.cursor.clone();
        match asked {
            Asked::List { prefix, values } if next.is_empty() || next.starts_with(prefix) => {
                let whole = Question::prefix(prefix);
                let rest =
                    Question::list(if next.is_empty() { prefix } else { &next }, whole.end());
                let page = self.keys_page(state, rest, at, *values)?;
                Ok(page.end().filter(|end| Some(*end) != whole.end()).map(<[u8]>::to_vec))
            }
            Asked::History { key, values } => {
                let before = if next.is_empty() {
                    Ok(at)
                } else {
                    next.try_into().map(|size| TreeSize::new(u64::from_be_bytes(size)))
                };
                let before = before
                    .ok()
                    .filter(|before| !before.is_empty() && *before <= at)
                    .ok_or_else(other_cursor)?;
                let since = self
                    .keys_page(state, Question::history(key, LeafIndex::FIRST), before, *values)?
                    .since();
                Ok((since > LeafIndex::FIRST).then(|| since.get().to_be_bytes().to_vec()))
            }
            _ => Err(other_cursor()),
        }
    }
}

impl Proofs {
    /// The first part of an evidence file, or the one at a cursor. The parts, joined, are the file.
    ///
    /// # Errors
    /// As [`Self::search_answer`], or the cursor is of another question.
    pub async fn evidence(&self, request: &EvidenceRequest) -> Result<EvidencePart, SearchError> {
        let cursor = request
            .cursor
            .as_deref()
            .map(|bytes| Cursor::parse(bytes).ok_or_else(other_cursor))
            .transpose()?;
        if let Some(cursor) = &cursor {
            self.base.within(cursor.largest)?;
        }
        let searching = match &request.asked {
            Asked::Find { search, .. } => {
                let start = cursor.as_ref().map(|cursor| {
                    cursor.next[..].try_into().map(Place::from_bytes).map_err(|_| other_cursor())
                });
                Some(self.searching(search, start.transpose()?).await?)
            }
            _ => None,
        };
        let subject =
            searching.as_ref().map_or(&self.base.sorting().keys, |searching| &searching.subject);
        if cursor.as_ref().is_some_and(|cursor| cursor.subject != subject.id()) {
            return Err(other_cursor().into());
        }
        if request.is_exact && (searching.is_some() || request.size.is_empty()) {
            return Err(ReadError::Invalid(
                "at must be 1 or more, and does not go with a search".to_owned(),
            )
            .into());
        }
        let deadline = Proofs::cosignature_deadline();
        for _ in 0..ERASURE_WAITS_MAX {
            match twice(|| {
                self.evidence_part(request, subject, searching.clone(), cursor.clone(), deadline)
            })
            .await
            {
                Err(SearchError::Read(ReadError::Erased { by, .. })) => {
                    self.base.publish(by.tree_size()).await.map_err(unavailable)?;
                }
                part => return part,
            }
        }
        Err(unavailable("values of this part are being erased").into())
    }

    async fn evidence_part(
        &self,
        request: &EvidenceRequest,
        subject: &Subject,
        searching: Option<Searching>,
        cursor: Option<Cursor>,
        deadline: Instant,
    ) -> Result<EvidencePart, SearchError> {
        let (state, following) = match (&cursor, request.is_exact) {
            (None, false) => self.newest_state_for(request, subject).await?,
            _ => {
                let at = cursor.as_ref().map_or(request.size, |cursor| cursor.at);
                (self.field_state(subject, self.provable(subject, at).await?).await?, Vec::new())
            }
        };
        let wants_current = matches!(request.asked, Asked::Find { all: false, .. });
        let keys = &self.base.sorting().keys;
        if wants_current && cursor.is_none() && self.base.publisher.has_witnesses() {
            // Now, so that the witnesses get the two states in a row.
            self.field_state(keys, state.covered()).await?;
        }
        let state = self.cosigned(state, deadline).await;
        let newer = match self.base.publisher.has_witnesses() {
            true => self.cosigned_erasures(subject, &state.published, deadline).await?,
            false => Arc::clone(&state.published),
        };
        self.archived(&newer, deadline).await.map_err(unavailable)?;
        let mut text = String::new();
        let cursor = cursor.unwrap_or_else(|| {
            Line::First(request.asked.clone()).write(&mut text);
            let at = if request.is_exact { request.size } else { state.covered() };
            Cursor { at, subject: subject.id(), ..Cursor::default() }
        });
        let (proofs, at) = (self.clone(), cursor.at);
        let mut writer = Writer { proofs: proofs.clone(), text, reach: at, cursor, newer };
        let (mut writer, next) = match searching {
            None => {
                let asked = request.asked.clone();
                self.on_disk(move || {
                    writer.next_keys_page(&state, &asked).map(|next| (writer, next))
                })
                .await?
            }
            Some(searching) => {
                let keys = match wants_current {
                    true => Some(self.cosigned(self.field_state(keys, at).await?, deadline).await),
                    false => None,
                };
                if let Some(keys) = &keys {
                    self.archived(&keys.published, deadline).await.map_err(unavailable)?;
                }
                self.on_disk(move || {
                    // A match takes a second proof then.
                    let limit = limits::PAGE_LIMIT_MAX / if wants_current { 4 } else { 1 };
                    let loaded = proofs.load_matches(&searching, &state.sorted, at, limit)?;
                    writer
                        .search_page(&searching, &state, keys.as_deref(), loaded)
                        .map(|next| (writer, next))
                })
                .await?
            }
        };
        if following.last().is_some_and(|last| !writer.reach.contains(last.index)) {
            let known = request.known.min(request.size);
            let under = self.cosigned_covering(subject, known, deadline).await?;
            self.archived(&under, deadline).await.map_err(unavailable)?;
            writer = self
                .on_disk(move || {
                    let reach = writer.reach;
                    for entry in following.iter().filter(|entry| !reach.contains(entry.index)) {
                        let text = writer.proofs.reading.receipt(entry, &under)?.to_text();
                        writer.write(&under, &Line::State(without_checkpoint(&text).into()))?;
                    }
                    Ok(writer)
                })
                .await?;
        }
        let Writer { mut text, cursor, .. } = writer;
        if next.is_none() {
            Line::End.write(&mut text);
        }
        Ok(EvidencePart { text, next: next.map(|next| Cursor { next, ..cursor }.to_bytes()) })
    }

    /// A state that is new enough for a request, and the state entries after it that the client knows of.
    async fn newest_state_for(
        &self,
        request: &EvidenceRequest,
        subject: &Subject,
    ) -> Result<(Arc<ProvedState>, Vec<Entry>), SearchError> {
        let search =
            if let Asked::Find { search, .. } = &request.asked { Some(search) } else { None };
        let (mut covers, mut following) = self.before_states(request.size).await?;
        following.retain(|entry| request.known.contains(entry.index));
        let is_hidden = |entry: &&Entry| {
            !request.sees_names
                && !search
                    .is_some_and(|search| is_state_below(&entry.leaf, entry.index, &search.prefix))
        };
        if let Some(hidden) = following.iter().rfind(is_hidden) {
            covers = hidden.index.tree_size();
        }
        let mut state = self.field_state(subject, covers).await?;
        if search.is_some_and(|search| self.ends_too_early(&state, search)) {
            state = self.field_state(subject, state.receipt.index.tree_size()).await?;
        }
        Ok((state, following))
    }

    /// Whether the period of a search is over, and a new index state would show that.
    fn ends_too_early(&self, state: &ProvedState, search: &Search) -> bool {
        let (index, now_ms) = (state.receipt.index, self.base.ledger_time_ms());
        let Ok(leaf) = Leaf::parse(&state.receipt.leaf) else { return false };
        let until_ms = IndexState::parse(leaf.body, index)
            .map_or(0, |said| covered_until_ms(&said, index.get(), leaf.timestamp_ms));
        (until_ms + 1..=now_ms).contains(&search.until_ms)
            && leaf.timestamp_ms + STATE_AGE_MS < now_ms
    }

    /// Returns `at`, unless a state of it would lengthen a long row of state entries. Else readers alone would append for ever.
    pub(super) async fn provable(
        &self,
        subject: &Subject,
        at: TreeSize,
    ) -> Result<TreeSize, ReadError> {
        if self.base.publisher.newest_state_of(subject).is_some_and(|state| state.size > at) {
            return Ok(at);
        }
        match self.before_states(at).await? {
            (before, states) if states.len() >= STATES_IN_A_ROW_MAX => {
                Err(ReadError::Invalid(format!(
                    "a proof as of {at} entries needs a new state entry, and {STATES_IN_A_ROW_MAX} in a row are before it: ask \
                 without `at`, or with at={before}"
                )))
            }
            _ => Ok(at),
        }
    }

    /// The size before the state entries that end the first `size` entries, and these entries. They change no key, so a
    /// state of that size is new enough.
    pub(super) async fn before_states(
        &self,
        mut size: TreeSize,
    ) -> Result<(TreeSize, Vec<Entry>), ReadError> {
        let mut states = Vec::new();
        // Most ledgers end with an entry of a user, which may be large, or evicted.
        while let Some(index) = size
            .last_index()
            .filter(|_| size <= self.base.store.system_size() && states.len() < STATES_SHOWN_MAX)
        {
            match self.base.read_entry(index).await? {
                Some(entry) if entry.parsed()?.is_state() => states.push(entry),
                _ => break,
            }
            size = TreeSize::new(index.get());
        }
        states.reverse();
        Ok((size, states))
    }
}

/// Whether a leaf is the state of an index of this prefix.
fn is_state_below(leaf: &Bytes, index: LeafIndex, prefix: &str) -> bool {
    let leaf = Leaf::parse(leaf).ok().filter(|leaf| leaf.subtype == INDEX_STATE_SUBTYPE);
    leaf.is_some_and(|leaf| {
        IndexState::parse(leaf.body, index).is_ok_and(|state| state.rule.prefix == prefix)
    })
}
