//! Steps of the archive, and the faults of its store.

use scribe_oracle::{Chronicle, Rule};
use serde_json::Value;

use super::restore::restored;
use crate::checker::hash;
use crate::life::{Done, Life, Ran, SEGMENT_BYTES, last_words, refused};
use crate::node::Role;
use crate::states::State;
use crate::store::{Damage, Outage};

impl Life<'_> {
    pub fn store_back(&mut self) -> Done {
        if self.store.is_away() {
            self.tell("the store is back");
            self.chronicle.store_away_at(None);
            self.store.set(None)?;
        }
        Ok(())
    }

    /// Ends an outage, and repairs damage as docs/archive.md says.
    pub fn make_store_whole(&mut self) -> Done {
        self.store_back()?;
        let Some(damage) = self.store.damage.take() else { return Ok(()) };
        let (voters, copies) = (self.running(), self.with_role(Role::Copy));
        self.kill(&[&voters[..], &copies[..]].concat());
        self.store.remove_changed(&damage)?;
        if voters.is_empty() || self.settings.contains_key("archive_keep") || self.one_in(4) {
            self.tell("the lost objects are put back from a copy");
            self.put_back(&damage.saved)?;
        }
        // An emptied archive begins again only with a key that each member has. The leader's hint says so.
        if self.is(State::Encrypted) {
            voters.iter().for_each(|n| self.nodes[*n].settings.clone_from(&self.settings));
        }
        self.start(&voters)?;
        // The new leader has not said yet what the archive holds.
        let (wanted, n) = (self.chronicle.archived_size(), self.other_machine()?);
        self.until("the archive is repaired", |life| {
            let checked = life.check_archive(n)?;
            let size =
                serde_json::from_str::<Value>(&checked.out).unwrap_or_default()["size"].as_u64();
            Ok(if size >= Some(wanted) {
                Ok(())
            } else {
                Err(checked.out + &last_words(&checked.said))
            })
        })?;
        self.start(&copies)
    }

    fn put_back(&mut self, saved: &[(String, Vec<u8>)]) -> Done {
        self.store.put_back(saved)?;
        if self.secrets.any_erased() || !self.secrets.gone.is_empty() {
            self.erase_in_archive()?;
        }
        Ok(())
    }

    /// What the operator owes an archive that got objects from an old copy.
    pub fn erase_in_archive(&mut self) -> Done {
        let (n, line) = (self.other_machine()?, format!("archive erase {}", self.store.url()));
        self.until("`archive erase` succeeds", |life| {
            let ran = life.run(n, &line)?;
            // Such an erasure is not done, so the next leader carries it out. Now no node may run.
            let is_left = ran.said.contains("does not hold their whole segment yet");
            Ok(if ran.ok || is_left { Ok(()) } else { Err(last_words(&ran.said)) })
        })
    }

    /// The entries that a check or a restore must have if it ends with 0. An archive may lose its end without a trace.
    pub fn promised_size(&self) -> u64 {
        match &self.store.damage {
            Some(damage) if damage.lost_end => 0,
            _ => self.chronicle.archived_size(),
        }
    }

    /// Before a step that reads evicted segments.
    pub fn need_store(&mut self) -> Done {
        if !self.lacks_store() {
            return Ok(());
        }
        self.healed = true;
        self.make_store_whole()
    }

    /// Moves the ledger's settings to an empty place. A read replica ends: its archive does not grow any more.
    pub fn new_archive(&mut self) -> Done {
        self.store_back()?;
        self.drop_copy();
        self.store.new_place()?;
        self.chronicle.new_archive();
        self.settings.insert("archive", self.store.url());
        Ok(())
    }

    pub fn drop_copy(&mut self) {
        for n in self.with_role(Role::Copy) {
            self.nodes[n].destroy(Role::Aside);
        }
    }

    /// A machine that reaches the store, and has none of the ledger's settings.
    fn other_machine(&mut self) -> Done<usize> {
        let n = self.new_node()?;
        self.nodes[n].settings.retain(|name, _| {
            ["archive_endpoint", "archive_interval", "archive_key_file"].contains(name)
        });
        Ok(n)
    }

    fn check_archive(&mut self, n: usize) -> Done<Ran> {
        self.run(n, &format!("archive check {} --output json --expect-entries", self.store.url()))
    }
}

