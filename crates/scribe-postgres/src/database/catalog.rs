//! What PostgreSQL's catalog says about a publication and its tables. These queries lock no table.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::connection::Connection;
use super::sql::{literal, texts};
use crate::error::Result;
use crate::name::Name;

/// In the shape of a `money` column that is not read in the locale `C`.
pub(crate) const MONEY: &str = "money in ";
/// After `SELECT`, and before a condition on `objoid`: the stamp of a publication's comment.
pub(crate) const COMMENT_STAMP: &str =
    "objoid || '/' || d.xmin FROM pg_description d WHERE classoid = 'pg_publication'::regclass";
/// Tables of users, as `c` in `n`.
const OF_USERS: &str = "n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'";

#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    pub publication: Publication,
    /// The name of the publication's owner.
    pub owner_name: Option<String>,
    pub wishes: Wishes,
    /// What [`Wishes::stamp`] is now.
    pub comment_stamp: Option<String>,
    /// The server's system identifier, if the role may read it.
    pub system: Option<String>,
    pub tables: Vec<Found>,
    /// Those that are partitions of a published table. The stream has their changes only as that table's.
    pub partitions: Vec<Found>,
    /// The columns that the patterns of [`Watched`] and of the wishes mean.
    pub named: Vec<Named>,
    pub seen: Seen,
}

/// What to read beside the published tables.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watched {
    pub oids: Vec<u32>,
    /// `COLUMN`, `TABLE.COLUMN` or `SCHEMA.TABLE.COLUMN`.
    pub patterns: Vec<String>,
    /// The `lc_monetary` in which this connection shows values from now on, unless it is `C`.
    pub money: Option<String>,
}

/// What `setup` tells the connector. It has no ledger, so it writes this as the comment of the publication.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Wishes {
    /// The system whose OIDs these are. A dump takes the comment to one where they mean other tables.
    pub system: Option<String>,
    /// `objoid` and `xmin` of the comment's own row when it was written. Servers from one image share their system.
    pub stamp: Option<String>,
    /// The comment has come through a dump or an upgrade at some time.
    pub was_moved: bool,
    /// By OID, the name under which a table was published. It may be renamed before the connector sees it.
    pub tables: BTreeMap<u32, String>,
    pub schemas: BTreeSet<String>,
    pub excluded_tables: BTreeSet<String>,
    /// `SCHEMA.TABLE.COLUMN` of columns that existed.
    pub excluded_columns: BTreeSet<String>,
    /// For those: the OID of the table, and the number. A column may be renamed before the connector sees it.
    pub places: BTreeMap<String, (u32, i16)>,
    /// The OIDs of the excluded tables, so that `setup` knows one that is renamed.
    pub excluded_oids: BTreeSet<u32>,
    /// As they were typed, for later tables.
    pub patterns: BTreeSet<String>,
    /// Each `--exclude-table` as it was typed, for later schemas.
    pub table_patterns: BTreeSet<String>,
    /// The OIDs of the tables that only `--schema` has brought in.
    pub unnamed: BTreeSet<u32>,
}

/// A column that a pattern means, in any table.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Named {
    pub pattern: String,
    /// `SCHEMA.TABLE.COLUMN`.
    pub name: String,
    pub place: (u32, i16),
    pub is_key: bool,
    pub is_published: bool,
}

/// The transactions that had ended before the catalog was read.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Seen {
    /// `None` if it was never read.
    next: Option<u32>,
    running: Vec<u32>,
}

impl Seen {
    pub(crate) fn has(&self, transaction: u32) -> bool {
        // The numbers wrap around.
        self.next.is_some_and(|next| transaction.wrapping_sub(next).cast_signed() < 0)
            && !self.running.contains(&transaction)
    }
}

impl Catalog {
    /// Whether `setup` wrote the comment in another database.
    pub(crate) fn has_moved(&self) -> bool {
        self.wishes.system.as_ref().zip(self.system.as_ref()).is_some_and(|(old, new)| old != new)
            || (self.wishes.stamp.is_some() && self.wishes.stamp != self.comment_stamp)
    }

