//! `scribe query --out`: fetches a signed result, and writes it once all of it is verified.

use std::path::Path;

use scribe_client::wire::{At, QueryProgress};
use scribe_client::{Client, QueryRequest};
use scribe_proof::Trust as _;
use scribe_proof::evidence::signed::{SignedResult, Statement, Verifier};
use scribe_proof::readable;

use super::hints::suggest_roles;
use super::{Arguments, patiently};
use crate::cli::common::draft::Draft;
use crate::cli::common::searching::filter::ScanBar;
use crate::cli::common::searching::rows::Rows;
use crate::cli::common::verifying::evidence::{metadata_of, note_metadata};
use crate::cli::common::verifying::signed::{say_hints, to_json};
use crate::cli::common::verifying::signers::{Signers, wrong};
use crate::cli::output::{Failure, say};

pub(super) async fn write(
    arguments: &Arguments,
    mut request: QueryRequest,
    path: &Path,
) -> Result<(), Failure> {
    if arguments
        .csv
        .as_deref()
        .is_some_and(|csv| std::path::absolute(csv).ok() == std::path::absolute(path).ok())
    {
        return Err(Failure::user("--out and --csv cannot be the same file"));
    }
    if arguments.csv.is_none() && !arguments.column.is_empty() {
        return Err(Failure::user("--column needs --csv here: a signed result has whole events"));
    }
    // --at takes more forms than RFC 3339, and the file's time is compared with it.
    if let Some(At::Time(text)) = &mut request.at
        && let Ok(time) = text.parse::<jiff::Timestamp>()
    {
        *text = time.to_string();
    }
    let client = arguments.client.connect()?;
    let signers = Signers::of(&client, arguments.proof.policy()?).await?;
    let mut draft = Draft::create(path)?;
    let mut table = arguments.csv.is_some().then(|| arguments.rows()).transpose()?;
    let (result, notes) =
        fetch(&client, &request, arguments.limit, &signers, &mut draft, &mut table).await?;
    draft.finish()?;
    table.map(Rows::finish).transpose()?;
    result.sentences().into_iter().for_each(say);
    notes.iter().for_each(|note| say(readable::line(note)));
    say_hints(&result);
    suggest_roles(&result.asked.query, &result.tally);
    if matches!(request.at, Some(At::Size(size)) if result.asked.at < size) {
        say(format_args!(
            "note: the file covers only the first {} entries; a node rounds --at down to the end of a transaction",
            result.asked.at
        ));
    }
    let is_stdout = |path: &Path| path.as_os_str() == "-";
    let place = if is_stdout(path) { Path::new("stdout") } else { path }.display();
    let checked = match signers.is_by_node() {
        true => {
            "It was verified only with public keys that the node supplied; to verify it independently, run `scribe verify` with --vkey or --policy"
        }
        false => "It was verified against your key or policy",
    };
    say(format_args!("Written to {place}. {checked}."));
    signers.warn();
    let output = arguments.client.output();
    if output.is_json() && !is_stdout(path) && !arguments.csv.as_deref().is_some_and(is_stdout) {
        output.print("", &to_json(&result))?;
    }
    Ok(())
}

/// Also returns the node's unsigned notes.
async fn fetch(
    client: &Client,
    request: &QueryRequest,
    limit: Option<u64>,
    signers: &Signers,
    draft: &mut Draft,
    table: &mut Option<Rows<'_>>,
) -> Result<(SignedResult, Vec<String>), Failure> {
    let other =
        || Failure::verification("the node's file answers another question, and was not written");
    let mut parts = client.signed_result(request, limit)?;
    let mut verifier = Verifier::new(signers.policy().clone());
    let mut bar = ScanBar::new();
    let mut progress = QueryProgress::default();
    let mut names = Vec::new();
    while let Some(part) = patiently(async || parts.next().await).await? {
        for line in part.split_inclusive(|byte| *byte == b'\n') {
            let Some(row) = verifier.line(line).map_err(wrong)? else { continue };
            if names.is_empty() {
                names.extend(metadata_of(&row.receipt).into_keys());
            }
            if let Some((table, asked)) = table.as_mut().zip(verifier.asked()) {
                table.signed(&row, &asked.query)?;
            }
        }
        let asked = verifier
            .asked()
            .filter(|asked| request.is_answered_by(asked, limit))
            .ok_or_else(other)?;
        draft.write(&part)?;
        if let Some((note, checkpoint)) = verifier.note().zip(verifier.checkpoint()) {
            // The verifier has verified the checkpoint. This notes each external witness that has not cosigned it.
            drop(signers.evaluate(checkpoint));
            progress.total = asked.at - asked.leaves().start;
            progress.done = progress.done.saturating_add(note.range.end - note.range.start);
            bar.show(progress);
        }
    }
    drop(bar);
    let Statement::Query(result) = verifier.finish().map_err(wrong)? else { return Err(other()) };
    note_metadata("the file", names);
    Ok((*result, parts.notes().to_vec()))
}
