//! A small ledger that lies on demand, and a client that must notice.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures::StreamExt as _;
use scribe_client::wire::{
    Appended, BulkLine, BulkReply, BulkResult, ConsistencyProof, HexHash, Problem, Proof,
    ProofConsistency, ProofWanted,
};
use scribe_client::{
    Client, Error, ErrorCode, FilePin, MemoryPin, VerificationError, VerifyingClient,
};
use scribe_proof::{
    Checkpoint, Hash, Leaf, LeafIndex, MemoryTree, Metadata, Opening, Prev, Receipt,
    SignedCheckpoint, SigningKey, TreeSize, commitment, consistency, inclusion, leaf_hash,
};

use crate::server::{Request, Response, Server};

const ORIGIN: &str = "example.com/ledger";
const OTHER_ORIGIN: &str = "example.com/other";
const SALT: [u8; 16] = [3; 16];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lie {
    None,
    /// Another value than the committed one.
    Value,
    /// The receipt of another entry.
    OtherEntry,
    /// A checkpoint signed by an unknown key.
    OtherKey,
    /// A checkpoint under another name, signed by the known key.
    OtherOrigin,
    /// A consistency proof that proves nothing.
    NoConsistency,
    /// Appends other metadata than it was sent.
    Metadata,
    /// Ignores the condition.
    Condition,
    /// Has no capacity for the first line of the next upload, and then loses its response.
    Overloaded,
}

/// Leaf, key, value, metadata.
type Stored = (Vec<u8>, String, Vec<u8>, Vec<u8>);

struct Ledger {
    tree: MemoryTree,
    entries: Vec<Stored>,
    key: SigningKey,
    lie: Lie,
    /// Receipts use this tree size.
    published: Option<TreeSize>,
    /// The lines of uploads that were appended, by their idempotency keys.
    uploaded: BTreeMap<String, Appended>,
    /// Whether it knows `Scribe-Prove`. Released nodes do not.
    proves: bool,
}

impl Ledger {
    fn new() -> Ledger {
        Ledger {
            tree: MemoryTree::new(),
            entries: Vec::new(),
            key: SigningKey::from_seed(ORIGIN, &[1; 32]).unwrap(),
            lie: Lie::None,
            published: None,
            uploaded: BTreeMap::new(),
            proves: false,
        }
    }

    /// A ledger with these versions of `b`.
    fn of(values: impl IntoIterator<Item = impl AsRef<str>>) -> Ledger {
        let mut ledger = Ledger::new();
        for value in values {
            ledger.append_plain("b", value.as_ref());
        }
        ledger
    }

    fn append_plain(&mut self, key: &str, value: &str) {
        self.append(key, value.as_bytes(), &Metadata::default(), Prev::NotAsserted);
    }

    fn append(&mut self, key: &str, value: &[u8], metadata: &Metadata, prev: Prev) -> Appended {
        let metadata = metadata.encode().unwrap();
        let leaf = Leaf {
            timestamp_ms: 1,
            prev,
            commitment: commitment(&SALT, &metadata, value),
            key: key.as_bytes(),
            ..Leaf::PUT
        };
        let bytes = leaf.encode().unwrap();
        let hash = leaf_hash(&bytes);
        self.tree.append(hash);
        self.entries.push((bytes, key.to_owned(), value.to_vec(), metadata));
        let tree_size = self.tree.size().get();
        Appended {
            index: tree_size - 1,
            timestamp_ms: 1,
            leaf_hash: hash.into(),
            tree_size,
            replayed: false,
        }
    }

    fn root(&self, size: TreeSize) -> Hash {
        scribe_proof::root_at(&self.tree, size).unwrap()
    }

