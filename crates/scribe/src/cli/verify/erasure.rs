//! The receipt of an erasure: the receipts of the erase entry and of a done entry.

use std::io::{BufRead as _, BufReader, Read};
use std::path::Path;

use scribe_client::IncludedErasure;
use scribe_client::erasure_list::erases;
use scribe_client::order_file::{LINE_LENGTH_MAX, format_of};
use scribe_client::wire::{ArchiveOutcome, ErasureGround, ErasureState, ErasureView};
use scribe_convert::input::Text;
use scribe_proof::erasure::ErasureError;
use scribe_proof::policy::Trust;
use scribe_proof::{Entry, Included, Receipt, SystemKind};

use super::{Arguments, expect_no_search, mismatch, order};
use crate::cli::common::erasure::erasing::parse_lines;
use crate::cli::common::erasure::erasures::{author, in_words, show_reason};
use crate::cli::common::files::{parse_signed, proof_text, read_proof_text};
use crate::cli::common::searching::search::counted;
use crate::cli::output::{Failure, Output};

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
            Failure::invalid(format!("no erasure in `{}` covers entry {index}", path.display()))
                .hint("another erasure may cover it: try erasures.jsonl, or the whole list of `scribe erasure list --out`")
.hint("a value that is gone without such an erasure is lost, or withheld")
        })?;
        let view = view(&covering);
        let (by, reason, author) = (view.index, show_reason(&view), author(&view));
        let statement = match view.ground == Some(ErasureGround::Lost) {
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
                Failure::invalid(format!(
                    "`{}` does not report erasure {} done",
                    path.display(),
                    view.index
                ))
            })?;
            let done = self::view(&done);
            statement += "; the ledger reported it done";
            if done.in_archive == Some(ArchiveOutcome::MayKeepVersions) {
                statement += ", but the archive's store may keep older versions";
            }
            (view.state, view.closed_by) = (ErasureState::Done, Some(done.index));
            view.in_archive = done.in_archive;
        }
        None if erasure.erasure.erases() => statement += "; whether it is done was not checked",
        None => {}
    }
    Ok(Some(Proved { view, statement }))
}

/// Whether a file begins as a list of receipts does.
pub(super) fn begins_list(head: &[u8]) -> bool {
    let mut start = Vec::new();
    let is_read =
        Text::open(head, None).and_then(|text| text.take(32).read_to_end(&mut start)).is_ok();
    start.retain(|byte| !byte.is_ascii_whitespace());
    is_read && start.starts_with(br#"{"erasure":"#)
}

/// Verifies each receipt of a list, and with `--done` that all its erasures are reported done.
pub(super) fn verify_list(
    arguments: &Arguments,
    path: &Path,
    input: impl Read,
    trust: &dyn Trust,
    output: Output,
) -> Result<(), Failure> {
    let Arguments { value, entry_key, prefix, at, erasure, .. } = arguments;
    expect_no_search(arguments, path, "")?;
    if value.is_some()
        || entry_key.is_some()
        || prefix.is_some()
        || at.is_some()
        || erasure.is_some()
    {
        return Err(Failure::user(format!(
            "`{}` is a list of erasures, and only --done goes with one",
            path.display()
        ))
        .hint("`scribe verify RECEIPT --erasure LIST` checks that it covers an entry"));
    }
    let mut input = BufReader::new(input);
    let mut first = Vec::new();
    let read = input.by_ref().take(LINE_LENGTH_MAX as u64).read_until(b'\n', &mut first);
    read.map_err(|error| Failure::file("read", path, &error))?;
    let is_of_order = |line: &[u8]| arguments.done.is_none() && format_of(line).is_some();
    if is_of_order(&first) {
        return order::verify(path, first.chain(input), trust, output);
    }
    // An order's file may have another encoding, or a changed first line. But it may also follow a whole list.
    let text = proof_text(path, first.chain(input), FILE_LENGTH_MAX)?;
    if text.lines().any(|line| is_of_order(line.as_bytes()))
        && parse_lines(&text).all(|(_, line)| line.map_or(true, |line| line.partial))
    {
        return order::verify(path, text.as_bytes(), trust, output);
    }
    let (mut views, mut erasing) = (Vec::new(), Vec::new());
    find_in(path, &text, trust, |one| {
        views.push(view(one));
        erasing.extend(
            one.erasure.erases().then(|| (one.entry.index(), one.entry.origin().to_owned())),
        );
        false
    })?;
    let mut done = "whether the erasures are done was not checked";
    if let Some(path) = &arguments.done {
        let reports = |done: &IncludedErasure| {
            !erasing.is_empty()
                && erasing.iter().all(|(index, origin)| {
                    done.entry.origin() == origin && done.erasure.reports_done(*index)
                })
        };
        let report = view(&find(path, trust, reports)?.ok_or_else(|| {
            Failure::invalid(format!(
                "`{}` does not report each erasure of the list done",
                path.display()
            ))
        })?);
        done = match report.in_archive {
            Some(ArchiveOutcome::MayKeepVersions) => {
                "the ledger reported the erasures done, but the archive's store may keep older versions"
            }
            _ => "the ledger reported the erasures done",
        };
        for view in views.iter_mut().filter(|view| erases(view)) {
            (view.state, view.closed_by) = (ErasureState::Done, Some(report.index));
            view.in_archive.clone_from(&report.in_archive);
        }
    }
    let receipts = counted(views.len() as u64, "receipt");
    let mut text =
        format!("valid: {receipts}; {done}. A list does not prove that there are no others");
    for view in &views {
        let says = if view.state == ErasureState::Requested { "only requests" } else { "says" };
        text += &format!("\nentry {}, by {}, {says}: {}", view.index, author(view), in_words(view));
    }
    output.print(text, &serde_json::json!({"valid": true, "erasures": views}))
}

/// Verifies the receipts of a file up to the first one that is wanted. It has one receipt, or a list of them.
fn find(
    path: &Path,
    trust: &dyn Trust,
    is_wanted: impl Fn(&IncludedErasure) -> bool,
) -> Result<Option<IncludedErasure>, Failure> {
    find_in(path, &read_proof_text(path, FILE_LENGTH_MAX)?, trust, is_wanted)
}

fn find_in(
    path: &Path,
    text: &str,
    trust: &dyn Trust,
    mut is_wanted: impl FnMut(&IncludedErasure) -> bool,
) -> Result<Option<IncludedErasure>, Failure> {
    let unread =
        |error: &dyn std::fmt::Display| Failure::invalid(format!("`{}`: {error}", path.display()));
    let listed = parse_lines(text).map(|(number, line)| {
        let receipt = line.and_then(|line| line.erasure.ok_or_else(|| "it has no receipt".into()));
        receipt.map_err(|error| unread(&format!("line {number}: {error}")))
    });
    let receipts = match text.trim_start().starts_with('{') {
        true => listed.collect::<Result<Vec<_>, Failure>>()?,
        false => vec![text.to_owned()],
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
        _ => Failure::invalid(format!("entry {index}: {error}")),
    })
}

fn view(IncludedErasure { entry, erasure, .. }: &IncludedErasure) -> ErasureView {
    ErasureView::new(entry.index().get(), entry.timestamp_ms, &entry.author, erasure)
}
