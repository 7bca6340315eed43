//! `scribe convert`: the flags of the converters in the crate `scribe-convert`.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use scribe_convert::rows::{self, Mapping, Template};
use scribe_convert::{Conversion, postgres, qldb, stores};

use super::output::{Failure, say};

const _: () = assert!(scribe_convert::VALUE_LENGTH_MAX == crate::limits::VALUE_LENGTH_DEFAULT_MAX);

/// Turn CSV, JSON lines or another store's export into entries for `scribe import`
///
/// Prints the bulk format and needs no node. If any record is wrong, nothing is printed. Original times, authors and
/// hashes become metadata, and a closing entry import/DATE/ID describes the source. See docs/importing.md.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: convert a spreadsheet, see what it would append, and append it
  $ scribe convert csv orders.csv --key 'orders/{Number}' --time Date > orders.bulk
  $ scribe import orders.bulk --dry-run
  $ scribe import orders.bulk")]
pub struct Arguments {
    #[command(subcommand)]
    format: Format,
    /// Text to put before each key, such as legacy/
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
        /// Character between fields, or `tab` [default: the header's comma, semicolon, tab or |]
        #[arg(long, value_name = "CHARACTER", value_parser = parse_delimiter)]
        delimiter: Option<u8>,
    },
    /// One JSON object per line
    #[command(after_help = "Example:
  $ scribe convert jsonl events.jsonl --key '{type}/{id}' --time at --author user.name")]
    Jsonl {
        #[command(flatten)]
        input: InputArgs,
        #[command(flatten)]
        fields: FieldArgs,
    },
    /// PostgreSQL's audit.logged_actions or audit.record_version, as CSV
    #[command(after_help = "Example (docs/from-postgresql.md):
  $ psql -Xc 'COPY (TABLE audit.logged_actions ORDER BY 1) TO STDOUT (FORMAT csv, HEADER)' > a.csv
  $ scribe convert postgres a.csv --primary-key order_lines=order_id,line")]
    Postgres {
        #[command(flatten)]
        input: InputArgs,
        /// Columns that identify a row, in one table or in all others; may be repeated [default: id]
        #[arg(long, value_name = "[TABLE=]COLUMNS")]
        primary_key: Vec<String>,
    },
    /// A journal export of Amazon QLDB; exits with 3 if a hash does not match
    #[command(after_help = "Example (docs/from-qldb.md):
  $ aws s3 sync s3://BUCKET/PREFIX export
  $ scribe convert qldb export")]
    Qldb {
        /// The export's directory, its completed manifest, or data files; several go oldest first
        #[arg(required = true)]
        export: Vec<PathBuf>,
        /// Keep documents as Ion text, with all their types [default: JSON]
        #[arg(long)]
        ion: bool,
        /// Verify the chain of blocks but not the documents; the closing entry says so
        #[arg(long)]
        chain_only: bool,
    },
    /// The current keys of Consul
    #[command(after_help = "Example:
  $ consul kv export | scribe convert consul -")]
    Consul(InputArgs),
    /// The current keys of etcd
    #[command(after_help = "Example:
  $ etcdctl get '' --prefix --write-out json | scribe convert etcd -")]
    Etcd(InputArgs),
}

#[derive(Debug, clap::Args)]
struct InputArgs {
    /// File to read; `-` is stdin
    file: PathBuf,
}

#[derive(Debug, clap::Args)]
struct FieldArgs {
    /// Key of each row, with fields in braces, such as 'orders/{id}'
    #[arg(long, value_name = "TEMPLATE")]
    key: Template,
    /// Field with the value [default: the whole row as JSON]
    #[arg(long, value_name = "FIELD")]
    value: Option<String>,
    /// Decode that field from base64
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
    /// Field to keep as source-NAME; may be repeated
    #[arg(long, value_name = "NAME=FIELD", value_parser = parse_pair)]
    meta: Vec<(String, String)>,
    /// Field that is true if the row deletes its key
    #[arg(long, value_name = "FIELD")]
    deleted: Option<String>,
}

/// # Errors
/// A record that breaks a rule (exit 1), a hash that does not match (exit 3).
pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let mut conversion = Conversion::new(arguments.prefix.unwrap_or_default(), arguments.source)?;
    let into = &mut conversion;
    match arguments.format {
        Format::Csv { input, fields, delimiter } => {
            rows::csv(&mut input.open(into)?, delimiter, &fields.into_mapping(), into)
        }
        Format::Jsonl { input, fields } => {
            rows::jsonl(&mut input.open(into)?, &fields.into_mapping(), into)
        }
        Format::Postgres { input, primary_key } => {
            postgres::convert(&mut input.open(into)?, &primary_key, into)
        }
        Format::Qldb { export, ion, chain_only } => {
            qldb::convert(&export, qldb::Options { ion, chain_only }, into)
        }
        Format::Consul(input) => stores::consul(&mut input.open(into)?, into),
        Format::Etcd(input) => stores::etcd(&mut input.open(into)?, into),
    }?;
    let today = jiff::Timestamp::now().strftime("%F").to_string();
    conversion.print(&today, &mut io::stdout().lock())?.into_iter().for_each(say);
    Ok(())
}

impl InputArgs {
    /// Opens the file and names it in the closing entry.
    fn open(&self, conversion: &mut Conversion) -> Result<Box<dyn BufRead>, Failure> {
        if self.file == Path::new("-") {
            return Ok(Box::new(io::stdin().lock()));
        }
        let file =
            File::open(&self.file).map_err(|error| Failure::file("read", &self.file, &error))?;
        conversion.record("file", self.file.file_name().unwrap_or_default().to_string_lossy());
        Ok(Box::new(BufReader::new(file)))
    }
}

impl FieldArgs {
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

fn parse_delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("a delimiter is `tab` or one ASCII character other than a quote or a line end"),
    }
}

fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, field) =
        text.split_once('=').ok_or("expected NAME=FIELD, such as reason=Comment")?;
    Ok((name.to_owned(), field.to_owned()))
}
