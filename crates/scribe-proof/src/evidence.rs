//! Evidence files: a question, all its results, and their proofs. `docs/format-search.md` has the format.
//!
//! A [`Verifier`] reads a file line by line, and remembers one page at most. Each result that it returns is in the ledger.
//! That they are all results, and the answer to the question, is proved only by [`Verifier::finish`].
//!
//! The files of a query and of one value have a verifier of their own, in [`signed`].

mod checkpoints;
mod error;
mod line;
pub mod signed;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use self::checkpoints::{Checkpoints, Under};
pub use self::error::{EvidenceError, Reason};
pub use self::line::{Asked, LINE_LENGTH_MAX, Line, without_checkpoint, write_erased};
use self::line::{Parsed, Unreadable, content_of, expect_blank, without_mark};
use crate::answer::{Answer, AnswerError, Found, Question, Version};
use crate::checkpoint::SignedCheckpoint;
use crate::erasure::{Action, Erasure, Ground};
use crate::field::FieldPath;
use crate::field_index::{FieldRecord, IndexState, Place, Rule, covers};
use crate::filter::{self, Content};
use crate::index::{LeafIndex, TreeSize};
use crate::leaf::{Leaf, LeafKind};
use crate::policy::Trust;
use crate::receipt::{Entry, Included, Receipt, ReceiptError};
use crate::search::{Search, SearchAnswer, covered_until_ms};
use crate::summary::Summary;

/// One result.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hit {
    /// Its key, leaf index and kind.
    pub version: Version,
    /// Its entry, if the file has values and this one is not [erased](Verifier::erased).
    pub opened: Option<Opened>,
}

impl Hit {
    /// The version as a filter sees it; `None` if the file has no values. `erased` is what the verifier
    /// [says of its line](Verifier::erased).
    pub fn with_content<'a>(&'a self, erased: Option<&'a Erased>) -> Option<filter::Version<'a>> {
        let (entry, content) = match (&self.opened, erased) {
            (Some(opened), _) if self.version.kind != LeafKind::Put => {
                (opened.entry.get(), Content::Delete)
            }
            (Some(opened), _) => {
                let entry = opened.entry.get();
                // The verifier has checked the value, so this spares a second hash of it.
                let metadata = entry.check_commitment(entry.commitment).ok()?;
                (entry, Content::Value(&opened.value, metadata))
            }
            (None, Some(erased)) if erased.is_lost() => (erased.entry.get(), Content::Lost),
            (None, Some(erased)) => (erased.entry.get(), Content::Erased),
            (None, None) => return None,
        };
        Some(filter::Version::new(&entry.key, &entry.author, entry.timestamp_ms, content))
    }
}

/// An entry with its value, verified.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Opened {
    /// The entry. [`Entry::check_value`] returns its metadata.
    pub entry: Included<Entry>,
    /// Its value; empty for a delete.
    pub value: Vec<u8>,
    /// Its receipt, which is valid by itself.
    pub receipt: Receipt,
    /// The time by which a search has found it. Without a search, the entry's.
    pub event_ms: u64,
}

/// A put whose value is erased, verified.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erased {
    /// The put.
    pub entry: Included<Entry>,
    /// Its redacted receipt, which is valid by itself.
    pub receipt: Receipt,
    /// An erase entry that covers it.
    pub erasure: Erasure,
    /// The receipt of that entry, which has its leaf index.
    pub erasure_receipt: Receipt,
}

impl Erased {
    /// Whether the erase entry records a loss, and no order to erase.
    pub const fn is_lost(&self) -> bool {
        matches!(self.erasure.action, Action::Erase { ground: Ground::Lost, .. })
    }
}

/// What a whole file proves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Proved {
    /// The question that its pages answer. Compare it with the one that you mean.
    pub asked: Asked,
    /// The number of results. There are no others.
    pub results: u64,
    /// Entries from this leaf index on are not considered.
    pub at: TreeSize,
    /// As `at`, with the state entries that follow directly: they change no key.
    pub reach: TreeSize,
    /// What only a search proves.
    pub searched: Option<Searched>,
    /// The largest checkpoint. All others are consistent with it.
    pub checkpoint: SignedCheckpoint,
    /// The state entry of the first page, with those who cosigned it.
    pub state: Included<Entry>,
}

