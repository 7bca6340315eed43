//! A new ledger's origin and its nodes' names fit in 255 bytes. An existing ledger keeps a longer name.

use std::fs;
use std::path::Path;

use scribe_store::keys::{self, LEDGER_KEY_FILE};

use crate::processes::{NodeProcess, command, outcome, ready};

const LONGEST: usize = 229;

fn run(dir: &Path, line: &str) -> (i32, String) {
    let (code, stdout, stderr) = outcome(&mut command(dir, &Vec::from_iter(line.split(' '))));
    (code, stdout + &stderr)
}

fn succeeds(dir: &Path, line: &str) -> String {
    let (code, said) = run(dir, line);
    assert_eq!(code, 0, "{line}: {said}");
    said
}

#[test]
fn every_way_to_create_a_ledger_rejects_a_long_origin_and_writes_nothing() {
    let home = tempfile::tempdir().unwrap();
    // The limit is in bytes.
    let origin = "é".repeat(LONGEST.div_ceil(2));
    let members = "--node 1=127.0.0.1:1,127.0.0.1:2";
    for line in [
        "serve --http-addr 127.0.0.1:0 --raft-addr 127.0.0.1:0",
        "cluster init",
        &format!("cluster init --out cluster {members}"),
        "cluster up --any-port --data-dir cluster",
        "keygen --out ledger.key",
    ] {
        let (code, said) = run(home.path(), &format!("{line} --origin {origin}"));
        assert!(
            code == 1 && said.contains("it has 230 bytes, and is limited to 229"),
            "{line}: {code}: {said}"
        );
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 0, "{line}");
    }
    let (code, said) =
        run(home.path(), &format!("keygen --cosigner --out w --origin {}", "w".repeat(256)));
    assert!(code == 1 && said.contains("limited to 255"), "{code}: {said}");

    // Another program may have generated the key.
    let key_dir = home.path().join("scribe-keys");
    keys::create_dir(&key_dir).unwrap();
    let key = keys::new_ledger_key(Some(&origin)).unwrap();
    keys::write_new_key(&key_dir.join(LEDGER_KEY_FILE), &key).unwrap();
    let (code, said) = run(home.path(), "serve --http-addr 127.0.0.1:0 --raft-addr 127.0.0.1:0");
    assert!(code == 1 && said.contains("is limited to 229"), "{code}: {said}");
    assert!(!home.path().join("scribe-data").exists());

    let longest = "o".repeat(LONGEST);
    assert_eq!(format!("{longest}/node/{}", u64::MAX).len(), 255);
    succeeds(home.path(), &format!("cluster init --out cluster {members} --origin {longest}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn existing_ledger_with_a_long_origin_recovers_and_becomes_a_cluster() {
    let home = tempfile::tempdir().unwrap();
    let mut node = NodeProcess::new(home.path().join("node"));
    node.start(&[]);
    ready(&node.url()).await;
    node.terminate().await;
    // The data does not record its origin, so under these keys it is a ledger that has always had the long name.
    let (origin, directories) = ("o".repeat(300), "--data-dir node/data --key-dir node/keys");
    let vkey = succeeds(home.path(), &format!("keygen --origin {origin} --out owner"));
    fs::remove_dir_all(node.key_dir()).unwrap();
    succeeds(home.path(), &format!("repair --new-keys --yes --owner-key owner {directories}"));

    node.start(&["--origin", &origin]);
    ready(&node.url()).await;
    let vkey = vkey.lines().next().unwrap();
    succeeds(home.path(), &format!("put k v --vkey {vkey} --server {}", node.url()));
    node.terminate().await;
    succeeds(home.path(), &format!("cluster init {directories} --origin {origin}"));
}
