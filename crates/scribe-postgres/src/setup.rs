//! The SQL that prepares a database. It has only what is missing, so a second run changes nothing.
//!
//! Each refusal here is of a table whose publication would make a statement of the application fail, or lose rows.

use serde::Deserialize;

use crate::database::address::Address;
use crate::database::catalog::{self, Catalog, Found, Watched, Wishes};
use crate::database::connection::Connection;
use crate::database::pgoutput::{AUTHOR_PREFIX, USER_PREFIX};
use crate::database::server::LOGICAL_HINT;
use crate::database::sql::{self, identifier, literal};
use crate::error::{Error, Result};
use crate::name::Name;
use crate::progress::Say;
use crate::schema::check_pattern;

/// Settings of [`setup`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SetupOptions {
    /// Tables to follow: `TABLE` or `SCHEMA.TABLE`.
    pub tables: Vec<String>,
    /// Schemas whose tables are all followed. A table whose key is text must be named or excluded.
    /// `compare` reports a later table in them.
    pub schemas: Vec<String>,
    /// Tables of those schemas that are not followed.
    pub exclude_tables: Vec<String>,
    /// Columns to leave out: `COLUMN`, `TABLE.COLUMN` or `SCHEMA.TABLE.COLUMN`.
    pub exclude_columns: Vec<String>,
    /// Triggers name the role of each statement. Once that was set up, new tables get them in any case.
    pub who: bool,
}

/// Statements that must take effect together. Each is a transaction of its own, so that it holds few locks, briefly.
type Group = Vec<String>;

#[derive(Deserialize)]
struct Server {
    role: String,
    /// A pooler may call it otherwise.
    database: String,
    /// The encoding, if it has several bytes for a character and is not UTF-8.
    wide_encoding: Option<String>,
    replicates: bool,
    bypasses_policies: bool,
    /// Amazon RDS grants a role instead of `REPLICATION`.
    is_rds: bool,
    wal_level: String,
    wal_limit: String,
    standbys: String,
    /// The signatures of `pg_logical_emit_message`.
    emitters: Vec<String>,
}

impl Server {
    async fn read(connection: &mut Connection) -> Result<Server> {
        let sql = "SELECT rolname AS role, current_database() AS database, rolsuper OR rolreplication AS replicates,
                rolsuper OR rolbypassrls AS bypasses_policies,
                CASE WHEN pg_encoding_max_length(pg_char_to_encoding(getdatabaseencoding())) > 1
                    THEN nullif(getdatabaseencoding(), 'UTF8') END AS wide_encoding,
                to_regrole('rds_replication') IS NOT NULL AS is_rds, current_setting('wal_level') AS wal_level,
                current_setting('max_slot_wal_keep_size') AS wal_limit, current_setting('synchronous_standby_names') AS standbys,
                ARRAY(SELECT oid::regprocedure::text FROM pg_proc
                    WHERE proname = 'pg_logical_emit_message' AND pronamespace = 'pg_catalog'::regnamespace) AS emitters
            FROM pg_roles WHERE rolname = session_user";
        connection.record(sql).await
    }

    /// The statement that lets the role replicate, if it needs one.
    fn replication_grant(&self) -> Option<String> {
        let role = identifier(&self.role);
        match (self.replicates, self.is_rds) {
            (true, _) => None,
            (false, true) => Some(format!("GRANT rds_replication TO {role}")),
            (false, false) => Some(format!("ALTER ROLE {role} REPLICATION")),
        }
    }
}

/// A table or a partition.
#[derive(Deserialize)]
struct Relation {
    oid: u32,
    schema: String,
    name: String,
    kind: String,
    is_logged: bool,
    is_partition: bool,
    is_full: bool,
    has_policies: bool,
    may_read: bool,
    has_trigger: bool,
    /// Another publication leaves out some of its columns.
    forbids_full: bool,
    /// The names and types of its columns.
    columns: Option<String>,
    /// The numbers of its columns of a string type, or of a domain over one.
    text_columns: Vec<i16>,
}

