//! What a request says in its path, query, headers and body, and where it comes from.

pub(crate) mod body;
pub(crate) mod caller;
pub(crate) mod cursor;
pub(crate) mod id;
pub(super) mod jwt;
pub(crate) mod key_path;
pub(crate) mod operator;
pub(crate) mod pages;
mod proxies;
pub(crate) mod query;
pub(crate) mod range;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue};

/// A header that is looked for in each request. To compare a few names takes less time than to hash a long one.
#[inline]
pub(crate) fn rare<'a>(fields: &'a HeaderMap, name: &HeaderName) -> Option<&'a HeaderValue> {
    fields.get(fields.keys().find(|given| *given == name)?)
}

/// The `Content-Type` without its parameters; empty if there is none.
pub(crate) fn media_type(fields: &HeaderMap) -> &str {
    let given = fields.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    given.split(';').next().unwrap_or_default().trim()
}
