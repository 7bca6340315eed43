//! Remembers a few numbers for each of any number of keys, in bounded memory.
//!
//! Extendible hashing: a full page splits in two, so the table is never copied. The first pages are in memory, all
//! others in a temporary file. A key is known by a keyed hash of 128 bits.

use std::hash::{BuildHasher as _, RandomState};
use std::io;

use crate::scratch::Scratch;

const MEMORY_BYTES: usize = 24 << 20;
const PAGE_SLOTS: usize = 32;
const NAME_LENGTH: usize = 16;

/// `N` numbers for each key.
pub struct KeyTable<const N: usize> {
    hasher: RandomState,
    /// The page for each value of a hash's last bits.
    directory: Vec<u32>,
    pages: Vec<Page>,
    slots: Scratch,
    buffer: Vec<u8>,
}

#[derive(Clone, Copy)]
struct Page {
    /// How many last bits the hashes in this page share.
    depth: u8,
    used: u8,
}

impl<const N: usize> Default for KeyTable<N> {
    fn default() -> Self {
        Self::with_memory(MEMORY_BYTES)
    }
}

impl<const N: usize> KeyTable<N> {
    const SLOT_LENGTH: usize = NAME_LENGTH + 8 * N;

    pub(crate) fn with_memory(bytes: usize) -> Self {
        let page_length = PAGE_SLOTS * Self::SLOT_LENGTH;
        KeyTable {
            hasher: RandomState::new(),
            directory: vec![0],
            pages: vec![Page { depth: 0, used: 0 }],
            slots: Scratch::new(bytes / page_length * page_length),
            buffer: Vec::new(),
        }
    }

    /// The numbers of a key.
    ///
    /// # Errors
    /// The temporary file failed.
    pub fn get(&mut self, key: &[u8]) -> io::Result<Option<[u64; N]>> {
        let (_, slot) = self.find(self.name(key))?;
        Ok(slot.map(|slot| self.numbers(slot)))
    }

    /// Sets the numbers of a key from those that it has, and returns the earlier ones.
    ///
    /// # Errors
    /// The temporary file failed.
    pub fn update(
        &mut self,
        key: &[u8],
        change: impl FnOnce(Option<[u64; N]>) -> [u64; N],
    ) -> io::Result<Option<[u64; N]>> {
        let name = self.name(key);
        let (mut page, mut slot) = self.find(name)?;
        while slot.is_none() && usize::from(self.pages[page].used) == PAGE_SLOTS {
            self.split(page, name)?;
            (page, slot) = self.find(name)?;
        }
        let earlier = slot.map(|slot| self.numbers(slot));
        let offset = Self::offset(page, slot.unwrap_or(self.pages[page].used.into()));
        self.buffer.clear();
        self.buffer.extend_from_slice(&name.to_le_bytes());
        for number in change(earlier) {
            self.buffer.extend_from_slice(&number.to_le_bytes());
        }
        self.slots.write(offset, &self.buffer)?;
        self.pages[page].used += u8::from(slot.is_none());
        Ok(earlier)
    }

    fn name(&self, key: &[u8]) -> u128 {
        let half = |which: u8| u128::from(self.hasher.hash_one((which, key)));
        half(0) << 64 | half(1)
    }

    fn offset(page: usize, slot: usize) -> u64 {
        (page as u64 * PAGE_SLOTS as u64 + slot as u64) * Self::SLOT_LENGTH as u64
    }

    /// Reads the name's page into the buffer. Returns the page, and the name's slot if it has one.
    fn find(&mut self, name: u128) -> io::Result<(usize, Option<usize>)> {
        let page = self.directory[name as usize & (self.directory.len() - 1)] as usize;
        self.buffer.resize(usize::from(self.pages[page].used) * Self::SLOT_LENGTH, 0);
        self.slots.read(Self::offset(page, 0), &mut self.buffer)?;
        let name = name.to_le_bytes();
        let mut slots = self.buffer.chunks(Self::SLOT_LENGTH);
        Ok((page, slots.position(|slot| slot[8] == name[8] && slot.starts_with(&name))))
    }

    fn numbers(&self, slot: usize) -> [u64; N] {
        let (numbers, _) = self.buffer[slot * Self::SLOT_LENGTH + NAME_LENGTH..].as_chunks();
        std::array::from_fn(|place| u64::from_le_bytes(numbers[place]))
    }

    /// Splits the page in the buffer by one more bit. `name` is any name that leads to this page.
    fn split(&mut self, page: usize, name: u128) -> io::Result<()> {
        let depth = usize::from(self.pages[page].depth);
        let bit = 1 << depth;
        if bit == self.directory.len() {
            self.directory.extend_from_within(..);
        }
        let new = self.pages.len();
        let number = u32::try_from(new).map_err(io::Error::other)?;
        let first = name as usize & (bit - 1) | bit;
        self.directory[first..].iter_mut().step_by(2 * bit).for_each(|entry| *entry = number);
        let mut halves = [Vec::new(), Vec::new()];
        for slot in self.buffer.chunks(Self::SLOT_LENGTH) {
            halves[usize::from(slot[depth / 8] >> (depth % 8) & 1)].extend_from_slice(slot);
        }
        self.pages.push(self.pages[page]);
        for (page, half) in [page, new].into_iter().zip(halves) {
            self.slots.write(Self::offset(page, 0), &half)?;
            self.pages[page].depth += 1;
            self.pages[page].used = (half.len() / Self::SLOT_LENGTH) as u8;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_keep_their_numbers_in_memory_and_in_the_file() {
        let mut table = KeyTable::<2>::with_memory(20_000);
        for round in 0..2 {
            for key in 0..5_000_u64 {
                let earlier = table.update(&key.to_be_bytes(), |_| [key, round]).unwrap();
                assert_eq!(earlier, (round == 1).then_some([key, 0]));
            }
        }
        assert_eq!(table.get(&7_u64.to_be_bytes()).unwrap(), Some([7, 1]));
        assert_eq!(table.get(b"other").unwrap(), None);
    }
}
