//! `rules3.json`: what rules 3 decide and count for one version. The expectations follow from the rules, and not from this crate.
//!
//! A valid case has the members `prefix`, `filter`, `time`, `from_ms`, `until_ms`, and `zone` or `streams` and `sessions` of a
//! question, and a version with `key`, `index`, `appended_ms`, `metadata` and `value`, which is `null` if it is erased. It expects an
//! `outcome`, and a note's `names`, `totals` and `details`. Some also expect `event_ms` and `zoneless`. A case about folding has a
//! `text`, and expects `folded`, which is also trimmed. An invalid case has a `filter` or `streams` that must be rejected.

use scribe_proof::Metadata;
use scribe_proof::description::Descriptions;
use scribe_proof::field::parse_time;
use scribe_proof::filter::{Content, Filter, Version, fold};
use scribe_proof::query::{Evaluator, Question};
use serde_json::{Value, json};

use super::filters::name_of;
use super::results::with;
use super::{check, merge, valid, wrong};
use crate::results::*;

const INDEX: u64 = 7;
const T: &str = "2026-03-02T00:00:00Z";
const LOGS: [&str; 5] = ["a/aws", "a/hr", "a/local", "a/web", "sources/"];

fn ms(time: &str) -> u64 {
    parse_time(&format!("{time}Z")).unwrap()
}

fn streams() -> Value {
    json!([
        {
            "keys": LOGS[0], "time": "t", "who": ["user", "arn"], "who_if": [["issuer", "type=Federated"], ["owner", "level>5"]],
            "no_actor": "type=Insight", "session": ["key"], "opens_session": ["new"],
        },
        { "keys": LOGS[1], "time": "t", "who": ["user"], "object": ["doc"] },
        {
            "keys": LOGS[2], "time": "t", "other_times": ["u"], "format": "%d/%m/%Y %H:%M:%S",
            "other_formats": ["%m/%d/%Y %H:%M:%S", "%Y%m%d%H%M%S"], "zone": { "name": "X", "offsets": [[0, 3_600]] }, "who": ["user"],
        },
        { "keys": LOGS[3], "text": true, "format": "%Y-%m-%d", "other_formats": ["%Y-%m-%d %H:%M:%S"], "zone": "X" },
        { "keys": LOGS[4], "time": "t", "who": ["user"] },
        { "keys": "z/ignored", "ignore": true },
    ])
}

/// A version, and what it adds to a note. Until a method says otherwise, it is an event of 2 March that is left out.
#[derive(Clone)]
struct Case {
    members: Value,
    expected: Additions,
    log: usize,
}

fn plain(name: &str, filter: &str, value: impl ToString) -> Case {
    let members = json!({
        "prefix": "a/", "filter": filter, "time": null, "from_ms": null, "until_ms": null, "zone": null, "key": "a/1", "index": INDEX,
        "appended_ms": ms("2026-03-03T00:00:00"), "metadata": {}, "value": value.to_string(), "outcome": "left_out",
    });
    Case { members: valid(name, members), expected: Additions::default(), log: 0 }
}

fn march() -> Value {
    json!({ "from_ms": ms("2026-03-01T00:00:00"), "until_ms": ms("2026-04-01T00:00:00") })
}

fn described(name: &str, key: &str, filter: &str, mut value: Value) -> Case {
    if let Some(members) = value.as_object_mut() {
        members.entry("t").or_insert(T.into());
    }
    let text = value.as_str().map_or_else(|| value.to_string(), String::from);
    let mut case = plain(name, filter, text).with(march());
    case.members.as_object_mut().unwrap().remove("zone");
    case.log = LOGS.iter().position(|log| key.starts_with(log)).unwrap();
    case.expected.details = Some(PlainDetails::default());
    case.with(json!({ "key": key, "time": "@time", "streams": streams(), "sessions": [] }))
        .on_day(1)
}

impl Case {
    fn with(mut self, members: Value) -> Case {
        merge(&mut self.members, members);
        self
    }

    fn details(&mut self) -> &mut PlainDetails {
        self.expected.details.as_mut().unwrap()
    }

    fn counting(mut self, change: impl FnOnce(&mut PlainLog)) -> Case {
        let position = self.log;
        if let Some(details) = &mut self.expected.details {
            change(details.log(position));
        }
        self
    }

