//! Flags shared by several commands.

use std::ffi::{OsStr, OsString};
use std::net::ToSocketAddrs as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use scribe_client::Token;
use scribe_client::token::without_tokens;
use scribe_client::wire::At;
use scribe_http::http::server::operators::{SOCKET_FILE, short_path};

use super::output::{Failure, Format, Output, shell_word};
use super::settings::{self, Config, Flags, Kind, SETTINGS};
use crate::cluster::files::ClusterFiles;
use crate::world::files;

const SERVER_DEFAULT: &str = "http://127.0.0.1:8001";

/// Longest `--cacert` file in bytes. A system's whole store has 200 KiB.
const CA_LENGTH_MAX: u64 = 1 << 20;

/// Begins a `--server` that is the path of a node's `operator.sock`.
pub(crate) const SOCKET_SCHEME: &str = "unix:";

const LOCAL_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct SettingArgs {
    pub(crate) flags: Flags,
    file: Option<PathBuf>,
}

impl SettingArgs {
    pub(crate) fn load(&self) -> Result<Config, Failure> {
        Ok(settings::load(&self.flags, self.file.as_deref())?)
    }
}

impl Args for SettingArgs {
    fn augment_args(mut command: Command) -> Command {
        command = command.arg(
            Arg::new("config")
                .long("config")
                .value_name("FILE")
                .env("SCRIBE_CONFIG")
                .hide_env_values(true)
                .value_parser(clap::value_parser!(PathBuf))
                .help("Read settings from this file [default: ./scribe.toml if it exists]"),
        );
        for setting in SETTINGS {
            let default = match (setting.kind, setting.default) {
                (Kind::Flag, "true" | "false") | (_, "") => String::new(),
                (_, default) => format!(" [default: {default}]"),
            };
            let mut arg = Arg::new(setting.name)
                .long(setting.name.replace('_', "-"))
                .action(ArgAction::Set)
                .hide_short_help(setting.is_tuning)
                .help(format!("{}{default}", capitalized(setting.help)));
            arg = match setting.kind {
                Kind::Flag => arg
                    .num_args(0..=1)
                    .require_equals(true)
                    .default_missing_value("true")
                    .value_name("true|false"),
                Kind::Path => arg.value_name("DIR"),
                Kind::File => arg.value_name("FILE"),
                Kind::Address => arg.value_name("ADDRESS"),
                Kind::Text => arg.value_name("TEXT"),
                Kind::Token => arg.value_name("TOKEN|FILE"),
                Kind::Bytes(..) => arg.value_name("SIZE"),
                Kind::Duration(..) => arg.value_name("DURATION"),
                Kind::Count(..) => arg.value_name("N"),
                Kind::List => arg.value_name("TEXT").action(ArgAction::Append),
            };
            command = command.arg(arg);
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut settings = SettingArgs::default();
        settings.update_from_arg_matches(matches)?;
        Ok(settings)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.file = matches.get_one::<PathBuf>("config").cloned();
        for setting in SETTINGS {
            if let Some(values) = matches.get_many::<String>(setting.name) {
                let values: Vec<&str> = values.map(String::as_str).collect();
                // Only a list has several values.
                self.flags.insert(setting.name, values.join("\n"));
            }
        }
        Ok(())
    }
}

#[derive(Debug, Args)]
pub(crate) struct DirectoryArgs {
    /// Data directory of a stopped node, such as ./scribe-data
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<String>,
    /// Key directory of that node [default: ./scribe-keys]
    #[arg(long, value_name = "DIR", requires = "data_dir")]
    key_dir: Option<String>,
    /// Read settings from this file [default: ./scribe.toml if it exists]
    #[arg(long, value_name = "FILE", env = "SCRIBE_CONFIG", hide_env_values = true)]
    config: Option<PathBuf>,
}

impl DirectoryArgs {
    pub(crate) fn load(&self) -> Result<Config, Failure> {
        self.load_with(&None)
    }

    /// As [`Self::load`], with another place for the setting `archive`.
    pub(crate) fn load_with_archive(&self, url: &str) -> Result<Config, Failure> {
        self.load_with(&Some(url.to_owned()))
    }

