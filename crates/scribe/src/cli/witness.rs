//! `scribe witness`: follows logs and cosigns their checkpoints.

use std::net::SocketAddr;
use std::path::PathBuf;

use scribe_http::http;
use serde::Serialize;

use super::args::OutputArgs;
use super::common::files::read_text;
use super::common::serving::certificates::keep_http;
use super::common::serving::certificates::load_tls;
use super::common::serving::signals::{hangup_signal, stop_signal};
use super::logging::start_logging_as;
use super::output::{Failure, Output, say};
use crate::keys::KeyError;
use crate::limits;
use crate::observers::witness::{Witness, WitnessOptions, WitnessStartError, parse_logs};
use crate::world::World;
use crate::world::blocking;

/// Run a witness, which cosigns the checkpoints of append-only logs
///
/// A witness remembers the last checkpoint of each log, and cosigns a newer one only if it extends the last. All
/// clients whose policy requires the cosignature therefore see the same history. A witness stores no entries, and works
/// with any log that implements c2sp.org/tlog-witness. Run it on a machine that the log's operator cannot access.
///
/// The witness generates its key when it first starts, and prints the public key to stdout on every start. Keep both
/// directories: it will not start if it has a key but no state. Never run two witnesses with the same key, and never
/// restore an old copy of the state.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: a witness of one ledger, and a node that submits to it
  $ scribe vkey > logs.txt
  $ scribe witness --name witness.example/w1 --http-addr 0.0.0.0:8101 --logs logs.txt
  witness.example/w1+…+BD…
  $ scribe serve --witness 'witness.example/w1+…+BD… http://witness.example:8101'

Example: the checkpoint that the witness cosigned last (ORIGIN is the log's name)
  $ curl \"http://witness.example:8101/$(printf %s ORIGIN | sha256sum | cut -c1-64)/checkpoint\"")]
pub(crate) struct Arguments {
    /// Public key of a log to witness, followed by the log's origin if that differs from the key's name; can be repeated
    #[arg(long = "log", value_name = "VKEY [ORIGIN]")]
    logs: Vec<String>,
    /// File that lists one log per line, in the same format as --log
    #[arg(long = "logs", value_name = "FILE")]
    logs_file: Option<PathBuf>,
    /// Directory that stores the witness's key
    #[arg(long, value_name = "DIR", default_value = "./witness-keys")]
    key_dir: PathBuf,
    /// Directory that stores the last cosigned checkpoints; never restore it from a backup
    #[arg(long, value_name = "DIR", default_value = "./witness-state")]
    state_dir: PathBuf,
    /// Name of a new key, such as witness.example/w1 [default: part of the key's hash]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Address to listen on; a witness can be exposed publicly
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8101")]
    http_addr: SocketAddr,
    /// PEM file with the certificate chain; if omitted, the witness serves plain HTTP
    #[arg(long, value_name = "FILE", requires = "http_tls_key")]
    http_tls_cert: Option<PathBuf>,
    /// PEM file with the private key of that certificate
    #[arg(long, value_name = "FILE", requires = "http_tls_cert")]
    http_tls_key: Option<PathBuf>,
    /// Start even though the state is lost. The next checkpoint of each log is cosigned without a consistency check
    #[arg(long)]
    accept_lost_state: bool,
    /// Log level for stderr: error, warn, info, debug, trace, or a filter such as info,scribe=debug
    #[arg(
        long,
        value_name = "TEXT",
        env = "SCRIBE_LOG",
        hide_env_values = true,
        default_value = "info"
    )]
    log_filter: String,
    /// Format of log messages
    #[arg(long, value_name = "FORMAT", env = "SCRIBE_LOG_FORMAT", default_value = "text")]
    #[arg(hide_env_values = true)]
    log_format: super::output::Format,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Serialize)]
struct Started<'a> {
    verifier_key: &'a str,
    url: &'a str,
}

