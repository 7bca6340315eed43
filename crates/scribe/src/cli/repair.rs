//! `scribe repair`: checks or repairs the data of a stopped node.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use scribe_proof::{SigningKey, TreeSize};
use serde::Serialize;

use super::args::{DirectoryArgs, OutputArgs, expect_no_member};
use super::common::erasure::later;
use super::common::files::{read_checkpoint, read_first_key};
use super::common::owners::{confirm, read_owner_keys, warn_of_dropped};
use super::common::serving::node::{node_options, start_failure};
use super::common::survivor::compare_with_sources;
use super::logging::start_logging;
use super::output::{Failure, Output, ProgressUnit, progress, say, show_in};
use super::settings::Config;
use crate::node::options::{NodeOptions, StartError};
use crate::node::repair::{
    Repair, RepairOutcome, TrustError, Trusted, recover, repair, trust_checkpoint,
};
use crate::node::restore::listed::keep_for_start;
use crate::node::survivor::{SurvivorLog, has_signer_list};
use crate::store::error::StoreError;
use crate::world::blocking;

/// Check or repair the data of a stopped node
///
/// A node recovers from a crash or power failure automatically. Use this command if data on disk is corrupted, or after
/// restoring data or keys from a backup. --check changes only what a normal start would repair. Before you use
/// --accept-loss, copy the data directory.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: check that no acknowledged entry is missing or damaged
  $ scribe repair --data-dir ./scribe-data --check

Example: after losing a majority or restoring the archive, continue under the same vkey
  $ scribe repair --new-keys --owner-key owner.key --data-dir ./scribe-data --key-dir ./new-keys

Example: after restoring keys and data, resume signing from the largest client checkpoint
  $ scribe repair --trust-checkpoint newest.txt --data-dir ./scribe-data --key-dir ./scribe-keys

Example: after restoring a backup of 4000 entries, reapply later erasures, holds and rules
  $ scribe repair --erasures erasures.jsonl --below 4000 --data-dir ./scribe-data")]
#[command(group(clap::ArgGroup::new("action").required(true)
    .args(["check", "rebuild_index", "accept_loss", "trust_checkpoint", "new_keys", "erasures"])))]
pub(crate) struct Arguments {
    /// Check all frames, hashes and commitments, the tree and the index; report the first damage and exit with code 3
    #[arg(long)]
    check: bool,
    /// Rebuild the key index from the ledger; no data can be lost
    #[arg(long)]
    rebuild_index: bool,
    /// Truncate the log before its first damaged frame. All later entries are permanently lost, even acknowledged ones
    #[arg(long)]
    accept_loss: bool,
    /// After restoring keys, record this checkpoint as the last one signed. Use the largest that any client has, or
    /// `none` if the keys never signed. Exits with code 3 if entries are missing from the data or its history diverges
    #[arg(long, value_name = "FILE")]
    trust_checkpoint: Option<PathBuf>,
    /// Continue the ledger with the keys in --key-dir (generated if missing) instead of its original keys. Without
    /// --owner-key, verifying clients will then see it as a different ledger
    #[arg(long)]
    new_keys: bool,
    /// With --new-keys, the file with the private owner key, or - for stdin; can be repeated. The ledger keeps its name,
    /// and verifiers keep their keys. The data may be those of a stopped member, which becomes the only one
    #[arg(long, value_name = "FILE", requires = "new_keys")]
    owner_key: Vec<PathBuf>,
    /// With --new-keys, go on although the key of a current owner is missing
    #[arg(long, requires = "new_keys")]
    yes: bool,
    /// At the next start, before retention runs, reapply the erasures, holds and retention rules recorded after this
    /// copy of the ledger was taken. Create the file with `scribe erasure list --out`
    #[arg(long, value_name = "FILE", requires = "below")]
    erasures: Option<PathBuf>,
    /// With --erasures, the size of the copy when it was taken; entries appended to it since then are kept
    #[arg(long, value_name = "SIZE", requires = "erasures")]
    below: Option<u64>,
    /// With --erasures, the name of the ledger that wrote the file [default: the name of the key in --key-dir]
    #[arg(long, value_name = "ORIGIN", requires = "erasures")]
    of: Option<String>,
    #[command(flatten)]
    directory: DirectoryArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Serialize)]
