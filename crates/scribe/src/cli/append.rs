//! `scribe append`: appends the events of files or a pipe to a stream.

mod batches;
pub(super) mod input;
mod stoppable;

use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use scribe_client::client::Append;
use scribe_client::wire::{MEDIA_JSON, StreamAppended};
use scribe_client::{Error, ErrorCode, VerifyingClient};
use scribe_convert::input::{ENCODING_HINT, Encoding};
use serde::Serialize;

use self::batches::{Batches, Sources};
use self::stoppable::Stop;
use super::args::{ClientArgs, KeyArgs, parse_duration};
use super::common::serving::signals::{hangup_signal, stop_signal};
use super::common::verifying::proved::ProofArgs;
use super::common::writes::WaitArgs;
use super::output::{Failure, ProgressUnit, progress, say, show_key};
use crate::http::routes::streams::envelope::{PATH_STEPS_MAX, is_path};
use crate::http::routes::streams::reader::Layout;

/// Leaves room for the number of a batch.
const NAME_LENGTH_MAX: usize = 200;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Append events to a stream: each becomes a new version of one key
///
/// An event is a line of JSON or text, an element of a JSON array, a JSON object of several lines, an item of a
/// Kubernetes EventList, or a record of OTLP logs in JSON. Events are stored in order and byte for byte. Equal events
/// are each a version. Blank lines are skipped. A file may be gzip, zstd or UTF-16, and of any size.
///
/// In JSON lines, each line is one event, also a line that is such a list. `--events-in .` opens these lists.
///
/// Files are checked to their end before the first event is sent. The lines of a pipe are sent as they come. After a
/// broken connection, a lost leader, a full disk or a rate limit, the command sends again, and no event is doubled.
/// It also waits for a ledger that has not started yet. After SIGTERM or Ctrl-C, it sends what it has read from a pipe,
/// and exits with 2. If it must give up, it says how many events it held.
///
/// With --proved, the command verifies that the ledger has each event as it was sent.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: follow a log. A restart of tail repeats or skips lines; a shipper keeps its position
  $ tail -F /var/log/kubernetes/audit.log | scribe append audit/k8s

Example: old logs. If it is interrupted, the same command appends the rest
  $ scribe append audit/k8s audit-*.log.gz --idempotency-key old-logs

Example: files of AWS CloudTrail
  $ scribe append audit/aws *.json.gz --events-in Records

