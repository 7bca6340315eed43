//! Settings: flag > `SCRIBE_*` > `scribe.toml` > default.
//!
//! [`SETTINGS`] lists every setting. The flags, the variables, the check of `scribe.toml` and `scribe check-config`
//! are made from it. [`resolve`] turns the four sources into one [`Config`]; no other code reads the environment or
//! the file.

pub(crate) mod all;
#[cfg(test)]
mod tests;
pub mod units;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use scribe_client::witness::WitnessAddress;

use self::units::UnitError;
use crate::cluster::address::is_unspecified;
use crate::cluster::peer::JoinToken;
use crate::limits;
use crate::store::log::test_segments::TestSegments;

pub use self::all::{Kind, SETTINGS, Setting};

/// Settings file that is read from the working directory without `--config`.
pub const FILE_NAME: &str = "scribe.toml";

/// Longest settings file in bytes. The sample has 7 KiB.
const FILE_LENGTH_MAX: u64 = 1 << 20;

/// Variables that are no settings of a node.
const OTHER_VARIABLES: [&str; 7] = [
    "SCRIBE_SERVER",
    "SCRIBE_CACERT",
    "SCRIBE_OUTPUT",
    "SCRIBE_CONFIG",
    "SCRIBE_TOKEN",
    "SCRIBE_TOKEN_FILE",
    "SCRIBE_UI_DIR",
];

/// A hidden setting: it has no flag, no key in the file and no line in `scribe check-config`.
const TEST_SEGMENT_BYTES: &str = "SCRIBE_TEST_SEGMENT_BYTES";

/// Where a value came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// A command line flag.
    Flag,
    /// An environment variable.
    Environment,
    /// The settings file.
    File(PathBuf),
    /// No source set it.
    Default,
}

/// One setting with its value and its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolved {
    /// Name of the setting.
    pub name: &'static str,
    /// The value as a user would write it.
    pub value: String,
    /// Where the value came from.
    pub source: Source,
}

impl Resolved {
    /// The source in words: `flag --data-dir`, `SCRIBE_DATA_DIR`, `scribe.toml`, `default`.
    pub fn source_text(&self) -> String {
        match (&self.source, find(self.name)) {
            (Source::Flag, Some(setting)) => format!("flag {}", setting.flag()),
            (Source::Environment, Some(setting)) => setting.variable(),
            (Source::File(path), _) => path.display().to_string(),
            _ => "default".to_owned(),
        }
    }
}

/// One line: name, value and source.
impl std::fmt::Display for Resolved {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // A list has one text per line.
        let value = self.value.replace('\n', ", ");
        write!(f, "{:<26} {value:<28} # {}", self.name, self.source_text())
    }
}