pub fn begin(life: &mut Life<'_>) -> Done {
    life.settings.insert("archive", life.store.url());
    life.roll_out_settings()?;
    life.settle()
}

pub fn first(life: &mut Life<'_>) -> Done {
    life.settings.insert("archive_first", "true".to_owned());
    life.roll_out_settings()?;
    // Earlier checkpoints may be larger than the archive.
    life.settle()
}

/// Makes the archive a fact of a ledger that was begun without it.
pub fn record(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    life.insist(n, "archive record").map(drop)
}

/// Keeps one segment on each disk, and writes many.
pub fn evict(life: &mut Life<'_>) -> Done {
    life.settings.insert("archive_keep", format!("{SEGMENT_BYTES}B"));
    life.roll_out_settings()?;
    let n = life.any_running();
    for _ in 0..10 {
        life.put(n, SEGMENT_BYTES as usize * 7 / 8, "appended")?;
    }
    life.settle()?;
    if !life.store.is_whole() {
        return Ok(());
    }
    life.until("each node evicts", |life| {
        let late = life.running().into_iter().find(|n| !life.nodes[*n].has_evicted());
        Ok(late.map_or(Ok(()), |n| Err(life.nodes[n].name.clone())))
    })
}

pub fn copy(life: &mut Life<'_>) -> Done {
    life.settle()?;
    let n = life.other_machine()?;
    life.nodes[n].flags = vec!["--follow".to_owned(), life.store.url()];
    life.nodes[n].role = Role::Copy;
    life.start(&[n])?;
    await_copy(life)
}

fn await_copy(life: &mut Life<'_>) -> Done {
    let Some(n) = life.with_role(Role::Copy).pop() else { return Ok(()) };
    let wanted = life.chronicle.archived_size();
    life.until("a copy for reading has what is archived", |life| {
        let size = life.observe(n)?;
        Ok(if size >= wanted { Ok(()) } else { Err(format!("it has {size} of {wanted} entries")) })
    })
}

/// The monthly practice: `archive check`, and a restore on another machine.
pub fn drill(life: &mut Life<'_>) -> Done {
    life.settle()?;
    let (n, whole) = (life.other_machine()?, life.store.is_whole());
    let promised = life.promised_size();
    let pieces = life.store.names("log/").ok();
    let checked = life.check_archive(n)?;
    let restore =
        life.run(n, &format!("restore {} --data-dir data --key-dir keys", life.store.url()))?;
    life.search_node(n);
    life.nodes[n].destroy(Role::Aside);
    for (command, ran) in [("archive check", &checked), ("restore", &restore)] {
        if whole && !ran.ok {
            let breach = refused(command, &ran.said);
            life.note(Err(Rule::Serves
                .breach(format!("`{command}` fails on a whole archive"), breach.evidence)));
        }
    }
    let restored = restored(&restore.out).filter(|_| restore.ok);
    if let Some((size, root)) = restored {
        life.note(life.chronicle.reported("restore", size, root, promised..=u64::MAX));
    }
    if checked.ok {
        let report: Value = serde_json::from_str(&checked.out).unwrap_or_default();
        let size = report["size"].as_u64().unwrap_or(0);
        if let Ok(root) = hash(&report["root_hash"]) {
            life.note(life.chronicle.reported("archive check", size, root, promised..=u64::MAX));
        }
        // A node may upload a piece after a lost one between the two commands. Then only the restore sees a gap.
        let has_new_gap = !restore.ok && life.store.names("log/").ok() != pieces;
        if !whole && !has_new_gap {
            life.note(Chronicle::checked_then_restored(size, restored.map(|(size, _)| size)));
        }
    }
    if whole { await_copy(life) } else { Ok(()) }
}

