use crate::support::*;
use scribe_oracle::*;

use scribe_oracle::Invariant::Refused as Promise;

#[test]
fn kept_promise_passes() {
    let mut run = Run::new();
    // Refused and absent, unknown and absent, unknown and present, repeated under its key.
    let refused = run.write(Write::put("a", b"refused"));
    run.end(refused, Outcome::Refused).unwrap();
    let never = run.write(Write::put("a", b"never"));
    run.end(never, Outcome::Unknown).unwrap();
    let late = run.write(Write::put("a", b"late"));
    run.end(late, Outcome::Unknown).unwrap();
    let write = Write::put("a", b"again").idempotency_key("k");
    let first = run.write(write.clone());
    run.end(first, Outcome::Unknown).unwrap();
    run.append("a", Some("again"));
    for _ in 0..2 {
        let again = run.write(write.clone());
        run.end(again, Outcome::acknowledged_at(0)).unwrap();
    }
    // A refused attempt after an acknowledged one: the entry stays.
    let again = run.write(write);
    run.end(again, Outcome::Refused).unwrap();
    run.append("a", Some("late"));
    let checked = run.finish().unwrap();
    assert_eq!((checked.acknowledged, checked.replayed, checked.refused), (1, 1, 1));
    assert_eq!((checked.unknown_appended, checked.unknown_not_appended), (1, 1));
}

#[test]
fn refused_write_in_the_ledger() {
    let mut run = Run::new();
    let id = run.write(Write::put("a", b"1"));
    run.append("a", Some("1"));
    run.end(id, Outcome::Refused).unwrap();
    found(run.finish(), Promise, &["a refused write is in the ledger", "index 0", "put `a`"]);
}

#[test]
fn write_seen_before_it_was_refused() {
    let mut run = Run::new();
    let id = run.write(Write::put("a", b"1"));
    run.read(Read::of("a"), None, seen(0, "1")).unwrap();
    found(run.end(id, Outcome::Refused), Promise, &["a refused write", "read `a`"]);
}

#[test]
fn write_with_a_failed_condition_in_the_ledger() {
    let mut run = Run::new();
    run.put("a", "0");
    let id = run.write(only_if_absent("a", "1"));
    run.end(id, failed(Some(0))).unwrap();
    let entry = entry(1, "a", Some("1"));
    found(run.entry_seen(&entry), Promise, &["a refused write", "if absent"]);
}

#[test]
fn write_refused_for_good_appended_by_another_attempt() {
    for acknowledged in [false, true] {
        let mut run = Run::new();
        run.put("a", "0");
        let write = only_if_absent("a", "1").idempotency_key("k");
        let late = run.write(write.clone());
        let retry = run.write(write);
        run.end(retry, failed(Some(0))).unwrap();
        run.delete("a");
        if acknowledged {
            run.append("a", Some("1"));
            let words = ["refused for good and acknowledged", "if absent"];
            found(run.end(late, Outcome::acknowledged_at(2)), Promise, &words);
        } else {
            run.end(late, Outcome::Unknown).unwrap();
            let entry = entry(2, "a", Some("1"));
            found(run.entry_seen(&entry), Promise, &["a refused write"]);
        }
    }
}

#[test]
fn unknown_write_appended_twice() {
    let mut run = Run::new();
    let id = run.write(Write::put("a", b"1"));
    run.end(id, Outcome::Unknown).unwrap();
    run.append("a", Some("1"));
    run.append("a", Some("1"));
    found(run.finish(), Promise, &["there 2 times", "index 0", "index 1"]);
}

#[test]
fn acknowledged_write_appended_twice() {
    let mut run = Run::new();
    run.put("a", "1");
    run.append("a", Some("1"));
    found(run.finish(), Promise, &["1 writes", "there 2 times"]);
}

#[test]
fn idempotency_key_with_two_indexes() {
    let mut run = Run::new();
    let write = Write::put("a", b"1").idempotency_key("k");
    for (index, broken) in [(0, false), (1, true)] {
        let id = run.write(write.clone());
        run.append("a", Some("1"));
        let end = run.end(id, Outcome::acknowledged_at(index));
        match broken {
            false => end.unwrap(),
            true => found(end, Promise, &["at two indexes", "idempotency key `k`"]),
        }
    }
}

#[test]
fn another_write_under_a_used_idempotency_key() {
    let mut run = Run::new();
    let first = run.write(Write::put("a", b"1").idempotency_key("k"));
    run.end(first, Outcome::acknowledged_at(0)).unwrap();
    let other = run.write(Write::put("a", b"2").idempotency_key("k"));
    found(
        run.end(other, Outcome::acknowledged_at(1)),
        Promise,
        &["the idempotency key `k` was acknowledged at two indexes"],
    );
}

#[test]
fn entry_that_no_client_wrote() {
    let mut run = Run::new();
    run.put("a", "1");
    run.append("a", Some("2"));
    found(run.finish(), Promise, &["no client wrote put `a`", "index 1"]);
}

#[test]
fn half_of_an_unknown_transaction() {
    let mut run = Run::new();
    let id = run.write(Write::of([Step::put("a", b"1"), Step::put("b", b"2")]));
    run.end(id, Outcome::Unknown).unwrap();
    run.append("a", Some("1"));
    found(run.finish(), Promise, &["as a whole", "put `a`", "put `b`"]);
}

#[test]
fn unknown_transaction_in_pieces() {
    let mut run = Run::new();
    let id = run.write(Write::of([Step::put("a", b"1"), Step::put("b", b"2")]));
    run.end(id, Outcome::Unknown).unwrap();
    run.append("a", Some("1"));
    run.append_system();
    run.append("b", Some("2"));
    found(run.finish(), Promise, &["as a whole"]);
}

#[test]
fn unknown_deletes_are_matched_with_tombstones() {
    // The conditional delete fits only the first tombstone, so the plain one must get the second.
    let mut run = Run::new();
    run.put("a", "1");
    let step = Step::delete("a").only_if(Condition::Index(scribe_proof::LeafIndex::new(0)));
    let conditional = run.write(Write::of([step]));
    run.end(conditional, Outcome::Unknown).unwrap();
    let plain = run.write(Write::delete("a"));
    run.end(plain, Outcome::Unknown).unwrap();
    run.append("a", None);
    run.append("a", None);
    assert_eq!(run.finish().unwrap().unknown_appended, 2);
}
