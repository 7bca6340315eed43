//! Verifies an evidence file as a stream, and names the metadata in a proof.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use scribe_convert::input::Text;
use scribe_proof::evidence::{EvidenceError, Hit, LINE_LENGTH_MAX, Proved, Reason, Verifier};
use scribe_proof::policy::Trust;
use scribe_proof::{AnswerError, Metadata, Receipt, ReceiptError};

use crate::cli::output::{Failure, ProgressUnit, progress, say};

const NAMES_SHOWN_MAX: usize = 16;

/// Passes each result to `take`, with the verifier that has just read it. Only the returned value proves that they are all, and answer its question.
pub(crate) fn read_evidence(
    path: &Path,
    input: impl Read,
    trust: &dyn Trust,
    mut take: impl FnMut(&Hit, &Verifier<&dyn Trust>) -> Result<(), Failure>,
) -> Result<Proved, Failure> {
    let unread = |error: std::io::Error| match error.kind() {
        std::io::ErrorKind::InvalidData
        | std::io::ErrorKind::InvalidInput
        | std::io::ErrorKind::UnexpectedEof => {
            Failure::verification(format!("verification failed: `{}`: {error}", path.display()))
        }
        _ => Failure::file("read", path, &error),
    };
    let bar = progress(
        path.metadata().ok().map(|file| file.len()).filter(|length| *length > 0),
        ProgressUnit::Bytes,
    );
    let bar = bar.with_finish(indicatif::ProgressFinish::AndClear);
    let mut text =
        BufReader::new(Text::open(BufReader::new(bar.wrap_read(input)), None).map_err(unread)?);
    let (mut verifier, mut line) = (Verifier::new(trust), Vec::new());
    // Some bytes more than a line may have, so that the verifier sees a longer one.
    while text
        .by_ref()
        .take(LINE_LENGTH_MAX as u64 + 8)
        .read_until(b'\n', &mut line)
        .map_err(unread)?
        > 0
    {
        verifier
            .line(&line)
            .map_err(|error| refused(&error, &line))?
            .iter()
            .try_for_each(|hit| take(hit, &verifier))?;
        line.clear();
    }
    let proved = verifier.finish().map_err(|error| refused(&error, &[]))?;
    bar.finish_and_clear();
    Ok(proved)
}

/// The pairs of metadata that a receipt shows to its reader.
pub(crate) fn metadata_of(receipt: &Receipt) -> BTreeMap<String, String> {
    let metadata =
        receipt.opening.as_ref().and_then(|opening| Metadata::parse(&opening.metadata).ok());
    metadata.into_iter().flat_map(|metadata| metadata.pairs).collect()
}

/// A user who hands over a proof may know only of the value.
pub(crate) fn note_metadata(file: &str, names: impl IntoIterator<Item = String>) {
    let names = Vec::from_iter(names.into_iter().take(NAMES_SHOWN_MAX)).join(", ");
    if !names.is_empty() {
        say(format_args!("note: {file} also shows metadata to its reader, such as: {names}"));
    }
}

fn refused(error: &EvidenceError, line: &[u8]) -> Failure {
    if let Some(quorum) = error.missing_cosignature() {
        return Failure::missing_cosignature(quorum);
    }
    let is_blank = !line.is_empty() && line.trim_ascii().is_empty();
    let hint = match &error.reason {
        _ if error.needs_newer_version() => return Failure::needs_newer(error),
        Reason::Proof(AnswerError::Receipt(
            ReceiptError::Signature(_) | ReceiptError::Origin(_),
        )) => "is --vkey (or --policy) the one of the ledger that made the file, and of that time?",
        Reason::Line(_) if is_blank || line.trim_ascii().contains(&b'\r') => {
            "an editor may have added blank lines, or CR as a line end. Undo that, and verify again: \
             tr '\\r' '\\n' < FILE | grep '[^[:space:]]' > NEW"
        }
        _ => {
            "believe nothing in this file: it is cut off or was changed. `scribe prove` writes it again"
        }
    };
    Failure::verification(format!("verification failed: {error}")).hint(hint)
}
