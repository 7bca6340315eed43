//! Verifies a file line by line. It remembers one note, however long the file is.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Range;

use super::first_line::FirstLine;
use super::note::{ErasedCounts, ListHasher, ResultNote};
use super::row::{ORDINARY, Row, code_of};
use super::signers::SignerCount;
use super::verdict::SignedResult;
use crate::answer::AnswerError;
use crate::checkpoint::SignedCheckpoint;
use crate::evidence::checkpoints::{Checkpoints, Under};
use crate::evidence::error::{EvidenceError, Reason};
use crate::evidence::line::{Fields, Line, Unreadable, content_of, expect_blank, without_mark};
use crate::filter::Rules;
use crate::hash::{Hash, sha256};
use crate::note::Note;
use crate::policy::{Policy, PolicyError};
use crate::query::Question;
use crate::query::{Evaluator, Outcome, Tally};
use crate::receipt::ReceiptError;

/// What a whole file says.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Statement {
    /// The result of a query.
    Query(Box<SignedResult>),
    /// This version is in the ledger. A newer one may exist.
    Entry(Box<Row>),
}

/// Verifies a signed result, or the file of one value, as a stream.
#[derive(Debug)]
#[non_exhaustive]
pub struct Verifier {
    policy: Policy,
    lines: u64,
    checkpoints: Checkpoints,
    body: Option<Body>,
    statement: Option<Statement>,
    failed: Option<EvidenceError>,
}

#[derive(Debug)]
enum Body {
    Query(Box<Pages>),
    Entry { key: Vec<u8>, index: u64, row: Option<Box<Row>> },
}

/// What the pages so far have shown.
#[derive(Debug)]
struct Pages {
    asked: Question,
    question: Hash,
    evaluator: Evaluator,
    /// The leaves that no note has covered.
    uncovered: Range<u64>,
    tally: Tally,
    erased: ErasedCounts,
    erased_results: u64,
    listed_by_stream: Vec<u64>,
    signers: Option<SignerCount>,
    /// The last note, its rows so far, and the leaves after the last of them.
    note: Option<ResultNote>,
    rows: ListHasher,
    after_row: Range<u64>,
}

fn demand(holds: bool, otherwise: &'static str) -> Result<(), Reason> {
    holds.then_some(()).ok_or(Reason::Line(otherwise))
}

/// Whether a note says of its results what they show themselves.
fn describes_results(note: &Tally, of_rows: &Tally) -> bool {
    let ways = |Tally { names, erased_results, .. }: &Tally| {
        [names.whole, names.last_part, names.session, names.text, *erased_results]
    };
    let by_log = |tally: &Tally| {
        Vec::from_iter(
            tally.coverage.logs().map(|(at, log)| (at, log.results)).filter(|it| it.1 > 0),
        )
    };
    ways(note) == ways(of_rows)
        && note.names.actors == of_rows.names.actors
        && by_log(note) == by_log(of_rows)
        && note.coverage.has_days_of(&of_rows.coverage)
}

impl Verifier {
    /// Begins a file. To trust only the ledger's key, use [`Policy::from_key`].
    pub const fn new(policy: Policy) -> Verifier {
        Verifier {
            policy,
            lines: 0,
            checkpoints: Checkpoints::NONE,
            body: None,
            statement: None,
            failed: None,
        }
    }

    /// The query that the first line names. It is not verified before the first note.
    pub fn asked(&self) -> Option<&Question> {
        Some(&self.pages()?.asked)
    }

    /// The last note so far, with its signatures verified.
    pub fn note(&self) -> Option<&ResultNote> {
        self.pages()?.note.as_ref()
    }

    /// The largest checkpoint so far.
    pub fn checkpoint(&self) -> Option<&SignedCheckpoint> {
        self.checkpoints.largest.as_ref()
    }

    fn pages(&self) -> Option<&Pages> {
        if let Some(Body::Query(pages)) = &self.body { Some(pages) } else { None }
    }

    /// Reads the next line, with or without its end. Returns the version that it shows. That one is in the ledger; all else
    /// is known only at [the end](Self::finish).
    ///
    /// # Errors
    /// The first check that fails. All later calls return the same error.
    pub fn line(&mut self, bytes: &[u8]) -> Result<Option<Row>, EvidenceError> {
        if let Some(failed) = &self.failed {
            return Err(failed.clone());
        }
        self.lines += 1;
        self.read(bytes)
            .map_err(|reason| self.failed.insert(EvidenceError::new(self.lines, reason)).clone())
    }

    /// Ends the file.
    ///
    /// # Errors
    /// A line was refused, or the file is cut off.
    pub fn finish(self) -> Result<Statement, EvidenceError> {
        match self.failed {
            Some(failed) => Err(failed),
            None => self.statement.ok_or(EvidenceError::cut_off(self.lines)),
        }
    }

