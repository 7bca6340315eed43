//! The compressions of rotated logs: their endings and their decoders. A request's body may have only those of `compression.rs`.

use std::io::{self, BufRead, ErrorKind, Read};

use super::compression::{BodyCompression, Zstd, damaged};

/// What `gzip`, `zstd`, `xz` and `bzip2` add to a file's name, after a dot.
pub const ENDINGS: [&str; 4] = ["gz", "zst", "xz", "bz2"];
/// As the program `zstd` allows by default. `xz -9` needs half of it.
const WINDOW_MAX: u32 = 1 << 27;

/// The name that a file had before it was compressed.
pub fn without_ending(name: &[u8]) -> &[u8] {
    let stem = |ending: &&str| name.strip_suffix(ending.as_bytes())?.strip_suffix(b".");
    ENDINGS.iter().find_map(stem).unwrap_or(name)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Compression {
    Gzip,
    Zstd,
    Xz,
    Bzip2,
}

impl Compression {
    /// By the first bytes of a file.
    pub(super) fn of(start: &[u8]) -> Option<Compression> {
        match (BodyCompression::of(start), start) {
            (Some(BodyCompression::Gzip), _) => Some(Compression::Gzip),
            (Some(BodyCompression::Zstd), _) => Some(Compression::Zstd),
            (None, [0xfd, b'7', b'z', b'X', b'Z', 0, ..]) => Some(Compression::Xz),
            // A first block, or the end mark of an empty file.
            (None, [b'B', b'Z', b'h', b'1'..=b'9', rest @ ..])
                if rest.starts_with(b"1AY&SY") || rest.starts_with(b"\x17rE8P\x90") =>
            {
                Some(Compression::Bzip2)
            }
            (None, _) => None,
        }
    }

    /// Reads all parts of a file, as `cat` joins them. It leaves gzip as it is, for `scribe_convert::input::Text`.
    pub(super) fn reader(self, file: impl BufRead + Send + 'static) -> Box<dyn Read + Send> {
        let (name, decoder): (_, Box<dyn Read + Send>) = match self {
            Compression::Gzip => return Box::new(file),
            Compression::Zstd => return Box::new(Zstd::new(file, WINDOW_MAX as usize)),
            Compression::Xz => {
                ("xz", Box::new(lzma_rust2::XzReader::new_mem_limit(file, true, WINDOW_MAX >> 10)))
            }
            Compression::Bzip2 => ("bzip2", Box::new(bzip2::bufread::MultiBzDecoder::new(file))),
        };
        Box::new(Decoder { name, decoder, has_failed: false })
    }
}

/// Gives a library's errors the kinds that those of zstd have.
struct Decoder {
    name: &'static str,
    decoder: Box<dyn Read + Send>,
    /// A library may panic, or report the file's end, if it is asked again after an error.
    has_failed: bool,
}

impl Read for Decoder {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let name = self.name;
        if self.has_failed {
            return Err(damaged(name, "it is cut off or damaged"));
        }
        self.decoder.read(buffer).map_err(|error| {
            self.has_failed = true;
            match error.kind() {
                _ if error.raw_os_error().is_some() => error,
                ErrorKind::OutOfMemory => io::Error::new(
                    ErrorKind::FileTooLarge,
                    format!(
                        "{name} may take {WINDOW_MAX} bytes of memory, found a file that needs more"
                    ),
                ),
                _ => damaged(name, format_args!("it is cut off or damaged ({error})")),
            }
        })
    }
}
