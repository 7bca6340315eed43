//! Compares the output of `scribe convert` with the ledger, before any of it is appended.

use std::fs::File;

use scribe_client::Client;
use scribe_client::limits::PAGE_LIMIT_MAX;
use scribe_convert::{Checker, IMPORT_PREFIX, Summary};

use super::earlier::KeyFile;
use super::known::{Known, expect_none_erased};
use super::{ImportError, RESUME_HOURS};

/// A conversion that has been read to its end.
pub struct CheckedConversion<'a> {
    pub checker: &'a Checker,
    pub summary: &'a mut Summary,
    pub keys: KeyFile,
    /// A copy of all its lines, positioned at the start.
    pub lines: File,
}

/// The checks that the user has waived.
#[derive(Debug, Clone, Copy)]
pub struct Waivers {
    /// Append all records, even if the ledger has them, or has newer ones.
    pub older: bool,
    /// Append records that may be erased values.
    pub erased: bool,
}

/// What the ledger already has of a conversion.
#[derive(Debug)]
pub struct Comparison {
    /// The lines, with an empty line for each that the ledger has.
    pub lines: File,
    /// The number of those.
    pub known_entries: u64,
    /// The key of the closing entry, if this very conversion was imported before.
    pub imported_as: Option<String>,
}

/// Finds out which lines the ledger lacks. `now_ms` decides whether an unfinished import can still be resumed.
///
/// # Errors
/// Appending them would duplicate a record, hide a newer one or bring an erased value back.
pub async fn compare(
    client: &Client,
    conversion: CheckedConversion<'_>,
    waivers: Waivers,
    now_ms: u64,
) -> Result<Comparison, ImportError> {
    let CheckedConversion { checker, summary, keys, mut lines } = conversion;
    let earlier = find_earlier(client, checker, now_ms).await?;
    let mut needs_check = earlier.is_none() && !waivers.older && !waivers.erased;
    let mut known_entries = 0;
    // Records with times are a history: a later version does not make their repetition a change.
    match (&earlier, summary.times().is_some()) {
        (Some((closing, index)), false) => keys.expect_unchanged(client, closing, *index).await?,
        (None, true) if !waivers.older => {
            let known = Known::find(client, keys, summary).await?;
            needs_check = false;
            (lines, known_entries) = known.leave_out(lines, summary, waivers.erased)?;
        }
        _ => {}
    }
    if needs_check {
        expect_none_erased(client, &lines).await?;
    }
    Ok(Comparison { lines, known_entries, imported_as: earlier.map(|(closing, _)| closing) })
}

/// The key and the index of the closing entry, if the ledger has this conversion already.
///
/// # Errors
/// An earlier import stopped so long ago that its lines would be appended again.
async fn find_earlier(
    client: &Client,
    checker: &Checker,
    now_ms: u64,
) -> Result<Option<(String, u64)>, ImportError> {
    let opening_key = checker.opening_key();
    let Some(opening) =
        client.head(&opening_key).send().await.map_err(ImportError::OpeningEntry)?
    else {
        return Ok(None);
    };
    let list = || client.list().prefix(IMPORT_PREFIX).limit(PAGE_LIMIT_MAX as u64);
    let mut request = Some(list());
    while let Some(next) = request {
        let page = next.send().await?;
        let mut keys =
            page.keys.into_iter().filter_map(|version| Some((version.key?, version.index)));
        if let Some(closing) = keys.find(|(key, _)| checker.is_closing_key(key)) {
            return Ok(Some(closing));
        }
        request = page.next.map(|cursor| list().cursor(cursor));
    }
    if now_ms.saturating_sub(opening.timestamp_ms) < RESUME_HOURS * 3_600_000 {
        return Ok(None);
    }
    Err(ImportError::Expired { started_ms: opening.timestamp_ms, index: opening.index })
}
