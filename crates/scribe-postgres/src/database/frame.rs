//! Reads the server's messages field by field, so that a row of any size takes bounded memory.

use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use super::charset::Charset;
use crate::error::{Error, ErrorKind, Result};
use crate::row::{Cell, ROW_LENGTH_MAX};

/// Longest message that is no row, in bytes.
const MESSAGE_LENGTH_MAX: usize = 1 << 20;
/// A name has 63 bytes in the server's encoding, unless the server was built for more.
const NAME_LENGTH_MAX: usize = 1_024;
const PIECE_LENGTH: usize = 64 << 10;

/// The unread part of one message.
pub(crate) struct Body<'a, R> {
    reader: &'a mut R,
    left: usize,
    /// `None` for UTF-8.
    charset: Option<&'a Charset>,
}

impl<'a, R: AsyncRead + Unpin> Body<'a, R> {
    /// The tag and the body of the next message. The caller must read all of the body.
    pub(crate) async fn next(reader: &'a mut R) -> Result<(u8, Body<'a, R>)> {
        let mut head = [0; 5];
        reader.read_exact(&mut head).await?;
        let [tag, length @ ..] = head;
        let left = (u32::from_be_bytes(length) as usize).checked_sub(4);
        let left = left.ok_or_else(|| Error::protocol("a message is shorter than its head"))?;
        Ok((tag, Body { reader, left, charset: None }))
    }

    pub(crate) fn in_charset(self, charset: Option<&'a Charset>) -> Body<'a, R> {
        Body { charset, ..self }
    }

    /// The text of a message in the WAL. The server does not convert it, and its sender may have chosen UTF-8.
    pub(crate) async fn message_text(&mut self, length: usize) -> Result<String> {
        Ok(match (String::from_utf8(self.bytes(length).await?), self.charset) {
            (Ok(text), _) => text,
            (Err(error), Some(charset)) => charset.decode(error.as_bytes()),
            (Err(error), None) => String::from_utf8_lossy(error.as_bytes()).into_owned(),
        })
    }

    pub(crate) fn left(&self) -> usize {
        self.left
    }

    fn claim(&mut self, length: usize) -> Result<()> {
        let left = self.left.checked_sub(length);
        self.left = left.ok_or_else(|| Error::protocol("a field is longer than its message"))?;
        Ok(())
    }

    pub(crate) async fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.claim(N)?;
        let mut bytes = [0; N];
        self.reader.read_exact(&mut bytes).await?;
        Ok(bytes)
    }

    pub(crate) async fn u8(&mut self) -> Result<u8> {
        self.array().await.map(u8::from_be_bytes)
    }

    pub(crate) async fn u16(&mut self) -> Result<u16> {
        self.array().await.map(u16::from_be_bytes)
    }

    pub(crate) async fn u32(&mut self) -> Result<u32> {
        self.array().await.map(u32::from_be_bytes)
    }

    pub(crate) async fn u64(&mut self) -> Result<u64> {
        self.array().await.map(u64::from_be_bytes)
    }

    /// The bytes up to a zero byte. Of a longer string, only the first ones.
    pub(crate) async fn string(&mut self) -> Result<String> {
        let mut bytes = Vec::new();
        loop {
            match self.u8().await? {
                0 => break,
                byte if bytes.len() < NAME_LENGTH_MAX => bytes.push(byte),
                _ => {}
            }
        }
        Ok(match self.charset {
            Some(charset) => charset.decode(&bytes),
            None => String::from_utf8_lossy(&bytes).into_owned(),
        })
    }

    /// So many bytes of a column, as UTF-8.
    async fn converted(&mut self, length: usize) -> Result<Vec<u8>> {
        let bytes = self.bytes(length).await?;
        Ok(match self.charset {
            Some(charset) => charset.decode(&bytes).into_bytes(),
            None => bytes,
        })
    }

    async fn bytes(&mut self, length: usize) -> Result<Vec<u8>> {
        self.claim(length)?;
        let mut bytes = vec![0; length];
        self.reader.read_exact(&mut bytes).await?;
        Ok(bytes)
    }

    pub(crate) async fn rest(&mut self) -> Result<Vec<u8>> {
        if self.left > MESSAGE_LENGTH_MAX {
            return Err(Error::protocol(format!("a message has {} bytes", self.left)));
        }
        self.bytes(self.left).await
    }

    pub(crate) async fn skip(&mut self) -> Result<()> {
        while self.left > 0 {
            self.bytes(self.left.min(PIECE_LENGTH)).await?;
        }
        Ok(())
    }

    pub(crate) fn expect_end(&self) -> Result<()> {
        match self.left {
            0 => Ok(()),
            left => Err(Error::protocol(format!("{left} bytes follow the end of a message"))),
        }
    }

    /// Adds a text of `length` bytes to `row`. The longest texts become hashes, so that the row's texts stay within
    /// [`ROW_LENGTH_MAX`]. `held` counts their bytes.
    pub(crate) async fn push_text(
        &mut self,
        row: &mut Vec<Cell>,
        held: &mut usize,
        length: usize,
    ) -> Result<()> {
        while *held + length > ROW_LENGTH_MAX {
            let longest = row.iter_mut().max_by_key(|cell| cell.text().map_or(0, str::len));
            if let Some(cell) = longest
                && let Some(text) = cell.text().filter(|text| text.len() > length)
            {
                *held = held.saturating_sub(text.len());
                *cell = Cell::hash(text);
                continue;
            }
            let (mut hasher, mut left, mut hashed) = (Sha256::new(), length, 0);
            while left > 0 {
                let piece = self.converted(left.min(PIECE_LENGTH)).await?;
                left -= left.min(PIECE_LENGTH);
                hashed += piece.len() as u64;
                hasher.update(piece);
            }
            let sha256 = scribe_proof::Hash(hasher.finalize().into()).to_hex();
            row.push(Cell::Hashed { sha256, length: hashed });
            return Ok(());
        }
        let text = String::from_utf8(self.converted(length).await?);
        let text = text.map_err(|_| Error::protocol("a column is not UTF-8"))?;
        *held += text.len();
        row.push(Cell::Text(text));
        Ok(())
    }

    /// The body of a `DataRow`.
    pub(crate) async fn data_row(&mut self) -> Result<Vec<Cell>> {
        let (mut row, mut held) = (Vec::new(), 0);
        for _ in 0..self.u16().await? {
            match self.u32().await? {
                u32::MAX => row.push(Cell::Null),
                length => self.push_text(&mut row, &mut held, length as usize).await?,
            }
        }
        self.expect_end()?;
        Ok(row)
    }

    /// The body of an `ErrorResponse`. Its detail is left out, because it may quote a row.
    pub(crate) async fn refusal(&mut self) -> Result<Error> {
        let (mut state, mut message, mut hint) = (String::new(), String::new(), None);
        loop {
            match self.u8().await? {
                0 => break,
                b'C' => state = self.string().await?,
                b'M' => message = self.string().await?,
                b'H' => hint = Some(self.string().await?),
                _ => drop(self.string().await?),
            }
        }
        self.skip().await?;
        // Appendix A of PostgreSQL's manual lists the classes.
        let kind = match (state.get(..2).unwrap_or_default(), state.as_str()) {
            ("08" | "40" | "53" | "57" | "58", _) | (_, "55P03" | "55006") => ErrorKind::Passing,
            ("XX", _) => ErrorKind::Other,
            _ => ErrorKind::Input,
        };
        Ok(Error { kind, message: format!("the database says: {message} ({state})"), hint, state })
    }
}