/// The settings a node runs with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Where the ledger is stored.
    pub data_dir: PathBuf,
    /// Where the private keys and the last signed tree head are stored.
    pub key_dir: PathBuf,
    /// Where the HTTP API listens.
    pub http_addr: SocketAddr,
    /// Address that clients use for the HTTP API; `None`: `http_addr`.
    pub http_advertise_addr: Option<String>,
    /// Address that other nodes use to reach this node.
    pub raft_addr: String,
    /// Address on which this node listens for other nodes; `None`: `raft_addr`.
    pub raft_listen: Option<String>,
    /// Current addresses of other nodes, by node id.
    pub peers: BTreeMap<u64, String>,
    /// Whether nodes talk to each other without TLS.
    pub raft_plaintext: bool,
    /// Whether other machines may use an open ledger.
    pub insecure: bool,
    /// Whether the node serves the console.
    pub http_console: bool,
    /// Files of the HTTP API's certificate chain and private key; `None`: plain HTTP.
    pub http_tls: Option<(PathBuf, PathBuf)>,
    /// Whether the node makes that certificate itself (`http_tls_cert = "auto"`).
    pub http_tls_auto: bool,
    /// Whether tokens may come unencrypted from other machines.
    pub http_plaintext: bool,
    /// Join token, or the path of a file that holds it.
    pub join: Option<String>,
    /// Whether this node never asks to become a voter.
    pub learner: bool,
    /// The node is not ready while more log entries than this wait to be applied.
    pub ready_lag_max: u64,
    /// Time between two heartbeats of a leader.
    pub heartbeat_interval_ms: u64,
    /// Shortest time between the end of a leader's lease and an election.
    pub election_timeout_min_ms: u64,
    /// Longest such time, and the length of the lease.
    pub election_timeout_max_ms: u64,
    /// Time limit for connecting to another node, for each of its addresses.
    pub peer_connect_ms: u64,
    /// Time limit for another node's answer to a small request.
    pub peer_request_ms: u64,
    /// How long a transfer of entries or segments may make no progress.
    pub peer_progress_ms: u64,
    /// Limit for fetching sealed segments from other nodes; 0: no limit.
    pub snapshot_bytes_per_second: u64,
    /// Name of a new ledger; `None`: made from the key.
    pub origin: Option<String>,
    /// Longest value accepted, in bytes.
    pub value_length_max: usize,
    /// Time between two checkpoints while entries are appended.
    pub publish_interval_ms: u64,
    /// Outside witnesses that cosign checkpoints.
    pub witnesses: Vec<WitnessAddress>,
    /// URL of the ledger's archive.
    pub archive: Option<String>,
    /// URL of the object store, if it is not the provider's own.
    pub archive_endpoint: Option<String>,
    /// How long an entry waits for others at most, until it is sent to the archive.
    pub archive_interval_ms: u64,
    /// Bytes of the log that stay on this disk; `None`: all.
    pub archive_keep_bytes: Option<u64>,
    /// Whether the archive also shows tiles and checkpoint.
    pub archive_tiles: bool,
    /// Whether the archive holds what is signed before it is signed.
    pub archive_first: bool,
    /// The node refuses writes while less disk space than this is free.
    pub disk_reserve_bytes: u64,
    /// Memory for the key index, in bytes.
    pub index_cache_bytes: u64,
    /// Memory for entries read often, in bytes.
    pub entry_cache_bytes: u64,
    /// Bytes the scrubber reads per second; 0: off.
    pub scrub_bytes_per_second: u64,
    /// Log filter.
    pub log: String,
    /// Whether each line of the log is a JSON object.
    pub log_json: bool,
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

/// Why the settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file has a key that does not exist.
    #[error("unknown setting `{key}` in `{}`", path.display())]
    UnknownKey {
        /// Settings file.
        path: PathBuf,
        /// Key found.
        key: String,
        /// Most similar known key.
        closest: &'static str,
    },
    /// A value breaks its setting's rule.
    #[error("invalid `{name}` from {from}: found `{value}`, but {rule}")]
    Invalid {
        /// Setting.
        name: &'static str,
        /// Flag, variable or file it came from.
        from: String,
        /// Text found.
        value: String,
        /// What is allowed.
        rule: String,
    },
    /// The file is not TOML.
    #[error("cannot parse settings file `{}`: {message}", path.display())]
    Syntax {
        /// Settings file.
        path: PathBuf,
        /// Message of the parser.
        message: String,
    },
    /// The file cannot be read.
    #[error("cannot read settings file `{}`: {message}", path.display())]
    Read {
        /// Settings file.
        path: PathBuf,
        /// Message of the system.
        message: String,
    },
    /// Other machines can reach the HTTP address, and nothing is encrypted.
    #[error(
        "an http_addr that other machines reach needs a certificate, found `{found}` without http_tls_cert"
    )]
    Exposed {
        /// Address found.
        found: SocketAddr,
    },
    /// The key directory has no ledger key.
    #[error("no ledger key in `{}`", path.display())]
    NoKeys {
        /// Key directory.
        path: PathBuf,
    },
}

