//! The key directory: private keys, and the last tree head that they signed.
//!
//! ```text
//! <key dir>/ledger.key            the ledger's signing key, named after the origin
//!           ledger-<key id>.key   a signing key that took its place, or may once (see `ledger`)
//!           node-<id>.key         this node's cosigning key, named <origin>/node/<id>
//!           signers               the owner's first list for these keys, if they have an owner
//!           last-signed           origin, tree size and root hash of the newest checkpoint signed
//! ```
//!
//! Keys have the text form of Go's note package, so that other tools can read them. The key directory is separate
//! from the data directory and its backups: old copies of both together could sign a second history. `last-signed`
//! shows when the data alone are an older copy.
//!
//! Invariants:
//!
//! - a private key is never read from a file that group or others may access;
//! - a key file is complete or does not exist, and is never overwritten;
//! - a ledger key is made only in a directory where nothing was ever signed;
//! - `last-signed` never goes back, and never to another root hash at the same size;
//! - `last-signed` is written before the ledger key, with size 0. A key without it was restored, and signs nothing
//!   until an operator passes the largest checkpoint that any client has.

pub mod archive;
mod error;
mod files;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod last_signed;
mod ledger;
mod may_sign;
pub mod names;
mod new_names;

use std::path::Path;
use std::sync::OnceLock;
use std::{fs, io};

use files::{read_key, write_key};
use rand::TryRng as _;
use scribe_proof::hash::{empty_root, sha256};
use scribe_proof::index::TreeSize;
use scribe_proof::key::{KeyType, SigningKey};
use scribe_proof::signer_list::{SIGNER_LIST_LENGTH_MAX, SignerEntry};

pub use self::names::LEDGER_KEY_FILE;

pub use self::last_signed::LastSigned;
pub use self::names::{LAST_SIGNED_FILE, SIGNERS_FILE};
pub use self::new_names::{check_new_cosigner, check_new_ledger, check_new_origin};
pub use error::KeyError;
pub use files::{create_dir, parent_of, put_private, read_private, remove_leftovers};
pub use ledger::LedgerKeyring;
pub use may_sign::{KnownAs, Record, SigningDecision, may_sign};

/// The keys of one node.
#[derive(Debug)]
pub struct Keys {
    /// Name of the ledger: the first line of its checkpoints and the name of the ledger key.
    pub origin: String,
    /// Signs checkpoints for the ledger.
    pub ledger: LedgerKeyring,
    /// Cosigns checkpoints for this node; named `<origin>/node/<id>`.
    pub node: SigningKey,
    /// The list that the ledger must hold before these keys sign a checkpoint.
    pub first_list: Option<SignerEntry>,
    /// Why the node neither signs nor writes until an operator passes the largest known checkpoint. Usually unset.
    pub withheld: OnceLock<String>,
}

impl Keys {
    /// Stops all signing with these keys. The first reason counts.
    pub fn withhold(&self, reason: String) {
        if self.withheld.set(reason.clone()).is_ok() {
            tracing::error!("{reason}");
        }
    }

    /// Stops all signing with these keys, because the record of the last signature is missing.
    pub fn withhold_without_record(&self, key_dir: &Path) {
        self.withhold(format!(
            "`{}` holds keys that are in use but no record of what they signed ({LAST_SIGNED_FILE}): the keys were \
             restored or copied, and a new signature could contradict an older one; stop this node and show it the largest \
             checkpoint that any client has: scribe repair --trust-checkpoint FILE (docs/keys.md, Directories that were restored)",
            key_dir.display()
        ));
    }

    /// Why the node may neither sign nor write, if so.
    pub fn withheld(&self) -> Option<&str> {
        self.withheld.get().map(String::as_str)
    }
}

/// The key directory of a node.
#[derive(Debug, Clone, Copy)]
pub struct KeyDir;

