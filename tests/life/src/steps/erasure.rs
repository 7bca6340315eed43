//! Erasures, holds, and old copies that must bring nothing back.

use std::fs;

use scribe_oracle::{Rule, segment};
use serde_json::Value;

use super::cluster::{replace, start_member};
use super::events::{SOCKET, STREAM};
use super::transfer::{continue_from_export, make_export};
use crate::life::{Done, Life, Ran, last_words};
use crate::secrets::{Fate, Secret, prefix};
use crate::states::State;
use crate::store::objects::files_below;
use crate::traces::plain;

impl Life<'_> {
    /// Whether all that *done* waits for is there.
    pub fn can_finish(&self) -> bool {
        let away = [State::Lagging, State::DiskLost, State::AllLost];
        self.store.is_whole() && !away.iter().any(|state| self.is(*state))
    }

    /// What comes after each step. It waits for *done* if nothing holds it up, and searches the files.
    pub fn check_erasures(&mut self) -> Done {
        let running = self.running();
        let Some(&n) = running.first().filter(|_| self.secrets.are_pending()) else {
            return if self.secrets.gone.is_empty() { Ok(()) } else { self.search_everywhere() };
        };
        let is_done = self.until("an erasure is done", |life| {
            let list = life.nodes[n].get("/v1/erasures?action=erase&limit=1000").json();
            Ok(list.and_then(|list| {
                let mut erasures = list["erasures"].as_array().into_iter().flatten();
                // Retention may wait an hour for the end of its segment.
                match erasures.find(|it| it["state"] == "in_force" && it["ground"] != "retention") {
                    Some(open) if life.can_finish() => {
                        Err(life.nodes[n].get(&format!("/v1/erasures/{}", open["index"])).text())
                    }
                    open => Ok(open.is_none()),
                }
            }))
        })?;
        if !is_done {
            return Ok(());
        }
        self.tell("all erasures are done");
        let (secrets, mut with_receipt) = (&mut self.secrets, None);
        secrets.gone.append(&mut secrets.doomed);
        for (at, secret) in secrets.all.iter_mut().enumerate() {
            if let Fate::Erased(by) = secret.fate {
                secret.fate = Fate::Gone(by);
                secrets.gone.extend_from_slice(&secret.traces);
                with_receipt = with_receipt.or(secret.receipt.is_some().then_some(at));
            }
        }
        self.settle()?;
        self.search_everywhere()?;
        self.compare_segments()?;
        self.check(true)?;
        match with_receipt.filter(|_| self.store.is_whole()) {
            Some(at) => self.verify_old_receipt(n, at),
            None => Ok(()),
        }
    }

    /// The receipt from before the erasure stays valid, and shows the erasure with that one's two receipts.
    fn verify_old_receipt(&mut self, n: usize, at: usize) -> Done {
        let (receipt, key) = self.secrets.all[at].receipt.clone().unwrap_or_default();
        let (home, mut line) =
            (self.nodes[n].dir.clone(), "verify old.proof --vkey vkey".to_owned());
        if let Some(by) =
            self.erased_by(n, at)?.filter(|_| self.ledger_key(n).is_ok_and(|now| now == key))
        {
            let view = self.until("a node shows an erasure", |life| {
                Ok(life.nodes[n].get(&format!("/v1/erasures/{by}")).json())
            })?;
            for (name, index) in [("erasure", &view["index"]), ("done", &view["closed_by"])] {
                let text = self.text_of(n, &format!("/v1/erasures/{index}/receipt"))?;
                fs::write(home.join(format!("{name}.proof")), text)?;
                line += &format!(" --{name} {name}.proof");
            }
        }
        fs::write(home.join("old.proof"), receipt)?;
        fs::write(home.join("vkey"), key)?;
        self.must(n, &line).map(drop)
    }

    /// Runs a command that writes erasure entries. The first of them needs every member.
    pub fn order(&mut self, line: &str) -> Done<(Ran, bool)> {
        let (n, line) = (self.any_running(), format!("{line} --output json"));
        let ran = self.run(n, &format!("{line} {SOCKET}"))?;
        // Without its store, a hold takes effect all the same.
        if ran.ok || ran.said.contains("is in force, but is not archived yet") {
            return Ok((ran, true));
        }
        if ran.said.contains("start or remove it") && self.is(State::DiskLost) {
            replace(self)?;
        } else if ran.said.contains("start or remove it") {
            start_member(self)?;
        } else if self.lacks_store() || self.cannot_sign() {
            self.healed = true;
            self.make_store_whole()?;
        }
        let n = self.any_running();
        Ok((self.insist(n, &line)?, false))
    }

    /// Runs `scribe erase`, which must erase exactly the secrets that `is_named` chooses.
    fn erase(&mut self, arguments: &str, is_named: impl Fn(&Secret) -> bool) -> Done {
        let named = self.secrets.all.iter().filter(|it| it.fate == Fate::Kept && is_named(it));
        let markers: Vec<_> = named.map(|secret| secret.marker.clone()).collect();
        self.count_compressed_secrets(&markers);
        let (ran, at_once) = self.order(&format!("erase {arguments} --yes"))?;
        let told: Value = serde_json::from_str(&ran.out).unwrap_or_default();
        let n = self.any_running();
        let size = self.observe_current(n)?;
        let by = told["entries"].as_array().and_then(|entries| entries.last()?.as_u64());
        let mut count = 0;
        for secret in self
            .secrets
            .all
            .iter_mut()
            .filter(|secret| secret.fate == Fate::Kept && is_named(secret))
        {
            secret.fate = Fate::Erased(by.filter(|_| at_once).unwrap_or(size - 1));
            count += 1;
        }
        if at_once && told["values"].as_u64().is_some_and(|values| values != count) {
            self.note(Err(Rule::Honest.breach(
                "`erase` counts other values than it names",
                format!("{told}, named: {count}"),
            )));
        }
        if count > 0 {
            self.secrets.doomed.append(&mut self.secrets.refusals);
        }
        Ok(())
    }

    /// A person who has such a secret left: mostly the oldest, whose entries may be sealed, evicted or a release's.
    pub fn person_with(&mut self, has: impl Fn(&Secret) -> bool) -> Done<u64> {
        let old = self.secrets.all.iter().find(|secret| secret.fate == Fate::Kept && has(secret));
        match old.map(|secret| secret.person).filter(|_| !self.one_in(3)) {
            Some(person) => Ok(person),
            None => self.confide(),
        }
    }

    pub fn erase_person(&mut self, person: u64) -> Done {
        let prefix = prefix(person);
        self.erase(&format!("--prefix {prefix} --reference T-{person}"), |secret| {
            secret.key.starts_with(&prefix)
        })
    }

    /// Writes `erasures.jsonl`, and returns the name of the ledger.
    pub fn keep_list(&mut self) -> Done<String> {
        if self.cannot_sign() {
            self.make_store_whole()?;
        }
        let n = self.any_running();
        let _ = fs::remove_file(self.dir.join("erasures.jsonl"));
        self.insist(n, "erasure list --out ../erasures.jsonl")?;
        Ok(self.ledger_key(n)?.split('+').next().unwrap_or_default().to_owned())
    }

    /// Kills a node now and then, while it may be in its pass.
    fn disturb(&mut self) -> Done {
        if self.one_in(4) {
            let n = self.any_running();
            self.kill(&[n]);
            self.start(&[n])?;
        }
        Ok(())
    }
}

