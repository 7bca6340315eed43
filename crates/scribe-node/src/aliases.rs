//! Names of the first release, for the programs that were written against it. New code uses the names on the right.
//!
//! Each module here is re-exported by the module that it is named after.

#![expect(missing_docs, reason = "the documentation shows today's names")]

use crate::consensus::{ConsensusNode, NodeId};
use crate::node::{Node, RepairStats};
use crate::store::Repair;

pub(crate) mod in_cluster {
    pub use crate::sequencer::forward;
    pub mod wire {
        pub use crate::cluster::messages::{
            AdminAnswer, AdminRequest, CheckpointMessage, CosignAnswer, CosignRequest, JoinAnswer,
            JoinRequest, LedgerKeysMessage, MalformedMessage as Malformed, PublishRequest,
            StatusAnswer, admin, code, kind, parts,
        };
        pub use crate::sequencer::job::{
            ForwardAnswer, ForwardRequest, Job, JobMessage, OutcomeMessage,
        };
    }
}

pub(crate) mod in_consensus {
    pub use crate::consensus::raft::membership;
    pub mod rpc {
        pub use crate::cluster::messages::MalformedMessage;
        pub use crate::consensus::peers::messages::kind;
    }
}

pub(crate) mod in_node {
    pub use crate::node::RepairStats as MendStats;
    pub use crate::node::options::StartError;
    pub use crate::sequencer::ImportedEntry as CarriedEntry;
}

pub(crate) mod in_sequencer {
    pub use crate::sequencer::ImportedEntry as CarriedEntry;
}

impl Node {
    #[doc(hidden)]
    pub fn mend_stats(&self) -> &RepairStats {
        self.repair_stats()
    }
}

impl ConsensusNode {
    #[doc(hidden)]
    pub fn forget_peer(&self, id: NodeId) {
        self.close_peer(id);
    }

    #[doc(hidden)]
    pub fn is_welcome(&self, id: NodeId) -> bool {
        self.may_connect(id)
    }

    #[doc(hidden)]
    pub const fn is_for_anyone(kind: u8) -> bool {
        Self::is_for_non_members(kind)
    }

    #[doc(hidden)]
    pub async fn mend_segment(
        &self,
        mend: Repair,
        fetched: impl FnMut(u64) + Send,
    ) -> Result<u64, String> {
        self.repair_segment(mend, fetched).await
    }

    #[doc(hidden)]
    pub async fn restore(&self) {
        self.resync().await;
    }
}
