//! The audited tables: which events belong to one table, what its key is, and which options that used.
//!
//! A table is known by its OID, where the audit table has that. Its name may change, and pass to another table.

use std::collections::{BTreeMap, BTreeSet};

use super::options::Options;
use super::record::{Record, canonical};
use crate::error::{Error, Result};
use crate::json::plain;
use crate::scratch::Link;
use crate::shell::shell_word;
use crate::text::{no_field, shown};

/// Bounds memory, and the search for partitions.
const TABLES_MAX: usize = 100_000;

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub(super) schema: String,
    pub(super) table: String,
}

impl Name {
    pub(super) fn full(&self) -> String {
        format!("{}.{}", self.schema, self.table)
    }

    fn is(&self, pattern: &str) -> bool {
        [&self.table, &self.full()].into_iter().any(|name| match pattern.strip_suffix('*') {
            Some(start) => name.starts_with(start),
            None => name == pattern,
        })
    }
}

#[derive(Default)]
pub(super) struct Table {
    pub(super) name: Name,
    /// The line in which another table took the name. The rows are then deleted in the ledger, but remembered.
    pub(super) displaced: Option<u64>,
    /// The latest row that was written.
    pub(super) last_row: Link,
    pub(super) rows: u64,
    /// Whether an event changed a row that the file had not shown before.
    pub(super) has_older_rows: bool,
    key_columns: Vec<String>,
    key_is_named: bool,
    /// The columns of its first row. A partitioned table has no rows of its own.
    columns: Option<BTreeSet<String>>,
    /// The line of a TRUNCATE that may have emptied partitions.
    doubtful_truncate: Option<u64>,
    /// The line of a TRUNCATE that emptied other tables as its partitions.
    emptied_others: Option<u64>,
}

/// What an event shows beside its own change.
#[derive(Default)]
pub(super) struct Sighting {
    pub(super) table: usize,
    /// The table that had this name before.
    pub(super) displaces: Option<usize>,
    pub(super) renamed: bool,
}

pub(super) struct Tables<'a> {
    options: &'a Options,
    pub(super) all: Vec<Table>,
    by_oid: BTreeMap<String, usize>,
    by_name: BTreeMap<Name, usize>,
    /// Names that a table had before it was renamed.
    former_names: BTreeSet<Name>,
    /// Options that applied to a table.
    used: BTreeSet<&'a str>,
}

