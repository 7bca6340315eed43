//! The dates of a member's certificate under a running node.

use std::collections::BTreeMap;
use std::sync::Arc;

use scribe_http::http::certificate_expires_ms;
use scribe_node::cluster::files::{ClusterFiles, create_cluster};
use scribe_node::consensus::PeerAddress;
use scribe_store::world::{Clock, World};

use crate::processes::{NodeProcess, ready, signal};
use crate::test_cluster::eventually;

const DAY_MS: u64 = 86_400_000;

#[derive(Debug)]
struct DaysAgo(u64);

impl Clock for DaysAgo {
    fn now_ms(&self) -> u64 {
        World::real().now_ms() - self.0 * DAY_MS
    }
}

#[tokio::test]
async fn member_prolongs_its_certificate_and_takes_no_expired_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = NodeProcess::new(dir.path().to_owned());
    let days_ago = |days| World::real().with_clock(Arc::new(DaysAgo(days)));
    let address =
        PeerAddress { raft_addr: node.raft_addr.clone(), http_addr: node.http_addr.clone() };
    create_cluster(&BTreeMap::from([(1, address)]), None, &days_ago(900), |_| node.key_dir())
        .unwrap();
    let files = ClusterFiles::load(&node.key_dir()).unwrap().unwrap();
    files.renew(&days_ago(720)).unwrap();
    node.start(&[]);
    ready(&node.url()).await;
    eventually("the node renews", async || node.said().contains("has renewed its certificate"))
        .await;
    let expires_ms = certificate_expires_ms(&node.key_dir().join("node.pem")).unwrap();
    assert!(expires_ms > World::real().now_ms() + 700 * DAY_MS);
    let in_use = || node.metric("scribe_certificate_expires_timestamp_seconds");
    assert_eq!(in_use(), expires_ms / 1_000);

    files.renew(&days_ago(800)).unwrap();
    signal(node.pid(), "HUP");
    eventually("the node refuses", async || node.said().contains("must be valid now")).await;
    assert_eq!(in_use(), expires_ms / 1_000);
}
