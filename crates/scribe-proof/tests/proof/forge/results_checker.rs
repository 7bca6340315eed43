//! The plain checker of signed results. It compares lines as data. Without a flaw, what it accepts must be what one scan finds.

use std::ops::Range;

use crate::forge::flaws::ResultFlaw::{self, *};
use crate::forge::results::Case;
use crate::results::*;

/// The reasons that rules 3 add to a verdict.
pub const NEW_REASONS: [&str; 2] = ["recorded_gap", "unlisted_session"];

#[derive(Debug, PartialEq)]
pub enum Claim {
    Query {
        question: String,
        entries: Vec<ListedEntry>,
        counts: [u64; 10],
        is_partial: bool,
        /// With rules 3: [`Additions::to_json`].
        additions: Option<String>,
        reasons: Vec<&'static str>,
        says_unconfirmed: bool,
    },
    /// Key, leaf index and value.
    OneValue(Vec<u8>, u64, Option<Vec<u8>>),
}

struct Checker<'a> {
    has_outsiders: bool,
    flaw: Option<ResultFlaw>,
    lines: &'a [Line],
    head: Option<Head>,
}

pub fn check(case: &Case, flaw: Option<ResultFlaw>) -> Option<Claim> {
    let (first, lines) = case.lines.split_first()?;
    let mut checker = Checker { has_outsiders: case.has_outsiders, flaw, lines, head: None };
    let claim = match first {
        Line::Query(question) => checker.query(*question)?,
        Line::OneValue(key, index) => checker.one_value(key, *index)?,
        _ => return None,
    };
    checker.demand(checker.lines == [Line::End], AnyEnd)?;
    Some(claim)
}

