//! Cases for state entries and answers.

use scribe_proof::answer::to_text;
use scribe_proof::order::{MemoryRun, Record, State, runs};
use scribe_proof::{Answer, Claim, Question, SystemKind};

use super::*;

/// A ledger whose last leaf is a state entry.
struct Sorted {
    leaves: Vec<Vec<u8>>,
    tree: MemoryTree,
    state: State,
    runs: Vec<MemoryRun>,
}

impl Sorted {
    /// The state entry covers the leaves before the last `uncovered`.
    fn new(mut leaves: Vec<Vec<u8>>, uncovered: usize) -> Sorted {
        let covered = TreeSize::new((leaves.len() - uncovered) as u64);
        let record = |index: u64| {
            let leaf = Leaf::parse(&leaves[index as usize]).unwrap();
            Record::of_leaf(&leaf, LeafIndex::new(index))
        };
        let runs: Vec<MemoryRun> =
            runs(covered).into_iter().map(|run| MemoryRun::of(run.map(record).collect())).collect();
        let state = State { covered, roots: runs.iter().map(MemoryRun::root).collect() };
        leaves.push(bare_leaf(LeafKind::System, 4, b"", &state.to_body()));
        let mut tree = MemoryTree::new();
        leaves.iter().for_each(|leaf| tree.append(leaf_hash(leaf)));
        Sorted { leaves, tree, state, runs }
    }

    fn receipt(&self, index: LeafIndex, size: TreeSize) -> Receipt {
        let root = scribe_proof::root_at(&self.tree, size).unwrap();
        let leaf = self.leaves[index.get() as usize].clone();
        let opened = Leaf::parse(&leaf).unwrap().commitment != Hash::default();
        let metadata = metadata().encode().unwrap();
        Receipt {
            leaf,
            opening: opened.then_some(Opening { salt: SALT, metadata }),
            index,
            proof: inclusion::prove(&self.tree, index, size).unwrap(),
            checkpoint_note: common::signed(size, root, &[1, 2]).to_text(),
        }
    }

    /// The honest answer to `shown` as of `shown_at`, labelled as one to `question` as of `at`.
    fn text(&self, question: &Question, at: u64, shown: &Question, shown_at: u64) -> String {
        let mut bytes = Vec::new();
        let mut latest = None;
        let at_size = TreeSize::new(shown_at);
        for (leaves, run) in runs(self.state.covered).iter().zip(&self.runs).rev() {
            if shown.concerns(leaves, at_size) && latest.is_none() {
                latest = shown.show(at_size, run, &mut bytes).unwrap();
            }
        }
        let size = self.tree.size();
        let version = latest.map(|index| self.receipt(index, size));
        let state = self.receipt(size.last_index().unwrap(), size);
        to_text(question, TreeSize::new(at), &state, &bytes, version.as_ref())
    }
}

fn small() -> Sorted {
    let put = |key: &[u8], value: &[u8]| {
        let commitment = commitment(&SALT, &metadata().encode().unwrap(), value);
        let bare = bare_leaf(LeafKind::Put, 0, key, b"");
        encode(&Leaf { commitment, ..Leaf::parse(&bare).unwrap() })
    };
    let leaves = vec![
        bare_leaf(LeafKind::System, 1, b"", b""),
        put(b"a", b"1"),
        put(b"b", b"2"),
        bare_leaf(LeafKind::Delete, 0, b"a", b""),
        put(b"b", b"3"),
        put(b"\xff\xff", b"4"),
        bare_leaf(LeafKind::System, 3, b"node", b""),
        put(b"b", b"5"),
        put(b"c", b"6"),
        put(b"c", b"7"),
    ];
    Sorted::new(leaves, 1)
}

/// Two runs: the second begins at leaf 4,096.
fn large() -> Sorted {
    let key = |number: u64| format!("key {:03}", number * 7 % 150).into_bytes();
    let put = |number| bare_leaf(LeafKind::Put, 0, &key(number), b"");
    Sorted::new((0..5_200).map(put).chain([bare_leaf(LeafKind::Put, 0, b"new", b"")]).collect(), 1)
}

