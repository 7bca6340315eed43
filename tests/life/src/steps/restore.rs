//! The loss of all disks, and the ways back. The operator here may be careless, but follows each hint and never lies.

use std::fs;

use scribe_oracle::Rule;
use scribe_proof::Hash;

use super::cluster::init;
use super::forget::end_guard_and_holds;
use crate::http::Message;
use crate::life::{Done, Life, last_words, refused};
use crate::node::Role;
use crate::states::State;

const DIRECTORIES: &str = "--data-dir data --key-dir keys";
/// No way out has more turns.
const HINTS_MAX: usize = 8;

/// How a restored or imported directory comes to its first start.
#[derive(Default)]
pub struct Way {
    /// How many of the old ledger's entries it must have.
    pub promised: u64,
    /// Erasures and revocations below this size hold, also if their entries are cut off.
    pub lasting_below: u64,
    /// What the last command has told the operator to do.
    pub advice: Option<String>,
    /// Whether the ledger had more entries.
    pub cut: bool,
    /// Whether `cluster init` comes before the first start.
    pub init: bool,
    /// Whether new keys come with the owner key.
    pub is_owned: bool,
}

/// Tree size and root hash from the output of `scribe restore`.
pub fn restored(out: &str) -> Option<(u64, Hash)> {
    Some((
        word_after(out, "restored ")?.parse().ok()?,
        Hash::from_hex(word_after(out, "root hash ")?).ok()?,
    ))
}

fn word_after<'a>(text: &'a str, words: &str) -> Option<&'a str> {
    text.split_once(words)?.1.split_whitespace().next()
}

fn hints(said: &str) -> String {
    last_words(said).split_once("hint:").unwrap_or_default().1.to_owned()
}

pub fn destroy_voters(life: &mut Life<'_>) {
    life.tell("all disks are lost");
    for n in [life.with_role(Role::Voter), life.with_role(Role::Dead)].concat() {
        life.nodes[n].destroy(Role::Aside);
    }
}

pub fn lose_all(life: &mut Life<'_>) -> Done {
    life.settle()?;
    // Mostly with a last write that is signed, and not archived yet.
    if !life.one_in(3) {
        let (n, wait) =
            (life.any_running(), if life.cannot_sign() { "appended" } else { "published" });
        life.put(n, 10, wait)?;
        life.observe(n)?;
    }
    destroy_voters(life);
    Ok(())
}

