//! Checks the frames after the sealed segments, the blank rest of their files, and the length of the log.

use std::path::{Path, PathBuf};

use scribe_proof::TreeSize;

use super::derived::TreeReader;
use super::files::{Inventory, blank};
use super::frames::{Found, locate};
use super::ledger::Ledger;
use super::segment::{FrameRules, expect_header, open_file, read_header};
use crate::observers::audit::{AuditError, Finding};
use crate::store::paths::file_name;
use crate::store::segment::format::{SEGMENT_HEADER_LENGTH, SegmentHeader};
use crate::store::segment::frame::{FrameError, LogId, LogIndex};
use crate::store::segment::reader::Scanner;

pub(crate) struct OpenJob {
    path: PathBuf,
    name: String,
    wanted: SegmentHeader,
    /// First log index of the next file.
    behind: Option<LogIndex>,
    previous: Option<(LogId, u32)>,
    tree_size: TreeSize,
    last_timestamp_ms: u64,
}

impl OpenJob {
    /// The first open segment. The MANIFEST says what comes before it, so it can be checked with the sealed ones.
    pub(crate) fn first(directory: &Path, inventory: &Inventory) -> Option<OpenJob> {
        let first = *inventory.open.first()?;
        let sealed = inventory.sealed.last();
        let next = sealed.map_or(LogIndex(0), |last| last.last_log_id.index.next());
        let job = OpenJob::new(
            directory,
            inventory,
            0,
            sealed.map(|last| (last.last_log_id, last.last_chain)),
            sealed.map_or(TreeSize::EMPTY, |last| last.footer.end_size),
            sealed.map_or(0, |last| last.footer.last_timestamp_ms),
        );
        (first == next).then_some(job)
    }

    fn new(
        directory: &Path,
        inventory: &Inventory,
        at: usize,
        previous: Option<(LogId, u32)>,
        tree_size: TreeSize,
        last_timestamp_ms: u64,
    ) -> OpenJob {
        let first = inventory.open.get(at).copied().unwrap_or(LogIndex(0));
        let name = format!("log/{}", file_name(first));
        OpenJob {
            path: directory.join(&name),
            name,
            wanted: SegmentHeader {
                number: (inventory.sealed.len() + at) as u32,
                first_log_index: first,
                cluster_id: inventory.cluster_id,
                previous_chain: previous.map_or(0, |(_, chain)| chain),
            },
            behind: inventory.open.get(at + 1).copied(),
            previous,
            tree_size,
            last_timestamp_ms,
        }
    }

    /// Reads and checks the whole file.
    pub(crate) fn run(
        &self,
        tree: &TreeReader,
        read: &(dyn Fn(u64) + Sync),
    ) -> Result<FrameRules, AuditError> {
        let name = self.name.as_str();
        let mut rules = FrameRules::new(
            name,
            &self.wanted,
            self.previous,
            self.tree_size,
            self.last_timestamp_ms,
        );
        let end = self.frames(&mut rules, tree, read)?;
        read(blank(&self.path, name, end)?);
        rules.last = rules.last.or(self.previous);
        Ok(rules)
    }

