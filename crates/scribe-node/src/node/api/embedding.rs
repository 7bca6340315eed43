//! Short ways to make a ledger, for a program that embeds the node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::cluster::address::is_unspecified;
use crate::cluster::files::{ClusterFiles, create_cluster};
use crate::consensus::PeerAddress;
use crate::keys::names::LEDGER_KEY_FILE;
use crate::limits;
use crate::node::options::{NodeOptions, StartError};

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
/// It waits for the disk. Afterwards, start each node with [`Node::start`](crate::node::Node::start).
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
