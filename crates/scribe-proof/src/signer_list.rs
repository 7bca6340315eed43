//! Signer lists: notes in which a ledger's owner names the keys that sign it now (`docs/format-proof.md`).
//!
//! A checkpoint carries its list, so the owner's key verifies it offline, however often machines and keys have been replaced.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::checkpoint::SignedCheckpoint;
use crate::index::{TreeSize, parse_decimal};
use crate::key::{KeyType, SigningKey, VerifierKey};
use crate::note::{Note, NoteError, Signature, sign_note};

/// Longest list, in bytes.
pub const SIGNER_LIST_LENGTH_MAX: usize = 16 * 1024;
const HEADER: &str = "scribe-ledger/signers/v1";
/// Begins the body of an entry, before its version.
const ENTRY_HEADER: &str = "scribe-ledger/owners/v";
const OWNERS_MAX: usize = 4;
const NODES_MAX: usize = 64;
/// Follows the origin in the name of the line that carries a list.
const CARRIER: &str = "/signers";

/// Why a signer list is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SignerListError {
    /// The note is too long.
    #[error("signer list is {found} bytes long, at most {SIGNER_LIST_LENGTH_MAX} are allowed")]
    TooLong {
        /// Bytes found.
        found: usize,
    },
    /// It is no note.
    #[error(transparent)]
    Note(#[from] NoteError),
    /// A line is missing or has another form.
    #[error("signer list line {line} must be {expected}")]
    Line {
        /// 1-based line.
        line: usize,
        /// Its form.
        expected: &'static str,
    },
    /// Two lines have the same public key.
    #[error("signer list has the same public key twice")]
    DuplicateKey,
    /// Its signature lines are not those of owners.
    #[error(
        "signer list must have 1 to {OWNERS_MAX} signatures, by keys that are named after its origin"
    )]
    Signatures,
    /// The keys beside it are not those that have signed it.
    #[error("signer list must come with the keys of its signatures, in their order")]
    Owners,
    /// An entry is of a later format.
    #[error("it holds a signer list in a later format")]
    LaterEntry,
    /// A checkpoint carries two.
    #[error("checkpoint carries more than one signer list")]
    SecondList,
}

/// The latest time that the ledger was continued from a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The serial of the list with which it continued.
    pub serial: u64,
    /// The entries that the copy had.
    pub size: TreeSize,
}

/// What a signer list says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedgerSigners {
    /// A later list has a higher one. It is above 0, which stands for no list.
    pub serial: u64,
    /// The ledger key. Its name is the origin.
    pub log: VerifierKey,
    /// The ID and the key of each voting node, by ascending ID.
    pub nodes: Vec<(u64, VerifierKey)>,
    /// See [`Recovery`].
    pub recovery: Option<Recovery>,
}

/// A well-formed list with its signatures. It proves nothing until [`Self::is_signed_by`] holds for a trusted key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignerList {
    signers: LedgerSigners,
    note: Note,
}

fn key_text(key: &VerifierKey) -> String {
    STANDARD.encode([&[key.key_type() as u8][..], &key.public_key()].concat())
}

fn parse_key(name: &str, key_type: KeyType, text: &str) -> Option<VerifierKey> {
    let bytes = STANDARD.decode(text).ok()?;
    let public_key = bytes.strip_prefix(&[key_type as u8])?.try_into().ok()?;
    VerifierKey::new(name, key_type, public_key).ok()
}

/// The ID of a node of this ledger, if the key is named as one.
pub(crate) fn node_id_of(key: &VerifierKey, origin: &str) -> Option<u64> {
    parse_decimal(key.name().strip_prefix(origin)?.strip_prefix("/node/")?)
}

impl LedgerSigners {
    fn to_text(&self) -> String {
        let LedgerSigners { serial, log, nodes, recovery } = self;
        let mut text =
            format!("{HEADER}\norigin {}\nserial {serial}\nlog {}\n", log.name(), key_text(log));
        text.extend(nodes.iter().map(|(id, key)| format!("node {id} {}\n", key_text(key))));
        text.extend(recovery.map(|it| format!("recovered {} {}\n", it.serial, it.size)));
        text
    }

