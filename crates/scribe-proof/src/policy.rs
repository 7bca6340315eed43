//! Policies: which ledger keys a user trusts, and how many cosigners must agree (<https://c2sp.org/tlog-policy>).
//!
//! ```text
//! log <verifier key> [<url>]
//! witness <name> <verifier key> [<url>]
//! group <name> <k|any|all> <member>...
//! quorum <name|none>
//! # scribe-owner <verifier key> <lowest serial>
//! ```
//!
//! A checkpoint satisfies a policy if one of its logs signed it and its quorum cosigned it. Names mean something only
//! within the policy; signatures are matched by key. An owner's [signer list](crate::signer_list) can name other keys.

mod owners;

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use crate::checkpoint::{CheckpointError, SignedCheckpoint};
use crate::cosignature;
use crate::index::parse_decimal;
use crate::key::{KeyType, VerifierKey};
use crate::note::NoteError;
use crate::signer_list::{Recovery, SignerListError};

/// Longest policy text, in bytes.
pub const POLICY_LENGTH_MAX: usize = 256 * 1024;
/// Most logs, most witnesses and most groups of a policy, each. The specification asks for 32.
pub const POLICY_MEMBERS_MAX: usize = 128;
/// Most items read of a line: a group's name, its threshold, and one member too many. A group cannot have more
/// members than there are witnesses, so one of that many names is always refused.
const ITEMS_MAX: usize = POLICY_MEMBERS_MAX + 3;

/// The group that a signer list replaces.
const NODE_GROUP: &str = "node-majority";

/// Why a policy is refused, or a checkpoint does not satisfy it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PolicyError {
    /// The text is too long.
    #[error("policy is {found} bytes long, at most 262144 are allowed")]
    TooLong {
        /// Bytes found.
        found: usize,
    },
    /// A line breaks a rule.
    #[error("policy line {line}: {problem}")]
    Line {
        /// 1-based line.
        line: usize,
        /// The rule.
        problem: LineProblem,
    },
    /// No quorum line.
    #[error("policy has no quorum line; hint: `quorum none` asks for no cosignatures")]
    NoQuorum,
    /// No log of the policy has this origin.
    #[error("checkpoint is of origin {found:?}, the policy has no log of that name")]
    UnknownOrigin {
        /// The origin found.
        found: String,
    },
    /// No log of the policy signed.
    #[error("checkpoint of {origin:?} is not signed by any key the policy has for that log")]
    NotSigned {
        /// The origin.
        origin: String,
    },
    /// A known key's signature does not fit, or the checkpoint cannot be checked with a key.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// The checkpoint carries two signer lists.
    #[error(transparent)]
    SignerList(#[from] SignerListError),
    /// The signers of a larger checkpoint were replaced before the pinned one was signed.
    #[error(
        "checkpoint is signed under the signer list {found}, but an earlier one was signed under the later list {pinned}; if the ledger's nodes have changed, its owner must sign a new list"
    )]
    FormerSigners {
        /// The serial of its list; 0 without one.
        found: u64,
        /// That of the pinned checkpoint.
        pinned: u64,
    },
    /// Too few cosignatures.
    #[error("quorum {quorum:?} is not met: cosigned by {found} of the policy's {of} witnesses")]
    QuorumNotMet {
        /// Name of the quorum.
        quorum: String,
        /// Witnesses that cosigned.
        found: usize,
        /// Witnesses of the policy.
        of: usize,
    },
    /// The owner's list has fewer nodes than the policy's threshold, so no checkpoint under that list can satisfy it.
    #[error(
        "the owner's list names {listed} node{}, and your policy requires {required}",
        if *listed == 1 { "" } else { "s" }
    )]
    TooFewListed {
        /// Nodes of the list.
        listed: usize,
        /// The threshold that the policy has for its nodes.
        required: usize,
    },
}

impl PolicyError {
    /// Whether the ledger has signed, and only cosignatures are missing. That alone is no sign of a forgery.
    #[must_use]
    pub const fn is_unmet_quorum(&self) -> bool {
        matches!(self, PolicyError::QuorumNotMet { .. } | PolicyError::TooFewListed { .. })
    }
}

