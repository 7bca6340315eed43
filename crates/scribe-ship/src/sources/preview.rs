//! `--dry-run`: what a run would send, file by file. The sender runs on a ledger that keeps its writes in memory.

use std::path::Path;

use serde::Serialize;

use super::error::{Error, ProblemKind};
use super::files::listing::{ListedFile, shown};
use super::position::Gap;
use super::rehearsal::Rehearsal;
use super::sender::Sender;
use super::settings::splitting::is_document;
use super::skipped_files::Reason;
use super::source::Source;
use super::status::count_of;

#[derive(Debug, Default, Serialize)]
pub struct FilePreview {
    pub file: String,
    pub events: u64,
    /// `None` without a source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_events: Option<u64>,
    /// The beginning of the first new event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first: Option<String>,
    pub unfinished_lines: u64,
    pub warnings: Vec<String>,
    /// Why the file would not be sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// What its events are called.
    #[serde(skip)]
    pub noun: &'static str,
    #[serde(skip)]
    pub is_skipped: bool,
}

impl std::fmt::Display for FilePreview {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(problem) = &self.problem {
            return write!(f, "{} {problem}", self.file);
        }
        write!(f, "{}: {}", self.file, count_of(self.events, self.noun))?;
        match self.new_events {
            _ if self.events == 0 => Ok(()),
            _ if self.is_skipped => f.write_str(", all left out by --from-end"),
            None => Ok(()),
            Some(0) => f.write_str(", none new"),
            Some(new) if new == self.events => f.write_str(", all new"),
            Some(new) => write!(f, ", {new} new"),
        }?;
        if let Some(first) = &self.first {
            write!(f, "; the first is {first}")?;
        }
        if self.unfinished_lines > 0 {
            f.write_str("; 1 incomplete line pending")?;
        }
        self.warnings.iter().try_for_each(|warning| write!(f, "\nwarning: {warning}"))
    }
}

#[derive(Debug, Default, Serialize)]
pub struct Preview {
    /// In the order in which they would be sent.
    pub files: Vec<FilePreview>,
    pub gaps: Vec<Gap>,
    pub held_files: u64,
}

impl Source<'_> {
    /// # Errors
    /// The ledger refuses.
    pub fn preview(self, from_end: bool) -> Result<Preview, Error> {
        let rehearsal = Rehearsal::new(self.ledger);
        let mut sender = Sender::start(self.rehearsing_on(&rehearsal), from_end, None)?;
        // The run completes the positions by which it finds these files.
        let mut pending = sender.source.list();
        sender.source.add_pending(&mut pending);
        sender.catch_up()?;
        // The positions now have the order in which the files were sent.
        let mut listing = sender.source.list();
        for file in pending.files {
            if !listing.has(file.id()) {
                listing.add_first(file);
            }
        }
        let sorted = sender.source.sort(&listing);
        let mut preview = Preview::default();
        let mut problems = listing.problems.clone();
        for file in sorted.with_position.into_iter().map(|(_, file)| file).chain(sorted.others) {
            match sender.skipped_files.get(file) {
                Some(Reason::Problem(problem)) => {
                    problems.push((file.path.clone(), problem.clone()))
                }
                _ => preview.files.extend(sender.preview_file(file)),
            }
        }
        for (path, problem) in &problems {
            preview.held_files += u64::from(problem.kind != ProblemKind::Incomplete);
            preview.files.push(FilePreview {
                problem: Some(problem.to_string()),
                ..sender.source.blank_preview(path)
            });
        }
        let (header, key) = (sender.source.header(), sender.source.header().gaps_key());
        for version in rehearsal.records.borrow().get(&key).into_iter().flatten() {
            preview.gaps.push(header.decode(&key, version.value.as_deref())?);
        }
        Ok(preview)
    }

    fn blank_preview(&self, path: &Path) -> FilePreview {
        let noun = match self.format() {
            format if format.csv.is_some() => "row",
            format if is_document(format) => "event",
            _ => "line",
        };
        FilePreview { file: shown(path), noun, ..FilePreview::default() }
    }
}

impl Sender<'_> {
    /// `None` for a file that has appeared since the dry run listed the files.
    fn preview_file(&mut self, file: &ListedFile) -> Option<FilePreview> {
        let Source { catalog, is_from_end, .. } = &self.source;
        let read = catalog.of_file(file).map(|number| catalog.get(number).position.cursor.events);
        let report =
            self.reports.remove(&file.path).or_else(|| read.map(|_| Default::default()))?;
        let verdict = self.skipped_files.get(file);
        let contents = report.contents.warnings().into_iter().map(|warning| warning.to_string());
        Some(FilePreview {
            events: read.unwrap_or(report.events),
            new_events: Some(report.contents.events),
            first: report.first,
            unfinished_lines: u64::from(matches!(
                verdict,
                Some(Reason::NothingNew { has_unfinished_line: true })
            )),
            warnings: report.warnings.into_iter().chain(contents).collect(),
            is_skipped: *is_from_end,
            ..self.source.blank_preview(&file.path)
        })
    }
}