    /// Checks every frame. Returns where the last one ends.
    fn frames(
        &self,
        rules: &mut FrameRules,
        tree: &TreeReader,
        read: &(dyn Fn(u64) + Sync),
    ) -> Result<u64, AuditError> {
        let name = self.name.as_str();
        let file = open_file(&self.path, name)?;
        let length = file.len().map_err(|error| AuditError::io(name, &error))?;
        let header = read_header(&*file, name, length)?;
        if self.behind.is_none() && !header.is_empty() && header.iter().all(|byte| *byte == 0) {
            // A new file without a header yet.
            return Ok(0);
        }
        expect_header(name, &header, &self.wanted)?;
        let mut scanner = Scanner::new(&file, length);
        let mut end = SEGMENT_HEADER_LENGTH as u64;
        loop {
            if self.behind == Some(rules.expected.index) {
                // The segment is full and not sealed yet. Sealing would write its footer here.
                return Ok(end);
            }
            if end >= length {
                return Ok(end);
            }
            let found = Found::at(&mut scanner, &*file, name, end)?;
            match &found.frame {
                Ok(parsed) => {
                    rules.frame(found.offset, &found.raw, parsed)?;
                    end += found.raw.len() as u64;
                    read(found.raw.len() as u64);
                }
                // Nothing was written from here on. The caller checks that the rest is blank.
                Err(FrameError::Blank) => return Ok(end),
                Err(FrameError::Short { .. }) if found.raw.iter().all(|byte| *byte == 0) => {
                    return Ok(end);
                }
                Err(error) => {
                    return Err(locate(name, &found, error, rules.tree_size, tree)
                        .hint(
                            "a power cut may leave a torn frame that was never acknowledged: start the node once, \
                             which cuts it or refuses, and audit again",
                        )
                        .into());
                }
            }
        }
    }
}

/// Checks all frames after the sealed segments. `first` has the summary of the first file, if it was checked before.
pub(crate) fn audit(
    directory: &Path,
    inventory: &Inventory,
    mut first: Option<FrameRules>,
    tree: &mut TreeReader,
    ledger: &mut Ledger,
    read: &(dyn Fn(u64) + Sync),
) -> Result<(), AuditError> {
    let mut next =
        inventory.sealed.last().map_or(LogIndex(0), |last| last.last_log_id.index.next());
    for (at, begins) in inventory.open.iter().enumerate() {
        let name = format!("log/{}", file_name(*begins));
        if *begins != next {
            let reason = format!("the frames before it end at log index {next}");
            return Err(Finding::new(name, reason).entry(ledger.builder.size().get()).into());
        }
        let summary = match first.take() {
            Some(summary) => summary,
            None => {
                let (previous, size) = (ledger.previous, ledger.builder.size());
                let last_ms = ledger.last_timestamp_ms;
                OpenJob::new(directory, inventory, at, previous, size, last_ms).run(tree, read)?
            }
        };
        let start = ledger.builder.size();
        ledger.append(&summary.hashes, &name, |level, hash| tree.push(level, hash))?;
        ledger.check_heads(&summary.heads, tree, &name)?;
        ledger.follow(&summary.gathered, start, &name)?;
        ledger.note_cleared(&name, start, summary.cleared, summary.entries.has_restore);
        ledger.previous = summary.last;
        ledger.last_timestamp_ms = summary.entries.last_timestamp_ms;
        ledger.count(summary.entries).map_err(|reason| Finding::new(&name, reason))?;
        if let Some((last, _)) = ledger.previous {
            next = last.index.next();
        }
    }
    let last = ledger.previous.map(|(last, _)| last);
    let Some(marks) = inventory.watermarks else {
        return match last {
            None => Ok(()),
            Some(_) => {
                Err(Finding::new("watermarks", "it has no watermark, but the log has frames")
                    .at(0)
                    .into())
            }
        };
    };
    match marks.known() {
        // Only this finds a missing file at the end of the log.
        Some(known) if last.is_none_or(|last| last.index < known.index) => Err(Finding::new(
            last_file(inventory, next),
            format!(
                "the log ends at {}, but was on disk up to {known}",
                last.map_or("nothing".to_owned(), |last| last.to_string())
            ),
        )
        .entry(ledger.builder.size().get())
        .hint("acknowledged entries are lost here: replace the node, or see `scribe repair`")
        .into()),
        _ => Ok(()),
    }
}

/// The file that should have the frame at log index `next`: the last one, or a new one of that name.
fn last_file(inventory: &Inventory, next: LogIndex) -> String {
    let last = inventory.open.last().copied().unwrap_or(next);
    format!("log/{}", file_name(last))
}
