//! Import into the directory of a stopped node: leaves, salts, metadata and values byte for byte.

use std::collections::HashSet;
use std::path::Path;

use scribe_audit::export::checked::Checked;
use scribe_audit::export::lines::End;
use scribe_audit::export::missing::Lost;
use scribe_proof::erasure::Erasure;
use scribe_proof::leaf::SystemKind;
use scribe_proof::{Hash, Leaf, LeafIndex, TreeSize};
use serde::Serialize;
use tokio::sync::mpsc;

use super::erased::{self, Erased};
use super::lines::{ExportLine, parse_export};
use super::reading::read_line;
use super::{Arguments, Input, LineFormat, copy_failed, is_file, open};
use crate::cli::args::expect_no_member;
use crate::cli::common::erasure::later;
use crate::cli::common::searching::summary::say_gone;
use crate::cli::common::serving::node::{node_options, start_failure, start_node};
use crate::cli::logging::start_logging;
use crate::cli::output::{Failure, say};
use crate::node::options::NodeOptions;
use crate::node::restore::listed::{List, is_paused, pause_import, repeat_now};
use crate::node::restore::owed::Owed;
use crate::node::{Feature, FormatLevel, IMPORTING_FILE, Node};
use crate::sequencer::ImportedEntry;
use crate::{keys, limits};

/// Most entries in one batch, which becomes one frame of the log.
const BATCH_ENTRIES_MAX: usize = limits::FRAME_OPERATIONS_MAX;
/// Bytes after which a batch is closed. A transaction is never split, so a batch may grow to the largest one.
const BATCH_BYTES_TARGET: usize = 4 * limits::MIB;
const BATCHES_AHEAD: usize = 4;
const GAPS_HINT: &str = "import the file of `scribe export --past-gaps` into a new, running ledger: --server URL --partial";

#[derive(Serialize)]
struct Imported {
    tree_size: u64,
    root_hash: String,
    skipped: u64,
}

struct Batch {
    first: LeafIndex,
    entries: Vec<ImportedEntry>,
    bytes: usize,
    /// The format level of the export.
    level: FormatLevel,
}

struct Summary {
    size: TreeSize,
    root: Hash,
    announced: Option<u64>,
    /// The name of the exported ledger; `None` if the file has no header.
    origin: Option<String>,
    end: Option<End>,
    /// Entries without a value that an erasure covers.
    erased: u64,
    lost: Lost,
    /// What repeats the file's later erasures.
    again: Vec<Erasure>,
    /// With --accept-missing: what declares the lost values so.
    accepted: Vec<Erasure>,
}

