//! The one reader of users' text: it decompresses gzip, and turns UTF-16 or a named encoding into UTF-8.
//!
//! The encoding comes from the byte order mark, else from the user, else it is UTF-8. A fault of the text is an
//! [`io::Error`] of the kind `InvalidData` that names the cause and the next step.

use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::str::FromStr;

use encoding_rs::{DecoderResult, UTF_8, UTF_16BE, UTF_16LE};
use flate2::bufread::GzDecoder;

use crate::error::{Error, TextFault};
use crate::foreign::{GZIP, Rejection, rejected_as_text};

const BUFFER_LENGTH: usize = 1 << 16;
/// Bytes in which the first line end is searched.
const FIRST_LINE_LENGTH: u64 = 1 << 20;
const MARK: &[u8] = b"\xef\xbb\xbf";
const UTF_8_WITH_MARK: &str = "UTF-8 with a byte order mark";

// A macro, because `concat!` does not accept constants.
macro_rules! name_the_encoding {
    () => {
        "name the file's encoding: --encoding windows-1252 (Western Europe), windows-1250 (Central Europe), windows-1251 \
         (Cyrillic), shift_jis, gbk and others"
    };
}

/// What to tell a user whose file is not UTF-8, if the command has `--encoding`.
pub const ENCODING_HINT: &str =
    concat!(name_the_encoding!(), "; a wrong one gives wrong letters, so check them in a dry run");
/// [`ENCODING_HINT`] without the advice to check the result.
pub const SHORT_ENCODING_HINT: &str = name_the_encoding!();

/// An encoding of text, by a name of the WHATWG Encoding Standard such as `windows-1252`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Encoding(&'static encoding_rs::Encoding);

impl Encoding {
    /// Its name in the standard.
    pub fn name(self) -> &'static str {
        self.0.name()
    }
}

impl FromStr for Encoding {
    type Err = Error;

    fn from_str(name: &str) -> Result<Encoding, Error> {
        let name = name.to_lowercase().replace("latin-", "latin");
        encoding_rs::Encoding::for_label_no_replacement(name.as_bytes()).map(Encoding).ok_or_else(
            || Error::input("an encoding is a name such as utf-8, windows-1252 or shift_jis"),
        )
    }
}

/// A file without its compression and byte order mark.
///
/// UTF-8 passes unchecked, because a running log must keep a damaged line. Its reader calls [`utf8`] or a [`Decoder`].
pub struct Text<R> {
    input: Peeked<Decoded<R>>,
    saved_as: Option<&'static str>,
    /// Whether lines end with CR alone, which is then read as LF.
    carriage_returns: bool,
}

type Peeked<R> = io::Chain<Cursor<Vec<u8>>, R>;

fn peek<R: Read>(mut input: R) -> io::Result<(Vec<u8>, R)> {
    let mut start = Vec::new();
    input.by_ref().take(6).read_to_end(&mut start)?;
    Ok((start, input))
}

impl<R: BufRead> Text<R> {
    /// Opens a text. A byte order mark has priority over `encoding`; the default is UTF-8.
    ///
    /// # Errors
    /// The input cannot be read, or is plainly no text.
    pub fn open(input: R, encoding: Option<Encoding>) -> io::Result<Text<R>> {
        let (start, input) = peek(input)?;
        let compressed = start.starts_with(GZIP);
        let input = Cursor::new(start).chain(input);
        let (mut start, input) = peek(match compressed {
            true => Decompressed::Gzip(Box::new(GzipMembers(Some(GzDecoder::new(input))))),
            false => Decompressed::Plain(input),
        })?;
        if let Some(Rejection { format, hint }) = rejected_as_text(&start) {
            let error = Error::input(format!("the input must be text, found {format}"));
            return Err(invalid_data(error.hint(hint)));
        }
        let named = encoding.map_or(UTF_8, |named| named.0);
        let (source, mark) = encoding_rs::Encoding::for_bom(&start).unwrap_or((named, 0));
        // Zero bytes are valid in other encodings, so the decoder would let this text pass.
        if let [1..=255, 0, 1..=255, 0, ..] | [0, 1..=255, 0, 1..=255, ..] = start[mark..]
            && ![UTF_16LE, UTF_16BE].contains(&source)
        {
            let error =
                Error::input(format!("text must be {}, found zero bytes in line 1", source.name()));
            let hint = "UTF-16 needs a byte order mark, or --encoding utf-16le or utf-16be";
            return Err(invalid_data(error.hint(hint).because_of(TextFault::OtherEncoding)));
        }
        start.drain(..mark);
        let saved_as = match (compressed, source == UTF_8, mark) {
            (true, ..) => Some("gzip"),
            (_, false, _) => Some(source.name()),
            (.., 1..) => Some(UTF_8_WITH_MARK),
            _ => None,
        };
        let decoded = Decoded {
            input: BufReader::with_capacity(BUFFER_LENGTH, Cursor::new(start).chain(input)),
            decoder: (source != UTF_8).then(|| Decoder::new(source)),
            output: Cursor::default(),
        };
        Ok(Text { input: Cursor::default().chain(decoded), saved_as, carriage_returns: false })
    }

