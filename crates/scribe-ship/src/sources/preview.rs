//! `--dry-run`: what a run would send, file by file. It writes nothing.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use scribe_events::review::{ContentCounts, excerpt};
use serde::Serialize;

use super::edits::{RECENT_POSITIONS, Relation};
use super::error::{Error, FileProblem, ProblemKind};
use super::ledger::{EndEvent, Ends};
use super::listing::{FileListing, ListedFile, private_hash, shown};
use super::position::{Gap, GapKind, Number};
use super::reading::{Events, Progress, is_document};
use super::snapshot::Snapshot;
use super::source::{Identity, Source};
use super::status::count_of;
use super::survey::{Depth, SurveyedFile};
use super::walk::Overlap;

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
            f.write_str("; 1 unfinished line waits")?;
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

/// What the files before the next one would have changed.
#[derive(Default)]
struct Plan {
    /// The files with new events, by the hash of their first event.
    sent: HashMap<u64, Vec<SurveyedFile>>,
    /// The last few of them, newest first: each one's place in `sent`, and its ends.
    recent: Vec<((u64, usize), Ends)>,
    /// The positions that another file would continue.
    continued: HashSet<Number>,
    problems: Vec<(PathBuf, FileProblem)>,
    gaps: Vec<Gap>,
    is_from_end: bool,
}

