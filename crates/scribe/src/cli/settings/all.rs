//! The table of settings.

use crate::limits;

/// What a setting's text means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A directory, relative to the working directory.
    Path,
    /// A file, relative to the working directory.
    File,
    /// An address `host:port`.
    Address,
    /// Any text.
    Text,
    /// A join token, or the path of a file with one.
    Token,
    /// `true` or `false`.
    Flag,
    /// A size such as `64MiB`, and the smallest and largest allowed.
    Bytes(u64, u64),
    /// A duration such as `50ms`, and the shortest and longest allowed, in milliseconds.
    Duration(u64, u64),
    /// A whole number, and the smallest and largest allowed.
    Count(u64, u64),
    /// Several texts: an array in the file, a flag for each, lines in a variable.
    List,
}

/// One setting.
#[derive(Debug, Clone, Copy)]
pub struct Setting {
    /// Key in `scribe.toml`, such as `data_dir`.
    pub name: &'static str,
    /// What its text means.
    pub kind: Kind,
    /// Default, as a user would write it; empty when there is none.
    pub default: &'static str,
    /// The help text. It begins in lower case.
    pub help: &'static str,
}

impl Setting {
    /// The command line flag that sets it: `--data-dir` for `data_dir`.
    pub fn flag(&self) -> String {
        format!("--{}", self.name.replace('_', "-"))
    }

    /// The environment variable that sets it: `SCRIBE_DATA_DIR` for `data_dir`.
    pub fn variable(&self) -> String {
        format!("SCRIBE_{}", self.name.to_ascii_uppercase())
    }
}

const MIB: u64 = limits::MIB as u64;
const GIB: u64 = 1 << 30;
const HOUR_MS: u64 = 3_600_000;

const fn setting(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    help: &'static str,
) -> Setting {
    Setting { name, kind, default, help }
}