pub(super) fn state_cases() -> Vec<Value> {
    let case = |name: &str, covered: u64| {
        let covered = TreeSize::new(covered);
        let roots: Vec<Hash> =
            runs(covered).iter().map(|run| leaf_hash(&run.end.to_be_bytes())).collect();
        let ends: Vec<String> = runs(covered).iter().map(|run| run.end.to_string()).collect();
        let body = State { covered, roots }.to_body();
        let index = covered.get().to_string();
        valid(name, json!({ "body": hex(&body), "index": index, "covered": index, "ends": ends }))
    };
    let sizes = [
        1,
        4_095,
        4_096,
        5_119,
        5_120,
        8_192,
        9_216,
        32_768,
        40_959,
        40_960,
        42_000,
        262_144,
        327_679,
        327_680,
        10_000_000,
        1_000_000_000,
        1 << 62,
    ];
    let mut cases: Vec<Value> =
        sizes.iter().map(|size| case(&format!("state of {size} leaves"), *size)).collect();
    let base = case("state", 6_000);
    let body = unhex(&base["body"]);
    let with = |body: &[u8]| json!({ "body": hex(body) });
    let edited = |edit: fn(&mut Vec<u8>)| {
        let mut body = body.clone();
        edit(&mut body);
        with(&body)
    };
    let refuse =
        |name: &str, reason: &str, error: &str, members| wrong(name, reason, error, &base, members);
    cases.extend([
        refuse("a root hash short", "there is one for each run", "ends early", with(&body[..41])),
        refuse(
            "a byte more",
            "there is one encoding",
            "1 bytes follow",
            edited(|body| body.push(0)),
        ),
        refuse(
            "another version",
            "newer software reads it",
            "version 2",
            edited(|body| body[0] = 2),
        ),
        refuse(
            "covers itself",
            "a state is of leaves before it",
            "covers 6000 leaves",
            json!({ "index": "5999" }),
        ),
        refuse(
            "covers nothing",
            "a ledger begins with an entry",
            "covers 0 leaves",
            edited(|body| body[1..9].fill(0)),
        ),
    ]);
    cases
}

pub(super) fn check_state(case: &Value) -> Result<(), String> {
    let number = |name: &str| case[name].as_str().unwrap().parse::<u64>().unwrap();
    let body = unhex(&case["body"]);
    let state = State::parse(&body, LeafIndex::new(number("index"))).map_err(|e| e.to_string())?;
    assert_eq!(state.covered.get(), number("covered"));
    let ends: Vec<String> = runs(state.covered).iter().map(|run| run.end.to_string()).collect();
    assert_eq!(json!(ends), case["ends"]);
    assert_eq!(state.to_body(), body);
    Ok(())
}

fn question_members(question: &Question) -> Value {
    let claim = match question.claim() {
        Claim::Latest => "latest",
        Claim::History => "history",
        Claim::List => "list",
    };
    json!({
        "claim": claim,
        "key": hex(question.key()),
        "end": question.end().map(hex),
        "since": question.since().get(),
    })
}

fn question(case: &Value) -> Question {
    let key = unhex(&case["key"]);
    let question = match case["claim"].as_str().unwrap() {
        "latest" => Question::latest(&key),
        "history" => Question::history(&key, LeafIndex::new(case["since"].as_u64().unwrap())),
        _ if case["end"].is_null() => Question::list(&key, None),
        _ => Question::list(&key, Some(&unhex(&case["end"]))),
    };
    match case["system"].as_bool() {
        Some(true) => question.about(SystemKind::NodeKey),
        _ => question,
    }
}

