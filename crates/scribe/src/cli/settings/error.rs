//! Why settings cannot be used.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Why the settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigError {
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
    #[error("cannot read settings file `{}`: {error}", path.display())]
    Read {
        /// Settings file.
        path: PathBuf,
        /// Its kind is `InvalidData` if the file is not text in a known encoding.
        error: io::Error,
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
    pub(crate) fn hint(&self) -> Option<String> {
        match self {
            Self::UnknownKey { closest, .. } => Some(format!(
                "did you mean `{closest}`? `scribe check-config` lists every setting"
            )),
            Self::Exposed { .. } => Some(
                "--http-tls-cert auto makes one; --http-plaintext if a proxy in front of the node ends TLS".to_owned(),
            ),
            Self::Read { error, .. } if error.kind() == io::ErrorKind::InvalidData => Some("save the file as UTF-8".to_owned()),
            Self::NoKeys { .. } => Some("--key-dir names the ledger's key directory".to_owned()),
            _ => None,
        }
    }
}
