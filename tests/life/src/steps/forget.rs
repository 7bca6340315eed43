//! `scribe forget`, through crashes, guards and holds.

use std::fs;
use std::process::Stdio;
use std::time::{Duration, Instant};

use scribe_oracle::Rule;
use serde_json::Value;

use super::events::{SOCKET, STREAM};
use crate::life::{Done, Life, last_words};
use crate::secrets::{Fate, Secret, prefix};

/// Longest wait for the entry after which a node is killed. A rerun may write none.
const CRASH_WAIT: Duration = Duration::from_secs(2);

struct ForgetOrder {
    person: u64,
    reference: String,
    is_guarded: bool,
    /// The values that its runs so far must have erased.
    values: u64,
    /// The values that its newest file shows as held.
    held: u64,
}

/// Forgets a person around a hold, and then again after the hold's end.
pub fn person(life: &mut Life<'_>) -> Done {
    life.heal()?;
    let person = life.person_with(|secret| secret.key == STREAM)?;
    let held = format!("{}card", prefix(person));
    let reference = format!("F-{}", life.fresh());
    let mut order =
        ForgetOrder { person, reference, is_guarded: life.one_in(2), values: 0, held: 0 };
    life.order(&format!("hold add --prefix {held}"))?;
    if order.is_guarded {
        life.order("erasure guard --delay 1ms")?;
    }
    order.run(life, Some(&held))?;
    life.check(true)?;
    end_guard_and_holds(life, &held)?;
    order.is_guarded = false;
    let (n, target) = (life.any_running(), format!("/v1/erasures/orders/{}", order.reference));
    let status =
        life.until("a node shows the order", |life| Ok(life.nodes[n].get(&target).json()))?;
    if order.held > 0 && (status["state"] != "open" || status["released_values"] != order.held) {
        life.note(Err(
            Rule::Honest.breach("the end of a hold does not open its order", status.to_string())
        ));
    }
    order.run(life, None)?;
    // A restore must not find the guard or the hold without its end.
    life.settle()
}

/// Ends the guard, and each hold whose prefix begins with `held`.
pub(super) fn end_guard_and_holds(life: &mut Life<'_>, held: &str) -> Done {
    life.until("the guard ends", |life| {
        let n = life.any_running();
        let list = life.nodes[n].get("/v1/erasures?action=guard&limit=1000").json();
        let line = match list
            .map(|list| list["erasures"].as_array().and_then(|all| all.last().cloned()))
        {
            Ok(Some(last)) if last["state"] == "requested" => format!("confirm {}", last["index"]),
            Ok(Some(last)) if last["age_ms"] != 0 => "guard --delay 0".to_owned(),
            other => return Ok(other.map(drop)),
        };
        Ok(Err(life.run(n, &format!("erasure {line} {SOCKET}"))?.said))
    })?;
    life.until("the hold ends", |life| {
        let Some(hold) = life.in_force("hold", held)?.pop() else { return Ok(Ok(())) };
        let n = life.any_running();
        Ok(Err(life.run(n, &format!("hold end {} {SOCKET}", hold["index"]))?.said))
    })
}

impl ForgetOrder {
    fn run(&mut self, life: &mut Life<'_>, held: Option<&str>) -> Done {
        let (reference, own) = (&self.reference, prefix(self.person));
        let wait = if life.can_finish() { "20s" } else { "1ms" };
        let (user, own_key) = (self.person + 100, own.trim_end_matches('/'));
        // The order's record is enough for the values that were held.
        let places = match self.held > 0 && life.one_in(2) {
            true => String::new(),
            false => format!("--prefix {own} --key {own_key} --in {STREAM} --filter user={user}"),
        };
        let forget = format!(
            "forget {reference} {places} --keep-undecided --wait {wait} --yes --json {SOCKET}"
        );
        let confirm = format!("erasure confirm {reference} --below {} {SOCKET}", u64::MAX);
        maybe_crash(life, &forget)?;
        if self.is_guarded {
            // Requests erase nothing.
            life.check(true)?;
            maybe_crash(life, &confirm)?;
        }
        let n = life.any_running();
        let file = life.until("`forget` finishes", |life| {
            let ran = life.run(n, &forget)?;
            if ran.ok || !life.can_finish() && ran.said.contains("is in force, but not done") {
                let told: Value = serde_json::from_str(&ran.out).unwrap_or_default();
                return Ok(Ok(told["file"].as_str().map(str::to_owned)));
            }
            if self.is_guarded {
                life.run(n, &confirm)?;
            }
            Ok(Err(last_words(&ran.said)))
        })?;
        let target = format!("/v1/erasures/orders/{reference}");
        let status =
            life.until("a node shows the order", |life| Ok(life.nodes[n].get(&target).json()))?;
        life.observe_current(n)?;
        let is_named = |secret: &&mut Secret| {
            secret.fate == Fate::Kept
                && (secret.key.starts_with(&own)
                    || secret.key == own_key
                    || secret.key == STREAM && secret.person == self.person)
        };
        let (staying, going): (Vec<_>, Vec<_>) = life
            .secrets
            .all
            .iter_mut()
            .filter(is_named)
            .partition(|secret| held.is_some_and(|held| secret.key.starts_with(held)));
        let staying = staying.len() as u64;
        for secret in going {
            secret.fate = Fate::Erased(status["newest"].as_u64().unwrap_or_default());
            life.secrets.doomed.append(&mut life.secrets.refusals);
            self.values += 1;
        }
        let mut is_true = status["values"] == self.values && status["waiting"][0].is_null();
        let mut verdict = Value::Null;
        if let Some(file) = file {
            fs::write(life.nodes[n].dir.join("vkey"), life.ledger_key(n)?)?;
            verdict = serde_json::from_str(
                &life.must(n, &format!("verify {file} --vkey vkey --output json"))?.out,
            )
            .unwrap_or_default();
            self.held = staying;
            is_true &= status["held_values"] == staying
                && verdict["order"]["values"] == self.values
                && verdict["order"]["held"][0]["values"].as_u64().unwrap_or(0) == staying;
        }
        if !is_true {
            let found = format!("{} go and {staying} stay, found {status} {verdict}", self.values);
            life.note(
                Err(Rule::Honest.breach("`forget` counts other values than it names", found)),
            );
        }
        Ok(())
    }
}

/// Every second time: starts a command, and kills it with its node after some of its entries.
fn maybe_crash(life: &mut Life<'_>, line: &str) -> Done {
    if life.one_in(2) {
        return Ok(());
    }
    let n = life.any_running();
    let goal = life.observe_current(n)? + 1 + life.below(4) as u64;
    life.tell(format!("{}$ scribe {line} &  # until the size {goal}", life.nodes[n].name));
    let mut command = life.nodes[n].command(&Vec::from_iter(line.split_whitespace()));
    let mut process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let began = Instant::now();
    while began.elapsed() < CRASH_WAIT
        && process.try_wait()?.is_none()
        && life.nodes[n]
            .get("/v1/ledger")
            .json()
            .is_ok_and(|ledger| ledger["tree_size"].as_u64() < Some(goal))
    {}
    life.kill(&[n]);
    let _ = process.kill();
    process.wait()?;
    life.start(&[n])
}
