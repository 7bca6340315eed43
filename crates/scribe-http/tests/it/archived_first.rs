//! Witnesses and auditors get only what the archive holds, and the receipts of applications do not wait for it.

use scribe_node::node::Node;
use scribe_proof::SignedCheckpoint;
use scribe_scale::scaled;

use crate::archive_support::{archive, in_directory, store};
use crate::signed_results::signed;
use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, policy, publish};
use crate::test_witness::TestWitness;

fn archived(node: &Node) -> u64 {
    node.components().archiving.archived_size().unwrap().get()
}

async fn witnessed_checkpoint(server: &TestServer) -> SignedCheckpoint {
    let reply = server.send("GET", "/checkpoint", &[("scribe-witnessed", "1")], None).await;
    assert_eq!(reply.status, 200, "{}", reply.text());
    SignedCheckpoint::parse(&reply.text()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn auditors_get_archived_checkpoints_from_each_node_and_applications_do_not_wait() {
    let store = store();
    let cluster = TestCluster::with(3, |options| options.archive = archive(&store)).await;
    let leader = cluster.node(cluster.leader().await);
    for id in cluster.ids() {
        let (node, server) = (cluster.node(id), TestServer::over(cluster.node(id)).await);
        let size = publish(node, "events").await.size.get();
        assert_eq!(server.get("/checkpoint").await.status, 200);
        assert!(archived(leader) < size);
        let given = witnessed_checkpoint(&server).await.checkpoint().size.get();
        assert!(size <= given && given <= archived(leader), "{size} {given}");

        let size = publish(node, "events").await.size.get();
        assert!(archived(leader) < size);
        let result = signed(&server, "prefix=events", &policy(node)).await;
        let given = result.checkpoint.checkpoint().size.get();
        assert!(size <= given && given <= archived(leader), "{size} {given}");

        for file in ["evidence?proves=list&prefix=events", "answer?proves=latest&key=events"] {
            let (size, fields) = (publish(node, "events").await.size, [("scribe-witnessed", "1")]);
            let reply = server.send("GET", &format!("/v1/{file}"), &fields, None).await;
            assert_eq!(reply.status, 200, "{}", reply.text());
            // The state that proves it follows the write.
            assert!(size.get() < archived(leader), "{file}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn witness_gets_nothing_that_the_archive_lacks_and_a_request_starts_the_upload() {
    let (store, mut witness) = (store(), TestWitness::prepare("witness.example/w").await);
    let cluster = TestCluster::with(3, |options| {
        (options.archive, options.witnesses) = (archive(&store), vec![witness.address.clone()]);
    })
    .await;
    let leader = cluster.node(cluster.leader().await);
    witness.start(&leader.ledger().verifier_keys[..1]).await;
    let server = TestServer::over(cluster.node(cluster.follower().await)).await;
    let remembered = async || {
        let origin = scribe_proof::sha256(leader.ledger().origin.as_bytes());
        let reply = witness.get(&format!("/{origin}/checkpoint")).await;
        SignedCheckpoint::parse(&reply.text()).map_or(0, |it| it.checkpoint().size.get())
    };
    for _ in 0..scaled(1, 3) {
        // Each of these takes as long as a witness would need for the one before.
        let mut size = 0;
        for _ in 0..10 {
            size = publish(&server.node, "events").await.size.get();
            assert!(remembered().await <= archived(leader));
        }
        assert!(archived(leader) < size);
        let given = witnessed_checkpoint(&server).await;
        assert!(given.note().verify(&witness.address.key).unwrap());
        assert!(size <= remembered().await && remembered().await <= archived(leader));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signed_result_says_so_if_the_store_is_unreachable_and_waits_again_once_it_is_back() {
    let share = tempfile::tempdir().unwrap();
    let (directory, away) = (share.path().join("ledger"), share.path().join("away"));
    std::fs::create_dir(&directory).unwrap();
    let ledger =
        TestLedger::start_with(|options| options.archive = in_directory(&directory, false)).await;
    let server = TestServer::over(&ledger.node).await;
    let is_noted = async || {
        let size = publish(&ledger.node, "events").await.size.get();
        let reply = server.get("/v1/evidence?proves=query&prefix=events").await;
        assert_eq!(reply.status, 200, "{}", reply.text());
        let is_noted = reply.header("scribe-note").is_some_and(|note| note.contains("unreachable"));
        assert!(is_noted || archived(&ledger.node) >= size);
        is_noted
    };
    assert!(!is_noted().await);
    std::fs::rename(&directory, &away).unwrap();
    // No directory can be made in the place of a file.
    std::fs::write(&directory, "").unwrap();
    assert!(is_noted().await && is_noted().await);
    std::fs::remove_file(&directory).unwrap();
    std::fs::rename(&away, &directory).unwrap();
    eventually("results are archived again", async || !is_noted().await).await;
}
