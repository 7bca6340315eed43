//! Tables without a row key, such as CSV logs, and how a source finds its format.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use scribe_events::input::InputFormat;

use super::outcome::csv;
use super::row_keys::{start, table, write};
use crate::sources::error::Error;

fn keyed(row_key: &str) -> InputFormat {
    InputFormat { row_key: vec![row_key.to_owned()], ..InputFormat::default() }
}

#[test]
fn format_comes_from_the_name_and_then_from_the_record() {
    for (name, first, later) in [
        ("A.CSV", "id,user\n1,ann\n", "id,user\n2,bob\n"),
        ("a.tsv", "id\tuser\n1\tann\n", "id,user\n2,bob\n"),
        ("a", "[\n{\"id\":\"1\",\"user\":\"ann\"}]", r#"[{"id":"2","user":"bob"}]"#),
        ("a.log", r#"{"id":"1","user":"ann"}"#, r#"{"id":"2","user":"bob"}"#),
    ] {
        let (mut directory, command) = start(keyed("id"));
        for (name, text) in [(name, first), ("later", later)] {
            write(&mut directory, name, text);
            assert_eq!(command.run_as_typed().unwrap().sent_and_held(), (1, 0), "{name}");
        }
        let rows = [r#"{"id":"1","user":"ann"}"#, r#"{"id":"2","user":"bob"}"#];
        assert_eq!(command.ledger.events(), rows);
    }
}

#[test]
fn new_source_stores_nothing_unless_each_file_parses() {
    for (name, text, words) in [
        ("b", &b"{}\nplain text\n"[..], "line 2 is not JSON"),
        ("b", b"text without a newline", "line 1 is not JSON"),
        ("b", b"{\"user\":\"J\xfcrgen\"}\n", "UTF-8"),
        ("b.csv", b"1\n2\n", "the name of a table"),
    ] {
        let (mut directory, command) = start(InputFormat::default());
        write(&mut directory, "a", "{}\n");
        write(&mut directory, name, text);
        let refusal = command.run_as_typed();
        assert!(
            matches!(&refusal, Err(Error::Refused { rule, .. }) if rule.contains(words)),
            "{refusal:?}"
        );
        assert_eq!(command.ledger.size(), 0);
    }
}

#[test]
fn running_log_stores_a_damaged_line_and_an_object_without_its_newline() {
    let (mut directory, command) = start(InputFormat::default());
    for (text, sent, pending) in
        [("{\"a\":1}", 1, 0), ("\n{\"a\":", 0, 1), ("\n{}", 2, 0), ("\n", 0, 0)]
    {
        directory.append(&directory.path().join("log"), text.as_bytes());
        let counts = command.run_as_typed().unwrap().counts;
        assert_eq!((counts.events, counts.unfinished_lines), (sent, pending), "{text}");
    }
    assert_eq!(command.ledger.events(), ["{\"a\":1}", "{\"a\":", "{}"]);
    assert!(command.ledger.gaps().is_empty());
}

#[test]
fn table_needs_a_row_key_also_if_its_source_exists() {
    let (mut directory, mut command) = start(csv(&[]));
    write(&mut directory, "a", "user,id,ticket\nann,1,7\nann,2,8\n");
    for _ in 0..2 {
        command.format = csv(&[]);
        let Err(Error::NeedsRowKey { hints, fields, .. }) = command.run_as_typed() else {
            panic!()
        };
        assert!(fields == "id" && hints[0].contains(": id, ticket;"), "{hints:?}");
        command.format = csv(&["none"]);
        command.run_as_typed().unwrap();
        assert_eq!(command.ledger.events().len(), 2);
    }
    // Without a key, an equal row of another file is another event.
    write(&mut directory, "b", "user,id,ticket\nann,2,8\nbob,3,9\n");
    assert_eq!(command.run_as_typed().unwrap().sent_and_held(), (2, 0));
}

#[test]
fn erased_first_rows_do_not_cost_each_new_file_a_request_for_each_old_one() {
    let (mut directory, command) = start(InputFormat::default());
    let log =
        |file: usize| String::from_iter((0..5).map(|line| format!("{file:03} line {line}\n")));
    (0..100).for_each(|file| write(&mut directory, &format!("{file:03}"), log(file)));
    command.try_run(false).unwrap();
    command.ledger.erase(|event| event.ends_with("line 0"));
    (100..110).for_each(|file| write(&mut directory, &format!("{file:03}"), log(file)));
    command.ledger.requests.take();
    assert_eq!(command.try_run(false).unwrap().sent_and_held(), (50, 0));
    assert!(command.ledger.requests.get() < 300, "{}", command.ledger.requests.get());
}

#[test]
fn bad_row_of_a_log_is_stored_as_text_and_that_of_an_export_holds_it_back() {
    let rows = b"1,ann\r\n2,\"b\xfcro\nx\"\r\n3,a,b\r\n4,cy\r\n";
    let (mut directory, command) =
        start(InputFormat { csv_header: Some("id,user".to_owned()), ..csv(&[]) });
    write(&mut directory, "a", rows);
    let outcome = command.run();
    assert!(outcome.said.contains("the row is stored as text"), "{outcome:?}");
    assert_eq!(command.ledger.values("audit/app")[1..3], [&b"2,\"b\xfcro x\""[..], b"3,a,b"]);
    write(&mut directory, "b", "5,other,columns\n6,other,columns\n");
    assert_eq!(command.run().sent_and_held(), (0, 1));

    let (mut directory, command) = start(csv(&[]));
    write(&mut directory, "grows", table([9]));
    command.run();
    directory.append(&directory.path().join("grows"), rows);
    write(&mut directory, "new", [table([8]).as_bytes(), rows].concat());
    let outcome = command.run();
    assert!(outcome.said.contains("--encoding"), "{outcome:?}");
    assert_eq!(outcome.sent_and_held(), (4, 1));
}

#[test]
fn download_in_parts_waits_at_its_hole() {
    let text = table(0..20_000);
    for format in [
        InputFormat {
            layout: scribe_events::reader::Layout { only_lines: true, ..Default::default() },
            ..InputFormat::default()
        },
        csv(&[]),
    ] {
        let rows = 20_000 + usize::from(format.csv.is_none());
        let (mut directory, command) = start(format);
        let file = File::create(directory.path().join("a")).unwrap();
        for parts in [[0..20_000, 140_000..text.len()], [20_000..70_000, 70_000..140_000]] {
            parts.into_iter().for_each(|part| {
                file.write_all_at(&text.as_bytes()[part.clone()], part.start as u64).unwrap()
            });
            directory.tick();
            directory.touch(&file);
            assert_eq!(command.try_run(false).unwrap().counts.held_files, 0);
        }
        let events = command.ledger.events();
        assert!(
            events.len() == rows && !events.concat().contains(['\0', '\\']),
            "{}",
            events.len()
        );
    }
}
