//! `scribe append` without `--source`: sends pipes as they are, and keeps no position.

use std::io::{self, IsTerminal as _};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use scribe_client::client::Append;
use scribe_client::wire::{MEDIA_JSON, StreamAppended};
use scribe_client::{Error, ErrorCode, VerifyingClient};
use scribe_events::input::InputFormat;
use scribe_events::review::{ContentCounts, seems_json};
use scribe_ship::appending::stoppable::Stop;
use scribe_ship::sources::notice::count_of;
use scribe_ship::sources::remote::{RETRY_PAUSE, may_pass};
use serde::Serialize;

use super::Arguments;
use super::description::describe;
use super::inputs::Inputs;
use super::runs::RunName;
use crate::cli::common::serving::signals::{hangup_signal, stop_signal};
use crate::cli::output::{Failure, ProgressUnit, progress, say, show_key};

/// How long a pipe is read on after a signal. A service that is stopped still logs the requests that it finishes.
const WRITER_GRACE: Duration = Duration::from_secs(30);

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
/// Input that is cut off or no text, a missing permission, a ledger that takes no events for `--retry-for`.
pub(super) async fn run(
    arguments: &Arguments,
    key: &[u8],
    format: InputFormat,
) -> Result<(), Failure> {
    let (stop, output) = (Stop::in_runtime(), arguments.client.output());
    let inputs = Inputs::new(&arguments.files, format, stop.clone())?;
    if arguments.dry_run {
        return inputs.preview(output).await;
    }
    let mut signal = std::pin::pin!(stop_signal()?);
    // A pipe ends with its writer, so a hangup need not end this command.
    let _hangup = hangup_signal()?;
    let client = arguments.client.connect_patiently()?;
    let verifying = arguments.proof.verifying(&client)?;
    let mut name = RunName::new(arguments.idempotency_key.as_deref(), verifying.is_some())?;
    // A wrong address, key or token shows now, and not when a quiet pipe brings its first line.
    let wait = arguments.wait.wait();
    let probe = client.append(key, Vec::<Vec<u8>>::new()).wait(wait);
    let mut retries = Retries {
        limit: arguments.retry_limit(),
        waits_for_token: false,
        bar: ProgressBar::hidden(),
    };
    tokio::select! {
        sent = send(probe, None, &retries) => drop(sent.map_err(failure_at_start)?),
        () = &mut signal => stop.asked.cancel(),
    }
    let bar = progress(None, ProgressUnit::Bytes);
    retries.bar = bar.clone();
    retries.waits_for_token = arguments.client.trust.has_token_file();
    let batches = inputs.into_batches(bar.clone(), name.events_max(), name.is_given())?;
    let (mut summary, confirmed) = (Summary::default(), AtomicU64::new(0));
    let interrupted = async {
        stop.asked.run_until_cancelled(signal).await;
        let mut again = std::pin::pin!(stop_signal()?);
        stop.asked.cancel();
        if !io::stdin().is_terminal() {
            let seconds = WRITER_GRACE.as_secs();
            bar.suspend(|| say(format_args!("stopping: the pipe is read until its writer ends, for at most {seconds} s; a second signal ends that")));
            tokio::select! {
                _ = tokio::time::timeout(WRITER_GRACE, batches.ended()) => {}
                () = &mut again => {
                    stop.signal.cancel();
                    return Ok(());
                }
            }
        }
        stop.signal.cancel();
        let held = batches.stop().await - confirmed.load(Relaxed);
        if held > 0 {
            bar.suspend(|| say(format_args!("stopping: {held} events are read and not yet in the ledger; a second signal discards them")));
            again.await;
        }
        Ok(())
    };
    let mut is_other_input = false;
    let sending = async {
        for number in 1_u64.. {
            let Some(events) = batches.next().await? else { break };
            if number == 1 {
                name.expect_in_time(&client, key, &events[0]).await?;
            }
            let not_utf8 = events.iter().filter(|event| str::from_utf8(event).is_err()).count();
            let count = events.len();
            summary.seems_json |= events.iter().any(|event| seems_json(event));
            let mut append = client.append(key, events).wait(wait);
            if let Some(idempotency_key) = name.of_batch(number) {
                append = append.idempotency_key(idempotency_key);
            }
            name.has_begun = true;
            let appended = send(append, verifying.as_ref(), &retries).await;
            is_other_input = matches!(&appended, Err(error) if error.code() == Some(ErrorCode::IdempotencyMismatch));
            summary.add(&appended.map_err(|error| failure(error, count, &name))?, not_utf8);
            confirmed.store(summary.events, Relaxed);
            bar.set_message(format!("{} events", summary.events));
            if number == 1 {
                name.record(&client, key, summary.first_index).await;
                if let Some(kind) = arguments.kind {
                    describe(&client, kind, key).await;
                }
            }
        }
        Ok(())
    };
    let mut sent: Result<(), Failure> = tokio::select! {
        sent = sending => sent,
        ended = interrupted => ended,
    };
    if stop.asked.is_cancelled() {
        // The same signal may have ended the writer early, so the input is not known to be complete.
        let what = if stop.signal.is_cancelled() {
            "before the end of its input"
        } else {
            "after its input had ended"
        };
        sent = sent.and(Err(Failure::unexpected(format!("a signal stopped the command {what}"))));
    }
    bar.finish_and_clear();
    summary.warn();
    if let Err(mut failure) = sent {
        // The earlier run has appended more than this one can count.
        if is_other_input {
            return Err(failure);
        }
        failure = failure.hint(match batches.stop().await - summary.events {
                0 if summary.events == 0 => "no event was appended".to_owned(),
                0 => "no complete event that was read is missing from the ledger".to_owned(),
                held => format!("the command held {held} events that the ledger has not confirmed; resend any that are missing, with the rest of the input"),
        });
        if summary.events > 0 {
            failure = failure.hint(format!(
                "the first {} events of the input are in the ledger",
                summary.events
            ));
        }
        return Err(failure.maybe_hint(name.how_to_go_on()));
    }
    if verifying.is_some() && summary.events > 0 {
        say("verified: the ledger has what was sent");
    }
    let text = summary.show(key);
    output.print(&text, &summary).map_err(|failure| failure.after(text))
}