    fn checkpoint(&self) -> SignedCheckpoint {
        let size = self.published.unwrap_or(self.tree.size());
        if self.lie == Lie::OtherOrigin {
            let key = SigningKey::from_seed(OTHER_ORIGIN, &[1; 32]).unwrap();
            let checkpoint = Checkpoint::new(OTHER_ORIGIN, size, self.root(size));
            return SignedCheckpoint::sign(checkpoint, &[&key]).unwrap();
        }
        let checkpoint = Checkpoint::new(ORIGIN, size, self.root(size));
        let other = SigningKey::from_seed(ORIGIN, &[2; 32]).unwrap();
        let key = if self.lie == Lie::OtherKey { &other } else { &self.key };
        SignedCheckpoint::sign(checkpoint, &[key]).unwrap()
    }

    fn receipt(&self, index: u64) -> String {
        let index = if self.lie == Lie::OtherEntry { index - 1 } else { index };
        let (leaf, _, _, metadata) = self.entries[index as usize].clone();
        let checkpoint = self.checkpoint();
        let size = checkpoint.checkpoint().size;
        let index = LeafIndex::new(index);
        Receipt {
            leaf,
            opening: Some(Opening { salt: SALT, metadata }),
            index,
            proof: inclusion::prove(&self.tree, index, size).unwrap(),
            checkpoint_note: checkpoint.to_text(),
        }
        .to_text()
    }

