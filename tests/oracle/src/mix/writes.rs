//! Each acknowledged write is in the ledger, and each entry of the mix has a write that was not refused.

use std::collections::BTreeMap;

use serde_json::Value;

use super::request::{Repeat, Write};
use super::response::{is_fault, items, number};
use super::view::{View, same};
use super::{CheckResult, Ledger, require};
use crate::event::Condition;

/// What the attempts of one write were told.
#[derive(Debug)]
struct Attempts {
    write: Write,
    /// The floor of the first.
    floor: u64,
    /// Attempts that may have appended it without saying so.
    unknown: u64,
    appended_at: Option<u64>,
    condition_failed: bool,
}

impl Attempts {
    /// Whether all attempts have one outcome.
    fn is_once(&self, ledger: &Ledger) -> bool {
        self.write.repeat != Repeat::AfterErasure || ledger.erasures.is_empty()
    }

    /// How often the ledger may have the write at an index that no response gave.
    fn unseen(&self, ledger: &Ledger) -> u64 {
        let is_open = self.appended_at.is_none() && !self.condition_failed;
        if self.is_once(ledger) { self.unknown.min(u64::from(is_open)) } else { self.unknown }
    }
}

enum Outcome {
    /// `replayed` is `None` if the response does not say it.
    Appended {
        first: u64,
        replayed: Option<bool>,
    },
    ConditionFailed {
        step: usize,
        current: Option<u64>,
    },
    Refused,
    Unknown,
}

#[derive(Debug, Default)]
pub(super) struct Writes {
    by_id: BTreeMap<u64, Attempts>,
    /// The id of the write that was acknowledged at each first index.
    owners: BTreeMap<u64, u64>,
    /// Leaves that a node has evicted, with a tree size that it had before.
    pub(super) evictions: Vec<(std::ops::Range<u64>, u64)>,
}

impl View<'_> {
    /// Reads the result of one write: a body, or a line of an upload's results.
    fn outcome(&self, write: &Write, json: &Value) -> CheckResult<Outcome> {
        let length = write.entries().count() as u64;
        let current = json["current_index"].as_u64();
        Ok(match (json["code"].as_str(), current) {
            _ if json.is_null() => Outcome::Unknown,
            (None, _) => {
                let replayed = json["replayed"] == true || json["replayed"] == length;
                Outcome::Appended {
                    first: self.first_index(json, length)?,
                    replayed: Some(replayed),
                }
            }
            (Some("not_published"), Some(last)) => {
                Outcome::Appended { first: (last + 1).saturating_sub(length), replayed: None }
            }
            (Some("condition_failed"), _) => Outcome::ConditionFailed {
                step: json["operation"].as_u64().unwrap_or(0) as usize,
                current,
            },
            (Some("unknown_outcome" | "internal"), _) => Outcome::Unknown,
            // An earlier attempt has appended it. That may be one of the follower, which retries a forwarded write.
            (Some("erased"), _) if !self.ledger.erasures.is_empty() => Outcome::Unknown,
            (Some("not_supported"), _) if self.request.wait() == Some("archived") => {
                Outcome::Refused
            }
            (Some(code), _) if is_fault(code) => Outcome::Refused,
            (Some(code), _) => return Err(format!("a valid write is refused with `{code}`")),
        })
    }

    /// Checks the acknowledgement of `length` entries.
    fn first_index(&self, json: &Value, length: u64) -> CheckResult<u64> {
        let found: Vec<u64> = if let Some(events) = json["events"].as_u64() {
            same("the number of events", events, length)?;
            (number(json, "first_index")?..=number(json, "last_index")?).collect()
        } else {
            let entries = json.get("entries").map_or(std::slice::from_ref(json), items);
            entries.iter().map(|entry| self.summary(entry)).collect::<CheckResult<_>>()?
        };
        let first = found.first().copied().unwrap_or(0);
        same("the acknowledged indexes", found, (first..first + length).collect())?;
        if let Some(proof) = json.get("proof") {
            self.attached_proof(proof, first..first + length)?;
        }
        Ok(first)
    }

    /// One outcome for each write of the request.
    fn outcomes(&self) -> CheckResult<Vec<Outcome>> {
        let (writes, json) = (self.request.writes.iter(), &self.response.json);
        if self.request.route != "POST /v1/entries" || json["code"].is_string() {
            require!(
                json.is_object() || self.response.status == 0 || self.response.is_cut,
                "the body is no JSON object"
            );
            return writes.map(|write| self.outcome(write, json)).collect();
        }
        let lines: Vec<Value> = self.response.lines().collect();
        let done = lines.last().filter(|line| line["done"] == true);
        let outcome = |(at, write): (usize, &Write)| match (lines.get(at), done) {
            (Some(line), _) if line["line"] == at + 1 => {
                self.outcome(write, line.get("error").unwrap_or(line))
            }
            (_, None) => Ok(Outcome::Unknown),
            (_, Some(done)) if done["failed"] != 0 => Ok(Outcome::Refused),
            (_, Some(_)) => Err(format!("line {} has no result", at + 1)),
        };
        writes.enumerate().map(outcome).collect()
    }
}

