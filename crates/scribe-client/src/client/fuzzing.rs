//! Fuzz targets: a node's answers, and a witness's address. `tests/fuzz/` runs them, and plain tests run them over their
//! corpora. Built only for tests and with the feature `fuzzing`, which no release has.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::ndjson::Lines;
use super::sse::Events;
use crate::order_file::OrderVerifier;
use crate::verify::check_entry;
use crate::wire;
use crate::witness::WitnessAddress;

/// A target's name and function.
pub type Target = (&'static str, fn(&[u8]));

/// All targets.
pub const TARGETS: &[Target] = &[
    ("answer", answer),
    ("answer_stream", answer_stream),
    ("order_file", order_file),
    ("witness_address", witness_address),
];

/// The file of an order. The key has signed only the orders of `testdata/order-files.json`.
pub fn order_file(data: &[u8]) {
    const KEY: &str = "example.com/ledger+85ef7871+AXYIkOhktr9jQ4OvJgk+fBh4fXxYMZrmIewPXioIYHRg";
    let key = scribe_proof::VerifierKey::parse(KEY).expect("a key");
    let mut verifier = OrderVerifier::default();
    let refusals =
        data.split(|byte| *byte == b'\n').filter(|line| verifier.line(line, &key).is_err()).count();
    if let Ok(verdict) = verifier.finish() {
        assert_eq!(refusals, 0, "a refusal was forgotten");
        assert!(matches!(
            (&*verdict.reference, verdict.values),
            ("T-17", 1..=3) | ("T-18", 1) | (_, 0)
        ));
        assert!(verdict.sentences().iter().all(|sentence| !sentence.contains('\n')));
    }
}

/// Reads a body, writes it and reads it again.
fn json<T: DeserializeOwned + Serialize>(body: &[u8]) -> Option<T> {
    let read: T = serde_json::from_slice(body).ok()?;
    let written = serde_json::to_vec(&read).expect("JSON");
    let again: T = serde_json::from_slice(&written).expect("what was written can be read");
    assert_eq!(serde_json::to_vec(&again).expect("JSON"), written);
    Some(read)
}

/// Longest answer read here, in bytes. In memory it takes thirty times as much, which a client does not limit.
const ANSWER_LENGTH_MAX: usize = 32 * 1_024;

/// The body of an answer. The first byte chooses its type.
pub fn answer(data: &[u8]) {
    let Some((kind, body)) = data.split_first() else {
        return;
    };
    let body = &body[..body.len().min(ANSWER_LENGTH_MAX)];
    match kind % 14 {
        0 => drop(json::<wire::Appended>(body)),
        1 => drop(json::<wire::History>(body)),
        2 => {
            for key in json::<wire::KeyList>(body).into_iter().flat_map(|list| list.keys) {
                let _ = key.key_bytes();
            }
        }
        3 => drop(json::<wire::KeysGetResponse>(body)),
        4 => drop(json::<wire::TransactionResponse>(body)),
        5 => {
            let Some(entry) = json::<wire::EntryView>(body) else {
                return;
            };
            if let Ok(hash) = check_entry(&entry) {
                // No member may differ from the leaf.
                assert_eq!(entry.leaf_hash, hash.into());
                assert!(entry.leaf_base64.is_some());
                let mut other = entry.clone();
                other.timestamp_ms ^= 1;
                assert!(check_entry(&other).is_err(), "another time than the leaf's");
            }
        }
        6 => drop(json::<wire::EntryPage>(body)),
        7 => drop(json::<wire::InclusionProof>(body)),
        8 => drop(json::<wire::ConsistencyProof>(body)),
        9 => drop(json::<wire::LedgerInfo>(body)),
        10 => drop(json::<wire::ReceiptsResponse>(body)),
        11 => {
            if let Some(problem) = json::<wire::Problem>(body) {
                assert_eq!(
                    problem.error_code().is_some(),
                    problem.code.parse::<crate::ErrorCode>().is_ok()
                );
                let _ = problem.is_retryable();
            }
        }
        12 => drop(json::<wire::Cluster>(body)),
        _ => drop(json::<wire::ClusterToken>(body)),
    }
}

/// A bulk upload's answer or a watch's events, in pieces: the result must not depend on where pieces end.
pub fn answer_stream(data: &[u8]) {
    let Some((piece, body)) = data.split_first() else {
        return;
    };
    let piece = usize::from(*piece) + 1;
    let (whole, cut) = (lines_of(body, body.len().max(1)), lines_of(body, piece));
    assert_eq!(whole, cut, "lines depend on where pieces end");
    assert!(whole.iter().map(Vec::len).sum::<usize>() <= body.len());
    for line in &whole {
        let Ok(reply) = serde_json::from_slice::<wire::BulkReply>(line) else {
            continue;
        };
        let mut written = Vec::new();
        reply.write_line(&mut written);
        let again: wire::BulkReply =
            serde_json::from_slice(&written).expect("what was written can be read");
        assert_eq!(again, reply);
    }
    let (whole, cut) = (events_of(body, body.len().max(1)), events_of(body, piece));
    assert_eq!(whole, cut, "events depend on where pieces end");
    for (_, data) in whole {
        let _ = json::<wire::EntryView>(data.as_bytes());
        let _ = json::<wire::WatchProgress>(data.as_bytes());
    }
}

fn lines_of(body: &[u8], piece: usize) -> Vec<Vec<u8>> {
    let mut lines = Lines::default();
    let mut found = Vec::new();
    for piece in body.chunks(piece) {
        lines.push(piece);
        while let Ok(Some(line)) = lines.next() {
            found.push(line.to_vec());
        }
    }
    found
}

fn events_of(body: &[u8], piece: usize) -> Vec<(String, String)> {
    let mut events = Events::default();
    let mut found = Vec::new();
    for piece in body.chunks(piece) {
        events.push(piece);
        while let Ok(Some(event)) = events.next() {
            found.push((event.name, event.data));
        }
    }
    found
}

/// The address of an external witness.
pub fn witness_address(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else {
        return;
    };
    if let Ok(address) = text.parse::<WitnessAddress>() {
        let printed = address.to_string();
        let again: WitnessAddress = printed.parse().expect("what was printed can be read");
        assert_eq!(again.to_string(), printed);
    }
}

#[cfg(test)]
mod tests;
