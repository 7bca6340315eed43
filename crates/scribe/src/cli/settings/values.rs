//! The text that won for each setting, and the readers that check it and turn it into a value.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use scribe_client::witness::WitnessAddress;

use super::error::ConfigError;
use super::setting::{Kind, Setting, flag_of, variable_of};
use super::units::{self, UnitError};
use crate::cluster::address::is_unspecified;
use crate::cluster::peer::JoinToken;
use crate::limits;

/// The value of `archive` that ends the use of an archive.
pub(super) const NO_ARCHIVE: &str = "none";
/// The `http_tls_cert` that the node makes itself.
const AUTO: &str = "auto";

/// Where a value came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ValueOrigin {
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
pub(crate) struct Resolved {
    /// Name of the setting.
    pub name: &'static str,
    /// The value as a user would write it.
    pub value: String,
    /// Where the value came from.
    pub source: ValueOrigin,
}

impl Resolved {
    /// The source in words: `flag --data-dir`, `SCRIBE_DATA_DIR`, `scribe.toml`, `default`.
    pub(crate) fn source_text(&self) -> String {
        match &self.source {
            ValueOrigin::Flag => format!("flag {}", flag_of(self.name)),
            ValueOrigin::Environment => variable_of(self.name),
            ValueOrigin::File(path) => path.display().to_string(),
            ValueOrigin::Default => "default".to_owned(),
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

/// The text that won for each setting. Numbers are replaced by their printed form.
pub(super) struct Values {
    pub(super) settings: &'static [Setting],
    pub(super) resolved: Vec<Resolved>,
}

impl Values {
    fn position(&self, name: &str) -> usize {
        // `every_setting_is_used` finds a name that is not in `SETTINGS`.
        self.resolved.iter().position(|value| value.name == name).unwrap_or_default()
    }

    fn text(&self, name: &str) -> &str {
        &self.resolved[self.position(name)].value
    }

    /// A URL, unless it is empty or `none`.
    pub(super) fn archive(&self, name: &'static str) -> Result<Option<String>, ConfigError> {
        Ok(self.optional_text(name)?.filter(|text| text != NO_ARCHIVE))
    }

    /// A size, or `all`.
    pub(super) fn archive_keep(&self, name: &'static str) -> Result<Option<u64>, ConfigError> {
        let text = self.text(name);
        if text == "all" {
            return Ok(None);
        }
        if self.archive("archive")?.is_none() {
            return Err(self.invalid(name, "without `archive` the disk has the only copy"));
        }
        let bytes = units::parse_bytes(text);
        bytes.map(Some).map_err(|rule| self.invalid(name, format!("{rule}, or `all`")))
    }

    pub(super) fn archive_scrub_ms(&mut self, name: &'static str) -> Result<u64, ConfigError> {
        let period_ms = self.number(name)?;
        if period_ms > 0 && self.archive("archive")?.is_none() {
            return Err(self.invalid(name, "it needs `archive` as well"));
        }
        Ok(period_ms)
    }

    pub(super) fn any_text(&self, name: &'static str) -> Result<String, ConfigError> {
        Ok(self.text(name).to_owned())
    }

    pub(super) fn optional_text(&self, name: &'static str) -> Result<Option<String>, ConfigError> {
        Ok(Some(self.text(name).to_owned()).filter(|text| !text.is_empty()))
    }

    pub(super) fn is_auto(&self, name: &'static str) -> Result<bool, ConfigError> {
        Ok(self.text(name) == AUTO)
    }

    pub(super) fn flag_or_auto(&self, name: &'static str) -> Result<Option<bool>, ConfigError> {
        match self.text(name) {
            AUTO => Ok(None),
            "true" => Ok(Some(true)),
            "false" => Ok(Some(false)),
            _ => Err(self.invalid(name, "it is `auto`, `true` or `false`")),
        }
    }

    pub(super) fn is_json(&self, name: &'static str) -> Result<bool, ConfigError> {
        match self.text(name) {
            "text" => Ok(false),
            "json" => Ok(true),
            _ => Err(self.invalid(name, "it is either `text` or `json`")),
        }
    }

    pub(super) fn length(&mut self, name: &'static str) -> Result<usize, ConfigError> {
        Ok(usize::try_from(self.number(name)?).unwrap_or(limits::VALUE_LENGTH_CEILING))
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

    pub(super) fn path(&self, name: &'static str) -> Result<PathBuf, ConfigError> {
        match self.text(name) {
            "" => Err(self.invalid(name, "a path must not be empty")),
            path => Ok(PathBuf::from(path)),
        }
    }

    pub(super) fn optional_path(&self, name: &'static str) -> Result<Option<PathBuf>, ConfigError> {
        Ok(self.optional_text(name)?.map(PathBuf::from))
    }

    /// The paths of a certificate and of its key `other`, which must be set together.
    pub(super) fn certificate_and_key(
        &self,
        other: &'static str,
    ) -> Result<Option<(PathBuf, PathBuf)>, ConfigError> {
        let name = "http_tls_cert";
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
    pub(super) fn told_address(&self, name: &'static str) -> Result<String, ConfigError> {
        let address = self.address(name)?;
        if is_unspecified(&address) {
            let rule = "others cannot connect to \"every address\": name this machine, like `node-1.example.com:9001` (to \
                        listen everywhere, set `raft_listen` or `http_addr`)";
            return Err(self.invalid(name, rule));
        }
        Ok(address)
    }

    pub(super) fn optional_told_address(
        &self,
        name: &'static str,
    ) -> Result<Option<String>, ConfigError> {
        self.optional_address(name)?.map(|_| self.told_address(name)).transpose()
    }

    /// An address, or `None` when it is empty.
    pub(super) fn optional_address(
        &self,
        name: &'static str,
    ) -> Result<Option<String>, ConfigError> {
        match self.text(name) {
            "" => Ok(None),
            _ => self.address(name).map(Some),
        }
    }

    /// A token or a path. `scribe check-config` must not print a token.
    pub(super) fn secret(&mut self, name: &'static str) -> Result<Option<String>, ConfigError> {
        let at = self.position(name);
        let text = self.resolved[at].value.clone();
        if text.is_empty() {
            return Ok(None);
        }
        if JoinToken::looks_like(&text) {
            self.resolved[at].value = "(a token)".to_owned();
        }
        Ok(Some(text))
    }

    /// A follower must get a heartbeat before it times out. An append takes the place of a heartbeat, so heartbeats
    /// can be two intervals apart, and the Raft core refuses to start with less.
    pub(super) fn election_timeout_min(&mut self, name: &'static str) -> Result<u64, ConfigError> {
        let heartbeat_ms = self.number("heartbeat_interval")?;
        let shortest_ms = self.number(name)?;
        if shortest_ms < 3 * heartbeat_ms {
            let heartbeat = units::format_duration_ms(heartbeat_ms);
            let rule =
                format!("it must be at least three times heartbeat_interval, which is {heartbeat}");
            return Err(self.invalid(name, rule));
        }
        Ok(shortest_ms)
    }

    /// Random timeouts from a range: two followers rarely stand for election at once.
    pub(super) fn election_timeout_max(&mut self, name: &'static str) -> Result<u64, ConfigError> {
        let shortest_ms = self.number("election_timeout_min")?;
        let longest_ms = self.number(name)?;
        if longest_ms <= shortest_ms {
            let shortest = units::format_duration_ms(shortest_ms);
            let rule = format!("it must be more than election_timeout_min, which is {shortest}");
            return Err(self.invalid(name, rule));
        }
        Ok(longest_ms)
    }

    pub(super) fn socket_address(&self, name: &'static str) -> Result<SocketAddr, ConfigError> {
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

    pub(super) fn flag(&self, name: &'static str) -> Result<bool, ConfigError> {
        match self.text(name) {
            "true" | "1" => Ok(true),
            "false" | "0" | "" => Ok(false),
            _ => Err(self.invalid(name, "it is either `true` or `false`")),
        }
    }

    pub(super) fn origin(&self, name: &'static str) -> Result<Option<String>, ConfigError> {
        let text = self.text(name);
        if text.is_empty() {
            return Ok(None);
        }
        if text.contains(|c: char| c.is_whitespace() || c == '+') {
            return Err(self.invalid(name, "an origin has no white space and no `+`"));
        }
        Ok(Some(text.to_owned()))
    }

    /// Addresses of other nodes: one `ID=HOST:PORT` per line.
    pub(super) fn peers(&self, name: &'static str) -> Result<BTreeMap<u64, String>, ConfigError> {
        let lines = self.text(name).lines().map(str::trim);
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
                parsed.ok_or_else(|| self.invalid(name, rule()))
            })
            .collect()
    }

    pub(super) fn witnesses(&self, name: &'static str) -> Result<Vec<WitnessAddress>, ConfigError> {
        let mut found: Vec<WitnessAddress> = Vec::new();
        let lines = self.text(name).lines().map(str::trim);
        for line in lines.filter(|line| !line.is_empty()) {
            let witness: WitnessAddress =
                line.parse().map_err(|rule: String| self.invalid(name, rule))?;
            // One witness with two entries would count as two.
            if found.iter().any(|other| {
                other.key.name() == witness.key.name()
                    || other.key.public_key() == witness.key.public_key()
            }) {
                let rule = format!(
                    "`{}` appears twice; each witness needs a unique name and key",
                    witness.key.name()
                );
                return Err(self.invalid(name, rule));
            }
            found.push(witness);
        }
        if found.len() > limits::WITNESSES_MAX {
            let rule = format!("at most {} witnesses are allowed", limits::WITNESSES_MAX);
            return Err(self.invalid(name, rule));
        }
        Ok(found)
    }

    /// A number within its setting's range. Replaces the text by its printed form.
    pub(super) fn number(&mut self, name: &'static str) -> Result<u64, ConfigError> {
        type Parse = fn(&str) -> Result<u64, UnitError>;
        type Print = fn(u64) -> String;
        let at = self.position(name);
        let (parse, print, low, high): (Parse, Print, u64, u64) = match self.settings[at].kind {
            Kind::Bytes(low, high) => (units::parse_bytes, units::format_bytes, low, high),
            Kind::Duration(low, high) => {
                (units::parse_duration_ms, units::format_duration_ms, low, high)
            }
            Kind::Count(low, high) => (units::parse_count, |number| number.to_string(), low, high),
            _ => return Err(self.invalid(name, "it is not a number")),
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
