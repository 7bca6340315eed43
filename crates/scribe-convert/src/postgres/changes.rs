//! Reads `changed_fields` in JSON. Triggers fill it in three ways, and an audit table does not name its trigger.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use super::options::{ChangedFields, Options};
use super::record::{Record, parse_record, to_json};
use crate::error::{Error, Result};
use crate::json::plain;
use crate::text::shown;

/// Bounds the stack in [`merge`].
const DEPTH_MAX: usize = 200;

pub(super) struct Changes {
    named: Option<ChangedFields>,
    gaps: bool,
    /// By table and name.
    columns: Vec<BTreeMap<String, Column>>,
    /// Whether a change was no string, which rules [`ChangedFields::Text`] out.
    typed: bool,
    /// Whether the file looks like that of the trigger that needs [`ChangedFields::Merge`].
    may_merge: bool,
    /// The first update that changes one object into another.
    changed_object: Option<(u64, String)>,
}

/// What whole rows show of a column's type, and how its changes were read.
#[derive(Default)]
struct Column {
    has_strings: bool,
    has_others: bool,
    /// The first change, such as `"20.50"`, that was kept as a string; and the first that was not.
    kept: Option<u64>,
    retyped: Option<u64>,
}

impl Changes {
    pub(super) fn new(options: &Options, may_merge: bool) -> Changes {
        let (named, gaps) = (options.changed_fields, options.gaps);
        Changes { named, gaps, columns: Vec::new(), typed: false, may_merge, changed_object: None }
    }

    /// Turns `changed` into the whole new values of its columns.
    pub(super) fn complete(
        &mut self,
        line: u64,
        table: usize,
        old: &Record,
        changed: &mut Record,
    ) -> Result<()> {
        self.columns.resize_with(self.columns.len().max(table + 1), BTreeMap::new);
        let columns = &mut self.columns[table];
        let whole = if old.is_empty() { &*changed } else { old };
        for (name, json) in whole {
            // JSON has no such numbers, so a column of numbers holds them as strings.
            if !matches!(json.as_str(), "null" | "\"NaN\"" | "\"Infinity\"" | "\"-Infinity\"") {
                let column = columns.entry(name.clone()).or_default();
                column.has_strings |= json.starts_with('"');
                column.has_others |= !json.starts_with('"');
            }
        }
        if old.is_empty() {
            self.may_merge = true;
            return Ok(());
        }
        for (name, json) in changed.iter_mut().filter(|(_, json)| *json != "null") {
            if !json.starts_with('"') {
                self.typed = true;
                if self.named == Some(ChangedFields::Text) {
                    return Err(Error::input(format!(
                        "with --changed-fields text each change is a string, found {} for {}",
                        shown(json),
                        shown(name)
                    )));
                }
                let Some(before) =
                    old.get(name).filter(|old| old.starts_with('{') && json.starts_with('{'))
                else {
                    continue;
                };
                self.changed_object.get_or_insert_with(|| (line, name.clone()));
                if self.named == Some(ChangedFields::Merge) {
                    *json =
                        merge(before, json, self.gaps, 0).map_err(|error| error.at(shown(name)))?;
                }
                continue;
            }
            let text = plain(json)?;
            let is_json =
                serde_json::from_str::<&RawValue>(&text).is_ok_and(|raw| raw.get() == text);
            if is_json && !text.starts_with('"') && text != "null" {
                let column = columns.entry(name.clone()).or_default();
                if self.named == Some(ChangedFields::Text) && !column.has_strings {
                    column.retyped.get_or_insert(line);
                    *json = text;
                } else {
                    column.kept.get_or_insert(line);
                }
            }
        }
        Ok(())
    }

    /// Refuses the file if its rows do not bear out how a change was read.
    pub(super) fn finish(self) -> Result<()> {
        if let Some((line, name)) =
            self.changed_object.filter(|_| self.may_merge && self.named.is_none())
        {
            return Err(Error::input(format!(
                "the change of {} is an object, which may be the whole value or only its changed fields",
                shown(&name)
            ))
            .line(line)
            .hint("--changed-fields merge for pg-audit-json, which does not record a removed field; --changed-fields json for a trigger that writes whole values"));
        }
        let hint = match self.named {
            None if !self.typed => {
                "--changed-fields text if the trigger writes each change as a string; --changed-fields json if it keeps the types"
            }
            Some(ChangedFields::Text) => {
                "the rows of this file do not show one type for the column: export more events, or keep all changes as strings with --changed-fields json"
            }
            _ => return Ok(()),
        };
        for (name, column) in self.columns.iter().flatten() {
            let kept = column.kept.filter(|_| column.has_others || !column.has_strings);
            let retyped = column.retyped.filter(|_| column.has_strings || !column.has_others);
            if let Some(line) = kept.or(retyped) {
                return Err(Error::input(format!(
                    "an update must keep the type of {}, found a string that may stand for a number, a boolean or JSON",
                    shown(name)
                ))
                .line(line)
                .hint(hint));
            }
        }
        Ok(())
    }
}

fn merge(old: &str, changed: &str, gaps: bool, depth: usize) -> Result<String> {
    if !old.starts_with('{') || !changed.starts_with('{') {
        return Ok(changed.to_owned());
    }
    if depth > DEPTH_MAX {
        return Err(Error::input(format!("values nest at most {DEPTH_MAX} deep, found more")));
    }
    let (mut merged, changed) = (parse_record(old)?, parse_record(changed)?);
    // The object is listed, so it has changed. No field is new or different, so some are gone.
    if changed.is_empty() && !merged.is_empty() && !gaps {
        return Err(Error::input("an update must say what it changes, found that it removed fields which the trigger does not name")
            .hint("--gaps keeps those fields until the next event of the row"));
    }
    for (name, json) in changed {
        let json = merge(merged.get(&name).map_or("", String::as_str), &json, gaps, depth + 1)?;
        merged.insert(name, json);
    }
    Ok(to_json(&merged))
}
