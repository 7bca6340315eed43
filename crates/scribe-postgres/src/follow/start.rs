//! Takes the slot and the position, after checking that they belong together.

use super::batch::Entry;
use super::options::Connector;
use super::writer::Writer;
use crate::database::catalog::{self, Catalog};
use crate::database::connection::Connection;
use crate::database::server::{self, Slot, identify};
use crate::database::stream::Stream;
use crate::error::{Error, Result};
use crate::ledger::{self, Recalled};
use crate::lsn::Lsn;
use crate::name::Name;
use crate::position::{
    COMPARED, Commit, Compared, FORMAT, Finding, Identity, POSITION, Place, Position, SCHEMA,
};
use crate::schema::{Schema, Table};

pub(super) struct Started {
    pub stream: Stream,
    pub sql: Connection,
    pub writer: Writer,
    pub schema: Schema,
    /// The last transaction that the ledger has, if the stream must begin with it.
    pub expected: Option<Commit>,
    /// The connector converts the texts of the stream itself.
    pub is_converted: bool,
}

/// Marks an error that `--start-again` settles.
pub(super) const BROKEN: &str = "broken";

/// How long a new slot waits for each open transaction. It keeps WAL meanwhile.
const NEW_SLOT_PATIENCE: &str = "10min";

/// The stream cannot continue where the ledger is.
pub(super) fn broken(why: impl Into<String>) -> Error {
    let error = Error { state: BROKEN.to_owned(), ..Error::input(why) };
    error.hint("if this is the right database and ledger, --start-again records the gap and repairs the rows")
}

/// With PostgreSQL's own state for that, for which a connector waits a moment also at its start.
fn in_use(why: String) -> Error {
    Error { state: "55006".to_owned(), ..Error::passing(why) }
}

/// The connector's own values at a start.
struct Own {
    position: Option<Position>,
    /// The version that the next position follows; `None` if the key has none.
    index: Option<u64>,
    schema: Option<Schema>,
    is_schema_stored: bool,
    /// What is erased, and not spelled out either.
    erased: Option<String>,
}

impl Own {
    async fn read(connector: &Connector<'_>) -> Result<Own> {
        let Connector { client, name, .. } = *connector;
        let (mut position, mut index) = ledger::position(client, name).await?.unzip();
        let mut erased = None;
        if position.is_none()
            && let Some(recalled) = ledger::recall(client, name).await?
        {
            Recalled { value: position, index } = recalled;
            if position.is_none() {
                erased = Some(format!("`{}` is erased", name.key(POSITION)));
                // Else `compare` would take the next findings for old ones.
                let compared = ledger::read::<Compared>(client, &name.key(COMPARED)).await;
                let findings = compared.ok().flatten().map_or(0, |found| found.0.findings);
                let (place, writer) =
                    (Place { findings, ..Place::default() }, connector.id.clone());
                position = Some(Position { place, writer, ..Position::default() });
            }
        }
        let key = name.key(SCHEMA);
        let stored = ledger::read::<Schema>(client, &key).await?;
        let is_schema_stored = stored.is_some();
        let schema = ledger::or_recalled(stored, client, name).await?;
        if schema.is_none() && position.is_some() {
            erased =
                Some(format!("`{key}` is erased, so each --exclude-column must be named again"));
        }
        Ok(Own { position, index, schema, is_schema_stored, erased })
    }
}

