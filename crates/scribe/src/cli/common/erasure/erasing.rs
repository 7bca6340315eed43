//! Follows an erasure from its entry to *done*, and keeps its receipts.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use scribe_client::Client;
use scribe_client::erasure_list::deleted::DeletionCheck;
use scribe_client::erasure_list::{entries, erases, order_of, overlaps};
use scribe_client::wire::{
    ArchiveOutcome, ErasureAction, ErasureOutcome, ErasureRequest, ErasureView,
};
use scribe_proof::Receipt;
use serde::{Deserialize, Serialize};

use super::covers::count;
use super::erasures::{expect_in_force, in_words};
use crate::cli::args::parse_duration;
use crate::cli::common::draft::Draft;
use crate::cli::common::files::read_text;
use crate::cli::common::searching::search::counted;
use crate::cli::output::{Failure, Output, ProgressUnit, progress, say};
use crate::cli::settings::units::format_duration_ms;

pub(crate) const RUN_RETENTION: &str = "`scribe retention run --yes` erases what is due now";
const LOOK_FIRST: Duration = Duration::from_millis(50);
const LOOK_MAX: Duration = Duration::from_secs(1);
/// About 500,000 receipts.
const LIST_LENGTH_MAX: u64 = 1 << 30;

#[derive(Debug, clap::Args)]
pub(crate) struct FollowArgs {
    /// Wait up to this long, such as 10m, until the data is gone from all nodes and the archive; exit with code 2 on timeout
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// Save the receipts in this directory: erasures.jsonl, erasure.proof (for a single entry) and done.proof (on completion)
    #[arg(long, value_name = "DIR")]
    out_dir: Option<PathBuf>,
}

/// A line of `erasures.jsonl`, or of the file that a restore keeps.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Line {
    /// A whole receipt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) erasure: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) leaf_base64: Option<String>,
    /// Whether the list is that of one order, or its writer could not see all entries.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) partial: bool,
    /// Whether the erasure's keys were deleted, if the writer could tell. The receipt does not prove it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deleted: Option<bool>,
}

/// The lines of a list of erasures, each with its number.
pub(crate) fn parse_lines(text: &str) -> impl Iterator<Item = (usize, Result<Line, String>)> {
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    lines.map(|(number, line)| {
        let line = scribe_client::wire::json::from_slice(line.as_bytes());
        (number, line.map_err(|error| error.to_string()))
    })
}

pub(crate) fn read_list(path: &Path) -> Result<String, Failure> {
    read_text(path, LIST_LENGTH_MAX)
}

/// Writes a list: `before`, then the receipts of these entries.
pub(crate) async fn write_list(
    client: &Client,
    path: &Path,
    before: &str,
    indexes: &[u64],
    partial: bool,
) -> Result<(), Failure> {
    let mut draft = Draft::create(path)?;
    draft.write(before.as_bytes())?;
    let bar = progress(Some(indexes.len() as u64), ProgressUnit::Entries);
    let mut known = DeletionCheck::default();
    for index in indexes {
        let receipt = client.erasure_receipt(*index).await?;
        let (erasure, deleted) = (Some(receipt.to_text()), known.by(client, &receipt).await);
        let line = serde_json::to_string(&Line { erasure, partial, deleted, ..Line::default() });
        draft.write((line.unwrap_or_default() + "\n").as_bytes())?;
        bar.inc(1);
    }
    draft.finish()
}

impl FollowArgs {
    /// Finds a directory that cannot be written before anything is erased.
    pub(crate) fn prepare(&self) -> Result<(), Failure> {
        let Some(directory) = &self.out_dir else { return Ok(()) };
        std::fs::create_dir_all(directory)
            .map_err(|error| Failure::file("create", directory, &error))?;
        Draft::create(&directory.join("erasures.jsonl")).map(drop)
    }

