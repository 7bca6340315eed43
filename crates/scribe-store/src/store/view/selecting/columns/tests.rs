//! Columns must evaluate and count exactly as a scan does, and must keep nothing of an erased value.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use scribe_proof::description::Descriptions;
use scribe_proof::erasure::Keys;
use scribe_proof::filter::{Content, Field, Filter, Version};
use scribe_proof::leaf::Metadata;
use scribe_proof::query::{Evaluator, Groups, Outcome, Query, Session, Sessions, Tally};

use super::build::TableBuilder;
use super::decision::ColumnCounts;
use super::format::encode;
use super::fuzzing::{SEGMENT, evaluate, with_reader};
use super::table::{COLUMNS_MAX, Status, Table, Values};

const NAMES: &[&str] = &["a", "b", "t", "a.b", "0", "Word", r"\u0061", ""];
#[rustfmt::skip]
const SCALARS: &[&str] = &[
    "1", "1.0", "1e0", "-2", "10", "true", "null", "[]", "{}", r#""""#, r#"" ""#, r#""1""#, r#""ann""#, r#""Ann""#, r#""\u0061nn""#,
    r#""role/ann""#, r#""joann""#, r#""a word, too""#, r#""ann@example.com""#, r#""{""#, r#""[bot]""#, r#""x\ny""#, r#""é""#,
    r#""2026-03-02T00:00:00Z""#, r#""2026-03-31 23:00:00""#, r#""2026-04-01""#, r#""2026-05-01T00:00:00+02:00""#, r#""2.3.2026""#,
    "1772409600", r#""2099-01-01T00:00:00Z""#, r#""2026-02-28T00:00:00Z""#, r#""2026-03-02T12:30:00Z""#, r#""2026-03-02T14:00:00Z""#,
    r#""É""#, r#""e\u0301""#, r#"" ＡＮＮ""#, r#""CORP\\é""#, r#""x\\xC3\\x89""#, r#""s1""#, r#""s2""#, r#""::1""#,
];
const FIELDS: &[&str] = &[
    "a",
    "b",
    "t",
    "a.b",
    "a.0",
    "a.4",
    "a.a.b",
    "b.t",
    "0",
    "@key",
    "@kind",
    "@author",
    "@meta.note",
];
const ROLES: &[&str] = &["@who", "@who", "@who", "@what", "@object", "@time"];
#[rustfmt::skip]
const TESTS: &[&str] = &[
    ":1", "=1", ":1.00", ":ann", "=Ann", ":*", ":*ann*", ":a*", ">0", "<=1", ":(ann OR 10)", r#":"""#, ":true", ":put", ":e/1", r#":"[bot]""#, ":2026*",
    ":ann", r#":"é""#, r#":*"É""#, "~ann", r#"~("xé" OR word)"#,
];
const WORDS: &[&str] = &[
    "ann",
    "word",
    "example.com",
    "10",
    "true",
    "null",
    "u0061",
    r#""a word""#,
    r#""d, t""#,
    "é",
    "a*n",
    "zzz",
    "~ann",
    r#"~"é""#,
    r#""É""#,
];
const STREAMS: &str = r#"[{"keys":"e/","time":"t","who":["a","@meta.note"],"what":["b"],"session":["b"],"opens_session":["t","0"]},
    {"keys":"e/2","ignore":true},{"keys":"e/4","text":true,"format":"%d.%m.%Y"},
    {"keys":"e/5","time":"t","other_times":["a.t"],"who":["b.a"],"who_if":[["a","-b:1"]],"no_actor":"t:*","object":["b"]},
    {"keys":"e/3","time":"b.t","format":"%d.%m.%Y","zone":{"name":"UTC","offsets":[[0,0]]},"who":["a.b","b"]}]"#;
const MARCH_MS: (u64, u64) = (1_772_323_200_000, 1_775_001_600_000);

struct Row {
    key: &'static str,
    author: &'static str,
    ledger_ms: u64,
    /// `None` for a delete.
    value: Option<String>,
    metadata: Metadata,
}

impl Row {
    fn of(value: String) -> Row {
        Row {
            key: "e/1",
            author: "",
            ledger_ms: 1,
            value: Some(value),
            metadata: Metadata::default(),
        }
    }