pub(super) async fn run(arguments: Arguments) -> Result<(), Failure> {
    if arguments.format != LineFormat::Export {
        return Err(Failure::user("an offline import takes --format export only").hint(
            "start the node and import with --server: it gives times and salts to new entries",
        ));
    }
    let config = arguments.directory.load()?;
    expect_no_member(
        &config,
        "import into directories of no cluster, then make them the first member: `scribe cluster init`",
    )?;
    start_logging(&config)?;
    let list = arguments.erasures.as_deref().map(later::read).transpose()?;
    let (erased, accepts) = (find_erasures(&arguments.file)?, arguments.accept_missing);
    let (input, bar) = open(&arguments.file)?;
    // The file has the ledger's first entry: the node must not make one.
    let options = NodeOptions { importing: true, ..node_options(&config)? };
    let marker = options.data_dir.join(IMPORTING_FILE);
    let had_keys = config.expect_keys().is_ok();
    let node = start_node(options).await?;
    let (sender, batches) = mpsc::channel(BATCHES_AHEAD);
    let of = List { origin: list.as_ref().and_then(|list| list.origin.clone()), ..List::default() };
    let reading =
        tokio::task::spawn_blocking(move || read_all(input, &erased, &of, accepts, &sender));
    let appended = append_all(&node, batches, &marker).await;
    let read = reading.await.map_err(Failure::caused("reading stopped"))?;
    bar.finish_and_clear();
    // A failed node stops the reader without an error there. A wrong line ends the batches without an error of the
    // node.
    let outcome = match (appended, read) {
        (Err(failure), _) | (_, Err(failure)) => Err(failure),
        (Ok(skipped), Ok(summary)) => compare(&node, &summary).map(|()| (skipped, summary)),
    };
    let keys = match &outcome {
        Ok((_, summary)) if summary.end.is_some() && marker.exists() => Some(node.finish_import()),
        _ => None,
    };
    // Crash here: the marker keeps a node from serving what is not erased yet.
    let outcome = match outcome {
        Ok(read) if read.1.end.is_some() => {
            erase(&node, &read.1, list, &marker).await.map(|owed| (read, owed))
        }
        outcome => outcome.map(|read| (read, None)),
    };
    let paused = pause_import(&node).await;
    let public_key = node.key_after_import();
    node.shutdown().await;
    let ((skipped, summary), owed) = outcome?;
    paused.map_err(Failure::caused("cannot pause retention"))?;
    let imported =
        Imported { tree_size: summary.size.get(), root_hash: summary.root.to_hex(), skipped };
    say(format_args!(
        "{} entries imported\nroot hash {}\nthe ledger continues under the public key {public_key}; a new --key-dir makes another ledger\nidempotency keys are not imported: before a client repeats an earlier write, check \
         whether it is in the ledger",
        imported.tree_size - imported.skipped,
        imported.root_hash
    ));
    say_gone(summary.erased, summary.lost.recorded);
    if summary.origin.as_deref() == Some(public_key.name()) && !had_keys {
        later::warn_of_kept_name(public_key.name());
    }
    if !summary.again.is_empty() {
        say(format_args!(
            "{} erasures came during the export, and are appended again",
            summary.again.len()
        ));
    }
    if let Some(owed) = &owed {
        say(format_args!("repeated from the list: {}", later::describe(owed)));
        later::warn_of(owed);
    }
    if marker.parent().is_some_and(is_paused) && !owed.as_ref().is_some_and(|owed| owed.is_stopped)
    {
        if owed.is_none() {
            later::warn_of_missing(summary.size.get());
        }
        say(later::STOPPED_RULES);
    }
    let output = arguments.client.output();
    if output.is_json() {
        output.print("", &imported)?;
    }
    if summary.end.is_none() {
        let of = summary.announced.map(|all| format!(" of {all}")).unwrap_or_default();
        let size = summary.size;
        return Err(Failure::user(format!(
            "the file was cut off: it has {size}{of} entries and no last line"
        ))
        .hint("its entries are imported and checked; import the complete file to continue"));
    }
    let hint = format!(
        "import a complete export into a new directory; --accept-missing records lost values of puts as such; to serve \
         the other entries without that, remove `{}`",
        marker.display()
    );
    if !summary.is_whole() {
        summary.lost.expect_none().map_err(|rule| Failure::verification(rule).hint(hint))?;
    } else if summary.lost.count > 0 {
        say(format_args!("{} values are missing, and are recorded as lost", summary.lost.count));
    }
    match std::fs::remove_file(&marker) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(Failure::file("remove", &marker, &error));
        }
        _ => {}
    }
    match keys {
        Some(Err(error)) => Err(start_failure(&error)),
        Some(Ok(false)) => {
            say(
                "these keys were used before, but the record of what they signed is gone; before the node signs, show it the largest \
                 checkpoint that any client has: scribe repair --trust-checkpoint FILE",
            );
            Ok(())
        }
        Some(Ok(true)) | None => Ok(()),
    }
}

impl Summary {
    /// Whether each missing value is erased, or is to be recorded as lost.
    fn is_whole(&self) -> bool {
        self.lost.count == self.accepted.len() as u64
    }
}

/// A pipe cannot be read twice. The node then stores such a value, never serves it, and removes it after its start.
fn find_erasures(path: &Path) -> Result<Erased, Failure> {
    let erased = Erased::default();
    if is_file(path) {
        let ((mut input, bar), mut line, mut number) = (open(path)?, Vec::new(), 1);
        bar.set_message("looking for erasures");
        // The second reading reports what is wrong with the file.
        while read_line(&mut input, &mut line, number).unwrap_or(false) {
            super::lines::find_erasures(&line, &erased);
            number += 1;
        }
        bar.finish_and_clear();
    }
    Ok(erased)
}

