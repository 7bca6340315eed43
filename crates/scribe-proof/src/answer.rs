//! Answers: what is the latest version of a key, all of its versions, or all keys of a range, *as of* a size of the ledger.
//!
//! An answer is a receipt of a state entry (<https://c2sp.org/tlog-proof>) whose extra data also has the question, and
//! for each run of the [state](crate::order) the records on both sides of what was asked for. Between neighbours there
//! is nothing, so nothing can be left out. What a state says is vouched for by the nodes that computed it before they
//! cosigned; anyone can compute it again.
//!
//! No answer says anything about *now*: there may be newer entries than it speaks of.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use crate::commitment::SALT_LENGTH;
use crate::erasure::Keys;
use crate::field_index::IndexError;
use crate::hash::{Hash, leaf_hash};
use crate::index::{LeafIndex, TreeSize};
use crate::leaf::{Cursor, KEY_LENGTH_MAX, Leaf, LeafError, LeafKind, SystemKind, push_prefixed};
use crate::order::{Record, RunReader, State, StateError, runs};
use crate::policy::{Checked, Trust};
use crate::receipt::{Entry, Included, Opening, Receipt, ReceiptError};
use crate::shown;
use crate::tlog_proof::{PROOF_MAX, ProofText};

/// Longest answer, in bytes.
pub const ANSWER_LENGTH_MAX: usize = 2 * 1024 * 1024;

/// The version of the extra data; a receipt has 1.
pub(crate) const EXTRA_VERSION: u8 = 2;
/// The first place behind the longest key has a zero byte more.
const BOUND_LENGTH_MAX: usize = KEY_LENGTH_MAX + 1;
/// Behind all leaf indexes.
const LAST: u64 = u64::MAX;

/// What an answer speaks of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Claim {
    /// The latest version of a key, or that it has none.
    Latest = 1,
    /// All versions of a key from an index on.
    History = 2,
    /// The latest version of each key of a range.
    List = 3,
}

impl Claim {
    /// Its name in the HTTP API and in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Claim::Latest => "latest",
            Claim::History => "history",
            Claim::List => "list",
        }
    }
}

/// A question about keys. An answer is only worth something to those who know which question they asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    claim: Claim,
    /// 0 for users' entries, else a [`SystemKind`].
    subtype: u16,
    since: u64,
    key: Vec<u8>,
    /// First key behind a list; empty for the end.
    end: Vec<u8>,
}

/// Where a record would be: subtype, key, leaf index.
type Bound<'a> = (u32, &'a [u8], u64);

const fn bound_of<'a>(record: &Record<'a>) -> Bound<'a> {
    (record.subtype as u32, record.key, record.index.get())
}

impl Question {
    /// Which version of `key` is the latest?
    pub fn latest(key: &[u8]) -> Question {
        Question { claim: Claim::Latest, subtype: 0, since: 0, key: key.to_vec(), end: Vec::new() }
    }

    /// Which versions does `key` have from the leaf index `since` on?
    pub fn history(key: &[u8], since: LeafIndex) -> Question {
        Question { claim: Claim::History, since: since.get(), ..Question::latest(key) }
    }

    /// Which keys are there from `start` on, and before `end`, if one is given? Which version of each is the latest?
    pub fn list(start: &[u8], end: Option<&[u8]>) -> Question {
        let end = end.unwrap_or_default().to_vec();
        Question { claim: Claim::List, end, ..Question::latest(start) }
    }

    /// Which keys begin with `prefix`? Which version of each is the latest?
    pub fn prefix(prefix: &[u8]) -> Question {
        // The first key behind them: without trailing FF bytes, and the last byte one higher.
        let length = prefix.iter().rposition(|byte| *byte != u8::MAX).map_or(0, |last| last + 1);
        let mut end = prefix[..length].to_vec();
        if let Some(last) = end.last_mut() {
            *last += 1;
        }
        Question { claim: Claim::List, end, ..Question::latest(prefix) }
    }

