use super::*;
use crate::database::catalog::FoundColumn;

/// An empty name stands for a dropped column.
fn found(oid: u32, table: &str, columns: &[&str]) -> Found {
    let columns = (1..).zip(columns).filter(|(_, name)| !name.is_empty());
    let column = |(number, name): (i16, &&str)| FoundColumn {
        number,
        name: (*name).to_owned(),
        ..FoundColumn::default()
    };
    let (schema, name, stamp) = ("s".to_owned(), table.to_owned(), Some("1/1".to_owned()));
    let facts = TableProperties {
        oid,
        schema,
        name,
        stamp,
        primary_key: vec![1],
        ..TableProperties::default()
    };
    Found { facts, columns: columns.map(column).collect(), ..Found::default() }
}

fn merge(schema: &mut Schema, tables: Vec<Found>) -> usize {
    schema.merge(&Catalog { tables, ..Catalog::default() }, &"n".parse().unwrap()).len()
}

fn kept(schema: &Schema, oid: u32, names: &[&str]) -> Option<Vec<String>> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let sent = Sent { names, ..Sent::default() };
    let layout =
        schema.table(oid).unwrap().layout_of(&sent, &schema.exclude, &"n".parse().unwrap())?;
    Some(layout.fields.into_iter().filter(|field| field.is_kept).map(|field| field.name).collect())
}

#[test]
fn two_tables_that_exist_never_share_their_keys() {
    let mut schema = Schema::default();
    assert_eq!(merge(&mut schema, vec![found(1, "a/b", &["id"])]), 0);
    assert_eq!(merge(&mut schema, vec![found(1, "old", &["id"]), found(2, "a/b", &["id"])]), 0);
    assert_eq!(merge(&mut schema, vec![found(1, "old", &["id"]), found(3, "a/b", &["id"])]), 1);
    let directories: Vec<&str> =
        schema.tables.iter().map(|table| table.directory.as_str()).collect();
    assert_eq!(directories, ["s.a%2Fb", "s.a%2Fb~2", "s.a%2Fb~2"]);
    let before = schema.clone();
    assert_eq!(merge(&mut schema, vec![found(1, "old", &["id"]), found(3, "a/b", &["id"])]), 0);
    assert_eq!(schema, before);
}

#[test]
fn a_secret_column_stays_out_under_each_name() {
    let mut schema = Schema { exclude: ["t.secret".to_owned()].into(), ..Schema::default() };
    merge(&mut schema, vec![found(1, "t", &["id", "secret", "note"])]);
    merge(&mut schema, vec![found(1, "u", &["key", "third", "note"])]);
    assert_eq!(
        kept(&schema, 1, &["id", "secret", "note", "brief"]).unwrap(),
        ["id", "note", "brief"]
    );
    assert_eq!(kept(&schema, 1, &["id", "second", "note"]).unwrap(), ["id", "note"]);
    assert_eq!(kept(&schema, 1, &["key", "third", "note"]).unwrap(), ["key", "note"]);
    assert_eq!(kept(&schema, 1, &["unknown", "third", "note"]).unwrap(), ["unknown", "note"]);
    assert_eq!(kept(&schema, 1, &["third", "note"]), None);
    merge(&mut schema, vec![found(2, "u", &["key", "", "third"])]);
    assert_eq!(kept(&schema, 2, &["key", "third"]).unwrap(), ["key"]);
}

fn started_again(before: &[&str], after: &[&str]) -> Schema {
    let mut schema = Schema { exclude: ["t.secret".to_owned()].into(), ..Schema::default() };
    merge(&mut schema, vec![found(1, "t", before)]);
    schema.start_again();
    merge(&mut schema, vec![found(2, "t", after)]);
    schema
}

#[test]
fn a_copy_waits_while_a_secret_may_have_another_name() {
    let waits = |after: &[&str]| {
        !started_again(&["id", "secret", "note"], after).table(2).unwrap().wants_copy()
    };
    assert!(waits(&["id", "hash", "note"]) && waits(&["id", "note"]));
    assert!(waits(&["id", "hash", "note", "secret"]));
    assert!(!waits(&["id", "note", "secret"]) && !waits(&["id", "secret", "note", "more"]));
    let mut schema = started_again(&["id", "secret"], &["id", "hash"]);
    schema.exclude.insert("t.hash".to_owned());
    merge(&mut schema, vec![found(2, "t", &["id", "hash"])]);
    let table = schema.table(2).unwrap();
    assert!(table.wants_copy() && !table.work.purges);
    assert_eq!(kept(&schema, 2, &["id", "hash"]).unwrap(), ["id"]);
}