impl Proved {
    /// The counts of a search, and what it leaves open. `None` for a list or a history.
    pub fn summary(&self) -> Option<Summary> {
        let (Asked::Find { search, .. }, Some(searched)) = (&self.asked, &self.searched) else {
            return None;
        };
        let state = IndexState::parse(&self.state.body, self.state.index()).ok();
        Some(Summary {
            search: search.clone(),
            results: self.results,
            replaced: searched.replaced,
            unreadable: searched.unreadable,
            erased: searched.erased,
            lost: (searched.erased == 0).then_some(0),
            time_field: searched.rule.time_field.as_ref().map(|field| field.as_str().into()),
            untimed: searched.untimed,
            covered_until_ms: Some(searched.until_ms),
            indexed: state.map(|state| state.runs.iter().map(|(length, _)| length).sum()),
        })
    }
}

/// What the evidence of a search proves besides its results.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Searched {
    /// The index.
    pub rule: Rule,
    /// The search covers the entries up to this time. A period that ends later may get more results.
    pub until_ms: u64,
    /// Versions that were not searched because they are not readable, from the period's beginning on.
    pub unreadable: u64,
    /// Likewise, because they are erased. With the matches that were erased while the file was written.
    pub erased: u64,
    /// Results whose time field has no time. They have the ledger's time.
    pub untimed: u64,
    replaced: u64,
}

/// Where the next page begins.
#[derive(Clone, Debug)]
enum Next {
    First,
    Place(Place),
    Key(Vec<u8>),
    Before(TreeSize),
    Done,
}

/// An entry that a page has named.
#[derive(Clone, Debug)]
enum Named {
    Match(FieldRecord),
    Version(Version),
}

/// What the lines so far have proved.
#[derive(Debug)]
struct Progress {
    asked: Asked,
    next: Next,
    /// From the first page on.
    proved: Option<Proved>,
    named: VecDeque<Named>,
    /// The latest version of the next entry's key.
    latest: Option<Version>,
    /// The answer about keys that the last line had.
    answer: Option<Answer>,
}

/// The entry that was due, with its receipt verified.
struct Due {
    named: Named,
    version: Version,
    entry: Included<Entry>,
    receipt: Receipt,
    /// A search asks for current versions, and this is none.
    is_replaced: bool,
}

/// Verifies an evidence file as a stream.
#[derive(Debug)]
#[non_exhaustive]
pub struct Verifier<T> {
    trust: T,
    lines: u64,
    progress: Option<Progress>,
    checkpoints: Checkpoints,
    erased: Option<Erased>,
    has_ended: bool,
    failed: Option<EvidenceError>,
}

/// Whether a file that begins with these bytes means to be an evidence file. No other proof begins with a brace.
pub fn is_evidence(beginning: &[u8]) -> bool {
    without_mark(beginning).trim_ascii_start().starts_with(b"{")
}

impl<T: Trust> Verifier<T> {
    /// Begins a file whose checkpoints must satisfy `trust`.
    pub const fn new(trust: T) -> Verifier<T> {
        Verifier {
            trust,
            lines: 0,
            progress: None,
            checkpoints: Checkpoints::NONE,
            erased: None,
            has_ended: false,
            failed: None,
        }
    }

    /// The question that the first line names. It is not proved before the end.
    pub fn asked(&self) -> Option<&Asked> {
        self.progress.as_ref().map(|progress| &progress.asked)
    }

    /// The time field of a search's index, from the first page on.
    pub fn time_field(&self) -> Option<&FieldPath> {
        self.progress.as_ref()?.proved.as_ref()?.searched.as_ref()?.rule.time_field.as_ref()
    }

    /// The erased put that the last line has shown. In a list or a history, it is that line's result. In a search it is
    /// no result, and [counts as erased](Searched::erased).
    pub const fn erased(&self) -> Option<&Erased> {
        self.erased.as_ref()
    }

    /// The keys beside its results that the last line shows to the file's reader.
    pub fn neighbours(&self) -> Vec<&[u8]> {
        let Some(Progress { asked, answer: Some(answer), .. }) = &self.progress else {
            return Vec::new();
        };
        let mut keys = answer.neighbours();
        keys.retain(|key| !matches!(asked, Asked::List { prefix, .. } if key.starts_with(prefix)));
        keys
    }

    /// Reads the next line, with or without its end. Returns the results that it shows.
    ///
    /// # Errors
    /// The first check that fails. All later calls return the same error.
    pub fn line(&mut self, bytes: &[u8]) -> Result<Vec<Hit>, EvidenceError> {
        if let Some(failed) = &self.failed {
            return Err(failed.clone());
        }
        self.lines += 1;
        self.erased = None;
        let read = self.read(if self.lines == 1 { without_mark(bytes) } else { bytes });
        read.map_err(|reason| self.failed.insert(EvidenceError::new(self.lines, reason)).clone())
    }

