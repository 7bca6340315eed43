//! The addresses of a node.

/// Where a node is reached. Replicated with the membership.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerAddress {
    /// Host and port of its Raft listener.
    pub raft_addr: String,
    /// Host and port of its HTTP listener.
    pub http_addr: String,
}

/// Whether the host of `host:port` means "every address of this machine". No other machine can connect to it.
pub fn is_unspecified(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let ip = host.parse::<std::net::IpAddr>();
    host == "0" || ip.is_ok_and(|ip| ip.to_canonical().is_unspecified())
}