/// How long a request is repeated.
struct Retries {
    limit: Duration,
    /// The token is in a file, so a refused one may still be replaced.
    waits_for_token: bool,
    bar: ProgressBar,
}

/// Sends one batch until it is appended. Each attempt has the same idempotency key.
async fn send(
    append: Append<'_>,
    verifying: Option<&VerifyingClient>,
    retries: &Retries,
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
        if !may_pass(&error, retries.waits_for_token)
            || began.elapsed() + RETRY_PAUSE > retries.limit
        {
            return Err(match error {
                Error::Server(_) | Error::Transport(_) if is_unknown => {
                    Error::OutcomeUnknown { idempotency_key: None, last: Box::new(error) }
                }
                error => error,
            });
        }
        is_unknown |= matches!(error, Error::OutcomeUnknown { .. });
        if !std::mem::replace(&mut has_failed, true) {
            retries.bar.suspend(|| {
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

fn failure_at_start(error: Error) -> Failure {
    let failure: Failure = match error {
        Error::OutcomeUnknown { last, .. } => (*last).into(),
        error => error.into(),
    };
    failure.hint("no event was read from the input")
}

fn failure(error: Error, count: usize, name: &RunName) -> Failure {
    match error {
        error if error.code() == Some(ErrorCode::IdempotencyMismatch) => Failure::user(format!(
            "--idempotency-key `{name}` was already used for different events"
        ))
        .hint("append only the new events, under a new name; `scribe get KEY` shows the newest one in the ledger"),
        Error::OutcomeUnknown { last, .. } => {
            let failure = Failure::from(*last).after(format_args!("the outcome of the last {count} events is unknown"));
            failure.maybe_hint(name.of_batch(1).is_none().then(|| "`scribe history KEY` shows what arrived".to_owned()))
        }
        error @ (Error::Verification(_) | Error::Pin(_) | Error::Erased(_)) => Failure::from(error).hint(format!(
            "the last {count} events may have been appended: `scribe history KEY` shows what arrived"
        )),
        error => error.into(),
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
        let Summary { events, not_json, not_utf8, seems_json, split, .. } = *self;
        let contents = ContentCounts { events, not_json, not_utf8, seems_json };
        for warning in contents.warnings() {
            format!("warning: {warning}").lines().for_each(say);
        }
        if split > 0 {
            say(format_args!(
                "warning: {split} events are longer than the node's `value_length_max`; each is stored in pieces"
            ));
        }
    }

    fn show(&self, key: &[u8]) -> String {
        let mut text = format!(
            "{} appended to {}",
            count_of(self.events - self.replayed, "event"),
            show_key(key)
        );
        if self.replayed > 0 {
            text += &format!(", {} already sent", self.replayed);
        }
        match self.first_index.zip(self.last_index) {
            Some((first, last)) if first == last => format!("{text} (index {first})"),
            Some((first, last)) => format!("{text} (index {first} to {last})"),
            None => text,
        }
    }
}
