//! The holds and rules of `scribe erase --again`.

use bytes::Bytes;
use scribe_client::erasure_list::entries;
use scribe_client::wire::{ErasureAction, ErasureOutcome, ErasureRequest};
use scribe_client::{Client, ErrorCode};
use scribe_proof::LeafIndex;
use scribe_proof::erasure::{Action, Erasure};

use super::{Arguments, size_at};
use crate::cli::common::erasure::covers::{count, tell};
use crate::cli::common::erasure::erasures::{expect_in_force, send};
use crate::cli::common::erasure::later::{warn_of, words};
use crate::cli::common::searching::search::counted;
use crate::cli::erase::add;
use crate::cli::output::{Failure, say};
use crate::node::restore::again::{Listed, Repetition, SharedPast, Steps, keys_of, request};

const STOPPED: &str =
    "on the stopped node, `scribe repair --erasures FILE --below SIZE` repeats the whole list";

pub(super) struct Plan(Repetition);

impl Plan {
    pub(super) async fn of(
        client: &Client,
        arguments: &Arguments,
        listed: &[Listed],
        leaves: &[(LeafIndex, Bytes)],
    ) -> Result<Plan, Failure> {
        let mut views = Vec::new();
        for action in
            [ErasureAction::Hold, ErasureAction::Retain, ErasureAction::Guard, ErasureAction::End]
        {
            views.extend(entries(client, Some(action)).await?.0);
        }
        let SharedPast { mut size, beyond_below, lacking_ms } =
            SharedPast::of(&views, listed, arguments.below);
        if let Some(index) = beyond_below {
            say(format_args!(
                "warning: --below is too small: this copy has entry {index} of the list"
            ));
        }
        if let Some(time_ms) = lacking_ms {
            size = size.min(size_at(client, b"-", time_ms).await?);
        }
        let repetition = Repetition::new(&views, leaves, size);
        warn_of(repetition.owed());
        Ok(Plan(repetition))
    }

    pub(super) fn changes_rules(&self) -> bool {
        !self.0.owed().rules.is_empty()
    }

    /// Says what `--yes` would set. Returns the erasures that can be counted before a hold has ended.
    pub(super) async fn show(
        &self,
        client: &Client,
        requests: Vec<ErasureRequest>,
    ) -> Result<Vec<ErasureRequest>, Failure> {
        for entry in self.0.owed().holds.iter().chain(&self.0.owed().rules) {
            let mut due = String::new();
            if matches!(entry.action, Action::Retain { .. }) {
                let values = count(client, &request(entry)).await?.values;
                due = format!(
                    "; unless a hold stops it, it erases up to {} at once",
                    counted(values, "value")
                );
            }
            say(format_args!("--yes repeats: {}{due}", self.words(entry)));
        }
        let (held, free): (Vec<_>, Vec<_>) =
            requests.into_iter().partition(|it| self.0.needs_end(it));
        if !held.is_empty() {
            let erasures = counted(held.len() as u64, "erasure");
            say(format_args!(
                "--yes also repeats {erasures} after the end of a hold, not counted here"
            ));
        }
        Ok(free)
    }

    /// Sets holds and rules. Returns the erasures. What is erased on the way is added to `sum`.
    pub(super) async fn carry_out(
        &self,
        client: &Client,
        requests: Vec<ErasureRequest>,
        sum: &mut ErasureOutcome,
    ) -> Result<Vec<ErasureRequest>, Failure> {
        let Steps { free_holds, ends, early, waiting_holds, rules, rest } = self.0.steps(requests);
        self.set(client, sum, free_holds).await?;
        let erased = match self.set(client, sum, ends).await {
            Ok(()) => self.erase_early(client, sum, &early).await,
            failed => failed,
        };
        // Also after a failure: retention must not find these keys without their hold.
        self.set(client, sum, waiting_holds).await?;
        self.set(client, sum, rules).await?;
        erased.map_err(|failure| {
            failure.after("the holds are repeated, but not the erasures").hint(STOPPED)
        })?;
        // They have nothing left to erase, but --wait and --out-dir are for them, too.
        Ok([early, rest].concat())
    }

    async fn erase_early(
        &self,
        client: &Client,
        sum: &mut ErasureOutcome,
        early: &[ErasureRequest],
    ) -> Result<(), Failure> {
        for request in early {
            let keys = keys_of(request);
            if self.0.is_guarded() && has_values(client, request).await? {
                return Err(Failure::unexpected(format!(
                    "under the guard, the erasure of {keys} needs a confirmation, which a later hold would refuse"
                )));
            }
            let outcome = send(client, request).await?;
            if let Some(last) = outcome.entries.last().filter(|_| outcome.written) {
                let values = counted(outcome.values, "value");
                say(format_args!("{values} of {keys} erased by entry {last}, before a later hold"));
                add(sum, outcome);
            }
        }
        Ok(())
    }

    async fn set(
        &self,
        client: &Client,
        sum: &mut ErasureOutcome,
        entries: Vec<&Erasure>,
    ) -> Result<(), Failure> {
        for entry in entries {
            let failed = |failure: Failure| {
                let failure = failure.after(format!("not repeated: {}", self.words(entry)));
                failure.hint("the same command repeats the rest")
            };
            let mut outcome = send(client, &request(entry)).await.map_err(failed)?;
            expect_in_force(&outcome, "")?;
            say(format_args!("repeated: {}", self.words(entry)));
            // The erasures of what is due follow the rule's own entry.
            if matches!(entry.action, Action::Retain { .. }) && outcome.entries.len() > 1 {
                tell("that rule has erased", &outcome);
                outcome.entries.remove(0);
                add(sum, outcome);
            }
        }
        Ok(())
    }

    fn words(&self, entry: &Erasure) -> String {
        let ended = self.0.ended_by(entry).map(|ended| format!(", which says: {}", words(ended)));
        words(entry) + &ended.unwrap_or_default()
    }
}

/// Whether an erasure has anything left to erase. Only then does a hold refuse it.
async fn has_values(client: &Client, request: &ErasureRequest) -> Result<bool, Failure> {
    match client.order_erasure(request).dry_run().send().await {
        Err(error) if error.code() == Some(ErrorCode::Held) => Ok(true),
        counted => Ok(counted?.values > 0),
    }
}
