//! `scribe policy sign`: the owner names the ledger's current keys.

use std::cmp::Ordering;
use std::path::PathBuf;

use scribe_client::wire::SignersRequest;
use scribe_proof::VerifierKey;
use scribe_proof::signer_list::{LedgerSigners, SignerEntry, SignerList};

use crate::cli::args::ClientArgs;
use crate::cli::common::owners::{confirm, keys_of, read_owner_keys, warn_of_dropped};
use crate::cli::common::verifying::trust::with_all_voters;
use crate::cli::output::{Failure, say};
use crate::world::World;

/// Sign the list of the ledger's current key and nodes with the owner key
///
/// Run this on your workstation after you add, remove or replace a node, or rotate the ledger key. Any token will do.
/// Every checkpoint then carries the list, so verifiers with the owner's vkey, or with a policy that names it, need no
/// update, unless their policy requires more nodes than the list's majority. The private key is not sent.
///
/// The keys are the node's word. Compare each new one with the log of its node before you sign: a dishonest member could
/// otherwise appoint its own majority. The first list raises the ledger's format level to 8.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe policy sign --owner-key owner.key

Example: give an existing ledger an owner key that no member holds
  $ scribe keygen --origin example.com/ledger --out owner.key
  $ scribe policy sign --owner-key owner.key --owner-key scribe-keys/ledger.key")]
pub(crate) struct Arguments {
    /// File with the private owner key, or - for stdin; can be given up to four times
    #[arg(long, value_name = "FILE", required = true)]
    owner_key: Vec<PathBuf>,
    /// Sign without asking
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// # Errors
/// A key cannot be used, the user says no, or the ledger refuses the list (exit 1).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let owners = read_owner_keys(&arguments.owner_key)?;
    let client = arguments.client.connect()?;
    let ledger = with_all_voters(&client).await?;
    if let Some(key) = owners.iter().find(|key| key.name() != ledger.origin) {
        let (name, origin) = (key.name(), &ledger.origin);
        return Err(Failure::user(format!(
            "the owner key is of {name}, but the ledger is {origin:?}"
        ))
        .hint("check --server and --owner-key"));
    }
    let malformed = Failure::caused("the node's signer list is malformed");
    let current = ledger.signer_list.as_deref().map(SignerList::parse).transpose();
    let current = current.map_err(malformed)?;
    let current = current.as_ref().map(SignerList::signers);
    let keys = keys_of(&ledger).ok_or_else(|| Failure::unexpected("the node names no keys"))?;
    let entry = SignerEntry::sign(current, keys, None, World::real().now_ms() / 1_000, &owners);
    let entry = entry.map_err(|error| Failure::user(format!("cannot sign: {error}")))?;
    let owner_keys = Vec::from_iter(entry.owners().iter().map(VerifierKey::to_text));
    let (before, after) = (current.map_or_else(Vec::new, lines), lines(entry.signers()));
    let output = arguments.client.output();
    if before == after && owner_keys == ledger.owner_keys {
        return output.print("the list is up to date", &serde_json::json!({ "signed": false }));
    }
    for (sign, these, others) in [('-', &before, &after), ('+', &after, &before)] {
        for line in these.iter().filter(|line| !others.contains(line)) {
            say(format_args!("{sign} {line}"));
        }
    }
    if let Some(recovery) = entry.signers().recovery {
        say(format_args!("  recovered at {} entries", recovery.size));
    }
    if let Some([(id, _)]) = current.map(|list| &list.nodes[..])
        && entry.signers().nodes.len() > 1
    {
        say(format_args!(
            "warning: node {id} was the only listed node, so its keys alone satisfy a policy that was saved or updated in that time\n\
             hint: replace that node, and destroy its key directory"
        ));
    }
    let listed = entry.signers().nodes.len();
    if let Some(warning) =
        current.and_then(|list| smaller_majority_warning(list.nodes.len(), listed))
    {
        say(warning);
    }
    warn_of_dropped(&ledger.owner_keys, &owners);
    if !arguments.yes {
        confirm("Compare each new key with the log of its node. Sign?")?;
    }
    client.list_signers(&SignersRequest { list: entry.list().to_text(), owner_keys }).await?;
    let serial = entry.signers().serial;
    let signed = serde_json::json!({ "signed": true, "serial": serial });
    output.print(format_args!("checkpoints now carry the list {serial}"), &signed)
}

/// A list never lowers a threshold, so the verifiers' policies then tolerate fewer failures, or reject the ledger.
fn smaller_majority_warning(listed_before: usize, listed: usize) -> Option<String> {
    let (before, after) = (listed_before / 2 + 1, listed / 2 + 1);
    if after >= before {
        return None;
    }
    let effect = match before.cmp(&listed) {
        Ordering::Greater => "rejects every checkpoint under this list".to_owned(),
        Ordering::Equal => format!("then needs all {listed} listed nodes"),
        Ordering::Less => format!("then needs {before} of the {listed} listed nodes"),
    };
    Some(format!(
        "warning: the majority shrinks from {before} to {after}, but a list never lowers a threshold: a policy of {before} of \
         {listed_before} {effect}\n\
         hint: to accept the smaller cluster, verifiers run `scribe policy update --policy POLICY --out POLICY`"
    ))
}

fn lines(signers: &LedgerSigners) -> Vec<String> {
    let nodes = signers.nodes.iter().map(|(id, key)| format!("node {id} {key}"));
    std::iter::once(format!("ledger key {}", signers.log)).chain(nodes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn smaller_majority_says_what_the_policy_then_needs() {
        for (before, after, effect) in [
            (5, 3, "3 of 5 then needs all 3 listed nodes"),
            (7, 5, "4 of 7 then needs 4 of the 5 listed nodes"),
            (3, 1, "2 of 3 rejects every checkpoint"),
        ] {
            let warning = smaller_majority_warning(before, after).unwrap();
            assert!(warning.contains(effect), "{warning}");
        }
        for (before, after) in [(3, 3), (3, 2), (1, 3)] {
            assert_eq!(smaller_majority_warning(before, after), None);
        }
    }
}