    fn put(&mut self, key: &str, request: &Request) -> Response {
        let pairs = request.headers.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix("scribe-meta-")?.to_owned(), value.clone()))
        });
        let pairs = if self.lie == Lie::Metadata { vec![] } else { pairs.collect() };
        let content_type = request.headers.get("content-type").cloned().unwrap_or_default();
        let last = self.entries.iter().rposition(|entry| entry.1 == key);
        let conditional = request.headers.contains_key("if-match")
            || request.headers.contains_key("if-none-match");
        let prev = match last {
            _ if !conditional || self.lie == Lie::Condition => Prev::NotAsserted,
            None => Prev::None,
            Some(index) => Prev::Version(LeafIndex::new(index as u64)),
        };
        let metadata = Metadata::new(content_type, pairs).unwrap();
        let appended = self.append(key, &request.body, &metadata, prev);
        let mut json = serde_json::to_value(appended).unwrap();
        if let Some(proof) = self.proof(request, appended.index) {
            json["proof"] = serde_json::to_value(proof).unwrap();
        }
        Response::json(201, &json)
    }

    fn proof(&self, request: &Request, index: u64) -> Option<Proof> {
        let wanted = request.headers.get("scribe-prove").filter(|_| self.proves)?;
        let (old, new) = (ProofWanted::parse(wanted).unwrap().pinned, self.tree.size());
        let link = (0 < old && old < new.get()).then(|| {
            let hashes = consistency::prove(&self.tree, TreeSize::new(old), new).unwrap();
            let hashes = hashes.into_iter().filter(|_| self.lie != Lie::NoConsistency);
            ProofConsistency::new(old, new.get(), hashes.map(HexHash::from).collect())
        });
        Some(Proof::new(vec![self.receipt(index)], link))
    }

    fn upload(&mut self, request: &Request) -> Response {
        let is_overloaded = std::mem::replace(&mut self.lie, Lie::None) == Lie::Overloaded;
        let mut body = Vec::new();
        for (line, text) in (1..).zip(std::str::from_utf8(&request.body).unwrap().lines()) {
            let given: serde_json::Value = serde_json::from_str(text).unwrap();
            let field = |name: &str| given[name].as_str().unwrap();
            let outcome = match self.uploaded.get(field("idempotency_key")) {
                Some(earlier) => Ok(Appended { replayed: true, ..*earlier }),
                None if is_overloaded && line == 1 => {
                    Err(Problem::new(ErrorCode::Overloaded, "full").into())
                }
                None => {
                    let value = field("value").as_bytes();
                    let appended =
                        self.append(field("key"), value, &Metadata::default(), Prev::NotAsserted);
                    Ok(*self
                        .uploaded
                        .entry(field("idempotency_key").to_owned())
                        .or_insert(appended))
                }
            };
            BulkReply::Result(BulkResult { line, outcome }).write_line(&mut body);
        }
        if is_overloaded { Response::HangUp } else { Response::Full(200, vec![], body) }
    }

    fn receipts(&self, request: &Request) -> Response {
        let wanted: scribe_client::wire::ReceiptsRequest =
            serde_json::from_slice(&request.body).unwrap();
        let receipts = wanted.entries.iter().map(|one| self.receipt(one.index.unwrap()));
        let receipts: Vec<_> = receipts.map(|text| serde_json::json!({"receipt": text})).collect();
        Response::json(200, &serde_json::json!({"tree_size": null, "receipts": receipts}))
    }

    fn answer(&mut self, request: &Request) -> Response {
        let (path, query) = request.target.split_once('?').unwrap_or((&request.target, ""));
        let parameter = |name: &str| {
            let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
            pairs.find(|pair| pair.0 == name).map(|pair| pair.1.parse::<u64>().unwrap())
        };
        let segments: Vec<_> = path.split('/').skip(1).collect();
        match (request.method.as_str(), segments.as_slice()) {
            ("PUT", ["v1", "keys", key]) => self.put(key, request),
            ("POST", ["v1", "entries"]) => self.upload(request),
            ("POST", ["v1", "receipts"]) => self.receipts(request),
            ("GET", ["v1", "proofs", "consistency"])
                if parameter("new").unwrap() > self.tree.size().get() =>
            {
                Response::problem(ErrorCode::Future)
            }
            ("GET", ["v1", "keys", _, "receipt"]) => {
                Response::text(self.receipt(parameter("index").unwrap()))
            }
            ("GET", ["v1", "keys", key]) => {
                let Some(index) = self.entries.iter().rposition(|entry| entry.1 == *key) else {
                    return Response::problem(scribe_client::ErrorCode::NotFound);
                };
                let (leaf, _, value, _) = &self.entries[index];
                let mut value = value.clone();
                if self.lie == Lie::Value {
                    value.push(b'!');
                }
                let mut headers = vec![
                    ("scribe-index", index.to_string()),
                    ("scribe-timestamp", "1".to_owned()),
                    ("scribe-leaf-hash", leaf_hash(leaf).to_hex()),
                ];
                if let Some(proof) = self.proof(request, index as u64) {
                    let proof = serde_json::to_vec(&proof).unwrap();
                    headers.push(("scribe-proof-length", proof.len().to_string()));
                    value = [proof, value].concat();
                }
                Response::Full(200, headers, value)
            }
            ("GET", ["v1", "proofs", "consistency"]) => {
                let (old_size, new_size) = (parameter("old").unwrap(), parameter("new").unwrap());
                let (old, new) = (TreeSize::new(old_size), TreeSize::new(new_size));
                let proof = consistency::prove(&self.tree, old, new).unwrap();
                let mut hashes: Vec<HexHash> = proof.into_iter().map(HexHash::from).collect();
                if self.lie == Lie::NoConsistency {
                    hashes.clear();
                }
                let old_root_hash = self.root(old).into();
                let new_root_hash = self.root(new).into();
                let proof =
                    ConsistencyProof { old_size, new_size, old_root_hash, new_root_hash, hashes };
                Response::json(200, &proof)
            }
            ("GET", ["checkpoint"]) => Response::text(self.checkpoint().to_text()),
            ("GET", ["v1", "ledger"]) => {
                panic!("a verifying client must not ask the server for its key")
            }
            _ => Response::problem(scribe_client::ErrorCode::NotFound),
        }
    }
}

struct World {
    ledger: Arc<Mutex<Ledger>>,
    server: Server,
    client: VerifyingClient,
}

impl World {
    async fn start() -> World {
        World::with(Ledger::new(), MemoryPin::default()).await.unwrap()
    }

