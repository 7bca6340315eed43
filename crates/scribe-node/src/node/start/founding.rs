//! A node that is about to create a ledger reads its archive first. If a machine was rebuilt, or its volumes are not
//! mounted, a new ledger would accept writes that it can never archive, and report that the old keys do not exist.

use crate::cluster::files::ClusterFiles;
use crate::node::options::{NodeOptions, StartError};

/// Whether this node creates a ledger if its log is empty. An import does not use the archive, and a joining member or a
/// read replica gets an existing ledger.
pub(super) fn is_founder(options: &NodeOptions, files: Option<&ClusterFiles>) -> bool {
    !options.importing && options.follow.is_none() && files.is_none_or(|files| !files.joined)
}

/// Checks that the archive, if there is one, is empty or belongs to the cluster `own`. A founding member may start after
/// the others have begun it. Writes nothing.
///
/// # Errors
/// The archive belongs to another ledger, or cannot be read.
pub async fn expect_available_archive(
    options: &NodeOptions,
    own: Option<[u8; 16]>,
) -> Result<(), StartError> {
    let Some(bucket) = options.bucket() else { return Ok(()) };
    let occupant = bucket.occupant().await.map_err(|error| StartError::NotNow {
        rule: format!("cannot create a new ledger without reading its archive: {error}"),
        hint: error.hint.unwrap_or("start the node again when the store is reachable").to_owned(),
    })?;
    match occupant {
        Some(other) if own.is_none() || other.cluster_id != own => Err(StartError::OtherLedger {
            url: bucket.url().to_owned(),
            origin: other.origin,
            is_encrypted: other.is_encrypted,
        }),
        _ => Ok(()),
    }
}