fn is_card(secret: &Secret) -> bool {
    secret.key.ends_with("/card")
}

pub fn confide(life: &mut Life<'_>) -> Done {
    life.confide().map(drop)
}

pub fn key(life: &mut Life<'_>) -> Done {
    let key = format!("{}card", prefix(life.person_with(is_card)?));
    life.erase(&key, |secret| secret.key == key)?;
    life.disturb()
}

pub fn version(life: &mut Life<'_>) -> Done {
    let key = format!("{}card", prefix(life.person_with(is_card)?));
    let versions =
        life.secrets.all.iter().filter(|secret| secret.key == key && secret.fate == Fate::Kept);
    let versions: Vec<u64> = versions.map(|secret| secret.index).collect();
    let index = versions[life.below(versions.len())];
    life.erase(&format!("{key} --index {index} --ground mistake"), |secret| secret.index == index)?;
    life.disturb()
}

pub fn by_prefix(life: &mut Life<'_>) -> Done {
    let person = life.person_with(|secret| secret.key.ends_with("/name"))?;
    life.erase_person(person)?;
    life.disturb()
}

/// Erases a person's events. Then no node finds them, and each counts them.
pub fn found(life: &mut Life<'_>) -> Done {
    let person = life.person_with(|secret| secret.key == STREAM)?;
    let user = person + 100;
    let is_named = |secret: &Secret| secret.key == STREAM && secret.person == person;
    let indexes = life.secrets.all.iter().filter(|secret| is_named(secret));
    let list: String = indexes.map(|secret| format!("{}\n", secret.index)).collect();
    // Any node may run the command, each in its own directory.
    let path = life.dir.join("indexes");
    fs::write(&path, list)?;
    life.erase(&format!("{STREAM} --indexes-from {}", path.display()), is_named)?;
    let target = format!("/v1/find?prefix={STREAM}&field=user&value={user}&all=true");
    for n in life.running().into_iter().filter(|_| !life.lacks_store()).collect::<Vec<_>>() {
        let page =
            life.until("a node finds events", |life| Ok(life.nodes[n].get(&target).json()))?;
        if page["entries"][0] != Value::Null || page["erased"].as_u64() < Some(1) {
            life.note(Err(Rule::Erased
                .breach("a search finds erased events, or does not count them", page.to_string())));
        }
    }
    life.disturb()
}