    /// For a reader that splits at LF: if the lines of this text end with CR alone, reads each CR as LF.
    ///
    /// # Errors
    /// The input cannot be read.
    pub fn with_any_line_ends(mut self) -> io::Result<Text<R>> {
        let mut start = Vec::new();
        self.input.by_ref().take(FIRST_LINE_LENGTH).read_until(b'\n', &mut start)?;
        // The last byte may be the first half of a CRLF.
        let whole = (start.len() as u64) < FIRST_LINE_LENGTH;
        let searched = &start[..start.len() - usize::from(!whole)];
        self.carriage_returns = !start.ends_with(b"\n") && searched.contains(&b'\r');
        // A chain that has left its first part never returns to it.
        self.input = Cursor::new(start).chain(self.input.into_inner().1);
        Ok(self)
    }

    /// Whether the text has the very bytes of the input, after its byte order mark.
    pub fn is_verbatim(&self) -> bool {
        !self.carriage_returns && self.saved_as.is_none_or(|form| form == UTF_8_WITH_MARK)
    }

    /// How the file was saved, unless as plain UTF-8.
    pub fn saved_as(&self) -> Option<&'static str> {
        self.saved_as
    }
}

impl<R: BufRead> Read for Text<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        if self.carriage_returns {
            buffer[..length].iter_mut().filter(|byte| **byte == b'\r').for_each(|end| *end = b'\n');
        }
        Ok(length)
    }
}

enum Decompressed<R> {
    Plain(R),
    Gzip(Box<GzipMembers<R>>),
}

/// All members of a gzip file; `None` after the last. Zeros after a member are padding, as for the program `gzip`.
struct GzipMembers<R>(Option<GzDecoder<R>>);

impl<R: BufRead> Read for GzipMembers<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(member) = &mut self.0 {
            let length = member.read(buffer)?;
            if length > 0 || buffer.is_empty() {
                return Ok(length);
            }
            let input = member.get_mut();
            while let zeros @ 1.. = input.fill_buf()?.iter().take_while(|byte| **byte == 0).count()
            {
                input.consume(zeros);
            }
            let has_ended = input.fill_buf()?.is_empty();
            self.0 =
                self.0.take().filter(|_| !has_ended).map(|done| GzDecoder::new(done.into_inner()));
        }
        Ok(0)
    }
}

impl<R: BufRead> Read for Decompressed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
        match self {
            Decompressed::Plain(input) => input.read(buffer),
            Decompressed::Gzip(input) => input.read(buffer).map_err(|error| match error.kind() {
                InvalidData | InvalidInput | UnexpectedEof => invalid_data(
                    Error::input(format!(
                        "a gzip file must be whole, found it cut off or damaged: {error}"
                    ))
                    .hint("copy the file again")
                    .because_of(TextFault::BrokenGzip),
                ),
                _ => error,
            }),
        }
    }
}

/// Decodes a text piece by piece, up to its first wrong byte.
pub struct Decoder {
    decoder: encoding_rs::Decoder,
    line: usize,
    has_ended: bool,
    /// Set after a wrong byte in `line`.
    malformed: Option<TextFault>,
}

impl Decoder {
    fn new(encoding: &'static encoding_rs::Encoding) -> Decoder {
        let decoder = encoding.new_decoder_without_bom_handling();
        Decoder { decoder, line: 1, has_ended: false, malformed: None }
    }

    /// A decoder for input that [`Text`] passed through without validating it.
    pub fn utf8() -> Decoder {
        Decoder::new(UTF_8)
    }

    /// The next piece as UTF-8. An empty piece ends the text.
    pub fn decode(&mut self, piece: &[u8]) -> Vec<u8> {
        if self.has_ended {
            return Vec::new();
        }
        let is_last = piece.is_empty();
        let mut output = vec![0; 3 * piece.len() + 16];
        let (result, _, written) =
            self.decoder.decode_to_utf8_without_replacement(piece, &mut output, is_last);
        output.truncate(written);
        self.line += output.iter().filter(|byte| **byte == b'\n').count();
        if let DecoderResult::Malformed(..) = result {
            self.malformed =
                Some(if is_last { TextFault::PartialCharacter } else { TextFault::OtherEncoding });
        }
        self.has_ended = is_last || self.malformed.is_some();
        output
    }

    /// Why the text ended early, if it did.
    pub fn fault(&self) -> Option<io::Error> {
        let (fault, name, line) = (self.malformed?, self.decoder.encoding().name(), self.line);
        let hint = match fault {
            TextFault::PartialCharacter => {
                "copy the file again if it is cut off; otherwise name its encoding with --encoding"
            }
            _ => ENCODING_HINT,
        };
        let error = Error::input(format!("text must be {name}, found other bytes in line {line}"));
        Some(invalid_data(error.hint(hint).because_of(fault)))
    }
}

