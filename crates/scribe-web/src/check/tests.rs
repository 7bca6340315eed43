//! The answers for `testdata/vectors`, asked for as the page does.

use std::path::Path;

use serde_json::Value;

use super::*;

pub(super) fn put(session: &mut Session, input: Input, bytes: &[u8]) {
    session.reserve(input, bytes.len()).unwrap().copy_from_slice(bytes);
}

pub(super) fn answer(session: &Session) -> Value {
    serde_json::from_str(session.answer()).unwrap()
}

/// Does all that the page does with its inputs. `Err` holds the step and the error.
fn check(
    receipt: &[u8],
    trust: &str,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Result<Value, (String, String)> {
    let mut session = Session::default();
    let ok = |session: &Session| {
        let answer = answer(session);
        let text = |name: &str| answer[name].as_str().unwrap_or_default().to_owned();
        match answer["ok"].as_bool().unwrap() {
            true => Ok(answer),
            false => Err((text("step"), text("error"))),
        }
    };
    put(&mut session, Input::Trust, trust.as_bytes());
    session.read_trust();
    ok(&session)?;
    put(&mut session, Input::Receipt, receipt);
    if let Some(key) = key {
        put(&mut session, Input::EntryKey, readable::show_key(key).as_bytes());
    }
    session.verify(key.is_some());
    let verified = ok(&session)?;
    if let Some(value) = value {
        session.value_begin(value.len() as u64);
        ok(&session)?;
        // Unequal pieces: their borders must not matter.
        let (first, second) = value.split_at(value.len() / 3);
        for piece in [first, second, b""] {
            put(&mut session, Input::Piece, piece);
            session.value_piece();
        }
        session.value_end();
        ok(&session)?;
    }
    Ok(verified)
}

fn cases() -> Vec<Value> {
    read_cases("receipt.json")
}

pub(super) fn read_cases(name: &str) -> Vec<Value> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/vectors").join(name);
    let file: Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    file["cases"].as_array().unwrap().clone()
}

/// A valid receipt with its opening, and its policy.
fn opened_receipt() -> (String, String) {
    let cases = cases();
    let case = cases.iter().find(|case| case["name"] == "opened receipt").unwrap();
    let text = |name: &str| case[name].as_str().unwrap().to_owned();
    (text("receipt"), text("policy"))
}

/// A session that has verified a receipt.
fn verified(receipt: &str, policy: &str) -> Session {
    let mut session = Session::default();
    put(&mut session, Input::Trust, policy.as_bytes());
    session.read_trust();
    put(&mut session, Input::Receipt, receipt.as_bytes());
    session.verify(false);
    session
}

/// Checks a value that is said to have `length` bytes.
fn check_value(session: &mut Session, length: u64, value: &[u8]) -> Value {
    session.value_begin(length);
    put(session, Input::Piece, value);
    session.value_piece();
    session.value_end();
    answer(session)
}

fn bytes(hex: &Value) -> Option<Vec<u8>> {
    let hex = hex.as_str()?.as_bytes();
    let digits = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    Some(hex.chunks(2).map(digits).collect())
}

#[test]
fn vectors_hold() {
    let cases = cases();
    assert!(cases.len() > 20);
    for case in cases {
        let receipt = case["receipt"].as_str().unwrap().as_bytes();
        let policy = case["policy"].as_str().unwrap();
        let (key, value) = (bytes(&case["key"]), bytes(&case["value"]));
        let checked = check(receipt, policy, key.as_deref(), value.as_deref());
        assert_eq!(checked.is_ok(), case["valid"], "{}: {checked:?}", case["name"]);
        match checked {
            Ok(answer) => assert_eq!(answer["entry"]["index"], case["index"].to_string()),
            Err((step, error)) => {
                assert!(!step.is_empty());
                assert!(
                    error.contains(case["error"].as_str().unwrap()),
                    "{}: {error}",
                    case["name"]
                );
            }
        }
    }
}

