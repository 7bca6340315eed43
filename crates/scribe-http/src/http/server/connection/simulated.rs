//! The server of the simulation: as [`super::serve`], without sockets.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::{Connections, Instant, Peer, SWEEP_INTERVAL_MS, drive, elapsed_ms, spawn};
use crate::http::{HttpOptions, Server};
use crate::node::Node;

/// Serves connections in memory until the channel closes. `true` marks an operator's connection.
pub async fn serve_in_memory(
    mut accepted: mpsc::UnboundedReceiver<(tokio::io::DuplexStream, bool)>,
    node: Node,
) {
    let server = Server::new(node, HttpOptions::default());
    let (started, connections) = (Instant::now(), Arc::new(Connections::default()));
    let mut sweep = tokio::time::interval(Duration::from_millis(SWEEP_INTERVAL_MS));
    loop {
        tokio::select! {
            _ = sweep.tick() => connections.sweep(elapsed_ms(started), &server),
            next = accepted.recv() => {
                let Some((stream, is_operator)) = next else { return };
                let watch = connections.watch(match is_operator {
                    true => Peer::Operator { uid: 0 },
                    false => Peer::Address(std::net::Ipv4Addr::LOCALHOST.into()),
                });
                spawn(drive(stream, server.clone(), watch, Arc::clone(&connections)));
            }
        }
    }
}