/// The rule a policy line breaks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LineProblem {
    /// Control characters other than tab.
    #[error("control characters other than tab are not allowed")]
    ControlCharacter,
    /// Neither log, witness, group nor quorum.
    #[error("a line begins with log, witness, group, quorum or #")]
    Keyword,
    /// Too few or too many items.
    #[error("expected {0}")]
    Items(&'static str),
    /// A verifier key that cannot be used.
    #[error(transparent)]
    Key(#[from] NoteError),
    /// The same public key twice.
    #[error("this public key was listed before")]
    DuplicateKey,
    /// Two keys with the same name and key id: no signature line tells them apart.
    #[error(
        "key id {key_id:08x} of {name} belongs to another key on an earlier line, so a signature \
         line could mean either; hint: make a new key"
    )]
    SameKeyId {
        /// The name of both keys.
        name: String,
        /// The id of both keys.
        key_id: u32,
    },
    /// The name is taken, reserved or malformed.
    #[error("name {0:?} is empty, has spaces, is reserved or was defined before")]
    Name(String),
    /// The name is not defined on an earlier line.
    #[error("name {0:?} is not defined on an earlier line")]
    UnknownName(String),
    /// The name is a member of a group already.
    #[error("name {0:?} is a member of a group already")]
    DuplicateMember(String),
    /// A threshold outside 1 to the number of members.
    #[error("threshold must be any, all, or a number from 1 to {members}")]
    Threshold {
        /// Members of the group.
        members: usize,
    },
    /// More than one quorum line.
    #[error("there must be exactly one quorum line")]
    SecondQuorum,
    /// Too many owners, logs, witnesses or groups.
    #[error("at most 128 owners, logs, witnesses and groups each are allowed")]
    TooMany,
}

/// A trusted set of ledgers and cosigners.
///
/// Invariants: no two logs and no two witnesses share a public key; no two keys share name and key id; witness and
/// group names are unique; members come before their group, and are in one group only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    owners: Vec<Owner>,
    logs: Vec<Log>,
    witnesses: Vec<Witness>,
    groups: Vec<Group>,
    quorum: Option<Member>,
    /// The group whose members come from a signer list; `None` in a policy as written. Only the threshold of this
    /// group can exceed the number of its members.
    listed_group: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Log {
    key: VerifierKey,
    url: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Witness {
    name: String,
    key: VerifierKey,
    url: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Group {
    name: String,
    threshold: Threshold,
    members: Vec<Member>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Threshold {
    Any,
    All,
    AtLeast(usize),
}

/// A key whose lists a verifier follows.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Owner {
    key: VerifierKey,
    /// Lists with a lower serial are ignored.
    serial_min: u64,
}

impl Threshold {
    fn majority_of(members: usize) -> Threshold {
        Threshold::AtLeast(members / 2 + 1)
    }
}

impl Group {
    /// How many of its members must be satisfied.
    fn required(&self) -> usize {
        match self.threshold {
            Threshold::Any => 1,
            Threshold::All => self.members.len(),
            Threshold::AtLeast(k) => k,
        }
    }
}

/// An index into `witnesses` or `groups`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Member {
    Witness(usize),
    Group(usize),
}

/// Who satisfied a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PolicyReport {
    /// The ledger key that signed.
    pub log: VerifierKey,
    /// All witnesses of the policy that cosigned, in its order, also beyond the quorum.
    pub cosigners: Vec<Cosigner>,
    /// The serial of the signer list that names these keys; 0 if the policy itself does.
    pub serial: u64,
    /// The latest recovery, as that list states it.
    pub recovery: Option<Recovery>,
}

/// A witness that cosigned a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cosigner {
    /// The witness's name in the policy.
    pub name: String,
    /// The name of its key.
    pub key_name: String,
    /// When it cosigned, in seconds since 1970-01-01 UTC, by its own clock.
    pub timestamp_s: u64,
}

impl Policy {
    /// The policy that trusts one key, as a ledger's key and as its owner's, and demands no cosignatures.
    ///
    /// # Errors
    /// [`PolicyError::Line`] if `key` is not a [`KeyType::Ed25519`] key.
    pub fn from_key(key: VerifierKey) -> Result<Policy, PolicyError> {
        let owners = Vec::from([Owner { key: key.clone(), serial_min: 0 }]);
        Ok(Policy { owners, ..Policy::majority(key, Vec::new())? })
    }

