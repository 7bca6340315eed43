//! `scribe import`: appends entries from a file to a running node, or to the directory of a stopped node.

mod converted;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzzing;
mod lines;
mod offline;
mod online;
mod preview;

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Cursor, IsTerminal as _, Read as _, Seek as _};
use std::path::{Path, PathBuf};

use indicatif::ProgressBar;
use scribe_client::token::without_tokens;
use scribe_convert::Checker;

use super::args::{ClientArgs, DirectoryArgs};
use super::output::{Failure, ProgressUnit, progress, say};

/// Refused lines that are reported one by one.
const REPORTED_MAX: u64 = 10;

/// Append entries from a file
///
/// With --server, each line becomes a new entry of a running node, with a new index, time and salt. Refused lines are
/// reported; all others stay in the ledger for ever, so try --dry-run first. With --idempotency-key, you can repeat
/// an interrupted import within 24 hours, and no line is appended twice. At a terminal, the entries are shown first,
/// and you are asked.
///
/// The output of `scribe convert` needs neither --format nor --idempotency-key. It is checked to its end before the
/// first entry is appended, and it is not imported twice (docs/importing.md).
///
/// With --data-dir, an export is copied byte for byte into the directory of a stopped node: same indexes, times and
/// salts, and so the same root hash, which is checked at the end. The directory must be new, or hold the first
/// entries of the same ledger, as an interrupted import leaves it.
///
/// Formats (docs/format-export.md): `export` is the output of `scribe export`; `bulk` is the input of POST
/// /v1/entries, one JSON object per line; `lines` is a key and a value per line, with --delimiter between them.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: store the SHA-256 of every file under its path
  $ find /usr -type f -exec sha256sum {} + > sums.txt
  $ scribe import sums.txt --format lines --delimiter '  ' --key-field 2

Example: copy a ledger to another machine
  $ scribe import ledger.ndjson --data-dir ./copy-data --key-dir ./copy-keys

Example: import the keys of Consul
  $ consul kv export | scribe convert consul - | scribe import -")]
pub struct Arguments {
    /// File to read; `-` is stdin
    file: PathBuf,
    /// Format of the lines
    #[arg(long, value_name = "FORMAT", default_value = "export")]
    format: LineFormat,
    /// With --format lines: text between key and value [default: a tab]
    #[arg(long, value_name = "TEXT", default_value = "\t", hide_default_value = true)]
    delimiter: String,
    /// With --format lines: where the key is: 1 is before the first delimiter, 2 after it
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    key_field: u8,
    /// Check every line and show what would be appended; if a node answers, also which keys exist
    #[arg(long, conflicts_with = "data_dir")]
    dry_run: bool,
    /// At a terminal: append without showing the entries and asking
    #[arg(long)]
    yes: bool,
    /// Name of this import, such as users-1: if you repeat it with the same name and file within 24 hours, no line is
    /// appended twice
    #[arg(long, value_name = "TEXT", conflicts_with = "data_dir")]
    idempotency_key: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    directory: DirectoryArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum LineFormat {
    /// The output of `scribe export`.
    Export,
    /// The input of POST /v1/entries.
    Bulk,
    /// A key and a value per line.
    Lines,
}

/// # Errors
/// Lines that are refused (exit 1), a root hash that does not match (exit 3), a node that cannot be reached.
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    if arguments.dry_run {
        return dry_run(&arguments).await;
    }
    match arguments.directory.data_dir.is_some() {
        true => offline::run(arguments).await,
        false => append(&arguments).await,
    }
}

async fn dry_run(arguments: &Arguments) -> Result<(), Failure> {
    let (input, bar) = open(&arguments.file)?;
    let (input, reader, mut checker) = recognize(input, arguments)?;
    let mut preview = preview::Preview::read(input, &reader, checker.as_mut(), &mut io::sink())?;
    bar.finish_and_clear();
    let client = arguments.client.connect();
    if preview.show(client.as_ref()).await
        && let Ok(client) = &client
        && let Some(checker) = &checker
    {
        preview.imported_as = converted::find_earlier(client, checker).await?;
    }
    if let Some(key) = &preview.imported_as {
        say(format_args!("imported before as {key}: no entry would be appended"));
    }
    if arguments.client.output().is_json() {
        arguments.client.output().print("", &preview)?;
    }
    preview.report_refused()?;
    say(format_args!("{} lines are good; nothing was written", preview.entries));
    Ok(())
}

