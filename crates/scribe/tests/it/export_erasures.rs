//! No export brings an erased value back, and no import takes a loss for an erasure.

use std::path::Path;

use scribe_node::node::ReadError;
use scribe_scale::scaled;
use serde_json::Value;

use crate::audit_erasures::{
    audit, erase, erase_until_done, erasing_meanwhile, fill, run, with_secret,
};
use crate::processes::command;
use crate::support::TestServer;
use crate::test_ledger::{TestLedger, options, start_again, wait_until};

const INTO: [&str; 4] = ["--data-dir", "data", "--key-dir", "keys"];

fn lines(path: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(path).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// A new directory with the file `export`.
fn home_with(lines: &[Value]) -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
    std::fs::write(home.path().join("export"), text).unwrap();
    home
}

fn import(home: &Path, code: i32, flags: &[&str]) -> String {
    run(home, code, &[&["import", "export"], &INTO[..], flags].concat()).1
}

/// Starts the imported ledger. It never serves `key`, and in the end no file has the secret. Returns the audit's report.
async fn expect_erased(home: &Path, key: &str) -> Value {
    let node = start_again(&options(home)).await;
    let read =
        node.components().reading.read_latest(key.as_bytes(), node.base().applied_size()).await;
    let is_erased = |read: &Result<Option<scribe_store::store::Entry>, _>| match read {
        Ok(entry) => entry.as_ref().is_some_and(|entry| entry.erased_by.is_some()),
        Err(error) => matches!(error, ReadError::Erased { .. }),
    };
    assert!(is_erased(&read), "{read:?}");
    let is_done = |all: &scribe_store::ledger::erasures::Erasures| {
        all.newest_erase().is_some_and(|newest| all.done().contains(newest))
    };
    wait_until(|| node.base().with_erasures(is_done).unwrap()).await;
    node.shutdown().await;
    assert_eq!(with_secret(&home.join("data")).len(), 0);
    audit(home, 0, "data")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_after_an_erasure_is_imported_without_the_values() {
    let ledger = TestLedger::start().await;
    let (node, home) = (&ledger.node, ledger.directory.path());
    let server = TestServer::over(node).await;
    let url = format!("http://{}", server.addr);
    fill(node, 50).await;
    run(home, 0, &["export", "--out", "old", "--server", &url]);
    let by = erase_until_done(node).await.get();
    run(home, 0, &["export", "--out", "served", "--server", &url]);
    drop(server);
    node.shutdown().await;
    run(home, 0, &[&["export", "--out", "stopped"], &INTO[..]].concat());
    let (old, new) = (lines(&home.join("old")), lines(&home.join("served")));
    assert_eq!(new, lines(&home.join("stopped")));
    assert_eq!(new.iter().filter(|line| line["erased_by"] == by).count(), 5);
    assert_eq!(with_secret(&home.join("served")), []);

    // The newer file says done, and this directory would keep the values.
    let first = home_with(&old);
    import(first.path(), 0, &[]);
    std::fs::copy(home.join("served"), first.path().join("export")).unwrap();
    assert!(import(first.path(), 1, &[]).contains("the file erases or lacks it"));

    // The same ledger, with the values of the older file.
    let mut mixed = new.clone();
    mixed[1..old.len() - 1].clone_from_slice(&old[1..old.len() - 1]);
    for file in [new, mixed] {
        let copy = home_with(&file);
        assert!(import(copy.path(), 0, &[]).contains("5 of them are erased"));
        assert_eq!(with_secret(&copy.path().join("data")).len(), 0);
        assert_eq!(audit(copy.path(), 0, "data")["erased"], 5);

        let other = TestServer::start().await;
        let url = format!("http://{}", other.addr);
        let (_, said) = run(copy.path(), 0, &["import", "export", "--server", &url]);
        assert!(said.contains("48 entries appended\nthe file marks 5 entries"), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erasure_during_an_export_is_repeated_by_the_import() {
    for is_before in [true, false] {
        let ledger = TestLedger::start().await;
        let (node, home) = (&ledger.node, ledger.directory.path());
        let server = TestServer::over(node).await;
        fill(node, 50).await;
        let url = erasing_meanwhile(&server, node, is_before).await;
        run(home, 0, &["export", "--out", "export", "--server", &url]);
        assert_eq!(with_secret(&home.join("export")).is_empty(), is_before);
        let mut file = lines(&home.join("export"));

        let copy = home_with(&file);
        for _ in 0..2 {
            assert!(import(copy.path(), 0, &[]).contains("appended again"));
        }
        assert_eq!(with_secret(&copy.path().join("data")).len(), 0);
        let report = expect_erased(copy.path(), "gone/0").await;
        assert!(
            report["erasures"] == 1 && report["notes"].to_string().contains("`again`"),
            "{report}"
        );

        // A short run goes on only with the export that still has the values.
        if scaled(is_before, false) {
            continue;
        }
        let piped = home_with(&file);
        let mut from_pipe = command(piped.path(), &[&["import", "-"], &INTO[..]].concat());
        from_pipe.stdin(std::fs::File::open(piped.path().join("export")).unwrap());
        assert!(from_pipe.output().unwrap().status.success());
        assert_eq!(expect_erased(piped.path(), "gone/0").await["erased"], 5);

        // The receipt of the same erasure in a ledger with another key.
        let stranger = TestLedger::start().await;
        fill(&stranger.node, 50).await;
        let entry = stranger.node.entry(erase(&stranger.node).await).unwrap().unwrap();
        let published =
            stranger.node.base().publish(stranger.node.base().applied_size()).await.unwrap();
        let receipt = stranger.node.components().reading.receipt(&entry, &published).unwrap();
        file.last_mut().unwrap()["later_erasures"][0] = receipt.to_text().into();
        assert!(import(home_with(&file).path(), 3, &[]).contains("no valid signature"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_value_is_imported_only_as_lost() {
    let ledger = TestLedger::start().await;
    let (node, home) = (&ledger.node, ledger.directory.path());
    let server = TestServer::over(node).await;
    let url = format!("http://{}", server.addr);
    fill(node, 20).await;
    let by = erase_until_done(node).await.get();
    run(home, 0, &["export", "--out", "export", "--server", &url]);
    let mut file = lines(&home.join("export"));
    let line = file.iter_mut().find(|line| line["key"] == "kept/1").unwrap();
    line.as_object_mut().unwrap().retain(|name, _| name != "salt_base64" && name != "value");
    line["erased_by"] = by.into();
    let named = format!("the first is entry {}", line["index"]);

    let copy = home_with(&file);
    assert!(run(copy.path(), 3, &["import", "export", "--server", &url]).1.contains(&named));
    assert!(import(copy.path(), 3, &[]).contains(&named));
    assert!(copy.path().join("data/IMPORTING").exists());
    assert!(import(copy.path(), 0, &["--accept-missing"]).contains("recorded as lost"));
    let report = expect_erased(copy.path(), "kept/1").await;
    assert!(report["erased"] == 3 && report["notes"].to_string().contains("`lost`"), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_export_loses_the_values_by_erase_again() {
    let ledger = TestLedger::start().await;
    let (node, home) = (&ledger.node, ledger.directory.path());
    let server = TestServer::over(node).await;
    let url = format!("http://{}", server.addr);
    fill(node, 50).await;
    run(home, 0, &["export", "--out", "export", "--server", &url]);
    let below = format!("--below={}", node.base().applied_size());
    fill(node, 50).await;
    erase(node).await;
    run(home, 0, &["erasure", "list", "--out", "erasures", "--server", &url]);

    let copy = home_with(&lines(&home.join("export")));
    import(copy.path(), 0, &[]);
    let of = format!("--of={}", node.ledger().origin);
    assert!(!with_secret(&copy.path().join("data")).is_empty());
    let old = start_again(&options(copy.path())).await;
    let server = TestServer::over(&old).await;
    let url = format!("http://{}", server.addr);
    run(
        home,
        0,
        &["erase", "--again=erasures", &below, &of, "--yes", "--wait=5m", "--server", &url],
    );
    drop(server);
    old.shutdown().await;
    assert_eq!(with_secret(&copy.path().join("data")).len(), 0);
    assert_eq!(audit(copy.path(), 0, "data")["erased"], 5);
}
