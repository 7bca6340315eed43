//! The reader of fields against `serde_json`, on JSON of all shapes and on damaged JSON.

use proptest::prelude::*;
use scribe_proof::field::{self, FieldPath, parse_time, show_time};
use serde_json::Value;

/// JSON as text, so that a name can be there twice, and in several spellings.
#[derive(Clone, Debug)]
enum Json {
    Scalar(String),
    Array(Vec<Json>),
    Object(Vec<(&'static str, Json)>),
}

const NAMES: [&str; 8] =
    [r#""a""#, r#""a""#, r#""\u0061""#, r#""b""#, r#""0""#, r#""01""#, r#""a/~.""#, r#""""#];
const PATHS: [(&str, &[&str]); 10] = [
    ("a", &["a"]),
    ("b", &["b"]),
    ("0", &["0"]),
    ("1", &["1"]),
    ("01", &["01"]),
    ("a.a", &["a", "a"]),
    ("a.0", &["a", "0"]),
    ("/0/b", &["0", "b"]),
    ("/a~1~0.", &["a/~."]),
    ("/", &[""]),
];

fn json() -> impl Strategy<Value = Json> {
    let scalar = prop_oneof![
        any::<String>().prop_map(|text| Value::from(text).to_string()),
        r#""([ -!#-\[\]-~é😀]|\\["\\/bfnrt]|\\u00[0-9a-fA-F]{2}|\\ud83d\\uDE00){0,20}""#,
        r"-?(0|[1-9][0-9]{0,25})(\.[0-9]{1,3})?([eE][+-]?[0-9]{1,2})?",
        "true|false|null",
        (0..4_000_000_000_000_u64).prop_map(|ms| format!("\"{}\"", show_time(ms))),
    ];
    let nested = |part: BoxedStrategy<Json>| {
        let member = (prop::sample::select(&NAMES[..]), part.clone());
        prop_oneof![
            1 => prop::collection::vec(part, 0..4).prop_map(Json::Array),
            3 => prop::collection::vec(member, 0..5).prop_map(Json::Object),
        ]
    };
    nested(scalar.prop_map(Json::Scalar).prop_recursive(2, 8, 3, nested).boxed())
}

impl Json {
    fn text(&self, space: &str) -> String {
        let member = |(name, part): &(&str, Json)| format!("{name}{space}:{}", part.text(space));
        let (open, parts, close): (_, Vec<String>, _) = match self {
            Json::Scalar(text) => return format!("{space}{text}{space}"),
            Json::Array(parts) => ('[', parts.iter().map(|part| part.text(space)).collect(), ']'),
            Json::Object(members) => ('{', members.iter().map(member).collect(), '}'),
        };
        format!("{open}{space}{}{close}{space}", parts.join(","))
    }

    /// The scalar at a path as it is written. An error if a name on the path is there twice.
    fn at(&self, path: &[&str]) -> Result<Option<&str>, ()> {
        let Some((next, rest)) = path.split_first() else {
            return Ok(if let Json::Scalar(text) = self { Some(text) } else { None });
        };
        let named: Vec<(String, &Json)> = match self {
            Json::Scalar(_) => Vec::new(),
            Json::Array(parts) => (0..).map(|at: u8| at.to_string()).zip(parts).collect(),
            Json::Object(members) => members
                .iter()
                .map(|(name, part)| (serde_json::from_str(name).unwrap(), part))
                .collect(),
        };
        match named.iter().filter(|(name, _)| name == next).collect::<Vec<_>>()[..] {
            [] => Ok(None),
            [(_, part)] => part.at(rest),
            _ => Err(()),
        }
    }

    fn fields(&self, field: &[&str], time: &[&str]) -> Option<(String, Option<u64>)> {
        let string = |text: &str| serde_json::from_str::<String>(text).ok();
        let (text, time) =
            (self.at(field).ok()?.filter(|text| *text != "null")?, self.at(time).ok()?);
        Some((
            string(text).unwrap_or(text.into()),
            time.and_then(string).and_then(|time| parse_time(&time)),
        ))
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_path_gives_what_serde_json_reads(json in json(), space in "[ \t\r\n]{0,2}") {
        let text = json.text(&space);
        prop_assert!(serde_json::from_str::<Value>(&text).is_ok(), "{text}");
        for ((field, field_parts), (time, time_parts)) in PATHS.iter().flat_map(|one| PATHS.map(|other| (*one, other))) {
            let [field, time] = [field, time].map(|path| FieldPath::parse(path).unwrap());
            let found = field::read(text.as_bytes(), &field, Some(&time));
            let found = found.map(|found| (found.text.into_owned(), found.time_ms));
            prop_assert_eq!(found, json.fields(field_parts, time_parts), "{} and {} of {}", field, time, text);
        }
    }

    #[test]
    fn damaged_text_is_json_for_both_or_for_neither(json in json(), place: prop::sample::Index) {
        const HEAD: &str = r#"{"field":1,"rest":"#;
        let (text, field) = (format!("{HEAD}{}}}", json.text("")).into_bytes(), FieldPath::parse("field").unwrap());
        let at = HEAD.len() + place.index(text.len() - HEAD.len());
        let bytes = b"\"\\,:[]{}0-+.eEu \n\0\x1f\x7f\x80\xff".chunks(1).chain([&b""[..]]);
        for (byte, removed) in bytes.flat_map(|byte| [(byte, 0), (byte, 1)]) {
            let damaged = [&text[..at], byte, &text[at + removed..]].concat();
            let theirs = serde_json::from_slice::<Value>(&damaged).map_err(|error| error.to_string());
            // RFC 8259 allows lone surrogates and huge numbers. `serde_json` refuses them.
            let limits = ["surrogate", "end of hex escape", "out of range"];
            if !theirs.as_ref().is_err_and(|error| limits.iter().any(|limit| error.contains(limit))) {
                let is_read = field::read(&damaged, &field, None).is_some();
                prop_assert_eq!(is_read, theirs.is_ok(), "{}", damaged.escape_ascii());
            }
        }
    }

    #[test]
    fn a_time_is_read_as_it_is_shown_and_in_every_zone(ms in 86_400_000..253_402_214_400_000_u64, minutes in -1_439..1_440_i64) {
        prop_assert_eq!(parse_time(&show_time(ms)), Some(ms));
        let zone = format!("{}{:02}:{:02}", if minutes < 0 { '-' } else { '+' }, minutes.abs() / 60, minutes.abs() % 60);
        let local = show_time(ms.checked_add_signed(minutes * 60_000).unwrap()).replace('Z', &zone);
        prop_assert_eq!(parse_time(&local), Some(ms), "{}", local);
    }
}
