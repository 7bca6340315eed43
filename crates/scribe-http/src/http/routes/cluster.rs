//! `/v1/cluster…`: the state of all members, and changes by an operator.
//!
//! Every node answers: it asks all members for their state, and lets the leader make changes. `operator` decides who
//! may change the cluster.

use std::time::Duration;

use axum::extract::{Request, State};
use http::StatusCode;
use scribe_client::wire::{
    CatchUp, Cluster, ClusterChanged, ClusterToken, ClusterTokenRequest, Format, HexHash,
    KeyRotated, Leader, LeaderRequest, LevelRequest, Member, MemberFormat, MemberRole, Members,
    ReplaceRequest, SignersRequest,
};
use scribe_proof::VerifierKey;
use scribe_proof::signer_list::{SIGNER_LIST_LENGTH_MAX, SignerEntry, SignerList, SignerListError};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::health;
use super::transactions::read_json;
use crate::http::app::App;
use crate::http::reply::error::{ApiError, Reply, fresh, json_reply, json_with_status};
use crate::http::request::body::from_json;
use crate::http::request::operator::Operator;
use crate::http::request::query;
use crate::limits;
use crate::node::{Change, MemberStatus};
use crate::world::blocking;

const MEMBERS_PREFIX: &str = "/v1/cluster/members/";

/// `GET /v1/cluster`
pub(crate) async fn cluster(State(app): State<App>) -> Reply {
    let (statuses, failures_tolerated) = app.node.components().members.dependable_members().await;
    let links = app.node.components().members.links(&statuses).await;
    let formats = statuses.iter().filter_map(|status| {
        let known = status.status.as_ref().ok()?.level_max;
        Some(MemberFormat::new(status.member.node_id, known))
    });
    let formats = formats.collect();
    let of_archive = app.node.components().archiving.archive_warnings(&statuses);
    let (mut members, waiting) = members_of(&app, statuses);
    let node = health::now(&app);
    let removed = app.node.components().members.removed().is_some();
    if removed {
        // A removed node knows only old states of the others, and must not give advice.
        members.retain(|member| member.node_id == node.node_id);
    }
    let voters = members.iter().filter(|member| member.role == MemberRole::Voter).count();
    let cluster = Cluster {
        // A node that is cut off remembers a leader that may be gone.
        leader: node
            .current_leader
            .filter(|_| removed || app.node.components().members.is_in_touch()),
        node,
        failures_tolerated: if removed { 0 } else { failures_tolerated },
        warning: match app.node.components().members.may_join_raft() {
            // The other warnings assume that this node's membership is current.
            Err(restriction) => Some(restriction.to_string()),
            Ok(()) if removed => Some(REMOVED.to_owned()),
            Ok(()) => {
                let all = warning(voters, &members, &waiting).into_iter().chain(of_archive);
                all.reduce(|text, next| format!("{text}; {next}"))
            }
        },
        members,
        format: Format::new(app.node.base().format_level().get(), formats),
        links,
    };
    Ok(fresh(json_reply(&cluster)))
}

/// `GET /v1/cluster/members`
pub(crate) async fn members(State(app): State<App>) -> Reply {
    let (members, _) = members_of(&app, app.node.components().members.dependable_members().await.0);
    Ok(fresh(json_reply(&Members { members })))
}

/// `GET /v1/cluster/leader`
pub(crate) async fn leader(State(app): State<App>) -> Reply {
    let mut health = app.node.health();
    // A node that is cut off remembers a leader that the others may have replaced.
    health.current_leader.take_if(|_| !app.node.components().members.is_in_touch());
    let is_this_node = health.current_leader == Some(health.node_id);
    let http_addr = match health.current_leader {
        Some(_) if app.node.is_alone() => Some(app.options.http_addr.clone()),
        Some(leader) => app.node.components().members.http_addr(leader),
        None => None,
    };
    Ok(fresh(json_reply(&Leader {
        node_id: health.current_leader,
        is_this_node,
        http_addr: http_addr.filter(|address| !address.is_empty()),
    })))
}