    /// The same question about the ledger's entries of this kind about itself.
    #[must_use]
    pub fn about(self, kind: SystemKind) -> Question {
        Question { subtype: kind as u16, ..self }
    }

    /// What is asked for.
    pub const fn claim(&self) -> Claim {
        self.claim
    }

    /// The key; the first possible one of a list.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// The first key behind a list; `None` for a list to the end.
    pub fn end(&self) -> Option<&[u8]> {
        Some(&self.end[..]).filter(|end| !end.is_empty())
    }

    /// The leaf index from which on a history is complete.
    pub const fn since(&self) -> LeafIndex {
        LeafIndex::new(self.since)
    }

    fn encode_into(&self, at: TreeSize, out: &mut Vec<u8>) {
        out.push(self.claim as u8);
        out.extend_from_slice(&self.since.to_be_bytes());
        out.extend_from_slice(&at.get().to_be_bytes());
        out.extend_from_slice(&self.subtype.to_be_bytes());
        push_prefixed(out, &self.key);
        if self.claim == Claim::List {
            push_prefixed(out, &self.end);
        }
    }

    fn read(cursor: &mut Cursor<'_>) -> Result<(Question, TreeSize), AnswerError> {
        let claim = match cursor.u8("claim")? {
            1 => Claim::Latest,
            2 => Claim::History,
            3 => Claim::List,
            _ => return Err(AnswerError::Malformed("the claim must be 1, 2 or 3")),
        };
        let since = cursor.u64("first index")?;
        let at = TreeSize::new(cursor.u64("size asked about")?);
        let subtype = cursor.u16("subtype")?;
        let mut key = |field| -> Result<Vec<u8>, LeafError> {
            let length = cursor.u16(field)?;
            Ok(cursor.take(field, length.into())?.to_vec())
        };
        let first = key("key")?;
        let end = if claim == Claim::List { key("end of the list")? } else { Vec::new() };
        let question = Question { claim, subtype, since, key: first, end };
        if question.key.len() > BOUND_LENGTH_MAX || question.end.len() > BOUND_LENGTH_MAX {
            return Err(AnswerError::Malformed(
                "a key has at most 1024 bytes, and a bound one more",
            ));
        }
        if claim != Claim::History && since != 0 {
            return Err(AnswerError::Malformed("only a history has a first index"));
        }
        if since > at.get() {
            return Err(AnswerError::Malformed("the first index is beyond the size asked about"));
        }
        if !question.end.is_empty() && question.end <= question.key {
            return Err(AnswerError::Malformed("the list ends before it begins"));
        }
        Ok((question, at))
    }