To let a shipper send events itself, see docs/shippers.md."
)]
pub struct Arguments {
    #[command(flatten)]
    key: KeyArgs,
    /// Files to read, in this order; none or `-` is stdin
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Take each line as one event, also if the input begins like one JSON value
    #[arg(long)]
    lines: bool,
    /// Field that holds the list of events in each JSON object, such as Records or hits.hits; other fields are not stored
    #[arg(long, value_name = "FIELD")]
    events_in: Option<String>,
    /// Encoding of a file that is neither UTF-8 nor UTF-16, such as windows-1252; its events are stored as UTF-8
    #[arg(long, value_name = "NAME")]
    encoding: Option<Encoding>,
    /// Name of this run, such as old-logs: if you repeat it with the same name, input and principal within 24 hours, no event is
    /// appended twice. The lines of a pipe then wait until a batch is full
    #[arg(long, value_name = "TEXT")]
    idempotency_key: Option<String>,
    /// Give up when the ledger has taken no event for this long
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    retry_for: Duration,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    proof: ProofArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// What the ledger has of the input so far.
#[derive(Default, Serialize)]
struct Summary {
    events: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    first_index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_index: Option<u64>,
    replayed: u64,
    not_json: u64,
    not_utf8: u64,
    split: u64,
    /// An event begins as a JSON object does, so the input is no log of plain text.
    #[serde(skip)]
    seems_json: bool,
}

/// # Errors
/// Input that is cut off or no text, a missing right, a ledger that takes no events for `--retry-for`.
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let key = arguments.key.bytes()?;
    let name = arguments.idempotency_key.as_deref();
    if let Some(name) = name
        && !((1..=NAME_LENGTH_MAX).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_graphic()))
    {
        return Err(Failure::user(format!(
            "--idempotency-key has 1 to {NAME_LENGTH_MAX} visible ASCII characters, found `{name}`"
        )));
    }
    let events_in = arguments.events_in.clone();
    if let Some(path) = events_in.as_ref().filter(|path| !is_path(path)) {
        let rule = format!("--events-in has 1 to {PATH_STEPS_MAX} names of fields, found `{path}`");
        return Err(Failure::user(rule).hint("name the list, as in --events-in Records"));
    }
    let (layout, stop) =
        (Layout { only_lines: arguments.lines, events_in, is_otlp: false }, Stop::new());
    let sources = Sources::new(&arguments.files, arguments.encoding, layout, stop.clone())?;
    let has_pipe = sources.length().is_none();
    let mut signal = std::pin::pin!(stop_signal()?);
    // A pipe ends with its writer, so a hangup need not end this command.
    let _hangup = has_pipe.then(hangup_signal).transpose()?;
    let client = arguments.client.connect_patiently()?;
    let verifying = arguments.proof.verifying(&client)?;
    // A wrong address, key or token shows now, and not when a quiet pipe brings its first line.
    let wait = arguments.wait.wait();
    let (probe, no_bar) =
        (client.append(&key, Vec::<Vec<u8>>::new()).wait(wait), ProgressBar::hidden());
    tokio::select! {
        sent = send(probe, None, arguments.retry_for, &no_bar) => drop(sent.map_err(failure_at_start)?),
        () = &mut signal => stop.signal.cancel(),
    }
    let bar = progress(sources.length(), ProgressUnit::Bytes);
    let batches = Batches::start(sources, bar.clone(), name.is_some(), verifying.is_some())?;
    let (mut summary, confirmed) = (Summary::default(), AtomicU64::new(0));
    let interrupted = async {
        stop.signal.run_until_cancelled(signal).await;
        let again = stop_signal()?;
        stop.signal.cancel();
        let held = batches.stop().await - confirmed.load(Relaxed);
        if held > 0 {
            bar.suspend(|| say(format_args!("stopping: {held} events are read and not yet in the ledger; a second signal gives them up")));
            again.await;
        }
        Ok(())
    };
    let mut is_other_input = false;
    let sending = async {
        for number in 1_u64.. {
            let Some(events) = batches.next().await? else { break };
            let not_utf8 = events.iter().filter(|event| str::from_utf8(event).is_err()).count();
            let count = events.len();
            summary.seems_json |=
                events.iter().any(|event| matches!(event.trim_ascii_start(), [b'{' | 0x1e, ..]));
            let mut append = client.append(&key, events).wait(wait);
            if let Some(name) = name {
                append = append.idempotency_key(format!("{name}/{number}"));
            }
            let appended = send(append, verifying.as_ref(), arguments.retry_for, &bar).await;
            is_other_input = matches!(&appended, Err(error) if error.code() == Some(ErrorCode::IdempotencyMismatch));
            summary.add(&appended.map_err(|error| failure(error, count, name))?, not_utf8);
            confirmed.store(summary.events, Relaxed);
            bar.set_message(format!("{} events", summary.events));
        }
        Ok(())
    };
    let mut sent: Result<(), Failure> = tokio::select! {
        sent = sending => sent,
        ended = interrupted => ended,
    };
    if stop.signal.is_cancelled() {
        sent = sent.and(Err(Failure::unexpected(
            "a signal stopped the command before the end of its input",
        )));
    }
    bar.finish_and_clear();
    summary.warn();
    if let Err(mut failure) = sent {
        // The earlier run has appended more than this one can count.
        if is_other_input {
            return Err(failure);
        }
        if has_pipe {
            failure = failure.hint(match batches.stop().await - summary.events {
                0 => "the command held no whole event that the ledger lacks".to_owned(),
                held => format!("the command held {held} events that the ledger has not confirmed; send those again that it lacks, with the rest of the input"),
            });
        }
        return Err(match summary.events {
            0 => failure,
            done => failure.hint(format!("the first {done} events of the input are in the ledger")),
        });
    }
    if verifying.is_some() && summary.events > 0 {
        say("verified: the ledger has what was sent");
    }
    let text = summary.show(&key);
    arguments.client.output().print(&text, &summary).map_err(|failure| failure.after(text))
}