/// `POST /v1/cluster/tokens`
pub(crate) async fn token(State(app): State<App>, operator: Operator, request: Request) -> Reply {
    let asked: ClusterTokenRequest = parse_json(&app, request).await?;
    let seconds = asked.expires_in_s.unwrap_or(limits::JOIN_TOKEN_VALIDITY_DEFAULT_S);
    if !(1..=limits::JOIN_TOKEN_VALIDITY_MAX_S).contains(&seconds) {
        return Err(ApiError::invalid_argument(format!(
            "expires_in_s is {seconds}, allowed are 1 to {}",
            limits::JOIN_TOKEN_VALIDITY_MAX_S
        )));
    }
    operator.confirm(&app).await?;
    let node = app.node.clone();
    // Waits for the disk: the token must be known after a restart.
    let token =
        blocking::run(move || node.components().members.join_token(Duration::from_secs(seconds)))
            .await??;
    let token = ClusterToken { token: token.to_string(), expires_ms: token.expires_ms };
    Ok(fresh(json_with_status(StatusCode::CREATED, &token)))
}

/// `POST /v1/cluster/members/{id}/promote`
pub(crate) async fn promote(State(app): State<App>, operator: Operator, request: Request) -> Reply {
    let id = member_id(request.uri().path())?;
    let Nothing {} = parse_json(&app, request).await?;
    change(&app, operator, Change::Promote(id)).await
}

/// `DELETE /v1/cluster/members/{id}`
pub(crate) async fn remove(State(app): State<App>, operator: Operator, request: Request) -> Reply {
    let id = member_id(request.uri().path())?;
    change(&app, operator, Change::Remove(id)).await
}

/// `POST /v1/cluster/members/{id}/replace`
pub(crate) async fn replace(State(app): State<App>, operator: Operator, request: Request) -> Reply {
    let old = member_id(request.uri().path())?;
    let ReplaceRequest { by } = parse_json(&app, request).await?;
    change(&app, operator, Change::Replace { old, by }).await
}

/// `POST /v1/cluster/leader`
pub(crate) async fn transfer(
    State(app): State<App>,
    operator: Operator,
    request: Request,
) -> Reply {
    let LeaderRequest { node_id } = parse_json(&app, request).await?;
    change(&app, operator, Change::Transfer(node_id)).await
}

/// `POST /v1/cluster/ledger-key`
pub(crate) async fn rotate_key(
    State(app): State<App>,
    operator: Operator,
    request: Request,
) -> Reply {
    let Nothing {} = parse_json(&app, request).await?;
    operator.confirm(&app).await?;
    let rotated = app.node.components().rotation.rotate_ledger_key().await?;
    Ok(fresh(json_reply(&KeyRotated {
        verifier_key: rotated.verifier_key,
        index: rotated.index.get(),
    })))
}

/// `POST /v1/signers`
pub(crate) async fn list_signers(
    State(app): State<App>,
    operator: Result<Operator, ApiError>,
    request: Request,
) -> Reply {
    // The keys and JSON's escapes take less than the list itself.
    let body = read_json(&app, request, 2 * SIGNER_LIST_LENGTH_MAX).await?;
    let SignersRequest { list, owner_keys } = from_json(&body.bytes)?;
    let parse = || -> Result<_, SignerListError> {
        let owners = owner_keys.iter().map(|key| VerifierKey::parse(key));
        SignerEntry::new(SignerList::parse(&list)?, owners.collect::<Result<_, _>>()?)
    };
    let entry = parse().map_err(|error| ApiError::invalid_argument(error.to_string()))?;
    let is_by_operator = match operator {
        Ok(operator) => operator.confirm(&app).await.is_ok(),
        Err(_) => false,
    };
    app.node.list_signers(&entry, is_by_operator).await?;
    Ok(fresh(json_reply(&ClusterChanged { done: true })))
}

/// `POST /v1/archive/record`
pub(crate) async fn record_archive(
    State(app): State<App>,
    operator: Operator,
    request: Request,
) -> Reply {
    let Nothing {} = parse_json(&app, request).await?;
    operator.confirm(&app).await?;
    let record = app.node.components().archiving.record_archive().await?;
    Ok(fresh(json_reply(&super::ledger::record_of(record.as_deref()))))
}

/// `POST /v1/cluster/level`
pub(crate) async fn raise_level(
    State(app): State<App>,
    operator: Operator,
    request: Request,
) -> Reply {
    let LevelRequest { level, dry_run, .. } = parse_json(&app, request).await?;
    operator.confirm(&app).await?;
    app.node.components().members.raise_level(level, dry_run).await?;
    Ok(fresh(json_reply(&Format::new(app.node.base().format_level().get(), Vec::new()))))
}

