//! Puts the summaries of all segments together, in order, and compares them with each other.

use std::sync::Arc;

use bytes::Bytes;
use scribe_proof::LeafIndex;
use scribe_proof::TreeSize;
use scribe_proof::hash::{Hash, empty_root};
use scribe_proof::tree::{LEVEL_MAX, TreeBuilder, level_length, root_at};

use super::derived::TreeReader;
use super::segment::{Cleared, Head, Job, SegmentSummary, Shared};
use crate::export::announced::Announced;
use crate::ledger::archive::ArchiveRecord;
use crate::ledger::erasures::Erasures;
use crate::ledger::level::FormatLevel;
use crate::observers::audit::authors::Authors;
use crate::observers::audit::entries::EntryRules;
use crate::observers::audit::indexes::Declared;
use crate::observers::audit::lineage::{Gathered, Lineage};
use crate::observers::audit::{AuditError, Expected, Finding};
use crate::store::segment::format::{FooterState, SealedSegment};
use crate::store::segment::frame::LogId;

pub(crate) struct Ledger {
    pub(crate) builder: TreeBuilder,
    pub(crate) expected: Expected,
    pub(crate) announced: Announced,
    pub(crate) authors: Authors,
    pub(crate) last_timestamp_ms: u64,
    /// Log id and chain CRC of the last frame.
    pub(crate) previous: Option<(LogId, u32)>,
    /// As a footer stores it.
    membership: Bytes,
    level: FormatLevel,
    archive: Option<ArchiveRecord>,
    published: (TreeSize, Hash),
    pub(crate) values: u64,
    pub(crate) missing: u64,
    /// The first void frame or refusal that no erasure has rewritten, and the tree size before its sealed segment.
    stray: Option<(TreeSize, Finding)>,
    /// Writes with a digest of zeros and no erased value: the start of their segment, their key and their entry.
    cleared: Vec<(TreeSize, Vec<u8>, LeafIndex, Finding)>,
    /// The tree size behind the last sealed segment below format level 6.
    before_sweeps: TreeSize,
    pub(crate) system_entries: u64,
    pub(crate) heads: u64,
    pub(crate) index_sum: u64,
    /// Number of versions in that sum.
    pub(crate) index_versions: u64,
    lineage: Lineage,
    /// The tree size before each segment file that `lineage` has, and its name.
    files: Vec<(TreeSize, String)>,
}

impl Ledger {
    pub(crate) fn new(expected: Expected, lineage: Lineage) -> Ledger {
        Ledger {
            builder: TreeBuilder::new(),
            expected,
            announced: Announced::default(),
            authors: Authors::default(),
            last_timestamp_ms: 0,
            previous: None,
            membership: Bytes::new(),
            level: FormatLevel::BASE,
            archive: None,
            published: (TreeSize::EMPTY, empty_root()),
            values: 0,
            missing: 0,
            stray: None,
            cleared: Vec::new(),
            before_sweeps: TreeSize::EMPTY,
            system_entries: 0,
            heads: 0,
            index_sum: 0,
            index_versions: 0,
            lineage,
            files: Vec::new(),
        }
    }

    /// Sorts the entries of the next segment file, which begins at tree size `start`, and compares its states.
    pub(crate) fn follow(
        &mut self,
        gathered: &Gathered,
        start: TreeSize,
        name: &str,
    ) -> Result<(), AuditError> {
        self.files.push((start, name.to_owned()));
        self.lineage.follow_all(gathered, name)
    }

    /// Adds the entries of the next segment file to the totals. Fails if one of their authors was removed before them.
    pub(crate) fn count(&mut self, entries: EntryRules) -> Result<(), String> {
        self.values += entries.values;
        self.missing += entries.missing;
        self.system_entries += entries.system_entries;
        self.announced.append(entries.announced);
        self.authors.append(entries.authors)
    }