async fn append(arguments: &Arguments) -> Result<(), Failure> {
    let (client, output) = (arguments.client.connect()?, arguments.client.output());
    // Fails early, with a clear message, if the node is absent.
    client.ledger().await?;
    let (input, bar) = open(&arguments.file)?;
    let (input, reader, mut checker) = recognize(input, arguments)?;
    let terminal = open_terminal(arguments);
    if checker.is_none() && terminal.is_none() {
        return online::run(&client, input, reader, bar, output).await;
    }

    // The upload reads a copy: a pipe cannot be read twice, and a file may change after it was shown.
    bar.set_message("checking; nothing is written yet");
    let mut copy = tempfile::tempfile().map_err(copy_failed)?;
    let mut preview =
        preview::Preview::read(input, &reader, checker.as_mut(), &mut BufWriter::new(&copy))?;
    bar.finish_and_clear();
    let length = copy.stream_position().map_err(copy_failed)?;
    copy.rewind().map_err(copy_failed)?;
    let lines = preview.entries;
    if let Some(checker) = &checker {
        preview.report_refused()?;
        if let Some(key) = converted::find_earlier(&client, checker).await? {
            say(format_args!("imported before as {key}"));
            return online::Imported { lines, replayed: lines, ..online::Imported::default() }
                .report(output);
        }
    }
    if let Some(terminal) = terminal
        && lines + preview.refused > 0
    {
        preview.show(Ok(&client)).await;
        preview
            .report_refused()
            .map_err(|failure| failure.hint("--yes sends the file as it is"))?;
        confirm(terminal, lines, &arguments.client.server)?;
    }
    if checker.is_some() {
        return converted::upload(&client, Box::new(BufReader::new(copy)), lines)
            .await?
            .report(output);
    }
    let bar = progress(Some(length), ProgressUnit::Bytes);
    online::run(&client, Box::new(BufReader::new(bar.wrap_read(copy))), reader, bar, output).await
}

/// Returns the whole input, the reader for its lines, and a checker if the input comes from `scribe convert`.
fn recognize(
    mut input: Input,
    arguments: &Arguments,
) -> Result<(Input, lines::LineReader, Option<Checker>), Failure> {
    const START_LENGTH: u64 = 128;
    let mut start = Vec::new();
    let read = input.by_ref().take(START_LENGTH).read_until(b'\n', &mut start);
    read.map_err(|error| Failure::file("read", &arguments.file, &error))?;
    let checker = Checker::recognize(start.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&start));
    let mut reader = lines::LineReader::new(arguments);
    if checker.is_some() {
        reader.format = LineFormat::Bulk;
        reader.idempotency_key = None;
    }
    Ok((Box::new(Cursor::new(start).chain(input)), reader, checker))
}

/// The terminal, if the user is to be asked. Stdin may carry the entries, so the answer is not read from there.
fn open_terminal(arguments: &Arguments) -> Option<File> {
    let asks = !arguments.yes
        && !arguments.client.output().is_json()
        && io::stdout().is_terminal()
        && io::stderr().is_terminal()
        && (io::stdin().is_terminal() || arguments.file.as_os_str() == "-");
    asks.then(|| File::open("/dev/tty").ok()).flatten()
}

fn confirm(terminal: File, entries: u64, server: &str) -> Result<(), Failure> {
    eprint!("entries cannot be taken back; append {entries} to {}? [y/N] ", without_tokens(server));
    let mut answer = String::new();
    let read = BufReader::new(terminal).read_line(&mut answer);
    match read.is_ok() && matches!(answer.trim(), "y" | "Y" | "yes") {
        true => Ok(()),
        false => Err(Failure::user("nothing was written")),
    }
}

fn copy_failed(error: io::Error) -> Failure {
    Failure::unexpected(format!("cannot copy the input to a temporary file: {error}"))
        .hint("nothing was written; TMPDIR names a directory with room for the input")
}

type Input = Box<dyn BufRead + Send>;

fn open(path: &Path) -> Result<(Input, ProgressBar), Failure> {
    const BUFFER_LENGTH: usize = 1 << 20;
    if path.as_os_str() == "-" {
        let bar = progress(None, ProgressUnit::Bytes);
        let input = bar.wrap_read(io::stdin());
        return Ok((Box::new(BufReader::with_capacity(BUFFER_LENGTH, input)), bar));
    }
    let failed = |error: io::Error| Failure::file("read", path, &error);
    let file = File::open(path).map_err(failed)?;
    let length = file.metadata().map_err(failed)?.len();
    let bar = progress((length > 0).then_some(length), ProgressUnit::Bytes);
    let input = bar.wrap_read(file);
    Ok((Box::new(BufReader::with_capacity(BUFFER_LENGTH, input)), bar))
}
