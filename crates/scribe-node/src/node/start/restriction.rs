//! What a restored data directory may sign. The restore stores it in the directory, so it holds for every command and
//! start that follows, whatever an old copy of `last-signed` says.
//!
//! ```text
//! MAY-SIGN    `after trust-checkpoint` or `with new keys only`; then, if an operator has chosen new keys, the public key
//! ```
//!
//! `--trust-checkpoint` removes the file. New keys do not: until an entry names them, the old keys would still fit the data.

use std::io;
use std::path::Path;

use scribe_proof::key::VerifierKey;

use crate::keys::put_private;
use crate::node::options::StartError;
use crate::store::error::IoContext as _;
use crate::world::disk::Disk as _;
use crate::world::disk::real::RealDisk;

const FILE: &str = "MAY-SIGN";
const AFTER_TRUST: &str = "after trust-checkpoint";
const NEW_KEYS_ONLY: &str = "with new keys only";

/// Why the ledger's keys do not sign for a restored directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Restriction {
    /// They may have signed more than was restored.
    Untrusted,
    /// The ledger had more entries than were restored. Its next entry begins a divergent history.
    Cut,
}

impl Restriction {
    /// The restriction that holds for this ledger key, if any.
    pub(crate) fn of(data_dir: &Path, key: &VerifierKey) -> Result<Option<Self>, StartError> {
        let path = data_dir.join(FILE);
        let text = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => String::from_utf8_lossy(&text.context("read", &path)?).into_owned(),
        };
        let mut lines = text.lines();
        // A damaged file allows the least.
        let found = if lines.next() == Some(AFTER_TRUST) { Self::Untrusted } else { Self::Cut };
        Ok((lines.next() != Some(&key.to_text())).then_some(found))
    }

    /// Whether a directory has a restriction for any key.
    pub(crate) fn is_stored(data_dir: &Path) -> bool {
        data_dir.join(FILE).exists()
    }

    /// Stores it durably, for all keys but `except`.
    pub(crate) fn store(
        self,
        data_dir: &Path,
        except: Option<&VerifierKey>,
    ) -> Result<(), StartError> {
        let rule = match self {
            Self::Untrusted => AFTER_TRUST,
            Self::Cut => NEW_KEYS_ONLY,
        };
        let except = except.map(|key| key.to_text() + "\n").unwrap_or_default();
        Ok(put_private(&data_dir.join(FILE), format!("{rule}\n{except}").as_bytes())?)
    }

    /// Removes the restriction durably, if there is one.
    pub(crate) fn lift(data_dir: &Path) -> Result<(), StartError> {
        if Self::is_stored(data_dir) {
            let path = data_dir.join(FILE);
            RealDisk
                .remove(&path)
                .and_then(|()| RealDisk.sync_dir(data_dir))
                .context("remove", &path)?;
        }
        Ok(())
    }

    pub(crate) fn rule(self, data_dir: &Path) -> String {
        let data_dir = data_dir.display();
        match self {
            Self::Untrusted => format!(
                "`{data_dir}` was restored from an archive, and the ledger's keys may have signed more than it holds"
            ),
            Self::Cut => format!(
                "`{data_dir}` was restored without the ledger's last entries, so the ledger's keys would sign a second history"
            ),
        }
    }

    pub(crate) fn hint(self) -> &'static str {
        match self {
            Self::Untrusted => {
                "with the node stopped, name the largest checkpoint that any client has: scribe repair --trust-checkpoint FILE"
            }
            Self::Cut => {
                "with the node stopped, continue under new keys: scribe repair --new-keys, with an empty --key-dir and, to keep the vkey, --owner-key"
            }
        }
    }

    pub(crate) fn refusal(self, data_dir: &Path) -> StartError {
        StartError::Identity { rule: self.rule(data_dir), hint: self.hint().to_owned() }
    }
}
