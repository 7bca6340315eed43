//! The table of settings. One row makes a setting's flag, its variable, its key in the file and its field of [`Config`].

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use scribe_client::witness::WitnessAddress;

use super::error::ConfigError;
use super::setting::{Kind, Setting};
use super::values::{Resolved, Values};
use crate::limits;
use crate::store::log::test_segments::TestSegments;

const MIB: u64 = limits::MIB as u64;
const GIB: u64 = 1 << 30;
const HOUR_MS: u64 = 3_600_000;

/// A row has the members of a [`Setting`], then the field of [`Config`] and the method of [`Values`] that reads it. Released
/// programs build a `Config` field by field, so a new setting has no field, but a method.
macro_rules! settings {
    ($(
        $name:literal, $kind:expr, $default:literal, $(tuning = $tuning:ident,)? $help:literal,
        $($(#[$doc:meta])* $field:ident: $type:ty = $read:ident)?;
    )*) => {
        /// All settings, in the order of the sample file.
        pub const SETTINGS: &[Setting] = &[$(Setting {
            name: $name,
            kind: $kind,
            default: $default,
            help: $help,
            is_tuning: false $(|| $tuning)?,
        }),*];

        /// The settings a node runs with.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct Config {
            $($(
                #[doc = concat!("From the setting `", $name, "`.")]
                $(#[$doc])*
                pub $field: $type,
            )?)*
            /// For tests: the size of a new ledger's segments.
            #[doc(hidden)]
            pub test_segments: Option<TestSegments>,
            /// Every setting with its source, in the order of [`SETTINGS`].
            pub resolved: Vec<Resolved>,
            /// The settings file that was read.
            pub file: Option<PathBuf>,
            /// One complete warning for each unknown `SCRIBE_*` variable.
            pub warnings: Vec<String>,
        }

        impl Config {
            pub(super) fn read(mut values: Values) -> Result<Self, ConfigError> {
                values.archive_scrub_ms()?;
                Ok(Self {
                    $($($field: values.$read($name)?,)?)*
                    test_segments: None,
                    resolved: values.resolved,
                    file: None,
                    warnings: Vec::new(),
                })
            }
        }
    };
}

settings! {
    "data_dir", Kind::Path, "./scribe-data",
        "directory that stores the ledger",
        data_dir: PathBuf = path;
    "key_dir", Kind::Path, "./scribe-keys",
        "directory of the private keys and the last signed tree head; keep it out of backups of data_dir",
        key_dir: PathBuf = path;
    "http_addr", Kind::Address, "127.0.0.1:8001",
        "address on which the HTTP API listens",
        http_addr: SocketAddr = socket_address;
    "http_advertise_addr", Kind::Address, "",
        "address that clients use for the HTTP API, told to other nodes; http_addr when empty",
        /// Address that clients use for the HTTP API; `None`: `http_addr`.
        http_advertise_addr: Option<String> = optional_told_address;
    "raft_addr", Kind::Address, "127.0.0.1:9001",
        "address that other nodes use to reach this node: a host name or IP address, and a port",
        raft_addr: String = told_address;
    "raft_listen", Kind::Address, "",
        "address on which this node listens for other nodes, such as 0.0.0.0:9001; raft_addr when empty",
        /// Address on which this node listens for other nodes; `None`: `raft_addr`.
        raft_listen: Option<String> = optional_address;
    "peer", Kind::List, "",
        "new address of another node as `ID=HOST:PORT`, for when all nodes changed address at once; can be repeated",
        peers: BTreeMap<u64, String> = peers;
    "raft_plaintext", Kind::Flag, "false",
        "let nodes talk without TLS: anyone who reaches the port is trusted as a node",
        raft_plaintext: bool = flag;
    "insecure", Kind::Flag, "false",
        "let other machines use an open ledger, too: anyone who reaches http_addr can read and write everything",
        insecure: bool = flag;
    "http_plaintext", Kind::Flag, "false",
        "listen for other machines without TLS, when a proxy in front of the node encrypts",
        http_plaintext: bool = flag;
    "http_console", Kind::Flag, "true",
        "serve the console, a web page to read, write and verify entries, at /ui/",
        http_console: bool = flag;
    "http_tls_cert", Kind::File, "",
        "PEM file with the certificate chain of the HTTP API, or `auto` to make one; plain HTTP when empty",
        /// Whether the node makes that certificate itself (`http_tls_cert = "auto"`).
        http_tls_auto: bool = is_auto;
    "http_tls_key", Kind::File, "",
        "PEM file with the private key of http_tls_cert",
        /// Files of the HTTP API's certificate chain and private key; `None`: plain HTTP.
        http_tls: Option<(PathBuf, PathBuf)> = certificate_and_key;
    "join", Kind::Token, "",
        "join a cluster with this token, or with the token in this file; a node that is a member already ignores it",
        join: Option<String> = secret;
    "learner", Kind::Flag, "false",
        "stay a learner: follow the ledger and serve reads, but never vote",
        learner: bool = flag;
    "ready_lag_max", Kind::Count(1, u64::MAX), "4096", tuning = true,
        "report \"not ready\" while more than this many log entries wait to be applied",
        ready_lag_max: u64 = number;
    "heartbeat_interval", Kind::Duration(10, 60_000), "250ms", tuning = true,
        "time between two heartbeats of a leader",
        heartbeat_interval_ms: u64 = number;
    // An election begins when the leader has been silent for its lease, or for both timeouts if a timer is set.
    // Shorter ones would make elections of the half-second syncs that shared disks have.
    "election_timeout_min", Kind::Duration(20, HOUR_MS), "750ms", tuning = true,
        "shortest time that followers wait after a silent leader's lease before they elect another leader; they wait only if you set this, election_timeout_max or heartbeat_interval",
        election_timeout_min_ms: u64 = election_timeout_min;
    "election_timeout_max", Kind::Duration(20, HOUR_MS), "1500ms", tuning = true,
        "longest such time, and the lease: how long after a heartbeat followers vote for no other leader",
        election_timeout_max_ms: u64 = election_timeout_max;
    "peer_connect_timeout", Kind::Duration(50, 60_000), "2s", tuning = true,
        "time limit for connecting to another node, for each address of its name",
        peer_connect_ms: u64 = number;
    "peer_request_timeout", Kind::Duration(100, 60_000), "2s", tuning = true,
        "time limit for another node's answer to a small request",
        peer_request_ms: u64 = number;
    "peer_progress_timeout", Kind::Duration(1_000, HOUR_MS), "10s", tuning = true,
        "close a connection to another node when a transfer of entries or segments makes no progress for this long",
        peer_progress_ms: u64 = number;
    "snapshot_bytes_per_second", Kind::Bytes(0, u64::MAX), "0B", tuning = true,
        "bytes per second at which a node that is far behind fetches sealed segments; 0 means no limit",
        snapshot_bytes_per_second: u64 = number;
    "origin", Kind::Text, "",
        "name of a new ledger, such as example.com/ledger: the first line of each checkpoint; made from the key when empty",
        /// Name of a new ledger; `None`: made from the key.
        origin: Option<String> = origin;
    "value_length_max", Kind::Bytes(1, limits::VALUE_LENGTH_CEILING as u64), "8MiB",
        "longest value accepted, at most 32MiB",
        value_length_max: usize = length;
    "publish_interval", Kind::Duration(10, HOUR_MS), "1s",
        "time between two checkpoints while entries are appended",
        publish_interval_ms: u64 = number;
    "witness", Kind::List, "",
        "outside witness that cosigns checkpoints, as `<verifier key> <URL>`; can be repeated; the same on every node",
        witnesses: Vec<WitnessAddress> = witnesses;
    "archive", Kind::Text, "",
        "keep the whole ledger in an object store, too, such as s3://BUCKET/FOLDER, gs://…, az://… or file:///FOLDER; the \
         same on every node",
        archive: Option<String> = optional_text;
    "archive_endpoint", Kind::Text, "",
        "URL of a store that speaks S3 and is not Amazon's, such as https://s3.example.com",
        archive_endpoint: Option<String> = optional_text;
    "archive_key_file", Kind::File, "",
        "encrypt the archive under the keys in this file, which `scribe archive keygen` makes; the same on every node",
        archive_key_file: Option<PathBuf> = optional_path;
    "archive_interval", Kind::Duration(1_000, 24 * HOUR_MS), "1m",
        "longest time until a new entry is sent to the archive",
        archive_interval_ms: u64 = number;
    "archive_keep", Kind::Text, "all",
        "size of the log that stays on this disk, such as 100GiB; older entries are read from the archive",
        /// Bytes of the log that stay on this disk; `None`: all.
        archive_keep_bytes: Option<u64> = archive_keep;
    "archive_tiles", Kind::Flag, "true",
        "also keep tiles and checkpoint in the archive, as far as `scribe access public` allows: files for auditors",
        archive_tiles: bool = flag;
    "archive_first", Kind::Flag, "false",
        "sign no checkpoint that the archive does not hold yet: then losing every node breaks no promise",
        archive_first: bool = flag;
    "archive_pack", Kind::Text, "auto",
        "compress new objects of the archive, from format level 6 on: true, false, or auto, which is true unless the \
         archive is encrypted",
        /// Whether the archive's pieces are packed; `None`: unless they are encrypted.
        archive_pack: Option<bool> = flag_or_auto;
    "archive_scrub", Kind::Duration(0, 3_650 * 24 * HOUR_MS), "0s",
        "read and check the whole archive once in this time, such as 90d; 0s turns it off",;
    "pack_files", Kind::Text, "auto",
        "compress older files on this disk, from format level 6 on: true, false, or auto, which leaves out the segments \
         that no archive and no other node could repair",
        /// Whether files are packed; `None`: those that can be repaired.
        pack_files: Option<bool> = flag_or_auto;
    "disk_reserve", Kind::Bytes(0, u64::MAX), "256MiB",
        "refuse writes with status 507 while less disk space than this is free; reads go on",
        disk_reserve_bytes: u64 = number;
    "index_cache", Kind::Bytes(MIB, 64 * GIB), "64MiB", tuning = true,
        "memory for the key index",
        index_cache_bytes: u64 = number;
    "entry_cache", Kind::Bytes(MIB, 64 * GIB), "48MiB", tuning = true,
        "memory for entries read often",
        entry_cache_bytes: u64 = number;
    "scrub_rate", Kind::Bytes(0, u64::MAX), "8MiB", tuning = true,
        "bytes per second that are read and checked in the background to find damage; 0 turns it off",
        scrub_bytes_per_second: u64 = number;
    "erase_rate", Kind::Bytes(0, u64::MAX), "32MiB", tuning = true,
        "plain bytes per second that an erasure rewrites, on this disk and in the archive, or that are packed on this disk; \
         0 means no limit",
        erase_bytes_per_second: u64 = number;
    "erase_interval", Kind::Duration(0, 30 * 24 * HOUR_MS), "0s", tuning = true,
        "least time between two rewrites of files and archive, so that one serves many erasures; each is in force at once",
        erase_interval_ms: u64 = number;
    "log", Kind::Text, "info",
        "what is logged to stderr: error, warn, info, debug, trace, or a filter like info,scribe=debug",
        log: String = any_text;
    "log_format", Kind::Text, "text",
        "format of the log: text, or json for one object per line",
        /// Whether each line of the log is a JSON object.
        log_json: bool = is_json;
}

impl Config {
    /// From the setting `archive_scrub`; zero if it is off.
    pub fn archive_scrub(&self) -> Duration {
        let mut values = Values { settings: SETTINGS, resolved: self.resolved.clone() };
        let is_set = values.resolved.iter().any(|one| one.name == "archive_scrub");
        Duration::from_millis(if is_set { values.archive_scrub_ms().unwrap_or(0) } else { 0 })
    }
}
