//! Steps that every ledger has: its birth, writes, access, keys, restarts.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use scribe_oracle::Rule;

use super::cluster::{replace, start_member};
use super::transfer::check_export;
use crate::http::Message;
use crate::life::{Done, Life, SEGMENT_BYTES, last_words};
use crate::node::Role;
use crate::plan::Birth;
use crate::states::State;

const ARCHIVE_KEY: &str = "Ehl0Z1Xw7v3mQ9cJkq0b8sT5nYf2uRaD6oLpV4xWi/M=\n";

impl Life<'_> {
    /// Runs what creates a ledger. Only that gets the hidden setting: other nodes must take the size from the ledger.
    pub fn create<T>(&mut self, n: usize, create: impl FnOnce(&mut Self) -> Done<T>) -> Done<T> {
        self.nodes[n].settings.insert("test_segment_bytes", format!("{SEGMENT_BYTES}B"));
        let created = create(self);
        self.nodes[n].settings.remove("test_segment_bytes");
        created
    }
}

pub fn begin(life: &mut Life<'_>, birth: Birth) -> Done {
    if birth.archive {
        life.settings.insert("archive", life.store.url());
    }
    if birth.first {
        life.settings.insert("archive_first", "true".to_owned());
    }
    if birth.encrypted {
        let path = life.dir.join("archive.key");
        fs::write(&path, ARCHIVE_KEY)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
        life.settings.insert("archive_key_file", path.display().to_string());
        life.store.is_encrypted = true;
    }
    let n = life.new_node()?;
    life.nodes[n].role = Role::Voter;
    if let Some(release) = life.setup.release.clone().filter(|_| birth.old) {
        life.nodes[n].program = release;
        life.past.insert(State::Upgraded);
    }
    life.create(n, |life| life.start(&[n]))?;
    life.put(n, 10, "published")?;
    life.confide()?;
    life.back_up_keys(n)?;
    life.settle()
}

/// The end of each life: an auditor checks a running node, and then its directory.
pub fn audit(life: &mut Life<'_>) -> Done {
    if life.is(State::AllLost) || life.is(State::Release) {
        return Ok(());
    }
    life.tell("== the audit");
    life.make_store_whole()?;
    life.check_erasures()?;
    let n = life.any_running();
    life.put(n, 10, "published")?;
    let key = life.ledger_key(n)?;
    let mut url = format!("http://{}", life.nodes[n].http);
    if life.is(State::Closed) {
        let (_, token) = admit(life, n)?;
        fs::write(life.nodes[n].dir.join("token"), token)?;
        url += " --token-file token";
    }
    for source in [&url, "data"] {
        if source == "data" {
            life.stop(&[n])?;
            // The audit refuses a directory whose frames are in the archive.
            if life.nodes[n].has_evicted() {
                break;
            }
        }
        life.until("`audit` reaches a verdict", |life| {
            let ran = life.run(n, &format!("audit {source} --vkey {key}"))?;
            match ran.code {
                Some(0) => Ok(Ok(())),
                // A node or the store has not answered.
                Some(2) => Ok(Err(last_words(&ran.said))),
                _ => Err(Rule::Honest
                    .breach("`audit` fails at the end of a life", last_words(&ran.said))
                    .into()),
            }
        })?;
    }
    Ok(())
}

pub fn write(life: &mut Life<'_>) -> Done {
    for _ in 0..=life.below(3) {
        let n = life.any_running();
        let place = life.nodes[n].settings.get("archive");
        let archives = place.is_some_and(|place| place != "none") && life.store.is_whole();
        let wait = match life.below(3) {
            0 if archives => "archived",
            1 if !life.cannot_sign() => "published",
            _ => "appended",
        };
        let length = [0, 100, 5_000][life.below(3)];
        life.put(n, length, wait)?;
    }
    Ok(())
}

/// Reads every value. Without the store, it reads the oldest one, which may be refused.
pub fn read(life: &mut Life<'_>) -> Done {
    if let Some((index, key)) = life.chronicle.readable().first().filter(|_| life.lacks_store()) {
        let n = life.any_running();
        let _ = life.read(n, *index, key)?;
    }
    life.check(true)
}

