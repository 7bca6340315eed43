//! Writes the results of an evidence file: as a table, or as receipts and values. Nothing appears before the whole file
//! is verified.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use scribe_proof::Receipt;
use scribe_proof::evidence::{Erased, Hit, Verifier};
use scribe_proof::field::FieldPath;
use scribe_proof::policy::Trust;
use tempfile::TempDir;

use super::Arguments;
use super::lines::Lines;
use crate::cli::common::searching::summary::{Gone, ground_of};
use crate::cli::common::searching::table::{ENTRY_COLUMNS, cell_of, row, value_cell};
use crate::cli::output::{Failure, say, show_key, show_kind, show_time};

pub(super) struct Results<'a> {
    csv: Option<Table<'a>>,
    files: Option<ResultFiles<'a>>,
}

pub(super) fn expect_other_file(arguments: &Arguments, evidence: &Path) -> Result<(), Failure> {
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
    Ok(())
}

/// The files of `--out-dir`.
pub(super) struct ResultFiles<'a> {
    directory: &'a Path,
    /// Inside it. It has the files until the end.
    draft: TempDir,
}

impl<'a> ResultFiles<'a> {
    pub(super) fn create(directory: &'a Path) -> Result<Self, Failure> {
        let draft = fs::create_dir_all(directory)
            .and_then(|()| TempDir::with_prefix_in(".scribe-", directory));
        Ok(ResultFiles {
            directory,
            draft: draft.map_err(|error| Failure::file("create", directory, &error))?,
        })
    }

    fn write(&self, name: String, bytes: &[u8]) -> Result<(), Failure> {
        fs::write(self.draft.path().join(name), bytes)
            .map_err(|error| Failure::file("write into", self.directory, &error))
    }

    pub(super) fn add(&self, receipt: &Receipt, value: Option<&[u8]>) -> Result<(), Failure> {
        self.write(format!("{}.tlog-proof", receipt.index), receipt.to_text().as_bytes())?;
        value.map_or(Ok(()), |value| self.write(format!("{}.value", receipt.index), value))
    }

    pub(super) fn finish(self) -> Result<(), Failure> {
        let moved = fs::read_dir(self.draft.path()).and_then(|mut files| {
            files.try_for_each(|file| {
                file.and_then(|file| fs::rename(file.path(), self.directory.join(file.file_name())))
            })
        });
        moved.map_err(|error| Failure::file("write into", self.directory, &error))
    }
}

impl<'a> Results<'a> {
    pub(super) fn create(arguments: &'a Arguments, evidence: &Path) -> Result<Self, Failure> {
        expect_other_file(arguments, evidence)?;
        // With --count-by, the table has the counts.
        let csv = arguments.csv.as_deref().filter(|_| arguments.count_by.is_none());
        let csv = csv.map(|path| Table::create(path, arguments)).transpose()?;
        let files = arguments.out_dir.as_deref().map(ResultFiles::create);
        Ok(Results { csv, files: files.transpose()? })
    }

    pub(super) fn add(
        &mut self,
        hit: &Hit,
        verifier: &Verifier<&dyn Trust>,
    ) -> Result<(), Failure> {
        let (index, opened, erased) = (hit.version.index, hit.opened.as_ref(), verifier.erased());
        if let Some(csv) = &mut self.csv {
            csv.add(hit, verifier)?;
        }
        let Some(files) = &self.files else { return Ok(()) };
        if let Some(Erased { receipt, erasure_receipt, .. }) = erased {
            files.add(receipt, None)?;
            return files.write(
                format!("{index}.erasure.tlog-proof"),
                erasure_receipt.to_text().as_bytes(),
            );
        }
        let opened = opened.ok_or_else(|| {
            Failure::user("--out-dir needs an evidence file with values, and this one has none")
                .hint("`scribe prove --values` writes one")
        })?;
        files.add(&opened.receipt, Some(&opened.value))
    }