    /// The records asked for, as a range of the order. That of the latest version is empty: it is the record before.
    fn range(&self, at: TreeSize) -> Range<Bound<'_>> {
        let (subtype, key) = (u32::from(self.subtype), &self.key[..]);
        match self.claim {
            Claim::Latest => (subtype, key, at.get())..(subtype, key, at.get()),
            Claim::History => (subtype, key, self.since)..(subtype, key, at.get()),
            Claim::List if self.end.is_empty() => (subtype, key, 0)..(subtype + 1, &[], 0),
            Claim::List => (subtype, key, 0)..(subtype, &self.end, 0),
        }
    }

    /// Whether the run over these leaf indexes has a part in the answer as of size `at`.
    pub const fn concerns(&self, run: &Range<u64>, at: TreeSize) -> bool {
        run.start < at.get() && self.since < run.end
    }

    /// Shows one run: appends its part of an answer as of size `at` to `out`. Returns the latest version if that was
    /// asked for and is in the run: no older run is shown then.
    ///
    /// # Errors
    /// What the reader reports. Its records are trusted: verify an answer before handing it out.
    pub fn show<R: RunReader + ?Sized>(
        &self,
        at: TreeSize,
        run: &R,
        out: &mut Vec<u8>,
    ) -> Result<Option<LeafIndex>, R::Error> {
        let Range { start, end } = self.range(at);
        let first = find(run, 0, start)?;
        let behind = if start == end { first } else { find(run, first, end)? };
        let mut places: Vec<u64> = first.checked_sub(1).into_iter().collect();
        if self.claim == Claim::List {
            let mut place = first;
            let mut bytes = Vec::new();
            while place < behind {
                bytes.clear();
                run.record(place, &mut bytes)?;
                let Ok(record) = Record::parse(&bytes) else { break };
                // Of many versions, only those next to `at` and to other keys matter.
                let (subtype, key, _) = bound_of(&record);
                let below = find(run, place, (subtype, key, at.get()))?;
                let next = find(run, below, (subtype, key, LAST))?;
                let pairs = [(place, below), (below, next)];
                for (from, to) in pairs.into_iter().filter(|(from, to)| from < to) {
                    places.extend([from, to - 1]);
                }
                place = next;
            }
        } else {
            places.extend(first..behind);
        }
        places.extend(Some(behind).filter(|place| *place < run.length()));
        places.dedup();

        let mut latest = None;
        show_places(run, &places, out, &mut |place, record| {
            if self.claim == Claim::Latest && place < first {
                let record = Record::parse(record).ok();
                latest = record.filter(|record| self.is_about(record)).map(|record| record.index);
            }
        })?;
        Ok(latest)
    }

    fn is_about(&self, record: &Record<'_>) -> bool {
        record.subtype == self.subtype && record.key == self.key
    }
}

/// Appends the records at these ascending places with their proof, and passes each one to `see`.
pub(crate) fn show_places<R: RunReader + ?Sized>(
    run: &R,
    places: &[u64],
    out: &mut Vec<u8>,
    see: &mut dyn FnMut(u64, &[u8]),
) -> Result<(), R::Error> {
    let stretches: Vec<&[u64]> = places.chunk_by(|one, next| one + 1 == *next).collect();
    out.extend_from_slice(&(stretches.len() as u16).to_be_bytes());
    for stretch in stretches {
        out.extend_from_slice(&stretch[0].to_be_bytes());
        out.extend_from_slice(&(stretch.len() as u32).to_be_bytes());
    }
    for place in places {
        let begin = out.len();
        run.record(*place, out)?;
        see(*place, &out[begin..]);
    }
    let hashes = shown::prove(run, run.length(), places)?;
    hashes.iter().for_each(|hash| out.extend_from_slice(&hash.0));
    Ok(())
}

/// The first place from `from` on whose record is not before `bound`. Behind an earlier find it looks nearby first.
fn find<R: RunReader + ?Sized>(run: &R, from: u64, bound: Bound<'_>) -> Result<u64, R::Error> {
    let mut bytes = Vec::new();
    let mut is_before = |place| {
        bytes.clear();
        run.record(place, &mut bytes)?;
        Ok(Record::parse(&bytes).is_ok_and(|record| bound_of(&record) < bound))
    };
    let (mut low, mut high) = (from, run.length());
    let mut step = if from == 0 { u64::MAX } else { 1 };
    while low < high {
        let place = low.saturating_add(step - 1).min(low + (high - low) / 2);
        if is_before(place)? {
            low = place + 1;
            step = step.saturating_mul(2);
        } else {
            high = place;
        }
    }
    Ok(low)
}

/// Writes an answer as text. File names end in `.tlog-proof`.
///
/// `state` is the receipt of the state entry that is the last leaf of its checkpoint. `shown` is what
/// [`Question::show`] wrote for its runs, newest first, as far as the question concerns them. `version` is the receipt of
/// the latest version under the same checkpoint, if there is one.
pub fn to_text(
    question: &Question,
    at: TreeSize,
    state: &Receipt,
    shown: &[u8],
    version: Option<&Receipt>,
) -> String {
    let mut extra = Vec::with_capacity(1024 + state.leaf.len() + shown.len());
    extra.push(EXTRA_VERSION);
    push_prefixed(&mut extra, &state.leaf);
    question.encode_into(at, &mut extra);
    extra.extend_from_slice(shown);
    if let Some(version) = version {
        push_prefixed(&mut extra, &version.leaf);
        extra.push(version.proof.len() as u8);
        version.proof.iter().for_each(|hash| extra.extend_from_slice(&hash.0));
        if let Some(opening) = &version.opening {
            extra.extend_from_slice(&opening.salt);
            push_prefixed(&mut extra, &opening.metadata);
        }
    }
    let note = &state.checkpoint_note;
    ProofText { extra, index: state.index, proof: state.proof.clone(), note }.to_text()
}

