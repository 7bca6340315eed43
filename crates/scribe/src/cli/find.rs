//! `scribe find`: the versions whose field has a text.

use scribe_client::client::Find;
use scribe_client::wire::{FoundEntry, Unsearched};
use scribe_client::{Client, VerifyingClient};
use scribe_proof::Search;
use scribe_proof::field::FieldPath;
use scribe_proof::summary::Summary;
use serde::Serialize;
use serde_json::value::RawValue;

use super::args::ClientArgs;
use super::common::searching::advice::{Effort, Untimed, advise};
use super::common::searching::in_order::{Happened, InOrder};
use super::common::searching::search::{
    Condition, Waiting, as_of, counted, key_and_value, parse_condition, parse_moment, search_of,
    value_on_one_line,
};
use super::common::searching::summary::{details, open_period, statement};
use super::common::verifying::proved::{ProofArgs, ProvedEntry};
use super::output::{Failure, Output, no_json, say, show_key, show_time};
use crate::limits::PAGE_LIMIT_MAX;

/// Look up an exact field value in a field index (`query` needs no index)
///
/// The field must be indexed; see `scribe index add`. Results are printed oldest first, as tab-separated columns: event
/// time, index, key and value. Results with the same time appear in ledger order. With --output json, each line is a JSON
/// object that also includes the author. A summary on stderr reports what was not searched and which timestamp was used.
///
/// To search with several conditions, a pattern or an unindexed field, use `scribe query`.
///
/// By default, only the current version of each key is searched. To search a stream, pass --all, because its events are
/// versions of a single key.
///
/// With --proved, the command verifies each result and that none is missing. To save that proof to a file for an
/// auditor, use `scribe prove --where`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: find everything that a user did in March
  $ scribe find audit/k8s user.username=u-1042 --all --from 2026-03-01 --until 2026-04-01

Example: find the cars that a person currently owns, and verify that none is missing
  $ scribe find registrations/ owners.primary=17 --vkey ledger.vkey")]
pub(crate) struct Arguments {
    /// The prefix of the index
    #[arg(value_name = "PREFIX")]
    prefix: String,
    /// The indexed field and the value to find; 17 matches both the number and the string
    #[arg(value_name = "FIELD=VALUE", value_parser = parse_condition)]
    condition: Condition,
    /// Find every version that ever matched, not only current ones
    #[arg(long)]
    all: bool,
    /// Only events at or after this date (UTC) or time, such as 2026-03-01 or 2026-03-01T09:00:00+01:00
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    from: Option<u64>,
    /// Only events before this date or time
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    until: Option<u64>,
    /// Print at most this many results [default: all]
    #[arg(long, value_name = "N", conflicts_with = "verified", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Instead of the results, list the versions that were not searched. A fifth column gives the reason: unreadable,
    /// erased, lost, or untimed (a match that has no readable timestamp and was appended outside the time range)
    #[arg(long, conflicts_with = "verified")]
    unsearched: bool,
    /// With --proved, verify each result, but not that the results are complete
    #[arg(long, requires = "verified")]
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

#[derive(Serialize)]
struct Listed<'a> {
    #[serde(flatten)]
    found: &'a FoundEntry,
    #[serde(skip_serializing_if = "Option::is_none")]
    unsearched: Option<&'a str>,
}

/// # Errors
/// No index (exit 1), a node that cannot be reached, or a proof that fails (exit 3).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let search =
        search_of(&arguments.prefix, &arguments.condition, arguments.from, arguments.until)?;
    let client = arguments.client.connect()?;
    match arguments.proof.verifying(&client)? {
        Some(verifying) => proved(&verifying, &arguments, &search).await,
        None if arguments.unsearched => unsearched(&client, &arguments, &search).await,
        None => pages(&client, &arguments, &search).await,
    }
}

fn line(event_ms: u64, index: u64, key: &[u8], value: &[u8]) -> String {
    format!("{}\t{index}\t{}\t{}", show_time(event_ms), show_key(key), value_on_one_line(value))
}

/// Prints entries in the order in which they happened, up to `--limit`.
struct Printer {
    output: Output,
    waiting: InOrder,
    most: u64,
    taken: u64,
    printed: u64,
}

impl Printer {
    fn new(arguments: &Arguments) -> Printer {
        let (output, most) = (arguments.client.output(), arguments.limit.unwrap_or(u64::MAX));
        Printer { output, waiting: InOrder::new(), most, taken: 0, printed: 0 }
    }

    fn take(&mut self, listed: &Listed<'_>, finer_ns: u64) -> Result<(), Failure> {
        let (event_ms, index) = (listed.found.event_ms, listed.found.entry.index);
        let text = if self.output.is_json() {
            serde_json::to_string(listed).map_err(no_json)?
        } else {
            let (key, value) = key_and_value(listed.found)?;
            let why = listed.unsearched.map(|why| format!("\t{why}")).unwrap_or_default();
            line(event_ms, index, &key, &value) + &why
        };
        self.taken += 1;
        let print = Printer::print(self.output, self.most, &mut self.printed);
        self.waiting.push(Happened { event_ms, finer_ns, index }, text.as_bytes(), print)
    }

