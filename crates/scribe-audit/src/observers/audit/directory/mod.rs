//! The audit of a stopped node's data directory: every file in it.
//!
//! It computes entries, values and tree from the frames alone, and compares tree files, footers, MANIFEST records and
//! key index with them. Sealed segments are checked on all processors, the frames after them one by one.
//!
//! A directory holds no signatures. They come from the user's earlier checkpoint, and from `last-signed`.

mod derived;
mod files;
mod frames;
pub(crate) mod ledger;
mod segment;
mod tail;
mod values;

use std::hash::RandomState;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use parking_lot::Mutex;
use scribe_proof::TreeSize;

use self::derived::{IndexCopy, TreeReader};
use self::files::Inventory;
use self::ledger::Ledger;
use self::segment::{FrameRules, Job, Shared};
use self::tail::OpenJob;
use super::checkpoint::{self, expect_kept};
use super::lineage::Lineage;
use super::parallel::in_order;
use super::values::Values;
use super::{AuditError, AuditOptions, AuditReport, Expected, Finding, Progress, in_bytes};
use crate::keys::LastSigned;
use crate::limits;
use crate::store::paths::file_name;
use crate::store::segment::format::SealedSegment;

/// Segments that are read before their turn. Each waits with 32 bytes for each entry and its records, about 20 MiB,
/// and 55 MiB with the longest keys.
const SEGMENTS_AHEAD_MAX: u64 = 3;

/// Audits the data directory of a stopped node. Progress is counted in bytes.
///
/// # Errors
/// The first difference; a directory that a node has open; what the disk cannot read.
pub fn audit(
    directory: &Path,
    options: &AuditOptions,
    progress: Progress<'_>,
) -> Result<AuditReport, AuditError> {
    let inventory = Inventory::take(directory)?;
    let mut report = AuditReport {
        source: "directory",
        notes: inventory.notes.clone(),
        ..AuditReport::default()
    };
    let mut expected = Expected::default();
    expect_heads(options, &mut expected, &mut report)?;
    let lineage = Lineage::new(Some(directory)).storing_values(Some(inventory.erased));
    let mut ledger = Ledger::new(expected, lineage);
    let checked = check(directory, &inventory, options, &mut ledger, &mut report, progress);
    let tree = (ledger.builder.size(), ledger.builder.root());
    let erasures = ledger.erasures();
    let ((), declared) =
        ledger.conclude(checked).map_err(|error| unless_unstarted(directory, error))?;
    super::erasures::report(&erasures, declared.lost, &mut report);
    let progress = in_bytes(progress, report.bytes);
    let read = |values: &mut Values<'_>| {
        values.know(erasures.clone());
        values::read(directory, &inventory, values)
    };
    declared.compare(tree, true, &mut report, &progress, read)?;
    Ok(report)
}

/// A restore to a point keeps the later erasures in a file until its first start. Anyone could write that file, so a
/// missing value is then neither a loss nor an erasure.
fn unless_unstarted(directory: &Path, error: AuditError) -> AuditError {
    match error {
        AuditError::Finding(finding)
            if finding.is_missing_value && directory.join("RESTORED-ERASURES").exists() =>
        {
            AuditError::User {
                message: "an audit needs each erasure in the log, found a restore whose later erasures await its first start"
                    .to_owned(),
                hint: "start the node once, and audit it then; until that, `scribe repair --check` checks the directory"
                    .to_owned(),
            }
        }
        error => error,
    }
}

/// Passes the entries of a data directory to `values`.
pub(super) fn values(directory: &Path, values: &mut Values<'_>) -> Result<(), AuditError> {
    let inventory = Inventory::take(directory)?;
    values.find_erasures(|all| values::read(directory, &inventory, all))?;
    values::read(directory, &inventory, values)
}

fn check(
    directory: &Path,
    inventory: &Inventory,
    options: &AuditOptions,
    ledger: &mut Ledger,
    report: &mut AuditReport,
    progress: Progress<'_>,
) -> Result<(), AuditError> {
    let total = inventory.log_bytes(directory)?;
    let done = AtomicU64::new(0);
    let read = |bytes: u64| {
        let before = done.fetch_add(bytes, Ordering::Relaxed);
        progress(before + bytes, total);
    };
    inventory.check_blank(directory)?;
    let sealed = &inventory.sealed;
    let sealed_size = sealed.last().map_or(TreeSize::EMPTY, |last| last.footer.end_size);
    let tree = TreeReader::open(directory, sealed_size);
    let index = match options.skip_index {
        true => None,
        false => Some(IndexCopy::open(directory)?),
    };
    let hasher = RandomState::new();
    let shared = Shared {
        tree: &tree,
        index: index.as_ref(),
        hasher: &hasher,
        // The index may drop idempotency keys older than the window, which ends at the newest sealed segment.
        oldest_ms: sealed.last().map_or(0, |last| {
            let window = limits::IDEMPOTENCY_WINDOW_MS;
            last.footer.last_timestamp_ms.saturating_sub(window)
        }),
        read: &read,
        spare: Mutex::default(),
    };

    let open = OpenJob::first(directory, inventory);
    let (in_index, first_open) =
        sealed_segments(directory, sealed, open.as_ref(), &shared, ledger)?;
    let files = tree.check_lengths()?;
    match &index {
        Some(index) => {
            if in_index != (ledger.index_versions, ledger.index_sum) {
                return Err(IndexCopy::finding(format!(
                    "its {} versions are not the {} of the sealed segments",
                    in_index.0, ledger.index_versions
                ))
                .into());
            }
            index.check_segments(sealed)?;
            index.check_erasures(&ledger.erasures(), sealed_size)?;
        }
        None => report.notes.push("the key index was left out".to_owned()),
    }
    // Frees the buffers of the sealed segments.
    drop(shared);

    let mut tree = tree;
    tail::audit(directory, inventory, first_open, &mut tree, ledger, &read)?;

    ledger.check_strays()?;
    match ledger.check_cleared() {
        // Its first start appends the entry that says where these entries are from.
        Err(_) if directory.join("RESTORED").exists() => report.notes.push(
            "an erasure after the restored entries has cleared idempotency keys of streams"
                .to_owned(),
        ),
        checked => checked?,
    }
    let size = ledger.builder.size();
    ledger.expected.finish(size, "log")?;
    report.tree_size = size.get();
    report.root_hash = ledger.builder.root().to_hex();
    report.values = ledger.values;
    report.erased = ledger.missing;
    report.system_entries = ledger.system_entries;
    report.agreed_heads = ledger.heads;
    report.bytes = total;
    report.files = files + inventory.files;
    report.signatures =
        checkpoint::conclude(options, &ledger.announced, report)?.unwrap_or_default();
    Ok(())
}

