//! Audit tables whose events must be checked against each other.

use std::collections::BTreeMap;

use super::{convert, entries, refused};
use crate::error::Result;
use crate::postgres::{self, ChangedFields, Options};

/// Each event is `TRANSACTION TABLE:OID ACTION [ROW [CHANGED]]`, with `'` for `"`.
fn run(events: &[&str], set: impl FnOnce(&mut Options)) -> Result<String> {
    let mut input =
        "event_id;transaction_id;table_name;relid;action;row_data;changed_fields;schema_name;action_tstamp_clk\n".to_owned();
    for (number, event) in events.iter().enumerate() {
        let mut words =
            event.split([' ', ':']).map(|word| word.replace('\'', "\"\"").replace('_', ":"));
        let cells: Vec<_> =
            (0..6).map(|_| format!("\"{}\"", words.next().unwrap_or("NULL".into()))).collect();
        input += &format!("{number};{};s;noon\n", cells.join(";"));
    }
    let mut options = Options::default();
    set(&mut options);
    convert(|into| postgres::convert(&mut input.as_bytes(), &options, into))
}

/// The rows that are left, as `key=value`.
fn left(output: Result<String>) -> String {
    let mut rows = BTreeMap::new();
    for entry in entries(output) {
        rows.insert(entry.split_once('=').unwrap().0.to_owned(), entry);
    }
    let rows = rows.into_values().filter(|row| row.contains('/') && !row.ends_with("=deleted"));
    rows.collect::<Vec<_>>().join(" ").replace('"', "")
}

fn keyed(option: &str) -> impl FnOnce(&mut Options) {
    move |options| options.primary_keys = option.split(' ').map(str::to_owned).collect()
}

#[test]
fn rows_that_share_the_default_key_are_refused() {
    let events =
        ["1 t:1 I {'id'_1,'org'_7}", "1 t:1 I {'id'_1,'org'_8}", "2 t:1 D {'id'_1,'org'_8}"];
    refused(run(&events, |_| {}), "a second row in line 3, besides that of line 2");
    refused(run(&events[..2], |_| {}), "a second row");
    // The other row is older than the file.
    refused(run(&[events[0], events[2]], |_| {}), "`org` is not what line 2 wrote");
    refused(run(&[events[2], "3 t:1 U {'id'_1,'org'_7} {'v'_1}"], |_| {}), "line 2 deleted");
    assert_eq!(left(run(&events, keyed("t=org,id"))), "s.t/7/1={id:1,org:7}");
    assert_eq!(left(run(&events[..2], |options| options.gaps = true)), "s.t/1={id:1,org:8}");
}

#[test]
fn an_unused_option_is_refused_where_it_could_have_applied() {
    let events = ["1 t:1 I {'id'_1,'org'_7}"];
    refused(run(&events, keyed("tt=org,id")), "applies to nothing; the tables are `s.t`");
    refused(run(&events, keyed("org id")), "one primary key");
    refused(run(&events, |options| options.dropped = vec!["t".into()]), "no second OID");
    assert_eq!(left(run(&events, keyed("lines=order,line"))), "s.t/1={id:1,org:7}");
}

#[test]
fn keys_may_shift_and_swap_inside_a_transaction() {
    let events = [
        "1 t:1 I {'id'_1,'v'_7}",
        "1 t:1 I {'id'_2,'v'_8}",
        "2 t:1 U {'id'_1,'v'_7} {'id'_2}",
        "2 t:1 U {'id'_2,'v'_8} {'id'_3}",
        "3 t:1 U {'id'_2,'v'_7} {'id'_3}",
        "3 t:1 U {'id'_3,'v'_8} {'id'_2}",
    ];
    for start in [0, 2] {
        assert_eq!(left(run(&events[start..4], |_| {})), "s.t/2={id:2,v:7} s.t/3={id:3,v:8}");
        assert_eq!(left(run(&events[start..], |_| {})), "s.t/2={id:2,v:8} s.t/3={id:3,v:7}");
    }
}

#[test]
fn truncate_reaches_the_partitions_that_are_named() {
    let events = ["1 p1:2 I {'id'_1}", "1 other:3 I {'id'_1}", "2 p:1 T"];
    let with = |option: &str| run(&events, |options| options.partitions = vec![option.to_owned()]);
    refused(run(&events, |_| {}), "line 4: a TRUNCATE");
    refused(with("p=q1"), "applies to nothing");
    assert_eq!(left(with("p=p*")), "s.other/1={id:1}");
    assert_eq!(left(with("p=")), "s.other/1={id:1} s.p1/1={id:1}");
}

