//! Verifies answers: what is the latest, which versions a key has, which keys there are.

use std::path::Path;

use scribe_client::wire::bytes::to_members;
use scribe_proof::policy::Trust;
use scribe_proof::{Answer, AnswerError, AsOf, Claim, LeafKind, Question, TreeSize, answer::Found};
use serde::Serialize;

use super::{Arguments, cosigned_by, mismatch, read_value};
use crate::cli::args::key_bytes;
use crate::cli::output::{Failure, Output, show_key, show_kind, show_origin};

#[derive(Serialize)]
struct Report {
    valid: bool,
    proves: &'static str,
    /// The number of entries it speaks of.
    at: u64,
    origin: String,
    tree_size: u64,
    root_hash: String,
    cosigners: Vec<String>,
    versions: Vec<ReportedVersion>,
}

#[derive(Serialize)]
struct ReportedVersion {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    index: u64,
    kind: &'static str,
}

/// # Errors
/// Exit 3: the answer is wrong, or not to the question that the arguments ask.
pub(super) fn verify(
    arguments: &Arguments,
    path: &Path,
    answer: &Answer,
    trust: &dyn Trust,
    output: Output,
) -> Result<(), Failure> {
    let question = asked(arguments, answer.question())?;
    // Without --at the user compares what is printed.
    let at = arguments.at.map_or(answer.at(), TreeSize::new);
    let found = answer.verify(trust, &question, Some(at)).map_err(|error| match error {
        AnswerError::Receipt(error) => mismatch(path, &error),
        error if error.needs_newer_version() => Failure::needs_newer(error),
        error => {
            let hint = match error {
                AnswerError::OtherQuestion | AnswerError::OtherSize { .. } => {
                    "it may be a true answer to another question; without --entry-key, --prefix and --at it is printed"
                }
                _ => "something was left out or changed: do not trust this file",
            };
            Failure::invalid(error).hint(hint)
        }
    })?;
    if let Some(value) = &arguments.value {
        check_value(path, value, &found)?;
    }
    let report = report(&found, &question);
    output.print(to_text(&report, &found, &question), &report)
}

/// The question that the arguments ask; what they leave open is taken from the answer, and printed.
fn asked(arguments: &Arguments, answered: &Question) -> Result<Question, Failure> {
    if let Some(prefix) = &arguments.prefix {
        return Ok(Question::prefix(&key_bytes(prefix, false)?));
    }
    let Some(key) = &arguments.entry_key else {
        return Ok(answered.clone());
    };
    let key = key_bytes(key, false)?;
    Ok(match answered.claim() {
        Claim::History => Question::history(&key, answered.since()),
        _ => Question::latest(&key),
    })
}

fn check_value(path: &Path, value: &Path, found: &AsOf<Found>) -> Result<(), Failure> {
    let entry = found.entry.as_ref().ok_or_else(|| {
        Failure::verification("value does not match: the answer names no single version")
            .hint("`scribe prove KEY --latest` proves one that a value can be compared with")
    })?;
    let value = read_value(value).map_err(|error| error.into_failure(path))?;
    entry.check_value(&value).map(drop).map_err(|error| mismatch(path, &error))
}

fn report(found: &AsOf<Found>, question: &Question) -> Report {
    let state = found.state();
    Report {
        valid: true,
        proves: question.claim().name(),
        at: found.at().get(),
        origin: state.origin().to_owned(),
        tree_size: state.tree_size().get(),
        root_hash: state.root().to_hex(),
        cosigners: state.cosigners().iter().map(|cosigner| cosigner.name.clone()).collect(),
        versions: found
            .versions
            .iter()
            .map(|version| {
                let (key, key_base64) = to_members(&version.key);
                let kind = show_kind(version.kind.into());
                ReportedVersion { key, key_base64, index: version.index.get(), kind }
            })
            .collect(),
    }
}

fn to_text(report: &Report, found: &Found, question: &Question) -> String {
    let cosigners = cosigned_by(&report.cosigners);
    let mut text = format!(
        "valid as of the first {} entries\nledger {} (tree size {}{cosigners})\n",
        report.at,
        show_origin(&report.origin),
        report.tree_size
    );
    let key = show_key(question.key());
    text += &match question.claim() {
        Claim::Latest if found.versions.is_empty() => format!("key    {key}: it has no version\n"),
        Claim::Latest => String::new(),
        Claim::History => {
            let count = found.versions.len();
            format!("key    {key}: {count} versions since index {}, no others\n", question.since())
        }
        Claim::List => {
            let end = question
                .end()
                .map_or_else(|| "the end".to_owned(), |end| format!("`{}`", show_key(end)));
            format!("keys   from `{key}` up to {end}: {}, no others\n", found.versions.len())
        }
    };
    for version in &found.versions {
        let key = show_key(&version.key);
        text += &match (question.claim(), version.kind) {
            (Claim::History, kind) => format!("{}\t{}\n", version.index, show_kind(kind.into())),
            (_, LeafKind::Delete) => format!("{key}\tdeleted by entry {}\n", version.index),
            _ => format!("{key}\tentry {} is the latest version\n", version.index),
        };
    }
    text
}
