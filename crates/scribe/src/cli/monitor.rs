//! `scribe monitor`: follows a ledger and raises an alarm.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use scribe_client::{FilePin, MemoryPin, PinStore, RetryPolicy};

use super::args::{OutputArgs, TrustArgs, parse_duration};
use super::common::verifying::trust::trusted_policy;
use super::output::{Failure, Output, no_json, say};
use crate::observers::monitor::{Event, Kind, Monitor, MonitorError, MonitorOptions, Severity};

/// How long a failed request is retried within one round.
const ROUND_DEADLINE: Duration = Duration::from_secs(5);
/// How long the monitor waits for the command of `--exec`.
const EXEC_TIMEOUT: Duration = Duration::from_secs(30);

/// Follow a ledger and raise an alert if it is rewritten or forked
///
/// In each round, the monitor fetches the newest checkpoint from every node or static copy, verifies it with --vkey or
/// --policy, and requires proof that it is consistent with the checkpoints accepted earlier. It raises an alert if a
/// signature is invalid, the policy is not satisfied, a checkpoint is smaller than before, or two checkpoints
/// contradict each other. Such a fork is saved to `fork-<size>.txt`, and the monitor exits with code 3. With --entries,
/// it also raises an alert if the entries do not match the root hash, or if a state entry is false. That entry is saved
/// to `state-<index>.txt`; proofs that rely on it may hide a newer version.
///
/// A monitor sees only what these nodes show it. To detect a checkpoint that was shown only to other clients, use
/// witnesses or compare the state files of several monitors.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: monitor three nodes, and send mail for each alert
  $ scribe monitor https://a.example https://b.example https://c.example --policy policy.txt \\
      --state ledger.checkpoint --exec 'mail -s \"ledger: $SCRIBE_ALERT\" ops@example.com'

Example: a single round, for a timer
  $ scribe monitor http://127.0.0.1:8001 --vkey ledger.vkey --state ledger.checkpoint --once")]
pub(crate) struct Arguments {
    /// URLs of the ledger's nodes, or of static copies
    #[arg(value_name = "URL", required = true)]
    urls: Vec<String>,
    /// Public key of the ledger, as text or as a file
    #[arg(long, value_name = "VKEY", conflicts_with = "policy")]
    vkey: Option<String>,
    /// Trust policy file that lists the required signers (c2sp.org/tlog-policy)
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// File that stores the largest accepted checkpoint across restarts; evidence is saved in the same directory
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// Time to wait between rounds
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_duration)]
    interval: Duration,
    /// Run a single round, and exit with code 3 if it raised an alert
    #[arg(long)]
    once: bool,
    /// Continue after a fork
    #[arg(long, conflicts_with = "once")]
    keep_going: bool,
    /// Also check every new entry: its value, the root hash over all entries, and any state entries. Warn about each
    /// erasure, erasure request, hold and guard
    #[arg(long)]
    entries: bool,
    /// Warn when entries wait longer than this for a checkpoint
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse_duration)]
    stale_after: Duration,
    /// Shell command to run for each alert or warning, with the message in SCRIBE_ALERT and details in SCRIBE_ALERT_JSON
    #[arg(long, value_name = "CMD")]
    exec: Option<String>,
    #[command(flatten)]
    trust: TrustArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// # Errors