/// All settings, in the order of the sample file.
pub const SETTINGS: &[Setting] = &[
    setting("data_dir", Kind::Path, "./scribe-data", "directory that stores the ledger"),
    setting(
        "key_dir",
        Kind::Path,
        "./scribe-keys",
        "directory of the private keys and the last signed tree head; keep it out of backups of data_dir",
    ),
    setting("http_addr", Kind::Address, "127.0.0.1:8001", "address on which the HTTP API listens"),
    setting(
        "http_advertise_addr",
        Kind::Address,
        "",
        "address that clients use for the HTTP API, told to other nodes; http_addr when empty",
    ),
    setting(
        "raft_addr",
        Kind::Address,
        "127.0.0.1:9001",
        "address that other nodes use to reach this node: a host name or IP address, and a port",
    ),
    setting(
        "raft_listen",
        Kind::Address,
        "",
        "address on which this node listens for other nodes, such as 0.0.0.0:9001; raft_addr when empty",
    ),
    setting(
        "peer",
        Kind::List,
        "",
        "new address of another node as `ID=HOST:PORT`, for when all nodes changed address at once; can be repeated",
    ),
    setting(
        "raft_plaintext",
        Kind::Flag,
        "false",
        "let nodes talk without TLS: anyone who reaches the port is trusted as a node",
    ),
    setting(
        "insecure",
        Kind::Flag,
        "false",
        "let other machines use an open ledger, too: anyone who reaches http_addr can read and write everything",
    ),
    setting(
        "http_plaintext",
        Kind::Flag,
        "false",
        "listen for other machines without TLS, when a proxy in front of the node encrypts",
    ),
    setting(
        "http_console",
        Kind::Flag,
        "true",
        "serve the console, a web page to read, write and verify entries, at /ui/",
    ),
    setting(
        "http_tls_cert",
        Kind::File,
        "",
        "PEM file with the certificate chain of the HTTP API, or `auto` to make one; plain HTTP when empty",
    ),
    setting("http_tls_key", Kind::File, "", "PEM file with the private key of http_tls_cert"),
    setting(
        "join",
        Kind::Token,
        "",
        "join a cluster with this token, or with the token in this file; a node that is a member already ignores it",
    ),
    setting(
        "learner",
        Kind::Flag,
        "false",
        "stay a learner: follow the ledger and serve reads, but never vote",
    ),
    setting(
        "ready_lag_max",
        Kind::Count(1, u64::MAX),
        "4096",
        "report \"not ready\" while more than this many log entries wait to be applied",
    ),
    setting(
        "heartbeat_interval",
        Kind::Duration(10, 60_000),
        "250ms",
        "time between two heartbeats of a leader",
    ),
    setting(
        "election_timeout_min",
        Kind::Duration(20, HOUR_MS),
        // openraft waits the longer timeout after the leader's last message, then a time drawn between both: 2.25 to 3 s
        // here. Shorter ones would make elections of the half-second syncs that shared disks have.
        "750ms",
        "shortest time that followers wait after a silent leader's lease before they elect another leader",
    ),
    setting(
        "election_timeout_max",
        Kind::Duration(20, HOUR_MS),
        "1500ms",
        "longest such time, and the lease: how long after a heartbeat followers vote for no other leader",
    ),
    setting(
        "peer_connect_timeout",
        Kind::Duration(50, 60_000),
        "2s",
        "time limit for connecting to another node, for each address of its name",
    ),
    setting(
        "peer_request_timeout",
        Kind::Duration(100, 60_000),
        "2s",
        "time limit for another node's answer to a small request",
    ),
    setting(
        "peer_progress_timeout",
        Kind::Duration(1_000, HOUR_MS),
        "10s",
        "close a connection to another node when a transfer of entries or segments makes no progress for this long",
    ),
    setting(
        "snapshot_bytes_per_second",
        Kind::Bytes(0, u64::MAX),
        "0B",
        "bytes per second at which a node that is far behind fetches sealed segments; 0 means no limit",
    ),
    setting(
        "origin",
        Kind::Text,
        "",
        "name of a new ledger, such as example.com/ledger: the first line of each checkpoint; made from the key when empty",
    ),
    setting(
        "value_length_max",
        Kind::Bytes(1, limits::VALUE_LENGTH_CEILING as u64),
        "8MiB",
        "longest value accepted, at most 32MiB",
    ),
    setting(
        "publish_interval",
        Kind::Duration(10, HOUR_MS),
        "1s",
        "time between two checkpoints while entries are appended",
    ),
    setting(
        "witness",
        Kind::List,
        "",
        "outside witness that cosigns checkpoints, as `<verifier key> <URL>`; can be repeated; the same on every node",
    ),
    setting(
        "archive",
        Kind::Text,
        "",
        "keep the whole ledger in an object store, too, such as s3://BUCKET/FOLDER, gs://…, az://… or file:///FOLDER; the \
         same on every node",
    ),
    setting(
        "archive_endpoint",
        Kind::Text,
        "",
        "URL of a store that speaks S3 and is not Amazon's, such as https://s3.example.com",
    ),
    setting(
        "archive_interval",
        Kind::Duration(1_000, 24 * HOUR_MS),
        "1m",
        "longest time until a new entry is sent to the archive",
    ),
    setting(
        "archive_keep",
        Kind::Text,
        "all",
        "size of the log that stays on this disk, such as 100GiB; older entries are read from the archive",
    ),
    setting(
        "archive_tiles",
        Kind::Flag,
        "true",
        "also keep tiles and checkpoint in the archive, as far as `scribe access public` allows: files for auditors",
    ),
    setting(
        "archive_first",
        Kind::Flag,
        "false",
        "sign no checkpoint that the archive does not hold yet: then losing every node breaks no promise",
    ),
    setting(
        "disk_reserve",
        Kind::Bytes(0, u64::MAX),
        "256MiB",
        "refuse writes with status 507 while less disk space than this is free; reads go on",
    ),
    setting("index_cache", Kind::Bytes(MIB, 64 * GIB), "64MiB", "memory for the key index"),
    setting("entry_cache", Kind::Bytes(MIB, 64 * GIB), "48MiB", "memory for entries read often"),
    setting(
        "scrub_rate",
        Kind::Bytes(0, u64::MAX),
        "8MiB",
        "bytes per second that are read and checked in the background to find damage; 0 turns it off",
    ),
    setting(
        "log",
        Kind::Text,
        "info",
        "what is logged to stderr: error, warn, info, debug, trace, or a filter like info,scribe=debug",
    ),
    setting(
        "log_format",
        Kind::Text,
        "text",
        "format of the log: text, or json for one object per line",
    ),
];