/// Adds the tree heads that the ledger must have: the user's checkpoint and `last-signed`.
fn expect_heads(
    options: &AuditOptions,
    expected: &mut Expected,
    report: &mut AuditReport,
) -> Result<(), AuditError> {
    expect_kept(options, None, expected, report)?;
    if let Some(pinned) = &options.pinned {
        report.origin = Some(pinned.checkpoint().origin.clone());
    } else {
        report.notes.push(
            "a data directory holds no signatures: pass an earlier checkpoint with --checkpoint to compare it with \
             what was signed"
                .to_owned(),
        );
    }
    let Some(key_dir) = &options.key_dir else {
        return Ok(());
    };
    let last = LastSigned::load(key_dir)
        .map_err(|error| Finding::new("last-signed", error.to_string()))?;
    let Some(last) = last else {
        report.notes.push("the key directory says that nothing was signed yet".to_owned());
        return Ok(());
    };
    if let Some(origin) = &report.origin
        && *origin != last.origin
    {
        let reason = format!(
            "the head signed last is of {:?}, the checkpoint given of {origin:?}",
            last.origin
        );
        return Err(Finding::new("last-signed", reason).into());
    }
    report.last_signed_size = Some(last.size.get());
    report.origin = Some(last.origin);
    expected.add(last.size, last.root, "the head signed last");
    Ok(())
}

enum SegmentResult {
    Sealed(Box<segment::SegmentSummary>),
    Open(Box<FrameRules>),
}

/// Number and sum of the versions in the index, and the summary of the first open segment.
type IndexAndOpen = ((u64, u64), Option<FrameRules>);

/// Checks all sealed segments and the first open one on all processors, and takes their summaries in order.
fn sealed_segments(
    directory: &Path,
    sealed: &[SealedSegment],
    open: Option<&OpenJob>,
    shared: &Shared<'_>,
    ledger: &mut Ledger,
) -> Result<IndexAndOpen, AuditError> {
    let jobs: Vec<Job> = sealed
        .iter()
        .enumerate()
        .map(|(at, segment)| {
            let name = format!("log/{}", file_name(segment.first_log_index));
            let before = at.checked_sub(1).map(|before| &sealed[before]);
            Job {
                path: directory.join(&name),
                name,
                sealed: segment.clone(),
                previous: before.map(|before| (before.last_log_id, before.last_chain)),
            }
        })
        .collect();
    let size = sealed.last().map_or(TreeSize::EMPTY, |last| last.footer.end_size);
    let mut first_open = None;
    thread::scope(|scope| {
        let index = scope.spawn(|| match shared.index {
            Some(index) => index.sum(size, shared.hasher),
            None => Ok((0, 0)),
        });
        let outcome = in_order(
            jobs.len() as u64 + u64::from(open.is_some()),
            SEGMENTS_AHEAD_MAX,
            |number| match (jobs.get(number as usize), open) {
                (Some(job), _) => Ok(SegmentResult::Sealed(Box::new(job.run(shared)?))),
                (None, Some(open)) => {
                    Ok(SegmentResult::Open(Box::new(open.run(shared.tree, shared.read)?)))
                }
                (None, None) => Err(AuditError::Unexpected("there is no such segment".into())),
            },
            |number, summary| {
                match summary {
                    SegmentResult::Sealed(summary) => {
                        ledger.take(&jobs[number as usize], *summary, shared)?;
                    }
                    SegmentResult::Open(summary) => first_open = Some(*summary),
                }
                Ok(())
            },
        );
        // A checkpoint may be of the empty tree.
        let outcome = outcome.and_then(|()| Ok(ledger.append(&[], "log", |_, _| ())?));
        let index = index.join();
        outcome?;
        let index = index
            .unwrap_or_else(|_| Err(AuditError::Unexpected("reading the index stopped".into())))?;
        Ok((index, first_open))
    })
}
