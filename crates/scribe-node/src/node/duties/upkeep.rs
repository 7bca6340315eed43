//! Begins a cluster, writes the first entries, announces this node's key and address, and asks for a vote.
//!
//! Every step can be repeated, so the next start finishes what a crash interrupted.

use std::sync::Weak;
use std::time::Duration;

use futures::future::join_all;
use prost::Message as _;
use scribe_proof::leaf::SystemKind;
use scribe_protocol::address::is_local;
use scribe_protocol::transport::{Trust, http_client};
use scribe_protocol::wire::{self, Members};
use tokio::time::Instant;

use crate::backoff::Backoff;
use crate::cluster::admin::{Admin, Author};
use crate::cluster::messages::{AdminAnswer, StatusAnswer, admin, kind};
use crate::cluster::peer::{Lane, Wait};
use crate::consensus::{Leadership, NodeId, PeerAddress};
use crate::ledger::system::key_body;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::node::options::StartError;
use crate::node::start::beginning::FirstEntries;
use crate::node::{Inner, Node};
use crate::publisher::announced;
use crate::sequencer::job::Job;
use crate::store::system_entries::KeyEntryList;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const SEED_INTERVAL: Duration = Duration::from_millis(200);
/// Pause between two searches for members that may have moved, and longest time for one.
const SEARCH_INTERVAL: Duration = Duration::from_secs(3);
/// The response is not authenticated, so its length is limited.
const MEMBERS_LENGTH_MAX: usize = scribe_protocol::limits::MIB;
const CALL: Wait = Wait::Deadline(Duration::from_secs(2));
/// A leader first waits for the members to catch up.
const PROMOTE_CALL: Wait = Wait::Deadline(Duration::from_secs(5));

/// Does what this node's role needs, anew after each change of leader.
pub(crate) struct Upkeep;

impl Duty<Node> for Upkeep {
    const NAME: &'static str = "upkeep";
    const BACKOFF: Backoff = Backoff::new(POLL_INTERVAL, POLL_INTERVAL);

    async fn step(&mut self, node: &Node) -> Step {
        let mut leadership = node.base().leadership.clone();
        let now = *leadership.borrow_and_update();
        let work = async {
            match now {
                Leadership::Leading { .. } => lead(node).await?,
                Leadership::Waiting { leader: Some(leader) } => follow(node, leader).await,
                // `TellAddresses` makes sure that the next leader can reach this node.
                Leadership::Waiting { leader: None } | Leadership::Stopped => {}
            }
            // The step holds the node, so the node runs until it is shut down, also if a program drops its handle.
            std::future::pending::<Step>().await
        };
        tokio::select! {
            failed = work => failed,
            changed = leadership.changed() => Ok(changed.map_or(Wake::never(), |()| Wake::now())),
        }
    }

    fn log(error: &str) {
        tracing::warn!(error, "the first entries are not written yet");
    }
}

/// Closes the connections of each removed node, in both directions, as soon as this node sees the committed change.
pub(crate) async fn close_removed_peers(inner: Weak<Inner>) {
    let Some(consensus) = inner.upgrade().map(|inner| inner.base.consensus.clone()) else {
        return;
    };
    let left = |id| {
        let Some(inner) = inner.upgrade() else { return };
        if let Some(server) = &*inner.raft_server.lock() {
            server.let_go(id);
        }
        inner.base.consensus.close_peer(id);
        tracing::info!(node = id, "removed node: connections closed");
    };
    consensus.follow_departures(left).await;
}

/// As leader: announces this node's address and writes the first entries.
pub(crate) async fn lead(node: &Node) -> Result<(), StartError> {
    let inner = &node.inner;
    let own = own_address(node);
    let node_id = inner.base.consensus.node_id();
    inner.base.consensus.finish_change().await?;
    if inner.base.consensus.peer_address(node_id).is_some_and(|known| known != own) {
        inner.base.consensus.set_address(node_id, own).await?;
    }
    if inner.base.publisher.may_sign().is_err() {
        return Ok(());
    }
    // Conditions and idempotency keys need the key index.
    while !node.is_alone() && inner.base.store.index_is_incomplete() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    inner.members.begin_at_first_level().await?;
    let first_entries = FirstEntries {
        store: &inner.base.store,
        sequencer: &inner.base.sequencer,
        preparer: &inner.base.preparer,
    };
    first_entries.write(&inner.base.options, node_id, &inner.base.keys).await
}