impl Relation {
    fn full_name(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    fn sql(&self) -> String {
        sql::table(&self.schema, &self.name)
    }

    fn has_text_key(&self, found: &Found) -> bool {
        found.key_after(&[]).iter().any(|number| self.text_columns.contains(number))
    }
}

async fn relations(
    connection: &mut Connection,
    name: &Name,
    condition: &str,
) -> Result<Vec<Relation>> {
    let sql = format!(
        "SELECT c.oid::int8 AS oid, nspname AS schema, relname AS name, relkind AS kind, relpersistence = 'p' AS is_logged,
            relispartition AS is_partition, relreplident = 'f' AS is_full, relrowsecurity AS has_policies,
            has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT') AS may_read,
            (SELECT string_agg(attname || ' ' || atttypid, ',' ORDER BY attname) FROM pg_attribute
                WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) AS columns,
            ARRAY(SELECT attnum FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
                WHERE attrelid = c.oid AND typcategory = 'S') AS text_columns,
            EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = '{0}_author') AS has_trigger,
            EXISTS (SELECT FROM pg_publication p WHERE p.pubname <> '{0}' AND (pubupdate OR pubdelete) AND (
                EXISTS (SELECT FROM pg_publication_rel r
                    WHERE r.prpubid = p.oid AND r.prrelid = c.oid AND to_json(r) ->> 'prattrs' IS NOT NULL)
                OR to_json(p) ->> 'pubgencols' = 'n'
                    AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated = 's' AND NOT attisdropped)
                    AND EXISTS (SELECT FROM pg_publication_tables t
                        WHERE (t.pubname, t.schemaname, t.tablename) = (p.pubname, n.nspname, c.relname)))) AS forbids_full
        FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND nspname !~ '^pg_' AND nspname <> 'information_schema' AND ({condition})
        ORDER BY 2, 3",
        name.slot()
    );
    connection.records(&sql).await
}

/// All that `TABLE` or `SCHEMA.TABLE` means: as it is written, or else as SQL would read it.
async fn find_all(connection: &mut Connection, name: &Name, table: &str) -> Result<Vec<Relation>> {
    let text = literal(table);
    let exact = format!("{text} IN (relname::text, nspname || '.' || relname)");
    let mut found = relations(connection, name, &exact).await?;
    if found.is_empty() {
        let spellings = |column| {
            format!(
                "(VALUES (quote_ident({column})), ('\"' || replace({column}, '\"', '\"\"') || '\"'))"
            )
        };
        let folded = if table.contains('"') { text } else { format!("lower({text})") };
        let as_sql = format!(
            "EXISTS (SELECT FROM {} AS s (name), {} AS t (name) WHERE {folded} IN (t.name, s.name || '.' || t.name))",
            spellings("nspname"),
            spellings("relname")
        );
        found = relations(connection, name, &as_sql).await?;
    }
    Ok(found)
}

async fn find(connection: &mut Connection, name: &Name, table: &str) -> Result<Relation> {
    let mut found = find_all(connection, name, table).await?;
    let names = found.iter().map(Relation::sql).collect::<Vec<_>>().join(", ");
    let relation = match (found.pop(), found.is_empty()) {
        (Some(relation), true) => relation,
        (Some(_), false) => {
            return Err(Error::input(format!("`{table}` must name one table, found {names}"))
                .hint("add the schema"));
        }
        (None, _) => return Err(Error::input(format!("the database has no table `{table}`"))),
    };
    match relation.kind.as_str() {
        "r" | "p" if relation.is_partition => {
            Err(refusal(&relation, "it is a partition").hint("name the partitioned table"))
        }
        "r" | "p" => Ok(relation),
        _ => Err(refusal(&relation, "it is a view or a foreign table")),
    }
}

fn refusal(relation: &Relation, why: &str) -> Error {
    Error::input(format!("{} cannot be followed: {why}", relation.sql()))
}