/// `failure` is why the last stream could not continue, if that showed only while it ran.
pub(super) async fn start(
    connector: &Connector<'_>,
    may_start_again: bool,
    failure: Option<String>,
) -> Result<Started> {
    let Connector { address, client, name, options, .. } = *connector;
    let mut replication = Connection::open_replication(address).await?;
    let mut sql = Connection::open(address).await?;
    let mut slot = server::slot(&mut sql, name).await?;
    expect_unused(slot.as_ref(), name)?;
    let Own { mut position, index, schema, is_schema_stored, erased } =
        Own::read(connector).await?;
    // After the position: a connector that has just ended may have passed an earlier end of the WAL.
    let (database, end) = identify(&mut replication).await?;
    if connector.starts.get() > 0
        && position.as_ref().is_some_and(|position| position.writer != connector.id)
    {
        return Err(Error::other(format!(
            "another follower has moved the position of `{name}`, or the ledger was restored"
        )));
    }
    let mut schema = schema.unwrap_or_default();
    let recorded = is_schema_stored.then(|| schema.clone());
    let fork = match &position {
        Some(position) => server::fork(&mut replication, &position.database, &database).await?,
        None => None,
    };
    if let (Some(position), Some(fork), Some(_)) = (&mut position, fork, &slot) {
        follow_new_timeline(connector, position, &database, fork);
    }
    // After these, the slot cannot be read, or the connector cannot tell what the ledger has of it.
    let is_slot_useless = erased.is_some() || failure.is_some();
    let mut failure =
        erased.or(failure).or_else(|| why_broken(position.as_ref(), slot.as_ref(), &database, end));
    if let Some(why) = &failure
        && !may_start_again
    {
        return Err(broken(why));
    }
    let is_first_start = position.is_none() && recorded.is_none();
    let catalog = read_catalog(connector, &mut sql, &mut schema, is_first_start).await?;
    let resumed = match (&failure, &position, &slot) {
        (Some(_), Some(position), Some(slot)) if !is_slot_useless => {
            resumption(position, slot, fork, &schema, &catalog)
        }
        _ => None,
    };
    warn_of_unpublished_exclusions(connector, &schema, &catalog);
    schema.exclude(&options.exclude, &catalog)?;
    let mut position =
        Position { format: FORMAT, writer: connector.id.clone(), ..position.unwrap_or_default() };
    let gap = failure.as_ref().map(|why| {
        Finding::new("gap", &name.slot(), format!("started again, changes may be missing: {why}"))
            .for_operator()
    });
    if let Some(lsn) = resumed {
        failure = None;
        prepare_repairs(connector, &mut schema, &catalog);
        position.place = position.place.after_gap(lsn);
        (position.since, position.database) = (lsn, database.clone());
    } else if failure.is_some() {
        reset_schema(&mut schema, &catalog, &position.database, &database);
    }
    let is_new = failure.is_some() || position.place.lsn == Lsn(0);
    if is_new {
        check_publication(connector, &catalog, &schema)?;
        position.place = position.place.after_gap(Lsn(0));
        position.database = database;
    }
    gap.iter().for_each(|gap| (connector.say)(&gap.to_string()));
    let mut writer = Writer::new(client, name, &options.metrics, position, index);
    if is_new {
        if failure.is_some() && slot.take().is_some() {
            // Crash here: the slot is missing, which needs --start-again once more.
            replication.query(&format!("DROP_REPLICATION_SLOT {}", name.slot())).await?;
        }
        writer.add(Entry::spelled(name, &schema), gap.as_slice(), writer.batch.place).await?;
        // Crash here: the position has no LSN, so the next connector may take a slot that it finds. It is also known by
        // now that the ledger accepts this connector, before a slot begins to hold WAL.
        writer.flush_all().await?;
        if slot.is_none() {
            create_slot(connector, &mut replication).await?;
            slot = server::slot(&mut sql, name).await?;
        }
    } else if gap.is_some() || Some(&schema) != recorded.as_ref() {
        writer.add(Entry::spelled(name, &schema), gap.as_slice(), writer.batch.place).await?;
    }
    if replication.version >= 17 && slot.as_ref().is_some_and(|slot| !slot.fails_over) {
        replication.query(&format!("ALTER_REPLICATION_SLOT {} (FAILOVER)", name.slot())).await?;
    }
    let moved = || in_use(format!("another program uses the slot {}", name.slot()));
    let confirmed = slot.and_then(|slot| slot.confirmed).ok_or_else(moved)?;
    advance_to_slot(connector, &mut writer, confirmed, is_new).await?;
    // The stream repeats what the slot still has, from the last transaction on. That shows a restored database.
    let expected = writer.batch.place.last.filter(|last| last.lsn >= confirmed);
    let from = expected.map_or(confirmed.max(writer.saved.since), |last| last.lsn);
    replication.show_money_in(schema.chosen.money.as_deref()).await?;
    let is_converted = replication.converts();
    let stream = Stream::start(replication, name, from).await.map_err(with_slot_hint)?;
    // The server starts at the slot's own LSN if that is later, and does not say so.
    if server::slot(&mut sql, name).await?.and_then(|slot| slot.confirmed) != Some(confirmed) {
        return Err(moved());
    }
    // From here on, a late request of an earlier connector fails.
    writer.flush_all().await?;
    Ok(Started { stream, sql, writer, schema, expected, is_converted })
}

