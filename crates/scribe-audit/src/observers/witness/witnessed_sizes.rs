//! `witnessed`, a file in the key directory: which logs this key has cosigned, and their sizes at the last start or
//! orderly stop.
//!
//! The states are in another directory, which may be deleted or restored from a backup. With this file the witness
//! notices: each listed log must have a state of at least this size. Cosignatures do not update the file, so a copy of
//! the states made after the last start or stop is accepted.

use std::collections::BTreeMap;
use std::path::Path;

use scribe_proof::index::TreeSize;

use crate::keys::{KeyError, put_private, read_private};
use crate::limits;

pub(crate) const WITNESSED_FILE: &str = "witnessed";
/// First line of the file, with the version.
pub(crate) const MAGIC: &str = "scribe-ledger/witnessed/v1";

/// Sizes by `FollowedLog::id`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Floors(pub BTreeMap<String, TreeSize>);

impl Floors {
    /// Reads the file. `None` if there is none: the key was restored without it.
    pub(crate) fn load(key_dir: &Path) -> Result<Option<Floors>, String> {
        let path = key_dir.join(WITNESSED_FILE);
        let text =
            read_private(&path, limits::WITNESSED_LENGTH_MAX).map_err(|error| error.to_string())?;
        let Some(text) = text else {
            return Ok(None);
        };
        parse(&text).map(Some).ok_or_else(|| {
            format!(
                "`{}` is damaged: it must be {MAGIC}, then lines of 64 hexadecimal digits and a size",
                path.display()
            )
        })
    }

    /// Writes the file. Durable when it returns.
    pub(crate) fn store(&self, key_dir: &Path) -> Result<(), KeyError> {
        put_private(&key_dir.join(WITNESSED_FILE), self.to_text().as_bytes())
    }

    pub(crate) fn to_text(&self) -> String {
        let mut text = format!("{MAGIC}\n");
        for (log, size) in &self.0 {
            text.push_str(&format!("{log} {size}\n"));
        }
        text
    }
}

/// Parses exactly the text that [`Floors::to_text`] writes.
pub(crate) fn parse(text: &str) -> Option<Floors> {
    let lines = text.strip_prefix(MAGIC)?.strip_prefix('\n')?;
    let mut floors = BTreeMap::new();
    for line in lines.split_inclusive('\n') {
        let (log, size) = line.strip_suffix('\n')?.split_once(' ')?;
        if log.len() != 64 || !log.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        floors.insert(log.to_owned(), TreeSize::new(size.parse().ok()?));
    }
    // Refuses every other spelling: logs twice or out of order, upper case, signs and leading zeros.
    Some(Floors(floors)).filter(|floors| floors.to_text() == text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_floors_are_loaded_and_damaged_ones_refused() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Floors::load(dir.path()), Ok(None));
        let floors = Floors(BTreeMap::from([
            ("0".repeat(64), TreeSize::new(7)),
            ("a".repeat(64), TreeSize::EMPTY),
        ]));
        floors.store(dir.path()).unwrap();
        assert_eq!(Floors::load(dir.path()), Ok(Some(floors)));
        let path = dir.path().join(WITNESSED_FILE);
        let text = std::fs::read_to_string(&path).unwrap();
        for damaged in [
            String::new(),
            text.trim_end().to_owned(),
            text.replace("/v1", "/v2"),
            text.replace(" 7", " x"),
            text.replace("aaaa", "a"),
            text.replace("aaaa", "gggg"),
        ] {
            put_private(&path, damaged.as_bytes()).unwrap();
            assert!(Floors::load(dir.path()).is_err(), "{damaged:?}");
        }
    }
}
