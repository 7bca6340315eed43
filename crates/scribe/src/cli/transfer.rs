//! The export format: what `scribe export` writes and `scribe import` reads. `docs/format-export.md` describes it.
//!
//! One JSON object per line: a header, the entries in ledger order, an end with the root hash. The line of an entry
//! has all that its leaf hash and its commitment cover, so each line can be verified alone, and the file by its root
//! hash.

use std::io::{BufRead, Read as _};

use bytes::Bytes;
use scribe_client::wire::bytes::{from_base64, from_members, to_base64, to_members};
use scribe_client::wire::{EntryView, HexHash, Kind};
use scribe_proof::tree::Frontier;
use scribe_proof::{Hash, Leaf, LeafIndex, LeafKind, Metadata, TreeSize, leaf_hash};
use serde::{Deserialize, Serialize};

use super::output::{Failure, show_kind};
use crate::ledger::batch::PrivateRecord;
use crate::ledger::level::FormatLevel;
use crate::ledger::opening::Opened;
use crate::limits;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Header {
    /// [`VERSION`]. Only a header has this field.
    pub(super) scribe_export: u32,
    pub(super) origin: String,
    pub(super) tree_size: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Line {
    pub(super) index: u64,
    /// `put`, `delete` or `system`. A copy from the leaf, for readers.
    pub(super) kind: String,
    /// The key, if it is UTF-8. A copy from the leaf, for readers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key_base64: Option<String>,
    /// Milliseconds since 1970. A copy from the leaf, for readers.
    pub(super) timestamp_ms: u64,
    pub(super) leaf_base64: String,
    /// Opens the commitment, with metadata and value. System entries have none of the three.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) salt_base64: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) metadata_base64: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) value: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) value_base64: Option<String>,
}

/// Last line. Without it, the file is cut off.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct End {
    pub(super) end: bool,
    pub(super) tree_size: u64,
    pub(super) root_hash: HexHash,
}

/// An exported entry: its leaf, and the record that opens its commitment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Carried {
    pub(super) leaf: Bytes,
    pub(super) private: Option<PrivateRecord>,
}

impl Carried {
    pub(super) fn from_line(line: &Line) -> Result<Carried, String> {
        let text = |error: scribe_client::wire::BytesError| error.to_string();
        let leaf = from_base64("leaf", &line.leaf_base64).map_err(text)?;
        let private = match &line.salt_base64 {
            None => None,
            Some(salt) => Some(PrivateRecord {
                salt: read_salt(salt)?,
                metadata: match &line.metadata_base64 {
                    Some(metadata) => from_base64("metadata", metadata).map_err(text)?.into(),
                    None => Bytes::from_static(Metadata::EMPTY_ENCODING),
                },
                value: read_value(line.value.as_deref(), line.value_base64.as_deref())?,
            }),
        };
        Ok(Carried { leaf: leaf.into(), private })
    }

    /// From a node's answer to `?raw=true`.
    pub(super) fn from_view(view: &EntryView) -> Result<Carried, String> {
        let leaf = view.leaf_base64.as_deref().ok_or("the answer has no leaf")?;
        let leaf = from_base64("leaf", leaf).map_err(|error| error.to_string())?;
        let private = match (&view.salt_base64, view.kind) {
            (None, _) | (_, Kind::System) => None,
            (Some(salt), _) => {
                let pairs = view.metadata.clone().into_iter().collect();
                let metadata = Metadata::new(view.content_type.clone().unwrap_or_default(), pairs)
                    .and_then(|metadata| metadata.encode())
                    .map_err(|error| error.to_string())?;
                Some(PrivateRecord {
                    salt: read_salt(salt)?,
                    metadata: metadata.into(),
                    value: read_value(view.value.as_deref(), view.value_base64.as_deref())?,
                })
            }
        };
        Ok(Carried { leaf: leaf.into(), private })
    }

    pub(super) fn to_line(&self, index: LeafIndex) -> Result<Line, String> {
        let leaf = Leaf::parse(&self.leaf).map_err(|error| error.to_string())?;
        let (key, key_base64) = to_members(leaf.key);
        let mut line = Line {
            index: index.get(),
            kind: show_kind(leaf.kind.into()).to_owned(),
            key,
            key_base64,
            timestamp_ms: leaf.timestamp_ms,
            leaf_base64: to_base64(&self.leaf),
            ..Line::default()
        };
        if let Some(private) = &self.private {
            line.salt_base64 = Some(to_base64(&private.salt));
            if private.metadata.as_ref() != Metadata::EMPTY_ENCODING {
                line.metadata_base64 = Some(to_base64(&private.metadata));
            }
            if leaf.kind == LeafKind::Put {
                (line.value, line.value_base64) = to_members(&private.value);
            }
        }
        Ok(line)
    }

    pub(super) fn length(&self) -> usize {
        let private = self.private.as_ref();
        self.leaf.len()
            + private.map_or(0, |private| 18 + private.metadata.len() + private.value.len())
    }
}