    /// Days count from 0 on 1 March.
    fn on_day(self, number: u64) -> Case {
        self.counting(|log| (log.events, log.days) = (1, [day(number) / 86_400_000].into()))
    }

    fn no_event(self) -> Case {
        self.counting(|log| (log.events, log.days) = (0, [].into()))
    }

    fn untimed(self) -> Case {
        self.no_event().counting(|log| log.untimed = 1).outcome("untimed")
    }

    fn outcome(self, outcome: &str) -> Case {
        self.with(json!({ "outcome": outcome }))
    }

    fn at(self, time: &str) -> Case {
        self.with(json!({ "event_ms": ms(time) }))
    }

    fn result(self) -> Case {
        self.outcome("result").counting(|log| log.results = 1)
    }

    fn naming(mut self, position: usize, count: u64) -> Case {
        self.expected.names[position] = count;
        self
    }

    fn by(self, way: usize) -> Case {
        self.result().naming(way, 1)
    }

    fn actor(mut self, way: usize, actor: &str) -> Case {
        self.details().actors.insert(actor.into(), 1);
        self.by(way)
    }

    fn mentions(mut self, fields: &[&str]) -> Case {
        let position = self.log;
        self.details().mentions.extend(fields.iter().map(|field| ((position, (*field).into()), 1)));
        self.counting(|log| log.others = 1)
    }

    fn lacks(self) -> Case {
        self.counting(|log| log.lacking[0] = 1)
    }

    fn sessions(self, listed: &[(&str, u64)]) -> Case {
        self.with(json!({ "sessions": listed }))
    }

    fn gap_in(mut self, logs: &[usize]) -> Case {
        self.expected.gaps = 1;
        logs.iter().for_each(|position| self.details().log(*position).gaps = 1);
        self
    }
}

fn folding() -> Vec<Value> {
    let all = [
        ("ZOË", "zoë"),
        ("Zoe\u{308}", "zoë"),
        ("STRAUẞ Strauß", "strauss strauss"),
        ("ΟΔΥΣΣΈΑΣ οδυσσέας", "οδυσσέασ οδυσσέασ"),
        ("IŞIL ışıl İpek i\u{307}\u{307}", "işil işil ipek i"),
        ("ＮＯＯＲ ﬁ ① ™", "noor fi 1 tm"),
        ("\u{feff}n\u{ad}o\u{200b}o\u{202e}r\u{fe0f}", "noor"),
        ("e\u{200d}\u{301}", "é"),
        ("\u{1100}\u{1175}\u{11b7}", "김"),
        ("a\u{301}\u{323}", "\u{1ea1}\u{301}"),
        ("ᾼ", "αι"),
        ("\u{a0}a\u{3000}b\t", "a b"),
    ];
    all.map(|(text, folded)| {
        valid(&format!("fold: {folded}"), json!({ "text": text, "folded": folded }))
    })
    .into()
}