/// Returns whether `REPLICA IDENTITY FULL` is safe for the table.
fn check(relation: &Relation, found: &Found, version: u32, say: Say<'_>) -> Result<bool> {
    let facts = &found.facts;
    let refused = |why| refusal(relation, why);
    let numbers = found.key_after(&[]);
    let key = || found.columns.iter().filter(|column| numbers.contains(&column.number));
    let has_virtual = version >= 18 && found.columns.iter().any(|column| column.generated == "v");
    // Without a primary key, UPDATE needs REPLICA IDENTITY FULL, which a new partition or a virtual column rules out.
    if facts.primary_key.is_empty() && (numbers.is_empty() || facts.is_partitioned || has_virtual) {
        return Err(refused("it has no primary key").hint(
            "add one, such as: ADD COLUMN id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY. Without partitions, a unique index of NOT NULL columns also serves",
        ));
    }
    if key().any(|column| !column.generated.is_empty()) {
        return Err(refused("its primary key has a generated column, which the stream lacks"));
    }
    if facts.is_filtered {
        return Err(refused("the publication has a row filter or a column list for it").hint(
            "drop the table from the publication; `follow --exclude-column` leaves columns out",
        ));
    }
    // PostgreSQL takes no deferrable key as a replica identity, and a new partition does not inherit FULL.
    if facts.is_deferrable && (facts.is_partitioned || has_virtual) {
        return Err(refused(
            "with a deferrable primary key, and partitions or a virtual column, UPDATE would fail",
        ));
    }
    if has_virtual && relation.is_full {
        return Err(refused("with REPLICA IDENTITY FULL and a virtual column, UPDATE would fail")
            .hint("set REPLICA IDENTITY DEFAULT"));
    }
    if has_virtual {
        say(&format!(
            "warning: {} has a virtual column, so its old rows cannot be sent and checked",
            relation.sql()
        ));
    }
    if facts.stamp.is_none() && relation.has_text_key(found) {
        say(&format!(
            "warning: the primary key of {} is text; keys are permanent, so it must hold no personal data and no secret, such as the key of a session",
            relation.sql()
        ));
    }
    Ok(!has_virtual)
}

fn warn(server: &Server, version: u32, say: Say<'_>) {
    if server.wal_level != "logical" {
        say(&format!(
            "warning: wal_level must be logical, found {}\nhint: {LOGICAL_HINT}",
            server.wal_level
        ));
    }
    if server.wal_limit == "-1" {
        say("warning: while the follower is down, WAL grows until the database's disk is full\n\
             hint: set a limit that the disk can hold: ALTER SYSTEM SET max_slot_wal_keep_size = '50GB'; SELECT pg_reload_conf()");
    }
    if let Some(encoding) = &server.wide_encoding {
        say(&format!(
            "warning: the encoding is {encoding}; one character that PostgreSQL cannot convert to UTF-8 stops the follower"
        ));
    }
    if server.standbys.contains('*') {
        say(
            "warning: with * in synchronous_standby_names, the follower counts as a standby, and commits may wait for it\n\
             hint: name the standbys",
        );
    }
    if version >= 18 {
        say(
            "note: before you add a virtual generated column to one of these tables, set its REPLICA IDENTITY to DEFAULT; else UPDATE fails",
        );
    }
}

/// A script for `psql`, which makes sure of the database. It gives up on a lock before a deadlock could end a statement
/// of the application.
fn script(database: &str, groups: &[Group]) -> String {
    let database = literal(database);
    let guard = format!(
        "BEGIN IF current_database() <> {database}::name THEN RAISE 'this SQL is for the database %', {database}; END IF; END"
    );
    let mut script =
        format!("\\set ON_ERROR_STOP on\nSET client_encoding = 'UTF8';\nDO {};\n", literal(&guard));
    for group in groups.iter().filter(|group| !group.is_empty()) {
        script +=
            &format!("BEGIN; SET LOCAL lock_timeout = '500ms';\n{};\nCOMMIT;\n", group.join(";\n"));
    }
    script
}

