//! `--proved`: the flags with which a command verifies its result, and how it prints a verified entry.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::path::PathBuf;

use scribe_client::wire::bytes::to_members;
use scribe_client::wire::{HexHash, Kind, TransactionPlace};
use scribe_client::{Client, FilePin, MemoryPin, VerifyingClient, Written};
use scribe_proof::{AsOf, Entry, Included, LeafKind, Prev};
use serde::Serialize;

use super::trust::{nothing_trusted, or_variables, trusted_policy};
use crate::cli::output::{Failure, show_key, show_time};

/// A terminal gets so many digits of a leaf hash.
const HASH_DIGITS_SHOWN: usize = 12;

#[derive(Debug, clap::Args)]
#[group(id = "verified")]
pub(crate) struct ProofArgs {
    /// Verify the result against SCRIBE_POLICY or SCRIBE_VKEY, and exit with code 3 if verification fails. Implied by
    /// --vkey, --policy and --pin
    #[arg(long)]
    proved: bool,
    /// Verify the result with the ledger's public key, given as text or as a file; see `scribe vkey` [env: SCRIBE_VKEY]
    #[arg(long, value_name = "VKEY", conflicts_with = "policy")]
    vkey: Option<String>,
    /// Verify the result against a trust policy, which lists the required signers; see `scribe policy show` [env:
    /// SCRIBE_POLICY]
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Save the last verified ledger state in this file, to detect rollbacks. Use a separate file for each process
    #[arg(long, value_name = "FILE")]
    pin: Option<PathBuf>,
}

impl ProofArgs {
    /// What the flags or the variables trust.
    pub(crate) fn policy(&self) -> Result<Option<scribe_proof::Policy>, Failure> {
        let (vkey, policy) = or_variables(&self.vkey, &self.policy);
        trusted_policy(vkey.as_deref(), policy.as_deref())
    }

    /// `None` without any of the flags. Sends nothing yet.
    pub(crate) fn verifying(&self, client: &Client) -> Result<Option<VerifyingClient>, Failure> {
        if !self.proved && self.vkey.is_none() && self.policy.is_none() && self.pin.is_none() {
            return Ok(None);
        }
        let policy = self.policy()?.ok_or_else(|| nothing_trusted("a proof"))?;
        let Some(path) = &self.pin else {
            return Ok(Some(VerifyingClient::new(client.clone(), policy, MemoryPin::default())?));
        };
        if let Some(directory) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            directory
                .metadata()
                .map_err(|error| Failure::file("keep --pin in", directory, &error))?;
        }
        VerifyingClient::new(client.clone(), policy, FilePin::new(path)).map(Some).map_err(
            |error| {
                Failure::user(format!("cannot use --pin `{}`: {error}", path.display()))
                    .hint("each ledger needs its own file; the first command makes it")
            },
        )
    }
}

/// Of which entries an answer speaks, and who vouches for it.
pub(crate) fn show_as_of<T>(found: &AsOf<T>) -> String {
    let state = found.state();
    format!("as of the first {} entries ({})", found.at(), show_checkpoint(state))
}

pub(crate) fn show_checkpoint(entry: &Included<Entry>) -> String {
    let cosigners = match entry.cosigners() {
        [] => String::new(),
        cosigners => format!(", cosigned by {}", cosigners.len()),
    };
    format!("checkpoint of {}{cosigners}", entry.tree_size())
}

/// The last column of a history; nothing for a write without a token.
pub(crate) fn show_author(author: &[u8]) -> String {
    if author.is_empty() { String::new() } else { format!("\t{}", show_key(author)) }
}

