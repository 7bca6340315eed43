//! Verifies an evidence file as a stream, and writes its results.

use std::io::Read;

use scribe_convert::input::Text;
use scribe_proof::evidence::{Asked, Proved, is_evidence};
use scribe_proof::field_index::TIME_END;
use scribe_proof::policy::Trust;
use scribe_proof::query::Query;
use serde::Serialize;

use super::counts::Counts;
use super::results::Results;
use super::{Arguments, cosigned_by};
use crate::cli::args::key_bytes;
use crate::cli::common::searching::described::field_for;
use crate::cli::common::searching::search::as_of;
use crate::cli::common::searching::summary::{Gone, json_counts, open_period, statement};
use crate::cli::common::verifying::evidence::EvidenceFile;
use crate::cli::output::{Failure, Output, say, show_origin};

/// For someone who tries to filter a file with a flag that checks its question.
const ONLY_CHECKED: &str = "--where, --from, --until and --time only check which question the file answers. \
     For a different question, request a file from `scribe query --out`";

/// Whether a file that begins so is an evidence file, however it was saved.
pub(super) fn begins(head: &[u8]) -> bool {
    let mut start = [0; 16];
    Text::open(head, None)
        .and_then(|mut text| text.read(&mut start))
        .is_ok_and(|length| is_evidence(&start[..length]))
}

#[derive(Default, Serialize)]
struct Report<'a> {
    valid: bool,
    proves: &'static str,
    #[serde(flatten)]
    question: std::collections::BTreeMap<&'static str, serde_json::Value>,
    results: u64,
    at: u64,
    origin: &'a str,
    tree_size: u64,
    root_hash: String,
    cosigners: Vec<&'a str>,
}

/// # Errors
/// Exit 3: the file is not valid, or not to the question that the arguments ask.
pub(super) fn verify(
    arguments: &Arguments,
    file: EvidenceFile<'_>,
    trust: &dyn Trust,
    output: Output,
) -> Result<(), Failure> {
    if arguments.value.is_some() {
        return Err(Failure::user("--value goes with a receipt; an evidence file has its values")
            .hint("--csv or --out-dir writes them"));
    }
    let mut results = Results::create(arguments, file.path)?;
    let count_by = arguments.count_by.as_ref().map(|field| field_for(field, false));
    let mut counts = count_by.map(|field| Counts::create(field, arguments, output)).transpose()?;
    let (mut gone, undescribed) = (Gone::default(), Query::default());
    let proved = file.read(trust, |hit, verifier| {
        gone.count(verifier.erased());
        let Some(counts) = &mut counts else { return results.add(hit, verifier) };
        let version = hit.with_content(verifier.erased()).ok_or_else(|| {
            Failure::user("--count-by needs an evidence file with values, and this one has none")
                .hint("`scribe prove --values` writes one")
        })?;
        counts.add(&version, &undescribed)
    })?;
    let statement = statement(&proved) + &gone.lines();
    let advise = || open_period(&proved).into_iter().for_each(say);
    if let Some(flag) = other_question(arguments, &proved)? {
        advise();
        let may_be_mixed_up = matches!(flag, "--where" | "--from" | "--until" | "--time");
        return Err(Failure::invalid(format!("the evidence is valid, but does not match {flag}"))
            .hint(format!("it says, {}: {statement}", as_of(&proved)))
            .maybe_hint(may_be_mixed_up.then_some(ONLY_CHECKED)));
    }
    results.finish()?;
    let has_counted = counts.map_or(Ok(false), Counts::print)?;
    let mut report = report(&proved);
    report.question.extend(json_counts(proved.summary().as_ref(), gone));
    let cosigned = cosigned_by(&report.cosigners);
    let signers = match report.cosigners.is_empty() {
        true => "any one node of the ledger",
        false => "the ledger's own nodes",
    };
    let text = format!(
        "valid {}{cosigned}\n{statement}\n\
         trust: the file's completeness is attested by {signers}; `scribe audit` can check it\n\
         ledger {}",
        as_of(&proved),
        show_origin(report.origin)
    );
    match has_counted || arguments.prints_csv() {
        true => say(text),
        false => output.print(text, &report)?,
    }
    advise();
    arguments.expect_conclusive(match proved.summary() {
        Some(search) => gone.is_empty() && search.open().is_empty(),
        // A list or a history names each version whose value is gone, so it lacks none. The flag also demands the values.
        None => gone.is_empty() || arguments.conclusive.is_none(),
    })
}

