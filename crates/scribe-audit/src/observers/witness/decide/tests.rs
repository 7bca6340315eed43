//! Every status of the specification, the order of the checks, and random requests of a log with two histories.

use proptest::prelude::*;
use scribe_proof::checkpoint::Checkpoint;
use scribe_proof::hash::leaf_hash;
use scribe_proof::key::SigningKey;
use scribe_proof::tree::MemoryTree;
use scribe_proof::{VerifierKey, cosignature};

use super::*;

const ORIGIN: &str = "example.com/log";
const NOW_S: u64 = 1_800_000_000;

fn key(seed: u8) -> SigningKey {
    SigningKey::from_seed(ORIGIN, &[seed; 32]).unwrap()
}

fn log() -> FollowedLog {
    FollowedLog {
        origin: ORIGIN.to_owned(),
        keys: vec![key(1).verifier_key().clone(), key(2).verifier_key().clone()],
    }
}

/// A tree of this many leaves. Trees of different `fork` differ from leaf 3 on.
fn tree(size: u64, fork: u8) -> MemoryTree {
    let mut tree = MemoryTree::default();
    for at in 0..size {
        let history = if at < 3 { 0 } else { fork };
        tree.append(leaf_hash(&[history, at as u8]));
    }
    tree
}

fn head(size: u64, fork: u8) -> Remembered {
    Remembered { size: TreeSize::new(size), root: tree(size, fork).root(), timestamp_s: NOW_S - 10 }
}

fn signed(size: u64, fork: u8) -> SignedCheckpoint {
    let checkpoint = Checkpoint::new(ORIGIN, TreeSize::new(size), tree(size, fork).root());
    SignedCheckpoint::sign(checkpoint, &[&key(1)]).unwrap()
}

/// A request with a valid proof.
fn request(old: u64, size: u64, fork: u8) -> AddCheckpoint {
    let (old, new) = (TreeSize::new(old), TreeSize::new(size));
    let proof = if old <= new {
        consistency::prove(&tree(size, fork), old, new).unwrap()
    } else {
        Vec::new()
    };
    AddCheckpoint { old, proof, checkpoint: signed(size, fork) }
}

fn status(last: Option<Remembered>, request: &AddCheckpoint) -> u16 {
    match decide(last.as_ref(), request, NOW_S) {
        Ok(_) => 200,
        Err(refused) => refused.status(),
    }
}

#[test]
fn first_checkpoint_and_its_extension_are_cosigned() {
    let first = decide(None, &request(0, 5, 0), NOW_S).unwrap();
    assert_eq!((first.timestamp_s, first.is_new), (NOW_S, true));
    let next = decide(Some(&head(5, 0)), &request(5, 9, 0), NOW_S).unwrap();
    assert!(next.is_new);
    // The empty tree is cosigned and stored like any other.
    assert!(decide(None, &request(0, 0, 0), NOW_S).unwrap().is_new);
    assert_eq!(status(Some(head(0, 0)), &request(0, 9, 0)), 200);
}

#[test]
fn same_tree_head_is_cosigned_again_and_not_new() {
    let again = decide(Some(&head(5, 0)), &request(5, 5, 0), NOW_S).unwrap();
    assert_eq!((again.timestamp_s, again.is_new), (NOW_S, false));
}

#[test]
fn cosignature_time_does_not_go_back() {
    let mut last = head(5, 0);
    last.timestamp_s = NOW_S + 60;
    let cosign = decide(Some(&last), &request(5, 9, 0), NOW_S).unwrap();
    assert_eq!(cosign.timestamp_s, NOW_S + 60);
}

#[test]
fn malformed_request_is_400() {
    let good = request(5, 9, 0).to_text().unwrap();
    assert!(read(good.as_bytes()).is_ok());
    for body in ["", "old 5\n", &good[1..], &good.replace("old 5", "old 05")] {
        assert_eq!(read(body.as_bytes()).unwrap_err().status(), 400, "{body:?}");
    }
    assert_eq!(read(b"\xff").unwrap_err().status(), 400);
}

#[test]
fn old_size_beyond_the_checkpoint_is_400() {
    // Checked before the old size is compared with the last cosigned one.
    assert_eq!(status(Some(head(9, 0)), &request(9, 5, 0)), 400);
    assert_eq!(status(None, &request(9, 5, 0)), 400);
}

#[test]
fn unknown_log_is_404() {
    let mut other = log();
    other.origin = "example.com/other".to_owned();
    let error = signed_by(&other, &signed(5, 0)).unwrap_err();
    assert_eq!(error.status(), 404);
}

#[test]
fn checkpoint_without_trusted_signature_is_403() {
    let mut stranger = log();
    stranger.keys.remove(0);
    assert_eq!(signed_by(&stranger, &signed(5, 0)).unwrap_err().status(), 403);
    // Signed by a key with the log's name that is not trusted.
    let checkpoint = signed(5, 0).checkpoint().clone();
    let other = SignedCheckpoint::sign(checkpoint, &[&key(3)]).unwrap();
    assert_eq!(signed_by(&log(), &other).unwrap_err().status(), 403);
}

