//! `scribe forward`: sends events on to an HTTP receiver.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::world::task::spawn;
use parking_lot::Mutex;
use scribe_ship::forwarding::Forwarder;
use scribe_ship::forwarding::error::Error;
use scribe_ship::forwarding::options::Options;
use scribe_ship::forwarding::progress::Progress;
use scribe_ship::forwarding::receiver::{Receiver, ReceiverOptions};
use scribe_ship::forwarding::record::RecordFormat;
use scribe_ship::forwarding::state::StateFile;
use tokio_util::sync::CancellationToken;

use super::args::{ClientArgs, parse_duration, read_certificates};
use super::common::files::{SMALL_FILE_LENGTH_MAX, read_text};
use super::common::serving::metrics::serve_metrics_at;
use super::common::serving::signals::stop_signal;
use super::output::{Failure, say};
use super::settings::units::parse_bytes;

/// Send all events under a prefix to a SIEM or another HTTP receiver
///
/// Posts each version as one line of JSON, oldest first, and then follows the ledger until you stop it. The state file
/// records the last index that the receiver accepted, so rerunning the command resumes from there. No event is lost,
/// but after a crash one batch may be delivered twice; use the `index` field to detect duplicates.
///
/// If the receiver or the ledger is unreachable, the command waits. It exits with code 1 if the receiver rejects an
/// event, and with code 3 if the ledger no longer contains the last event sent, for example after a restore. Erasures
/// do not affect the receiver's copies.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: send JSON lines to a receiver whose token is in a headers file
  $ scribe forward audit/ https://siem.example.com/in --state siem.json --headers-file siem.headers

Example: send to Splunk; the headers file contains `Authorization: Splunk TOKEN`
  $ scribe forward audit/ https://splunk.example.com:8088/services/collector/event --format hec \\
      --state splunk.json --headers-file splunk.headers")]
pub(crate) struct Arguments {
    /// A single key, a prefix ending in / for all keys under it, or '' for all keys
    prefix: String,
    /// URL to post the events to
    url: String,
    /// File that records the position; created if missing
    #[arg(long, value_name = "FILE")]
    state: PathBuf,
    /// Format that the receiver expects
    #[arg(long, value_name = "FORMAT", default_value = "json")]
    format: ReceiverFormat,
    /// File with HTTP headers for the receiver, such as its token, one `Name: value` per line
    #[arg(long, value_name = "FILE")]
    headers_file: Option<PathBuf>,
    /// PEM file with the CA certificates of the receiver [default: the system's]
    #[arg(long, value_name = "FILE")]
    receiver_cacert: Option<PathBuf>,
    /// Allow unencrypted http:// connections to another machine
    #[arg(long)]
    plaintext: bool,
    /// Start at this index if the state file is new [default: 0]
    #[arg(long, value_name = "INDEX")]
    from: Option<u64>,
    /// Stop at the current end of the ledger
    #[arg(long)]
    until_now: bool,
    /// Give up if the receiver or the ledger is unreachable for this long [default: never; 5m with --until-now]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    #[arg(default_value_if("until_now", "true", "5m"))]
    retry_for: Option<Duration>,
    /// Maximum request size; it is halved whenever the receiver rejects a request as too large or times out
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, default_value = "768KiB")]
    batch_size: u64,
    /// Omit values larger than this; such an event is sent with an `omitted_bytes` field instead
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    value_max: Option<u64>,
    /// Omit the value of the event at this index, for example because the receiver rejects it; can be repeated
    #[arg(long, value_name = "INDEX")]
    skip_value: Vec<u64>,
    /// Another node of the cluster to use while --server is unreachable; can be repeated
    #[arg(long, value_name = "URL")]
    other_server: Vec<String>,
    /// Serve Prometheus metrics, such as the lag, at http://ADDRESS/metrics, without authentication
    #[arg(long, value_name = "ADDRESS")]
    metrics_addr: Option<SocketAddr>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum ReceiverFormat {
    /// One JSON object per line
    Json,
    /// The envelope of Splunk's HTTP Event Collector
    Hec,
}

/// # Errors
/// A wrong argument or a refusal (exit 1), an outage that outlasts `--retry-for`, or a divergent history (exit 3).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let is_hec = arguments.format == ReceiverFormat::Hec;
    let headers =
        arguments.headers_file.as_deref().map(|path| read_text(path, SMALL_FILE_LENGTH_MAX));
    let headers = headers.transpose()?.unwrap_or_default();
    let ca_pem = arguments.receiver_cacert.as_deref().map(read_certificates).transpose()?;
    let receiver = Receiver::new(&ReceiverOptions {
        url: &arguments.url,
        headers: &headers,
        ca_pem: ca_pem.as_deref(),
        allows_plaintext: arguments.plaintext,
        is_hec,
    })?;
    let trust = &arguments.client.trust;
    let client =
        trust.client_of_several(&arguments.client.server, &arguments.other_server, None)?;
    let route = receiver.route_of(&arguments.prefix);
    let state = StateFile::open(&arguments.state, route, arguments.from)?;
    let progress = Arc::new(Mutex::new(Progress::new(&state)));
    if let Some(address) = arguments.metrics_addr {
        let progress = Arc::clone(&progress);
        say(serve_metrics_at(address, move || progress.lock().metrics()).await?);
    }
    let options = Options {
        prefix: arguments.prefix,
        from: arguments.from,
        until_now: arguments.until_now,
        retry_for: arguments.retry_for,
        has_token_file: trust.has_token_file(),
        batch_bytes: usize::try_from(arguments.batch_size).unwrap_or(usize::MAX),
        format: RecordFormat {
            is_hec,
            value_length_max: arguments.value_max,
            skipped_values: arguments.skip_value,
        },
        say: |line| say(line),
    };
    let (signal, stop) = (stop_signal()?, CancellationToken::new());
    let stopping = stop.clone();
    spawn(async move {
        signal.await;
        stopping.cancel();
    });
    let forwarder = Forwarder::new(&options, receiver, state, Arc::clone(&progress), stop);
    let ended = forwarder.run(&client).await;
    let progress = *progress.lock();
    match ended {
        Ok(()) => {}
        Err(Error::Stopped) if !options.until_now => {}
        Err(error) => {
            if progress.events > 0 {
                say(progress.in_words());
            }
            return Err(error.into());
        }
    }
    arguments.client.output().print(progress.in_words(), &progress)
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        const CONTINUES: &str =
            "nothing is lost: the same command continues after the last event that was accepted";
        let message = error.to_string();
        match error {
            Error::Ledger(error) => error.into(),
            Error::File { error, .. } => Failure::io(message, &error),
            Error::Input { hint, .. } => Failure::user(message).hint(hint),
            Error::FromBeyondEnd { .. } => Failure::user(message)
                .hint("--from names an index, and no time. After a restore, pass the number of restored entries"),
            Error::Stopped | Error::ReceiverAway(_) => Failure::unexpected(message).hint(CONTINUES),
            Error::RequestRefused { .. } => Failure::user(message)
                .hint("check the URL, --format and --headers-file")
                .hint(CONTINUES),
            Error::EventRefused { index, .. } => Failure::user(message)
                .hint("if the receiver refuses each event, check the URL, --format and --headers-file")
                .hint(format!(
                    "--skip-value {index} sends this event without its value. --value-max SIZE does that for each longer value"
                )),
            Error::DivergentHistory { .. } => Failure::verification(message)
                .hint("the ledger was restored or forked, or --server names another ledger. Keep the state file, and the receiver's copies")
                .hint("after a restore, name a new state file, and pass the number of restored entries as --from"),
        }
    }
}
