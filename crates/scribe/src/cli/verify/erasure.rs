//! The receipt of an erasure: the receipts of the erase entry and of a done entry.

use std::path::Path;

use scribe_client::IncludedErasure;
use scribe_client::wire::ErasureView;
use scribe_proof::erasure::{ErasureError, Ground};
use scribe_proof::policy::Trust;
use scribe_proof::{Entry, Included, Receipt, SystemKind};

use super::{Arguments, mismatch};
use crate::cli::common::erasing::parse_lines;
use crate::cli::common::erasures::{author, in_words, show_reason};
use crate::cli::common::files::{parse_signed, read_proof_text};
use crate::cli::output::Failure;

const FILE_LENGTH_MAX: u64 = 1 << 30;

/// What the receipts prove about an erasure.
pub(super) struct Proved {
    /// `done`, with `closed_by`, only if that is proved.
    pub(super) view: ErasureView,
    pub(super) statement: String,
}

/// Verifies `--erasure` and `--done` for `entry`, or reads `entry` if it is an erasure entry itself.
pub(super) fn verify(
    arguments: &Arguments,
    receipt: &Receipt,
    entry: &Included<Entry>,
    trust: &dyn Trust,
) -> Result<Option<Proved>, Failure> {
    let index = entry.index();
    let (erasure, mut statement) = if let Some(path) = &arguments.erasure {
        let covering = find(path, trust, |erasure| erasure.covers(entry))?.ok_or_else(|| {
            failed(format!("no erasure in `{}` covers entry {index}", path.display()))
                .hint("a value that is gone without such an erasure is lost, or withheld")
        })?;
        let view = view(&covering);
        let (by, reason, author) = (view.index, show_reason(&view), author(&view));
        let statement = match view.ground.as_deref() == Some(Ground::Lost.name()) {
            true => format!(
                "the value of entry {index} is lost, and no one ordered its erasure: {author} recorded that in entry {by}{reason}"
            ),
            false => format!("entry {index} was erased by entry {by}{reason}, ordered by {author}"),
        };
        (covering, statement)
    } else if entry.system_kind == Some(SystemKind::Erasure) {
        let erasure = read(entry.clone(), receipt.clone())?;
        let view = view(&erasure);
        let says = if erasure.erasure.requested { "only requests" } else { "says" };
        (erasure, format!("entry {index}, by {}, {says}: {}", author(&view), in_words(&view)))
    } else if arguments.done.is_some() {
        return Err(Failure::user("--done goes with --erasure, or with the receipt of an erasure"));
    } else {
        return Ok(None);
    };
    let mut view = view(&erasure);
    match &arguments.done {
        Some(path) => {
            let reports = |done: &IncludedErasure| {
                erasure.erasure.erases()
                    && done.entry.origin() == erasure.entry.origin()
                    && done.erasure.reports_done(erasure.entry.index())
            };
            let done = find(path, trust, reports)?.ok_or_else(|| {
                failed(format!("`{}` does not report erasure {} done", path.display(), view.index))
            })?;
            let done = self::view(&done);
            statement += "; the ledger reported it done";
            if done.in_archive.as_deref() == Some("may_keep_versions") {
                statement += ", but the archive's store may keep older versions";
            }
            (view.state, view.closed_by) = ("done".to_owned(), Some(done.index));
            view.in_archive = done.in_archive;
        }
        None if erasure.erasure.erases() => statement += "; whether it is done was not checked",
        None => {}
    }
    Ok(Some(Proved { view, statement }))
}

/// Verifies the receipts of a file up to the first one that is wanted. It has one receipt, or a list of them.
fn find(
    path: &Path,
    trust: &dyn Trust,
    is_wanted: impl Fn(&IncludedErasure) -> bool,
) -> Result<Option<IncludedErasure>, Failure> {
    let text = read_proof_text(path, FILE_LENGTH_MAX)?;
    let unread = |error: &dyn std::fmt::Display| failed(format!("`{}`: {error}", path.display()));
    let listed = parse_lines(&text).map(|(number, line)| {
        let receipt = line.and_then(|line| line.erasure.ok_or_else(|| "it has no receipt".into()));
        receipt.map_err(|error| unread(&format!("line {number}: {error}")))
    });
    let receipts = match text.starts_with('{') {
        true => listed.collect::<Result<Vec<_>, Failure>>()?,
        false => vec![text.clone()],
    };
    for text in receipts {
        let receipt = parse_signed(&text, Receipt::parse).map_err(|error| unread(&error))?;
        let entry = receipt.verify(trust).map_err(|error| {
            mismatch(path, &error).hint(format!("this is about `{}`", path.display()))
        })?;
        let erasure = read(entry, receipt)?;
        if is_wanted(&erasure) {
            return Ok(Some(erasure));
        }
    }
    Ok(None)
}

fn read(entry: Included<Entry>, receipt: Receipt) -> Result<IncludedErasure, Failure> {
    let index = entry.index();
    IncludedErasure::new(entry, receipt).map_err(|error| match error {
        ErasureError::UnknownVersion(_) => Failure::needs_newer(error),
        _ => failed(format!("entry {index}: {error}")),
    })
}

fn view(IncludedErasure { entry, erasure, .. }: &IncludedErasure) -> ErasureView {
    ErasureView::new(entry.index().get(), entry.timestamp_ms, &entry.author, erasure)
}

fn failed(why: String) -> Failure {
    Failure::verification(format!("verification failed: {why}"))
}