pub(super) fn answer_about_keys_cases() -> Vec<Value> {
    let (small, large) = (small(), large());
    let case = |name: &str, ledger: &Sorted, question: &Question, at: u64, system: bool| {
        let text = ledger.text(question, at, question, at);
        let answer = Answer::parse(&text).unwrap();
        let policy = Policy::parse(&policy_text()).unwrap();
        let found = answer.verify(&policy, question, Some(TreeSize::new(at))).unwrap();
        let versions: Vec<Value> = found
            .versions
            .iter()
            .map(|version| json!([hex(&version.key), version.index.get(), version.kind as u8]))
            .collect();
        let mut members = question_members(question);
        merge(
            &mut members,
            json!({
                "answer": text,
                "policy": policy_text(),
                "at": at,
                "covered": ledger.state.covered.get(),
                "versions": versions,
                "system": system,
            }),
        );
        valid(name, members)
    };
    let latest = |key: &[u8]| Question::latest(key);
    let since = LeafIndex::new;
    let base = case("latest version", &small, &latest(b"b"), 9, false);
    let mut value = base.clone();
    merge(&mut value, json!({ "name": "latest version and its value", "value": hex(b"5") }));
    let listed = case("all keys", &small, &Question::list(b"", None), 9, false);
    let mut cases = vec![
        base.clone(),
        value.clone(),
        case("as of an earlier size", &small, &latest(b"b"), 7, false),
        case("as of the first entries", &small, &latest(b"b"), 2, false),
        case("deleted", &small, &latest(b"a"), 9, false),
        case("absent, between others", &small, &latest(b"aa"), 9, false),
        case("absent, before all others", &small, &latest(b"\0"), 9, false),
        case("absent, behind all others", &small, &latest(b"\xff\xff\xff"), 9, false),
        case("history", &small, &Question::history(b"b", since(0)), 9, false),
        case("history from an index on", &small, &Question::history(b"b", since(3)), 7, false),
        case("history of an absent key", &small, &Question::history(b"aa", since(0)), 9, false),
        listed.clone(),
        case("keys as of an earlier size", &small, &Question::list(b"", None), 5, false),
        case("keys from a to c", &small, &Question::list(b"a", Some(b"c")), 9, false),
        case("keys that begin with b", &small, &Question::prefix(b"b"), 9, false),
        case("keys that begin with ff ff", &small, &Question::prefix(b"\xff\xff"), 9, false),
        case("no key begins so", &small, &Question::prefix(b"aa"), 9, false),
        case(
            "the ledger's own entries",
            &small,
            &latest(b"node").about(SystemKind::NodeKey),
            9,
            true,
        ),
        case("latest in the older of two runs", &large, &latest(b"key 093"), 5_200, false),
        case("latest as of the first run", &large, &latest(b"key 093"), 4_000, false),
        case("absent in two runs", &large, &latest(b"new"), 5_200, false),
        case("keys in two runs", &large, &Question::prefix(b"key 09"), 5_200, false),
        case(
            "history over two runs",
            &large,
            &Question::history(b"key 011", since(3_900)),
            5_200,
            false,
        ),
    ];
    let text = |question: &Question, at, shown: &Question, shown_at| json!({ "answer": small.text(question, at, shown, shown_at) });
    let refuse = |name: &str, reason: &str, error: &str, base: &Value, members: Value| {
        wrong(name, reason, error, base, members)
    };
    let all = Question::list(b"", None);
    let honest = base["answer"].as_str().unwrap();
    let extra = honest.lines().nth(1).unwrap();
    let cut = format!("{}AAAA", &extra[..extra.len() - 8]);
    cases.extend([
        refuse(
            "another key",
            "a true answer to another question",
            "about something else",
            &base,
            json!({ "key": hex(b"a") }),
        ),
        refuse(
            "another claim",
            "a true answer to another question",
            "about something else",
            &base,
            json!({ "claim": "history" }),
        ),
        refuse(
            "another size",
            "newer entries are not considered",
            "as of 9 entries",
            &base,
            json!({ "at": 8 }),
        ),
        refuse(
            "an older version",
            "the newer one is its neighbour",
            "more neighbours",
            &base,
            text(&latest(b"b"), 9, &latest(b"b"), 7),
        ),
        refuse(
            "another key's neighbours",
            "they are not beside the key in question",
            "more neighbours",
            &base,
            text(&latest(b"b"), 9, &latest(b"\xff"), 9),
        ),
        refuse(
            "a list that ends early",
            "the last keys are left out",
            "is missing",
            &listed,
            text(&all, 9, &Question::list(b"", Some(b"c")), 9),
        ),
        refuse(
            "a list that begins late",
            "the first keys are left out",
            "is missing",
            &listed,
            text(&all, 9, &Question::list(b"b", None), 9),
        ),
        refuse(
            "another value",
            "the leaf commits to another value",
            "value does not match",
            &value,
            json!({ "value": hex(b"3") }),
        ),
        refuse(
            "the end changed",
            "the last bytes are the metadata",
            "metadata",
            &value,
            json!({ "answer": honest.replace(extra, &cut) }),
        ),
        refuse(
            "a receipt",
            "it does not say what is the latest",
            "version 1",
            &base,
            json!({ "answer": receipt().to_text() }),
        ),
    ]);
    cases
}

