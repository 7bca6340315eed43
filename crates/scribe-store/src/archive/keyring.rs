//! The keys of an encrypted archive, and the head of each encrypted object. Format in `docs/format-archive.md`.

use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::RwLock;
use scribe_proof::hash::sha256;
use tokio::sync::watch;

use super::cipher::{COMMITMENT_LENGTH, KEY_LENGTH, MessageKey, SALT_LENGTH};
use crate::world::World;

/// Most keys in a file. Members tell each other the id of each.
pub const KEYS_MAX: usize = 1_000;
const ID_LABEL: &[u8] = b"scribe/archive-key/v1\n";
const MAGIC: &[u8; 8] = b"SCRCRYP1";
/// Bytes before the first chunk of an object.
pub(super) const HEAD_LENGTH: usize = MAGIC.len() + 4 + 16 + SALT_LENGTH + COMMITMENT_LENGTH;

/// Names a key, and is no secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId(pub u32);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

/// Ids with commas between them.
pub fn show_ids(ids: impl IntoIterator<Item = KeyId>) -> String {
    ids.into_iter().map(|id| id.to_string()).collect::<Vec<_>>().join(", ")
}

/// One key of an archive.
#[derive(Clone, PartialEq, Eq)]
pub struct ArchiveKey {
    id: KeyId,
    secret: [u8; KEY_LENGTH],
}

impl fmt::Debug for ArchiveKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ArchiveKey({})", self.id)
    }
}

impl ArchiveKey {
    /// The key with these bytes, which must be random.
    pub fn new(secret: [u8; 32]) -> Self {
        let [a, b, c, d, ..] = sha256(&[ID_LABEL, &secret].concat()).0;
        Self { id: KeyId(u32::from_be_bytes([a, b, c, d])), secret }
    }

    /// Its id.
    pub fn id(&self) -> KeyId {
        self.id
    }

    /// Its line in a key file.
    pub fn to_line(&self) -> String {
        STANDARD.encode(self.secret) + "\n"
    }

    /// The keys of a file: one a line, in base64. Empty lines and those that begin with `#` mean nothing.
    ///
    /// # Errors
    /// The rule that is broken. It never quotes the file.
    pub(crate) fn parse_all(text: &str) -> Result<Vec<Self>, String> {
        let mut keys: Vec<Self> = Vec::new();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let bytes =
                STANDARD.decode(line).map_err(|_| format!("line {number} is not base64"))?;
            let key = Self::new(bytes.as_slice().try_into().map_err(|_| {
                format!("a key has {KEY_LENGTH} bytes, line {number} has {}", bytes.len())
            })?);
            match keys.iter().find(|known| known.id == key.id) {
                Some(known) if *known == key => {}
                Some(_) => return Err(format!("line {number} has the id of an earlier key")),
                None if keys.len() == KEYS_MAX => {
                    return Err(format!("it has more than {KEYS_MAX} keys"));
                }
                None => keys.push(key),
            }
        }
        if keys.is_empty() { Err("it has no key".to_owned()) } else { Ok(keys) }
    }
}

/// The start of an encrypted object. It names the ledger, so the object stays readable if `ledger` is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) key_id: KeyId,
    pub(super) cluster_id: [u8; 16],
    salt: [u8; SALT_LENGTH],
    commitment: [u8; COMMITMENT_LENGTH],
}

impl Head {
    /// `None` if the bytes begin with no head.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let (key_id, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (cluster_id, rest) = rest.split_first_chunk()?;
        let (salt, rest) = rest.split_first_chunk()?;
        let (key_id, commitment) = (KeyId(u32::from_be_bytes(*key_id)), *rest.first_chunk()?);
        Some(Self { key_id, cluster_id: *cluster_id, salt: *salt, commitment })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let id = self.key_id.0.to_be_bytes();
        [&MAGIC[..], &id, &self.cluster_id, &self.salt, &self.commitment].concat()
    }
}

/// Why a head gives no key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Locked {
    /// The keyring lacks its key. The object may be good.
    NeedsKey(KeyId),
    /// The head is changed, or of another object.
    Damaged,
}

/// The keys that a process has for an archive. A clone is another handle.
#[derive(Debug, Clone)]
pub struct Keyring(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// Never empty. The newest key is the first.
    keys: RwLock<Vec<ArchiveKey>>,
    /// The key for new objects, as a leader has chosen it. Without a choice it is the first.
    chosen: watch::Sender<Option<KeyId>>,
    world: World,
}

