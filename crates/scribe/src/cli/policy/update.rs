//! `scribe policy update`: takes proved changes of a ledger's nodes and key into a policy.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use scribe_client::wire::LedgerInfo;
use scribe_client::wire::bytes::from_base64;
use scribe_client::{Client, FilePin, PinStore as _};
use scribe_proof::policy_update::{self, Announced, PolicyChange, PolicyUpdate};
use scribe_proof::{
    Hash, LeafIndex, Policy, PolicyError, PolicyUpdateError, Rotation, SignedCheckpoint,
    VerifierKey,
};
use serde::Serialize;

use crate::cli::args::ClientArgs;
use crate::cli::common::files::read_checkpoint;
use crate::cli::common::verifying::trust::{read_policy, with_all_voters};
use crate::cli::output::{Failure, is_accepted, say, shell_word, show_time};
use crate::observers::monitor::proof::{Consistency, consistent};

/// Most announcements that are fetched. A policy has capacity for no more.
const ANNOUNCED_MAX: usize = scribe_proof::policy::POLICY_MEMBERS_MAX;

/// Update a policy with new nodes and a new ledger key
///
/// A policy that names an owner follows that owner's lists, and needs no update. The command then only writes the
/// current list into it, so that it rejects former signers, and with them older files.
///
/// For any other policy, the newest checkpoint must satisfy both the old and the new policy, and extend the checkpoint given by --pin. A new
/// node or ledger key is accepted only with proof that it was announced in the ledger. If the old key no longer signs,
/// it must have signed that announcement. Nodes are removed only with --remove, because a server could otherwise shrink
/// the majority. External witnesses, groups and comments are preserved.
///
/// Review the printed changes before you accept them: an announced node may be dishonest or no longer a member. The
/// update is rejected if the new nodes alone would form a majority. Keep the old policy to verify older receipts; if
/// --out would overwrite it, the command saves a copy first.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe policy update --policy ledger.policy --out new.policy --pin pinned.txt --remove node-2")]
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
    /// Name of a node in the policy to remove, such as node-2; can be repeated
    #[arg(long, value_name = "NAME")]
    remove: Vec<String>,
    /// Accept the changes without asking
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
struct Updated<'a> {
    changes: Vec<String>,
    left_out: Vec<String>,
    tree_size: u64,
    file: &'a Path,
}

/// # Errors
/// Exit 3 if a signature or proof fails, exit 1 if the policy cannot be updated or the user says no.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let (old_text, old) = read_policy(&arguments.policy)?;
    let client = arguments.client.connect()?;
    let ledger = with_all_voters(&client).await?;
    let newest = client.checkpoint_for(&old).await?;
    if let Some(path) = &arguments.pin {
        check_pin(&client, &read_checkpoint(path)?.0, &newest).await?;
    }
    let size = newest.checkpoint().size.get();
    let (text, (changes, left_out)) = match old.owner_keys().next() {
        Some(_) => from_list(&arguments, (&old_text, &old), &newest)?,
        None => from_entries(&arguments, &client, &ledger, (&old_text, &old), &newest).await?,
    };
    for line in &left_out {
        say(format_args!("left out: {line}"));
    }
    for line in &changes {
        say(line);
    }
    for name in former_voters(&ledger, &text) {
        let flag = format!("--remove {}", shell_word(&name));
        say(format_args!(
            "warning: this node says that {} is no voter. It stays in the policy and cannot cosign, so proofs fail \
             sooner if a node is down\nhint: if that is true, add {flag}",
            scribe_proof::readable::line(&name)
        ));
    }
    if changes.is_empty() {
        say("nothing to change");
    } else if !arguments.yes {
        confirm()?;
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
    let updated = Updated { changes, left_out, tree_size: size, file: &arguments.out };
    let output = arguments.client.output();
    if output.is_json() {
        return output.print("", &updated);
    }
    say(format_args!("written to {}", arguments.out.display()));
    Ok(())
}

/// A policy's new text, with the changes and what was left out.
type Update = (String, (Vec<String>, Vec<String>));