fn read_salt(text: &str) -> Result<[u8; scribe_proof::SALT_LENGTH], String> {
    let salt = from_base64("salt", text).map_err(|error| error.to_string())?;
    salt.try_into().map_err(|salt: Vec<u8>| {
        format!("a salt is {} bytes long, found {}", scribe_proof::SALT_LENGTH, salt.len())
    })
}

/// A value from its two JSON fields. Without both it is empty, as for a tombstone.
fn read_value(value: Option<&str>, value_base64: Option<&str>) -> Result<Bytes, String> {
    match (value, value_base64) {
        (None, None) => Ok(Bytes::new()),
        (value, base64) => {
            from_members("value", value, base64).map(Bytes::from).map_err(|error| error.to_string())
        }
    }
}

/// Checks entries in order: each leaf, each commitment, and the tree over all.
#[derive(Debug, Default)]
pub(super) struct Checked {
    tree: Frontier,
    pub(super) missing: MissingValues,
}

/// Counts the entries without a value. They are damaged, but a transfer goes on: it may be the only way to save the others.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct MissingValues {
    pub(super) count: u64,
    first: Option<LeafIndex>,
}

impl MissingValues {
    /// Checks the opening of an entry, or counts it as missing.
    pub(super) fn check(
        &mut self,
        index: LeafIndex,
        leaf: &Leaf<'_>,
        entry: &Carried,
    ) -> Result<(), String> {
        match Opened::of(leaf, entry.private.as_ref()) {
            Opened::Missing => {
                self.count += 1;
                self.first.get_or_insert(index);
                Ok(())
            }
            opened => opened.expect_good(index),
        }
    }

    /// Ends a transfer with exit 3 if a value is missing.
    pub(super) fn expect_none(self, hint: &str) -> Result<(), Failure> {
        let Some(first) = self.first else { return Ok(()) };
        let rule = format!(
            "each entry needs its salt and value, found {} without them; the first is entry {first}",
            self.count
        );
        Err(Failure::verification(rule).hint(hint))
    }
}

impl Checked {
    pub(super) fn size(&self) -> TreeSize {
        self.tree.size()
    }

    pub(super) fn root(&self) -> Hash {
        self.tree.root()
    }

    /// Checks the next entry and appends it to the tree.
    ///
    /// # Errors
    /// The rule that the entry breaks.
    pub(super) fn add(&mut self, index: u64, entry: &Carried) -> Result<(), String> {
        let expected = self.tree.size().next_index().get();
        if index != expected {
            return Err(format!(
                "entries follow each other without gaps: found index {index}, expected {expected}"
            ));
        }
        let leaf = Leaf::parse(&entry.leaf).map_err(|error| format!("entry {index}: {error}"))?;
        self.missing.check(LeafIndex::new(index), &leaf, entry)?;
        self.tree.append(leaf_hash(&entry.leaf));
        Ok(())
    }
}

/// Reads a line of at most [`limits::BULK_LINE_LENGTH_MAX`] bytes, without its newline; `false` at the end.
///
/// # Errors
/// The file cannot be read, or the line is longer.
pub(super) fn read_line(
    reader: &mut impl BufRead,
    line: &mut Vec<u8>,
    number: u64,
) -> Result<bool, Failure> {
    line.clear();
    let allowed = limits::BULK_LINE_LENGTH_MAX;
    let read = reader
        .by_ref()
        .take(allowed as u64 + 1)
        .read_until(b'\n', line)
        .map_err(|error| Failure::io(format!("cannot read line {number}: {error}"), &error))?;
    if read == 0 {
        return Ok(false);
    }
    if number == 1 {
        let mark = line.len() - plain_text(line)?.len();
        line.drain(..mark);
        refuse_later_export(line)?;
    }
    if line.last() == Some(&b'\n') {
        line.pop();
        if line.last() == Some(&b'\r') {
            line.pop();
        }
    } else if line.len() > allowed {
        return Err(Failure::user(format!(
            "line {number} has more than the {allowed} bytes allowed"
        )));
    }
    Ok(true)
}

/// The text without its byte order mark.
///
/// # Errors
/// The text is UTF-16.
fn plain_text(text: &[u8]) -> Result<&[u8], Failure> {
    match text {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, 0, _, ..] | [_, 0, _, 0, ..] => {
            Err(Failure::user("text must be UTF-8, found UTF-16").hint(
                "`iconv -f UTF-16 -t UTF-8` converts it, or choose UTF-8 where the file is saved",
            ))
        }
        [0xef, 0xbb, 0xbf, text @ ..] => Ok(text),
        text => Ok(text),
    }
}

/// Refuses the first line of an export of a later format level. Its other fields may have changed, too.
fn refuse_later_export(line: &[u8]) -> Result<(), Failure> {
    #[derive(Deserialize)]
    struct Versioned {
        scribe_export: u32,
    }
    let Ok(Versioned { scribe_export }) = serde_json::from_slice(line) else { return Ok(()) };
    let level = FormatLevel::of_version(scribe_export);
    level.map(drop).map_err(|newer| Failure::needs_newer(format!("the export {newer}")))
}

