//! The vectors in `testdata/vectors`, for checking other implementations.
//!
//! Each file holds valid cases, and wrong ones with the reason. The tests demand that the files hold, and that they
//! are what this test would write. After a change of format:
//! `REGENERATE=1 cargo test -p scribe-ledger-proof --test proof vectors::`.

mod answers;
mod described;
mod entries;
mod erasures;
mod evidence;
mod fields;
mod filters;
mod notes;
mod random_filters;
mod receipts;
mod results;
mod results3;
mod rotations;
mod rules3;
mod signatures;
mod signers;
mod trees;
mod witnesses;

use std::path::PathBuf;

use answers::*;
use entries::*;
use evidence::*;
use fields::*;
use notes::*;
use receipts::*;
use rotations::*;
use scribe_proof::{
    Checkpoint, Hash, Leaf, LeafIndex, LeafKind, MemoryTree, Metadata, Note, Opening, Policy, Prev,
    Receipt, SignedCheckpoint, SigningKey, TreeSize, VerifierKey, commitment, consistency,
    cosignature, inclusion, leaf_hash, node_hash, sha256, sign_note,
};
use serde_json::{Value, json};
use signatures::*;
use trees::*;
use witnesses::*;

use crate::common;
use crate::common::*;

/// A file's name, the function that makes its cases, and the one that checks a case.
type File = (&'static str, fn() -> Vec<Value>, fn(&Value) -> Result<(), String>);

const FILES: [File; 21] = [
    ("leaf", leaf_cases, check_leaf),
    ("commitment", commitment_cases, check_commitment),
    ("tree", tree_cases, check_tree),
    ("inclusion", inclusion_cases, check_inclusion),
    ("consistency", consistency_cases, check_consistency),
    ("ed25519", signature_cases, check_signature),
    ("note", note_cases, check_note),
    ("checkpoint", checkpoint_cases, check_checkpoint),
    ("receipt", receipt_cases, check_receipt),
    ("state", state_cases, check_state),
    ("answer", answer_about_keys_cases, check_answer_about_keys),
    ("field", field_cases, check_field),
    ("evidence", evidence_cases, check_evidence),
    ("result", results::result_cases, results::check_result),
    ("described", described::described_cases, described::check_described),
    ("result3", results3::result_cases, results::check_result),
    ("rules3", rules3::rules3_cases, rules3::check_rules3),
    ("rotation", rotation_cases, check_rotation),
    ("signers", signers::signer_cases, signers::check_signers),
    ("witness-request", request_cases, check_request),
    ("witness-answer", answer_cases, check_answer),
];

fn path(name: &str) -> PathBuf {
    let here = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    here.join("../../testdata/vectors").join(format!("{name}.json"))
}

#[test]
fn vectors_hold() {
    if std::env::var_os("REGENERATE").is_some() {
        return;
    }
    let mut faults = Vec::new();
    for (name, _, check) in FILES {
        let text = std::fs::read_to_string(path(name)).unwrap();
        let file: Value = serde_json::from_str(&text).unwrap();
        let cases = file["cases"].as_array().unwrap();
        assert!(cases.iter().any(|case| case["valid"] == true), "{name} has no valid case");
        assert!(cases.iter().any(|case| case["valid"] == false), "{name} has no wrong case");
        for case in cases {
            let fault = match (
                case["error"].as_str().filter(|_| case["valid"] == false),
                std::panic::catch_unwind(|| check(case)),
            ) {
                (_, Err(_)) => "panics".into(),
                (None, Ok(Err(error))) => format!("is refused: {error}"),
                (Some(_), Ok(Ok(()))) => format!("is accepted: {}", case["reason"]),
                (Some(expected), Ok(Err(error))) if !error.contains(expected) => {
                    format!("has another error: {error}")
                }
                _ => continue,
            };
            faults.push(format!("{name}: {} {fault}", case["name"]));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn vectors_are_current() {
    for (name, cases, _) in FILES {
        let file = json!({ "format": format!("scribe/{name}/v1"), "cases": cases() });
        let text = serde_json::to_string_pretty(&file).unwrap() + "\n";
        if std::env::var_os("REGENERATE").is_some() {
            std::fs::create_dir_all(path(name).parent().unwrap()).unwrap();
            std::fs::write(path(name), text).unwrap();
        } else {
            let found = std::fs::read_to_string(path(name)).unwrap();
            assert!(found == text, "{name}.json differs; hint: REGENERATE=1 if the format changed");
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(bytes)
}

fn unhex(value: &Value) -> Vec<u8> {
    data_encoding::HEXLOWER_PERMISSIVE.decode(value.as_str().unwrap().as_bytes()).unwrap()
}

fn hash(value: &Value) -> Hash {
    Hash::from_hex(value.as_str().unwrap()).unwrap()
}

fn hashes(value: &Value) -> Vec<Hash> {
    value.as_array().unwrap().iter().map(hash).collect()
}

fn hex_all(proof: &[Hash]) -> Vec<String> {
    proof.iter().map(Hash::to_hex).collect()
}

/// A valid case with this name and these members.
fn valid(name: &str, members: Value) -> Value {
    let mut case = json!({ "name": name, "valid": true });
    merge(&mut case, members);
    case
}

fn wrong(name: &str, reason: &str, error: &str, base: &Value, members: Value) -> Value {
    let mut case = base.clone();
    merge(&mut case, json!({ "name": name, "valid": false, "reason": reason, "error": error }));
    merge(&mut case, members);
    case
}

fn merge(case: &mut Value, members: Value) {
    case.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
}

fn check<E: std::fmt::Display>(result: Result<(), E>) -> Result<(), String> {
    result.map_err(|error| error.to_string())
}
