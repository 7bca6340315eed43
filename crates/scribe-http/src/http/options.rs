//! Options of the HTTP API.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::server::tls::HttpTls;
use crate::limits;

/// How to serve the API.
#[derive(Debug, Clone)]
pub struct HttpOptions {
    /// Address to listen at; port 0 takes a free one.
    pub addr: SocketAddr,
    /// Longest value in bytes, from the node's settings: longer ones are refused before they are read.
    pub value_length_max: usize,
    /// Address of this node for other nodes, for `/v1/cluster`.
    pub raft_addr: String,
    /// Address of this node for clients, for `/v1/cluster`; empty means the bound one.
    pub http_addr: String,
    /// Whether clients may call this node by any name, as with `--insecure`.
    pub any_host: bool,
    /// Whether the node serves its console, the web page.
    pub console: bool,
    /// The node's key directory. The operators' socket is in it; without a directory, none is opened.
    pub key_dir: Option<PathBuf>,
    /// The server's certificate; plain HTTP without one.
    pub tls: Option<Arc<HttpTls>>,
    /// When the certificate for other nodes expires, in milliseconds since 1970, for `/metrics`; 0 without one.
    pub node_certificate_expires_ms: Arc<AtomicU64>,
    /// Absolute path of the data directory, for `/v1/diagnosis`.
    pub data_dir: PathBuf,
    /// The node's settings as text, for `/v1/diagnosis`.
    pub settings: String,
    /// Returns the newest lines of the log, for `/v1/diagnosis`.
    pub log_tail: fn() -> String,
}

impl Default for HttpOptions {
    fn default() -> HttpOptions {
        HttpOptions {
            addr: SocketAddr::from((Ipv4Addr::LOCALHOST, 8_001)),
            value_length_max: limits::VALUE_LENGTH_DEFAULT_MAX,
            raft_addr: String::new(),
            http_addr: String::new(),
            any_host: false,
            console: true,
            key_dir: None,
            tls: None,
            node_certificate_expires_ms: Arc::default(),
            data_dir: PathBuf::new(),
            settings: String::new(),
            log_tail: String::new,
        }
    }
}
