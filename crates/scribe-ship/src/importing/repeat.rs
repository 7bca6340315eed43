//! `--idempotency-key`: an import that is repeated, also with a changed file, loses no line and doubles none.
//!
//! A line is known by what it writes, and by how many equal lines come before it. Its number does not count.

use std::collections::BTreeMap;
use std::io;

use scribe_client::Client;
use scribe_client::code::ErrorCode;
use scribe_client::import_keys::{import_line, import_line_after, import_mark};
use scribe_client::wire::{BulkLine, Text};
use scribe_convert::KeyTable;
use sha2::{Digest as _, Sha256};

use super::ImportError;

/// An index that no ledger reaches.
const NO_INDEX: u64 = 1 << 52;

/// Gives each line its idempotency key.
pub struct Namer {
    import: String,
    counts: KeyTable<1>,
    /// Whether version 0.1.0 began the import. It named each line by its number.
    by_number: bool,
}

impl Namer {
    /// Asks the node how the lines of this import were named so far. `first` is the file's first entry, in line `number`.
    ///
    /// A node has no route to look an idempotency key up. But it refuses a delete whose condition cannot be true with 422
    /// if another write has used the key, and else with 412. The question then uses the key up. So this version leaves
    /// a mark, by which it tells its own earlier question from a line of version 0.1.0.
    pub async fn new(
        client: &Client,
        import: String,
        number: u64,
        first: &BulkLine<'static>,
    ) -> Result<Namer, ImportError> {
        let key = first.clone().operation().map(|operation| operation.key).unwrap_or_default();
        let is_used = async |name: &str, index: u64| {
            match client.delete(&key).if_index(index).idempotency_key(name).send().await {
                Err(error) if error.code() == Some(ErrorCode::IdempotencyMismatch) => Ok(true),
                Err(error) if error.code() == Some(ErrorCode::Erased) => Ok(true),
                // The upload reports what is wrong with the line itself.
                Err(scribe_client::Error::Server(problem)) if problem.status < 429 => Ok(false),
                Ok(_) | Err(scribe_client::Error::InvalidArgument(_)) => Ok(false),
                Err(error) => Err(ImportError::from(error)),
            }
        };
        let mark = import_mark(&Sha256::digest(&import).into());
        let by_number = match is_used(&format!("{import}-{number}"), NO_INDEX).await? {
            true => !is_used(&mark, NO_INDEX).await?,
            false => is_used(&mark, NO_INDEX + 1).await.map(|_| false)?,
        };
        Ok(Namer { import, counts: KeyTable::default(), by_number })
    }

    /// Whether version 0.1.0 began the import, so that the file may only grow at its end.
    pub fn names_by_number(&self) -> bool {
        self.by_number
    }

    pub fn name(&mut self, number: u64, line: &mut BulkLine<'static>) -> io::Result<()> {
        if self.by_number {
            line.idempotency_key = Some(Text::from(format!("{}-{number}", self.import)));
            return Ok(());
        }
        line.idempotency_key = Some(Text::from(self.import.clone()));
        let hash = Sha256::digest(serde_json::to_vec(line)?);
        let earlier = self.counts.update(&hash, |count| [count.map_or(1, |[count]| count + 1)])?;
        let [count] = earlier.unwrap_or_default();
        line.idempotency_key = Some(Text::from(import_line(&hash.into(), count)));
        Ok(())
    }
}

/// Finds the keys whose last line is no longer their latest version: a new line above it was appended after it.
#[derive(Default)]
pub struct Overtaken {
    /// By key: the highest index of its lines.
    newest: KeyTable<1>,
    last_lines: BTreeMap<Vec<u8>, BulkLine<'static>>,
}

impl Overtaken {
    /// Takes the lines in the file's order, each with the index that the node answered.
    pub fn add(&mut self, mut line: BulkLine<'static>, index: u64) -> io::Result<()> {
        let key = line.clone().operation().map_err(io::Error::other)?.key.into_owned();
        match self
            .newest
            .update(&key, |newest| [newest.map_or(index, |[newest]| newest.max(index))])?
        {
            Some([newest]) if newest > index => {
                // The same in the next repetition, so the line is appended again only once.
                let name = line.idempotency_key.take().map(|name| name.0).unwrap_or_default();
                line.idempotency_key = Some(Text::from(import_line_after(&name, newest)));
                self.last_lines.insert(key, line);
            }
            _ => drop(self.last_lines.remove(&key)),
        }
        Ok(())
    }

    /// The lines that must be appended again.
    pub fn into_lines(self) -> Vec<BulkLine<'static>> {
        self.last_lines.into_values().collect()
    }
}
