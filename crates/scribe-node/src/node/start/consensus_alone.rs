//! Starts a [`ConsensusNode`] without a `Node` around it.

use std::sync::Arc;

use super::{listen_error, open, open_port};
use crate::cluster::files::ClusterFiles;
use crate::cluster::peer::{ConnectionPool, Server};
use crate::consensus::{ConsensusNode, Transport};
use crate::node::options::{NodeOptions, StartError};
use crate::store::view::index::IndexKind;
use crate::world::disk::real::RealDisk;

impl ConsensusNode {
    /// Opens the data directory, and listens for peers at `raft_addr`. The node's id and its certificate come from the key
    /// directory, which [`init_cluster`](crate::node::init_cluster) makes. A new group then needs [`Self::initialize`].
    ///
    /// # Errors
    /// The key directory is not a member's, a directory cannot be used, or the address cannot be bound.
    pub async fn start(mut options: NodeOptions) -> Result<Self, StartError> {
        let files = ClusterFiles::load(&options.key_dir)?.ok_or_else(|| StartError::Identity {
            rule: format!("`{}` is not the key directory of a member", options.key_dir.display()),
            hint: "pass the options of all nodes to `init_cluster` first".to_owned(),
        })?;
        let port = open_port(&mut options, &files).await?;
        let opened = open(&options, Arc::new(RealDisk), IndexKind::Fjall, Some(files)).await?;
        let pool = ConnectionPool::new(port.options.clone());
        let transport = Transport::new(Some(pool), options.raft_addr.clone());
        let store = opened.store.clone();
        let node = Self::over_store(opened.node_id, store, options.consensus, transport).await;
        let node = node.inspect_err(|_| opened.store.shutdown())?;
        let (handler, floors) = (Arc::new(node.clone()), node.floor_exchange());
        match Server::start(port.listener, port.options, handler, floors) {
            Ok(server) => node.own(server).await,
            Err(error) => {
                let _ = node.shutdown().await;
                opened.store.shutdown();
                return Err(listen_error(&options.raft_addr, &error));
            }
        }
        Ok(node)
    }
}
