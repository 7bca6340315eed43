//! `scribe audit --since`: checks the entries after a checkpoint.

use std::path::Path;

use scribe_proof::policy::Policy;

use super::evidence::Audited;
use super::{Arguments, NOTHING_TRUSTED, show, teller};
use crate::cli::common::draft::Draft;
use crate::cli::common::files::read_signed;
use crate::cli::common::searching::search::counted;
use crate::cli::common::verifying::trust::nothing_trusted;
use crate::cli::output::{Failure, ProgressUnit, long_progress, say};
use crate::observers::audit::since::{SinceReport, audit_since};

pub(super) async fn run(
    arguments: &Arguments,
    path: &Path,
    audited: Audited,
    policy: Option<&Policy>,
) -> Result<(), Failure> {
    let Audited::Live(client) = audited else {
        return Err(Failure::user(format!(
            "--since needs the URL of a running node, found the directory `{}`",
            arguments.what
        ))
        .hint("a directory is audited whole: pass the file as --checkpoint"));
    };
    // `--advance` overwrites the user's checkpoint. So a trusted key must verify the new one first.
    if arguments.advance && policy.is_none() {
        return Err(nothing_trusted("the new checkpoint"));
    }
    let since = read_signed(path)?;
    // First, so that a long audit does not end at a directory that cannot be written.
    let draft = arguments.advance.then(|| Draft::create(path)).transpose()?;
    let bar = long_progress(0, ProgressUnit::Entries);
    let outcome = audit_since(&client, policy, since.checkpoint(), &teller(&bar)).await;
    bar.finish_and_clear();
    let mut newest = None;
    let outcome = outcome.map(|(report, signed)| {
        newest = Some(signed);
        report
    });
    show(arguments, outcome, text)?;
    if let Some((mut draft, newest)) = draft.zip(newest) {
        draft.write(newest.note().to_text().as_bytes())?;
        draft.finish()?;
    }
    if policy.is_none() {
        say(NOTHING_TRUSTED);
    }
    Ok(())
}

fn text(report: &SinceReport) -> String {
    let SinceReport { since_size, tree_size, values, system_entries, .. } = *report;
    let mut lines = vec![if since_size == tree_size {
        "valid: the ledger still has the checkpoint you gave, and no newer one; no entry was read"
            .to_owned()
    } else {
        format!(
            "valid: this partial audit found no fault in the entries {since_size} to {}",
            tree_size - 1
        )
    }];
    let mut line = |name: &str, value: &str| lines.push(format!("{name:<11} {value}"));
    line("ledger", &report.origin);
    line("grown from", &format!("the checkpoint you gave, tree size {since_size}"));
    let count = tree_size - since_size;
    let has_no_values = values + report.erased == 0 && count > system_entries;
    let checked = if has_no_values {
        String::new()
    } else {
        format!("{values} puts or deletes (hashes match) and ")
    };
    line("new entries", &format!("{count}, including {checked}{system_entries} system entries"));
    if report.erased > 0 {
        line(
            "erased",
            &format!("{} gone, each by a signed erasure", counted(report.erased, "value")),
        );
    }
    line("root hash", &report.root_hash);
    line("checkpoint", &format!("tree size {tree_size}"));
    if !report.signatures.by_policy.is_empty() {
        line("signed by", &report.signatures.by_policy.join(", "));
    }
    report.not_checked.iter().for_each(|check| line("not checked", check));
    lines.join("\n")
}
