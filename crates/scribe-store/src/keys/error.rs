//! Errors of the key directory, with a next step for the user.

use std::io;
use std::path::{Path, PathBuf};

use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_proof::note::NoteError;

use super::names::LAST_SIGNED_FILE;
use crate::world::disk::is_unreadable;

const SIGN_AGAIN: &str = "make it again from the largest checkpoint that any client has: scribe repair --trust-checkpoint FILE";

/// Why keys or the last signed head cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// A system error.
    #[error("cannot {what} `{}`: {error}", path.display())]
    Io {
        /// What was tried.
        what: &'static str,
        /// File or directory.
        path: PathBuf,
        /// The system's message.
        error: io::Error,
    },
    /// Others may read a private key.
    #[error(
        "a key file must be readable by its owner only: `{}` has mode {mode:04o}, allowed are 0600 and 0400",
        path.display()
    )]
    Permissions {
        /// Key file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The file is no key.
    #[error("`{}` is not a signing key: {error}", path.display())]
    Malformed {
        /// Key file.
        path: PathBuf,
        /// What is wrong with its text.
        error: NoteError,
    },
    /// The file is longer than any key.
    #[error("`{}` is {found} bytes long, at most {allowed} are allowed", path.display())]
    TooLong {
        /// Key file.
        path: PathBuf,
        /// Its length.
        found: u64,
        /// Longest allowed.
        allowed: u64,
    },
    /// The key is of another kind.
    #[error("key in `{}` has type 0x{found:02x}, expected 0x{expected:02x}", path.display())]
    WrongType {
        /// Key file.
        path: PathBuf,
        /// Its type byte.
        found: u8,
        /// The type byte needed.
        expected: u8,
    },
    /// The key has another name.
    #[error("key in `{}` is named `{found}`, expected `{expected}`", path.display())]
    WrongName {
        /// Key file.
        path: PathBuf,
        /// Its name.
        found: String,
        /// The name needed.
        expected: String,
    },
    /// The name asked for is no key name.
    #[error("origin `{origin}` cannot be a key name: {error}")]
    Origin {
        /// Origin asked for.
        origin: String,
        /// The rule.
        error: NoteError,
    },
    /// The name asked for is too long for a new ledger or witness.
    #[error("{what} is too long: it has {found} bytes, and is limited to {allowed}")]
    NameTooLong {
        /// Whose name it is.
        what: &'static str,
        /// Its length.
        found: usize,
        /// Longest allowed.
        allowed: usize,
    },
    /// The ledger key is gone, but something in the directory was made with it.
    #[error("`{}` is missing, but `{}` was made with it", missing.display(), found.display())]
    LedgerKeyMissing {
        /// The ledger key file.
        missing: PathBuf,
        /// What shows that there was one.
        found: PathBuf,
    },
    /// `last-signed` cannot be understood.
    #[error("`{}` is damaged: {rule}", path.display())]
    LastSignedDamaged {
        /// The file.
        path: PathBuf,
        /// What it must be.
        rule: &'static str,
    },
    /// The first signer list cannot be used.
    #[error("`{}` is not the signer list of these keys: {rule}", path.display())]
    FirstList {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        rule: String,
    },
    /// Signing this head would fork the ledger.
    #[error(
        "refusing to sign tree size {size} of `{origin}`: {rule} (size {last_size}, root hash {last_root})"
    )]
    WouldFork {
        /// Origin of the refused head.
        origin: String,
        /// Tree size of the refused head.
        size: TreeSize,
        /// The rule it breaks.
        rule: &'static str,
        /// Tree size signed last.
        last_size: TreeSize,
        /// Root hash signed last.
        last_root: Hash,
    },
    /// More ledger keys than any ledger needs.
    #[error(
        "cannot keep `{}`: the directory has {allowed} ledger keys besides the first one, more are not allowed",
        path.display()
    )]
    TooMany {
        /// The file that would be one too many.
        path: PathBuf,
        /// Most allowed.
        allowed: usize,
    },
    /// The system has no random bytes.
    #[error("cannot get random bytes from the system: {message}")]
    Random {
        /// The system's message.
        message: String,
    },
}

impl KeyError {
    /// A next step for the user, when there is one.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Permissions { path, .. } => Some(format!("chmod 600 {}", scribe_convert::shell_word(path.display()))),
            Self::LedgerKeyMissing { .. } => Some(
                "put the key back from its backup; to start another ledger, use another \
                 --key-dir and --data-dir"
                    .to_owned(),
            ),
            Self::WrongName { .. } => Some(
                "the origin is fixed when a ledger is made: leave `origin` unset, or use another --key-dir"
                    .to_owned(),
            ),
            Self::NameTooLong { .. } => Some(
                "choose a shorter name: witnesses and verifiers may reject a signer's name of more than 255 bytes, and a \
                 node's name is ORIGIN/node/ID"
                    .to_owned(),
            ),
            Self::WouldFork { .. } => Some(
                "the data directory is older than the last signature: use a newer copy of the data, never delete \
                 last-signed"
                    .to_owned(),
            ),
            Self::FirstList { .. } => Some(
                "remove the file; if the ledger has no list then, run `scribe policy sign`".to_owned(),
            ),
            Self::LastSignedDamaged { .. } => Some(SIGN_AGAIN.to_owned()),
            Self::Io { path, error, .. } if is_unreadable(error) => {
                Some(match path.ends_with(LAST_SIGNED_FILE) {
                    true => SIGN_AGAIN.to_owned(),
                    false => "the disk has lost a part of this file: put it back from its backup".to_owned(),
                })
            }
            _ => None,
        }
    }

    pub(super) fn io<'a>(
        what: &'static str,
        path: &'a Path,
    ) -> impl FnOnce(io::Error) -> Self + 'a {
        move |error| Self::Io { what, path: path.to_path_buf(), error }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_file_has_a_hint() {
        let hint = |file: &str| {
            let error = io::Error::from_raw_os_error(5);
            KeyError::io("read", Path::new(file))(error).hint().unwrap()
        };
        assert!(hint("keys/last-signed").contains("--trust-checkpoint"));
        assert!(hint("keys/ledger.key").contains("backup"));
    }
}