/// # Errors
/// Wrong arguments, unusable directories, a lost state, or a disk that failed.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    start_logging_as(&arguments.log_filter, arguments.log_format == super::output::Format::Json)?;
    let stop = stop_signal()?;
    let hangup = hangup_signal()?;
    let tls_files = arguments.http_tls_cert.clone().zip(arguments.http_tls_key.clone());
    let tls = load_tls(tls_files.as_ref())?;
    let options = options(&arguments)?;
    let listener = http::bind_at(arguments.http_addr).await.map_err(|error| {
        Failure::listen(format!("cannot listen on {}: {error}", arguments.http_addr), &error)
            .hint("another one may be running; --http-addr 127.0.0.1:0 takes any free port")
    })?;
    let address = listener.local_addr();
    let witness = blocking::run(move || Witness::open(options))
        .await
        .map_err(Failure::caused("cannot open the directories"))?
        .map_err(refused)?;
    let scheme = if tls.is_some() { "https" } else { "http" };
    // A closed stdout does not stop the witness.
    if let Err(failure) = announce(&arguments, &witness, &format!("{scheme}://{address}")) {
        failure.report();
    }

    let (stopping, stopped) = tokio::sync::oneshot::channel::<()>();
    let serving = http::serve_witness(listener, witness.clone(), tls.clone(), async {
        // A dropped sender means stop, too.
        let _ = stopped.await;
    });
    tokio::pin!(serving);
    let reload = keep_http(tls.as_deref(), hangup);
    let outcome = tokio::select! {
        outcome = &mut serving => match outcome {
            Ok(()) => Err(Failure::unexpected("the HTTP server stopped unexpectedly")),
            Err(error) => Err(Failure::unexpected(format!("the HTTP server failed: {error}"))),
        },
        reason = witness.failed() => Err(Failure::unexpected(format!("the witness stopped itself: {reason}"))
            .hint("every cosignature that was sent is on disk; check the disk before the next start")),
        () = reload => Ok(()),
        () = stop => {
            tracing::info!("stopping: requests in flight are finished first; a second signal stops immediately");
            let again = stop_signal()?;
            let _ = stopping.send(());
            tokio::select! {
                outcome = &mut serving => {
                    outcome.map_err(Failure::caused("the HTTP server failed"))
                }
                () = again => Ok(()),
            }
        }
    };
    if let Err(error) = witness.close().await {
        tracing::warn!(%error, "cannot write the newest tree sizes of the logs");
    }
    outcome
}

fn options(arguments: &Arguments) -> Result<WitnessOptions, Failure> {
    let listed = match &arguments.logs_file {
        Some(path) => read_text(path, limits::WITNESS_LOGS_LENGTH_MAX)?,
        None => String::new(),
    };
    let lines = arguments.logs.iter().map(String::as_str);
    let logs = parse_logs(lines.chain(listed.lines()))
        .map_err(|error| Failure::user(error).hint("`scribe vkey` prints a ledger's key"))?;
    Ok(WitnessOptions {
        key_dir: arguments.key_dir.clone(),
        state_dir: arguments.state_dir.clone(),
        name: arguments.name.clone(),
        logs,
        accept_lost_state: arguments.accept_lost_state,
        world: World::real(),
    })
}

fn refused(error: WitnessStartError) -> Failure {
    let failure = match &error {
        WitnessStartError::Directory(_) => Failure::unexpected(error.to_string()),
        WitnessStartError::Key(KeyError::Io { error: cause, .. }) => {
            Failure::io(error.to_string(), cause)
        }
        _ => Failure::user(error.to_string()),
    };
    failure.maybe_hint(error.hint())
}

fn announce(arguments: &Arguments, witness: &Witness, url: &str) -> Result<(), Failure> {
    let key = witness.verifier_key().to_text();
    let mut logs = String::new();
    for (origin, size) in witness.sizes() {
        logs.push_str(&format!("\n  follows     {origin}, cosigned up to size {size}"));
    }
    say(format_args!(
        "scribe witness {version} is ready

  URL         {url}
  keys        {keys}
  state       {state}{logs}
",
        version = env!("CARGO_PKG_VERSION"),
        keys = arguments.key_dir.display(),
        state = arguments.state_dir.display(),
    ));
    Output::new(arguments.output.output).print(&key, &Started { verifier_key: &key, url })
}
