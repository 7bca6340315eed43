//! Journal exports of Amazon QLDB: each revision becomes a version of `TABLE/DOCUMENT`.
//!
//! `docs/from-qldb.md` says what the hashes show and what they do not.

mod files;
mod hashes;
mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::io::BufReader;
use std::path::{Path, PathBuf};

use self::hashes::{DAMAGED_HINT, Hash};
use self::tables::Tables;
use crate::conversion::{Conversion, Entry, JSON};
use crate::error::{Error, Result};
use crate::input::{Encoding, Text};
use crate::ion::{Reader, Value};
use crate::text::to_base64;

/// How to read an export.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// Keep each document's Ion text instead of JSON.
    pub ion: bool,
    /// Verify the chain, but not the documents against their hashes.
    pub chain_only: bool,
    /// Use the keys `TABLE/TABLE_ID/DOCUMENT`: for a journal in which a table was made again.
    pub table_ids: bool,
    /// Of data files that were saved again, and have no byte order mark.
    pub encoding: Option<Encoding>,
}

/// Converts exports that follow each other. Each path is a completed manifest, its directory, or a data file.
///
/// # Errors
/// A file that is missing or breaks a rule; a hash that does not match.
pub fn convert(paths: &[PathBuf], options: Options, conversion: &mut Conversion) -> Result<()> {
    let tables = if options.table_ids { Tables::with_ids_in_keys() } else { Tables::default() };
    let mut journal = Journal { options, tables, ..Journal::default() };
    for path in paths {
        for file in files::list(path).map_err(|error| error.at(path.display()))? {
            journal.add_file(&file, conversion).map_err(|error| error.at(file.display()))?;
        }
    }
    journal.report(conversion);
    Ok(())
}

#[derive(Default)]
struct Journal {
    options: Options,
    tables: Tables,
    first: u64,
    last: Option<(u64, Hash)>,
    contents_skipped: bool,
    redacted: u64,
    without_revision: u64,
    without_table: u64,
}

impl Journal {
    fn add_file(&mut self, path: &Path, conversion: &mut Conversion) -> Result<()> {
        let text = Text::open(files::open(path)?, self.options.encoding).map_err(Error::read)?;
        let mut input = BufReader::new(text);
        let mut reader = Reader::new(&mut input)?;
        let mut found = None;
        while let Some((line, block)) = reader.read_top()? {
            let number = block
                .field("blockAddress")
                .and_then(|address| address.field("sequenceNo")?.number());
            let number = number.map_err(|error| error.line(line))?;
            self.add_block(number, &block, &reader, conversion)
                .map_err(|error| error.at(format_args!("block {number}")).line(line))?;
            found.get_or_insert((number, number)).1 = number;
        }
        // The chain cannot show that blocks are missing at its ends.
        match files::announced_blocks(path) {
            Some((first, last)) if found != Some((first, last)) => {
                let found =
                    found.map_or("none".to_owned(), |(first, last)| format!("{first} to {last}"));
                Err(Error::verification(format!(
                    "the file's name says blocks {first} to {last}, found {found}"
                ))
                .hint(DAMAGED_HINT))
            }
            _ => Ok(()),
        }
    }

    fn add_block(
        &mut self,
        number: u64,
        block: &Value,
        reader: &Reader<'_>,
        conversion: &mut Conversion,
    ) -> Result<()> {
        let previous = hashes::previous(block)?;
        self.verify_link(number, &previous)?;
        if self.last.is_none() {
            self.first = number;
            conversion.record("strand", block.field("blockAddress")?.field("strandId")?.text()?);
            conversion.record("previous_hash", to_base64(&previous));
        }
        // A JSON export has lost the Ion types that the hashes cover.
        let contents = block.field("blockHash")?.is_blob() && !self.options.chain_only;
        self.contents_skipped |= !contents;
        let revisions = block.get("revisions").map(Value::items).transpose()?.unwrap_or_default();
        self.last = Some((number, hashes::verify(block, revisions, contents)?));

        let documents =
            block.get("transactionInfo").and_then(|transaction| transaction.get("documents"));
        let documents: BTreeMap<_, _> = documents
            .into_iter()
            .flat_map(Value::fields)
            .map(|(id, document)| (id.as_str(), document))
            .collect();
        let mut unseen: BTreeSet<_> = documents.keys().copied().collect();
        for revision in revisions.iter().filter(|revision| revision.fields().len() > 1) {
            let metadata = revision.field("metadata")?;
            let id = metadata.field("id")?.text()?;
            unseen.remove(id);
            let table =
                documents.get(id).map(|document| self.tables.prefix(document)).transpose()?;
            self.without_table += u64::from(table.is_none());
            let data = revision.get("data");
            let redacted =
                revision.get("dataHash").filter(|_| data.is_none()).map_or(Ok(""), Value::text)?;
            self.redacted += u64::from(!redacted.is_empty());
            let (value, content_type) = match data {
                Some(data) if self.options.ion => (reader.source(data).to_vec(), "application/ion"),
                Some(data) => (data.to_json().into_bytes(), JSON),
                None => (b"null".to_vec(), JSON),
            };
            conversion.add(&Entry {
                key: format!("{}/{id}", table.as_deref().unwrap_or("unknown-table")).as_bytes(),
                origin: &[],
                value: &value,
                content_type,
                metadata: &[
                    ("time", metadata.field("txTime")?.text()?),
                    ("transaction", metadata.field("txId")?.text()?),
                    ("version", metadata.field("version")?.text()?),
                    ("hash", revision.field("hash")?.text()?),
                    ("block", &number.to_string()),
                    ("redacted", redacted),
                ],
                deleted: data.is_none() && redacted.is_empty(),
            })?;
        }
        self.tables.read_statements(block)?;
        self.without_revision += unseen.len() as u64;
        Ok(())
    }

    fn verify_link(&self, number: u64, previous: &Hash) -> Result<()> {
        match &self.last {
            Some((last, _)) if last.checked_add(1) != Some(number) => Err(Error::verification(
                format!("blocks follow each other without a gap, found {number} after {last}"),
            )
            .hint("name all exports, oldest first and without overlap")),
            Some((last, hash)) if hash != previous => {
                let (found, expected) = (to_base64(previous), to_base64(hash));
                Err(Error::verification(format!("`previousBlockHash` must be the hash of block {last}: found {found}, expected {expected}")).hint(DAMAGED_HINT))
            }
            _ => Ok(()),
        }
    }

    fn report(&self, conversion: &mut Conversion) {
        let Some((last, hash)) = &self.last else {
            return;
        };
        let (first, hash) = (self.first, to_base64(hash));
        conversion.note(format!("hash chain verified: blocks {first} to {last}, last hash {hash}"));
        conversion.note(match self.contents_skipped {
            false => "documents verified against their hashes".to_owned(),
            true => {
                "warning: documents were not verified; that needs an Ion export and no --chain-only"
                    .to_owned()
            }
        });
        self.tables.report(conversion);
        conversion.record("format", "qldb");
        conversion.record("last_block", *last);
        conversion.record("last_hash", hash);
        conversion.record("chain_verified", true);
        conversion.record("documents_verified", !self.contents_skipped);
        for (name, count, meaning) in [
            ("first_block", first, "blocks before this export"),
            ("redacted", self.redacted, "redacted revisions"),
            (
                "without_revision",
                self.without_revision,
                "documents that a transaction names without a revision",
            ),
            ("without_table", self.without_table, "revisions put under unknown-table/"),
        ] {
            conversion.record(name, count);
            if count > 0 {
                conversion.note(format!("warning: {meaning}: {count}"));
            }
        }
    }
}