/// An answer with its proof. Nothing is proved before [`Answer::verify`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// Of the state entry.
    state: Receipt,
    question: Question,
    at: TreeSize,
    /// The parts of the runs, and the latest version.
    shown: Vec<u8>,
}

/// Why an answer is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AnswerError {
    /// The text, the checkpoint, or the receipt of the state entry or of the latest version.
    #[error(transparent)]
    Receipt(#[from] ReceiptError),
    /// The extra data ends early, or has a record that no leaf has.
    #[error("answer is malformed: {0}")]
    Extra(#[from] LeafError),
    /// The extra data breaks a rule of the format.
    #[error("answer is malformed: {0}")]
    Malformed(&'static str),
    /// It is a true answer to another question, perhaps.
    #[error("answer does not match the question: it is about something else")]
    OtherQuestion,
    /// It is about another size.
    #[error(
        "answer does not match the question: it is as of {found} entries, asked for {expected}"
    )]
    OtherSize {
        /// The size that the answer speaks of.
        found: TreeSize,
        /// The size asked for, or else the one that the state covers.
        expected: TreeSize,
    },
    /// The state entry is not the last leaf of the checkpoint, so there may be a newer one.
    #[error(
        "state does not match: the answer's entry is not a state entry at the end of its checkpoint"
    )]
    NotTheState,
    /// The state entry is malformed.
    #[error("state does not match: {0}")]
    State(#[from] StateError),
    /// The index state is malformed.
    #[error("state does not match: {0}")]
    IndexState(IndexError),
    /// Something was changed, or left out of a run.
    #[error("answer is not complete: in the run of leaves {start} to {end}, {reason}")]
    Run {
        /// The run's first leaf index.
        start: u64,
        /// The leaf index behind the run.
        end: u64,
        /// What is wrong.
        reason: &'static str,
    },
    /// The entry shown for the latest version is another one.
    #[error("latest version does not match: the entry shown is not the one that the state names")]
    OtherVersion,
}

impl AnswerError {
    /// Whether the answer, or the state that it rests on, is of a later format. That is no sign of a forgery.
    #[must_use]
    pub const fn needs_newer_version(&self) -> bool {
        match self {
            AnswerError::Receipt(error) => error.needs_newer_version(),
            AnswerError::State(StateError::UnknownVersion(_))
            | AnswerError::IndexState(IndexError::UnknownVersion(_)) => true,
            _ => false,
        }
    }
}

impl AnswerError {
    /// Which step of the verification failed: those of [`ReceiptError::step`], `question`, `state`, `complete` or
    /// `version`. All clients use these names.
    #[must_use]
    pub const fn step(&self) -> &'static str {
        match self {
            AnswerError::Receipt(error) => error.step(),
            AnswerError::Extra(_) | AnswerError::Malformed(_) => "receipt",
            AnswerError::OtherQuestion | AnswerError::OtherSize { .. } => "question",
            AnswerError::NotTheState | AnswerError::State(_) | AnswerError::IndexState(_) => {
                "state"
            }
            AnswerError::Run { .. } => "complete",
            AnswerError::OtherVersion => "version",
        }
    }
}

/// A version of a key, as a state names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The key.
    pub key: Vec<u8>,
    /// The version's leaf index.
    pub index: LeafIndex,
    /// Put, or delete: the key has no value as of then.
    pub kind: LeafKind,
}

