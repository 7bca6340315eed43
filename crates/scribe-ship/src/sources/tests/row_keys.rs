//! `--row-key`: what a key is, which files it holds back, and how a source gets one.

use std::fs;

use scribe_events::input::InputFormat;

use super::directory::SeededDirectory;
use super::outcome::{Command, csv};
use crate::sources::error::Error;
use crate::sources::row_keys::{KEYS_MAX, KeylessRows, key_of};
use crate::sources::sender::Sender;

pub(super) fn table(ids: impl IntoIterator<Item = usize>) -> String {
    ids.into_iter().fold("id,user\n".to_owned(), |text, id| text + &format!("{id},u-{}\n", id % 7))
}

pub(super) fn start(format: InputFormat) -> (SeededDirectory, Command) {
    let directory = SeededDirectory::new(1);
    let command = Command::new(directory.path(), format);
    (directory, command)
}

pub(super) fn write(directory: &mut SeededDirectory, name: &str, text: impl AsRef<[u8]>) {
    let path = directory.path().join(name);
    directory.truncate(&path);
    directory.append(&path, text.as_ref());
}

#[track_caller]
fn refusal(command: &Command) -> String {
    match command.try_run(false) {
        Err(Error::Refused { rule, .. }) => rule,
        other => panic!("{other:?}"),
    }
}

#[test]
fn keys_have_the_bytes_of_their_format() {
    let page = include_str!("../../../../../docs/format-sources.md");
    let (mut directory, command) = start(csv(&["id"]));
    write(&mut directory, "a", table([1, 2]));
    command.run();
    let record = String::from_utf8(command.ledger.values("sources/web1/keys").remove(0)).unwrap();
    assert!(page.lines().any(|line| line == record.replace("--lines", "--csv")), "{record}");
}

