//! `scribe convert`: the flags of the converters in the crate `scribe-convert`.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use scribe_convert::input::{Encoding, Text};
use scribe_convert::rows::{self, Mapping, Template};
use scribe_convert::{Conversion, postgres, qldb, stores};

use super::args::parse_delimiter;
use super::output::{Failure, say};
use super::terminal;

const _: () = assert!(scribe_convert::VALUE_LENGTH_MAX == crate::limits::VALUE_LENGTH_DEFAULT_MAX);

/// Convert CSV, JSON lines or another system's export into entries for `scribe import`
///
/// Prints entries in the bulk format; no running node is required. If any record is invalid or the file is ambiguous,
/// nothing is printed. The file may be gzip-compressed or UTF-16. Original timestamps, authors and hashes become
/// metadata, and a final entry, import/DATE/ID, describes the source. See docs/importing.md.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: convert a spreadsheet, see what it would append, and append it
  $ scribe convert csv orders.csv --key 'orders/{Number}' --time Date > orders.bulk
  $ scribe import orders.bulk --dry-run
  $ scribe import orders.bulk")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    format: Format,
    /// Prefix to add to each key, such as legacy/
    #[arg(long, global = true, value_name = "TEXT", display_order = 100)]
    prefix: Option<String>,
    /// Name of the source, kept in each entry's metadata
    #[arg(long, global = true, value_name = "NAME", display_order = 100)]
    source: Option<String>,
}

#[derive(Debug, clap::Subcommand)]
enum Format {
    /// A table whose first row names the columns
    #[command(after_help = "Example:
  $ scribe convert csv orders.csv --key 'orders/{Number}' --time Date --author Clerk")]
    Csv {
        #[command(flatten)]
        input: InputArgs,
        #[command(flatten)]
        fields: FieldArgs,
        /// CSV field delimiter, or `tab` [default: the comma, semicolon, tab or | found in the header]
        #[arg(long, value_name = "CHARACTER", value_parser = parse_delimiter)]
        delimiter: Option<u8>,
        /// Whether CSV fields may be enclosed in "quotes" [default: yes, unless that appears to merge rows]
        #[arg(long, value_name = "yes|no", value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
        quotes: Option<bool>,
        /// Treat every row as data, even if it looks like a header or a total, or has an ID that looks rounded
        #[arg(long)]
        all_rows: bool,
    },
    /// JSON objects: one per line, in an array, or as CloudTrail saves them
    #[command(after_help = "Example:
  $ scribe convert jsonl events.jsonl --key '{type}/{id}' --time at --author user.name")]
    Jsonl {
        #[command(flatten)]
        input: InputArgs,
        #[command(flatten)]
        fields: FieldArgs,
        /// Field that holds the array of records, such as items
        #[arg(long, value_name = "FIELD")]
        records: Option<String>,
    },
    /// PostgreSQL's audit.logged_actions or audit.record_version, as CSV
    #[command(after_help = "Example (docs/from-audit-table.md):
  $ psql -Xc 'COPY (TABLE audit.logged_actions ORDER BY 1) TO STDOUT (FORMAT csv, HEADER)' > a.csv
  $ scribe convert postgres a.csv --primary-key order_lines=order_id,line")]
    Postgres {
        #[command(flatten)]
        input: InputArgs,
        #[command(flatten)]
        tables: TableArgs,
    },
    /// An Amazon QLDB journal export; exits with code 3 if a hash does not match
    #[command(after_help = "Example (docs/from-qldb.md):
  $ aws s3 sync s3://BUCKET/PREFIX export
  $ scribe convert qldb export")]
    Qldb {
        /// The export's directory, its completed manifest, or its data files; list several in order, oldest first
        #[arg(required = true)]
        export: Vec<PathBuf>,
        /// Keep documents as Ion text, with all their types [default: JSON]
        #[arg(long)]
        ion: bool,
        /// Verify the chain of blocks but not the documents; this is noted in the final entry
        #[arg(long)]
        chain_only: bool,
        /// Use keys of the form TABLE/TABLE_ID/DOCUMENT, for a table that was dropped and recreated
        #[arg(long)]
        table_ids: bool,
        /// Encoding of data files that are not UTF-8 and have no byte order mark, such as windows-1252
        #[arg(long, value_name = "NAME", display_order = 100)]
        encoding: Option<Encoding>,
    },
    /// The current keys of Consul
    #[command(after_help = "Example:
  $ consul kv export | scribe convert consul -")]
    Consul {
        #[command(flatten)]
        input: InputArgs,
        /// Prefix each key with PARTITION/NAMESPACE/
        #[arg(long)]
        namespaces: bool,
    },
    /// The current keys of etcd
    #[command(after_help = "Example:
  $ etcdctl get '' --prefix --write-out json | scribe convert etcd -")]
    Etcd {
        #[command(flatten)]
        input: InputArgs,
        /// Accept an export in which no key has a value
        #[arg(long)]
        empty_values: bool,
    },
}

