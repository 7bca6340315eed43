//! Finds out which keys of a file exist already, for the preview of an import.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use scribe_client::Client;
use scribe_client::limits::PAGE_LIMIT_MAX;

use super::ImportError;

/// A dry run needs no node, so it does not wait long for one.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

/// Scans the ledger's keys, so that no value is fetched. Each page starts at the file's next key.
pub async fn find_existing(
    client: &Client,
    keys: &BTreeSet<Vec<u8>>,
) -> Result<Vec<Vec<u8>>, ImportError> {
    let answer = tokio::time::timeout(NODE_TIMEOUT, client.ledger()).await;
    answer.map_err(|_| ImportError::unexpected("no node answers"))??;
    let mut existing = Vec::new();
    let (Some(mut start), Some(last)) = (keys.first(), keys.last()) else {
        return Ok(existing);
    };
    // A token may have the permission to read this prefix only.
    let prefix = &last[..start.iter().zip(last).take_while(|(one, other)| one == other).count()];
    let mut cursor: Option<String> = None;
    loop {
        let mut request = client.list().prefix(prefix).start(start).limit(PAGE_LIMIT_MAX as u64);
        if let Some(cursor) = cursor.take() {
            request = request.cursor(cursor);
        }
        let page = request.send().await?;
        let mut reached = None;
        for version in &page.keys {
            let key = version.key_bytes().map_err(ImportError::unexpected)?;
            existing.extend(keys.get(&key).cloned());
            reached = Some(key);
        }
        let after = |key: Vec<u8>| keys.range((Bound::Excluded(key), Bound::Unbounded)).next();
        match (page.next, reached.map(after)) {
            (None, _) | (_, Some(None)) => return Ok(existing),
            (_, Some(Some(key))) => start = key,
            // The page covered deleted keys only.
            (next, None) => cursor = next,
        }
    }
}
