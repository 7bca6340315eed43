//! Verifies a signed result, or the file of one value, and writes its results.

use std::collections::BTreeSet;
use std::path::Path;

use scribe_client::zones;
use scribe_proof::description::{Description, Descriptions, LIST_LENGTH_MAX};
use scribe_proof::evidence::signed::{Row, SignedResult, Statement};
use scribe_proof::filter::{Field, FilterError};
use scribe_proof::query::{Lack, Question};
use scribe_proof::readable::value_on_one_line;
use scribe_proof::{LeafKind, Policy};

use super::counts::Counts;
use super::results::{ResultFiles, expect_other_file};
use super::{Arguments, Report, check_entry};
use crate::cli::args::read_key;
use crate::cli::common::files::read_text;
use crate::cli::common::searching::described::field_for;
use crate::cli::common::searching::rows::Rows;
use crate::cli::common::verifying::evidence::{EvidenceFile, metadata_of};
use crate::cli::common::verifying::signed::{say_hints, to_json};
use crate::cli::output::{Failure, Output, say, show_key, show_origin};

/// The verdict has a value of at most so many bytes.
const VALUE_SHOWN_MAX: usize = 1_000;

/// A value of `--may-lack`.
#[derive(Clone, Debug)]
pub(super) enum MayLack {
    Field(Field),
    /// With the keys of one log, or for all.
    InLog(Lack, Option<String>),
}

pub(super) fn parse_may_lack(text: &str) -> Result<MayLack, FilterError> {
    let (name, log) = text.split_once(':').map_or((text, None), |(name, log)| (name, Some(log)));
    match Lack::ALL.into_iter().find(|lack| name.strip_prefix('@') == Some(lack.name())) {
        Some(lack) if lack == Lack::Events || log.is_some() => {
            Ok(MayLack::InLog(lack, log.map(str::to_owned)))
        }
        _ => Field::parse_described(text).map(MayLack::Field),
    }
}

/// # Errors
/// Exit 3: the file is not valid, or answers another question than the arguments insist on.
pub(super) fn verify(
    arguments: &Arguments,
    file: EvidenceFile<'_>,
    policy: Policy,
    output: Output,
) -> Result<(), Failure> {
    refuse_table_flags(arguments)?;
    let path = file.path;
    expect_other_file(arguments, path)?;
    let descriptions = arguments.descriptions.as_deref().map(read_descriptions).transpose()?;
    // The verifier reads the same line, and returns no row unless it is valid.
    let Question { query, undecided: lists_undecided, .. } =
        file.signed_query().unwrap_or_default();
    let for_file = |field: &Field| field_for(field, query.is_described());
    let count_by = arguments.count_by.as_ref().map(for_file);
    let mut counts = count_by.map(|field| Counts::create(field, arguments, output)).transpose()?;
    let csv = arguments.csv.as_deref().filter(|_| counts.is_none());
    let mut table = csv
        .map(|_| {
            Rows::new(output, csv, &arguments.column, None, lists_undecided, query.is_described())
        })
        .transpose()?;
    let files = arguments.out_dir.as_deref().map(ResultFiles::create).transpose()?;
    let statement = file.read_signed(policy, |row, _| {
        let Some(row) = row else { return Ok(()) };
        counts.iter_mut().try_for_each(|counts| counts.add(&row.version(), &query))?;
        table.iter_mut().try_for_each(|table| table.signed(&row, &query))?;
        files.iter().try_for_each(|files| files.add(&row.receipt, row.value.as_deref()))
    })?;
    let (text, json, mismatch, result) = match statement {
        Statement::Query(mut result) => {
            for accepted in arguments.may_lack.iter().cloned() {
                match accepted {
                    MayLack::Field(field) => result.may_lack.push(for_file(&field)),
                    MayLack::InLog(lack, log) => result.may_lack_in.push((lack, log)),
                }
            }
            result.accepted_erasures = arguments.accept_erasures.unwrap_or(0);
            let origin = show_origin(&result.checkpoint.checkpoint().origin);
            let text = format!("{}\nledger {origin}", result.sentences().join("\n"));
            (
                text,
                to_json(&result),
                other_question(arguments, descriptions.as_ref(), &result)?,
                Some(result),
            )
        }
        Statement::Entry(row) => {
            let report = report_of(&row);
            if let Err(failed) = check_entry(arguments, &row.entry) {
                say(format_args!("the file has entry {} of {}", report.index, report.shown_key));
                return Err(failed.into_failure(path));
            }
            let insists = arguments.insists_on_question()
                || arguments.prefix.is_some()
                || arguments.at.is_some();
            (
                report.to_text()
                    + &row
                        .value
                        .as_deref()
                        .filter(|_| report.value_checked)
                        .map(show_value)
                        .unwrap_or_default(),
                serde_json::json!(report),
                insists.then_some("the flags of a search"),
                None,
            )
        }
        _ => return Err(Failure::needs_newer("this kind of file needs a newer version of scribe")),
    };
    if let Some(flag) = mismatch {
        result.as_deref().into_iter().for_each(say_hints);
        result.as_deref().zip(descriptions.as_ref()).into_iter().for_each(say_other_descriptions);
        return Err(Failure::invalid(format!("the file is valid, but does not match {flag}"))
            .hint(format!("it says: {}", text.trim_end())));
    }
    files.map(ResultFiles::finish).transpose()?;
    table.map(Rows::finish).transpose()?;
    if counts.map_or(Ok(false), Counts::print)? || arguments.prints_csv() {
        say(text.trim_end());
    } else {
        output.print(text, &json)?;
    }
    result.as_deref().into_iter().for_each(say_hints);
    arguments.expect_conclusive(result.is_none_or(|result| result.gaps().is_empty()))
}

