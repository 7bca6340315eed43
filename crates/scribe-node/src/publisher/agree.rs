//! Asks the other voters about a tree head: each recomputes the root and cosigns it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{FuturesUnordered, StreamExt as _};
use prost::Message as _;
use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_proof::note::Signature;
use tokio::time::Instant;

use super::pace::LateVoters;
use crate::cluster::messages::{CosignAnswer, CosignRequest, kind, parts};
use crate::cluster::peer::{Lane, Wait};
use crate::consensus::{ConsensusNode, NodeId};

const COSIGN_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub(super) struct Found {
    pub root: Hash,
    pub signature: Option<Signature>,
}

#[derive(Debug)]
pub(super) enum Agreement {
    /// A majority, these voters among it, has the leader's root.
    Agreed(BTreeMap<NodeId, Found>),
    /// A majority, these voters, has another root than the leader: the leader is wrong.
    Outvoted { root: Hash, by: Vec<NodeId> },
    /// Too few answered.
    Open { answered: usize, voters: usize },
}

/// Evaluates the answers so far. `own` is the leader's root, `voters` the number of all voters.
pub(super) fn evaluate_agreement(
    own: Hash,
    leader_votes: bool,
    found: &BTreeMap<NodeId, Found>,
    voters: usize,
) -> Agreement {
    let majority = voters / 2 + 1;
    let mut roots: BTreeMap<[u8; 32], Vec<NodeId>> = BTreeMap::new();
    for (id, voter) in found {
        roots.entry(voter.root.0).or_default().push(*id);
    }
    let with_leader = roots.get(&own.0).map_or(0, Vec::len) + usize::from(leader_votes);
    if with_leader >= majority {
        let agreeing = found
            .iter()
            .filter(|(_, voter)| voter.root == own)
            .map(|(id, voter)| (*id, voter.clone()))
            .collect();
        return Agreement::Agreed(agreeing);
    }
    for (root, by) in roots {
        if root != own.0 && by.len() >= majority {
            return Agreement::Outvoted { root: Hash(root), by };
        }
    }
    Agreement::Open { answered: found.len(), voters }
}

pub(super) type Asked = FuturesUnordered<BoxFuture<'static, (NodeId, Result<Found, String>)>>;

/// One question to all other voters.
pub(super) struct Answers {
    pub agreement: Agreement,
    pub asked: Asked,
    pub missing: Vec<NodeId>,
    /// When a majority had answered.
    pub agreed_at: Instant,
    found: BTreeMap<NodeId, Found>,
    /// Voters that were in time before, and have not answered yet.
    awaited: Vec<NodeId>,
    question: Question,
}

#[derive(Clone, Copy)]
struct Question {
    own: Hash,
    size: TreeSize,
    what: Asks,
    voters: usize,
    leader_votes: bool,
}

/// What a voter is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Asks {
    /// Its root hash, and a cosignature.
    TreeHead,
    /// The hash of its state of the subject with this id.
    State(u64),
}

pub(super) fn ask(
    consensus: &ConsensusNode,
    nodes: impl Iterator<Item = NodeId>,
    size: TreeSize,
    what: Asks,
) -> Asked {
    nodes
        .map(|id| {
            let consensus = consensus.clone();
            let asked = async move { (id, ask_one(&consensus, id, size, what).await) };
            Box::pin(asked) as BoxFuture<'static, _>
        })
        .collect()
}

/// As [`ask_majority`], and then [`Answers::wait_for_punctual`].
pub(super) async fn ask_voters(
    consensus: &ConsensusNode,
    late: &LateVoters,
    own: Hash,
    size: TreeSize,
    what: Asks,
) -> Answers {
    let mut answers = ask_majority(consensus, late, own, size, what).await;
    answers.wait_for_punctual(late).await;
    answers
}

/// Asks every other voter for its hash at `size`, until a majority agrees or every request has ended.
pub(super) async fn ask_majority(
    consensus: &ConsensusNode,
    late: &LateVoters,
    own: Hash,
    size: TreeSize,
    what: Asks,
) -> Answers {
    let (voters, own_id) = (consensus.voters(), consensus.node_id());
    let leader_votes = voters.contains(&own_id);
    let others = voters.iter().copied().filter(|id| *id != own_id);
    let mut answers = Answers {
        agreement: evaluate_agreement(own, leader_votes, &BTreeMap::new(), voters.len()),
        awaited: late.awaited(others.clone()),
        asked: ask(consensus, others, size, what),
        missing: Vec::new(),
        agreed_at: Instant::now(),
        found: BTreeMap::new(),
        question: Question { own, size, what, voters: voters.len(), leader_votes },
    };
    while answers.agreed().is_none() && answers.hear_next(late).await {}
    answers.agreed_at = Instant::now();
    answers
}