#[test]
fn key_is_the_text_of_its_fields() {
    let key = |row: &str, names: &str| {
        key_of(row.as_bytes(), &Vec::from_iter(names.split(',').map(str::to_owned)))
    };
    let five = key(r#"{"id":"5"}"#, "id");
    assert!(five.is_some());
    assert_eq!(key(r#" {"x":{"id":6}, "id": 5}"#, "id"), five);
    assert_eq!(key(r#"{"a":{"b":"\u0035"}}"#, "a.b"), five);
    assert_ne!(key(r#"{"a":"1","b":"23"}"#, "a,b"), key(r#"{"a":"12","b":"3"}"#, "a,b"));
    assert!(key(r#"{"a":"1","b":null}"#, "a,b").is_some());
    for row in [r#"{"id":""}"#, r#"{"id":null}"#, r#"{"id":[5]}"#, r#"{"ID":5}"#, r#"{"id":5"#, "5"]
    {
        assert_eq!(key(row, "id"), None, "{row}");
    }
}

#[test]
fn key_is_the_same_in_each_form_of_a_table() {
    let (mut directory, mut command) = start(csv(&["id"]));
    write(&mut directory, "a", "id,user\nZoë,ann\n\"x\ny\",bob\n");
    assert_eq!(command.run().sent_and_held(), (2, 0));
    write(&mut directory, "b", "user;id\r\nbob;\"x\r\ny\"\r\nann;Zoë\r\n");
    let utf16 = "\u{feff}id\tuser\rZoë\tann\r".encode_utf16().flat_map(u16::to_le_bytes);
    write(&mut directory, "c", Vec::from_iter(utf16));
    assert_eq!(command.run().sent_and_held(), (0, 0));
    assert_eq!((command.check().once, command.check().missing), (2, 0));
    for name in ["a", "b", "c"] {
        directory.remove(&directory.path().join(name));
    }
    write(&mut directory, "d", b"id,user\nZo\xeb,ann\n3,cy\n3,cy\n");
    command.format.encoding = Some("windows-1252".parse().unwrap());
    assert_eq!(command.run().sent_and_held(), (2, 0));
}

#[test]
fn file_with_a_missing_key_is_held_back_whole() {
    for (last_row, words) in
        [(",ann\n", "row 1501 has no value for --row-key id"), ("9,a,b\n", "as many fields")]
    {
        let (mut directory, command) = start(csv(&["id"]));
        write(&mut directory, "a", table([9_000]));
        command.run();
        let size = command.ledger.size();
        write(&mut directory, "b", table(0..1_500) + last_row);
        let outcome = command.run();
        assert!(outcome.said.contains(words), "{outcome:?}");
        assert_eq!((outcome.sent_and_held(), command.ledger.size()), ((0, 1), size));
    }
}

#[test]
fn source_keeps_its_key_and_stops_at_its_limit() {
    let (mut directory, mut command) = start(csv(&["id"]));
    write(&mut directory, "a", table(0..KEYS_MAX));
    assert_eq!(command.try_run(false).unwrap().counts.events, KEYS_MAX as u64);
    write(&mut directory, "a", table(0..=KEYS_MAX));
    assert!(command.try_run(false).unwrap().said.contains("it has too many rows"));
    write(&mut directory, "a", table([KEYS_MAX]));
    assert!(refusal(&command).contains("the source is full"));
    for other in [&[][..], &["id", "user"]] {
        command.format = csv(other);
        assert_eq!(refusal(&command), "the source web1 requires --row-key id");
    }
}

#[test]
fn last_row_without_a_line_end_waits_and_its_loss_is_a_gap() {
    let (mut directory, command) = start(csv(&["id"]));
    write(&mut directory, "a", table(0..3) + "3,u");
    assert_eq!(command.run().counts.unfinished_lines, 1);
    let file = directory.append(&directory.path().join("a"), b"-3\n4,u-4");
    assert_eq!(command.run().sent_and_held(), (1, 0));
    assert_eq!(command.ledger.events()[3], r#"{"id":"3","user":"u-3"}"#);
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(command.run().sent_and_held(), (1, 0));
    write(&mut directory, "a", table(5..7) + "7,u");
    assert_eq!(command.run().counts.gaps, 0);
    write(&mut directory, "a", table(100..200));
    assert_eq!(command.run().counts.gaps, 1);
}

#[test]
fn unterminated_row_is_tied_to_a_later_row_that_continues_it() {
    for (later, is_erased, sent, is_tied) in [
        ("3,u-3\n", false, 1, true),
        ("3,u-3\n", true, 0, false),
        ("3,u\n", false, 0, false),
        ("3,v-3\n", false, 1, false),
    ] {
        let (mut directory, command) = start(csv(&["id"]));
        let file = directory.append(&directory.path().join("a"), (table(0..3) + "3,u").as_bytes());
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_eq!(command.run().sent_and_held(), (4, 0));
        command.ledger.erase(|row| is_erased && row.contains("\"3\""));
        write(&mut directory, "b", table(1..3) + later);
        write(&mut directory, "c", table(2..3) + later);
        assert_eq!(command.try_run(false).unwrap().sent_and_held(), (sent, 0), "{later}");
        let tied = Vec::from_iter(command.ledger.gaps().iter().map(|gap| gap.shorter_index));
        assert_eq!(tied, Vec::from_iter(is_tied.then_some(Some(4))), "{later}");
    }
}

#[test]
fn cut_form_of_a_stored_row_is_held_back() {
    let (mut directory, command) = start(csv(&["id"]));
    write(&mut directory, "a", table(0..4));
    command.run();
    for (text, sent_and_held) in [(table(4..6) + "3,u", (0, 1)), ("-3".to_owned(), (2, 0))] {
        let file = directory.append(&directory.path().join("b"), text.as_bytes());
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_eq!(command.run().sent_and_held(), sent_and_held);
    }
}

#[test]
fn waiting_row_is_a_gap_only_if_its_key_does_not_arrive() {
    for (name, next, gaps) in [
        ("a", table(2..9) + "9,u", 0),
        ("b", table(2..9), 0),
        ("a", table(4..7) + "7,u", 1),
        ("b", table(4..7), 1),
    ] {
        let (mut directory, command) = start(csv(&["id"]));
        write(&mut directory, "a", table(0..3) + "3,u");
        assert_eq!(command.run().counts.unfinished_lines, 1);
        if name == "b" {
            directory.remove(&directory.path().join("a"));
        }
        write(&mut directory, name, &next);
        assert_eq!(command.run().counts.gaps, gaps, "{name}: {next}");
    }
}

#[test]
fn file_that_may_end_inside_a_key_is_held_back() {
    let (mut directory, command) = start(csv(&["id", "user"]));
    write(&mut directory, "first", table([9]));
    command.run();
    for (text, sent_and_held) in [(table(0..3) + "3,u", (0, 1)), ("-3\n".to_owned(), (4, 0))] {
        let file = directory.append(&directory.path().join("a"), text.as_bytes());
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_eq!(command.run().sent_and_held(), sent_and_held);
    }
}

#[test]
fn two_senders_and_a_restore_double_no_key() {
    let (mut directory, command) = start(csv(&["id"]));
    for (name, id) in [("a", 1), ("b", 2), ("c", 3)] {
        write(&mut directory, name, table([id]));
    }
    command.run();
    let [mut one, mut other] =
        [(); 2].map(|()| Sender::start(command.source(), false, None).unwrap());
    // Each sees the row in another file, and neither changes the position that the other one checks.
    let unchanged = fs::read(directory.path().join("a")).unwrap();
    let time = directory.path().join("a").metadata().unwrap().modified().unwrap();
    directory.append(&directory.path().join("a"), b"4,u-4\n");
    one.catch_up().unwrap();
    write(&mut directory, "a", unchanged);
    fs::File::open(directory.path().join("a")).unwrap().set_modified(time).unwrap();
    directory.append(&directory.path().join("b"), b"4,u-4\n");
    other.catch_up().unwrap();
    assert_eq!(command.ledger.events().len(), 4);
    command.ledger.restore(1, 2);
    other.reload().unwrap();
    other.catch_up().unwrap();
    assert_eq!((command.ledger.events().len(), command.check().once), (4, 4));
}

#[test]
fn from_end_remembers_the_keys_that_it_skips() {
    for first in [csv(&["id"]), csv(&[])] {
        let (mut directory, mut command) = start(first);
        write(&mut directory, "a", table(0..1_200));
        assert_eq!(command.try_run(true).unwrap().counts.skipped, 1_200);
        command.format = csv(&["id"]);
        write(&mut directory, "b", table((1_100..1_210).rev()));
        assert_eq!(command.run().sent_and_held(), (10, 0));
        assert_eq!((command.check().skipped, command.check().once), (1_200, 10));
    }
}

#[test]
fn source_gets_a_key_although_it_is_killed_at_any_commit() {
    for commit in 0.. {
        let (mut directory, mut command) = start(csv(&[]));
        write(&mut directory, "a", table(0..1_100));
        command.try_run(false).unwrap();
        command.ledger.erase(|row| row.contains("u-3"));
        command.ledger.hides_events.set(true);
        write(&mut directory, "b", table((0..1_110).rev()));
        command.format = csv(&["id"]);
        command.ledger.kill_at(commit, false);
        let has_ended = command.try_run(false).is_ok();
        command.ledger.before_each_request(|_| Ok(()));
        command.try_run(false).unwrap();
        let check = command.check();
        assert_eq!((command.ledger.events().len(), check.once, check.erased), (1_110, 953, 157));
        assert_eq!(check.keyless_rows, Some(KeylessRows::default()));
        if has_ended {
            return assert!(commit > 3);
        }
    }
}

#[test]
fn source_gets_a_key_only_if_it_can_find_its_rows_that_are_not_erased() {
    let (mut directory, mut command) = start(csv(&[]));
    write(&mut directory, "a", table(100..150));
    command.run();
    command.ledger.erase(|row| row.contains("\"105\""));
    command.ledger.hides_events.set(true);
    write(&mut directory, "a", table(120..160));
    let size = command.ledger.size();
    for (key, words) in [("ID", "no value for --row-key ID"), ("id", "may not read audit/app")] {
        command.format = csv(&[key]);
        assert!(refusal(&command).contains(words));
        assert_eq!(command.ledger.size(), size);
    }
    command.ledger.hides_events.set(false);
    let outcome = command.run();
    assert!(outcome.said.contains("unknown: 1 }"), "{outcome:?}");
    assert_eq!(outcome.sent_and_held(), (10, 0));
}
