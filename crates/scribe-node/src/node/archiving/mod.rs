//! A node and its archive: upload, eviction, the public tiles, and the read replica that follows one.

pub(super) mod evict;
pub(super) mod evicted_to;
pub(super) mod keys;
pub(super) mod mirror;
pub(super) mod reach;
pub(super) mod record;
pub(super) mod replica;
pub(super) mod scrub;
mod settings;
pub(super) mod status;
mod table;
pub(super) mod upload;

use std::sync::Arc;

use parking_lot::Mutex;
use scribe_proof::index::TreeSize;
use tokio::sync::watch;
use tokio::time::Instant;

use super::base::Base;
use super::members::Members;
use crate::archive::keyring::KeyId;
use crate::archive::progress::Archive;
use crate::archive::remote::Remote;

#[derive(Debug, Clone)]
pub struct Archiving {
    base: Arc<Base>,
    members: Members,
    state: Arc<State>,
}

#[derive(Debug)]
struct State {
    archive: Option<Arc<Archive>>,
    /// Reads evicted segments.
    remote: Option<Arc<Remote>>,
    /// The archive settings that other members have told this node while it led.
    told_settings: settings::Told,
    /// Whether this process began the ledger.
    began_ledger: bool,
    /// Whether this is the first start after a restore.
    was_restored: bool,
    /// The key of the newest objects, if this node lacked it when it last led.
    needed_key: Mutex<Option<KeyId>>,
    unreadable: Arc<Mutex<upload::Unreadable>>,
    probes: reach::StoreProbes,
    scrub: scrub::ScrubFindings,
    /// When this node last had all of the archive that it follows.
    followed_at: Mutex<Instant>,
    /// How often readers have asked for a look at that archive before its time, and how many of these wishes are met.
    looks_asked: watch::Sender<u64>,
    looks_done: watch::Sender<u64>,
}

impl Archiving {
    pub(crate) fn new(
        base: Arc<Base>,
        members: Members,
        archive: Option<Arc<Archive>>,
        remote: Option<Arc<Remote>>,
        began_ledger: bool,
        was_restored: bool,
    ) -> Archiving {
        let state = State {
            archive,
            remote,
            told_settings: Mutex::default(),
            began_ledger,
            was_restored,
            needed_key: Mutex::default(),
            unreadable: Arc::default(),
            probes: reach::StoreProbes::default(),
            scrub: scrub::ScrubFindings::default(),
            followed_at: Mutex::new(Instant::now()),
            looks_asked: watch::Sender::new(0),
            looks_done: watch::Sender::new(0),
        };
        Archiving { base, members, state: Arc::new(state) }
    }

    /// The archive that this node writes to when it leads.
    pub(crate) fn archive(&self) -> Option<&Archive> {
        self.state.archive.as_deref()
    }

    pub(crate) fn remote(&self) -> Option<Arc<Remote>> {
        self.state.remote.clone()
    }

    /// Has the archive take the first `size` leaves before its usual time.
    pub(crate) fn ask_for(&self, size: TreeSize) {
        self.state.archive.iter().for_each(|archive| archive.ask(size));
    }

    /// Whether the settings or the ledger name an archive. This node may not keep it now.
    pub(crate) fn has_archive(&self) -> bool {
        self.base.options.archive.is_some() || self.base.store.applied().archive.is_some()
    }
}
