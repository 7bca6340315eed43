//! Decompresses gzip and zstd, within a given amount of memory.

use std::io::{self, BufRead, ErrorKind, Read};

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use scribe_convert::foreign::rejected_as_events;

use super::found::{BODY_LENGTH_MAX, Unreadable};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyCompression {
    Gzip,
    Zstd,
}

impl BodyCompression {
    /// By the first bytes of a file.
    pub fn of(start: &[u8]) -> Option<BodyCompression> {
        match start {
            [0x1f, 0x8b, 0x08, ..] => Some(BodyCompression::Gzip),
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
                Some(BodyCompression::Zstd)
            }
            _ => None,
        }
    }

    pub(super) fn decompress(
        self,
        compressed: &[u8],
        capacity: usize,
    ) -> Result<Vec<u8>, Unreadable> {
        let (name, window, reader): (_, _, Box<dyn Read>) = match self {
            BodyCompression::Gzip => {
                ("gzip", 0, Box::new(flate2::bufread::MultiGzDecoder::new(compressed)))
            }
            BodyCompression::Zstd => {
                ("zstd", capacity / 3, Box::new(Zstd::new(compressed, capacity / 3)))
            }
        };
        let most = (capacity - window).min(BODY_LENGTH_MAX);
        let mut body = Vec::new();
        // Growing would copy the body, and hold it twice.
        body.try_reserve_exact(most + 1).map_err(|_| Unreadable::NoMemory)?;
        match reader.take(most as u64 + 1).read_to_end(&mut body) {
            Ok(length) if length > BODY_LENGTH_MAX => Err(Unreadable::TooLong),
            Ok(length) if length > most => Err(Unreadable::NoCapacity),
            Ok(_) => {
                body.shrink_to_fit();
                Ok(body)
            }
            Err(error) => Err(match error.kind() {
                ErrorKind::OutOfMemory => Unreadable::NoMemory,
                ErrorKind::FileTooLarge if window < BODY_LENGTH_MAX => Unreadable::NoCapacity,
                ErrorKind::FileTooLarge => Unreadable::Window(error.to_string()),
                _ => Unreadable::Damaged(name, error.to_string()),
            }),
        }
    }
}

/// What a decompressed body is, if it is plainly no text.
pub fn foreign(body: &[u8]) -> Option<&'static str> {
    match body {
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', b'&', ..] => Some("bzip2"),
        _ if is_tar(body) => Some("a tar file"),
        _ if BodyCompression::of(body).is_some() => Some("data that is compressed twice"),
        _ => rejected_as_events(body),
    }
}

pub(crate) fn is_tar(body: &[u8]) -> bool {
    matches!(body.get(256..262), Some(b"\0ustar"))
}

/// Reads all frames of zstd, and compares their checksums. The library's own reader does neither.
pub struct Zstd<R> {
    compressed: R,
    frame: FrameDecoder,
}

impl<R: BufRead> Zstd<R> {
    /// A frame whose window is above `window_max` gives `FileTooLarge`.
    pub fn new(compressed: R, window_max: usize) -> Zstd<R> {
        let mut frame = FrameDecoder::new();
        frame.set_max_window_size(window_max as u64);
        Zstd { compressed, frame }
    }

    fn begin_frame(&mut self) -> io::Result<()> {
        match self.frame.reset(&mut self.compressed) {
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                length,
                ..
            })) => {
                let skipped =
                    io::copy(&mut self.compressed.by_ref().take(length.into()), &mut io::sink())?;
                if skipped == u64::from(length) {
                    Ok(())
                } else {
                    Err(damaged_frame("it is cut off"))
                }
            }
            Err(FrameDecoderError::WindowSizeTooBig { requested, max }) => {
                let rule = format!("a window of zstd has at most {max} bytes, found {requested}");
                Err(io::Error::new(ErrorKind::FileTooLarge, rule))
            }
            begun => begun.map_err(damaged_frame),
        }
    }
}

impl<R: BufRead> Read for Zstd<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.frame.can_collect() == 0 {
            if !self.frame.is_finished() {
                let one = BlockDecodingStrategy::UptoBlocks(1);
                self.frame.decode_blocks(&mut self.compressed, one).map_err(damaged_frame)?;
                continue;
            }
            let given = self.frame.get_checksum_from_data();
            if given.is_some() && given != self.frame.get_calculated_checksum() {
                return Err(damaged_frame("its checksum differs"));
            }
            if self.compressed.fill_buf()?.is_empty() {
                return Ok(0);
            }
            self.begin_frame()?;
        }
        self.frame.read(buffer)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0} cannot be read: {1}")]
pub(super) struct DamagedData(&'static str, String);

pub(super) fn damaged(what: &'static str, cause: impl std::fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, DamagedData(what, cause.to_string()))
}

fn damaged_frame(cause: impl std::fmt::Display) -> io::Error {
    damaged("a frame of zstd", cause)
}