/// Admits a principal, which enables authentication. Returns its name and its token.
fn admit(life: &mut Life<'_>, n: usize) -> Done<(String, String)> {
    life.until("`access add` succeeds", |life| {
        let name = format!("app{}", life.fresh());
        let ran = life.run(n, &format!("access add {name} --read-all --key-dir keys"))?;
        Ok(if ran.ok { Ok((name, ran.out.trim().to_owned())) } else { Err(last_words(&ran.said)) })
    })
}

pub fn close(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    // The first change of access needs every member.
    let name = format!("app{}", life.fresh());
    let ran = life.run(n, &format!("access add {name} --read-all --key-dir keys"))?;
    if ran.said.contains("start or remove it") {
        if life.is(State::DiskLost) { replace(life)? } else { start_member(life)? }
    }
    if !ran.ok {
        admit(life, n)?;
    }
    life.closed_at = Some(life.observe_current(n)?);
    Ok(())
}

pub fn revoke(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    let (name, token) = admit(life, n)?;
    // A ledger that refuses everyone would pass the other checks.
    let request =
        Message::new("GET /v1/keys?limit=1").with("authorization", format!("Bearer {token}"));
    life.until("a valid token reads", |life| {
        Ok(request.send(life.nodes[n].http, life.setup.patience).json())
    })?;
    // `restore-at` cuts after a write, so this one lets it keep the token and cut off its revocation.
    life.put(n, 10, "appended")?;
    // A stopped voter must know the token, or it would refuse it for the wrong reason.
    if let Some(stopped) = life.stopped() {
        life.start(&[stopped])?;
        life.observe_current(stopped)?;
        life.stop(&[stopped])?;
    }
    life.until("`access revoke` succeeds", |life| {
        let ran = life.run(n, &format!("access revoke {name} --key-dir keys"))?;
        let rules = life.nodes[n].get("/v1/access").json();
        let gone = rules.is_ok_and(|rules| !rules.to_string().contains(&format!("\"{name}\"")));
        Ok(if ran.ok || gone { Ok(()) } else { Err(last_words(&ran.said)) })
    })?;
    let size = life.observe_current(n)?;
    life.revoked.push((size, token));
    Ok(())
}

pub fn rotate_key(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    life.insist(n, "cluster rotate-key")?;
    life.past.insert(State::Rotated);
    life.back_up_keys(n)
}

pub fn restart(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    if life.one_in(2) {
        life.kill(&[n]);
    }
    life.restart(n)
}

pub fn upgrade(life: &mut Life<'_>) -> Done {
    let mut old = life.with_role(Role::Voter);
    old.retain(|n| life.nodes[*n].program != life.setup.program);
    let n = old[life.below(old.len())];
    life.nodes[n].program.clone_from(&life.setup.program);
    if life.nodes[n].runs() { life.restart(n) } else { Ok(()) }
}

/// From this level on, nodes compress. Only a ledger that an old release began lacks it.
pub fn raise_level(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    life.insist(n, "cluster raise-level 6 --yes")?;
    fill(life)
}

/// Seals a few small segments, so that the earlier entries may be compressed.
pub fn fill(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    (0..6).try_for_each(|_| life.put(n, SEGMENT_BYTES as usize * 5 / 8, "appended"))
}

pub fn delete_derived(life: &mut Life<'_>) -> Done {
    life.need_store()?;
    let n = life.any_running();
    life.stop(&[n])?;
    for name in [["index", "tree", "system"][life.below(3)], "order", "fields", "summaries"] {
        life.tell(format!("{}$ rm -rf data/{name}", life.nodes[n].name));
        let _ = fs::remove_dir_all(life.nodes[n].dir.join("data").join(name));
    }
    life.start(&[n])
}

/// Commands on the directories of a stopped node.
pub fn check_stopped(life: &mut Life<'_>) -> Done {
    life.need_store()?;
    let n = life.any_running();
    life.stop(&[n])?;
    let checked = life.run(n, "repair --check --data-dir data --key-dir keys")?;
    if !checked.ok {
        let evidence = checked.out + &last_words(&checked.said);
        life.note(Err(Rule::Honest.breach("`repair --check` fails on a good directory", evidence)));
    }
    if life.nodes[n].flags.is_empty() {
        life.must(n, "export --out ../export.ndjson --data-dir data --key-dir keys")?;
        check_export(life)?;
    }
    life.start(&[n])
}