    fn load_with(&self, archive: &Option<String>) -> Result<Config, Failure> {
        let named =
            [("data_dir", &self.data_dir), ("key_dir", &self.key_dir), ("archive", archive)];
        let flags =
            named.into_iter().filter_map(|(name, value)| Some((name, value.clone()?))).collect();
        Ok(settings::load(&flags, self.config.as_deref())?)
    }
}

/// Refuses a member's directories: only the cluster may change what its ledger holds.
pub(crate) fn expect_no_member(config: &Config, hint: &str) -> Result<(), Failure> {
    match ClusterFiles::load(&config.key_dir)? {
        None => Ok(()),
        Some(files) => Err(Failure::user(format!(
            "`{}` is the key directory of node {}, a member of a cluster",
            config.key_dir.display(),
            files.node_id
        ))
        .hint(hint)),
    }
}

fn capitalized(text: &str) -> String {
    let mut characters = text.chars();
    characters.next().map_or_default(|first| first.to_uppercase().chain(characters).collect())
}

#[derive(Debug, Args)]
pub(crate) struct OutputArgs {
    /// Output format for stdout
    #[arg(long, value_name = "FORMAT", env = "SCRIBE_OUTPUT", default_value = "text")]
    #[arg(hide_env_values = true)]
    pub(crate) output: Format,
}

#[derive(Debug, Args)]
pub(crate) struct ClientArgs {
    /// URL of the node (in a cluster, any node), or unix:KEY_DIR/operator.sock to connect as its operator
    #[arg(long, value_name = "URL", env = "SCRIBE_SERVER", default_value = SERVER_DEFAULT)]
    #[arg(hide_env_values = true)]
    pub(crate) server: String,
    #[command(flatten)]
    pub(crate) trust: TrustArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct TrustArgs {
    /// PEM file with the CA certificates to trust for https:// URLs [default: the system's]
    #[arg(long, value_name = "FILE", env = "SCRIBE_CACERT", hide_env_values = true)]
    pub(crate) cacert: Option<PathBuf>,
    /// File with the token or JWT to send, reread every minute [default: the variable SCRIBE_TOKEN, or the token in the URL]
    #[arg(long, value_name = "FILE", env = "SCRIBE_TOKEN_FILE", hide_env_values = true)]
    token_file: Option<PathBuf>,
}

/// The variable with a token. There is no such flag: other users of the machine see the arguments of a process.
const TOKEN_VARIABLE: &str = "SCRIBE_TOKEN";
/// The variable with the principal to act as, if a JWT matches several.
const PRINCIPAL_VARIABLE: &str = "SCRIBE_PRINCIPAL";
/// A file may hold the token in a URL or among headers.
const TOKEN_FILE_LENGTH_MAX: u64 = 64 << 10;

impl TrustArgs {
    /// Whether a token that the node refuses can still be replaced while the command runs.
    pub(crate) fn has_token_file(&self) -> bool {
        self.token_file.is_some()
    }

    fn token(&self) -> Result<Option<Token>, Failure> {
        let (text, source) = match &self.token_file {
            Some(path) => {
                let text = files::read_text(path, TOKEN_FILE_LENGTH_MAX)
                    .map_err(|error| Failure::file("read the token in", path, &error))?;
                (text, format!("`{}`", path.display()))
            }
            None => match std::env::var(TOKEN_VARIABLE) {
                Ok(text) if !text.is_empty() => (text, TOKEN_VARIABLE.to_owned()),
                _ => return Ok(None),
            },
        };
        Token::find_in(&text).map(Some).map_err(|error| Failure::user(format!("{source}: {error}")))
    }

    /// A client of the node at `url`. Sends nothing yet.
    pub(crate) fn client(&self, url: &str) -> Result<scribe_client::Client, Failure> {
        self.client_of_several(url, &[], None)
    }

