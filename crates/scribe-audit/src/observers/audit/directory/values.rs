//! Reads the entries of a data directory again, without the checks of its files.

use std::path::Path;

use super::files::Inventory;
use super::segment::open_file;
use crate::ledger::batch::Batch;
use crate::observers::audit::values::{Beside, Values};
use crate::observers::audit::{AuditError, Finding};
use crate::store::paths::file_name;
use crate::store::segment::format::SEGMENT_HEADER_LENGTH;
use crate::store::segment::frame::{FrameError, FrameKind};
use crate::store::segment::reader::Scanner;

pub(super) fn read(
    directory: &Path,
    inventory: &Inventory,
    values: &mut Values<'_>,
) -> Result<(), AuditError> {
    let sealed =
        inventory.sealed.iter().map(|sealed| (sealed.first_log_index, Some(sealed.body_length)));
    for (first, body_length) in sealed.chain(inventory.open.iter().map(|first| (*first, None))) {
        let name = format!("log/{}", file_name(first));
        let (path, failed) = (directory.join(&name), |error| AuditError::io(&name, &error));
        let end = body_length.unwrap_or(path.metadata().map_err(failed)?.len());
        let mut scanner = Scanner::new(&open_file(&path, &name)?, end);
        let mut offset = SEGMENT_HEADER_LENGTH as u64;
        while offset < end && values.wants_more() {
            let wrong =
                |reason: String| Finding::new(&name, reason).at(offset).entry(values.size().get());
            let parsed = match scanner.frame(offset).map_err(failed)? {
                Ok(parsed) => parsed,
                // The end of an open segment. If entries are missing, the root hash shows it.
                Err(FrameError::Blank | FrameError::Short { .. }) if body_length.is_none() => break,
                Err(error) => return Err(wrong(format!("the frame is damaged: {error}")).into()),
            };
            let frame = parsed.frame;
            if frame.kind == FrameKind::Entries
                && frame.count > 0
                && frame.takes_leaves(values.size())
            {
                let batch = Batch::parse(frame.count as usize, frame.public, frame.private);
                let batch = batch.map_err(|error| wrong(error.to_string()))?;
                for slot in 0..batch.count() {
                    let leaf = batch.leaf_bytes(slot).unwrap_or_default();
                    values.take(leaf, Beside::Stored(batch.opening(slot)), &name)?;
                }
            }
            offset += parsed.length as u64;
        }
    }
    Ok(())
}
