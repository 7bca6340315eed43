//! What `restore`, `repair` and `import` say about witnesses and keys.

use std::fs;
use std::path::Path;

use scribe_proof::SignedCheckpoint;

use crate::archive_support::{in_directory, url_of};
use crate::files::copy_dir;
use crate::processes::{command, outcome};
use crate::test_cluster::eventually;
use crate::test_ledger::{TestLedger, publish};
use crate::test_witness::TestWitness;

/// Runs a command that must exit with `code`, and returns all that it printed.
#[track_caller]
fn run(home: &Path, code: i32, line: &str) -> String {
    let (found, stdout, stderr) = outcome(&mut command(home, &Vec::from_iter(line.split(' '))));
    assert_eq!(found, code, "{line}: {stdout}{stderr}");
    stdout + &stderr
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drill_passes_while_a_witness_is_ahead_and_real_loss_fails() {
    let directory = tempfile::tempdir().unwrap();
    let (home, archive) = (directory.path(), directory.path().join("archive"));
    fs::create_dir(&archive).unwrap();
    let mut witness = TestWitness::prepare("witness.example/w").await;
    let ledger = TestLedger::start_with(|options| {
        options.archive = in_directory(&archive, false);
        options.witnesses = vec![witness.address.clone()];
    })
    .await;
    let archived = publish(&ledger.node, "first").await;
    witness.start(&ledger.node.ledger().verifier_keys[..1]).await;
    ledger.node.components().archiving.mirror(&archived).await.unwrap();
    // The node may archive at any time, so the drill reads a copy that is known to lag.
    let lagging = home.join("lagging");
    copy_dir(&archive, &lagging);
    let newest = publish(&ledger.node, "second").await;
    ledger.node.components().archiving.wait_archived(newest.size).await.unwrap();
    eventually("the witness has cosigned", async || {
        witness.witness().sizes().into_iter().any(|(_, size)| size >= newest.size)
    })
    .await;
    let setting = format!("witness = [\"{} {}\"]\n", witness.address.key, witness.address.url);
    fs::write(home.join("scribe.toml"), setting).unwrap();
    fs::create_dir(home.join("keys")).unwrap();
    fs::copy(ledger.options.key_dir.join("ledger.key"), home.join("keys/ledger.key")).unwrap();
    let restore = |code, more: &str| {
        run(home, code, &format!("restore {} --key-dir keys --data-dir {more}", url_of(&lagging)))
    };

    let said = restore(0, "drill --output json");
    assert!(said.contains("warning: the witness `witness.example/w` knows"), "{said}");
    assert!(said.contains(r#""needs_new_keys":true"#), "{said}");
    fs::write(home.join("archived"), &archived.note).unwrap();
    run(home, 3, "repair --trust-checkpoint archived --data-dir drill --key-dir keys");

    let said = restore(3, "signing --trust-checkpoint archive");
    assert!(said.contains("entries are lost: the witness"), "{said}");

    // The archive's own checkpoint is ahead of its entries, and the witness is further ahead.
    let last = publish(&ledger.node, "third").await;
    ledger.node.components().archiving.wait_archived(last.size).await.unwrap();
    eventually("the witness has cosigned again", async || {
        witness.witness().sizes().into_iter().any(|(_, size)| size >= last.size)
    })
    .await;
    let shown = SignedCheckpoint::parse(&newest.note).unwrap().to_text();
    fs::write(lagging.join("checkpoint"), shown).unwrap();
    let said = restore(3, "damaged");
    assert!(said.contains("entries are lost: the archive's `checkpoint`"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_keys_warn_of_witnesses_unless_the_name_is_known_to_be_new() {
    const WARNING: &str = "will reject it permanently";
    let ledger = TestLedger::start().await;
    publish(&ledger.node, "key").await;
    let origin = ledger.node.ledger().origin;
    ledger.node.shutdown().await;
    let home = ledger.directory.path();
    let set_origin = |origin: &str| {
        fs::write(home.join("scribe.toml"), format!("origin = \"{origin}\"\n")).unwrap();
    };
    let (data, keys) = (ledger.options.data_dir.display(), ledger.options.key_dir.display());
    run(home, 0, &format!("export --out export --data-dir {data} --key-dir {keys}"));
    let repair =
        |keys| run(home, 0, &format!("repair --new-keys --data-dir {data} --key-dir {keys}"));
    let import =
        |name| run(home, 0, &format!("import export --data-dir {name} --key-dir {name}-keys"));

    assert!(!repair("generated").contains(WARNING));
    set_origin(&origin);
    for said in [repair("same-name"), import("same")] {
        assert!(said.contains(WARNING) && said.contains("a new `origin`"), "{said}");
    }
    set_origin("example.com/next");
    assert!(repair("new-name").contains("New public key: example.com/next+"));
    assert!(!import("renamed").contains(WARNING));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trusting_a_checkpoint_warns_of_a_key_backup_from_before_a_rotation() {
    let directory = tempfile::tempdir().unwrap();
    let (home, archive) = (directory.path(), directory.path().join("archive"));
    fs::create_dir(&archive).unwrap();
    let ledger =
        TestLedger::start_with(|options| options.archive = in_directory(&archive, false)).await;
    publish(&ledger.node, "first").await;
    let rotated = ledger.node.components().rotation.rotate_ledger_key().await.unwrap();
    let newest = publish(&ledger.node, "second").await;
    ledger.node.components().archiving.mirror(&newest).await.unwrap();
    ledger.node.shutdown().await;
    fs::write(home.join("newest"), &newest.note).unwrap();
    fs::create_dir(home.join("keys")).unwrap();
    let copy_key = |name: &str| {
        fs::copy(ledger.options.key_dir.join(name), home.join("keys").join(name)).unwrap();
    };
    let file = format!("ledger-{}.key", rotated.verifier_key.split('+').nth(1).unwrap());
    let flags = "--trust-checkpoint newest --data-dir data --key-dir keys";

    copy_key("ledger.key");
    for verb in [&format!("restore {}", url_of(&archive)), "repair"] {
        let said = run(home, 0, &format!("{verb} {flags}"));
        assert!(said.contains(&format!("{file} is missing")), "{said}");
    }
    copy_key(&file);
    let said = run(home, 0, &format!("repair {flags}"));
    assert!(!said.contains("warning"), "{said}");
}
