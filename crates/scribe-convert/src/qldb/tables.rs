//! What became of each table of a journal. `DROP TABLE` keeps a table's documents, and frees its name.

use std::collections::BTreeMap;

use serde_json::json;

use crate::conversion::Conversion;
use crate::error::{Error, Result};
use crate::ion::Value;
use crate::text::shown;

#[derive(Default)]
pub(super) struct Tables {
    ids_in_keys: bool,
    /// By id: the name, and whether the table is dropped.
    by_id: BTreeMap<String, (String, bool)>,
    /// By name: the id of the table that had it last.
    by_name: BTreeMap<String, String>,
}

impl Tables {
    pub(super) fn with_ids_in_keys() -> Tables {
        Tables { ids_in_keys: true, ..Tables::default() }
    }

    /// What the key of a document begins with. `document` is its place in `transactionInfo`.
    pub(super) fn prefix(&mut self, document: &Value) -> Result<String> {
        let name = document.field("tableName")?.text()?;
        let id = document.get("tableId").map_or(Ok("unknown-id"), Value::text)?;
        self.by_id.insert(id.to_owned(), (name.to_owned(), false));
        let other = self.by_name.insert(name.to_owned(), id.to_owned()).filter(|other| other != id);
        if let Some(other) = &other {
            self.set_dropped(other, true);
        }
        match other {
            _ if self.ids_in_keys => Ok(format!("{name}/{id}")),
            None => Ok(name.to_owned()),
            Some(other) => Err(Error::input(format!(
                "documents of different tables must stay apart, found the name {} with the table ids {} and {}",
                shown(name),
                shown(&other),
                shown(id)
            ))
            .hint("the table was dropped and made again; --table-ids gives the keys TABLE/TABLE_ID/DOCUMENT")),
        }
    }

    pub(super) fn read_statements(&mut self, block: &Value) -> Result<()> {
        let statements =
            block.get("transactionInfo").and_then(|transaction| transaction.get("statements"));
        for statement in statements.map(Value::items).transpose()?.unwrap_or_default() {
            let text = statement.get("statement").map(Value::text).transpose()?.unwrap_or_default();
            let words: Vec<_> = text
                .split_whitespace()
                .take(3)
                .map(|word| word.trim_matches(['"', '\'', ';']))
                .collect();
            let [verb, noun, table] = words[..] else { continue };
            match format!("{verb} {noun}").to_ascii_uppercase().as_str() {
                "DROP TABLE" => {
                    let id = self.by_name.get(table).cloned().unwrap_or_default();
                    self.set_dropped(&id, true);
                }
                "UNDROP TABLE" => self.set_dropped(table, false),
                _ => {}
            }
        }
        Ok(())
    }

    fn set_dropped(&mut self, id: &str, dropped: bool) {
        if let Some(table) = self.by_id.get_mut(id) {
            table.1 = dropped;
        }
    }

    pub(super) fn report(&self, conversion: &mut Conversion) {
        let mut tables = Vec::new();
        for (id, (name, dropped)) in &self.by_id {
            tables.push(json!({"id": id, "name": name, "dropped": dropped}));
            if *dropped {
                let (name, id) = (shown(name), shown(id));
                conversion.note(format!("warning: the table {name} with the id {id} was dropped; its documents stay, as in QLDB"));
            }
        }
        conversion.record("tables", tables);
    }
}