impl Source<'_> {
    /// # Errors
    /// The ledger refuses, or a file is rotated meanwhile.
    pub fn preview(&mut self, from_end: bool) -> Result<Preview, Error> {
        self.load()?;
        if !from_end {
            self.expect_no_other_sender()?;
        }
        let listing = self.list();
        if from_end && self.begins_at_end() {
            Source::expect_old_files(&listing)?;
        }
        self.expect_matches(&listing)?;
        let sorted = self.sort(&listing);
        let mut plan = Plan {
            is_from_end: from_end && self.begins_at_end(),
            problems: listing.problems.clone(),
            ..Plan::default()
        };
        let mut preview = Preview::default();
        let known = sorted.with_position.into_iter().map(|(number, file)| (Some(number), file));
        let files: Vec<_> =
            known.chain(sorted.others.into_iter().map(|file| (None, file))).collect();
        let mut unread = files.iter().map(|(_, file)| file.stamp.size).sum();
        self.status.counts().bytes_to_read = unread;
        for (number, listed) in files {
            self.status.counts().unread_bytes = unread;
            unread -= listed.stamp.size;
            match self.preview_file(number, listed, &listing, &mut plan) {
                Ok(file) => preview.files.push(file),
                Err(Error::File(problem)) => plan.problems.push((listed.path.clone(), problem)),
                Err(error) => return Err(error),
            }
        }
        for (path, problem) in &plan.problems {
            preview.held_files += u64::from(problem.kind != ProblemKind::Incomplete);
            preview.files.push(FilePreview {
                problem: Some(problem.to_string()),
                ..self.blank_preview(path)
            });
        }
        let lost = self
            .lost(&listing, &plan.problems)
            .into_iter()
            .filter(|number| !plan.continued.contains(number));
        preview.gaps = plan
            .gaps
            .iter()
            .cloned()
            .chain(lost.map(|number| self.gap(GapKind::Missing, number)))
            .collect();
        Ok(preview)
    }

    fn blank_preview(&self, path: &Path) -> FilePreview {
        let noun = match &self.format {
            format if format.csv.is_some() => "row",
            format if is_document(format) => "event",
            _ => "line",
        };
        FilePreview { file: shown(path), noun, ..FilePreview::default() }
    }

    fn preview_file(
        &mut self,
        number: Option<Number>,
        listed: &ListedFile,
        listing: &FileListing,
        plan: &mut Plan,
    ) -> Result<FilePreview, Error> {
        let mut preview = FilePreview { new_events: Some(0), ..self.blank_preview(&listed.path) };
        if let Some(number) = number.filter(|number| self.is_sent(*number, listed)) {
            return Ok(FilePreview {
                events: self.catalog.get(number).position.cursor.events,
                ..preview
            });
        }
        let file = self.survey(Snapshot::take(listed)?, Depth::Whole)?;
        let Some(whole) = &file.whole else { return Ok(preview) };
        preview.events = file.length().0;
        preview.unfinished_lines = u64::from(whole.has_unfinished_line);
        let (mut known, mut similar, mut is_own) = (None, None, false);
        if let Some(number) = number {
            known = self.resume(number, &file)?;
            is_own = known.is_some();
            plan.gaps.extend(self.gap_of_replaced(number).filter(|_| known.is_none()));
        }
        if known.is_none() && preview.events > 0 {
            match self.identify(&file, listing)? {
                Identity::Known(number, found) => {
                    plan.continued.extend((!found.is_shorter).then_some(number));
                    known = Some(if found.is_shorter { whole.end } else { found.end });
                }
                Identity::New(found) => similar = found.map(|(number, _)| number),
            }
        }
        if let Some(objection) = whole.objection.as_ref().filter(|_| known.is_none()) {
            return Err(Error::File(objection.clone()));
        }
        if plan.is_from_end {
            return Ok(FilePreview { is_skipped: true, ..preview });
        }
        let mut from = known.unwrap_or_default();
        for earlier in plan.sent.get(&file.first_hash).into_iter().flatten() {
            from = self
                .end_of_common_part(&file, earlier)?
                .filter(|end| end.cursor().bytes > from.cursor().bytes)
                .unwrap_or(from);
        }
        let is_new = from.cursor().events == 0;
        let related =
            if from.cursor().events < preview.events && (is_new || is_document(&self.format)) {
                let related = self.planned_relation(&file, similar, listing, plan)?;
                related.filter(|(_, relation)| is_new || relation.is_shared())
            } else {
                None
            };
        let is_covered = related.as_ref().is_some_and(|(_, relation)| relation.covers(&file));
        if !is_own
            && !is_covered
            && from.cursor().events < preview.events
            && let Some(log) = self.log_of_handmade(&file, known.is_some(), listing)?
            // A run would first note that the log is cut.
            && plan.gaps.iter().all(|gap| gap.position != log)
        {
            return Err(self.handmade_from(log));
        }
        let mut shared = Overlap::default();
        if let Some((earlier_name, relation)) = related {
            relation.expect_no_erased_lines(&earlier_name)?;
            let words = relation.in_words(&earlier_name);
            if relation.is_shared() {
                shared = relation.overlap;
            } else {
                preview.warnings.push(format!("it {words}"));
            }
        }
        let (mut events, mut contents) =
            (Events::open(&file.snapshot, &self.format, from)?, ContentCounts::default());
        let mut last = None;
        while let Some(event) = events.read()?.filter(|event| !file.is_unfinished(event)) {
            if shared.place_of(event.after.cursor().events).is_none() {
                preview.first.get_or_insert_with(|| excerpt(&event.bytes));
                contents.add(&event.bytes);
            }
            last = Some(event);
        }
        drop(events);
        preview.new_events = Some(contents.events);
        if contents.events > 0 {
            let warnings = whole.warnings.iter().cloned().chain(contents.warnings());
            preview.warnings.extend(warnings.map(|warning| warning.to_string()));
            let first = Events::open(&file.snapshot, &self.format, Progress::default())?.read()?;
            let [first, last] = [first, last]
                .map(|event| event.map(|event| EndEvent::Read(private_hash(&event.bytes))));
            let alike = plan.sent.entry(file.first_hash).or_default();
            plan.recent.insert(0, ((file.first_hash, alike.len()), Ends { first, last }));
            plan.recent.truncate(RECENT_POSITIONS);
            alike.push(file);
        }
        Ok(preview)
    }

    /// The name of the file, sent or to be sent, with which a new one shares events.
    fn planned_relation(
        &self,
        file: &SurveyedFile,
        similar: Option<Number>,
        listing: &FileListing,
        plan: &Plan,
    ) -> Result<Option<(String, Relation)>, Error> {
        let unsent =
            plan.recent.iter().map(|((hash, place), ends)| (&plan.sent[hash][*place], ends));
        let unsent = Vec::from_iter(unsent);
        let planned = self.walker().relation_to_files(file, &unsent)?;
        let sent = self.walker().relation(file, similar, listing)?.map(|relation| {
            (shown(self.catalog.get(relation.earlier[0]).position.file.as_ref()), relation)
        });
        let Some(mut planned) = planned else { return Ok(sent) };
        if let Some((_, sent)) = sent.filter(|(_, sent)| sent.is_shared() && planned.is_shared()) {
            planned.overlap.merge(&sent.overlap);
        }
        Ok(Some((shown(&unsent[planned.earlier[0]].0.snapshot.file.path), planned)))
    }

    /// The place in `file` up to which the two have the same events, if one of them ends there.
    fn end_of_common_part(
        &self,
        file: &SurveyedFile,
        earlier: &SurveyedFile,
    ) -> Result<Option<Progress>, Error> {
        let common = file.length().0.min(earlier.length().0);
        let mut ends = [Progress::default(); 2];
        for (end, file) in ends.iter_mut().zip([file, earlier]) {
            let mut events = Events::open(&file.snapshot, &self.format, Progress::default())?;
            for _ in 0..common {
                events.read()?;
            }
            *end = events.progress();
        }
        Ok(Some(ends[0]).filter(|end| end.end.digest == ends[1].end.digest))
    }
}