/// Adds all that the exclusions of this run and of earlier ones mean today: by name, by OID, and as partition or heir.
async fn exclude_tables(
    connection: &mut Connection,
    name: &Name,
    options: &SetupOptions,
    before: &Catalog,
    wishes: &mut Wishes,
    say: Say<'_>,
) -> Result<Vec<Relation>> {
    wishes.table_patterns.extend(options.exclude_tables.iter().cloned());
    let is_published = |relation: &Relation| {
        let mut tables = before.tables.iter().map(|found| &found.facts);
        tables.any(|one| one.oid == relation.oid || one.has_partition(relation.oid))
    };
    for pattern in &wishes.table_patterns {
        let (published, others): (Vec<_>, Vec<_>) =
            find_all(connection, name, pattern).await?.into_iter().partition(is_published);
        // A table that was excluded before may be dropped by now.
        let is_wrong = others.is_empty()
            && !before.wishes.table_patterns.contains(pattern)
            && !before
                .wishes
                .excluded_tables
                .iter()
                .any(|one| one == pattern || one.ends_with(&format!(".{pattern}")));
        let hint = format!(
            "ALTER PUBLICATION {} DROP TABLE takes it out, and `compare --give-up` accepts that",
            name.slot()
        );
        for table in
            published.iter().filter(|_| options.exclude_tables.contains(pattern)).map(Relation::sql)
        {
            if is_wrong {
                return Err(Error::input(format!(
                    "--exclude-table must name a table that is not published, found {table}"
                ))
                .hint(hint));
            }
            say(&format!(
                "warning: --exclude-table does not leave out {table}, which is published already\nhint: {hint}"
            ));
        }
        if is_wrong {
            return Err(Error::input(format!("the database has no table `{pattern}`")));
        }
        wishes.excluded_oids.extend(others.iter().map(|relation| relation.oid));
    }
    let oids: Vec<String> = wishes.excluded_oids.iter().map(u32::to_string).collect();
    let below = format!(
        "c.oid IN (WITH RECURSIVE below (oid) AS (
            SELECT t.oid FROM pg_class t JOIN pg_namespace s ON s.oid = t.relnamespace
                WHERE t.oid = ANY ('{{{}}}'::oid[]) OR s.nspname || '.' || t.relname = ANY ({})
            UNION SELECT inhrelid FROM below JOIN pg_inherits ON inhparent = below.oid) TABLE below)",
        oids.join(","),
        sql::texts(&wishes.excluded_tables)
    );
    let mut excluded = relations(connection, name, &below).await?;
    excluded.retain(|relation| !is_published(relation));
    wishes.excluded_oids = excluded.iter().map(|relation| relation.oid).collect();
    wishes
        .excluded_tables
        .extend(excluded.iter().filter(|one| !one.is_partition).map(Relation::full_name));
    Ok(excluded)
}