/// Appends the erasures that the file's entries lack, and what came later by the list, unless an earlier run has done that.
async fn erase(
    node: &Node,
    summary: &Summary,
    list: Option<List>,
    marker: &Path,
) -> Result<Option<Owed>, Failure> {
    let accepted = summary.accepted.iter().filter(|_| summary.is_whole());
    let wanted = node.base().with_erasures(|erasures| {
        let there = erasures.since(summary.size.next_index()).iter();
        let bytes = |erasure: &Erasure| (erasure.keys.start.clone(), erasure.to_body());
        let there: HashSet<_> = there.map(|one| bytes(&one.erasure)).collect();
        let all = summary.again.iter().chain(accepted);
        all.filter(|erasure| !there.contains(&bytes(erasure))).cloned().collect::<Vec<_>>()
    });
    let wanted = wanted.map_err(Failure::unexpected)?;
    if wanted.is_empty() && list.is_none() {
        return Ok(None);
    }
    if !marker.exists() {
        keys::put_private(marker, b"")?;
    }
    let appended = node.rooms().erasing.append_as_ledger(wanted).await;
    appended.map_err(Failure::caused("cannot append the erasures"))?;
    let Some(list) = list else { return Ok(None) };
    let repeated = repeat_now(node, list, summary.size).await;
    let unfinished = "no node starts on the directory before the same import has ended well";
    repeated.map(Some).map_err(|error| later::refused(error).hint(unfinished))
}

/// Reads and checks the file until its end, or until the node fails. With `accepts`, a missing value counts as lost.
fn read_all(
    mut input: Input,
    erased: &Erased,
    list: &List,
    accepts: bool,
    sender: &mpsc::Sender<Batch>,
) -> Result<Summary, Failure> {
    let (mut line, mut number) = (Vec::new(), 0);
    let mut checked = Checked::default();
    let mut batch = Batch::at(LeafIndex::FIRST, FormatLevel::BASE);
    let (mut announced, mut origin, mut end) = (None, None, None);
    while end.is_none() && read_line(&mut input, &mut line, number + 1)? {
        number += 1;
        if line.trim_ascii().is_empty() {
            continue;
        }
        let wrong = |error: String| Failure::user(format!("line {number}: {error}"));
        match parse_export(&line).map_err(wrong)? {
            ExportLine::Header(header) => {
                let hint = "if the ledger was renamed, import without --erasures, then run `scribe repair --erasures`";
                later::expect_of(list, &header.origin, hint)?;
                announced = Some(header.tree_size);
                origin = Some(header.origin);
                batch.level = batch.level.max(FormatLevel::new(header.scribe_export));
            }
            ExportLine::End(found) => end = Some(found),
            ExportLine::EndWithGaps(_) => {
                return Err(wrong("the export has gaps".to_owned()).hint(GAPS_HINT));
            }
            ExportLine::Entry(found) => {
                let mut entry = found.entry().map_err(wrong)?;
                let leaf = Leaf::parse(&entry.leaf).map_err(|error| wrong(error.to_string()))?;
                let place = (leaf.transaction_position, leaf.transaction_length);
                if leaf.system_kind() == Some(SystemKind::Erasure) {
                    batch.level = batch.level.max(Feature::ERASURE.level);
                }
                // Before the checks: they then demand a verified erasure for it.
                if erased.covers(&leaf, found.index) {
                    entry.private = None;
                }
                let does_not_hold =
                    |error| Failure::verification(format!("line {number}: {error}"));
                let has_gap = found.index > checked.size().get();
                checked.add(found.index, &entry).map_err(|error| {
                    does_not_hold(error).maybe_hint(has_gap.then_some(GAPS_HINT))
                })?;
                if batch.is_full_before(place) {
                    let next = Batch::at(LeafIndex::new(found.index), batch.level);
                    if sender.blocking_send(std::mem::replace(&mut batch, next)).is_err() {
                        break;
                    }
                }
                batch.bytes += entry.length();
                batch.entries.push(entry);
            }
        }
    }
    if !batch.entries.is_empty() {
        // A closed channel means that the node failed, which `run` reports.
        let _ = sender.blocking_send(batch);
    }
    let (size, root) = (checked.size(), checked.root());
    if let Some(end) = &end
        && (end.tree_size != size.get() || end.root_hash.0 != root.0)
    {
        return Err(Failure::verification(format!(
            "the file does not match its last line: it has {size} entries with root hash {root}, the line says {} \
             and {}",
            end.tree_size, end.root_hash
        )));
    }
    if let Some(end) = &end {
        checked.add_later(&end.later_erasures).map_err(Failure::verification)?;
    }
    let mut accepted = Vec::new();
    let lost =
        checked.lost(|index, key| accepted.extend(accepts.then(|| erased::lost(index, key))));
    let lost = lost.map_err(copy_failed)?;
    let (erased, again) =
        (checked.missing.count - lost.count, erased::again(&checked.erasures, size));
    Ok(Summary { size, root, announced, origin, end, erased, lost, again, accepted })
}

