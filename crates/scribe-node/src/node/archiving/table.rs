//! The leader's table of pieces. The file `PIECES` keeps it over a restart, which saves a request for each compressed piece.

use std::io::Read as _;
use std::time::Duration;

use crate::archive::Bucket;
use crate::backoff::Backoff;
use crate::keys::put_private;
use crate::limits::MIB;
use crate::store::Store;
use crate::world::blocking;

const FILE: &str = "PIECES";
/// Twice what the most segments of a ledger take.
const FILE_LENGTH_MAX: u64 = 16 * MIB as u64;
/// Fewer pieces are not worth a file.
const PIECES_MIN: u64 = 100;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60 * 60));

pub(super) async fn load(store: &Store, bucket: &Bucket) {
    let (path, bucket) = (store.directory().join(FILE), bucket.clone());
    // Without the file, the list reads the heads.
    let _ = blocking::io(move || {
        let mut bytes = Vec::new();
        std::fs::File::open(path)?.take(FILE_LENGTH_MAX).read_to_end(&mut bytes)?;
        bucket.load_table(&bytes);
        Ok(())
    })
    .await;
}

/// After a list of the whole archive: saves the table, and keeps it complete. Never returns.
pub(super) async fn keep(store: &Store, bucket: &Bucket) {
    if let Some(bytes) = bucket.encode_table(PIECES_MIN) {
        let path = store.directory().join(FILE);
        if let Ok(Err(error)) = blocking::run(move || put_private(&path, &bytes)).await {
            tracing::warn!(%error, "cannot save the table of pieces: the next start reads their heads again");
        }
    }
    let mut backoff = BACKOFF;
    loop {
        // It asks the store only if a list has raced an upload or an erasure. The upload reports a store that is unreachable.
        if bucket.complete_table().await.is_ok() && bucket.known_bytes().is_some() {
            backoff.reset();
        }
        tokio::time::sleep(backoff.next_pause()).await;
    }
}
