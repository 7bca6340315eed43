//! `scribe postgres`: follows tables of PostgreSQL, and compares them with the ledger.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::time::Duration;

use scribe_client::{MemoryPin, VerifyingClient};
use scribe_postgres::{
    Address, CompareOptions, ErrorKind, FollowOptions, Line, Name, ROW_LENGTH_MAX, Row, RowVersion,
    SetupOptions,
};
use scribe_proof::Policy;

use super::args::{ClientArgs, KeyArgs, parse_duration};
use super::common::serving::metrics::serve_metrics_at;
use super::common::serving::signals::stop_signal;
use super::common::verifying::trust::trusted_policy;
use super::output::{Exit, Failure, print_raw, say};
use super::settings::units::parse_bytes;

const DATABASE_VARIABLE: &str = "SCRIBE_DATABASE";
/// Below this, the hashes of a row's columns may not fit.
const ROW_LENGTH_MIN: usize = 64 << 10;

/// Record changes to PostgreSQL tables, and detect changes that bypassed the ledger
///
/// Your application keeps using its database. The connector uses logical replication to append each committed change in the
/// selected tables to the ledger, exactly once and in commit order. Each row is stored as JSON under NAME/SCHEMA.TABLE/ID.
/// It requires PostgreSQL 14 or later with wal_level = logical, and a primary key or unique index on each table.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: follow two tables, and check that the ledger matches them
  $ scribe postgres setup \"$DSN\" --name shop --table orders --table payments | psql \"$ADMIN\"
  $ scribe postgres follow \"$DSN\" --name shop
  $ scribe postgres compare \"$DSN\" --name shop")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    Setup(Setup),
    Follow(Follow),
    Compare(Compare),
    History(History),
    Rows(Rows),
    Status(Status),
    Stop(Stop),
}

#[derive(clap::Args)]
struct DatabaseArgs {
    /// Connection string in psql's format, such as postgresql://USER@HOST/DATABASE. Missing parameters are taken from
    /// the PG… environment variables and ~/.pgpass
    #[arg(value_name = "DATABASE", env = DATABASE_VARIABLE, hide_env_values = true)]
    database: Option<String>,
    /// Name of the connector; its keys are under NAME/, and its replication slot and publication are named scribe_NAME
    #[arg(long, value_name = "NAME")]
    name: Name,
}

impl std::fmt::Debug for DatabaseArgs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DatabaseArgs").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Print the SQL that prepares the database
///
/// This command changes nothing: a database administrator reviews the SQL and runs it with psql. The SQL publishes the
/// tables, sets REPLICA IDENTITY FULL, and grants any missing privileges to the role given in DATABASE. Rerun the
/// command to add a table, or after adding a partition.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: publish two tables, and record which role makes each change
  $ scribe postgres setup postgresql://scribe@db/shop --name shop --who \\
      --table orders --table billing.payments | psql postgresql://postgres@db/shop")]
struct Setup {
    #[command(flatten)]
    database: DatabaseArgs,
    /// Table to follow, as TABLE or SCHEMA.TABLE; can be repeated
    #[arg(long = "table", value_name = "TABLE")]
    tables: Vec<String>,
    /// Follow every table in this schema, and have `compare` report tables that are created later; can be repeated. A table whose key is text needs --table or --exclude-table
    #[arg(long = "schema", value_name = "SCHEMA")]
    schemas: Vec<String>,
    /// Table in such a schema that should be neither followed nor reported; can be repeated
    #[arg(long = "exclude-table", value_name = "TABLE")]
    exclude_tables: Vec<String>,
    /// Keep a column out of the ledger, even if the connector is already running: COLUMN, TABLE.COLUMN or
    /// SCHEMA.TABLE.COLUMN; can be repeated
    #[arg(long = "exclude-column", value_name = "COLUMN")]
    exclude_columns: Vec<String>,
    /// Add triggers that record which database role ran each statement. Later runs add them to new tables, too
    #[arg(long)]
    who: bool,
}

/// Copy the tables, then append each committed change
///
/// The connector runs until you stop it. It stores its position in the ledger rather than in a local file, so you can
/// kill it and restart it on any machine. If the database or the ledger is unreachable, it waits, and PostgreSQL
/// retains the WAL in the meantime. Its token requires --read NAME/ and --write NAME/.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: leave password hashes out, and serve metrics
  $ scribe postgres follow postgresql://scribe@db/shop --name shop \\
      --exclude-column users.password_hash --metrics-addr 127.0.0.1:8201")]
