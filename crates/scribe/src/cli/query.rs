//! `scribe query`: the versions that match a filter.

mod hints;
mod signed;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::world::task::spawn;
use scribe_client::client::QueryPages;
use scribe_client::verify::VerifiedQuery;
use scribe_client::{Client, Error, ErrorCode, QueryRequest};
use scribe_proof::field::FieldPath;
use scribe_proof::filter::Field;
use scribe_proof::query::Report;
use scribe_proof::readable;

use super::args::{ClientArgs, read_key};
use super::common::searching::described::{NameFlags, field_for};
use super::common::searching::filter::{ScanBar, ScopeArgs, note_rounded_size};
use super::common::searching::rows::Rows;
use super::common::searching::search::{counted, grouped};
use super::common::serving::signals::stop_signal;
use super::common::verifying::proved::ProofArgs;
use super::output::{Exit, Failure, say, shell_word};

/// After Ctrl-C, the command waits so long for a reader that takes no more lines.
const STOP_WAIT: Duration = Duration::from_secs(1);
/// How long a page is asked for again while other queries have the node's turns, or while the node collects sessions.
const QUEUE_WAIT: Duration = Duration::from_secs(600);
const STOPPED: &str = "the query was stopped, so its output is not complete";

/// Search events and values with a filter
///
/// To see what a person did, run `scribe query audit/ --who ann --from 2026-03-01`. Add `--out ann.evidence` to write a
/// signed result: a file that an auditor checks offline with `scribe verify`. It has a receipt for each event, and a
/// statement that no match is missing, signed by a majority of the voting nodes. Without --out, the completeness of the
/// results is not verified.
///
/// With --who or --described, the query searches logs of different shapes together, using their descriptions. Results
/// are sorted by event time, and show who, what and object. The summary shows each log's events and its longest
/// silence, and counts the other events that contain a name.
///
/// Any other query prints the newest entry first, as tab-separated columns: event time, index, key and value. A fifth
/// column explains why a version has no value or is undecided.
///
/// A version is undecided if it might match but cannot be checked, because it was erased or the filter or --time cannot
/// read it. A summary on stderr counts results and undecided versions, and reports any field that occurs in no event.
#[derive(Debug, clap::Args)]
#[command(after_help = "Filter syntax (enclose the filter in single quotes in the shell):
  user.name:ann        the field, or any array element in it, equals ann (ignoring case)
  user.name=ann        exact, case-sensitive match
  action:team.*        * matches any sequence of characters
  error:*              the field exists and is not null, [] or {}
  title:\"Q1 plan\"      quote spaces and special characters; put * outside: title:\"Q1 p\"*
  rows>10000           numeric comparison; also >=, < and <=
  country:(DE OR US)   any of these values
  deactivated          some value in the event contains this word
  ~203.0.113.7         likewise, but only as a whole word; in one field: message~ann
  a:1 (b:2 OR c:3)     a space means AND
  -country:DE          NOT; also matches events that do not have the field
  @key:audit/eu-*      entry attributes: @key, @author, @kind and @meta.NAME
  @what:delete*        with --who or --described: @who, @what, @object and @time

Example: export everything that a person did in March, in all logs, for an auditor
  $ scribe query audit/ --who ann@example.com --from 2026-03-01 --until 2026-04-01 \\
      --out march.evidence

Example: prove which logs cover a quarter, without handing over any event
  $ scribe query audit/ --described --from 2026-01-01 --until 2026-04-01 --limit 0 --out q1.evidence

Example: the newest 20 events
  $ scribe query audit/app --limit 20

Example: team changes in March from outside Germany and the US
  $ scribe query audit/app 'action:team.* -country:(DE OR US)' \\
      --time at --from 2026-03-01 --until 2026-04-01

Example: count the errors of the last 24 hours
  $ scribe query audit/app 'error:*' --from 24h --count-by error

Example: verify each event about a large export, and write them as CSV
  $ scribe query audit/ 'rows>10000' --csv exports.csv --column actor.id --vkey ledger.vkey")]
