//! `scribe audit`: reads and checks a whole ledger.

mod evidence;
mod since;

use std::path::{Path, PathBuf};

use scribe_client::token::without_tokens;
use serde::Serialize;

use self::evidence::Audited;
use super::args::{OutputArgs, SOCKET_SCHEME, TrustArgs, expect_listener};
use super::common::files::read_signed;
use super::common::searching::search::counted;
use super::common::verifying::trust::{
    nothing_trusted, or_variables, trusted_policy, warn_of_replaced_key,
};
use super::output::{
    Exit, Failure, Output, ProgressUnit, long_progress, no_json, say, show_origin,
};
use crate::observers::audit::{self, AuditError, AuditOptions, AuditReport, Finding};
use crate::world::blocking;

const NOTHING_TRUSTED: &str = "note: no --vkey or --policy: only hashes were checked; no signature was checked against a key that you trust";

/// Check every entry and hash of a node, a data directory or a tile directory
///
/// Reads every entry, hashes every value, rebuilds the tree, and compares it with the signed checkpoint and with the
/// older one given by --checkpoint. Specify what you trust with --vkey or --policy, obtained independently of the ledger.
/// At the first failed check, the audit reports the file, byte offset, entry and key, where known, and exits with code 3.
///
/// Given the URL of a running node, the audit reads all entries up to the newest checkpoint while writes continue. DIR
/// is either the data directory of a stopped node, whose tree files and key index are checked too, or a tile directory
/// from `scribe export --tiles`. The audit is read-only.
///
/// The audit also sorts the entries by key, to check each entry's link to its previous version and the state entries
/// that proofs such as `scribe prove --latest` rely on. A large ledger is sorted in temporary files in TMPDIR, or in
/// /var/tmp by default. An audit cannot rule out entries that it was never shown.
///
/// A value may be missing only if an erasure covers it, and each erasure must comply with the permissions, legal holds,
/// erasure guard and retention rules in force at the time.
///
/// If field index searches were ever proved, the audit reads the ledger a second time to recompute each index state
/// from the values. If it has no access to the values, it only counts the records and reports this limitation.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: check a node against a trusted key and a saved checkpoint
  $ scribe audit http://127.0.0.1:8001 --vkey ledger.vkey --checkpoint checkpoint-2030-01-31.txt

Example: each night, check only the entries that are new since the last run
  $ scribe audit http://127.0.0.1:8001 --policy policy.txt --since audited.txt --advance

Example: check the data directory of a stopped node, and what it signed last
  $ scribe audit ./scribe-data --key-dir ./scribe-keys --checkpoint kept.txt --vkey ledger.vkey

Example: check that an evidence file is complete, without trusting the nodes
  $ scribe audit http://127.0.0.1:8001 --policy policy.txt --evidence march.evidence

Example: check exported tiles, and write the result as JSON
  $ scribe audit ./tiles --policy policy.txt --report audit.json")]
pub(crate) struct Arguments {
    /// URL of a node (http:// or https://), data directory, or tile directory [default: SCRIBE_SERVER]
    #[arg(value_name = "URL|DIR", env = "SCRIBE_SERVER", hide_env = true)]
    what: String,
    /// Public key of the ledger, as text or as a file
    #[arg(long, value_name = "VKEY", conflicts_with = "policy")]
    vkey: Option<String>,
    /// Trust policy file that lists the required signers (c2sp.org/tlog-policy)
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// File with a checkpoint that you saved earlier; the ledger must extend it
    #[arg(long, value_name = "FILE")]
    checkpoint: Option<PathBuf>,
    /// Audit only the entries after the checkpoint in this file, on a running node; the result lists the skipped checks
    #[arg(long, value_name = "FILE", conflicts_with_all = ["checkpoint", "key_dir", "skip_index", "evidence"])]
    since: Option<PathBuf>,
    /// After a successful audit, save the audited checkpoint to the --since file, so that the next run continues from there
    #[arg(long, requires = "since")]
    advance: bool,
    /// Key directory of the stopped node; the ledger must contain the last tree head that the node signed
    #[arg(long, value_name = "DIR")]
    key_dir: Option<PathBuf>,
    /// To save time, do not check the key index of a data directory (the index can be rebuilt)
    #[arg(long)]
    skip_index: bool,
    /// Check only this evidence file, by rerunning its search over every entry and comparing the results
    #[arg(long, value_name = "FILE", conflicts_with_all = ["checkpoint", "key_dir", "skip_index"])]
    evidence: Option<PathBuf>,
    /// Verify the --evidence file against this older policy; --policy or --vkey then applies to the current ledger
    #[arg(long, value_name = "FILE", requires = "evidence")]
    evidence_policy: Option<PathBuf>,
    /// Write the result to this file as JSON, even if a check fails
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    #[command(flatten)]
    trust: TrustArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Serialize)]
