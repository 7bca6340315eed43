//! Stdout. A pipe gets the exact bytes. A terminal gets no character that would control it or hide text.

use std::fmt::Write as _;
use std::io::{self, IsTerminal as _, LineWriter, Write};
use std::sync::LazyLock;

use scribe_proof::readable;

/// Finding this out takes a system call, which a listing must not repeat for each line.
static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());

/// Writes text, or any bytes.
pub(super) fn write(bytes: &[u8]) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    match *IS_TERMINAL {
        true => stdout.write_all(escaped(bytes).as_bytes())?,
        false => stdout.write_all(bytes)?,
    }
    stdout.flush()
}

/// Empties the terminal.
pub(super) fn clear() -> io::Result<()> {
    io::stdout().write_all(b"\x1b[2J\x1b[H")
}

/// Stdout for lines of JSON. On a terminal they stay JSON with the same meaning.
pub(super) fn json_lines() -> Box<dyn Write + Send> {
    match *IS_TERMINAL {
        true => Box::new(EscapedJson { output: LineWriter::new(io::stdout()), rest: Vec::new() }),
        false => Box::new(io::stdout()),
    }
}

fn escaped(bytes: &[u8]) -> String {
    let mut shown = String::new();
    for chunk in bytes.utf8_chunks() {
        shown += &readable::lines(&chunk.valid().replace("\r\n", "\n"));
        shown.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    shown
}

struct EscapedJson<W> {
    output: W,
    /// The start of a character whose other bytes come with the next write.
    rest: Vec<u8>,
}

impl<W: Write> Write for EscapedJson<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let pending = [&std::mem::take(&mut self.rest), bytes].concat();
        let mut shown = String::new();
        for chunk in pending.utf8_chunks() {
            for character in chunk.valid().chars() {
                if matches!(character, ' '..='~' | '\n')
                    || readable::line(&character.to_string()).starts_with(character)
                {
                    shown.push(character);
                    continue;
                }
                for unit in character.encode_utf16(&mut [0; 2]) {
                    // Writing to a String cannot fail.
                    let _ = write!(shown, "\\u{unit:04x}");
                }
            }
            self.rest = chunk.invalid().to_vec();
        }
        self.output.write_all(shown.as_bytes()).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_gets_no_control_characters() {
        assert_eq!(escaped(b"a\x1b[2J\r\n\rb\x9b"), "a\\u{1b}[2J\n\\u{d}b\\x9b");
        let text = "é\\\u{9b}\u{7f}\u{202e}\u{e0100}";
        let mut writer = EscapedJson { output: Vec::new(), rest: Vec::new() };
        for byte in serde_json::to_vec(text).unwrap() {
            writer.write_all(&[byte]).unwrap();
        }
        assert_eq!(writer.output, r#""é\\\u009b\u007f\u202e\udb40\udd00""#.as_bytes());
    }
}
