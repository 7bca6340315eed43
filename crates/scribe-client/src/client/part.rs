//! One part of a verified upload. Each line has an idempotency key, so the client sends lines until each has a result.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};

use reqwest::Method;

use super::{Call, Client};
use crate::code::ErrorCode;
use crate::error::{Error, TransportError};
use crate::retry::{Effect, Failure, Safety};
use crate::wire::{Appended, BulkReply, MEDIA_NDJSON, Problem};

/// A line of an upload, and what the node said about it.
#[derive(Default)]
pub(crate) struct Line {
    pub key: Vec<u8>,
    /// JSON and a line feed.
    pub text: Vec<u8>,
    pub outcome: Option<Result<Appended, Box<Problem>>>,
    /// A refusal that another attempt may overcome.
    refusal: Option<Box<Problem>>,
    /// An attempt may have appended the line.
    is_unknown: bool,
    /// How often the line was sent.
    pub attempts: u32,
}

impl Line {
    pub(crate) fn new(key: Vec<u8>, text: Vec<u8>) -> Line {
        Line { key, text, ..Line::default() }
    }

    fn give_up(&mut self) {
        let unknown = || Problem::new(ErrorCode::UnknownOutcome, "the line may have been appended");
        let refusal = self.refusal.take().filter(|_| !self.is_unknown);
        self.outcome = Some(Err(refusal.unwrap_or_else(|| Box::new(unknown()))));
    }
}

impl Client {
    /// Gives each line an outcome. After an error, only lines at the end have none.
    pub(crate) async fn upload_part(&self, lines: &mut [Line]) -> Result<(), Error> {
        let mut call = Call::new(Method::POST, "/v1/entries");
        call.header("content-type", MEDIA_NDJSON)?;
        let shared = Mutex::new(&mut *lines);
        let locked = || shared.lock().unwrap_or_else(PoisonError::into_inner);
        let attempt = || async {
            let body: Vec<u8> = open(&mut locked()).flat_map(|line| &line.text).copied().collect();
            if body.is_empty() {
                return Ok(());
            }
            open(&mut locked()).for_each(|line| line.attempts += 1);
            let server = self.inner.current.load(Relaxed);
            match self.attempt(&Call { body: Some(body.into()), ..call.clone() }).await {
                Ok(answer) => read_results(&mut locked(), &answer.body)
                    .map_err(|failure| self.leave_server(server, failure)),
                Err(failure) => {
                    let is_unknown = failure.effect == Effect::Unknown;
                    open(&mut locked()).for_each(|line| line.is_unknown |= is_unknown);
                    Err(failure)
                }
            }
        };
        // Any key makes a repetition safe here: each line has its own.
        let sent = self.repeat(&call, Safety::Write(Some("")), attempt).await;
        let answered = lines.iter().rposition(|line| line.outcome.is_some()).unwrap_or(0);
        open(&mut lines[..answered]).for_each(Line::give_up);
        sent.map_err(|error| match error {
            Error::OutcomeUnknown { last, .. } => {
                Error::OutcomeUnknown { idempotency_key: None, last }
            }
            error => error,
        })
    }
}

fn open(lines: &mut [Line]) -> impl Iterator<Item = &mut Line> {
    lines.iter_mut().filter(|line| line.outcome.is_none())
}

/// Fails if a line is still open afterwards.
fn read_results(lines: &mut [Line], body: &[u8]) -> Result<(), Failure> {
    let results = body.split(|byte| *byte == b'\n');
    let mut results = results.map_while(|text| match serde_json::from_slice(text) {
        Ok(BulkReply::Result(result)) => Some(result),
        _ => None,
    });
    let (mut again, mut ending) = (None, None);
    for (number, line) in (1..).zip(open(lines)) {
        let problem = match results.next().filter(|result| result.line == number) {
            Some(result) if result.outcome.is_ok() => {
                line.outcome = Some(result.outcome);
                continue;
            }
            result => result.and_then(|result| result.outcome.err()),
        };
        let Some(problem) = problem else {
            // The node takes no line after one that ends the upload.
            line.is_unknown |= ending.is_none();
            continue;
        };
        let failure = Failure::refused((*problem).clone(), None);
        let ends_upload = problem.error_code().is_some_and(ErrorCode::ends_upload);
        line.is_unknown = (line.is_unknown || failure.effect != Effect::None) && !failure.for_good;
        line.refusal = Some(problem);
        if ends_upload {
            ending.get_or_insert(failure);
        } else if failure.retryable {
            again.get_or_insert(failure);
        } else {
            line.give_up();
        }
    }
    // Sent again, a refused line would replace a later version of its key. So the refusal stands.
    let mut later = BTreeSet::new();
    for line in lines.iter_mut().rev() {
        match line.outcome {
            Some(Ok(_)) => drop(later.insert(line.key.clone())),
            None if line.refusal.is_some() && later.contains(&line.key) => line.give_up(),
            _ => (),
        }
    }
    if open(lines).next().is_none() {
        return Ok(());
    }
    let cut = || TransportError::Broken("the answer has no result for some lines".to_owned());
    let mut failure = ending.or(again).unwrap_or_else(|| Failure::transport(cut()));
    if open(lines).any(|line| line.is_unknown) {
        failure.effect = Effect::Unknown;
    }
    Err(failure)
}