impl Keyring {
    /// The keys in the text of a key file.
    ///
    /// # Errors
    /// As `ArchiveKey::parse_all`.
    pub fn parse(text: &str, world: &World) -> Result<Self, String> {
        let keys = RwLock::new(ArchiveKey::parse_all(text)?);
        Ok(Self(Arc::new(Shared { keys, chosen: watch::Sender::new(None), world: world.clone() })))
    }

    /// Takes the keys of a newer text of the file.
    ///
    /// # Errors
    /// As `ArchiveKey::parse_all`, or a key is gone, which objects may need. The old keys stay then.
    pub fn reload(&self, text: &str) -> Result<(), String> {
        let (new, mut keys) = (ArchiveKey::parse_all(text)?, self.0.keys.write());
        if let Some(gone) = keys.iter().find(|key| !new.contains(key)) {
            return Err(format!("it lacks the key {}, which older objects may need", gone.id));
        }
        *keys = new;
        Ok(())
    }

    /// The ids of its keys, in the order of the file.
    pub fn ids(&self) -> Vec<KeyId> {
        self.0.keys.read().iter().map(ArchiveKey::id).collect()
    }

    /// The key that was chosen for new objects.
    pub fn chosen(&self) -> Option<KeyId> {
        *self.0.chosen.borrow()
    }

    /// Chooses the key for new objects.
    pub fn choose(&self, id: Option<KeyId>) {
        self.0.chosen.send_replace(id);
    }

    /// Waits until a key is chosen.
    pub async fn wait_for_choice(&self) {
        // This keyring keeps the sender.
        let _ = self.0.chosen.subscribe().wait_for(Option::is_some).await;
    }

    /// A new encrypted object, under the key `wanted`, else the chosen one, else the first.
    pub(super) fn encrypt(
        &self,
        wanted: Option<KeyId>,
        cluster_id: [u8; 16],
        name: &str,
        plain: &[u8],
        out: &mut Vec<u8>,
    ) {
        let (wanted, salt) = (wanted.or(self.chosen()), self.0.world.random());
        let keys = self.0.keys.read();
        let input = keys.iter().find(|key| Some(key.id) == wanted).unwrap_or(&keys[0]).clone();
        drop(keys);
        let key = MessageKey::derive(&input.secret, &salt, &context(&cluster_id, name));
        out.clear();
        out.extend(
            Head { key_id: input.id, cluster_id, salt, commitment: key.commitment }.encode(),
        );
        key.encrypt(plain, out);
    }

    /// The key of the object with this name and head.
    pub(super) fn unlock(&self, name: &str, head: &Head) -> Result<MessageKey, Locked> {
        let (context, keys) = (context(&head.cluster_id, name), self.0.keys.read());
        let derive = |key: &ArchiveKey| {
            MessageKey::of_message(&key.secret, &head.salt, &head.commitment, &context)
        };
        match keys.iter().find(|key| key.id == head.key_id) {
            Some(key) => derive(key).map_err(|_| Locked::Damaged),
            // Else a flipped bit in the id would send the operator to look for a key that never was.
            None if keys.iter().any(|key| derive(key).is_ok()) => Err(Locked::Damaged),
            None => Err(Locked::NeedsKey(head.key_id)),
        }
    }
}

fn context(cluster_id: &[u8; 16], name: &str) -> Vec<u8> {
    [cluster_id, name.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(byte: u8) -> String {
        ArchiveKey::new([byte; KEY_LENGTH]).to_line()
    }

    #[test]
    fn key_file_may_have_comments_and_its_errors_quote_no_secret() {
        let text = format!("# 2026\r\n {} \r\n\n{}{}", line(1).trim(), line(2), line(1));
        let keys = ArchiveKey::parse_all(&text).unwrap();
        assert_eq!(keys, [ArchiveKey::new([1; 32]), ArchiveKey::new([2; 32])]);
        assert_eq!(format!("{:?}", keys[0]), format!("ArchiveKey({})", keys[0].id()));
        for (wrong, rule) in [
            ("# none\n".to_owned(), "it has no key"),
            (line(1) + "my secret", "line 2 is not base64"),
            ("ab".repeat(32), "a key has 32 bytes, line 1 has 48"),
        ] {
            assert_eq!(ArchiveKey::parse_all(&wrong).unwrap_err(), rule);
        }
    }

    #[test]
    fn reload_adds_keys_and_drops_none() {
        let keyring = Keyring::parse(&line(1), &World::real()).unwrap();
        let old = keyring.ids();
        assert!(keyring.reload(&line(2)).unwrap_err().contains(&old[0].to_string()));
        keyring.reload("").unwrap_err();
        assert_eq!(keyring.ids(), old);
        keyring.reload(&(line(2) + &line(1))).unwrap();
        assert_eq!(keyring.ids()[1..], old);
    }
}