    fn version(&self) -> Version<'_> {
        let content = self
            .value
            .as_ref()
            .map_or(Content::Delete, |value| Content::Value(value.as_bytes(), &self.metadata));
        Version::new(self.key.as_bytes(), self.author.as_bytes(), self.ledger_ms, content)
    }
}

fn pick(dice: &mut StdRng, all: &[&'static str]) -> &'static str {
    all.choose(dice).unwrap()
}

fn object(dice: &mut StdRng, depth: u32) -> String {
    let members = (0..dice.random_range(1..5)).map(|_| {
        let names = if dice.random_bool(0.8) { &NAMES[..3] } else { NAMES };
        format!("\"{}\": {}", pick(dice, names), json(dice, depth + 1))
    });
    format!("{{{}}}", Vec::from_iter(members).join(","))
}

fn json(dice: &mut StdRng, depth: u32) -> String {
    match dice.random_range(0..if depth < 4 { 14 + 6 * depth } else { 1 }) {
        1 | 2 => object(dice, depth),
        3 => format!(
            "[{}]",
            Vec::from_iter((0..dice.random_range(1..7)).map(|_| json(dice, depth + 1))).join(",")
        ),
        4 => serde_json::to_string(&object(dice, depth)).unwrap(),
        5 => serde_json::to_string(&json(dice, depth + 1)).unwrap(),
        _ => pick(dice, SCALARS).to_owned(),
    }
}

fn row(dice: &mut StdRng) -> Row {
    let value = match dice.random_range(0..30) {
        0 => None,
        1 => Some("ann has a word on 2.3.2026".to_owned()),
        2 => Some(object(dice, 0).trim_end_matches('}').to_owned()),
        3 => Some(json(dice, 0)),
        _ => Some(object(dice, 0)),
    };
    let mut metadata = Metadata::default();
    match dice.random_range(0..30) {
        0 => metadata.pairs.push(("piece".into(), "1".into())),
        1..6 => metadata
            .pairs
            .push(("note".into(), pick(dice, &["ann", "1", "", "x/ann", "word"]).into())),
        _ => {}
    }
    Row {
        key: pick(dice, &["e/1", "e/1", "e/1", "e/2", "e/3", "e/4", "e/5", "e/5", "f"]),
        author: pick(dice, &["", "ann"]),
        ledger_ms: *[1, MARCH_MS.0, MARCH_MS.1].choose(dice).unwrap(),
        value,
        metadata,
    }
}

fn filter(dice: &mut StdRng, is_described: bool, depth: u32) -> String {
    match dice.random_range(0..if depth < 2 { 10 } else { 6 }) {
        0 => pick(dice, WORDS).to_owned(),
        1..3 if is_described => format!("{}{}", pick(dice, ROLES), pick(dice, TESTS)),
        1..6 => format!("{}{}", pick(dice, FIELDS), pick(dice, TESTS)),
        6 => format!("-({})", filter(dice, is_described, depth + 1)),
        joined => {
            let [one, other] = [(); 2].map(|()| filter(dice, is_described, depth + 1));
            format!("({one}) {} ({other})", if joined == 7 { "OR" } else { "AND" })
        }
    }
}

/// `None` if the drawn filter is not valid.
fn query(dice: &mut StdRng) -> Option<Query> {
    let is_described = dice.random_bool(0.5);
    let text = filter(dice, is_described, 0);
    let mut query = Query::new(
        if is_described { Filter::parse_described(&text) } else { Filter::parse(&text) }.ok()?,
    );
    if is_described {
        query.streams = Descriptions::parse(STREAMS.as_bytes()).unwrap();
        if query.follows_sessions() {
            query.sessions =
                Sessions::new(["s1", "10"].map(|it| Session::new(it.into(), 0)).into()).unwrap();
            query = if dice.random_bool(0.2) { query.for_openers() } else { query };
        }
    } else if dice.random_bool(0.5) {
        query.time = Field::parse(pick(dice, &["t", "b.t", "a.0", "@meta.note"])).ok();
    }
    if dice.random_bool(0.5) {
        // An edge at 13:00 divides the times of an afternoon.
        let shift_ms = *[0, 0, 37 * 3_600_000].choose(dice).unwrap();
        (query.from_ms, query.until_ms) = (Some(MARCH_MS.0 + shift_ms), Some(MARCH_MS.1));
    }
    if dice.random_bool(0.3) {
        let fields = if is_described && dice.random_bool(0.5) { ROLES } else { FIELDS };
        query.count_by = query.parse_field(pick(dice, fields)).ok();
    }
    Some(query)
}

fn table_of(rows: &[Row]) -> Table {
    let mut builder = TableBuilder::default();
    rows.iter().for_each(|row| builder.add(&row.version()));
    builder.finish()
}

/// All that a page reports.
#[derive(Debug, Default, PartialEq)]
struct Answer {
    listed: Vec<usize>,
    tally: Tally,
    groups: Groups,
    times: Vec<u64>,
    openers: Vec<usize>,
}

/// Evaluates the rows at these `positions`, and adds what the columns have `counted`.
fn answer(
    rows: &[Row],
    positions: impl Iterator<Item = usize>,
    query: &Query,
    counted: ColumnCounts,
) -> Answer {
    let (mut evaluator, mut all) =
        (Evaluator::new(query), Answer { times: counted.result_times, ..Answer::default() });
    for at in positions {
        let evaluated = evaluator.evaluate(&rows[at].version());
        all.openers.extend(evaluated.is_opener.then_some(at));
        if evaluated.outcome == Outcome::Result {
            all.listed.push(at);
            all.times.extend(evaluated.event_ms);
            query.count_by.iter().for_each(|field| {
                all.groups.count(query.group_texts(field, &rows[at].version())).unwrap()
            });
        }
    }
    all.tally.add(evaluator.tally());
    all.tally.add(&counted.tally);
    all.groups.without += counted.without_group;
    counted.groups.into_iter().for_each(|(value, count)| all.groups.add(value, count).unwrap());
    all.times.sort_unstable();
    all
}

/// Returns the number of rows that the columns had to read, or `None` if they do not serve this query.
fn compare(
    rows: &[Row],
    bytes: &[u8],
    keys: &Keys,
    query: &Query,
    lists_results: bool,
) -> Option<usize> {
    compare_for(rows, bytes, (keys, false), query, lists_results)
}

fn compare_for(
    rows: &[Row],
    bytes: &[u8],
    (keys, may_read_all): (&Keys, bool),
    query: &Query,
    lists_results: bool,
) -> Option<usize> {
    let (uncounted, counted) =
        evaluate(bytes, rows.len(), (keys, may_read_all), query, lists_results)?;
    let own = (0..rows.len()).filter(|at| keys.has(rows[*at].key.as_bytes()));
    let mut scanned = answer(rows, own, query, ColumnCounts::default());
    let mut by_columns =
        answer(rows, uncounted.iter().map(|it| it.index.get() as usize), query, counted);
    if !lists_results {
        (scanned.listed, by_columns.listed) = Default::default();
    }
    if scanned != by_columns && rows.len() == 1 {
        println!("{:?} {:?} {:?}", rows[0].key, rows[0].value, rows[0].metadata);
    }
    assert_eq!(by_columns, scanned, "{query:?}");
    for (at, outcome) in
        uncounted.iter().filter_map(|it| Some((it.index.get() as usize, it.outcome?)))
    {
        assert_eq!(
            outcome,
            Evaluator::new(query).evaluate(&rows[at].version()).outcome,
            "{:?}",
            rows[at].value
        );
    }
    Some(uncounted.len())
}

#[test]
fn random_queries_count_as_a_scan_does() {
    let seeds = std::env::var("COLUMN_SEEDS")
        .map_or(scribe_scale::scaled(15, 40), |count| count.parse().unwrap());
    let (mut covered, mut read) = (0, 0);
    for seed in 0..seeds {
        let dice = &mut StdRng::seed_from_u64(seed);
        // A single row shows the cause of a difference.
        for length in [1, 1, 1, 60] {
            let rows = Vec::from_iter((0..length).map(|_| row(dice)));
            let mut table = table_of(&rows);
            let share = f64::from(dice.random_range(0..3)) / 2.0;
            table
                .columns
                .iter_mut()
                .filter(|it| !it.source().is_of_leaf() && dice.random_bool(share))
                .for_each(|it| it.thin());
            for column in &mut table.columns {
                column.is_split =
                    matches!(column.values, Values::Whole { .. }) && dice.random_bool(0.5);
            }
            let bytes = encode(&table, SEGMENT, u64::MAX).unwrap();
            assert_eq!(with_reader(&bytes, length, |file| file.table()).as_ref(), Some(&table));
            for _ in 0..30 {
                let (keys, lists_results) =
                    (Keys::of_name(pick(dice, &["", "", "e/", "e/1"])), dice.random_bool(0.5));
                let caller = (&keys, dice.random_bool(0.5));
                let compared = query(dice)
                    .and_then(|query| compare_for(&rows, &bytes, caller, &query, lists_results));
                (covered, read) =
                    compared.map_or((covered, read), |count| (covered + length, read + count));
            }
        }
    }
    assert!(
        covered > 1_000 * seeds as usize && 3 * read < covered,
        "{read} of {covered} rows were read"
    );
}

#[test]
fn thinned_column_reads_only_equal_hashes_and_numbers() {
    let values = (0..1_000).map(|n| format!(r#"{{"id":"id-{n}","n":{n}.0}}"#));
    let rows = Vec::from_iter(values.map(Row::of));
    let mut table = table_of(&rows);
    table.columns.iter_mut().filter(|it| !it.source().is_of_leaf()).for_each(|it| it.thin());
    let bytes = encode(&table, SEGMENT, u64::MAX).unwrap();
    let read = |filter| {
        compare(
            &rows,
            &bytes,
            &Keys::of_name(""),
            &Query::new(Filter::parse(filter).unwrap()),
            false,
        )
        .unwrap()
    };
    assert_eq!(
        ["id:ID-7", "id:*", "ann@example.com", "n=7.0", "n:7", "id:id-*"].map(read),
        [1, 0, 0, 1, 1_000, 1_000]
    );
}

#[test]
fn thinned_column_reads_only_the_rows_that_may_have_a_name() {
    let values =
        (0..1_000).map(|n| format!(r#"{{"t":1772409600,"a":"bob","url":"https://x/Ü{n}"}}"#));
    let rows = Vec::from_iter(values.map(Row::of));
    let mut table = table_of(&rows);
    table.columns.iter_mut().filter(|it| it.name == b"vurl\x01").for_each(|it| it.thin());
    let mut query = Query::new(Filter::parse_described(r#"@who:"ü7""#).unwrap());
    query.streams = Descriptions::parse(STREAMS.as_bytes()).unwrap();
    let bytes = encode(&table, SEGMENT, u64::MAX).unwrap();
    assert_eq!(compare(&rows, &bytes, &Keys::of_name(""), &query, false), Some(1));
}

#[test]
fn name_is_found_in_one_part_of_a_split_column() {
    let values =
        (0..6_000).map(|n| format!(r#"{{"t":1772409600,"a":"corp/User-{}"}}"#, n * n % 1_499));
    let rows = Vec::from_iter(values.map(Row::of));
    let mut table = table_of(&rows);
    table.columns[1].is_split = true;
    let mut bytes = encode(&table, SEGMENT, u64::MAX).unwrap();
    let ask = |bytes: &[u8], name: &str| {
        let mut query = Query::new(Filter::parse_described(&format!("@who:{name}")).unwrap());
        query.streams = Descriptions::parse(STREAMS.as_bytes()).unwrap();
        compare(&rows, bytes, &Keys::of_name(""), &query, true)
    };
    assert_eq!(
        ["user-4", "CORP/user-4", "user-"].map(|name| ask(&bytes, name)),
        [Some(9), Some(9), Some(0)]
    );
    // Damage in one part goes unnoticed by most names, so they have not read it.
    let at = bytes.len() * 9 / 10;
    bytes[at] ^= 1;
    let answered = (1..40).filter_map(|n| ask(&bytes, &format!("user-{}", n * n))).count();
    assert!((30..39).contains(&answered), "{answered}");
}

#[test]
fn column_that_an_earlier_release_thinned_rules_out_no_row() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testdata/vectors/columns-form-1.bin");
    let stored = std::fs::read(path).unwrap();
    let rewritten =
        encode(&with_reader(&stored, 3, |file| file.table()).unwrap(), SEGMENT, u64::MAX);
    let query = Query::new(Filter::parse("id:other").unwrap());
    for bytes in [stored, rewritten.unwrap()] {
        assert_eq!(with_reader(&bytes, 3, |file| Some(file.is_outdated())), Some(true));
        assert_eq!(
            evaluate(&bytes, 3, (&Keys::of_name(""), true), &query, false).unwrap().0.len(),
            2
        );
    }
}

#[test]
fn row_with_too_many_members_is_read() {
    let members = Vec::from_iter((0..COLUMNS_MAX).map(|n| format!(r#""m{n}":1"#))).join(",");
    let rows =
        [r#"{"a":1}"#.to_owned(), format!(r#"{{{members},"last":1}}"#), r#"{"a":2}"#.to_owned()]
            .map(Row::of);
    let table = table_of(&rows);
    assert_eq!(table.statuses, [Status::Json, Status::Overflow, Status::Json]);
    let (bytes, query) =
        (encode(&table, SEGMENT, u64::MAX).unwrap(), Query::new(Filter::parse("last:1").unwrap()));
    assert_eq!(compare(&rows, &bytes, &Keys::of_name(""), &query, false), Some(1));
}

#[test]
fn log_with_ids_as_names_leaves_columns_for_the_others() {
    let members =
        |row: usize| Vec::from_iter((0..100).map(|n| format!(r#""m{row}-{n}":1"#))).join(",");
    let mut rows = Vec::from_iter((0..100).map(|row| Row::of(format!("{{{}}}", members(row)))));
    rows.push(Row { key: "e/2", ..Row::of(r#"{"user":"ann"}"#.to_owned()) });
    assert_eq!(table_of(&rows).statuses[99..], [Status::Overflow, Status::Json]);
}

#[test]
fn events_get_columns_beside_a_longer_text_log() {
    let has_events = |events: usize| {
        let mut builder = TableBuilder::default();
        let values =
            std::iter::repeat_n(r#"{"a":1}"#, events).chain(std::iter::repeat_n("a line", 1_000));
        values.for_each(|value| builder.add(&Row::of(value.to_owned()).version()));
        builder.has_events()
    };
    assert_eq!([3, 300].map(has_events), [false, true]);
}

#[test]
fn word_rules_out_a_thinned_column_only_while_all_its_rows_may_be_seen() {
    let dice = &mut StdRng::seed_from_u64(1);
    let mut token = || String::from_iter((0..20).map(|_| dice.random_range('a'..='z')));
    let mut rows =
        Vec::from_iter((0..1_000).map(|_| Row::of(format!(r#"{{"id":"{}"}}"#, token()))));
    (rows[0].key, rows[1].value) = ("f", Some(r#"{"id":"xxALDERBANKxx"}"#.to_owned()));
    let mut table = table_of(&rows);
    table.columns.iter_mut().filter(|it| !it.source().is_of_leaf()).for_each(|it| it.thin());
    let bytes = encode(&table, SEGMENT, u64::MAX).unwrap();
    let read = |prefix, may_read_all, word| {
        let query = Query::new(Filter::parse(word).unwrap());
        compare_for(&rows, &bytes, (&Keys::of_name(prefix), may_read_all), &query, false).unwrap()
    };
    assert_eq!(read("", false, "quarrington"), 0);
    assert_eq!(read("e/", true, "quarrington"), 0);
    assert_eq!(read("e/", false, "quarrington"), 999);
    for filter in ["alderbank", "id:*alder*bank*", "alderbank OR quarrington"] {
        assert!((1..250).contains(&read("", false, filter)), "{filter}");
    }
    assert_eq!(read("", false, "alderbank OR ank"), 1_000);

    assert!(table.erase(|_, row| row == 1));
    assert!(
        matches!(&table.columns[1].values, Values::Thinned { grams, .. } if *grams == Default::default())
    );
}

#[test]
fn words_and_patterns_are_found_in_any_bucket() {
    let dice = &mut StdRng::seed_from_u64(2);
    for alphabet in ["ab", "0123456789abcdef", "abcdefghijklmnopqrstuvwxyzÉ-"] {
        let letters = Vec::from_iter(alphabet.chars());
        let tokens = Vec::from_iter(
            (0..600).map(|_| Vec::from_iter((0..14).map(|_| *letters.choose(dice).unwrap()))),
        );
        let rows = Vec::from_iter(tokens.chunks(2).map(|pair| {
            let [one, other] = [0, 1].map(|at| String::from_iter(&pair[at]));
            Row::of(format!(r#"{{"id":"{one}","more":[1,2,3,4,"{other}","{one}"]}}"#))
        }));
        let mut table = table_of(&rows);
        table.columns.iter_mut().filter(|it| !it.source().is_of_leaf()).for_each(|it| it.thin());
        let bytes = encode(&table, SEGMENT, u64::MAX).unwrap();
        for token in tokens.iter().step_by(37) {
            let [head, tail] = [&token[..6], &token[8..]].map(String::from_iter);
            for filter in [
                format!(r#""{head}""#),
                format!(r#"id:"{head}"*"{tail}""#),
                format!(r#"-"{tail}" OR more:*"{head}"*"#),
            ] {
                let query = Query::new(Filter::parse(&filter).unwrap());
                compare(&rows, &bytes, &Keys::of_name(""), &query, true).unwrap();
            }
        }
    }
}

#[test]
fn erased_rows_leave_the_table_that_never_had_their_values() {
    for seed in 0..50 {
        let dice = &mut StdRng::seed_from_u64(seed);
        let rows = Vec::from_iter((0..40).map(|_| row(dice)));
        let is_erased = |key: &[u8], at: u32| key == b"e/1" && !at.is_multiple_of(3);
        let mut builder = TableBuilder::default();
        for (row, at) in rows.iter().zip(0..) {
            let mut version = row.version();
            if row.value.is_some() && is_erased(version.key, at) {
                version.content = Content::Erased;
            }
            builder.add(&version);
        }
        let (mut table, mut expected) = (table_of(&rows), builder.finish());
        let is_thinned = |name: &[u8]| name.starts_with(b"va");
        table
            .columns
            .iter_mut()
            .chain(&mut expected.columns)
            .filter(|it| is_thinned(&it.name))
            .for_each(|it| it.thin());
        assert!(table.erase(is_erased));
        // A thinned column keeps its set of bytes.
        for column in table.columns.iter_mut().chain(&mut expected.columns) {
            if let Values::Thinned { bytes, grams, .. } = &mut column.values {
                (*bytes, *grams) = Default::default();
            }
        }
        assert_eq!(table, expected);
    }
}

fn example() -> Vec<u8> {
    let rows = [r#"{"id":"X1","user":"ann"}"#, r#"{"id":"x2","user":"ann"}"#, "no JSON"]
        .map(|value| Row::of(value.to_owned()));
    let mut table = table_of(&rows);
    table.columns[1].thin();
    table.columns[2].is_split = true;
    encode(&table, SEGMENT, u64::MAX).unwrap()
}

#[test]
fn stored_vector_has_the_documented_content() {
    let stored =
        std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../../testdata/vectors/columns.bin"));
    if std::env::var_os("REGENERATE").is_some() {
        return std::fs::write(
            concat!(env!("CARGO_MANIFEST_DIR"), "/../../testdata/vectors/columns.bin"),
            example(),
        )
        .unwrap();
    }
    let [stored, built] = [stored.unwrap(), example()]
        .map(|bytes| with_reader(&bytes, 3, |file| file.table()).unwrap());
    assert_eq!(stored, built);
    assert_eq!(
        Vec::from_iter(stored.columns.iter().map(|it| &it.name[..])),
        [&b"k"[..], b"vid\x01", b"vuser\x01"]
    );
}

#[test]
fn each_flipped_bit_and_each_truncation_is_noticed() {
    let bytes = example();
    let is_readable = |bytes: &[u8], rows| with_reader(bytes, rows, |file| file.table()).is_some();
    assert!(is_readable(&bytes, 3) && !is_readable(&bytes, 4));
    for bit in 0..8 * bytes.len() {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(!is_readable(&flipped, 3) && !is_readable(&bytes[..bit / 8], 3), "bit {bit}");
    }
    let table = with_reader(&bytes, 3, |file| file.table()).unwrap();
    assert!(!is_readable(&encode(&table, b"another segment", u64::MAX).unwrap(), 3));
}
