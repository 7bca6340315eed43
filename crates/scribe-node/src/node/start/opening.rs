//! Opens the store of a data directory. Each command and each start does it here, so each can read evicted segments.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use crate::archive::remote::Remote;
use crate::node::options::{NodeOptions, StartError};
use crate::store::log::evicted::Elsewhere;
use crate::store::log::options::{LogIdentity, LogOptions};
use crate::store::view::cache::CacheSizes;
use crate::store::view::index::IndexKind;
use crate::store::{OpenReport, RestoreRule, Store, StoreOptions};
use crate::world::disk::Disk;
use crate::world::disk::real::RealDisk;

pub(crate) struct OpenStore {
    pub(crate) store: Store,
    pub(crate) report: OpenReport,
    /// Reads from the archive, if the options name one.
    pub(crate) remote: Option<Arc<Remote>>,
}

/// Opens or creates the store. Blocks. `resync` says when a member may cut a damaged end of its log.
pub(crate) fn open_store(
    options: &NodeOptions,
    disk: Arc<dyn Disk>,
    index: IndexKind,
    identity: LogIdentity,
    resync: Option<RestoreRule>,
) -> Result<OpenStore, StartError> {
    let remote = options.bucket().cloned().map(Remote::start);
    let remote = remote.transpose().map_err(StartError::Thread)?;
    let store_options = StoreOptions {
        restore: resync,
        elsewhere: remote.clone().map(|remote| remote as Arc<dyn Elsewhere>),
        disk_reserve_bytes: options.disk_reserve_bytes,
        log: log_options(options),
        index,
        compresses_index: options.pack_files != Some(false),
        caches: CacheSizes {
            entry_bytes: options.entry_cache_bytes,
            index_bytes: options.index_cache_bytes,
            index_files: options.descriptors.index,
            ..CacheSizes::default()
        },
    };
    let (store, report) = Store::open(disk, &options.data_dir, identity, store_options)?;
    make_private(&options.data_dir, store.log().last().is_none());
    Ok(OpenStore { store, report, remote })
}

/// Segments hold the values in plain text, so only the directory's owner may enter it.
fn make_private(data_dir: &Path, is_new: bool) {
    // A simulated disk has no such directory.
    let Ok(mode) = data_dir.metadata().map(|found| found.permissions().mode() & 0o7777) else {
        return;
    };
    if mode & 0o077 == 0 {
        return;
    }
    let directory = data_dir.display();
    match std::fs::set_permissions(data_dir, Permissions::from_mode(mode & !0o077)) {
        Ok(()) if is_new => {}
        Ok(()) => tracing::info!(%directory, "only its owner may now read the data directory"),
        // A volume's mount point may belong to root, with access through a group.
        Err(error) => tracing::warn!(%directory, %error, "cannot make the data directory private"),
    }
}

/// As [`open_store`], for a command that works on a stopped node.
pub(crate) fn open_stopped(
    options: &NodeOptions,
    identity: LogIdentity,
) -> Result<OpenStore, StartError> {
    // The index database has threads, which no seed controls.
    let index = if cfg!(feature = "simulation") { IndexKind::Memory } else { IndexKind::Fjall };
    open_store(options, Arc::new(RealDisk), index, identity, None)
}

pub(crate) fn log_options(options: &NodeOptions) -> LogOptions {
    LogOptions {
        segment_bytes_max: options.segment_bytes_max,
        segment_leaves_max: options.segment_leaves_max,
        files_open_max: options.descriptors.segments,
        ..LogOptions::default()
    }
}