    /// Reports what an order did, keeps its receipts, and waits. `flags` are those that a confirmation needs.
    pub(crate) async fn report(
        &self,
        client: &Client,
        output: Output,
        outcome: &ErasureOutcome,
        flags: &str,
    ) -> Result<(), Failure> {
        if output.is_json() {
            output.print("", outcome)?;
        }
        let tell = |text: String| if output.is_json() { Ok(()) } else { output.print(text, &()) };
        expect_in_force(outcome, flags)?;
        let Some(last) = outcome.entries.iter().max() else {
            return tell(nothing_to_erase(outcome).to_owned());
        };
        let view = client.erasure(*last).await;
        let view =
            view.map_err(|error| Failure::from(error).after(format!("entry {last} is in force")))?;
        if view.action != ErasureAction::Erase {
            tell(format!("entry {last} is in force: {}", in_words(&view)))?;
            return if view.action == ErasureAction::Retain {
                self.follow_rule(client, &view).await
            } else {
                Ok(())
            };
        }
        let erased = match outcome.written || outcome.deleted > 0 {
            true => format!(
                "{} erased, {} deleted",
                counted(outcome.values, "value"),
                counted(outcome.deleted, "key")
            ),
            false if outcome.held.is_empty() => "nothing is left to erase".to_owned(),
            false => "nothing is left to erase that no hold covers".to_owned(),
        };
        let which = match outcome.entries.len() {
            1 => format!("erasure {last} is"),
            count => format!("{count} erasures up to {last} are"),
        };
        let reached = view.nodes.iter().filter(|node| node.in_force).count();
        tell(format!("{erased}; {which} in force on {reached} of {}", nodes(&view)))?;
        let view = self.follow(client, view, &outcome.entries).await?;
        match view.closed_by {
            Some(_) => tell(show_progress(client, &view).await?),
            None => {
                say(format_args!("`scribe erasure status {last}` says when the bytes are gone"));
                Ok(())
            }
        }
    }

    /// A confirmation does not run its rule of retention. The leader does that, unless values are overdue.
    async fn follow_rule(&self, client: &Client, rule: &ErasureView) -> Result<(), Failure> {
        let Some(patience) = self.wait else {
            say(format_args!(
                "note: this command has erased nothing, and a rule stops at overdue values; {RUN_RETENTION}"
            ));
            return Ok(());
        };
        let (began, keys) = (Instant::now(), rule.keys().ok().flatten().unwrap_or_default());
        let due = ErasureRequest::retain(&keys, rule.age_ms.unwrap_or_default()).with_range();
        loop {
            let values = count(client, &due).await?.values;
            let (mut erasures, problem) = entries(client, Some(ErasureAction::Erase)).await?;
            erasures.retain(|view| view.basis == Some(rule.index));
            let indexes: Vec<_> = erasures.iter().map(|view| view.index).collect();
            if let Some(last) = indexes.last() {
                return self.follow(client, client.erasure(*last).await?, &indexes).await.map(drop);
            } else if values == 0 {
                // An erasure on another ground may have taken what is due.
                return self.follow_earlier(client, |view| overlaps(view, &keys)).await;
            } else if began.elapsed() >= patience
                || problem.is_some() && began.elapsed() > 3 * LOOK_MAX
            {
                let reason = problem.map_or_else(String::new, |problem| format!(": {problem}"));
                let left = format!(
                    "the rule has not erased what is due, {}{reason}",
                    counted(values, "value")
                );
                return Err(Failure::unexpected(left).hint(RUN_RETENTION));
            }
            tokio::time::sleep(LOOK_MAX).await;
        }
    }

    /// Keeps the receipts of `entries`, and waits for `view`, the last of them. Returns its newest state.
    pub(crate) async fn follow(
        &self,
        client: &Client,
        mut view: ErasureView,
        entries: &[u64],
    ) -> Result<ErasureView, Failure> {
        let index = view.index;
        let unkept = |failure: Failure| {
            let again = format!("`scribe erasure status {index} --out-dir DIR` fetches it again");
            failure
                .after(format!("erasure {index} is in force, but a receipt is not kept"))
                .hint(again)
        };
        self.keep(client, entries).await.map_err(unkept)?;
        if let Some(patience) = self.wait {
            view = wait(client, view, patience).await?;
        }
        if let Some(done) = view.closed_by {
            self.keep_done(client, done).await.map_err(unkept)?;
        }
        Ok(view)
    }

