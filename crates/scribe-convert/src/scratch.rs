//! Space for what a conversion must remember: the first bytes in memory, all others in a temporary file.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};

/// Bytes of a [`Chain`] that stay in memory.
const CHAIN_MEMORY_BYTES: usize = 16 << 20;

pub(crate) struct Scratch {
    memory: Vec<u8>,
    memory_max: usize,
    file: Option<File>,
}

impl Scratch {
    pub(crate) fn new(memory_max: usize) -> Scratch {
        Scratch { memory: Vec::new(), memory_max, file: None }
    }

    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let (low, high) = bytes.split_at(self.in_memory(offset, bytes.len()));
        if !low.is_empty() {
            let (start, end) = (offset as usize, offset as usize + low.len());
            self.memory.resize(self.memory.len().max(end), 0);
            self.memory[start..end].copy_from_slice(low);
        }
        if !high.is_empty() {
            self.file_at(offset + low.len() as u64)?.write_all(high)?;
        }
        Ok(())
    }

    /// Reads bytes that were written.
    pub(crate) fn read(&mut self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        let (low, high) = bytes.split_at_mut(self.in_memory(offset, bytes.len()));
        if !low.is_empty() {
            low.copy_from_slice(&self.memory[offset as usize..][..low.len()]);
        }
        if !high.is_empty() {
            self.file_at(offset + low.len() as u64)?.read_exact(high)?;
        }
        Ok(())
    }

    fn in_memory(&self, offset: u64, length: usize) -> usize {
        (self.memory_max as u64).saturating_sub(offset).min(length as u64) as usize
    }

    fn file_at(&mut self, offset: u64) -> io::Result<&File> {
        let file = self.file.take().map_or_else(tempfile::tempfile, Ok)?;
        let file = self.file.insert(file);
        file.seek(SeekFrom::Start(offset - self.memory_max as u64))?;
        Ok(file)
    }
}

/// Records of some texts. Each record names an earlier one, so a list can be read from its end.
pub(crate) struct Chain {
    bytes: Scratch,
    end: u64,
}

/// Where a record of a [`Chain`] is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) offset: u64,
    /// Zero ends a list.
    pub(crate) length: u64,
}

impl Chain {
    pub(crate) fn new() -> Chain {
        Chain { bytes: Scratch::new(CHAIN_MEMORY_BYTES), end: 0 }
    }

    pub(crate) fn push(&mut self, previous: Link, texts: &[&str]) -> io::Result<Link> {
        let mut record = [previous.offset.to_le_bytes(), previous.length.to_le_bytes()].concat();
        for text in texts {
            record.extend_from_slice(&(text.len() as u64).to_le_bytes());
            record.extend_from_slice(text.as_bytes());
        }
        let link = Link { offset: self.end, length: record.len() as u64 };
        self.bytes.write(link.offset, &record)?;
        self.end += link.length;
        Ok(link)
    }

    /// The link to the earlier record, and this record's texts.
    pub(crate) fn get<const N: usize>(&mut self, link: Link) -> io::Result<(Link, [String; N])> {
        fn number(rest: &mut &[u8]) -> io::Result<u64> {
            let mut bytes = [0; 8];
            rest.read_exact(&mut bytes).map(|()| u64::from_le_bytes(bytes))
        }
        let mut record = vec![0; link.length as usize];
        self.bytes.read(link.offset, &mut record)?;
        let mut rest = &record[..];
        let previous = Link { offset: number(&mut rest)?, length: number(&mut rest)? };
        let mut texts = [const { String::new() }; N];
        for text in &mut texts {
            let length = number(&mut rest)?;
            (&mut rest).take(length).read_to_string(text)?;
        }
        Ok((previous, texts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_is_read_back_across_the_end_of_memory() {
        let mut chain = Chain { bytes: Scratch::new(100), end: 0 };
        let mut link = Link::default();
        for number in 0..9 {
            link = chain.push(link, &[&number.to_string(), "é"]).unwrap();
        }
        for number in (0..9).rev() {
            let (previous, texts) = chain.get(link).unwrap();
            assert_eq!(texts, [&number.to_string(), "é"]);
            link = previous;
        }
        assert_eq!(link.length, 0);
    }
}