impl ConfigError {
    /// A next step for the user, when there is one.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::UnknownKey { closest, .. } => Some(format!(
                "did you mean `{closest}`? `scribe check-config` lists every setting"
            )),
            Self::Exposed { .. } => Some(
                "--http-tls-cert auto makes one; --http-plaintext if a proxy in front of the node ends TLS".to_owned(),
            ),
            Self::Read { message, .. } if message.contains("UTF-") => Some("save the file as UTF-8".to_owned()),
            Self::NoKeys { .. } => Some("--key-dir names the ledger's key directory".to_owned()),
            _ => None,
        }
    }
}

/// The `http_tls_cert` that the node makes itself.
const AUTO: &str = "auto";

/// Values given on the command line, by setting name.
pub type Flags = BTreeMap<&'static str, String>;

/// Loads the settings from flags, the environment, and `file` or else `./scribe.toml` if it exists.
///
/// # Errors
/// An unknown key, a value that breaks its rule, or an unreadable file.
pub fn load(flags: &Flags, file: Option<&Path>) -> Result<Config, ConfigError> {
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, _)| name.starts_with("SCRIBE_"))
        .collect();
    let named = file.map(Path::to_path_buf);
    let default = Path::new(FILE_NAME);
    match named.or_else(|| default.exists().then(|| default.to_path_buf())) {
        Some(path) => {
            let text = read_file(&path)?;
            resolve(flags, &variables, Some((&path, &text)))
        }
        None => resolve(flags, &variables, None),
    }
}

fn read_file(path: &Path) -> Result<String, ConfigError> {
    crate::world::files::read_text(path, FILE_LENGTH_MAX)
        .map_err(|error| ConfigError::Read { path: path.to_path_buf(), message: error.to_string() })
}

/// The pure part of [`load`]: `variables` has the `SCRIBE_*` variables, `file` a path and its text.
///
/// # Errors
/// As [`load`].
pub fn resolve(
    flags: &Flags,
    variables: &BTreeMap<String, String>,
    file: Option<(&Path, &str)>,
) -> Result<Config, ConfigError> {
    let from_file = match file {
        Some((path, text)) => parse_file(path, text)?,
        None => BTreeMap::new(),
    };
    let mut resolved = Vec::with_capacity(SETTINGS.len());
    for setting in SETTINGS {
        let (value, source) = if let Some(value) = flags.get(setting.name) {
            (value.clone(), Source::Flag)
        } else if let Some(value) = variables.get(&setting.variable()) {
            (value.clone(), Source::Environment)
        } else if let (Some(value), Some((path, _))) = (from_file.get(setting.name), file) {
            (value.clone(), Source::File(path.to_path_buf()))
        } else {
            (setting.default.to_owned(), Source::Default)
        };
        resolved.push(Resolved { name: setting.name, value, source });
    }
    let mut values = Values { resolved };
    let config = Config {
        data_dir: values.path("data_dir")?,
        key_dir: values.path("key_dir")?,
        http_addr: values.socket_address("http_addr")?,
        http_advertise_addr: match values.text("http_advertise_addr") {
            "" => None,
            _ => Some(values.told_address("http_advertise_addr")?),
        },
        raft_addr: values.told_address("raft_addr")?,
        raft_listen: values.optional_address("raft_listen")?,
        peers: values.peers()?,
        raft_plaintext: values.flag("raft_plaintext")?,
        insecure: values.flag("insecure")?,
        http_tls: values.both_paths("http_tls_cert", "http_tls_key")?,
        http_tls_auto: values.text("http_tls_cert") == AUTO,
        http_plaintext: values.flag("http_plaintext")?,
        http_console: values.flag("http_console")?,
        join: values.secret("join"),
        learner: values.flag("learner")?,
        ready_lag_max: values.number("ready_lag_max")?,
        heartbeat_interval_ms: values.number("heartbeat_interval")?,
        election_timeout_min_ms: values.election_timeout_min()?,
        election_timeout_max_ms: values.election_timeout_max()?,
        peer_connect_ms: values.number("peer_connect_timeout")?,
        peer_request_ms: values.number("peer_request_timeout")?,
        peer_progress_ms: values.number("peer_progress_timeout")?,
        snapshot_bytes_per_second: values.number("snapshot_bytes_per_second")?,
        origin: values.origin()?,
        value_length_max: usize::try_from(values.number("value_length_max")?)
            .unwrap_or(limits::VALUE_LENGTH_CEILING),
        publish_interval_ms: values.number("publish_interval")?,
        witnesses: values.witnesses()?,
        archive: values.optional_text("archive"),
        archive_endpoint: values.optional_text("archive_endpoint"),
        archive_interval_ms: values.number("archive_interval")?,
        archive_keep_bytes: values.archive_keep()?,
        archive_tiles: values.flag("archive_tiles")?,
        archive_first: values.flag("archive_first")?,
        disk_reserve_bytes: values.number("disk_reserve")?,
        index_cache_bytes: values.number("index_cache")?,
        entry_cache_bytes: values.number("entry_cache")?,
        scrub_bytes_per_second: values.number("scrub_rate")?,
        log: values.text("log").to_owned(),
        log_json: match values.text("log_format") {
            "text" => false,
            "json" => true,
            _ => return Err(values.invalid("log_format", "it is either `text` or `json`")),
        },
        test_segments: test_segments(variables)?,
        resolved: values.resolved,
        file: file.map(|(path, _)| path.to_path_buf()),
        warnings: unknown_variables(variables),
    };
    Ok(config)
}

