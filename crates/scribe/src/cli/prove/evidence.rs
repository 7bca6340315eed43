//! Writes an evidence file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use scribe_client::Client;
use scribe_client::wire::At;
use scribe_proof::evidence::{Asked, Proved, Verifier};
use serde::Serialize;

use crate::cli::common::draft::Draft;
use crate::cli::common::searching::advice::{Effort, advise};
use crate::cli::common::searching::search::{Waiting, as_of, counted};
use crate::cli::common::searching::summary::{Gone, details, json_counts, open_period};
use crate::cli::common::verifying::evidence::{NAMES_SHOWN_MAX, note_metadata, note_neighbours};
use crate::cli::common::verifying::signers::{Signers, wrong};
use crate::cli::output::{Failure, Output, ProgressUnit, progress, say, show_key};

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
    let bar = progress(None, ProgressUnit::Entries);
    let (mut waiting, mut erased, mut names) =
        (Waiting::default(), Gone::default(), BTreeSet::new());
    let mut neighbours = BTreeSet::new();
    loop {
        let part = match (parts.next().await, asked) {
            (Ok(Some(part)), _) => part,
            (Ok(None), _) => {
                bar.finish_and_clear();
                note_metadata("the file", names);
                note_neighbours(&neighbours);
                if let Asked::List { .. } = asked {
                    say(
                        "note: the file has only the latest version of each key, and no earlier events of a stream; `scribe query PREFIX --out FILE` has them",
                    );
                }
                return Ok((draft, (verifier.finish().map_err(wrong)?, erased)));
            }
            (Err(error), Asked::Find { search, .. }) => {
                waiting.unless_building(client, search, error).await?;
                continue;
            }
            (Err(error), _) => return Err(error.into()),
        };
        for line in part.split_inclusive(|byte| *byte == b'\n') {
            let hits = verifier.line(line).map_err(wrong)?;
            if neighbours.len() <= NAMES_SHOWN_MAX {
                neighbours.extend(verifier.neighbours().into_iter().map(show_key));
            }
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