#[test]
fn a_secret_cannot_borrow_the_name_of_another_column() {
    let mut schema = Schema { exclude: ["t.secret".to_owned()].into(), ..Schema::default() };
    merge(&mut schema, vec![found(1, "t", &["id", "secret", "note"])]);
    assert_eq!(kept(&schema, 1, &["id", "note", "secret"]).unwrap(), ["id"]);
    merge(&mut schema, vec![found(1, "t", &["id", "hash", ""])]);
    assert_eq!(kept(&schema, 1, &["id", "note"]).unwrap(), ["id"]);
}

#[test]
fn only_a_type_that_may_change_the_text_migrates() {
    for (old, new, migrates) in [
        ("integer", "bigint", false),
        ("character varying(20)", "text", false),
        ("numeric", "numeric(8,2)", true),
        ("numeric(8,2)", "numeric(12,2)", false),
        ("numeric(8,2)", "numeric(12,3)", true),
        ("numeric(8,2)", "numeric", false),
        ("timestamp(3)", "timestamp", false),
        ("timestamp", "timestamp(3)", true),
        ("text", "jsonb", true),
    ] {
        let with_kind = |kind: &str| {
            let mut table = found(1, "t", &["id", "value"]);
            kind.clone_into(&mut table.columns[1].kind);
            table.columns[1].type_id = match kind {
                "integer" => (23, -1),
                "bigint" => (20, -1),
                "character varying(20)" => (1_043, 24),
                "text" => (25, -1),
                "numeric" => (1_700, -1),
                "numeric(8,2)" => (1_700, 524_294),
                "numeric(12,2)" => (1_700, 786_438),
                "numeric(12,3)" => (1_700, 786_439),
                "timestamp" => (1_114, -1),
                "timestamp(3)" => (1_114, 3),
                _ => (3_802, -1),
            };
            vec![table]
        };
        let mut schema = Schema::default();
        merge(&mut schema, with_kind(old));
        schema.tables[0].is_copied = true;
        assert_eq!(merge(&mut schema, with_kind(new)), 0);
        assert_eq!(schema.tables[0].wants_copy(), migrates, "{old} to {new}");
    }
}

#[test]
fn a_table_that_is_renamed_during_a_gap_keeps_its_secret() {
    // With the same OID, and with another one as after a dump.
    for oid in [1, 2] {
        let renamed = |columns: &[&str]| {
            let mut schema =
                Schema { exclude: ["t.secret".to_owned()].into(), ..Schema::default() };
            merge(&mut schema, vec![found(1, "t", &["id", "secret"])]);
            schema.start_again();
            merge(&mut schema, vec![found(oid, "u", columns)]);
            schema
        };
        assert_eq!(kept(&renamed(&["id", "secret"]), oid, &["id", "secret"]).unwrap(), ["id"]);
        assert!(!renamed(&["id", "hash"]).table(oid).unwrap().wants_copy());
    }
}

#[test]
fn a_table_that_looks_like_one_with_a_secret_waits() {
    let users = || found(1, "t", &["id", "secret", "note"]);
    let mut schema = Schema { exclude: ["t.secret".to_owned()].into(), ..Schema::default() };
    merge(&mut schema, vec![users()]);
    schema.tables[0].is_copied = true;
    let others =
        [found(2, "shadow", &["id", "secret", "note"]), found(3, "other", &["key", "secret"])];
    merge(&mut schema, [users()].into_iter().chain(others).collect());
    assert!(!schema.table(2).unwrap().wants_copy() && schema.table(3).unwrap().wants_copy());
    schema.give_up("s.shadow.secret");
    assert!(schema.table(2).unwrap().wants_copy());
}

/// Each value differs from its default, so a field that either side renames is missed here.
#[test]
fn nodes_and_commands_read_what_the_connector_writes() {
    let mut schema = Schema::default();
    merge(&mut schema, vec![found(1, "t", &["id", "customer", "note"])]);
    merge(&mut schema, vec![found(1, "t", &["id", "buyer"])]);
    let table = &mut schema.tables[0];
    table.catalog.is_partitioned = true;
    table.columns[1].missing = Some("17".to_owned());
    (table.work.replaces, table.work.was_rekeyed) = (vec!["s.former".to_owned()], true);

    let written = serde_json::to_vec(&schema).unwrap();
    let read = scribe_client::schema::Schema::parse(&written).unwrap();
    let [table] = &read.tables[..] else { panic!("{read:?}") };
    assert_eq!([&table.directory, &table.catalog.schema, &table.catalog.name], ["s.t", "s", "t"]);
    assert!(table.catalog.is_partitioned && table.lineage.was_rekeyed);
    assert_eq!(table.lineage.replaces, ["s.former"]);
    let [_, renamed, dropped] = &table.columns[..] else { panic!("{table:?}") };
    assert_eq!(renamed.names, ["buyer", "customer"]);
    assert_eq!(renamed.missing.as_deref(), Some("17"));
    assert!(dropped.is_dropped && !renamed.is_dropped);
}