    async fn with(ledger: Ledger, pin: impl scribe_client::PinStore) -> Result<World, Error> {
        let ledger = Arc::new(Mutex::new(ledger));
        let answering = Arc::clone(&ledger);
        let server = Server::start(move |request| answering.lock().unwrap().answer(request)).await;
        let signing_key = SigningKey::from_seed(ORIGIN, &[1; 32]).unwrap();
        let key = signing_key.verifier_key();
        let client = VerifyingClient::with_key(Client::new(&server.url)?, key.clone(), pin)?;
        Ok(World { ledger, server, client })
    }

    fn append(&self, key: &str, value: &str) {
        self.ledger.lock().unwrap().append_plain(key, value);
    }

    fn lie(&self, lie: Lie) {
        self.ledger.lock().unwrap().lie = lie;
    }

    async fn pinned_size(&self) -> Option<u64> {
        self.client.pinned().await.map(|pinned| pinned.checkpoint().size.get())
    }

    /// The value of `b`, or the verification error.
    async fn read(&self) -> String {
        match self.client.get_verified("b").await {
            Ok(Some(included)) => String::from_utf8(included.value.to_vec()).unwrap(),
            Ok(None) => "nothing".to_owned(),
            Err(Error::Verification(error)) => error.to_string(),
            Err(error) => panic!("{error}"),
        }
    }
}

#[tokio::test]
async fn honest_ledger_is_accepted_as_it_grows() {
    let world = World::start().await;
    assert_eq!(world.read().await, "nothing");
    for (value, size) in [("one", 2), ("two", 4), ("three", 6)] {
        world.append("a", "x");
        world.append("b", value);
        assert_eq!(world.read().await, value);
        assert_eq!(world.pinned_size().await, Some(size));
    }
    let included = world.client.get_verified("b").await.unwrap().unwrap();
    assert_eq!(included.index(), LeafIndex::new(5));
    let key = world.client.policy().log_keys().next().unwrap();
    assert!(included.receipt.verify(key).unwrap().check_value(b"three").is_ok());
    // One consistency proof for each larger tree, none for the same size.
    let asked = world.server.targets().into_iter().filter(|target| target.contains("consistency"));
    assert_eq!(
        asked.collect::<Vec<_>>(),
        ["GET /v1/proofs/consistency?old=2&new=4", "GET /v1/proofs/consistency?old=4&new=6"]
    );
}

// [PROOF-1] [PROOF-3]
#[tokio::test]
async fn lies_about_an_entry_are_noticed() {
    for (lie, expected) in [
        (Lie::Value, "value does not match"),
        (Lie::OtherEntry, "the receipt is for index 1, index 2 was asked for"),
        (Lie::OtherKey, "signature does not match"),
    ] {
        let world = World::start().await;
        for value in ["one", "two", "three"] {
            world.append("b", value);
        }
        world.lie(lie);
        let found = world.read().await;
        assert!(found.contains(expected), "{lie:?}: {found}");
        world.lie(Lie::None);
        assert_eq!(world.read().await, "three");
    }
}

#[tokio::test]
async fn receipt_for_another_key_is_refused() {
    let world = World::start().await;
    world.append("a", "x");
    world.append("b", "y");
    let receipt = world.client.client().receipt("b").index(1).send().await.unwrap();
    let error = world.client.verify_receipt(&receipt, b"a").await.unwrap_err();
    assert!(error.to_string().contains("entry key does not match"), "{error}");
    assert_eq!(world.pinned_size().await, None, "a refused checkpoint is not remembered");
}

/// Whether the error reports a fork, with both signed checkpoints.
fn is_fork(error: &Error) -> bool {
    let Error::Verification(error) = error else {
        return false;
    };
    let VerificationError::Inconsistent { pinned_note, found_note, .. } = &**error else {
        return false;
    };
    pinned_note != found_note && pinned_note.starts_with(ORIGIN) && found_note.starts_with(ORIGIN)
}

