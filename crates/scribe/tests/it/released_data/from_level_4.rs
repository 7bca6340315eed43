//! Released ledgers with field indexes, erasures, an encrypted archive, and tables of PostgreSQL.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use scribe_client::schema::Schema;
use scribe_node::node::Node;
use scribe_node::node::options::NodeOptions;
use serde_json::{Value, json};

use super::{bucket, compare_entries, level, magic, options, text, unpack, with_archive};
use crate::files::files;
use crate::processes::{command, ok, outcome};
use crate::support::{Reply, TestServer};
use crate::test_cluster::eventually;
use crate::test_ledger::start_again;

const LINES: (&str, &str) = ("content-type", "application/x-ndjson");
/// Text for people, and fields that say how far a node is.
const UNSTABLE: &[&str] = &[
    "building",
    "detail",
    "hint",
    "indexed_size",
    "proves",
    "request_id",
    "sentences",
    "summary",
    "title",
    "tree_size",
];

pub fn run(home: &Path, line: &str) -> String {
    ok(&mut command(home, &line.split(' ').collect::<Vec<_>>()))
}

pub fn stored<T: serde::de::DeserializeOwned>(home: &Path, name: &str) -> T {
    serde_json::from_str(&text(home, name)).unwrap()
}

/// Today's JSON may have more fields than the release's.
pub fn assert_keeps(released: &Value, today: &Value, place: &str) {
    match (released, today) {
        (Value::Object(fields), _) => {
            for (name, value) in
                fields.iter().filter(|(name, _)| !UNSTABLE.contains(&name.as_str()))
            {
                assert_keeps(value, &today[name], &format!("{place}.{name}"));
            }
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            old.iter().zip(new).for_each(|(old, new)| assert_keeps(old, new, place));
        }
        _ => assert_eq!(released, today, "{place}"),
    }
}

fn has_text(directory: &Path, wanted: &str) -> bool {
    let read = |name: &String| crate::erasure_support::read_plain(&directory.join(name));
    files(directory)
        .iter()
        .map(read)
        .any(|bytes| memchr::memmem::find(&bytes, wanted.as_bytes()).is_some())
}

/// Today's node on a release's ledger. `home` has the files that the release wrote about it.
pub struct Opened {
    home: PathBuf,
    pub node: Node,
    pub server: TestServer,
}

impl Opened {
    pub async fn start(home: &Path, options: &NodeOptions) -> Self {
        let node = start_again(options).await;
        let server = TestServer::over(&node).await;
        Self { home: home.to_owned(), node, server }
    }

    /// Starts a node, and compares its entries and responses with those of the release.
    pub async fn compared(home: &Path, options: &NodeOptions, level: u32) -> Self {
        let is_paused = scribe_node::node::restore::listed::is_paused(&options.data_dir);
        let opened = Self::start(home, options).await;
        compare_entries(&opened.node, home).await;
        for (path, released) in stored::<BTreeMap<String, Value>>(home, "responses") {
            let get = async || opened.server.get(&path).await;
            eventually("the field index is built", async || get().await.status != 503).await;
            let mut today = get().await.json();
            if is_paused && path == "/v1/erasures" {
                // After an import or a restore, one more hold pauses the rule of retention.
                let pause = today["erasures"].as_array_mut().unwrap().pop().unwrap();
                assert!(pause["reference"].as_str().unwrap().ends_with("-needs-review"), "{pause}");
            }
            assert_keeps(&released, &today, &path);
        }
        assert_eq!(opened.node.base().format_level().get(), level);
        opened
    }

    pub fn run(&self, line: &str) -> String {
        run(&self.home, &format!("{line} --server http://{}", self.server.addr))
    }

    pub async fn order(&self, order: Value) -> Reply {
        self.server.post("/v1/erasures", &order).await
    }

    pub async fn wait_done(&self, erasure: &Value) {
        let path = format!("/v1/erasures/{erasure}");
        eventually("the erasure is done", async || {
            self.server.get(&path).await.json()["state"] == "done"
        })
        .await;
    }

    pub async fn stop(self) {
        drop(self.server);
        self.node.shutdown().await;
    }
}