#[test]
fn rows_follow_their_table_through_renames() {
    let events = ["1 a:1 I {'id'_1}", "1 a:1 I {'id'_2}", "2 b:1 D {'id'_1}"];
    assert_eq!(left(run(&events, |_| {})), "s.b/2={id:2}");
    let swapped = ["1 a:1 I {'id'_1}", "1 b:2 I {'id'_2}", "2 a:2 I {'id'_3}", "3 b:1 I {'id'_4}"];
    assert_eq!(left(run(&swapped, |_| {})), "s.a/2={id:2} s.a/3={id:3} s.b/1={id:1} s.b/4={id:4}");
}

#[test]
fn a_new_oid_is_a_new_table_or_a_restored_one() {
    let events = ["1 t:1 I {'id'_1}", "2 t:2 I {'id'_2}"];
    refused(run(&events, |_| {}), "a new OID for `s.t`");
    assert_eq!(left(run(&events, |options| options.dropped = vec!["t".into()])), "s.t/2={id:2}");
    assert_eq!(left(run(&events, |options| options.restored = true)), "s.t/1={id:1} s.t/2={id:2}");
}

#[test]
fn a_time_in_the_key_is_the_same_in_each_zone() {
    let events = [
        "1 t:1 I {'id'_'2024-03-01T09_00_00+00_00'}",
        "2 t:1 D {'id'_'2024-03-01T10_00_00+01_00'}",
    ];
    assert_eq!(left(run(&events, |_| {})), "");
}

#[test]
fn changes_keep_their_type_and_their_other_fields() {
    let with = |events, kind| run(events, |options| options.changed_fields = kind);
    let text = ["1 t:1 U {'id'_1,'n'_1.5,'zip'_'1'} {'n'_'20.50','zip'_'8020'}"];
    refused(with(&text, None), "keep the type of `n`");
    assert_eq!(
        entries(with(&text, Some(ChangedFields::Text))),
        [r#"s.t/1={"id":1,"n":20.50,"zip":"8020"}"#]
    );
    let unknown = ["1 t:1 U {'id'_1,'n'_null} {'n'_'5'}"];
    refused(with(&unknown, Some(ChangedFields::Text)), "keep the type of `n`");
    let nested = [
        "1 t:1 I NULL {'id'_1,'a'_{'x'_1,'y'_2}}",
        "2 t:1 U {'id'_1,'a'_{'x'_1,'y'_2}} {'a'_{'y'_3}}",
    ];
    refused(with(&nested, None), "only its changed fields");
    assert_eq!(left(with(&nested, Some(ChangedFields::Merge))), "s.t/1={a:{x:1,y:3},id:1}");
    assert_eq!(left(with(&nested, Some(ChangedFields::Json))), "s.t/1={a:{y:3},id:1}");
}

#[test]
fn equal_rows_that_are_older_than_the_file_are_not_taken_for_one() {
    let shift = ["1 t:1 U {'id'_1} {'id'_2}", "1 t:1 U {'id'_2} {'id'_3}"];
    refused(run(&shift, |_| {}), "an equal one that is older");
    assert_eq!(left(run(&shift, |options| options.gaps = true)), "s.t/3={id:3}");
    assert_eq!(left(run(&["1 t:1 I {'id'_1}", shift[0], shift[1]], |_| {})), "s.t/3={id:3}");
}

#[test]
fn a_row_that_replaces_an_equal_one_keeps_both_events() {
    let events = ["1 t:1 I {'id'_1}", "2 t:1 I {'id'_1}", "2 t:1 D {'id'_1}"];
    assert_eq!(entries(run(&events, |_| {})).len(), 4);
}

#[test]
fn a_removed_field_is_noticed() {
    let events = ["1 t:1 U {'id'_1,'a'_{'x'_1,'y'_2}} {'a'_{}}"];
    let merge = |options: &mut Options| options.changed_fields = Some(ChangedFields::Merge);
    refused(run(&events, merge), "`a`: an update must say what it changes");
}

#[test]
fn partitions_may_be_renamed_and_their_table_has_no_rows() {
    let with = |events| run(events, |options| options.partitions = vec!["p=old,new".to_owned()]);
    let renamed = ["1 old:2 I {'id'_1}", "2 p:1 T", "3 new:2 I {'id'_2}"];
    assert_eq!(left(with(&renamed)), "s.new/2={id:2}");
    let plain = [renamed[0], renamed[1], renamed[2], "4 p:1 I {'id'_1}"];
    refused(with(&plain), "found events of rows for `s.p`");
}

#[test]
fn a_damaged_oid_is_no_other_table() {
    for second in ["2 t:1.0 I {'id'_2}", "2 t: I {'id'_2}"] {
        refused(run(&["1 t:1 I {'id'_1}", second], |_| {}), "`relid` is a number");
    }
}
