//! Where the database is, and how to log in: the URLs, keywords, `PG…` variables and files that `psql` reads.
//!
//! No message quotes the address, which may have a password.

mod files;
mod syntax;
#[cfg(test)]
mod tests;

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::tls::{SslMode, Tls};
use crate::error::{Error, Result};

/// The keywords that have an effect, and their variables.
const KEYWORDS: [(&str, &str); 20] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("dbname", "PGDATABASE"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("service", "PGSERVICE"),
    ("options", "PGOPTIONS"),
    ("application_name", "PGAPPNAME"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("sslcrl", "PGSSLCRL"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
    ("sslcertmode", "PGSSLCERTMODE"),
];
/// They ask for a check that is not made here. To ignore them would be unsafe.
const REFUSED: [(&str, &str); 4] = [
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("gssencmode", "PGGSSENCMODE"),
];
/// The connection always speaks UTF-8, has keepalives, and goes to the one primary. It has no GSSAPI, and reads no
/// encrypted key.
const IGNORED: [&str; 17] = [
    "client_encoding",
    "fallback_application_name",
    "gssdelegation",
    "gsslib",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "krbsrvname",
    "load_balance_hosts",
    "replication",
    "sslcompression",
    "sslnegotiation",
    "sslpassword",
    "sslsni",
    "target_session_attrs",
    "tcp_user_timeout",
];
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// One of the servers that an address names.
#[derive(Clone)]
pub(super) struct Host {
    /// A host name, or the directory of a socket.
    pub name: String,
    /// Where to connect instead of `name`; empty if not given.
    pub address: String,
    pub port: u16,
    pub password: Option<String>,
}

impl Host {
    pub(super) fn is_socket(&self) -> bool {
        self.address.is_empty() && self.name.starts_with('/')
    }
}

/// A database, with all that is needed to log in.
#[derive(Clone)]
pub struct Address {
    pub(super) hosts: Vec<Host>,
    pub(super) user: String,
    pub(super) database: String,
    pub(super) options: String,
    pub(super) application: String,
    pub(super) timeout: Duration,
    /// `disable`, `prefer` or `require`.
    pub(super) channel_binding: String,
    pub(super) tls: Tls,
}

impl Address {
    /// Reads a URL, `keyword=value` pairs or the name of a database, and the files that they need. `variable` looks
    /// into the environment.
    ///
    /// # Errors
    /// The text, a variable or a file is wrong.
    pub fn parse(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Address> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let home = variable("HOME").map(PathBuf::from);
        let mut given = syntax::parse(text)?;
        if let Some(service) = given.get("service").cloned().or_else(|| variable("PGSERVICE")) {
            let own = variable("PGSERVICEFILE").map(PathBuf::from);
            let own = own.or_else(|| Some(home.as_ref()?.join(".pg_service.conf")));
            let shared = variable("PGSYSCONFDIR").map(|at| Path::new(&at).join("pg_service.conf"));
            for (keyword, value) in files::service(own.into_iter().chain(shared), &service)? {
                given.entry(keyword).or_insert(value);
            }
        }
        for (keyword, name) in KEYWORDS.iter().chain(&REFUSED) {
            if let Some(value) = variable(name) {
                given.entry((*keyword).to_owned()).or_insert(value);
            }
        }
        given.retain(|_, value| !value.is_empty());
        for (keyword, value) in &given {
            check_keyword(keyword, value)?;
        }
        let get = |keyword: &str| given.get(keyword).map(String::as_str);
        let user = get("user").map(str::to_owned);
        let user = user.or_else(|| variable("USER")).or_else(|| variable("LOGNAME"));
        let user = user.ok_or_else(|| {
            Error::input("the address names no user")
                .hint("set PGUSER, or use postgresql://USER@HOST/DATABASE")
        })?;
        let database = get("dbname").unwrap_or(&user).to_owned();
        let in_home = |keyword, default: &str| {
            let default = || Some(home.as_ref()?.join(default)).filter(|path| path.exists());
            get(keyword).map(PathBuf::from).or_else(default)
        };
        let mut hosts = hosts(get("host"), get("hostaddr"), get("port"))?;
        for host in &mut hosts {
            host.password = match (get("password"), in_home("passfile", ".pgpass")) {
                (Some(password), _) => Some(password.to_owned()),
                (None, Some(path)) => {
                    let name = if host.name == default_socket() { "localhost" } else { &host.name };
                    files::password(&path, [name, &host.port.to_string(), &database, &user])?
                }
                (None, None) => None,
            };
        }
        let default_mode = if get("sslrootcert") == Some("system") {
            "verify-full"
        } else if variable("PGREQUIRESSL").is_some_and(|value| value.starts_with('1')) {
            "require"
        } else {
            "prefer"
        };
        let tls = Tls::new(
            SslMode::parse(get("sslmode").unwrap_or(default_mode))?,
            [get("ssl_min_protocol_version"), get("ssl_max_protocol_version")],
            [
                in_home("sslrootcert", ".postgresql/root.crt"),
                in_home("sslcrl", ".postgresql/root.crl"),
                in_home("sslcert", ".postgresql/postgresql.crt")
                    .filter(|_| get("sslcertmode") != Some("disable")),
                in_home("sslkey", ".postgresql/postgresql.key"),
            ],
        )?;
        let timeout = match get("connect_timeout").map(str::parse::<i32>) {
            Some(Ok(seconds @ 1..)) => Duration::from_secs(seconds.unsigned_abs().into()),
            Some(Err(_)) => return Err(Error::input("connect_timeout is a number of seconds")),
            _ => CONNECT_TIMEOUT,
        };
        Ok(Address {
            hosts,
            user,
            database,
            options: get("options").unwrap_or_default().to_owned(),
            application: get("application_name").unwrap_or("scribe").to_owned(),
            timeout,
            channel_binding: get("channel_binding").unwrap_or("prefer").to_owned(),
            tls,
        })
    }

    /// Whether this text has a password, and so should not stay among the arguments of a process.
    #[must_use]
    pub fn has_password(text: &str) -> bool {
        syntax::parse(text)
            .is_ok_and(|given| given.contains_key("password") || given.contains_key("sslpassword"))
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Address").field("database", &self.database).finish_non_exhaustive()
    }
}

fn check_keyword(keyword: &str, value: &str) -> Result<()> {
    let is_in = |list: &[(&str, &str)]| list.iter().any(|(known, _)| *known == keyword);
    match (keyword, value) {
        ("gssencmode" | "channel_binding", "disable" | "prefer")
        | ("channel_binding", "require")
        | ("sslcertmode", "disable" | "allow") => Ok(()),
        ("sslcertmode", _) => Err(Error::input("sslcertmode is disable or allow")),
        ("channel_binding", _) => {
            Err(Error::input("channel_binding is disable, prefer or require"))
        }
        _ if is_in(&REFUSED) => {
            Err(Error::input(format!("the address asks for {keyword}, which is not supported"))
                .hint("sslmode=verify-full and channel_binding=require make sure of the server"))
        }
        _ if is_in(&KEYWORDS) || IGNORED.contains(&keyword) => Ok(()),
        ("schema", _) => Err(Error::input(
            "the address has the keyword `schema`, which PostgreSQL does not know",
        )
        .hint("remove it, and choose the schema with `scribe postgres setup --schema`")),
        // It may be the second word of a password.
        _ => Err(Error::input("the address has an unknown keyword")
            .hint(format!("known are {}", KEYWORDS.map(|(keyword, _)| keyword).join(", ")))),
    }
}

/// Where Debian and Red Hat keep the socket, or else PostgreSQL's own default.
fn default_socket() -> &'static str {
    ["/var/run/postgresql"].into_iter().find(|path| Path::new(path).is_dir()).unwrap_or("/tmp")
}

fn hosts(names: Option<&str>, addresses: Option<&str>, ports: Option<&str>) -> Result<Vec<Host>> {
    let [names, addresses, ports] = [names, addresses, ports]
        .map(|list| list.map(|list| list.split(',').collect::<Vec<_>>()).unwrap_or_default());
    let count = names.len().max(addresses.len()).max(1);
    if ![0, count].contains(&names.len())
        || ![0, count].contains(&addresses.len())
        || ![0, 1, count].contains(&ports.len())
    {
        return Err(Error::input("host, hostaddr and port must list the same number of servers"));
    }
    let host = |at: usize| {
        let address = addresses.get(at).copied().unwrap_or_default();
        let name = [names.get(at).copied().unwrap_or_default(), address, default_socket()];
        let port = match ports.get(at).or(ports.first()).copied() {
            None | Some("") => 5_432,
            Some(port) => port.parse().ok().filter(|port| *port > 0).ok_or_else(|| {
                Error::input("a port is a number from 1 to 65535")
                    .hint("in the password of a URL, write / as %2F and @ as %40")
            })?,
        };
        let name = name.into_iter().find(|name| !name.is_empty()).unwrap_or_default().to_owned();
        Ok(Host { name, address: address.to_owned(), port, password: None })
    };
    (0..count).map(host).collect()
}