struct Follow {
    #[command(flatten)]
    database: DatabaseArgs,
    /// Keep a column out of future entries: COLUMN, TABLE.COLUMN or SCHEMA.TABLE.COLUMN; can be repeated. The exclusion
    /// is stored in the ledger. You can also specify a dropped column that stored rows still contain
    #[arg(long = "exclude-column", value_name = "COLUMN")]
    exclude: Vec<String>,
    /// Record a gap and repair the rows. Use this if the slot was lost, or if the database was restored, was upgraded,
    /// or lost commits in a failover
    #[arg(long)]
    start_again: bool,
    /// Start reading the money type in the database's locale, and recopy the rows that differ as a result. A new
    /// connector does this automatically
    #[arg(long)]
    database_money: bool,
    /// If a row is larger than this, store the SHA-256 hashes of its largest columns instead of their values
    #[arg(long, value_name = "SIZE", default_value = "8MiB", value_parser = parse_row_length)]
    row_length_max: usize,
    /// Serve Prometheus metrics at http://ADDRESS/metrics, without authentication
    #[arg(long, value_name = "ADDRESS")]
    metrics_addr: Option<SocketAddr>,
    #[command(flatten)]
    client: ClientArgs,
}

/// Compare the tables with the ledger
///
/// Both sides are read as of the same commit, while the application and the connector keep running. The command verifies
/// each row in the ledger and that none is missing. It exits with code 3 if it detects a difference, a table that is not
/// followed, or a new finding. A finding is a sign that a change did not reach the ledger, and counts as new until a
/// comparison is recorded. The token requires --read NAME/ and --audit; with --write NAME/compared, the result is recorded.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: compare, and trust only the ledger's public key
  $ scribe postgres compare postgresql://scribe@db/shop --name shop --vkey ledger.vkey
  shop/public.payments/4   differs in amount
  5,199 rows as of 0/210F7A0: 1 differs; 0 new findings")]
struct Compare {
    #[command(flatten)]
    database: DatabaseArgs,
    /// Have the connector append the differing rows, marked as repairs, then compare again. The exit code is still 3
    #[arg(long)]
    repair: bool,
    /// Stop expecting this table or column, which an earlier comparison reported as not followed or missing; can be
    /// repeated. This is recorded in the ledger, and requires --write NAME/repair
    #[arg(long, value_name = "NAME")]
    give_up: Vec<String>,
    /// Public key of the ledger, as text or as a file [default: the keys that the node reports]
    #[arg(long, value_name = "VKEY", conflicts_with = "policy")]
    vkey: Option<String>,
    /// Trust policy file that lists the required signers (c2sp.org/tlog-policy)
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// List at most this many differences and this many findings
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: u64,
    /// How long to wait for a stopped connector, an unavailable node, an open transaction or a lock
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    client: ClientArgs,
}

/// Show who changed a row, when and how, newest change first
///
/// Each change is shown with its index, commit time and changed columns, and the application user and database role if
/// known. A version that has no commit shows the time the ledger received it. No database connection is required. The output
/// is not verified; for that, use `scribe get KEY --index INDEX --proved`. With --output json, values are not truncated.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: the changes of payment 4
  $ scribe postgres history shop/public.payments/4")]