/// An alert with --once, a fork (exit 3), or a state file that cannot be read or written.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let output = Output::new(arguments.output.output);
    let policy = trusted_policy(arguments.vkey.as_deref(), arguments.policy.as_deref())?;
    if policy.is_none() {
        say(
            "note: no --vkey or --policy: checkpoints are only compared with each other, anybody could have signed them",
        );
    }
    let retry = RetryPolicy { deadline: ROUND_DEADLINE, ..RetryPolicy::default() };
    let clients = arguments
        .urls
        .iter()
        .map(|url| arguments.trust.client_of_several(url, &[], Some(retry)))
        .collect::<Result<_, Failure>>()?;
    let store: Box<dyn PinStore> = match &arguments.state {
        Some(path) if crate::world::files::is_stream(path) => {
            let rule =
                format!("--state must be a file, found the pipe or device `{}`", path.display());
            return Err(Failure::user(rule)
                .hint("without --state, the monitor keeps its checkpoint in memory"));
        }
        Some(path) => Box::new(FilePin::new(path)),
        None => Box::new(MemoryPin::default()),
    };
    let options = MonitorOptions {
        clients,
        policy,
        evidence_dir: evidence_dir(arguments.state.as_deref()),
        entries: arguments.entries,
        stale_after: arguments.stale_after,
    };
    let mut monitor = Monitor::new(options, store).map_err(failure)?;
    // An alert that still holds is printed once. A warning must not hide a later alert of the same kind.
    let mut known: Vec<(Kind, Severity, String)> = Vec::new();
    loop {
        let events = monitor.round().await.map_err(failure)?;
        let (mut now, mut is_delivered) = (Vec::new(), true);
        for event in &events {
            let about = (event.kind, event.severity, event.node.clone());
            let is_news = event.severity == Severity::Info || event.kind == Kind::Erasure;
            let is_new = is_news || !known.contains(&about);
            now.push(about);
            if is_new {
                is_delivered &= tell(event, output, arguments.exec.as_deref()).await?;
            }
        }
        known = now;
        let alerts = |kind: Option<Kind>| {
            let mut events = events.iter();
            events.any(|event| {
                event.severity == Severity::Alert && kind.is_none_or(|kind| kind == event.kind)
            })
        };
        if alerts(Some(Kind::Fork)) && !arguments.keep_going {
            return Err(Failure::verification("the ledger forked, or was rewritten")
                .hint("keep the evidence, and show it to other users of this ledger"));
        }
        if arguments.once {
            return match alerts(None) {
                true => Err(Failure::verification("something does not hold, see above")),
                false if !is_delivered => Err(Failure::unexpected(
                    "--exec has failed for a warning above",
                )
                .hint(
                    "pass it on yourself: the next round does not repeat the warning of an erasure",
                )),
                false => once(&monitor, &events),
            };
        }
        tokio::time::sleep(arguments.interval).await;
    }
}

/// `--once` succeeds only if every node was reached and its checkpoint proved.
fn once(monitor: &Monitor, events: &[Event]) -> Result<(), Failure> {
    if let Some(event) = events.iter().find(|event| event.kind == Kind::NewerVersion) {
        return Err(Failure::needs_newer(&event.message));
    }
    let unchecked =
        |event: &Event| matches!(event.kind, Kind::Unreachable | Kind::Unproved | Kind::WrongProof);
    match monitor.accepted() {
        Some(_) if !events.iter().any(unchecked) => Ok(()),
        _ => Err(Failure::unexpected("not every node could be asked, or proved its checkpoint")),
    }
}

fn evidence_dir(state: Option<&Path>) -> PathBuf {
    match state.and_then(Path::parent) {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        _ => PathBuf::from("."),
    }
}

/// Prints an event, and runs the command of `--exec`. Returns `false` if that has failed.
async fn tell(event: &Event, output: Output, exec: Option<&str>) -> Result<bool, Failure> {
    // Without a reader of stdout, the monitor still runs --exec, keeps evidence and ends with exit 3.
    if let Err(failure) = output.print(event, event) {
        failure.report();
    }
    let Some(command) = exec.filter(|_| event.severity != Severity::Info) else {
        return Ok(true);
    };
    let json = serde_json::to_string(event).map_err(no_json)?;
    let mut command_line = Command::new("sh");
    command_line
        .args(["-c", command])
        .env("SCRIBE_ALERT", event.to_string())
        .env("SCRIBE_ALERT_JSON", json);
    // A command that fails or hangs must not stop the monitor. It is not killed: it may still deliver the alert.
    let (sender, ended) = tokio::sync::oneshot::channel();
    // Not on the blocking pool, for which the program would wait at its end.
    let started =
        std::thread::Builder::new().spawn(move || sender.send(command_line.status()).is_ok());
    let ended = async {
        started?;
        ended.await.map_err(std::io::Error::other)?
    };
    let outcome = tokio::time::timeout(EXEC_TIMEOUT, ended).await;
    match &outcome {
        Ok(Ok(status)) if status.success() => return Ok(true),
        Ok(Ok(status)) => say(format_args!("the command of --exec ended with {status}")),
        Ok(Err(error)) => say(format_args!("cannot run the command of --exec: {error}")),
        Err(_) => say(format_args!(
            "the command of --exec still runs after {} s; the monitor continues",
            EXEC_TIMEOUT.as_secs()
        )),
    }
    Ok(outcome.is_err())
}

fn failure(error: MonitorError) -> Failure {
    match error {
        MonitorError::Remembered(_) => Failure::user(error.to_string())
            .hint("--state names the file; if it is of another ledger, take another one"),
        MonitorError::Evidence { .. } => Failure::verification(error.to_string()),
        MonitorError::State(_) => Failure::unexpected(error.to_string()),
    }
}