#[rustfmt::skip]
fn comparisons() -> Vec<Case> {
    let all = [
        ("other scripts ignore case", r#"a:"андрей""#, "АНДРЕЙ", true),
        ("a decomposed scalar", r#"a:"ZOË""#, "zoe\u{308}", true),
        ("an accent still matters", "a:zoe", "zoe\u{308}", false),
        ("a scalar is trimmed", "a:ann", "\u{a0}\tann\u{b}\r\n", true),
        ("a term is trimmed", r#"a:" ann ""#, "ann", true),
        ("inner spaces remain", r#"a:"a b""#, "a  b", false),
        ("other control characters remain", "a:ann", "ann\u{1f}", false),
        ("= does not trim", "a=ann", "ann ", false),
        ("= does not fold", r#"a="zoë""#, "zoe\u{308}", false),
        ("a wildcard fits the trimmed scalar", "a:str*ss", " STRAUẞ ", true),
        ("a wildcard fits the untrimmed scalar", r#"a:" a"*"#, " Ann", true),
        ("a wildcard's parts are not trimmed", r#"a:*" b""#, "ab", false),
        ("a full-width star is not a wildcard", r#"a:"＊""#, "ann", false),
        ("a bare word is folded", r#""ÖZ""#, "xo\u{308}zil", true),
        ("a whole word", "a~203.0.113.7", "from 203.0.113.7:22", true),
        ("a longer number", "a~203.0.113.7", "from 203.0.113.70", false),
        ("a later occurrence", "a~ann", "joanna, ANN", true),
        ("overlapping occurrences", "a~a.a", "ba.a.a", true),
        ("an underscore is not a letter", "a~ann", "ann_b", true),
        ("an accented letter", "a~ren", "rené", false),
        ("a Cyrillic letter", r#"a~"андрей""#, "Андрейка", false),
        ("× is not a letter", "a~ann", "2×ann÷3", true),
        ("Chinese has no word ends", r#"a~"田中""#, "由田中子", true),
        ("a word that begins with no letter", r#"a~"@b""#, "ann@b", true),
        ("a whole word is trimmed", r#"a~" ann ""#, "(ann)", true),
        ("a list of whole words", "a~(bob OR ann)", "to ann", true),
        ("a whole word in any field", "~(bob OR ann)", "to ann", true),
        ("a field's name is not a word", "~a", "b", false),
        ("escaped bytes", r#"~"zoë""#, r"user ZO\xC3\x8B in", true),
        ("a word after an escaped line end", "~ann", r"denied\nann", true),
        ("a backslash before a name", "~noor", r"CORP\noor", true),
        ("three rounds of escapes", r#"~"zoë""#, r"zo\\\\u00eb", true),
        ("four rounds of escapes", r#"~"zoë""#, r"zo\\\\\\\\u00eb", false),
        ("a surrogate pair", r#"~"𠮷""#, r"\ud842\udfb7", true),
        ("a plain query has no last parts", "a:ann", "role/ann", false),
    ];
    let case = |(name, filter, scalar, matches): (&str, &str, &str, bool)| {
        plain(name, filter, json!({ "a": scalar })).outcome(if matches { "result" } else { "left_out" })
    };
    all.map(case).into()
}

#[rustfmt::skip]
fn names() -> Vec<Case> {
    let hr = |name: &str, filter: &str, value| described(name, "a/hr", filter, value);
    let aws = |name: &str, value| described(name, "a/aws", "@who:ann", value);
    let user = |name: &str, filter: &str, user: &str| hr(name, filter, json!({ "user": user }));
    let long = format!("{}/ann", "€".repeat(90));
    let mut all = Vec::from_iter(["role/Ann", "urn:ann", "f|ann ", "live#ann", r"CORP\ann", "a\"\n/ann"].map(|actor| {
        user(&format!("a last part: {actor:?}"), "@who:ann", actor).actor(LAST_PART, actor)
    }));
    all.extend([
        user("the actor is as it is written", "@who:ann", " ANN").actor(WHOLE, " ANN"),
        user("a long actor is cut", "@who:ann", &long).actor(LAST_PART, &long[..255]),
        user("a hyphen begins no last part", "@who:ann", "svc-ann"),
        user("a part in the middle", "@who:ann", "role/ann/x"),
        user("a name with a separator", r#"@who:"ops/ann""#, "role/ops/ann").actor(LAST_PART, "role/ops/ann"),
        user("an IPv6 address has no last part", "@who:7", "2001:db8::7"),
        user("a port is not a last part", "@who:22", "203.0.113.7:22"),
        user("nor is the port of an IPv6 address", "@who:22", "[2001:db8::7]:22"),
        user("the empty name has no last part", r#"@who:"""#, "role/"),
        user("= has no last part", "@who=ann", "role/ann"),
        user("= is not a name", "@who=ann", "ann").result(),
        user("a wildcard is not a name", "@who:an*", "anna").result(),
        user("an ordinary field has no last part", "user:ann", "role/ann"),
        user("a negated name matches a last part", "-@who:ann", "role/ann"),
        hr("an object has a last part", "@object:q1", json!({ "doc": "files/Q1" })).actor(LAST_PART, "files/Q1"),
        hr("who precedes object", "@object:ann @who:ann", json!({ "doc": "ANN", "user": "Ann" })).actor(WHOLE, "Ann"),
        aws("the whole name precedes a last part", json!({ "user": "x/ann", "arn": "Ann" })).actor(WHOLE, "Ann"),
        aws("fields are in the description's order", json!({ "arn": "ANN", "user": "Ann" })).actor(WHOLE, "Ann"),
        aws("who_if applies", json!({ "type": "Federated", "issuer": "ann" })).actor(WHOLE, "ann"),
        aws("who_if does not apply", json!({ "type": "Role", "issuer": "ann", "arn": "x" })).mentions(&["issuer"]),
        aws("who_if is unknown", json!({ "level": "high", "owner": "ann" })).actor(WHOLE, "ann"),
        aws("only a field of who_if that does not apply", json!({ "issuer": "bob" })).lacks(),
        aws("no_actor applies", json!({ "type": "Insight" })),
        aws("no_actor does not hide an actor", json!({ "type": "Insight", "user": "ann" })).actor(WHOLE, "ann"),
        hr("a renamed field", "@who:ann", json!({ "usr": "ann" })).lacks().mentions(&["usr"]),
        hr("mentions in a list", "@who:ann", json!({ "user": "bob", "to": [{ "id": "x/Ann" }, { "id": "ann" }], "a b": "ann" }))
            .mentions(&["to.id", r#""a b""#]),
        hr("a mention in a string", "@who:ann", json!({ "user": "bob", "body": r#"{"to":"ann"}"# })).mentions(&["body.to"]),
        user("a mention in metadata", "@who:ann", "bob").with(json!({ "metadata": { "by": "ann" } })).mentions(&["@meta.by"]),
        hr("a word in a sentence is not a mention", "@who:ann", json!({ "user": "bob", "note": "ask ann" })),
        hr("a mention that the filter excludes", "@who:ann op:x", json!({ "user": "bob", "to": "ann", "op": "y" })),
        hr("a mention outside the period", "@who:ann", json!({ "t": "2026-05-01T00:00:00Z", "user": "bob", "to": "ann" })).no_event(),
        hr("an untimed mention", "@who:ann", json!({ "t": "soon", "user": "bob", "to": "ann" })).untimed().outcome("left_out").mentions(&["to"]),
        hr("a negated name has no mentions", "-@who:ann op:x", json!({ "user": "bob", "to": "ann" })),
        hr("an erased version", "@who:ann", json!({})).with(json!({ "value": null })).no_event().counting(|log| log.erased = 1).outcome("erased"),
    ]);
    all
}

#[rustfmt::skip]
fn followed_sessions() -> Vec<Case> {
    let aws = |name: &str, listed: &[(&str, u64)], value| described(name, "a/aws", "@who:ann", value).sessions(listed);
    let in_session = json!({ "arn": "x", "key": "K1" });
    let opener = |name: &str, listed: &[(&str, u64)], time: &str| aws(name, listed, json!({ "t": time, "user": "ann", "new": "K1" }));
    let child = |name: &str, listed: &[(&str, u64)]| aws(name, listed, json!({ "arn": "x", "key": "K1", "new": "K2" })).by(SESSION);
    let erased = |name: &str, time: &str| aws(name, &[], json!({})).with(json!({ "value": null, "appended_ms": ms(time) })).no_event().outcome("erased");
    vec![
        aws("in a session", &[("K1", 1)], in_session.clone()).by(SESSION),
        aws("a session's name is exact", &[("k1", 1), ("K1 ", 2)], in_session.clone()),
        aws("a session is not an actor", &[("piet", 1)], json!({ "user": "piet" })),
        aws("a last part precedes a session", &[("K1", 1)], json!({ "arn": "x/ann", "key": "K1" })).actor(LAST_PART, "x/ann"),
        described("a session in a log without the field", "a/hr", "@who:ann", json!({ "user": "x", "key": "K1" })).sessions(&[("K1", 1)]),
        described("the rest of the filter applies in a session", "a/aws", "@who:ann op:x", in_session).sessions(&[("K1", 1)]),
        opener("a confirmed session", &[("K1", INDEX)], T).actor(WHOLE, "ann").naming(CONFIRMED, 1),
        opener("an unlisted session", &[], T).actor(WHOLE, "ann").naming(UNLISTED, 1),
        opener("a session that is listed with another index", &[("K1", 1)], T).actor(WHOLE, "ann"),
        opener("an opener 36 hours before", &[], "2026-02-27T12:00:00Z").no_event().naming(UNLISTED, 1),
        opener("an opener just before that", &[("K1", INDEX)], "2026-02-27T11:59:59.999Z").no_event(),
        opener("an opener at the period's end", &[], "2026-04-01T00:00:00Z").no_event(),
        opener("an untimed opener", &[], "soon").untimed().naming(UNLISTED, 1),
        opener("an opener that the filter excludes", &[], T).with(json!({ "filter": "@who:ann op:x" })).naming(UNLISTED, 1),
        opener("a negated name follows no sessions", &[], T).with(json!({ "filter": "-@who:ann" })),
        aws("another person's opener", &[("K1", INDEX)], json!({ "user": "bob", "new": "K1" })),
        aws("distinct sessions that are not blank", &[], json!({ "user": "ann", "new": ["K1", "K1", " ", "", "K2"] })).actor(WHOLE, "ann").naming(UNLISTED, 2),
        child("a session of an earlier one", &[("K1", 9), ("K2", INDEX)]).naming(CONFIRMED, 1),
        child("a session of a later one", &[("K2", INDEX), ("K1", 1)]),
        child("an unlisted session of a listed one", &[("K1", 1)]).naming(UNLISTED, 1),
        aws("a session cannot open itself", &[("K1", INDEX)], json!({ "arn": "x", "key": "K1", "new": "K1" })).by(SESSION),
        erased("an erasure 60 hours before", "2026-02-26T12:00:00").counting(|log| log.erased = 1),
        erased("an erasure just before that", "2026-02-26T11:59:59.999"),
    ]
}

#[rustfmt::skip]
fn lines_and_times() -> Vec<Case> {
    let line = |name: &str, filter: &str, line: &str| described(name, "a/web", filter, line.into());
    let ann = |name: &str, text: &str| line(name, "@who:ann", text);
    let local = |name: &str, value| described(name, "a/local", "", value);
    let zoned = |name: &str, time: &str, offsets: Value| {
        let zone = if offsets.is_null() { offsets } else { json!({ "name": "X", "offsets": offsets }) };
        plain(name, "", json!({ "t": time })).with(march()).with(json!({ "time": "t", "zone": zone, "zoneless": 0 }))
    };
    let zoneless = |case: Case| case.with(json!({ "zoneless": 1 }));
    vec![
        ann("a line with a name", "2026-03-02 09:00:00 sshd: ANN from x").by(TEXT).at("2026-03-02T08:00:00"),
        ann("a line with a longer name", "2026-03-02 09:00:00 sshd: anna"),
        ann("a line's day is its first millisecond's", "2026-03-03 ann").by(TEXT).at("2026-03-02T23:00:00"),
        ann("the first time in a line", "<38>[2026-03-02 09:00:00] ann until 2026-05-01 00:00:00").by(TEXT).at("2026-03-02T08:00:00"),
        ann("a time after or before a digit", "12026-05-01 2026-05-011 2026-03-02 09:00:00 ann").by(TEXT).at("2026-03-02T08:00:00"),
        ann("a line without a time", "Mar  2 09:00:00 ann").untimed(),
        ann("a line across the period's start", "2026-03-01 ann").untimed(),
        ann("a line that is JSON", r#"{"at":"2026-03-02 09:00:00","to":"ann"}"#).by(TEXT),
        line("an object in a line", "@object:q1", "2026-03-02 09:00:00 GET /files/q1?x").by(TEXT),
        line("a wildcard fits a part of a line", "@who:an*a", "2026-03-02 09:00:00 joanna left").result(),
        line("@what is the line", "@what:*denied", "2026-03-02 09:00:00 DENIED").result(),
        line("@time is a part of the line", r#"@time="2026-03-02 09:00:00""#, "x 2026-03-02 09:00:00 y").result(),
        line("a line has no fields", "-user:ann", "2026-03-02 09:00:00 user:ann").result(),
        ann("a piece of a line", "2026-03-02 09:00:00 an").with(json!({ "metadata": { "piece": "1/2" } })).untimed().outcome("unreadable"),
        local("one format fits", json!({ "t": "13/03/2026 09:00:00" })).result().on_day(12).at("2026-03-13T08:00:00"),
        local("two formats agree", json!({ "t": "03/03/2026 09:00:00" })).result().on_day(2),
        local("two formats disagree", json!({ "t": "03/04/2026 09:00:00" })).untimed(),
        local("another time field", json!({ "t": null, "u": "20260302090000" })).result().at("2026-03-02T08:00:00"),
        local("two time fields agree", json!({ "t": "03/13/2026 09:00:00", "u": "20260313090000" })).result().on_day(12),
        local("one time field is outside", json!({ "t": "03/13/2026 09:00:00", "u": "20260413090000" })).untimed(),
        local("one time field is unreadable", json!({ "t": "03/13/2026 09:00:00", "u": "soon" })).untimed(),
        zoneless(zoned("no zone, far from an edge", "2026-03-01 14:00:00", Value::Null)).result().at("2026-03-01T14:00:00"),
        zoneless(zoned("no zone, near the start", "2026-03-01 13:59:59", Value::Null)).untimed(),
        zoneless(zoned("no zone, near the end", "2026-03-31 12:00:00", Value::Null)).untimed(),
        zoneless(zoned("no zone, just after the end", "2026-04-01 13:59:59", Value::Null)).untimed(),
        zoneless(zoned("no offset at that time", "2026-03-01 09:00:00", json!([[1_800_000_000, 0]]))).untimed(),
        zoned("the question's zone", "2026-04-01 00:30:00", json!([[0, 3_600]])).result().at("2026-03-31T23:30:00"),
        zoned("a time's own offset", "2026-04-01T00:30:00Z", json!([[0, 3_600]])),
    ]
}

#[rustfmt::skip]
fn records() -> Vec<Case> {
    let record = |stream: &str, kind: &str| json!({ "version": 1, "stream": stream, "splitting": "--lines", "kind": kind });
    let under = |name: &str, prefix: &str, key: &str, value: &Value| plain(name, "", value).with(json!({ "prefix": prefix, "key": key }));
    let gap = |name: &str, stream: &str, kind: &str| described(name, "sources/s/gaps", "@who:ann", record(stream, kind)).no_event();
    let position = record("a/hr", "cut");
    vec![
        under("a position", "", "sources/s/12", &position),
        under("a source's keys", "", "sources/s/keys", &position),
        under("a run", "", "sources/.runs/ab", &json!({ "version": 1, "first_index": 4 })),
        under("the descriptions", "", "scribe/descriptions", &json!([])),
        under("a position under its own prefix", "sources/", "sources/s/12", &position).result(),
        under("a user's event with a position's key", "", "sources/s/12", &json!({ "version": 1, "stream": "a" })).result(),
        under("a record's fields under another key", "", "sources/s/t/12", &position).result(),
        under("a user's event under scribe/", "", "scribe/notes", &json!([])).result(),
        gap("a gap", "a/hr", "missing").gap_in(&[1]),
        gap("a gap of a key without a description", "a/other", "cut").gap_in(&[]),
        gap("a gap of an unknown kind", "a/web", "newer").gap_in(&[3]),
        gap("a split line is not a gap", "a/hr", "split_line"),
        gap("a gap outside the prefix", "b/hr", "cut"),
        gap("a gap of an ignored key", "z/ignored", "cut").with(json!({ "prefix": "z/" })),
        gap("a gap 24 hours before", "a/hr", "cut").with(json!({ "filter": "", "appended_ms": ms("2026-02-28T00:00:00") })).gap_in(&[1]),
        gap("a gap just before that", "a/hr", "cut").with(json!({ "filter": "", "appended_ms": ms("2026-02-27T23:59:59.999") })),
        gap("a gap 60 hours before, with sessions", "a/hr", "cut").with(json!({ "appended_ms": ms("2026-02-26T12:00:00") })).gap_in(&[1]),
        gap("a gap just before that, with sessions", "a/hr", "cut").with(json!({ "appended_ms": ms("2026-02-26T11:59:59.999") })),
        gap("an erased gap", "a/hr", "cut").with(json!({ "value": null })).gap_in(&[0, 1, 2, 3, 4]),
    ]
}

#[rustfmt::skip]
fn invalid() -> Vec<Value> {
    let list = |members: Value| json!({ "streams": json!([with(json!({ "keys": "a", "time": "t" }), members)]).to_string() });
    let text = |members: Value| json!({ "streams": json!([with(json!({ "keys": "a", "text": true }), members)]).to_string() });
    let fields = |count: u8| Vec::from_iter((0..count).map(|at| format!("f{at}")));
    let all = [
        ("an empty whole word", "", json!({ "filter": r#"a~"""# })),
        ("a whole word of white space", "", json!({ "filter": "~\" \u{200b}\"" })),
        ("nine fields", "", list(json!({ "who": fields(9) }))),
        ("nine fields with who_if", "", list(json!({ "who": fields(8), "who_if": [["a", "b:c"]] }))),
        ("nine session fields", "", list(json!({ "session": fields(9) }))),
        ("eight other times", "", list(json!({ "other_times": fields(8) }))),
        ("other formats without a format", "", list(json!({ "other_formats": ["%Y-%m-%d"] }))),
        ("who_if without a filter", "", list(json!({ "who_if": [["a"]] }))),
        ("an invalid filter", "", list(json!({ "no_actor": "a:(" }))),
        ("a zone that no earlier description has", "", list(json!({ "zone": "UTC" }))),
        ("text without a format", "", text(json!({}))),
        ("text with a time field", "", text(json!({ "format": "%Y-%m-%d", "time": "t" }))),
        ("text with a role", "", text(json!({ "format": "%Y-%m-%d", "who": ["u"] }))),
        ("text without a year", "", text(json!({ "format": "%b %d %H:%M:%S" }))),
    ];
    all.map(|(name, error, members)| wrong(name, name, error, &json!({}), members)).into()
}

pub fn rules3_cases() -> Vec<Value> {
    let versions =
        [comparisons(), names(), followed_sessions(), lines_and_times(), records()].concat();
    let versions = versions.into_iter().map(|case| with(case.members, case.expected.to_json()));
    [folding(), versions.collect(), invalid()].concat()
}

fn question_of(case: &Value) -> Question {
    let members =
        ["prefix", "filter", "time", "from_ms", "until_ms", "zone", "streams", "sessions"];
    let [prefix, filter, time, from_ms, until_ms, zone, streams, sessions] =
        members.map(|name| &case[name]);
    let last = match streams {
        Value::Null => format!(r#""zone":{zone}"#),
        _ => format!(r#""streams":{streams},"sessions":{sessions}"#),
    };
    let line = format!(
        r#"{{"scribe_evidence":2,"proves":"query","rules":3,"prefix":{prefix},"filter":{filter},"time":{time},"from_ms":{from_ms},"until_ms":{until_ms},"since":null,"appended_since_ms":null,"at":100,"as_of_ms":0,"limit":null,"oldest_first":false,"undecided":false,{last}}}"#
    );
    Question::parse(line.as_bytes()).unwrap_or_else(|error| panic!("{line}: {error}"))
}

pub fn check_rules3(case: &Value) -> Result<(), String> {
    let (name, text) = (&case["name"], |member: &str| case[member].as_str());
    if let Some(unfolded) = text("text") {
        assert_eq!(fold(unfolded), case["folded"], "{name}");
        return Ok(());
    }
    if let Some(list) = text("streams") {
        return check(Descriptions::parse(list.as_bytes()).map(drop));
    }
    let Some(key) = text("key") else {
        return check(Filter::parse(text("filter").unwrap()).map(drop));
    };
    let question = question_of(case);
    let query = &question.query;
    let pairs = case["metadata"].as_object().unwrap().iter();
    let pairs = pairs.map(|(name, text)| (name.clone(), text.as_str().unwrap().to_owned()));
    let metadata = Metadata::new("", pairs.collect()).unwrap();
    let content =
        text("value").map_or(Content::Erased, |it| Content::Value(it.as_bytes(), &metadata));
    let version =
        Version::new(key.as_bytes(), b"", case["appended_ms"].as_u64().unwrap(), content).at(INDEX);
    let (mut evaluator, keys) = (Evaluator::new(query), question.keys());
    if key.ends_with("/gaps") {
        evaluator.count_gap(&keys, &version);
    }
    let evaluated = keys.has(key.as_bytes()).then(|| evaluator.evaluate(&version));
    let mut found = additions_of(query, evaluator.tally()).to_json();
    found["outcome"] = evaluated.as_ref().map_or("left_out", |it| name_of(it.outcome)).into();
    found["event_ms"] = evaluated.and_then(|it| it.event_ms).into();
    found["zoneless"] = evaluator.tally().zoneless.into();
    let differing = found
        .as_object()
        .unwrap()
        .iter()
        .find(|(member, it)| case.get(member).is_some_and(|wanted| wanted != *it));
    differing
        .map_or(Ok(()), |(member, it)| Err(format!("{member} is {it}, must be {}", case[member])))
}