impl Batch {
    fn at(first: LeafIndex, level: FormatLevel) -> Batch {
        Batch { first, entries: Vec::new(), bytes: 0, level }
    }

    /// Whether an entry at this place of a transaction must start a new batch.
    fn is_full_before(&self, (position, length): (u16, u16)) -> bool {
        // A transaction stays in one batch.
        !self.entries.is_empty()
            && position == 0
            && (self.entries.len() + usize::from(length) > BATCH_ENTRIES_MAX
                || self.bytes >= BATCH_BYTES_TARGET)
    }
}

/// Appends the batches. Returns how many entries the node had already.
async fn append_all(
    node: &Node,
    mut batches: mpsc::Receiver<Batch>,
    marker: &Path,
) -> Result<u64, Failure> {
    let mut skipped = 0;
    while let Some(mut batch) = batches.recv().await {
        let had = node.base().applied_size().get().saturating_sub(batch.first.get());
        let had = usize::try_from(had).unwrap_or(usize::MAX).min(batch.entries.len());
        for (position, entry) in batch.entries.drain(..had).enumerate() {
            let index = LeafIndex::new(batch.first.get() + position as u64);
            expect_same(node, index, &entry)?;
            skipped += 1;
        }
        if batch.entries.is_empty() {
            continue;
        }
        if !marker.exists() {
            // The marker keeps a node from serving this directory until all entries are checked. Crash here: nothing
            // is appended.
            keys::put_private(marker, b"")?;
        }
        if batch.level > node.base().format_level() {
            let raised =
                node.rooms().members.require_level(Feature::new("the export", batch.level)).await;
            raised.map_err(Failure::unexpected)?;
        }
        node.rooms().writing.import(batch.entries).await.map_err(|error| {
            Failure::unexpected(format!("cannot append starting at index {}: {error}", batch.first))
        })?;
    }
    Ok(skipped)
}

/// Refuses a directory that has another entry at this index than the file.
fn expect_same(node: &Node, index: LeafIndex, entry: &ImportedEntry) -> Result<(), Failure> {
    let found = node.entry(index).map_err(Failure::unexpected)?;
    if let Some(found) = found.filter(|found| found.leaf == entry.leaf) {
        // The file's done entry would be false here, and --accept-missing would erase a good value.
        if found.private.is_some() && entry.private.is_none() {
            return Err(Failure::user(format!(
                "the data directory has the value of entry {index}, and the file erases or lacks it"
            ))
            .hint("import the file into a new --data-dir"));
        }
        if found.private.is_some() || found.erased_by.is_some() || entry.private.is_none() {
            return Ok(());
        }
        return Err(Failure::verification(format!(
            "the data directory has entry {index} without its value"
        ))
        .hint("import the file into a new --data-dir"));
    }
    Err(Failure::user(format!("the data directory holds another ledger: its entry {index} differs from the file's"))
        .hint("an offline import takes a new --data-dir, or one that holds the beginning of the same ledger"))
}

fn compare(node: &Node, summary: &Summary) -> Result<(), Failure> {
    let root = node
        .base()
        .root_at(summary.size)
        .map_err(Failure::caused("cannot compute the root hash"))?;
    if root == summary.root {
        return Ok(());
    }
    Err(Failure::verification(format!(
        "the ledger's root hash at tree size {} is {root}, the file's is {}",
        summary.size, summary.root
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_stays_in_one_batch() {
        let entry = || ImportedEntry { leaf: bytes::Bytes::new(), private: None };
        let batch = |entries: usize, bytes| Batch {
            entries: (0..entries).map(|_| entry()).collect(),
            bytes,
            ..Batch::at(LeafIndex::FIRST, FormatLevel::BASE)
        };
        assert!(!batch(0, 0).is_full_before((0, 1_024)));
        assert!(!batch(1_023, 0).is_full_before((0, 1)));
        assert!(batch(1_024, 0).is_full_before((0, 1)));
        assert!(batch(1_023, 0).is_full_before((0, 2)));
        assert!(!batch(1_023, 0).is_full_before((1, 2)));
        assert!(batch(1, BATCH_BYTES_TARGET).is_full_before((0, 1)));
        assert!(!batch(1, BATCH_BYTES_TARGET).is_full_before((1, 3)));
    }
}
