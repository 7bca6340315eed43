//! The temporary copy of a file whose lines have been checked.

use std::io::{self, BufRead, Write};

use super::ImportError;

/// With this line end, a value that ends in a carriage return is read back unchanged.
const LINE_END: &[u8] = b"\r\n";

pub fn copy_line(line: &[u8], copy: &mut dyn Write) -> io::Result<()> {
    copy.write_all(line)?;
    copy.write_all(LINE_END)
}

/// Reads a line that [`copy_line`] has written; `false` at the end.
pub(super) fn read_line(
    copy: &mut impl BufRead,
    line: &mut Vec<u8>,
    number: u64,
) -> Result<bool, ImportError> {
    line.clear();
    let read = copy.read_until(b'\n', line);
    let read = read
        .map_err(|error| ImportError::unexpected(format!("cannot read line {number}: {error}")))?;
    line.truncate(line.strip_suffix(LINE_END).map_or(read, <[u8]>::len));
    Ok(read > 0)
}
