//! `scribe diagnose`: one text file about a node, for a colleague or a bug report.

use std::collections::VecDeque;
use std::fmt::{Display, Write as _};
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use scribe_client::token::TOKEN_LENGTH;
use scribe_http::http::server::operators::SOCKET_FILE;

use super::args::{key_dir_of_server, socket_client};
use super::common::members;
use super::log_lines;
use super::output::{Failure, print_raw, say};
use super::settings::{self, Flags};
use crate::cluster::peer::JoinToken;
use crate::limits;

/// A node that hangs must not hang its report.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Write a diagnostic report about the node on this machine
///
/// The report is a single text file with versions, settings, members, metrics, file names and sizes, and the most recent
/// log messages. It contains no private keys, tokens or entries, but does contain addresses, paths and the ledger's name.
///
/// Run it as the node's user or as root. If the node is not responding, the report contains whatever is available without it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: a running node
  $ sudo scribe diagnose --config /etc/scribe/scribe.toml

Example: a node that does not start
  $ journalctl -u scribe | sudo scribe diagnose --config /etc/scribe/scribe.toml --log-file -")]
pub(crate) struct Arguments {
    /// New file for the report, or - for stdout [default: scribe-diagnosis-TIME.txt]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Include the end of this log file; use - for stdin. A running node supplies its own recent log messages
    #[arg(long, value_name = "FILE")]
    log_file: Option<PathBuf>,
    /// Data directory of the node [default: ./scribe-data]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Key directory of the node [default: ./scribe-keys]
    #[arg(long, value_name = "DIR")]
    key_dir: Option<String>,
    /// Read settings from this file [default: ./scribe.toml if it exists]
    #[arg(long, value_name = "FILE", env = "SCRIBE_CONFIG", hide_env_values = true)]
    config: Option<PathBuf>,
}

/// # Errors
/// The report cannot be written. A part that cannot be had is a warning.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let now = jiff::Timestamp::now();
    let mut report = Report(format!("# Scribe Ledger: diagnosis of {now:.0}\n"));
    report.add("Machine", machine());
    let of_server = key_dir_of_server().filter(|_| arguments.config.is_none());
    let named = [("data_dir", arguments.data_dir), ("key_dir", arguments.key_dir.or(of_server))];
    let flags: Flags = named.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
    match settings::load(&flags, arguments.config.as_deref()) {
        Ok(config) => {
            let asked = ask_node(&mut report, &config.key_dir.join(SOCKET_FILE)).await;
            let data_dir = asked.unwrap_or_else(|failure| {
                report.lacks("Running node", failure.message);
                say(
                    "hint: --key-dir or --config names the node; --log-file adds the log of a stopped one",
                );
                let lines: Vec<_> = config.resolved.iter().map(ToString::to_string).collect();
                report.add("Settings of this command", lines.join("\n"));
 config.data_dir.clone()           });
            for directory in [&data_dir, &config.key_dir] {
                report.try_add(&format!("Files in {}", directory.display()), files(directory));
            }
        }
        Err(error) => report.lacks("Settings", error),
    }
    if let Some(path) = &arguments.log_file {
        report.try_add(&format!("End of {}", path.display()), end_of_log(path));
    }
    let text = without_secrets(&report.0);
    let default = format!("scribe-diagnosis-{}.txt", now.strftime("%Y%m%d-%H%M%S"));
    let path = arguments.out.unwrap_or_else(|| default.into());
    if path == Path::new("-") {
        return print_raw(&text);
    }
    let file = File::options().write(true).create_new(true).mode(0o600).open(&path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| Failure::file("create", &path, &error))?;
    say(format_args!("report written to {}; read it before you send it", path.display()));
    Ok(())
}

struct Report(String);

impl Report {
    fn add(&mut self, title: &str, text: String) {
        let _ = writeln!(self.0, "\n## {title}\n\n{}", text.trim_end());
    }

    fn lacks(&mut self, title: &str, reason: impl Display) {
        say(format_args!("warning: the report lacks \"{title}\": {reason}"));
        self.add(title, format!("not available: {reason}"));
    }

    fn try_add(&mut self, title: &str, text: Result<String, impl Display>) {
        match text {
            Ok(text) => self.add(title, text),
            Err(reason) => self.lacks(title, reason),
        }
    }
}

fn machine() -> String {
    let system = rustix::system::uname();
    let [kernel, processor] =
        [system.release(), system.machine()].map(|text| text.to_string_lossy());
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let memory = memory.lines().take(3).collect::<Vec<_>>().join("\n");
    let version = env!("CARGO_PKG_VERSION");
    format!("scribe {version}, Linux {kernel}, {processor}, {cores} cores\n{memory}")
}

