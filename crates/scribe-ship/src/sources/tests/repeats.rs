//! No row is dropped, doubled or brought back: changed rows, repeated and respelled keys, other sources, and pending lines.

use std::time::UNIX_EPOCH;

use scribe_events::input::InputFormat;

use super::outcome::csv;
use super::row_keys::{start, table, write};
use crate::sources::equality::digest_of;
use crate::sources::error::Error;
use crate::sources::preview::preview;
use crate::sources::row_keys::{key_of, numbered};
use crate::sources::sender::Sender;

#[test]
fn repeat_has_the_hash_of_its_format() {
    let key = key_of(br#"{"id":"1"}"#, &["id".to_owned()]).unwrap();
    let hex = String::from_iter(numbered(key, 2).map(|byte| format!("{byte:02x}")));
    assert!(include_str!("../../../../../docs/format-sources.md").contains(&hex), "{hex}");
}

#[test]
fn equal_rows_count_as_often_as_any_one_file_has_them() {
    let (mut directory, command) = start(csv(&["id"]));
    for (name, ids, sent) in [("a", &[1, 1, 2][..], 3), ("b", &[2, 1, 2], 1), ("c", &[1, 1, 1], 1)]
    {
        write(&mut directory, name, table(ids.iter().copied()));
        assert_eq!(command.run().sent_and_held(), (sent, 0));
    }
    assert_eq!((command.check().once, command.check().findings.len()), (5, 0));
}

#[test]
fn only_the_order_and_the_spacing_of_fields_do_not_matter() {
    let same = |one: &str, other: &str| digest_of(one.as_bytes()) == digest_of(other.as_bytes());
    assert!(same(r#"{"a":{"b":1,"c":["é"]},"d":2}"#, r#" {"d": 2, "a":{"c":["\u00e9"],"b":1}}"#));
    for (one, other) in [
        ("[1,2]", "[2,1]"),
        ("[1]", r#"["1"]"#),
        ("[123456789012345678901]", "[123456789012345678902]"),
        (r#"{"a":1,"a":2}"#, r#"{"a":2}"#),
        (r#"{"a":null}"#, "{}"),
    ] {
        assert!(!same(one, other), "{one}");
    }
    let deep = "[".repeat(5_000) + &"]".repeat(5_000);
    assert!(same(&deep, &deep));
}

#[test]
fn only_a_row_whose_bytes_differ_needs_the_permission_to_read() {
    let (mut directory, command) = start(csv(&["id"]));
    command.ledger.hides_events.set(true);
    for (name, text, sent_and_held) in [
        ("a", "id,state\n1,open\n", (1, 0)),
        ("b", "id,state\n1,open\n1,open\n2,open\n", (2, 0)),
        ("c", "state,id\nopen,1\napproved,2\nopen,3\n", (0, 1)),
    ] {
        write(&mut directory, name, text);
        assert_eq!(command.run().sent_and_held(), sent_and_held, "{name}");
    }
    assert!(command.said().contains("add --read audit/app"), "{}", command.said());
    command.ledger.hides_events.set(false);
    assert_eq!(command.check().missing, 2);
    assert_eq!(command.run().sent_and_held(), (2, 0));
}

#[test]
fn file_whose_rows_an_earlier_release_has_skipped_unseen_is_read_once_more() {
    let (mut directory, command) = start(csv(&["id"]));
    write(&mut directory, "a", table(0..3));
    command.run();
    command.ledger.rewrite_records(r#""compared":true,"#, "");
    command.ledger.receipts.take();
    let receipts = [(); 2].map(|()| {
        assert_eq!(command.try_run(false).unwrap().sent_and_held(), (0, 0));
        command.ledger.receipts.take()
    });
    assert_eq!(receipts, [3, 0]);
}

#[test]
fn follower_of_a_growing_file_compares_no_row_again() {
    let (mut directory, command) = start(csv(&["id"]));
    write(&mut directory, "a", table(0..100));
    let mut sender = Sender::start(command.source(), false, None).unwrap();
    sender.catch_up().unwrap();
    directory.append(&directory.path().join("a"), b"100,ann\n7,u-0\n");
    sender.catch_up().unwrap();
    assert_eq!((command.ledger.events().len(), command.ledger.receipts.get()), (102, 1));
}

#[test]
fn pending_repeat_is_sent_by_a_later_run_or_as_a_gap() {
    for is_removed in [false, true] {
        let (mut directory, mut command) = start(csv(&["id"]));
        let [first, second] = ["a", "b"].map(|name| directory.path().join(name));
        let file = directory.append(&first, b"id,user\n1,ann\n1,ann");
        command.run();
        file.set_modified(UNIX_EPOCH).unwrap();
        if is_removed {
            directory.remove(&first);
        }
        write(&mut directory, "b", table([2]));
        command.files = vec![second];
        let outcome = command.try_run(false).unwrap();
        assert_eq!(
            (outcome.counts.events == 2, outcome.counts.gaps == 1),
            (!is_removed, is_removed)
        );
    }
}

#[test]
fn stored_row_keeps_its_number_and_an_erased_one_has_no_repeat() {
    let (mut directory, command) = start(csv(&["id"]));
    write(&mut directory, "a", "id,user\n1,bob\n2,cy\n");
    command.run();
    command.ledger.erase(|row| row.contains("cy"));
    write(&mut directory, "b", "id,user\n1,ann\n1,bob\n2,dan\n2,cy\n");
    let outcome = command.run();
    assert_eq!((outcome.counts.known_rows, outcome.counts.erased_rows), (1, 2));
    assert_eq!(command.ledger.events()[2..], [r#"{"id":"1","user":"ann"}"#]);
    write(&mut directory, "c", "id,user\n1,ann\n");
    assert_eq!(command.run().counts.events, 0);
}

#[test]
fn repeats_that_were_sent_without_a_key_are_not_sent_again() {
    let (mut directory, mut command) = start(csv(&[]));
    write(&mut directory, "a", table([1, 1, 2]));
    command.run();
    command.format = csv(&["id"]);
    assert_eq!(command.run().counts.events, 0);
}

#[test]
fn respelled_key_holds_its_file_back() {
    for (first, second, sent_and_held, words) in [
        ("101,ann", "101.0,ann\n102.0,bob", (0, 1), "already sent"),
        ("101.0,ann", "101,ann\n102,bob", (0, 1), "already sent"),
        ("101,ann", "101.0,eve", (0, 1), "already sent"),
        ("101,gone", "101.0,gone", (0, 1), "already sent"),
        ("101,ann", "1.23457E+11,bob\n1.23457E+11,cy", (0, 1), "has rounded, 1.23457E+11 in row 1"),
        ("101,ann", "1010,ann", (1, 0), ""),
    ] {
        let (mut directory, command) = start(csv(&["id"]));
        write(&mut directory, "a", format!("id,user\n{first}\n"));
        command.run();
        command.ledger.erase(|row| row.contains("gone"));
        write(&mut directory, "b", format!("id,user\n{second}\n"));
        let outcome = command.run();
        assert_eq!(outcome.sent_and_held(), sent_and_held, "{second}");
        assert!(
            outcome.said.contains(words) && outcome.said.is_empty() == words.is_empty(),
            "{outcome:?}"
        );
    }
    let (mut directory, command) = start(csv(&["id", "user"]));
    write(&mut directory, "a", "id,user\n1.23457E+11,bob\n");
    let outcome = command.run();
    assert!(outcome.counts.events == 0 && outcome.said.contains("has rounded"), "{outcome:?}");
}

#[test]
fn new_source_is_rejected_only_for_rows_that_another_has_stored() {
    for (second, is_rejected) in [
        (table(5..15).replace("5,u-5", "5,eve"), true),
        (table([6]), true),
        (table(7..15).replace("u-", "v-"), false),
    ] {
        let (mut directory, mut command) = start(csv(&["id"]));
        write(&mut directory, "a", table(0..10));
        command.run();
        command.ledger.erase(|row| row.contains("u-6"));
        write(&mut directory, "b", second);
        (command.name, command.files) = ("Web1".to_owned(), vec![directory.path().join("b")]);
        match command.try_run(false) {
            Err(Error::Refused { rule, .. }) => {
                assert!(is_rejected && rule.contains("web1 has sent rows"))
            }
            outcome => {
                assert!(!is_rejected && outcome.unwrap().said.is_empty())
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
            let (mut directory, mut command) = start(format.clone());
            let [january, february] =
                ["january", "february"].map(|name| directory.path().join(name));
            directory.append(&january, text.as_bytes());
            assert_eq!(command.run().counts.unfinished_lines, 1);
            let file = directory.append(&january, if has_grown { b"by" } else { b"" });
            file.set_modified(UNIX_EPOCH).unwrap();
            write(&mut directory, "february", format!("{header}3,cy\n"));
            command.files = vec![february];
            let foreseen = preview(command.source(), false).unwrap().files.len();
            let outcome = command.try_run(false).unwrap();
            let stored = command.ledger.events().iter().filter(|row| row.contains("bob")).count();
            assert_eq!((stored, foreseen), if has_grown { (0, 1) } else { (1, 2) }, "{text}");
            assert_eq!(outcome.said.contains("PendingFileChanged"), has_grown, "{outcome:?}");
        }
    }
}
