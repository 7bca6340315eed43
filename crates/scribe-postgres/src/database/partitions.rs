//! Asks a snapshot which partition a row belongs to. A primary key has each column of the partition key, so it decides that.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::catalog::TableProperties;
use super::snapshot::Snapshot;
use super::sql::{identifier, table, texts};
use crate::error::Result;

/// Conditions on a table's columns, in SQL. `None` if there is no such partition.
#[derive(Deserialize)]
pub(crate) struct PartitionBounds {
    /// The row belongs to a new partition that may have taken the place of a former one.
    pub replacing: Option<String>,
    /// It belongs to any other new partition.
    pub added: Option<String>,
    /// It belongs to one that was there before. A default partition does not count: it takes the range of each that leaves.
    stayed: Option<String>,
}

impl Snapshot {
    /// `replacing` are some of `attached`. The table must be held.
    pub(crate) async fn partition_bounds(
        &mut self,
        facts: &TableProperties,
        attached: &BTreeSet<u32>,
        replacing: &BTreeSet<u32>,
    ) -> Result<PartitionBounds> {
        let [attached, replacing] = [attached, replacing]
            .map(|oids| Vec::from_iter(oids.iter().map(u32::to_string)).join(","));
        let sql = format!(
            "SELECT string_agg(bound, ' OR ') FILTER (WHERE may_replace) AS replacing,
                string_agg(bound, ' OR ') FILTER (WHERE is_new AND NOT may_replace) AS added,
                string_agg(bound, ' OR ') FILTER (WHERE NOT is_new AND NOT is_default) AS stayed
            FROM pg_partition_tree({}::oid) AS leaf, LATERAL (
                SELECT '(' || coalesce(pg_get_partition_constraintdef(leaf.relid), 'true') || ')' AS bound,
                    bool_or(above.relid::oid = ANY ('{{{attached}}}'::oid[])) AS is_new,
                    bool_or(above.relid::oid = ANY ('{{{replacing}}}'::oid[])) AS may_replace,
                    bool_or(above.relid::oid IN (SELECT partdefid FROM pg_partitioned_table)) AS is_default
                FROM pg_partition_ancestors(leaf.relid) AS above) AS part
            WHERE leaf.isleaf",
            facts.oid
        );
        self.connection.record(&sql).await
    }

    /// The places of those keys that the table lacks, and that belong to no partition that has stayed. `columns` has the
    /// name and the type of each part of a key.
    pub(crate) async fn detached_keys(
        &mut self,
        facts: &TableProperties,
        bounds: &PartitionBounds,
        columns: &[(&str, &str)],
        keys: &[Vec<String>],
    ) -> Result<Vec<usize>> {
        let each = |part: &dyn Fn(usize, String, &str) -> String, separator: &str| {
            let parts = columns
                .iter()
                .enumerate()
                .map(|(at, (name, kind))| part(at, identifier(name), kind));
            Vec::from_iter(parts).join(separator)
        };
        // No column of a table can be called ctid.
        let sql = format!(
            "SELECT ctid FROM (SELECT place - 1 AS ctid, {} FROM unnest({}) WITH ORDINALITY AS texts ({}, place)) AS stored
            WHERE ({}) IS NOT TRUE AND NOT EXISTS (SELECT FROM {} AS source WHERE {} OFFSET 0)",
            each(&|at, name, kind| format!("part{at}::{kind} AS {name}"), ", "),
            each(&|at, _, _| texts(keys.iter().map(|key| &key[at])), ", "),
            each(&|at, _, _| format!("part{at}"), ", "),
            bounds.stayed.as_deref().unwrap_or("false"),
            table(&facts.schema, &facts.name),
            each(&|_, name, _| format!("source.{name} = stored.{name}"), " AND "),
        );
        match self.connection.query(&format!("SAVEPOINT keys; {sql}; RELEASE keys")).await {
            Ok(rows) => {
                Ok(rows.iter().filter_map(|row| row.first()?.text()?.parse().ok()).collect())
            }
            // A key is no value of its type, or the type has no `=` that the role may use. The rows stay, and `compare`
            // reports those that have left.
            Err(error) if ["22", "23", "42"].iter().any(|class| error.state.starts_with(class)) => {
                self.connection.next_row().await?;
                self.connection.query("ROLLBACK TO keys; RELEASE keys").await?;
                Ok(Vec::new())
            }
            Err(error) => Err(error),
        }
    }
}
