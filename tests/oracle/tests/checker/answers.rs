use crate::support::*;
use scribe_oracle::*;
use scribe_proof::{LeafIndex, LeafKind, TreeSize};

use scribe_oracle::Invariant::Answers as Promise;

/// `a` at 0 and 3, `b` at 1 and deleted at 2.
fn run() -> Run {
    let mut run = Run::new();
    run.put("a", "1");
    run.put("b", "2");
    run.delete("b");
    run.put("a", "3");
    run
}

fn prove(run: &mut Run, size: u64, keys: (&str, Option<&str>), versions: &[(&str, u64, LeafKind)]) {
    let at = run.tick();
    let versions = versions.iter();
    let answer = Proved {
        tree_size: TreeSize::new(size),
        start: keys.0.into(),
        end: keys.1.map(Into::into),
        versions: versions
            .map(|(key, at, kind)| ((*key).into(), LeafIndex::new(*at), *kind))
            .collect(),
    };
    run.checker.proved(at, NodeId(1), answer);
}

#[test]
fn kept_promise_passes() {
    let mut run = run();
    prove(&mut run, 4, ("", None), &[("a", 3, LeafKind::Put), ("b", 2, LeafKind::Delete)]);
    prove(&mut run, 3, ("a", Some("b")), &[("a", 0, LeafKind::Put)]);
    prove(&mut run, 4, ("c", None), &[]);
    assert_eq!(run.finish().unwrap().answers, 3);
}

#[test]
fn hidden_version_key_and_deletion_are_found() {
    for (size, versions) in [
        (4, vec![("a", 0, LeafKind::Put), ("b", 2, LeafKind::Delete)]),
        (4, vec![("a", 3, LeafKind::Put)]),
        (4, vec![("a", 3, LeafKind::Put), ("b", 1, LeafKind::Put)]),
        (2, vec![("a", 3, LeafKind::Put), ("b", 1, LeafKind::Put)]),
    ] {
        let mut run = run();
        prove(&mut run, size, ("", None), &versions);
        found(run.finish(), Promise, &["node 1 proved", "the ledger has"]);
    }
}
