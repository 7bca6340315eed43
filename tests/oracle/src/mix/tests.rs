//! Each test gives the checker a true response, which must pass, and false ones, which must not.

use scribe_proof::{LeafKind, SigningKey, sha256};
use serde_json::{Value, json};

use super::request::Argument::{self, Key, Number, Time, Word};
use super::request::{Change, Content, Repeat, Step, Write};
use super::*;
use crate::event::Condition;

const KEY: &str = "mix/a";

type Exchange = (Request, String);

fn ok(body: impl std::fmt::Display) -> String {
    format!("HTTP/1.1 200 OK\r\n\r\n{body}")
}

fn refusal(code: &str) -> String {
    format!("HTTP/1.1 400 No\r\nscribe-error: {code}\r\n\r\n{}", json!({ "code": code }))
}

fn put(id: u64, value: &str, repeat: Repeat) -> Request {
    let change = Change::Put(Content { value: value.to_owned(), ..Content::default() });
    let steps = vec![Step { key: KEY.to_owned(), change, condition: Condition::None }];
    Request {
        route: "PUT /v1/keys/{key}",
        writes: vec![Write { id, steps, repeat }],
        ..Request::default()
    }
}

fn read(route: &'static str, arguments: &[(&'static str, Argument)]) -> Request {
    Request { route, arguments: arguments.to_vec(), ..Request::default() }
}

/// The key gets `on` at 10 ms and `off` at 20 ms, both acknowledged. The exchanges follow, and add the `later` values.
fn check(later: &[&str], exchanges: &[Exchange]) -> CheckResult {
    let (mut mix, mut ledger) = (Mix::default(), Ledger::default());
    for value in ["on", "off"].iter().chain(later) {
        ledger.push(Row {
            kind: LeafKind::Put,
            key: KEY.to_owned(),
            timestamp_ms: 10 * (ledger.size() + 1),
            leaf_hash: sha256(value.as_bytes()),
            continues: false,
            value: Some((*value).to_owned()),
            content_type: String::new(),
            note: String::new(),
            erased_by: None,
            erases: None,
        });
    }
    let first = [(0, "on"), (1, "off")]
        .map(|(at, value)| (put(at, value, Repeat::IfChanged), ok(json!({ "index": at }))));
    for (request, response) in first.iter().chain(exchanges) {
        let sent = mix.send(request.clone(), "n1", 0);
        mix.receive(sent, Response::parse(response.as_bytes()), &mut |_| 0);
    }
    mix.check(&ledger, SigningKey::from_seed("ledger", &[1; 32]).unwrap().verifier_key())
}

#[track_caller]
fn fails(verdict: CheckResult, words: &str) {
    let found = verdict.unwrap_err();
    assert!(found.contains(words), "{found}");
}

#[test]
fn a_plain_put_replays_only_the_newest_version() {
    let replay = |value, index| {
        (put(2, value, Repeat::IfChanged), ok(json!({ "index": index, "replayed": true })))
    };
    check(&[], &[replay("off", 1)]).unwrap();
    fails(check(&[], &[replay("on", 0)]), "plain write is lost");
    fails(check(&[], &[replay("on", 1)]), "is not at index 1");
    let again = (put(2, "off", Repeat::IfChanged), ok(json!({ "index": 2 })));
    fails(check(&["off"], &[again]), "repeats version 1");
}

#[test]
fn a_refused_write_never_appears_and_a_retried_one_once() {
    let attempt = |response| (put(2, "x", Repeat::Never), response);
    let lost = [attempt(String::new()), attempt(refusal("unknown_outcome"))];
    check(&[], &lost).unwrap();
    check(&["x"], &lost).unwrap();
    fails(check(&["x", "x"], &lost), "entry 3 was refused, is there twice");
    fails(check(&["x"], &[attempt(refusal("unavailable"))]), "entry 2 was refused");
    fails(
        check(&["x", "x"], &[2, 3].map(|index| attempt(ok(json!({ "index": index }))))),
        "at 2 and at 3",
    );
    fails(check(&[], &[attempt(refusal("idempotency_mismatch"))]), "a valid write is refused");
}

#[test]
fn a_read_sees_the_state_that_it_asks_for() {
    let list = |arguments: &[(&'static str, Argument)], size: u64, index: u64| {
        let page = json!({ "keys": [{ "key": KEY, "index": index }], "tree_size": size });
        check(&[], &[(read("GET /v1/keys", arguments), ok(page))])
    };
    let stale = || ("?consistency", Word("stale"));
    list(&[], 2, 1).unwrap();
    list(&[stale()], 1, 0).unwrap();
    list(&[("?at", Time(19))], 1, 0).unwrap();
    fails(list(&[], 1, 0), "a read sees tree size 1");
    fails(list(&[], 2, 0), "the page of the list");
    fails(list(&[stale(), ("Scribe-Min-Index", Number(1))], 1, 0), "sees tree size 1");
    fails(list(&[("?at", Time(20))], 1, 0), "a read at a time");
    fails(list(&[("?at", Number(1))], 2, 1), "sees tree size 2");
}

#[test]
fn a_refusal_must_be_true() {
    let get = |ms, code| {
        let request =
            read("GET /v1/keys/{key}", &[("{key}", Key(KEY.to_owned())), ("?at", Time(ms))]);
        check(&[], &[(request, refusal(code))])
    };
    get(9, "not_found").unwrap();
    get(30, "future").unwrap();
    fails(get(10, "not_found"), "is given as None");
    fails(get(15, "future"), "a point in the past");
}

#[test]
fn only_a_page_with_a_cursor_may_be_short() {
    let history = |index: u64, next: Value| {
        let request = read("GET /v1/keys/{key}/history", &[("{key}", Key(KEY.to_owned()))]);
        check(
            &[],
            &[(
                request,
                ok(json!({ "versions": [{ "index": index }], "next": next, "tree_size": 2 })),
            )],
        )
    };
    history(1, json!("c")).unwrap();
    fails(history(1, Value::Null), "the page of the history");
    fails(history(0, json!("c")), "the page of the history");
}

#[test]
fn a_watch_neither_repeats_nor_misses() {
    let watch = |arguments: &[(&'static str, Argument)], value: &str| {
        let entry = json!({ "index": 1, "value": value, "leaf_hash": sha256(b"off").to_hex() });
        check(
            &[],
            &[(read("GET /v1/watch", arguments), ok(format!("event: entry\ndata: {entry}\n\n")))],
        )
    };
    watch(&[("?from", Number(1))], "off").unwrap();
    fails(watch(&[("?from", Number(1))], "on"), "value and metadata");
    fails(watch(&[("?from", Number(0))], "off"), "misses");
    fails(watch(&[], "off"), "repeats");
}

#[test]
fn a_new_route_parameter_or_header_is_a_gap() {
    let arguments = ["?at", "?new", "New"].map(str::to_owned).to_vec();
    let mut found =
        gaps(&[("GET /v1/keys".to_owned(), arguments), ("GET /new".to_owned(), Vec::new())]);
    found.retain(|gap| !gap.ends_with("needs no excuse"));
    let expected = ["GET /v1/keys ?new", "GET /v1/keys New", "GET /new"];
    assert_eq!(found, expected.map(|form| format!("{form} is neither drawn nor excused")));
}