    /// The policy that demands the ledger's signature and cosignatures by a majority of `nodes`, given as names and
    /// keys. Without nodes it demands no cosignatures.
    ///
    /// # Errors
    /// [`PolicyError::Line`] with the line of the policy's text that breaks a rule.
    pub fn majority(
        ledger: VerifierKey,
        nodes: Vec<(String, VerifierKey)>,
    ) -> Result<Policy, PolicyError> {
        let mut text = format!("log {ledger}\n");
        let mut members = String::new();
        for (at, (name, key)) in nodes.iter().enumerate() {
            // A space or newline in a name would add words or lines to the policy.
            if name.is_empty() || name.bytes().any(|byte| byte <= b' ') {
                let problem = LineProblem::Name(name.clone());
                return Err(PolicyError::Line { line: at + 2, problem });
            }
            text.push_str(&format!("witness {name} {key}\n"));
            members.push(' ');
            members.push_str(name);
        }
        if nodes.is_empty() {
            text.push_str("quorum none\n");
        } else {
            let threshold = nodes.len() / 2 + 1;
            text.push_str(&format!(
                "group {NODE_GROUP} {threshold}{members}\nquorum {NODE_GROUP}\n"
            ));
        }
        // The parser checks every rule, as for a policy from a file.
        Policy::parse(&text)
    }

    /// Reads a policy.
    ///
    /// # Errors
    /// [`PolicyError::TooLong`], [`PolicyError::NoQuorum`], or [`PolicyError::Line`] with the first wrong line.
    pub fn parse(text: &str) -> Result<Policy, PolicyError> {
        if text.len() > POLICY_LENGTH_MAX {
            return Err(PolicyError::TooLong { found: text.len() });
        }
        let mut reader = PolicyReader::default();
        for (at, line) in text.split('\n').enumerate() {
            reader.line(line).map_err(|problem| PolicyError::Line { line: at + 1, problem })?;
        }
        Ok(Policy { quorum: reader.quorum.ok_or(PolicyError::NoQuorum)?, ..reader.policy })
    }

    /// The policy as text: owners, logs, witnesses, groups, then the quorum. Other comments are lost.
    pub fn to_text(&self) -> String {
        let url = |url: &Option<String>| url.as_ref().map_or_default(|url| format!(" {url}"));
        let mut text = String::new();
        for Owner { key, serial_min } in &self.owners {
            text.push_str(&format!("# scribe-owner {key} {serial_min}\n"));
        }
        for log in &self.logs {
            text.push_str(&format!("log {}{}\n", log.key, url(&log.url)));
        }
        for Witness { name, key, url: at } in &self.witnesses {
            text.push_str(&format!("witness {name} {key}{}\n", url(at)));
        }
        for Group { name, threshold, members } in &self.groups {
            let threshold = match threshold {
                Threshold::Any => "any".to_string(),
                Threshold::All => "all".to_string(),
                Threshold::AtLeast(k) => k.to_string(),
            };
            text.push_str(&format!("group {name} {threshold}"));
            for member in members {
                text.push(' ');
                text.push_str(self.name_of(*member));
            }
            text.push('\n');
        }
        text.push_str(&format!("quorum {}\n", self.quorum_name()));
        text
    }

    /// The ledger keys, in order.
    pub fn log_keys(&self) -> impl Iterator<Item = &VerifierKey> {
        self.logs.iter().map(|log| &log.key)
    }

    /// The witnesses' names and keys, in order.
    pub fn witness_keys(&self) -> impl Iterator<Item = (&str, &VerifierKey)> {
        self.witnesses.iter().map(|witness| (witness.name.as_str(), &witness.key))
    }

    /// The name of the quorum; `none` if no cosignatures are demanded.
    pub fn quorum_name(&self) -> &str {
        match self.quorum {
            Some(member) => self.name_of(member),
            None => "none",
        }
    }

