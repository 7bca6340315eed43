//! The audit of compressed segments.

use std::fs;

use crate::audit_erasures::audit;
use crate::compression_support::{compressed_ledger, first_compressed, length};
use crate::erasure_support::read_plain;
use crate::files::{flip, wait_for_closed_index};
use crate::test_cluster::eventually;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flipped_bit_is_reported_by_the_audit_and_repaired_by_the_node() {
    let (mut ledger, first) = compressed_ledger().await;
    let (home, good) = (ledger.directory.path().to_owned(), read_plain(&first));
    ledger.node.base().publish(ledger.node.base().applied_size()).await.unwrap();
    ledger.options.scrub_bytes_per_second = 1 << 30;
    // The magic, the table of the head, and a block.
    for at in [9, 33, length(&first) as usize / 2] {
        ledger.node.shutdown().await;
        wait_for_closed_index(&home.join("data/index"));
        audit(&home, 0, "data");
        flip(&first, at);
        let damaged = fs::read(&first).unwrap();
        let finding = audit(&home, 3, "data")["finding"].to_string();
        assert!(finding.contains(first.file_name().unwrap().to_str().unwrap()), "{finding}");

        ledger.restart().await;
        let is_replaced = async || fs::read(&first).is_ok_and(|file| file != damaged);
        eventually("the file is repaired", is_replaced).await;
        assert!(read_plain(&first_compressed(&home.join("data")).await) == good, "byte {at}");
    }
}
