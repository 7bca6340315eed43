//! Opens a store: first the log, then the view.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};
use scribe_proof::tree::{LEVEL_MAX, TreeBuilder};
use tokio::sync::{Semaphore, watch};

use super::applier::Applier;
use super::index::fjall::options::IndexCompression;
use super::masking::mask_table::Mask;
use super::options::{OpenReport, StoreOptions};
use super::reading::cache::Caches;
use super::selecting::cores::ScanCores;
use super::tree::TreeFiles;
use super::types::{Applied, applied_at_end};
use super::{Recent, Store, View, rebuild, sealer};
use crate::limits;
use crate::store::error::StoreError;
use crate::store::log::Log;
use crate::store::log::options::{LogIdentity, RecoveredLog};
use crate::store::order::Sorter;
use crate::store::paths::ERASED_NAME;
use crate::store::progress;
use crate::world::disk::Disk;
use crate::world::worker::Bell;

impl Store {
    /// Opens or creates the store in `directory`. The caller applies the frames behind the last sealed segment.
    ///
    /// # Errors
    /// What the log refuses ([`StoreError`]); damage in a sealed segment that is needed to rebuild the tree files.
    pub fn open(
        disk: Arc<dyn Disk>,
        directory: &Path,
        identity: LogIdentity,
        options: StoreOptions,
    ) -> Result<(Self, OpenReport), StoreError> {
        let (log, recovered) = match &options.restore {
            None => Log::open(disk.clone(), directory, identity, options.log.clone())?,
            Some(rule) => {
                Log::open_or_restore(disk.clone(), directory, identity, options.log.clone(), rule)?
            }
        };
        if let Some(elsewhere) = &options.elsewhere {
            log.set_elsewhere(Arc::clone(elsewhere));
        }
        let opened = Self::open_view(disk, directory, log.clone(), recovered, &options);
        if opened.is_err() {
            log.shutdown();
        }
        opened
    }

    fn open_view(
        disk: Arc<dyn Disk>,
        directory: &Path,
        log: Log,
        recovered: RecoveredLog,
        options: &StoreOptions,
    ) -> Result<(Self, OpenReport), StoreError> {
        let sealed = recovered.sealed.clone();
        let mut report = OpenReport { log: recovered, ..OpenReport::default() };
        let order = Sorter::open(Arc::clone(&disk), directory);
        let tree = TreeFiles::open(disk, &directory.join("tree"))?;
        report.tree_segments_rebuilt = rebuild::update_tree(directory, &log, &tree, &sealed)?;
        let applied = sealed.last().map_or_else(Applied::default, applied_at_end);
        let index_compression = IndexCompression::new(options.compresses_index);
        index_compression.reached(applied.level);
        let index_trouble = watch::Sender::new(false);
        let index = rebuild::open_index(
            directory,
            options,
            &index_compression,
            &index_trouble,
            &mut report,
        )?;
        let deleted = &mut report.index_deleted;
        match rebuild::update_index(directory, &log, &tree, &*index, &sealed, deleted) {
            Ok(ingested) => report.index_segments_ingested = ingested,
            // Reads without the index still work, and another node may have the segment.
            Err(error) if error.is_damage() => {
                report.index_incomplete = Some(error.to_string());
                index_trouble.send_replace(true);
            }
            Err(error) => return Err(error),
        }

        let size = applied.tree_size;
        let builder = TreeBuilder::from_reader(&tree, size)
            .map_err(|error| StoreError::io("read tree in", directory, error))?;
        let inner = Arc::new(View {
            log,
            directory: directory.to_owned(),
            tree,
            index,
            index_compression,
            order,
            index_rebuilding: AtomicBool::new(report.index_incomplete.is_some()),
            index_trouble,
            indexing: Mutex::new(()),
            index_readers: Default::default(),
            sealing: Mutex::new(()),
            staging: Mutex::default(),
            working: Mutex::new(()),
            applier: Mutex::new(Applier {
                applied: applied.clone(),
                segment: None,
                builder,
                hashes: vec![Vec::new(); usize::from(LEVEL_MAX) + 1],
                user_size: if applied.user_entries_since_published { size.get() } else { 0 },
            }),
            view: RwLock::new(Recent {
                applied: applied.clone(),
                sealed: applied.clone(),
                system_size: size,
                complete: VecDeque::new(),
                current: None,
            }),
            rules_size: AtomicU64::new(size.get()),
            caches: Caches::new(options.caches),
            mask: Mask::default(),
            key_entries: Mutex::default(),
            summaries: Default::default(),
            scan_cores: ScanCores::of_machine(),
            entry_readers: Semaphore::new(limits::ENTRY_READERS_MAX),
            evicted_readers: Semaphore::new(limits::ENTRY_READERS_MAX),
            expired: AtomicU64::new(0),
            applied: watch::Sender::new(applied),
            waiting: watch::Sender::new(0),
            seal_jobs: Mutex::default(),
            sealer_bell: Bell::default(),
            sealer: Mutex::new(None),
            failed: AtomicBool::new(false),
            failure: Mutex::new(None),
            stopping: AtomicBool::new(false),
        });
        inner.load_erasures(size);
        let erased = progress::read(inner.log.disk(), &directory.join(ERASED_NAME));
        inner
            .mask
            .carried_out
            .store(if erased <= size { erased.get() } else { 0 }, Ordering::Release);
        let sealer = sealer::start(&inner)
            .map_err(|error| StoreError::io("start the sealer of", directory, error))?;
        *inner.sealer.lock() = Some(sealer);
        Ok((Self(inner), report))
    }
}
