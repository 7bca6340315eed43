//! Position and schema once more, spelled out in the keys of tombstones, which no erasure takes.
//!
//! The tombstones come directly before the value that they spell, in its transaction. Their keys are
//! `NAME/~position/0/TEXT`, or `NAME/~schema/N/TEXT` with the pieces of a longer text. They stay for ever, so they have
//! only names and numbers. The arrays leave out the names of fields, because each transaction has a position.

use std::collections::{BTreeMap, BTreeSet};

use scribe_client::Client;
use scribe_client::wire::Kind;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::database::catalog::{Publication, TableProperties};
use crate::error::Result;
use crate::lsn::Lsn;
use crate::name::Name;
use crate::position::{Commit, FORMAT, Identity, POSITION, Place, Position, SCHEMA};
use crate::schema::{Chosen, Column, Schema, Table, Work};

/// With the longest name, a key stays within its 1,024 bytes.
const PIECE_LENGTH_MAX: usize = 960;
/// They must fit into one transaction, with their value and a position.
const PIECES_MAX: usize = 1_000;

/// One of the connector's own values.
pub(crate) trait Spelled: Serialize + DeserializeOwned {
    /// Its key under `NAME/`.
    const KEY: &str;
    type Short: Serialize + DeserializeOwned;

    fn shorten(&self) -> Self::Short;
    fn expand(short: Self::Short) -> Self;
}

/// The keys of the tombstones. None for a value that is too long.
pub(crate) fn keys<T: Spelled>(value: &T, name: &Name) -> Vec<String> {
    let text = serde_json::to_string(&(FORMAT, value.shorten())).unwrap_or_default();
    let (mut keys, mut rest) = (Vec::new(), text.as_str());
    while !rest.is_empty() {
        let end = (0..=PIECE_LENGTH_MAX).rfind(|end| rest.is_char_boundary(*end));
        let (piece, later) = rest.split_at(end.unwrap_or(rest.len()));
        keys.push(format!("{}{}/{piece}", prefix::<T>(name), keys.len()));
        rest = later;
    }
    if keys.len() > PIECES_MAX { Vec::new() } else { keys }
}

/// The value that the put at `index` had. `None` if no tombstones spell it.
pub(crate) async fn read<T: Spelled>(
    client: &Client,
    name: &Name,
    index: u64,
) -> Result<Option<T>> {
    let place = client.entry(index).send().await?.transaction;
    let first = index.saturating_sub(place.map_or(0, |place| place.position.into()));
    let (prefix, mut pieces) = (prefix::<T>(name), Vec::new());
    for index in (first..index).rev() {
        let entry = client.entry(index).send().await?;
        let key = entry.key.as_deref().filter(|_| entry.kind == Kind::Delete);
        let Some((number, piece)) = key.and_then(|key| key.strip_prefix(&prefix)?.split_once('/'))
        else {
            break;
        };
        pieces.push(piece.to_owned());
        if number == "0" {
            return Ok(parse(&pieces.into_iter().rev().collect::<String>()));
        }
    }
    Ok(None)
}

/// `~` sorts behind most tables, so that a list of `NAME/` comes to the rows first.
fn prefix<T: Spelled>(name: &Name) -> String {
    name.key(&format!("~{}/", T::KEY))
}

fn parse<T: Spelled>(text: &str) -> Option<T> {
    let (format, short): (u32, T::Short) = serde_json::from_str(text).ok()?;
    (format == FORMAT).then(|| T::expand(short))
}

type ShortPlace = (Lsn, Option<(Lsn, u32, i64)>, Option<u64>, u64);

/// Without `parts`, which only a comparison needs.
impl Spelled for Position {
    const KEY: &str = POSITION;
    type Short = (ShortPlace, Lsn, u64, [String; 3], String);

