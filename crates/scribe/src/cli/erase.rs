//! `scribe erase`: removes values for good. It counts first, and acts only with `--yes`.

mod again;
mod found;

use std::path::PathBuf;

use scribe_client::wire::{ErasureOutcome, ErasureRequest};
use scribe_client::{Client, Keys};

use super::common::erasing::FollowArgs;
use super::common::erasures::{
    NodeArgs, RangeArgs, ReferenceArgs, expect_start, note_wide_prefix, send, show_counts,
};
use super::common::search::{Condition, counted, parse_condition};
use super::output::{Failure, say};

/// Erase values for good; their proofs stay valid
///
/// Removes value, metadata and salt from every node and from the archive. Keys, times and authors stay for ever, and old
/// receipts stay valid. There is no way back, so without --yes the command only counts.
///
/// A key whose newest version is erased is deleted, too. The erasure is in force at once: no node that has the entry
/// serves the values. It is done when the bytes are gone: --wait waits for that.
///
/// Operators may erase, and principals with `scribe access add NAME --erase PREFIX/`. The first erasure raises the ledger's
/// format level to 5. Under a guard the command writes a request, and exits with 2: see `scribe erasure guard`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: forget a customer, and keep the proof of that
  $ scribe erase --prefix customers/1042/
  $ scribe erase --prefix customers/1042/ --reference T-17 --yes --wait 10m --out-dir T-17

Example: one version had a password
  $ scribe erase config/database --index 41 --ground mistake --yes

Example: one person's events in a stream
  $ scribe erase audit/k8s --where user.username=u-1042 --yes")]
#[command(group(clap::ArgGroup::new("what").required(true).args(["key", "prefix", "again"])))]
pub struct Arguments {
    #[command(flatten)]
    range: RangeArgs,
    /// Only the version of KEY with this index; `scribe history` lists them
    #[arg(long, value_name = "INDEX", conflicts_with_all = ["prefix", "again", "condition"])]
    index: Option<u64>,
    /// Only the versions that `scribe find --all` finds. KEY or --prefix is that of the index; a stream is not deleted
    #[arg(long = "where", value_name = "FIELD=VALUE", value_parser = parse_condition, conflicts_with = "again")]
    condition: Option<Condition>,
    /// Repeat the erasures, holds and rules of retention of this file on an older copy of the ledger; `scribe erasure list --out` writes it.
    /// --below must be the size of the copy when it was made: its later entries are its own, and stay
    #[arg(long, value_name = "FILE", conflicts_with = "ground", requires = "below")]
    again: Option<PathBuf>,
    /// With --again: the name of the ledger that wrote the file, if this copy has another one
    #[arg(long, value_name = "ORIGIN", requires = "again")]
    of: Option<String>,
    /// Why [default: request]
    #[arg(long, value_name = "GROUND")]
    ground: Option<Ground>,
    #[command(flatten)]
    reference: ReferenceArgs,
    /// Only versions among so many entries. With the number that a dry run prints, no more is erased than it counted
    #[arg(long, value_name = "SIZE")]
    below: Option<u64>,
    /// Do not delete a key whose newest version is erased: for streams
    #[arg(long)]
    no_delete: bool,
    /// Erase; without it, the command only counts
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    follow: FollowArgs,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Ground {
    /// A person has asked for it
    Request,
    /// The value was written by mistake
    Mistake,
    /// The value is lost for good
    Lost,
}

impl Arguments {
    /// A request for these keys, with what the flags say.
    fn request(&self, keys: &Keys) -> ErasureRequest {
        let mut request = self.reference.add_to(ErasureRequest::erase(keys));
        request.ground = self.ground.map(|ground| format!("{ground:?}").to_lowercase());
        (request.below, request.tombstones) = (self.below, self.no_delete.then_some(false));
        request
    }
}

/// # Errors
/// No right, a hold or a bad range (exit 1). Only a request was written, or the erasure is not done in time (exit 2).
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let keys = match (&arguments.again, &arguments.condition) {
        (Some(_), _) => None,
        (None, Some(_)) => Some(expect_start(arguments.range.keys_as_typed()?)?),
        (None, None) => Some(expect_start(arguments.range.keys()?)?),
    };
    let (client, output) = (arguments.node.connect()?, arguments.node.output());
    let mut requests = match (&keys, &arguments.condition, &arguments.again) {
        (Some(keys), Some(condition), _) => {
            found::requests(&client, &arguments, keys, condition).await?
        }
        (Some(keys), None, _) => {
            let mut request = arguments.request(keys);
            request.index = arguments.index;
            vec![request]
        }
        (None, _, Some(path)) => again::requests(&client, &arguments, path).await?,
        (None, _, None) => Vec::new(),
    };
    // All are counted before one is sent: a hold on the last must not leave the work half done.
    let mut shown = ErasureOutcome::default();
    for request in &mut requests {
        let outcome = count(&client, request).await?;
        request.below = Some(outcome.below).filter(|_| outcome.values > 0).or(request.below);
        add(&mut shown, outcome);
    }
    if !arguments.yes {
        return dry_run(&arguments, keys.as_ref(), &shown);
    }
    arguments.follow.prepare()?;
    // What came after a count of 0 was not shown.
    let mut done = if shown.values == 0 { shown.clone() } else { ErasureOutcome::default() };
    for request in requests.iter().filter(|_| shown.values > 0) {
        let outcome = send(&client, request).await.map_err(|failure| match done.written {
            true => failure
                .after(format!("{} erased, but not all", counted(done.values, "value")))
                .hint("the same command erases the rest"),
            false => failure,
        })?;
        if outcome.requested && !done.entries.is_empty() {
            let first = outcome.entries.first().copied().unwrap_or_default();
            say(format_args!("note: request {first} needs a confirmation of its own"));
        }
        add(&mut done, outcome);
    }
    if let Some(keys) = &keys {
        warn_of_newer(&client, &arguments, keys, &done).await;
        // A search does not find what an earlier run has erased, though its bytes may still be there.
        if done.entries.is_empty() {
            arguments.follow.wait_for_earlier(&client, keys).await?;
        }
    }
    let keeps = requests.iter().any(|request| request.tombstones == Some(false));
    arguments.follow.report(&client, output, &done, if keeps { " --no-delete" } else { "" }).await
}

