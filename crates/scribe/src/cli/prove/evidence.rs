//! Writes an evidence file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use scribe_client::Client;
use scribe_client::wire::At;
use scribe_proof::evidence::{Asked, EvidenceError, Proved, Verifier};
use serde::Serialize;

use super::signers::{Signers, not_written};
use crate::cli::common::draft::Draft;
use crate::cli::common::searching::advice::{Effort, advise};
use crate::cli::common::searching::search::{Waiting, as_of, counted};
use crate::cli::common::searching::summary::{Gone, details, json_counts, open_period};
use crate::cli::common::verifying::evidence::note_metadata;
use crate::cli::output::{Failure, Output, ProgressUnit, progress, say};

#[derive(Serialize)]
struct Written<'a> {
    at: u64,
    results: u64,
    #[serde(flatten)]
    counts: BTreeMap<&'static str, serde_json::Value>,
    file: &'a Path,
}

/// What a file proves, and how many of its results have an erased value.
pub(super) type Fetched = (Proved, Gone);

/// Fetches the file into a draft, and checks that it is whole and to this question.
pub(super) async fn fetch(
    client: &Client,
    signers: &Signers,
    asked: &Asked,
    at: Option<&At>,
    path: &Path,
) -> Result<(Draft, Fetched), Failure> {
    let mut draft = Draft::create(path)?;
    let mut verifier = Verifier::new(signers);
    let mut parts = at.into_iter().fold(client.evidence(asked), |parts, at| parts.at(at));
    let bar =
        progress(None, ProgressUnit::Entries).with_finish(indicatif::ProgressFinish::AndClear);
    let (mut waiting, mut erased, mut names) =
        (Waiting::default(), Gone::default(), BTreeSet::new());
    loop {
        let part = match (parts.next().await, asked) {
            (Ok(Some(part)), _) => part,
            (Ok(None), _) => {
                bar.finish_and_clear();
                note_metadata("the file", names);
                return Ok((draft, (verifier.finish().map_err(wrong)?, erased)));
            }
            (Err(error), Asked::Find { search, .. }) => {
                waiting.unless_building(client, search, error).await?;
                continue;
            }
            (Err(error), _) if error.code() == Some(scribe_client::ErrorCode::NoSuchPath) => {
                return Err(Failure::unexpected(
                    "this result needs an evidence file, and the node's version writes none",
                )
                .hint("upgrade the node"));
            }
            (Err(error), _) => return Err(error.into()),
        };
        for line in part.split_inclusive(|byte| *byte == b'\n') {
            let hits = verifier.line(line).map_err(wrong)?;
            // One entry is enough for the note, and later values need not be hashed again.
            for opened in hits.iter().filter_map(|hit| hit.opened.as_ref()) {
                if names.is_empty()
                    && let Ok(metadata) = opened.entry.check_value(&opened.value)
                {
                    names.extend(metadata.pairs.iter().map(|(name, _)| name.clone()));
                }
            }
            let results = hits.len() as u64;
            bar.inc(results);
            erased.count(verifier.erased().filter(|_| results > 0));
            if verifier.asked() != Some(asked) {
                return Err(Failure::verification("the node's evidence is to another question"));
            }
        }
        draft.write(&part)?;
    }
}

fn wrong(error: EvidenceError) -> Failure {
    if let Some(quorum) = error.missing_cosignature() {
        return not_written(quorum);
    }
    match error.needs_newer_version() {
        true => Failure::needs_newer(error),
        false => Failure::verification(format!(
            "the node's evidence is not valid, and was not written: {error}"
        )),
    }
}

pub(super) async fn report(
    client: &Client,
    (proved, gone): &Fetched,
    path: &Path,
    output: Output,
) -> Result<(), Failure> {
    let mut summary = proved.summary();
    // The file does not tell a loss from an erasure. The node does.
    if let Some(summary) = summary.as_mut().filter(|summary| summary.lost.is_none())
        && let Ok(page) = client.find(&summary.search).all(true).limit(1).send().await
        && page.erased == summary.erased
    {
        summary.lost = page.summary(&summary.search, None).lost;
    }
    let is_stdout = path.as_os_str() == "-";
    if output.is_json() && !is_stdout {
        let counts = json_counts(summary.as_ref(), *gone).into_iter().collect();
        output.print(
            "",
            &Written { at: proved.at.get(), results: proved.results, counts, file: path },
        )?;
    } else {
        let file = if is_stdout { Path::new("stdout") } else { path }.display();
        let (results, more) = (
            counted(proved.results, "result"),
            summary.as_ref().map_or_else(|| gone.lines(), details),
        );
        say(format_args!("evidence of {results} {} written to {file}{more}", as_of(proved)));
    }
    if let (Asked::Find { all, .. }, Some(summary)) = (&proved.asked, &summary) {
        advise(client, summary, *all, Effort::Thorough).await;
    }
    open_period(proved).into_iter().for_each(say);
    Ok(())
}
