//! Imports the output of `scribe convert`: at most once, and the closing entry only after all others.

use std::collections::BTreeSet;

use futures::StreamExt as _;
use scribe_audit::import_files::reading::read_line;
use scribe_client::wire::{BulkLine, BulkReply};
use scribe_ship::importing::RESUME_HOURS;

use super::super::output::{Failure, ProgressUnit, progress, show_key};
use super::Input;
use super::online::Imported;
use super::uploader::Uploader;

/// Bytes sent before the importer waits for their results. A refused line stops the import after its batch.
const BATCH_BYTES: usize = 512 << 10;

/// Appends a conversion of `total` lines, all of them checked. An empty line stands for one that the ledger has.
pub(super) async fn upload(
    client: &Uploader,
    mut input: Input,
    total: u64,
) -> Result<Imported, Failure> {
    let bar = progress(Some(total), ProgressUnit::Entries);
    let mut imported = Imported::default();
    let (mut line, mut batch, mut bytes) = (Vec::new(), Vec::new(), 0);
    for number in 1..=total {
        read_line(&mut input, &mut line, number)?;
        if line.is_empty() {
            imported.lines += 1;
            imported.replayed += 1;
        } else {
            let read = BulkLine::read(&line)
                .map_err(|error| Failure::unexpected(format!("line {number}: {error}")))?;
            batch.push((number, read.into_owned()));
        }
        bytes += line.len();
        // The opening and the closing entry each go alone.
        if !batch.is_empty() && (number == 1 || number + 1 >= total || bytes >= BATCH_BYTES) {
            bytes = 0;
            send(client, std::mem::take(&mut batch), &mut imported).await.map_err(|failure| {
                failure.hint(format!(
                    "the import is not finished; repeat it with the same token within {RESUME_HOURS} hours, and no line is appended twice"
                ))
            })?;
            bar.set_position(number);
        }
    }
    bar.finish_and_clear();
    Ok(imported)
}

async fn send(
    client: &Uploader,
    batch: Vec<(u64, BulkLine<'static>)>,
    imported: &mut Imported,
) -> Result<(), Failure> {
    let lines: Vec<_> = batch.iter().map(|(_, line)| line.clone()).collect();
    let mut replies = client.bulk(futures::stream::iter(lines)).await?;
    let mut refusal: Option<Failure> = None;
    let mut refused_keys = BTreeSet::new();
    for (number, line) in batch {
        let result = match replies.next().await {
            Some(Ok(BulkReply::Result(result))) => result,
            Some(Err(error)) => return Err(refusal.unwrap_or_else(|| error.into())),
            _ => {
                return Err(
                    refusal.unwrap_or_else(|| Failure::unexpected("the node's answer ended early"))
                );
            }
        };
        imported.lines += 1;
        let key = line.operation().map(|operation| operation.key).unwrap_or_default();
        match result.outcome {
            Ok(appended) => {
                imported.replayed += u64::from(appended.replayed);
                imported.last_index = Some(appended.index);
                if refused_keys.remove(&key) {
                    let hint = format!(
                        "line {number} went in ahead of an older version of {}: check that key when the import is finished",
                        show_key(&key)
                    );
                    refusal = refusal.map(|failure| failure.hint(hint));
                }
            }
            Err(problem) => {
                refused_keys.insert(key);
                refusal.get_or_insert_with(|| {
                    let failure = Failure::from(scribe_client::Error::Server(problem));
                    Failure { message: format!("line {number}: {}", failure.message), ..failure }
                });
            }
        }
    }
    // Reading to the end keeps the connection for the next batch.
    while let Some(Ok(_)) = replies.next().await {}
    refusal.map_or(Ok(()), Err)
}