/// Checks the evidence files, each with its count of results, and the directory, the tiles and the export.
pub async fn check_files(home: &Path, level: u32, evidence: &[(&str, usize)]) {
    assert_eq!(magic(home), format!("SCRMANI{level}"));
    for (name, results) in evidence {
        let said = run(
            home,
            &format!(
                "verify {name}.evidence --policy policy --csv {name}.today --output json --conclusive=false"
            ),
        );
        assert_keeps(
            &stored(home, &format!("{name}.verified")),
            &serde_json::from_str(&said).unwrap(),
            name,
        );
        let rows = |ending: &str| {
            let mut rows: Vec<String> = text(home, &format!("{name}.{ending}"))
                .trim_start_matches('\u{feff}')
                .lines()
                .map(str::to_owned)
                .collect();
            rows.sort();
            rows
        };
        assert_eq!(rows("today"), rows("csv"), "{name}");
        assert_eq!(rows("today").len(), 1 + results, "{name}");
    }
    for source in ["data --key-dir keys", "tiles"] {
        run(home, &format!("audit {source} --vkey ledger.vkey --checkpoint last.checkpoint"));
    }
    run(home, "audit tiles --vkey ledger.vkey --evidence search.evidence");
    run(home, "import export --data-dir imported/data --key-dir imported/keys");
    Opened::compared(home, &options(&home.join("imported")), level).await.stop().await;
}

