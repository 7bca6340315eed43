//! Import into a running node as one bulk upload.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;

use futures::StreamExt as _;
use indicatif::ProgressBar;
use parking_lot::Mutex;
use scribe_audit::import_files::erased::SkipCounts;
use scribe_audit::import_files::lines::LineReader;
use scribe_audit::import_files::reading::read_line;
use scribe_client::Client;
use scribe_client::wire::bytes::from_members;
use scribe_client::wire::{BulkLine, BulkReply};
use scribe_ship::importing::erased_keys::ErasedKeys;
use scribe_ship::importing::repeat::{Namer, Overtaken};
use serde::Serialize;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use super::super::output::{Failure, Output, say, show_key};
use super::uploader::Uploader;
use super::{Arguments, Input, REPORTED_MAX, say_skipped};

const LINES_AHEAD: usize = 4_096;

#[derive(Default, Serialize)]
pub(super) struct Imported {
    pub(super) lines: u64,
    pub(super) failed: u64,
    /// Lines that an earlier import had appended.
    pub(super) replayed: u64,
    pub(super) last_index: Option<u64>,
    /// Erased entries of an export, which were left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) erased: Option<u64>,
    /// Those of them that the file records as lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lost: Option<u64>,
    /// Those of the failed lines that were not sent, because they may have an erased value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) held_back: Option<u64>,
}

impl Imported {
    pub(super) fn report(&self, output: Output) -> Result<(), Failure> {
        let appended = self.lines - self.failed - self.replayed;
        match self.replayed {
            0 => say(format_args!("{appended} entries appended")),
            replayed => {
                say(format_args!("{appended} entries appended, {replayed} already imported"))
            }
        }
        say_skipped(
            SkipCounts { erased: self.erased.unwrap_or(0), lost: self.lost.unwrap_or(0) },
            "were",
        );
        if output.is_json() {
            output.print("", self)?;
        }
        Ok(())
    }
}