    /// Replaces the OIDs of the wishes by those that their names have here.
    async fn match_by_name(&mut self, connection: &mut Connection) -> Result<()> {
        #[derive(Deserialize)]
        struct Here {
            oid: u32,
            name: String,
        }
        let wishes = &mut self.wishes;
        wishes.was_moved = true;
        let sql = format!(
            "SELECT c.oid::int8 AS oid, n.nspname || '.' || c.relname AS name
            FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND {OF_USERS}"
    );
        let here: Vec<Here> = connection.records(&sql).await?;
        let here: BTreeMap<String, u32> = here.into_iter().map(|one| (one.name, one.oid)).collect();
        let oid_of = |name: &String| here.get(name).copied();
        let named = wishes.tables.iter().filter(|(oid, _)| !wishes.unnamed.contains(*oid));
        let named: BTreeSet<u32> = named.filter_map(|(_, name)| oid_of(name)).collect();
        let published = self.tables.iter().filter(|found| found.facts.stamp.is_some());
        wishes.unnamed =
            published.map(|found| found.facts.oid).filter(|oid| !named.contains(oid)).collect();
        wishes.tables =
            wishes.tables.values().filter_map(|name| Some((oid_of(name)?, name.clone()))).collect();
        wishes.excluded_oids = wishes.excluded_tables.iter().filter_map(oid_of).collect();
        let secrets = self.named.iter().filter(|one| wishes.excluded_columns.contains(&one.name));
        wishes.places = secrets.map(|one| (one.name.clone(), one.place)).collect();
        Ok(())
    }

    pub(crate) fn table(&self, oid: u32) -> Option<&Found> {
        self.tables.iter().find(|found| found.facts.oid == oid)
    }

    pub(crate) fn table_or_partition(&self, oid: u32) -> Option<&Found> {
        self.tables.iter().chain(&self.partitions).find(|found| found.facts.oid == oid)
    }

    pub(crate) fn has_column(&self, pattern: &str) -> bool {
        self.named.iter().any(|column| column.pattern == pattern)
    }
}