impl Config {
    /// Refuses an HTTP address that other machines can reach without encryption, unless a setting allows it: tokens and
    /// values would be readable on the way.
    ///
    /// # Errors
    /// [`ConfigError::Exposed`].
    pub fn check_exposure(&self) -> Result<(), ConfigError> {
        let encrypted = self.http_tls.is_some() || self.http_tls_auto;
        if self.http_addr.ip().is_loopback() || encrypted || self.http_plaintext || self.insecure {
            return Ok(());
        }
        Err(ConfigError::Exposed { found: self.http_addr })
    }
}

impl Config {
    /// Refuses a key directory without a ledger key. A node would make new keys, which do not belong to the ledger.
    ///
    /// # Errors
    /// [`ConfigError::NoKeys`].
    pub fn expect_keys(&self) -> Result<(), ConfigError> {
        if self.key_dir.join(crate::keys::names::LEDGER_KEY_FILE).exists() {
            return Ok(());
        }
        Err(ConfigError::NoKeys { path: self.key_dir.clone() })
    }
}

/// The text that won for each setting. Numbers are replaced by their printed form.
struct Values {
    resolved: Vec<Resolved>,
}

impl Values {
    fn position(&self, name: &str) -> usize {
        // `every_setting_is_used` finds a name that is not in `SETTINGS`.
        self.resolved.iter().position(|value| value.name == name).unwrap_or_default()
    }

    fn text(&self, name: &str) -> &str {
        &self.resolved[self.position(name)].value
    }

    /// A size, or `all`.
    fn archive_keep(&self) -> Result<Option<u64>, ConfigError> {
        let text = self.text("archive_keep");
        if text == "all" {
            return Ok(None);
        }
        if self.text("archive").is_empty() {
            return Err(
                self.invalid("archive_keep", "without `archive` the disk has the only copy")
            );
        }
        let bytes = units::parse_bytes(text);
        bytes.map(Some).map_err(|rule| self.invalid("archive_keep", format!("{rule}, or `all`")))
    }

    fn optional_text(&self, name: &str) -> Option<String> {
        Some(self.text(name).to_owned()).filter(|text| !text.is_empty())
    }

    fn invalid(&self, name: &'static str, rule: impl Into<String>) -> ConfigError {
        let found = &self.resolved[self.position(name)];
        ConfigError::Invalid {
            name,
            from: found.source_text(),
            value: found.value.clone(),
            rule: rule.into(),
        }
    }