pub(crate) struct Arguments {
    /// Key or stream to search. If it ends in /, all keys that start with it are searched. Use '' to search the whole ledger
    #[arg(value_name = "PREFIX")]
    prefix: OsString,
    /// Conditions that an event must match, as a single argument: FIELD:VALUE terms, where a space means AND, a leading - means NOT, and * is a wildcard [default: all events]
    #[arg(value_name = "FILTER", allow_hyphen_values = true)]
    filter: Option<String>,
    /// Same as the FILTER argument
    #[arg(long = "filter", alias = "where", value_name = "FILTER", allow_hyphen_values = true)]
    #[arg(conflicts_with = "filter")]
    filter_flag: Option<String>,
    /// The further words of a filter without quotes, for a better error than that of clap.
    #[arg(value_name = "WORDS", hide = true, allow_hyphen_values = true)]
    more: Vec<String>,
    /// Only events under this name, in any case; implies --described. Repeat it for a person's other names
    ///
    /// The name matches a whole actor, an actor's last part as in CORP\NAME or …/role/NAME, the sessions that it opened, and a
    /// whole word in a text log.
    #[arg(long, value_name = "NAME", conflicts_with = "time")]
    who: Vec<String>,
    /// Only events whose object has this name, matched as for --who; can be repeated
    #[arg(long, value_name = "NAME", conflicts_with = "time")]
    object: Vec<String>,
    /// Take each event's time and roles from its stream's description; see `scribe describe`
    #[arg(long, conflicts_with = "time")]
    described: bool,
    #[command(flatten)]
    scope: ScopeArgs,
    /// Print at most this many results (with --count-by, this many groups). With 0, the query only counts, and --out signs the counts [default: all]
    #[arg(long, value_name = "N")]
    limit: Option<u64>,
    /// Print the oldest entry first
    #[arg(long)]
    oldest_first: bool,
    /// Instead of the results, list the versions that might match but are lost, erased, unreadable or have no timestamp
    #[arg(long)]
    undecided: bool,
    /// Count the results by the value of this field, most frequent first; limited to 5,000,000 distinct values
    #[arg(long, value_name = "FIELD", value_parser = Field::parse_described)]
    #[arg(conflicts_with_all = ["undecided", "oldest_first", "column", "verified"])]
    count_by: Option<Field>,
    /// Write a signed result for `scribe verify` to this file; use - for stdout
    ///
    /// The file is created only after it has been verified against --policy or --vkey, or else the policy that the node
    /// reports.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["count_by", "pin"])]
    out: Option<PathBuf>,
    /// Write the results as CSV to this file; use - for stdout. The file is created only once it is complete
    #[arg(long, value_name = "FILE")]
    csv: Option<PathBuf>,
    /// Print this field instead of the whole value, or add it as a column with --csv; can be repeated
    #[arg(long, value_name = "FIELD", value_parser = FieldPath::parse)]
    column: Vec<FieldPath>,
    #[command(flatten)]
    proof: ProofArgs,
    #[command(flatten)]
    client: ClientArgs,
}

impl Arguments {
    fn names(&self) -> NameFlags<'_> {
        NameFlags { who: &self.who, object: &self.object, described: self.described }
    }

    fn is_described(&self) -> bool {
        self.names().is_described()
    }

    fn rows(&self) -> Result<Rows<'_>, Failure> {
        Rows::new(
            self.client.output(),
            self.csv.as_deref(),
            &self.column,
            self.count_by.as_ref(),
            self.undecided,
            self.is_described(),
        )
    }

    fn request(&self) -> Result<QueryRequest, Failure> {
        let text = self.filter.as_deref().unwrap_or_default();
        let words = || std::iter::once(text).chain(self.more.iter().map(String::as_str));
        if let Some(flag) = words().take(2).find(|word| word.starts_with("--")) {
            return Err(Failure::user(format!("there is no flag `{}`", readable::line(flag)))
                .hint("`scribe query --help` lists the flags"));
        }
        if !self.more.is_empty() {
            let words: Vec<_> = words().take_while(|word| !word.starts_with("--")).collect();
            let (count, filter) = (words.len(), shell_word(words.join(" ")));
            return Err(Failure::user(format!("the filter must be one argument, found {count}"))
                .hint(format!("put it in single quotes: {filter}")));
        }
        let prefix = String::from_utf8(read_key(&self.prefix)?)
            .map_err(|_| Failure::user("the prefix is not valid UTF-8"))?;
        let mut request = self.scope.request(&prefix, self.names().filter(text)?)?;
        (request.oldest_first, request.undecided) = (self.oldest_first, self.undecided);
        request.query.count_by =
            self.count_by.as_ref().map(|field| field_for(field, self.is_described()));
        Ok(request)
    }
}

async fn patiently<T>(mut fetch: impl AsyncFnMut() -> Result<T, Error>) -> Result<T, Error> {
    let began = Instant::now();
    loop {
        match fetch().await {
            Err(error)
                if error.code() == Some(ErrorCode::Overloaded) && began.elapsed() < QUEUE_WAIT => {}
            fetched => return fetched,
        }
    }
}

/// The pages of a query.
enum ResultPages {
    Unverified(QueryPages),
    Verified(VerifiedQuery),
}

impl ResultPages {
    fn new(
        client: &Client,
        arguments: &Arguments,
        request: &QueryRequest,
    ) -> Result<ResultPages, Failure> {
        Ok(match arguments.proof.verifying(client)? {
            Some(verifying) => ResultPages::Verified(verifying.query(request)),
            None => ResultPages::Unverified(client.query(request)),
        })
    }

    fn pages(&self) -> &QueryPages {
        match self {
            ResultPages::Unverified(pages) => pages,
            ResultPages::Verified(query) => query.pages(),
        }
    }

