//! Plans for ledgers that are tables.

use std::ops::Range;

use scribe_proof::erasure::Ground;

use super::*;
use crate::node::erasing::view::{RequestedPuts, WithRequests};

const NOW_MS: u64 = 100;

/// Entry `n` is a put of the `n`th key, from 1 on, at the time `n`. Erasure entries begin at 10,000.
#[derive(Clone, Default)]
struct Table {
    keys: Vec<&'static str>,
    erasures: Erasures,
    entries: u64,
}

impl LedgerView for Table {
    fn fold_puts<T: Default>(
        &self,
        keys: &Keys,
        leaves: Range<u64>,
        all_current: bool,
        mut add: impl FnMut(&mut T, Put<'_>) -> io::Result<()>,
    ) -> io::Result<T> {
        let mut puts = Vec::from_iter(self.puts().filter(|(key, _)| keys.has(key)));
        puts.sort_by_key(|(key, index)| (*key, std::cmp::Reverse(*index)));
        let mut sum = T::default();
        for (key, index) in puts {
            let is_current = self.newest(key)? == Some(index);
            if index.get() < leaves.end
                && (leaves.start <= index.get() || all_current && is_current)
            {
                add(&mut sum, Put { key, index, is_current })?;
            }
        }
        Ok(sum)
    }

    fn newest(&self, key: &[u8]) -> io::Result<Option<LeafIndex>> {
        Ok(self
            .keys
            .iter()
            .rposition(|own| own.as_bytes() == key)
            .map(|at| LeafIndex::new(at as u64 + 1)))
    }

    fn has_versions(&self, keys: &Keys) -> io::Result<bool> {
        Ok(self.puts().any(|(key, _)| keys.has(key)))
    }

    fn size_at_time(&self, time_ms: u64) -> io::Result<TreeSize> {
        Ok(TreeSize::new(time_ms + 1))
    }

    fn with_erasures<T>(&self, read: impl FnOnce(&Erasures) -> T) -> io::Result<T> {
        Ok(read(&self.erasures))
    }
}

impl Table {
    fn new(keys: &'static str) -> Table {
        Table { keys: keys.split(' ').collect(), ..Table::default() }
    }

    fn puts(&self) -> impl Iterator<Item = (&'static [u8], LeafIndex)> {
        self.keys.iter().zip(1..).map(|(key, index)| (key.as_bytes(), LeafIndex::new(index)))
    }

    fn with(mut self, entry: &Erasure) -> Table {
        let index = LeafIndex::new(10_000 + self.entries);
        fold_entry(&mut self.erasures, index, index, entry);
        self.entries += 1;
        self
    }

    fn plan(&self, requested: RequestedPuts, names: &[&str], results: &[u64]) -> Plan {
        let holds = holds_since(&self.erasures, &Keys::default(), None);
        let around = HoldsAround { holds, now_ms: NOW_MS, ..HoldsAround::default() };
        let mut found = Found::new();
        for index in results {
            found.entry(self.keys[*index as usize - 1].into()).or_default().push(*index);
        }
        let ranges = Vec::from_iter(names.iter().map(|name| Keys::of_name(name)));
        let size = TreeSize::new(self.keys.len() as u64 + 1);
        plan_order(
            &WithRequests(self.clone(), requested),
            &around,
            ValueSet::new(&ranges, size, found),
        )
        .unwrap()
    }