    fn path(&self, name: &'static str) -> Result<PathBuf, ConfigError> {
        match self.text(name) {
            "" => Err(self.invalid(name, "a path must not be empty")),
            path => Ok(PathBuf::from(path)),
        }
    }

    /// Two paths that must be set together.
    fn both_paths(
        &self,
        name: &'static str,
        other: &'static str,
    ) -> Result<Option<(PathBuf, PathBuf)>, ConfigError> {
        match (self.text(name), self.text(other)) {
            ("" | AUTO, "") => Ok(None),
            (AUTO, _) => Err(self.invalid(
                other,
                format!("with `{name} = \"{AUTO}\"` the node makes the key itself"),
            )),
            (_, "") => Err(self.invalid(name, format!("it needs `{other}` as well"))),
            ("", _) => Err(self.invalid(other, format!("it needs `{name}` as well"))),
            (path, other) => Ok(Some((PathBuf::from(path), PathBuf::from(other)))),
        }
    }

    fn address(&self, name: &'static str) -> Result<String, ConfigError> {
        let text = self.text(name);
        match text.rsplit_once(':') {
            Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => {
                Ok(text.to_owned())
            }
            _ => Err(self.invalid(name, "an address is a host and a port, like `127.0.0.1:9001`")),
        }
    }

    /// An address that other machines connect to.
    fn told_address(&self, name: &'static str) -> Result<String, ConfigError> {
        let address = self.address(name)?;
        if is_unspecified(&address) {
            let rule = "others cannot connect to \"every address\": name this machine, like `node-1.example.com:9001` (to \
                        listen everywhere, set `raft_listen` or `http_addr`)";
            return Err(self.invalid(name, rule));
        }
        Ok(address)
    }

    /// An address, or `None` when it is empty.
    fn optional_address(&self, name: &'static str) -> Result<Option<String>, ConfigError> {
        match self.text(name) {
            "" => Ok(None),
            _ => self.address(name).map(Some),
        }
    }

    /// A token or a path. `scribe check-config` must not print a token.
    fn secret(&mut self, name: &'static str) -> Option<String> {
        let at = self.position(name);
        let text = self.resolved[at].value.clone();
        if text.is_empty() {
            return None;
        }
        if JoinToken::looks_like(&text) {
            self.resolved[at].value = "(a token)".to_owned();
        }
        Some(text)
    }

    /// A follower must get a heartbeat before it times out. An append takes the place of a heartbeat, so heartbeats
    /// can be two intervals apart, and the Raft core refuses to start with less.
    fn election_timeout_min(&mut self) -> Result<u64, ConfigError> {
        let heartbeat_ms = self.number("heartbeat_interval")?;
        let shortest_ms = self.number("election_timeout_min")?;
        if shortest_ms < 3 * heartbeat_ms {
            let heartbeat = units::format_duration_ms(heartbeat_ms);
            let rule =
                format!("it must be at least three times heartbeat_interval, which is {heartbeat}");
            return Err(self.invalid("election_timeout_min", rule));
        }
        Ok(shortest_ms)
    }

    /// Random timeouts from a range: two followers rarely stand for election at once.
    fn election_timeout_max(&mut self) -> Result<u64, ConfigError> {
        let shortest_ms = self.number("election_timeout_min")?;
        let longest_ms = self.number("election_timeout_max")?;
        if longest_ms <= shortest_ms {
            let shortest = units::format_duration_ms(shortest_ms);
            let rule = format!("it must be more than election_timeout_min, which is {shortest}");
            return Err(self.invalid("election_timeout_max", rule));
        }
        Ok(longest_ms)
    }

    fn socket_address(&self, name: &'static str) -> Result<SocketAddr, ConfigError> {
        let text = self.text(name);
        let numeric = match text.strip_prefix("localhost:") {
            Some(port) => format!("127.0.0.1:{port}"),
            None => text.to_owned(),
        };
        numeric.parse().map_err(|_| {
            self.invalid(
                name,
                "a listening address is an IP address and a port, like `127.0.0.1:8001`",
            )
        })
    }

