//! The holds and rules of `scribe erase --again`. Retention runs meanwhile, so protection comes first and goes last.

use bytes::Bytes;
use scribe_client::wire::{ErasureOutcome, ErasureRequest, ErasureView};
use scribe_client::{Client, ErrorCode, Keys};
use scribe_node::internal::later::{LaterEntries, Numbered, Owed, is_guard};
use scribe_proof::erasure::{Action, Erasure};
use scribe_proof::{LeafIndex, TreeSize};

use super::{Arguments, Listed, size_at};
use crate::cli::common::erasure::covers::tell;
use crate::cli::common::erasure::erasures::{entries, expect_in_force, send};
use crate::cli::common::erasure::later::{warn_of, words};
use crate::cli::common::searching::search::counted;
use crate::cli::erase::add;
use crate::cli::output::{Failure, say};

const STOPPED: &str =
    "on the stopped node, `scribe repair --erasures FILE --below SIZE` repeats the whole list";

pub(super) struct Plan {
    /// The holds, rules of retention and guard that the copy has in force.
    own: Vec<Numbered>,
    owed: Owed,
}

impl Plan {
    pub(super) async fn of(
        client: &Client,
        arguments: &Arguments,
        listed: &[Listed],
        leaves: &[(LeafIndex, Bytes)],
    ) -> Result<Plan, Failure> {
        let mut views = Vec::new();
        for action in ["hold", "retain", "guard", "end"] {
            views.extend(entries(client, Some(action)).await?.0);
        }
        // A --below that is too large must not make a later hold pass for one that the copy has.
        let is_shared = |(_, index, time_ms): &&Listed| {
            views.iter().any(|it| (it.index, it.timestamp_ms) == (index.get(), *time_ms))
        };
        let is_lacking = |it: &&Listed| {
            !matches!(
                it.0.action,
                Action::Erase { .. } | Action::Done { .. } | Action::Allow { .. }
            ) && !is_shared(it)
        };
        let mut size = arguments.below.unwrap_or(u64::MAX);
        // Nor must one that is too small make a rule of the list's ledger pass for the copy's own.
        if let Some((_, index, _)) = listed.iter().rfind(is_shared).filter(|it| it.1.get() >= size)
        {
            say(format_args!(
                "warning: --below is too small: this copy has entry {index} of the list"
            ));
            size = index.get() + 1;
        }
        if let Some((_, index, time_ms)) = listed.iter().find(is_lacking) {
            size = size.min(index.get()).min(size_at(client, b"-", *time_ms).await?);
        }
        let own: Vec<_> = views.iter().filter_map(in_force).collect();
        let is_own_end =
            |by: u64| by >= size && views.iter().any(|it| it.index == by && it.action == "end");
        let ended =
            views.iter().filter(|it| it.action == "retain" && it.closed_by.is_some_and(is_own_end));
        let given_up = ended.filter_map(|rule| rule.keys().ok().flatten()).collect();
        let owed =
            LaterEntries::listed(leaves, TreeSize::new(size)).without_rules_of(given_up).owed(&own);
        warn_of(&owed);
        Ok(Plan { own, owed })
    }

    pub(super) fn changes_rules(&self) -> bool {
        !self.owed.rules.is_empty()
    }

    /// Says what `--yes` would set. Returns the erasures that can be counted before a hold has ended.
    pub(super) async fn show(
        &self,
        client: &Client,
        requests: Vec<ErasureRequest>,
    ) -> Result<Vec<ErasureRequest>, Failure> {
        for entry in self.owed.holds.iter().chain(&self.owed.rules) {
            let mut due = String::new();
            if matches!(entry.action, Action::Retain { .. }) {
                let values = send(client, &dry(&request(entry))).await?.values;
                due = format!(
                    "; unless a hold stops it, it erases up to {} at once",
                    counted(values, "value")
                );
            }
            say(format_args!("--yes repeats: {}{due}", self.words(entry)));
        }
        let ends = |it: &ErasureRequest| self.ended_holds().any(|(_, hold)| overlaps(it, hold));
        let (held, free): (Vec<_>, Vec<_>) = requests.into_iter().partition(ends);
        if !held.is_empty() {
            let erasures = counted(held.len() as u64, "erasure");
            say(format_args!(
                "--yes also repeats {erasures} after the end of a hold, not counted here"
            ));
        }
        Ok(free)
    }

