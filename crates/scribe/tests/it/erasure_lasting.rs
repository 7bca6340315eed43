//! The sweep of format level 6, and its audit.

use scribe_node::node::{Node, Write};

use crate::clocks::{move_clock, with_clock_and};
use crate::erasure_support::*;
use crate::test_cluster::eventually;
use crate::test_ledger::put;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sweep_removes_the_key_hash_that_level_5_has_left_and_only_once() {
    let (mut ledger, ahead) = with_clock_and(crate::test_ledger::from_level_2).await;
    let write =
        || Write { idempotency_key: Some("hash-of-4711".to_owned()), ..put("pin/1", "4711") };
    let hash = [scribe_proof::sha256(b"\0hash-of-4711").as_bytes()[..16].to_vec()];
    let data_dir = ledger.options.data_dir.clone();
    ledger.node.append(write()).await.unwrap();
    wait_done(&ledger.node, erase(&ledger.node, "pin/").await).await;
    ledger.node.append(write()).await.unwrap_err();

    // An upgrade alone changes nothing.
    move_clock(&mut ledger, &ahead, 2).await;
    ledger.put("other/1", "x").await;
    wait_done(&ledger.node, erase(&ledger.node, "other/").await).await;
    assert_eq!(ledger.node.base().format_level().get(), 5);
    assert!(!files_with(&data_dir, &hash).is_empty());

    ledger.node.components().members.raise_level(6, false).await.unwrap();
    eventually("no file has the hash", async || files_with(&data_dir, &hash).is_empty()).await;
    let sweeps = |node: &Node| {
        node.base()
            .with_erasures(|all| all.since(scribe_proof::LeafIndex::FIRST).len() - 4)
            .unwrap()
    };
    assert_eq!(sweeps(&ledger.node), 1);
    // The second erasure is a day old now. After its sweep, none is due for ever.
    move_clock(&mut ledger, &ahead, 2).await;
    eventually("the second sweep", async || sweeps(&ledger.node) == 2).await;
    move_clock(&mut ledger, &ahead, 2).await;
    ledger.put("other/2", "x").await;
    wait_done(&ledger.node, erase(&ledger.node, "other/").await).await;
    assert_eq!(sweeps(&ledger.node), 4, "only the erasure and its done entry are new");
    ledger.node.shutdown().await;
    crate::audit_erasures::audit(ledger.directory.path(), 0, "data");
}