impl<'a> Tables<'a> {
    pub(super) fn new(options: &'a Options) -> Tables<'a> {
        Tables {
            options,
            all: Vec::new(),
            by_oid: BTreeMap::new(),
            by_name: BTreeMap::new(),
            former_names: BTreeSet::new(),
            used: BTreeSet::new(),
        }
    }

    /// Finds the table of an event. The caller moves the rows, and then calls [`Tables::rename`].
    pub(super) fn find(&mut self, name: &Name, oid: &str) -> Result<Sighting> {
        let (holder, owner) = (self.by_name.get(name).copied(), self.by_oid.get(oid).copied());
        let by_name = oid.is_empty() || self.options.restored;
        match (holder, owner) {
            (Some(table), _) if by_name || holder == owner => {
                if !oid.is_empty() && holder != owner {
                    self.by_oid.insert(oid.to_owned(), table);
                }
                Ok(Sighting { table, ..Sighting::default() })
            }
            (_, Some(table)) if self.options.restored => Err(Error::input(format!(
                "with --restored a table keeps its name, found the OID of {} for {}",
                shown(&self.all[table].name.full()),
                shown(&name.full())
            ))
            .hint("convert the events before the restore and those after it apart, without --restored")),
            (_, Some(table)) => Ok(Sighting { table, displaces: holder, renamed: true }),
            (_, None) => {
                let table = self.all.len();
                if table == TABLES_MAX {
                    return Err(Error::input(format!("a file has at most {TABLES_MAX} tables, found more")));
                }
                let (key_columns, key_is_named) = self.key_columns(name)?;
                self.all.push(Table {
                    name: name.clone(),
                    key_columns,
                    key_is_named,
                    ..Table::default()
                });
                self.by_name.insert(name.clone(), table);
                self.by_oid.extend((!oid.is_empty()).then(|| (oid.to_owned(), table)));
                Ok(Sighting { table, displaces: holder, renamed: false })
            }
        }
    }

    pub(super) fn rename(&mut self, number: usize, name: &Name) -> Result<()> {
        let (columns, is_named) = self.key_columns(name)?;
        let table = &mut self.all[number];
        if is_named && columns != table.key_columns {
            let (old, new) = (table.name.full(), name.full());
            return Err(Error::input(format!(
                "a table has one primary key, found another for {}, which was called {} before",
                shown(&new),
                shown(&old)
            ))
            .hint(format!(
                "name it for both: --primary-key {}",
                shell_word(format!("{old}={}", columns.join(",")))
            )));
        }
        if table.displaced.take().is_none() {
            self.by_name.remove(&table.name);
        }
        let former = std::mem::replace(&mut table.name, name.clone());
        if self.former_names.len() < TABLES_MAX {
            self.former_names.insert(former);
        }
        self.by_name.insert(name.clone(), number);
        Ok(())
    }

    /// The key's columns, and whether an option names them for this table.
    fn key_columns(&mut self, name: &Name) -> Result<(Vec<String>, bool)> {
        let parents: Vec<_> = (self.partition_options())
            .filter(|(_, _, partitions)| partitions.split(',').any(|pattern| name.is(pattern)))
            .map(|(_, parent, _)| parent)
            .collect();
        let bare = |table: &'a str| table.split_once('.').map_or(table, |(_, bare)| bare);
        // The closest option wins: with the schema, without it, for the partitioned table, for all.
        let closeness = |option: &'a str| match option.split_once('=') {
            None => Some(0),
            Some((table, _)) if table == name.full() => Some(3),
            Some((table, _)) if name.is(table) => Some(2),
            Some((table, _)) => {
                parents.iter().any(|parent| bare(parent) == bare(table)).then_some(1)
            }
        };
        let options = || self.options.primary_keys.iter().map(String::as_str);
        let best = options().filter_map(closeness).max();
        let mut found = None;
        for option in options().filter(|option| best.is_some() && closeness(option) == best) {
            self.used.insert(option);
            let columns = option.split_once('=').map_or(option, |(_, columns)| columns);
            if let Some(other) = found.replace(columns).filter(|other| *other != columns) {
                return Err(Error::input(format!(
                    "a table has one primary key, found {} and {} for {}",
                    shown(other),
                    shown(columns),
                    shown(&name.full())
                ))
                .hint(
                    "a key of several columns is one option: --primary-key TABLE=COLUMN,COLUMN",
                ));
            }
        }
        Ok((found.unwrap_or("id").split(',').map(str::to_owned).collect(), best > Some(0)))
    }

