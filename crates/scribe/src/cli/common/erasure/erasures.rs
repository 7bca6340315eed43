//! What the commands for erasures share: their flags, their requests, and an erasure entry in words.

use std::ffi::OsString;
use std::time::Duration;

use scribe_client::wire::{
    ArchiveOutcome, ErasureAction, ErasureGround, ErasureOutcome, ErasureRequest, ErasureView,
};
use scribe_client::{Client, Error, Keys};

use super::ages::show_age;
use crate::cli::args::{OperatorArgs, key_bytes, read_key};
use crate::cli::common::searching::search::counted;
use crate::cli::output::{Failure, Format, Output, say, show_time};

/// A node counts each value and deletes each key before it responds.
const ORDER_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// After this time, a command says that it waits.
const SILENCE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
pub(crate) struct NodeArgs {
    #[command(flatten)]
    operator: OperatorArgs,
    /// Short for --output json
    #[arg(long)]
    json: bool,
}

impl NodeArgs {
    pub(crate) fn connect(&self) -> Result<Client, Failure> {
        self.operator.connect()
    }

    pub(crate) fn as_flags(&self) -> String {
        self.operator.as_flags()
    }

    /// Completes the commands that the node suggests for a rule. The node does not know how the user has reached it.
    pub(crate) fn complete_hints(&self, mut failure: Failure) -> Failure {
        for command in ["`scribe hold add", "`scribe retention set"] {
            let complete = format!("{command}{}", self.as_flags());
            failure.hints.iter_mut().for_each(|hint| *hint = hint.replace(command, &complete));
        }
        failure
    }