/// The lines that are sent and not answered: each with its number, and whole if the import has a name.
type Sent = Arc<Mutex<VecDeque<(u64, Option<BulkLine<'static>>)>>>;

pub(super) async fn run(
    client: &Uploader,
    input: Input,
    reader: LineReader,
    arguments: &Arguments,
    bar: ProgressBar,
) -> Result<(), Failure> {
    let (name, holds_back) = (arguments.idempotency_key.clone(), arguments.holds_back());
    let (sender, lines) = mpsc::channel(LINES_AHEAD);
    let sent = Sent::default();
    let (is_named, erased) = (name.is_some(), Arc::clone(&reader.erased));
    // A first reading may have counted some.
    erased.take_skipped();
    let (done, reading) = oneshot::channel();
    let read = {
        let (client, sent) = (client.client.clone(), Arc::clone(&sent));
        let runtime = tokio::runtime::Handle::current();
        move || {
            // `read_all` asks the node about the import's name.
            let _entered = runtime.enter();
            done.send(read_all(&client, input, &reader, name, holds_back, &sender, &sent)).is_ok()
        }
    };
    // Not on the blocking pool: after a failed upload, the program must not wait for a quiet pipe.
    std::thread::Builder::new().spawn(read).map_err(Failure::caused("cannot start threads"))?;
    let mut overtaken = Overtaken::default();
    let uploaded = upload(client, lines, &sent, &mut overtaken, &bar, is_named).await;
    bar.finish_and_clear();
    let mut imported = uploaded?;
    let read = reading.await.map_err(Failure::caused("reading stopped"))?;
    append_again(client, overtaken.into_lines(), &mut imported).await?;
    let SkipCounts { erased, lost } = erased.take_skipped();
    [imported.erased, imported.lost] = [erased, lost].map(|count| (count > 0).then_some(count));
    let held_back = read.as_ref().map_or(0, |count| *count);
    imported.lines += held_back;
    imported.failed += held_back;
    imported.held_back = (held_back > 0).then_some(held_back);
    imported.report(client.output)?;
    read?;
    if held_back > 0 {
        return Err(Failure::user(format!(
            "an import must not bring an erased value back, found {held_back} of {} lines that may have one; {} others were refused",
            imported.lines,
            imported.failed - held_back
        ))
        .hint("remove the erased lines from the file; if their values are new, repeat the import with --allow-erased"));
    }
    match imported.failed {
        0 => Ok(()),
        failed => Err(Failure::user(format!("{failed} of {} lines were refused", imported.lines))),
    }
}

async fn append_again(
    client: &Uploader,
    lines: Vec<BulkLine<'static>>,
    imported: &mut Imported,
) -> Result<(), Failure> {
    if lines.is_empty() {
        return Ok(());
    }
    let mut replies = client.bulk(futures::stream::iter(lines)).await?;
    let mut count = 0;
    while let Some(reply) = replies.next().await {
        if let BulkReply::Result(result) = reply? {
            let appended = result.outcome.map_err(scribe_client::Error::Server)?;
            count += u64::from(!appended.replayed);
            imported.last_index = Some(appended.index);
        }
    }
    if count > 0 {
        say(format_args!(
            "{count} keys got a new line above their last one, which was appended again to stay the latest"
        ));
    }
    Ok(())
}

/// Returns the number of lines that were held back.
fn read_all(
    client: &Client,
    mut input: Input,
    reader: &LineReader,
    mut name: Option<String>,
    holds_back: bool,
    sender: &mpsc::Sender<BulkLine<'static>>,
    sent: &Sent,
) -> Result<u64, Failure> {
    let runtime = tokio::runtime::Handle::current();
    let mut erased =
        holds_back.then(|| runtime.block_on(ErasedKeys::recent(client))).transpose()?;
    let (mut line, mut number, mut namer, mut held_back) = (Vec::new(), 1, None, 0);
    while read_line(&mut input, &mut line, number)? {
        let read = reader.read(&line).map_err(|error| {
            let failure = Failure::user(format!("line {number}: {error}"));
            match number {
                1 => failure,
                _ => failure.hint("the lines before it are in; --dry-run checks all lines first"),
            }
        })?;
        if let Some(mut read) = read {
            if let Some(name) = name.take() {
                let new = runtime.block_on(Namer::new(client, name, number, &read))?;
                if new.names_by_number() {
                    say(
                        "version 0.1.0 began this import, so lines are known by their numbers: the file may grow at its end only",
                    );
                }
                namer = Some(new);
            }
            let named =
                namer.as_mut().map(|namer| namer.name(number, &mut read).map(|()| read.clone()));
            let named = named.transpose().map_err(temporary_failed)?;
            if let Some(erased) = &mut erased
                && let Some(key) = key_of_put(&read)
                && runtime.block_on(erased.written_ms(&key))?.is_some()
            {
                held_back += 1;
                say(format_args!(
                    "line {number}: held back: it may be an erased value of `{}`",
                    show_key(&key)
                ));
            } else {
                sent.lock().push_back((number, named));
                if sender.blocking_send(read).is_err() {
                    break;
                }
            }
        }
        number += 1;
    }
    Ok(held_back)
}

/// `None` also for a malformed key, which the node reports.
fn key_of_put<'a>(line: &'a BulkLine<'_>) -> Option<Cow<'a, [u8]>> {
    match (&line.key, &line.key_base64) {
        _ if line.delete => None,
        (Some(key), _) => Some(Cow::Borrowed(key.0.as_bytes())),
        (None, key) => from_members("key", None, Some(&key.as_ref()?.0)).ok().map(Cow::Owned),
    }
}

async fn upload(
    client: &Uploader,
    lines: mpsc::Receiver<BulkLine<'static>>,
    sent: &Sent,
    overtaken: &mut Overtaken,
    bar: &ProgressBar,
    is_named: bool,
) -> Result<Imported, Failure> {
    let mut replies = client.bulk(ReceiverStream::new(lines)).await?;
    let mut imported = Imported::default();
    while let Some(reply) = replies.next().await {
        match reply.map_err(|error| broken_off(error, sent, is_named))? {
            BulkReply::Result(result) => {
                imported.lines += 1;
                let asked = sent.lock().pop_front();
                let (number, named) = asked.unwrap_or((result.line, None));
                match result.outcome {
                    Ok(appended) => {
                        if let Some(line) = named {
                            overtaken.add(line, appended.index).map_err(temporary_failed)?;
                        }
                        imported.replayed += u64::from(appended.replayed);
                        imported.last_index = Some(appended.index);
                    }
                    Err(problem) => {
                        imported.failed += 1;
                        if imported.failed <= REPORTED_MAX {
                            bar.suspend(|| {
                                say(format_args!(
                                    "line {number}: {} ({})",
                                    problem.detail, problem.code
                                ));
                            });
                        }
                    }
                }
                if imported.lines.is_multiple_of(1_024) {
                    bar.set_message(format!("{} entries", imported.lines));
                }
            }
            BulkReply::Done(_) => return Ok(imported),
        }
    }
    Err(Failure::unexpected("the node's answer ended early: which lines are in is unknown"))
}

/// Says which lines have no result, and how to continue.
fn broken_off(error: scribe_client::Error, sent: &Sent, is_named: bool) -> Failure {
    let sent = sent.lock();
    let (Some((first, _)), Some((last, _))) = (sent.front(), sent.back()) else {
        return error.into();
    };
    if matches!(error, scribe_client::Error::Verification(_) | scribe_client::Error::Pin(_)) {
        return Failure::from(error).hint(format!("line {first} and later lines are not verified, but lines {first} to {last} may have been appended"));
    }
    let scribe_client::Error::OutcomeUnknown { last: cause, .. } = error else {
        return Failure::from(error).hint(format!("no line from line {first} on was appended"));
    };
    Failure::unexpected(format!(
        "the outcome is unknown for lines {first} to {last}; earlier lines were answered, later ones not sent: {cause}"
    ))
    .hint(match is_named {
        true => "repeat the import with the same --idempotency-key: no line is appended twice",
        false => "look for these lines in the ledger before you send them again; an import with --idempotency-key can be repeated",
    })
}

fn temporary_failed(error: std::io::Error) -> Failure {
    Failure::unexpected(format!("cannot use a temporary file: {error}")).hint(
        "TMPDIR names a directory with room; repeat the import with the same --idempotency-key",
    )
}
