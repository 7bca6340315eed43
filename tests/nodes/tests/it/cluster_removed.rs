//! A removed node keeps its certificate, and must not be able to do anything with it.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use scribe_node::cluster::messages::code;
use scribe_node::cluster::peer::{CallError, ConnectionPool, Lane, RefusalCode, Wait};
use scribe_node::consensus::peers::messages::kind;
use scribe_node::node::Change;

use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::put;

const WAIT: Wait = Wait::Deadline(Duration::from_secs(10));

// As in docs/format-wire.md.
#[derive(Clone, PartialEq, Message)]
struct Vote {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    node_id: u64,
    #[prost(bool, tag = "3")]
    committed: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct LogId {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
}

#[derive(Clone, PartialEq, Message)]
struct VoteRequest {
    #[prost(message, required, tag = "1")]
    vote: Vote,
    #[prost(message, optional, tag = "2")]
    last_log_id: Option<LogId>,
    #[prost(bool, tag = "3")]
    leadership_transfer: bool,
}

#[derive(Clone, PartialEq, Message)]
struct VoteResponse {
    #[prost(message, required, tag = "1")]
    vote: Vote,
    #[prost(bool, tag = "2")]
    granted: bool,
}

/// Sends messages with a member's certificate that the member itself would not send.
struct Impostor {
    id: u64,
    pool: ConnectionPool,
}

impl Impostor {
    fn of(cluster: &TestCluster, id: u64) -> Self {
        Self { id, pool: cluster.pool_of(id) }
    }

    /// Asks for a vote, and claims the longest log and a transfer of leadership.
    async fn campaign(
        &self,
        cluster: &TestCluster,
        target: u64,
        term: u64,
    ) -> Result<VoteResponse, CallError> {
        let request = VoteRequest {
            vote: Vote { term, node_id: self.id, committed: false },
            last_log_id: Some(LogId {
                term: cluster.node(target).health().current_term,
                index: 1 << 40,
            }),
            leadership_transfer: true,
        };
        let answer = call(&self.pool, cluster, target, kind::VOTE, request.encode_to_vec()).await?;
        Ok(VoteResponse::decode(answer).unwrap())
    }
}

async fn call(
    pool: &ConnectionPool,
    cluster: &TestCluster,
    target: u64,
    kind: u8,
    body: Vec<u8>,
) -> Result<Bytes, CallError> {
    let address = cluster.raft_addr(target);
    let parts = vec![Bytes::from(body)];
    pool.call(target, &address, Lane::Control, kind, parts, WAIT).await
}

fn term(cluster: &TestCluster, id: u64) -> u64 {
    cluster.node(id).health().current_term
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn false_transfer_of_leadership_wins_no_vote() {
    let mut cluster = TestCluster::new(4).await;
    let leader = cluster.leader().await;
    let others = cluster.all_but(leader);
    let (member, removed) = (others[0], others[1]);
    let before = term(&cluster, leader);

    // A voter without a transfer of leadership. Its own process is stopped.
    cluster.stop(member).await;
    let impostor = Impostor::of(&cluster, member);
    for id in cluster.ids() {
        let answer = impostor.campaign(&cluster, id, before + 1).await;
        let answer = answer.unwrap();
        assert!(!answer.granted, "node {id} voted");
        assert_eq!(term(&cluster, id), before, "node {id}");
    }
    // A request that breaks a rule of Raft is refused, and not reported as malformed.
    let absurd = impostor.campaign(&cluster, leader, u64::MAX).await;
    assert!(matches!(absurd, Err(CallError::Remote { code: code::REFUSED, .. })), "{absurd:?}");
    let garbage = call(&impostor.pool, &cluster, leader, kind::VOTE, vec![0xff; 7]).await;
    assert!(matches!(garbage, Err(CallError::Remote { code: code::MALFORMED, .. })), "{garbage:?}");
    cluster.start(member).await;
    eventually("all four are in touch", async || {
        cluster.ids().into_iter().all(|id| cluster.node(id).ready().is_ok())
    })
    .await;

    // A removed node. The followers may not know that yet.
    let remove = cluster.node(leader).components().members.administer(Change::Remove(removed));
    remove.await.unwrap();
    cluster.stop(removed).await;
    let impostor = Impostor::of(&cluster, removed);
    for id in cluster.ids() {
        let mut answer = impostor.campaign(&cluster, id, before + 1).await;
        if let Err(CallError::Lost { .. } | CallError::Unreachable { .. }) = answer {
            // The follower has learned of the removal during the handshake or the call, and closed the connection.
            answer = Impostor::of(&cluster, removed).campaign(&cluster, id, before + 1).await;
        }
        assert!(
            answer.as_ref().is_ok_and(|answer| !answer.granted) || is_removed(&answer),
            "{answer:?}"
        );
        assert_eq!(term(&cluster, id), before, "node {id}");
    }
    assert_eq!(cluster.leader().await, leader);
    let written = cluster.node(leader).append(put("after", "all")).await;
    written.unwrap();
}

fn is_removed<T>(answer: &Result<T, CallError>) -> bool {
    matches!(answer, Err(CallError::Refused { code: RefusalCode::Removed, .. }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_closes_connections_of_a_removed_node() {
    let mut cluster = TestCluster::new(4).await;
    let leader = cluster.leader().await;
    let removed = cluster.follower().await;
    // Its own process is stopped. The impostor's connections stay open.
    cluster.stop(removed).await;
    let impostor = Impostor::of(&cluster, removed);
    let open = || -> u64 { impostor.pool.stats().iter().map(|of| of.connections_open).sum() };
    for id in cluster.ids() {
        impostor.campaign(&cluster, id, 1).await.unwrap();
    }
    assert_eq!(open(), 3);

    let remove = cluster.node(leader).components().members.administer(Change::Remove(removed));
    remove.await.unwrap();
    eventually("every connection of the removed node is closed", async || open() == 0).await;
    // New connections are refused.
    for id in cluster.ids() {
        let answer = Impostor::of(&cluster, removed).campaign(&cluster, id, 1).await;
        assert!(is_removed(&answer), "node {id}: {answer:?}");
    }
}