/// A verified entry as JSON. The fields have the names that the same command prints without `--proved`.
#[derive(Serialize)]
pub(crate) struct ProvedEntry {
    index: u64,
    kind: Kind,
    #[serde(flatten)]
    texts: BTreeMap<&'static str, String>,
    timestamp_ms: u64,
    leaf_hash: HexHash,
    /// `null` if the key had no version.
    #[serde(skip_serializing_if = "Option::is_none")]
    prev: Option<Option<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    transaction: Option<TransactionPlace>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_length: Option<usize>,
    /// The entry that is proved to erase the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    erased_by: Option<u64>,
    /// The reason that this entry gives.
    #[serde(skip_serializing_if = "Option::is_none")]
    ground: Option<&'static str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lost: bool,
    /// Of a write: the smallest tree that has all of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    tree_size: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    replayed: bool,
    /// The size of the checkpoint that it was verified against.
    checkpoint_size: u64,
}

impl ProvedEntry {
    pub(crate) fn new(entry: &Included<Entry>) -> ProvedEntry {
        let (position, length) = (entry.transaction_position, entry.transaction_length);
        let mut proved = ProvedEntry {
            index: entry.index().get(),
            kind: entry.kind.into(),
            texts: BTreeMap::new(),
            timestamp_ms: entry.timestamp_ms,
            leaf_hash: entry.leaf_hash.into(),
            prev: match entry.prev {
                Prev::NotAsserted => None,
                Prev::None => Some(None),
                Prev::Version(index) => Some(Some(index.get())),
            },
            transaction: (length != 1).then_some(TransactionPlace { position, length }),
            metadata: BTreeMap::new(),
            value_length: None,
            erased_by: None,
            ground: None,
            lost: false,
            tree_size: None,
            replayed: false,
            checkpoint_size: entry.tree_size().get(),
        };
        proved.add(["key", "key_base64"], &entry.key);
        if !entry.author.is_empty() {
            proved.add(["author", "author_base64"], &entry.author);
        }
        proved
    }

    pub(crate) fn with_value(version: &scribe_client::IncludedValue) -> ProvedEntry {
        let mut proved = ProvedEntry::new(version);
        if version.kind == LeafKind::Put {
            proved.add(["value", "value_base64"], &version.value);
        }
        proved.describe(&version.metadata, version.value.len());
        proved
    }

    pub(crate) fn erased(version: &scribe_client::ErasedVersion) -> ProvedEntry {
        ProvedEntry {
            erased_by: Some(version.erased_by()),
            ground: version.ground().map(|ground| ground.name()),
            lost: version.is_lost(),
            ..ProvedEntry::new(version)
        }
    }

    fn describe(&mut self, metadata: &scribe_proof::Metadata, value_length: usize) {
        if !metadata.content_type.is_empty() {
            self.texts.insert("content_type", metadata.content_type.clone());
        }
        self.metadata = metadata.pairs.iter().cloned().collect();
        self.value_length = Some(value_length);
    }

    pub(crate) fn written(written: &Written) -> ProvedEntry {
        let rest = u64::from(written.transaction_length - written.transaction_position);
        let tree_size = Some(written.index().get() + rest);
        ProvedEntry { tree_size, replayed: written.replayed, ..ProvedEntry::new(written) }
    }

    fn add(&mut self, [name, name_base64]: [&'static str; 2], bytes: &[u8]) {
        let (text, base64) = to_members(bytes);
        self.texts.extend(text.map(|text| (name, text)).or(base64.map(|text| (name_base64, text))));
    }
}

/// A leaf hash: whole for a script, and its beginning for a person.
pub(crate) fn show_hash(leaf_hash: HexHash) -> String {
    let hex = leaf_hash.to_string();
    if std::io::stdout().is_terminal() { format!("{hex:.HASH_DIGITS_SHOWN$}…") } else { hex }
}

/// The line of a write.
pub(crate) fn show_write(
    index: u64,
    timestamp_ms: u64,
    leaf_hash: HexHash,
    replayed: bool,
) -> String {
    let replayed = if replayed { "  (appended earlier, not again)" } else { "" };
    format!("index {index}  {}  leaf {}{replayed}", show_time(timestamp_ms), show_hash(leaf_hash))
}
