//! `scribe export --past-gaps`, after the archive has lost an object that no node has.

use std::collections::BTreeSet;
use std::path::PathBuf;

use scribe_proof::LeafIndex;
use scribe_store::archive::progress::ArchiveOptions;
use serde_json::Value;

use crate::archive_erasure_support::{archive_all, erase};
use crate::archive_support::{fill, in_directory, url_of};
use crate::cli_node::Served;
use crate::support::TestServer;
use crate::test_cluster::eventually;
use crate::test_ledger::{TestLedger, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: `.ci/run large` runs it"]
async fn entries_around_a_lost_object_are_exported_and_imported() {
    let directory = tempfile::tempdir().unwrap();
    let ledger = TestLedger::start_with(|options| {
        options.archive = in_directory(directory.path(), false)
            .map(|it| ArchiveOptions { keep_bytes: Some(1), ..it });
        (options.segment_leaves_max, options.entry_cache_bytes) = (100, 0);
    })
    .await;
    let objects = || {
        let list = |path| std::fs::read_dir(path).unwrap().map(|file| file.unwrap().path());
        BTreeSet::from_iter(list(directory.path().join("log")).flat_map(list))
    };
    let mut with_erasure = PathBuf::new();
    for tens in 0..35 {
        // The first erasure raises the format level, so the second is the first entry of its object.
        if let 2 | 14 = tens {
            let before = objects();
            erase(&ledger.node, &format!("key/{tens}")).await;
            archive_all(&ledger.node).await;
            with_erasure = objects().difference(&before).next().unwrap().clone();
        }
        fill(&ledger, 10 * tens..10 * tens + 10).await;
        archive_all(&ledger.node).await;
    }
    let size = ledger.node.append(put("after", "the loss")).await.unwrap().index.tree_size();
    ledger.node.base().publish(size).await.unwrap();
    archive_all(&ledger.node).await;
    let all = ledger.node.entries(LeafIndex::FIRST, usize::MAX, usize::MAX).unwrap();
    let segment = with_erasure.parent().unwrap().file_name().unwrap().to_str().unwrap();
    let is_evicted =
        async || ledger.node.components().archiving.evicted().unwrap().0 > segment.parse().unwrap();
    eventually("its segment is evicted", is_evicted).await;
    ledger.node.shutdown().await;
    std::fs::remove_file(with_erasure).unwrap();
    let node = scribe_node::node::Node::start(ledger.options.clone()).await.unwrap();
    node.base().publish(size).await.unwrap();
    let server = TestServer::over(&node).await;

    let (new, url) = (Served::start(), format!("http://{}", server.addr));
    let (code, _, said) = new.run(&["export", "--out", "rest", "--server", &url]);
    assert!(code != 0 && said.contains("--past-gaps"), "{said}");
    // A restore stops at the gap. What it leaves has no damage, and must not pass a drill.
    let drill = ["--data-dir", "drill", "--key-dir", "drill-keys"];
    assert_eq!(new.run(&[&["restore", &url_of(directory.path())], &drill[..]].concat()).0, 3);
    let new_keys = [&["repair", "--new-keys"], &drill[..]].concat();
    for check in [&["repair", "--check", "--data-dir", "drill"][..], &["audit", "drill"], &new_keys]
    {
        let (code, _, said) = new.run(check);
        assert!(code != 0 && said.contains("is not finished"), "{said}");
    }
    let sources = [
        ("--archive", url_of(directory.path()), 3, "found 1 without either", 10),
        ("--server", url, 0, "checked against the", 100),
    ];
    for (flag, place, exit, words, missing_max) in sources {
        let (code, _, said) = new.run(&["export", "--past-gaps", "--out", "rest", flag, &place]);
        assert!(code == exit && said.contains("are missing") && said.contains(words), "{said}");
        let text = std::fs::read_to_string(new.path("rest")).unwrap();
        let lines: Vec<Value> =
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let [gap] = &lines.last().unwrap()["gaps"].as_array().unwrap()[..] else {
            panic!("{said}")
        };
        let gap = gap["first"].as_u64().unwrap()..=gap["last"].as_u64().unwrap();
        assert!(gap.clone().count() <= missing_max, "{said}");
        let found =
            lines.iter().filter_map(|line| Some((line["index"].as_u64()?, line["value"].as_str())));
        let wanted = all.iter().filter(|entry| !gap.contains(&entry.index.get()));
        let wanted = wanted.map(|entry| {
            (entry.index.get(), entry.private.as_ref().map(|it| str::from_utf8(&it.value).unwrap()))
        });
        assert_eq!(Vec::from_iter(found), Vec::from_iter(wanted));
    }
    for more in [&[][..], &["--data-dir", "copy", "--key-dir", "copy-keys"]] {
        let (code, _, said) = new.run(&[&["import", "rest"], more].concat());
        assert!(code != 0 && said.contains("--partial"), "{said}");
    }
    new.ok(&["import", "rest", "--partial"]);
    assert_eq!(new.ok(&["get", "after"]).trim(), "the loss");
    drop(server);
    node.shutdown().await;
}