impl KeyDir {
    /// Opens the keys in `path`, and makes missing ones.
    ///
    /// `origin` names a new ledger. `None` accepts the existing name, or makes one from the key as [`new_ledger_key`]
    /// does. `node_id` chooses the node key.
    ///
    /// # Errors
    /// A key that others may read, that is malformed, of another type or name, or that cannot be made.
    pub fn open_or_create(
        path: &Path,
        origin: Option<&str>,
        node_id: u64,
    ) -> Result<Keys, KeyError> {
        create_dir(path)?;
        let ledger_path = path.join(LEDGER_KEY_FILE);
        let ledger = match read_key(&ledger_path, KeyType::Ed25519)? {
            Some(key) => key,
            None => {
                refuse_second_ledger(path, &ledger_path)?;
                let key = new_ledger_key(origin)?;
                write_ledger_key(path, &key)?;
                // Another process may have been first: what is in the file counts.
                read_key(&ledger_path, KeyType::Ed25519)?.unwrap_or(key)
            }
        };
        if let Some(expected) = origin {
            expect_name(&ledger_path, &ledger, expected)?;
        }
        let origin = ledger.name().to_owned();

        let node_name = format!("{origin}/node/{node_id}");
        let node_path = path.join(format!("node-{node_id}.key"));
        let node = match read_key(&node_path, KeyType::Cosignature)? {
            Some(key) => key,
            None => {
                // Crash here: the directory has only the ledger key. The next start makes the node key.
                let key = new_key(&node_name, KeyType::Cosignature)?;
                write_key(&node_path, &key)?;
                read_key(&node_path, KeyType::Cosignature)?.unwrap_or(key)
            }
        };
        expect_name(&node_path, &node, &node_name)?;
        Ok(Keys {
            origin,
            first_list: read_first_list(path, &ledger)?,
            ledger: LedgerKeyring::load(path, ledger)?,
            node,
            withheld: OnceLock::new(),
        })
    }
}

fn read_first_list(dir: &Path, ledger: &SigningKey) -> Result<Option<SignerEntry>, KeyError> {
    let path = dir.join(SIGNERS_FILE);
    let Some(text) = read_private(&path, 2 * SIGNER_LIST_LENGTH_MAX as u64)? else {
        return Ok(None);
    };
    let rule = match SignerEntry::parse(text.as_bytes()) {
        Ok(entry) if entry.signers().log == *ledger.verifier_key() => return Ok(Some(entry)),
        Ok(_) => format!("it names another key than {LEDGER_KEY_FILE}"),
        Err(error) => error.to_string(),
    };
    Err(KeyError::FirstList { path, rule })
}

/// Writes the first ledger key of a directory; `false` if there is one. The record is written first, because a key
/// without a record counts as restored.
pub(crate) fn write_ledger_key(dir: &Path, key: &SigningKey) -> Result<bool, KeyError> {
    let path = dir.join(LEDGER_KEY_FILE);
    if path.exists() {
        return Ok(false);
    }
    begin_record(dir, key.name())?;
    // Crash here: an empty record and no key. The next start makes both.
    write_key(&path, key)
}

/// Records that nothing was signed yet. A record of a signature stays.
///
/// # Errors
/// A damaged record, or a system error.
pub fn begin_record(dir: &Path, origin: &str) -> Result<(), KeyError> {
    if let Some(last) = LastSigned::load(dir)? {
        if last.size > TreeSize::EMPTY || last.origin == origin {
            return Ok(());
        }
        LastSigned::discard(dir)?;
    }
    LastSigned { origin: origin.to_owned(), size: TreeSize::EMPTY, root: empty_root() }.store(dir)
}

/// Opens the cosigning key `name` in a file, or makes it. `None` accepts any existing name; a new key is then named
/// `scribe.invalid/witness/<16 hex of SHA-256 of the public key>`.
///
/// # Errors
/// A key that others may read, that is malformed, of another type or name, or that cannot be made.
pub fn cosigner_key(path: &Path, name: Option<&str>) -> Result<SigningKey, KeyError> {
    let key = match read_key(path, KeyType::Cosignature)? {
        Some(key) => key,
        None => {
            name.map_or(Ok(()), check_new_cosigner)?;
            let seed = random_seed()?;
            let key = match name {
                Some(name) => key_from_seed(name, KeyType::Cosignature, &seed)?,
                None => named_by_hash("scribe.invalid/witness", KeyType::Cosignature, &seed)?,
            };
            // Crash in here: no key file, or a complete one.
            write_key(path, &key)?;
            // Another process may have been first: what is in the file counts.
            read_key(path, KeyType::Cosignature)?.unwrap_or(key)
        }
    };
    if let Some(name) = name {
        expect_name(path, &key, name)?;
    }
    Ok(key)
}

/// A new key with this name and kind, from the system's random source.
///
/// # Errors
/// An invalid name, or a system without random bytes.
pub fn new_key(name: &str, key_type: KeyType) -> Result<SigningKey, KeyError> {
    key_from_seed(name, key_type, &random_seed()?)
}