/// What was verified to be true as of a size of the ledger. Only [`Answer::verify`] makes one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AsOf<T> {
    value: T,
    at: TreeSize,
    state: Included<Entry>,
}

impl<T> AsOf<T> {
    /// What is true.
    pub const fn get(&self) -> &T {
        &self.value
    }

    /// What is true, without the proof.
    pub fn into_inner(self) -> T {
        self.value
    }

    /// Something that follows from it, as of the same size.
    pub fn map<U>(self, follow: impl FnOnce(T) -> U) -> AsOf<U> {
        AsOf { value: follow(self.value), at: self.at, state: self.state }
    }

    /// The size it is true of: entries from this index on are not considered.
    pub const fn at(&self) -> TreeSize {
        self.at
    }

    /// The state entry, with the checkpoint that it is the end of.
    pub const fn state(&self) -> &Included<Entry> {
        &self.state
    }
}

impl<T> core::ops::Deref for AsOf<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

/// What an answer says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The latest version, all versions in the ledger's order, or the latest version of each key in the keys' order. Empty:
    /// there is none.
    pub versions: Vec<Version>,
    /// The latest version's entry, if one key's was asked for: [`Entry::check_value`] compares a value with it.
    pub entry: Option<Included<Entry>>,
}

impl Answer {
    /// Reads an answer, also [after mail or a form](crate::restore_proof_text). The shown records are read by [`Answer::verify`].
    ///
    /// # Errors
    /// The first malformed part.
    pub fn parse(text: &str) -> Result<Answer, AnswerError> {
        Answer::parse_exact(&crate::restore_proof_text(text))
    }

    /// For an answer inside a JSON string, which mail and forms do not change.
    pub(crate) fn parse_exact(text: &str) -> Result<Answer, AnswerError> {
        let ProofText { extra, index, proof, note } =
            ProofText::parse(text, ANSWER_LENGTH_MAX).map_err(ReceiptError::from)?;
        let mut cursor = Cursor { bytes: &extra };
        let version = cursor.u8("version")?;
        if version != EXTRA_VERSION {
            return Err(ReceiptError::ExtraVersion { found: version }.into());
        }
        let length = cursor.u16("leaf length")?;
        let leaf = cursor.take("leaf", length.into())?.to_vec();
        let (question, at) = Question::read(&mut cursor)?;
        let state = Receipt { leaf, opening: None, index, proof, checkpoint_note: note.into() };
        Ok(Answer { state, question, at, shown: cursor.bytes.to_vec() })
    }

    /// The answer as text: what [`Answer::parse`] reads.
    pub fn to_text(&self) -> String {
        to_text(&self.question, self.at, &self.state, &self.shown, None)
    }

    /// The question it says it answers.
    pub const fn question(&self) -> &Question {
        &self.question
    }

    /// The signed checkpoint, which ends with the state entry.
    pub fn checkpoint_note(&self) -> &str {
        &self.state.checkpoint_note
    }

    /// The size it says it speaks of.
    pub const fn at(&self) -> TreeSize {
        self.at
    }