    fn erased(&self) -> Vec<u64> {
        self.puts()
            .filter(|(key, index)| self.erasures.erased_by(key, *index).is_some())
            .map(|(_, index)| index.get())
            .collect()
    }
}

fn erase(ground: Ground, name: &str, last: u64, only_last: bool) -> Erasure {
    Erasure::new(
        Action::Erase { ground, below: TreeSize::new(last + 1), only_last },
        Keys::of_name(name),
    )
}

/// Holds the entries after `last_free`, or all.
fn hold(name: &str, last_free: Option<u64>) -> Erasure {
    Erasure::new(
        Action::Hold { age_ms: last_free.map_or(0, |index| NOW_MS - index) },
        Keys::of_name(name),
    )
}

fn transactions(plan: &Plan) -> Vec<Vec<Erasure>> {
    plan.transactions(&erase(Ground::Request, "-", 1, false)).collect()
}

/// `a..3` is a range up to entry 3, and `a@3` that version. `|` stands between transactions.
fn in_short(plan: &Plan) -> String {
    let word = |entry: &Erasure| {
        let Action::Erase { below, only_last, .. } = entry.action else { unreachable!() };
        format!(
            "{}{}{}",
            entry.keys.start.escape_ascii(),
            if only_last { "@" } else { ".." },
            below.get() - 1
        )
    };
    let all = Vec::from_iter(
        transactions(plan).iter().map(|one| Vec::from_iter(one.iter().map(word)).join(" ")),
    );
    let held = Vec::from_iter(plan.held.values().map(|held| held.values));
    format!(
        "{}; {} go, {} deleted, held {held:?}",
        all.join(" | "),
        plan.found.values,
        plan.found.deletable
    )
}

/// Name, ledger, keys and prefixes, results of a search, and the plan.
type Case<'a> = (&'a str, Table, &'a [&'a str], &'a [u64], &'a str);

#[test]
fn plan_has_these_entries() {
    let rows = || Table::new("c/a c/i/1 c/z c/i/2 c0 s s c/a");
    let stream = || Table::new("s s s s s s s s");
    let cases: [Case<'_>; 13] = [
        (
            "three places",
            rows(),
            &["c/", "c0"],
            &[7],
            "c/..8 c0..5 | s@7; 7 go, 5 deleted, held []",
        ),
        (
            "places that overlap",
            rows(),
            &["c/a", "c/", "c/", "c/i/"],
            &[1],
            "c/..8; 5 go, 4 deleted, held []",
        ),
        (
            "a hold",
            rows().with(&hold("c/i/", None)),
            &["c/"],
            &[],
            "c/..8 c/i0..3; 3 go, 2 deleted, held [2]",
        ),
        (
            "a hold with an age",
            rows().with(&hold("c/i/", Some(3))),
            &["c/i/"],
            &[],
            "c/i/..2; 1 go, 1 deleted, held [1]",
        ),
        (
            "a hold of all",
            rows().with(&hold("", None)),
            &["c/"],
            &[6],
            "; 0 go, 0 deleted, held [6]",
        ),
        (
            "erased, but not deleted",
            rows().with(&erase(Ground::Request, "c/", 8, false)),
            &["c/"],
            &[],
            "; 0 go, 4 deleted, held []",
        ),
        (
            "a whole stream",
            stream(),
            &[],
            &[1, 2, 3, 4, 5, 6, 7, 8],
            "s..7 | s@8; 8 go, 0 deleted, held []",
        ),
        (
            "a run and a gap",
            stream(),
            &[],
            &[1, 2, 3, 4, 6],
            "s..3 | s@4 s@6; 5 go, 0 deleted, held []",
        ),
        (
            "a run after another value",
            stream(),
            &[],
            &[2, 3, 4, 5],
            "s@2 s@3 s@4 s@5; 4 go, 0 deleted, held []",
        ),
        (
            "a run over an erased value",
            stream().with(&erase(Ground::Mistake, "s", 2, true)),
            &[],
            &[1, 3, 4, 5],
            "s..4 | s@5; 4 go, 0 deleted, held []",
        ),
        (
            "a lost value may be another person's",
            stream().with(&erase(Ground::Lost, "s", 1, false)),
            &[],
            &[2, 3, 4, 5],
            "s@2 s@3 s@4 s@5; 4 go, 0 deleted, held []",
        ),
        (
            "a run after retention",
            stream().with(&erase(Ground::Retention, "s", 2, false)),
            &[],
            &[3, 4, 5, 6],
            "s..5 | s@6; 4 go, 0 deleted, held []",
        ),
        (
            "a run into a hold",
            stream().with(&hold("s", Some(4))),
            &[],
            &[1, 2, 3, 4, 5, 6],
            "s..3 | s@4; 4 go, 0 deleted, held [2]",
        ),
    ];
    for (name, table, names, results, expected) in cases {
        assert_eq!(
            in_short(&table.plan(RequestedPuts::default(), names, results)),
            expected,
            "{name}"
        );
    }
}