    fn shorten(&self) -> Self::Short {
        let Position { format: _, parts: _, place, since, repaired, database, writer } = self;
        let (
            Place { lsn, last, done, findings, findings_to_decide: _ },
            Identity { system, timeline, oid },
        ) = (*place, database.clone());
        let last = last.map(|Commit { lsn, transaction, time_us }| (lsn, transaction, time_us));
        ((lsn, last, done, findings), *since, *repaired, [system, timeline, oid], writer.clone())
    }

    fn expand(short: Self::Short) -> Position {
        let ((lsn, last, done, findings), since, repaired, [system, timeline, oid], writer) = short;
        let last = last.map(|(lsn, transaction, time_us)| Commit { lsn, transaction, time_us });
        let (place, database) = (
            Place { lsn, last, done, findings, findings_to_decide: 0 },
            Identity { system, timeline, oid },
        );
        Position { format: FORMAT, parts: Vec::new(), place, since, repaired, database, writer }
    }
}

type ShortProperties =
    (u32, [String; 2], Option<String>, Vec<i16>, BTreeMap<String, String>, [u8; 4]);
type ShortColumn = (i16, Vec<String>, [u8; 3]);
type ShortTable = (String, Vec<i16>, [u8; 3], ShortProperties, Vec<ShortColumn>);

/// Earlier releases read this as the publication, and skip the other fields.
#[derive(Serialize, Deserialize)]
pub(crate) struct Head {
    #[serde(flatten)]
    publication: Publication,
    #[serde(default)]
    chosen: Chosen,
    /// With the place of its table.
    #[serde(default)]
    work: Vec<(usize, Work)>,
}

/// Without the types and defaults of columns. A default is a value of rows; the catalog has it until a rewrite.
impl Spelled for Schema {
    const KEY: &str = SCHEMA;
    type Short = (Head, BTreeSet<String>, Vec<ShortTable>);

    fn shorten(&self) -> Self::Short {
        let Schema { publication, exclude, tables, chosen } = self.clone();
        let work = tables.iter().map(|table| Work { files: None, ..table.work.clone() });
        let work = work.enumerate().filter(|(_, work)| *work != Work::default()).collect();
        (
            Head { publication, chosen, work },
            exclude,
            tables.into_iter().map(shorten_table).collect(),
        )
    }

    fn expand((Head { publication, chosen, work }, exclude, tables): Self::Short) -> Schema {
        let mut tables: Vec<Table> = tables.into_iter().map(expand_table).collect();
        for (at, work) in work {
            if let Some(table) = tables.get_mut(at) {
                table.work = work;
            }
        }
        Schema { publication, exclude, tables, chosen }
    }
}

fn shorten_table(table: Table) -> ShortTable {
    let Table { directory, is_copied, is_dropped, key, was_deferrable, catalog, columns, work: _ } =
        table;
    let TableProperties {
        oid,
        schema,
        name,
        stamp,
        is_filtered,
        sends_old_rows,
        primary_key,
        is_deferrable,
        is_partitioned,
        partitions,
    } = catalog;
    let flags = [is_filtered, sends_old_rows, is_deferrable, is_partitioned].map(u8::from);
    let facts = (oid, [schema, name], stamp, primary_key, partitions, flags);
    let column = |column| {
        let Column {
            number,
            names,
            kind: _,
            shape: _,
            label_stamps: _,
            type_id: _,
            missing: _,
            is_excluded,
            is_generated,
            is_dropped,
        } = column;
        (number, names, [is_excluded, is_generated, is_dropped].map(u8::from))
    };
    let flags = [is_copied, is_dropped, was_deferrable].map(u8::from);
    (directory, key, flags, facts, columns.into_iter().map(column).collect())
}

