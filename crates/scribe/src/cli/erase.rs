//! `scribe erase`: removes values for good. It counts first, and acts only with `--yes`.

mod again;
mod listed;

use std::path::PathBuf;

use scribe_client::erasure_list::overlaps;
use scribe_client::wire::{
    ERASURE_INDEXES_MAX, ERASURE_LIST_MAX, ErasureGround, ErasureOutcome, ErasureRequest,
};
use scribe_client::{Client, Keys};

use self::listed::Listed;
use super::common::erasure::covers::{
    count, tell_held, tell_keys, warn_of_empty, warn_of_keys_under,
};
use super::common::erasure::erasing::{FollowArgs, nothing_to_erase};
use super::common::erasure::erasures::{
    NodeArgs, RangeArgs, ReferenceArgs, expect_start, send, show_counts,
};
use super::common::searching::search::counted;
use super::output::{Failure, say};
use crate::node::erasing::forget::selection::names_order;

/// Permanently erase values; their proofs remain valid
///
/// Removes values, with their metadata and salts, from all nodes and the archive. Keys, timestamps and authors are
/// never erased, and existing receipts remain valid. Erasure cannot be undone, so without --yes the command only counts
/// the affected values. To erase a person's data, use `scribe forget`.
///
/// If a key's newest version is erased, the key is also deleted. An erasure takes effect immediately: no node that has
/// the erase entry serves the values. It is complete once the data is physically removed; use --wait to wait for that.
/// Read replicas erase the values later, automatically.
///
/// With --indexes-from, the command erases exactly the listed versions, and deletes no keys. You can pipe the output of
/// `scribe query` into it. If the list is empty or any line is invalid, the command erases nothing and exits with code 1.
///
/// You must be an operator or have erase permission (`scribe access add NAME --erase PREFIX/`). The first erasure raises
/// the format level to 5. If `scribe erasure guard` is set, the command only records a request and exits with code 2.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: erase a version that contained a password
  $ scribe erase config/database --index 41 --ground mistake --yes

Example: erase every version that has a field which should not have been stored
  $ scribe query shop/users/ 'password:*' > versions.txt
  $ scribe erase --prefix shop/users/ --indexes-from versions.txt --ground mistake --yes")]
#[command(group(clap::ArgGroup::new("what").required(true).args(["key", "prefix", "again"])))]
pub(crate) struct Arguments {
    #[command(flatten)]
    range: RangeArgs,
    /// Only the version of KEY with this index, as shown by `scribe history`
    #[arg(long, value_name = "INDEX", conflicts_with_all = ["prefix", "again"])]
    index: Option<u64>,
    /// Only the versions listed in this file; use - for stdin. Each line is an index, or a result of `scribe query` or
    /// `scribe find` as text or JSON. Every version must belong to the key or the prefix
    #[arg(long, value_name = "FILE", conflicts_with_all = ["index", "again"])]
    indexes_from: Option<PathBuf>,
    /// Skip and list the values that are under a legal hold. By default, an erasure that overlaps a hold is rejected
    #[arg(long)]
    except_held: bool,
    /// Reapply the erasures, holds and retention rules in this file (from `scribe erasure list --out`) to an older copy
    /// of the ledger. Set --below to the size of the copy when it was taken; entries appended to it since then are kept
    #[arg(long, value_name = "FILE", conflicts_with = "ground", requires = "below")]
    again: Option<PathBuf>,
    /// With --again, the name of the ledger that wrote the file, if this copy has a different name
    #[arg(long, value_name = "ORIGIN", requires = "again")]
    of: Option<String>,
    /// Reason for the erasure [default: request]
    #[arg(long, value_name = "GROUND")]
    ground: Option<Ground>,
    #[command(flatten)]
    reference: ReferenceArgs,
    /// Only versions with an index below SIZE. Pass the size printed by a dry run to erase no more than it counted
    #[arg(long, value_name = "SIZE")]
    below: Option<u64>,
    /// Do not delete a key whose newest version is erased; intended for streams
    #[arg(long)]
    no_delete: bool,
    /// Perform the erasure; without this option, the command only counts the affected values
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    follow: FollowArgs,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Ground {
    /// A person requested the erasure
    Request,
    /// The value was written by mistake
    Mistake,
    /// The value is permanently lost
    Lost,
}

impl Arguments {
    /// Whether the command erases single versions instead of a whole range.
    fn names_versions(&self) -> bool {
        self.index.is_some() || self.indexes_from.is_some()
    }

