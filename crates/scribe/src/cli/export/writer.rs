//! Writes the lines of an export, and checks each entry and the tree on the way.

use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use scribe_audit::export::checked::Checked;
use scribe_audit::export::lines::{End, Header, Line};
use scribe_audit::export::missing::Lost;
use scribe_client::wire::HexHash;
use scribe_proof::{Checkpoint, Hash, LeafIndex, SignedCheckpoint, TreeSize};
use scribe_store::ledger::level::FormatLevel;
use serde::Serialize;

use super::source::Read;
use super::temporary_failed;
use crate::cli::common::gaps::{EndWithGaps, MissingEntries};
use crate::cli::output::{Failure, ProgressUnit, progress};
use crate::node::survivor::SurvivorLog;

#[derive(Default, Serialize)]
pub(super) struct Exported {
    pub(super) origin: String,
    pub(super) tree_size: u64,
    /// An export with gaps has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) root_hash: Option<String>,
    pub(super) checkpoint_size: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) gaps: Vec<MissingEntries>,
    /// Entries without a value that an erasure covers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) erased: Option<u64>,
    /// Those of them that the ledger records as lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lost: Option<u64>,
    /// With gaps: entries without a value whose erasure is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) without_value: Option<u64>,
    /// Of a stopped member: the entries that it knew to be committed, and the end of its log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) committed_size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) last_term: Option<u64>,
    #[serde(skip)]
    pub(super) survivor: Option<Arc<SurvivorLog>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) last_log_index: Option<u64>,
    #[serde(skip)]
    pub(super) missing: Lost,
}

/// Checks entries and writes them to the file.
pub(super) struct Writer {
    out: BufWriter<Box<dyn Write + Send>>,
    path: PathBuf,
    checked: Checked,
    /// The newest checkpoint, until the tree reaches it.
    awaited: Option<Checkpoint>,
    reached: Option<TreeSize>,
    gaps: Vec<MissingEntries>,
    /// The entries whose source has named their erasure.
    named_as_erased: u64,
    bar: indicatif::ProgressBar,
}

impl Writer {
    pub(super) fn new(out: BufWriter<Box<dyn Write + Send>>, path: &Path) -> Writer {
        Writer {
            out,
            path: path.to_path_buf(),
            checked: Checked::default(),
            awaited: None,
            reached: None,
            gaps: Vec::new(),
            named_as_erased: 0,
            bar: progress(Some(0), ProgressUnit::Entries),
        }
    }

    pub(super) fn next_index(&self) -> u64 {
        self.checked.size().get()
    }

    /// Shows the progress of a reading that comes before the export.
    pub(super) fn show_found(&self, entries: u64) {
        self.bar.set_length(entries);
    }

    pub(super) fn begin(
        &mut self,
        origin: &str,
        size: TreeSize,
        level: FormatLevel,
        note: Option<&str>,
    ) -> Result<(), Failure> {
        if let Some(note) = note {
            let signed = SignedCheckpoint::parse(note).map_err(|error| {
                Failure::verification(format!("the newest checkpoint does not hold: {error}"))
            })?;
            // A newer checkpoint cannot check these entries.
            self.awaited = Some(signed.checkpoint().clone()).filter(|awaited| awaited.size <= size);
        }
        self.bar.set_length(size.get());
        self.line(&Header {
            scribe_export: level.version(),
            origin: origin.to_owned(),
            tree_size: size.get(),
        })?;
        self.check_root()
    }

    /// Writes entries up to `size`. `page` reads those from an index on.
    pub(super) async fn copy<F>(
        &mut self,
        size: TreeSize,
        page: impl Fn(u64) -> F,
    ) -> Result<(), Failure>
    where
        F: Future<Output = Result<Vec<Read>, Failure>>,
    {
        while self.checked.size() < size {
            page(self.checked.size().get())
                .await?
                .iter()
                .try_for_each(|entry| self.entry(entry))?;
        }
        Ok(())
    }

    /// Notes that the next entry is missing.
    pub(super) fn pass_over(&mut self, leaf_hash: Hash) -> Result<(), Failure> {
        let index = self.next_index();
        match self.gaps.last_mut().filter(|gap| gap.last + 1 == index) {
            Some(gap) => gap.last = index,
            None => self.gaps.push(MissingEntries { first: index, last: index }),
        }
        self.checked.pass_over(leaf_hash);
        self.bar.set_position(index + 1);
        self.check_root()
    }

    pub(super) fn entry(&mut self, (entry, erased_by): &Read) -> Result<(), Failure> {
        let index = self.checked.size().get();
        self.checked.add(index, entry).map_err(Failure::verification)?;
        let line = Line::of(LeafIndex::new(index), entry).map_err(Failure::verification)?;
        self.line(&Line { erased_by: *erased_by, ..line })?;
        self.named_as_erased += u64::from(erased_by.is_some() && entry.private.is_none());
        if index % 256 == 255 {
            self.bar.set_position(index + 1);
        }
        self.check_root()
    }

    /// Compares the root hashes once the tree has the checkpoint's size.
    fn check_root(&mut self) -> Result<(), Failure> {
        let Some(awaited) = self.awaited.take_if(|awaited| awaited.size == self.checked.size())
        else {
            return Ok(());
        };
        let root = self.checked.root();
        if root != awaited.root {
            return Err(Failure::verification(format!(
                "the entries do not match the checkpoint of tree size {}: their root hash is {root}, the checkpoint has {}",
                awaited.size, awaited.root
            )));
        }
        self.reached = Some(awaited.size);
        Ok(())
    }

    pub(super) fn end(
        &mut self,
        origin: String,
        later_erasures: Vec<String>,
    ) -> Result<Exported, Failure> {
        let (size, root) = (self.checked.size(), self.checked.root());
        self.checked.add_later(&later_erasures).map_err(|rule| {
            Failure::verification(rule)
                .hint("if the ledger key was replaced meanwhile, export again")
        })?;
        let (tree_size, gaps) = (size.get(), std::mem::take(&mut self.gaps));
        let (mut lost, mut without_value) = (Lost::default(), 0);
        if gaps.is_empty() {
            lost = self.checked.lost(|_, _| ()).map_err(temporary_failed)?;
            self.line(&End { end: true, tree_size, root_hash: HexHash(root.0), later_erasures })?;
        } else {
            // The file may lack an erase entry that the node still knows.
            without_value = self.checked.missing.count - self.named_as_erased;
            self.line(&EndWithGaps { tree_size, gaps: gaps.clone(), later_erasures })?;
        }
        Ok(Exported {
            origin,
            tree_size,
            root_hash: gaps.is_empty().then(|| root.to_hex()),
            gaps,
            checkpoint_size: self.reached.map(TreeSize::get),
            erased: Some(self.checked.missing.count - lost.count - without_value)
                .filter(|erased| *erased > 0),
            without_value: Some(without_value).filter(|count| *count > 0),
            lost: Some(lost.recorded).filter(|lost| *lost > 0),
            missing: lost,
            ..Exported::default()
        })
    }

    fn line(&mut self, line: &impl Serialize) -> Result<(), Failure> {
        serde_json::to_writer(&mut self.out, line)
            .map_err(std::io::Error::from)
            .and_then(|()| self.out.write_all(b"\n"))
            .map_err(|error| Failure::file("write", &self.path, &error))
    }

    pub(super) fn finish(mut self) -> Result<(), Failure> {
        self.bar.finish_and_clear();
        self.out.flush().map_err(|error| Failure::file("write", &self.path, &error))
    }
}
