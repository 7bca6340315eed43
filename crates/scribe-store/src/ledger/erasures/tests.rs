use proptest::prelude::*;
use scribe_proof::erasure::InArchive;
use scribe_proof::leaf::{LeafKind, SystemKind};

use super::*;

const HOUR: u64 = 3_600_000;

/// Erasure entries from leaf 100 on.
#[derive(Default)]
struct Ledger {
    all: Erasures,
    now_ms: u64,
}

impl Ledger {
    fn next(&self) -> LeafIndex {
        LeafIndex::new(100 + self.all.since(LeafIndex::FIRST).len() as u64)
    }

    fn fold(&mut self, author: &str, erasure: &Erasure) -> LeafIndex {
        let (index, body) = (self.next(), erasure.to_body());
        let leaf = Leaf {
            kind: LeafKind::System,
            subtype: SystemKind::Erasure as u16,
            timestamp_ms: self.now_ms,
            key: &erasure.keys.start,
            author: author.as_bytes(),
            body: &body,
            ..Leaf::PUT
        };
        self.all.fold(index, &leaf);
        assert!(self.all.get(index).is_some(), "{erasure:?} is malformed");
        index
    }

    /// All values are from time 0.
    fn write(&mut self, author: &str, erasure: &Erasure) -> Result<LeafIndex, String> {
        let context = EntryContext { author: author.as_bytes(), now_ms: self.now_ms, newest_ms: 0 };
        self.all.validate(erasure, &context).map_err(|broken| broken.to_string())?;
        Ok(self.fold(author, erasure))
    }

    fn set(&mut self, action: Action, prefix: &str) -> LeafIndex {
        self.write("n1", &entry(action, prefix)).unwrap()
    }

    #[track_caller]
    fn refuses(&mut self, author: &str, erasure: &Erasure, rule: &str) {
        let found = self.write(author, erasure).unwrap_err();
        assert!(found.contains(rule), "{found}");
    }
}

fn entry(action: Action, prefix: &str) -> Erasure {
    Erasure::new(action, Keys::prefix(prefix.as_bytes()))
}

fn erase(prefix: &str, ground: Ground) -> Erasure {
    entry(Action::Erase { ground, below: TreeSize::new(50), only_last: false }, prefix)
}

fn request(mut erasure: Erasure) -> Erasure {
    erasure.requested = true;
    erasure
}

fn based(mut erasure: Erasure, basis: LeafIndex) -> Erasure {
    erasure.basis = Some(basis);
    erasure
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    proptest::collection::vec(prop_oneof![Just(0), Just(1), Just(255)], 1..4)
}

fn keys() -> impl Strategy<Value = Keys> {
    let between = |(one, other): (Vec<u8>, Vec<u8>)| {
        Keys::between(&one.clone().min(other.clone()), Some(&[&one.max(other)[..], &[0]].concat()))
    };
    prop_oneof![
        key().prop_map(|key| Keys::one(&key)),
        key().prop_map(|key| Keys::prefix(&key)),
        (key(), key()).prop_map(between),
    ]
}

