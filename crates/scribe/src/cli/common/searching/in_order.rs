//! Puts results into the order in which they happened. An index has those of one millisecond in random order.

use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};

use tempfile::SpooledTempFile;

use crate::cli::output::Failure;

/// More goes to a temporary file: where a source has only days, a whole day is one millisecond.
const MEMORY_MAX: usize = 16 << 20;

/// When a result happened. The fields are compared in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Happened {
    pub(crate) event_ms: u64,
    pub(crate) finer_ns: u64,
    pub(crate) index: u64,
}

/// Holds the lines of one millisecond.
pub(crate) struct InOrder {
    /// Each with its offset and length in `bytes`.
    lines: Vec<(Happened, u64, usize)>,
    bytes: SpooledTempFile,
}

impl InOrder {
    pub(crate) fn new() -> InOrder {
        InOrder { lines: Vec::new(), bytes: SpooledTempFile::new(MEMORY_MAX) }
    }

    /// Takes a line. If it begins another millisecond, those before it go to `write`.
    pub(crate) fn push(
        &mut self,
        happened: Happened,
        line: &[u8],
        write: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if self.lines.last().is_some_and(|(last, ..)| last.event_ms != happened.event_ms) {
            self.flush(write)?;
        }
        self.lines.push((happened, self.bytes.stream_position().map_err(failed)?, line.len()));
        self.bytes.write_all(line).map_err(failed)
    }

    pub(crate) fn flush(
        &mut self,
        mut write: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let InOrder { mut lines, mut bytes } = std::mem::replace(self, InOrder::new());
        lines.sort_unstable();
        let mut line = Vec::new();
        for (_, offset, length) in lines {
            line.resize(length, 0);
            bytes
                .seek(SeekFrom::Start(offset))
                .and_then(|_| bytes.read_exact(&mut line))
                .map_err(failed)?;
            write(&line)?;
        }
        Ok(())
    }
}

fn failed(error: io::Error) -> Failure {
    Failure::unexpected(format!("cannot sort the results in a temporary file: {error}"))
        .hint("TMPDIR names another directory")
}
