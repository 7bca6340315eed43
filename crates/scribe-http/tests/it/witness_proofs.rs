//! Answers and evidence satisfy a policy that demands slow witnesses, also beside a writer.

use std::net::SocketAddr;
use std::time::Duration;

use scribe_client::witness::WitnessAddress;
use scribe_client::{Client, MemoryPin, VerifyingClient};
use scribe_proof::evidence::Asked;
use scribe_proof::{Answer, Policy, Question, SearchAnswer};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::search_support::{add_index, event, evidence, of_user};
use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{policy, publish, put};
use crate::test_witness::TestWitness;

/// The address of a relay that delays each response of the witness.
async fn slowed(witness: &TestWitness, delay_ms: u64) -> WitnessAddress {
    let (listener, target) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), witness.addr);
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((node, _)) = listener.accept().await {
            tokio::spawn(relay(node, target, Duration::from_millis(delay_ms)));
        }
    });
    WitnessAddress { url, ..witness.address.clone() }
}

async fn relay(node: TcpStream, target: SocketAddr, delay: Duration) -> std::io::Result<()> {
    let (mut requests, mut to_node) = node.into_split();
    let (mut responses, mut to_witness) = TcpStream::connect(target).await?.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut requests, &mut to_witness).await });
    let mut bytes = [0; 4_096];
    while let length @ 1.. = responses.read(&mut bytes).await? {
        tokio::time::sleep(delay).await;
        to_node.write_all(&bytes[..length]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "large: `.ci/run large` runs it"]
async fn proofs_of_each_node_have_two_slow_witnesses_beside_a_writer() {
    let mut a = TestWitness::prepare("witness.example/a").await;
    let mut b = TestWitness::prepare("witness.example/b").await;
    let slow = [slowed(&a, 70).await, slowed(&b, 160).await];
    let cluster = TestCluster::with(3, |options| options.witnesses = slow.to_vec()).await;
    let leader = cluster.node(cluster.leader().await);
    let keys = leader.ledger().verifier_keys;
    a.start(&keys[..1]).await;
    b.start(&keys[..1]).await;
    let (log, a, b) = (&keys[0], &a.address.key, &b.address.key);
    let both =
        format!("log {log}\nwitness a {a}\nwitness b {b}\ngroup both all a b\nquorum both\n");
    let both = Policy::parse(&both).unwrap();
    add_index(leader).await;
    leader.append(put("e/1", &event(1, 1))).await.unwrap();
    let write = async {
        for round in 0..u64::MAX {
            publish(leader, &format!("other/{round}")).await;
        }
    };
    let ask = async |id| {
        let (node, search, question) = (cluster.node(id), of_user(1), Question::latest(b"e/1"));
        for all in [true, false] {
            let asked = Asked::Find { search: search.clone(), all };
            assert_eq!(evidence(&[node], asked, &both).await.0.results, 1);
            let size = node.base().barrier().await.unwrap();
            let text =
                node.components().proofs.answer(question.clone(), None, size).await.unwrap().text;
            Answer::parse(&text).unwrap().verify(&both, &question, None).unwrap();
            let (text, _) =
                node.components().proofs.search_answer(&search, None, None, size).await.unwrap();
            let answer = SearchAnswer::parse(&text).unwrap();
            answer.verify(&both, &search, search.places().start, None).unwrap();
        }
        let server = TestServer::over(node).await;
        assert_eq!(
            crate::signed_results::signed(&server, "prefix=e/", &both).await.tally.results,
            1
        );
        let client = Client::new(format!("http://{}", server.addr)).unwrap();
        both.evaluate(&client.checkpoint_for(&both).await.unwrap()).unwrap();
        let client = Client::new(format!("http://{}", server.addr)).unwrap();
        let verifying =
            VerifyingClient::new(client.clone(), both.clone(), MemoryPin::default()).unwrap();
        verifying.put_verified(client.put("verified", "v")).await.unwrap();
        verifying.append_verified(client.append("events", ["1", "2"])).await.unwrap();
    };
    tokio::select! {
        () = write => unreachable!(),
        _ = futures::future::join_all(cluster.ids().into_iter().map(&ask)) => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn state_of_fewer_voters_is_made_again() {
    let mut cluster = TestCluster::new(1).await;
    let size = publish(cluster.node(cluster.leader().await), "a").await.size;
    let question = Question::latest(b"a");
    cluster.node(1).components().proofs.answer(question.clone(), Some(size), size).await.unwrap();
    cluster.join(1).await;
    cluster.join(1).await;
    let node = cluster.node(1);
    eventually("three vote", async || node.ledger().announcements.len() == 3).await;
    let text =
        node.components().proofs.answer(question.clone(), Some(size), size).await.unwrap().text;
    Answer::parse(&text).unwrap().verify(&policy(node), &question, Some(size)).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_has_an_unknown_outcome_while_the_witness_is_away() {
    let mut witness = TestWitness::prepare("witness.example/a").await;
    let cluster =
        TestCluster::with(1, |options| options.witnesses = vec![witness.address.clone()]).await;
    let keys = cluster.node(1).ledger().verifier_keys;
    witness.start(&keys[..1]).await;
    let policy = format!("log {}\nwitness a {}\nquorum a\n", keys[0], witness.address.key);
    let server = TestServer::over(cluster.node(1)).await;
    let client = Client::new(format!("http://{}", server.addr)).unwrap();
    let verifying =
        VerifyingClient::new(client.clone(), Policy::parse(&policy).unwrap(), MemoryPin::default())
            .unwrap();
    eventually("it cosigns", async || verifying.checkpoint_verified().await.is_ok()).await;
    witness.stop().await;
    let error = verifying.put_verified(client.put("k", "v")).await.unwrap_err();
    assert!(
        matches!(error, scribe_client::Error::OutcomeUnknown { idempotency_key: Some(_), .. }),
        "{error}"
    );
}
