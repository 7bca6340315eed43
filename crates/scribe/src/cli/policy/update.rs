//! `scribe policy update`: writes the owner's current signer list into a policy.

use std::path::{Path, PathBuf};

use scribe_client::{Client, FilePin, PinStore as _};
use scribe_proof::{Policy, SignedCheckpoint};
use serde::Serialize;

use crate::cli::args::ClientArgs;
use crate::cli::common::files::read_checkpoint;
use crate::cli::common::owners::{confirm, with_recovery};
use crate::cli::common::verifying::trust::read_policy;
use crate::cli::output::{Failure, say};
use crate::observers::monitor::proof::{Consistency, consistent};

/// Write the owner's current signer list into a policy, so that it rejects former signers
///
/// A policy follows the lists of its owner without any update. Use this command after a disk was stolen: the new policy
/// accepts no earlier list. It also rejects older files, so keep the old one; if --out would overwrite it, the command
/// saves a copy first. External witnesses, groups and comments are preserved.
///
/// A list never lowers a policy's threshold. To accept a smaller cluster, use this command: it shows the lower
/// threshold, asks, and writes the majority of the list.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe policy update --policy ledger.policy --out new.policy --pin pinned.txt")]
pub(crate) struct Arguments {
    /// File with the policy that you currently trust
    #[arg(long, value_name = "FILE")]
    policy: PathBuf,
    /// File for the new policy; can be the same file
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// File with a checkpoint that you saved earlier; the newest checkpoint must extend it
    #[arg(long, value_name = "FILE")]
    pin: Option<PathBuf>,
    /// Accept the changes without asking
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
struct Updated<'a> {
    changes: Vec<String>,
    tree_size: u64,
    file: &'a Path,
}

/// # Errors
/// Exit 3 if a signature or proof fails, exit 1 if the policy has no owner or the user says no.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let (old_text, old) = read_policy(&arguments.policy)?;
    if old.owner_keys().next().is_none() {
        return Err(Failure::user("this policy names no owner, so no key vouches for other signers")
            .hint("add the line `# scribe-owner VKEY 0`, with the owner's vkey from a source that you trust"));
    }
    let client = arguments.client.connect()?;
    let newest = client.checkpoint_for(&old).await?;
    let (new, serial) = old.updated_by(&newest).map_err(|error| {
        Failure::verification(format!("the newest checkpoint does not satisfy the policy: {error}"))
            .hint("if the nodes have changed, the owner runs `scribe policy sign`")
    })?;
    if let Some(path) = &arguments.pin {
        let pinned = read_checkpoint(path)?.0;
        if let Err(failure) = check_pin(&client, &pinned, &newest).await {
            // The old policy may reject the list that states the recovery.
            return Err(with_recovery(failure, &client, &new, &pinned).await);
        }
    }
    let size = newest.checkpoint().size.get();
    if serial == 0 {
        say(
            "note: the checkpoint carries no list of this policy's owner, who runs `scribe policy sign` after each change",
        );
    }
    let (text, changes) = rewritten(&old_text, &old, &new, serial);
    changes.iter().for_each(say);
    if let Some((before, after)) = old.node_threshold().zip(new.node_threshold())
        && after < before
    {
        say(format_args!(
            "warning: this lowers the number of nodes that must cosign from {before} to {after}. If the cluster will grow \
             again, keep your policy and wait"
        ));
    }
    if changes.is_empty() {
        say("nothing to change");
    } else if !arguments.yes {
        confirm("Accept these changes?")?;
    }
    let file_of = |path: &Path| path.canonicalize().ok().filter(|path| path.is_file());
    if !changes.is_empty()
        && file_of(&arguments.out).is_some_and(|out| Some(out) == file_of(&arguments.policy))
    {
        let mut copy = arguments.out.clone().into_os_string();
        copy.push(format!(".before-{size}"));
        keep(Path::new(&copy), &old_text)?;
    }
    match crate::world::files::is_stream(&arguments.out) {
        true => std::fs::write(&arguments.out, &text),
        false => FilePin::new(&arguments.out).store(&text),
    }
    .map_err(|error| Failure::file("write", &arguments.out, &error))?;
    let updated = Updated { changes, tree_size: size, file: &arguments.out };
    let output = arguments.client.output();
    if output.is_json() {
        return output.print("", &updated);
    }
    say(format_args!("written to {}", arguments.out.display()));
    Ok(())
}

/// The text of the `new` policy with the list's serial and the old comments, and the lines that differ from the `old` one.
fn rewritten(old_text: &str, old: &Policy, new: &Policy, serial: u64) -> (String, Vec<String>) {
    // An owner whose lowest serial is higher keeps it.
    let raised = |line: &str| match line.rsplit_once(' ').filter(|_| line.starts_with('#')) {
        Some((owner, lowest)) => {
            format!("{owner} {}\n", serial.max(lowest.parse().unwrap_or(0)))
        }
        None => format!("{line}\n"),
    };
    let before = old.to_text();
    let after: String = new.to_text().lines().map(raised).collect();
    let only_in = |sign: char, these: &str, others: &str| -> Vec<String> {
        let lines = these.lines().filter(|line| others.lines().all(|other| other != *line));
        lines.map(|line| format!("{sign} {line}")).collect()
    };
    let changes = [only_in('-', &before, &after), only_in('+', &after, &before)].concat();
    let is_remark = |line: &&str| {
        line.trim_start().starts_with('#') && line.split_whitespace().nth(1) != Some("scribe-owner")
    };
    let remarks = old_text.lines().filter(is_remark).map(|line| format!("{line}\n"));
    let text = match changes.is_empty() {
        true => old_text.to_owned(),
        false => remarks.chain([after]).collect(),
    };
    (text, changes)
}

/// Older receipts and evidence files may verify only under the old policy. An earlier copy of this name stays.
fn keep(copy: &Path, old_text: &str) -> Result<(), Failure> {
    if !copy.exists() {
        FilePin::new(copy).store(old_text).map_err(|error| Failure::file("write", copy, &error))?;
    }
    say(format_args!("the old policy is in {}: keep it for older receipts", copy.display()));
    Ok(())
}

async fn check_pin(
    client: &Client,
    pinned: &SignedCheckpoint,
    newest: &SignedCheckpoint,
) -> Result<(), Failure> {
    let (old, new) = (pinned.checkpoint(), newest.checkpoint());
    if old.origin != new.origin {
        return Err(Failure::verification(format!(
            "the node's checkpoint is of {}, the pinned one of {}",
            new.origin, old.origin
        )));
    }
    if old.size > new.size {
        return Err(Failure::verification(format!(
            "the node's newest checkpoint has {} entries, the pinned one {}: entries are missing, or the node holds newer \
             ones back",
            new.size, old.size
        )));
    }
    match consistent(&[client], pinned, newest).await {
        Consistency::Proved => Ok(()),
        Consistency::Refuted { reason, .. } => Err(Failure::verification(format!(
            "the node's checkpoint does not extend the pinned one: {reason}"
        ))
        .hint("keep both: together they show that history was rewritten")),
        Consistency::Wrong(reason) | Consistency::Refused(reason) => Err(Failure::verification(
            format!("nothing shows that the node's checkpoint extends the pinned one: {reason}"),
        )
        .hint("ask another node, or over https: an answer may have been changed on its way")),
        Consistency::Unknown(reason) => Err(Failure::unexpected(reason)),
    }
}