/// The first flag that insists on another question.
fn other_question(arguments: &Arguments, proved: &Proved) -> Result<Option<&'static str>, Failure> {
    let given = |part: &Option<std::ffi::OsString>| {
        part.as_deref().map(|part| key_bytes(part, false)).transpose()
    };
    let (search, all, prefix, key) = match &proved.asked {
        Asked::Find { search, all } => (Some(search), *all, Some(search.prefix.as_bytes()), None),
        Asked::List { prefix, .. } => (None, false, Some(&prefix[..]), None),
        Asked::History { key, .. } => (None, false, None, Some(&key[..])),
        _ => (None, false, None, None),
    };
    let is_search_of = |field: &str, value: &str| {
        search.is_some_and(|search| search.field == field && search.value == value)
    };
    // With --where, the flags are those of `scribe prove`: a narrower period must not pass for none.
    let is_end = |wanted: Option<u64>, found: Option<u64>, open: u64| {
        wanted
            .or(arguments.condition.as_ref().map(|_| open))
            .is_none_or(|wanted| found == Some(wanted))
    };
    let time = proved.searched.as_ref().map(|searched| searched.rule.time_field.as_ref());
    let is_bare = matches!(
        proved.asked,
        Asked::List { values: false, .. } | Asked::History { values: false, .. }
    );
    let checks = [
        (
            "--query, --may-lack or --accept-erasures, which are for the file of `scribe query --out`",
            !arguments.expects_signed_result(),
        ),
        ("--prefix", given(&arguments.prefix)?.is_none_or(|wanted| Some(&wanted[..]) == prefix)),
        // A script that asks for all keys of a prefix must not take a search for that.
        (
            "--prefix without --where, which asks for a list",
            arguments.prefix.is_none() || search.is_none() || arguments.condition.is_some(),
        ),
        ("--entry-key", given(&arguments.entry_key)?.is_none_or(|wanted| Some(&wanted[..]) == key)),
        (
            "--where",
            arguments
                .condition
                .as_ref()
                .is_none_or(|wanted| is_search_of(&wanted.field, &wanted.value)),
        ),
        ("--all", all || !arguments.all),
        ("--current", !arguments.current || (search.is_some() && !all)),
        ("--from", is_end(arguments.from, search.map(|search| search.from_ms), 0)),
        ("--until", is_end(arguments.until, search.map(|search| search.until_ms), TIME_END)),
        ("--at", arguments.at.is_none_or(|wanted| wanted == proved.at.get())),
        ("--time", arguments.time.is_none() || time == Some(arguments.time.as_ref())),
        ("--ledger-time", !arguments.ledger_time || time == Some(None)),
        ("--values", !(arguments.values && is_bare)),
    ];
    Ok(checks.into_iter().find(|(_, fits)| !fits).map(|(flag, _)| flag))
}

fn report(proved: &Proved) -> Report<'_> {
    let checkpoint = proved.checkpoint.checkpoint();
    let mut report = Report {
        valid: true,
        results: proved.results,
        at: proved.at.get(),
        origin: &checkpoint.origin,
        tree_size: checkpoint.size.get(),
        root_hash: checkpoint.root.to_hex(),
        cosigners: proved.state.cosigners().iter().map(|cosigner| cosigner.name.as_str()).collect(),
        ..Report::default()
    };
    let named = |[name, name_base64]: [&'static str; 2], bytes: &[u8]| {
        match scribe_client::wire::bytes::to_members(bytes) {
            (Some(text), _) => (name, text.into()),
            (None, base64) => (name_base64, base64.into()),
        }
    };
    (report.proves, report.question) = match &proved.asked {
        Asked::Find { search, all } => {
            let question = [
                ("prefix", search.prefix.as_str().into()),
                ("field", search.field.as_str().into()),
                ("value", search.value.as_str().into()),
                ("all", (*all).into()),
                ("from_ms", search.from_ms.into()),
                ("until_ms", search.until_ms.into()),
            ];
            ("find", question.into())
        }
        Asked::List { prefix, values } => (
            "list",
            [named(["prefix", "prefix_base64"], prefix), ("values", (*values).into())].into(),
        ),
        Asked::History { key, values } => {
            ("history", [named(["key", "key_base64"], key), ("values", (*values).into())].into())
        }
        _ => Default::default(),
    };
    report
}
