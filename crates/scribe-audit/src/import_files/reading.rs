//! Reads the lines of a file that is imported.

use std::io::{BufRead, Read as _};

use scribe_convert::input::without_mark;
use serde::Deserialize;

use super::ImportFileError;
use crate::ledger::level::FormatLevel;
use crate::limits;

/// Reads a line of at most [`limits::BULK_LINE_LENGTH_MAX`] bytes, without its newline; `false` at the end.
///
/// # Errors
/// The file cannot be read, or the line is longer.
pub fn read_line(
    reader: &mut impl BufRead,
    line: &mut Vec<u8>,
    number: u64,
) -> Result<bool, ImportFileError> {
    line.clear();
    let allowed = limits::BULK_LINE_LENGTH_MAX;
    let read = reader
        .by_ref()
        .take(allowed as u64 + 1)
        .read_until(b'\n', line)
        .map_err(|error| ImportFileError::Read(number, error))?;
    if read == 0 {
        return Ok(false);
    }
    if number == 1 {
        let mark = line.len() - without_mark(line).len();
        line.drain(..mark);
        refuse_later_export(line)?;
    }
    if line.last() == Some(&b'\n') {
        line.pop();
        line.pop_if(|last| *last == b'\r');
    } else if line.len() > allowed {
        return Err(ImportFileError::LineTooLong(number));
    }
    Ok(true)
}

/// Refuses the first line of an export of a later format level. Its other fields may have changed, too.
fn refuse_later_export(line: &[u8]) -> Result<(), ImportFileError> {
    #[derive(Deserialize)]
    struct Versioned {
        scribe_export: u32,
    }
    let Ok(Versioned { scribe_export }) = serde_json::from_slice(line) else { return Ok(()) };
    let level = FormatLevel::of_version(scribe_export);
    level.map(drop).map_err(ImportFileError::NewerLevel)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_marks_and_crlf_are_removed() {
        let lines = |text: &[u8]| -> Result<Vec<Vec<u8>>, ImportFileError> {
            let (mut reader, mut line, mut lines) = (text, Vec::new(), Vec::new());
            while read_line(&mut reader, &mut line, lines.len() as u64 + 1)? {
                lines.push(line.clone());
            }
            Ok(lines)
        };
        let excel = lines(b"\xef\xbb\xbfa,1\r\nb,2\r\n\r\n\xef\xbb\xbf").unwrap();
        assert_eq!(excel, [&b"a,1"[..], b"b,2", b"", b"\xef\xbb\xbf"]);
        assert_eq!(lines(b"a").unwrap(), [b"a"]);
    }

    #[test]
    fn lines_end_at_newline_or_end_of_file() {
        let mut reader = &b"a\n\nlast"[..];
        let mut line = Vec::new();
        let mut lines = Vec::new();
        while read_line(&mut reader, &mut line, 1).unwrap() {
            lines.push(line.clone());
        }
        assert_eq!(lines, [&b"a"[..], b"", b"last"]);
    }
}