/// An empty JSON object.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Nothing {}

async fn change(app: &App, operator: Operator, change: Change) -> Reply {
    operator.confirm(app).await?;
    app.node.components().members.administer(change).await?;
    Ok(fresh(json_reply(&ClusterChanged { done: true })))
}

/// Reads the id behind `/v1/cluster/members/`.
fn member_id(path: &str) -> Result<u64, ApiError> {
    let rest = path.strip_prefix(MEMBERS_PREFIX).unwrap_or_default();
    let text = rest.split('/').next().unwrap_or_default();
    query::parse_number("node id", text)
}

/// Reads a small JSON body; an empty body means `{}`.
async fn parse_json<T: DeserializeOwned>(app: &App, request: Request) -> Result<T, ApiError> {
    let body = read_json(app, request, limits::CLUSTER_BODY_LENGTH_MAX).await?;
    let bytes: &[u8] = if body.bytes.is_empty() { b"{}" } else { &body.bytes };
    from_json(bytes)
}

const REMOVED: &str = "this node was removed from the cluster: ask another node for the cluster's state; stop this \
                       node and delete its directories";

/// All members, and the ids of the learners that want to become voters.
fn members_of(app: &App, statuses: Vec<MemberStatus>) -> (Vec<Member>, Vec<u64>) {
    let waiting = statuses
        .iter()
        .filter(|status| status.status.as_ref().is_ok_and(|said| said.wants_vote))
        .map(|status| status.member.node_id)
        .collect();
    let leader = app.node.health().current_leader;
    let leaders_last = statuses
        .iter()
        .find(|status| Some(status.member.node_id) == leader)
        .and_then(|status| status.status.as_ref().ok())
        .and_then(|status| status.last_log_index);
    let mut members: Vec<Member> = statuses
        .into_iter()
        .map(|status| member(status, leaders_last, app.node.ledger_time_ms()))
        .collect();
    members.sort_by_key(|member| member.node_id);
    // Its current address: the replicated one may be old if the node moved.
    let own = app.node.health().node_id;
    if let Some(own) = members.iter_mut().find(|member| member.node_id == own) {
        app.node.raft_addr().clone_into(&mut own.raft_addr);
    }
    // A node that runs alone has announced no address.
    if app.node.is_alone()
        && let [only] = members.as_mut_slice()
    {
        only.raft_addr.clone_from(&app.options.raft_addr);
        only.http_addr.clone_from(&app.options.http_addr);
    }
    (members, waiting)
}

fn member(status: MemberStatus, leaders_last: Option<u64>, time_ms: u64) -> Member {
    let MemberStatus { member, status } = status;
    let role = if member.voter { MemberRole::Voter } else { MemberRole::Learner };
    let mut answer = Member {
        node_id: member.node_id,
        role,
        raft_addr: member.address.raft_addr,
        http_addr: member.address.http_addr,
        reachable: false,
        error: None,
        state: None,
        term: None,
        matched_log_index: member.matched.map(|index| index.0),
        last_applied: None,
        lag: None,
        tree_size: None,
        root: None,
        not_ready: None,
        version: None,
        catch_up: None,
        mending: None,
        clock_ahead_ms: None,
    };
    match status {
        Err(error) => answer.error = Some(error),
        Ok(said) => {
            let applied = said.last_applied.unwrap_or(0);
            answer.reachable = true;
            // The answers differ in time: a member may have applied more than the leader had when it answered.
            answer.lag = leaders_last.map(|last| last.saturating_sub(applied));
            answer.last_applied = said.last_applied;
            answer.state = Some(said.state.as_str().into());
            answer.term = Some(said.term);
            answer.tree_size = Some(said.tree_size);
            answer.root = <[u8; 32]>::try_from(said.root.as_ref()).ok().map(HexHash);
            answer.not_ready = said.not_ready;
            answer.version = Some(said.version);
            answer.clock_ahead_ms = said.clock_ms.map(|clock_ms| {
                clock_ms.saturating_sub(time_ms) as i64 - time_ms.saturating_sub(clock_ms) as i64
            });
            // The numbers of a finished transfer stay until the next transfer.
            answer.catch_up = (said.catch_up_done < said.catch_up_total).then_some(CatchUp {
                done_bytes: said.catch_up_done,
                total_bytes: said.catch_up_total,
            });
            answer.mending = (said.mending_total > 0).then_some(CatchUp {
                done_bytes: said.mending_done,
                total_bytes: said.mending_total,
            });
        }
    }
    answer
}

