//! Merges the rows of a table with those of the ledger, in the order of their keys and in bounded memory.

use std::collections::VecDeque;

use scribe_client::Client;

use crate::database::catalog::TableProperties;
use crate::database::snapshot::Snapshot;
use crate::error::{Error, Result};
use crate::ledger::{Keys, Value, Values};
use crate::proved::{ProvedRows, Stored, Unread};
use crate::row::{Cell, Layout};

/// Where the ledger's rows come from.
pub(crate) enum LedgerRows<'a> {
    Proved(Box<ProvedRows<'a>>),
    Plain { client: Client, keys: Keys, listed: Vec<Vec<u8>>, values: Values },
}

impl LedgerRows<'_> {
    pub(crate) fn plain(client: &Client, keys: Keys) -> LedgerRows<'static> {
        LedgerRows::Plain {
            client: client.clone(),
            keys,
            listed: Vec::new(),
            values: Values::new(),
        }
    }

    pub(crate) async fn next_page(&mut self) -> Result<Vec<Stored>> {
        match self {
            LedgerRows::Proved(rows) => rows.next_page().await,
            LedgerRows::Plain { client, keys, listed, values } => {
                if listed.is_empty() {
                    *listed = keys.next_page(client).await?;
                }
                let values = values.first(client, listed, keys.at).await?;
                Ok(listed
                    .drain(..values.len())
                    .zip(values)
                    .map(|(key, value)| (key, value, None))
                    .collect())
            }
        }
    }
}

/// What the two sides have for one key. At least one has something.
pub(crate) struct Pair {
    pub key: Vec<u8>,
    pub row: Option<Vec<Cell>>,
    pub value: Value<String>,
    /// Only from [`LedgerRows::Proved`]. With this, `value` is empty, and so equals no row.
    pub unread: Option<Unread>,
}

pub(crate) struct Pairs<'a> {
    /// `None` after the table's last row.
    table: Option<(&'a mut Snapshot, &'a Layout)>,
    row: Option<(String, Vec<Cell>)>,
    previous: String,
    /// `None` after the ledger's last page.
    source: Option<LedgerRows<'a>>,
    page: VecDeque<Stored>,
    /// The ledger has no row, so the order does not matter, and PostgreSQL need not sort.
    pub is_first_copy: bool,
}

impl<'a> Pairs<'a> {
    /// `table` is `None` for a table that was dropped.
    pub(crate) async fn new(
        snapshot: &'a mut Snapshot,
        table: Option<(&TableProperties, &'a Layout)>,
        mut source: LedgerRows<'a>,
    ) -> Result<Pairs<'a>> {
        let page = VecDeque::from(source.next_page().await?);
        let is_first_copy = page.is_empty();
        if let Some((facts, layout)) = table {
            snapshot.read_where(facts, layout, "true", !is_first_copy).await?;
        }
        let (table, source) =
            (table.map(|(_, layout)| (snapshot, layout)), (!is_first_copy).then_some(source));
        Ok(Pairs { table, row: None, previous: String::new(), source, page, is_first_copy })
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Pair>> {
        if self.row.is_none() {
            self.row = self.next_row().await?;
        }
        if let Some(source) = self.source.as_mut().filter(|_| self.page.is_empty()) {
            self.page = source.next_page().await?.into();
            self.source.take_if(|_| self.page.is_empty());
        }
        let row = self.row.take_if(|(key, _)| {
            self.page.front().is_none_or(|stored| key.as_bytes() <= &stored.0[..])
        });
        Ok(match row {
            Some((key, row)) => {
                let is_stored = self.page.front().is_some_and(|stored| stored.0 == key.as_bytes());
                let (value, unread) = is_stored
                    .then(|| self.page.pop_front())
                    .flatten()
                    .map_or((Value::Absent, None), |stored| (stored.1.into_text(), stored.2));
                Some(Pair { key: key.into_bytes(), row: Some(row), value, unread })
            }
            None => self.page.pop_front().map(|(key, value, unread)| Pair {
                key,
                row: None,
                value: value.into_text(),
                unread,
            }),
        })
    }

    async fn next_row(&mut self) -> Result<Option<(String, Vec<Cell>)>> {
        let Some((snapshot, layout)) = &mut self.table else { return Ok(None) };
        let Some(row) = snapshot.next_row(layout).await? else {
            self.table = None;
            return Ok(None);
        };
        let key = layout.key(&row);
        if !self.is_first_copy {
            // Out of order, a row would be taken for missing on both sides.
            if key <= self.previous {
                return Err(Error::other(format!(
                    "the database sends `{key}` twice, or out of order"
                )));
            }
            self.previous.clone_from(&key);
        }
        Ok(Some((key, row)))
    }
}