    fn evaluate_as_written(
        &self,
        checkpoint: &SignedCheckpoint,
    ) -> Result<PolicyReport, PolicyError> {
        let origin = &checkpoint.checkpoint().origin;
        let mut known = false;
        let mut signed_by = None;
        // Every key is checked: while a key is being replaced, the ledger has two. The signature of another ledger's
        // key counts for nothing, but it must fit.
        for log in &self.logs {
            if log.key.name() != *origin {
                let note = checkpoint.note();
                note.verify(&log.key).map_err(CheckpointError::from)?;
                continue;
            }
            known = true;
            match checkpoint.verify(&log.key) {
                Ok(_) => signed_by = signed_by.or(Some(&log.key)),
                Err(CheckpointError::NotSigned { .. }) => (),
                Err(error) => return Err(error.into()),
            }
        }
        if !known {
            return Err(PolicyError::UnknownOrigin { found: origin.clone() });
        }
        let log = signed_by.ok_or_else(|| PolicyError::NotSigned { origin: origin.clone() })?;
        let (cosigners, cosigned) = self.find_cosigners(checkpoint)?;
        if !self.quorum_met(&cosigned) {
            return Err(self.too_few_listed().unwrap_or_else(|| PolicyError::QuorumNotMet {
                quorum: self.quorum_name().to_string(),
                found: cosigners.len(),
                of: self.witnesses.len(),
            }));
        }
        Ok(PolicyReport { log: log.clone(), cosigners, serial: 0, recovery: None })
    }

    /// The policy's witnesses that cosigned a checkpoint, in its order, enough or not. Ignores the ledger's key.
    ///
    /// # Errors
    /// [`PolicyError::Checkpoint`] if the cosignature of one of them does not fit.
    pub fn cosigners(&self, checkpoint: &SignedCheckpoint) -> Result<Vec<Cosigner>, PolicyError> {
        Ok(self.find_cosigners(checkpoint)?.0)
    }

    /// The cosigners, and for each witness of the policy in order whether it cosigned.
    fn find_cosigners(
        &self,
        checkpoint: &SignedCheckpoint,
    ) -> Result<(Vec<Cosigner>, Vec<bool>), PolicyError> {
        let mut cosigners = Vec::new();
        let mut cosigned = Vec::with_capacity(self.witnesses.len());
        for witness in &self.witnesses {
            let timestamp = cosignature::find(checkpoint.note(), &witness.key)
                .map_err(CheckpointError::from)?;
            cosigned.push(timestamp.is_some());
            if let Some(timestamp_s) = timestamp {
                cosigners.push(Cosigner {
                    name: witness.name.clone(),
                    key_name: witness.key.name().to_string(),
                    timestamp_s,
                });
            }
        }
        Ok((cosigners, cosigned))
    }

    /// Whether these witnesses (one flag each, in order) meet the quorum.
    pub(crate) fn quorum_met(&self, cosigned: &[bool]) -> bool {
        let mut met: Vec<bool> = Vec::with_capacity(self.groups.len());
        let holds = |member: Member, met: &[bool]| match member {
            Member::Witness(at) => cosigned[at],
            Member::Group(at) => met[at],
        };
        // Members come before their group, so one pass is enough.
        for group in &self.groups {
            let count = group.members.iter().filter(|member| holds(**member, &met)).count();
            met.push(count >= group.required());
        }
        self.quorum.is_none_or(|member| holds(member, &met))
    }

    fn name_of(&self, member: Member) -> &str {
        match member {
            Member::Witness(at) => &self.witnesses[at].name,
            Member::Group(at) => &self.groups[at].name,
        }
    }

    fn find(&self, name: &str) -> Option<Member> {
        let witness = self.witnesses.iter().position(|witness| witness.name == name);
        let group = || self.groups.iter().position(|group| group.name == name);
        witness.map(Member::Witness).or_else(|| group().map(Member::Group))
    }
}

impl core::str::FromStr for Policy {
    type Err = PolicyError;

    fn from_str(text: &str) -> Result<Policy, PolicyError> {
        Policy::parse(text)
    }
}

struct PolicyReader {
    policy: Policy,
    quorum: Option<Option<Member>>,
    /// Every member of every group so far.
    grouped: Vec<Member>,
}

impl Default for PolicyReader {
    fn default() -> PolicyReader {
        let policy = Policy {
            owners: Vec::new(),
            logs: Vec::new(),
            witnesses: Vec::new(),
            groups: Vec::new(),
            quorum: None,
            listed_group: None,
        };
        PolicyReader { policy, quorum: None, grouped: Vec::new() }
    }
}