/// The tables to follow, the OIDs of those that only a schema has brought in, and what the connector must be told.
async fn choose(
    connection: &mut Connection,
    name: &Name,
    options: &SetupOptions,
    say: Say<'_>,
) -> Result<(Catalog, Vec<u32>, Wishes)> {
    let mut watched = Watched { patterns: options.exclude_columns.clone(), ..Watched::default() };
    let before = catalog::read(connection, name, &watched).await?;
    let (mut wishes, mut optional) = (before.wishes.clone(), Vec::new());
    if before.system.is_some() {
        wishes.system.clone_from(&before.system);
    }
    for pattern in &options.exclude_columns {
        // The connector keeps to a column that is renamed since.
        if !wishes.patterns.insert(pattern.clone()) && !before.has_column(pattern) {
            continue;
        }
        let columns =
            check_pattern(pattern, &before.named)?.into_iter().filter(|column| !column.is_key);
        for column in columns {
            wishes.excluded_columns.insert(column.name.clone());
            wishes.places.insert(column.name.clone(), column.place);
        }
    }
    let excluded = exclude_tables(connection, name, options, &before, &mut wishes, say).await?;
    for table in &options.tables {
        let relation = find(connection, name, table).await?;
        wishes.excluded_tables.remove(&relation.full_name());
        wishes.excluded_oids.remove(&relation.oid);
        wishes.unnamed.remove(&relation.oid);
        watched.oids.push(relation.oid);
    }
    for schema in &options.schemas {
        let sql = format!("SELECT FROM pg_namespace WHERE nspname = {}", literal(schema));
        if connection.query(&sql).await?.is_empty() {
            return Err(Error::input(format!("the database has no schema `{schema}`"))
                .hint("write its name without quotes"));
        }
        wishes.schemas.insert(schema.clone());
    }
    let in_schemas = format!(
        "nspname = ANY ({}) AND relkind IN ('r', 'p') AND NOT relispartition",
        sql::texts(&options.schemas)
    );
    // Only its OID tells an excluded table that was renamed.
    let lost = wishes
        .excluded_tables
        .iter()
        .find(|table| before.has_moved() && excluded.iter().all(|one| one.full_name() != **table));
    let in_schemas = relations(connection, name, &in_schemas).await?;
    for relation in &in_schemas {
        let is_chosen =
            watched.oids.contains(&relation.oid) || before.table(relation.oid).is_some();
        if is_chosen || wishes.excluded_oids.contains(&relation.oid) {
            continue;
        }
        if let Some(lost) = lost {
            return Err(Error::input(format!(
                "the database was restored or upgraded, and {} may be the excluded table `{lost}`, which is not found",
        relation.sql()
    )).hint("name it with --table, or with --exclude-table"));
        }
        // A backup, or a partition that was made and detached since the last run.
        let is_source = |one: &&Relation| {
            one.columns == relation.columns && before.wishes.excluded_oids.contains(&one.oid)
        };
        match excluded.iter().find(is_source).filter(|_| !wishes.tables.contains_key(&relation.oid))
        {
            Some(source) => say(&format!(
                "warning: {} is left out, because it has the columns of the excluded table {}\n\
                 hint: name it with --table, or with --exclude-table; else `compare` reports it",
                relation.sql(),
                source.sql()
            )),
            None => optional.push(relation.oid),
        }
    }
    wishes.unnamed.extend(&optional);
    watched.oids.extend(&optional);
    let catalog = catalog::read(connection, name, &watched).await?;
    check_partitions(connection, name, options, &catalog, &wishes, say).await?;
    check_text_keys(in_schemas.iter().filter(|one| optional.contains(&one.oid)), &catalog)?;
    Ok((catalog, optional, wishes))
}

/// A key cannot be erased, and one of text may be a cookie or an address. So only a person adds such a table.
fn check_text_keys<'a>(
    unnamed: impl Iterator<Item = &'a Relation>,
    catalog: &Catalog,
) -> Result<()> {
    let has_text_key =
        |one: &&Relation| catalog.table(one.oid).is_some_and(|found| one.has_text_key(found));
    let tables = Vec::from_iter(unnamed.filter(has_text_key).map(Relation::sql));
    if tables.is_empty() {
        return Ok(());
    }
    let flags = tables.iter().map(|table| format!("--table '{}'", table.replace('\'', r"'\''")));
    Err(Error::input(format!(
        "--schema adds only tables whose key is not text, because keys are permanent; found a key of text in {}",
        tables.join(", ")
    ))
    .hint(format!(
        "use --exclude-table for each whose key is personal or secret, such as a session's, and follow the others: {}",
        Vec::from_iter(flags).join(" ")
    )))
}

/// The rows of a partition come through its root, so no root is published against the exclusion of a partition.
async fn check_partitions(
    connection: &mut Connection,
    name: &Name,
    options: &SetupOptions,
    catalog: &Catalog,
    wishes: &Wishes,
    say: Say<'_>,
) -> Result<()> {
    let new = || {
        catalog
            .tables
            .iter()
            .map(|found| &found.facts)
            .filter(|facts| facts.is_partitioned && facts.stamp.is_none())
    };
    if new().next().is_none() {
        return Ok(());
    }
    for pattern in wishes.table_patterns.union(&wishes.excluded_tables) {
        for part in find_all(connection, name, pattern).await? {
            let Some(root) = new().find(|root| root.has_partition(part.oid)) else {
                continue;
            };
            let message = format!(
                "--exclude-table cannot leave out {}: it is a partition, whose rows come through {}",
                part.sql(),
                sql::table(&root.schema, &root.name)
            );
            if options.exclude_tables.contains(pattern) || wishes.unnamed.contains(&root.oid) {
                return Err(Error::input(message).hint(
                    "exclude the partitioned table or its secret columns; --table follows it with all partitions",
                ));
            }
            say(&format!("warning: {message}"));
        }
    }
    Ok(())
}

