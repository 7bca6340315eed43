//! Finds the descriptions that a described query uses.
//!
//! The list is an ordinary key, but only a version that no principal wrote counts: a sender that could rewrite the list could
//! hide its events.

use futures::future::BoxFuture;
use scribe_proof::author::Author;
use scribe_proof::description::{DescriptionError, Descriptions, LIST_KEY};
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::LeafKind;

use super::Reading;
use crate::node::ReadError;
use crate::world::blocking;

/// Why a query has no descriptions. No message quotes the list, which may name other customers.
#[derive(Debug, thiserror::Error)]
pub enum DescriptionsError {
    /// The key was never written, or is deleted.
    #[error("no stream has a description yet")]
    Missing,
    /// A principal wrote the version.
    #[error(
        "the descriptions in {LIST_KEY} are not used, because a principal wrote their newest version"
    )]
    ByPrincipal,
    /// The version is erased or lost.
    #[error("the descriptions in {LIST_KEY} were erased")]
    Erased,
    /// The value is not a list of descriptions.
    #[error("the descriptions in {LIST_KEY} are malformed: {0}")]
    Malformed(DescriptionError),
    /// The entry that a cursor names is not a version of the list.
    #[error("the entry is not a version of {LIST_KEY}")]
    OtherKey,
    /// The entry cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl Reading {
    /// The descriptions for a query of `prefix`, and the entry that holds them. The first page uses the newest version that
    /// this node has applied, and later pages pass that `version` in.
    pub(super) fn descriptions<'a>(
        &'a self,
        prefix: &'a str,
        version: Option<LeafIndex>,
    ) -> BoxFuture<'a, Result<(LeafIndex, Descriptions), DescriptionsError>> {
        Box::pin(async move {
            let index = match version {
                Some(index) => index,
                None => self.newest_list().await?.ok_or(DescriptionsError::Missing)?,
            };
            Ok((index, self.list_at(index).await?.for_prefix(prefix)))
        })
    }

    pub(super) async fn newest_list(&self) -> Result<Option<LeafIndex>, ReadError> {
        let store = self.base.store.clone();
        let newest = blocking::io(move || store.latest(LIST_KEY.as_bytes(), store.applied_size()));
        Ok(newest.await?.map(|version| version.index))
    }

    async fn list_at(&self, index: LeafIndex) -> Result<Descriptions, DescriptionsError> {
        let is_erased =
            self.base.with_erasures(|all| all.erased_by(LIST_KEY.as_bytes(), index).is_some())?;
        let cached = self.descriptions.lock().clone();
        if let Some((_, list)) = cached.filter(|(cached, _)| *cached == index && !is_erased) {
            return Ok(list);
        }
        let entry = self.base.read_entry(index).await?.ok_or(DescriptionsError::OtherKey)?;
        let leaf = entry.parsed().map_err(ReadError::from)?;
        let list = match leaf.kind {
            _ if leaf.key != LIST_KEY.as_bytes() => return Err(DescriptionsError::OtherKey),
            _ if Author::of(leaf.author).is_principal() => {
                return Err(DescriptionsError::ByPrincipal);
            }
            LeafKind::Put if entry.erased_by.is_some() => return Err(DescriptionsError::Erased),
            LeafKind::Put => {
                let value = entry.clone().with_value().map_err(ReadError::from)?.value();
                Descriptions::parse(&value).map_err(DescriptionsError::Malformed)?
            }
            _ => return Err(DescriptionsError::Missing),
        };
        let mut cached = self.descriptions.lock();
        if cached.as_ref().is_none_or(|(cached, _)| *cached < index) {
            *cached = Some((index, list.clone()));
        }
        Ok(list)
    }
}
