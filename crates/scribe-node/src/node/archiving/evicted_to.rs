//! Where the evicted segments of a data directory are. That archive may have their only copy, so the directory records its
//! URL in `EVICTED-TO`, and a node takes another archive only if it has them, too.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::archive::{Bucket, BucketError};
use crate::keys::put_private;
use crate::node::options::{NodeOptions, StartError};
use crate::store::Store;

const FILE: &str = "EVICTED-TO";

/// Evicts a segment that the caller has read back from the archive at `url`. Blocks.
pub(in crate::node) fn evict(store: &Store, url: &str, segment: u32) -> io::Result<()> {
    if recorded(store).as_deref() != Some(url) {
        record(store, url).map_err(io::Error::other)?;
    }
    store.evict(segment)
}

/// `None` if no segment was evicted, or only by a release that did not record the place.
pub(in crate::node) fn recorded(store: &Store) -> Option<String> {
    let text = std::fs::read_to_string(store.directory().join(FILE)).ok()?;
    Some(text.trim_end().to_owned())
}

fn record(store: &Store, url: &str) -> Result<(), StartError> {
    Ok(put_private(&store.directory().join(FILE), format!("{url}\n").as_bytes())?)
}

/// The evicted segments of which an archive does not list every byte.
pub(in crate::node) async fn lacking(
    store: &Store,
    bucket: &Bucket,
) -> Result<BTreeSet<u32>, BucketError> {
    let mut ends = BTreeMap::<u32, u64>::new();
    for run in bucket.runs().await? {
        let end = ends.entry(run.first.segment).or_default();
        if *end == run.first.offset {
            *end = run.end.offset;
        }
    }
    let sealed = store.log().sealed_records();
    let evicted = sealed.iter().filter(|segment| store.log().is_evicted(segment.number));
    let lacking = evicted.filter(|segment| ends.get(&segment.number) != Some(&segment.file_length));
    Ok(lacking.map(|segment| segment.number).collect())
}

/// Refuses a start whose archive is not where the evicted segments are. Asks the store only if the setting has changed.
pub(in crate::node) async fn expect_same(
    options: &NodeOptions,
    store: &Store,
) -> Result<(), StartError> {
    let (count, old) = (store.log().evicted_segments(), recorded(store));
    if count == 0 {
        return Ok(());
    }
    let mut store_failed = false;
    let found = match options.bucket() {
        None => "the setting `archive` is missing".to_owned(),
        Some(bucket) if old.as_deref().is_none_or(|old| old == bucket.url()) => return Ok(()),
        Some(bucket) => match lacking(store, bucket).await {
            Ok(lacking) if lacking.is_empty() => return record(store, bucket.url()),
            Ok(lacking) => format!("{} lacks {} of them", bucket.url(), lacking.len()),
            Err(error) => {
                store_failed = true;
                error.message
            }
        },
    };
    let old = old.unwrap_or_else(|| "the archive".to_owned());
    let rule = format!(
        "{count} segments of `{}` were evicted to {old}, and {found}",
        options.data_dir.display()
    );
    let hint = format!(
        "keep {old}: it may have the only copy. Set `archive` to it, or copy its objects to the new place first; \
             `archive_keep = \"all\"` fetches the segments back (docs/archive.md)"
    );
    Err(match store_failed {
        true => StartError::NotNow { rule, hint },
        false => StartError::Identity { rule, hint },
    })
}