    pub(crate) fn erasures(&self) -> Arc<Erasures> {
        self.lineage.erasures()
    }

    /// An erasure also clears void frames and refusals, up to the end of its segment.
    pub(crate) fn check_strays(&mut self) -> Result<(), Finding> {
        let (Some((start, finding)), erasures) = (self.stray.take(), self.erasures()) else {
            return Ok(());
        };
        let mut later = erasures.since(start.next_index()).iter();
        match later.any(|one| one.erasure.erases() && erasures.done().contains(one.index)) {
            true => Err(finding),
            false => Ok(()),
        }
    }

    /// Takes the writes of one segment file whose digests are zeros.
    pub(crate) fn note_cleared(
        &mut self,
        name: &str,
        start: TreeSize,
        cleared: Cleared,
        has_restore: bool,
    ) {
        if has_restore {
            // The ledger that these entries came from may have had later erasures.
            self.cleared.clear();
            return;
        }
        let reason = "the digest of its write is zeros, but no erasure can have cleared it";
        self.cleared.extend(cleared.into_iter().map(|(key, (index, offset))| {
            let finding = Finding::new(name, reason).at(offset).entry(index.get()).key(&key);
            (start, key, index, finding)
        }));
    }

    /// A digest of zeros turns the check of its segment's hash off, so an erasure must explain it.
    pub(crate) fn check_cleared(&mut self) -> Result<(), Finding> {
        let (erasures, before_sweeps) = (self.erasures(), self.before_sweeps);
        let is_explained = |start: TreeSize, key: &[u8], index: LeafIndex| {
            let mut later = erasures.since(index).iter();
            !erasures.erases_between(start, before_sweeps).is_empty()
                || later.any(|one| one.erasure.erases() && one.erasure.keys.has(key))
        };
        let unexplained = self
            .cleared
            .drain(..)
            .find(|(start, key, index, _)| !is_explained(*start, key, *index));
        unexplained.map_or(Ok(()), |(.., finding)| Err(finding))
    }

    /// See [`Lineage::conclude`].
    pub(crate) fn conclude<T>(
        self,
        outcome: Result<T, AuditError>,
    ) -> Result<(T, Declared), AuditError> {
        self.lineage.conclude(outcome, |index| {
            let file = self.files.into_iter().rfind(|(start, _)| start.get() <= index);
            file.map(|(_, name)| name).unwrap_or_default()
        })
    }

    /// Appends leaf hashes and compares each expected root on the way. `store` gets the hashes of each level.
    pub(crate) fn append(
        &mut self,
        hashes: &[Hash],
        place: &str,
        mut store: impl FnMut(u8, Hash),
    ) -> Result<(), Finding> {
        self.expected.check(self.builder.size(), || self.builder.root(), place)?;
        for hash in hashes {
            self.builder.append(*hash, &mut store);
            self.expected.check(self.builder.size(), || self.builder.root(), place)?;
        }
        Ok(())
    }

    /// Compares agreed tree heads with the stored tree, which matches the entries.
    pub(crate) fn check_heads(
        &mut self,
        heads: &[Head],
        tree: &TreeReader,
        name: &str,
    ) -> Result<(), AuditError> {
        for head in heads {
            let wrong = |reason: String| {
                Finding::new(name, reason).at(head.offset).entry(head.at_size.get())
            };
            if head.size < self.published.0 {
                return Err(wrong(format!(
                    "agreed tree sizes never decrease: found {} after {}",
                    head.size, self.published.0
                ))
                .into());
            }
            let root = root_at(tree, head.size).map_err(|error| AuditError::io("tree", &error))?;
            if root != head.root {
                return Err(wrong(format!(
                    "the nodes agreed on root hash {} at tree size {}, the entries give {root}",
                    head.root, head.size
                ))
                .into());
            }
            self.published = (head.size, head.root);
            self.heads += 1;
        }
        Ok(())
    }