pub async fn field_indexes(commit: &str) {
    let top = unpack(commit, &["indexed"]);
    let home = &top.path().join("indexed");
    check_files(
        home,
        level(commit, 4),
        &[("search", 2), ("current", 1), ("list", 2), ("history", 2)],
    )
    .await;
    let ledger = Opened::compared(home, &options(home), level(commit, 4)).await;

    // A pause counts as an hour at most, so the ledger still knows the release's idempotency keys.
    let (server, events) = (&ledger.server, text(home, "events"));
    let again = server
        .send("POST", "/v1/streams/audit/app?keep_repeats=false", &[LINES], Some(events.as_bytes()))
        .await;
    assert_eq!(again.json()["replayed"], 1_101);
    let named = [LINES, ("idempotency-key", "batch-1")];
    let again = server.send("POST", "/v1/streams/audit/named", &named, Some(b"1\n1\n")).await;
    assert_eq!(again.json()["replayed"], 2);
    let named =
        [("content-type", "application/x-www-form-urlencoded"), ("idempotency-key", "import-17")];
    let again = server.send("PUT", "/v1/keys/payment", &named, Some(b"40")).await;
    assert_eq!(again.json()["replayed"], true);

    ledger.run(r#"put audit/app {"user":{"name":"ann"}}"#);
    ledger.run("prove --prefix audit/app --where user.name=ann --all --out today.evidence");
    run(home, "verify today.evidence --policy policy --csv today.csv --conclusive=false");
    assert_eq!(text(home, "today.csv").lines().count(), 1 + 4);
    ledger.stop().await;
    assert_eq!(magic(home), format!("SCRMANI{}", level(commit, 4)), "an upgrade raises no level");
}

pub async fn erasures_and_rules(commit: &str) {
    let top = unpack(commit, &["erased"]);
    let home = &top.path().join("erased");
    check_files(home, level(commit, 5), &[("before", 3), ("search", 3), ("history", 2)]).await;
    run(
        home,
        "verify erased.receipt --erasure T-17/erasure.proof --done T-17/done.proof --policy policy",
    );
    let ledger = Opened::compared(home, &with_archive(home), level(commit, 5)).await;

    let (address, named) = ("/v1/keys/customers%2F1%2Faddress", [("idempotency-key", "address")]);
    ledger
        .server
        .send("PUT", address, &named, Some(b"forgotten street"))
        .await
        .problem(410, "erased");
    for prefix in ["case/", "young/"] {
        ledger.order(json!({"action": "erase", "prefix": prefix})).await.problem(409, "held");
    }
    let guarded = ledger.order(json!({"action": "erase", "prefix": "released/"})).await.json();
    assert_eq!(guarded["requested"], true, "the hold has ended, and the guard has not: {guarded}");

    ledger.run("put logs/short/2 new");
    let due = ledger.order(json!({"action": "run"})).await.json();
    assert_eq!(due["values"], 0, "one rule of retention has ended, and one is not due: {due}");

    let confirm = json!({"action": "confirm", "basis": stored::<u64>(home, "request")});
    let confirmed = ledger.order(confirm).await.json();
    assert_eq!(confirmed["values"], 1, "{confirmed}");
    ledger.wait_done(&confirmed["entries"][0]).await;
    ledger.stop().await;
    run(home, "audit data --key-dir keys --vkey ledger.vkey --checkpoint last.checkpoint");
    assert_eq!(magic(home), format!("SCRMANI{}", level(commit, 5)), "an upgrade raises no level");
}

pub async fn encrypted_archive(commit: &str) {
    let top = unpack(commit, &["erased"]);
    let home = &top.path().join("erased");
    let bucket = bucket(home);
    let url = bucket.url();
    assert!(!has_text(&home.join("archive"), "kept value"));
    assert_eq!(bucket.keys_needed().await.unwrap().len(), 2, "the release has rotated the key");
    assert_ne!(outcome(&mut command(home, &["archive", "check", url])).0, 0, "without a key");

    let archive = format!("{url} --archive-key-file archive.keys");
    run(home, &format!("archive check {archive} --expect-entries --checkpoint last.checkpoint"));
    fs::remove_dir_all(home.join("data")).unwrap();
    run(
        home,
        &format!(
            "restore {archive} --data-dir data --key-dir keys --trust-checkpoint last.checkpoint"
        ),
    );
    let log = home.join("data/log");
    assert!(has_text(&log, "kept value") && !has_text(&log, "forgotten"));
    let ledger = Opened::compared(home, &with_archive(home), level(commit, 5)).await;
    ledger.run("put today 1 --wait archived");
    ledger.stop().await;
    run(home, &format!("archive check {archive} --expect-entries"));
}

pub async fn unfinished_erasure(commit: &str) {
    let top = unpack(commit, &["unfinished"]);
    let home = &top.path().join("unfinished");
    let is_in_archive = |copy: &str| {
        let places = format!("{} --data-dir {copy}/data --key-dir {copy}/keys", bucket(home).url());
        run(home, &format!("restore {places} --archive-key-file archive.keys"));
        has_text(&home.join(copy).join("data/log"), "forgotten")
    };
    assert!(is_in_archive("before"));
    let ledger = Opened::start(home, &with_archive(home)).await;
    ledger.wait_done(&stored(home, "erasure")).await;
    let origin = ledger.server.get("/v1/ledger").await.json()["origin"].take();
    ledger.stop().await;
    assert!(!is_in_archive("after") && !has_text(&home.join("data/log"), "forgotten"));

    // The release's list of erasures, on its backup from before them.
    run(home, "import older --data-dir copy/data --key-dir copy/keys");
    let copy = Opened::start(home, &options(&home.join("copy"))).await;
    let origin = origin.as_str().unwrap();
    let secret = copy.node.get("secret").await.unwrap().unwrap().index;
    copy.run(&format!("erase --again erasures --of {origin} --below {} --yes", secret.get() + 1));
    copy.server.get(&format!("/v1/keys/secret?index={secret}")).await.problem(410, "erased");
    copy.stop().await;
}

/// That today's connector continues such a ledger needs PostgreSQL: `tests/releases/compare` checks it.
pub async fn followed_tables(commit: &str) {
    let top = unpack(commit, &["followed"]);
    let home = &top.path().join("followed");
    check_files(home, level(commit, 5), &[("search", 4)]).await;
    let ledger = Opened::compared(home, &options(home), level(commit, 5)).await;
    let mut amounts = BTreeMap::new();
    let list = ledger.server.get("/v1/keys?prefix=shop/public.payments/&limit=1000").await.json();
    for listed in list["keys"].as_array().unwrap() {
        let key = listed["key"].as_str().unwrap();
        let row = ledger.node.get(key).await.unwrap().unwrap();
        let row: Value = serde_json::from_slice(&row.value()).unwrap();
        amounts.insert(key.rsplit('/').next().unwrap().to_owned(), row["amount"].clone());
    }
    assert_eq!(amounts.len(), 300);
    assert_eq!(amounts, stored(home, "amounts"), "the rows are those that the table had");
    let schema = ledger.node.get("shop/schema").await.unwrap().unwrap().value();
    let tables = Schema::parse(&schema).unwrap().tables;
    let stock = tables.iter().find(|table| table.directory == "public.stock").unwrap();
    assert_eq!(stock.columns[2].names, ["pieces", "count"]);
    ledger.stop().await;
}