/// Nothing is erased under a hold, also after a restart. Then the hold ends.
pub fn hold(life: &mut Life<'_>) -> Done {
    let person = life.person_with(is_card)?;
    let (prefix, holds) = (prefix(person), "/v1/erasures?action=hold&limit=1000");
    life.order(&format!("hold add {prefix}card"))?;
    life.disturb()?;
    let n = life.any_running();
    life.until("`erase` names the hold", |life| {
        let ran = life.run(n, &format!("erase --prefix {prefix} --yes {SOCKET}"))?;
        if ran.ok {
            return Err(Rule::Kept.breach("`erase` ends with 0 under a hold", ran.out).into());
        }
        if life.lacks_store() && !ran.said.contains("hold") {
            life.need_store()?;
        }
        Ok(if ran.said.contains("hold") { Ok(()) } else { Err(last_words(&ran.said)) })
    })?;
    life.check(true)?;
    // A command that was repeated has added two.
    life.until("all holds have ended", |life| {
        let Ok(list) = life.nodes[n].get(holds).json() else {
            return Ok(Err("no list".to_owned()));
        };
        let mut holds = list["erasures"].as_array().into_iter().flatten();
        let Some(hold) = holds.find(|hold| hold["state"] == "in_force") else { return Ok(Ok(())) };
        Ok(Err(life.run(n, &format!("hold end {} {SOCKET}", hold["index"]))?.said))
    })?;
    // A restore must not find the hold without its end.
    life.settle()?;
    life.erase_person(person)
}

/// The ledger continues from an export that is older than an erasure, and the operator repeats it.
pub fn again(life: &mut Life<'_>) -> Done {
    let person = life.confide()?;
    let size = make_export(life)?;
    life.erase_person(person)?;
    let origin = life.keep_list()?;
    // The old keys have signed more than the export has.
    continue_from_export(life, size, false)?;
    let prefix = prefix(person);
    let again = format!("--again ../erasures.jsonl --below {size} --of {origin}");
    life.erase(&again, |secret| secret.key.starts_with(&prefix))
}

/// The archive gets its objects from before an erasure back, and a node repairs its segments or takes them back from there.
pub fn old_copy(life: &mut Life<'_>) -> Done {
    life.healed |= !life.store.is_whole();
    life.make_store_whole()?;
    life.check_erasures()?;
    let person = life.person_with(|secret| secret.key.ends_with("/name"))?;
    life.settle()?;
    let old = life.objects("log/")?;
    life.erase_person(person)?;
    life.check_erasures()?;
    if life.secrets.are_pending() {
        return Ok(());
    }
    life.drop_copy();
    let n = life.any_running();
    life.stop(&[n])?;
    life.tell("the archive gets the objects of an old copy");
    old.iter().try_for_each(|(name, bytes)| life.store.objects().put(name, bytes))?;
    let is_marked = |file: &[u8]| {
        let has_mark = |batch: segment::Batch<'_>| {
            batch.entries.iter().any(|(_, record)| !record.is_empty() && segment::is_mark(record))
        };
        segment::sealed(file).is_some() && segment::batches(file).any(has_mark)
    };
    let mut lost = files_below(&life.nodes[n].dir.join("data/log"));
    lost.retain(|(path, _)| fs::read(path).is_ok_and(|file| is_marked(&plain(&file))));
    for (path, _) in &lost {
        life.tell(format!("{}$ rm {}", life.nodes[n].name, path.display()));
        fs::remove_file(path)?;
    }
    life.nodes[n].settings.remove("archive_keep");
    life.start(&[n])?;
    life.until("a node has all its segments again", |life| {
        let lacks = life.nodes[n].has_evicted() || lost.iter().any(|(path, _)| !path.exists());
        Ok(if lacks { Err(last_words(&life.nodes[n].log())) } else { Ok(()) })
    })?;
    life.search_node(n);
    life.erase_in_archive()?;
    life.roll_out_settings()
}