    /// A request for these keys, with what the flags say.
    fn request(&self, keys: &Keys) -> ErasureRequest {
        let mut request = self.reference.add_to(ErasureRequest::erase(keys));
        request.ground = self.ground.map(|ground| match ground {
            Ground::Request => ErasureGround::Request,
            Ground::Mistake => ErasureGround::Mistake,
            Ground::Lost => ErasureGround::Lost,
        });
        (request.below, request.tombstones) = (self.below, self.no_delete.then_some(false));
        request.except_held = self.except_held;
        request
    }
}

/// # Errors
/// No permission, a hold, a bad range or a bad list (exit 1). Only a request was written, or the erasure is not done in time (exit 2).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let keys = match arguments.again {
        Some(_) => None,
        None => Some(expect_start(arguments.range.keys()?)?),
    };
    let listed = arguments.indexes_from.as_deref().map(Listed::read).transpose()?;
    let client = arguments.node.connect()?;
    let (output, mut beside) = (arguments.node.output(), again::Beside::default());
    let mut requests = match (&keys, &listed, &arguments.again) {
        (Some(keys), Some(listed), _) => listed.requests(&arguments.request(keys)),
        (Some(keys), None, _) => {
            let mut request = arguments.request(keys);
            request.index = arguments.index;
            vec![request]
        }
        (None, _, Some(path)) => again::requests(&client, &arguments, path, &mut beside).await?,
        (None, _, None) => Vec::new(),
    };
    // All are counted before one is sent: a hold on the last must not leave the work half done.
    let (mut shown, mut lapsed) = (ErasureOutcome::default(), 0);
    for request in &mut requests {
        let outcome = match (count(&client, request).await, listed.as_ref().zip(keys.as_ref())) {
            (Err(failure), Some((listed, keys))) => {
                return Err(listed.explain(&client, keys, request, failure).await);
            }
            (counted, _) => counted?,
        };
        let asked = request.below;
        request.below = has_work(&outcome).then_some(outcome.below).or(asked);
        // With a size, the age of a held value is that at the newest entry, which may be long ago.
        if request.except_held && request.below != asked {
            let fewer = outcome.values.saturating_sub(count(&client, request).await?.values);
            request.below = request.below.filter(|_| fewer == 0);
            lapsed += fewer;
        }
        add(&mut shown, outcome);
    }
    if !arguments.yes {
        return dry_run(&client, &arguments, keys.as_ref(), &shown, &beside, lapsed).await;
    }
    tell_cover(&client, &arguments, keys.as_ref(), &shown).await;
    arguments.follow.prepare()?;
    // What came after a count of 0 was not shown.
    let mut done = if has_work(&shown) { ErasureOutcome::default() } else { shown.clone() };
    if has_work(&shown) {
        let sent = send_all(&client, &requests, listed.is_some(), &mut done).await;
        sent.map_err(|failure| match done.written {
            true => failure
                .after(format!("{} erased, but not all", counted(done.values, "value")))
                .hint("the same command erases the rest"),
            false => failure,
        })?;
    }
    if beside.erased.written && !done.requested {
        add(&mut done, beside.erased);
        done.entries.sort_unstable();
        done.entries.dedup();
    }
    if let Some(keys) = &keys {
        warn_of_newer(&client, &arguments, keys, &done).await;
    }
    if done.entries.is_empty() {
        let keys = keys.unwrap_or_default();
        arguments.follow.follow_earlier(&client, |view| overlaps(view, &keys)).await?;
    }
    if let Some(name) = arguments.reference.reference.as_deref().filter(|name| names_order(name))
        && done.requested
        && requests.len() > 1
        && matches!(arguments.ground, None | Some(Ground::Request))
        && arguments.again.is_none()
    {
        say(format_args!(
            "note: `scribe erasure confirm {name}` confirms all requests of this order"
        ));
    }
    let keeps = requests.iter().any(|request| request.tombstones == Some(false));
    arguments.follow.report(&client, output, &done, if keeps { " --no-delete" } else { "" }).await
}

/// Adds each outcome to `done`. The requests of a list are shortened first.
async fn send_all(
    client: &Client,
    requests: &[ErasureRequest],
    is_list: bool,
    done: &mut ErasureOutcome,
) -> Result<(), Failure> {
    for group in requests.chunks(ERASURE_LIST_MAX / ERASURE_INDEXES_MAX) {
        let shortened = if is_list { listed::with_runs(client, group).await? } else { None };
        for request in shortened.as_deref().unwrap_or(group) {
            let outcome = send(client, request).await?;
            if outcome.requested && !done.entries.is_empty() {
                let first = outcome.entries.first().copied().unwrap_or_default();
                say(format_args!("note: request {first} needs a separate confirmation"));
            }
            add(done, outcome);
        }
    }
    Ok(())
}