/// Writes the keys and the serial of the checkpoint's list into a policy that follows it.
fn from_list(
    arguments: &Arguments,
    (old_text, old): (&str, &Policy),
    newest: &SignedCheckpoint,
) -> Result<Update, Failure> {
    if !arguments.remove.is_empty() {
        return Err(Failure::user("--remove does not apply: this policy follows its owner's list")
            .hint("the owner runs `scribe policy sign`"));
    }
    let report = old.evaluate(newest).map_err(|error| {
        Failure::verification(format!("the newest checkpoint does not satisfy the policy: {error}"))
            .hint("if the nodes have changed, the owner runs `scribe policy sign`")
    })?;
    // An owner whose lowest serial is higher keeps it.
    let raised = |line: &str| match line.rsplit_once(' ').filter(|_| line.starts_with('#')) {
        Some((owner, lowest)) => {
            format!("{owner} {}\n", report.serial.max(lowest.parse().unwrap_or(0)))
        }
        None => format!("{line}\n"),
    };
    let before = old.to_text();
    let after: String = old.in_force(newest, &report).to_text().lines().map(raised).collect();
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
    Ok((text, (changes, Vec::new())))
}

/// Takes the keys that the ledger proves to have announced.
async fn from_entries(
    arguments: &Arguments,
    client: &Client,
    ledger: &LedgerInfo,
    (old_text, old): (&str, &Policy),
    newest: &SignedCheckpoint,
) -> Result<Update, Failure> {
    // Checked before the downloads: a server that cannot sign must not cause them.
    let is_retired = match old.evaluate(newest) {
        Ok(_) => false,
        Err(PolicyError::NotSigned { .. }) if has_replaced_key(ledger, old) => true,
        Err(error) => return Err(failed(PolicyUpdateError::OldNotSatisfied(error))),
    };
    let size = newest.checkpoint().size.get();
    if let Some(late) = ledger.announcements.iter().find(|key| key.index >= size)
        && !arguments.remove.is_empty()
    {
        return Err(Failure::unexpected(format!(
            "nothing was written: no checkpoint covers entry {} yet, so the policy would lose a node and lack the new one",
            late.index
        ))
        .hint("rerun the command"));
    }
    let announced = fetch(client, ledger, old, newest).await?;
    let (text, rotated) = match is_retired {
        true => policy_update::follow_rotations(old_text, newest, &announced)
            .map(|followed| (followed.text, followed.changes))
            .map_err(|error| match error {
                // It still has the old nodes.
                PolicyUpdateError::NewNotSatisfied(error) => {
                    failed(PolicyUpdateError::OldNotSatisfied(error))
                }
                error => failed(error),
            })?,
        false => (old_text.to_owned(), Vec::new()),
    };
    let remove: Vec<&str> = arguments.remove.iter().map(String::as_str).collect();
    let mut update = policy_update::update(&text, newest, &announced, &remove).map_err(failed)?;
    update.changes.splice(..0, rotated);
    let described = describe(&update);
    Ok((update.text, described))
}

/// Whether a key of the policy has signed a rotation. That the ledger contains it is proved later.
fn has_replaced_key(ledger: &LedgerInfo, policy: &Policy) -> bool {
    let mut rotations = ledger.rotations.iter().filter_map(|note| Rotation::parse(note).ok());
    rotations.any(|rotation| policy.log_keys().any(|key| key == rotation.old()))
}

/// Older receipts and evidence files may verify only under the old policy. An earlier copy of this name stays.
fn keep(copy: &Path, old_text: &str) -> Result<(), Failure> {
    if !copy.exists() {
        FilePin::new(copy).store(old_text).map_err(|error| Failure::file("write", copy, &error))?;
    }
    say(format_args!("the old policy is in {}: keep it for older receipts", copy.display()));
    Ok(())
}

/// The ledger's own nodes that a policy names, and that the node does not list as voters.
fn former_voters(ledger: &LedgerInfo, policy: &str) -> Vec<String> {
    let (Ok(policy), Ok(current)) = (Policy::parse(policy), Policy::parse(&ledger.policy)) else {
        return Vec::new();
    };
    let of_nodes = format!("{}/node/", ledger.origin);
    let is_former = |key: &VerifierKey| {
        key.name().starts_with(&of_nodes) && current.witness_keys().all(|(_, voter)| voter != key)
    };
    policy.witness_keys().filter(|(_, key)| is_former(key)).map(|(name, _)| name.into()).collect()
}

