//! The commands that turn a plain archive into an encrypted one.

use std::path::Path;

use scribe_store::archive::Bucket;
use scribe_store::archive::progress::ArchiveOptions;
use scribe_store::world::World;

use crate::archive_erasure_support::{NEIGHBOUR, archive_all};
use crate::archive_support::{archive, fill, store};
use crate::files::{contents, files};
use crate::processes::{NodeProcess, command, get, outcome, ready, signal};
use crate::test_cluster::eventually;
use crate::test_ledger::TestLedger;

fn run(home: &Path, line: &str) -> (i32, String) {
    let (code, out, said) = outcome(&mut command(home, &line.split(' ').collect::<Vec<_>>()));
    (code, out + &said)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_archive_is_copied_under_a_key_and_the_node_follows_with_its_evicted_segments() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let [plain, copy] = ["plain", "copy"].map(|name| {
        std::fs::create_dir(home.join(name)).unwrap();
        format!("file://{}", home.join(name).display())
    });
    let ok = |line: &str| {
        let (code, said) = run(home, line);
        assert_eq!(code, 0, "{line}: {said}");
        said
    };
    let fails = |line: &str, wanted: i32, text: &str| {
        let (code, said) = run(home, line);
        assert!(code == wanted && said.contains(text), "{line}: {code} {said}");
    };
    let bucket = Bucket::open(&plain, None, &World::real()).unwrap();
    let ledger = TestLedger::start_with(|options| {
        (options.data_dir, options.key_dir) = (home.join("data"), home.join("keys"));
        options.test_segments =
            scribe_store::store::log::test_segments::TestSegments::new(64 * 1_024);
        options.archive = archive(&store()).map(|archive| ArchiveOptions {
            bucket,
            keep_bytes: Some(1),
            ..archive
        });
    })
    .await;
    ledger.put("neighbour", NEIGHBOUR).await;
    fill(&ledger, 0..280).await;
    archive_all(&ledger.node).await;
    ledger
        .node
        .components()
        .archiving
        .mirror(&ledger.node.base().publish(ledger.node.base().applied_size()).await.unwrap())
        .await
        .unwrap();
    eventually("it is evicted", async || {
        ledger.node.components().archiving.evicted().unwrap().0 >= 2
    })
    .await;
    ledger.node.shutdown().await;

    let key_id = |said: String| said["key ".len()..][..8].to_owned();
    let first = key_id(ok("archive keygen archive.keys"));
    fails("archive keygen archive.keys", 1, "never overwritten");
    let (key, before) = ("--archive-key-file archive.keys", contents(&home.join("plain")));
    fails(&format!("archive check {plain} {key}"), 2, "is not encrypted");
    fails(&format!("archive copy {plain} {copy} --archive-key-file none"), 1, "no such file");
    assert!(ok(&format!("archive copy {plain} {copy} {key}")).contains("0 were there"));
    std::fs::remove_file(home.join("copy/log/0000000001/0000000000")).unwrap();
    assert!(ok(&format!("archive copy {plain} {copy} {key}")).contains("\n1 objects written"));
    let said = ok(&format!("archive copy {plain} {copy} {key}"));
    assert!(said.contains("were not read again") && said.contains(&first), "{said}");
    std::fs::remove_file(home.join("copy/copied")).unwrap();
    let mut without_names = files(&home.join("plain"));
    without_names.retain(|name| !name.starts_with("tile/entries/"));
    assert!(without_names.len() < before.len());
    assert_eq!((contents(&home.join("plain")), files(&home.join("copy"))), (before, without_names));
    fails(&format!("archive check {copy}"), 1, &format!("needs these keys: {first}"));

    let mut node = NodeProcess::new(home.to_owned());
    node.start(&[
        "--archive",
        &copy,
        "--archive-key-file",
        "archive.keys",
        "--archive-keep",
        "256KiB",
    ]);
    ready(&node.url()).await;
    assert_eq!(get(&node.http_addr, "/v1/keys/neighbour"), (200, NEIGHBOUR.into()));
    let write = format!("put after switch --wait archived --server {}", node.url());
    ok(&write);
    let second = key_id(ok("archive keygen --rotate archive.keys"));
    signal(node.pid(), "HUP");
    let uses_it = |line: &str| line.contains("encrypted under this key") && line.contains(&second);
    eventually("the new key is in use", async || node.said().lines().any(uses_it)).await;
    ok(&write.replace("switch", "rotation"));
    node.terminate().await;
    let said = ok(&format!("archive check {copy} {key}"));
    assert!(said.contains(&first) && said.contains(&second), "{said}");
    fails(&format!("archive copy {plain} {copy} {key}"), 1, "no unfinished copy");
    assert!(ok(&format!("restore {copy} --data-dir restored {key}")).contains("restored "));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_past_gaps_saves_the_entries_whose_key_is_left() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    std::fs::create_dir(home.join("archive")).unwrap();
    let url = format!("file://{}", home.join("archive").display());
    for (rotate, value) in [("", "older-value"), (" --rotate", "newer-value")] {
        assert_eq!(run(home, &format!("archive keygen archive.keys{rotate}")).0, 0);
        if rotate.is_empty() {
            std::fs::copy(home.join("archive.keys"), home.join("backup.keys")).unwrap();
        }
        let mut node = NodeProcess::new(home.to_owned());
        node.start(&["--archive", &url, "--archive-key-file", "archive.keys"]);
        ready(&node.url()).await;
        assert_eq!(
            run(home, &format!("put a {value} --wait archived --server {}", node.url())).0,
            0
        );
        node.terminate().await;
    }
    let export = |keys: &str| {
        let mut export =
            command(home, &["export", "--past-gaps", "--archive", &url, "--out", "rest"]);
        outcome(export.env("SCRIBE_ARCHIVE_KEY_FILE", keys))
    };
    let (code, _, said) = export("backup.keys");
    assert!(code == 0 && said.contains("cannot be decrypted"), "{said}");
    let saved = std::fs::read_to_string(home.join("rest")).unwrap();
    assert!(saved.contains("older-value") && !saved.contains("newer-value"));
    assert_eq!(run(home, "archive keygen other.keys").0, 0);
    assert_ne!(export("other.keys").0, 0);
}

#[test]
fn encrypted_archive_shows_key_names_only_on_request() {
    for (tiles, has_names) in [("auto", false), ("true", true)] {
        let home = tempfile::tempdir().unwrap();
        let (directory, keys) = (home.path().join("archive"), home.path().join("archive.keys"));
        std::fs::create_dir(&directory).unwrap();
        let keys = keys.to_str().unwrap();
        crate::processes::ok(&mut crate::processes::command(
            home.path(),
            &["archive", "keygen", keys],
        ));
        let url = format!("file://{}", directory.display());
        let mut serve = crate::processes::command(home.path(), &["serve", "--archive", &url]);
        serve.args(["--http-addr", "127.0.0.1:0", "--archive-interval", "1s"]);
        serve.args(["--archive-key-file", keys, &format!("--archive-tiles={tiles}")]);
        let mut node = scribe_rig::Server::new(home.path().join("said"));
        node.start(&mut serve).unwrap();
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(120);
        // The checkpoint follows its tiles.
        while !directory.join("checkpoint").exists() {
            assert!(std::time::Instant::now() < deadline, "no checkpoint was stored");
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        node.stop().unwrap();
        assert!(directory.join("tile/0").exists());
        assert_eq!(directory.join("tile/entries").exists(), has_names, "{tiles}");
    }
}
