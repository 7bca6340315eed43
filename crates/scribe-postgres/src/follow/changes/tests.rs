use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::row::ROW_LENGTH_MAX;
use crate::row::tests::{cells, layout};

/// Returns the findings.
fn apply(layout: &Layout, known: &mut Known, old: Old, new: Option<Vec<Cell>>) -> usize {
    let origin = Origin {
        commit: Lsn(1),
        metadata: Metadata::new(),
        row_length_max: ROW_LENGTH_MAX,
        is_converted: false,
    };
    let change = Change { oid: 1, old, new };
    let change = RowChange::new(layout, &change).unwrap();
    let mut findings = 0;
    // The check runs twice, as after a crash.
    for part in [RowChange::check, RowChange::check, RowChange::arrive, RowChange::leave] {
        let step = part(&change, known, &origin);
        assert!(
            step.entries
                .iter()
                .all(|entry| change.keys().iter().any(|key| key.as_bytes() == entry.key))
        );
        findings += step.findings.len();
        known.extend(step.entries.into_iter().map(|entry| (entry.key, entry.value.into())));
    }
    findings
}

fn values(known: &Known) -> Vec<&str> {
    let mut values: Vec<&str> =
        known.keys().filter_map(|key| value(known, str::from_utf8(key).unwrap())).collect();
    values.sort_unstable();
    values
}

#[test]
fn rows_that_share_keys_inside_a_transaction_end_at_their_own() {
    let layout = Layout { is_deferrable: true, ..layout(&["id", "v"], 1) };
    for seed in 0..500 {
        let (mut random, mut known, mut table) =
            (StdRng::seed_from_u64(seed), Known::new(), Vec::<Vec<Cell>>::new());
        let mut digit = move |below: usize| random.random_range(0..below);
        for _ in 0..30 {
            let old =
                (digit(3) > 0 && !table.is_empty()).then(|| table.swap_remove(digit(table.len())));
            let new = (old.is_none() || digit(4) > 0)
                .then(|| cells(&[&digit(3).to_string(), &digit(2).to_string()]));
            table.extend(new.clone());
            assert_eq!(
                apply(&layout, &mut known, old.map_or(Old::Absent, Old::Whole), new),
                0,
                "seed {seed}"
            );
        }
        while let Some(at) = (0..table.len())
            .find(|at| table.iter().filter(|row| row[0] == table[*at][0]).count() > 1)
        {
            assert_eq!(
                apply(&layout, &mut known, Old::Whole(table.remove(at)), None),
                0,
                "seed {seed}"
            );
        }
        let mut expected: Vec<String> =
            table.iter().map(|row| layout.encode(row, ROW_LENGTH_MAX).json).collect();
        expected.sort_unstable();
        assert_eq!(values(&known), expected, "seed {seed}");
    }
}

#[test]
fn each_kind_of_unseen_change_is_one_finding() {
    let (layout, mut known) = (layout(&["id", "v"], 1), Known::new());
    let row = |value| cells(&["1", value]);
    assert_eq!(apply(&layout, &mut known, Old::Whole(row("a")), Some(row("b"))), 1);
    assert_eq!(apply(&layout, &mut known, Old::Whole(row("b")), Some(row("c"))), 0);
    assert_eq!(apply(&layout, &mut known, Old::Whole(row("x")), Some(row("d"))), 1);
    assert_eq!(apply(&layout, &mut known, Old::Absent, Some(row("e"))), 1);
    assert_eq!(apply(&layout, &mut known, Old::Whole(row("x")), None), 1);
    assert_eq!(apply(&layout, &mut known, Old::SameKey, Some(row("f"))), 1);
}

#[test]
fn an_unchanged_value_comes_from_the_ledger_if_the_old_row_is_only_a_key() {
    let (layout, mut known) =
        (Layout { is_partitioned: true, ..layout(&["id", "large"], 1) }, Known::new());
    apply(&layout, &mut known, Old::Absent, Some(cells(&["1", "kept"])));
    let row = |id: &str, cell| vec![Cell::Text(id.to_owned()), cell];
    assert_eq!(
        apply(
            &layout,
            &mut known,
            Old::Whole(row("1", Cell::Null)),
            Some(row("2", Cell::Unchanged))
        ),
        0
    );
    assert_eq!(values(&known), [r#"{"id":"2","large":"kept"}"#]);
}

fn erased(key: &str) -> Known {
    let erased = crate::ledger::Erased { index: 1, by: Some(2), is_deleted: true };
    Known::from([(key.into(), Value::Erased(erased))])
}

#[test]
fn an_unchanged_value_of_an_erased_row_stays_unknown() {
    let (layout, mut known) = (layout(&["id", "v", "large"], 1), erased("n/s.t/1"));
    for v in ["a", "b"] {
        let new = [cells(&["1", v]), vec![Cell::Unchanged]].concat();
        assert_eq!(apply(&layout, &mut known, Old::SameKey, Some(new)), 0);
    }
    assert_eq!(values(&known), [r#"{"id":"1","v":"b","large":{"erased":true}}"#]);
    assert_eq!(layout.differences(&cells(&["1", "c", "any"]), values(&known)[0]), ["v"]);
}

#[test]
fn an_erased_row_may_share_its_key_inside_a_transaction() {
    let layout = Layout { is_deferrable: true, ..layout(&["id", "v"], 1) };
    let mut known = erased("n/s.t/1");
    assert_eq!(apply(&layout, &mut known, Old::Absent, Some(cells(&["1", "new"]))), 0);
    assert_eq!(apply(&layout, &mut known, Old::Whole(cells(&["1", "secret"])), None), 0);
    assert_eq!(values(&known), [r#"{"id":"1","v":"new"}"#]);
}
