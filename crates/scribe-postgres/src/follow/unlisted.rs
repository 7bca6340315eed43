//! Keeps erased rows out of a copy.

use scribe_client::Client;
use scribe_client::wire::KEYS_GET_MAX;

use super::batch::{BYTES_MAX, Entry};
use super::erased_rows::ErasedRows;
use super::writer::Writer;
use crate::error::Result;
use crate::ledger::{Value, Values};
use crate::row::Layout;

/// Rows whose keys are not in the ledger's list. An erasure may have deleted them, and then they must stay out.
pub(super) struct Unlisted {
    entries: Vec<Entry>,
    bytes: usize,
    erased: ErasedRows,
    /// The value for a row that is erased.
    stand_in: String,
}

impl Unlisted {
    pub(super) fn new(layout: &Layout, erased: ErasedRows) -> Unlisted {
        Unlisted { entries: Vec::new(), bytes: 0, erased, stand_in: layout.stand_in() }
    }

    /// Returns whether it is full.
    pub(super) fn push(&mut self, entry: Entry) -> bool {
        self.bytes += entry.value.as_ref().map_or(0, String::len);
        self.entries.push(entry);
        self.entries.len() >= KEYS_GET_MAX || self.bytes > BYTES_MAX
    }

    /// Copies those that are neither stored nor erased, and returns their number.
    pub(super) async fn write(&mut self, client: &Client, writer: &mut Writer) -> Result<u64> {
        self.write_or_replace(client, writer, &|_, _| None).await
    }

    /// As [`Self::write`]. If `replaced` makes a last version of a stored row, that row leaves, and the new one takes its key.
    pub(super) async fn write_or_replace(
        &mut self,
        client: &Client,
        writer: &mut Writer,
        replaced: &dyn Fn(&Entry, &str) -> Option<Entry>,
    ) -> Result<u64> {
        let keys = Vec::from_iter(self.entries.iter().map(|entry| entry.key.clone()));
        for (entry, is_erased) in
            self.entries.iter_mut().zip(self.erased.among(client, &keys).await?)
        {
            if is_erased {
                entry.value = Some(self.stand_in.clone());
            }
        }
        let (mut values, mut written) = (Values::new(), 0);
        while !self.entries.is_empty() {
            let keys: Vec<&[u8]> = self.entries.iter().map(|entry| &entry.key[..]).collect();
            let found = values.first(client, &keys, None).await?;
            for (entry, value) in self.entries.drain(..found.len()).zip(found) {
                let step = match value.into_text() {
                    Value::Absent => vec![entry],
                    Value::Present(stored) => {
                        let Some(last) = replaced(&entry, &stored) else { continue };
                        vec![last, Entry::tombstone(entry.key.clone()), entry]
                    }
                    Value::Erased(_) => continue,
                };
                writer.copy(step).await?;
                written += 1;
            }
        }
        self.bytes = 0;
        Ok(written)
    }
}
