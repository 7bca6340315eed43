//! Keeps erased rows out of a copy.

use scribe_client::Client;
use scribe_client::wire::KEYS_GET_MAX;

use super::batch::{BYTES_MAX, Entry};
use super::writer::Writer;
use crate::error::Result;
use crate::ledger::{Value, Values};
use crate::name::Name;
use crate::row::{KEY_LENGTH_MAX, Layout};

/// Rows whose keys are not in the ledger's list. An erasure may have deleted them, and then they must stay out.
pub(super) struct Unlisted {
    entries: Vec<Entry>,
    bytes: usize,
    prefix_length: usize,
    /// The prefixes of the tables that this one replaces, the newest first.
    replaced: Vec<String>,
    /// The value for a row that is erased there.
    stand_in: String,
    /// A deleted key may be of a row that was erased, and now comes back with its partition or with a backup.
    pub may_return_erased: bool,
}

impl Unlisted {
    /// `replaced` has the folders of the tables that this one replaces, the oldest first.
    pub(super) fn new(layout: &Layout, replaced: &[String], name: &Name) -> Unlisted {
        Unlisted {
            entries: Vec::new(),
            bytes: 0,
            prefix_length: layout.prefix.len(),
            replaced: replaced.iter().rev().map(|folder| name.key(&format!("{folder}/"))).collect(),
            stand_in: layout.stand_in(),
            may_return_erased: false,
        }
    }

    /// Returns whether it is full.
    pub(super) fn push(&mut self, entry: Entry) -> bool {
        self.bytes += entry.value.as_ref().map_or(0, String::len);
        self.entries.push(entry);
        self.entries.len() >= KEYS_GET_MAX || self.bytes > BYTES_MAX
    }

    /// An erased row must not come back because its table was rebuilt. The newest table that has its key decides.
    async fn keep_erased(&mut self, client: &Client) -> Result<()> {
        let (mut open, mut values) = (self.entries.iter_mut().collect::<Vec<_>>(), Values::new());
        for prefix in &self.replaced {
            let former =
                |entry: &Entry| [prefix.as_bytes(), &entry.key[self.prefix_length..]].concat();
            let mut asked;
            (asked, open) = open
                .into_iter()
                .partition::<Vec<_>, _>(|entry| former(entry).len() <= KEY_LENGTH_MAX);
            while !asked.is_empty() {
                let keys: Vec<Vec<u8>> = asked.iter().map(|entry| former(entry)).collect();
                let found = values.first(client, &keys, None).await?;
                for (entry, value) in asked.drain(..found.len()).zip(found) {
                    match value.into_text() {
                        Value::Erased(_) => entry.value = Some(self.stand_in.clone()),
                        Value::Absent => open.push(entry),
                        Value::Present(_) => {}
                    }
                }
            }
        }
        Ok(())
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
        self.keep_erased(client).await?;
        if self.may_return_erased {
            let keys = Vec::from_iter(self.entries.iter().map(|entry| &entry.key[..]));
            for at in Values::new().erased_and_deleted(client, &keys).await? {
                self.entries[at].value = Some(self.stand_in.clone());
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