fn all_keys() -> Vec<Vec<u8>> {
    let longer = |keys: &[Vec<u8>]| {
        keys.iter()
            .flat_map(|key| [0, 1, 2, 255].map(|byte| [&key[..], &[byte]].concat()))
            .collect()
    };
    let lengths = std::iter::successors(Some(vec![Vec::new()]), |keys: &Vec<_>| Some(longer(keys)));
    lengths.skip(1).take(4).flatten().collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: proptest::test_runner::RngSeed::Fixed(32), ..ProptestConfig::default() })]

    #[test]
    fn table_names_the_first_entry_that_covers(
        orders in proptest::collection::vec((keys(), 2..9_u64, any::<[bool; 3]>()), 1..12),
    ) {
        let mut ledger = Ledger::default();
        for (keys, below, [only_last, by_retention, requested]) in orders {
            let ground = if by_retention { Ground::Retention } else { Ground::Request };
            let mut erasure = Erasure::new(Action::Erase { ground, below: TreeSize::new(below), only_last }, keys);
            erasure.requested = requested && only_last;
            ledger.fold("n1", &erasure);
        }
        for key in all_keys() {
            for index in (0..9).map(LeafIndex::new) {
                let first = ledger.all.since(LeafIndex::FIRST).iter().find(|entry| entry.erasure.covers_put(&key, index));
                prop_assert_eq!(ledger.all.erased_by(&key, index), first.map(|entry| entry.index));
                prop_assert!(first.is_none_or(|entry| entry.newly.contains(&index.get())));
            }
        }
    }

    #[test]
    fn retention_reaches_each_key_that_it_may_and_no_other(
        others in proptest::collection::vec((keys(), 0..4_u64, any::<bool>()), 0..6),
        own in keys(),
    ) {
        let mut ledger = Ledger::default();
        for (keys, age_ms, is_hold) in others {
            let action = if is_hold { Action::Hold { age_ms } } else { Action::Retain { age_ms: age_ms + 1 } };
            ledger.fold("n1", &Erasure::new(action, keys));
        }
        let basis = ledger.fold("n1", &Erasure::new(Action::Retain { age_ms: 2 }, own.clone()));
        let parts = ledger.all.retention_ranges(&own, 2);
        let allows = |keys: Keys, now_ms| {
            let mut erasure = based(erase("-", Ground::Retention), basis);
            erasure.keys = keys;
            ledger.all.validate(&erasure, &EntryContext { author: b"", now_ms, newest_ms: 0 }).is_ok()
        };
        for (keys, age_ms) in &parts {
            prop_assert!(allows(keys.clone(), *age_ms) && !allows(keys.clone(), age_ms - 1));
        }
        for key in all_keys() {
            let is_reached = parts.iter().any(|(keys, _)| keys.has(&key));
            prop_assert_eq!(is_reached, allows(Keys::one(&key), 10));
        }
    }
}

#[test]
fn hold_of_the_longest_key_leaves_ranges_that_can_be_written() {
    let (mut ledger, longest) = (Ledger::default(), [b'a'; 1_024]);
    ledger.fold("n1", &Erasure::new(Action::Hold { age_ms: 0 }, Keys::one(&longest)));
    let parts = ledger.all.retention_ranges(&Keys::prefix(b"a"), 1);
    assert_eq!(parts.len(), 2);
    for (keys, _) in parts {
        assert!(!keys.has(&longest));
        Erasure::new(erase("a", Ground::Retention).action, keys).check().unwrap();
    }
}

#[test]
fn principal_erases_only_within_a_permission_and_sets_no_rule() {
    let mut ledger = Ledger::default();
    ledger.refuses(
        "p7",
        &erase("people/1/", Ground::Request),
        "p7 has no permission to erase the keys below `people/1/`",
    );
    let permission = ledger.set(Action::Allow { principal: 7 }, "people/");
    ledger.write("p7", &erase("people/1/", Ground::Request)).unwrap();
    ledger.refuses("p7", &erase("people", Ground::Request), "no permission");
    ledger.refuses("p8", &erase("people/1/", Ground::Request), "no permission");
    ledger.refuses("p7", &erase("people/1/", Ground::Again), "only an operator");
    for action in
        [Action::Hold { age_ms: 0 }, Action::Retain { age_ms: 1 }, Action::Allow { principal: 8 }]
    {
        ledger.refuses("p7", &entry(action, "people/"), "only an operator");
    }
    ledger.refuses("p7", &entry(Action::End { of: permission }, ""), "only an operator");
    ledger.refuses("", &erase("people/", Ground::Request), "only an operator");
    ledger.refuses("x1", &erase("people/", Ground::Request), "only an operator");
    ledger.set(Action::End { of: permission }, "");
    ledger.refuses("p7", &erase("people/1/", Ground::Request), "no permission");
    ledger.refuses("n1", &entry(Action::End { of: permission }, ""), "is no request that waits");
}

