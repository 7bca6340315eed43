//! The flags of `scribe verify` that narrow an evidence file by a filter and a period, and the words of that verdict.

use std::path::Path;

use scribe_proof::evidence::{Asked, Proved};
use scribe_proof::filter::Field;
use scribe_proof::query::{Narrowed, NoValues, Query};
use scribe_proof::{Answer, Claim, Leaf, Receipt};
use serde_json::{Value, json};

use crate::cli::common::searching::described::field_for;
use crate::cli::common::searching::filter::{expect_period, parse_filter, parse_moment_or_age};
use crate::cli::common::searching::summary::{Gone, file_statement};
use crate::cli::output::{Failure, shell_word, show_key};

/// For someone who tries to narrow a file with a flag that checks its question.
pub(super) const NARROWING_HINT: &str = "--where, --from, --until and --time only check which question the file answers. \
     To narrow its results, pass --filter, --filter-from, --filter-until and --filter-time";

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Narrow an evidence file")]
#[group(conflicts_with = "old")]
pub(super) struct FilterArgs {
    /// Show only the results that match, such as 'verb:delete -user:bot*'; see `scribe query --help` for the syntax
    #[arg(long, value_name = "FILTER", allow_hyphen_values = true)]
    filter: Option<String>,
    /// Field that holds the event's timestamp, for --filter-from and --filter-until [default: the time it was appended]
    #[arg(long, value_name = "FIELD", value_parser = Field::parse)]
    filter_time: Option<Field>,
    /// Show only events at or after this date (UTC), time or age, such as 2026-03-01 or 24h
    #[arg(long, value_name = "TIME", value_parser = parse_moment_or_age)]
    filter_from: Option<u64>,
    /// Show only events before this date, time or age
    #[arg(long, value_name = "TIME", value_parser = parse_moment_or_age)]
    filter_until: Option<u64>,
    /// Instead of the results, list the versions that might match but cannot be checked. The last column gives the
    /// reason: lost, erased, unreadable or untimed (no timestamp)
    #[arg(long)]
    pub(super) undecided: bool,
    /// Instead of listing the results, count them by the value of this field; limited to 10,000 distinct values
    #[arg(long, value_name = "FIELD", value_parser = Field::parse_described)]
    #[arg(conflicts_with_all = ["undecided", "column", "metadata", "ground", "out_dir"])]
    pub(super) count_by: Option<Field>,
}

impl FilterArgs {
    pub(super) fn is_given(&self) -> bool {
        self.narrows() || self.count_by.is_some()
    }

    pub(super) fn narrows(&self) -> bool {
        let has_period = self.filter_from.is_some() || self.filter_until.is_some();
        self.filter.is_some() || has_period || self.filter_time.is_some() || self.undecided
    }

    /// `None` without any of the flags.
    pub(super) fn query(&self) -> Result<Option<Query>, Failure> {
        if !self.is_given() {
            return Ok(None);
        }
        let mut query = Query::new(parse_filter(self.filter.as_deref().unwrap_or_default())?);
        (query.time, query.count_by) =
            (self.filter_time.clone(), self.count_by.as_ref().map(|field| field_for(field, false)));
        (query.from_ms, query.until_ms) = (self.filter_from, self.filter_until);
        expect_period(&query, ["--filter-from", "--filter-until"])?;
        Ok(Some(query))
    }
}

/// The command that writes the versions of a key, or of a prefix, with their values.
fn command_for(claim: Claim, key: &[u8]) -> String {
    let word = shell_word(show_key(key));
    let (flags, has_dash) = ("--values --out FILE", key.starts_with(b"-"));
    match (claim, has_dash) {
        (Claim::List, false) => format!("`scribe prove --prefix {word} {flags}` writes one"),
        (Claim::List, true) => format!("`scribe prove --prefix={word} {flags}` writes one"),
        (_, false) => format!("`scribe prove {word} --history {flags}` writes one"),
        (_, true) => format!("`scribe prove --history {flags} -- {word}` writes one"),
    }
}

const ANY_COMMAND: &str = "`scribe prove KEY --history --values --out FILE` writes one, and so does `scribe prove` with --where";

pub(super) fn no_values(error: NoValues, asked: Option<&Asked>) -> Failure {
    Failure::user(error.to_string()).hint(match asked {
        Some(Asked::List { prefix, .. }) => command_for(Claim::List, prefix),
        Some(Asked::History { key, .. }) => command_for(Claim::History, key),
        _ => ANY_COMMAND.to_owned(),
    })
}

/// The refusal of a file with this text, which is no evidence file.
pub(super) fn no_evidence(path: &Path, text: &str) -> Failure {
    let of_answer = Answer::parse(text)
        .ok()
        .map(|answer| command_for(answer.question().claim(), answer.question().key()));
    let of_receipt = || {
        let receipt = Receipt::parse(text).ok()?;
        let leaf = Leaf::parse(&receipt.leaf).ok().filter(|leaf| leaf.subtype == 0)?;
        Some(command_for(Claim::History, leaf.key))
    };
    Failure::user(format!(
        "a filter needs an evidence file with values, and `{}` is not one",
        path.display()
    ))
    .hint(of_answer.or_else(of_receipt).unwrap_or_else(|| ANY_COMMAND.to_owned()))
}

/// Both questions, and what they leave open.
pub(super) fn statement(proved: &Proved, gone: Gone, narrowed: &Narrowed) -> String {
    let sentences = narrowed.sentences("--undecided").join("\n");
    format!("file: {}{}\nfilter: {sentences}", file_statement(proved), gone.lines())
}

/// The member `filter` of the verdict in JSON.
pub(super) fn to_json(narrowed: &Narrowed) -> Value {
    let (query, tally) = (&narrowed.report.query, &narrowed.report.tally);
    let fields = tally
        .fields
        .iter()
        .map(|field| json!({"name": field.name, "events": field.events, "objects": field.objects}));
    json!({
        "filter": query.filter.as_str(),
        "time": query.time.as_ref().map(ToString::to_string),
        "from_ms": query.from_ms,
        "until_ms": query.until_ms,
        "results": tally.results,
        "events": tally.events,
        "erased": tally.erased,
        "lost": tally.lost,
        "unreadable": tally.unreadable,
        "untimed": tally.untimed,
        "zoneless": tally.zoneless,
        "fields": fields.collect::<Vec<_>>(),
        "open": narrowed.gaps().iter().map(|gap| gap.name()).collect::<Vec<_>>(),
    })
}
