//! `--idempotency-key`: an import that is repeated, also with a changed file, loses no line and doubles none.
//!
//! A line is known by what it writes, and by how many equal lines come before it. Its number does not count.

use std::collections::BTreeMap;
use std::io;

use scribe_client::wire::{BulkLine, Text};
use scribe_convert::KeyTable;
use sha2::{Digest as _, Sha256};

use crate::codec::Hex;

/// Gives each line its idempotency key.
pub(super) struct Namer {
    import: String,
    counts: KeyTable<1>,
}

impl Namer {
    pub(super) fn new(import: String) -> Namer {
        Namer { import, counts: KeyTable::default() }
    }

    pub(super) fn name(&mut self, line: &mut BulkLine<'static>) -> io::Result<()> {
        line.idempotency_key = Some(Text::from(self.import.clone()));
        let hash = Sha256::digest(serde_json::to_vec(line)?);
        let earlier = self.counts.update(&hash, |count| [count.map_or(1, |[count]| count + 1)])?;
        let [count] = earlier.unwrap_or_default();
        line.idempotency_key = Some(Text::from(format!("import-{}-{count}", Hex(&hash[..16]))));
        Ok(())
    }
}

/// Finds the keys whose last line is no longer their latest version: a new line above it was appended after it.
#[derive(Default)]
pub(super) struct Overtaken {
    /// By key: the highest index of its lines.
    newest: KeyTable<1>,
    last_lines: BTreeMap<Vec<u8>, BulkLine<'static>>,
}

impl Overtaken {
    /// Takes the lines in the file's order, each with the index that the node answered.
    pub(super) fn add(&mut self, mut line: BulkLine<'static>, index: u64) -> io::Result<()> {
        let key = line.clone().operation().map_err(io::Error::other)?.key.into_owned();
        match self
            .newest
            .update(&key, |newest| [newest.map_or(index, |[newest]| newest.max(index))])?
        {
            Some([newest]) if newest > index => {
                // The same in the next repetition, so the line is appended again only once.
                let name = line.idempotency_key.take().map(|name| name.0).unwrap_or_default();
                line.idempotency_key = Some(Text::from(format!("{name}-after-{newest}")));
                self.last_lines.insert(key, line);
            }
            _ => drop(self.last_lines.remove(&key)),
        }
        Ok(())
    }

    /// The lines that must be appended again.
    pub(super) fn into_lines(self) -> Vec<BulkLine<'static>> {
        self.last_lines.into_values().collect()
    }
}