#[test]
fn answers_describe_policy_and_entry() {
    let (receipt, policy) = opened_receipt();
    let mut session = Session::default();
    put(&mut session, Input::Trust, policy.as_bytes());
    session.read_trust();
    let trust = answer(&session);
    assert_eq!(trust["kind"], "policy");
    assert_eq!(trust["logs"][0]["name"], "example.com/ledger");
    assert_eq!(trust["witnesses"].as_array().unwrap().len(), 3);
    assert_eq!(trust["witnesses"][2]["key_name"], "example.com/ledger/node/3");
    assert_eq!(trust["rules"][0]["threshold"], "2");
    assert_eq!(trust["rules"][0]["members"][1], "node-2");
    assert_eq!(trust["quorum"], "nodes");

    put(&mut session, Input::Receipt, receipt.as_bytes());
    session.verify(false);
    let told = answer(&session);
    assert_eq!(told["entry"]["key"], "greeting");
    assert_eq!(told["entry"]["index"], "137");
    assert_eq!(told["entry"]["kind"], "put");
    assert_eq!(told["entry"]["timestamp_ms"], "1790000000123");
    assert_eq!(told["entry"]["author"], "alice");
    assert_eq!(told["entry"]["redacted"], false);
    assert_eq!(told["checkpoint"]["tree_size"], "300");
    assert_eq!(told["checkpoint"]["origin"], "example.com/ledger");
    // Two of the three nodes cosigned, each at its own time.
    assert_eq!(told["cosigned"][0]["time"], "1790000001");
    assert_eq!(told["cosigned"][2], Value::Null);

    let told = check_value(&mut session, 5, b"hello");
    assert_eq!(told["content_type"], "text/plain; charset=utf-8");
    assert_eq!(told["pairs"][0]["name"], "language");
    assert_eq!(told["pairs"][0]["value"], "en");
}

#[test]
fn only_a_ledger_key_may_replace_a_policy() {
    let (receipt, policy) = opened_receipt();
    let receipt = receipt.as_bytes();
    let word = |line: usize, at: usize| {
        let line = policy.lines().nth(line).unwrap();
        line.split(' ').nth(at).unwrap().to_owned()
    };
    let (ledger, node) = (word(0, 1), word(1, 2));
    assert!(check(receipt, &format!("  {ledger}\n"), None, Some(b"hello")).is_ok());
    let refused = |trust: &str| check(receipt, trust, None, None).unwrap_err();
    // A node's key is not the ledger's.
    assert_eq!(refused(&node).0, "trust");
    assert_eq!(refused("").0, "trust");
    assert_eq!(refused("  \n ").0, "trust");
    assert_eq!(refused("example.com/ledger").0, "trust");
    // One flipped digit of the key id.
    assert_eq!(refused(&ledger.replace("+3481", "+3482")).0, "trust");
}

#[test]
fn changed_input_voids_earlier_results() {
    let (receipt, policy) = opened_receipt();
    for changed in [Input::Receipt, Input::Trust, Input::EntryKey] {
        let mut session = verified(&receipt, &policy);
        assert_eq!(answer(&session)["ok"], true);
        session.value_begin(5);
        put(&mut session, changed, b"x");
        // The value was begun for an entry that is gone.
        put(&mut session, Input::Piece, b"hello");
        session.value_piece();
        session.value_end();
        assert_eq!(answer(&session)["ok"], false, "{changed:?}");
        session.value_begin(5);
        assert_eq!(answer(&session)["ok"], false, "{changed:?}");
        if changed == Input::Trust {
            session.verify(false);
            assert_eq!(answer(&session)["step"], "trust");
        }
    }
}

