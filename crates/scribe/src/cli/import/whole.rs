//! Reads a file to its end before its first entry is appended, to find what is wrong with it as a whole.

use std::io::Write;

use scribe_audit::export::checked::Checked;

use super::super::output::Failure;
use super::lines::{ExportLine, LineReader, parse_export};
use super::reading::read_line;
use super::{Input, LineFormat, copy_failed, copy_line};

/// Fails for text in another encoding, and for a file that is cut off. Writes each line to `copy`.
pub(super) fn check(
    mut input: Input,
    reader: &LineReader,
    copy: &mut dyn Write,
) -> Result<(), Failure> {
    let mut export = Export::expected_by(reader);
    let (mut line, mut last, mut number) = (Vec::new(), (0, Vec::new()), 1);
    let refused = |number: u64, error: String| Failure::user(format!("line {number}: {error}"));
    while read_line(&mut input, &mut line, number)? {
        reader
            .check_text(&line)
            .map_err(|fault| refused(number, fault.message).hint(fault.hint))?;
        copy_line(&line, copy)?;
        reader.find_erasures(&line);
        if let Some(export) = export.as_mut().filter(|_| !reader.is_blank(&line)) {
            let parsed =
                parse_export(&line).map_err(|error| refused(number, error).hint(FORMAT_HINT))?;
            export.add(number, parsed)?;
        }
        if !reader.is_blank(&line) {
            last.0 = number;
            std::mem::swap(&mut last.1, &mut line);
        }
        number += 1;
    }
    reader.read(&last.1).map_err(|error| {
        refused(last.0, error)
            .hint("nothing was written: the last line shows that the file may be cut off")
    })?;
    export.map_or(Ok(()), |export| export.finish())
}

const FORMAT_HINT: &str =
    "nothing was written; --format names another format, and `scribe convert` reads CSV and logs";

/// Checks that lines are one whole export.
#[derive(Default)]
pub(super) struct Export {
    checked: Checked,
    announced: Option<u64>,
    ended: bool,
}

impl Export {
    pub(super) fn expected_by(reader: &LineReader) -> Option<Export> {
        (reader.format == LineFormat::Export && !reader.partial).then(Export::default)
    }

    pub(super) fn add(&mut self, number: u64, line: ExportLine) -> Result<(), Failure> {
        let wrong = |found: String| incomplete(&format!("{found} in line {number}"));
        match line {
            _ if self.ended => return Err(wrong("more after its last line,".to_owned())),
            ExportLine::Header(header) if self.announced.is_none() => {
                self.announced = Some(header.tree_size)
            }
            ExportLine::Header(_) => return Err(wrong("a second header".to_owned())),
            ExportLine::Entry(line) => line
                .entry()
                .and_then(|entry| self.checked.add(line.index, &entry))
                .map_err(|error| wrong(format!("a change ({error})")))?,
            ExportLine::EndWithGaps(_) => {
                return Err(wrong("a list of missing entries".to_owned()));
            }
            ExportLine::End(end) => {
                if (end.tree_size, end.root_hash)
                    != (self.checked.size().get(), self.checked.root().into())
                {
                    return Err(wrong("a root hash that its entries do not have".to_owned()));
                }
                self.checked.add_later(&end.later_erasures).map_err(Failure::verification)?;
                let lost = self.checked.lost(|_, _| ()).map_err(copy_failed)?;
                lost.expect_none().map_err(|rule| {
                    Failure::verification(rule).hint("nothing was written; export again")
                })?;
                self.ended = true;
            }
        }
        Ok(())
    }

    /// No line at all is no fault here: a failed `scribe convert` prints none, and has said why.
    pub(super) fn finish(&self) -> Result<(), Failure> {
        let size = self.checked.size().get();
        if self.ended || size == 0 && self.announced.is_none() {
            return Ok(());
        }
        let of = self.announced.map(|all| format!(" of {all}")).unwrap_or_default();
        Err(incomplete(&format!("it cut off after {size}{of} entries")))
    }
}

pub(super) fn incomplete(found: &str) -> Failure {
    Failure::user(format!("an export must be complete and unchanged, found {found}")).hint(
        "nothing was written; export again, or append the entries that are there with --partial",
    )
}
