//! `described.json`: the outcomes of rules 2, and lists of descriptions that are not valid.
//!
//! A valid case has `streams`, `filter`, `from_ms`, `until_ms`, and a put with `key` and `value`. It expects an `outcome`, the
//! event's time in `event_ms`, and in `lacks` whether the event is counted as lacking a role. A case about a time instead has
//! that time in `text`, and expects its `span`, which is `null` if it is unreadable.

use scribe_proof::Metadata;
use scribe_proof::description::Descriptions;
use scribe_proof::field::{parse_time, show_time};
use scribe_proof::filter::{Content, Filter, Rules, Version};
use scribe_proof::query::{Evaluator, Outcome, Query};
use serde_json::{Value, json};

use super::{valid, wrong};

fn ms(time: &str) -> Option<u64> {
    (!time.is_empty()).then(|| parse_time(&format!("{time}Z")).unwrap())
}

/// Berlin's clocks change on 29 March and 25 October 2026.
fn berlin() -> Value {
    json!({ "name": "Europe/Berlin", "offsets": [[1_761_440_400, 3_600], [1_774_746_000, 7_200], [1_792_890_000, 3_600], [1_806_195_600, null]] })
}

fn time_cases() -> Vec<Value> {
    let case = |zone: &Value, (format, text, first, last): (&str, &str, &str, &str)| {
        let mut stream = json!({ "keys": "log", "time": "t", "format": format, "zone": zone });
        stream.as_object_mut().unwrap().retain(|_, value| !value.is_null() && value != "");
        let span = ms(first).map(|first| [first, ms(last).unwrap_or(first)]);
        valid(
            &format!("time: {text} as {format}"),
            json!({ "streams": [stream], "text": text, "span": span }),
        )
    };
    let in_utc = [
        ("%m/%d/%Y %I:%M %p", "3/4/2026 4:05 PM", "2026-03-04T16:05:00", "2026-03-04T16:05:59.999"),
        (
            "%m/%d/%Y %I:%M %p",
            "03/04/2026 12:00 am",
            "2026-03-04T00:00:00",
            "2026-03-04T00:00:59.999",
        ),
        ("%m/%d/%Y %I%p", " 3/4/2026  12PM\t", "2026-03-04T12:00:00", "2026-03-04T12:59:59.999"),
        ("%m/%d/%Y %I%p", "3/4/2026 0AM", "", ""),
        ("%m/%d/%Y %I%p", "3/4/2026 13PM", "", ""),
        ("%d.%m.%Y", "29.2.2028", "2028-02-29T00:00:00", "2028-02-29T23:59:59.999"),
        ("%d.%m.%Y", "29.2.2026", "", ""),
        ("%d.%m.%Y", "1.3.26", "", ""),
        ("%d.%m.%Y", "1.3.2026 10:00", "", ""),
        ("%d.%m.%Y", "1.1.1970", "", ""),
        ("%d.%m.%Y", "2026-03-01", "", ""),
        ("%d/%b/%Y:%H:%M:%S %z", "01/MAR/2026:09:00:07 +0530", "2026-03-01T03:30:07", ""),
        (
            "%d/%b/%Y:%H:%M:%S %z",
            "01/Mar/2026:09:00:07,12345 -03:30",
            "2026-03-01T12:30:07.123",
            "",
        ),
        ("%d/%b/%Y:%H:%M:%S %z", "01/March/2026:09:00:07 Z", "", ""),
        ("%Y%m%dT%H%M%S%z", "20260301T235960Z", "2026-03-02T00:00:00", ""),
        ("%Y%m%d %H", "2026031 9", "", ""),
        ("%Y%m%d %H", "20260301 9", "2026-03-01T09:00:00", "2026-03-01T09:59:59.999"),
        ("%Y%m%d %H", "20260301 24", "", ""),
        ("%H.%M.%S.%d.%m.%Y", "9.5.7.1.3.2026", "2026-03-01T09:05:07", ""),
        ("%Y年%m月%d日", "2026年3月1日", "2026-03-01T00:00:00", "2026-03-01T23:59:59.999"),
    ];
    let in_berlin = [
        ("", "2026-03-29 01:59:59", "2026-03-29T00:59:59", ""),
        ("", "2026-03-29 02:00:00", "2026-03-29T00:00:00", "2026-03-29T01:00:00"),
        ("", "2026-03-29 03:00:00", "2026-03-29T01:00:00", ""),
        ("", "2026-10-25 01:59:59", "2026-10-24T23:59:59", ""),
        ("", "2026-10-25 02:59:59", "2026-10-25T00:59:59", "2026-10-25T01:59:59"),
        ("", "2026-10-25 03:00:00", "2026-10-25T02:00:00", ""),
        ("", "2026-03-29", "2026-03-28T23:00:00", "2026-03-29T21:59:59.999"),
        ("", "2026-07-01T10:00:00-04:00", "2026-07-01T14:00:00", ""),
        ("", "1772352000", "2026-03-01T08:00:00", ""),
        ("", "2020-07-01 14:00:00", "2020-07-01T00:00:00", "2020-07-02T02:00:00"),
        ("", "2030-07-01 14:00:00", "2030-07-01T00:00:00", "2030-07-02T02:00:00"),
        ("%Y-%m-%d %H:%M", "2026-10-25 02:30", "2026-10-25T00:30:00", "2026-10-25T01:30:59.999"),
    ];
    let utc = json!({ "name": "UTC", "offsets": [[0, 0]] });
    let without_zone = ("", "2026-07-01 14:00:00", "2026-07-01T00:00:00", "2026-07-02T02:00:00");
    let all =
        in_utc.map(|it| case(&utc, it)).into_iter().chain(in_berlin.map(|it| case(&berlin(), it)));
    all.chain([case(&Value::Null, without_zone)]).collect()
}