    /// As [`Self::follow`], for one entry that stands for its whole order.
    pub(crate) async fn follow_order(
        &self,
        client: &Client,
        view: ErasureView,
    ) -> Result<ErasureView, Failure> {
        let index = view.index;
        let order =
            if self.out_dir.is_some() { order_of(client, &view).await? } else { Vec::new() };
        let [first, .., last] = order[..] else { return self.follow(client, view, &[index]).await };
        self.keep_first(client, index).await?;
        say(format_args!(
            "note: verify with erasures.jsonl, which gets the {} erasures from {first} to {last}; erasure.proof has only one",
            order.len()
        ));
        self.follow(client, client.erasure(last).await?, &order).await?;
        Ok(client.erasure(index).await?)
    }

    /// For an order that finds nothing: an earlier one may have taken its values, whose bytes are still there. Waits for
    /// the erasures that `is_such` chooses, and completes the receipts of an earlier run.
    pub(crate) async fn follow_earlier(
        &self,
        client: &Client,
        is_such: impl Fn(&ErasureView) -> bool,
    ) -> Result<(), Failure> {
        let mut earlier = match entries(client, Some(ErasureAction::Erase)).await {
            Err(_) if !self.is_given() => return Ok(()),
            listed => listed?.0,
        };
        earlier.retain(|view| erases(view) && is_such(view));
        if let Some(last) = earlier.iter().rfind(|view| view.closed_by.is_none()) {
            match self.wait {
                Some(patience) => {
                    drop(wait(client, client.erasure(last.index).await?, patience).await?)
                }
                None => say(format_args!(
                    "note: an earlier erasure is not done; `scribe erasure status {}` says when the bytes are gone",
                    last.index
                )),
            }
        }
        let Some((directory, newest)) = self.out_dir.as_ref().zip(earlier.last()) else {
            return Ok(());
        };
        // The others may be about other people, and do not belong into this directory.
        let (_, kept) = read_kept(&directory.join("erasures.jsonl"))?;
        match earlier.iter().rfind(|view| kept.contains(&view.index)) {
            Some(own) => {
                if let Some(done) = client.erasure(own.index).await?.closed_by {
                    self.keep_done(client, done).await?;
                }
            }
            None => say(format_args!(
                "warning: no receipt was written; `scribe erasure status {} --out-dir DIR` fetches those of the newest earlier erasure",
                newest.index
            )),
        }
        Ok(())
    }

    async fn keep(&self, client: &Client, entries: &[u64]) -> Result<(), Failure> {
        let Some(directory) = &self.out_dir else { return Ok(()) };
        match *entries {
            [index] => self.keep_first(client, index).await?,
            [first, second] if repeats(client, first, second).await? => {
                self.keep_first(client, first).await?
            }
            _ => {}
        }
        // A second run of a command finds less to erase, and must not cost the receipts of the first.
        let path = directory.join("erasures.jsonl");
        let (before, kept) = read_kept(&path)?;
        let new: Vec<u64> = entries.iter().copied().filter(|index| !kept.contains(index)).collect();
        if !new.is_empty() && !kept.is_empty() {
            say(
                "note: this directory has several orders now: verify with erasures.jsonl, because erasure.proof has only one",
            );
        }
        write_list(client, &path, &before, &new, true).await
    }

    /// A later done entry speaks for more of the directory's erasures, so it stays.
    async fn keep_done(&self, client: &Client, mut done: u64) -> Result<(), Failure> {
        let Some(directory) = &self.out_dir else { return Ok(()) };
        let text = read_list(&directory.join("done.proof")).unwrap_or_default();
        let kept = Receipt::parse(&text).map_or(0, |receipt| receipt.index.get());
        if kept > done
            && client.erasure(kept).await.is_ok_and(|view| view.action == ErasureAction::Done)
        {
            done = kept;
        }
        self.keep_one(client, "done.proof", done).await
    }

    /// A check that has passed with `erasure.proof` must pass after a second order, too.
    async fn keep_first(&self, client: &Client, index: u64) -> Result<(), Failure> {
        let path = self.out_dir.as_ref().map(|directory| directory.join("erasure.proof"));
        let kept = path.and_then(|path| Receipt::parse(&read_list(&path).ok()?).ok());
        if kept.is_some_and(|kept| kept.index.get() != index) {
            return Ok(());
        }
        self.keep_one(client, "erasure.proof", index).await
    }

    async fn keep_one(&self, client: &Client, name: &str, index: u64) -> Result<(), Failure> {
        let Some(directory) = &self.out_dir else { return Ok(()) };
        let receipt = client.erasure_receipt(index).await?;
        let mut draft = Draft::create(&directory.join(name))?;
        draft.write(receipt.to_text().as_bytes())?;
        draft.finish()
    }

