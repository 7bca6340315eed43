//! Export and import.

use std::fs;

use scribe_oracle::Rule;
use serde_json::Value;

use super::restore::{Way, destroy_voters, go_on};
use crate::checker::hash;
use crate::life::{Done, Life};
use crate::node::Role;
use crate::secrets::Fate;
use crate::states::State;

pub const IMPORT: &str = "import ../export.ndjson --data-dir data --key-dir keys";

/// Checks the last line of the export that was just made. Returns its tree size.
pub fn check_export(life: &mut Life<'_>) -> Done<u64> {
    let text = fs::read_to_string(life.dir.join("export.ndjson"))?;
    let erased = life.secrets.all.iter().filter(|secret| secret.fate != Fate::Kept);
    if let Some(marker) = erased.map(|secret| &secret.marker).find(|marker| text.contains(*marker))
    {
        return Err(Rule::Erased.breach("an export has an erased value", marker).into());
    }
    let last = text.trim_end().rsplit_once('\n').unwrap_or_default().1;
    let end: Value = serde_json::from_str(last).unwrap_or_default();
    let root = hash(&end["root_hash"])
        .map_err(|text| Rule::Honest.breach("an export has no end", text))?;
    let size = end["tree_size"].as_u64().unwrap_or(0);
    life.chronicle.reported("export", size, root, life.chronicle.acknowledged_size()..=u64::MAX)?;
    Ok(size)
}

/// Writes through one node, and exports through another at once.
pub fn make_export(life: &mut Life<'_>) -> Done<u64> {
    let (writer, n) = (life.any_running(), life.any_running());
    life.put(writer, 10, "appended")?;
    let line = "export --out ../export.ndjson";
    // Without the store it may fail, but it must not leave entries out.
    let excused = life.lacks_store() || life.cannot_sign();
    if !excused || !life.run(n, &format!("{line} --server unix:keys/operator.sock"))?.ok {
        if excused {
            life.make_store_whole()?;
        }
        life.insist(n, line)?;
    }
    life.observe_current(n)?;
    check_export(life)
}

pub fn export(life: &mut Life<'_>) -> Done {
    make_export(life).map(drop)
}

/// All disks are lost, and the ledger continues from an export.
pub fn import(life: &mut Life<'_>) -> Done {
    let (size, with_keys) = (make_export(life)?, life.one_in(2));
    continue_from_export(life, size, with_keys)
}

/// Imports the last export, which has `size` entries.
pub fn continue_from_export(life: &mut Life<'_>, size: u64, with_keys: bool) -> Done {
    continue_by(life, size, with_keys, &[IMPORT])
}

/// The same, by these commands before the first start.
pub fn continue_by(life: &mut Life<'_>, size: u64, with_keys: bool, lines: &[&str]) -> Done {
    destroy_voters(life);
    // An export has no idempotency keys.
    life.secrets.all.iter_mut().for_each(|secret| secret.request = None);
    if life.is(State::Archived) {
        life.new_archive()?;
    }
    life.settings.remove("archive_keep");
    let n = life.new_node()?;
    match with_keys {
        true => life.fetch_keys(n, ".key")?,
        false => life.newest = None,
    }
    life.create(n, |life| lines.iter().try_for_each(|line| life.must(n, line).map(drop)))?;
    life.past.retain(|state| *state == State::Rotated);
    life.past.insert(State::Imported);
    go_on(life, n, Way { promised: size, ..Way::default() })
}

pub fn import_damaged(life: &mut Life<'_>) -> Done {
    make_export(life)?;
    let path = life.dir.join("export.ndjson");
    let text = fs::read_to_string(&path)?;
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    // The last write, which is short.
    let at = lines.iter().rposition(|line| line.contains("\"kind\":\"put\"")).unwrap_or(0);
    let mut entry: serde_json::Map<String, Value> =
        serde_json::from_str(&lines[at]).unwrap_or_default();
    let damage = [
        "without a value",
        "without a value",
        "with a changed value",
        "without a line",
        "that is cut off",
    ];
    let damage = damage[life.below(damage.len())];
    match damage {
        "without a line" => drop(lines.remove(at)),
        "that is cut off" => lines.truncate(at),
        _ => {
            entry.insert("value".to_owned(), "changed".into());
            if damage == "without a value" {
                entry.retain(|name, _| {
                    !["salt_base64", "metadata_base64", "value"].contains(&&name[..])
                });
            }
            lines[at] = Value::Object(entry).to_string();
        }
    }
    life.tell(format!("export.ndjson becomes an export {damage}"));
    fs::write(path, lines.join("\n") + "\n")?;
    let n = life.new_node()?;
    life.nodes[n].settings.clear();
    if life.create(n, |life| life.run(n, IMPORT))?.ok {
        life.note(Err(
            Rule::Honest.breach(format!("`import` ends with 0 for an export {damage}"), "")
        ));
    }
    life.nodes[n].destroy(Role::Aside);
    Ok(())
}