    fn read(&mut self, bytes: &[u8]) -> Result<Option<Row>, Reason> {
        if self.statement.is_some() {
            return expect_blank(bytes).map(|()| None);
        }
        let bytes = content_of(bytes)?;
        let Some(body) = &mut self.body else {
            self.body = Some(Body::of(without_mark(bytes))?);
            return Ok(None);
        };
        let mut fields = Fields::of(bytes)?;
        if let (Body::Query(pages), true) = (&mut *body, fields.has("result")) {
            let details = fields
                .has("details")
                .then(|| fields.text("details").ok_or(Unreadable::Fields))
                .transpose()?;
            let note =
                fields.text("result").filter(|_| fields.is_empty()).ok_or(Unreadable::Fields)?;
            return pages
                .add_note(&note, details.as_deref(), &self.policy, self.checkpoints.for_proof()?)
                .map(|()| None);
        }
        let code = if fields.has("entry") {
            fields.number("code").and_then(|code| code.try_into().ok())
        } else {
            None
        };
        match (fields.later_line().filter(|_| fields.is_empty()), code) {
            (Some(Line::Entry(proof, value)), Some(code)) => {
                let row = Row::verify(
                    &proof,
                    value.map(Into::into),
                    code,
                    self.checkpoints.for_proof()?,
                )?;
                return body.add_row(row).map(Some);
            }
            (Some(Line::Checkpoint(note, proof)), _) => {
                if let Body::Query(pages) = body {
                    pages.expect_whole_page()?;
                }
                let added = self.checkpoints.add(&self.policy, &note, &proof);
                added.map_err(|reason| match reason {
                    Reason::Proof(AnswerError::Receipt(ReceiptError::Signature(
                        PolicyError::NotSigned { .. },
                    ))) => Reason::OtherLedgerKey,
                    reason => reason,
                })?;
            }
            (Some(Line::End), _) => {
                self.checkpoints.expect_used()?;
                let statement = self
                    .checkpoints
                    .largest
                    .as_ref()
                    .and_then(|largest| body.statement(largest, &self.policy));
                self.statement = Some(
                    statement.ok_or(Reason::Line("results are missing before the last line"))?,
                );
            }
            _ => return Err(Unreadable::Fields.into()),
        }
        Ok(None)
    }
}

impl Body {
    fn of(first_line: &[u8]) -> Result<Body, Reason> {
        Ok(match FirstLine::parse(first_line)? {
            FirstLine::Entry { key, index } => Body::Entry { key, index, row: None },
            FirstLine::Query(asked) => Body::Query(Box::new(Pages {
                question: sha256(first_line),
                evaluator: Evaluator::new(&asked.query),
                uncovered: asked.leaves(),
                listed_by_stream: alloc::vec![0; asked.query.streams.len()],
                asked: *asked,
                tally: Tally::default(),
                erased: ErasedCounts::default(),
                erased_results: 0,
                signers: None,
                note: None,
                rows: ListHasher::default(),
                after_row: 0..0,
            })),
        })
    }

    fn add_row(&mut self, found: Row) -> Result<Row, Reason> {
        match self {
            Body::Query(pages) => pages.add_row(found),
            Body::Entry { key, index, row } => {
                let is_named = found.entry.key == *key
                    && found.entry.index().get() == *index
                    && found.code == ORDINARY;
                demand(
                    is_named && row.is_none(),
                    "it is not the one entry that the first line names",
                )?;
                *row = Some(Box::new(found.clone()));
                Ok(found)
            }
        }
    }

    /// `None` if lines are missing.
    fn statement(&mut self, largest: &SignedCheckpoint, policy: &Policy) -> Option<Statement> {
        match self {
            Body::Entry { row, .. } => row.take().map(Statement::Entry),
            Body::Query(pages) if !pages.has_all_notes() || pages.expect_whole_page().is_err() => {
                None
            }
            Body::Query(pages) => Some(Statement::Query(Box::new(SignedResult {
                asked: pages.asked.clone(),
                tally: pages.tally.clone(),
                is_empty: pages.note.as_ref()?.is_empty,
                is_partial: !pages.uncovered.is_empty(),
                erased: pages.erased,
                erased_results: pages.erased_results.max(pages.tally.erased_results),
                listed_by_stream: pages.listed_by_stream.clone(),
                signers: pages.signers?,
                checkpoint: largest.clone(),
                recovery: policy.evaluate(largest).ok().and_then(|report| report.recovery),
                may_lack: Vec::new(),
                may_lack_in: Vec::new(),
                accepted_erasures: 0,
            }))),
        }
    }
}

impl Pages {
    fn rows_of(&self, tally: &Tally) -> u64 {
        match self.asked.undecided {
            _ if self.asked.limit == Some(0) => 0,
            true => tally.undecided(),
            false => tally.results,
        }
    }

    fn has_all_notes(&self) -> bool {
        self.note.is_some()
            && (self.uncovered.is_empty() || self.asked.is_at_limit(self.rows_of(&self.tally)))
    }

