//! `--check`: whether each event of the files is in the ledger once. It sees only the entries of this source.

use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;

use super::compare::Comparison;
use super::error::{Error, FileProblem, ProblemKind};
use super::ledger::{History, Order};
use super::listing::{FileListing, shown};
use super::position::{Gap, Number};
use super::reading::is_document;
use super::snapshot::Snapshot;
use super::source::{Identity, Source};
use super::status::count_of;
use super::survey::{Depth, SurveyedFile};

/// A follower has sent each line that is older than this.
const FOLLOWER_LAG: Duration = Duration::from_secs(3);
/// A check begins again if a file is rotated under it.
const ATTEMPTS_MAX: u32 = 5;

#[derive(Debug, Default, Serialize)]
pub struct CheckReport {
    pub files: u64,
    pub events: u64,
    pub once: u64,
    pub erased: u64,
    /// `--from-end` has left them out.
    pub skipped: u64,
    pub missing: u64,
    pub differing: u64,
    pub doubled: u64,
    /// Files that have only events of another one. These are not counted again.
    pub copies: u64,
    pub unfinished_lines: u64,
    pub unchecked_files: u64,
    pub gaps: Vec<Gap>,
    /// One line for each file that is not in order.
    pub findings: Vec<String>,
}

impl CheckReport {
    fn add_unchecked(&mut self, path: &Path, problem: &FileProblem) {
        self.unchecked_files += 1;
        let waits = if problem.kind == ProblemKind::Incomplete {
            ", because it seems incomplete"
        } else {
            ""
        };
        self.findings.push(format!("{} is not checked{waits}: {}", shown(path), problem.rule));
    }
}

impl Source<'_> {
    /// # Errors
    /// The ledger refuses, or the files are rotated all the time.
    pub fn check(&mut self) -> Result<CheckReport, Error> {
        for _ in 0..ATTEMPTS_MAX {
            match self.check_once() {
                Err(Error::FileChanged | Error::Outdated) => {}
                done => return done,
            }
        }
        Err(Error::refused(
            "the files or the positions changed under each of five checks",
            "check again when no file is rotated",
        ))
    }

    fn check_once(&mut self) -> Result<CheckReport, Error> {
        self.load()?;
        let listing = self.list();
        self.expect_matches(&listing)?;
        let mut report = CheckReport::default();
        listing.problems.iter().for_each(|(path, problem)| report.add_unchecked(path, problem));
        let mut snapshots = Vec::new();
        for listed in listing.files.iter().filter(|file| file.stamp.size > 0) {
            match Snapshot::take(listed) {
                Ok(snapshot) => snapshots.push(snapshot),
                Err(Error::File(problem)) => report.add_unchecked(&listed.path, &problem),
                Err(error) => return Err(error),
            }
        }
        let is_unsent = |snapshot: &&Snapshot| {
            self.catalog
                .of_file(&snapshot.file)
                .is_none_or(|number| !self.is_sent(number, &snapshot.file))
        };
        if let Some(age) = snapshots
            .iter()
            .filter(is_unsent)
            .map(Snapshot::age)
            .min()
            .filter(|age| *age < FOLLOWER_LAG)
        {
            std::thread::sleep(FOLLOWER_LAG - age);
            self.load()?;
        }
        let mut unread = snapshots.iter().map(|snapshot| snapshot.file.stamp.size).sum();
        self.status.counts().bytes_to_read = unread;
        let mut files = Vec::new();
        for snapshot in snapshots {
            self.status.counts().unread_bytes = unread;
            let listed = snapshot.file.clone();
            unread -= listed.stamp.size;
            match self.identify_whole(snapshot, &listing) {
                Ok(found) => files.push(found),
                Err(Error::File(problem)) => report.add_unchecked(&listed.path, &problem),
                Err(error) => return Err(error),
            }
        }
        // The longest of several files with the same events is the original.
        files.sort_by_key(|(file, _)| std::cmp::Reverse(file.length()));
        let own = |(_, identity): &(SurveyedFile, Identity)| match identity {
            Identity::Known(number, _) => Some(*number),
            Identity::New(_) => None,
        };
        let (claimed, mut counted): (HashSet<Number>, _) =
            (files.iter().filter_map(own).collect(), HashSet::new());
        for (file, identity) in &files {
            let mut first_missing = None;
            let (found, doubled) = match identity {
                Identity::Known(number, found)
                    if !counted.insert(*number) && file.length().1 <= found.end.cursor().bytes =>
                {
                    report.copies += 1;
                    continue;
                }
                Identity::Known(number, found) => (*found, self.doubled(*number, file)?),
                // A walk would fetch each receipt again, and find the same changed lines.
                Identity::New(Some((number, found)))
                    if found.has_lines_changed_in_place()
                        && !is_document(&self.format)
                        && !claimed.contains(number) =>
                {
                    (*found, 0)
                }
                Identity::New(similar) => {
                    let similar_number = similar.map(|(number, _)| number);
                    // With changed lines, the comparison place by place says which they are.
                    let similar = similar.filter(|(number, _)| !claimed.contains(number));
                    let related = match self.walker().relation(file, similar_number, &listing) {
                        // A file that is held back is missing.
                        Err(Error::File(_)) => None,
                        related => related?,
                    };
                    match related {
                        Some(relation) if !relation.is_sent_whole() => {
                            let overlap = relation.overlap;
                            let (equal, skipped) = (overlap.equal, overlap.skipped());
                            // Such a file is held back, because those lines may be new.
                            let erased = if overlap.may_renew_erased {
                                0
                            } else {
                                overlap.uncompared - skipped
                            };
                            first_missing = Some(overlap.first_unknown());
                            (Comparison { equal, erased, skipped, ..Comparison::default() }, 0)
                        }
                        _ => (similar.map(|(_, found)| found).unwrap_or_default(), 0),
                    }
                }
            };
            count_file(&mut report, file, &found, doubled.min(found.equal), first_missing);
        }
        report.gaps = self.recorded_gaps()?;
        Ok(report)
    }

    /// How many events of a file an earlier position has, too, from before its lines were changed.
    fn doubled(&self, number: Number, file: &SurveyedFile) -> Result<u64, Error> {
        let earlier = self
            .catalog
            .get(number)
            .position
            .repeats
            .filter(|earlier| (1..number).contains(earlier));
        earlier.map_or(Ok(0), |earlier| Ok(self.walker().overlap(earlier, file, true)?.equal))
    }

    fn identify_whole(
        &mut self,
        snapshot: Snapshot,
        listing: &FileListing,
    ) -> Result<(SurveyedFile, Identity), Error> {
        let file = self.survey(snapshot, Depth::Whole)?;
        let identity =
            if file.length().0 == 0 { Identity::New(None) } else { self.identify(&file, listing)? };
        Ok((file, identity))
    }

    fn recorded_gaps(&self) -> Result<Vec<Gap>, Error> {
        let key = self.header.gaps_key();
        // Each gap is followed by a position.
        let end = self.catalog.newest().map_or(0, |number| self.catalog.get(number).index + 1);
        let mut history = History::new(self.ledger, &key, 0..end, Order::OldestFirst);
        let mut gaps = Vec::new();
        while let Some(version) = history.read()? {
            gaps.push(self.header.decode(&key, version.value.as_deref())?);
        }
        Ok(gaps)
    }
}