/// A failed signature or proof is exit 3, an impossible request exit 1.
fn failed(error: PolicyUpdateError) -> Failure {
    if let PolicyUpdateError::OldNotSatisfied(PolicyError::QuorumNotMet { .. }) = error {
        let mut failure = Failure::missing_cosignature(error);
        // Its last hint recommends this command.
        failure.hints.pop();
        return failure.hint(
            "if half of the policy's nodes or more were replaced, the policy is out of date, and too few are left to vouch for \
             the new ones. Get the new \
             policy from the operator, by a way that you trust. `scribe audit --checkpoint` then shows that no entry has changed",
        );
    }
    let failure = match &error {
        PolicyUpdateError::Shape { .. }
        | PolicyUpdateError::UnknownNode { .. }
        | PolicyUpdateError::NoNodeLeft
        | PolicyUpdateError::Old(_)
        | PolicyUpdateError::New(_) => Failure::user(&error),
        _ => Failure::verification(&error),
    };
    match error {
        PolicyUpdateError::Shape { .. } => failure.hint("change this policy by hand"),
        PolicyUpdateError::OldNotSatisfied(_) => failure.hint(
            "no key of this policy vouches for the ledger's key, as after a restore with new keys. Ask the operator why, \
             and get the new policy over a connection you trust: `scribe policy show`",
        ),
        PolicyUpdateError::NewMajority { .. } => failure.hint(
            "a server can offer the keys of removed nodes, which stay announced. If these nodes are members, get the new \
             policy with `scribe policy show`, and compare it with another user's",
        ),
        PolicyUpdateError::NewNotSatisfied(_) => failure.hint(
            "try again when all nodes run: only running nodes cosign a checkpoint",
        ),
        _ => failure,
    }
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

/// Fetches the entries that announce keys missing from the policy, with their proofs. Checks nothing.
async fn fetch(
    client: &Client,
    ledger: &LedgerInfo,
    old: &Policy,
    newest: &SignedCheckpoint,
) -> Result<Vec<Announced>, Failure> {
    let size = newest.checkpoint().size;
    let mut indexes = Vec::new();
    for note in &ledger.rotations {
        let rotation = Rotation::parse(note).map_err(|error| {
            Failure::verification(format!("a rotation the node shows is refused: {error}"))
        })?;
        indexes.push(rotation.index());
    }
    for announced in &ledger.announcements {
        let known = VerifierKey::parse(&announced.verifier_key)
            .is_ok_and(|key| old.witness_keys().any(|(_, known)| *known == key));
        if !known {
            indexes.push(LeafIndex::new(announced.index));
        }
    }
    if indexes.len() > ANNOUNCED_MAX {
        return Err(Failure::verification(format!(
            "the node names {} entries that announce keys, a policy has room for {ANNOUNCED_MAX}",
            indexes.len()
        )));
    }
    let mut announced = Vec::with_capacity(indexes.len());
    for index in indexes {
        if !size.contains(index) {
            say(format_args!("left out: entry {index}, which no checkpoint covers yet"));
            continue;
        }
        let entry = client.entry(index.get()).raw().send().await?;
        let proof = client.inclusion(index, size).await?;
        let leaf = entry.leaf_base64.unwrap_or_default();
        let leaf = from_base64("leaf", &leaf).map_err(|error| {
            Failure::verification(format!("the node's entry {index} is refused: {error}"))
        })?;
        announced.push(Announced {
            leaf,
            index,
            proof: proof.hashes.into_iter().map(Hash::from).collect(),
        });
    }
    Ok(announced)
}

fn describe(update: &PolicyUpdate) -> (Vec<String>, Vec<String>) {
    let change = |change: &PolicyChange| match change {
        PolicyChange::LedgerKey { old, new, index } => {
            format!("the ledger's key {old} is replaced by {new} (entry {index})")
        }
        PolicyChange::NodeAdded { name, key, index, timestamp_ms } => format!(
            "+ {name} {key}, announced {} (entry {index}); NOT proved to be a member today: compare with `scribe cluster status`",
            show_time(*timestamp_ms)
        ),
        PolicyChange::NodeRemoved { name } => format!("- {name}"),
        PolicyChange::Threshold { old, new, of } => {
            format!("{new} of {of} nodes must cosign, {old} before")
        }
        other => format!("{other:?}"),
    };
    let left_out = |(key, why): &(VerifierKey, &'static str)| format!("{key}: {why}");
    (update.changes.iter().map(change).collect(), update.left_out.iter().map(left_out).collect())
}

fn confirm() -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::user(
            "cannot ask whether to accept these changes: stdin is no terminal",
        )
        .hint("--yes accepts them"));
    }
    match is_accepted("accept these changes?", io::stdin().lock()) {
        true => Ok(()),
        false => Err(Failure::user("the policy was left as it is")),
    }
}
