//! Files that can be misread: each gives the right entries, or a refusal that names the cause.

use std::fs;
use std::io::{self, Read as _, Write as _};

use super::{blocks, by, convert, csv, entries, journal, refused, testdata};
use crate::error::Result;
use crate::input::{Document, Text, hint, may_be_cut_off};
use crate::rows::{self, Mapping, Options, Order};
use crate::{Summary, qldb, shell_word, stores};

fn csv_with(input: &str, mapping: &Mapping, set: impl FnOnce(&mut Options)) -> Result<String> {
    let mut options = Options::default();
    set(&mut options);
    convert(|into| rows::csv(&mut input.as_bytes(), mapping, &options, into))
}

fn jsonl(input: &str, mapping: &Mapping) -> Result<String> {
    convert(|into| rows::jsonl(&mut input.as_bytes(), mapping, &Default::default(), into))
}

fn with_meta(name: &str, field: &str) -> Mapping {
    Mapping { metadata: vec![(name.into(), field.into())], ..by("{id}") }
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut compressed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    compressed.write_all(bytes).unwrap();
    compressed.finish().unwrap()
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn each_way_to_save_a_text_gives_the_same() {
    let text = "id,v\n1,é🦀\n";
    for saved in [
        utf16(&format!("\u{feff}{text}"), u16::to_le_bytes),
        utf16(&format!("\u{feff}{text}"), u16::to_be_bytes),
        utf16(&format!("\u{feff}{text}").replace('\n', "\r\n"), u16::to_le_bytes),
        text.replace('\n', "\r").into(),
        [gzip(&text.as_bytes()[..3]), gzip(&text.as_bytes()[3..])].concat(),
        gzip(&utf16(&format!("\u{feff}{text}"), u16::to_be_bytes)),
    ] {
        assert_eq!(csv(&saved).unwrap(), csv(text).unwrap());
        assert_eq!(Document::read(&saved[..], 100).unwrap().into_string().unwrap(), text);
    }
    let compressed = gzip(text.as_bytes());
    for end in 2..compressed.len() {
        refused(csv(&compressed[..end]), "gzip");
    }
    refused(csv(b"\xd0\xcf\x11\xe0\xa1\xb1"), "Excel");
}

#[test]
fn an_encoding_is_named_and_never_guessed() {
    let read = |bytes: &[u8], name: &str| {
        let mut text = String::new();
        Text::open(bytes, name.parse().ok())?.read_to_string(&mut text).map(|_| text)
    };
    assert!(csv(b"id\n\xe9\n").unwrap_err().may_have_other_encoding());
    assert!(csv(b"id\n\xe9\n").unwrap_err().hint.unwrap().contains("--encoding"));
    assert_eq!(read(b"caf\xe9 \x80", "windows-1252").unwrap(), "café €");
    assert_eq!(read(b"\xcc\xe8\xf0", "cp1251").unwrap(), "Мир");
    // These two bytes are also the UTF-8 of another letter.
    assert_eq!(read(b"NESCAF\xc9\xae", "latin-1").unwrap(), "NESCAFÉ®");
    assert_eq!(read("\u{feff}café".as_bytes(), "latin-1").unwrap(), "café");

    let unmarked = utf16("id\né\n", u16::to_le_bytes);
    assert!(csv(&unmarked).unwrap_err().may_have_other_encoding());
    assert!(csv(&unmarked).unwrap_err().hint.unwrap().contains("--encoding utf-16le"));
    assert_eq!(read(&unmarked, "utf-16le").unwrap(), "id\né\n");

    let wrong = read(b"a\nb\n\x82\n\x82\xa0\n", "shift_jis").unwrap_err();
    assert_eq!(wrong.to_string(), "text must be Shift_JIS, found other bytes in line 3");
    assert!(hint(&wrong).unwrap().contains("--encoding") && !may_be_cut_off(&wrong));
    assert!(may_be_cut_off(&read(b"a\n\x82", "shift_jis").unwrap_err()));
}

#[test]
fn a_small_file_has_a_limit() {
    let too_large =
        |read: io::Result<Document>| read.unwrap_err().kind() == io::ErrorKind::FileTooLarge;
    assert!(too_large(Document::read(io::repeat(0), 100)));
    assert!(too_large(Document::read(&gzip(&[b'a'; 101])[..], 100)));
    assert_eq!(Document::read(&[b'a'; 100][..], 100).unwrap().bytes.len(), 100);
}

#[test]
fn different_fields_never_share_a_key() {
    let input = "a,b\nx/y,z\nx,y/z\n";
    refused(csv_with(input, &by("{a}/{b}"), |_| {}), "line 3: different records");
    assert_eq!(entries(csv_with(input, &by("{a}:{b}"), |_| {})).len(), 2);
    refused(csv("id\n\"4,00638E+12\"\n"), "rounded");
}

#[test]
fn an_older_row_never_becomes_the_latest() {
    let mapping = Mapping { value: Some("v".into()), ..with_meta("time", "at") };
    let file = |first: &str, second: &str| format!("id;at;v\n1;{first};first\n1;{second};second\n");
    for (new, old) in [
        ("2024-03-01T09:00:00Z", "2024-03-01T09:30:00+01:00"),
        ("01.04.2024", "02.03.2024"),
        ("01/13/2024 1:00 PM", "01/13/2024 11:00 AM"),
        ("1700000000", "999999999.5"),
    ] {
        refused(
            csv_with(&file(new, old), &mapping, |_| {}),
            "line 3: the rows of a key go from old to new",
        );
        assert_eq!(entries(csv_with(&file(old, new), &mapping, |_| {})), ["1=first", "1=second"]);
        let read =
            |order| entries(csv_with(&file(new, old), &mapping, |options| options.order = order));
        assert_eq!(read(Order::NewestFirst), ["1=second", "1=first"]);
        assert_eq!(read(Order::File), ["1=first", "1=second"]);
    }
    let ambiguous = file("02/01/2024", "01/02/2024");
    refused(csv_with(&ambiguous, &mapping, |_| {}), "if the month comes before the day");
    assert!(csv_with(&(ambiguous + "2;13/02/2024;x\n"), &mapping, |_| {}).is_ok());
    let falling = file("2024-03-02", "2024-03-02") + "2;2024-03-01;x\n";
    refused(csv_with(&falling, &mapping, |_| {}), "whose times fall");
}

#[test]
fn rows_that_are_no_data_are_left_out_or_refused() {
    let plain = entries(csv("id,v\n1,\"a,b\"\n"));
    for input in [
        "Sales, 2024\n\nid;v\n1;a,b\n",
        "Sales,\r\n,\r\nid,v\r\n--,---\r\n1,\"a,b\"",
        "id, v\n1, \"a,b\"\n",
    ] {
        assert_eq!(entries(csv(input.replace("Sales, ", "Sales "))), plain, "{input}");
    }
    for second in ["\u{feff}id,a,b", "b,id,a", "ID,A,B", "id,x,y"] {
        refused(csv(format!("id,a,b\n1,2,3\n{second}\n4,5,6\n")), "line 3: a file has one header");
    }
    refused(csv("id,v\n1,2\nTotal,2\n"), "line 3: expected data, found a row of totals");
    assert_eq!(
        entries(csv_with("id,v\nTotal,2\n", &by("{id}"), |options| options.all_rows = true)).len(),
        1
    );
}

#[test]
fn a_stray_quote_does_not_join_rows() {
    let input = "id\tv\n1\t\"Disk\n2\tFan\n3\tRack 19\"\n";
    refused(csv(input), "line 2: a field in quotes holds");
    let count = |quotes| {
        entries(csv_with(input, &by("{id}"), |options| options.quotes = Some(quotes))).len()
    };
    assert_eq!((count(false), count(true)), (3, 1));
}

#[test]
fn logs_convert_in_each_wrapping() {
    let (one, two) = (r#"{"id":1,"u":{"a.b":["}\""]}}"#, r#"{"id":2,"u":null}"#);
    let mapping = with_meta("Author", "u.a.b.0");
    let plain = jsonl(&format!("{one}\n{two}\n"), &mapping).unwrap();
    assert_eq!(plain.matches(r#""source-author":"}\"""#).count(), 1);
    for input in [
        format!("{one}\r{two}"),
        format!("[\r\n {one},\r\n {two}\r\n]"),
        format!("{{\"Records\": [{one},{two}]}}"),
    ] {
        assert_eq!(jsonl(&input, &mapping).unwrap(), plain);
        assert!(jsonl(&input[..input.len() - 1], &mapping).is_err());
    }
    let options = Options { records: Some("items".into()), ..Options::default() };
    let input = format!(r#"{{"n":2,"items":[{one},{two}],"next":null}}"#);
    assert_eq!(
        convert(|into| rows::jsonl(&mut input.as_bytes(), &mapping, &options, into)).unwrap(),
        plain
    );
    assert!(jsonl(&input, &mapping).unwrap_err().hint.unwrap().contains("--records items"));
    refused(jsonl(one, &with_meta("author", "u.name")), "expected the field `u.name`");
    refused(jsonl(one, &Mapping { deleted: Some("gone".into()), ..by("{id}") }), "`gone`");
    refused(jsonl(one, &by("{u}")), "`u` must be text or a number");
    refused(jsonl(one, &with_meta("a b", "id")), "the options name the metadata");
    refused(jsonl("{\"id\":1\n2}", &by("{id}")), "line 1: expected one JSON object");
}

#[test]
fn entries_fit_a_header_and_a_bulk_line() {
    let output = jsonl(r#"{"id":1,"by":" desk "}"#, &with_meta("author", "by")).unwrap();
    assert!(output.contains(r#""source-author":"desk""#));
    let mapping = Mapping { value: Some("v".into()), base64: true, ..by("{id}") };
    let input = format!(r#"{{"id":1,"v":"{}"}}"#, "AQEB".repeat(1_900_000));
    assert!(jsonl(&input, &mapping).unwrap().len() < 8 << 20);
}

#[test]
fn only_a_string_is_base64() {
    let mapping = Mapping { value: Some("v".into()), base64: true, ..by("{id}") };
    refused(jsonl(r#"{"id":1,"v":1234}"#, &mapping), "must be a string");
    refused(jsonl(r#"{"id":1,"v":true}"#, &mapping), "must be a string");
}

#[test]
fn a_snapshot_has_each_key_once_and_its_values() {
    let consul = |input: &str, namespaces| {
        let options = stores::Options { namespaces, ..stores::Options::default() };
        convert(|into| stores::consul(&mut input.as_bytes(), options, into))
    };
    let two = r#"[{"key":"k","value":"MQ==","namespace":"a"},{"key":"k","value":"Mg==","namespace":"b"}]"#;
    refused(consul(two, false), "different namespaces");
    assert_eq!(entries(consul(two, true)), ["default/a/k=1", "default/b/k=2"]);
    refused(consul(&two.replace("\"b\"", "\"a\""), false), "each key once");
    refused(consul(r#"[{"key":"k"}]"#, false), "`value`");
    let etcd = |input: &str, empty_values| {
        let options = stores::Options { empty_values, ..stores::Options::default() };
        convert(|into| stores::etcd(&mut input.as_bytes(), options, into))
    };
    let keys_only = r#"{"kvs":[{"key":"YQ=="}],"count":1}"#;
    refused(etcd(keys_only, false), "found none for any");
    assert_eq!(entries(etcd(keys_only, true)), ["a="]);
    refused(etcd(&keys_only.replace(":1", ":2"), true), "found 1 of 2");
}

#[test]
fn a_qldb_table_that_was_made_again_stays_apart() {
    let (before, after) = blocks()
        .rsplit_once("tableId:\"table\"")
        .map(|(a, b)| (a.to_owned(), b.to_owned()))
        .unwrap();
    let again = format!("{before}tableId:\"second\"{after}");
    let options = qldb::Options { chain_only: true, ..Default::default() };
    refused(journal("a.ion", &again, options), "the table ids `table` and `second`");
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.ion");
    fs::write(&path, again).unwrap();
    let options = qldb::Options { table_ids: true, ..options };
    let output = convert(|into| qldb::convert(&[path], options, into)).unwrap();
    assert!(output.contains("Accounts/table/ann") && output.contains("Accounts/second/ann"));
    assert!(output.contains(r#"\"dropped\":true"#));
}

#[test]
fn a_qldb_export_is_found_below_a_directory() {
    let run = |path| convert(|into| qldb::convert(&[path], qldb::Options::default(), into));
    assert!(run(testdata("")).unwrap_err().message.contains("json/"));
    let directory = tempfile::tempdir().unwrap();
    let inner = directory.path().join("prefix");
    fs::create_dir(&inner).unwrap();
    fs::write(inner.join("a.ion"), blocks()).unwrap();
    fs::write(inner.join("e.completed.manifest"), r#"{keys:["a.ion"]}"#).unwrap();
    fs::write(inner.join("._e.completed.manifest"), [0, 5]).unwrap();
    assert_eq!(entries(run(directory.path().to_owned())).len(), 3);
}

#[test]
fn the_summary_counts_keys_and_finds_the_times() {
    let mut summary = Summary::default();
    for (key, deleted, time) in
        [("a", false, "02.01.2024"), ("b", false, "01.02.2024"), ("a", true, "01.01.2024")]
    {
        summary.add(key.as_bytes(), deleted, time).unwrap();
    }
    assert_eq!(
        summary.to_string(),
        "3 records, 2 keys, 1 keys with several versions, 1 deletions; from 01.01.2024 to 01.02.2024"
    );
    assert!(
        summary.is_older(b"b", "02.02.2024").unwrap()
            && !summary.is_older(b"b", "01.02.2024").unwrap()
    );
}

#[test]
fn a_word_survives_a_shell() {
    for word in ["", "a b", "it's", "$(x)>y", "[a]*", "~", "é\n"] {
        let command = format!("printf %s. {}", shell_word(word));
        let said = std::process::Command::new("sh").args(["-c", &command]).output().unwrap();
        assert_eq!(said.stdout, format!("{word}.").as_bytes());
    }
}

#[test]
fn a_qldb_export_is_read_in_a_named_encoding() {
    let options = qldb::Options { chain_only: true, ..Default::default() };
    let text = blocks().replace("Accounts", "Büro");
    let (western, ..) = encoding_rs::WINDOWS_1252.encode(&text);
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, western).unwrap();
    let with = |encoding| {
        let options = qldb::Options { encoding, ..options };
        convert(|into| qldb::convert(&[file.path().to_owned()], options, into))
    };
    refused(with(None), "must be UTF-8");
    assert!(with("windows-1252".parse().ok()).unwrap().contains("Büro/ann"));
}

#[test]
fn a_word_for_no_value_is_no_key() {
    for word in ["NULL", "\\N", "#N/A"] {
        let input = format!("id,v\n{word},1\n{word},2\n");
        refused(csv(&input), "which stands for none");
        let taken = csv_with(&input, &by("{id}"), |options| options.all_rows = true);
        assert_eq!(entries(taken).len(), 2);
    }
}