    /// Writes up to `most` entries, a page at a time. With 0 it only counts, to the end.
    async fn read(&mut self, most: u64, rows: &mut Rows<'_>) -> Result<(), Failure> {
        let mut bar = ScanBar::new();
        while self.pages().report().is_partial && (most == 0 || rows.written() < most) {
            let limit = most.saturating_sub(rows.written());
            match self {
                ResultPages::Unverified(pages) => {
                    let page =
                        patiently(async || pages.next(limit).await).await?.unwrap_or_default();
                    let query = &pages.report().query;
                    bar.suspend(|| {
                        page.entries.iter().try_for_each(|told| rows.told(told, query))
                    })?;
                }
                ResultPages::Verified(query) => {
                    let results =
                        patiently(async || query.next(limit).await).await?.unwrap_or_default();
                    let query = &query.report().query;
                    bar.suspend(|| {
                        results.iter().try_for_each(|found| rows.verified(found, query))
                    })?;
                }
            }
            bar.show(self.pages().progress());
        }
        Ok(())
    }
}

/// # Errors
/// A wrong filter or no permission (exit 1), a query that is stopped or a node that cannot be reached (exit 2), or a
/// proof that fails (exit 3).
pub(crate) async fn run(mut arguments: Arguments) -> Result<(), Failure> {
    arguments.filter = arguments.filter.or(arguments.filter_flag.take());
    let request = arguments.request()?;
    if let Some(path) = &arguments.out {
        return tokio::select! {
            () = stop_or_exit()? => Err(Failure::unexpected("the query was stopped, so no file was written")),
            written = signed::write(&arguments, request, path) => written,
        };
    }
    let mut rows = arguments.rows()?;
    let client = arguments.client.connect()?;
    let mut source = ResultPages::new(&client, &arguments, &request)?;
    let most = if arguments.count_by.is_some() { 0 } else { arguments.limit.unwrap_or(u64::MAX) };
    let stop = stop_or_exit()?;
    let read = tokio::select! {
        biased;
        () = stop => None,
        read = source.read(most, &mut rows) => Some(read),
    };
    let (pages, is_verified) = (source.pages(), matches!(source, ResultPages::Verified(_)));
    if read.is_none() && pages.tree_size().is_some() {
        pages.report().sentences("--undecided").into_iter().for_each(say);
    }
    if let Err(failure) = read.unwrap_or_else(|| Err(Failure::unexpected(STOPPED))) {
        return Err(rows.cut_short(failure));
    }
    let mut notes = Vec::new();
    if let Some(field) = &arguments.count_by {
        let (groups, most) = (pages.groups(), arguments.limit.unwrap_or(u64::MAX));
        let values = groups.sorted();
        for ((value, count), _) in values.iter().zip(0..most) {
            rows.group(value, *count)?;
        }
        notes.push(groups_in_words(field, values.len() as u64, rows.written(), groups.without));
        let tally = &pages.report().tally;
        if tally.results > tally.events {
            notes.push(
                "The counts include deletes or erased versions, which this filter also matches."
                    .to_owned(),
            );
        }
    } else if pages.report().is_partial {
        notes.push("Omit --limit to get all results.".to_owned());
    }
    let written = rows.written();
    rows.finish()?;
    if is_verified {
        let (count, each) = match arguments.undecided {
            true => (counted(written, "version"), "is undecided"),
            false => (counted(written, "result"), "matches"),
        };
        notes.push(format!(
            "Verified: {count}; each is in the ledger, and {each}. Not verified: completeness and the other counts; use --out to have them signed."
        ));
    }
    summarize(&arguments, pages.report(), notes);
    let Report { query, tally, is_empty, .. } = pages.report();
    if !is_empty {
        hints::suggest_event_times(&client, &request.prefix, query, tally).await;
    }
    hints::suggest_roles(query, tally);
    note_rounded_size(&request, pages.tree_size().unwrap_or_default());
    Ok(())
}

/// Resolves at Ctrl-C. A write to a full pipe blocks the command, so the process ends soon afterwards in any case.
#[expect(
    clippy::exit,
    reason = "a query writes nothing to the ledger, and no other way ends a blocked write"
)]
fn stop_or_exit() -> Result<impl Future<Output = ()>, Failure> {
    let (stop, late) = (stop_signal()?, stop_signal()?);
    spawn(async {
        late.await;
        tokio::time::sleep(STOP_WAIT).await;
        Failure::unexpected(STOPPED).report();
        std::process::exit(Exit::Unexpected as i32)
    });
    Ok(stop)
}

fn groups_in_words(field: &Field, values: u64, printed: u64, without: u64) -> String {
    let mut text =
        format!("“{}” has {}", readable::line(&field.to_string()), counted(values, "value"));
    text += " among the results";
    if printed < values {
        text += &format!("; --limit leaves out {}", grouped(values - printed));
    }
    match without {
        0 => text + ".",
        _ => format!("{text}. It is missing in {}.", counted(without, "result")),
    }
}

fn summarize(arguments: &Arguments, report: &Report, notes: Vec<String>) {
    let lister = if arguments.undecided { "The output" } else { "--undecided" };
    report.sentences(lister).into_iter().for_each(say);
    if !report.is_empty {
        if arguments.undecided && !report.is_partial && report.tally.undecided() == 0 {
            say("No version is undecided.");
        }
        notes.into_iter().for_each(say);
    }
    let prefix = &report.prefix;
    if report.is_empty && arguments.filter.is_none() && prefix.contains([':', '=', '<', '>']) {
        say("hint: the prefix comes before the filter: scribe query PREFIX FILTER");
    }
}