impl Checker<'_> {
    fn demand(&self, is_met: bool, unless: ResultFlaw) -> Option<()> {
        (is_met || self.flaw == Some(unless)).then_some(())
    }

    /// Reads a checkpoint if one is next. Returns the one in force.
    fn checkpoint(&mut self) -> Option<Head> {
        if let [Line::Checkpoint(head, signers), rest @ ..] = self.lines {
            // The stolen keys sign each checkpoint.
            self.demand(
                self.has_outsiders || signers.contains(&2) || signers.contains(&3),
                CheckpointOfOneNode,
            )?;
            self.head
                .is_none_or(|before| before.size != head.size && before.is_fork == head.is_fork)
                .then_some(())?;
            self.head = Some(*head);
            self.lines = rest;
        }
        self.head
    }

    fn entry(&mut self) -> Option<ListedEntry> {
        let Line::Entry(entry) = self.lines.split_off_first()? else { return None };
        self.demand(Some(entry.head) == self.head, ReceiptUnchecked)?;
        self.demand(*entry == EntryLine::new(entry.head, entry.index, entry.code), ValueUnchecked)?;
        Some((entry.index, entry.code, entry.value.clone()))
    }

    fn one_value(&mut self, key: &str, named: u64) -> Option<Claim> {
        self.checkpoint()?;
        let (index, code, value) = self.entry()?;
        self.demand(key == key_of(index), AnyKey)?;
        self.demand(index == named, AnyIndex)?;
        self.demand(code == 0, ValueWithheld)?;
        assert!(self.flaw.is_some() || value == Some(HEAD.value(named)), "a false value");
        Some(Claim::OneValue(key.into(), named, value))
    }

    fn signers(&self, page: &Page) -> Option<()> {
        self.demand(page.signatures.iter().all(|(_, note)| *note == page.note), NoteUnbound)?;
        let mut signers: Vec<usize> = page.signatures.iter().map(|(signer, _)| *signer).collect();
        self.demand(signers.contains(&LEDGER), LedgerUnsigned)?;
        if self.flaw != Some(SignaturesCounted) {
            signers.dedup();
        }
        let last = if self.has_outsiders && self.flaw == Some(OutsidersAsNodes) { 5 } else { 3 };
        let nodes = signers.iter().filter(|signer| (1..=last).contains(*signer)).count();
        let needed = if self.has_outsiders && self.flaw == Some(QuorumAlone) { 1 } else { 2 };
        (nodes >= needed).then_some(())
    }

    /// Reads a page with its entries.
    fn page(&mut self, entries: &mut Vec<ListedEntry>) -> Option<PlainNote> {
        let head = self.checkpoint()?;
        let Line::Page(page) = self.lines.split_off_first()? else { return None };
        self.signers(page)?;
        self.demand(page.note.head == head, AnyTree)?;
        let details = (page.note.question.rules == 3).then(|| page.note.more.details_text());
        self.demand(page.details.is_some() == details.is_some(), DetailsOptional)?;
        self.demand(page.details.is_none() || page.details == details, DetailsUnbound)?;
        for (index, code) in &page.note.listed {
            if !matches!(self.lines, [Line::Entry(_), ..]) {
                self.demand(false, EntriesOptional)?;
                break;
            }
            let entry = self.entry()?;
            self.demand(entry.0 == *index, IndexesUnbound)?;
            self.demand(entry.1 == *code, CodesUnbound)?;
            entries.push(entry);
        }
        if page.note.question.has_only_counts() && matches!(self.lines, [Line::Entry(_), ..]) {
            self.demand(false, CountsWithEntries)?;
            entries.push(self.entry()?);
        }
        Some(page.note.clone())
    }

    fn query(&mut self, question: Question) -> Option<Claim> {
        let all = question.leaves();
        let mut rest = all.clone();
        let mut entries = Vec::new();
        let mut counts = [0; 10];
        let mut additions = Additions::default();
        let limit = question.limit.filter(|limit| *limit > 0).map_or(usize::MAX, |it| it as usize);
        let sessions_in = |range: &Range<u64>| {
            question.listed_sessions().filter(|(_, index)| range.contains(index)).count()
        };
        let session_count = question.listed_sessions().count();
        (session_count == 0 || !question.filter.is_empty()).then_some(())?;
        self.demand(sessions_in(&all) == session_count, SessionsAnywhere)?;
        loop {
            let PlainNote { question: answered, range, counts: more, more: added, .. } =
                self.page(&mut entries)?;
            self.demand(
                Question { sessions: question.sessions, ..answered } == question,
                AnyQuestion,
            )?;
            self.demand(answered.sessions == question.sessions, SessionsUnbound)?;
            self.demand(added.names[CONFIRMED] == sessions_in(&range) as u64, SessionsUnconfirmed)?;
            additions.add(&added);
            let is_inside = !range.is_empty() && rest.start <= range.start && range.end <= rest.end;
            ((is_inside || range == rest) && entries.len() <= limit).then_some(())?;
            if question.oldest_first {
                self.demand(range.start == rest.start, Gaps)?;
                rest.start = range.end;
            } else {
                self.demand(range.end == rest.end, Gaps)?;
                rest.end = range.start;
            }
            counts = std::array::from_fn(|at| counts[at] + more[at]);
            let flaw = if question.has_only_counts() { CountsEndEarly } else { EndsEarly };
            if rest.is_empty()
                || entries.len() == limit
                || self.flaw == Some(flaw) && self.lines == [Line::End]
            {
                break;
            }
        }
        if self.flaw.is_none() {
            let covered =
                if question.oldest_first { all.start..rest.start } else { rest.end..all.end };
            assert_true(question, covered, &entries, counts, &additions);
        }
        let applies =
            [(additions.gaps, RecordedGapsIgnored), (additions.names[UNLISTED], UnlistedIgnored)]
                .map(|(count, flaw)| count > 0 && self.flaw != Some(flaw));
        Some(Claim::Query {
            question: question.to_line(),
            entries,
            counts,
            is_partial: !rest.is_empty(),
            says_unconfirmed: sessions_in(&rest) > 0 && self.flaw != Some(UnconfirmedUnsaid),
            additions: (question.rules == 3).then(|| additions.to_json().to_string()),
            reasons: NEW_REASONS
                .into_iter()
                .zip(applies)
                .filter_map(|(name, applies)| applies.then_some(name))
                .collect(),
        })
    }
}

/// Compares an accepted file with one scan of the leaves that it covers.
fn assert_true(
    question: Question,
    covered: Range<u64>,
    entries: &[ListedEntry],
    counts: [u64; 10],
    additions: &Additions,
) {
    let head = question.head();
    let scan = question.scan(head, covered.clone());
    let truth = scan
        .listed
        .iter()
        .map(|(index, code)| (*index, *code, EntryLine::new(head, *index, *code).value));
    assert_eq!(entries, Vec::from_iter(truth), "false results of {question:?}");
    assert_eq!(
        (counts, additions.to_json()),
        (scan.counts, scan.more.to_json()),
        "false counts of {question:?}"
    );
    if question.rules == 3 && question.listed_sessions().all(|(_, index)| covered.contains(&index))
    {
        // The asker never chose the sessions, so the file must also be true of the real ones.
        let real = question.with_true_sessions().scan(head, covered.clone());
        let is_own = scan.listed.iter().all(|entry| real.listed.contains(entry));
        assert!(
            is_own && counts[RESULTS] <= real.counts[RESULTS],
            "another person's session in {question:?}"
        );
        if covered == question.leaves() && additions.names[UNLISTED] == 0 {
            assert_eq!(counts, real.counts, "a hidden session in {question:?}");
        }
    }
}