#[derive(Deserialize)]
struct Head {
    #[serde(flatten)]
    publication: Publication,
    owner_name: Option<String>,
    comment: Option<String>,
    comment_stamp: Option<String>,
    may_identify: bool,
    #[serde(flatten)]
    seen: Seen,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Publication {
    /// `oid` and `xmin` of its row, which change even if a change is taken back. `None` if it does not exist.
    pub stamp: Option<String>,
    /// It sends each kind of change, and those of partitions as their root's.
    pub is_complete: bool,
    /// Ordinary roles cannot write messages into the WAL, so one that names an author is true.
    pub trusts_authors: bool,
    /// The OID of its owner. Earlier releases do not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<u32>,
}

/// A table of the catalog.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
pub(crate) struct Found {
    #[serde(flatten)]
    pub facts: TableProperties,
    pub columns: Vec<FoundColumn>,
    /// The files of the table or of its partitions, the newest partition last. `TRUNCATE` and a rewrite change them.
    pub files: Vec<String>,
    /// `SCHEMA.TABLE` of each partition.
    pub partition_names: Vec<String>,
    /// A partition is unlogged or foreign.
    pub has_unlogged: bool,
    /// A partition lacks `REPLICA IDENTITY FULL`, which a new one does not inherit.
    pub has_unchecked: bool,
    /// Of a partitioned table: changes with each statement that alters a column.
    pub column_stamp: Option<String>,
    /// The unique indexes that can stand for a primary key, the best first.
    pub unique_keys: Vec<Vec<i16>>,
    pub rows_estimate: u64,
    /// The highest number of a column, also of a dropped one.
    pub width: i16,
    /// OID, schema and name of each table from which it inherits, also through others.
    pub ancestors: Vec<(u32, String, String)>,
}

/// What the ledger records of a table, beside its columns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableProperties {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    /// `oid` and `xmin` of its row in `pg_publication_rel`; `None` if it is not published.
    pub stamp: Option<String>,
    /// The publication has a row filter or a column list for it.
    pub is_filtered: bool,
    /// `REPLICA IDENTITY FULL`.
    pub sends_old_rows: bool,
    /// Numbers of columns.
    pub primary_key: Vec<i16>,
    pub is_deferrable: bool,
    pub is_partitioned: bool,
    /// By the OID of each partition, `xmin` of its row in `pg_inherits`.
    pub partitions: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub(crate) struct FoundColumn {
    pub number: i16,
    pub name: String,
    pub kind: String,
    /// OID and modifier of the type, as the stream has them.
    pub type_id: (u32, i32),
    /// A hash of the enums and composite types inside its type, and the locale of `money`. It also differs after a
    /// change that was taken back.
    pub shape: Option<String>,
    /// Of an enum: its labels.
    pub labels: Vec<String>,
    /// For each transaction that wrote some of them: the type, `xmin`, and their number. Only a rename changes such a stamp.
    pub label_stamps: Vec<String>,
    /// Empty, or `s` for stored, or `v` for virtual.
    pub generated: String,
    /// The default that rows from before `ADD COLUMN` have.
    pub missing: Option<String>,
    /// The OID of the table or partition that has this default. Each partition has its own.
    pub missing_in: Option<u32>,
    /// The transaction that has altered it, as by a rename, if the table has got no column since.
    pub altered_by: Option<u32>,
}

impl TableProperties {
    pub(crate) fn full_name(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    pub(crate) fn has_partition(&self, oid: u32) -> bool {
        !self.partitions.is_empty() && self.partitions.contains_key(&oid.to_string())
    }

    pub(crate) fn partition_oids(&self) -> impl Iterator<Item = u32> {
        self.partitions.keys().filter_map(|oid| oid.parse().ok())
    }
}

/// The published tables, and what else is watched.
pub(crate) async fn read(
    connection: &mut Connection,
    name: &Name,
    watched: &Watched,
) -> Result<Catalog> {
    connection.show_money_in(watched.money.as_deref()).await?;
    let publication = literal(&name.slot());
    let sql = format!(
        "SELECT max(oid || '/' || xmin) AS stamp, max(obj_description(oid, 'pg_publication')) AS comment,
            max((SELECT {COMMENT_STAMP} AND objoid = pg_publication.oid)) AS comment_stamp,
            max(pubowner::int8) AS owner, max(pg_get_userbyid(pubowner)::text) AS owner_name,
            has_function_privilege('pg_control_system()', 'EXECUTE') AS may_identify,
            pg_snapshot_xmax(pg_current_snapshot())::text::int8 % 4294967296 AS next,
            ARRAY(SELECT pg_snapshot_xip(pg_current_snapshot())::text::int8 % 4294967296) AS running,
            coalesce(bool_and(pubinsert AND pubupdate AND pubdelete AND pubtruncate AND pubviaroot), false) AS is_complete,
            NOT EXISTS (SELECT FROM pg_proc WHERE proname = 'pg_logical_emit_message' AND pronamespace = 'pg_catalog'::regnamespace
                AND has_function_privilege('public', pg_proc.oid, 'EXECUTE')) AS trusts_authors
        FROM pg_publication WHERE pubname = {publication}"
    );
    let Head { publication: found, owner_name, comment, comment_stamp, may_identify, seen } =
        connection.record(&sql).await?;
    let mut system = None;
    if may_identify {
        let [identifier] =
            connection.one_row("SELECT system_identifier FROM pg_control_system()").await?;
        system = Some(identifier);
    }
    // A person may have written another comment.
    let wishes: Wishes =
        comment.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
    let patterns: BTreeSet<&String> =
        watched.patterns.iter().chain(&wishes.excluded_columns).chain(&wishes.patterns).collect();
    let named = named(connection, &publication, patterns).await?;
    let also = watched.oids.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
    // Only partitions have the defaults of added columns, not their root.
    let sql = format!(
        "WITH member AS (
            SELECT r.prrelid, r.oid || '/' || r.xmin AS stamp,
                coalesce(to_json(r) ->> 'prqual', to_json(r) ->> 'prattrs') IS NOT NULL AS is_filtered
            FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE p.pubname = {publication})
        SELECT c.oid::int8 AS oid, n.nspname AS schema, c.relname AS name, member.stamp, c.relnatts AS width,
            coalesce(member.is_filtered, false) AS is_filtered, c.relreplident = 'f' AS sends_old_rows,
            coalesce(k.conkey, '{{}}') AS primary_key, coalesce(k.condeferrable, false) AS is_deferrable,
            c.relkind = 'p' AS is_partitioned, coalesce(tree.partitions, '{{}}') AS partitions, tree.files, tree.rows_estimate, tree.has_unlogged,
            tree.has_unchecked, coalesce(tree.names, '{{}}') AS partition_names,
            (SELECT sum(a.xmin::text::int8)::text FROM pg_attribute a WHERE a.attrelid = c.oid AND c.relkind = 'p') AS column_stamp,
            (SELECT coalesce(json_agg(numbers ORDER BY has_text, cardinality(numbers), numbers), '[]') FROM pg_index i, LATERAL (
                    SELECT array_agg(a.attnum ORDER BY place) AS numbers, bool_or(a.attcollation <> 0) AS has_text
                    FROM unnest(i.indkey::int2[]) WITH ORDINALITY AS part (number, place)
                    JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = number AND a.attnotnull AND a.attgenerated = ''
                        -- Since version 18, attnotnull is also set by a constraint that old rows may violate.
                        AND NOT EXISTS (SELECT FROM pg_constraint WHERE conrelid = c.oid AND contype = 'n'
                            AND NOT convalidated AND a.attnum = ANY (conkey))
                    WHERE place <= i.indnkeyatts) AS parts
                WHERE k.oid IS NULL AND i.indrelid = c.oid AND i.indisunique AND i.indisvalid AND i.indimmediate
                    AND i.indpred IS NULL AND cardinality(numbers) = i.indnkeyatts) AS unique_keys,
            (WITH RECURSIVE above (oid) AS (
                    SELECT inhparent FROM pg_inherits WHERE inhrelid = c.oid
                    UNION SELECT inhparent FROM above JOIN pg_inherits ON inhrelid = above.oid)
                SELECT coalesce(json_agg((SELECT json_build_array(t.oid::int8, s.nspname, t.relname)
                    FROM pg_class t JOIN pg_namespace s ON s.oid = t.relnamespace WHERE t.oid = above.oid) ORDER BY above.oid), '[]')
                FROM above) AS ancestors,
            (SELECT coalesce(json_agg(json_build_object('number', a.attnum, 'name', a.attname,
                    'kind', format_type(a.atttypid, a.atttypmod), 'generated', a.attgenerated,
                    'type_id', ARRAY[a.atttypid::int8, a.atttypmod],
                    'labels', ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = a.atttypid ORDER BY 1),
                    'label_stamps', ARRAY(SELECT a.atttypid || '/' || e.xmin::text || '/' || count(*) FROM pg_enum e
                        WHERE enumtypid = a.atttypid GROUP BY e.xmin::text ORDER BY 1),
                    'altered_by', CASE WHEN age(a.xmin) < age(c.xmin) THEN a.xmin::text::int8 END,
                    'shape', CASE WHEN a.atttypid >= 16384 OR a.atttypid IN ('money'::regtype, 'money[]'::regtype) THEN (
                        WITH RECURSIVE inside (oid) AS (
                            SELECT a.atttypid
                            UNION SELECT unnest(ARRAY[t.typbasetype, t.typelem]
                                || ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0))
                            FROM inside JOIN pg_type t USING (oid))
                        SELECT string_agg(coalesce(
                            (SELECT left(encode(sha256(convert_to(string_agg(enumlabel || '/' || e.xmin, ',' ORDER BY e.oid), 'UTF8')), 'hex'), 16) FROM pg_enum e WHERE enumtypid = t.oid),
                            (SELECT string_agg(attnum || CASE WHEN attisdropped THEN '-' ELSE '' END, ' ' ORDER BY attnum) FROM pg_attribute
                                WHERE attrelid = t.typrelid AND attnum > 0),
                            CASE WHEN t.oid = 'money'::regtype THEN '{MONEY}' || nullif(current_setting('lc_monetary'), 'C') END
                        ), ',' ORDER BY t.oid) FROM inside JOIN pg_type t USING (oid)) END,
                    'missing', added.missing, 'missing_in', added.attrelid::int8) ORDER BY a.attnum), '[]')
                FROM pg_attribute a LEFT JOIN LATERAL (
                    SELECT m.attrelid, array_to_string(m.attmissingval, '') AS missing FROM pg_attribute m
                    WHERE m.attrelid = ANY (tree.oids) AND m.attname = a.attname AND m.atthasmissing
                    ORDER BY m.attrelid LIMIT 1) AS added ON true
                WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped) AS columns
        FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        LEFT JOIN member ON member.prrelid = c.oid
        LEFT JOIN pg_constraint k ON k.conrelid = c.oid AND k.contype = 'p'
        CROSS JOIN LATERAL (
            WITH RECURSIVE part (oid, stamp) AS (
                SELECT c.oid, NULL::text
                UNION ALL SELECT i.inhrelid, i.xmin::text FROM part JOIN pg_inherits i ON i.inhparent = part.oid
                    WHERE c.relkind = 'p' AND NOT i.inhdetachpending)
            SELECT array_agg(oid) AS oids, json_object_agg(oid, part.stamp) FILTER (WHERE oid <> c.oid) AS partitions,
                coalesce(array_agg(relfilenode::text ORDER BY oid) FILTER (WHERE relkind = 'r'), '{{}}') AS files,
                array_agg((SELECT nspname FROM pg_namespace s WHERE s.oid = relnamespace) || '.' || relname)
                    FILTER (WHERE oid <> c.oid) AS names,
                bool_or(relkind = 'f' OR relkind = 'r' AND relpersistence <> 'p') AS has_unlogged,
                bool_or(oid <> c.oid AND relkind = 'r' AND relreplident <> 'f') AS has_unchecked,
                coalesce(sum(greatest(reltuples, 0)) FILTER (WHERE relkind = 'r'), 0)::int8 AS rows_estimate
            FROM part JOIN pg_class USING (oid)) AS tree
        WHERE c.oid = ANY (ARRAY(SELECT prrelid FROM member) || '{{{also}}}'::oid[]) AND c.relkind IN ('r', 'p')
        ORDER BY n.nspname, c.relname"
    );
    let all: Vec<Found> = connection.records(&sql).await?;
    let published = all.iter().filter(|found| found.facts.stamp.is_some());
    let below: BTreeSet<u32> = published.flat_map(|found| found.facts.partition_oids()).collect();
    let (partitions, tables) = all.into_iter().partition(|found| below.contains(&found.facts.oid));
    let mut catalog = Catalog {
        publication: found,
        owner_name,
        wishes,
        comment_stamp,
        system,
        tables,
        partitions,
        named,
        seen,
    };
    if catalog.has_moved() {
        catalog.match_by_name(connection).await?;
    }
    Ok(catalog)
}