    /// Takes the summary of the next sealed segment, and compares its footer and MANIFEST record with them.
    pub(crate) fn take(
        &mut self,
        job: &Job,
        summary: SegmentSummary,
        shared: &Shared<'_>,
    ) -> Result<(), AuditError> {
        let (tree, rules) = (shared.tree, summary.rules);
        let (name, sealed) = (job.name.as_str(), &job.sealed);
        let (start_size, start_root) = (self.builder.size(), self.builder.root());
        let first = rules.entries.first_timestamp_ms;
        if first.is_some_and(|first| first < self.last_timestamp_ms) {
            let reason = "its first timestamp is before the last one of the segment before";
            return Err(Finding::new(name, reason).entry(start_size.get()).into());
        }
        // Level 0 is `rules.hashes` itself.
        let mut above: Vec<Vec<Hash>> = vec![Vec::new(); usize::from(LEVEL_MAX)];
        self.append(&rules.hashes, name, |level, hash| {
            if let Some(level) = usize::from(level).checked_sub(1) {
                above[level].push(hash);
            }
        })?;
        let levels = std::iter::once(&rules.hashes).chain(&above);
        for (level, hashes) in (0..).zip(levels) {
            tree.compare(level, level_length(level, start_size), hashes)?;
        }
        self.check_heads(&rules.heads, tree, name)?;

        if first.is_some() {
            self.last_timestamp_ms = rules.entries.last_timestamp_ms;
        }
        if let Some(membership) = rules.membership {
            self.membership = membership;
        }
        self.level = self.level.max(rules.level);
        if let Some(archive) = rules.archive {
            self.archive = archive;
        }
        if self.level < FormatLevel::SWEEPS {
            self.before_sweeps = self.builder.size();
        }
        self.note_cleared(name, start_size, rules.cleared, rules.entries.has_restore);
        if let (None, Some(offset)) = (&self.stray, summary.stray) {
            let reason = "a later erasure is reported done, but this frame without leaves still has a value or a fingerprint";
            let hint = "let the node run until it has rewritten its files";
            self.stray = Some((start_size, Finding::new(name, reason).at(offset).hint(hint)));
        }
        self.count(rules.entries)
            .map_err(|reason| Finding::new(name, reason).entry(start_size.get()))?;
        self.index_sum = self.index_sum.wrapping_add(rules.sum);
        self.index_versions += rules.versions;
        self.previous = rules.last;

        let Some((last_log_id, last_chain)) = rules.last else {
            return Err(Finding::new(name, "a sealed segment without a frame").into());
        };
        let derived = SealedSegment {
            last_log_id,
            last_chain,
            frame_count: rules.frames,
            // The footer keeps the hash of the bytes that were sealed. All else was checked by its content.
            body_sha256: if summary.is_filtered { sealed.body_sha256 } else { summary.body_sha256 },
            footer: FooterState {
                start_size,
                start_root,
                end_size: self.builder.size(),
                end_root: self.builder.root(),
                last_log_id,
                membership: self.membership.clone(),
                last_timestamp_ms: self.last_timestamp_ms,
                published: self.published,
                level: self.level,
                archive: self.archive.clone().map(Into::into),
            },
            sparse: summary.sparse,
            ..sealed.clone()
        };
        let footer = derived.encode_footer();
        if footer != summary.footer {
            let good = footer.iter().zip(&summary.footer).take_while(|(a, b)| a == b);
            let reason = "the footer does not match the frames before it";
            return Err(Finding::new(name, reason)
                .at(sealed.body_length + good.count() as u64)
                .into());
        }
        if !derived.is_same(sealed) || rules.tree_size != sealed.footer.end_size {
            let reason = format!("its record of segment {} does not match the file", sealed.number);
            return Err(Finding::new("MANIFEST", reason).into());
        }
        self.follow(&rules.gathered, start_size, name)?;
        shared.give_back(rules.hashes, rules.gathered);
        Ok(())
    }
}