#[test]
fn one_invalid_signature_of_a_trusted_key_is_403() {
    let mut note = signed(5, 0).note().clone();
    let elsewhere = SignedCheckpoint::sign(signed(6, 0).checkpoint().clone(), &[&key(2)]).unwrap();
    note.signatures.extend(elsewhere.note().signatures.clone());
    let spoiled = SignedCheckpoint::from_note(note).unwrap();
    assert_eq!(signed_by(&log(), &spoiled).unwrap_err().status(), 403);
}

#[test]
fn only_signatures_of_the_log_are_kept() {
    let checkpoint = signed(5, 0).checkpoint().clone();
    let mut both = SignedCheckpoint::sign(checkpoint, &[&key(2), &key(1), &key(3)]).unwrap();
    let cosigner = SigningKey::cosigner_from_seed("w.example/w", &[9; 32]).unwrap();
    let text = both.note().text.clone();
    let line = cosignature::sign(&text, &cosigner, NOW_S).unwrap();
    both.add_signature(line).unwrap();
    let own = signed_by(&log(), &both).unwrap();
    let by = |key: &VerifierKey| own.iter().filter(|line| line.is_by(key)).count();
    assert_eq!((own.len(), by(key(1).verifier_key()), by(key(2).verifier_key())), (2, 1, 1));
}

#[test]
fn another_old_size_is_409_with_the_last_size() {
    for (last, request, remembered) in [
        (Some(head(5, 0)), request(0, 9, 0), 5),
        (Some(head(5, 0)), request(4, 9, 0), 5),
        (Some(head(5, 0)), request(6, 9, 0), 5),
        (None, request(4, 9, 0), 0),
        // Also if the checkpoint is smaller than the last cosigned one.
        (Some(head(9, 0)), request(4, 5, 0), 9),
    ] {
        match decide(last.as_ref(), &request, NOW_S) {
            Err(Refused::Conflict { size, .. }) => assert_eq!(size.get(), remembered),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn another_root_at_the_same_size_is_422() {
    let refused = decide(Some(&head(5, 0)), &request(5, 5, 1), NOW_S).unwrap_err();
    assert!(matches!(refused, Refused::OtherRoot { .. }), "{refused:?}");
    assert_eq!(refused.status(), 422);
    assert!(refused.is_fork());
}

#[test]
fn empty_tree_with_another_root_is_422() {
    let body = request(0, 5, 0).to_text().unwrap().replacen("\n5\n", "\n0\n", 1);
    let refused = read(body.as_bytes()).unwrap_err();
    assert_eq!(refused.status(), 422, "{refused}");
    // Anyone can send this, because no signature was checked.
    assert!(!refused.is_fork());
}

#[test]
fn wrong_proof_is_422() {
    let good = request(5, 9, 0);
    let mut cases = vec![("another history", request(5, 9, 1))];
    let mut changed = good.clone();
    changed.proof[0].0[0] ^= 1;
    cases.push(("a changed hash", changed));
    let mut short = good.clone();
    short.proof.pop();
    cases.push(("a hash too few", short));
    let mut long = good.clone();
    long.proof.push(good.proof[0]);
    cases.push(("a hash too many", long));
    let mut none = good;
    none.proof.clear();
    cases.push(("no proof", none));
    for (what, request) in &cases {
        assert_eq!(status(Some(head(5, 0)), request), 422, "{what}");
    }
    let mut needless = request(0, 9, 0);
    needless.proof.push(leaf_hash(b"x"));
    assert_eq!(status(None, &needless), 422, "a proof from nothing");
    let mut needless = request(5, 5, 0);
    needless.proof.push(leaf_hash(b"x"));
    assert_eq!(status(Some(head(5, 0)), &needless), 422, "a proof to itself");
}

#[test]
fn refusal_names_both_sizes() {
    let refused = decide(Some(&head(5, 0)), &request(4, 9, 0), NOW_S).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "the checkpoint cosigned last has size 5, the request extends 4"
    );
}

proptest! {
    #[test]
    fn cosigned_checkpoints_are_one_history(
        asked in proptest::collection::vec((0_u64..12, 0_u64..12, 0_u8..2, any::<bool>()), 1..60)
    ) {
        let mut last: Option<Remembered> = None;
        let mut cosigned: Vec<(u64, u8)> = Vec::new();
        for (old, size, fork, guesses_right) in asked {
            // Half of the requests name the right old size, so that they pass the first checks.
            let old = if guesses_right { last.map_or(0, |last| last.size.get()) } else { old };
            let request = request(old, size, fork);
            if let Ok(cosign) = decide(last.as_ref(), &request, NOW_S) {
                last = Some(Remembered { timestamp_s: cosign.timestamp_s, ..head(size, fork) });
                cosigned.push((size, fork));
            }
        }
        for pair in cosigned.windows(2) {
            let ((a, fork_a), (b, fork_b)) = (pair[0], pair[1]);
            prop_assert!(a <= b, "it went back: {cosigned:?}");
            // Up to leaf 3 both histories are equal.
            prop_assert!(a <= 3 || fork_a == fork_b, "it changed sides: {cosigned:?}");
        }
    }
}