/// A new key for an encrypted archive.
///
/// # Errors
/// A system without random bytes.
pub fn new_archive_key() -> Result<crate::archive::keyring::ArchiveKey, KeyError> {
    Ok(crate::archive::keyring::ArchiveKey::new(random_seed()?))
}

/// A new ledger key; its name is `origin`, or `scribe.invalid/<16 hex of SHA-256 of the public key>`.
///
/// # Errors
/// As [`new_key`].
pub fn new_ledger_key(origin: Option<&str>) -> Result<SigningKey, KeyError> {
    let seed = random_seed()?;
    if let Some(origin) = origin {
        return key_from_seed(origin, KeyType::Ed25519, &seed);
    }
    named_by_hash("scribe.invalid", KeyType::Ed25519, &seed)
}

/// The key with this seed, named `<prefix>/<16 hex of SHA-256 of the public key>`.
fn named_by_hash(prefix: &str, key_type: KeyType, seed: &[u8; 32]) -> Result<SigningKey, KeyError> {
    // The public key does not depend on the name, so a key with any name has it.
    let unnamed = key_from_seed(prefix, key_type, seed)?;
    let key_hash = sha256(&unnamed.verifier_key().public_key()).to_hex();
    key_from_seed(&format!("{prefix}/{}", &key_hash[..16]), key_type, seed)
}

/// Writes a key to a new private file; never overwrites a file. A `ledger.key` gets its record, which says that the
/// key signed nothing.
///
/// # Errors
/// A system error, or an existing file.
pub fn write_new_key(path: &Path, key: &SigningKey) -> Result<(), KeyError> {
    let is_ledgers = path.file_name().is_some_and(|name| name == LEDGER_KEY_FILE);
    let written = if is_ledgers && key.verifier_key().key_type() == KeyType::Ed25519 {
        write_ledger_key(parent_of(path), key)?
    } else {
        write_key(path, key)?
    };
    if written { Ok(()) } else { Err(never_overwritten(path)) }
}

/// The refusal to write over a key.
pub fn never_overwritten(path: &Path) -> KeyError {
    let error = io::Error::new(io::ErrorKind::AlreadyExists, "a key file is never overwritten");
    KeyError::Io { what: "create", path: path.to_path_buf(), error }
}

/// Writes another ledger key, given as text, beside `ledger.key`. An existing file stays.
///
/// # Errors
/// A text that is no ledger key, or a system error.
pub fn write_further_key(dir: &Path, text: &str) -> Result<(), KeyError> {
    let path = dir.join("ledger-….key");
    let malformed = |error| KeyError::Malformed { path, error };
    let key = SigningKey::parse(text.trim_end_matches('\n')).map_err(malformed)?;
    write_key(&dir.join(ledger::further_key_file(key.verifier_key())), &key)?;
    Ok(())
}

/// Whether a node was started with this directory.
pub fn has_node_key(dir: &Path) -> bool {
    let names = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.into_iter().any(|name| is_node_key(&name.to_string_lossy()))
}

/// Removes the ledger's keys and their record. Only for the directory of an interrupted join: a member has the keys.
///
/// # Errors
/// A system error.
pub fn remove_ledger_keys(dir: &Path) -> Result<(), KeyError> {
    for entry in fs::read_dir(dir).map_err(KeyError::io("list", dir))? {
        let entry = entry.map_err(KeyError::io("list", dir))?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name == LEDGER_KEY_FILE || name == LAST_SIGNED_FILE || ledger::is_further_key(&name) {
            fs::remove_file(entry.path()).map_err(KeyError::io("remove", &entry.path()))?;
        }
    }
    files::sync_dir(dir)
}

fn key_from_seed(name: &str, key_type: KeyType, seed: &[u8; 32]) -> Result<SigningKey, KeyError> {
    SigningKey::from_seed_typed(name, key_type, seed)
        .map_err(|error| KeyError::Origin { origin: name.to_owned(), error })
}

fn random_seed() -> Result<[u8; 32], KeyError> {
    let mut seed = [0; 32];
    rand::rngs::SysRng
        .try_fill_bytes(&mut seed)
        .map_err(|error| KeyError::Random { message: error.to_string() })?;
    Ok(seed)
}