/// An earlier run may have erased the values, and not deleted all keys.
fn has_work(counted: &ErasureOutcome) -> bool {
    counted.values > 0 || counted.would_delete > 0
}

fn add(sum: &mut ErasureOutcome, part: ErasureOutcome) {
    (sum.values, sum.keys) = (sum.values + part.values, sum.keys + part.keys);
    (sum.current, sum.deleted) = (sum.current + part.current, sum.deleted + part.deleted);
    (sum.requested, sum.written) = (sum.requested || part.requested, sum.written || part.written);
    sum.below = sum.below.max(part.below);
    sum.entries.extend(part.entries);
    sum.would_delete += part.would_delete;
    sum.partly.extend(part.partly);
    // The requests for one stream all name the same key.
    if !part.first_keys.is_empty() && sum.first_keys == part.first_keys {
        sum.keys -= part.first_keys.len() as u64;
    } else if sum.first_keys.is_empty() {
        sum.first_keys = part.first_keys;
    }
    for held in part.held {
        match sum.held.iter_mut().find(|same| same.hold == held.hold) {
            Some(same) if same.first_keys == held.first_keys => same.values += held.values,
            Some(same) => {
                (same.values, same.keys) = (same.values + held.values, same.keys + held.keys)
            }
            None => sum.held.push(held),
        }
    }
}

/// Says which keys the erasure has, what stays, and whether its name may be wrong.
async fn tell_cover(
    client: &Client,
    arguments: &Arguments,
    keys: Option<&Keys>,
    shown: &ErasureOutcome,
) {
    tell_keys(shown);
    tell_held(client, shown).await;
    if let Some(below) = arguments.below.filter(|_| keys.is_some() && !shown.held.is_empty()) {
        say(format_args!(
            "note: what was held at the size {below} stays, also if its hold has ended or run out since"
        ));
    }
    super::common::rebuilt::warn_of_unerased(client, keys).await;
    let is_empty = shown.values == 0 && shown.entries.is_empty() && shown.held.is_empty();
    if let Some(keys) = keys.filter(|_| !arguments.names_versions()) {
        if is_empty && arguments.below.is_none() {
            warn_of_empty(keys);
        }
        warn_of_keys_under(client, keys).await;
    }
}

async fn dry_run(
    client: &Client,
    arguments: &Arguments,
    keys: Option<&Keys>,
    shown: &ErasureOutcome,
    beside: &again::Beside,
    lapsed: u64,
) -> Result<(), Failure> {
    let text = match shown.values {
        0 if beside.changes_rules => {
            "would erase only what the changes of holds and rules let go".to_owned()
        }
        0 => nothing_to_erase(shown).to_owned(),
        _ => format!("would erase {}. Names, times and authors stay", show_counts(shown)),
    };
    arguments.node.output().print(text, shown)?;
    tell_cover(client, arguments, keys, shown).await;
    if shown.would_delete > 0 {
        say(format_args!(
            "would delete {}, too. With --no-delete, only the values go",
            counted(shown.would_delete, "key")
        ));
    }
    if !has_work(shown) {
        return Ok(());
    }
    let below = arguments.below.filter(|_| keys.is_none()).unwrap_or(shown.below);
    let what = match lapsed {
        0 if beside.changes_rules => {
            "these, and what the changes of holds and rules let go".to_owned()
        }
        0 => "exactly these".to_owned(),
        _ => format!(
            "these, except {} whose hold ran out after the newest entry; --yes alone erases all",
            counted(lapsed, "value")
        ),
    };
    say(format_args!("nothing was erased: --below {below} --yes erases {what}"));
    Ok(())
}

/// Says so if the keys got values after the dry run.
async fn warn_of_newer(client: &Client, arguments: &Arguments, keys: &Keys, done: &ErasureOutcome) {
    if done.requested || arguments.names_versions() {
        return;
    }
    // Only the message depends on this request.
    let mut all = ErasureRequest::erase(keys);
    all.except_held = arguments.except_held;
    let left = count(client, &all).await.map_or(0, |left| left.values);
    if left > 0 {
        let freed = if done.held.is_empty() { "" } else { " or left a hold" };
        say(format_args!(
            "warning: {} came{freed} after the dry run, and {} not erased; is a program still writing?",
            counted(left, "value"),
            if left == 1 { "is" } else { "are" }
        ));
    }
}