async fn named(
    connection: &mut Connection,
    publication: &str,
    patterns: BTreeSet<&String>,
) -> Result<Vec<Named>> {
    if patterns.is_empty() {
        return Ok(Vec::new());
    }
    let sql = format!(
        "SELECT pattern, n.nspname || '.' || c.relname || '.' || a.attname AS name, ARRAY[c.oid::int8, a.attnum] AS place,
            EXISTS (SELECT FROM pg_constraint WHERE conrelid = c.oid AND contype = 'p' AND a.attnum = ANY (conkey)) AS is_key,
            EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
                WHERE p.pubname = {publication} AND r.prrelid = c.oid) AS is_published
        FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
        CROSS JOIN LATERAL (VALUES (a.attname::text), (c.relname || '.' || a.attname),
            (n.nspname || '.' || c.relname || '.' || a.attname)) AS spellings (pattern)
        WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND {OF_USERS} AND pattern = ANY ({})
        ORDER BY 2",
        texts(patterns)
    );
    connection.records(&sql).await
}

/// Something that an application can read, and that is not published.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Stray {
    pub oid: u32,
    /// `SCHEMA.TABLE`.
    pub name: String,
    /// A published table from which it inherits.
    pub parent: Option<String>,
    pub is_table: bool,
}

fn author_function(name: &Name) -> String {
    format!(
        "SELECT FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE proname = 'author' AND nspname = {}",
        literal(&name.slot())
    )
}