    fn flag(&self, name: &'static str) -> Result<bool, ConfigError> {
        match self.text(name) {
            "true" | "1" => Ok(true),
            "false" | "0" | "" => Ok(false),
            _ => Err(self.invalid(name, "it is either `true` or `false`")),
        }
    }

    fn origin(&self) -> Result<Option<String>, ConfigError> {
        let text = self.text("origin");
        if text.is_empty() {
            return Ok(None);
        }
        if text.contains(|c: char| c.is_whitespace() || c == '+') {
            return Err(self.invalid("origin", "an origin has no white space and no `+`"));
        }
        Ok(Some(text.to_owned()))
    }

    /// Addresses of other nodes: one `ID=HOST:PORT` per line.
    fn peers(&self) -> Result<BTreeMap<u64, String>, ConfigError> {
        let lines = self.text("peer").lines().map(str::trim);
        lines
            .filter(|line| !line.is_empty())
            .map(|line| {
                let rule = || "a peer is ID=HOST:PORT, such as `2=10.0.0.2:9001`".to_owned();
                let parsed = line.split_once('=').and_then(|(id, address)| {
                    let (id, address) = (id.trim().parse().ok()?, address.trim());
                    let (host, port) = address.rsplit_once(':')?;
                    let port: u16 = port.parse().ok()?;
                    let good = !host.is_empty() && port > 0 && !is_unspecified(address);
                    good.then(|| (id, address.to_owned()))
                });
                parsed.ok_or_else(|| self.invalid("peer", rule()))
            })
            .collect()
    }

    fn witnesses(&self) -> Result<Vec<WitnessAddress>, ConfigError> {
        let mut found: Vec<WitnessAddress> = Vec::new();
        let lines = self.text("witness").lines().map(str::trim);
        for line in lines.filter(|line| !line.is_empty()) {
            let witness: WitnessAddress =
                line.parse().map_err(|rule: String| self.invalid("witness", rule))?;
            // One witness with two entries would count as two.
            if found.iter().any(|other| {
                other.key.name() == witness.key.name()
                    || other.key.public_key() == witness.key.public_key()
            }) {
                let rule = format!(
                    "each witness has a name and a key of its own, `{}` is there twice",
                    witness.key.name()
                );
                return Err(self.invalid("witness", rule));
            }
            found.push(witness);
        }
        if found.len() > limits::WITNESSES_MAX {
            let rule = format!("at most {} witnesses are allowed", limits::WITNESSES_MAX);
            return Err(self.invalid("witness", rule));
        }
        Ok(found)
    }

    /// A number within its setting's range. Replaces the text by its printed form.
    fn number(&mut self, name: &'static str) -> Result<u64, ConfigError> {
        type Parse = fn(&str) -> Result<u64, UnitError>;
        type Print = fn(u64) -> String;
        let at = self.position(name);
        let (parse, print, low, high): (Parse, Print, u64, u64) = match SETTINGS[at].kind {
            Kind::Bytes(low, high) => (units::parse_bytes, units::format_bytes, low, high),
            Kind::Duration(low, high) => {
                (units::parse_duration_ms, units::format_duration_ms, low, high)
            }
            Kind::Count(low, high) => (units::parse_count, |number| number.to_string(), low, high),
            _ => return Err(self.invalid(name, "it is no number")),
        };
        let number = parse(self.text(name)).map_err(|rule| self.invalid(name, rule.to_string()))?;
        if !(low..=high).contains(&number) {
            let rule = format!("allowed is {} to {}", print(low), print(high));
            return Err(self.invalid(name, rule));
        }
        self.resolved[at].value = print(number);
        Ok(number)
    }
}

