//! Sends the lines of an import. With `--proved`, each entry is verified before it counts.

use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use scribe_client::wire::{Appended, BulkDone, BulkLine, BulkReply, BulkResult};
use scribe_client::{Client, Error, VerifyingClient, Wait};

use super::super::common::verifying::proved::ProvedEntry;
use super::super::output::Output;

pub(super) struct Uploader {
    pub(super) client: Client,
    pub(super) verifying: Option<VerifyingClient>,
    pub(super) output: Output,
}

impl Uploader {
    /// As [`Client::bulk`]. With `--proved`, the last reply has no counts.
    pub(super) async fn bulk(
        &self,
        lines: impl Stream<Item = BulkLine<'static>> + Send + 'static,
    ) -> Result<BoxStream<'static, Result<BulkReply, Error>>, Error> {
        let Some(verifying) = &self.verifying else {
            return self.client.bulk(lines, Wait::Appended).await;
        };
        let (output, mut line) = (self.output, 0);
        let results = verifying.bulk_verified_ahead(lines).map_ok(move |outcome| {
            line += 1;
            let outcome = outcome.map(|written| {
                if output.is_json() {
                    // The import goes on. Its summary meets the same failure, and reports it.
                    let _ = output.print("", &ProvedEntry::written(&written));
                }
                Appended {
                    index: written.index().get(),
                    timestamp_ms: written.timestamp_ms,
                    leaf_hash: written.leaf_hash.into(),
                    tree_size: written.index().get() + 1,
                    replayed: written.replayed,
                }
            });
            BulkReply::Result(BulkResult { line, outcome })
        });
        let done = BulkReply::Done(BulkDone { done: true, lines: 0, failed: 0 });
        Ok(results.chain(stream::iter([Ok(done)])).boxed())
    }
}