struct Shown<'a, T> {
    valid: bool,
    #[serde(flatten)]
    report: Option<&'a T>,
    finding: Option<&'a Finding>,
}

/// # Errors
/// A failed check (exit 3), nothing to audit, or a directory in use (exit 1).
pub(crate) async fn run(mut arguments: Arguments) -> Result<(), Failure> {
    (arguments.vkey, arguments.policy) = or_variables(&arguments.vkey, &arguments.policy);
    let options = AuditOptions {
        policy: trusted_policy(arguments.vkey.as_deref(), arguments.policy.as_deref())?,
        pinned: arguments.checkpoint.as_deref().map(read_signed).transpose()?,
        key_dir: arguments.key_dir.clone(),
        skip_index: arguments.skip_index,
    };
    let audited = locate(&arguments).map_err(failure)?;
    let warned = match (&audited, &options.policy) {
        (Audited::Live(client), Some(policy)) => warn_of_replaced_key(client, policy).await,
        _ => None,
    };
    if let Some(path) = &arguments.since {
        return since::run(&arguments, path, audited, options.policy.as_ref()).await;
    }
    if let Some(path) = &arguments.evidence {
        let of_file = trusted_policy(None, arguments.evidence_policy.as_deref())?;
        if of_file.is_some() && options.policy.is_none() {
            return Err(nothing_trusted("the ledger"));
        }
        let has_one_policy = of_file.is_none();
        let hinted = |failure: Failure| {
            let hint = "if the ledger has had new keys or nodes since the file was made, pass today's policy as --policy, \
                        and the file's as --evidence-policy";
            let applies = has_one_policy && failure.exit == Exit::Verification;
            failure.maybe_hint(applies.then_some(hint))
        };
        let claim =
            evidence::read(path, of_file.as_ref().or(options.policy.as_ref())).map_err(hinted)?;
        let bar = long_progress(0, ProgressUnit::Entries);
        let text = evidence::wording(&claim);
        let (tell, policy) = (teller(&bar), options.policy);
        let outcome =
            blocking(move || evidence::scan(&audited, policy.as_ref(), claim, &tell)).await;
        bar.finish_and_clear();
        return show(&arguments, outcome, text).map(drop).map_err(hinted);
    }
    let has_policy = options.policy.is_some();
    let kept = match (&audited, options.policy.clone().zip(options.pinned.clone())) {
        (Audited::Live(client), Some(kept)) => Some((client.clone(), kept)),
        _ => None,
    };
    let report = match (show(&arguments, audit(audited, options).await, text), kept) {
        (Err(failure), Some((client, (policy, kept)))) if failure.exit == Exit::Verification => {
            return Err(
                super::common::owners::with_recovery(failure, &client, &policy, &kept).await
            );
        }
        (report, _) => report?,
    };
    // A full audit also finds a replaced key in the entries, which is the only way for a mirror or a directory.
    for note in report.notes.iter().filter(|note| Some(*note) != warned.as_ref()) {
        say(format_args!("note: {note}"));
    }
    if !report.signatures.trusted && has_policy {
        say(
            "note: no signature was checked, because there is no checkpoint; --checkpoint FILE gives one",
        );
    } else if !report.signatures.trusted {
        say(NOTHING_TRUSTED);
    }
    Ok(())
}

