//! Each source from bytes to bulk lines. `tests/interop/importers` does the same with real servers.

mod checks;
mod replay;

use std::fs;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::error::Result;
use crate::ion::Reader;
use crate::rows::{self, Mapping, Template};
use crate::{Checker, Conversion, ErrorKind, postgres, qldb, stores, text};

const AUDIT: &str = r#"event_id,schema_name,table_name,action_tstamp_clk,action,row_data,changed_fields
1,s,t,noon,I,"""id""=>""a/b"", ""v""=>NULL",
2,s,t,noon,U,"""id""=>""a/b"", ""v""=>NULL","""id""=>""2"", ""v""=>""\"""""
3,s,tt,noon,I,"{""id"": 1.0}",
4,s,t,noon,T,,
"#;
const ETCD: &str = r#"{"header":{"revision":9},"kvs":[{"key":"YQ==","mod_revision":9},{"key":"Yg==","value":"MQ=="}],"count":2}"#;

fn convert(read: impl FnOnce(&mut Conversion) -> Result<()>) -> Result<String> {
    let (mut conversion, mut output) = (Conversion::new(String::new(), None)?, Vec::new());
    read(&mut conversion)?;
    conversion.print("2030-01-02", &mut output)?;
    Ok(String::from_utf8(output).unwrap())
}

/// The source's entries as `key=value`.
fn entries(output: Result<String>) -> Vec<String> {
    let show = |line| {
        let line: Value = serde_json::from_str(line).unwrap();
        format!("{}={}", line["key"].as_str().unwrap(), line["value"].as_str().unwrap_or("deleted"))
    };
    let output = output.unwrap();
    output.lines().map(show).filter(|entry| !entry.starts_with("import/")).collect()
}

#[track_caller]
fn refused(output: Result<String>, message: &str) -> ErrorKind {
    let error = output.unwrap_err();
    assert!(error.message.contains(message), "{error}");
    error.kind
}

fn by(key: &str) -> Mapping {
    Mapping {
        key: key.parse().unwrap(),
        value: None,
        base64: false,
        deleted: None,
        metadata: Vec::new(),
    }
}

fn csv(input: impl AsRef<[u8]>) -> Result<String> {
    convert(|into| rows::csv(&mut input.as_ref(), &by("{id}"), &Default::default(), into))
}

fn testdata(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/qldb").join(name)
}

fn blocks() -> String {
    fs::read_to_string(testdata("ion/2024/03/01/09/strand.0-2.ion")).unwrap()
}

fn journal(name: &str, text: &str, options: qldb::Options) -> Result<String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(name);
    fs::write(&path, text).unwrap();
    convert(|into| qldb::convert(&[path], options, into))
}

#[test]
fn spreadsheet_dialects_give_the_same_entries() {
    for input in [
        "id,v\n007,\"a,\"\"b\"\"\nc\"",
        "\u{feff}\"id\";\"v\";\r\n\"007\";\"a,\"\"b\"\"\nc\";\r\n;;\r\n",
        "sep=:\r\nid:v\r\n007:\"a,\"\"b\"\"\nc\"\r\n",
        "id\tv\r\r007\t\"a,\"\"b\"\"\nc\"\r",
    ] {
        assert_eq!(entries(csv(input)), [r#"007={"id":"007","v":"a,\"b\"\nc"}"#], "{input}");
    }
    let long = "id,v\r\n".to_owned() + &format!("\"1\",\"{}\"\r\n", "x\"\"".repeat(512)).repeat(50);
    let mut bytewise = BufReader::with_capacity(1, long.as_bytes());
    assert_eq!(
        convert(|into| rows::csv(&mut bytewise, &by("{id}"), &Default::default(), into)).unwrap(),
        csv(&long).unwrap()
    );
}

#[test]
fn header_and_first_row_fix_the_columns() {
    for (text, row_key, object, note) in [
        ("id,v\n1,a,,\n", "", r#"{"id":"1","v":"a"}"#, ""),
        ("id,v,\n1,a\n", "", r#"{"id":"1","v":"a"}"#, ""),
        ("v,v,v_2\na,b,c\n", "", r#"{"v":"a","v_3":"b","v_2":"c"}"#, "column 2 is stored as `v_3`"),
        (",v\n1,a\n", "", r#"{"column_1":"1","v":"a"}"#, "column 1 has no name"),
        (
            "Account,7\nBalance,9\n\nid,v,w\n1,a,b\n",
            "id",
            r#"{"id":"1","v":"a","w":"b"}"#,
            "3 lines above",
        ),
    ] {
        let (input, row_key) = (
            &mut text.as_bytes(),
            Vec::from_iter(row_key.split_terminator(',').map(str::to_owned)),
        );
        let mut objects =
            rows::CsvObjects::open(input, &Default::default(), &row_key, true).unwrap();
        assert_eq!(objects.read().unwrap().unwrap(), object);
        let notes = objects.take_notes().concat();
        assert!(notes.contains(note) && notes.is_empty() == note.is_empty(), "{text}: {notes}");
    }
}

#[test]
fn wrong_csv_is_refused_with_its_line() {
    refused(csv("id,v\r\n1,\"a\r\nb\"\r\n\r\n2\r\n"), "line 5: a row has as many fields");
    refused(csv("id,v\n1,\"a\n2,b\n"), "line 2: a field in quotes");
    refused(csv("id,v\n1,\"a\n2,\"b\"\n"), "line 2: a field in quotes");
    refused(csv("id,v\n1,\"a\"\""), "line 2: a field in quotes");
    refused(csv("id,v\n,a\n"), "line 2: `id` is in the key");
    refused(csv("id,\n1,\n2,3\n"), "line 3: a column with values needs a name");
    refused(csv("id,v\n1,a,\n2,b\n"), "line 3: a row has as many fields");
    refused(csv("id,v\n1,a,b\n"), "line 2: a row has as many fields");
    refused(csv("id,Task Category\n1,a\n2,b,c\n"), "line 3: a row has as many fields");
    refused(csv("id\n1\nid\n"), "line 3: a file has one header");
    refused(csv("ID,v\n1,2\n"), "found `ID`, `v`");
    refused(csv("id,a;b\n"), "one delimiter");
    refused(csv("id\n"), "found none");
    refused(csv(b"id\n\xe9\n"), "line 2: text must be UTF-8");
    refused(csv(b"\xff\xfei\0d"), "UTF-16");
    for template in ["id", "{}", "{a", "a}{b}", "{a}}"] {
        assert!(template.parse::<Template>().is_err(), "{template}");
    }
}

#[test]
fn json_numbers_keep_their_digits() {
    let line = r#"{"z":1.10,"a":{"id":123456789012345678901234567890},"gone":true,"e":1E400}"#;
    let run = |mapping| {
        convert(|into| rows::jsonl(&mut line.as_bytes(), &mapping, &Default::default(), into))
    };
    assert_eq!(entries(run(by("{a.id}"))), [format!("123456789012345678901234567890={line}")]);
    let mapping = Mapping { value: Some("z".into()), deleted: Some("gone".into()), ..by("{e}") };
    assert_eq!(entries(run(mapping)), ["1E400=1.10", "1E400=deleted"]);
}

#[test]
#[ignore = "large: `.ci/run large` runs it"]
fn limits_stop_endless_input() {
    let endless = |byte| BufReader::new(io::repeat(byte));
    refused(
        convert(|into| rows::jsonl(&mut endless(b'a'), &by("{id}"), &Default::default(), into)),
        "a record has at most",
    );
    refused(
        convert(|into| rows::csv(&mut endless(b'a'), &by("{id}"), &Default::default(), into)),
        "a record has at most",
    );
    refused(
        convert(|into| rows::csv(&mut endless(b','), &by("{id}"), &Default::default(), into)),
        "16384 fields",
    );
    refused(
        convert(|into| stores::consul(&mut endless(b'['), Default::default(), into)),
        "200 deep",
    );
    refused(csv(format!("id\n{}", "k".repeat(1_025))), "found 1025");
    refused(csv(format!("id,v\n1,{}", "v".repeat(crate::VALUE_LENGTH_MAX))), "a value has at most");
}

#[test]
fn checker_notices_every_cut_and_a_change() {
    let accepted = |text: &str| {
        let mut checker = Checker::recognize(text.as_bytes()).unwrap();
        text.lines().all(|line| checker.add(line.as_bytes()).is_ok()) && checker.finish().is_ok()
    };
    let output = csv("id\nann\nbob\n").unwrap();
    assert!(accepted(&output) && accepted(&format!("{output}\n")));
    assert!((output.find('\n').unwrap()..output.len() - 1).all(|end| !accepted(&output[..end])));
    assert!(!accepted(&output.replace("bob", "eve")));
    assert!(!accepted(&output.repeat(2)));
    let (rest, last) = output.trim_end().rsplit_once('\n').unwrap();
    assert!(!accepted(&format!("{rest}\n\n{last}")));
    assert_ne!(output.lines().next(), csv("id\nann\neve\n").unwrap().lines().next());
}

#[test]
fn audit_rows_follow_a_new_primary_key_and_truncate() {
    let run = |input: &str, keys: &[String]| {
        let options = postgres::Options { primary_keys: keys.to_vec(), ..Default::default() };
        convert(|into| postgres::convert(&mut input.as_bytes(), &options, into))
    };
    let old = r#"s.t/a%2Fb={"id":"a/b","v":null}"#;
    assert_eq!(
        entries(run(AUDIT, &[])),
        [
            old,
            old,
            "s.t/a%2Fb=deleted",
            r#"s.t/2={"id":"2","v":"\""}"#,
            r#"s.tt/1.0={"id":1.0}"#,
            r#"s.t={"statement":""}"#,
            "s.t/2=null",
            "s.t/2=deleted"
        ]
    );
    refused(run(&AUDIT.replace("\n3,", "\n2,"), &[]), "line 4: `event_id` must rise");
    refused(run(AUDIT, &["tt=no".into()]), "line 4: `s.tt`: expected the field `no`");
}

#[test]
fn incomplete_etcd_export_is_refused() {
    let run =
        |input: &str| convert(|into| stores::etcd(&mut input.as_bytes(), Default::default(), into));
    assert_eq!(entries(run(ETCD)), ["a=", "b=1"]);
    assert!((0..ETCD.len()).all(|end| run(&ETCD[..end]).is_err()));
    refused(run(&ETCD.replace("\"count\"", "\"more\":true,\"count\"")), "all its keys");
    refused(run(&ETCD.repeat(2)), "expected the end");
}

#[test]
fn ion_hashes_match_amazons_library() {
    for line in fs::read_to_string(testdata("ion-hashes.txt")).unwrap().lines() {
        let (hash, ion) = line.split_once(' ').unwrap();
        let value = Reader::new(&mut ion.as_bytes()).unwrap().read().unwrap();
        assert_eq!(text::to_base64(&value.hash()), hash, "{ion}");
        serde_json::from_str::<Value>(&value.to_json()).expect(ion);
    }
}

#[test]
fn qldb_exports_agree_and_say_what_was_verified() {
    let run =
        |form| convert(|into| qldb::convert(&[testdata(form)], qldb::Options::default(), into));
    assert!(run("ion").unwrap().contains(r#"documents_verified\":true"#));
    assert!(run("json").unwrap().contains(r#"documents_verified\":false"#));
    let found = entries(run("ion"));
    assert_eq!(found, entries(run("json")));
    assert!(found[2].contains(r#""Ann Müller","balance":12345678901234567890.10,"#));
    assert_eq!(found[3..], ["Accounts/redacted=null", "Accounts/bob=null", "Accounts/bob=deleted"]);
    let options = qldb::Options { ion: true, chain_only: true, ..Default::default() };
    let changed = journal("a.ion", &blocks().replace("Bob", "Rob"), options).unwrap();
    assert!(
        changed.contains(r#"{name:\"Rob\"}"#) && changed.contains(r#"documents_verified\":false"#)
    );
}

#[test]
fn changed_qldb_export_fails_verification() {
    let good = blocks();
    let lines: Vec<_> = good.lines().collect();
    let change_last = |before: &str| {
        let at = good.rfind(before).unwrap() + before.len();
        format!("{}AAAA{}", &good[..at], &good[at + 4..])
    };
    for (text, message) in [
        (change_last("previousBlockHash:{{"), "line 3: block 2: `previousBlockHash`"),
        (change_last("blockHash:{{"), "`blockHash`"),
        (change_last("{{}},{{"), "`entriesHash`"),
        (change_last("revisions:[{hash:{{"), "`revisions`"),
        (good.replace("90.250", "90.25"), "block 1: document ann"),
        (good.replace(",data:{name:\"Bob\"}", ""), "document bob"),
        (good.replace("Accounts", "Others"), "`transactionInfo`"),
        ([lines[0], lines[2]].concat(), "found 2 after 0"),
        (lines[..2].concat(), "found 0 to 1"),
    ] {
        let output = journal("strand.0-2.ion", &text, qldb::Options::default());
        assert_eq!(refused(output, message), ErrorKind::Verification);
    }
}

#[test]
fn manifest_names_existing_files_below_it() {
    let run = |text| journal("a.completed.manifest", text, qldb::Options::default());
    refused(run(r#"{keys:["../a.ion"]}"#), "below its directory");
    refused(run(r#"{keys:["/etc/passwd"]}"#), "no such file");
}

#[test]
fn changed_bytes_never_panic() {
    let vectors = fs::read_to_string(testdata("ion-hashes.txt")).unwrap();
    let mut conversion = Conversion::new(String::new(), None).unwrap();
    for seed in vectors.lines().map(|line| &line[45..]).chain([AUDIT, ETCD]) {
        for (at, byte) in
            (0..seed.len()).flat_map(|at| b"\"\\{:,.-09Td\n\xff".map(|byte| (at, byte)))
        {
            let mut input = seed.as_bytes().to_vec();
            input[at] = byte;
            for input in [&input[..], &input[..=at]] {
                if seed == AUDIT {
                    let _ = postgres::convert(&mut &*input, &Default::default(), &mut conversion);
                } else if let Ok(value) =
                    Reader::new(&mut &*input).and_then(|mut reader| reader.read())
                {
                    value.hash();
                    serde_json::value::RawValue::from_string(value.to_json()).unwrap();
                }
            }
        }
    }
}
