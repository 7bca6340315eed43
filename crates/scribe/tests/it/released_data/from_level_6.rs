//! Released ledgers with compressed files and pieces, sweeps, and the other files that came with 0.1.2.
//!
//! Each test first asserts that the stored bytes have the format in question, and then opens them.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use scribe_oracle::compressed::is_compressed;
use scribe_proof::hash::sha256;
use serde_json::{Value, json};

use super::from_level_4::{Opened, assert_keeps, check_files, run, stored};
use super::{
    bucket, compare_entries, level, magic, make_private, options, text, unpack, with_archive,
};
use crate::erasure_support::{files_in, files_with, read_plain};
use crate::processes::{command, outcome};
use crate::test_cluster::eventually;

const FIRST_SEGMENT: &str = "data/log/0000000000000000.seg";
const FIRST_PIECE: &str = "archive/log/0000000000/0000000000";

fn count_compressed(directory: &Path) -> usize {
    files_in(directory).iter().filter(|path| is_compressed(&fs::read(path).unwrap())).count()
}

fn begins_with(home: &Path, name: &str, beginning: &str) -> bool {
    fs::read(home.join(name)).unwrap().starts_with(beginning.as_bytes())
}

/// What the log stores of the idempotency key `swept`. The release has erased the write under that key.
fn key_hash() -> Vec<u8> {
    sha256(b"\0swept").as_bytes()[..16].to_vec()
}

/// Whether the plain bytes of a file or piece contain these.
fn contains(path: &Path, wanted: &[u8]) -> bool {
    memchr::memmem::find(&read_plain(path), wanted).is_some()
}

fn has_key_hash(home: &Path) -> bool {
    contains(&home.join(FIRST_SEGMENT), &key_hash())
}

/// Counts the sweeps in a response of `/v1/erasures`: the done entries that reach no further than the one before.
fn count_sweeps(response: &Value) -> usize {
    let entries = response["erasures"].as_array().unwrap();
    let done: Vec<&Value> = entries.iter().filter(|entry| entry["action"] == "done").collect();
    done.windows(2).filter(|pair| pair[0]["below"] == pair[1]["below"]).count()
}