pub(super) fn check_answer_about_keys(case: &Value) -> Result<(), String> {
    let answer = Answer::parse(case["answer"].as_str().unwrap()).map_err(|e| e.to_string())?;
    let policy = Policy::parse(case["policy"].as_str().unwrap()).unwrap();
    let at = TreeSize::new(case["at"].as_u64().unwrap());
    let found =
        answer.verify(&policy, &question(case), Some(at)).map_err(|error| error.to_string())?;
    if !case["value"].is_null() {
        let entry = found.entry.as_ref().unwrap();
        check(entry.check_value(&unhex(&case["value"])).map(drop))?;
    }
    let versions = case["versions"].as_array().unwrap();
    assert_eq!(found.versions.len(), versions.len());
    for (version, expected) in found.versions.iter().zip(versions) {
        let found = json!([hex(&version.key), version.index.get(), version.kind as u8]);
        assert_eq!(found, *expected);
    }
    Ok(())
}

/// A changed answer is refused, or says the same: only lines of cosigners may change without harm.
#[test]
fn changed_byte_never_changes_what_an_answer_says() {
    let ledger = small();
    let policy = Policy::parse(&policy_text()).unwrap();
    for question in
        [Question::latest(b"b"), Question::history(b"b", LeafIndex::FIRST), Question::prefix(b"")]
    {
        let text = ledger.text(&question, 9, &question, 9);
        let honest = Answer::parse(&text).unwrap().verify(&policy, &question, None).unwrap();
        let mut refused = 0;
        for place in 0..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[place] = if bytes[place] == b'A' { b'B' } else { b'A' };
            let Ok(changed) = String::from_utf8(bytes) else { continue };
            let found =
                Answer::parse(&changed).and_then(|answer| answer.verify(&policy, &question, None));
            match found {
                Ok(found) => assert_eq!(found.versions, honest.versions, "byte {place}"),
                Err(_) => refused += 1,
            }
        }
        assert!(refused * 10 > text.len() * 9, "{refused} of {}", text.len());
    }
}

/// The ledger's own tree proves the latest version: a state alone is not believed.
#[test]
fn state_that_names_another_entry_is_refused() {
    let honest = small();
    for (index, key, kind) in [(7, &b"b"[..], LeafKind::Delete), (8, b"b", LeafKind::Put)] {
        let mut ledger = small();
        let mut records = Vec::new();
        for index in 0..9 {
            let leaf = Leaf::parse(&honest.leaves[index as usize]).unwrap();
            records.push(Record::of_leaf(&leaf, LeafIndex::new(index)));
        }
        records[index].key = key;
        records[index].kind = kind;
        ledger.runs = vec![MemoryRun::of(records)];
        ledger.state.roots = vec![ledger.runs[0].root()];
        ledger.leaves.pop();
        ledger.leaves.push(bare_leaf(LeafKind::System, 4, b"", &ledger.state.to_body()));
        ledger.tree = MemoryTree::new();
        ledger.leaves.iter().for_each(|leaf| ledger.tree.append(leaf_hash(leaf)));
        let question = Question::latest(b"b");
        let answer = Answer::parse(&ledger.text(&question, 9, &question, 9)).unwrap();
        let policy = Policy::parse(&policy_text()).unwrap();
        let refused = answer.verify(&policy, &question, None).unwrap_err();
        assert_eq!(refused.step(), "version", "{refused}");
    }
}
