//! Writes an evidence file.

use std::path::Path;

use scribe_client::Client;
use scribe_client::wire::At;
use scribe_proof::VerifierKey;
use scribe_proof::evidence::{Asked, EvidenceError, Proved, Verifier};
use serde::Serialize;

use crate::cli::common::draft::Draft;
use crate::cli::common::search::{Waiting, as_of, counted, erased_results, open_period};
use crate::cli::output::{Failure, Output, ProgressUnit, progress, say};

#[derive(Serialize)]
struct Written<'a> {
    at: u64,
    results: u64,
    erased: u64,
    file: &'a Path,
}

/// What a file proves, and how many of its results have an erased value.
pub(super) type Fetched = (Proved, u64);

/// Fetches the file into a draft, and checks that it is whole and to this question. The key is the node's word:
/// `scribe verify` checks the file against one that the user trusts.
pub(super) async fn fetch(
    client: &Client,
    asked: &Asked,
    at: Option<&At>,
    path: &Path,
) -> Result<(Draft, Fetched), Failure> {
    let mut draft = Draft::create(path)?;
    let keys = client.ledger().await?.verifier_keys;
    let key = keys.first().and_then(|key| VerifierKey::parse(key).ok());
    let mut verifier = Verifier::new(
        key.ok_or_else(|| Failure::unexpected("the node names no key of its ledger"))?,
    );
    let mut parts = at.into_iter().fold(client.evidence(asked), |parts, at| parts.at(at));
    let bar =
        progress(None, ProgressUnit::Entries).with_finish(indicatif::ProgressFinish::AndClear);
    let (mut waiting, mut erased) = (Waiting::default(), 0);
    loop {
        let part = match (parts.next().await, asked) {
            (Ok(Some(part)), _) => part,
            (Ok(None), _) => return Ok((draft, (verifier.finish().map_err(wrong)?, erased))),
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
            let results = verifier.line(line).map_err(wrong)?.len() as u64;
            bar.inc(results);
            erased += verifier.erased().map_or(0, |_| results);
            if verifier.asked() != Some(asked) {
                return Err(Failure::verification("the node's evidence is to another question"));
            }
        }
        draft.write(&part)?;
    }
}

fn wrong(error: EvidenceError) -> Failure {
    match error.needs_newer_version() {
        true => Failure::needs_newer(error),
        false => Failure::verification(format!(
            "the node's evidence is not valid, and was not written: {error}"
        )),
    }
}

pub(super) fn report(
    (proved, erased): &Fetched,
    path: &Path,
    output: Output,
) -> Result<(), Failure> {
    open_period(proved).into_iter().for_each(say);
    if matches!(&proved.asked, Asked::Find { search, all: false } if !search.prefix.ends_with('/'))
    {
        say("note: only the key's current version counts; for the events of a stream, pass --all");
    }
    let unsearched = proved.searched.as_ref().map_or(0, |searched| searched.erased);
    if unsearched > 0 {
        say(format_args!("note: {} cannot be searched", counted(unsearched, "erased version")));
    }
    match (path.as_os_str() == "-", output.is_json()) {
        (true, _) => {}
        (_, true) => output.print(
            "",
            &Written {
                at: proved.at.get(),
                results: proved.results,
                erased: erased + unsearched,
                file: path,
            },
        )?,
        _ => say(format_args!(
            "evidence of {} {} written to {}{}",
            counted(proved.results, "result"),
            as_of(proved),
            path.display(),
            erased_results(*erased)
        )),
    }
    Ok(())
}