/// Whether `setup --who` is in force.
pub(crate) async fn has_author_function(connection: &mut Connection, name: &Name) -> Result<bool> {
    Ok(!connection.query(&author_function(name)).await?.is_empty())
}

/// The published tables and their partitions that lack the trigger of `setup --who`, if that is in force.
pub(crate) async fn without_author_trigger(
    connection: &mut Connection,
    name: &Name,
) -> Result<Vec<String>> {
    #[derive(Deserialize)]
    struct Named {
        name: String,
    }
    let (publication, trigger) =
        (literal(&name.slot()), literal(&format!("{}_author", name.slot())));
    let sql = format!(
        "SELECT DISTINCT nspname || '.' || relname AS name
        FROM pg_publication p JOIN pg_publication_rel r ON prpubid = p.oid
            CROSS JOIN LATERAL (SELECT prrelid UNION SELECT relid::oid FROM pg_partition_tree(prrelid)) AS tree (oid)
            JOIN pg_class c ON c.oid = tree.oid JOIN pg_namespace n ON n.oid = relnamespace
        WHERE pubname = {publication} AND EXISTS ({})
            AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = {trigger})
        ORDER BY 1",
        author_function(name)
    );
    Ok(connection.records::<Named>(&sql).await?.into_iter().map(|table| table.name).collect())
}