pub fn outage(life: &mut Life<'_>, outage: Outage) -> Done {
    life.settle()?;
    life.tell(format!("the store: {outage:?}"));
    life.store.set(Some(outage))?;
    if let Some(&n) = life.running().first().filter(|_| life.store.is_away()) {
        let size = life.observe_current(n)?;
        life.chronicle.store_away_at(Some(size));
        life.put(n, 10, "appended")?;
    }
    Ok(())
}

/// Deletes objects, and keeps the bytes of those that a restore needs.
fn delete(life: &mut Life<'_>, names: &[String], start_is_whole: bool) -> Done {
    let (objects, mut saved) = (life.store.objects(), Vec::new());
    life.tell(format!("the store loses {} objects, first {:?}", names.len(), names.first()));
    let lost_end = life.store.names("log/")?.last().is_none_or(|last| names.contains(last));
    for name in names {
        if name.contains("/log/") || name.ends_with("/ledger") {
            saved.push((name.clone(), objects.get(name)?));
        }
        objects.delete(name)?;
    }
    life.store.damage = Some(Damage { saved, changed: None, start_is_whole, lost_end });
    Ok(())
}

/// The first two pieces may end before the ledger's first entries do.
const FIRST_PIECES: usize = 2;

pub fn lose_object(life: &mut Life<'_>) -> Done {
    life.settle()?;
    let pieces = life.store.names("log/")?;
    let at = match life.below(4) {
        // A lifecycle rule deletes the oldest objects.
        0 => {
            return delete(
                life,
                &[format!("{}/ledger", life.store.place()), pieces[0].clone()],
                false,
            );
        }
        1 => pieces.len() - 1,
        2 => pieces.len().saturating_sub(2),
        _ => life.below(pieces.len()),
    };
    delete(life, &pieces[at..=at], at >= FIRST_PIECES)
}

pub fn change_object(life: &mut Life<'_>) -> Done {
    life.settle()?;
    let (objects, pieces) = (life.store.objects(), life.store.names("log/")?);
    let at = life.below(pieces.len());
    let (name, right) = (pieces[at].clone(), objects.get(&pieces[at])?);
    let (mut wrong, offset) = (right.clone(), life.below(right.len()));
    wrong[offset] ^= 1;
    life.tell(format!("the store changes byte {offset} of {name}"));
    objects.put(&name, &wrong)?;
    let (saved, changed) = (vec![(name.clone(), right)], Some((name, wrong)));
    life.store.damage =
        Some(Damage { saved, changed, start_is_whole: at >= FIRST_PIECES, lost_end: false });
    Ok(())
}

/// Some stores leave an empty object when their quota is full. Unlike a lost one, it is noticed even if it is the last.
pub fn empty_object(life: &mut Life<'_>) -> Done {
    life.settle()?;
    let (objects, pieces) = (life.store.objects(), life.store.names("log/")?);
    let at = if life.one_in(2) { pieces.len() - 1 } else { life.below(pieces.len()) };
    let saved = vec![(pieces[at].clone(), objects.get(&pieces[at])?)];
    life.tell(format!("the store empties {}", pieces[at]));
    objects.put(&pieces[at], b"")?;
    life.store.damage =
        Some(Damage { saved, changed: None, start_is_whole: at >= FIRST_PIECES, lost_end: false });
    Ok(())
}

/// The newest objects are deleted, the leader sends their bytes again with other boundaries, and then they come back.
pub fn undelete(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    for _ in 0..3 {
        life.put(n, 10, "appended")?;
        life.settle()?;
    }
    let pieces = life.store.names("log/")?;
    let first = life.below(pieces.len() - 1);
    delete(life, &pieces[first..], first >= FIRST_PIECES)?;
    let saved = life.store.damage.as_ref().map(|damage| damage.saved.clone()).unwrap_or_default();
    life.make_store_whole()?;
    life.tell("the deleted objects come back");
    life.put_back(&saved)?;
    // Later steps take the object with the last name for the archive's end.
    let n = life.any_running();
    life.put(n, 10, "appended")?;
    drill(life)
}

pub fn empty_bucket(life: &mut Life<'_>) -> Done {
    life.settle()?;
    let names = life.store.names("")?;
    delete(life, &names, false)
}