#[derive(Debug, clap::Args)]
struct InputArgs {
    /// File to read; `-` is stdin
    file: PathBuf,
    /// Encoding of a file that is not UTF-8 and has no byte order mark, such as windows-1252
    #[arg(long, value_name = "NAME", display_order = 100)]
    encoding: Option<Encoding>,
}

#[derive(Debug, clap::Args)]
struct TableArgs {
    /// Columns that identify a row, for one table or for all remaining tables; can be repeated [default: id]
    #[arg(long, value_name = "[TABLE=]COLUMNS")]
    primary_key: Vec<String>,
    /// Partitions that are emptied by a TRUNCATE of the table; a name may end in *; can be repeated
    #[arg(long, value_name = "TABLE=NAMES")]
    partitions: Vec<String>,
    /// Table that was dropped and recreated, so that its old rows are deleted; can be repeated
    #[arg(long, value_name = "TABLE", conflicts_with = "restored")]
    dropped: Vec<String>,
    /// The database was restored from a dump, so its tables have new OIDs but still contain their old rows
    #[arg(long)]
    restored: bool,
    /// Accept that some changes were not logged; if two events contradict each other, the later one wins
    #[arg(long)]
    gaps: bool,
    /// What the trigger stores in changed_fields, if that column is JSON
    #[arg(long, value_name = "KIND")]
    changed_fields: Option<ChangedFields>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum ChangedFields {
    /// Whole values, with their types
    Json,
    /// Whole values, as strings
    Text,
    /// For an object, only the fields that changed
    Merge,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Order {
    /// The timestamps of each key must not decrease
    OldestFirst,
    /// Like oldest-first, but the rows are read from last to first
    NewestFirst,
    /// The last row for a key is its latest version, regardless of its timestamp
    File,
}

#[derive(Debug, clap::Args)]
struct FieldArgs {
    /// Template for each row's key, with field names in braces, such as 'orders/{id}'
    #[arg(long, value_name = "TEMPLATE")]
    key: Template,
    /// Field that holds the value [default: the whole row as JSON]
    #[arg(long, value_name = "FIELD")]
    value: Option<String>,
    /// Decode the --value field from base64
    #[arg(long, requires = "value")]
    base64: bool,
    /// Field to keep as the metadata source-time
    #[arg(long, value_name = "FIELD")]
    time: Option<String>,
    /// Field to keep as source-author
    #[arg(long, value_name = "FIELD")]
    author: Option<String>,
    /// Field to keep as source-hash; it is not verified
    #[arg(long, value_name = "FIELD")]
    hash: Option<String>,
    /// Field to keep as source-NAME; can be repeated
    #[arg(long, value_name = "NAME=FIELD", value_parser = parse_pair)]
    meta: Vec<(String, String)>,
    /// Field that is true if the row deletes its key
    #[arg(long, value_name = "FIELD")]
    deleted: Option<String>,
    /// Order of the rows, which is checked against --time
    #[arg(long, value_name = "ORDER", default_value = "oldest-first")]
    order: Order,
}

/// # Errors
/// A record that breaks a rule (exit 1), a hash that does not match (exit 3).
pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let mut conversion = Conversion::new(arguments.prefix.unwrap_or_default(), arguments.source)?;
    let into = &mut conversion;
    match arguments.format {
        Format::Csv { input, fields, delimiter, quotes, all_rows } => {
            let options = rows::Options { delimiter, quotes, all_rows, ..fields.options() };
            rows::csv(&mut input.open(into)?, &fields.into_mapping(), &options, into)
        }
        Format::Jsonl { input, fields, records } => {
            let options = rows::Options { records, ..fields.options() };
            rows::jsonl(&mut input.open(into)?, &fields.into_mapping(), &options, into)
        }
        Format::Postgres { input, tables } => {
            postgres::convert(&mut input.open(into)?, &tables.into_options(), into)
        }
        Format::Qldb { export, ion, chain_only, table_ids, encoding } => {
            qldb::convert(&export, qldb::Options { ion, chain_only, table_ids, encoding }, into)
        }
        Format::Consul { input, namespaces } => {
            let options = stores::Options { namespaces, ..Default::default() };
            stores::consul(&mut input.open(into)?, options, into)
        }
        Format::Etcd { input, empty_values } => {
            let options = stores::Options { empty_values, ..Default::default() };
            stores::etcd(&mut input.open(into)?, options, into)
        }
    }?;
    let today = jiff::Timestamp::now().strftime("%F").to_string();
    conversion.print(&today, &mut terminal::json_lines())?.into_iter().for_each(say);
    Ok(())
}

impl InputArgs {
    /// Opens the file and names it in the closing entry.
    fn open(&self, conversion: &mut Conversion) -> Result<Box<dyn BufRead>, Failure> {
        let failed = |error| Failure::file("read", &self.file, &error);
        let input: Box<dyn BufRead> = if self.file == Path::new("-") {
            Box::new(io::stdin().lock())
        } else {
            conversion.record("file", self.file.file_name().unwrap_or_default().to_string_lossy());
            Box::new(BufReader::new(File::open(&self.file).map_err(failed)?))
        };
        Ok(match self.encoding {
            None => input,
            named => Box::new(BufReader::new(Text::open(input, named).map_err(failed)?)),
        })
    }
}

impl TableArgs {
    fn into_options(self) -> postgres::Options {
        postgres::Options {
            primary_keys: self.primary_key,
            partitions: self.partitions,
            dropped: self.dropped,
            restored: self.restored,
            gaps: self.gaps,
            changed_fields: self.changed_fields.map(|kind| match kind {
                ChangedFields::Json => postgres::ChangedFields::Json,
                ChangedFields::Text => postgres::ChangedFields::Text,
                ChangedFields::Merge => postgres::ChangedFields::Merge,
            }),
        }
    }
}

impl FieldArgs {
    fn options(&self) -> rows::Options {
        let order = match self.order {
            Order::OldestFirst => rows::Order::OldestFirst,
            Order::NewestFirst => rows::Order::NewestFirst,
            Order::File => rows::Order::File,
        };
        rows::Options { order, ..Default::default() }
    }

    fn into_mapping(self) -> Mapping {
        let mut metadata = self.meta;
        for (name, field) in [("time", self.time), ("author", self.author), ("hash", self.hash)] {
            metadata.extend(field.map(|field| (name.to_owned(), field)));
        }
        Mapping {
            key: self.key,
            value: self.value,
            base64: self.base64,
            deleted: self.deleted,
            metadata,
        }
    }
}

fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, field) =
        text.split_once('=').ok_or("expected NAME=FIELD, such as reason=Comment")?;
    Ok((name.to_owned(), field.to_owned()))
}
