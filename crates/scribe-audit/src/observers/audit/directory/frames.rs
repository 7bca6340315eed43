//! Reads the frames of a segment file in order, and names the entry that a damaged frame concerns.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use scribe_proof::TreeSize;
use scribe_proof::hash::leaf_hash;
use scribe_proof::leaf::Leaf;
use scribe_proof::tree::HashReader as _;

use super::derived::TreeReader;
use crate::ledger::batch::Batch;
use crate::ledger::opening::Opened;
use crate::observers::audit::{AuditError, Finding};
use crate::store::segment::frame::{
    FrameError, FrameHeader, FrameKind, HEADER_LENGTH, ParsedFrame,
};
use crate::store::segment::reader::Scanner;
use crate::world::disk::{DiskFile, PAGE_LENGTH, Unreadable};

/// A failed read of a segment file. Its offset counts stored bytes, also in a compressed file.
pub(crate) fn unreadable(name: &str, error: &io::Error) -> AuditError {
    let mut failed = AuditError::io(name, error);
    if let (AuditError::Finding(finding), Some(gone)) = (&mut failed, Unreadable::of(error)) {
        finding.reason = format!("it cannot be read: {}", gone.source);
        finding.offset = Some(gone.offset);
    }
    failed
}

/// Reads page by page, so that an error names the first byte that is lost.
pub(crate) fn read_exactly(
    file: &dyn DiskFile,
    name: &str,
    range: Range<u64>,
) -> Result<Vec<u8>, AuditError> {
    let (mut bytes, mut done) = (vec![0; (range.end - range.start) as usize], 0);
    while done < bytes.len() {
        let at = range.start + done as u64;
        let end = bytes.len().min(done + PAGE_LENGTH - at as usize % PAGE_LENGTH);
        file.read_exact_at(&mut bytes[done..end], at).map_err(|error| unreadable(name, &error))?;
        done = end;
    }
    Ok(bytes)
}

/// The frame at one place of a segment file, or why there is none.
pub(crate) struct Found {
    pub(crate) offset: u64,
    pub(crate) frame: Result<ParsedFrame, FrameError>,
    /// The bytes that were read, from `offset` on.
    pub(crate) raw: Bytes,
}

impl Found {
    /// The frame at `offset` of `file`, which `scanner` reads. Bytes that the disk cannot read are an error that names
    /// the first of them.
    pub(crate) fn at(
        scanner: &mut Scanner,
        file: &dyn DiskFile,
        name: &str,
        offset: u64,
    ) -> Result<Self, AuditError> {
        let failed = |error: io::Error| AuditError::io(name, &error);
        let frame = scanner.frame(offset).map_err(failed)?;
        let length = match &frame {
            Ok(frame) => frame.length,
            Err(_) => scanner
                .header(offset)
                .map_err(failed)?
                .map_or(HEADER_LENGTH, |header| header.total_length()),
        };
        if matches!(frame, Err(FrameError::Unreadable)) {
            read_exactly(file, name, offset..offset + length as u64)?;
            return Err(failed(rustix::io::Errno::IO.into()));
        }
        let raw = scanner.bytes(offset, length).map_err(failed)?;
        Ok(Self { offset, frame, raw })
    }
}

/// Names what a damaged frame concerns: its first entry whose leaf differs from the stored hash, or whose commitment
/// does not match its value.
pub(crate) fn locate(
    name: &str,
    found: &Found,
    error: &FrameError,
    tree_size: TreeSize,
    tree: &TreeReader,
) -> Finding {
    let bytes = &found.raw;
    let whole = Finding::new(name, format!("the frame is damaged: {error}")).at(found.offset);
    let Ok(header) = FrameHeader::parse(bytes) else {
        return whole.entry(tree_size.get());
    };
    let (public_end, private_end) =
        (header.private_start(), header.private_start() + header.private_length as usize);
    if *error == FrameError::Padding {
        return whole.at(found.offset + private_end as u64);
    }
    let takes_leaves = header.takes_leaves(tree_size);
    if header.kind != FrameKind::Entries || !takes_leaves || bytes.len() < private_end {
        return whole.entry(tree_size.get());
    }
    let batch = Batch::parse(
        header.count as usize,
        bytes.slice(HEADER_LENGTH..public_end),
        bytes.slice(public_end..private_end),
    );
    let Ok(batch) = batch else {
        return whole.entry(tree_size.get());
    };
    // Where a part of these bytes is in the file.
    let within = |part: &[u8]| {
        let at = (part.as_ptr() as usize).saturating_sub(bytes.as_ptr() as usize);
        found.offset + at as u64
    };
    for slot in 0..batch.count() {
        let index = tree_size.get() + slot as u64;
        let leaf = batch.leaf_bytes(slot).unwrap_or_default();
        let parsed = Leaf::parse(leaf).ok();
        let key = parsed.as_ref().map_or(&[][..], |leaf| leaf.key);
        let mut stored = Vec::new();
        let known = tree.read(0, index, 1, &mut stored).is_ok();
        if parsed.is_none() || known && stored.first() != Some(&leaf_hash(leaf)) {
            return Finding::new(name, format!("the leaf is not what was appended: {error}"))
                .at(within(leaf))
                .entry(index)
                .key(key);
        }
        let Some(parsed) = &parsed else { continue };
        let private = batch.opening(slot);
        let is_good =
            matches!(Opened::of_borrowed(parsed, private), Opened::Value | Opened::System);
        if !is_good && !is_mark_or_empty(&batch, slot) {
            let at =
                private.map_or(found.offset + public_end as u64, |private| within(private.salt));
            let reason = format!("salt, metadata or value is not what was appended: {error}");
            return Finding::new(name, reason).at(at).entry(index).key(key);
        }
    }
    whole.entry(tree_size.get())
}

/// An import leaves an empty record where the filter leaves a mark.
pub(crate) fn is_mark_or_empty(batch: &Batch, slot: usize) -> bool {
    batch.is_marked(slot) || batch.record_range(slot).is_some_and(|record| record.is_empty())
}