struct History {
    #[command(flatten)]
    key: KeyArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// Print the rows of a table as of a given time
///
/// The time refers to commit times in the database, regardless of when the connector read the changes. Each line shows
/// a key and its row, separated by a tab. No database connection is required. The output is not verified, but the
/// command reports the tree size and the entries it read. The token requires --read NAME/.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: the payments at the end of a Tuesday
  $ scribe postgres rows --name shop --table payments --as-of 2026-03-10T23:59:59Z")]
struct Rows {
    /// Name of the connector
    #[arg(long, value_name = "NAME")]
    name: Name,
    /// Name of the table at that time, as TABLE or SCHEMA.TABLE
    #[arg(long, value_name = "TABLE")]
    table: String,
    /// A time with a zone, such as 2026-03-10T23:59:59Z. A date alone means the start of that day in UTC
    #[arg(long, value_name = "TIME", value_parser = parse_as_of)]
    as_of: jiff::Timestamp,
    #[command(flatten)]
    client: ClientArgs,
}

/// Show the slot, position, tables and findings; exit with code 2 if no connector is running
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: see how much WAL the database keeps for the follower
  $ scribe postgres status postgresql://scribe@db/shop --name shop")]
struct Status {
    #[command(flatten)]
    database: DatabaseArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// Drop the replication slot, so that the database stops retaining WAL for it
///
/// Stop the connector first. Changes that it has not yet read will never reach the ledger, and restarting it later requires
/// --start-again. This command does not contact the ledger. It prints the SQL that removes the publication and the triggers.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: stop following permanently
  $ scribe postgres stop postgresql://scribe@db/shop --name shop | psql postgresql://postgres@db/shop")]
struct Stop {
    #[command(flatten)]
    database: DatabaseArgs,
}

fn parse_as_of(text: &str) -> Result<jiff::Timestamp, jiff::Error> {
    format!("{text}T00:00:00Z").parse().or_else(|_| text.parse())
}

fn parse_row_length(text: &str) -> Result<usize, String> {
    let length = usize::try_from(parse_bytes(text).map_err(|error| error.to_string())?).ok();
    let length = length.filter(|length| (ROW_LENGTH_MIN..=ROW_LENGTH_MAX).contains(length));
    length.ok_or_else(|| "it must be 64KiB to 8MiB".to_owned())
}

impl DatabaseArgs {
    fn address(&self) -> Result<Address, Failure> {
        let text = self.database.as_deref().unwrap_or_default();
        if Address::has_password(text) && std::env::args_os().any(|argument| argument == text) {
            // Other users of the machine see the arguments of a process, but not its variables.
            let mut arguments = std::env::args_os().filter(|argument| argument != text);
            let error = std::env::current_exe().map_or_else(std::convert::identity, |program| {
                let mut command = std::process::Command::new(program);
                command
                    .arg0(arguments.next().unwrap_or_default())
                    .args(arguments)
                    .env(DATABASE_VARIABLE, text)
                    .exec()
            });
            return Err(Failure::unexpected(format!(
                "cannot hide the password from the list of processes: {error}"
            ))
            .hint("give it in PGPASSWORD or ~/.pgpass"));
        }
        Ok(Address::parse(text, &|name| std::env::var(name).ok())?)
    }
}

impl From<scribe_postgres::Error> for Failure {
    fn from(error: scribe_postgres::Error) -> Failure {
        let failure = match error.kind {
            ErrorKind::Input => Failure::user(error.message),
            ErrorKind::Verification => Failure::verification(error.message),
            // These commands take no idempotency key. To run them again is safe.
            ErrorKind::Ledger(cause)
                if !matches!(*cause, scribe_client::Error::OutcomeUnknown { .. }) =>
            {
                Failure::from(*cause)
            }
            _ => Failure::unexpected(error.message),
        };
        failure.maybe_hint(error.hint)
    }
}

fn tell(line: &str) {
    say(line);
}

/// # Errors
/// The database or the ledger refuses or is unreachable; a comparison finds a difference (exit 3).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.verb {
        Verb::Setup(Setup { database, tables, schemas, exclude_tables, exclude_columns, who }) => {
            let mut options = SetupOptions::default();
            (options.tables, options.schemas, options.who) = (tables, schemas, who);
            (options.exclude_tables, options.exclude_columns) = (exclude_tables, exclude_columns);
            print_raw(
                scribe_postgres::setup(&database.address()?, &database.name, &options, &tell)
                    .await?,
            )
        }
        Verb::History(History { key, client }) => {
            let (output, unprinted) = (client.output(), RefCell::new(Ok(())));
            let show = |version: &RowVersion| {
                *unprinted.borrow_mut() = output.print(version, version);
                unprinted.borrow().is_ok()
            };
            let (client, key) = (client.connect()?, key.bytes()?);
            super::common::rebuilt::tell_of_history(&client, &key).await;
            scribe_postgres::history(&client, &key, &show).await?;
            unprinted.into_inner()
        }
        Verb::Rows(Rows { name, table, as_of, client }) => {
            let (output, unprinted) = (client.output(), RefCell::new(Ok(())));
            let show = |row: &Row| {
                *unprinted.borrow_mut() = output.print(row, row);
                unprinted.borrow().is_ok()
            };
            scribe_postgres::rows(&client.connect()?, &name, &table, as_of, &tell, &show).await?;
            unprinted.into_inner()
        }
        Verb::Follow(arguments) => follow(arguments).await,
        Verb::Compare(arguments) => compare(arguments).await,
        Verb::Status(Status { database, client }) => {
            let status =
                scribe_postgres::status(&database.address()?, &client.connect()?, &database.name)
                    .await?;
            client.output().print(&status, &status)?;
            match status.slot {
                "following" => Ok(()),
                _ => Err(Failure::unexpected("no follower runs")
                    .hint("`scribe postgres follow` starts one, or says why it cannot")),
            }
        }
        Verb::Stop(Stop { database }) => {
            print_raw(scribe_postgres::stop(&database.address()?, &database.name, &tell).await?)
        }
    }
}