    fn flush(&mut self) -> Result<(), Failure> {
        self.waiting.flush(Printer::print(self.output, self.most, &mut self.printed))
    }

    fn print(
        output: Output,
        most: u64,
        printed: &mut u64,
    ) -> impl FnMut(&[u8]) -> Result<(), Failure> {
        move |line: &[u8]| {
            if *printed == most {
                return Ok(());
            }
            *printed += 1;
            match output.is_json() {
                true => {
                    output.print("", &serde_json::from_slice::<&RawValue>(line).map_err(no_json)?)
                }
                false => output.print(String::from_utf8_lossy(line), &()),
            }
        }
    }

    /// Whether `--limit` has left one out.
    fn is_cut(&self) -> bool {
        self.printed == self.most && self.taken > self.most
    }

    /// One more than is printed shows whether the last millisecond is whole. If it is not, pages grow.
    fn page_limit(&self) -> u64 {
        self.most.max(self.taken).saturating_add(1).min(PAGE_LIMIT_MAX as u64)
    }

    fn count(&self, noun: &str) -> String {
        let more = if self.is_cut() {
            "; there are more results: leave --limit out to print all"
        } else {
            ""
        };
        counted(self.printed, noun) + more
    }
}

/// Prints the results, or the versions that were not searched for one reason.
async fn list(
    client: &Client,
    search: &Search,
    all: bool,
    reason: Option<Unsearched>,
    printer: &mut Printer,
) -> Result<Summary, Failure> {
    let (mut waiting, mut before, mut cursor) = (Waiting::default(), None, None::<String>);
    loop {
        let request = client.find(search).all(all).limit(printer.page_limit());
        let request = reason.into_iter().fold(request, Find::unsearched);
        let request = cursor.into_iter().fold(request, Find::cursor);
        let page = waiting.page(client, search, &request).await?;
        let mut summary = page.summary(search, before);
        let time = page.time_field.as_deref().and_then(|field| FieldPath::parse(field).ok());
        for found in &page.entries {
            let finer_ns = match time.as_ref().filter(|_| reason.is_none()) {
                Some(time) => time.nanoseconds_in(&key_and_value(found)?.1),
                None => Some(0),
            };
            summary.results += 1;
            summary.untimed += u64::from(finer_ns.is_none() && summary.results <= printer.most);
            printer.take(
                &Listed { found, unsearched: reason.map(Unsearched::name) },
                finer_ns.unwrap_or(0),
            )?;
        }
        if page.next.is_none() && !all {
            summary.replaced = page.matches.saturating_sub(summary.results);
        }
        if page.next.is_none() || printer.is_cut() {
            return printer.flush().map(|()| summary);
        }
        (before, cursor) = (Some(summary), page.next);
    }
}

async fn pages(client: &Client, arguments: &Arguments, search: &Search) -> Result<(), Failure> {
    let mut printer = Printer::new(arguments);
    let summary = list(client, search, arguments.all, None, &mut printer).await?;
    say(printer.count("result") + &details(&summary));
    advise(client, &summary, arguments.all, Effort::Sample).await;
    Ok(())
}

async fn unsearched(
    client: &Client,
    arguments: &Arguments,
    search: &Search,
) -> Result<(), Failure> {
    let (all, mut printer) = (arguments.all, Printer::new(arguments));
    let summary = list(client, search, all, Some(Unsearched::Unreadable), &mut printer).await?;
    for (reason, count) in
        [(Unsearched::Erased, Some(summary.erased)), (Unsearched::Lost, summary.lost)]
    {
        if count != Some(0) {
            list(client, search, all, Some(reason), &mut printer).await?;
        }
    }
    if let Some(mut untimed) = Untimed::of(client, &summary, all) {
        while !printer.is_cut()
            && let Some(page) = untimed.next(PAGE_LIMIT_MAX as u64).await?
        {
            for found in &page {
                printer.take(&Listed { found, unsearched: Some("untimed") }, 0)?;
            }
        }
    }
    printer.flush()?;
    say(format_args!("not searched: {}", printer.count("version")));
    Ok(())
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
        let text = line(event_ms, version.index().get(), &version.key, &version.value);
        arguments.client.output().print(text, &json)?;
    }
    match &found.proved {
        Some(proved) => {
            say(format_args!("proved {}\n{}", as_of(proved), statement(proved)));
            open_period(proved).into_iter().for_each(say);
        }
        None => say(format_args!(
            "{}, each in the ledger; that none is missing is unverified{}",
            counted(found.results.len() as u64, "result"),
            details(found.summary())
        )),
    }
    advise(verifying.client(), found.summary(), arguments.all, Effort::Sample).await;
    Ok(())
}