/// Sends one batch until it is appended. Each attempt has the same idempotency key.
async fn send(
    append: Append<'_>,
    verifying: Option<&VerifyingClient>,
    patience: Duration,
    bar: &ProgressBar,
) -> Result<StreamAppended, Error> {
    let (began, mut has_failed, mut is_unknown) = (Instant::now(), false, false);
    loop {
        let sent = match verifying {
            None => append.clone().send().await,
            Some(verifying) => send_verified(append.clone(), verifying).await,
        };
        let error = match sent {
            Ok(appended) => return Ok(appended),
            Err(error) => error,
        };
        if !may_pass(&error) || began.elapsed() + RETRY_PAUSE > patience {
            return Err(match error {
                Error::Server(_) | Error::Transport(_) if is_unknown => {
                    Error::OutcomeUnknown { idempotency_key: None, last: Box::new(error) }
                }
                error => error,
            });
        }
        is_unknown |= matches!(error, Error::OutcomeUnknown { .. });
        if !std::mem::replace(&mut has_failed, true) {
            bar.suspend(|| {
                say(format_args!("warning: {error}; trying again until --retry-for ends"))
            });
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn send_verified(
    append: Append<'_>,
    verifying: &VerifyingClient,
) -> Result<StreamAppended, Error> {
    let mut appended = StreamAppended::default();
    for written in verifying.append_verified(append).await? {
        appended.extend(written.index().get(), written.index().get());
        appended.events += 1;
        appended.replayed += u64::from(written.replayed);
        appended.not_json += u64::from(written.metadata.content_type != MEDIA_JSON);
    }
    Ok(appended)
}

fn may_pass(error: &Error) -> bool {
    match error {
        Error::OutcomeUnknown { last, .. } => may_pass(last),
        Error::Verification(why) => why.missing_cosignature().is_some(),
        _ => error.is_retryable() || error.code() == Some(ErrorCode::DiskFull),
    }
}

fn failure_at_start(error: Error) -> Failure {
    let failure = match error {
        error if error.code() == Some(ErrorCode::NoSuchPath) => {
            Failure::from(error).hint("a node of an earlier version has no streams")
        }
        Error::OutcomeUnknown { last, .. } => (*last).into(),
        error => error.into(),
    };
    failure.hint("no event was read from the input")
}

fn failure(error: Error, count: usize, name: Option<&str>) -> Failure {
    match (error, name) {
        (error, Some(name)) if error.code() == Some(ErrorCode::IdempotencyMismatch) => {
            Failure::user(format!(
                "--idempotency-key names one input, found that `{name}` was used for other events"
            ))
            .hint("append only the new events, under a new name; `scribe get KEY` shows the newest one in the ledger")
        }
        (Error::OutcomeUnknown { last, .. }, _) => {
            let failure = Failure::from(*last)
                .after(format_args!("the outcome of the last {count} events is unknown"));
            failure.hint(match name {
                Some(_) => "run the same command again: it appends only what is missing",
                None => "`scribe history KEY` shows what arrived; a run with --idempotency-key can be repeated",
            })
        }
        (error @ (Error::Verification(_) | Error::Pin(_) | Error::Erased(_)), _) => Failure::from(error).hint(format!(
            "the last {count} events may have been appended: `scribe history KEY` shows what arrived"
        )),
        (error, _) => error.into(),
    }
}

impl Summary {
    fn add(&mut self, appended: &StreamAppended, not_utf8: usize) {
        self.events += appended.events;
        self.first_index = self.first_index.or(appended.first_index);
        self.last_index = appended.last_index.or(self.last_index);
        self.replayed += appended.replayed;
        self.not_json += appended.not_json;
        self.not_utf8 += not_utf8 as u64;
        self.split += appended.split;
    }

    fn warn(&self) {
        let Summary { events, not_json, not_utf8, split, .. } = self;
        if *not_json > 0 && (not_json < events || self.seems_json) {
            say(format_args!(
                "warning: {not_json} of {events} events are no JSON; they are stored as they are, and have no fields"
            ));
        }
        if *not_utf8 > 0 {
            say(format_args!("warning: {not_utf8} events are not UTF-8; their bytes are stored"));
            say(format_args!("hint: {}", ENCODING_HINT.split(';').next().unwrap_or_default()));
        }
        if *split > 0 {
            say(format_args!(
                "warning: {split} events are longer than the node's `value_length_max`; each is stored in pieces"
            ));
        }
    }

    fn show(&self, key: &[u8]) -> String {
        let new = self.events - self.replayed;
        let plural = if new == 1 { "" } else { "s" };
        let mut text = format!("{new} event{plural} appended to {}", show_key(key));
        if self.replayed > 0 {
            text += &format!(", {} were in already", self.replayed);
        }
        match self.first_index.zip(self.last_index) {
            Some((first, last)) if first == last => format!("{text} (index {first})"),
            Some((first, last)) => format!("{text} (index {first} to {last})"),
            None => text,
        }
    }
}