/// Those that have one of these names, are tables in one of these schemas, or inherit from a published table.
pub(crate) async fn strays(
    connection: &mut Connection,
    name: &Name,
    names: &BTreeSet<String>,
    schemas: &BTreeSet<String>,
) -> Result<Vec<Stray>> {
    let sql = format!(
        "WITH RECURSIVE member AS (
            SELECT r.prrelid AS oid FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE p.pubname = {}),
        below (oid, root) AS (
            SELECT oid, oid FROM member UNION SELECT i.inhrelid, root FROM below JOIN pg_inherits i ON i.inhparent = below.oid)
        SELECT n.nspname || '.' || c.relname AS name, c.relkind IN ('r', 'p') AS is_table, c.oid::int8 AS oid, above.parent
        FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        LEFT JOIN (SELECT oid, min(root::regclass::text) AS parent FROM below GROUP BY oid) AS above ON above.oid = c.oid
        WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND {OF_USERS} AND c.oid NOT IN (TABLE member) AND CASE
            WHEN above.parent IS NOT NULL THEN NOT c.relispartition
            ELSE n.nspname || '.' || c.relname = ANY ({})
                OR c.relkind IN ('r', 'p') AND NOT c.relispartition AND n.nspname = ANY ({}) END
        ORDER BY 1",
        literal(&name.slot()),
        texts(names),
        texts(schemas)
    );
    connection.records(&sql).await
}