    fn parse(text: &str) -> Result<LedgerSigners, SignerListError> {
        let lines = Vec::from_iter(text.split_terminator('\n'));
        let after = |at: usize, keyword: &str| lines.get(at)?.strip_prefix(keyword);
        let wrong = |at: usize, expected| SignerListError::Line { line: at + 1, expected };
        after(0, HEADER).filter(|rest| rest.is_empty()).ok_or(wrong(0, HEADER))?;
        let origin = after(1, "origin ").ok_or(wrong(1, "origin <origin>"))?;
        let serial = after(2, "serial ").and_then(parse_decimal).filter(|serial| *serial > 0);
        let serial = serial.ok_or(wrong(2, "serial <number above 0>"))?;
        let log = after(3, "log ").and_then(|key| parse_key(origin, KeyType::Ed25519, key));
        let log = log.ok_or(wrong(3, "log <key of type 01>"))?;
        let mut nodes = Vec::<(u64, VerifierKey)>::new();
        while nodes.is_empty()
            || nodes.len() < NODES_MAX && after(4 + nodes.len(), "node ").is_some()
        {
            let at = 4 + nodes.len();
            let node = after(at, "node ").and_then(|rest| {
                let (id, key) = rest.split_once(' ')?;
                let id = parse_decimal(id).filter(|id| nodes.last().is_none_or(|it| it.0 < *id))?;
                Some((id, parse_key(&format!("{origin}/node/{id}"), KeyType::Cosignature, key)?))
            });
            nodes.push(node.ok_or(wrong(at, "node <ascending ID> <key of type 04>"))?);
        }
        let at = 4 + nodes.len();
        let recovery = lines.get(at).map(|_| {
            let (own, size) = after(at, "recovered ")?.split_once(' ')?;
            let own = parse_decimal(own).filter(|own| (1..=serial).contains(own))?;
            Some(Recovery { serial: own, size: TreeSize::new(parse_decimal(size)?) })
        });
        let expected = "recovered <serial up to the list's> <tree size>, after at most 64 nodes";
        let recovery = recovery.map(|it| it.ok_or(wrong(at, expected))).transpose()?;
        if lines.len() > at + 1 {
            return Err(wrong(at + 1, "empty"));
        }
        let keys = nodes.iter().map(|(_, key)| key).chain([&log]).map(VerifierKey::public_key);
        if BTreeSet::from_iter(keys).len() <= nodes.len() {
            return Err(SignerListError::DuplicateKey);
        }
        Ok(LedgerSigners { serial, log, nodes, recovery })
    }
}

impl SignerList {
    /// Signs a list with the keys of one to four owners.
    ///
    /// # Errors
    /// What [`Self::parse`] would refuse.
    pub fn sign(
        signers: &LedgerSigners,
        owners: &[&SigningKey],
    ) -> Result<SignerList, SignerListError> {
        SignerList::parse(&sign_note(&signers.to_text(), owners)?.to_text())
    }

    /// Reads a list. No signature is checked.
    ///
    /// # Errors
    /// The rule that the text breaks.
    pub fn parse(text: &str) -> Result<SignerList, SignerListError> {
        if text.len() > SIGNER_LIST_LENGTH_MAX {
            return Err(SignerListError::TooLong { found: text.len() });
        }
        let note = Note::parse(text)?;
        let signers = LedgerSigners::parse(&note.text)?;
        let is_of_owner = |line: &Signature| line.name == signers.log.name();
        if note.signatures.len() > OWNERS_MAX || !note.signatures.iter().all(is_of_owner) {
            return Err(SignerListError::Signatures);
        }
        Ok(SignerList { signers, note })
    }

    /// The list that a checkpoint carries. Anyone can add a line to a note, so one that is malformed, of a later version or of
    /// another ledger counts as none.
    ///
    /// # Errors
    /// [`SignerListError::SecondList`].
    pub fn carried_by(signed: &SignedCheckpoint) -> Result<Option<SignerList>, SignerListError> {
        let origin = signed.checkpoint().origin.as_str();
        let mut lines = (signed.note().signatures.iter())
            .filter(|line| line.key_id == 0 && line.name.strip_suffix(CARRIER) == Some(origin));
        let (first, None) = (lines.next(), lines.next()) else {
            return Err(SignerListError::SecondList);
        };
        let list = first.and_then(|line| SignerList::parse(str::from_utf8(&line.bytes).ok()?).ok());
        Ok(list.filter(|list| list.signers.log.name() == origin))
    }

