//! The operator's commands for a node that has lost its archive setting.

use scribe_node::node::repair::{Repair, repair};

use crate::archive_support::{fill, in_directory, recorded_archive, url_of};
use crate::processes::{command, outcome};
use crate::test_ledger::{TestLedger, publish};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_lost_its_setting_signs_nothing_new_until_the_operator_says_so() {
    let directory = tempfile::tempdir().unwrap();
    let mut ledger =
        TestLedger::start_with(|options| options.archive = in_directory(directory.path(), true))
            .await;
    // The frame is in a sealed segment then, and a start finds the archive record in a footer.
    fill(&ledger, 0..250).await;
    let signed = publish(&ledger.node, "old").await.size;
    ledger.options.archive = None;
    ledger.node.shutdown().await;
    let refused = scribe::Node::start(ledger.options.clone()).await.unwrap_err();
    assert!(refused.to_string().contains("the setting `archive` is missing"), "{refused}");
    ledger.options.ends_archive = true;
    ledger.restart().await;
    let node = &ledger.node;
    assert_eq!(recorded_archive(node), Some((url_of(directory.path()), true)));
    let size = ledger.put("new", "value").await.tree_size;
    node.base().publish(size).await.unwrap_err();
    assert_eq!(node.checkpoint().unwrap().size, signed);
    let problem = node.components().archiving.archive_status().unwrap().problem.unwrap();
    assert!(problem.contains("scribe archive record"), "{problem}");

    assert_eq!(node.components().archiving.record_archive().await.unwrap(), None);
    node.base().publish(size).await.unwrap();
    assert_eq!(node.components().archiving.archive_status(), None);
    fill(&ledger, 0..150).await;
    ledger.restart().await;
    assert_eq!(recorded_archive(&ledger.node), None);
    ledger.node.shutdown().await;
    repair(&ledger.options, Repair::Check, &mut |_, _| {}).unwrap();
    let (code, out, said) = outcome(&mut command(ledger.directory.path(), &["audit", "data"]));
    assert_eq!(code, 0, "{out}{said}");
}
