//! Opens a file or a pipe as UTF-8 text: decompresses it, decodes it, and refuses what is plainly no text.

use std::io::{self, BufRead, BufReader, Read};

use scribe_convert::input::{Encoding, Text, without_mark};

use super::compressed_files::Compression;
use super::compression::{BodyCompression, DamagedData, foreign, is_tar};

pub const BUFFER_LENGTH: usize = 1 << 16;

/// How far the first bytes of an input are examined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scrutiny {
    /// The user says that the input has lines.
    None,
    /// Only the bytes that have arrived, because a pipe may be quiet for long.
    Pipe,
    /// Also the first line: its end may be a CR, or it may be the head of a tar file.
    File,
}

pub struct OpenText {
    pub text: Box<dyn BufRead + Send>,
    pub is_compressed: bool,
    /// Where the text begins in the input, if each byte of the text is a byte of the input. A reader can then seek.
    pub verbatim_from: Option<u64>,
}

/// # Errors
/// The input cannot be read, or is no text.
pub fn open(
    input: impl Read + Send + 'static,
    encoding: Option<Encoding>,
    scrutiny: Scrutiny,
) -> io::Result<OpenText> {
    let buffered = |input: Box<dyn Read + Send>| BufReader::with_capacity(BUFFER_LENGTH, input);
    let mut input = buffered(Box::new(input));
    let compression = Compression::of(input.fill_buf()?);
    let is_compressed = compression.is_some();
    if let Some(compression) = compression {
        input = buffered(compression.reader(input));
    }
    // `Text` looks at six bytes. A shorter first line must not wait for the next one.
    let start = input.fill_buf()?;
    let is_plain = start.ends_with(b"\n") && start.is_ascii() && !start.contains(&0);
    if start.len() < 6 && is_plain && encoding.is_none() {
        let verbatim_from = (!is_compressed).then_some(0);
        return Ok(OpenText { text: Box::new(input), is_compressed, verbatim_from });
    }
    let mark_length = start.len() - without_mark(start).len();
    let kind = foreign(start).filter(|_| BodyCompression::of(start).is_none());
    let mut text = Text::open(input, encoding)?;
    if let Some(kind) = kind.filter(|_| scrutiny != Scrutiny::None) {
        let rule = format!("the input must be text, gzip, zstd, xz or bzip2, found {kind}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, rule));
    }
    // A CR in a user's text must not make an event of its own.
    if scrutiny == Scrutiny::File {
        text = text.with_any_line_ends()?;
    }
    let verbatim_from = (!is_compressed && text.is_verbatim()).then_some(mark_length as u64);
    let mut text = BufReader::with_capacity(BUFFER_LENGTH, text);
    if scrutiny == Scrutiny::File && is_tar(text.fill_buf()?) {
        let rule = "the input must be text, found a tar file; unpack it, and name its files";
        return Err(io::Error::new(io::ErrorKind::InvalidData, rule));
    }
    Ok(OpenText { text: Box::new(text), is_compressed, verbatim_from })
}

/// Whether an input that is still being written could give this error.
pub fn may_be_cut_off(error: &io::Error) -> bool {
    scribe_convert::input::may_be_cut_off(error)
        || error.get_ref().is_some_and(|cause| cause.is::<DamagedData>())
}
