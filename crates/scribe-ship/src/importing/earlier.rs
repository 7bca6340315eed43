//! Finds what the ledger has under the keys of a conversion.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Seek as _, Write as _};

use scribe_client::Client;
use scribe_client::wire::{EntryView, KEYS_GET_MAX, Kind};

use super::ImportError;

/// Each key of a file once, in a temporary file.
pub struct KeyFile(BufWriter<File>);

impl KeyFile {
    pub fn new() -> io::Result<KeyFile> {
        tempfile::tempfile().map(BufWriter::new).map(KeyFile)
    }

    pub fn push(&mut self, key: &[u8]) -> io::Result<()> {
        self.0.write_all(&key.len().to_le_bytes())?;
        self.0.write_all(key)
    }

    /// Ends the list.
    pub(super) fn look_up(self, client: &Client) -> Result<Latest<'_>, ImportError> {
        let mut file =
            self.0.into_inner().map_err(|error| ImportError::Temporary(error.into_error()))?;
        file.rewind().map_err(ImportError::Temporary)?;
        Ok(Latest { client, file: BufReader::new(file), keys: Vec::new(), length: KEYS_GET_MAX })
    }

    /// Fails if a key of a snapshot got another version after the closing entry of the same snapshot.
    ///
    /// The source may have changed back, or the file may be old. Only the user knows.
    pub(super) async fn expect_unchanged(
        self,
        client: &Client,
        closing: &str,
        index: u64,
    ) -> Result<(), ImportError> {
        let mut latest = self.look_up(client)?;
        while let Some(batch) = latest.next_batch().await? {
            let Some((key, entry)) = batch.iter().find(|(_, entry)| entry.index > index) else {
                continue;
            };
            return Err(ImportError::ChangedKey {
                closing: closing.to_owned(),
                key: key.clone(),
                is_deleted: entry.kind == Kind::Delete,
                index: entry.index,
            });
        }
        Ok(())
    }
}

/// Reads the latest versions of some [`KeyFile`].
pub(super) struct Latest<'a> {
    client: &'a Client,
    file: BufReader<File>,
    /// Read from the file, and not asked for yet.
    keys: Vec<Vec<u8>>,
    /// Of a batch.
    length: usize,
}

impl Latest<'_> {
    /// The next keys that have a version.
    pub(super) async fn next_batch(
        &mut self,
    ) -> Result<Option<Vec<(Vec<u8>, EntryView)>>, ImportError> {
        loop {
            while self.keys.len() < self.length
                && let Some(key) = read_key(&mut self.file).map_err(ImportError::Temporary)?
            {
                self.keys.push(key);
            }
            let asked = self.keys.len().min(self.length);
            if asked == 0 {
                return Ok(None);
            }
            match self.client.get_many(&self.keys[..asked]).send().await {
                Ok(response) => {
                    self.keys.drain(..asked);
                    let entries = response.entries.into_iter().filter_map(|found| found.entry);
                    let batch = entries.map(|entry| entry.key_bytes().map(|key| (key, entry)));
                    let batch = batch.collect::<Result<_, _>>();
                    return batch.map(Some).map_err(ImportError::unexpected);
                }
                Err(scribe_client::Error::Server(problem)) if problem.status == 403 => {
                    return Err(ImportError::Forbidden { detail: problem.detail });
                }
                // The values may be too large for one response.
                Err(scribe_client::Error::Server(problem)) if problem.status < 500 && asked > 1 => {
                    self.length = asked / 2;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
}

fn read_key(file: &mut BufReader<File>) -> io::Result<Option<Vec<u8>>> {
    if file.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut length = 0_usize.to_le_bytes();
    file.read_exact(&mut length)?;
    let mut key = vec![0; usize::from_le_bytes(length)];
    file.read_exact(&mut key).map(|()| Some(key))
}
