//! Compares the output of `scribe convert` with what the ledger has under its keys.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Seek as _, Write as _};

use scribe_client::Client;
use scribe_client::wire::{EntryView, Kind};
use scribe_convert::Summary;

use super::super::output::{Failure, say, show_key};
use super::copy_failed;
use crate::limits::KEYS_GET_MAX;

/// The metadata in which `scribe convert` keeps a record's time.
pub(super) const SOURCE_TIME: &str = "source-time";

/// Each key of a file once, in a temporary file.
pub(super) struct Keys(BufWriter<File>);

impl Keys {
    pub(super) fn new() -> io::Result<Keys> {
        tempfile::tempfile().map(BufWriter::new).map(Keys)
    }

    pub(super) fn push(&mut self, key: &[u8]) -> io::Result<()> {
        self.0.write_all(&key.len().to_le_bytes())?;
        self.0.write_all(key)
    }

    /// The first key whose latest version in the ledger is `wanted`. Without the right to read the keys, it warns.
    async fn find(
        self,
        client: &Client,
        mut wanted: impl FnMut(&[u8], &EntryView) -> io::Result<bool>,
    ) -> Result<Option<(String, EntryView)>, Failure> {
        let mut file = self.0.into_inner().map_err(|error| copy_failed(error.into_error()))?;
        file.rewind().map_err(copy_failed)?;
        let (mut file, mut keys, mut batch_length) =
            (BufReader::new(file), Vec::new(), KEYS_GET_MAX);
        loop {
            while keys.len() < batch_length
                && let Some(key) = read_key(&mut file).map_err(copy_failed)?
            {
                keys.push(key);
            }
            let asked = keys.len().min(batch_length);
            if asked == 0 {
                return Ok(None);
            }
            let answer = match client.get_many(&keys[..asked]).send().await {
                Ok(answer) => answer,
                // The values may be too large for one response.
                Err(scribe_client::Error::Server(problem)) if problem.status < 500 && asked > 1 => {
                    batch_length = asked / 2;
                    continue;
                }
                Err(scribe_client::Error::Server(problem)) if problem.status < 500 => {
                    say(format_args!(
                        "warning: not checked whether the ledger has newer versions: {}",
                        problem.detail
                    ));
                    return Ok(None);
                }
                Err(error) => return Err(error.into()),
            };
            keys.drain(..asked);
            for entry in answer.entries.into_iter().filter_map(|found| found.entry) {
                let key =
                    entry.key_bytes().map_err(|error| Failure::unexpected(error.to_string()))?;
                if wanted(&key, &entry).map_err(copy_failed)? {
                    return Ok(Some((show_key(&key), entry)));
                }
            }
        }
    }

    /// Fails if a key of a snapshot got another version after the closing entry of the same snapshot.
    ///
    /// The source may have changed back, or the file may be old. Only the user knows.
    pub(super) async fn expect_unchanged(
        self,
        client: &Client,
        closing: &str,
        index: u64,
    ) -> Result<(), Failure> {
        let Some((key, entry)) = self.find(client, |_, entry| Ok(entry.index > index)).await?
        else {
            return Ok(());
        };
        let change = if entry.kind == Kind::Delete { "was deleted" } else { "got another version" };
        Err(Failure::user(format!(
            "these entries were imported before as {closing}, but `{key}` {change} after that, at index {}",
            entry.index
        ))
        .hint("nothing was written; if the source has these values again, convert it with a new --source NAME"))
    }

    /// Fails if the file would put an older record on top of a newer one.
    pub(super) async fn expect_newer(
        self,
        client: &Client,
        summary: &mut Summary,
    ) -> Result<(), Failure> {
        let time = |entry: &EntryView| entry.metadata.get(SOURCE_TIME).cloned().unwrap_or_default();
        let Some((key, entry)) =
            self.find(client, |key, entry| summary.is_older(key, &time(entry))).await?
        else {
            return Ok(());
        };
        Err(Failure::user(format!(
            "an import must not make an older record the latest, found `{key}` in the ledger with the later time {}",
            time(&entry)
        ))
        .hint("nothing was written; import older records under another --prefix, or append them anyway with --older"))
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