#[tokio::test]
async fn fork_is_noticed_at_every_size() {
    for size in [1, 3, 4, 5, 9] {
        let world = World::start().await;
        for at in 0..4 {
            world.append("b", &format!("value {at}"));
        }
        world.read().await;
        *world.ledger.lock().unwrap() = rewritten(size);
        let error = world.client.checkpoint_verified().await.unwrap_err();
        assert!(is_fork(&error), "{size}: {error}");
        assert_eq!(world.pinned_size().await, Some(4));
    }
}

#[tokio::test]
async fn checkpoint_without_consistency_proof_is_refused() {
    let world = World::start().await;
    for at in 0..3 {
        world.append("b", &at.to_string());
    }
    world.read().await;
    world.append("b", "3");
    world.append("b", "4");
    world.lie(Lie::NoConsistency);
    assert!(is_fork(&world.client.get_verified("b").await.unwrap_err()));
    assert_eq!(world.pinned_size().await, Some(3));
}

#[tokio::test]
async fn smaller_consistent_checkpoint_is_accepted() {
    let world = World::start().await;
    for at in 0..7 {
        world.append("b", &at.to_string());
    }
    world.read().await;
    world.ledger.lock().unwrap().published = Some(TreeSize::new(5));
    assert_eq!(world.client.checkpoint_verified().await.unwrap().size, TreeSize::new(7));
    assert_eq!(world.pinned_size().await, Some(7));
}

// [PROOF-5]
#[tokio::test]
async fn put_is_compared_with_the_appended_entry() {
    let world = World::start().await;
    let client = world.client.client();
    let put = || client.put("b", "value").content_type("text/plain").metadata("unit", "kg");
    let included = world.client.put_verified(put().if_absent()).await.unwrap();
    assert_eq!(included.metadata.get("unit"), Some("kg"));
    assert_eq!(included.entry.prev, Prev::None);
    assert!(world.server.targets()[1].ends_with("?wait=published"));
    let included = world.client.put_verified(put().if_index(0)).await.unwrap();
    assert_eq!(included.entry.prev, Prev::Version(LeafIndex::new(0)));
    world.client.put_verified(client.put("b", "plain")).await.unwrap();

    for (lie, expected) in [
        (Lie::Metadata, "another metadata"),
        (Lie::Condition, "another previous version"),
        (Lie::OtherKey, "signature does not match"),
    ] {
        world.lie(lie);
        let put = put().if_index(world.ledger.lock().unwrap().entries.len() as u64 - 1);
        let error = world.client.put_verified(put).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{lie:?}: {error}");
    }
}

// [TRUST-6]
#[tokio::test]
async fn wrong_ledger_gets_no_write() {
    let world = World::start().await;
    world.append("b", "one");
    world.lie(Lie::OtherKey);
    let put = world.client.put_verified(world.client.client().put("b", "two"));
    assert!(matches!(put.await, Err(Error::Verification(_))));
    assert_eq!(world.server.targets(), ["GET /checkpoint"]);
}

// [TRUST-5]
#[tokio::test]
async fn checkpoint_is_remembered_across_restarts() {
    let directory = tempfile::tempdir().unwrap();
    let pin = FilePin::new(directory.path().join("ledger.checkpoint"));
    let first = World::with(Ledger::of(["one"]), pin.clone()).await.unwrap();
    assert_eq!(first.read().await, "one");
    drop(first);

    let second = World::with(Ledger::of(["other"]), pin).await.unwrap();
    assert_eq!(second.pinned_size().await, Some(1));
    assert!(is_fork(&second.client.get_verified("b").await.unwrap_err()));
}

/// A divergent history with so many entries, signed by the same key.
fn rewritten(size: u64) -> Ledger {
    // At least 4 entries: for the smaller sizes, too, the tree must prove something about size 4.
    let mut ledger = Ledger::of((0..size.max(4)).map(|at| format!("other {at}")));
    ledger.published = Some(TreeSize::new(size));
    ledger
}