#[test]
fn rerun_leaves_out_what_is_requested() {
    let requests = Table::default().with(&erase(Ground::Request, "c/", 1, false)).with(&erase(
        Ground::Request,
        "s",
        2,
        true,
    ));
    let mut requested = RequestedPuts::default();
    requests.erasures.entries_from(LeafIndex::FIRST).for_each(|request| requested.add(&request));
    let plan = Table::new("c/a s s").plan(requested, &["c/"], &[2, 3]);
    assert_eq!(in_short(&plan), "s@3; 1 go, 0 deleted, held []");
}

#[test]
fn transaction_has_at_most_1024_entries() {
    let table = Table { keys: vec!["s"; 2_051], ..Table::default() };
    let plan = table.plan(RequestedPuts::default(), &[], &Vec::from_iter(2..=2_051));
    assert_eq!(Vec::from_iter(transactions(&plan).iter().map(Vec::len)), [1_024, 1_024, 2]);
}

#[test]
fn any_beginning_of_an_order_and_its_rerun_erase_exactly_what_is_named_and_not_held() {
    const KEYS: [&str; 7] = ["c/1", "c/1/a", "c/1/i/1", "c/10/a", "s", "s", "s"];
    const NAMES: [&str; 6] = ["c/", "c/1", "c/1/", "c/1/i/", "s", "x/"];
    for seed in 0..500 {
        let mut state = scribe_proof::sha256(&u64::to_be_bytes(seed));
        let mut below = |end: usize| {
            state = scribe_proof::sha256(&state.0);
            usize::from(state.0[0]) % end
        };
        let keys = Vec::from_iter((0..30).map(|_| KEYS[below(7)]));
        let (held, free) = (NAMES[below(6)], below(30) as u64);
        let last_free = (below(2) == 0).then_some(free);
        let names = [NAMES[below(6)], NAMES[below(6)]];
        let results = Vec::from_iter((1..=30).filter(|_| below(8) > 0));
        let mut table = Table { keys, ..Table::default() }.with(&hold(held, last_free));
        let goes = |(key, index): &(&[u8], LeafIndex)| {
            (results.contains(&index.get())
                || names.iter().any(|name| Keys::of_name(name).has(key)))
                && !(Keys::of_name(held).has(key) && Some(index.get()) > last_free)
        };
        let expected = Vec::from_iter(table.puts().filter(goes).map(|(_, index)| index.get()));
        for written in [below(10), usize::MAX] {
            let plan = table.plan(RequestedPuts::default(), &names, &results);
            assert_eq!(
                plan.found.values as usize,
                expected.len() - table.erased().len(),
                "seed {seed}"
            );
            for entry in transactions(&plan).concat().iter().take(written) {
                let before = table.erased();
                table = table.with(entry);
                assert_ne!(table.erased(), before, "seed {seed}: an entry erases nothing new");
            }
        }
        assert_eq!(table.erased(), expected, "seed {seed}");
    }
}

#[test]
fn no_part_around_a_hold_names_one_customer_to_another() {
    let table = Table::new(
        "t/a/e t/p/e t/pr/e t/pr.x t/pro t/pro-1/e t/pro/a t/pro/e t/pro/z t/pro0/e t/prof/e t/q/e t/~",
    );
    let mut borders = PermissionBorders::default();
    borders.narrowed.insert(Keys::of_name("t/"));
    for held in ["t/pro/", "t/pro/e", "t/p/", "t/pr.x", "t/zz/"] {
        let holds = table.clone().with(&hold(held, None)).erasures;
        let parts = borders.cut_all(&table, holds.unheld(&Keys::of_name("t/"))).unwrap();
        for (key, _) in table.puts() {
            let covering = Vec::from_iter(parts.iter().filter(|(part, _)| part.has(key)));
            assert_eq!(covering.len(), usize::from(!Keys::of_name(held).has(key)), "{held}");
            let Some(slash) = key[2..].iter().position(|byte| *byte == b'/') else { continue };
            let own = Keys::prefix(&key[..slash + 3]);
            for (part, _) in covering {
                let is_own_prefix = part.as_prefix().is_some_and(|it| own.start.starts_with(it));
                assert!(is_own_prefix || own.contains(part), "{held}: {part} for {own}");
            }
        }
        assert!(parts.len() <= table.keys.len());
    }
}
