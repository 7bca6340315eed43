//! What an index reads out of a value. The expected texts and times are written by hand.

use scribe_proof::field_index::Rule;

use super::*;

const INDEX_SALT: [u8; 16] = [5; 16];
const SALT: [u8; 16] = [7; 16];
const LEAF_MS: u64 = 1_780_000_000_000;
/// 2026-03-01T00:00:00Z
const MARCH: u64 = 1_772_323_200_000;

/// The record by the format's description, without the library.
fn record(text: Option<&str>, time_ms: Option<u64>) -> String {
    let cut = |parts: &[&[u8]]| sha256(&parts.concat()).0[..16].to_vec();
    let tag =
        text.map_or(vec![0; 16], |text| cut(&[b"scribe/index/v1\n", &INDEX_SALT, text.as_bytes()]));
    let (time, blind) =
        (time_ms.unwrap_or(LEAF_MS).to_be_bytes(), cut(&[b"scribe/blind/v1\n", &SALT]));
    hex(&[&[2, 0, 0, 0, 40], &tag[..], &time, &blind, &9_u64.to_be_bytes(), &[1]].concat())
}

fn case(field: &str, value: &[u8], text: Option<&str>, time_ms: Option<u64>) -> Value {
    let mut case = json!({
        "name": format!("{field} of {:.90}", String::from_utf8_lossy(value)), "valid": text.is_some(),
        "index_salt": hex(&INDEX_SALT), "field": field, "time_field": "t", "value": hex(value), "salt": hex(&SALT),
        "leaf_index": 9, "leaf_ms": LEAF_MS, "text": text, "time_ms": time_ms, "record": record(text, time_ms),
    });
    if text.is_none() {
        (case["reason"], case["error"]) =
            ("the value is not readable".into(), "not readable".into());
    }
    case
}