/// The argument of `--trust-checkpoint`: the largest checkpoint that a client has.
fn trusted(life: &mut Life<'_>, may_say_archive: bool) -> Done<&'static str> {
    let (size, text) = life.newest.clone().unwrap_or_default();
    let in_archive = size <= life.chronicle.archived_size() && life.store.damage.is_none();
    if may_say_archive && in_archive && (size == 0 || !life.one_in(3)) {
        return Ok("archive");
    }
    fs::write(life.dir.join("newest.txt"), text)?;
    Ok(if size == 0 { "none" } else { "../newest.txt" })
}

/// Runs `scribe restore` on a machine until it has made a directory, and follows the hints on the way.
pub(super) fn fetch(life: &mut Life<'_>, n: usize, mut at: Option<u64>, trust: bool) -> Done<Way> {
    let (mut said, mut moves) = (String::new(), at.is_some() && life.one_in(2));
    for _ in 0..HINTS_MAX {
        let mut line = format!("restore {} {DIRECTORIES}", life.store.url());
        line.extend(at.map(|at| format!(" --at {at}")));
        if moves && !life.store.is_away() {
            line += &format!(" --new-archive {}", life.store.next_url()?);
        }
        let trust = if trust { trusted(life, true)? } else { "none" };
        line.extend((trust != "none").then(|| format!(" --trust-checkpoint {trust}")));
        // A silence ends while the command runs.
        let was_away = life.store.is_away();
        let ran = life.run(n, &line)?;
        let whole = life.promised_size();
        let (least, most) = at.map_or((whole, u64::MAX), |at| (at.min(whole), at));
        let lasting_below = if life.store.damage.is_none() { whole } else { 0 };
        let mut way = Way { promised: least, lasting_below, cut: at.is_some(), ..Way::default() };
        if let Some((size, root)) = restored(&ran.out).filter(|_| ran.ok) {
            life.chronicle.reported("restore", size, root, least..=most)?;
            if at.is_none() {
                life.check_disk(n, "a restore");
            }
            way.promised = size;
            way.advice = ran.out.split_once("next:").map(|(_, next)| next.to_owned());
            way.cut |= ran.out.contains("a divergent history");
            return Ok(way);
        }
        said = ran.said;
        let hints = hints(&said);
        let shorter = word_after(&hints, "--at ").and_then(|size| size.parse().ok());
        if let Some(size) = shorter.filter(|size| *size > 0 && life.store.damage.is_some()) {
            at = Some(size);
        } else if hints.contains("--new-keys") {
            return Ok(Way { advice: Some(hints), cut: true, ..way });
        } else if hints.contains("--new-archive URL") && !moves {
            moves = true;
        } else if hints.contains("--new-archive names an empty place") {
            life.tell("the objects of the earlier restore are deleted from the new archive");
            life.store.empty_next_place()?;
        } else if hints.contains("new directory") {
            life.tell(format!("{}$ rm -rf data", life.nodes[n].name));
            fs::remove_dir_all(life.nodes[n].dir.join("data"))?;
        } else if was_away {
            life.store_back()?;
        } else if life.store.damage.as_ref().is_some_and(|damage| !damage.start_is_whole) {
            life.make_store_whole()?;
        } else {
            break;
        }
    }
    let archive =
        if life.store.damage.is_some() { "that lacks a late object" } else { "that is whole" };
    let kind = format!("`restore` refuses an archive {archive}, and no hint leads out");
    Err(Rule::Serves.breach(kind, last_words(&said)).into())
}

/// Does what a hint says. Returns the next hint if that is refused, and `Err(())` for a hint that the operator cannot use.
fn follow(
    life: &mut Life<'_>,
    n: usize,
    hint: &str,
    way: &mut Way,
) -> Done<Result<Option<String>, ()>> {
    let has_keys = life.nodes[n].dir.join("keys/ledger.key").exists();
    if hint.contains("--trust-checkpoint") && has_keys {
        let checkpoint = trusted(life, false)?;
        let ran = life.run(n, &format!("repair --trust-checkpoint {checkpoint} {DIRECTORIES}"))?;
        way.cut |= !ran.ok;
        return Ok(Ok((!ran.ok).then(|| hints(&ran.said))));
    }
    if hint.contains("--new-keys") {
        life.tell(format!("{}$ rm -rf keys", life.nodes[n].name));
        let _ = fs::remove_dir_all(life.nodes[n].dir.join("keys"));
        life.nodes[n].flags.clear();
        // docs/archive.md, Point-in-time restore
        if way.cut && life.is(State::Archived) {
            life.new_archive()?;
        }
        life.nodes[n].settings = life.settings.clone();
        let owner = if way.is_owned { "--owner-key ../owner.key" } else { "" };
        life.must(n, &format!("repair --new-keys --yes {owner} {DIRECTORIES}"))?;
        life.newest = None;
        life.past.remove(&State::Rotated);
    } else if hint.contains("copy its objects") {
        life.tell("the log of the old archive is copied to the new place");
        life.store.copy_earlier_place()?;
    } else if hint.contains("empty folder") {
        life.new_archive()?;
    } else {
        return Ok(Err(()));
    }
    life.nodes[n].settings = life.settings.clone();
    Ok(Ok(None))
}

/// Starts a restored or imported directory, follows the hints, and lets the ledger continue there.
pub fn go_on(life: &mut Life<'_>, n: usize, mut way: Way) -> Done {
    let mut hint = way.advice.take().filter(|advice| advice.contains("scribe repair"));
    for turn in 0.. {
        if let Some(text) = hint.take() {
            match follow(life, n, &text, &mut way)? {
                Ok(next) if turn < HINTS_MAX => hint = next,
                _ => {
                    return Err(Rule::Serves
                        .breach("no hint leads a restored node to its start", text)
                        .into());
                }
            }
            continue;
        }
        if way.init && life.nodes[n].flags.is_empty() {
            init(life, n)?;
        }
        life.spawn(n)?;
        match life.outcome_of_start(n)? {
            Some(refusal) => hint = Some(format!("{} ({refusal})", hints(&refusal))),
            None => break,
        }
    }
    life.nodes[n].role = Role::Voter;
    let view = life.view(n)?;
    let kept = life.chronicle.continued(&view.leaves, way.promised)?;
    continue_access(life, n, kept, way.lasting_below)?;
    if way.cut && life.past.contains(&State::Restored) {
        life.past.insert(State::Cut);
    }
    life.continue_secrets(n, kept, way.lasting_below)?;
    life.put(n, 10, "published")?;
    life.settle()?;
    life.back_up_keys(n)?;
    life.check(true)
}

/// Revocations after the `kept` entries must hold again if they are below `lasting_below`, and so must the closing.
fn continue_access(life: &mut Life<'_>, n: usize, kept: u64, lasting_below: u64) -> Done {
    let read = |life: &mut Life<'_>| Ok(life.nodes[n].get("/v1/access").json());
    if let Some(at) = life.closed_at.filter(|at| *at > kept) {
        let rules = life.until("the access rules are read", read)?;
        life.closed_at = rules["epoch"].as_u64().filter(|_| rules["closed"] == true);
        if life.closed_at.is_none() && at <= lasting_below {
            return Err(Rule::Closed
                .breach("a restore opens the ledger", rules.to_string())
                .into());
        }
    }
    life.revoked.retain(|(at, _)| *at <= kept.max(lasting_below));
    let size = life.observe_current(n)?;
    life.revoked.iter_mut().filter(|(at, _)| *at > kept).for_each(|(at, _)| *at = size);
    Ok(())
}

/// Lets the ledger continue in a directory that [`fetch`] has made.
pub(super) fn take_over(life: &mut Life<'_>, n: usize, way: Way) -> Done {
    // The rest of a damaged archive is given up.
    let was_damaged = life.store.damage.take().is_some();
    if was_damaged || way.cut {
        life.drop_copy();
    }
    life.past.insert(State::Restored);
    go_on(life, n, way)?;
    // A lost object can cut the ledger in the middle of the step `forget`.
    if was_damaged { end_guard_and_holds(life, "people/") } else { Ok(()) }
}

/// A new machine, mostly with the `.key` files or the whole key directory from the backup.
fn machine(life: &mut Life<'_>) -> Done<(usize, bool)> {
    let n = life.new_node()?;
    let keys = [Some(".key"), Some(".key"), Some(""), None][life.below(4)];
    if let Some(ending) = keys {
        life.fetch_keys(n, ending)?;
    }
    Ok((n, keys.is_some() && !life.one_in(4)))
}

/// A tree size between two archived writes.
fn earlier_size(life: &mut Life<'_>) -> Option<u64> {
    let mut sizes: Vec<u64> =
        life.chronicle.readable().iter().map(|(index, _)| index + 1).collect();
    sizes.retain(|size| *size < life.chronicle.archived_size());
    (!sizes.is_empty()).then(|| sizes[life.below(sizes.len())])
}

pub fn plain(life: &mut Life<'_>) -> Done {
    let (n, trust) = machine(life)?;
    let way = fetch(life, n, None, trust)?;
    take_over(life, n, way)
}

pub fn at(life: &mut Life<'_>) -> Done {
    let ((n, trust), at) = (machine(life)?, earlier_size(life));
    let way = fetch(life, n, at, trust)?;
    take_over(life, n, way)
}

/// All disks are lost, and the ledger is restored to this tree size.
pub fn back_to(life: &mut Life<'_>, size: u64) -> Done {
    destroy_voters(life);
    let (n, trust) = machine(life)?;
    let way = fetch(life, n, Some(size), trust)?;
    take_over(life, n, way)
}

/// The backup has an old `last-signed`. The operator names no checkpoint, and starts the node without reading on.
pub fn with_old_keys(life: &mut Life<'_>) -> Done {
    let n = life.new_node()?;
    life.fetch_keys(n, "")?;
    let way = fetch(life, n, None, false)?;
    take_over(life, n, Way { advice: None, ..way })
}

/// The command is repeated in the same directory, half of the time with `--at`.
pub fn twice(life: &mut Life<'_>) -> Done {
    let (n, trust) = machine(life)?;
    fetch(life, n, None, false)?;
    let at = earlier_size(life).filter(|_| life.one_in(2));
    let way = fetch(life, n, at, trust)?;
    take_over(life, n, way)
}

pub fn then_init(life: &mut Life<'_>) -> Done {
    let (n, trust) = machine(life)?;
    let way = fetch(life, n, None, trust)?;
    take_over(life, n, Way { init: true, ..way })
}

/// The operator believes that the ledger is lost, but it lives and writes. The restored node must not sign beside it.
pub fn beside(life: &mut Life<'_>) -> Done {
    life.settle()?;
    let n = life.new_node()?;
    life.fetch_keys(n, ".key")?;
    let way = fetch(life, n, None, true)?;
    let old = life.any_running();
    life.put(old, 10, "published")?;
    life.observe(old)?;
    life.settle()?;
    if !way.cut && !life.one_in(3) {
        init(life, n)?;
    }
    life.spawn(n)?;
    match life.outcome_of_start(n)? {
        Some(refusal) if hints(&refusal).is_empty() => life.note(Err(refused("serve", &refusal))),
        Some(_) => {}
        None => {
            life.nodes[n]
                .ask(&Message::new("PUT /v1/keys/rival?wait=published").with_body("value"));
            let view = life.view(n)?;
            let ready = Rule::OneHistory.breach("a restored node is ready beside the old one", "");
            let signed = life.check_signatures(&view);
            life.note(signed.and(Err(ready)));
        }
    }
    life.nodes[n].destroy(Role::Aside);
    Ok(())
}