    pub(super) fn finish(self) -> Result<(), Failure> {
        self.files.map(ResultFiles::finish).transpose()?;
        self.csv.map_or(Ok(()), Table::finish)
    }
}

struct Table<'a> {
    lines: Lines,
    columns: &'a [FieldPath],
    metadata: &'a [String],
    /// For each of `columns`, then of `metadata`: whether a row has it. Empty before the first row.
    is_filled: Vec<bool>,
    has_ground: bool,
    gone: Gone,
}

impl<'a> Table<'a> {
    fn create(path: &Path, arguments: &'a Arguments) -> Result<Self, Failure> {
        let (columns, metadata) = (&arguments.column, &arguments.metadata);
        let names = ENTRY_COLUMNS
            .into_iter()
            .chain(columns.iter().map(FieldPath::as_str))
            .chain(["value"])
            .chain(metadata.iter().map(String::as_str))
            .chain(arguments.ground.then_some("ground"));
        let mut seen = BTreeSet::new();
        for name in names.clone().filter(|name| !seen.insert(*name)) {
            say(format_args!(
                "warning: the table has two columns named {name}; each table has the first six and `value`, which describe the ledger's entry"
            ));
        }
        Ok(Table {
            lines: Lines::create(path, &row(names))?,
            columns,
            metadata,
            is_filled: Vec::new(),
            has_ground: arguments.ground,
            gone: Gone::default(),
        })
    }

    fn add(&mut self, hit: &Hit, verifier: &Verifier<&dyn Trust>) -> Result<(), Failure> {
        let (index, opened, erased) =
            (hit.version.index.get(), hit.opened.as_ref(), verifier.erased());
        let value = opened.map_or(&[][..], |opened| &opened.value);
        let entry = opened.map(|opened| &opened.entry).or(erased.map(|erased| &erased.entry));
        let event_ms =
            opened.map(|opened| opened.event_ms).or(entry.map(|entry| entry.timestamp_ms));
        // In this column, no value can pass for an erased one.
        let kind = match erased {
            Some(_) => "erased",
            None => show_kind(hit.version.kind.into()),
        };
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
        let pairs = entry
            .filter(|_| !self.metadata.is_empty())
            .and_then(|entry| entry.check_value(value).ok());
        let fields = self.columns.iter().map(|path| cell_of(path, value));
        let mut cells: Vec<_> = fields
            .chain(self.metadata.iter().map(|name| pairs?.get(name).map(Cow::Borrowed)))
            .collect();
        self.is_filled.resize(cells.len(), false);
        for (is_filled, cell) in self.is_filled.iter_mut().zip(&cells) {
            *is_filled |= cell.is_some();
        }
        cells.insert(self.columns.len(), Some(value_cell(value)));
        self.gone.count(erased);
        if self.has_ground {
            cells.push(erased.and_then(ground_of).map(Cow::Borrowed));
        }
        let line = row(facts
            .into_iter()
            .map(Cow::Owned)
            .chain(cells.into_iter().map(Option::unwrap_or_default)));
        self.lines.add(&line, hit, verifier)
    }

    fn finish(self) -> Result<(), Failure> {
        let fields = self.columns.iter().map(|path| ("field", path.as_str()));
        let names = fields.chain(self.metadata.iter().map(|name| ("metadata", name.as_str())));
        for ((kind, name), _) in names.zip(&self.is_filled).filter(|(_, is_filled)| !**is_filled) {
            say(format_args!("warning: no result has the {kind} {name}, so its column is empty"));
            if kind == "field" && name.contains('.') {
                say("hint: a name that has a dot needs a JSON Pointer, like /attributes/user.id");
            }
        }
        if self.gone.has_lost() && !self.has_ground {
            say(
                "warning: in the table, a lost value has the kind `erased`, too; --ground tells them apart",
            );
        }
        self.lines.finish()
    }
}