pub(crate) fn field_cases() -> Vec<Value> {
    let nested = |depth: usize| {
        format!(r#"{{"a":1,"b":{}{}}}"#, "[".repeat(depth - 1), "]".repeat(depth - 1))
    };
    let (deep, too_deep) = (nested(128), nested(129));
    let readable = [
        ("a", r#"{"a":"x"}"#, "x"),
        ("a", " \t\r\n{ \"a\" : \"\" } \n", ""),
        ("a.b", r#"{"b":1,"a":{"a":2,"b":3}}"#, "3"),
        ("a", r#"{"a":17.0}"#, "17.0"),
        ("a", r#"{"a":-0E+07}"#, "-0E+07"),
        ("a", r#"{"a":123456789012345678901234567890}"#, "123456789012345678901234567890"),
        ("a", r#"{"a":true}"#, "true"),
        ("a", r#"{"a":false}"#, "false"),
        ("a", r#"{"\u0061":"\"\\\/\b\f\n\r\t\u0000\u00E9é"}"#, "\"\\/\u{8}\u{c}\n\r\t\0éé"),
        (
            "a",
            r#"{"a":"\ud83d\ude00 \ud83d \ude00 \ud83d\ud83d\ude00 \ud83d\\ude00"}"#,
            "😀 \u{fffd} \u{fffd} \u{fffd}😀 \u{fffd}\\ude00",
        ),
        ("a", "{\"a\":\"\u{7f}\u{2028}\u{feff}\"}", "\u{7f}\u{2028}\u{feff}"),
        ("/a.b/c~1d~0~01", r#"{"a.b":{"c/d~~1":"x"}}"#, "x"),
        ("/", r#"{"":"x"}"#, "x"),
        ("a.1", r#"{"a":["x","y"]}"#, "y"),
        ("0", r#"["x"]"#, "x"),
        ("a.01", r#"{"a":{"01":"x"}}"#, "x"),
        ("__proto__", r#"{"__proto__":"x"}"#, "x"),
        ("a", r#"{"b":1,"b":2,"c":{"a":1,"a":2},"a":"x"}"#, "x"),
        ("a", &deep, "1"),
    ];
    let unreadable = [
        ("a", ""),
        ("a", "text"),
        ("a", r#""a""#),
        ("a", "{}"),
        ("a", r#"{"A":1}"#),
        ("a", r#"{"a":null}"#),
        ("a", r#"{"a":[1]}"#),
        ("a", r#"{"a":{}}"#),
        ("a", r#"{"a":1,"a":1}"#),
        ("a", r#"{"a":1,"\u0061":2}"#),
        ("a.b", r#"{"a":{"b":1},"a":2}"#),
        ("a.b", r#"{"a.b":1}"#),
        ("a.01", r#"{"a":[1,2]}"#),
        ("a.2", r#"{"a":[1,2]}"#),
        ("a", r#"{"a":1,"t":1,"t":2}"#),
        ("a", r#"{"a":1} {}"#),
        ("a", r#"{"a":1,}"#),
        ("a", r#"{,"a":1}"#),
        ("a", r#"{"a":1"#),
        ("a", r#"{"a":01}"#),
        ("a", r#"{"a":1.}"#),
        ("a", r#"{"a":+1}"#),
        ("a", r#"{"a":1e}"#),
        ("a", r#"{"a":-}"#),
        ("a", r#"{"a":1,"b":NaN}"#),
        ("a", r#"{"a":1,"b":[1,]}"#),
        ("a", r#"{"a":1,"b":"\x"}"#),
        ("a", r#"{"a":1,"b":"\u+123"}"#),
        ("a", "{\"a\":\"\t\"}"),
        ("a", r#"{"a":truer}"#),
        ("a", "\u{feff}{\"a\":1}"),
        ("a", "{\"a\":1}\u{c}"),
        ("a", &too_deep),
        ("constructor", "{}"),
    ];
    let times = [
        ("2026-03-01T00:00:00Z", Some(MARCH)),
        ("2026-03-01t00:00:00.5z", Some(MARCH + 500)),
        ("2026-03-01T00:00:00.123999999999999999999Z", Some(MARCH + 123)),
        ("2026-03-01T05:30:00+05:30", Some(MARCH)),
        ("2026-02-28T16:00:00-0800", Some(MARCH)),
        ("2026-03-01 01:00:00.01+01", Some(MARCH + 10)),
        ("2026-02-28T23:59:60Z", Some(MARCH)),
        ("\\u0032026-03-01T00:00:00Z", Some(MARCH)),
        ("2024-02-29T00:00:00Z", Some(1_709_164_800_000)),
        ("1970-01-01T00:00:00Z", Some(0)),
        ("9999-12-31T23:59:59-23:59", Some(253_402_387_139_000)),
    ];
    let no_times = [
        "2026-03-01T00:00:00",
        "2026-03-01",
        "2026-02-29T00:00:00Z",
        "2100-02-29T00:00:00Z",
        "2026-00-01T00:00:00Z",
        "2026-13-01T00:00:00Z",
        "2026-03-00T00:00:00Z",
        "2026-03-01T24:00:00Z",
        "2026-03-01T00:00:61Z",
        "2026-03-01T00:00:00.Z",
        "2026-03-01T00:00:00+24:00",
        "2026-03-01T00:00:00+1:00",
        "2026-03-01T00:00:00Z\\n",
        "1969-12-31T23:59:59-01:00",
        "1970-01-01T00:00:00+00:01",
        "٢٠٢٦-03-01T00:00:00Z",
    ];
    let timed = times.into_iter().chain(no_times.map(|time| (time, None)));
    let mut cases: Vec<Value> =
        readable.map(|(field, value, text)| case(field, value.as_bytes(), Some(text), None)).into();
    cases.extend(timed.map(|(time, ms)| {
        case("a", format!(r#"{{"t":"{time}","a":1}}"#).as_bytes(), Some("1"), ms)
    }));
    cases.push(case("a", br#"{"t":1772323200000,"a":1}"#, Some("1"), None));
    cases.push(case(
        "t",
        br#"{"t":"2026-03-01T00:00:00Z"}"#,
        Some("2026-03-01T00:00:00Z"),
        Some(MARCH),
    ));
    cases.extend(unreadable.map(|(field, value)| case(field, value.as_bytes(), None, None)));
    cases.push(case("a", br#"{"t":"2026-03-01T00:00:00Z"}"#, None, None));
    cases.push(case("a", b"{\"a\":1,\"b\":\"\xed\xa0\x80\"}", None, None));
    cases
}

pub(crate) fn check_field(case: &Value) -> Result<(), String> {
    let rule = Rule::new(INDEX_SALT, "k", case["field"].as_str().unwrap(), Some("t")).unwrap();
    let value = unhex(&case["value"]);
    let fields = rule.read(&value);
    let record = rule.record(LeafIndex::new(9), LEAF_MS, &SALT, fields.as_ref());
    assert_eq!(hex(&record.to_bytes()), case["record"], "{}", case["name"]);
    let fields = fields.ok_or("not readable")?;
    assert_eq!(
        (json!(fields.text), json!(fields.time_ms)),
        (case["text"].clone(), case["time_ms"].clone())
    );
    if let Some(ms) = fields.time_ms.filter(|ms| *ms < 250_000_000_000_000) {
        assert_eq!(scribe_proof::field::parse_time(&scribe_proof::field::show_time(ms)), Some(ms));
    }
    Ok(())
}