    /// The line with which a checkpoint carries it. Verifiers that know no lists ignore it, as the signature of an unknown key.
    pub fn carrier_line(&self) -> Signature {
        let name = format!("{}{CARRIER}", self.signers.log.name());
        Signature { name, key_id: 0, bytes: self.to_text().into_bytes() }
    }

    /// Whether this key has signed it.
    pub fn is_signed_by(&self, owner: &VerifierKey) -> bool {
        owner.key_type() == KeyType::Ed25519 && self.note.verify(owner) == Ok(true)
    }

    /// What it says.
    pub const fn signers(&self) -> &LedgerSigners {
        &self.signers
    }

    /// The note as text: what [`Self::parse`] reads.
    pub fn to_text(&self) -> String {
        self.note.to_text()
    }
}

/// A list as the ledger stores it: with the owners' public keys, which its signature lines only identify.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignerEntry {
    owners: Vec<VerifierKey>,
    list: SignerList,
}

impl SignerEntry {
    /// Checks that exactly these keys have signed the list.
    ///
    /// # Errors
    /// [`SignerListError::Owners`].
    pub fn new(list: SignerList, owners: Vec<VerifierKey>) -> Result<SignerEntry, SignerListError> {
        let lines = &list.note.signatures;
        let has_signed = |(line, key): (&Signature, _)| line.is_by(key) && list.is_signed_by(key);
        if lines.len() != owners.len() || !lines.iter().zip(&owners).all(has_signed) {
            return Err(SignerListError::Owners);
        }
        Ok(SignerEntry { owners, list })
    }

    /// Signs the list that follows `previous`. The serial is the time, so that it also outranks a list that was lost.
    /// `recovered` is the size of the copy from which the ledger continues, if it does.
    ///
    /// # Errors
    /// As [`SignerList::sign`].
    pub fn sign(
        previous: Option<&LedgerSigners>,
        (log, nodes): (VerifierKey, Vec<(u64, VerifierKey)>),
        recovered: Option<TreeSize>,
        now_s: u64,
        owners: &[SigningKey],
    ) -> Result<SignerEntry, SignerListError> {
        let serial = previous.map_or(0, |it| it.serial).saturating_add(1).max(now_s);
        let recovery = recovered.map(|size| Recovery { serial, size });
        let recovery = recovery.or(previous.and_then(|it| it.recovery));
        let signers = LedgerSigners { serial, log, nodes, recovery };
        let list = SignerList::sign(&signers, &Vec::from_iter(owners))?;
        SignerEntry::new(list, owners.iter().map(|key| key.verifier_key().clone()).collect())
    }

    /// Reads the body of a leaf of subtype [`SIGNERS_SUBTYPE`](crate::leaf::SIGNERS_SUBTYPE), and checks its signatures.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn parse(body: &[u8]) -> Result<SignerEntry, SignerListError> {
        let text = str::from_utf8(body).ok().and_then(|it| it.strip_prefix(ENTRY_HEADER));
        let text = text.ok_or(SignerListError::Owners)?;
        let text = text.strip_prefix("1\n").ok_or(SignerListError::LaterEntry)?;
        let (owners, list) = text.split_once("\n\n").ok_or(SignerListError::Owners)?;
        let owners = owners.split('\n').take(OWNERS_MAX + 1).map(VerifierKey::parse);
        SignerEntry::new(SignerList::parse(list)?, owners.collect::<Result<_, _>>()?)
    }

    /// What [`Self::parse`] reads.
    pub fn to_text(&self) -> String {
        let owners = String::from_iter(self.owners.iter().map(|key| key.to_string() + "\n"));
        format!("{ENTRY_HEADER}1\n{owners}\n{}", self.list.to_text())
    }

    /// The keys that have signed.
    pub fn owners(&self) -> &[VerifierKey] {
        &self.owners
    }

    /// The list.
    pub const fn list(&self) -> &SignerList {
        &self.list
    }

    /// What the list says.
    pub const fn signers(&self) -> &LedgerSigners {
        &self.list.signers
    }
}
