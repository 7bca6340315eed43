//! `archive_keep` bounds the disk of a restore to a point.

use std::path::Path;

use scribe_node::node::Node;
use scribe_node::node::options::NodeOptions;
use scribe_node::node::repair::new_keys;
use scribe_store::archive::progress::ArchiveOptions;

use crate::archive_support::{SEGMENTS_KEPT, fill, in_directory, segments_in, url_of};
use crate::processes::{command, outcome};
use crate::test_ledger::{TestLedger, check_log, options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: `.ci/run large` runs it"]
async fn restore_to_a_point_evicts_to_its_new_archive() {
    let [old, new, home, other] = [(); 4].map(|()| tempfile::tempdir().unwrap());
    let ledger =
        TestLedger::start_with(|options| options.archive = in_directory(old.path(), false)).await;
    fill(&ledger, 0..900).await;
    ledger
        .node
        .components()
        .archiving
        .wait_archived(ledger.node.base().applied_size())
        .await
        .unwrap();
    let (old_url, new_url) = (url_of(old.path()), url_of(new.path()));
    let restore = |home: &Path, at: &str, to: &str| {
        let arguments =
            ["restore", &old_url, "--data-dir", "data", "--at", at, "--new-archive", to];
        outcome(command(home, &arguments).env("SCRIBE_ARCHIVE_KEEP", "192KiB"))
    };
    // A whole restore that meets a lost object has evicted to the old archive.
    std::fs::remove_dir_all(old.path().join("log/0000000011")).unwrap();
    let keeps = [("SCRIBE_ARCHIVE", &old_url[..]), ("SCRIBE_ARCHIVE_KEEP", "192KiB")];
    let (code, _, said) =
        outcome(command(home.path(), &["restore", &old_url, "--data-dir", "data"]).envs(keeps));
    assert_eq!(code, 3, "{said}");
    let size = said.rsplit("--at ").next().unwrap().trim().to_owned();
    let (code, _, said) = outcome(&mut command(
        home.path(),
        &["restore", &old_url, "--data-dir", "data", "--at", &size],
    ));
    assert!(code == 1 && said.contains("--new-archive"), "{said}");
    // The second run finds its own objects.
    for at in [&size; 2] {
        let (code, out, said) = restore(home.path(), at, &new_url);
        assert!(code == 0 && out.contains(&format!("--archive {new_url}")), "{out}{said}");
    }
    assert!(segments_in(&home.path().join("data")) <= SEGMENTS_KEPT + 2);
    for (to, reason) in [(&old_url, "is the archive that is restored"), (&new_url, "other objects")]
    {
        let (code, _, said) = restore(other.path(), "100", to);
        assert!(code == 1 && said.contains(reason), "{said}");
    }

    ledger.node.shutdown().await;
    std::fs::remove_dir_all(old.path().join("log")).unwrap();
    let keep_bytes = Some(0);
    let archive =
        in_directory(new.path(), false).map(|archive| ArchiveOptions { keep_bytes, ..archive });
    let options = NodeOptions { archive, ..options(home.path()) };
    new_keys(&options).unwrap();
    let node = Node::start(options).await.unwrap();
    assert!(node.components().archiving.evicted().unwrap().0 > 4);
    node.components().archiving.wait_archived(node.base().applied_size()).await.unwrap();
    check_log(&node, node.base().applied_size().get()).await;
    node.shutdown().await;
    assert_eq!(outcome(&mut command(home.path(), &["archive", "check", &new_url])).0, 0);
}