/// Returns the SQL that lets the role of `address` follow the tables of `options`, and those that are published
/// already. It changes nothing itself.
///
/// # Errors
/// A table that is named cannot be followed, or the database cannot be asked.
pub async fn setup(
    address: &Address,
    name: &Name,
    options: &SetupOptions,
    say: Say<'_>,
) -> Result<String> {
    let mut connection = Connection::open(address).await?;
    let server = Server::read(&mut connection).await?;
    let (catalog, optional, mut wishes) = choose(&mut connection, name, options, say).await?;
    if catalog.tables.is_empty() {
        return Err(
            Error::input("no table is named or published").hint("--table or --schema names one")
        );
    }
    let (role, publication, version) = (identifier(&server.role), name.slot(), connection.version);
    let who = options.who || catalog::has_author_function(&mut connection, name).await?;
    // What needs the most permissions comes first, so that a refusal leaves all as it was.
    let mut first = Group::new();
    if options.who {
        first.extend(author_function(
            &publication,
            &server,
            catalog.publication.trusts_authors,
            say,
        ));
    }
    first.extend(server.replication_grant());
    first.extend(publication_statement(&mut connection, &catalog, &publication).await?);
    let (mut groups, mut has_policies, mut oids) = (Vec::new(), false, Vec::new());
    for found in &catalog.tables {
        let (facts, oid) = (&found.facts, found.facts.oid);
        let tree = with_partitions(&mut connection, name, found).await?;
        let root = tree
            .iter()
            .find(|relation| relation.oid == oid)
            .ok_or_else(|| Error::passing("a table was dropped meanwhile"))?;
        let prepared = check(root, found, version, say)
            .and_then(|may_be_full| prepare(&tree, found, may_be_full, who, &publication));
        match prepared {
            Err(error) if optional.contains(&oid) => {
                say(&format!(
                    "warning: {error}\nhint: `compare` reports it until --exclude-table names it"
                ));
                continue;
            }
            // A table that has become unfit must not keep the others from being prepared.
            Err(error) if facts.stamp.is_some() && catalog.tables.len() > 1 => {
                say(&format!(
                    "warning: {error}{}",
                    error.hint.as_ref().map(|hint| format!("\nhint: {hint}")).unwrap_or_default()
                ));
                continue;
            }
            prepared => groups.extend(prepared?),
        }
        let has_new_secret = excludes_new_column(found, &catalog.wishes, &wishes);
        groups.push(publish_table(root, &tree, found, has_new_secret, &role, &publication, say));
        wishes.tables.extend(facts.stamp.is_none().then(|| (oid, facts.full_name())));
        has_policies |= root.has_policies;
        oids.push(oid.to_string());
    }
    if wishes != catalog.wishes || catalog.has_moved() {
        wishes.stamp = None;
        let comment = serde_json::to_string(&wishes).map_err(Error::other)?;
        first.push(format!("COMMENT ON PUBLICATION {publication} IS {}", literal(&comment)));
        first.push(stamp_comment(&publication));
    }
    if has_policies && !server.bypasses_policies {
        say(
            "note: a table has row security, so the role gets BYPASSRLS; only a role that has it can give it",
        );
        first.push(format!("ALTER ROLE {role} BYPASSRLS"));
    }
    let is_added =
        |found: &Found| found.facts.stamp.is_none() && oids.contains(&found.facts.oid.to_string());
    if catalog.tables.iter().any(is_added) {
        say(
            "note: a table's history begins when the follower has copied it; changes before that get no versions\n\
             hint: a follower that runs begins within a minute; `scribe postgres compare` starts the copy at once, and waits for it",
        );
    }
    warn_of_heirs(&mut connection, name, &oids, &wishes, say).await?;
    warn(&server, version, say);
    groups.insert(0, first);
    Ok(script(&server.database, &groups))
}

