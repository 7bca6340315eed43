//! The file of `scribe forget`.

use std::io::{BufRead, Read as _};
use std::path::Path;

use scribe_client::order_file::{LINE_LENGTH_MAX, OrderFileError, OrderVerifier};
use scribe_proof::{ReceiptError, Trust};
use serde_json::json;

use crate::cli::output::{Failure, Output};

pub(super) fn verify(
    path: &Path,
    mut input: impl BufRead,
    trust: &dyn Trust,
    output: Output,
) -> Result<(), Failure> {
    let mut verifier = OrderVerifier::default();
    let mut line = Vec::new();
    let mut number = 1;
    let unread = |error| Failure::file("read", path, &error);
    while input
        .by_ref()
        .take(LINE_LENGTH_MAX as u64 + 1)
        .read_until(b'\n', &mut line)
        .map_err(unread)?
        > 0
    {
        verifier.line(&line, trust).map_err(|error| refused(number, &error))?;
        line.clear();
        number += 1;
    }
    let verdict = verifier.finish().map_err(|error| refused(number, &error))?;
    let sentences = verdict.sentences();
    output.print(
        sentences.join("\n"),
        &json!({"valid": true, "proves": "order", "order": verdict, "sentences": sentences}),
    )
}

fn refused(line: u64, error: &OrderFileError) -> Failure {
    let failed = Failure::invalid(format!("line {line}: {error}"));
    match error {
        OrderFileError::Format(_) => Failure::needs_newer(error),
        OrderFileError::Receipt(cause) if cause.needs_newer_version() => {
            Failure::needs_newer(error)
        }
        OrderFileError::Receipt(cause @ (ReceiptError::Signature(_) | ReceiptError::Origin(_))) => {
            let hint = "is --vkey (or --policy) that of this ledger, and of that time? `scribe policy show --former-keys` has replaced keys, too";
            cause
                .missing_cosignature()
                .map_or_else(|| failed.hint(hint), Failure::missing_cosignature)
        }
        _ => failed.hint(
            "the file is cut off or was changed; the order's `scribe forget` writes a new one",
        ),
    }
}
