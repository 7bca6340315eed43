//! What the commands for erasures share: their flags, their requests, and an erasure entry in words.

use std::ffi::OsString;
use std::time::Duration;

use scribe_client::wire::{
    ERASURE_INDEXES_MAX, ErasureList, ErasureOutcome, ErasureRequest, ErasureView,
};
use scribe_client::{Client, Error, Keys};

use super::ages::show_age;
use crate::cli::args::{OperatorArgs, key_bytes, read_key};
use crate::cli::common::searching::search::counted;
use crate::cli::output::{Failure, Format, Output, say, show_time};
use crate::limits::PAGE_LIMIT_MAX;

/// A node counts each value and deletes each key before it responds.
const ORDER_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// Longest pause between two transactions that count as one command's.
const ORDER_GAP_MAX_MS: u64 = 30_000;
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
        // In rights, indexes and retention, such a name is a prefix. A hold of one key would hold nothing.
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

/// The entries that the caller may see, and why retention has stopped.
pub(crate) async fn entries(
    client: &Client,
    action: Option<&str>,
) -> Result<(Vec<ErasureView>, Option<String>), Error> {
    list_from(client, action, 0).await.map(|list| (list.erasures, list.retention_problem))
}

/// The erase entries or requests that were written in one transaction with this one.
pub(crate) async fn transaction_of(
    client: &Client,
    view: &ErasureView,
) -> Result<Vec<ErasureView>, Error> {
    let from = view.index.saturating_sub(ERASURE_INDEXES_MAX as u64);
    let near = list_from(client, Some("erase"), from).await?.erasures;
    let own = near.chunk_by(are_together).find(|some| some.iter().any(|it| it.index == view.index));
    Ok(own.unwrap_or_default().to_vec())
}

pub(super) fn are_together(one: &ErasureView, next: &ErasureView) -> bool {
    (one.index + 1, one.timestamp_ms) == (next.index, next.timestamp_ms) && are_alike(one, next)
}

fn are_alike(one: &ErasureView, other: &ErasureView) -> bool {
    (&one.author, &one.ground, &one.reference) == (&other.author, &other.ground, &other.reference)
}

/// The erase entries of this one's order. Without a reference, no entry names its command, so this errs towards too many.
pub(crate) async fn order_of(client: &Client, view: &ErasureView) -> Result<Vec<u64>, Error> {
    let (mut all, _) = entries(client, Some("erase")).await?;
    if view.reference.is_some() {
        all.retain(|it| {
            erases(it) && (&it.ground, &it.reference) == (&view.ground, &view.reference)
        });
        return Ok(all.iter().map(|it| it.index).collect());
    }
    all.retain(|it| erases(it) && are_alike(it, view));
    let transactions: Vec<_> = all.chunk_by(are_together).collect();
    let is_of_many =
        !view.author.is_empty() && matches!(view.ground.as_deref(), Some("retention" | "again"));
    let orders = transactions.chunk_by(|one, next| {
        let is_search = one[0].key.is_some() && next[0].only_index.is_some();
        (is_of_many || is_search || one.len() == ERASURE_INDEXES_MAX)
            && next[0].timestamp_ms.saturating_sub(one[0].timestamp_ms) <= ORDER_GAP_MAX_MS
    });
    let mut orders =
        orders.map(|order| order.iter().copied().flatten().map(|it| it.index).collect::<Vec<_>>());
    Ok(orders.find(|order| order.contains(&view.index)).unwrap_or_else(|| vec![view.index]))
}

/// Whether an entry erases values, and is no request.
pub(crate) fn erases(view: &ErasureView) -> bool {
    view.action == "erase" && matches!(view.state.as_str(), "in_force" | "done")
}

/// Whether an entry is about any of these keys.
pub(crate) fn overlaps(view: &ErasureView, keys: &Keys) -> bool {
    view.keys().ok().flatten().is_some_and(|its| its.overlaps(keys))
}

/// All pages from the index `from` on, as one.
pub(crate) async fn list_from(
    client: &Client,
    action: Option<&str>,
    mut from: u64,
) -> Result<ErasureList, Error> {
    let (mut all, mut partial) = (Vec::new(), false);
    loop {
        let request = client.erasures(from).limit(PAGE_LIMIT_MAX as u64);
        let page = action.into_iter().fold(request, |request, name| request.action(name)).send();
        let mut page = page.await?;
        all.append(&mut page.erasures);
        partial |= page.partial;
        match page.next.filter(|next| *next > from) {
            Some(next) => from = next,
            None => {
                (page.erasures, page.partial) = (all, partial);
                return Ok(page);
            }
        }
    }
}

/// Whether a rule holds, or waits for its confirmation.
pub(crate) fn is_open(view: &ErasureView) -> bool {
    matches!(view.state.as_str(), "in_force" | "requested")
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
    let state = view.state.replace('_', " ");
    view.closed_by.map_or_else(|| state.clone(), |index| format!("{state} at {index}"))
}

/// Ground and reference in brackets, after a space; nothing without both.
pub(crate) fn show_reason(view: &ErasureView) -> String {
    let parts: Vec<&str> = view.ground.iter().chain(&view.reference).map(String::as_str).collect();
    if parts.is_empty() { String::new() } else { format!(" ({})", parts.join(", ")) }
}

/// What an entry says.
pub(crate) fn in_words(view: &ErasureView) -> String {
    let keys = view.keys().ok().flatten().unwrap_or_default();
    let (age, below) = (show_age(view.age_ms.unwrap_or(0)), view.below.unwrap_or(0));
    let says = match (view.action.as_str(), view.only_index, view.age_ms) {
        ("erase", Some(index), _) => format!("erase entry {index} of {keys}"),
        ("erase", None, _) => format!("erase {keys} in the first {below} entries"),
        ("hold", _, None) => format!("hold {keys}"),
        ("hold", ..) => format!("hold {keys} while younger than {age}"),
        ("retain", ..) => format!("erase {keys} after {age}"),
        ("guard", _, age_ms) => match (age_ms.unwrap_or(0), view.second_author == Some(true)) {
            (0, false) => "no guard".to_owned(),
            (_, false) => format!("guard with a delay of {age}"),
            (_, true) => format!("guard with a delay of {age} and a second author"),
        },
        ("end", ..) => format!("end entry {}", view.ends.unwrap_or(0)),
        ("done", ..) => format!(
            "the erasures in the first {below} entries are carried out{}",
            match view.in_archive.as_deref() {
                Some("none") => "",
                Some("replaced") => ", also in the archive",
                _ => ", also in the archive, whose store may keep older versions",
            }
        ),
        ("allow", ..) => format!("p{} may erase {keys}", view.principal.unwrap_or(0)),
        (other, ..) => format!("{other}, which this version does not know"),
    };
    says + &show_reason(view)
}

/// `14 values of 5 keys, 3 of them current`
pub(crate) fn show_counts(outcome: &ErasureOutcome) -> String {
    let (values, keys) = (counted(outcome.values, "value"), counted(outcome.keys, "key"));
    format!("{values} of {keys}, {} of them current", outcome.current)
}