#[tokio::test]
async fn rewritten_history_is_refused_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.checkpoint");
    let ledger = Ledger::of((0..4).map(|at| format!("value {at}")));
    let before = World::with(ledger, FilePin::new(&path)).await.unwrap();
    assert_eq!(before.read().await, "value 3");
    drop(before);
    let remembered = std::fs::read(&path).unwrap();

    for size in [1, 3, 4, 5, 9] {
        let start = || World::with(rewritten(size), FilePin::new(&path));
        let after = start().await.unwrap();
        let checkpoint = after.client.checkpoint_verified().await.unwrap_err();
        assert!(is_fork(&checkpoint), "{size}: {checkpoint}");
        let after = start().await.unwrap();
        let version = after.client.get_version_verified("b", 0).await.unwrap_err();
        assert!(is_fork(&version), "{size}: {version}");
        let after = start().await.unwrap();
        let receipt = after.client.client().receipt("b").index(0).send().await.unwrap();
        // The receipt itself is valid: the ledger's key signed it.
        receipt.verify(after.client.policy()).unwrap();
        let refused = after.client.verify_receipt(&receipt, b"b").await.unwrap_err();
        assert!(is_fork(&refused), "{size}: {refused}");
        let after = start().await.unwrap();
        after.ledger.lock().unwrap().published = None;
        let put = after.client.put_verified(after.client.client().put("b", "x"));
        assert!(is_fork(&put.await.unwrap_err()), "{size}");
        // The refusal repeats, and nothing new is remembered.
        assert!(is_fork(&after.client.checkpoint_verified().await.unwrap_err()));
        assert_eq!(after.pinned_size().await, Some(4));
        assert_eq!(std::fs::read(&path).unwrap(), remembered);
    }
}

#[tokio::test]
async fn server_cannot_choose_the_name_or_key() {
    // Also with nothing remembered yet: then the policy alone decides.
    for remembered in [false, true] {
        for (lie, expected) in [
            (Lie::OtherKey, "signature does not match"),
            (Lie::OtherOrigin, "origin does not match"),
        ] {
            let world = World::start().await;
            world.append("b", "one");
            if remembered {
                assert_eq!(world.read().await, "one");
            }
            world.append("b", "two");
            world.lie(lie);
            let found = world.read().await;
            assert!(found.contains(expected), "{lie:?}: {found}");
            let refused = world.client.checkpoint_verified().await;
            assert!(matches!(refused, Err(Error::Verification(_))), "{lie:?}: {refused:?}");
            let put = world.client.put_verified(world.client.client().put("b", "x"));
            assert!(matches!(put.await, Err(Error::Verification(_))), "{lie:?}");
            assert_eq!(world.pinned_size().await, remembered.then_some(1));
            // The client never asked the server for its name or key.
            let targets = world.server.targets();
            assert!(!targets.iter().any(|target| target.contains("/v1/ledger")), "{targets:?}");
        }
    }
}

#[tokio::test]
async fn remembered_checkpoint_of_another_ledger_is_refused() {
    let other = SigningKey::from_seed("example.com/other", &[1; 32]).unwrap();
    let checkpoint =
        Checkpoint::new("example.com/other", TreeSize::EMPTY, scribe_proof::empty_root());
    let note = SignedCheckpoint::sign(checkpoint, &[&other]).unwrap().to_text();
    let refused = World::with(Ledger::new(), MemoryPin::with_note(note)).await.err().unwrap();
    assert!(refused.to_string().contains("the policy names no such ledger"), "{refused}");
    let damaged = World::with(Ledger::new(), MemoryPin::with_note("x")).await.err().unwrap();
    assert!(matches!(damaged, Error::Pin(_)), "{damaged}");
}