async fn count(client: &Client, request: &ErasureRequest) -> Result<ErasureOutcome, Failure> {
    let mut request = request.clone();
    request.dry_run = true;
    send(client, &request).await
}

/// A key that several requests name counts for each.
fn add(sum: &mut ErasureOutcome, part: ErasureOutcome) {
    (sum.values, sum.keys) = (sum.values + part.values, sum.keys + part.keys);
    (sum.current, sum.deleted) = (sum.current + part.current, sum.deleted + part.deleted);
    (sum.requested, sum.written) = (sum.requested || part.requested, sum.written || part.written);
    sum.below = sum.below.max(part.below);
    sum.entries.extend(part.entries);
}

fn dry_run(
    arguments: &Arguments,
    keys: Option<&Keys>,
    shown: &ErasureOutcome,
) -> Result<(), Failure> {
    let output = arguments.node.output();
    if shown.values == 0 {
        return output.print("there is nothing to erase", shown);
    }
    let text = format!("would erase {}. Names, times and authors stay", show_counts(shown));
    output.print(text, shown)?;
    keys.into_iter().filter(|_| arguments.condition.is_none()).for_each(note_wide_prefix);
    let below = arguments.below.filter(|_| keys.is_none()).unwrap_or(shown.below);
    say(format_args!("nothing was erased: --below {below} --yes erases exactly these"));
    Ok(())
}

/// Says so if the keys got values after the dry run.
async fn warn_of_newer(client: &Client, arguments: &Arguments, keys: &Keys, done: &ErasureOutcome) {
    if done.requested || arguments.index.is_some() || arguments.condition.is_some() {
        return;
    }
    // Only the message depends on this request.
    let left = count(client, &ErasureRequest::erase(keys)).await.map_or(0, |left| left.values);
    if left > 0 {
        say(format_args!(
            "warning: {} came after the dry run, and {} not erased; is a program still writing?",
            counted(left, "value"),
            if left == 1 { "is" } else { "are" }
        ));
    }
}