    pub(crate) fn is_given(&self) -> bool {
        self.wait.is_some() || self.out_dir.is_some()
    }
}

/// The lines of a list, if it exists, and the indexes of its receipts.
fn read_kept(path: &Path) -> Result<(String, BTreeSet<u64>), Failure> {
    let text = if path.exists() { read_list(path)? } else { String::new() };
    let receipts = parse_lines(&text).filter_map(|(_, line)| line.ok()?.erasure);
    let kept = receipts.filter_map(|text| Some(Receipt::parse(&text).ok()?.index.get())).collect();
    Ok((text.lines().flat_map(|line| [line, "\n"]).collect(), kept))
}

/// Whether the second entry only names the newest version of the first, as after a request with `--no-delete`.
async fn repeats(client: &Client, first: u64, second: u64) -> Result<bool, Failure> {
    let second = client.erasure(second).await?;
    Ok(second.basis.is_some()
        && second.only_index.is_some()
        && client.erasure(first).await?.below == second.below)
}

pub(crate) fn nothing_to_erase(outcome: &ErasureOutcome) -> &'static str {
    match outcome.held.is_empty() {
        true => "there is nothing to erase",
        false => "there is nothing to erase that no hold covers",
    }
}

/// Waits until an erasure is done, and says who holds it up whenever that changes.
pub(crate) async fn wait(
    client: &Client,
    mut view: ErasureView,
    patience: Duration,
) -> Result<ErasureView, Failure> {
    let (began, mut look, mut said) = (Instant::now(), LOOK_FIRST, String::new());
    let (index, mut holders) = (view.index, holders(&view));
    while view.closed_by.is_none() {
        let Some(left) = patience.checked_sub(began.elapsed()) else {
            let waited = format_duration_ms(patience.as_millis().try_into().unwrap_or(u64::MAX));
            return Err(Failure::unexpected(format!(
                "erasure {index} is in force, but not done after {waited}; it waits for {holders}"
            ))
            .hint(format!("the erasure continues: `scribe erasure status {index} --wait 1h`")));
        };
        if said != holders {
            say(format_args!("waiting for {holders}"));
            said.clone_from(&holders);
        }
        tokio::time::sleep(look.min(left)).await;
        look = LOOK_MAX.min(look * 2);
        match client.erasure(index).await {
            Ok(found) => (holders, view) = (self::holders(&found), found),
            // The node may restart meanwhile.
            Err(error) if error.is_retryable() => holders = format!("a response ({error})"),
            Err(error) => {
                return Err(Failure::from(error).after(format!("entry {index} is in force")));
            }
        }
    }
    Ok(view)
}

/// Who still has the bytes, and why.
fn holders(view: &ErasureView) -> String {
    let named = |name: String, problem: &Option<String>| match problem {
        Some(problem) => format!("{name} ({problem})"),
        None => name,
    };
    let nodes = view.nodes.iter().filter(|node| !node.done);
    let nodes = nodes.map(|node| named(format!("node {}", node.node_id), &node.problem));
    let archive = view.archive.iter().filter(|archive| !archive.done);
    let archive = archive.map(|archive| named("the archive".to_owned(), &archive.problem));
    let reason =
        view.waits_for.as_ref().map(|reason| format!(": {}", scribe_proof::readable::line(reason)));
    match nodes.chain(archive).collect::<Vec<_>>().as_slice() {
        [] => "the ledger to record that the erasure is complete".to_owned(),
        holders => holders.join(" and ") + &reason.unwrap_or_default(),
    }
}

fn nodes(view: &ErasureView) -> String {
    counted(view.nodes.len() as u64, "node")
}

/// How far an erasure is.
pub(crate) async fn show_progress(client: &Client, view: &ErasureView) -> Result<String, Failure> {
    let Some(done) = view.closed_by else {
        return Ok(format!("not done: it waits for {}", holders(view)));
    };
    let archive = match client.erasure(done).await?.in_archive {
        Some(ArchiveOutcome::NoArchive) => "",
        Some(ArchiveOutcome::Replaced) => " and the archive",
        _ => " and the archive, whose store may keep older versions of its objects",
    };
    Ok(format!("done at {done}: gone from {}{archive}", nodes(view)))
}
