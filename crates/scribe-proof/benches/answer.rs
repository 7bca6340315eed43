//! Makes and verifies the answer to "what is the latest version of this key?".
//!
//! `SCRIBE_LEAVES` sets the number of leaves; each takes about 200 bytes of memory.

use std::hint::black_box;
use std::ops::Range;

use criterion::{Criterion, criterion_group, criterion_main};
use scribe_proof::answer::to_text;
use scribe_proof::order::{MemoryRun, Record, State, runs};
use scribe_proof::policy::{Checked, Trust as _};
use scribe_proof::{
    Answer, Checkpoint, Leaf, LeafIndex, LeafKind, MemoryTree, Question, Receipt, SignedCheckpoint,
    SigningKey, TreeSize, inclusion, leaf_hash, node_hash,
};

const LEAVES: u64 = 1_000_000;

/// Half of the leaves are new keys.
fn key(index: u64) -> Vec<u8> {
    let number = if index.is_multiple_of(2) { index } else { index * 7_919 % (index + 1) };
    format!("customer/{:011}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 30).into_bytes()
}

fn leaf(kind: LeafKind, subtype: u16, key: &[u8], body: &[u8]) -> Vec<u8> {
    Leaf { kind, subtype, key, body, ..Leaf::PUT }.encode().expect("the key is short")
}

fn run(leaves: Range<u64>) -> MemoryRun {
    let keys: Vec<Vec<u8>> = leaves.clone().map(key).collect();
    let record = |(index, key)| Record {
        subtype: 0,
        key,
        index: LeafIndex::new(index),
        kind: LeafKind::Put,
    };
    MemoryRun::of(leaves.zip(keys.iter().map(|key| &key[..])).map(record).collect())
}

fn answers(c: &mut Criterion) {
    let leaves = std::env::var("SCRIBE_LEAVES").ok().and_then(|count| count.parse().ok());
    let covered = TreeSize::new(leaves.unwrap_or(LEAVES));
    let mut tree = MemoryTree::new();
    (0..covered.get())
        .for_each(|index| tree.append(leaf_hash(&leaf(LeafKind::Put, 0, &key(index), b""))));
    let runs: Vec<(Range<u64>, MemoryRun)> =
        runs(covered).into_iter().map(|leaves| (leaves.clone(), run(leaves))).collect();
    let roots = runs.iter().map(|(_, run)| run.root()).collect();
    let state = leaf(LeafKind::System, 4, b"", &State { covered, roots }.to_body());
    tree.append(leaf_hash(&state));
    let signer = SigningKey::from_seed("example.com/ledger", &[1; 32]).expect("a valid name");
    let size = tree.size();
    let checkpoint = Checkpoint::new("example.com/ledger", size, tree.root());
    let signed = SignedCheckpoint::sign(checkpoint, &[&signer]).expect("the same name");
    let receipt = |index: LeafIndex, leaf: Vec<u8>| Receipt {
        leaf,
        opening: None,
        index,
        proof: inclusion::prove(&tree, index, size).expect("the leaf is in the tree"),
        checkpoint_note: signed.to_text(),
    };
    let state = receipt(size.last_index().expect("it has leaves"), state);
    let question = Question::latest(&key(covered.get() / 3));
    let show = || {
        let (mut shown, mut latest) = (Vec::new(), None);
        for (_, run) in runs.iter().rev() {
            if latest.is_none() {
                latest = question.show(covered, run, &mut shown).expect("it is in memory");
            }
        }
        (shown, latest.expect("the key has a version"))
    };
    // A node takes the version's receipt from cached tiles. This tree has none, so the receipt is made once.
    let (_, index) = show();
    let version = receipt(index, leaf(LeafKind::Put, 0, &key(index.get()), b""));
    let make = || to_text(&question, covered, &state, &show().0, Some(&version));
    let text = make();
    let name = format!("latest of {covered} leaves, {} bytes", text.len());
    let mut group = c.benchmark_group(name);
    group.bench_function("make, without the version's receipt", |b| b.iter(make));
    let trust = signer.verifier_key();
    group.bench_function("parse and verify", |b| {
        b.iter(|| {
            let answer = Answer::parse(black_box(&text)).expect("it is whole");
            answer.verify(trust, &question, None).expect("it is true")
        });
    });
    // All answers under one checkpoint share its signatures.
    let report = trust.evaluate(&signed).expect("the key signed it");
    let checked = Checked { signed: &signed, report: &report };
    group.bench_function("parse and verify, checkpoint known", |b| {
        b.iter(|| {
            let answer = Answer::parse(black_box(&text)).expect("it is whole");
            answer.verify(&checked, &question, None).expect("it is true")
        });
    });
    let answer = Answer::parse(&text).expect("it is whole");
    group.bench_function("verify alone, checkpoint known", |b| {
        b.iter(|| black_box(&answer).verify(&checked, &question, None).expect("it is true"));
    });
    // The yardstick: a verifier computes about one node hash for each 32 bytes of evidence.
    let hashes = show().0.len() / 32 + state.proof.len() + version.proof.len();
    group.bench_function(format!("{hashes} node hashes"), |b| {
        let first = leaf_hash(b"");
        b.iter(|| (0..hashes).fold(black_box(first), |hash, _| node_hash(&hash, &first)));
    });
    group.finish();
}

criterion_group!(benches, answers);
criterion_main!(benches);