/// Decodes one record that [`Text`] passed through without validating it. The caller knows the line number.
///
/// # Errors
/// It is not UTF-8.
pub fn utf8(record: &[u8]) -> Result<&str, Error> {
    str::from_utf8(record).map_err(|error| {
        let byte = record[error.valid_up_to()];
        Error::input(format!("text must be UTF-8, found the byte {byte:#04x}"))
            .hint(ENCODING_HINT)
            .because_of(TextFault::OtherEncoding)
    })
}

struct Decoded<R> {
    input: BufReader<Peeked<Decompressed<Peeked<R>>>>,
    /// `None` for UTF-8.
    decoder: Option<Decoder>,
    output: Cursor<Vec<u8>>,
}

impl<R: BufRead> Read for Decoded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(buffer)?;
        self.consume(length);
        Ok(length)
    }
}

impl<R: BufRead> BufRead for Decoded<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let Some(decoder) = &mut self.decoder else {
            return self.input.fill_buf();
        };
        // The lines before a wrong byte are still delivered.
        while self.output.fill_buf()?.is_empty() {
            if decoder.has_ended {
                return decoder.fault().map_or(Ok(&[]), Err);
            }
            let piece = self.input.fill_buf()?;
            let length = piece.len();
            self.output = Cursor::new(decoder.decode(piece));
            self.input.consume(length);
        }
        self.output.fill_buf()
    }

    fn consume(&mut self, length: usize) {
        match self.decoder {
            Some(_) => self.output.consume(length),
            None => self.input.consume(length),
        }
    }
}

/// A whole small file, such as settings, a key or a receipt.
#[derive(Debug)]
pub struct Document {
    /// The content. If all its lines ended with CRLF or all with CR, they end with LF.
    pub bytes: Vec<u8>,
    /// How the file was saved, unless as plain UTF-8 with LF.
    pub saved_as: Option<&'static str>,
}

impl Document {
    /// Reads a file of at most `length_max` bytes of text.
    ///
    /// # Errors
    /// As [`Text::open`]; `FileTooLarge` for a longer file.
    pub fn read(input: impl Read, length_max: u64) -> io::Result<Document> {
        // UTF-16 takes two bytes for one. Endless gzip may hold no text at all.
        let mut input = BufReader::new(input.take(length_max.saturating_mul(2).saturating_add(64)));
        let mut bytes = Vec::new();
        let mut text = Text::open(&mut input, None)?;
        let read = text.by_ref().take(length_max.saturating_add(1)).read_to_end(&mut bytes);
        let mut saved_as = text.saved_as;
        if bytes.len() as u64 > length_max || input.get_ref().limit() == 0 {
            let message =
                format!("it is longer than the {length_max} bytes allowed for such a file");
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
        }
        read?;
        let count = |end: &[u8]| bytes.windows(end.len()).filter(|found| *found == end).count();
        if bytes.contains(&b'\r') {
            let (returns, feeds, pairs) = (count(b"\r"), count(b"\n"), count(b"\r\n"));
            if feeds == 0 {
                bytes.iter_mut().filter(|byte| **byte == b'\r').for_each(|end| *end = b'\n');
                saved_as.get_or_insert("text with CR line ends");
            } else if returns == pairs && feeds == pairs {
                bytes.retain(|byte| *byte != b'\r');
                saved_as.get_or_insert("text with Windows line ends (CRLF)");
            }
        }
        Ok(Document { bytes, saved_as })
    }

    /// The content as a string.
    ///
    /// # Errors
    /// A byte that is not UTF-8, with its line.
    pub fn into_string(self) -> io::Result<String> {
        String::from_utf8(self.bytes).map_err(|error| {
            let (good, rest) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
            let line = 1 + good.iter().filter(|byte| **byte == b'\n').count();
            let message = format!(
                "text must be UTF-8 or UTF-16, found the byte {:#04x} in line {line}",
                rest[0]
            );
            invalid_data(Error::input(message).hint("save the file as UTF-8"))
        })
    }
}

/// A line without the byte order mark that it has if its file was joined to another.
pub fn without_mark(line: &[u8]) -> &[u8] {
    line.strip_prefix(MARK).unwrap_or(line)
}

/// The next step after a fault of this module, if `error` is one.
pub fn hint(error: &io::Error) -> Option<&str> {
    own_error(error)?.hint.as_deref()
}

/// Whether `error` is a fault of this module that a file has while it is still being written.
pub fn may_be_cut_off(error: &io::Error) -> bool {
    let fault = own_error(error).and_then(|error| error.text_fault);
    matches!(fault, Some(TextFault::BrokenGzip | TextFault::PartialCharacter))
}

fn own_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

fn invalid_data(error: Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