/// The statement that creates the publication or corrects its settings, if one is needed.
async fn publication_statement(
    connection: &mut Connection,
    catalog: &Catalog,
    publication: &str,
) -> Result<Option<String>> {
    // From version 18 on, UPDATE fails if the old row has a generated column that is not published.
    let generated =
        if connection.version >= 18 { ", publish_generated_columns = stored" } else { "" };
    let settings = format!(
        "publish = 'insert, update, delete, truncate', publish_via_partition_root = true{generated}"
    );
    let lacks_generated = format!(
        "SELECT FROM pg_publication p WHERE pubname = '{publication}' AND to_json(p) ->> 'pubgencols' = 'n'"
    );
    if catalog.publication.stamp.is_none() {
        Ok(Some(format!("CREATE PUBLICATION {publication} WITH ({settings})")))
    } else if !catalog.publication.is_complete
        || !connection.query(&lacks_generated).await?.is_empty()
    {
        Ok(Some(format!("ALTER PUBLICATION {publication} SET ({settings})")))
    } else {
        Ok(None)
    }
}

/// A table and all its partitions.
async fn with_partitions(
    connection: &mut Connection,
    name: &Name,
    found: &Found,
) -> Result<Vec<Relation>> {
    let oids = found.facts.partitions.keys().cloned().chain([found.facts.oid.to_string()]);
    relations(connection, name, &format!("c.oid IN ({})", Vec::from_iter(oids).join(", "))).await
}

/// Whether `after` excludes a column of this table that `before` does not.
fn excludes_new_column(found: &Found, before: &Wishes, after: &Wishes) -> bool {
    found.columns.iter().any(|column| {
        let column = format!("{}.{}", found.facts.full_name(), column.name);
        after.excluded_columns.contains(&column) && !before.excluded_columns.contains(&column)
    })
}

/// The statements that let `role` read the table `root`, and add it to the publication. `tree` includes its partitions.
fn publish_table(
    root: &Relation,
    tree: &[Relation],
    found: &Found,
    has_new_secret: bool,
    role: &str,
    publication: &str,
    say: Say<'_>,
) -> Group {
    let grant_select =
        |relation: &Relation| format!("GRANT SELECT ON {} TO {role}", relation.sql());
    let mut group = Group::new();
    if !root.may_read {
        group.push(format!("GRANT USAGE ON SCHEMA {} TO {role}", identifier(&root.schema)));
        group.push(grant_select(root));
    }
    if found.facts.stamp.is_none() {
        group.push(format!("ALTER PUBLICATION {publication} ADD TABLE ONLY {}", root.sql()));
    } else if has_new_secret {
        say(&format!(
            "warning: {} is published already, so the ledger may have values of the column that is now excluded\n\
             hint: the follower's log will have the `scribe erase` command for them; `compare` shows one finding",
            root.sql()
        ));
        // PostgreSQL then describes the table again, and the connector reads the comment before the next change.
        group.extend(tree.iter().map(grant_select));
    }
    group
}

/// Warns of each table that inherits from one of the followed tables `oids`, and is neither followed nor excluded.
async fn warn_of_heirs(
    connection: &mut Connection,
    name: &Name,
    oids: &[String],
    wishes: &Wishes,
    say: Say<'_>,
) -> Result<()> {
    let oids = format!("'{{{}}}'::oid[]", oids.join(","));
    let heirs = format!(
        "NOT relispartition AND c.oid <> ALL ({oids}) AND EXISTS (SELECT FROM pg_inherits WHERE inhrelid = c.oid AND inhparent = ANY ({oids}))"
    );
    for heir in relations(connection, name, &heirs).await? {
        if !wishes.excluded_tables.contains(&heir.full_name()) {
            say(&format!(
                "warning: {} inherits from a followed table, and its rows are not followed\n\
                 hint: name it with --table, or with --exclude-table; else `compare` reports it",
                heir.sql()
            ));
        }
    }
    Ok(())
}

/// Writes [`Wishes::stamp`]. It does so twice, because psql may give each statement a subtransaction of its own.
fn stamp_comment(publication: &str) -> String {
    format!(
        "DO $$ BEGIN FOR pass IN 1..2 LOOP EXECUTE (SELECT format('COMMENT ON PUBLICATION %I IS %L', pubname,\n  \
         obj_description(p.oid, 'pg_publication')::jsonb || jsonb_build_object('stamp',\n  \
         (SELECT {} AND objoid = p.oid)))\n  \
         FROM pg_publication p WHERE pubname = '{publication}'); END LOOP; END $$",
        catalog::COMMENT_STAMP
    )
}