fn expect_unused(slot: Option<&Slot>, name: &Name) -> Result<()> {
    if let Some(process) = slot.and_then(|slot| slot.reader) {
        return Err(in_use(format!(
            "another follower has the slot {}, by the server's process {process}",
            name.slot()
        ))
        .hint("one follower is enough; `scribe postgres status` shows it"));
    }
    Ok(())
}

/// Moves the position to the timeline of a new primary, if that has each commit that the ledger has.
fn follow_new_timeline(
    connector: &Connector<'_>,
    position: &mut Position,
    database: &Identity,
    fork: Lsn,
) {
    if position.place.last.is_none_or(|last| last.lsn < fork) && position.since <= fork {
        (connector.say)(&format!(
            "the database is on timeline {} since {fork}; nothing is missing",
            database.timeline
        ));
        // Beyond the fork, the ledger saw only other WAL.
        (position.database, position.place.lsn) = (database.clone(), position.place.lsn.min(fork));
    }
}

/// Also chooses the locale in which `schema` stores money.
async fn read_catalog(
    connector: &Connector<'_>,
    sql: &mut Connection,
    schema: &mut Schema,
    is_first_start: bool,
) -> Result<Catalog> {
    let Connector { name, options, .. } = *connector;
    let money = server::money_locale(sql).await?;
    if options.database_money || is_first_start {
        schema.chosen.money.clone_from(&money);
    }
    let mut watched = schema.watched();
    watched.patterns.extend(options.exclude.iter().cloned());
    let catalog = catalog::read(sql, name, &watched).await?;
    warn_of_money(connector, schema, &catalog, money);
    Ok(catalog)
}

fn warn_of_unpublished_exclusions(connector: &Connector<'_>, schema: &Schema, catalog: &Catalog) {
    let patterns = connector.options.exclude.iter();
    for pattern in patterns.filter(|pattern| !schema.exclude.contains(*pattern)) {
        let mut columns = catalog.named.iter().filter(|column| column.pattern == *pattern);
        if catalog.has_column(pattern) && !columns.any(|column| column.is_published) {
            (connector.say)(&format!(
                "warning: --exclude-column {pattern} fits only tables that are not published yet"
            ));
        }
    }
}

/// Prepares the schema to continue after a gap with the same slot.
fn prepare_repairs(connector: &Connector<'_>, schema: &mut Schema, catalog: &Catalog) {
    // An upgrade gives the publication new stamps. The gap stands for all that they could show.
    let old = schema.clone();
    schema.merge(catalog, connector.name);
    schema.warnings_of_newcomers(&old).iter().for_each(|line| (connector.say)(line));
    for table in &mut schema.tables {
        // Its LSNs may be of a divergent history.
        table.work.gone.clear();
        table.work.repairs = table.is_copied;
    }
}

/// Prepares the schema to start again with a new slot. `former` is the database that the ledger has followed so far.
fn reset_schema(schema: &mut Schema, catalog: &Catalog, former: &Identity, database: &Identity) {
    let is_restored =
        catalog.wishes.was_moved && schema.publication.stamp != catalog.publication.stamp;
    schema.start_again();
    // An erased position names no system.
    if is_restored || (!former.system.is_empty() && former.system != database.system) {
        schema.forget_former_oids();
    }
}

async fn create_slot(connector: &Connector<'_>, replication: &mut Connection) -> Result<()> {
    let name = connector.name;
    (connector.say)(&format!("making the slot {}, which waits for open transactions", name.slot()));
    let how = if replication.version >= 17 {
        "(SNAPSHOT 'nothing', FAILOVER)"
    } else {
        "NOEXPORT_SNAPSHOT"
    };
    replication.query(&format!("SET lock_timeout = '{NEW_SLOT_PATIENCE}'")).await?;
    replication
        .query(&format!("CREATE_REPLICATION_SLOT {} LOGICAL pgoutput {how}", name.slot()))
        .await?;
    replication.query("SET lock_timeout = 0").await?;
    Ok(())
}