#[cfg(test)]
mod tests {
    use scribe_proof::commitment;

    use super::*;

    #[test]
    fn byte_order_marks_and_crlf_are_removed() {
        let lines = |text: &[u8]| -> Result<Vec<Vec<u8>>, Failure> {
            let (mut reader, mut line, mut lines) = (text, Vec::new(), Vec::new());
            while read_line(&mut reader, &mut line, lines.len() as u64 + 1)? {
                lines.push(line.clone());
            }
            Ok(lines)
        };
        let excel = lines(b"\xef\xbb\xbfa,1\r\nb,2\r\n\r\n\xef\xbb\xbf").unwrap();
        assert_eq!(excel, [&b"a,1"[..], b"b,2", b"", b"\xef\xbb\xbf"]);
        assert_eq!(lines(b"a").unwrap(), [b"a"]);
        for wrong in [&b"\xff\xfea\0"[..], b"\xfe\xff\0a", b"a\0,\0", b"\0a\0,"] {
            let error = lines(wrong).unwrap_err();
            assert!(error.message.contains("UTF-16"), "{}", error.message);
        }
    }

    /// An entry as a node makes it.
    fn entry(kind: LeafKind, key: &[u8], metadata: &Metadata, value: &[u8]) -> Carried {
        let private = (kind != LeafKind::System).then(|| PrivateRecord {
            salt: [7; 16],
            metadata: metadata.encode().unwrap().into(),
            value: Bytes::copy_from_slice(value),
        });
        let commitment = match &private {
            Some(private) => commitment(&private.salt, &private.metadata, &private.value),
            None => Hash::default(),
        };
        let leaf = Leaf {
            kind,
            subtype: u16::from(kind == LeafKind::System),
            timestamp_ms: 5,
            commitment,
            key,
            body: if kind == LeafKind::System { b"body" } else { b"" },
            ..Leaf::PUT
        }
        .encode()
        .unwrap();
        Carried { leaf: leaf.into(), private }
    }

    fn entries() -> Vec<Carried> {
        let metadata = Metadata::new("text/plain", vec![("a".into(), "b".into())]).unwrap();
        let none = Metadata::default();
        vec![
            entry(LeafKind::System, b"", &none, b""),
            entry(LeafKind::Put, b"key", &metadata, b"value"),
            entry(LeafKind::Put, b"\xff", &none, b"\xfe\0"),
            entry(LeafKind::Put, b"empty", &none, b""),
            entry(LeafKind::Delete, b"key", &none, b""),
        ]
    }

    #[test]
    fn exported_entries_are_read_back_byte_for_byte() {
        let mut checked = Checked::default();
        for (index, entry) in entries().iter().enumerate() {
            let line = entry.to_line(LeafIndex::new(index as u64)).unwrap();
            let json = serde_json::to_string(&line).unwrap();
            let read: Line = serde_json::from_str(&json).unwrap();
            assert_eq!(&Carried::from_line(&read).unwrap(), entry, "{json}");
            checked.add(read.index, entry).unwrap();
        }
        assert_eq!(checked.size(), TreeSize::new(5));
    }

    #[test]
    fn changed_entries_are_refused() {
        let original = &entries()[1];
        let changed = |change: fn(&mut PrivateRecord)| {
            let mut entry = original.clone();
            change(entry.private.as_mut().unwrap());
            Checked::default().add(0, &entry).unwrap_err()
        };
        assert!(
            changed(|private| private.value = Bytes::from_static(b"valuf")).contains("commitment")
        );
        assert!(changed(|private| private.salt[3] ^= 1).contains("commitment"));
        assert!(
            changed(|private| private.metadata = Bytes::from_static(&[0, 0]))
                .contains("commitment")
        );
        assert!(Checked::default().add(1, original).unwrap_err().contains("expected 0"));
        let mut cut = original.clone();
        cut.leaf.truncate(20);
        assert!(Checked::default().add(0, &cut).is_err());
        let mut opened = entries()[0].clone();
        opened.private = original.private.clone();
        assert!(Checked::default().add(0, &opened).is_err());
    }

    #[test]
    fn entry_without_an_opening_is_counted() {
        let erased = Carried { private: None, ..entries()[1].clone() };
        let line = erased.to_line(LeafIndex::new(0)).unwrap();
        assert_eq!((&line.value, &line.salt_base64), (&None, &None));
        assert_eq!(Carried::from_line(&line).unwrap(), erased);
        let mut checked = Checked::default();
        checked.add(0, &erased).unwrap();
        assert!(checked.missing.expect_none("").unwrap_err().message.contains("entry 0"));
    }

    #[test]
    fn lines_end_at_newline_or_end_of_file() {
        let mut reader = &b"a\n\nlast"[..];
        let mut line = Vec::new();
        let mut lines = Vec::new();
        while read_line(&mut reader, &mut line, 1).unwrap() {
            lines.push(line.clone());
        }
        assert_eq!(lines, [&b"a"[..], b"", b"last"]);
    }
}