impl PolicyReader {
    fn line(&mut self, line: &str) -> Result<(), LineProblem> {
        if line.bytes().any(|byte| (byte < 0x20 && byte != b'\t') || byte == 0x7f) {
            return Err(LineProblem::ControlCharacter);
        }
        // Only space and tab separate; other Unicode spaces belong to names.
        let mut items = line.split([' ', '\t']).filter(|item| !item.is_empty());
        let Some(keyword) = items.next() else {
            return Ok(());
        };
        let items: Vec<&str> = items.take(ITEMS_MAX).collect();
        match keyword {
            "#" if let ["scribe-owner", items @ ..] = &items[..] => self.owner(items),
            _ if keyword.starts_with('#') => Ok(()),
            "log" => self.log(&items),
            "witness" => self.witness(&items),
            "group" => self.group(&items),
            "quorum" => self.quorum(&items),
            _ => Err(LineProblem::Keyword),
        }
    }

    /// It is a comment, so that other verifiers accept the policy.
    fn owner(&mut self, items: &[&str]) -> Result<(), LineProblem> {
        let form = LineProblem::Items("# scribe-owner <verifier key> <lowest serial>");
        let [key, serial] = items else { return Err(form) };
        let (key, serial_min) =
            (parse_key(key, KeyType::Ed25519)?, parse_decimal(serial).ok_or(form)?);
        check_capacity(self.policy.owners.len())?;
        self.policy.owners.push(Owner { key, serial_min });
        Ok(())
    }

    fn log(&mut self, items: &[&str]) -> Result<(), LineProblem> {
        let (key, url) = match items {
            [key] => (key, None),
            [key, url] => (key, Some((*url).to_string())),
            _ => return Err(LineProblem::Items("log <verifier key> [<url>]")),
        };
        let key = parse_key(key, KeyType::Ed25519)?;
        let logs = &self.policy.logs;
        check_capacity(logs.len())?;
        if logs.iter().any(|log| log.key.public_key() == key.public_key()) {
            return Err(LineProblem::DuplicateKey);
        }
        self.check_key_id(&key)?;
        self.policy.logs.push(Log { key, url });
        Ok(())
    }

    fn witness(&mut self, items: &[&str]) -> Result<(), LineProblem> {
        let (name, key, url) = match items {
            [name, key] => (name, key, None),
            [name, key, url] => (name, key, Some((*url).to_string())),
            _ => return Err(LineProblem::Items("witness <name> <verifier key> [<url>]")),
        };
        let key = parse_key(key, KeyType::Cosignature)?;
        let name = self.new_name(name)?;
        let witnesses = &self.policy.witnesses;
        check_capacity(witnesses.len())?;
        if witnesses.iter().any(|witness| witness.key.public_key() == key.public_key()) {
            return Err(LineProblem::DuplicateKey);
        }
        self.check_key_id(&key)?;
        self.policy.witnesses.push(Witness { name, key, url });
        Ok(())
    }

    fn group(&mut self, items: &[&str]) -> Result<(), LineProblem> {
        let (name, threshold, names) = match items {
            [name, threshold, names @ ..] if !names.is_empty() => (name, threshold, names),
            _ => return Err(LineProblem::Items("group <name> <k|any|all> <member>...")),
        };
        let name = self.new_name(name)?;
        check_capacity(self.policy.groups.len())?;
        let threshold = match *threshold {
            "any" => Threshold::Any,
            "all" => Threshold::All,
            number => match parse_decimal(number) {
                Some(k) if k >= 1 && k <= names.len() as u64 => Threshold::AtLeast(k as usize),
                _ => {
                    return Err(LineProblem::Threshold { members: names.len() });
                }
            },
        };
        let mut members = Vec::with_capacity(names.len());
        for name in names {
            let member = self
                .policy
                .find(name)
                .ok_or_else(|| LineProblem::UnknownName((*name).to_string()))?;
            if self.grouped.contains(&member) {
                return Err(LineProblem::DuplicateMember((*name).to_string()));
            }
            self.grouped.push(member);
            members.push(member);
        }
        self.policy.groups.push(Group { name, threshold, members });
        Ok(())
    }

    fn quorum(&mut self, items: &[&str]) -> Result<(), LineProblem> {
        let [name] = items else {
            return Err(LineProblem::Items("quorum <name|none>"));
        };
        if self.quorum.is_some() {
            return Err(LineProblem::SecondQuorum);
        }
        self.quorum = Some(match *name {
            "none" => None,
            name => Some(
                self.policy.find(name).ok_or_else(|| LineProblem::UnknownName(name.to_string()))?,
            ),
        });
        Ok(())
    }

