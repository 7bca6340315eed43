//! Short ways to make a ledger and to write to it, for a program that embeds the node.
//!
//! That program has the node's keys and disk, so it writes as the node's operator: the rules of access do not bind it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;

use super::options::{NodeOptions, StartError};
use super::{AppendError, Appended, Node, Operation, Transaction, TransactionAppended, Write};
use crate::access::rules::Writer;
use crate::cluster::address::is_unspecified;
use crate::cluster::files::{ClusterFiles, create_cluster};
use crate::codec::hex;
use crate::consensus::PeerAddress;
use crate::keys::names::LEDGER_KEY_FILE;
use crate::limits;

impl NodeOptions {
    /// The default options, with the entries in `directory/data` and the keys in `directory/keys`.
    pub fn in_directory(directory: impl AsRef<Path>) -> Self {
        let directory = directory.as_ref();
        Self {
            data_dir: directory.join("data"),
            key_dir: directory.join("keys"),
            ..Self::default()
        }
    }
}

/// Makes the key directories of a new cluster: one ledger key, and a certificate for each node. The nodes get the ids 1,
/// 2, 3 … in this order, and the ledger gets the first one's `origin`. Does nothing if all of them are members already.
///
/// It waits for the disk. Afterwards, start each node with [`Node::start`].
///
/// # Errors
/// There are too many nodes, two have the same `raft_addr` or `key_dir`, or a directory cannot be written.
pub fn init_cluster(nodes: &[NodeOptions]) -> Result<(), StartError> {
    let refuse = |rule: String| {
        let hint =
            "give each node a new key_dir, and its own raft_addr, such as 10.0.0.1:9001".to_owned();
        Err(StartError::Identity { rule, hint })
    };
    let most = limits::BOOTSTRAP_MEMBERS_MAX;
    let Some(first) = nodes.first().filter(|_| nodes.len() <= most) else {
        return refuse(format!("a cluster begins with 1 to {most} nodes, found {}", nodes.len()));
    };
    let (mut addresses, mut directories) = (BTreeSet::new(), BTreeSet::new());
    let mut existing = Vec::new();
    for NodeOptions { raft_addr, key_dir, .. } in nodes {
        let port = raft_addr.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        if port.is_none_or(|port| port == 0) || is_unspecified(raft_addr) {
            return refuse(format!(
                "other nodes must be able to connect to raft_addr, found `{raft_addr}`"
            ));
        }
        if !addresses.insert(raft_addr) {
            return refuse(format!("two nodes have the raft_addr `{raft_addr}`"));
        }
        if !directories.insert(key_dir) {
            return refuse(format!("two nodes have the key_dir `{}`", key_dir.display()));
        }
        match ClusterFiles::load(key_dir)? {
            Some(files) => existing.push(files.cluster_id),
            None if key_dir.join(LEDGER_KEY_FILE).exists() => {
                return refuse(format!(
                    "`{}` has the keys of a node that ran alone",
                    key_dir.display()
                ));
            }
            None => {}
        }
    }
    if existing.len() == nodes.len() && existing.iter().all(|id| *id == existing[0]) {
        return Ok(());
    }
    // A second cluster with some of these directories would be a second ledger.
    if !existing.is_empty() {
        return Err(StartError::Identity {
            rule: format!(
                "all key directories must be new, or of one cluster; {} of {} are members",
                existing.len(),
                nodes.len()
            ),
            hint: "a node that lost its keys joins with a token: docs/cluster.md".to_owned(),
        });
    }
    let address = |node: &NodeOptions| PeerAddress {
        raft_addr: node.raft_addr.clone(),
        http_addr: node.http_addr.clone(),
    };
    let members: BTreeMap<_, _> = (1..).zip(nodes.iter().map(address)).collect();
    let key_dir = |id: u64| nodes[id as usize - 1].key_dir.clone();
    create_cluster(&members, first.origin.as_deref(), &first.world, key_dir)?;
    Ok(())
}

impl Node {
    /// Appends a version of a key. Returns when a majority of the nodes has it on disk. Any node takes it.
    ///
    /// [`Self::append`] takes a [`Write`] with a condition, metadata or an idempotency key.
    ///
    /// # Errors
    /// After [`AppendError::UnknownOutcome`] the entry may be in the ledger. After any other error it is not.
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Appended, AppendError> {
        self.append_own(Write::put(key, value)).await
    }

    /// Appends a tombstone: the key has no value from now on. Its history stays.
    ///
    /// # Errors
    /// As [`Self::put`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<Appended, AppendError> {
        self.append_own(Write::delete(key)).await
    }

    /// Appends all operations, or none.
    ///
    /// # Errors
    /// As [`Self::put`]. [`AppendError::ConditionFailed`] names the operation whose condition is false.
    pub async fn transact(
        &self,
        operations: impl IntoIterator<Item = Operation>,
    ) -> Result<TransactionAppended, AppendError> {
        let operations = operations.into_iter().collect();
        let (idempotency_key, writer) = (self.retry_key(), self.operator());
        self.append_transaction(Transaction { operations, idempotency_key, writer }).await
    }

    /// This node's operator, as the `writer` of a [`Write`] or a [`Transaction`]. A closed ledger takes its writes, too.
    pub fn operator(&self) -> Writer {
        Writer::Operator(self.inner.consensus.node_id())
    }

    async fn append_own(&self, write: Write) -> Result<Appended, AppendError> {
        let (idempotency_key, writer) = (self.retry_key(), self.operator());
        self.append(Write { idempotency_key, writer, ..write }).await
    }

    /// With an idempotency key, a member repeats a write whose answer was lost with its leader.
    fn retry_key(&self) -> Option<String> {
        (!self.is_alone()).then(|| hex(&self.inner.options.world.random::<16>()))
    }
}
