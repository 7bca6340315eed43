//! Why a file cannot be imported.

use std::io;

use super::lines::TextFault;
use crate::ledger::level::NewerLevel;
use crate::limits::BULK_LINE_LENGTH_MAX;

/// Why a file cannot be imported. Lines are numbered from 1.
#[derive(Debug, thiserror::Error)]
pub enum ImportFileError {
    /// The file cannot be read, decompressed or decoded.
    #[error("cannot read line {0}: {1}")]
    Read(u64, io::Error),
    /// A line is longer than a node accepts.
    #[error("line {0} has more than the {BULK_LINE_LENGTH_MAX} bytes allowed")]
    LineTooLong(u64),
    /// A line is not plain UTF-8 text.
    #[error("line {}: {}", .0, .1.message)]
    NotText(u64, TextFault),
    /// A line of an export is malformed.
    #[error("line {0}: {1}")]
    Malformed(u64, String),
    /// A line is not that of an export, so the file may have another format.
    #[error("line {0}: {1}")]
    NotAnExport(u64, String),
    /// The last line is malformed, so the file may be truncated.
    #[error("line {0}: {1}")]
    MalformedEnd(u64, String),
    /// The export is of a format level that this version does not know.
    #[error("the export {0}")]
    NewerLevel(NewerLevel),
    /// The export is truncated, filtered or modified. Only a partial import accepts it.
    #[error("an export must be complete and unchanged, found {0}")]
    Incomplete(String),
    /// The last line lists missing entries. Only a running node can import the others.
    #[error("line {0}: the export has gaps")]
    ListedGaps(u64),
    /// Entries are missing before a line. Only a running node can import the others.
    #[error("line {0}: {1}")]
    Gap(u64, String),
    /// An entry, a receipt or the root hash does not verify.
    #[error("{0}")]
    Mismatch(String),
    /// Values are missing, although no erasure covers them.
    #[error("{0}")]
    MissingValues(String),
    /// A temporary file cannot be used.
    #[error("cannot copy the input to a temporary file: {0}")]
    Temporary(io::Error),
}
