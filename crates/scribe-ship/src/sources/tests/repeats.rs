//! No row is dropped, doubled or brought back in silence: repeated and respelled keys, other sources, and pending lines.

use std::time::UNIX_EPOCH;

use scribe_events::input::InputFormat;

use super::outcome::csv;
use super::row_keys::{start, table, write};
use crate::sources::error::Error;
use crate::sources::row_keys::{key_of, numbered};

#[test]
fn repeat_has_the_hash_of_its_format() {
    let key = key_of(br#"{"id":"1"}"#, &["id".to_owned()]).unwrap();
    let hex = String::from_iter(numbered(key, 2).map(|byte| format!("{byte:02x}")));
    assert!(include_str!("../../../../../docs/format-sources.md").contains(&hex), "{hex}");
}

#[test]
fn obeying_the_warning_recovers_an_equal_row_once() {
    let (mut folder, mut command) = start(csv(&["id"]));
    write(&mut folder, "a", table([1, 1, 2]));
    let outcome = command.run();
    assert!(outcome.counts.events == 2 && outcome.said.contains("--keep-repeats"), "{outcome:?}");
    assert!(command.check().findings[0].contains("--keep-repeats"));
    write(&mut folder, "b", table([2, 2]));
    assert!(command.run().said.contains("--keep-repeats"));
    command.keeps_repeats = true;
    assert_eq!([(); 2].map(|()| command.run().counts.events), [2, 0]);
    assert_eq!((command.check().once, command.check().findings.len()), (4, 0));
}

#[test]
fn pending_repeat_is_reported_by_a_later_run_or_as_a_gap() {
    for is_removed in [false, true] {
        let (mut folder, mut command) = start(csv(&["id"]));
        let [first, second] = ["a", "b"].map(|name| folder.path().join(name));
        let file = folder.append(&first, b"id,user\n1,ann\n1,ann");
        command.run();
        file.set_modified(UNIX_EPOCH).unwrap();
        if is_removed {
            folder.remove(&first);
        }
        write(&mut folder, "b", table([2]));
        command.files = vec![second];
        let outcome = command.try_run(false).unwrap();
        assert_eq!(
            (outcome.said.contains("--keep-repeats"), outcome.counts.gaps == 1),
            (!is_removed, is_removed)
        );
    }
}

#[test]
fn stored_row_keeps_its_number_and_an_erased_one_has_no_repeat() {
    let (mut folder, mut command) = start(csv(&["id"]));
    command.keeps_repeats = true;
    write(&mut folder, "a", "id,user\n1,bob\n2,cy\n");
    command.run();
    command.ledger.erase(|row| row.contains("cy"));
    write(&mut folder, "b", "id,user\n1,ann\n1,bob\n2,dan\n2,cy\n");
    let outcome = command.run();
    assert!(outcome.said.contains("1 further row with the --row-key of an erased"), "{outcome:?}");
    assert_eq!(command.ledger.events()[2..], [r#"{"id":"1","user":"ann"}"#]);
    write(&mut folder, "c", "id,user\n1,ann\n");
    assert_eq!(command.run().counts.events, 0);
}

#[test]
fn repeats_that_were_sent_without_a_key_are_not_sent_again() {
    let (mut folder, mut command) = start(csv(&[]));
    write(&mut folder, "a", table([1, 1, 2]));
    command.run();
    command.format = csv(&["id"]);
    assert_eq!(command.run().counts.events, 0);
    command.keeps_repeats = true;
    assert_eq!(command.run().counts.events, 0);
}

#[test]
fn respelled_key_holds_its_file_back_only_if_that_proves_a_duplicate() {
    for (first, second, sent_and_held, words) in [
        ("101,ann", "101.0,ann\n102.0,bob", (0, 1), "already sent"),
        ("101.0,ann", "101,ann\n102,bob", (0, 1), "already sent"),
        ("101,ann", "101.0,eve", (1, 0), "rows may be doubled"),
        ("101,gone", "101.0,gone", (1, 0), "erased ones may return"),
        ("101,ann", "1.23457E+11,bob\n1.23457E+11,cy", (0, 1), "has rounded, 1.23457E+11 in row 1"),
        ("101,ann", "1010,ann", (1, 0), ""),
    ] {
        let (mut folder, command) = start(csv(&["id"]));
        write(&mut folder, "a", format!("id,user\n{first}\n"));
        command.run();
        command.ledger.erase(|row| row.contains("gone"));
        write(&mut folder, "b", format!("id,user\n{second}\n"));
        let outcome = command.run();
        assert_eq!(outcome.sent_and_held(), sent_and_held, "{second}");
        assert!(
            outcome.said.contains(words) && outcome.said.is_empty() == words.is_empty(),
            "{outcome:?}"
        );
    }
    let (mut folder, command) = start(csv(&["id", "user"]));
    write(&mut folder, "a", "id,user\n1.23457E+11,bob\n");
    let outcome = command.run();
    assert!(outcome.counts.events == 1 && outcome.said.contains("has rounded"), "{outcome:?}");
}

#[test]
fn new_source_is_rejected_only_for_rows_that_another_has_stored() {
    for (second, is_rejected) in
        [(table(5..15), true), (table(5..15).replace("5,u-5", "5,eve"), false)]
    {
        let (mut folder, mut command) = start(csv(&["id"]));
        write(&mut folder, "a", table(0..10));
        command.run();
        command.ledger.erase(|row| row.contains("u-6"));
        write(&mut folder, "b", second);
        (command.name, command.files) = ("Web1".to_owned(), vec![folder.path().join("b")]);
        match command.try_run(false) {
            Err(Error::Refused { rule, .. }) => {
                assert!(is_rejected && rule.contains("web1 has sent 5 rows"))
            }
            outcome => {
                assert!(!is_rejected && outcome.unwrap().said.contains("rows may be doubled"))
            }
        }
    }
}

#[test]
fn pending_line_is_sent_by_a_run_that_names_another_file() {
    let header = "id,user\n";
    for (format, text) in [
        (csv(&["id"]), format!("{header}1,ann\n2,bob")),
        (csv(&["id"]), format!("{header}2,bob")),
        (InputFormat::default(), "ann\nbob".to_owned()),
        (InputFormat::default(), "bob".to_owned()),
    ] {
        for has_grown in [false, true] {
            let (mut folder, mut command) = start(format.clone());
            let [january, february] = ["january", "february"].map(|name| folder.path().join(name));
            folder.append(&january, text.as_bytes());
            assert_eq!(command.run().counts.unfinished_lines, 1);
            let file = folder.append(&january, if has_grown { b"by" } else { b"" });
            file.set_modified(UNIX_EPOCH).unwrap();
            write(&mut folder, "february", format!("{header}3,cy\n"));
            command.files = vec![february];
            let foreseen = command.source().preview(false).unwrap().files.len();
            let outcome = command.try_run(false).unwrap();
            let stored = command.ledger.events().iter().filter(|row| row.contains("bob")).count();
            assert_eq!((stored, foreseen), if has_grown { (0, 1) } else { (1, 2) }, "{text}");
            assert_eq!(
                outcome.said.contains("january is still not sent"),
                has_grown,
                "{outcome:?}"
            );
        }
    }
}

#[test]
fn ninth_export_without_a_key_states_the_limit() {
    let (mut folder, command) = start(csv(&[]));
    for export in 1..=10 {
        write(&mut folder, &format!("day-{export}"), table(100 * export..100 * export + 20));
        let outcome = command.try_run(false).unwrap();
        assert_eq!(outcome.said.contains("only with the newest eight"), export == 9);
        assert_eq!(outcome.counts.has_older_exports, export >= 9);
    }
}