/// Moves the position to the slot's LSN if that is later. Unless the slot is new, this records a gap.
async fn advance_to_slot(
    connector: &Connector<'_>,
    writer: &mut Writer,
    confirmed: Lsn,
    is_new: bool,
) -> Result<()> {
    let place = writer.batch.place;
    if confirmed > place.lsn {
        // A connector confirms only what the ledger has. So another program has moved the slot.
        let message = format!(
            "the slot is at {confirmed}, the ledger at {}; the changes between are missing",
            place.lsn
        );
        let gap = (!is_new).then(|| Finding::new("gap", &connector.name.slot(), message));
        gap.iter().for_each(|gap| (connector.say)(&gap.to_string()));
        writer.saved.since = confirmed;
        writer.add(Vec::new(), gap.as_slice(), place.after_gap(confirmed)).await?;
    }
    Ok(())
}

/// Where a slot that can still be read has only changes that the ledger lacks, if that is known.
fn resumption(
    position: &Position,
    slot: &Slot,
    fork: Option<Lsn>,
    schema: &Schema,
    catalog: &Catalog,
) -> Option<Lsn> {
    let confirmed = slot.confirmed.filter(|_| !slot.is_lost && position.place.lsn != Lsn(0))?;
    if let Some(fork) = fork {
        return Some(confirmed.max(fork.min(position.place.lsn)));
    }
    // `pg_upgrade` makes another system, with the same OIDs and the same slot.
    let is_there = |table: &Table| {
        catalog
            .table(table.catalog.oid)
            .is_some_and(|found| found.facts.full_name() == table.catalog.full_name())
    };
    let has_tables = schema.published().all(is_there);
    (has_tables && confirmed >= position.place.lsn).then_some(confirmed)
}

/// `locale` is the database's, if its money has other decimals than `C`.
fn warn_of_money(
    connector: &Connector<'_>,
    schema: &Schema,
    catalog: &Catalog,
    locale: Option<String>,
) {
    let has_money = catalog
        .tables
        .iter()
        .flat_map(|table| &table.columns)
        .any(|column| column.kind.contains("money"));
    if has_money && locale != schema.chosen.money && connector.starts.get() == 0 {
        (connector.say)(&format!(
            "warning: the ledger has `money` in the locale {}, whose decimals may not be those of the database\n\
             hint: --database-money takes the database's locale, and copies those rows again",
            schema.chosen.money.as_deref().unwrap_or("C")
        ));
    }
}

/// The stream fails for good if its WAL is gone, or if the publication was missing at some point.
pub(super) fn with_slot_hint(error: Error) -> Error {
    match error.state.as_str() {
        "55000" | "42704" | "58P01" => broken(error.message),
        _ => error,
    }
}

fn why_broken(
    position: Option<&Position>,
    slot: Option<&Slot>,
    database: &Identity,
    end: Lsn,
) -> Option<String> {
    let Some(position) = position else {
        return slot.map(|_| {
            "the database has the follower's slot, and this ledger has no position for it"
                .to_owned()
        });
    };
    let lsn = position.place.lsn;
    Some(match slot {
        Some(slot) if slot.is_lost => {
            "the slot is lost: PostgreSQL has removed WAL that the ledger lacks".to_owned()
        }
        None if lsn == Lsn(0) => return None,
        _ if position.database != *database => {
            format!(
                "the ledger follows {}, found {database}: it was restored or upgraded, has failed over without the slot or without some commits, or is another one",
                position.database
            )
        }
        _ if lsn > end => {
            format!("the ledger is at {lsn}, the database only at {end}: it was restored")
        }
        None => format!("the slot is gone; the ledger is at {lsn}"),
        Some(_) => return None,
    })
}

fn check_publication(connector: &Connector<'_>, catalog: &Catalog, schema: &Schema) -> Result<()> {
    let publication = connector.name.slot();
    let mut schema = schema.clone();
    schema.merge(catalog, connector.name);
    let mut published = schema.published().peekable();
    let wrong = if catalog.publication.stamp.is_none() {
        format!("the database has no publication {publication}")
    } else if !catalog.publication.is_complete {
        format!(
            "the publication {publication} must send all kinds of changes, through the root of a partition"
        )
    } else if published.peek().is_none() {
        format!("the publication {publication} names no table")
    } else if published.clone().all(|table| table.unfit().is_some())
        && let Some((table, why)) = published.find_map(|table| Some((table, table.unfit()?)))
    {
        format!("`{}` cannot be followed: {why}", table.catalog.full_name())
    } else {
        return Ok(());
    };
    Err(Error::input(wrong)
        .hint("`scribe postgres setup` prints the SQL that prepares the database"))
}