/// Fails if the directory once had a ledger key, because a new key would start a second ledger. A node key, another
/// ledger key or a signed tree head shows it.
fn refuse_second_ledger(dir: &Path, missing: &Path) -> Result<(), KeyError> {
    let signed = LastSigned::load(dir)?.is_some_and(|last| last.size > TreeSize::EMPTY);
    let entries = fs::read_dir(dir).map_err(KeyError::io("list", dir))?;
    for entry in entries {
        let entry = entry.map_err(KeyError::io("list", dir))?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if (signed && name == LAST_SIGNED_FILE)
            || is_node_key(&name)
            || ledger::is_further_key(&name)
        {
            return Err(KeyError::LedgerKeyMissing {
                missing: missing.to_path_buf(),
                found: entry.path(),
            });
        }
    }
    Ok(())
}

/// Whether a file of this name holds a cosigning key: `node-<id>.key`. A member's `node-tls.key` is no such file, and
/// exists before the ledger key.
fn is_node_key(name: &str) -> bool {
    name.strip_prefix("node-")
        .and_then(|rest| rest.strip_suffix(".key"))
        .is_some_and(|id| id.parse::<u64>().is_ok())
}

fn expect_name(path: &Path, key: &SigningKey, expected: &str) -> Result<(), KeyError> {
    if key.name() == expected {
        return Ok(());
    }
    Err(KeyError::WrongName {
        path: path.to_path_buf(),
        found: key.name().to_owned(),
        expected: expected.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

    use super::files::temporary_name;
    use super::last_signed::tests::head;
    use super::*;

    fn open(dir: &Path, origin: Option<&str>) -> Result<Keys, KeyError> {
        KeyDir::open_or_create(dir, origin, 1)
    }

    fn set_mode(path: &Path, mode: u32) {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }

    pub(super) fn names(dir: &Path) -> Vec<String> {
        let mut names: Vec<String> = fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    #[test]
    fn keys_are_made_once_and_found_again() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("new/keys");
        let made = open(&dir, None).unwrap();
        assert_eq!(names(&dir), ["last-signed", "ledger.key", "node-1.key"]);
        for name in names(&dir) {
            assert_eq!(fs::metadata(dir.join(name)).unwrap().mode() & 0o777, 0o600);
        }
        assert_eq!(fs::metadata(&dir).unwrap().mode() & 0o777, 0o700);

        let found = open(&dir, None).unwrap();
        assert_eq!(found.origin, made.origin);
        assert_eq!(found.ledger.first(), made.ledger.first());
        assert_eq!(found.node.verifier_key(), made.node.verifier_key());
        assert_eq!(found.node.verifier_key().key_type(), KeyType::Cosignature);
        assert_eq!(found.node.name(), format!("{}/node/1", made.origin));

        let second = KeyDir::open_or_create(&dir, None, 2).unwrap();
        assert_eq!(second.ledger.first(), made.ledger.first());
        assert_ne!(second.node.verifier_key().public_key(), made.node.verifier_key().public_key());
    }

    #[test]
    fn default_origin_is_made_from_the_public_key() {
        let dir = tempfile::tempdir().unwrap();
        let keys = open(dir.path(), None).unwrap();
        let hash = sha256(&keys.ledger.first().public_key()).to_hex();
        assert_eq!(keys.origin, format!("scribe.invalid/{}", &hash[..16]));
        assert_eq!(keys.ledger.first().name(), keys.origin);
    }

    #[test]
    fn an_origin_is_fixed_when_the_keys_are_made() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(open(dir.path(), Some("example.com/a")).unwrap().origin, "example.com/a");
        assert_eq!(open(dir.path(), None).unwrap().origin, "example.com/a");
        let error = open(dir.path(), Some("example.com/b")).unwrap_err();
        assert!(matches!(error, KeyError::WrongName { .. }), "{error}");
        let dir = tempfile::tempdir().unwrap();
        assert!(matches!(open(dir.path(), Some("a+b")).unwrap_err(), KeyError::Origin { .. }));
    }

    #[test]
    fn a_key_others_can_read_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        open(dir.path(), None).unwrap();
        for (name, mode) in [("ledger.key", 0o640), ("node-1.key", 0o604), ("node-1.key", 0o620)] {
            let path = dir.path().join(name);
            set_mode(&path, mode);
            let error = open(dir.path(), None).unwrap_err();
            assert!(matches!(error, KeyError::Permissions { .. }), "{error}");
            assert!(error.to_string().contains(&format!("{mode:04o}")), "{error}");
            assert_eq!(error.hint().unwrap(), format!("chmod 600 {}", path.display()));
            set_mode(&path, 0o400);
            open(dir.path(), None).unwrap();
        }
    }

    /// As kubelet leaves a volume of a pod with an `fsGroup`, at each mount.
    #[test]
    fn group_access_in_a_kubernetes_volume_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        open(dir.path(), None).unwrap();
        set_mode(dir.path(), 0o2770);
        let path = dir.path().join("ledger.key");
        set_mode(&path, 0o660);
        open(dir.path(), None).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        set_mode(&path, 0o664);
        let error = open(dir.path(), None).unwrap_err();
        assert!(matches!(error, KeyError::Permissions { .. }), "{error}");
    }

    #[test]
    fn damaged_or_swapped_key_is_refused_and_never_printed() {
        let dir = tempfile::tempdir().unwrap();
        open(dir.path(), None).unwrap();
        let (ledger, node) = (dir.path().join("ledger.key"), dir.path().join("node-1.key"));
        let text = fs::read_to_string(&node).unwrap();

        fs::write(&node, &text[..text.len() - 9]).unwrap();
        let error = open(dir.path(), None).unwrap_err();
        assert!(matches!(error, KeyError::Malformed { .. }), "{error}");
        assert!(!error.to_string().contains(&text[text.len() - 30..text.len() - 9]));

        fs::write(&node, fs::read(&ledger).unwrap()).unwrap();
        assert!(matches!(open(dir.path(), None).unwrap_err(), KeyError::WrongType { .. }));
        fs::write(&node, "x".repeat(5_000)).unwrap();
        assert!(matches!(open(dir.path(), None).unwrap_err(), KeyError::TooLong { .. }));
        fs::write(&node, text).unwrap();
        assert!(open(dir.path(), None).is_ok());
    }

    #[test]
    fn a_lost_ledger_key_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        open(dir.path(), None).unwrap();
        fs::remove_file(dir.path().join("ledger.key")).unwrap();
        let error = open(dir.path(), None).unwrap_err();
        assert!(matches!(error, KeyError::LedgerKeyMissing { .. }), "{error}");

        let dir = tempfile::tempdir().unwrap();
        head(1, 1).store(dir.path()).unwrap();
        assert!(matches!(open(dir.path(), None).unwrap_err(), KeyError::LedgerKeyMissing { .. }));
    }

    #[test]
    fn a_tls_key_is_not_taken_for_a_node_key() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("node-tls.key"), "").unwrap();
        open(dir.path(), None).unwrap();
        assert_eq!(names(dir.path()), ["last-signed", "ledger.key", "node-1.key", "node-tls.key"]);
    }

    #[test]
    fn a_key_file_is_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("some.key");
        let first = new_key("a", KeyType::Ed25519).unwrap();
        write_new_key(&path, &first).unwrap();
        let second = new_key("a", KeyType::Ed25519).unwrap();
        assert!(write_new_key(&path, &second).is_err());
        assert_eq!(fs::read_to_string(&path).unwrap().trim_end(), first.to_text());
        assert_eq!(names(dir.path()), ["some.key"]);
    }

    #[test]
    fn a_leftover_temporary_file_does_no_harm() {
        let dir = tempfile::tempdir().unwrap();
        let leftover = temporary_name(&dir.path().join(LEDGER_KEY_FILE));
        fs::write(&leftover, "torn").unwrap();
        open(dir.path(), None).unwrap();
        assert_eq!(names(dir.path()), ["last-signed", "ledger.key", "node-1.key"]);
    }

    #[test]
    fn new_key_has_a_record_and_restored_key_has_none() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(LEDGER_KEY_FILE);
        // As after a crash between the record and the key. The next key has another name.
        begin_record(dir.path(), "example.com/before").unwrap();
        let key = new_ledger_key(Some("example.com/a")).unwrap();
        write_new_key(&path, &key).unwrap();
        let record = LastSigned::load(dir.path()).unwrap().unwrap();
        assert_eq!((record.size, record.root), (TreeSize::EMPTY, empty_root()));
        assert_eq!(record.origin, "example.com/a");

        // The key file alone, as from a backup: neither a start nor `keygen` invents a record.
        fs::remove_file(dir.path().join(LAST_SIGNED_FILE)).unwrap();
        open(dir.path(), None).unwrap();
        write_new_key(&path, &key).unwrap_err();
        assert_eq!(LastSigned::load(dir.path()).unwrap(), None);
    }

    #[test]
    fn temporary_files_with_secrets_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["ledger.key.123.tmp", "node-tls.key.9.tmp", "my.tmp", "a.b.tmp"] {
            fs::write(dir.path().join(name), "secret").unwrap();
        }
        remove_leftovers(dir.path());
        assert_eq!(names(dir.path()), ["a.b.tmp", "my.tmp"]);
    }
}