    /// Ends the file.
    ///
    /// # Errors
    /// A line was refused, or the file is cut off.
    pub fn finish(self) -> Result<Proved, EvidenceError> {
        let proved = self.progress.and_then(|progress| progress.proved).filter(|_| self.has_ended);
        match (self.failed, proved.zip(self.checkpoints.largest)) {
            (Some(failed), _) => Err(failed),
            (None, Some((proved, checkpoint))) => Ok(Proved { checkpoint, ..proved }),
            (None, None) => Err(EvidenceError::cut_off(self.lines)),
        }
    }

    fn read(&mut self, bytes: &[u8]) -> Result<Vec<Hit>, Reason> {
        if self.has_ended {
            return expect_blank(bytes).map(|()| Vec::new());
        }
        let line = Parsed::of(content_of(bytes)?).map_err(|unreadable| match unreadable {
            // Further down it is a change, and must not pass for a later format.
            Unreadable::Version(version) if self.lines == 1 => Reason::Version(version),
            other => other.into(),
        })?;
        let Some(progress) = &mut self.progress else {
            let Parsed::Line(Line::First(asked)) = line else {
                return Err(Reason::Line("the first line, with the question, is missing"));
            };
            self.progress = Some(Progress {
                asked,
                next: Next::First,
                proved: None,
                named: VecDeque::new(),
                latest: None,
                answer: None,
            });
            return Ok(Vec::new());
        };
        progress.answer = None;
        let checkpoints = &mut self.checkpoints;
        let line = match line {
            Parsed::Line(line) => line,
            Parsed::Erased(put, erasure) => {
                let under = checkpoints.for_proof()?;
                let (hit, erased) = progress.erased(&put, &erasure, under)?;
                self.erased = Some(erased);
                return Ok(progress.counted(hit.into_iter().collect()));
            }
        };
        let hits = match line {
            Line::First(_) => return Err(Reason::Line("only the first line has a question")),
            Line::Checkpoint(note, proof) => {
                return checkpoints.add(&self.trust, &note, &proof).map(|()| Vec::new());
            }
            Line::End => {
                checkpoints.expect_used()?;
                self.has_ended = matches!(progress.next, Next::Done) && progress.named.is_empty();
                return self
                    .has_ended
                    .then(Vec::new)
                    .ok_or(Reason::Line("results are missing before the last line"));
            }
            Line::Answer(proof) => progress.page(&proof, checkpoints.for_proof()?)?,
            Line::Latest(proof) => {
                progress.latest(&proof, checkpoints.for_proof()?).map(|()| Vec::new())?
            }
            Line::State(proof) => {
                progress.state(&proof, checkpoints.for_proof()?).map(|()| Vec::new())?
            }
            Line::Entry(proof, value) => progress
                .entry(&proof, value.map(Into::into), checkpoints.for_proof()?)?
                .into_iter()
                .collect(),
        };
        Ok(progress.counted(hits))
    }
}

impl Progress {
    fn counted(&mut self, hits: Vec<Hit>) -> Vec<Hit> {
        if let Some(proved) = &mut self.proved {
            proved.results += hits.len() as u64;
        }
        hits
    }

    fn searched(&mut self) -> Option<&mut Searched> {
        self.proved.as_mut()?.searched.as_mut()
    }

    fn page(&mut self, proof: &str, under: &Under) -> Result<Vec<Hit>, Reason> {
        self.named.is_empty().ok_or(Reason::Line("an entry is missing before this page"))?;
        if matches!(self.next, Next::Done) {
            return Err(Reason::Line("the pages before it cover the whole question"));
        }
        let text = under.complete(proof)?;
        let (versions, values) = match self.asked.clone() {
            Asked::Find { search, .. } => {
                return self.search_page(&search, &text, under).map(|()| Vec::new());
            }
            Asked::List { prefix, values } => {
                (self.list_page(&prefix, &Answer::parse_exact(&text)?, under)?, values)
            }
            Asked::History { key, values } => {
                (self.history_page(&key, &Answer::parse_exact(&text)?, under)?, values)
            }
        };
        if values {
            self.named = versions.into_iter().map(Named::Version).collect();
            return Ok(Vec::new());
        }
        Ok(versions.into_iter().map(|version| Hit { version, opened: None }).collect())
    }

    fn at(&self) -> Option<TreeSize> {
        self.proved.as_ref().map(|proved| proved.at)
    }