/// Runs each command of the file `outputs`, and compares its JSON lines with those of the release.
pub fn compare_outputs(ledger: &Opened, home: &Path) {
    for (line, released) in stored::<BTreeMap<String, Value>>(home, "outputs") {
        let printed = ledger.run(&line);
        let today: Vec<Value> =
            printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        // Rules 2 have counted the one event with two actors under both, which the changelog lists.
        if line.contains("--count-by @who")
            && text(home, "search.evidence").contains(r#""rules":2"#)
        {
            let total =
                |rows: &[Value]| rows.iter().map(|row| row["count"].as_u64().unwrap()).sum::<u64>();
            assert_eq!(total(&today) + 1, total(released.as_array().unwrap()), "{line}");
            continue;
        }
        assert_keeps(&released, &Value::Array(today), &line);
    }
}

pub async fn compressed_directory(commit: &str) {
    let top = unpack(commit, &["compressed"]);
    let home = &top.path().join("compressed");
    assert!(is_compressed(&fs::read(home.join(FIRST_SEGMENT)).unwrap()));
    assert_ne!(count_compressed(&home.join("data/order")), 0, "a sorted run is packed");
    assert!(begins_with(home, "data/summaries/0000000000", "SCRDAY1\n"));
    assert!(begins_with(home, "data/PIECES", "SCRPIEC1"));
    assert_eq!(count_sweeps(&stored::<Value>(home, "responses")["/v1/erasures"]), 1);
    assert!(!has_key_hash(home), "the sweep has reached the packed segment");

    check_files(home, level(commit, 6), &[("search", 3), ("history", 2)]).await;
    run(home, "verify latest.answer --policy policy");
    run(home, "verify erasures --policy policy");
    let receipts = "--erasure order/erasure.proof --done order/done.proof";
    run(home, &format!("verify erased.receipt {receipts} --policy policy"));
    let ledger = Opened::compared(home, &with_archive(home), level(commit, 6)).await;
    compare_outputs(&ledger, home);

    // Today's erasure rewrites a segment and a piece that the release has compressed.
    let rewritten = [FIRST_SEGMENT, FIRST_PIECE].map(|name| home.join(name));
    assert!(rewritten.iter().all(|path| contains(path, b"published")));
    let erasure = ledger.order(json!({"action": "erase", "key": "packed/last"})).await.json();
    ledger.wait_done(&erasure["entries"][0]).await;
    ledger.stop().await;
    for path in &rewritten {
        assert!(is_compressed(&fs::read(path).unwrap()), "{}", path.display());
        assert!(!contains(path, b"published"), "{}", path.display());
    }
    run(home, "audit data --key-dir keys --vkey ledger.vkey --checkpoint last.checkpoint");
}

pub async fn compressed_archive(commit: &str) {
    let names = ["archive", "former", "keys", "entries", "responses", "last.checkpoint"]
        .map(|name| format!("compressed/{name}"));
    let top = unpack(commit, &names.each_ref().map(String::as_str));
    let home = &top.path().join("compressed");
    let pieces = home.join("archive/log");
    assert!(is_compressed(&fs::read(home.join(FIRST_PIECE)).unwrap()));
    assert!(count_compressed(&pieces) < files_in(&pieces).len(), "other pieces are plain");
    assert!(begins_with(home, "archive/erased", "scribe-erased/v1\n"));
    assert!(begins_with(home, "former/moved", "scribe-moved/v1\n"));
    // The archive moved before the sweep.
    assert!(!files_with(&home.join("former"), &[key_hash()]).is_empty());
    assert!(files_with(&pieces, &[key_hash()]).is_empty());
    // Bytes 24 to 52 of a frame: the highest sequencing term, no leaves, and a public part of 8 bytes.
    let time_mark = [&[0xff_u8; 8][..], &[0; 19], &[8]].concat();
    assert!(!files_with(&pieces, &[time_mark]).is_empty());

    for archive in ["archive", "former"] {
        make_private(&home.join(archive));
    }
    let former = format!("file://{}/former", home.display());
    let (code, _, warnings) = outcome(&mut command(home, &["archive", "check", &former]));
    assert!(code == 0 && warnings.contains("has moved"), "{code}: {warnings}");
    let url = bucket(home).url().to_owned();
    run(home, &format!("archive check {url} --expect-entries --checkpoint last.checkpoint"));
    let places = "--data-dir data --key-dir keys";
    run(home, &format!("restore {url} {places} --trust-checkpoint last.checkpoint"));
    let ledger = Opened::compared(home, &with_archive(home), level(commit, 6)).await;
    ledger.run("put today 1 --wait archived");
    ledger.stop().await;
}

/// The release stopped with an erasure that is more than a day old by now. Its archive is compressed, and then encrypted.
pub async fn due_sweep(commit: &str) {
    let top = unpack(commit, &["unswept"]);
    let home = &top.path().join("unswept");
    let length = |name: &str| fs::metadata(home.join(name)).unwrap().len();
    let pieces = files_in(&home.join("archive/log/0000000000"));
    let archived: u64 = pieces.iter().map(|piece| fs::metadata(piece).unwrap().len()).sum();
    assert_eq!(magic(home), format!("SCRMANI{}", level(commit, 6)));
    assert!(begins_with(home, FIRST_PIECE, "SCRCRYP1"));
    assert!(archived < length(FIRST_SEGMENT) / 2, "only packed pieces are that short");
    assert!(has_key_hash(home));

    let ledger = Opened::start(home, &with_archive(home)).await;
    compare_entries(&ledger.node, home).await;
    eventually("the sweep reaches the segment", async || !has_key_hash(home)).await;
    assert_eq!(count_sweeps(&ledger.server.get("/v1/erasures").await.json()), 1);
    // The second line of the archive's note begins with the size up to which all is carried out.
    let released_size = text(home, "entries").lines().count();
    eventually("the sweep reaches the archive", async || {
        let note = text(home, "archive/erased");
        note.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap() > released_size
    })
    .await;
    ledger.stop().await;

    let places = format!("{} --data-dir copy/data --key-dir copy/keys", bucket(home).url());
    run(home, &format!("restore {places} --archive-key-file archive.keys"));
    let copy = home.join("copy");
    assert!(contains(&copy.join(FIRST_SEGMENT), b"kept value"));
    assert!(!has_key_hash(&copy));
}

/// The release has gone back to the time before an erasure and a hold. Today's node makes the first start.
pub async fn restored_before_first_start(commit: &str) {
    let top = unpack(commit, &["unstarted"]);
    // Only a restore also repeats the deletes of an erasure.
    for (name, work_files, secret_status) in [
        ("restored", ["RESTORED-DELETES", "PAUSE-RETENTION"], 404),
        ("repaired", ["LISTED-ERASURES", "PAUSE-RETENTION"], 410),
    ] {
        let home = &top.path().join("unstarted").join(name);
        let exists = |file: &&str| home.join("data").join(file).exists();
        assert!(work_files.iter().all(exists), "{name}");

        // A restored directory starts only with an archive.
        fs::create_dir(home.join("archive")).unwrap();
        let ledger = Opened::start(home, &with_archive(home)).await;
        eventually("the work is done", async || !work_files.iter().any(exists)).await;
        assert_eq!(ledger.server.get("/v1/keys/secret").await.status, secret_status, "{name}");
        assert_eq!(ledger.server.get("/v1/keys/case%2F1").await.text(), "kept value", "{name}");
        // The later hold is repeated, and a new one pauses the rule of retention.
        let holds = ledger.server.get("/v1/erasures?action=hold").await.json();
        let expected = json!([
            {"prefix": "case/", "state": "in_force"},
            {"prefix": "logs/", "state": "in_force"},
        ]);
        assert_keeps(&expected, &holds["erasures"], name);
        ledger.stop().await;
    }
}

/// The connector of 0.1.2 also records an application's user, a replication origin, a migration and excluded tables.
pub async fn row_histories(commit: &str) {
    let top = unpack(commit, &["followed"]);
    let home = &top.path().join("followed");
    for name in ["source-user", "source-origin", "source-migration"] {
        assert!(text(home, "outputs").contains(name), "{name}");
    }
    assert!(text(home, "responses").contains("public.sessions"), "the schema has the exclusion");

    let ledger = Opened::start(home, &options(home)).await;
    compare_entries(&ledger.node, home).await;
    compare_outputs(&ledger, home);
    ledger.stop().await;
}