async fn follow(arguments: Follow) -> Result<(), Failure> {
    let (address, name) = (arguments.database.address()?, arguments.database.name);
    let (client, stop) = (arguments.client.connect()?, stop_signal()?);
    let mut options = FollowOptions::default();
    options.exclude = arguments.exclude;
    options.start_again = arguments.start_again;
    options.database_money = arguments.database_money;
    options.row_length_max = arguments.row_length_max;
    if let Some(address) = arguments.metrics_addr {
        let (metrics, name) = (options.metrics.clone(), name.clone());
        say(serve_metrics_at(address, move || metrics.render(&name)).await?);
    }
    tokio::select! {
        error = scribe_postgres::follow(&address, &client, &name, &options, &tell) => Err(error.into()),
        () = stop => {
            say("stopped; the database keeps its WAL until the follower is back, or until `scribe postgres stop`");
            Ok(())
        }
    }
}

async fn compare(arguments: Compare) -> Result<(), Failure> {
    let (address, name) = (arguments.database.address()?, &arguments.database.name);
    let (client, output) = (arguments.client.connect()?, arguments.client.output());
    let policy = match trusted_policy(arguments.vkey.as_deref(), arguments.policy.as_deref())? {
        Some(policy) => policy,
        None => {
            say(
                "note: no --vkey or --policy: the proofs are verified with the keys that the node names",
            );
            Policy::parse(&client.ledger().await?.policy)
                .map_err(Failure::caused("cannot read the node's policy"))?
        }
    };
    let verifying = VerifyingClient::new(client, policy, MemoryPin::default())?;
    let mut options = CompareOptions::default();
    (options.repair, options.patience, options.limit) =
        (arguments.repair, arguments.wait, arguments.limit);
    options.give_up = arguments.give_up;
    let unprinted = RefCell::new(None);
    let show = |line: &Line| {
        // A closed pipe must not turn a difference into exit 0.
        if let Some(failure) =
            output.print(line, line).err().filter(|failure| failure.exit != Exit::Pipe)
        {
            unprinted.replace(Some(failure));
        }
    };
    let (first, again) =
        scribe_postgres::compare(&address, &verifying, name, &options, &tell, &show).await?;
    let is_repaired = again.is_some_and(|again| again.differing == 0);
    let findings = format!("`scribe history {name}/findings` has all findings");
    let unfollowed = (first.unfollowed > 0).then(|| {
        "`scribe postgres setup --table TABLE` prints the SQL that follows a table; --give-up NAME stops expecting it".to_owned()
    });
    let failure = if is_repaired {
        Failure::verification("the tables differed from the ledger, which is repaired now")
    } else if first.differing > first.dropped {
        Failure::verification("the tables differ from the ledger: someone may have changed them behind its back")
            .hint("`scribe postgres history KEY` shows what the ledger saw. Once you know the cause, --repair appends the rows as they are now")
    } else if first.suspects_tampering {
        Failure::verification(
            "someone may have changed the database behind the ledger's back, see the findings",
        )
        .hint(findings)
    } else if first.unfollowed > 0 {
        Failure::verification(
            "review required: some expected tables or columns are missing from the ledger",
        )
    } else if first.dropped > 0 {
        Failure::verification(
            "review required: the ledger has rows of a table that no longer exists",
        )
    } else if first.new_findings > 0 {
        Failure::verification("review required: no row differs now, but you must confirm that the findings above were planned work")
            .hint(format!("a new start, a copy or a partition brings rows as they are, also a hidden change. `scribe query {name}/ \
                           '@meta.source-operation:repair* OR @meta.source-operation:*tach' --from 1d` lists those of the last day"))
            .hint(format!("once this result is recorded, these findings are no longer new. {findings}"))
    } else {
        return unprinted.into_inner().map_or(Ok(()), Err);
    };
    Err(failure.maybe_hint(unfollowed))
}