impl Answers {
    /// The voters that have the leader's hash, if they make a majority.
    pub(super) fn agreed(&self) -> Option<&BTreeMap<NodeId, Found>> {
        if let Agreement::Agreed(others) = &self.agreement { Some(others) } else { None }
    }

    /// Takes the answers that are here, and waits for the voters that were in time before.
    pub(super) async fn wait_for_punctual(&mut self, late: &LateVoters) {
        while self.hear_next(late).now_or_never() == Some(true) {}
        while let Some(wait) = self.awaited.iter().map(|id| late.wait(*id)).max()
            && tokio::time::timeout_at(self.agreed_at + wait, self.hear_next(late)).await
                == Ok(true)
        {}
        self.awaited.drain(..).for_each(|id| late.note(id, true));
    }

    /// Returns `false` if every request has ended. Cancel-safe.
    pub(super) async fn hear_next(&mut self, late: &LateVoters) -> bool {
        let Question { own, size, what, voters, leader_votes } = self.question;
        let Some((id, answer)) = self.asked.next().await else { return false };
        self.awaited.retain(|awaited| *awaited != id);
        match answer {
            Ok(voter) => {
                late.note(id, false);
                if voter.root != own {
                    tracing::error!(
                        node = id, %size, ?what, root = %voter.root, own = %own,
                        "a voter has another hash than this node"
                    );
                }
                self.found.insert(id, voter);
                self.agreement = evaluate_agreement(own, leader_votes, &self.found, voters);
            }
            Err(reason) => {
                tracing::debug!(node = id, %size, reason, "a voter did not cosign");
                self.missing.push(id);
            }
        }
        true
    }
}

async fn ask_one(
    consensus: &ConsensusNode,
    id: NodeId,
    size: TreeSize,
    what: Asks,
) -> Result<Found, String> {
    let (state, subject) =
        if let Asks::State(subject) = what { (true, subject) } else { (false, 0) };
    let request = parts(&CosignRequest { size: size.get(), state, subject });
    let body = consensus
        .call(id, Lane::Control, kind::COSIGN, request, Wait::Deadline(COSIGN_TIMEOUT))
        .await
        .map_err(|error| error.to_string())?;
    let answer = CosignAnswer::decode(body).map_err(|error| error.to_string())?;
    if state && !answer.signature.is_empty() {
        return Err("its version knows no states, and cosigned its tree head".to_owned());
    }
    let root: [u8; 32] = answer
        .root
        .as_ref()
        .try_into()
        .map_err(|_| format!("a root hash is 32 bytes, found {}", answer.root.len()))?;
    Ok(Found { root: Hash(root), signature: Signature::parse_line(&answer.signature).ok() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(roots: &[(NodeId, u8)]) -> BTreeMap<NodeId, Found> {
        roots
            .iter()
            .map(|(id, root)| {
                let found = Found { root: Hash([*root; 32]), signature: None };
                (*id, found)
            })
            .collect()
    }

    fn verdict(roots: &[(NodeId, u8)], voters: usize) -> Agreement {
        evaluate_agreement(Hash([1; 32]), true, &found(roots), voters)
    }

    #[test]
    fn single_voter_agrees_with_itself() {
        assert!(matches!(verdict(&[], 1), Agreement::Agreed(_)));
    }

    #[test]
    fn majority_with_the_leader_agrees() {
        match verdict(&[(2, 1), (3, 9)], 3) {
            Agreement::Agreed(agreeing) => {
                assert_eq!(agreeing.keys().copied().collect::<Vec<_>>(), [2])
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn one_differing_answer_of_three_is_too_few() {
        assert!(matches!(verdict(&[(2, 9)], 3), Agreement::Open { .. }));
        assert!(matches!(verdict(&[], 3), Agreement::Open { .. }));
    }

    #[test]
    fn majority_against_the_leader_outvotes_it() {
        match verdict(&[(2, 9), (3, 9)], 3) {
            Agreement::Outvoted { root, by } => {
                assert_eq!(root, Hash([9; 32]));
                assert_eq!(by, [2, 3]);
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn three_different_roots_are_no_majority() {
        assert!(matches!(verdict(&[(2, 8), (3, 9)], 3), Agreement::Open { .. }));
    }

    #[test]
    fn leader_without_a_vote_does_not_count_itself() {
        let voters = found(&[(2, 1)]);
        assert!(matches!(
            evaluate_agreement(Hash([1; 32]), false, &voters, 3),
            Agreement::Open { .. }
        ));
    }
}
