//! Which entries a watch sends.

use bytes::Bytes;
use scribe_proof::erasure::{Erasure, Keys};
use scribe_proof::leaf::{Leaf, LeafKind};

use crate::http::reply::error::ApiError;
use crate::http::request::caller::Caller;
use crate::http::request::key_path;
use crate::http::request::query::Query;
use crate::http::routes::transactions::successor;
use crate::node::Entry;

pub(super) enum Filter {
    /// Also the ledger's own entries.
    All,
    Prefix(Bytes),
    Key(Bytes),
}

impl Filter {
    /// Reads `prefix` or `key`, and checks that the caller may read all that they match.
    pub(super) fn of(query: &Query<'_>, caller: &Caller) -> Result<Filter, ApiError> {
        let encoding = query.key_encoding()?;
        let prefix = query.key_part("prefix", encoding)?.filter(|prefix| !prefix.is_empty());
        match (prefix, query.key_part("key", encoding)?) {
            (None, None) => caller.reads_range(&Bytes::new(), None).map(|()| Filter::All),
            (Some(prefix), None) => {
                caller.reads_range(&prefix, successor(&prefix).as_ref())?;
                Ok(Filter::Prefix(prefix))
            }
            (None, Some(key)) => {
                key_path::check_length(&key)?;
                caller.reads(&key).map(|()| Filter::Key(key))
            }
            (Some(_), Some(_)) => Err(ApiError::invalid_argument(
                "prefix and key are both given, allowed is one of them",
            )),
        }
    }

    pub(super) fn keys(&self) -> Option<Keys> {
        match self {
            Filter::All => None,
            Filter::Prefix(prefix) => Some(Keys::prefix(prefix)),
            Filter::Key(key) => Some(Keys::one(key)),
        }
    }

    /// Whether the entry erases values of watched keys. A watch of all entries gets it as any other.
    pub(super) fn is_erasure(&self, caller: &Caller, entry: &Entry) -> bool {
        let leaf = Leaf::parse(&entry.leaf).ok();
        let erasure = leaf.and_then(|leaf| Erasure::of_leaf(&leaf, entry.index).ok());
        let is_shown = |erasure: &Erasure| erasure.erases() && !caller.is_beyond_customer(erasure);
        erasure.filter(is_shown).is_some_and(|erasure| match self {
            Filter::All => false,
            Filter::Prefix(prefix) => erasure.keys.overlaps(&Keys::prefix(prefix)),
            Filter::Key(key) => erasure.keys.has(key),
        })
    }

    pub(super) fn matches(&self, entry: &Entry) -> bool {
        let key = || {
            let leaf = Leaf::parse(&entry.leaf).ok().filter(|leaf| leaf.kind != LeafKind::System);
            leaf.map(|leaf| leaf.key)
        };
        match self {
            Filter::All => true,
            Filter::Prefix(prefix) => key().is_some_and(|key| key.starts_with(prefix)),
            Filter::Key(wanted) => key() == Some(&wanted[..]),
        }
    }
}
