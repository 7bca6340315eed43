//! The connector's own keys in the ledger, and their values.

use std::fmt;

pub(crate) use scribe_client::names::{POSITION, SCHEMA};
use scribe_proof::readable::show_key;
use serde::{Deserialize, Serialize};

use crate::lsn::Lsn;
use crate::progress::{counted, grouped};

/// A key under `NAME/`. Like `POSITION` and `SCHEMA`, and unlike the keys of tables, it has no dot.
pub(crate) const FINDINGS: &str = "findings";
pub(crate) const COMPARED: &str = "compared";
/// Its value lists the tables that the connector is asked to repair.
pub(crate) const REPAIR: &str = "repair";
/// In that list, this and a name ask the connector to give the name up. No directory has a slash.
pub(crate) const GIVE_UP: &str = "give-up/";

/// The version of all these values.
pub(crate) const FORMAT: u32 = 1;

/// Tells a database from its copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub system: String,
    pub timeline: String,
    pub oid: String,
}

impl Identity {
    /// Also after a failover.
    pub(crate) fn is_same_database(&self, other: &Identity) -> bool {
        self.system == other.system && self.oid == other.oid
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "database {} of system {} on timeline {}", self.oid, self.system, self.timeline)
    }
}

/// A committed transaction of the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Commit {
    /// Where its commit record begins.
    pub lsn: Lsn,
    pub transaction: u32,
    /// Microseconds since 1970.
    pub time_us: i64,
}

/// How far the ledger has the stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Place {
    /// The ledger has each transaction that committed before this. Zero until the slot exists.
    pub lsn: Lsn,
    /// The newest transaction that changed a published row.
    pub last: Option<Commit>,
    /// How many steps of `last` the ledger has, unless it has all. A changed row takes two steps.
    pub done: Option<u64>,
    /// The number of findings so far.
    pub findings: u64,
    /// How many of the newest findings in a row only need a decision. Zero is always safe.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub findings_to_decide: u64,
}

impl Place {
    /// The place where the stream continues after a gap. The last commit keeps only its time, by which `rows` searches.
    pub(crate) fn after_gap(self, lsn: Lsn) -> Place {
        let last = self.last.map(|last| Commit { lsn: Lsn(0), transaction: 0, ..last });
        Place { lsn, last, done: None, ..self }
    }
}

/// The value of `NAME/position`, which is the last entry of each of the connector's transactions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Position {
    pub format: u32,
    #[serde(flatten)]
    pub place: Place,
    /// For the entries before it in its transaction, in order: the LSN of a commit, and how many entries it has.
    pub parts: Vec<(Lsn, u64)>,
    /// Where the slot began, or the last gap ended.
    pub since: Lsn,
    /// Leaf index of the last request to repair that is done.
    pub repaired: u64,
    pub database: Identity,
    /// Tells one process from another.
    pub writer: String,
}

/// A sign that a change did not reach the ledger. It has no values of rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// `row`, `gap`, `publication` or `table`.
    pub kind: String,
    /// The key of the row or of the table, or the slot's name.
    pub about: String,
    /// What happened.
    pub message: String,
    /// An operator's own work explains it, such as a restore or a dropped table. Else someone may have hidden a change.
    #[serde(default)]
    pub needs_decision: bool,
    /// Set if a change of the table in the catalog has caused it. `None` in a finding that was read from the ledger.
    #[serde(skip)]
    pub(crate) table_change: Option<TableChange>,
}

/// A change of a followed table that causes a [`Finding`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TableChange {
    Dropped,
    Unpublished,
    /// It has left the publication and returned, or its filter has changed.
    Republished,
    /// It no longer sends the old row with an update or delete.
    NoOldRows,
}

impl TableChange {
    pub(crate) fn message(self) -> &'static str {
        match self {
            TableChange::Dropped => "the table was dropped",
            TableChange::Unpublished => "the table was taken out of the publication",
            TableChange::Republished => {
                "the table was out of the publication, or filtered; changes may be missing"
            }
            TableChange::NoOldRows => {
                "REPLICA IDENTITY is no longer FULL; old rows cannot be checked"
            }
        }
    }
}

impl Finding {
    pub(crate) fn new(kind: &str, about: &str, message: impl Into<String>) -> Finding {
        Finding {
            kind: kind.to_owned(),
            about: about.to_owned(),
            message: message.into(),
            needs_decision: false,
            table_change: None,
        }
    }

    pub(crate) fn for_operator(self) -> Finding {
        Finding { needs_decision: true, ..self }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "finding: {}: {}", show_key(self.about.as_bytes()), self.message)
    }
}

/// The result of a comparison, and the value of `NAME/compared`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Compared {
    /// Both sides had the transactions that committed before this LSN.
    pub lsn: String,
    /// The rows of the tables.
    pub rows: u64,
    /// The keys that differ.
    pub differing: u64,
    /// Those of them that are rows of dropped tables.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub dropped: u64,
    /// A row of an existing table differs, or a new finding needs more than a decision.
    #[serde(default)]
    pub suspects_tampering: bool,
    /// The rows of the tables that the ledger has erased. They cannot be compared.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub erased: u64,
    /// The tables and columns that are expected, and not followed. They are not compared.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub unfollowed: u64,
    /// All findings so far.
    pub findings: u64,
    /// The findings since the last comparison that is in the ledger.
    pub new_findings: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl fmt::Display for Compared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} as of {}: {} {}; {}",
            counted(self.rows, "row"),
            self.lsn,
            grouped(self.differing),
            if self.differing == 1 { "differs" } else { "differ" },
            counted(self.new_findings, "new finding")
        )?;
        if self.unfollowed > 0 {
            write!(f, "; {} not followed", counted(self.unfollowed, "name"))?;
        }
        match self.erased {
            0 => Ok(()),
            erased => write!(f, "; {} erased in the ledger", counted(erased, "row")),
        }
    }
}
