//! An attached partition, a restored backup and a rebuilt table bring rows without an `INSERT`. This module says whether the
//! ledger has erased such a row under its table, or under a table that this one replaces. The stream and each copy ask here.

use scribe_client::Client;

use crate::error::Result;
use crate::ledger::Values;
use crate::name::Name;
use crate::row::{KEY_LENGTH_MAX, Layout};

pub(super) struct ErasedRows {
    prefix_length: usize,
    /// The prefixes of the tables that this one replaces, the newest first.
    replaced: Vec<String>,
    /// Whether the table's own keys count. Else a key that is deleted there belongs to a new row.
    pub asks_own_keys: bool,
}

impl ErasedRows {
    /// `replaced` has the directories of the tables that this one replaces, the oldest first.
    pub(super) fn new(layout: &Layout, replaced: &[String], name: &Name) -> ErasedRows {
        ErasedRows {
            prefix_length: layout.prefix.len(),
            replaced: replaced
                .iter()
                .rev()
                .map(|directory| name.key(&format!("{directory}/")))
                .collect(),
            asks_own_keys: true,
        }
    }

    /// For each key: whether the row's last value is erased, here or in the newest replaced table that has had it.
    pub(super) async fn among(&self, client: &Client, keys: &[Vec<u8>]) -> Result<Vec<bool>> {
        let mut values = Values::new();
        let mut erased = vec![false; keys.len()];
        if self.asks_own_keys {
            let own = values.are_last_puts_erased(client, keys).await?;
            erased = own.into_iter().map(|is_erased| is_erased == Some(true)).collect();
        }
        let mut open = Vec::from_iter((0..keys.len()).filter(|at| !erased[*at]));
        for prefix in &self.replaced {
            let former =
                |at: &usize| [prefix.as_bytes(), &keys[*at][self.prefix_length..]].concat();
            let asked;
            (asked, open) =
                open.into_iter().partition::<Vec<_>, _>(|at| former(at).len() <= KEY_LENGTH_MAX);
            let found = values
                .are_last_puts_erased(client, &Vec::from_iter(asked.iter().map(former)))
                .await?;
            for (at, is_erased) in asked.into_iter().zip(found) {
                match is_erased {
                    Some(is_erased) => erased[at] = is_erased,
                    None => open.push(at),
                }
            }
        }
        Ok(erased)
    }
}