#[test]
fn value_of_another_length_does_not_match() {
    let (receipt, policy) = opened_receipt();
    let mut session = verified(&receipt, &policy);
    for (said, value) in [(5, "hell"), (5, "hello!"), (4, "hello"), (u64::MAX, "hello")] {
        let answer = check_value(&mut session, said, value.as_bytes());
        assert_eq!(answer["step"], "value", "{said} {value}");
    }
    assert_eq!(check_value(&mut session, 5, b"hello")["ok"], true);
}

#[test]
fn long_and_malformed_inputs_are_refused() {
    let mut session = Session::default();
    for number in 0..8 {
        let input = Input::from_number(number).unwrap();
        assert!(session.reserve(input, input.longest()).is_some());
        assert!(session.reserve(input, input.longest() + 1).is_none());
    }
    assert!(Input::from_number(8).is_none());
    let cases = cases();
    let policy = cases[0]["policy"].as_str().unwrap();
    for garbage in [&b""[..], b"\xff\xfe", b"hello", b"\n\n\n", &[0; 70_000]] {
        assert_eq!(check(garbage, policy, None, None).unwrap_err().0, "receipt");
    }
}

#[test]
fn receipt_with_any_changed_byte_is_refused() {
    let (receipt, policy) = opened_receipt();
    let receipt = receipt.as_bytes();
    for at in 0..receipt.len() {
        let mut changed = receipt.to_vec();
        changed[at] ^= 1;
        let checked = check(&changed, &policy, Some(b"greeting"), Some(b"hello"));
        // A changed name or key id makes a signature unknown. Two cosignatures are needed, and there are only two.
        assert!(checked.is_err(), "byte {at} is {:?}", char::from(receipt[at]));
    }
}

#[test]
fn changes_by_editors_are_undone_or_named() {
    let cases = cases();
    let (receipt, policy) = (&cases[0]["receipt"], &cases[0]["policy"]);
    let (receipt, policy) = (receipt.as_str().unwrap(), policy.as_str().unwrap());
    for text in [&receipt.replace('\n', "\r\n"), &format!("{receipt}\n"), receipt.trim_end()] {
        assert!(check(text.as_bytes(), policy, None, None).is_ok(), "{text:?}");
    }
    let quoted = format!("> {}", receipt.replace('\n', "\n> "));
    let (step, error) = check(quoted.as_bytes(), policy, None, None).unwrap_err();
    assert!(step == "receipt" && error.contains("quoted lines"), "{error}");
}

#[test]
fn answers_are_checked_as_the_vectors_say() {
    for case in read_cases("answer.json") {
        let text = |name: &str| case[name].as_str().unwrap_or_default();
        let name = text("name");
        // The page takes these parts of the question from the answer, and shows them.
        if ["another claim", "another size", "a receipt"].contains(&name) {
            continue;
        }
        let bytes = |name: &str| {
            let text = case[name].as_str()?;
            let pairs = text.as_bytes().chunks(2).map(|pair| std::str::from_utf8(pair).unwrap());
            Some(pairs.map(|pair| u8::from_str_radix(pair, 16).unwrap()).collect::<Vec<u8>>())
        };
        let is_plain = text("claim") != "list" && case["system"] == false;
        let (key, value) = (bytes("key").filter(|_| is_plain), bytes("value"));
        let found =
            check(text("answer").as_bytes(), text("policy"), key.as_deref(), value.as_deref());
        match (found, case["valid"].as_bool().unwrap()) {
            (Ok(found), true) => {
                let said = found["answer"]["versions"].as_array().unwrap().iter();
                let said: Vec<_> = said.map(|version| version["index"].as_str().unwrap()).collect();
                let known = case["versions"].as_array().unwrap().iter();
                let known: Vec<_> = known.map(|version| version[1].to_string()).collect();
                assert_eq!(said, known, "{name}");
                assert_eq!(found["answer"]["at"].as_str().unwrap(), case["at"].to_string());
            }
            (Err((_, error)), false) => assert!(error.contains(text("error")), "{name}: {error}"),
            (found, _) => panic!("{name}: {found:?}"),
        }
    }
}