/// Prints the outcome, and writes it to --report.
fn show<T: Serialize>(
    arguments: &Arguments,
    outcome: Result<T, AuditError>,
    text: impl FnOnce(&T) -> String,
) -> Result<T, Failure> {
    let output = Output::new(arguments.output.output);
    let shown = match &outcome {
        Ok(report) => Shown { valid: true, report: Some(report), finding: None },
        Err(AuditError::Finding(finding)) => {
            Shown { valid: false, report: None, finding: Some(finding) }
        }
        Err(_) => return outcome.map_err(failure),
    };
    if let Some(path) = &arguments.report {
        write_report(path, &shown)?;
    }
    match &outcome {
        Ok(report) => output.print(text(report), &shown)?,
        Err(_) if output.is_json() => output.print("", &shown)?,
        Err(_) => {}
    }
    outcome.map_err(failure)
}

fn locate(arguments: &Arguments) -> Result<Audited, AuditError> {
    let user = |message: String, hint: &str| AuditError::User { message, hint: hint.to_owned() };
    let what = arguments.what.as_str();
    let is_url =
        ["http://", "https://", SOCKET_SCHEME].iter().any(|scheme| what.starts_with(scheme));
    let path = PathBuf::from(what);
    let is_data =
        |path: &Path| ["MANIFEST", "vote", "log"].iter().any(|name| path.join(name).exists());
    let is_tiles = |path: &Path| ["checkpoint", "tile"].iter().any(|name| path.join(name).exists());
    if !is_url && !path.is_dir() {
        return Err(user(
            format!(
                "there is no directory `{}`, and it is not an http:// or https:// address",
                without_tokens(what)
            ),
            "name a running node by its URL, or a data or tile directory",
        ));
    }
    if arguments.key_dir.is_some() && (is_url || !is_data(&path)) {
        return Err(user(
            "--key-dir belongs to a data directory".to_owned(),
            "leave it out; --checkpoint compares with what was signed earlier",
        ));
    }
    if is_url {
        let failed = |failure: Failure| {
            let hint = failure.hints.concat();
            match failure.exit {
                Exit::User => user(failure.message, &hint),
                _ if hint.is_empty() => AuditError::Unexpected(failure.message),
                _ => AuditError::Unfinished { message: failure.message, hint },
            }
        };
        let client = arguments.trust.client(what).map_err(failed)?;
        if !what.starts_with(SOCKET_SCHEME) {
            expect_listener(client.url()).map_err(failed)?;
        }
        Ok(Audited::Live(Box::new(client)))
    } else if is_data(&path) {
        Ok(Audited::Directory(path))
    } else if is_tiles(&path) {
        Ok(Audited::Tiles(path))
    } else {
        Err(user(
            format!("`{what}` is neither a data directory nor a tile directory"),
            "a data directory has a MANIFEST; `scribe export --tiles` writes a tile directory",
        ))
    }
}

async fn audit(audited: Audited, options: AuditOptions) -> Result<AuditReport, AuditError> {
    let unit = match audited {
        Audited::Live(_) => ProgressUnit::Entries,
        _ => ProgressUnit::Bytes,
    };
    let bar = long_progress(0, unit);
    let tell = teller(&bar);
    let outcome = match audited {
        Audited::Live(client) => audit::live::audit(&client, &options, &tell).await,
        Audited::Directory(path) => {
            blocking(move || audit::directory::audit(&path, &options, &tell)).await
        }
        Audited::Tiles(path) => blocking(move || audit::tiles::audit(&path, &options, &tell)).await,
    };
    bar.finish_and_clear();
    outcome
}