    /// Sets holds and rules. An erasure that a later hold would refuse is sent before that hold. Returns the erasures.
    /// What is erased on the way is added to `sum`.
    pub(super) async fn carry_out(
        &self,
        client: &Client,
        requests: Vec<ErasureRequest>,
        sum: &mut ErasureOutcome,
    ) -> Result<Vec<ErasureRequest>, Failure> {
        let is_early = |it: &ErasureRequest| self.owed.holds.iter().any(|hold| overlaps(it, hold));
        let (early, rest): (Vec<_>, Vec<_>) = requests.into_iter().partition(is_early);
        let blocks = |hold: &Erasure| early.iter().any(|it| overlaps(it, hold));
        let (waiting, free): (Vec<_>, Vec<_>) = self.owed.holds.iter().partition(|it| blocks(it));
        let ends = self.ended_holds().filter(|(_, hold)| blocks(hold));
        let ends: Vec<_> = ends.map(|(end, _)| end).collect();
        self.set(client, sum, free).await?;
        let erased = match self.set(client, sum, ends.iter().copied()).await {
            Ok(()) => self.erase_early(client, sum, &early).await,
            failed => failed,
        };
        // Also after a failure: retention must not find these keys without their hold.
        self.set(client, sum, waiting).await?;
        self.set(client, sum, self.owed.rules.iter().filter(|rule| !ends.contains(rule))).await?;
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
        let is_guarded = self.own.iter().any(|(_, rule)| is_guard(rule));
        for request in early {
            let keys = keys_of(request);
            if is_guarded && has_values(client, request).await? {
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

    async fn set<'a>(
        &self,
        client: &Client,
        sum: &mut ErasureOutcome,
        entries: impl IntoIterator<Item = &'a Erasure>,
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

    /// The entry of the copy that this one ends.
    fn ended_by(&self, entry: &Erasure) -> Option<&Erasure> {
        let own = self.own.iter().find(|(of, _)| entry.action == Action::End { of: *of });
        own.map(|(_, own)| own)
    }

    /// Each end of a hold, with that hold.
    fn ended_holds(&self) -> impl Iterator<Item = (&Erasure, &Erasure)> {
        let ends = self.owed.rules.iter().filter_map(|end| Some((end, self.ended_by(end)?)));
        ends.filter(|(_, ended)| matches!(ended.action, Action::Hold { .. }))
    }

    fn words(&self, entry: &Erasure) -> String {
        let ended = self.ended_by(entry).map(|ended| format!(", which says: {}", words(ended)));
        words(entry) + &ended.unwrap_or_default()
    }
}

/// Whether an erasure has anything left to erase. Only then does a hold refuse it.
async fn has_values(client: &Client, request: &ErasureRequest) -> Result<bool, Failure> {
    match client.order_erasure(&dry(request)).send().await {
        Err(error) if error.code() == Some(ErrorCode::Held) => Ok(true),
        counted => Ok(counted?.values > 0),
    }
}

fn dry(request: &ErasureRequest) -> ErasureRequest {
    let mut request = request.clone();
    request.dry_run = true;
    request
}

fn keys_of(request: &ErasureRequest) -> Keys {
    request.keys().ok().flatten().unwrap_or_default()
}

fn overlaps(request: &ErasureRequest, hold: &Erasure) -> bool {
    keys_of(request).overlaps(&hold.keys)
}

fn in_force(view: &ErasureView) -> Option<Numbered> {
    let age_ms = view.age_ms.unwrap_or(0);
    let action = match view.action.as_str() {
        "hold" => Action::Hold { age_ms },
        "retain" => Action::Retain { age_ms },
        "guard" => {
            Action::Guard { delay_ms: age_ms, second_author: view.second_author == Some(true) }
        }
        _ => return None,
    };
    let mut entry = Erasure::new(action, view.keys().ok().flatten().unwrap_or_default());
    entry.reference = view.reference.clone().unwrap_or_default();
    (view.state == "in_force").then_some((LeafIndex::new(view.index), entry))
}

/// The request for a hold, a rule of retention or an end.
fn request(entry: &Erasure) -> ErasureRequest {
    let mut request = match entry.action {
        Action::End { of } => ErasureRequest::end(of.get()),
        Action::Retain { age_ms } => ErasureRequest::retain(&entry.keys, age_ms),
        Action::Hold { age_ms } if age_ms > 0 => ErasureRequest::hold(&entry.keys, Some(age_ms)),
        _ => ErasureRequest::hold(&entry.keys, None),
    };
    request.reference = Some(entry.reference.clone()).filter(|text| !text.is_empty());
    request
}