/// Adds what the running node tells. Returns its data directory.
async fn ask_node(report: &mut Report, socket: &Path) -> Result<PathBuf, Failure> {
    fs::metadata(socket).map_err(|error| Failure::file("open", socket, &error))?;
    let client = socket_client(socket)?;
    let node = in_time(client.diagnosis()).await.map_err(Failure::unexpected)?;
    report.add("Running node", format!("scribe {}\n\n{}", node.version, node.settings));
    let cluster = in_time(client.cluster()).await;
    report.try_add("Members", cluster.map(|cluster| members::show_with_remarks(&cluster)));
    report.add("End of the log", node.log);
    let metrics = in_time(client.metrics()).await.map(|text| {
        text.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>().join("\n")
    });
    report.try_add("Metrics", metrics);
    Ok(node.data_dir.into())
}

/// The node's answer, or the reason why there is none.
async fn in_time<T>(
    request: impl Future<Output = Result<T, scribe_client::Error>>,
) -> Result<T, String> {
    match tokio::time::timeout(ANSWER_TIMEOUT, request).await {
        Ok(answer) => answer.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs())),
    }
}

/// Mode, owner, size and name of each file and directory. Opens no file.
fn files(directory: &Path) -> io::Result<String> {
    let volume = rustix::fs::statvfs(directory)?;
    let [free, all] = [volume.f_bavail, volume.f_blocks].map(|blocks| blocks * volume.f_frsize);
    let mut text = format!("{free} of {all} bytes are free\n");
    let mut entries: Vec<_> = fs::read_dir(directory)?.flatten().collect();
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        // The node may have removed the file meanwhile.
        let Ok(found) = entry.metadata() else { continue };
        let (mode, owner, name) = (found.mode() & 0o7777, found.uid(), entry.file_name());
        let _ =
            writeln!(text, "{mode:04o} uid {owner} {:>14} {}", bytes_in(&entry), name.display());
    }
    Ok(text)
}

fn bytes_in(entry: &fs::DirEntry) -> u64 {
    match entry.metadata() {
        Ok(found) if found.is_dir() => {
            let inside = fs::read_dir(entry.path()).into_iter().flatten().flatten();
            inside.map(|entry| bytes_in(&entry)).sum()
        }
        found => found.map_or(0, |found| found.len()),
    }
}

/// The last lines of a log, without debug events: those of libraries may show entries.
fn end_of_log(path: &Path) -> io::Result<String> {
    let source: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(io::stdin()),
        false => Box::new(File::open(path)?),
    };
    let (mut source, mut line, mut tail) = (BufReader::new(source), Vec::new(), VecDeque::new());
    let mut is_debug = false;
    while source.by_ref().take(limits::LOG_TAIL_BYTES as u64).read_until(b'\n', &mut line)? > 0 {
        let text = String::from_utf8_lossy(&line);
        let levels = ["DEBUG", "TRACE", "INFO", "WARN", "ERROR", "error: "];
        let first = levels.iter().filter_map(|level| Some((text.find(level)?, *level))).min();
        // A line without a level belongs to the event before it.
        is_debug = first.map_or(is_debug, |(_, level)| matches!(level, "DEBUG" | "TRACE"));
        if !is_debug {
            log_lines::keep(&mut tail, &line);
        }
        line.clear();
    }
    Ok(String::from_utf8_lossy(tail.make_contiguous()).into_owned())
}

/// Removes tokens, credentials in URLs, and a terminal's colours.
fn without_secrets(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    plain.extend(parts.map(|part| part.split_once('m').map_or(part, |(_, rest)| rest)));
    let words = plain.split_inclusive(char::is_whitespace).map(|word| {
        let url = word
            .split_once("://")
            .and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?)));
        url.map_or_else(|| word.to_owned(), |(scheme, (_, host))| format!("{scheme}://…@{host}"))
    });
    let plain: String = words.collect();
    let ends_word = |letter: char| letter.is_whitespace() || "\"'`=,;()\\".contains(letter);
    let words = plain.split_inclusive(ends_word).map(|piece| {
        let word = piece.trim_end_matches(ends_word);
        // Metrics begin as tokens do, but have more underscores.
        let token = word.find("scribe_").and_then(|at| word.get(at..at + TOKEN_LENGTH));
        let is_token = token.is_some_and(|token| token.matches('_').count() == 1);
        match is_token || word.contains("eyJ") || JoinToken::looks_like(word) {
            true => piece.replace(word, "(a token)"),
            false => piece.to_owned(),
        }
    });
    words.collect()
}