struct Repaired {
    healthy: bool,
    summary: String,
    damage: Vec<String>,
}

/// # Errors
/// Damage that is left (exit 3), a directory in use, or damage that cannot be repaired.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let config = arguments.directory.load()?;
    start_logging(&config)?;
    let action = match (arguments.check, arguments.rebuild_index) {
        (true, _) => Repair::Check,
        (_, true) => Repair::RebuildIndex,
        _ => Repair::AcceptLoss,
    };
    if arguments.accept_loss {
        // A majority may have counted this node's copy of the entries: a member must not return without them.
        expect_no_member(
            &config,
            "stop it permanently and let a new node take its place: `scribe cluster replace`",
        )?;
    }
    if arguments.new_keys {
        expect_no_member(
            &config,
            "if a majority is lost, name an empty --key-dir, and add --owner-key",
        )?;
    }
    if arguments.erasures.is_some() {
        expect_no_member(
            &config,
            "repeat the list before `scribe cluster init`, or with `scribe erase --again` while the cluster runs",
        )?;
    }
    let never_signed = arguments.trust_checkpoint.as_deref() == Some(Path::new("none"));
    if !never_signed && !config.data_dir.is_dir() {
        return Err(Failure::user(format!("no data directory `{}`", config.data_dir.display()))
            .hint("--data-dir names it"));
    }
    let options = node_options(&config)?;
    if let Some((path, below)) = arguments.erasures.as_deref().zip(arguments.below) {
        let (list, size) = (later::read(path)?, TreeSize::new(below));
        if list.origin.is_some() {
            let origin = arguments.of.clone().map_or_else(|| origin_of(&config.key_dir), Ok)?;
            later::expect_of(&list, &origin, later::NAME_IT)?;
        }
        let kept = blocking::run(move || keep_for_start(&options, &list, size));
        let owed = kept.await.map_err(stopped)?.map_err(later::refused)?;
        later::warn_of(&owed);
        let summary = format!("the next start repeats {}", later::describe(&owed));
        return show(&arguments, RepairOutcome { summary, damage: Vec::new() });
    }
    if arguments.new_keys {
        return continue_under_new_keys(&arguments, &config, options).await;
    }
    if let Some(path) = &arguments.trust_checkpoint {
        config.expect_keys()?;
        let note = match never_signed {
            true => None,
            false => Some(read_checkpoint(path)?.1),
        };
        let done = blocking::run(move || {
            trust_checkpoint(&options, note.as_deref().map_or(Trusted::Nothing, Trusted::Note))
        })
        .await
        .map_err(stopped)?;
        return match done {
            Ok(outcome) => show(&arguments, outcome),
            Err(TrustError::Refused(rule)) => Err(Failure::verification(rule).hint(
                "nothing was changed, and nothing is signed. Use a newer copy of the data, or continue under new keys: \
                 scribe repair --new-keys, with an empty --key-dir (docs/keys.md, Directories that were restored)",
            )),
            Err(TrustError::Start(error)) => Err(refused(&error)),
        };
    }
    let report = blocking::run(move || {
        let bar = progress(None, ProgressUnit::Bytes);
        let report = repair(&options, action, &mut show_in(&bar));
        bar.finish_and_clear();
        report
    })
    .await
    .map_err(stopped)?
    .map_err(|error| refused(&error))?;
    let check = action == Repair::Check;
    show(&arguments, report).map_err(|failure| match check {
        true => failure
            .hint("docs/troubleshooting.md says what each kind of damage means, and what to do"),
        false => failure,
    })
}

fn stopped(error: impl std::fmt::Display) -> Failure {
    Failure::unexpected(format!("the repair stopped: {error}"))
}