/// Whether a member answers and has no entry: it has lost its data, or has not begun.
fn is_empty(member: &Member) -> bool {
    member.tree_size == Some(0)
}

/// Number of voters that answer, and have the ledger.
fn answering(members: &[Member]) -> usize {
    members
        .iter()
        .filter(|one| one.role == MemberRole::Voter && one.reachable && !is_empty(one))
        .count()
}

fn warning(voters: usize, members: &[Member], waiting: &[u64]) -> Option<String> {
    let mut warnings = Vec::new();
    if let (1, [id]) = (voters, waiting) {
        warnings.push(format!(
            "node {id} follows and does not vote yet: it becomes a voter together with the next node that joins, because \
             two voters tolerate no failure; let a third node join (`scribe cluster token`)"
        ));
    }
    if voters == 2 {
        warnings.push(
            "two voters tolerate no failure: while either is gone nothing can be written; add a third".to_owned(),
        );
    }
    for empty in
        members.iter().filter(|member| member.role == MemberRole::Voter && is_empty(member))
    {
        warnings.push(format!(
            "node {} has no entry, and does not count: if that lasts, replace it (docs/cluster.md)",
            empty.node_id
        ));
    }
    let up = answering(members);
    if voters > 2 && up <= voters / 2 + 1 && up < voters {
        warnings.push(format!("{up} of {voters} voters answer, a majority is {}", voters / 2 + 1));
    }
    for (place, one) in members.iter().enumerate() {
        let differs = members[place + 1..].iter().find(|other| {
            one.tree_size == other.tree_size
                && one.root.is_some()
                && other.root.is_some()
                && one.root != other.root
        });
        if let Some(other) = differs {
            warnings.push(format!(
                "nodes {} and {} have different trees of the same size: one of them is damaged, see \
                 docs/troubleshooting.md",
                one.node_id, other.node_id
            ));
        }
    }
    (!warnings.is_empty()).then(|| warnings.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voter(node_id: u64, reachable: bool, tree_size: u64, root: u8) -> Member {
        Member {
            node_id,
            role: MemberRole::Voter,
            raft_addr: String::new(),
            http_addr: String::new(),
            reachable,
            error: None,
            state: None,
            term: None,
            matched_log_index: None,
            last_applied: None,
            lag: None,
            tree_size: reachable.then_some(tree_size),
            root: reachable.then_some(HexHash([root; 32])),
            not_ready: None,
            version: None,
            catch_up: None,
            mending: None,
            clock_ahead_ms: None,
        }
    }

    #[test]
    fn voter_without_entries_does_not_count() {
        let members = [voter(1, true, 9, 1), voter(2, true, 9, 1), voter(3, true, 0, 0)];
        assert!(warning(3, &members, &[]).unwrap().contains("node 3 has no entry"));
    }

    #[test]
    fn warnings_name_the_risk() {
        let check = |members: &[Member], expected: Option<&str>| {
            let found = warning(members.len(), members, &[]);
            match (&found, expected) {
                (None, None) => {}
                (Some(found), Some(expected)) => assert!(found.contains(expected), "{found}"),
                _ => panic!("{found:?}, expected {expected:?}"),
            }
        };
        check(&[voter(1, true, 5, 1)], None);
        check(&[voter(1, true, 5, 1), voter(2, true, 5, 1)], Some("tolerate no failure"));
        let mut three = [voter(1, true, 5, 1), voter(2, true, 5, 1), voter(3, true, 4, 9)];
        check(&three, None);
        three[2] = voter(3, false, 0, 0);
        check(&three, Some("2 of 3 voters answer"));
        three[2] = voter(3, true, 5, 9);
        check(&three, Some("nodes 1 and 3 have different trees"));
        let alone = warning(1, &[voter(1, true, 5, 1)], &[10]).unwrap();
        assert!(alone.contains("let a third node join"), "{alone}");
    }

    #[test]
    fn ids_are_read_from_the_path() {
        assert_eq!(member_id("/v1/cluster/members/12/promote").unwrap(), 12);
        assert_eq!(member_id("/v1/cluster/members/12").unwrap(), 12);
        for path in ["/v1/cluster/members/x", "/v1/cluster/members//promote"] {
            assert!(member_id(path).is_err(), "{path}");
        }
    }
}