    /// Notes the state entry of a proof. The first one says what the file speaks of.
    fn saw(&mut self, at: TreeSize, state: &Included<Entry>, under: &Under) -> &mut Proved {
        let proved = self.proved.get_or_insert_with(|| Proved {
            asked: self.asked.clone(),
            results: 0,
            at,
            reach: at,
            searched: None,
            checkpoint: under.signed.clone(),
            state: state.clone(),
        });
        if state.index() == proved.reach.next_index() {
            proved.reach = state.index().tree_size();
        }
        proved
    }

    fn search_page(&mut self, search: &Search, text: &str, under: &Under) -> Result<(), Reason> {
        let start = if let Next::Place(place) = self.next { place } else { search.places().start };
        let page = SearchAnswer::parse(text)?.verify(&under.trust(), search, start, self.at())?;
        let searched =
            self.saw(page.at, &page.entry, under).searched.get_or_insert_with(|| Searched {
                rule: page.state.rule.clone(),
                until_ms: covered_until_ms(
                    &page.state,
                    page.entry.index().get(),
                    page.entry.timestamp_ms,
                ),
                unreadable: page.unreadable,
                erased: page.erased,
                untimed: 0,
                replaced: 0,
            });
        if searched.rule != page.state.rule {
            return Err(AnswerError::OtherQuestion.into());
        }
        // Under a newer state, a match that was erased since the first page is gone. It must not go uncounted.
        searched.erased = searched.erased.max(page.erased);
        self.next = page.next.map_or(Next::Done, Next::Place);
        self.named = page.records.into_iter().map(Named::Match).collect();
        Ok(())
    }

    fn verify(
        &mut self,
        answer: &Answer,
        question: &Question,
        at: TreeSize,
        under: &Under,
    ) -> Result<Found, Reason> {
        let found = answer.verify(&under.trust(), question, Some(at))?;
        self.saw(at, found.state(), under);
        self.answer = Some(answer.clone());
        Ok(found.into_inner())
    }

    fn list_page(
        &mut self,
        prefix: &[u8],
        answer: &Answer,
        under: &Under,
    ) -> Result<Vec<Version>, Reason> {
        let whole = Question::prefix(prefix);
        let early =
            answer.question().end().filter(|end| whole.end().is_none_or(|last| *end < last));
        let start = if let Next::Key(key) = &self.next { key } else { prefix };
        let question = Question::list(start, early.or(whole.end()));
        let mut versions =
            self.verify(answer, &question, self.at().unwrap_or(answer.at()), under)?.versions;
        self.next = early.map_or(Next::Done, |end| Next::Key(end.into()));
        versions.retain(|version| version.kind == LeafKind::Put);
        Ok(versions)
    }

    fn history_page(
        &mut self,
        key: &[u8],
        answer: &Answer,
        under: &Under,
    ) -> Result<Vec<Version>, Reason> {
        let at = if let Next::Before(size) = self.next { size } else { answer.at() };
        let since = answer.question().since();
        let mut versions = self.verify(answer, &Question::history(key, since), at, under)?.versions;
        at.contains(since).ok_or(Reason::Line("the page covers no entry"))?;
        self.next = if since == LeafIndex::FIRST {
            Next::Done
        } else {
            Next::Before(TreeSize::new(since.get()))
        };
        versions.reverse();
        Ok(versions)
    }

    fn state(&mut self, proof: &str, under: &Under) -> Result<(), Reason> {
        let proved = self.proved.as_mut().filter(|_| self.named.is_empty());
        let proved = proved.ok_or(Reason::Line("no state entry belongs here"))?;
        let receipt = Receipt::parse_proof(&under.complete(proof)?)?;
        let index = receipt.verify_under(&under.signed, &under.trust())?.index();
        let is_state = Leaf::parse(&receipt.leaf).is_ok_and(|leaf| leaf.is_state());
        if !is_state || index != proved.reach.next_index() {
            return Err(Reason::Line("it is not the state entry that follows directly"));
        }
        proved.reach = index.tree_size();
        Ok(())
    }

    fn needs_latest(&self) -> bool {
        matches!(self.asked, Asked::Find { all: false, .. })
            && self.latest.is_none()
            && !self.named.is_empty()
    }