async fn continue_under_new_keys(
    arguments: &Arguments,
    config: &Config,
    options: NodeOptions,
) -> Result<(), Failure> {
    let owners = read_owner_keys(&arguments.owner_key)?;
    // The data does not record the ledger's name, so only a name that is generated now is known to be new.
    let may_keep_name = config.origin.is_some() || config.expect_keys().is_ok();
    let is_owned = !owners.is_empty();
    if is_owned {
        expect_recoverable(arguments, config, options.clone(), &owners).await?;
    } else if !arguments.yes {
        let options = options.clone();
        if blocking::run(move || has_signer_list(&options)).await.map_err(stopped)? {
            return Err(Failure::user(
                "this ledger has an owner key, without which verifiers take it for another ledger",
            )
            .hint("nothing was changed; add --owner-key. If that key is lost, add --yes"));
        }
    }
    let done = blocking::run(move || recover(&options, &owners));
    let (outcome, size, has_rules) =
        done.await.map_err(stopped)?.map_err(|error| refused(&error))?;
    later::warn_of_missing(size.get());
    if may_keep_name && !is_owned {
        later::warn_of_kept_name(read_first_key(&config.key_dir)?.name());
    }
    if is_owned {
        say(
            "note: the new list names one node. A policy that requires more rejects the ledger until the cluster has grown and \
             you have run `scribe policy sign`; the vkey verifies it now",
        );
    }
    if has_rules {
        say(later::STOPPED_RULES);
    }
    show(arguments, outcome)
}

/// Checks, before anything changes, that the keys are the owners', and that neither archive nor witness knows more.
async fn expect_recoverable(
    arguments: &Arguments,
    config: &Config,
    options: NodeOptions,
    owners: &[SigningKey],
) -> Result<(), Failure> {
    let origin = owners[0].name().to_owned();
    if let Some(other) = config.origin.as_ref().filter(|other| **other != origin) {
        return Err(Failure::user(format!(
            "the owner key is of {origin}, but `origin` is {other}"
        ))
        .hint("a ledger keeps its owner's name: remove the setting"));
    }
    let opened = blocking::run(move || {
        SurvivorLog::without_keys(&options, &origin).map(|log| (log.owner_keys(), Arc::new(log)))
    });
    let (current, log) = opened.await.map_err(stopped)?.map_err(|error| refused(&error))?;
    let (compared, has_peers) = (compare_with_sources(config, &log).await, log.has_peers());
    blocking::run(move || drop(log)).await.map_err(stopped)?;
    compared.map_err(|failure| {
        Failure { hints: Vec::new(), ..failure }.hint(
            "nothing was changed. Use a survivor with a later log, or `scribe restore` into an empty directory. If the \
             archive is lost, remove the setting `archive`; if a witness knows more than any copy, leave out --owner-key",
        )
    })?;
    if warn_of_dropped(&current.map_err(stopped)?, owners) && !arguments.yes {
        confirm("Recover with these keys?")?;
    }
    if has_peers {
        say(
            "keep the other members from starting again: a majority of them would acknowledge writes that this ledger lacks",
        );
    }
    Ok(())
}

/// The data do not have the ledger's name: only its key does.
fn origin_of(key_dir: &Path) -> Result<String, Failure> {
    let key = read_first_key(key_dir).map_err(|it| it.hint(later::NAME_IT))?;
    Ok(key.name().to_owned())
}

fn refused(error: &StartError) -> Failure {
    match error {
        // The directory cannot be opened. The message has its own hint.
        StartError::Store(StoreError::Damaged { .. }) => Failure::verification(error.to_string()),
        _ => start_failure(error),
    }
}

fn show(arguments: &Arguments, report: RepairOutcome) -> Result<(), Failure> {
    let healthy = report.damage.is_empty();
    let shown = Repaired { healthy, summary: report.summary, damage: report.damage };
    Output::new(arguments.output.output).print(&shown.summary, &shown)?;
    if healthy {
        return Ok(());
    }
    for place in &shown.damage {
        say(format_args!("damaged: {place}"));
    }
    Err(Failure::verification(format!("{} damaged places are left", shown.damage.len())))
}
