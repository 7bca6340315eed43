//! Writes the results of an evidence file: as a table, or as receipts and values. Nothing appears before the whole file
//! is verified.

use std::borrow::Cow;
use std::fs;
use std::path::{Path, PathBuf};

use scribe_client::wire::bytes::to_base64;
use scribe_proof::evidence::{Erased, Hit};
use scribe_proof::field::{self, FieldPath};
use tempfile::TempDir;

use super::Arguments;
use crate::cli::common::draft::Draft;
use crate::cli::output::{Failure, show_key, show_kind, show_time};

pub(super) struct Results<'a> {
    csv: Option<Draft>,
    columns: &'a [FieldPath],
    /// The directory that the user named, and the one inside it that has the files until the end.
    files: Option<(&'a Path, TempDir)>,
}

impl<'a> Results<'a> {
    pub(super) fn create(arguments: &'a Arguments, evidence: &Path) -> Result<Self, Failure> {
        let same = |path: &&PathBuf| {
            path.canonicalize().is_ok_and(|path| Some(path) == evidence.canonicalize().ok())
        };
        if let Some(path) = arguments.csv.as_ref().filter(same) {
            return Err(Failure::user(format!(
                "--csv would replace the evidence file `{}`",
                path.display()
            ))
            .hint("name another file"));
        }
        let mut csv = arguments.csv.as_deref().map(Draft::create).transpose()?;
        if let Some(csv) = &mut csv {
            let names = ["index", "key", "kind", "event_time", "ledger_time", "author"].into_iter();
            csv.write(
                row(names.chain(arguments.column.iter().map(FieldPath::as_str)).chain(["value"]))
                    .as_bytes(),
            )?;
        }
        let files = arguments.out_dir.as_deref().map(|directory| {
            let draft = fs::create_dir_all(directory)
                .and_then(|()| TempDir::with_prefix_in(".scribe-", directory));
            draft
                .map(|draft| (directory, draft))
                .map_err(|error| Failure::file("create", directory, &error))
        });
        Ok(Results { csv, columns: &arguments.column, files: files.transpose()? })
    }

    pub(super) fn add(&mut self, hit: &Hit, erased: Option<&Erased>) -> Result<(), Failure> {
        let (index, opened) = (hit.version.index, hit.opened.as_ref());
        if let Some(csv) = &mut self.csv {
            let value = opened.map_or(&[][..], |opened| &opened.value);
            let entry = opened.map(|opened| &opened.entry).or(erased.map(|erased| &erased.entry));
            let event_ms =
                opened.map(|opened| opened.event_ms).or(entry.map(|entry| entry.timestamp_ms));
            // In this column, no value can pass for an erased one.
            let kind = if erased.is_some() { "erased" } else { show_kind(hit.version.kind.into()) };
            let facts = [
                index.to_string(),
                show_key(&hit.version.key),
                kind.to_owned(),
                event_ms.map(show_time).unwrap_or_default(),
                entry.map(|entry| show_time(entry.timestamp_ms)).unwrap_or_default(),
                entry
                    .map(|entry| String::from_utf8_lossy(&entry.author).into_owned())
                    .unwrap_or_default(),
            ];
            let fields = self.columns.iter().map(|path| {
                field::read(value, path, None).map(|found| found.text).unwrap_or_default()
            });
            let value = str::from_utf8(value)
                .map_or_else(|_| format!("base64:{}", to_base64(value)).into(), Cow::Borrowed);
            csv.write(
                row(facts.into_iter().map(Cow::Owned).chain(fields).chain([value])).as_bytes(),
            )?;
        }
        let Some((directory, draft)) = &self.files else { return Ok(()) };
        let write = |name: String, bytes: &[u8]| {
            fs::write(draft.path().join(name), bytes)
                .map_err(|error| Failure::file("write into", directory, &error))
        };
        if let Some(Erased { receipt, erasure_receipt, .. }) = erased {
            write(format!("{index}.tlog-proof"), receipt.to_text().as_bytes())?;
            return write(
                format!("{index}.erasure.tlog-proof"),
                erasure_receipt.to_text().as_bytes(),
            );
        }
        let opened = opened.ok_or_else(|| {
            Failure::user("--out-dir needs an evidence file with values, and this one has none")
                .hint("`scribe prove --values` writes one")
        })?;
        write(format!("{index}.tlog-proof"), opened.receipt.to_text().as_bytes())?;
        write(format!("{index}.value"), &opened.value)
    }

    pub(super) fn finish(self) -> Result<(), Failure> {
        if let Some((directory, draft)) = &self.files {
            let moved = fs::read_dir(draft.path()).and_then(|mut files| {
                files.try_for_each(|file| {
                    file.and_then(|file| fs::rename(file.path(), directory.join(file.file_name())))
                })
            });
            moved.map_err(|error| Failure::file("write into", directory, &error))?;
        }
        self.csv.map_or(Ok(()), Draft::finish)
    }
}

/// A row of RFC 4180.
fn row(cells: impl Iterator<Item = impl AsRef<str>>) -> String {
    let cell = |text: &str| {
        // A spreadsheet would run such a cell as a formula.
        let is_formula = text.starts_with(['\t', '\r'])
            || text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
        let guard = if is_formula { "'" } else { "" };
        // Some spreadsheets also split at a semicolon or a tab.
        match text.contains([',', '"', '\n', '\r', ';', '\t']) {
            true => format!("\"{guard}{}\"", text.replace('"', "\"\"")),
            false => format!("{guard}{text}"),
        }
    };
    cells.map(|text| cell(text.as_ref())).collect::<Vec<_>>().join(",") + "\r\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_is_a_formula() {
        let cells = ["=1+1", " @SUM(A1)", "-2", "+\"x\"", "\tx", "a;=1", "a=b", ""];
        assert_eq!(
            row(cells.into_iter()),
            "'=1+1,' @SUM(A1),'-2,\"'+\"\"x\"\"\",\"'\tx\",\"a;=1\",a=b,\r\n"
        );
    }
}