    /// Each `--partitions`, its table, and its partitions.
    fn partition_options(&self) -> impl Iterator<Item = (&'a str, &'a str, &'a str)> + use<'a> {
        self.options.partitions.iter().map(|option| {
            let (parent, partitions) = option.split_once('=').unwrap_or((option, ""));
            (option.as_str(), parent, partitions)
        })
    }

    /// The end of the row's key, such as `/17/2`, and what identifies the row in the whole file.
    pub(super) fn key(&mut self, number: usize, row: &Record) -> Result<(String, String)> {
        let table = &self.all[number];
        let (mut key, mut identity) = (String::new(), number.to_string());
        for column in &table.key_columns {
            let Some(value) = row.get(column).filter(|value| *value != "null") else {
                let filled = row.iter().filter(|(_, value)| *value != "null");
                return Err(no_field(column, filled.map(|(name, _)| name))
                    .at(shown(&table.name.full()))
                    .hint(self.primary_key_hint(number)));
            };
            // Without escapes, the rows (`a/b`, `c`) and (`a`, `b/c`) would share a key.
            let part = plain(value)?.replace('%', "%25").replace('/', "%2F");
            identity.extend(["/", &canonical(&part)]);
            key.extend(["/", &part]);
        }
        self.all[number].columns.get_or_insert_with(|| row.keys().cloned().collect());
        Ok((key, identity))
    }

    pub(super) fn primary_key_hint(&self, table: usize) -> String {
        let option = shell_word(format!("{}=COLUMNS", self.all[table].name.full()));
        format!("name the table's primary key: --primary-key {option}")
    }

    /// The tables that a TRUNCATE of this one empties.
    pub(super) fn truncated(&mut self, number: usize, line: u64) -> BTreeSet<usize> {
        let (mut found, mut named) = (BTreeSet::from([number]), false);
        for (option, parent, partitions) in self.partition_options() {
            if !self.all[number].name.is(parent) {
                continue;
            }
            named = true;
            for pattern in partitions.split(',').filter(|pattern| !pattern.is_empty()) {
                let holders = self.by_name.iter().filter(|(name, _)| name.is(pattern));
                found.extend(holders.map(|(_, table)| *table));
            }
            self.used.insert(option);
        }
        if found.iter().any(|table| *table != number && self.all[*table].rows > 0) {
            self.all[number].emptied_others.get_or_insert(line);
        }
        if !named
            && self.all[number].columns.is_none()
            && self.all.iter().any(|table| table.rows > 0)
        {
            self.all[number].doubtful_truncate.get_or_insert(line);
        }
        found
    }

    /// Refuses what stayed open until the end of the file. Returns warnings.
    pub(super) fn finish(mut self) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        for table in &self.all {
            let (name, word) = (shown(&table.name.full()), table.name.full());
            if let Some(line) = table.doubtful_truncate.filter(|_| table.columns.is_none()) {
                return Err(Error::input(format!(
                    "a TRUNCATE deletes rows, found no event of a row for {name}: the events of a partitioned table have the names of its partitions"
                ))
                .line(line)
                .hint(format!(
                    "name them: --partitions {}; if it has none: --partitions {}",
                    shell_word(format!("{word}=NAME,START*")),
                    shell_word(format!("{word}="))
                )));
            }
            if let Some(line) = table.emptied_others.filter(|_| table.columns.is_some()) {
                return Err(Error::input(format!(
                    "--partitions names a partitioned table, found events of rows for {name}, which such a table does not have"
                ))
                .line(line)
                .hint("correct the name; if two tables had it, convert the events of each apart"));
            }
            let Some(line) = table.displaced else { continue };
            match self.options.dropped.iter().find(|pattern| table.name.is(pattern)) {
                Some(option) => drop(self.used.insert(option)),
                None if table.rows == 0 => {}
                None => {
                    return Err(Error::input(format!(
                        "a name stands for one table, found a new OID for {name}, which had {} rows",
                        table.rows
                    ))
                    .line(line)
                    .hint(format!(
                        "if the table was dropped and made again: --dropped {}; if the database was restored from a dump: --restored",
                        shell_word(word)
                    )));
                }
            }
        }
        let unused = |option: &&String| !self.used.contains(option.as_str());
        let names: Vec<_> = self.by_name.keys().take(30).map(|name| shown(&name.full())).collect();
        let no_table = |flag: &str, option: &str| {
            format!(
                "{flag} {} applies to nothing; the tables are {}",
                shell_word(option),
                names.join(", ")
            )
        };
        for option in self.options.primary_keys.iter().filter(unused) {
            // With a mistake in the table's name, a table that has these columns got another key.
            let meant = option.split_once('=').is_some_and(|(_, columns)| {
                self.all.iter().any(|table| {
                    let has =
                        |column| table.columns.as_ref().is_some_and(|all| all.contains(column));
                    !table.key_is_named
                        && table.key_columns.join(",") != columns
                        && columns.split(',').all(has)
                })
            });
            if meant {
                return Err(Error::input(no_table("--primary-key", option))
                    .hint("correct the table's name, or leave the option out"));
            }
            warnings.push(format!("warning: {}", no_table("--primary-key", option)));
        }
        for (option, parent, partitions) in self.partition_options() {
            let mut patterns = partitions.split(',').filter(|pattern| !pattern.is_empty());
            let names = || self.all.iter().map(|table| &table.name).chain(&self.former_names);
            let Some(pattern) = patterns.find(|pattern| !names().any(|name| name.is(pattern)))
            else {
                continue;
            };
            let message = no_table("--partitions", &format!("{parent}={pattern}"));
            if self.used.contains(option) {
                return Err(
                    Error::input(message).hint("correct the partition's name, or leave it out")
                );
            }
            warnings.push(format!("warning: {message}"));
        }
        if let Some(option) = self.options.dropped.iter().find(unused) {
            return Err(Error::input(format!(
                "--dropped names a table that was made again, found no second OID for {}",
                shown(option)
            ))
            .hint("leave the option out; the rows of a table that was only dropped stay in the ledger"));
        }
        Ok(warnings)
    }
}
