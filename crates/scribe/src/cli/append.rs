//! `scribe append`: appends the events of files or a pipe to a stream.

mod batches;
mod inputs;
mod plain;
mod runs;
mod source;
mod stoppable;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use scribe_convert::input::Encoding;
use scribe_convert::rows;
use scribe_events::envelope::{PATH_STEPS_MAX, is_path};
use scribe_events::input::InputFormat;
use scribe_events::reader::Layout;
use scribe_ship::sources::preview::{FilePreview, Preview};
use scribe_ship::sources::status::count_of;

use super::args::{ClientArgs, KeyArgs, parse_delimiter, parse_duration};
use super::common::verifying::proved::ProofArgs;
use super::common::writes::WaitArgs;
use super::output::{Failure, Output};

/// A dry run names the files that have nothing new only if they are few.
const KNOWN_FILES_SHOWN_MAX: usize = 20;

/// Append events, such as the lines of a log: each becomes a version of one key
///
/// With --source, each line of the files arrives once. The ledger keeps how far each file was read, so the same command
/// goes on after a crash, a rotation or a year, also on another machine. A FILE may then be a folder, or a pattern in
/// quotes. Each line is one event, unless --events-in or --csv is given. If a file is cut or lost before its end was
/// read, the gap is recorded, and the command exits with 3.
///
/// Without --source, the command sends all of its files, or a pipe, each time. An event is then a line of JSON or text,
/// an element of a JSON array, a JSON object of several lines, an item of a Kubernetes EventList, or a record of OTLP
/// logs in JSON. Files are checked to their end before the first event is sent. After SIGTERM or Ctrl-C, it reads a pipe
/// until its writer ends, for at most 30 seconds, and exits with 2.
///
/// Events are stored in order and byte for byte. Equal events are each a version. Blank lines are skipped. A file may be
/// gzip, zstd, xz, bzip2 or UTF-16, and of any size. After a broken connection, a lost leader, a full disk or a rate
/// limit, the command sends again, and no event is doubled. With --proved, it verifies that the ledger has each event.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: see what a log and its rotated files would give, follow them, and check them
  $ scribe append audit/app '/var/log/app/audit.log*' --source web1 --dry-run
  $ scribe append audit/app '/var/log/app/audit.log*' --source web1 --follow
  $ scribe append audit/app '/var/log/app/audit.log*' --source web1 --check

Example: a folder into which AWS CloudTrail delivers files
  $ scribe append audit/aws /srv/cloudtrail/ --events-in Records --source aws

Example: exports that overlap, in which the column id identifies a row
  $ scribe append audit/hr 'exports/*.csv' --csv --source hr --row-key id

To let a shipper send events itself, see docs/shippers.md."
)]
pub struct Arguments {
    #[command(flatten)]
    key: KeyArgs,
    /// Files to read; none or `-` is stdin. With --source also folders and patterns, oldest file first
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Send each line only once: the ledger remembers under this name, such as web1, how far each file is sent
    ///
    /// It keeps these positions below sources/NAME/.
    #[arg(long, value_name = "NAME", conflicts_with = "idempotency_key")]
    source: Option<String>,
    /// Field that identifies a row of an export, such as id. Each key is sent once, however the files overlap
    ///
    /// A row with a known key is skipped, even if it has changed or was erased. To record changes, use a key such as
    /// id,updated_at; a later change to an erased row then has a new key, and is sent.
    ///
    /// The ledger keeps a hash of each key permanently. Use IDs, and never names or email addresses: the hash confirms
    /// a guess. A source is limited to 50 million keys.
    #[arg(long, value_name = "FIELDS", requires = "source", value_delimiter = ',')]
    row_key: Vec<String>,
    /// Keep running, and send new lines and new files each second
    #[arg(long, requires = "source", conflicts_with_all = ["check", "dry_run"])]
    follow: bool,
    /// Start a new source after all that the files have now; later starts of the source ignore this flag
    #[arg(long, requires = "source")]
    from_end: bool,
    /// Write nothing, and say whether each event of the files is in the ledger once; exit 3 means no
    #[arg(long, requires = "source", conflicts_with = "dry_run")]
    check: bool,
    /// Write nothing, and show how each file would be split, with all warnings
    #[arg(long)]
    dry_run: bool,
    /// Take each line as one event, also if the input looks like one JSON value, a list of events or CSV
    #[arg(long)]
    lines: bool,
    /// Field that holds the list of events in each JSON object, such as Records or hits.hits, or . for arrays; other
    /// fields are not stored
    #[arg(long, value_name = "FIELD")]
    events_in: Option<String>,
    /// Take each row of a CSV file as one event: a JSON object with the names of the header
    #[arg(long, conflicts_with_all = ["lines", "events_in"])]
    csv: bool,
    /// The header that a CSV file lacks, with the file's delimiter, such as time,user,action
    #[arg(long, value_name = "NAMES", requires = "csv")]
    header: Option<String>,
    /// Character between the fields of CSV, or `tab` [default: the header's comma, semicolon, tab or |]
    #[arg(long, value_name = "CHARACTER", value_parser = parse_delimiter, requires = "csv", hide_short_help = true)]
    delimiter: Option<u8>,
    /// Whether a field of CSV may stand in "quotes" [default: yes, unless they seem to join rows]
    #[arg(long, value_name = "yes|no", value_parser = clap::builder::BoolishValueParser::new())]
    #[arg(hide_possible_values = true, requires = "csv", hide_short_help = true)]
    quotes: Option<bool>,
    /// Encoding of a file that is neither UTF-8 nor UTF-16, such as windows-1252; its events are stored as UTF-8
    #[arg(long, value_name = "NAME")]
    encoding: Option<Encoding>,
    /// Name of a run without --source: if you repeat it with the same name, input and principal within 24 hours, no
    /// event is appended twice. The lines of a pipe then wait until a batch is full
    #[arg(long, value_name = "TEXT", hide_short_help = true)]
    idempotency_key: Option<String>,
    /// Without --source: do not ask at a terminal whether to go on after a warning
    #[arg(long, hide_short_help = true)]
    yes: bool,
    /// Give up when the ledger has taken no event for this long. With --follow, only if this option is given
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    #[arg(default_value = "5m", default_value_if("follow", "true", None))]
    retry_for: Option<Duration>,
    /// Serve the source's Prometheus metrics, such as its lag, at http://ADDRESS/metrics, without a token
    #[arg(long, value_name = "ADDRESS", requires = "source")]
    metrics_addr: Option<SocketAddr>,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    proof: ProofArgs,
    #[command(flatten)]
    client: ClientArgs,
}