impl Writes {
    /// Returns the tree size that the response shows; `None` if it states nothing about the ledger.
    pub(super) fn check(&mut self, view: &View<'_>) -> CheckResult<Option<u64>> {
        let (ledger, floor) = (view.ledger, view.floor);
        require!(floor <= ledger.size(), "the ledger has only {} entries", ledger.size());
        let (mut shown, mut last_new) = (None, None);
        for (write, outcome) in view.request.writes.iter().zip(view.outcomes()?) {
            let attempts = self.by_id.entry(write.id).or_insert_with(|| Attempts {
                write: write.clone(),
                floor,
                unknown: 0,
                appended_at: None,
                condition_failed: false,
            });
            match outcome {
                Outcome::Refused => {}
                Outcome::Unknown => attempts.unknown += 1,
                Outcome::ConditionFailed { step, current } => {
                    let step = write
                        .steps
                        .get(step)
                        .ok_or("the failed operation is none of the request")?;
                    let size =
                        ledger.when_newest(&step.key, current, attempts.floor..=ledger.size())?;
                    require!(!ledger.is_met(step, size), "a true condition has failed");
                    require!(
                        attempts.appended_at.is_none(),
                        "the retry of an acknowledged write fails"
                    );
                    attempts.condition_failed = true;
                    shown = shown.max(Some(size));
                }
                // "It is the newest version already" is a read. That version may be a part of a transaction.
                Outcome::Appended { first, replayed }
                    if write.repeat == Repeat::IfChanged && replayed != Some(false) =>
                {
                    let step = &write.steps[0];
                    require!(
                        ledger.row(first)?.is_of(step),
                        "the replayed write is not at index {first}"
                    );
                    let read = ledger.when_newest(&step.key, Some(first), floor..=ledger.size());
                    let lost = |wrong| format!("an acknowledged plain write is lost: {wrong}");
                    shown = Some(read.map_err(lost)?);
                    attempts.unknown += u64::from(replayed.is_none());
                }
                Outcome::Appended { first, replayed } => {
                    let rows = ledger.transaction(first);
                    require!(
                        ledger.has(write, first),
                        "an acknowledged write is not at index {first}, or its condition is false there: {rows:?}"
                    );
                    shown = shown.max(Some(first + rows.len() as u64));
                    require!(
                        first >= attempts.floor,
                        "a new write is acknowledged at the old index {first}"
                    );
                    require!(
                        !attempts.condition_failed,
                        "the retry of a failed condition is appended"
                    );
                    let before = attempts.appended_at.replace(first).unwrap_or(first);
                    require!(
                        before == first || !attempts.is_once(ledger),
                        "a write is at {before} and at {first}"
                    );
                    let owner = *self.owners.entry(first).or_insert(write.id);
                    require!(owner == write.id, "two writes are acknowledged at index {first}");
                    if replayed == Some(false) {
                        require!(
                            last_new.replace(first) < Some(first),
                            "the lines are appended out of order"
                        );
                    }
                    self.check_changes(ledger, write, first)?;
                }
            }
        }
        Ok(shown)
    }

    /// The same plain write again is the same version, unless that version is erased or evicted.
    fn check_changes(&self, ledger: &Ledger, write: &Write, index: u64) -> CheckResult {
        let Some(before) = ledger.newest(&write.steps[0].key, index) else { return Ok(()) };
        let earlier = self.owners.get(&before).map(|id| self.by_id[id].write.repeat);
        let is_repeated = (write.repeat, earlier) == (Repeat::IfChanged, Some(Repeat::IfChanged))
            && ledger.row(before)?.erased_by.is_none()
            && !self
                .evictions
                .iter()
                .any(|(leaves, size)| leaves.contains(&before) && *size <= index)
            && ledger.has(write, before);
        require!(
            !is_repeated,
            "a plain write repeats version {before}, and is appended at {index}"
        );
        Ok(())
    }

    /// Finds a write of unknown outcome for each entry that no response has named.
    pub(super) fn explain(&self, ledger: &Ledger) -> CheckResult {
        let open = self.by_id.values().flat_map(|one| (0..one.unseen(ledger)).map(move |_| one));
        let mut open: Vec<&Attempts> = open.collect();
        // Of equal deletes, an entry takes the one that fits the fewest other entries.
        open.sort_by_key(|one| match one.write.steps[0].condition {
            Condition::Index(_) => 0,
            Condition::Absent => 1,
            Condition::None => 2,
        });
        for (index, row) in (0..).zip(&ledger.rows) {
            if !row.is_of_mix() || row.continues || self.owners.contains_key(&index) {
                continue;
            }
            let rows = ledger.transaction(index);
            let fits = |one: &&Attempts| one.floor <= index && ledger.has(&one.write, index);
            let Some(at) = open.iter().position(fits) else {
                return Err(format!(
                    "entry {index} was refused, is there twice, or was never sent: {rows:?}"
                ));
            };
            // An erased value fits many writes, and must not take the write of another entry.
            if rows.iter().all(|row| row.erased_by.is_none()) {
                open.remove(at);
            }
        }
        Ok(())
    }
}