fn teller(bar: &indicatif::ProgressBar) -> impl Fn(u64, u64) + use<> {
    let bar = bar.clone();
    move |done, total| {
        // A second reading begins again.
        if bar.position() == total && done < total / 2 {
            bar.reset();
            bar.set_message("index states");
        }
        bar.set_length(total);
        bar.set_position(done);
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, AuditError> + Send + 'static,
) -> Result<T, AuditError> {
    let outcome = blocking::run(work).await;
    outcome
        .unwrap_or_else(|error| Err(AuditError::Unexpected(format!("the audit stopped: {error}"))))
}

fn failure(error: AuditError) -> Failure {
    match error {
        AuditError::Finding(finding) => {
            Failure::verification(format!("does not hold: {finding}")).maybe_hint(finding.hint)
        }
        AuditError::Newer(error) => Failure::needs_newer(error),
        AuditError::User { message, hint } => Failure::user(message).hint(hint),
        AuditError::Unexpected(message) => Failure::unexpected(message),
        AuditError::Unfinished { message, hint } => Failure::unexpected(message).hint(hint),
        AuditError::Client(error) => error.into(),
    }
}

fn write_report(path: &Path, shown: &impl Serialize) -> Result<(), Failure> {
    let mut json = serde_json::to_string_pretty(shown).map_err(no_json)?;
    json.push('\n');
    std::fs::write(path, json).map_err(|error| Failure::file("write the report", path, &error))
}

fn text(report: &AuditReport) -> String {
    // A forger's own ledger has matching hashes, too.
    let verdict = match report.signatures.by_policy.is_empty() {
        true => "the hashes match, but no trusted key has confirmed that this is your ledger",
        false => "valid: the audit found no fault",
    };
    let mut lines = vec![verdict.to_owned()];
    let mut line = |name: &str, value: String| lines.push(format!("{name:<11} {value}"));
    if let Some(origin) = &report.origin {
        line("ledger", show_origin(origin));
    }
    let removed =
        (report.erased > 0).then(|| format!(", {} puts whose values are gone", report.erased));
    let removed = removed.unwrap_or_default();
    line(
        "entries",
        if report.values + report.erased == 0 && report.tree_size > report.system_entries {
            format!("{}, including {} system entries", report.tree_size, report.system_entries)
        } else {
            format!(
                "{}, including {} puts or deletes (hashes match){removed} and {} system entries",
                report.tree_size, report.values, report.system_entries
            )
        },
    );
    if report.lost > 0 {
        let values = counted(report.lost, "value");
        line("lost", format!("{values}: the ledger records a loss, and no order to erase"));
    }
    if report.erasures > 0 && (report.lost == 0 || report.erased > report.lost) {
        let (values, erasures) =
            (counted(report.erased - report.lost, "value"), counted(report.erasures, "erasure"));
        let gone = match (report.erased, report.values) {
            (0, 0) => "values were not counted".to_owned(),
            _ => format!("{values}, each under a recorded erasure"),
        };
        line("erased", format!("{gone}; the audit checked {erasures}"));
    }
    line("root hash", report.root_hash.clone());
    match report.files {
        0 => line("read", format!("{} bytes", report.bytes)),
        files => line("read", format!("{} bytes in {files} files", report.bytes)),
    }
    for (count, how) in [
        (report.index_states_computed, "computed again from the values"),
        (report.index_states_counted, "counted; tags were not checked"),
        (report.index_states_erased, "computed only in part: values were erased since"),
    ] {
        if count > 0 {
            line("searches", format!("{} {how}", counted(count, "index state")));
        }
    }
    if report.agreed_heads > 0 {
        line(
            "agreed",
            format!("{} root hashes that the nodes recorded match", report.agreed_heads),
        );
    }
    if let Some(size) = report.checkpoint_size {
        line("checkpoint", format!("tree size {size}"));
    }
    if let Some(size) = report.pinned_size {
        line("grown from", format!("the checkpoint you gave, tree size {size}"));
    }
    if let Some(size) = report.last_signed_size {
        line("last signed", format!("tree size {size}"));
    }
    let signatures = &report.signatures;
    for (name, keys, remark) in [
        ("signed by", &signatures.by_policy, ""),
        (
            "and by",
            &signatures.by_announced,
            " (valid too, but your vkey or policy does not require it)",
        ),
        ("unknown", &signatures.by_unknown, " (not checked: these keys are not known here)"),
    ] {
        if !keys.is_empty() {
            line(name, format!("{}{remark}", keys.join(", ")));
        }
    }
    lines.join("\n")
}