    fn latest(&mut self, proof: &str, under: &Under) -> Result<(), Reason> {
        let at = self
            .at()
            .filter(|_| self.needs_latest())
            .ok_or(Reason::Line("no latest version belongs here"))?;
        let answer = Answer::parse_exact(&under.complete(proof)?)?;
        let mut found =
            self.verify(&answer, &Question::latest(answer.question().key()), at, under)?;
        self.latest =
            found.versions.pop().filter(|_| found.entry.is_some_and(|entry| entry.is_redacted()));
        self.latest
            .as_ref()
            .map(drop)
            .ok_or(Reason::Line("it must name a version, and be redacted"))
    }

    fn due(&mut self, proof: &str, under: &Under) -> Result<Due, Reason> {
        if self.needs_latest() {
            return Err(Reason::Line("the latest version of its key is missing before it"));
        }
        let named = self.named.pop_front().ok_or(Reason::Line("no page names this entry"))?;
        let receipt = Receipt::parse_proof(&under.complete(proof)?)?;
        let entry = receipt.verify_under(&under.signed, &under.trust())?;
        let version = Version { key: entry.key.clone(), index: entry.index(), kind: entry.kind };
        let latest = self.latest.take();
        let is_named = match (&named, self.searched()) {
            (Named::Match(record), Some(Searched { rule, .. })) => {
                (version.index, version.kind) == (record.place.index, LeafKind::Put)
                    && covers(&rule.prefix, &version.key)
                    && latest.as_ref().is_none_or(|latest| {
                        latest.key == version.key && latest.index >= version.index
                    })
            }
            (Named::Match(_), None) => false,
            (Named::Version(named), _) => *named == version,
        };
        if !is_named {
            return Err(Reason::Line(
                "it is not the next entry that the page names: a line is missing, repeated or moved",
            ));
        }
        let is_replaced = latest.is_some_and(|latest| latest.index > version.index);
        Ok(Due { named, version, entry, receipt, is_replaced })
    }

    fn erased(
        &mut self,
        put: &str,
        erasure: &str,
        under: &Under,
    ) -> Result<(Option<Hit>, Erased), Reason> {
        let Due { version, entry, receipt, is_replaced, .. } = self.due(put, under)?;
        if is_replaced {
            return Err(Reason::Line("a replaced version needs no value, and so no erasure"));
        }
        entry.is_redacted().ok_or(Reason::Line("an erased version must be redacted"))?;
        let erasure_receipt = Receipt::parse_proof(&under.complete(erasure)?)?;
        let by = erasure_receipt.verify_under(&under.signed, &under.trust())?.index();
        let erasure = Leaf::parse(&erasure_receipt.leaf)
            .ok()
            .and_then(|leaf| Erasure::of_leaf(&leaf, by).ok())
            .filter(|erasure| {
                version.kind == LeafKind::Put && erasure.covers_put(&version.key, version.index)
            })
            .ok_or(Reason::Line("its value is missing, and the erasure does not cover it"))?;
        let hit = match self.searched() {
            Some(searched) => {
                searched.erased = searched.erased.saturating_add(1);
                None
            }
            None => Some(Hit { version, opened: None }),
        };
        Ok((hit, Erased { entry, receipt, erasure, erasure_receipt }))
    }

    fn entry(
        &mut self,
        proof: &str,
        value: Option<Vec<u8>>,
        under: &Under,
    ) -> Result<Option<Hit>, Reason> {
        let Due { named, version, entry, receipt, is_replaced } = self.due(proof, under)?;
        if is_replaced {
            if let Some(searched) = self.searched() {
                searched.replaced += 1;
            }
            let is_bare = value.is_none() && entry.is_redacted();
            return is_bare
                .then_some(None)
                .ok_or(Reason::Line("a replaced version must be redacted"));
        }
        let (value, opening) = value.zip(receipt.opening.as_ref()).ok_or(ReceiptError::Redacted)?;
        entry.check_value(&value)?;
        let mut event_ms = entry.timestamp_ms;
        let searched = self.proved.as_mut().and_then(|proved| proved.searched.as_mut());
        if let (Named::Match(record), Some(searched), Asked::Find { search, .. }) =
            (named, searched, &self.asked)
        {
            let rule = &searched.rule;
            let fields = rule.read(&value).filter(|fields| fields.text == search.value);
            if fields.is_none()
                || rule.record(version.index, event_ms, &opening.salt, fields.as_ref()) != record
            {
                return Err(Reason::Line("its value does not give the record that the index has"));
            }
            searched.untimed += u64::from(
                rule.time_field.is_some() && fields.is_some_and(|fields| fields.time_ms.is_none()),
            );
            event_ms = record.place.time_ms;
        }
        Ok(Some(Hit { version, opened: Some(Opened { entry, value, receipt, event_ms }) }))
    }
}