    /// A client that asks the nodes at `others` while the one at `url` is unreachable.
    pub(crate) fn client_of_several(
        &self,
        url: &str,
        others: &[String],
        retry: Option<scribe_client::RetryPolicy>,
    ) -> Result<scribe_client::Client, Failure> {
        if let Some(socket) = url.strip_prefix(SOCKET_SCHEME) {
            if !others.is_empty() {
                return Err(Failure::user("a socket cannot be combined with other servers")
                    .hint("name each node by its URL, and give the command a token"));
            }
            let path = Path::new(socket);
            return match path.is_dir() {
                true => socket_client(&path.join(SOCKET_FILE)),
                false => socket_client(path),
            };
        }
        if !url.contains("://") {
            let shown = without_tokens(url);
            let failure = Failure::user(format!("a server is a URL, found `{shown}`"));
            return Err(match Path::new(url) {
                path if path.ends_with(SOCKET_FILE) => failure
                    .hint(format!("{} is the socket", shell_word(format!("{SOCKET_SCHEME}{url}")))),
                path if path.exists() => {
                    failure.hint(format!("for the URL in the file: \"$(cat {})\"", shell_word(url)))
                }
                _ => failure.hint("such as http://127.0.0.1:8001"),
            });
        }
        let all = Vec::from_iter([url].into_iter().chain(others.iter().map(String::as_str)));
        expect_fingerprints_for_all_or_none(&all)?;
        let mut builder = scribe_client::Client::builder_for(all);
        if let Some(token) = self.token()? {
            builder = builder.token(token);
        }
        if let Some(path) = &self.token_file {
            let trust = self.clone();
            let read = move || trust.token().ok().flatten();
            // A second read of a pipe may wait for ever.
            builder = if files::is_stream(path) {
                builder.renew_token_with(read)
            } else {
                builder.refresh_token_with(read)
            };
        }
        if let Some(name) = std::env::var(PRINCIPAL_VARIABLE).ok().filter(|name| !name.is_empty()) {
            builder = builder.principal(name);
        }
        if let Some(retry) = retry {
            builder = builder.retry(retry);
        }
        if let Some(path) = &self.cacert {
            builder = builder.ca_pem(read_certificates(path)?);
        }
        Ok(builder.build()?)
    }
}

/// With one fingerprint, the client trusts no other CA. A node without its own would fail only when it is needed.
fn expect_fingerprints_for_all_or_none(urls: &[&str]) -> Result<(), Failure> {
    let has_fingerprint = |url: &&str| url.contains("#ca=");
    match urls.iter().find(|url| url.starts_with("https:") && !has_fingerprint(url)) {
        Some(url) if urls.iter().any(has_fingerprint) => Err(Failure::user(format!(
            "if one node's URL has a fingerprint (#ca=), each needs its own, found none in `{}`",
            without_tokens(url)
        ))
        .hint("name each node as https://HOST:PORT, pass --token-file, and pass all their http-ca.pem in one file as --cacert")),
        _ => Ok(()),
    }
}

/// The key directory of the node that `SCRIBE_SERVER=unix:…` names. Commands for operators must not act on another node
/// than all other commands in the same shell.
pub(crate) fn key_dir_of_server() -> Option<String> {
    let server = std::env::var("SCRIBE_SERVER").ok()?;
    let socket = server.strip_prefix(SOCKET_SCHEME)?;
    Some(Path::new(".").join(socket.trim_end_matches(SOCKET_FILE)).display().to_string())
}

/// A client of the node whose operator's socket this is.
pub(crate) fn socket_client(path: &Path) -> Result<scribe_client::Client, Failure> {
    let socket = short_path(path).map_err(|error| Failure::file("open", path, &error))?;
    // The host is not used: the socket leads to the node.
    Ok(scribe_client::Client::builder("http://localhost").socket(socket).build()?)
}

pub(crate) fn read_certificates(path: &Path) -> Result<Vec<u8>, Failure> {
    let document = files::read_document(path, CA_LENGTH_MAX);
    document
        .map(|document| document.bytes)
        .map_err(|error| Failure::file("read the CA certificates", path, &error))
}

impl ClientArgs {
    /// A client of the node at `--server`. Fails at once if no process listens at a local URL.
    pub(crate) fn connect(&self) -> Result<scribe_client::Client, Failure> {
        let client = self.trust.client(&self.server)?;
        if !self.server.starts_with(SOCKET_SCHEME) {
            expect_listener(client.url())?;
        }
        Ok(client)
    }

    /// As [`Self::connect`], for a command that waits for its node: that no process listens is only a warning.
    pub(crate) fn connect_patiently(&self) -> Result<scribe_client::Client, Failure> {
        self.connect().or_else(|Failure { message, .. }| {
            let client = self.trust.client(&self.server)?;
            crate::cli::output::say(format_args!("warning: {message}; trying again"));
            Ok(client)
        })
    }