/// As follower: tells the leader this node's address and key, and asks for a vote once the log has caught up.
async fn follow(node: &Node, leader: NodeId) {
    let inner = &node.inner;
    let consensus = &inner.base.consensus;
    let node_id = consensus.node_id();
    loop {
        let own = own_address(node);
        if consensus.peer_address(node_id).is_some_and(|known| known != own) {
            let request = Admin::SetAddress { node_id, address: own };
            ask(node, leader, request).await;
            // Checked again, because the leader may have been busy with another change.
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        let member = consensus.members().into_iter().find(|member| member.node_id == node_id);
        if member.is_some() && !announce_key(node).await {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        match member {
            Some(member) if member.voter || inner.base.options.stay_learner => {
                *inner.no_vote_yet.lock() = None;
                std::future::pending::<()>().await;
            }
            Some(_) => {
                let request = Admin::Promote { node_id, author: Author::Node };
                *inner.no_vote_yet.lock() = ask(node, leader, request).await;
            }
            None => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Tells every member this node's address while it is out of touch: after a move, no leader can call it. Also passes
/// on the new addresses that other nodes told, because nodes that moved at the same time do not know each other's.
pub(crate) struct TellAddresses {
    next_search: Instant,
}

impl TellAddresses {
    pub(crate) fn new() -> Self {
        Self { next_search: Instant::now() + SEARCH_INTERVAL }
    }
}

impl Duty<Node> for TellAddresses {
    const NAME: &'static str = "tell addresses";

    fn first(&self, _: &Node) -> Wake {
        Wake::after(POLL_INTERVAL)
    }

    async fn step(&mut self, node: &Node) -> Step {
        let consensus = &node.base().consensus;
        let own = consensus.node_id();
        let mut moved = consensus.unreplicated_addresses();
        let no_leader = *node.base().leadership.borrow() == Leadership::Waiting { leader: None };
        if no_leader || consensus.in_touch().is_err() {
            moved.insert(own, own_address(node));
            // The simulation has no HTTP.
            if !cfg!(feature = "simulation") && self.next_search <= Instant::now() {
                let others = node.inner.members.other_members();
                join_all(others.iter().map(|id| search(node, *id))).await;
                self.next_search = Instant::now() + SEARCH_INTERVAL;
            }
        }
        if consensus.may_serve().is_err() || moved.is_empty() {
            return Ok(Wake::after(POLL_INTERVAL));
        }
        let others = node.inner.members.other_members();
        let told = others.iter().flat_map(|to| {
            let moved = moved.iter().filter(move |(id, _)| *id != to);
            moved.map(|(id, address)| {
                ask(node, *to, Admin::SetAddress { node_id: *id, address: address.clone() })
            })
        });
        join_all(told).await;
        Ok(Wake::after(POLL_INTERVAL))
    }
}

/// Asks a silent member for its Raft address over HTTP. A false answer does no harm: TLS checks the certificate.
async fn search(node: &Node, id: NodeId) -> Option<()> {
    let known = node.base().consensus.peer_address(id)?;
    if node.inner.members.ask_status(id).await.is_ok() {
        return None;
    }
    let asked = tokio::time::timeout(SEARCH_INTERVAL, members_at(&known.http_addr)).await;
    let mut members = asked.ok()??.members.into_iter();
    let raft_addr = members.find(|member| member.node_id == id)?.raft_addr;
    let address = PeerAddress { raft_addr, ..known };
    let own = node.base().consensus.node_id();
    node.inner.members.update_address(own, id, address).await.ok()
}

/// Sends one request, because the next search repeats it.
async fn members_at(http_addr: &str) -> Option<Members> {
    let url = format!("http://{http_addr}/v1/cluster/members");
    let http = http_client(Trust { direct: is_local(&url), ..Trust::default() }).ok()?;
    let mut response = http.get(url).send().await.ok()?.error_for_status().ok()?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.ok()? {
        if body.len() + chunk.len() > MEMBERS_LENGTH_MAX {
            return None;
        }
        body.extend_from_slice(&chunk);
    }
    wire::json::from_slice(&body).ok()
}

/// Asks another node for a change. Returns why it was not made.
async fn ask(node: &Node, other: NodeId, request: Admin) -> Option<String> {
    let wait = if matches!(request, Admin::Promote { .. }) { PROMOTE_CALL } else { CALL };
    let asked =
        node.base().consensus.call(other, Lane::Forward, kind::ADMIN, request.encode(), wait);
    let reason = match asked.await.map(AdminAnswer::decode) {
        Ok(Ok(answer)) if answer.outcome == admin::DONE => return None,
        Ok(Ok(answer)) => answer.text,
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    let change = request.name();
    tracing::debug!(other, change, reason, "a change is not made yet");
    Some(reason)
}

/// Whether this node's cosigning key is announced. Announces it if not.
async fn announce_key(node: &Node) -> bool {
    let inner = &node.inner;
    let key = inner.base.keys.node.verifier_key();
    let node_id = inner.base.consensus.node_id();
    // The log may announce the key in an entry that is not applied here yet.
    if inner.base.consensus.read_barrier().await.is_err() {
        return false;
    }
    let known =
        announced::node_keys(KeyEntryList::load(&inner.base.store).await, &inner.base.keys.origin);
    match known {
        Ok(known) if known.get(&node_id) == Some(key) => return true,
        Ok(_) => {}
        Err(error) => {
            // The unreadable entry may announce the key, so it is not announced again.
            tracing::debug!(%error, "the announced keys cannot be read");
            return false;
        }
    }
    let body = key_body(Some(node_id), 0x04, &key.public_key());
    let announced = node
        .inner
        .writing
        .append_job(Job::System { subtype: SystemKind::NodeKey as u16, body })
        .await;
    if let Err(error) = &announced {
        tracing::debug!(%error, "this node's key is not announced yet");
    }
    announced.is_ok()
}

fn own_address(node: &Node) -> PeerAddress {
    PeerAddress {
        raft_addr: node.base().options.raft_addr.clone(),
        http_addr: node.base().options.http_addr.clone(),
    }
}

/// Gives a new cluster its first membership, which all its voters have in their files. The voter with the lowest id
/// proposes it when every other voter has answered that its log is empty. So a cluster never begins twice.
pub(crate) struct Bootstrap;

impl Duty<Node> for Bootstrap {
    const NAME: &'static str = "bootstrap";
    const BACKOFF: Backoff = Backoff::new(SEED_INTERVAL, SEED_INTERVAL);

    async fn step(&mut self, node: &Node) -> Step {
        Ok(if try_bootstrap(node).await? { Wake::never() } else { Wake::after(SEED_INTERVAL) })
    }

    fn log(error: &str) {
        tracing::warn!(error, "the cluster has not begun yet");
    }
}

/// Tries once. Returns whether nothing is left to do.
async fn try_bootstrap(node: &Node) -> Result<bool, StartError> {
    let inner = &node.inner;
    let consensus = &inner.base.consensus;
    let Some(files) = inner.members.files() else {
        return Ok(true);
    };
    if files.joined || consensus.is_initialized().await? {
        return Ok(true);
    }
    let own = consensus.node_id();
    let mut members = files.members.clone();
    if members.is_empty() {
        members.insert(own, own_address(node));
    }
    if members.keys().next() != Some(&own) {
        // Another voter proposes.
        return Ok(true);
    }
    for (id, address) in members.iter_mut().filter(|(id, _)| **id != own) {
        // The address that this node was told, or the one in the files.
        *address = consensus.peer_address(*id).unwrap_or_default();
        let answer = consensus.call(*id, Lane::Control, kind::STATUS, Vec::new(), CALL).await;
        match answer.map(StatusAnswer::decode) {
            Ok(Ok(status)) if status.last_log_index.is_none() => {}
            // Its log has entries: the cluster has begun, and its leader will find this node.
            Ok(Ok(_)) => return Ok(true),
            Ok(Err(_)) | Err(_) => return Ok(false),
        }
    }
    consensus.initialize(members).await?;
    tracing::info!("the cluster begins");
    Ok(true)
}
