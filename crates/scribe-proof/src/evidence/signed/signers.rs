//! Who must have signed a note.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::evidence::checkpoints::Under;
use crate::evidence::error::Reason;
use crate::note::Note;
use crate::policy::Policy;
use crate::signer_list::node_id_of;

/// How many of a policy's nodes have signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct SignerCount {
    /// Those that have signed.
    pub signed: usize,
    /// All that the policy names. With 0, only the ledger's key counts.
    pub nodes: usize,
}

impl SignerCount {
    /// Demands a ledger key, more than half of the policy's nodes, and the policy's quorum. External witnesses see no
    /// values, so for the quorum they count if they have cosigned the checkpoint. The keys are those that the checkpoint has
    /// satisfied the policy with.
    pub(super) fn verify(
        policy: &Policy,
        note: &Note,
        under: &Under,
    ) -> Result<SignerCount, Reason> {
        let policy = policy.in_force(&under.signed, &under.report);
        let origin = under.signed.checkpoint().origin.as_str();
        let has_signed =
            |key| note.verify(key).map_err(|_| Reason::Line("a signature does not fit its note"));
        let mut has_ledger_key = false;
        for key in policy.log_keys() {
            has_ledger_key |= has_signed(key)? && key.name() == origin;
        }
        if !has_ledger_key {
            return Err(Reason::Line("no ledger key that you trust has signed its note"));
        }
        let mut count = SignerCount { signed: 0, nodes: 0 };
        let mut missing = Vec::new();
        let mut cosigned = Vec::new();
        for (name, key) in policy.witness_keys() {
            if node_id_of(key, origin).is_none() {
                cosigned.push(under.report.cosigners.iter().any(|cosigner| cosigner.name == name));
                continue;
            }
            let is_signer = has_signed(key)?;
            count.nodes += 1;
            count.signed += usize::from(is_signer);
            missing.extend((!is_signer).then(|| name.into()));
            cosigned.push(is_signer);
        }
        let is_majority = count.nodes == 0 || 2 * count.signed > count.nodes;
        // The quorum need not depend on the nodes, so it does not keep a short list from lowering their majority.
        let is_enough = is_majority && count.signed >= policy.listed_nodes_required();
        if is_enough && policy.quorum_met(&cosigned) {
            Ok(count)
        } else {
            let unlisted = policy.listed_nodes_required().saturating_sub(count.nodes);
            missing.extend(
                (unlisted > 0).then(|| format!("{unlisted} more than the owner's list names")),
            );
            Err(Reason::TooFewSigners(missing))
        }
    }

    /// The end of a sentence that says whose statement it is.
    pub(super) fn state(self) -> String {
        match self.nodes {
            0 | 1 => "according to one node's signed statement, which you have to trust".into(),
            nodes => format!("according to {} of the {nodes} nodes in your policy", self.signed),
        }
    }
}