#[test]
fn guard_also_protects_a_rule_that_keeps_a_wider_one_away() {
    let mut ledger = Ledger::default();
    let outer = ledger.set(Action::Retain { age_ms: HOUR }, "logs/");
    let inner = ledger.set(Action::Retain { age_ms: 9 * HOUR }, "logs/legal/");
    ledger.set(Action::Guard { delay_ms: HOUR, second_author: false }, "");
    ledger.refuses("n1", &entry(Action::End { of: inner }, ""), "needs a request");
    ledger.set(Action::End { of: outer }, "");
    ledger.set(Action::End { of: inner }, "");
}

#[test]
fn hold_stops_each_erasure_that_overlaps_it() {
    let mut ledger = Ledger::default();
    let hold = ledger.set(Action::Hold { age_ms: 0 }, "people/1/");
    ledger.set(Action::Hold { age_ms: HOUR }, "books/");
    for prefix in ["people/", "people/1/", "people/1/name", "books/1"] {
        ledger.refuses("n1", &erase(prefix, Ground::Again), "hold 10");
    }
    ledger.write("n1", &erase("people/10", Ground::Request)).unwrap();
    // After a restore the values are gone, whatever the older copy holds.
    ledger.write("", &erase("people/1/", Ground::Again)).unwrap();
    ledger.now_ms = HOUR;
    ledger.write("n1", &erase("books/1", Ground::Request)).unwrap();
    ledger.refuses(
        "n1",
        &erase("people/", Ground::Request),
        "hold 100 keeps the keys below `people/1/`",
    );
    ledger.set(Action::End { of: hold }, "");
    ledger.write("n1", &erase("people/", Ground::Request)).unwrap();
}

#[test]
fn guard_demands_the_same_request_its_delay_and_a_second_author() {
    let mut ledger = Ledger::default();
    let rule = ledger.set(Action::Retain { age_ms: HOUR }, "logs/");
    ledger.set(Action::Guard { delay_ms: HOUR, second_author: true }, "");
    let hold = ledger.set(Action::Hold { age_ms: 0 }, "books/");
    let (wanted, no_guard) = (
        erase("people/", Ground::Request),
        entry(Action::Guard { delay_ms: 0, second_author: false }, ""),
    );
    for guarded in [
        &wanted,
        &no_guard,
        &entry(Action::Retain { age_ms: 1 }, "a"),
        &entry(Action::End { of: hold }, ""),
    ] {
        ledger.refuses("n1", guarded, "needs a request");
    }
    let [first, cancelled] =
        [(); 2].map(|()| ledger.write("n1", &request(wanted.clone())).unwrap());
    assert_eq!(ledger.all.erased_by(b"people/1", LeafIndex::new(3)), None);
    ledger.set(Action::End { of: cancelled }, "");
    ledger.now_ms = HOUR - 1;
    ledger.refuses("n2", &based(wanted.clone(), first), "must wait 1 s more");
    ledger.refuses("", &based(erase("logs/", Ground::Retention), rule), "erases after 3600 s");
    ledger.now_ms = HOUR;
    ledger.write("", &based(erase("logs/", Ground::Retention), rule)).unwrap();
    ledger.refuses(
        "n1",
        &based(erase("people/", Ground::Retention), rule),
        "is for the keys below `logs/`",
    );
    ledger.refuses(
        "n1",
        &based(erase("people/", Ground::Retention), first),
        "names a rule in force",
    );
    ledger.refuses("n1", &based(wanted.clone(), first), "second author");
    ledger.refuses("n2", &based(erase("p", Ground::Request), first), "something else");
    ledger.refuses("n2", &based(wanted.clone(), cancelled), "no request that waits");
    let confirmed = ledger.write("n2", &based(wanted.clone(), first)).unwrap();
    ledger.refuses("n3", &based(wanted, first), "no request that waits");

    let done =
        entry(Action::Done { below: ledger.next().tree_size(), archive: InArchive::NoArchive }, "");
    ledger.refuses("n1", &done, "only the ledger");
    let done =
        entry(Action::Done { below: confirmed.tree_size(), archive: InArchive::NoArchive }, "");
    let done = ledger.write("", &done).unwrap();
    let states = [first, cancelled, confirmed, hold].map(|index| ledger.all.state(index).unwrap());
    let ended = Some(cancelled.next());
    assert_eq!(
        states,
        [
            (State::Confirmed, Some(confirmed)),
            (State::Ended, ended),
            (State::Done, Some(done)),
            (State::InForce, None)
        ]
    );
}