    fn expect_whole_page(&self) -> Result<(), Reason> {
        let is_whole = self.note.as_ref().is_none_or(|note| note.listed == self.rows.listed());
        demand(
            is_whole,
            "the entries up to here are not those that their note lists: a line is missing or changed",
        )?;
        let Question { query, undecided, limit, .. } = &self.asked;
        let lists_results = query.filter.rules() >= Rules::V3 && !undecided && *limit != Some(0);
        let note = self.note.as_ref().filter(|_| lists_results);
        demand(
            note.is_none_or(|note| describes_results(&note.tally, self.evaluator.tally())),
            "the entries up to here do not fit the counts and details of their note",
        )
    }

    /// Whether the details of a note concern only the question's logs, and fit the note's own counts.
    fn has_own_details(&self, note: &ResultNote) -> bool {
        let (query, Tally { coverage, names, results, .. }) = (&self.asked.query, &note.tally);
        let is_log = |at: usize| query.streams.get(at).is_some_and(|it| !it.is_ignored());
        note.has_form_of(&self.asked)
            && coverage.logs().all(|(at, _)| is_log(at))
            && names.mentions.iter().all(|((at, _), _)| is_log(*at))
            && coverage.logs().fold(0, |sum: u64, (_, log)| sum.saturating_add(log.results))
                <= *results
    }

    fn add_note(
        &mut self,
        text: &str,
        details: Option<&str>,
        policy: &Policy,
        under: &Under,
    ) -> Result<(), Reason> {
        self.expect_whole_page()?;
        demand(!self.has_all_notes(), "the pages before it cover the whole question")?;
        let parsed = Note::parse(text)
            .ok()
            .and_then(|signed| Some((ResultNote::parse(&signed.text, details)?, signed)));
        let (note, signed) =
            parsed.ok_or(Reason::Line("its note is malformed, or its details were changed"))?;
        let tree = under.signed.checkpoint();
        demand(
            note.question == self.question,
            "its note answers another question than the first line",
        )?;
        demand(
            (&note.tree.origin, note.tree.size, note.tree.root)
                == (&tree.origin, tree.size, tree.root)
                && self.asked.at <= tree.size.get(),
            "its note is not of the checkpoint before it, or that checkpoint does not cover the question",
        )?;
        demand(
            self.asked.begins_with(&self.uncovered, &note.range),
            "its range does not join the pages before it: a page is missing, repeated or moved",
        )?;
        let signers = SignerCount::verify(policy, &signed, under)?;
        self.tally.add(&note.tally);
        self.erased.add(note.erased);
        let names = self.evaluator.tally().fields.iter().map(|field| &field.name);
        let fits = note.listed.0 == self.rows_of(&note.tally)
            && self.asked.limit.is_none_or(|limit| self.rows_of(&self.tally) <= limit)
            && note.tally.early <= note.tally.undecided()
            && !(note.is_empty && (note.listed.0 > 0 || note.tally.results > 0))
            && self.has_own_details(&note)
            && self.note.as_ref().is_none_or(|before| before.is_empty == note.is_empty)
            && names.eq(note.tally.fields.iter().map(|field| &field.name));
        demand(fits, "the counts of its note do not fit each other, or the question")?;
        demand(
            note.tally.names.confirmed_sessions == self.asked.query.sessions.count_in(&note.range),
            "its signers do not confirm that the question's sessions were opened under the name",
        )?;
        self.evaluator.take_tally();
        self.signers = Some(self.signers.map_or(signers, |fewest| fewest.min(signers)));
        self.uncovered = self.asked.after(&self.uncovered, &note.range);
        self.after_row = note.range.clone();
        self.rows = ListHasher::default();
        self.note = Some(note);
        Ok(())
    }

    fn add_row(&mut self, row: Row) -> Result<Row, Reason> {
        let listed = self.note.as_ref().map_or(0, |note| note.listed.0);
        demand(self.rows.count() < listed, "no note lists this entry")?;
        let index = row.entry.index().get();
        demand(
            self.after_row.contains(&index),
            "it lies outside its note's range, or is repeated or moved",
        )?;
        let version = row.version();
        let evaluated = self.evaluator.evaluate(&version);
        let undecided =
            if let Outcome::Undecided(reason) = evaluated.outcome { Some(reason) } else { None };
        let is_asked = self.asked.keys().has(version.key)
            && self.asked.appended_since_ms <= Some(version.timestamp_ms)
            && evaluated.outcome != Outcome::LeftOut
            && undecided.is_some() == self.asked.undecided
            && code_of(&version.content, evaluated.outcome) == row.code;
        demand(is_asked, "the question does not list this entry, or not with this code")?;
        self.after_row = self.asked.after(&self.after_row, &(index..index + 1));
        self.erased_results += u64::from(row.value.is_none() && undecided.is_none());
        if let Some(at) = self.asked.query.streams.position_of(version.key) {
            self.listed_by_stream[at] += 1;
        }
        self.rows.add(index, row.code);
        if self.rows.count() == listed {
            self.expect_whole_page()?;
        }
        Ok(Row { event_ms: evaluated.event_ms, undecided, ..row })
    }
}