/// The replica identity and the trigger of a table and of each of its partitions.
fn prepare(
    tree: &[Relation],
    found: &Found,
    may_be_full: bool,
    who: bool,
    publication: &str,
) -> Result<Vec<Group>> {
    let mut groups = Vec::new();
    for relation in tree {
        let (table, mut group) = (relation.sql(), Group::new());
        if !relation.is_logged || relation.kind == "f" {
            return Err(refusal(
                relation,
                "it is unlogged or foreign, so its changes are not in the WAL",
            ));
        }
        match may_be_full {
            true if relation.is_full => {}
            true if relation.forbids_full => {
                let reason = "another publication leaves out some of its columns, so UPDATE would fail with REPLICA IDENTITY FULL";
                return Err(refusal(relation, reason));
            }
            true => group.push(format!("ALTER TABLE {table} REPLICA IDENTITY FULL")),
            // It may be NOTHING, with which UPDATE fails, too.
            false if found.facts.stamp.is_none() => {
                group.push(format!("ALTER TABLE {table} REPLICA IDENTITY DEFAULT"))
            }
            false => {}
        }
        if who && !relation.has_trigger {
            group.push(format!(
                "CREATE TRIGGER {publication}_author BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON {table}\n    \
                 FOR EACH STATEMENT EXECUTE FUNCTION {publication}.author()"
            ));
            group.push(format!("ALTER TABLE {table} ENABLE ALWAYS TRIGGER {publication}_author"));
        }
        groups.push(group);
    }
    Ok(groups)
}

/// Any role could forge an author, unless only this function may write messages.
fn author_function(schema: &str, server: &Server, is_revoked: bool, say: Say<'_>) -> Vec<String> {
    let mut statements = vec![
        format!("CREATE SCHEMA IF NOT EXISTS {schema}"),
        format!(
            "CREATE OR REPLACE FUNCTION {schema}.author() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp\n  \
             AS $$ BEGIN PERFORM pg_logical_emit_message(true, '{AUTHOR_PREFIX}', convert_to(session_user::text, 'UTF8')); RETURN NULL; END $$"
        ),
        // An application can no longer write the message about its user itself.
        format!(
            "CREATE OR REPLACE FUNCTION {schema}.set_user(who text) RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp\n  \
             AS $$ BEGIN PERFORM pg_logical_emit_message(true, '{USER_PREFIX}', coalesce(who, '')); END $$"
        ),
        format!("GRANT USAGE ON SCHEMA {schema} TO PUBLIC"),
    ];
    if !is_revoked {
        say(
            "warning: --who takes pg_logical_emit_message from all roles\nhint: if another program calls it, grant it to that role first",
        );
        statements.extend(
            server
                .emitters
                .iter()
                .map(|emitter| format!("REVOKE EXECUTE ON FUNCTION {emitter} FROM PUBLIC")),
        );
    }
    // For another role, REVOKE only warns, and the triggers may make each write fail.
    statements.push(
        "DO $$ BEGIN IF EXISTS (SELECT FROM pg_proc WHERE proname = 'pg_logical_emit_message' AND pronamespace = 'pg_catalog'::regnamespace\n  \
         AND (has_function_privilege('public', oid, 'EXECUTE') OR NOT has_function_privilege(oid, 'EXECUTE')))\n  \
         THEN RAISE 'a superuser must run the SQL of --who'; END IF; END $$"
            .to_owned(),
    );
    statements
}

/// The SQL that removes publication and triggers. Permissions and replica identities stay: other programs may need them.
pub(crate) fn undo(database: &str, name: &Name) -> String {
    let slot = name.slot();
    let statements = vec![
        format!("DROP PUBLICATION IF EXISTS {slot}"),
        format!("DROP FUNCTION IF EXISTS {slot}.author() CASCADE"),
        format!("DROP FUNCTION IF EXISTS {slot}.set_user(text)"),
        format!("DROP SCHEMA IF EXISTS {slot}"),
    ];
    script(database, &[statements])
}
