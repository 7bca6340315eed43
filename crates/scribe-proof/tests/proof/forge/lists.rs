//! Checkpoints under signer lists, from a thief who has the keys of some nodes and every list that the owner has signed.

use scribe_proof::signer_list::{LedgerSigners, SignerList};
use scribe_proof::{
    Checkpoint, Policy, SignedCheckpoint, SigningKey, TreeSize, cosignature, leaf_hash,
};

use crate::forge::Forger;
use crate::forge::flaws::ListFlaw;
use crate::forge::rng::Rng;
use crate::forge::world::MAIN_ORIGIN;

/// Node IDs are below this.
const NODES: u64 = 8;
/// The lowest serial that the policies accept.
const SERIAL: u64 = 10;

#[derive(Clone, Debug, PartialEq)]
pub struct ListCase {
    /// The policy has the nodes below this ID.
    written: u64,
    threshold: u64,
    listed: Vec<u64>,
    serial: u64,
    is_by_owner: bool,
    /// Whether the listed ledger key signs, or the policy's.
    has_listed_key: bool,
    cosigners: Vec<u64>,
}

pub struct Lists {
    owner: SigningKey,
    written_key: SigningKey,
    listed_key: SigningKey,
    nodes: Vec<SigningKey>,
}

fn majority(nodes: usize) -> u64 {
    nodes as u64 / 2 + 1
}

/// One to five consecutive IDs.
fn some_nodes(rng: &mut Rng) -> Vec<u64> {
    let count = 1 + rng.below(5);
    let first = rng.below(NODES - count + 1);
    (first..first + count).collect()
}

impl Lists {
    fn policy(&self, case: &ListCase) -> Policy {
        let (owner, log) = (self.owner.verifier_key(), self.written_key.verifier_key());
        let mut text = format!("# scribe-owner {owner} {SERIAL}\nlog {log}\n");
        let mut group = format!("group node-majority {}", case.threshold);
        for id in 0..case.written {
            text += &format!("witness node-{id} {}\n", self.nodes[id as usize].verifier_key());
            group += &format!(" node-{id}");
        }
        Policy::parse(&format!("{text}{group}\nquorum node-majority\n")).unwrap()
    }

    fn checkpoint(&self, case: &ListCase) -> SignedCheckpoint {
        let node = |id: &u64| &self.nodes[*id as usize];
        let signers = LedgerSigners {
            serial: case.serial,
            log: self.listed_key.verifier_key().clone(),
            nodes: case.listed.iter().map(|id| (*id, node(id).verifier_key().clone())).collect(),
            recovery: None,
        };
        let voucher = if case.is_by_owner { &self.owner } else { &self.written_key };
        let log = if case.has_listed_key { &self.listed_key } else { &self.written_key };
        let tree = Checkpoint::new(MAIN_ORIGIN, TreeSize::new(5), leaf_hash(b"x"));
        let mut note = SignedCheckpoint::sign(tree, &[log]).unwrap().note().clone();
        let cosigned =
            case.cosigners.iter().map(|id| cosignature::sign(&note.text, node(id), 7).unwrap());
        note.signatures.extend(cosigned);
        note.signatures.push(SignerList::sign(&signers, &[voucher]).unwrap().carrier_line());
        SignedCheckpoint::parse(&note.to_text()).unwrap()
    }
}

impl Forger for Lists {
    const KIND: &'static str = "lists";
    const SHARE: u64 = 1;
    type Case = ListCase;
    /// The serial under which the checkpoint is accepted.
    type Claim = u64;
    type Flaw = ListFlaw;
    const FLAWS: &'static [ListFlaw] = ListFlaw::ALL;

    fn new() -> Lists {
        let [owner, written_key, listed_key] =
            [1, 2, 3].map(|seed| SigningKey::from_seed(MAIN_ORIGIN, &[seed; 32]).unwrap());
        let node = |id: u64| {
            SigningKey::cosigner_from_seed(
                &format!("{MAIN_ORIGIN}/node/{id}"),
                &[100 + id as u8; 32],
            )
            .unwrap()
        };
        Lists { owner, written_key, listed_key, nodes: (0..NODES).map(node).collect() }
    }

    fn forge(&self, rng: &mut Rng, changes: &mut Vec<&'static str>) -> ListCase {
        let written = 1 + rng.below(5);
        let listed = Vec::from_iter(NODES - written..NODES);
        let mut case = ListCase {
            written,
            threshold: majority(written as usize),
            cosigners: listed.clone(),
            listed,
            serial: SERIAL,
            is_by_owner: true,
            has_listed_key: true,
        };
        for _ in 0..rng.changes() {
            changes.push(match rng.below(10) {
                0..=2 => {
                    case.listed = some_nodes(rng);
                    case.cosigners = case.listed.clone();
                    "another list, with all its nodes"
                }
                3..=5 => {
                    case.cosigners = some_nodes(rng);
                    "other cosigners"
                }
                6 => {
                    case.threshold = 1 + rng.below(written);
                    "another threshold"
                }
                7 => {
                    case.is_by_owner = false;
                    "a list by a member"
                }
                8 => {
                    case.serial = SERIAL - 1;
                    "an earlier list"
                }
                _ => {
                    case.has_listed_key = false;
                    "the policy's ledger key"
                }
            });
        }
        case
    }

    fn verify(&self, case: &ListCase) -> Option<u64> {
        self.policy(case).evaluate(&self.checkpoint(case)).ok().map(|report| report.serial)
    }

    fn plain(&self, case: &ListCase, flaw: Option<ListFlaw>) -> Option<u64> {
        let weak = |it| flaw == Some(it);
        let count = |is_counted: &dyn Fn(u64) -> bool| {
            case.cosigners.iter().filter(|id| is_counted(**id)).count() as u64
        };
        let as_written = count(&|id| id < case.written) >= case.threshold;
        if !case.has_listed_key {
            return as_written.then_some(0);
        }
        let is_vouched = (case.is_by_owner || weak(ListFlaw::OwnerUnchecked))
            && (case.serial >= SERIAL || weak(ListFlaw::SerialUnchecked));
        let is_replaced = case.threshold == majority(case.written as usize)
            || weak(ListFlaw::ChangedGroupReplaced);
        let listed_majority = majority(case.listed.len());
        let required = match flaw {
            Some(ListFlaw::ThresholdLowered) => listed_majority,
            Some(ListFlaw::ThresholdCapped) => {
                case.threshold.max(listed_majority).min(case.listed.len() as u64)
            }
            Some(ListFlaw::ThresholdNotRaised) => case.threshold,
            _ => case.threshold.max(listed_majority),
        };
        let found = count(&|id| {
            case.listed.contains(&id) || id < case.written && weak(ListFlaw::FormerNodesCount)
        });
        let is_met = if is_replaced { found >= required } else { as_written };
        (is_vouched && is_met).then_some(case.serial)
    }

    fn show(&self, case: &ListCase) -> String {
        format!("  {case:?}")
    }
}
