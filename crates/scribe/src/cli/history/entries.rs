//! Fetches the values and metadata that a history does not contain.
//!
//! A query without a filter lists a key's versions in the order of its history, with up to 1,000 values per request. It only
//! saves round trips: any version that it does not deliver is requested by its index, and that request reports the errors.

use std::collections::VecDeque;

use scribe_client::client::QueryPages;
use scribe_client::wire::{At, EntryView};
use scribe_client::{Client, Error, QueryRequest};

/// This many versions are requested by index first, so that a short history never waits behind other clients' queries.
const BY_INDEX_FIRST: u64 = 8;

/// The entries of one key's versions, unverified. They must be requested newest first.
pub(super) struct VersionEntries {
    client: Client,
    /// `None` if no query can name the key, and after the query has ended or failed.
    pages: Option<QueryPages>,
    /// The number of versions that the caller needs at most.
    limit: u64,
    requested: u64,
    ahead: VecDeque<EntryView>,
}

impl VersionEntries {
    pub(super) fn new(client: &Client, key: &[u8], at: Option<At>, limit: u64) -> VersionEntries {
        // To a query, a name that ends in a slash is a prefix.
        let name = str::from_utf8(key).ok().filter(|name| !name.ends_with('/'));
        let pages = name.map(|name| {
            let mut request = QueryRequest::default();
            (request.prefix, request.at) = (name.to_owned(), at);
            client.query(&request).without_summary()
        });
        VersionEntries {
            client: client.clone(),
            pages,
            limit,
            requested: 0,
            ahead: VecDeque::new(),
        }
    }

    pub(super) async fn get(&mut self, index: u64) -> Result<EntryView, Error> {
        self.requested += 1;
        if self.requested > BY_INDEX_FIRST {
            self.advance_to(index).await?;
        }
        match self.ahead.pop_front_if(|entry| entry.index == index) {
            Some(entry) => Ok(entry),
            None => self.client.entry(index).send().await,
        }
    }

    /// Discards newer versions, and reads pages until one reaches `index`.
    async fn advance_to(&mut self, index: u64) -> Result<(), Error> {
        loop {
            while self.ahead.pop_front_if(|entry| entry.index > index).is_some() {}
            let (Some(pages), true) = (&mut self.pages, self.ahead.is_empty()) else {
                return Ok(());
            };
            match pages.next(self.limit).await {
                Ok(Some(page)) => self.ahead.extend(page.entries.into_iter().map(|it| it.entry)),
                Err(error @ Error::Transport(_)) => return Err(error),
                Ok(None) | Err(_) => self.pages = None,
            }
        }
    }
}
