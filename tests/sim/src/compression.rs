//! Compression in a run: an operator raises the format level, and the power is cut while a node copies a segment.

use std::any::Any;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use scribe_store::store::paths::ERASING_NAME;
use scribe_store::world::disk::simulated::SimDisk;
use scribe_store::world::disk::{Disk, DiskFile, Open};
use serde_json::json;
use tokio::time::sleep;

use crate::chance::Chance;
use crate::clients::Clients;
use crate::http;

/// The disk operations of a compressed copy, from its creation to the last sync of a directory, and one more.
pub const COPY_OPERATIONS: u64 = 9;

/// Raises the level in two of three seeds, in the first half of the faults. Most ledgers begin above it.
pub async fn raise_level(clients: Arc<Clients>) {
    let mut chance = Chance::new(clients.options.seed, "level");
    if chance.percent(33) {
        return;
    }
    sleep(chance.ms(0..=clients.options.seconds * 500)).await;
    while !clients.stopping.load(Relaxed) {
        let machine = chance.pick(&clients.machines);
        if machine.inbox().is_some() {
            let order = json!({ "level": 6 });
            let said = http::operate(machine, "POST /v1/cluster/level", &[], &order).await;
            clients
                .court
                .trace(format_args!("{} is told to raise the level: {said}", machine.name));
            if said.status == 200 {
                return;
            }
        }
        sleep(chance.ms(50..=300)).await;
    }
}

/// Power cuts within the copies of one machine. A copy takes no simulated time, so a cut by the clock would miss it.
#[derive(Debug, Default)]
pub struct CopyCuts {
    /// After how many disk operations of the next copy the power is cut; 0 for never.
    pub after: AtomicU64,
    pub count: AtomicU64,
}

/// A disk that carries out [`CopyCuts`].
#[derive(Debug)]
pub struct CuttingDisk(pub SimDisk, pub Arc<CopyCuts>);

impl Disk for CuttingDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        let Self(disk, cuts) = self;
        if path.ends_with(ERASING_NAME)
            && !disk.crashed()
            && let after @ 1.. = cuts.after.swap(0, Relaxed)
        {
            cuts.count.fetch_add(1, Relaxed);
            disk.crash_at(disk.operations() + after);
        }
        disk.open(path, how)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.create_dir_all(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.sync_dir(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.0.exists(path)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.0.free_bytes(path)
    }

    fn try_lock(&self, path: &Path) -> io::Result<Box<dyn Any + Send>> {
        self.0.try_lock(path)
    }

    fn latency(&self) -> Duration {
        self.0.latency()
    }
}