// [WRITE-4]
#[tokio::test]
async fn last_version_stays_the_latest_after_a_refusal_that_was_lost() {
    let world = World::start().await;
    world.append("a", "x");
    world.lie(Lie::Overloaded);
    let lines = [("b", "old"), ("c", "other"), ("b", "newer"), ("b", "newest")];
    let lines = lines.map(|(key, value)| BulkLine::put(key.as_bytes(), value.as_bytes()));
    let outcomes = world.client.bulk_verified(futures::stream::iter(lines));
    let indexes = outcomes.map(|outcome| outcome.unwrap().unwrap().index().get());
    assert_eq!(indexes.collect::<Vec<_>>().await, [4, 1, 5, 6]);
    assert_eq!(world.read().await, "newest");
}

// [PROOF-4]
#[tokio::test]
async fn one_short_node_is_behind_and_all_short_nodes_lost_entries() {
    let whole = World::with(Ledger::of(["1", "2", "3"]), MemoryPin::default()).await.unwrap();
    let short = World::with(Ledger::of(["1", "2"]), MemoryPin::default()).await.unwrap();
    let note = whole.ledger.lock().unwrap().checkpoint().to_text();
    let client = |other: &str| {
        let client = Client::builder_for([short.server.url.as_str(), other]).build().unwrap();
        VerifyingClient::new(client, whole.client.policy().clone(), MemoryPin::with_note(&note))
            .unwrap()
    };
    assert_eq!(client(&whole.server.url).checkpoint_verified().await.unwrap().size.get(), 3);
    assert!(is_fork(&client(&short.server.url).checkpoint_verified().await.unwrap_err()));
    let silent = Server::start(|_| Response::HangUp).await;
    let error = client(&silent.url).checkpoint_verified().await.unwrap_err();
    assert!(matches!(error, Error::Transport(_)), "{error}");
}

// [PROOF-12] [PROOF-4]
#[tokio::test]
async fn read_notices_a_ledger_that_went_back_to_an_accepted_checkpoint() {
    for proves in [true, false] {
        let old = || Ledger { proves, ..Ledger::of(["one"]) };
        let world = World::with(old(), MemoryPin::default()).await.unwrap();
        assert_eq!(world.read().await, "one");
        world.append("b", "two");
        assert_eq!(world.read().await, "two");
        *world.ledger.lock().unwrap() = old();
        assert!(is_fork(&world.client.get_verified("b").await.unwrap_err()));
        assert!(is_fork(&world.client.checkpoint_verified().await.unwrap_err()));
    }
}

// [PROOF-10]
#[tokio::test]
async fn write_and_read_take_one_request_unless_the_node_sends_no_proof() {
    for (proves, requests) in [(true, 1), (false, 3)] {
        let ledger = Ledger { proves, ..Ledger::of(["one"]) };
        let world = World::with(ledger, MemoryPin::default()).await.unwrap();
        world.client.checkpoint_verified().await.unwrap();
        let sent = || std::mem::take(&mut *world.server.requests.lock().unwrap()).len();
        sent();
        world.client.put_verified(world.client.client().put("b", "two")).await.unwrap();
        assert_eq!((sent(), world.pinned_size().await), (requests, Some(2)));
        world.append("a", "x");
        assert_eq!(world.read().await, "two");
        assert_eq!((sent(), world.pinned_size().await), (requests, Some(3)));
    }
}

// [PROOF-10] [PROOF-3] [PROOF-4]
#[tokio::test]
async fn proof_in_the_response_is_verified_as_any_other() {
    for lie in [Lie::OtherEntry, Lie::OtherKey, Lie::NoConsistency] {
        let ledger = Ledger { proves: true, ..Ledger::of(["one", "two", "three"]) };
        let world = World::with(ledger, MemoryPin::default()).await.unwrap();
        assert_eq!(world.read().await, "three");
        world.lie(lie);
        let put = world.client.put_verified(world.client.client().put("b", "three")).await;
        assert!(matches!(put, Err(Error::Verification(_))), "{lie:?}: {put:?}");
        let read = world.client.get_verified("b").await;
        assert!(matches!(read, Err(Error::Verification(_))), "{lie:?}: {read:?}");
        assert_eq!((world.server.targets().len(), world.pinned_size().await), (3, Some(3)));
    }
}