    /// Verifies that this is the answer to `question` as of the first `at` entries; without `at`, as of all entries that
    /// its state covers: compare [`AsOf::at`] with what you know.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(
        &self,
        trust: &(impl Trust + ?Sized),
        question: &Question,
        at: Option<TreeSize>,
    ) -> Result<AsOf<Found>, AnswerError> {
        if self.question != *question {
            return Err(AnswerError::OtherQuestion);
        }
        let signed = self.state.signed()?;
        let entry = self.state.verify_under(&signed, trust)?;
        // A checkpoint has one state or none: a prover cannot choose among several.
        if entry.index().tree_size() != entry.tree_size()
            || entry.system_kind != Some(SystemKind::State)
        {
            return Err(AnswerError::NotTheState);
        }
        let state = State::parse(&entry.body, entry.index())?;
        let expected = at.unwrap_or(state.covered);
        if self.at != expected || self.at > state.covered {
            return Err(AnswerError::OtherSize { found: self.at, expected });
        }
        // The latest version is under the same checkpoint: its signatures need not be checked again.
        let found = self.found(&Checked { signed: &signed, report: entry.report() }, &state)?;
        Ok(AsOf { value: found, at: self.at, state: entry })
    }

    /// The keys outside its question that the answer shows to its reader. Nothing is verified.
    pub fn neighbours(&self) -> Vec<&[u8]> {
        let leaf = Leaf::parse(&self.state.leaf).ok();
        let Some(state) = leaf.and_then(|leaf| State::parse(leaf.body, self.state.index).ok())
        else {
            return Vec::new();
        };
        let mut cursor = Cursor { bytes: &self.shown };
        let all = runs(state.covered).into_iter().zip(&state.roots).rev();
        let shown =
            all.filter(|(run, _)| self.question.concerns(run, self.at)).map_while(|(run, root)| {
                read_shown(&mut cursor, &run, run.end - run.start, root, &AnswerError::Malformed)
                    .ok()
            });
        let (start, end) = (self.question.key(), self.question.end());
        let own = if self.question.claim == Claim::List {
            Keys::between(start, end)
        } else {
            Keys::one(start)
        };
        let records = shown
            .flatten()
            .filter(|(_, record)| record.kind != LeafKind::System && !own.has(record.key));
        records.map(|(_, record)| record.key).collect()
    }

    /// Reads the runs, newest first, and checks that each shows all that it has.
    fn found(&self, trust: &Checked<'_>, state: &State) -> Result<Found, AnswerError> {
        let mut cursor = Cursor { bytes: &self.shown };
        let mut versions: BTreeMap<(&[u8], u64), Record<'_>> = BTreeMap::new();
        let mut entry = None;
        for (run, root) in runs(state.covered).into_iter().zip(&state.roots).rev() {
            if !self.question.concerns(&run, self.at) {
                continue;
            }
            let refuse = |reason| AnswerError::Run { start: run.start, end: run.end, reason };
            let shown = read_shown(&mut cursor, &run, run.end - run.start, root, &refuse)?;
            let found = self.complete(&shown, run.end - run.start).map_err(refuse)?;
            // The newest version of a key comes first.
            for record in found.iter().rev() {
                // Of a list, one version of each key counts; of a history, all.
                let number =
                    if self.question.claim == Claim::List { 0 } else { record.index.get() };
                versions.entry((record.key, number)).or_insert(*record);
            }
            if let (Claim::Latest, Some(record)) = (self.question.claim, found.first()) {
                entry = Some(self.read_version(&mut cursor, record, trust)?);
                break;
            }
        }
        cursor.end()?;
        let version = |record: Record<'_>| Version {
            key: record.key.to_vec(),
            index: record.index,
            kind: record.kind,
        };
        Ok(Found { versions: versions.into_values().map(version).collect(), entry })
    }

    /// The records of a run that answer the question, if none of them can have been left out.
    fn complete<'a>(
        &self,
        shown: &[(u64, Record<'a>)],
        length: u64,
    ) -> Result<Vec<Record<'a>>, &'static str> {
        let Range { start, end } = self.question.range(self.at);
        let before = shown.partition_point(|(_, record)| bound_of(record) < start);
        let inside = shown.partition_point(|(_, record)| bound_of(record) < end);
        let (Some((first, _)), Some((last, _))) = (shown.first(), shown.last()) else {
            return Err("nothing is shown");
        };
        if before > 1 || shown.len() - inside > 1 {
            return Err("more neighbours are shown than needed");
        }
        if before == 0 && *first != 0 {
            return Err("a record before the first one is missing");
        }
        if inside == shown.len() && last + 1 != length {
            return Err("a record behind the last one is missing");
        }
        let is_below = |record: &Record<'_>| record.index.get() < self.at.get();
        for (number, pair) in shown.windows(2).enumerate() {
            let [(place, one), (next_place, next)] = pair else { continue };
            // Between two versions of one key, versions may be left out that cannot be the latest.
            let may_skip = self.question.claim == Claim::List
                && (before..inside).contains(&number)
                && number + 1 < inside
                && one.key == next.key
                && is_below(one) == is_below(next);
            if place + 1 != *next_place && !may_skip {
                return Err("a record in between is missing");
            }
        }
        let found = match self.question.claim {
            // The record before the place where a newer version would be.
            Claim::Latest => &shown[..before],
            _ => &shown[before..inside],
        };
        let found = found.iter().map(|(_, record)| *record);
        Ok(found
            .filter(|record| is_below(record))
            .filter(|record| self.question.claim == Claim::List || self.question.is_about(record))
            .collect())
    }

    /// Reads the latest version, which ends the answer, and verifies that it is the entry that the state names.
    fn read_version(
        &self,
        cursor: &mut Cursor<'_>,
        record: &Record<'_>,
        trust: &Checked<'_>,
    ) -> Result<Included<Entry>, AnswerError> {
        let length = cursor.u16("leaf length")?;
        let leaf = cursor.take("leaf", length.into())?.to_vec();
        let hashes = usize::from(cursor.u8("number of hashes")?);
        if hashes > PROOF_MAX {
            return Err(AnswerError::Malformed("a proof has at most 64 hashes"));
        }
        let proof = (0..hashes).map(|_| cursor.array("hash").map(Hash));
        let proof = proof.collect::<Result<_, _>>()?;
        let opening = match cursor.bytes.is_empty() {
            true => None,
            false => {
                let salt = cursor.array::<SALT_LENGTH>("salt")?;
                let length = cursor.u16("metadata length")?;
                let metadata = cursor.take("metadata", length.into())?.to_vec();
                Some(Opening { salt, metadata })
            }
        };
        let checkpoint_note = String::new();
        let receipt = Receipt { leaf, opening, index: record.index, proof, checkpoint_note };
        let entry = receipt.verify_under(trust.signed, trust)?;
        if (entry.subtype, &entry.key[..], entry.kind) != (record.subtype, record.key, record.kind)
        {
            return Err(AnswerError::OtherVersion);
        }
        Ok(entry)
    }
}