fn read_descriptions(path: &Path) -> Result<Descriptions, Failure> {
    // Each description has its zone's whole table, and an editor may have indented the list.
    let text = read_text(path, 64 * LIST_LENGTH_MAX as u64)?;
    let malformed = |error: &dyn std::fmt::Display| {
        Failure::user(format!("`{}` is not a list of descriptions: {error}", path.display()))
            .hint("`scribe describe PREFIX --output json` prints one")
    };
    let list: Vec<serde_json::Value> =
        serde_json::from_str(&text).map_err(|error| malformed(&error))?;
    let all = list.iter().map(|it| Description::parse(&it.to_string())).collect::<Result<_, _>>();
    all.and_then(Descriptions::new).map_err(|error| malformed(&error))
}

fn refuse_table_flags(arguments: &Arguments) -> Result<(), Failure> {
    if arguments.metadata.is_empty() && !arguments.ground {
        return Ok(());
    }
    Err(Failure::user(
        "--metadata and --ground are for the files of a list, a history or a field index, and this is not one",
    )
    .hint("--column @meta.NAME shows metadata, and the column `kind` says erased or lost"))
}

fn show_value(value: &[u8]) -> String {
    if value.len() > VALUE_SHOWN_MAX {
        return format!("length {} bytes; --out-dir DIR saves the value\n", value.len());
    }
    format!("value  {}\n", value_on_one_line(value))
}

fn report_of(row: &Row) -> Report {
    let is_put = row.entry.kind == LeafKind::Put;
    let report = Report::new(&row.entry, "", true, is_put);
    let what = if is_put { "with its value" } else { "which DELETED the key" };
    let verdict = format!(
        "valid: entry {}, a version of {}, {what}. A newer version may exist.",
        report.index, report.shown_key
    );
    Report { verdict, metadata: metadata_of(&row.receipt), ..report }
}

/// Names the keys whose description in the file is not the expected one.
fn say_other_descriptions((result, expected): (&SignedResult, &Descriptions)) {
    let (found, expected) =
        (&result.asked.query.streams, expected.for_prefix(&result.asked.prefix));
    let differing = found
        .iter()
        .filter(|it| !expected.contains(it))
        .chain(expected.iter().filter(|it| !found.contains(it)));
    for keys in BTreeSet::from_iter(differing.map(|it| it.keys())) {
        say(format_args!(
            "note: the file and --descriptions differ for {}",
            show_key(keys.as_bytes())
        ));
    }
}

/// The first flag that insists on another question.
fn other_question(
    arguments: &Arguments,
    descriptions: Option<&Descriptions>,
    result: &SignedResult,
) -> Result<Option<&'static str>, Failure> {
    let (asked, query) = (&result.asked, &result.asked.query);
    let text = arguments.query.as_deref().or(arguments.names().has_names().then_some(""));
    let filter = text.map(|text| arguments.names().filter(text)).transpose()?;
    let prefix = arguments.prefix.as_deref().map(read_key).transpose()?;
    let time = arguments.time.as_ref().map(|path| Field::parse(path.as_str()).ok());
    let zone = arguments.zone.as_deref().map(zones::expand).transpose();
    let zone = zone.map_err(|error| Failure::user(&error).hint(error.hint))?;
    // A flag that names a part of the question names all of it: a narrower file must not pass.
    let names_question = filter.is_some()
        || prefix.is_some()
        || time.is_some()
        || arguments.described
        || arguments.from.or(arguments.until).is_some();
    let is_whole =
        asked.since.or(asked.appended_since_ms).is_none() && !result.is_partial && !asked.undecided;
    let of_question = [
        ("these flags without --query FILTER; for all events, pass --query ''", filter.is_some()),
        (
            "these flags without --who or --described, because it is described",
            arguments.expects_described() || !query.is_described(),
        ),
        (
            "--who or --described, because it is not described",
            query.is_described() || !arguments.expects_described(),
        ),
        (
            match (&arguments.who[..], &arguments.object[..]) {
                ([], []) => "--query",
                (_, []) => "--who and --query",
                _ => "--who, --object and --query",
            },
            filter.is_some_and(|filter| filter.as_str() == query.filter.as_str()),
        ),
        (
            "these flags without --prefix and --descriptions FILE, which `scribe describe PREFIX --output json` writes",
            prefix.is_some() || descriptions.is_some() || !query.is_described(),
        ),
        ("these flags without --prefix", prefix.is_some()),
        ("--prefix", prefix.as_deref() == Some(asked.prefix.as_bytes())),
        ("--time", query.is_described() || time == query.time.clone().map(Some)),
        ("--zone", zone == query.zone),
        ("--from", arguments.from == query.from_ms),
        ("--until", arguments.until == query.until_ms),
        (
            "--query, because it was made with --since, --appended-since, --limit or --undecided",
            is_whole,
        ),
        (
            "these flags without --descriptions FILE, because its descriptions are part of the question",
            descriptions.is_some() || !query.is_described(),
        ),
    ];
    let others = [
        (
            "--descriptions",
            descriptions.is_none_or(|all| {
                query.is_described() && all.for_prefix(&asked.prefix) == query.streams
            }),
        ),
        ("--entry-key", arguments.entry_key.is_none()),
        ("--value", arguments.value.is_none()),
        ("--where", arguments.condition.is_none()),
        ("--current", !arguments.current),
        ("--ledger-time", !arguments.ledger_time || query.time.is_none()),
        ("--at", arguments.at.is_none_or(|at| at == asked.at)),
        ("--up-to", arguments.up_to.is_none_or(|ms| ms <= asked.as_of_ms)),
    ];
    let mut checks = of_question.into_iter().filter(|_| names_question).chain(others);
    Ok(checks.find(|(_, fits)| !fits).map(|(flag, _)| flag))
}
