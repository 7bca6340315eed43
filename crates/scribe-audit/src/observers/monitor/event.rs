//! What a monitor reports.

use std::fmt;
use std::path::PathBuf;

use scribe_proof::{SignedCheckpoint, readable};
use serde::Serialize;

/// What a round found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A larger checkpoint was accepted.
    Accepted,
    /// Two signed checkpoints contradict each other.
    Fork,
    /// The ledger's owner admits that it continues from a copy with fewer entries than were accepted.
    Recovered,
    /// A signature is invalid.
    Signature,
    /// The policy needs more signatures. With [`Severity::Warning`]: its ledger key is replaced, and will stop signing.
    Policy,
    /// A checkpoint is of another ledger.
    OtherLedger,
    /// A node shows a smaller checkpoint than it did.
    WentBack,
    /// A node refused to prove that a checkpoint extends the accepted one: it is not accepted.
    Refused,
    /// New entries are invalid, or do not give the signed root hash.
    Entries,
    /// A state entry is not what the entries before it give, sorted by key.
    State,
    /// User entries wait too long for a checkpoint.
    Stale,
    /// No node could be asked for a proof: the checkpoint is not accepted now.
    Unproved,
    /// All proofs were wrong, which does not prove a fork: the checkpoint is not accepted now.
    WrongProof,
    /// A node does not answer, or has no checkpoint.
    Unreachable,
    /// The entries are of a later format. Checkpoints are still compared, entries are not checked.
    NewerVersion,
    /// A new entry requests or orders an erasure, or changes the rules for erasures.
    Erasure,
}

impl Kind {
    /// How serious it is.
    pub fn severity(self) -> Severity {
        match self {
            Kind::Accepted => Severity::Info,
            Kind::Stale
            | Kind::Unproved
            | Kind::WrongProof
            | Kind::Unreachable
            | Kind::Erasure
            | Kind::NewerVersion => Severity::Warning,
            _ => Severity::Alert,
        }
    }
}

/// How serious an event is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Nothing is wrong.
    Info,
    /// May pass by itself, or be intended.
    Warning,
    /// Must never happen.
    Alert,
}

/// One finding of a round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Event {
    /// What was found.
    pub kind: Kind,
    /// How serious it is.
    pub severity: Severity,
    /// URL of the node concerned.
    pub node: String,
    /// Tree size of the checkpoint concerned.
    pub tree_size: Option<u64>,
    /// Its root hash, hexadecimal.
    pub root_hash: Option<String>,
    /// What was found, in words.
    pub message: String,
    /// File with the evidence, if there is one.
    pub evidence: Option<PathBuf>,
}

impl Event {
    pub(super) fn new(kind: Kind, node: &str, message: impl Into<String>) -> Event {
        Event {
            kind,
            severity: kind.severity(),
            node: node.to_owned(),
            tree_size: None,
            root_hash: None,
            message: message.into(),
            evidence: None,
        }
    }

    pub(super) fn of(mut self, signed: &SignedCheckpoint) -> Event {
        self.tree_size = Some(signed.checkpoint().size.get());
        self.root_hash = Some(signed.checkpoint().root.to_hex());
        self
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.severity {
            Severity::Info => {}
            Severity::Warning => f.write_str("warning: ")?,
            Severity::Alert => f.write_str("ALERT: ")?,
        }
        // The node wrote part of the text, and it may become the subject of a mail.
        write!(f, "{}: {}", self.node, readable::line(&self.message))?;
        self.evidence.iter().try_for_each(|path| write!(f, "; evidence in {}", path.display()))
    }
}