    pub(crate) fn output(&self) -> Output {
        Output::new(self.output.output)
    }
}

#[derive(Debug, Args)]
pub(crate) struct OperatorArgs {
    /// Connect as the operator to the local node that uses this key directory, instead of --server
    #[arg(long, value_name = "DIR")]
    key_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl OperatorArgs {
    pub(crate) fn connect(&self) -> Result<scribe_client::Client, Failure> {
        match &self.key_dir {
            Some(directory) => socket_client(&directory.join(SOCKET_FILE)),
            None => self.client.connect(),
        }
    }

    /// The options by which another command in the same shell reaches the same node, each after a space.
    pub(crate) fn as_flags(&self) -> String {
        let flag = |name: &str, value: &OsStr| format!(" --{name} {}", shell_word(value.display()));
        if let Some(directory) = &self.key_dir {
            return flag("key-dir", directory.as_os_str());
        }
        let ClientArgs { server, trust, .. } = &self.client;
        let is_default = server == SERVER_DEFAULT && std::env::var_os("SCRIBE_SERVER").is_none();
        let given = [
            // A URL with a token must not appear in a message.
            (
                "server",
                "SCRIBE_SERVER",
                (!is_default && !server.contains('@')).then(|| server.as_ref()),
            ),
            ("cacert", "SCRIBE_CACERT", trust.cacert.as_ref().map(|path| path.as_os_str())),
            (
                "token-file",
                "SCRIBE_TOKEN_FILE",
                trust.token_file.as_ref().map(|path| path.as_os_str()),
            ),
        ];
        let typed = given.into_iter().filter_map(|(name, variable, value)| {
            Some(flag(
                name,
                value.filter(|value| std::env::var_os(variable).as_deref() != Some(value))?,
            ))
        });
        typed.collect()
    }
}

/// Fails at once if no process listens at a local URL. The client would retry for 10 s: right for a remote node that
/// restarts, wrong for a local node that was never started.
pub(crate) fn expect_listener(url: &str) -> Result<(), Failure> {
    let Ok((address, _)) = self::resolve(url) else {
        return Ok(());
    };
    if !address.ip().is_loopback() {
        return Ok(());
    }
    match std::net::TcpStream::connect_timeout(&address, LOCAL_CONNECT_TIMEOUT) {
        Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => Err(
            Failure::unexpected(format!("cannot reach the node: no process listens on {address}"))
                .hint(crate::cli::output::NO_NODE_HINT),
        ),
        // The client reports any other error.
        _ => Ok(()),
    }
}

#[derive(Debug, Args)]
pub(crate) struct KeyArgs {
    /// The key, such as invoices/7. If it contains special characters, pass it exactly as `scribe list` prints it
    key: OsString,
    /// Decode KEY from base64, for keys with bytes that cannot be passed on a command line
    #[arg(long)]
    base64: bool,
}

impl KeyArgs {
    pub(crate) fn bytes(&self) -> Result<Vec<u8>, Failure> {
        key_bytes(&self.key, self.base64)
    }
}

/// A key or prefix, in any form that `scribe list` prints.
pub(crate) fn read_key(key: &OsStr) -> Result<Vec<u8>, Failure> {
    scribe_proof::readable::read_key(key.as_bytes())
        .map_err(|error| Failure::user(error.to_string()).hint("--base64 takes any key"))
}

/// The bytes of a key argument. Refuses a wrong length before anything is sent.
pub(crate) fn key_bytes(key: &OsStr, base64: bool) -> Result<Vec<u8>, Failure> {
    let bytes = if base64 {
        let text = key.to_str().unwrap_or_default();
        scribe_client::wire::bytes::from_base64("key", text).map_err(Failure::user)?
    } else {
        read_key(key)?
    };
    let allowed = crate::limits::KEY_LENGTH_MAX;
    if bytes.is_empty() || bytes.len() > allowed {
        return Err(Failure::user(format!(
            "key must be 1 to {allowed} bytes long, found {}",
            bytes.len()
        )));
    }
    Ok(bytes)
}

/// A point in the ledger: digits are a tree size, all else must be an RFC 3339 time.
pub(crate) fn parse_at(text: &str) -> Result<At, String> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().map(At::Size).map_err(|error| error.to_string());
    }
    match text.parse::<jiff::Timestamp>() {
        Ok(_) => Ok(At::Time(text.to_owned())),
        Err(_) => Err("a point is a tree size, or a time like 2030-01-31T12:00:00Z".to_owned()),
    }
}

pub(crate) fn parse_delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("a delimiter is `tab` or one ASCII character other than a quote or a line end"),
    }
}

pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    settings::units::parse_duration_ms(text)
        .map(Duration::from_millis)
        .map_err(|error| error.to_string())
}

/// Address and Host header of an `http://` or `https://` URL.
pub(crate) fn resolve(server: &str) -> Result<(std::net::SocketAddr, String), Failure> {
    let form = || {
        Failure::user(format!(
            "--server must be a URL like http://127.0.0.1:8001, found `{server}`"
        ))
    };
    let uri: http::Uri = server.parse().map_err(|_| form())?;
    let port = match uri.scheme_str() {
        Some("http") => 80,
        Some("https") => 443,
        _ => return Err(form()),
    };
    let authority = uri.authority().ok_or_else(form)?;
    let host = authority.host().trim_start_matches('[').trim_end_matches(']');
    let address = (host, authority.port_u16().unwrap_or(port))
        .to_socket_addrs()
        .map_err(|error| Failure::user(format!("cannot resolve `{host}`: {error}")))?
        .next()
        .ok_or_else(|| Failure::user(format!("`{host}` has no address")))?;
    Ok((address, authority.to_string()))
}