fn count_file(
    report: &mut CheckReport,
    file: &SurveyedFile,
    found: &Comparison,
    doubled: u64,
    first_missing: Option<u64>,
) {
    let compared = found.equal + found.uncompared() + found.differing;
    // A line that was sent in two parts counts as two events.
    let is_all = !found.is_shorter && found.end.cursor().bytes >= file.length().1;
    let split_lines = found.end.cursor().events.saturating_sub(file.length().0);
    let missing = if is_all && compared > 0 {
        0
    } else {
        (file.length().0 + split_lines).saturating_sub(compared)
    };
    let is_waiting = file.whole.as_ref().is_some_and(|whole| whole.has_unfinished_line)
        && found.end.cursor().bytes <= file.length().1;
    report.files += 1;
    report.events += compared + missing;
    report.once += found.equal - doubled;
    report.erased += found.erased;
    report.skipped += found.skipped;
    report.differing += found.differing;
    report.missing += missing;
    report.doubled += doubled;
    report.unfinished_lines += u64::from(is_waiting);
    let mut findings = Vec::new();
    if found.differing > 0 {
        let first = found
            .first_difference
            .map(|event| format!(", first for event {event}"))
            .unwrap_or_default();
        findings.push(format!(
            "the ledger has other bytes for {}{first}",
            count_of(found.differing, "event")
        ));
    }
    if missing > 0 {
        findings.push(format!(
            "the ledger lacks {}, from event {} on",
            count_of(missing, "event"),
            first_missing.unwrap_or(compared + 1)
        ));
    }
    if doubled > 0 {
        findings.push(format!(
            "the ledger has {} twice, because the file was sent again after a change",
            count_of(doubled, "event")
        ));
    }
    if !findings.is_empty() {
        report.findings.push(format!(
            "{}: {}",
            shown(&file.snapshot.file.path),
            findings.join("; ")
        ));
    }
}
