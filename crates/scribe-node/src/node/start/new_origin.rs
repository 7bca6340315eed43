//! Rejects a new ledger whose origin is too long, before any of its files exists.

use crate::keys::{self, LAST_SIGNED_FILE, LEDGER_KEY_FILE};
use crate::node::options::{NodeOptions, StartError};
use crate::store::log::files::vote::read_identity;
use crate::world::disk::Disk;

/// For a node that runs alone. A member's ledger got its name from `scribe cluster init`.
pub(super) fn check(options: &NodeOptions, disk: &dyn Disk) -> Result<(), StartError> {
    let has = |file| options.key_dir.join(file).exists();
    // An import under keys from a backup continues their ledger.
    let continues = options.importing && has(LEDGER_KEY_FILE) && !has(LAST_SIGNED_FILE);
    if continues || read_identity(disk, &options.data_dir)?.is_some() {
        return Ok(());
    }
    keys::check_new_ledger(&options.key_dir, options.origin.as_deref()).map_err(|error| {
        StartError::Identity { rule: error.to_string(), hint: error.hint().unwrap_or_default() }
    })
}
