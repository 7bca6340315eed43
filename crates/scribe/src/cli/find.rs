//! `scribe find`: the versions whose field has a text.

use scribe_client::wire::FindPage;
use scribe_client::{Client, VerifyingClient};
use scribe_proof::Search;
use serde::Serialize;

use super::args::ClientArgs;
use super::common::proved::{ProofArgs, ProvedEntry};
use super::common::search::{
    Condition, Waiting, as_of, counted, open_period, parse_condition, parse_moment, search_of,
    statement,
};
use super::output::{Failure, Output, say, show_key, show_time};
use crate::limits::PAGE_LIMIT_MAX;

/// Find the JSON values whose field has a text
///
/// The field needs an index: see `scribe index add`. Each line has the event's time, the entry's index, its key and its
/// value, with tabs between them, oldest first. With --output json, each line is a JSON object, with the author.
///
/// Without --all, only the current version of each key counts. Each event of a stream is a version of one key, so a
/// search in a stream needs --all.
///
/// With --proved, the command verifies each result, and that none is missing. `scribe prove --where` writes that proof
/// to a file, for an auditor.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: all that a user did in March
  $ scribe find audit/k8s user.username=u-1042 --all --from 2026-03-01 --until 2026-04-01

Example: the cars that a person has now, proved complete
  $ scribe find registrations/ owners.primary=17 --proved --vkey \"$VKEY\"")]
pub struct Arguments {
    /// The prefix of the index
    #[arg(value_name = "PREFIX")]
    prefix: String,
    /// The field of the index, and the text that it must have; 17 finds the number and the string
    #[arg(value_name = "FIELD=VALUE", value_parser = parse_condition)]
    condition: Condition,
    /// Find every version that ever matched, not only current ones
    #[arg(long)]
    all: bool,
    /// Only events from this day (UTC) or time on, such as 2026-03-01 or 2026-03-01T09:00:00+01:00
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    from: Option<u64>,
    /// Only events before this day or time
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    until: Option<u64>,
    /// Print at most this many results [default: all]
    #[arg(long, value_name = "N", conflicts_with = "proved", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// With --proved: verify each result, but not that none is missing
    #[arg(long, requires = "proved")]
    included: bool,
    #[command(flatten)]
    proof: ProofArgs,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
struct ProvedMatch {
    #[serde(flatten)]
    entry: ProvedEntry,
    event_ms: u64,
}

/// # Errors
/// No index (exit 1), a node that cannot be reached, or a proof that fails (exit 3).
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let search =
        search_of(&arguments.prefix, &arguments.condition, arguments.from, arguments.until)?;
    let client = arguments.client.connect()?;
    match arguments.proof.verifying(&client)? {
        Some(verifying) => proved(&verifying, &arguments, &search).await,
        None => pages(&client, &arguments, &search).await,
    }
}

fn print(
    output: Output,
    event_ms: u64,
    index: u64,
    [key, value]: [&[u8]; 2],
    json: &impl Serialize,
) -> Result<(), Failure> {
    // A result is JSON, which has these only between its parts.
    let value = String::from_utf8_lossy(value).replace(['\n', '\r', '\t'], " ");
    output.print(
        format_args!("{}\t{index}\t{}\t{}", show_time(event_ms), show_key(key), value.trim()),
        json,
    )
}

async fn pages(client: &Client, arguments: &Arguments, search: &Search) -> Result<(), Failure> {
    let (most, mut printed) = (arguments.limit.unwrap_or(u64::MAX), 0);
    let mut request = client.find(search).all(arguments.all).limit(most.min(PAGE_LIMIT_MAX as u64));
    let mut waiting = Waiting::default();
    loop {
        let mut page = match request.send().await {
            Ok(page) => page,
            Err(error) => {
                waiting.unless_building(client, search, error).await?;
                continue;
            }
        };
        for found in &page.entries {
            if printed == most {
                say("there are more results: leave --limit out to print all");
                return Ok(());
            }
            let bytes =
                found.entry.key_bytes().and_then(|key| Ok((key, found.entry.value_bytes()?)));
            let (key, value) = bytes
                .map_err(|error| Failure::unexpected(format!("unexpected answer: {error}")))?;
            print(
                arguments.client.output(),
                found.event_ms,
                found.entry.index,
                [&key, &value],
                found,
            )?;
            printed += 1;
        }
        request = match page.next.take() {
            Some(next) => request.cursor(next),
            None => break say(summary(&page, printed, arguments)),
        };
    }
    Ok(())
}

fn summary(page: &FindPage, printed: u64, arguments: &Arguments) -> String {
    let mut text = counted(printed, "result");
    if !arguments.all && page.matches > printed {
        text +=
            &format!("; --all also finds {}", counted(page.matches - printed, "earlier version"));
    }
    if page.unreadable + page.erased > 0 {
        let (unreadable, field) = (counted(page.unreadable, "version"), &arguments.condition.field);
        text += &format!(
            "; not searched: {unreadable} without a readable {field}, {} erased",
            page.erased
        );
    }
    text
}

async fn proved(
    verifying: &VerifyingClient,
    arguments: &Arguments,
    search: &Search,
) -> Result<(), Failure> {
    let request = verifying.find(search.clone()).all(arguments.all);
    let request = if arguments.included { request } else { request.complete() };
    let mut waiting = Waiting::default();
    let found = loop {
        match request.send().await {
            Ok(found) => break found,
            Err(error) => waiting.unless_building(verifying.client(), search, error).await?,
        }
    };
    for result in &found.results {
        let (version, event_ms) = (&result.version, result.event_ms);
        let json = ProvedMatch { entry: ProvedEntry::with_value(version), event_ms };
        print(
            arguments.client.output(),
            event_ms,
            version.index().get(),
            [&version.key, &version.value],
            &json,
        )?;
    }
    match &found.proved {
        Some(proved) => {
            say(format_args!("proved {}\n{}", as_of(proved), statement(proved)));
            open_period(proved).into_iter().for_each(say);
        }
        None => say(format_args!(
            "{}, each in the ledger; that none is missing is the node's word",
            counted(found.results.len() as u64, "result")
        )),
    }
    Ok(())
}