fn expand_table((directory, key, flags, facts, columns): ShortTable) -> Table {
    let is_set = |flag: u8| flag != 0;
    let [is_copied, is_dropped, was_deferrable] = flags.map(is_set);
    let (oid, [schema, name], stamp, primary_key, partitions, flags) = facts;
    let [is_filtered, sends_old_rows, is_deferrable, is_partitioned] = flags.map(is_set);
    let catalog = TableProperties {
        oid,
        schema,
        name,
        stamp,
        is_filtered,
        sends_old_rows,
        primary_key,
        is_deferrable,
        is_partitioned,
        partitions,
    };
    let column = |(number, names, flags): ShortColumn| {
        let [is_excluded, is_generated, is_dropped] = flags.map(is_set);
        Column { number, names, is_excluded, is_generated, is_dropped, ..Column::default() }
    };
    let columns = columns.into_iter().map(column).collect();
    Table {
        directory,
        is_copied,
        is_dropped,
        key,
        was_deferrable,
        catalog,
        columns,
        work: Work::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row::KEY_LENGTH_MAX;

    fn name() -> Name {
        "n".repeat(32).parse().unwrap()
    }

    fn again<T: Spelled>(keys: &[String]) -> T {
        assert!(keys.iter().all(|key| key.len() <= KEY_LENGTH_MAX));
        let pieces = keys.iter().map(|key| key.splitn(4, '/').last().unwrap());
        parse(&pieces.collect::<String>()).unwrap()
    }

    #[test]
    fn one_key_spells_the_longest_position() {
        let last = Commit { lsn: Lsn(u64::MAX - 1), transaction: u32::MAX, time_us: i64::MIN };
        let [system, timeline, oid] = ["1", "2", "3"].map(|digit| digit.repeat(20));
        let position = Position {
            format: FORMAT,
            place: Place {
                lsn: Lsn(u64::MAX),
                last: Some(last),
                done: Some(!1),
                findings: !2,
                findings_to_decide: 0,
            },
            parts: Vec::new(),
            since: Lsn(!3),
            repaired: !4,
            database: Identity { system, timeline, oid },
            writer: "f".repeat(16),
        };
        let keys = keys(&position, &name());
        assert_eq!(keys.len(), 1);
        assert_eq!(format!("{:?}", again::<Position>(&keys)), format!("{position:?}"));
    }

    #[test]
    fn keys_spell_a_schema_without_its_defaults() {
        let schema = |tables: u32, missing: Option<&str>| {
            let table = |oid: u32| {
                let flag = |at| oid % 10 == at;
                let column = Column {
                    number: 2,
                    names: vec!["名/前".repeat(9), "former".to_owned()],
                    missing: missing.map(str::to_owned),
                    is_excluded: flag(0),
                    is_generated: flag(1),
                    is_dropped: flag(2),
                    ..Column::default()
                };
                let catalog = TableProperties {
                    oid,
                    schema: "s".to_owned(),
                    name: "t".to_owned(),
                    stamp: Some("1/2".to_owned()),
                    primary_key: vec![1],
                    partitions: [("3".to_owned(), "4".to_owned())].into(),
                    is_filtered: flag(3),
                    sends_old_rows: flag(4),
                    is_deferrable: flag(5),
                    is_partitioned: flag(6),
                };
                let (is_copied, is_dropped, was_deferrable) = (flag(7), flag(8), flag(9));
                let (directory, key, columns) = ("s.old".to_owned(), vec![2], vec![column]);
                let work =
                    Work { purges: flag(0), lost: vec!["s.t.c".to_owned()], ..Work::default() };
                Table {
                    directory,
                    is_copied,
                    is_dropped,
                    key,
                    was_deferrable,
                    catalog,
                    columns,
                    work,
                }
            };
            let (exclude, tables) =
                (["secret".to_owned()].into(), (0..tables).map(table).collect());
            let chosen = Chosen { names: ["s.t".to_owned()].into(), ..Chosen::default() };
            Schema { exclude, tables, chosen, ..Schema::default() }
        };
        let spelled = keys(&schema(100, Some("value")), &name());
        assert!(spelled.len() > 10 && !spelled.concat().contains("value"));
        assert_eq!(again::<Schema>(&spelled), schema(100, None));
        assert!(keys(&schema(10_000, None), &name()).is_empty());
    }
}