impl Arguments {
    fn writes(&self) -> bool {
        !self.check && !self.dry_run
    }

    fn retry_limit(&self) -> Duration {
        self.retry_for.unwrap_or(Duration::MAX)
    }

    fn format(&self) -> Result<InputFormat, Failure> {
        let events_in = self.events_in.clone();
        if let Some(path) = events_in.as_ref().filter(|path| !is_path(path)) {
            let rule =
                format!("--events-in has 1 to {PATH_STEPS_MAX} names of fields, found `{path}`");
            return Err(Failure::user(rule).hint("name the list, as in --events-in Records"));
        }
        let mut row_key = Vec::from_iter(self.row_key.iter().map(|name| name.trim().to_owned()));
        if let Some(name) = row_key.iter().find(|name| !is_path(name)) {
            let rule = format!(
                "--row-key has an invalid field name `{name}`; a name has 1 to {PATH_STEPS_MAX} parts"
            );
            return Err(Failure::user(rule)
                .hint("separate fields with commas, as in --row-key id,updated_at"));
        }
        row_key.sort();
        row_key.dedup();
        let mut options = rows::Options::default();
        options.delimiter = self.delimiter;
        options.quotes = self.quotes;
        let layout = Layout { only_lines: self.lines, events_in, is_otlp: false };
        Ok(InputFormat {
            encoding: self.encoding,
            layout,
            csv: self.csv.then_some(options),
            csv_header: self.header.clone(),
            keeps_bad_rows: false,
            row_key,
        })
    }
}

/// # Errors
/// Input that is cut off or no text, a missing right, a ledger that takes no events for `--retry-for`, a gap.
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let key = arguments.key.bytes()?;
    let format = arguments.format()?;
    match arguments.source.clone() {
        Some(name) => source::run(arguments, &name, key, format).await,
        None => plain::run(&arguments, &key, format).await,
    }
}

fn print_preview(output: Output, preview: &Preview) -> Result<(), Failure> {
    let is_known = |file: &&FilePreview| {
        file.new_events == Some(0) && file.unfinished_lines == 0 && !file.is_skipped
    };
    let known = preview.files.iter().filter(is_known).count();
    let hides_known = known > KNOWN_FILES_SHOWN_MAX;
    let shown = preview.files.iter().filter(|file| !(hides_known && is_known(file)));
    let mut lines: Vec<String> = shown.map(ToString::to_string).collect();
    lines.extend(hides_known.then(|| format!("{known} other files have nothing new")));
    lines.extend(preview.gaps.iter().map(|gap| format!("a gap would be recorded: {gap}")));
    lines.push("nothing was written".to_owned());
    output.print(lines.join("\n"), preview)?;
    match preview.held_files {
        0 => Ok(()),
        held => Err(Failure::user(format!("{} would not be sent", count_of(held, "file")))),
    }
}
