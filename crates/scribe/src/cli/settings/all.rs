//! The table of settings. One row makes a setting's flag, its variable, its key in the file and its field of [`Config`].

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use scribe_client::witness::WitnessAddress;

use super::error::ConfigError;
use super::setting::{Kind, Setting};
use super::values::{Resolved, Values};
use crate::limits;
use crate::store::log::test_segments::TestSegments;
use scribe_store::ledger::level::FormatLevel;

const MIB: u64 = limits::MIB as u64;
const GIB: u64 = 1 << 30;
const HOUR_MS: u64 = 3_600_000;

/// A row has the members of a [`Setting`], then the field of [`Config`] and the method of [`Values`] that reads it.
macro_rules! settings {
    ($(
        $name:literal, $kind:expr, $default:literal, $(tuning = $tuning:ident,)? $help:literal,
        $($(#[$doc:meta])* $field:ident: $type:ty = $read:ident)?;
    )*) => {
        /// All settings, in the order of the sample file.
        pub(crate) const SETTINGS: &[Setting] = &[$(Setting {
            name: $name,
            kind: $kind,
            default: $default,
            help: $help,
            is_tuning: false $(|| $tuning)?,
        }),*];

        /// The settings a node runs with.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub(crate) struct Config {
            $($(
                #[doc = concat!("From the setting `", $name, "`.")]
                $(#[$doc])*
                pub $field: $type,
            )?)*
            /// For tests: the size of a new ledger's segments.
            pub test_segments: Option<TestSegments>,
            pub first_level: FormatLevel,
            /// Every setting with its source, in the order of [`SETTINGS`].
            pub resolved: Vec<Resolved>,
            /// The settings file that was read.
            pub file: Option<PathBuf>,
            /// One complete warning for each unknown `SCRIBE_*` variable.
            pub warnings: Vec<String>,
        }

        impl Config {
            pub(super) fn read(mut values: Values) -> Result<Self, ConfigError> {
                Ok(Self {
                    $($($field: values.$read($name)?,)?)*
                    test_segments: None,
                    first_level: FormatLevel::NEW_LEDGER,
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
        "directory that stores the private keys and the last signed checkpoint; back it up separately from the data directory",
        key_dir: PathBuf = path;
    "http_addr", Kind::Address, "127.0.0.1:8001",
        "address on which the HTTP API listens",
        http_addr: SocketAddr = socket_address;
    "http_advertise_addr", Kind::Address, "",
        "address at which clients reach the HTTP API, as advertised to other nodes; defaults to http_addr",
        /// Address that clients use for the HTTP API; `None`: `http_addr`.
        http_advertise_addr: Option<String> = optional_told_address;
    "raft_addr", Kind::Address, "127.0.0.1:9001",
        "address that other nodes use to reach this node: a host name or IP address, and a port",
        raft_addr: String = told_address;
    "raft_listen", Kind::Address, "",
        "address on which this node listens for other nodes, such as 0.0.0.0:9001; defaults to raft_addr",
        /// Address on which this node listens for other nodes; `None`: `raft_addr`.
        raft_listen: Option<String> = optional_address;
    "peer", Kind::List, "",
        "new address of another node as `ID=HOST:PORT`, needed if all nodes have changed address at once; can be repeated",
        peers: BTreeMap<u64, String> = peers;
    "raft_plaintext", Kind::Flag, "false",
        "disable TLS between nodes; anyone who can reach the port is trusted as a node",
        raft_plaintext: bool = flag;
    "insecure", Kind::Flag, "false",
        "accept remote clients while authentication is disabled; anyone who can reach http_addr can read and write everything",
        insecure: bool = flag;
    "http_plaintext", Kind::Flag, "false",
        "accept remote connections without TLS, for use behind a proxy that terminates TLS",
        http_plaintext: bool = flag;
    "http_console", Kind::Flag, "true",
        "serve the web console at /ui/, for reading, writing and verifying entries",
        http_console: bool = flag;
    "http_tls_cert", Kind::File, "",
        "PEM file with the certificate chain of the HTTP API, or `auto` to generate one; if empty, the node serves plain HTTP",
        /// Whether the node makes that certificate itself (`http_tls_cert = "auto"`).
        http_tls_auto: bool = is_auto;
    "http_tls_key", Kind::File, "",
        "PEM file with the private key of http_tls_cert",
        /// Files of the HTTP API's certificate chain and private key; `None`: plain HTTP.
        http_tls: Option<(PathBuf, PathBuf)> = certificate_and_key;
    "join", Kind::Token, "",
        "join a cluster with this token, or with the token in this file; ignored if the node is already a member",
        join: Option<String> = secret;
    "learner", Kind::Flag, "false",
        "remain a learner: replicate the ledger and serve reads, but never vote",
        learner: bool = flag;
    "ready_lag_max", Kind::Count(1, u64::MAX), "4096", tuning = true,
        "report \"not ready\" while more than this many log entries are waiting to be applied",
        ready_lag_max: u64 = number;
    "heartbeat_interval", Kind::Duration(10, 60_000), "250ms", tuning = true,
        "interval between the leader's heartbeats",
        heartbeat_interval_ms: u64 = number;
    // Heartbeats can be 450 ms apart, so a shorter lease would leave little space for a round trip of 300 ms.
    "election_timeout_min", Kind::Duration(20, HOUR_MS), "750ms", tuning = true,
        "time that an election may take before another one begins; it doubles after a failure",
        election_timeout_min_ms: u64 = election_timeout_min;
    "election_timeout_max", Kind::Duration(20, HOUR_MS), "1s", tuning = true,
        "length of the lease: how long followers wait for an unresponsive leader before they elect another",
        election_timeout_max_ms: u64 = election_timeout_max;
    "peer_connect_timeout", Kind::Duration(50, 60_000), "2s", tuning = true,
        "timeout for connecting to another node, per address that its host name resolves to",
        peer_connect_ms: u64 = number;
    "peer_request_timeout", Kind::Duration(100, 60_000), "2s", tuning = true,
        "timeout for another node's response to a small request",
        peer_request_ms: u64 = number;
    "peer_progress_timeout", Kind::Duration(1_000, HOUR_MS), "10s", tuning = true,
        "close a connection to another node when a transfer of entries or segments makes no progress for this long",
        peer_progress_ms: u64 = number;
    "snapshot_bytes_per_second", Kind::Bytes(0, u64::MAX), "0B", tuning = true,
        "bytes per second at which a node that is far behind fetches sealed segments; 0 means no limit",
        snapshot_bytes_per_second: u64 = number;
    "origin", Kind::Text, "",
        "name of a new ledger, such as example.com/ledger, which appears in every checkpoint; derived from the ledger's public key if empty",
        /// Name of a new ledger; `None`: made from the key.
        origin: Option<String> = origin;
    "value_length_max", Kind::Bytes(1, limits::VALUE_LENGTH_CEILING as u64), "8MiB",
        "maximum size of a value, up to 32MiB",
        value_length_max: usize = length;
    "publish_interval", Kind::Duration(10, HOUR_MS), "1s",
        "interval between checkpoints while entries are being appended",
        publish_interval_ms: u64 = number;
    "witness", Kind::List, "",
        "external witness that cosigns checkpoints, as `<verifier key> <URL>`; can be repeated; must be the same on every node",
        witnesses: Vec<WitnessAddress> = witnesses;
    "archive", Kind::Text, "",
        "also keep the entire ledger in an object store, such as s3://BUCKET/FOLDER, gs://…, az://… or file:///FOLDER; \
         must be the same on every node; `none` ends the use of an archive",
        archive: Option<String> = archive;
    "archive_endpoint", Kind::Text, "",
        "URL of an S3-compatible store other than Amazon S3, such as https://s3.example.com",
        archive_endpoint: Option<String> = optional_text;
    "archive_key_file", Kind::File, "",
        "encrypt the archive with the keys in this file, created by `scribe archive keygen`; must be the same on every node",
        archive_key_file: Option<PathBuf> = optional_path;
    "archive_interval", Kind::Duration(1_000, 24 * HOUR_MS), "10s",
        "maximum delay before a new entry is sent to the archive",
        archive_interval_ms: u64 = number;
    "archive_keep", Kind::Text, "all",
        "amount of the log to keep on the local disk, such as 100GiB; older entries are read from the archive",
        /// Bytes of the log that stay on this disk; `None`: all.
        archive_keep_bytes: Option<u64> = archive_keep;
    "archive_tiles", Kind::Flag, "auto",
        "also store tiles and the checkpoint in the archive for auditors, to the extent that `scribe access public` allows: \
         true, false, or auto, which leaves key names out of an encrypted archive",
        /// `None` for `auto`.
        archive_tiles: Option<bool> = flag_or_auto;
    "archive_first", Kind::Flag, "false",
        "sign a checkpoint only after its entries are archived, so that no signed entry is lost even if every node is",
        archive_first: bool = flag;
    "archive_pack", Kind::Text, "auto",
        "compress new archive objects (requires format level 6): true, false, or auto, which compresses unless the \
         archive is encrypted",
        /// Whether the archive's pieces are compressed; `None`: unless they are encrypted.
        archive_pack: Option<bool> = flag_or_auto;
    "archive_scrub", Kind::Duration(0, 3_650 * 24 * HOUR_MS), "0s",
        "read and check the whole archive once per this period, such as 90d; 0s disables the check",
        archive_scrub_ms: u64 = archive_scrub_ms;
    "pack_files", Kind::Text, "auto",
        "compress older files on the local disk (requires format level 6): true, false, or auto, which skips segments \
         that could not be repaired from an archive or another node",
        /// Whether files are compressed; `None`: those that can be repaired.
        pack_files: Option<bool> = flag_or_auto;
    "query_columns", Kind::Text, "auto",
        "keep columns of sealed segments, which make queries much faster: true, false, or auto, which drops those of \
         evicted segments if the archive is encrypted",
        /// `None` for `auto`.
        query_columns: Option<bool> = flag_or_auto;
    "disk_reserve", Kind::Bytes(0, u64::MAX), "256MiB",
        "reject writes with status 507 while free disk space is below this amount; reads are not affected",
        disk_reserve_bytes: u64 = number;
    "index_cache", Kind::Bytes(MIB, 64 * GIB), "64MiB", tuning = true,
        "memory for the key index",
        index_cache_bytes: u64 = number;
    "entry_cache", Kind::Bytes(MIB, 64 * GIB), "48MiB", tuning = true,
        "memory for caching frequently read entries",
        entry_cache_bytes: u64 = number;
    "scrub_rate", Kind::Bytes(0, u64::MAX), "8MiB", tuning = true,
        "bytes per second that are read and checked in the background to detect corruption; 0 disables the check",
        scrub_bytes_per_second: u64 = number;
    "erase_rate", Kind::Bytes(0, u64::MAX), "32MiB", tuning = true,
        "uncompressed bytes per second that erasures rewrite, locally and in the archive, or that are compressed locally; \
         0 means no limit",
        erase_bytes_per_second: u64 = number;
    "erase_interval", Kind::Duration(0, 30 * 24 * HOUR_MS), "0s", tuning = true,
        "minimum interval between rewrites of files and the archive, to batch erasures; each erasure still takes effect immediately",
        erase_interval_ms: u64 = number;
    "log", Kind::Text, "info",
        "log level for stderr: error, warn, info, debug, trace, or a filter such as info,scribe=debug",
        log: String = any_text;
    "log_format", Kind::Text, "text",
        "format of log messages: text, or json for one object per line",
        /// Whether each line of the log is a JSON object.
        log_json: bool = is_json;
}
