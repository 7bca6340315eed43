//! The plain checker of evidence files. It knows all ledgers, so it compares instead of hashing.

use std::collections::VecDeque;
use std::ops::Range;

use scribe_proof::Question;
use scribe_proof::answer::Claim;

use crate::events::*;
use crate::forge::flaws::EvidenceFlaw::{self, *};

/// Where the next page begins.
#[derive(PartialEq)]
enum Next {
    First,
    Place(Place),
    Key(Vec<u8>),
    Before(u64),
    Done,
}

pub struct Checker<'a> {
    world: &'a World,
    flaw: Option<EvidenceFlaw>,
    asked: &'a Asked,
    next: Next,
    under: Option<Head>,
    largest: Option<Head>,
    /// As of, and reach.
    sizes: Option<(u64, u64)>,
    first: Option<&'a Page>,
    /// Leaf indexes, and the records of matches.
    named: VecDeque<(u64, Option<Record>)>,
    latest: Option<&'a Fact>,
    rows: Vec<Row>,
}

fn need(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl<'a> Checker<'a> {
    pub fn verify(world: &'a World, lines: &'a [Line], flaw: Option<EvidenceFlaw>) -> Option<Told> {
        let (Line::First(asked), rest) = lines.split_first()? else { return None };
        let rest =
            rest.strip_suffix(&[Line::End]).or((flaw == Some(LastLineOptional)).then_some(rest))?;
        let (named, rows) = (VecDeque::new(), Vec::new());
        let (under, largest, sizes, first, latest) = (None, None, None, None, None);
        let mut checker = Checker {
            world,
            flaw,
            asked,
            next: Next::First,
            under,
            largest,
            sizes,
            first,
            named,
            latest,
            rows,
        };
        for (number, line) in rest.iter().enumerate() {
            match line {
                Line::First(_) | Line::End => return None,
                Line::Checkpoint { head, consistency, is_cosigned } => {
                    rest.get(number + 1)?.clone().head()?;
                    checker.check(*is_cosigned, PolicyUnchecked)?;
                    checker.checkpoint(*head, consistency)?;
                }
                Line::Erased(..) => unreachable!("only the vectors have such lines"),
                Line::Search(page) => checker.search(page)?,
                Line::Keys(keys) => checker.keys(keys)?,
                Line::Latest(keys) => checker.latest(keys)?,
                Line::Entry(entry) => checker.entry(entry)?,
                Line::State(head, index) => checker.state_line(*head, *index)?,
            }
        }
        checker.check(checker.next == Next::Done, LastPageOptional)?;
        checker.check(checker.named.is_empty(), EntriesOptional)?;
        let ((at, reach), largest) = (checker.sizes?, checker.largest?);
        if flaw.is_none() {
            let rule = checker.first.map(|page| world.index_state(page).rule);
            assert_eq!(
                checker.rows,
                world.scan(largest.ledger, asked, rule, at),
                "the plain judge is wrong"
            );
        }
        let counts = world.counts(lines, &checker.rows);
        Some(Told { rows: checker.rows, at, reach, tree_size: largest.size, counts })
    }

    /// A check, unless this checker has that flaw.
    fn check(&self, condition: bool, flaw: EvidenceFlaw) -> Option<()> {
        need(condition || self.flaw == Some(flaw))
    }

    fn checkpoint(&mut self, head: Head, proof: &[scribe_proof::Hash]) -> Option<()> {
        need(self.under.is_none_or(|under| under.size != head.size))?;
        let (world, largest) = (self.world, self.largest.unwrap_or(head));
        self.check((head.ledger == OTHER) == (largest.ledger == OTHER), OriginsMixed)?;
        let size = head.size.min(largest.size);
        let is_prefix = world.root(Head { size, ..head }) == world.root(Head { size, ..largest });
        self.check(is_prefix, ForksMixed)?;
        need(proof == world.consistency(head, largest))?;
        self.largest = Some(if head.size > largest.size { head } else { largest });
        self.under = Some(head);
        Some(())
    }

    fn is_included(&self, head: Head) -> Option<()> {
        self.check(self.world.root(head) == self.world.root(self.under?), InclusionUnchecked)
    }

    /// The checks of any answer. Returns the size that the file speaks of.
    fn state(&mut self, head: Head, state: u64, at: u64) -> Option<u64> {
        self.is_included(head)?;
        self.check(state + 1 == head.size, StateAnywhere)?;
        let (at, reach) = self.sizes.get_or_insert((at, at));
        *reach += u64::from(state == *reach);
        Some(*at)
    }

    fn state_line(&mut self, head: Head, index: u64) -> Option<()> {
        let (ledger, (at, reach)) = (&self.world.ledgers[head.ledger], self.sizes?);
        need(self.named.is_empty())?;
        self.is_included(head)?;
        let is_state =
            ledger.index_states.contains_key(&index) || ledger.key_states.contains_key(&index);
        self.check(is_state, AnyEntryAsState)?;
        self.check(index == reach, ReachSkips)?;
        self.sizes = Some((at, index + 1));
        Some(())
    }

    fn begin_page(&self) -> Option<()> {
        self.check(self.named.is_empty(), EntriesOptional)?;
        need(self.next != Next::Done)
    }

    fn search(&mut self, page: &'a Page) -> Option<()> {
        let Asked::Find(sought, _) = self.asked else { return None };
        self.begin_page()?;
        let (state, first) = (self.world.index_state(page), *self.first.get_or_insert(page));
        let at = self.state(page.head, page.state, page.at)?;
        need(state.lie != Some(Lie::Later) && (1..=state.covered).contains(&page.at))?;
        self.check(page.at == at, SizesMixed)?;
        self.check(first.at == self.world.index_state(first).covered, EarlySize)?;
        self.check(state.rule == self.world.index_state(first).rule, RulesMixed)?;
        self.check((sought.prefix, sought.field) == (state.rule.prefix, "user"), IndexIgnored)?;
        self.check(sought.value == page.value, TextIgnored)?;
        self.check(sought.period == page.period, PeriodIgnored)?;
        let (whole, places) =
            (place_at(page.period.start)..place_at(page.period.end), &page.places);
        need(whole.start <= places.start && places.start < places.end && places.end <= whole.end)?;
        let start = if let Next::Place(place) = self.next { place } else { whole.start };
        self.check(places.start == start, PageAnywhere)?;
        self.complete(page)?;
        self.next = if places.end == whole.end { Next::Done } else { Next::Place(places.end) };
        self.named = page
            .matches(&state.rule)
            .into_iter()
            .map(|record| (record.1.2, Some(record)))
            .collect();
        Some(())
    }

    fn complete(&self, page: &Page) -> Option<()> {
        let (honest, state) = (self.world.shown(page), self.world.index_state(page));
        self.check(
            page.shown.iter().map(|shown| shown.run).eq(honest.iter().map(|shown| shown.run)),
            RunLeftOut,
        )?;
        let [start, end, ..] = page.bounds(&state.rule);
        for shown in &page.shown {
            let honest = honest.iter().find(|honest| honest.run == shown.run)?;
            let records = &state.runs[shown.run].records;
            self.check(
                shown.records.iter().all(|(at, record)| records[*at as usize] == *record),
                RootUnchecked,
            )?;
            let [found, honest] = [shown, honest].map(|shown| {
                let positions = shown.records.iter().map(|(at, _)| *at as usize);
                positions.partition::<Vec<_>, _>(|at| (start..end).contains(&records[*at]))
            });
            self.check(found.0 == honest.0, MatchLeftOut)?;
            self.check(found.1 == honest.1, NeighbourLeftOut)?;
        }
        Some(())
    }

    fn keys(&mut self, keys: &Keys) -> Option<()> {
        self.begin_page()?;
        let (at, question) = (self.state(keys.head, keys.state, keys.at)?, &keys.question);
        need(keys.at <= keys.state)?;
        let values = match (self.asked, question.claim()) {
            (Asked::List(prefix, values), Claim::List) => {
                self.check(keys.at == at, SizesMixed)?;
                let start = if let Next::Key(key) = &self.next { key } else { prefix };
                self.check(question.key() == start, PageAnywhere)?;
                self.next = match question.end() {
                    end if end == Question::prefix(prefix).end() => Next::Done,
                    end => Next::Key(end.filter(|end| end.starts_with(prefix))?.to_vec()),
                };
                values
            }
            (Asked::History(key, values), Claim::History) => {
                self.check(question.key() == key, TextIgnored)?;
                let Range { start: since, end } = question.since().get()..keys.at;
                self.check(
                    end == if let Next::Before(size) = self.next { size } else { at },
                    PageAnywhere,
                )?;
                need(since < end)?;
                self.next = if since == 0 { Next::Done } else { Next::Before(since) };
                values
            }
            _ => return None,
        };
        let named = self.world.named(keys).into_iter();
        match values {
            true => self.named = named.map(|fact| (fact.index, None)).collect(),
            false => self.rows.extend(named.map(|fact| fact.row(None))),
        }
        Some(())
    }

    fn needs_latest(&self) -> bool {
        matches!(self.asked, Asked::Find(_, false))
            && self.latest.is_none()
            && !self.named.is_empty()
    }

    fn latest(&mut self, keys: &Keys) -> Option<()> {
        need(self.needs_latest() && keys.question.claim() == Claim::Latest)?;
        need(!keys.is_opened && keys.at <= keys.state)?;
        let at = self.state(keys.head, keys.state, keys.at)?;
        self.check(keys.at == at, LatestOfAnySize)?;
        self.latest =
            Some(self.world.ledgers[keys.head.ledger].latest(keys.question.key(), keys.at)?);
        Some(())
    }

    fn entry(&mut self, entry: &Entry) -> Option<()> {
        self.check(!self.needs_latest(), LatestOptional)?;
        self.is_included(entry.head)?;
        let fact = &self.world.ledgers[entry.head.ledger].facts[entry.index as usize];
        let (index, record) = self.named.pop_front()?;
        self.check(index == entry.index, AnyEntry)?;
        let rule = self.first.map(|page| self.world.index_state(page).rule);
        self.check(rule.is_none_or(|rule| rule.has(fact)), AnyKey)?;
        if let Some(latest) = self.latest.take() {
            self.check(latest.key == fact.key, LatestOfAnyKey)?;
            if latest.index != index {
                need(latest.index > index && entry.value.is_none() && !entry.is_opened)?;
                return Some(());
            }
        }
        self.check(entry.is_opened && entry.value.is_some(), ValueOptional)?;
        self.check(entry.value.as_ref().is_none_or(|value| *value == fact.value), ValueUnchecked)?;
        let is_filed = rule.map(|rule| rule.record(fact)) == record;
        self.check(is_filed || index != entry.index, RecordUnchecked)?;
        self.rows.push(fact.row(Some(record.map_or(fact.leaf_ms(), |record| record.1.0))));
        Some(())
    }
}