    pub(crate) fn output(&self) -> Output {
        if self.json { Output::new(Format::Json) } else { self.operator.client.output() }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct ReferenceArgs {
    /// Ticket or case number: up to 64 characters (A-Z a-z 0-9 - _ .). It is stored permanently, so do not include names
    #[arg(long, value_name = "TEXT")]
    pub(crate) reference: Option<String>,
}

impl ReferenceArgs {
    pub(crate) fn add_to(&self, mut request: ErasureRequest) -> ErasureRequest {
        request.reference.clone_from(&self.reference);
        request
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct RangeArgs {
    /// The key, as plain text or as `scribe list` prints it
    #[arg(value_name = "KEY", conflicts_with = "prefix")]
    key: Option<OsString>,
    /// All keys that start with this prefix, such as customers/1042/
    #[arg(long, value_name = "TEXT")]
    prefix: Option<OsString>,
}

impl RangeArgs {
    pub(crate) fn keys(&self) -> Result<Keys, Failure> {
        // In permissions, indexes and retention, such a name is a prefix. A hold of one key would hold nothing.
        if self.key.as_ref().is_some_and(|key| key.as_encoded_bytes().ends_with(b"/")) {
            return Err(Failure::user("KEY ends in /, but names only one key").hint(
                "--prefix selects all keys under it; for exactly this key, write it as base64:…",
            ));
        }
        match (&self.key, &self.prefix) {
            (Some(key), _) => Ok(Keys::one(&key_bytes(key, false)?)),
            (None, Some(prefix)) => Ok(Keys::prefix(&read_key(prefix)?)),
            (None, None) => Err(Failure::user("a KEY or --prefix is needed")),
        }
    }
}

/// Refuses the range that an unset variable of a shell makes.
pub(crate) fn expect_start(keys: Keys) -> Result<Keys, Failure> {
    match keys.start.is_empty() {
        true => Err(Failure::user("an empty prefix would erase the whole ledger")
            .hint("name the keys, such as customers/1042/; is a variable of the shell unset?")),
        false => Ok(keys),
    }
}

pub(crate) async fn send(
    client: &Client,
    request: &ErasureRequest,
) -> Result<ErasureOutcome, Failure> {
    let mut sent = std::pin::pin!(client.order_erasure(request).timeout(ORDER_TIMEOUT).send());
    let outcome = match tokio::time::timeout(SILENCE_MAX, &mut sent).await {
        Ok(outcome) => outcome,
        Err(_) => {
            say(
                "waiting for the node, for up to an hour: it counts each value, and deletes each key",
            );
            sent.await
        }
    };
    outcome.map_err(|error| match error {
        // The node knows which erasure is in force, and says so.
        Error::OutcomeUnknown { last, .. }
            if last.problem().is_some_and(|it| it.current_index.is_some()) =>
        {
            Failure::from(*last)
        }
        Error::OutcomeUnknown { last, .. } => Failure::unexpected(format!(
            "the outcome is unknown, the entry may be appended: {last}"
        ))
        .hint("`scribe erasure list` shows it if so"),
        error => error.into(),
    })
}

/// Fails after a request, so that no script takes it for the act. `flags` are those that its confirmation needs.
pub(crate) fn expect_in_force(outcome: &ErasureOutcome, flags: &str) -> Result<(), Failure> {
    match outcome.entries.first().filter(|_| outcome.requested) {
        None => Ok(()),
        Some(index) => Err(Failure::unexpected(format!(
            "the ledger has a guard, so entry {index} is only a request, and has no effect yet"
        ))
        .hint(format!(
            "after the delay: `scribe erasure confirm {index}{flags}`; or `scribe erasure cancel {index}`"
        ))),
    }
}

/// Prints an entry as one line.
pub(crate) fn print(output: Output, view: &ErasureView) -> Result<(), Failure> {
    let (time, state, author) = (show_time(view.timestamp_ms), show_state(view), author(view));
    output
        .print(format_args!("{}\t{time}\t{author}\t{state}\t{}", view.index, in_words(view)), view)
}

pub(crate) fn author(view: &ErasureView) -> String {
    match view.author.as_str() {
        "" => "the ledger".to_owned(),
        author => scribe_proof::readable::line(author),
    }
}

pub(crate) fn show_state(view: &ErasureView) -> String {
    let state = view.state.as_str().replace('_', " ");
    view.closed_by.map_or_else(|| state.clone(), |index| format!("{state} at {index}"))
}

/// Ground and reference in brackets, after a space; nothing without both.
pub(crate) fn show_reason(view: &ErasureView) -> String {
    let ground = view.ground.iter().map(ErasureGround::as_str);
    let parts: Vec<&str> = ground.chain(view.reference.as_deref()).collect();
    if parts.is_empty() { String::new() } else { format!(" ({})", parts.join(", ")) }
}

/// What an entry says.
pub(crate) fn in_words(view: &ErasureView) -> String {
    let keys = view.keys().ok().flatten().unwrap_or_default();
    let (age, below) = (show_age(view.age_ms.unwrap_or(0)), view.below.unwrap_or(0));
    let says = match (&view.action, view.only_index, view.age_ms) {
        (ErasureAction::Erase, Some(index), _) => format!("erase entry {index} of {keys}"),
        (ErasureAction::Erase, None, _) => format!("erase {keys} in the first {below} entries"),
        (ErasureAction::Hold, _, None) => format!("hold {keys}"),
        (ErasureAction::Hold, ..) => format!("hold {keys} while younger than {age}"),
        (ErasureAction::Retain, ..) => format!("erase {keys} after {age}"),
        (ErasureAction::Guard, _, age_ms) => {
            match (age_ms.unwrap_or(0), view.second_author == Some(true)) {
                (0, false) => "no guard".to_owned(),
                (_, false) => format!("guard with a delay of {age}"),
                (_, true) => format!("guard with a delay of {age} and a second author"),
            }
        }
        (ErasureAction::End, ..) => format!("end entry {}", view.ends.unwrap_or(0)),
        (ErasureAction::Done, ..) => format!(
            "the erasures in the first {below} entries are carried out{}",
            match view.in_archive {
                Some(ArchiveOutcome::NoArchive) => "",
                Some(ArchiveOutcome::Replaced) => ", also in the archive",
                _ => ", also in the archive, whose store may keep older versions",
            }
        ),
        (ErasureAction::Allow, ..) => format!("p{} may erase {keys}", view.principal.unwrap_or(0)),
        (other, ..) => format!("{other}, which this version does not know"),
    };
    says + &show_reason(view)
}

/// `14 values of 5 keys, 3 of them current`
pub(crate) fn show_counts(outcome: &ErasureOutcome) -> String {
    let (values, keys) = (counted(outcome.values, "value"), counted(outcome.keys, "key"));
    format!("{values} of {keys}, {} of them current", outcome.current)
}
