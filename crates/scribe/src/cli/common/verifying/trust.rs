//! What `--vkey` and `--policy` trust.

use std::path::{Path, PathBuf};
use std::time::Duration;

use scribe_client::Client;
use scribe_client::wire::{LedgerInfo, MemberRole};
use scribe_proof::policy::Trust;
use scribe_proof::{Policy, SignedCheckpoint, VerifierKey};

use crate::cli::common::files::{POLICY_LENGTH_MAX, SMALL_FILE_LENGTH_MAX, parse_own, read_text};
use crate::cli::output::{Failure, say};
use crate::observers::replaced_key::replaced_key_warning;

/// How often a policy is asked for again while it lacks a voter, and the pause between.
const POLICY_ATTEMPTS: u32 = 15;
const POLICY_PAUSE: Duration = Duration::from_millis(200);
/// A node asks each member for its status. One that hangs must not hold up the policy.
const MEMBERS_WAIT: Duration = Duration::from_secs(3);

pub(crate) type Trusted = Box<dyn Trust>;

/// `--vkey` and `--policy`. Without both, `SCRIBE_VKEY` and `SCRIBE_POLICY`; of these two, the policy counts.
pub(crate) fn or_variables(
    vkey: &Option<String>,
    policy: &Option<PathBuf>,
) -> (Option<String>, Option<PathBuf>) {
    if vkey.is_some() || policy.is_some() {
        return (vkey.clone(), policy.clone());
    }
    let variable = |name| std::env::var_os(name).filter(|text| !text.is_empty());
    (
        variable("SCRIBE_VKEY").map(|text| text.to_string_lossy().into()),
        variable("SCRIBE_POLICY").map(Into::into),
    )
}

/// What `--vkey` or `--policy` trusts, if one is given.
pub(crate) fn trust(vkey: Option<&str>, policy: Option<&Path>) -> Result<Option<Trusted>, Failure> {
    if let Some(path) = policy {
        return Ok(Some(Box::new(read_policy(path)?.1)));
    }
    let Some(vkey) = vkey else { return Ok(None) };
    Ok(Some(Box::new(read_vkey(vkey)?)))
}

/// The same as a policy. With `--vkey`, it requires no cosignatures.
pub(crate) fn trusted_policy(
    vkey: Option<&str>,
    policy: Option<&Path>,
) -> Result<Option<Policy>, Failure> {
    match (vkey, policy) {
        (None, None) => Ok(None),
        (_, Some(path)) => Ok(Some(read_policy(path)?.1)),
        (Some(vkey), None) => Policy::from_key(read_vkey(vkey)?)
            .map(Some)
            .map_err(|error| Failure::user(format!("cannot use --vkey: {error}"))),
    }
}

/// The failure if neither `--vkey` nor `--policy` is given for `what`.
pub(crate) fn nothing_trusted(what: &str) -> Failure {
    Failure::user(format!("cannot check {what} without a trusted key: pass --vkey or --policy"))
        .hint("`scribe vkey > ledger.vkey` saves the ledger's public key. SCRIBE_VKEY or SCRIBE_POLICY can be used instead of the flag")
}

/// Warns if the node shows that the policy's ledger key is replaced. Returns the warning.
pub(crate) async fn warn_of_replaced_key(client: &Client, policy: &Policy) -> Option<String> {
    let warning = replaced_key_warning(client, policy).await;
    warning.inspect(|warning| say(format_args!("warning: {warning}")))
}

/// A policy, and the text from which it was parsed.
pub(crate) fn read_policy(path: &Path) -> Result<(String, Policy), Failure> {
    let text = read_text(path, POLICY_LENGTH_MAX)?;
    let parse = |text: &str| Policy::parse(text).map(|policy| (text.to_owned(), policy));
    parse_own(path, &text, parse)
        .map_err(|error| Failure::user(format!("cannot read policy `{}`: {error}", path.display())))
}

fn read_vkey(vkey: &str) -> Result<VerifierKey, Failure> {
    let path = Path::new(vkey);
    let parse = |text: &str| VerifierKey::parse(text.trim());
    // Text in the form of a key is never a path: the sender of a receipt may have added a file of that name.
    let parsed = match is_key_text(vkey) || !path.is_file() {
        true => parse(vkey),
        false => parse_own(path, &read_text(path, SMALL_FILE_LENGTH_MAX)?, parse),
    };
    parsed.map_err(|error| {
        let no_file = if is_key_text(vkey) || path.is_file() {
            ""
        } else {
            "; there is also no file with this name"
        };
        Failure::user(format!("cannot read --vkey: {error}{no_file}"))
            .hint("the node prints it when it starts; `scribe vkey` fetches it")
    })
}

/// Whether the text has the form `<name>+<8 hex digits>+…` of a verifier key.
fn is_key_text(text: &str) -> bool {
    let mut parts = text.split('+').skip(1);
    let id = parts.next().unwrap_or_default();
    id.len() == 8 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) && parts.next().is_some()
}

/// A new voter announces its key a moment after it is ready. A policy without it would later refuse good checkpoints.
/// The checkpoint that covers the announcement, and the voter's cosignature, come a moment later again.
pub(crate) async fn with_all_voters(client: &Client) -> Result<LedgerInfo, Failure> {
    let mut ledger = client.ledger().await?;
    // Not every token may see the members.
    let Ok(Ok(members)) = tokio::time::timeout(MEMBERS_WAIT, client.members()).await else {
        return Ok(ledger);
    };
    let voters = members.iter().filter(|member| member.role == MemberRole::Voter).count();
    for _ in 0..POLICY_ATTEMPTS {
        if ledger.announcements.len() >= voters && !is_checkpoint_behind(&ledger) {
            break;
        }
        tokio::time::sleep(POLICY_PAUSE).await;
        ledger = client.ledger().await?;
    }
    let named = ledger.announcements.len();
    if named < voters {
        say(format_args!(
            "warning: this policy names {named} of {voters} voters, and may reject valid proofs\n\
             hint: print it again when all of them have run"
        ));
    }
    Ok(ledger)
}

/// Whether the newest checkpoint is older than the keys or the voters of the ledger's own policy.
fn is_checkpoint_behind(ledger: &LedgerInfo) -> bool {
    let signed = ledger.checkpoint.as_deref().and_then(|note| SignedCheckpoint::parse(note).ok());
    let Some((signed, policy)) = signed.zip(Policy::parse(&ledger.policy).ok()) else {
        return false;
    };
    policy.evaluate(&signed).is_err()
        || ledger.announcements.iter().any(|key| key.index >= ledger.published_size)
}