fn test_segments(
    variables: &BTreeMap<String, String>,
) -> Result<Option<TestSegments>, ConfigError> {
    let Some(text) = variables.get(TEST_SEGMENT_BYTES) else { return Ok(None) };
    let segments = units::parse_bytes(text).ok().and_then(TestSegments::new);
    segments.map(Some).ok_or_else(|| ConfigError::Invalid {
        name: "test_segment_bytes",
        from: TEST_SEGMENT_BYTES.to_owned(),
        value: text.clone(),
        rule: TestSegments::RULE.to_owned(),
    })
}

fn find(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.name == name)
}

fn parse_file(path: &Path, text: &str) -> Result<BTreeMap<&'static str, String>, ConfigError> {
    let table: toml::Table =
        text.parse().map_err(|error: toml::de::Error| ConfigError::Syntax {
            path: path.to_path_buf(),
            message: error.to_string().trim_end().to_owned(),
        })?;
    let mut values = BTreeMap::new();
    for (key, value) in table {
        // No setting is a table. `[http] addr` becomes `http.addr`, whose closest setting is `http_addr`.
        let key = match value.as_table().and_then(|inner| inner.keys().next()) {
            Some(inner) => format!("{key}.{inner}"),
            None => key,
        };
        let setting = find(&key).ok_or_else(|| ConfigError::UnknownKey {
            path: path.to_path_buf(),
            closest: closest(&key, SETTINGS.iter().map(|setting| setting.name)),
            key: key.clone(),
        })?;
        let text = match value {
            toml::Value::String(text) => text,
            toml::Value::Integer(number) => number.to_string(),
            toml::Value::Boolean(flag) => flag.to_string(),
            toml::Value::Array(texts_found) if setting.kind == Kind::List => {
                // Lines separate the texts of a list.
                let texts: Option<Vec<&str>> = texts_found
                    .iter()
                    .map(toml::Value::as_str)
                    .map(|text| text.filter(|text| !text.contains('\n')))
                    .collect();
                match texts {
                    Some(texts) => texts.join("\n"),
                    None => {
                        return Err(ConfigError::Invalid {
                            name: setting.name,
                            from: path.display().to_string(),
                            value: toml::Value::Array(texts_found).to_string(),
                            rule: "it is an array of texts of one line each".to_owned(),
                        });
                    }
                }
            }
            other => {
                return Err(ConfigError::Invalid {
                    name: setting.name,
                    from: path.display().to_string(),
                    value: other.to_string(),
                    rule: "a setting is a text, a whole number or true or false".to_owned(),
                });
            }
        };
        values.insert(setting.name, text);
    }
    Ok(values)
}

/// Only a warning: other programs set `SCRIBE_*` too, such as Kubernetes for a service named `scribe`.
fn unknown_variables(variables: &BTreeMap<String, String>) -> Vec<String> {
    let known: Vec<String> = SETTINGS.iter().map(Setting::variable).collect();
    let mut warnings = Vec::new();
    for name in variables.keys().filter(|name| name.starts_with("SCRIBE_")) {
        if known.contains(name)
            || name == TEST_SEGMENT_BYTES
            || OTHER_VARIABLES.contains(&name.as_str())
        {
            continue;
        }
        let nearest = closest(name, known.iter().map(String::as_str).chain(OTHER_VARIABLES));
        warnings.push(format!("variable `{name}` means nothing to scribe; closest is `{nearest}`"));
    }
    warnings
}

fn closest<'a>(word: &str, candidates: impl Iterator<Item = &'a str>) -> &'a str {
    // Limits the time for a very long key.
    let word: String = word.chars().take(128).collect();
    candidates.min_by_key(|candidate| edit_distance(&word, candidate)).unwrap_or_default()
}

/// Levenshtein distance in bytes, ignoring ASCII case.
fn edit_distance(left: &str, right: &str) -> usize {
    let (left, right) = (left.as_bytes(), right.as_bytes());
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (i, a) in left.iter().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, b) in right.iter().enumerate() {
            let substituted = diagonal + usize::from(!a.eq_ignore_ascii_case(b));
            diagonal = row[j + 1];
            row[j + 1] = substituted.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[right.len()]
}
