//! Answers about keys from the command line, and their state entries in an audit.

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use scribe_node::node::Node;
use scribe_proof::Question;

use crate::audit::audit_directory;
use crate::cli_node::Served;
use crate::files::copy_dir;
use crate::sorting_support::when_sorted;
use crate::test_ledger::{TestLedger, wait_until};

#[test]
fn latest_absent_and_complete_are_proved_to_a_user() {
    let served = Served::start();
    let vkey = served.ok(&["checkpoint", "--print", "vkey"]);
    fs::write(served.path("vkey"), vkey).unwrap();
    let verify = |file: &str, more: &[&str]| {
        served.run(&[&["verify", file, "--vkey", "vkey"], more].concat())
    };
    served.ok(&["put", "greeting", "hello"]);
    served.ok(&["prove", "greeting", "--latest", "--out", "old"]);
    let (status, said, _) = verify("old", &["--entry-key", "greeting"]);
    assert!(status == 0 && said.contains("is the latest version"), "{said}");
    let first = said.lines().next().unwrap().to_owned();

    // Newer versions do not make the old answer wrong: it says of when it is.
    served.ok(&["put", "greeting", "hello again"]);
    assert!(verify("old", &[]).1.contains(&first));
    served.ok(&["prove", "greeting", "--latest", "--out", "new"]);
    fs::write(served.path("value"), "hello again").unwrap();
    assert_eq!(verify("new", &["--value", "value"]).0, 0);
    assert_eq!(verify("old", &["--value", "value"]).0, 3);
    assert_ne!(verify("new", &[]).1.lines().next().unwrap(), first);

    served.ok(&["prove", "greetings", "--latest", "--out", "absent"]);
    let (status, said, _) = verify("absent", &["--entry-key", "greetings"]);
    assert!(status == 0 && said.contains("it has no version"), "{said}");
    assert_eq!(verify("absent", &["--entry-key", "greeting"]).0, 3);

    for key in ["a/1", "a/2", "a/3"] {
        served.ok(&["put", key, "x"]);
    }
    served.ok(&["delete", "a/3"]);
    served.ok(&["prove", "--prefix", "a/", "--out", "list"]);
    let (status, said, _) = verify("list", &["--prefix", "a/"]);
    assert!(
        status == 0 && said.contains("3, no others") && said.contains("a/3\tdeleted"),
        "{said}"
    );
    served.ok(&["prove", "greeting", "--history", "--out", "history"]);
    assert!(verify("history", &[]).1.contains("2 versions"));

    // One key is hidden from the file: its record is cut out of the evidence.
    let text = fs::read_to_string(served.path("list")).unwrap();
    let extra = text.lines().nth(1).unwrap().strip_prefix("extra ").unwrap();
    let mut bytes = STANDARD.decode(extra).unwrap();
    let at = bytes.windows(3).rposition(|part| part == b"a/2").unwrap();
    bytes.drain(at - 5..at + 12);
    fs::write(served.path("list"), text.replace(extra, &STANDARD.encode(bytes))).unwrap();
    let (status, _, said) = verify("list", &["--prefix", "a/"]);
    assert!(status == 3 && said.contains("verification failed"), "{said}");
    served.stop();
}

#[test]
fn get_proved_believes_the_node_nothing() {
    let served = Served::start();
    let vkey = served.ok(&["checkpoint", "--print", "vkey"]);
    let get = |key: &str, more: &[&str]| served.run(&[&["get", key, "--proved"], more].concat());
    served.ok(&["put", "greeting", "hello"]);
    let (status, value, said) = get("greeting", &["--vkey", vkey.trim()]);
    assert!(status == 0 && value == "hello", "{said}");
    assert!(said.contains("is the latest version as of the first"), "{said}");
    let (status, _, said) = get("greetings", &["--vkey", vkey.trim()]);
    assert!(status == 1 && said.contains("that is proved as of"), "{said}");
    served.ok(&["delete", "greeting"]);
    let (status, _, said) = get("greeting", &["--vkey", vkey.trim()]);
    assert!(status == 1 && said.contains("was deleted at index"), "{said}");
    let (status, _, said) = get("greeting", &[]);
    assert!(status == 1 && said.contains("pass --vkey or --policy"), "{said}");
    // Another ledger's key.
    let other = Served::start();
    let vkey = other.ok(&["checkpoint", "--print", "vkey"]);
    let (status, _, said) = get("greeting", &["--vkey", vkey.trim()]);
    assert!(status == 3 && said.contains("verification failed"), "{said}");
    other.stop();
    served.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_entries_are_not_in_the_key_index() {
    let mut ledger = TestLedger::start().await;
    let own = |node: &Node| node.history(b"", node.base().applied_size(), 100).unwrap().len();
    let before = own(&ledger.node);
    // One state in a sealed segment, and one in the open segment.
    for round in 0..2 {
        for key in 0..100 {
            ledger.put(&format!("{round}/{key}"), &"v".repeat(1_000)).await;
        }
        when_sorted(|| {
            ledger.node.components().proofs.answer(
                Question::latest(b"k"),
                None,
                ledger.node.base().applied_size(),
            )
        })
        .await;
    }
    wait_until(|| ledger.node.sealed_segments() >= 2).await;
    for _ in 0..2 {
        assert_eq!(own(&ledger.node), before);
        ledger.node.check(|_, _| {}).unwrap();
        ledger.node.shutdown().await;
        let copy = tempfile::tempdir().unwrap();
        copy_dir(&ledger.options.data_dir, &copy.path().join("data"));
        audit_directory(&copy.path().join("data"), &Default::default()).unwrap();
        fs::remove_dir_all(ledger.options.data_dir.join("index")).unwrap();
        ledger.restart().await;
    }
}