    /// Refuses a second key with the same name and key id. A signature by one would be checked with both, and fail.
    fn check_key_id(&self, key: &VerifierKey) -> Result<(), LineProblem> {
        let witnesses = self.policy.witnesses.iter().map(|witness| &witness.key);
        let mut keys = self.policy.log_keys().chain(witnesses);
        if keys.any(|other| other.key_id() == key.key_id() && other.name() == key.name()) {
            return Err(LineProblem::SameKeyId {
                name: key.name().to_string(),
                key_id: key.key_id(),
            });
        }
        Ok(())
    }

    fn new_name(&self, name: &str) -> Result<String, LineProblem> {
        if name == "none" || self.policy.find(name).is_some() {
            return Err(LineProblem::Name(name.to_string()));
        }
        Ok(name.to_string())
    }
}

fn parse_key(text: &str, expected: KeyType) -> Result<VerifierKey, LineProblem> {
    let key = VerifierKey::parse(text)?;
    key.expect_type(expected)?;
    Ok(key)
}

fn check_capacity(length: usize) -> Result<(), LineProblem> {
    if length >= POLICY_MEMBERS_MAX { Err(LineProblem::TooMany) } else { Ok(()) }
}

/// What receipts and checkpoints are verified against: a [`Policy`], or one [`VerifierKey`].
///
/// Every voter of a cluster holds the ledger key, so the thief of one node can fork the ledger for users who check
/// only that key. A policy that also demands a majority of nodes prevents this.
pub trait Trust {
    /// Checks a checkpoint and returns who signed it.
    ///
    /// # Errors
    /// See [`Policy::evaluate`].
    fn evaluate(&self, checkpoint: &SignedCheckpoint) -> Result<PolicyReport, PolicyError>;

    /// Checks that a larger checkpoint may replace a pinned one. Former signers may still show older trees, but no newer one.
    ///
    /// # Errors
    /// [`PolicyError::FormerSigners`].
    fn expect_successor(
        &self,
        pinned: &SignedCheckpoint,
        found: &SignedCheckpoint,
    ) -> Result<(), PolicyError> {
        let pinned = serial_of(self, pinned);
        let found = if pinned == 0 { 0 } else { serial_of(self, found) };
        if found < pinned { Err(PolicyError::FormerSigners { found, pinned }) } else { Ok(()) }
    }

    /// The recovery that has lost entries of a pinned checkpoint, if the owner has admitted one in the checkpoint `found`.
    fn loss_since(&self, pinned: &SignedCheckpoint, found: &SignedCheckpoint) -> Option<Recovery> {
        let recovery = self.evaluate(found).ok()?.recovery?;
        let is_smaller = recovery.size < pinned.checkpoint().size;
        (is_smaller && recovery.serial > serial_of(self, pinned)).then_some(recovery)
    }
}

/// The serial of a checkpoint's list. A pin that is not accepted any more still fixes a tree, but no signers.
fn serial_of(trust: &(impl Trust + ?Sized), signed: &SignedCheckpoint) -> u64 {
    let is_listed = signed.note().signatures.iter().any(|line| line.key_id == 0);
    is_listed.then(|| trust.evaluate(signed).ok()).flatten().map_or(0, |report| report.serial)
}

impl Trust for Policy {
    fn evaluate(&self, checkpoint: &SignedCheckpoint) -> Result<PolicyReport, PolicyError> {
        Policy::evaluate(self, checkpoint)
    }
}

/// Trusts one checkpoint, whose signatures were checked before.
#[derive(Clone, Copy, Debug)]
pub struct Checked<'a> {
    /// The checkpoint.
    pub signed: &'a SignedCheckpoint,
    /// Who signed it.
    pub report: &'a PolicyReport,
}

impl Trust for Checked<'_> {
    fn evaluate(&self, checkpoint: &SignedCheckpoint) -> Result<PolicyReport, PolicyError> {
        match checkpoint == self.signed {
            true => Ok(self.report.clone()),
            false => Err(PolicyError::NotSigned { origin: checkpoint.checkpoint().origin.clone() }),
        }
    }
}

impl<T: Trust + ?Sized> Trust for &T {
    fn evaluate(&self, checkpoint: &SignedCheckpoint) -> Result<PolicyReport, PolicyError> {
        (**self).evaluate(checkpoint)
    }
}