#[test]
fn repeated_loss_stays_a_loss() {
    for (first, second) in [(Ground::Lost, Ground::Lost), (Ground::Request, Ground::Again)] {
        let repeated = super::again(&erase("people/", first), TreeSize::new(u64::MAX));
        assert_eq!(repeated, Some(erase("people/", second)));
    }
}

/// A transaction of single versions, folded behind `all`. Returns its entries in full.
fn fold_versions(
    all: &mut Erasures,
    first: u64,
    keys: &[u8],
    make: impl Fn(Erasure, u64) -> Erasure,
) -> Vec<Logged> {
    let fold = |(place, key): (u64, &u8)| {
        let below = TreeSize::new(2 + place);
        let action = Action::Erase { ground: Ground::Request, below, only_last: true };
        let (erasure, index) =
            (make(Erasure::new(action, Keys::one(&[*key])), place), LeafIndex::new(first + place));
        let (kind, subtype, body) =
            (LeafKind::System, SystemKind::Erasure as u16, erasure.to_body());
        let leaf = Leaf {
            kind,
            subtype,
            key: &[*key],
            body: &body,
            transaction_position: place as u16,
            ..Leaf::PUT
        };
        all.fold(index, &leaf);
        let newly = if erasure.requested { 0..0 } else { place + 1..place + 2 };
        Logged {
            index,
            timestamp_ms: 0,
            author: [].into(),
            transaction: LeafIndex::new(first),
            erasure,
            newly,
        }
    };
    (0..).zip(keys).map(fold).collect()
}

#[test]
fn transaction_of_single_versions_keeps_one_whole_entry_and_gives_each_back() {
    use super::compact::CompactErasures as _;
    let (mut all, keys) = (Erasures::default(), b"aaabbac");
    let mut wanted = fold_versions(&mut all, 100, keys, |erasure, _| request(erasure));
    wanted.extend(fold_versions(&mut all, 200, keys, |erasure, place| {
        based(erasure, LeafIndex::new(100 + place))
    }));
    assert_eq!(all.orders_from(LeafIndex::FIRST).len(), 2);
    for from in (95..210).map(LeafIndex::new) {
        let rest = &wanted[wanted.partition_point(|entry| entry.index < from)..];
        assert_eq!(all.entries_from(from).map(|it| it.into_owned()).collect::<Vec<_>>(), rest);
        assert_eq!(all.entry(from).as_deref(), rest.first().filter(|entry| entry.index == from));
        assert_eq!((all.since(from), all.get(from)), (rest, all.entry(from).as_deref()));
    }
    for (place, key) in (0..).zip(keys) {
        let (version, by) = (LeafIndex::new(1 + place), Some(LeafIndex::new(200 + place)));
        assert_eq!((all.erased_by(&[*key], version), all.erased_by(b"z", version)), (by, None));
        assert_eq!(all.state(LeafIndex::new(100 + place)), Some((State::Confirmed, by)));
    }
    // A caller that has borrowed all entries sees later ones, too.
    wanted.extend(fold_versions(&mut all, 300, keys, |erasure, _| erasure));
    assert_eq!(all.since(LeafIndex::FIRST), wanted);
}