fn event_cases() -> Vec<Value> {
    let streams = json!([
        { "keys": "a/", "time": "t", "who": ["user", "actor.id"], "what": ["op"] },
        { "keys": "a/b/", "time": "body.t", "who": ["body.user"] },
        { "keys": "a/b/position", "ignore": true },
        { "keys": "a/local", "time": "t", "format": "%d.%m.%Y %H:%M", "zone": berlin(), "who": ["user"] },
    ]);
    let wrapped = |depth: usize| {
        (0..depth).fold(json!({ "a": "ann" }), |inner, _| json!({ "a": inner.to_string() }))
    };
    let body = |inner: Value| json!({ "body": inner.to_string() });
    let (t, at) = ("2026-03-02T00:00:00Z", "2026-03-02T00:00:00");
    let local = |time: &str| json!({ "t": time, "user": "ann" });
    #[rustfmt::skip]
    let all = [
        ("a role", "a/1", "@who:ANN @what=login", json!({ "t": t, "user": "ann", "op": "login" }), "result", at, false),
        ("a role's second field", "a/1", "@who:ann", json!({ "t": t, "user": "bob", "actor": [{ "id": "ann" }] }), "result", at, false),
        ("another actor", "a/1", "@who:ann", json!({ "t": t, "user": "bob" }), "left_out", at, false),
        ("a renamed field", "a/1", "@who:ann", json!({ "t": t, "usr": "ann" }), "left_out", at, true),
        ("an object is not a scalar", "a/1", "@who:*", json!({ "t": t, "user": { "name": "ann" } }), "left_out", at, true),
        ("null is not a scalar", "a/1", "-@who:*", json!({ "t": t, "user": null }), "result", at, true),
        ("a blank string is not an actor", "a/1", "@who:ann", json!({ "t": t, "user": "", "actor": { "id": " " } }), "left_out", at, true),
        ("a blank string beside an actor", "a/1", "@who:ann", json!({ "t": t, "user": "", "actor": { "id": "bob" } }), "left_out", at, false),
        ("an ordinary field keeps a blank string", "a/1", "user:*", json!({ "t": t, "user": "" }), "result", at, false),
        ("a role without fields", "a/1", "@object:x", json!({ "t": t }), "left_out", at, true),
        ("a lack outside the period", "a/1", "@who:ann", json!({ "t": "2026-05-01T00:00:00Z" }), "left_out", "2026-05-01T00:00:00", false),
        ("a lack without a time", "a/1", "@who:ann", json!({}), "left_out", "", true),
        ("a lack that the filter excludes anyway", "a/1", "@who:ann @what:login", json!({ "t": t, "op": "boot" }), "left_out", at, false),
        ("two lacks", "a/1", "@who:ann @what:login", json!({ "t": t }), "left_out", at, true),
        ("a quoted name is a JSON field", "a/1", r#""@who":ann"#, json!({ "t": t, "user": "bob", "@who": "ann" }), "result", at, false),
        ("a term on the time", "a/1", "@time:2026-03*", json!({ "t": t }), "result", at, false),
        ("no description", "other", "@who:ann", json!({ "t": t, "user": "ann" }), "unreadable", "", false),
        ("no description, and no role", "other", "user:ann", json!({ "t": t, "user": "ann" }), "untimed", "", false),
        ("a key is not a prefix", "a/local2", "@who:ann", json!({ "t": t, "user": "ann" }), "result", at, false),
        ("an ignored key", "a/b/position", "", json!({ "t": t }), "left_out", "", false),
        ("JSON in a string", "a/b/1", "@who:ann body.op:x", body(json!({ "t": t, "user": "ann", "op": "x" })), "result", at, false),
        ("a lack in a string", "a/b/1", "@who:ann", body(json!({ "t": t })), "left_out", at, true),
        ("broken JSON in a string", "a/b/1", "@who:ann", json!({ "body": r#"{"user":"ann","# }), "unreadable", "", false),
        ("text after JSON in a string", "a/b/1", "@who:ann", json!({ "body": r#"{"user":"ann"} x"# }), "unreadable", "", false),
        ("a word is not sought twice", "a/b/1", "-zzz user", body(json!({ "t": t, "user": "ann" })), "result", at, false),
        ("a list of actors in a string", "a/1", "@who:ann", json!({ "t": t, "user": r#" ["bob","ann"]"# }), "result", at, false),
        ("an object in a string is not an actor", "a/1", "@who:ann", json!({ "t": t, "user": r#"{"name":"ann"}"# }), "left_out", at, true),
        ("an actor that only begins like JSON", "a/1", r#"@who:"[bot]""#, json!({ "t": t, "user": "[bot]" }), "result", at, false),
        ("an ordinary field keeps its string", "a/1", "user:*ann*", json!({ "t": t, "user": r#"{"name":"ann"}"# }), "result", at, false),
        ("three strings", "a/1", "a.a.a.a:ann", wrapped(3), "untimed", "", false),
        ("four strings", "a/1", "a.a.a.a.a:ann", wrapped(4), "unreadable", "", false),
        ("an outer time wins", "a/b/1", "", json!({ "body": json!({ "t": "soon" }).to_string(), "body.t": t }), "result", at, false),
        ("an unread string may hold a time", "a/b/1", "", json!({ "body": [json!({ "t": t }).to_string(), "{"] }), "untimed", "", false),
        ("the period's first minute", "a/local", "@who:ann", local("1.3.2026 1:00"), "result", "2026-03-01T00:00:00", false),
        ("the minute before it", "a/local", "@who:ann", local("1.3.2026 0:59"), "left_out", "2026-02-28T23:59:00", false),
        ("a skipped hour across the period's end", "a/local", "@who:ann", local("29.3.2026 2:30"), "untimed", "2026-03-29T00:30:00", false),
        ("the period's last certain minute", "a/local", "@who:ann", local("29.3.2026 1:59"), "result", "2026-03-29T00:59:00", false),
        ("the period's end", "a/local", "@who:ann", local("29.3.2026 3:00"), "left_out", "2026-03-29T01:00:00", false),
        ("a format replaces the built-in ones", "a/local", "@who:ann", local(t), "untimed", "", false),
    ];
    let case = |(name, key, filter, value, outcome, time, lacks): (
        &str,
        &str,
        &str,
        Value,
        &str,
        &str,
        bool,
    )| {
        let mut case =
            json!({ "streams": streams, "key": key, "filter": filter, "value": value.to_string() });
        super::merge(
            &mut case,
            json!({ "from_ms": ms("2026-03-01T00:00:00"), "until_ms": ms("2026-03-29T01:00:00") }),
        );
        super::merge(
            &mut case,
            json!({ "outcome": outcome, "event_ms": ms(time), "lacks": lacks }),
        );
        valid(name, case)
    };
    all.map(case).into()
}

fn invalid_lists() -> Vec<Value> {
    let with = |name: &str, value: Value| json!([{ "keys": "a", "time": "t", name: value }]);
    let zone = |offsets: Value| with("zone", json!({ "name": "X", "offsets": offsets }));
    let all = [
        ("an object", json!({}), "not a JSON list"),
        ("empty keys", json!([{ "keys": "", "time": "t" }]), "needs a key"),
        ("no time", json!([{ "keys": "a", "who": ["u"] }]), "either a time field"),
        ("ignore with a time", with("ignore", json!(true)), "either a time field"),
        (
            "the same keys twice",
            json!([{ "keys": "a", "time": "t" }, { "keys": "a", "ignore": true }]),
            "the same keys",
        ),
        ("an unknown member", with("where", json!([])), "only the members"),
        ("five fields", with("who", json!(["a", "b", "c", "d", "e"])), "at most 4"),
        ("a field of the entry", with("who", json!(["@author"])), "JSON path or @meta"),
        ("a two-digit year", with("format", json!("%d.%m.%y")), "a directive other than"),
        ("no year", with("format", json!("%b %d %H:%M")), "one year"),
        ("%I without %p", with("format", json!("%Y-%m-%d %I:%M")), "used together"),
        ("%S without %M", with("format", json!("%Y-%m-%d %H:%S")), "%S needs %M"),
        ("two hours", with("format", json!("%Y-%m-%d %H %I%p")), "may be repeated"),
        ("a zone by name alone", with("zone", json!("Europe/Berlin")), "name and offsets"),
        ("no offsets", zone(json!([])), "1 to 512 rows"),
        ("513 offsets", zone(Value::from_iter((0..513).map(|at| json!([at, 0])))), "1 to 512 rows"),
        ("an offset of 15 hours", zone(json!([[0, 54_000]])), "1 to 512 rows"),
        ("rows out of order", zone(json!([[5, 0], [5, 60]])), "1 to 512 rows"),
    ];
    all.map(|(name, streams, error)| {
        wrong(name, name, error, &json!({}), json!({ "streams": streams.to_string() }))
    })
    .into()
}

pub fn described_cases() -> Vec<Value> {
    [time_cases(), event_cases(), invalid_lists()].concat()
}

pub fn check_described(case: &Value) -> Result<(), String> {
    let (name, text) = (&case["name"], |member: &str| case[member].as_str());
    let list = text("streams").map_or_else(|| case["streams"].to_string(), String::from);
    let streams =
        Descriptions::parse_by(list.as_bytes(), Rules::V2).map_err(|error| error.to_string())?;
    assert_eq!(Descriptions::parse(streams.to_json().as_bytes()).as_ref(), Ok(&streams));
    if let Some(time) = text("text") {
        let span = streams[0].read_time(time).map(|time| [time.first_ms, time.last_ms]);
        assert_eq!(json!(span), case["span"], "{name}: {:?}", span.map(|it| it.map(show_time)));
    }
    if let Some(filter) = text("filter") {
        let mut query = Query::new(Filter::parse_by(filter, Rules::V2, true).unwrap());
        (query.from_ms, query.until_ms) = (case["from_ms"].as_u64(), case["until_ms"].as_u64());
        query.streams = streams;
        let (metadata, mut evaluator) = (Metadata::default(), Evaluator::new(&query));
        let content = Content::Value(text("value").unwrap().as_bytes(), &metadata);
        let evaluated = evaluator.evaluate(&Version::new(
            text("key").unwrap().as_bytes(),
            b"",
            u64::MAX,
            content,
        ));
        let outcome = match evaluated.outcome {
            Outcome::Result => "result",
            Outcome::Undecided(reason) => reason.name(),
            _ => "left_out",
        };
        let lacks =
            evaluator.tally().fields.iter().any(|it| query.role_of(it).is_some() && it.objects > 0);
        assert_eq!(
            json!([
                outcome,
                evaluated.event_ms,
                lacks,
                evaluated.lacking.is_some(),
                evaluator.tally().zoneless
            ]),
            json!([case["outcome"], case["event_ms"], case["lacks"], case["lacks"], 0]),
            "{name}"
        );
    }
    Ok(())
}

#[test]
fn query_of_a_prefix_gets_only_its_own_descriptions() {
    let keys = ["t/", "t/a", "t/a/", "t/a/x", "t/a/y/", "t/ab/", "u"];
    let all = Descriptions::parse(
        json!(keys.map(|keys| json!({ "keys": keys, "ignore": true }))).to_string().as_bytes(),
    )
    .unwrap();
    let used =
        |prefix| Vec::from_iter(all.for_prefix(prefix).iter().map(|it| it.keys().to_owned()));
    assert_eq!(used("t/a/"), ["t/a/", "t/a/x", "t/a/y/"]);
    assert_eq!(
        (used("t/a"), used("t/b/"), used("t/a/y/z")),
        (vec!["t/a".into()], vec!["t/".into()], vec!["t/a/y/".into()])
    );
    assert!(used("") == keys && used("u/").is_empty());
}

proptest::proptest! {
    /// A time that is written with any format is read as a span that contains it.
    #[test]
    fn written_time_is_read_back(ms in 400_000_000_u64..4_000_000_000_000, offset_minutes in -720_i64..=840, parts in 0_usize..4) {
        let local = show_time(ms.checked_add_signed(60_000 * offset_minutes).unwrap());
        let (format, length) = [("%Y-%m-%d", 10), ("%Y-%m-%dT%H", 13), ("%Y-%m-%dT%H:%M", 16), ("%Y-%m-%dT%H:%M:%S", local.len() - 1)][parts];
        let list = json!([{ "keys": "k", "time": "t", "format": format, "zone": { "name": "X", "offsets": [[0, 60 * offset_minutes]] } }]);
        let time = Descriptions::parse(list.to_string().as_bytes()).unwrap()[0].read_time(&local[..length]).unwrap();
        proptest::prop_assert!((time.first_ms..=time.last_ms).contains(&ms));
        proptest::prop_assert_eq!(time.last_ms - time.first_ms + 1, [86_400_000, 3_600_000, 60_000, 1][parts]);
    }
}