/// Reads the records shown out of a run, with their places, and checks that they lead to its root hash.
pub(crate) fn read_shown<'a>(
    cursor: &mut Cursor<'a>,
    run: &Range<u64>,
    length: u64,
    root: &Hash,
    refuse: &impl Fn(&'static str) -> AnswerError,
) -> Result<Vec<(u64, Record<'a>)>, AnswerError> {
    let mut stretches = Vec::new();
    let mut end = None;
    for _ in 0..cursor.u16("number of stretches")? {
        let first = cursor.u64("first place")?;
        let count = u64::from(cursor.u32("number of records")?);
        // Stretches that touch would be one.
        if count == 0 || end.is_some_and(|end| first <= end) {
            return Err(refuse("the places are not in order"));
        }
        let behind = first.checked_add(count).filter(|behind| *behind <= length);
        end = Some(behind.ok_or_else(|| refuse("a place is outside"))?);
        stretches.push(first..first + count);
    }
    let mut shown: Vec<(u64, Record<'a>)> = Vec::new();
    let mut hashes = Vec::new();
    for place in stretches.into_iter().flatten() {
        let bytes = cursor.bytes;
        let record = Record::read(cursor)?;
        run.contains(&record.index.get()).ok_or_else(|| refuse("an entry is not of this run"))?;
        if shown.last().is_some_and(|(_, before)| bound_of(before) >= bound_of(&record)) {
            return Err(refuse("the records are not in order"));
        }
        hashes.push((place, leaf_hash(&bytes[..bytes.len() - cursor.bytes.len()])));
        shown.push((place, record));
    }
    let computed = shown::root(0, length, &hashes, &mut |_, _| cursor.array("hash").map(Hash))?;
    if computed != *root {
        return Err(refuse("the records do not lead to the root hash that the state names"));
    }
    Ok(shown)
}
